//! What a node's background checks find. Open files and connections keep working, so the metadata shows none of it.

use super::{Bounded, RepairStatus, RepairTotals, ScrubStatus};
use crate::{
    ErrorCode,
    types::{BrokerId, TopicPartition},
};

/// The result of the last check of the log directories that are online.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DirectoryCheck {
    /// How long ago the last completed check began, at most; `None` if none has completed yet.
    pub age_ms: Option<u64>,
    /// At most one of each kind for each directory.
    pub faults: Vec<DirectoryFault>,
}

/// What is wrong with a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirectoryFault {
    /// Its `meta.properties` has disappeared.
    MetaPropertiesMissing { dir: String },
    /// A file in it, or of the metadata log, cannot be opened. `error` comes from the operating system.
    Inaccessible { path: String, error: String },
    /// Its file system will run out of inodes before it runs out of space.
    LowInodes { dir: String, free: u64 },
    /// Reported by a newer release.
    Unknown,
}

/// The result of the checks of the open partition logs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogCheck {
    pub faults: Bounded<LogFault>,
    /// Whether every log has been checked since the node started. Until then, there may be other faults.
    pub is_complete: bool,
    /// `None` if the release does not repair its logs.
    pub repairs: Option<RepairTotals>,
    pub scrub: Option<ScrubStatus>,
    /// The logs that have lost their end, and that the broker keeps closed until the partition has a safe leader.
    pub lost_ends: Option<Bounded<TopicPartition>>,
}

impl LogCheck {
    /// How many faults a node lists.
    pub const FAULTS_MAX: usize = 1000;
}

/// A log that is open, but lacks records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogFault {
    pub topic: String,
    pub partition: i32,
    pub kind: LogFaultKind,
    /// `None` if the log is only inaccessible, or if the release does not repair its logs.
    pub repair: Option<RepairStatus>,
}

impl LogFault {
    /// Whether the active segment is gone.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        matches!(self.kind, LogFaultKind::Deleted { .. })
    }
}

/// What is wrong with an open log. A release that repairs its logs reports a hole as `Corrupt`, or as `Missing` without
/// `is_skipped`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogFaultKind {
    /// The offsets `first..end` are corrupt.
    Corrupt {
        first: i64,
        end: i64,
        /// Whether remote storage has all of these offsets.
        is_copied: bool,
    },
    /// The older segments with the offsets `first..end` are gone.
    Missing {
        first: i64,
        end: i64,
        /// Whether the log starts after them, because they were already gone when it was opened.
        is_skipped: bool,
        /// Whether remote storage has all of these offsets.
        is_copied: bool,
    },
    /// The active segment is gone, and perhaps the others.
    Deleted {
        /// The base offset of the active segment, if earlier ones are gone too. Those are open only during a read.
        open_from: Option<i64>,
    },
    /// Its directory or one of its files exists, but cannot be opened.
    Inaccessible,
    /// Reported by a newer release.
    Unknown,
}

/// The last attempt to connect to a listener of another node, which failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerFailure {
    pub peer: BrokerId,
    /// Whether it is the peer's controller listener rather than its inter-broker listener.
    pub is_controller: bool,
    pub listener: String,
    pub stage: ConnectStage,
    /// Set for the causes that have a remedy of their own.
    pub cause: Option<ConnectCause>,
    /// For display only.
    pub reason: String,
}

/// Where a new connection fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectStage {
    /// One of the nodes rejects the other in the TLS handshake.
    Tls,
    /// SASL authentication.
    Authentication,
    /// The peer does not respond, although the metadata lists it as active.
    Network,
    /// Reported by a newer release.
    Unknown,
}

/// Why a new connection fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectCause {
    /// The peer's certificate is not valid for its host name.
    HostnameMismatch,
    /// The node cannot get a Kerberos ticket, or the peer does not accept it.
    Kerberos,
    /// The node cannot get an OAuth token, or the peer does not accept it.
    OAuthToken,
    /// Reported by a newer release.
    Unknown,
}

