//! Connections from brokers to the source of their mirror, which is always the other cluster.
//!
//! As in `server::net::peers`, a connection that ends is never reopened. A cut link or a host without power is silent:
//! frames wait, until the broker gives up and drops the connection.

use std::{collections::VecDeque, sync::Arc, task::Waker};

use protocol::{
    api::FRAME_SIZE_LEN,
    sorted::SortedMap,
    status::{MirrorFault, MirrorFaultKind},
};
use server_common::{NoResponse, NodeApiVersions, OutgoingRequest, RawResponse, SourceEndpoint, SourceId};

use super::{A, B, Event, MS, Regions, Side, other};
use crate::plan::NODES_MAX;

const RETRY_NS: u64 = 300 * MS;

/// What leaves a world during an event.
#[derive(Debug, Default)]
pub(crate) struct Border {
    /// Requests to a source, with the host that sends them.
    pub(crate) requests: Vec<(usize, SourceId, OutgoingRequest)>,
    /// Responses on connections from outside; `None` if the connection has ended.
    pub(crate) responses: Vec<(u64, Option<Vec<u8>>)>,
    /// For how long faults cut the links between the clusters.
    pub(crate) cuts: Vec<u64>,
}

/// The mirror's end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LinkId {
    side: Side,
    host: usize,
    life: u64,
    source: SourceId,
}

struct Link {
    endpoint: Arc<SourceEndpoint>,
    /// The source's host.
    to: usize,
    /// The connection in the source's world, once it is open.
    connection: Option<u64>,
    unsent: VecDeque<OutgoingRequest>,
    /// Correlation IDs and versions.
    in_flight: VecDeque<(i32, i16)>,
    undelivered: VecDeque<Option<Vec<u8>>>,
    is_retrying: bool,
}

#[derive(Default)]
pub(super) struct Links {
    open: SortedMap<LinkId, Link>,
    /// Until when nothing passes between a host of A and a host of B.
    cut_until_ns: [[u64; NODES_MAX as usize]; NODES_MAX as usize],
}

impl Links {
    pub(super) fn heal(&mut self) {
        self.cut_until_ns = Default::default();
    }
}

impl Regions {
    /// Cuts all links between the clusters, or those between some of their hosts.
    fn cut_links(&mut self, for_ns: u64) {
        let (until_ns, is_total) = (self.time_ns + for_ns, self.rng.bool());
        for cut in self.links.cut_until_ns.iter_mut().flatten().filter(|_| is_total || self.rng.bool()) {
            *cut = until_ns.max(*cut);
        }
        self.count(B, "links cut between the clusters");
    }

    /// Carries what has left a world during its last event.
    pub(super) fn cross_border(&mut self, side: Side) {
        let Border { requests, responses, cuts } = std::mem::take(&mut self.clusters[side].world.border);
        cuts.into_iter().for_each(|for_ns| self.cut_links(for_ns));
        for (connection, frame) in responses {
            let mut links = self.links.open.iter();
            match links.find(|(id, link)| id.side != side && link.connection == Some(connection)) {
                Some((&id, _)) => self.after(self.scenario.round_trip_ns, Event::Arrival(id, frame)),
                None => self.end_call(side, connection, frame),
            }
        }
        for (host, source, request) in requests {
            self.close_abandoned(side);
            self.send(LinkId { side, host, life: self.clusters[side].world.hosts[host].life, source }, request);
        }
    }

