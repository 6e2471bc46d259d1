//! Lists, describes, creates and changes topics, as Kafka's `TopicCommand` does. [`crate::deletion`] deletes them.

use client::{Admin, admin::AdminError, cluster::Topic};
use serde_json::{Value, json};

use crate::{List, ToJson, cluster::Brokers};

mod alter;
mod create;
mod describe;

pub use alter::{AlterPlan, Altered};
pub use create::{CreatePlan, Creation, Outcome};
pub use describe::{PartitionDescription, TopicDescription, describe, describe_briefly};

/// A topic in a list, with the numbers of its partitions that have a problem.
#[derive(Debug)]
pub struct TopicListing {
    pub topic: Topic,
    pub leaderless: usize,
    pub under_replicated: usize,
}

/// All topics; Kafka's own ones only with `internal`.
pub async fn list(admin: &Admin, internal: bool) -> Result<List<TopicListing>, AdminError> {
    let mut topics = admin.topics(None).await?;
    topics.retain(|topic| internal || !topic.internal);
    let mut brokers = Brokers::default();
    if topics.iter().any(|topic| under_replicated(topic, &brokers) > 0) {
        brokers.look_for_moves(admin).await;
    }
    let listing = |topic: Topic| TopicListing {
        leaderless: leaderless(&topic),
        under_replicated: under_replicated(&topic, &brokers),
        topic,
    };
    Ok(List::new("topics", topics.into_iter().map(listing).collect()))
}

/// How many partitions of a topic have no leader. If coordinators keep their state in it, a list of groups or
/// transactions lacks those of these partitions.
pub async fn leaderless_partitions(admin: &Admin, name: &str) -> Result<usize, AdminError> {
    Ok(admin.topics(Some(&[name])).await?.iter().map(leaderless).sum())
}

/// The most replicas that one of its partitions has.
#[must_use]
pub fn replication_factor(topic: &Topic) -> usize {
    topic.partitions.iter().map(|partition| partition.replicas.len()).max().unwrap_or(0)
}

fn leaderless(topic: &Topic) -> usize {
    topic.partitions.iter().filter(|partition| partition.leader.is_none()).count()
}

fn under_replicated(topic: &Topic, brokers: &Brokers) -> usize {
    topic.partitions.iter().filter(|partition| brokers.lacks_replicas(&topic.name, partition)).count()
}

impl ToJson for TopicListing {
    fn to_json(&self) -> Value {
        let Self { topic, leaderless, under_replicated } = self;
        json!({
            "name": topic.name,
            "id": topic.id.to_string(),
            "internal": topic.internal,
            "partitions": topic.partitions.len(),
            "replication_factor": replication_factor(topic),
            "leaderless": leaderless,
            "under_replicated": under_replicated,
        })
    }
}
