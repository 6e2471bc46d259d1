//! Finds the source's leaders, and makes sure that they belong to the right cluster and topic.

use std::task::Poll;

use metadata::mirror::MirrorConfig;
use protocol::{
    ErrorCode,
    messages::metadata::{MetadataRequest, MetadataResponseTopic},
    sorted::{SortedMap, SortedSet},
    status::{MirrorFault, MirrorFaultKind},
    types::{BrokerId, LeaderEpoch, Monotonic, Uuid},
};

use super::{Context, Key, messages, slot::Slots};
use crate::source_client::{SourceClient, SourceRequest, Target, decode, rejected};

const TIMEOUT_MS: u64 = 10_000;
const MIN_INTERVAL_MS: u64 = 50;
const RETRY_MS: u64 = 5_000;

/// Fetches by name do not show that a topic was recreated.
const MAX_AGE_MS: u64 = 30_000;

/// A broker may not know a new topic yet.
const MISSING_GRACE_MS: u64 = 3_000;

/// How long a leader epoch rules out lower ones. The epochs of a source that is restored from a backup stay lower.
const EPOCH_MEMORY_MS: u64 = 300_000;

/// Earlier versions may have stale leader epochs (KAFKA-9212).
const FIRST_VERSION_WITH_EPOCHS: i16 = 9;

/// Where a partition is at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) leader: BrokerId,
    /// -1 if unknown.
    pub(super) epoch: LeaderEpoch,
    /// Zero if the source has no topic IDs.
    pub(super) topic_id: Uuid,
}

/// What a response means for a partition.
pub(super) enum Routed {
    To(Route),
    Nowhere(MirrorFault),
    /// The request failed, so an earlier route may still be right.
    Unknown(MirrorFault),
}

#[derive(Debug, Default)]
struct Topic {
    refresh_at: Option<Monotonic>,
    missing_since: Option<Monotonic>,
    /// The first ID that the source reported, until the topic's state has one.
    first_id: Option<Uuid>,
    /// The highest leader epoch of each partition, and when the source last reported it.
    epochs: SortedMap<i32, (LeaderEpoch, Monotonic)>,
    /// Whether the current response has a lower one.
    is_stale: bool,
}

/// Topics are identified by their local IDs.
#[derive(Default)]
pub(super) struct Routes {
    topics: SortedMap<Uuid, Topic>,
    timers: SortedSet<(Monotonic, Uuid)>,
    pending: Option<(SourceRequest, Vec<Uuid>)>,
    not_before: Monotonic,
}

impl Routes {
    /// Requests a topic's metadata at this time, or earlier.
    pub(super) fn refresh(&mut self, id: Uuid, at: Monotonic) {
        let topic = self.topics.entry(id).or_default();
        if topic.refresh_at.is_none_or(|known| at < known) {
            if let Some(known) = topic.refresh_at.replace(at) {
                self.timers.remove(&(known, id));
            }
            self.timers.insert((at, id));
        }
    }

    /// Like [`refresh`](Self::refresh), after a failure whose backoff ends at `due`.
    pub(super) fn retry(&mut self, id: Uuid, due: Option<Monotonic>, now: Monotonic) {
        self.refresh(id, due.unwrap_or(now).min(now.plus_ms(RETRY_MS)));
    }

    pub(super) fn forget(&mut self, id: Uuid) {
        if let Some(at) = self.topics.remove(&id).and_then(|topic| topic.refresh_at) {
            self.timers.remove(&(at, id));
        }
    }

    /// Sends a request if one is due. Returns when to be called again.
    pub(super) fn send(
        &mut self,
        client: &mut SourceClient,
        slots: &Slots,
        context: &Context<'_>,
    ) -> Option<Monotonic> {
        if let Some((request, _)) = &self.pending {
            return Some(request.deadline());
        }
        let (due, now) = (self.timers.first()?.0.max(self.not_before), context.now.mono);
        if due > now {
            return Some(due);
        }
        let (mut ids, mut names) = (Vec::new(), Vec::new());
        while let Some(&(_, id)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.timers.pop_first();
            self.topics.entry(id).or_default().refresh_at = None;
            names.extend(slots.of_topic(id).next().map(|(_, slot)| slot.tracked.partition.topic().to_owned()));
            ids.push(id);
        }
        let request = messages::metadata(names);
        let request = client.send(context.outbox, Target::Any, request, i16::MAX, now.plus_ms(TIMEOUT_MS));
        (self.pending, self.not_before) = (Some((request, ids)), now.plus_ms(MIN_INTERVAL_MS));
        Some(now)
    }

