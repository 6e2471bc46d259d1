//! Tells corruption from a torn write, among batches that were never synced.
//!
//! A crash leaves an incomplete batch, and what a power failure loses within a file reads as zeros up to the end of a
//! sector. Only the bytes decide, and not whether the machine has rebooted: a volume that is detached or restored from
//! a snapshot loses writes too.

use super::{chain::Cursor, corrupt_header::Suspect};
use crate::disk::{self, DiskError, DiskFile};

const SECTOR: u64 = 512;

/// Whether a crash can explain the invalid bytes between `from` and `to`, where an intact batch or the end follows.
pub(crate) fn may_be_torn(file: &dyn DiskFile, from: Cursor, to: u64) -> Result<bool, DiskError> {
    if !is_one_batch(file, from.position, to)? {
        return Ok(true);
    }
    let mut bytes = vec![0; (to.next_multiple_of(SECTOR).min(file.size()?) - from.position) as usize];
    disk::read_exact(file, from.position, &mut bytes)?;
    let (first, rest) = bytes.split_at(bytes.len().min((SECTOR - from.position % SECTOR) as usize));
    let is_lost = |sector: &[u8]| sector.iter().all(|byte| *byte == 0);
    // The first bytes of a base offset are zeros anyway.
    let first = Some(first).filter(|first| !from.next.0.to_be_bytes().starts_with(first));
    Ok(first.into_iter().chain(rest.chunks(SECTOR as usize)).any(is_lost))
}

/// Whether the length field shows that these bytes are exactly one batch or, if that field is corrupt, the CRC does.
fn is_one_batch(file: &dyn DiskFile, from: u64, to: u64) -> Result<bool, DiskError> {
    Suspect::read(file, from..to)?.map_or(Ok(false), |batch| Ok(batch.length_matches() || batch.crc_matches()?))
}
