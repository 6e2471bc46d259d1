//! Producers that write to many partitions, and follow the leaders from broker to broker.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use protocol::{
    ErrorCode,
    api::decode_response,
    messages::{
        metadata::{MetadataRequest, MetadataRequestTopic},
        produce::ProduceRequest,
    },
    types::Str,
};

use super::mover::Span;
use crate::{
    payload::{Frame, Payload},
    wire::{Connection, Target, Topic},
};

/// How many requests are in progress, if producers write as fast as they can.
const REQUESTS: usize = 10;
/// How many there may be at a steady rate. Like those of Kafka, producers then go on while an answer is late.
const REQUESTS_MAX: usize = 50;
/// A partition without a leader for so long has failed.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A request that was acknowledged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Write {
    /// When it was to be sent. A producer that waits for one answer is late with the next requests.
    pub(crate) due: Instant,
    pub(crate) took: Duration,
}

/// When producers send, and when they stop.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Pace<'a> {
    /// As fast as they can, until each partition has this many requests.
    Fill(u64),
    /// As fast as they can, until then.
    Until(Instant),
    /// This many a second, until it is over.
    Steady(f64, &'a AtomicBool),
}

struct Partition<'a> {
    topic: &'a Topic,
    index: i32,
    frame: Frame,
    /// The place of its leader in the cluster.
    leader: usize,
}

/// Has one request in progress at a time.
struct Producer<'a> {
    targets: &'a [Target],
    payload: &'a Payload,
    /// To each node, once it is needed.
    connections: Vec<Option<Connection>>,
    partitions: Vec<Partition<'a>>,
}

/// Writes `payload` to all partitions in turn; returns what was acknowledged.
pub(crate) fn run(targets: &[Target], topics: &[Topic], payload: &Payload, pace: Pace<'_>) -> Result<Vec<Write>> {
    let count = if matches!(pace, Pace::Steady(..)) { REQUESTS_MAX } else { REQUESTS };
    let mut producers = (0..count).map(|_| Producer::new(targets, payload)).collect::<Vec<_>>();
    let mut turns = (0..count).cycle();
    for topic in topics {
        for (index, frame) in (0..).zip(payload.frames(&targets[0], topic)?) {
            let turn = turns.next().unwrap_or_default();
            producers[turn].partitions.push(Partition { topic, index, frame, leader: 0 });
        }
    }
    let writes = thread::scope(|scope| {
        let threads = producers.into_iter().enumerate();
        let threads =
            threads.map(|(at, producer)| scope.spawn(move || producer.run(at, count, pace))).collect::<Vec<_>>();
        threads.into_iter().map(|thread| thread.join().expect("no panic")).collect::<Result<Vec<_>>>()
    })?;
    Ok(writes.concat())
}

/// Milliseconds that producers waited for requests that were due in this time, in ascending order.
pub(crate) fn waits(writes: &[Write], (begin, end): Span) -> Vec<f64> {
    let within = writes.iter().filter(|write| (begin..end).contains(&write.due));
    let mut waits = within.map(|write| write.took.as_secs_f64() * 1000.0).collect::<Vec<_>>();
    waits.sort_by(f64::total_cmp);
    waits
}

impl<'a> Producer<'a> {
    fn new(targets: &'a [Target], payload: &'a Payload) -> Self {
        Self { targets, payload, connections: targets.iter().map(|_| None).collect(), partitions: Vec::new() }
    }

    /// Writes to its partitions in turn, as the one at the place `at` of `count` producers.
    fn run(mut self, at: usize, count: usize, pace: Pace<'_>) -> Result<Vec<Write>> {
        let begin = Instant::now();
        let mut writes = Vec::new();
        for number in 0.. {
            let due = match pace {
                Pace::Fill(requests) if number == requests * self.partitions.len() as u64 => break,
                Pace::Until(end) if Instant::now() > end => break,
                Pace::Steady(_, is_over) if is_over.load(Ordering::Relaxed) => break,
                Pace::Fill(_) | Pace::Until(_) => Instant::now(),
                Pace::Steady(rate, _) => {
                    let turn = number as f64 * count as f64 + at as f64;
                    begin + Duration::from_secs_f64(turn / rate)
                }
            };
            thread::sleep(due.saturating_duration_since(Instant::now()));
            self.write(number as usize % self.partitions.len())?;
            writes.push(Write { due, took: due.elapsed() });
        }
        Ok(writes)
    }

    /// Writes to a partition, wherever its leader is by then.
    fn write(&mut self, at: usize) -> Result<()> {
        let begin = Instant::now();
        loop {
            let partition = &mut self.partitions[at];
            let frame = &mut partition.frame;
            let connection = connect(&mut self.connections, self.targets, partition.leader)?;
            connection.send_frame(&mut frame.head, &self.payload.bytes, &frame.tail)?;
            let (_, response) = decode_response::<ProduceRequest<'_>>(connection.receive()?, frame.version)?;
            let answer = response.responses.first().and_then(|topic| topic.partition_responses.first());
            let answer = answer.context("Produce: an empty response")?;
            match answer.error_code {
                ErrorCode::NONE => return Ok(()),
                // A new broker may not have heard of the topic yet.
                ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::UNKNOWN_TOPIC_ID => {}
                error => bail!("Produce to {}-{}: {error}", partition.topic.name, partition.index),
            }
            // Since KIP-951, the answer names the new leader.
            let named = usize::try_from(answer.current_leader.leader_id.0 - 1).ok();
            match named.filter(|place| *place != partition.leader) {
                Some(place) => partition.leader = place,
                None => self.find_leader(at)?,
            }
            ensure!(begin.elapsed() < TIMEOUT, "a partition has no leader");
        }
    }

    fn find_leader(&mut self, at: usize) -> Result<()> {
        let partition = &mut self.partitions[at];
        let name = Some(Str::from(partition.topic.name.clone()));
        let topic = MetadataRequestTopic { name, ..MetadataRequestTopic::default() };
        let request = MetadataRequest { topics: Some(vec![topic]), ..MetadataRequest::default() };
        let response = connect(&mut self.connections, self.targets, 0)?.call(&request)?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let found = partitions.find(|found| found.partition_index == partition.index);
        let place = found.and_then(|found| usize::try_from(found.leader_id.0 - 1).ok());
        match place.filter(|place| *place != partition.leader) {
            Some(place) => partition.leader = place,
            None => thread::sleep(Duration::from_millis(10)),
        }
        Ok(())
    }
}

fn connect<'a>(
    connections: &'a mut [Option<Connection>],
    targets: &[Target],
    place: usize,
) -> Result<&'a mut Connection> {
    match &mut connections[place] {
        Some(connection) => Ok(connection),
        none => Ok(none.insert(Connection::open(&targets[place])?)),
    }
}
