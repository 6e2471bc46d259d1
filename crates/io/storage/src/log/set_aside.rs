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
    disk::{Disk, DiskError, DiskFile, FileRange, Open, TolerantFile},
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
        if self.partial.is_none() {
            self.partial = next_file(disk, &step.dir, to)?;
        }
        let Some(mut partial) = self.partial.take() else {
            disk.sync_dir(to)?;
            self.version = Some(step.version);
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

/// Opens the first file that `to` lacks. If there is none, deletes the files that `from` no longer has.
fn next_file(disk: &dyn Disk, from: &Path, to: &Path) -> Result<Option<PartialFile>, DiskError> {
    let (wanted, copied) = (sizes(disk, from)?, sizes(disk, to)?);
    let Some((name, size)) = wanted.iter().find(|(name, size)| copied.get(*name) != Some(size)) else {
        let mut obsolete = copied.keys().filter(|name| !wanted.contains_key(*name));
        return obsolete.try_for_each(|name| disk.unlink(&to.join(name))).map(|()| None);
    };
    Ok(Some(PartialFile {
        name: name.clone(),
        source: Arc::new(TolerantFile(disk.open(&from.join(name), Open::ReadOnly)?)),
        target: disk.open(&to.join(PARTIAL_NAME), Open::Empty)?,
        remaining: 0..*size,
    }))
}

fn sizes(disk: &dyn Disk, dir: &Path) -> Result<SortedMap<String, u64>, DiskError> {
    let entries = match disk.list(dir) {
        // A log without records has no directory.
        Err(error) if error.is_missing() => Vec::new(),
        entries => entries?,
    };
    let names = entries.into_iter().map(|entry| entry.name);
    let names = names.filter(|name| matches!(parse_file_name(name), FileName::Outdated | FileName::SetAside));
    names.map(|name| Ok((name.clone(), disk.size(&dir.join(name))?))).collect()
}
