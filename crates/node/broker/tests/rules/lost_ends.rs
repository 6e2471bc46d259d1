//! A replica that lost the end of its log never makes another one lose committed records.

use std::{
    ops::Range,
    path::{Path, PathBuf},
};

use metadata::MetadataVersion;
use protocol::{
    ErrorCode,
    messages::elect_leaders::ElectLeadersRequest,
    records::batch::{BATCH_LENGTH_AT, CRC_AT, HEADER_SIZE},
    types::{Offset, TopicPartition},
};
use storage::{
    Checkpoint, Holding,
    disk::{Disk, FaultDisk, Open, read_file, write_file},
};

use crate::{
    batches::batch,
    cluster::{Cluster, is_agreed},
    following::{TOPIC, are_equal, create, leader, produce, replica, replicated},
    replication_scale::reassign,
    requests::DIR,
    tiers::{SETTINGS, TIERED},
};

const VALUES: [&str; 4] = ["before the backup", "on all three", "on two replicas", "the last one"];

#[derive(Clone, Copy, Debug)]
enum Loss {
    Restored,
    Deleted,
    TruncatedInsideBatch,
    LastBatchCorrupt,
}

fn dir() -> PathBuf {
    Path::new(DIR).join(format!("{TOPIC}-0"))
}

fn files(disk: &FaultDisk) -> Vec<PathBuf> {
    disk.list(&dir()).expect("a directory").into_iter().map(|entry| dir().join(entry.name)).collect()
}

fn copy_files(backup: &FaultDisk, disk: &FaultDisk) {
    for path in files(backup) {
        write_file(disk, &path, &read_file(backup, &path, 1 << 20).expect("a file")).expect("a disk");
    }
}

fn apply(loss: Loss, disk: &FaultDisk, backup: &FaultDisk) {
    let last = files(disk).into_iter().rfind(|path| path.extension().is_some_and(|it| it == "log")).expect("a segment");
    let size = disk.size(&last).expect("a file");
    let clear = || files(disk).iter().for_each(|path| disk.unlink(path).expect("a file"));
    match loss {
        Loss::Restored => {
            clear();
            copy_files(backup, disk);
        }
        Loss::Deleted => {
            clear();
            disk.remove_dir(&dir()).expect("an empty directory");
        }
        Loss::TruncatedInsideBatch => {
            disk.open(&last, Open::Existing).and_then(|file| file.truncate(size / 3)).expect("a file");
        }
        Loss::LastBatchCorrupt => disk.flip_bit(&last, size as usize - 3, 0),
    }
}

fn has_isr(cluster: &Cluster, size: usize) -> bool {
    let mut topics = cluster.running().map(|(_, node)| node.image().topics.by_name(TOPIC).cloned());
    is_agreed(cluster) && topics.all(|topic| topic.is_some_and(|topic| topic.partitions[&0].isr.len() == size))
}

/// A stopped cluster in which node 2 was the last leader and node 3 lacks two records, and a backup of node 2 from
/// before it led.
fn stopped(mut cluster: Cluster, configs: &[(&'static str, &'static str)]) -> (Cluster, FaultDisk) {
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, configs);
    assert_eq!(produce(&mut cluster, 0, -1, &VALUES[..1]), ErrorCode::NONE);
    cluster.stop(1);
    let backup = cluster.members[1].disk.fork();
    cluster.start(1);
    cluster.until("a full ISR", |cluster| has_isr(cluster, 3));
    cluster.stop(0);
    cluster.start(0);
    cluster.until("node 2 leads", |cluster| has_isr(cluster, 3) && leader(cluster) == Some(1));
    assert_eq!(produce(&mut cluster, 1, -1, &VALUES[1..2]), ErrorCode::NONE);
    cluster.stop(2);
    cluster.until("an ISR of two", |cluster| has_isr(cluster, 2));
    VALUES[2..].chunks(1).for_each(|value| assert_eq!(produce(&mut cluster, 1, -1, value), ErrorCode::NONE));
    cluster.pass(1000);
    cluster.stop(0);
    cluster.stop(1);
    (cluster, backup)
}

