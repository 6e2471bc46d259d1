//! A large cluster on one machine, through two failovers and a rolling restart, with verified traffic throughout.
//!
//! The nodes compete for the cores, so elapsed times are mostly an upper bound. CPU times carry over to real clusters.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};

use crate::{
    cluster::{
        nodes::{Cluster, Shape},
        router::{Router, retry},
    },
    system::Launch,
    table::{self, Spread},
    usage::{anonymous_mib, children_cpu_seconds, descriptors, exact_cpu_seconds, sockets, threads},
    verified::Traffic,
    wire::Topic,
};

pub(crate) const CONTROLLERS: usize = 3;
const REPLICATION_FACTOR: usize = 3;
const PARTITIONS_PER_TOPIC: usize = 10;
const TOPICS_PER_REQUEST: usize = 100;
const VERIFIED_PARTITIONS_PER_BROKER: usize = 2;
const BATCH_INTERVAL: Duration = Duration::from_millis(500);

/// With default timeouts, nodes that wait for a core would lose their sessions and the quorum.
const SETTINGS: [&str; 7] = [
    "controller.quorum.fetch.timeout.ms=20000",
    "controller.quorum.election.timeout.ms=5000",
    "controller.quorum.request.timeout.ms=20000",
    "broker.session.timeout.ms=60000",
    "replica.lag.time.max.ms=120000",
    "min.insync.replicas=2",
    "auto.create.topics.enable=false",
];

#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan<'a> {
    pub(crate) brokers: usize,
    pub(crate) replicas: usize,
    /// How long idle CPU is measured.
    pub(crate) idle: Duration,
    pub(crate) settings: &'a [String],
}

pub(crate) fn run(launches: &mut [Launch], plan: &Plan<'_>) -> Result<()> {
    launches.iter_mut().try_for_each(|launch| fleet(launch, plan).with_context(|| format!("fleet of {}", launch.name)))
}

fn fleet(launch: &mut Launch, plan: &Plan<'_>) -> Result<()> {
    let settings = &SETTINGS.into_iter().chain(plan.settings.iter().map(String::as_str)).collect::<Vec<_>>();
    eprintln!("Fleet {}: starting {} brokers", launch.name, plan.brokers);
    let shape = Shape { voters: CONTROLLERS, brokers: plan.brokers, has_store: false, settings };
    let mut fleet = Fleet { cluster: Cluster::shaped(launch, shape)?, traffic: None, phases: Vec::new() };
    eprintln!("Fleet {}: started in {}", launch.name, fleet.cluster.home.display());
    let (topic, replicas) = fleet.phase("create topics", |fleet| fleet.create_topics(plan))?;
    fleet.print_nodes("after creating the topics", plan.idle)?;

    fleet.traffic = Some(Traffic::start(&fleet.cluster.targets, topic.clone(), BATCH_INTERVAL)?);
    fleet.phase("traffic only", |_| {
        thread::sleep(plan.idle);
        Ok(())
    })?;
    let controller = fleet.active_controller()?;
    let broker = plan.brokers - if controller == plan.brokers - 1 { 2 } else { 1 };
    fleet.kill_and_restart("a broker", broker, &topic)?;
    fleet.kill_and_restart("the active controller", fleet.active_controller()?, &topic)?;
    fleet.phase("rolling restart", Fleet::roll)?;

    let traffic = fleet.traffic.take().context("there is no traffic")?;
    let records = fleet.phase("verify all replicas", |_| traffic.finish())?;
    fleet.print_nodes("after the rolling restart", plan.idle)?;
    let title = format!("{}: {} brokers with {replicas} replicas", launch.name, plan.brokers);
    let head = ["", "elapsed, s", "CPU of all nodes, s", "longest gap between acknowledgments, s"];
    table::print(&title, &head, &fleet.phases);
    println!("\n{records} acknowledged records were read once and in order from every replica.");
    Ok(())
}

struct Fleet {
    cluster: Cluster,
    traffic: Option<Traffic>,
    phases: Vec<Vec<String>>,
}

impl Fleet {
    /// The CPU seconds of all nodes, including the processes that have ended.
    fn cpu(&self) -> Result<f64> {
        Ok(self.cluster.pids().into_iter().map(exact_cpu_seconds).sum::<Result<f64>>()? + children_cpu_seconds()?)
    }

    fn phase<T>(&mut self, name: &str, work: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let (begin, before) = (Instant::now(), self.cpu()?);
        let value = work(self).with_context(|| name.to_owned())?;
        let (seconds, cpu) = (begin.elapsed().as_secs_f64(), self.cpu()? - before);
        self.check()?;
        // A gap that this phase caused may end after it.
        self.traffic.as_mut().map_or(Ok(()), Traffic::wait_healthy)?;
        let gap = self.traffic.as_ref().map(|traffic| format!("{:.2}", traffic.take_longest_gap().as_secs_f64()));
        let gap = gap.unwrap_or_else(|| "n/a".to_owned());
        eprintln!("Fleet {}: {name}: {seconds:.2} s, {cpu:.2} CPU s, longest gap {gap}", self.cluster.name);
        self.phases.push(vec![name.to_owned(), format!("{seconds:.2}"), format!("{cpu:.2}"), gap]);
        Ok(value)
    }

