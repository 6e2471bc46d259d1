//! Makes the disk full at each single write of a workload. Only operations that may fail do fail, nothing is lost, and
//! everything continues once there is room.
//!
//! Producers, the cleaner and checkpoints may fail, and they try again. Operations that must not fail (cutting the log,
//! a sync) use the reserve, so they find room at the second attempt. A start or stop that finds no room is repeated,
//! like one that was killed.

use std::{fmt, sync::Arc};

use protocol::types::{LeaderEpoch, Offset, Timestamp};
use storage::{
    AppendError, AppendOrigin, Checkpoint, CleanError, CleanLimits, DiskError, Installed, Log, LogConfig, SyncScope,
    compaction::offset_map::ENTRY_SIZE,
    disk::{Disk, FaultDisk},
};

use crate::{
    crash::{Kind, promise::Promise},
    node::{Chance, Content, NOW, Node, Written, see},
};

/// Space kept for operations that must not fail.
const RESERVE: u64 = 4000;

/// Number of operations in a workload.
const STEPS: usize = 16;

struct World {
    node: Node,
    log: Option<Log>,
    config: LogConfig,
    chance: Chance,
    promise: Promise,
    clock: i64,
    /// How often an operation failed because the disk was full.
    refused: u64,
}

/// Any other error.
type Outcome<T = ()> = Result<T, String>;

fn text(error: impl fmt::Display) -> String {
    error.to_string()
}

impl World {
    /// Returns `None` if the disk is full; any other error is a failure of the test.
    fn full<T>(&mut self, result: Result<T, DiskError>) -> Outcome<Option<T>> {
        match result {
            Ok(done) => Ok(Some(done)),
            Err(error) if error.is_full() => {
                self.refused += 1;
                Ok(None)
            }
            Err(error) => Err(text(error)),
        }
    }

    fn refused<T>(&mut self, result: Result<T, AppendError>) -> Outcome<Option<T>> {
        match result {
            Ok(done) => Ok(Some(done)),
            Err(AppendError::DiskFull) => {
                self.refused += 1;
                Ok(None)
            }
            Err(error) => Err(text(error)),
        }
    }

    fn log(&mut self) -> &mut Log {
        self.log.as_mut().expect("it is open")
    }

    /// Starts the node, again if necessary.
    fn open(&mut self) -> Outcome {
        self.log = None;
        let mut tries = 0;
        let log = loop {
            match self.node.open(self.config) {
                Ok((log, _)) => break log,
                Err(error) if error.contains("no storage space") && tries < 8 => {
                    self.refused += 1;
                    self.node.disk.kill();
                }
                Err(error) => return Err(format!("it does not start: {error}")),
            }
            tries += 1;
        };
        self.log = Some(log);
        Ok(())
    }

    /// Appends batches of two producers. A refused batch must not be in the log.
    fn append(&mut self, count: u64) -> Outcome {
        let mut base = self.log().end().0;
        let mut batches = Vec::new();
        for _ in 0..count {
            self.clock += 1;
            let id = 1 + self.chance.below(2) as i64;
            let mut written = self.promise.batches.iter().map(|batch| &**batch).chain(&batches);
            let last = written.rfind(|batch: &&Written| batch.producer.is_some_and(|producer| producer.0 == id));
            let sequence = last.map_or(0, |last| last.producer.map_or(0, |p| p.2) + (last.next - last.base) as i32);
            let records = (0..1 + self.chance.below(3)).map(|_| (self.chance.below(5) as u8, Some(self.clock as u32)));
            let content =
                Content { producer: Some((id, 0, sequence)), is_transactional: false, records: records.collect() };
            batches.push(Written::new(base, 0, self.clock, content));
            base = batches.last().map_or(base, |last| last.next);
        }
        let views: Vec<_> = batches.iter().map(Written::batch).collect();
        let outcomes = self.log().append_as_leader(&views, AppendOrigin::Client(None), LeaderEpoch(0), NOW);
        for (outcome, batch) in outcomes.into_iter().zip(batches) {
            let Some(appended) = self.refused(outcome)? else { continue };
            if (appended.offsets.start.0, appended.duplicate_timestamp) != (batch.base, None) {
                return Err(format!("a batch got {appended:?}, and should be at {}", batch.base));
            }
            self.promise.kept_kill = batch.next;
            self.promise.batches.push(Arc::new(batch));
        }
        Ok(())
    }

