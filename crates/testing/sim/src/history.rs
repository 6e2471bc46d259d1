//! What clients have learned from the nodes, and what the nodes therefore must not take back.
//!
//! Every record has a unique value, which names its [`Lane`] and its position there. From acknowledgements, reads, and
//! the logs after each restart, the history learns which record must be at each offset:
//!
//! | rule | broken by |
//! |---|---|
//! | an offset always has the same value | two reads, or a read and an acknowledgement, that differ |
//! | a value has one offset | a retry that was written twice |
//! | the values of an ordered lane rise with their offsets | a retry that overtook another batch |
//! | acknowledged and read records survive a crash | a lost write |
//! | in `power-loss` topics, records read, or acknowledged with acks=all, survive power cuts, too | a lost write |
//! | a new leader has them all, unless more nodes died than the topic's durability covers | a lost write |
//! | after an unclean election, it has at least those that it had in sync itself | a lost write |
//! | the high watermark never falls, except where a power cut took records from a `process-crash` topic | |
//! | deleted records stay deleted, and no others disappear | |
//! | a committed offset never falls once it was acknowledged or read | an offset that regressed |
//! | an acknowledged topic exists and keeps its id, a deleted one does not exist, and configs keep their values | |
//! | no producer id is given out twice | |
//!
//! The result of a request in doubt follows from the node's first state after a restart, because everything in progress
//! ended with the old process.

use metadata::topic_name::CONSUMER_OFFSETS;
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{ProducerId, Uuid},
};

use crate::{
    clients::guest::Admission,
    outcome::{Check, Violation},
};

mod copies;
mod facts;
mod ledger;
mod log;
pub(crate) mod shares;
mod transactions;

pub(crate) use copies::{Copies, value as copy_value};
pub(crate) use facts::{Facts, TopicFact};
pub(crate) use ledger::{CommittedLog, Hole, Ledger};
pub(crate) use log::{Held, Kept, PartitionLog, Seen};
pub(crate) use transactions::{Fate, Transactions, value as transaction_value};

/// Records by host, as offsets and values.
pub(crate) type Records = SortedMap<usize, SortedMap<i64, u64>>;

/// A sequence of values that one client writes to one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lane {
    /// An index of [`History::topics`].
    pub(crate) topic: usize,
    pub(crate) partition: usize,
    /// Whether the records must be in the order in which they were sent.
    pub(crate) is_ordered: bool,
    /// The number of records sent so far, with any result.
    pub(crate) sent: u32,
}

/// A topic with records.
#[derive(Debug)]
pub(crate) struct Topic {
    pub(crate) name: String,
    pub(crate) id: Uuid,
    /// Whether acks=all waits for the disk.
    pub(crate) is_power_loss: bool,
    /// Whether it has several replicas.
    pub(crate) is_replicated: bool,
    /// Whether its records have to survive the loss of a rack, whichever replicas were in sync.
    pub(crate) survives_rack_loss: bool,
    /// Whether a replica that is not in sync may become the leader, so that committed records are lost.
    pub(crate) allows_unclean_elections: bool,
    /// Whether to skip the checks that read its logs through the nodes. It may be deleted, is in the ledger, or has
    /// records that belong to no [`Lane`].
    pub(crate) skips_record_checks: bool,
    /// What is known about each partition.
    pub(crate) partitions: Vec<PartitionLog>,
}

