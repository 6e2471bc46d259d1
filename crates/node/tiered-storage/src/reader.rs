//! Finds records in copies, for reads that begin below the first segment on the disk.
//!
//! A read finds its copy open, or gets nothing yet. Then a worker opens the copy, which may wait for the disk, and
//! wakes the partition's readers. So fetches, share groups and searches by time need no other way to wait. The same
//! worker fetches the bytes that they need, if the store is on another machine.
//!
//! A read only says what it lacks, and the reader [asks for it](RemoteLogManager::queue_downloads). A fetch may name a
//! thousand partitions, and have room for three. What is downloaded for the others would leave the cache before it is
//! read.
//!
//! Until the remote log metadata is loaded, a fetch returns no records. Kafka returns REPLICA_NOT_AVAILABLE, but the
//! client's metadata is correct, so a refresh would not help.
//!
//! Source: Kafka `RemoteLogManager.read`, `RemoteLogReader`.

use std::sync::Arc;

use protocol::{
    records::{BatchHeader, batch::HEADER_SIZE},
    types::{LeaderEpoch, Monotonic, Now, Offset, OffsetRange, Timestamp},
};
use replica_manager::{
    Download, FetchIsolation, LogView, Partition, ReadError, ReadInfo, ReadRequest, ReplicaManager, TimestampLookup,
};
use replication::remote_log::{Epochs, PartitionKey, State};
use server_common::Step;
use storage::{FileRange, LogRead, RemoteSegment, RemoteSegmentError, disk::read_exact, txn_index::AbortedTxn};

use super::{
    RemoteLogManager,
    index_cache::{Failed, Need, SegmentRequest},
    store::{RemoteStore, SegmentName, StoreError},
    unreadable::Attempt,
};

const LOG_TARGET: &str = "milena_broker::replicas::remote::reader";

/// The config with the number of workers.
pub const READER_THREADS: &str = "remote.log.reader.threads";

/// How much is read at a time to look at the headers of batches.
const HEADERS_BYTES: u64 = 16 << 10;

const MISSING: &str = "records are missing from both remote storage and local disk";
const DISPUTED: &str = "remote segments of different leaders overlap, and this replica has lost the leader epochs that \
                        identify the right one; move the leadership to another replica";

/// Why a copy gives no result.
pub(crate) enum Miss {
    /// A worker has to do something first.
    Wants(Box<SegmentRequest>),
    /// The copy has no intact batches for these offsets.
    Lost(OffsetRange),
    /// The copy has no more records, because the topic was once compacted.
    Exhausted,
    /// The store fails.
    Failed,
}

/// How a read from the store ends.
enum Completed {
    Read(ReadInfo),
    /// There are no records before this offset.
    Skips(Offset),
}

impl RemoteLogManager {
    /// Completes a read that begins below the first segment on the disk. It stays without records until a copy is open
    /// and has them on this machine, and while others have read more than the limit.
    ///
    /// # Errors
    /// [`ReadError::RemoteUnavailable`].
    pub(crate) fn read_records(
        &self,
        partition: &Partition,
        request: &ReadRequest,
        read: ReadInfo,
    ) -> Result<ReadInfo, ReadError> {
        if !self.may_read(partition.key()) {
            return Ok(read);
        }
        let read = match self.complete(partition, request, read) {
            Ok(Completed::Read(read)) => Ok(read),
            Ok(Completed::Skips(offset)) => {
                return partition.read(&ReadRequest { offset, last_fetched_epoch: LeaderEpoch::NONE, ..*request });
            }
            Err(error) => Err(error),
        };
        match &read {
            Ok(read) => {
                if let Some(range) = &read.range {
                    self.has_read(range.len);
                    self.activity.reads.add(1);
                    self.activity.read_bytes.add(range.len);
                }
            }
            Err(_) => self.activity.read_errors.add(1),
        }
        read
    }

