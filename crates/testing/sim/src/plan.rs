//! A plan describes one run: the cluster, its topics and clients, and the faults.
//!
//! Faults have simulated times, and name their targets by role, so a plan keeps its meaning when the node changes.
//! Races still drift, which is why [`Plan::schedule`] is a number to vary.

use std::collections::BTreeMap;

use metadata::record::MetadataRecord;
use serde::{Deserialize, Serialize};

mod fault;
mod features;
mod generate;
mod shrink;
mod text;
mod validate;

pub(crate) use fault::{Death, Fault, FaultKind, Harm, PartitionName, RESTART, StoreFault, Target};
pub use features::{ConstraintError, Constraints, Feature};
pub use validate::PlanError;

pub(crate) const MIN_INSYNC_RACKS: &str = "milena.min.insync.racks";

pub(crate) const UNCLEAN_ELECTIONS: &str = "unclean.leader.election.enable";

pub(crate) type Configs = BTreeMap<String, String>;

/// See the [module](self).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct Plan {
    /// The bug switch that makes this plan fail, if it is a regression test.
    pub detects: Option<String>,
    /// The marks that it has to reach, if it is a regression test.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reaches: Vec<String>,
    /// Seeds whatever the plan leaves open, such as latencies and the order of workers.
    pub schedule: u32,
    /// When the faults end. The cluster then has to recover.
    pub(crate) duration_ms: u64,
    pub(crate) cluster: Cluster,
    pub(crate) mirror: Option<Mirror>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub(crate) struct Cluster {
    /// The longest time that a frame is in flight.
    pub(crate) latency_us: u64,
    /// The longest time that a worker waits for its thread.
    pub(crate) scheduling_delay_us: u64,
    /// Whether controllers join the quorum by themselves, instead of being configured voters.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) dynamic_quorum: bool,
    pub(crate) remote_store: Option<RemoteStore>,
    /// The node that sends no tagged fields to repairs, like Apache Kafka and earlier releases.
    pub(crate) old_peer: Option<i32>,
    /// After the cluster has recovered, all nodes die at once in each of these ways.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) final_crashes: Vec<Death>,
    /// Whether the run ends with [full disks and a backlog of uploads](crate::checks::backlog).
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) final_backlog: bool,
    /// Their IDs count from 1.
    pub(crate) nodes: Vec<Node>,
    pub(crate) workloads: Vec<Workload>,
    pub(crate) faults: Vec<Fault>,
    pub(crate) topics: Vec<Topic>,
    /// For all nodes, in addition to [those of every run](crate::settings).
    pub(crate) configs: Configs,
    /// The cluster's dynamic defaults.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) dynamic_configs: Configs,
    /// For each client.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) quotas: BTreeMap<String, u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RemoteStore {
    /// A separate machine, which fails on its own.
    Shared,
    /// A directory on the disk of the only node.
    Local,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub(crate) struct Node {
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) broker_only: bool,
    pub(crate) rack: Option<u8>,
    /// Log directories other than the first, which has the metadata log and never fails.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) extra_dirs: u8,
    pub(crate) open_files_max: Option<usize>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) clock_offset_ms: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) clock_drift_ppm: i64,
    /// Whether its workers wait ten times as long for their threads.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) slow: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct Topic {
    pub(crate) name: String,
    /// The replicas of each partition. They are empty for the topic that a mirror creates.
    pub(crate) replicas: Vec<Vec<i32>>,
    /// Whether the [ledger](crate::history::Ledger) tracks its committed batches on every disk. Only then can its files
    /// be corrupted, and no fault destroys the last copy of a record unless that is its purpose.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) ledger: bool,
    #[serde(default)]
    pub(crate) configs: Configs,
}

/// One or more clients. A pace is the longest pause between two operations.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "workload", rename_all = "kebab-case", rename_all_fields = "kebab-case", deny_unknown_fields)]
pub(crate) enum Workload {
    /// Writes records with unique keys.
    Produce { topics: Vec<String>, idempotent: bool, pace_ms: u64 },
    /// Reads every record in order, without a group.
    Consume { topics: Vec<String>, pace_ms: u64 },
    /// Overwrites and deletes keys.
    Update { topic: String, pace_ms: u64 },
    /// Commits offsets as the members of a classic group, or without membership if there are none.
    Commit { topic: String, members: u8, pace_ms: u64 },
    /// Commits and aborts transactions, with version 1 or 2 of their protocol.
    Transact { topic: String, version: u8, pace_ms: u64 },
    /// Reads those transactions with `read_committed`.
    Audit { topic: String, pace_ms: u64 },
    /// Copies them exactly once, as the members of a consumer group, and reads the copies.
    Copy { from: String, to: String, members: u8, pace_ms: u64 },
    /// Reads the first partition as the members of a share group. With a dead-letter topic, they reject some records.
    Share {
        topic: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        dead_letters: Option<String>,
        members: u8,
        pace_ms: u64,
    },
    /// Reads at random offsets, and compares the responses with the ledger.
    Verify { pace_ms: u64 },
    /// Trims these topics of the ledger, moves replicas between directories, and discards holes too early.
    Maintain { topics: Vec<String>, pace_ms: u64 },
    /// Creates and deletes topics, and alters, trims and moves these.
    Administer { topics: Vec<String>, pace_ms: u64 },
    /// Grants and revokes the permission of a producer.
    Authorize { topic: String, pace_ms: u64 },
    /// Balances the cluster and drains brokers.
    Balance,
}

