//! What the nodes of a [`Cluster`] and its clients send each other.
//!
//! A node handles a request as soon as it is sent, or once the node is no longer [paused](Cluster::pause). If the way
//! is [cut](Cluster::cut), a request fails at once, and an answer is lost without a word.

use std::{
    marker::PhantomData,
    net::SocketAddr,
    sync::Arc,
    task::{Poll, Waker},
};

use broker::dispatch::dispatch;
use protocol::{
    Decode, Encode,
    api::{self, Request},
};
use server_common::{
    DelayedResponse, Destination, NoResponse, NodeApiVersions, Notify, Peer, RawResponse, ResponseAction, ResponseFrame,
};

use super::{Cluster, Member, port};

/// A request that one node has sent to another, or a client to a node.
pub(super) struct Call {
    to: usize,
    pending: Box<dyn DelayedResponse>,
    /// Rings once there may be an answer.
    notify: Arc<Notify>,
    /// The node that asked, with the correlation id and the version of its request.
    from: Option<(usize, i32, i16)>,
    number: u64,
}

/// A request that has arrived where the process is paused.
pub(super) struct Unread {
    to: usize,
    is_controller: bool,
    from: Option<(usize, i32, i16)>,
    frame: Vec<u8>,
    number: u64,
}

/// A request of a client.
pub(crate) struct Asked<R>(u64, i16, PhantomData<R>);

/// From where a node connects.
fn address_of(at: usize) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 50_001 + at as u16))
}

impl Cluster {
    /// Lets nothing pass between two nodes, or everything again.
    pub(crate) fn cut(&mut self, one: usize, other: usize, is_cut: bool) {
        for way in [(one, other), (other, one)] {
            _ = if is_cut { self.cut.insert(way) } else { self.cut.remove(&way) };
        }
    }

    /// Cuts a node off, so that its connections end and new ones are refused, or lets everything pass again.
    pub(crate) fn firewall(&mut self, at: usize, rejects: bool) {
        (0..self.members.len()).filter(|other| *other != at).for_each(|other| self.cut(at, other, rejects));
        self.behind_firewall = rejects.then_some(at);
        if rejects {
            self.running().for_each(|(_, node)| node.controller.connection_ended(address_of(at), self.now.mono));
        }
    }

    /// Closes all connections of a node that has ended.
    pub(super) fn forget(&mut self, at: usize) {
        // Nobody gets the answers to its own requests. Nodes that wait for its answer see the connection close.
        self.calls.retain(|call| call.from.is_none_or(|(from, ..)| from != at));
        for call in self.calls.extract_if(.., |call| call.to == at).collect::<Vec<_>>() {
            self.answer(call.from, call.number, Err(NoResponse::Disconnected));
        }
        self.running().for_each(|(_, node)| node.controller.connection_ended(address_of(at), self.now.mono));
    }

    /// Carries requests and answers.
    pub(super) fn carry(&mut self) -> bool {
        let mut is_any = false;
        for unread in self.unread.extract_if(.., |unread| !self.paused.contains(&unread.to)).collect::<Vec<_>>() {
            is_any = true;
            self.read(unread);
        }
        for from in (0..self.members.len()).filter(|from| !self.paused.contains(from)).collect::<Vec<_>>() {
            let Some(outbox) = self.members[from].running.as_ref().map(|running| Arc::clone(&running.node.outbox))
            else {
                continue;
            };
            while let Some((destination, outgoing)) = outbox.take_any() {
                is_any = true;
                if let (Destination::Source(_), Some(source)) = (destination, &mut self.source) {
                    source.unsent.push((from, outgoing));
                    continue;
                }
                let is_controller = !matches!(destination, Destination::Broker { .. });
                let address = self.node(from).address_of(destination);
                let listens = |member: &Member| {
                    let port = port(member.id.0) + u16::from(is_controller);
                    address.as_ref().is_some_and(|address| *address == ("127.0.0.1".to_owned(), port))
                };
                let Some(to) = self.members.iter().position(listens) else {
                    outbox.complete(outgoing.correlation_id, Err(NoResponse::Unresolved));
                    continue;
                };
                let (frame, version) = outgoing.frame(NodeApiVersions::own()).expect("all nodes are the same");
                let from = Some((from, outgoing.correlation_id, version));
                if self.is_reachable(from, to) && !is_controller && !self.node(to).is_up() {
                    // Its port is not open yet.
                    self.answer(from, 0, Err(NoResponse::Refused));
                } else if self.is_reachable(from, to) {
                    self.deliver(to, is_controller, from, &frame);
                } else {
                    // A machine refuses where its process is dead. Nothing comes from one that is cut off.
                    let is_dead = self.members[to].running.is_none() || self.behind_firewall == Some(to);
                    self.answer(from, 0, Err(if is_dead { NoResponse::Refused } else { NoResponse::Disconnected }));
                }
            }
        }
        let mut waiting = Vec::new();
        for mut call in std::mem::take(&mut self.calls) {
            if !self.is_reachable(call.from, call.to) {
                // Nothing comes back, and nobody says so.
                continue;
            }
            if self.paused.contains(&call.to) {
                waiting.push(call);
                continue;
            }
            let is_due = call.pending.deadline().is_some_and(|deadline| deadline <= self.now.mono);
            if !call.notify.take() && !is_due {
                waiting.push(call);
                continue;
            }
            match call.pending.poll(self.now, &Waker::from(Arc::clone(&call.notify))) {
                Poll::Pending => waiting.push(call),
                Poll::Ready(answer) => {
                    is_any = true;
                    self.answer(call.from, call.number, answer.map_err(|_| NoResponse::Disconnected));
                }
            }
        }
        self.calls.append(&mut waiting);
        is_any
    }

