//! A partition that this node leads, as one share group reads it: the [window](SharePartition) over its log, and the
//! members that wait.
//!
//! Source: Kafka `SharePartition`, `ShareFetchUtils`.

use std::{collections::VecDeque, sync::Arc, task::Waker};

use coordinator::share_state::{Body, Response, SharePartitionKey};
use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    records::{BatchHeader, HEADER_SIZE},
    types::{LeaderEpoch, Monotonic, Now, Offset},
};
use replica_manager::{FetchIsolation, Partition, ReadError, ReadInfo, ReadRequest};
use replication::share_partition::{
    Acknowledgement, Acquired, DeadLetter, Limits, LogBatch, SharePartition, Wanted, Write, WriteNumber,
};
use server_common::{PendingResult, Promise, promise};
use storage::{
    disk::{FileRange, read_exact},
    txn_index::AbortedTxn,
};

use super::{AcknowledgeResult, config::ShareGroupConfig};

/// How often one fetch continues further on in the log when it finds no record that the member may acquire.
const SKIPS_MAX: usize = 16;

/// The most batches in one response.
const BATCHES_MAX: usize = 10_000;

/// The size of a batch's base offset and length, which its length does not count.
const PREFIX: u64 = 12;

/// See the [module](self).
pub struct LeaderSharePartition {
    /// The group and the partition.
    pub key: SharePartitionKey,
    /// The partition whose log it reads.
    pub partition: Arc<Partition>,
    /// The leader epoch in which this node leads the partition.
    pub epoch: LeaderEpoch,
    inner: Mutex<Inner>,
}

struct Inner {
    stage: Stage,
    /// Wakes fetches that wait for available records.
    waiting: Vec<Waker>,
    /// Promises of acknowledgements, each with the write that stores it.
    promises: VecDeque<(WriteNumber, Promise<AcknowledgeResult>)>,
    /// When the next alarm for expired record locks is set.
    alarm: Option<Monotonic>,
    /// Whether the worker for dead letters has this share partition.
    has_dead_letter_writer: bool,
}

enum Stage {
    /// The share coordinator has yet to send the state.
    Opening,
    Open(Box<SharePartition>),
    Closed(ErrorCode),
}

impl std::fmt::Debug for LeaderSharePartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Led({} reads {:?})", self.key.group, self.partition)
    }
}

/// The result of a fetch from one partition.
#[derive(Debug)]
pub enum AcquireResult {
    /// There are no records for the member yet. Its waker is called when that may have changed, except by new records.
    Nothing {
        /// Whether new records would help.
        is_ready: bool,
    },
    /// Records.
    Records {
        /// The batches in the log.
        range: FileRange,
        /// The records in them that the member has acquired.
        acquired: Vec<Acquired>,
    },
}

impl Inner {
    fn wake(&mut self) {
        self.waiting.drain(..).for_each(Waker::wake);
    }

    fn open(&mut self) -> Result<&mut SharePartition, ErrorCode> {
        match &mut self.stage {
            Stage::Open(window) => Ok(window),
            Stage::Opening => Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
            Stage::Closed(error) => Err(*error),
        }
    }
}

impl LeaderSharePartition {
    pub(super) fn new(key: SharePartitionKey, partition: Arc<Partition>, epoch: LeaderEpoch) -> Self {
        let inner = Inner {
            stage: Stage::Opening,
            waiting: Vec::new(),
            promises: VecDeque::new(),
            alarm: None,
            has_dead_letter_writer: false,
        };
        Self { key, partition, epoch, inner: Mutex::new(inner) }
    }

    pub(super) fn is_closed(&self) -> bool {
        matches!(self.inner.lock().stage, Stage::Closed(_))
    }

    /// Whether this node still leads the partition in the same epoch.
    pub(super) fn is_led(&self) -> bool {
        self.partition.check_leader(LeaderEpoch::NONE).is_ok() && self.partition.leader_epoch() == self.epoch
    }

    /// Whether members hold records, or wait until something is stored.
    pub(super) fn is_busy(&self) -> bool {
        let inner = self.inner.lock();
        match &inner.stage {
            Stage::Opening => true,
            Stage::Open(window) => {
                !inner.promises.is_empty() || window.next_lock().is_some() || inner.has_dead_letter_writer
            }
            Stage::Closed(_) => false,
        }
    }

    /// Closes the share partition, and fails all waiting requests with `error`.
    pub(super) fn close(&self, error: ErrorCode) {
        let mut inner = self.inner.lock();
        if !matches!(inner.stage, Stage::Closed(_)) {
            inner.stage = Stage::Closed(error);
        }
        let promises = std::mem::take(&mut inner.promises);
        inner.wake();
        drop(inner);
        promises.into_iter().for_each(|(_, promise)| promise.complete(Err((error, error.message()))));
    }

