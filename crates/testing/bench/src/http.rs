//! A blocking connection for HTTP/1.1 that stays open, and does as little for a request as it can.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::TcpStream,
};

use anyhow::{Context, Result, ensure};

use crate::wire::connect;

#[derive(Debug)]
pub(crate) struct Http {
    address: String,
    stream: BufReader<TcpStream>,
    line: String,
    body: Vec<u8>,
}

impl Http {
    pub(crate) fn open(address: &str) -> Result<Self> {
        let stream = BufReader::new(connect(address)?);
        Ok(Self { address: address.to_owned(), stream, line: String::new(), body: Vec::new() })
    }

    /// The body of the answer, whose status has to be 200.
    pub(crate) fn get(&mut self, path: &str) -> Result<&str> {
        let (status, body) = self.call("GET", path, "")?;
        ensure!(status == 200, "GET {path}: {status} {body}");
        Ok(body)
    }

    /// Registers a schema of a `schemaType`; returns its id.
    pub(crate) fn register(&mut self, subject: &str, kind: &str, schema: &str) -> Result<u32> {
        let request = format!(r#"{{"schemaType":"{kind}","schema":{}}}"#, quoted(schema));
        let (status, body) = self.call("POST", &format!("/subjects/{subject}/versions"), &request)?;
        let id = field(body, "id").and_then(|id| id.parse().ok()).filter(|_| status == 200);
        id.with_context(|| format!("registering {subject}: {status} {body}"))
    }

    /// The status and the body of the answer.
    pub(crate) fn call(&mut self, method: &str, path: &str, body: &str) -> Result<(u16, &str)> {
        // `GET /` with plain JSON would ask the console for the health of the cluster.
        let accept = if path.starts_with("/console") { "json" } else { "vnd.schemaregistry.v1+json" };
        let address = &self.address;
        let mut request = format!("{method} {path} HTTP/1.1\r\nHost: {address}\r\nAccept: application/{accept}\r\n");
        if !body.is_empty() {
            let kind = if path.starts_with("/topics/") { "vnd.kafka.json.v2+json" } else { "json" };
            request += &format!("Content-Type: application/{kind}\r\nContent-Length: {}\r\n", body.len());
        }
        self.stream.get_mut().write_all((request + "\r\n" + body).as_bytes())?;
        let status = self.line()?.split(' ').nth(1).context("the answer has no status")?.parse()?;
        let mut length = None;
        while let Some((name, value)) = self.line()?.split_once(':') {
            if name.eq_ignore_ascii_case("content-length") {
                length = Some(value.trim().parse()?);
            }
        }
        self.body.resize(length.context("the answer has no Content-Length")?, 0);
        self.stream.read_exact(&mut self.body)?;
        Ok((status, str::from_utf8(&self.body)?))
    }

    fn line(&mut self) -> Result<&str> {
        self.line.clear();
        ensure!(self.stream.read_line(&mut self.line)? > 0, "the registry closed the connection");
        Ok(&self.line)
    }
}

/// Gets a page on a new connection, as probes and scrapers do; returns the size of the response after its status.
pub(crate) fn download(address: &str, path: &str) -> Result<u64> {
    let mut stream = BufReader::new(connect(address)?);
    stream
        .get_mut()
        .write_all(format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").as_bytes())?;
    let mut status = String::new();
    stream.read_line(&mut status)?;
    ensure!(status.split(' ').nth(1) == Some("200"), "GET {path}: {}", status.trim());
    Ok(io::copy(&mut stream, &mut io::sink())?)
}

/// A text without control characters as a string of JSON.
pub(crate) fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// The first value of this name in compact JSON. It has to be a number, or a string without commas and escapes.
pub(crate) fn field<'a>(json: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = json.split_once(&format!("\"{name}\":"))?;
    Some(rest.split([',', '}']).next()?.trim_matches('"'))
}
