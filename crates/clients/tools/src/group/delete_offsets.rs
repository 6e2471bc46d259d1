//! Lets a group forget a topic that it no longer reads, so that its lag there ends.

use std::convert::Infallible;

use client::Admin;
use protocol::types::{Offset, TopicPartition};
use serde_json::{Value, json};
use tools_common::{
    Change, Error, Operation, Plan, Progress, RequiredAcl, Resource, ResultExt as _, ToJson, Value as PlanValue, stale,
};

use super::{GroupGuard, StandaloneConsumer, is_share, positions};

/// The offsets to delete.
#[derive(Debug)]
pub struct DeleteOffsetsPlan {
    pub group: String,
    pub topic: String,
    /// By partition.
    pub offsets: Vec<(i32, Offset)>,
    pub is_applied: bool,
    pub standalone: Option<StandaloneConsumer>,
    is_share: bool,
}

impl DeleteOffsetsPlan {
    /// Finds the offsets in these partitions, or in all.
    pub async fn new(admin: &Admin, group: &str, topic: &str, partitions: &[i32]) -> Result<Self, Error> {
        Self::find(admin, group, topic, partitions).await.requires(acls(group, topic))
    }

    async fn find(admin: &Admin, group: &str, topic: &str, partitions: &[i32]) -> Result<Self, Error> {
        let described = admin.describe_group(group).await.about(Resource::group(group))?;
        let is_share = is_share(&described);
        if is_share && !partitions.is_empty() {
            return Err(GroupGuard::PartitionsOfShareGroup { group: group.to_owned() }.into());
        }
        if described.members.iter().any(|member| member.assignment.iter().any(|name| name.topic == topic)) {
            return Err(GroupGuard::Subscribed { group: group.to_owned(), topic: topic.to_owned() }.into());
        }
        let (all, standalone) = positions(admin, group, is_share).await.about(Resource::group(group))?;
        let offsets = all.iter().filter(|(name, _)| name.topic == topic);
        let mut offsets = offsets.map(|(name, position)| (name.partition, position.offset)).collect::<Vec<_>>();
        if offsets.is_empty() {
            return Err(GroupGuard::NoOffsetsInTopic { group: group.to_owned(), topic: topic.to_owned() }.into());
        }
        if let Some(absent) = partitions.iter().find(|wanted| !offsets.iter().any(|(index, _)| index == *wanted)) {
            let partition = TopicPartition::new(topic, *absent);
            return Err(GroupGuard::NoOffsetInPartition { group: group.to_owned(), partition }.into());
        }
        offsets.retain(|(index, _)| partitions.is_empty() || partitions.contains(index));
        Ok(Self { group: group.to_owned(), topic: topic.to_owned(), offsets, is_applied: false, standalone, is_share })
    }

    /// Fails if the group has committed since the plan was made.
    pub async fn verify(&self, admin: &Admin) -> Result<(), Error> {
        let mut now = Self::new(admin, &self.group, &self.topic, &[]).await?;
        // A share group loses the offsets of the whole topic, so a new partition matters too.
        now.offsets.retain(|(index, _)| self.is_share || self.offsets.binary_search_by_key(index, |one| one.0).is_ok());
        if (&now.offsets, now.is_share) != (&self.offsets, self.is_share) {
            return Err(stale(format!("an offset of group '{}' in topic '{}'", self.group, self.topic)));
        }
        Ok(())
    }
}

impl Plan for &mut DeleteOffsetsPlan {
    type Warning = StandaloneConsumer;
    type Event = Infallible;
    type Outcome = ();

    fn changes(&self) -> Vec<Change> {
        let change = |&(index, offset): &(i32, Offset)| {
            Change::new(TopicPartition::new(self.topic.as_str(), index), offset.into(), PlanValue::None)
        };
        self.offsets.iter().map(change).collect()
    }

    fn warnings(&self) -> Vec<StandaloneConsumer> {
        self.standalone.iter().cloned().collect()
    }

    /// The coordinator rejects this while a member subscribes to the topic.
    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<(), Error> {
        let partitions = self.offsets.iter().map(|(index, _)| *index).collect::<Vec<_>>();
        self.is_applied = true;
        let deleted = match self.is_share {
            true => admin.delete_share_offsets(&self.group, &self.topic).await,
            false => admin.delete_offsets(&self.group, &self.topic, &partitions).await,
        };
        deleted.about(Resource::group(&self.group)).requires(acls(&self.group, &self.topic))?;
        Ok(())
    }
}

fn acls(group: &str, topic: &str) -> [RequiredAcl; 2] {
    [RequiredAcl::group(Operation::Delete, group), RequiredAcl::topic(Operation::Read, topic)]
}

impl ToJson for DeleteOffsetsPlan {
    fn to_json(&self) -> Value {
        let offsets = self.offsets.iter();
        let offsets =
            offsets.map(|(index, offset)| json!({ "topic": self.topic, "partition": index, "old_offset": offset.0 }));
        json!({ "group": self.group, "executed": self.is_applied, "offsets": offsets.collect::<Value>() })
    }
}
