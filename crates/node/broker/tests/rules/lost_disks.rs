//! Disks of a cluster that are lost, replaced or given up: a replica that has less never empties one that has more.

use std::path::{Path, PathBuf};

use protocol::{
    ErrorCode,
    messages::{
        create_topics::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest},
        produce::ProduceRequest,
    },
    types::{BrokerId, LeaderEpoch},
};
use storage::disk::{Disk, FaultDisk, Open, read_file, write_file};

use crate::{
    batches::batch,
    cluster::{Cluster, is_agreed},
    node::TestNode,
    requests::{DIR, fetch_partition, fetch_request, only_fetched, only_produced, produce_request},
};

mod corrupt_metadata;
mod running_metadata;

const PARTITIONS: i32 = 3;

/// Three nodes, and the topic `t` with a record in each partition, which all of them hold.
fn cluster(settings: &[(&'static str, &'static str)]) -> Cluster {
    let mut cluster = Cluster::new(3, settings);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, "t", &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]]);
    cluster.until("all replicas are in sync", are_all_in_sync);
    for partition in 0..PARTITIONS {
        let records = batch(&["acknowledged"]);
        let request = ProduceRequest { timeout_ms: 20_000, ..produce_request(-1, &[("t", partition, records)]) };
        let written = only_produced(cluster.ask(partition as usize, 11, &request));
        assert_eq!((written.error_code, written.base_offset.0), (ErrorCode::NONE, 0));
    }
    cluster
}

/// Creates a topic whose partitions are on these nodes.
fn create(cluster: &mut Cluster, name: &'static str, partitions: &[&[i32]]) {
    let assignments = (0..).zip(partitions).map(|(partition_index, ids)| CreatableReplicaAssignment {
        partition_index,
        broker_ids: ids.iter().copied().map(BrokerId).collect(),
    });
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: assignments.collect(),
        ..CreatableTopic::default()
    };
    let controller = cluster.controller().expect("there is one");
    let asked = if cluster.node(controller).config.roles.broker { controller } else { cluster.members.len() - 1 };
    let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    assert_eq!(cluster.ask(asked, 7, &request).topics[0].error_code, ErrorCode::NONE);
}

fn are_all_in_sync(cluster: &Cluster) -> bool {
    is_agreed(cluster)
        && cluster.running().all(|(_, node)| {
            let image = node.image();
            let topic = image.topics.by_name("t");
            topic.is_some_and(|topic| topic.partitions.values().all(|partition| partition.isr.len() == 3))
        })
}

/// Whether the last node leads the only partition of a topic.
fn is_led(cluster: &Cluster, topic: &str) -> bool {
    let topic = cluster.node(2).replicas.topics.by_name(topic);
    let partition = topic.as_ref().and_then(|topic| topic.partition(0));
    partition.is_some_and(|partition| partition.open() && partition.check_leader(LeaderEpoch::NONE).is_ok())
}

/// Whether each partition still has its record, at its leader.
fn assert_nothing_is_lost(cluster: &mut Cluster) {
    // A new leader learns how far the others are when they ask for more.
    let is_all_committed = |cluster: &Cluster| {
        let topics = cluster.running().filter_map(|(_, node)| node.replicas.topics.by_name("t"));
        let mut partitions = topics.flat_map(|topic| (0..PARTITIONS).filter_map(move |p| topic.partition(p).cloned()));
        partitions.all(|partition| partition.high_watermark() == partition.log_end())
    };
    cluster.until("all that is there is committed", is_all_committed);
    let image = cluster.node(0).image();
    for (&index, partition) in &image.topics.by_name("t").expect("a topic").partitions {
        let leader = partition.leader.expect("somebody leads").0 as usize - 1;
        let fetched = only_fetched(cluster.ask(leader, 12, &fetch_request(&[("t", &[fetch_partition(index, 0)])])));
        assert_eq!((fetched.error_code, fetched.high_watermark.0), (ErrorCode::NONE, 1), "partition {index}");
    }
}