    fn close_abandoned(&mut self, side: Side) {
        let hosts = &self.clusters[side].world.hosts;
        let links = self.links.open.iter().filter(|(id, link)| {
            id.side == side && (hosts[id.host].life != id.life || link.endpoint.poll_released(Waker::noop()).is_ready())
        });
        for id in links.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.close(id, NoResponse::Disconnected);
        }
    }

    fn send(&mut self, id: LinkId, request: OutgoingRequest) {
        if !self.links.open.contains_key(&id) {
            let Some(node) = &self.clusters[id.side].world.hosts[id.host].node else { return };
            let Some(endpoint) = node.outbox.source(id.source) else {
                node.outbox.close_source(id.source);
                return self.respond(id, request.correlation_id, Err(NoResponse::Disconnected));
            };
            let number = endpoint.host.strip_prefix("127.0.0.").and_then(|number| number.parse::<usize>().ok());
            let link = Link {
                to: number.expect("an address of the simulator") - 1,
                endpoint,
                connection: None,
                unsent: VecDeque::new(),
                in_flight: VecDeque::new(),
                undelivered: VecDeque::new(),
                is_retrying: false,
            };
            self.links.open.insert(id, link);
        }
        if let Some(link) = self.links.open.get_mut(&id) {
            link.unsent.push_back(request);
        }
        self.transmit(id);
    }

    pub(super) fn arrive(&mut self, id: LinkId, frame: Option<Vec<u8>>) {
        if let Some(link) = self.links.open.get_mut(&id) {
            link.undelivered.push_back(frame);
            self.transmit(id);
        }
    }

    pub(super) fn retry(&mut self, id: LinkId) {
        self.close_abandoned(id.side);
        if let Some(link) = self.links.open.get_mut(&id) {
            link.is_retrying = false;
            self.transmit(id);
        }
    }

    /// Moves the waiting frames in both directions, unless the link is blocked.
    fn transmit(&mut self, id: LinkId) {
        let Some(link) = self.links.open.get_mut(&id) else { return };
        let source = &mut self.clusters[other(id.side)].world;
        source.time_ns = self.time_ns;
        let (in_a, in_b) = if id.side == A { (id.host, link.to) } else { (link.to, id.host) };
        if self.links.cut_until_ns[in_a][in_b] > self.time_ns || source.hosts[link.to].is_off {
            if !std::mem::replace(&mut link.is_retrying, true) {
                self.after(RETRY_NS, Event::Retry(id));
            }
            return;
        }
        let Some(connection) = link.connection.or_else(|| source.accept(link.to)) else {
            return self.close(id, NoResponse::Refused);
        };
        if link.connection.replace(connection).is_none() {
            source.note(format_args!("the mirror on host {} is connected to host {}, #{connection}", id.host, link.to));
        }
        for request in link.unsent.drain(..) {
            let (frame, version) = request.frame(NodeApiVersions::own()).expect("both clusters run the same release");
            link.in_flight.push_back((request.correlation_id, version));
            source.send_request(connection, frame);
        }
        while let Some(link) = self.links.open.get_mut(&id)
            && let Some(frame) = link.undelivered.pop_front()
        {
            let Some(frame) = frame else { return self.close(id, NoResponse::Disconnected) };
            let (correlation_id, version) = link.in_flight.pop_front().expect("a response has a request");
            self.respond(id, correlation_id, Ok(RawResponse::new(frame, FRAME_SIZE_LEN, version)));
        }
    }

    fn close(&mut self, id: LinkId, why: NoResponse) {
        let Some(link) = self.links.open.remove(&id) else { return };
        if let Some(connection) = link.connection {
            self.world(other(id.side)).hang_up(connection);
        }
        link.endpoint.fail(MirrorFault { kind: MirrorFaultKind::Unreachable, detail: why.to_string() });
        let unsent = link.unsent.iter().map(|request| request.correlation_id);
        for correlation_id in link.in_flight.iter().map(|(correlation_id, _)| *correlation_id).chain(unsent) {
            self.respond(id, correlation_id, Err(why));
        }
        let host = &self.clusters[id.side].world.hosts[id.host];
        if let Some(node) = host.node.as_ref().filter(|_| host.life == id.life) {
            node.outbox.close_source(id.source);
        }
    }

    fn respond(&mut self, id: LinkId, correlation_id: i32, response: Result<RawResponse, NoResponse>) {
        let host = &mut self.clusters[id.side].world.hosts[id.host];
        if let Some(node) = host.node.as_ref().filter(|_| host.life == id.life) {
            node.outbox.complete(correlation_id, response);
            host.acts();
            self.wake(id.side);
        }
    }
}
