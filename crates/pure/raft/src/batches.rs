//! The batches of the metadata log and its snapshots, with their control records.
//!
//! They are never compressed, have no producer, and every record has the time at which the batch was created.

use std::ops::Range;

use protocol::{
    DecodeError, Encode,
    codec::{self, Message},
    records::{
        BatchBuilder, Compression, CompressionType, ControlRecordType, RecordBatch, RecordError, batch::HEADER_SIZE,
    },
    stored::control::{
        KRaftVersionRecord, LeaderChangeMessage, LeaderChangeVoter, SnapshotFooterRecord, SnapshotHeaderRecord,
        VotersRecord,
    },
    types::{BrokerId, LeaderEpoch, Offset, Timestamp, Uuid},
};

use crate::{raft::BATCH_BYTES_MAX, voters::VoterSet};

/// The position and time of a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place {
    pub(crate) base_offset: Offset,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) timestamp: Timestamp,
}

impl Place {
    fn builder(self) -> BatchBuilder {
        BatchBuilder::new(Compression::NONE).base_offset(self.base_offset).leader_epoch(self.epoch)
    }
}

/// The quorum's own records. All have version 0, as in Kafka 4.3.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ControlRecord {
    LeaderChange { leader: BrokerId, voters: Vec<BrokerId>, granting: Vec<BrokerId> },
    SnapshotHeader { last_contained_log_timestamp: Timestamp },
    SnapshotFooter,
    KRaftVersion(i16),
    KRaftVoters(VoterSet),
}

impl ControlRecord {
    fn kind(&self) -> ControlRecordType {
        match self {
            Self::LeaderChange { .. } => ControlRecordType::LeaderChange,
            Self::SnapshotHeader { .. } => ControlRecordType::SnapshotHeader,
            Self::SnapshotFooter => ControlRecordType::SnapshotFooter,
            Self::KRaftVersion(_) => ControlRecordType::KRaftVersion,
            Self::KRaftVoters(_) => ControlRecordType::KRaftVoters,
        }
    }

    fn value(&self) -> Vec<u8> {
        fn bytes<M: Message + Encode>(message: &M) -> Vec<u8> {
            codec::to_bytes(message, 0).expect("names of listeners and hosts were short when they were configured")
        }
        match self {
            Self::LeaderChange { leader, voters, granting } => bytes(&LeaderChangeMessage {
                version: 0,
                leader_id: *leader,
                voters: leader_change_voters(voters),
                granting_voters: leader_change_voters(granting),
            }),
            Self::SnapshotHeader { last_contained_log_timestamp } => {
                bytes(&SnapshotHeaderRecord { version: 0, last_contained_log_timestamp: *last_contained_log_timestamp })
            }
            Self::SnapshotFooter => bytes(&SnapshotFooterRecord { version: 0 }),
            Self::KRaftVersion(level) => bytes(&KRaftVersionRecord { version: 0, kraft_version: *level }),
            Self::KRaftVoters(voters) => bytes(&voters.to_record()),
        }
    }

