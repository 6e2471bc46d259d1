//! Lists and describes groups, and moves their offsets, as Kafka's `ConsumerGroupCommand` and `ShareGroupCommand` do.
//! [`crate::deletion`] deletes them.

use client::{
    Admin,
    admin::{AdminError, GroupDescription, GroupListing, GroupPosition},
};
use metadata::topic_name::CONSUMER_OFFSETS;
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};
use serde_json::{Value, json};

use crate::{
    ToJson,
    cluster::{Total, total_lags},
    hidden, topic,
};

mod beyond_end;
pub mod delete_offsets;
mod describe;
mod guard;
pub mod offsets_file;
pub(crate) mod progress;
mod report;
pub mod reset_offsets;

pub use beyond_end::BeyondEnd;
pub(crate) use beyond_end::{divergence, epoch_end};
pub use describe::{describe, describe_briefly, describe_one_of_many};
pub use guard::GroupGuard;
pub use progress::{Activity, LogOffsets, Progress};
pub use report::{GroupReport, PartitionReport};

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
        let (lags, may_hide_topics) = tokio::join!(total_lags(admin, &silent), hidden::may_hide_topics(admin));
        let mut lags = lags?;
        // Coordinators silently omit the offsets in unauthorized topics.
        if may_hide_topics {
            lags.values_mut().for_each(|lag| *lag = Some(Total { is_whole: false, ..lag.unwrap_or(Total::UNKNOWN) }));
        }
        self.lags = Some(lags);
        Ok(())
    }

    /// A group's total lag; `None` if it has neither offsets nor assigned partitions.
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
    let may_hide = hidden::may_hide_groups(admin).await;
    let leaderless = topic::leaderless_partitions(admin, CONSUMER_OFFSETS).await?;
    Ok(GroupList { items, leaderless, may_hide, unanswered, lags: None })
}

impl ToJson for GroupList {
    fn to_json(&self) -> Value {
        let groups = self.items.iter().map(|group| {
            let mut object = group.to_json();
            if self.lags.is_some() {
                object["lag"] = self.lag(&group.id).and_then(Total::exact).into();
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

impl ToJson for GroupListing {
    fn to_json(&self) -> Value {
        json!({ "group": self.id, "state": self.state, "type": self.kind, "protocol_type": self.protocol_type })
    }
}

fn is_share(group: &GroupDescription) -> bool {
    group.protocol_type == "share"
}

async fn positions(
    admin: &Admin,
    id: &str,
    is_share: bool,
) -> Result<SortedMap<TopicPartition, GroupPosition>, AdminError> {
    Ok(admin.group_offsets(id, is_share).await?.positions.into_iter().collect())
}
