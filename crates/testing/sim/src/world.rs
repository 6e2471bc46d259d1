//! Time, events, and who is in the world.
//!
//! One event happens after the other, in the order of simulated time. Each may make a node do something, and whatever
//! its workers then have to do becomes an event of its own, a little later. Answers leave a node at the end of an
//! event: if its disk stopped during it, the process died somewhere in its middle, and nothing that it did after that
//! was seen by anybody.
//!
//! Events name their [`Host`].

use std::{
    collections::VecDeque,
    fmt,
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
};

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
    faults::{Balancing, Operators, Outage},
    history::History,
    host::{Death, Host, Quirks},
    mirrors::{self, Border},
    outcome::{Failure, Summary},
    peers::Link,
    restores::Restores,
    segments::Replicas,
    settings::{Options, Weather},
    store::Store,
    trace::Trace,
    wires::{Connection, End},
};

mod corruption;
mod racks;
pub(crate) mod set_up;

/// After the faults have ended, everything has to settle within this much simulated time.
pub(crate) const REST_NS: u64 = 300_000_000_000;

/// After that, replicas that are still behind have to come closer to their leaders in each such time.
const PROGRESS_NS: u64 = 10_000_000_000;

/// So many times more events happen in a cluster with pipelines or moves: most are what its nodes say to each other,
/// and a transaction needs hundreds of them.
const CHATTER: u64 = 5;

/// With mirrors, the checks of a single cluster follow only about one in so many events. Other modes cover them.
const MIRROR_CHECK_INTERVAL: u64 = 32;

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
    /// A node that is to stop asks whether it may go.
    Leave { host: usize, life: u64 },
    /// Disks that were full have room again.
    Room { hosts: Range<usize> },
    /// Other programs have closed their files.
    Descriptors { host: usize },
    /// A process that was paused goes on.
    Resume { host: usize, life: u64 },
    /// The command that balances the cluster looks at it.
    Balance,
    /// The last of so many faults of the remote store is over.
    MendStore { fault: u64 },
    /// A rack is cut off or destroyed.
    RackFault,
}

/// The world of one run.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) options: Options,
    pub(crate) weather: Weather,
    pub(crate) time_ns: u64,
    events: SortedMap<(u64, u64), Event>,
    next_event: u64,
    pub(crate) steps: u64,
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
    /// Whether a rack has yet to be destroyed.
    awaits_rack_loss: bool,
    /// What `meta.properties` says.
    pub(crate) cluster_id: String,
    /// Whether controllers join the quorum by themselves; else the configuration names the voters.
    pub(crate) joins: bool,
    pub(crate) work: Operators,
    pub(crate) balancing: Balancing,
    pub(crate) restores: Restores,
    /// What the disks contain, in runs with corruption.
    pub(crate) replicas: Replicas,
    /// The broker that sends no tagged fields to repairs.
    pub(crate) old_peer: Option<BrokerId>,
    /// Nodes that stop one after the other.
    pub(crate) outage: Outage,
    /// The voters of the metadata quorum with their directories, as they were when a node died last.
    pub(crate) voters: Vec<(BrokerId, Uuid)>,
    /// Ways from one host to another that nothing passes.
    pub(crate) cuts: SortedSet<(usize, usize)>,
    /// What has got stuck on them, in its order.
    pub(crate) held: Vec<Event>,
    /// What processes that are paused would have done.
    pub(crate) late: Vec<Event>,
    pub(crate) clients: Vec<Participant>,
    pub(crate) history: History,
    pub(crate) checks: Checks,
    pub(crate) trace: Trace,
    pub(crate) faults: Rng,
    pub(crate) network: Rng,
    people: Rng,
    pub(crate) is_ending: bool,
    pub(crate) deaths: [u64; 3],
    /// How often each other kind of fault has happened.
    pub(crate) happened: SortedMap<&'static str, u64>,
    pub(crate) worked: SortedMap<&'static str, u64>,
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

