//! Tracks the [`RetentionSchedule`] of every topic, including those without a replica on this broker. A leader change,
//! a reassignment or a new partition therefore cannot shorten a grace period.
//!
//! Schedules are not persisted. A starting broker cannot tell when the configs last changed, in the metadata or in its
//! own file, so it waits one full period.

use std::sync::atomic::{AtomicU64, Ordering};

use metadata::{
    Image,
    config::{
        TopicConfig,
        retention::{self, RetentionPolicy, RetentionSchedule},
    },
    image::TopicImage,
    topic_name::has_state_of_brokers,
};
use protocol::{
    bugs,
    sorted::SortedSet,
    types::{Monotonic, Uuid},
};

use crate::ReplicaManager;

/// The time by which grace periods end. It stops while the broker is paused or cut off from the controller, because the
/// operator may have corrected the config meanwhile.
#[derive(Debug, Default)]
pub(crate) struct GraceClock(AtomicU64);

impl GraceClock {
    pub(crate) fn at(&self, now: Monotonic) -> Monotonic {
        if bugs::on("stale-broker-ends-grace") { now } else { now.min(Monotonic(self.0.load(Ordering::Acquire))) }
    }
}

impl ReplicaManager {
    /// Notes that this broker's metadata is current until `time`.
    pub fn advance_grace_clock(&self, time: Monotonic) {
        self.urgent.grace_clock.0.store(time.0, Ordering::Release);
    }

    fn grace_ms(&self) -> u64 {
        if bugs::on("retention-has-no-grace") {
            return 0;
        }
        retention::grace_ms(self.config.logs.retention_check_interval_ms)
    }

    /// How long a stricter retention would wait now on this broker's fullest disk.
    pub fn retention_grace_ms(&self) -> u64 {
        if self.dirs.online().any(|dir| dir.space.is_nearly_full()) { 0 } else { self.grace_ms() }
    }

    /// Starts the schedule of a topic that this broker sees for the first time, at startup unless `is_new`.
    pub(crate) fn start_schedule(&self, image: &Image, topic: &TopicImage, is_new: bool, now: Monotonic) {
        let (policy, broker) =
            (RetentionPolicy::of(&self.topic_config(image, &topic.name)), self.metadata_cache.broker_id());
        // A broker that was cut off may learn of a topic only after it has records and its configs have changed.
        let is_late = topic.partitions.values().any(|one| one.replicas.contains(&broker) && !one.isr.contains(&broker));
        let mut schedule = RetentionSchedule::new(if is_new && !is_late {
            policy
        } else if has_state_of_brokers(&topic.name) {
            // These topics have always been compacted.
            RetentionPolicy { ms: None, bytes: None, ..policy }
        } else {
            RetentionPolicy::KEEP_ALL
        });
        let mut schedules = self.urgent.schedules.lock();
        self.change_schedule(topic.id, &mut schedule, policy, now);
        schedules.insert(topic.id, schedule);
    }

    fn change_schedule(&self, id: Uuid, schedule: &mut RetentionSchedule, policy: RetentionPolicy, now: Monotonic) {
        let before = schedule.clone();
        schedule.change(policy, now, self.grace_ms());
        if *schedule != before {
            self.urgent.grace_ends.lock().insert((now.plus_ms(self.grace_ms()), id));
        }
    }

    /// Updates a topic's schedule with its current configs, and returns it.
    pub(crate) fn update_schedule(&self, id: Uuid, config: &TopicConfig, now: Monotonic) -> RetentionSchedule {
        let mut schedules = self.urgent.schedules.lock();
        let schedule = schedules.entry(id).or_insert_with(|| RetentionSchedule::new(RetentionPolicy::KEEP_ALL));
        self.change_schedule(id, schedule, RetentionPolicy::of(config), now);
        schedule.clone()
    }

    pub(crate) fn remove_schedule(&self, id: Uuid) {
        self.urgent.schedules.lock().remove(&id);
    }

    /// The topics whose enforced policy has become stricter since the last call.
    pub(super) fn end_grace_periods(&self, now: Monotonic) -> Vec<Uuid> {
        let now = self.urgent.grace_clock.at(now);
        let mut schedules = self.urgent.schedules.lock();
        let (mut ends, mut stricter) = (self.urgent.grace_ends.lock(), Vec::new());
        while let Some(&(_, id)) = ends.first().filter(|(end, _)| *end <= now) {
            ends.pop_first();
            if schedules.get_mut(&id).is_some_and(|schedule| schedule.expire(now)) {
                stricter.push(id);
            }
        }
        stricter
    }

    /// The topics that may be in a grace period.
    pub(super) fn topics_in_grace(&self) -> SortedSet<Uuid> {
        self.urgent.grace_ends.lock().iter().map(|(_, id)| *id).collect()
    }
}