    /// Takes the state that the share coordinator has sent.
    ///
    /// # Errors
    /// The state could not be read, or the offset where the group begins is not known yet.
    pub(super) fn opened(&self, state: &Response, settings: &ShareGroupConfig, now: Now) -> Result<(), ErrorCode> {
        if !state.error.is_none() {
            return Err(refusal(state.error));
        }
        let window = if state.start == Offset::NONE {
            let start = settings.begin.offset(&self.partition, now).ok_or(ErrorCode::LEADER_NOT_AVAILABLE)?;
            SharePartition::begin(state.state_epoch, start)
        } else {
            SharePartition::load(state.state_epoch, state.start, &state.batches)
        };
        let mut inner = self.inner.lock();
        if matches!(inner.stage, Stage::Opening) {
            inner.stage = Stage::Open(Box::new(window));
            inner.wake();
        }
        Ok(())
    }

    /// The next change to store, if any.
    pub(super) fn next_write(&self) -> Option<Body> {
        let mut inner = self.inner.lock();
        let write = inner.open().ok()?.take_write()?;
        Some(Body::Write {
            state_epoch: write.state_epoch,
            leader_epoch: self.epoch,
            start: write.start,
            finished: write.finished,
            batches: write.batches,
            dropped: write.dropped.total(),
        })
    }

    /// When the next record lock expires, unless an alarm is set for that already.
    pub(super) fn next_alarm(&self) -> Option<Monotonic> {
        let mut inner = self.inner.lock();
        let next = inner.open().ok()?.next_lock()?;
        if inner.alarm.is_some_and(|alarm| alarm <= next) {
            return None;
        }
        inner.alarm = Some(next);
        Some(next)
    }

    /// Releases the records whose locks have expired. Called by the alarm.
    pub(super) fn expire(&self, settings: &ShareGroupConfig, now: Now) {
        let mut inner = self.inner.lock();
        inner.alarm = None;
        if inner.open().is_ok_and(|window| window.expire(&settings.limits, now.mono)) {
            inner.wake();
        }
    }

    /// Whether records wait for dead letters that nothing writes yet. The caller has to start a writer then.
    pub(super) fn needs_dead_letter_writer(&self) -> bool {
        let mut inner = self.inner.lock();
        let is_needed = !inner.has_dead_letter_writer && inner.open().is_ok_and(|window| window.has_dead_letters());
        inner.has_dead_letter_writer |= is_needed;
        is_needed
    }

    /// The next dead letters. If there are none, the writer has to end.
    pub(super) fn dead_letters(&self, limits: &Limits, count_max: usize) -> Vec<DeadLetter> {
        let mut inner = self.inner.lock();
        let letters: Vec<_> = inner.open().map_or(Vec::new(), |it| it.dead_letters(limits).take(count_max).collect());
        inner.has_dead_letter_writer = !letters.is_empty();
        letters
    }

    /// See [`SharePartition::archive_dead_letters`].
    pub(super) fn archive_dead_letters(&self, letters: &[DeadLetter], are_written: bool) {
        let mut inner = self.inner.lock();
        if let Ok(window) = inner.open() {
            window.archive_dead_letters(letters, are_written);
            inner.wake();
        }
    }

    /// The write in flight, if it drops records.
    pub(super) fn dropping_write(&self) -> Option<Write> {
        self.inner.lock().open().ok()?.under_way().filter(|write| write.dropped.total() > 0).cloned()
    }

    /// Takes the result of a write.
    ///
    /// # Errors
    /// The share partition must be closed: another leader has read the state, or the first write failed.
    pub(super) fn written(&self, result: &Response, settings: &ShareGroupConfig, now: Now) -> Result<(), ErrorCode> {
        let mut inner = self.inner.lock();
        let Ok(window) = inner.open() else { return Ok(()) };
        let was_beginning = window.is_beginning();
        let is_stored = result.error.is_none();
        let number = window.under_way().map(|write| write.number);
        let has_changes = window.written(is_stored, &settings.limits, now.mono) || was_beginning;
        let error = refusal(result.error);
        let mut kept = Vec::new();
        while let Some((waits_for, _)) = inner.promises.front()
            && number.is_some_and(|number| *waits_for <= number)
        {
            kept.extend(inner.promises.pop_front().map(|(_, promise)| promise));
        }
        if has_changes {
            inner.wake();
        }
        drop(inner);
        let outcome = if is_stored { Ok(()) } else { Err((error, error.message())) };
        kept.into_iter().for_each(|promise| promise.complete(outcome));
        let must_end = matches!(
            error,
            ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        );
        if !is_stored && (must_end || was_beginning) { Err(error) } else { Ok(()) }
    }

