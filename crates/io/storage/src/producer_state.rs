//! The state of a log's idempotent and transactional producers.
//!
//! A producer numbers its records. The log remembers the last five batches of each producer, because a client has at
//! most five requests in flight. They determine what to do with a new batch:
//!
//! ```text
//!                  known: 10–14   15–15   16–18                    next expected: 19
//! batch 15–15      a repeat: answered with the first time's offset, not written again
//! batch 19–23      the next: written
//! batch 20–23      a record is missing        ┐
//! batch 16–17      part of a known batch      ├ OutOfOrderSequence
//! batch  3– 7      older than what is known   ┘
//! ```
//!
//! A new epoch of a producer begins at sequence 0, and an older epoch is refused. An unknown producer may begin
//! anywhere, because its earlier records may have been deleted, except after a batch that was refused (`refused.rs`).
//! After `2^31 - 1` comes 0.
//!
//! The state only changes through [`ProducerStates::apply`], from headers of batches that are in the log. The leader
//! calls it after the write, and recovery calls it for each batch that it finds, so both reach the same state. A
//! producer reset (`log/producer_reset.rs`) empties it.
//!
//! For transactions, the log has to know where the oldest open one begins, because `read_committed` consumers stop
//! there ([`ProducerStates::first_unstable`]). It is also careful about the first batch of a transaction
//! (`verification.rs`), and about its marker, because both may come late:
//!
//! | marker | refused |
//! |---|---|
//! | of transactions version 0 or 1 | with an older epoch than the producer's: it is for an earlier transaction |
//! | of version 2, whose epoch is one above that of its transaction | with the producer's epoch too, unless no transaction is open: then it is a repeat |
//! | any | if a newer coordinator has written the last one |
//!
//! Source: Kafka `ProducerStateManager`, `ProducerStateEntry`, `ProducerAppendInfo`; KIP-98, KIP-185.

use protocol::{
    bugs,
    records::{
        BatchHeader, ControlRecordType, RecordBatch,
        batch::{decrement_sequence, increment_sequence},
    },
    sorted::{SortedMap, SortedSet},
    stored::{control::EndTxnMarker, split_prefix},
    types::{Offset, ProducerEpoch, ProducerId, Timestamp},
};

use crate::txn_index::AbortedTxn;

mod files;
mod refused;
#[cfg(test)]
mod tests;
mod verification;

pub use files::{OWN_FILE_NAME, OwnFile, ProducerFileError, SnapshotEntry, read_snapshot, snapshot_bytes};
pub(crate) use refused::RejectedFirstBatches;
pub use verification::VerificationGuard;
pub(crate) use verification::{Verification, Verifications, comes_after};

/// How many batches of a producer are remembered: as many as a client may have in flight.
pub const BATCHES_MAX: usize = 5;

/// A batch of a producer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchMeta {
    /// The sequence number of its last record.
    pub last_sequence: i32,
    /// The offset of its last record.
    pub last_offset: Offset,
    /// The number of its records minus one.
    pub offset_delta: i32,
    /// Its largest timestamp.
    pub timestamp: Timestamp,
}

impl BatchMeta {
    /// The sequence number of its first record.
    #[must_use]
    pub fn first_sequence(&self) -> i32 {
        decrement_sequence(self.last_sequence, self.offset_delta)
    }

    /// The offset of its first record.
    #[must_use]
    pub fn first_offset(&self) -> Offset {
        self.last_offset.plus(-i64::from(self.offset_delta))
    }
}

/// The state of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    /// The newest epoch with which it wrote or was fenced.
    pub epoch: ProducerEpoch,
    /// The epoch of the transaction coordinator that wrote its last marker; `-1` for none.
    pub coordinator_epoch: i32,
    /// The largest timestamp of its last batch, or the time of its last marker.
    pub last_timestamp: Timestamp,
    /// The start of its open transaction.
    pub transaction_start: Option<Offset>,
    /// Its last batches in this epoch, oldest first. Only the first `count` are valid.
    batches: [BatchMeta; BATCHES_MAX],
    count: usize,
}

impl Producer {
    fn new(epoch: ProducerEpoch) -> Self {
        Self {
            epoch,
            coordinator_epoch: -1,
            last_timestamp: Timestamp::NONE,
            transaction_start: None,
            batches: [BatchMeta::default(); BATCHES_MAX],
            count: 0,
        }
    }

