//! Runs in which the records behind the last copies are lost while transactions go on.
//!
//! Either all disks are lost, and a new cluster is restored from the store; or all replicas of the topic get new disks,
//! and their logs continue behind the copies. For that, the first host has the only controller and the internal topics,
//! and the others have the topic. A restore spreads all topics over all hosts, so only restores follow after it.
//!
//! The producers go on through all of it. After each loss, a new consumer with `read_committed` begins at the first
//! record. It must get no record of a transaction that was not committed, all of those that began since the last loss,
//! and reach the end of each partition.

use std::path::Path;

use metadata::{MetadataRecord, config::ResourceType};
use protocol::stored::metadata::ConfigRecord;
use quorum::{Formatter, InitialVoters, default_records, format};
use storage::disk::FaultDisk;
use tiered_storage::{Restorable, RestoreError, SequentialReader};

use crate::{
    checks::Checks,
    clients::Auditor,
    host::true_time,
    plan::{Death, Topic, Workload},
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

    fn lose_records(&mut self) {
        self.restores.has_lost_records = true;
        self.history.transactions.lose_records();
        self.replace_auditors();
    }

    fn restored_topics(&self) -> impl Iterator<Item = &Topic> {
        self.plan.topics.iter().filter(|topic| !topic.is_internal())
    }

    fn end_node(&mut self, host: usize) {
        if self.hosts[host].node.is_some() {
            let death = if self.has_power_cuts && self.faults.bool() { Death::PowerCut } else { Death::Kill };
            self.die(host, death);
        }
    }

    /// All nodes end. If the store has copies of every partition, they begin again with these, and nothing else.
    pub(crate) fn restore(&mut self) -> Result<(), String> {
        let store = self.store.clone().ok_or("there is no store")?;
        (0..self.hosts.len()).for_each(|host| self.end_node(host));
        self.mend_store();
        // What was being written may be torn. The rest is on its disk long before somebody has set up new machines.
        store.lose_power();
        let layout = self.hosts[0].config.remote_layout;
        let partitions: usize = self.restored_topics().map(|topic| topic.replicas.len()).sum();
        let found = match Restorable::find(
            &store.disk,
            Path::new(ARCHIVE),
            layout,
            Some(&self.cluster_id),
            &SequentialReader,
        ) {
            Ok(found) if found.topics().iter().map(|topic| topic.partitions as usize).sum::<usize>() == partitions => {
                found
            }
            Ok(_) | Err(RestoreError::Nothing) => return Ok(()),
            Err(RestoreError::Store(_)) if !store.has_copies() => return Ok(()),
            Err(error) => return Err(format!("nothing can be restored: {error}")),
        };
        self.note(format_args!("all disks are lost, and the cluster is restored: {found:?} {:?}", found.warnings));
        let has_lost_records = self.restores.has_lost_records;
        let is_expected =
            |it: &&String| it.contains("skipped") || has_lost_records && it.contains("previously lost records");
        if let Some(warning) = found.warnings.iter().find(|warning| !is_expected(warning)) {
            return Err(format!("the restore warns: {warning}"));
        }
        self.count(if self.history.is_restored { "restores after a restore" } else { "restores" });
        found.topics()[0].aborted.iter().for_each(|_| self.count("transactions inside which a restore ends"));
        (0..self.hosts.len()).try_for_each(|host| self.format_new_disk(host, Some(&found)))?;
        (self.checks, self.history.is_restored) = (Checks::default(), true);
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
            for topic in self.restored_topics() {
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
        let voters = if self.is_cluster() { InitialVoters::Elsewhere } else { InitialVoters::Standalone };
        let what = Formatter { cluster_id: &self.cluster_id, voters, records };
        let formatted = format(&disk, &self.hosts[host].config, &what, false, &mut || uuid(&mut self.faults), now);
        formatted.map_err(|error| error.to_string())?;
        disk.crash();
        let host = &mut self.hosts[host];
        (host.disk, host.is_full) = (disk, false);
        Ok(())
    }

    /// The auditors end, and others begin at the first record.
    pub(crate) fn replace_auditors(&mut self) {
        let audits = self.plan.workloads.iter().filter_map(|workload| match workload {
            Workload::Audit { topic, pace_ms } => Some((self.history.topic_named(topic)?, *pace_ms)),
            _ => None,
        });
        let auditors =
            (0..self.clients.len()).filter(|index| self.clients[*index].client.name().starts_with("auditor"));
        for (index, (topic, pace_ms)) in auditors.zip(audits).collect::<Vec<_>>() {
            for connection in std::mem::take(&mut self.clients[index].connections).values() {
                self.hang_up(*connection);
            }
            drop(self.take_events(|event| match event {
                Event::Connect { client, .. } | Event::Wake { client } | Event::Retry { client } => *client == index,
                _ => false,
            }));
            let name = self.clients[index].client.name().to_owned();
            self.clients[index].client = Box::new(Auditor::new(name, topic, false, pace_ms * 1000, &self.history));
            self.after(0, Event::Wake { client: index });
        }
    }
}
