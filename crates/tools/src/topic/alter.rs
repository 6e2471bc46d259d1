//! Changes the configs of a topic, and adds partitions.

use client::{
    Admin,
    admin::{AdminError, ConfigChange, ConfigResource, ResourceType},
};
use metadata::topic_name::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use protocol::sorted::SortedSet;
use serde_json::{Value, json};

use crate::{
    ToJson, config,
    error::{OperationError, about},
    human, tiered_storage,
};

/// A change of a topic that has passed the guards.
#[derive(Debug)]
pub struct AlterPlan {
    name: String,
    partitions: Option<i32>,
    changes: Vec<ConfigChange>,
}

/// A topic that was changed, or could be.
#[derive(Debug)]
pub struct Altered {
    pub name: String,
    /// The new number of partitions.
    pub partitions: Option<i32>,
    pub changes: Vec<ConfigChange>,
    pub dry_run: bool,
    /// What its configs now mean that a user may not expect.
    pub note: Option<&'static str>,
}

impl AlterPlan {
    /// Checks that the topic can have so many partitions.
    pub async fn new(
        admin: &Admin,
        name: &str,
        partitions: Option<i32>,
        changes: Vec<ConfigChange>,
    ) -> Result<Self, OperationError> {
        if let Some(count) = partitions {
            if let Some((state, users)) = coordinator_state(admin, name).await.map_err(about("topic", name))? {
                let risk = format!("with another number of partitions, the {state} of {users} could get lost");
                return Err(OperationError::Rejected(format!("topic '{name}': it is in use: {risk}")));
            }
            // Before any config changes: a rejected partition count must not leave half of the change applied.
            admin.create_partitions(name, count, true).await.map_err(about("topic", name))?;
        }
        Ok(Self { name: name.to_owned(), partitions, changes })
    }

    /// Changes the topic, or only checks whether that is possible.
    pub async fn apply(self, admin: &Admin, dry_run: bool) -> Result<Altered, OperationError> {
        let Self { name, partitions, changes } = self;
        let mut note = None;
        if !changes.is_empty() {
            let resource = ConfigResource { kind: ResourceType::Topic, name: name.clone() };
            config::alter(admin, &resource, &changes, dry_run).await.map_err(about("topic", &name))?;
            note = tiered_storage::note_after(admin, &resource, &changes).await;
        }
        if let Some(count) = partitions {
            let added = admin.create_partitions(&name, count, dry_run).await;
            let done = if dry_run || changes.is_empty() { "" } else { ": changed its configs, but not its partitions" };
            added.map_err(|error| OperationError::request(format!("topic '{name}'{done}"), error))?;
        }
        Ok(Altered { name, partitions, changes, dry_run, note })
    }
}

/// What coordinators keep in a topic, and of whom; `None` if they keep nothing there. The number of partitions
/// determines which partition has a certain state, so with more of them they would look elsewhere and find nothing.
async fn coordinator_state(admin: &Admin, topic: &str) -> Result<Option<(&'static str, String)>, AdminError> {
    let (count, noun, state) = match topic {
        CONSUMER_OFFSETS => (admin.list_groups().await?.len(), "group", "committed offsets"),
        SHARE_GROUP_STATE => {
            let groups = admin.list_groups().await?;
            (groups.iter().filter(|group| group.kind == "Share").count(), "share group", "offsets")
        }
        TRANSACTION_STATE => {
            (admin.list_transactions(&[], &SortedSet::new()).await?.len(), "transactional id", "transactions")
        }
        _ => return Ok(None),
    };
    Ok((count > 0).then(|| (state, human::counted(count as i64, noun))))
}

impl ToJson for Altered {
    fn to_json(&self) -> Value {
        json!({ "name": self.name, "changed": !self.dry_run, "partitions": self.partitions })
    }
}