    /// Its last batches in the current epoch, oldest first, at most five.
    #[must_use]
    pub fn batches(&self) -> &[BatchMeta] {
        &self.batches[..self.count]
    }

    fn push(&mut self, batch: BatchMeta) {
        if self.count == BATCHES_MAX {
            self.batches.copy_within(1.., 0);
            self.count -= 1;
        }
        self.batches[self.count] = batch;
        self.count += 1;
    }

    /// Starts a newer epoch, whose sequence begins at 0 again.
    fn enter_epoch(&mut self, epoch: ProducerEpoch) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.count = if bugs::on("repeats-across-epochs") { self.count } else { 0 };
        }
    }

    /// Applies a batch to the producer. Returns the start of the transaction that a marker ended.
    fn apply(&mut self, header: &BatchHeader, marker: Option<Marker>) -> Option<Offset> {
        self.enter_epoch(header.producer_epoch);
        if !(header.attributes.is_control() && bugs::on("marker-is-no-sign-of-life")) {
            self.last_timestamp = header.max_timestamp;
        }
        if header.attributes.is_control() {
            let marker = marker?;
            self.coordinator_epoch = marker.coordinator_epoch;
            return self.transaction_start.take();
        }
        self.push(BatchMeta {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        });
        // Compaction empties only batches of ended transactions. Their marker may be gone, if a repair has copied its
        // offset from a replica that was compacted further.
        if header.attributes.is_transactional() && header.record_count != 0 && self.transaction_start.is_none() {
            self.transaction_start = Some(header.base_offset);
        }
        None
    }
}

/// The writer of a batch that a leader appends. Followers use [`Log::append_placed`](crate::Log::append_placed).
///
/// The first batch of a transaction comes with its guard ([`Log::begin_transaction`](crate::Log::begin_transaction)).
///
/// Source: Kafka `AppendOrigin`.
#[derive(Clone, Copy, Debug)]
pub enum AppendOrigin<'a> {
    /// A producer, which numbers its records and retries.
    Client(Option<&'a VerificationGuard>),
    /// A coordinator on this node. Offsets that are committed in a transaction all have the sequence number 0.
    Coordinator(Option<&'a VerificationGuard>),
    /// A transaction coordinator, which ends a transaction of this version (`transaction.version`).
    Marker(i8),
}

impl<'a> AppendOrigin<'a> {
    fn guard(self) -> Option<&'a VerificationGuard> {
        match self {
            Self::Client(guard) | Self::Coordinator(guard) => guard,
            Self::Marker(_) => None,
        }
    }
}

/// Why a producer's batch is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    /// Records before it are missing, or it overlaps with earlier ones. Kafka code 45.
    #[error("producer {producer_id} sent sequence number {found}, but {expected} was expected")]
    OutOfOrder {
        /// The producer.
        producer_id: ProducerId,
        /// The sequence number of its first record.
        found: i32,
        /// The expected sequence number.
        expected: i32,
    },
    /// A newer instance of the producer has written or taken over. Kafka code 47, `INVALID_PRODUCER_EPOCH`.
    #[error("producer {producer_id} wrote with epoch {found}, but the current epoch is {current}")]
    StaleEpoch {
        /// The producer.
        producer_id: ProducerId,
        /// The epoch of the batch.
        found: ProducerEpoch,
        /// The newest known epoch.
        current: ProducerEpoch,
    },
    /// The producer has an open transaction, but the batch does not belong to it. Kafka code 48, `INVALID_TXN_STATE`.
    #[error("producer {producer_id} has an open transaction and wrote outside of it")]
    OpenTransaction {
        /// The producer.
        producer_id: ProducerId,
    },
    /// The batch would begin a transaction, and its coordinator has not confirmed that this is open, or the transaction
    /// was ended meanwhile. Kafka code 48, `INVALID_TXN_STATE`.
    #[error("the records of producer {producer_id} are not part of an open transaction")]
    Unverified {
        /// The producer.
        producer_id: ProducerId,
    },
    /// A newer transaction coordinator has written the last marker. Kafka code 52, `TRANSACTION_COORDINATOR_FENCED`.
    #[error(
        "a coordinator with epoch {found} ended a transaction of producer {producer_id}, but the current epoch is \
         {current}"
    )]
    FencedCoordinator {
        /// The producer.
        producer_id: ProducerId,
        /// The coordinator's epoch.
        found: i32,
        /// The newest known epoch.
        current: i32,
    },
}