    /// Acknowledges records for a member.
    ///
    /// # Returns
    /// A result that is ready once the acknowledgement is stored. `None` if there is nothing to store.
    ///
    /// # Errors
    /// The whole acknowledgement is void.
    pub(super) fn acknowledge(
        &self,
        member: &str,
        said: &[Acknowledgement],
        settings: &ShareGroupConfig,
        now: Now,
    ) -> Result<Option<PendingResult<AcknowledgeResult>>, (ErrorCode, &'static str)> {
        let mut inner = self.inner.lock();
        let window = inner.open().map_err(|error| (error, error.message()))?;
        window.expire(&settings.limits, now.mono);
        let write = window.acknowledge(member, said, &settings.limits, now.mono);
        let write = write.map_err(|error| (error.code(), error.message()))?;
        Ok(write.map(|number| {
            let (promise, pending) = promise();
            inner.promises.push_back((number, promise));
            pending
        }))
    }

    /// Releases the records that a member has acquired.
    pub(super) fn release(&self, member: &str, settings: &ShareGroupConfig, now: Now) {
        if let Ok(window) = self.inner.lock().open() {
            window.release(member, &settings.limits, now.mono);
        }
    }

    /// The size of the log from the next available record on. `None` if no record can be acquired.
    #[must_use]
    pub fn bytes_ahead(&self, settings: &ShareGroupConfig) -> Option<i64> {
        let mut inner = self.inner.lock();
        let window = inner.open().ok()?;
        if window.is_beginning() || !window.can_acquire(&settings.limits) {
            return None;
        }
        let from = window.next_fetch_offset();
        Some(self.partition.available_bytes(from, settings.isolation, None).unwrap_or(i64::MAX))
    }

    /// Acquires records for a member. `waker` is called when there may be more.
    ///
    /// # Errors
    /// The partition cannot be read.
    pub fn take(
        &self,
        member: &Arc<str>,
        wanted: Wanted,
        options: ReadOptions,
        settings: &ShareGroupConfig,
        now: Now,
        waker: &Waker,
    ) -> Result<AcquireResult, ErrorCode> {
        let mut inner = self.inner.lock();
        let window = match inner.open() {
            Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) => return Ok(nothing(&mut inner, waker, false)),
            window => window?,
        };
        window.expire(&settings.limits, now.mono);
        for _ in 0..SKIPS_MAX {
            if window.is_beginning() || !window.can_acquire(&settings.limits) {
                return Ok(nothing(&mut inner, waker, false));
            }
            let from = window.next_fetch_offset();
            let request = ReadRequest {
                offset: from,
                max_bytes: options.max_bytes,
                min_one_batch: options.min_one_batch,
                is_encrypted: options.is_encrypted,
                isolation: settings.isolation,
                only_from_leader: true,
                verifies: self.partition.config().verifies_consumer_reads,
                ..ReadRequest::default()
            };
            let new_from = window.end().max(from);
            let read = match self.read(request, wanted.records, new_from) {
                Ok(read) => read,
                Err(ReadError::Log(storage::ReadError::OutOfRange { start, .. })) if start > from => {
                    window.log_starts_at(start, &settings.limits);
                    continue;
                }
                // The log was truncated. New records will follow.
                Err(ReadError::Log(storage::ReadError::OutOfRange { .. })) => {
                    return Ok(nothing(&mut inner, waker, true));
                }
                Err(error) => return Err(error.code()),
            };
            window.log_starts_at(read.log_start, &settings.limits);
            if let (Some(missing), Some(remote)) = (read.download, &self.partition.config().remote) {
                remote.download(vec![(missing, options.max_bytes)], options.max_bytes, now.mono);
            }
            let Some(range) = read.range else { return Ok(nothing(&mut inner, waker, true)) };
            let aborted = if settings.isolation == FetchIsolation::TxnCommitted { &read.aborted[..] } else { &[] };
            let found = batches(&range, wanted.records, new_from, aborted);
            let (batches, places) = found.map_err(|_| ErrorCode::KAFKA_STORAGE_ERROR)?;
            let acquired = window.acquire(member, wanted, from, &batches, &settings.limits, now.mono);
            if let (Some(first), Some(last)) = (acquired.first(), acquired.last()) {
                let range = part(&range, &batches, &places, first.first, last.last);
                return Ok(AcquireResult::Records { range, acquired });
            }
            if window.next_fetch_offset() == from {
                return Ok(nothing(&mut inner, waker, true));
            }
        }
        // The next fetch continues here.
        waker.wake_by_ref();
        Ok(nothing(&mut inner, waker, true))
    }

    /// A member's size limit usually allows for a hundred times the records that it can acquire. So where batches need
    /// verification, their headers first determine how many to verify.
    fn read(&self, request: ReadRequest, records: i64, new_from: Offset) -> Result<ReadInfo, ReadError> {
        let read = self.partition.read(&ReadRequest { verifies: false, ..request })?;
        let Some(range) = read.range.as_ref().filter(|_| read.is_unverified && request.verifies) else {
            return Ok(read);
        };
        // If the first header is corrupt or unreadable, the verification reports that.
        let places = batches(range, records, new_from, &[]).map(|(_, places)| places).unwrap_or_default();
        let max_bytes = places.last().map_or(request.max_bytes, |(_, end)| request.max_bytes.min(end.cast_signed()));
        self.partition.read(&ReadRequest { max_bytes, ..request })
    }
}

