//! Finds out whether ACLs can hide topics, groups or transactions. Brokers do not say who is a super user.

use client::{
    Admin,
    admin::{AclEntry, AdminError, Refusal, is_disabled},
    cluster::{ClusterError, Node},
};
use protocol::{ErrorCode, messages::describe_transactions::DescribeTransactionsRequest, sorted::SortedSet};

use crate::failure::is_denied;

/// Kafka's codes in an ACL.
const TOPIC: i8 = 2;
const TRANSACTIONAL_ID: i8 = 5;
const PREFIXED: i8 = 4;

/// A name that no ACL is likely to have.
const ANY_OTHER: &str = "milena-any-other-topic";

/// Whether lists of topics, and the offsets of groups, may lack topics.
pub async fn may_hide_topics(admin: &Admin) -> bool {
    acls_hide_topics(admin).await.unwrap_or(true)
}

/// The same for a caller that advises more permissions, which would not help if a request has failed.
pub async fn acls_hide_topics(admin: &Admin) -> Result<bool, AdminError> {
    let names = match examples(admin, TOPIC).await {
        Ok(names) => names,
        Err(error) if is_without_acls(&error) => return Ok(false),
        Err(error) if is_denied(&error) => return Ok(true),
        Err(error) => return Err(error),
    };
    let topics = admin.topics(Some(&names.iter().map(String::as_str).collect::<Vec<_>>())).await?;
    Ok(topics.iter().any(|topic| topic.error == ErrorCode::TOPIC_AUTHORIZATION_FAILED))
}

/// Whether the list of groups may lack some. The right to read ACLs is also the right to list all groups.
pub async fn may_hide_groups(admin: &Admin) -> bool {
    // Only the refusal matters, so this asks for few ACLs.
    admin.acls(Some("User:ANONYMOUS")).await.is_err_and(|error| !is_without_acls(&error))
}

/// Whether lists of transactional ids may lack some.
pub async fn may_hide_transactions(admin: &Admin) -> bool {
    match examples(admin, TRANSACTIONAL_ID).await {
        Ok(ids) => check_ids(admin, &ids).await.is_err(),
        Err(error) => !is_without_acls(&error),
    }
}

/// Fails if ACLs are known to hide transactional ids. An ACL that denies one shows only to a user who may read ACLs.
pub async fn check_transactions(admin: &Admin) -> Result<(), AdminError> {
    match examples(admin, TRANSACTIONAL_ID).await {
        Ok(ids) => check_ids(admin, &ids).await,
        Err(error) if is_without_acls(&error) => Ok(()),
        Err(_) => check_ids(admin, &[ANY_OTHER.to_owned()].into_iter().collect()).await,
    }
}

async fn check_ids(admin: &Admin, ids: &SortedSet<String>) -> Result<(), AdminError> {
    let request = DescribeTransactionsRequest { transactional_ids: ids.iter().map(|id| id.as_str().into()).collect() };
    let answer = admin.cluster().call(Node::Any, &request).await?;
    let response = answer.read::<DescribeTransactionsRequest<'_>>().map_err(ClusterError::from)?;
    let code = ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
    match response.transaction_states.iter().any(|one| one.error_code == code) {
        true => {
            Err(Refusal { code, message: "this user is not authorized to see all transactional IDs".to_owned() }.into())
        }
        false => Ok(()),
    }
}

/// Each resource of a type has the same ACLs as one of these names. Any broker can be asked about them, because it
/// checks the right before it looks for the resource.
async fn examples(admin: &Admin, resource_type: i8) -> Result<SortedSet<String>, AdminError> {
    let acls = admin.acls(None).await?;
    let example = |acl: &AclEntry| match acl.pattern_type {
        PREFIXED => format!("{}{ANY_OTHER}", acl.resource_name),
        _ => acl.resource_name.clone(),
    };
    let named = acls.iter().filter(|acl| acl.resource_type == resource_type && acl.resource_name != "*").map(example);
    Ok(named.chain([ANY_OTHER.to_owned()]).collect())
}

fn is_without_acls(error: &AdminError) -> bool {
    matches!(error, AdminError::Refused(refusal) if is_disabled(refusal))
}
