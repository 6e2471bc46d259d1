//! Tiered topics: what it costs a broker to move segments to a folder, and to serve one consumer from there.
//!
//! Each broker has two topics with the same records, and the old segments of one are only in the folder. A consumer
//! reads them in turns. Apache Kafka uses the folder through `LocalTieredStorage`, the store of its own tests. The
//! floor of copying reads the same segments and writes them to other files, in this process.
//!
//! - [`busy`]: copying beside clients.
//! - [`many`]: a long list of copies.
//! - [`objects`]: reading from an object store, which is a row of its own.

use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    process, thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use conformance::checks::tiers::SETTINGS;
use testkit::{
    kafka::Kafka,
    node::{Node, Product},
};

use crate::{
    consume::{self, Plan, Until},
    payload::Payload,
    produce,
    rows::{gib, turns},
    stored,
    system::{Launch, System},
    table::{self, Better, Column, Measured},
    usage::{Meter, sync_disk, warm_pages},
    wire::{Connection, Topic},
};

mod busy;
mod many;
pub(crate) mod objects;

/// The size of a batch, and of a fetch.
const SIZE: usize = 1 << 20;
const SEGMENT: &str = "67108864";
const TIMEOUT: Duration = Duration::from_secs(600);
/// The configs of a topic that is not tiered yet.
const KEEP: [(&str, &str); 2] = [("retention.ms", "-1"), ("segment.bytes", SEGMENT)];

/// A broker with its two topics.
struct Contender {
    system: System,
    /// Its log directory.
    data: PathBuf,
    on_disk: Topic,
    in_folder: Topic,
}

/// Measures the brokers and prints the results.
pub(crate) fn run(launches: &mut [Launch], rounds: usize, volume: u64, home: &Path) -> Result<()> {
    let payload = Payload::of_size(SIZE);
    let (mut copying, mut contenders) = (Vec::<Measured>::new(), Vec::new());
    for launch in launches.iter_mut() {
        let (contender, usage, floor) = prepare(launch, &payload, volume, home)?;
        if copying.is_empty() {
            copying.push((contender.system.name.clone(), vec![usage]));
            copying.push(("floor".to_owned(), vec![floor]));
        } else {
            copying.push((contender.system.name.clone(), vec![usage]));
        }
        contenders.push(contender);
    }
    let columns = [
        Column { head: "broker CPU s/GiB", digits: 3, better: Better::Less },
        Column { head: "MB/s", digits: 0, better: Better::More },
    ];
    table::compare(&format!("Copying {:.1} GiB to a folder", gib(volume)), &columns, &copying)?;
    let name = |system: &System, place| format!("{}, {place}", system.name);
    let mut read: Vec<Measured> = contenders
        .iter()
        .flat_map(|of| [name(&of.system, "folder"), name(&of.system, "disk")].map(|name| (name, Vec::new())))
        .collect();
    for round in 0..=rounds {
        for at in turns(round, read.len()) {
            let Contender { system, on_disk, in_folder, .. } = &contenders[at / 2];
            let topic = if at % 2 == 0 { in_folder } else { on_disk };
            let plan = Plan { connections: 1, in_flight: 1, fetch_bytes: SIZE as i32, until: Until::Bytes(volume) };
            let meter = Meter::start(system.pid)?;
            let consumed = consume::run(&system.target, topic, &payload, plan)?;
            let usage = meter.stop()?;
            let pass = vec![usage.broker / gib(consumed.bytes), consumed.bytes as f64 / 1e6 / usage.wall];
            eprintln!("Tiers {round}/{rounds} {}: {:.3} CPU s/GiB, {:.0} MB/s", read[at].0, pass[0], pass[1]);
            // The first pass only warms the broker up.
            if round > 0 {
                read[at].1.push(pass);
            }
        }
    }
    table::compare("One consumer of old records, fetches of 1 MiB", &columns, &read)?;
    busy::run(&contenders, &payload, rounds, volume, home)?;
    many::run(&mut contenders, &payload, rounds)
}

/// A node in `home` that moves old segments to a store, not started yet.
fn node(launch: &Launch, home: &Path, store: String) -> Result<Node> {
    let kafka = Product::Kafka(Kafka::fetch_with_tiers()?);
    let mut properties = SETTINGS.map(str::to_owned).to_vec();
    properties.push(store);
    // Kafka's formatter writes the properties that Milena then reads.
    let mut node = Node::with_properties(kafka, home, &properties)?;
    if !launch.is_kafka() {
        node.hand_over(launch.product().clone());
    }
    Ok(node)
}

/// Starts a broker and fills its topics. Returns what copying cost, and the floor of that.
fn prepare(
    launch: &mut Launch,
    payload: &Payload,
    volume: u64,
    home: &Path,
) -> Result<(Contender, Vec<f64>, Vec<f64>)> {
    let folder = launch.new_home();
    let mut node = node(launch, &folder.join("node"), format!("rsm.config.dir={}", folder.join("archive").display()))?;
    node.start()?;
    let mut system = System::of(&launch.name, node)?;
    let data = system.data()?;
    let mut connection = Connection::open(&system.target)?;
    let on_disk = connection.create_topic_with("disk", 1, &KEEP)?;
    let in_folder = connection.create_topic_with("folder", 1, &KEEP)?;
    for topic in [&on_disk, &in_folder] {
        produce::run(&system.target, topic, payload, 1, 4, volume.div_ceil(SIZE as u64))?;
    }
    sync_disk();
    let mut segments = stored::segments(&data, &in_folder, 0)?;
    segments.pop();
    let bytes = segments.iter().map(|segment| segment.bytes).sum::<u64>();
    ensure!(bytes > 0, "there is nothing to copy; use a larger --volume");
    warm_pages(home, bytes)?;
    let path = home.join("copy");
    let meter = Meter::start(process::id())?;
    for segment in &segments {
        let mut copy = File::create(&path)?;
        segment.pieces(|piece| {
            copy.write_all(piece)?;
            Ok(0)
        })?;
        copy.sync_data()?;
    }
    let usage = meter.stop()?;
    fs::remove_file(&path)?;
    let floor = vec![usage.broker / gib(bytes), bytes as f64 / 1e6 / usage.wall];
    let contender = Contender { system, data, on_disk, in_folder };
    let meter = Meter::start(contender.system.pid)?;
    copy(&contender.system, &contender.data, &contender.in_folder)?;
    let usage = meter.stop().context("copying")?;
    let copied = vec![usage.broker / gib(bytes), bytes as f64 / 1e6 / usage.wall];
    Ok((contender, copied, floor))
}

/// Makes a topic tiered, and waits until its old segments have left the log directory `data`.
fn copy(system: &System, data: &Path, topic: &Topic) -> Result<()> {
    let mut connection = Connection::open(&system.target)?;
    connection.set_config(Some(topic), "remote.storage.enable", "true")?;
    connection.set_config(Some(topic), "local.retention.bytes", "1")?;
    let begin = Instant::now();
    while stored::segments(data, topic, 0)?.len() > 1 {
        ensure!(begin.elapsed() < TIMEOUT, "the segments are still on the disk after {} s", TIMEOUT.as_secs());
        thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}
