//! A client's connections, one to each node that it needs, and what it knows about partition leaders.
//!
//! A connection is made when there is something to send, and again after it is lost. Responses arrive in the order of
//! the requests. The client asks any node for the leaders: at the start, after losing a connection, and after an error
//! from a node that does not lead.
//!
//! Source: Kafka `NetworkClient`, `Metadata`.

use std::collections::VecDeque;

use protocol::{
    Encode,
    api::{self, FRAME_SIZE_LEN, Request},
    messages::metadata::MetadataRequest,
    sorted::SortedMap,
    types::{BrokerId, LeaderEpoch, Monotonic, Str, Uuid},
};

use super::{Cx, Input, Output};
use crate::history::History;

/// The version of Metadata requests.
const METADATA: i16 = 12;

/// The longest wait before a retry: Kafka's `retry.backoff.ms`.
const BACKOFF_US: u64 = 100_000;

/// The result of an event for the client.
#[derive(Debug)]
pub(crate) enum Heard<T> {
    /// Nothing in particular, but a request that was impossible before may be possible now.
    Nothing,
    /// The metadata arrived: leaders may have changed.
    Leaders,
    /// A response, without its size, and what the client kept of the request.
    Answer(BrokerId, T, Vec<u8>),
    /// A lost connection, and what the client kept of its requests in flight, oldest first.
    Lost(BrokerId, Vec<T>),
}

#[derive(Debug)]
struct Link<T> {
    is_up: bool,
    next: i32,
    /// Correlation ids, and what the client kept of each request. `None` for requests that [`Links`] sent by itself.
    under_way: VecDeque<(i32, Option<T>)>,
}

/// A client's connections. `T` is what the client keeps of each request.
#[derive(Debug)]
pub(crate) struct Links<T> {
    name: String,
    links: SortedMap<BrokerId, Link<T>>,
    /// Failed attempts to connect in a row, by node.
    failures: SortedMap<BrokerId, u32>,
    leaders: SortedMap<(Uuid, i32), (LeaderEpoch, Option<BrokerId>)>,
    /// When to ask for the leaders again, if there is a reason to.
    ask_at: Option<Monotonic>,
    is_asking: bool,
    /// Whether the client waits for a timer before its next request.
    is_pausing: bool,
}

impl<T> Links<T> {
    /// Starts without connections. `name` is the client id.
    #[must_use]
    pub(crate) fn new(name: String) -> Self {
        Self {
            name,
            links: SortedMap::new(),
            failures: SortedMap::new(),
            leaders: SortedMap::new(),
            ask_at: Some(Monotonic::default()),
            is_asking: false,
            is_pausing: false,
        }
    }

    /// The client id.
    #[must_use]
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// The number of the client's requests in flight to all nodes.
    #[must_use]
    pub(crate) fn under_way(&self) -> usize {
        self.links.values().map(Link::own).sum()
    }

    /// The number of the client's requests in flight to one node.
    #[must_use]
    pub(crate) fn under_way_to(&self, node: BrokerId) -> usize {
        self.links.get(&node).map_or(0, Link::own)
    }

    /// Holds back the client's requests for up to `most_us`. A timer then wakes the client.
    pub(crate) fn pause(&mut self, cx: &mut Cx<'_>, most_us: u64) {
        self.is_pausing = true;
        let after = cx.rng.u64(1..=most_us);
        cx.wake(after);
    }

    /// Whether a client that sends one request at a time may send the next one.
    #[must_use]
    pub(crate) fn is_free(&self) -> bool {
        !self.is_pausing && self.under_way() == 0
    }

    /// Whether any connection is up.
    #[must_use]
    pub(crate) fn is_any_up(&self) -> bool {
        self.links.values().any(|link| link.is_up)
    }

    /// The leader of a partition, as far as the client knows. `topic` is an index of the history's topics. If there is
    /// no leader, the client will ask again.
    pub(crate) fn leader(&mut self, cx: &mut Cx<'_>, topic: usize, partition: usize) -> Option<BrokerId> {
        let known = self.leaders.get(&(cx.history.topics[topic].id, partition as i32));
        let leader = known.and_then(|(_, leader)| *leader);
        if leader.is_none() {
            self.doubt(cx);
        }
        leader
    }

    /// The epoch of the leader that [`leader`](Self::leader) returns.
    #[must_use]
    pub(crate) fn epoch(&self, history: &History, topic: usize, partition: usize) -> LeaderEpoch {
        let known = self.leaders.get(&(history.topics[topic].id, partition as i32));
        known.map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
    }

    /// Notes that the known leaders may be outdated: the client asks again a little later.
    pub(crate) fn doubt(&mut self, cx: &mut Cx<'_>) {
        if self.ask_at.is_none() && !self.is_asking {
            let after_us = cx.rng.u64(1..=BACKOFF_US);
            self.ask_at = Some(Monotonic(cx.now.mono.0 + after_us * 1000));
            cx.outputs.push(Output::Retry { after_us });
        }
    }

