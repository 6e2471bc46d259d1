//! The records that consumers or the scrubber have failed to read.
//!
//! A store may say that it has a copy and still not give its bytes: the object is archived, its key is disabled, or it
//! is damaged. Only a read shows that. So a failed read counts until the same read works, or no client can ask for
//! these records any more. The [inspector](super::inspector) repeats it, because the consumer may have given up.

use std::ops::Range;

use protocol::{
    sorted::SortedMap,
    types::{Offset, OffsetRange, Timestamp, Uuid},
};
use replica_manager::{Partition, ReplicaManager};
use replication::remote_log::{Copies, PartitionKey};
use storage::{RemoteSegment, RemoteSegmentError, VerifyCursor};

use super::{
    RemoteLogManager,
    activity::Cause,
    store::{RemoteStore, SegmentName, StoreError},
};

/// How often a repeated read may have to fetch more bytes.
const FETCHES_MAX: usize = 64;

/// What a reader wanted of a copy.
#[derive(Clone, Debug)]
pub(crate) enum Attempt {
    Open,
    Bytes(Range<u64>),
    /// The first of these records.
    Records(OffsetRange),
    /// The first record with this time, from this offset on.
    Time(Timestamp, Offset),
    /// These records, which the copy certainly lacks.
    Lost(OffsetRange),
    /// Its aborted transactions.
    Aborted,
    /// The batch at which the scrubber failed.
    Scrub(VerifyCursor),
}

/// Records that cannot be read.
#[derive(Clone, Debug)]
pub struct Unreadable {
    pub offsets: OffsetRange,
    pub reason: String,
    /// Whether they are missing or damaged. Otherwise the store has failed to give them.
    pub is_lost: bool,
    /// `None` if no copy has them.
    read: Option<(SegmentName, Attempt)>,
}

impl Unreadable {
    /// Whether an operator can [discard](RemoteLogManager::discard) these records.
    #[must_use]
    pub fn is_discardable(&self) -> bool {
        self.is_lost && matches!(self.read, Some((_, Attempt::Lost(_))))
    }
}

/// By partition, and by the offset before which they end.
pub(crate) type UnreadableRecords = SortedMap<(PartitionKey, Offset), Unreadable>;

impl RemoteLogManager {
    /// Notes that a consumer gets an error in place of the records of a copy.
    pub(crate) fn note_unreadable(&self, copy: &SegmentName, attempt: Attempt, error: &StoreError) {
        let (reason, is_lost) = (error.to_string(), error.is_loss());
        let offsets = if let Attempt::Lost(offsets) = &attempt { offsets.clone() } else { copy.base..copy.end };
        let counts = |copies: &Copies| copies.get(copy.id).is_some() && !copies.is_discarded(copy.id, &offsets);
        if self.segment_metadata.lock().copies.get(&copy.key).is_some_and(counts) {
            self.add_unreadable(copy.key, Unreadable { offsets, reason, is_lost, read: Some((copy.clone(), attempt)) });
        }
    }

    /// The same for records that no copy serves.
    pub(crate) fn note_gap(&self, key: PartitionKey, offsets: OffsetRange, reason: &str) {
        self.add_unreadable(key, Unreadable { offsets, reason: reason.to_owned(), is_lost: true, read: None });
    }

    fn add_unreadable(&self, key: PartitionKey, unreadable: Unreadable) {
        self.change_unreadable(|all| _ = all.insert((key, unreadable.offsets.end), unreadable));
    }

    fn change_unreadable(&self, change: impl FnOnce(&mut UnreadableRecords)) {
        let mut all = self.unreadable.lock();
        change(&mut all);
        match all.values().next() {
            Some(first) => self.activity.record_failure(Cause::Reading, first.reason.clone()),
            None => self.activity.clear_failure(Cause::Reading),
        }
    }

    /// The first records that cannot be read of each partition, for at most `count` of them.
    #[must_use]
    pub fn unreadable(&self, count: usize) -> Vec<(PartitionKey, Unreadable)> {
        let mut last = None;
        let all = self.unreadable.lock();
        let first = all.iter().filter(|((key, _), _)| last.replace(*key) != Some(*key));
        first.take(count).map(|((key, _), unreadable)| (*key, unreadable.clone())).collect()
    }

