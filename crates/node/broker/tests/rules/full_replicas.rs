//! Replicas whose disk is full, while others have room.

use std::path::Path;

use protocol::{
    ErrorCode,
    types::{BrokerId, Offset},
};
use storage::{
    disk::{Disk, Open},
    files::SPARE,
    space::RESERVE_FILE,
};

use crate::{
    cluster::{Cluster, is_agreed},
    following::{TOPIC, are_equal, create, leader, produce, replica, replicated},
    requests::DIR,
};

/// Fills the disk of a node with something else, so that records are refused.
fn fill(cluster: &mut Cluster, at: usize) {
    const BYTES: u64 = 10 << 30;
    let disk = &cluster.members[at].disk;
    let (free, total) = disk.space(Path::new(DIR)).expect("a disk");
    disk.set_capacity(total - free + BYTES);
    let other = disk.open(Path::new("/other"), Open::OrCreate).expect("a file");
    other.allocate(BYTES - 10_000).expect("there is room");
    (0..1100).for_each(|_| cluster.step());
}

fn in_sync(cluster: &Cluster, at: usize) -> Vec<BrokerId> {
    let mut isr = cluster.node(at).image().topics.by_name(TOPIC).expect("it is there").partitions[&0].isr.clone();
    isr.sort_unstable();
    isr
}

/// Produces until that is acknowledged, and returns how many milliseconds it took.
fn produce_patiently(cluster: &mut Cluster, value: &str) -> u128 {
    let begun = cluster.now.mono;
    loop {
        let at = leader(cluster);
        if at.is_some_and(|at| produce(cluster, at, -1, &[value]) == ErrorCode::NONE) {
            return cluster.now.mono.since(begun).as_millis();
        }
        (0..100).for_each(|_| cluster.step());
        assert!(cluster.now.mono.since(begun).as_secs() < 20, "nobody takes the record");
    }
}

#[test]
fn another_replica_leads_where_the_disk_of_the_leader_is_full() {
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &["before"]), ErrorCode::NONE);
    fill(&mut cluster, 0);
    assert_eq!(produce(&mut cluster, 0, -1, &["refused"]), ErrorCode::KAFKA_STORAGE_ERROR);
    let took = produce_patiently(&mut cluster, "meanwhile");
    assert!(took < 3000, "it took {took} ms");
    assert_eq!(in_sync(&cluster, 1), [2, 3].map(BrokerId));
    cluster.members[0].disk.set_capacity(u64::MAX);
    cluster.until("it is in sync again", |cluster| in_sync(cluster, 1).len() == 3);
    cluster.until("equal logs", |cluster| are_equal(cluster, &["before", "meanwhile"]));
}

#[test]
fn producers_do_not_wait_for_a_follower_whose_disk_is_full() {
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &["before"]), ErrorCode::NONE);
    fill(&mut cluster, 2);
    let took = produce_patiently(&mut cluster, "meanwhile");
    assert!(took < 3000, "it took {took} ms");
    assert_eq!(in_sync(&cluster, 0), [1, 2].map(BrokerId));
}

#[test]
fn only_one_replica_leaves_its_place_where_all_disks_are_full() {
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &["before"]), ErrorCode::NONE);
    (0..3).for_each(|at| fill(&mut cluster, at));
    for _ in 0..50 {
        if let Some(at) = leader(&cluster) {
            assert_ne!(produce(&mut cluster, at, -1, &["refused"]), ErrorCode::NONE);
        }
        (0..100).for_each(|_| cluster.step());
    }
    assert_eq!(in_sync(&cluster, 1), [2, 3].map(BrokerId));
    (0..3).for_each(|at| cluster.members[at].disk.set_capacity(u64::MAX));
    cluster.until("all are in sync again", |cluster| in_sync(cluster, 1).len() == 3);
    produce_patiently(&mut cluster, "after");
}

