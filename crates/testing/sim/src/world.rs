//! Time, events, and who is in the world.
//!
//! One event happens after the other, in the order of simulated time. Each may make a node do something, and whatever
//! its workers then have to do becomes an event of its own, a little later. Answers leave a node at the end of an
//! event: if its disk stopped during it, the process died somewhere in its middle, and nothing that it did after that
//! was seen by anybody.
//!
//! Events name their [`Host`].

use std::{collections::VecDeque, fmt};

use fastrand::Rng;
use protocol::{
    api::{self, FRAME_SIZE_LEN},
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Uuid},
};
use server_common::Destination;
use storage::disk::wait_in_shortage;

use crate::{
    checks::Checks,
    client::{Client, Input},
    faults::{Agenda, Balancing, Operators, Outage},
    history::History,
    host::Host,
    mirrors::Border,
    outcome::{Check, Checked, Summary, Violation},
    peers::Link,
    plan::{Cluster, Fault, Plan},
    random::Streams,
    restores::Restores,
    segments::Replicas,
    store::Store,
    trace::Trace,
    wires::{Connection, End},
};

mod ending;
pub(crate) mod requests;
pub(crate) mod set_up;
mod workloads;

/// In nanoseconds.
pub(crate) const MS: u64 = 1_000_000;

/// Without faults, a cluster has to recover within this time.
pub(crate) const RECOVERY_NS: u64 = 120_000 * MS;

/// More events in one simulated second mean that a worker or client spins.
const EVENTS_PER_SECOND_MAX: u32 = 50_000;

/// What happens at some time.
#[derive(Debug)]
pub(crate) enum Event {
    /// A client gets its connection with a node, or finds nobody there.
    Connect { client: usize, host: usize },
    /// A frame arrives at a node.
    Request { connection: u64, frame: Vec<u8> },
    /// A frame arrives at who asked.
    Answer { connection: u64, to: End, frame: Vec<u8> },
    /// The client learns that the connection is lost.
    Lost { connection: u64, to: End },
    /// A client wakes.
    Wake { client: usize },
    /// A client tries again what its connections could not do.
    Retry { client: usize },
    /// A connection is looked at, for a deadline.
    Look { connection: u64 },
    /// One of a node's workers does its next step, if it is still called for this time.
    Work { host: usize, hand: usize, at_ns: u64 },
    /// A disk was to stop in the middle of something, and nothing came.
    Overdue { host: usize, life: u64 },
    /// A node starts again.
    Start { host: usize },
    /// A node tries to reach another one, after so many calls that nobody answered.
    Call { host: usize, life: u64, destination: Destination, calls: u8 },
    /// Another node should have answered by now.
    Deadline { host: usize, life: u64, destination: Destination },
    /// What is sent from one host to another gets there again.
    Mend { from: usize, to: usize },
    /// A stalled disk responds again.
    Unstall { host: usize },
    /// A blocked listener responds again.
    Unblock { host: usize },
    /// Writes should have resumed after an impairment.
    Failover,
    /// A node that is to stop asks whether it may go.
    Leave { host: usize, life: u64 },
    /// A full disk has free space again.
    Room { host: usize },
    /// Other programs have closed their files.
    Descriptors { host: usize },
    /// A process that was paused goes on.
    Resume { host: usize, life: u64 },
    /// The command that balances the cluster looks at it.
    Balance,
    /// The last of so many faults of the remote store is over.
    MendStore { fault: u64 },
    /// The next fault of the plan may be due.
    Agenda,
    /// The delay of a fault that waited for a mark is over.
    Fault { fault: Box<Fault>, host: usize },
}

