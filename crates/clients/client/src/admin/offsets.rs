//! Finds the start and end of partitions, and offsets by timestamp.

use protocol::{
    ErrorCode,
    messages::list_offsets::{
        ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsTopic,
    },
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, LeaderEpoch, Offset, Timestamp, TopicPartition},
};

use super::{Admin, AdminError};
use crate::{
    cluster::{Cluster, ClusterError, Node},
    consumer::Isolation,
};

/// The replica id for debugging. A broker then answers for its own log, even if it is not the leader.
const DEBUGGING: BrokerId = BrokerId(-2);

const EARLIEST_LOCAL: Timestamp = Timestamp(-4);
const EARLIEST_PENDING_UPLOAD: Timestamp = Timestamp(-6);

/// The first version of ListOffsets in which a broker knows this timestamp. Before that, it would take it for a time.
fn since(timestamp: Timestamp) -> i16 {
    match timestamp {
        EARLIEST_LOCAL => 8,
        EARLIEST_PENDING_UPLOAD => 11,
        _ => 0,
    }
}

/// A position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The first record.
    Earliest,
    /// The end: after the last readable record.
    Latest,
    /// The record with the largest timestamp (KIP-734).
    MaxTimestamp,
    /// The first record at or after this time.
    Timestamp(Timestamp),
    /// The first record on the leader's disk. In a tiered topic, earlier ones are only in the remote store (KIP-405).
    EarliestLocal,
    /// The first record that will be copied to the remote store.
    EarliestPendingUpload,
    /// This offset, whether or not it has a record.
    Offset(Offset),
}

/// The offset for a position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// The offset; [`Offset::NONE`] if there is no such record.
    pub offset: Offset,
    /// The timestamp of the record, if there is one.
    pub timestamp: Timestamp,
    /// The leader epoch at that offset, if known.
    pub leader_epoch: LeaderEpoch,
}

impl OffsetSpec {
    /// The number for it in ListOffsets; `None` if no request is needed.
    fn code(self) -> Option<Timestamp> {
        match self {
            Self::Earliest => Some(Timestamp(-2)),
            Self::Latest => Some(Timestamp(-1)),
            Self::MaxTimestamp => Some(Timestamp(-3)),
            Self::EarliestLocal => Some(EARLIEST_LOCAL),
            Self::EarliestPendingUpload => Some(EARLIEST_PENDING_UPLOAD),
            Self::Timestamp(time) => Some(time),
            Self::Offset(_) => None,
        }
    }
}

impl Admin {
    /// See [`list_offsets`]. A partition ends where it does for readers of all records.
    ///
    /// # Errors
    /// The same as there.
    pub async fn list_offsets(
        &self,
        places: &SortedMap<TopicPartition, OffsetSpec>,
    ) -> Result<SortedMap<TopicPartition, Result<ListedOffset, ErrorCode>>, AdminError> {
        Ok(list_offsets(&self.cluster, places, Isolation::ReadUncommitted).await?)
    }

    /// The ends of a broker's logs, whether or not it leads the partitions. Partitions that it does not have are
    /// omitted.
    ///
    /// # Errors
    /// There was no response.
    pub async fn log_ends(
        &self,
        broker: BrokerId,
        partitions: &SortedSet<TopicPartition>,
    ) -> Result<SortedMap<TopicPartition, Offset>, AdminError> {
        let ends = self.log_end_details(broker, partitions).await?.into_iter();
        Ok(ends.map(|(partition, end)| (partition, end.offset)).collect())
    }

    /// Like [`log_ends`](Self::log_ends), with everything else that unclean recovery compares.
    ///
    /// # Errors
    /// There was no response.
    pub async fn log_end_details(
        &self,
        broker: BrokerId,
        partitions: &SortedSet<TopicPartition>,
    ) -> Result<SortedMap<TopicPartition, ListOffsetsPartitionResponse>, AdminError> {
        let ends = self.inspect(broker, partitions, Timestamp(-1)).await?.into_iter();
        Ok(ends.filter_map(|(partition, end)| Some((partition, end.ok()?))).collect())
    }

    /// Those of these partitions whose log on a broker is closed, and whether it has failed. The others wait, for
    /// example for room on the disk.
    ///
    /// # Errors
    /// There was no response.
    pub async fn closed_logs(
        &self,
        broker: BrokerId,
        partitions: &SortedSet<TopicPartition>,
    ) -> Result<Vec<(TopicPartition, bool)>, AdminError> {
        let ends = self.inspect(broker, partitions, Timestamp(-1)).await?.into_iter();
        let closed = ends.filter_map(|(partition, end)| match end {
            Err(ErrorCode::KAFKA_STORAGE_ERROR) => Some((partition, true)),
            Err(ErrorCode::REPLICA_NOT_AVAILABLE) => Some((partition, false)),
            _ => None,
        });
        Ok(closed.collect())
    }

    /// The start offsets of a broker's logs. Partitions that it does not have are omitted.
    ///
    /// # Errors
    /// There was no response.
    pub async fn log_starts(
        &self,
        broker: BrokerId,
        partitions: &SortedSet<TopicPartition>,
    ) -> Result<SortedMap<TopicPartition, Offset>, AdminError> {
        let starts = self.inspect(broker, partitions, Timestamp(-2)).await?.into_iter();
        Ok(starts.filter_map(|(partition, start)| Some((partition, start.ok()?.offset))).collect())
    }

