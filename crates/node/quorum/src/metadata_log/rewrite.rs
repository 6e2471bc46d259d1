//! Repairs the files of a running node from memory, as [`Raft::begin_rewrite`](raft::Raft::begin_rewrite) decides.
//!
//! A crash at any point loses nothing that was still intact:
//!
//! 1. The marks and `quorum-state` are restored, so that a start knows what the log should contain.
//! 2. The metadata image becomes a snapshot.
//! 3. The batches after the snapshot are saved in `milena.salvage`, from which a start would append them.
//! 4. The log restarts at the snapshot with these batches. Then the salvage and all older snapshots are deleted.

use protocol::types::{Monotonic, Now, Offset};
use raft::{Input, QUORUM_STATE_FILE, Rewrite, SnapshotId};
use server_common::{Cause, FailureTracker, MetadataCache, Operation};
use storage::{
    DiskError,
    disk::{replace_file, wait_in_shortage},
    files,
    log_dir::{make_dirs, read_meta_properties},
};

use super::{
    AppendFailed, Quorum, Replica,
    load::list_snapshots,
    marks,
    reads::{Corruption, ReadFailure},
};

const LOG_TARGET: &str = "milena_broker::quorum::rewrite";

/// The interval of the periodic check, and of further attempts at a repair.
const CHECK_MS: u64 = 5000;

