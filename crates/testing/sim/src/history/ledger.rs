//! Every committed record, as it was when it was committed. Disks and responses are compared with it.
//!
//! A record is *required* unless its topic's policy may have removed it, or the simulator has destroyed all its copies.

use std::ops::Range;

use protocol::{
    records::{ControlRecordType, RecordBatch},
    sorted::SortedMap,
    types::{BrokerId, LeaderEpoch, ProducerId, Timestamp},
};

use crate::plan::Topic;

/// The committed records of all partitions, and what has happened to their replicas.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    pub(crate) logs: Vec<CommittedLog>,
    /// Whether any file was corrupted, so that clients may get storage errors.
    pub(crate) was_corrupted: bool,
    /// The holes that running nodes report.
    pub(crate) holes: Vec<Hole>,
}

/// Offsets that a replica cannot read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hole {
    pub(crate) broker: BrokerId,
    /// An index of [`Ledger::logs`].
    pub(crate) log: usize,
    pub(crate) offsets: Range<i64>,
}

/// One partition.
#[derive(Debug, Default)]
pub(crate) struct CommittedLog {
    /// An index of [`History::topics`](super::History::topics).
    pub(crate) topic: usize,
    pub(crate) name: String,
    pub(crate) partition: usize,
    /// As in `orders-0`.
    pub(crate) dir_name: String,
    pub(crate) retention_ms: Option<i64>,
    pub(crate) is_compacted: bool,
    pub(crate) is_tiered: bool,
    /// The leader epoch that each replica has applied.
    pub(crate) leader_epochs: SortedMap<BrokerId, LeaderEpoch>,
    /// The highest offset before which records have expired or a client has asked to delete them, and the highest
    /// acknowledged one.
    pub(crate) trim_requested: i64,
    pub(crate) trim_acknowledged: i64,
    /// The offsets that the operator has asked to discard.
    pub(crate) discarded: Vec<Range<i64>>,
    /// Whether a replica was deleted or restored while it may have been the only one that knew of a trim.
    pub(crate) may_forget_trim: bool,
    /// Those of them that were never committed, and of which the simulator has destroyed the only copy.
    pub(crate) abandoned: Vec<Range<i64>>,
    /// The offsets of the compacted segments in which a base offset was corrupted.
    misplaced: Vec<Range<i64>>,
    /// By offset.
    records: Vec<Record>,
    /// The offset of the newest record of each key.
    newest: SortedMap<Vec<u8>, i64>,
    /// The offsets of open transactions.
    open: SortedMap<ProducerId, Vec<i64>>,
}

/// A committed record.
#[derive(Debug)]
pub(crate) struct Record {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    pub(crate) timestamp: Timestamp,
    batch: Batch,
    pub(crate) is_marker: bool,
    pub(crate) is_aborted: bool,
    is_superseded: bool,
    /// Whether the simulator may have destroyed its last copy.
    pub(crate) may_be_lost: bool,
}

#[derive(Clone, Debug)]
struct Batch {
    offsets: Range<i64>,
    epoch: LeaderEpoch,
    crc: u32,
}

impl Ledger {
    /// Whether the simulator may have destroyed all copies of a record in this topic.
    pub(crate) fn has_lost_records(&self, topic: &str) -> bool {
        self.logs.iter().any(|log| log.name == topic && log.records.iter().any(|record| record.may_be_lost))
    }
}

impl CommittedLog {
    pub(crate) fn new(topic: usize, partition: usize, planned: &Topic) -> Self {
        Self {
            topic,
            name: planned.name.clone(),
            partition,
            dir_name: format!("{}-{partition}", planned.name),
            retention_ms: planned.config("retention.ms").and_then(|ms| ms.parse().ok()).filter(|ms| *ms >= 0),
            is_compacted: planned.config("cleanup.policy").is_some_and(|policy| policy.contains("compact")),
            is_tiered: planned.config("remote.storage.enable") == Some("true"),
            ..Self::default()
        }
    }

    /// Allows the deletion of the records that have expired by the fastest clock.
    pub(crate) fn expire(&mut self, now: Timestamp) {
        let Some(retention_ms) = self.retention_ms else { return };
        let rest = self.records.iter().skip(self.trim_requested as usize);
        self.trim_requested += rest.take_while(|record| record.timestamp.0 + retention_ms < now.0).count() as i64;
    }

