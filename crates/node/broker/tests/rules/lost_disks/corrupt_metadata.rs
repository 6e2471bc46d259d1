//! Corruption of the synced metadata log is never mistaken for a crash, and is repaired from any intact copy.

use std::path::{Path, PathBuf};

use protocol::records::{batch::LEADER_EPOCH_AT, next_batch};
use storage::{
    disk::{Disk, FaultDisk, read_file, write_file},
    files,
};

use super::{SNAPSHOTS, create, metadata_dir};
use crate::{
    cluster::{Cluster, is_agreed},
    node::TestNode,
    requests::{config, format_dirs},
};

const TOPICS: [&str; 3] = ["topic-a", "topic-b", "topic-c"];

fn segment() -> PathBuf {
    metadata_dir().join("00000000000000000000.log")
}

fn read(disk: &FaultDisk, path: &Path) -> Vec<u8> {
    read_file(disk, path, u64::MAX).unwrap()
}

fn has(disk: &FaultDisk, name: &str) -> bool {
    disk.size(&metadata_dir().join(name)).is_ok()
}

fn delete(disk: &FaultDisk, name: &str) {
    disk.unlink(&metadata_dir().join(name)).unwrap();
}

/// The position of the batch that creates a topic.
fn batch_of(disk: &FaultDisk, topic: &str) -> usize {
    let (log, mut position) = (read(disk, &segment()), 0);
    loop {
        let (batch, _) = next_batch(&log[position..]).unwrap().expect("the log has the topic");
        if batch.bytes().windows(topic.len()).any(|name| name == topic.as_bytes()) {
            return position;
        }
        position += batch.bytes().len();
    }
}

fn corrupt(disk: &FaultDisk, topic: &str) {
    disk.flip_bit(&segment(), batch_of(disk, topic) + 70, 0);
}

fn last_snapshot(disk: &FaultDisk) -> PathBuf {
    let names = disk.list(&metadata_dir()).unwrap().into_iter().map(|entry| entry.name);
    metadata_dir().join(names.filter(|name| name.ends_with(".checkpoint")).max().unwrap())
}

fn is_whole(cluster: &Cluster) -> bool {
    is_agreed(cluster)
        && cluster.running().all(|(at, node)| {
            TOPICS.iter().all(|name| node.image().topics.by_name(name).is_some())
                && node.why_not_counted().is_none()
                && !has(&cluster.members[at].disk, files::SALVAGE)
        })
}

fn with_topics(mut cluster: Cluster, broker: i32) -> Cluster {
    cluster.until("a cluster", is_agreed);
    TOPICS.into_iter().for_each(|name| create(&mut cluster, name, &[&[broker]]));
    cluster.until("all have the topics", is_whole);
    cluster
}

/// Nodes 1 and 2 have the topics, and node 3 does not. No node runs.
fn with_a_voter_behind() -> Cluster {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster", is_agreed);
    cluster.stop(2);
    let mut cluster = with_topics(cluster, 1);
    (0..2).for_each(|at| cluster.kill(at));
    cluster
}

#[test]
fn a_corrupt_voter_and_one_that_is_behind_wait_for_the_intact_one() {
    let faults: [fn(&FaultDisk); 6] = [
        |disk| corrupt(disk, TOPICS[0]),
        |disk| disk.flip_bit(&segment(), batch_of(disk, TOPICS[2]) + LEADER_EPOCH_AT, 0),
        |disk| _ = write_file(disk, &segment(), &read(disk, &segment())[..batch_of(disk, TOPICS[0])]).unwrap(),
        |disk| disk.unlink(&segment()).unwrap(),
        // A power cut takes `milena.committed`, and the last batch is corrupt.
        |disk| {
            disk.crash_by(&mut |_| 0);
            corrupt(disk, TOPICS[2]);
        },
        // As Apache Kafka leaves the directory.
        |disk| {
            [files::SYNCED, files::COMMITTED].into_iter().for_each(|name| delete(disk, name));
            corrupt(disk, TOPICS[2]);
        },
    ];
    for (number, fault) in faults.into_iter().enumerate() {
        let mut cluster = with_a_voter_behind();
        fault(&cluster.members[1].disk);
        // The second start finds a log that is merely short.
        cluster.start(1);
        cluster.lose_power(1);
        (1..3).for_each(|at| cluster.start(at));
        cluster.pass(5000);
        assert_eq!(cluster.controller(), None, "fault {number}");
        cluster.start(0);
        cluster.until("the topics are back", is_whole);
    }
}

#[test]
fn the_intact_voter_needs_only_one_of_the_others() {
    for order in [[0, 1, 2], [1, 0, 2], [0, 2, 1], [2, 0, 1]] {
        let mut cluster = with_a_voter_behind();
        corrupt(&cluster.members[1].disk, TOPICS[0]);
        cluster.start(order[0]);
        cluster.pass(2500);
        for at in &order[1..] {
            cluster.start(*at);
            cluster.until("the topics are back", is_whole);
        }
    }
}

