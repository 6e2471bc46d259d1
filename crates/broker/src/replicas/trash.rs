//! Files that are no longer in use, kept for a while for reads in progress.
//!
//! Source: Kafka `LogManager.deleteLogs`, `file.delete.delay.ms`.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use protocol::types::{Monotonic, Now};
use storage::{DeletedDir, RetiredSegments};

use crate::notify::Notify;

/// Files that are overdue by this much go at once. On a busy disk, freeing them bit by bit is slower than the writers.
const BEHIND_MS: u64 = 1000;

/// Files to remove later.
#[derive(Debug, Default)]
pub struct Trash {
    /// Each with the time from which it may be removed.
    files: Mutex<Vec<(Monotonic, Files)>>,
    /// Whether a disk has asked for space since the worker last looked.
    is_hurried: AtomicBool,
    /// Wakes the worker that removes them.
    pub notify: Notify,
}

#[derive(Debug)]
enum Files {
    Segments(RetiredSegments),
    Dir(DeletedDir),
}

impl Trash {
    /// Starts with the directories that an earlier run left for removal.
    pub(super) fn new(leftovers: Vec<DeletedDir>, now: Now) -> Self {
        let trash = Self::default();
        leftovers.into_iter().for_each(|dir| trash.add_dir(dir, 0, now));
        trash
    }

    /// Adds the directory of a log, to be removed after `delay_ms`.
    pub(super) fn add_dir(&self, dir: DeletedDir, delay_ms: u64, now: Now) {
        self.add(now.mono.plus_ms(delay_ms), Files::Dir(dir));
    }

    /// Adds renamed segments. They bring their own delay.
    pub(super) fn add_segments(&self, segments: RetiredSegments, now: Now) {
        self.add(now.mono.plus_ms(segments.delay_ms), Files::Segments(segments));
    }

    fn add(&self, at: Monotonic, files: Files) {
        self.files.lock().push((at, files));
        self.notify.notify_one();
    }

    /// Lets all files go without their delay, because a disk needs the space. Reads in progress have theirs open.
    pub(super) fn hurry(&self, now: Now) {
        let mut files = self.files.lock();
        self.is_hurried.store(true, Ordering::Relaxed);
        files.iter_mut().for_each(|(at, _)| *at = now.mono);
        if !files.is_empty() {
            self.notify.notify_one();
        }
    }

    /// When the next files can be removed.
    pub(crate) fn due(&self) -> Option<Monotonic> {
        self.files.lock().iter().map(|(at, _)| *at).min()
    }

    /// Removes the files that are due.
    pub(crate) fn empty(&self, now: Now) {
        let due = {
            let mut trash = self.files.lock();
            let (due, later) = std::mem::take(&mut *trash).into_iter().partition(|(at, _)| *at <= now.mono);
            *trash = later;
            Vec::<(Monotonic, Files)>::from_iter(due)
        };
        let was_hurried = self.is_hurried.swap(false, Ordering::Relaxed);
        let is_behind = due.iter().any(|(at, _)| at.plus_ms(BEHIND_MS) < now.mono);
        let has_time = || !is_behind && !was_hurried && !self.is_hurried.load(Ordering::Relaxed);
        for (_, files) in due {
            let removed = match files {
                Files::Segments(segments) => segments.remove_gently(&has_time),
                Files::Dir(dir) => dir.remove_gently(&has_time),
            };
            if let Err(error) = removed {
                tracing::error!(%error, "cannot delete files that are no longer needed");
            }
        }
    }
}
