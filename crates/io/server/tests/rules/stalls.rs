//! A request waits only for the disk work of its own partition, and heartbeats wait for no controller operation.
//!
//! The files of one partition hang until the test is over, so nothing here depends on how long anything takes.

use broker::node::Node;
use milena_server::runtime::Server;
use protocol::{
    ErrorCode,
    messages::{
        create_topics::{CreatableTopic, CreateTopicsRequest},
        delete_topics::{DeleteTopicState, DeleteTopicsRequest},
        describe_log_dirs::{DescribableLogDirTopic, DescribeLogDirsRequest},
        find_coordinator::FindCoordinatorRequest,
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
        offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    },
    types::Offset,
};
use testkit::wait::assert_eventually;

use crate::{
    batches::batch,
    freezer::FILE_SERVER,
    held_decision::during_a_decision,
    nodes::Nodes,
    requests::{bytes, fetch_partition, fetch_request, only_fetched, only_produced, produce_request},
    server::Client,
};

/// The topic whose files hang, and what their paths have in common.
const SLOW: &str = "slow";
const SLOW_FILES: &str = "/slow-0/";

/// More clients than there are threads for them on any machine that runs the tests.
fn crowd() -> usize {
    std::thread::available_parallelism().map_or(0, usize::from) + 10
}

impl Nodes {
    /// Starts a write to the slow topic, and does not wait for it.
    fn begin_write(&self) -> Client {
        let mut client = self.client();
        client.request(9, &produce_request(1, &[(SLOW, 0, batch(&["waits"]))]));
        client
    }

    /// Changes a config that concerns all partitions.
    fn reconfigure(&self, value: &'static str) {
        let configs =
            vec![AlterableConfig { name: "log.roll.ms".into(), config_operation: 0, value: Some(value.into()) }];
        let resources = vec![AlterConfigsResource { resource_type: 4, resource_name: "".into(), configs }];
        let altered = self.client().ask(1, &IncrementalAlterConfigsRequest { resources, validate_only: false });
        assert_eq!(altered.responses[0].error_code, ErrorCode::NONE);
    }

    /// Waits for two responses on each node, because the first may have been on its way already.
    fn assert_heartbeats_continue(&self) {
        for _ in 0..2 {
            let heard_at = |server: &Server| server.node().controller_clients.lifecycle.heard_at();
            let before = self.servers.iter().map(heard_at).collect::<Vec<_>>();
            assert_eventually("more heartbeats succeed", || {
                self.servers.iter().zip(&before).all(|(one, at)| heard_at(one) > *at)
            });
        }
    }

