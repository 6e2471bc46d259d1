//! A node stays alive but cannot work, and Java and librdkafka clients must continue while the fault lasts.
//!
//! Each case gets a new cluster. The longest pauses are printed, and not checked, because they depend on the machine.

mod false_alarms;
mod proxy;
mod volume;
mod workload;

use std::{
    collections::BTreeMap,
    fmt, fs,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use testkit::{cluster::Quorum, kafka::Kafka, node::Node, ports};

use super::cluster::{self, Cluster, Entry, Kind, Setup};
use crate::{clients, suite};
use proxy::Proxy;
use volume::Volume;
use workload::{CLIENTS, Operation, Pause, Stream, Workload};

/// How long a fault lasts in Apache Kafka's cluster if the clients do not recover.
const KAFKA_LIMIT: Duration = Duration::from_secs(75);
/// How long a fault lasts after the clients have recovered, to show later interruptions.
const LINGER: Duration = Duration::from_secs(20);
const VOLUME_SIZE: u64 = 4 << 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Case {
    /// A broker's data file system is frozen; its metadata log is on another one
    DataDisk,
    /// The block device below that file system hangs
    Device,
    /// A broker's only file system is frozen
    OnlyDisk,
    /// The active controller's only file system is frozen
    ControllerDisk,
    /// The first of two log directories is frozen; it also has the metadata log
    FirstDirectory,
    /// The second of two log directories is frozen
    SecondDirectory,
    /// A broker's inter-broker listener is blocked
    Listener,
    /// Short pauses, load, throttling and a stall on all brokers must not move a leader
    FalseAlarms,
    /// A disk that stalls repeatedly must move each leader only once
    Intermittent,
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no case is hidden").get_name())
    }
}

impl Case {
    /// The cases of `cargo xtask test`.
    pub(super) const SAMPLE: [Self; 2] = [Self::ControllerDisk, Self::Listener];

    /// Whether it measures a recovery, which can be compared with Apache Kafka's.
    fn is_fault(self) -> bool {
        !matches!(self, Self::FalseAlarms | Self::Intermittent)
    }
}

/// What all cases have in common.
pub(super) struct Run<'a> {
    pub kafka: &'a Kafka,
    pub milena: &'a Path,
    pub kind: Kind,
    pub quorum: Quorum,
    pub home: &'a Path,
}

impl Run<'_> {
    /// Runs these cases, or all if there are none, and prints a table of the pauses.
    pub(super) fn cases(&self, cases: &[Case]) -> Result<String> {
        let class_path = clients::compile(self.kafka, &suite("failover"), &self.home.join("classes"))?;
        let all = Case::value_variants().iter().filter(|case| self.kind == Kind::Milena || case.is_fault());
        let cases: Vec<_> = if cases.is_empty() { all.copied().collect() } else { cases.to_vec() };
        print_row("longest pause in s", "client", COLUMNS.map(|(name, _)| name.to_owned()));
        for &case in &cases {
            let home = self.home.join(case.to_string());
            let mut stage = self.start(case, &class_path, &home).with_context(|| format!("{case}, start"))?;
            let result = self.play(case, &mut stage);
            stage.workload.save(&home)?;
            result.with_context(|| case.to_string())?;
        }
        Ok(format!("{} cases", cases.len()))
    }

    fn start(&self, case: Case, class_path: &str, home: &Path) -> Result<Stage> {
        let hosts = cluster::homes(home).iter().map(|home| Host::new(case, home)).collect::<Result<Vec<_>>>()?;
        let properties = |place: usize, node: &Node| hosts[place].properties(case, node);
        let setup = Setup { quorum: self.quorum, is_tiered: false, entry: Entry::Open, properties: &properties };
        let mut cluster = Cluster::format((self.kafka, self.milena, None), [self.kind; 3], setup, None, None, home)?;
        cluster.start()?;
        let workload = Workload::start(&cluster, class_path)?;
        let controller = cluster.wait_until_whole()?;
        let victim = if case == Case::ControllerDisk { controller } else { (controller + 1) % hosts.len() };
        Ok(Stage { workload, cluster, hosts, victim })
    }

    fn play(&self, case: Case, stage: &mut Stage) -> Result<()> {
        match case {
            Case::FalseAlarms => false_alarms::require_no_failover(stage)?,
            Case::Intermittent => false_alarms::require_no_flapping(stage)?,
            _ => self.inject(case, stage)?,
        }
        stage.workload.verify(&stage.cluster)?;
        // The node must rejoin without a restart. After repeated faults, that takes minutes.
        if case != Case::Intermittent {
            stage.cluster.wait_until_whole()?;
        }
        Ok(())
    }

    fn inject(&self, case: Case, stage: &Stage) -> Result<()> {
        let host = &stage.hosts[stage.victim];
        let volume = &host.volumes[usize::from(case == Case::SecondDirectory)];
        let roles = stage.roles(&volume.path);
        let since = SystemTime::now();
        let fault = match case {
            Case::Listener => (Some(host.proxy.block()), None),
            _ => (None, Some(host.device.as_ref().unwrap_or(volume).freeze()?)),
        };
        if self.kind == Kind::Milena {
            stage.require_diagnosis(if case == Case::Listener { "is unreachable" } else { "has a stalled disk" })?;
            stage.workload.require_progress()?;
            thread::sleep(LINGER);
            stage.workload.require_progress()?;
        } else {
            thread::sleep(KAFKA_LIMIT);
        }
        print_pauses(case, &stage.workload.pauses(since)?, &roles);
        drop(fault);
        stage.workload.require_progress()
    }
}

