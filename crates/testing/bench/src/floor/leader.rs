//! The floor's sockets: one thread serves all producers and followers, from one buffer.
//!
//! A batch is touched three times: received, checked, and copied to the page cache. That is cheapest if it stays in the
//! CPU's cache in between. So we read a large request exactly to its end, handle it at once, and read the next one into
//! the same memory, from any producer. Reading ahead would push the batch out of the cache, and leave a rest that has
//! to be moved. A thread for each producer would add switches, and a wait for the lock of each file. The price is that
//! the floor writes only as many MB/s as one core can.
//!
//! A consumer does get a thread: it has one request at a time, and a read that blocks saves a system call for each.
//!
//! With [followers](super::follower), a Produce is acknowledged once all of them have it.

use std::{
    collections::{BTreeMap, VecDeque},
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    ops::Range,
    os::fd::{AsFd, AsRawFd, OwnedFd},
    path::Path,
    sync::Arc,
    thread,
};

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;
use protocol::{
    Writer,
    api::{ApiKey, FRAME_SIZE_LEN, NextFrame, next_frame, write_response},
    messages::produce::ProduceRequest,
};
use rustix::{buffer::spare_capacity, event::epoll, io::Errno, net::sockopt::set_tcp_cork};

use super::{
    Partition, Server, answer,
    follower::{self, PART_BYTES, PARTS_MAX, Part},
    opened, request, send_range,
};

/// How much we read before we know the size of a request: many small ones, or the beginning of a large one.
const FIRST_READ: usize = 128 << 10;
const FRAME_MAX: usize = 2 << 20;
const LISTENER: u64 = u64::MAX;

/// Some batches in the file of a partition.
type Written = (Arc<Mutex<Partition>>, Range<u64>);

/// A response that waits for the followers.
struct Held {
    client: u64,
    response: Vec<u8>,
    /// What they have to copy; `None` if they have to delete their files.
    written: Option<Written>,
}

struct Follower {
    stream: TcpStream,
    /// How many of [`Leader::held`] it was sent.
    sent: usize,
    /// How many of them it has written. If these are all that it was sent, it waits for more.
    confirmed: usize,
}

struct Leader {
    server: Arc<Server>,
    epoll: OwnedFd,
    /// Their places are their tokens.
    followers: Vec<Follower>,
    /// By their tokens.
    clients: BTreeMap<u64, TcpStream>,
    held: VecDeque<Held>,
}

/// Serves on a free loopback port, and prints it. The first connections are those of the followers. Runs until killed.
pub(crate) fn serve(home: &Path, followers: usize) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!("{}", listener.local_addr()?);
    let mut leader = Leader {
        server: Arc::new(Server { home: home.to_owned(), topics: Mutex::default() }),
        epoll: epoll::create(epoll::CreateFlags::CLOEXEC)?,
        followers: Vec::new(),
        clients: BTreeMap::new(),
        held: VecDeque::new(),
    };
    leader.watch(&listener, LISTENER)?;
    let (mut buffer, mut events) = (new_buffer(), Vec::with_capacity(256));
    let mut connections = 0;
    loop {
        match epoll::wait(&leader.epoll, spare_capacity(&mut events), None) {
            Err(Errno::INTR) => continue,
            waited => waited?,
        };
        for event in events.drain(..) {
            match event.data.u64() {
                LISTENER => {
                    let (stream, _) = listener.accept()?;
                    stream.set_nodelay(true)?;
                    leader.watch(&stream, connections)?;
                    if leader.followers.len() < followers {
                        leader.followers.push(Follower { stream, sent: 0, confirmed: 0 });
                    } else {
                        leader.clients.insert(connections, stream);
                    }
                    connections += 1;
                }
                token if token < followers as u64 => {
                    let follower = &mut leader.followers[token as usize];
                    if follower.stream.read(&mut [0])? == 0 {
                        return Ok(());
                    }
                    follower.confirmed = follower.sent;
                }
                token => leader.serve_client(token, &mut buffer)?,
            }
        }
        // Only now, so that each message carries as much as it can.
        leader.acknowledge()?;
        for follower in leader.followers.iter_mut().filter(|follower| follower.confirmed == follower.sent) {
            follower.send(&leader.held)?;
        }
    }
}

fn new_buffer() -> Vec<u8> {
    vec![0; FIRST_READ + FRAME_SIZE_LEN + FRAME_MAX]
}

/// Reads what has arrived, and the rest of the last request in it. Returns no requests at the end of the connection.
fn receive<'a>(mut stream: &TcpStream, buffer: &'a mut [u8]) -> Result<impl Iterator<Item = &'a [u8]> + use<'a>> {
    let (mut start, mut end) = (0, stream.read(&mut buffer[..FIRST_READ])?);
    while start < end {
        match next_frame(&buffer[start..end], FRAME_MAX) {
            NextFrame::Whole(frame) => start += FRAME_SIZE_LEN + frame.len(),
            NextFrame::Refused { size } => bail!("a request of {size} bytes is too large"),
            NextFrame::Incomplete { needed } => {
                stream.read_exact(&mut buffer[end..start + needed])?;
                end = start + needed;
            }
        }
    }
    let mut rest = &buffer[..end];
    Ok(std::iter::from_fn(move || {
        let NextFrame::Whole(frame) = next_frame(rest, FRAME_MAX) else { return None };
        rest = &rest[FRAME_SIZE_LEN + frame.len()..];
        Some(frame)
    }))
}

