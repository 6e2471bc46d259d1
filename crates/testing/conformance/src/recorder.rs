//! A proxy between the clients and the node that records requests and responses.
//!
//! The node advertises the recorder's address, so the recorder sees everything that a client sends. For each client,
//! API and version it keeps some requests of different lengths, each with its response. That is enough to show how the
//! client uses the protocol, however long the run is.
//!
//! A frame is an `int32` size followed by that many bytes. A request begins with API key, version, correlation id and
//! client id; a response begins with the correlation id. The recorder reads only these fields, and the name of the
//! client in ApiVersions.

use std::collections::{BTreeMap, HashMap};
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread;

use anyhow::Result;

/// Maximum number of requests to keep for each client, API and version.
const KEPT_OF_A_KIND: usize = 50;
/// We forward larger frames but do not keep them.
const FRAME_SIZE_MAX: usize = 1 << 20;

const API_VERSIONS: i16 = 18;

/// Client, API key and version.
pub type Kind = (String, i16, i16);

/// A request, and the node's response if there was one, both without their size.
#[derive(Clone, Debug, Default)]
pub struct Exchange {
    /// Header and body of the request.
    pub request: Vec<u8>,
    /// Header and body of the response.
    pub response: Vec<u8>,
}

type Kept = Arc<Mutex<BTreeMap<Kind, BTreeMap<usize, Exchange>>>>;

/// Forwards all connections to its address, for as long as the program runs.
#[derive(Debug)]
pub struct Recorder {
    address: SocketAddr,
    node: Arc<OnceLock<String>>,
    kept: Kept,
}

