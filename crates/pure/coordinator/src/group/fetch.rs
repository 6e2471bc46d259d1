//! OffsetFetch: the committed offsets of a group.
//!
//! Anyone can read the offsets of a classic group, whatever member and epoch the request contains. A client that names
//! a member of a consumer group must use its current epoch. For a missing group or offset, the result is offset -1 and
//! not an error; the client then starts where its configuration says.
//!
//! Source: Kafka `OffsetMetadataManager.fetchOffsets`, `fetchAllOffsets`; KIP-447 (`require_stable`), KIP-709, KIP-848
//! (topic ids).

use protocol::{
    ErrorCode,
    messages::offset_fetch::{
        OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponseGroup, OffsetFetchResponsePartitions,
        OffsetFetchResponseTopics,
    },
    types::{LeaderEpoch, Offset, Str, Timestamp, Uuid},
};

use super::{Caller, Found, GroupCoordinator, error::GroupError, offsets::CommittedOffset, sent, state::LaterGroup};

/// From this version on, topics are identified by id.
const TOPIC_IDS_SINCE: i16 = 10;

impl GroupCoordinator {
    pub(super) fn fetch(
        &self,
        caller: &Caller<'_>,
        request: &OffsetFetchRequestGroup<'_>,
        require_stable: bool,
    ) -> OffsetFetchResponseGroup<'static> {
        let id = request.group_id.to_text();
        let group_id = request.group_id.clone().into_owned();
        let allowed = match self.find(&id) {
            Found::Later(LaterGroup::Consumer(group)) => group.check_fetch(request),
            Found::Later(LaterGroup::Streams(group)) => group.check_fetch(request),
            // Members of a newer protocol are identified by an epoch, which we do not know.
            Found::Later(_) if request.member_epoch >= 0 => Err(GroupError::UnknownMember),
            Found::None | Found::Classic(_) | Found::Later(_) => Ok(()),
        };
        if let Err(error) = allowed {
            return OffsetFetchResponseGroup {
                group_id,
                error_code: error.code(),
                topics: Vec::new(),
                ..Default::default()
            };
        }
        let topics = match &request.topics {
            Some(topics) => {
                let is_known = |topic: &&OffsetFetchRequestTopics<'_>| {
                    caller.version < TOPIC_IDS_SINCE || caller.topics.topic_name(topic.topic_id).is_some()
                };
                // As in Kafka, unknown ids come last in the response.
                let (known, unknown): (Vec<_>, Vec<_>) = topics.iter().partition(is_known);
                let topics = known.into_iter().chain(unknown);
                topics.map(|topic| self.fetch_topic(caller, &id, topic, require_stable)).collect()
            }
            None => self.fetch_all(caller, &id, require_stable),
        };
        if !(caller.room)(0) {
            let error_code = ErrorCode::INVALID_REQUEST;
            return OffsetFetchResponseGroup { group_id, error_code, topics: Vec::new(), ..Default::default() };
        }
        let mut response = OffsetFetchResponseGroup { group_id, topics, ..Default::default() };
        if request.include_commit_times {
            response.commits_tracked_since = self.soft.loaded_at;
            response.last_standalone_commit =
                self.soft.standalone_commits.get(&*id).copied().unwrap_or(Timestamp::NONE);
        } else {
            let partitions = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            partitions.for_each(|partition| partition.commit_timestamp = Timestamp::NONE);
        }
        response
    }

    fn fetch_topic(
        &self,
        caller: &Caller<'_>,
        group_id: &str,
        topic: &OffsetFetchRequestTopics<'_>,
        require_stable: bool,
    ) -> OffsetFetchResponseTopics<'static> {
        let name = if caller.version >= TOPIC_IDS_SINCE {
            caller.topics.topic_name(topic.topic_id)
        } else {
            Some(topic.name.to_text().into_owned())
        };
        let current = name.as_deref().and_then(|name| caller.topics.topic_id(name));
        let partitions = topic.partition_indexes.iter().map(|&partition| {
            let Some(name) = &name else { return without(partition, ErrorCode::UNKNOWN_TOPIC_ID) };
            let offset = self.state.offsets.get(group_id, name, partition).filter(|offset| is_of(offset, current));
            self.fetched(group_id, name, partition, offset, require_stable)
        });
        let partitions = partitions.take_while(|partition| (caller.room)(size(partition)));
        OffsetFetchResponseTopics {
            partitions: partitions.collect(),
            name: topic.name.clone().into_owned(),
            topic_id: topic.topic_id,
        }
    }

    fn fetch_all(
        &self,
        caller: &Caller<'_>,
        group_id: &str,
        require_stable: bool,
    ) -> Vec<OffsetFetchResponseTopics<'static>> {
        let topics = self.state.offsets.of_group(group_id).into_iter().flatten();
        let topics = topics.filter_map(|(name, partitions)| {
            let current = caller.topics.topic_id(name);
            let topic_id = if caller.version >= TOPIC_IDS_SINCE {
                // The topic is gone, and without its id it cannot be in the response.
                current?
            } else {
                Uuid::ZERO
            };
            let partitions = partitions
                .iter()
                .filter(|(_, offset)| is_of(offset, current))
                .map(|(partition, offset)| self.fetched(group_id, name, *partition, Some(offset), require_stable))
                .take_while(|partition| (caller.room)(size(partition)))
                .collect::<Vec<_>>();
            (!partitions.is_empty()).then(|| OffsetFetchResponseTopics { name: sent(name), topic_id, partitions })
        });
        topics.collect()
    }

    fn fetched(
        &self,
        group_id: &str,
        topic: &str,
        partition: i32,
        offset: Option<&CommittedOffset>,
        require_stable: bool,
    ) -> OffsetFetchResponsePartitions<'static> {
        if require_stable && self.state.offsets.is_pending(group_id, topic, partition) {
            return without(partition, ErrorCode::UNSTABLE_OFFSET_COMMIT);
        }
        let Some(offset) = offset else { return without(partition, ErrorCode::NONE) };
        OffsetFetchResponsePartitions {
            partition_index: partition,
            committed_offset: offset.offset,
            committed_leader_epoch: offset.leader_epoch,
            metadata: Some(sent(&offset.metadata)),
            error_code: ErrorCode::NONE,
            commit_timestamp: offset.committed,
        }
    }
}

/// Whether an offset belongs to the topic that has this name now. The offset of a deleted topic survives if the group
/// had no coordinator when the topic was deleted.
fn is_of(offset: &CommittedOffset, current: Option<Uuid>) -> bool {
    offset.topic_id == Uuid::ZERO || current.is_none_or(|current| current == offset.topic_id)
}

/// The memory that an offset takes in the response.
fn size(partition: &OffsetFetchResponsePartitions<'_>) -> usize {
    size_of_val(partition) + partition.metadata.as_ref().map_or(0, Str::len)
}

fn without(partition: i32, error_code: ErrorCode) -> OffsetFetchResponsePartitions<'static> {
    OffsetFetchResponsePartitions {
        partition_index: partition,
        committed_offset: Offset::NONE,
        committed_leader_epoch: LeaderEpoch::NONE,
        metadata: Some(Str::EMPTY),
        error_code,
        ..Default::default()
    }
}