/// Starts nodes 2 and 3, and node 1 only when they have had time to elect a leader.
fn assert_recovers(cluster: &mut Cluster, case: &str) {
    cluster.start(1);
    cluster.start(2);
    cluster.until("two nodes", is_agreed);
    cluster.pass(4000);
    assert_eq!(leader(cluster), None, "{case}: only node 1 has all records");
    cluster.start(0);
    cluster.until(case, |cluster| has_isr(cluster, 3));
    assert!(are_equal(cluster, &VALUES), "{case}");
}

#[test]
pub(crate) fn the_last_leader_waits_for_the_replica_that_has_what_it_lost() {
    use Loss::*;
    for (loss, min_isr) in
        [(Restored, "2"), (Restored, "1"), (Deleted, "2"), (TruncatedInsideBatch, "1"), (LastBatchCorrupt, "2")]
    {
        let (mut cluster, backup) = stopped(Cluster::new(3, &[]), &[("min.insync.replicas", min_isr)]);
        apply(loss, &cluster.members[1].disk, &backup);
        assert_recovers(&mut cluster, &format!("{loss:?} with min.insync.replicas={min_isr}"));
    }
}

#[test]
fn the_status_lists_a_log_with_a_lost_end_until_it_is_open() {
    let listed = |cluster: &Cluster| cluster.node(1).replicas.log_check().lost_ends.expect("a list").items;
    let (mut cluster, backup) = stopped(Cluster::new(3, &[]), &[]);
    apply(Loss::Restored, &cluster.members[1].disk, &backup);
    cluster.start(1);
    cluster.start(2);
    cluster.until("the loss is listed", |cluster| listed(cluster) == [TopicPartition::new(TOPIC, 0)]);
    cluster.start(0);
    cluster.until("a full ISR", |cluster| has_isr(cluster, 3));
    assert_eq!(listed(&cluster), []);
}

#[test]
fn it_also_waits_without_eligible_leader_replicas() {
    let level = MetadataVersion::of_release("3.9").expect("a release");
    let (mut cluster, backup) = stopped(Cluster::of_level(level, 3, &[]), &[]);
    apply(Loss::Restored, &cluster.members[1].disk, &backup);
    assert_recovers(&mut cluster, "without ELR");
}

#[test]
fn a_restart_during_the_withdrawal_does_not_hide_the_loss() {
    for (after_ms, is_clean) in [(0, true), (1500, false), (2500, true)] {
        let (mut cluster, backup) = stopped(Cluster::new(3, &[]), &[]);
        apply(Loss::Restored, &cluster.members[1].disk, &backup);
        (1..3).for_each(|at| cluster.start(at));
        cluster.until("two nodes", is_agreed);
        cluster.pass(after_ms);
        if is_clean {
            _ = cluster.stop(1)
        } else {
            cluster.kill(1)
        }
        cluster.kill(2);
        assert_recovers(&mut cluster, &format!("a restart after {after_ms} ms"));
    }
}

/// Asserts that nobody is elected because these offsets are lost, and accepts that.
fn accept_loss(cluster: &mut Cluster, offsets: Range<i64>) {
    let blocked =
        |cluster: &Cluster| cluster.running().find_map(|(_, node)| node.controller.blocked_recoveries().pop());
    cluster.until("a blocked recovery", |cluster| blocked(cluster).is_some() || has_isr(cluster, 3));
    cluster.pass(2000);
    assert_eq!(blocked(cluster).map(|(_, lost)| lost.start.0..lost.end.0), Some(offsets));
    elect_unclean(cluster);
}

fn elect_unclean(cluster: &mut Cluster) {
    assert_eq!(leader(cluster), None);
    cluster.ask(1, 2, &ElectLeadersRequest { election_type: 1, topic_partitions: None, timeout_ms: 1000 });
}

