//! Limits on how many bytes a second are copied to the remote store, and read from it.
//!
//! A copy or a read that has begun is never slowed down. The next one waits until the average of the last windows is
//! back at the limit. What a window has above the limit is a debt that outlives it: one segment may be more than all
//! windows together allow. Apache Kafka forgets that debt.
//!
//! Reads happen while requests are handled, where no clock is at hand. So the worker that opens copies says how many
//! bytes may be read until it looks again.
//!
//! Source: Kafka `RLMQuotaManager`, `SimpleRate`.

use std::{collections::VecDeque, time::Duration};

use protocol::{
    sorted::SortedSet,
    types::{Monotonic, Now},
};
use replica_manager::ReplicaManager;
use replication::remote_log::PartitionKey;

use super::RemoteLogManager;

/// The configs of a limit: its bytes per second, the number of windows, and their seconds.
type Names = [&'static str; 3];

/// The limit on copies.
pub(crate) const COPY: Names = [
    "remote.log.manager.copy.max.bytes.per.second",
    "remote.log.manager.copy.quota.window.num",
    "remote.log.manager.copy.quota.window.size.seconds",
];
/// The limit on reads.
const FETCH: Names = [
    "remote.log.manager.fetch.max.bytes.per.second",
    "remote.log.manager.fetch.quota.window.num",
    "remote.log.manager.fetch.quota.window.size.seconds",
];

/// How many bytes may pass on average.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limit {
    bytes_per_second: f64,
    window: Duration,
    /// Of older windows, only the debt remains.
    memory: Duration,
}

impl Limit {
    /// `None` if there is no limit.
    pub(crate) fn of(replicas: &ReplicaManager, [bytes, count, seconds]: Names) -> Option<Self> {
        let image = replicas.metadata_cache.image();
        let layers = replicas.metadata_cache.config_layers(&image);
        let [bytes, count, seconds] = [layers.long(bytes), layers.long(count), layers.long(seconds)];
        let window = Duration::from_secs(u64::try_from(seconds).unwrap_or(1));
        let memory = window.saturating_mul(u32::try_from(count).unwrap_or(1));
        (bytes < i64::MAX).then_some(Self { bytes_per_second: bytes as f64, window, memory })
    }
}

/// When each of the last windows began, and its bytes.
#[derive(Debug, Default)]
pub(crate) struct Quota(VecDeque<(Monotonic, u64)>);

impl Quota {
    /// Counts bytes that have passed.
    pub(crate) fn spend(&mut self, bytes: u64, limit: Limit, now: Monotonic) {
        match self.0.back_mut() {
            _ if bytes == 0 => {}
            Some((began, sum)) if now.since(*began) < limit.window => *sum += bytes,
            _ => self.0.push_back((now, bytes)),
        }
    }

    /// Takes back bytes that were counted in advance, and have not passed.
    pub(crate) fn refund(&mut self, mut bytes: u64) {
        for (_, sum) in self.0.iter_mut().rev() {
            let part = bytes.min(*sum);
            (*sum, bytes) = (*sum - part, bytes - part);
        }
    }

    /// How many bytes may pass before the average is above the limit.
    ///
    /// # Errors
    /// It is above the limit. Contains when to ask again.
    pub(crate) fn room(&mut self, limit: Limit, now: Monotonic) -> Result<u64, Monotonic> {
        while let Some((began, bytes)) = self.0.pop_front_if(|(began, _)| now.since(*began) >= limit.memory) {
            let (next, later) = self.0.pop_front().unwrap_or((now, 0));
            let paid = next.since(began).as_secs_f64() * limit.bytes_per_second;
            let left = later + bytes.saturating_sub(paid as u64);
            if left > 0 || next < now {
                self.0.push_front((next, left));
            }
        }
        let began = self.0.front().map_or(now, |(began, _)| *began);
        let spent = self.0.iter().map(|(_, bytes)| *bytes).sum::<u64>() as f64;
        let seconds = now.since(began).max(limit.window).as_secs_f64();
        let room = seconds * limit.bytes_per_second - spent;
        // A byte less is only a rounding error.
        if room > -1.0 {
            return Ok(room as u64);
        }
        let enough = Duration::from_secs_f64((spent / limit.bytes_per_second).min(limit.memory.as_secs_f64()));
        Err((began + enough).max(now.plus_ms(1)))
    }
}

/// The limit on reads, as those who read see it.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    quota: Quota,
    /// How many more bytes may be read; `None` without a limit.
    left: Option<u64>,
    /// How many have been read since the worker looked.
    read: u64,
    /// The partitions whose readers wait.
    held: SortedSet<PartitionKey>,
}

impl RemoteLogManager {
    /// Whether the limit lets a reader have old records. If not, a worker wakes the partition's readers later.
    pub(crate) fn may_read(&self, key: PartitionKey) -> bool {
        let mut reads = self.reads.lock();
        let may = reads.left != Some(0);
        if !may {
            reads.held.insert(key);
        }
        may
    }

    /// Counts bytes that are sent to a reader.
    pub(crate) fn has_read(&self, bytes: u64) {
        let mut reads = self.reads.lock();
        reads.read += bytes;
        if let Some(left) = &mut reads.left {
            *left = left.saturating_sub(bytes);
            if *left == 0 {
                self.opening.notify_one();
            }
        }
    }

    /// Lets readers have as much as the limit allows. Returns when to look again, if they have to wait.
    pub(crate) fn limit_reads(&self, replicas: &ReplicaManager, now: Now) -> Option<Monotonic> {
        let limit = Limit::of(replicas, FETCH);
        let mut reads = self.reads.lock();
        let read = std::mem::take(&mut reads.read);
        let room = match limit {
            None => None,
            Some(limit) => {
                reads.quota.spend(read, limit, now.mono);
                match reads.quota.room(limit, now.mono) {
                    // As in Apache Kafka, the read that exceeds the limit is the last one, not the one before.
                    Ok(room) => Some(room + 1),
                    Err(until) => {
                        reads.left = Some(0);
                        return Some(until);
                    }
                }
            }
        };
        reads.left = room;
        let held = std::mem::take(&mut reads.held);
        drop(reads);
        held.into_iter().filter_map(|key| replicas.open_partition(key)).for_each(|partition| partition.wake_readers());
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_average_keeps_to_the_limit() {
        let limit = Limit { bytes_per_second: 100.0, window: Duration::from_secs(1), memory: Duration::from_secs(11) };
        for size in [70, 5_000] {
            let (mut quota, begin) = (Quota::default(), Monotonic(5_000_000_000));
            let (mut now, mut passed) = (begin, 0);
            for _ in 0..100 {
                while let Err(until) = quota.room(limit, now) {
                    assert!(until > now, "asking again later has to help");
                    now = until;
                }
                quota.spend(size, limit, now);
                passed += size;
            }
            let seconds = now.since(begin).as_secs_f64();
            assert!((passed as f64 / seconds - 100.0).abs() < 5.0, "{passed} bytes in {seconds} s");
        }
    }
}
