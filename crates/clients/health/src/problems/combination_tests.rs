//! Several faults at once: causes come first, and symptoms are not reported twice.

use protocol::{
    ErrorCode,
    status::{ConnectStage, DirectoryFault, FailedOperation, LogFaultKind, RecurringFailure},
};

use super::{
    certificates::CertificateRemedy,
    operations::OperationRemedy,
    root_cause::{NodeRemedy, StartReason},
    *,
};
use crate::fixtures::{NOW, ids, quorum, snapshot};

fn kinds(snapshot: &ClusterSnapshot) -> Vec<Kind> {
    problems(snapshot).iter().map(Problem::kind).collect()
}

fn find(snapshot: &ClusterSnapshot, kind: Kind) -> Problem {
    problems(snapshot).into_iter().find(|problem| problem.kind() == kind).unwrap()
}

fn replace(snapshot: &ClusterSnapshot, id: i32) -> Remedy {
    let nodes = Nodes::of(snapshot, [BrokerId(id)]);
    Remedy::Certificate(CertificateRemedy::Replace { location: "node.pem".to_owned(), nodes })
}

#[test]
fn an_expired_certificate_replaces_the_advice_to_start_remove_or_elect_whatever_else_fails() {
    for (fails_to_authenticate, fetches_metadata) in [(false, false), (false, true), (true, false), (true, true)] {
        let cases = [
            (snapshot(&[3], &[]), Kind::BrokerDown),
            (snapshot(&[3], &[("a", &[(1, &[1, 2])])]), Kind::BrokerDown),
            (snapshot(&[3], &[("a", &[(1, &[1])])]), Kind::ProducersRefused),
            (snapshot(&[3], &[("a", &[(-1, &[3])])]), Kind::PartitionsOffline),
        ];
        for (mut cluster, kind) in cases {
            cluster.quorum = Some(quorum(&[1]));
            cluster.expire_certificate(3);
            cluster.fail_handshake(3, true);
            cluster.fail_connection(1, 3, ConnectStage::Tls);
            cluster.brokers.fetching_metadata.extend(fetches_metadata.then_some(BrokerId(3)));
            assert_eq!(kinds(&cluster), [Kind::CertificateExpired, kind]);
            let mut expected = vec![replace(&cluster, 3)];
            if fails_to_authenticate {
                cluster.fail_connection(1, 2, ConnectStage::Authentication);
                expected.insert(0, Remedy::Node(NodeRemedy::FixAuthenticationFirst));
            }
            let problem = find(&cluster, kind);
            assert_eq!(problem.remedies, expected);
            assert_eq!(problem.text().why.to_string(), "The certificate of broker 3 has expired");
        }
    }
}

#[test]
fn starting_a_broker_is_the_fallback_only_if_the_active_controllers_certificate_has_expired() {
    let mut cluster = snapshot(&[3], &[("a", &[(1, &[1, 2])])]);
    cluster.quorum = Some(quorum(&[7, 8, 9]));
    let start = vec![Remedy::Node(NodeRemedy::Start { brokers: ids(&[3]), reason: StartReason::Down })];
    cluster.expire_certificate(8);
    assert_eq!(find(&cluster, Kind::BrokerDown).remedies, start);
    cluster.expire_certificate(7);
    let problem = find(&cluster, Kind::BrokerDown);
    assert_eq!(problem.remedies, [replace(&cluster, 7), Remedy::Fallback(start)]);
    let helps = problem.text().helps.to_string();
    assert!(helps.starts_with("Replace node.pem on controller 7. If that does not help, start broker 3. "), "{helps}");
}

