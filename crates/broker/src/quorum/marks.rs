//! Files beside the metadata log that keep committed metadata safe from disks that have forgotten them.
//!
//! | file | says |
//! |---|---|
//! | `milena.recovering` | this voter may have forgotten, and [does not count yet](raft::Config::must_recover) |
//! | `milena.committed` | how far the log is committed, so that no leader can cut it there, also after a restart |
//! | `milena.refused` | this log must not [found a cluster](raft::Effect::ClusterExists), even if no server answers |
//!
//! Until the voter has read the whole log, `milena.recovering` is a snapshot with the voters that the formatter wrote,
//! if any.
//!
//! An old copy of a disk cannot know that it is old, and may elect a leader that lacks committed records. A node that
//! has them then stops, and keeps them. `milena.committed` is not synced: a lower offset is true as well. Apache Kafka
//! has none of them. If it runs on the directory, they may become outdated, and the voter may then wait for nodes that
//! are gone.

use std::{io::IoSlice, path::Path, sync::Arc};

use protocol::types::{LeaderEpoch, Offset, Timestamp};
use raft::{
    ControlState, Snapshot,
    format::{bootstrap_checkpoint, voters_checkpoint},
};
use storage::{
    DiskError,
    disk::{Disk, DiskFile, Open, read_file, replace_file},
};

use super::{Quorum, Replica};

const REFUSED_FILE: &str = "milena.refused";
const RECOVERING_FILE: &str = "milena.recovering";
pub(super) const COMMITTED_FILE: &str = "milena.committed";

/// Far more than the addresses of all voters take.
const RECOVERING_BYTES_MAX: u64 = 1 << 20;

/// An offset and an epoch. The file has them twice, the second time inverted, which reveals a torn write.
const MARK_BYTES: usize = 12;

/// The same as [`is_recovering`], but also tells `log` if it may be only partly read.
pub(super) fn was_recovering(disk: &dyn Disk, dir: &Path, log: &mut ControlState) -> Result<bool, DiskError> {
    let bytes = match read_file(disk, &dir.join(RECOVERING_FILE), RECOVERING_BYTES_MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.is_missing() => return Ok(false),
        Err(error) => return Err(error),
    };
    if !bytes.is_empty() && log.next_offset() > Offset::ZERO {
        log.on_partly_read(Snapshot::read(&bytes).ok().and_then(|snapshot| snapshot.voters));
    }
    Ok(true)
}

/// Whether the last start had to recover, and did not complete that.
pub(super) fn is_recovering(disk: &dyn Disk, dir: &Path) -> bool {
    disk.size(&dir.join(RECOVERING_FILE)).is_ok()
}

/// Says durably that this replica is recovering.
pub(super) fn begin_recovery(disk: &dyn Disk, dir: &Path, log: &ControlState, now: Timestamp) -> Result<(), DiskError> {
    let path = dir.join(RECOVERING_FILE);
    if log.next_offset() == Offset::ZERO && !disk.size(&path).is_ok_and(|size| size > 0) {
        // The formatter's own file goes when a snapshot of the leader arrives.
        let formatted = log.voters_offset().map(|_| voters_checkpoint(log.voters(), now));
        return replace_file(disk, &path, &formatted.unwrap_or_else(|| bootstrap_checkpoint([], now)));
    }
    disk.open(&path, Open::OrCreate)?.sync()?;
    disk.sync_dir(dir)
}

/// Says durably that this replica has recovered.
pub(super) fn end_recovery(disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
    disk.unlink(&dir.join(RECOVERING_FILE))?;
    disk.sync_dir(dir)
}

/// Whether an earlier start has found that the cluster which this log would found exists already.
pub(super) fn is_refused(disk: &dyn Disk, dir: &Path) -> bool {
    disk.size(&dir.join(REFUSED_FILE)).is_ok()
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
        let Some(epoch) = replica.raft.epoch_before(end) else { return };
        let file = replica.committed_file.as_ref().map(Arc::clone);
        let file = file.map_or_else(|| self.disk.open(&self.dir.join(COMMITTED_FILE), Open::OrCreate), Ok);
        if let Err(error) = file.and_then(|file| write_committed(&**replica.committed_file.insert(file), end, epoch)) {
            tracing::debug!(%error, "cannot write down how far the metadata log is committed");
        }
    }

    /// Keeps later starts from founding the cluster. If that fails, they ask again.
    pub(super) fn mark_refused(&self) {
        if let Err(error) = replace_file(&*self.disk, &self.dir.join(REFUSED_FILE), b"") {
            tracing::warn!(%error, "cannot write down that this cluster exists already");
        }
    }

    /// Lets the voters of the log count at the next start, too. If that fails, those with which it began do.
    pub(super) fn mark_wholly_read(&self) {
        let file = self.disk.open(&self.dir.join(RECOVERING_FILE), Open::Empty);
        if let Err(error) = file.and_then(|file| file.sync()) {
            tracing::warn!(%error, "cannot write down that this controller has read the whole metadata log");
        }
    }

    /// Lets this replica count at its next start, too. If that fails, the next start recovers again.
    pub(super) fn mark_recovered(&self) {
        tracing::info!("this controller knows all that the other voters know, and counts from now on");
        if let Err(error) = end_recovery(&*self.disk, &self.dir) {
            tracing::warn!(%error, "at its next start, this controller waits for all other voters again");
        }
    }
}