#[test]
fn voters_with_different_corrupt_batches_repair_each_other() {
    for is_upgrade in [false, true] {
        let mut cluster = with_topics(Cluster::new(3, &[]), 1);
        for (at, topic) in TOPICS.into_iter().enumerate() {
            cluster.kill(at);
            corrupt(&cluster.members[at].disk, topic);
            if is_upgrade {
                delete(&cluster.members[at].disk, files::SYNCED);
            }
        }
        (0..3).for_each(|at| cluster.start(at));
        cluster.until("the topics are back", is_whole);
    }
}

#[test]
fn without_an_intact_copy_voters_keep_all_bytes_until_an_operator_accepts_the_loss() {
    let mut cluster = with_topics(Cluster::new(3, &[]), 1);
    for at in 0..3 {
        cluster.kill(at);
        corrupt(&cluster.members[at].disk, TOPICS[1]);
    }
    let disk = cluster.members[0].disk.clone();
    let log = read(&disk, &segment());
    (0..3).for_each(|at| cluster.start(at));
    cluster.pass(5000);
    assert_eq!(cluster.controller(), None);
    assert!(cluster.node(0).still_missing().contains("metadata log is corrupt"));
    assert_eq!([read(&disk, &segment()), read(&disk, &metadata_dir().join(files::SALVAGE))].concat(), log);
    for at in 0..3 {
        cluster.kill(at);
        delete(&cluster.members[at].disk, files::COMMITTED);
    }
    (0..3).for_each(|at| cluster.start(at));
    cluster.until("a cluster", is_agreed);
    assert_eq!(TOPICS.map(|name| cluster.node(0).image().topics.by_name(name).is_some()), [true, false, false]);
    assert!(has(&disk, files::DISCARDED));
}

#[test]
fn a_corrupt_voter_keeps_its_salvage_from_a_leader_that_lacks_committed_records() {
    let mut cluster = with_a_voter_behind();
    (0..2).for_each(|at| corrupt(&cluster.members[at].disk, TOPICS[0]));
    // Node 1 knows nothing of its loss, like an old copy of its disk.
    let disk = cluster.members[0].disk.clone();
    delete(&disk, files::COMMITTED);
    cluster.start(0);
    cluster.kill(0);
    delete(&disk, files::RECOVERING);
    [0, 2].into_iter().for_each(|at| cluster.start(at));
    cluster.until("a cluster that has forgotten", is_agreed);
    cluster.start(1);
    assert!(cluster.until_trouble(1).contains("committed metadata is lost in one of the logs"));
    assert!(has(&cluster.members[1].disk, files::SALVAGE));
}

#[test]
fn a_start_that_is_interrupted_anywhere_keeps_the_only_copy_of_a_batch() {
    let mut cluster = with_a_voter_behind();
    (0..2).for_each(|at| corrupt(&cluster.members[at].disk, TOPICS[at]));
    let disk = &cluster.members[0].disk;
    let rest = read(disk, &segment()).split_off(batch_of(disk, TOPICS[1]));
    cluster.members[0].disk.keep_history();
    cluster.start(0);
    let lost = cluster.node(0).quorum.lost_offsets().unwrap();
    for disk in cluster.members[0].disk.take_history() {
        cluster.kill(0);
        disk.crash();
        cluster.members[0].disk = disk.clone();
        cluster.start(0);
        assert_eq!(cluster.node(0).quorum.lost_offsets(), Some(lost.clone()));
        assert!(read(&disk, &metadata_dir().join(files::SALVAGE)).windows(rest.len()).any(|bytes| bytes == rest));
    }
    cluster.start(1);
    cluster.until("the topics are back", is_whole);
}

#[test]
fn a_broker_repairs_its_copy_of_the_log() {
    let mut cluster = with_topics(Cluster::of_single_roles(), 4);
    cluster.stop(3);
    corrupt(&cluster.members[3].disk, TOPICS[0]);
    cluster.start(3);
    cluster.until("the topics are back", is_whole);
}

#[test]
fn a_voter_replaces_a_corrupt_snapshot_or_quorum_state() {
    let mut cluster = with_topics(Cluster::new(3, SNAPSHOTS), 1);
    for ending in [".checkpoint", "quorum-state"] {
        cluster.stop(1);
        let disk = &cluster.members[1].disk;
        let names = disk.list(&metadata_dir()).unwrap().into_iter().map(|entry| entry.name);
        let name = names.filter(|name| name.ends_with(ending)).max().unwrap();
        write_file(disk, &metadata_dir().join(name), b"garbage").unwrap();
        cluster.start(1);
        cluster.until("the topics are back", is_whole);
    }
}

