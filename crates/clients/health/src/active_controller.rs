//! Tells an active controller from a leader that commits nothing.

use std::time::Duration;

use client::{Admin, admin::Quorum};
use protocol::types::BrokerId;
use tokio::time::{Instant, sleep, timeout_at};

/// How long a new leader may take for its first commit, which needs one fetch from most voters.
const FIRST_COMMIT: Duration = Duration::from_millis(1500);
const PAUSE: Duration = Duration::from_millis(100);

/// A voter that has lacked records for so long does not store them.
const STUCK_MS: i64 = 5000;

/// The active controller. A leader becomes that when most voters have stored a record of its epoch. Until then, it has
/// no high watermark.
#[must_use]
pub fn active(quorum: &Quorum) -> Option<BrokerId> {
    quorum.leader.filter(|_| quorum.high_watermark.0 >= 0 && !cannot_commit(quorum))
}

/// Whether the leader has records that too many voters do not store. Voters with a full disk still fetch, so it keeps
/// leading.
fn cannot_commit(quorum: &Quorum) -> bool {
    let (voters, committed) = (&quorum.voters, quorum.high_watermark);
    let now = voters.iter().map(|voter| voter.last_fetch.0).max().unwrap_or(0);
    let stuck = voters.iter().filter(|voter| voter.log_end_offset <= committed).filter(|voter| {
        match voter.last_caught_up.0 {
            // The leader may be new.
            ..0 => voter.log_end_offset < committed || now - voter.last_fetch.0 >= STUCK_MS,
            at => now - at >= STUCK_MS,
        }
    });
    voters.iter().any(|voter| voter.log_end_offset > committed) && stuck.count() * 2 >= voters.len()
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