/// Answers the first requests of a consumer, and all that follow.
fn serve_consumer(server: &Server, stream: &TcpStream, first: &[Vec<u8>]) -> Result<()> {
    answer_all(server, stream, first.iter().map(Vec::as_slice))?;
    let mut buffer = new_buffer();
    loop {
        let mut frames = receive(stream, &mut buffer)?.peekable();
        if frames.peek().is_none() {
            return Ok(());
        }
        answer_all(server, stream, frames)?;
    }
}

fn answer_all<'a>(server: &Server, mut stream: &TcpStream, mut frames: impl Iterator<Item = &'a [u8]>) -> Result<()> {
    let writer = frames.try_fold(Writer::new(), |writer, frame| answer(server, stream, writer, frame))?;
    Ok(stream.write_all(&writer.into_bytes())?)
}

impl Leader {
    fn watch(&self, socket: impl AsFd, token: u64) -> Result<()> {
        Ok(epoll::add(&self.epoll, socket, epoll::EventData::new_u64(token), epoll::EventFlags::IN)?)
    }

    fn serve_client(&mut self, client: u64, buffer: &mut [u8]) -> Result<()> {
        let stream = self.clients.get(&client).context("an unknown connection")?;
        let mut frames = receive(stream, buffer)?.peekable();
        let Some(first) = frames.peek() else {
            self.clients.remove(&client);
            return Ok(());
        };
        // The load generator does not mix kinds of requests while one is under way.
        match opened(first)?.2.api_key {
            ApiKey::FETCH => {
                epoll::delete(&self.epoll, stream)?;
                let stream = self.clients.remove(&client).context("an unknown connection")?;
                let (server, first) = (Arc::clone(&self.server), frames.map(<[u8]>::to_vec).collect::<Vec<_>>());
                thread::spawn(move || {
                    if let Err(error) = serve_consumer(&server, &stream, &first) {
                        eprintln!("floor: {error:#}");
                    }
                });
            }
            ApiKey::PRODUCE if !self.followers.is_empty() => {
                for frame in frames {
                    let held = self.append(client, frame)?;
                    self.held.push_back(held);
                }
            }
            ApiKey::DELETE_TOPICS if !self.followers.is_empty() => {
                let response = answer(&self.server, stream, Writer::new(), first)?.into_bytes();
                ensure!(self.server.topics.lock().is_empty(), "followers can only delete all topics");
                self.held.push_back(Held { client, response, written: None });
            }
            _ => answer_all(&self.server, stream, frames)?,
        }
        Ok(())
    }

    fn append(&self, client: u64, frame: &[u8]) -> Result<Held> {
        let (mut reader, api, header) = opened(frame)?;
        let produce = request::<ProduceRequest<'_>>(&mut reader, header.api_version)?;
        let topic = produce.topic_data.first().context("Produce without a topic")?;
        let data = topic.partition_data.first().context("Produce without a partition")?;
        let partition = self.server.partition(topic.topic_id, data.index)?;
        let start = partition.lock().size;
        let mut writer = Writer::new();
        write_response(&mut writer, api, header.api_version, header.correlation_id, &self.server.produce(&produce)?)?;
        let end = partition.lock().size;
        Ok(Held { client, response: writer.into_bytes(), written: Some((partition, start..end)) })
    }

    /// Sends the responses that wait no longer, with one write for each client.
    fn acknowledge(&mut self) -> Result<()> {
        let count = self.followers.iter().map(|follower| follower.confirmed).min().unwrap_or_default();
        for follower in &mut self.followers {
            (follower.sent, follower.confirmed) = (follower.sent - count, follower.confirmed - count);
        }
        let mut responses = BTreeMap::<u64, Vec<u8>>::new();
        for held in self.held.drain(..count) {
            responses.entry(held.client).or_default().extend(held.response);
        }
        for (client, bytes) in responses {
            self.clients.get(&client).context("a producer has left")?.write_all(&bytes)?;
        }
        Ok(())
    }
}

impl Follower {
    /// Sends what it lacks, if anything. Batches of one partition travel together, so that it writes them at once.
    fn send(&mut self, held: &VecDeque<Held>) -> Result<()> {
        let mut ranges = Vec::<Written>::new();
        for next in held.range(self.sent..).take(PARTS_MAX) {
            let Some((partition, range)) = &next.written else {
                if ranges.is_empty() {
                    self.sent += 1;
                    return Ok(self.stream.write_all(&follower::table(&[]))?);
                }
                break;
            };
            match ranges.iter_mut().rfind(|(known, _)| Arc::ptr_eq(known, partition)) {
                Some((_, before)) if range.end - before.start <= PART_BYTES as u64 => before.end = range.end,
                _ => ranges.push((Arc::clone(partition), range.clone())),
            }
            self.sent += 1;
        }
        if ranges.is_empty() {
            return Ok(());
        }
        let part = |(partition, range): &Written| Part {
            file: partition.lock().file.as_raw_fd() as u32,
            bytes: (range.end - range.start) as u32,
        };
        // Otherwise each range would be a packet of its own, and wake the follower.
        set_tcp_cork(&self.stream, true)?;
        self.stream.write_all(&follower::table(&ranges.iter().map(part).collect::<Vec<_>>()))?;
        for (partition, range) in ranges {
            send_range(&self.stream, &partition.lock().file, range)?;
        }
        Ok(set_tcp_cork(&self.stream, false)?)
    }
}
