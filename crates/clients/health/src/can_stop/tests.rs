//! Whether node 1 can stop, with various faults.

use protocol::status::{ConnectStage, DirectoryFault, KeyStoreCheck, LogFaultKind, PendingCertificate, RepairState};

use super::*;
use crate::{
    TopicSettings,
    fixtures::{CORRUPT, NOW, SETTINGS, certificate, dir_with, ids, quorum, snapshot},
};

const NODE: BrokerId = BrokerId(1);

/// Three brokers and a dedicated controller. Node 1 leads `a-0`, which has a replica on each broker.
fn cluster(isr: &[i32], min_isr: usize) -> ClusterSnapshot {
    let mut cluster = snapshot(&[], &[("a", &[(1, isr)])]);
    cluster.scope = Scope::Stop { node: NODE, voters_since: NOW };
    cluster.quorum = Some(quorum(&[9]));
    cluster.topic_settings.insert("a".to_owned(), TopicSettings { min_isr, ..SETTINGS });
    for id in 1..=3 {
        cluster.status(id);
        cluster.brokers.dirs.insert(BrokerId(id), vec![dir_with(Some(900_000_000), &[("a", 7)])]);
    }
    cluster
}

/// The result for a healthy cluster after a change.
fn after(change: impl FnOnce(&mut ClusterSnapshot)) -> Result<Impact, Vec<Blocker>> {
    let mut cluster = cluster(&[1, 2, 3], 2);
    change(&mut cluster);
    can_stop(&cluster, NODE)
}

fn partition() -> TopicPartition {
    TopicPartition::new("a", 0)
}

fn lost_dir() -> DirectoryFault {
    DirectoryFault::MetaPropertiesMissing { dir: "/data".to_owned() }
}

type Fault = fn(&mut ClusterSnapshot, i32);

/// The faults with which a node counts neither as a replica nor as a voter.
const NODE_FAULTS: [Fault; 5] = [
    |cluster, id| cluster.fail_handshake(id, false),
    |cluster, id| cluster.fill_disk(id, "a"),
    |cluster, id| cluster.fail_directory(id, lost_dir()),
    |cluster, id| cluster.fail_directory(id, DirectoryFault::Unknown),
    |cluster, id| cluster.fail_log(id, "other", LogFaultKind::Inaccessible),
];

const REPLICA_FAULTS: [Fault; 5] = [
    |cluster, id| cluster.fail_replication(id, "a"),
    |cluster, id| cluster.topics[0].partitions[0].isr.retain(|other| other.0 != id),
    |cluster, id| cluster.brokers.offline_logs.entry(partition()).or_default().push(BrokerId(id)),
    |cluster, id| cluster.stall(1, id, "a", 0),
    |cluster, id| cluster.stall(1, id, "other", 1),
];

#[test]
fn a_healthy_cluster_spares_a_node_but_only_by_its_own_snapshot_and_with_a_controller() {
    assert_eq!(after(|_| ()).unwrap().lines(), ["Node 1 can stop."]);
    assert_eq!(after(|cluster| cluster.scope = Scope::Cluster), Err(vec![Blocker::WrongScope]));
    assert_eq!(can_stop(&cluster(&[1, 2, 3], 2), BrokerId(2)), Err(vec![Blocker::WrongScope]));
    assert_eq!(after(|cluster| cluster.quorum.as_mut().unwrap().leader = None), Err(vec![Blocker::NoActiveController]));
}

#[test]
fn no_faulty_replica_counts_in_any_combination() {
    let faults = || NODE_FAULTS.into_iter().chain(REPLICA_FAULTS).enumerate();
    for (i, first) in faults() {
        assert!(after(|cluster| first(cluster, 2)).is_err(), "fault {i}");
        for (j, second) in faults() {
            let mut cluster = cluster(&[1, 2, 3], 1);
            first(&mut cluster, 2);
            assert!(can_stop(&cluster, NODE).is_ok(), "fault {i}: broker 3 is enough");
            second(&mut cluster, 3);
            let blockers = can_stop(&cluster, NODE).unwrap_err();
            assert!(matches!(blockers.last(), Some(Blocker::TooFewInSync { .. })), "faults {i} and {j}: {blockers:?}");
        }
    }
}

