//! Transactions: how many a broker commits per second, and what one costs it.
//!
//! Each producer has a connection and a partition of its own, and works as clients do since Apache Kafka 4.0: it
//! writes, ends the transaction, and begins the next one with the epoch from the answer. All of them run on one thread,
//! and each encodes its batch once.
//!
//! Milena syncs the log of the coordinator and the markers before it acknowledges; Apache Kafka leaves them in the page
//! cache unless `flush.messages` is set. So we also measure it with `flush.messages=1` on its internal topics.

use std::{
    ops::Range,
    path::Path,
    thread,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context, Result, ensure};
use protocol::{
    codec::Records,
    messages::{
        end_txn::EndTxnRequest,
        init_producer_id::InitProducerIdRequest,
        produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    },
    records::{
        BatchBuilder, Compression,
        batch::{PRODUCER_EPOCH_AT, PRODUCER_ID_AT, patch_crc},
    },
    types::{ProducerEpoch, ProducerId, Str, Timestamp},
};

use crate::{
    clients::{self, Client, Next, is_done},
    groups::{find_coordinator, start_synced},
    rows::turns,
    system::{Floor, Launch, System},
    table::{self, Better, Column, Measured},
    usage::{Meter, sync_disk},
    wire::{Connection, Target, Topic},
};

const PRODUCERS: [usize; 3] = [1, 10, 100];
/// Records of a transaction, and the size of each.
const RECORDS: (usize, usize) = (10, 1024);
/// Transactions that each producer commits first, to find out how many fit into a pass.
const PROBE: u64 = 20;
/// Approximate length of a pass.
const SECONDS: f64 = 3.0;
/// Measures the brokers in alternating passes and prints the results.
pub(crate) fn run(launches: &mut [Launch], rounds: usize, floor: Option<&Path>) -> Result<()> {
    let mut systems = Vec::new();
    for launch in launches.iter_mut() {
        systems.push(System::start(launch)?);
        systems.extend(start_synced(launch)?);
    }
    if let Some(home) = floor {
        systems.push(System::floor(&home.join("transactions"), Floor::Commits)?);
    }
    let mut measured: Vec<Measured> = systems.iter().map(|system| (system.name.clone(), Vec::new())).collect();
    for round in 0..=rounds {
        for at in turns(round, systems.len()) {
            let system = &systems[at];
            let mut passes = Vec::new();
            for producers in PRODUCERS {
                let pass = pass(system, round, producers);
                passes.extend(pass.with_context(|| format!("{producers} producers on {}", system.name))?);
            }
            eprintln!("Transactions {round}/{rounds} {}: {passes:.1?}", system.name);
            // The first pass only warms the broker up.
            if round > 0 {
                measured[at].1.push(passes);
            }
        }
    }
    let heads = PRODUCERS.map(|producers| {
        let with = if producers == 1 { "1 producer".to_owned() } else { format!("{producers} producers") };
        [(format!("{with}, per s"), Better::More), (format!("{with}, CPU ms each"), Better::Less)]
    });
    let columns = heads.iter().flatten().map(|(head, better)| Column {
        head,
        digits: if *better == Better::More { 0 } else { 2 },
        better: *better,
    });
    let (records, size) = RECORDS;
    let title = format!("Transactions of {records} records of {size} bytes; CPU of the broker");
    table::compare(&title, &columns.collect::<Vec<_>>(), &measured)?;
    Ok(())
}

/// Returns the transactions per second, and the broker's CPU milliseconds for each.
fn pass(system: &System, round: usize, producers: usize) -> Result<[f64; 2]> {
    let mut connection = Connection::open(&system.target)?;
    let topic = connection.create_topic(&format!("transactions-{round}-{producers}"), i32::try_from(producers)?)?;
    let producer = |at| Producer::begin(&system.target, &topic, at);
    let mut all = (0..producers).map(producer).collect::<Result<Vec<_>>>()?;
    let probed = commit(&mut all, PROBE)?;
    let each = ((SECONDS * PROBE as f64 / probed.as_secs_f64()) as u64).max(PROBE);
    sync_disk();
    let meter = Meter::start(system.pid)?;
    commit(&mut all, each)?;
    let usage = meter.stop()?;
    connection.delete_topic(&topic)?;
    let transactions = (each * producers as u64) as f64;
    Ok([transactions / usage.wall, usage.broker * 1000.0 / transactions])
}

