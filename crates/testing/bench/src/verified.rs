//! Background traffic that proves that acknowledged records survive failures.
//!
//! Each partition has an idempotent producer that writes numbered records with acks=all, and retries a batch until it
//! is acknowledged. A reader follows each leader. At the end, every replica is read again from its first offset.

mod ledger;
mod streams;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::{Context, Result, anyhow};

use self::streams::Streams;
use crate::wire::{Target, Topic};

/// How long the producers run without pauses before a failure.
const BURST: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
struct Shared {
    is_bursting: AtomicBool,
    is_stopping: AtomicBool,
    acknowledged: AtomicU64,
    /// The number of steps in which every request succeeded.
    healthy_steps: AtomicU64,
    longest_gap_ms: AtomicU64,
}

#[derive(Debug)]
pub(crate) struct Traffic {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<Result<Streams>>>,
}

impl Traffic {
    /// Starts to write one batch to each partition of an empty topic, again and again with this pause.
    pub(crate) fn start(targets: &[Target], topic: Topic, pause: Duration) -> Result<Self> {
        let shared = Arc::new(Shared::default());
        let mut streams = Streams::open(targets, topic, Arc::clone(&shared))?;
        let signals = Arc::clone(&shared);
        let thread = thread::spawn(move || {
            while !signals.is_stopping.load(Relaxed) {
                let is_healthy = streams.step(true)?;
                signals.healthy_steps.fetch_add(is_healthy.into(), Relaxed);
                if !is_healthy || !signals.is_bursting.load(Relaxed) {
                    thread::park_timeout(pause);
                }
            }
            Ok(streams)
        });
        Ok(Self { shared, thread: Some(thread) })
    }

    /// Injects a failure while the producers run without pauses, so that it hits requests in flight.
    pub(crate) fn during_burst<T>(&self, failure: impl FnOnce() -> T) -> T {
        self.shared.is_bursting.store(true, Relaxed);
        self.thread.iter().for_each(|thread| thread.thread().unpark());
        thread::sleep(BURST);
        let result = failure();
        self.shared.is_bursting.store(false, Relaxed);
        result
    }

    /// The number of acknowledged records so far.
    pub(crate) fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Relaxed)
    }

    /// The longest time between two acknowledgments for one partition, since the last call. It includes the pause, and
    /// any time that the one thread spent waiting for another partition.
    pub(crate) fn take_longest_gap(&self) -> Duration {
        Duration::from_millis(self.shared.longest_gap_ms.swap(0, Relaxed))
    }

    /// Fails if a check has failed.
    pub(crate) fn check(&mut self) -> Result<()> {
        if self.thread.as_ref().is_some_and(JoinHandle::is_finished) {
            self.join()?;
        }
        Ok(())
    }

    /// Waits until every partition has acknowledged a batch that was sent after this call.
    pub(crate) fn wait_healthy(&mut self) -> Result<()> {
        let steps = self.shared.healthy_steps.load(Relaxed) + 2;
        while self.shared.healthy_steps.load(Relaxed) < steps {
            self.check()?;
            thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// Stops the producers and verifies every replica; returns the number of acknowledged records.
    pub(crate) fn finish(mut self) -> Result<u64> {
        self.shared.is_stopping.store(true, Relaxed);
        self.join()?.finish()?;
        Ok(self.acknowledged())
    }

    fn join(&mut self) -> Result<Streams> {
        let thread = self.thread.take().context("verification has already failed")?;
        thread.join().map_err(|_| anyhow!("verification panicked"))?.context("verification failed")
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.shared.is_stopping.store(true, Relaxed);
    }
}
