//! Who may commit and read the offsets of a consumer group.
//!
//! A member may commit in its epoch. It may also do so in an earlier one, as long as it had all the partitions then:
//! its commit may have been on its way while the epoch rose (KIP-1251).
//!
//! Source: Kafka `ConsumerGroup.validateOffsetCommit`, `validateOffsetFetch`.

use protocol::{
    messages::{offset_commit::OffsetCommitRequest, offset_fetch::OffsetFetchRequestGroup},
    types::{Str, Uuid},
};

use crate::group::{error::GroupError, state::consumer::ConsumerGroup};

/// From this version on, a commit has the epoch of a member.
const MEMBER_EPOCH_SINCE: i16 = 9;

impl ConsumerGroup {
    /// Checks a commit. `partitions` are those that exist.
    pub(in crate::group) fn check_commit(
        &self,
        version: i16,
        request: &OffsetCommitRequest<'_>,
        partitions: impl Iterator<Item = (Uuid, i32)>,
    ) -> Result<(), GroupError> {
        let epoch = request.generation_id_or_member_epoch;
        // An administrator may set the offsets of a group without members.
        if epoch < 0 && self.is_empty() {
            return Ok(());
        }
        let member = self.members().get(&*request.member_id.to_text()).ok_or(GroupError::UnknownMember)?;
        if member.classic.is_none() && version < MEMBER_EPOCH_SINCE {
            return Err(GroupError::OtherType);
        }
        self.check_commit_epoch(&request.member_id, epoch, partitions)
    }

    /// Checks the epoch in which a member commits offsets for `partitions`.
    pub(in crate::group) fn check_commit_epoch(
        &self,
        member_id: &Str<'_>,
        epoch: i32,
        mut partitions: impl Iterator<Item = (Uuid, i32)>,
    ) -> Result<(), GroupError> {
        let member = self.members().get(&*member_id.to_text()).ok_or(GroupError::UnknownMember)?;
        let had = |partition: (Uuid, i32)| {
            let since = member.assigned.get(&partition).or_else(|| member.revoked.get(&partition));
            since.is_some_and(|since| epoch >= *since)
        };
        if epoch == member.epoch || (epoch < member.epoch && partitions.all(had)) {
            return Ok(());
        }
        Err(stale(member.classic.is_some(), member.epoch))
    }

    /// Checks whether a client may read offsets. One that does not claim to be a member always may.
    pub(in crate::group) fn check_fetch(&self, request: &OffsetFetchRequestGroup<'_>) -> Result<(), GroupError> {
        let Some(member_id) = request.member_id.as_ref() else {
            return if request.member_epoch < 0 { Ok(()) } else { Err(GroupError::UnknownMember) };
        };
        let member = self.members().get(&*member_id.to_text()).ok_or(GroupError::UnknownMember)?;
        if request.member_epoch == member.epoch { Ok(()) } else { Err(stale(member.classic.is_some(), member.epoch)) }
    }
}

const fn stale(is_classic: bool, current: i32) -> GroupError {
    if is_classic { GroupError::IllegalGeneration { current } } else { GroupError::StaleEpoch }
}
