//! Reads the nodes' metadata, logs and status without an event, and decides whether both clusters have settled.

use std::sync::Arc;

use metadata::{
    Image,
    mirror::{MirrorConfig, Omissions, TopicMirror, TopicState, readiness::Observation},
};
use protocol::{
    messages::describe_configs::DescribeConfigsRequest,
    records::ControlRecordType,
    status::{MirrorFaultKind, MirrorPartitionStatus, MirrorStatus, Sections, StatusReport, legacy},
    types::{BrokerId, LeaderEpoch, Monotonic, Offset},
};
use replica_manager::{FetchIsolation, Partition};
use storage::disk::wait_in_shortage;

use super::{
    A, B, MIRRORS, NAMES, PARTITIONS, Regions, Side, TOPIC,
    actor::frame,
    ledger::{Kind, Record, Stored, Term},
    other,
};
use crate::{
    history::CommittedLog,
    host::{Host, Look, host_of},
    wires::{Connection, End},
    world::{World, requests::answer},
};

/// What the brokers of a cluster report about a mirror.
#[derive(Debug)]
pub(super) struct Reports {
    pub(super) image: Arc<Image>,
    /// By host; `None` if it does not respond, or does not know the mirror.
    brokers: Vec<Option<MirrorStatus>>,
    at: Monotonic,
}

impl Reports {
    /// From the leader that the newest metadata names.
    pub(super) fn partition(&self, topic: &str, partition: i32) -> Option<&MirrorPartitionStatus> {
        let leader = self.image.topics.by_name(topic)?.partitions.get(&partition)?.leader?;
        let led = self.brokers[host_of(leader)].as_ref()?.topics.iter().find(|led| led.topic == topic)?;
        led.partitions.iter().find(|status| status.partition == partition)
    }

    pub(super) fn omissions(&self) -> Omissions {
        Omissions::of(self.brokers.iter().flatten().flat_map(|broker| &broker.syncs))
    }

    /// What `milena mirror stop` sees of `topics`.
    pub(super) fn observation<'a>(
        &'a self,
        config: &'a MirrorConfig,
        topics: &'a [(&str, TopicMirror)],
    ) -> Observation<'a> {
        let partitions = topics.iter().flat_map(|(name, member)| {
            let indexes = self.image.topics.by_name(name).into_iter().flat_map(|topic| topic.partitions.keys());
            indexes.map(move |index| (member, self.partition(name, *index)))
        });
        let live = self.image.cluster.brokers.values().filter(|broker| !broker.fenced).map(|broker| broker.id);
        let syncs = |id: BrokerId| (id, self.brokers[host_of(id)].as_ref().map_or(&[][..], |broker| &broker.syncs));
        let (partitions, syncs) = (partitions.collect(), live.map(syncs).collect());
        Observation { config, partitions, syncs, requested: self.at, received: self.at }
    }
}

/// The same for the mirror of the topic.
#[derive(Debug)]
pub(super) struct Status {
    pub(super) reports: Reports,
    pub(super) partitions: [Option<MirrorPartitionStatus>; PARTITIONS],
}

impl Status {
    pub(super) fn diverged_at(&self, partition: usize) -> Option<Offset> {
        match self.partitions[partition].as_ref()?.fault.as_ref()?.kind {
            MirrorFaultKind::Diverged { offset } => Some(offset),
            _ => None,
        }
    }
}

impl Host {
    pub(super) fn led(&self, partition: usize) -> Option<Arc<Partition>> {
        self.replica(partition).filter(|replica| replica.check_leader(LeaderEpoch::NONE).is_ok())
    }

    pub(super) fn replica(&self, partition: usize) -> Option<Arc<Partition>> {
        let node = self.node.as_ref().filter(|node| node.is_up())?;
        let topic = node.replicas.topics.by_name(TOPIC)?;
        let replica = topic.partition(partition as i32)?;
        replica.is_open().then(|| Arc::clone(replica))
    }
}

impl World {
    /// The committed records of a partition, if the plan may corrupt it or tier it. Reading such a log through its node
    /// would show the node the corruption, and miss the remote segments.
    fn mirrored_log(&self, partition: usize) -> Option<&CommittedLog> {
        self.history.ledger.logs.iter().find(|log| log.is_mirrored && log.partition == partition)
    }

    pub(super) fn has_discarded(&self, partition: usize, offset: i64) -> bool {
        self.mirrored_log(partition).is_some_and(|log| log.discarded.iter().any(|offsets| offsets.contains(&offset)))
    }
}