/// Everything that is known, and the first violation of a rule.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// All topics with records, including deleted ones whose names were used again.
    pub(crate) topics: Vec<Topic>,
    pub(crate) lanes: Vec<Lane>,
    /// All transactions. They write to a topic of their own.
    pub(crate) transactions: Transactions,
    /// The copies that other transactions made of their records.
    pub(crate) copies: Copies,
    /// All committed records of some topics.
    pub(crate) ledger: Ledger,
    /// The records of the share group.
    pub(crate) shares: shares::Shares,
    /// Whether the guest may write.
    pub(crate) admission: Admission,
    /// What is known about the cluster's topics and configs.
    pub(crate) facts: Facts,
    /// By group, topic and partition: the lowest allowed offset, and all offsets that clients tried to commit.
    committed: SortedMap<(String, usize, usize), Committed>,
    producer_ids: SortedSet<ProducerId>,
    violation: Option<Violation>,
    /// Whether there are several nodes. Then leaders change, and nodes learn about changes at different times.
    pub(crate) is_cluster: bool,
    /// Whether a mirror creates a topic at some time, and its leaders serve nobody while they truncate.
    pub(crate) has_mirror: bool,
    /// Topics are tiered: a log without records waits until the remote log metadata are read.
    pub(crate) has_tiers: bool,
    /// Whether a log directory has failed since the node's start, or is about to. Its partitions are unavailable.
    pub(crate) a_disk_failed: bool,
    /// Whether a disk was ever full, so that records may have been refused.
    pub(crate) a_disk_was_full: bool,
    /// Whether a replica ever lost the end of its log, so that it may have been offline while it led.
    pub(crate) a_log_lost_its_end: bool,
    /// Whether a power cut may have kept a replica's deletion out of the manifest. If the replica is assigned again
    /// before the node starts, it cannot be told from a lost directory, and stays offline until its leader confirms.
    pub(crate) a_deletion_was_cut_short: bool,
    /// Whether a full disk has ever had no reserve left either, so that commits may have been refused.
    pub(crate) a_reserve_ran_out: bool,
    /// Whether a node has ever been paused, so that requests may have timed out.
    pub(crate) a_node_was_paused: bool,
    /// Whether nodes may lack descriptors, so that requests may be refused.
    pub(crate) files_are_scarce: bool,
    /// Whether the remote store has ever failed, so that old records may have been out of reach.
    pub(crate) the_store_failed: bool,
    /// Whether the cluster was restored from that store, so that leader epochs may have gone back.
    pub(crate) is_restored: bool,
    /// The number of acknowledged records.
    pub(crate) acknowledged: u64,
}

#[derive(Debug, Default)]
struct Committed {
    floor: Option<i64>,
    /// How many clients may have committed each offset.
    tried: SortedMap<i64, usize>,
}

/// Errors that clients may get in a cluster while leaders change.
const MOVING: &[ErrorCode] = &[
    ErrorCode::LEADER_NOT_AVAILABLE,
    ErrorCode::UNKNOWN_LEADER_EPOCH,
    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode::UNKNOWN_TOPIC_ID,
    ErrorCode::NOT_ENOUGH_REPLICAS,
    ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
    ErrorCode::OFFSET_NOT_AVAILABLE,
    ErrorCode::REQUEST_TIMED_OUT,
    ErrorCode::NOT_CONTROLLER,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
];

/// The value of record number `counter` in a lane.
#[must_use]
pub(crate) fn value_id(lane: usize, counter: u32) -> u64 {
    (lane as u64) << 32 | u64::from(counter)
}

/// The bytes of a record's value: its id, and padding that follows from the id.
#[must_use]
pub(crate) fn value_bytes(id: u64) -> Vec<u8> {
    let filling = (id.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 55) as usize;
    let mut bytes = id.to_be_bytes().to_vec();
    bytes.resize(8 + filling, id as u8);
    bytes
}

/// The id in a record's value. `None` if the bytes are damaged, or not from the simulator.
#[must_use]
pub(crate) fn value_of(bytes: &[u8]) -> Option<u64> {
    let id = u64::from_be_bytes(*bytes.first_chunk()?);
    (value_bytes(id) == bytes).then_some(id)
}

impl History {
    /// Notes that a client got a response that it must not get.
    pub(crate) fn violated(&mut self, what: String) {
        self.fail(Check::Responses, what);
    }

