//! Holds sightings in a temporary file, in buckets by the hashes of their keys, so that each bucket can be compared on
//! its own.

use std::{fs::File, io, os::unix::fs::FileExt as _, sync::Arc};

use super::duplicates::Sighting;

/// A hash, a timestamp, a partition, and whether it is a row.
const RECORD_BYTES: usize = 8 + 8 + 4 + 1;

/// A block has the records of one bucket, and then the position of that bucket's previous block. So memory does not
/// grow with the file.
const RECORDS_BYTES: usize = 4096 / RECORD_BYTES * RECORD_BYTES;
const BLOCK_BYTES: usize = RECORDS_BYTES + 8;
const NO_BLOCK: u64 = u64::MAX;

#[derive(Debug)]
pub(super) struct Spill {
    buckets: Vec<Bucket>,
    file_bytes: u64,
    /// The byte of a hash that selects its bucket.
    byte: usize,
}

/// Blocks never change, so a clone is a snapshot.
#[derive(Clone, Debug)]
pub(super) struct Bucket {
    /// It has no name, so a killed process leaves nothing behind.
    file: Arc<File>,
    last_block: u64,
    buffered: Vec<u8>,
}

impl Spill {
    pub(super) fn new(byte: usize) -> io::Result<Self> {
        let bucket = Bucket { file: Arc::new(tempfile::tempfile()?), last_block: NO_BLOCK, buffered: Vec::new() };
        Ok(Self { buckets: vec![bucket; 256], file_bytes: 0, byte })
    }

    pub(super) fn push(&mut self, hash: u64, Sighting { partition, timestamp, is_live }: Sighting) -> io::Result<()> {
        let Bucket { file, last_block, buffered } = &mut self.buckets[usize::from(hash.to_le_bytes()[self.byte])];
        buffered.reserve_exact(BLOCK_BYTES - buffered.len());
        buffered.extend_from_slice(&hash.to_le_bytes());
        buffered.extend_from_slice(&timestamp.to_le_bytes());
        buffered.extend_from_slice(&partition.to_le_bytes());
        buffered.push(u8::from(is_live));
        if buffered.len() == RECORDS_BYTES {
            buffered.extend_from_slice(&last_block.to_le_bytes());
            file.write_all_at(buffered, self.file_bytes)?;
            buffered.clear();
            *last_block = self.file_bytes;
            self.file_bytes += BLOCK_BYTES as u64;
        }
        Ok(())
    }

    pub(super) fn buckets(&self) -> &[Bucket] {
        &self.buckets
    }
}

impl Bucket {
    /// Removes some of its sightings, and returns them with their hashes.
    pub(super) fn pop(&mut self) -> io::Result<Option<Vec<(u64, Sighting)>>> {
        let mut bytes = std::mem::take(&mut self.buffered);
        if bytes.is_empty() {
            if self.last_block == NO_BLOCK {
                return Ok(None);
            }
            bytes.resize(BLOCK_BYTES, 0);
            self.file.read_exact_at(&mut bytes, self.last_block)?;
            self.last_block = u64::from_le_bytes(field(&bytes, RECORDS_BYTES));
        }
        let decode = |record: &[u8; RECORD_BYTES]| {
            let (timestamp, partition) = (i64::from_le_bytes(field(record, 8)), i32::from_le_bytes(field(record, 16)));
            (u64::from_le_bytes(field(record, 0)), Sighting { partition, timestamp, is_live: record[20] != 0 })
        };
        Ok(Some(bytes.as_chunks().0.iter().map(decode).collect()))
    }
}

fn field<const N: usize>(bytes: &[u8], start: usize) -> [u8; N] {
    *bytes[start..].first_chunk().expect("the field is within the block")
}