    /// Takes the response, if it has arrived.
    pub(super) fn receive(
        &mut self,
        client: &mut SourceClient,
        config: &MirrorConfig,
        slots: &Slots,
        context: &Context<'_>,
    ) -> Vec<(Key, Routed)> {
        let now = context.now.mono;
        let polled = self.pending.as_mut().map(|(request, _)| client.poll(request, now, context.waker));
        let Some(Poll::Ready(raw)) = polled else { return Vec::new() };
        let (_, ids) = self.pending.take().expect("it was polled");
        let has_epochs = raw.as_ref().is_ok_and(|raw| raw.version() >= FIRST_VERSION_WITH_EPOCHS);
        let response =
            raw.as_ref().map_err(Clone::clone).and_then(decode::<MetadataRequest<'_>>).and_then(|response| {
                if response.error_code != ErrorCode::NONE {
                    return Err(rejected("Metadata", response.error_code));
                }
                client.update(&response)?;
                let detail = "the mirror has not recorded its source's cluster ID yet";
                config.source_cluster_id.as_ref().map(|_| response).ok_or_else(|| unreachable(detail))
            });
        if response.is_err() {
            client.disconnect(Target::Any);
        }
        let listed = response.iter().flat_map(|response| &response.topics);
        let listed: SortedMap<_, _> = listed.filter_map(|it| Some((it.name.as_ref()?.as_bytes(), it))).collect();
        let (mut routed, mut is_stale) = (Vec::new(), false);
        for id in ids {
            let Some((_, first)) = slots.of_topic(id).next() else { continue };
            self.refresh(id, now.plus_ms(if response.is_ok() { MAX_AGE_MS } else { RETRY_MS }));
            let found = listed.get(first.tracked.partition.topic().as_bytes()).copied();
            match &response {
                Ok(_) => {
                    let topic = self.topics.entry(id).or_default();
                    topic.route(id, found, has_epochs, slots, now, &mut routed);
                    is_stale |= std::mem::take(&mut topic.is_stale);
                }
                Err(fault) => {
                    let is_final = fault.kind == MirrorFaultKind::ClusterChanged;
                    let outcome = if is_final { Routed::Nowhere } else { Routed::Unknown };
                    routed.extend(slots.of_topic(id).map(|(key, _)| (key, outcome(fault.clone()))));
                }
            }
        }
        if is_stale {
            client.disconnect(Target::Any);
        }
        routed
    }
}

impl Topic {
    fn route(
        &mut self,
        id: Uuid,
        found: Option<&MetadataResponseTopic<'_>>,
        has_epochs: bool,
        slots: &Slots,
        now: Monotonic,
        routed: &mut Vec<(Key, Routed)>,
    ) {
        let error = found.map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |topic| topic.error_code);
        let source_id = found.map(|topic| topic.topic_id).filter(|id| !id.is_zero() && error == ErrorCode::NONE);
        self.first_id = self.first_id.or(source_id);
        let partitions = found.iter().flat_map(|topic| &topic.partitions);
        let partitions: SortedMap<_, _> = partitions.map(|partition| (partition.partition_index, partition)).collect();
        let missing_since = self.missing_since.take().unwrap_or(now);
        for (key, slot) in slots.of_topic(id) {
            let expected = slot.term.mirror.source_topic_id.or(self.first_id);
            let outcome = match (partitions.get(&key.1), expected.zip(source_id)) {
                _ if ![ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION].contains(&error) => {
                    Err(rejected("Metadata", error))
                }
                (_, Some((expected, actual))) if expected != actual => {
                    let detail = format!("the source's topic has the ID {actual}, not {expected}: it was recreated");
                    Err(MirrorFault { kind: MirrorFaultKind::TopicRecreated, detail })
                }
                (None, _) => {
                    self.missing_since = Some(missing_since);
                    let (kind, detail) = match error {
                        ErrorCode::NONE => {
                            (MirrorFaultKind::Unsupported, "the source lacks this partition; add it there")
                        }
                        _ => (MirrorFaultKind::TopicDeleted, "the source does not have this topic"),
                    };
                    let is_certain = now >= missing_since.plus_ms(MISSING_GRACE_MS);
                    Err(if is_certain { MirrorFault { kind, ..unreachable(detail) } } else { unreachable(detail) })
                }
                (Some(partition), _) if partition.leader_id.0 < 0 => {
                    Err(unreachable("the partition has no leader at the source"))
                }
                (Some(partition), _) => {
                    let epoch = if has_epochs { partition.leader_epoch } else { LeaderEpoch::NONE };
                    let route = Route { leader: partition.leader_id, epoch, topic_id: source_id.unwrap_or(Uuid::ZERO) };
                    self.check_epoch(key.1, epoch, now).map(|()| route)
                }
            };
            routed.push((key, outcome.map_or_else(Routed::Nowhere, Routed::To)));
        }
    }

    /// Rejects a replaced leader (KIP-320). Its log may be shorter than the mirror's, which looks like a divergence.
    fn check_epoch(&mut self, partition: i32, epoch: LeaderEpoch, now: Monotonic) -> Result<(), MirrorFault> {
        if epoch == LeaderEpoch::NONE {
            return Ok(());
        }
        if let Some((known, at)) = self.epochs.get(&partition)
            && epoch < *known
            && now < at.plus_ms(EPOCH_MEMORY_MS)
        {
            self.is_stale = true;
            return Err(unreachable(&format!("the source's metadata is stale: leader epoch {epoch} precedes {known}")));
        }
        self.epochs.insert(partition, (epoch, now));
        Ok(())
    }
}

pub(super) fn unreachable(detail: &str) -> MirrorFault {
    MirrorFault { kind: MirrorFaultKind::Unreachable, detail: detail.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_leader_epoch_is_rejected_until_the_higher_one_has_not_been_reported_for_long() {
        let mut topic = Topic::default();
        let mut accepts = |partition, epoch, ms| {
            topic.check_epoch(partition, LeaderEpoch(epoch), Monotonic::default().plus_ms(ms)).is_ok()
        };
        assert!(accepts(0, 2, 0) && accepts(1, 1, 0) && accepts(0, -1, 0));
        assert!(!accepts(0, 1, 0));
        assert!(accepts(0, 2, 1000));
        assert!(!accepts(0, 1, EPOCH_MEMORY_MS));
        assert!(accepts(0, 1, EPOCH_MEMORY_MS + 1000));
    }
}
