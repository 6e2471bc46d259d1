//! Finds out whether ACLs can hide topics or groups from this user. Brokers do not say who is a super user.

use client::{
    Admin,
    admin::{AclEntry, AdminError, is_disabled},
};
use protocol::{ErrorCode, sorted::SortedSet};

/// Kafka's codes in an ACL.
const TOPIC: i8 = 2;
const PREFIXED: i8 = 4;

/// A name that no ACL is likely to have.
const ANY_OTHER: &str = "milena-any-other-topic";

/// Whether lists of topics, and the offsets of groups, may lack topics.
pub async fn may_hide_topics(admin: &Admin) -> bool {
    let acls = match admin.acls(None).await {
        Ok(acls) => acls,
        Err(error) => return !is_without_acls(&error),
    };
    // Each topic has the same ACLs as one of these names. A broker checks the right before it looks for the topic.
    let example = |acl: &AclEntry| match acl.pattern_type {
        PREFIXED => format!("{}{ANY_OTHER}", acl.resource_name),
        _ => acl.resource_name.clone(),
    };
    let named = acls.iter().filter(|acl| acl.resource_type == TOPIC && acl.resource_name != "*").map(example);
    let names = named.chain([ANY_OTHER.to_owned()]).collect::<SortedSet<_>>();
    match admin.topics(Some(&names.iter().map(String::as_str).collect::<Vec<_>>())).await {
        Ok(topics) => topics.iter().any(|topic| topic.error == ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        Err(_) => true,
    }
}

/// Whether the list of groups may lack some. The right to read ACLs is also the right to list all groups.
pub async fn may_hide_groups(admin: &Admin) -> bool {
    // Only the refusal matters, so this asks for few ACLs.
    admin.acls(Some("User:ANONYMOUS")).await.is_err_and(|error| !is_without_acls(&error))
}

fn is_without_acls(error: &AdminError) -> bool {
    matches!(error, AdminError::Refused(refusal) if is_disabled(refusal))
}
