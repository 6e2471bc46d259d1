//! Suspends a log whose truncation or swap ran out of space halfway, until it can be recovered.
//!
//! Such work checks for space first, but a quota does not show in the free space, and other programs may be faster. No
//! write was lost, so the files are as a kill at that moment would have left them. Ordinary recovery therefore brings
//! the log back ([`LogDir::reopen_log`](crate::LogDir::reopen_log)), and its directory stays online.

use std::mem;

use super::{AppendError, DiskError, Log};
use crate::log_dir::is_metadata;

/// Why a suspended log cannot be used.
const SUSPENDED: &str = "it is waiting for free disk space";

impl Log {
    /// Handles the error of work that has stopped halfway: suspends the log, or takes its directory offline.
    pub(super) fn interrupted(&mut self, error: &DiskError) -> AppendError {
        if !error.is_full() || error.operation == "sync" || is_metadata(&self.partition) {
            return AppendError::Offline(self.shared.fail(error));
        }
        if self.closed.is_none() {
            self.close(SUSPENDED);
            self.shared.books.lock().suspended.insert(self.partition.clone());
        }
        AppendError::DiskFull
    }

    /// Whether it can only be [reopened](crate::LogDir::reopen_log) or deleted.
    #[must_use]
    pub fn is_suspended(&self) -> bool {
        self.closed.as_deref() == Some(SUSPENDED) && self.shared.offline().is_none()
    }

    /// Whether it is suspended, and its canceled jobs have ended. They would disturb recovery.
    #[must_use]
    pub fn may_reopen(&self) -> bool {
        self.is_suspended() && !self.is_cleaning() && !self.sync.running
    }

    /// Replaces a suspended log by the recovered one, and keeps the state that no file has.
    pub(crate) fn resume_as(&mut self, recovered: Self) {
        let old = mem::replace(self, recovered);
        self.producers.recall_decided(&old.producers, self.end);
        self.note_purged(old.purged.min(self.end));
        (self.verifications, self.rejected_first_batches, self.moving) =
            (old.verifications, old.rejected_first_batches, old.moving);
        (self.rewritten, self.sync.generation) = (old.rewritten + 1, old.sync.generation + 1);
        self.preserved.version = old.preserved.version + 1;
    }
}

impl AppendError {
    /// For a step of work that reports [`DiskError`]s. A full disk stays recognizable.
    pub(super) fn into_io(self) -> std::io::Error {
        match self {
            Self::DiskFull => std::io::ErrorKind::StorageFull.into(),
            error => std::io::Error::other(error.to_string()),
        }
    }
}
