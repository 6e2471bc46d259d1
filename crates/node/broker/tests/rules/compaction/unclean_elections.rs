//! A value returns to every replica if an unclean election loses the record that replaced it.

use broker::node::Node;
use storage::disk::{Disk, FaultDisk};

use super::{EAGER, segment, set_broker_config, values_of_a, with_topic, write};
use crate::cluster::{Cluster, is_agreed};

/// Node 0 leads, and has compacted the first value of `a` away. Node 1 is down, and lacks the second value. Node 2 is
/// down and empty.
fn compacted() -> Cluster {
    compacted_after(|cluster| _ = cluster.stop(2), |_| {})
}

fn compacted_after(before_first_value: fn(&mut Cluster), before_second_value: fn(&mut Cluster)) -> Cluster {
    // The last two nodes keep the quorum.
    let cluster = Cluster::new(5, &[("log.cleaner.backoff.ms", "100")]);
    let unclean = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
    let mut cluster = with_topic(cluster, &[EAGER, &unclean].concat());
    before_first_value(&mut cluster);
    write(&mut cluster, 0, "a", Some("kept"));
    write(&mut cluster, 0, "b", Some("1"));
    cluster.stop(1);
    before_second_value(&mut cluster);
    write(&mut cluster, 0, "a", Some("lost"));
    write(&mut cluster, 0, "c", Some("1"));
    write(&mut cluster, 0, "d", Some("1"));
    assert_eq!(values_of_a(&mut cluster, 0), [Some("lost".to_owned())]);
    cluster
}

fn await_isr(cluster: &mut Cluster, leader: usize, member: usize) {
    let [leader, member] = [leader, member].map(|at| cluster.members[at].id);
    let is_known = |node: &Node| {
        let image = node.image();
        let partition = image.topics.by_name("t").map(|topic| &topic.partitions[&0]);
        partition.is_some_and(|partition| partition.leader == Some(leader) && partition.isr.contains(&member))
    };
    cluster.until("the ISR", |cluster| is_agreed(cluster) && cluster.running().all(|(_, node)| is_known(node)));
}

fn rejoin(cluster: &mut Cluster, at: usize, leader: usize) {
    cluster.start(at);
    await_isr(cluster, leader, at);
}

fn elect_node_1(cluster: &mut Cluster) {
    cluster.stop(0);
    rejoin(cluster, 1, 1);
    write(cluster, 1, "e", Some("1"));
}

/// The files with records, and the saved compaction basis.
fn files(disk: &FaultDisk) -> Vec<String> {
    let dir = std::path::Path::new("/data/t-0");
    let names = disk.list(dir).unwrap_or_default().into_iter().map(|entry| entry.name);
    let has_records = |name: &str| name.ends_with(".log") && disk.size(&dir.join(name)).is_ok_and(|size| size > 0);
    let is_relevant = |name: &String| has_records(name) || name.starts_with("milena.compacted-");
    names.filter(is_relevant).collect()
}

/// Lets a node rejoin the ISR, and stops it. Returns what a kill would have left after each change of its [`files`].
fn kills_while_rejoining(cluster: &mut Cluster, at: usize, leader: usize) -> Vec<FaultDisk> {
    cluster.members[at].disk.keep_history();
    rejoin(cluster, at, leader);
    let mut disks = cluster.members[at].disk.take_history();
    cluster.stop(at);
    disks.dedup_by_key(|disk| files(disk));
    disks.iter().for_each(FaultDisk::kill);
    disks
}

fn assert_value_returns(cluster: &mut Cluster, at: usize, disk: FaultDisk) {
    let before = files(&disk);
    cluster.members[at].disk = disk;
    rejoin(cluster, at, 1);
    cluster.pass(1000);
    assert_eq!(values_of_a(cluster, at), [Some("kept".to_owned())], "{before:?}");
    cluster.stop(at);
}

#[test]
pub(crate) fn a_value_returns_to_a_replica_that_was_copying_the_log() {
    let mut cluster = compacted();
    let disks = kills_while_rejoining(&mut cluster, 2, 0);
    assert!(disks.len() > 4, "it copies one segment at a time");
    elect_node_1(&mut cluster);
    disks.into_iter().for_each(|disk| assert_value_returns(&mut cluster, 2, disk));
}

#[test]
fn a_value_returns_to_a_replica_that_is_killed_while_it_starts_over() {
    let mut cluster = compacted();
    elect_node_1(&mut cluster);
    for disk in kills_while_rejoining(&mut cluster, 0, 1) {
        assert_value_returns(&mut cluster, 0, disk);
    }
}

#[test]
fn a_value_returns_to_a_replica_that_has_lost_the_same_records_as_its_leader() {
    let mut cluster = compacted();
    elect_node_1(&mut cluster);
    let disk = cluster.members[0].disk.fork();
    (2..5).for_each(|offset| disk.unlink(&segment(offset)).expect("a segment"));
    assert_value_returns(&mut cluster, 0, disk);
}

#[test]
fn a_value_returns_to_a_replica_whose_repair_has_left_it_out() {
    let mut cluster = compacted_after(
        |_| {},
        |cluster| {
            // Its own compaction would save its high watermark.
            set_broker_config(cluster, 2, "log.cleaner.backoff.ms", "86400000");
            cluster.stop(2);
        },
    );
    cluster.members[2].disk.unlink(&segment(0)).expect("a segment");
    rejoin(&mut cluster, 2, 0);
    cluster.pass(1000);
    assert_eq!(values_of_a(&mut cluster, 2), [Some("lost".to_owned())]);
    cluster.kill(2);
    let disk = cluster.members[2].disk.fork();
    elect_node_1(&mut cluster);
    assert_value_returns(&mut cluster, 2, disk);
}

#[test]
fn a_copy_continues_after_a_clean_election() {
    let mut cluster = compacted();
    let disks = kills_while_rejoining(&mut cluster, 2, 0);
    rejoin(&mut cluster, 1, 0);
    cluster.stop(0);
    await_isr(&mut cluster, 1, 1);
    let is_halfway = |disk: &FaultDisk| disk.size(&segment(1)).is_ok_and(|size| size > 0);
    cluster.members[2].disk = disks.into_iter().find(is_halfway).expect("it has copied that segment");
    assert!(kills_while_rejoining(&mut cluster, 2, 1).iter().all(is_halfway));
}