#[test]
fn a_loss_on_every_replica_blocks_the_election_across_restarts() {
    for (loss, release, end) in [(Loss::LastBatchCorrupt, "3.9", 3), (Loss::Deleted, "4.1", 0)] {
        let level = MetadataVersion::of_release(release).expect("a release");
        let (mut cluster, backup) = stopped(Cluster::of_level(level, 3, &[]), &[]);
        (0..3).for_each(|at| apply(loss, &cluster.members[at].disk, &backup));
        (0..3).for_each(|at| cluster.start(at));
        cluster.pass(8000);
        (0..3).for_each(|at| _ = cluster.stop(at));
        (0..3).for_each(|at| cluster.start(at));
        accept_loss(&mut cluster, end..4);
        cluster.until("a full ISR", |cluster| has_isr(cluster, 3));
        assert_eq!(replica(&cluster, 0).log_end(), Offset(end));
    }
}

#[test]
fn a_loss_that_was_accepted_does_not_block_a_later_recovery() {
    let (mut cluster, backup) = stopped(Cluster::new(3, &[]), &[]);
    (0..2).for_each(|at| apply(Loss::Deleted, &cluster.members[at].disk, &backup));
    (1..3).for_each(|at| cluster.start(at));
    cluster.until("two nodes", is_agreed);
    cluster.pass(5000);
    elect_unclean(&mut cluster);
    cluster.until("an ISR of two", |cluster| has_isr(cluster, 2));
    (1..3).for_each(|at| cluster.kill(at));
    // Node 1 has been down since it saw four committed records.
    (0..3).for_each(|at| cluster.start(at));
    cluster.until("a full ISR", |cluster| has_isr(cluster, 3));
    assert!(are_equal(&cluster, &VALUES[..2]));
}

#[test]
pub(crate) fn only_an_unclean_election_gives_up_committed_records() {
    let (mut cluster, backup) = stopped(Cluster::new(3, &[]), &[]);
    apply(Loss::Deleted, &cluster.members[0].disk, &backup);
    apply(Loss::LastBatchCorrupt, &cluster.members[1].disk, &backup);
    (0..3).for_each(|at| cluster.start(at));
    accept_loss(&mut cluster, 3..4);
    cluster.until("a full ISR", |cluster| has_isr(cluster, 3));
    assert!(are_equal(&cluster, &VALUES[..3]));
}

#[test]
fn it_continues_after_the_remote_segments_if_only_they_have_more() {
    let (mut cluster, backup) = stopped(Cluster::new(3, &SETTINGS), &[TIERED[0], TIERED[1], TIERED[3]]);
    (0..3).for_each(|at| cluster.start(at));
    cluster.until("three uploads", |cluster| {
        has_isr(cluster, 3) && replica(cluster, 1).first_uncopied_offset() == Offset(3)
    });
    (0..3).for_each(|at| _ = cluster.stop(at));
    (0..3).for_each(|at| apply(Loss::Restored, &cluster.members[at].disk, &backup));
    (0..3).for_each(|at| cluster.start(at));
    accept_loss(&mut cluster, 1..4);
    cluster.until("a full ISR", |cluster| has_isr(cluster, 3));
    let partition = replica(&cluster, 1);
    assert_eq!(partition.log_start()..partition.log_end(), Offset(0)..Offset(3));
    let entries = cluster.members[leader(&cluster).expect("a leader")].disk.list(Path::new(DIR)).expect("a directory");
    assert!(entries.iter().any(|entry| entry.name.ends_with("-stray")), "no remote segment was verified");
}

#[test]
fn a_backup_copied_over_later_segments_makes_no_follower_truncate() {
    let (mut cluster, backup) = stopped(Cluster::new(3, &[]), &[("internal.segment.bytes", "1")]);
    copy_files(&backup, &cluster.members[1].disk);
    (0..3).for_each(|at| cluster.start(at));
    cluster.until("a full ISR", |cluster| {
        let mut ends = cluster.running().flat_map(|(_, node)| node.replicas.topics.partitions()).map(|it| it.log_end());
        assert!(ends.all(|end| end >= Offset(2)));
        has_isr(cluster, 3)
    });
    assert!(are_equal(&cluster, &VALUES));
}

