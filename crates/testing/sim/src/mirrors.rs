//! Two clusters that mirror one topic from each other.
//!
//! Each cluster is a [`World`] with its own faults. [`Regions`] runs the events of both in one time order, and carries
//! the connections between them. Besides their own workloads, both clusters have producers for that topic, whose IDs
//! overlap. One consumer group moves between them, and an operator issues commands.
//!
//! | invariant | checked in |
//! |---|---|
//! | 1. A copied record was committed in the source at that offset, and no log mixes two histories | [`ledger`] |
//! | 2. Only the source's log start, compaction or `recover` removes a record | [`ledger`] |
//! | 3. A switchover keeps every record, and a fenced cluster takes no writes | [`operator`], [`ledger`] |
//! | 4. Each acknowledged record is stored once, and nothing is copied after a stop | [`producer`], [`ledger`] |
//! | 5. `read_committed` returns no aborted record, and is not stuck after a stop | [`consumer`], [`observe`] |
//! | 6. The group skips no record | [`consumer`] |
//! | 7. Once the faults end, each partition catches up or reports a true reason | [`observe`] |
//! | 8. After a switchover, exactly one cluster accepts writes for each live topic | [`applications`] |
//! | 9. Whatever was requested is either copied or listed | [`applications`], [`operator`] |
//! | 10. A job's copied offset never passes its copied output | [`applications`] |

use std::{fmt, sync::Arc};

use fastrand::Rng;
use metadata::{
    Image,
    mirror::{TopicMirror, TopicState},
};
use protocol::{
    sorted::SortedMap,
    types::{LeaderEpoch, Offset},
};

use crate::{
    outcome::{Check, Checked, Summary, Violation},
    plan::{Mirror, Plan},
    random::Streams,
    world::{self, MS, World},
};

mod actor;
mod applications;
mod consumer;
mod ledger;
mod links;
mod observe;
mod operator;
mod producer;

use actor::{Actor, Input};
use applications::Applications;
pub(crate) use applications::is_application_topic;
use consumer::Consumer;
use ledger::Ledger;
pub(crate) use links::Border;
use links::{LinkId, Links};
use operator::Operator;
use producer::Producer;

pub(crate) const TOPIC: &str = "orders";
const GROUP: &str = "billing";
pub(crate) const PARTITIONS: usize = 2;

const SECOND: u64 = 1000 * MS;

/// The mark for a command that changes the state of a mirror topic.
pub(crate) const COMMAND: &str = "mirror.command";

/// After the faults have ended, everything has to settle within this time.
const REST_NS: u64 = 90 * SECOND;

/// Long enough for the last outage, an election and a mirror's backoff.
const RECOVERY_NS: u64 = 28 * SECOND;

/// The index of a cluster. The topic begins in [`A`].
type Side = usize;
const A: Side = 0;
const B: Side = 1;
/// The name of each cluster's mirror of the topic.
const MIRRORS: [&str; 2] = ["back", "dr"];
const NAMES: [&str; 2] = ["A", "B"];

const fn other(side: Side) -> Side {
    1 - side
}

/// What the plan says about the topic and the link.
#[derive(Clone, Copy, Debug)]
struct Scenario {
    /// Whether [`A`] may lose committed records, in unclean elections and power cuts.
    is_lossy: bool,
    is_tiered: bool,
    has_applications: bool,
    cleanup: Cleanup,
    max_bytes_per_second: Option<u64>,
    round_trip_ns: u64,
}

/// What removes records from the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cleanup {
    None,
    Compaction,
    Retention,
    DeleteRecords,
}

impl Scenario {
    fn new(plan: &Plan, mirror: &Mirror) -> Self {
        let topic = plan.cluster.topic(TOPIC).expect("a valid plan");
        let cleanup = match () {
            () if topic.is_compacted() => Cleanup::Compaction,
            () if topic.config("retention.bytes").is_some() => Cleanup::Retention,
            () if mirror.deletes_records => Cleanup::DeleteRecords,
            () => Cleanup::None,
        };
        Self {
            is_lossy: topic.allows_unclean_elections(),
            is_tiered: topic.is_tiered(),
            has_applications: mirror.applications,
            cleanup,
            max_bytes_per_second: mirror.max_bytes_per_second,
            round_trip_ns: mirror.round_trip_ms * MS,
        }
    }

    /// Whether a truncation can end every divergence. Otherwise, `recover` may have to delete the topic.
    fn is_recoverable(&self) -> bool {
        self.cleanup != Cleanup::Compaction && !self.is_tiered
    }