#[test]
fn all_nodes_are_killed_and_one_returns_with_a_new_disk() {
    for replaced in 0..3 {
        let mut cluster = cluster(&[]);
        (0..3).for_each(|at| cluster.kill(at));
        cluster.replace_disk(replaced);
        (0..3).for_each(|at| cluster.start(at));
        cluster.until("all replicas are in sync again", are_all_in_sync);
        assert_nothing_is_lost(&mut cluster);
    }
}

/// Nodes 1 and 2 have the topic `late`, of which node 3 has never heard. No node runs.
fn cluster_with_a_voter_behind() -> Cluster {
    let mut cluster = cluster(&[]);
    cluster.stop(2);
    cluster.until("a cluster of two", is_agreed);
    create(&mut cluster, "late", &[&[1, 2]]);
    cluster.until("both know it", knows_late);
    (0..2).for_each(|at| cluster.kill(at));
    cluster
}

fn knows_late(cluster: &Cluster) -> bool {
    cluster.running().all(|(_, node)| node.image().topics.by_name("late").is_some())
}

#[test]
fn voters_with_new_disks_wait_for_the_one_that_has_the_metadata() {
    for lost in [&[1][..], &[1, 2]] {
        let mut cluster = cluster_with_a_voter_behind();
        lost.iter().for_each(|at| cluster.replace_disk(*at));
        // The second start finds a disk that is no longer empty.
        for _ in 0..2 {
            (1..3).for_each(|at| cluster.start(at));
            cluster.pass(5000);
            assert_eq!(cluster.controller(), None, "the disks {lost:?} are lost");
            assert!(cluster.node(1).still_missing().ends_with("start node 1"), "{}", cluster.node(1).still_missing());
            (1..3).for_each(|at| cluster.lose_power(at));
        }
        (0..3).for_each(|at| cluster.start(at));
        cluster.until("all replicas are in sync again", are_all_in_sync);
        assert!(knows_late(&cluster));
        assert_nothing_is_lost(&mut cluster);
        // They have recovered for good.
        (0..3).for_each(|at| cluster.lose_power(at));
        (1..3).for_each(|at| cluster.start(at));
        cluster.until("a controller without node 1", |cluster| cluster.controller().is_some());
    }
}

/// Deletes the segments of a metadata log, as `find -name '*.log' -delete` does.
fn delete_metadata_segments(disk: &FaultDisk) {
    let dir = metadata_dir();
    let segments = disk.list(&dir).unwrap().into_iter().filter(|entry| entry.name.ends_with(".log"));
    segments.for_each(|entry| disk.unlink(&dir.join(entry.name)).unwrap());
}

fn metadata_dir() -> PathBuf {
    Path::new(DIR).join("__cluster_metadata-0")
}

/// A snapshot follows each large record, and replaces all older ones.
const SNAPSHOTS: &[(&str, &str)] =
    &[("metadata.log.max.record.bytes.between.snapshots", "1000"), ("metadata.max.retention.bytes", "1")];

#[test]
fn a_voter_that_has_kept_only_its_snapshot_waits_for_the_one_that_has_the_rest() {
    let mut cluster = cluster(SNAPSHOTS);
    cluster.stop(2);
    cluster.until("a cluster of two", is_agreed);
    create(&mut cluster, "large", &[&[1, 2][..]; 50]);
    cluster.pass(1000);
    create(&mut cluster, "late", &[&[1, 2]]);
    cluster.until("both know it", knows_late);
    (0..2).for_each(|at| cluster.kill(at));
    delete_metadata_segments(&cluster.members[1].disk);
    for _ in 0..2 {
        (1..3).for_each(|at| cluster.start(at));
        cluster.pass(5000);
        assert_eq!(cluster.controller(), None);
        (1..3).for_each(|at| cluster.lose_power(at));
    }
    (0..3).for_each(|at| cluster.start(at));
    cluster.until("all replicas are in sync again", are_all_in_sync);
    assert!(knows_late(&cluster));
}