#[test]
fn no_faulty_voter_counts_and_its_fault_is_named_first() {
    for fault in NODE_FAULTS {
        let mut cluster = cluster(&[1, 2, 3], 1);
        cluster.quorum = Some(quorum(&[1, 2, 3]));
        assert!(can_stop(&cluster, NODE).is_ok());
        fault(&mut cluster, 2);
        let blockers = can_stop(&cluster, NODE).unwrap_err();
        assert!(matches!(blockers[..], [_, Blocker::QuorumMajority]), "{blockers:?}");
    }
}

#[test]
fn a_stalled_follower_blocks_only_its_partitions_and_not_its_own_restart() {
    let blocker =
        Blocker::TooFewInSync { partitions: vec![partition()], cause: Some(UnfitReplica::Stalled(BrokerId(2))) };
    assert_eq!(after(|cluster| cluster.stall(1, 2, "a", 0)), Err(vec![blocker]));
    assert!(after(|cluster| cluster.stall(1, 2, "other", 0)).is_ok());
    let own = after(|cluster| {
        cluster.topics[0].partitions[0].leader = Some(BrokerId(2));
        cluster.stall(2, 1, "a", 0);
    });
    assert!(own.is_ok());
}

#[test]
fn only_an_unreachable_leader_is_wrong_about_its_stalled_followers() {
    let with_stalled_follower = |impair: fn(&mut ClusterSnapshot)| {
        after(|cluster| {
            cluster.stall(1, 2, "a", 0);
            impair(cluster);
        })
    };
    assert!(with_stalled_follower(|cluster| (2..=3).for_each(|from| cluster.report_unreachable(from, 1))).is_ok());
    let cause = Some(UnfitReplica::Disk(BrokerId(1), DiskTrouble::Stalled));
    let blocker = Blocker::TooFewInSync { partitions: vec![partition()], cause };
    assert_eq!(with_stalled_follower(|cluster| cluster.stall_directory(1)), Err(vec![blocker]));
}

#[test]
fn a_stalled_disk_is_named_and_its_checks_are_not_awaited() {
    let blockers = after(|cluster| cluster.stall_directory(2)).unwrap_err();
    assert!(blockers.iter().all(|it| it.to_string().ends_with("disk on node 2 has stalled")), "{blockers:?}");
    let own = after(|cluster| {
        cluster.stall_directory(1);
        cluster.status(1).directories.as_mut().unwrap().age_ms = Some(9000);
    });
    assert_eq!(own.unwrap().oldest_check.unwrap().as_secs(), 0);
}

#[test]
fn an_expired_certificate_blocks_unless_this_restart_renews_it() {
    let check = |id, peer, is_pending: bool| {
        after(|cluster| {
            cluster.expire_certificate(id);
            cluster.fail_handshake(id, true);
            cluster.fail_connection(peer, id, ConnectStage::Tls);
            let pending = is_pending.then(|| PendingCertificate { listener: "SSL".to_owned(), expires_ms: i64::MAX });
            cluster.status(id).key_stores =
                Some(KeyStoreCheck { age_ms: 0, fault: None, pending: pending.into_iter().collect() });
        })
    };
    assert!(matches!(check(1, 2, false).unwrap_err()[0], Blocker::OwnCertificateExpired { .. }));
    assert_eq!(check(1, 2, true).unwrap().warnings, []);
    assert!(matches!(
        check(2, 1, true).unwrap_err()[0],
        Blocker::PeerCertificateExpired { renewal: Renewal::Restart, .. }
    ));
    assert!(after(|cluster| cluster.expire_certificate(9)).is_err());
    let soon = after(|cluster| cluster.status(2).certificates.push(certificate(NOW.0 + 60_000))).unwrap();
    assert!(matches!(soon.warnings[..], [StopWarning::CertificateExpiresSoon { .. }]));
}