/// Runs one seed.
///
/// # Errors
/// A rule was broken.
pub fn run(seed: u64, options: Options) -> Result<Summary, Failure> {
    if options.mirrors {
        return mirrors::run(seed, options);
    }
    let mut world = World::new(seed, options);
    let lived = catch_unwind(AssertUnwindSafe(|| world.live()));
    match lived.unwrap_or_else(|_| Err("something panicked; what, is above".to_owned())) {
        Ok(()) => Ok(world.summary()),
        Err(what) => {
            let trace = world.trace.last().map(str::to_owned).collect();
            Err(Failure { seed, options, what, trace })
        }
    }
}

impl World {
    /// A world in which nothing has happened yet.
    #[must_use]
    pub(crate) fn new(seed: u64, options: Options) -> Self {
        let options = if options.restores { Options { tiers: true, lost_disks: false, ..options } } else { options };
        let options = Options { lost_disks: options.lost_disks && !options.has_own_faults(), ..options };
        let mut rng = Rng::with_seed(seed);
        // Each part has its own chance, so that a draw more in one does not change the others.
        let (mut settings, disk) = (rng.fork(), rng.u64(..));
        let weather = Weather::draw(&mut settings, &options);
        let mut hosts = vec![Host::new(0, &options, &mut settings, disk, rng.fork())];
        hosts.extend((1..options.hosts).map(|i| Host::new(i, &options, &mut settings, rng.u64(..), rng.fork())));
        let nodes = hosts.iter().map(Host::id).collect();
        if options.hosts > 1 {
            hosts.iter_mut().for_each(|host| host.quirks = Quirks::draw(&mut settings));
        }
        if options.corruption.is_some() {
            // Otherwise a tombstone from one host could be an hour overdue on another.
            hosts.iter_mut().for_each(|host| host.quirks.ahead_ms = host.quirks.ahead_ms.min(30));
        }
        let joins = options.hosts > 1 && !options.restores && !options.has_own_faults() && settings.bool();
        if joins {
            hosts.iter_mut().for_each(Host::join_quorum);
        }
        Self {
            options,
            weather,
            time_ns: 0,
            events: SortedMap::new(),
            next_event: 0,
            steps: 0,
            hosts,
            nodes,
            connections: SortedMap::new(),
            next_connection: 0,
            store: None,
            links: SortedMap::new(),
            border: Border::default(),
            awaits_rack_loss: options.racks.is_some(),
            cluster_id: String::new(),
            joins,
            work: Operators::default(),
            balancing: Balancing::default(),
            restores: Restores::default(),
            replicas: Replicas::default(),
            old_peer: None,
            outage: Outage::default(),
            voters: Vec::new(),
            cuts: SortedSet::new(),
            held: Vec::new(),
            late: Vec::new(),
            clients: Vec::new(),
            history: History::default(),
            checks: Checks::default(),
            trace: Trace::new(options.verbose),
            faults: rng.fork(),
            network: rng.fork(),
            people: rng.fork(),
            is_ending: false,
            deaths: [0; 3],
            happened: SortedMap::new(),
            worked: SortedMap::new(),
        }
    }

    pub(crate) fn summary(&self) -> Summary {
        Summary {
            digest: self.trace.digest(),
            stops: self.deaths[Death::Stop as usize],
            kills: self.deaths[Death::Kill as usize],
            power_cuts: self.deaths[Death::PowerCut as usize],
            acknowledged: self.history.acknowledged,
            committed: self.history.transactions.committed(),
            copied: self.history.copies.transactions,
            happened: self.happened.clone(),
            worked: self.worked.clone(),
        }
    }

