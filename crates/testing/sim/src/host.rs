//! A machine: its disk, its clock, and the node on it with what that does beside requests.
//!
//! The node's workers are those of [`broker::work::LIST`], as many as its settings say. Each step of one is an event of
//! the world, a little after its time; a worker that waits for its bell sleeps until that rings, however long that
//! takes. Only the [health checks](HealthChecks) run between events.

use std::{fmt, path::Path, sync::Arc};

use broker::{
    impairments::SharedStep,
    node::{CloseError, Node},
    work::{LIST, Step, Worker},
};
use fastrand::Rng;
use metadata::config::ServerConfig;
use protocol::{
    bugs::marks,
    types::{BrokerId, Monotonic, Now, Offset, Timestamp, Uuid},
};
use storage::disk::{Disk, FaultDisk, MountedDisk};

use crate::{
    checks::HealthChecks,
    faults::{Backup, Stall},
    plan::{Cluster, Death},
    random::Streams,
    settings::{ARCHIVE, node_config},
    store::Store,
};

/// The wall clock at the start, in milliseconds.
const EPOCH_MS: i64 = 1_700_000_000_000;

const MILLION: i128 = 1_000_000;

/// What a clock says that is right and has run since the beginning.
pub(crate) fn true_time(time_ns: u64) -> Now {
    Now { mono: Monotonic(time_ns), wall: Timestamp(EPOCH_MS + (time_ns / 1_000_000) as i64) }
}

/// On which host a node is.
pub(crate) fn host_of(node: BrokerId) -> usize {
    node.0 as usize - 1
}

/// When a worker is to be called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Call {
    /// A little later: it has more to do, or its bell rang.
    Soon,
    /// At this time of its node.
    At(Monotonic),
    /// Once its bell rings.
    OnceRung,
    /// The event is in the world's calendar, and whether the bell may still call it before.
    Planned {
        at_ns: u64,
        is_early: bool,
    },
    Never,
}

struct Hand {
    /// Its place in [`LIST`].
    kind: usize,
    index: usize,
    worker: Box<dyn Worker>,
    call: Call,
    /// Set while its last step hangs on a stalled disk.
    hung: Option<Option<SharedStep>>,
    rng: Rng,
}

/// Who looks at a node after an event.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Look {
    /// Its workers: perhaps there is something to do.
    Workers,
    /// The post: perhaps it has something to say to another node.
    Post,
    /// The checks of its metadata log. The others need not look after [Raft traffic](Host::acts_in_quorum).
    Quorum,
    /// Whoever compares new leaders.
    Leaders,
    /// The checks of its partitions and coordinators.
    Broker,
    /// The check that compares it with the remote store.
    Store,
    /// The check that its disk keeps intact records.
    Intact,
    /// The checks of mirrors.
    Mirrors,
}

/// A machine.
pub(crate) struct Host {
    pub(crate) disk: FaultDisk,
    /// The remote store, if it is not on the same disk, and the number of this host there.
    pub(crate) store: Option<(Store, usize)>,
    pub(crate) config: ServerConfig,
    pub(crate) node: Option<Arc<Node>>,
    /// How often its node has ended.
    pub(crate) life: u64,
    /// How its node dies once the disk has stopped, and after how many changes of it that is.
    pub(crate) dying: Option<(Death, u64)>,
    /// How long it stays down after its next death, if a fault has said so.
    pub(crate) downtime_ns: Option<u64>,
    /// Whether its node is about to start, and the faults that wait for that are being injected.
    pub(crate) is_starting: bool,
    /// How its node dies during its next start, and after how many writes.
    pub(crate) crash_during_start: Option<(Death, u64)>,
    /// The marks that its node has reached during the current event.
    pub(crate) marks: Vec<&'static str>,
    /// The worst death since its logs were last compared.
    pub(crate) worst: Death,
    /// Whether its disk was replaced since its logs were last compared.
    pub(crate) has_other_disk: bool,
    /// Whether its metadata log was corrupted, and has not been seen repaired.
    pub(crate) has_corrupt_metadata: bool,
    /// One of its log directories has failed since its node started, or will soon.
    pub(crate) a_disk_failed: bool,
    /// How many files its process may have open.
    open_files_max: usize,
    /// Its disk is full.
    pub(crate) is_full: bool,
    /// There is no power: nobody even refuses a connection.
    pub(crate) is_off: bool,
    /// The process does nothing for a while.
    pub(crate) is_paused: bool,
    pub(crate) stall: Option<Stall>,
    /// Whether its disk has stalled since its node started.
    pub(crate) has_stalled: bool,
    pub(crate) has_lost_an_end: bool,
    /// When its disk was last replaced.
    pub(crate) disk_changed_ns: Option<u64>,
    /// When its last pause or stall ended.
    pub(crate) resumed_ns: u64,
    /// Its logs have been compared since its node started.
    pub(crate) is_compared: bool,
    /// Partitions that had no room to be opened for that, by the indexes of the history; and whether the power had been
    /// cut.
    pub(crate) to_compare: Vec<(usize, usize, bool)>,
    /// The voters that its log named when its node died last.
    pub(crate) voters: Vec<(BrokerId, Uuid)>,
    /// What its disk had at some time.
    pub(crate) backup: Option<Backup>,
    /// How far its wall clock is ahead.
    pub(crate) clock_offset_ms: i64,
    clock_drift_ppm: i64,
    /// So many times longer than elsewhere a worker waits for its thread.
    slowness: u64,
    /// Where its metadata log began when its node started.
    pub(crate) log_began_at: Offset,
    /// For each [`Look`], whether its node may have done something since.
    has_changed: [bool; 8],
    /// When the node that runs started.
    pub(crate) born_ns: u64,
    hands: Vec<Hand>,
    pub(crate) health_checks: HealthChecks,
    /// Whether the node was up, and its metadata, when it was asked how many there should be.
    asked_at: Option<(bool, Offset)>,
    streams: Streams,
    pub(crate) rng: Rng,
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host").field("node", &self.node).field("life", &self.life).finish_non_exhaustive()
    }
}