#[test]
fn a_failing_connection_blocks_unless_the_restart_may_fix_it() {
    use ConnectStage::{Authentication, Network, Tls, Unknown};
    let blocks = |links: &[(i32, i32)], stage| {
        let result = after(|cluster| links.iter().for_each(|&(from, to)| cluster.fail_connection(from, to, stage)));
        result.inspect(|impact| assert!(matches!(impact.warnings[..], [StopWarning::ConnectionFails { .. }]))).is_err()
    };
    for (stage, blocks_own) in [(Authentication, false), (Network, false), (Tls, true), (Unknown, true)] {
        assert_eq!([blocks(&[(1, 2)], stage), blocks(&[(2, 1)], stage)], [blocks_own; 2], "{stage:?}");
        assert!(blocks(&[(2, 3)], stage) && blocks(&[(2, 1), (2, 3)], stage), "{stage:?}");
    }
}

#[test]
fn a_failed_log_allows_the_restart_unless_an_unclean_election_would_follow() {
    let mut cluster = cluster(&[1], 2);
    cluster.brokers.offline_logs.insert(partition(), ids(&[1]));
    assert_eq!(can_stop(&cluster, NODE).unwrap().warnings, [StopWarning::FailedLogs(vec![partition()])]);
    cluster.topic_settings.insert("a".to_owned(), TopicSettings { may_elect_unclean: true, ..SETTINGS });
    assert_eq!(can_stop(&cluster, NODE).unwrap_err()[0], Blocker::UncleanElection(partition()));
}

#[test]
fn records_at_risk_are_warnings_but_inaccessible_files_block() {
    let last = after(|cluster| (2..=3).for_each(|id| cluster.fail_log(id, "a", CORRUPT))).unwrap();
    assert_eq!(last.warnings, [StopWarning::LastIntactReplica { partitions: vec![partition()], is_certain: true }]);
    let lost = after(|cluster| cluster.fail_directory(1, lost_dir())).unwrap();
    assert_eq!(lost.warnings, [StopWarning::OwnFiles(FileFault::LostDir("/data".to_owned()))]);
    let blocker = Blocker::OwnFiles(FileFault::InaccessibleLog(partition()));
    assert_eq!(after(|cluster| cluster.fail_log(1, "a", LogFaultKind::Inaccessible)), Err(vec![blocker]));
}

#[test]
fn a_repair_blocks_the_stop_only_of_its_last_source() {
    let with_holes = |holes: &[(i32, i64, RepairState)]| {
        let mut cluster = cluster(&[1, 2, 3], 2);
        (1..=3).for_each(|id| _ = cluster.status(id));
        holes.iter().for_each(|(id, first, state)| cluster.add_hole(*id, "a", *first..first + 4, state.clone()));
        can_stop(&cluster, NODE).map(|impact| impact.warnings)
    };
    let (repairing, blocked) =
        (|id, first| (id, first, RepairState::Repairing), Err(vec![Blocker::RepairsInProgress(vec![partition()])]));
    assert_eq!(with_holes(&[repairing(2, 0)]), Ok(vec![]), "3 is intact");
    assert_eq!(with_holes(&[repairing(2, 0), repairing(3, 4)]), Ok(vec![]), "they repair each other");
    assert_eq!(with_holes(&[repairing(2, 0), repairing(3, 3)]), blocked);
    assert_eq!(with_holes(&[repairing(1, 8), repairing(2, 0), repairing(3, 0)]), blocked, "1 lacks other offsets");
    assert_eq!(with_holes(&[repairing(1, 0), repairing(2, 0), repairing(3, 0)]), Ok(vec![]), "1 lacks them too");
    assert_eq!(with_holes(&[(2, 0, RepairState::Lost), (3, 0, RepairState::Lost)]), Ok(vec![]));
    let warning = StopWarning::LastIntactReplica { partitions: vec![partition()], is_certain: true };
    assert_eq!(with_holes(&[(2, 0, RepairState::NeedsSpace), (3, 0, RepairState::NeedsSpace)]), Ok(vec![warning]));
}

#[test]
fn a_pending_check_is_awaited_and_an_overdue_one_is_reported_as_unknown() {
    let check = |age_ms| {
        let impact = after(|cluster| cluster.status(2).directories.as_mut().unwrap().age_ms = age_ms).unwrap();
        (impact.oldest_check.unwrap().as_secs(), impact.unknown_disks)
    };
    assert_eq!([Some(4000), None, Some(60_000)].map(check), [(4, ids(&[])), (29, ids(&[2])), (0, ids(&[2]))]);
}
