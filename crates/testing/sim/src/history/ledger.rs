//! Every committed record, as it was when it was committed. Disks and responses are compared with it.
//!
//! A record is *required* unless its topic's policy may have removed it, or the simulator has destroyed all its copies.

use std::ops::Range;

use protocol::{
    records::{ControlRecordType, RecordBatch},
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, LeaderEpoch, ProducerEpoch, ProducerId, Timestamp},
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
    pub(crate) is_size_limited: bool,
    pub(crate) is_compacted: bool,
    pub(crate) is_tiered: bool,
    /// Whether a mirror may write it. It then has the gaps of its source, and `milena mirror recover` truncates it.
    pub(crate) is_mirrored: bool,
    pub(crate) allows_unclean_elections: bool,
    /// The offsets of the share group's records for which it has committed dead letters.
    pub(crate) dead_letters: SortedSet<i64>,
    /// The first offset that it has been truncated to, until all replicas have followed.
    truncated_to: Option<i64>,
    /// The batches that those truncations have removed.
    truncated: Vec<Batch>,
    /// The leader epoch that each replica has applied.
    pub(crate) leader_epochs: SortedMap<BrokerId, LeaderEpoch>,
    /// The newest epoch in which a replica has led, and its host.
    pub(crate) last_leader_epoch: Option<LeaderEpoch>,
    pub(crate) last_leader: usize,
    /// The brokers that have rejected a discard, because it could commit an aborted transaction.
    pub(crate) ambiguous_on: SortedSet<BrokerId>,
    /// The highest offset before which records have expired or a client has asked to delete them, and the highest
    /// acknowledged one.
    pub(crate) trim_requested: i64,
    pub(crate) trim_acknowledged: i64,
    /// The highest log start that a truncation has taken back.
    pub(crate) truncated_trim: i64,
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
    pub(crate) key: Option<Vec<u8>>,
    pub(crate) value: Option<Vec<u8>>,
    pub(crate) timestamp: Timestamp,
    pub(crate) batch: Batch,
    /// Whether this log never had a record at this offset.
    pub(crate) is_gap: bool,
    pub(crate) is_marker: bool,
    /// The offsets of the transaction that this marker ends.
    decides: Vec<i64>,
    pub(crate) is_aborted: bool,
    /// Whether the operator has forced the discard of its abort marker.
    pub(crate) may_be_exposed: bool,
    /// The offset of the marker that has committed its transaction.
    committed_at: Option<i64>,
    /// Whether a truncation has removed the marker of its transaction, so that replicas may disagree about it.
    pub(crate) was_reopened: bool,
    is_superseded: bool,
    /// Whether the simulator may have destroyed its last copy.
    pub(crate) may_be_lost: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Batch {
    pub(crate) offsets: Range<i64>,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) producer: (ProducerId, ProducerEpoch),
    crc: u32,
}

impl Record {
    /// One without contents.
    fn of(batch: Batch) -> Self {
        Self {
            key: None,
            value: None,
            timestamp: Timestamp::NONE,
            batch,
            is_gap: false,
            is_marker: false,
            decides: Vec::new(),
            is_aborted: false,
            may_be_exposed: false,
            committed_at: None,
            was_reopened: false,
            is_superseded: false,
            may_be_lost: false,
        }
    }
}

impl Batch {
    fn none(offset: i64) -> Self {
        let producer = (ProducerId::NONE, ProducerEpoch::NONE);
        Self { offsets: offset..offset + 1, epoch: LeaderEpoch::NONE, producer, crc: 0 }
    }
}

impl Ledger {
    /// Whether the simulator may have destroyed all copies of a record in this topic.
    pub(crate) fn has_lost_records(&self, topic: &str) -> bool {
        self.logs.iter().any(|log| log.name == topic && log.records.iter().any(|record| record.may_be_lost))
    }
}

