//! What is done in the remote store, for the metrics, and why it stands still.

use std::path::PathBuf;

use parking_lot::Mutex;
use server_common::metrics::Counter;

use super::store::StoreError;

const LOG_TARGET: &str = "milena_broker::replicas::remote::activity";

/// What can fail, the gravest first.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cause {
    /// The store is out of reach, or lacks a copy.
    Store,
    /// The remote log metadata cannot be read or written.
    Metadata,
    Copying,
    /// Something keeps a single partition from working.
    Partition,
    Deleting,
    /// Consumers cannot read some copies. The disks keep nothing because of that.
    Reading,
}

impl Cause {
    /// What the log says when it begins, and when it is over.
    fn lines(self) -> [&'static str; 2] {
        match self {
            Self::Store => {
                ["remote storage is unavailable; segments remain on local disk", "remote storage is available again"]
            }
            Self::Metadata => ["the remote log metadata is unavailable", "the remote log metadata is available again"],
            Self::Copying => [
                "cannot upload segments to remote storage; they remain on local disk",
                "the failed uploads succeeded or are no longer this node's responsibility",
            ],
            Self::Partition => ["a tiered partition is stuck", "tiered partitions are no longer stuck"],
            Self::Deleting => ["cannot delete remote segments", "remote segments can be deleted again"],
            Self::Reading => {
                ["consumers cannot read from remote storage", "reads from remote storage are no longer failing"]
            }
        }
    }
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Activity {
    /// Segments that were copied.
    pub copies: Counter,
    /// Their bytes.
    pub copied_bytes: Counter,
    /// Copies that failed.
    pub copy_errors: Counter,
    /// Bytes that the scrubber has read.
    pub scrubbed_bytes: Counter,
    /// Reads that returned records from a copy.
    pub reads: Counter,
    /// The bytes of those records.
    pub read_bytes: Counter,
    /// Reads that failed.
    pub read_errors: Counter,
    /// Copies that were deleted.
    pub deletions: Counter,
    /// Deletions that failed.
    pub deletion_errors: Counter,
    /// The last copy that the store seemed to lack.
    doubted: Mutex<Option<PathBuf>>,
    /// By cause.
    failures: Mutex<[Option<String>; 6]>,
}

impl Activity {
    /// What is wrong with the store now; the gravest, if there are several things.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.failures.lock().iter().flatten().next().cloned()
    }

    /// Whether something else fails than reads of consumers.
    pub(crate) fn may_keep_segments(&self) -> bool {
        self.failures.lock()[..Cause::Reading as usize].iter().any(Option::is_some)
    }

    /// Notes a failure. The log says so once, however often it is tried again.
    pub(crate) fn record_failure(&self, cause: Cause, reason: String) {
        let failure = &mut self.failures.lock()[cause as usize];
        if failure.is_none() {
            tracing::error!(target: LOG_TARGET, "{}: {reason}", cause.lines()[0]);
        }
        *failure = Some(reason);
    }

    /// The same for an error of the store. If the last copy is missing, another node may have deleted it just now, so
    /// that counts only the second time.
    pub(crate) fn record_store_failure(&self, cause: Cause, error: &StoreError) {
        match error {
            StoreError::Outdated { file } if self.doubted.lock().replace(file.clone()).as_ref() != Some(file) => {}
            _ => self.record_failure(cause, error.to_string()),
        }
    }

    /// Notes that a failure is over, if there was one.
    pub(crate) fn clear_failure(&self, cause: Cause) {
        if self.failures.lock()[cause as usize].take().is_some() {
            tracing::info!(target: LOG_TARGET, "{}", cause.lines()[1]);
        }
    }
}
