//! Two files beside the metadata log that keep committed metadata safe from disks that have forgotten them.
//!
//! | file | says |
//! |---|---|
//! | `milena.recovering` | this disk was empty, and its voter [does not count yet](raft::Config::must_recover) |
//! | `milena.committed` | how far the log is committed, so that no leader can cut it there, also after a restart |
//!
//! An old copy of a disk cannot know that it is old, and may elect a leader that lacks committed records. A node that
//! has them then stops, and keeps them. `milena.committed` is not synced: a lower offset is true as well. Apache Kafka
//! has neither file. If it runs on the directory, they may become outdated, but only toward more caution.

use std::{io::IoSlice, path::Path, sync::Arc};

use protocol::types::{LeaderEpoch, Offset};
use storage::{
    DiskError,
    disk::{Disk, DiskFile, Open, read_file},
};

use super::{Quorum, Replica};

const RECOVERING_FILE: &str = "milena.recovering";
const COMMITTED_FILE: &str = "milena.committed";

/// An offset and an epoch. The file has them twice, the second time inverted, which reveals a torn write.
const MARK_BYTES: usize = 12;

/// Whether the last start had to recover, and did not complete that.
pub(super) fn was_recovering(disk: &dyn Disk, dir: &Path) -> Result<bool, DiskError> {
    match disk.size(&dir.join(RECOVERING_FILE)) {
        Ok(_) => Ok(true),
        Err(error) if error.is_missing() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Says durably whether this replica is recovering.
pub(super) fn set_recovering(disk: &dyn Disk, dir: &Path, is_recovering: bool) -> Result<(), DiskError> {
    let path = dir.join(RECOVERING_FILE);
    match is_recovering {
        true => disk.open(&path, Open::OrCreate)?.sync()?,
        false => disk.unlink(&path)?,
    }
    disk.sync_dir(dir)
}

/// The last high watermark that was written, and the epoch of the record before it.
pub(super) fn read_committed(disk: &dyn Disk, dir: &Path) -> Option<(Offset, LeaderEpoch)> {
    let bytes = read_file(disk, &dir.join(COMMITTED_FILE), 2 * MARK_BYTES as u64).ok()?;
    let (mark, inverted) = bytes.split_at_checked(MARK_BYTES)?;
    let (end, epoch) = mark.split_first_chunk()?;
    let found = (Offset(i64::from_be_bytes(*end)), LeaderEpoch(i32::from_be_bytes(epoch.try_into().ok()?)));
    mark.iter().map(|byte| !byte).eq(inverted.iter().copied()).then_some(found)
}

fn write_committed(file: &dyn DiskFile, end: Offset, epoch: LeaderEpoch) -> Result<(), DiskError> {
    let mark = [&end.0.to_be_bytes()[..], &epoch.0.to_be_bytes()].concat();
    let inverted = mark.iter().map(|byte| !byte).collect::<Vec<_>>();
    file.write_at(0, &mut [IoSlice::new(&mark), IoSlice::new(&inverted)])
}

impl Quorum {
    /// Writes down the high watermark. If that fails, for example on a full disk, the last one stays.
    pub(super) fn mark_committed(&self, replica: &mut Replica) {
        let end = replica.high_watermark;
        // The only voter follows nobody.
        let is_alone = replica.raft.voters().is_only_voter(replica.raft.local());
        let Some(epoch) = replica.raft.epoch_before(end).filter(|_| !is_alone) else { return };
        let file = replica.committed_file.as_ref().map(Arc::clone);
        let file = file.map_or_else(|| self.disk.open(&self.dir.join(COMMITTED_FILE), Open::OrCreate), Ok);
        if let Err(error) = file.and_then(|file| write_committed(&**replica.committed_file.insert(file), end, epoch)) {
            tracing::debug!(%error, "cannot write down how far the metadata log is committed");
        }
    }

    /// Lets this replica count at its next start, too. If that fails, the next start recovers again.
    pub(super) fn mark_recovered(&self) {
        tracing::info!("this controller knows all that the other voters know, and counts from now on");
        if let Err(error) = set_recovering(&*self.disk, &self.dir, false) {
            tracing::warn!(%error, "at its next start, this controller waits for all other voters again");
        }
    }
}
