//! Which records a topic's configs allow a broker to delete, and when a change of those configs takes effect.
//!
//! A broker enforces the loosest policy that the topic has had during the last grace period. A looser policy therefore
//! applies at once, while a stricter one leaves the operator a full period to correct a mistake.
//!
//! The grace period is one retention check interval, and does not apply while the disk is nearly full.

use protocol::types::Monotonic;

use super::TopicConfig;

/// Operators disable retention with a huge check interval, which must not disable compaction too.
const GRACE_MAX_MS: u64 = 86_400_000;

/// How many replaced policies a topic tracks separately. Further ones are merged, which only delays deletion.
const REPLACED_MAX: usize = 16;

/// The grace period of a broker with this `log.retention.check.interval.ms`.
pub fn grace_ms(check_interval_ms: i64) -> u64 {
    u64::try_from(check_interval_ms).unwrap_or(0).min(GRACE_MAX_MS)
}

/// The limits beyond which records are deleted. In every field, `None` deletes nothing and less is stricter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionPolicy {
    /// `retention.ms`, if `cleanup.policy` has `delete`.
    pub ms: Option<i64>,
    /// `retention.bytes`, if `cleanup.policy` has `delete`.
    pub bytes: Option<i64>,
    /// `min.compaction.lag.ms`, if `cleanup.policy` has `compact`.
    pub compaction_lag_ms: Option<i64>,
    /// `delete.retention.ms`, if `cleanup.policy` has `compact`.
    pub tombstone_ms: Option<i64>,
}

impl RetentionPolicy {
    /// The policy that deletes nothing.
    pub const KEEP_ALL: Self = Self { ms: None, bytes: None, compaction_lag_ms: None, tombstone_ms: None };

    /// The policy that a topic's configs specify.
    pub fn of(topic: &TopicConfig) -> Self {
        let limit = |value: i64| (topic.cleanup_delete && value >= 0).then_some(value);
        Self {
            ms: limit(topic.retention_ms),
            bytes: limit(topic.retention_bytes),
            compaction_lag_ms: topic.cleanup_compact.then_some(topic.min_compaction_lag_ms),
            tombstone_ms: topic.cleanup_compact.then_some(topic.delete_retention_ms),
        }
    }

    /// Whether the log is compacted.
    pub fn compacts(self) -> bool {
        self.compaction_lag_ms.is_some()
    }

    /// Keeps every record that either policy keeps.
    #[must_use]
    pub fn loosest(self, other: Self) -> Self {
        self.combine(other, |a, b| Some(a?.max(b?)))
    }

    /// Deletes every record that either policy deletes.
    #[must_use]
    pub fn strictest(self, other: Self) -> Self {
        self.combine(other, |a, b| a.into_iter().chain(b).min())
    }

    /// Only those limits that are stricter than in `old`.
    #[must_use]
    pub fn tightened_from(self, old: Self) -> Self {
        self.combine(old, |new, old| new.filter(|new| old.is_none_or(|old| *new < old)))
    }

    /// Whether this policy may delete a record that `other` keeps.
    pub fn is_stricter_than(self, other: Self) -> bool {
        self.tightened_from(other) != Self::KEEP_ALL
    }

    fn combine(self, other: Self, limit: fn(Option<i64>, Option<i64>) -> Option<i64>) -> Self {
        Self {
            ms: limit(self.ms, other.ms),
            bytes: limit(self.bytes, other.bytes),
            compaction_lag_ms: limit(self.compaction_lag_ms, other.compaction_lag_ms),
            tombstone_ms: limit(self.tombstone_ms, other.tombstone_ms),
        }
    }
}

/// A topic's configured policy, and the earlier ones that still protect its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionSchedule {
    configured: RetentionPolicy,
    /// Each with the end of its grace period.
    replaced: Vec<(RetentionPolicy, Monotonic)>,
}

