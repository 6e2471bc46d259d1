//! What differs from run to run: the node's settings and the weather, drawn from the seed.
//!
//! Each run draws its own mixture, so that what is rare in one is common in another: tiny segments, a checkpoint every
//! second, syncs that take long, a metadata snapshot every few records.

use fastrand::Rng;
use metadata::config::{
    ServerConfig,
    properties::Properties,
    value::{Address, Voter},
};

use crate::host::Death;

/// As long as a transaction may last: no run has the time for it, and the clocks of two hosts are never so far apart. A
/// coordinator goes by its own, also for what it takes over.
pub(crate) const TRANSACTION_MS: i32 = 7_200_000;

/// The session timeout of consumer groups. It is short, so that members often lose their partitions.
pub(crate) const SESSION_MS: u64 = 3_000;

/// The folder with the remote store. A single host may have it on its own disk.
pub(crate) const ARCHIVE: &str = "/archive";

/// How much of a committed record corruption may destroy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Corruption {
    /// One intact copy of every batch is left.
    Repairable,
    /// No copy of some batches is left, and an operator discards their offsets.
    Lossy,
}

/// What a person chooses about a run, apart from its seed.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// How many hosts there are, with a node on each.
    pub hosts: usize,
    /// After so many events the faults end, and everything has to settle. With restores, or with several hosts and
    /// pipelines or moves, it is five times as many.
    pub steps: u64,
    /// Whether the power may be cut; else the node is only killed and stopped.
    pub power_cuts: bool,
    /// Whether all clients use transactions and consumer groups. Both take many steps, so less goes wrong.
    pub pipelines: bool,
    /// Whether disks may be full for a while: those of a cluster, and any while the remote store is away.
    pub full_disks: bool,
    /// Whether disks of a cluster are lost, replaced and set back at the worst moments too, and each new leader must
    /// have what any disk still has that was in sync.
    pub lost_disks: bool,
    /// Whether old segments of some topics move to the remote store.
    pub tiers: bool,
    /// Whether all clients use transactions on a tiered topic, whose replicas all get new disks now and then, or whose
    /// cluster is restored from the remote store. No disks are lost otherwise.
    pub restores: bool,
    /// Whether a command balances the cluster and empties brokers all the time.
    pub moves: bool,
    /// Whether the nodes go by ACLs, which change for one of the clients.
    pub acls: bool,
    /// Whether the nodes may open few files, and at times none.
    pub open_files: bool,
    /// Whether the files of replicas are corrupted and deleted. This needs three hosts, whose disks are not lost.
    pub corruption: Option<Corruption>,
    /// Whether two clusters mirror a topic from each other. The seed decides the number of their hosts, and
    /// [`steps`](Self::steps) is the duration of the faults, in units of 15 ms.
    pub mirrors: bool,
    /// `milena.min.insync.racks`, if the hosts have racks that are cut off and destroyed. This needs five hosts.
    pub racks: Option<u8>,
    /// Whether each event is printed.
    pub verbose: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            hosts: 1,
            steps: 3000,
            power_cuts: true,
            pipelines: false,
            full_disks: true,
            lost_disks: true,
            tiers: false,
            restores: false,
            moves: false,
            acls: false,
            open_files: false,
            corruption: None,
            mirrors: false,
            racks: None,
            verbose: false,
        }
    }
}

impl Options {
    /// Whether clients and nodes need many events for what they do, so that less may go wrong.
    pub(crate) fn is_long(&self) -> bool {
        self.pipelines || self.moves || self.restores
    }

    /// The most abrupt way in which a node may stop.
    pub(crate) fn worst_death(&self) -> Death {
        if self.power_cuts { Death::PowerCut } else { Death::Kill }
    }

    /// Whether the mode injects faults of its own. It then has short timeouts and outages, and a static quorum.
    pub(crate) fn has_own_faults(&self) -> bool {
        self.corruption.is_some() || self.mirrors || self.racks.is_some()
    }

    /// How long a node may be down or cut off.
    pub(crate) fn outage_ns_max(&self) -> u64 {
        if self.has_own_faults() { 5_000_000_000 } else { u64::MAX }
    }
}

/// The weather of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Weather {
    /// A frame is under way for at most so long.
    pub(crate) latency_us_max: u64,
    /// A log that asks for a sync waits at most so long for it.
    pub(crate) sync_delay_us_max: u64,
    /// So many events lie between two faults, on average.
    pub(crate) events_between_faults: u64,
    /// Of 100 deaths, so many in the middle of an operation of the disk.
    pub(crate) torn_percent: u8,
    /// Of 100 deaths, so many by a power cut.
    pub(crate) power_percent: u8,
}

