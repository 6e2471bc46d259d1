//! `milena config`: show and change the configs of topics, brokers and groups.

use std::str::FromStr;

use anyhow::{Context as _, Result};
use clap::{Args, Subcommand, ValueEnum};
use client::{
    Admin,
    admin::{ConfigChange, ConfigEntry, ConfigOp, ConfigResource, ConfigSource, ResourceType},
};
use metadata::config::{ConfigDef, table};
use security::secret;
use serde_json::{Value, json};

use crate::{
    context::{Context, Shared},
    failure::Usage,
    text::{self, Table},
};

/// Show and change the configs of topics, brokers and groups
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct Config {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show configs with their values and where these come from
    #[command(after_help = "Examples:
  milena config describe topic orders
  milena config describe topic orders --all --docs
  milena config describe broker 1 log.retention.hours")]
    Describe {
        /// The kind of resource
        kind: Kind,
        /// The name of the topic or group, or the id of the broker; 'default' means all brokers
        name: String,
        /// Show only these configs
        #[arg(value_name = "CONFIG")]
        configs: Vec<String>,
        /// Also show the configs that nobody has set
        #[arg(short, long)]
        all: bool,
        /// Explain each config
        #[arg(long)]
        docs: bool,
    },
    /// Change configs; all others stay as they are
    #[command(after_help = "Examples:
  milena config alter topic orders --set retention.ms=86400000
  milena config alter topic orders --unset retention.ms --dry-run
  milena config alter broker default --set log.retention.ms=86400000")]
    Alter {
        /// The kind of resource
        kind: Kind,
        /// The name of the topic or group, or the id of the broker; 'default' means all brokers
        name: String,
        /// Set a config to a value; may be repeated
        #[arg(long, value_name = "NAME=VALUE")]
        set: Vec<Assignment>,
        /// Reset a config to its default; may be repeated
        #[arg(long, value_name = "NAME")]
        unset: Vec<String>,
        /// Add to a config that is a list; may be repeated
        #[arg(long, value_name = "NAME=VALUE")]
        append: Vec<Assignment>,
        /// Remove from a config that is a list; may be repeated
        #[arg(long, value_name = "NAME=VALUE")]
        subtract: Vec<Assignment>,
        /// Only check whether the change is possible
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    Topic,
    Broker,
    BrokerLogger,
    Group,
    ClientMetrics,
}

/// `name=value` on the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) name: String,
    pub(crate) value: String,
}

impl FromStr for Assignment {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once('=') {
            Some((name, value)) if !name.is_empty() => Ok(Self { name: name.to_owned(), value: value.to_owned() }),
            _ => Err("write NAME=VALUE"),
        }
    }
}

impl Assignment {
    /// The name and value of a config, without the spaces around them, as in a properties file.
    pub(crate) fn config(&self) -> (String, String) {
        (self.name.trim().to_owned(), self.value.trim().to_owned())
    }

    pub(crate) fn change(&self, op: ConfigOp) -> ConfigChange {
        let (name, value) = self.config();
        ConfigChange { name, op, value: Some(value) }
    }
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &Config) -> Result<()> {
    match &command.action {
        Action::Describe { kind, name, configs, all, docs } => {
            let resource = resource(*kind, name)?;
            let admin = context.admin().await?;
            describe(context, &admin, &resource, configs, *all, *docs).await
        }
        Action::Alter { kind, name, set, unset, append, subtract, dry_run } => {
            let with = |assignments: &[Assignment], op| assignments.iter().map(|a| a.change(op)).collect::<Vec<_>>();
            let mut changes = with(set, ConfigOp::Set);
            changes.extend(unset.iter().map(|name| ConfigChange {
                name: name.clone(),
                op: ConfigOp::Delete,
                value: None,
            }));
            changes.extend(with(append, ConfigOp::Append));
            changes.extend(with(subtract, ConfigOp::Subtract));
            if changes.is_empty() {
                return Err(Usage("say what to change: --set, --unset, --append or --subtract".to_owned()).into());
            }
            let resource = resource(*kind, name)?;
            check_values(&changes)?;
            check_names(&resource, &changes)?;
            let admin = context.admin().await?;
            admin.alter_configs(&resource, &changes, *dry_run).await.with_context(|| about(&resource))?;
            altered(context, &resource, &changes, *dry_run)?;
            if !context.out.is_json()
                && let Some(note) = super::tiers::note_after(&admin, &resource, &changes).await
            {
                context.out.line(note)?;
            }
            Ok(())
        }
    }
}

