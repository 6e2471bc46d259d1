//! Leadership moves away from a node whose disk hangs. Unlike in the simulator, its threads hang with their locks held.

use protocol::{
    ErrorCode,
    messages::{
        delete_topics::{DeleteTopicState, DeleteTopicsRequest},
        fetch::FetchRequest,
        produce::ProduceRequest,
    },
    types::{BrokerId, Offset},
};
use testkit::wait::assert_eventually;

use crate::{
    batches::batch,
    nodes::Nodes,
    requests::{fetch_partition, fetch_request, only_produced, produce_request},
    server::Client,
};

const TOPIC: &str = "orders";
const SESSION: (&str, &str) = ("broker.session.timeout.ms", "3600");

impl Nodes {
    /// Writes a record with acks=all; `None` if the node rejects it or closes the connection.
    fn try_write(&self, place: usize) -> Option<Offset> {
        let request = ProduceRequest { timeout_ms: 3_600_000, ..produce_request(-1, &[(TOPIC, 0, batch(&["a"]))]) };
        let produced = only_produced(Client::to(self.servers[place].listeners()[0].address).try_ask(9, &request)?);
        (produced.error_code == ErrorCode::NONE).then_some(produced.base_offset)
    }

    fn active_controller(&self) -> usize {
        let mut controller = None;
        assert_eventually("there is an active controller", || {
            controller = self.servers[0].node().quorum.overview().leader;
            controller.is_some()
        });
        controller.map_or(0, |BrokerId(id)| id as usize - 1)
    }

    /// Waits for the response, or until the node closes the connection. After the half-close, the node no longer reads
    /// from the socket, so it cannot learn of its own shutdown that way.
    fn try_delete(&self, place: usize, topic: &'static str) {
        let topics = vec![DeleteTopicState { name: Some(topic.into()), ..Default::default() }];
        let mut client = Client::to(self.servers[place].listeners()[0].address);
        client.request(6, &DeleteTopicsRequest { topics, timeout_ms: 60_000, ..Default::default() });
        client.half_close();
        client.receive();
    }

    fn isr_size(&self, place: usize) -> usize {
        let image = self.servers[place].node().image();
        image.topics.by_name(TOPIC).and_then(|topic| topic.partitions.get(&0)).expect("it exists").isr.len()
    }

    /// Stalls the leader with `freeze`, and checks the failover and the return of the node.
    fn assert_fails_over(&self, leader: usize, freeze: impl FnOnce()) {
        let others = [(leader + 1) % 3, (leader + 2) % 3];
        self.create_on(leader, TOPIC, &[("min.insync.replicas", "2")]);
        assert_eventually("the first write succeeds", || (0..3).any(|place| self.try_write(place).is_some()));

        let mut consumer = Client::to(self.servers[leader].listeners()[0].address);
        let end = self.try_write(leader).map_or(0, |last| last.0 + 1);
        let request = FetchRequest { session_epoch: 0, ..fetch_request(&[(TOPIC, &[fetch_partition(0, end)])]) };
        let session_id = consumer.ask(12, &request).session_id;
        let mut epochs = 1..;
        let mut is_session_quiet = || {
            let session_epoch = epochs.next().expect("it has no end");
            let response = consumer.try_ask(12, &FetchRequest { session_id, session_epoch, ..fetch_request(&[]) });
            response.is_some_and(|response| response.error_code == ErrorCode::NONE && response.responses.is_empty())
        };
        is_session_quiet();

        freeze();
        assert_eq!(self.try_write(leader), None, "the client does not have to wait for its own timeout");
        assert_eventually("another node accepts writes", || others.iter().any(|it| self.try_write(*it).is_some()));
        assert_eventually("a consumer's fetch session learns of the failover", || !is_session_quiet());
        assert_eventually("the node reports its stall", || {
            self.page(leader, "/metrics").contains("milena_broker_impaired{cause=\"stalled_log_dir\"} 1")
                && self.page(leader, "/health?in-sync").contains("has stalled")
        });

        self.freezers[leader].thaw();
        assert_eventually("the node rejoins", || {
            others.iter().for_each(|place| _ = self.try_write(*place));
            self.isr_size(leader) == 3 && self.isr_size(others[0]) == 3
        });
    }
}

