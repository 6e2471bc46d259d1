//! How controllers become voters of the metadata quorum, and how they leave it (KIP-853).

use std::{path::Path, sync::Arc};

use broker::node::Node;
use metadata::config::value::Address;
use protocol::{
    ErrorCode,
    messages::{
        add_raft_voter::{AddRaftVoterRequest, Listener},
        describe_quorum::ReplicaState,
        remove_raft_voter::RemoveRaftVoterRequest,
    },
};
use storage::disk::{Disk, read_file, write_file};

use crate::cluster::{Cluster, is_agreed, port};

fn grow_to_three(cluster: &mut Cluster) {
    for id in [2, 3] {
        cluster.join(id);
        cluster.until("one more node", is_agreed);
        let listener = Listener { name: "CONTROLLER".into(), host: "127.0.0.1".into(), port: port(id) + 1 };
        let request = AddRaftVoterRequest {
            cluster_id: None,
            timeout_ms: 1000,
            voter_id: id,
            voter_directory_id: cluster.node(id as usize - 1).replicas.dirs.metadata().id,
            listeners: vec![listener],
            ack_when_committed: true,
        };
        let is_known = |node: &Arc<Node>| node.image().cluster.controllers.contains_key(&id);
        cluster.until("its controller is known", |cluster| is_known(cluster.node(0)));
        let told = cluster.ask(0, 1, &request);
        assert_eq!((told.error_code, told.error_message), (ErrorCode::NONE, None));
        assert_eq!(cluster.ask(0, 1, &request).error_code, ErrorCode::DUPLICATE_VOTER);
    }
}

#[test]
fn the_first_voter_starts_with_a_new_disk_that_has_only_the_beginning_of_the_log() {
    let mut cluster = Cluster::of_one();
    cluster.until("a cluster of one", is_agreed);
    let other = Address { host: "127.0.0.1".to_owned(), port: port(2) + 1 };
    cluster.reconfigure(0, |config| config.quorum_bootstrap_servers.push(other));
    cluster.until("it is back", is_agreed);
    let dir = Path::new(&cluster.node(0).config.metadata_log_dir).join("__cluster_metadata-0");
    let log = dir.join("00000000000000000000.log");
    let beginning = read_file(&cluster.members[0].disk, &log, 1 << 20).expect("a log");
    grow_to_three(&mut cluster);
    cluster.kill(0);
    cluster.replace_disk(0);
    cluster.start(0);
    cluster.kill(0);
    write_file(&cluster.members[0].disk, &log, &beginning).expect("a disk");
    cluster.start(0);
    cluster.until("it has joined the others", |cluster| cluster.node(0).is_up());
}

#[test]
fn a_quorum_of_one_grows_to_three_and_goes_on_without_its_first_voter() {
    let mut cluster = Cluster::of_one();
    cluster.until("a cluster of one", is_agreed);
    grow_to_three(&mut cluster);
    let voter_directory_id = cluster.node(0).replicas.dirs.metadata().id;
    let request = RemoveRaftVoterRequest { cluster_id: None, voter_id: 1, voter_directory_id };
    assert_eq!(cluster.ask(0, 0, &request).error_code, ErrorCode::NONE);
    cluster.until("another controller", |cluster| cluster.controller().is_some_and(|at| at != 0));
    let left_after = cluster.stop(0);
    assert!(left_after < 3000, "its only bootstrap server is itself, and it took {left_after} ms to leave");
    cluster.until("two nodes", is_agreed);
}