    /// The whole run: makes nodes and clients, lets faults happen for a while, lets everything settle, and checks it
    /// all.
    fn live(&mut self) -> Result<(), String> {
        let weather = self.weather;
        self.note(format_args!("{weather:?}"));
        if self.is_cluster() {
            let quirks = self.hosts.iter().map(|host| host.quirks).collect::<Vec<_>>();
            self.note(format_args!("{quirks:?}"));
        }
        self.history.files_are_scarce = self.options.open_files;
        self.set_up()?;
        if self.is_cluster() {
            // Nothing has gone wrong yet, and the nodes had much to say to each other.
            self.steps = 0;
        }
        let is_long = self.is_cluster() && self.options.is_long() || self.options.restores;
        let steps = self.options.steps * if is_long { CHATTER } else { 1 };
        let mut next_fault = 0;
        while self.steps < steps || self.awaits_rack_loss {
            if self.may_lose_records()? {
                // While the logs begin behind their copies, perhaps.
                next_fault = self.steps + self.faults.u64(..500);
            }
            if self.steps >= next_fault {
                self.fault()?;
                next_fault = self.steps + self.faults.u64(1..=2 * self.weather.events_between_faults);
            }
            self.step()?;
        }
        self.note(format_args!("the faults end"));
        self.is_ending = true;
        self.end_faults()?;
        if self.options.restores {
            // By now, the markers that ended the lost transactions may be in copies, too.
            self.replace_consumer();
        }
        for host in 0..self.hosts.len() {
            if self.hosts[host].a_disk_failed {
                self.die(host, Death::PowerCut);
            } else if self.hosts[host].dying.is_some() {
                self.die(host, self.options.worst_death());
            }
        }
        if self.options.corruption.is_some() {
            return self.await_repairs();
        }
        let mut until = self.time_ns + REST_NS;
        let mut is_draining = self.is_draining();
        let mut least_lag = i64::MAX;
        while !self.is_at_rest() {
            // Balancing begins when the last drain has ended, and may copy the same logs again.
            if is_draining && !self.is_draining() {
                (until, is_draining) = (self.time_ns + REST_NS, false);
            }
            // A slow disk may need longer to copy a log. The lag has to shrink, so this ends.
            if self.time_ns > until
                && let lag = self.lag()
                && lag < least_lag
            {
                (until, least_lag) = (self.time_ns + PROGRESS_NS, lag);
            }
            if self.time_ns > until {
                let waiting = self.clients.iter().filter(|one| !one.client.is_done(&self.history));
                let names = waiting.map(|one| format!("{} ", one.client.name())).collect::<String>();
                let agreement = self.disagreement().or_else(|| self.unsettled()).unwrap_or_default();
                let balance = if self.is_balanced() { "" } else { "the cluster is not balanced " };
                let copies = self.history.copies.missing(&self.history.transactions);
                let copies = copies.filter(|_| self.options.pipelines).unwrap_or_default();
                return Err(format!("it does not come to rest: {names}{balance}{agreement}{copies}"));
            }
            self.step()?;
        }
        self.look_at_the_end()
    }

    fn is_at_rest(&self) -> bool {
        let are_up = self.hosts.iter().all(|host| host.node.is_some()) && self.disagreement().is_none();
        let is_settled = self.unsettled().is_none() && self.is_balanced();
        are_up && is_settled && self.clients.iter().all(|one| one.client.is_done(&self.history))
    }

    /// Whether there are several hosts.
    pub(crate) fn is_cluster(&self) -> bool {
        self.hosts.len() > 1
    }

    pub(crate) fn note(&mut self, line: fmt::Arguments<'_>) {
        self.trace.line(self.time_ns, line);
    }