    /// Whether there is a connection to a node. If not, begins to connect.
    pub(crate) fn reach(&mut self, cx: &mut Cx<'_>, node: BrokerId) -> bool {
        if let Some(link) = self.links.get(&node) {
            return link.is_up;
        }
        self.links.insert(node, Link { is_up: false, next: 0, under_way: VecDeque::new() });
        let failures = self.failures.get(&node).copied().unwrap_or_default();
        let after_us = cx.rng.u64(..20_000) << failures.min(5);
        cx.outputs.push(Output::Connect { to: node, after_us });
        false
    }

    /// Any connected node. If there is none, begins to connect to one.
    pub(crate) fn anybody(&mut self, cx: &mut Cx<'_>) -> Option<BrokerId> {
        let up = self.links.iter().filter(|(_, link)| link.is_up).map(|(node, _)| *node).collect::<Vec<_>>();
        if !up.is_empty() {
            return Some(up[cx.rng.usize(..up.len())]);
        }
        if self.links.is_empty() {
            let node = cx.nodes[cx.rng.usize(..cx.nodes.len())];
            self.reach(cx, node);
        }
        None
    }

    /// Sends a request over an existing connection.
    ///
    /// # Panics
    /// If the version cannot encode the request, or there is no connection.
    pub(crate) fn send<'r, R: Request<'r> + Encode>(
        &mut self,
        cx: &mut Cx<'_>,
        to: BrokerId,
        request: &R,
        version: i16,
        kept: T,
    ) {
        self.post(cx, to, request, version, Some(kept));
    }

    fn post<'r, R: Request<'r> + Encode>(
        &mut self,
        cx: &mut Cx<'_>,
        to: BrokerId,
        request: &R,
        version: i16,
        kept: Option<T>,
    ) {
        let link = self.links.get_mut(&to).filter(|link| link.is_up).expect("a client sends what it can");
        let frame = api::request_frame(request, version, link.next, Some(Str::from(&self.name)));
        cx.outputs.push(Output::Send { to, frame: frame.expect("a client sends what its version can hold") });
        link.under_way.push_back((link.next, kept));
        link.next += 1;
    }

    /// Handles an event, and asks for the leaders if necessary.
    pub(crate) fn on(&mut self, input: Input, cx: &mut Cx<'_>) -> Heard<T> {
        let heard = self.hear(input, cx);
        if self.ask_at.is_some_and(|at| at <= cx.now.mono)
            && let Some(node) = self.anybody(cx)
        {
            (self.ask_at, self.is_asking) = (None, true);
            self.post(cx, node, &MetadataRequest { topics: None, ..Default::default() }, METADATA, None);
        }
        heard
    }

    fn hear(&mut self, input: Input, cx: &mut Cx<'_>) -> Heard<T> {
        match input {
            Input::Retry => Heard::Nothing,
            Input::Timer => {
                self.is_pausing = false;
                Heard::Nothing
            }
            Input::Connected(node) => {
                self.failures.remove(&node);
                if let Some(link) = self.links.get_mut(&node) {
                    link.is_up = true;
                }
                Heard::Nothing
            }
            Input::Lost(node) => {
                let Some(link) = self.links.remove(&node) else { return Heard::Nothing };
                if !link.is_up {
                    *self.failures.entry(node).or_default() += 1;
                }
                if link.under_way.iter().any(|(_, kept)| kept.is_none()) {
                    self.is_asking = false;
                }
                self.doubt(cx);
                Heard::Lost(node, link.under_way.into_iter().filter_map(|(_, kept)| kept).collect())
            }
            Input::Answer(node, mut frame) => {
                frame.drain(..FRAME_SIZE_LEN);
                match self.answered(node, &frame, cx.history) {
                    Some(Some(kept)) => Heard::Answer(node, kept, frame),
                    Some(None) => self.learn(&frame, cx),
                    None => Heard::Nothing,
                }
            }
        }
    }

    /// Matches a response with its request. A mismatch is a violation.
    fn answered(&mut self, node: BrokerId, frame: &[u8], history: &mut History) -> Option<Option<T>> {
        let correlation_id = frame.first_chunk().map(|id| i32::from_be_bytes(*id));
        match self.links.get_mut(&node)?.under_way.pop_front() {
            Some((id, kept)) if Some(id) == correlation_id => Some(kept),
            other => {
                let expected = other.map(|(id, _)| id);
                history.violated(format!("{}: answer {correlation_id:?} where {expected:?} was due", self.name));
                None
            }
        }
    }

    fn learn(&mut self, frame: &[u8], cx: &mut Cx<'_>) -> Heard<T> {
        self.is_asking = false;
        let answer = match api::decode_response::<MetadataRequest<'_>>(frame, METADATA) {
            Ok((_, answer)) => answer,
            Err(error) => {
                cx.history.violated(format!("{}: {error:?}", self.name));
                return Heard::Nothing;
            }
        };
        for topic in &answer.topics {
            for partition in &topic.partitions {
                let leader = (partition.leader_id.0 >= 0).then_some(partition.leader_id);
                let (key, news) = ((topic.topic_id, partition.partition_index), (partition.leader_epoch, leader));
                let known = self.leaders.entry(key).or_insert(news);
                // This node may be behind the one that answered before.
                if news.0 >= known.0 || cx.history.is_restored {
                    *known = news;
                }
            }
        }
        Heard::Leaders
    }
}

impl<T> Link<T> {
    fn own(&self) -> usize {
        self.under_way.iter().filter(|(_, kept)| kept.is_some()).count()
    }
}