/// The world of one run.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) plan: Cluster,
    /// See [`Cluster::has_power_cuts`]. A mirror fails over because its source has lost power.
    pub(crate) has_power_cuts: bool,
    /// Whether it is one of two clusters that mirror each other.
    pub(crate) is_mirrored: bool,
    pub(crate) agenda: Agenda,
    pub(crate) time_ns: u64,
    events: SortedMap<(u64, u64), Event>,
    next_event: u64,
    /// The current simulated second, and the number of its events.
    load: (u64, u32),
    pub(crate) hosts: Vec<Host>,
    /// The numbers of their nodes.
    pub(crate) nodes: Vec<BrokerId>,
    pub(crate) connections: SortedMap<u64, Connection>,
    pub(crate) next_connection: u64,
    /// The remote store, if it is not on the disk of the only host.
    pub(crate) store: Option<Store>,
    /// By the host that asks.
    pub(crate) links: SortedMap<(usize, Destination), Link>,
    /// Traffic with the other cluster and its clients, in runs with mirrors.
    pub(crate) border: Border,
    /// What `meta.properties` says.
    pub(crate) cluster_id: String,
    /// Whether controllers join the quorum by themselves; else the configuration names the voters.
    pub(crate) joins: bool,
    pub(crate) work: Operators,
    pub(crate) balancing: Option<Balancing>,
    pub(crate) restores: Restores,
    /// What the disks contain of each log in the ledger.
    pub(crate) replicas: Replicas,
    /// Nodes that stop one after the other.
    pub(crate) outage: Outage,
    /// The voters of the metadata quorum with their directories, as they were when a node died last.
    pub(crate) voters: Vec<(BrokerId, Uuid)>,
    /// Ways from one host to another that nothing passes.
    pub(crate) cuts: SortedSet<(usize, usize)>,
    /// The hosts whose inter-broker listeners pass nothing.
    pub(crate) blocked_listeners: SortedSet<usize>,
    /// What has got stuck on them, in its order.
    pub(crate) held: Vec<Event>,
    /// What processes that are paused would have done.
    pub(crate) late: Vec<Event>,
    pub(crate) clients: Vec<Participant>,
    pub(crate) history: History,
    pub(crate) checks: Checks,
    pub(crate) trace: Trace,
    pub(crate) streams: Streams,
    /// The stream of the last fault.
    pub(crate) faults: Rng,
    /// The streams of the links, by the end that connects and the other host.
    pub(crate) latencies: SortedMap<(End, usize), Rng>,
    pub(crate) is_ending: bool,
    pub(crate) summary: Summary,
}

/// A client, and what it is connected to.
pub(crate) struct Participant {
    pub(crate) client: Box<dyn Client>,
    pub(crate) rng: Rng,
    /// Its connections by host.
    pub(crate) connections: SortedMap<usize, u64>,
}

impl Participant {
    /// The host at the other end of a connection that this client still has.
    pub(crate) fn connected_to(&self, connection: u64) -> Option<usize> {
        self.connections.iter().find(|(_, id)| **id == connection).map(|(host, _)| *host)
    }
}

impl fmt::Debug for Participant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Participant").field("name", &self.client.name()).finish_non_exhaustive()
    }
}

impl World {
    /// A cluster of a plan, in which nothing has happened yet. `label` tells it from the other one.
    pub(crate) fn new(
        plan: &Plan,
        cluster: &Cluster,
        label: &'static str,
        is_verbose: bool,
    ) -> Result<Self, Violation> {
        let streams = Streams::new(plan.schedule.into()).within(label);
        let hosts = (0..cluster.nodes.len()).map(|host| Host::new(host, cluster, streams));
        let hosts = hosts.collect::<Result<Vec<_>, _>>().or_fail(Check::Setup)?;
        Ok(Self {
            plan: cluster.clone(),
            has_power_cuts: cluster.has_power_cuts() || plan.mirror.is_some(),
            is_mirrored: plan.mirror.is_some(),
            agenda: Agenda::new(&cluster.faults, plan.duration_ms),
            time_ns: 0,
            events: SortedMap::new(),
            next_event: 0,
            load: (0, 0),
            nodes: hosts.iter().map(Host::id).collect(),
            joins: cluster.dynamic_quorum && hosts.len() > 1,
            hosts,
            connections: SortedMap::new(),
            next_connection: 0,
            store: None,
            links: SortedMap::new(),
            border: Border::default(),
            cluster_id: String::new(),
            work: Operators::default(),
            balancing: None,
            restores: Restores::default(),
            replicas: Replicas::default(),
            outage: Outage::default(),
            voters: Vec::new(),
            cuts: SortedSet::new(),
            blocked_listeners: SortedSet::new(),
            held: Vec::new(),
            late: Vec::new(),
            clients: Vec::new(),
            history: History::default(),
            checks: Checks::default(),
            trace: Trace::new(is_verbose.then_some(label)),
            streams,
            faults: streams.stream("faults"),
            latencies: SortedMap::new(),
            is_ending: false,
            summary: Summary::default(),
        })
    }

    /// The whole run.
    pub(crate) fn run(mut self) -> Result<Summary, Violation> {
        self.set_up()?;
        self.run_faults()?;
        self.end_faults()?;
        self.finish()?;
        Ok(self.into_summary())
    }

