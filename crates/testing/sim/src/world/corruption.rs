//! The beginning and the end of a run with [corruption](crate::Options::corruption).
//!
//! Such a run is short and dense. It has one or two workloads, each on a single partition with tiny segments.

use fastrand::Rng;
use metadata::topic_name::{CONSUMER_OFFSETS, REMOTE_LOG_METADATA, TRANSACTION_STATE};
use protocol::{
    ErrorCode,
    messages::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest},
};

use super::{Event, World, set_up::answer};
use crate::{
    client::Client,
    clients::{Member, Operator, Producer, Transactor, Updater, Verifier},
    history::CommittedLog,
    host::Host,
    segments::{Copies, Replica},
    settings::{Corruption, pick},
};

/// How long clients write before the faults begin. Newer bytes must not be corrupted on a running node.
const WARM_UP_NS: u64 = 2_500_000_000;

/// How long the repairs may take once the faults have ended, and how often they are checked.
const REPAIR_NS: u64 = 120_000_000_000;
const CHECK_NS: u64 = 200_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Workload {
    Plain,
    Transactions,
    Keys,
    Offsets,
}

impl World {
    /// Creates the topics, and returns the clients.
    pub(super) fn set_up_corruption(&mut self, rng: &mut Rng) -> Result<Vec<Box<dyn Client>>, String> {
        use Workload::{Keys, Offsets, Plain, Transactions};
        let all = [Plain, Transactions, Keys, Keys, Offsets];
        // Compacted topics cannot be tiered.
        let mut workloads = vec![pick(rng, if self.options.tiers { &all[..2] } else { &all })];
        workloads.extend(Some(pick(rng, &all)).filter(|second| *second != workloads[0] && rng.u8(..3) == 0));
        if self.options.tiers {
            self.create_log(REMOTE_LOG_METADATA, "delete", "2000", rng)?;
        }
        let mut clients = Vec::<Box<dyn Client>>::new();
        for workload in workloads {
            clients.push(match workload {
                Plain => {
                    let topic = self.create_log("plain", "delete", pick(rng, &["1500", "3000"]), rng)?;
                    Box::new(Producer::new("producer".to_owned(), true, &[topic], &mut self.history, rng).slow(150_000))
                }
                Transactions => {
                    self.create_log(TRANSACTION_STATE, "compact", "600", rng)?;
                    let topic = self.create_log("transactional", "delete", pick(rng, &["300", "600"]), rng)?;
                    Box::new(Transactor::new("transactor".to_owned(), topic, rng.bool()).with_pace(400_000))
                }
                Keys => Box::new(Updater::new(
                    self.create_log("keyed", "compact", pick(rng, &["400", "800"]), rng)?,
                    200_000,
                )),
                Offsets => {
                    self.create_log(CONSUMER_OFFSETS, "compact", "500", rng)?;
                    let topic = self.create_small_topic("consumed", 4, 1, &[])?;
                    Box::new(
                        Member::new("loner".to_owned(), "alone", topic, false, &self.history, rng).with_pace(200_000),
                    )
                }
            });
        }
        // Without tagged fields, a source cannot show that it lacks a record, or how far it has compacted.
        let is_compacted = self.history.ledger.logs.iter().any(|log| log.is_compacted);
        if self.options.corruption == Some(Corruption::Repairable) && !is_compacted && rng.bool() {
            self.old_peer = Some(pick(rng, &self.nodes));
        }
        clients.push(Box::new(Verifier::new(pick(rng, &[50_000, 200_000, 2_000_000]))));
        let log_dirs = self.hosts.iter().map(|host| host.config.log_dirs.clone()).collect();
        clients.push(Box::new(Operator::new(log_dirs, self.old_peer.is_some())));
        Ok(clients)
    }

    /// Creates a topic whose records are kept in the ledger.
    fn create_log(&mut self, name: &str, policy: &str, segment_bytes: &str, rng: &mut Rng) -> Result<usize, String> {
        let is_internal = name.starts_with("__");
        let is_tiered = self.options.tiers && policy == "delete" && !is_internal;
        let mut configs = vec![
            ("cleanup.policy", policy),
            ("internal.segment.bytes", segment_bytes),
            ("delete.retention.ms", pick(rng, &["200", "2000"])),
            // A leader whose directory was deleted must not be the only one with a committed record.
            ("min.insync.replicas", "2"),
        ];
        if self.options.power_cuts {
            configs.push(("milena.durability", "power-loss"));
        }
        if is_tiered {
            let local_bytes = pick(rng, &["0", "3000", "-2"]);
            configs.extend([("remote.storage.enable", "true"), ("local.retention.bytes", local_bytes)]);
        }
        let topic = self.create_small_topic(name, 1, 3, &configs)?;
        self.history.ledger.logs.push(CommittedLog::new(topic, name, policy == "compact", is_tiered));
        let hosts = self.hosts.iter().map(|_| Replica::default()).collect();
        self.replicas.push(Copies { hosts, ..Copies::default() });
        Ok(topic)
    }

    fn create_small_topic(
        &mut self,
        name: &str,
        num_partitions: i32,
        replication_factor: i16,
        configs: &[(&str, &str)],
    ) -> Result<usize, String> {
        let configs =
            configs.iter().map(|&(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) });
        let configs = configs.collect();
        let topic =
            CreatableTopic { name: name.into(), num_partitions, replication_factor, configs, ..Default::default() };
        let controller = self.hosts.iter().position(Host::decides).ok_or("there is no controller")?;
        let frame = self.ask(controller, &CreateTopicsRequest { topics: vec![topic], ..Default::default() }, 7)?;
        let created = answer::<CreateTopicsRequest<'_>>(&frame, 7)?.topics.remove(0);
        if created.error_code != ErrorCode::NONE {
            return Err(format!("{name} cannot be created: {created:?}"));
        }
        let topic = self.history.add_topic(name, created.topic_id, num_partitions as usize, self.options.power_cuts);
        // The ledger replaces the checks that read its logs through the nodes.
        self.history.topics[topic].is_going = true;
        Ok(topic)
    }

    pub(super) fn warm_up(&mut self) -> Result<(), String> {
        self.let_happen(WARM_UP_NS)
    }

    /// Waits until the cluster has repaired itself, and reads everything. Some runs also check that the repairs survive
    /// the death of all nodes.
    pub(super) fn await_repairs(&mut self) -> Result<(), String> {
        self.check_repairs()?;
        if self.faults.u8(..5) > 0 {
            return Ok(());
        }
        let death = self.options.worst_death();
        (0..self.hosts.len()).for_each(|host| self.die(host, death));
        drop(self.take_events(|event| matches!(event, Event::Answer { .. })));
        (0..self.hosts.len()).try_for_each(|host| self.start(host))?;
        self.call_workers();
        self.check_repairs()
    }

    fn check_repairs(&mut self) -> Result<(), String> {
        let until = self.time_ns + REPAIR_NS;
        loop {
            self.let_happen(CHECK_NS)?;
            let busy = self.clients.iter().find(|one| !one.client.is_done(&self.history));
            let busy = busy.map(|one| format!("{} is not done", one.client.name()));
            let Some(reason) = self.disagreement().or_else(|| self.unrepaired()).or(busy) else { break };
            if self.time_ns > until {
                return Err(format!("the cluster does not repair itself: {}", self.unrepaired().unwrap_or(reason)));
            }
        }
        self.note(format_args!("all replicas are repaired"));
        self.read_all_replicas()?;
        self.fetch_all_offsets()
    }
}