/// A killed cluster whose records are committed, but not synced. The third one begins a leader epoch.
fn killed() -> Cluster {
    let mut cluster = Cluster::new(3, &[("log.flush.offset.checkpoint.interval.ms", "86400000")]);
    cluster.until("a cluster of three", is_agreed);
    create(&mut cluster, 1, &[]);
    VALUES[..2].chunks(1).for_each(|value| assert_eq!(produce(&mut cluster, 0, -1, value), ErrorCode::NONE));
    cluster.stop(0);
    cluster.start(0);
    cluster.until("node 2 leads", |cluster| has_isr(cluster, 3) && leader(cluster) == Some(1));
    VALUES[2..].chunks(1).for_each(|value| assert_eq!(produce(&mut cluster, 1, -1, value), ErrorCode::NONE));
    for at in 0..3 {
        // Logs are synced in turns, so a checkpoint has a high watermark above the recovery point.
        let partition = replica(&cluster, at);
        let dir = partition.dir().expect("a directory");
        dir.log_dir.set_checkpoint(Checkpoint::HighWatermark, &TopicPartition::new(TOPIC, 0), Offset(4));
        dir.log_dir.save_checkpoint(Checkpoint::HighWatermark).expect("a disk");
    }
    (0..3).for_each(|at| cluster.kill(at));
    cluster
}

/// Flips a bit in this byte of the batch at `offset`.
fn flip(cluster: &Cluster, at: usize, offset: usize, byte: usize) {
    let position: usize = VALUES[..offset].chunks(1).map(|value| batch(value).len()).sum();
    cluster.members[at].disk.flip_bit(&dir().join(format!("{:020}.log", 0)), position + byte, 0);
}

#[test]
fn a_corrupt_last_batch_does_not_pass_for_a_torn_write_after_a_crash() {
    let mut cluster = killed();
    for (at, byte) in [HEADER_SIZE, BATCH_LENGTH_AT, CRC_AT].into_iter().enumerate() {
        flip(&cluster, at, 3, byte);
        cluster.start(at);
    }
    accept_loss(&mut cluster, 3..4);
    cluster.until("a full ISR", |cluster| has_isr(cluster, 3));
    assert!(are_equal(&cluster, &VALUES[..3]));
}

#[test]
fn corrupt_length_fields_are_repaired_after_a_crash() {
    let mut cluster = killed();
    for (at, offset) in [2, 1, 2].into_iter().enumerate() {
        flip(&cluster, at, offset, BATCH_LENGTH_AT);
        cluster.start(at);
    }
    cluster.until("the repairs", |cluster| has_isr(cluster, 3) && are_equal(cluster, &VALUES));
}

#[test]
fn a_replica_reports_the_epochs_of_its_uncommitted_records() {
    let mut cluster = crate::following::replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &VALUES[..1]), ErrorCode::NONE);
    assert_eq!(replica(&cluster, 0).log_end_for_recovery().uncommitted, []);
    (1..3).for_each(|at| cluster.pause(at, true));
    assert_eq!(produce(&mut cluster, 0, 1, &VALUES[1..]), ErrorCode::NONE);
    let end = replica(&cluster, 0).log_end_for_recovery();
    assert_eq!((end.offset, end.uncommitted), (Offset(4), vec![(end.epoch, Offset(1))]));
}

#[test]
fn a_replica_that_was_reassigned_while_its_broker_was_down_does_not_count_as_missing() {
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &VALUES), ErrorCode::NONE);
    let topic_id = replica(&cluster, 2).topic_id();
    cluster.stop(2);
    apply(Loss::Deleted, &cluster.members[2].disk, &cluster.members[2].disk);
    cluster.until("an ISR of two", |cluster| has_isr(cluster, 2));
    reassign(&mut cluster, TOPIC, &[vec![1, 2]]);
    cluster.start(2);
    cluster.until("the broker is back", is_agreed);
    let log_dir = &cluster.node(2).replicas.dirs.metadata().log_dir;
    assert_eq!(log_dir.holding(&TopicPartition::new(TOPIC, 0), topic_id), Holding::Nothing);
}
