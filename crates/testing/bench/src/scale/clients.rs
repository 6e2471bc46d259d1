//! The dimensions that connections make: polling consumers and slow producers.

use std::{
    io::{ErrorKind, Read, Write},
    net::TcpStream,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use protocol::{
    api::{ApiKey, NextFrame, decode_response, next_frame},
    messages::{fetch::FetchRequest, produce::ProduceRequest},
};
use rustix::{
    net::sockopt::set_socket_send_buffer_size,
    process::{Resource, Rlimit, getrlimit, setrlimit},
};

use super::{
    report::Cell,
    site::{MICRO, Site},
};
use crate::{
    clients::{self, Client, Next},
    payload::Payload,
    usage::{anonymous_mib, threads},
    wire::{
        Connection, Topic, connect,
        requests::{self, check},
    },
};

/// The default `fetch.max.wait.ms`.
const POLL_MS: i32 = 500;
const POLLS: usize = 8;

const REQUEST_BYTES: usize = 1_000_000;
const SEND_TIME: Duration = Duration::from_secs(5);
/// Keeps a producer that the broker holds back from moving its whole request into the kernel's buffers.
const SEND_BUFFER: usize = 64 << 10;
/// The default `delivery.timeout.ms`.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(120);

/// Each client needs a descriptor.
pub(super) fn raise_open_file_limit() -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    Ok(setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?)
}

/// Runs `work`, and returns its result with the node's peak threads and memory.
fn with_peaks<T>(site: &Site, work: impl FnOnce() -> Result<T>) -> Result<(T, [f64; 2])> {
    let (pid, is_over) = (site.pid()?, AtomicBool::new(false));
    thread::scope(|scope| {
        let sampler = scope.spawn(|| {
            let mut peaks = [0.0; 2];
            loop {
                peaks = [threads(pid)?.max(peaks[0]), anonymous_mib(pid)?.max(peaks[1])];
                if is_over.load(Ordering::Relaxed) {
                    return anyhow::Ok(peaks);
                }
                thread::sleep(Duration::from_millis(20));
            }
        });
        let result = work();
        is_over.store(true, Ordering::Relaxed);
        Ok((result?, sampler.join().map_err(|_| anyhow!("the sampler panicked"))??))
    })
}

pub(super) fn consumers(site: &mut Site, count: usize) -> Result<()> {
    let topic = &site.create_topics("empty", 1, 10, &[])?.remove(0);
    site.settle()?;
    site.row("threads without clients", |site| threads(site.pid()?));
    let mut consumers = Vec::new();
    for number in 0..count {
        let mut connection = site.connect()?;
        // Waiting for a response keeps the listen backlog from overflowing.
        connection.call(&requests::metadata(Some(Vec::new())))?;
        consumers.push(Consumer { connection, topic, partition: number as i32 % 10, session: (0, 0), left: 0 });
    }
    let mut poll = |polls: usize| {
        consumers.iter_mut().for_each(|consumer| consumer.left = polls);
        clients::run(&mut consumers)
    };
    let (cpu, [threads, memory]) = with_peaks(site, || {
        poll(POLLS / 2)?;
        site.cpu_of(|| poll(POLLS))
    })?;
    site.row("peak threads", |_| Ok(threads));
    site.row("peak memory, MiB", |_| Ok(memory));
    site.row("empty fetch, CPU µs", |_| Ok(Cell::cost(cpu / (count * POLLS) as f64 * MICRO)));
    Ok(())
}

/// Like a Java consumer, it uses a fetch session if it gets one, and otherwise requests one with every fetch.
struct Consumer<'a> {
    connection: Connection,
    topic: &'a Topic,
    partition: i32,
    /// The ID and the next epoch.
    session: (i32, i32),
    left: usize,
}