    fn complete(
        &self,
        partition: &Partition,
        request: &ReadRequest,
        mut read: ReadInfo,
    ) -> Result<Completed, ReadError> {
        let (view, offset) = (partition.tiering_view(), request.offset);
        let Some((copy, until)) = self.serving(partition.key(), &view, offset)? else {
            return Ok(Completed::Read(read));
        };
        let (until, max_bytes) = (until.min(read.readable_end), u64::try_from(request.max_bytes).unwrap_or(0));
        let (segment, found) = match self.read_copy(&copy, offset..until, max_bytes) {
            Ok(found) => found,
            Err(Miss::Wants(wanted)) => {
                return Ok(Completed::Read(ReadInfo { download: Some(Download(Arc::new(*wanted))), ..read }));
            }
            Err(Miss::Exhausted) if offset < until => return Ok(Completed::Skips(until)),
            Err(Miss::Exhausted) => return Ok(Completed::Read(read)),
            Err(Miss::Lost(lost)) => return self.pass_lost(&copy, &view, offset, lost).map(Completed::Skips),
            Err(Miss::Failed) => return Err(ReadError::RemoteUnavailable),
        };
        if !request.min_one_batch && found.first_batch_size > max_bytes {
            return Ok(Completed::Read(read));
        }
        if request.isolation == FetchIsolation::TxnCommitted {
            let behind = found.range.position + found.range.len;
            let bound = segment.offset_behind(behind).unwrap_or(until).min(until);
            let Some(aborted) = self.aborted(partition, found.base..bound, &found.range)? else {
                return Ok(Completed::Read(read));
            };
            read.aborted = aborted;
        }
        read.range = Some(request.trim_partial_batch(found.range, found.first_batch_size));
        Ok(Completed::Read(read))
    }

    /// Finds the first verified batches of these offsets in a copy.
    pub(crate) fn read_copy(
        &self,
        copy: &SegmentName,
        offsets: OffsetRange,
        max_bytes: u64,
    ) -> Result<(Arc<RemoteSegment>, LogRead), Miss> {
        let segment = self.segment(copy)?;
        match segment.read(offsets.start, offsets.end, max_bytes) {
            Ok(found) => Ok((segment, found)),
            Err(error) => Err(self.miss(copy, segment, Attempt::Records(offsets), error)),
        }
    }

    /// Where a consumer at `at` continues, given that the best copy lacks the records of `lost`.
    ///
    /// # Errors
    /// They have not been discarded.
    pub(crate) fn pass_lost(
        &self,
        copy: &SegmentName,
        view: &LogView,
        at: Offset,
        lost: OffsetRange,
    ) -> Result<Offset, ReadError> {
        let end = self.lost_until(copy.key, at, lost.end.min(view.on_disk.start));
        if let Some(next) = self.skip_discarded(copy.key, view, &(at..end)).filter(|next| *next > at) {
            return Ok(next);
        }
        if let Some(store) = self.store.as_ref().filter(|_| at < end) {
            // All of them are reported, wherever this consumer began.
            let first = lost.start.max(view.start);
            let is_whole = self.skip_discarded(copy.key, view, &(first..end)).is_none()
                && self.lost_until(copy.key, first, end) == end;
            let offsets = if is_whole { first..end } else { at..end };
            let is_gone = self.index_cache.lock().is_lost(copy.id);
            if !is_gone {
                self.note_unreadable(copy, Attempt::Lost(offsets.clone()), &store.corrupt_records(copy, offsets));
            }
        }
        Err(ReadError::RemoteUnavailable)
    }

    /// The copy that has an offset, and where it ends. `None` while the metadata topic is being read, or the log start
    /// offset has yet to follow a deletion.
    fn serving(
        &self,
        key: PartitionKey,
        view: &LogView,
        offset: Offset,
    ) -> Result<Option<(SegmentName, Offset)>, ReadError> {
        let epochs = &view.epochs;
        if self.store.is_none() {
            return Err(ReadError::RemoteUnavailable);
        }
        let mut cache = self.segment_metadata.lock();
        if !cache.is_loaded(key) {
            return Ok(None);
        }
        if let Some(serving) = cache.copies.get(&key).and_then(|copies| copies.serving(epochs, offset)) {
            return Ok(Some((cache.name(key, serving.copy), serving.until)));
        }
        if cache.copies.get(&key).is_some_and(|copies| copies.is_expired(offset)) {
            protocol::mark!("tiers.awaits-log-start");
            return Ok(None);
        }
        let is_disputed = cache.copies.get(&key).is_some_and(|copies| copies.is_disputed(epochs, offset));
        let reason = if is_disputed { DISPUTED } else { MISSING };
        if cache.incomplete.insert(key) {
            let (topic, copies) =
                (cache.names.get(&key.0), cache.copies.get(&key).map_or(0, |copies| copies.iter().count()));
            tracing::error!(
                target: LOG_TARGET,
                ?topic, partition = key.1, %offset, copies, ?epochs,
                "{reason}"
            );
        }
        let copies = cache.copies.get(&key).into_iter().flat_map(|copies| copies.iter());
        let later = copies.filter(|copy| copy.state == State::Copied && copy.offsets.start > offset);
        let end = later.map(|copy| copy.offsets.start).fold(view.on_disk.start, Offset::min);
        drop(cache);
        // Retention may have deleted the record just now.
        if (view.start..end).contains(&offset) {
            self.note_gap(key, offset..if is_disputed { offset.plus(1) } else { end }, reason);
        }
        Err(ReadError::RemoteUnavailable)
    }