#[test]
fn a_flipped_digit_in_quorum_state_is_corruption() {
    let mut cluster = with_topics(Cluster::new(3, &[]), 1);
    for field in ["leaderId", "leaderEpoch", "voterId", "data_version"] {
        let at = (cluster.controller().unwrap() + 1) % 3;
        cluster.kill(at);
        let (disk, path) = (&cluster.members[at].disk, metadata_dir().join("quorum-state"));
        let name = read(disk, &path).windows(field.len()).position(|name| name == field.as_bytes()).unwrap();
        disk.flip_bit(&path, name + field.len() + 2, 1);
        cluster.start(at);
        assert!(cluster.node(at).quorum.awaited_voters().is_some(), "{field}: it may have forgotten a vote");
        cluster.until("it has recovered", is_whole);
    }
}

#[test]
fn voters_need_no_intact_copy_of_a_snapshot_that_older_files_replace() {
    let mut cluster = with_topics(Cluster::new(3, &[("metadata.log.max.record.bytes.between.snapshots", "200")]), 1);
    for at in 0..3 {
        cluster.kill(at);
        cluster.members[at].disk.flip_bit(&last_snapshot(&cluster.members[at].disk), 70, 0);
    }
    (0..3).for_each(|at| cluster.start(at));
    cluster.until("the topics are back", is_whole);
}

#[test]
fn the_only_voter_starts_with_a_corrupt_snapshot_only_if_the_log_has_its_records() {
    // Without snapshot settings, the only one is the formatter's.
    for (settings, starts) in [(&[][..], true), (&SNAPSHOTS[..1], true), (&SNAPSHOTS[..1], false)] {
        let node = TestNode::with(settings);
        for name in TOPICS {
            node.topic(name, 50, &[]);
            node.pass_ms(1000);
        }
        let (disk, settings, now) = node.die();
        let path = last_snapshot(&disk);
        disk.flip_bit(&path, 70, 0);
        if !starts {
            corrupt(&disk, TOPICS[2]);
        }
        match TestNode::open(disk.clone(), settings, now) {
            Ok(node) => assert!(starts && node.kill().node.image().topics.by_name(TOPICS[0]).is_some()),
            Err(error) => assert!(!starts && error.to_string().contains(path.to_str().unwrap()), "{error}"),
        }
        assert_eq!(disk.size(&path).is_ok() && !has(&disk, files::CORRUPT_SNAPSHOT), !starts);
    }
}

#[test]
fn the_only_voter_stops_and_keeps_its_log_until_an_operator_accepts_the_loss() {
    // After this release, an earlier one, and Apache Kafka.
    for (missing, lost) in [(&[][..], 2), (&[files::SYNCED], 2), (&[files::SYNCED, files::COMMITTED], 1)] {
        let node = TestNode::new();
        TOPICS.into_iter().for_each(|name| _ = node.topic(name, 1, &[]));
        let (disk, settings, now) = node.die();
        missing.iter().for_each(|name| delete(&disk, name));
        let place = format!("corrupt at byte {} of {}", batch_of(&disk, TOPICS[lost]), segment().display());
        corrupt(&disk, TOPICS[lost]);
        let log = read(&disk, &segment());
        for _ in 0..2 {
            let error = TestNode::open(disk.clone(), settings.clone(), now).err().expect("an error").to_string();
            assert!(error.contains(&place) && error.ends_with(files::COMMITTED), "{error}");
            disk.kill();
            assert_eq!(read(&disk, &segment()), log);
        }
        delete(&disk, files::COMMITTED);
        let image = TestNode::open(disk, settings, now).unwrap().kill().node.image();
        assert_eq!(TOPICS.iter().position(|name| image.topics.by_name(name).is_none()), Some(lost));
    }
}

#[test]
fn an_interrupted_discard_keeps_all_discarded_bytes() {
    let node = TestNode::new();
    TOPICS.into_iter().for_each(|name| _ = node.topic(name, 1, &[]));
    let (disk, settings, now) = node.die();
    let mut first = read(&disk, &segment());
    let second = first.split_off(batch_of(&disk, TOPICS[2]));
    let base = next_batch(&second).unwrap().expect("a batch").0.base_offset;
    write_file(&disk, &segment(), &first).unwrap();
    write_file(&disk, &metadata_dir().join(format!("{:020}.log", base.0)), &second).unwrap();
    corrupt(&disk, TOPICS[0]);
    delete(&disk, files::COMMITTED);
    disk.keep_history();
    drop(TestNode::open(disk.clone(), settings.clone(), now).unwrap());
    let discarded = read(&disk, &metadata_dir().join(files::DISCARDED));
    for disk in disk.take_history() {
        disk.kill();
        // The start may have created this file again before it was done, and then the operator confirms once more.
        _ = disk.unlink(&metadata_dir().join(files::COMMITTED));
        drop(TestNode::open(disk.clone(), settings.clone(), now).unwrap());
        assert_eq!(read(&disk, &metadata_dir().join(files::DISCARDED)), discarded);
    }
}

