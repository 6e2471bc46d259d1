//! A store on 127.0.0.1 that fails as the real ones do. It has one bucket, `bucket`, and speaks as much of S3 as the
//! library needs, and Azure's way to delete. It checks no signatures.
//!
//! Source: the S3 API reference, with its list of error codes; "Blob Batch" in Azure's.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::Arc,
    thread,
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};
use reqwest::Url;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

/// The most names on a page of a list. A store may return fewer than were asked for.
const PAGE: usize = 2;

/// S3 refuses smaller parts, except for the last one.
const PART_MIN: usize = 5 << 20;

/// What the store does with a request.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// Answers with this status, code and message.
    Refuse(u16, &'static str, &'static str),
    /// Takes the request, and never answers.
    Stall,
    /// Sends half of the answer, and no more.
    StallHalfway,
    /// Does what it was asked to, and closes the connection without an answer.
    LoseAnswer,
    /// Needs this long to receive the request.
    SlowUplink(Duration),
    /// Sends the answer in a hundred pieces, which takes this long.
    SlowDownlink(Duration),
}

pub(super) const SLOW_DOWN: Fault = Fault::Refuse(503, "SlowDown", "Please reduce your request rate.");
pub(super) const EXPIRED: Fault = Fault::Refuse(400, "ExpiredToken", "The provided token has expired.");
pub(super) const DENIED: Fault = Fault::Refuse(403, "AccessDenied", "Access Denied");

/// What the store has, and how it behaves.
#[derive(Default)]
pub(super) struct Bucket {
    pub(super) objects: BTreeMap<String, Vec<u8>>,
    /// The parts of the uploads that are neither complete nor aborted.
    pub(super) uploads: BTreeMap<String, BTreeMap<u32, Vec<u8>>>,
    /// The method and the target of each request so far.
    pub(super) requests: Vec<String>,
    /// Whether the credentials lack `s3:ListBucket`.
    pub(super) denies_lists: bool,
    /// The words that a request must contain, what happens to it, and to how many more.
    faults: Vec<(&'static str, Fault, usize)>,
    is_closed: bool,
}

/// See the [module](self).
pub(super) struct Emulator {
    pub(super) address: SocketAddr,
    bucket: Arc<Mutex<Bucket>>,
}

impl Emulator {
    pub(super) fn start() -> Self {
        Self::with_tls(None)
    }

    pub(super) fn with_tls(tls: Option<Arc<ServerConfig>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let emulator = Self { address: listener.local_addr().unwrap(), bucket: Arc::default() };
        let bucket = Arc::clone(&emulator.bucket);
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok).take_while(|_| !bucket.lock().is_closed) {
                let (bucket, tls) = (Arc::clone(&bucket), tls.clone());
                thread::spawn(move || match tls {
                    Some(tls) => serve(&bucket, StreamOwned::new(ServerConnection::new(tls).unwrap(), stream)),
                    None => serve(&bucket, stream),
                });
            }
        });
        emulator
    }

    pub(super) fn bucket(&self) -> MutexGuard<'_, Bucket> {
        self.bucket.lock()
    }

    /// Lets the next requests with all these words fail, `times` of them.
    pub(super) fn fail(&self, words: &'static str, fault: Fault, times: usize) {
        self.bucket().faults.push((words, fault, times));
    }

    pub(super) fn recover(&self) {
        self.bucket().faults.clear();
    }

    /// How many requests with all these words have arrived.
    pub(super) fn count(&self, words: &str) -> usize {
        self.bucket().requests.iter().filter(|request| has(request, words)).count()
    }
}

impl Drop for Emulator {
    fn drop(&mut self) {
        self.bucket().is_closed = true;
        _ = TcpStream::connect(self.address);
    }
}

fn has(request: &str, words: &str) -> bool {
    words.split(' ').all(|word| request.contains(word))
}

struct Request {
    method: String,
    target: String,
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

impl Request {
    fn read(stream: &mut impl BufRead) -> io::Result<Self> {
        let mut lines = stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let first = lines.next().unwrap_or_default();
        let [method, target, _] = first.split(' ').collect::<Vec<_>>()[..] else {
            return Err(io::ErrorKind::UnexpectedEof.into());
        };
        let header = |line: String| line.split_once(": ").map(|(name, value)| (name.to_lowercase(), value.to_owned()));
        let headers: BTreeMap<_, _> = lines.filter_map(header).collect();
        let mut body = vec![0; headers.get("content-length").map_or(0, |len| len.parse().unwrap())];
        stream.read_exact(&mut body)?;
        Ok(Self { method: method.to_owned(), target: target.to_owned(), headers, body })
    }
}

struct Answer {
    status: u16,
    /// Lines of the head, beside those that every answer has.
    headers: String,
    body: Vec<u8>,
}

impl Answer {
    fn new(status: u16, body: impl Into<Vec<u8>>) -> Self {
        Self { status, headers: String::new(), body: body.into() }
    }