    /// Something went wrong of this kind.
    pub(crate) fn count(&mut self, what: &'static str) {
        *self.happened.entry(what).or_default() += 1;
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

    /// Lets the next event happen.
    pub(crate) fn step(&mut self) -> Result<(), String> {
        let Some(((time, _), event)) = self.events.pop_first() else { return Err("nothing happens any more".into()) };
        self.time_ns = self.time_ns.max(time);
        self.steps += u64::from(self.hosts.iter().any(|host| host.node.is_some()) && !self.work.needs_calm());
        self.pass(event)?;
        // Checks read the logs of the nodes, and must not fail for lack of a descriptor.
        let waiting = wait_in_shortage();
        self.compare_risen()?;
        self.compare_leaders()?;
        drop(waiting);
        let outgoing = self.settle()?;
        self.check_open_files()?;
        self.watch_reserves();
        for host in 0..self.hosts.len() {
            if let Some(death) = self.hosts[host].is_dead() {
                self.die(host, death);
            }
        }
        // Not those of a node that has just died: its connections are gone.
        outgoing.into_iter().for_each(|(connection, frame)| self.send_answer(connection, frame));
        if self.is_cluster() || self.options.mirrors {
            self.post_letters();
            self.operate_on()?;
            self.accept_lost_ends()?;
            self.end_more()?;
        }
        if let Some(violation) = self.history.violation() {
            return Err(violation.to_owned());
        }
        let _waiting = wait_in_shortage();
        if self.options.mirrors && !self.next_event.is_multiple_of(MIRROR_CHECK_INTERVAL) {
            return Ok(());
        }
        self.checks.after_event(&mut self.hosts, &self.options)?;
        self.run_health_checks()?;
        if self.options.corruption.is_some() {
            return self.check_intact_copies();
        }
        if let Some(image) = self.checks.newest_image() {
            self.history.note_late_deletions(|name| image.topics.by_name(name).is_some());
        }
        self.check_copies()?;
        self.check_in_sync()
    }

    /// Lets something happen, unless it is held up on its way.
    pub(crate) fn pass(&mut self, event: Event) -> Result<(), String> {
        if !self.cuts.is_empty() && self.is_held_up(&event) {
            self.held.push(event);
            return Ok(());
        }
        self.happen(event)
    }

    fn happen(&mut self, event: Event) -> Result<(), String> {
        match event {
            Event::Connect { client, host } => self.connect(client, host),
            Event::Request { connection, frame } => {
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
            Event::Answer { connection, to, frame } => self.arrive(connection, to, frame),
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
            Event::Room { hosts } => hosts.for_each(|host| self.make_room(host)),
            Event::Leave { host, life } if life == self.hosts[host].life => self.leave(host)?,
            Event::Resume { host, life } if life == self.hosts[host].life => self.resume(host),
            Event::Descriptors { host } => self.end_shortage(host),
            Event::Balance => self.balance()?,
            Event::MendStore { fault } => self.end_store_fault(fault),
            Event::RackFault => self.rack_fault(),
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
            *self.worked.entry(name).or_default() += 1;
            if self.is_cluster() {
                self.note(format_args!("host {host}, {name}-{index}: {step:?}"));
            } else {
                self.note(format_args!("{name}-{index}: {step:?}"));
            }
        }
    }

    /// What can be answered is, and what workers have to do becomes an event. Gives the answers that nodes send.
    fn settle(&mut self) -> Result<Vec<(u64, Vec<u8>)>, String> {
        let outgoing = self.answer()?;
        self.call_workers();
        Ok(outgoing)
    }

    pub(crate) fn call_workers(&mut self) {
        for host in 0..self.hosts.len() {
            for (hand, at_ns) in self.hosts[host].calls(self.time_ns, self.weather.sync_delay_us_max) {
                self.at(at_ns, Event::Work { host, hand, at_ns });
            }
        }
    }

    /// Lets everything happen that happens within a while.
    pub(crate) fn let_happen(&mut self, for_ns: u64) -> Result<(), String> {
        let until = self.time_ns + for_ns;
        while self.events.first_key_value().is_some_and(|((time, _), _)| *time <= until) {
            self.step()?;
        }
        self.time_ns = until;
        Ok(())
    }

    /// Lets a node's workers do what is due within a while, and nothing else happen.
    pub(crate) fn let_work(&mut self, for_ns: u64) {
        let until = self.time_ns + for_ns;
        loop {
            self.call_workers();
            let next = self.events.iter().find(|(_, event)| matches!(event, Event::Work { .. }));
            let Some((&key, _)) = next.filter(|((time, _), _)| *time <= until) else { break };
            self.time_ns = self.time_ns.max(key.0);
            if let Some(Event::Work { host, hand, at_ns }) = self.events.remove(&key) {
                self.work(host, hand, at_ns);
            }
        }
        self.time_ns = until;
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
