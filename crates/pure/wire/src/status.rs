//! The status of a Milena node: facts that only the node itself knows, and that Kafka's protocol has no API for.
//!
//! A client asks for [`Sections`] in a tagged field of DescribeConfigs v4, and receives a [`StatusReport`] in another.
//! Other clients never see it, and Apache Kafka ignores the request. [`legacy`] converts to and from the pseudo-configs
//! that earlier releases use instead.
//!
//! To report a new fact, add an `Option` field or an enum variant here, and give it an unused tag in `encoding.rs`.
//! Older readers skip the field, and decode the variant as `Unknown`.

mod certificates;
mod checks;
mod clients;
mod encoding;
pub mod legacy;
mod mirrors;
mod repair;
mod storage;
mod tagged;
mod transport;

use std::{ops::BitOr, time::Duration};

pub use certificates::{CertificateStatus, DAY_MS, KeyStoreCheck, KeyStoreFault, PendingCertificate, first_expiry};
pub use checks::{
    AclRanges, ConnectCause, ConnectStage, DeadLetterFault, DeadLetterFaultKind, DirectoryCheck, DirectoryFault,
    FailedOperation, ImpairmentCheck, LogCheck, LogFault, LogFaultKind, OutdatedNodes, OverriddenConfig, PeerFailure,
    RecurringFailure, StalledDirectory, StalledFollower, UnknownConfig, UnreachableBroker,
};
pub use clients::{ClientConnections, ControllerEndpoint, QuotaEntityPart, QuotaUsage};
pub use mirrors::{
    Impact, MirrorFault, MirrorFaultKind, MirrorPartitionStatus, MirrorStatus, MirrorTopicStatus, Omission, SyncStatus,
    SyncTask,
};
pub use repair::{RepairState, RepairStatus, RepairTotals, ScrubStatus, SetAside};
pub use storage::{RemoteStorageFailure, StorageStatus, UnreadableRecords, UntrackedSegments};

use crate::types::BrokerId;

/// Replaces a topic's name, or text that may contain one, if ACLs hide that topic from the reader.
pub const HIDDEN: &str = "(hidden: requires Describe on the cluster)";

/// A set of parts of a [`NodeStatus`]. A node computes only those that are requested, and ignores unknown bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sections(pub i32);

impl Sections {
    pub const NONE: Self = Self(0);
    /// The results of the background checks, from `certificates` to `rack`, and the relayed statuses.
    /// `ClusterAction` suffices to request this section alone; everything else needs `DescribeConfigs` on the cluster.
    pub const CHECKS: Self = Self(1);
    /// [`NodeStatus::storage`].
    pub const STORAGE: Self = Self(1 << 1);
    /// [`NodeStatus::quota_usage`].
    pub const QUOTAS: Self = Self(1 << 2);
    /// [`NodeStatus::connections`].
    pub const CONNECTIONS: Self = Self(1 << 3);
    /// [`NodeStatus::controllers`].
    pub const CONTROLLERS: Self = Self(1 << 4);
    /// [`NodeStatus::retention_grace_ms`].
    pub const RETENTION: Self = Self(1 << 5);
    /// [`NodeStatus::mirrors`]. `ClusterAction` suffices for this section too.
    pub const MIRRORS: Self = Self(1 << 6);
    /// [`NodeStatus::set_aside`]. The broker lists its directories for each request.
    pub const SET_ASIDE: Self = Self(1 << 7);
    /// Everything that a diagnosis of the cluster needs.
    pub const HEALTH: Self = Self(Self::CHECKS.0 | Self::STORAGE.0 | Self::QUOTAS.0 | Self::MIRRORS.0);

    #[must_use]
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}

impl BitOr for Sections {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// A node's response to a status request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StatusReport {
    pub node: NodeStatus,
    /// What a broker has last heard from nodes that clients may be unable to reach: the checks of dedicated
    /// controllers, and the certificates of some other brokers. Ages include the time since then.
    pub relayed: Vec<NodeStatus>,
}

