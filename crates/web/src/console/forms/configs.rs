//! Configs as lines of `name=value`, and the form that changes them.

use client::admin::{ConfigSource, ResourceType};
use metadata::config::{self as definitions, ConfigDef, table};
use protocol::sorted::SortedMap;
use security::secret;
use tools::config::{self, Selection};

use super::{
    Change, Failure, Form,
    fields::{Control, Field, Input},
    wrong,
};
use crate::{
    commands::{CommandError, Words},
    html::link,
    site::Visit,
};

/// Stands for a value that is secret, or has several lines. As long as it is there, the value stays.
const HIDDEN: &str = "(hidden)";

/// A config that nobody knows may be the password of a plugin.
fn is_secret(name: &str, value: &str) -> bool {
    let of_others = [definitions::ResourceType::Topic, definitions::ResourceType::Group];
    let is_plain = table::find_broker(name).is_some_and(|def| !ConfigDef::is_sensitive(def))
        || of_others.into_iter().any(|kind| table::find(kind, name).is_some());
    let is_number = value.trim().parse::<f64>().is_ok() && table::find_broker(name).is_none();
    let sounds_secret = ["password", "secret", "key", "token", "pin"].iter().any(|word| name.contains(word));
    secret::may_be_in(value) || !is_plain && (!is_number || sounds_secret)
}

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
    Field::new("configs", "Configs", Control::Configs).with(own).hint("One in each line, such as retention.ms=7d.")
}

/// The configs that are set on a resource itself.
pub(super) async fn own(visit: &Visit, kind: ResourceType, name: &str) -> Result<String, Failure> {
    let resource = config::resource(kind, name).map_err(|why| Failure::Missing(format!("{why}.")))?;
    let source = match kind {
        ResourceType::Topic => ConfigSource::Topic,
        ResourceType::Group => ConfigSource::Group,
        _ if config::is_of_all_brokers(&resource) => ConfigSource::DynamicDefaultBroker,
        _ => ConfigSource::DynamicBroker,
    };
    let entries = config::describe(&visit.state.admin().await?, resource, Selection::default()).await?.entries;
    let lines = entries.iter().filter(|entry| entry.source == source).map(|entry| {
        let is_plain = |value: &&str| {
            !entry.sensitive && !is_secret(&entry.name, value) && client::escape::controls(value) == *value
        };
        format!("{}={}\n", entry.name, entry.value.as_deref().filter(is_plain).unwrap_or(HIDDEN))
    });
    Ok(lines.collect())
}

pub(super) fn parse(lines: &str) -> Result<SortedMap<&str, &str>, CommandError> {
    let mut all = SortedMap::new();
    for (number, line) in (1..).zip(lines.lines()).filter(|(_, line)| !line.trim().is_empty()) {
        let Some((name, value)) = line.split_once('=') else {
            return wrong(format!("line {number} of the configs needs name=value"));
        };
        if all.insert(name.trim(), value.trim()).is_some() {
            return wrong(format!("line {number} of the configs repeats a name"));
        }
    }
    Ok(all)
}

/// Adds to a command what turns the old lines into the new ones.
pub(super) fn difference(command: Words, old: &str, new: &str) -> Result<Change, CommandError> {
    let (old, new, mut rows) = (parse(old)?, parse(new)?, Vec::new());
    let (mut words, mut shown, unset) = (command.clone(), command, || "not set".to_owned());
    for (name, value) in new.iter().filter(|(name, value)| old.get(*name) != Some(value)) {
        let is_secret = is_secret(name, value);
        if *value == HIDDEN || is_secret && value.is_empty() {
            return wrong(format!("{name} needs its value; type it again"));
        }
        let visible = if is_secret { "(a new secret)" } else { value };
        words = words.option("--set", &format!("{name}={value}"));
        shown = shown.option("--set", &format!("{name}={}", if is_secret { "SECRET" } else { value }));
        rows.push([(*name).to_owned(), old.get(name).map_or_else(unset, |old| (*old).to_owned()), visible.to_owned()]);
    }
    for (name, value) in old.iter().filter(|(name, _)| !new.contains_key(*name)) {
        (words, shown) = (words.option("--unset", name), shown.option("--unset", name));
        rows.push([(*name).to_owned(), (*value).to_owned(), unset()]);
    }
    let dry_run = Some(words.clone().flag("--dry-run", true));
    let (commands, shown) = (vec![words.flag("--yes", true)], Some(vec![shown.flag("--yes", true)]));
    Ok(Change { commands, shown, dry_run, rows, ..Change::default() })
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
    let kind = kind.ok_or_else(|| Failure::Missing("The address names no topic, group or broker.".to_owned()))?;
    Ok(Form {
        title: format!("Change the configs of {}", label(visit)),
        back: link("/console/configs", &[("kind", word), ("name", name)]),
        fields: vec![
            field(own(visit, kind, name).await?).hint("One name=value in each line. Remove a line to unset it."),
        ],
        ..Form::default()
    })
}

pub(super) fn change(visit: &Visit, form: &Form, input: &Input) -> Result<Change, CommandError> {
    let command = Words::new("config alter", &[visit.request.get("kind"), visit.request.get("name")]);
    let change = difference(command, form.current("configs"), input.raw("configs"))?;
    if change.rows.is_empty() {
        return wrong("these are the configs that it has, so there is nothing to change");
    }
    Ok(Change { status: format!("Changed the configs of {}.", label(visit)), ..change })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_in_no_plan_and_no_form_and_a_hidden_value_stays() {
        let (old, new) = ("a.password=(hidden)\nlog.retention.ms=1", "a.password=(hidden)\nssl.key.password=hush");
        let change = difference(Words::new("config alter", &[]), old, new).ok().unwrap();
        assert_eq!(
            change.commands[0].line("m"),
            "m config alter --set 'ssl.key.password=hush' --unset log.retention.ms --yes"
        );
        let page = format!("{:?} {} {}", change.rows, change.shown.unwrap()[0].line("m"), without_secrets(new));
        assert!(!page.contains("hush"), "{page}");
        assert!(difference(Words::new("config alter", &[]), old, &without_secrets(new)).is_err());
    }
}
