//! Deletes topics, and warns about those in which brokers and the schema registry keep their state.

use std::{convert::Infallible, fmt};

use client::Admin;
use metadata::topic_name::{CONSUMER_OFFSETS, REMOTE_LOG_METADATA, SHARE_GROUP_STATE, TRANSACTION_STATE};
use tools_common::{Batch, Change, Error, Fingerprint, Plan, Progress, TopicIds, Value};

use super::TopicListing;
use crate::deletion::{DeletePlan, Deletion};

/// What happens without the records of `_schemas`.
pub const SCHEMAS_LOST: &str = "the registry loses schemas and their IDs. Consumers can no longer decode \
    records that use those IDs, and new schemas may reuse them";

/// A topic that the cluster itself needs. Its text says what is lost with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InternalTopic {
    ConsumerOffsets,
    TransactionState,
    ShareGroupState,
    RemoteLogMetadata,
    Schemas,
}

impl InternalTopic {
    const ALL: [Self; 5] =
        [Self::ConsumerOffsets, Self::TransactionState, Self::ShareGroupState, Self::RemoteLogMetadata, Self::Schemas];

    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::ConsumerOffsets => CONSUMER_OFFSETS,
            Self::TransactionState => TRANSACTION_STATE,
            Self::ShareGroupState => SHARE_GROUP_STATE,
            Self::RemoteLogMetadata => REMOTE_LOG_METADATA,
            Self::Schemas => registry::TOPIC,
        }
    }
}

impl fmt::Display for InternalTopic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.name();
        let lost = match self {
            Self::ConsumerOffsets => "all groups and their offsets",
            Self::TransactionState => "the state of all transactions, leaving open ones hanging",
            Self::ShareGroupState => "the offsets of all share groups",
            Self::RemoteLogMetadata => "the metadata of all remote segments",
            Self::Schemas => {
                return write!(f, "{name} belongs to the schema registry; if it is deleted, {SCHEMAS_LOST}");
            }
        };
        write!(f, "{name} is an internal topic; if it is deleted, the cluster loses {lost}")
    }
}

#[derive(Debug)]
pub struct DeleteTopicsPlan {
    names: Vec<String>,
    if_exists: bool,
    ids: TopicIds,
}

impl DeleteTopicsPlan {
    /// With `if_exists`, a missing topic is no error.
    #[must_use]
    pub fn new(names: Vec<String>, if_exists: bool) -> Self {
        Self { names, if_exists, ids: TopicIds::default() }
    }

    /// Deletes exactly the listed topics. The plan is stale once one of them is recreated.
    #[must_use]
    pub fn of_listed(topics: &[TopicListing], if_exists: bool) -> Self {
        let topics = || topics.iter().map(|listing| &listing.topic);
        Self { names: topics().map(|topic| topic.name.clone()).collect(), if_exists, ids: TopicIds::of(topics()) }
    }

    /// Reads the topic IDs before a person reviews the plan. It is stale once a topic is recreated.
    pub async fn record_baseline(&mut self, admin: &Admin) -> Result<(), Error> {
        self.ids = TopicIds::read(admin, self.names.iter().map(String::as_str)).await?;
        Ok(())
    }
}

impl Plan for DeleteTopicsPlan {
    type Warning = InternalTopic;
    type Event = Infallible;
    type Outcome = Batch<Deletion>;

    fn changes(&self) -> Vec<Change> {
        self.names.iter().map(|name| Change::new(name, Value::State("exists"), Value::State("deleted"))).collect()
    }

    fn warnings(&self) -> Vec<InternalTopic> {
        self.names.iter().filter_map(|name| InternalTopic::named(name)).collect()
    }

    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&(&self.names, &self.ids))
    }

    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<Batch<Deletion>, Error> {
        self.ids.verify(admin).await?;
        let names = self.names.iter().map(String::as_str).collect::<Vec<_>>();
        Ok(DeletePlan::Topics { names: &names, if_exists: self.if_exists }.apply(admin).await)
    }
}