impl RetentionSchedule {
    /// A schedule that enforces `configured` at once.
    pub fn new(configured: RetentionPolicy) -> Self {
        Self { configured, replaced: Vec::new() }
    }

    /// Replaces the configured policy.
    pub fn change(&mut self, new: RetentionPolicy, now: Monotonic, grace_ms: u64) {
        let before = self.enforced(now, false);
        let mut old = std::mem::replace(&mut self.configured, new);
        if new.is_stricter_than(old) {
            let mut until = now.plus_ms(grace_ms);
            // Merging the oldest instead would let frequent changes postpone their deadline forever.
            if self.replaced.len() >= REPLACED_MAX
                && let Some((newest, its_end)) = self.replaced.pop()
            {
                (old, until) = (old.loosest(newest), until.max(its_end));
            }
            self.replaced.push((old, until));
        }
        assert!(grace_ms == 0 || !self.enforced(now, false).is_stricter_than(before), "a change deletes nothing yet");
    }

    /// The policy to enforce now. A nearly full disk cannot wait for a grace period.
    pub fn enforced(&self, now: Monotonic, is_disk_nearly_full: bool) -> RetentionPolicy {
        let protecting = self.replaced.iter().filter(|(_, until)| now < *until && !is_disk_nearly_full);
        protecting.fold(self.configured, |policy, (old, _)| policy.loosest(*old))
    }

    /// Whether a grace period delays a part of the configured policy.
    pub fn is_delayed(&self, now: Monotonic) -> bool {
        self.enforced(now, false) != self.configured
    }

    /// Forgets the grace periods that have ended. Returns whether the enforced policy has become stricter.
    pub fn expire(&mut self, now: Monotonic) -> bool {
        let enforced = self.enforced(now, false);
        let is_stricter = self.replaced.iter().any(|(old, _)| enforced.is_stricter_than(*old));
        self.replaced.retain(|(_, until)| now < *until);
        is_stricter
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEEP_ALL: RetentionPolicy = RetentionPolicy::KEEP_ALL;

    fn at(ms: u64) -> Monotonic {
        Monotonic::default().plus_ms(ms)
    }

    fn by_age(ms: i64) -> RetentionPolicy {
        RetentionPolicy { ms: Some(ms), ..KEEP_ALL }
    }

    #[test]
    fn every_sequence_of_changes_enforces_the_loosest_policy_of_the_grace_period() {
        const GRACE: usize = 3;
        let compact = RetentionPolicy { compaction_lag_ms: Some(0), tombstone_ms: Some(5), ..KEEP_ALL };
        let policies = [KEEP_ALL, by_age(1), by_age(9), RetentionPolicy { bytes: Some(1), ..by_age(9) }, compact];
        for sequence in 0..5_usize.pow(6) {
            let history: Vec<_> = (0..6).map(|step| policies[sequence / 5_usize.pow(step) % 5]).collect();
            let mut schedule = RetentionSchedule::new(history[0]);
            for (step, policy) in history.iter().enumerate() {
                let now = at(step as u64);
                schedule.expire(now);
                schedule.change(*policy, now, GRACE as u64);
                let recent = history[step.saturating_sub(GRACE)..=step].iter().copied();
                assert_eq!(Some(schedule.enforced(now, false)), recent.reduce(RetentionPolicy::loosest), "{history:?}");
                assert_eq!(schedule.enforced(now, true), *policy);
            }
        }
    }

    #[test]
    fn frequent_changes_use_bounded_memory_and_still_take_effect() {
        let mut schedule = RetentionSchedule::new(by_age(1000));
        for step in 0..1000 {
            let now = at(step as u64);
            schedule.expire(now);
            schedule.change(by_age(1000 - step), now, 100);
            let delay = schedule.enforced(now, false).ms.unwrap() - (1000 - step);
            assert!((step.min(100)..=200).contains(&delay) && schedule.replaced.len() <= REPLACED_MAX, "{step}");
        }
    }
}
