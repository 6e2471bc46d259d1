//! The simulated network between clients and nodes: frames arrive late, in order, or not at all.
//!
//! A [`Connection`] is the node's end, with the same order of requests and responses as `server::net::connection`. A
//! pending response is polled again only when its waker was called or its deadline has passed. So if the node forgets a
//! wake-up, the client waits for ever, as it would in the real world.

use std::{
    collections::VecDeque,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Wake, Waker},
};

use broker::{
    dispatch::{dispatch, throttled_until},
    node::Node,
    pipeline::{Pipeline, has_expired},
};
use protocol::{
    api::FRAME_SIZE_LEN,
    types::{Monotonic, Now},
};
use server_common::{Destination, NoResponse, Peer, Principal};

use crate::{
    client::{Cx, Input, Output},
    host::{Host, collect_marks, host_of, true_time},
    world::{Event, World},
};

/// The longest time that a response is in flight. A dead node restarts no sooner, so its last responses arrive before
/// that.
pub(crate) const WIRE_NS: u64 = 5_000_000;

/// Remembers that a waker was called.
#[derive(Debug, Default)]
struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The other end of a connection to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum End {
    Client(usize),
    /// A node, on another host or the same one.
    Node {
        host: usize,
        destination: Destination,
    },
    /// The simulator itself, at the beginning and the end of a run.
    World,
    /// The command that balances the cluster.
    Balancing,
    /// The command that requests an unclean election.
    Election,
    /// A client or a broker outside this world, in runs with mirrors.
    Outside,
}

/// A connection, as the node sees it.
pub(crate) struct Connection {
    pub(crate) host: usize,
    pub(crate) from: End,
    /// Whether the other end is still connected.
    pub(crate) is_open: bool,
    /// When the last response in flight arrives. Later ones must not overtake it.
    pub(crate) last_arrival_ns: u64,
    /// The same for requests.
    last_sent_ns: u64,
    /// The number of frames in flight from another node.
    pub(crate) arriving: usize,
    /// When the next event for a deadline is scheduled.
    pub(crate) look_at: Option<Monotonic>,
    peer: Peer,
    inbox: VecDeque<Vec<u8>>,
    pipeline: Pipeline,
    /// When a pending response must be polled again at the latest.
    deadline: Option<Monotonic>,
    flag: Arc<Flag>,
    /// Set while its last step hangs on a stalled disk, with the responses of that step.
    hung: Option<Vec<Vec<u8>>>,
    /// Since when it has been waiting for its next response.
    waits_since: Option<Monotonic>,
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").field("from", &self.from).finish_non_exhaustive()
    }
}

impl Connection {
    pub(crate) fn new(host: usize, from: End) -> Self {
        let peer = match from {
            End::Client(client) => peer(1, 40_000 + client as u16, false),
            End::Node { host, destination } => {
                let is_controller = !matches!(destination, Destination::Broker { .. });
                peer(host as u8 + 1, 50_000, is_controller)
            }
            End::World | End::Balancing | End::Election | End::Outside => peer(1, 1, false),
        };
        Self {
            host,
            from,
            is_open: true,
            last_arrival_ns: 0,
            last_sent_ns: 0,
            arriving: 0,
            look_at: None,
            peer,
            inbox: VecDeque::new(),
            pipeline: Pipeline::default(),
            deadline: None,
            flag: Arc::default(),
            hung: None,
            waits_since: None,
        }
    }

    /// Receives a frame with its size.
    pub(crate) fn receive(&mut self, frame: Vec<u8>) {
        self.inbox.push_back(frame);
        self.arriving = self.arriving.saturating_sub(1);
    }

    /// Drops all unanswered requests.
    pub(crate) fn forget(&mut self) {
        self.inbox.clear();
        (self.pipeline, self.deadline) = (Pipeline::default(), None);
        (self.hung, self.waits_since) = (None, None);
    }

