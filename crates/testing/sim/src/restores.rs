//! Runs in which the records behind the last copies are lost while transactions go on, with [`Options::restores`].
//!
//! Either all disks are lost, and a new cluster is restored from the store; or all replicas of the topic get new disks,
//! and their logs continue behind the copies. For that, the first host has the only controller and the internal topics,
//! and the others have the topic. A restore spreads all topics over all hosts, so only restores follow after it.
//!
//! The producers go on through all of it. After each loss, a new consumer with `read_committed` begins at the first
//! record. It must get no record of a transaction that was not committed, all of those that began since the last loss,
//! and reach the end of each partition.
//!
//! [`Options::restores`]: crate::Options::restores

use std::path::Path;

use fastrand::Rng;
use metadata::{
    MetadataRecord,
    config::ResourceType,
    topic_name::{REMOTE_LOG_METADATA, TRANSACTION_STATE},
};
use protocol::{
    ErrorCode,
    messages::create_topics::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
    stored::metadata::ConfigRecord,
    types::{BrokerId, Uuid},
};
use quorum::{Formatter, InitialVoters, default_records, format};
use storage::disk::FaultDisk;
use tiered_storage::{Restorable, RestoreError, SequentialReader};

use crate::{
    checks::Checks,
    client::Client,
    clients::{Auditor, Transactor},
    history::TopicFact,
    host::{Death, true_time},
    settings::{ARCHIVE, pick},
    world::{
        Event, World,
        set_up::{answer, uuid},
    },
};

const TOPIC: &str = "transactional";
const PARTITIONS: i32 = 2;

/// The consumer is the first client, and the topic is the first one of the history.
const CONSUMER: usize = 0;
const IN_HISTORY: usize = 0;

/// What a run with such losses remembers.
#[derive(Debug, Default)]
pub(crate) struct Restores {
    /// The configs of the topic that a restore loses. The operator sets them again.
    configs: Vec<(&'static str, &'static str)>,
    /// The step at which records are lost next.
    due: u64,
    /// Whether that has happened. The store may then have a copy of lost records, which was not listed yet.
    has_lost_records: bool,
}

impl World {
    /// Creates the topics, and returns the clients.
    pub(crate) fn set_up_restores(&mut self, rng: &mut Rng) -> Result<Vec<Box<dyn Client>>, String> {
        let first = [self.nodes[0]];
        self.create_on(TRANSACTION_STATE, &first, 1, &[("cleanup.policy", "compact")])?;
        self.create_on(REMOTE_LOG_METADATA, &first, 1, &[("cleanup.policy", "delete"), ("retention.ms", "-1")])?;
        // A batch has about 100 bytes. So most copies end inside a transaction.
        self.restores.configs = vec![
            ("milena.durability", "power-loss"),
            ("internal.segment.bytes", pick(rng, &["200", "400", "800"])),
            ("local.retention.bytes", pick(rng, &["0", "0", "1000", "-2"])),
        ];
        let configs = [&self.restores.configs[..], &[("remote.storage.enable", "true")]].concat();
        let brokers = self.nodes[usize::from(self.is_cluster())..].to_vec();
        let id = self.create_on(TOPIC, &brokers, rng.usize(1..=brokers.len().min(3)), &configs)?;
        self.history.facts.topics.insert(TOPIC.to_owned(), TopicFact::Present(Some(id)));
        let topic = self.history.add_topic(TOPIC, id, PARTITIONS as usize, true);
        self.history.topics[topic].is_going = true;
        self.restores.due = self.pause_between_losses();
        let mut clients = vec![self.new_consumer()];
        for i in 0..rng.usize(1..=3) {
            clients.push(Box::new(Transactor::new(format!("transactor-{i}"), topic, rng.bool())));
        }
        Ok(clients)
    }