    /// The offset after the last committed record.
    pub(crate) fn end(&self) -> i64 {
        self.records.len() as i64
    }

    /// # Panics
    /// If the offset is not committed.
    pub(crate) fn record(&self, offset: i64) -> &Record {
        &self.records[offset as usize]
    }

    /// Adds the uncompressed batch at [`end`](Self::end).
    pub(crate) fn commit(&mut self, batch: &RecordBatch<'_>) -> Result<(), String> {
        let offsets = batch.base_offset.0..batch.next_offset().0;
        let known = Batch { offsets: offsets.clone(), epoch: batch.partition_leader_epoch, crc: batch.crc };
        let is_marker = batch.attributes.is_control();
        for record in batch.records(batch.body()) {
            let record = record.map_err(|error| format!("{error:?}"))?;
            self.records.push(Record {
                key: record.key.map(<[u8]>::to_vec),
                value: record.value.map(<[u8]>::to_vec),
                timestamp: record.timestamp,
                batch: known.clone(),
                is_marker,
                is_aborted: false,
                is_superseded: false,
                may_be_lost: false,
            });
            if is_marker {
                let is_aborted = record.key.and_then(ControlRecordType::from_key) == Some(ControlRecordType::Abort);
                for offset in self.open.remove(&batch.producer_id).unwrap_or_default() {
                    self.records[offset as usize].is_aborted = is_aborted;
                    if !is_aborted {
                        self.supersede(offset);
                    }
                }
            } else if batch.attributes.is_transactional() {
                self.open.entry(batch.producer_id).or_default().push(record.offset.0);
            } else {
                self.supersede(record.offset.0);
            }
        }
        if self.end() == offsets.end { Ok(()) } else { Err(format!("the new batch {offsets:?} lacks records")) }
    }

    /// Lets a record compete for its key. That of a transaction does so at its commit, when a later one may have won.
    fn supersede(&mut self, offset: i64) {
        let Some(key) = self.record(offset).key.clone().filter(|_| self.is_compacted) else { return };
        let newest = self.newest.entry(key).or_insert(offset);
        if *newest != offset {
            self.records[offset.min(*newest) as usize].is_superseded = true;
            *newest = offset.max(*newest);
        }
    }

    /// Passes the offset at [`end`](Self::end) if it was abandoned, and returns whether it was.
    pub(crate) fn skip_abandoned(&mut self) -> bool {
        let offset = self.end();
        let is_abandoned = self.abandoned.iter().any(|offsets| offsets.contains(&offset));
        self.records.extend(is_abandoned.then(|| Record {
            key: None,
            value: None,
            timestamp: Timestamp::NONE,
            batch: Batch { offsets: offset..offset + 1, epoch: LeaderEpoch::NONE, crc: 0 },
            is_marker: false,
            is_aborted: false,
            is_superseded: false,
            may_be_lost: true,
        }));
        is_abandoned
    }

    /// Compares a batch with what was committed at its offsets, and returns the offsets of its records.
    ///
    /// # Errors
    /// It was never committed, and compaction cannot have made it either.
    pub(crate) fn compare(&self, batch: &RecordBatch<'_>) -> Result<Vec<i64>, String> {
        let offsets = batch.base_offset.0..batch.next_offset().0;
        let altered = |what: &str| Err(format!("the batch {offsets:?} has {what}"));
        let Some(known) = usize::try_from(offsets.start).ok().and_then(|offset| self.records.get(offset)) else {
            return altered("offsets that are not committed");
        };
        if !batch.crc_is_valid() {
            return altered("a wrong checksum");
        }
        // A discard ends the transactions that may have ended in the lost offsets.
        let is_new_marker = batch.attributes.is_control() && known.may_be_lost && self.may_be_skipped(offsets.start);
        if batch.record_count == 0 || is_new_marker {
            return Ok(Vec::new());
        }
        if known.batch.offsets != offsets {
            return altered("wrong offsets");
        }
        if known.batch.epoch != batch.partition_leader_epoch {
            return altered(&format!("the epoch {}, not {}", batch.partition_leader_epoch, known.batch.epoch));
        }
        if known.batch.crc == batch.crc {
            return Ok(offsets.collect());
        }
        let mut found = Vec::new();
        for record in batch.records(batch.body()) {
            let same = record.ok().filter(|record| {
                let known = self.records.get(record.offset.0 as usize).filter(|_| self.is_compacted);
                known.is_some_and(|known| {
                    (known.key.as_deref(), known.value.as_deref(), known.timestamp)
                        == (record.key, record.value, record.timestamp)
                })
            });
            let Some(record) = same else { return altered("other records") };
            found.push(record.offset.0);
        }
        Ok(found)
    }