impl Host {
    /// A machine with an empty disk, and the settings of the node that will run there.
    pub(crate) fn new(index: usize, plan: &Cluster, streams: Streams) -> Result<Self, String> {
        let (planned, streams) = (&plan.nodes[index], streams.within(format_args!("host {index}")));
        Ok(Self {
            disk: FaultDisk::new(streams.stream("disk").u64(..)),
            store: None,
            config: node_config(index, plan)?,
            node: None,
            life: 0,
            dying: None,
            downtime_ns: None,
            is_starting: false,
            crash_during_start: None,
            marks: Vec::new(),
            worst: Death::Stop,
            has_other_disk: false,
            has_corrupt_metadata: false,
            a_disk_failed: false,
            open_files_max: planned.open_files_max.unwrap_or(usize::MAX),
            is_full: false,
            is_off: false,
            is_paused: false,
            stall: None,
            has_stalled: false,
            has_lost_an_end: false,
            disk_changed_ns: None,
            resumed_ns: 0,
            is_compared: false,
            to_compare: Vec::new(),
            voters: Vec::new(),
            backup: None,
            clock_offset_ms: planned.clock_offset_ms,
            clock_drift_ppm: planned.clock_drift_ppm,
            slowness: if planned.slow { 10 } else { 1 },
            log_began_at: Offset::ZERO,
            has_changed: Default::default(),
            born_ns: 0,
            hands: Vec::new(),
            health_checks: HealthChecks::default(),
            asked_at: None,
            streams,
            rng: streams.stream("life"),
        })
    }

    /// Something was done with its node. Between two such moments it cannot change, so nobody need look at it.
    pub(crate) fn acts(&mut self) {
        self.has_changed.fill(true);
    }

    /// The same for something that cannot change a partition or a coordinator, as most events cannot.
    pub(crate) fn acts_in_quorum(&mut self) {
        self.has_changed[..=Look::Quorum as usize].fill(true);
    }

    /// Whether its node may have changed since the last such look.
    pub(crate) fn has_changed_since(&mut self, look: Look) -> bool {
        std::mem::take(&mut self.has_changed[look as usize])
    }

    /// The number of its node.
    pub(crate) fn id(&self) -> BrokerId {
        BrokerId(self.config.node_id)
    }

    /// The voters that its metadata log names.
    pub(crate) fn known_voters(&self) -> Vec<(BrokerId, Uuid)> {
        self.node.as_ref().map_or_else(|| self.voters.clone(), |node| node.quorum.voters())
    }

    /// Whether its node's controller is active.
    pub(crate) fn decides(&self) -> bool {
        self.node.as_ref().is_some_and(|node| node.quorum.status().is_active)
    }

    /// What its clocks say.
    pub(crate) fn now(&self, time_ns: u64) -> Now {
        let (age, wall) = (time_ns - self.born_ns, true_time(time_ns).wall);
        let gained = age as i64 * self.clock_drift_ppm / MILLION as i64;
        Now { mono: Monotonic(age.saturating_add_signed(gained)), wall: Timestamp(wall.0 + self.clock_offset_ms) }
    }

