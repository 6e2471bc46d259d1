//! What the replicas of a mirror topic do without a source. The tests give each replica its topic's state directly, so
//! that they control which broker knows what.

use std::{path::Path, sync::Arc};

use broker::node::Node;
use metadata::mirror::{TopicMirror, TopicState, Truncation};
use protocol::{
    ErrorCode,
    messages::{
        delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
        produce::ProduceRequest,
    },
    records::{BatchBuilder, Compression},
    types::{BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId},
};
use replica_manager::{FetchIsolation, Partition, PartitionState};
use storage::disk::Disk;

use crate::{
    batches::{batch, sequenced, timed},
    cluster::Cluster,
    following::{TOPIC, are_equal, produce, replica, replicated},
    node::TestNode,
    requests::{DIR, START, only_produced, produce_request},
    restores::{Leader as _, Step, UNVERIFIED},
    transactional_produce::{answer, began, coordinated, marker, question},
};

fn only_partition(node: &TestNode) -> Arc<Partition> {
    Arc::clone(node.node.replicas.topics.by_name("t").unwrap().partition(0).unwrap())
}

fn apply(node: &Node, partition: &Arc<Partition>, mirror: &TopicMirror, term: Option<PartitionState>) {
    let mut config = (*partition.config()).clone();
    config.topic.mirror = Some(Arc::new(mirror.clone()));
    node.replicas.apply_effects(partition, partition.set_config(Arc::new(config), term, 0));
}

fn enter(node: &TestNode, state: TopicState) {
    apply(&node.node, &only_partition(node), &TopicMirror::new("dr", state), None);
    node.work();
}

fn tell(cluster: &Cluster, nodes: &[usize], mirror: &TopicMirror) {
    nodes.iter().for_each(|&at| apply(cluster.node(at), &replica(cluster, at), mirror, None));
}

fn commit_as(node: &TestNode, client: &str, epoch: i16) -> ErrorCode {
    node.ask_as(client, 2, &marker("t", 0, epoch, true)).markers[0].topics[0].partitions[0].error_code
}

const COORDINATOR: &str = "broker-1-txn-marker-sender";

fn truncating(offset: i64, leader_epoch: i32) -> TopicMirror {
    let mut mirror = TopicMirror::new("dr", TopicState::LogAlignment);
    mirror.truncations.insert(0, Truncation { offset: Offset(offset), leader_epoch: LeaderEpoch(leader_epoch) });
    mirror
}

/// Starts the next leader epoch under the same leader, together with a new state.
fn next_epoch(node: &Node, partition: &Arc<Partition>, mirror: &TopicMirror) {
    let old = partition.current_state().unwrap();
    let term = PartitionState { epoch: LeaderEpoch(old.epoch.0 + 1), partition_epoch: old.partition_epoch + 1, ..old };
    apply(node, partition, mirror, Some(term));
}

fn files(cluster: &Cluster, at: usize) -> Vec<String> {
    let entries = cluster.members[at].disk.list(&Path::new(DIR).join(format!("{TOPIC}-0"))).unwrap();
    entries.into_iter().map(|entry| entry.name).collect()
}

#[test]
fn a_mirror_topic_rejects_writes_and_keeps_its_records_until_it_has_stopped() {
    let node = TestNode::new();
    node.topic("t", 1, &[("internal.segment.bytes", "1"), ("retention.ms", "1000")]);
    (0..2).for_each(|_| _ = node.produced("t", timed(&[START.wall.0])));
    let topics =
        vec![DeleteRecordsTopic { name: "t".into(), partitions: vec![DeleteRecordsPartition::before(0, Offset(1))] }];
    let delete = DeleteRecordsRequest { topics, timeout_ms: 1000 };
    for state in TopicState::ALL.into_iter().filter(|state| *state != TopicState::Stopped) {
        enter(&node, state);
        let produced = node.produce("t", batch(&["local"]));
        assert_eq!(produced.error_code, ErrorCode::POLICY_VIOLATION, "{state}");
        assert!(produced.error_message.unwrap().to_text().contains("mirror dr"));
        assert_eq!(node.ask(2, &delete).topics[0].partitions[0].error_code, ErrorCode::POLICY_VIOLATION, "{state}");
        node.pass_ms(600_000);
        assert_eq!(only_partition(&node).log_start(), Offset(0), "{state}");
        node.assert_no_missed_work();
    }
    enter(&node, TopicState::Stopped);
    node.pass_ms(600_000);
    assert!(only_partition(&node).log_start() >= Offset(2));
    assert_eq!(node.produced("t", batch(&["local"])), 3);
}