    fn sync(&mut self) -> Outcome {
        let job = self.log().sync_job(SyncScope::Checkpoint);
        let Some(Some(job)) = self.refused(job)? else { return Ok(()) };
        let result = job.run();
        let durable = self.log().sync_done(&job, result);
        if let Some(durable) = self.refused(durable)? {
            self.promise.kept_crash = durable.0;
        }
        Ok(())
    }

    fn save(&mut self) -> Outcome {
        for kind in Checkpoint::ALL {
            let saved = self.node.dir().save_checkpoint(kind);
            self.full(saved)?;
        }
        Ok(())
    }

    fn retire(&mut self) -> Outcome {
        let end = self.log().end();
        let retired = self.log().retire_segments(NOW, end);
        if let Some(Some(retired)) = self.refused(retired)? {
            let renamed = retired.rename();
            if self.full(renamed)?.is_some() {
                retired.remove().map_err(text)?;
            }
        }
        self.promise.start.1 = self.log().start().0;
        Ok(())
    }

    fn truncate(&mut self) -> Outcome {
        let start = self.log().start().0.max(self.promise.compacted);
        let there: Vec<i64> =
            self.promise.batches.iter().map(|batch| batch.base).filter(|base| *base > start).collect();
        let Some(&to) = there.get(there.len() / 2) else { return Ok(()) };
        self.log().truncate_to(Offset(to)).map_err(|error| format!("cutting the log: {error}"))?;
        self.promise.batches.retain(|batch| batch.base < to);
        self.promise.last_batches_only = true;
        (self.promise.kept_kill, self.promise.kept_crash) = (to, self.promise.kept_crash.min(to));
        Ok(())
    }

    fn clean(&mut self) -> Outcome {
        self.sync()?;
        let limits = CleanLimits { map_bytes_max: 50 * ENTRY_SIZE, load_factor: 0.9, io_bytes: 1, secret: [1, 2] };
        let (durable, at) = (self.log().durable(), Timestamp(self.clock));
        let job = self.log().clean_job(at, durable, limits);
        let Some(Some(mut job)) = self.refused(job)? else { return Ok(()) };
        self.promise.compacted = self.promise.compacted.max(job.what().bound.0);
        self.promise.last_batches_only = true;
        job.prepare(&mut |_| true).map_err(text)?;
        loop {
            match job.next_group(&mut |_| true) {
                Ok(None) => break,
                Ok(Some(group)) => {
                    let Installed::Swap(swap) = self.log().install(group) else {
                        return Err("nothing has changed".into());
                    };
                    let mut retired = None;
                    let result = swap.run().map(|found| retired = found);
                    self.log()
                        .swapped(&swap, result)
                        .map_err(|error| format!("putting a segment in place: {error}"))?;
                    retired.map_or(Ok(()), storage::RetiredSegments::remove).map_err(text)?;
                }
                Err(CleanError::DiskFull) => {
                    self.refused += 1;
                    return Ok(());
                }
                Err(error) => return Err(text(error)),
            }
        }
        let _ = self.log().clean_done(job);
        Ok(())
    }

    /// Stops cleanly if there is room for it; otherwise dies.
    fn restart(&mut self, stops: bool) -> Outcome {
        let mut log = self.log.take().expect("it is open");
        if stops
            && let Ok(stopped) = log.stop()
            && let Some(dir) = self.node.dirs.pop()
        {
            let closed = dir.close(vec![stopped], 13);
            self.full(closed)?;
        }
        drop(log);
        self.node.disk.kill();
        self.open()
    }

