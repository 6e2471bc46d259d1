//! Snapshots of the metadata, so that a start need not replay the whole log. Writes them when they are due, and removes
//! old ones.
//!
//! A snapshot is written under a temporary name, synced, and renamed. The log may begin only where a snapshot ends.
//! `metadata.max.retention.bytes` and `.ms` decide when older records and snapshots are removed.
//!
//! Source: Kafka `SnapshotGenerator`, `KafkaRaftLog.maybeClean`; KIP-630.

use metadata::Image;
use protocol::{
    bugs,
    types::{Now, Offset},
};
use raft::{Input, Snapshot, SnapshotId, SnapshotWriter, snapshot::SnapshotFile};
use server_common::{Cause, FailureTracker, MetadataCache, Operation};
use storage::disk::{DiskError, salvage_file, wait_in_shortage, write_file};

use super::{AppendFailed, Quorum, reads::Corruption};

const LOG_TARGET: &str = "milena_broker::quorum::snapshots";

/// How long to wait before retrying a failed snapshot.
const RETRY_MS: u64 = 10_000;

impl Quorum {
    /// Writes a snapshot of the published metadata if one is due, and removes what is covered and old.
    pub fn snapshot_if_wanted(&self, metadata_cache: &MetadataCache, failures: &FailureTracker, now: Now) {
        let is_due = {
            let replica = self.replica.lock();
            replica.snapshot_wanted && replica.snapshot_retry_at.is_none_or(|at| at <= now.mono)
        };
        if !is_due {
            return;
        }
        // Nobody waits for a snapshot, and the next one may not be due for long.
        let _waiting = wait_in_shortage();
        let result = self.snapshot(metadata_cache, now);
        match result
            .inspect_err(|error| tracing::error!(target: LOG_TARGET, %error, "cannot write a metadata snapshot"))
        {
            Err(error) if !error.is_full() => {
                failures.record_failure(Operation::WriteMetadataSnapshot, Cause::storage(&error), now.mono);
                // Without a retry, the failure would be reported long after its cause is fixed.
                let mut replica = self.replica.lock();
                (replica.snapshot_wanted, replica.snapshot_retry_at) = (true, Some(now.mono.plus_ms(RETRY_MS)));
            }
            _ => failures.clear(&Operation::WriteMetadataSnapshot),
        }
    }

    fn snapshot(&self, metadata_cache: &MetadataCache, now: Now) -> Result<(), DiskError> {
        let (mark, image) = metadata_cache.latest();
        let writer = {
            let mut replica = self.replica.lock();
            // The published metadata may still be from an earlier epoch.
            let Ok(writer) = replica.raft.snapshot(mark.end, mark.appended_at, now) else { return Ok(()) };
            replica.snapshot_wanted = false;
            writer
        };
        let id = writer.id();
        let Some(bytes) = Self::encode_snapshot(writer, &image) else { return Ok(()) };
        self.write_snapshot(id, &bytes)?;
        self.step(&mut self.exchange.lock(), Input::Snapshotted { id }, now);
        self.clean(now)
    }

    /// The content of the snapshot file. Logs the reason if there is none.
    pub(super) fn encode_snapshot(mut writer: SnapshotWriter, image: &Image) -> Option<Vec<u8>> {
        let level = image.metadata_version();
        for record in image.to_records() {
            let value = record.encode(level);
            let value = value.inspect_err(|error| {
                tracing::error!(target: LOG_TARGET, %error, "cannot create a metadata snapshot");
            });
            writer.append(value.ok()?);
        }
        Some(writer.finish())
    }

    pub(super) fn write_snapshot(&self, id: SnapshotId, bytes: &[u8]) -> Result<(), DiskError> {
        let (path, part) = (self.dir.join(id.file_name()), self.dir.join(id.part_name()));
        if self.disk.space(&self.dir)?.0 < bytes.len() as u64 {
            // It would take the last byte from commits, and be useless.
            return Err(DiskError::new("write", &part, std::io::ErrorKind::StorageFull));
        }
        if let Err(error) = write_file(&*self.disk, &part, bytes).and_then(|file| file.sync()) {
            // Part of a snapshot is useless, and takes space.
            self.disk.unlink(&part).ok();
            return Err(error);
        }
        self.disk.rename(&part, &path)?;
        self.disk.sync_dir(&self.dir)?;
        protocol::mark!("quorum.writes-snapshot");
        tracing::info!(target: LOG_TARGET, file = %path.display(), bytes = bytes.len(), "wrote a metadata snapshot");
        Ok(())
    }

    /// Removes old snapshots, and the log before them, as far as retention allows.
    fn clean(&self, now: Now) -> Result<(), DiskError> {
        loop {
            let mut snapshots = Vec::new();
            for entry in self.disk.list(&self.dir)? {
                let Some(id) = SnapshotId::from_file_name(&entry.name) else { continue };
                let bytes = salvage_file(&*self.disk, &self.dir.join(&entry.name), u64::MAX)?;
                let Ok(snapshot) = Snapshot::read(&bytes) else {
                    // The rewrite removes all old files.
                    self.note_failure(&mut self.replica.lock(), &Corruption::Snapshot(id).into());
                    return Ok(());
                };
                let last_contained_log_timestamp = snapshot.last_contained_log_timestamp;
                snapshots.push(SnapshotFile { id, bytes: bytes.len() as u64, last_contained_log_timestamp });
            }
            snapshots.sort_by_key(|snapshot| snapshot.id);
            let log_bytes = self.replica.lock().log.size();
            let Some(start) = self.retention.next_start(&snapshots, log_bytes, now.wall) else { return Ok(()) };
            for old in snapshots.iter().filter(|snapshot| snapshot.id < start) {
                self.disk.unlink(&self.dir.join(old.id.file_name()))?;
            }
            let behind = i64::from(bugs::on("metadata-log-begins-behind-snapshot"));
            if let Err(error) = self.advance_start(start.end_offset.plus(behind), now) {
                self.failed(error);
                return Ok(());
            }
        }
    }

    fn advance_start(&self, start: Offset, now: Now) -> Result<(), AppendFailed> {
        let mut exchange = self.exchange.lock();
        let retired = {
            let replica = &mut *self.replica.lock();
            replica.log.advance_start(start).map_err(|error| AppendFailed::broken(&error))?;
            match replica.log.retire_segments(now.wall, replica.high_watermark) {
                Err(storage::AppendError::DiskFull) => None,
                retired => retired.map_err(|error| AppendFailed::broken(&error))?,
            }
        };
        self.step(&mut exchange, Input::Cleaned { start }, now);
        drop(exchange);
        if let Some(retired) = retired {
            // Remove the files at once: a response that still needs them keeps them open.
            retired.rename().and_then(|()| retired.remove()).map_err(|error| AppendFailed::broken(&error))?;
        }
        Ok(())
    }
}
