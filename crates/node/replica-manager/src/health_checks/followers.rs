//! Finds in-sync followers that have stopped fetching. Writes with `acks=all` wait for such a follower until it leaves
//! the ISR, which takes `replica.lag.time.max.ms`.
//!
//! A follower is stalled on a partition if either
//!
//! - it lacks records and does not fetch that partition, for example because one of its disks hangs; or
//! - it has fetched the partition before, and now sends no Fetch requests at all. Only that shows a stall of an idle
//!   partition, because incremental fetch sessions omit those.
//!
//! A check visits the partitions that have changed, or had a late follower at the last check. Only when a follower
//! falls silent does it visit all of that follower's partitions.

use std::sync::Arc;

use metadata::config::BrokerLayers;
use parking_lot::{Mutex, RwLock};
use protocol::{
    sorted::{SortedMap, SortedSet},
    status::{Bounded, StalledFollower},
    types::{BrokerId, Monotonic},
};
use replication::{isr::FetchState, remote_log::PartitionKey};

use super::{HEALTH_CHECK_INTERVAL_MS, millis};
use crate::{ReplicaManager, log_manager::dirty_partitions::Task, partition::Partition};

/// How late a fetch may be, on top of the follower's maximum wait and one backoff. By default, the sum is 3 seconds.
const GRACE_MS: u64 = 1500;

#[derive(Clone, Copy, Debug)]
struct LastFetch {
    at: Monotonic,
    /// The follower's `replica.fetch.wait.max.ms`, which may differ from the leader's.
    max_wait_ms: u64,
}

/// The last Fetch request of each registered broker. It is updated once per request, not per partition.
#[derive(Debug, Default)]
pub struct LastFetches(RwLock<SortedMap<BrokerId, Mutex<LastFetch>>>);

impl LastFetches {
    pub fn record(&self, follower: BrokerId, max_wait_ms: i32, now: Monotonic) {
        let fetch = LastFetch { at: now, max_wait_ms: u64::try_from(max_wait_ms).unwrap_or(0) };
        let is_known = self.0.read().get(&follower).map(|last| *last.lock() = fetch).is_some();
        if !is_known {
            self.0.write().insert(follower, Mutex::new(fetch));
        }
    }
}

#[derive(Debug, Default)]
pub struct FollowerChecker {
    /// Since when the followers that were late at the last check have been silent.
    late: SortedMap<(PartitionKey, BrokerId), Monotonic>,
    /// The followers that were silent at the last check.
    silent: SortedSet<BrokerId>,
    last_check: Monotonic,
    /// Since when the checks have run on time. Before that, this node may have been too slow to serve fetches.
    responsive_since: Monotonic,
}

impl FollowerChecker {
    pub fn check(&mut self, replicas: &ReplicaManager, now: Monotonic) {
        if std::mem::replace(&mut self.last_check, now).plus_ms(2 * HEALTH_CHECK_INTERVAL_MS) < now {
            self.responsive_since = now;
        }
        let image = replicas.metadata_cache.image();
        let layers = replicas.metadata_cache.config_layers(&image);
        let grace_ms = GRACE_MS + config_ms(layers, "replica.fetch.backoff.ms");
        let default_wait_ms = config_ms(layers, "replica.fetch.wait.max.ms");
        let fetches = {
            let mut fetches = replicas.checks.follower_fetches.0.write();
            fetches.retain(|id, _| image.cluster.broker(*id).is_some());
            fetches.iter_mut().map(|(id, last)| (*id, *last.get_mut())).collect::<SortedMap<_, _>>()
        };
        let (were_late, mut stalled) = (std::mem::take(&mut self.late), SortedMap::new());
        for partition in self.partitions(replicas, &fetches, now) {
            let Some(states) = partition.follower_fetch_states() else {
                partition.schedule(Task::FollowerCheck);
                continue;
            };
            for (follower, state) in states {
                let (key, fetch) = ((partition.key(), follower), fetches.get(&follower));
                let last_request = fetch.map_or(now, |fetch| fetch.at);
                let since = match state {
                    FetchState::NotStarted { is_behind: false } => continue,
                    FetchState::NotStarted { is_behind: true } => were_late.get(&key).copied().unwrap_or(now),
                    FetchState::CaughtUp => last_request,
                    FetchState::Behind { since } => since.min(last_request),
                };
                if since.plus_ms(HEALTH_CHECK_INTERVAL_MS) <= now || matches!(state, FetchState::NotStarted { .. }) {
                    self.late.insert(key, since);
                }
                if !matches!(state, FetchState::CaughtUp) || self.silent.contains(&follower) {
                    partition.schedule(Task::FollowerCheck);
                }
                let timeout_ms = grace_ms + fetch.map_or(default_wait_ms, |fetch| fetch.max_wait_ms);
                // Two checks must agree: until just now, the partition may have been waiting for this node's own disk.
                if since.max(self.responsive_since).plus_ms(timeout_ms) <= now && were_late.contains_key(&key) {
                    add(&mut stalled, follower, &partition, millis(now.since(since)));
                }
            }
        }
        *replicas.checks.stalled_followers.lock() = stalled.into_values().collect();
    }

    /// The partitions to check, in a stable order.
    fn partitions(
        &mut self,
        replicas: &ReplicaManager,
        fetches: &SortedMap<BrokerId, LastFetch>,
        now: Monotonic,
    ) -> Vec<Arc<Partition>> {
        // This is earlier than the timeout, because two checks must agree.
        let silent =
            fetches.iter().filter(|(_, fetch)| fetch.at.plus_ms(fetch.max_wait_ms + HEALTH_CHECK_INTERVAL_MS) <= now);
        let were_silent = std::mem::replace(&mut self.silent, silent.map(|(id, _)| *id).collect());
        let mut partitions = replicas.take_changed(Task::FollowerCheck);
        for follower in self.silent.difference(&were_silent) {
            partitions.extend(replicas.led.followed_by(*follower).into_iter().filter(|partition| partition.is_open()));
        }
        partitions.sort_by(|one, other| (one.topic(), one.index()).cmp(&(other.topic(), other.index())));
        partitions.dedup_by_key(|partition| partition.key());
        partitions
    }
}

fn config_ms(layers: BrokerLayers<'_>, name: &str) -> u64 {
    u64::try_from(layers.int(name)).unwrap_or(0)
}

fn add(all: &mut SortedMap<BrokerId, StalledFollower>, follower: BrokerId, partition: &Partition, age_ms: u64) {
    let new = || StalledFollower { follower, partitions: Bounded::default(), last_fetch_age_ms: 0 };
    let StalledFollower { partitions, last_fetch_age_ms, .. } = all.entry(follower).or_insert_with(new);
    *last_fetch_age_ms = age_ms.max(*last_fetch_age_ms);
    if partitions.items.len() < StalledFollower::PARTITIONS_MAX {
        partitions.items.push(partition.name());
    } else {
        partitions.omitted += 1;
    }
}
