//! Health checks for faults that the metadata does not show.
//!
//! Each check has its own worker, so a hung disk delays neither the other checks nor any other work. Status requests
//! only read the latest results. On a healthy node, the checks have no side effects.

use std::time::Duration;

use parking_lot::Mutex;
use protocol::{
    status::{DirectoryCheck, DirectoryFault, StalledFollower},
    types::Monotonic,
};

mod directories;
mod followers;
mod logs;
mod meta_properties;
mod permissions;

pub use directories::DirectoryChecker;
pub use followers::FollowerChecker;
pub use logs::LogChecker;

/// How often the workers run.
pub const HEALTH_CHECK_INTERVAL_MS: u64 = 1000;

/// The latest results. No lock here is held during disk I/O.
#[derive(Debug, Default)]
pub struct HealthChecks {
    /// When the last completed check began, and what it found.
    directories: Mutex<(Option<Monotonic>, Vec<DirectoryFault>)>,
    logs: Mutex<logs::CheckedLogs>,
    stalled_followers: Mutex<Vec<StalledFollower>>,
    pub follower_fetches: followers::LastFetches,
}

impl HealthChecks {
    /// The faults of the log directories. The age keeps growing while a disk hangs.
    #[must_use]
    pub fn directories(&self, now: Monotonic) -> DirectoryCheck {
        let (began, faults) = self.directories.lock().clone();
        DirectoryCheck { age_ms: began.map(|began| millis(now.since(began))), faults }
    }

    #[must_use]
    pub fn stalled_followers(&self) -> Vec<StalledFollower> {
        self.stalled_followers.lock().clone()
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
