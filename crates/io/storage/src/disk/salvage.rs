//! Reads around bad sectors, for callers that verify the content and can repair corruption.

use std::path::Path;

use super::{Disk, DiskError, DiskFile, Open, Result, read_exact, read_file, tolerant::BLOCK};

/// Stands in for unreadable bytes. A zero would not do: most batches end with one, and would still be valid.
const FILLER: u8 = 0xff;

/// Like [`read_exact`], but fills unreadable blocks with invalid bytes. Returns the error of the first such block.
pub(crate) fn salvage_exact(
    file: &dyn DiskFile,
    mut position: u64,
    mut buffer: &mut [u8],
) -> Result<Option<DiskError>> {
    match read_exact(file, position, buffer) {
        Err(error) if error.is_bad_sector() => {}
        read => return read.map(|()| None),
    }
    let mut first_error = None;
    while !buffer.is_empty() {
        let (block, rest) = buffer.split_at_mut(buffer.len().min((BLOCK - position % BLOCK) as usize));
        match read_exact(file, position, block) {
            Err(error) if error.is_bad_sector() => {
                block.fill(FILLER);
                first_error.get_or_insert(error);
            }
            read => read?,
        }
        (position, buffer) = (position + block.len() as u64, rest);
    }
    Ok(first_error)
}

/// Like [`read_file`], but fills unreadable blocks with invalid bytes.
///
/// # Errors
/// Any other error of `read_file`.
pub fn salvage_file(disk: &dyn Disk, path: &Path, size_max: u64) -> Result<Vec<u8>> {
    match read_file(disk, path, size_max) {
        Err(error) if error.is_bad_sector() => {}
        read => return read,
    }
    let file = disk.open(path, Open::ReadOnly)?;
    let mut bytes = vec![0; file.size()?.min(size_max) as usize];
    salvage_exact(&*file, 0, &mut bytes)?;
    Ok(bytes)
}