    /// The [discardable](Unreadable::is_discardable) records of a partition, and their copies.
    pub(crate) fn lost_records(&self, key: PartitionKey) -> Vec<(Uuid, OffsetRange)> {
        let all = self.unreadable.lock();
        let all = all.range((key, Offset(i64::MIN))..=(key, Offset(i64::MAX))).map(|(_, records)| records);
        let lost = all.filter(|records| records.is_discardable());
        lost.filter_map(|records| Some((records.read.as_ref()?.0.id, records.offsets.clone()))).collect()
    }

    /// Forgets the failures of partitions that this node no longer has, or that are no longer tiered.
    pub(crate) fn forget_unreadable(&self, replicas: &ReplicaManager) {
        let is_tiered = |key| replicas.open_partition(key).is_some_and(|partition| partition.config().remote.is_some());
        let gone: Vec<_> =
            self.unreadable(usize::MAX).into_iter().map(|(key, _)| key).filter(|key| !is_tiered(*key)).collect();
        self.change_unreadable(|all| all.retain(|(key, _), _| gone.binary_search(key).is_err()));
    }

    /// Repeats the reads of a partition that have failed, up to the first that still does.
    pub(crate) fn read_again(&self, store: &RemoteStore, partition: &Partition) {
        let key = partition.key();
        loop {
            let first = {
                let all = self.unreadable.lock();
                all.range((key, Offset(i64::MIN))..=(key, Offset(i64::MAX))).next().map(|(_, first)| first.clone())
            };
            let Some(first) = first else { return };
            let view = partition.tiering_view();
            let last = first.offsets.end.min(view.on_disk.start).plus(-1);
            let (serving, is_discarded) = {
                let cache = self.segment_metadata.lock();
                let serving = cache.copies.get(&key).and_then(|of| Some((of, of.serving(&view.epochs, last)?.copy.id)));
                (serving.map(|(_, id)| id), serving.is_some_and(|(of, id)| of.is_discarded(id, &first.offsets)))
            };
            let is_needed =
                last >= view.start.max(first.offsets.start) && serving == first.read.as_ref().map(|(copy, _)| copy.id);
            if is_needed && !is_discarded {
                let Some((copy, attempt)) = &first.read else { return };
                if let Err(error) = repeat(store, copy, attempt) {
                    return self.note_unreadable(copy, attempt.clone(), &error);
                }
                // The open segment may still know these records as corrupt.
                self.index_cache.lock().close(copy.id);
                self.clear_corrupt(copy, |corrupt| {
                    corrupt.start < first.offsets.end && first.offsets.start < corrupt.end
                });
            }
            self.change_unreadable(|all| _ = all.remove(&(key, first.offsets.end)));
        }
    }
}

/// Opens a copy anew, and reads from it as a consumer did.
fn repeat(store: &RemoteStore, copy: &SegmentName, attempt: &Attempt) -> Result<(), StoreError> {
    let segment = store.open(copy)?;
    let read = |segment: &RemoteSegment| match attempt {
        Attempt::Open => Ok(segment.bring_in(&(0..1))?),
        Attempt::Bytes(bytes) => Ok(segment.bring_in(bytes)?),
        &Attempt::Scrub(mut cursor) => Ok(segment.scrub(&mut cursor, 1).map(drop)?),
        Attempt::Aborted => segment.aborted().map(drop).ok_or(RemoteSegmentError::Damaged),
        Attempt::Records(offsets) | Attempt::Lost(offsets) => segment.read(offsets.start, offsets.end, 1).map(drop),
        Attempt::Time(timestamp, from) => segment.offset_for_timestamp(*timestamp, *from).map(drop),
    };
    for _ in 0..FETCHES_MAX {
        match read(&segment) {
            Err(RemoteSegmentError::Far(bytes)) => segment.bring_in(&bytes)?,
            Err(RemoteSegmentError::Damaged) => {
                return Err(match attempt {
                    Attempt::Lost(offsets) => store.corrupt_records(copy, offsets.clone()),
                    Attempt::Aborted => store.without_aborted(copy),
                    _ => store.damaged(copy),
                });
            }
            read => return read.map_err(StoreError::Copy),
        }
    }
    Ok(())
}