    async fn inspect(
        &self,
        broker: BrokerId,
        partitions: &SortedSet<TopicPartition>,
        timestamp: Timestamp,
    ) -> Result<Vec<(TopicPartition, Result<ListOffsetsPartitionResponse, ErrorCode>)>, AdminError> {
        let mut topics = Vec::new();
        partitions.iter().for_each(|partition| add(&mut topics, partition, timestamp));
        let request = ListOffsetsRequest { replica_id: DEBUGGING, isolation_level: 0, topics, timeout_ms: 0 };
        let answer = self.cluster.call(Node::Broker(broker), &request).await?;
        let response = answer.read::<ListOffsetsRequest<'_>>().map_err(ClusterError::from)?;
        let ends = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| {
                let end =
                    if partition.error_code.is_error() { Err(partition.error_code) } else { Ok(partition.clone()) };
                (TopicPartition::new(topic.name.to_text(), partition.partition_index), end)
            })
        });
        Ok(ends.collect())
    }
}

/// Finds the offsets for these positions, with a result for each partition. For readers of committed records, a
/// partition ends at its first open transaction. If a leader is too old to know a position, the result is
/// UNSUPPORTED_VERSION.
///
/// # Errors
/// A topic or partition does not exist, or its leader cannot be reached.
pub async fn list_offsets(
    cluster: &Cluster,
    places: &SortedMap<TopicPartition, OffsetSpec>,
    isolation: Isolation,
) -> Result<SortedMap<TopicPartition, Result<ListedOffset, ErrorCode>>, ClusterError> {
    let mut found = SortedMap::new();
    for (partition, place) in places {
        if let OffsetSpec::Offset(offset) = place {
            let listed = ListedOffset { offset: *offset, timestamp: Timestamp::NONE, leader_epoch: LeaderEpoch::NONE };
            found.insert(partition.clone(), Ok(listed));
        }
    }
    let mut retry = cluster.retry();
    loop {
        let open: Vec<_> = places
            .iter()
            .filter(|(partition, _)| !matches!(found.get(partition), Some(Ok(_))))
            .filter_map(|(partition, place)| Some((partition, place.code()?)))
            .collect();
        let round = ask_leaders(cluster, &open, isolation).await;
        match round {
            Ok(round) => found.extend(round),
            Err(error) if error.is_retriable() && retry.again().await => continue,
            Err(error) => return Err(error),
        }
        let retriable = |code: &ErrorCode| code.is_retriable() && *code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
        let again: Vec<&TopicPartition> =
            found.iter().filter(|(_, r)| r.as_ref().is_err_and(retriable)).map(|(p, _)| p).collect();
        again.iter().for_each(|partition| cluster.forget_topic(&partition.topic));
        if again.is_empty() || !retry.again().await {
            return Ok(found);
        }
    }
}

/// Adds a partition to the topics of a request. Call this in the order of the partitions.
fn add<'a>(topics: &mut Vec<ListOffsetsTopic<'a>>, partition: &'a TopicPartition, timestamp: Timestamp) {
    let asked =
        ListOffsetsPartition { partition_index: partition.partition, timestamp, ..ListOffsetsPartition::default() };
    match topics.last_mut() {
        Some(topic) if topic.name == partition.topic.as_str() => topic.partitions.push(asked),
        _ => topics.push(ListOffsetsTopic { name: (&partition.topic).into(), partitions: vec![asked] }),
    }
}

async fn ask_leaders(
    cluster: &Cluster,
    places: &[(&TopicPartition, Timestamp)],
    isolation: Isolation,
) -> Result<SortedMap<TopicPartition, Result<ListedOffset, ErrorCode>>, ClusterError> {
    let mut by_leader: SortedMap<BrokerId, Vec<ListOffsetsTopic<'_>>> = SortedMap::new();
    let mut found = SortedMap::new();
    for (partition, timestamp) in places {
        let leader = cluster.leader(partition).await?;
        let since = since(*timestamp);
        if since > 0 && cluster.connection(Node::Broker(leader)).await?.version::<ListOffsetsRequest<'_>>()? < since {
            found.insert((*partition).clone(), Err(ErrorCode::UNSUPPORTED_VERSION));
            continue;
        }
        add(by_leader.entry(leader).or_default(), partition, *timestamp);
    }
    for (leader, topics) in by_leader {
        // The timeout is for reading from tiered storage.
        let request = ListOffsetsRequest {
            replica_id: BrokerId(-1),
            isolation_level: isolation.code(),
            topics,
            timeout_ms: i32::try_from(cluster.options().connect.request_timeout.as_millis()).unwrap_or(i32::MAX),
        };
        let answer = cluster.call(Node::Broker(leader), &request).await?;
        let response = answer.read::<ListOffsetsRequest<'_>>()?;
        for topic in &response.topics {
            for partition in &topic.partitions {
                let listed = match partition.error_code {
                    ErrorCode::NONE => Ok(ListedOffset {
                        offset: partition.offset,
                        timestamp: partition.timestamp,
                        leader_epoch: partition.leader_epoch,
                    }),
                    code => Err(code),
                };
                found.insert(TopicPartition::new(topic.name.to_text(), partition.partition_index), listed);
            }
        }
    }
    Ok(found)
}