/// A second cluster. The two [mirror](crate::mirrors) a topic from each other.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct Mirror {
    /// Whether the operator trims the topic.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) deletes_records: bool,
    /// Whether two more mirrors carry [applications](crate::mirrors), which move between the clusters one by one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) applications: bool,
    pub(crate) max_bytes_per_second: Option<u64>,
    pub(crate) round_trip_ms: u64,
    pub(crate) cluster: Cluster,
}

/// The most nodes in a cluster.
pub const NODES_MAX: u8 = 9;

impl Plan {
    #[must_use]
    pub fn with_schedule(&self, schedule: u32) -> Self {
        Self { schedule, ..self.clone() }
    }

    pub(crate) fn clusters(&self) -> impl Iterator<Item = &Cluster> {
        [&self.cluster].into_iter().chain(self.mirror.iter().map(|mirror| &mirror.cluster))
    }

    fn clusters_mut(&mut self) -> impl Iterator<Item = &mut Cluster> {
        [&mut self.cluster].into_iter().chain(self.mirror.iter_mut().map(|mirror| &mut mirror.cluster))
    }

    /// The kinds of its faults, sorted.
    #[must_use]
    pub fn fault_kinds(&self) -> Vec<String> {
        let faults = self.clusters().flat_map(|cluster| &cluster.faults);
        let mut kinds: Vec<_> = faults.map(|fault| text::tag(&fault.kind, "fault")).collect();
        kinds.sort_unstable();
        kinds.dedup();
        kinds
    }
}

impl Cluster {
    pub(crate) fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics.iter().find(|topic| topic.name == name)
    }

    pub(crate) fn dead_letter_topic(&self) -> Option<&str> {
        self.workloads.iter().find_map(|workload| match workload {
            Workload::Share { dead_letters, .. } => dead_letters.as_deref(),
            _ => None,
        })
    }

    /// The feature levels that the nodes are formatted with.
    pub(crate) fn bootstrap_records(&self) -> Vec<MetadataRecord> {
        if self.dead_letter_topic().is_some() { quorum::latest_records() } else { quorum::default_records() }
    }

    /// Whether any node can lose unsynced data. Otherwise, even topics with `process-crash` durability must keep every
    /// record.
    pub(crate) fn has_power_cuts(&self) -> bool {
        self.final_crashes.contains(&Death::PowerCut) || self.faults.iter().any(|fault| fault.kind.cuts_power())
    }

    pub(crate) fn has_fault(&self, is_wanted: impl Fn(&FaultKind) -> bool) -> bool {
        self.faults.iter().any(|fault| is_wanted(&fault.kind))
    }
}

impl Topic {
    pub(crate) fn config(&self, name: &str) -> Option<&str> {
        self.configs.get(name).map(String::as_str)
    }

    pub(crate) fn is_tiered(&self) -> bool {
        self.config("remote.storage.enable") == Some("true")
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.config("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
    }

    pub(crate) fn allows_unclean_elections(&self) -> bool {
        self.config(UNCLEAN_ELECTIONS) == Some("true")
    }

    pub(crate) fn is_created_by_mirror(&self) -> bool {
        self.replicas.iter().all(Vec::is_empty)
    }

    pub(crate) fn is_internal(&self) -> bool {
        self.name.starts_with("__")
    }
}

impl Workload {
    pub(crate) fn topics(&self) -> Vec<&str> {
        match self {
            Self::Produce { topics, .. }
            | Self::Consume { topics, .. }
            | Self::Maintain { topics, .. }
            | Self::Administer { topics, .. } => topics.iter().map(String::as_str).collect(),
            Self::Update { topic, .. }
            | Self::Commit { topic, .. }
            | Self::Transact { topic, .. }
            | Self::Audit { topic, .. }
            | Self::Authorize { topic, .. } => vec![topic],
            Self::Share { topic, dead_letters, .. } => {
                [topic].into_iter().chain(dead_letters).map(|it| &**it).collect()
            }
            Self::Copy { from, to, .. } => vec![from, to],
            Self::Verify { .. } | Self::Balance => Vec::new(),
        }
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests;
