//! Requests records for a repair from another replica, the remote store or the source of a mirror.

use std::{sync::Arc, task::Poll};

use protocol::{
    ErrorCode,
    messages::fetch::{FetchPartition, FetchRequest, FetchTopic, PartitionData},
    types::{BrokerId, LeaderEpoch, Monotonic, Offset, OffsetRange},
};
use replication::{
    follower::EpochEnd,
    mirror::for_repair,
    repair::{Compaction, Epochs, Response, Source},
};
use server_common::{Destination, PendingResponse, Purpose};
use storage::epochs::EpochCheck;

use super::{Context, MirrorRead};
use crate::{
    ReplicaManager,
    partition::{Partition, save_source_basis},
    remote_log::RepairRead,
};

/// The size of one response, unless its first batch is larger.
const FETCH_BYTES: u32 = 1 << 20;

pub(super) const REPLICA_TIMEOUT_MS: u64 = 5_000;
const STORE_TIMEOUT_MS: u64 = 60_000;
const MIRROR_TIMEOUT_MS: u64 = 10_000;
const STORE_POLL_MS: u64 = 5;

/// Where the records of a partition may be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Sources {
    /// In the order in which to ask them.
    pub(super) reachable: Vec<Source>,
    pub(super) fenced: Vec<BrokerId>,
}

impl Sources {
    /// `None` if the metadata no longer has the partition.
    pub(super) fn of(replicas: &ReplicaManager, partition: &Partition) -> Option<Self> {
        let (image, own) = (replicas.metadata_cache.image(), replicas.metadata_cache.broker_id());
        let state = image.topics.by_id(partition.topic_id())?.partitions.get(&partition.index())?;
        let others = state.replicas.iter().copied().filter(|id| *id != own);
        let (mut ids, fenced): (Vec<_>, _) =
            others.partition(|id| image.cluster.broker(*id).is_some_and(|it| !it.fenced));
        // The leader has other work to do.
        ids.sort_by_key(|id| (!state.isr.contains(id), state.leader == Some(*id)));
        let others = ids.into_iter().map(|id| Source::Replica { id, is_in_sync: state.isr.contains(&id) });
        let store = partition.config().remote.is_some().then_some(Source::RemoteStore);
        // Only the leader is connected to a mirror's source. Its followers then repair from it.
        let is_mirroring =
            partition.mirror_term().is_some_and(|term| term.mirror.is_copying() && !term.mirror.is_orphan);
        Some(Self { reachable: others.chain(store).chain(is_mirroring.then_some(Source::Mirror)).collect(), fenced })
    }
}

pub(super) struct LogEpochs<'a>(pub(super) &'a EpochCheck);

impl Epochs for LogEpochs<'_> {
    fn recorded(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.0.recorded(offset)
    }

    fn allows(&self, offset: Offset, epoch: LeaderEpoch) -> bool {
        self.0.allows(offset, epoch)
    }
}

/// A request that has no response yet.
#[derive(Debug)]
pub(super) enum Request {
    Replica(BrokerId, PendingResponse, Asked),
    Store { offset: Offset, deadline: Monotonic },
    Mirror { offset: Offset, deadline: Monotonic },
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Asked {
    Records {
        offset: Offset,
        last_missing: Offset,
    },
    /// The offset was out of range. Kafka does not tell on which side, but a successful fetch has its log start.
    LogStart {
        offset: Offset,
    },
}

/// The result of [`Request::poll`].
pub(super) enum Polled<T> {
    /// Poll again at this time, or when woken.
    Pending(Monotonic),
    Ready(T),
    /// This broker did not respond, or denied the request. There is no point in asking it for other segments.
    Failed(BrokerId, String),
}

impl Request {
    pub(super) fn send(
        cx: &Context<'_>,
        partition: &Arc<Partition>,
        source: Source,
        offset: Offset,
        last_missing: Offset,
    ) -> Self {
        match source {
            Source::Replica { id, .. } => {
                Self::fetch(cx, partition, id, offset, Asked::Records { offset, last_missing })
            }
            Source::RemoteStore => Self::Store { offset, deadline: cx.now.mono.plus_ms(STORE_TIMEOUT_MS) },
            Source::Mirror => {
                cx.replicas.repairs.mirror_reads.request(partition, offset, cx.waker.clone());
                cx.replicas.listener.on_changed(partition);
                Self::Mirror { offset, deadline: cx.now.mono.plus_ms(MIRROR_TIMEOUT_MS) }
            }
        }
    }