impl Regions {
    /// Brings the ledger up to date after an event in a cluster.
    pub(super) fn observe(&mut self, side: Side) -> Result<(), String> {
        let hosts = self.clusters[side].world.hosts.iter_mut().enumerate();
        let changed: Vec<_> =
            hosts.filter_map(|(i, host)| host.has_changed_since(Look::Mirrors).then_some(i)).collect();
        changed.iter().for_each(|host| self.observe_metadata(side, *host));
        for host in changed {
            for partition in 0..PARTITIONS {
                self.expect_gaps_of(side, partition);
                self.observe_log(side, host, partition)
                    .map_err(|what| format!("{}, host {host}, {TOPIC}-{partition}: {what}", NAMES[side]))?;
            }
        }
        Ok(())
    }

    /// The other cluster copies the gaps where this one has discarded records that were never committed.
    fn expect_gaps_of(&mut self, side: Side, partition: usize) {
        let abandoned = self.clusters[side].world.mirrored_log(partition).map(|log| log.abandoned.clone());
        let mut logs = self.clusters[other(side)].world.history.ledger.logs.iter_mut();
        let Some(copy) = logs.find(|log| log.is_mirrored && log.partition == partition) else { return };
        for offsets in abandoned.into_iter().flatten() {
            if !copy.abandoned.contains(&offsets) {
                copy.discarded.push(offsets.clone());
                copy.abandoned.push(offsets);
            }
        }
    }

    fn observe_metadata(&mut self, side: Side, host: usize) {
        let cluster = &mut self.clusters[side];
        let node = cluster.world.hosts[host].node.as_ref();
        let Some(node) = node.filter(|node| node.metadata_offset() > cluster.image.0) else { return };
        cluster.image = (node.metadata_offset(), node.image());
        let mirror = TopicMirror::of_topic(&cluster.image.1, TOPIC);
        if mirror == cluster.mirror {
            return;
        }
        cluster.mirror.clone_from(&mirror);
        self.ledger.set_state(side, mirror.as_ref(), cluster.image.1.topics.by_name(TOPIC).map(|it| &**it));
        if let Some(mirror) = mirror {
            self.note(side, format_args!("milena.mirror: {mirror}"));
            for (partition, truncation) in &mirror.truncations {
                self.ledger.allow_truncation(side, *partition as usize, *truncation);
            }
        }
    }

    fn observe_log(&mut self, side: Side, host: usize, partition: usize) -> Result<(), String> {
        let world = &self.clusters[side].world;
        let committed = world.mirrored_log(partition);
        let Some(leader) = world.hosts[host].led(partition) else {
            return self.extend_newest_term(side, host, partition);
        };
        // The committed records are those of the newest leader, and fit neither the log nor the start of an older one.
        if let Some(log) = committed.filter(|log| log.last_leader_epoch > Some(leader.leader_epoch())) {
            self.ledger.note_replaced_start(side, partition, leader.log_start().0);
            return self.extend_newest_term(side, log.last_leader, partition);
        }
        let term = Term {
            side,
            partition,
            host,
            id: (leader.leader_epoch(), world.hosts[host].life),
            start: leader.log_start().0,
            high_watermark: committed.map_or(leader.high_watermark().0, CommittedLog::end),
            end: committed.map_or(leader.log_end().0, CommittedLog::end),
        };
        self.follow_term(term, &leader)?;
        // The committed log is behind while the leader's directory is deleted.
        if term.high_watermark < leader.high_watermark().0 {
            self.ledger.note_unreadable(term);
        }
        Ok(())
    }

    fn follow_term(&mut self, term: Term, leader: &Partition) -> Result<(), String> {
        let Term { side, partition, host, id: (epoch, _), start, high_watermark, end } = term;
        let world = &self.clusters[side].world;
        let committed = world.mirrored_log(partition);
        let Some(from) = self.ledger.wanted_from(term) else { return Ok(()) };
        let stored = match committed.map_or_else(|| self.read(leader, from), |log| self.read_committed(log, from)) {
            // The node has yet to take the partitions of a failed directory offline.
            Err(_) if committed.is_none() && world.hosts[host].a_disk_failed => {
                self.ledger.note_unreadable(term);
                return Ok(());
            }
            stored => stored?,
        };
        let line = format_args!("host {host} leads {TOPIC}-{partition} in {epoch}: {start}..{high_watermark}..{end}");
        self.note(side, line);
        self.ledger.update(term, from, &stored)
    }

