//! A lock that is held during disk work, with time limits for threads that must not wait for the disk.
//!
//! A request waits for its own partition as long as it takes. But a thread that serves many partitions would make all
//! of them wait. It asks with a [`LockTimeout`], and leaves a *stalled* partition for later.
//!
//! A waiter tells the driver which thread holds the lock, so that it is [replaced](storage::blocking) only if that
//! thread is blocked.
//!
//! Under the simulator no lock is ever taken by two, so nobody waits and no clock is read.
//!
//! # Limits
//!
//! Some workers write to disk themselves. If theirs is the first call to hang, their other work stops too, and
//! the broker reports all its replicas as impaired:
//!
//! | worker | writes | what stops |
//! |---|---|---|
//! | `metadata` | deletions of replicas and their offsets | metadata updates; leaderships move, and an active controller resigns |
//! | `timer` | group and transaction timeouts | all group timers |
//! | `markers` | transaction completions | all transactions that the node coordinates |
//! | `errands`, or a broker's connection | transaction markers | that coordinator's other markers |
//! | `log-dir`, `trash`, `log-starts` | checkpoints and deletions | retention and DeleteRecords in that directory |
//!
//! - A request that was already past the stall check when the disk hung cannot time out.
//! - A hung `__transaction_state` or `__share_group_state` partition can delay the node's other transactions or share
//!   groups for 20 seconds. A coordinator that loads from a hung log keeps others from loading.
//! - The first request for a log waits for its recovery, even a follower's fetch or DescribeLogDirs. That is not
//!   reported as a stall.
//! - A follower's fetch waits for batch headers that are not in the page cache.
//! - A truncation waits until all segments in its directory's journal are synced.

use std::{
    sync::atomic::{AtomicI32, AtomicU8, Ordering},
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};
use storage::blocking::{self, ThreadId};

/// When to look again at something that was stalled.
pub const STALLED_RETRY_MS: u64 = 10;

/// The shortest and longest interval at which a waiter checks who holds the lock.
const HOLDER_CHECKS: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));

/// How long to wait for a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockTimeout {
    /// For those whom clients wait for. It is enough for an ordinary write.
    Short = 1,
    /// For background work. It is enough while the kernel slows writers down.
    Long = 2,
    /// For a request that needs the partition. Clients give up after 30 seconds and connect again, and each try would
    /// keep a thread, a socket and a buffer.
    Request = 3,
}

impl LockTimeout {
    fn duration(self) -> Duration {
        match self {
            Self::Short => Duration::from_millis(10),
            Self::Long => Duration::from_secs(1),
            Self::Request => Duration::from_secs(20),
        }
    }
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct DiskLock<T> {
    mutex: Mutex<T>,
    /// The longest wait that has timed out since the lock was last taken. Later callers skip that wait.
    exhausted: AtomicU8,
    /// The [`ThreadId`] that last took the lock.
    holder: AtomicI32,
}

impl<T> DiskLock<T> {
    pub fn new(value: T) -> Self {
        Self { mutex: Mutex::new(value), exhausted: AtomicU8::new(0), holder: AtomicI32::new(0) }
    }

    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.taken(self.wait(Duration::MAX).expect("there is no timeout"))
    }

    /// The lock; `None` if it is stalled.
    pub fn try_lock(&self, timeout: LockTimeout) -> Option<MutexGuard<'_, T>> {
        let guard = self.wait(if self.has_exhausted(timeout) { Duration::ZERO } else { timeout.duration() });
        if guard.is_none() {
            self.exhausted.fetch_max(timeout as u8, Ordering::Relaxed);
        }
        guard.map(|guard| self.taken(guard))
    }

    /// Whether a thread has waited that long since the lock was last taken.
    pub fn has_exhausted(&self, timeout: LockTimeout) -> bool {
        self.exhausted.load(Ordering::Relaxed) >= timeout as u8
    }

    /// Waits in growing intervals, because the lock may pass to another thread in the meantime.
    fn wait(&self, mut timeout: Duration) -> Option<MutexGuard<'_, T>> {
        let (mut guard, mut interval) = (self.mutex.try_lock(), HOLDER_CHECKS.0);
        while guard.is_none() && !timeout.is_zero() {
            let _wait = blocking::announce_wait_for(ThreadId(self.holder.load(Ordering::Relaxed)));
            guard = self.mutex.try_lock_for(interval.min(timeout));
            (timeout, interval) = (timeout.saturating_sub(interval), (2 * interval).min(HOLDER_CHECKS.1));
        }
        guard
    }

    fn taken<'a>(&self, guard: MutexGuard<'a, T>) -> MutexGuard<'a, T> {
        self.holder.store(blocking::current().0, Ordering::Relaxed);
        if self.exhausted.load(Ordering::Relaxed) != 0 {
            self.exhausted.store(0, Ordering::Relaxed);
        }
        guard
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn a_waiter_is_blocked_only_while_the_holder_is_in_a_disk_call() {
        let (lock, holder, waiter) = (DiskLock::new(()), ThreadId(1), ThreadId(2));
        let _registered = blocking::register(holder);
        thread::scope(|scope| {
            let _guard = lock.lock();
            scope.spawn(|| {
                let _registered = blocking::register(waiter);
                drop(lock.lock());
            });
            let call = blocking::announce();
            while blocking::cause(waiter) != Some(holder) {
                thread::yield_now();
            }
            drop(call);
            assert_eq!(blocking::cause(waiter), None);
        });
    }
}
