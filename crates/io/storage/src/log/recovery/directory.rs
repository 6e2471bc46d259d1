//! Checks whose files a partition's directory has, and lists them.

use std::path::PathBuf;

use protocol::{bugs, types::Offset};

use super::{Log, OpenError, OpenWarning};
use crate::{
    compaction::swap,
    disk::{read_file, write_file},
    log::listed::QUARANTINE_FILE,
    names::{FileName, Kind, parse_file_name},
};

/// The content of a partition's directory.
#[derive(Default)]
pub(in crate::log) struct Listing {
    pub(in crate::log) bases: Vec<Offset>,
    /// The offsets of snapshots, oldest first.
    pub(super) snapshots: Vec<Offset>,
    /// The offsets of [`FileName::Start`].
    pub(in crate::log) starts: Vec<Offset>,
    pub(in crate::log) has_quarantine: bool,
    /// The offset of [`FileName::DeferredList`].
    pub(in crate::log) deferred_list: Option<Offset>,
    /// The index files, with the base offsets of their segments.
    pub(in crate::log) indexes: Vec<(Offset, PathBuf)>,
}

impl Log {
    /// Compares `partition.metadata` with the topic id, and rewrites the file if it is missing or damaged.
    pub(super) fn check_topic_id(&self, warnings: &mut Vec<OpenWarning>) -> Result<(), OpenError> {
        let path = self.dir.join(crate::PARTITION_METADATA);
        let (found, reason) = match read_file(&*self.shared.disk, &path, 1024) {
            Ok(bytes) => match crate::parse_partition_metadata(&bytes) {
                Some(found) if found == self.topic_id || self.topic_id.is_zero() => return Ok(()),
                Some(found) => {
                    let reason = format!(
                        "it contains topic ID {found}, but the directory belongs to topic ID {}",
                        self.topic_id
                    );
                    (Some(found), Some(reason))
                }
                None => (None, Some("it contains no topic ID".to_owned())),
            },
            Err(error) if error.source.kind() == std::io::ErrorKind::InvalidData => {
                (None, Some(error.source.to_string()))
            }
            Err(error) if error.is_missing() => {
                self.restore_dir()?;
                (None, None)
            }
            Err(error) => return Err(error.into()),
        };
        if self.topic_id.is_zero() {
            return Ok(());
        }
        let is_anothers = match self.future {
            Some(_) => found.is_some(),
            None => self.shared.is_anothers(&self.partition, found, self.topic_id)?,
        };
        if is_anothers {
            return Err(OpenError::OtherTopic { found });
        }
        warnings.extend(reason.map(|reason| OpenWarning::Ignored { path: path.clone(), reason }));
        write_file(&*self.shared.disk, &path, &crate::partition_metadata(self.topic_id))?;
        Ok(())
    }

    /// Lists the directory, and deletes files that are not needed.
    pub(super) fn list_files(&mut self) -> Result<Listing, OpenError> {
        swap::recover(&*self.shared.disk, &self.dir)?;
        let mut listing = Listing::default();
        for entry in self.shared.disk.list(&self.dir)? {
            let path = self.dir.join(&entry.name);
            match parse_file_name(&entry.name) {
                FileName::Segment(base, Kind::Log) => listing.bases.push(base),
                FileName::Segment(offset, Kind::Snapshot) => listing.snapshots.push(offset),
                FileName::Segment(base, _) => listing.indexes.push((base, path)),
                FileName::Start(offset) => listing.starts.push(offset),
                FileName::DeferredList(first) => listing.deferred_list = listing.deferred_list.max(Some(first)),
                FileName::Leftover if bugs::on("leftovers-stay") => {}
                FileName::Leftover => self.shared.disk.unlink(&path)?,
                FileName::Basis(epoch, end) => self.load_basis((epoch, end))?,
                FileName::Outdated => self.preserved.has_outdated = true,
                FileName::Other => listing.has_quarantine |= entry.name == QUARANTINE_FILE,
                FileName::Cleaned(_) | FileName::Swap(..) | FileName::SetAside => {}
            }
        }
        Ok(listing)
    }
}
