//! Flips bits in any file of a log directory, cuts it short or fills it with garbage. The node must start, or name the
//! file that it cannot use. It may serve only what was written, and must report everything that is missing.
//!
//! The directories come from random workloads, after a kill or a clean stop; one of them already has known damage.
//! After the damage we scrub the log, as the node does in the background, and read it from end to end.
//!
//! Nothing reveals a changed leader epoch in records that are not synced, or a base offset there that moved into a gap.

use std::{fmt, ops::Range, path::PathBuf};

use protocol::{
    records::next_batch,
    sorted::{SortedMap, SortedSet},
};
use storage::{
    Log, LogConfig, OpenWarning, ReadError,
    disk::{Disk, FaultDisk, read_file, write_file},
};

use crate::{
    crash::{
        Kind,
        workload::{self, Trace},
    },
    node::{Chance, Node, ROOTS},
};

/// The files that a run must have damaged; `*` stands for the offset in a name.
const FILES: [&str; 18] = [
    ".kafka_cleanshutdown",
    "*.index",
    "*.log",
    "*.snapshot",
    "*.timeindex",
    "*.txnindex",
    "cleaner-offset-checkpoint",
    "leader-epoch-checkpoint",
    "log-start-offset-checkpoint",
    "meta.properties",
    "milena.log-starts",
    "milena.manifest",
    "milena.producers",
    "milena.recovery-points",
    "milena.segments",
    "partition.metadata",
    "recovery-point-offset-checkpoint",
    "replication-offset-checkpoint",
];

/// Without this file, the node cannot know whose directory it is.
const MAY_REFUSE: &str = "meta.properties";

#[derive(Clone, Debug)]
enum Harm {
    Flip {
        byte: usize,
        bit: u8,
    },
    Cut(usize),
    /// Replaces everything from this position on with other bytes; the file may become longer or shorter.
    Garbage(usize, Vec<u8>),
}

impl Harm {
    fn draw(chance: &mut Chance, size: usize) -> Self {
        let at = chance.below(size as u64 + 1) as usize;
        match chance.below(6) {
            0 => Self::Cut(at),
            1 => {
                let len = chance.below(100);
                Self::Garbage(at, (0..len).map(|_| chance.below(256) as u8).collect())
            }
            _ if size == 0 => Self::Garbage(0, vec![chance.below(256) as u8]),
            _ => Self::Flip { byte: at.min(size - 1), bit: chance.below(8) as u8 },
        }
    }

    fn of(&self, mut bytes: Vec<u8>) -> Vec<u8> {
        match self {
            Self::Flip { byte, bit } => bytes[*byte] ^= 1 << bit,
            Self::Cut(at) => bytes.truncate(*at),
            Self::Garbage(at, garbage) => {
                bytes.truncate(*at);
                bytes.extend(garbage);
            }
        }
        bytes
    }
}

/// A directory that no node is using.
struct Left {
    disk: FaultDisk,
    registered: u8,
    config: LogConfig,
}

/// What a reader of the whole log gets.
#[derive(Debug, Default)]
struct Content {
    start: i64,
    end: i64,
    durable: i64,
    /// By base offset, without the leader epoch.
    batches: SortedMap<i64, (i64, Vec<u8>)>,
    damaged: Vec<Range<i64>>,
    is_cut: bool,
}

impl Left {
    /// What a workload left after a kill or a clean stop.
    fn by(trace: &Trace, stopped: bool) -> Result<Self, String> {
        let disk = trace.disks.last().ok_or("nothing happened")?.fork();
        disk.kill();
        let registered = trace.promise(trace.disks.len() - 1).1.registered;
        let left = Self { disk, registered, config: trace.config };
        if !stopped {
            return Ok(left);
        }
        left.used(|node, log| if node.stop(log) { Ok(()) } else { Err("it cannot be stopped".into()) })
    }

    /// The same directory after `use_it`.
    fn used(&self, use_it: impl FnOnce(&mut Node, Log) -> Result<(), String>) -> Result<Self, String> {
        let mut node = Node::dead(self.disk.fork(), self.registered);
        let (log, _) = node.open(self.config)?;
        use_it(&mut node, log)?;
        node.disk.kill();
        Ok(Self { disk: node.disk.clone(), registered: node.registered(), config: self.config })
    }

