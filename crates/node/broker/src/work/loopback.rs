//! A node's requests to itself. [`Node::serve_own`] handles those to its controller, [`LoopbackWorker`] those from one
//! broker to another. They take the same path as requests between nodes, but need no connection.
//!
//! So a partition leader can ask a transaction coordinator without caring whether it is on the same node, and holds no
//! lock while it waits.

use std::{sync::Arc, task::Waker};

use protocol::{
    api,
    types::{Monotonic, Now},
};
use server_common::{
    ControllerChannel, Destination, LoopbackRequest, NoResponse, NodeApiVersions, OutgoingRequest, RawResponse,
    ResponseAction,
};

use super::{Step, ThrottleFn, Worker};
use crate::{dispatch, node::Node};

/// Handles a request of this node to itself. `None` if it is complete.
fn begin(node: &Node, outgoing: &OutgoingRequest, is_controller: bool, now: Now) -> Option<LoopbackRequest> {
    let correlation_id = outgoing.correlation_id;
    let result =
        outgoing.frame(NodeApiVersions::own()).and_then(|(frame, version)| {
            match dispatch::dispatch_loopback(node, is_controller, &frame[api::FRAME_SIZE_LEN..], now) {
                ResponseAction::Send(response) => RawResponse::own(response, version).map(Ok),
                ResponseAction::Delay(delayed) => Ok(Err(LoopbackRequest { correlation_id, version, delayed })),
                ResponseAction::NoResponse | ResponseAction::SendAndClose(..) | ResponseAction::Close(_) => {
                    Err(NoResponse::Disconnected)
                }
            }
        });
    let result = match result {
        Ok(Ok(raw)) => Ok(raw),
        Ok(Err(waiting)) => return Some(waiting),
        Err(unanswered) => Err(unanswered),
    };
    node.outbox.complete(correlation_id, result);
    None
}

impl Node {
    /// Whether this node has a broker that may talk to the controller.
    pub(super) fn talks(&self) -> bool {
        self.config.roles.broker && self.may_join() && (self.is_up() || !self.clients.logins.configs.holds_broker())
    }

    pub(super) fn controller_channel<'a>(&'a self, waker: &'a Waker, now: Now) -> ControllerChannel<'a> {
        ControllerChannel {
            outbox: &self.outbox,
            controller: self.quorum.leader(),
            id: self.broker_id,
            epoch: self.controller_clients.lifecycle.epoch(),
            applied: self.publisher.applied().plus(-1),
            now: now.mono,
            waker,
        }
    }

    /// Handles this node's requests to its own controller. Those without a response yet stay in `pending`. Returns
    /// whether a request began or ended.
    pub(super) fn serve_own(
        &self,
        to: Destination,
        pending: &mut Vec<LoopbackRequest>,
        waker: &Waker,
        now: Now,
    ) -> bool {
        let mut is_any = false;
        while let Some(outgoing) = self.outbox.take(to) {
            is_any = true;
            pending.extend(begin(self, &outgoing, true, now));
        }
        let count = pending.len();
        pending.retain_mut(|request| !request.end(&self.outbox, now, waker));
        is_any || pending.len() < count
    }

    /// Sends the broker's requests other than heartbeats to the controller, and handles the responses. Requests to this
    /// same node are decided right here. Returns whether anything happened.
    ///
    /// Takes the node's locks, so the caller must hold none of them.
    pub(super) fn talk(&self, now: Now) -> bool {
        let (mut own, waker, mut is_any) = (self.controller_clients.loopback.lock(), self.publisher.waker(), false);
        loop {
            let channel = self.controller_channel(&waker, now);
            self.controller_clients.alter_partition.propose(self.replicas.take_isr_proposals());
            let mut goes_on =
                self.talks() && self.controller_clients.step(channel, &self.image(), &self.replicas.failures);
            goes_on |= self.may_join() && self.config.roles.controller && self.registrar.step(channel, &self.image());
            if let Some(joiner) = self.auto_join.as_ref().filter(|_| self.may_join()) {
                goes_on |= joiner.step(channel, self.quorum.voter_change_to_join());
            }
            for (partition, effects) in self.controller_clients.alter_partition.take_effects() {
                self.apply_effects(&partition, effects);
            }
            goes_on |= self.serve_own(Destination::Controller(self.broker_id), &mut own, &waker, now);
            if !goes_on {
                return is_any;
            }
            is_any = true;
        }
    }
}

/// Handles this node's requests to itself as a broker.
#[derive(Debug, Default)]
pub(crate) struct LoopbackWorker(Vec<LoopbackRequest>);

impl Worker for LoopbackWorker {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        let waker = Waker::from(Arc::clone(&node.loopback_requests));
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
        let deadline = self.0.iter().filter_map(|request| request.delayed.deadline()).min();
        deadline.map_or(Step::Idle, |at: Monotonic| Step::SleepUntil(at))
    }

    fn leave(&mut self, node: &Node, _: Now) {
        for request in self.0.drain(..) {
            node.outbox.complete(request.correlation_id, Err(NoResponse::Disconnected));
        }
    }
}
