//! Files that are no longer in use, kept for a while for reads in progress.
//!
//! Source: Kafka `LogManager.deleteLogs`, `file.delete.delay.ms`.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use protocol::{
    sorted::SortedMap,
    types::{Monotonic, Now},
};
use server_common::Notify;
use storage::{DeletedDir, RetiredSegments};

const LOG_TARGET: &str = "milena_broker::replicas::trash";

/// Files that are overdue by this much go at once. On a busy disk, freeing them bit by bit is slower than the writers.
const BEHIND_MS: u64 = 1000;

/// The files of one log directory to remove later.
#[derive(Debug, Default)]
pub struct Trash {
    /// By the time from which they may be removed.
    files: Mutex<SortedMap<Monotonic, Vec<Files>>>,
    /// Whether a disk has asked for space since the worker last looked.
    is_hurried: AtomicBool,
    /// When the last files were added. It tells a worker that is still deleting others how late it is.
    added_at: AtomicU64,
    /// Wakes the worker that removes them.
    pub notify: Notify,
}

#[derive(Debug)]
enum Files {
    Segments(RetiredSegments),
    Dir(DeletedDir),
}

impl Trash {
    /// Adds the directory of a log, to be removed after `delay_ms`.
    pub(crate) fn add_dir(&self, dir: DeletedDir, delay_ms: u64, now: Now) {
        self.add(Files::Dir(dir), delay_ms, now);
    }

    /// Adds renamed segments. They bring their own delay.
    pub(crate) fn add_segments(&self, segments: RetiredSegments, now: Now) {
        let delay_ms = segments.delay_ms;
        self.add(Files::Segments(segments), delay_ms, now);
    }

    fn add(&self, files: Files, delay_ms: u64, now: Now) {
        self.files.lock().entry(now.mono.plus_ms(delay_ms)).or_default().push(files);
        self.added_at.fetch_max(now.mono.0, Ordering::Relaxed);
        self.notify.notify_one();
    }

    /// Lets all files go without their delay, because a disk needs the space. Reads in progress have theirs open.
    pub(crate) fn hurry(&self, now: Now) {
        let mut files = self.files.lock();
        self.is_hurried.store(true, Ordering::Relaxed);
        if !files.is_empty() {
            let all = std::mem::take(&mut *files).into_values().flatten().collect();
            files.insert(now.mono, all);
            self.notify.notify_one();
        }
    }

    /// When the next files can be removed.
    pub fn due(&self) -> Option<Monotonic> {
        self.files.lock().first_key_value().map(|(at, _)| *at)
    }

    /// Removes the files that are due.
    pub fn empty(&self, now: Now) {
        let due: Vec<_> = {
            let mut files = self.files.lock();
            let next = || {
                files.first_key_value().filter(|(at, _)| **at <= now.mono)?;
                files.pop_first()
            };
            std::iter::from_fn(next).collect()
        };
        let was_hurried = self.is_hurried.swap(false, Ordering::Relaxed);
        let Some(late_from) = due.first().map(|(at, _)| at.plus_ms(BEHIND_MS)) else { return };
        let is_behind = || late_from < now.mono.max(Monotonic(self.added_at.load(Ordering::Relaxed)));
        let has_time = || !is_behind() && !was_hurried && !self.is_hurried.load(Ordering::Relaxed);
        for files in due.into_iter().flat_map(|(_, files)| files) {
            let removed = match files {
                Files::Segments(segments) => segments.remove_gently(&has_time),
                Files::Dir(dir) => dir.remove_gently(&has_time),
            };
            if let Err(error) = removed {
                tracing::error!(target: LOG_TARGET, %error, "cannot delete files that are no longer needed");
            }
        }
    }
}