#[test]
fn the_only_controller_does_not_start_with_only_its_snapshot_until_told_to() {
    let node = TestNode::with(SNAPSHOTS);
    node.topic("early", 50, &[]);
    node.pass_ms(1000);
    node.topic("late", 1, &[]);
    let (disk, settings, now) = node.die();
    delete_metadata_segments(&disk);
    let open = || TestNode::open(disk.clone(), settings.clone(), now);
    for _ in 0..2 {
        let error = open().err().expect("a refusal").to_string();
        assert!(error.contains("was committed up to") && error.ends_with("milena.committed"), "{error}");
        disk.kill();
    }
    disk.unlink(&metadata_dir().join("milena.committed")).unwrap();
    assert!(open().unwrap().node.image().topics.by_name("early").is_some());
}

#[test]
fn the_only_controller_starts_from_a_backup_that_is_older_than_the_start_of_its_log() {
    let node = TestNode::with(SNAPSHOTS);
    node.topic("early", 1, &[]);
    let (dir, backup) = (metadata_dir(), node.disk.fork());
    node.topic("late", 50, &[]);
    node.pass_ms(61_000);
    let (disk, settings, now) = node.restart().die();
    let starts = read_file(&disk, &Path::new(DIR).join("log-start-offset-checkpoint"), 1000).unwrap();
    assert!(String::from_utf8_lossy(&starts).contains("__cluster_metadata"));
    disk.list(&dir).unwrap().iter().for_each(|entry| disk.unlink(&dir.join(&entry.name)).unwrap());
    for path in backup.list(&dir).unwrap().iter().map(|entry| dir.join(&entry.name)) {
        write_file(&disk, &path, &read_file(&backup, &path, 1 << 20).unwrap()).unwrap();
    }
    let node = TestNode::open(disk, settings, now).unwrap();
    node.topic("again", 1, &[]);
    let image = node.kill().node.image();
    assert_eq!(["early", "late", "again"].map(|name| image.topics.by_name(name).is_some()), [true, false, true]);
}

#[test]
fn a_new_disk_with_the_id_of_the_old_one_does_not_empty_a_replica_that_is_long_gone() {
    let mut cluster = Cluster::of_single_roles();
    cluster.until("both brokers run", |cluster| (3..5).all(|at| cluster.node(at).is_up()));
    create(&mut cluster, "t", &[&[4, 5]]);
    cluster.pass(1000);
    let request = ProduceRequest { timeout_ms: 20_000, ..produce_request(-1, &[("t", 0, batch(&["acknowledged"]))]) };
    assert_eq!(only_produced(cluster.ask(3, 11, &request)).error_code, ErrorCode::NONE);
    cluster.stop(4);
    cluster.pass(60_000);
    cluster.kill(3);
    let file = Path::new(DIR).join("meta.properties");
    let ids = read_file(&cluster.members[3].disk, &file, 1000).unwrap();
    cluster.replace_disk(3);
    write_file(&cluster.members[3].disk, &file, &ids).unwrap();
    cluster.start(3);
    cluster.pass(20_000);
    let leader = |cluster: &Cluster| cluster.node(0).image().topics.by_name("t").unwrap().partitions[&0].leader;
    assert_eq!(leader(&cluster), None);
    cluster.start(4);
    cluster.until("the broker with the record leads", |cluster| leader(cluster) == Some(BrokerId(5)));
}

#[test]
fn a_killed_broker_without_records_leads_again_while_its_follower_is_long_gone() {
    let mut cluster = Cluster::of_single_roles();
    cluster.until("both brokers run", |cluster| (3..5).all(|at| cluster.node(at).is_up()));
    create(&mut cluster, "t", &[&[4, 5]]);
    cluster.stop(4);
    cluster.pass(60_000);
    cluster.kill(3);
    cluster.start(3);
    cluster.pass(20_000);
    assert_eq!(cluster.node(0).image().topics.by_name("t").unwrap().partitions[&0].leader, Some(BrokerId(4)));
}

