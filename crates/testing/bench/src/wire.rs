//! Blocking connections for the Kafka protocol, with few copies and no runtime. Responses are parsed in the receive
//! buffer.

use std::{
    io::{self, IoSlice, Read, Write},
    net::TcpStream,
    os::fd::AsRawFd,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use mio::unix::SourceFd;
use protocol::{
    Decode, Encode,
    api::{Api, ApiKey, NextFrame, Request, decode_response, next_frame, request_frame},
    messages::api_versions::ApiVersionsRequest,
    types::{Str, Uuid},
};
use rustix::{
    io::Errno,
    net::{RecvFlags, recv},
};
use testkit::certificates::{Connector, Encrypted, Tls};

pub(crate) mod requests;
mod topics;

/// A broker that takes longer has failed.
const TIMEOUT: Duration = Duration::from_secs(120);
/// More than any response that we ask for.
const FRAME_SIZE_MAX: usize = 256 << 20;
/// The first version of CreateTopics whose response has the id of the topic.
const CREATE_TOPICS_WITH_ID: i16 = 7;
/// The last version of Produce and of Fetch in which a topic has a name.
const LAST_WITH_NAMES: i16 = 12;
/// The position of the correlation id in a request frame, after size, API key and version.
pub(crate) const CORRELATION_AT: usize = 8;

/// A broker's address and the versions it supports.
#[derive(Clone, Debug, Default)]
pub(crate) struct Target {
    /// `host:port`.
    pub(crate) address: String,
    /// For each API key, the highest version that both sides support.
    versions: Vec<(i16, i16)>,
    /// How to encrypt connections, if the broker uses TLS.
    tls: Option<Connector>,
}

impl Target {
    /// Asks the broker for its versions.
    pub(crate) fn ask(address: &str, tls: Option<&Tls>) -> Result<Self> {
        let tls = tls.map(Connector::new).transpose()?;
        let mut target = Self { address: address.to_owned(), versions: vec![(ApiKey::API_VERSIONS.0, 0)], tls };
        let mut connection = Connection::open(&target)?;
        let answer = connection.call(&ApiVersionsRequest::default())?;
        ensure!(answer.error_code.is_none(), "ApiVersions: {}", answer.error_code);
        let versions = answer.api_keys.iter().filter_map(|theirs| {
            let ours = Api::of(ApiKey(theirs.api_key))?;
            Some((theirs.api_key, theirs.max_version.min(ours.max)))
        });
        target.versions = versions.collect();
        // Other brokers than Apache Kafka may know topics by id in some requests, and not say the id of a new one.
        if target.version(ApiKey::CREATE_TOPICS).is_ok_and(|version| version < CREATE_TOPICS_WITH_ID) {
            let by_id = [ApiKey::PRODUCE.0, ApiKey::FETCH.0];
            for (_, version) in target.versions.iter_mut().filter(|(key, _)| by_id.contains(key)) {
                *version = LAST_WITH_NAMES.min(*version);
            }
        }
        Ok(target)
    }

    /// The version to use for `key`.
    pub(crate) fn version(&self, key: ApiKey) -> Result<i16> {
        let found = self.versions.iter().find(|(api, _)| *api == key.0);
        found.map(|(_, version)| *version).with_context(|| format!("{} does not support {key}", self.address))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Topic {
    pub(crate) name: String,
    pub(crate) id: Uuid,
    pub(crate) partitions: i32,
}

/// Some partitions of some topics.
pub(crate) type Partitions<'a> = Vec<(&'a Topic, Vec<i32>)>;

#[derive(Debug)]
enum Stream {
    Plain(TcpStream),
    Tls(Box<Encrypted<TcpStream>>),
}

impl Stream {
    fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(stream) => stream,
            Self::Tls(stream) => &stream.sock,
        }
    }
}

impl Read for Stream {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.read(into),
            Self::Tls(stream) => stream.read(into),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.write(bytes),
            Self::Tls(stream) => stream.write(bytes),
        }
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.write_vectored(pieces),
            Self::Tls(stream) => stream.write_vectored(pieces),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.flush(),
            Self::Tls(stream) => stream.flush(),
        }
    }
}

pub(crate) fn connect(address: &str) -> Result<TcpStream> {
    let socket = TcpStream::connect(address).with_context(|| format!("connecting to {address}"))?;
    configure(&socket)?;
    Ok(socket)
}

fn configure(socket: &TcpStream) -> Result<()> {
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.set_write_timeout(Some(TIMEOUT))?;
    Ok(())
}

#[derive(Debug)]
pub(crate) struct Connection {
    target: Target,
    stream: Stream,
    /// `buffer[start..end]` is received but not parsed yet.
    buffer: Vec<u8>,
    start: usize,
    end: usize,
    correlation: i32,
    client_id: String,
}

impl Connection {
    pub(crate) fn open(target: &Target) -> Result<Self> {
        let socket = connect(&target.address)?;
        let stream = match &target.tls {
            Some(tls) => Stream::Tls(Box::new(tls.connect(&target.address, socket)?)),
            None => Stream::Plain(socket),
        };
        Ok(Self::new(stream, target.clone()))
    }

    /// The other end of a connection.
    pub(crate) fn over(socket: TcpStream, target: Target) -> Result<Self> {
        configure(&socket)?;
        Ok(Self::new(Stream::Plain(socket), target))
    }

    fn new(stream: Stream, target: Target) -> Self {
        let client_id = "milena-bench".to_owned();
        Self { target, stream, buffer: vec![0; 64 << 10], start: 0, end: 0, correlation: 0, client_id }
    }

