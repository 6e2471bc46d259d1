//! Reads a plan, and rejects what a run would ignore or blame on the nodes.

use std::{fmt::Display, str::FromStr};

use toml::{Table, Value};

use super::{Cluster, Fault, FaultKind, NODES_MAX, PartitionName, Plan, RESTART, RemoteStore, Target, Topic, Workload};
use crate::mirrors;

/// A clock runs at half its speed at least, and half as fast again at most.
const DRIFT_PPM_MAX: i64 = 500_000;

/// The fields that every kind of fault has.
const FAULT_FIELDS: [&str; 5] = ["at-ms", "after", "delay-ms", "host", "for-ms"];

/// The parts of the marks before their dots.
const MARK_AREAS: [&str; 16] = [
    "compaction",
    "controller",
    "coordinator",
    "dirs",
    "files",
    "lost-end",
    "mirror",
    "quorum",
    "recovery",
    "repair",
    "replication",
    "retention",
    "share",
    "space",
    "tiers",
    "transaction",
];

/// With their defaults, no batch is old enough to be corrupted, and no scrub finds it before the run ends.
const CORRUPTION_CONFIGS: [&str; 2] = ["log.flush.offset.checkpoint.interval.ms", "milena.scrub.interval.ms"];

/// Why a text is not a plan.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    #[error(transparent)]
    Syntax(#[from] toml::de::Error),
    #[error("unknown field `{0}` in a fault")]
    UnknownField(String),
    #[error("the plan has no {0}")]
    Missing(String),
    #[error("{0} needs {1}")]
    Needs(String, String),
}

type Validation = Result<(), PlanError>;

fn exists(is_true: bool, what: impl Display) -> Validation {
    is_true.then_some(()).ok_or_else(|| PlanError::Missing(what.to_string()))
}

fn needs(is_true: bool, who: impl Display, what: impl Display) -> Validation {
    is_true.then_some(()).ok_or_else(|| PlanError::Needs(who.to_string(), what.to_string()))
}

impl FromStr for Plan {
    type Err = PlanError;

    fn from_str(text: &str) -> Result<Self, PlanError> {
        let (plan, table): (Self, Value) = (toml::from_str(text)?, Value::Table(text.parse()?));
        let clusters = [table.get("cluster"), table.get("mirror").and_then(|mirror| mirror.get("cluster"))];
        let faults = clusters.into_iter().filter_map(|cluster| cluster?.get("faults")?.as_array()).flatten();
        for (written, fault) in faults.zip(plan.clusters().flat_map(|cluster| &cluster.faults)) {
            check_fields(written, fault)?;
        }
        plan.validate()?;
        Ok(plan)
    }
}

/// Serde rejects unknown fields only for the kinds of faults that have fields of their own.
fn check_fields(written: &Value, fault: &Fault) -> Validation {
    let read = Table::try_from(&fault.kind).unwrap_or_default();
    let mut fields = written.as_table().into_iter().flatten().filter(|(_, value)| value.as_bool() != Some(false));
    match fields.find(|(name, _)| !read.contains_key(*name) && !FAULT_FIELDS.contains(&name.as_str())) {
        Some((name, _)) => Err(PlanError::UnknownField(name.clone())),
        None => Ok(()),
    }
}

impl Plan {
    pub(super) fn validate(&self) -> Validation {
        for (index, cluster) in self.clusters().enumerate() {
            cluster.validate()?;
            for topic in &cluster.topics {
                let is_copy = index == 1 && topic.name == mirrors::TOPIC;
                needs(is_copy || !topic.replicas.iter().any(Vec::is_empty), &topic.name, "replicas")?;
            }
            for fault in &cluster.faults {
                needs(fault.at_ms <= self.duration_ms, "a fault", "an `at-ms` within `duration-ms`")?;
                exists(fault.kind != FaultKind::CutMirror || self.mirror.is_some(), "mirror")?;
            }
            if self.mirror.is_some() {
                let (name, count) = (mirrors::TOPIC, mirrors::PARTITIONS);
                let has_topic = cluster.topic(name).is_some_and(|topic| topic.replicas.len() == count);
                needs(
                    has_topic,
                    "a mirror",
                    format_args!("the topic {name} with {count} partitions in both clusters"),
                )?;
            }
        }
        Ok(())
    }
}

