//! Snapshots, and what is wrong in them.

use client::{
    admin::{LogDir, Quorum, QuorumReplica, ReplicaSize, TransactionDescription},
    cluster::Clash,
};
use protocol::{
    ErrorCode,
    status::{ConnectStage, DirectoryFault},
    types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicPartition, Uuid},
};

use super::*;
use crate::{
    Brokers, Fact, Missing, MissingReason, SlowGroup, TopicSettings,
    fixtures::{NOW, SETTINGS, dir_with, ids, snapshot},
    partitions::unhealthy,
};

/// The severity, kind and first sentence of each problem.
fn told(snapshot: &ClusterSnapshot) -> Vec<(Severity, Kind, String)> {
    let problem = |problem: Problem| (problem.severity, problem.kind(), problem.text().what.to_string());
    problems(snapshot).into_iter().map(problem).collect()
}

#[test]
fn a_healthy_cluster_has_no_problems() {
    assert_eq!(told(&snapshot(&[], &[("orders", &[(1, &[1, 2, 3]), (2, &[2, 3, 1])])])), []);
}

#[test]
fn everything_that_suffers_from_a_broker_is_one_problem() {
    let mut snapshot = snapshot(&[3], &[("a", &[(1, &[1]), (-1, &[3])]), ("b", &[(1, &[1, 2]), (2, &[2])])]);
    snapshot
        .unhealthy
        .iter_mut()
        .for_each(|one| one.health.awaited = if one.leader.is_none() { ids(&[3]) } else { vec![] });
    let all = problems(&snapshot);
    assert_eq!(all.len(), 1, "{all:?}");
    assert_eq!((all[0].severity, all[0].kind()), (Severity::Stopped, Kind::PartitionsOffline));
    let what = "1 partition of a is offline. 2 partitions of a and b are below min.insync.replicas, so writes with \
                acks=all are rejected";
    assert_eq!(all[0].text().what.to_string(), what);
    assert!(
        all[0].text().why.to_string().starts_with("Broker 3 has been down for at least 60.0 s. "),
        "{}",
        all[0].text().why
    );
    assert!(
        all[0].text().helps.to_string().starts_with("Start broker 3: it may have records"),
        "{}",
        all[0].text().helps
    );
    assert_eq!(all[0].since, Some(Timestamp(NOW.0 - 60_000)));
}

#[test]
fn a_broker_that_is_down_is_a_risk_while_its_partitions_work() {
    let all = told(&snapshot(&[3], &[("a", &[(1, &[1, 2]), (2, &[1, 2])])]));
    let what = "2 partitions of a are under-replicated. If another broker fails, 2 partitions may fall below \
                min.insync.replicas and reject writes with acks=all";
    assert_eq!(all, [(Severity::AtRisk, Kind::BrokerDown, what.to_owned())]);
    let all = told(&snapshot(&[3], &[]));
    assert_eq!(all, [(Severity::AtRisk, Kind::BrokerDown, "Broker 3 is down".to_owned())]);
}

#[test]
fn advice_puts_logins_first_and_starts_no_running_broker() {
    let mut cluster = snapshot(&[2, 3], &[("a", &[(1, &[1])])]);
    cluster.brokers.fetching_metadata.insert(BrokerId(2));
    let helps = |cluster: &ClusterSnapshot| problems(cluster)[0].text().helps.to_string();
    assert!(
        helps(&cluster).starts_with("Start broker 3.") && helps(&cluster).contains("Check the server log of broker 2:")
    );
    cluster.fail_connection(1, 3, ConnectStage::Authentication);
    assert!(helps(&cluster).starts_with("First fix authentication"), "{}", helps(&cluster));
}

#[test]
fn partitions_with_different_causes_are_different_problems() {
    let all = problems(&snapshot(&[], &[("a", &[(1, &[1, 2])]), ("b", &[(1, &[1, 3]), (1, &[1, 3])])]));
    let why = all.iter().map(|problem| (problem.kind(), problem.text().why.to_string())).collect::<Vec<_>>();
    let lags = |id| (Kind::ReplicasMissing, format!("Broker {id} is lagging"));
    assert_eq!(why, [lags(2), lags(3)]);
}

