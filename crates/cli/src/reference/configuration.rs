//! Generates `docs/reference/configuration.md` from the table. A test checks that the page is up to date.

use std::fmt::Write as _;

use metadata::config::{
    def::{ConfigDef, Kind, Mode, Origin, ResourceType, Status, Valid},
    table::{self, Removed},
};

const INTRODUCTION: &str = "\
# Configuration reference

Milena reads the same `server.properties` as Apache Kafka: `milena server --config server.properties`. To override a
config on the command line, use `--override name=value`. This page lists the [broker](#broker-and-controller),
[topic](#topics), [group](#groups) and [client metrics](#client-metrics-subscriptions) configs of Apache Kafka 4.4, each
followed by Milena's own.

The *Support* column shows how Milena treats a config:

- **supported**: it works as in Apache Kafka.
- **not needed**: any value is accepted and has no effect. The description explains why.
- **ignored**: not implemented. Setting it in a file causes a warning at startup, and clients can set only the default.
- **rejected**: not implemented, and unsafe to ignore. Only the default is accepted.

The *Update mode* column shows how to change a broker config:

- **read-only**: edit the file and restart the node.
- **cluster-wide**: dynamically, for all brokers or for one.
- **per-broker**: dynamically, for one broker.
- **per-listener**: dynamically, with the prefix `listener.name.<listener>.`.

Changes to topic, group and client metrics configs need no restart. Stricter retention and compaction configs apply
after a [grace period](../guides/topics.md#change-retention).

## Validation

`milena server --check --config server.properties` reports startup errors and warnings without starting the node or
opening its logs. Run it as the node's user, so that it also detects wrong file permissions.

An unknown config is ignored, with a warning that suggests the closest name. So is a topic config in a broker's file: use
the name in its *Server default* column instead. Startup fails only if ignoring the line would be unsafe:

| The name resembles | Startup fails |
|---|---|
| A TLS, SASL, authorizer or per-IP limit config | Unless that config already has this value |
| `listeners`, the inter-broker listener or `log.dirs` | Unless the file also sets that config, or the value is its default |
| Log or offset retention, `log.cleanup.policy`, `default.replication.factor`, `min.insync.replicas` or `delete.topic.enable` | Unless the file also sets that config, or the value is its default |
| One of Milena's own configs | Always |

## File format

Put comments on their own lines: in `log.retention.hours=24  # a day`, the comment is part of the value.

The file can be in UTF-8 (with or without a byte order mark), UTF-16 or a Windows code page. Apache Kafka always reads
Latin-1, so it turns the UTF-8 directory name `données` into `donnÃ©es`. Milena uses whichever directory contains data.
If neither does, it uses the name as written and logs a warning. Both interpret `donn\\u00e9es` the same way.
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
## Configs removed from Apache Kafka

These can remain in `server.properties`. Milena ignores them, and logs a warning at startup.

| Config | Removed in | Replacement |
|---|---|---|
";

fn section(page: &mut String, title: &str, resource: ResourceType) {
    let is_broker = resource == ResourceType::Broker;
    let falls_back = table::described(resource).iter().any(|def| !def.synonyms.is_empty());
    let defs = table::described(resource);
    let kafkas = defs.iter().filter(|def| def.origin == Origin::Kafka).count();
    let ours = match defs.len() - kafkas {
        0 => String::new(),
        ours => format!(", and Milena adds {ours}"),
    };
    let mut header = vec!["Config", "Type and values", "Default"];
    header.extend(is_broker.then_some("Update mode"));
    header.extend(falls_back.then_some(if is_broker { "Falls back to" } else { "Server default" }));
    header.extend(["Description", "Support"]);
    let rule = "|---".repeat(header.len());
    let _ = write!(page, "\n## {title}\n\nApache Kafka has {kafkas} of these configs{ours}.\n\n");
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
        Mode::PerBroker if ["listeners", "listener.security.protocol.map"].contains(&def.name) => "read-only",
        Mode::ReadOnly => "read-only",
        Mode::ClusterWide => "cluster-wide",
        Mode::PerBroker => "per-broker",
        Mode::PerListener => "per-listener",
        Mode::Resource => "",
    }
}

fn status(status: Status) -> &'static str {
    match status {
        Status::Works => "supported",
        Status::NotNeeded => "not needed",
        Status::NoEffectYet => "ignored",
        Status::WouldBreakAPromise => "rejected",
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
        Valid::OneOfAnyCase(allowed) => format!("{} (case-insensitive)", code(allowed)),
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
fn configuration_page() {
    super::page::check("configuration", "crates/pure/metadata/src/config/table", &page());
}
