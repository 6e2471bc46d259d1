//! Reads the batches of a segment's file by their headers.
//!
//! A batch contains its length, so this reads a header, skips the rest, and reads the next header. If nothing can be
//! trusted, it also reads the rest and checks the CRC. It ends at the end of the file, or at the first thing that is
//! not a valid batch, a [`Flaw`]. [`chain`] decides whether a flaw is a torn tail or damage.
//!
//! Logs from before Apache Kafka 0.11 have batches in older formats, which we treat like all others
//! ([`protocol::records::legacy`]). The header of a compressed one contains only its last offset. Its first offset
//! depends on what came before it, which a chain knows.

use std::{fmt, io::IoSlice, ops::Range};

use protocol::{
    records::{
        BatchError, BatchHeader, HEADER_SIZE, StoredBatch,
        batch::{ATTRIBUTES_AT, LENGTH_END, MAGIC_AT},
        legacy::{self, Crc32},
        next_stored,
    },
    types::{LeaderEpoch, Offset},
};

use crate::{
    disk::{self, DiskError, DiskFile},
    epochs::EpochCheck,
};

pub(crate) mod anchors;
pub(crate) mod chain;
mod corrupt_header;
#[cfg(test)]
mod tests;
pub(crate) mod torn;

/// Why the bytes at a position are not a valid batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// They end too early, or have an invalid length or magic.
    Batch(BatchError),
    /// The checksum does not match.
    Crc,
    /// The batch overlaps with the previous one, ends before it begins, or is too far from the base offset of the
    /// segment.
    Offsets {
        /// Its base offset.
        base: Offset,
        /// The lowest valid base offset.
        expected: Offset,
    },
    /// The file is shorter than it was, or the segments after it are gone.
    Missing,
    /// The disk cannot read them.
    Unreadable,
    /// The batch has another leader epoch than the log has recorded for it.
    Epoch(LeaderEpoch),
    /// The batches may be valid, but cannot be verified to be those that the segment had.
    Replaced,
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Batch(error) => error.fmt(f),
            Self::Crc => f.write_str("checksum mismatch"),
            Self::Offsets { base, expected } => {
                write!(f, "a batch begins at offset {base}, but {expected} was expected")
            }
            Self::Missing => f.write_str("a segment file is missing or truncated"),
            Self::Unreadable => f.write_str("disk read error"),
            Self::Epoch(epoch) => write!(f, "a batch has the wrong leader epoch {epoch}"),
            Self::Replaced => f.write_str("the segment was modified, or restored from a backup"),
        }
    }
}

/// A batch found in a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Found {
    /// Its position in the file.
    pub(crate) position: u64,
    pub(crate) header: BatchHeader,
    /// It is of a format before v2.
    pub(crate) is_legacy: bool,
}

impl Found {
    /// Whether the batch may belong to a log with these epochs.
    pub(crate) fn has_epoch_of(&self, epochs: &EpochCheck) -> bool {
        // The log forgets the epochs below its start, which may be inside this batch.
        self.is_legacy
            || epochs.predates(self.header.base_offset)
            || epochs.allows(self.header.last_offset(), self.header.partition_leader_epoch)
    }

    /// The batch whose header is at the start of `bytes`.
    pub(crate) fn read(position: u64, bytes: &[u8]) -> Result<Self, BatchError> {
        match BatchHeader::read(bytes) {
            Err(BatchError::Magic { magic: 0 | 1 }) => {
                legacy::read_header(bytes).map(|header| Self { position, header, is_legacy: true })
            }
            read => read.map(|header| Self { position, header, is_legacy: false }),
        }
    }

    /// Whether it may begin before the offset in its header.
    pub(crate) fn reaches_back(&self) -> bool {
        self.is_legacy && self.header.record_count < 0
    }
    /// The position of the next batch.
    pub(crate) fn end(&self) -> u64 {
        self.position + self.header.size() as u64
    }
}

/// The result of a step.
#[derive(Debug)]
pub(crate) enum Step {
    Batch(Found),
    /// The end was reached exactly.
    End,
    Flaw(Flaw),
}