/// It is asked where all others will ask it. Its own fetches show only that it reaches the leader.
#[test]
fn a_controller_that_others_cannot_reach_does_not_become_a_voter() {
    let mut cluster = Cluster::of_one();
    cluster.until("a cluster of one", is_agreed);
    cluster.join(2);
    cluster.until("one more node", is_agreed);
    cluster.until("its controller is known", |cluster| cluster.node(0).image().cluster.controllers.contains_key(&2));
    let voter_directory_id = cluster.node(1).replicas.dirs.metadata().id;
    let at = |host: &str, port| AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: 1000,
        voter_id: 2,
        voter_directory_id,
        listeners: vec![Listener { name: "CONTROLLER".into(), host: host.to_owned().into(), port }],
        ack_when_committed: true,
    };
    let right = port(2) + 1;
    let voters = |cluster: &Cluster| cluster.node(0).quorum.describe(cluster.now.wall).0.current_voters.len();
    // The second address is that of the leader itself, as `localhost` would be.
    for (host, port, reason) in [
        ("nowhere.invalid", right, "nowhere.invalid:9113 is unreachable: the host name cannot be resolved"),
        ("127.0.0.1", port(1) + 1, "127.0.0.1:9103 has an unexpected node.id or directory.id"),
    ] {
        let told = cluster.ask(0, 1, &at(host, port));
        assert_eq!(told.error_code, ErrorCode::REQUEST_TIMED_OUT);
        let message = told.error_message.expect("a reason").to_text().into_owned();
        assert!(message.ends_with(reason), "{message}");
        assert_eq!(voters(&cluster), 1);
    }
    cluster.cut(0, 1, true);
    let asked = cluster.begin(0, 1, &at("127.0.0.1", right));
    assert_eq!(cluster.finish(asked).error_code, ErrorCode::REQUEST_TIMED_OUT);
    assert_eq!(voters(&cluster), 1);
    cluster.cut(0, 1, false);
    cluster.until("the node follows again", is_agreed);
    assert_eq!(cluster.ask(0, 1, &at("127.0.0.1", right)).error_code, ErrorCode::NONE);
    assert_eq!(voters(&cluster), 2);
}

#[test]
fn a_controller_joins_the_quorum_by_itself_and_again_after_it_has_lost_its_disk() {
    let mut cluster = Cluster::of_one();
    cluster.until("a cluster of one", is_agreed);
    let settings = [("controller.quorum.auto.join.enable", "true")];
    let votes = |cluster: &Cluster, id: i32| {
        let directory = cluster.node(id as usize - 1).replicas.dirs.metadata().id;
        let leader = cluster.controller().map(|at| cluster.node(at));
        let quorum = leader.map(|node| node.quorum.describe(cluster.now.wall).0);
        let is_it = |voter: &ReplicaState| voter.replica_id.0 == id && voter.replica_directory_id == directory;
        quorum.is_some_and(|quorum| quorum.current_voters.iter().any(is_it))
    };
    for id in [2, 3] {
        cluster.add(id, &settings, &[], false);
        cluster.start(id as usize - 1);
        cluster.until("one more voter", |cluster| votes(cluster, id));
    }
    cluster.kill(2);
    cluster.add(3, &settings, &[], false);
    cluster.members.swap_remove(2);
    cluster.start(2);
    cluster.until("a voter with a new disk", |cluster| votes(cluster, 3));
}

/// A quorum of three that the log names.
fn three_voters() -> Cluster {
    let mut cluster = Cluster::of_one();
    for id in [2, 3] {
        cluster.add(id, &[("controller.quorum.auto.join.enable", "true")], &[], false);
        cluster.start(id as usize - 1);
    }
    cluster.until("three voters", |cluster| is_agreed(cluster) && voters(cluster) == 3);
    cluster.pass(1000);
    cluster
}

fn voters(cluster: &Cluster) -> usize {
    let leader = cluster.controller().map(|at| cluster.node(at));
    leader.map_or(0, |node| node.quorum.describe(cluster.now.wall).0.current_voters.len())
}

#[test]
fn no_voter_is_removed_if_the_rest_has_no_majority() {
    // At once, the last fetch of the dead voter is only moments old.
    for (wait_ms, removed) in [(0, 1), (0, 0), (5000, 1)] {
        let mut cluster = three_voters();
        let remove = |at: usize| RemoveRaftVoterRequest {
            cluster_id: None,
            voter_id: at as i32 + 1,
            voter_directory_id: cluster.node(at).replicas.dirs.metadata().id,
        };
        let (living, dead) = (remove(removed), remove(2));
        cluster.kill(2);
        cluster.pass(wait_ms);
        let told = cluster.ask(0, 0, &living);
        let message = told.error_message.expect("a reason").to_text().into_owned();
        assert_eq!(told.error_code, ErrorCode::REQUEST_TIMED_OUT, "{message}");
        assert!(message.contains("because node 3 no longer keeps up"), "{message}");
        assert_eq!(voters(&cluster), 3);
        assert_eq!(cluster.ask(0, 0, &dead).error_code, ErrorCode::NONE);
        assert_eq!(voters(&cluster), 2);
    }
}