    fn fetch(cx: &Context<'_>, partition: &Partition, id: BrokerId, offset: Offset, asked: Asked) -> Self {
        let wanted = FetchPartition {
            partition: partition.index(),
            // Leadership does not matter, and the source may have newer or older metadata.
            current_leader_epoch: LeaderEpoch::NONE,
            fetch_offset: offset,
            partition_max_bytes: FETCH_BYTES.cast_signed(),
            ..FetchPartition::default()
        };
        let request = FetchRequest {
            is_repair: true,
            max_bytes: FETCH_BYTES.cast_signed(),
            topics: vec![FetchTopic {
                topic_id: partition.topic_id(),
                partitions: vec![wanted],
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        let destination = Destination::Broker { id, purpose: Purpose::Repair };
        Self::Replica(id, cx.outbox.send(destination, request, cx.now.mono.plus_ms(REPLICA_TIMEOUT_MS)), asked)
    }

    /// Passes the response to `take` once it has arrived. The request is for `hole`, in a log with `epochs`.
    pub(super) fn poll<T>(
        &mut self,
        cx: &Context<'_>,
        partition: &Partition,
        (hole, epochs): (&OffsetRange, &EpochCheck),
        take: impl FnOnce(Response<'_>) -> T,
    ) -> Polled<T> {
        match self {
            Self::Replica(id, pending, asked) => {
                let Poll::Ready(raw) = pending.poll(cx.now.mono, &cx.waker) else {
                    return Polled::Pending(pending.deadline());
                };
                let response = match raw.as_ref().map_err(|error| *error).and_then(|raw| raw.read::<FetchRequest<'_>>())
                {
                    Ok(response) => response,
                    Err(error) => return Polled::Failed(*id, error.to_string()),
                };
                match response.responses.first().and_then(|topic| topic.partitions.first()) {
                    Some(data) if data.error_code == ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                        Polled::Failed(*id, "it denies this broker READ on the topic".to_owned())
                    }
                    Some(data) => match *asked {
                        Asked::Records { offset, last_missing }
                            if data.error_code == ErrorCode::OFFSET_OUT_OF_RANGE =>
                        {
                            *self = Self::fetch(cx, partition, *id, last_missing, Asked::LogStart { offset });
                            Polled::Pending(cx.now.mono)
                        }
                        Asked::LogStart { offset } if data.error_code.is_none() => {
                            let start = data.log_start_offset;
                            Polled::Ready(take(if start > offset {
                                Response::Lacks { until: start }
                            } else {
                                Response::Unavailable
                            }))
                        }
                        Asked::Records { offset, .. } if !save_basis(partition, data, offset) => {
                            Polled::Ready(take(Response::Unavailable))
                        }
                        Asked::LogStart { .. } | Asked::Records { .. } => Polled::Ready(take(interpret(data))),
                    },
                    None => Polled::Failed(*id, format!("it returned {}", response.error_code)),
                }
            }
            Self::Store { offset, deadline } => {
                Polled::Ready(match cx.replicas.remote.read_for_repair(partition, *offset, FETCH_BYTES, cx.now) {
                    RepairRead::Pending if cx.now.mono < *deadline => {
                        return Polled::Pending(cx.now.mono.plus_ms(STORE_POLL_MS));
                    }
                    RepairRead::Records(bytes) => take(Response::Batches { bytes: &bytes, compaction: None }),
                    RepairRead::Lacks { until } => take(Response::Lacks { until }),
                    RepairRead::Pending | RepairRead::Unavailable => take(Response::Unavailable),
                })
            }
            Self::Mirror { offset, deadline } => {
                let Some(read) = cx.replicas.repairs.mirror_reads.take(partition, cx.now.mono >= *deadline) else {
                    return Polled::Pending(*deadline);
                };
                let epoch_at = |base: Offset| epochs.recorded(base.max(*offset)).unwrap_or(LeaderEpoch::NONE);
                Polled::Ready(match read {
                    MirrorRead::Records(records) => match for_repair(&records, *offset, hole, epoch_at) {
                        Ok(bytes) => take(Response::Batches { bytes: &bytes, compaction: None }),
                        Err(_) => take(Response::Unavailable),
                    },
                    MirrorRead::Missing => take(Response::Lacks { until: hole.end }),
                    MirrorRead::Unavailable => take(Response::Unavailable),
                })
            }
        }
    }
}

/// Returns whether the records may be used. Their source may be compacted beyond the end of this replica's log.
fn save_basis(partition: &Partition, data: &PartitionData<'_>, asked: Offset) -> bool {
    let records = data.records.as_ref().map_or(&[][..], |records| records.as_bytes());
    let basis = EpochEnd::from_wire(&data.compaction_basis);
    partition.with_log(|log| save_source_basis(log, basis, records, asked)).is_ok()
}

fn interpret<'a>(data: &'a PartitionData<'_>) -> Response<'a> {
    let bytes = data.records.as_ref().map_or(&[][..], |records| records.as_bytes());
    match data.error_code {
        _ if data.is_trimmed => Response::Trimmed { log_start: data.hole_end },
        ErrorCode::CORRUPT_MESSAGE if data.hole_end >= Offset::ZERO => Response::Unverified { until: data.hole_end },
        _ if data.hole_end >= Offset::ZERO => Response::Lacks { until: data.hole_end },
        ErrorCode::OFFSET_OUT_OF_RANGE => Response::Lacks { until: Offset(i64::MAX) },
        ErrorCode::NONE if data.is_outdated => Response::Outdated { bytes },
        ErrorCode::NONE => Response::Batches {
            bytes,
            compaction: (data.purged_offset >= Offset::ZERO)
                .then_some(Compaction { cleaned: data.cleaned_offset, purged: data.purged_offset }),
        },
        _ => Response::Unavailable,
    }
}
