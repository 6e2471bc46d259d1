//! What the [segment list](crate::segment_list) records about a segment, so that changes to its files can be detected.

use std::path::Path;

use protocol::{records::BatchHeader, types::Offset};

use super::Largest;
use crate::{
    disk::{Disk, DiskError, DiskFile, read_file},
    names::Kind,
    scan::{Step, Walk, anchors::Layout},
};

/// The files that [`Checksums::indexes`] covers, in order.
const INDEX_KINDS: [Kind; 3] = [Kind::Index, Kind::TimeIndex, Kind::TxnIndex];

pub(super) const INDEX_BYTES_MAX: u64 = 1 << 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Seal {
    /// The base offset of the next segment.
    pub(crate) next: Offset,
    pub(crate) size: u64,
    /// `None` for a segment that another program wrote, until the scrubber has read it.
    pub(crate) checksums: Option<Checksums>,
}

impl Seal {
    pub(crate) fn digest(&self) -> Option<u64> {
        self.checksums?.digest
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Checksums {
    /// The CRC-32C of each index file. A missing file counts as empty.
    pub(crate) indexes: [u32; 3],
    /// `None` if a part of the segment was never read.
    pub(crate) digest: Option<u64>,
    pub(crate) largest: Largest,
    pub(crate) layout: Layout,
}

impl Checksums {
    /// Whether the index files of the segment at `base` are unchanged.
    pub(crate) fn match_files(&self, disk: &dyn Disk, dir: &Path, base: Offset) -> Result<bool, DiskError> {
        for (kind, expected) in INDEX_KINDS.into_iter().zip(self.indexes) {
            let bytes = match read_file(disk, &kind.path(dir, base), INDEX_BYTES_MAX) {
                Ok(bytes) => bytes,
                // Apache Kafka recovers the whole log if either of the other two is missing.
                Err(error) if error.is_missing() && kind == Kind::TxnIndex => Vec::new(),
                Err(error) if error.is_unreadable() => return Ok(false),
                Err(error) => return Err(error),
            };
            if crc32c::crc32c(&bytes) != expected {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// A hash of the base offsets and leader epochs of a segment's batches, which their CRCs do not cover.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Digest(pub(crate) u64);

impl Digest {
    pub(crate) fn add(&mut self, header: &BatchHeader) {
        // Any odd multiplier makes a change to a single field change the hash.
        const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
        for field in [header.last_offset().0, header.partition_leader_epoch.0.into()] {
            self.0 = self.0.wrapping_add(field.cast_unsigned()).wrapping_mul(MULTIPLIER);
        }
    }

    /// The digest of a segment file; `None` if a header is invalid.
    pub(crate) fn of(file: &dyn DiskFile, size: u64) -> Result<Option<u64>, DiskError> {
        let (mut walk, mut digest) = (Walk::headers(file, 0, size), Self::default());
        loop {
            match walk.step()? {
                Step::Batch(found) => digest.add(&found.header),
                Step::End => return Ok(Some(digest.0)),
                Step::Flaw(_) => return Ok(None),
            }
        }
    }
}
