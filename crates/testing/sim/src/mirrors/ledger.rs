//! Everything that either cluster has ever committed, and the rules for how their logs may change.
//!
//! The records of a partition form a tree: each has as its parent the record that preceded it where it was produced. A
//! log holds one history exactly if it is a path in that tree. Compaction and retention do not change the tree.

use metadata::{
    image::TopicImage,
    mirror::{TopicMirror, TopicState, Truncation},
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{LeaderEpoch, ProducerEpoch, ProducerId, Timestamp},
};

use super::{Cleanup, NAMES, PARTITIONS, Scenario, Side, TOPIC, other};
use crate::history::Fate;

mod logs;

pub(super) use logs::{Log, Term};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// An index of [`Ledger::values`].
    Data(usize),
    Commit,
    Abort {
        coordinator_epoch: i32,
    },
    ProducerReset,
}

/// What a mirror has to preserve of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) offset: i64,
    pub(super) kind: Kind,
    pub(super) producer: (ProducerId, ProducerEpoch),
    pub(super) timestamp: Timestamp,
}

/// A node of the tree.
#[derive(Debug)]
struct Entry {
    record: Record,
    parent: Option<usize>,
    is_committed_in: [bool; 2],
}

/// A record value. Each is unique.
#[derive(Debug)]
struct Value {
    /// Where it was produced.
    side: Side,
    transaction: Option<usize>,
    /// Whether it shares its key, so that compaction may remove it.
    is_overwritten: bool,
    is_consumed: bool,
}

/// A partition in one cluster.
#[derive(Debug, Default)]
struct Replicas {
    /// By host: the log as of its last time as the leader.
    logs: SortedMap<usize, Log>,
    /// The log of the newest leader.
    current: Log,
    /// The highest log start offset so far.
    max_start: i64,
    /// The log start offset that the cluster's own clients or retention have caused.
    own_start: i64,
    state: Option<TopicState>,
    /// Whether the cluster may no longer commit records of its own producers.
    is_fenced: bool,
    /// Whether the topic became read-only while a replica outside the ISR could still be elected. That replica may be
    /// an isolated leader with unacknowledged writes. Only refusing to leave a degraded cluster would rule that out.
    may_commit_late: bool,
    truncations: Vec<Truncation>,
    /// Whether the leader's log could not be read the last time, so that the records it has acknowledged are unknown.
    is_unreadable: bool,
}

#[derive(Debug, Default)]
struct Partition {
    entries: Vec<Entry>,
    by_offset: SortedMap<i64, Vec<usize>>,
    sides: [Replicas; 2],
}

impl Partition {
    /// An entry and its ancestors, the newest first.
    fn history(&self, entry: Option<usize>) -> impl Iterator<Item = usize> {
        std::iter::successors(entry, |entry| self.entries[*entry].parent)
    }

    fn was_committed(&self, side: Side, offset: i64, value: usize) -> bool {
        let mut entries = self.by_offset.get(&offset).into_iter().flatten().map(|entry| &self.entries[*entry]);
        entries.any(|entry| entry.record.kind == Kind::Data(value) && entry.is_committed_in[side])
    }

    /// The committed records of a cluster from its log start on, including those that it has compacted since.
    fn records(&self, side: Side) -> impl Iterator<Item = (usize, Record)> {
        let log = &self.sides[side].current;
        let records = log.entries.iter().map(|(entry, _)| (*entry, self.entries[*entry].record));
        records.filter(|(_, record)| record.offset >= log.start)
    }
}

#[derive(Debug)]
pub(super) struct Ledger {
    scenario: Scenario,
    partitions: [Partition; PARTITIONS],
    values: Vec<Value>,
    transactions: Vec<Fate>,
    pub(super) acknowledged: u64,
}

impl Ledger {
    pub(super) fn new(scenario: Scenario) -> Self {
        Self { scenario, partitions: Default::default(), values: Vec::new(), transactions: Vec::new(), acknowledged: 0 }
    }

