//! Lets a group forget a topic that it no longer reads, so that its lag there ends.

use client::Admin;
use protocol::types::Offset;
use serde_json::{Value, json};

use super::{is_share, positions};
use crate::{
    ToJson,
    error::{OperationError, about},
};

/// The offsets to delete.
#[derive(Debug)]
pub struct DeleteOffsetsPlan {
    pub group: String,
    pub topic: String,
    /// By partition.
    pub offsets: Vec<(i32, Offset)>,
    pub is_applied: bool,
    is_share: bool,
}

impl DeleteOffsetsPlan {
    /// Finds the offsets in these partitions, or in all.
    pub async fn new(admin: &Admin, group: &str, topic: &str, partitions: &[i32]) -> Result<Self, OperationError> {
        let rejected = |why: &str| Err(OperationError::Rejected(format!("group '{group}' {why}")));
        let described = admin.describe_group(group).await.map_err(about("group", group))?;
        let is_share = is_share(&described);
        if is_share && !partitions.is_empty() {
            return rejected("is a share group, which can forget only whole topics");
        }
        if described.members.iter().any(|member| member.assignment.iter().any(|name| name.topic == topic)) {
            return rejected(&format!("has members that read '{topic}'; stop them first"));
        }
        let all = positions(admin, group, is_share).await.map_err(about("group", group))?;
        let offsets = all.iter().filter(|(name, _)| name.topic == topic);
        let mut offsets = offsets.map(|(name, position)| (name.partition, position.offset)).collect::<Vec<_>>();
        if offsets.is_empty() {
            return rejected(&format!(
                "has no offsets in '{topic}'; `milena group describe` shows those of all groups"
            ));
        }
        if let Some(absent) = partitions.iter().find(|wanted| !offsets.iter().any(|(index, _)| index == *wanted)) {
            return rejected(&format!("has no offset in {topic}-{absent}"));
        }
        offsets.retain(|(index, _)| partitions.is_empty() || partitions.contains(index));
        Ok(Self { group: group.to_owned(), topic: topic.to_owned(), offsets, is_applied: false, is_share })
    }

    /// Deletes them. The coordinator refuses that while a member reads the topic.
    pub async fn apply(&mut self, admin: &Admin) -> Result<(), OperationError> {
        let partitions = self.offsets.iter().map(|(index, _)| *index).collect::<Vec<_>>();
        self.is_applied = true;
        let deleted = match self.is_share {
            true => admin.delete_share_offsets(&self.group, &self.topic).await,
            false => admin.delete_offsets(&self.group, &self.topic, &partitions).await,
        };
        deleted.map_err(about("group", &self.group))?;
        Ok(())
    }
}

impl ToJson for DeleteOffsetsPlan {
    fn to_json(&self) -> Value {
        let offsets = self.offsets.iter();
        let offsets =
            offsets.map(|(index, offset)| json!({ "topic": self.topic, "partition": index, "old_offset": offset.0 }));
        json!({ "group": self.group, "executed": self.is_applied, "offsets": offsets.collect::<Value>() })
    }
}
