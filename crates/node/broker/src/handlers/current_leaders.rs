//! The leaders that clients should turn to instead. If this node does not lead a partition, the response names the
//! leader and its address, so that the client need not ask for metadata first (KIP-951).
//!
//! Source: Kafka `KafkaApis.getCurrentLeader`.

use std::sync::Arc;

use metadata::{Image, image::Listener};
use protocol::{
    sorted::SortedSet,
    types::{BrokerId, LeaderEpoch},
};
use replication::fetch_session::TopicKey;

/// The leaders that a response names.
pub(super) struct CurrentLeaders<'a> {
    image: Arc<Image>,
    listener: &'a str,
    named: SortedSet<BrokerId>,
}

impl<'a> CurrentLeaders<'a> {
    /// Starts with no leaders. Clients get addresses on `listener`, the one that they have used here.
    pub(super) fn new(image: Arc<Image>, listener: &'a str) -> Self {
        Self { image, listener, named: SortedSet::new() }
    }

    /// The leader of a partition and its epoch; -1 if they are not known.
    pub(super) fn leader_of(&mut self, topic: &TopicKey, partition: i32) -> (BrokerId, LeaderEpoch) {
        let topic = match topic {
            TopicKey::Id(id) => self.image.topics.by_id(*id),
            TopicKey::Name(name) => self.image.topics.by_name(name),
        };
        let Some(partition) = topic.and_then(|topic| topic.partitions.get(&partition)) else {
            return (BrokerId(-1), LeaderEpoch::NONE);
        };
        self.named.extend(partition.leader);
        (partition.leader.unwrap_or(BrokerId(-1)), partition.leader_epoch)
    }

    /// The addresses and racks of all leaders that were named.
    pub(super) fn addresses<T>(&self, address: impl Fn(BrokerId, &Listener, Option<String>) -> T) -> Vec<T> {
        let brokers = self.named.iter().filter_map(|&id| self.image.cluster.broker(id)).filter(|broker| !broker.fenced);
        let listening = brokers.filter_map(|broker| Some((broker, broker.listener(self.listener)?)));
        listening.map(|(broker, listener)| address(broker.id, listener, broker.rack.clone())).collect()
    }
}
