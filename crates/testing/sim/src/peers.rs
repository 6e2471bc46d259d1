//! Requests between nodes: takes them from each node's [`Outbox`], and sends them over one
//! [`Link`] for each [`Destination`], as `server::net::peers` does.
//!
//! The way between two hosts can be [cut](World::cut), separately for each direction. As with TCP, that loses no frame:
//! frames arrive once the way is restored, unless the connection has ended by then. Frames on an old connection may
//! arrive after those on the next one.

use std::{collections::VecDeque, sync::Arc};

use protocol::{api::FRAME_SIZE_LEN, types::Monotonic};
use server_common::{Destination, NoResponse, NodeApiVersions, Outbox, OutgoingRequest, RawResponse};

use crate::{
    host::{Look, host_of},
    outcome::Violation,
    wires::{Connection, End},
    world::{Event, World},
};

/// The most requests in flight on one connection.
const UNDER_WAY_MAX: usize = 5;

/// How many times a node calls a silent host, once a second, before it gives up.
const CALLS: u8 = 10;

const SECOND_NS: u64 = 1_000_000_000;

/// A node's end of the connection to a destination.
#[derive(Debug, Default)]
pub(crate) struct Link {
    connection: Option<u64>,
    is_calling: bool,
    /// Failed attempts to connect in a row.
    failures: u32,
    waiting: VecDeque<OutgoingRequest>,
    /// Requests in flight, as correlation ids, versions and deadlines.
    under_way: VecDeque<(i32, i16, Monotonic)>,
    /// Whether an event is scheduled for the next deadline.
    is_watched: bool,
}

impl World {
    /// A node's outbox, for a caller that may put a response into it. That only wakes a worker.
    fn outbox(&mut self, host: usize) -> Option<Arc<Outbox>> {
        self.hosts[host].acts_in_quorum();
        self.hosts[host].node.as_ref().map(|node| Arc::clone(&node.outbox))
    }

    /// The host behind a destination, if its address is known.
    fn other_end(&self, host: usize, destination: Destination) -> Option<usize> {
        let (address, _) = self.hosts[host].node.as_ref()?.address_of(destination)?;
        address.strip_prefix("127.0.0.")?.parse::<usize>().ok()?.checked_sub(1).filter(|to| *to < self.hosts.len())
    }

    /// Sends the requests from all outboxes.
    pub(crate) fn post_letters(&mut self) {
        for host in 0..self.hosts.len() {
            if self.hosts[host].is_paused || !self.hosts[host].has_changed_since(Look::Post) {
                continue;
            }
            let Some(outbox) = self.hosts[host].node.as_ref().map(|node| Arc::clone(&node.outbox)) else { continue };
            while let Some((destination, outgoing)) = outbox.take_any() {
                if let Destination::Source(id) = destination {
                    self.border.requests.push((host, id, outgoing));
                    continue;
                }
                self.links.entry((host, destination)).or_default().waiting.push_back(outgoing);
                self.write(host, destination);
            }
        }
    }

    /// Sends the requests that wait for a destination, or connects first.
    fn write(&mut self, host: usize, destination: Destination) {
        let (Some(outbox), now) = (self.outbox(host), self.hosts[host].now(self.time_ns).mono) else { return };
        while let Some(link) = self.links.get_mut(&(host, destination)) {
            if let Some(late) = link.waiting.pop_front_if(|outgoing| outgoing.deadline <= now) {
                outbox.complete(late.correlation_id, Err(NoResponse::TimedOut));
                continue;
            }
            if link.waiting.is_empty() || link.under_way.len() >= UNDER_WAY_MAX {
                return;
            }
            let Some(connection) = link.connection else {
                if !std::mem::replace(&mut link.is_calling, true) {
                    let backoff = if link.failures == 0 { 0 } else { 10_000_000 << link.failures.min(5) };
                    let (life, after) =
                        (self.hosts[host].life, backoff + self.latency_ns(End::Node { host, destination }, host));
                    self.after(after, Event::Call { host, life, destination, calls: 0 });
                }
                return;
            };
            let Some(outgoing) = link.waiting.pop_front() else { return };
            match outgoing.frame(NodeApiVersions::own()) {
                Ok((frame, version)) => {
                    link.under_way.push_back((outgoing.correlation_id, version, outgoing.deadline));
                    self.send_request(connection, frame);
                    self.watch(host, destination);
                }
                Err(unsupported) => outbox.complete(outgoing.correlation_id, Err(unsupported)),
            }
        }
    }