#[test]
fn the_first_voter_does_not_take_over_when_its_new_disk_is_formatted_as_standalone_again() {
    let mut cluster = three_voters();
    let known = cluster.node(1).metadata_offset();
    cluster.kill(0);
    cluster.until("another controller", is_agreed);
    cluster.add(1, &[], &[], true);
    cluster.members.swap_remove(0);
    cluster.start(0);
    cluster.pass(10_000);
    for at in [1, 2] {
        let node = cluster.node(at);
        assert!(node.quorum.leader().is_some_and(|leader| leader.0 != 1) && node.metadata_offset() > known);
    }
    assert_eq!(cluster.node(0).quorum.status().epoch.0, 1, "it has not mixed their log with its own");
}

/// Gives the first of three voters a disk that is formatted with `--standalone`, and all of them as bootstrap servers.
fn format_as_standalone_again(cluster: &mut Cluster) {
    cluster.add(1, &[], &[], true);
    cluster.members.swap_remove(0);
    let address = |id| Address { host: "127.0.0.1".to_owned(), port: port(id) + 1 };
    cluster.members[0].config.quorum_bootstrap_servers = [1, 2, 3].map(address).to_vec();
}

#[test]
fn a_standalone_node_does_not_found_a_cluster_that_its_bootstrap_servers_have() {
    let mut cluster = three_voters();
    cluster.kill(0);
    format_as_standalone_again(&mut cluster);
    cluster.start(0);
    let trouble = cluster.until_trouble(0);
    assert!(trouble.contains("format them with --no-initial-controllers"), "{trouble}");
    (0..3).for_each(|at| cluster.kill(at));
    assert!(cluster.try_to_start(0).is_err_and(|error| error.to_string().contains("the cluster already exists")));
}

#[test]
fn voters_do_not_continue_their_logs_with_that_of_a_standalone_node_that_began_while_they_were_down() {
    let mut cluster = Cluster::of_one();
    cluster.until("a cluster of one", is_agreed);
    grow_to_three(&mut cluster);
    cluster.pass(1000);
    let old = cluster.node(1).quorum.status();
    (0..3).for_each(|at| cluster.kill(at));
    format_as_standalone_again(&mut cluster);
    cluster.start(0);
    cluster.until("a second cluster", |cluster| cluster.node(0).is_up());
    for count in 0..old.log_end.0 {
        assert_eq!(crate::quorum::make(&mut cluster, 0, &format!("t{count}")), ErrorCode::NONE);
    }
    assert_eq!(cluster.node(0).quorum.status().epoch, old.epoch, "raft sees no difference");
    cluster.start(1);
    let trouble = cluster.until_trouble(1);
    assert!(trouble.contains("have different records at offset"), "{trouble}");
}

#[test]
fn a_node_that_is_no_voter_keeps_its_metadata_from_the_snapshot_of_a_second_cluster() {
    let mut cluster = Cluster::of_one();
    cluster.until("a cluster of one", is_agreed);
    cluster.join(2);
    cluster.until("one more node", is_agreed);
    cluster.pass(1000);
    let old = cluster.node(1).quorum.status();
    (0..2).for_each(|at| cluster.kill(at));
    let settings = [("metadata.log.max.record.bytes.between.snapshots", "1"), ("metadata.max.retention.bytes", "1")];
    cluster.add(1, &settings, &[], true);
    cluster.members.swap_remove(0);
    // `start` takes its seed from the changes, and must not draw the incarnation of the first cluster again.
    cluster.members[0].disk.create_dir(Path::new("/lost+found")).expect("a disk");
    cluster.start(0);
    cluster.until("a second cluster", |cluster| cluster.node(0).is_up());
    for count in 0..old.log_end.0 {
        assert_eq!(crate::quorum::make(&mut cluster, 0, &format!("t{count}")), ErrorCode::NONE);
    }
    cluster.until("only a snapshot has the beginning", |it| it.node(0).quorum.status().log_start > old.log_end);
    cluster.start(1);
    let trouble = cluster.until_trouble(1);
    assert!(trouble.contains("have different records at offset"), "{trouble}");
}

#[test]
fn voters_that_have_lost_their_logs_but_not_their_directory_ids_wait_for_the_one_that_has_its_log() {
    let mut cluster = three_voters();
    let known = cluster.node(2).metadata_offset();
    (0..3).for_each(|at| cluster.kill(at));
    for at in 0..2 {
        cluster.remove_metadata_log(at);
        cluster.start(at);
    }
    cluster.pass(5000);
    assert_eq!(cluster.controller(), None);
    cluster.start(2);
    cluster.until("three voters", |cluster| is_agreed(cluster) && voters(cluster) == 3);
    assert!(cluster.running().all(|(_, node)| node.metadata_offset() > known));
}