    /// Creates a topic whose partitions have so many replicas on these brokers.
    fn create_on(
        &mut self,
        name: &'static str,
        brokers: &[BrokerId],
        replicas: usize,
        configs: &[(&'static str, &'static str)],
    ) -> Result<Uuid, String> {
        let assignment = |partition_index: i32| CreatableReplicaAssignment {
            partition_index,
            broker_ids: brokers.iter().cycle().skip(partition_index as usize).take(replicas).copied().collect(),
        };
        let config = |&(name, value): &(&'static str, &'static str)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
        };
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: (0..PARTITIONS).map(assignment).collect(),
            configs: configs.iter().map(config).collect(),
        };
        let frame = self.ask(0, &CreateTopicsRequest { topics: vec![topic], ..Default::default() }, 7)?;
        match &answer::<CreateTopicsRequest<'_>>(&frame, 7)?.topics[0] {
            created if created.error_code == ErrorCode::NONE => Ok(created.topic_id),
            refused => Err(format!("{name} cannot be made: {refused:?}")),
        }
    }

    /// In steps, of which more nodes need more for a transaction. Some losses come before the nodes have got over the
    /// one before.
    fn pause_between_losses(&mut self) -> u64 {
        let most = pick(&mut self.faults, &[300, 3000, 6000, 6000]);
        self.faults.u64(..=most * self.hosts.len() as u64)
    }

    /// Loses the records behind the last copies, if it is time for that. Returns whether it was.
    pub(crate) fn may_lose_records(&mut self) -> Result<bool, String> {
        if !self.options.restores || self.steps < self.restores.due {
            return Ok(false);
        }
        self.restores.due = self.steps + self.pause_between_losses();
        if self.is_cluster() && !self.history.is_restored && self.faults.u8(..4) > 0 {
            self.count("new disks under all replicas");
            self.restores.has_lost_records = true;
            self.note(format_args!("all replicas of {TOPIC} get new disks"));
            for host in 1..self.hosts.len() {
                self.end_node(host);
                self.format_new_disk(host, None)?;
            }
        } else if !self.restore()? {
            return Ok(false);
        }
        self.history.transactions.lose_records();
        self.replace_consumer();
        Ok(true)
    }

    fn end_node(&mut self, host: usize) {
        if self.hosts[host].node.is_some() {
            let death = if self.options.power_cuts && self.faults.bool() { Death::PowerCut } else { Death::Kill };
            self.die(host, death);
        }
    }

    /// All nodes end. If the store has copies of every partition, they begin again with these, and nothing else.
    fn restore(&mut self) -> Result<bool, String> {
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
            Ok(found) if found.topics()[0].partitions == PARTITIONS => found,
            Ok(_) | Err(RestoreError::Nothing) => return Ok(false),
            Err(RestoreError::Store(_)) if !store.has_copies() => return Ok(false),
            Err(error) => return Err(format!("nothing can be restored: {error}")),
        };
        self.note(format_args!("all disks are lost, and the cluster is restored: {found:?} {:?}", found.warnings));
        let has_lost_records = std::mem::replace(&mut self.restores.has_lost_records, true);
        let is_expected =
            |it: &&String| it.contains("skipped") || has_lost_records && it.contains("previously lost records");
        if let Some(warning) = found.warnings.iter().find(|warning| !is_expected(warning)) {
            return Err(format!("the restore warns: {warning}"));
        }
        self.count(if self.history.is_restored { "restores after a restore" } else { "restores" });
        found.topics()[0].aborted.iter().for_each(|_| self.count("transactions inside which a restore ends"));
        (0..self.hosts.len()).try_for_each(|host| self.format_new_disk(host, Some(&found)))?;
        (self.checks, self.history.is_restored) = (Checks::default(), true);
        Ok(true)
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
            let config = |&(name, value): &(&'static str, &'static str)| {
                let (resource_type, resource_name) = (ResourceType::Topic.code(), TOPIC.into());
                MetadataRecord::from(ConfigRecord {
                    resource_type,
                    resource_name,
                    name: name.into(),
                    value: Some(value.into()),
                })
            };
            records.extend(found.records(&self.nodes, now));
            records.extend(self.restores.configs.iter().map(config));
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

    fn new_consumer(&self) -> Box<dyn Client> {
        Box::new(Auditor::new("auditor".to_owned(), IN_HISTORY, false, &self.history))
    }

    /// The consumer ends, and another one begins at the first record.
    pub(crate) fn replace_consumer(&mut self) {
        for connection in std::mem::take(&mut self.clients[CONSUMER].connections).values() {
            if let Some(connection) = self.connections.get_mut(connection) {
                connection.is_open = false;
            }
        }
        drop(self.take_events(|event| match event {
            Event::Connect { client, .. } | Event::Wake { client } | Event::Retry { client } => *client == CONSUMER,
            _ => false,
        }));
        self.clients[CONSUMER].client = self.new_consumer();
        self.after(0, Event::Wake { client: CONSUMER });
    }
}
