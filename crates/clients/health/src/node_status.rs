//! Requests the [`NodeStatus`] of brokers, and keeps the most recent one of each node. Apache Kafka reports none.

use client::Admin;
use protocol::{
    sorted::{SortedMap, SortedSet},
    status::{
        CertificateStatus, DeadLetterFault, DirectoryFault, FailedOperation, KeyStoreCheck, LogCheck, LogFault,
        NodeStatus, PeerFailure, RemoteStorageFailure, Sections, StalledFollower, StatusReport, StorageStatus,
    },
    types::{BrokerId, Timestamp, TopicPartition},
};
use tokio::time::{Instant, timeout_at};

use super::{join_all, response_timeout};

/// An older check says nothing about the current files, and its node may never finish another one.
pub(crate) const CHECK_OVERDUE_MS: u64 = 30_000;

/// The reports of those brokers that send one by the deadline.
pub(crate) async fn request(admin: &Admin, ids: Vec<BrokerId>, deadline: Instant) -> Vec<StatusReport> {
    let sections = Sections::CHECKS | Sections::STORAGE;
    let requests =
        ids.into_iter().map(async |id| timeout_at(deadline, admin.node_status(id, sections)).await.ok()?.ok());
    join_all(requests).await.into_iter().flatten().collect()
}

/// The most recent status of each node, whether it came from the node itself or was relayed by a broker.
#[derive(Clone, Debug, Default)]
pub struct NodeStatuses(pub(crate) SortedMap<BrokerId, NodeStatus>);

impl NodeStatuses {
    pub async fn of(admin: &Admin, ids: Vec<BrokerId>) -> Self {
        Self::merge(request(admin, ids, Instant::now() + response_timeout(admin)).await)
    }

    pub(crate) fn merge(reports: Vec<StatusReport>) -> Self {
        let (own, relayed): (Vec<_>, Vec<_>) = reports.into_iter().map(|report| (report.node, report.relayed)).unzip();
        let mut all = SortedMap::<BrokerId, NodeStatus>::new();
        for mut status in relayed.into_iter().flatten() {
            if let Some(known) = all.remove(&status.node_id) {
                status = most_recent(known, status);
            }
            all.insert(status.node_id, status);
        }
        // A node's own status is always more recent than a relayed one.
        all.extend(own.into_iter().map(|status| (status.node_id, status)));
        Self(all)
    }

