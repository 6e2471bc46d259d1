//! Tells corruption from a torn write, among batches that were never synced.
//!
//! A crash leaves an incomplete batch, and what a power failure loses within a file reads as zeros up to the end of a
//! sector. Only the bytes decide, and not whether the machine has rebooted: a volume that is detached or restored from
//! a snapshot loses writes too.

use protocol::records::batch::{BATCH_LENGTH_AT, HEADER_SIZE, LENGTH_END, MAGIC, MAGIC_AT};

use super::{Found, Walk, chain::Cursor};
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
    let size = i32::try_from(to.saturating_sub(from)).ok().filter(|size| *size >= HEADER_SIZE as i32);
    let Some(length) = size.map(|size| (size - LENGTH_END as i32).to_be_bytes()) else { return Ok(false) };
    let mut header = [0; HEADER_SIZE];
    disk::read_exact(file, from, &mut header)?;
    if header[BATCH_LENGTH_AT..LENGTH_END] == length {
        return Ok(true);
    }
    header[BATCH_LENGTH_AT..LENGTH_END].copy_from_slice(&length);
    match Found::read(from, &header) {
        Ok(batch) if header[MAGIC_AT] == MAGIC as u8 => Walk::headers(file, from, to).crc_is_valid(&batch),
        _ => Ok(false),
    }
}