    fn may_lose(&self, side: Side) -> bool {
        self.is_lossy && side == A
    }
}

#[derive(Debug)]
enum Event {
    Actor(usize, Input),
    /// A response from a source reaches the mirror's host; `None` if the connection ends.
    Arrival(LinkId, Option<Vec<u8>>),
    /// A blocked link tries again.
    Retry(LinkId),
}

struct Cluster {
    world: World,
    /// The newest metadata that any of its nodes has published, with its offset.
    image: (Offset, Arc<Image>),
    /// The topic's `milena.mirror` in that metadata.
    mirror: Option<TopicMirror>,
    /// Whether the operator has stopped its producers.
    is_halted: bool,
}

impl Cluster {
    fn state(&self) -> Option<TopicState> {
        self.mirror.as_ref().map(|mirror| mirror.state)
    }

    fn has_topic(&self) -> bool {
        self.image.1.topics.by_name(TOPIC).is_some()
    }

    fn is_writable(&self) -> bool {
        self.has_topic() && self.mirror.as_ref().is_none_or(|mirror| !mirror.is_read_only())
    }
}

/// See the [module](self).
struct Regions {
    scenario: Scenario,
    clusters: [Cluster; 2],
    time_ns: u64,
    events: SortedMap<(u64, u64), Event>,
    next_event: u64,
    links: Links,
    /// `None` while an actor handles an input.
    actors: Vec<Option<Box<dyn Actor>>>,
    /// The actors' requests in flight, by cluster and connection.
    calls: SortedMap<(Side, u64), actor::Call>,
    /// The newest leader epoch that each actor has seen for each partition.
    epochs: SortedMap<(usize, Side, &'static str, usize), LeaderEpoch>,
    /// Where the group consumes; `None` while the operator has stopped it.
    consumer_side: Option<Side>,
    /// Whether the consumer may still commit an offset in its current cycle.
    is_consuming: bool,
    ledger: Ledger,
    rng: Rng,
    is_ending: bool,
    /// From when on no mirror may report its source as unreachable.
    reachable_from_ns: u64,
}

pub(crate) fn run(plan: &Plan, mirror: &Mirror, is_verbose: bool) -> Result<Summary, Violation> {
    let mut regions = Regions::new(plan, mirror, is_verbose)?;
    regions.live()?;
    Ok(regions.into_summary())
}

impl Regions {
    fn new(plan: &Plan, mirror: &Mirror, is_verbose: bool) -> Result<Self, Violation> {
        let rng = Streams::new(plan.schedule.into()).stream("mirror");
        let scenario = Scenario::new(plan, mirror);
        let cluster = |planned, label| {
            let world = World::new(plan, planned, label, is_verbose)?;
            Ok(Cluster { world, image: (Offset::ZERO, Arc::default()), mirror: None, is_halted: false })
        };
        let clusters = [cluster(&plan.cluster, "A: ")?, cluster(&mirror.cluster, "B: ")?];
        Ok(Self {
            scenario,
            clusters,
            time_ns: 0,
            events: SortedMap::new(),
            next_event: 0,
            links: Links::default(),
            actors: Vec::new(),
            calls: SortedMap::new(),
            epochs: SortedMap::new(),
            consumer_side: Some(A),
            is_consuming: false,
            ledger: Ledger::new(scenario),
            rng,
            is_ending: false,
            reachable_from_ns: u64::MAX,
        })
    }

    fn into_summary(mut self) -> Summary {
        let (acknowledged, committed) = (self.ledger.acknowledged, self.ledger.committed_transactions());
        self.world(A).count_many("records acknowledged", acknowledged);
        self.world(A).count_many("transactions committed", committed);
        let [mut sum, second] = self.clusters.map(|cluster| cluster.world.into_summary());
        sum.add(&second);
        sum
    }

    fn live(&mut self) -> Result<(), Violation> {
        self.set_up()?;
        while self.clusters.iter().any(|cluster| !cluster.world.agenda.is_over) {
            self.run_for(100 * MS)?;
        }
        self.end_faults()?;
        let deadline = self.time_ns + REST_NS;
        while let Some(reason) = self.unrest().or_fail(Check::Mirror)? {
            if self.time_ns > deadline {
                return Err(Check::Liveness.fails(format_args!("the clusters do not settle: {reason}")));
            }
            self.run_for(500 * MS)?;
        }
        // The mirrors have nothing left to copy, so each cluster can end on its own.
        [A, B].into_iter().try_for_each(|side| self.world(side).finish().map_err(|it| it.within(NAMES[side])))
    }

