//! Finds records in copies, for reads that begin below the first segment on the disk.
//!
//! A read finds its copy open, or gets nothing yet. Then a worker opens the copy, which may wait for the disk, and
//! wakes the partition's readers. So fetches, share groups and searches by time need no other way to wait. The same
//! worker fetches the bytes that they need, if the store is on another machine.
//!
//! A read only says what it lacks, and the reader [asks for it](RemoteLogManager::download). A fetch may name a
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
    types::{Monotonic, Now, Offset, OffsetRange, Timestamp},
};
use replication::remote_log::{Epochs, PartitionKey, State};
use storage::{FileRange, RemoteSegment, RemoteSegmentError, TimestampOffset, disk::read_exact, txn_index::AbortedTxn};

use super::{
    RemoteLogManager,
    index_cache::{Failed, Wanted},
    store::{CopyName, StoreError},
    unreadable::Attempt,
};
use crate::{
    pace::Step,
    replicas::{
        Replicas,
        partition::{Isolation, LogView, Partition, Read, ReadError, ReadRequest},
    },
};

/// The config with the number of workers.
pub(crate) const WORKERS: &str = "remote.log.reader.threads";

/// How much is read at a time to look at the headers of batches.
const HEADERS_BYTES: u64 = 16 << 10;

/// The result of a search by time in copies.
pub(in crate::replicas) enum Searched {
    Found(TimestampOffset),
    /// No copy has such a record.
    Nothing,
    /// A copy has to be opened or fetched first.
    Opening,
}

