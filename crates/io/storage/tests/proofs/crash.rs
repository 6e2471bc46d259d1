//! Crashes at every moment. A workload runs on a disk that keeps its history. Then, for the disk as it was before each
//! change, we kill the process, and we cut the power in every way (or in many ways) in which unsynced data can be lost
//! ([`storage::disk::FaultDisk::crash_by`]). Each time we start the node again and check everything that it guarantees
//! ([`promise`]). A second start must find the same, whether the node was stopped, killed or lost its power in between,
//! and the workload must be able to continue.
//!
//! A failure prints how to repeat it: `PROOF='append 17 203 cut:1,0,2' cargo test -p milena-storage --test proofs
//! replay`.

use std::{fmt, ops::Range};

use protocol::{sorted::SortedSet, types::LeaderEpoch};
use storage::{
    AppendOrigin, LogConfig, OpenWarning, SyncScope,
    disk::{Disk, FaultDisk},
};

pub(crate) mod promise;
pub(crate) mod workload;

use promise::Promise;
pub(crate) use workload::Kind;
use workload::Trace;

use crate::{
    mover,
    node::{Chance, Content, NOW, Node, Seen, Written, see},
};

#[derive(Clone, Debug)]
enum Death {
    Kill,
    /// A power cut; the choices decide which unsynced changes are lost.
    Cut(Vec<u64>),
}

impl fmt::Display for Death {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill => f.write_str("kill"),
            Self::Cut(choices) => {
                let choices: Vec<_> = choices.iter().map(u64::to_string).collect();
                write!(f, "cut:{}", choices.join(","))
            }
        }
    }
}

impl Death {
    fn parse(text: &str) -> Option<Self> {
        match text.split_once(':') {
            None => (text == "kill").then_some(Self::Kill),
            Some((_, choices)) => {
                let choices = choices.split(',').filter(|choice| !choice.is_empty());
                choices.map(|choice| choice.parse().ok()).collect::<Option<_>>().map(Self::Cut)
            }
        }
    }

    /// The disk after this death.
    fn of(&self, disk: &FaultDisk) -> FaultDisk {
        let disk = disk.fork();
        match self {
            Self::Kill => disk.kill(),
            Self::Cut(choices) => {
                let mut choices = choices.iter();
                disk.crash_by(&mut |limit| choices.next().copied().unwrap_or(0) % limit);
            }
        }
        disk
    }
}

/// What the test has covered.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) workloads: u64,
    /// Number of changes of the disk at which the node died.
    pub(crate) moments: u64,
    /// Number of changes at which we cut the power in every possible way.
    pub(crate) exhausted: u64,
    /// Number of different states: content of the disk, promise, and kind of death.
    pub(crate) states: u64,
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { workloads, moments, exhausted, states } = self;
        write!(f, "{workloads} workloads, {moments} moments, {exhausted} of them in every way, {states} states")
    }
}

/// Runs the workloads of this kind with these seeds. At each change, tries up to `ways` power cuts, or all of them if
/// there are fewer.
///
/// # Errors
/// Returns the first problem, and how to repeat it.
pub(crate) fn enumerate(kind: Kind, seeds: Range<u64>, ways: usize) -> Result<Tally, String> {
    let mut tally = Tally::default();
    for seed in seeds {
        let trace = workload::run(kind, seed)?;
        tally.workloads += 1;
        let mut known = SortedSet::new();
        for (change, disk) in trace.disks.iter().enumerate() {
            tally.moments += 1;
            let mut judge = |death: Death| {
                let dead = death.of(disk);
                let state = (trace.promise(change).0, matches!(death, Death::Kill), dead.digest());
                if !known.insert(state) {
                    return Ok(());
                }
                tally.states += 1;
                judge(&trace, change, dead, &death)
                    .map_err(|error| format!("PROOF='{kind} {seed} {change} {death}'\n{}{error}", trace.story(change)))
            };
            judge(Death::Kill)?;
            let mut way = Vec::new();
            let mut is_exhausted = false;
            for _ in 0..ways {
                judge(Death::Cut(way.clone()))?;
                let Some(next) = next_way(disk, way) else {
                    is_exhausted = true;
                    break;
                };
                way = next;
            }
            tally.exhausted += u64::from(is_exhausted);
            if is_exhausted {
                continue;
            }
            let mut chance = Chance(seed ^ (change as u64) << 32);
            for _ in 0..ways {
                let mut choices = Vec::new();
                disk.fork().crash_by(&mut |limit| {
                    choices.push(chance.below(limit));
                    choices[choices.len() - 1]
                });
                judge(Death::Cut(choices))?;
            }
        }
    }
    Ok(tally)
}