#[test]
fn a_replica_that_has_left_its_place_deletes_what_its_leader_has_deleted_and_no_more() {
    let mut cluster = replicated(&[]);
    for value in ["a", "b"] {
        assert_eq!(produce(&mut cluster, 0, -1, &[value]), ErrorCode::NONE);
    }
    fill(&mut cluster, 2);
    produce_patiently(&mut cluster, "meanwhile");
    let away = replica(&cluster, 2);
    assert!(replica(&cluster, 0).delete_records(Offset(1)).is_ok());
    cluster.pass(15_000);
    assert_eq!((away.is_withdrawn(), away.log_start(), away.log_end()), (true, Offset(1), Offset(2)));
    assert!(replica(&cluster, 0).delete_records(Offset(2)).is_ok());
    cluster.pass(5000);
    assert_eq!((away.size(), away.log_start()), (0, Offset(2)));
    cluster.members[2].disk.set_capacity(u64::MAX);
    cluster.until("it is in sync again", |cluster| in_sync(cluster, 0).len() == 3);
    assert_eq!((away.log_start(), away.log_end()), (Offset(2), Offset(3)));
}

#[test]
fn a_replica_that_has_left_its_place_keeps_the_segment_that_its_leader_has_lost() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, &[("internal.segment.bytes", "1")]);
    for value in ["a", "b"] {
        assert_eq!(produce(&mut cluster, 0, -1, &[value]), ErrorCode::NONE);
    }
    fill(&mut cluster, 2);
    produce_patiently(&mut cluster, "meanwhile");
    for at in [0, 1] {
        cluster.stop(at);
        let oldest = Path::new(DIR).join(format!("{TOPIC}-0/{:020}.log", 0));
        cluster.members[at].disk.unlink(&oldest).expect("a segment");
        cluster.start(at);
        cluster.pass(15_000);
    }
    let (leads, away) = (replica(&cluster, leader(&cluster).expect("a leader")), replica(&cluster, 2));
    assert_eq!((leads.log_start(), leads.damage()), (Offset(0), Vec::new()), "it was repaired");
    assert_eq!((away.is_withdrawn(), away.log_start()), (true, Offset(0)));
}

#[test]
fn a_replica_that_is_behind_gets_the_segments_that_its_leader_had_lost() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, &[("internal.segment.bytes", "1")]);
    produce_patiently(&mut cluster, "a");
    fill(&mut cluster, 2);
    ["b", "c"].into_iter().for_each(|value| _ = produce_patiently(&mut cluster, value));
    for at in [0, 1] {
        cluster.stop(at);
        for base in 0..2 {
            let oldest = Path::new(DIR).join(format!("{TOPIC}-0/{base:020}.log"));
            cluster.members[at].disk.unlink(&oldest).expect("a segment");
        }
        cluster.start(at);
        cluster.pass(15_000);
    }
    cluster.members[2].disk.set_capacity(u64::MAX);
    cluster.pass(30_000);
    let behind = replica(&cluster, 2);
    assert_eq!((behind.is_withdrawn(), behind.log_start(), behind.log_end()), (false, Offset(0), Offset(3)));
    cluster.until("it is in sync again", |cluster| in_sync(cluster, 0).len() == 3);
}

#[test]
fn the_space_for_votes_leaves_a_node_enough_to_start() {
    let mut cluster = replicated(&[]);
    cluster.kill(2);
    let (disk, dir) = (cluster.members[2].disk.clone(), Path::new(DIR));
    for file in [dir.join(RESERVE_FILE), dir.join("__cluster_metadata-0").join(SPARE)] {
        disk.unlink(&file).expect("it exists");
    }
    for free_bytes in [8 << 10, 32 << 10, 64 << 10].into_iter().flat_map(|spare| [0, 100, 300].map(|more| spare + more))
    {
        cluster.members[2].disk = disk.fork();
        let (free, total) = disk.space(dir).expect("a disk");
        cluster.members[2].disk.set_capacity(total - free + free_bytes);
        cluster.start(2);
        cluster.until(&format!("it starts with {free_bytes} bytes"), |cluster| cluster.node(2).is_up());
        cluster.kill(2);
    }
}

#[test]
fn a_vote_on_a_full_disk_reserves_all_of_its_space_again() {
    let mut cluster = Cluster::new(3, &[("milena.disk.reserve.bytes", "0")]);
    cluster.until("all brokers are active", is_agreed);
    let controller = cluster.controller().expect("there is one");
    let (disk, dir) = (cluster.members[(controller + 1) % 3].disk.clone(), Path::new(DIR));
    let (free, total) = disk.space(dir).expect("a disk");
    // Too little for a second quorum-state, but enough for the new one to be longer.
    disk.set_capacity(total - free + 40);

    cluster.kill(controller);
    cluster.until("the others elect a leader", |cluster| cluster.controller().is_some());
    let (free, _) = disk.space(dir).expect("a disk");
    assert!(free < 4096, "other files can take {free} bytes");
}
