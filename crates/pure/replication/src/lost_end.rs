//! When a replica that lost the end of its log may follow or lead again.
//!
//! The controller assumes that a replica in the ISR or ELR has every committed record. A partition directory that was
//! restored from a backup, truncated or deleted breaks that assumption, and if the replica led, the others would
//! truncate their logs to match. So it keeps its log closed, and first withdraws from the partition:
//!
//! ```text
//! Detected ──▶ Leaving ──▶ Returning ──▶ Withdrawn ─┬─▶ another replica leads: follow it
//!    ▲     report the    report the                 ├─▶ wins an unclean election: lead
//!    │     directory     real directory             │
//!    │     as lost                                  │
//!    └──────────────────────────────────────────────┘ elected as if its log were complete
//! ```
//!
//! Both reports are AssignReplicasToDirs requests, so this needs no new API and works with the controllers of earlier
//! releases. The first takes the replica out of the ISR. After the second, the controller treats it like a replica on a
//! new disk: it is no longer eligible, and unclean recovery waits for the replicas that may have more. Only then does
//! the replica report its real log end, or the comparison could finish without them.
//!
//! Apache Kafka's controller keeps such a replica eligible, so the replica withdraws again whenever it is elected.
//!
//! Source: KIP-858, KIP-966.

use protocol::types::LeaderEpoch;

/// Who leads the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leadership {
    None,
    /// Another replica that has not responded as the leader yet. It may have lost its end too.
    Unconfirmed,
    /// Another replica, whose log is open.
    Other,
    /// This replica, elected from the ISR or ELR.
    Clean,
    /// This replica, elected by unclean recovery or an unclean election.
    Unclean,
}

/// What the metadata says about the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaView {
    pub epoch: LeaderEpoch,
    pub leadership: Leadership,
    pub is_only_replica: bool,
    /// Whether it is in the ISR or ELR.
    pub is_eligible: bool,
    /// Whether unclean recovery would rely on its log.
    pub is_last_known: bool,
    /// Whether its directory is marked as lost. `None` if `metadata.version` predates directory assignments.
    pub is_marked_lost: Option<bool>,
}

/// How far the replica has withdrawn. Each epoch is one that began before the controller learned of the loss, or in
/// which the replica did not lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Withdrawal {
    Detected,
    Leaving,
    Returning(LeaderEpoch),
    Withdrawn(LeaderEpoch),
}

/// The directory assignment to send to the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report {
    Lost,
    RealDirectory,
}

/// How the log may be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// At its real end, to fetch the rest from the leader.
    Follow,
    /// At its real end, as the leader: no committed record is known to be lost, or an operator has accepted the loss.
    Lead,
    /// As it is, because there is no other replica to harm or to fetch from.
    Alone,
}

impl Withdrawal {
    /// How the log may be opened now; `None` if it must stay closed.
    #[must_use]
    pub fn resolution(self, view: ReplicaView) -> Option<Resolution> {
        let may_follow = view.leadership == Leadership::Other && !view.is_eligible;
        match self {
            Self::Leaving | Self::Returning(_) => None,
            _ if view.is_only_replica => Some(Resolution::Alone),
            Self::Detected => (may_follow && !view.is_last_known).then_some(Resolution::Follow),
            Self::Withdrawn(_) if may_follow => Some(Resolution::Follow),
            Self::Withdrawn(epoch) => {
                (view.leadership == Leadership::Unclean && view.epoch > epoch).then_some(Resolution::Lead)
            }
        }
    }

    /// Takes the next step, if the metadata allows one.
    #[must_use]
    pub fn advance(&mut self, view: ReplicaView) -> Option<Report> {
        if self.resolution(view).is_some() {
            return None;
        }
        let leads = matches!(view.leadership, Leadership::Clean | Leadership::Unclean);
        let is_relied_on = view.is_eligible || view.is_last_known;
        let (next, report) = match (*self, view.is_marked_lost) {
            (Self::Detected, _) if view.leadership == Leadership::Unconfirmed && !is_relied_on => return None,
            (Self::Detected, None) => (Self::Withdrawn(view.epoch), None),
            (Self::Detected, Some(_)) => (Self::Leaving, Some(Report::Lost)),
            (Self::Leaving, Some(true)) if !leads => (Self::Returning(view.epoch), Some(Report::RealDirectory)),
            (Self::Returning(epoch), Some(false)) => (Self::Withdrawn(epoch), None),
            (Self::Withdrawn(_), Some(_)) if leads => (Self::Leaving, Some(Report::Lost)),
            _ => return None,
        };
        *self = next;
        report
    }

    /// Whether the replica may report its log end to unclean recovery.
    #[must_use]
    pub fn is_complete(self) -> bool {
        matches!(self, Self::Withdrawn(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(epoch: i32, leadership: Leadership, is_eligible: bool, is_marked_lost: bool) -> ReplicaView {
        let (epoch, is_marked_lost) = (LeaderEpoch(epoch), Some(is_marked_lost));
        ReplicaView { epoch, leadership, is_only_replica: false, is_eligible, is_last_known: false, is_marked_lost }
    }

    #[test]
    fn a_leader_withdraws_and_leads_again_only_after_a_later_unclean_election() {
        let mut withdrawal = Withdrawal::Detected;
        for (view, report, is_complete) in [
            (view(3, Leadership::Unclean, true, false), Some(Report::Lost), false),
            (view(3, Leadership::Unclean, true, true), None, false),
            (view(4, Leadership::None, true, true), Some(Report::RealDirectory), false),
            (view(4, Leadership::None, true, false), None, true),
            (view(5, Leadership::Clean, true, false), Some(Report::Lost), false),
            (view(6, Leadership::None, true, true), Some(Report::RealDirectory), false),
            (view(6, Leadership::None, false, false), None, true),
        ] {
            assert_eq!((withdrawal.advance(view), withdrawal.is_complete()), (report, is_complete), "{view:?}");
            assert_eq!(withdrawal.resolution(view), None, "{view:?}");
        }
        assert_eq!(withdrawal.resolution(view(7, Leadership::Unclean, true, false)), Some(Resolution::Lead));
    }

    #[test]
    fn a_replica_follows_only_when_the_controller_does_not_rely_on_it() {
        let outside = view(1, Leadership::Other, false, false);
        assert_eq!(Withdrawal::Detected.resolution(outside), Some(Resolution::Follow));
        assert_eq!(Withdrawal::Detected.resolution(ReplicaView { is_last_known: true, ..outside }), None);
        for withdrawal in [Withdrawal::Detected, Withdrawal::Withdrawn(LeaderEpoch(0))] {
            assert_eq!(withdrawal.resolution(ReplicaView { is_eligible: true, ..outside }), None);
            assert_eq!(withdrawal.resolution(ReplicaView { leadership: Leadership::Unconfirmed, ..outside }), None);
        }
    }
}