    /// A copy, if it is open. One that has failed is tried again.
    fn segment(&self, copy: &SegmentName) -> Result<Arc<RemoteSegment>, Miss> {
        let (segment, is_lost) = {
            let mut cache = self.index_cache.lock();
            (cache.segment(copy.id), cache.is_lost(copy.id))
        };
        let wanted = || SegmentRequest { copy: copy.clone(), need: Need::Open };
        if matches!(segment, Err(Failed::MayRetry)) {
            self.want(wanted());
        }
        match segment {
            Ok(segment) => segment.ok_or_else(|| Miss::Wants(Box::new(wanted()))),
            Err(_) if is_lost => Err(Miss::Lost(copy.base..copy.end)),
            Err(_) => Err(Miss::Failed),
        }
    }

    fn miss(
        &self,
        copy: &SegmentName,
        segment: Arc<RemoteSegment>,
        attempt: Attempt,
        error: RemoteSegmentError,
    ) -> Miss {
        let wants = |need| Miss::Wants(Box::new(SegmentRequest { copy: copy.clone(), need }));
        let error = match (error, &self.store) {
            (RemoteSegmentError::Far(bytes), _) => return wants(Need::Bytes(segment, bytes)),
            (RemoteSegmentError::Corrupt(offsets), _) => return Miss::Lost(offsets),
            (RemoteSegmentError::Exhausted, _) => return Miss::Exhausted,
            (RemoteSegmentError::Damaged, _) if !segment.is_surveyed() => return wants(Need::Survey),
            // The file has changed since the survey.
            (RemoteSegmentError::Damaged, Some(store)) => store.damaged(copy),
            (error, _) => StoreError::Copy(error),
        };
        self.note_unreadable(copy, attempt, &error);
        self.index_cache.lock().fail(copy, &error, false);
        self.opening.notify_one();
        Miss::Failed
    }

    /// Lets workers get what the reads of one response lack, as far as the next response has room for it.
    ///
    /// # Arguments
    /// - `missing`: what each read lacks, and the most bytes that it may return.
    /// - `room`: the bytes of a response, without those that it has from copies. More of these are probably here.
    pub(crate) fn queue_downloads(
        &self,
        missing: impl IntoIterator<Item = (SegmentRequest, i64)>,
        room: i64,
        now: Monotonic,
    ) {
        // Without the first, partitions whose bytes are fetched ahead would keep the others waiting.
        let mut room = room.max(1);
        for (wanted, max_bytes) in missing {
            if room <= 0 {
                return;
            }
            if !self.index_cache.lock().is_stalled(wanted.copy.key, now) {
                room -= max_bytes.min(i64::try_from(wanted.copy.size).unwrap_or(i64::MAX));
            }
            self.want(wanted);
        }
    }

    /// Lets a worker open or fetch something. It wakes the readers of the partition then.
    fn want(&self, wanted: SegmentRequest) {
        if self.index_cache.lock().want(wanted) {
            self.opening.notify_one();
        }
    }

    /// The aborted transactions that overlap with these records. Their markers may be far behind them, in later copies
    /// or on the disk. `None` if a copy has to be opened first.
    fn aborted(
        &self,
        partition: &Partition,
        records: OffsetRange,
        bytes: &FileRange,
    ) -> Result<Option<Vec<AbortedTxn>>, ReadError> {
        let (key, mut at, mut aborted) = (partition.key(), records.start, Vec::new());
        loop {
            let view = partition.tiering_view();
            let LogView { epochs, on_disk, .. } = &view;
            let gap = self.first_gap(key, epochs, at..on_disk.start);
            while let Some((copy, served)) = self.next_with_aborted(key, epochs, at..gap.unwrap_or(on_disk.start)) {
                let cached = self.index_cache.lock().aborted(copy.id);
                let list = match cached {
                    Some(list) => list,
                    // Any copy of Apache Kafka 3.9 may have markers, so all later ones would have to be opened.
                    None if copy.has_aborted.is_none() && is_plain(bytes) => return Ok(Some(Vec::new())),
                    None => match self.segment(&copy).map(|segment| segment.aborted().cloned()) {
                        Ok(Some(list)) => list,
                        Err(Miss::Wants(wanted)) => {
                            self.want(*wanted);
                            return Ok(None);
                        }
                        _ if is_plain(bytes) => return Ok(Some(Vec::new())),
                        Ok(None) => {
                            let store = self.store.as_ref().ok_or(ReadError::RemoteUnavailable)?;
                            self.note_unreadable(&copy, Attempt::Aborted, &store.without_aborted(&copy));
                            return Err(ReadError::RemoteUnavailable);
                        }
                        Err(_) => return Err(ReadError::RemoteUnavailable),
                    },
                };
                let ended = &list[list.partition_point(|entry| entry.last_offset < served.start)..];
                for entry in ended.iter().take_while(|entry| entry.last_offset < served.end) {
                    if entry.first_offset < records.end {
                        aborted.push(*entry);
                    }
                    if entry.last_stable_offset >= records.end {
                        return Ok(Some(aborted));
                    }
                }
                at = served.end;
            }
            if let Some(gap) = gap {
                // The marker of any transaction here may be among the records that are lost.
                return if is_plain(bytes) {
                    Ok(Some(Vec::new()))
                } else {
                    self.serving(key, &view, gap).map(|_| None)
                };
            }
            // Otherwise retention has just taken a segment, whose markers are in a copy now.
            let later = match partition.aborted_on_disk(on_disk.start, &records) {
                Err(ReadError::Log(storage::ReadError::Damaged(_))) if is_plain(bytes) => Some(Vec::new()),
                later => later?,
            };
            if let Some(later) = later {
                aborted.extend(later.into_iter().filter(|entry| entry.last_offset >= on_disk.start));
                return Ok(Some(aborted));
            }
        }
    }