    fn error(status: u16, code: &str, message: &str, key: &str) -> Self {
        let about = format!("<Key>{key}</Key><StringToSign>AWS4 abc</StringToSign>");
        Self::new(status, format!("<Error><Code>{code}</Code><Message>{message}</Message>{about}</Error>"))
    }
}

/// Answers one request.
#[allow(clippy::disallowed_methods, reason = "a slow store takes real time")]
fn serve(bucket: &Mutex<Bucket>, stream: impl Read + Write) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let request = Request::read(&mut stream)?;
    let (is_head, fault) = (request.method == "HEAD", bucket.lock().receive(&request));
    let wait_for_close = |stream: &mut BufReader<_>| io::copy(stream, &mut io::sink()).map(drop);
    if let Some(Fault::SlowUplink(time)) = fault {
        thread::sleep(time);
    }
    let Answer { status, headers, body } = match fault {
        Some(Fault::Stall) => return wait_for_close(&mut stream),
        Some(Fault::Refuse(status, code, message)) => Answer::error(status, code, message, &request.target),
        _ => bucket.lock().answer(request),
    };
    if let Some(Fault::LoseAnswer) = fault {
        return Ok(());
    }
    let (out, len) = (stream.get_mut(), body.len());
    let head =
        format!("HTTP/1.1 {status} .\r\n{headers}etag: \"1\"\r\ncontent-length: {len}\r\nconnection: close\r\n\r\n");
    out.write_all(head.as_bytes())?;
    match fault {
        _ if is_head => {}
        Some(Fault::StallHalfway) => {
            out.write_all(&body[..len / 2])?;
            return wait_for_close(&mut stream);
        }
        Some(Fault::SlowDownlink(time)) => {
            for piece in body.chunks(len.div_ceil(100)) {
                thread::sleep(time / 100);
                out.write_all(piece)?;
            }
        }
        _ => out.write_all(&body)?,
    }
    out.flush()
}

impl Bucket {
    fn receive(&mut self, request: &Request) -> Option<Fault> {
        let line = format!("{} {}", request.method, request.target);
        let found = self.faults.iter_mut().find(|(words, _, times)| *times > 0 && has(&line, words));
        self.requests.push(line);
        let (_, fault, times) = found?;
        *times -= 1;
        Some(*fault)
    }

    fn answer(&mut self, Request { method, target, headers, body }: Request) -> Answer {
        let url = Url::parse(&format!("http://store{target}")).unwrap();
        let query: BTreeMap<_, _> = url.query_pairs().into_owned().collect();
        let Some(key) = url.path().strip_prefix("/bucket").map(|key| key.trim_start_matches('/')) else {
            return Answer::error(404, "NoSuchBucket", "The specified bucket does not exist", "");
        };
        if let Some(id) = query.get("uploadId") {
            return self.continue_upload(&method, key, id, query.get("partNumber"), body);
        }
        match &*method {
            "GET" if query.contains_key("list-type") => self.list(&query),
            "GET" | "HEAD" => self.get(key, headers.get("range")),
            "PUT" => {
                self.objects.insert(key.to_owned(), body);
                Answer::new(200, "")
            }
            "DELETE" => {
                self.objects.remove(key);
                Answer::new(204, "")
            }
            "POST" if query.contains_key("uploads") => {
                let id = self.requests.len().to_string();
                self.uploads.insert(id.clone(), BTreeMap::new());
                Answer::new(200, format!("<Result><Key>{key}</Key><UploadId>{id}</UploadId></Result>"))
            }
            "POST" if query.contains_key("delete") => {
                let key = between(&body, "<Key>", "</Key>");
                self.objects.remove(key);
                Answer::new(200, format!("<DeleteResult><Deleted><Key>{key}</Key></Deleted></DeleteResult>"))
            }
            "POST" if query.contains_key("comp") => self.delete_blob(between(&body, "DELETE /bucket/", " ")),
            _ => Answer::error(501, "NotImplemented", "The emulator does not know this request.", key),
        }
    }

