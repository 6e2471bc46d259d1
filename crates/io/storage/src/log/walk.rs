//! Reads a log from an offset to its end, batch by batch, for callers that rebuild their state from it.

use std::fmt;

use protocol::{
    records::{RecordBatch, next_stored},
    types::Offset,
};

use super::{DiskError, FileRange, Log, ReadError};

/// The size of a read. A first batch that is larger is still read completely.
const READ_BYTES: u32 = 4 << 20;

/// How much a batch of an old format may decompress to.
const DECOMPRESSED_MAX: usize = 64 << 20;

/// Why a log could not be read to its end.
#[derive(Debug, thiserror::Error)]
pub enum WalkError {
    /// The disk failed.
    #[error("{0}")]
    Disk(DiskError),
    /// The batch at this offset is missing or damaged, or the caller refused it.
    #[error("at offset {offset}: {reason}")]
    At {
        /// The offset.
        offset: Offset,
        /// The reason.
        reason: String,
    },
}

/// Calls `each` with every batch from `from` to `end`. Batches of old formats are converted to v2.
///
/// # Arguments
/// - `read`: finds up to this many bytes at an offset, but at least the whole first batch. It may lock the log; no lock
///   is held while `each` runs.
///
/// # Errors
/// There is a gap before `end`, a batch is incomplete or damaged, or `each` returns an error.
pub fn walk<E: fmt::Display>(
    from: Offset,
    end: Offset,
    mut read: impl FnMut(Offset, u32) -> Result<Option<FileRange>, E>,
    mut each: impl FnMut(&RecordBatch<'_>) -> Result<(), String>,
) -> Result<(), WalkError> {
    let mut at = from;
    while at < end {
        let wrong = |reason: String| WalkError::At { offset: at, reason };
        let range = read(at, READ_BYTES).map_err(|error| wrong(error.to_string()))?;
        let bytes = range.ok_or_else(|| wrong(format!("no records found before the end offset {end}")))?.read();
        let bytes = bytes.map_err(WalkError::Disk)?;
        let (mut rest, before) = (&bytes[..], at);
        // A read may end inside a batch. The next read begins with that batch.
        while let Ok(Some((stored, behind))) = next_stored(rest) {
            let wrong = |reason: String| WalkError::At { offset: stored.header().base_offset, reason };
            if !stored.crc_is_valid() {
                return Err(wrong("the batch is corrupt: checksum mismatch".to_owned()));
            }
            let batch = stored.to_current(DECOMPRESSED_MAX).map_err(|error| wrong(error.to_string()))?;
            each(&RecordBatch::new(&batch).expect("it is one of v2")).map_err(wrong)?;
            at = stored.header().next_offset();
            rest = behind;
        }
        if at == before {
            return Err(WalkError::At { offset: at, reason: "the batch is corrupt".to_owned() });
        }
    }
    Ok(())
}

impl Log {
    /// Calls `each` with every batch from `from` on: see [`walk`].
    ///
    /// # Errors
    /// The same as [`walk`].
    pub fn walk(
        &self,
        from: Offset,
        each: impl FnMut(&RecordBatch<'_>) -> Result<(), String>,
    ) -> Result<(), WalkError> {
        let read =
            |at, max_bytes| Ok::<_, ReadError>(self.read(at, max_bytes, self.end(), true)?.map(|found| found.range));
        walk(from, self.end(), read, each)
    }
}
