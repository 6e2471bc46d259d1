//! Replication throttles: limit replicas that are not in sync, so that a reassignment does not starve clients.
//!
//! Every replica that a reassignment adds is throttled, and so are those that a topic lists. The broker's configuration
//! says how many bytes a second it sends to such followers, and how many it fetches for such replicas of its own.
//! Replicas never wait that are in sync, or have caught up and are about to join: producers wait for both. Their bytes
//! count too.
//!
//! Apache Kafka throttles only what topics list. A tool that moves replicas has to write these lists there, and to
//! delete them afterwards. If they stay behind, they also slow down replicas that return after a restart.
//!
//! Source: KIP-73; Kafka `ReplicationQuotaManager`, `ReplicaManager.shouldLeaderThrottle`,
//! `AbstractFetcherThread.shouldFollowerThrottle`.

use parking_lot::Mutex;
use protocol::types::{BrokerId, Monotonic};
use server_common::TokenBucket;

use super::{ReplicaManager, partition::Partition};

/// The longest pause before the next check, because a limit may have been raised.
const REST_MS_MAX: u64 = 1000;

/// A response takes no further throttled partitions once it holds this fraction of a second's worth.
const RESPONSES_PER_SECOND: i64 = 4;

/// A limit in bytes a second. What exceeds it is a debt that shrinks at the rate of the current limit.
#[derive(Debug, Default)]
struct Throttle(Mutex<TokenBucket>);

impl Throttle {
    /// Notes that `bytes` were copied, and returns until when to pause.
    fn copied(&self, bytes: u64, per_second: i64, now: Monotonic) -> Option<Monotonic> {
        let bucket = &mut *self.0.lock();
        if per_second == i64::MAX {
            // There is no limit. Even the smallest debt would cause a pause of one millisecond.
            *bucket = TokenBucket::default();
            return None;
        }
        let per_second = per_second.max(1) as f64;
        bucket.fill(per_second, 0.0, now);
        bucket.take(bytes as f64);
        let rest = bucket.wait(per_second);
        (!rest.is_zero()).then(|| (now + rest).min(now.plus_ms(REST_MS_MAX)))
    }
}

/// What this broker has copied lately for throttled replicas.
#[derive(Debug, Default)]
pub(crate) struct ReplicationQuotas {
    sent: Throttle,
    fetched: Throttle,
}

impl ReplicaManager {
    fn limit(&self, name: &str) -> i64 {
        self.metadata_cache.long_config(name)
    }

    /// Until when a follower has to wait for records of a throttled partition that this node leads.
    ///
    /// `pending` are the throttled bytes in the response so far. They are recorded only once it is sent, and a whole
    /// response could otherwise hold many seconds' worth.
    #[must_use]
    pub fn follower_throttled_until(
        &self,
        partition: &Partition,
        follower: BrokerId,
        pending: i64,
        now: Monotonic,
    ) -> Option<Monotonic> {
        let is_full = pending > self.limit("leader.replication.throttled.rate") / RESPONSES_PER_SECOND;
        self.record_sent_bytes(0, now).or(is_full.then_some(now)).filter(|_| !partition.waits_for(follower))
    }

    /// Whether what a follower fetches of a partition that this node leads counts towards the limit.
    #[must_use]
    pub fn is_throttled_follower(&self, partition: &Partition, follower: BrokerId) -> bool {
        let id = self.metadata_cache.broker_id().0;
        partition.config().topic.throttled_leaders.contains(partition.index(), id) || partition.is_added(follower)
    }

    /// Notes the bytes sent to followers of throttled partitions, and returns until when to pause.
    pub fn record_sent_bytes(&self, bytes: u64, now: Monotonic) -> Option<Monotonic> {
        self.throttles.sent.copied(bytes, self.limit("leader.replication.throttled.rate"), now)
    }

    /// Notes the bytes that a follower has fetched, and returns until when it has to pause.
    pub(crate) fn record_fetched_bytes(&self, partition: &Partition, bytes: u64, now: Monotonic) -> Option<Monotonic> {
        let until = self.throttles.fetched.copied(bytes, self.follower_rate(partition)?, now);
        until.filter(|_| !partition.is_in_sync(self.metadata_cache.broker_id()) && partition.lag() != Some(0))
    }

    /// The limit in bytes per second, if this node's replica of the partition is throttled as a follower.
    pub(crate) fn follower_rate(&self, partition: &Partition) -> Option<i64> {
        let id = self.metadata_cache.broker_id();
        let is_listed = partition.config().topic.throttled_followers.contains(partition.index(), id.0);
        (is_listed || partition.is_added(id)).then(|| self.limit("follower.replication.throttled.rate"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_more_is_copied_than_the_limit_allows_and_a_higher_one_counts_at_once() {
        let (throttle, mut now, mut bytes) = (Throttle::default(), Monotonic(1 << 40), 0_u64);
        let begin = now;
        for _ in 0..100 {
            bytes += 5000;
            now = throttle.copied(5000, 10_000, now).unwrap_or(now);
        }
        let seconds = now.since(begin).as_secs_f64();
        assert!((seconds - bytes as f64 / 10_000.0).abs() < 1.0, "{bytes} bytes in {seconds} s");
        assert!(throttle.copied(1_000_000, 10, now).is_some());
        assert_eq!(throttle.copied(0, i64::MAX - 1, now.plus_ms(1)), None);
        assert_eq!(throttle.copied(1_000_000, i64::MAX, now.plus_ms(1)), None);
    }
}