impl Cluster {
    fn validate(&self) -> Validation {
        let has_nodes = (1..=usize::from(NODES_MAX)).contains(&self.nodes.len());
        needs(has_nodes, "a cluster", format_args!("between 1 and {NODES_MAX} nodes"))?;
        let have_clocks =
            self.nodes.iter().all(|node| (-DRIFT_PPM_MAX..=DRIFT_PPM_MAX).contains(&node.clock_drift_ppm));
        needs(have_clocks, "a node", format_args!("a `clock-drift-ppm` within ±{DRIFT_PPM_MAX}"))?;
        self.old_peer.into_iter().try_for_each(|id| self.has_node(id))?;
        self.topics.iter().try_for_each(|topic| self.validate_topic(topic))?;
        self.workloads.iter().try_for_each(|workload| self.validate_workload(workload))?;
        self.faults.iter().try_for_each(|fault| self.validate_fault(fault))
    }

    fn validate_topic(&self, topic: &Topic) -> Validation {
        topic.replicas.iter().flatten().try_for_each(|id| self.has_node(*id))?;
        // The ledger identifies batches by their bytes, which recompression changes. And after an unclean election, it
        // could not tell a record that compaction has removed from one that was lost.
        let is_unsupported =
            topic.config("compression.type").is_some() || topic.is_compacted() && topic.allows_unclean_elections();
        let what = "`ledger = false` for compression, or for compaction with unclean elections";
        needs(!topic.ledger || !is_unsupported, &topic.name, what)
    }

    fn validate_workload(&self, workload: &Workload) -> Validation {
        use Workload::*;
        let has_pace = Table::try_from(workload).unwrap_or_default().get("pace-ms") != Some(&Value::Integer(0));
        needs(has_pace, "a workload", "a `pace-ms` of at least 1")?;
        let needs_ledger = matches!(workload, Update { .. } | Share { .. } | Maintain { .. });
        workload.topics().into_iter().try_for_each(|name| self.has_topic(name, needs_ledger))?;
        match workload {
            Administer { topics, .. } => exists(!topics.is_empty(), "topic to administer"),
            Verify { .. } | Maintain { .. } => exists(self.topics.iter().any(|it| it.ledger), "topic in the ledger"),
            Transact { version, .. } => needs((1..=2).contains(version), "a transaction", "the `version` 1 or 2"),
            _ => Ok(()),
        }
    }

    fn validate_fault(&self, fault: &Fault) -> Validation {
        use FaultKind::*;
        needs(fault.delay_ms == 0 || fault.trigger().is_some(), "`delay-ms`", "`after`")?;
        if let Some(mark) = fault.after.as_deref().filter(|mark| *mark != RESTART) {
            let is_known = mark.split_once('.').is_some_and(|(area, _)| MARK_AREAS.contains(&area));
            needs(is_known, "`after`", format_args!("`{RESTART}`, or one of {MARK_AREAS:?} and a dot"))?;
        }
        match &fault.host {
            Some(Target::Node(id)) => self.has_node(*id)?,
            Some(Target::Leader(partition) | Target::Follower(partition)) => self.has_partition(partition, false)?,
            Some(Target::Rack(rack)) => {
                exists(self.nodes.iter().any(|node| node.rack == Some(*rack)), format_args!("rack {rack}"))?;
            }
            Some(Target::Controller) | None => {}
        }
        match &fault.kind {
            Corrupt { partition, .. } | BackUpReplica { partition } | DestroyBatch { partition, .. } => {
                self.has_partition(partition, true)?;
                let mut missing = CORRUPTION_CONFIGS.iter().filter(|name| !self.configs.contains_key(**name));
                missing.next().map_or(Ok(()), |name| needs(false, "corruption", format_args!("a short {name}")))
            }
            Isolate { from: Some(id), .. } => self.has_node(*id),
            ReplaceReplicas if self.nodes.iter().skip(1).any(|node| !node.broker_only) => {
                needs(false, "`replace-replicas`", "`broker-only` for all nodes but the first")
            }
            Store { .. } | Restore | ReplaceReplicas => {
                exists(self.remote_store == Some(RemoteStore::Shared), "shared remote store")
            }
            _ => Ok(()),
        }
    }

    fn has_node(&self, id: i32) -> Validation {
        exists((1..=self.nodes.len() as i32).contains(&id), format_args!("node {id}"))
    }

    fn has_topic(&self, name: &str, in_ledger: bool) -> Validation {
        exists(self.topic(name).is_some(), format_args!("topic {name}"))?;
        needs(!in_ledger || self.topic(name).is_some_and(|topic| topic.ledger), name, "`ledger = true`")
    }

    fn has_partition(&self, name: &PartitionName, in_ledger: bool) -> Validation {
        self.has_topic(&name.topic, in_ledger)?;
        let count = self.topic(&name.topic).map_or(0, |topic| topic.replicas.len());
        exists(name.index < count, format_args!("partition {name}"))
    }
}