    /// When its node's clock says so.
    pub(crate) fn time_ns(&self, at: Monotonic) -> u64 {
        // Rather a little late than too early.
        let late = u64::from(self.clock_drift_ppm != 0) * 2;
        let age = i128::from(at.0) * MILLION / (MILLION + i128::from(self.clock_drift_ppm));
        self.born_ns.saturating_add(u64::try_from(age).unwrap_or(u64::MAX)).saturating_add(late)
    }

    /// Whether logs outside the ledger may have holes. What a failing disk cannot read counts as one. So does a lost
    /// end on an old disk, where the node does not trust its own files.
    pub(crate) fn may_have_holes(&self) -> bool {
        self.a_disk_failed || self.has_lost_an_end && self.disk_changed_ns.is_some()
    }

    /// Whether the disk has stopped in the middle of something, or has no room for what must be written, and so the
    /// process has ended; with how.
    pub(crate) fn is_dead(&self) -> Option<Death> {
        // A controller stops if it has no space for its vote or for what is committed. So it does if it has to truncate
        // a deleted segment before it could rewrite its log; its next start fetches the records again.
        let has_stopped = |node: &Node| (self.is_full || node.quorum.is_corrupt()) && node.trouble().is_some();
        let is_stuck = || self.node.as_deref().is_some_and(has_stopped);
        let stopped_in_store = || self.store.as_ref().is_some_and(|(store, host)| store.is_dead(*host));
        let stopped = self.dying.filter(|(_, stop_at)| self.disk.changes() >= *stop_at || stopped_in_store());
        let stopped = stopped.map(|(death, _)| death);
        stopped.or_else(|| is_stuck().then_some(Death::Kill))
    }

    /// Whether its disk lets its node stop in the middle of what it does.
    pub(crate) fn may_be_cut_short(&self) -> bool {
        self.a_disk_failed || self.is_full || self.dying.is_some()
    }

    /// Starts a node on what the disk has.
    pub(crate) fn start(&mut self, time_ns: u64) -> Result<(), String> {
        (self.born_ns, self.is_off, self.is_compared) = (time_ns, false, false);
        if self.to_compare.drain(..).any(|(.., power)| power) {
            self.worst = Death::PowerCut;
        }
        self.acts();
        // The disk may be a new one.
        self.disk.set_open_files_max(self.open_files_max);
        let (disk, seed) = (self.all_disks(), self.rng.u64(..));
        let (config, now) = (self.config.clone(), self.now(time_ns));
        let node = collect_marks(&mut self.marks, || Node::open(config, disk, seed, now));
        let node = node.map_err(|error| format!("the node does not start: {error}"))?;
        self.log_began_at = node.quorum.status().log_start;
        self.node = Some(Arc::new(node));
        self.health_checks = HealthChecks::default();
        Ok(())
    }

    /// What its node sees as one disk.
    fn all_disks(&self) -> Arc<dyn Disk> {
        let own = Arc::new(self.disk.clone());
        match &self.store {
            Some((store, host)) => Arc::new(MountedDisk::new(own, Path::new(ARCHIVE), store.mount(*host, &self.disk))),
            None => own,
        }
    }

    /// Stops the node as an operator does: its workers end what they have begun, and then it closes.
    pub(crate) fn stop(&mut self, time_ns: u64) -> Result<(), CloseError> {
        let now = self.now(time_ns);
        let Some(node) = self.node.take() else { return Ok(()) };
        self.hands.drain(..).for_each(|mut hand| hand.worker.leave(&node, now));
        node.close(now)
    }

    /// The node is gone, from one moment to the next.
    pub(crate) fn die(&mut self, death: Death) {
        self.worst = self.worst.max(death);
        self.dying = None;
        self.node = None;
        (self.is_off, self.is_paused) = (death == Death::PowerCut, false);
        (self.stall, self.has_stalled) = (None, false);
        self.hands.clear();
        self.asked_at = None;
        self.life += 1;
        if death == Death::PowerCut { self.disk.crash() } else { self.disk.kill() }
    }

