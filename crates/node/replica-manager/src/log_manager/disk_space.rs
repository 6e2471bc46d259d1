//! Watches the free space of the disks, and acts on it. [`storage::space`] explains the levels.

use std::{
    path::Path,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
};

use parking_lot::Mutex;
use protocol::types::{Monotonic, Now};
use storage::{DiskError, SpaceLevel, SpaceStatus};

const LOG_TARGET: &str = "milena_broker::replicas::space";

/// How often to check a disk.
const LOOK_MS: u64 = 1000;

/// How long to wait before trying to open a log again, if no more space is free than before.
const TRY_AGAIN_MS: u64 = 30_000;

/// The free space on the disk of a log directory, as last seen.
#[derive(Debug, Default)]
pub struct SpaceWatch {
    watched: Mutex<Watched>,
    /// Copied from the status, because every Produce request reads it.
    throttle_ms: AtomicU64,
    /// Whether the disk had no space for records since the last `take_refusal`.
    has_refused: AtomicBool,
}

#[derive(Debug, Default)]
struct Watched {
    due: Monotonic,
    status: SpaceStatus,
    /// Set after the disk had no space to open a log.
    shut: Option<Shut>,
    /// Whether it was a descriptor that the last log lacked.
    lacks_descriptors: bool,
    /// Whether the last check has failed.
    is_unknown: bool,
}

/// When to try again to open a log.
#[derive(Clone, Copy, Debug, Default)]
struct Shut {
    /// As soon as more than this many bytes are free.
    free: u64,
    /// At this time in any case: a quota, for example, does not show in the free space.
    until: Monotonic,
}

impl SpaceWatch {
    /// The last known status.
    #[must_use]
    pub fn status(&self) -> SpaceStatus {
        self.watched.lock().status
    }

    /// Whether less than a fifth of the disk is free, so that an operator may be waiting for space.
    pub(crate) fn is_crowded(&self) -> bool {
        let status = self.status();
        status.level != SpaceLevel::Ok || status.free < status.total / 5
    }

    /// Whether the disk has reached the alert level, so that retention cannot wait for a grace period.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.status().level != SpaceLevel::Ok
    }

    /// For how long to throttle producers, in milliseconds for each request.
    pub(crate) fn throttle_ms(&self) -> u64 {
        self.throttle_ms.load(Ordering::Relaxed)
    }

    /// Notes that the disk had no space for records.
    pub(crate) fn note_refusal(&self) {
        self.has_refused.store(true, Ordering::Release);
    }

    /// Whether the disk had no space for records since the last call, or has none to open a log.
    pub(crate) fn take_refusal(&self) -> bool {
        self.has_refused.swap(false, Ordering::AcqRel) || self.watched.lock().shut.is_some()
    }

    /// Notes that the disk had no space to open a log. Returns whether that is a change.
    pub(crate) fn is_too_little(&self) -> bool {
        self.shut(false)
    }

    /// Notes that there was no descriptor to open a log. Returns whether that is a change.
    pub(crate) fn lacks_descriptors(&self) -> bool {
        self.shut(true)
    }

    fn shut(&self, lacks_descriptors: bool) -> bool {
        let mut watched = self.watched.lock();
        watched.lacks_descriptors = lacks_descriptors;
        let is_new = watched.shut.is_none();
        watched.shut.get_or_insert_default();
        is_new
    }

    /// Notes that the disk had no space again, although `free` bytes are free.
    pub(crate) fn is_still_too_little(&self, free: u64, now: Monotonic) {
        let mut watched = self.watched.lock();
        watched.status.free = free;
        let pause_ms = if watched.lacks_descriptors { LOOK_MS } else { TRY_AGAIN_MS };
        watched.shut = Some(Shut { free, until: now.plus_ms(pause_ms) });
    }

    /// Notes that the disk has space for all logs.
    pub(crate) fn is_enough(&self) {
        self.watched.lock().shut = None;
    }

    /// Whether the disk had no space to open a log, but may have it now.
    pub(crate) fn may_be_enough(&self, now: Monotonic) -> bool {
        let watched = self.watched.lock();
        watched.shut.is_some_and(|shut| watched.status.free > shut.free || now >= shut.until)
    }

    /// The last level, if it is time to check again.
    pub(crate) fn begin_look(&self, now: Now) -> Option<SpaceLevel> {
        let mut watched = self.watched.lock();
        if now.mono < watched.due {
            return None;
        }
        watched.due = now.mono.plus_ms(LOOK_MS);
        Some(watched.status.level)
    }

    /// Logs a failed check, unless the last one has failed too.
    pub(crate) fn could_not_look(&self, error: &DiskError) {
        if !std::mem::replace(&mut self.watched.lock().is_unknown, true) {
            tracing::warn!(target: LOG_TARGET, %error, "cannot determine free disk space");
        }
    }

    /// Takes the result of a check, and logs it if the level has changed.
    pub(crate) fn looked(&self, before: SpaceLevel, status: SpaceStatus, dir: &Path) {
        {
            let mut watched = self.watched.lock();
            (watched.status, watched.is_unknown) = (status, false);
        }
        self.throttle_ms.store(status.throttle_ms, Ordering::Relaxed);
        if status.level == before {
            return;
        }
        let (dir, free, level) = (dir.display(), status.free, status.level.name());
        match status.level {
            SpaceLevel::Ok => tracing::info!(target: LOG_TARGET, %dir, free, "the disk has enough free space again"),
            SpaceLevel::Alert => tracing::warn!(target: LOG_TARGET, %dir, free, level, "the disk is getting full"),
            SpaceLevel::Backpressure => {
                tracing::warn!(target: LOG_TARGET, %dir, free, level, "the disk is getting full; throttling producers")
            }
            SpaceLevel::ReadOnly => tracing::error!(
                target: LOG_TARGET,
                %dir, free, level, "the disk is full: its replicas reject writes until space is freed"
            ),
        }
    }
}