    pub(crate) fn with_client_id(self, client_id: String) -> Self {
        Self { client_id, ..self }
    }

    /// Sends a request and waits for the response. No other request may be pending.
    pub(crate) fn call<'a, R>(&'a mut self, request: &R) -> Result<R::Response>
    where
        R: Request<'a> + Encode,
        R::Response: Decode<'a>,
    {
        self.send(request)?;
        self.response::<R>()
    }

    /// The response to the last request, which was of this kind.
    pub(crate) fn response<'a, R>(&'a mut self) -> Result<R::Response>
    where
        R: Request<'a>,
        R::Response: Decode<'a>,
    {
        let (version, correlation) = (self.target.version(ApiKey(R::KEY))?, self.correlation);
        let (answered, response) = decode_response::<R>(self.receive()?, version)?;
        ensure!(answered == correlation, "a response to another request");
        Ok(response)
    }

    /// Encodes a request, to be sent with [`send_encoded`](Self::send_encoded) as often as you like.
    pub(crate) fn encoded<'a, R: Request<'a> + Encode>(&self, request: &R) -> Result<Vec<u8>> {
        Ok(request_frame(request, self.target.version(ApiKey(R::KEY))?, 0, Some(Str::from(&self.client_id)))?)
    }

    /// Sends an encoded request with the next correlation id.
    pub(crate) fn send_encoded(&mut self, frame: &mut [u8]) -> Result<()> {
        self.correlation += 1;
        frame[CORRELATION_AT..CORRELATION_AT + 4].copy_from_slice(&self.correlation.to_be_bytes());
        self.send_bytes(frame)
    }

    pub(crate) fn send_bytes(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.stream.write_all(bytes)?)
    }

    /// Sends a request; returns its version.
    pub(crate) fn send<'a, R: Request<'a> + Encode>(&mut self, request: &R) -> Result<i16> {
        let mut frame = self.encoded(request)?;
        self.send_encoded(&mut frame)?;
        self.target.version(ApiKey(R::KEY))
    }

    /// Sends an encoded frame in pieces; returns its correlation id, which it writes into the first piece.
    pub(crate) fn send_frame(&mut self, head: &mut [u8], records: &[u8], tail: &[u8]) -> Result<i32> {
        self.correlation += 1;
        head[CORRELATION_AT..CORRELATION_AT + 4].copy_from_slice(&self.correlation.to_be_bytes());
        let mut slices = [IoSlice::new(head), IoSlice::new(records), IoSlice::new(tail)];
        let mut slices = &mut slices[..];
        while !slices.is_empty() {
            match self.stream.write_vectored(slices)? {
                0 => bail!("the broker accepts no more data"),
                count => IoSlice::advance_slices(&mut slices, count),
            }
        }
        Ok(self.correlation)
    }

    /// The next frame, without its size.
    pub(crate) fn receive(&mut self) -> Result<&[u8]> {
        loop {
            match next_frame(&self.buffer[self.start..self.end], FRAME_SIZE_MAX) {
                NextFrame::Whole(frame) => {
                    let begin = self.start + 4;
                    self.start = begin + frame.len();
                    return Ok(&self.buffer[begin..self.start]);
                }
                NextFrame::Refused { size } => bail!("the broker sends a response of {size} bytes, which is too large"),
                NextFrame::Incomplete { needed } => self.fill(needed)?,
            }
        }
    }

    /// Has `poll` tell when something arrives.
    pub(crate) fn register(&self, poll: &mio::Poll, token: mio::Token) -> Result<()> {
        Ok(poll.registry().register(
            &mut SourceFd(&self.stream.socket().as_raw_fd()),
            token,
            mio::Interest::READABLE,
        )?)
    }

    /// Reads what has arrived, and does not wait for more. Returns `false` if the other end has closed the connection.
    pub(crate) fn read_arrived(&mut self) -> Result<bool> {
        loop {
            self.make_room(match next_frame(&self.buffer[self.start..self.end], FRAME_SIZE_MAX) {
                NextFrame::Incomplete { needed } => needed,
                _ => self.end - self.start + 1,
            });
            match recv(self.stream.socket(), &mut self.buffer[self.end..], RecvFlags::DONTWAIT) {
                Ok((_, 0)) => return Ok(false),
                Ok((_, count)) => self.end += count,
                Err(Errno::AGAIN) => return Ok(true),
                Err(error) => return Err(error.into()),
            }
            // What comes later is told again.
            if self.end < self.buffer.len() {
                return Ok(true);
            }
        }
    }

    /// Whether [`receive`](Self::receive) returns a frame at once.
    pub(crate) fn has_frame(&self) -> bool {
        !matches!(next_frame(&self.buffer[self.start..self.end], FRAME_SIZE_MAX), NextFrame::Incomplete { .. })
    }

    /// Reads once, after making room for a frame of `needed` bytes.
    fn fill(&mut self, needed: usize) -> Result<()> {
        self.make_room(needed);
        match self.stream.read(&mut self.buffer[self.end..])? {
            0 => bail!("the broker closed the connection"),
            count => self.end += count,
        }
        Ok(())
    }

    fn make_room(&mut self, needed: usize) {
        if self.start == self.end {
            (self.start, self.end) = (0, 0);
        }
        if self.buffer.len() < self.start + needed {
            self.buffer.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
            if self.buffer.len() < needed {
                self.buffer.resize(needed.next_power_of_two(), 0);
            }
        }
    }
}
