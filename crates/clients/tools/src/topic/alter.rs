//! Changes the configs of a topic, and adds partitions.

use std::convert::Infallible;

use client::{
    Admin,
    admin::{AdminError, ConfigChange, ConfigResource, ResourceType},
};
use metadata::topic_name::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use protocol::{ErrorCode, sorted::SortedSet};
use serde_json::{Value, json};
use tools_common::{
    Change, Error, Fingerprint, Operation, Plan, Progress, RequiredAcl, Resource, ResultExt as _, ToJson,
    Value as PlanValue, human, stale,
};

use super::{TopicGuard, select_one};
use crate::{
    config,
    retention::{RetentionPlan, RetentionWarning},
};

/// A change of a topic that has passed the guards.
pub struct AlterPlan {
    name: String,
    partitions: Option<i32>,
    /// The requested number of partitions instead of `partitions`, if the topic already has it.
    kept_partitions: Option<i32>,
    /// Part of the baseline, if the count is to change.
    old_partitions: Option<usize>,
    configs: config::AlterPlan,
    acls: Vec<RequiredAcl>,
}

/// A topic that was changed, or could be.
#[derive(Debug)]
pub struct Altered {
    /// The new number of partitions.
    pub partitions: Option<i32>,
    /// The requested number of partitions instead of `partitions`, if the topic already had it.
    kept_partitions: Option<i32>,
    pub configs: config::Altered,
}

impl AlterPlan {
    pub async fn new(
        admin: &Admin,
        name: &str,
        partitions: Option<i32>,
        changes: Vec<ConfigChange>,
    ) -> Result<Self, Error> {
        let operations = [partitions.map(|_| Operation::Alter), changes.first().map(|_| Operation::AlterConfigs)];
        let acls = operations.into_iter().flatten().map(|it| RequiredAcl::topic(it, name)).collect::<Vec<_>>();
        let is_increase = match partitions {
            Some(count) => {
                check_partitions(admin, name, count).await.about(Resource::topic(name)).requires(acls.clone())?
            }
            None => false,
        };
        let (partitions, kept_partitions) = if is_increase { (partitions, None) } else { (None, partitions) };
        let resource = ConfigResource { kind: ResourceType::Topic, name: name.to_owned() };
        let configs = config::AlterPlan::unvalidated(admin, resource, changes).await;
        Ok(Self { name: name.to_owned(), partitions, kept_partitions, old_partitions: None, configs, acls })
    }

    /// `None` if the retention policy does not become stricter.
    #[must_use]
    pub fn retention(&self) -> Option<&RetentionPlan> {
        self.configs.retention()
    }

    /// See [`config::AlterPlan::record_baseline`].
    pub async fn record_baseline(&mut self, admin: &Admin) {
        self.configs.record_baseline(admin).await;
        if self.partitions.is_some() {
            self.old_partitions = select_one(admin, &self.name, &[]).await.ok().map(|topic| topic.partitions.len());
        }
    }

    /// Lets the cluster validate the change without applying it.
    pub async fn dry_run(&self, admin: &Admin) -> Result<Altered, Error> {
        self.send(admin, true).await.requires(self.acls.clone())
    }

    async fn send(&self, admin: &Admin, dry_run: bool) -> Result<Altered, Error> {
        let name = &self.name;
        let configs = self.configs.send(admin, dry_run).await?;
        if let Some(count) = self.partitions {
            let added = admin.create_partitions(name, count, dry_run).await;
            let done = if dry_run || configs.changes.is_empty() {
                ""
            } else {
                ": changed its configs, but not its partitions"
            };
            added.map_err(|error| Error::request(format!("topic '{name}'{done}"), error))?;
        }
        Ok(Altered { partitions: self.partitions, kept_partitions: self.kept_partitions, configs })
    }

    /// See [`config::AlterPlan::verify`].
    pub async fn verify(&self, admin: &Admin) -> Result<(), Error> {
        let name = &self.name;
        if let Some(old) = self.old_partitions
            && select_one(admin, name, &[]).await?.partitions.len() != old
        {
            return Err(stale(format!("the partition count of topic '{name}'")));
        }
        self.configs.verify(admin).await
    }
}

impl Plan for AlterPlan {
    type Warning = RetentionWarning;
    type Event = Infallible;
    type Outcome = Altered;

    fn changes(&self) -> Vec<Change> {
        let old = self.old_partitions.map_or(PlanValue::Unknown, |count| PlanValue::Count(count as i64));
        let partitions = self.partitions.map(|count| Change::new("partitions", old, PlanValue::Count(count.into())));
        partitions.into_iter().chain(self.configs.changes()).collect()
    }

    fn warnings(&self) -> Vec<RetentionWarning> {
        self.configs.warnings()
    }

    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&(self.old_partitions, self.partitions, self.configs.fingerprint()))
    }

    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<Altered, Error> {
        self.send(admin, false).await.requires(self.acls)
    }
}

/// Returns `false` if the topic already has this many partitions.
///
/// Runs before any config changes: a rejected partition count must not leave half of the change applied.
async fn check_partitions(admin: &Admin, name: &str, count: i32) -> Result<bool, Error> {
    let validation = admin.create_partitions(name, count, true).await;
    // A lower count gets the same error code, so only the message, which is Apache Kafka's, tells them apart. A
    // broker's metadata would not do: it may lag behind the previous command of a script.
    if let Err(AdminError::Refused(refusal)) = &validation
        && refusal.code == ErrorCode::INVALID_PARTITIONS
        && refusal.message.contains(&format!("already has {count} partition"))
    {
        return Ok(false);
    }
    if let Some((state, users)) = coordinator_state(admin, name).await? {
        return Err(TopicGuard::RepartitionsCoordinator { state, users }.into());
    }
    validation?;
    Ok(true)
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
            (admin.list_transactions(&[], &SortedSet::new()).await?.len(), "transactional ID", "transactions")
        }
        _ => return Ok(None),
    };
    Ok((count > 0).then(|| (state, human::counted(count as i64, noun))))
}

impl Altered {
    /// What has changed, as lines of text.
    #[must_use]
    pub fn summary(&self) -> Vec<String> {
        let (name, counted) = (&self.configs.resource.name, |count: i32| human::counted(i64::from(count), "partition"));
        let mut lines = Vec::new();
        lines.extend(self.kept_partitions.map(|count| format!("{name} already has {}", counted(count))));
        if self.has_changes() {
            lines.extend(self.configs.summary_of(name, self.partitions.map(counted)));
        }
        lines
    }

    fn has_changes(&self) -> bool {
        self.partitions.is_some() || !self.configs.changes.is_empty()
    }
}

impl ToJson for Altered {
    fn to_json(&self) -> Value {
        let (configs, partitions) = (&self.configs, self.partitions.or(self.kept_partitions));
        let changed = self.has_changes() && !configs.dry_run;
        let json = json!({ "name": configs.resource.name, "changed": changed, "partitions": partitions });
        configs.with_retention(json)
    }
}
