//! Any file of a node's directory with other bytes in it: the node starts, or says by name what it cannot use, and the
//! topics and records that it has then are those that it had.
//!
//! A node lives for a while without faults and is stopped. Then each of its files in turn gets a flipped bit, is cut,
//! or ends in garbage, and the node starts again. What a segment of records may suffer, and a log that was killed, is
//! the storage engine's own campaign (`crates/io/storage/tests/proofs/damage.rs`).

use std::{
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::Arc,
};

use broker::node::Node;
use fastrand::Rng;
use protocol::{sorted::SortedMap, types::Uuid};
use storage::disk::{Disk, FaultDisk, read_file, write_file};

use crate::{
    checks::look,
    history::Seen,
    host::Host,
    outcome::Violation,
    plan::{Constraints, Feature, Plan},
    world::World,
};

/// By kind of file: how often it was damaged, and what a node said that refused to start with it.
#[derive(Debug, Default)]
pub struct Harmed(pub SortedMap<String, (u64, Vec<String>)>);

impl fmt::Display for Harmed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (file, (times, refused)) in &self.0 {
            writeln!(f, "{file}: damaged {times} times, {} times refused", refused.len())?;
            let mut reasons = refused.clone();
            reasons.sort();
            reasons.dedup();
            reasons.iter().take(3).try_for_each(|reason| writeln!(f, "    {reason}"))?;
        }
        Ok(())
    }
}

/// The logs of a node by topic and partition; of one that cannot be read, why.
type Content = SortedMap<(Uuid, usize), Result<Seen, String>>;

/// Lets the node of this seed live, and damages each of its files so many times.
///
/// # Errors
/// Something was lost or altered, or the node panicked.
pub fn damage(seed: u64, times: u64, harmed: &mut Harmed) -> Result<(), String> {
    let mut world = live(seed).map_err(|violation| violation.to_string())?;
    let now = world.time_ns;
    let host = &mut world.hosts[0];
    host.stop(now).map_err(|error| error.to_string())?;
    host.disk.kill();
    let host = &world.hosts[0];
    let before = started(host, host.disk.fork(), now)?;
    let mut rng = Rng::with_seed(seed);
    let dirs = &host.config.log_dirs;
    for path in files(&host.disk, dirs) {
        let bytes = read_file(&host.disk, &path, u64::MAX).map_err(|error| error.to_string())?;
        for _ in 0..times {
            let disk = host.disk.fork();
            let (what, other) = harm(&mut rng, bytes.clone());
            write_file(&disk, &path, &other).map_err(|error| error.to_string())?;
            let (count, refused) = harmed.0.entry(kind(&path)).or_default();
            *count += 1;
            let told = |error: String| format!("seed {seed}, {} {what}: {error}", path.display());
            let started = catch_unwind(AssertUnwindSafe(|| started(host, disk, now)));
            match started.map_err(|_| told("the node panicked".into()))? {
                Ok(after) => compare(&before, &after).map_err(told)?,
                Err(reason) if dirs.iter().any(|dir| reason.contains(dir)) || reason.contains("metadata log") => {
                    refused.push(reason);
                }
                Err(reason) => return Err(told(format!("it does not say what it cannot use: {reason}"))),
            }
        }
    }
    Ok(())
}

/// A node with several kinds of topics, after a while without faults.
fn live(seed: u64) -> Result<World, Violation> {
    use Feature::*;
    let with = vec![Producers, Groups, Transactions, Admin];
    let without = vec![Tiers, Corruption, Retention, OpenFiles];
    let constraints = Constraints { hosts: Some(1), with, without, duration_percent: Some(30), ..Default::default() };
    let (mut plan, _) = Plan::generate(seed, &constraints).expect("these features go together");
    plan.cluster.faults.clear();
    let mut world = World::new(&plan, &plan.cluster, "", false)?;
    world.set_up()?;
    world.run_faults()?;
    Ok(world)
}

/// What a node of `host` has that starts on `disk`.
fn started(host: &Host, disk: FaultDisk, time_ns: u64) -> Result<Content, String> {
    let node =
        Node::open(host.config.clone(), Arc::new(disk), 1, host.now(time_ns)).map_err(|error| error.to_string())?;
    node.replicas.open_logs();
    let mut content = Content::new();
    for topic in node.replicas.topics.all() {
        for partition in topic.partitions() {
            let seen = if partition.is_open() { look(partition) } else { Err("it is offline".to_owned()) };
            content.insert((topic.id, partition.index() as usize), seen);
        }
    }
    Ok(content)
}

fn compare(before: &Content, after: &Content) -> Result<(), String> {
    for (partition, seen) in before {
        let found = after.get(partition).ok_or_else(|| format!("{partition:?} is gone"))?;
        // The node's own topics have other records than those of the clients.
        let Ok(seen) = seen else { continue };
        // What is damaged says so.
        if let Ok(found) = found
            && (found.start, found.end, &found.records) != (seen.start, seen.end, &seen.records)
        {
            return Err(format!("{partition:?} had {seen:?} and has {found:?}"));
        }
    }
    if after.len() > before.len() { Err("there are more partitions than before".into()) } else { Ok(()) }
}

/// Other bytes than these, and what was done to them.
fn harm(rng: &mut Rng, mut bytes: Vec<u8>) -> (String, Vec<u8>) {
    let at = rng.usize(..=bytes.len());
    match rng.u8(..6) {
        0 => {
            bytes.truncate(at);
            (format!("cut at {at}"), bytes)
        }
        roll if roll == 1 || bytes.is_empty() => {
            bytes.truncate(at);
            bytes.extend((0..rng.usize(1..100)).map(|_| rng.u8(..)));
            (format!("with garbage from {at} on"), bytes)
        }
        _ => {
            let (at, bit) = (at.min(bytes.len() - 1), rng.u8(..8));
            bytes[at] ^= 1 << bit;
            (format!("with bit {bit} of byte {at} flipped"), bytes)
        }
    }
}

fn files(disk: &FaultDisk, log_dirs: &[String]) -> Vec<PathBuf> {
    let (mut files, mut dirs) = (Vec::new(), log_dirs.iter().map(PathBuf::from).collect::<Vec<_>>());
    while let Some(dir) = dirs.pop() {
        for entry in disk.list(&dir).unwrap_or_default() {
            let path = dir.join(&entry.name);
            if entry.is_dir { dirs.push(path) } else { files.push(path) }
        }
    }
    files
}

/// The name of a file without the offsets in it, and whether it is one of the metadata log's.
fn kind(path: &Path) -> String {
    let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let rest = name.trim_start_matches(|c: char| c.is_ascii_digit() || c == '-');
    let name = if rest.len() < name.len() { format!("*{rest}") } else { name };
    let is_metadata = path.parent().is_some_and(|dir| dir.ends_with("__cluster_metadata-0"));
    if is_metadata { format!("metadata {name}") } else { name }
}
