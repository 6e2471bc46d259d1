//! Nodes that lack a feature level, or the support for a Milena-only config.

use std::path::Path;

use metadata::{MetadataRecord, MetadataVersion};
use protocol::{
    ErrorCode,
    messages::{
        add_raft_voter::{AddRaftVoterRequest, Listener},
        controller_registration::ControllerRegistrationRequest,
    },
    status::{Sections, StatusReport},
    stored::metadata::FeatureLevelRecord,
    types::{BrokerId, Uuid},
};
use quorum::{Formatter, InitialVoters};
use storage::{
    Disk,
    disk::{FaultDisk, read_file, write_file},
    log_dir::make_dirs,
};

use crate::{
    cluster::{Cluster, is_agreed, port},
    node::TestNode,
    requests::{CLUSTER, DIR, START, Settings, config},
    tiers::changed_configs,
};

fn settings() -> Settings {
    [("controller.quorum.voters", "1@127.0.0.1:9093")].into_iter().collect()
}

/// Apache Kafka 4.4 puts the records into the first snapshot, instead of `bootstrap.checkpoint`.
fn formatted(records: Vec<MetadataRecord>, is_in_snapshot: bool) -> FaultDisk {
    let (disk, root) = (FaultDisk::new(1), Path::new(DIR));
    let formatter = Formatter { cluster_id: CLUSTER, voters: InitialVoters::Elsewhere, records };
    quorum::format(&disk, &config(&settings()), &formatter, false, &mut || Uuid([7; 16]), START.wall).unwrap();
    if is_in_snapshot {
        let dir = root.join("__cluster_metadata-0");
        make_dirs(&disk, &dir).unwrap();
        let snapshot = dir.join("00000000000000000000-0000000000.checkpoint");
        let bootstrap = root.join("bootstrap.checkpoint");
        write_file(&disk, &snapshot, &read_file(&disk, &bootstrap, 1 << 20).unwrap()).unwrap();
        disk.unlink(&bootstrap).unwrap();
    }
    disk
}

#[test]
fn the_levels_reach_the_log_from_which_other_nodes_get_them() {
    for is_in_snapshot in [false, true] {
        let node = TestNode::open(formatted(quorum::latest_records(), is_in_snapshot), settings(), START).unwrap();
        let node = node.restart();
        assert_eq!(node.node.image().metadata_version(), MetadataVersion(33));
        let log = Path::new(DIR).join("__cluster_metadata-0/00000000000000000000.log");
        let log = read_file(&node.disk, &log, 1 << 20).unwrap();
        assert!(String::from_utf8_lossy(&log).contains("share.version"), "in the snapshot: {is_in_snapshot}");
    }
}

#[test]
fn an_unsupported_level_is_rejected_by_name_at_startup_and_by_the_check() {
    for (name, feature_level) in [("metadata.version", 99), ("share.version", 99), ("future.version", 1)] {
        for is_in_snapshot in [false, true] {
            let mut records = quorum::latest_records();
            records.push(FeatureLevelRecord { name: name.into(), feature_level }.into());
            let disk = formatted(records, is_in_snapshot);
            let checked = quorum::check_levels(&disk, &config(&settings())).unwrap_err().to_string();
            let started = TestNode::open(disk, settings(), START).err().expect("it must not start").to_string();
            assert!(checked.contains(name) && started.contains(name), "{name}: {checked}; {started}");
        }
    }
}

#[test]
fn a_new_node_stops_as_soon_as_it_replays_an_unsupported_level() {
    let mut cluster = Cluster::of_level(MetadataVersion::UNSTABLE, 1, &[("unstable.feature.versions.enable", "true")]);
    cluster.until("a cluster of one", is_agreed);
    let voters = cluster.members[0].config.quorum_voters.clone();
    cluster.add(2, &[], &voters, false);
    let config = &mut cluster.members[1].config;
    config.roles.controller = false;
    config.controller_listeners.clear();
    config.advertised_controller_listeners.clear();
    cluster.start(1);
    let reason = cluster.until_trouble(1);
    assert!(reason.contains("metadata.version") && reason.contains("34"), "{reason}");
}

fn require_two_racks(cluster: &mut Cluster) {
    let mut request = changed_configs("", &[("milena.min.insync.racks", "2")]);
    request.resources[0].resource_type = 4;
    assert_eq!(cluster.ask(0, 1, &request).responses[0].error_code, ErrorCode::NONE);
}

/// Registers a controller without `milena.version`, as Apache Kafka does.
fn register_kafka(cluster: &mut Cluster, controller_id: i32) {
    let request = ControllerRegistrationRequest { controller_id, incarnation_id: Uuid([9; 16]), ..Default::default() };
    assert_eq!(cluster.ask(cluster.controller().unwrap(), 0, &request).error_code, ErrorCode::NONE);
    cluster.pass(1000);
}

#[test]
fn a_controller_that_would_ignore_a_config_cannot_become_a_voter() {
    let mut cluster = Cluster::of_one();
    cluster.until("a cluster of one", is_agreed);
    require_two_racks(&mut cluster);
    register_kafka(&mut cluster, 2);
    let request = AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: 1000,
        voter_id: 2,
        voter_directory_id: Uuid([2; 16]),
        listeners: vec![Listener { name: "CONTROLLER".into(), host: "127.0.0.1".into(), port: port(2) + 1 }],
        ack_when_committed: true,
    };
    let response = cluster.ask(0, 1, &request);
    assert_eq!(response.error_code, ErrorCode::UNSUPPORTED_VERSION);
    assert!(response.error_message.unwrap().to_string().contains("milena.min.insync.racks"));
}

#[test]
fn a_voter_that_restarts_with_software_that_ignores_a_config_is_reported() {
    let mut cluster = Cluster::new(3, &[]);
    cluster.until("a cluster", is_agreed);
    cluster.pass(1000);
    require_two_racks(&mut cluster);
    let outdated = |cluster: &mut Cluster| {
        let response = cluster.ask(0, 4, &StatusReport::request(BrokerId(1), Sections::CHECKS));
        let report = StatusReport::from_result(BrokerId(1), Sections::CHECKS, &response.results[0]).unwrap();
        report.node.outdated_nodes.map(|outdated| outdated.nodes)
    };
    cluster.stop(2);
    cluster.until("two nodes", is_agreed);
    assert_eq!(outdated(&mut cluster), None);
    register_kafka(&mut cluster, 3);
    assert_eq!(outdated(&mut cluster), Some(vec![BrokerId(3)]));
}
