//! Disasters in which the records after the last remote segments are lost while transactions continue.
//!
//! Either all disks are lost, and a new cluster is restored from the store; or all replicas get new disks, and their
//! logs continue after the remote segments. For that, the first host has the only controller and the internal topics,
//! and the others have the other topics. A restore spreads all topics over all hosts, so only restores follow after it.
//!
//! The transactional producers keep writing throughout. After each loss, a new consumer with `read_committed` begins at
//! the first record. It must get no record of a transaction that was not committed, all of those that began since the
//! last loss, and reach the end of each partition. The other workloads end, because their state is gone.

use std::path::Path;

use metadata::{MetadataRecord, config::ResourceType};
use protocol::stored::metadata::ConfigRecord;
use quorum::{Formatter, default_records, format};
use storage::disk::FaultDisk;
use tiered_storage::{Restorable, RestoreError, SequentialReader};

use crate::{
    checks::Checks,
    client::{Client, Cx, Input},
    history::History,
    host::true_time,
    plan::{Death, Workload},
    settings::ARCHIVE,
    world::{Event, World, set_up::uuid},
};

/// The topic configs that the operator sets again after a restore.
const LOST_CONFIGS: [&str; 3] = ["milena.durability", "internal.segment.bytes", "local.retention.bytes"];

/// What a run with such losses remembers.
#[derive(Debug, Default)]
pub(crate) struct Restores {
    /// Whether there was one. The store may then have a copy of lost records, which was not listed yet.
    pub(crate) has_lost_records: bool,
    /// By partition: the offset below which its records had expired or were trimmed when the ledger ended.
    deleted: Vec<(String, i64)>,
}

impl Restores {
    /// Records can expire or be trimmed before they are uploaded, and before the older remote segments are deleted.
    fn is_gap_deleted(&self, warning: &str) -> bool {
        let gap_end = warning.split_once(" are missing").and_then(|(gap, _)| gap.rsplit(' ').next()?.parse().ok());
        self.deleted.iter().any(|(name, end)| warning.contains(name) && gap_end.is_some_and(|gap: i64| gap <= *end))
    }
}

impl World {
    /// Gives all hosts but the first new disks.
    pub(crate) fn replace_replicas(&mut self) -> Result<(), String> {
        if !self.is_cluster() || self.history.is_restored {
            return Ok(());
        }
        self.count("new disks under all replicas");
        for host in 1..self.hosts.len() {
            self.end_node(host);
            self.format_new_disk(host, None)?;
        }
        self.lose_records();
        Ok(())
    }

    fn note_deleted(&mut self) {
        for log in &self.history.ledger.logs {
            let end = if log.retention_ms.is_some() { log.trim_requested } else { log.trim_acknowledged };
            self.restores.deleted.push((log.dir_name.clone(), end));
        }
    }

    fn lose_records(&mut self) {
        self.note_deleted();
        self.restores.has_lost_records = true;
        self.history.start_over();
        self.plan.workloads.retain(|workload| matches!(workload, Workload::Transact { .. } | Workload::Audit { .. }));
        (self.replicas, self.balancing) = (Vec::new(), None);
        self.retire_clients(|name| !name.starts_with("transactor"));
        self.replace_auditors();
    }

    /// Whether a restore brings back all partitions of the transactions.
    fn has_transactions(&self, found: &Restorable) -> bool {
        let workloads = self.plan.workloads.iter().filter(|workload| matches!(workload, Workload::Transact { .. }));
        workloads.flat_map(Workload::topics).filter_map(|name| self.plan.topic(name)).all(|planned| {
            found.topics().iter().any(|it| it.name == planned.name && it.partitions as usize == planned.replicas.len())
        })
    }

    fn end_node(&mut self, host: usize) {
        if self.hosts[host].node.is_some() {
            let death = if self.has_power_cuts && self.faults.bool() { Death::PowerCut } else { Death::Kill };
            self.die(host, death);
        }
    }