impl RemoteLogManager {
    /// Completes a read that begins below the first segment on the disk. It stays without records until a copy is open
    /// and has them on this machine, and while others have read more than the limit.
    ///
    /// # Errors
    /// [`ReadError::Remote`].
    pub(in crate::replicas) fn read(
        &self,
        partition: &Partition,
        request: &ReadRequest,
        read: Read,
    ) -> Result<Read, ReadError> {
        if !self.may_read(partition.key()) {
            return Ok(read);
        }
        let read = self.complete(partition, request, read);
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

    fn complete(&self, partition: &Partition, request: &ReadRequest, mut read: Read) -> Result<Read, ReadError> {
        let Some((copy, until)) = self.serving(partition.key(), &partition.view(), request.offset)? else {
            return Ok(read);
        };
        let lacks = |wanted| Ok(Read { missing: Some(Box::new(wanted)), ..read.clone() });
        let Some(segment) = self.segment(&copy)? else { return lacks(Wanted { copy, bytes: None }) };
        let until = until.min(read.end);
        let found = match segment.read(request.offset, until, u64::try_from(request.max_bytes).unwrap_or(0)) {
            Ok(found) => found,
            Err(RemoteSegmentError::Far(bytes)) => return lacks(Wanted { copy, bytes: Some((segment, bytes)) }),
            Err(error) => return Err(self.fail(&copy, Attempt::Records(request.offset..until), error)),
        };
        if !request.at_least_one && found.first_len > u64::try_from(request.max_bytes).unwrap_or(0) {
            return Ok(read);
        }
        if request.isolation == Isolation::Committed {
            let behind = found.range.position + found.range.len;
            let bound = segment.offset_behind(behind).unwrap_or(until).min(until);
            let Some(aborted) = self.aborted(partition, found.base..bound, &found.range)? else { return Ok(read) };
            read.aborted = aborted;
        }
        read.range = Some(request.trim(found.range, found.first_len));
        Ok(read)
    }

    /// The copy that has an offset, and where it ends. `None` while the metadata topic is being read.
    fn serving(
        &self,
        key: PartitionKey,
        view: &LogView,
        offset: Offset,
    ) -> Result<Option<(CopyName, Offset)>, ReadError> {
        let epochs = &view.epochs;
        if !self.is_on() {
            return Err(ReadError::Remote);
        }
        let mut cache = self.metadata_cache.lock();
        if !cache.is_loaded(key) {
            return Ok(None);
        }
        if let Some(serving) = cache.copies.get(&key).and_then(|copies| copies.serving(epochs, offset)) {
            return Ok(Some((cache.name(key, serving.copy), serving.until)));
        }
        if cache.incomplete.insert(key) {
            let (topic, copies) =
                (cache.names.get(&key.0), cache.copies.get(&key).map_or(0, |copies| copies.iter().count()));
            tracing::error!(
                ?topic, partition = key.1, %offset, copies, ?epochs,
                "a record is missing from both remote storage and local disk"
            );
        }
        let copies = cache.copies.get(&key).into_iter().flat_map(|copies| copies.iter());
        let later = copies.filter(|copy| copy.state == State::Copied && copy.offsets.start > offset);
        let end = later.map(|copy| copy.offsets.start).fold(view.on_disk.start, Offset::min);
        drop(cache);
        // Retention may have deleted the record just now.
        if (view.start..end).contains(&offset) {
            self.note_gap(key, offset..end);
        }
        Err(ReadError::Remote)
    }

    /// A copy, if it is open. One that has failed is tried again.
    pub(super) fn segment(&self, copy: &CopyName) -> Result<Option<Arc<RemoteSegment>>, ReadError> {
        let segment = self.index_cache.lock().segment(copy.id);
        if matches!(segment, Err(Failed::MayRetry)) {
            self.want(Wanted { copy: copy.clone(), bytes: None });
        }
        segment.map_err(|_| ReadError::Remote)
    }

    fn fail(&self, copy: &CopyName, attempt: Attempt, error: RemoteSegmentError) -> ReadError {
        let error = match (error, &self.store) {
            (RemoteSegmentError::Damaged, Some(store)) => store.damaged(copy),
            (error, _) => StoreError::Copy(error),
        };
        self.note_unreadable(copy, attempt, &error);
        self.index_cache.lock().fail(copy, error.to_string());
        self.opening.notify_one();
        ReadError::Remote
    }

    /// Lets workers get what the reads of one response lack, as far as the next response has room for it.
    ///
    /// # Arguments
    /// - `missing`: what each read lacks, and the most bytes that it may return.
    /// - `room`: the bytes of a response, without those that it has from copies. More of these are probably here.
    pub(crate) fn download(&self, missing: impl IntoIterator<Item = (Box<Wanted>, i64)>, room: i64, now: Monotonic) {
        // Without the first, partitions whose bytes are fetched ahead would keep the others waiting.
        let mut room = room.max(1);
        for (wanted, max_bytes) in missing {
            if room <= 0 {
                return;
            }
            if !self.index_cache.lock().is_stalled(wanted.copy.key, now) {
                room -= max_bytes.min(i64::try_from(wanted.copy.size).unwrap_or(i64::MAX));
            }
            self.want(*wanted);
        }
    }

    /// Lets a worker open or fetch something. It wakes the readers of the partition then.
    fn want(&self, wanted: Wanted) {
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
            let view = partition.view();
            let LogView { epochs, on_disk, .. } = &view;
            let gap = self.first_gap(key, epochs, at..on_disk.start);
            while let Some((copy, served)) = self.next_with_aborted(key, epochs, at..gap.unwrap_or(on_disk.start)) {
                let cached = self.index_cache.lock().aborted(copy.id);
                let list = match cached {
                    Some(list) => list,
                    // Any copy of Apache Kafka 3.9 may have markers, so all later ones would have to be opened.
                    None if copy.has_aborted.is_none() && is_plain(bytes) => return Ok(Some(Vec::new())),
                    None => match self.segment(&copy)? {
                        Some(segment) => Arc::clone(segment.aborted()),
                        None => {
                            self.want(Wanted { copy, bytes: None });
                            return Ok(None);
                        }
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
        match self.metadata_cache.lock().copies.get_mut(&key) {
            Some(copies) => copies.first_gap(epochs, offsets),
            None => (!offsets.is_empty()).then_some(offsets.start),
        }
    }

    fn next_with_aborted(
        &self,
        key: PartitionKey,
        epochs: Epochs<'_>,
        offsets: OffsetRange,
    ) -> Option<(CopyName, OffsetRange)> {
        let cache = self.metadata_cache.lock();
        let (copy, served) = cache.copies.get(&key)?.with_aborted(epochs, offsets).next()?;
        Some((cache.name(key, copy), served))
    }

    /// Finds the first record with `timestamp` or a later one, among those that are only in the store.
    pub(in crate::replicas) fn search(
        &self,
        key: PartitionKey,
        view: &LogView,
        timestamp: Timestamp,
    ) -> Result<Searched, ReadError> {
        let mut at = view.start;
        while at < view.on_disk.start {
            let Some((copy, until)) = self.serving(key, view, at)? else { return Ok(Searched::Opening) };
            if copy.newest >= timestamp {
                let Some(segment) = self.segment(&copy)? else {
                    self.want(Wanted { copy, bytes: None });
                    return Ok(Searched::Opening);
                };
                match segment.offset_for_timestamp(timestamp, at) {
                    Ok(Some(found)) if found.offset < until => return Ok(Searched::Found(found)),
                    Ok(_) => {}
                    Err(RemoteSegmentError::Far(bytes)) => {
                        self.want(Wanted { copy, bytes: Some((segment, bytes)) });
                        return Ok(Searched::Opening);
                    }
                    Err(error) => return Err(self.fail(&copy, Attempt::Time(timestamp, at), error)),
                }
            }
            at = until;
        }
        Ok(Searched::Nothing)
    }

    /// Finds the first record with the largest timestamp among those that are only in the store, if that is at least
    /// `least`.
    pub(in crate::replicas) fn search_newest(
        &self,
        key: PartitionKey,
        view: &LogView,
        least: Timestamp,
    ) -> Result<Searched, ReadError> {
        let (mut at, mut times) = (view.start, Vec::new());
        while at < view.on_disk.start {
            let Some((copy, until)) = self.serving(key, view, at)? else { return Ok(Searched::Opening) };
            times.push(copy.newest);
            at = until;
        }
        let Some(Timestamp(mut high)) = times.into_iter().max() else { return Ok(Searched::Nothing) };
        // The first search usually finds it. But the newest record of the first copy may be below the start of the log,
        // and then the range of times is halved until the largest one is known.
        let (mut low, mut wanted, mut newest) = (least.0, high, Searched::Nothing);
        while low <= high {
            match self.search(key, view, Timestamp(wanted))? {
                Searched::Opening => return Ok(Searched::Opening),
                Searched::Nothing => high = wanted.saturating_sub(1),
                Searched::Found(found) if found.timestamp.0 >= high => return Ok(Searched::Found(found)),
                Searched::Found(found) => (low, newest) = (found.timestamp.0.max(wanted) + 1, Searched::Found(found)),
            }
            wanted = low.midpoint(high);
        }
        Ok(newest)
    }

    /// Opens or fetches what a reader wants next, or lets a follower begin.
    pub(crate) fn open_next(&self, replicas: &Replicas, now: Now) -> Step {
        let held_until = self.limit_reads(replicas, now);
        let workers = self.threads(replicas, WORKERS);
        if self.index_cache.lock().take_tier_state_worker(workers) {
            let has_begun = self.begin_next(replicas, now);
            self.index_cache.lock().return_tier_state_worker();
            if has_begun {
                return Step::Again;
            }
        }
        let Some(store) = &self.store else { return Step::Wait };
        let mut index_cache = self.index_cache.lock();
        let tidies_at = index_cache.tidy(now.mono);
        let Some((wanted, is_more)) = index_cache.begin(workers, now.mono) else {
            return held_until.into_iter().chain(tidies_at).min().map_or(Step::Wait, Step::Rest);
        };
        drop(index_cache);
        if is_more {
            // Another worker may be idle.
            self.opening.notify_one();
        }
        let copy = &wanted.copy;
        let opened = match &wanted.bytes {
            None => store.open(copy).map(Arc::new),
            Some((segment, bytes)) => segment.bring_in(bytes).map(|()| Arc::clone(segment)).map_err(StoreError::Disk),
        };
        let opened = match opened {
            // There may be a second copy. If not, the reader wants this one again, and then gets the error.
            Err(StoreError::Lost { .. }) if self.set_missing(copy, true) => Ok(None),
            Err(error) => {
                let attempt = wanted.bytes.as_ref().map_or(Attempt::Open, |(_, bytes)| Attempt::Bytes(bytes.clone()));
                self.note_unreadable(copy, attempt, &error);
                Err(error.to_string())
            }
            Ok(segment) => {
                self.set_missing(copy, false);
                if let Some(copies) = self.metadata_cache.lock().copies.get_mut(&copy.key) {
                    copies.set_aborted(copy.id, !segment.aborted().is_empty());
                }
                Ok(Some(segment))
            }
        };
        self.index_cache.lock().end(&wanted, opened);
        if let Some(partition) = replicas.held(copy.key) {
            partition.wake_readers();
        }
        Step::Again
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
