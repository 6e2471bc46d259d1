//! OffsetCommit and OffsetDelete.
//!
//! Who may commit to a classic group:
//!
//! | group | generation -1 | generation ≥ 0 |
//! |---|---|---|
//! | unknown | yes: it becomes a *simple* group, without a protocol | ILLEGAL_GENERATION, from v9 GROUP_ID_NOT_FOUND |
//! | Empty | yes, whatever the member id says | UNKNOWN_MEMBER_ID |
//! | with members | UNKNOWN_MEMBER_ID; of a known member ILLEGAL_GENERATION | a member, in its generation |
//! | CompletingRebalance | as above | REBALANCE_IN_PROGRESS |
//!
//! [`consumer::offsets`](super::consumer::offsets) has the rules for consumer groups.
//!
//! Topics and partitions that do not exist are refused individually, and the rest is committed. From v10 on, topics are
//! identified by id.
//!
//! Source: Kafka `OffsetMetadataManager.commitOffset`, `ClassicGroup.validateOffsetCommit`, `KafkaApis`; KIP-211,
//! KIP-496, KIP-848 (topic ids).

use protocol::{
    ErrorCode,
    messages::{
        offset_commit::{
            OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
            OffsetCommitResponsePartition, OffsetCommitResponseTopic,
        },
        offset_delete::{
            OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
        },
    },
    types::{Now, Offset, Str, Timestamp, Uuid},
};

use super::{
    COMMAND_LINE, Caller, Change, Found, GroupCoordinator, Outcome, classic::Phase, error::GroupError,
    heartbeat::heard, offsets::CommittedOffset, records, request::Response, state::LaterGroup,
};
use crate::{event::Event, runtime::Token};

/// From this version on, an unknown group is GROUP_ID_NOT_FOUND.
const NOT_FOUND_SINCE: i16 = 9;
/// From this version on, topics are identified by id.
const TOPIC_IDS_SINCE: i16 = 10;

/// The record of each partition repeats the group id. This is the most that the copies may take in one request, which
/// is enough for any id of reasonable length.
const IDS_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Whether the copies of the group id in the records of a request would take too much space.
pub(super) fn is_too_much(group_id: &str, partitions: impl Iterator<Item = usize>) -> bool {
    group_id.len().saturating_mul(partitions.sum()) > IDS_BYTES_MAX
}

/// Records a successful commit from outside the group's membership, even of unchanged offsets. It is the only sign of
/// life of a consumer that uses `assign()`, such as a Flink job.
///
/// An offset reset is the same request, so only the client id tells them apart. An unrecognized tool counts as a
/// consumer, which is the safer mistake.
pub(super) fn track_standalone_commit(
    outcome: &mut Outcome,
    caller: &Caller<'_>,
    group_id: &str,
    generation: i32,
    now: Now,
) {
    let is_admin = || caller.client_id == COMMAND_LINE || caller.client_id.starts_with("adminclient-");
    if generation < 0 && !outcome.records.is_empty() && !is_admin() {
        outcome.changes.push(Change::StandaloneCommit(group_id.into(), now.wall));
    }
}