/// The next choices in a depth-first search.
fn next_way(disk: &FaultDisk, way: Vec<u64>) -> Option<Vec<u64>> {
    let (mut way, mut limits) = (way, Vec::new());
    let mut at = 0;
    disk.fork().crash_by(&mut |limit| {
        if at == way.len() {
            way.push(0);
        }
        limits.push(limit);
        at += 1;
        way[at - 1]
    });
    while let Some(last) = way.pop() {
        if last + 1 < limits[way.len()] {
            way.push(last + 1);
            return Some(way);
        }
    }
    None
}

/// Starts the node twice on what a death left, and checks what it finds.
fn judge(trace: &Trace, change: usize, dead: FaultDisk, death: &Death) -> Result<(), String> {
    let promise = trace.promise(change).1;
    let is_cut = matches!(death, Death::Cut(_));
    let salt = dead.digest();
    let mut node = Node::dead(dead, promise.registered);
    let Some((seen, log)) = start(&mut node, trace.config, promise, is_cut)? else { return Ok(()) };
    check_names(&node)?;
    if promise.may_be_gone && seen.batches.is_empty() {
        return Ok(());
    }

    let mut log = log;
    if !node.unfinished.is_empty() {
        log.begin_epoch(log.epochs().latest().map_or(LeaderEpoch(0), |epoch| LeaderEpoch(epoch.0 + 1)));
        let before = see(&mut log)?;
        mover::whole(&mut node, &mut log).map_err(|error| format!("going on with the move: {error}"))?;
        let after = Seen { durable: before.durable, ..see(&mut log)? };
        if after != before {
            return Err(format!("in the other directory: {}", differ(&before, &after)));
        }
    }
    let epoch = promise.epoch(&log);
    let content = Content { producer: None, is_transactional: false, records: vec![(9, Some(7))] };
    let added = Written::new(seen.end, epoch, NOW.0 + 1000, content);
    let appended =
        log.append_as_leader(&[added.batch()], AppendOrigin::Client(None), LeaderEpoch(epoch), NOW).remove(0);
    let appended = appended.map_err(|error| format!("appending after it: {error}"))?;
    if appended.offsets.start.0 != seen.end {
        return Err(format!("the log ended at {}, and the next batch got {appended:?}", seen.end));
    }
    let mut expected = see(&mut log)?;
    let mut is_stopped = false;
    match salt % 4 {
        0 => {
            drop(log);
            node.disk.kill();
        }
        1 => {
            is_stopped = true;
            if !node.stop(log) {
                return Err("it cannot be stopped".into());
            }
            node.disk.kill();
        }
        2 => {
            let job = log.sync_job(SyncScope::Records).map_err(|error| error.to_string())?;
            let job = job.ok_or("there is nothing to sync after an append")?;
            let result = job.run();
            log.sync_done(&job, result).map_err(|error| error.to_string())?;
            drop(log);
            cut_by(&node.disk, salt);
        }
        _ => {
            drop(log);
            cut_by(&node.disk, salt);
            let before = Promise { kept_kill: promise.kept_crash, ..Promise::clone(promise) };
            let mut promise = before.clone();
            promise.batches.retain(|batch| batch.next <= seen.end);
            promise.batches.push(added.into());
            promise.producers_lost |= seen.batches.is_empty();
            promise.registered = node.registered();
            promise.start.1 = promise.start.1.max(seen.start);
            let (again, _) = started(&mut node, trace.config).map_err(second)?;
            // The truncation may or may not have happened, and may be undone until something is synced.
            return check(&promise, &again, true).or_else(|_| check(&before, &again, true)).map_err(second);
        }
    }
    let mut log = node.open(trace.config).map_err(second)?.0;
    let again = see(&mut log).map_err(second)?;
    expected.durable = again.durable;
    if is_stopped && again.durable != again.end {
        return Err(format!("a clean stop left {again:?}"));
    }
    // A log start that was not saved may go back.
    if again.start < expected.start && again.start >= promise.start.0 {
        return Ok(());
    }
    let mut again = again;
    if promise.last_batches_only {
        for known in expected.producers.iter_mut().chain(&mut again.producers) {
            known.batches.drain(..known.batches.len().saturating_sub(1));
        }
    }
    if again == expected { Ok(()) } else { Err(second(differ(&expected, &again))) }
}

fn second(error: String) -> String {
    format!("at the second start: {error}")
}

fn differ(expected: &Seen, found: &Seen) -> String {
    format!("{}\n where before was {}", tell(found), tell(expected))
}

fn tell(seen: &Seen) -> String {
    let batches: Vec<_> = seen.batches.iter().map(|batch| (batch.base, batch.next)).collect();
    let Seen { start, end, durable, stable, epochs, producers, .. } = seen;
    format!("{start}..{end}, durable {durable}, stable {stable}, batches {batches:?}, epochs {epochs:?}, {producers:?}")
}

