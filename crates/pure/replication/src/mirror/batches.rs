//! Verifies the batches that a source returns. Sizes, timestamps and contents are the source's business.

use std::borrow::Cow;

use protocol::{
    records::{
        Attributes, BatchBuilder, BatchError, BatchHeader, Compression, RecordBatch, TimestampType,
        batch::{NO_SEQUENCE, patch_placement},
        builder::empty_batch,
        next_batch,
    },
    status::{MirrorFault, MirrorFaultKind},
    types::{LeaderEpoch, Offset, OffsetRange, ProducerEpoch, ProducerId, Timestamp},
};

use super::{compare::MAX_DECOMPRESSED_BYTES, fault};

/// At least one complete batch. All have valid checksums and ascending offsets.
#[derive(Debug)]
pub(super) struct Batches<'a> {
    pub(super) bytes: Cow<'a, [u8]>,
    pub(super) offsets: OffsetRange,
}

impl<'a> Batches<'a> {
    /// The valid prefix of the response to a fetch at `offset`.
    ///
    /// The checksum does not cover the base offset, so batches that start beyond the high watermark are ignored.
    pub(super) fn verify(
        records: &'a [u8],
        offset: Offset,
        high_watermark: Offset,
    ) -> Result<Option<Self>, MirrorFault> {
        let (mut first, mut rest, mut offsets) = (records, records, None::<OffsetRange>);
        let flaw = loop {
            let next = offsets.as_ref().map(|offsets| offsets.end);
            let (batch, after) = match next_batch(rest) {
                Ok(Some(found)) => found,
                Ok(None) | Err(BatchError::Short { .. }) => break None,
                Err(error) => break Some(unreadable(error, offset)),
            };
            let is_in_order = batch.base_offset >= next.unwrap_or(Offset::ZERO)
                && batch.last_offset_delta >= 0
                && batch.next_offset() > batch.base_offset;
            if !is_in_order || !batch.crc_is_valid() {
                let detail = format!("the source's batch at offset {} is corrupt", batch.base_offset);
                break Some(fault(MirrorFaultKind::Corrupt, detail));
            }
            if batch.base_offset >= high_watermark {
                break None;
            }
            if batch.next_offset() <= offset {
                first = after;
            } else {
                offsets.get_or_insert(batch.base_offset..offset).end = batch.next_offset();
            }
            rest = after;
        };
        match (offsets, flaw) {
            (Some(offsets), _) => Ok(Some(Self { bytes: Cow::Borrowed(&first[..first.len() - rest.len()]), offsets })),
            (None, Some(flaw)) => Err(flaw),
            (None, None) => Ok(None),
        }
    }

    /// An empty batch, like those that compaction leaves, with which a log ends at `end`. Followers and restarts can
    /// only learn of a gap from the batch after it.
    pub(super) fn filler(end: Offset) -> Self {
        let header = BatchHeader {
            base_offset: end.plus(-1),
            batch_length: 0,
            partition_leader_epoch: LeaderEpoch::NONE,
            crc: 0,
            attributes: Attributes::default(),
            last_offset_delta: 0,
            base_timestamp: Timestamp::NONE,
            max_timestamp: Timestamp::NONE,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: NO_SEQUENCE,
            record_count: 0,
        };
        Self { bytes: Cow::Owned(empty_batch(&header)), offsets: header.base_offset..end }
    }

    /// Leaves out the records before `offset`, which is within the first batch.
    pub(super) fn starting_at(self, offset: Offset) -> Result<Self, MirrorFault> {
        let first = self.iter().next().expect("there is at least one batch");
        let bytes = [&trim(&first, offset..first.next_offset())?, &self.bytes[first.bytes().len()..]].concat();
        Ok(Self { bytes: Cow::Owned(bytes), offsets: offset..self.offsets.end })
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = RecordBatch<'_>> {
        let mut rest = &*self.bytes;
        std::iter::from_fn(move || {
            let (batch, after) = next_batch(rest).ok()??;
            rest = after;
            Some(batch)
        })
    }
}

/// Turns the source's response to a fetch at `offset` into batches for a `hole` of the local log, each with the local
/// leader epoch that `epoch_at` returns for it. A batch after the hole follows, if there is one: it shows where a gap
/// ends.
///
/// # Errors
/// The response is corrupt.
pub fn for_repair(
    records: &[u8],
    offset: Offset,
    hole: &OffsetRange,
    epoch_at: impl Fn(Offset) -> LeaderEpoch,
) -> Result<Vec<u8>, MirrorFault> {
    let mut bytes = Vec::new();
    for batch in Batches::verify(records, offset, Offset(i64::MAX))?.iter().flat_map(Batches::iter) {
        let (all, at) = (batch.base_offset..batch.next_offset(), bytes.len());
        let inside = all.start.max(hole.start)..all.end.min(hole.end);
        let is_whole = inside == all || inside.is_empty();
        let base = if is_whole { all.start } else { inside.start };
        bytes.extend_from_slice(&if is_whole { Cow::Borrowed(batch.bytes()) } else { trim(&batch, inside)?.into() });
        patch_placement(&mut bytes[at..], base, epoch_at(base));
        if all.end >= hole.end {
            break;
        }
    }
    Ok(bytes)
}

/// Encodes the part of a batch that is within `offsets`.
fn trim(batch: &RecordBatch<'_>, offsets: OffsetRange) -> Result<Vec<u8>, MirrorFault> {
    let corrupt =
        || fault(MirrorFaultKind::Corrupt, format!("the source's batch at offset {} is corrupt", offsets.start));
    let delta = |offset: Offset| (offset.0 - offsets.start.0) as i32;
    let base_sequence = match batch.base_sequence {
        NO_SEQUENCE => NO_SEQUENCE,
        sequence => sequence.wrapping_sub(delta(batch.base_offset)) & i32::MAX,
    };
    let (attributes, last_offset_delta) = (batch.attributes, delta(offsets.end.plus(-1)));
    let mut builder = BatchBuilder::new(Compression::of(attributes.compression().ok_or_else(corrupt)?))
        .base_offset(offsets.start)
        .producer(batch.producer_id, batch.producer_epoch, base_sequence);
    if attributes.is_transactional() {
        builder = builder.transactional();
    }
    if attributes.is_control() {
        builder = builder.control();
    }
    if attributes.timestamp_type() == TimestampType::LogAppendTime {
        builder = builder.log_append_time(batch.max_timestamp);
    }
    let body = batch.decompress(MAX_DECOMPRESSED_BYTES).map_err(|_| corrupt())?;
    for record in batch.records(&body) {
        let record = record.map_err(|_| corrupt())?;
        if !offsets.contains(&record.offset) {
            continue;
        }
        if record.offset < builder.next_offset() {
            return Err(corrupt());
        }
        builder.append_at(delta(record.offset), record.timestamp, record.key, record.value, record.headers);
    }
    let header = BatchHeader { base_offset: offsets.start, last_offset_delta, base_sequence, ..*batch.header() };
    Ok(if builder.is_empty() { empty_batch(&header) } else { builder.build_spanning(last_offset_delta) })
}

fn unreadable(error: BatchError, offset: Offset) -> MirrorFault {
    match error {
        BatchError::Magic { magic: magic @ (0 | 1) } => fault(
            MirrorFaultKind::Unsupported,
            format!("the source has message format {magic} at offset {offset}, and mirrors require format 2"),
        ),
        _ => fault(MirrorFaultKind::Corrupt, format!("the source's batch at offset {offset} is corrupt: {error}")),
    }
}
