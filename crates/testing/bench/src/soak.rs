//! A long run with kills and churn: no acknowledged record may be lost, and no resource may keep growing.
//!
//! The first node is never killed, so its figures show the effect of age. When it is the active controller, it is
//! frozen until another takes over, so that controllers keep being killed.

mod churn;
mod samples;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow};
use rustix::process::Signal;
use testkit::process;

use self::{
    churn::Churn,
    samples::{History, Processes},
};
use crate::{
    cluster::{
        nodes::{Cluster, Shape},
        router::{Router, retry},
    },
    system::Launch,
    usage::{children_cpu_seconds, cpu_seconds},
    verified::Traffic,
};

const VERIFIED_TOPIC: &str = "verified";
const VERIFIED_PARTITIONS: i32 = 6;
const BATCH_INTERVAL: Duration = Duration::from_millis(100);
/// An hour has 240 cycles.
const CYCLE_INTERVAL: Duration = Duration::from_secs(15);
/// The time from one recovery to the next kill; shorter in a short run.
const KILL_INTERVAL: Duration = Duration::from_secs(60);
/// Longer than the quorum's default fetch and election timeouts together.
const FREEZE: Duration = Duration::from_secs(6);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Length {
    /// One cycle per [`CYCLE_INTERVAL`] for this long.
    Duration(Duration),
    /// This many cycles, without pauses.
    Cycles(u32),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan<'a> {
    pub(crate) nodes: usize,
    pub(crate) length: Length,
    /// Multiplies the size of each cycle.
    pub(crate) scale: f64,
    pub(crate) settings: &'a [String],
}

impl Plan<'_> {
    /// How long unused state is kept. It must reach its steady size before cycle 50.
    fn expiry(&self) -> Duration {
        Duration::from_secs(if matches!(self.length, Length::Cycles(_)) { 3 } else { 120 })
    }

    fn settings(&self) -> Vec<String> {
        let (expiry, nodes) = (self.expiry().as_millis(), self.nodes);
        let check = (expiry / 10).max(1000);
        // Deduplication needs the producer's state, so it has to survive a failover.
        let producer_expiry = if nodes == 1 { expiry } else { 120_000 };
        let min_isr = nodes.min(2);
        let lines = format!(
            "auto.create.topics.enable=false
             leader.imbalance.check.interval.seconds=15
             min.insync.replicas={min_isr}
             offsets.topic.replication.factor={nodes}
             offsets.topic.num.partitions=5
             offsets.topic.segment.bytes=1048576
             offsets.retention.minutes=1
             offsets.retention.check.interval.ms={check}
             transaction.state.log.replication.factor={nodes}
             transaction.state.log.min.isr={min_isr}
             transaction.state.log.num.partitions=5
             transaction.state.log.segment.bytes=1048576
             transactional.id.expiration.ms={producer_expiry}
             transaction.remove.expired.transaction.cleanup.interval.ms={check}
             producer.id.expiration.ms={producer_expiry}
             producer.id.expiration.check.interval.ms={check}
             log.retention.check.interval.ms={check}
             log.segment.delete.delay.ms={check}
             log.cleaner.backoff.ms={check}
             log.cleaner.delete.retention.ms={expiry}
             metadata.log.max.record.bytes.between.snapshots=1048576
             metadata.log.segment.bytes=8388608
             metadata.max.retention.bytes=8388608"
        );
        lines.lines().map(|line| line.trim().to_owned()).chain(self.settings.iter().cloned()).collect()
    }
}

pub(crate) fn run(launches: &mut [Launch], plan: &Plan<'_>) -> Result<()> {
    launches.iter_mut().try_for_each(|launch| soak(launch, plan).with_context(|| format!("soak of {}", launch.name)))
}