impl Client for Consumer<'_> {
    fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    fn ask(&mut self) -> Result<()> {
        let (session_id, session_epoch) = self.session;
        let full = || requests::fetch(self.topic, [(self.partition, 0)], 1 << 20);
        let request = if session_id == 0 { full() } else { FetchRequest::default() };
        let request = FetchRequest { max_wait_ms: POLL_MS, min_bytes: 1, session_id, session_epoch, ..request };
        self.connection.send(&request).map(drop)
    }

    fn hear(&mut self) -> Result<Next> {
        let response = self.connection.response::<FetchRequest<'_>>()?;
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|partition| check("Fetch", partition.error_code))?;
        // An error of the whole response means that the session was evicted.
        let has_session = response.error_code.is_none() && response.session_id != 0;
        self.session = if has_session { (response.session_id, self.session.1 + 1) } else { (0, 0) };
        self.left -= 1;
        Ok(if self.left == 0 { Next::End } else { Next::Ask })
    }
}

pub(super) fn slow_producers(site: &mut Site, count: usize) -> Result<()> {
    let topic = &site.create_topics("slow", 1, 10, &[])?.remove(0);
    let (batch, connection) = (Payload::of_size(REQUEST_BYTES).bytes, site.connect()?);
    let frames = (0..10).map(|partition| connection.encoded(&requests::produce(topic, [(partition, &batch[..])])));
    let frames = frames.collect::<Result<Vec<_>>>()?;
    let version = site.target().version(ApiKey::PRODUCE)?;
    let mut producers = Vec::new();
    for frame in frames.iter().cycle().take(count) {
        let socket = connect(&site.target().address)?;
        // Waiting for a response keeps the listen backlog from overflowing.
        Connection::over(socket.try_clone()?, site.target().clone())?.call(&requests::metadata(Some(Vec::new())))?;
        set_socket_send_buffer_size(&socket, SEND_BUFFER)?;
        socket.set_nonblocking(true)?;
        producers.push(SlowProducer { socket, frame, sent: 0, response: Vec::new() });
    }
    let (begin, mut acknowledged, mut failed) = (Instant::now(), 0_u32, 0_u32);
    let ((), [threads, memory]) = with_peaks(site, || {
        while !producers.is_empty() && begin.elapsed() < DELIVERY_TIMEOUT {
            let due = begin.elapsed().div_duration_f64(SEND_TIME).min(1.0);
            producers.retain_mut(|producer| {
                let outcome = producer.advance(due, version).unwrap_or(Some(false));
                acknowledged += u32::from(outcome == Some(true));
                failed += u32::from(outcome == Some(false));
                outcome.is_none()
            });
            thread::sleep(Duration::from_millis(20));
        }
        site.check()
    })?;
    let seconds = begin.elapsed().as_secs_f64();
    site.row("acknowledged", |_| Ok(f64::from(acknowledged)));
    site.row("disconnected or rejected", |_| Ok(f64::from(failed)));
    site.row("without a response after 120 s", |_| Ok(producers.len() as f64));
    site.row("until the last response, s", |_| Ok(if producers.is_empty() { seconds.into() } else { Cell::TimedOut }));
    site.row("peak threads", |_| Ok(threads));
    site.row("peak memory, MiB", |_| Ok(memory));
    Ok(())
}

struct SlowProducer<'a> {
    socket: TcpStream,
    frame: &'a [u8],
    sent: usize,
    response: Vec<u8>,
}

impl SlowProducer<'_> {
    /// Sends the request up to the share that is due. Once there is a response, returns whether it reports success.
    fn advance(&mut self, due: f64, version: i16) -> Result<Option<bool>> {
        let result = if self.sent < self.frame.len() {
            let end = (self.frame.len() as f64 * due) as usize;
            self.socket.write(&self.frame[self.sent..end]).map(|count| self.sent += count)
        } else {
            // This only succeeds if the broker has closed the connection.
            self.socket.read_to_end(&mut self.response).and(Err(ErrorKind::UnexpectedEof.into()))
        };
        if let NextFrame::Whole(frame) = next_frame(&self.response, usize::MAX) {
            let (_, response) = decode_response::<ProduceRequest<'_>>(frame, version)?;
            let partition = response.responses.first().and_then(|topic| topic.partition_responses.first());
            return Ok(Some(partition.is_some_and(|partition| partition.error_code.is_none())));
        }
        match result {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error.into()),
            _ => Ok(None),
        }
    }
}