    /// Notes that a check has failed. Only the first failure is kept.
    pub(crate) fn fail(&mut self, check: Check, message: String) {
        self.violation.get_or_insert(Violation { check, message });
    }

    pub(crate) fn verdict(&self) -> Result<(), Violation> {
        self.violation.clone().map_or(Ok(()), Err)
    }

    /// The index of the last topic with this name.
    pub(crate) fn topic_named(&self, name: &str) -> Option<usize> {
        self.topics.iter().rposition(|topic| topic.name == name)
    }

    /// Whether a client may get this error, and should look up the leader and try again. A restart begins a new leader
    /// epoch, a disk may have failed, and in a cluster the leader may change or be missing for a while.
    #[must_use]
    pub(crate) fn may_refuse(&self, code: ErrorCode) -> bool {
        match code {
            ErrorCode::FENCED_LEADER_EPOCH => true,
            ErrorCode::KAFKA_STORAGE_ERROR => {
                self.a_disk_failed
                    || self.a_disk_was_full
                    || self.a_log_lost_its_end
                    || self.a_deletion_was_cut_short
                    || self.ledger.was_corrupted
                    || self.the_store_failed
                    || self.files_are_scarce
            }
            ErrorCode::NOT_LEADER_OR_FOLLOWER if self.has_tiers || self.has_mirror => true,
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION if self.has_mirror => true,
            // A sync waits until it can open the directory, until it has disk space, or until its process resumes.
            ErrorCode::REQUEST_TIMED_OUT
                if self.files_are_scarce || self.a_reserve_ran_out || self.a_node_was_paused =>
            {
                true
            }
            // As in Apache Kafka, a coordinator that cannot write says that it is none.
            ErrorCode::NOT_COORDINATOR if self.a_reserve_ran_out => true,
            ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::NOT_COORDINATOR => {
                self.a_disk_failed || self.is_cluster || self.files_are_scarce
            }
            _ => self.is_cluster && MOVING.contains(&code),
        }
    }

    /// Adds a topic. Returns its index.
    pub(crate) fn add_topic(&mut self, name: &str, id: Uuid, partitions: usize, is_power_loss: bool) -> usize {
        if self.topics.iter().any(|topic| topic.id == id) {
            self.fail(Check::Metadata, format!("topic id {id} was given twice, now to {name}"));
        }
        let partitions = (0..partitions).map(|_| PartitionLog::default()).collect();
        self.topics.push(Topic {
            name: name.to_owned(),
            id,
            is_power_loss,
            is_replicated: false,
            survives_rack_loss: false,
            allows_unclean_elections: false,
            skips_record_checks: false,
            partitions,
        });
        self.topics.len() - 1
    }

    /// Gives up topics that a [late request](Facts::late_deletions) has deleted. `exists` looks a name up in the
    /// newest metadata.
    pub(crate) fn note_late_deletions(&mut self, exists: impl Fn(&str) -> bool) {
        self.facts.late_deletions.retain(|name| {
            let Some(fact) = self.facts.topics.get_mut(name) else { return true };
            if !matches!(fact, TopicFact::Present(_)) || exists(name) {
                return true;
            }
            *fact = TopicFact::Absent;
            self.topics
                .iter_mut()
                .filter(|topic| topic.name == *name)
                .for_each(|topic| topic.skips_record_checks = true);
            false
        });
    }

    /// Forgets what a disaster may have taken back, which is everything but the outcome of transactions.
    pub(crate) fn start_over(&mut self) {
        self.transactions.lose_records();
        self.committed.clear();
        self.ledger = Ledger { was_corrupted: self.ledger.was_corrupted, ..Ledger::default() };
        self.facts.topics.values_mut().for_each(|fact| *fact = TopicFact::Doubtful);
        self.facts.max_message_bytes.clear();
        for topic in &mut self.topics {
            (topic.skips_record_checks, topic.survives_rack_loss) = (true, false);
        }
    }

