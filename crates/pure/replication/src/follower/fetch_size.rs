//! Adapts the size of a follower's fetches to its connection.
//!
//! A connection has one request in flight, so it carries at most one response per round trip: with 1 MiB per partition
//! and 70 ms, that is 15 MB/s. The limits therefore double while responses are full, and halve once they are mostly
//! empty. They never fall below their initial sizes.
//!
//! They do not grow on a fast network, where larger responses only add latency, nor once responses take so long that
//! the follower could time out or leave the ISR.
//!
//! Connections that only keep log directories apart [share](FetchSize::shared_by) the configured response size. Each
//! starts with its share, and can grow to the whole size on a fast network too.
//!
//! Pure: no IO, no clock, no randomness.

use std::time::Duration;

/// Below the default of the leader's `fetch.max.bytes`, which is 55 MiB.
const BYTES_MAX: usize = 48 << 20;

/// The smallest share of a response. A leader returns a larger first batch regardless.
const SHARE_MIN: usize = 1 << 20;

/// Limits grow beyond the configured sizes only after a round trip of at least this long.
const ROUND_TRIP_MIN: Duration = Duration::from_millis(5);

/// Limits shrink after a longer round trip, and grow only after one of at most half as long.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// A response holds at most a quarter of a second of a replication throttle's rate.
const THROTTLED_RESPONSES_PER_SECOND: usize = 4;

/// A configured fetch size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The config's value.
    pub bytes: usize,
    /// Whether the operator has set it, so that it must not grow.
    pub is_fixed: bool,
}

/// What a fetch returned.
#[derive(Clone, Copy, Debug, Default)]
pub struct Response {
    /// The size of all records.
    pub bytes: usize,
    /// The largest share of one partition.
    pub partition_bytes: usize,
    /// The time since the request was sent.
    pub round_trip: Duration,
    /// The replication throttle that applies to any of the records, in bytes per second.
    pub throttle: Option<usize>,
}

/// The current limits of one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchSize {
    partition: Window,
    response: Window,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Window {
    configured: Limit,
    /// The configured size, or a share of it.
    initial: usize,
    bytes: usize,
}

impl Window {
    fn adapt(&mut self, received: usize, round_trip: Duration, ceiling: usize) {
        // Only whole batches count, so a full response may be little more than half of its limit.
        let is_full = received > self.bytes / 2;
        let wanted = if round_trip > ROUND_TRIP_MAX || received < self.bytes / 8 {
            self.bytes / 2
        } else if is_full && round_trip <= ROUND_TRIP_MAX / 2 {
            self.bytes.saturating_mul(2)
        } else {
            self.bytes
        };
        let may_exceed = !self.configured.is_fixed && round_trip >= ROUND_TRIP_MIN;
        let ceiling = if may_exceed { ceiling } else { ceiling.min(self.configured.bytes.max(self.bytes)) };
        self.bytes = wanted.min(ceiling).max(self.initial);
    }
}

impl FetchSize {
    /// Starts at `replica.fetch.max.bytes` and `replica.fetch.response.max.bytes`.
    #[must_use]
    pub fn new(partition: Limit, response: Limit) -> Self {
        let window = |configured: Limit| Window { configured, initial: configured.bytes, bytes: configured.bytes };
        Self { partition: window(partition), response: window(response) }
    }

    /// The initial size for one of `connections` that replace a single one. If each requested the whole size, a lagging
    /// follower would need that much more memory, and all responses could time out on a slow network.
    #[must_use]
    pub fn shared_by(self, connections: usize) -> Self {
        let whole = self.response.configured.bytes;
        let share = (whole / connections).max(SHARE_MIN).min(whole);
        Self { response: Window { initial: share, bytes: share, ..self.response }, ..self }
    }

    /// The limit for each partition.
    #[must_use]
    pub fn partition_bytes(&self) -> usize {
        self.partition.bytes
    }

    /// The limit for a whole response.
    #[must_use]
    pub fn response_bytes(&self) -> usize {
        self.response.bytes
    }

    /// How much more memory a response may take than at first.
    #[must_use]
    pub fn extra_bytes(&self) -> usize {
        self.response.bytes - self.response.initial
    }

