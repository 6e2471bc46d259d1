//! Replicas that are empty and have no leader epoch: their log start offset may be from a history that was lost.

use protocol::{
    ErrorCode,
    messages::{
        fetch::{FetchPartition, FetchRequest},
        incremental_alter_configs::IncrementalAlterConfigsRequest,
    },
    types::{BrokerId, LeaderEpoch, Offset},
};
use replica_manager::NextFetch;

use crate::{
    cluster::{Cluster, is_agreed},
    configs::{SET, TOPIC as TOPIC_RESOURCE, change},
    following::{TOPIC, create, delete_records, leader, produce, replica, replicated, with_eligible_leader_replica},
    requests::{fetch_partition, fetch_request, only_fetched},
    tiered_clusters::{local_start, read, write},
    tiers::{SETTINGS, TIERED},
};

const UNCLEAN: [(&str, &str); 2] = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];

/// Broker 3 is down and blank at offset 3. Broker 2 has won an unclean election with an empty log at offset 0.
fn after_unclean_election(
    settings: &[(&'static str, &'static str)],
    configs: &[(&'static str, &'static str)],
) -> Cluster {
    // The last two nodes keep the quorum.
    let mut cluster = Cluster::new(5, settings);
    cluster.until("a cluster of five", is_agreed);
    create(&mut cluster, 1, &[&UNCLEAN, configs].concat());
    cluster.stop(1);
    cluster.stop(2);
    assert_eq!(produce(&mut cluster, 0, -1, &["a", "b", "c"]), ErrorCode::NONE);
    delete_records(&mut cluster, 0, 3);
    rejoin(&mut cluster, 2, 0);
    let NextFetch::At(wanted) = replica(&cluster, 2).next_fetch() else { panic!("it follows") };
    assert_eq!((wanted.log_start, wanted.position.last_epoch), (Offset(3), LeaderEpoch::NONE));
    cluster.stop(2);
    cluster.stop(0);
    cluster.start(1);
    cluster.until("an unclean election", |cluster| is_agreed(cluster) && leader(cluster) == Some(1));
    cluster
}

fn rejoin(cluster: &mut Cluster, at: usize, leader: usize) {
    cluster.start(at);
    let id = cluster.members[at].id;
    cluster.until("it is in sync", |cluster| is_agreed(cluster) && replica(cluster, leader).is_in_sync(id));
}

/// Lets broker 3 return and then lead. Both brokers must serve the `count` records that broker 2 has written.
fn assert_records_survive(cluster: &mut Cluster, count: i64) {
    rejoin(cluster, 2, 1);
    cluster.stop(1);
    cluster.until("broker 3 leads", |cluster| leader(cluster) == Some(2));
    rejoin(cluster, 1, 2);
    cluster.pass(1000);
    for at in [1, 2] {
        assert_eq!(replica(cluster, at).log_start(), Offset(0), "node {at}, {count} records");
        assert_eq!(read(cluster, at), Vec::from_iter((0..count).map(|number| number.to_string())));
    }
}

#[test]
pub(crate) fn a_blank_replica_deletes_no_records_that_follow_an_unclean_election() {
    // The new log ends at, below and above the blank replica's start.
    for count in [3, 2, 4] {
        let mut cluster = after_unclean_election(&[], &[]);
        write(&mut cluster, 1, 0..count);
        assert_records_survive(&mut cluster, count);
    }
}

#[test]
fn a_blank_replica_also_copies_the_uncommitted_records_below_its_start() {
    let mut cluster = after_unclean_election(&[], &[]);
    let resources = vec![change(TOPIC_RESOURCE, TOPIC, &[("min.insync.replicas", SET, Some("2"))])];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    assert_eq!(cluster.ask(1, 1, &request).responses[0].error_code, ErrorCode::NONE);
    cluster.pass(1000);
    assert_eq!(produce(&mut cluster, 1, 1, &["0", "1", "2", "3", "4"]), ErrorCode::NONE);
    assert_eq!(replica(&cluster, 1).high_watermark(), Offset(0));
    assert_records_survive(&mut cluster, 5);
}

#[test]
fn a_blank_replica_of_a_tiered_topic_keeps_the_remote_records_below_its_start() {
    let mut cluster = after_unclean_election(&SETTINGS, &TIERED);
    // The remote log metadata may need broker 1.
    rejoin(&mut cluster, 0, 1);
    write(&mut cluster, 1, 0..3);
    cluster.until("only the last segment is on the disk", |cluster| local_start(cluster, 1) == 2);
    cluster.stop(0);
    assert_records_survive(&mut cluster, 3);
}

/// The end offset of the diverging epoch that broker 3 gets, if it fetches without an epoch for a log of `offsets`.
fn divergence(cluster: &mut Cluster, version: i16, offsets: std::ops::Range<i64>) -> Option<i64> {
    let partition = FetchPartition { log_start_offset: Offset(offsets.start), ..fetch_partition(0, offsets.end) };
    let request = FetchRequest { replica_id: BrokerId(3), ..fetch_request(&[(TOPIC, &[partition])]) };
    let fetched = only_fetched(cluster.ask(0, version, &request));
    assert_eq!(fetched.error_code, ErrorCode::NONE);
    (fetched.diverging_epoch.epoch >= 0).then_some(fetched.diverging_epoch.end_offset.0)
}

#[test]
fn a_leader_truncates_only_blank_followers_that_start_above_it_and_cannot_be_elected() {
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &["a", "b", "c"]), ErrorCode::NONE);
    delete_records(&mut cluster, 0, 1);
    assert_eq!(divergence(&mut cluster, 12, 3..3), None, "it is in sync");
    cluster.stop(2);
    cluster.until("an ISR of two", |cluster| !replica(cluster, 0).is_in_sync(BrokerId(3)));
    cluster.pass(1000);
    assert_eq!(divergence(&mut cluster, 12, 3..3), Some(1));
    assert_eq!(divergence(&mut cluster, 12, 1..1), None, "it has truncated");
    assert_eq!(divergence(&mut cluster, 12, 2..3), None, "it has a record");
    assert_eq!(divergence(&mut cluster, 11, 3..3), None, "it cannot send its epoch");

    let mut cluster = with_eligible_leader_replica(|cluster| _ = cluster.stop(2));
    assert_eq!(divergence(&mut cluster, 12, 2..2), None, "it is an eligible leader replica");
}