#[test]
fn groups_that_wait_for_something_else_are_told_with_it() {
    let mut snapshot = snapshot(&[], &[("a", &[(1, &[1, 2, 3])]), ("b", &[(1, &[1, 2, 3])])]);
    let group = |id: &str, topic, state: &str| SlowGroup {
        id: id.to_owned(),
        state: state.to_owned(),
        is_standalone: false,
        partitions: vec![TopicPartition::new(topic, 0)],
    };
    snapshot.groups.slow = vec![group("x", "a", "Stable"), group("y", "b", "Stable"), group("z", "b", "Assigning")];
    snapshot.groups.abandoned = vec!["old".to_owned()];
    snapshot.groups.tables = vec!["milena-table-kafka.a".to_owned()];
    snapshot.transactions = vec![TransactionDescription {
        id: "t".to_owned(),
        coordinator: BrokerId(1),
        state: "Ongoing".to_owned(),
        producer_id: ProducerId(7),
        producer_epoch: ProducerEpoch(0),
        timeout_ms: 0,
        started: Some(Timestamp(NOW.0 - 7_200_000)),
        partitions: vec![TopicPartition::new("a", 0)],
    }];
    let told = told(&snapshot).into_iter().map(|(.., what)| what).collect::<Vec<_>>();
    let expected = [
        "Transaction t has been open for 2 h. Blocked groups: x",
        "Group z is more than 10 minutes behind",
        "Group y is more than 10 minutes behind",
        "The table of group milena-table-kafka.a is more than 10 minutes behind",
        "1 group has lag but no members",
    ];
    assert_eq!(told, expected);
}

#[test]
fn a_full_disk_stops_producers_only_if_its_broker_cannot_give_way() {
    let mut snapshot = snapshot(&[], &[("orders", &[(1, &[1, 2, 3])])]);
    let dir = |free, error| LogDir {
        path: "/data".to_owned(),
        error,
        is_cordoned: false,
        total_bytes: Some(1000),
        usable_bytes: Some(free),
        replicas: vec![ReplicaSize {
            partition: TopicPartition::new("orders", 0),
            size: 7,
            offset_lag: 0,
            is_future: false,
        }],
    };
    let refusal = client::admin::Refusal { code: ErrorCode::KAFKA_STORAGE_ERROR, message: String::new() };
    let dirs = [(1, dir(0, None)), (2, dir(150, None)), (3, dir(500, Some(refusal)))];
    snapshot.brokers.dirs = dirs.map(|(id, dir)| (BrokerId(id), vec![dir])).into_iter().collect();
    let expected = [
        (Severity::AtRisk, Kind::DiskFailed, "Broker 3 has an offline log directory"),
        (Severity::AtRisk, Kind::DiskFull, "A disk on broker 1 is full"),
        (Severity::AtRisk, Kind::DiskFull, "A disk on broker 2 has less than 15% free space"),
    ];
    assert_eq!(told(&snapshot), expected.map(|(severity, kind, what)| (severity, kind, what.to_owned())));
    snapshot.topic_settings.insert("orders".to_owned(), TopicSettings { min_isr: 3, ..SETTINGS });
    let what = "A disk on broker 1 is full. Writes may be rejected in 1 partition of orders";
    assert_eq!(told(&snapshot)[0], (Severity::Stopped, Kind::DiskFull, what.to_owned()));
}

#[test]
fn several_full_disks_stop_producers_before_any_write_has_failed() {
    let said = |isr: &[i32], free: [i64; 3]| {
        let mut snapshot = snapshot(&[], &[("idle", &[(1, isr), (3, isr)])]);
        let replica = |index| ReplicaSize {
            partition: TopicPartition::new("idle", index),
            size: 7,
            offset_lag: 0,
            is_future: false,
        };
        let dir = |free| LogDir {
            path: "/data".to_owned(),
            error: None,
            is_cordoned: false,
            total_bytes: Some(64 << 20),
            usable_bytes: Some(free),
            replicas: vec![replica(0), replica(1)],
        };
        snapshot.brokers.dirs = (1..).map(BrokerId).zip(free.map(|free| vec![dir(free)])).collect();
        snapshot.brokers.limits = (1..=3).map(|id| (BrokerId(id), crate::Limits::ASSUMED)).collect();
        let told = told(&snapshot);
        assert_eq!((told[0].0, told[0].1), (Severity::Stopped, Kind::DiskFull));
        told.into_iter().map(|(.., what)| what).collect::<Vec<_>>().join(". ")
    };
    let (roomy, little) = (60 << 20, (2 << 20) + 100_000);
    let what = "Disks on brokers 1 and 2 are full. Writes may be rejected in 1 partition of idle. Writes with acks=all \
                may time out in 1 partition of idle";
    assert_eq!(said(&[1, 2, 3], [0, 0, roomy]), what);
    assert!(said(&[1, 2, 3], [0; 3]).ends_with("Writes are rejected in 2 partitions of idle"));
    assert!(said(&[1, 2, 3], [little; 3]).ends_with("of idle, or will be within the next 1 MiB"));
    assert!(!said(&[1, 3], [0, roomy, roomy]).contains("another broker fails"));
}