    pub(super) fn new_value(&mut self, side: Side, transaction: Option<usize>, is_overwritten: bool) -> usize {
        self.values.push(Value { side, transaction, is_overwritten, is_consumed: false });
        self.values.len() - 1
    }

    pub(super) fn value_of(&self, bytes: &[u8]) -> Result<usize, String> {
        let value = bytes.try_into().map(|bytes| u64::from_be_bytes(bytes) as usize).ok();
        value.filter(|value| *value < self.values.len()).ok_or_else(|| format!("nobody has produced {bytes:?}"))
    }

    pub(super) fn begin_transaction(&mut self) -> usize {
        self.transactions.push(Fate::Open);
        self.transactions.len() - 1
    }

    pub(super) fn end_transaction(&mut self, transaction: Option<usize>, fate: Fate) {
        transaction.into_iter().for_each(|transaction| self.transactions[transaction] = fate);
    }

    pub(super) fn committed_transactions(&self) -> u64 {
        self.transactions.iter().filter(|fate| **fate == Fate::Committed).count() as u64
    }

    pub(super) fn log(&self, side: Side, partition: usize) -> &Log {
        &self.partitions[partition].sides[side].current
    }

    /// A leader applies retention and DeleteRecords until it learns that it was replaced, and a mirror cannot know that
    /// sooner.
    pub(super) fn note_replaced_start(&mut self, side: Side, partition: usize, start: i64) {
        let replicas = &mut self.partitions[partition].sides[side];
        let allowed = if self.scenario.cleanup == Cleanup::Retention { start } else { start.min(replicas.own_start) };
        replicas.max_start = allowed.max(replicas.max_start);
    }

    /// Notes a cluster's newest `milena.mirror`.
    pub(super) fn set_state(&mut self, side: Side, mirror: Option<&TopicMirror>, topic: Option<&TopicImage>) {
        for (index, partition) in (0..).zip(&mut self.partitions) {
            let replicas = &mut partition.sides[side];
            if replicas.state == Some(TopicState::LogAlignment) {
                let image = topic.and_then(|topic| topic.partitions.get(&index));
                replicas.may_commit_late |= image.is_some_and(|it| !it.eligible_leader_replicas.is_empty());
            }
            replicas.state = mirror.map(|mirror| mirror.state_of(index));
            match replicas.state {
                Some(TopicState::Mirroring | TopicState::Paused) => replicas.is_fenced = true,
                Some(TopicState::Stopped) | None => (replicas.is_fenced, replicas.may_commit_late) = (false, false),
                Some(TopicState::LogAlignment | TopicState::Stopping) => {}
            }
        }
    }

    /// Notes that a switchover relies on a read-only cluster committing nothing more.
    pub(super) fn fence(&mut self, side: Side) {
        self.partitions.iter_mut().for_each(|partition| partition.sides[side].is_fenced = true);
    }

    pub(super) fn allow_truncation(&mut self, side: Side, partition: usize, truncation: Truncation) {
        self.partitions[partition].sides[side].truncations.push(truncation);
    }

    pub(super) fn note_unreadable(&mut self, term: Term) {
        self.partitions[term.partition].sides[term.side].is_unreadable = true;
    }

    pub(super) fn allow_deletion(&mut self, side: Side, partition: usize, before: i64) {
        let start = &mut self.partitions[partition].sides[side].own_start;
        *start = before.max(*start);
    }

    fn may_be_compacted(&self, record: Record) -> bool {
        let is_obsolete = |value: &Value| value.is_overwritten || value.transaction.is_some();
        self.scenario.cleanup == Cleanup::Compaction
            && matches!(record.kind, Kind::Data(value) if is_obsolete(&self.values[value]))
    }

    pub(super) fn acknowledge(
        &mut self,
        side: Side,
        partition: usize,
        offset: i64,
        value: usize,
    ) -> Result<(), String> {
        self.acknowledged += 1;
        let known = &self.partitions[partition];
        if known.was_committed(side, offset, value) || known.sides[side].is_unreadable {
            return Ok(());
        }
        Err(format!("{}, {TOPIC}-{partition}: value {value} is acknowledged at {offset}, but not stored", NAMES[side]))
    }