#[test]
fn a_batch_that_was_waiting_for_its_coordinator_is_rejected() {
    let node = coordinated(&[]);
    let mut records = BatchBuilder::new(Compression::NONE).producer(ProducerId(1), ProducerEpoch(0), 0).transactional();
    records.append(START.wall, None, Some(b"late"), &[]);
    let request = produce_request(-1, &[("t", 0, records.build())]);
    let asked = node.start(12, &ProduceRequest { transactional_id: Some("tx".into()), ..request });
    let question = question(&node).unwrap();
    enter(&node, TopicState::LogAlignment);
    answer(&node, &question, ErrorCode::NONE);
    assert_eq!(only_produced(node.answer(asked)).error_code, ErrorCode::POLICY_VIOLATION);
    assert_eq!(only_partition(&node).log_end(), Offset(0));
}

#[test]
fn only_log_alignment_takes_a_marker_and_only_for_an_open_transaction() {
    for state in [TopicState::LogAlignment, TopicState::Mirroring, TopicState::Paused] {
        let node = coordinated(&[]);
        began(&node, 0);
        enter(&node, state);
        let (partition, is_own) = (only_partition(&node), state == TopicState::LogAlignment);
        assert_eq!(partition.open_transactions().len(), usize::from(is_own), "{state}");
        for _ in 0..2 {
            assert_eq!(commit_as(&node, COORDINATOR, 1), ErrorCode::NONE, "{state}");
        }
        assert_eq!(commit_as(&node, "operator", 1), ErrorCode::POLICY_VIOLATION, "{state}");
        assert_eq!(partition.log_end(), Offset(1 + i64::from(is_own)), "{state}");
        assert_eq!(partition.mirror_readiness().unwrap().open_transactions, usize::from(!is_own), "{state}");
    }
}

#[test]
fn every_stop_aborts_open_transactions_and_resets_the_producers_once() {
    let node = coordinated(&[]);
    let partition = only_partition(&node);
    for start in [0, 4, 8] {
        assert_eq!(node.produced("t", sequenced(7, 0, 0, 1)), start);
        assert_eq!(began(&node, 0), start + 1);
        enter(&node, TopicState::Mirroring);
        assert!(!partition.mirror_readiness().unwrap().is_reset_committed);
        for _ in 0..2 {
            enter(&node, TopicState::Stopping);
            assert!(partition.mirror_readiness().unwrap().is_reset_committed);
            assert_eq!(partition.latest_offset(FetchIsolation::TxnCommitted).0, Offset(start + 4));
        }
        enter(&node, TopicState::Stopped);
    }
    let node = node.lose_all_but_synced();
    assert_eq!(node.produced("t", sequenced(7, 0, 0, 1)), 12);
}

#[test]
fn a_new_leader_finishes_a_stop_and_every_replica_takes_a_snapshot() {
    let stopping = TopicMirror::new("dr", TopicState::Stopping);
    let mut cluster = replicated(&[]);
    assert_eq!(produce(&mut cluster, 0, -1, &["source"]), ErrorCode::NONE);
    cluster.cut(0, 2, true);
    tell(&cluster, &[0, 1, 2], &stopping);
    cluster.until("the first reset", |cluster| replica(cluster, 1).log_end() == Offset(2));
    assert!(!replica(&cluster, 0).mirror_readiness().unwrap().is_reset_committed, "a follower lacks it");
    cluster.kill(0);
    cluster.until("the second reset", |cluster| {
        replica(cluster, 1).mirror_readiness().is_some_and(|it| it.is_reset_committed)
    });
    let has_snapshot = |cluster: &Cluster, at| files(cluster, at).contains(&format!("{:020}.snapshot", 3));
    cluster.until("snapshots", |cluster| has_snapshot(cluster, 1) && has_snapshot(cluster, 2));
}

/// Starts the next leader epoch of a partition whose mirror stopped in epoch 1, and has since been deleted.
fn elect(node: &TestNode, is_unclean: bool) {
    let partition = only_partition(node);
    let old = partition.current_state().unwrap();
    let (epoch, partition_epoch) = (LeaderEpoch(old.epoch.0 + 1), old.partition_epoch + 1);
    let (mirror_stop_epoch, is_recovering) = (Some(LeaderEpoch(1)), is_unclean);
    let term = PartitionState { epoch, partition_epoch, mirror_stop_epoch, is_recovering, ..old };
    node.node.replicas.apply_effects(&partition, partition.apply_state(term));
}

#[test]
fn a_leader_that_missed_a_stop_resets_the_producers_once() {
    for is_empty in [false, true] {
        let node = coordinated(&[]);
        let partition = only_partition(&node);
        node.produced("t", sequenced(7, 0, 0, 1));
        began(&node, 0);
        if is_empty {
            partition.delete_records(Offset(2)).unwrap();
        }
        [true, false].into_iter().for_each(|is_unclean| elect(&node, is_unclean));
        assert!(partition.check_produce(-1, &[], START.wall).is_err(), "{is_empty}: no writes before the reset");
        node.work();
        assert_eq!(partition.latest_offset(FetchIsolation::TxnCommitted).0, Offset(4), "{is_empty}");
        assert_eq!(node.produced("t", sequenced(7, 0, 0, 1)), 4, "{is_empty}");
        began(&node, 0);
        elect(&node, true);
        node.work();
        assert_eq!((partition.log_end(), partition.open_transactions().len()), (Offset(6), 1), "{is_empty}");
    }
}

