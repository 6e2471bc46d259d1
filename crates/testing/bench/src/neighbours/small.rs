//! The small flow: 1,000 records of 1 KiB a second, with acks=all, and a consumer that waits for them.
//!
//! Record `n` is due `n` milliseconds after the beginning, whatever has become of those before it, and its latency
//! counts from then until the consumer has it. So a stall of 100 ms shows in 100 records, and not in one. Like a
//! producer of Kafka, we have up to five requests under way, and put what becomes due meanwhile into the next batch.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context, Result, anyhow, ensure};
use protocol::{
    records::{BatchBuilder, Compression},
    types::{Offset, Timestamp},
};

use super::{route::Route, site::Site};
use crate::{cluster::mover::Span, wire::Topic};

const INTERVAL: Duration = Duration::from_millis(1);
const VALUE_BYTES: usize = 1 << 10;
/// Each has a connection and one request at a time, and they take turns with the records.
const PRODUCERS: usize = 5;
/// So that a batch stays below every broker's limit.
const BATCH_RECORDS_MAX: usize = 500;
/// If no record arrives for so long, one is lost.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) struct Flow {
    begin: Instant,
    /// How many records there will be.
    count: AtomicUsize,
}

/// What the consumer has seen.
pub(super) struct Arrivals {
    /// When each record came for the first time.
    at: Vec<Option<Instant>>,
    /// How often the partition got another leader.
    pub(super) changes: usize,
}

impl Flow {
    /// A flow whose first record is due now.
    pub(super) fn new() -> Self {
        Self { begin: Instant::now(), count: AtomicUsize::new(usize::MAX) }
    }

    fn due(&self, number: usize) -> Instant {
        self.begin + INTERVAL * number as u32
    }

    /// How many records are due before this moment.
    fn due_before(&self, moment: Instant) -> usize {
        (moment - self.begin).as_nanos().div_ceil(INTERVAL.as_nanos()) as usize
    }

    fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    /// Lets the flow end after the records that are due by now.
    pub(super) fn end(&self) {
        self.count.fetch_min(self.due_before(Instant::now()), Ordering::Relaxed);
    }

    /// Writes and reads until the [end](Self::end), and until every record has arrived.
    pub(super) fn run(&self, site: &Site, topic: &Topic) -> Result<Arrivals> {
        // If one of them fails, the others must not wait for it.
        let give_up = |_: &anyhow::Error| self.count.store(0, Ordering::Relaxed);
        thread::scope(|scope| {
            let producer = |first| scope.spawn(move || self.produce(site, topic, first).inspect_err(give_up));
            let producers = (0..PRODUCERS).map(producer).collect::<Vec<_>>();
            let arrivals = self.consume(site, topic).inspect_err(give_up);
            producers.into_iter().try_for_each(|producer| producer.join().expect("no panic"))?;
            arrivals
        })
    }

    fn produce(&self, site: &Site, topic: &Topic, mut next: usize) -> Result<()> {
        let mut route = Route::open(site, topic, 0)?;
        let mut value = [0x5a; VALUE_BYTES];
        while next < self.count() {
            thread::sleep(self.due(next).saturating_duration_since(Instant::now()));
            let (now, timestamp) = (Instant::now(), Timestamp(SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as i64));
            let mut batch = BatchBuilder::new(Compression::NONE);
            for _ in 0..BATCH_RECORDS_MAX {
                value[..8].copy_from_slice(&(next as u64).to_be_bytes());
                batch.append(timestamp, None, Some(&value), &[]);
                next += PRODUCERS;
                if self.due(next) > now {
                    break;
                }
            }
            route.produce(&batch.build())?;
        }
        Ok(())
    }

    fn consume(&self, site: &Site, topic: &Topic) -> Result<Arrivals> {
        let mut route = Route::open(site, topic, 0)?;
        let (mut at, mut offset) = (Vec::new(), Offset(0));
        let (mut missing, mut progress) = (0, Instant::now());
        while missing < self.count() {
            route.fetch(&mut offset, 1 << 20, |batch| {
                let now = Instant::now();
                ensure!(batch.crc_is_valid(), "a batch of the small flow has the wrong CRC");
                for record in batch.records(batch.body()) {
                    let value = record.map_err(|error| anyhow!("a record of the small flow: {error:?}"))?.value;
                    let number = value.and_then(<[u8]>::first_chunk).map(|bytes| u64::from_be_bytes(*bytes) as usize);
                    let number = number.filter(|number| *number <= self.due_before(now));
                    let number = number.context("the small flow has a record that we did not write")?;
                    at.resize(at.len().max(number + 1), None);
                    // A producer may repeat a batch when the leader changes.
                    at[number].get_or_insert(now);
                }
                Ok(())
            })?;
            while at.get(missing).is_some_and(Option::is_some) {
                (missing, progress) = (missing + 1, Instant::now());
            }
            ensure!(progress.elapsed() < TIMEOUT, "record {missing} of the small flow does not arrive");
        }
        Ok(Arrivals { at, changes: route.changes })
    }

    /// The milliseconds that the records took that were due in this time, in ascending order.
    pub(super) fn latencies(&self, arrivals: &Arrivals, (begin, end): Span) -> Result<Vec<f64>> {
        let latency = |number: usize| {
            let at = arrivals.at.get(number).copied().flatten().context("a record of the small flow is missing")?;
            Ok((at - self.due(number)).as_secs_f64() * 1000.0)
        };
        let mut latencies = (self.due_before(begin)..self.due_before(end)).map(latency).collect::<Result<Vec<_>>>()?;
        latencies.sort_by(f64::total_cmp);
        Ok(latencies)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_shows_in_every_record_that_was_due_meanwhile() {
        let flow = Flow::new();
        let arrivals = Arrivals { at: vec![Some(flow.due(100)); 100], changes: 0 };
        let latencies = flow.latencies(&arrivals, (flow.due(10), flow.due(100))).unwrap();
        assert_eq!((latencies.len(), latencies[0].round(), latencies[89].round()), (90, 1.0, 90.0));
        assert!(flow.latencies(&arrivals, (flow.due(10), flow.due(101))).is_err(), "one has not arrived");
    }
}