#[test]
fn the_only_controller_does_not_start_without_the_end_of_its_log() {
    let node = TestNode::new();
    let segment = node.disk.open(&metadata_dir().join("00000000000000000000.log"), Open::Existing).unwrap();
    let size = segment.size().unwrap();
    node.topic("late", 1, &[]);
    segment.truncate(size).unwrap();
    let (disk, settings, now) = node.die();
    let error = TestNode::open(disk, settings, now).err().expect("a refusal").to_string();
    assert!(error.contains("was committed up to"), "{error}");
}

#[test]
fn a_voter_whose_log_is_cut_inside_a_batch_repairs_it() {
    let mut cluster = cluster(&[]);
    create(&mut cluster, "late", &[&[1, 2]]);
    cluster.pass(1000);
    cluster.stop(2);
    let (disk, dir) = (cluster.members[2].disk.clone(), metadata_dir());
    let file = disk.open(&dir.join("00000000000000000000.log"), Open::Existing);
    file.and_then(|file| file.truncate(file.size()? - 7)).unwrap();
    cluster.start(2);
    cluster.until("it has all metadata again", |cluster| are_all_in_sync(cluster) && knows_late(cluster));
}

#[test]
fn the_only_controller_keeps_all_metadata_without_a_damaged_snapshot() {
    let node = TestNode::with(&SNAPSHOTS[..1]);
    for name in ["early", "late"] {
        node.topic(name, 50, &[]);
        node.pass_ms(1000);
    }
    let (disk, settings, now) = node.die();
    let names = disk.list(&metadata_dir()).unwrap().into_iter().map(|entry| entry.name);
    let path = metadata_dir().join(names.filter(|name| name.ends_with(".checkpoint")).max().unwrap());
    disk.open(&path, Open::Existing).and_then(|file| file.truncate(file.size()? - 7)).unwrap();
    assert!(TestNode::open(disk, settings, now).unwrap().node.image().topics.by_name("late").is_some());
}

/// It had lost only `quorum-state`. Apache Kafka has made it the only voter since, and has left the file.
#[test]
fn the_only_voter_with_a_whole_log_waits_for_nobody() {
    let mut cluster = Cluster::of_one();
    cluster.until("a cluster of one", is_agreed);
    let dir = Path::new(&cluster.node(0).config.metadata_log_dir).to_owned();
    let mark = dir.join("__cluster_metadata-0/milena.recovering");
    cluster.stop(0);
    cluster.members[0].disk.open(&mark, Open::New).expect("a disk");
    cluster.start(0);
    cluster.until("a cluster of one again", is_agreed);
    assert!(cluster.members[0].disk.size(&mark).is_err());
}

#[test]
fn a_new_disk_gets_the_metadata_while_another_voter_is_down_and_counts_once_that_is_back() {
    let mut cluster = Cluster::new(5, &[]);
    cluster.until("a cluster of five", is_agreed);
    (3..5).for_each(|at| cluster.kill(at));
    cluster.replace_disk(3);
    cluster.start(3);
    cluster.until("its broker is up", is_agreed);
    assert!(
        cluster.node(3).why_not_counted().is_some_and(|why| why.ends_with("is waiting for a response from node 5"))
    );
    let mark = Path::new(&cluster.node(3).config.metadata_log_dir).join("__cluster_metadata-0/milena.recovering");
    assert_eq!(cluster.members[3].disk.size(&mark).ok(), Some(0), "a restart would go by the voters of the log");
    cluster.start(4);
    cluster.until("it counts", |cluster| cluster.node(3).why_not_counted().is_none());
    (0..2).for_each(|at| cluster.kill(at));
    cluster.until("a cluster of three", is_agreed);
}