#[test]
fn the_only_voter_loses_nothing_if_a_snapshot_covers_the_corrupt_batch() {
    for byte in [70, LEADER_EPOCH_AT + 1, LEADER_EPOCH_AT + 3] {
        let node = TestNode::with(&SNAPSHOTS[..1]);
        node.topic(TOPICS[0], 50, &[]);
        node.pass_ms(1000);
        node.topic(TOPICS[1], 1, &[]);
        let (disk, settings, now) = node.die();
        disk.flip_bit(&segment(), batch_of(&disk, TOPICS[0]) + byte, 0);
        let node = TestNode::open(disk, settings, now).unwrap().kill();
        assert!(TOPICS[..2].iter().all(|name| node.node.image().topics.by_name(name).is_some()));
        assert!(node.disk.size(&segment()).is_err(), "byte {byte}: followers could fetch the corrupt batch");
    }
}

#[test]
fn a_torn_write_above_the_sync_mark_keeps_no_voter_from_voting() {
    let mut cluster = with_a_voter_behind();
    let disk = &cluster.members[1].disk;
    let log = read(disk, &segment());
    write_file(disk, &segment(), &[&log[..], &log[..70]].concat()).unwrap();
    (1..3).for_each(|at| cluster.start(at));
    cluster.until("a cluster without node 1", is_whole);
}

#[test]
fn a_voter_starts_with_bad_sectors_in_any_metadata_file() {
    let mut cluster = with_topics(Cluster::new(3, &[("metadata.log.max.record.bytes.between.snapshots", "200")]), 1);
    let endings =
        [".log", ".checkpoint", "quorum-state", files::SYNCED, files::COMMITTED, "epoch-checkpoint", ".index"];
    for ending in endings {
        cluster.stop(1);
        let disk = &cluster.members[1].disk;
        let names = disk.list(&metadata_dir()).unwrap().into_iter().map(|entry| entry.name);
        let name = names.filter(|name| name.ends_with(ending)).max().unwrap();
        disk.add_bad_sectors(&metadata_dir().join(name), 0..8);
        cluster.start(1);
        cluster.until(ending, is_whole);
    }
}

#[test]
fn the_only_voter_never_takes_bad_sectors_for_a_torn_write() {
    for missing in [&[][..], &[files::SYNCED, files::COMMITTED]] {
        let node = TestNode::new();
        node.topic(TOPICS[0], 100, &[]);
        let (disk, settings, now) = node.die();
        missing.iter().for_each(|name| delete(&disk, name));
        let size = disk.size(&segment()).unwrap();
        disk.add_bad_sectors(&segment(), size as usize - 1..size as usize);
        let error = TestNode::open(disk.clone(), settings, now).err().expect("an error").to_string();
        assert!(error.contains(segment().to_str().unwrap()), "{error}");
        assert_eq!(disk.size(&segment()).unwrap(), size);
    }
}

#[test]
fn the_only_voter_replaces_a_corrupt_quorum_state_and_reuses_no_epoch() {
    let node = TestNode::new();
    node.topic(TOPICS[0], 1, &[]);
    let epoch = node.node.quorum.status().epoch;
    node.disk.flip_bit(&metadata_dir().join("quorum-state"), 5, 0);
    let node = node.kill().kill();
    assert!(node.node.image().topics.by_name(TOPICS[0]).is_some());
    assert!(node.node.quorum.status().epoch.0 > epoch.0 + 100);
}

#[test]
fn a_corrupt_quorum_state_does_not_hide_that_the_other_static_voters_were_removed() {
    let mut cluster = with_topics(Cluster::new(3, &[]), 1);
    cluster.kill(0);
    cluster.members[0].config.quorum_voters.truncate(1);
    cluster.members[0].disk.flip_bit(&metadata_dir().join("quorum-state"), 5, 0);
    assert!(cluster.try_to_start(0).unwrap_err().to_string().contains("quorum-state"));
}

#[test]
fn a_corrupt_bootstrap_checkpoint_only_prevents_the_first_start() {
    let path = metadata_dir().with_file_name("bootstrap.checkpoint");
    let node = TestNode::new();
    node.disk.flip_bit(&path, 70, 0);
    let (_, settings, now) = node.kill().die();

    let disk = FaultDisk::new(1);
    format_dirs(&disk, &config(&settings));
    disk.flip_bit(&path, 70, 0);
    let error = TestNode::open(disk, settings, now).err().expect("an error").to_string();
    assert!(error.contains("bootstrap.checkpoint"), "{error}");
}
