//! Moves the log of a node to its other log directory, as the broker does.

use std::path::Path;

use protocol::types::{LeaderEpoch, Offset, Uuid};
use storage::{
    AppendError, AppendOrigin, CopyError, FutureLog, LocalRetention, Log, LogConfig, Switch, SyncScope,
    disk::{Disk, FaultDisk, FaultRule},
};

use crate::{
    crash::Kind,
    node::{Content, NOW, Node, ROOTS, TOPIC_ID, Written, partition},
};

/// Begins a move, or continues an interrupted one.
pub(crate) fn begin(node: &Node, log: &mut Log) -> Result<FutureLog, String> {
    log.begin_move();
    let unique = Uuid([node.registered() ^ node.disk.changes() as u8; 16]);
    let to = &node.dirs[1 - node.at];
    to.make_future(&partition(), TOPIC_ID, unique).map_err(|error| error.to_string())?;
    let future = to.future_log(&partition(), TOPIC_ID, log.config(), unique, NOW);
    future.map_err(|error| error.to_string())
}

/// Copies a batch; returns whether there was nothing left to copy.
pub(crate) fn copy(log: &mut Log, future: &mut FutureLog) -> Result<bool, String> {
    let step = log.copy_step(future, 1).map_err(|error| error.to_string())?;
    let is_level = step.is_level();
    future.apply(step, NOW).map_err(|error| error.to_string())?;
    future.sync_if_due(NOW).map_err(|error| error.to_string())?;
    Ok(is_level)
}

/// Stops syncs if the copy is complete.
pub(crate) fn prepare(log: &mut Log, future: &mut FutureLog) -> Result<bool, String> {
    log.prepare_switch(future, NOW).map_err(|error| error.to_string())
}

/// Replaces the log with the copy. Returns the copy if that has to wait.
pub(crate) fn switch(node: &mut Node, log: &mut Log, future: FutureLog) -> Result<Result<Switch, FutureLog>, String> {
    match log.switch(future, NOW) {
        Ok(switch) => {
            node.at = 1 - node.at;
            Ok(Ok(switch))
        }
        Err(again) => again.error.map_or(Ok(Err(*again.future)), |error| Err(error.to_string())),
    }
}

/// Renames the new log and deletes the old one.
pub(crate) fn finish(log: &mut Log, switch: Switch) -> Result<(), String> {
    switch.run();
    log.switched().map_err(|error| error.to_string())?;
    let old = switch.finish().map_err(|error| error.to_string())?;
    old.map_or(Ok(()), |old| old.remove()).map_err(|error| error.to_string())
}

/// Cancels the move.
pub(crate) fn give_up(log: &mut Log, future: FutureLog) -> Result<(), String> {
    let old = future.delete().map_err(|error| error.to_string())?;
    log.end_move();
    old.map_or(Ok(()), |old| old.remove()).map_err(|error| error.to_string())
}

/// Moves the whole log.
pub(crate) fn whole(node: &mut Node, log: &mut Log) -> Result<(), String> {
    let mut future = begin(node, log)?;
    loop {
        while !copy(log, &mut future)? {}
        if !prepare(log, &mut future)? {
            continue;
        }
        future.settle().map_err(|error| error.to_string())?;
        match switch(node, log, future)? {
            Ok(switch) => return finish(log, switch),
            Err(again) => future = again,
        }
    }
}

/// A node with two directories, a log of four batches, and a copy with two of them.
fn half_moved() -> (FaultDisk, Node, Log, FutureLog) {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk, 2);
    let mut log = node.open(Kind::Append.config()).unwrap().0;
    (0..4).for_each(|base| append(&mut log, base));
    sync(&mut log);
    let mut future = begin(&node, &mut log).unwrap();
    while future.end() < Offset(2) {
        copy(&mut log, &mut future).unwrap();
    }
    (disk, node, log, future)
}

fn append(log: &mut Log, base: i64) {
    let content = Content { producer: None, is_transactional: false, records: vec![(1, Some(1))] };
    let batch = Written::new(base, 0, NOW.0, content);
    log.append_as_leader(&[batch.batch()], AppendOrigin::Client(None), LeaderEpoch(0), NOW).remove(0).unwrap();
}