#[test]
fn a_clean_election_keeps_the_producers_of_an_empty_log() {
    let node = coordinated(&[]);
    elect(&node, true);
    node.produced("t", sequenced(7, 0, 0, 1));
    only_partition(&node).delete_records(Offset(1)).unwrap();
    elect(&node, false);
    node.work();
    assert_eq!(node.produced("t", sequenced(7, 0, 0, 1)), 0, "a retry");
}

#[test]
fn a_leader_that_missed_a_stop_resets_the_producers_once_a_failback_is_canceled() {
    let node = coordinated(&[]);
    node.produced("t", sequenced(7, 0, 0, 1));
    enter(&node, TopicState::LogAlignment);
    elect(&node, true);
    node.work();
    assert_eq!(only_partition(&node).log_end(), Offset(1));
    enter(&node, TopicState::Stopped);
    assert_eq!(node.produced("t", sequenced(7, 0, 0, 1)), 2);
}

#[test]
fn a_leader_that_has_the_reset_appends_no_other() {
    for has_transaction in [false, true] {
        let node = coordinated(&[]);
        node.produced("t", sequenced(7, 0, 0, 1));
        next_epoch(&node.node, &only_partition(&node), &TopicMirror::new("dr", TopicState::Stopping));
        node.work();
        enter(&node, TopicState::Stopped);
        if has_transaction {
            began(&node, 0);
        }
        elect(&node, true);
        node.work();
        assert_eq!(only_partition(&node).log_end(), Offset(2 + i64::from(has_transaction)));
    }
}

#[test]
fn a_missed_reset_is_appended_after_later_markers_but_not_after_a_local_producers_records() {
    for is_marker in [true, false] {
        let node = coordinated(&[]);
        let partition = only_partition(&node);
        node.produced("t", sequenced(7, 0, 0, 1));
        if is_marker {
            began(&node, 0);
        }
        // This leader does not know about the stop, like an earlier release.
        next_epoch(&node.node, &partition, &TopicMirror::new("dr", TopicState::Stopped));
        if is_marker {
            assert_eq!(commit_as(&node, COORDINATOR, 1), ErrorCode::NONE);
        } else {
            began(&node, 0);
        }
        let end = partition.log_end();
        elect(&node, false);
        node.work();
        assert_eq!(partition.log_end(), end.plus(i64::from(is_marker)));
    }
}

#[test]
fn a_truncation_covers_only_the_records_of_earlier_epochs() {
    let node = TestNode::new();
    node.topic("t", 1, &[]);
    ["shared", "stranded"].into_iter().for_each(|value| _ = node.produced("t", batch(&[value])));
    let (partition, mirror) = (only_partition(&node), truncating(1, 1));
    apply(&node.node, &partition, &mirror, None);
    node.work();
    assert_eq!((partition.log_end(), partition.mirror_readiness().unwrap().is_truncation_pending), (Offset(2), true));
    next_epoch(&node.node, &partition, &mirror);
    assert!(partition.check_leader(LeaderEpoch::NONE).is_err(), "it serves nothing before the truncation");
    node.work();
    assert_eq!((partition.log_end(), partition.mirror_readiness().unwrap().is_truncation_pending), (Offset(1), false));

    let stopped = mirror.next(TopicState::Stopped);
    apply(&node.node, &partition, &stopped, None);
    node.produced("t", batch(&["new"]));
    next_epoch(&node.node, &partition, &stopped);
    node.work();
    assert_eq!(node.all_values("t", 0), ["shared", "new"]);
    assert_eq!(node.kill().all_values("t", 0), ["shared", "new"]);
}

#[test]
fn a_truncation_that_finds_the_disk_full_leaves_no_high_watermark_beyond_the_end() {
    let mut suspensions = 0;
    for (changes, times) in (0..24).flat_map(|changes| [(changes, 1), (changes, 2)]) {
        let node = TestNode::new();
        node.topic("t", 1, &[("internal.segment.bytes", "1")]);
        ["shared", "stranded", "too"].into_iter().for_each(|value| _ = node.produced("t", batch(&[value])));
        let partition = only_partition(&node);
        next_epoch(&node.node, &partition, &truncating(1, 1));
        node.disk.fill_after(changes, times);
        drop(partition.do_mirror_work(START));
        suspensions += usize::from(!partition.is_open());
        (0..times).for_each(|_| node.node.replicas.resume_logs(START));
        assert!(!partition.is_open() || partition.high_watermark() <= partition.log_end(), "after {changes} changes");
    }
    assert!(suspensions > 0);
}