/// Reads the batches in a part of a file.
#[derive(Debug)]
pub(crate) struct Walk<'a> {
    file: &'a dyn DiskFile,
    /// The position of the next batch.
    position: u64,
    /// The end, at most the size of the file.
    end: u64,
    /// Bytes of the file, starting at `buffered_from`.
    buffer: Vec<u8>,
    buffered_from: u64,
    /// How much to read at a time.
    chunk: usize,
    /// Damaged parts of the file, which are skipped.
    holes: Vec<Range<u64>>,
    /// A file that gets every byte that is read, and how many it has.
    copy: Option<(&'a dyn DiskFile, u64)>,
    /// Whether to wait for bytes that are in a remote store.
    downloads: bool,
}

/// A copy is synced in parts of this size, because one sync of a whole segment delays other work on the disk.
const COPY_SYNC_BYTES: u64 = 4 << 20;

/// Enough for many headers if batches are small.
const HEADERS_CHUNK: usize = 8 << 10;
/// Enough for a header, and not too much if batches are large.
const HEADER_CHUNK: usize = 256;
/// Large reads, for when every byte is needed.
const CONTENT_CHUNK: usize = 512 << 10;

impl<'a> Walk<'a> {
    /// Reads headers, from the batch at `position` up to `end`.
    pub(crate) fn headers(file: &'a dyn DiskFile, position: u64, end: u64) -> Self {
        let (buffer, holes) = (Vec::new(), Vec::new());
        Self {
            file,
            position,
            end,
            buffer,
            buffered_from: 0,
            chunk: HEADERS_CHUNK,
            holes,
            copy: None,
            downloads: false,
        }
    }

    /// The same, if you are going to call [`crc_is_valid`](Self::crc_is_valid).
    pub(crate) fn contents(file: &'a dyn DiskFile, position: u64, end: u64) -> Self {
        Self { chunk: CONTENT_CHUNK, ..Self::headers(file, position, end) }
    }

    /// The same from the start of the file, and writes what it reads to `copy`. Once every checksum is verified, that
    /// has all bytes.
    pub(crate) fn copying(file: &'a dyn DiskFile, end: u64, copy: &'a dyn DiskFile) -> Self {
        Self { copy: Some((copy, 0)), ..Self::contents(file, 0, end) }
    }

    /// Like [`contents`](Self::contents), for a file in a remote store: downloads `chunk` bytes at a time.
    pub(crate) fn downloading(file: &'a dyn DiskFile, position: u64, end: u64, chunk: usize) -> Self {
        Self { chunk, downloads: true, ..Self::headers(file, position, end) }
    }

    /// The same, but skips these parts of the file.
    pub(crate) fn around(self, holes: Vec<Range<u64>>) -> Self {
        Self { holes, ..self }
    }

    /// Continues at `position`.
    pub(crate) fn jump(&mut self, position: u64) {
        self.position = position;
    }

    /// From now on, every byte is needed.
    pub(crate) fn look_at_contents(&mut self) {
        self.chunk = CONTENT_CHUNK;
    }

    /// From now on, every byte up to `end` is needed, and no more than a header beyond it.
    pub(crate) fn look_at_contents_until(&mut self, end: u64) {
        // Small enough for the CPU's cache, and for the allocator to reuse.
        const CHUNK: u64 = 64 << 10;
        self.chunk = end.saturating_sub(self.position).saturating_add(HEADER_SIZE as u64).min(CHUNK) as usize;
    }

    /// The same with reads of at least `chunk` bytes.
    pub(crate) fn in_chunks(file: &'a dyn DiskFile, end: u64, chunk: usize) -> Self {
        Self { chunk: chunk.max(HEADERS_CHUNK), ..Self::headers(file, 0, end) }
    }

