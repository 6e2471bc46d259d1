//! The neighbours: a writer and a reader of large batches. Both keep a steady rate, and catch up after a stall.

use std::{
    num::NonZero,
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use protocol::types::Offset;

use super::{route::Route, site::Site};
use crate::{
    payload::Payload,
    stored::{self, Segment},
    wire::Topic,
};

/// The size of a batch, and of a fetch.
pub(super) const BATCH_BYTES: u64 = 1_000_000;
/// The connections of the writer, each with one request at a time.
const WRITERS: u64 = 4;
/// After so many batches, the reader takes what it has read out of the page cache. To drop all at the end of the topic
/// would keep a core busy for long enough to show in the small flow.
const FORGET_EVERY: u64 = 8;

pub(super) struct Neighbours<'a> {
    site: &'a Site,
    payload: &'a Payload,
    /// The writer's bytes a second. The reader takes half as many.
    rate: u64,
    begin: Instant,
    is_over: AtomicBool,
    /// Bytes that were acknowledged.
    pub(super) written: AtomicU64,
    /// Bytes that were received.
    pub(super) read: AtomicU64,
}

impl<'a> Neighbours<'a> {
    /// Neighbours whose first requests are due now.
    pub(super) fn new(site: &'a Site, payload: &'a Payload, rate: u64) -> Self {
        Self { site, payload, rate, begin: Instant::now(), is_over: false.into(), written: 0.into(), read: 0.into() }
    }

    pub(super) fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    /// Waits until so many bytes are due at this rate; returns whether to go on.
    fn wait(&self, bytes: u64, rate: u64) -> bool {
        let due = self.begin + Duration::from_secs_f64(bytes as f64 / rate as f64);
        thread::sleep(due.saturating_duration_since(Instant::now()));
        !self.is_over.load(Ordering::Relaxed)
    }

    /// Writes until the [end](Self::end).
    pub(super) fn write(&self, topic: &Topic) -> Result<()> {
        let frame = &self.payload.frames(self.site.leader(), topic)?.remove(0);
        let write = |mut number: u64| {
            let (mut route, mut frame) = (Route::open(self.site, topic, 0)?, frame.clone());
            while self.wait(number * BATCH_BYTES, self.rate) {
                route.produce_encoded(&mut frame, self.payload)?;
                self.written.fetch_add(BATCH_BYTES, Ordering::Relaxed);
                number += WRITERS;
            }
            Ok(())
        };
        thread::scope(|scope| {
            let writers = (0..WRITERS).map(|first| scope.spawn(move || write(first))).collect::<Vec<_>>();
            writers.into_iter().try_for_each(|writer| writer.join().expect("no panic"))
        })
    }

    /// Reads a topic again and again until the [end](Self::end). It has to be synced, and not in the page cache.
    pub(super) fn read(&self, topic: &Topic) -> Result<()> {
        let (cluster, _) = self.site.own.as_ref().context("the reader needs the broker's files")?;
        let segments = stored::segments(&cluster.data()[0], topic, 0)?;
        let size = segments.iter().map(|segment| segment.bytes).sum::<u64>();
        let mut route = Route::open(self.site, topic, 0)?;
        let (mut offset, mut position) = (Offset(0), 0);
        while self.wait(self.read.load(Ordering::Relaxed), self.rate / 2) {
            route.fetch(&mut offset, BATCH_BYTES as i32, |batch| {
                ensure!(batch.crc == self.payload.crc, "a batch differs from what was written");
                position += BATCH_BYTES;
                self.read.fetch_add(BATCH_BYTES, Ordering::Relaxed);
                Ok(())
            })?;
            if position >= size || position.is_multiple_of(FORGET_EVERY * BATCH_BYTES) {
                forget(&segments, position)?;
            }
            if position >= size {
                (offset, position) = (Offset(0), 0);
            }
        }
        Ok(())
    }
}

/// Takes the first bytes of a log out of the page cache. What the system has read ahead of them stays.
fn forget(segments: &[Segment], mut bytes: u64) -> Result<()> {
    for segment in segments {
        let Some(left) = NonZero::new(bytes) else { break };
        segment.forget(left)?;
        bytes = bytes.saturating_sub(segment.bytes);
    }
    Ok(())
}

/// Writes at least so many bytes to a topic, as fast as that goes, in equal parts to its partitions.
pub(super) fn fill(site: &Site, topic: &Topic, payload: &Payload, bytes: u64) -> Result<()> {
    for (partition, mut frame) in (0..).zip(payload.frames(site.leader(), topic)?) {
        let mut route = Route::open(site, topic, partition)?;
        for _ in 0..bytes.div_ceil(BATCH_BYTES * topic.partitions as u64) {
            route.produce_encoded(&mut frame, payload)?;
        }
    }
    Ok(())
}
