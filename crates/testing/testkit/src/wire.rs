//! The two requests that the runner itself sends: one to see whether a node is ready, and one to create a topic with
//! several partitions for a client that cannot.
//!
//! We encode them by hand instead of using Milena's own `protocol` and `client`, because a bug there must not hide one
//! in the node.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::certificates::{Connector, Tls};
use crate::logins::Login;

const METADATA: i16 = 3;
const CREATE_TOPICS: i16 = 19;
const SASL_HANDSHAKE: i16 = 17;
const SASL_AUTHENTICATE: i16 = 36;

/// How many brokers the node at `address` knows; uses Metadata version 1. Logs in first, and encrypts, if it has
/// to.
///
/// # Errors
/// Fails if the node cannot be reached or does not respond in time.
pub fn broker_count(address: &str, login: Option<Login>, tls: Option<&Tls>) -> Result<i32> {
    let all_topics = (-1i32).to_be_bytes();
    let tcp = connect(address)?;
    let mut stream: Box<dyn Stream> = match tls {
        Some(tls) => Box::new(Connector::new(tls)?.connect(address, tcp)?),
        None => Box::new(tcp),
    };
    if let Some(login) = login {
        log_in(&mut stream, login)?;
    }
    let answer = call(&mut stream, METADATA, 1, &all_topics)?;
    integer(&answer, 0)
}

/// Creates a topic; uses CreateTopics version 2.
///
/// # Errors
/// Fails if the node does not respond, or responds with an error.
pub fn create_topic(address: &str, name: &str, partitions: i32) -> Result<()> {
    let mut body = 1i32.to_be_bytes().to_vec();
    string(&mut body, name);
    body.extend(partitions.to_be_bytes());
    body.extend(1i16.to_be_bytes());
    body.extend(0i32.to_be_bytes());
    body.extend(0i32.to_be_bytes());
    body.extend(30_000i32.to_be_bytes());
    body.push(0);
    let answer = call(&mut connect(address)?, CREATE_TOPICS, 2, &body)?;
    // Throttle time, number of topics, name, error code.
    let at = 4 + 4 + 2 + name.len();
    let code = answer.get(at..at + 2).context("CreateTopics: response too short")?;
    let code = i16::from_be_bytes([code[0], code[1]]);
    ensure!(code == 0, "CreateTopics {name}: error {code}");
    Ok(())
}

trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

fn connect(address: &str) -> Result<TcpStream> {
    let limit = Some(Duration::from_secs(30));
    let stream = TcpStream::connect(address).with_context(|| format!("connecting to {address}"))?;
    stream.set_read_timeout(limit)?;
    stream.set_write_timeout(limit)?;
    Ok(stream)
}

/// Logs in by PLAIN; uses SaslHandshake version 1 and SaslAuthenticate version 0.
fn log_in(stream: &mut impl Stream, login: Login) -> Result<()> {
    let mut mechanism = Vec::new();
    string(&mut mechanism, "PLAIN");
    let token = format!("\0{}\0{}", login.user, login.password);
    let mut bytes = i32::try_from(token.len())?.to_be_bytes().to_vec();
    bytes.extend(token.as_bytes());
    for (api, version, body) in [(SASL_HANDSHAKE, 1, mechanism), (SASL_AUTHENTICATE, 0, bytes)] {
        let answer = call(stream, api, version, &body)?;
        ensure!(answer.starts_with(&[0, 0]), "the login of {} is refused", login.user);
    }
    Ok(())
}

/// Sends one request with a version 1 header, and returns the body of the response.
fn call(stream: &mut impl Stream, api: i16, version: i16, body: &[u8]) -> Result<Vec<u8>> {
    let mut request = Vec::new();
    request.extend(api.to_be_bytes());
    request.extend(version.to_be_bytes());
    request.extend(1i32.to_be_bytes());
    string(&mut request, "conformance");
    request.extend(body);
    let size = i32::try_from(request.len())?.to_be_bytes();
    stream.write_all(&[&size[..], &request].concat())?;
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut answer = vec![0; usize::try_from(i32::from_be_bytes(size))?];
    stream.read_exact(&mut answer)?;
    ensure!(integer(&answer, 0)? == 1, "response to another request");
    answer.drain(..4);
    Ok(answer)
}

fn string(out: &mut Vec<u8>, text: &str) {
    // Names in this crate are short literals, far below the limit of a 16-bit length.
    out.extend((text.len() as i16).to_be_bytes());
    out.extend(text.as_bytes());
}

fn integer(bytes: &[u8], at: usize) -> Result<i32> {
    let four = bytes.get(at..at + 4).context("response too short")?;
    Ok(i32::from_be_bytes([four[0], four[1], four[2], four[3]]))
}
