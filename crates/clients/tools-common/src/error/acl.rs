//! The ACLs that an operation requires. A broker reports only the first one that is missing, and not always the useful
//! one: a producer without any ACL is "not authorized for the cluster".

use client::admin::{ConfigResource, ResourceType};
use metadata::authorizer::ANY;
use protocol::ErrorCode;

use super::{Error, Operation, Resource};

/// What one `milena acl add` grants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RequiredAcl {
    Operation(Operation, Resource),
    Producer {
        topic: String,
        transactional_id: Option<String>,
    },
    /// `topic` is `None` if the topics are unknown.
    Consumer {
        topic: Option<String>,
        group: Option<String>,
    },
}

impl RequiredAcl {
    /// How many topics a hint lists that the user has not named. For more, it shows a placeholder.
    pub const TOPICS_MAX: usize = 10;

    #[must_use]
    pub fn cluster(operation: Operation) -> Self {
        Self::Operation(operation, Resource::Cluster)
    }

    #[must_use]
    pub fn topic(operation: Operation, name: &str) -> Self {
        Self::Operation(operation, Resource::topic(name))
    }

    #[must_use]
    pub fn group(operation: Operation, id: &str) -> Self {
        Self::Operation(operation, Resource::group(id))
    }

    #[must_use]
    pub fn transactional_id(operation: Operation, id: &str) -> Self {
        Self::Operation(operation, Resource::transactional_id(id))
    }

    /// For these topics, or for all if there are none.
    #[must_use]
    pub fn topics(operation: Operation, names: &[&str]) -> Vec<Self> {
        or_all(names).iter().map(|name| Self::topic(operation, name)).collect()
    }

    #[must_use]
    pub fn groups(operation: Operation, ids: &[&str]) -> Vec<Self> {
        or_all(ids).iter().map(|id| Self::group(operation, id)).collect()
    }

    #[must_use]
    pub fn transactional_ids(operation: Operation, ids: &[&str]) -> Vec<Self> {
        or_all(ids).iter().map(|id| Self::transactional_id(operation, id)).collect()
    }

    #[must_use]
    pub fn producer(topic: &str, transactional_id: Option<&str>) -> Vec<Self> {
        vec![Self::Producer { topic: topic.to_owned(), transactional_id: transactional_id.map(str::to_owned) }]
    }

    /// Without topics, the hint shows a placeholder: nobody should be told to grant reading all of them.
    #[must_use]
    pub fn consumer(topics: &[&str], group: Option<&str>) -> Vec<Self> {
        let of =
            |topic: Option<&str>| Self::Consumer { topic: topic.map(str::to_owned), group: group.map(str::to_owned) };
        if topics.is_empty() { vec![of(None)] } else { topics.iter().map(|topic| of(Some(topic))).collect() }
    }

    #[must_use]
    pub fn configs(operation: Operation, resource: &ConfigResource) -> Vec<Self> {
        vec![match resource.kind {
            ResourceType::Topic => Self::topic(operation, &resource.name),
            ResourceType::Group => Self::group(operation, &resource.name),
            _ => Self::cluster(operation),
        }]
    }

    /// To move replicas, and to set the throttles for that.
    #[must_use]
    pub fn reassignment() -> Vec<Self> {
        vec![
            Self::cluster(Operation::Alter),
            Self::cluster(Operation::AlterConfigs),
            Self::topic(Operation::Describe, ANY),
            Self::topic(Operation::AlterConfigs, ANY),
        ]
    }
}

fn or_all<'a>(names: &'a [&'a str]) -> &'a [&'a str] {
    if names.is_empty() { &[ANY] } else { names }
}

impl Error {
    /// The ACLs that the operation has named. One that names none only describes its resource.
    pub(crate) fn required_acls(&self) -> Vec<RequiredAcl> {
        if !self.0.acls.is_empty() {
            return self.0.acls.clone();
        }
        let resource = match (self.code(), self.resource()) {
            (Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED), Some(named @ Resource::Topic(_)))
            | (Some(ErrorCode::GROUP_AUTHORIZATION_FAILED), Some(named @ Resource::Group(_)))
            | (Some(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED), Some(named @ Resource::TransactionalId(_))) => {
                named.clone()
            }
            (Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED), _) => Resource::topic(ANY),
            (Some(ErrorCode::GROUP_AUTHORIZATION_FAILED), _) => Resource::group(ANY),
            (Some(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED), _) => Resource::transactional_id(ANY),
            _ => Resource::Cluster,
        };
        vec![RequiredAcl::Operation(Operation::Describe, resource)]
    }
}
