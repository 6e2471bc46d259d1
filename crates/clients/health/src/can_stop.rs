//! Decides whether the cluster can spare a node for a while, so that a rolling restart does no harm.
//!
//! A [`Blocker`] can be waited out or fixed: replicas catch up, and a controller comes back. An [`Impact`] is
//! unavoidable, such as the downtime of a partition with a single replica, and is only reported.
//!
//! The metadata shows a crash only seconds later, and never shows an expired certificate or a full disk under an idle
//! replica. So another node counts only if it accepts a new connection, and its disks and its own checks are fine.

use std::time::Duration;

use client::cluster::{Partition, Topic};
use protocol::{
    sorted::SortedSet,
    status::{KeyStoreFault, PeerFailure},
    types::{BrokerId, Timestamp, TopicPartition},
};

use super::{ClusterSnapshot, DiskTrouble, node_status::CHECK_OVERDUE_MS, snapshot::Scope};

mod connectivity;
mod redundancy;
mod storage;

use redundancy::Loss;

/// What the cluster loses while a node is down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Impact {
    pub node: BrokerId,
    /// Partitions without another replica.
    pub offline: Vec<TopicPartition>,
    /// Partitions that need all their replicas for `min.insync.replicas`.
    pub under_min_isr: Vec<TopicPartition>,
    /// Whether the quorum is too small to spare any voter.
    pub loses_quorum: bool,
    /// The nodes that were counted although their disks could not be inspected.
    pub unknown_disks: Vec<BrokerId>,
    /// Whether the node may have key stores that it has not checked recently.
    pub has_unknown_key_stores: bool,
    pub warnings: Vec<StopWarning>,
    /// The age of the oldest file check that this result relies on. Later changes to the files are not reflected.
    pub oldest_check: Option<Duration>,
}

/// Why a node must not stop yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocker {
    /// The snapshot was not collected for stopping this node.
    WrongScope,
    NoActiveController,
    OwnCertificateExpired {
        node: BrokerId,
        renewal: Renewal,
    },
    PeerCertificateExpired {
        node: BrokerId,
        renewal: Renewal,
    },
    OwnKeyStores(KeyStoreFault),
    OwnFiles(FileFault),
    PeerUnreachable {
        node: BrokerId,
        error: String,
    },
    ConnectionFails {
        from: BrokerId,
        failure: PeerFailure,
    },
    PeerFiles {
        node: BrokerId,
        fault: FileFault,
    },
    /// `is_certain` is false if the metadata log may be on another disk.
    VoterDisk {
        node: BrokerId,
        trouble: DiskTrouble,
        is_certain: bool,
    },
    /// The node cannot open this log, but may have its only up-to-date copy.
    UncleanElection(TopicPartition),
    /// Other replicas are repairing these partitions, and the node may have the only intact copy.
    RepairsInProgress(Vec<TopicPartition>),
    QuorumMajority,
    TooFewInSync {
        partitions: Vec<TopicPartition>,
        cause: Option<UnfitReplica>,
    },
}

/// Why a replica does not count, even if it is in the ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnfitReplica {
    Disk(BrokerId, DiskTrouble),
    Stalled(BrokerId),
}

/// A risk that waiting would not remove.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopWarning {
    /// The cause is in the node itself, and fixing it may take this restart.
    ConnectionFails {
        from: BrokerId,
        failure: PeerFailure,
    },
    CertificateExpiresSoon {
        node: BrokerId,
        renewal: Renewal,
    },
    LastIntactReplica {
        partitions: Vec<TopicPartition>,
        is_certain: bool,
    },
    /// The node cannot open these logs, which may have records written with `acks=1` that no other replica has.
    FailedLogs(Vec<TopicPartition>),
    OwnFiles(FileFault),
    DeletedLogs {
        partitions: Vec<TopicPartition>,
        has_more: bool,
    },
}

/// How a node gets a new certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Renewal {
    Replace {
        location: String,
    },
    /// The location of the certificate is unknown.
    ReplaceKeyStore,
    /// The new certificate is in place, but has different names.
    Restart,
}

/// Why a node may be running only because it opened its files earlier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileFault {
    LostDir(String),
    Inaccessible {
        path: String,
        error: String,
    },
    InaccessibleLog(TopicPartition),
    /// Reported by a newer release.
    Unknown,
}