    fn parse(kind: ControlRecordType, value: &[u8]) -> Result<Option<Self>, DecodeError> {
        Ok(Some(match kind {
            ControlRecordType::LeaderChange => {
                // The version is the first field. Unknown later versions only append fields.
                let version = value.first_chunk().map_or(0, |&bytes| i16::from_be_bytes(bytes)).clamp(0, 1);
                let message: LeaderChangeMessage = codec::decode(value, version)?;
                let ids = |voters: &[LeaderChangeVoter]| voters.iter().map(|v| BrokerId(v.voter_id)).collect();
                Self::LeaderChange {
                    leader: message.leader_id,
                    voters: ids(&message.voters),
                    granting: ids(&message.granting_voters),
                }
            }
            ControlRecordType::SnapshotHeader => {
                let record: SnapshotHeaderRecord = codec::decode(value, 0)?;
                Self::SnapshotHeader { last_contained_log_timestamp: record.last_contained_log_timestamp }
            }
            ControlRecordType::SnapshotFooter => {
                codec::decode::<SnapshotFooterRecord>(value, 0)?;
                Self::SnapshotFooter
            }
            ControlRecordType::KRaftVersion => {
                Self::KRaftVersion(codec::decode::<KRaftVersionRecord>(value, 0)?.kraft_version)
            }
            ControlRecordType::KRaftVoters => {
                Self::KRaftVoters(VoterSet::from_record(&codec::decode::<VotersRecord<'_>>(value, 0)?))
            }
            ControlRecordType::Abort | ControlRecordType::Commit | ControlRecordType::ProducerReset => return Ok(None),
        }))
    }
}

fn leader_change_voters(ids: &[BrokerId]) -> Vec<LeaderChangeVoter> {
    ids.iter().map(|id| LeaderChangeVoter { voter_id: id.0, voter_directory_id: Uuid::ZERO }).collect()
}

/// A control batch with these records, at least one.
pub(crate) fn control_batch(place: Place, records: &[ControlRecord]) -> Vec<u8> {
    let mut builder = place.builder().control();
    for record in records {
        builder.append_control(place.timestamp, record.kind(), &record.value());
    }
    builder.build()
}

/// The largest overhead of a metadata batch around its records, and of a record around its value.
const BATCH_OVERHEAD: usize = HEADER_SIZE;
const RECORD_OVERHEAD: usize = 24;

/// Divides records into as few runs as possible, each of which fits into a batch of [`BATCH_BYTES_MAX`]. `None` if a
/// single record does not fit.
#[must_use]
pub fn fitting(records: &[Vec<u8>]) -> Option<Vec<Range<usize>>> {
    let mut runs: Vec<Range<usize>> = Vec::new();
    let mut bytes = BATCH_BYTES_MAX;
    for (index, record) in records.iter().enumerate() {
        let taken = record.len() + RECORD_OVERHEAD;
        if bytes + taken > BATCH_BYTES_MAX {
            runs.push(index..index);
            bytes = BATCH_OVERHEAD;
        }
        bytes += taken;
        if bytes > BATCH_BYTES_MAX {
            return None;
        }
        runs.last_mut()?.end = index + 1;
    }
    Some(runs)
}

/// A batch of metadata records, at least one: values without keys.
pub(crate) fn data_batch<V: AsRef<[u8]>>(place: Place, values: &[V]) -> Vec<u8> {
    let mut builder = place.builder();
    for value in values {
        builder.append(place.timestamp, None, Some(value.as_ref()), &[]);
    }
    builder.build()
}

/// The control records of a batch with their offsets; none if it contains metadata. Types that Kafka 4.3 does not have
/// are ignored.
pub(crate) fn control_records(batch: &RecordBatch<'_>) -> Result<Vec<(Offset, ControlRecord)>, ControlError> {
    if !batch.attributes.is_control() {
        return Ok(Vec::new());
    }
    if batch.attributes.compression() != Some(CompressionType::None) {
        return Err(ControlError::Compressed);
    }
    let mut records = Vec::new();
    for record in batch.records(batch.body()) {
        let record = record.map_err(ControlError::Record)?;
        let (Some(key), Some(value)) = (record.key, record.value) else { return Err(ControlError::Null) };
        let Some(kind) = ControlRecordType::from_key(key) else { continue };
        if let Some(parsed) = ControlRecord::parse(kind, value).map_err(ControlError::Decode)? {
            records.push((record.offset, parsed));
        }
    }
    Ok(records)
}

/// Why the records of a control batch cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ControlError {
    /// They are compressed, which a quorum never does.
    #[error("a control batch is compressed")]
    Compressed,
    #[error("a control record without key or value")]
    Null,
    #[error("{0}")]
    Record(RecordError),
    #[error("{0}")]
    Decode(DecodeError),
}
