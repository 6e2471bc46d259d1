//! Generates `docs/configuration.md` from the table. A test checks that the page is up to date.

use std::fmt::Write as _;

use super::def::{ConfigDef, Kind, Mode, Origin, ResourceType, Status, Valid};
use super::table::{self, Removed};

const INTRODUCTION: &str = "\
<!-- Generated from crates/metadata/src/config/table. Do not edit this page: change a row there, then run
     UPDATE=1 cargo test -p milena-metadata configuration_page -->

# Configuration

This page lists every config of Apache Kafka 4.3 and, at the end of each list, Milena's own. Milena reads the same
`server.properties` as Apache Kafka: `milena server --config server.properties`. To set single configs on the command
line, use `--override name=value`.

The last column says what a config does in Milena:

- **works**: the same as in Apache Kafka.
- **not needed**: nothing, because Milena has no use for it, and the meaning says why. It can have any value.
- **no effect yet**: nothing. In a file it causes a warning at startup. Clients can set it only to its default.
- **refused yet**: nothing, and ignoring it would be unsafe. Any value other than the default is refused.

The column *Changes by* says how to change a broker config:

- **restart**: in the file, followed by a restart.
- **cluster**: at run time, for all brokers or for one.
- **broker**: at run time, for one broker.
- **listener**: at run time, with the prefix `listener.name.<listener>.`.

Changes to the configs of topics, groups and client metrics subscriptions take effect at once.

An unknown name is ignored with a warning, which gives the most similar name. So is a topic config in a broker's
file, as most have another name there (see \"Falls back to\"). Such a line stops the start only if it is unsafe to ignore:

| the line seems to stand for | it stops the start |
|---|---|
| a config of TLS, logins, the authorizer or limits for addresses | unless that config already has this value |
| `listeners`, the listener between brokers, or `log.dirs` | unless the file sets that config too, or the value is its default |
| how long records or offsets stay, `log.cleanup.policy`, `default.replication.factor`, `min.insync.replicas` or `delete.topic.enable` | the same |
| one of Milena's own configs | always |

`milena server --check --config server.properties` shows the errors and warnings of a start without starting.
It opens no log. Run it as the node's user. If that user cannot read a file or write to a log directory, for example
after a start as root, both the check and the start name the owner and the `chown` command.

Put a comment on a line of its own: in `log.retention.hours=24  # a day` it is part of the value. The file can be saved in
UTF-8 (with or without a byte-order mark), UTF-16 or a Windows code page. Apache Kafka reads every file as Latin-1, so a
directory `données` written in UTF-8 becomes `donnÃ©es`. Milena uses the directory that has the data. If neither has any,
it uses the name as written, with a warning. Both read `donn\\u00e9es` the same way.
";

/// The whole page.
fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    let sections = [
        ("Broker and controller", ResourceType::Broker),
        ("Topics", ResourceType::Topic),
        ("Groups", ResourceType::Group),
        ("Client metrics subscriptions", ResourceType::ClientMetrics),
    ];
    for (title, resource) in sections {
        section(&mut page, title, resource);
    }
    page.push_str(REMOVED);
    for Removed { name, since, instead } in table::all_removed() {
        let all = if name.ends_with('.') { "*" } else { "" };
        let _ = writeln!(page, "| `{name}{all}` | {since} | {instead} |");
    }
    page
}

const REMOVED: &str = "
## Names that Apache Kafka has removed

They can stay in a broker's file. Apache Kafka ignores them, and so does Milena, with a warning at startup.

| Config | Removed in | Instead |
|---|---|---|
";