impl GroupCoordinator {
    pub(super) fn commit(
        &self,
        now: Now,
        token: Token,
        caller: &Caller<'_>,
        request: &OffsetCommitRequest<'_>,
    ) -> Outcome {
        let mut outcome = Outcome::nothing();
        let group_id = request.group_id.to_text();
        // Without a generation, any client may commit to a group without members, as if the group did not exist.
        let is_free = request.generation_id_or_member_epoch < 0 && self.is_deserted(&group_id);
        let group = if is_free { Found::None } else { self.find(&group_id) };
        let mut allowed = check(&group, caller, request).map_err(|error| error.code());
        if is_too_much(&group_id, request.topics.iter().map(|topic| topic.partitions.len())) {
            // Apache Kafka's answer to a batch that is too large.
            allowed = Err(ErrorCode::UNKNOWN_SERVER_ERROR);
        }
        if let (Ok(()), Found::Classic(group)) = (allowed, &group)
            && matches!(group.phase, Phase::Stable(_) | Phase::PreparingRebalance(_))
        {
            outcome.changes.push(heard(group, &request.member_id.to_text(), now));
        }
        let mut topics = Vec::with_capacity(request.topics.len());
        let mut offsets = Vec::new();
        for topic in &request.topics {
            let resolved = resolve(caller, topic);
            let partitions = topic.partitions.iter().map(|partition| {
                let result = resolved.as_ref().map_err(|error| *error).and_then(|(name, topic_id)| {
                    if !caller.topics.has_partition(name, partition.partition_index) {
                        return Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
                    }
                    allowed?;
                    let offset = self.committed(now, request, partition, *topic_id).map_err(|error| error.code())?;
                    outcome.records.push(records::offset_commit(&group_id, name, partition.partition_index, &offset));
                    if request.generation_id_or_member_epoch < 0 {
                        let index = partition.partition_index;
                        offsets.extend(self.state.offsets.change(&group_id, name, index, Some(offset.offset)));
                    }
                    Ok(())
                });
                OffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: result.err().unwrap_or_default(),
                }
            });
            topics.push(OffsetCommitResponseTopic {
                partitions: partitions.collect(),
                name: topic.name.clone().into_owned(),
                topic_id: topic.topic_id,
            });
        }
        track_standalone_commit(&mut outcome, caller, &group_id, request.generation_id_or_member_epoch, now);
        if !offsets.is_empty() {
            outcome.changes.push(Change::Event(Event::OffsetsSet { group: (*group_id).into(), offsets }));
        }
        outcome.answer_also(token, Response::OffsetCommit(OffsetCommitResponse { throttle_time_ms: 0, topics }));
        outcome
    }

    /// The offset to store for a partition in the request.
    fn committed(
        &self,
        now: Now,
        request: &OffsetCommitRequest<'_>,
        partition: &OffsetCommitRequestPartition<'_>,
        topic_id: Uuid,
    ) -> Result<CommittedOffset, GroupError> {
        let metadata = self.metadata_to_store(partition.committed_metadata.as_ref())?;
        // Clients before Kafka 2.1 may set how long to keep it.
        let retention_ms = Some(request.retention_time_ms).filter(|retention_ms| *retention_ms != -1);
        Ok(CommittedOffset {
            record: Offset::NONE,
            offset: partition.committed_offset,
            leader_epoch: partition.committed_leader_epoch,
            metadata,
            committed: now.wall,
            expires: retention_ms.map(|retention_ms| Timestamp(now.wall.0.saturating_add(retention_ms))),
            topic_id,
            is_mirrored: false,
            may_be_ahead: false,
        })
    }

    /// The text to store with an offset. Null is stored and returned as an empty string.
    pub(super) fn metadata_to_store(&self, metadata: Option<&Str<'_>>) -> Result<Box<str>, GroupError> {
        let metadata = metadata.map(Str::to_text).unwrap_or_default();
        if metadata.encode_utf16().count() > self.config.offset_metadata_max || metadata.len() > i16::MAX as usize {
            return Err(GroupError::MetadataTooLarge);
        }
        Ok(metadata.into())
    }

    pub(super) fn delete_offsets(
        &self,
        token: Token,
        caller: &Caller<'_>,
        request: &OffsetDeleteRequest<'_>,
    ) -> Outcome {
        let mut outcome = Outcome::nothing();
        let group_id = request.group_id.to_text();
        let mut deleted = Vec::new();
        let response = self.check_delete(&group_id).map(|group| {
            let mut topics = Vec::with_capacity(request.topics.len());
            for topic in &request.topics {
                let name = topic.name.to_text();
                let is_subscribed = group.is_subscribed_to(&name);
                let partitions = topic.partitions.iter().map(|partition| {
                    let partition_index = partition.partition_index;
                    let error_code = if !caller.topics.has_partition(&name, partition_index) {
                        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                    } else if is_subscribed {
                        ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC
                    } else {
                        let offsets = &self.state.offsets;
                        if offsets.get(&group_id, &name, partition_index).is_some()
                            || offsets.is_pending(&group_id, &name, partition_index)
                        {
                            outcome.records.push(records::offset_tombstone(&group_id, &name, partition_index));
                            deleted.extend(offsets.change(&group_id, &name, partition_index, None));
                        }
                        ErrorCode::NONE
                    };
                    OffsetDeleteResponsePartition { partition_index, error_code }
                });
                let partitions = partitions.collect();
                topics.push(OffsetDeleteResponseTopic { name: topic.name.clone().into_owned(), partitions });
            }
            OffsetDeleteResponse { topics, ..OffsetDeleteResponse::default() }
        });
        let response = response.unwrap_or_else(|error| OffsetDeleteResponse {
            error_code: error.code(),
            ..OffsetDeleteResponse::default()
        });
        if !deleted.is_empty() {
            outcome.changes.push(Change::Event(Event::OffsetsDeleted { group: (*group_id).into(), offsets: deleted }));
        }
        outcome.answer_also(token, Response::OffsetDelete(response));
        outcome
    }

    /// Checks whether offsets of the group can be deleted.
    fn check_delete(&self, group_id: &str) -> Result<Found<'_>, GroupError> {
        if group_id.is_empty() {
            return Err(GroupError::EmptyGroupId);
        }
        match self.find(group_id) {
            Found::None => Err(GroupError::NoSuchGroup),
            // We do not know what its members read.
            Found::Later(group @ LaterGroup::Share(_)) if !group.is_empty() => Err(GroupError::NotEmpty),
            Found::Classic(group) if group.phase != Phase::Empty && !group.is_of_consumers() => {
                Err(GroupError::NotEmpty)
            }
            group => Ok(group),
        }
    }
}