/// Something that a node keeps trying and failing to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecurringFailure {
    pub operation: FailedOperation,
    /// What the operation applies to, such as the name of a topic; empty if nothing in particular.
    pub resource: String,
    /// Set if the resource is a partition.
    pub partition: Option<TopicPartition>,
    /// The error of the last attempt.
    pub error: ErrorCode,
    /// The message that came with it. For display only.
    pub message: Option<String>,
    /// The broker config to change, such as `offsets.topic.replication.factor`.
    pub config: Option<String>,
    /// The replication factor that the operation requires, if any.
    pub replication_factor: Option<i16>,
    /// How many brokers could hold a replica, if that matters.
    pub available_brokers: Option<usize>,
    /// The number of consecutive failures.
    pub attempts: u64,
    /// The time since the first of them.
    pub duration_ms: u64,
    /// The time since the last of them.
    pub last_attempt_age_ms: u64,
}

/// The operation of a [`RecurringFailure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailedOperation {
    /// Creating a topic such as `__consumer_offsets`. The resource is the topic.
    CreateInternalTopic,
    /// Loading the state of a coordinator. The resource is the partition.
    LoadCoordinator,
    /// Getting a block of producer ids from the controller.
    AllocateProducerIds,
    /// Changing an ISR.
    AlterPartition,
    /// Telling the controller which log directories hold the replicas.
    AssignReplicasToDirs,
    WriteMetadataSnapshot,
    /// The resource is the log directory.
    WriteCheckpoint,
    /// Fetching as a follower. The resource is the partition.
    ReplicatePartition,
    /// Reported by a newer release.
    Unknown,
}

/// A follower that has stopped fetching from this leader but is still in the ISR, so that `acks=all` writes wait.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StalledFollower {
    pub follower: BrokerId,
    pub partitions: Bounded<TopicPartition>,
    /// The time since its last fetch.
    pub last_fetch_age_ms: u64,
}

impl StalledFollower {
    /// How many partitions a node lists for each follower.
    pub const PARTITIONS_MAX: usize = 20;
}

/// The faults that a broker reports to the controller, so that leadership moves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImpairmentCheck {
    pub stalled_dirs: Vec<StalledDirectory>,
    pub unreachable_brokers: Vec<UnreachableBroker>,
}

/// A log directory in which writes or fsyncs do not complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StalledDirectory {
    pub dir: String,
    /// Whether it responds again, but has not done so for long enough to be trusted.
    pub is_recovering: bool,
}

/// Another broker, whose inter-broker listener does not respond.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreachableBroker {
    pub broker: BrokerId,
    /// Whether it responds again, but has not done so for long enough to be trusted.
    pub is_recovering: bool,
}

/// A line of a node's file that has no effect, because a dynamic cluster default differs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OverriddenConfig {
    /// The name of the cluster default.
    pub name: String,
    /// The name in the file, which may use another unit.
    pub static_name: String,
    /// In the unit of the cluster default.
    pub static_value: String,
    pub dynamic_value: String,
}

/// A dynamic config that the node does not know, and therefore keeps without applying it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownConfig {
    pub name: String,
    /// One resource that has it, as in `topic 'orders'`.
    pub example: String,
    /// How many resources have it.
    pub resources: usize,
}

/// Brokers and voters that run software which ignores a config of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutdatedNodes {
    pub nodes: Vec<BrokerId>,
    /// One such config, and a resource that has it.
    pub config: String,
    pub resource: String,
}

/// A share group that cannot write to its dead-letter topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterFault {
    pub group: String,
    pub topic: String,
    pub kind: DeadLetterFaultKind,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeadLetterFaultKind {
    #[error("share.version is below 2")]
    FeatureDisabled,
    #[error("its name is not a valid topic name")]
    InvalidName,
    #[error("its name does not start with '{prefix}'")]
    WrongPrefix { prefix: String },
    #[error("it does not exist")]
    Missing,
    #[error("it lacks errors.deadletterqueue.group.enable=true")]
    NotEnabled,
    #[error("it is compacted, and the group writes no keys")]
    NeedsKeys,
    /// The topic is usable, so the broker keeps trying, and the group waits.
    #[error("{reason}")]
    Stalled { reason: String },
    /// The group waits in this case, too.
    #[error("the brokers lack the Write permission for it")]
    Denied,
    #[error("of a reason that this version does not know")]
    Unknown,
}

/// The numbers of ACLs whose host is an address range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AclRanges {
    pub denials: usize,
    pub ignored_grants: usize,
}