    pub(crate) fn run_faults(&mut self) -> Result<(), Violation> {
        self.begin();
        while !self.agenda.is_over {
            self.step()?;
        }
        Ok(())
    }

    pub(crate) fn into_summary(mut self) -> Summary {
        (0..self.hosts.len()).for_each(|host| self.count_copies(host));
        self.count_many("events", self.next_event);
        self.count_many("simulated milliseconds", self.time_ns / MS);
        self.count_many("records acknowledged", self.history.acknowledged);
        self.count_many("transactions committed", self.history.transactions.committed());
        self.count_many("transactions that copied records", self.history.copies.transactions);
        Summary { digest: self.trace.digest(), ..self.summary }
    }

    /// Whether there are several hosts.
    pub(crate) fn is_cluster(&self) -> bool {
        self.hosts.len() > 1
    }

    pub(crate) fn note(&mut self, line: fmt::Arguments<'_>) {
        self.trace.line(self.time_ns, line);
    }

    /// Counts something for the summary.
    pub(crate) fn count(&mut self, what: &'static str) {
        self.count_many(what, 1);
    }

    pub(crate) fn count_many(&mut self, what: &'static str, count: u64) {
        if count > 0 {
            *self.summary.happened.entry(what).or_default() += count;
        }
    }

    pub(crate) fn after(&mut self, delay_ns: u64, event: Event) {
        self.at(self.time_ns.saturating_add(delay_ns), event);
    }

    pub(crate) fn at(&mut self, time_ns: u64, event: Event) {
        self.next_event += 1;
        self.events.insert((time_ns, self.next_event), event);
    }

    /// Takes events out, the next first.
    pub(crate) fn take_events(&mut self, is_wanted: impl Fn(&Event) -> bool) -> VecDeque<Event> {
        let keys = self.events.iter().filter(|(_, event)| is_wanted(event)).map(|(key, _)| *key).collect::<Vec<_>>();
        keys.iter().filter_map(|key| self.events.remove(key)).collect()
    }

    /// Whether something like that is going to happen.
    pub(crate) fn expects(&self, is_wanted: impl FnMut(&Event) -> bool) -> bool {
        self.events.values().any(is_wanted)
    }

    /// When the next event happens.
    pub(crate) fn next_event_ns(&self) -> Option<u64> {
        self.events.first_key_value().map(|((time_ns, _), _)| *time_ns)
    }

    /// Lets the next event happen, and checks the result.
    pub(crate) fn step(&mut self) -> Result<(), Violation> {
        let ((time_ns, _), event) = self.events.pop_first().ok_or_else(|| Check::Liveness.fails("nothing happens"))?;
        self.advance_clock(time_ns, &event)?;
        self.pass(event)?;
        // Checks read the logs of the nodes, and must not fail for lack of a descriptor.
        let waiting = wait_in_shortage();
        self.compare_risen().or_fail(Check::Durability)?;
        self.compare_leaders().or_fail(Check::Replication)?;
        drop(waiting);
        let outgoing = self.answer().or_fail(Check::Responses)?;
        self.check_open_files().or_fail(Check::OpenFiles)?;
        self.watch_reserves();
        self.end_dead_nodes();
        self.react_to_marks()?;
        self.call_workers();
        // Not those of a node that has just died: its connections are gone.
        outgoing.into_iter().for_each(|(connection, frame)| self.send_answer(connection, frame));
        if self.is_cluster() || self.is_mirrored {
            self.post_letters();
            self.accept_lost_ends().or_fail(Check::Durability)?;
            self.end_more()?;
        }
        self.history.verdict()?;
        let _waiting = wait_in_shortage();
        self.check_nodes()
    }

    fn advance_clock(&mut self, time_ns: u64, event: &Event) -> Result<(), Violation> {
        self.time_ns = self.time_ns.max(time_ns);
        let second = self.time_ns / (1000 * MS);
        self.load = (second, if self.load.0 == second { self.load.1 + 1 } else { 1 });
        if self.load.1 > EVENTS_PER_SECOND_MAX {
            return Err(Check::Spinning.fails(format_args!("{} events in one second, such as {event:?}", self.load.1)));
        }
        Ok(())
    }

    fn end_dead_nodes(&mut self) {
        for host in 0..self.hosts.len() {
            if let Some(death) = self.hosts[host].is_dead() {
                self.die(host, death);
            }
        }
    }

    /// Lets something happen, unless it is held up on its way.
    pub(crate) fn pass(&mut self, event: Event) -> Result<(), Violation> {
        if (!self.cuts.is_empty() || !self.blocked_listeners.is_empty()) && self.is_held_up(&event) {
            self.held.push(event);
            return Ok(());
        }
        self.happen(event)
    }