/// The content of a transaction marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// Whether the transaction was committed.
    pub commit: bool,
    /// The epoch of the coordinator that wrote it.
    pub coordinator_epoch: i32,
}

impl Marker {
    /// The marker in a control batch, if there is one.
    #[must_use]
    pub fn of(batch: &RecordBatch<'_>) -> Option<Self> {
        let record = batch.records(batch.body()).next()?.ok()?;
        let commit = match ControlRecordType::from_key(record.key?)? {
            ControlRecordType::Abort => false,
            ControlRecordType::Commit => true,
            _ => return None,
        };
        let (version, value) = split_prefix(record.value?).ok()?;
        let marker: EndTxnMarker = protocol::codec::decode(value, version).ok()?;
        Some(Self { commit, coordinator_epoch: marker.coordinator_epoch })
    }
}

/// Batches that were checked but not written yet, with the resulting state of their producers.
pub(crate) type Staged = Vec<(ProducerId, Producer)>;

const PERIOD_BITS: u32 = 12;

/// Rounds a timestamp down to about four seconds, so that a busy producer rarely moves in the order of expiry.
const fn period(timestamp: Timestamp) -> i64 {
    timestamp.0 >> PERIOD_BITS
}

/// The producers of one log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerStates {
    producers: SortedMap<ProducerId, Producer>,
    /// All producers by the [`period`] of their last write, so that expiry visits only the oldest.
    by_age: SortedSet<(i64, ProducerId)>,
    /// Transactions without a marker: the start and the producer of each.
    open: SortedMap<Offset, ProducerId>,
    /// Transactions whose marker is not below the high watermark yet: the start, and the offset of the marker.
    decided: SortedMap<Offset, Offset>,
}

impl ProducerStates {
    /// The producers by id.
    #[must_use]
    pub fn producers(&self) -> &SortedMap<ProducerId, Producer> {
        &self.producers
    }

    /// Adds the batches that a snapshot lacks, from a `later` state of the same log. Their producers may still wait for
    /// the answers, and would take OUT_OF_ORDER_SEQUENCE_NUMBER as a reason to write them again.
    pub(crate) fn recall_earlier_batches(&mut self, later: &Self) {
        for (id, later) in &later.producers {
            let Some(producer) = self.producers.get_mut(id).filter(|known| known.epoch == later.epoch) else {
                continue;
            };
            let place = |batch: &BatchMeta| (batch.last_offset, batch.last_sequence);
            let is_last = |batch: &BatchMeta| producer.batches().last().map(place) == Some(place(batch));
            if let Some(at) = later.batches().iter().position(is_last).filter(|at| *at >= producer.count) {
                (producer.batches, producer.count) = (later.batches, at + 1);
                producer.batches[at + 1..].fill(BatchMeta::default());
            }
        }
    }

    /// Takes over the unreplicated markers below `end` from an `earlier` state of the same log. No file has them.
    pub(crate) fn recall_decided(&mut self, earlier: &Self, end: Offset) {
        let decided = earlier.decided.iter().map(|(start, marker)| (*start, *marker));
        self.decided.extend(decided.filter(|(_, marker)| *marker < end));
    }

    /// The transactions without a marker, the oldest first: the start and the producer of each.
    pub fn open_transactions(&self) -> impl Iterator<Item = (Offset, ProducerId)> {
        self.open.iter().map(|(start, producer_id)| (*start, *producer_id))
    }

    fn known<'s>(&'s self, staged: &'s Staged, producer_id: ProducerId) -> Option<&'s Producer> {
        let staged = staged.iter().rev().find(|(id, _)| *id == producer_id).map(|(_, producer)| producer);
        staged.or_else(|| self.producers.get(&producer_id))
    }