impl Recorder {
    /// Listens on a free port. Connections wait until there is a [node](Recorder::lead_to).
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn start() -> Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        let recorder = Self { address: listener.local_addr()?, node: Arc::default(), kept: Kept::default() };
        let (node, kept) = (Arc::clone(&recorder.node), Arc::clone(&recorder.kept));
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                // If the node is down, it refuses the connection, and we close the client's connection.
                if let Ok(node) = TcpStream::connect(node.wait()) {
                    let _ = connect(client, node, &kept);
                }
            }
        });
        Ok(recorder)
    }

    /// Sets the node that all connections go to.
    ///
    /// # Panics
    /// Panics if the node was set before.
    pub fn lead_to(&self, node: String) {
        self.node.set(node).expect("a recorder stands before one node");
    }

    /// Where clients connect.
    #[must_use]
    pub fn address(&self) -> String {
        self.address.to_string()
    }

    /// Everything recorded so far.
    #[must_use]
    pub fn kept(&self) -> BTreeMap<Kind, Vec<Exchange>> {
        let kept = lock(&self.kept);
        kept.iter().map(|(kind, exchanges)| (kind.clone(), exchanges.values().cloned().collect())).collect()
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Forwards data in both directions until both have ended.
fn connect(client: TcpStream, node: TcpStream, kept: &Kept) -> std::io::Result<()> {
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let asking = Arc::new(Mutex::new(Talk { name: None, asked: HashMap::new(), kept: Arc::clone(kept) }));
    let answering = Arc::clone(&asking);
    let (from_client, to_node) = (client.try_clone()?, node.try_clone()?);
    thread::spawn(move || pass_on(from_client, to_node, |frame| _ = lock(&asking).request(frame)));
    thread::spawn(move || pass_on(node, client, |frame| _ = lock(&answering).response(frame)));
    Ok(())
}

/// Forwards bytes as they arrive. `hear` gets each complete frame before we forward its last byte.
fn pass_on(mut from: TcpStream, mut to: TcpStream, mut hear: impl FnMut(Vec<u8>)) {
    let (mut chunk, mut frames) = (vec![0; 1 << 16], Frames::default());
    while let Ok(read @ 1..) = from.read(&mut chunk) {
        frames.take(&chunk[..read], &mut hear);
        if to.write_all(&chunk[..read]).is_err() {
            let _ = from.shutdown(Shutdown::Both);
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Write);
}

/// Splits a stream into frames.
#[derive(Default)]
struct Frames {
    /// The first part of a frame, including its size.
    begun: Vec<u8>,
    /// The remaining bytes of a frame that is too long to keep.
    passing: usize,
}

impl Frames {
    fn take(&mut self, mut bytes: &[u8], hear: &mut impl FnMut(Vec<u8>)) {
        let whole = |begun: &[u8]| 4 + begun.first_chunk::<4>().map_or(0, |size| u32::from_be_bytes(*size) as usize);
        while !bytes.is_empty() {
            let passed = self.passing.min(bytes.len());
            self.passing -= passed;
            let (more, rest) =
                bytes[passed..].split_at((bytes.len() - passed).min(whole(&self.begun) - self.begun.len()));
            self.begun.extend(more);
            bytes = rest;
            let whole = whole(&self.begun);
            if whole > FRAME_SIZE_MAX {
                self.passing = whole - self.begun.len();
                self.begun.clear();
            } else if self.begun.len() == whole {
                hear(self.begun.split_off(4));
                self.begun.clear();
            }
        }
    }
}

/// What we know about one connection.
struct Talk {
    /// The client's name in ApiVersions; only newer clients send it.
    name: Option<String>,
    /// The position in `kept` of each request that still waits for its response, by correlation id.
    asked: HashMap<[u8; 4], (Kind, usize)>,
    kept: Kept,
}

impl Talk {
    fn request(&mut self, request: Vec<u8>) -> Option<()> {
        let number = |at: usize| Some(i16::from_be_bytes(*request.get(at..)?.first_chunk()?));
        let (key, version) = (number(0)?, number(2)?);
        let correlation_id = *request.get(4..)?.first_chunk()?;
        // The body follows the client id, whose length may be -1.
        let body = 10 + usize::try_from(number(8)?).unwrap_or(0);
        let client_id = || String::from_utf8_lossy(&request[10..body.min(request.len())]).into_owned();
        if key == API_VERSIONS && version >= 3 {
            // The header has no tagged fields; then come two strings, each after a varint with its length plus one.
            let string = |at: usize| request.get(at + 1..at + usize::from(*request.get(at)?));
            let software = string(body + 1)?;
            let release = string(body + 2 + software.len())?;
            self.name = Some([software, b" ", release].map(String::from_utf8_lossy).concat());
        }
        let kind = (self.name.clone().unwrap_or_else(client_id), key, version);
        let mut kept = lock(&self.kept);
        let exchanges = kept.entry(kind.clone()).or_default();
        let length = request.len();
        if exchanges.len() < KEPT_OF_A_KIND && !exchanges.contains_key(&length) {
            exchanges.insert(length, Exchange { request, response: Vec::new() });
            self.asked.insert(correlation_id, (kind, length));
        }
        Some(())
    }

    fn response(&mut self, response: Vec<u8>) -> Option<()> {
        let (kind, length) = self.asked.remove(response.first_chunk::<4>()?)?;
        let mut kept = lock(&self.kept);
        kept.get_mut(&kind)?.get_mut(&length)?.response = response;
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(bytes: &[u8]) -> Vec<u8> {
        [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
    }

    /// A node that answers each frame with what follows the key and the version in it.
    fn echo() -> String {
        let listener = TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        thread::spawn(move || {
            for mut client in listener.incoming().flatten() {
                let (mut frames, mut chunk) = (Frames::default(), [0; 7]);
                while let Ok(read @ 1..) = client.read(&mut chunk) {
                    let mut answers = Vec::new();
                    frames.take(&chunk[..read], &mut |request| answers.extend(frame(&request[4..])));
                    client.write_all(&answers).unwrap();
                }
            }
        });
        address
    }

    #[test]
    fn what_is_said_passes_through_and_is_kept_by_client_api_and_version() {
        let recorder = Recorder::start().unwrap();
        recorder.lead_to(echo());
        let mut client = TcpStream::connect(recorder.address()).unwrap();
        let heartbeat = [0, 12, 0, 1, 0, 0, 0, 7, 0, 2, b'm', b'e', 1, 2, 3];
        let api_versions = [0, 18, 0, 3, 0, 0, 0, 8, 0xff, 0xff, 0, 3, b'k', b'g', 2, b'1', 0];
        for request in [&heartbeat[..], &api_versions, &heartbeat] {
            client.write_all(&frame(request)).unwrap();
            let mut answer = vec![0; request.len()];
            client.read_exact(&mut answer).unwrap();
            assert_eq!(answer, frame(&request[4..]));
        }
        let kept = recorder.kept();
        let kinds: Vec<_> = kept.keys().map(|(client, key, version)| (client.as_str(), *key, *version)).collect();
        assert_eq!(kinds, [("kg 1", 12, 1), ("kg 1", 18, 3), ("me", 12, 1)]);
        assert_eq!(kept.values().next().unwrap()[0].request, heartbeat);
        assert!(kept.values().flatten().all(|exchange| exchange.response == exchange.request[4..]));
    }
}
