//! One consumer of old records in S3, next to plain downloads of the same objects: eight requests at a time, of 4 MiB
//! each.
//!
//! The store is an emulator on this machine. Its speed limits both.

use std::{
    io::{Read, Write},
    net::TcpStream,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::Instant,
};

use anyhow::{Context, Result, ensure};
use conformance::checks::objects::{self, Store};
use testkit::node::Node;

use super::{KEEP, SIZE, copy, node};
use crate::{
    consume::{self, Plan, Until},
    payload::Payload,
    produce,
    system::{Launch, System},
    table::{self, Better, Column, Measured},
    wire::Connection,
};

const PARALLEL: usize = 8;
const RANGE: u64 = 4 << 20;

/// A range of an object: its name, where it begins, and its length.
type Piece = (String, u64, u64);

/// Measures and prints the results.
pub(crate) fn run(launches: &mut [Launch], rounds: usize, volume: u64) -> Result<()> {
    let payload = Payload::of_size(SIZE);
    let mut measured = Vec::<Measured>::new();
    for launch in launches {
        ensure!(!launch.is_kafka(), "Apache Kafka has no store for S3: leave out --kafka");
        let store = objects::s3()?;
        let variables = store.environment.iter().map(|(name, value)| format!("{name}={value}"));
        let prefix = ["env".to_owned()].into_iter().chain(variables).collect();
        let home = launch.new_home();
        let node = node(launch, &home, format!("milena.remote.storage={}", store.url))?;
        let mut node = node.with_prefix(prefix);
        node.start()?;
        let mut system = System::of(&launch.name, node)?;
        let topic = Connection::open(&system.target)?.create_topic_with("old", 1, &KEEP)?;
        produce::run(&system.target, &topic, &payload, 1, 4, volume.div_ceil(SIZE as u64))?;
        let data = system.data()?;
        copy(&system, &data, &topic)?;
        let pieces = pieces(&store)?;
        let old = pieces.iter().map(|(_, _, len)| len).sum::<u64>();
        let (mut read, mut downloaded) = (Vec::new(), Vec::new());
        for round in 1..=rounds {
            // What the node has fetched is gone when it stops.
            system.restart(|node: &mut Node| node.stop().map(drop))?;
            let plan = Plan { connections: 1, in_flight: 1, fetch_bytes: SIZE as i32, until: Until::Bytes(old) };
            let begin = Instant::now();
            let bytes = consume::run(&system.target, &topic, &payload, plan)?.bytes;
            read.push(vec![bytes as f64 / 1e6 / begin.elapsed().as_secs_f64()]);
            let begin = Instant::now();
            download(&store, &pieces)?;
            downloaded.push(vec![old as f64 / 1e6 / begin.elapsed().as_secs_f64()]);
            eprintln!(
                "S3 {round}/{rounds} {}: {:.0?} MB/s",
                launch.name,
                [&read, &downloaded].map(|of| of[round - 1][0])
            );
        }
        measured.extend([(launch.name.clone(), read), ("downloads".to_owned(), downloaded)]);
    }
    let columns = [Column { head: "MB/s", digits: 0, better: Better::More }];
    table::compare("One consumer of old records in S3, fetches of 1 MiB", &columns, &measured)?;
    Ok(())
}

/// All copies of segments in the store, in pieces.
fn pieces(store: &Store) -> Result<Vec<Piece>> {
    let list = String::from_utf8(get(store, "/bucket?list-type=2", "")?)?;
    let mut pieces = Vec::new();
    for object in list.split("<Contents>").skip(1) {
        let field = |name: &str| Some(object.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
        let (name, size) = field("Key").zip(field("Size")).context("the store lists an object without a name")?;
        let size: u64 = size.parse()?;
        if name.ends_with(".log") {
            let starts = (0..size).step_by(RANGE as usize);
            pieces.extend(starts.map(|start| (name.to_owned(), start, RANGE.min(size - start))));
        }
    }
    ensure!(!pieces.is_empty(), "there is nothing in the store; use a larger --volume");
    Ok(pieces)
}

fn download(store: &Store, pieces: &[Piece]) -> Result<()> {
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some((name, start, len)) = pieces.get(next.fetch_add(1, Ordering::Relaxed)) {
            let range = format!("Range: bytes={start}-{}\r\n", start + len - 1);
            let found = get(store, &format!("/bucket/{name}"), &range)?.len() as u64;
            ensure!(found == *len, "{name}: {found} bytes instead of {len}");
        }
        Ok(())
    };
    thread::scope(|scope| {
        let threads = (0..PARALLEL).map(|_| scope.spawn(work)).collect::<Vec<_>>();
        threads.into_iter().try_for_each(|thread| thread.join().expect("no panic"))
    })
}

/// The body of the answer to a request. `header` has the lines that it needs beside those of every request.
fn get(store: &Store, path: &str, header: &str) -> Result<Vec<u8>> {
    let endpoint = store.environment.iter().find_map(|(_, value)| value.strip_prefix("http://"));
    let address = endpoint.context("the store has no address")?;
    let mut connection = TcpStream::connect(address)?;
    write!(connection, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{header}\r\n")?;
    let mut answer = Vec::with_capacity(RANGE as usize + 4096);
    connection.read_to_end(&mut answer)?;
    let head = answer.windows(4).position(|end| end == b"\r\n\r\n").context("no answer from the store")?;
    ensure!(answer.starts_with(b"HTTP/1.1 20"), "{path}: {}", String::from_utf8_lossy(&answer[..head]));
    Ok(answer.split_off(head + 4))
}