    /// Checks a record that a `read_committed` consumer has received.
    pub(super) fn consume(&mut self, side: Side, partition: usize, offset: i64, bytes: &[u8]) -> Result<(), String> {
        let value = self.value_of(bytes)?;
        if !self.partitions[partition].was_committed(side, offset, value) {
            return Err(format!("value {value} is read at {offset}, where it was never committed"));
        }
        let fate = self.values[value].transaction.map(|transaction| self.transactions[transaction]);
        if let Some(fate @ (Fate::Open | Fate::Aborted)) = fate {
            return Err(format!("value {value} is read at {offset}, although its transaction is {fate:?}"));
        }
        self.values[value].is_consumed = true;
        Ok(())
    }

    /// Checks that the group would skip nothing if it resumed at `offset`.
    pub(super) fn check_committed_offset(&self, side: Side, partition: usize, offset: i64) -> Result<(), String> {
        // After a cluster has lost records, groups skip their replacements even without a mirror.
        if self.scenario.is_lossy {
            return Ok(());
        }
        let partition = &self.partitions[partition];
        let deleted = partition.sides[0].max_start.max(partition.sides[1].max_start);
        let end = partition.sides[side].current.end;
        if offset > end.max(partition.sides[side].max_start) {
            return Err(format!("the group's offset {offset} is beyond the high watermark {end}"));
        }
        // The producers whose next marker is a commit.
        let mut committing = SortedSet::new();
        for (_, record) in partition.records(side).collect::<Vec<_>>().into_iter().rev() {
            match record.kind {
                Kind::Commit => _ = committing.insert(record.producer.0),
                Kind::Abort { .. } => _ = committing.remove(&record.producer.0),
                Kind::ProducerReset => committing = SortedSet::new(),
                Kind::Data(value) => {
                    let Value { transaction, is_overwritten, is_consumed, .. } = self.values[value];
                    let is_visible =
                        !is_overwritten && (transaction.is_none() || committing.contains(&record.producer.0));
                    if is_visible && !is_consumed && (deleted..offset).contains(&record.offset) {
                        return Err(format!("the group's offset {offset} skips {record:?}"));
                    }
                }
            }
        }
        Ok(())
    }

    /// The first record of the other cluster that `side` should have copied, but has not.
    pub(super) fn first_missing(&self, side: Side, partition: usize) -> Option<Record> {
        let partition = &self.partitions[partition];
        let copied: SortedSet<_> = partition.records(side).map(|(entry, _)| entry).collect();
        let start = partition.sides[side].current.start;
        let missing = partition.records(other(side)).filter(|(entry, _)| !copied.contains(entry));
        missing.map(|(_, record)| record).find(|record| record.offset >= start && !self.may_be_compacted(*record))
    }

    /// Checks a mirror's report that its log differs from the source's from `offset` on.
    pub(super) fn check_divergence(&self, side: Side, partition: usize, offset: i64) -> Result<(), String> {
        // The report may be older than the source's last unclean election.
        if self.scenario.is_lossy {
            return Ok(());
        }
        let known = &self.partitions[partition];
        let at_source: SortedSet<_> = known.records(other(side)).map(|(entry, _)| entry).collect();
        // Deleted records can come back in a power failure, even as a hole that no comparison can pass.
        let from = known.sides.iter().map(|side| side.max_start).fold(offset, i64::max);
        let mut shared = known.records(side).filter(|(entry, _)| at_source.contains(entry)).map(|(_, record)| record);
        match shared.find(|record| record.offset >= from && !self.may_be_compacted(*record)) {
            Some(record) => Err(format!(
                "{}, {TOPIC}-{partition} reports a divergence at {offset}, but both clusters have {record:?}",
                NAMES[side]
            )),
            None => Ok(()),
        }
    }
}

/// A record with the leader epoch of its batch.
pub(super) type Stored = (Record, LeaderEpoch);
