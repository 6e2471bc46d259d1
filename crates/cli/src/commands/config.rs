//! `milena config`: show and change the configs of topics, brokers and groups.

use std::str::FromStr;

use anyhow::{Result, bail};
use clap::{Args, Subcommand, ValueEnum};
use client::admin::{ConfigChange, ConfigEntry, ConfigOp, ResourceType};
use tools::config::{self, AlterPlan, Configs, Selection};
use tools_common::{Plan as _, Unattended};

pub(super) mod retention;

use super::strs;
use crate::{
    context::{Context, Out, Shared},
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
    /// Show configs with their values and sources
    #[command(after_help = "Examples:
  milena config describe topic orders
  milena config describe topic orders --all --docs
  milena config describe broker 1 log.retention.hours")]
    Describe {
        /// The resource type
        kind: Kind,
        /// The topic name, group ID or broker ID; 'default' means all brokers
        name: String,
        /// Show only these configs
        #[arg(value_name = "CONFIG")]
        configs: Vec<String>,
        /// Include configs that have their default values
        #[arg(short, long)]
        all: bool,
        /// Show each config's documentation
        #[arg(long)]
        docs: bool,
    },
    /// Change the specified configs
    #[command(after_help = "Examples:
  milena config alter topic orders --set retention.ms=1d
  milena config alter topic orders --unset retention.ms --dry-run
  milena config alter broker default --set log.retention.ms=86400000
  milena config alter broker-logger 2 --set kafka.request.logger=DEBUG")]
    Alter {
        /// The resource type
        kind: Kind,
        /// The topic name, group ID or broker ID; 'default' means all brokers
        name: String,
        /// Set a config to a value; may be repeated
        #[arg(long, value_name = "NAME=VALUE")]
        set: Vec<Assignment>,
        /// Reset a config to its default; may be repeated
        #[arg(long, value_name = "NAME")]
        unset: Vec<String>,
        /// Append a value to a list config; may be repeated
        #[arg(long, value_name = "NAME=VALUE")]
        append: Vec<Assignment>,
        /// Remove a value from a list config; may be repeated
        #[arg(long, value_name = "NAME=VALUE")]
        subtract: Vec<Assignment>,
        /// Validate the change without applying it, and show which records it would delete
        #[arg(long)]
        dry_run: bool,
        /// Do not prompt before a stricter retention or cleanup policy deletes records
        #[arg(short, long)]
        yes: bool,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    /// A topic
    Topic,
    /// A broker, or the cluster-wide default
    Broker,
    /// A broker's log levels, which are reset on restart
    BrokerLogger,
    /// A group
    Group,
    /// A client metrics subscription
    ClientMetrics,
}

impl From<Kind> for ResourceType {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Topic => Self::Topic,
            Kind::Broker => Self::Broker,
            Kind::BrokerLogger => Self::BrokerLogger,
            Kind::Group => Self::Group,
            Kind::ClientMetrics => Self::ClientMetrics,
        }
    }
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
            _ => Err("expected NAME=VALUE"),
        }
    }
}

impl Assignment {
    /// The name and value of a config, without the spaces around them, as in a properties file. A value with a unit,
    /// such as `7d`, becomes a number.
    pub(crate) fn config(&self) -> (String, String) {
        (self.name.trim().to_owned(), tools_common::config_units::converted(self.name.trim(), self.value.trim()))
    }
}

/// The changes that these assignments ask for.
pub(super) fn changes(assignments: &[Assignment], op: ConfigOp) -> Vec<ConfigChange> {
    assignments
        .iter()
        .map(Assignment::config)
        .map(|(name, value)| ConfigChange { name, op, value: Some(value) })
        .collect()
}

/// The changes that reset these configs.
pub(super) fn resets(names: &[String]) -> Vec<ConfigChange> {
    names.iter().map(|name| ConfigChange { name: name.clone(), op: ConfigOp::Delete, value: None }).collect()
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &Config) -> Result<()> {
    match &command.action {
        Action::Describe { kind, name, configs, all, docs } => {
            let resource = config::resource((*kind).into(), name)?;
            let selection = Selection { names: &strs(configs), defaults: *all, documentation: *docs };
            let configs = config::describe(&context.admin().await?, resource, selection).await?;
            context.out.print(&configs, print_configs)
        }
        Action::Alter { kind, name, set, unset, append, subtract, dry_run, yes } => {
            let (append, subtract) = (changes(append, ConfigOp::Append), changes(subtract, ConfigOp::Subtract));
            let changes = [changes(set, ConfigOp::Set), resets(unset), append, subtract].concat();
            if changes.is_empty() {
                bail!(Usage("specify a change with --set, --unset, --append or --subtract".to_owned()));
            }
            let resource = config::resource((*kind).into(), name)?;
            // A usage error must not depend on whether the cluster is reachable.
            AlterPlan::validate(&resource, &changes)?;
            let admin = context.admin().await?;
            let mut plan = AlterPlan::new(&admin, resource, changes).await?;
            if retention::review(plan.retention(), *yes || *dry_run) {
                plan.record_baseline(&admin).await;
                retention::confirm()?;
                plan.verify(&admin).await?;
            }
            let altered = if *dry_run { plan.dry_run(&admin).await } else { plan.apply(&admin, &Unattended).await }?;
            context
                .out
                .print(&altered, |out, altered| Ok(altered.summary().iter().try_for_each(|line| out.line(line))?))
        }
    }
}

fn print_configs(out: &mut Out, Configs { resource, entries, has_documentation }: &Configs) -> Result<()> {
    if entries.is_empty() && config::is_of_all_brokers(resource) {
        out.line("No dynamic cluster-wide defaults are set.")?;
        return Ok(out.advice(format!("{}.", config::OF_ONE_BROKER))?);
    }
    if entries.is_empty() {
        out.line(format!("No overrides are set for {}: all configs have their defaults.", config::label(resource)))?;
        return Ok(out.line("Use --all to show them.")?);
    }
    if *has_documentation {
        return out.paragraphs(entries, |out, entry| {
            out.title(&format!("{} = {}", entry.name, value(entry)))?;
            out.line(format!("  source: {}", entry.source.name()))?;
            Ok(text::wrap(&entry.documentation, 96).iter().try_for_each(|line| out.line(format!("  {line}")))?)
        });
    }
    let mut table = Table::new(&["CONFIG", "VALUE", "SOURCE"]);
    for entry in entries {
        table.row([entry.name.clone(), value(entry), entry.source.name().to_owned()]);
    }
    Ok(out.table(&table, 0)?)
}

fn value(entry: &ConfigEntry) -> String {
    match (&entry.value, entry.sensitive) {
        (_, true) => "(hidden)".to_owned(),
        (None, _) => "(none)".to_owned(),
        (Some(value), _) if value.is_empty() => "(empty)".to_owned(),
        (Some(value), _) => value.clone(),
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
