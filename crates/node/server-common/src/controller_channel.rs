//! Sends requests to the active controller, wherever it is.
//!
//! Source: Kafka `NodeToControllerChannelManager`.

use std::task::Waker;

use protocol::{
    Encode,
    api::Request,
    types::{BrokerId, Monotonic, Offset},
};

use crate::{
    outbox::{Destination, NoResponse, Outbox, PendingResponse, RawResponse},
    request_slot::RequestSlot,
};

/// How long a broker waits for the controller's response to requests for which Kafka has no timeout config.
const REQUEST_TIMEOUT_MS: u64 = 30_000;

/// What a part needs to send requests to the controller.
#[derive(Clone, Copy)]
pub struct ControllerChannel<'a> {
    pub outbox: &'a Outbox,
    /// `None` while no controller is known.
    pub controller: Option<BrokerId>,
    pub id: BrokerId,
    /// The epoch of this broker's registration; -1 before it has registered.
    pub epoch: i64,
    /// The offset of the last metadata record that this broker has applied.
    pub applied: Offset,
    pub now: Monotonic,
    /// Wakes the worker that talks to the controller when a response arrives.
    pub waker: &'a Waker,
}

impl ControllerChannel<'_> {
    pub fn now(&self) -> Monotonic {
        self.now
    }

    /// Whether another node is the active controller.
    pub fn is_remote(&self) -> bool {
        self.controller.is_some_and(|controller| controller != self.id)
    }

    /// Sends a request to the controller. `None` if none is known.
    pub fn send<R: Request<'static> + Encode + Send + 'static>(&self, request: R) -> Option<PendingResponse> {
        self.send_to(Destination::Controller, request)
    }

    /// Like [`send`](Self::send), for changes of the voters. They have a connection of their own, because ISR changes
    /// cannot wait for them.
    pub fn send_voter_change<R: Request<'static> + Encode + Send + 'static>(
        &self,
        request: R,
    ) -> Option<PendingResponse> {
        self.send_to(Destination::Voters, request)
    }

    pub fn send_to<R: Request<'static> + Encode + Send + 'static>(
        &self,
        destination: fn(BrokerId) -> Destination,
        request: R,
    ) -> Option<PendingResponse> {
        let asked = self.outbox.send(destination(self.controller?), request, self.now.plus_ms(REQUEST_TIMEOUT_MS));
        asked.register_waker(self.waker);
        Some(asked)
    }

    /// Takes the response, if it has arrived. Once another node is the controller, the old request counts as
    /// disconnected: a dead machine does not close its connections.
    pub fn poll_response<T>(&self, slot: &mut RequestSlot<T>) -> Option<(Result<RawResponse, NoResponse>, T)> {
        slot.poll(self.now, self.waker).or_else(|| {
            let controller = self.controller?;
            let context =
                slot.cancel_if(|to| !to.is_controller(controller) && to != Destination::Voters(controller))?;
            Some((Err(NoResponse::Disconnected), context))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use protocol::messages::allocate_producer_ids::AllocateProducerIdsRequest;

    use super::*;
    use crate::notify::Notify;

    #[test]
    fn the_answer_of_another_node_wakes_who_asked() {
        let (outbox, notify) = (Outbox::default(), Arc::new(Notify::default()));
        let channel = ControllerChannel {
            outbox: &outbox,
            controller: Some(BrokerId(2)),
            id: BrokerId(1),
            epoch: 0,
            applied: Offset(0),
            now: Monotonic(0),
            waker: &Waker::from(Arc::clone(&notify)),
        };
        let _asked = channel.send(AllocateProducerIdsRequest::default()).expect("there is a controller");
        let outgoing = outbox.take(Destination::Controller(BrokerId(2))).expect("it is on its way");
        assert!(!notify.take());
        outbox.complete(outgoing.correlation_id, Err(NoResponse::Disconnected));
        assert!(notify.take(), "nobody looks for the answer before something else happens");
    }

    #[test]
    fn nobody_waits_for_the_answer_of_a_former_controller() {
        let outbox = Outbox::default();
        let channel = |controller| ControllerChannel {
            outbox: &outbox,
            controller,
            id: BrokerId(1),
            epoch: 0,
            applied: Offset(0),
            now: Monotonic(0),
            waker: Waker::noop(),
        };
        let mut slot = RequestSlot::default();
        slot.send(channel(Some(BrokerId(2))).send(AllocateProducerIdsRequest::default()).unwrap(), ());
        assert!(channel(Some(BrokerId(2))).poll_response(&mut slot).is_none());
        assert!(channel(None).poll_response(&mut slot).is_none(), "it may be elected again");
        let response = channel(Some(BrokerId(3))).poll_response(&mut slot);
        assert!(matches!(response, Some((Err(NoResponse::Disconnected), ()))) && !slot.is_in_flight());
    }
}
