//! Lists and describes groups, and moves their offsets, as Kafka's `ConsumerGroupCommand` and `ShareGroupCommand` do.
//! [`crate::deletion`] deletes them.

use client::{
    Admin,
    admin::{AdminError, GroupDescription, GroupListing, GroupPosition},
};
use health::{Total, total_lags};
use metadata::topic_name::CONSUMER_OFFSETS;
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};
use serde_json::{Value, json};
use tools_common::{ToJson, may_hide_groups, may_hide_topics};

use crate::topic;

pub mod delete_offsets;
mod describe;
mod guard;
pub mod offsets_file;
mod report;
pub mod reset_offsets;
mod standalone;

pub use health::{
    beyond_end::BeyondEnd,
    group_progress::{Activity, LogOffsets, Progress},
};

pub use describe::{describe, describe_briefly, describe_one_of_many};
pub use guard::GroupGuard;
pub use report::{DeadLetterTopic, GroupReport, PartitionReport};
pub use standalone::StandaloneConsumer;

/// The groups that have a coordinator, by id.
#[derive(Debug)]
pub struct GroupList {
    pub items: Vec<GroupListing>,
    /// How many partitions of the topic of offsets have no leader. Their groups are missing.
    pub leaderless: usize,
    /// Whether ACLs may have left some out.
    pub may_hide: bool,
    /// The coordinators that did not answer. Their groups are missing.
    pub unanswered: Vec<(BrokerId, AdminError)>,
    /// Whether the lags may omit topics, because coordinators silently omit the offsets in unauthorized ones.
    pub may_hide_topics: bool,
    /// `None` before [`Self::measure_lag`].
    lags: Option<SortedMap<String, Option<Total>>>,
}

impl GroupList {
    /// Looks up the lag of the groups. The number of requests depends on the brokers, with one batch per 1,000 groups.
    pub async fn measure_lag(&mut self, admin: &Admin) -> Result<(), AdminError> {
        if self.items.is_empty() {
            return Ok(());
        }
        let silent = self.unanswered.iter().map(|(id, _)| *id).collect::<Vec<_>>();
        let (lags, may_hide_topics) = tokio::join!(total_lags(admin, &silent), may_hide_topics(admin));
        self.lags = Some(lags?);
        self.may_hide_topics = may_hide_topics;
        Ok(())
    }

    /// A group's lag in the visible topics; `None` if it has neither offsets nor assigned partitions in them.
    #[must_use]
    pub fn lag(&self, id: &str) -> Option<Total> {
        self.lags.as_ref().and_then(|lags| lags.get(id).copied()).unwrap_or(Some(Total::UNKNOWN))
    }

    #[must_use]
    pub fn may_be_incomplete(&self) -> bool {
        self.leaderless > 0 || self.may_hide || !self.unanswered.is_empty()
    }
}

/// All groups, as far as they are known. It fails if a coordinator does not answer.
pub async fn list(admin: &Admin) -> Result<GroupList, AdminError> {
    with_gaps(admin, admin.list_groups().await?, Vec::new()).await
}

/// The same once the pending offset commits are replicated, since the first one creates its group.
pub(crate) async fn list_stable(admin: &Admin) -> Result<GroupList, AdminError> {
    with_gaps(admin, admin.list_stable_groups().await?, Vec::new()).await
}

/// The groups of the coordinators that answer.
pub async fn list_reachable(admin: &Admin) -> Result<GroupList, AdminError> {
    let mut unanswered = Vec::new();
    let note = |id, error| {
        unanswered.push((id, error));
        Ok(())
    };
    let items = admin.list_groups_or(note).await?;
    with_gaps(admin, items, unanswered).await
}

/// Adds the other reasons why groups may be missing.
async fn with_gaps(
    admin: &Admin,
    items: Vec<GroupListing>,
    unanswered: Vec<(BrokerId, AdminError)>,
) -> Result<GroupList, AdminError> {
    let may_hide = may_hide_groups(admin).await;
    let leaderless = topic::leaderless_partitions(admin, CONSUMER_OFFSETS).await?;
    Ok(GroupList { items, leaderless, may_hide, unanswered, may_hide_topics: false, lags: None })
}

impl ToJson for GroupList {
    fn to_json(&self) -> Value {
        let groups = self.items.iter().map(|group| {
            let mut object = group.to_json();
            if self.lags.is_some() {
                let lag = self.lag(&group.id).and_then(Total::exact);
                object["lag"] = lag.filter(|_| !self.may_hide_topics).into();
                if self.may_hide_topics {
                    object["visible_lag"] = lag.into();
                }
            }
            object
        });
        json!({
            "groups": groups.collect::<Value>(),
            "may_be_incomplete": self.may_be_incomplete(),
            "unanswered_brokers": self.unanswered.iter().map(|(id, _)| id.0).collect::<Value>(),
        })
    }
}

/// Whether there is a group with this id. Coordinators describe an unknown group as if it were dead.
pub async fn exists(admin: &Admin, id: &str) -> Result<bool, AdminError> {
    Ok(admin.list_groups().await?.iter().any(|group| group.id == id))
}

fn is_share(group: &GroupDescription) -> bool {
    group.protocol_type == "share"
}

/// A group's offsets, and whether a consumer that is not a member commits them.
async fn positions(
    admin: &Admin,
    id: &str,
    is_share: bool,
) -> Result<(SortedMap<TopicPartition, GroupPosition>, Option<StandaloneConsumer>), AdminError> {
    let offsets = admin.group_offsets(id, is_share).await?;
    let standalone = StandaloneConsumer::of(&offsets);
    Ok((offsets.positions.into_iter().collect(), standalone))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_in_visible_topics_is_not_reported_as_the_total() {
        let group =
            GroupListing { id: "g".into(), state: String::new(), kind: String::new(), protocol_type: String::new() };
        let lags = Some([("g".to_owned(), Total::of([Some(0)]))].into_iter().collect());
        let (items, unanswered) = (vec![group], Vec::new());
        let list = GroupList { items, leaderless: 0, may_hide: true, unanswered, may_hide_topics: true, lags };
        let json = list.to_json();
        assert_eq!((&json["groups"][0]["lag"], &json["groups"][0]["visible_lag"]), (&Value::Null, &json!(0)));
    }
}