fn sync(log: &mut Log) {
    let job = log.sync_job(SyncScope::Records).unwrap().expect("there is something to sync");
    let result = job.run();
    log.sync_done(&job, result).unwrap();
}

#[test]
fn the_log_of_a_tiered_topic_keeps_the_start_that_is_only_in_the_store() {
    let disk = FaultDisk::new(1);
    let mut node = Node::new(&disk, 2);
    let tiers = Some(LocalRetention { ms: -1, bytes: 0 });
    let config = LogConfig { segment_bytes: 1, retention_ms: -1, tiers, ..LogConfig::default() };
    let mut log = node.open(config).unwrap().0;
    (0..4).for_each(|base| append(&mut log, base));
    sync(&mut log);
    log.set_copied(Offset(2));
    log.set_found(Offset(2));
    let retired = log.retire_segments(NOW, log.end()).unwrap().expect("copied segments");
    retired.rename().and_then(|()| retired.remove()).unwrap();
    let ends = |log: &Log| (log.start(), log.local_start(), log.copied(), log.end());
    assert_eq!(ends(&log), (Offset(0), Offset(2), Offset(2), Offset(4)));
    whole(&mut node, &mut log).unwrap();
    assert_eq!((node.at, ends(&log)), (1, (Offset(0), Offset(2), Offset(2), Offset(4))));
    drop(log);
    disk.crash();
    let log = node.open(config).unwrap().0;
    assert_eq!((log.start(), log.local_start()), (Offset(0), Offset(2)));
}

#[test]
fn a_new_log_does_not_inherit_the_checkpoints_of_a_cancelled_copy() {
    let (disk, mut node, mut log, mut future) = half_moved();
    future.settle().unwrap();
    drop((future.delete().unwrap(), log.delete(Uuid([9; 16])).unwrap()));
    drop(log);
    node.at = 1;
    let config = Kind::Append.config();
    let mut log = node.dirs[1].open_log(&partition(), TOPIC_ID, config, NOW).unwrap().0;
    append(&mut log, 0);
    drop(log);
    disk.kill();
    let log = node.open(config).unwrap().0;
    assert_eq!((log.end(), log.damage()), (Offset(1), Vec::new()));
}

#[test]
fn a_log_goes_on_where_it_is_if_the_other_directory_fails() {
    let (disk, node, mut log, mut future) = half_moved();
    disk.fail(FaultRule { path_contains: Some("/other/".into()), times: u64::MAX, ..FaultRule::default() });
    while future.end() < Offset(3) {
        let step = log.copy_step(&mut future, 1).unwrap();
        if let Err(error) = future.apply(step, NOW) {
            assert!(matches!(error, CopyError::Target(AppendError::Offline(_))), "{error}");
            break;
        }
    }
    assert!(node.dirs[1].offline().is_some() && node.dirs[0].offline().is_none());
    drop(future);
    log.end_move();
    append(&mut log, 4);
    sync(&mut log);
    assert_eq!(log.durable(), Offset(5));
}

#[test]
fn a_copy_is_no_log_if_the_directory_of_its_log_fails() {
    let (disk, mut node, mut log, mut future) = half_moved();
    disk.fail(FaultRule { path_contains: Some("/data/".into()), times: u64::MAX, ..FaultRule::default() });
    let job = log.sync_job(SyncScope::Checkpoint).unwrap();
    assert!(job.is_none(), "everything is on disk");
    append_fails(&mut log);
    let error = log.copy_step(&mut future, 1).expect_err("the log is offline");
    assert!(matches!(error, storage::ReadError::Offline(_)), "{error}");
    drop((future, log));
    disk.kill();
    // The disk works again, and the move continues.
    let mut log = node.open(Kind::Append.config()).unwrap().0;
    assert_eq!((node.at, node.unfinished.len(), log.end()), (0, 1, Offset(4)));
    whole(&mut node, &mut log).unwrap();
    assert_eq!((node.at, log.end()), (1, Offset(4)));
}

fn append_fails(log: &mut Log) {
    let content = Content { producer: None, is_transactional: false, records: vec![(1, Some(1))] };
    let batch = Written::new(4, 0, NOW.0, content);
    log.append_as_leader(&[batch.batch()], AppendOrigin::Client(None), LeaderEpoch(0), NOW)
        .remove(0)
        .expect_err("the disk has failed");
}

