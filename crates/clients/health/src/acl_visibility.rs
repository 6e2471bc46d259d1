//! Finds out whether ACLs hide topics or transactions. Brokers silently omit these from their responses.

use client::{
    Admin,
    admin::{AdminError, ClusterNode, LogDir, Refusal},
    cluster::Topic,
    instant::now,
};
use metadata::topic_name::TRANSACTION_STATE;
use protocol::{ErrorCode, sorted::SortedSet, types::BrokerId};
use tools_common::{acls_hide_topics, check_transactions, human};

use super::Brokers;

/// Checks that we see all topics. Only ACLs can tell that for a broker that is down, and for a failed disk.
pub(crate) async fn of_topics(
    admin: &Admin,
    nodes: &[ClusterNode],
    topics: &[Topic],
    brokers: &Brokers,
) -> Result<(), AdminError> {
    of_stored_topics(admin, topics, brokers).await?;
    match nodes.iter().find(|node| !lists_all(brokers.dirs(node.id))) {
        Some(silent) if acls_hide_topics(admin).await? => Err(may_have_hidden_topics(silent.id).into()),
        _ => Ok(()),
    }
}

/// Whether the log directories that a broker has described show all its replicas.
#[must_use]
pub fn lists_all(dirs: &[LogDir]) -> bool {
    !dirs.is_empty() && dirs.iter().all(|dir| dir.error.is_none())
}

/// The refusal to judge a broker that does not list all its replicas, for a user from whom ACLs may hide topics.
#[must_use]
pub fn may_have_hidden_topics(id: BrokerId) -> Refusal {
    let message = format!("ACLs may hide topics from this user, and broker {id} did not report which topics it hosts");
    Refusal { code: ErrorCode::TOPIC_AUTHORIZATION_FAILED, message }
}

/// A hidden topic is missing in the metadata, but not in the log directories.
async fn of_stored_topics(admin: &Admin, topics: &[Topic], brokers: &Brokers) -> Result<(), AdminError> {
    let known = topics.iter().map(|topic| topic.name.as_str()).collect::<SortedSet<_>>();
    let stored = brokers.dirs.values().flatten().flat_map(|dir| &dir.replicas);
    let unknown = stored.map(|replica| replica.partition.topic.as_str()).filter(|name| !known.contains(name));
    let unknown = unknown.collect::<SortedSet<_>>().iter().copied().collect::<Vec<_>>();
    if unknown.is_empty() {
        return Ok(());
    }
    // The others have been created or deleted a moment ago.
    let code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    match admin.topics(Some(&unknown)).await?.iter().filter(|topic| topic.error == code).count() {
        0 => Ok(()),
        hidden => {
            let message = format!("this user is not authorized to see {}", human::counted(hidden as i64, "topic"));
            Err(Refusal { code, message }.into())
        }
    }
}

/// Checks that we see all transactions, if the cluster has any.
pub(crate) async fn of_transactions(admin: &Admin, topics: &[Topic]) -> Result<(), AdminError> {
    if !topics.iter().any(|topic| topic.name == TRANSACTION_STATE) {
        return Ok(());
    }
    check_transactions(admin).await
}

/// Checks that we see all topics of which a broker has replicas.
pub(crate) async fn of_broker(admin: &Admin, nodes: &[ClusterNode], id: BrokerId) -> Result<(), AdminError> {
    if nodes.iter().all(|node| node.id != id) || !acls_hide_topics(admin).await? {
        return Ok(());
    }
    let mut brokers = Brokers::of(nodes, now());
    brokers.look_at(admin, [id]).await;
    if !lists_all(brokers.dirs(id)) {
        return Err(may_have_hidden_topics(id).into());
    }
    of_stored_topics(admin, &admin.topics(None).await?, &brokers).await
}
