//! Snapshots for the tests of the rules.

use std::ops::Range;

use client::{
    admin::{ClusterDescription, ClusterNode, LogDir, Quorum, QuorumReplica, ReplicaSize},
    cluster::{Partition, Topic},
};
use protocol::{
    ErrorCode,
    status::{
        Bounded, CertificateStatus, ConnectStage, DirectoryCheck, DirectoryFault, FailedOperation, LogCheck, LogFault,
        LogFaultKind, NodeStatus, PeerFailure, RecurringFailure, RepairState, RepairStatus, RepairTotals,
        StalledDirectory, StalledFollower, UnreachableBroker,
    },
    types::{BrokerId, LeaderEpoch, Offset, Timestamp, TopicPartition, Uuid},
};

use super::{ClusterSnapshot, TopicSettings, handshakes::FailedHandshake, partitions::unhealthy};

pub(crate) const NOW: Timestamp = Timestamp(1_000_000_000);

pub(crate) const SETTINGS: TopicSettings = TopicSettings {
    mirror_state: None,
    min_isr: 2,
    min_racks: 1,
    can_delete: true,
    is_compacted: false,
    is_tiered: false,
    is_copy_disabled: false,
    may_elect_unclean: false,
};

pub(crate) const CORRUPT: LogFaultKind = LogFaultKind::Corrupt { first: 5, end: 9, is_copied: false };

pub(crate) fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

/// A topic: its name, and for each partition its leader and the replicas in sync.
type OfTopic<'a> = (&'a str, &'a [(i32, &'a [i32])]);