#[test]
fn a_damaged_log_is_not_moved() {
    let (disk, node, mut log, mut future) = half_moved();
    disk.flip_bit(&node.partition_dir().join("00000000000000000000.log"), 280, 1);
    let error = loop {
        let step = log.copy_step(&mut future, 1).unwrap();
        if let Err(error) = future.apply(step, NOW) {
            break error;
        }
    };
    assert!(matches!(error, CopyError::Source(storage::ReadError::Corrupt { .. })), "{error}");
    give_up(&mut log, future).unwrap();
    assert!(!node.dirs[1].has_future(&partition()));
    assert_eq!(disk.list(Path::new(ROOTS[1])).unwrap().iter().filter(|entry| entry.is_dir).count(), 0);
}

/// Where a log ends up if its directory is deleted during a move, while the metadata places it in `assigned`.
fn after_the_log_is_gone(assigned: Option<usize>, has_manifest: bool) -> Option<usize> {
    let (disk, mut node, log, future) = half_moved();
    drop((log, future));
    disk.kill();
    let dir = node.partition_dir();
    for name in node.files() {
        disk.unlink(&dir.join(name)).unwrap();
    }
    disk.remove_dir(&dir).unwrap();
    if !has_manifest {
        disk.unlink(&Path::new(ROOTS[0]).join("milena.manifest")).unwrap();
    }
    node.assigned = assigned;
    node.open(Kind::Append.config()).ok().filter(|(log, _)| log.end() > Offset::ZERO).map(|_| node.at)
}

#[test]
fn a_copy_takes_the_place_of_a_lost_log_only_where_apache_kafka_left_it_so() {
    assert_eq!(after_the_log_is_gone(Some(1), true), None, "it is missed, and the copy has only half of it");
    assert_eq!(after_the_log_is_gone(Some(0), false), None, "it is not where the metadata say it is");
    assert_eq!(after_the_log_is_gone(Some(1), false), Some(1));
}

#[test]
fn files_that_were_set_aside_move_with_the_log() {
    let set_aside = |node: &Node| {
        let names = node.disk.list(&node.partition_dir()).unwrap().into_iter().map(|entry| entry.name);
        let names = names.filter(|name| name.starts_with("milena.truncated-") || name.starts_with("milena.outdated-"));
        let read = |name: &str| storage::disk::read_file(&node.disk, &node.partition_dir().join(name), u64::MAX);
        names.map(|name| (read(&name).unwrap(), name)).collect::<Vec<_>>()
    };
    // Whether the node is killed while the first file is incomplete.
    for is_interrupted in [false, true] {
        let (disk, mut node, mut log, mut future) = half_moved();
        log.truncate_preserving(Offset(3)).unwrap();
        log.restart_outdated(Offset(0), NOW).unwrap();
        append(&mut log, 0);
        sync(&mut log);
        let before = set_aside(&node);
        assert_eq!(before.len(), 2);
        (0..10).for_each(|_| _ = copy(&mut log, &mut future).unwrap());
        if is_interrupted {
            drop((log, future));
            disk.kill();
            log = node.open(Kind::Append.config()).unwrap().0;
            future = begin(&node, &mut log).unwrap();
        }
        while !copy(&mut log, &mut future).unwrap() {}
        assert!(prepare(&mut log, &mut future).unwrap());
        future.settle().unwrap();
        let switch = switch(&mut node, &mut log, future).unwrap().unwrap();
        finish(&mut log, switch).unwrap();
        assert!(log.outdated().is_some());
        drop(log);
        disk.crash();
        assert_eq!((node.at, set_aside(&node)), (1, before));
    }
}

#[test]
fn a_set_aside_file_that_cannot_be_read_stops_the_move() {
    let (disk, _node, mut log, mut future) = half_moved();
    log.truncate_preserving(Offset(3)).unwrap();
    disk.fail(FaultRule {
        path_contains: Some("/data/orders-0/milena.truncated-".into()),
        times: u64::MAX,
        ..FaultRule::default()
    });
    let error = (0..10).find_map(|_| copy(&mut log, &mut future).err()).expect("an error");
    assert!(error.contains("milena.truncated-"), "{error}");
}
