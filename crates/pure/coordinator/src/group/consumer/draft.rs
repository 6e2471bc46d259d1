//! A decision about a consumer group.
//!
//! It does not copy the group, which may have thousands of members. What changes is kept beside it: the records, and
//! the patterns that are matched again.
//!
//! Source: Kafka `GroupMetadataManager.updateSubscriptionMetadata`, `maybeUpdateTargetAssignment`, `maybeReconcile`,
//! `consumerGroupFenceMembers`.

use std::{borrow::Cow, sync::Arc};

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Now, Timestamp},
};

use super::{error::ConsumerError, patterns::NamesView, reconcile::Step, records};
use crate::{
    group::{
        Alarm, Change, ClusterMetadata, Due, GroupConfig, GroupCoordinator, Outcome,
        assignor::Partitions,
        classic::span_ms,
        history::{Cause, name},
        state::consumer::{ConsumerGroup, Matched, Member, MemberState, TopicNames},
    },
    metadata_hash::{group_hash, topic_hash},
    pattern::PatternError,
    runtime::Record,
};

/// The metadata versions against which a group was last checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checked {
    /// The version for which its hash is right.
    pub(super) version: u64,
    /// The names for which its patterns are right; `None` if that is unknown.
    pub(super) names: Option<NamesView>,
}

/// See the [module](self).
pub(in crate::group) struct Draft<'a> {
    pub config: &'a GroupConfig,
    pub topics: &'a dyn ClusterMetadata,
    pub now: Now,
    pub id: Arc<str>,
    pub group: Cow<'a, ConsumerGroup>,
    pub checked: Option<Checked>,
    /// The patterns that this decision adds, changes or removes.
    pub patterns: SortedMap<Arc<str>, Option<Matched>>,
    pub outcome: Outcome,
}

/// What a member should reach.
pub(super) struct Goal {
    pub epoch: i32,
    pub target: Arc<Partitions>,
    /// Whether the member has changed its subscription.
    pub has_resubscribed: bool,
}

impl GroupCoordinator {
    pub(in crate::group) fn draft<'a>(
        &'a self,
        id: &Arc<str>,
        group: Cow<'a, ConsumerGroup>,
        topics: &'a dyn ClusterMetadata,
        now: Now,
    ) -> Draft<'a> {
        Draft {
            config: &self.config,
            topics,
            now,
            id: Arc::clone(id),
            group,
            checked: self.soft.checked.get(id).copied(),
            patterns: SortedMap::new(),
            outcome: Outcome::nothing(),
        }
    }
}

