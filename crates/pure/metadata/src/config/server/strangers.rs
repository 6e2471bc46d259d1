//! Names in a `server.properties` that are no configs of a broker.
//!
//! Apache Kafka ignores them, and many files have some. So such a name gets a warning. It stops the start only if it
//! seems to stand for a config whose loss would let others in, lose records, or put them into `/tmp`.

use super::{About, ServerConfigError};
use crate::config::{
    def::{ConfigDef, ResourceType, Status},
    properties::{Properties, Property},
    providers::{PROVIDERS, is_of_security},
    suggestion::Suggestion,
    table::{self, LISTENER_PREFIX},
    value,
};

/// Names near Kafka's that widespread tools write, and what to say about them.
const OF_TOOLS: [(&str, &str); 2] = [
    ("logs.dir", "ignored, as in Apache Kafka; Bitnami's chart sets it for application logs, not for topic data"),
    (
        "ssl.enabled.mechanisms",
        "ignored, as in Apache Kafka; use sasl.enabled.mechanisms to configure client authentication",
    ),
];

/// What would be lost with a config.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stake {
    /// Who gets in, or may do what. Another line for the same config does not make a misspelt one harmless.
    Access,
    /// Which listeners there are.
    Listeners,
    Records,
    Directory,
}

/// The configs with a stake, apart from those of TLS and logins. Those in one row stand in for each other.
const STAKES: [(Stake, &[&str]); 14] = [
    (Stake::Access, &["authorizer.class.name"]),
    (Stake::Access, &["connections.max.reauth.ms"]),
    (Stake::Access, &["listener.security.protocol.map"]),
    (Stake::Access, &["max.connections.per.ip", "max.connections.per.ip.overrides"]),
    (Stake::Listeners, &["inter.broker.listener.name", "security.inter.broker.protocol"]),
    (Stake::Listeners, &["listeners"]),
    (Stake::Records, &["default.replication.factor"]),
    (Stake::Records, &["delete.topic.enable"]),
    (Stake::Records, &["log.cleanup.policy"]),
    (Stake::Records, &["log.retention.hours", "log.retention.minutes", "log.retention.ms"]),
    (Stake::Records, &["min.insync.replicas"]),
    (Stake::Records, &["offsets.retention.minutes"]),
    (Stake::Directory, &["log.dir", "log.dirs"]),
    (Stake::Directory, &["metadata.log.dir"]),
];

/// The stake of a config, and the configs that stand in for it.
fn stake(name: &str) -> Option<(Stake, &'static [&'static str])> {
    let def = table::find_broker(name)?;
    let guards = def.status == Status::WouldBreakAPromise || def.status == Status::Works && is_of_security(def);
    STAKES.into_iter().find(|(_, names)| names.contains(&name)).or(guards.then_some((Stake::Access, &[])))
}

/// Why a line that seems to stand for this config stops the start, and what to mind when it is corrected.
pub(super) fn why_it_stops(meant: &str) -> Option<&'static str> {
    Some(match stake(meant).filter(|_| !meant.starts_with("milena."))?.0 {
        Stake::Access | Stake::Listeners => {
            "That config controls access, and this line has no effect: correct or remove it"
        }
        Stake::Records => {
            "That config can affect data retention or durability. Apache Kafka ignores this line, so remove it to keep \
             the current behavior"
        }
        Stake::Directory => {
            "Apache Kafka ignores this line, so a node that ran with it stored its data in /tmp/kafka-logs: move the \
             data before you correct the name"
        }
    })
}

/// Whether the node must not start without the effect that a line seems to ask for.
fn stops(property: &Property, meant: &ConfigDef, file: &Properties) -> bool {
    // The metadata are then with the records, which is safe.
    let Some((stake, alike)) = stake(meant.name).filter(|_| meant.name != "metadata.log.dir") else { return false };
    let parsed = |text: &str| value::parse(meant, text).ok();
    // A listener may have a value of its own.
    let holding = file.get(meant.name).or(meant.default).filter(|_| !property.key.starts_with(LISTENER_PREFIX));
    let changes_nothing = holding.and_then(parsed).is_some_and(|holding| Some(holding) == parsed(&property.value));
    !changes_nothing && (stake == Stake::Access || alike.iter().all(|name| file.get(name).is_none()))
}

