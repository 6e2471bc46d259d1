//! Walks through the batches of a response: checks and decompresses each, and leaves out what no consumer gets.

use std::{borrow::Cow, ops::Range};

use budget::Lease;
use protocol::{
    messages::fetch::AbortedTransaction,
    records::{
        BatchError, BatchHeader, CompressionType, DecompressError, Record, RecordBatch, Records, StoredBatch,
        legacy::LegacyError, next_stored,
    },
    types::{BrokerId, Offset, TopicPartition},
};

use super::{ConsumeError, isolation::Aborted};

/// The most that a compressed batch may decompress to, in bytes.
const DECOMPRESSED_SIZE_MAX: usize = 256 * 1024 * 1024;

/// The size of a compressed batch is unknown in advance. Under a budget, the limit starts here and grows as needed.
const FIRST_LIMIT: usize = 1 << 20;

/// A partition, and the broker that has sent its batches.
type Source<'a> = (&'a TopicPartition, BrokerId);

/// Decompressed records; `None` for a marker, and for a batch of an aborted transaction.
type Body<'a> = Option<Cow<'a, [u8]>>;

/// A batch that lends its records.
#[derive(Debug)]
pub struct Batch<'a> {
    /// Its header, in the current format.
    pub header: BatchHeader,
    source: Source<'a>,
    body: Body<'a>,
    _lease: Lease,
}

impl Batch<'_> {
    /// The size of its decompressed records.
    pub(super) fn size(&self) -> usize {
        self.body.as_deref().map_or(0, <[u8]>::len)
    }

    /// Its records with these offsets. Markers and aborted transactions have none.
    pub fn records(&self, offsets: Range<Offset>) -> impl Iterator<Item = Result<Record<'_>, ConsumeError>> {
        let all = self.body.as_deref().map(|body| Records::new(&self.header, body)).into_iter().flatten();
        all.filter(move |record| record.as_ref().map_or(true, |record| offsets.contains(&record.offset)))
            .map(|record| record.map_err(|error| unreadable(self.source, self.header.base_offset, error)))
    }
}

fn unreadable((partition, broker): Source<'_>, offset: Offset, problem: impl ToString) -> ConsumeError {
    ConsumeError::Unreadable { partition: partition.clone(), broker, offset, problem: problem.to_string() }
}

/// The whole batches of one partition in a response. It ends after an error.
#[derive(Debug)]
pub struct Batches<'a> {
    source: Source<'a>,
    next: Offset,
    bytes: &'a [u8],
    aborted: Aborted,
}

impl<'a> Batches<'a> {
    pub(super) fn new(source: Source<'a>, from: Offset, bytes: &'a [u8], aborted: &[AbortedTransaction]) -> Self {
        Self { source, next: from, bytes, aborted: Aborted::new(aborted) }
    }

    fn read(&mut self) -> Result<Option<Batch<'a>>, ConsumeError> {
        let source = self.source;
        let (stored, rest) = match next_stored(std::mem::take(&mut self.bytes)) {
            Ok(Some(found)) => found,
            // A response may end with an incomplete batch, if there was a complete one before.
            Ok(None) | Err(BatchError::Short { .. }) => return Ok(None),
            Err(error) => return Err(unreadable(source, self.next, error)),
        };
        let base = stored.header().base_offset;
        if !stored.crc_is_valid() {
            return Err(unreadable(source, base, "checksum mismatch"));
        }
        let mut limit = if budget::is_metered() { FIRST_LIMIT } else { DECOMPRESSED_SIZE_MAX };
        let copies = match &stored {
            _ if stored.header().attributes.compression() == Some(CompressionType::None) => 0,
            StoredBatch::Current(_) => 1,
            StoredBatch::Legacy(_) => 3,
        };
        let (mut lease, offset) = (Lease::default(), base.max(self.next));
        let (header, body) = loop {
            lease.grow_to(copies * limit).map_err(|error| ConsumeError::Memory {
                partition: source.0.clone(),
                offset,
                error,
            })?;
            match decompress(&stored, limit, &mut self.aborted) {
                Err(LegacyError::Decompress(DecompressError::TooLarge { .. })) if limit < DECOMPRESSED_SIZE_MAX => {
                    limit *= 4
                }
                result => break result.map_err(|error| unreadable(source, base, error))?,
            }
        };
        lease.shrink_to(if let Some(Cow::Owned(body)) = &body { body.capacity() } else { 0 });
        let mut batch = Batch { header, source, body, _lease: lease };
        if header.attributes.is_control() {
            let marker = batch.body.take().unwrap_or_default();
            let first =
                Records::new(&header, &marker).next().transpose().map_err(|error| unreadable(source, base, error))?;
            self.aborted.includes(&header, first.and_then(|record| record.key));
        }
        (self.bytes, self.next) = (rest, header.next_offset());
        Ok(Some(batch))
    }
}

/// Batches of aborted transactions are not decompressed.
fn decompress<'a>(
    stored: &StoredBatch<'a>,
    limit: usize,
    aborted: &mut Aborted,
) -> Result<(BatchHeader, Body<'a>), LegacyError> {
    fn open(current: &[u8], limit: usize) -> Result<(BatchHeader, Cow<'_, [u8]>), LegacyError> {
        let batch = RecordBatch::new(current).expect("it is in the current format");
        Ok((*batch, batch.decompress(limit).map_err(LegacyError::Decompress)?))
    }
    let header = stored.header();
    if !header.attributes.is_control() && aborted.includes(header, None) {
        return Ok((*header, None));
    }
    // Topics from before Apache Kafka 0.11 may have batches in an old format.
    match stored.to_current(limit)? {
        Cow::Borrowed(current) => open(current, limit).map(|(header, body)| (header, Some(body))),
        Cow::Owned(current) => open(&current, limit).map(|(header, body)| (header, Some(body.into_owned().into()))),
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<Batch<'a>, ConsumeError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().transpose()
    }
}
