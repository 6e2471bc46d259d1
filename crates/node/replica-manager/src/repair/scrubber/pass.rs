//! One pass over the metadata and all partitions of a node.
//!
//! Partitions are in the order of their keys, so that a single position describes the progress. One that is created
//! during a pass may have to wait for the next.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
};

use protocol::{types::Offset, visits};
use storage::ScrubCursor;

use super::progress::ScrubProgress;
use crate::{ReplicaManager, log_manager::dirty_partitions::Task, partition::Partition};

/// A pass that is running.
#[derive(Debug)]
pub(super) struct Pass {
    is_at_metadata: bool,
    /// The partitions that are left, starting with the current one. A pass takes days, and a deleted log must not keep
    /// its files open, and so its space, until then.
    left: VecDeque<Weak<Partition>>,
    current: Option<Current>,
    /// The size of `left` when it was last measured, minus the partitions that were finished since.
    bytes_left: u64,
    /// Whether that leaves out logs that were not open yet.
    pub(super) is_underestimated: bool,
}

#[derive(Clone, Copy, Debug)]
struct Current {
    cursor: Option<ScrubCursor>,
    /// The end of the log when its turn came. The scrubber might never catch up with a busy partition.
    end: Offset,
}

impl Pass {
    /// Continues at the position of `progress`.
    pub(super) fn resume(replicas: &ReplicaManager, progress: &ScrubProgress) -> Self {
        let mut left = replicas.topics.all_partitions();
        left.retain(|partition| Some(partition.key()) >= progress.partition);
        left.sort_by_key(|partition| partition.key());
        let is_at_metadata = progress.partition.is_none();
        let left = left.iter().map(Arc::downgrade).collect();
        let mut pass = Self { is_at_metadata, left, current: None, bytes_left: 0, is_underestimated: false };
        pass.measure();
        pass
    }

    /// Updates the size of what is left, because logs grow, shrink, and are opened late.
    pub(super) fn measure(&mut self) {
        visits::add(self.left.len());
        let (open, closed): (Vec<_>, Vec<_>) = self.left.iter().filter_map(Weak::upgrade).partition(|it| it.is_open());
        self.bytes_left = open.iter().map(|partition| partition.recent_size()).sum();
        self.is_underestimated = !closed.is_empty();
    }

    /// How many partitions are left.
    pub(super) fn partitions_left(&self) -> u64 {
        self.left.len() as u64
    }

    /// The bytes of partitions that are left to read, and those of the whole pass.
    pub(super) fn remaining(&self, progress: &ScrubProgress) -> (u64, u64) {
        (self.bytes_left.saturating_sub(progress.bytes_here), progress.bytes_before.saturating_add(self.bytes_left))
    }

    /// Reads about `budget` bytes. Returns how many, or `None` if the pass is complete.
    pub(super) fn step(
        &mut self,
        replicas: &ReplicaManager,
        scrub_metadata: &dyn Fn(u64) -> (u64, bool),
        progress: &mut ScrubProgress,
        budget: u64,
    ) -> Option<u64> {
        if self.is_at_metadata {
            let (bytes, is_done) = scrub_metadata(budget);
            self.is_at_metadata = !is_done;
            return Some(bytes);
        }
        let partition = self.left.front()?.upgrade();
        let read = partition.and_then(|partition| self.scrub_partition(replicas, &partition, progress, budget));
        if read.is_none() {
            self.left.pop_front();
            self.current = None;
            let bytes = std::mem::take(&mut progress.bytes_here);
            progress.bytes_before = progress.bytes_before.saturating_add(bytes);
            self.bytes_left = self.bytes_left.saturating_sub(bytes);
        }
        Some(read.unwrap_or(0))
    }

    /// Returns `None` once the partition is done.
    fn scrub_partition(
        &mut self,
        replicas: &ReplicaManager,
        partition: &Partition,
        progress: &mut ScrubProgress,
        budget: u64,
    ) -> Option<u64> {
        let was_open = partition.is_open();
        if !partition.open() {
            return None;
        }
        if !was_open {
            self.bytes_left += partition.size();
        }
        let current = self.current.get_or_insert_with(|| {
            let key = Some(partition.key());
            let cursor = if progress.partition == key {
                partition.scrub_cursor(progress.offset)
            } else {
                (progress.partition, progress.offset, progress.bytes_here) = (key, Offset::ZERO, 0);
                None
            };
            Current { cursor, end: partition.log_end() }
        });
        let cursor = current.cursor;
        let mut scrub = partition.scrub(cursor).filter(|_| cursor.is_none_or(|at| at.offset() < current.end))?;
        let (bytes, next) = scrub.run(budget);
        // The scrub may have found corrupt state files, which the next checkpoint rewrites.
        partition.schedule(Task::Flush);
        if !scrub.is_clean() {
            partition.scrubbed(&scrub);
            replicas.report_corruption();
        }
        current.cursor = Some(next);
        (progress.offset, progress.bytes_here) = (next.offset(), progress.bytes_here.saturating_add(bytes));
        Some(bytes)
    }
}
