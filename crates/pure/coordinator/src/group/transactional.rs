//! TxnOffsetCommit: offsets that take effect when their transaction is committed.
//!
//! They are written as records of the producer's transaction, so its marker ends them too. Until then they are pending,
//! and clients that ask for stable offsets have to ask again.
//!
//! A client may name the group member that commits (KIP-447). That has to be a member in the current generation, so one
//! that was replaced commits nothing. Without a member, only the transactional id protects the group. Unlike other
//! commits, these are accepted during a rebalance.
//!
//! Source: Kafka `OffsetMetadataManager.commitTransactionalOffset`, `ClassicGroup.validateOffsetCommit`.

use protocol::{
    ErrorCode,
    messages::txn_offset_commit::{
        TxnOffsetCommitRequest, TxnOffsetCommitRequestTopic, TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition,
        TxnOffsetCommitResponseTopic,
    },
    types::{Now, Offset, Str},
};

use super::{
    Caller, Found, GroupCoordinator, Outcome,
    classic::Phase,
    commit::{is_too_much, track_standalone_commit},
    error::GroupError,
    offsets::CommittedOffset,
    records,
    request::Response,
    state::LaterGroup,
};
use crate::runtime::{Token, Writer};

/// From this version on, topics have IDs instead of names, and clients know the errors of the newer groups (KIP-1319).
pub const TXN_TOPIC_IDS_SINCE: i16 = 6;

impl GroupCoordinator {
    pub(super) fn commit_in_transaction(
        &self,
        now: Now,
        token: Token,
        caller: &Caller<'_>,
        request: &TxnOffsetCommitRequest<'_>,
    ) -> Outcome {
        if request.group_id.is_empty() {
            return Outcome::answer(token, Response::TxnOffsetCommit(refuse(request, ErrorCode::INVALID_GROUP_ID)));
        }
        let group_id = request.group_id.to_text();
        let mut allowed = check(&self.find(&group_id), caller, request).map_err(|error| error.code());
        if is_too_much(&group_id, request.topics.iter().map(|topic| topic.partitions.len())) {
            allowed = Err(ErrorCode::UNKNOWN_SERVER_ERROR);
        }
        let mut outcome = Outcome::nothing();
        outcome.writer =
            Writer::Transaction { producer_id: request.producer_id, producer_epoch: request.producer_epoch };
        let mut response = refuse(request, ErrorCode::NONE);
        for (topic, answered) in request.topics.iter().zip(&mut response.topics) {
            let Some(name) = name_of(caller, topic) else {
                answered.partitions.iter_mut().for_each(|it| it.error_code = ErrorCode::UNKNOWN_TOPIC_ID);
                continue;
            };
            let topic_id = caller.topics.topic_id(&name).unwrap_or_default();
            for (partition, answered) in topic.partitions.iter().zip(&mut answered.partitions) {
                let index = partition.partition_index;
                let store = || {
                    if !caller.topics.has_partition(&name, index) {
                        return Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
                    }
                    allowed?;
                    let metadata = self.metadata_to_store(partition.committed_metadata.as_ref());
                    Ok(CommittedOffset {
                        record: Offset::NONE,
                        offset: partition.committed_offset,
                        leader_epoch: partition.committed_leader_epoch,
                        metadata: metadata.map_err(|error| error.code())?,
                        committed: now.wall,
                        expires: None,
                        topic_id,
                        is_mirrored: false,
                        may_be_ahead: false,
                    })
                };
                match store() {
                    Ok(offset) => outcome.records.push(records::offset_commit(&group_id, &name, index, &offset)),
                    Err(code) => answered.error_code = code,
                }
            }
        }
        track_standalone_commit(&mut outcome, caller, &group_id, request.generation_id, now);
        outcome.answer_also(token, Response::TxnOffsetCommit(response));
        outcome
    }
}

fn name_of(caller: &Caller<'_>, topic: &TxnOffsetCommitRequestTopic<'_>) -> Option<String> {
    match caller.version {
        TXN_TOPIC_IDS_SINCE.. => caller.topics.topic_name(topic.topic_id),
        _ => Some(topic.name.to_text().into_owned()),
    }
}

fn check(group: &Found<'_>, caller: &Caller<'_>, request: &TxnOffsetCommitRequest<'_>) -> Result<(), GroupError> {
    let generation = request.generation_id;
    let names_member = generation >= 0 || !request.member_id.is_empty() || request.group_instance_id.is_some();
    match group {
        Found::None if generation < 0 => Ok(()),
        Found::None if caller.version >= TXN_TOPIC_IDS_SINCE => Err(GroupError::NoSuchGroup),
        Found::None => Err(GroupError::IllegalGeneration { current: -1 }),
        Found::Later(LaterGroup::Share(_)) => Err(GroupError::NoSuchGroup),
        Found::Later(group) if generation < 0 && group.is_empty() => Ok(()),
        Found::Classic(group) if generation < 0 && group.phase == Phase::Empty => Ok(()),
        _ if !names_member => Ok(()),
        Found::Later(group) => {
            let named = request.topics.iter().filter_map(|topic| Some((name_of(caller, topic)?, topic)));
            let partitions = named.flat_map(|(name, topic)| {
                topic.partitions.iter().map(move |partition| (name.clone(), partition.partition_index))
            });
            let partitions = partitions.filter(|(name, index)| caller.topics.has_partition(name, *index));
            let checked = match group {
                LaterGroup::Consumer(group) => {
                    let ids = partitions.filter_map(|(name, index)| Some((caller.topics.topic_id(&name)?, index)));
                    group.check_commit_epoch(&request.member_id, generation, ids)
                }
                LaterGroup::Streams(group) => group.check_commit_epoch(&request.member_id, generation, partitions),
                LaterGroup::Share(_) => Err(GroupError::UnknownMember),
            };
            checked.map_err(|error| match error {
                GroupError::StaleEpoch if caller.version < TXN_TOPIC_IDS_SINCE => {
                    GroupError::IllegalGeneration { current: -1 }
                }
                error => error,
            })
        }
        Found::Classic(group) => {
            let instance_id = request.group_instance_id.as_ref().map(Str::to_text);
            group.check_member(&request.member_id.to_text(), instance_id.as_deref())?;
            group.check_generation(generation)
        }
    }
}

/// The response to a TxnOffsetCommit with the same error code for each partition.
#[must_use]
pub fn refuse(request: &TxnOffsetCommitRequest<'_>, error_code: ErrorCode) -> TxnOffsetCommitResponse<'static> {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| TxnOffsetCommitResponsePartition {
            partition_index: partition.partition_index,
            error_code,
        });
        TxnOffsetCommitResponseTopic {
            name: topic.name.clone().into_owned(),
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
        }
    });
    TxnOffsetCommitResponse { throttle_time_ms: 0, topics: topics.collect() }
}
