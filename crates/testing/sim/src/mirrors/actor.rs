//! Clients that can reach both clusters. Each has one request in flight, on a connection of its own.
//!
//! To save events, they send no Metadata requests. A request is routed by the metadata of a random node, which may be
//! stale.

use coordinator::partition_for;
use metadata::topic_name::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use protocol::{
    Encode, ErrorCode,
    api::{self, Request},
    messages::find_coordinator::FindCoordinatorRequest,
};

use super::{Event, MS, NAMES, Regions, Side};
use crate::{
    host::host_of,
    wires::{Connection, End},
    world::World,
};

/// The longest wait before a retry.
pub(super) const BACKOFF_NS: u64 = 600 * MS;

#[derive(Debug)]
pub(super) enum Input {
    Timer,
    /// A frame with its size.
    Response(Vec<u8>),
    /// The request may or may not have been executed.
    NoResponse,
}

/// A request in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    actor: usize,
    host: usize,
    /// `None` for a request that only creates a coordinator's topic.
    target: Option<Target>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    AnyBroker,
    Leader(&'static str, usize),
    GroupCoordinator(&'static str),
    TransactionCoordinator,
}

#[derive(Debug)]
pub(super) enum Action {
    /// Waits for a random time up to this limit.
    Sleep(u64),
    Send(Side, Target, Vec<u8>),
}

impl Action {
    pub(super) fn send<'r, R: Request<'r> + Encode>(side: Side, target: Target, request: &R, version: i16) -> Self {
        Self::Send(side, target, frame(request, version))
    }
}

pub(super) fn frame<'r, R: Request<'r> + Encode>(request: &R, version: i16) -> Vec<u8> {
    api::request_frame(request, version, 0, None).expect("the version can express the request")
}

pub(super) trait Actor {
    fn step(&mut self, input: Input, regions: &mut Regions) -> Result<Action, String>;

    /// Whether it has an unfinished write or transaction in a cluster.
    fn is_producing(&self, _: Side) -> bool {
        false
    }

    /// What it still has to do after the faults have ended.
    fn pending(&self, regions: &Regions) -> Option<String>;
}

pub(super) fn is_retriable(code: ErrorCode) -> bool {
    code.is_retriable() || code == ErrorCode::CONCURRENT_TRANSACTIONS
}

impl World {
    /// Opens a connection from outside this world, unless the host has no broker that is up.
    pub(super) fn accept(&mut self, host: usize) -> Option<u64> {
        self.hosts[host].node.as_ref().filter(|node| node.is_up())?;
        self.next_connection += 1;
        self.connections.insert(self.next_connection, Connection::new(host, End::Outside));
        Some(self.next_connection)
    }

    pub(crate) fn hang_up(&mut self, connection: u64) {
        if let Some(connection) = self.connections.get_mut(&connection) {
            connection.is_open = false;
        }
    }
}

impl Regions {
    pub(super) fn run_actor(&mut self, index: usize, input: Input) -> Result<(), String> {
        let mut actor = self.actors[index].take().expect("actors do not call each other");
        let action = actor.step(input, self);
        self.actors[index] = Some(actor);
        let (limit_ns, input) = match action? {
            Action::Sleep(limit_ns) => (limit_ns, Input::Timer),
            Action::Send(side, target, frame) => match self.call(index, side, target, frame) {
                Some(()) => return Ok(()),
                None => (MS, Input::NoResponse),
            },
        };
        let delay_ns = self.rng.u64(..=limit_ns);
        self.after(delay_ns, Event::Actor(index, input));
        Ok(())
    }

    pub(super) fn is_producing(&self, side: Side) -> bool {
        self.actors.iter().flatten().any(|actor| actor.is_producing(side))
    }

    /// Returns `None` if there is no broker to send the request to.
    fn call(&mut self, actor: usize, side: Side, target: Target, mut request: Vec<u8>) -> Option<()> {
        let hosts = &self.clusters[side].world.hosts;
        let mut host = self.rng.usize(..hosts.len());
        let image = hosts[host].node.as_ref()?.image();
        let leader = |topic: &str, partition: i32| {
            Some(host_of(image.topics.by_name(topic)?.partitions.get(&partition)?.leader?))
        };
        let mut is_lookup = false;
        let mut coordinator = |topic: &str, key_type: i8, key: &'static str| {
            let Some(found) = image.topics.by_name(topic) else {
                // This makes the broker create the internal topic.
                let coordinator_keys = vec![key.into()];
                request = frame(&FindCoordinatorRequest { key_type, coordinator_keys, ..Default::default() }, 4);
                is_lookup = true;
                return Some(host);
            };
            // Transactional IDs need no hash, because their topic has one partition.
            leader(topic, partition_for(&key.into(), found.partitions.len() as i32))
        };
        host = match target {
            Target::AnyBroker => host,
            Target::Leader(topic, partition) => {
                // Like real clients (KIP-320), an actor ignores metadata that is older than what it has seen.
                let epoch = image.topics.by_name(topic)?.partitions.get(&(partition as i32))?.leader_epoch;
                let newest = self.epochs.entry((actor, side, topic, partition)).or_insert(epoch);
                *newest = epoch.max(*newest);
                leader(topic, partition as i32).filter(|_| epoch == *newest)?
            }
            Target::GroupCoordinator(group) => coordinator(CONSUMER_OFFSETS, 0, group)?,
            Target::TransactionCoordinator => coordinator(TRANSACTION_STATE, 1, "any")?,
        };
        let world = self.world(side);
        let connection = world.accept(host)?;
        world.note(format_args!("actor {actor} is connected to {}{host}, #{connection}", NAMES[side]));
        world.send_request(connection, request);
        self.calls.insert((side, connection), Call { actor, host, target: (!is_lookup).then_some(target) });
        Some(())
    }

    /// Passes a response to the actor that waits on this connection.
    pub(super) fn end_call(&mut self, side: Side, connection: u64, frame: Option<Vec<u8>>) {
        if let Some(Call { actor, host, target }) = self.calls.remove(&(side, connection)) {
            self.world(side).hang_up(connection);
            let wants_response = match target {
                // A replaced coordinator may return old offsets. A member could not have joined the group there.
                Some(Target::GroupCoordinator(group)) => {
                    self.group_coordinator(side, group).is_none_or(|newest| newest == host)
                }
                target => target.is_some(),
            };
            let input = frame.filter(|_| wants_response).map_or(Input::NoResponse, Input::Response);
            self.after(0, Event::Actor(actor, input));
        }
    }

    /// The host that coordinates the group, by the newest metadata that any node has had.
    fn group_coordinator(&self, side: Side, group: &str) -> Option<usize> {
        let topic = self.clusters[side].world.checks.newest_image()?.topics.by_name(CONSUMER_OFFSETS)?;
        let partition = partition_for(&group.into(), topic.partitions.len() as i32);
        topic.partitions.get(&partition)?.leader.map(host_of)
    }
}