    /// The same directory with known rot in one batch; `None` if there is no batch.
    fn rotten(&self) -> Result<Option<Self>, String> {
        let segments = self.files().into_iter().filter(|path| path.extension().is_some_and(|suffix| suffix == "log"));
        let mut segments = segments.filter(|path| self.disk.size(path).is_ok_and(|size| size > 70));
        let Some(first) = segments.next() else { return Ok(None) };
        let rotten = Self { disk: self.disk.fork(), ..*self };
        rotten.disk.flip_bit(&first, 70, 1);
        let known = rotten.used(|node, log| {
            scrub(&log)?;
            node.dir().save_checkpoint(storage::Checkpoint::RecoveryPoint).map_err(|error| error.to_string())?;
            log.list_update().save().map_err(|error| error.to_string())
        });
        known.map(Some)
    }

    fn files(&self) -> Vec<PathBuf> {
        let (mut files, mut dirs) = (Vec::new(), vec![PathBuf::from(ROOTS[0])]);
        while let Some(dir) = dirs.pop() {
            for entry in self.disk.list(&dir).unwrap_or_default() {
                let path = dir.join(&entry.name);
                if entry.is_dir { dirs.push(path) } else { files.push(path) }
            }
        }
        files
    }

    fn content(&self) -> Result<Content, String> {
        let mut node = Node::dead(self.disk.fork(), self.registered);
        let (log, warnings) = node.open(self.config)?;
        scrub(&log)?;
        let (start, end, durable) = (log.start().0, log.end().0, log.durable().0);
        let is_cut = warnings.iter().any(|warning| matches!(warning, OpenWarning::Cut { .. }));
        let mut content = Content { start, end, durable, is_cut, ..Content::default() };
        let mut offset = log.start();
        loop {
            match log.read(offset, 500, log.end(), true) {
                Ok(None) => return Ok(content),
                Ok(Some(read)) => {
                    let bytes = read.range.read().map_err(|error| error.to_string())?;
                    let (mut rest, before) = (&bytes[..], offset);
                    while let Ok(Some((batch, behind))) = next_batch(rest) {
                        if !batch.crc_is_valid() {
                            return Err(format!("the batch at {} is damaged, and given out", batch.base_offset));
                        }
                        let mut bytes = batch.bytes()[8..].to_vec();
                        bytes[4..8].fill(0);
                        (offset, rest) = (batch.next_offset(), behind);
                        content.batches.insert(batch.base_offset.0, (offset.0, bytes));
                    }
                    if offset == before {
                        return Err(format!("nobody gets past {offset}, with the damage {:?}", log.damage()));
                    }
                }
                Err(ReadError::Damaged(damage)) => {
                    content.damaged.push(damage.offsets.start.0..damage.offsets.end.0);
                    offset = damage.offsets.end.max(offset.plus(1));
                }
                Err(error) => return Err(format!("reading at {offset}: {error}")),
            }
        }
    }
}

/// Scrubs the whole log until it finds nothing new. This ends soon, because each round fences off at least one batch.
fn scrub(log: &Log) -> Result<(), String> {
    for _ in 0..100 {
        let (mut cursor, mut is_new) = (None, false);
        while let Some(mut scrub) = log.scrub(cursor).map_err(|error| error.to_string())? {
            cursor = Some(scrub.run(1 << 20).1);
            is_new |= log.apply_scrub(&scrub) && !scrub.is_clean();
        }
        if !is_new {
            return Ok(());
        }
    }
    Err(format!("the scrubber never comes to an end, with the damage {:?}", log.damage()))
}

