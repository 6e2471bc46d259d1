//! One cycle of churn. Everything that it creates has a new name, and is either deleted or left to expire.

use std::time::Duration;

use anyhow::Result;
use protocol::{
    ErrorCode,
    messages::{
        consumer_group_heartbeat::ConsumerGroupHeartbeatRequest,
        delete_groups::DeleteGroupsRequest,
        delete_topics::{DeleteTopicState, DeleteTopicsRequest},
        end_txn::EndTxnRequest,
        fetch::FetchRequest,
        produce::ProduceRequest,
    },
    types::{Str, Uuid},
};

use crate::{
    cluster::router::{GROUP, Router, TRANSACTION, retry},
    wire::{
        Connection, Topic,
        requests::{self, check, first_batch},
    },
};

const TOPICS: usize = 50;
const PARTITIONS: i32 = 2;
const GROUPS: usize = 200;
const TOPICS_PER_GROUP: usize = 5;
const PRODUCER_IDS: usize = 500;
const TRANSACTIONAL_IDS: usize = 50;
const CONNECTIONS: usize = 100;

#[derive(Debug)]
pub(super) struct Churn {
    router: Router,
    scale: f64,
    /// A topic that is never deleted, so the state of its producers has to expire.
    lasting: Topic,
}

impl Churn {
    pub(super) fn new(mut router: Router, scale: f64, expiry: Duration) -> Result<Self> {
        let expiry = expiry.as_millis().to_string();
        let configs = [("segment.ms", &*expiry), ("retention.ms", &*expiry)];
        let lasting = router.create_topics(&["lasting".to_owned()], 3, &configs)?.remove(0);
        Ok(Self { router, scale, lasting })
    }

    fn scaled(&self, count: usize) -> usize {
        (count as f64 * self.scale).ceil() as usize
    }

    pub(super) fn cycle(&mut self, cycle: u32) -> Result<()> {
        let name = |kind: &str, number: usize| format!("{kind}-{cycle}-{number}");
        let names = (0..self.scaled(TOPICS)).map(|number| name("topic", number)).collect::<Vec<_>>();
        let topics = self.router.create_topics(&names, PARTITIONS, &[])?;
        for topic in &topics {
            write_as_new_producers(&mut self.router, topic, PARTITIONS as usize)?;
        }
        let producer_ids = self.scaled(PRODUCER_IDS);
        write_as_new_producers(&mut self.router, &self.lasting, producer_ids)?;
        for (number, topic) in (0..self.scaled(TRANSACTIONAL_IDS)).zip(topics.iter().cycle()) {
            self.transaction(&name("transaction", number), topic, number % 4 != 0)?;
        }
        for (number, topics) in (0..self.scaled(GROUPS)).zip(topics.chunks(TOPICS_PER_GROUP).cycle()) {
            self.group(&name("group", number), topics, number)?;
        }
        for (number, topic) in (0..self.scaled(CONNECTIONS)).zip(topics.iter().cycle()) {
            self.connect(&name("client", number), topic)?;
        }
        self.delete_topics(&topics)
    }

    fn transaction(&mut self, id: &str, topic: &Topic, committed: bool) -> Result<()> {
        let router = &mut self.router;
        // A retry starts over, which aborts the previous attempt.
        retry("running a transaction", || {
            let (coordinator, leader) = (router.coordinator(TRANSACTION, id)?, router.leader(topic, 0)?);
            let producer @ (producer_id, producer_epoch) =
                router.on(coordinator, |node| node.init_producer_id(Some(id)))?;
            let batch = first_batch(producer).transactional().build();
            let request =
                ProduceRequest { transactional_id: Some(id.into()), ..requests::produce(topic, [(0, &batch[..])]) };
            router.on(leader, |node| node.append(&request))?;
            let request = EndTxnRequest { transactional_id: id.into(), producer_id, producer_epoch, committed };
            router.on(coordinator, |node| check("EndTxn", node.call(&request)?.error_code))
        })
    }

    /// Commits offsets. Some groups have a member first, and some are deleted rather than left to expire.
    fn group(&mut self, id: &str, topics: &[Topic], number: usize) -> Result<()> {
        let join = ConsumerGroupHeartbeatRequest {
            group_id: id.into(),
            member_id: id.into(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(topics.iter().map(|topic| Str::from(&topic.name)).collect()),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        let leave = ConsumerGroupHeartbeatRequest {
            group_id: id.into(),
            member_id: id.into(),
            member_epoch: -1,
            ..Default::default()
        };
        let delete = DeleteGroupsRequest { groups_names: vec![id.into()] };
        let use_group = |node: &mut Connection| {
            if number.is_multiple_of(3) {
                check("ConsumerGroupHeartbeat", node.call(&join)?.error_code)?;
                check("ConsumerGroupHeartbeat", node.call(&leave)?.error_code)?;
            }
            node.commit_offsets(id, topics)?;
            if number.is_multiple_of(2) {
                node.call(&delete)?.results.iter().try_for_each(|group| check("DeleteGroups", group.error_code))?;
            }
            Ok(())
        };
        retry("using a group", || {
            let coordinator = self.router.coordinator(GROUP, id)?;
            self.router.on(coordinator, use_group)
        })
    }

    /// Connects with a new client ID, and abandons a fetch session.
    fn connect(&mut self, client_id: &str, topic: &Topic) -> Result<()> {
        let request = FetchRequest { session_epoch: 0, ..requests::fetch(topic, [(1, 0)], 1024) };
        retry("fetching as a new client", || {
            let leader = self.router.leader(topic, 1)?;
            let mut connection = Connection::open(&self.router.targets[leader])?.with_client_id(client_id.to_owned());
            requests::fetched(&connection.call(&request)?).map(drop)
        })
    }

    fn delete_topics(&mut self, topics: &[Topic]) -> Result<()> {
        let topics =
            topics.iter().map(|topic| DeleteTopicState { name: Some((&topic.name).into()), topic_id: Uuid::ZERO });
        let request = DeleteTopicsRequest { topics: topics.collect(), topic_names: Vec::new(), timeout_ms: 60_000 };
        let delete = |node: &mut Connection| {
            let mut errors = node.call(&request)?.responses.into_iter().map(|topic| topic.error_code);
            // An attempt whose response was lost may have deleted the topic.
            let error = errors.find(|error| error.is_error() && *error != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
            check("DeleteTopics", error.unwrap_or_default())
        };
        retry("deleting topics", || self.router.on_any(delete))
    }
}

/// Writes one record for each of `count` new producer IDs, to the partitions in turn.
fn write_as_new_producers(router: &mut Router, topic: &Topic, count: usize) -> Result<()> {
    for partition in (0..topic.partitions).cycle().take(count) {
        retry("writing as a new producer", || {
            let leader = router.leader(topic, partition)?;
            router.on(leader, |node| {
                let batch = first_batch(node.init_producer_id(None)?).build();
                node.append(&requests::produce(topic, [(partition, &batch[..])]))
            })
        })?;
    }
    Ok(())
}