    /// Compaction and discards leave offset gaps.
    pub(crate) fn may_have_gaps(&self) -> bool {
        self.is_compacted || self.records.iter().any(|record| record.may_be_lost)
    }

    /// Whether the marker of a record's transaction has yet to be committed.
    pub(crate) fn is_undecided(&self, offset: i64) -> bool {
        self.open.values().any(|offsets| offsets.contains(&offset))
    }

    /// Whether the topic's policy keeps a committed record.
    pub(crate) fn is_retained(&self, offset: i64) -> bool {
        let Record { value, is_marker, is_aborted, is_superseded, .. } = self.record(offset);
        let is_obsolete = *is_superseded || *is_marker || *is_aborted || value.is_none();
        offset >= self.trim_requested && !(self.is_compacted && is_obsolete)
    }

    /// See the [module](self).
    pub(crate) fn is_required(&self, offset: i64) -> bool {
        self.is_retained(offset) && !self.record(offset).may_be_lost
    }

    /// Whether a consumer may pass a committed offset without getting its record. A lost record must cause an error
    /// until the operator discards it.
    pub(crate) fn may_be_skipped(&self, offset: i64) -> bool {
        let is_discarded = || self.discarded.iter().any(|offsets| offsets.contains(&offset));
        !self.is_retained(offset) || self.record(offset).may_be_lost && is_discarded()
    }

    /// The first offset that an operator has neither deleted nor discarded.
    pub(crate) fn first_undeleted(&self) -> i64 {
        let is_discarded = |offset: &i64| *offset < self.end() && self.was_salvaged(*offset);
        (self.trim_requested..).find(|offset| !is_discarded(offset)).expect("the log ends")
    }

    /// A discard keeps whatever any replica has of the lost offsets, even if another has purged its tombstone.
    fn was_salvaged(&self, offset: i64) -> bool {
        self.record(offset).may_be_lost && self.discarded.iter().any(|offsets| offsets.contains(&offset))
    }

    /// Whether a fault may leave a wrong base offset that nothing reveals among the offsets `misplaced`, and destroy
    /// the last copies of `lost`.
    ///
    /// No system could handle both in one place. That segment has the only copy of its batches, and no record of their
    /// offsets but their headers. A discard then either drops them all, or keeps a batch at a wrong offset.
    pub(crate) fn keeps_salvage_exact(&mut self, misplaced: Option<Range<i64>>, lost: &[i64]) -> bool {
        let misplaced =
            misplaced.filter(|_| self.is_compacted).map(|offsets| offsets.start..offsets.end.min(self.end()));
        let is_lost = |offset| lost.contains(&offset) || offset < self.end() && self.record(offset).may_be_lost;
        let is_exact = !self.misplaced.iter().chain(&misplaced).cloned().flatten().any(is_lost);
        self.misplaced.extend(misplaced.filter(|_| is_exact));
        is_exact
    }

    pub(crate) fn lose_replica(&mut self) {
        self.may_forget_trim |= self.trim_acknowledged < self.trim_requested;
    }

    pub(crate) fn allow_loss(&mut self, offset: i64) {
        self.records[offset as usize].may_be_lost = true;
    }

    /// Given which offsets a replica has, finds a value that a consumer would keep although its key was deleted.
    /// Returns the offsets of the value and of the missing tombstone.
    pub(crate) fn find_undeleted(&self, is_present: &[bool]) -> Option<(i64, i64)> {
        let mut last = SortedMap::new();
        for (offset, record) in self.records.iter().enumerate().filter(|(offset, _)| is_present[*offset]) {
            let counts = !record.is_marker && !record.is_aborted && !self.is_undecided(offset as i64);
            last.extend(record.key.as_ref().filter(|_| counts).map(|key| (key, offset as i64)));
        }
        let mut pairs = last.into_iter().filter_map(|(key, offset)| Some((offset, *self.newest.get(key)?)));
        pairs.find(|&(offset, newest)| {
            self.record(offset).value.is_some()
                && self.record(newest).value.is_none()
                && !self.record(newest).may_be_lost
                && !self.was_salvaged(offset)
        })
    }
}