    pub(crate) fn has_pending_response(&self) -> bool {
        !self.pipeline.is_empty()
    }

    /// Whether the driver has to close it, so that its client turns to the new leaders.
    fn is_abandoned(&self, host: &Host, now: Now) -> bool {
        let is_follower = self.peer.is_follower.get();
        let before = host.node.as_ref().and_then(|node| node.impairments.abandons_before(now.mono, is_follower));
        !self.peer.is_controller_listener && self.waits_since.zip(before).is_some_and(|(since, before)| since <= before)
    }

    /// Whether the other end is gone and nothing is left to do.
    fn is_finished(&self) -> bool {
        !self.is_open && self.arriving == 0 && self.inbox.is_empty() && self.pipeline.is_empty()
    }

    /// Whether [`step`](Self::step) would do nothing.
    fn is_idle(&self, now: Now) -> bool {
        let is_due = || self.deadline.is_some_and(|deadline| deadline <= now.mono);
        let is_waiting = self.inbox.is_empty() && self.pipeline.close_reason().is_none();
        is_waiting && !self.flag.0.load(Ordering::Relaxed) && !is_due()
    }

    /// Handles requests and pending responses as far as possible. Returns the responses that are ready, in order.
    ///
    /// # Errors
    /// The node closes the connection. Contains the reason.
    pub(crate) fn step(&mut self, node: &Node, now: Now) -> Result<Vec<Vec<u8>>, String> {
        let mut answers = Vec::new();
        loop {
            let is_due = self.pipeline.deadline().is_some_and(|deadline| deadline <= now.mono);
            if self.flag.0.swap(false, Ordering::Relaxed) || is_due {
                let waker = Waker::from(Arc::clone(&self.flag));
                self.pipeline.poll(now, &waker)?;
            }
            while let Some(response) = self.pipeline.pop() {
                answers.push(response.into_bytes().map_err(|error| error.to_string())?);
            }
            if let Some(frame) = self.inbox.front().filter(|frame| self.pipeline.may_start(&frame[FRAME_SIZE_LEN..])) {
                self.pipeline
                    .mute(throttled_until(node, &mut self.peer, &frame[FRAME_SIZE_LEN..], now).unwrap_or_default());
            }
            let next = self.inbox.pop_front_if(|frame| self.pipeline.may_start(&frame[FRAME_SIZE_LEN..]));
            let Some(frame) = next else { break };
            if has_expired(&frame[FRAME_SIZE_LEN..], || !self.is_open) {
                self.inbox.clear();
                break;
            }
            self.pipeline.push(dispatch(node, &self.peer, &frame[FRAME_SIZE_LEN..], now));
            self.pipeline.mute(self.peer.take_muted_until());
            // Poll a pending response at least once, so that it has a waker.
            self.flag.0.store(true, Ordering::Relaxed);
        }
        self.deadline = self.pipeline.deadline();
        match self.pipeline.close_reason() {
            Some(reason) if answers.is_empty() && self.pipeline.is_empty() => Err(reason.to_owned()),
            _ => Ok(answers),
        }
    }
}

/// The address of a client or node, and the listener to which it connects.
fn peer(host: u8, port: u16, is_controller: bool) -> Peer {
    let listener = if is_controller { "CONTROLLER" } else { "PLAINTEXT" };
    Peer::new(SocketAddr::from((Ipv4Addr::new(127, 0, 0, host), port)), listener.into(), is_controller)
}

impl World {
    /// The time that the next frame needs between an end and a host.
    pub(crate) fn latency_ns(&mut self, end: End, host: usize) -> u64 {
        let rng = self.latencies.entry((end, host)).or_insert_with(|| match end {
            End::Client(client) => {
                self.streams.stream(format_args!("{} to {host}", self.clients[client].client.name()))
            }
            _ => self.streams.stream(format_args!("{end:?} to {host}")),
        });
        rng.u64(..=self.plan.latency_us) * 1000
    }