    /// Checks that everything goes on that has nothing to do with the files that hang.
    fn assert_others_go_on(&self) {
        self.reconfigure("77777777");
        self.create("new", &[("milena.durability", "power-loss")]);
        for topic in ["other", "new"] {
            let offset = self.write(topic, "goes on");
            let read = self.client().ask(12, &fetch_request(&[(topic, &[fetch_partition(0, offset.0)])]));
            assert!(!bytes(&only_fetched(read)).is_empty(), "{topic}");
        }
        for (at, server) in self.servers.iter().enumerate() {
            let (membership, health) = (&server.node().controller_clients.lifecycle, self.page(at, "/health"));
            let heard_at = membership.heard_at();
            assert_eventually("another heartbeat is answered", || membership.heard_at() > heard_at);
            assert!(health.starts_with("HTTP/1.1 200"), "{health}");
            // The size of a log is unknown until it is open, so a request for that size has to wait.
            let is_opening = server.node().replicas.topics.all_partitions().iter().any(|one| !one.is_open());
            let only_other = vec![DescribableLogDirTopic { topic: "other".into(), partitions: vec![0] }];
            let request = DescribeLogDirsRequest { topics: is_opening.then_some(only_other) };
            let dirs = Client::to(server.listeners()[0].address).ask(4, &request);
            assert!(dirs.results[0].topics.iter().any(|topic| topic.name == *"other"), "{dirs:?}");
            assert!(self.page(at, "/metrics").contains(r#"kafka_log_log_logendoffset{topic="other""#));
        }
    }
}

fn with_topics(count: i32) -> Nodes {
    let nodes = Nodes::new(count);
    for topic in [SLOW, "other"] {
        nodes.create(topic, &[]);
        nodes.write(topic, "first");
    }
    nodes
}

#[test]
fn while_a_write_hangs_all_others_go_on_and_its_partition_gets_the_changes_afterwards() {
    let nodes = with_topics(1);
    nodes.freezers[0].freeze(SLOW_FILES);
    let mut waiting = (0..crowd()).map(|_| nodes.begin_write()).collect::<Vec<_>>();
    nodes.until_frozen(0);
    nodes.assert_others_go_on();
    assert!(nodes.page(0, "/metrics").contains("\nmilena_log_stalled_partitions 1\n"));
    nodes.freezers[0].thaw();
    waiting.iter_mut().for_each(|client| _ = client.next_answered());
    assert!(nodes.write(SLOW, "last").0 > 1);
    let slow = nodes.servers[0].node().replicas.topics.by_name(SLOW).expect("it exists");
    assert_eq!(slow.partition(0).expect("it is here").config().topic.segment_ms, 77_777_777);
}

#[test]
fn a_frozen_disk_delays_no_sync_or_deletion_on_another() {
    let settings = [
        ("milena.durability", "power-loss"),
        ("log.flush.offset.checkpoint.interval.ms", "50"),
        ("log.segment.delete.delay.ms", "0"),
    ];
    let nodes = Nodes::with(1, &["healthy", "frozen"], &settings);
    let (node, freezer) = (nodes.servers[0].node(), &nodes.freezers[0]);
    // New partitions alternate between the directories.
    nodes.create("other", &[("internal.segment.bytes", "1"), ("retention.bytes", "1")]);
    nodes.create("deleted", &[]);
    nodes.write("deleted", "first");
    let topic = CreatableTopic { name: SLOW.into(), num_partitions: 40, replication_factor: 1, ..Default::default() };
    nodes.client().ask(7, &CreateTopicsRequest { topics: vec![topic], timeout_ms: 60_000, ..Default::default() });
    assert_eventually("the topic exists", || node.replicas.topics.by_name(SLOW).is_some());
    let indexes = |topic: &str, dir: &str| -> Vec<i32> {
        let topic = node.replicas.topics.by_name(topic).expect("it exists");
        let there = topic.partitions().filter(|one| one.dir().is_some_and(|its| its.name.ends_with(dir)));
        there.map(|one| one.index()).collect()
    };
    assert_eq!((indexes("other", "healthy"), indexes("deleted", "frozen")), (vec![0], vec![0]));

    // Occupy the workers for checkpoints, deletions and syncs.
    freezer.freeze_syncs("/frozen/");
    let hanging = |work: &str| freezer.waiting().iter().filter(|thread| thread.starts_with(work)).count();
    assert_eventually("a checkpoint hangs", || hanging("log") > 0);
    let topics = vec![DeleteTopicState { name: Some("deleted".into()), ..Default::default() }];
    nodes.client().ask(6, &DeleteTopicsRequest { topics, timeout_ms: 60_000, ..Default::default() });
    let batches: Vec<_> = indexes(SLOW, "frozen").into_iter().map(|index| (SLOW, index, batch(&["waits"]))).collect();
    let mut waiting = nodes.client();
    waiting.request(9, &produce_request(-1, &batches));
    assert_eventually("many syncs hang", || hanging("sync") >= 16);

    (0..3).for_each(|_| _ = nodes.write("other", "is synced"));
    let log = std::path::Path::new(&nodes.configs[0].log_dirs[0]).join("other-0");
    assert_eventually("retention deletes the first segment", || {
        let mut files = std::fs::read_dir(&log).expect("a log").flatten();
        !files.any(|file| file.file_name().to_string_lossy().starts_with("00000000000000000000.log"))
    });
}

#[test]
fn heartbeats_overtake_requests_that_wait_for_a_slow_decision() {
    let nodes = Nodes::new(3);
    let crowd_in = |active: &Server| {
        let direct = active.listeners().iter().find(|bound| bound.is_controller).expect("it has the listener");
        let forwarded = nodes.servers.iter().map(|server| &server.listeners()[0]);
        let listeners = std::iter::repeat_n(direct, crowd()).chain(forwarded);
        let mut waiting = listeners.map(|bound| Client::to(bound.address)).collect::<Vec<_>>();
        waiting.iter_mut().for_each(|client| _ = client.request(7, &CreateTopicsRequest::default()));
        nodes.assert_heartbeats_continue();
        waiting
    };
    assert_eventually("an active controller", || {
        let hold = |server: &Server| during_a_decision(server.node(), server.clock().now(), || crowd_in(server));
        let Some(mut waiting) = nodes.servers.iter().find_map(hold) else { return false };
        waiting.iter_mut().for_each(|client| _ = client.next_answered());
        true
    });
}

#[test]
fn heartbeats_continue_while_applying_a_change_hangs() {
    let nodes = with_topics(1);
    // Without the last slash, this includes the rename of the directory itself.
    nodes.freezers[0].freeze("/slow-0");
    let (topics, mut client) =
        (vec![DeleteTopicState { name: Some(SLOW.into()), ..Default::default() }], nodes.client());
    client.request(6, &DeleteTopicsRequest { topics, timeout_ms: 60_000, ..Default::default() });
    nodes.until_frozen(0);
    nodes.assert_heartbeats_continue();
    nodes.freezers[0].thaw();
    client.next_answered();
}

#[test]
fn while_a_log_is_being_opened_all_others_go_on() {
    let mut nodes = with_topics(1);
    nodes.stop();
    nodes.freezers[0].freeze(SLOW_FILES);
    nodes.start();
    let _waiting = nodes.begin_write();
    nodes.until_frozen(0);
    nodes.assert_others_go_on();
    let given_up = only_produced(nodes.client().ask(9, &produce_request(1, &[(SLOW, 0, batch(&["later"]))])));
    assert_eq!(given_up.error_code, ErrorCode::KAFKA_STORAGE_ERROR, "it must not keep a thread for ever");
}

#[test]
fn a_topic_whose_write_hangs_can_be_deleted_and_its_name_begins_empty_afterwards() {
    let nodes = with_topics(1);
    nodes.freezers[0].freeze(SLOW_FILES);
    let _waiting = nodes.begin_write();
    nodes.until_frozen(0);
    let topics = vec![DeleteTopicState { name: Some(SLOW.into()), ..Default::default() }];
    let deleted = nodes.client().ask(6, &DeleteTopicsRequest { topics, timeout_ms: 60_000, ..Default::default() });
    assert_eq!(deleted.responses[0].error_code, ErrorCode::NONE);
    nodes.create(SLOW, &[]);
    nodes.assert_others_go_on();
    nodes.freezers[0].thaw();
    let is_here = |node: &Node| node.replicas.topics.by_name(SLOW).is_some_and(|topic| topic.partition(0).is_some());
    nodes.until_all("the new one has its log", is_here);
    assert_eq!(nodes.write(SLOW, "new"), Offset::ZERO);
}

#[test]
fn while_a_commit_of_offsets_hangs_all_others_go_on() {
    let nodes = with_topics(1);
    let partitions = vec![OffsetCommitRequestPartition::default()];
    let topics = vec![OffsetCommitRequestTopic { name: "other".into(), partitions, ..Default::default() }];
    let commit =
        OffsetCommitRequest { group_id: "g".into(), generation_id_or_member_epoch: -1, topics, ..Default::default() };
    let mut client = nodes.client();
    client.ask(3, &FindCoordinatorRequest { key: "g".into(), ..Default::default() });
    assert_eventually("a coordinator", || client.ask(8, &commit).topics[0].partitions[0].error_code == ErrorCode::NONE);
    nodes.freezers[0].freeze("/__consumer_offsets-0/");
    client.request(8, &commit);
    nodes.until_frozen(0);
    nodes.assert_others_go_on();
    let given_up = nodes.client().ask(8, &commit).topics[0].partitions[0].error_code;
    assert_eq!(given_up, ErrorCode::COORDINATOR_NOT_AVAILABLE, "it must not keep a thread for ever");
    nodes.freezers[0].thaw();
    client.next_answered();
}

#[test]
fn while_a_write_of_a_leader_or_a_follower_hangs_other_partitions_are_replicated() {
    for node in [0, 1] {
        let nodes = with_topics(3);
        nodes.freezers[node].freeze(SLOW_FILES);
        let _waiting = nodes.begin_write();
        nodes.until_frozen(node);
        nodes.assert_others_go_on();
        nodes.freezers[node].thaw();
        assert_eq!(nodes.write(SLOW, "all have it").0, 2, "node {node}");
    }
}

#[test]
fn while_a_sync_of_a_follower_hangs_other_partitions_that_need_syncs_are_replicated() {
    let nodes = Nodes::new(2);
    nodes.create(SLOW, &[("milena.durability", "power-loss")]);
    nodes.create("other", &[]);
    nodes.freezers[1].freeze_syncs(SLOW_FILES);
    let _waiting = nodes.begin_write();
    nodes.until_frozen(1);
    nodes.assert_others_go_on();
    nodes.freezers[1].thaw();
    assert_eq!(nodes.write(SLOW, "both have it").0, 1);
}

#[test]
fn a_follower_that_gets_megabytes_leaves_the_link_of_the_others() {
    let nodes = with_topics(2);
    let links = || nodes.servers[1].node().replicas.fetchers.fetches().len();
    assert_eq!(links(), 1);
    // One response is enough, however slow the machine is.
    nodes.create("large", &[("max.message.bytes", "4000000")]);
    assert_eventually("another link", || nodes.write("large", &"v".repeat(3_000_000)).0 > 0 && links() == 2);
    assert_eventually("it has returned", || nodes.write("large", "v").0 > 0 && links() == 1);
}

#[test]
fn while_a_file_server_hangs_no_thread_for_clients_waits_for_it() {
    let nodes = with_topics(1);
    let tiered = [("remote.storage.enable", "true"), ("local.retention.bytes", "0"), ("segment.bytes", "4194304")];
    nodes.create("old", &tiered);
    let value = "v".repeat(900_000);
    (0..5).for_each(|_| _ = nodes.write("old", &value));
    let old = nodes.servers[0].node().replicas.topics.by_name("old").expect("it exists");
    assert_eventually("a segment has left the disk", || {
        old.partition(0).is_some_and(|old| old.earliest_local_offset().0.0 >= 4)
    });
    let request = |offset| fetch_request(&[("old", &[fetch_partition(0, offset)])]);
    let is_read = |offset| bytes(&only_fetched(nodes.client().ask(12, &request(offset)))).len() > value.len();
    assert_eventually("the copy is open", || is_read(0));
    nodes.freezers[0].freeze(FILE_SERVER);
    // Each gets its answer, without records.
    assert!((0..3).all(|_| !is_read(3)));
    nodes.assert_others_go_on();
    assert!(!nodes.freezers[0].waiting().contains(&"clients".to_owned()));
    nodes.freezers[0].thaw();
    assert_eventually("the rest of the copy", || is_read(3));
}