    /// Lets a worker do its next step. Gives its name and what came of it.
    pub(crate) fn work(&mut self, hand: usize, time_ns: u64) -> Option<(&'static str, usize, Step)> {
        let (now, node) = (self.now(time_ns), self.node.clone()?);
        let work = &LIST[self.hands.get(hand)?.kind];
        match work.name {
            "raft" | "impairments" | "dir-probe" => self.acts_in_quorum(),
            _ => self.acts(),
        }
        let running = work.begin_step(&node);
        let (step, hangs) = self.may_hang(|host| {
            collect_marks(&mut host.marks, || {
                host.hands[hand].worker.step(&node, now, &mut |pace, bytes, bytes_per_second| {
                    pace.record(bytes, bytes_per_second, now.mono);
                    true
                })
            })
        });
        // A real fetcher that hangs in one directory is replaced, so that the others continue.
        let is_rescued = work.name == "fetcher" && self.stall.as_ref().is_some_and(|it| it.dir != Path::new("/"));
        let Hand { kind, index, call, hung, .. } = &mut self.hands[hand];
        *hung = (hangs && !is_rescued).then_some(running);
        *call = match step {
            _ if hung.is_some() => Call::Never,
            Step::Again => Call::Soon,
            Step::SleepUntil(until) => Call::At(until),
            Step::Idle => Call::OnceRung,
            Step::Done => Call::Never,
        };
        Some((LIST[*kind].name, *index, step))
    }

    /// Lets the workers continue that have hung.
    pub(crate) fn release_workers(&mut self) {
        for hand in &mut self.hands {
            if hand.hung.take().is_some() {
                hand.call = Call::Soon;
            }
        }
        self.acts();
    }

    /// Whom to call, and when: those for whom that has changed.
    ///
    /// # Arguments
    /// - `late_us_max`: a worker comes at most so much later than it could.
    /// - `has_faults`: whether this host may be slow. Such a follower might never catch up with a busy leader.
    pub(crate) fn calls(&mut self, time_ns: u64, late_us_max: u64, has_faults: bool) -> Vec<(usize, u64)> {
        let Some(node) = self.node.clone().filter(|_| self.has_changed_since(Look::Workers)) else { return Vec::new() };
        let now = Some((node.is_up(), node.metadata_offset()));
        let is_news = std::mem::replace(&mut self.asked_at, now) != now;
        for (kind, work) in LIST.iter().enumerate().filter(|(_, work)| !work.is_health_check()) {
            if is_news {
                let there = self.hands.iter().filter(|hand| hand.kind == kind).count();
                self.hands.extend((there..work.workers(&node)).map(|index| Hand {
                    kind,
                    index,
                    worker: (work.new)(index),
                    call: Call::Soon,
                    hung: None,
                    rng: self.streams.stream(format_args!("{}-{index} in life {}", work.name, self.life)),
                }));
            }
        }
        // A notification wakes the first of the sleeping workers that share it.
        let mut previous = None;
        for hand in self.hands.iter_mut().filter(|hand| hand.is_asleep()) {
            let notify = (LIST[hand.kind].notify)(&node, hand.index);
            if previous.replace(notify).is_none_or(|previous| !std::ptr::eq(previous, notify)) && notify.take() {
                hand.call = Call::Soon;
            }
        }
        let mut calls = Vec::new();
        let late_us_max = if has_faults { late_us_max * self.slowness } else { late_us_max };
        for i in 0..self.hands.len() {
            let (at_ns, is_early) = match self.hands[i].call {
                Call::Soon => (time_ns + self.hands[i].rng.u64(..=late_us_max) * 1000, false),
                Call::At(at) => {
                    let at_ns = self.time_ns(at).max(time_ns);
                    (at_ns.saturating_add(self.hands[i].rng.u64(..1_000_000)), true)
                }
                Call::OnceRung | Call::Planned { .. } | Call::Never => continue,
            };
            self.hands[i].call = Call::Planned { at_ns, is_early };
            calls.push((i, at_ns));
        }
        calls
    }

    /// Whether that worker was to be called now. An event may be of a call that a bell has made sooner.
    pub(crate) fn is_called(&self, hand: usize, at_ns: u64) -> bool {
        matches!(self.hands.get(hand), Some(Hand { call: Call::Planned { at_ns: known, .. }, .. }) if *known == at_ns)
    }
}

impl Hand {
    fn is_asleep(&self) -> bool {
        matches!(self.call, Call::At(_) | Call::OnceRung | Call::Planned { is_early: true, .. })
    }
}

/// Runs code of a node, and adds the marks that it reaches. The checks run the same code on copies of disks, and those
/// marks must not count.
pub(crate) fn collect_marks<T>(reached: &mut Vec<&'static str>, run: impl FnOnce() -> T) -> T {
    drop(marks::take());
    let result = run();
    reached.extend(marks::take());
    result
}
