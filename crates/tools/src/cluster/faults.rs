//! What brokers report about their logs and their remote store, for commands that need no whole snapshot.

use client::{Admin, cluster::Partition};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};
use tls::findings::Findings;
use tokio::time::timeout;

use super::{ANSWER_TIMEOUT, Brokers, StoreFailure, flawed_logs::is_cut, join_all, remote_storage::Troubles};

/// The reports of some brokers. Nothing is known about one that does not answer, refuses, or is one of Apache Kafka.
#[derive(Debug, Default)]
pub struct Faults {
    findings: SortedMap<BrokerId, Findings>,
    /// The brokers whose remote store fails.
    pub stores: SortedMap<BrokerId, StoreFailure>,
}

impl Faults {
    /// Asks these brokers, side by side.
    pub async fn of(admin: &Admin, ids: &SortedSet<BrokerId>) -> Self {
        let ask = async |id| Some((id, timeout(ANSWER_TIMEOUT, Troubles::of(admin, id)).await.ok()?.ok()?));
        let mut faults = Self::default();
        for (id, Troubles { findings, store, .. }) in join_all(ids.iter().copied().map(ask)).await.into_iter().flatten()
        {
            faults.findings.extend(findings.into_iter().find(|found| found.node == id.0).map(|found| (id, found)));
            faults.stores.extend(store.map(|store| (id, store)));
        }
        faults
    }

    /// What the brokers of a snapshot have said about their logs.
    pub(crate) fn of_logs(brokers: &Brokers) -> Self {
        Self { findings: brokers.findings.clone(), stores: SortedMap::new() }
    }

    /// Whether a broker reports damaged, missing or unusable files of a partition.
    #[must_use]
    pub fn is_flawed(&self, id: BrokerId, name: &TopicPartition) -> bool {
        let mut logs = self.findings.get(&id).into_iter().flat_map(|found| &found.flawed_logs);
        logs.any(|log| log.topic == name.topic && log.partition == name.partition)
    }

    /// The replicas with such files; `None` if none is known, and one in sync may have some.
    pub(crate) fn flawed_replicas(&self, name: &TopicPartition, partition: &Partition) -> Option<Vec<BrokerId>> {
        let flawed = partition.replicas.iter().copied().filter(|id| self.is_flawed(*id, name)).collect::<Vec<_>>();
        let names_all = |id| self.findings.get(id).is_some_and(|found| !found.has_unchecked_logs && !is_cut(found));
        let is_known = !partition.isr.is_empty() && partition.isr.iter().all(names_all);
        (is_known || !flawed.is_empty()).then_some(flawed)
    }
}