/// Checks a snapshot from [`ClusterSnapshot::for_stop`].
///
/// # Errors
/// At least one blocker, with causes before their symptoms.
pub fn can_stop(snapshot: &ClusterSnapshot, node: BrokerId) -> Result<Impact, Vec<Blocker>> {
    let check = StopCheck::of(snapshot).filter(|check| check.node == node).ok_or_else(|| vec![Blocker::WrongScope])?;
    if snapshot.quorum.is_some() && !snapshot.has_controller() {
        return Err(vec![Blocker::NoActiveController]);
    }
    let (partitions, quorum) = (check.partition_losses(), check.quorum_loss());
    let lacks_majority = quorum == Some(Loss::Avoidable);
    let lacks_redundancy = lacks_majority || !partitions.avoidable.is_empty();
    let (failing_connection, own_connection) = check.failing_connections();

    let mut blockers = check.certificate_blockers();
    // A restart does not fix inaccessible files, whereas it is part of the remedy for a lost directory.
    blockers.extend(check.inaccessible_files(node).map(Blocker::OwnFiles));
    blockers.extend(check.unreachable_peer(lacks_redundancy));
    blockers.extend(failing_connection);
    blockers.extend(check.peer_files().filter(|_| lacks_redundancy));
    blockers.extend(check.redundancy_blockers(&partitions, lacks_majority));
    blockers.extend(check.repairs_in_progress());
    if !blockers.is_empty() {
        return Err(blockers);
    }

    let warnings = [
        own_connection,
        check.expiring_certificate(),
        check.last_intact_replica(),
        (!partitions.failed.is_empty()).then_some(StopWarning::FailedLogs(partitions.failed)),
        check.file_fault(node).map(StopWarning::OwnFiles),
        check.deleted_logs(),
    ];
    Ok(Impact {
        node,
        offline: partitions.offline,
        under_min_isr: partitions.under_min_isr,
        loses_quorum: quorum.is_some(),
        unknown_disks: check.unknown_disks(snapshot.is_voter(node) && quorum.is_none()),
        has_unknown_key_stores: check.has_unknown_key_stores(),
        warnings: warnings.into_iter().flatten().collect(),
        oldest_check: check.oldest_check(),
    })
}

/// A snapshot, seen from the node that is to stop.
pub(crate) struct StopCheck<'a> {
    snapshot: &'a ClusterSnapshot,
    node: BrokerId,
    /// A voter counts only if it has caught up since this time.
    voters_since: Timestamp,
    /// The other voters, and the brokers that share a partition with the node.
    needed: SortedSet<BrokerId>,
    /// The nodes with a [`FileFault`].
    with_file_faults: SortedSet<BrokerId>,
}

impl<'a> StopCheck<'a> {
    pub(crate) fn of(snapshot: &'a ClusterSnapshot) -> Option<Self> {
        let Scope::Stop { node, voters_since } = snapshot.scope else { return None };
        let mut check =
            Self { snapshot, node, voters_since, needed: SortedSet::new(), with_file_faults: SortedSet::new() };
        let replicas = check.partitions().flat_map(|(_, partition)| partition.replicas.iter().copied());
        check.needed = replicas.chain(snapshot.voters()).filter(|id| *id != node).collect();
        check.with_file_faults = snapshot.statuses().ids().filter(|id| check.file_fault(*id).is_some()).collect();
        Some(check)
    }

    /// The needed nodes whose disks are worth a request.
    pub(crate) fn reachable_peers(&self) -> Vec<BrokerId> {
        self.needed.iter().copied().filter(|id| !self.is_silent(*id)).collect()
    }

    /// The partitions with a replica on the node.
    fn partitions(&self) -> impl Iterator<Item = (&Topic, &Partition)> {
        self.snapshot.topic_partitions().filter(|(_, partition)| partition.replicas.contains(&self.node))
    }

    /// Whether another broker is not fenced, but accepts no new connection.
    fn is_silent(&self, id: BrokerId) -> bool {
        id != self.node && self.snapshot.brokers.is_up(id) && self.snapshot.failed_handshakes.contains_key(&id)
    }

    fn oldest_check(&self) -> Option<Duration> {
        let (snapshot, is_voter) = (self.snapshot, self.snapshot.is_voter(self.node));
        // Brokers relay the status of controllers only every few seconds, and stopping a broker hardly affects those.
        let relevant = self.needed.iter().filter(|id| is_voter || snapshot.brokers.is_up(**id)).chain([&self.node]);
        // The checks of a node with a stalled disk hang too.
        let relevant = relevant.filter(|id| !snapshot.has_stalled_dir(**id));
        let ages = relevant.filter_map(|id| snapshot.statuses().get(*id)).flat_map(|status| {
            // A first check that is still running is worth waiting for, until it would be overdue.
            let directories = status.directories.as_ref().map(|check| check.age_ms.unwrap_or(CHECK_OVERDUE_MS - 1));
            [directories, status.key_stores.as_ref().map(|check| check.age_ms)]
        });
        ages.flatten().filter(|ms| *ms < CHECK_OVERDUE_MS).max().map(Duration::from_millis)
    }
}

#[cfg(test)]
mod tests;