    /// Where the next batch begins, or would begin.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// The bytes of the file from `from` on: at least `needed`, unless the end comes first.
    fn bytes(&mut self, from: u64, needed: usize) -> Result<&[u8], DiskError> {
        let available = usize::try_from(self.end - from).unwrap_or(usize::MAX);
        let needed = needed.min(available);
        let loaded = self.file.loaded(from);
        if loaded.len() >= needed.max(1) {
            return Ok(&loaded[..loaded.len().min(available)]);
        }
        let start = from.checked_sub(self.buffered_from).filter(|start| *start <= self.buffer.len() as u64);
        if start.is_none_or(|start| self.buffer.len() - (start as usize) < needed) {
            let chunk = if self.is_near(from) { self.chunk } else { self.chunk_far() };
            self.buffer.resize(chunk.max(needed).min(available), 0);
            if self.downloads {
                self.file.bring_in(from, self.buffer.len() as u64)?;
            }
            disk::read_exact(self.file, from, &mut self.buffer)?;
            self.buffered_from = from;
            if let Some((copy, written)) = &mut self.copy {
                // A header at the end of the buffer is read again, and must not be written twice.
                let new = self.buffer.get((*written - from) as usize..).unwrap_or_default();
                copy.write_at(*written, &mut [IoSlice::new(new)])?;
                let before = *written;
                *written += new.len() as u64;
                let is_on_a_local_disk = || !copy.is_on_file_server() && copy.fd().is_some();
                if before / COPY_SYNC_BYTES < *written / COPY_SYNC_BYTES && is_on_a_local_disk() {
                    copy.sync()?;
                }
            }
        }
        Ok(&self.buffer[(from - self.buffered_from) as usize..])
    }

    /// Whether `from` is within the buffer, or so close after it that batches are small.
    fn is_near(&self, from: u64) -> bool {
        let near = self.buffered_from..self.buffered_from + (self.buffer.len() + HEADERS_CHUNK) as u64;
        !self.buffer.is_empty() && near.contains(&from)
    }

    /// How much to read at the start, or after skipping a large batch.
    fn chunk_far(&self) -> usize {
        if self.chunk == HEADERS_CHUNK { HEADER_CHUNK } else { self.chunk }
    }

    /// The next batch.
    pub(crate) fn step(&mut self) -> Result<Step, DiskError> {
        while let Some(hole) = self.holes.iter().find(|hole| hole.contains(&self.position)) {
            self.position = hole.end;
        }
        let (position, remaining) = (self.position, self.end.saturating_sub(self.position));
        if remaining == 0 {
            return Ok(Step::End);
        }
        let found = match Found::read(position, self.bytes(position, HEADER_SIZE)?) {
            Ok(found) => found,
            Err(error) => return Ok(Step::Flaw(Flaw::Batch(error))),
        };
        let needed = found.header.size();
        if needed as u64 > remaining {
            let remaining = usize::try_from(remaining).unwrap_or(usize::MAX);
            return Ok(Step::Flaw(Flaw::Batch(BatchError::Short { needed, remaining })));
        }
        self.position = found.end();
        Ok(Step::Batch(found))
    }

    /// Whether the CRC of `found` matches.
    pub(crate) fn crc_is_valid(&mut self, found: &Found) -> Result<bool, DiskError> {
        let (mut crc, mut old_crc) = (0, Crc32::default());
        let mut at = found.position + if found.is_legacy { MAGIC_AT } else { ATTRIBUTES_AT } as u64;
        while at < found.end() {
            let bytes = self.bytes(at, 1)?;
            let len = bytes.len().min((found.end() - at) as usize);
            if found.is_legacy {
                old_crc.update(&bytes[..len]);
            } else {
                crc = crc32c::crc32c_append(crc, &bytes[..len]);
            }
            at += len as u64;
        }
        Ok(found.header.crc == if found.is_legacy { old_crc.value() } else { crc })
    }

    /// The bytes from `from` on that have already been read.
    fn buffered(&self, from: u64) -> &[u8] {
        let start = from.checked_sub(self.buffered_from).and_then(|start| usize::try_from(start).ok());
        let (read, loaded) =
            (start.and_then(|start| self.buffer.get(start..)).unwrap_or_default(), self.file.loaded(from));
        if loaded.len() > read.len() { loaded } else { read }
    }

    /// The batch `found`, if its CRC matches. It is not copied if it is in the buffer.
    pub(crate) fn batch(&mut self, found: &Found) -> Result<Option<StoredBatch<'_>>, DiskError> {
        let bytes = self.bytes(found.position, found.header.size())?;
        let batch = next_stored(&bytes[..found.header.size()]).ok().flatten().map(|(batch, _)| batch);
        Ok(batch.filter(StoredBatch::crc_is_valid))
    }

    /// All bytes of `found`.
    pub(crate) fn read(&self, found: &Found) -> Result<Vec<u8>, DiskError> {
        debug_assert!(found.header.size() > LENGTH_END);
        let mut bytes = vec![0; found.header.size()];
        disk::read_exact(self.file, found.position, &mut bytes)?;
        Ok(bytes)
    }
}
