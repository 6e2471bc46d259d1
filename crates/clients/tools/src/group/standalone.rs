//! Warns of consumers that use `assign()`. They are not members, so the coordinator lets others change their offsets.

use std::fmt;

use client::{Admin, admin::GroupOffsets, instant::now};
use health::group_progress::{Activity, SignsOfLife};
use tokio::time::timeout;
use tools_common::failure::LOOKUP_TIMEOUT;

/// A consumer that uses `assign()` has recently committed to this group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandaloneConsumer {
    pub group: String,
}

impl StandaloneConsumer {
    pub(super) fn of(offsets: &GroupOffsets) -> Option<Self> {
        let last_commit = offsets.positions.iter().filter_map(|(_, position)| position.committed_at).max();
        let signs = SignsOfLife { has_members: false, is_share: false, last_commit, tracking: offsets.tracking };
        (Activity::of(signs, now()) == Activity::Standalone).then(|| Self { group: offsets.id.clone() })
    }

    /// Checks groups until a coordinator does not respond, so that an outage delays the caller only once.
    pub async fn find(admin: &Admin, groups: &[&str]) -> Vec<Self> {
        let mut found = Vec::new();
        for group in groups {
            let Ok(offsets) = timeout(LOOKUP_TIMEOUT, admin.group_offsets(group, false)).await else { break };
            found.extend(offsets.ok().as_ref().and_then(Self::of));
        }
        found
    }
}

impl fmt::Display for StandaloneConsumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "A consumer that uses assign() has recently committed to group '{}'. If it is still running, it ignores \
             this change, and its next commit overwrites it.",
            self.group
        )
    }
}
