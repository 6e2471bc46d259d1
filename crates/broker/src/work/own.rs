//! A node's requests to itself. [`Node::talk`] handles those to its controller, [`OwnRequests`] those from one broker
//! to another. They take the same path as requests between nodes, but need no connection.
//!
//! So a partition leader can ask a transaction coordinator without caring whether it is on the same node, and holds no
//! lock while it waits.

use std::{sync::Arc, task::Waker};

use protocol::{
    api,
    types::{Monotonic, Now},
};

use super::{Pay, Step, Worker};
use crate::{
    answer::Answer,
    broker::ControllerChannel,
    dispatch,
    node::Node,
    outbox::{Destination, NoResponse, OutgoingRequest, OwnRequest, RawResponse, Versions},
};

/// Handles a request of this node to itself. `None` if it is answered.
fn begin(node: &Node, outgoing: &OutgoingRequest, is_controller: bool, now: Now) -> Option<OwnRequest> {
    let correlation_id = outgoing.correlation_id;
    let answer = outgoing.frame(Versions::own()).and_then(|(frame, version)| {
        match dispatch::dispatch_own(node, is_controller, &frame[api::FRAME_SIZE_LEN..], now) {
            Answer::Now(response) => RawResponse::own(response, version).map(Ok),
            Answer::Later(answer) => Ok(Err(OwnRequest { correlation_id, version, answer })),
            Answer::None | Answer::Last(..) | Answer::Close(_) => Err(NoResponse::Disconnected),
        }
    });
    let answer = match answer {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(waiting)) => return Some(waiting),
        Err(unanswered) => Err(unanswered),
    };
    node.outbox.answered(correlation_id, answer);
    None
}

impl Node {
    /// Whether this node has a broker that may talk to the controller.
    pub(super) fn talks(&self) -> bool {
        self.config.roles.broker && self.may_join() && (self.is_up() || !self.logins.configs.holds_broker())
    }

    /// Sends the broker's requests to the controller, and handles the responses. Requests to this same node are handled
    /// right here. Those that have to wait are answered after the next commit.
    ///
    /// Takes the node's locks, so the caller must hold none of them.
    pub(super) fn talk(&self, now: Now) {
        let mut own = self.broker.own.lock();
        let (destination, waker) = (Destination::Controller(self.broker_id), self.quorum.waker());
        loop {
            let speaker = ControllerChannel {
                outbox: &self.outbox,
                controller: self.quorum.leader(),
                id: self.broker_id,
                epoch: self.broker.membership.epoch(),
                applied: self.published.offset().plus(-1),
                now: now.mono,
                waker: &waker,
            };
            self.broker.isr.propose(self.replicas.take_proposing());
            let mut goes_on = self.talks() && self.broker.step(speaker, &self.image());
            goes_on |= self.may_join() && self.config.roles.controller && self.registrar.step(speaker, &self.image());
            if let Some(joiner) = self.joiner.as_ref().filter(|_| self.may_join()) {
                goes_on |= joiner.step(speaker, self.quorum.wish());
            }
            for (partition, follows) in self.broker.isr.take_follows() {
                self.follow(&partition, follows);
            }
            while let Some(outgoing) = self.outbox.take(destination) {
                goes_on = true;
                own.extend(begin(self, &outgoing, true, now));
            }
            own.retain_mut(|request| {
                let is_answered = request.end(&self.outbox, now, &waker);
                goes_on |= is_answered;
                !is_answered
            });
            if !goes_on {
                return;
            }
        }
    }
}

/// Handles this node's requests to itself as a broker.
#[derive(Debug, Default)]
pub(crate) struct OwnRequests(Vec<OwnRequest>);

impl Worker for OwnRequests {
    fn step(&mut self, node: &Node, now: Now, _: Pay<'_>) -> Step {
        let waker = Waker::from(Arc::clone(&node.errands));
        let mut goes_on = false;
        while let Some(outgoing) = node.outbox.take_own(&waker) {
            goes_on = true;
            self.0.extend(begin(node, &outgoing, false, now));
        }
        self.0.retain_mut(|request| {
            let is_answered = request.end(&node.outbox, now, &waker);
            goes_on |= is_answered;
            !is_answered
        });
        if goes_on {
            return Step::Again;
        }
        let deadline = self.0.iter().filter_map(|request| request.answer.deadline()).min();
        deadline.map_or(Step::Wait, |at: Monotonic| Step::Rest(at))
    }

    fn leave(&mut self, node: &Node, _: Now) {
        for request in self.0.drain(..) {
            node.outbox.answered(request.correlation_id, Err(NoResponse::Disconnected));
        }
    }
}