    /// Checks whether the batch with this header, which has no offset yet, can be written. Returns the batch that it
    /// repeats, if any. `begun` is the transaction that the producer is about to begin, and `refused` contains the
    /// first batches that were refused and will be sent again.
    pub(crate) fn check(
        &self,
        staged: &Staged,
        header: &BatchHeader,
        origin: AppendOrigin<'_>,
        begun: Option<&Verification>,
        refused: &RejectedFirstBatches,
    ) -> Result<Option<BatchMeta>, SequenceError> {
        let is_numbered = matches!(origin, AppendOrigin::Client(_));
        let producer_id = header.producer_id;
        let known = self.known(staged, producer_id);
        let (first, last) = (header.base_sequence, header.last_sequence());
        let is_current = known.is_some_and(|known| known.epoch == header.producer_epoch);
        let batches = known.map_or(&[][..], Producer::batches);
        if is_numbered
            && (is_current || bugs::on("repeats-across-epochs"))
            && let Some(repeated) =
                batches.iter().find(|batch| batch.first_sequence() == first && batch.last_sequence == last)
        {
            return Ok(Some(*repeated));
        }
        if let Some(known) = known.filter(|known| header.producer_epoch < known.epoch) {
            return Err(SequenceError::StaleEpoch { producer_id, found: header.producer_epoch, current: known.epoch });
        }
        let is_open = known.is_some_and(|known| known.transaction_start.is_some());
        let has_begun = is_open && is_current;
        let begun = begun.filter(|_| !has_begun);
        // Offset commits have no sequence numbers. One that was to begin a transaction must not join a later one.
        let may_join = has_begun && !matches!(origin, AppendOrigin::Coordinator(Some(_)));
        if header.attributes.is_transactional()
            && !may_join
            && !begun.is_some_and(|begun| origin.guard() == Some(&begun.guard))
            && !bugs::on("late-batch-begins-transaction")
        {
            return Err(SequenceError::Unverified { producer_id });
        }
        if is_numbered {
            let next = match batches.last() {
                Some(last) if is_current => Some(increment_sequence(last.last_sequence, 1)),
                // Its earlier records may have been deleted. In the second version of transactions, there are none.
                None if known.is_none() && !begun.is_some_and(|begun| begun.adds_partition) => None,
                _ => Some(0),
            };
            // Only a hint for a producer without a known sequence: a late repeat also begins a verification.
            let refused = if known.is_none() { refused.first(header) } else { None };
            let awaited = [begun.map(|begun| begun.lowest_sequence), refused];
            let lowest = awaited.into_iter().flatten().find(|lowest| comes_after(first, *lowest));
            let lowest = lowest.filter(|_| !bugs::on("later-batch-overtakes"));
            if let Some(expected) = next.or(lowest).filter(|expected| *expected != first) {
                return Err(SequenceError::OutOfOrder { producer_id, found: first, expected });
            }
        }
        if is_open && !header.attributes.is_transactional() {
            return Err(SequenceError::OpenTransaction { producer_id });
        }
        Ok(None)
    }

    /// Checks whether the transaction marker with this header, which has no offset yet, can be written. `version` is
    /// the version of the transaction.
    pub(crate) fn check_marker(
        &self,
        staged: &Staged,
        header: &BatchHeader,
        marker: Marker,
        version: i8,
    ) -> Result<(), SequenceError> {
        let producer_id = header.producer_id;
        let Some(known) = self.known(staged, producer_id) else { return Ok(()) };
        let (found, current) = (header.producer_epoch, known.epoch);
        // A producer that has used all its epochs cannot get a higher one.
        let is_late = version >= 2 && known.transaction_start.is_some() && found != ProducerEpoch(i16::MAX);
        if found < current || found == current && is_late {
            return Err(SequenceError::StaleEpoch { producer_id, found, current });
        }
        let (found, current) = (marker.coordinator_epoch, known.coordinator_epoch);
        if found < current {
            return Err(SequenceError::FencedCoordinator { producer_id, found, current });
        }
        Ok(())
    }

    /// Adds the effect of the batch with this header, which has its offset, to `staged`.
    pub(crate) fn stage(&self, staged: &mut Staged, header: &BatchHeader, marker: Option<Marker>) {
        let producer_id = header.producer_id;
        let known = self.known(staged, producer_id).copied();
        let mut producer = known.unwrap_or_else(|| Producer::new(header.producer_epoch));
        producer.apply(header, marker);
        staged.push((producer_id, producer));
    }

