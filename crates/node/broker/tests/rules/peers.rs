//! What a node asks of itself goes over a connection as well as inside the process, and nobody else can ask it in its
//! name.

use std::task::{Poll, Waker};

use protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use server_common::{Destination, Purpose};

use crate::node::TestNode;

#[test]
fn a_broker_answers_what_it_asks_of_itself_as_of_any_other() {
    let node = TestNode::new();
    node.topic("here", 1, &[]);
    let destination = Destination::Broker { id: node.node.broker_id, purpose: Purpose::Fetch(7) };
    let topics = Some(vec![MetadataRequestTopic { name: Some("here".into()), ..Default::default() }]);
    let request = MetadataRequest { topics, ..MetadataRequest::default() };
    let mut asked = node.node.outbox.send(destination, request, node.now().mono.plus_ms(1000));
    node.work();
    let Poll::Ready(Ok(answer)) = asked.poll(node.now().mono, Waker::noop()) else { panic!("there is no answer") };
    let answer = answer.read::<MetadataRequest<'_>>().expect("it can be read");
    let broker = &answer.brokers[0];
    assert_eq!((broker.node_id, broker.port), (node.node.broker_id, 9092), "on the listener for brokers");
    assert_eq!(answer.topics[0].partitions[0].leader_id, node.node.broker_id);
}