/// Three brokers, of which `down` have been down for a minute. Each topic has a partition for each list of its leader
/// and its in-sync replicas, and needs two of them.
pub(crate) fn snapshot(down: &[i32], topics: &[OfTopic<'_>]) -> ClusterSnapshot {
    let node = |id: i32| {
        let fenced = down.contains(&id);
        let fenced_at = fenced.then_some(Timestamp(NOW.0 - 60_000));
        ClusterNode { id: BrokerId(id), host: "h".to_owned(), port: id, rack: None, fenced, fenced_at }
    };
    let nodes = [1, 2, 3].map(node).to_vec();
    let partition = |(index, (leader, isr)): (i32, &(i32, &[i32]))| Partition {
        index,
        leader: Some(BrokerId(*leader)).filter(|id| id.0 >= 0),
        leader_epoch: LeaderEpoch(0),
        replicas: ids(&[1, 2, 3]),
        isr: ids(isr),
        offline: Vec::new(),
        error: ErrorCode::NONE,
    };
    let topic = |(name, partitions): &(&str, &[(i32, &[i32])])| Topic {
        name: (*name).to_owned(),
        id: Uuid::ZERO,
        internal: false,
        error: ErrorCode::NONE,
        partitions: (0..).zip(*partitions).map(partition).collect(),
    };
    let topics = topics.iter().map(topic).collect::<Vec<_>>();
    let cluster = ClusterDescription { id: "c".to_owned(), controller: Some(BrokerId(1)), nodes, features: Vec::new() };
    let mut snapshot = ClusterSnapshot { overdue_ms: 600_000, ..ClusterSnapshot::new(cluster, topics, NOW) };
    snapshot.topic_settings = snapshot.topics.iter().map(|topic| (topic.name.clone(), SETTINGS)).collect();
    snapshot.unhealthy = unhealthy(&snapshot.topics, &snapshot.topic_settings, &snapshot.brokers);
    snapshot
}

/// A log directory of 1 GB with so much free space, and a replica of each topic with its size.
pub(crate) fn dir_with(free: Option<i64>, sizes: &[(&str, i64)]) -> LogDir {
    let replica = |(topic, size): &(&str, i64)| ReplicaSize {
        partition: TopicPartition::new(*topic, 0),
        size: *size,
        offset_lag: 0,
        is_future: false,
    };
    LogDir {
        path: "/data".to_owned(),
        error: None,
        is_cordoned: false,
        total_bytes: free.map(|_| 1_000_000_000),
        usable_bytes: free,
        replicas: sizes.iter().map(replica).collect(),
    }
}

/// These voters have just fetched, and the first one leads.
pub(crate) fn quorum(voters: &[i32]) -> Quorum {
    let voter = |id| QuorumReplica {
        id,
        directory_id: Uuid::ZERO,
        log_end_offset: Offset(9),
        last_fetch: NOW,
        last_caught_up: NOW,
    };
    let (leader, voters) = (Some(BrokerId(voters[0])), ids(voters).into_iter().map(voter).collect());
    Quorum { leader, leader_epoch: LeaderEpoch(1), high_watermark: Offset(9), voters, observers: Vec::new() }
}

pub(crate) fn certificate(expires_ms: i64) -> CertificateStatus {
    CertificateStatus {
        subject: "CN=node".to_owned(),
        expires_ms,
        is_authority: false,
        is_in_trust_store: false,
        is_checked: true,
        is_for_nodes: true,
        listeners: vec!["SSL".to_owned()],
        location: "node.pem".to_owned(),
    }
}

/// Faults to inject.
impl ClusterSnapshot {
    /// The status of a node, which starts out checked and healthy.
    pub(crate) fn status(&mut self, id: i32) -> &mut NodeStatus {
        self.brokers.statuses.0.entry(BrokerId(id)).or_insert(NodeStatus {
            directories: Some(DirectoryCheck { age_ms: Some(0), faults: Vec::new() }),
            logs: Some(LogCheck { is_complete: true, repairs: Some(RepairTotals::default()), ..LogCheck::default() }),
            ..NodeStatus::new(BrokerId(id))
        })
    }

    pub(crate) fn expire_certificate(&mut self, id: i32) {
        self.status(id).certificates.push(certificate(NOW.0 - 1000));
    }

    pub(crate) fn fail_handshake(&mut self, id: i32, is_expired: bool) {
        self.failed_handshakes.insert(BrokerId(id), FailedHandshake { error: "refused".to_owned(), is_expired });
    }

    pub(crate) fn fail_connection(&mut self, from: i32, to: i32, stage: ConnectStage) {
        let (peer, listener, reason) = (BrokerId(to), "SSL".to_owned(), "rejected".to_owned());
        let failure = PeerFailure { peer, is_controller: false, listener, stage, cause: None, reason };
        self.status(from).peer_failures.get_or_insert_default().push(failure);
    }

    pub(crate) fn report_unreachable(&mut self, from: i32, to: i32) {
        let report = UnreachableBroker { broker: BrokerId(to), is_recovering: false };
        self.status(from).impairments.get_or_insert_default().unreachable_brokers.push(report);
    }

    pub(crate) fn stall_directory(&mut self, id: i32) {
        let stalled = StalledDirectory { dir: "/data".to_owned(), is_recovering: false };
        self.status(id).impairments.get_or_insert_default().stalled_dirs.push(stalled);
    }

    pub(crate) fn fail_directory(&mut self, id: i32, fault: DirectoryFault) {
        self.status(id).directories.as_mut().unwrap().faults.push(fault);
    }

    /// This and the following functions affect partition 0 of `topic`.
    pub(crate) fn fail_log(&mut self, id: i32, topic: &str, kind: LogFaultKind) {
        let fault = LogFault { topic: topic.to_owned(), partition: 0, kind, repair: None };
        self.status(id).logs.as_mut().unwrap().faults.items.push(fault);
    }

    pub(crate) fn add_hole(&mut self, id: i32, topic: &str, hole: Range<i64>, state: RepairState) {
        let kind = LogFaultKind::Corrupt { first: hole.start, end: hole.end, is_copied: false };
        let repair =
            Some(RepairStatus { state, holes: vec![hole].into(), ambiguous_transactions: None, is_unexplained: None });
        let fault = LogFault { topic: topic.to_owned(), partition: 0, kind, repair };
        self.status(id).logs.as_mut().unwrap().faults.items.push(fault);
    }

    pub(crate) fn fill_disk(&mut self, id: i32, topic: &str) {
        self.brokers.dirs.insert(BrokerId(id), vec![dir_with(Some(0), &[(topic, 7)])]);
    }

    pub(crate) fn place_replica(&mut self, id: i32, dir: &str, topic: &str) {
        self.brokers.dirs.insert(BrokerId(id), vec![LogDir { path: dir.to_owned(), ..dir_with(None, &[(topic, 7)]) }]);
    }

    pub(crate) fn fail_replication(&mut self, follower: i32, topic: &str) {
        let partition = TopicPartition::new(topic, 0);
        self.status(follower).recurring_failures.get_or_insert_default().push(RecurringFailure {
            operation: FailedOperation::ReplicatePartition,
            resource: partition.to_string(),
            partition: Some(partition),
            error: ErrorCode::CORRUPT_MESSAGE,
            message: None,
            config: None,
            replication_factor: None,
            available_brokers: None,
            attempts: 10,
            duration_ms: 10_000,
            last_attempt_age_ms: 0,
        });
    }

    pub(crate) fn stall(&mut self, leader: i32, follower: i32, topic: &str, omitted: usize) {
        let partitions = Bounded { items: vec![TopicPartition::new(topic, 0)], omitted };
        let stall = StalledFollower { follower: BrokerId(follower), partitions, last_fetch_age_ms: 4000 };
        self.status(leader).stalled_followers.get_or_insert_default().push(stall);
    }
}