/// Refuses a secret in the value of a config that is not for secrets: the broker would store it, or repeat it in an
/// error. `kafka-configs` takes several configs with commas between them, so people try that here.
fn check_values(changes: &[ConfigChange]) -> Result<(), Usage> {
    for ConfigChange { name, value, .. } in changes {
        if secret::may_be_in(name) {
            return Err(Usage("a name seems to have a key or a password in it, and is not shown".to_owned()));
        }
        if table::find_broker(name).zip(value.as_deref()).is_some_and(|(def, value)| def.is_misplaced_secret(value)) {
            return Err(Usage(format!("{name}: {}", secret::IN_A_VALUE)));
        }
    }
    Ok(())
}

/// Refuses misspelt broker configs. Brokers accept every name, because it may belong to a plugin, and ignore unknown
/// ones.
fn check_names(resource: &ConfigResource, changes: &[ConfigChange]) -> Result<(), Usage> {
    let kind = metadata::config::ResourceType::Broker;
    let is_unknown = |change: &&ConfigChange| {
        resource.kind == ResourceType::Broker
            && change.op != ConfigOp::Delete
            && table::find_broker(&change.name).is_none()
    };
    let misspelt = |change: &ConfigChange| Some((change.name.clone(), table::misspelt(kind, &change.name)?));
    match changes.iter().filter(is_unknown).find_map(misspelt) {
        Some((name, meant)) => Err(Usage(format!("brokers have no config '{name}'; did you mean {meant}?"))),
        None => Ok(()),
    }
}

fn resource(kind: Kind, name: &str) -> Result<ConfigResource, Usage> {
    let kind = match kind {
        Kind::Topic => ResourceType::Topic,
        Kind::Broker => ResourceType::Broker,
        Kind::BrokerLogger => ResourceType::BrokerLogger,
        Kind::Group => ResourceType::Group,
        Kind::ClientMetrics => ResourceType::ClientMetrics,
    };
    let is_broker = matches!(kind, ResourceType::Broker | ResourceType::BrokerLogger);
    let name = if kind == ResourceType::Broker && name == "default" { "" } else { name };
    if is_broker && !name.is_empty() && name.parse::<i32>().is_err() {
        return Err(Usage(format!("'{name}' is not the id of a broker; `milena cluster describe` lists them")));
    }
    Ok(ConfigResource { kind, name: name.to_owned() })
}

fn about(resource: &ConfigResource) -> String {
    match (resource.kind, resource.name.as_str()) {
        (ResourceType::Broker, "") => "all brokers".to_owned(),
        (kind, name) => format!("{} '{name}'", kind.name()),
    }
}