    /// Schedules an event for the deadline of the oldest request in flight.
    fn watch(&mut self, host: usize, destination: Destination) {
        let Some(link) = self.links.get_mut(&(host, destination)).filter(|link| !link.is_watched) else { return };
        let Some((.., deadline)) = link.under_way.front() else { return };
        link.is_watched = true;
        let (life, at) = (self.hosts[host].life, self.hosts[host].time_ns(*deadline));
        self.at(at.max(self.time_ns), Event::Deadline { host, life, destination });
    }

    /// Tries to connect a node to a destination.
    pub(crate) fn call(&mut self, host: usize, destination: Destination, calls: u8) {
        let Some(to) = self.other_end(host, destination) else {
            return self.cannot_reach(host, destination, NoResponse::Disconnected);
        };
        if self.hosts[to].is_off || self.is_cut(host, to) || self.is_cut(to, host) || self.is_blocked(host, destination)
        {
            if calls == CALLS {
                return self.cannot_reach(host, destination, NoResponse::Disconnected);
            }
            let life = self.hosts[host].life;
            return self.after(SECOND_NS, Event::Call { host, life, destination, calls: calls + 1 });
        }
        let is_for_brokers = matches!(destination, Destination::Broker { .. });
        if self.hosts[to].node.as_ref().is_none_or(|node| is_for_brokers && !node.is_up()) {
            return self.cannot_reach(host, destination, NoResponse::Refused);
        }
        self.next_connection += 1;
        let id = self.next_connection;
        self.connections.insert(id, Connection::new(to, End::Node { host, destination }));
        self.note(format_args!("host {host} is connected to {destination}, #{id}"));
        if let Some(link) = self.links.get_mut(&(host, destination)) {
            (link.connection, link.is_calling, link.failures) = (Some(id), false, 0);
        }
        self.write(host, destination);
    }

    fn cannot_reach(&mut self, host: usize, destination: Destination, why: NoResponse) {
        self.note(format_args!("host {host} cannot reach {destination}: {why}"));
        let (Some(outbox), Some(link)) = (self.outbox(host), self.links.get_mut(&(host, destination))) else { return };
        (link.is_calling, link.failures) = (false, link.failures + 1);
        if let Some(outgoing) = link.waiting.pop_front() {
            outbox.complete(outgoing.correlation_id, Err(why));
        }
        self.write(host, destination);
    }

    /// Delivers a response from another node.
    pub(crate) fn response_arrived(&mut self, host: usize, destination: Destination, connection: u64, frame: Vec<u8>) {
        let Some(outbox) = self.outbox(host) else { return };
        let Some(link) = self.links.get_mut(&(host, destination)).filter(|link| link.connection == Some(connection))
        else {
            return;
        };
        let answered = frame[FRAME_SIZE_LEN..].first_chunk().map(|id| i32::from_be_bytes(*id));
        match link.under_way.pop_front() {
            Some((id, version, _)) if answered == Some(id) => {
                let frame = self.strip_tagged_fields(destination, frame, version);
                outbox.complete(id, Ok(RawResponse::new(frame, FRAME_SIZE_LEN, version)));
            }
            other => self.history.violated(format!("#{connection}: answer {answered:?} where {other:?} was due")),
        }
        self.write(host, destination);
    }

    /// Ends a node's connection, and fails the requests in flight.
    pub(crate) fn link_lost(&mut self, host: usize, destination: Destination, connection: u64, why: NoResponse) {
        let Some(outbox) = self.outbox(host) else { return };
        let Some(link) = self.links.get_mut(&(host, destination)).filter(|link| link.connection == Some(connection))
        else {
            return;
        };
        link.connection = None;
        for (id, ..) in std::mem::take(&mut link.under_way) {
            outbox.complete(id, Err(why));
        }
        if let Some(connection) = self.connections.get_mut(&connection) {
            connection.is_open = false;
        }
        self.note(format_args!("#{connection} is over for host {host}: {why}"));
        self.write(host, destination);
    }

