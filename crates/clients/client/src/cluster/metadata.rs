//! The metadata of a cluster, as owned values.

use protocol::{
    ErrorCode,
    messages::metadata::{MetadataResponse, MetadataResponsePartition, MetadataResponseTopic},
    sorted::SortedMap,
    types::{BrokerId, LeaderEpoch, Str, Uuid},
};

/// The response to a Metadata request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// The id of the cluster; empty if the broker is too old.
    pub cluster_id: String,
    /// The controller. With KRaft, this is any broker that forwards requests to it.
    pub controller: Option<BrokerId>,
    /// The brokers that are up, sorted by id.
    pub brokers: Vec<Broker>,
    /// The requested topics, sorted by name.
    pub topics: Vec<Topic>,
}

/// A broker with its advertised address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// `node.id`.
    pub id: BrokerId,
    /// Its advertised host.
    pub host: String,
    /// Its advertised port.
    pub port: i32,
    /// `broker.rack`.
    pub rack: Option<String>,
}

impl Broker {
    /// `host:port`, with an IPv6 address in brackets.
    #[must_use]
    pub fn address(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

/// Several brokers that advertise the same address, such as `localhost:9092` on each of their machines. A client that
/// connects to it reaches only one of them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("brokers {} all advertise {address}", .brokers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))]
pub struct Clash {
    /// `host:port`.
    pub address: String,
    /// The brokers, sorted by id.
    pub brokers: Vec<BrokerId>,
}

impl Clash {
    /// Finds the addresses that several brokers advertise.
    #[must_use]
    pub fn among(brokers: impl IntoIterator<Item = (BrokerId, String)>) -> Vec<Self> {
        let mut by_address = SortedMap::<String, Vec<BrokerId>>::new();
        brokers.into_iter().for_each(|(id, address)| by_address.entry(address).or_default().push(id));
        let clashes = by_address.into_iter().filter(|(_, brokers)| brokers.len() > 1);
        clashes.map(|(address, brokers)| Self { address, brokers }).collect()
    }
}

/// A topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Its name.
    pub name: String,
    /// Its id; zero if the broker is too old.
    pub id: Uuid,
    /// Whether it is an internal topic.
    pub internal: bool,
    /// Its error, if any.
    pub error: ErrorCode,
    /// Its partitions, sorted by index.
    pub partitions: Vec<Partition>,
}

/// A partition of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// Its index, from 0.
    pub index: i32,
    /// Its leader, if there is one.
    pub leader: Option<BrokerId>,
    /// The leader epoch; -1 if the broker is too old.
    pub leader_epoch: LeaderEpoch,
    /// The brokers with a replica, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// The replicas that are offline.
    pub offline: Vec<BrokerId>,
    /// Its error, if any.
    pub error: ErrorCode,
}

impl Metadata {
    /// Converts a response.
    #[must_use]
    pub fn of(response: &MetadataResponse<'_>) -> Self {
        let mut brokers: Vec<Broker> = response
            .brokers
            .iter()
            .map(|broker| Broker {
                id: broker.node_id,
                host: owned(&broker.host),
                port: broker.port,
                rack: broker.rack.as_ref().map(owned),
            })
            .collect();
        brokers.sort_by_key(|broker| broker.id);
        let mut topics: Vec<Topic> = response.topics.iter().map(topic).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Self {
            cluster_id: response.cluster_id.as_ref().map(owned).unwrap_or_default(),
            controller: some_broker(response.controller_id),
            brokers,
            topics,
        }
    }
}

fn topic(topic: &MetadataResponseTopic<'_>) -> Topic {
    let mut partitions: Vec<Partition> = topic.partitions.iter().map(partition).collect();
    partitions.sort_by_key(|partition| partition.index);
    Topic {
        name: topic.name.as_ref().map(owned).unwrap_or_default(),
        id: topic.topic_id,
        internal: topic.is_internal,
        error: topic.error_code,
        partitions,
    }
}

fn partition(partition: &MetadataResponsePartition) -> Partition {
    Partition {
        index: partition.partition_index,
        leader: some_broker(partition.leader_id),
        leader_epoch: partition.leader_epoch,
        replicas: partition.replica_nodes.clone(),
        isr: partition.isr_nodes.clone(),
        offline: partition.offline_replicas.clone(),
        error: partition.error_code,
    }
}

fn some_broker(id: BrokerId) -> Option<BrokerId> {
    (id.0 >= 0).then_some(id)
}

/// Converts a string of the protocol.
#[must_use]
pub fn owned(text: &Str<'_>) -> String {
    text.to_text().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_that_advertise_the_same_address_are_found() {
        let brokers = [(1, "localhost:9092"), (2, "b:9092"), (3, "localhost:9092"), (4, "localhost:9093")];
        let clashes = Clash::among(brokers.map(|(id, address)| (BrokerId(id), address.to_owned())));
        let told = clashes.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(told, ["brokers 1, 3 all advertise localhost:9092"]);
    }
}