#[test]
fn a_node_keeps_its_committed_metadata_from_a_leader_that_an_old_copy_has_elected() {
    let mut cluster = cluster(&[]);
    cluster.stop(2);
    cluster.until("a cluster of two", is_agreed);
    let old_copy = cluster.members[1].disk.fork();
    old_copy.kill();
    create(&mut cluster, "late", &[&[1, 2]]);
    cluster.until("both know it", knows_late);
    (0..2).for_each(|at| cluster.kill(at));
    cluster.members[1].disk = old_copy;
    (1..3).for_each(|at| cluster.start(at));
    cluster.until("a cluster that has forgotten", is_agreed);
    cluster.start(0);
    let trouble = cluster.until_trouble(0);
    assert!(trouble.contains("committed metadata is lost in one of the logs"), "{trouble}");
    // What the manual says to do.
    (0..3).for_each(|at| cluster.kill(at));
    (1..3).for_each(|at| cluster.remove_metadata_log(at));
    (0..3).for_each(|at| cluster.start(at));
    cluster.until("all replicas are in sync again", are_all_in_sync);
    assert!(knows_late(&cluster));
    assert_nothing_is_lost(&mut cluster);
}

#[test]
fn replicas_of_a_directory_that_was_given_up_are_made_again_in_another() {
    let mut cluster = cluster(&[("log.dirs", "/disk-a,/disk-b")]);
    cluster.stop(2);
    cluster.set_log_dirs(2, &["/disk-a"]);
    cluster.start(2);
    cluster.until("all replicas are in sync again", are_all_in_sync);
    assert_nothing_is_lost(&mut cluster);
}

#[test]
fn a_node_dies_right_after_it_has_registered_a_new_disk() {
    let mut cluster = cluster(&[]);
    create(&mut cluster, "alone", &[&[3]]);
    cluster.until("the only replica is there", |cluster| is_agreed(cluster) && is_led(cluster, "alone"));
    cluster.kill(2);
    cluster.replace_disk(2);
    cluster.start(2);
    let new = cluster.node(2).replicas.dirs.metadata().id;
    let is_registered = |cluster: &Cluster| {
        let image = cluster.node(0).image();
        image.cluster.broker(BrokerId(3)).is_some_and(|broker| broker.log_dirs == [new])
    };
    cluster.until("the new disk is registered", is_registered);
    cluster.kill(2);
    create(&mut cluster, "new", &[&[1, 3]]);
    cluster.start(2);
    cluster.until("all replicas are in sync again", are_all_in_sync);
    cluster.until("the only replica was made again", |cluster| is_led(cluster, "alone"));
    assert_nothing_is_lost(&mut cluster);
}

/// The controller asks for 200 logs at a time.
#[test]
fn an_unclean_recovery_asks_again_if_a_whole_page_of_logs_could_not_be_opened() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, "t", &[&[1, 2, 3][..]; 200]);
    cluster.until("all replicas are in sync", are_all_in_sync);
    cluster.meet();
    let batches = (0..200).map(|partition| ("t", partition, batch(&["one"]))).collect::<Vec<_>>();
    let written = cluster.ask(0, 11, &ProduceRequest { timeout_ms: 20_000, ..produce_request(-1, &batches) });
    let mut written = written.responses.iter().flat_map(|topic| &topic.partition_responses);
    assert!(written.all(|partition| partition.error_code == ErrorCode::NONE));
    (0..3).for_each(|at| cluster.kill(at));
    (0..3).for_each(|at| cluster.start(at));
    // Opening a log begins with this file.
    let disk = cluster.members[2].disk.clone();
    cluster.members[2].disk.before_open("meta.properties", move || disk.run_short(0, 0));
    cluster.until("a cluster of three", is_agreed);
    cluster.pass(1500);
    let led = |cluster: &Cluster| {
        let image = cluster.node(0).image();
        image.topics.by_name("t").expect("a topic").partitions.values().filter(|one| one.leader.is_some()).count()
    };
    assert_eq!(led(&cluster), 0);
    cluster.members[2].disk.end_shortage();
    cluster.until("all partitions have leaders", |cluster| led(cluster) == 200);
}
