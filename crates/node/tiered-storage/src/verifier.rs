//! Verifies remote segments before local retention may delete the records in them.
//!
//! Each replica reads the remote segment itself, right before its local segments expire. A corrupt one counts as
//! missing, so the records are uploaded again. Apache Kafka and earlier releases know nothing of corruption, and
//! after a restart or a restore a reader could pick either. So every remote segment with these records is verified,
//! and a corrupt one is deleted once intact ones replace it.

use protocol::{
    bugs,
    sorted::SortedMap,
    types::{Monotonic, OffsetRange, Uuid},
};
use replica_manager::{LogView, Partition};
use replication::remote_log::PartitionKey;
use storage::{Corruption, Reference, Verification, VerifyCursor};

use super::{
    RemoteLogManager,
    store::{RemoteStore, SegmentName, StoreError},
};

const LOG_TARGET: &str = "milena_broker::replicas::remote::verifier";

/// How much one step downloads, so that other partitions and a shutdown do not wait for a whole segment.
const STEP_BYTES: u64 = 32 << 20;

/// How long until a corrupt segment is downloaded again, in case an operator has restored it.
const RETRY_MS: u64 = 600_000;

/// After this many corrupt uploads of the same records, another would only fill the store.
const CORRUPT_UPLOADS_MAX: usize = 3;

/// What is known about the remote segments that each partition is verifying.
pub(crate) type Verifications = SortedMap<PartitionKey, SortedMap<Uuid, Status>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Unfinished(VerifyCursor),
    Intact,
    Corrupt { corruption: Corruption, retry_at: Monotonic },
}

/// A remote segment, and the offsets for which it has to agree with the local log.
struct Candidate {
    copy: SegmentName,
    shared: OffsetRange,
}

impl RemoteLogManager {
    /// Continues to verify `copy`, which has the records from `view.found` on, and the copies that overlap with
    /// it. Returns whether all are done.
    ///
    /// # Errors
    /// [`StoreError::Lost`] if `copy` is missing or corrupt.
    pub(crate) fn verify(
        &self,
        store: &RemoteStore,
        (partition, view): (&Partition, &LogView),
        copy: &SegmentName,
        now: Monotonic,
    ) -> Result<bool, StoreError> {
        if bugs::on("remote-segments-are-not-verified") {
            return store.find(copy).map(|()| true);
        }
        let (key, end) = (copy.key, copy.end);
        let own = Candidate { copy: copy.clone(), shared: view.found..end };
        match self.verify_one(store, partition, view, &own, now)? {
            Status::Unfinished(_) => return Ok(false),
            Status::Corrupt { corruption, .. } => return Err(store.corrupt(copy, corruption)),
            Status::Intact => {
                self.set_missing(copy, false);
                self.clear_corrupt(copy, |_| true);
            }
        }
        let others: Vec<_> = {
            let cache = self.segment_metadata.lock();
            let all = cache.copies.get(&key).into_iter().flat_map(|all| all.overlapping(&view.epochs, view.found..end));
            all.filter(|(other, _)| other.id != copy.id)
                .map(|(other, shared)| Candidate { copy: cache.name(key, other), shared })
                .collect()
        };
        for other in others {
            match self.verify_one(store, partition, view, &other, now) {
                Ok(Status::Unfinished(_)) => return Ok(false),
                Ok(Status::Intact) => {}
                Ok(Status::Corrupt { .. }) => {
                    self.set_missing(&other.copy, true);
                    if other.copy.end <= end && self.is_superseded(&other.copy, view) {
                        store.invalidate(&other.copy)?;
                        protocol::mark!("tiers.deletes-replaced-segment");
                        tracing::info!(
                            target: LOG_TARGET, segment = %other.copy,
                            "deleted a corrupt remote segment that has been replaced"
                        );
                    }
                }
                Err(StoreError::Lost { .. }) => _ = self.set_missing(&other.copy, true),
                Err(error) => return Err(error),
            }
        }
        self.inspector.lock().verifications.remove(&key);
        Ok(true)
    }

    /// Whether uploading the records that a partition is verifying again may help.
    pub(crate) fn may_upload_again(&self, key: PartitionKey) -> bool {
        let inspector = self.inspector.lock();
        let known = inspector.verifications.get(&key).into_iter().flat_map(SortedMap::values);
        known.filter(|status| matches!(status, Status::Corrupt { .. })).count() < CORRUPT_UPLOADS_MAX
    }

    fn is_superseded(&self, copy: &SegmentName, view: &LogView) -> bool {
        let cache = self.segment_metadata.lock();
        let Some(all) = cache.copies.get(&copy.key) else { return false };
        all.get(copy.id).is_some_and(|copy| all.is_replaced(&view.epochs, view.start, copy))
    }

    fn verify_one(
        &self,
        store: &RemoteStore,
        partition: &Partition,
        view: &LogView,
        Candidate { copy, shared }: &Candidate,
        now: Monotonic,
    ) -> Result<Status, StoreError> {
        let known = self.inspector.lock().verifications.get(&copy.key).and_then(|known| known.get(&copy.id).copied());
        let mut cursor = match known {
            Some(status @ Status::Intact) => return store.find(copy).map(|()| status),
            Some(status @ Status::Corrupt { retry_at, .. }) if now < retry_at => return Ok(status),
            Some(Status::Unfinished(cursor)) => cursor,
            Some(Status::Corrupt { .. }) | None => {
                store.find(copy)?;
                VerifyCursor::default()
            }
        };
        let aborted = match partition.aborted_on_disk(view.on_disk.start, shared) {
            Ok(Some(aborted)) => aborted,
            // Retention has run since the view was taken.
            Ok(None) => return Ok(Status::Unfinished(cursor)),
            // A local log that cannot be read is no better than the remote segment.
            Err(_) => Vec::new(),
        };
        let shared = shared.clone();
        let header_from = &|offset| partition.header_on_disk(offset);
        let reference =
            Reference { log_start: view.start, shared, epochs: &view.epochs, aborted: &aborted, header_from };
        let verification = store.verify(copy, &reference, &mut cursor, STEP_BYTES);
        let status = match verification {
            Ok(Verification::Intact) => Status::Intact,
            Ok(Verification::Corrupt(corruption)) => Status::Corrupt { corruption, retry_at: now.plus_ms(RETRY_MS) },
            // The file that replaces a lost one has not been read.
            Err(StoreError::Lost { .. }) => Status::Unfinished(VerifyCursor::default()),
            Ok(Verification::Unfinished) | Err(_) => Status::Unfinished(cursor),
        };
        self.inspector.lock().verifications.entry(copy.key).or_default().insert(copy.id, status);
        verification.map(|_| status)
    }
}
