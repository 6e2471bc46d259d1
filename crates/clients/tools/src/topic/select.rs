//! Finds the topics and partitions that a user has named.

use client::{
    Admin,
    cluster::{ClusterError, Topic},
};
use protocol::sorted::SortedSet;
use tools_common::Error;

use super::TopicGuard;

/// These topics, or all if there is no name, each with only these partitions, or all. It does not wait for leaders.
pub(super) async fn select(admin: &Admin, names: &[&str], partitions: &[i32]) -> Result<Vec<Topic>, Error> {
    let asked = Some(names).filter(|names| !names.is_empty());
    let mut topics = admin.repeating(async || admin.topics(asked).await).await?;
    topics.dedup_by(|a, b| a.name == b.name);
    for topic in &mut topics {
        if topic.error.is_error() {
            return Err(ClusterError::Topic { topic: topic.name.clone(), code: topic.error }.into());
        }
        if let Some(absent) = partitions.iter().find(|index| !topic.partitions.iter().any(|one| one.index == **index)) {
            return Err(TopicGuard::UnknownPartition { topic: topic.name.clone(), partition: *absent }.into());
        }
        topic.partitions.retain(|one| partitions.is_empty() || partitions.contains(&one.index));
    }
    Ok(topics)
}

/// The current metadata of a topic, with only these partitions, or all. It bypasses the cache.
pub async fn select_one(admin: &Admin, name: &str, partitions: &[i32]) -> Result<Topic, Error> {
    let found = select(admin, &[name], partitions).await?.pop();
    found.ok_or_else(|| TopicGuard::UnknownTopic(name.to_owned()).into())
}

/// Those of the topics that are known to have `remote.storage.enable=true`.
pub(super) async fn tiered_among(admin: &Admin, names: &[&str]) -> SortedSet<String> {
    let found = admin.describe_topic_configs(names, ["remote.storage.enable"]).await.unwrap_or_default();
    found.into_iter().filter(|(_, [is_on])| is_on.eq_ignore_ascii_case("true")).map(|(name, _)| name).collect()
}
