//! Files beside the metadata log that keep committed metadata safe from disks that have forgotten them.
//!
//! | file | says |
//! |---|---|
//! | `milena.recovering` | this voter may have forgotten, and [does not count yet](raft::start) |
//! | `milena.committed` | how far the log is committed, so that no leader can cut it there, also after a restart |
//! | `milena.refused` | this log must not [found a cluster](raft::Effect::ClusterExists), even if no server responds |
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
    ControlState, LogEnd, Snapshot,
    format::{bootstrap_checkpoint, voters_checkpoint},
    start::Stored,
};
use storage::{
    DiskError,
    disk::{Disk, DiskFile, Open, replace_file, salvage_file, wait_in_shortage},
    files,
};

use super::{Quorum, Replica};

const LOG_TARGET: &str = "milena_broker::quorum::marks";

/// Far more than the addresses of all voters take.
const RECOVERING_BYTES_MAX: u64 = 1 << 20;

/// The most that is read of a file with a mark.
const MARK_BYTES_MAX: usize = 64;

/// Appends an inverted copy, which reveals a torn write or corruption.
pub(super) fn seal(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().copied().chain(bytes.iter().map(|byte| !byte)).collect()
}

pub(super) fn unseal(sealed: &[u8]) -> Option<&[u8]> {
    Some(&sealed[..sealed.len() / 2]).filter(|bytes| seal(bytes) == sealed)
}

pub(super) fn encode_end((epoch, offset): LogEnd) -> Vec<u8> {
    [&offset.0.to_be_bytes()[..], &epoch.0.to_be_bytes()].concat()
}

pub(super) fn decode_end(bytes: &[u8]) -> Option<LogEnd> {
    let (offset, epoch) = bytes.split_first_chunk()?;
    Some((LeaderEpoch(i32::from_be_bytes(epoch.try_into().ok()?)), Offset(i64::from_be_bytes(*offset))))
}

/// `None` if the file does not exist. Any other error does not show that.
fn optional<T>(result: Result<T, DiskError>) -> Result<Option<T>, DiskError> {
    match result {
        Err(error) if error.is_missing() => Ok(None),
        result => result.map(Some),
    }
}

/// Reads a file whose content the caller validates. Bad sectors thus count like any other corruption.
pub(super) fn read_optional(disk: &dyn Disk, path: &Path, bytes_max: u64) -> Result<Option<Vec<u8>>, DiskError> {
    optional(salvage_file(disk, path, bytes_max))
}

pub(super) fn exists(disk: &dyn Disk, dir: &Path, name: &str) -> Result<bool, DiskError> {
    Ok(optional(disk.size(&dir.join(name)))?.is_some())
}

/// Durably removes a file, if it exists.
pub(super) fn remove(disk: &dyn Disk, dir: &Path, name: &str) -> Result<(), DiskError> {
    let _waiting = wait_in_shortage();
    optional(disk.unlink(&dir.join(name)))?.map_or(Ok(()), |()| disk.sync_dir(dir))
}

pub(super) fn read_mark<T>(
    disk: &dyn Disk,
    path: &Path,
    parse: fn(&[u8]) -> Option<T>,
) -> Result<Stored<T>, DiskError> {
    let Some(file) = optional(disk.open(path, Open::ReadOnly))? else { return Ok(Stored::Absent) };
    let mut bytes = [0; MARK_BYTES_MAX];
    match file.read_at(0, &mut bytes) {
        Err(error) if error.is_bad_sector() => Ok(Stored::Corrupt),
        len => Ok(parse(&bytes[..len?]).map_or(Stored::Corrupt, Stored::Valid)),
    }
}

/// Whether the last start had to recover, and did not complete that. Also tells `log` if it may be only partly read.
pub(super) fn was_recovering(disk: &dyn Disk, dir: &Path, log: &mut ControlState) -> Result<bool, DiskError> {
    let Some(bytes) = read_optional(disk, &dir.join(files::RECOVERING), RECOVERING_BYTES_MAX)? else {
        return Ok(false);
    };
    if !bytes.is_empty() && log.next_offset() > Offset::ZERO {
        log.on_partly_read(Snapshot::read(&bytes).ok().and_then(|snapshot| snapshot.voters));
    }
    Ok(true)
}