fn soak(launch: &mut Launch, plan: &Plan<'_>) -> Result<()> {
    let settings = plan.settings();
    let settings = &settings.iter().map(String::as_str).collect::<Vec<_>>();
    let shape = Shape { voters: plan.nodes, brokers: plan.nodes, has_store: false, settings };
    let mut cluster = Cluster::shaped(launch, shape)?;
    eprintln!("Soak {}: started in {}", cluster.name, cluster.home.display());
    let mut router = Router::new(&cluster.targets);
    let configs = [("segment.bytes", "4194304"), ("retention.ms", "-1")];
    let topic = router.create_topics(&[VERIFIED_TOPIC.to_owned()], VERIFIED_PARTITIONS, &configs)?.remove(0);
    let mut traffic = Traffic::start(&cluster.targets, topic, BATCH_INTERVAL)?;
    let churn = Churn::new(router, plan.scale, plan.expiry())?;
    let processes = Processes::of(&cluster);
    let history = History::new(&cluster, processes.clone());

    let cpu = |cluster: &Cluster| anyhow::Ok(cluster.cpu()? + children_cpu_seconds()? + cpu_seconds("self")?);
    let (begin, cpu_before, length) = (Instant::now(), cpu(&cluster)?, plan.length);
    let is_over = Arc::new(AtomicBool::new(false));
    // Not a scoped thread, because a failure should end the run without waiting for the retries of a cycle.
    let cycles = thread::spawn({
        let is_over = Arc::clone(&is_over);
        move || run_cycles(churn, history, length, &is_over)
    });
    let kill_interval = match length {
        Length::Duration(duration) => KILL_INTERVAL.min(duration / 8),
        Length::Cycles(_) => CYCLE_INTERVAL,
    };
    let (mut kills, mut recovered) = (Kills::default(), begin);
    let mut supervise = || {
        while !cycles.is_finished() {
            cluster.ensure_running()?;
            traffic.check()?;
            if plan.nodes > 1 && recovered.elapsed() > kill_interval {
                kills.next(&mut cluster, &mut traffic, &processes)?;
                recovered = Instant::now();
            }
            thread::sleep(Duration::from_millis(200));
        }
        anyhow::Ok(())
    };
    supervise().inspect_err(|_| is_over.store(true, Ordering::Relaxed))?;
    let history = cycles.join().map_err(|_| anyhow!("the churn panicked"))??;
    let (seconds, cpu) = (begin.elapsed().as_secs_f64(), cpu(&cluster)? - cpu_before);
    history.print_summary();

    let longest_gap = kills.longest_gap.max(traffic.take_longest_gap());
    let records = traffic.finish()?;
    cluster.ensure_running()?;
    println!(
        "\n{records} acknowledged records were read once and in order from every replica. {seconds:.0} s, {} kills \
         ({} of the active controller), longest gap between acknowledgments {longest_gap:.1?}, {cpu:.0} CPU seconds \
         including the load generator.",
        kills.count, kills.of_controller,
    );
    Ok(())
}

fn run_cycles(mut churn: Churn, mut history: History, length: Length, is_over: &AtomicBool) -> Result<History> {
    let begin = Instant::now();
    for cycle in (1..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
        churn.cycle(cycle).with_context(|| format!("cycle {cycle}"))?;
        let is_last = match length {
            Length::Cycles(count) => cycle == count,
            Length::Duration(duration) => {
                thread::sleep((CYCLE_INTERVAL * cycle).min(duration).saturating_sub(begin.elapsed()));
                begin.elapsed() >= duration
            }
        };
        history.sample(cycle, is_last);
        if is_last {
            break;
        }
    }
    Ok(history)
}

#[derive(Debug, Default)]
struct Kills {
    count: usize,
    of_controller: usize,
    longest_gap: Duration,
}

impl Kills {
    /// Kills a node, restarts it, and waits for full ISRs. Every third kill aims at the active controller.
    fn next(&mut self, cluster: &mut Cluster, traffic: &mut Traffic, processes: &Processes) -> Result<()> {
        let find_controller =
            |cluster: &Cluster| retry("finding the active controller", || cluster.active_controller());
        let wants_controller = self.count % 3 == 1;
        let mut controller = find_controller(cluster)?;
        if wants_controller && controller == 0 {
            let pid = cluster.node(0).pid().context("node 1 is not running")?;
            eprintln!("Soak {}: freezing node 1, the active controller, for {FREEZE:?}", cluster.name);
            traffic.during_burst(|| process::send(pid, Signal::STOP))?;
            thread::sleep(FREEZE);
            process::send(pid, Signal::CONT)?;
            // Its metadata is stale for a moment.
            thread::sleep(FREEZE);
            cluster.wait_in_sync(0)?;
            controller = find_controller(cluster)?;
        }
        let victim = if wants_controller && controller != 0 { controller } else { 1 + self.count % 2 };
        processes.set(victim, None);
        traffic.during_burst(|| cluster.node(victim).kill())?;
        let killed = Instant::now();
        // A restart before the failover takes other paths than one after it.
        let is_immediate = self.count % 4 == 3;
        if !is_immediate {
            cluster.wait_failover((0, None), victim)?;
            thread::sleep(Duration::from_secs(self.count as u64 % 5));
        }
        cluster.node(victim).start()?;
        processes.set(victim, cluster.node(victim).pid());
        [victim, 0].into_iter().try_for_each(|place| cluster.wait_in_sync(place))?;

        let in_sync = killed.elapsed();
        traffic.wait_healthy()?;
        let gap = traffic.take_longest_gap();
        self.count += 1;
        self.of_controller += usize::from(victim == controller);
        self.longest_gap = self.longest_gap.max(gap);
        eprintln!(
            "Soak {}: kill {} of node {}{}, in sync after {in_sync:.1?}; {} records acknowledged, \
             longest gap {gap:.1?}",
            cluster.name,
            self.count,
            victim + 1,
            if victim == controller { " (active controller)" } else { "" },
            traffic.acknowledged(),
        );
        Ok(())
    }
}