    fn is_reachable(&self, from: Option<(usize, i32, i16)>, to: usize) -> bool {
        self.members[to].running.is_some() && from.is_none_or(|(from, ..)| !self.cut.contains(&(from, to)))
    }

    pub(super) fn deliver(
        &mut self,
        to: usize,
        is_controller: bool,
        from: Option<(usize, i32, i16)>,
        frame: &[u8],
    ) -> u64 {
        self.last += 1;
        let unread = Unread { to, is_controller, from, frame: frame.to_vec(), number: self.last };
        if self.paused.contains(&to) {
            self.unread.push(unread);
        } else {
            self.read(unread);
        }
        self.last
    }

    fn read(&mut self, Unread { to, is_controller, from, frame, number }: Unread) {
        // A broker connects to the listener that its own configuration names.
        let listener = match from {
            _ if is_controller => "CONTROLLER",
            Some((from, ..)) => &self.members[from].config.inter_broker_listener_name,
            None => "PLAINTEXT",
        };
        let address = from.map_or(SocketAddr::from(([127, 0, 0, 1], 50_000)), |(from, ..)| address_of(from));
        let peer = Peer::new(address, listener.into(), is_controller);
        match dispatch(self.node(to), &peer, &frame[api::FRAME_SIZE_LEN..], self.now) {
            ResponseAction::Send(response) => self.answer(from, number, Ok(response)),
            ResponseAction::Delay(pending) | ResponseAction::SendAndClose(pending, _) => {
                let notify = Arc::new(Notify::default());
                notify.notify_one();
                self.calls.push(Call { to, pending, notify, from, number });
            }
            ResponseAction::NoResponse => {}
            ResponseAction::Close(reason) => {
                eprintln!("closed: {reason}");
                self.answer(from, number, Err(NoResponse::Disconnected));
            }
        }
    }

    pub(super) fn answer(
        &mut self,
        to: Option<(usize, i32, i16)>,
        number: u64,
        answer: Result<ResponseFrame, NoResponse>,
    ) {
        let bytes = answer.map(|response| response.into_bytes().expect("it can be read"));
        match to {
            Some((to, correlation_id, version)) => {
                let answered = bytes.map(|bytes| RawResponse::new(bytes, api::FRAME_SIZE_LEN, version));
                self.node(to).outbox.complete(correlation_id, answered);
            }
            None => self.answers.push((number, bytes.unwrap_or_default())),
        }
    }

    /// Sends a request of a client to a node, on its controller listener if only that serves the request.
    pub(crate) fn begin<R>(&mut self, at: usize, version: i16, request: &R) -> Asked<R>
    where
        R: Request<'static> + Encode,
    {
        let frame = api::request_frame(request, version, 0, Some("tester".into())).expect("a request");
        let is_controller = !server_common::is_served(api::ApiKey(R::KEY), false);
        Asked(self.deliver(at, is_controller, None, &frame), version, PhantomData)
    }

    /// Lets time pass until a client has its answer.
    pub(crate) fn finish<R>(&mut self, asked: Asked<R>) -> R::Response
    where
        R: Request<'static>,
        R::Response: Decode<'static>,
    {
        self.finish_if_open(asked).expect("the connection was closed")
    }

    /// Lets time pass until a client has its answer, or knows that there will be none.
    pub(crate) fn finish_if_open<R>(&mut self, Asked(number, version, _): Asked<R>) -> Option<R::Response>
    where
        R: Request<'static>,
        R::Response: Decode<'static>,
    {
        self.until("an answer", |cluster| cluster.answers.iter().any(|(answered, _)| *answered == number));
        let at = self.answers.iter().position(|(answered, _)| *answered == number).expect("it has just come");
        let frame: &'static [u8] = self.answers.swap_remove(at).1.leak();
        (!frame.is_empty())
            .then(|| api::decode_response::<R>(&frame[api::FRAME_SIZE_LEN..], version).expect("an answer").1)
    }

    /// Sends a request of a client to a node, and lets time pass until it is answered.
    pub(crate) fn ask<R>(&mut self, at: usize, version: i16, request: &R) -> R::Response
    where
        R: Request<'static> + Encode,
        R::Response: Decode<'static>,
    {
        let asked = self.begin(at, version, request);
        self.finish(asked)
    }
}
