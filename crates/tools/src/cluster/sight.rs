//! Finds out whether ACLs hide topics or transactions. Brokers leave these out of their lists without a word.

use client::{
    Admin,
    admin::{AdminError, Refusal},
    cluster::{ClusterError, Node, Topic},
};
use metadata::topic_name::TRANSACTION_STATE;
use protocol::{ErrorCode, messages::describe_transactions::DescribeTransactionsRequest, sorted::SortedSet};

use super::Brokers;
use crate::human;

/// Checks that we see all topics. A hidden one is missing in the metadata, but not in the log directories.
pub(super) async fn of_topics(admin: &Admin, topics: &[Topic], brokers: &Brokers) -> Result<(), AdminError> {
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
            let message = format!("this user may not see {}", human::counted(hidden as i64, "topic"));
            Err(Refusal { code, message }.into())
        }
    }
}

/// Checks that we see all transactions, if the cluster has any.
pub(super) async fn of_transactions(admin: &Admin, topics: &[Topic]) -> Result<(), AdminError> {
    if !topics.iter().any(|topic| topic.name == TRANSACTION_STATE) {
        return Ok(());
    }
    // A broker checks the right before it looks for the id, so any broker will do.
    let request = DescribeTransactionsRequest { transactional_ids: vec!["milena-cluster-describe".into()] };
    let answer = admin.cluster().call(Node::Any, &request).await?;
    let response = answer.read::<DescribeTransactionsRequest<'_>>().map_err(ClusterError::from)?;
    let code = ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
    match response.transaction_states.iter().any(|one| one.error_code == code) {
        true => Err(Refusal { code, message: "this user may not see all transactional ids".to_owned() }.into()),
        false => Ok(()),
    }
}
