//! Tells an active controller from a leader that commits nothing.

use std::time::Duration;

use client::{Admin, admin::Quorum};
use protocol::types::BrokerId;
use tokio::time::{Instant, sleep, timeout_at};

/// How long a new leader may take for its first commit, which needs one fetch from most voters.
const FIRST_COMMIT: Duration = Duration::from_millis(1500);
const PAUSE: Duration = Duration::from_millis(100);

/// The active controller. A leader becomes that when most voters have stored a record of its epoch. Until then, it has
/// no high watermark.
#[must_use]
pub fn active(quorum: &Quorum) -> Option<BrokerId> {
    quorum.leader.filter(|_| quorum.high_watermark.0 >= 0)
}

/// Asks again for a moment if the leader has committed nothing, because it may just have been elected.
pub async fn after_election(admin: &Admin, mut quorum: Quorum) -> Quorum {
    let by = Instant::now() + FIRST_COMMIT;
    while active(&quorum).is_none() && Instant::now() + PAUSE < by {
        sleep(PAUSE).await;
        if let Ok(Ok(Some(newer))) = timeout_at(by, admin.describe_quorum()).await {
            quorum = newer;
        }
    }
    quorum
}