impl Draft<'_> {
    fn write(&mut self, record: Record) {
        self.outcome.records.push(record);
    }

    /// Sets an alarm for a member, or cancels it.
    pub(super) fn alarm(&mut self, member: &Arc<str>, due: Due, after_ms: Option<i32>) {
        let at = after_ms.map(|ms| self.now.mono.plus_ms(span_ms(ms)));
        self.outcome.changes.push(Change::Alarm(Alarm::new(&self.id, member, due), at));
    }

    /// Cancels all alarms of a member.
    pub(super) fn silence(&mut self, member: &Arc<str>) {
        for due in [Due::Heartbeat, Due::Revocation, Due::Join, Due::Sync] {
            self.alarm(member, due, None);
        }
    }

    /// The topics that a pattern matches, after this decision.
    pub(super) fn matched(&self, pattern: &str) -> Option<&Arc<TopicNames>> {
        let matched = match self.patterns.get(pattern) {
            Some(changed) => changed.as_ref(),
            None => self.group.patterns().get(pattern),
        };
        matched.map(|matched| &matched.topics)
    }

    /// Notes that `member` became `updated`, which takes the place of `replaced`. If the group needs another
    /// assignment, raises its epoch and computes the assignment.
    pub(super) fn update(
        &mut self,
        member: &Member,
        updated: &Member,
        replaced: Option<&Arc<str>>,
    ) -> Result<Goal, ConsumerError> {
        let has_other_names = updated.topics != member.topics;
        if updated != member {
            self.write(records::member(&self.id, updated));
        }
        let has_other_pattern = updated.pattern != member.pattern;
        let is_new = !self.group.members().contains_key(&updated.id) && replaced.is_none();
        // A member with other topics causes a new assignment anyway.
        let switches_assignor = !has_other_names && self.switches_assignor(member, updated, replaced);
        let mut raise = has_other_names || switches_assignor;
        if has_other_pattern {
            raise |= self.change_pattern(member.pattern(), updated.pattern())?;
        }
        let (names, has_other_matches) = self.match_again();
        raise |= has_other_matches;
        let mut epoch = self.group.epoch();
        let version = self.topics.version();
        if raise || self.checked.is_none_or(|checked| checked.version != version) {
            let hash = self.hash(&[member], Some(updated));
            if raise || hash != self.group.metadata_hash {
                epoch += 1;
                self.write(records::epoch(&self.id, epoch, hash));
                let name = name(&updated.client_id, &updated.id);
                self.begins(
                    epoch,
                    match raise {
                        true if is_new => Cause::Joined(name),
                        true if has_other_names || has_other_pattern => Cause::Resubscribed(name),
                        true if switches_assignor => Cause::Settings,
                        _ => Cause::Topics,
                    },
                );
            }
            if self.group.has_partition_metadata {
                self.write(records::partition_metadata_tombstone(&self.id));
            }
        }
        let checked = Checked { version, names };
        if self.checked != Some(checked) {
            self.outcome.changes.push(Change::Checked(Arc::clone(&self.id), checked));
        }
        let (epoch, target) = if epoch > self.group.target_epoch() && self.may_assign() {
            (epoch, self.assign(epoch, updated, replaced))
        } else {
            let target = self.group.targets().get(replaced.unwrap_or(&updated.id));
            (self.group.target_epoch(), target.cloned().unwrap_or_default())
        };
        Ok(Goal { epoch, target, has_resubscribed: has_other_names || has_other_pattern })
    }

    /// Brings a member closer to its target.
    pub(super) fn reconcile(
        &mut self,
        member: Member,
        replaced: Option<&Arc<str>>,
        goal: &Goal,
        reported: Option<&Partitions>,
    ) -> Result<Member, ConsumerError> {
        if !goal.has_resubscribed && member.is_reconciled_to(goal.epoch) {
            return Ok(member);
        }
        let matched = member.pattern().and_then(|pattern| self.matched(pattern));
        let names = member.topics.iter().chain(matched.into_iter().flat_map(|matched| matched.iter()));
        let subscribed: SortedSet<_> = names.filter_map(|name| self.topics.topic_id(name)).collect();
        let step = Step {
            member: &member,
            target_epoch: goal.epoch,
            target: &goal.target,
            has_resubscribed: goal.has_resubscribed,
            subscribes: &|topic| subscribed.contains(&topic),
            is_taken: &|partition| {
                self.group.owner(partition).is_some_and(|owner| *owner != member.id && Some(owner) != replaced)
            },
            reported,
        };
        let next = step.take()?;
        if next != member {
            self.write(records::current(&self.id, &next));
            if next.is_reconciled_to(goal.epoch) {
                self.outcome.changes.push(Change::Reconciled(Arc::clone(&self.id), self.now));
            }
            // A member of the classic protocol has to join and sync in time instead.
            if next.classic.is_none() {
                let owes = next.state == MemberState::Unrevoked;
                self.alarm(&next.id, Due::Revocation, owes.then_some(next.rebalance_timeout_ms));
            }
        }
        Ok(next)
    }

    fn begins(&mut self, epoch: i32, cause: Cause) {
        self.outcome.changes.push(Change::Rebalance(Arc::clone(&self.id), epoch, cause, self.now));
    }

    /// Removes members, and raises the epoch of the group.
    pub(super) fn remove(&mut self, members: &[Arc<Member>], why: fn(String) -> Cause) {
        let id = Arc::clone(&self.id);
        for member in members {
            self.outcome.records.extend(records::without_member(&id, &member.id));
        }
        let mut patterns: SortedMap<&Arc<str>, usize> = SortedMap::new();
        members.iter().filter_map(|member| member.pattern()).for_each(|of| *patterns.entry(of).or_default() += 1);
        for (pattern, leaving) in patterns {
            if self.group.subscribers(pattern) == leaving {
                self.write(records::pattern_tombstone(&id, pattern));
                self.patterns.insert(Arc::clone(pattern), None);
            }
        }
        let leaving: Vec<&Member> = members.iter().map(|member| &**member).collect();
        let hash = self.hash(&leaving, None);
        self.write(records::epoch(&id, self.group.epoch() + 1, hash));
        if members.len() == self.group.members().len() {
            // Nothing is left to assign. Timestamp 0 spares the next member the assignment interval.
            self.write(records::target_epoch(&id, self.group.epoch() + 1, Timestamp(0)));
        }
        members.iter().for_each(|member| self.silence(&member.id));
        if let Some(first) = members.first() {
            self.begins(self.group.epoch() + 1, why(name(&first.client_id, &first.id)));
        }
        self.outcome.changes.push(Change::Reconciled(id, self.now));
    }

    /// The hash of the topics that the group reads once `added` has taken the place of `removed`.
    pub(super) fn hash(&self, removed: &[&Member], added: Option<&Member>) -> i64 {
        let mut counted: Vec<(&Arc<TopicNames>, isize)> = removed.iter().map(|member| (&member.topics, -1)).collect();
        counted.extend(added.map(|member| (&member.topics, 1)));
        for (pattern, matched) in &self.patterns {
            counted.extend(self.group.patterns().get(pattern).map(|before| (&before.topics, -1)));
            counted.extend(matched.as_ref().map(|now| (&now.topics, 1)));
        }
        let mut change: SortedMap<&Arc<str>, isize> = SortedMap::new();
        for (topic, by) in counted.into_iter().flat_map(|(topics, by)| topics.iter().map(move |topic| (topic, by))) {
            *change.entry(topic).or_default() += by;
        }
        let wanted = self.group.wanted();
        let is_wanted = |topic: &&Arc<str>| {
            wanted.get(*topic).map_or(0, |count| *count as isize) + change.get(*topic).unwrap_or(&0) > 0
        };
        let topics: SortedSet<&Arc<str>> = wanted.keys().chain(change.keys().copied()).filter(is_wanted).collect();
        let is_as_checked = self.checked.is_some_and(|checked| checked.version == self.topics.version());
        if is_as_checked && topics.len() == wanted.len() && topics.iter().all(|topic| wanted.contains_key(*topic)) {
            return self.group.metadata_hash;
        }
        group_hash(topics.into_iter().filter_map(|name| {
            let id = self.topics.topic_id(name)?;
            let racks: Vec<Vec<String>> =
                (0..self.topics.partition_count(id)).map(|i| self.topics.racks(id, i)).collect();
            let racks: Vec<Vec<&str>> = racks.iter().map(|racks| racks.iter().map(String::as_str).collect()).collect();
            Some(topic_hash(id, name, &racks))
        }))
    }

    /// Notes that a member has changed its pattern. Returns whether the group needs another assignment.
    fn change_pattern(&mut self, before: Option<&Arc<str>>, after: Option<&Arc<str>>) -> Result<bool, ConsumerError> {
        if before == after {
            return Ok(false);
        }
        let id = Arc::clone(&self.id);
        if let Some(before) = before
            && self.group.subscribers(before) == 1
        {
            self.write(records::pattern_tombstone(&id, before));
            self.patterns.insert(Arc::clone(before), None);
        }
        let Some(after) = after else { return Ok(true) };
        if self.group.patterns().contains_key(after) {
            return Ok(true);
        }
        let refuse = |error: PatternError| ConsumerError::Pattern { expression: Arc::clone(after), error };
        let topics = self.match_all(after).map_err(refuse)?;
        let matches = !topics.is_empty();
        self.set_matches(Arc::clone(after), topics);
        Ok(matches)
    }
}
