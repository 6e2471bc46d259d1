//! Configs as lines of `name=value`, and the form that changes them.

use client::admin::{ConfigChange, ConfigOp, ResourceType};
use protocol::sorted::SortedMap;
use security::secret;
use tools::config::{self, AlterPlan, Selection, is_secret};
use tools_common::config_units;

use super::{
    CommandLine, Done, Failure, Form, FormError, Proposal, connect,
    fields::{Control, Field, Input},
    topics, wrong,
};
use crate::{html::link, site::Visit};

/// Stands for a value that is secret, or has several lines. As long as it is there, the value stays.
const HIDDEN: &str = "(hidden)";

/// A secret has to be typed again.
pub(super) fn without_secrets(lines: &str) -> String {
    let line = |line: &str| match line.split_once('=') {
        Some((name, value)) if value != HIDDEN && is_secret(name.trim(), value) => format!("{name}=\n"),
        None if secret::may_be_in(line) || line.contains("password") || line.contains("secret") => "\n".to_owned(),
        _ => format!("{line}\n"),
    };
    // The other lines of a pasted key.
    let is_config = |line: &&str| line.split('=').next().is_some_and(|name| name.contains('.'));
    lines.lines().filter(|line| is_config(line) || !lines.contains("-----")).map(line).collect()
}

pub(super) fn field(own: String) -> Field {
    Field::new("configs", "Configs", Control::Configs).with(own).hint("One per line, such as retention.ms=7d.")
}

/// The configs that are set on a resource itself.
pub(super) async fn own(visit: &Visit, kind: ResourceType, name: &str) -> Result<String, Failure> {
    let resource = config::resource(kind, name).map_err(|why| Failure::Missing(format!("{why}.")))?;
    let source = config::own_source(&resource);
    let entries = config::describe(&visit.state.admin().await?, resource, Selection::default()).await?.entries;
    let lines = entries.iter().filter(|entry| entry.source == source).map(|entry| {
        let is_plain = |value: &&str| {
            !entry.sensitive && !is_secret(&entry.name, value) && client::escape::controls(value) == *value
        };
        format!("{}={}\n", entry.name, entry.value.as_deref().filter(is_plain).unwrap_or(HIDDEN))
    });
    Ok(lines.collect())
}

pub(super) fn parse(lines: &str) -> Result<SortedMap<&str, &str>, FormError> {
    let mut all = SortedMap::new();
    for (number, line) in (1..).zip(lines.lines()).filter(|(_, line)| !line.trim().is_empty()) {
        let Some((name, value)) = line.split_once('=').filter(|(name, _)| !name.trim().is_empty()) else {
            return wrong(format!("line {number} of the configs must have the form name=value"));
        };
        if all.insert(name.trim(), value.trim()).is_some() {
            return wrong(format!("line {number} of the configs has a duplicate name"));
        }
    }
    Ok(all)
}

/// The changes that turn the old lines into the new ones.
pub(super) fn difference(old: &str, new: &str) -> Result<Vec<ConfigChange>, FormError> {
    let (old, new, mut changes) = (parse(old)?, parse(new)?, Vec::new());
    for (&name, &value) in new.iter().filter(|(name, value)| old.get(*name) != Some(value)) {
        if value == HIDDEN || value.is_empty() && is_secret(name, value) {
            return wrong(format!("{name} requires a value; enter it again"));
        }
        let value = Some(config_units::converted(name, value));
        changes.push(ConfigChange { name: name.to_owned(), op: ConfigOp::Set, value });
    }
    let removed = old.into_keys().filter(|name| !new.contains_key(name));
    changes.extend(removed.map(|name| ConfigChange { name: name.to_owned(), op: ConfigOp::Delete, value: None }));
    Ok(changes)
}

/// Adds the options for these changes to a command, without their secrets.
pub(super) fn with_options(command: CommandLine, changes: &[ConfigChange]) -> CommandLine {
    let command = changes.iter().fold(command, |command, ConfigChange { name, value, .. }| match value {
        Some(value) if is_secret(name, value) => command.option("--set", &format!("{name}=SECRET")),
        Some(value) => command.option("--set", &format!("{name}={value}")),
        None => command.option("--unset", name),
    });
    command.flag("--yes", true)
}

fn label(visit: &Visit) -> String {
    match (visit.request.get("kind"), visit.request.get("name")) {
        ("broker", "default") => "all brokers".to_owned(),
        (kind, name) => format!("{kind} {name}"),
    }
}

pub(super) async fn form(visit: &Visit) -> Result<Form, Failure> {
    let (word, name) = (visit.request.get("kind"), visit.request.get("name"));
    let kind = config::kind(word).ok().filter(|_| ["topic", "group", "broker"].contains(&word) && !name.is_empty());
    let kind = kind.ok_or_else(|| Failure::Missing("The URL does not specify a topic, group or broker.".to_owned()))?;
    let hint = "One name=value per line. Remove a line to unset it.";
    let mut fields = vec![field(own(visit, kind, name).await?).hint(hint).tracked()];
    // The ACLs for configs do not imply Describe, which the topic ID needs.
    if kind == ResourceType::Topic
        && let Ok(topic) = topics::target(visit).await
    {
        fields.push(topics::id_field(&topic));
    }
    let back = link("/console/configs", &[("kind", word), ("name", name)]);
    Ok(Form { title: format!("Edit configs for {}", label(visit)), back, fields, ..Form::default() })
}

pub(super) async fn change(visit: &Visit, form: &Form, input: &Input) -> Result<Proposal<'static>, FormError> {
    topics::check_id(visit, form, input, "changed")?;
    let (kind, name) = (visit.request.get("kind"), visit.request.get("name"));
    let changes = difference(form.current("configs"), input.raw("configs"))?;
    if changes.is_empty() {
        return wrong("the configs already have these values, so there is nothing to change");
    }
    let command = with_options(CommandLine::new("config alter", &[kind, name]), &changes);
    let admin = connect(visit).await?;
    let mut plan = AlterPlan::new(&admin, config::resource(config::kind(kind)?, name)?, changes).await?;
    let details = plan.dry_run(&admin).await?.summary();
    plan.record_baseline(&admin).await;
    let done = Done::new(format!("Updated the configs for {}.", label(visit)));
    Ok(Proposal::new(admin, plan, |altered| done.details(altered.summary())).command(command).details(details))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_in_no_command_and_no_form_and_a_hidden_value_stays() {
        let (old, new) = ("a.password=(hidden)\nlog.retention.ms=1", "a.password=(hidden)\nssl.key.password=hush");
        let changes = difference(old, new).unwrap();
        assert_eq!(changes[0].value.as_deref(), Some("hush"));
        assert_eq!(
            with_options(CommandLine::new("config alter", &[]), &changes).line("m"),
            "m config alter --set 'ssl.key.password=SECRET' --unset log.retention.ms --yes"
        );
        assert!(!without_secrets(new).contains("hush"));
        assert!(difference(old, &without_secrets(new)).is_err());
    }
}
