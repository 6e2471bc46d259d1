//! The *compaction basis* of a log: the end of the records that may have replaced the ones in its gaps, and the leader
//! epoch of the last of them. If an unclean election loses any of those records, the gaps hide live values.
//!
//! A log that has compacted itself contains its basis, so the loss makes it diverge from its new leader. An incomplete
//! log does not, and saves its basis in the name of an empty file, `milena.compacted-<offset>-<epoch>`. The file has to
//! outlive the segments when a log starts over, which the segment list does not.

use std::path::{Path, PathBuf};

use protocol::types::{LeaderEpoch, Offset};

use super::{AppendError, DiskError, Log};
use crate::{
    disk::{Disk, Open, pass_missing},
    names::BASIS_PREFIX,
};

/// See the [module](self). A later basis compares as greater, and includes the earlier ones of its history.
pub(crate) type Basis = (LeaderEpoch, Offset);

impl Log {
    /// The basis for a copy of this log. It changes about once per segment, because each change costs the copy a sync.
    #[must_use]
    pub fn compaction_basis(&self, high_watermark: Offset) -> Option<Basis> {
        let active = self.segments.last().filter(|_| self.config.compact)?;
        let at = |end: Offset| self.epochs.epoch_of(end.plus(-1)).map(|epoch| (epoch, end));
        // As a leader, this log would reject a basis that it has passed in another epoch.
        let saved = self.saved_basis().filter(|saved| saved.1 > self.end || at(saved.1) == Some(*saved));
        at(active.base.max(self.clean_to()).min(high_watermark)).max(saved)
    }

    /// The basis that was [saved](Self::save_basis), unless this log has continued with other records.
    #[must_use]
    pub fn saved_basis(&self) -> Option<Basis> {
        self.preserved.basis.filter(|basis| self.can_reach(*basis))
    }

    fn can_reach(&self, (epoch, end): Basis) -> bool {
        self.config.compact && self.epochs.epoch_of(end.plus(-1)) <= Some(epoch)
    }

    /// Saves the basis of another log, before this one gets records with gaps from it. Waits for the disk.
    ///
    /// # Errors
    /// The records must not be used.
    pub fn save_basis(&mut self, basis: Basis) -> Result<(), AppendError> {
        if !self.can_reach(basis) || self.saved_basis() >= Some(basis) {
            return Ok(());
        }
        self.check_open().map_err(AppendError::Offline)?;
        let made = if self.has_dir() { Ok(()) } else { self.make_dir() };
        made.and_then(|()| create(&*self.shared.disk, &self.dir, basis))
            .and_then(|()| self.replace_basis(Some(basis)))
            .map_err(|error| self.shared.to_append_error(&error))
    }

    /// Takes a file that recovery has found. A crash can leave more than one.
    pub(super) fn load_basis(&mut self, found: Basis) -> Result<(), DiskError> {
        if self.preserved.basis < Some(found) {
            self.replace_basis(Some(found))
        } else {
            self.shared.disk.unlink(&path(&self.dir, found))
        }
    }

    /// Deletes the previous file. If a crash brings it back, the log is at worst copied once more.
    pub(super) fn replace_basis(&mut self, basis: Option<Basis>) -> Result<(), DiskError> {
        self.preserved.version += 1;
        let old = std::mem::replace(&mut self.preserved.basis, basis);
        old.map_or(Ok(()), |old| pass_missing(self.shared.disk.unlink(&path(&self.dir, old))))
    }
}

pub(crate) fn create(disk: &dyn Disk, dir: &Path, basis: Basis) -> Result<(), DiskError> {
    pass_missing(disk.open(&path(dir, basis), Open::OrCreate).map(drop).and_then(|()| disk.sync_dir(dir)))
}

fn path(dir: &Path, (epoch, end): Basis) -> PathBuf {
    dir.join(format!("{BASIS_PREFIX}{end}-{epoch}"))
}
