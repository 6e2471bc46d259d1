//! Plans and applies changes of configs.

use std::convert::Infallible;

use client::{
    Admin,
    admin::{AdminError, ConfigChange, ConfigEntry, ConfigOp, ConfigResource, ConfigSource, Refusal, ResourceType},
};
use metadata::config::{ConfigDef, def::Mode, suggestion::Suggestion, table};
use protocol::ErrorCode;
use security::secret;
use serde_json::{Value, json};
use tools_common::{Change, Error, Fingerprint, Operation, Plan, Progress, ToJson, Usage, Value as PlanValue, stale};

use super::{baseline::Baseline, explained, is_of_all_brokers, is_secret, label, min_racks};
use crate::{
    retention::{self, RetentionPlan, RetentionWarning},
    tiered_storage,
};

/// Changes of configs that have passed the guards. It has no `Debug`, because values can be secrets.
pub struct AlterPlan {
    resource: ConfigResource,
    changes: Vec<ConfigChange>,
    retention: Option<RetentionPlan>,
    baseline: Baseline,
}

/// Configs that were changed, or could be.
#[derive(Debug)]
pub struct Altered {
    pub resource: ConfigResource,
    /// Without the values that may be secrets.
    pub changes: Vec<ConfigChange>,
    pub dry_run: bool,
    /// What the configs now mean that a user may not expect.
    pub note: Option<String>,
    pub retention: Option<RetentionPlan>,
}

impl AlterPlan {
    /// Runs the guards, and estimates what a stricter retention would delete.
    pub async fn new(admin: &Admin, resource: ConfigResource, changes: Vec<ConfigChange>) -> Result<Self, Error> {
        Self::validate(&resource, &changes)?;
        Ok(Self::unvalidated(admin, resource, changes).await)
    }

    /// For `topic alter`, which leaves the validation of names and values to the brokers.
    pub(crate) async fn unvalidated(admin: &Admin, resource: ConfigResource, changes: Vec<ConfigChange>) -> Self {
        let retention = Box::pin(RetentionPlan::of_change(admin, &resource, &changes)).await;
        Self { resource, changes, retention, baseline: Baseline::default() }
    }

    /// The guards that need no cluster.
    pub fn validate(resource: &ConfigResource, changes: &[ConfigChange]) -> Result<(), Usage> {
        for ConfigChange { name, value, .. } in changes {
            if secret::may_be_in(name) {
                return Err(Usage("a config name appears to contain a key or password, so it is not shown".to_owned()));
            }
            // The broker would store the secret, or repeat it in an error. `kafka-configs` takes several configs with
            // commas between them, so people try that here.
            if table::find_broker(name).zip(value.as_deref()).is_some_and(|(def, value)| def.is_misplaced_secret(value))
            {
                return Err(Usage(format!("{name}: {}", secret::IN_A_VALUE)));
            }
        }
        // Brokers accept every name, because it may belong to a plugin, and ignore unknown ones.
        for ConfigChange { name, op, value } in changes {
            if resource.kind == ResourceType::Broker
                && *op != ConfigOp::Delete
                && let Some(meant) = misspelt_for_brokers(name, value.as_deref())
            {
                return Err(Usage(format!("unknown broker config '{name}'; did you mean {meant}?")));
            }
        }
        Ok(())
    }

    /// `None` if no retention policy becomes stricter.
    #[must_use]
    pub fn retention(&self) -> Option<&RetentionPlan> {
        self.retention.as_ref()
    }

    /// Reads the current values before a person reviews the plan. It is stale once they change.
    pub async fn record_baseline(&mut self, admin: &Admin) {
        let mut names = if self.retention.is_some() { retention::policy_names(&self.resource) } else { Vec::new() };
        names.extend(self.changes.iter().map(|change| change.name.as_str()));
        self.baseline = Baseline::read(admin, &self.resource, &names).await;
    }

    /// Lets the cluster validate the changes without applying them.
    pub async fn dry_run(&self, admin: &Admin) -> Result<Altered, Error> {
        self.send(admin, true).await
    }

