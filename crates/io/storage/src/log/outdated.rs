//! Reads the segments of an outdated log that were [set aside](super::preserve), for another replica's repair.
//!
//! A follower usually finds that it is outdated before its leader finds a hole, so these files may have the last copy.
//! They have no indexes, and nothing verifies their offsets.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use protocol::{sorted::SortedMap, types::Offset};

use super::{DiskError, Log};
use crate::{
    disk::{Disk, FileRange, Open, TolerantFile},
    names::OUTDATED_PREFIX,
    scan::{Step, Walk, chain::Cursor},
};

/// The file and batch of the last read. A repair reads in order, so the next search starts there.
pub(super) type LastRead = Arc<Mutex<Option<(PathBuf, Cursor)>>>;

/// See the [module](self).
#[derive(Debug)]
pub struct OutdatedLog {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    last_read: LastRead,
}

impl Log {
    /// What [`Log::restart_outdated`] has kept, to read without the lock.
    #[must_use]
    pub fn outdated(&self) -> Option<OutdatedLog> {
        self.preserved.has_outdated.then(|| OutdatedLog {
            disk: Arc::clone(&self.shared.disk),
            dir: self.dir.clone(),
            last_read: Arc::clone(&self.preserved.last_read),
        })
    }
}

impl OutdatedLog {
    /// The batches from `offset` on, or else the next offset at which there may be some.
    ///
    /// # Errors
    /// A file could not be opened.
    pub fn read(&self, offset: Offset, max_bytes: u64) -> Result<Result<FileRange, Offset>, DiskError> {
        let entries = self.disk.list(&self.dir)?;
        let mut next = Offset(i64::MAX);
        // A log may have been set aside more than once. The segments of one copy have the same suffix.
        let mut segments = SortedMap::new();
        for (base, suffix, name) in entries.iter().filter_map(|entry| parse_name(&entry.name)) {
            if base > offset {
                next = next.min(base);
            } else {
                let latest = segments.entry(suffix).or_insert((base, name));
                *latest = (base, name).max(*latest);
            }
        }
        for (_, name) in segments.values() {
            if let Some(range) = self.search(&self.dir.join(name), offset, max_bytes)? {
                return Ok(Ok(range));
            }
        }
        Ok(Err(next))
    }

    fn search(&self, path: &Path, offset: Offset, max_bytes: u64) -> Result<Option<FileRange>, DiskError> {
        let file = self.disk.open(path, Open::ReadOnly)?;
        let (size, file) = (file.size()?, Arc::new(TolerantFile(file)));
        let last_read = self.last_read.lock().clone().filter(|(last, batch)| last == path && batch.next <= offset);
        let mut walk = Walk::headers(&*file, last_read.map_or(0, |(_, batch)| batch.position), size);
        while let Step::Batch(found) = walk.step()? {
            if found.header.base_offset.0.saturating_add(found.header.last_offset_delta.into()) >= offset.0 {
                *self.last_read.lock() = Some((path.to_owned(), found.into()));
                let len = max_bytes.clamp(found.header.size() as u64, size - found.position);
                return Ok(Some(FileRange { file: file.clone(), position: found.position, len }));
            }
        }
        Ok(None)
    }
}

/// The base offset and suffix in the name of an outdated segment, and that name.
fn parse_name(name: &str) -> Option<(Offset, &str, &str)> {
    let (base, suffix) = name.strip_prefix(OUTDATED_PREFIX)?.split_once('-')?;
    Some((Offset(base.parse().ok()?), suffix, name))
}