/// How a share fetch reads one partition. See [`ReadRequest`].
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadOptions {
    /// The maximum size in bytes.
    pub max_bytes: i64,
    /// Returns the first batch whole, even if it exceeds `max_bytes`.
    pub min_one_batch: bool,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
}

fn nothing(inner: &mut Inner, waker: &Waker, is_ready: bool) -> AcquireResult {
    if !inner.waiting.iter().any(|known| known.will_wake(waker)) {
        inner.waiting.push(waker.clone());
    }
    AcquireResult::Nothing { is_ready }
}

/// Converts an error of the share coordinator to the one that clients get.
///
/// Source: Kafka `SharePartition.fetchPersisterError`.
const fn refusal(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS => {
            ErrorCode::COORDINATOR_NOT_AVAILABLE
        }
        ErrorCode::FENCED_LEADER_EPOCH | ErrorCode::FENCED_STATE_EPOCH => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => error,
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    }
}

/// Batches, each with the positions in its range where it begins and ends.
type Placed = (Vec<LogBatch>, Vec<(u64, u64)>);

/// The complete batches in a range, with their positions.
///
/// Stops where a member can get no more: once there are `records` records after `end`, where the new ones begin.
fn batches(range: &FileRange, records: i64, end: Offset, aborted: &[AbortedTxn]) -> storage::disk::Result<Placed> {
    let (mut batches, mut places, mut at) = (Vec::new(), Vec::new(), 0);
    let mut header = [0; HEADER_SIZE];
    while at + PREFIX <= range.len && batches.len() < BATCHES_MAX {
        let length = header.len().min(usize::try_from(range.len - at).unwrap_or(usize::MAX));
        read_exact(&*range.file, range.position + at, &mut header[..length])?;
        let size = i32::from_be_bytes([header[8], header[9], header[10], header[11]]);
        let next = at + PREFIX + u64::try_from(size).unwrap_or(0);
        if size <= 0 || next > range.len {
            break;
        }
        let batch = match BatchHeader::read(&header[..length]) {
            Ok(header) => {
                let is_aborted = header.attributes.is_transactional()
                    && !header.attributes.is_control()
                    && aborted.iter().any(|of| {
                        of.producer_id == header.producer_id
                            && (of.first_offset..of.last_offset).contains(&header.base_offset)
                    });
                LogBatch { first: header.base_offset, last: header.last_offset(), is_aborted }
            }
            // Batches in old formats state only their last offset.
            Err(_) => {
                let last = Offset(i64::from_be_bytes(header[..8].try_into().expect("eight bytes")));
                let first = batches.last().map_or(last, |before: &LogBatch| before.last.plus(1));
                LogBatch { first: first.min(last), last, is_aborted: false }
            }
        };
        batches.push(batch);
        places.push((at, next));
        at = next;
        if batch.last.0 - end.0 >= records {
            break;
        }
    }
    Ok((batches, places))
}

/// The part of a range that holds the records from `first` to `last`.
fn part(range: &FileRange, batches: &[LogBatch], places: &[(u64, u64)], first: Offset, last: Offset) -> FileRange {
    let held = batches.iter().zip(places).filter(|(batch, _)| batch.last >= first && batch.first <= last);
    let held = held.map(|(_, place)| *place);
    let start = held.clone().map(|(start, _)| start).min().unwrap_or(0);
    let end = held.map(|(_, end)| end).max().unwrap_or(range.len);
    FileRange { file: Arc::clone(&range.file), position: range.position + start, len: end - start }
}