    /// Sets the limits for the next fetch, with at most `extra_max` [extra bytes](Self::extra_bytes).
    pub fn adapt(&mut self, last: &Response, extra_max: usize) {
        let throttled = last.throttle.map_or(usize::MAX, |rate| rate / THROTTLED_RESPONSES_PER_SECOND);
        let ceiling = BYTES_MAX.min(throttled).min(self.response.initial.saturating_add(extra_max));
        self.response.adapt(last.bytes, last.round_trip, ceiling);
        self.partition.adapt(last.partition_bytes, last.round_trip, ceiling.min(self.response.bytes));
        assert!(self.extra_bytes() <= extra_max, "{self:?} exceeds {extra_max} extra bytes");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// A leader with an endless backlog.
    #[derive(Clone, Copy)]
    struct Network {
        partitions: usize,
        latency_ms: usize,
        bytes_per_ms: usize,
        throttle: Option<usize>,
        extra_max: usize,
    }

    const DISTANT: Network =
        Network { partitions: 1, latency_ms: 70, bytes_per_ms: MIB, throttle: None, extra_max: usize::MAX };

    fn size(is_partition_fixed: bool, is_response_fixed: bool) -> FetchSize {
        let partition = Limit { bytes: MIB, is_fixed: is_partition_fixed };
        FetchSize::new(partition, Limit { bytes: 10 * MIB, is_fixed: is_response_fixed })
    }

    /// The round trips that copy 1 GiB, and the largest response.
    fn copy(size: &mut FetchSize, network: Network) -> (usize, usize) {
        let (mut copied, mut round_trips, mut largest) = (0, 0, 0);
        while copied < 1024 * MIB {
            let bytes = (size.partition_bytes() * network.partitions).min(size.response_bytes());
            let round_trip = Duration::from_millis((network.latency_ms + bytes / network.bytes_per_ms) as u64);
            let partition_bytes = size.partition_bytes().min(bytes);
            size.adapt(&Response { bytes, partition_bytes, round_trip, throttle: network.throttle }, network.extra_max);
            (copied, round_trips, largest) = (copied + bytes, round_trips + 1, largest.max(bytes));
        }
        (round_trips, largest / MIB)
    }

    #[test]
    fn a_distant_leader_takes_few_round_trips_unless_sizes_are_set() {
        let many = Network { partitions: 100, ..DISTANT };
        assert_eq!(copy(&mut size(false, false), DISTANT), (27, 48));
        assert_eq!(copy(&mut size(false, false), many), (23, 48));
        assert_eq!(copy(&mut size(true, false), DISTANT), (1024, 1));
        assert_eq!(copy(&mut size(true, false), many), (23, 48));
        assert_eq!(copy(&mut size(false, true), DISTANT), (105, 10));
        assert_eq!(copy(&mut size(true, true), many), (103, 10));
    }

    #[test]
    fn memory_throttles_and_the_network_bound_the_growth() {
        let largest = |network| copy(&mut size(false, false), network).1;
        assert_eq!(largest(Network { extra_max: 5 * MIB, ..DISTANT }), 15);
        assert_eq!(largest(Network { throttle: Some(16 * MIB), ..DISTANT }), 4);
        assert_eq!(largest(Network { throttle: Some(1), ..DISTANT }), 1);
        assert_eq!(largest(Network { latency_ms: 0, ..DISTANT }), 1);
        assert_eq!(largest(Network { bytes_per_ms: 4096, ..DISTANT }), 2);
    }

    #[test]
    fn a_share_grows_to_the_whole_size_only_if_the_network_and_memory_allow() {
        let near = Network { partitions: 100, latency_ms: 0, bytes_per_ms: 100 * MIB, ..DISTANT };
        for is_fixed in [false, true] {
            let largest = |network| copy(&mut size(is_fixed, is_fixed).shared_by(24), network).1;
            assert_eq!(largest(near), 10);
            assert_eq!(largest(Network { extra_max: 2 * MIB, ..near }), 3);
            assert_eq!(largest(Network { bytes_per_ms: 1024, ..near }), 1);
            assert_eq!(largest(Network { latency_ms: 70, ..near }), if is_fixed { 10 } else { 48 });
        }
        let large = Limit { bytes: 10 * MIB, is_fixed: true };
        assert_eq!(FetchSize::new(large, large).shared_by(24).response_bytes(), MIB);
    }

    #[test]
    fn limits_shrink_after_small_or_slow_responses() {
        let slow =
            Response { bytes: BYTES_MAX, partition_bytes: BYTES_MAX, round_trip: 2 * ROUND_TRIP_MAX, throttle: None };
        for response in [Response::default(), slow] {
            let mut grown = size(false, false);
            copy(&mut grown, DISTANT);
            (0..6).for_each(|_| grown.adapt(&response, usize::MAX));
            assert_eq!(grown, size(false, false));
        }
    }
}