    /// Adds a lane. Returns its index.
    pub(crate) fn add_lane(&mut self, topic: usize, partition: usize, is_ordered: bool) -> usize {
        self.lanes.push(Lane { topic, partition, is_ordered, sent: 0 });
        self.lanes.len() - 1
    }

    /// Notes that the next `count` values of a lane are about to be sent. Returns the first one's counter.
    pub(crate) fn sending(&mut self, lane: usize, count: u32) -> u32 {
        let lane = &mut self.lanes[lane];
        lane.sent += count;
        lane.sent - count
    }

    /// Notes a producer id that a node has given out.
    pub(crate) fn producer_id_given(&mut self, id: ProducerId) {
        if !self.producer_ids.insert(id) {
            self.fail(Check::Metadata, format!("producer id {id} was given out twice"));
        }
    }

    /// Notes that a batch was acknowledged. `all`: with acks=all.
    pub(crate) fn acked(&mut self, lane: usize, first: u32, count: u32, base_offset: i64, all: bool) {
        let Lane { topic, partition, .. } = self.lanes[lane];
        self.acknowledged += u64::from(count);
        if !all && self.topics[topic].is_replicated {
            // Only the leader is sure to have it, and the next leader may not.
            return;
        }
        let kept = if all && self.topics[topic].is_power_loss { Kept::Disk } else { Kept::Memory };
        for i in 0..count {
            self.learn(topic, partition, base_offset + i64::from(i), value_id(lane, first + i), kept, "acknowledged");
        }
        if all {
            self.high_watermark(topic, partition, base_offset + i64::from(count));
        }
    }

    /// Notes a record that a reader received.
    pub(crate) fn was_read(&mut self, topic: usize, partition: usize, offset: i64, value: &[u8]) {
        let Some(id) = value_of(value) else {
            let name = &self.topics[topic].name;
            self.fail(
                Check::Records,
                format!("{name}-{partition}: the record read at offset {offset} is none that anybody sent"),
            );
            return;
        };
        let kept = if self.topics[topic].is_power_loss { Kept::Disk } else { Kept::Memory };
        self.learn(topic, partition, offset, id, kept, "read");
    }

    /// Notes a high watermark that a reader received.
    pub(crate) fn high_watermark(&mut self, topic: usize, partition: usize, offset: i64) {
        let log = &mut self.topics[topic].partitions[partition];
        if !log.is_forked() {
            log.high_watermark = log.high_watermark.max(offset);
        }
    }

    fn learn(&mut self, topic: usize, partition: usize, offset: i64, value: u64, kept: Kept, how: &str) {
        let (lane, counter) = ((value >> 32) as usize, value as u32);
        let known = self.lanes.get(lane).filter(|lane| counter < lane.sent);
        let Some(known) = known.filter(|lane| (lane.topic, lane.partition) == (topic, partition)) else {
            let name = &self.topics[topic].name;
            self.fail(
                Check::Records,
                format!("{name}-{partition}: value {value:#x} {how} at {offset} was never sent there"),
            );
            return;
        };
        let (is_ordered, topic) = (known.is_ordered, &mut self.topics[topic]);
        if let Err(problem) = topic.partitions[partition].learn(offset, value, kept, is_ordered) {
            let message = format!("{}-{partition}: {how} at offset {offset}: {problem}", topic.name);
            self.fail(Check::Records, message);
        }
    }

    /// Checks a log after a restart. `power`: the host had lost its power.
    pub(crate) fn compare(&mut self, topic: usize, partition: usize, seen: &Seen, power: bool) {
        let Topic { name, is_power_loss, .. } = &self.topics[topic];
        let (name, is_power_loss) = (name.clone(), *is_power_loss);
        if let Err(problem) = self.topics[topic].partitions[partition].compare(seen, power, is_power_loss) {
            self.fail(Check::Durability, format!("{name}-{partition}: {problem}"));
        }
        for &(offset, value) in &seen.records {
            let committed = is_power_loss && offset < seen.high_watermark;
            let kept = if committed { Kept::Disk } else { Kept::Memory };
            self.learn(topic, partition, offset, value, kept, "found after a restart");
        }
    }

