//! What a controller lets users do before it has read the metadata.

use std::net::SocketAddr;

use broker::{
    authenticator::Authenticator,
    dispatch::{dispatch, handle_request},
};
use metadata::authorizer::{CLUSTER, Operation, ResourceKind};
use protocol::{
    ErrorCode,
    api::FRAME_SIZE_LEN,
    messages::create_acls::{AclCreation, CreateAclsRequest},
    types::Uuid,
};
use server_common::{Peer, Principal, ResponseAction};

use super::{
    ALLOW, AUTHORIZER, LITERAL,
    table::{self, api},
};
use crate::cluster::{Cluster, is_agreed};

const OPEN: (&str, &str) = ("allow.everyone.if.no.acl.found", "true");

fn peer() -> Peer {
    Peer::new(SocketAddr::from(([127, 0, 0, 1], 50_000)), "CONTROLLER".into(), true)
}

/// The errors in the answer of the first controller, if that comes at once.
fn ask(cluster: &Cluster, user: &str, name: &str, version: i16, request: &str) -> String {
    let frame = table::frame(api(name), version, request, &|_| Uuid::ONE);
    match dispatch(
        cluster.node(0),
        &peer().with_principal(Principal::user(user)),
        &frame[FRAME_SIZE_LEN..],
        cluster.now,
    ) {
        ResponseAction::Send(response) => {
            let frame = response.into_bytes().expect("it has no files");
            table::show(api(name), version, &frame[FRAME_SIZE_LEN..], &|_| String::new())
        }
        ResponseAction::Close(_) => "closed".to_owned(),
        _ => "later".to_owned(),
    }
}

/// Three nodes that have all been killed. Only the first runs again.
fn restarted() -> Cluster {
    let mechanisms = ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256");
    let mut cluster = Cluster::new(3, &[AUTHORIZER, OPEN, ("super.users", "User:ANONYMOUS"), mechanisms]);
    cluster.until("all are up", is_agreed);
    (0..3).for_each(|at| cluster.kill(at));
    cluster.start(0);
    cluster.pass(100);
    cluster
}

fn start_the_others(cluster: &mut Cluster) {
    (1..3).for_each(|at| cluster.start(at));
    cluster.until("all are up again", is_agreed);
}

const CONFIGS: &str = "resources: {resourceType: 4, resourceName: 1}";
const ACLS: &str = "resourceTypeFilter: 1, resourceNameFilter: null, principalFilter: null, hostFilter: null, \
                    operation: 1, permissionType: 1";

const VOTE: &str = "topics: {topicName: __cluster_metadata, partitions: {replicaEpoch: 500, replicaId: 2, \
                    lastOffsetEpoch: 499, lastOffset: 9999}}";

#[test]
fn only_super_users_and_the_quorum_pass_until_the_metadata_is_loaded() {
    let mut cluster = restarted();
    assert_eq!(ask(&cluster, "viewer", "DescribeConfigs", 4, CONFIGS), "closed");
    assert_eq!(ask(&cluster, "viewer", "ApiVersions", 0, ""), "0", "it needs no right");
    let envelope = "requestData: request, requestPrincipal: principal, clientHostAddress: localhost";
    assert_eq!(ask(&cluster, "ANONYMOUS", "Envelope", 0, envelope), "41", "the broker asks again");
    start_the_others(&mut cluster);
    assert_eq!(ask(&cluster, "viewer", "DescribeConfigs", 4, CONFIGS), "1 0");
}

#[test]
fn a_controller_does_not_say_that_there_are_no_acls_or_configs_before_it_has_read_them() {
    let mut cluster = restarted();
    let answers = |cluster: &Cluster| {
        [ask(cluster, "ANONYMOUS", "DescribeAcls", 3, ACLS), ask(cluster, "ANONYMOUS", "DescribeConfigs", 4, CONFIGS)]
    };
    assert_eq!(answers(&cluster), ["41", "1 41"]);
    start_the_others(&mut cluster);
    assert_eq!(answers(&cluster), ["0", "1 0"]);
}

#[test]
fn no_login_by_scram_is_judged_before_its_users_are_read() {
    let mut cluster = restarted();
    let goes_on = |cluster: &Cluster, mechanism: &str| {
        let frame = table::frame(api("SaslHandshake"), 1, &format!("mechanism: {mechanism}"), &|_| Uuid::ZERO);
        let (login, frame) = (&mut Authenticator::new(cluster.now.mono), &frame[FRAME_SIZE_LEN..]);
        matches!(handle_request(cluster.node(0), &mut peer(), Some(login), frame, cluster.now), ResponseAction::Send(_))
    };
    assert!(goes_on(&cluster, "PLAIN") && !goes_on(&cluster, "SCRAM-SHA-256"));
    start_the_others(&mut cluster);
    assert!(goes_on(&cluster, "SCRAM-SHA-256"));
}