    fn latency_of(&mut self, connection: u64) -> u64 {
        let ends = self.connections.get(&connection).map(|connection| (connection.from, connection.host));
        ends.map_or(0, |(end, host)| self.latency_ns(end, host))
    }

    /// Collects the responses that are ready on all connections, each with the connection's id.
    pub(crate) fn answer(&mut self) -> Result<Vec<(u64, Vec<u8>)>, String> {
        let (mut outgoing, mut closed, mut looks) = (Vec::new(), Vec::new(), Vec::new());
        for (&id, connection) in &mut self.connections {
            let host = &mut self.hosts[connection.host];
            let now = host.now(self.time_ns);
            if host.is_paused || host.node.is_none() {
                continue;
            }
            if host.has_stalled && connection.is_abandoned(host, now) {
                closed.push((id, "a request was waiting for a stalled disk".to_owned()));
                continue;
            }
            if connection.hung.is_some() && host.stall.is_some() {
                continue;
            }
            outgoing.extend(connection.hung.take().into_iter().flatten().map(|frame| (id, frame)));
            if !connection.is_idle(now) {
                match connection.from {
                    End::Node { destination: Destination::Broker { .. }, .. } => host.acts(),
                    End::Node { .. } => host.acts_in_quorum(),
                    _ => host.acts(),
                }
                let Some(node) = host.node.clone() else { continue };
                match host.may_hang(|host| collect_marks(&mut host.marks, || connection.step(&node, now))) {
                    (Ok(answers), true) => connection.hung = Some(answers),
                    (Ok(answers), false) => {
                        connection.waits_since.take_if(|_| !answers.is_empty());
                        outgoing.extend(answers.into_iter().map(|frame| (id, frame)));
                    }
                    (Err(reason), _) => closed.push((id, reason)),
                }
            }
            let is_waiting = connection.hung.is_some() || connection.has_pending_response();
            connection.waits_since = is_waiting.then(|| connection.waits_since.unwrap_or(now.mono));
            if let Some(deadline) = connection.deadline
                && connection.look_at.is_none_or(|at| deadline < at)
            {
                connection.look_at = Some(deadline);
                looks.push((host.time_ns(deadline), id));
            }
        }
        for (at, connection) in looks {
            self.at(at.max(self.time_ns), Event::Look { connection });
        }
        for (id, reason) in closed {
            let Some(connection) = self.connections.get_mut(&id) else { continue };
            let host = &self.hosts[connection.host];
            if host.a_disk_failed || host.is_full || host.has_stalled || self.history.the_store_failed {
                // A disk has failed or stalled, or has no space for the controller's decisions.
                connection.is_open = false;
                connection.forget();
                let to = connection.from;
                self.note(format_args!("#{id} is closed: {reason}"));
                self.after(0, Event::Lost { connection: id, to });
            } else if host.is_dead().is_none() {
                return Err(format!("the node closes connection {id}: {reason}"));
            }
        }
        self.connections.retain(|_, connection| !connection.is_finished());
        Ok(outgoing)
    }

    /// Sends a response from a node.
    pub(crate) fn send_answer(&mut self, id: u64, frame: Vec<u8>) {
        let latency = self.latency_of(id).min(WIRE_NS / 2);
        let Some(connection) = self.connections.get_mut(&id) else { return };
        if !connection.is_open {
            return;
        }
        let at = connection.last_arrival_ns.max(self.time_ns + latency);
        connection.last_arrival_ns = at;
        let to = connection.from;
        self.at(at, Event::Answer { connection: id, to, frame });
    }