    fn happen(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::Connect { client, host } => self.connect(client, host),
            Event::Request { connection, frame } => {
                self.trace.frame(&frame);
                let from = self.connections.get(&connection).map(|connection| connection.from);
                match from {
                    Some(End::Node { host, destination }) => self.trace.line(
                        self.time_ns,
                        format_args!("#{connection}: host {host} asks {destination}: {}", Asked(&frame)),
                    ),
                    _ => self.trace.line(self.time_ns, format_args!("#{connection} asks {}", Asked(&frame))),
                }
                if let Some(connection) = self.connections.get_mut(&connection) {
                    connection.receive(frame);
                }
            }
            Event::Answer { connection, to, frame } => {
                self.trace.frame(&frame);
                self.arrive(connection, to, frame);
            }
            Event::Lost { connection, to } => self.lose(connection, to),
            Event::Wake { client } => self.tell(client, Input::Timer),
            Event::Retry { client } => self.tell(client, Input::Retry),
            Event::Look { connection } => {
                if let Some(connection) = self.connections.get_mut(&connection) {
                    connection.look_at = None;
                }
            }
            Event::Work { host, hand, at_ns } => self.work(host, hand, at_ns),
            Event::Overdue { host, life } => {
                if life == self.hosts[host].life
                    && let Some((death, _)) = self.hosts[host].dying
                {
                    self.die(host, death);
                }
            }
            Event::Start { host } => self.start(host)?,
            Event::Call { host, life, destination, calls } if life == self.hosts[host].life => {
                self.call(host, destination, calls)
            }
            Event::Deadline { host, life, destination } if life == self.hosts[host].life => {
                self.look_at_deadline(host, destination)
            }
            Event::Mend { from, to } => self.mend(from, to)?,
            Event::Unstall { host } => self.end_due_stall(host),
            Event::Unblock { host } => self.unblock_listener(host)?,
            Event::Failover => self.check_failover().or_fail(Check::Failover)?,
            Event::Room { host } => self.make_room(host),
            Event::Leave { host, life } if life == self.hosts[host].life => self.leave(host)?,
            Event::Resume { host, life } if life == self.hosts[host].life => self.resume(host),
            Event::Descriptors { host } => self.end_shortage(host),
            Event::Balance => self.balance(),
            Event::MendStore { fault } => self.end_store_fault(fault),
            Event::Agenda => self.advance_agenda()?,
            Event::Fault { fault, host } => self.inject(&fault, &[host])?,
            Event::Call { .. } | Event::Deadline { .. } | Event::Leave { .. } | Event::Resume { .. } => {}
        }
        Ok(())
    }

    fn work(&mut self, host: usize, hand: usize, at_ns: u64) {
        if !self.hosts[host].is_called(hand, at_ns) {
            return;
        }
        if self.hosts[host].is_paused {
            self.late.push(Event::Work { host, hand, at_ns });
            return;
        }
        if let Some((name, index, step)) = self.hosts[host].work(hand, self.time_ns) {
            *self.summary.worked.entry(name).or_default() += 1;
            self.note(format_args!("host {host}, {name}-{index}: {step:?}"));
        }
    }

    /// Schedules the workers that have something to do.
    pub(crate) fn call_workers(&mut self) {
        let has_faults = !self.is_ending && !self.work.needs_calm();
        for host in 0..self.hosts.len() {
            for (hand, at_ns) in self.hosts[host].calls(self.time_ns, self.plan.scheduling_delay_us, has_faults) {
                self.at(at_ns, Event::Work { host, hand, at_ns });
            }
        }
    }

    /// Lets everything happen that happens within a while.
    pub(crate) fn let_happen(&mut self, for_ns: u64) -> Result<(), Violation> {
        let until = self.time_ns + for_ns;
        while self.events.first_key_value().is_some_and(|((time, _), _)| *time <= until) {
            self.step()?;
        }
        self.time_ns = until;
        Ok(())
    }
}

/// A request, for the trace.
struct Asked<'a>(&'a [u8]);

impl fmt::Display for Asked<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = self.0.get(FRAME_SIZE_LEN..FRAME_SIZE_LEN + 2).and_then(|key| key.try_into().ok());
        let key = api::ApiKey(key.map_or(-1, i16::from_be_bytes));
        write!(f, "{key}, {} bytes", self.0.len())
    }
}