/// Says durably that this replica is recovering. `new_log` is its log, if that has never had records.
pub(super) fn begin_recovery(
    disk: &dyn Disk,
    dir: &Path,
    new_log: Option<&ControlState>,
    now: Timestamp,
) -> Result<(), DiskError> {
    let path = dir.join(files::RECOVERING);
    if let Some(log) = new_log
        && optional(disk.size(&path))?.is_none_or(|size| size == 0)
    {
        // The formatter's own file goes when a snapshot of the leader arrives.
        let formatted = log.voters_offset().map(|_| voters_checkpoint(log.voters(), now));
        return replace_file(disk, &path, &formatted.unwrap_or_else(|| bootstrap_checkpoint([], now)));
    }
    disk.open(&path, Open::OrCreate)?.sync()?;
    disk.sync_dir(dir)
}

/// The last high watermark that was written, with the epoch of the record before it.
pub(super) fn read_committed(disk: &dyn Disk, dir: &Path) -> Result<Stored<LogEnd>, DiskError> {
    read_mark(disk, &dir.join(files::COMMITTED), |bytes| decode_end(unseal(bytes)?))
}

fn write_committed(file: &dyn DiskFile, end: Offset, epoch: LeaderEpoch) -> Result<(), DiskError> {
    file.write_at(0, &mut [IoSlice::new(&seal(&encode_end((epoch, end))))])
}

impl Quorum {
    /// Writes down the high watermark. If that fails, for example on a full disk, the last one stays.
    pub(super) fn mark_committed(&self, replica: &mut Replica) {
        if replica.raft.repair_until().is_some() {
            // The file still says how many of the lost records were committed.
            return;
        }
        // An offset above the sync mark tells a start that an earlier release has run.
        let end = replica.high_watermark.min(replica.marked);
        let Some(epoch) = replica.raft.epoch_before(end) else { return };
        let file = replica.committed_file.as_ref().map(Arc::clone);
        let file = file.map_or_else(|| self.disk.open(&self.dir.join(files::COMMITTED), Open::OrCreate), Ok);
        if let Err(error) = file.and_then(|file| write_committed(&**replica.committed_file.insert(file), end, epoch)) {
            tracing::debug!(target: LOG_TARGET, %error, "cannot save the metadata log's committed offset");
        }
    }

    /// Keeps later starts from founding the cluster. If that fails, they ask again.
    pub(super) fn mark_refused(&self) {
        if let Err(error) = replace_file(&*self.disk, &self.dir.join(files::REFUSED), b"") {
            tracing::warn!(target: LOG_TARGET, %error, "cannot record that this cluster already exists");
        }
    }

    /// Lets the voters of the log count at the next start, too. If that fails, those with which it began do.
    pub(super) fn mark_wholly_read(&self) {
        let file = self.disk.open(&self.dir.join(files::RECOVERING), Open::Empty);
        if let Err(error) = file.and_then(|file| file.sync()) {
            tracing::warn!(
                target: LOG_TARGET, %error,
                "cannot record that this controller has read the whole metadata log"
            );
        }
    }

    /// Deletes the salvage. If that fails, the next start does it.
    pub(super) fn mark_repaired(&self) {
        protocol::mark!("quorum.repairs-from-leader");
        tracing::info!(target: LOG_TARGET, "repaired the metadata log");
        self.mark_committed(&mut self.replica.lock());
        if let Err(error) = remove(&*self.disk, &self.dir, files::SALVAGE) {
            tracing::warn!(target: LOG_TARGET, %error, "cannot delete the corrupt part of the metadata log");
        }
    }

    /// Lets this replica count at its next start, too. If that fails, the next start recovers again.
    pub(super) fn mark_recovered(&self) {
        protocol::mark!("quorum.votes-again");
        tracing::info!(target: LOG_TARGET, "this controller caught up with the other voters and can now vote");
        if let Err(error) = remove(&*self.disk, &self.dir, files::RECOVERING) {
            tracing::warn!(
                target: LOG_TARGET, %error,
                "this controller will wait for all other voters again at its next startup"
            );
        }
    }
}
