//! How far the worker `metadata` has got with applying committed metadata. The worker `raft` reads this instead of
//! waiting for it.

use std::{sync::Arc, task::Waker};

use parking_lot::Mutex;
use protocol::types::{Monotonic, Offset};
use server_common::Notify;

/// How long the broker's work on a single change may block the active controller on the same node.
const BLOCKED_MAX_MS: u64 = 30_000;

/// How long even a stuck node leads. The other voters may need its records before one of them can win.
const LEADS_MIN_MS: u64 = 1000;

#[derive(Debug, Default)]
struct Progress {
    applied: Offset,
    /// The last high watermark that was handled. Control records and open transactions keep `applied` below it.
    handled: Offset,
    stalled_since: Option<Monotonic>,
    is_in_broker: bool,
    blocks_since: Option<Monotonic>,
    leads_since: Option<Monotonic>,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Publisher {
    /// Wakes the worker `metadata`.
    pub(crate) notify: Arc<Notify>,
    progress: Mutex<Progress>,
}

impl Publisher {
    pub(crate) fn waker(&self) -> Waker {
        Arc::clone(&self.notify).into()
    }

    /// The offset after the last record that the replicas and coordinators have applied.
    pub(crate) fn applied(&self) -> Offset {
        self.progress.lock().applied
    }

    /// Records that everything below `handled` has been applied, and that the image now ends at `applied`.
    pub(crate) fn advance(&self, applied: Offset, handled: Offset) {
        let progress = &mut *self.progress.lock();
        (progress.applied, progress.handled, progress.stalled_since) = (applied, handled.max(progress.handled), None);
    }

    /// Since when committed records have been waiting without any progress.
    pub(crate) fn stalled_since(&self, high_watermark: Offset, now: Monotonic) -> Option<Monotonic> {
        let progress = &mut *self.progress.lock();
        (progress.handled < high_watermark).then(|| *progress.stalled_since.get_or_insert(now))
    }

    /// Runs work for the broker that may hang on a data disk.
    pub(crate) fn in_broker<R>(&self, work: impl FnOnce() -> R) -> R {
        self.progress.lock().is_in_broker = true;
        let result = work();
        let progress = &mut *self.progress.lock();
        (progress.is_in_broker, progress.blocks_since) = (false, None);
        result
    }

    /// Whether one call of [`in_broker`](Self::in_broker) has lasted too long for an active controller. The time
    /// before the election counts, so a stuck node that wins again soon resigns.
    ///
    /// A slow decision never counts, because it would be just as slow on the next controller. But a node that
    /// `is_cut_off` by a stalled disk is known to be stuck, and only another controller can move its leaders.
    pub(crate) fn blocks_controller(&self, is_active: bool, is_cut_off: bool, now: Monotonic) -> bool {
        let progress = &mut *self.progress.lock();
        progress.blocks_since = progress.is_in_broker.then(|| progress.blocks_since.unwrap_or(now));
        progress.leads_since = is_active.then(|| progress.leads_since.unwrap_or(now));
        progress.leads_since.is_some_and(|since| since.plus_ms(LEADS_MIN_MS) <= now)
            && (is_cut_off || progress.blocks_since.is_some_and(|since| since.plus_ms(BLOCKED_MAX_MS) <= now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_long_call_on_the_active_controller_counts_as_blocking() {
        let publisher = Publisher::default();
        let blocks = |is_active, seconds: u64| {
            publisher.blocks_controller(is_active, false, Monotonic(0).plus_ms(seconds * 1000))
        };
        assert!(!blocks(true, 0) && !blocks(true, 100));
        publisher.in_broker(|| assert!(!blocks(true, 100) && !blocks(true, 129)));
        publisher.in_broker(|| {
            assert!(!blocks(true, 130) && blocks(true, 160));
            assert!(!blocks(false, 161) && !blocks(true, 162) && blocks(true, 163));
        });
        publisher.in_broker(|| assert!(!blocks(false, 200) && !blocks(true, 229) && blocks(true, 230)));
    }
}
