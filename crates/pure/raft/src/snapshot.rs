//! Checkpoints of the metadata log: a file that replaces the whole log below an offset.
//!
//! ```text
//! 00000000000000004711-0000000003.checkpoint        end offset (exclusive) and epoch of the last record it covers
//!
//! ├─ control batch ────────────────────────────┼─ data batch ─┼─ data batch ─┼─ … ─┼─ control batch ─┤
//! │ SnapshotHeader [KRaftVersion] [KRaftVoters]│ ≤ 1024 records each           │     │ SnapshotFooter  │
//! ```
//!
//! The offsets inside start at 0 and have no meaning. Every batch has the leader epoch of the file. A file without a
//! footer is truncated. A snapshot is first written as `….checkpoint.part`, synced and then renamed, so a file with its
//! final name is complete.
//!
//! [`Retention`] decides which old ones can be deleted.
//!
//! Source: Kafka `RecordsSnapshotWriter`, `RecordsSnapshotReader`, `Snapshots`, `KafkaRaftLog.maybeClean`; KIP-630.

use protocol::{
    records::{BatchError, CompressionType, RecordBatch, next_batch},
    types::{LeaderEpoch, Offset, Timestamp},
};

use crate::{
    batches::{self, ControlRecord, Place},
    raft::BATCH_BYTES_MAX,
    voters::VoterSet,
};

/// The most records that Kafka puts into a batch of a snapshot.
const BATCH_RECORDS_MAX: usize = 1024;

/// Identifies a snapshot: its end, and the epoch of the record before that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    /// The offset after the last record that it covers.
    pub end_offset: Offset,
    /// The epoch of that record.
    pub epoch: LeaderEpoch,
}

impl SnapshotId {
    /// The formatter's snapshot, which covers nothing. It is never replicated; the first leader writes its content to
    /// the log.
    pub const BOOTSTRAP: Self = Self { end_offset: Offset::ZERO, epoch: LeaderEpoch(0) };

    /// The name of the file in the directory of the log.
    #[must_use]
    pub fn file_name(&self) -> String {
        format!("{:020}-{:010}.checkpoint", self.end_offset, self.epoch)
    }

    /// The name of the file while it is written.
    #[must_use]
    pub fn part_name(&self) -> String {
        format!("{}.part", self.file_name())
    }

    /// Whether `bytes` are an intact batch of this snapshot. The last one must be the footer.
    #[must_use]
    pub fn owns_batch(&self, bytes: &[u8], is_last: bool) -> bool {
        let Ok(Some((batch, []))) = next_batch(bytes) else { return false };
        let is_footer = |(_, record): &(Offset, ControlRecord)| *record == ControlRecord::SnapshotFooter;
        batch.partition_leader_epoch == self.epoch
            && batch.crc_is_valid()
            && (!is_last || batches::control_records(&batch).is_ok_and(|records| records.iter().any(is_footer)))
    }

    /// The snapshot with this file name; `None` if it is not a snapshot, or is incomplete or marked for deletion
    /// ([`is_leftover`]).
    #[must_use]
    pub fn from_file_name(name: &str) -> Option<Self> {
        let (offset, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
        let digits = |text: &str, length| text.len() == length && text.bytes().all(|b| b.is_ascii_digit());
        if !digits(offset, 20) || !digits(epoch, 10) {
            return None;
        }
        Some(Self { end_offset: Offset(offset.parse().ok()?), epoch: LeaderEpoch(epoch.parse().ok()?) })
    }
}

/// Whether this is the name of an unfinished snapshot, or of one marked for deletion. The next start can delete it.
#[must_use]
pub fn is_leftover(name: &str) -> bool {
    name.ends_with(".checkpoint.part") || name.ends_with(".checkpoint.deleted")
}

/// Builds a snapshot. The order of the records only has to allow a replay.
#[derive(Debug)]
pub struct SnapshotWriter {
    id: SnapshotId,
    timestamp: Timestamp,
    next_offset: Offset,
    bytes: Vec<u8>,
    pending: Vec<Vec<u8>>,
    pending_bytes: usize,
}

impl SnapshotWriter {
    pub(crate) fn new(
        id: SnapshotId,
        last_contained_log_timestamp: Timestamp,
        kraft_version: i16,
        voters: Option<&VoterSet>,
        timestamp: Timestamp,
    ) -> Self {
        let mut records = vec![ControlRecord::SnapshotHeader { last_contained_log_timestamp }];
        if kraft_version >= 1 {
            records.push(ControlRecord::KRaftVersion(kraft_version));
            records.extend(voters.cloned().map(ControlRecord::KRaftVoters));
        }
        let mut writer =
            Self { id, timestamp, next_offset: Offset::ZERO, bytes: Vec::new(), pending: Vec::new(), pending_bytes: 0 };
        writer.bytes = batches::control_batch(writer.place(), &records);
        writer.next_offset = Offset(records.len() as i64);
        writer
    }

    /// The id of the snapshot.
    #[must_use]
    pub fn id(&self) -> SnapshotId {
        self.id
    }

    /// Appends a metadata record, framed as in the log.
    pub fn append(&mut self, value: Vec<u8>) {
        if self.pending.len() == BATCH_RECORDS_MAX || self.pending_bytes + value.len() > BATCH_BYTES_MAX / 2 {
            self.flush();
        }
        self.pending_bytes += value.len();
        self.pending.push(value);
    }

    /// The content of the file.
    #[must_use]
    pub fn finish(mut self) -> Vec<u8> {
        self.flush();
        let footer = batches::control_batch(self.place(), &[ControlRecord::SnapshotFooter]);
        self.bytes.extend(footer);
        self.bytes
    }

