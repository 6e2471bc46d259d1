//! As much of S3 as a node with small segments needs.

use std::{
    collections::BTreeMap,
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
};

use testkit::dev::Dev;

use crate::{MILENA, Node};

/// The status and the code of an error.
type Refusal = (&'static str, &'static str);

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Vec<u8>>,
    refusal: Option<Refusal>,
}

pub(super) struct Bucket {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Bucket {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let bucket = Self { address: listener.local_addr().unwrap(), state: Arc::default() };
        let state = Arc::clone(&bucket.state);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&state);
                thread::spawn(move || answer(&stream, &state));
            }
        });
        bucket
    }

    /// Refuses the bytes of segments. HEAD still works, as it does for archived objects.
    pub(super) fn refuse_segments(&self, refusal: Option<Refusal>) {
        self.state.lock().unwrap().refusal = refusal;
    }

    /// A node that has this bucket as its remote store, and knows no other.
    pub(super) fn node(&self) -> Node {
        let data = tempfile::tempdir().unwrap();
        let mut command = Dev::command(MILENA, data.path());
        command.args(["--remote", "s3://bucket/kafka"]);
        command.env_clear().env("AWS_ENDPOINT_URL", format!("http://{}", self.address));
        command.envs([("AWS_ACCESS_KEY_ID", "dummy"), ("AWS_SECRET_ACCESS_KEY", "dummy"), ("AWS_ALLOW_HTTP", "true")]);
        let dev = Dev::start(&mut command).unwrap();
        Node { process: dev.process, address: dev.bootstrap_servers, data }
    }
}

/// Answers one request.
fn answer(mut stream: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let head: Vec<_> = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let header = |start: &str| head.iter().find_map(|line| Some(line.to_lowercase().strip_prefix(start)?.to_owned()));
    let mut body = vec![0; header("content-length: ").map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body)?;
    let [method, key, ..] = head.first().map_or("", String::as_str).split(' ').collect::<Vec<_>>()[..] else {
        return Ok(());
    };
    let error = |(status, code): Refusal| {
        (status, String::new(), format!("<Error><Code>{code}</Code><Message>No.</Message></Error>").into_bytes())
    };
    let mut state = state.lock().unwrap();
    let (status, more, body) = match (method, state.objects.get(key).cloned(), state.refusal) {
        ("PUT", ..) => {
            state.objects.insert(key.to_owned(), body);
            ("200 OK", String::new(), Vec::new())
        }
        _ if key.contains('?') => ("200 OK", String::new(), b"<ListBucketResult></ListBucketResult>".to_vec()),
        (_, None, _) => error(("404 Not Found", "NoSuchKey")),
        ("GET", _, Some(refusal)) if key.ends_with(".log") => error(refusal),
        (_, Some(object), _) => match header("range: bytes=").as_ref().and_then(|range| range.split_once('-')) {
            Some((first, last)) if !object.is_empty() => {
                let (first, last) = (first.parse().unwrap(), last.parse().unwrap_or(usize::MAX).min(object.len() - 1));
                let range = format!("Content-Range: bytes {first}-{last}/{}\r\n", object.len());
                ("206 Partial Content", range, object[first..=last].to_vec())
            }
            _ => ("200 OK", String::new(), object),
        },
    };
    drop(state);
    let fixed = "Connection: close\r\nETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT";
    write!(stream, "HTTP/1.1 {status}\r\n{fixed}\r\n{more}Content-Length: {}\r\n\r\n", body.len())?;
    stream.write_all(if method == "HEAD" { &[] } else { &body })
}