    /// Gives up the connection if its oldest request is past its deadline.
    pub(crate) fn look_at_deadline(&mut self, host: usize, destination: Destination) {
        let now = self.hosts[host].now(self.time_ns).mono;
        let Some(link) = self.links.get_mut(&(host, destination)) else { return };
        link.is_watched = false;
        match (link.under_way.front(), link.connection) {
            (Some((.., deadline)), Some(connection)) if *deadline <= now => {
                self.link_lost(host, destination, connection, NoResponse::TimedOut);
            }
            _ => self.watch(host, destination),
        }
    }

    /// Drops the connections of a node that is gone. Its requests in flight may still arrive, but no response reaches
    /// it.
    pub(crate) fn forget_links(&mut self, host: usize) {
        self.links.retain(|(from, _), _| *from != host);
        let own = |connection: &Connection| matches!(connection.from, End::Node { host: from, .. } if from == host);
        let own =
            self.connections.iter().filter(|(_, connection)| own(connection)).map(|(id, _)| *id).collect::<Vec<_>>();
        for id in own {
            if self.hosts[host].rng.bool() {
                drop(self.take_events(|event| matches!(event, Event::Request { connection, .. } if *connection == id)));
                self.connections.get_mut(&id).into_iter().for_each(|connection| connection.arriving = 0);
            }
            self.connections.get_mut(&id).into_iter().for_each(|connection| connection.is_open = false);
        }
    }

    /// Resets old connections to a host that has its power back, because the host does not know them.
    pub(crate) fn reset_links(&mut self, host: usize) {
        let links =
            self.links.iter().filter_map(|((from, destination), link)| Some((*from, *destination, link.connection?)));
        let lost = links.filter(|(.., id)| !self.connections.contains_key(id)).collect::<Vec<_>>();
        for (from, destination, connection) in lost {
            if self.other_end(from, destination) == Some(host) {
                let after = self.latency_ns(End::Node { host: from, destination }, host);
                self.after(after, Event::Lost { connection, to: End::Node { host: from, destination } });
            }
        }
    }

    /// Whether frames from one host to another are held up.
    fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cuts.contains(&(from, to))
    }

    /// Whether a host's connection leads to a blocked listener.
    fn is_blocked(&self, host: usize, destination: Destination) -> bool {
        let Destination::Broker { id, .. } = destination else { return false };
        host_of(id) != host && self.blocked_listeners.contains(&host_of(id))
    }

    /// Holds up all frames from one host to another for a while.
    pub(crate) fn cut(&mut self, from: usize, to: usize, for_ns: u64) {
        if self.cuts.insert((from, to)) {
            self.note(format_args!("nothing gets from host {from} to host {to}"));
            self.count("ways cut between two hosts");
            self.after(for_ns, Event::Mend { from, to });
        }
    }

    /// Restores the way from one host to another, and delivers the held-up frames in order.
    pub(crate) fn mend(&mut self, from: usize, to: usize) -> Result<(), Violation> {
        if self.cuts.remove(&(from, to)) {
            self.note(format_args!("host {from} reaches host {to} again"));
            self.release_held()?;
        }
        Ok(())
    }

    /// Delivers the held-up frames whose way is free now.
    pub(crate) fn release_held(&mut self) -> Result<(), Violation> {
        std::mem::take(&mut self.held).into_iter().try_for_each(|event| self.pass(event))
    }

    /// Whether an event cannot happen now, because the way between its hosts is cut.
    pub(crate) fn is_held_up(&self, event: &Event) -> bool {
        match event {
            Event::Request { connection, .. } => self.connections.get(connection).is_some_and(|connection| {
                let End::Node { host, destination } = connection.from else { return false };
                self.is_cut(host, connection.host) || self.is_blocked(host, destination)
            }),
            Event::Answer { to: End::Node { host, destination }, .. }
            | Event::Lost { to: End::Node { host, destination }, .. } => {
                self.other_end(*host, *destination).is_some_and(|from| self.is_cut(from, *host))
                    || self.is_blocked(*host, *destination)
            }
            _ => false,
        }
    }
}