    fn first_gap(&self, key: PartitionKey, epochs: Epochs<'_>, offsets: OffsetRange) -> Option<Offset> {
        match self.segment_metadata.lock().copies.get_mut(&key) {
            Some(copies) => copies.first_gap(epochs, offsets),
            None => (!offsets.is_empty()).then_some(offsets.start),
        }
    }

    fn next_with_aborted(
        &self,
        key: PartitionKey,
        epochs: Epochs<'_>,
        offsets: OffsetRange,
    ) -> Option<(SegmentName, OffsetRange)> {
        let cache = self.segment_metadata.lock();
        let (copy, served) = cache.copies.get(&key)?.with_aborted(epochs, offsets).next()?;
        Some((cache.name(key, copy), served))
    }

    /// Finds the first record with `timestamp` or a later one, among those that are only in the store.
    pub(crate) fn search(
        &self,
        key: PartitionKey,
        view: &LogView,
        timestamp: Timestamp,
    ) -> Result<TimestampLookup, ReadError> {
        let mut at = view.start;
        while at < view.on_disk.start {
            let Some((copy, until)) = self.serving(key, view, at)? else { return Ok(TimestampLookup::Pending) };
            if copy.newest < timestamp {
                at = until;
                continue;
            }
            let found = self.segment(&copy).and_then(|segment| {
                let found = segment.offset_for_timestamp(timestamp, at);
                found.map_err(|error| self.miss(&copy, segment, Attempt::Time(timestamp, at), error))
            });
            at = match found {
                Ok(Some(found)) if found.offset < until => return Ok(TimestampLookup::Found(found)),
                Ok(_) | Err(Miss::Exhausted) => until,
                Err(Miss::Wants(wanted)) => {
                    self.want(*wanted);
                    return Ok(TimestampLookup::Pending);
                }
                // No earlier record is wanted, and another copy or the disk may have these.
                Err(Miss::Lost(lost)) if lost.start > at => lost.start.min(until),
                Err(Miss::Lost(lost)) => self.pass_lost(&copy, view, at, lost)?,
                Err(Miss::Failed) => return Err(ReadError::RemoteUnavailable),
            };
        }
        Ok(TimestampLookup::NotFound)
    }

    /// Finds the first record with the largest timestamp among those that are only in the store, if that is at least
    /// `least`.
    pub(crate) fn search_newest(
        &self,
        key: PartitionKey,
        view: &LogView,
        least: Timestamp,
    ) -> Result<TimestampLookup, ReadError> {
        let (mut at, mut times) = (view.start, Vec::new());
        while at < view.on_disk.start {
            let Some((copy, until)) = self.serving(key, view, at)? else { return Ok(TimestampLookup::Pending) };
            times.push(copy.newest);
            at = until;
        }
        let Some(Timestamp(mut high)) = times.into_iter().max() else { return Ok(TimestampLookup::NotFound) };
        // The first search usually finds it. But the newest record of the first copy may be below the start of the log,
        // and then the range of times is halved until the largest one is known.
        let (mut low, mut wanted, mut newest) = (least.0, high, TimestampLookup::NotFound);
        while low <= high {
            match self.search(key, view, Timestamp(wanted))? {
                TimestampLookup::Pending => return Ok(TimestampLookup::Pending),
                TimestampLookup::NotFound => high = wanted.saturating_sub(1),
                TimestampLookup::Found(found) if found.timestamp.0 >= high => return Ok(TimestampLookup::Found(found)),
                TimestampLookup::Found(found) => {
                    (low, newest) = (found.timestamp.0.max(wanted) + 1, TimestampLookup::Found(found))
                }
            }
            wanted = low.midpoint(high);
        }
        Ok(newest)
    }

