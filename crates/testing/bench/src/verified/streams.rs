//! The producer and the reader of each partition.
//!
//! Every error is retried, even an unexpected sequence number or offset, which a deposed leader can return. If such an
//! error is due to data loss, the partition stops making progress, and the run fails with that error.

use std::{
    collections::BTreeMap,
    mem,
    sync::{Arc, atomic::Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use protocol::{
    messages::{fetch::PartitionData, produce::ProduceRequest},
    records::{BatchBuilder, Compression},
    types::{ProducerEpoch, ProducerId},
};

use super::{
    Shared,
    ledger::{self, Ledger, Violation},
};
use crate::{
    cluster::router::{RETRY_LIMIT, Router, place, retry},
    wire::{
        Target, Topic,
        requests::{self, check},
    },
};

const BATCH_RECORDS: i64 = 5;
const FETCH_BYTES: i32 = 1 << 20;

#[derive(Debug)]
struct Stream {
    producer: (ProducerId, ProducerEpoch),
    acknowledged: i64,
    acknowledged_at: Instant,
    /// The batch that awaits its acknowledgment.
    pending: Option<Vec<u8>>,
    ledger: Ledger,
    /// When the reader last verified a record.
    progressed: Instant,
}

#[derive(Debug)]
pub(super) struct Streams {
    router: Router,
    topic: Topic,
    /// By partition.
    streams: Vec<Stream>,
    /// The partitions that each node leads.
    leaders: BTreeMap<usize, Vec<i32>>,
    /// The last error of the current or previous step.
    error: Option<anyhow::Error>,
    shared: Arc<Shared>,
}

impl Streams {
    pub(super) fn open(targets: &[Target], topic: Topic, shared: Arc<Shared>) -> Result<Self> {
        let mut router = Router::new(targets);
        let mut streams = Vec::new();
        for partition in 0..topic.partitions {
            let producer = retry("getting a producer ID", || router.on_any(|node| node.init_producer_id(None)))?;
            let (ledger, now) = (Ledger::new(partition), Instant::now());
            streams.push(Stream {
                producer,
                acknowledged: 0,
                acknowledged_at: now,
                pending: None,
                ledger,
                progressed: now,
            });
        }
        Ok(Self { router, topic, streams, leaders: BTreeMap::new(), error: None, shared })
    }

    /// Sends the pending batches, and new ones if `is_producing`, and reads. Returns whether all requests succeeded.
    pub(super) fn step(&mut self, is_producing: bool) -> Result<bool> {
        if self.error.take().is_some() || self.leaders.is_empty() {
            self.find_leaders();
        }
        for (partition, stream) in (0..).zip(&mut self.streams) {
            if is_producing && stream.pending.is_none() {
                let ((id, epoch), first) = (stream.producer, stream.acknowledged);
                let builder = BatchBuilder::new(Compression::NONE).producer(id, epoch, i32::try_from(first)?);
                let batch = ledger::batch(builder, partition, first..first + BATCH_RECORDS);
                stream.pending = Some(batch);
            }
        }
        self.produce()?;
        self.read()?;
        for (partition, stream) in self.streams.iter().enumerate() {
            ensure!(
                stream.progressed.elapsed() < RETRY_LIMIT,
                "partition {partition} is stuck with {} records acknowledged and {} read; last error: {}",
                stream.acknowledged,
                stream.ledger.read,
                self.error.as_ref().map_or_else(|| "none".to_owned(), |error| format!("{error:#}")),
            );
        }
        Ok(self.error.is_none())
    }

    fn find_leaders(&mut self) {
        let Some(partitions) = note(&mut self.error, self.router.partitions(&self.topic)) else { return };
        self.leaders.clear();
        for partition in partitions {
            if let Some(leader) = note(&mut self.error, place(partition.leader_id)) {
                self.leaders.entry(leader).or_default().push(partition.partition_index);
            }
        }
    }

    /// Sends to all leaders before it waits for any, so that each has a request in flight.
    fn produce(&mut self) -> Result<()> {
        let mut waiting = Vec::new();
        for (&leader, partitions) in &self.leaders {
            let pending = |&index: &i32| Some((index, &self.streams[index as usize].pending.as_ref()?[..]));
            let batches = partitions.iter().filter_map(pending).collect::<Vec<_>>();
            if !batches.is_empty() {
                let sent = self.router.on(leader, |node| node.send(&requests::produce(&self.topic, batches)));
                waiting.extend(note(&mut self.error, sent).map(|_| leader));
            }
        }
        for leader in waiting {
            let results = self.router.on(leader, |node| {
                let topics = node.response::<ProduceRequest<'_>>()?.responses;
                let partitions = topics.iter().flat_map(|topic| &topic.partition_responses);
                Ok(partitions.map(|one| (one.index, one.error_code, one.base_offset.0)).collect::<Vec<_>>())
            });
            for (partition, error, offset) in note(&mut self.error, results).unwrap_or_default() {
                if note(&mut self.error, check("Produce", error)).is_none() {
                    continue;
                }
                let stream = &mut self.streams[partition as usize];
                stream.pending.take().context("an acknowledgment for a batch that was not sent")?;
                ledger::check_offset(stream.acknowledged, offset).with_context(|| location(partition, leader))?;
                stream.acknowledged += BATCH_RECORDS;
                self.shared.acknowledged.fetch_add(BATCH_RECORDS as u64, Relaxed);
                let previous = mem::replace(&mut stream.acknowledged_at, Instant::now());
                self.shared.longest_gap_ms.fetch_max(previous.elapsed().as_millis() as u64, Relaxed);
            }
        }
        Ok(())
    }

    fn read(&mut self) -> Result<()> {
        for (&leader, partitions) in &self.leaders {
            let offsets = partitions.iter().map(|&index| (index, self.streams[index as usize].ledger.read));
            let request = requests::fetch(&self.topic, offsets, FETCH_BYTES);
            let results = self.router.on(leader, |node| {
                let response = node.call(&request)?;
                check("Fetch", response.error_code)?;
                let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
                Ok(partitions.map(|one| (one.partition_index, one.error_code, records(one))).collect::<Vec<_>>())
            });
            for (partition, error, bytes) in note(&mut self.error, results).unwrap_or_default() {
                note(&mut self.error, check("Fetch", error));
                let stream = &mut self.streams[partition as usize];
                stream.ledger.verify(&bytes).with_context(|| location(partition, leader))?;
                if !bytes.is_empty() {
                    stream.progressed = Instant::now();
                }
            }
        }
        Ok(())
    }

    /// Completes the pending batches, and reads each replica from its first offset.
    pub(super) fn finish(mut self) -> Result<()> {
        while self.streams.iter().any(|stream| stream.pending.is_some()) {
            self.step(false)?;
            thread::sleep(Duration::from_millis(20));
        }
        for metadata in retry("listing replicas", || self.router.partitions(&self.topic))? {
            let partition = metadata.partition_index;
            for replica in metadata.replica_nodes {
                let replica = place(replica)?;
                self.verify_replica(partition, replica).with_context(|| location(partition, replica))?;
            }
        }
        Ok(())
    }

    fn verify_replica(&mut self, partition: i32, replica: usize) -> Result<()> {
        let acknowledged = self.streams[partition as usize].acknowledged;
        let mut ledger = Ledger::new(partition);
        loop {
            let request = requests::fetch(&self.topic, [(partition, ledger.read)], FETCH_BYTES);
            // A follower learns the high watermark with a delay.
            let bytes = retry("reading a replica", || {
                let bytes = self.router.on(replica, |node| Ok(records(requests::fetched(&node.call(&request)?)?)))?;
                let read = ledger.read;
                ensure!(!bytes.is_empty() || read >= acknowledged, Violation::Count { acknowledged, read });
                Ok(bytes)
            })?;
            let before = ledger.read;
            ledger.verify(&bytes)?;
            if ledger.read == before {
                return Ok(ledger.close(acknowledged)?);
            }
        }
    }
}

/// Keeps an error that the next step retries.
fn note<T>(error: &mut Option<anyhow::Error>, result: Result<T>) -> Option<T> {
    result.map_err(|failure| *error = Some(failure)).ok()
}

fn records(partition: &PartitionData<'_>) -> Vec<u8> {
    partition.records.as_ref().map_or_else(Vec::new, |records| records.as_bytes().to_vec())
}

fn location(partition: i32, place: usize) -> String {
    format!("partition {partition} on node {}", place + 1)
}
