//! Fetch and FetchSnapshot of the metadata log.

use metadata::topic_name::CLUSTER_METADATA;
use protocol::{
    ErrorCode,
    codec::Records,
    messages::{
        fetch::{self, FetchRequest, FetchResponse},
        fetch_snapshot::{self, FetchSnapshotRequest, FetchSnapshotResponse},
    },
    types::{LeaderEpoch, Offset},
};
use raft::{
    ReplicaKey, SnapshotId,
    message::{Answer, Fetch, FetchSnapshot, Request, Response},
};

use super::{LocalReplica, RequestOrigin, leader_id, only, refused};
use crate::metadata_log::Quorum;

/// The maximum size of one response: Kafka's default of `controller.quorum.fetch.max.bytes` and
/// `controller.quorum.fetch.snapshot.max.bytes`.
const BYTES_MAX: i32 = 1 << 20;

impl LocalReplica {
    pub(super) fn fetch(&self, fetch: &Fetch) -> FetchRequest<'static> {
        let partition = fetch::FetchPartition {
            partition: 0,
            current_leader_epoch: fetch.epoch,
            fetch_offset: fetch.offset,
            last_fetched_epoch: fetch.last_epoch,
            partition_max_bytes: 0,
            replica_directory_id: fetch.replica.directory_id_or_zero(),
            high_watermark: fetch.high_watermark,
            ..Default::default()
        };
        let topic_id = Quorum::TOPIC_ID;
        let topic = fetch::FetchTopic { topic_id, partitions: vec![partition], ..Default::default() };
        FetchRequest {
            cluster_id: Some(self.cluster_id.clone().into()),
            replica_state: fetch::ReplicaState { replica_id: fetch.replica.id, ..Default::default() },
            max_wait_ms: i32::try_from(fetch.max_wait_ms).unwrap_or(i32::MAX),
            max_bytes: BYTES_MAX,
            session_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        }
    }

    /// Reads a Fetch of the metadata log.
    ///
    /// # Errors
    /// The response that refuses it.
    pub fn read_fetch(&self, request: &FetchRequest<'_>) -> Result<Request, FetchResponse<'static>> {
        let refuse = |error_code| FetchResponse { error_code, ..Default::default() };
        let partition = only(&request.topics)
            .filter(|topic| topic.topic_id == Quorum::TOPIC_ID)
            .and_then(|topic| only(&topic.partitions))
            .filter(|partition| partition.partition == 0);
        let partition = self.check(request.cluster_id.as_ref(), partition).map_err(refuse)?;
        let id = if request.replica_id.0 < 0 { request.replica_state.replica_id } else { request.replica_id };
        let max_wait_ms = u64::try_from(request.max_wait_ms);
        Ok(Request::Fetch(Fetch {
            replica: ReplicaKey::new(id, partition.replica_directory_id),
            epoch: partition.current_leader_epoch,
            // The core refuses a negative offset. Send it one to refuse a negative time to wait.
            offset: if max_wait_ms.is_ok() { partition.fetch_offset } else { Offset::NONE },
            last_epoch: partition.last_fetched_epoch,
            high_watermark: partition.high_watermark,
            max_wait_ms: max_wait_ms.unwrap_or(0),
        }))
    }

    /// Reads the response to a Fetch from offset `from`. `None` if it is about something else, or contradicts itself.
    pub(super) fn read_fetch_response(&self, from: Offset, response: &FetchResponse<'_>) -> Option<Response> {
        if response.error_code != ErrorCode::NONE {
            return Some(refused(response.error_code));
        }
        let topic = only(&response.responses).filter(|topic| topic.topic_id == Quorum::TOPIC_ID)?;
        let partition = only(&topic.partitions).filter(|partition| partition.partition_index == 0)?;
        let (diverging, snapshot) = (&partition.diverging_epoch, &partition.snapshot_id);
        let answer = if partition.error_code != ErrorCode::NONE {
            Answer::Heard
        } else if diverging.epoch >= 0 {
            let end = Some(diverging.end_offset).filter(|end| *end >= Offset::ZERO)?;
            Answer::Diverging { epoch: LeaderEpoch(diverging.epoch), end }
        } else if snapshot.epoch >= 0 || snapshot.end_offset >= Offset::ZERO {
            Answer::Snapshot(snapshot_id(snapshot.end_offset, snapshot.epoch)?)
        } else {
            let bytes = partition.records.as_ref().map_or(&[][..], Records::as_bytes).to_vec();
            let high_watermark = Some(partition.high_watermark).filter(|offset| *offset >= Offset::ZERO);
            Answer::Records { bytes, from, high_watermark }
        };
        let leader = (partition.current_leader.leader_id, partition.current_leader.leader_epoch);
        let nodes = response
            .node_endpoints
            .iter()
            .filter_map(|node| Some((node.node_id, node.host.to_text().into_owned(), u16::try_from(node.port).ok()?)));
        Some(self.response(partition.error_code, leader, nodes, answer))
    }

    pub(super) fn fetch_snapshot(&self, fetch: &FetchSnapshot) -> FetchSnapshotRequest<'static> {
        let partition = fetch_snapshot::RequestPartitionSnapshot {
            partition: 0,
            current_leader_epoch: fetch.epoch,
            snapshot_id: fetch_snapshot::RequestSnapshotId { end_offset: fetch.id.end_offset, epoch: fetch.id.epoch.0 },
            position: i64::try_from(fetch.position).unwrap_or(i64::MAX),
            replica_directory_id: fetch.replica.directory_id_or_zero(),
        };
        FetchSnapshotRequest {
            cluster_id: Some(self.cluster_id.clone().into()),
            replica_id: fetch.replica.id,
            max_bytes: BYTES_MAX,
            topics: vec![fetch_snapshot::RequestTopicSnapshot {
                name: CLUSTER_METADATA.into(),
                partitions: vec![partition],
            }],
        }
    }

    /// Reads a FetchSnapshot.
    ///
    /// # Errors
    /// The response that refuses it. Unlike the other APIs, this one returns UNKNOWN_TOPIC_OR_PARTITION for another
    /// partition.
    pub fn read_fetch_snapshot(
        &self,
        request: &FetchSnapshotRequest<'_>,
    ) -> Result<Request, FetchSnapshotResponse<'static>> {
        let refuse = |error_code| FetchSnapshotResponse { error_code, ..Default::default() };
        let asked = only(&request.topics).and_then(|topic| Some((&topic.name, only(&topic.partitions)?)));
        let (name, partition) = self.check(request.cluster_id.as_ref(), asked).map_err(refuse)?;
        if *name != CLUSTER_METADATA || partition.partition != 0 {
            let partition = fetch_snapshot::ResponsePartitionSnapshot {
                index: partition.partition,
                error_code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                ..Default::default()
            };
            let name = name.clone().into_owned();
            let topic = fetch_snapshot::ResponseTopicSnapshot { name, partitions: vec![partition] };
            return Err(FetchSnapshotResponse { topics: vec![topic], ..Default::default() });
        }
        let id = &partition.snapshot_id;
        Ok(Request::FetchSnapshot(FetchSnapshot {
            replica: ReplicaKey::new(request.replica_id, partition.replica_directory_id),
            epoch: partition.current_leader_epoch,
            id: SnapshotId { end_offset: id.end_offset, epoch: LeaderEpoch(id.epoch) },
            // No snapshot reaches that far, so the core refuses a negative position as out of range.
            position: u64::try_from(partition.position).unwrap_or(u64::MAX),
        }))
    }

    /// Reads the response to a FetchSnapshot. `None` if it is about something else, or contradicts itself.
    pub(super) fn read_fetch_snapshot_response(&self, response: &FetchSnapshotResponse<'_>) -> Option<Response> {
        if response.error_code != ErrorCode::NONE {
            return Some(refused(response.error_code));
        }
        let topic = only(&response.topics).filter(|topic| topic.name == CLUSTER_METADATA)?;
        let partition = only(&topic.partitions).filter(|partition| partition.index == 0)?;
        let answer = match partition.error_code {
            ErrorCode::NONE => Answer::Part {
                id: snapshot_id(partition.snapshot_id.end_offset, partition.snapshot_id.epoch)?,
                position: u64::try_from(partition.position).ok()?,
                size: u64::try_from(partition.size).ok()?,
                bytes: partition.unaligned_records.as_bytes().to_vec(),
            },
            _ => Answer::Heard,
        };
        let leader = (partition.current_leader.leader_id, partition.current_leader.leader_epoch);
        let nodes = response.node_endpoints.iter();
        let nodes = nodes.map(|node| (node.node_id, node.host.to_text().into_owned(), node.port));
        Some(self.response(partition.error_code, leader, nodes, answer))
    }
}