#[test]
fn what_does_not_answer_is_a_problem_even_if_the_cluster_does_not_know_yet() {
    let mut snapshot = snapshot(&[], &[]);
    snapshot.brokers.unreachable.insert(BrokerId(2));
    snapshot.missing.push(Missing {
        broker: Some(BrokerId(2)),
        what: Fact::Everything,
        error: MissingReason::RequestFailed("no route".to_owned()),
        is_denied: false,
    });
    snapshot.cluster.controller = None;
    snapshot.clashes = vec![Clash { address: "localhost:9092".to_owned(), brokers: ids(&[1, 3]) }];
    let kinds = told(&snapshot).into_iter().map(|(_, kind, _)| kind).collect::<Vec<_>>();
    assert_eq!(kinds, [Kind::NoController, Kind::SharedAddress, Kind::BrokerDown]);
}

#[test]
fn a_controller_that_is_no_broker_is_missed_by_the_quorum() {
    let mut snapshot = snapshot(&[], &[]);
    let voter = |id, last_fetch| QuorumReplica {
        id: BrokerId(id),
        directory_id: Uuid::ZERO,
        log_end_offset: Offset(0),
        last_fetch: Timestamp(last_fetch),
        last_caught_up: Timestamp(last_fetch),
    };
    snapshot.quorum = Some(Quorum {
        leader: Some(BrokerId(11)),
        leader_epoch: LeaderEpoch(1),
        high_watermark: Offset(0),
        voters: vec![voter(11, NOW.0), voter(12, NOW.0 - 500), voter(13, NOW.0 - 60_000)],
        observers: Vec::new(),
    });
    let told = told(&snapshot);
    assert_eq!(told, [(Severity::AtRisk, Kind::ControllerDown, "Controller 13 is down".to_owned())]);
    // Its broker answers, so it is not down: it may have a new disk.
    let id = snapshot.cluster.nodes[0].id;
    snapshot.quorum.as_mut().unwrap().voters[2].id = id;
    let what = format!("Controller {id} does not count toward the quorum");
    // Now that a voter is a broker, the others may be meant as brokers, too.
    let note = (
        Severity::Note,
        Kind::BrokerMissing,
        "Nodes 11 and 12 are fetching metadata, but have not registered as brokers",
    );
    assert_eq!(
        self::told(&snapshot),
        [(Severity::AtRisk, Kind::ControllerDown, what), (note.0, note.1, note.2.into())]
    );
}

#[test]
fn directories_on_one_disk_count_once() {
    let mut snapshot = snapshot(&[], &[]);
    let dir = |free| LogDir {
        path: "/data".to_owned(),
        error: None,
        is_cordoned: false,
        total_bytes: Some(1000),
        usable_bytes: Some(free),
        replicas: Vec::new(),
    };
    snapshot.brokers.dirs.insert(BrokerId(1), vec![dir(500), dir(400), dir(500)]);
    assert_eq!([1, 2].map(|id| snapshot.load(BrokerId(id)).usable_bytes), [Some(900), None]);
}

#[test]
fn a_closed_log_counts_neither_as_empty_nor_as_other_files() {
    for open in [0, 200_000_000] {
        let mut snapshot = snapshot(&[], &[("closed", &[(1, &[1, 2, 3])]), ("open", &[(1, &[1, 2, 3])])]);
        snapshot.brokers.dirs.insert(BrokerId(1), vec![dir_with(Some(100_000_000), &[("open", open)])]);
        snapshot.brokers.offline_logs.insert(TopicPartition::new("closed", 0), ids(&[1]));
        let why = problems(&snapshot)[0].text().why.to_string();
        assert!(why.contains("sizes are unknown") && !why.contains(" use "), "{why}");
    }
}

