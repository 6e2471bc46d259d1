//! The only voter of a new log asks its bootstrap servers before it elects itself.
//!
//! People format a new disk with the command that they used the first time. With `--standalone`, the node would found
//! a second quorum with the same cluster id, and serve an empty cluster beside the real one. So it stops if another
//! controller has had a leader. It does not wait for those that are down, because a new cluster begins with one node.
//!
//! Apache Kafka elects itself at once.

use protocol::types::{LeaderEpoch, Monotonic, Now, Offset};

use super::{Effect, Raft};
use crate::{
    lines::Lines,
    message::{Peer, Request, RequestId},
};

/// How far the questions have come.
#[derive(Clone, Debug)]
pub(super) enum Founding {
    /// They wait for the first timeout, because a start may take longer than their time limit.
    Due(Monotonic),
    /// These have no answer yet.
    Asked(Lines),
    /// The cluster exists.
    Refused,
}

impl Founding {
    pub(super) fn timeout(&self) -> Option<Monotonic> {
        match self {
            Self::Due(at) => Some(*at),
            Self::Asked(lines) => lines.due(),
            Self::Refused => None,
        }
    }
}

impl Raft {
    /// Whether this replica is the only voter, but must not elect itself yet.
    #[must_use]
    pub fn is_founding(&self) -> bool {
        self.founding.is_some()
    }

    /// Holds the election back if it would found a quorum, and there may be other controllers.
    pub(super) fn begin_founding(&mut self, now: Now) {
        let is_new = self.election.epoch == LeaderEpoch(0) && self.log.next_offset() == Offset::ZERO;
        if is_new && self.is_sole_voter() && self.config.knows_others {
            self.founding = Some(Founding::Due(now.mono));
        }
    }

    /// Asks all bootstrap servers for their epochs, if that is due.
    pub(super) fn ask_before_founding(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Some(Founding::Due(_)) = self.founding else { return };
        let (mut asked, until) = (Lines::apart(), now.mono.plus_ms(self.config.timers.request_timeout_ms));
        for to in (0..self.config.bootstrap_servers).map(Peer::Bootstrap) {
            let request = Request::Fetch(self.question_for_epoch());
            effects.extend(asked.take(to, until).map(|id| Effect::Send { id, to, request }));
        }
        self.founding = Some(Founding::Asked(asked));
    }

    /// Ends a question, with the epoch in its answer. A node of another cluster names none.
    pub(super) fn founding_answered(&mut self, id: RequestId, epoch: Option<LeaderEpoch>, effects: &mut Vec<Effect>) {
        let Some(Founding::Asked(asked)) = &mut self.founding else { return };
        if asked.answered(id).is_some() && epoch > Some(LeaderEpoch(0)) {
            self.founding = Some(Founding::Refused);
            effects.push(Effect::ClusterExists);
        }
    }

    /// Allows the election once no question is left.
    pub(super) fn end_founding(&mut self, now: Now) {
        let Some(Founding::Asked(asked)) = &mut self.founding else { return };
        asked.expire(now.mono);
        if !asked.is_any_busy(None) {
            self.founding = None;
        }
    }
}
