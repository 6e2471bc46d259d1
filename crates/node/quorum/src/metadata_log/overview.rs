//! The state of the quorum for health checks, metrics and handshakes, which have to work while the disk hangs.

use std::ops::Range;

use protocol::types::{BrokerId, Monotonic, Offset, Uuid};
use server_common::LockTimeout;

use super::{Quorum, QuorumStatus, Replica};

/// Most fields are the results of [`Quorum`]'s methods of the same name.
#[derive(Clone, Debug)]
pub struct QuorumOverview {
    pub status: QuorumStatus,
    pub is_alone: bool,
    pub leader: Option<BrokerId>,
    pub voters: Vec<(BrokerId, Uuid)>,
    pub kraft_version: i16,
    pub awaited_voters: Option<Vec<BrokerId>>,
    pub lost_offsets: Option<Range<Offset>>,
    /// The last node other than this one that was seen to lead.
    pub last_other_leader: Option<BrokerId>,
    /// When this node last led a majority, or followed a leader that responded.
    pub in_touch_at: Option<Monotonic>,
}

impl Replica {
    pub(super) fn status(&self) -> QuorumStatus {
        QuorumStatus {
            is_active: self.raft.is_leader(),
            state: self.raft.state(),
            voted: self.raft.vote(),
            epoch: self.raft.epoch(),
            high_watermark: self.high_watermark,
            log_start: self.log.start(),
            log_end: self.raft.log_end(),
            commits: self.commits.sum(),
        }
    }

    pub(super) fn is_alone(&self) -> bool {
        self.raft.is_sole_voter() && !self.raft.is_founding()
    }

    pub(super) fn voters(&self) -> Vec<(BrokerId, Uuid)> {
        self.raft.voters().iter().map(|voter| (voter.key.id, voter.key.directory_id_or_zero())).collect()
    }

    pub(super) fn lost_offsets(&self) -> Option<Range<Offset>> {
        self.raft.repair_until().map(|(_, until)| self.raft.log_end().min(until)..until)
    }

    pub(super) fn overview(&self, earlier: Option<&QuorumOverview>) -> QuorumOverview {
        let other_leader = self.raft.leader().filter(|_| self.raft.is_following());
        QuorumOverview {
            status: self.status(),
            is_alone: self.is_alone(),
            leader: self.raft.leader(),
            voters: self.voters(),
            kraft_version: self.raft.kraft_version(),
            awaited_voters: self.raft.awaited_voters(),
            lost_offsets: self.lost_offsets(),
            last_other_leader: other_leader.or(earlier.and_then(|earlier| earlier.last_other_leader)),
            in_touch_at: earlier.and_then(|earlier| earlier.in_touch_at),
        }
    }
}

impl Quorum {
    /// The current state or, while a write to the metadata log hangs, the last known one.
    #[must_use]
    pub fn overview(&self) -> QuorumOverview {
        match self.replica.try_lock(LockTimeout::Long) {
            Some(replica) => replica.overview(Some(&self.overview.lock())),
            None => self.last_overview(),
        }
    }

    /// The state at Raft's last step. This never waits.
    #[must_use]
    pub fn last_overview(&self) -> QuorumOverview {
        self.overview.lock().clone()
    }

    pub(super) fn update_overview(&self, now: Monotonic) {
        let replica = self.replica.lock();
        let overview = &mut *self.overview.lock();
        *overview = replica.overview(Some(overview));
        if replica.raft.is_following() || replica.raft.is_leader() && replica.raft.high_watermark().is_some() {
            overview.in_touch_at = Some(now);
        }
    }
}