fn section(page: &mut String, title: &str, resource: ResourceType) {
    let is_broker = resource == ResourceType::Broker;
    let falls_back = table::described(resource).iter().any(|def| !def.synonyms.is_empty());
    let defs = table::described(resource);
    let kafkas = defs.iter().filter(|def| def.origin == Origin::Kafka).count();
    let ours = match defs.len() - kafkas {
        0 => String::new(),
        ours => format!(" and {ours} of Milena"),
    };
    let mut header = vec!["Config", "Type and values", "Default"];
    header.extend(is_broker.then_some("Changes by"));
    header.extend(falls_back.then_some("Falls back to"));
    header.extend(["Meaning", "Milena"]);
    let rule = "|---".repeat(header.len());
    let _ = write!(page, "\n## {title}\n\n{kafkas} configs of Apache Kafka{ours}.\n\n");
    let _ = write!(page, "| {} |\n{rule}|\n", header.join(" | "));
    for def in defs {
        let mut row = vec![format!("`{}`", def.name), values(def), default(def)];
        row.extend(is_broker.then(|| mode(def).to_owned()));
        row.extend(
            falls_back.then(|| def.synonyms.iter().map(|s| format!("`{}`", s.name)).collect::<Vec<_>>().join(", ")),
        );
        row.extend([def.doc.replace('|', "\\|"), status(def.status).to_owned()]);
        let _ = writeln!(page, "| {} |", row.join(" | "));
    }
}

fn mode(def: &ConfigDef) -> &'static str {
    match def.mode {
        // Apache Kafka can change these at run time, and DescribeConfigs says so.
        Mode::PerBroker if ["listeners", "listener.security.protocol.map"].contains(&def.name) => "restart",
        Mode::ReadOnly => "restart",
        Mode::ClusterWide => "cluster",
        Mode::PerBroker => "broker",
        Mode::PerListener => "listener",
        Mode::Resource => "",
    }
}

fn status(status: Status) -> &'static str {
    match status {
        Status::Works => "works",
        Status::NotNeeded => "not needed",
        Status::NoEffectYet => "no effect yet",
        Status::WouldBreakAPromise => "refused yet",
    }
}

fn default(def: &ConfigDef) -> String {
    match def.default {
        None => "unset".to_owned(),
        Some("") => "empty".to_owned(),
        Some("9223372036854775807" | "2147483647" | "1.7976931348623157E308") => "no limit".to_owned(),
        Some(text) => format!("`{}`", text.replace(',', ", ")),
    }
}

fn values(def: &ConfigDef) -> String {
    let kind = match def.kind {
        Kind::Boolean => "boolean",
        Kind::String => "string",
        Kind::Int => "int",
        Kind::Short => "short",
        Kind::Long => "long",
        Kind::Double => "double",
        Kind::List => "list",
        Kind::Class => "class",
        Kind::Password => "password",
    };
    let code = |values: &[&str]| values.iter().map(|value| format!("`{value}`")).collect::<Vec<_>>().join(", ");
    let limits = match def.valid {
        Valid::Any | Valid::AnyList => return kind.to_owned(),
        Valid::AtLeast(min) => format!("{min} or more"),
        Valid::Between(min, max) => format!("{min} to {max}"),
        Valid::Fraction(min, max) => format!("{min} to {max}"),
        Valid::OneOf(allowed) => code(allowed),
        Valid::OneOfAnyCase(allowed) => format!("{} in any case", code(allowed)),
        Valid::NonEmpty | Valid::NonEmptyList => "not empty".to_owned(),
        Valid::GzipLevel => "1 to 9, or -1".to_owned(),
        Valid::ListOf(allowed) => format!("of {}", code(allowed)),
        Valid::NonEmptyListOf(allowed) => format!("of {}, not empty", code(allowed)),
        Valid::Voters => "of `id@host:port`".to_owned(),
        Valid::BootstrapServers => "of `host:port`".to_owned(),
        Valid::ThrottledReplicas => "of `partition:broker`, or `*`".to_owned(),
        Valid::OffsetReset => "`earliest`, `latest`, `by_duration:P…`".to_owned(),
    };
    format!("{kind}: {limits}")
}

#[test]
#[allow(clippy::disallowed_methods, reason = "UPDATE=1 is how a person asks a test to write instead of compare")]
fn the_configuration_page_says_what_the_table_says() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/configuration.md");
    if std::env::var("UPDATE").is_ok() {
        std::fs::write(path, page()).expect("docs/configuration.md can be written");
    }
    let written = std::fs::read_to_string(path).unwrap_or_default();
    assert!(
        written == page(),
        "docs/configuration.md is out of date; to update it, run \
         `UPDATE=1 cargo test -p milena-metadata configuration_page`"
    );
}
