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

/// The questions that have no answer yet.
#[derive(Clone, Debug)]
pub(super) struct Founding {
    asked: Lines,
    is_refused: bool,
}

impl Founding {
    /// When the next question counts as unanswered.
    pub(super) fn timeout(&self) -> Option<Monotonic> {
        self.asked.due()
    }
}

impl Raft {
    /// Asks all bootstrap servers, if this replica is about to found a quorum. A single one is this node itself.
    pub(super) fn begin_founding(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let is_new = self.election.epoch == LeaderEpoch(0) && self.log.next_offset() == Offset::ZERO;
        if !is_new || !self.is_sole_voter() || self.config.bootstrap_servers < 2 {
            return;
        }
        let (mut asked, until) = (Lines::apart(), now.mono.plus_ms(self.config.timers.request_timeout_ms));
        for to in (0..self.config.bootstrap_servers).map(Peer::Bootstrap) {
            let request = Request::Fetch(self.question_for_epoch());
            effects.extend(asked.take(to, until).map(|id| Effect::Send { id, to, request }));
        }
        self.founding = Some(Founding { asked, is_refused: false });
    }

    /// Ends a question, with the epoch in its answer. A node of another cluster names none.
    pub(super) fn founding_answered(&mut self, id: RequestId, epoch: Option<LeaderEpoch>, effects: &mut Vec<Effect>) {
        let Some(founding) = &mut self.founding else { return };
        if founding.asked.answered(id).is_some() && epoch > Some(LeaderEpoch(0)) && !founding.is_refused {
            founding.is_refused = true;
            let reason = "this node was formatted as the only voter of a new cluster, but one of its \
                          controller.quorum.bootstrap.servers has this cluster already. Empty its directories, format \
                          them with --no-initial-controllers, start it, and run `milena controller add` with its id";
            effects.push(Effect::Halt { reason: reason.to_owned() });
        }
    }

    /// Whether this replica is the only voter, but must not elect itself yet.
    #[must_use]
    pub fn is_founding(&self) -> bool {
        self.founding.is_some()
    }

    /// Allows the election once no question is left.
    pub(super) fn end_founding(&mut self, now: Now) {
        let Some(founding) = &mut self.founding else { return };
        founding.asked.expire(now.mono);
        if !founding.is_refused && !founding.asked.is_any_busy(None) {
            self.founding = None;
        }
    }
}