/// Why a repair has to be attempted again.
#[derive(Debug, thiserror::Error)]
enum Postponed {
    #[error("this node is still fetching or applying metadata")]
    NotInMemory,
    #[error("meta.properties is missing or belongs to another log directory")]
    OtherDirectory,
    #[error("the disk is full")]
    NoRoom,
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl Quorum {
    /// Starts a repair if a read has found corruption.
    pub(super) fn note_failure(&self, replica: &mut Replica, failure: &ReadFailure) {
        if let (ReadFailure::Corrupt(corruption), None) = (failure, replica.corruption) {
            let dir = self.dir.display();
            tracing::error!(
                target: LOG_TARGET, %dir, %corruption,
                "found corrupt metadata; rewriting it from memory. Check this disk"
            );
            (replica.corruption, replica.is_rewrite_due) = (Some(*corruption), true);
            self.snapshots.notify_one();
        }
    }

    /// Whether corruption was found and is not repaired yet.
    #[must_use]
    pub fn is_corrupt(&self) -> bool {
        self.replica.lock().corruption.is_some()
    }

    /// Frees the batches that are published, unless a rewrite may need them.
    pub fn note_published(&self, offset: Offset) {
        let mut replica = self.replica.lock();
        if replica.corruption.is_none() {
            replica.raft.note_applied(offset);
        }
    }

    /// Checks the files and repairs them, if either is due. Returns when to call again.
    pub fn repair_if_due(&self, metadata_cache: &MetadataCache, failures: &FailureTracker, now: Now) -> Monotonic {
        let later = now.mono.plus_ms(CHECK_MS);
        let due = *self.checked.lock().due.get_or_insert(later);
        if now.mono < due && !self.replica.lock().is_rewrite_due {
            return due;
        }
        self.checked.lock().due = Some(later);
        self.repair(metadata_cache, failures, now);
        later
    }

    /// Checks the files now, and repairs whatever is known to be corrupt. Only one thread at a time may call this.
    pub fn repair(&self, metadata_cache: &MetadataCache, failures: &FailureTracker, now: Now) {
        if self.trouble().is_some() || !self.replica.lock().log.is_usable() {
            return;
        }
        self.check_files(&mut self.checked.lock());
        let corruption = {
            let mut replica = self.replica.lock();
            replica.is_rewrite_due = false;
            replica.corruption
        };
        let is_election_corrupt = self.is_election_corrupt();
        if corruption.is_none() && !is_election_corrupt {
            return;
        }
        let _waiting = wait_in_shortage();
        let repaired = self.restore_small_files(is_election_corrupt, now);
        match repaired.and_then(|()| corruption.map_or(Ok(()), |found| self.rewrite(found, metadata_cache, now))) {
            Ok(()) => failures.clear(&Operation::WriteMetadataSnapshot),
            Err(reason) => {
                tracing::error!(
                    target: LOG_TARGET, %reason,
                    "cannot repair the metadata log yet; keep this node running"
                );
                let cause = Cause::storage(&format!("cannot repair corrupt metadata: {reason}"));
                failures.record_failure(Operation::WriteMetadataSnapshot, cause, now.mono);
            }
        }
    }

    fn restore_small_files(&self, is_election_corrupt: bool, now: Now) -> Result<(), Postponed> {
        let disk = &*self.disk;
        // The volume may have been unmounted, or replaced by another one.
        let meta = self.dir.parent().and_then(|root| read_meta_properties(disk, root).ok()?);
        let own = self.replica.lock().raft.local().directory_id_or_zero();
        if meta.is_none_or(|meta| meta.directory_id.unwrap_or_default() != own) {
            return Err(Postponed::OtherDirectory);
        }
        let exchange = &mut *self.exchange.lock();
        make_dirs(disk, &self.dir)?;
        if self.awaited_voters().is_some() {
            marks::begin_recovery(disk, &self.dir, None, now.wall)?;
        }
        exchange.sync_mark.rewrite(disk)?;
        {
            let replica = &mut *self.replica.lock();
            replica.committed_file = None;
            self.mark_committed(replica);
        }
        if let Some(text) = exchange.election.as_ref().filter(|_| is_election_corrupt) {
            let path = self.dir.join(QUORUM_STATE_FILE);
            self.with_reserve(|| replace_file(disk, &path, text))?;
            tracing::error!(
                target: LOG_TARGET, file = %path.display(),
                "rewrote a corrupt or missing file from memory. Check this disk"
            );
        }
        Ok(())
    }

    fn rewrite(&self, corruption: Corruption, metadata_cache: &MetadataCache, now: Now) -> Result<(), Postponed> {
        let (mark, image) = metadata_cache.latest();
        let plan = self.replica.lock().raft.begin_rewrite(mark.end, mark.appended_at, now);
        let snapshot = match plan {
            Rewrite::FromSnapshot(writer) => {
                let id = writer.id();
                // Another node may be downloading it, and must not get parts of two versions.
                if !self.is_snapshot_intact(id) {
                    let bytes = Self::encode_snapshot(writer, &image).ok_or(Postponed::NotInMemory)?;
                    self.with_reserve(|| self.write_snapshot(id, &bytes))?;
                }
                self.step(&mut self.exchange.lock(), Input::Snapshotted { id }, now);
                Some(id)
            }
            Rewrite::FromStart if !matches!(corruption, Corruption::Snapshot(_)) => None,
            Rewrite::FromStart | Rewrite::NotYet => return Err(Postponed::NotInMemory),
        };
        if let Err(error) = self.restart_log(mark.end, now)? {
            self.failed(error);
            return Ok(());
        }
        for old in list_snapshots(&*self.disk, &self.dir)?.into_iter().filter(|old| Some(*old) < snapshot) {
            self.disk.unlink(&self.dir.join(old.file_name()))?;
        }
        self.disk.sync_dir(&self.dir)?;
        self.replica.lock().corruption = None;
        protocol::mark!("quorum.repairs-from-memory");
        tracing::info!(target: LOG_TARGET, log_start = %mark.end, "repaired the metadata log");
        Ok(())
    }

    fn is_snapshot_intact(&self, id: SnapshotId) -> bool {
        self.read_snapshot_part(id, 0, u32::MAX).is_ok()
    }

    /// The inner error means that the log was left incomplete, so the node has to stop.
    fn restart_log(&self, start: Offset, now: Now) -> Result<Result<(), AppendFailed>, Postponed> {
        let exchange = &mut *self.exchange.lock();
        let mut replica = self.replica.lock();
        let batches = replica.raft.rewritten_log(start).ok_or(Postponed::NotInMemory)?.concat();
        if !replica.log.has_room_to_cut(2 * batches.len() as u64) {
            return Err(Postponed::NoRoom);
        }
        if !batches.is_empty()
            && let Err(error) = replace_file(&*self.disk, &self.dir.join(files::SALVAGE), &batches)
        {
            // A salvage that stayed behind could bring back batches that are truncated later.
            return match marks::remove(&*self.disk, &self.dir, files::SALVAGE) {
                Ok(()) => Err(error.into()),
                Err(error) => Ok(Err(AppendFailed::broken(&error))),
            };
        }
        let mut restart = || -> Result<Offset, Box<dyn std::error::Error>> {
            replica.log.truncate_fully(start, now.wall)?;
            if !batches.is_empty() {
                replica.log.append_as_follower(&batches, now.wall)?;
            }
            replica.log.sync_only_records()?;
            marks::remove(&*self.disk, &self.dir, files::SALVAGE)?;
            Ok(replica.log.end())
        };
        let restarted = restart().map_err(|error| AppendFailed::broken(&error));
        drop(replica);
        // The restart has canceled any running sync, so nothing else would report these records as synced.
        Ok(restarted.and_then(|next| {
            self.step(exchange, Input::Cleaned { start }, now);
            self.mark_synced(exchange, next)?;
            self.step(exchange, Input::Synced { next }, now);
            Ok(())
        }))
    }
}