    fn check(&mut self) -> Result<()> {
        self.cluster.ensure_running()?;
        self.traffic.as_mut().map_or(Ok(()), Traffic::check)
    }

    fn active_controller(&self) -> Result<usize> {
        retry("finding the active controller", || self.cluster.active_controller())
    }

    /// Returns the topic for the verified traffic, and the number of all replicas.
    fn create_topics(&mut self, plan: &Plan<'_>) -> Result<(Topic, usize)> {
        let mut router = Router::new(&self.cluster.targets);
        let verified = plan.brokers * VERIFIED_PARTITIONS_PER_BROKER;
        let count = plan.replicas.div_ceil(REPLICATION_FACTOR).saturating_sub(verified).div_ceil(PARTITIONS_PER_TOPIC);
        let names = (0..count).map(|number| format!("topic-{number}")).collect::<Vec<_>>();
        for names in names.chunks(TOPICS_PER_REQUEST) {
            router.create_topics(names, PARTITIONS_PER_TOPIC as i32, &[])?;
        }
        // A node that knows the last topic knows all of them.
        let topic = router.create_topics(&["verified".to_owned()], i32::try_from(verified)?, &[])?.remove(0);
        for place in 0..plan.brokers {
            self.cluster.wait_partitions((place, Some(&topic)), "leaders", |partition| partition.leader_id.0 < 0)?;
        }
        self.cluster.wait_in_sync(0)?;
        Ok((topic, (count * PARTITIONS_PER_TOPIC + verified) * REPLICATION_FACTOR))
    }

    fn kill_and_restart(&mut self, what: &str, victim: usize, topic: &Topic) -> Result<()> {
        let others = (0..self.cluster.targets.len()).filter(|place| *place != victim).collect::<Vec<_>>();
        let traffic = self.traffic.as_ref().context("there is no traffic")?;
        // The phase starts after the burst, whose CPU time is not part of the failover.
        traffic.during_burst(|| self.cluster.node(victim).kill())?;
        self.phase(&format!("failover after kill -9 of {what}"), |fleet| {
            // The metadata of all topics is expensive, so only one node is polled for it, and last.
            others.iter().try_for_each(|place| fleet.cluster.wait_failover((*place, Some(topic)), victim))?;
            fleet.cluster.wait_failover((others[0], None), victim)
        })?;
        self.phase("its restart, until all ISRs are full", |fleet| fleet.rejoin(victim, others[0]))
    }

    /// Starts a node that `observer` knows to have left all ISRs, and waits until it is back in them.
    fn rejoin(&mut self, place: usize, observer: usize) -> Result<()> {
        self.cluster.node(place).start()?;
        self.cluster.wait_in_sync(observer)
    }

    fn roll(&mut self) -> Result<()> {
        let count = self.cluster.targets.len();
        for place in (0..count).rev() {
            let (begin, observer) = (Instant::now(), (place + 1) % count);
            let stop = self.cluster.node(place).stop()?;
            self.cluster.wait_failover((observer, None), place)?;
            self.rejoin(place, observer)?;
            self.check()?;
            let (name, id) = (&self.cluster.name, place + 1);
            eprintln!("Fleet {name}: node {id} stopped after {stop:.1?}, in sync after {:.1?}", begin.elapsed());
        }
        Ok(())
    }

    /// Prints what each node uses without traffic.
    fn print_nodes(&mut self, when: &str, idle: Duration) -> Result<()> {
        // Lets the work of the last phase end.
        thread::sleep(idle);
        self.check()?;
        let pids = self.cluster.pids();
        let before = pids.iter().copied().map(exact_cpu_seconds).collect::<Result<Vec<_>>>()?;
        let begin = Instant::now();
        thread::sleep(idle);
        let mut nodes = Vec::new();
        for (pid, before) in pids.into_iter().zip(before) {
            let share = (exact_cpu_seconds(pid)? - before) / begin.elapsed().as_secs_f64();
            nodes.push([share * 100.0, anonymous_mib(pid)?, threads(pid)?, sockets(pid)?, descriptors(pid)?]);
        }
        let (controllers, brokers) = nodes.split_at(CONTROLLERS);
        let mut lines = Vec::new();
        for (role, nodes) in [("broker and controller", controllers), ("broker", brokers)] {
            let cell = |(figure, digits): (usize, usize)| {
                format!("{:.digits$}", Spread::of(nodes.iter().map(|node| node[figure])))
            };
            if !nodes.is_empty() {
                lines.push(
                    [role.to_owned()].into_iter().chain([2, 0, 0, 0, 0].into_iter().enumerate().map(cell)).collect(),
                );
            }
        }
        let head = ["", "idle, % of a core", "memory, MiB", "threads", "sockets", "descriptors"];
        table::print(&format!("{}: each node {when}, median (min … max)", self.cluster.name), &head, &lines);
        Ok(())
    }
}