    fn set_up(&mut self) -> Result<(), Violation> {
        let scenario = self.scenario;
        self.clusters.iter_mut().try_for_each(|cluster| cluster.world.set_up())?;
        self.time_ns = self.clusters[A].world.time_ns.max(self.clusters[B].world.time_ns);
        for side in [A, B] {
            self.world(side).begin();
            self.observe(side).or_fail(Check::Mirror)?;
            self.add(Producer::idempotent(side));
            // A log that loses a marker turns aborted records into committed ones, even without a mirror.
            if !scenario.may_lose(side) && self.rng.u8(..4) > 0 {
                let is_second = self.rng.bool();
                self.add(Producer::transactional(side, is_second));
            }
        }
        self.add(Consumer::default());
        self.add(Operator::default());
        if scenario.has_applications {
            self.add(Applications::default());
        }
        Ok(())
    }

    fn add(&mut self, actor: impl Actor + 'static) {
        self.after(0, Event::Actor(self.actors.len(), Input::Timer));
        self.actors.push(Some(Box::new(actor)));
    }

    /// A cluster's world, with its clock advanced to the present.
    fn world(&mut self, side: Side) -> &mut World {
        let world = &mut self.clusters[side].world;
        world.time_ns = self.time_ns;
        world
    }

    fn note(&mut self, side: Side, line: fmt::Arguments<'_>) {
        self.world(side).note(line);
    }

    fn count(&mut self, side: Side, what: &'static str) {
        self.note(side, format_args!("{what}"));
        self.world(side).count(what);
    }

    fn after(&mut self, delay_ns: u64, event: Event) {
        self.next_event += 1;
        self.events.insert((self.time_ns + delay_ns, self.next_event), event);
    }

    fn run_for(&mut self, duration_ns: u64) -> Result<(), Violation> {
        let until = self.time_ns + duration_ns;
        loop {
            let own = self.events.first_key_value().map(|((time_ns, _), _)| (*time_ns, None));
            let of_worlds = [A, B].map(|side| Some((self.clusters[side].world.next_event_ns()?, Some(side))));
            let next = of_worlds.into_iter().chain([own]).flatten().min();
            let Some((time_ns, side)) = next.filter(|(time_ns, _)| *time_ns <= until) else { break };
            self.time_ns = self.time_ns.max(time_ns);
            if let Some(side) = side {
                self.world(side).step().map_err(|violation| violation.within(NAMES[side]))?;
                self.observe(side).or_fail(Check::Mirror)?;
                self.cross_border(side);
            } else if let Some((_, event)) = self.events.pop_first() {
                self.handle(event).or_fail(Check::Mirror)?;
            }
        }
        self.time_ns = until;
        Ok(())
    }

    fn handle(&mut self, event: Event) -> Result<(), String> {
        match event {
            Event::Actor(actor, input) => self.run_actor(actor, input)?,
            Event::Arrival(link, frame) => self.arrive(link, frame),
            Event::Retry(link) => self.retry(link),
        }
        Ok(())
    }

    /// Lets a host of either cluster reach [`COMMAND`], for the faults that wait for it.
    fn mark_command(&mut self) {
        let side = self.rng.usize(..2);
        let host = self.rng.usize(..self.clusters[side].world.hosts.len());
        self.world(side).hosts[host].marks.push(COMMAND);
        self.wake(side);
    }

    fn lose_cluster(&mut self, side: Side) {
        let duration_ns = self.rng.u64(..12 * SECOND);
        let world = self.world(side);
        // A cluster that is refilling a replaced disk cannot survive a second fault.
        if !world.work.needs_calm() {
            // Several racks do not protect unsynced records from a power failure in all of them.
            world.history.topics.iter_mut().for_each(|topic| topic.survives_rack_loss &= topic.is_power_loss);
            world.black_out(&Vec::from_iter(0..world.hosts.len()), duration_ns);
            self.count(side, "clusters lost");
        }
    }

    /// Makes a world notice what was done to its nodes from outside.
    fn wake(&mut self, side: Side) {
        self.world(side).after(0, world::Event::Look { connection: 0 });
    }

    fn end_faults(&mut self) -> Result<(), Violation> {
        (self.is_ending, self.reachable_from_ns) = (true, self.time_ns + RECOVERY_NS);
        self.links.heal();
        for side in [A, B] {
            self.world(side).end_faults()?;
            self.wake(side);
        }
        Ok(())
    }
}