    /// Connects a client to a node, if that is up.
    pub(crate) fn connect(&mut self, client: usize, host: usize) {
        let node = self.hosts[host].id();
        if self.hosts[host].node.as_ref().is_none_or(|node| !node.is_up()) {
            return self.tell(client, Input::Lost(node));
        }
        self.next_connection += 1;
        let id = self.next_connection;
        let mut connection = Connection::new(host, End::Client(client));
        if let Some(user) = self.clients[client].client.user() {
            connection.peer = connection.peer.with_principal(Principal::user(user));
        }
        self.connections.insert(id, connection);
        self.clients[client].connections.insert(host, id);
        let name = self.clients[client].client.name().to_owned();
        self.note(format_args!("{name} is connected to host {host}, #{id}"));
        self.tell(client, Input::Connected(node));
    }

    /// Delivers a response.
    pub(crate) fn arrive(&mut self, connection: u64, to: End, frame: Vec<u8>) {
        match to {
            End::Client(client) => {
                if let Some(host) = self.clients[client].connected_to(connection) {
                    self.tell(client, Input::Answer(self.hosts[host].id(), frame));
                }
            }
            End::Node { host, destination } => self.response_arrived(host, destination, connection, frame),
            End::World => self.voter_left(connection, &frame),
            End::Outside => self.border.responses.push((connection, Some(frame))),
            End::Balancing => self.balancing_answered(connection),
            End::Election => drop(self.connections.remove(&connection)),
        }
    }

    /// Ends a connection, and informs the end that made it.
    pub(crate) fn lose(&mut self, connection: u64, to: End) {
        match to {
            End::Client(client) => {
                if let Some(host) = self.clients[client].connected_to(connection) {
                    self.note(format_args!("#{connection} is lost"));
                    self.clients[client].connections.remove(&host);
                    self.tell(client, Input::Lost(self.hosts[host].id()));
                }
            }
            End::Node { host, destination } => self.link_lost(host, destination, connection, NoResponse::Disconnected),
            End::World => {}
            End::Outside => self.border.responses.push((connection, None)),
            End::Balancing => self.balancing_answered(connection),
            End::Election => drop(self.connections.remove(&connection)),
        }
    }

    /// Passes an event to a client, and carries out its actions.
    pub(crate) fn tell(&mut self, client: usize, input: Input) {
        let mut outputs = Vec::new();
        let one = &mut self.clients[client];
        let is_calm = self.work.needs_calm();
        let rests = is_calm && one.client.may_rest();
        let mut cx = Cx {
            now: true_time(self.time_ns),
            rng: &mut one.rng,
            history: &mut self.history,
            is_ending: self.is_ending || rests,
            is_calm,
            nodes: &self.nodes,
            image: self.checks.newest_image().map(|image| &**image),
            trace: &mut self.trace,
            at_ns: self.time_ns,
            outputs: &mut outputs,
        };
        one.client.on(input, &mut cx);
        for output in outputs {
            match output {
                // A client reconnects only after everything in flight has arrived.
                Output::Connect { to, after_us } => {
                    self.after(WIRE_NS + after_us * 1000, Event::Connect { client, host: host_of(to) });
                }
                Output::Wake { after_us } => self.after(after_us * 1000, Event::Wake { client }),
                Output::Retry { after_us } => self.after(after_us * 1000, Event::Retry { client }),
                Output::Send { to, frame } => {
                    let connection = self.clients[client].connections.get(&host_of(to)).copied();
                    self.send_request(connection.unwrap_or_default(), frame);
                }
            }
        }
    }

    /// Sends a request. Nothing arrives over a broken connection any more: earlier requests may be lost, and TCP never
    /// leaves a gap.
    pub(crate) fn send_request(&mut self, id: u64, frame: Vec<u8>) {
        let latency = self.latency_of(id);
        let Some(connection) = self.connections.get_mut(&id).filter(|connection| connection.is_open) else { return };
        let at = connection.last_sent_ns.max(self.time_ns + latency);
        connection.last_sent_ns = at;
        connection.arriving += usize::from(matches!(connection.from, End::Node { .. }));
        self.at(at, Event::Request { connection: id, frame });
    }
}
