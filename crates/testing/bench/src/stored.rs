//! Reads a broker's files without the broker, to check its work and to measure the floor.

use std::{
    fs::{self, File},
    io::{ErrorKind, Read},
    num::NonZero,
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};
use protocol::records::{RecordBatch, next_batch};
use rustix::fs::{Advice, fadvise};

use crate::wire::Topic;

/// How much we read at a time: more than any batch that we write.
const PIECE: usize = 2 << 20;

#[derive(Clone, Debug)]
pub(crate) struct Segment {
    /// Its first offset.
    pub(crate) base: i64,
    pub(crate) bytes: u64,
    pub(crate) path: PathBuf,
}

/// The segments of a partition in the log directory `data`, oldest first. The last one is active.
pub(crate) fn segments(data: &Path, topic: &Topic, partition: i32) -> Result<Vec<Segment>> {
    let mut segments = Vec::new();
    for entry in fs::read_dir(data.join(format!("{}-{partition}", topic.name)))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if let Some(base) = name.strip_suffix(".log") {
            let bytes = match entry.metadata() {
                // Retention has just removed it.
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                metadata => metadata?.len(),
            };
            segments.push(Segment { base: base.parse()?, bytes, path: entry.path() });
        }
    }
    ensure!(!segments.is_empty(), "{}-{partition} has no segment", topic.name);
    segments.sort_by_key(|segment| segment.base);
    Ok(segments)
}

impl Segment {
    /// Takes its first bytes out of the page cache. Only what is synced goes.
    pub(crate) fn forget(&self, bytes: NonZero<u64>) -> Result<()> {
        Ok(fadvise(File::open(&self.path)?, 0, Some(bytes), Advice::DontNeed)?)
    }

    /// Calls `each` with the content, piece by piece. `each` returns how many bytes at the end of a piece it wants
    /// again with the next one.
    pub(crate) fn pieces(&self, mut each: impl FnMut(&[u8]) -> Result<usize>) -> Result<()> {
        let mut file = File::open(&self.path)?;
        let (mut buffer, mut filled) = (vec![0; PIECE], 0);
        loop {
            let count = file.read(&mut buffer[filled..])?;
            if count == 0 {
                ensure!(filled == 0, "{} contains invalid data", self.path.display());
                return Ok(());
            }
            filled += count;
            let left = each(&buffer[..filled])?;
            buffer.copy_within(filled - left..filled, 0);
            filled = left;
        }
    }

    /// Calls `each` with every batch after checking its checksum.
    pub(crate) fn batches(&self, mut each: impl FnMut(&RecordBatch<'_>) -> Result<()>) -> Result<()> {
        self.pieces(|mut rest| {
            while let Ok(Some((batch, behind))) = next_batch(rest) {
                ensure!(batch.crc_is_valid(), "the batch at offset {} has the wrong checksum", batch.base_offset.0);
                each(&batch)?;
                rest = behind;
            }
            Ok(rest.len())
        })
    }
}