/// What a node reports about itself.
///
/// `None` means unknown, never healthy: the section was not requested, or the node does not support it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeStatus {
    pub node_id: BrokerId,
    pub certificates: Vec<CertificateStatus>,
    /// Also `None` without TLS, and if the node cannot predict the outcome of a restart.
    pub key_stores: Option<KeyStoreCheck>,
    /// `None` from a node that may ignore ACLs that deny an address range.
    pub acl_ranges: Option<AclRanges>,
    pub directories: Option<DirectoryCheck>,
    pub logs: Option<LogCheck>,
    /// At most one for each listener of another node.
    pub peer_failures: Option<Vec<PeerFailure>>,
    pub recurring_failures: Option<Vec<RecurringFailure>>,
    /// At most one for each other broker.
    pub stalled_followers: Option<Vec<StalledFollower>>,
    /// Also `None` from a controller, from the only broker, and while detection is off.
    pub impairments: Option<ImpairmentCheck>,
    pub overridden_configs: Option<Vec<OverriddenConfig>>,
    pub unknown_configs: Option<Vec<UnknownConfig>>,
    /// Also `None` if there are none.
    pub outdated_nodes: Option<OutdatedNodes>,
    pub dead_letter_faults: Option<Vec<DeadLetterFault>>,
    /// `broker.rack`, if it is set. The metadata does not have that of a dedicated controller.
    pub rack: Option<String>,
    pub storage: Option<StorageStatus>,
    /// The quotas used in the last minute, the most throttled first.
    pub quota_usage: Option<Bounded<QuotaUsage>>,
    /// The clients with the most connections first.
    pub connections: Option<Bounded<ClientConnections>>,
    /// The listeners of all registered controllers.
    pub controllers: Option<Vec<ControllerEndpoint>>,
    /// How long the broker waits before it enforces a stricter retention policy.
    pub retention_grace_ms: Option<u64>,
    /// One for each mirror of the cluster. `None` from a node that does not support mirrors.
    pub mirrors: Option<Vec<MirrorStatus>>,
    pub set_aside: Option<Bounded<SetAside>>,
}

impl NodeStatus {
    /// A status in which everything is unknown.
    #[must_use]
    pub fn new(node_id: BrokerId) -> Self {
        Self { node_id, ..Self::default() }
    }

    /// The same status, `elapsed` later. Only the ages of checks grow: whether a failure has continued is unknown.
    #[must_use]
    pub fn aged(mut self, elapsed: Duration) -> Self {
        let elapsed_ms = u64::try_from(elapsed.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        let key_stores = self.key_stores.as_mut().map(|check| &mut check.age_ms);
        let directories = self.directories.as_mut().and_then(|check| check.age_ms.as_mut());
        for age_ms in key_stores.into_iter().chain(directories) {
            *age_ms = age_ms.saturating_add(elapsed_ms);
        }
        self
    }
}

/// The first items of a list that may be too long to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bounded<T> {
    pub items: Vec<T>,
    /// How many more there are.
    pub omitted: usize,
}

impl<T> Bounded<T> {
    /// Keeps the first `max` items, and counts the others.
    #[must_use]
    pub fn first(max: usize, all: impl IntoIterator<Item = T>) -> Self {
        let mut all = all.into_iter().fuse();
        Self { items: all.by_ref().take(max).collect(), omitted: all.count() }
    }

    /// The length of the whole list.
    #[must_use]
    pub fn total(&self) -> usize {
        self.items.len().saturating_add(self.omitted)
    }

    #[must_use]
    pub fn map<U>(self, convert: impl FnMut(T) -> U) -> Bounded<U> {
        Bounded { items: self.items.into_iter().map(convert).collect(), omitted: self.omitted }
    }
}

impl<T> Default for Bounded<T> {
    fn default() -> Self {
        Vec::new().into()
    }
}

impl<T> From<Vec<T>> for Bounded<T> {
    fn from(items: Vec<T>) -> Self {
        Self { items, omitted: 0 }
    }
}

#[cfg(test)]
mod tests;