    pub(crate) fn get(&self, id: BrokerId) -> Option<&NodeStatus> {
        self.0.get(&id)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = BrokerId> {
        self.0.keys().copied()
    }

    /// Flattens one list of every status, and pairs each item with the node that reports it.
    pub(crate) fn each<'a, T: 'a>(
        &'a self,
        list: fn(&NodeStatus) -> Option<&Vec<T>>,
    ) -> impl Iterator<Item = (BrokerId, &'a T)> {
        self.0.iter().flat_map(move |(id, status)| list(status).into_iter().flatten().map(move |item| (*id, item)))
    }

    /// Those of `nodes` that do not report support for ACLs that deny an address range.
    pub fn without_acl_ranges(&self, nodes: impl Iterator<Item = BrokerId>) -> Vec<BrokerId> {
        let unconfirmed = nodes.filter(|id| self.get(*id).is_none_or(|status| status.acl_ranges.is_none()));
        unconfirmed.collect::<SortedSet<_>>().iter().copied().collect()
    }

    /// Why a share group cannot write to its dead-letter topic, if a broker reports that.
    #[must_use]
    pub fn dead_letter_fault(&self, group: &str) -> Option<&DeadLetterFault> {
        self.each(|status| status.dead_letter_faults.as_ref()).map(|(_, fault)| fault).find(|it| it.group == group)
    }

    /// All certificates, in the order in which they expire.
    pub(crate) fn certificates(&self) -> Vec<(BrokerId, &CertificateStatus)> {
        let mut all = self.each(|status| Some(&status.certificates)).collect::<Vec<_>>();
        all.sort_by_key(|(_, certificate)| certificate.expires_ms);
        all
    }

    pub(crate) fn certificates_of(&self, id: BrokerId) -> &[CertificateStatus] {
        self.get(id).map_or(&[], |status| &status.certificates)
    }

    /// Whether an expired certificate prevents new connections between this node and the others.
    pub(crate) fn is_cut_off_by_certificate(&self, id: BrokerId, now: Timestamp) -> bool {
        self.certificates_of(id).iter().any(|certificate| certificate.cuts_off(now.0))
    }

    pub(crate) fn key_stores(&self, id: BrokerId) -> Option<&KeyStoreCheck> {
        self.get(id)?.key_stores.as_ref()
    }

    /// Whether restarting the node would replace this certificate with a valid one.
    pub(crate) fn is_renewed_by_restart(&self, id: BrokerId, certificate: &CertificateStatus, now: Timestamp) -> bool {
        self.key_stores(id).is_some_and(|check| check.age_ms < CHECK_OVERDUE_MS && check.renews(certificate, now.0))
    }

    pub(crate) fn peer_failures(&self) -> impl Iterator<Item = (BrokerId, &PeerFailure)> {
        self.each(|status| status.peer_failures.as_ref())
    }

    pub(crate) fn peer_failures_of(&self, id: BrokerId) -> &[PeerFailure] {
        self.get(id).and_then(|status| status.peer_failures.as_deref()).unwrap_or_default()
    }

    pub(crate) fn stalled_followers(&self, leader: BrokerId) -> &[StalledFollower] {
        self.get(leader).and_then(|status| status.stalled_followers.as_deref()).unwrap_or_default()
    }

    /// The partitions that a follower keeps failing to replicate.
    pub(crate) fn failing_replicas(&self, follower: BrokerId) -> impl Iterator<Item = &TopicPartition> {
        let failures = self.get(follower).and_then(|status| status.recurring_failures.as_deref()).unwrap_or_default();
        let of_replicas = failures.iter().filter(|failure| failure.operation == FailedOperation::ReplicatePartition);
        of_replicas.filter_map(|failure| failure.partition.as_ref())
    }

    pub(crate) fn directory_faults(&self, id: BrokerId) -> &[DirectoryFault] {
        self.get(id).and_then(|status| status.directories.as_ref()).map_or(&[], |check| &check.faults)
    }

    /// The directories that were deleted or moved, but have not failed yet.
    pub(crate) fn lost_dirs(&self, id: BrokerId) -> impl Iterator<Item = &String> {
        self.directory_faults(id).iter().filter_map(|fault| match fault {
            DirectoryFault::MetaPropertiesMissing { dir } => Some(dir),
            _ => None,
        })
    }

    pub(crate) fn has_lost_dir(&self, id: BrokerId) -> bool {
        self.lost_dirs(id).next().is_some()
    }

    /// The path of a file that the node cannot open, and the error.
    pub(crate) fn inaccessible_file(&self, id: BrokerId) -> Option<(String, String)> {
        self.directory_faults(id).iter().find_map(|fault| match fault {
            DirectoryFault::Inaccessible { path, error } => Some((path.clone(), error.clone())),
            _ => None,
        })
    }

    pub(crate) fn logs(&self, id: BrokerId) -> Option<&LogCheck> {
        self.get(id)?.logs.as_ref()
    }

    pub(crate) fn log_faults(&self, id: BrokerId) -> &[LogFault] {
        self.logs(id).map_or(&[], |check| &check.faults.items)
    }

    pub(crate) fn all_log_faults(&self) -> impl Iterator<Item = (BrokerId, &LogFault)> {
        self.each(|status| Some(&status.logs.as_ref()?.faults.items))
    }

    pub(crate) fn log_fault(&self, id: BrokerId, topic: &str, partition: i32) -> Option<&LogFault> {
        self.log_faults(id).iter().find(|fault| fault.partition == partition && fault.topic == topic)
    }

    pub(crate) fn has_log_fault(&self, id: BrokerId, topic: &str, partition: i32) -> bool {
        self.log_fault(id, topic, partition).is_some()
    }

    pub(crate) fn has_lost_end(&self, id: BrokerId, topic: &str, partition: i32) -> bool {
        let listed = self.logs(id).and_then(|check| check.lost_ends.as_ref());
        listed.is_some_and(|logs| logs.items.iter().any(|log| log.partition == partition && log.topic == topic))
    }

    /// Whether the node knows of faulty logs that it does not list.
    pub(crate) fn omits_log_faults(&self, id: BrokerId) -> bool {
        self.logs(id).is_some_and(|check| check.faults.omitted > 0) || self.has_lost_dir(id)
    }

    /// Whether every log that the node does not list is known to be intact.
    pub(crate) fn lists_all_log_faults(&self, id: BrokerId) -> bool {
        self.logs(id).is_some_and(|check| check.is_complete) && !self.omits_log_faults(id)
    }

    fn storage(&self, id: BrokerId) -> Option<&StorageStatus> {
        self.get(id)?.storage.as_ref()
    }

    pub(crate) fn remote_failure(&self, id: BrokerId) -> Option<&RemoteStorageFailure> {
        self.storage(id)?.remote_failure.as_ref()
    }

    pub(crate) fn remote_failures(&self) -> impl Iterator<Item = (BrokerId, &RemoteStorageFailure)> {
        self.ids().filter_map(|id| Some((id, self.remote_failure(id)?)))
    }
}

/// Combines what two brokers have last heard from the same node.
fn most_recent(one: NodeStatus, other: NodeStatus) -> NodeStatus {
    let age = |status: &NodeStatus| {
        let check = status.directories.as_ref();
        (check.is_none(), check.and_then(|check| check.age_ms).unwrap_or(u64::MAX))
    };
    let (mut newer, older) = if age(&other) < age(&one) { (other, one) } else { (one, other) };
    // Certificates have no age, but a renewed one expires later.
    let expiry = |status: &NodeStatus| status.certificates.iter().map(|certificate| certificate.expires_ms).min();
    if expiry(&newer) < expiry(&older) {
        newer.certificates = older.certificates;
    }
    newer.key_stores = newer.key_stores.into_iter().chain(older.key_stores).min_by_key(|check| check.age_ms);
    newer
}

#[cfg(test)]
mod tests {
    use protocol::status::DirectoryCheck;

    use super::*;
    use crate::fixtures::certificate;

    #[test]
    fn a_nodes_own_status_wins_and_otherwise_the_most_recent_relayed_parts() {
        let status = |id, age_ms, expires_ms| NodeStatus {
            certificates: vec![certificate(expires_ms)],
            directories: Some(DirectoryCheck { age_ms, faults: Vec::new() }),
            ..NodeStatus::new(BrokerId(id))
        };
        let mut reports = vec![
            StatusReport { node: status(1, Some(5), 1), relayed: vec![status(9, Some(10), 1)] },
            StatusReport { node: status(2, Some(5), 1), relayed: vec![status(9, Some(20), 2), status(1, Some(0), 2)] },
            StatusReport { node: status(3, Some(5), 1), relayed: vec![status(9, None, 1)] },
        ];
        for _ in 0..reports.len() {
            reports.rotate_left(1);
            let merged = NodeStatuses::merge(reports.clone());
            assert_eq!(merged.get(BrokerId(1)), Some(&status(1, Some(5), 1)));
            assert_eq!(merged.get(BrokerId(9)), Some(&status(9, Some(10), 2)));
        }
    }
}