/// The name and id of a topic.
fn resolve(caller: &Caller<'_>, topic: &OffsetCommitRequestTopic<'_>) -> Result<(String, Uuid), ErrorCode> {
    if caller.version >= TOPIC_IDS_SINCE {
        let name = caller.topics.topic_name(topic.topic_id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?;
        return Ok((name, topic.topic_id));
    }
    let name = topic.name.to_text();
    let id = caller.topics.topic_id(&name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    Ok((name.into_owned(), id))
}

/// The partitions in a request that exist.
fn existing<'a>(
    caller: &'a Caller<'_>,
    request: &'a OffsetCommitRequest<'_>,
) -> impl Iterator<Item = (Uuid, i32)> + 'a {
    let topics = request.topics.iter().filter_map(|topic| Some((resolve(caller, topic).ok()?, topic)));
    topics.flat_map(|((name, id), topic)| {
        let partitions = topic.partitions.iter().map(|partition| partition.partition_index);
        let partitions: Vec<i32> = partitions.filter(|index| caller.topics.has_partition(&name, *index)).collect();
        partitions.into_iter().map(move |index| (id, index))
    })
}

fn check(group: &Found<'_>, caller: &Caller<'_>, request: &OffsetCommitRequest<'_>) -> Result<(), GroupError> {
    let generation = request.generation_id_or_member_epoch;
    let group = match group {
        Found::None if generation < 0 => return Ok(()),
        Found::None if caller.version >= NOT_FOUND_SINCE => return Err(GroupError::NoSuchGroup),
        // There is no generation; -1 is the best value for it.
        Found::None => return Err(GroupError::IllegalGeneration { current: -1 }),
        Found::Later(LaterGroup::Consumer(group)) => {
            return group.check_commit(caller.version, request, existing(caller, request));
        }
        Found::Later(LaterGroup::Streams(group)) => {
            let names =
                existing(caller, request).filter_map(|(id, index)| Some((caller.topics.topic_name(id)?, index)));
            return group.check_commit(caller.version, &request.member_id, generation, names);
        }
        // A share group has no use for them, and they would never expire.
        Found::Later(LaterGroup::Share(_)) => return Err(GroupError::NoSuchGroup),
        Found::Classic(group) => group,
    };
    if generation < 0 && group.phase == Phase::Empty {
        return Ok(());
    }
    let instance_id = request.group_instance_id.as_ref().map(Str::to_text);
    group.check_member(&request.member_id.to_text(), instance_id.as_deref())?;
    group.check_generation(generation)?;
    match group.phase {
        Phase::CompletingRebalance(_) => Err(GroupError::Rebalancing),
        _ => Ok(()),
    }
}
