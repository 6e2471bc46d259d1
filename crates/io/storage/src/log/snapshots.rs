//! Makes a producer snapshot again that is lost or damaged, without the log's lock.
//!
//! Once the first records of a transaction are only in the remote store, the snapshot alone says where it began. So a
//! tiered log needs one for each copy, and for its first segment on the disk.

use std::path::Path;

use protocol::{records::RecordBatch, types::Offset};

use super::{DiskError, recovery::SMALL_FILE_MAX};
use crate::{
    disk::{pass_missing, read_file, replace_file, temporary_path},
    names::Kind,
    producer_state::{Marker, ProducerStates},
    scan::{
        Flaw,
        chain::{Chain, Hole, Link},
    },
    shared::Shared,
    txn_index::AbortedTxn,
};

/// Applies the batches of a segment from the offset `from` on, and returns the transactions that they abort.
pub(super) fn replay(
    mut chain: Chain<'_>,
    from: Offset,
    producers: &mut ProducerStates,
    mut damaged: impl FnMut(Hole),
) -> Result<Vec<AbortedTxn>, DiskError> {
    let mut aborted = Vec::new();
    loop {
        let found = match chain.step()? {
            Link::Batch(found) => found,
            Link::Hole(hole) => {
                damaged(hole);
                continue;
            }
            Link::End | Link::Torn { .. } => return Ok(aborted),
        };
        if found.header.base_offset < from || !producers.depends_on(&found.header) {
            continue;
        }
        let mut marker = None;
        if found.header.attributes.is_control() {
            let bytes = chain.read(&found)?;
            // One bit makes a commit of an abort.
            let Some(batch) = RecordBatch::new(&bytes).filter(RecordBatch::crc_is_valid) else {
                let offsets = found.header.base_offset..found.header.next_offset();
                damaged(Hole { positions: found.position..found.end(), offsets, flaw: Flaw::Crc });
                continue;
            };
            marker = Marker::of(&batch);
        }
        aborted.extend(producers.apply(&found.header, marker));
    }
}

/// The content of the snapshot for the segment that begins at `base`; `None` if it is lost or damaged.
pub(super) fn read(shared: &Shared, dir: &Path, base: Offset) -> Result<Option<Vec<u8>>, DiskError> {
    match read_file(&*shared.disk, &Kind::Snapshot.path(dir, base), SMALL_FILE_MAX) {
        Ok(bytes) => Ok(ProducerStates::from_snapshot(&bytes).is_ok().then_some(bytes)),
        Err(error) if error.is_unreadable() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Saves a [rebuilt](super::TransactionScan::snapshot) snapshot, unless the disk is full or the log is gone.
pub(super) fn save(shared: &Shared, dir: &Path, base: Offset, bytes: &[u8]) -> Result<(), DiskError> {
    let path = Kind::Snapshot.path(dir, base);
    match shared.with_reserve(|| replace_file(&*shared.disk, &path, bytes)) {
        Err(error) if error.is_full() => pass_missing(shared.disk.unlink(&temporary_path(&path))),
        saved => pass_missing(saved),
    }
}
