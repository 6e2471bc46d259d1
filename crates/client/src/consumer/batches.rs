//! Walks through the batches of a response: checks and decompresses each, and leaves out what no consumer gets.

use std::{borrow::Cow, ops::Range};

use protocol::{
    messages::fetch::AbortedTransaction,
    records::{BatchError, BatchHeader, Record, RecordBatch, Records, next_stored},
    types::{BrokerId, Offset, TopicPartition},
};

use super::{ConsumeError, isolation::Aborted};

/// The most that a compressed batch may decompress to, in bytes.
const DECOMPRESSED_SIZE_MAX: usize = 256 * 1024 * 1024;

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
}

impl Batch<'_> {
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
            return Err(unreadable(source, base, "the checksum is wrong"));
        }
        // Topics from before Apache Kafka 0.11 may have batches in an old format.
        let (header, body) = match stored.to_current(DECOMPRESSED_SIZE_MAX) {
            Ok(Cow::Borrowed(current)) => self.open(current),
            Ok(Cow::Owned(current)) => {
                self.open(&current).map(|(header, body)| (header, body.map(|body| body.into_owned().into())))
            }
            Err(error) => Err(error.to_string()),
        }
        .map_err(|problem| unreadable(source, base, problem))?;
        (self.bytes, self.next) = (rest, header.next_offset());
        Ok(Some(Batch { header, source, body }))
    }

    fn open<'b>(&mut self, current: &'b [u8]) -> Result<(BatchHeader, Body<'b>), String> {
        let batch = RecordBatch::new(current).expect("it is one of v2 now");
        let body = || batch.decompress(DECOMPRESSED_SIZE_MAX).map_err(|error| error.to_string());
        if batch.attributes.is_control() {
            let body = body()?;
            let first = batch.records(&body).next().transpose().map_err(|error| error.to_string())?;
            self.aborted.includes(&batch, first.and_then(|record| record.key));
            return Ok((*batch, None));
        }
        Ok((*batch, (!self.aborted.includes(&batch, None)).then(body).transpose()?))
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<Batch<'a>, ConsumeError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().transpose()
    }
}