    /// Whether [`apply`](Self::apply) may change anything for this batch. A replay need not read the others.
    pub(crate) fn depends_on(&self, header: &BatchHeader) -> bool {
        header.has_producer_id() || header.resets_producers() && !self.producers.is_empty()
    }

    /// Applies a batch that is in the log. `marker` is the content of a control batch. Returns the transaction that it
    /// aborted.
    pub fn apply(&mut self, header: &BatchHeader, marker: Option<Marker>) -> Option<AbortedTxn> {
        if header.resets_producers() {
            // Transactions whose markers are not committed yet still hold back the last stable offset.
            *self = Self { decided: std::mem::take(&mut self.decided), ..Self::default() };
        }
        if !header.has_producer_id() {
            return None;
        }
        let known = self.producers.len();
        let producer = self.producers.entry(header.producer_id).or_insert_with(|| Producer::new(header.producer_epoch));
        let before = period(producer.last_timestamp);
        let ended = producer.apply(header, marker);
        let (after, transaction_start) = (period(producer.last_timestamp), producer.transaction_start);
        if after != before || self.producers.len() > known {
            self.by_age.remove(&(before, header.producer_id));
            self.by_age.insert((after, header.producer_id));
        }
        if let Some(began) = ended {
            self.open.remove(&began);
            self.decided.insert(began, header.last_offset());
            if marker.is_some_and(|marker| !marker.commit) {
                return Some(AbortedTxn {
                    producer_id: header.producer_id,
                    first_offset: began,
                    last_offset: header.last_offset(),
                    last_stable_offset: self.open.keys().next().copied().unwrap_or_else(|| header.next_offset()),
                });
            }
        } else if let Some(began) = transaction_start {
            self.open.insert(began, header.producer_id);
        }
        None
    }

    /// Ends a producer's open transaction without a marker.
    pub(crate) fn forget_transaction(&mut self, producer_id: ProducerId) {
        if let Some(start) = self.producers.get_mut(&producer_id).and_then(|it| it.transaction_start.take()) {
            self.open.remove(&start);
        }
    }

    /// The start of the oldest transaction without a marker below `high_watermark`. Markers below it are forgotten,
    /// because the high watermark never decreases.
    ///
    /// An open transaction does not count if all its records are below `ignored_below`.
    pub fn first_unstable(&mut self, high_watermark: Offset, ignored_below: Offset) -> Option<Offset> {
        self.decided.retain(|_, marker| *marker >= high_watermark);
        let is_ignored = |(start, id): &(&Offset, &ProducerId)| {
            **start < ignored_below
                && self.producers[*id].batches().last().is_some_and(|last| last.last_offset < ignored_below)
        };
        let open = self.open.iter().find(|open| !is_ignored(open)).map(|(start, _)| start);
        let decided = self.decided.keys().next();
        open.into_iter().chain(decided).min().copied()
    }

    /// A time that is not after the last write of any producer that can expire.
    pub(crate) fn idle_since(&self) -> Option<Timestamp> {
        let (_, id) = self.by_age.iter().find(|(_, id)| self.producers[id].transaction_start.is_none())?;
        Some(Timestamp(period(self.producers[id].last_timestamp) << PERIOD_BITS))
    }

    /// Forgets producers without an open transaction that have been idle for `expiration_ms`.
    pub fn remove_expired(&mut self, now: Timestamp, expiration_ms: i64) {
        let is_expired = |(_, id): &&(i64, ProducerId)| {
            let producer = &self.producers[id];
            producer.transaction_start.is_none() && now.0.saturating_sub(producer.last_timestamp.0) >= expiration_ms
        };
        let newest = period(Timestamp(now.0.saturating_sub(expiration_ms)));
        let oldest = self.by_age.iter().take_while(|(period, _)| *period <= newest);
        for entry in oldest.filter(is_expired).copied().collect::<Vec<_>>() {
            self.by_age.remove(&entry);
            self.producers.remove(&entry.1);
        }
    }

    fn insert(&mut self, id: ProducerId, producer: Producer) {
        if let Some(began) = producer.transaction_start {
            self.open.insert(began, id);
        }
        if let Some(replaced) = self.producers.insert(id, producer) {
            self.by_age.remove(&(period(replaced.last_timestamp), id));
        }
        self.by_age.insert((period(producer.last_timestamp), id));
    }
}