    /// All nodes end. If the store has enough, they begin again with that, and nothing else.
    pub(crate) fn restore(&mut self) -> Result<(), String> {
        let store = self.store.clone().ok_or("there is no store")?;
        (0..self.hosts.len()).for_each(|host| self.end_node(host));
        self.mend_store();
        // What was being written may be torn. The rest is on its disk long before somebody has set up new machines.
        store.lose_power();
        let layout = self.hosts[0].config.remote_layout;
        let found = match Restorable::find(
            &store.disk,
            Path::new(ARCHIVE),
            layout,
            Some(&self.cluster_id),
            &SequentialReader,
        ) {
            Ok(found) if self.has_transactions(&found) => found,
            Ok(_) | Err(RestoreError::Nothing) => return Ok(()),
            Err(RestoreError::Store(_)) if !store.has_copies() => return Ok(()),
            Err(error) => return Err(format!("nothing can be restored: {error}")),
        };
        self.note(format_args!("all disks are lost, and the cluster is restored: {found:?} {:?}", found.warnings));
        self.note_deleted();
        let may_have_lost = |warning: &str| {
            let mut unclean = self.history.topics.iter().filter(|topic| topic.allows_unclean_elections);
            self.restores.has_lost_records || unclean.any(|topic| warning.contains(&topic.id.to_string()))
        };
        let is_expected = |it: &&String| {
            self.restores.is_gap_deleted(it)
                || it.contains("skipped")
                || may_have_lost(it) && it.contains("previously lost records")
        };
        if let Some(warning) = found.warnings.iter().find(|warning| !is_expected(warning)) {
            return Err(format!("the restore warns: {warning}"));
        }
        self.count(if self.history.is_restored { "restores after a restore" } else { "restores" });
        let aborted = found.topics().iter().map(|topic| topic.aborted.len() as u64).sum();
        self.count_many("transactions inside which a restore ends", aborted);
        (0..self.hosts.len()).try_for_each(|host| self.format_new_disk(host, Some(&found)))?;
        (self.checks, self.history.is_restored) = (Checks::default(), true);
        self.voters.clear();
        self.lose_records();
        Ok(())
    }

    /// Gives a host whose node is down a new disk, as `milena format` leaves it.
    fn format_new_disk(&mut self, host: usize, found: Option<&Restorable>) -> Result<(), String> {
        let (disk, now) = (FaultDisk::new(self.faults.u64(..)), true_time(self.time_ns).wall);
        let mut records = default_records();
        if let Some(found) = found {
            let one = &self.hosts[host];
            let write = || found.write(&disk, Path::new(&one.config.log_dirs[0]), one.id(), &self.nodes, now);
            if self.faults.u8(..4) == 0 {
                // The power fails, and the operator repeats the command.
                disk.stop_after(self.faults.u64(..60));
                drop(write());
                disk.crash();
            }
            write().map_err(|error| format!("the restore fails: {error}"))?;
            records.extend(found.records(&self.nodes, now));
            for topic in found.topics().iter().filter_map(|topic| self.plan.topic(&topic.name)) {
                let lost = topic.configs.iter().filter(|(name, _)| LOST_CONFIGS.contains(&name.as_str()));
                records.extend(lost.map(|(name, value)| {
                    MetadataRecord::from(ConfigRecord {
                        resource_type: ResourceType::Topic.code(),
                        resource_name: topic.name.clone().into(),
                        name: name.clone().into(),
                        value: Some(value.clone().into()),
                    })
                }));
            }
        }
        let what = Formatter { cluster_id: &self.cluster_id, voters: self.initial_voters(host), records };
        let formatted = format(&disk, &self.hosts[host].config, &what, false, &mut || uuid(&mut self.faults), now);
        formatted.map_err(|error| error.to_string())?;
        disk.crash();
        let host = &mut self.hosts[host];
        (host.disk, host.is_full, host.has_corrupt_metadata) = (disk, false, false);
        (host.backup, host.voters) = (None, Vec::new());
        Ok(())
    }

    /// The auditors end, and others begin at the first record.
    pub(crate) fn replace_auditors(&mut self) {
        self.retire_clients(|name| name.starts_with("auditor"));
        for audit in self.plan.workloads.clone().iter().filter(|workload| matches!(workload, Workload::Audit { .. })) {
            self.add_workload(audit);
            self.after(0, Event::Wake { client: self.clients.len() - 1 });
        }
    }

    pub(crate) fn retire_clients(&mut self, is_wanted: impl Fn(&str) -> bool) {
        for index in 0..self.clients.len() {
            let one = &mut self.clients[index];
            if is_wanted(one.client.name()) {
                one.client = Box::new(Retired(one.client.name().to_owned()));
                std::mem::take(&mut one.connections).values().for_each(|connection| self.hang_up(*connection));
            }
        }
    }
}

/// Keeps the index and the name of a client that has ended.
struct Retired(String);

impl Client for Retired {
    fn name(&self) -> &str {
        &self.0
    }

    fn on(&mut self, _: Input, _: &mut Cx<'_>) {}

    fn is_done(&self, _: &History) -> bool {
        true
    }
}