impl CommittedLog {
    pub(crate) fn new(topic: usize, partition: usize, planned: &Topic, is_mirrored: bool) -> Self {
        Self {
            topic,
            name: planned.name.clone(),
            partition,
            dir_name: format!("{}-{partition}", planned.name),
            retention_ms: planned.config("retention.ms").and_then(|ms| ms.parse().ok()).filter(|ms| *ms >= 0),
            is_size_limited: planned.config("retention.bytes").is_some(),
            is_compacted: planned.is_compacted(),
            is_tiered: planned.is_tiered(),
            is_mirrored,
            allows_unclean_elections: planned.allows_unclean_elections(),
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

    /// Adds the uncompressed batch at [`end`](Self::end). That of a mirror may be further on, and lack records.
    pub(crate) fn commit(&mut self, batch: &RecordBatch<'_>) -> Result<(), String> {
        let (offsets, producer) =
            (batch.base_offset.0..batch.next_offset().0, (batch.producer_id, batch.producer_epoch));
        if !self.is_mirrored && i64::from(batch.record_count) != offsets.end - offsets.start {
            return Err(format!("the new batch {offsets:?} lacks records"));
        }
        // A log that starts in the middle of a batch gets the whole batch.
        self.records.truncate(offsets.start as usize);
        self.skip_to(offsets.start, Batch::none);
        let known = Batch { offsets: offsets.clone(), epoch: batch.partition_leader_epoch, producer, crc: batch.crc };
        let is_marker = batch.attributes.is_control();
        for record in batch.records(batch.body()) {
            let record = record.map_err(|error| format!("{error:?}"))?;
            self.skip_to(record.offset.0, |_| known.clone());
            let source = record.headers.into_iter().find(|header| header.key == b"__dlq.errors.offset");
            self.dead_letters.extend(source.and_then(|header| str::from_utf8(header.value?).ok()?.parse::<i64>().ok()));
            let decides = is_marker.then(|| self.open.remove(&batch.producer_id)).flatten().unwrap_or_default();
            self.records.push(Record {
                key: record.key.map(<[u8]>::to_vec),
                value: record.value.map(<[u8]>::to_vec),
                timestamp: record.timestamp,
                is_marker,
                decides: decides.clone(),
                ..Record::of(known.clone())
            });
            if is_marker {
                let is_aborted = record.key.and_then(ControlRecordType::from_key) == Some(ControlRecordType::Abort);
                for offset in decides {
                    self.records[offset as usize].is_aborted = is_aborted;
                    if !is_aborted {
                        self.records[offset as usize].committed_at = Some(record.offset.0);
                        self.supersede(offset);
                    }
                }
            } else if batch.attributes.is_transactional() {
                self.open.entry(batch.producer_id).or_default().push(record.offset.0);
            } else {
                self.supersede(record.offset.0);
            }
        }
        self.skip_to(offsets.end, |_| known.clone());
        Ok(())
    }

    fn skip_to(&mut self, offset: i64, batch: impl Fn(i64) -> Batch) {
        self.records.extend((self.end()..offset).map(|offset| Record { is_gap: true, ..Record::of(batch(offset)) }));
    }

    /// Follows a leader that has moved its log start without a request. A mirror may move it beyond its end.
    pub(crate) fn start_at(&mut self, offset: i64) {
        self.trim_requested = self.trim_requested.max(offset);
        if self.is_mirrored {
            self.skip_to(offset, Batch::none);
        }
    }

    /// Takes back the records from `offset` on, which reopens the transactions that ended there.
    pub(crate) fn truncate(&mut self, offset: i64) {
        assert!(!self.is_compacted, "the removed records may have superseded others");
        for record in self.records.split_off(offset as usize).into_iter().rev() {
            if !record.decides.is_empty() {
                self.open.insert(record.batch.producer.0, record.decides);
            }
            self.truncated.push(record.batch);
        }
        for offsets in self.open.values_mut() {
            offsets.retain(|open| *open < offset);
            for open in offsets {
                let record = &mut self.records[*open as usize];
                (record.is_aborted, record.committed_at, record.was_reopened) = (false, None, true);
            }
        }
        if offset < self.trim_requested {
            self.truncated_trim = self.truncated_trim.max(self.trim_requested);
            self.trim_requested = offset;
        }
        self.truncated_to = Some(self.truncated_to.map_or(offset, |earlier| earlier.min(offset)));
    }

    /// Whether a batch that is not in the ledger may come from a replica that has yet to truncate it.
    pub(crate) fn may_be_stale(&self, batch: &RecordBatch<'_>) -> bool {
        let found = (batch.base_offset.0, batch.partition_leader_epoch, batch.crc);
        // A replaced leader commits batches that the ledger never sees.
        let is_foreign = || self.truncated_to.is_some_and(|to| to <= found.0) && !self.has_batch(batch.crc);
        batch.crc_is_valid()
            && (self.truncated.iter().any(|it| (it.offsets.start, it.epoch, it.crc) == found) || is_foreign())
    }

    pub(crate) fn is_being_truncated(&self) -> bool {
        self.truncated_to.is_some()
    }

    /// Notes that all replicas have followed its truncations.
    pub(crate) fn settle(&mut self) {
        (self.truncated_to, self.truncated) = (None, Vec::new());
        self.records.iter_mut().for_each(|record| record.was_reopened = false);
    }

    /// Whether its leaders may take back committed records, which other replicas then keep for a while.
    pub(crate) fn may_be_truncated(&self) -> bool {
        self.is_mirrored || self.allows_unclean_elections
    }

    /// Whether a discard may have aborted the committed transaction of a record, because nothing showed its outcome. An
    /// intact marker after the lost offsets does not show it: that could end the producer's next transaction.
    pub(crate) fn may_be_presumed_aborted(&self, offset: i64) -> bool {
        let committed_at = self.record(offset).committed_at.filter(|_| !self.discarded.is_empty());
        committed_at.is_some_and(|marker| (offset + 1..=marker).any(|between| self.was_salvaged(between)))
    }

    /// Notes that the operator accepts any outcome for the transactions that were aborted at the discarded offsets.
    pub(crate) fn force_discards(&mut self) {
        let markers = (0..self.end()).filter(|offset| self.was_salvaged(*offset));
        let decided = markers.flat_map(|marker| self.record(marker).decides.iter().copied());
        for offset in decided.filter(|offset| self.record(*offset).is_aborted).collect::<Vec<_>>() {
            let (older, exposed) = self.records.split_at_mut(offset as usize);
            exposed[0].may_be_exposed = true;
            for record in older.iter_mut().filter(|record| self.is_compacted && record.key == exposed[0].key) {
                record.is_superseded = true;
            }
        }
    }

    /// Whether a batch with this checksum was committed, at any offset.
    pub(crate) fn has_batch(&self, crc: u32) -> bool {
        self.records.iter().any(|record| record.batch.crc == crc)
    }

    /// The offset below which all transactions have ended.
    pub(crate) fn last_stable_offset(&self) -> i64 {
        self.open.values().flatten().copied().min().unwrap_or(self.end())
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
        self.records.extend(is_abandoned.then(|| Record { may_be_lost: true, ..Record::of(Batch::none(offset)) }));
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
        // A mirror may have been truncated in the middle of the batch.
        if known.batch.offsets != offsets || offsets.end > self.end() {
            return altered("wrong offsets");
        }
        if known.batch.epoch != batch.partition_leader_epoch {
            return altered(&format!("the epoch {}, not {}", batch.partition_leader_epoch, known.batch.epoch));
        }
        if known.batch.crc == batch.crc {
            return Ok(offsets.filter(|offset| !self.record(*offset).is_gap).collect());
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
        let Record { value, is_gap, is_marker, is_aborted, is_superseded, .. } = self.record(offset);
        let is_obsolete =
            || *is_superseded || *is_marker || *is_aborted || value.is_none() || self.may_be_presumed_aborted(offset);
        offset >= self.trim_requested && !is_gap && !(self.is_compacted && is_obsolete())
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
            misplaced.filter(|_| self.may_have_gaps()).map(|offsets| offsets.start..offsets.end.min(self.end()));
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
