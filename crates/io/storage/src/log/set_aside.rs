//! Takes the files that a log has [set aside](super::preserve) along when it [moves](super::moving).
//!
//! They may have the last copy of some records, and the old directory is deleted after the move.

use std::{
    io::IoSlice,
    path::{Path, PathBuf},
    sync::Arc,
};

use protocol::sorted::SortedMap;

use crate::{
    disk::{Disk, DiskError, DiskFile, FileRange, Open},
    names::{FileName, parse_file_name},
    shared::Shared,
};

/// A file has this name until it is complete. A start deletes it.
const PARTIAL_NAME: &str = "milena.repair-move.tmp";

/// The next part of the files to copy.
#[derive(Debug)]
pub(super) struct SetAsideStep {
    pub(super) dir: PathBuf,
    /// See [`Preserved::version`](super::preserve::Preserved::version).
    pub(super) version: u64,
    pub(super) bytes_max: u32,
}

/// The progress of the copy.
#[derive(Debug, Default)]
pub(super) struct SetAsideCopy {
    /// The version of the log's files that the copy has on disk.
    pub(super) version: Option<u64>,
    partial: Option<PartialFile>,
    /// The names of the files to copy next.
    queue: Vec<String>,
}

#[derive(Debug)]
struct PartialFile {
    name: String,
    source: Arc<dyn DiskFile>,
    target: Arc<dyn DiskFile>,
    remaining: std::ops::Range<u64>,
}

impl SetAsideCopy {
    /// Copies a part of one file to the directory `to`, and returns the number of bytes.
    pub(super) fn advance(&mut self, step: &SetAsideStep, shared: &Shared, to: &Path) -> Result<u64, DiskError> {
        let disk = &*shared.disk;
        let Some(mut partial) = self.partial.take() else {
            if let Some(name) = self.queue.pop() {
                self.partial = Some(PartialFile::open(disk, name, &step.dir, to)?);
            } else {
                self.queue = compare(disk, &step.dir, to)?;
                self.version = self.queue.is_empty().then_some(step.version);
            }
            return Ok(0);
        };
        let position = partial.remaining.start;
        let len = (partial.remaining.end - position).min(step.bytes_max.into());
        if !shared.space.has_spare(partial.remaining.end - position) {
            return Err(DiskError::new("write", partial.target.path(), std::io::ErrorKind::StorageFull));
        }
        let bytes = FileRange { file: Arc::clone(&partial.source), position, len }.read()?;
        partial.target.write_at(position, &mut [IoSlice::new(&bytes)])?;
        partial.remaining.start += len;
        if partial.remaining.is_empty() {
            partial.target.sync()?;
            disk.rename(&to.join(PARTIAL_NAME), &to.join(&partial.name))?;
        } else {
            self.partial = Some(partial);
        }
        Ok(len)
    }
}

impl PartialFile {
    fn open(disk: &dyn Disk, name: String, from: &Path, to: &Path) -> Result<Self, DiskError> {
        let source = disk.open(&from.join(&name), Open::ReadOnly)?;
        Ok(Self { name, remaining: 0..source.size()?, source, target: disk.open(&to.join(PARTIAL_NAME), Open::Empty)? })
    }
}

/// Returns the files that `to` lacks, and deletes those that `from` no longer has.
fn compare(disk: &dyn Disk, from: &Path, to: &Path) -> Result<Vec<String>, DiskError> {
    let (wanted, copied) = (sizes(disk, from)?, sizes(disk, to)?);
    copied.keys().filter(|name| !wanted.contains_key(*name)).try_for_each(|name| disk.unlink(&to.join(name)))?;
    if !copied.is_empty() {
        disk.sync_dir(to)?;
    }
    Ok(wanted.iter().filter(|(name, size)| copied.get(*name) != Some(size)).map(|(name, _)| name.clone()).collect())
}

fn sizes(disk: &dyn Disk, dir: &Path) -> Result<SortedMap<String, u64>, DiskError> {
    let entries = match disk.list(dir) {
        // A log without records has no directory.
        Err(error) if error.is_missing() => Vec::new(),
        entries => entries?,
    };
    let names = entries.into_iter().map(|entry| entry.name);
    let names = names
        .filter(|name| matches!(parse_file_name(name), FileName::Basis(..) | FileName::Outdated | FileName::SetAside));
    let sizes = names.map(|name| Ok((name.clone(), disk.size(&dir.join(name))?)));
    sizes.filter(|size| !size.as_ref().is_err_and(DiskError::is_missing)).collect()
}