/// Explains a name that is not a broker config. Fails if it is unsafe to ignore the line.
pub(super) fn explain(property: &Property, file: &Properties) -> Result<About, ServerConfigError> {
    let (key, name, line) = (property.key.as_str(), property.key.clone(), property.line);
    if let Some(removed) = table::removed(key) {
        return Ok(About::Removed(removed));
    }
    let is_foreign = property.value.contains('.') && !property.value.starts_with("org.apache.kafka.common.");
    if key.starts_with(PROVIDERS) && key.ends_with(".class") && is_foreign {
        return Ok(About::Other(
            "specifies a plugin, which Milena cannot load; configs cannot reference this provider".to_owned(),
        ));
    }
    if let Some(plugin) = table::of_a_plugin(key) {
        return Ok(About::OfAPlugin(plugin));
    }
    if let Some((_, text)) = OF_TOOLS.iter().find(|(name, _)| *name == key) {
        let error = ServerConfigError::Unknown { name, line, nearest: None }.into();
        return Ok(About::Slip { text: (*text).to_owned(), error });
    }
    for resource in [ResourceType::Topic, ResourceType::Group] {
        let Some(def) = table::find(resource, key) else { continue };
        let here = def.synonyms.first().map(|synonym| synonym.name);
        let is_default = def.default == Some(property.value.trim());
        let is_needed = here.and_then(table::find_broker).is_some_and(|here| stops(property, here, file));
        let error = ServerConfigError::NotOfABroker { name, line, resource, here };
        if is_needed && !is_default || key.starts_with("milena.") {
            return Err(error);
        }
        let kind = resource.word();
        let instead =
            here.map_or_else(|| format!("set it on the {kind}"), |here| format!("the broker equivalent is {here}"));
        let text = format!("ignored, as in Apache Kafka, because it is a {kind} config; {instead}");
        return Ok(About::Slip { text, error: error.into() });
    }
    // In a config of a listener, only the part after the prefix can be misspelt.
    let base = key.strip_prefix(LISTENER_PREFIX).and_then(|rest| rest.split_once('.')).map_or(key, |(_, base)| base);
    let misspelt = table::misspelt(ResourceType::Broker, base);
    let similar = misspelt.or_else(|| table::nearest(ResourceType::Broker, base));
    let nearest = Suggestion::new(ResourceType::Broker, base, Some(&property.value), similar);
    // Without its effect, such a line would leave a door open.
    let has = |words: &[&str]| key.split('.').any(|word| words.contains(&word));
    if has(&["crl"]) {
        return Err(ServerConfigError::Unknown { name, line, nearest: Some(Suggestion::of(security::ssl::CRL)) });
    }
    let has_misspelt_prefix = key.starts_with("listener") && !key.starts_with(LISTENER_PREFIX) && has(&["sasl", "ssl"]);
    // No file of Apache Kafka has one of Milena's configs.
    let is_ours = [Some(key), misspelt].into_iter().flatten().any(|name| name.starts_with("milena."));
    let is_needed = misspelt.and_then(table::find_broker).is_some_and(|meant| stops(property, meant, file));
    if is_needed || is_ours || has_misspelt_prefix {
        return Err(ServerConfigError::Unknown { name, line, nearest });
    }
    // With the name of a directory in its place, the node would no longer find its data.
    let nearest = nearest.filter(|meant| stake(meant.name).is_none_or(|(stake, _)| stake != Stake::Directory));
    let about = About::Unknown { nearest };
    // A name that is so near one of Kafka's is no part of a secret, even if it has no dot.
    Ok(match misspelt {
        Some(_) => {
            About::Slip { text: about.to_string(), error: ServerConfigError::Unknown { name, line, nearest }.into() }
        }
        None => about,
    })
}
