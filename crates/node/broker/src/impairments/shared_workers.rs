//! Finds workers that serve the whole node, and are stuck in one step.
//!
//! Such a worker hangs if its own write is the first to reach a stalled disk (see [`server_common::DiskLock`]). The
//! stall then affects the replicas in all directories.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

const NAMES: [&str; 7] = ["raft", "metadata", "timer", "loader", "errands", "markers", "shares"];

/// For each of [`NAMES`], a counter that rises at the beginning and the end of a step, so it is odd in between.
#[derive(Debug, Default)]
pub(crate) struct SharedWorkers([Arc<AtomicU64>; NAMES.len()]);

/// A step of a shared worker. It ends when this is dropped.
#[derive(Debug)]
pub struct SharedStep(Arc<AtomicU64>);

impl Drop for SharedStep {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

impl SharedWorkers {
    pub(crate) fn begin_step(&self, name: &str) -> Option<SharedStep> {
        let counter = &self.0[NAMES.iter().position(|shared| *shared == name)?];
        counter.fetch_add(1, Ordering::Relaxed);
        Some(SharedStep(Arc::clone(counter)))
    }
}

/// For each worker, its counter at the last check, and for how many check intervals it has been in that step.
#[derive(Debug, Default)]
pub(super) struct StuckWorkers([(u64, u32); NAMES.len()]);

impl StuckWorkers {
    pub(super) fn check(&mut self, workers: &SharedWorkers) {
        for ((seen, intervals), counter) in self.0.iter_mut().zip(&workers.0) {
            let count = counter.load(Ordering::Relaxed);
            *intervals = if count == *seen && count % 2 == 1 { intervals.saturating_add(1) } else { 0 };
            *seen = count;
        }
    }

    pub(super) fn is_stuck(&self, name: &str, intervals: u32) -> bool {
        self.stuck_for(intervals).any(|stuck| stuck == name)
    }

    /// The workers that have been in the same step for at least this many check intervals.
    pub(super) fn stuck_for(&self, intervals: u32) -> impl Iterator<Item = &'static str> {
        NAMES.into_iter().zip(self.0).filter(move |(_, (_, stuck))| *stuck >= intervals).map(|(name, _)| name)
    }
}
