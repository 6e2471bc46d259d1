//! Tests guesses about a corrupt batch header against the batch's CRC.

use std::ops::Range;

use protocol::{
    records::batch::{ATTRIBUTES_AT, BATCH_LENGTH_AT, CRC_AT, HEADER_SIZE, LAST_OFFSET_DELTA_AT, LENGTH_END},
    types::Offset,
};

use crate::disk::{self, DiskError, DiskFile};

const CHUNK_BYTES: u64 = 256 << 10;

/// Invalid bytes that may be exactly one batch.
pub(super) struct Suspect<'a> {
    file: &'a dyn DiskFile,
    positions: Range<u64>,
    header: [u8; HEADER_SIZE],
}

impl<'a> Suspect<'a> {
    /// `None` if no batch has that size.
    pub(super) fn read(file: &'a dyn DiskFile, positions: Range<u64>) -> Result<Option<Self>, DiskError> {
        if !(HEADER_SIZE as u64..=i32::MAX as u64).contains(&positions.end.saturating_sub(positions.start)) {
            return Ok(None);
        }
        let mut header = [0; HEADER_SIZE];
        disk::read_exact(file, positions.start, &mut header)?;
        Ok(Some(Self { file, positions, header }))
    }

    pub(super) fn with_last_offset_delta(mut self, delta: i32) -> Self {
        self.header[LAST_OFFSET_DELTA_AT..][..4].copy_from_slice(&delta.to_be_bytes());
        self
    }

    pub(super) fn begins_at(&self, offset: Offset) -> bool {
        self.header.starts_with(&offset.0.to_be_bytes())
    }

    pub(super) fn length_matches(&self) -> bool {
        let length = (self.positions.end - self.positions.start - LENGTH_END as u64) as u32;
        self.header[BATCH_LENGTH_AT..LENGTH_END] == length.to_be_bytes()
    }

    pub(super) fn crc_matches(&self) -> Result<bool, DiskError> {
        let (mut crc, mut chunk) = (crc32c::crc32c(&self.header[ATTRIBUTES_AT..]), Vec::new());
        for position in (self.positions.start + HEADER_SIZE as u64..self.positions.end).step_by(CHUNK_BYTES as usize) {
            chunk.resize(CHUNK_BYTES.min(self.positions.end - position) as usize, 0);
            disk::read_exact(self.file, position, &mut chunk)?;
            crc = crc32c::crc32c_append(crc, &chunk);
        }
        Ok(self.header[CRC_AT..ATTRIBUTES_AT] == crc.to_be_bytes())
    }
}
