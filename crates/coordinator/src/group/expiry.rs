//! Expires offsets, and deletes groups that have none left.
//!
//! An offset normally expires `offsets.retention.minutes` after the group became empty, or after its commit if that
//! came later, because an administrator may set offsets for future members. In a group without a protocol, or for a
//! topic that the members of a stable group do not read, it expires that long after its commit. If the commit set its
//! own expiration time, that applies instead. An offset with an open transaction does not expire. When the last offset
//! of an empty group has expired, the group is deleted too.
//!
//! When a topic is deleted, its offsets are deleted at once, so that a new topic with the same name starts without any.
//!
//! Source: Kafka `GroupCoordinatorShard.cleanupGroupMetadata`, `OffsetMetadataManager.cleanupExpiredOffsets`,
//! `onTopicsDeleted`; KIP-211.

use std::sync::Arc;

use protocol::{
    ErrorCode, bugs,
    sorted::SortedSet,
    types::{Now, Timestamp, Uuid},
};

use super::{
    Change, Found, GroupCoordinator, Outcome,
    classic::{ClassicGroup, Phase},
    offsets::CommittedOffset,
    records,
    request::Response,
    state::{LaterGroup, StoredGroup},
};
use crate::{
    event::Event,
    runtime::{Record, Token},
};

/// The most tombstones in one step. The rest waits for the next one, so that a batch stays much smaller than a segment,
/// and other requests are not delayed.
const TOMBSTONES_MAX: usize = 1_000;

/// The time from which the offsets of a group age.
enum Ageing {
    /// They do not age, because they are in use.
    None,
    /// All of them age from this time.
    Since(Timestamp),
    /// Each one ages from its commit.
    SinceCommit,
}

impl Ageing {
    fn of(group: &ClassicGroup) -> Self {
        match (&group.phase, group.protocol_type.is_some()) {
            (_, false) => Self::SinceCommit,
            (Phase::Empty, true) if group.state_since == Timestamp::NONE => Self::SinceCommit,
            (Phase::Empty, true) => Self::Since(group.state_since),
            (Phase::Stable(_), true) if group.is_of_consumers() && group.subscribed_topics.is_some() => {
                Self::SinceCommit
            }
            _ if bugs::on("offsets-expire-in-rebalance") => Self::SinceCommit,
            _ => Self::None,
        }
    }

    fn is_over(&self, offset: &CommittedOffset, now: Timestamp, retention_ms: i64) -> bool {
        let since = match self {
            Self::None => return false,
            Self::Since(since) => offset.committed.max(*since),
            Self::SinceCommit => offset.committed,
        };
        match offset.expires {
            Some(expires) => now >= expires,
            None => now.0.saturating_sub(since.0) >= retention_ms,
        }
    }
}

impl GroupCoordinator {
    /// Expires offsets.
    pub(super) fn expire(&self, now: Now) -> Outcome {
        let mut outcome = Outcome::nothing();
        let mut next = now.mono.plus_ms(self.config.offsets_retention_check_interval_ms.max(1));
        let time = self.metadata.steady_now(now);
        for (id, stored) in self.state.groups() {
            if outcome.records.len() >= TOMBSTONES_MAX {
                next = now.mono.plus_ms(1);
                break;
            }
            match (stored, self.find(id)) {
                (StoredGroup::Classic(_), Found::Classic(group)) => self.expire_group(&group, time, &mut outcome),
                // Share groups have no offsets here.
                (StoredGroup::Later(LaterGroup::Share(_)), _) | (StoredGroup::Classic(_), _) => {}
                (StoredGroup::Later(group), found) => {
                    let is_read = |topic: &str| found.is_subscribed_to(topic);
                    let is_left = self.expire_offsets(id, &Ageing::SinceCommit, &is_read, time, &mut outcome);
                    if !is_left && group.is_empty() {
                        outcome.records.extend(group.tombstones(id));
                        outcome.changes.push(Change::Gone(Arc::clone(id)));
                    }
                }
            }
        }
        outcome.changes.push(Change::NextExpiry(next));
        outcome
    }

    /// Expires the offsets of a group. Returns whether any are left.
    fn expire_offsets(
        &self,
        id: &str,
        ageing: &Ageing,
        is_read: &dyn Fn(&str) -> bool,
        now: Timestamp,
        outcome: &mut Outcome,
    ) -> bool {
        let offsets = &self.state.offsets;
        let mut is_left = offsets.has_pending(id) && !bugs::on("pending-offsets-do-not-count");
        let mut expired = Vec::new();
        for (topic, partitions) in offsets.of_group(id).into_iter().flatten() {
            for (partition, offset) in partitions {
                if !is_read(topic)
                    && ageing.is_over(offset, now, self.config.offsets_retention_ms)
                    && !offsets.is_pending(id, topic, *partition)
                {
                    outcome.records.push(records::offset_tombstone(id, topic, *partition));
                    expired.extend(offsets.change(id, topic, *partition, None));
                } else {
                    is_left = true;
                }
            }
        }
        if !expired.is_empty() {
            outcome.changes.push(Change::Event(Event::OffsetsExpired { group: id.into(), offsets: expired }));
        }
        is_left
    }

    fn expire_group(&self, group: &ClassicGroup, now: Timestamp, outcome: &mut Outcome) {
        let is_read = |topic: &str| group.is_subscribed_to(topic);
        let is_left = self.expire_offsets(&group.id, &Ageing::of(group), &is_read, now, outcome);
        if !is_left && group.is_as_stored() {
            outcome.records.push(records::group_tombstone(&group.id));
            outcome.changes.push(Change::Gone(Arc::clone(&group.id)));
        }
    }

    /// The records that delete a group: first its offsets, then the group itself.
    pub(super) fn tombstones(&self, id: &str, later: Option<&LaterGroup>) -> Vec<Record> {
        let partitions: SortedSet<_> = self.state.offsets.partitions(id).collect();
        let mut records: Vec<_> =
            partitions.into_iter().map(|(topic, partition)| records::offset_tombstone(id, topic, partition)).collect();
        match later {
            None => records.push(records::group_tombstone(id)),
            Some(group) => records.extend(group.tombstones(id)),
        }
        records
    }

    pub(super) fn topics_deleted(&self, token: Token, topics: &[(String, Uuid)]) -> Outcome {
        let deleted = topics.iter().map(|(name, id)| (name.as_str(), *id)).collect::<SortedSet<_>>();
        let is_in = |name: &str, offset: &CommittedOffset| match offset.topic_id {
            Uuid::ZERO => deleted.range((name, Uuid::ZERO)..).next().is_some_and(|(first, _)| *first == name),
            id => deleted.contains(&(name, id)),
        };
        let partitions: SortedSet<_> = self
            .state
            .offsets
            .all()
            .filter(|(_, topic, _, offset)| is_in(topic, offset))
            .map(|(group, topic, partition, _)| (group, topic, partition))
            .collect();
        let mut outcome = Outcome::answer(token, Response::TopicsDeleted(ErrorCode::NONE));
        outcome.records = partitions
            .into_iter()
            .map(|(group, topic, partition)| records::offset_tombstone(group, topic, partition))
            .collect();
        self.share_topics_deleted(topics, &mut outcome);
        outcome
    }
}
