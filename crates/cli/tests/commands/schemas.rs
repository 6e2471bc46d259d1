//! The schema registry on real nodes.

use std::{
    io::{self, Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

use serde_json::{Value, json};
use testkit::ports::free_port;

use crate::remedies::site::{BROKER, COMBINED, Site, succeeds};

mod commands;
mod listener;
#[cfg(target_os = "linux")]
mod memory;
mod remote;
mod topics;
mod turns;

/// The address of a node's `milena.web.listener`.
#[derive(Clone, Copy)]
struct Web(u16);

impl Web {
    fn url(self) -> String {
        format!("http://127.0.0.1:{}", self.0)
    }

    /// Sends bytes, and returns all that comes back.
    fn exchange(self, request: &[u8]) -> io::Result<String> {
        let (mut stream, mut answer) = (TcpStream::connect(("127.0.0.1", self.0))?, String::new());
        stream.set_read_timeout(Some(Duration::from_secs(90)))?;
        stream.write_all(request)?;
        stream.read_to_string(&mut answer).map(|_| answer)
    }

    /// `line` is a method and an address, and each of `headers` ends with CRLF. Returns the status and the body.
    fn try_send(self, line: &str, headers: &str, body: &Value) -> Option<(u16, String)> {
        let (body, host) = (body.to_string(), if headers.contains("Host:") { "" } else { "Host: localhost\r\n" });
        let request = format!("{line} HTTP/1.0\r\n{host}{headers}Content-Length: {}\r\n\r\n{body}", body.len());
        let answer = self.exchange(request.as_bytes()).ok()?;
        Some((answer.get(9..12)?.parse().ok()?, answer.split_once("\r\n\r\n")?.1.to_owned()))
    }

    fn send(self, line: &str, headers: &str, body: &Value) -> (u16, String) {
        self.try_send(line, headers, body).expect("an answer")
    }

    /// The JSON of an answer or an error; null without one.
    fn ask(self, line: &str, body: &Value) -> Value {
        self.try_send(line, "", body).map_or(Value::Null, |(_, body)| serde_json::from_str(&body).unwrap_or_default())
    }

    fn get(self, address: &str) -> Value {
        self.ask(&format!("GET {address}"), &Value::Null)
    }

    fn page(self, address: &str) -> String {
        self.exchange(format!("GET {address} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes()).unwrap()
    }

    /// Registers a schema. It is sent again while the cluster has trouble.
    fn add(self, site: &Site, subject: &str, schema: &Value) -> Value {
        let answer = || self.ask(&format!("POST /subjects/{subject}/versions"), schema);
        site.until(|| Some(answer()).filter(is_final))
    }
}

fn is_final(answer: &Value) -> bool {
    !answer.is_null() && answer["error_code"].as_i64().is_none_or(|code| code / 100 != 500)
}

/// An Avro record with one field.
fn avro(field: &str) -> Value {
    let schema = format!(r#"{{"type":"record","name":"A","fields":[{{"name":"{field}","type":"int"}}]}}"#);
    json!({ "schema": schema })
}

/// Nodes that are all voters and brokers, each with a registry.
fn cluster<const N: usize>(more: &str) -> (Site, [Web; N]) {
    let (ids, webs) = ((1..=N as i32).collect::<Vec<_>>(), [(); N].map(|()| Web(free_port())));
    let mut site = Site::new(&ids);
    let replicated = format!("offsets.topic.replication.factor={N}\ntransaction.state.log.replication.factor={N}");
    for (id, Web(port)) in ids.into_iter().zip(webs) {
        site.add(id, COMBINED, &format!("milena.web.listener=127.0.0.1:{port}\n{replicated}\n{more}"));
    }
    site.wait_for_brokers(N);
    webs.iter().for_each(|web| site.until(|| web.try_send("GET /", "", &Value::Null).map(drop)));
    (site, webs)
}

/// What a command says that has to fail.
#[track_caller]
fn refusal(site: &Site, words: &str, input: &str) -> String {
    let output = site.run(words, input);
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!output.status.success(), "{words}: {said}");
    said
}
