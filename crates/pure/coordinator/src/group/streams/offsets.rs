//! Who may commit and read the offsets of a streams group.
//!
//! A member may commit in its epoch. It may also do so in an earlier one, as long as it had the tasks of all the
//! partitions then: its commit may have been on its way while the epoch rose (KIP-1251).
//!
//! Source: Kafka `StreamsGroup.validateOffsetCommit`, `validateOffsetFetch`.

use std::sync::Arc;

use protocol::{messages::offset_fetch::OffsetFetchRequestGroup, types::Str};

use crate::group::{
    assignor::{Role, Task},
    error::GroupError,
    state::streams::StreamsGroup,
};

/// From this version on, a commit has the epoch of a member.
const MEMBER_EPOCH_SINCE: i16 = 9;

impl StreamsGroup {
    /// Checks a commit. `partitions` are those that exist, with the names of their topics.
    pub(in crate::group) fn check_commit(
        &self,
        version: i16,
        member_id: &Str<'_>,
        epoch: i32,
        partitions: impl Iterator<Item = (String, i32)>,
    ) -> Result<(), GroupError> {
        // An administrator may set the offsets of a group without members.
        if epoch < 0 && self.is_empty() {
            return Ok(());
        }
        if !self.members().contains_key(&*member_id.to_text()) {
            return Err(GroupError::UnknownMember);
        }
        if version < MEMBER_EPOCH_SINCE {
            return Err(GroupError::OtherType);
        }
        self.check_commit_epoch(member_id, epoch, partitions)
    }

    /// Checks the epoch in which a member commits offsets for `partitions`.
    pub(in crate::group) fn check_commit_epoch(
        &self,
        member_id: &Str<'_>,
        epoch: i32,
        mut partitions: impl Iterator<Item = (String, i32)>,
    ) -> Result<(), GroupError> {
        let member = self.members().get(&*member_id.to_text()).ok_or(GroupError::UnknownMember)?;
        let had = |(topic, partition): (String, i32)| {
            let reader = self.topology().and_then(|topology| topology.readers.get(&*topic));
            let since = reader.and_then(|subtopology| {
                let task = Task { role: Role::Active, subtopology: Arc::clone(subtopology), partition };
                member.assigned.get(&task).or_else(|| member.revoked.get(&task))
            });
            since.is_some_and(|since| epoch >= *since)
        };
        if epoch == member.epoch || (epoch < member.epoch && partitions.all(had)) {
            return Ok(());
        }
        Err(GroupError::StaleEpoch)
    }

    /// Checks whether a client may read offsets. One that does not claim to be a member always may.
    pub(in crate::group) fn check_fetch(&self, request: &OffsetFetchRequestGroup<'_>) -> Result<(), GroupError> {
        let Some(member_id) = request.member_id.as_ref() else {
            return if request.member_epoch < 0 { Ok(()) } else { Err(GroupError::UnknownMember) };
        };
        let member = self.members().get(&*member_id.to_text()).ok_or(GroupError::UnknownMember)?;
        if request.member_epoch == member.epoch { Ok(()) } else { Err(GroupError::StaleEpoch) }
    }
}