#[test]
fn a_stalled_follower_is_one_problem_unless_its_broker_or_disk_explains_it() {
    let stalled = |down: &[i32]| {
        let mut cluster = snapshot(down, &[("a", &[(1, &[1, 2, 3])])]);
        cluster.stall(1, 3, "a", 0);
        cluster.stall(2, 3, "hidden", 5);
        cluster
    };
    let mut cluster = stalled(&[]);
    assert_eq!(kinds(&cluster), [Kind::FollowerStalled]);
    let problem = find(&cluster, Kind::FollowerStalled);
    assert_eq!((problem.severity, problem.since), (Severity::Stopped, Some(Timestamp(NOW.0 - 4000))));
    let what = "Writes with acks=all are blocked in 7 partitions. Affected topics include a";
    assert_eq!(problem.text().what.to_string(), what);

    assert_eq!(kinds(&stalled(&[3])), [Kind::BrokerDown]);
    cluster.brokers.unreachable.insert(BrokerId(3));
    assert_eq!(kinds(&cluster), [Kind::BrokerDown]);
    let mut cluster = stalled(&[]);
    cluster.fill_disk(3, "a");
    assert_eq!(kinds(&cluster), [Kind::DiskFull]);
}

const FACTOR: &str = "offsets.topic.replication.factor";

fn failing_to_create_offsets(mut cluster: ClusterSnapshot, factor: i16) -> ClusterSnapshot {
    let failure = RecurringFailure {
        operation: FailedOperation::CreateInternalTopic,
        resource: "__consumer_offsets".to_owned(),
        partition: None,
        error: ErrorCode::INVALID_REPLICATION_FACTOR,
        message: None,
        config: Some(FACTOR.to_owned()),
        replication_factor: Some(factor),
        available_brokers: Some(2),
        attempts: 5,
        duration_ms: 20_000,
        last_attempt_age_ms: 0,
    };
    for id in [1, 2] {
        cluster.status(id).recurring_failures = Some(vec![failure.clone()]);
    }
    cluster
}

#[test]
fn a_replication_factor_is_never_lowered_below_the_number_of_registered_brokers() {
    let remedies =
        |factor| find(&failing_to_create_offsets(snapshot(&[3], &[]), factor), Kind::OperationFails).remedies;
    assert_eq!(remedies(3), [Remedy::Operation(OperationRemedy::RestoreBrokers { needed: 3 })]);
    let lower = OperationRemedy::AddBrokersOrLowerFactor { config: FACTOR.to_owned(), needed: 5, registered: 3 };
    assert_eq!(remedies(5), [Remedy::Operation(lower)]);
}

#[test]
fn a_recurring_failure_is_one_problem_unless_it_is_over_or_a_symptom() {
    let mut cluster = failing_to_create_offsets(snapshot(&[], &[]), 5);
    assert_eq!(kinds(&cluster), [Kind::OperationFails]);
    cluster.cluster.controller = None;
    assert_eq!(kinds(&cluster), [Kind::NoController]);
    let created = snapshot(&[], &[("__consumer_offsets", &[(1, &[1, 2, 3])])]);
    assert_eq!(kinds(&failing_to_create_offsets(created, 5)), []);
}

#[test]
fn faults_from_a_newer_release_are_problems_without_destructive_advice() {
    let mut cluster = snapshot(&[], &[("a", &[(1, &[1, 2, 3])])]);
    cluster.fail_connection(1, 2, ConnectStage::Unknown);
    cluster.fail_directory(2, DirectoryFault::Unknown);
    cluster.fail_log(3, "a", LogFaultKind::Unknown);
    assert_eq!(kinds(&cluster), [Kind::ConnectionsFail, Kind::DiskFailed, Kind::RecordsDamaged]);
    assert!(problems(&cluster).iter().all(|problem| problem.remedies == [Remedy::UpgradeTools]));
}

#[test]
fn a_replication_failure_is_a_symptom_only_of_a_fault_in_the_same_partition() {
    let mut cluster = snapshot(&[], &[("a", &[(1, &[1, 2, 3])]), ("b", &[(1, &[1, 2, 3])])]);
    cluster.fail_replication(2, "a");
    cluster.fail_log(1, "b", LogFaultKind::Inaccessible);
    assert!(kinds(&cluster).contains(&Kind::OperationFails));
    cluster.fail_log(1, "a", LogFaultKind::Inaccessible);
    assert!(!kinds(&cluster).contains(&Kind::OperationFails));
}

#[test]
fn a_replication_failure_of_a_hidden_or_deleted_topic_is_not_reported() {
    let mut cluster = snapshot(&[], &[("a", &[(1, &[1, 2, 3])])]);
    cluster.fail_replication(2, "secret");
    assert_eq!(kinds(&cluster), []);
}