    fn flush(&mut self) {
        if !self.pending.is_empty() {
            self.bytes.extend(batches::data_batch(self.place(), &self.pending));
            self.next_offset = self.next_offset.plus(self.pending.len() as i64);
            self.pending.clear();
            self.pending_bytes = 0;
        }
    }

    fn place(&self) -> Place {
        Place { base_offset: self.next_offset, epoch: self.id.epoch, timestamp: self.timestamp }
    }
}

/// A complete and valid snapshot.
#[derive(Clone, Debug)]
pub struct Snapshot<'a> {
    bytes: &'a [u8],
    /// The timestamp of the last batch that it covers.
    pub last_contained_log_timestamp: Timestamp,
    /// The level of `kraft.version`, if it has one.
    pub kraft_version: Option<i16>,
    /// The voters, if it has any.
    pub voters: Option<VoterSet>,
}

impl<'a> Snapshot<'a> {
    /// Parses a checkpoint file or `bootstrap.checkpoint`.
    ///
    /// # Errors
    /// Anything except complete batches with valid checksums: a header first, a footer last, and non-null values in
    /// between.
    pub fn read(bytes: &'a [u8]) -> Result<Self, SnapshotError> {
        let mut snapshot =
            Self { bytes, last_contained_log_timestamp: Timestamp::NONE, kraft_version: None, voters: None };
        let (mut begun, mut ended) = (false, false);
        let mut rest = bytes;
        while let Some((batch, behind)) = next_batch(rest).map_err(SnapshotError::Batch)? {
            let at = bytes.len() - rest.len();
            rest = behind;
            let error = |reason: String| SnapshotError::Content { at, reason };
            if ended {
                return Err(error("the snapshot has ended".to_owned()));
            }
            if !batch.crc_is_valid() {
                return Err(error("checksum mismatch".to_owned()));
            }
            for (_, record) in batches::control_records(&batch).map_err(|e| error(e.to_string()))? {
                match record {
                    ControlRecord::SnapshotHeader { last_contained_log_timestamp } if !begun => {
                        snapshot.last_contained_log_timestamp = last_contained_log_timestamp;
                        begun = true;
                    }
                    ControlRecord::SnapshotFooter if begun => ended = true,
                    ControlRecord::KRaftVersion(level) if begun => snapshot.kraft_version = Some(level),
                    ControlRecord::KRaftVoters(voters) if begun => snapshot.voters = Some(voters),
                    _ => return Err(error("unexpected control record".to_owned())),
                }
            }
            if !begun {
                return Err(SnapshotError::NoHeader);
            }
            check_values(&batch).map_err(error)?;
        }
        if begun && ended { Ok(snapshot) } else { Err(SnapshotError::NoFooter) }
    }

    /// The metadata records in order, framed as in the log.
    pub fn records(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let mut rest = self.bytes;
        let batches = std::iter::from_fn(move || {
            let (batch, behind) = next_batch(rest).expect("checked when the snapshot was read")?;
            rest = behind;
            Some(batch)
        });
        let data = batches.filter(|batch| !batch.attributes.is_control());
        data.flat_map(|batch| {
            let records = batch.records(batch.body());
            records.map(|record| record.ok().and_then(|record| record.value).expect("checked when it was read"))
        })
    }
}

fn check_values(batch: &RecordBatch<'_>) -> Result<(), String> {
    if batch.attributes.is_control() {
        return Ok(());
    }
    if batch.attributes.compression() != Some(CompressionType::None) {
        return Err("the records are compressed".to_owned());
    }
    for record in batch.records(batch.body()) {
        if record.map_err(|e| e.to_string())?.value.is_none() {
            return Err("a record is null".to_owned());
        }
    }
    Ok(())
}

/// Why a checkpoint file is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// Something is not a batch, or the last one is truncated.
    #[error("{0}")]
    Batch(BatchError),
    /// A batch is invalid.
    #[error("the batch at byte {at}: {reason}")]
    Content {
        /// The position of the batch in bytes.
        at: usize,
        /// What is wrong.
        reason: String,
    },
    /// It does not begin with a SnapshotHeader.
    #[error("the snapshot does not begin with a header")]
    NoHeader,
    /// It does not end with a SnapshotFooter, so it is truncated.
    #[error("the snapshot is truncated: it has no footer")]
    NoFooter,
}

/// How long to keep old snapshots, and the log before them. The latest snapshot is always kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// `metadata.max.retention.bytes`, for the log and snapshots together; negative means forever.
    pub bytes: i64,
    /// `metadata.max.retention.ms`, based on the last batch that a snapshot covers; negative means forever.
    pub ms: i64,
}

/// A snapshot on disk, for [`Retention`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotFile {
    /// Its id.
    pub id: SnapshotId,
    /// Its size.
    pub bytes: u64,
    /// From its header.
    pub last_contained_log_timestamp: Timestamp,
}

impl Retention {
    /// The snapshot at which the log can start now, so that all earlier snapshots, and the segments that end at or
    /// before its end offset, can be deleted. `None` if nothing can be deleted.
    ///
    /// This only advances from the oldest snapshot to the next one, because the resulting size of the log is not known
    /// here. After the deletion, call it again. `snapshots` must be in ascending order.
    #[must_use]
    pub fn next_start(&self, snapshots: &[SnapshotFile], log_bytes: u64, now: Timestamp) -> Option<SnapshotId> {
        let [oldest, next, ..] = snapshots else { return None };
        let total = log_bytes + snapshots.iter().map(|snapshot| snapshot.bytes).sum::<u64>();
        let too_much = u64::try_from(self.bytes).is_ok_and(|bytes| total > bytes);
        let age = now.0.saturating_sub(oldest.last_contained_log_timestamp.0);
        let too_old = self.ms >= 0 && age > self.ms;
        (too_much || too_old).then_some(next.id)
    }
}

#[cfg(test)]
mod tests;
