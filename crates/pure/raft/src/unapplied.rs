//! The batches that the node has not applied to its metadata image yet.
//!
//! With these and the image, a running node has all of its metadata in memory. So it never applies corrupt bytes from
//! its disk, and it can [rewrite](crate::raft::Raft::begin_rewrite) its files without another replica.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use protocol::{records::RecordBatch, types::Offset};

/// A node that stops applying metadata must not run out of memory. It reads older batches from its log instead.
const BYTES_MAX: usize = 64 << 20;

/// The last batches of a log, without gaps.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unapplied {
    batches: VecDeque<(Range<Offset>, Arc<[u8]>)>,
    bytes: usize,
}

impl Unapplied {
    pub(crate) fn push(&mut self, batch: &RecordBatch<'_>) {
        self.bytes += batch.bytes().len();
        self.batches.push_back((batch.base_offset..batch.next_offset(), batch.bytes().into()));
        while self.bytes > BYTES_MAX
            && let Some((_, bytes)) = self.batches.pop_front()
        {
            self.bytes -= bytes.len();
        }
    }

    /// Drops the batches that end at or below `offset`.
    pub(crate) fn release(&mut self, offset: Offset) {
        while let Some((_, bytes)) = self.batches.pop_front_if(|(offsets, _)| offsets.end <= offset) {
            self.bytes -= bytes.len();
        }
    }

    /// Drops the batches that end above `offset`.
    pub(crate) fn truncate(&mut self, offset: Offset) {
        while let Some((_, bytes)) = self.batches.pop_back_if(|(offsets, _)| offsets.end > offset) {
            self.bytes -= bytes.len();
        }
    }

    /// The batches that overlap `wanted`, and where the first one begins; `None` unless all of them are here.
    pub(crate) fn get(&self, wanted: Range<Offset>) -> Option<(Offset, Vec<Arc<[u8]>>)> {
        if wanted.is_empty() {
            return Some((wanted.start, Vec::new()));
        }
        let first = self.batches.partition_point(|(offsets, _)| offsets.end <= wanted.start);
        let last = self.batches.partition_point(|(offsets, _)| offsets.end < wanted.end);
        let start = self.batches.get(first).filter(|_| last < self.batches.len())?.0.start;
        let batches = self.batches.range(first..=last).map(|(_, bytes)| Arc::clone(bytes));
        (start <= wanted.start).then(|| (start, batches.collect()))
    }
}
