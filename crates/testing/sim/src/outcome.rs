//! How a run ended.

use std::{any::Any, fmt};

use protocol::sorted::{SortedMap, SortedSet};

use crate::plan::{Feature, Plan};

/// A rule that every run has to keep. Its name identifies a failure while the plan shrinks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// The cluster forms, and its topics can be created.
    Setup,
    /// Nothing panics.
    Panic,
    /// A node starts, keeps running, and stops cleanly.
    Node,
    /// Simulated time advances.
    Spinning,
    /// Once the faults have ended, the cluster recovers and all clients finish.
    Liveness,
    /// Writes resume while a node is impaired, and a fault on all nodes moves no leader.
    Failover,
    /// Clients get only the responses that the faults explain.
    Responses,
    /// Each record has one offset, in the order in which it was sent.
    Records,
    /// A restarted node or a new leader has every record that was acknowledged or read.
    Durability,
    /// Committed offsets never regress.
    Offsets,
    /// Transactions are atomic, and each record is copied once.
    Transactions,
    /// A share group gets committed records, and none that it has accepted.
    ShareGroups,
    /// Acknowledged changes to topics and configs last.
    Metadata,
    /// All nodes have the same committed metadata, and an epoch has one controller.
    Quorum,
    /// The offsets of a replica are consistent, and it is online.
    Partitions,
    /// In-sync replicas have all committed records, and all replicas converge.
    Replication,
    /// A coordinator's state is that of its log.
    Coordinators,
    /// Health checks raise no false alarm.
    Health,
    /// A lack of file descriptors takes nothing offline.
    OpenFiles,
    /// The remote store has whatever the disks have deleted.
    RemoteCopies,
    /// No node destroys the last intact copy of a record.
    IntactCopies,
    /// A consumer gets exactly what was committed.
    Reads,
    /// A cluster can be restored from its remote store.
    Restore,
    /// The [invariants of mirrors](crate::mirrors).
    Mirror,
}

/// A check has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{check:?}: {message}")]
pub struct Violation {
    pub check: Check,
    pub message: String,
}

impl Check {
    pub(crate) fn fails(self, message: impl fmt::Display) -> Violation {
        Violation { check: self, message: message.to_string() }
    }
}

impl Violation {
    pub(crate) fn of_panic(panic: &(dyn Any + Send)) -> Self {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        Check::Panic.fails(text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default())
    }

    #[must_use]
    pub(crate) fn within(self, context: impl fmt::Display) -> Self {
        self.check.fails(format_args!("{context}: {}", self.message))
    }
}

/// Turns an error into the failure of a check.
pub(crate) trait Checked<T> {
    fn or_fail(self, check: Check) -> Result<T, Violation>;
}

impl<T> Checked<T> for Result<T, String> {
    fn or_fail(self, check: Check) -> Result<T, Violation> {
        self.map_err(|message| Violation { check, message })
    }
}

/// What a run that passed has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Equal for equal runs.
    pub digest: u64,
    /// How often each kind of fault and operation has happened.
    pub happened: SortedMap<&'static str, u64>,
    /// How often the nodes have reached each [mark](protocol::mark).
    pub marks: SortedMap<&'static str, u64>,
    /// How many steps each kind of worker has done.
    pub worked: SortedMap<&'static str, u64>,
    /// The features of which a fault was injected.
    pub injected: SortedSet<Feature>,
}

impl Summary {
    /// Whether the plan has faults of this feature, but all were skipped or waited for a mark in vain.
    #[must_use]
    pub fn has_missed(&self, feature: Feature, plan: &Plan) -> bool {
        !self.injected.contains(&feature) && plan.cluster.has_fault(|kind| kind.feature() == Some(feature))
    }

    /// Adds another run.
    pub fn add(&mut self, other: &Self) {
        self.digest = self.digest.rotate_left(1) ^ other.digest;
        self.injected.extend(other.injected.iter().copied());
        let Self { happened, marks, worked, .. } = self;
        for (sum, counts) in [(happened, &other.happened), (marks, &other.marks), (worked, &other.worked)] {
            counts.iter().for_each(|(name, count)| *sum.entry(name).or_default() += count);
        }
    }
}