impl Weather {
    pub(crate) fn draw(rng: &mut Rng, options: &Options) -> Self {
        Self {
            latency_us_max: pick(rng, &[1, 500, 5_000]),
            sync_delay_us_max: pick(rng, &[1, 2_000, 30_000]),
            events_between_faults: pick(
                rng,
                if options.corruption.is_some() { &[30, 60, 120] } else { &[30, 100, 400] },
            ) * if options.is_long() || options.racks.is_some() {
                4 * options.hosts as u64
            } else {
                1
            },
            torn_percent: pick(rng, &[0, 50, 100]),
            power_percent: if options.power_cuts { pick(rng, &[20, 50, 100]) } else { 0 },
        }
    }
}

/// One of `choices`.
pub(crate) fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}

/// The rack of a host, in runs with racks.
pub(crate) fn rack_of(host: usize) -> usize {
    host / 2
}

/// The settings of a node, and the size of its topics' segments: smaller than a broker may set it for all.
pub(crate) fn node_config(index: usize, options: &Options, rng: &mut Rng) -> (ServerConfig, &'static str) {
    let mut file = Properties::default();
    let mut set = |name: &str, value: &str| file.set(name, value);
    let id = index + 1;
    set("process.roles", "broker,controller");
    set("node.id", &id.to_string());
    set("listeners", &format!("PLAINTEXT://127.0.0.{id}:9092,CONTROLLER://127.0.0.{id}:9093"));
    set("controller.listener.names", "CONTROLLER");
    set("controller.quorum.bootstrap.servers", &format!("127.0.0.{id}:9093"));
    if options.restores && index > 0 {
        set("process.roles", "broker");
        set("listeners", &format!("PLAINTEXT://127.0.0.{id}:9092"));
    }
    // The metadata log is in the first, which never fails: the node would stop.
    set("log.dirs", pick(rng, &["/disk-0", "/disk-0", "/disk-0,/disk-1", "/disk-0,/disk-1,/disk-2"]));
    set("offsets.topic.num.partitions", "3");
    set("offsets.topic.replication.factor", if options.hosts >= 3 { "3" } else { "1" });
    set("transaction.state.log.num.partitions", "3");
    set("transaction.state.log.replication.factor", if options.hosts >= 3 { "3" } else { "1" });
    set("transaction.state.log.min.isr", "1");
    set("transaction.max.timeout.ms", &TRANSACTION_MS.to_string());
    set("share.coordinator.state.topic.replication.factor", "1");
    set("share.coordinator.state.topic.min.isr", "1");
    set("group.initial.rebalance.delay.ms", "0");
    set("group.consumer.min.session.timeout.ms", "1000");
    set("group.consumer.session.timeout.ms", &SESSION_MS.to_string());
    set("group.consumer.min.heartbeat.interval.ms", "100");
    set("group.consumer.heartbeat.interval.ms", "500");
    set("group.consumer.assignment.interval.ms", "100");
    set("auto.create.topics.enable", "false");
    // Nothing disappears but what a client deletes.
    set("log.retention.ms", "-1");
    // Compaction pauses for this long after every start.
    set("log.retention.check.interval.ms", "1000");
    let mut segment_bytes = pick(rng, &["1500", "20000", "1073741824"]);
    if options.tiers && segment_bytes.len() > 5 {
        // Only segments that are full are copied.
        segment_bytes = "1500";
    }
    set("log.cleaner.min.cleanable.ratio", "0");
    set("log.cleaner.backoff.ms", pick(rng, &["20", "1000", "15000"]));
    set("log.index.interval.bytes", pick(rng, &["100", "4096"]));
    set("log.flush.offset.checkpoint.interval.ms", pick(rng, &["500", "60000"]));
    set("log.segment.delete.delay.ms", pick(rng, &["100", "60000"]));
    set("replica.alter.log.dirs.io.max.bytes.per.second", pick(rng, &["2000", "9223372036854775807"]));
    set("milena.scrub.bytes.per.second", pick(rng, &["0", "10000", "4194304"]));
    set("milena.scrub.interval.ms", pick(rng, &["100", "60000"]));
    set("metadata.log.max.record.bytes.between.snapshots", pick(rng, &["1500", "20971520"]));
    if options.hosts > 1 {
        set("milena.disk.reserve.bytes", pick(rng, &["20000", "67108864"]));
        set("controller.quorum.auto.join.enable", if options.restores { "false" } else { "true" });
    }
    if options.acls {
        set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        // The nodes and all other clients.
        set("super.users", "User:ANONYMOUS");
    }
    if options.tiers {
        set("milena.remote.storage", ARCHIVE);
        set("remote.log.manager.task.interval.ms", pick(rng, &["20", "1000"]));
        set("log.retention.check.interval.ms", pick(rng, &["20", "1000"]));
        // Each idle worker takes events that clients and faults could have had.
        for pool in ["manager.copier.thread.pool.size", "manager.expiration.thread.pool.size", "reader.threads"] {
            set(&format!("remote.log.{pool}"), pick(rng, &["1", "3"]));
        }
        set("rlmm.config.remote.log.metadata.topic.num.partitions", pick(rng, &["1", "3"]));
    }
    // With the smaller one, the log soon begins with a snapshot.
    set("metadata.max.retention.bytes", pick(rng, &["5000", "104857600"]));
    if options.corruption.is_some() {
        shorten_timers(&mut set, rng);
    }
    if options.mirrors || options.racks.is_some() {
        reduce_idle_events(&mut set);
    }
    if options.mirrors {
        set("milena.durability", "power-loss");
        set("default.replication.factor", &options.hosts.to_string());
        set("min.insync.replicas", if options.hosts > 1 { "2" } else { "1" });
    }
    if options.racks.is_some() {
        set("broker.rack", &format!("rack-{}", rack_of(index)));
    }
    match ServerConfig::from_properties(&file).0 {
        Ok(mut config) => {
            // Producers run out of epochs after three transactions, and nodes out of producer ids.
            (config.producer_epoch_max, config.producer_ids_per_block) = (4, 3);
            if options.pipelines || options.restores {
                // What is in one that failed cannot go on before the node starts again.
                config.log_dirs.truncate(1);
            }
            if options.hosts > 1 {
                let address = |id| Address { host: format!("127.0.0.{id}"), port: 9093 };
                let voters = if options.restores { 1 } else { options.hosts };
                config.quorum_voters = (1..=voters).map(|id| Voter { id: id as i32, address: address(id) }).collect();
                config.quorum_bootstrap_servers.clear();
            }
            (config, segment_bytes)
        }
        Err(errors) => panic!("the simulator's own settings are not accepted: {errors:?}"),
    }
}