    pub(crate) async fn send(&self, admin: &Admin, dry_run: bool) -> Result<Altered, Error> {
        let (resource, mut changes) = (self.resource.clone(), self.changes.clone());
        if !changes.is_empty()
            && let Err(error) = alter(admin, &resource, &changes, dry_run).await
        {
            return Err(explained(admin, &resource, Operation::AlterConfigs, error).await);
        }
        let note = match tiered_storage::note_after(admin, &resource, &changes).await {
            Some(note) => Some(note.to_owned()),
            None => note_on_file(admin, &resource, &changes).await,
        };
        for ConfigChange { name, value, .. } in &mut changes {
            if resource.kind == ResourceType::Broker && table::find_broker(name).is_none_or(ConfigDef::is_sensitive) {
                *value = value.as_ref().map(|_| "(hidden)".to_owned());
            }
        }
        Ok(Altered { resource, changes, dry_run, note, retention: self.retention.clone() })
    }

    /// Fails if the baseline has changed, or if other topics would lose records than the plan showed.
    pub async fn verify(&self, admin: &Admin) -> Result<(), Error> {
        self.baseline.verify(admin, &self.resource).await?;
        let now = Box::pin(RetentionPlan::of_change(admin, &self.resource, &self.changes)).await;
        if now.as_ref().map(RetentionPlan::fingerprint) != self.retention().map(RetentionPlan::fingerprint) {
            return Err(stale("what retention would delete"));
        }
        Ok(())
    }
}

impl Plan for AlterPlan {
    type Warning = RetentionWarning;
    type Event = Infallible;
    type Outcome = Altered;

    fn changes(&self) -> Vec<Change> {
        let change =
            |change: &ConfigChange| Change::new(&change.name, self.baseline.value(&change.name), new_value(change));
        self.changes.iter().map(change).collect()
    }

    fn warnings(&self) -> Vec<RetentionWarning> {
        self.retention().map(RetentionPlan::warnings).unwrap_or_default()
    }

    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&(self.changes(), &self.baseline, self.retention().map(RetentionPlan::fingerprint)))
    }

    async fn apply(self, admin: &Admin, _: &dyn Progress<Infallible>) -> Result<Altered, Error> {
        self.send(admin, false).await
    }
}

fn new_value(ConfigChange { name, op, value }: &ConfigChange) -> PlanValue {
    let value = value.as_deref().unwrap_or_default();
    match op {
        ConfigOp::Delete => PlanValue::Unset,
        _ if is_secret(name, value) => PlanValue::NewSecret,
        ConfigOp::Set => PlanValue::Text(value.to_owned()),
        ConfigOp::Append => PlanValue::Text(format!("+ {value}")),
        ConfigOp::Subtract => PlanValue::Text(format!("- {value}")),
    }
}

/// Says which of the configs that were unset do not go back to their defaults, because the broker's file has them.
async fn note_on_file(admin: &Admin, resource: &ConfigResource, changes: &[ConfigChange]) -> Option<String> {
    let unset = changes.iter().filter(|change| change.op == ConfigOp::Delete);
    let unset = unset.map(|change| change.name.as_str()).collect::<Vec<_>>();
    if resource.kind != ResourceType::Broker || is_of_all_brokers(resource) || unset.is_empty() {
        return None;
    }
    // The change was successful, so the operation must not fail here.
    let entries = admin.describe_configs(resource, Some(&unset), false).await.ok()?;
    let in_file = entries.iter().filter(|entry| entry.source == ConfigSource::StaticBroker);
    let names = in_file.map(|entry| entry.name.as_str()).collect::<Vec<_>>().join(", ");
    (!names.is_empty()).then(|| format!("Note: this broker's configuration file still sets {names}."))
}

/// The config of brokers that was meant, if this name is none.
fn misspelt_for_brokers(name: &str, value: Option<&str>) -> Option<Suggestion> {
    use metadata::config::ResourceType::Broker;
    let similar = table::misspelt(Broker, name).filter(|_| table::find_broker(name).is_none())?;
    Suggestion::new(Broker, name, value, Some(similar))
}

