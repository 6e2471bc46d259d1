//! Topics that get more partitions, or are deleted and created again, while a member reads them.
//!
//! A member may learn of that from a fetch, from a rebalance or from a new assignment, and may have no partition of the
//! topic at that time. So it keeps the ids of all its topics, whatever it is assigned.

use super::*;
use crate::cluster::Topic;

#[derive(Debug, Default)]
pub(super) struct Recreated {
    /// The last id of each topic.
    ids: SortedMap<String, Uuid>,
    /// The topics that were created again. All their records are newer than the member, so it must skip none.
    topics: SortedSet<String>,
    /// Those of them that the caller does not know about yet.
    pub(super) unreported: Vec<String>,
    /// How many partitions each topic had at the first look, and at the last.
    counts: SortedMap<String, [usize; 2]>,
    /// Whether a classic group has to assign its partitions again.
    pub(super) needs_rebalance: bool,
}

impl Recreated {
    /// Whether all records of a partition are newer than the member.
    pub(super) fn is_new(&self, TopicPartition { topic, partition }: &TopicPartition) -> bool {
        self.topics.contains(topic) || self.counts.get(topic).is_some_and(|[first, _]| *partition as usize >= *first)
    }

    /// The user data of a subscription. A member that is not the leader starts a rebalance only if that has changed.
    pub(super) fn user_data(&self) -> Option<Vec<u8>> {
        let ids = self.topics.iter().filter_map(|topic| self.ids.get(topic));
        Some(ids.flat_map(|id| id.to_string().into_bytes()).collect::<Vec<_>>()).filter(|bytes| !bytes.is_empty())
    }
}

impl GroupConsumer {
    /// Asks for the ids of its topics, and handles those that have changed.
    pub(super) async fn look_at_topics(&mut self) -> Result<(), ClusterError> {
        let names: Vec<&str> = self.options.topics.iter().map(String::as_str).collect();
        let metadata = self.cluster.metadata(Some(&names), false).await?;
        self.compare_ids(&metadata.topics);
        Ok(())
    }

    pub(super) fn compare_ids(&mut self, topics: &[Topic]) {
        for topic in topics {
            if topic.error.is_none() {
                let count = topic.partitions.len();
                let [_, last] = self.recreated.counts.entry(topic.name.clone()).or_insert([count; 2]);
                let has_grown = std::mem::replace(last, count) < count;
                self.recreated.needs_rebalance |= has_grown && self.options.protocol == GroupProtocol::Classic;
            }
            match self.recreated.ids.get(&topic.name) {
                Some(_) if topic.error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                    // A commit for it would fail.
                    self.processed.retain(|partition, _| partition.topic != topic.name);
                }
                _ if topic.id == Uuid::ZERO => {}
                Some(known) if *known != topic.id => self.start_again(&topic.name, Some(topic.id)),
                _ => _ = self.recreated.ids.insert(topic.name.clone(), topic.id),
            }
        }
    }

    /// Gives up the partitions of a deleted topic. The group then assigns those of its successor, which has this id.
    pub(super) fn start_again(&mut self, topic: &str, id: Option<Uuid>) {
        self.processed.retain(|partition, _| partition.topic != topic);
        self.committed.retain(|partition, _| partition.topic != topic);
        self.unstable.retain(|partition| partition.topic != topic);
        self.consumer.start_again(topic, []);
        self.recreated.ids.remove(topic);
        self.recreated.ids.extend(id.map(|id| (topic.to_owned(), id)));
        self.recreated.topics.insert(topic.to_owned());
        self.recreated.unreported.push(topic.to_owned());
        match self.options.protocol {
            GroupProtocol::Classic => self.recreated.needs_rebalance = true,
            GroupProtocol::Consumer => self.report_partitions(),
        }
    }
}