#[test]
fn followers_discard_what_a_truncation_covers_and_preserve_anything_else() {
    for offset in [0, 1] {
        let mut cluster = replicated(&[]);
        for value in ["shared", "stranded"] {
            assert_eq!(produce(&mut cluster, 0, -1, &[value]), ErrorCode::NONE);
        }
        cluster.until("a commit", |cluster| (0..3).all(|at| replica(cluster, at).high_watermark() == Offset(2)));
        for (at, allowed_from) in [offset, offset, offset + 1].into_iter().enumerate() {
            let partition = replica(&cluster, at);
            let term = PartitionState { epoch: LeaderEpoch(1), ..partition.current_state().unwrap() };
            apply(cluster.node(at), &partition, &truncating(allowed_from, 1), Some(term));
        }
        assert!(replica(&cluster, 0).mirror_readiness().unwrap().is_truncation_pending);
        cluster.until("a truncation", |cluster| !replica(cluster, 0).mirror_readiness().unwrap().is_truncation_pending);
        assert!(are_equal(&cluster, &[]));
        for at in 0..3 {
            let partition = replica(&cluster, at);
            assert_eq!([partition.log_end(), partition.high_watermark()], [Offset(offset); 2]);
            assert_eq!(files(&cluster, at).iter().any(|name| name.starts_with("milena.truncated-")), at == 2);
        }
    }
}

#[test]
fn a_follower_that_missed_a_trim_forgets_the_transactions_before_a_truncation() {
    let mut cluster = replicated(&UNVERIFIED);
    cluster.write(&[Step::Write(1, 0, 0, "deleted"), Step::Commit(1, 1)]);
    cluster.until("a commit", |cluster| (0..3).all(|at| replica(cluster, at).high_watermark() == Offset(2)));
    replica(&cluster, 0).delete_records(Offset(1)).unwrap();
    (0..3).for_each(|at| next_epoch(cluster.node(at), &replica(&cluster, at), &truncating(1, 1)));
    cluster.until("a truncation", |cluster| (0..3).all(|at| replica(cluster, at).log_end() == Offset(1)));
    for at in 0..3 {
        let producers = replica(&cluster, at).producers(cluster.now);
        assert!(producers.iter().all(|(_, producer)| producer.transaction_start.is_none()), "{at}: {producers:?}");
    }
}

#[test]
fn a_follower_that_ends_where_its_leader_starts_forgets_the_transactions_of_a_truncation() {
    let mut cluster = replicated(&UNVERIFIED);
    cluster.write(&[Step::Write(1, 0, 0, "stranded")]);
    cluster.until("a commit", |cluster| (0..3).all(|at| replica(cluster, at).high_watermark() == Offset(1)));
    cluster.pause(2, true);
    let mirror = truncating(0, 1).next(TopicState::Stopped);
    for at in 0..3 {
        let (partition, isr) = (replica(&cluster, at), vec![BrokerId(1), BrokerId(2)]);
        let old = partition.current_state().unwrap();
        let term = PartitionState { epoch: LeaderEpoch(1), partition_epoch: old.partition_epoch + 1, isr, ..old };
        apply(cluster.node(at), &partition, &mirror, Some(term));
    }
    cluster.until("a truncation", |cluster| (0..2).all(|at| replica(cluster, at).log_end() == Offset(0)));
    for value in ["deleted", "kept"] {
        assert_eq!(produce(&mut cluster, 0, -1, &[value]), ErrorCode::NONE);
    }
    replica(&cluster, 0).delete_records(Offset(1)).unwrap();
    cluster.pause(2, false);
    cluster.until("a copy", |cluster| replica(cluster, 2).log_end() == Offset(2));
    let producers = replica(&cluster, 2).producers(cluster.now);
    assert!(producers.is_empty(), "{producers:?}");
}

#[test]
fn a_later_leader_carries_out_a_truncation_that_it_has_missed() {
    let mut cluster = replicated(&[]);
    for value in ["shared", "stranded"] {
        assert_eq!(produce(&mut cluster, 0, -1, &[value]), ErrorCode::NONE);
    }
    tell(&cluster, &[1, 2], &truncating(1, 1));
    cluster.kill(0);
    cluster.until("a truncation", |cluster| {
        replica(cluster, 1).mirror_readiness().is_some_and(|it| !it.is_truncation_pending)
    });
    assert_eq!([1, 2].map(|at| replica(&cluster, at).log_end()), [Offset(1); 2]);
    cluster.lose_power(1);
    [0, 1].into_iter().for_each(|at| cluster.start(at));
    cluster.until("equal logs", |cluster| are_equal(cluster, &["shared"]));
    assert_eq!(replica(&cluster, 2).log_end(), Offset(1));
}