    /// Opens or fetches what a reader wants next, or lets a follower begin.
    pub fn open_next(&self, replicas: &ReplicaManager, now: Now) -> Step {
        let held_until = self.limit_reads(replicas, now);
        let workers = self.threads(replicas, READER_THREADS);
        if self.index_cache.lock().take_tier_state_worker(workers) {
            let has_begun = self.begin_next(replicas, now);
            self.index_cache.lock().return_tier_state_worker();
            if has_begun {
                return Step::Again;
            }
        }
        let Some(store) = &self.store else { return Step::Idle };
        let mut index_cache = self.index_cache.lock();
        let tidies_at = index_cache.tidy(now.mono);
        let Some((wanted, is_more)) = index_cache.begin(workers, now.mono) else {
            return held_until.into_iter().chain(tidies_at).min().map_or(Step::Idle, Step::SleepUntil);
        };
        drop(index_cache);
        if is_more {
            // Another worker may be idle.
            self.opening.notify_one();
        }
        let copy = &wanted.copy;
        let opened = match self.get(store, &wanted, now) {
            Err(error @ StoreError::Lost { .. }) => {
                let offsets = copy.base..copy.end;
                self.set_corrupt(store, copy, std::slice::from_ref(&offsets), now);
                // Earlier records may be in transactions that were aborted here.
                if copy.has_aborted == Some(true)
                    && let Ok(Some(aborted)) = store.aborted(copy)
                {
                    self.index_cache.lock().set_aborted(copy.id, aborted.into());
                }
                // There may be a second copy. If not, the reader wants this one again, and then gets the error.
                if self.set_missing(copy, true) {
                    Ok(None)
                } else {
                    self.note_unreadable(copy, Attempt::Lost(offsets), &error);
                    Err(error)
                }
            }
            Err(error) => {
                let attempt = match &wanted.need {
                    Need::Bytes(_, bytes) => Attempt::Bytes(bytes.clone()),
                    Need::Open | Need::Survey => Attempt::Open,
                };
                self.note_unreadable(copy, attempt, &error);
                Err(error)
            }
            Ok(segment) => {
                self.set_missing(copy, false);
                if let Some(aborted) = segment.aborted()
                    && let Some(copies) = self.segment_metadata.lock().copies.get_mut(&copy.key)
                {
                    copies.set_aborted(copy.id, !aborted.is_empty());
                }
                Ok(Some(segment))
            }
        };
        self.index_cache.lock().end(&wanted, opened);
        if let Some(partition) = replicas.open_partition(copy.key) {
            partition.wake_readers();
        }
        Step::Again
    }

    pub(crate) fn get(
        &self,
        store: &RemoteStore,
        wanted: &SegmentRequest,
        now: Now,
    ) -> Result<Arc<RemoteSegment>, StoreError> {
        let SegmentRequest { copy, need } = wanted;
        if let Need::Bytes(segment, bytes) = need {
            segment.bring_in(bytes)?;
            return Ok(Arc::clone(segment));
        }
        let mut segment = self.open_rebuilt(store, copy)?;
        if matches!(need, Need::Survey) && !segment.is_surveyed() {
            segment.survey()?;
        }
        if segment.is_surveyed() {
            self.set_corrupt(store, copy, &segment.corrupt().collect::<Vec<_>>(), now);
        } else {
            // A missing file is back.
            self.clear_corrupt(copy, |corrupt| *corrupt == (copy.base..copy.end));
        }
        Ok(Arc::new(segment))
    }
}

/// Whether these batches are certainly in no transaction.
fn is_plain(range: &FileRange) -> bool {
    let (mut position, end) = (range.position, range.position + range.len);
    // Clients ignore a batch that is cut off.
    while position + HEADER_SIZE as u64 <= end {
        let mut bytes = vec![0; HEADERS_BYTES.min(end - position) as usize];
        if read_exact(&*range.file, position, &mut bytes).is_err() {
            return false;
        }
        let mut at = 0;
        while at + HEADER_SIZE <= bytes.len() {
            match BatchHeader::read(&bytes[at..]) {
                Ok(header) if !header.attributes.is_transactional() => at += header.size(),
                _ => return false,
            }
        }
        position += at as u64;
    }
    true
}