fn cut_by(disk: &FaultDisk, seed: u64) {
    let mut chance = Chance(seed);
    disk.crash_by(&mut |limit| chance.below(limit));
}

/// Starts the node and checks what it finds; `None` if the partition was being deleted and is gone.
fn start(
    node: &mut Node,
    config: LogConfig,
    promise: &Promise,
    is_cut: bool,
) -> Result<Option<(Seen, storage::Log)>, String> {
    let (seen, log) = match started(node, config) {
        Err(_) if promise.may_be_gone => return Ok(None),
        started => started?,
    };
    check(promise, &seen, is_cut)?;
    Ok(Some((seen, log)))
}

fn started(node: &mut Node, config: LogConfig) -> Result<(Seen, storage::Log), String> {
    let (mut log, warnings) = node.open(config)?;
    if let Some(warning) = warnings.iter().find(|warning| matches!(warning, OpenWarning::Damaged(_))) {
        return Err(format!("called damaged: {warning}"));
    }
    let seen = see(&mut log)?;
    Ok((seen, log))
}

fn check(promise: &Promise, seen: &Seen, is_cut: bool) -> Result<(), String> {
    promise.check(seen, is_cut).map_err(|error| format!("{error}\n{}", tell(seen)))
}

/// Checks that no unfinished files remain beside the log, and no files without a segment.
fn check_names(node: &Node) -> Result<(), String> {
    let files = node.files();
    for name in &files {
        let unfinished = [".tmp", ".deleted", ".cleaned", ".swap"].iter().any(|suffix| name.ends_with(suffix));
        let beside = ["index", "timeindex", "txnindex"];
        let stem = name.split_once('.').filter(|(_, extension)| beside.contains(extension)).map(|(stem, _)| stem);
        if unfinished || stem.is_some_and(|stem| !files.contains(&format!("{stem}.log"))) {
            return Err(format!("{name} was left: {files:?}"));
        }
    }
    Ok(())
}

fn prove(kind: Kind, seeds: Range<u64>, ways: usize) {
    match enumerate(kind, seeds.clone(), ways) {
        Ok(tally) => println!("{kind}, seeds {seeds:?}, up to {ways} cuts at a moment: {tally}"),
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn any_death_while_appending_keeps_what_was_safe() {
    prove(Kind::Append, 0..16, 12);
}

#[test]
fn any_death_while_truncating_keeps_what_was_safe() {
    prove(Kind::Truncate, 0..16, 12);
}

#[test]
fn any_death_while_following_other_leaders_keeps_what_was_safe() {
    prove(Kind::Follow, 0..16, 12);
}

#[test]
fn any_death_while_deleting_records_keeps_what_was_safe() {
    prove(Kind::Delete, 0..16, 12);
}

#[test]
fn any_death_while_compacting_keeps_what_was_safe() {
    prove(Kind::Compact, 0..16, 12);
}

#[test]
fn any_death_while_removing_a_partition_leaves_all_or_nothing() {
    prove(Kind::Remove, 0..16, 12);
}

#[test]
fn any_death_while_moving_to_another_directory_keeps_what_was_safe() {
    prove(Kind::Move, 0..16, 12);
}

#[test]
fn any_death_while_using_the_journal_keeps_what_was_safe() {
    prove(Kind::Journal, 0..16, 12);
}

/// `PROOF='<kind> <from>..<to> <ways>'` runs other workloads; `PROOF='<kind> <seed> <change> <death>'` repeats one
/// state.
#[test]
fn replay() {
    let Ok(proof) = std::env::var("PROOF") else { return };
    let words: Vec<_> = proof.split(' ').collect();
    let kind = Kind::parse(words[0]).expect("the name of a kind");
    if let Some((from, to)) = words[1].split_once("..") {
        return prove(kind, from.parse().unwrap()..to.parse().unwrap(), words[2].parse().unwrap());
    }
    let (seed, change): (u64, usize) = (words[1].parse().unwrap(), words[2].parse().unwrap());
    let death = Death::parse(words[3]).expect("kill, or cut: and numbers");
    let trace = workload::run(kind, seed).unwrap();
    println!("{}promised: {:#?}", trace.story(change), trace.promise(change).1);
    let dead = death.of(&trace.disks[change]);
    for root in crate::node::ROOTS.map(std::path::Path::new) {
        for entry in dead.list(root).unwrap_or_default() {
            let path = root.join(&entry.name);
            let names = dead.list(&path).unwrap_or_default().into_iter().map(|entry| entry.name).collect::<Vec<_>>();
            let text = storage::disk::read_file(&dead, &path, 1000).unwrap_or_default();
            println!("{}: {names:?} {:?}", path.display(), String::from_utf8_lossy(&text));
        }
    }
    judge(&trace, change, dead, &death).unwrap();
}
