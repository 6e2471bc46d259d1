//! Expires offsets, and deletes groups that have none left.
//!
//! An offset normally expires `offsets.retention.minutes` after the group became empty, or after its commit if that
//! came later, because an administrator may set offsets for future members. In a group without a protocol, or for a
//! topic that the members of a stable group do not read, it expires that long after its commit. If the commit set its
//! own expiration time, that applies instead. An offset with an open transaction does not expire. When the last offset
//! of an empty group has expired, the group is deleted too.
//!
//! An offset that a mirror has copied is renewed halfway to its expiration for as long as its topic is read-only, so
//! that it survives a long pause or an outage of the source.
//!
//! A periodic check examines only the groups that have changed since the last one, or whose next offset is due.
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

/// The most groups that one step examines.
const GROUPS_MAX: usize = 1_000;

/// What remains of a group's offsets after a check.
struct Remaining {
    is_any: bool,
    /// When the next one expires, unless the group changes first.
    expires: Option<Timestamp>,
}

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

    fn expires(&self, offset: &CommittedOffset, retention_ms: i64) -> Option<Timestamp> {
        let since = match self {
            Self::None => return None,
            Self::Since(since) => offset.committed.max(*since),
            Self::SinceCommit => offset.committed,
        };
        Some(offset.expires.unwrap_or(Timestamp(since.0.saturating_add(retention_ms))))
    }
}

impl GroupCoordinator {
    /// Makes the next check examine a group, because something that its expiration depends on may have changed.
    pub(super) fn reexamine(&mut self, id: &str) {
        match self.state.group(id) {
            Some((id, _)) => self.soft.expirations.set(id, Timestamp(i64::MIN)),
            None => self.soft.expirations.remove(id),
        }
    }

    /// Expires offsets.
    pub(super) fn expire(&self, now: Now) -> Outcome {
        let mut outcome = Outcome::nothing();
        let mut next = now.mono.plus_ms(self.config.offsets_retention_check_interval_ms.max(1));
        let time = self.metadata.steady_now(now);
        for (examined, id) in self.soft.expirations.due(time).enumerate() {
            if outcome.records.len() >= TOMBSTONES_MAX || examined == GROUPS_MAX {
                next = now.mono.plus_ms(1);
                break;
            }
            let expires = self.expire_group(id, time, &mut outcome);
            outcome.changes.push(Change::Examined(Arc::clone(id), expires));
        }
        outcome.changes.push(Change::NextExpiry(next));
        outcome
    }

    /// Expires the offsets of a group, and then the group if it is empty. Returns when its next offset expires.
    fn expire_group(&self, id: &Arc<str>, now: Timestamp, outcome: &mut Outcome) -> Option<Timestamp> {
        let found = self.find(id);
        let (ageing, is_empty, later) = match (self.state.group(id)?.1, &found) {
            (StoredGroup::Classic(_), Found::Classic(group)) => (Ageing::of(group), group.is_as_stored(), None),
            // Share groups have no offsets here.
            (StoredGroup::Later(LaterGroup::Share(_)) | StoredGroup::Classic(_), _) => return None,
            (StoredGroup::Later(group), _) => (Ageing::SinceCommit, group.is_empty(), Some(group)),
        };
        let remaining = self.expire_offsets(id, &ageing, &found, now, outcome);
        if !remaining.is_any && is_empty {
            match later {
                None => outcome.records.push(records::group_tombstone(id)),
                Some(group) => outcome.records.extend(group.tombstones(id)),
            }
            outcome.changes.push(Change::Gone(Arc::clone(id)));
        }
        remaining.expires
    }

    fn expire_offsets(
        &self,
        id: &str,
        ageing: &Ageing,
        group: &Found<'_>,
        now: Timestamp,
        outcome: &mut Outcome,
    ) -> Remaining {
        let offsets = &self.state.offsets;
        let is_any = offsets.has_pending(id) && !bugs::on("pending-offsets-do-not-count");
        let (mut remaining, mut expired) = (Remaining { is_any, expires: None }, Vec::new());
        for (topic, partitions) in offsets.of_group(id).into_iter().flatten() {
            let is_read = group.is_subscribed_to(topic);
            let renews = partitions.values().any(|it| it.is_mirrored) && self.metadata.now().is_read_only(topic);
            for (partition, offset) in partitions {
                let is_renewed = renews && offset.is_mirrored;
                let retention_ms = self.config.offsets_retention_ms / if is_renewed { 2 } else { 1 };
                let mut due = ageing.expires(offset, retention_ms);
                due = due.filter(|_| !is_read && !offsets.is_pending(id, topic, *partition));
                match due.filter(|at| *at <= now) {
                    Some(_) if is_renewed => {
                        let renewed = CommittedOffset { committed: now, ..offset.clone() };
                        outcome.records.push(records::offset_commit(id, topic, *partition, &renewed));
                        due = ageing.expires(&renewed, retention_ms);
                    }
                    Some(_) => {
                        outcome.records.push(records::offset_tombstone(id, topic, *partition));
                        expired.extend(offsets.change(id, topic, *partition, None));
                        continue;
                    }
                    None => {}
                }
                remaining = Remaining { is_any: true, expires: remaining.expires.into_iter().chain(due).min() };
            }
        }
        if !expired.is_empty() {
            outcome.changes.push(Change::Event(Event::OffsetsExpired { group: id.into(), offsets: expired }));
        }
        remaining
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
        let offsets = &self.state.offsets;
        let partitions: SortedSet<_> = topics
            .iter()
            .flat_map(|(name, _)| offsets.of_topic(name))
            .chain(offsets.pending())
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