#[test]
fn a_disk_is_not_replaced_while_it_may_have_the_only_copy() {
    for (leader, isr, advice) in [(1, &[1][..], "replace the disk"), (-1, &[], "epair the disk")] {
        let mut snapshot = snapshot(&[3], &[("orders", &[(leader, isr)])]);
        let error = client::admin::Refusal { code: ErrorCode::KAFKA_STORAGE_ERROR, message: String::new() };
        snapshot.brokers.dirs.insert(BrokerId(2), vec![LogDir { error: Some(error), ..dir_with(None, &[]) }]);
        snapshot.topics[0].partitions[0].offline = ids(&[2, 3]);
        snapshot.unhealthy = unhealthy(&snapshot.topics, &snapshot.topic_settings, &snapshot.brokers);
        let all = problems(&snapshot).iter().map(|one| one.text().helps.to_string()).collect::<Vec<_>>().join("\n");
        assert!(all.contains(advice) && all.matches("the disk").count() == 1, "{all}");
    }
}

#[test]
fn a_topic_is_trimmed_only_if_that_frees_space() {
    let helps = |size| {
        let mut snapshot = snapshot(&[], &[("compacted", &[(1, &[1, 2, 3])]), ("events", &[(1, &[1, 2, 3])])]);
        snapshot
            .topic_settings
            .insert("compacted".to_owned(), TopicSettings { can_delete: false, is_compacted: true, ..SETTINGS });
        let dir = dir_with(Some(100_000_000), &[("compacted", 600_000_000), ("events", size)]);
        snapshot.brokers.dirs.insert(BrokerId(1), vec![dir]);
        problems(&snapshot)[0].text().helps.to_string()
    };
    assert!(helps(200_000_000).contains("topic trim"), "{}", helps(200_000_000));
    assert!(!helps(1000).contains("events"), "{}", helps(1000));
}

#[test]
fn a_disk_that_cannot_be_measured_is_missing_unless_no_broker_measures_any() {
    let missing = |frees: [Option<i64>; 2]| {
        let dirs = (1..).zip(frees).map(|(id, free)| (BrokerId(id), vec![dir_with(free, &[])])).collect();
        let missing = crate::snapshot::collect::unmeasured(&Brokers { dirs, ..Brokers::default() });
        missing.iter().map(|one| one.broker).collect::<Vec<_>>()
    };
    assert_eq!(missing([Some(1), None]), [Some(BrokerId(2))]);
    assert_eq!(missing([None, None]), []);
}

#[test]
fn inodes_are_not_shown_as_bytes() {
    let mut snapshot = snapshot(&[], &[]);
    snapshot.brokers.dirs.insert(BrokerId(1), vec![dir_with(Some(3 * 4096), &[])]);
    snapshot.fail_directory(1, DirectoryFault::LowInodes { dir: "/data".to_owned(), free: 3 });
    let why = problems(&snapshot)[0].text().why.to_string();
    assert!(why.starts_with("/data on broker 1 has 3 free inodes left") && !why.contains("KiB"), "{why}");
}

#[test]
fn a_replica_that_is_reporting_its_lost_end_needs_no_action() {
    // Its log is closed throughout, and for a moment the metadata lists it as offline.
    for is_marked_lost in [false, true] {
        let (mut cluster, name) = (snapshot(&[], &[("t", &[(-1, &[])])]), TopicPartition::new("t", 0));
        cluster.brokers.dirs.insert(BrokerId(1), vec![dir_with(None, &[])]);
        if is_marked_lost {
            cluster.topics[0].partitions[0].offline = ids(&[1]);
        } else {
            cluster.brokers.offline_logs.insert(name.clone(), ids(&[1]));
        }
        cluster.status(1).logs.as_mut().unwrap().lost_ends = Some(vec![name].into());
        cluster.unhealthy = unhealthy(&cluster.topics, &cluster.topic_settings, &cluster.brokers);
        let remedies = problems(&cluster).into_iter().flat_map(|problem| problem.remedies).collect::<Vec<_>>();
        assert_eq!(remedies, [Remedy::Replication(replication::ReplicationRemedy::AwaitWithdrawal(ids(&[1])))]);
    }
}