/// Lets corruption be found and repaired within a few seconds, without spending most events on idle workers.
fn shorten_timers(set: &mut impl FnMut(&str, &str), rng: &mut Rng) {
    set("log.dirs", pick(rng, &["/disk-0", "/disk-0", "/disk-0,/disk-1"]));
    set("offsets.topic.num.partitions", "1");
    set("transaction.state.log.num.partitions", "1");
    set("transaction.state.log.min.isr", "2");
    set("rlmm.config.remote.log.metadata.topic.num.partitions", "1");
    set("broker.heartbeat.interval.ms", "1000");
    set("broker.session.timeout.ms", "3000");
    set("replica.lag.time.max.ms", "4000");
    set("replica.alter.log.dirs.io.max.bytes.per.second", pick(rng, &["10000", "9223372036854775807"]));
    set("log.flush.offset.checkpoint.interval.ms", "500");
    set("log.cleaner.backoff.ms", pick(rng, &["300", "1000"]));
    set("log.retention.check.interval.ms", "500");
    set("remote.log.manager.task.interval.ms", "500");
    set("milena.scrub.bytes.per.second", "4194304");
    set("milena.scrub.interval.ms", pick(rng, &["1000", "4000"]));
    set("metadata.log.max.record.bytes.between.snapshots", "20971520");
}

/// For runs that need much simulated time: failures are detected quickly, and idle workers rarely wake up.
fn reduce_idle_events(set: &mut impl FnMut(&str, &str)) {
    set("log.dirs", "/disk-0");
    set("offsets.topic.num.partitions", "2");
    set("transaction.state.log.num.partitions", "1");
    set("broker.heartbeat.interval.ms", "1000");
    set("broker.session.timeout.ms", "3000");
    set("replica.lag.time.max.ms", "4000");
    set("replica.fetch.wait.max.ms", "1500");
    set("log.cleaner.backoff.ms", "2000");
    set("log.retention.check.interval.ms", "2000");
    set("milena.scrub.bytes.per.second", "0");
}