    fn denied_list() -> Answer {
        let message = "User: arn:aws:iam::1:user/milena is not authorized to perform: s3:ListBucket on resource: \
                       \"arn:aws:s3:::bucket\" because no identity-based policy allows the s3:ListBucket action";
        Answer::error(403, "AccessDenied", message, "")
    }

    fn get(&self, key: &str, range: Option<&String>) -> Answer {
        let object = match self.objects.get(key) {
            Some(object) => object,
            None if self.denies_lists => return Self::denied_list(),
            None => return Answer::error(404, "NoSuchKey", "The specified key does not exist.", key),
        };
        let Some((first, last)) = range.and_then(|range| range.strip_prefix("bytes=")?.split_once('-')) else {
            return Answer::new(200, object.clone());
        };
        let (first, end) = (first.parse().unwrap(), object.len().min(last.parse::<usize>().unwrap() + 1));
        if first >= end {
            return Answer::error(416, "InvalidRange", "The requested range is not satisfiable", key);
        }
        let headers = format!("content-range: bytes {first}-{}/{}\r\n", end - 1, object.len());
        Answer { headers, ..Answer::new(206, &object[first..end]) }
    }

    fn list(&self, query: &BTreeMap<String, String>) -> Answer {
        if self.denies_lists {
            return Self::denied_list();
        }
        let [prefix, after] = ["prefix", "continuation-token"].map(|name| query.get(name).map_or("", String::as_str));
        let below = self.objects.keys().filter_map(|key| key.strip_prefix(prefix)?.split_inclusive('/').next());
        let names: BTreeSet<_> = below.filter(|name| *name > after).collect();
        let entry = |name: &&str| match self.objects.get(&format!("{prefix}{name}")).map(Vec::len) {
            None => format!("<CommonPrefixes><Prefix>{prefix}{name}</Prefix></CommonPrefixes>"),
            Some(size) => format!(
                "<Contents><Key>{prefix}{name}</Key><Size>{size}</Size>\
                 <LastModified>2020-01-01T00:00:00Z</LastModified></Contents>"
            ),
        };
        let page: String = names.iter().take(PAGE).map(entry).collect();
        let last = names.iter().nth(PAGE - 1).filter(|_| names.len() > PAGE);
        let next = last.map(|last| format!("<NextContinuationToken>{last}</NextContinuationToken>"));
        Answer::new(200, format!("<ListBucketResult>{page}{}</ListBucketResult>", next.unwrap_or_default()))
    }

    fn continue_upload(&mut self, method: &str, key: &str, id: &str, part: Option<&String>, body: Vec<u8>) -> Answer {
        let Some(mut parts) = self.uploads.remove(id) else {
            return Answer::error(404, "NoSuchUpload", "The specified upload does not exist.", key);
        };
        match (method, part) {
            ("PUT", Some(number)) => {
                parts.insert(number.parse().unwrap(), body);
                self.uploads.insert(id.to_owned(), parts);
                Answer::new(200, "")
            }
            ("DELETE", _) => Answer::new(204, ""),
            _ if String::from_utf8_lossy(&body).matches("<Part>").count() != parts.len() => {
                Answer::error(400, "InvalidPart", "One or more of the specified parts could not be found.", key)
            }
            _ if parts.values().rev().skip(1).any(|part| part.len() < PART_MIN) => {
                Answer::error(400, "EntityTooSmall", "Your proposed upload is too small.", key)
            }
            _ => {
                self.objects.insert(key.to_owned(), parts.into_values().collect::<Vec<_>>().concat());
                Answer::new(200, format!("<Result><Key>{key}</Key><ETag>\"1\"</ETag></Result>"))
            }
        }
    }

    /// Unlike S3, Azure says so if there is nothing to delete.
    fn delete_blob(&mut self, key: &str) -> Answer {
        let status = match self.objects.remove(key) {
            Some(_) => "202 Accepted",
            None => "404 The specified blob does not exist.",
        };
        let body =
            format!("--b\r\nContent-Type: application/http\r\nContent-ID: 0\r\n\r\nHTTP/1.1 {status}\r\n\r\n--b--");
        Answer { headers: "content-type: multipart/mixed; boundary=b\r\n".to_owned(), ..Answer::new(202, body) }
    }
}

fn between<'a>(body: &'a [u8], from: &str, to: &str) -> &'a str {
    str::from_utf8(body).unwrap().split_once(from).unwrap().1.split_once(to).unwrap().0
}