/// Lets each producer commit so many transactions; returns how long it took.
fn commit(producers: &mut [Producer], each: u64) -> Result<Duration> {
    producers.iter_mut().for_each(|producer| producer.left = each);
    let begin = Instant::now();
    clients::run(producers)?;
    Ok(begin.elapsed())
}

struct Producer {
    connection: Connection,
    transactional_id: String,
    id: ProducerId,
    epoch: ProducerEpoch,
    /// The encoded Produce request.
    produce: Vec<u8>,
    /// Where its batch is.
    batch: Range<usize>,
    /// Whether the records of the current transaction are written.
    is_written: bool,
    left: u64,
}

impl Producer {
    fn begin(target: &Target, topic: &Topic, at: usize) -> Result<Self> {
        let mut connection = Connection::open(target)?;
        let transactional_id = format!("{}-{at}", topic.name);
        find_coordinator(&mut connection, &transactional_id, 1)?;
        let (id, epoch) = loop {
            let response = connection.call(&InitProducerIdRequest {
                transactional_id: Some(Str::from(&*transactional_id)),
                transaction_timeout_ms: 60_000,
                ..InitProducerIdRequest::default()
            })?;
            if is_done("InitProducerId", response.error_code)? {
                break (response.producer_id, response.producer_epoch);
            }
            thread::sleep(Duration::from_millis(2));
        };
        let (records, size) = RECORDS;
        let value = vec![b'x'; size];
        let now = Timestamp(SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as i64);
        // Each transaction has an epoch of its own, so its sequence begins at 0.
        let mut batch = BatchBuilder::new(Compression::NONE).producer(id, epoch, 0).transactional();
        (0..records).for_each(|_| batch.append(now, None, Some(&value), &[]));
        let batch = batch.build();
        let index = i32::try_from(at)?;
        let data = PartitionProduceData { index, records: Some(Records::Bytes((&*batch).into())) };
        let topic = TopicProduceData { name: Str::from(&*topic.name), topic_id: topic.id, partition_data: vec![data] };
        let produce = connection.encoded(&ProduceRequest {
            transactional_id: Some(Str::from(&*transactional_id)),
            acks: -1,
            timeout_ms: 60_000,
            topic_data: vec![topic],
        })?;
        let start = produce.windows(batch.len()).position(|bytes| bytes == batch);
        let start = start.context("the batch is not in its request")?;
        let batch = start..start + batch.len();
        Ok(Self { connection, transactional_id, id, epoch, produce, batch, is_written: false, left: 0 })
    }
}

impl Client for Producer {
    fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    /// Writes the records of a transaction, or commits them.
    fn ask(&mut self) -> Result<()> {
        if self.is_written {
            let end = EndTxnRequest {
                transactional_id: Str::from(&*self.transactional_id),
                producer_id: self.id,
                producer_epoch: self.epoch,
                committed: true,
            };
            return self.connection.send(&end).map(drop);
        }
        let batch = &mut self.produce[self.batch.clone()];
        batch[PRODUCER_ID_AT..PRODUCER_ID_AT + 8].copy_from_slice(&self.id.0.to_be_bytes());
        batch[PRODUCER_EPOCH_AT..PRODUCER_EPOCH_AT + 2].copy_from_slice(&self.epoch.0.to_be_bytes());
        patch_crc(batch);
        self.connection.send_encoded(&mut self.produce)
    }

    fn hear(&mut self) -> Result<Next> {
        if !self.is_written {
            let response = self.connection.response::<ProduceRequest<'_>>()?;
            let written = response.responses.first().and_then(|topic| topic.partition_responses.first());
            self.is_written = is_done("Produce", written.context("Produce: an empty response")?.error_code)?;
            return Ok(if self.is_written { Next::Ask } else { Next::AskAgain });
        }
        let response = self.connection.response::<EndTxnRequest<'_>>()?;
        if !is_done("EndTxn", response.error_code)? {
            return Ok(Next::AskAgain);
        }
        (self.id, self.epoch) = (response.producer_id, response.producer_epoch);
        ensure!(self.id >= ProducerId(0), "the broker does not support transaction.version 2");
        (self.is_written, self.left) = (false, self.left - 1);
        Ok(if self.left == 0 { Next::End } else { Next::Ask })
    }
}