impl RequestOrigin {
    /// Converts the response to a Fetch.
    #[must_use]
    pub fn fetch(&self, response: Response) -> FetchResponse<'static> {
        // Older versions have the field, but Kafka leaves it empty there.
        let address = self.leader_address(&response, 17);
        let node =
            address.map(|(node_id, host, port)| fetch::NodeEndpoint { node_id, host, port: port.into(), rack: None });
        let mut partition = fetch::PartitionData {
            partition_index: 0,
            error_code: response.error,
            high_watermark: Offset::NONE,
            current_leader: fetch::LeaderIdAndEpoch { leader_id: leader_id(&response), leader_epoch: response.epoch },
            records: Some(Records::default()),
            ..Default::default()
        };
        match response.answer {
            Answer::Records { bytes, high_watermark, .. } => {
                partition.high_watermark = high_watermark.unwrap_or(Offset::NONE);
                partition.records = Some(Records::Bytes(bytes.into()));
            }
            Answer::Diverging { epoch, end } => {
                partition.diverging_epoch = fetch::EpochEndOffset { epoch: epoch.0, end_offset: end };
            }
            Answer::Snapshot(id) => {
                partition.snapshot_id = fetch::SnapshotId { end_offset: id.end_offset, epoch: id.epoch.0 };
            }
            Answer::Heard | Answer::Vote { .. } | Answer::Part { .. } | Answer::NoRoom { .. } => {}
        }
        let topic_id = Quorum::TOPIC_ID;
        let topic = fetch::FetchableTopicResponse { topic_id, partitions: vec![partition], ..Default::default() };
        FetchResponse { responses: vec![topic], node_endpoints: node.into_iter().collect(), ..Default::default() }
    }

    /// Converts the response to a FetchSnapshot.
    #[must_use]
    pub fn fetch_snapshot(&self, response: Response) -> FetchSnapshotResponse<'static> {
        let address = self.leader_address(&response, 1);
        let node = address.map(|(node_id, host, port)| fetch_snapshot::NodeEndpoint { node_id, host, port });
        let mut partition = fetch_snapshot::ResponsePartitionSnapshot {
            index: 0,
            error_code: response.error,
            current_leader: fetch_snapshot::LeaderIdAndEpoch {
                leader_id: leader_id(&response),
                leader_epoch: response.epoch,
            },
            ..Default::default()
        };
        if let Answer::Part { id, position, size, bytes } = response.answer {
            partition.snapshot_id = fetch_snapshot::ResponseSnapshotId { end_offset: id.end_offset, epoch: id.epoch.0 };
            partition.position = i64::try_from(position).unwrap_or(i64::MAX);
            partition.size = i64::try_from(size).unwrap_or(i64::MAX);
            partition.unaligned_records = Records::Bytes(bytes.into());
        }
        let topic =
            fetch_snapshot::ResponseTopicSnapshot { name: CLUSTER_METADATA.into(), partitions: vec![partition] };
        FetchSnapshotResponse { topics: vec![topic], node_endpoints: node.into_iter().collect(), ..Default::default() }
    }
}

fn snapshot_id(end_offset: Offset, epoch: i32) -> Option<SnapshotId> {
    (end_offset >= Offset::ZERO && epoch >= 0).then_some(SnapshotId { end_offset, epoch: LeaderEpoch(epoch) })
}