fn nodes(more: &[(&'static str, &'static str)]) -> Nodes {
    // Leaders retry rejected followers twice in this time.
    Nodes::with(3, &["first", "second"], &[&[SESSION, ("replica.lag.time.max.ms", "20000")], more].concat())
}

fn dir_of(nodes: &Nodes, place: usize) -> &'static str {
    let is_first = std::path::Path::new(&nodes.configs[place].log_dirs[0]).join(format!("{TOPIC}-0")).exists();
    if is_first { "/first/" } else { "/second/" }
}

#[test]
fn a_leader_whose_log_directory_hangs_is_replaced() {
    let nodes = nodes(&[]);
    // This fills the directory with the metadata log, so that the next partition goes to the other one.
    nodes.create("filler", &[]);
    nodes.assert_fails_over(0, || {
        assert_eq!(dir_of(&nodes, 0), "/second/");
        nodes.freezers[0].freeze("/second/");
    });
}

#[test]
fn a_read_that_hangs_does_not_keep_a_follower_from_the_other_directory() {
    let mut nodes = nodes(&[]);
    nodes.create("healthy", &[]);
    nodes.create_with_replicas(vec![BrokerId(1), BrokerId(3)], TOPIC, &[("min.insync.replicas", "1")]);
    assert_eq!(dir_of(&nodes, 0), "/second/");
    // The test takes the place of this follower. Without it there is no failover, which would end the fetch too.
    nodes.servers.pop().unwrap().stop().unwrap();
    for topic in ["healthy", TOPIC] {
        nodes.write(topic, "a");
    }
    let from_start = [fetch_partition(0, 0)];
    let request = fetch_request(&[("healthy", &from_start), (TOPIC, &from_start)]);
    let request = FetchRequest { replica_id: BrokerId(3), ..request };

    nodes.freezers[0].freeze("/second/");
    assert!(nodes.client().try_ask(12, &request).is_none(), "its connection is closed");
    assert_eventually("the next fetch skips the stalled directory", || {
        nodes.client().try_ask(12, &request).is_some_and(|response| {
            let codes = response.responses.iter().map(|topic| topic.partitions[0].error_code);
            codes.eq([ErrorCode::NONE, ErrorCode::KAFKA_STORAGE_ERROR])
        })
    });
}

#[test]
fn a_leader_whose_fsyncs_hang_is_replaced() {
    let nodes = nodes(&[("milena.durability", "power-loss")]);
    nodes.assert_fails_over(0, || nodes.freezers[0].freeze_syncs(dir_of(&nodes, 0)));
}

#[test]
fn an_active_controller_whose_disks_all_hang_is_replaced() {
    let nodes = nodes(&[]);
    let place = nodes.active_controller();
    nodes.assert_fails_over(place, || nodes.freezers[place].freeze("/"));
}

#[test]
fn a_deletion_whose_connection_was_closed_is_not_retried_after_the_stall() {
    let nodes = nodes(&[]);
    [TOPIC, "before", "after"].into_iter().for_each(|topic| nodes.create(topic, &[]));
    let stalled = nodes.active_controller();
    let other = (stalled + 1) % 3;
    let exists = |topic| nodes.servers[other].node().image().topics.by_name(topic).is_some();
    // Once the deletion of a marker topic is visible, so are all earlier changes.
    let exists_after = |marker, place| {
        assert_eventually("the marker is deleted", || {
            nodes.try_delete(place, marker);
            !exists(marker)
        });
        exists(TOPIC)
    };

    nodes.freezers[stalled].freeze("/");
    nodes.try_delete(stalled, TOPIC);
    // The topic is gone only if another controller had just taken over.
    let existed = exists_after("before", other);
    nodes.freezers[stalled].thaw();
    assert_eq!(exists_after("after", stalled), existed);
}