/// What a node runs on.
struct Host {
    /// One for each log directory.
    volumes: Vec<Volume>,
    /// Has the image of the volume, if the case needs a device that can hang.
    device: Option<Volume>,
    /// In front of the inter-broker listener.
    proxy: Proxy,
}

impl Host {
    fn new(case: Case, home: &Path) -> Result<Self> {
        fs::create_dir_all(home)?;
        let device = (case == Case::Device).then(|| Volume::mount(home.join("device"), 2 * VOLUME_SIZE)).transpose()?;
        let parent = device.as_ref().map_or(home, |device| &device.path);
        let count = if matches!(case, Case::FirstDirectory | Case::SecondDirectory) { 2 } else { 1 };
        let volumes = (0..count).map(|index| Volume::mount(parent.join(format!("volume-{index}")), VOLUME_SIZE));
        Ok(Self { volumes: volumes.collect::<Result<_>>()?, device, proxy: Proxy::start(ports::free_address())? })
    }

    fn properties(&self, case: Case, node: &Node) -> String {
        let dirs: Vec<_> = self.volumes.iter().map(|volume| log_dir(&volume.path).display().to_string()).collect();
        let (clients, controllers) = (node.address(), node.controller_address());
        let more = match case {
            Case::DataDisk | Case::Device => format!("metadata.log.dir={}", node.data().display()),
            Case::Intermittent => "leader.imbalance.check.interval.seconds=2".to_owned(),
            _ => String::new(),
        };
        format!(
            "log.dirs={}
             listeners=PLAINTEXT://{clients},INTERNAL://{},CONTROLLER://{controllers}
             advertised.listeners=PLAINTEXT://{clients},INTERNAL://{},CONTROLLER://{controllers}
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
             inter.broker.listener.name=INTERNAL
             {more}",
            dirs.join(","),
            self.proxy.target,
            self.proxy.address,
        )
    }
}

/// Not the root of the volume, because `lost+found` is there.
fn log_dir(volume: &Path) -> PathBuf {
    volume.join("logs")
}

/// A running cluster with its clients. The fields are dropped in this order.
struct Stage {
    workload: Workload,
    cluster: Cluster,
    hosts: Vec<Host>,
    /// The place of the node that gets the fault.
    victim: usize,
}

/// What the victim does for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Leader,
    Follower,
    /// Its replica is in the log directory that keeps working.
    Unaffected,
}

type Roles = BTreeMap<(&'static str, usize), Role>;

impl Stage {
    fn roles(&self, affected: &Path) -> Roles {
        let role = |client, index| match log_dir(affected).join(format!("{client}-{index}")).exists() {
            false => Role::Unaffected,
            true if index % self.hosts.len() == self.victim => Role::Leader,
            true => Role::Follower,
        };
        let partitions = CLIENTS.into_iter().flat_map(|client| (0..6).map(move |index| (client, index)));
        partitions.map(|(client, index)| ((client, index), role(client, index))).collect()
    }

    /// `cluster describe` must name the victim and the cause, and `can-stop` must allow stopping it.
    fn require_diagnosis(&self, cause: &str) -> Result<()> {
        let (id, deadline) = (self.victim + 1, Instant::now() + cluster::NODE_TIMEOUT);
        let diagnose = || {
            let report = self.cluster.cli("cluster describe", "")?;
            ensure!(report.contains(&format!("Broker {id} {cause}")), "cluster describe prints {report}");
            self.cluster.cli(&format!("cluster can-stop {id}"), "").map(drop)
        };
        loop {
            match diagnose() {
                Err(_) if Instant::now() < deadline => thread::sleep(Duration::from_secs(2)),
                result => return result,
            }
        }
    }
}

/// The operation that a column shows, and for producers the role of the victim.
const COLUMNS: [(&str, (Operation, Option<Role>)); 6] = [
    ("leader", (Operation::Produce, Some(Role::Leader))),
    ("follower", (Operation::Produce, Some(Role::Follower))),
    ("other dir", (Operation::Produce, Some(Role::Unaffected))),
    ("consume", (Operation::Consume, None)),
    ("commit", (Operation::Commit, None)),
    ("transaction", (Operation::Transaction, None)),
];

fn print_pauses(case: Case, pauses: &BTreeMap<Stream, Pause>, roles: &Roles) {
    for client in CLIENTS {
        let cell = |(_, (operation, role)): (_, (_, Option<Role>))| {
            let is_shown = |stream: &Stream| {
                (stream.client, stream.operation) == (client, operation)
                    && role.is_none_or(|role| roles[&(client, stream.index)] == role)
            };
            match pauses.iter().filter(|(stream, _)| is_shown(stream)).map(|(_, pause)| pause).max() {
                Some(Pause { duration, is_ongoing: true }) => format!(">{:.1}", duration.as_secs_f64()),
                Some(Pause { duration, is_ongoing: false }) => format!("{:.1}", duration.as_secs_f64()),
                None => "-".to_owned(),
            }
        };
        print_row(&case.to_string(), client, COLUMNS.map(cell));
    }
}

fn print_row(case: &str, client: &str, cells: [String; COLUMNS.len()]) {
    println!("{case:<20} {client:<11}{}", cells.map(|cell| format!("{cell:>12}")).concat());
}
