//! The node for one size of one dimension, and the ways to measure it.

use std::{
    fs, iter,
    ops::Range,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use parking_lot::Mutex;
use rustix::process::Signal;
use testkit::{
    node::{Node, tail},
    ports::free_address,
    process,
};

use super::{
    Benchmark, Plan,
    report::{Cell, Results},
};
use crate::{
    cluster::nodes::{Cluster, Shape},
    system::Launch,
    table::Spread,
    usage::{anonymous_mib, exact_cpu_seconds},
    wire::{Connection, Target, Topic},
};

pub(super) const MILLI: f64 = 1e3;
pub(super) const MICRO: f64 = 1e6;

const SETTINGS: [&str; 3] = [
    "offsets.topic.replication.factor=1",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
];
/// Apache Kafka rejects a request that needs more than 10,000 metadata records.
const PARTITIONS_PER_REQUEST: usize = 1000;
/// Concurrent clients that fill the node share its fsyncs.
const FILLERS: usize = 16;
/// A cost is the median of this many passes.
const PASSES: usize = 3;
const PASS_MAX: Duration = Duration::from_millis(400);
/// A JVM needs this long to compile the code of an operation.
const JVM_WARM_UP: Duration = Duration::from_secs(4);
/// The time for work that follows the last response of a pass.
const AFTERMATH: Duration = Duration::from_millis(30);
const SETTLE_MAX: Duration = Duration::from_secs(20);

pub(super) struct Site {
    label: String,
    cluster: Cluster,
    /// `None` for Apache Kafka.
    pub(super) milena: Option<PathBuf>,
    /// The address of Milena's metrics and health checks.
    pub(super) http: String,
    deadline: Deadline,
    idle_window: Duration,
    /// The share of a core that the node used when it last settled.
    idle_share: f64,
    results: Results,
}

/// Kills the node at the time limit, which ends every blocked request.
struct Deadline {
    at: Instant,
    pid: Arc<Mutex<Option<u32>>>,
    _cancel: mpsc::Sender<()>,
}

impl Deadline {
    fn after(limit: Duration, pid: Option<u32>) -> Self {
        let (at, pid, (cancel, canceled)) = (Instant::now() + limit, Arc::new(Mutex::new(pid)), mpsc::channel());
        let victim = Arc::clone(&pid);
        thread::spawn(move || {
            if canceled.recv_timeout(limit) == Err(RecvTimeoutError::Timeout)
                && let Some(pid) = *victim.lock()
            {
                _ = process::send(pid, Signal::KILL);
            }
        });
        Self { at, pid, _cancel: cancel }
    }

    fn check(&self) -> Result<()> {
        ensure!(Instant::now() < self.at, "the time limit has passed");
        Ok(())
    }
}

impl Site {
    /// Runs a benchmark on a new node, and removes the node's files.
    pub(super) fn run(launch: &mut Launch, benchmark: &Benchmark, size: usize, plan: &Plan<'_>) -> Results {
        let label = format!("{}, {size}, {}", benchmark.title, launch.name);
        eprintln!("{label}: starting");
        let begin = Instant::now();
        let mut site = match Self::start(launch, &label, benchmark.settings, plan) {
            Ok(site) => site,
            Err(error) => {
                let errors = vec![format!("{label}: {error:#}")];
                return Results { rows: Vec::new(), ended: Some(Cell::Failed), errors };
            }
        };
        if let Err(error) = (benchmark.run)(&mut site, size) {
            site.results.ended = Some(site.failure(&error));
        }
        let Self { cluster, deadline, results, .. } = site;
        let home = cluster.home.clone();
        drop((deadline, cluster));
        _ = fs::remove_dir_all(home);
        eprintln!("{label}: finished after {:.0?}", begin.elapsed());
        results
    }

    fn start(launch: &mut Launch, label: &str, settings: &[&str], plan: &Plan<'_>) -> Result<Self> {
        let http = free_address();
        let listener = format!("milena.http.listener={http}");
        let given = plan.settings.iter().map(String::as_str).collect::<Vec<_>>();
        let settings = &[&SETTINGS[..], &[&listener], settings, &given].concat();
        let mut cluster = Cluster::shaped(launch, Shape { voters: 1, brokers: 1, has_store: false, settings })?;
        Ok(Self {
            label: label.to_owned(),
            deadline: Deadline::after(plan.limit, cluster.node(0).pid()),
            cluster,
            milena: launch.product().binary().map(ToOwned::to_owned),
            http,
            idle_window: plan.idle,
            idle_share: 0.0,
            results: Results::default(),
        })
    }

    pub(super) fn target(&self) -> &Target {
        &self.cluster.targets[0]
    }

    pub(super) fn connect(&self) -> Result<Connection> {
        Connection::open(self.target())
    }

    pub(super) fn data(&self) -> PathBuf {
        self.cluster.data().remove(0)
    }

    pub(super) fn pid(&self) -> Result<u32> {
        self.cluster.pids().first().copied().context("the node is not running")
    }

    pub(super) fn cpu(&self) -> Result<f64> {
        exact_cpu_seconds(self.pid()?)
    }

    /// Fails after the time limit.
    pub(super) fn check(&self) -> Result<()> {
        self.deadline.check()
    }

    /// Measures a row. Its failure does not keep the following rows from being measured.
    pub(super) fn row<T: Into<Cell>>(&mut self, name: &'static str, measure: impl FnOnce(&mut Self) -> Result<T>) {
        let cell = match self.check().and_then(|()| measure(self)) {
            Ok(value) => value.into(),
            Err(error) => self.failure(&error.context(name)),
        };
        eprintln!("{}: {name}: {cell}", self.label);
        self.results.rows.push((name, cell));
    }

    /// Measures a row that has no counterpart in Apache Kafka.
    pub(super) fn milena_row<T: Into<Cell>>(
        &mut self,
        name: &'static str,
        measure: impl FnOnce(&mut Self) -> Result<T>,
    ) {
        if self.milena.is_some() {
            self.row(name, measure);
        } else {
            self.results.rows.push((name, Cell::NotApplicable));
        }
    }

    fn failure(&mut self, error: &anyhow::Error) -> Cell {
        let (cell, reason) = match self.check() {
            Ok(()) => (Cell::Failed, format!("{error:#}. End of its log: {:.600}", tail(&self.cluster.node(0).log()))),
            Err(late) => (Cell::TimedOut, late.to_string()),
        };
        let message = format!("{}: {reason}", self.label);
        if !self.results.errors.contains(&message) {
            eprintln!("{message}");
            self.results.errors.push(message);
        }
        cell
    }

    /// Brings the node to its size and lets it settle. Reports the CPU time of both, and the node's memory.
    pub(super) fn fill<T>(&mut self, fill: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let before = self.cpu()?;
        let filled = fill(self)?;
        self.settle()?;
        self.row("setup, CPU s", |site| Ok(site.cpu()? - before));
        self.row("memory, MiB", |site| anonymous_mib(site.pid()?));
        Ok(filled)
    }

    /// Calls `work` for each number below `count` on several connections, and retries while coordinators are loading.
    pub(super) fn in_parallel(
        &self,
        count: usize,
        work: impl Fn(&mut Connection, usize) -> Result<()> + Sync,
    ) -> Result<()> {
        let next = AtomicUsize::new(0);
        let fill = || -> Result<()> {
            let mut connection = self.connect()?;
            for number in iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|next| *next < count) {
                self.retry(|| work(&mut connection, number)).inspect_err(|_| next.store(count, Ordering::Relaxed))?;
            }
            Ok(())
        };
        thread::scope(|scope| {
            let threads = (0..FILLERS).map(|_| scope.spawn(fill)).collect::<Vec<_>>();
            threads.into_iter().try_for_each(|thread| thread.join().map_err(|_| anyhow!("a client panicked"))?)
        })
    }

    /// Repeats an attempt until it succeeds, the node exits, or the time limit passes.
    pub(super) fn retry<T>(&self, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
        let (begin, mut is_logged) = (Instant::now(), false);
        loop {
            let error = match attempt() {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            // A process that has exited has no memory.
            if self.check().is_err() || self.pid().and_then(anonymous_mib).is_err() {
                return Err(error);
            }
            if !is_logged && begin.elapsed() > Duration::from_secs(15) {
                is_logged = true;
                eprintln!("{}: retrying: {error:#}", self.label);
            }
            thread::sleep((begin.elapsed() / 20).clamp(Duration::from_millis(5), Duration::from_millis(500)));
        }
    }

    /// Creates topics named `prefix-NUMBER`, and waits until all their partitions respond.
    pub(super) fn create_topics(
        &self,
        prefix: &str,
        count: usize,
        partitions: i32,
        configs: &[(&str, &str)],
    ) -> Result<Vec<Topic>> {
        let mut connection = self.connect()?;
        let names = (0..count).map(|number| format!("{prefix}-{number}")).collect::<Vec<_>>();
        let mut topics = Vec::new();
        for names in names.chunks((PARTITIONS_PER_REQUEST / partitions as usize).max(1)) {
            let created = connection.create_configured(names, partitions, 1, configs)?;
            self.wait_usable(&mut connection, &created)?;
            topics.extend(created);
        }
        Ok(topics)
    }

    pub(super) fn wait_usable(&self, connection: &mut Connection, topics: &[Topic]) -> Result<()> {
        let partitions = topics.iter().map(|topic| (topic, (0..topic.partitions).collect())).collect();
        self.retry(|| {
            let count = connection.unusable(&partitions)?.len();
            ensure!(count == 0, "{count} partitions do not respond");
            Ok(())
        })
    }

    /// Ends the node with `end` and starts it again, without waiting until it responds.
    pub(super) fn restart(&mut self, end: impl FnOnce(&mut Node) -> Result<()>) -> Result<()> {
        let node = self.cluster.node(0);
        let ended = end(node);
        *self.deadline.pid.lock() = None;
        ended?;
        node.launch()?;
        *self.deadline.pid.lock() = node.pid();
        self.check()
    }

    /// The share of a core that the node uses during the next `window`.
    fn share(&self, window: Duration) -> Result<f64> {
        let (begin, before) = (Instant::now(), self.cpu()?);
        thread::sleep(window);
        self.check()?;
        Ok((self.cpu()? - before) / begin.elapsed().as_secs_f64())
    }

    /// Waits until the node's CPU use is negligible, or low and no longer falling.
    pub(super) fn settle(&mut self) -> Result<()> {
        let (begin, mut previous) = (Instant::now(), f64::INFINITY);
        loop {
            let share = self.share(Duration::from_secs(1))?;
            let is_level = share < 0.2 && (0.7..1.5).contains(&(share / previous));
            if share < 0.01 || is_level || begin.elapsed() > SETTLE_MAX {
                self.idle_share = share.min(previous);
                return Ok(());
            }
            previous = share;
        }
    }

    pub(super) fn idle_row(&mut self) {
        self.row("idle, % of a core", |site| {
            site.idle_share = site.share(site.idle_window)?;
            Ok(site.idle_share * 100.0)
        });
    }

    /// The CPU seconds that `work` adds to those of the idle node.
    pub(super) fn cpu_of(&self, work: impl FnOnce() -> Result<()>) -> Result<f64> {
        let (begin, before) = (Instant::now(), self.cpu()?);
        work()?;
        thread::sleep(AFTERMATH);
        Ok(self.cpu()? - before - self.idle_share * begin.elapsed().as_secs_f64())
    }

    /// The CPU seconds of one operation times `unit`, from passes of up to `count`. Each gets a new number.
    pub(super) fn cost(
        &self,
        unit: f64,
        count: usize,
        operation: impl FnMut(&mut Connection, usize) -> Result<()>,
    ) -> Result<Cell> {
        self.cost_after(unit, count, |_, _| Ok(()), operation)
    }

    /// Like [`cost`](Self::cost), where `prepare` gets the numbers of each pass before it is measured.
    pub(super) fn cost_after(
        &self,
        unit: f64,
        count: usize,
        mut prepare: impl FnMut(&mut Connection, Range<usize>) -> Result<()>,
        mut operation: impl FnMut(&mut Connection, usize) -> Result<()>,
    ) -> Result<Cell> {
        let mut connection = self.connect()?;
        let (mut next, mut prepared) = (0, 0);
        let mut pass = || -> Result<f64> {
            let first = next;
            prepare(&mut connection, prepared..first + count)?;
            prepared = first + count;
            let begin = Instant::now();
            let cpu = self.cpu_of(|| {
                while next == first || next < prepared && begin.elapsed() < PASS_MAX {
                    operation(&mut connection, next)?;
                    next += 1;
                }
                Ok(())
            })?;
            Ok(cpu / (next - first) as f64)
        };
        let warm = Instant::now() + if self.milena.is_some() { Duration::ZERO } else { JVM_WARM_UP };
        pass()?;
        while Instant::now() < warm {
            pass()?;
        }
        let passes = (0..PASSES).map(|_| pass()).collect::<Result<Vec<_>>>()?;
        Ok(Cell::cost(Spread::of(passes).median * unit))
    }
}