async fn describe(
    context: &mut Context,
    admin: &Admin,
    resource: &ConfigResource,
    names: &[String],
    all: bool,
    docs: bool,
) -> Result<()> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let wanted = (!names.is_empty()).then_some(&names[..]);
    let entries = admin.describe_configs(resource, wanted, docs).await.with_context(|| about(resource))?;
    if let Some(missing) = names.iter().find(|name| !entries.iter().any(|entry| entry.name == **name)) {
        anyhow::bail!("{} has no config '{missing}'", about(resource));
    }
    let is_set = |entry: &&ConfigEntry| all || !names.is_empty() || entry.source != ConfigSource::Default;
    let shown: Vec<&ConfigEntry> = entries.iter().filter(is_set).collect();
    if context.out.is_json() {
        let configs: Vec<Value> = shown.iter().map(|entry| entry_json(entry, docs)).collect();
        let value = json!({ "type": resource.kind.name(), "name": resource.name, "configs": configs });
        return Ok(context.out.json(&value)?);
    }
    if shown.is_empty() {
        context.out.line(format!("Nothing is set for {}: all configs have their defaults.", about(resource)))?;
        return Ok(context.out.line("--all shows them.")?);
    }
    if docs {
        for (i, entry) in shown.iter().enumerate() {
            if i > 0 {
                context.out.line("")?;
            }
            context.out.title(&format!("{} = {}", entry.name, value(entry)))?;
            context.out.line(format!("  from: {}", entry.source.name()))?;
            for line in text::wrap(&entry.documentation, 96) {
                context.out.line(format!("  {line}"))?;
            }
        }
        return Ok(());
    }
    let mut table = Table::new(&["CONFIG", "VALUE", "FROM"]);
    for entry in shown {
        table.row([entry.name.clone(), value(entry), entry.source.name().to_owned()]);
    }
    Ok(context.out.table(&table, 0)?)
}

fn value(entry: &ConfigEntry) -> String {
    match (&entry.value, entry.sensitive) {
        (_, true) => "(hidden)".to_owned(),
        (None, _) => "(none)".to_owned(),
        (Some(value), _) if value.is_empty() => "(empty)".to_owned(),
        (Some(value), _) => value.clone(),
    }
}

fn entry_json(entry: &ConfigEntry, docs: bool) -> Value {
    let mut json = json!({
        "name": entry.name,
        "value": entry.value,
        "source": entry.source.name(),
        "read_only": entry.read_only,
        "sensitive": entry.sensitive,
    });
    if docs {
        json["documentation"] = json!(entry.documentation);
    }
    json
}

fn altered(context: &mut Context, resource: &ConfigResource, changes: &[ConfigChange], dry_run: bool) -> Result<()> {
    if context.out.is_json() {
        let names: Vec<&str> = changes.iter().map(|change| change.name.as_str()).collect();
        let value =
            json!({ "type": resource.kind.name(), "name": resource.name, "changed": !dry_run, "configs": names });
        return Ok(context.out.json(&value)?);
    }
    let verb = if dry_run { "Could change" } else { "Changed" };
    let is_secret = |name: &str| {
        resource.kind == ResourceType::Broker && table::find_broker(name).is_none_or(ConfigDef::is_sensitive)
    };
    let changes = changes.iter().map(|change| match &change.value {
        Some(_) if is_secret(&change.name) => {
            describe_change(&ConfigChange { value: Some("(hidden)".to_owned()), ..change.clone() })
        }
        _ => describe_change(change),
    });
    let changes = changes.collect::<Vec<_>>();
    Ok(context.out.line(format!("{verb} {}: {}", about(resource), changes.join(", ")))?)
}

/// Describes a change in a few words.
pub(crate) fn describe_change(change: &ConfigChange) -> String {
    let value = change.value.as_deref().unwrap_or_default();
    match change.op {
        ConfigOp::Set => format!("{} = {value}", change.name),
        ConfigOp::Delete => format!("{} unset", change.name),
        ConfigOp::Append => format!("{} + {value}", change.name),
        ConfigOp::Subtract => format!("{} - {value}", change.name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assignment_is_split_at_its_first_equals_sign() {
        let parsed: Assignment = "a=b=c".parse().unwrap();
        assert_eq!((parsed.name.as_str(), parsed.value.as_str()), ("a", "b=c"));
        assert!("a".parse::<Assignment>().is_err());
        assert!("=b".parse::<Assignment>().is_err());
        assert_eq!("a=".parse::<Assignment>().unwrap().value, "");
    }
}