/// Changes configs. Brokers accept every name that is to be unset, so a typing error would look like a success.
async fn alter(
    admin: &Admin,
    resource: &ConfigResource,
    changes: &[ConfigChange],
    dry_run: bool,
) -> Result<(), AdminError> {
    use metadata::config::ResourceType::{Broker, Group, Topic};
    for ConfigChange { name, .. } in changes.iter().filter(|change| change.op == ConfigOp::Delete) {
        let doubt = match resource.kind {
            // In the words of brokers, from which the hint follows.
            ResourceType::Topic if table::find(Topic, name).is_none() => {
                Some(format!("Unknown topic config name: {name}"))
            }
            ResourceType::Group if table::find(Group, name).is_none() => {
                Some(format!("Unknown group config name: {name}"))
            }
            ResourceType::Broker if table::find_broker(name).is_none() => {
                Some(match misspelt_for_brokers(name, None) {
                    Some(meant) => format!("'{name}' is not set; did you mean {}?", meant.name),
                    None => {
                        let id = if resource.name.is_empty() { "default" } else { &resource.name };
                        format!(
                            "'{name}' is not set; `milena config describe broker {id}` lists the configs that are set"
                        )
                    }
                })
            }
            ResourceType::Broker if table::find(Broker, name).is_some_and(|def| def.mode == Mode::ReadOnly) => {
                Some(format!("{name} cannot be updated dynamically; edit server.properties and restart the broker"))
            }
            _ => None,
        };
        let is_set = |entry: &ConfigEntry| {
            let is_dynamic = !matches!(entry.source, ConfigSource::StaticBroker | ConfigSource::Default);
            entry.name == *name && (is_dynamic || !entry.read_only)
        };
        // Other brokers may know more configs than we do, and one that was set by mistake has to go away again.
        if let Some(message) = doubt
            && !admin.describe_configs(resource, None, false).await?.iter().any(is_set)
        {
            return Err(Refusal { code: ErrorCode::INVALID_CONFIG, message }.into());
        }
    }
    let set = changes.iter().filter_map(|change| Some((change.name.as_str(), change.value.as_deref()?)));
    Box::pin(min_racks::check_support(admin, set)).await?;
    admin.alter_configs(resource, changes, dry_run).await
}

impl Altered {
    /// What has changed, as lines of text.
    #[must_use]
    pub fn summary(&self) -> Vec<String> {
        self.summary_of(&label(&self.resource), None)
    }

    /// `more` follows the configs.
    pub(crate) fn summary_of(&self, subject: &str, more: Option<String>) -> Vec<String> {
        let verb = if self.dry_run { "Would change" } else { "Changed" };
        let changes = self.changes.iter().map(describe_change).chain(more).collect::<Vec<_>>();
        [format!("{verb} {subject}: {}", changes.join(", "))].into_iter().chain(self.note.clone()).collect()
    }

    pub(crate) fn with_retention(&self, mut json: Value) -> Value {
        if let Some(retention) = &self.retention {
            json["retention"] = retention.to_json();
        }
        json
    }
}

fn describe_change(change: &ConfigChange) -> String {
    let value = change.value.as_deref().unwrap_or_default();
    match change.op {
        ConfigOp::Set => format!("{} = {value}", change.name),
        ConfigOp::Delete => format!("{} unset", change.name),
        ConfigOp::Append => format!("{} + {value}", change.name),
        ConfigOp::Subtract => format!("{} - {value}", change.name),
    }
}

impl ToJson for Altered {
    fn to_json(&self) -> Value {
        let Self { resource, changes, dry_run, .. } = self;
        let names = changes.iter().map(|change| change.name.as_str()).collect::<Value>();
        let json =
            json!({ "type": resource.kind.name(), "name": resource.name, "changed": !dry_run, "configs": names });
        self.with_retention(json)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_shows_no_secret() {
        for name in ["ssl.key.password", "my.plugin.credentials"] {
            for op in [ConfigOp::Set, ConfigOp::Append, ConfigOp::Subtract] {
                let change = ConfigChange { name: name.to_owned(), op, value: Some("hush".to_owned()) };
                assert_eq!(new_value(&change), PlanValue::NewSecret);
            }
        }
    }
}
