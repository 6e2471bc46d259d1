//! Verifies the batches that a source returns. Sizes, timestamps and contents are the source's business.

use std::borrow::Cow;

use protocol::{
    records::{Attributes, BatchError, BatchHeader, RecordBatch, batch::NO_SEQUENCE, builder::empty_batch, next_batch},
    status::{MirrorFault, MirrorFaultKind},
    types::{LeaderEpoch, Offset, OffsetRange, ProducerEpoch, ProducerId, Timestamp},
};

use super::fault;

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

    pub(super) fn iter(&self) -> impl Iterator<Item = RecordBatch<'_>> {
        let mut rest = &*self.bytes;
        std::iter::from_fn(move || {
            let (batch, after) = next_batch(rest).ok()??;
            rest = after;
            Some(batch)
        })
    }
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