#[test]
fn controllers_without_cluster_action_say_which_line_they_need() {
    let mut cluster = Cluster::new(3, &[AUTHORIZER, ("super.users", "User:admin")]);
    let assert_told = |cluster: &mut Cluster| {
        cluster.pass(5_000);
        for (_, node) in cluster.running() {
            let why = node.still_missing();
            assert!(!node.is_up() && why.contains("super.users=User:admin;User:ANONYMOUS"), "{why}");
        }
    };
    let restart_with = |cluster: &mut Cluster, users: &str| {
        for at in 0..3 {
            cluster.reconfigure(at, |config| _ = config.file.insert("super.users".to_owned(), users.to_owned()));
        }
        (0..3).for_each(|at| cluster.kill(at));
        (0..3).for_each(|at| cluster.start(at));
    };
    assert_told(&mut cluster);
    restart_with(&mut cluster, "User:admin;User:ANONYMOUS");
    cluster.until("all are up", is_agreed);
    // Now they remember a leader.
    restart_with(&mut cluster, "User:admin");
    assert_told(&mut cluster);
}

/// A running cluster without super users, in which an ACL grants ClusterAction to the nodes and so to nobody else.
fn with_acl_for_nodes() -> Cluster {
    let mut cluster = Cluster::new(3, &[AUTHORIZER, OPEN]);
    cluster.until("all are up", is_agreed);
    let acl = AclCreation {
        resource_type: ResourceKind::Cluster.code(),
        resource_name: CLUSTER.into(),
        resource_pattern_type: LITERAL,
        principal: "User:ANONYMOUS".into(),
        host: "*".into(),
        operation: Operation::ClusterAction.code(),
        permission_type: ALLOW,
    };
    assert_eq!(cluster.ask(0, 3, &CreateAclsRequest { creations: vec![acl] }).results[0].error_code, ErrorCode::NONE);
    cluster.until("all have the ACL", |cluster| cluster.running().all(|(_, node)| !node.image().acls.is_empty()));
    cluster
}

fn assert_viewer_cannot_reach_raft(cluster: &Cluster) {
    ask(cluster, "viewer", "Vote", 0, VOTE);
    assert!(cluster.node(0).quorum.status().epoch.0 < 500);
    for (name, version) in [("BeginQuorumEpoch", 0), ("EndQuorumEpoch", 0), ("Fetch", 12), ("FetchSnapshot", 0)] {
        assert_eq!(ask(cluster, "viewer", name, version, ""), "closed", "{name}");
    }
}

#[test]
fn a_cluster_that_allows_everyone_starts_and_restarts_without_super_users() {
    let mut cluster = Cluster::new(3, &[AUTHORIZER, OPEN]);
    cluster.until("all are up", is_agreed);
    (0..3).for_each(|at| cluster.kill(at));
    cluster.start(0);
    start_the_others(&mut cluster);
}

#[test]
fn acls_in_the_local_log_decide_who_takes_part_in_elections() {
    let mut cluster = with_acl_for_nodes();
    for allows_everyone in ["true", "false"] {
        for at in 0..3 {
            cluster.kill(at);
            cluster.members[at].config.file.insert(OPEN.0.to_owned(), allows_everyone.to_owned());
        }
        cluster.start(0);
        assert!(cluster.node(0).image().acls.is_empty(), "the ACL is in no snapshot");
        assert_eq!(ask(&cluster, "viewer", "Vote", 0, VOTE), "closed");
        assert_viewer_cannot_reach_raft(&cluster);
        start_the_others(&mut cluster);
    }
}

#[test]
fn a_replaced_disk_is_not_mistaken_for_a_cluster_without_acls() {
    let mut cluster = with_acl_for_nodes();
    (0..3).for_each(|at| cluster.kill(at));
    cluster.replace_disk(0);
    cluster.start(0);
    assert_viewer_cannot_reach_raft(&cluster);
    // Both other voters respond, but cannot elect a leader on their own.
    cluster.cut(1, 2, true);
    (1..3).for_each(|at| cluster.start(at));
    cluster.until("it reports the line", |cluster| cluster.node(0).still_missing().contains("super.users=User:ANON"));
    assert_viewer_cannot_reach_raft(&cluster);
    cluster.cut(1, 2, false);
    cluster.until("all are up again", is_agreed);
}

#[test]
fn a_corrupt_log_is_not_mistaken_for_a_cluster_without_acls() {
    let mut cluster = with_acl_for_nodes();
    (0..3).for_each(|at| cluster.kill(at));
    let dir = std::path::Path::new(&cluster.members[0].config.metadata_log_dir);
    cluster.members[0].disk.flip_bit(&dir.join("__cluster_metadata-0/00000000000000000000.log"), 300, 0);
    cluster.start(0);
    assert_viewer_cannot_reach_raft(&cluster);
    start_the_others(&mut cluster);
}