    /// Checks the log of a new leader, for a topic with several replicas. `elsewhere`: the records on the disks of
    /// other hosts.
    pub(crate) fn succeed(&mut self, topic: usize, partition: usize, host: usize, seen: &Seen, elsewhere: &Records) {
        let known = &self.topics[topic];
        if known.survives_rack_loss
            && let Ok([(offset, value), ..]) = known.partitions[partition].missing(seen).as_deref()
        {
            let name = &known.name;
            return self.fail(
                Check::Durability,
                format!("{name}-{partition}: host {host} leads without {value:#x} at {offset}"),
            );
        }
        let known = &mut self.topics[topic];
        let (is_power_loss, log) = (known.is_power_loss, &mut known.partitions[partition]);
        if known.allows_unclean_elections {
            log.excuse_all_but(host);
        }
        if let Err(problem) = log.succeed(host, seen, is_power_loss, elsewhere) {
            let message = format!("{}-{partition}: {problem}", known.name);
            self.fail(Check::Durability, message);
        }
    }

    /// Notes that a client is about to commit an offset.
    pub(crate) fn committing(&mut self, group: &str, topic: usize, partition: usize, offset: i64) {
        let known = self.committed.entry((group.to_owned(), topic, partition)).or_default();
        *known.tried.entry(offset).or_default() += 1;
    }

    /// Notes that the transaction in which a client wanted to commit an offset was aborted.
    pub(crate) fn withdrawn(&mut self, group: &str, topic: usize, partition: usize, offset: i64) {
        let known = self.committed.entry((group.to_owned(), topic, partition)).or_default();
        if let Some(count) = known.tried.get_mut(&offset) {
            *count -= 1;
            if *count == 0 {
                known.tried.remove(&offset);
            }
        }
    }

    /// Notes that a commit was acknowledged.
    pub(crate) fn was_committed(&mut self, group: &str, topic: usize, partition: usize, offset: i64) {
        let known = self.committed.entry((group.to_owned(), topic, partition)).or_default();
        known.floor = known.floor.max(Some(offset));
    }

    /// The lowest offset that a fetch may return if it begins now.
    #[must_use]
    pub(crate) fn committed_floor(&self, group: &str, topic: usize, partition: usize) -> Option<i64> {
        self.committed.get(&(group.to_owned(), topic, partition))?.floor
    }

    /// Checks a fetched offset, which is `None` if there is none. `floor`: the lowest allowed offset when the fetch
    /// began.
    pub(crate) fn offset_fetched(
        &mut self,
        group: &str,
        topic: usize,
        partition: usize,
        floor: Option<i64>,
        offset: Option<i64>,
    ) {
        let known = self.committed.entry((group.to_owned(), topic, partition)).or_default();
        let problem = match offset {
            Some(offset) if !known.tried.contains_key(&offset) => Some("nobody ever committed that"),
            _ if offset < floor && !self.ledger.has_lost_records(CONSUMER_OFFSETS) => {
                Some("a committed offset regressed")
            }
            _ => None,
        };
        known.floor = known.floor.max(offset);
        if let Some(problem) = problem {
            let name = &self.topics[topic].name;
            self.fail(
                Check::Offsets,
                format!("group {group}, {name}-{partition}: {offset:?} after {floor:?}: {problem}"),
            );
        }
    }

    /// All groups and partitions for which clients tried to commit offsets.
    pub(crate) fn commits(&self) -> impl Iterator<Item = (&str, usize, usize)> {
        self.committed.keys().map(|(group, topic, partition)| (group.as_str(), *topic, *partition))
    }
}

#[cfg(test)]
mod tests;