    fn step(&mut self, kind: Kind) -> Outcome {
        match (self.chance.below(12), kind) {
            (0, _) => self.restart(true)?,
            (1, _) => self.restart(false)?,
            (2, _) => self.save()?,
            (3 | 4, _) => self.sync()?,
            (5 | 6, Kind::Truncate) => self.truncate()?,
            (5 | 6, Kind::Delete) => self.retire()?,
            (5 | 6, Kind::Compact) => self.clean()?,
            _ => {
                let count = 1 + self.chance.below(4);
                self.append(count)?;
            }
        }
        // The node does this every second.
        let looked = self.node.dir().look_at_space(RESERVE);
        self.full(looked)?;
        self.check("while it runs")
    }

    fn check(&mut self, when: &str) -> Outcome {
        let seen = see(self.log())?;
        self.promise.check(&seen, false).map_err(|error| format!("{when}: {error}"))
    }
}

/// Runs a workload on a disk that is full from this change on, until `times` operations have needed space.
///
/// # Returns
/// The number of changes, and how often an operation failed.
fn run(kind: Kind, seed: u64, full_at: u64, times: u64) -> Outcome<(u64, u64)> {
    let disk = FaultDisk::new(seed);
    let node = Node::new(&disk, 1);
    let before = disk.changes();
    disk.fill_after(full_at, times);
    let mut promise = Promise::new();
    promise.start = (0, 0);
    let config = kind.config();
    let mut world = World { node, log: None, config, chance: Chance(seed), promise, clock: NOW.0, refused: 0 };
    world.open()?;
    for _ in 0..STEPS {
        world.step(kind)?;
    }
    let changes = disk.changes() - before;

    // Now there is room again, and the node has seen that.
    disk.fill_after(0, 0);
    world.node.dir().look_at_space(RESERVE).map_err(text)?;
    let end = world.log().end();
    world.append(1)?;
    world.sync()?;
    if world.log().durable() <= end {
        return Err("with room again nothing becomes durable".into());
    }
    world.check("with room again")?;
    drop(world.log.take());
    disk.file_system(std::path::Path::new("/")).and_then(|everything| everything.sync()).map_err(text)?;
    disk.kill();
    world.open()?;
    world.check("after a restart")?;
    Ok((changes, world.refused))
}

fn prove(kind: Kind, seeds: u64, times: u64) {
    let (mut runs, mut refused) = (0, 0);
    for seed in 0..seeds {
        let (changes, _) = run(kind, seed, u64::MAX >> 1, 0).unwrap_or_else(|error| panic!("{kind} {seed}: {error}"));
        for full_at in 0..changes {
            let outcome = run(kind, seed, full_at, times);
            let outcome = outcome.map_err(|error| format!("{kind} {seed}, full from change {full_at} on: {error}"));
            runs += 1;
            refused += outcome.unwrap_or_else(|error| panic!("{error}")).1;
        }
    }
    println!("{kind}: {runs} runs, {refused} refusals");
    assert!(refused > 0, "nobody noticed that the disk was full");
}

#[test]
fn a_disk_that_is_full_at_any_write_of_a_growing_log_loses_nothing() {
    prove(Kind::Append, 6, 1);
    prove(Kind::Append, 6, 4);
}

#[test]
fn a_disk_that_is_full_at_any_write_of_a_log_that_is_cut_loses_nothing() {
    prove(Kind::Truncate, 6, 1);
}

#[test]
fn a_disk_that_is_full_at_any_write_of_a_log_that_loses_segments_loses_nothing_else() {
    prove(Kind::Delete, 6, 1);
}

#[test]
fn a_disk_that_is_full_at_any_write_of_a_log_that_is_compacted_loses_nothing() {
    prove(Kind::Compact, 6, 1);
}