/// Compares the content after the damage with the content before. `is_log` tells whether a file with records was
/// damaged.
fn compare(before: &Content, after: &Content, is_log: bool) -> Result<(), String> {
    if after.start > before.start {
        return Err(format!("the log starts at {}, and had {}", after.start, before.start));
    }
    // Data that was only in the page cache may disappear with damaged data in front of it, and without a report if the
    // file ends there.
    let is_cut = is_log || after.is_cut || after.damaged.iter().any(|range| range.end == after.end);
    if after.end < before.end && !(is_cut && after.end >= before.durable) {
        let Content { end, durable, .. } = before;
        return Err(format!("the log ends at {}, and did at {end}, {durable} of it durable", after.end));
    }
    let moved: SortedSet<&Vec<u8>> = after.batches.values().map(|(_, bytes)| bytes).collect();
    for (base, (next, bytes)) in &before.batches {
        let is_same = after.batches.get(base).is_some_and(|(_, found)| found == bytes);
        let is_told = after.damaged.iter().any(|range| range.start < *next && *base < range.end);
        let is_cut = is_cut && *base >= before.durable;
        if !(is_same || is_told || is_cut || *base >= before.durable && moved.contains(bytes)) {
            let tell = |content: &Content| {
                let batches: Vec<_> = content.batches.iter().map(|(base, (next, _))| (*base, *next)).collect();
                format!("{}..{}, damaged {:?}, batches {batches:?}", content.start, content.end, content.damaged)
            };
            let (before, after) = (tell(before), tell(after));
            return Err(format!(
                "the batch at {base} is gone, and nobody says so:\n{after}\n where before was {before}"
            ));
        }
    }
    let known: SortedSet<&Vec<u8>> = before.batches.values().map(|(_, bytes)| bytes).collect();
    let older = before.batches.keys().next().copied().unwrap_or(before.start);
    for (base, (_, bytes)) in &after.batches {
        if !known.contains(bytes) && *base >= older && !before.damaged.iter().any(|range| range.contains(base)) {
            return Err(format!("nobody wrote the batch at {base}"));
        }
    }
    Ok(())
}

#[derive(Default)]
struct Tally {
    /// For each kind of file, how often it was damaged, and how often the node refused to continue with it.
    files: SortedMap<String, (u64, u64)>,
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.files.iter().try_for_each(|(file, (harmed, refused))| {
            writeln!(f, "{file}: damaged {harmed} times, {refused} times refused")
        })
    }
}

/// Damages each file `times` times.
fn harm(left: &Left, chance: &mut Chance, times: u64, tally: &mut Tally) -> Result<(), String> {
    let before = left.content().map_err(|error| format!("before any damage: {error}"))?;
    for path in left.files() {
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let kind = name.trim_start_matches(|c: char| c.is_ascii_digit()).to_owned();
        let kind = if kind.len() < name.len() { format!("*{kind}") } else { kind };
        let bytes = read_file(&left.disk, &path, u64::MAX).map_err(|error| error.to_string())?;
        for _ in 0..times {
            let harm = Harm::draw(chance, bytes.len());
            let harmed = Left { disk: left.disk.fork(), ..*left };
            write_file(&harmed.disk, &path, &harm.of(bytes.clone())).map_err(|error| error.to_string())?;
            let told = |error: String| format!("{} {harm:?}: {error}", path.display());
            let (count, refused) = tally.files.entry(kind.clone()).or_default();
            *count += 1;
            match harmed.content() {
                Ok(after) => compare(&before, &after, kind == "*.log").map_err(told)?,
                Err(error) if kind == MAY_REFUSE && error.contains(ROOTS[0]) => *refused += 1,
                Err(error) => return Err(told(error)),
            }
        }
    }
    Ok(())
}

/// Damages what workloads of all kinds leave.
fn campaign(seeds: Range<u64>, times: u64) -> Result<Tally, String> {
    let mut tally = Tally::default();
    for seed in seeds {
        let mut chance = Chance(seed);
        for kind in [Kind::Append, Kind::Truncate, Kind::Delete, Kind::Compact] {
            let trace = workload::run(kind, seed)?;
            for stopped in [false, true] {
                let left = Left::by(&trace, stopped)?;
                let what = format!("{kind} {seed}, {}", if stopped { "stopped" } else { "killed" });
                harm(&left, &mut chance, times, &mut tally).map_err(|error| format!("{what}: {error}"))?;
                if let Some(rotten) = left.rotten()? {
                    harm(&rotten, &mut chance, times, &mut tally)
                        .map_err(|error| format!("{what}, rotten: {error}"))?;
                }
            }
        }
    }
    Ok(tally)
}

/// `HARM='<from>..<to> <times>'` runs other seeds.
#[test]
fn whatever_happens_to_a_file_no_record_is_altered_or_lost_without_a_word() {
    let wanted = std::env::var("HARM").ok();
    let wanted = wanted.as_deref().map_or(("0..8", "3"), |wanted| wanted.split_once(' ').expect("seeds and times"));
    let (from, to) = wanted.0.split_once("..").expect("seeds");
    let tally = campaign(from.parse().unwrap()..to.parse().unwrap(), wanted.1.parse().unwrap());
    let tally = tally.unwrap_or_else(|error| panic!("{error}"));
    println!("{tally}");
    for file in FILES {
        assert!(tally.files.contains_key(file), "{file} was never damaged");
    }
}