    /// Adds records to the newest term, if `host` leads it, that no look at a serving leader shows. The leader may have
    /// committed them in the step in which it resigned or paused for a truncation, or its predecessor may have.
    fn extend_newest_term(&mut self, side: Side, host: usize, partition: usize) -> Result<(), String> {
        let (world, known) = (&self.clusters[side].world, self.ledger.log(side, partition));
        let Some(id @ (_, life)) = self.ledger.newest_term_of(side, partition, host) else { return Ok(()) };
        let (from, start) = (known.end, known.start);
        let term = |end| Term { side, partition, host, id, start, high_watermark: end, end };
        let committed = world.mirrored_log(partition);
        let replica = world.hosts[host].replica(partition).filter(|_| life == world.hosts[host].life);
        match (committed, replica) {
            (Some(log), _) if log.end() > from => {
                let stored = self.read_committed(log, from)?;
                self.ledger.update(term(log.end()), from, &stored)?;
            }
            (None, Some(replica)) if replica.high_watermark().0 > from => {
                let term = term(replica.high_watermark().0);
                match self.read(&replica, from) {
                    Ok(stored) => self.ledger.update(term, from, &stored)?,
                    // It serves no reader until it has truncated its log.
                    Err(_) => self.ledger.note_unreadable(term),
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn read(&self, leader: &Partition, from: i64) -> Result<Vec<Stored>, String> {
        let (mut stored, _waiting) = (Vec::new(), wait_in_shortage());
        let walked = leader.walk_from(Offset(from), |batch| {
            for record in batch.records(batch.body()) {
                let record = record.map_err(|error| format!("{error:?}"))?;
                let kind = self.kind_of(batch.attributes.is_control(), record.key, record.value)?;
                let producer = (batch.producer_id, batch.producer_epoch);
                let record = Record { offset: record.offset.0, kind, producer, timestamp: record.timestamp };
                stored.push((record, batch.partition_leader_epoch));
            }
            Ok(())
        });
        walked.map_err(|error| error.to_string())?;
        Ok(stored)
    }

    fn read_committed(&self, log: &CommittedLog, from: i64) -> Result<Vec<Stored>, String> {
        let records = (from..log.end()).map(|offset| (offset, log.record(offset))).filter(|(_, record)| !record.is_gap);
        // An offset that was discarded before its commit has no batch.
        let records = records.filter(|(_, record)| record.batch.epoch != LeaderEpoch::NONE);
        let stored = records.map(|(offset, record)| {
            let kind = self.kind_of(record.is_marker, record.key.as_deref(), record.value.as_deref())?;
            let (producer, timestamp) = (record.batch.producer, record.timestamp);
            Ok((Record { offset, kind, producer, timestamp }, record.batch.epoch))
        });
        stored.collect()
    }

    fn kind_of(&self, is_control: bool, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<Kind, String> {
        Ok(match key.filter(|_| is_control).map(ControlRecordType::from_key) {
            None => Kind::Data(self.ledger.value_of(value.unwrap_or_default())?),
            Some(Some(ControlRecordType::Commit)) => Kind::Commit,
            Some(Some(ControlRecordType::Abort)) => {
                let epoch = value.and_then(<[u8]>::last_chunk).ok_or("an abort marker has no coordinator epoch")?;
                Kind::Abort { coordinator_epoch: i32::from_be_bytes(*epoch) }
            }
            Some(Some(ControlRecordType::ProducerReset)) => Kind::ProducerReset,
            Some(other) => return Err(format!("an unexpected control record: {other:?}")),
        })
    }

    /// The settings of a mirror, by the newest metadata.
    pub(super) fn config(&self, side: Side, mirror: &str) -> Option<MirrorConfig> {
        MirrorConfig::all(&self.clusters[side].image.1).into_iter().find(|config| *config.name == *mirror)
    }

    /// Sends a status request to each broker.
    pub(super) fn reports(&self, side: Side, mirror: &str) -> Result<Reports, String> {
        let mut brokers = Vec::new();
        for (index, host) in self.clusters[side].world.hosts.iter().enumerate() {
            let Some(node) = host.node.as_ref().filter(|node| node.is_up() && !host.is_paused) else {
                brokers.push(None);
                continue;
            };
            let mut connection = Connection::new(index, End::Outside);
            let mut request = StatusReport::request(host.id(), Sections::MIRRORS);
            // With only this key, the broker does not describe its configs.
            request.resources[0].configuration_keys = Some(vec![legacy::CHECKS.into()]);
            connection.receive(frame(&request, 4));
            let response = connection.step(node, host.now(self.time_ns))?.pop().ok_or("a status request waits")?;
            let response = answer::<DescribeConfigsRequest<'_>>(&response, 4)?;
            let report = StatusReport::from_result(host.id(), Sections::MIRRORS, &response.results[0]);
            let mirrors = report.map_err(|error| format!("{error:?}"))?.node.mirrors;
            let mirrors = mirrors.ok_or_else(|| format!("no status of mirrors in {response:?}"))?;
            brokers.push(mirrors.into_iter().find(|status| status.name == mirror));
        }
        Ok(Reports { image: Arc::clone(&self.clusters[side].image.1), brokers, at: Monotonic(self.time_ns) })
    }

    /// The reports about the topic. Checks the divergences among them.
    pub(super) fn status(&mut self, side: Side) -> Result<Status, String> {
        let reports = self.reports(side, MIRRORS[side])?;
        let partitions = std::array::from_fn(|partition| reports.partition(TOPIC, partition as i32).cloned());
        let status = Status { reports, partitions };
        let mut faults = status.partitions.iter().flatten().filter_map(|status| status.fault.as_ref());
        if self.time_ns > self.reachable_from_ns
            && let Some(fault) = faults.find(|fault| fault.kind == MirrorFaultKind::Unreachable)
        {
            return Err(format!("{}: long after the last fault, the mirror reports {fault:?}", NAMES[side]));
        }
        for partition in 0..PARTITIONS {
            if let Some(offset) = status.diverged_at(partition) {
                self.ledger.check_divergence(side, partition, offset.0)?;
            }
        }
        Ok(status)
    }

    /// What has not settled since the faults ended.
    pub(super) fn unrest(&mut self) -> Result<Option<String>, String> {
        if let Some(pending) = self.actors.iter().flatten().find_map(|actor| actor.pending(self)) {
            return Ok(Some(pending));
        }
        for side in [A, B] {
            let cluster = &self.clusters[side];
            let reason = if let Some(disagreement) = cluster.world.disagreement() {
                Some(disagreement)
            } else if !cluster.has_topic() {
                Some("the topic does not exist".to_owned())
            } else if cluster.is_writable() {
                (0..PARTITIONS).find_map(|partition| self.stuck_readers(side, partition))
            } else {
                let status = self.status(side)?;
                self.unexplained(side, &status)
            };
            if let Some(reason) = reason {
                return Ok(Some(format!("{}: {reason}", NAMES[side])));
            }
        }
        Ok(None)
    }

    fn stuck_readers(&self, side: Side, partition: usize) -> Option<String> {
        let leader = self.clusters[side].world.hosts.iter().find_map(|host| host.led(partition))?;
        let (stable, end) = (leader.latest_offset(FetchIsolation::TxnCommitted).0, leader.log_end());
        let is_stuck = stable < end && !self.scenario.may_lose(side);
        is_stuck.then(|| format!("read_committed is stuck at {stable} in {TOPIC}-{partition}, which ends at {end}"))
    }

    /// Describes a mirror topic that has neither caught up nor a reason not to.
    fn unexplained(&self, side: Side, status: &Status) -> Option<String> {
        let (state, source) = (self.clusters[side].state()?, &self.clusters[other(side)]);
        let has_reason = |partition: usize| {
            let fault = status.partitions[partition].as_ref().and_then(|status| status.fault.as_ref());
            fault.is_some_and(|fault| match fault.kind {
                MirrorFaultKind::SourceIsMirror => !source.is_writable(),
                // The operator recovers the other topics.
                MirrorFaultKind::Diverged { .. } => !self.scenario.is_recoverable(),
                _ => false,
            })
        };
        let is_caught_up = |partition: usize| {
            let end = Offset(self.ledger.log(other(side), partition).end);
            let is_reported = status.partitions[partition].as_ref().is_some_and(|status| {
                (&status.fault, status.source_offset, status.destination_offset) == (&None, Some(end), end)
            });
            is_reported && self.ledger.first_missing(side, partition).is_none()
        };
        let is_final =
            state == TopicState::Mirroring || state == TopicState::LogAlignment && (0..PARTITIONS).any(has_reason);
        // Nothing is copied until every partition is aligned.
        let is_done = |partition: usize| match state {
            TopicState::LogAlignment => status.partitions[partition].as_ref().is_some_and(|status| status.is_settled),
            _ => is_caught_up(partition),
        };
        let is_explained = is_final && (0..PARTITIONS).all(|partition| has_reason(partition) || is_done(partition));
        (!is_explained).then(|| {
            let missing = Vec::from_iter((0..PARTITIONS).map(|partition| self.ledger.first_missing(side, partition)));
            format!("the topic is {state}, lacks {missing:?}, and reports {:?}", status.partitions)
        })
    }
}
