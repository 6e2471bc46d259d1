//! Answers DescribeConfigs: every config of a resource, with its value and where that comes from.
//!
//! The *synonyms* of an entry are all the places that hold a value for it, the strongest first. Its source is that of
//! the first one. We keep two habits of Kafka, because its tools show them:
//!
//! - A list of synonyms that does not contain the config's own first name is dropped. So if a file sets only
//!   `log.retention.hours`, `retention.ms` of a topic has no synonyms and the source *default*.
//! - A topic config without a corresponding broker config has no synonyms, but such a group config shows its own
//!   default.
//!
//! Source: Kafka `ConfigHelper`.

use super::def::{ConfigDef, Origin, ResourceType};
use super::layers::{BrokerLayers, Overrides};
use super::properties::has_name;
use super::table::{self, LISTENER_PREFIX};
use super::value;
use crate::mirror::split_config_name;

/// One config of a resource as DescribeConfigs shows it.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The config's name.
    pub name: String,
    /// The value in effect; `None` if it is unset or must not be shown.
    pub value: Option<String>,
    /// Where the value comes from.
    pub source: Source,
    /// Whether the value must not be shown.
    pub is_sensitive: bool,
    /// Whether only a restart changes it.
    pub is_read_only: bool,
    /// All places that hold a value for it, the strongest first.
    pub synonyms: Vec<SynonymValue>,
    /// The code of its type, 0 if the config is unknown.
    pub kind_code: i8,
    /// What it means.
    pub doc: Option<&'static str>,
}

/// A place that holds a value for a config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SynonymValue {
    /// The name it has there.
    pub name: String,
    /// The text there; `None` when it must not be shown.
    pub value: Option<String>,
    /// The place.
    pub source: Source,
}

/// Where a value comes from. [`Source::code`] is its code in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Set on the topic.
    Topic,
    /// Set at run time on this broker.
    Broker,
    /// Set at run time for all brokers.
    ClusterDefault,
    /// In the file.
    File,
    /// The default.
    Default,
    /// Set on the client metrics subscription.
    ClientMetrics,
    /// Set on the group.
    Group,
    /// The level of a logger.
    Logger,
}

impl Source {
    /// The code in DescribeConfigs (Kafka `DescribeConfigsResponse.ConfigSource`).
    pub fn code(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::Broker => 2,
            Self::ClusterDefault => 3,
            Self::File => 4,
            Self::Default => 5,
            Self::Logger => 6,
            Self::ClientMetrics => 7,
            Self::Group => 8,
        }
    }
}

/// The configs of a topic with these overrides.
pub fn describe_topic(broker: BrokerLayers<'_>, overrides: &Overrides) -> Vec<Entry> {
    describe_topic_where(broker, overrides, |_| true)
}

/// Only those whose name `is_wanted`. Health checks request a few configs of every topic.
pub fn describe_topic_where(
    broker: BrokerLayers<'_>,
    overrides: &Overrides,
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<Entry> {
    describe_on_broker(ResourceType::Topic, Source::Topic, broker, overrides, is_wanted)
}

/// The configs of a new topic, as CreateTopics returns them. Their source is the layer in which one of their broker
/// configs is set: the controller does not have the first habit above.
///
/// Source: Kafka `KafkaConfigSchema.resolveEffectiveTopicConfig`.
pub fn describe_new_topic(broker: BrokerLayers<'_>, overrides: &Overrides) -> Vec<Entry> {
    let mut entries = describe_topic(broker, overrides);
    for entry in entries.iter_mut().filter(|entry| !overrides.contains_key(&entry.name)) {
        let behind = table::find(ResourceType::Topic, &entry.name).map_or(&[][..], |def| def.synonyms);
        let is_set = |layer: &Overrides| behind.iter().any(|synonym| layer.contains_key(synonym.name));
        let set = broker.by_source().into_iter().find(|(layer, _)| is_set(layer));
        entry.source = set.map_or(Source::Default, |(_, source)| source);
    }
    entries
}

/// The configs of a group with these overrides.
pub fn describe_group(broker: BrokerLayers<'_>, overrides: &Overrides) -> Vec<Entry> {
    describe_on_broker(ResourceType::Group, Source::Group, broker, overrides, |_| true)
}

/// The configs of a client metrics subscription with these overrides.
pub fn describe_client_metrics(overrides: &Overrides) -> Vec<Entry> {
    let entry = |def: &&'static ConfigDef| {
        let own = overrides.get(def.name).and_then(|text| value::parse(def, text).ok()).map(|value| value.to_string());
        let synonyms = own.clone().map(|value| SynonymValue {
            name: def.name.to_owned(),
            value: Some(value),
            source: Source::ClientMetrics,
        });
        let value = own.or_else(|| def.default.map(str::to_owned));
        resource_entry(def, value, synonyms.into_iter().collect())
    };
    table::described(ResourceType::ClientMetrics).iter().map(entry).collect()
}

fn describe_on_broker(
    resource: ResourceType,
    source: Source,
    broker: BrokerLayers<'_>,
    overrides: &Overrides,
    is_wanted: impl Fn(&str) -> bool,
) -> Vec<Entry> {
    let entry = |def: &&'static ConfigDef| {
        let value = broker.effective(def, overrides).map(|value| value.to_string());
        let mut synonyms = match def.synonyms.first() {
            Some(first) => broker_synonyms(broker, first.name, false),
            None if resource == ResourceType::Group => own_default(def).into_iter().collect(),
            None => Vec::new(),
        };
        if overrides.contains_key(def.name) {
            let own = SynonymValue { name: def.name.to_owned(), value: value.clone(), source };
            synonyms.insert(0, own);
        }
        resource_entry(def, value, synonyms)
    };
    let of_name = overrides.keys().filter_map(|name| table::find(resource, name));
    let internal: Vec<_> = of_name.filter(|def| def.origin == Origin::Internal).collect();
    table::described(resource).iter().chain(&internal).filter(|def| is_wanted(def.name)).map(entry).collect()
}

fn own_default(def: &ConfigDef) -> Option<SynonymValue> {
    let value = def.default?.to_owned();
    Some(SynonymValue { name: def.name.to_owned(), value: Some(value), source: Source::Default })
}

fn resource_entry(def: &'static ConfigDef, value: Option<String>, synonyms: Vec<SynonymValue>) -> Entry {
    Entry {
        name: def.name.to_owned(),
        value,
        source: source_of(&synonyms),
        is_sensitive: def.is_sensitive(),
        is_read_only: false,
        synonyms,
        kind_code: def.kind.code(),
        doc: Some(def.doc),
    }
}

fn source_of(synonyms: &[SynonymValue]) -> Source {
    synonyms.first().map_or(Source::Default, |synonym| synonym.source)
}

/// The configs of this broker: all documented ones, and any others that are set.
pub fn describe_broker(broker: BrokerLayers<'_>) -> Vec<Entry> {
    let known = table::described(ResourceType::Broker);
    let mut entries: Vec<Entry> = known
        .iter()
        .map(|def| broker_entry(broker, def.name, broker.value(def.name).map(|value| value.to_string())))
        .collect();
    // An unknown name in the file may be a line of a secret.
    let of_file =
        broker.file.iter().filter(|(name, value)| has_name(name, value) || table::find_broker(name).is_some());
    let dynamic = broker.cluster_default.keys().chain(broker.per_broker.keys());
    let mut others: Vec<&String> = of_file.map(|(name, _)| name).chain(dynamic).collect();
    others.retain(|name| !known.iter().any(|def| def.name == name.as_str()));
    others.sort();
    others.dedup();
    for name in others {
        let layers = [broker.per_broker, broker.cluster_default, broker.file];
        let value = layers.iter().find_map(|layer| layer.get(name)).cloned();
        entries.push(broker_entry(broker, name, value));
    }
    entries
}

/// The configs that were set at run time for all brokers.
pub fn describe_cluster_default(cluster_default: &Overrides) -> Vec<Entry> {
    let nothing = Overrides::new();
    let layers = BrokerLayers { per_broker: &nothing, cluster_default, file: &nothing };
    let entry = |(name, value): (&String, &String)| {
        let mut entry = broker_entry(layers, name, Some(value.clone()));
        entry.synonyms.retain(|synonym| synonym.source == Source::ClusterDefault);
        entry.source = source_of(&entry.synonyms);
        entry
    };
    cluster_default.iter().map(entry).collect()
}

fn broker_entry(broker: BrokerLayers<'_>, name: &str, value: Option<String>) -> Entry {
    let def = table::find_stored(name);
    // An unknown config might be a secret.
    let is_sensitive = def.is_none_or(ConfigDef::is_sensitive);
    let synonyms = broker_synonyms(broker, name, is_sensitive);
    // A listener's own value is not dynamic under its full name.
    let is_read_only = name.starts_with(LISTENER_PREFIX)
        || def.is_none_or(|def| def.is_read_only() && split_config_name(name).is_none());
    Entry {
        name: name.to_owned(),
        value: value.filter(|_| !is_sensitive),
        source: source_of(&synonyms),
        is_sensitive,
        is_read_only,
        synonyms,
        kind_code: def.map_or(0, |def| def.kind.code()),
        doc: def.map(|def| def.doc),
    }
}

impl<'a> BrokerLayers<'a> {
    /// The values that were set, the strongest layer first.
    fn by_source(self) -> [(&'a Overrides, Source); 3] {
        [(self.per_broker, Source::Broker), (self.cluster_default, Source::ClusterDefault), (self.file, Source::File)]
    }
}

/// All places with a value for a broker config, layer by layer, starting with the one where it first occurs.
fn broker_synonyms(broker: BrokerLayers<'_>, name: &str, is_sensitive: bool) -> Vec<SynonymValue> {
    let names = same_setting(name);
    let mut found = Vec::new();
    for (layer, source) in broker.by_source() {
        let held = names.iter().filter_map(|name| Some((*name, layer.get(*name)?)));
        found.extend(held.map(|(name, value)| (name, value.as_str(), source)));
    }
    // In Kafka, the replication rates have no default: they exist only as dynamic configs.
    let is_dynamic_only = |def: &ConfigDef| def.origin == Origin::Internal && !def.is_read_only();
    let known = |name| table::find(ResourceType::Broker, name).filter(|def| !is_dynamic_only(def));
    let held = names.iter().filter_map(|name| Some((*name, known(name)?.default?)));
    found.extend(held.map(|(name, value)| (name, value, Source::Default)));
    let from_own = found.into_iter().skip_while(|(found, ..)| *found != name);
    from_own
        .map(|(name, value, source)| SynonymValue {
            name: name.to_owned(),
            value: (!is_sensitive).then(|| value.to_owned()),
            source,
        })
        .collect()
}

/// The broker configs for the same setting, the strongest first: in other units, or without a listener.
fn same_setting(name: &str) -> Vec<&str> {
    const SAME: [&[&str]; 3] = [
        &["log.roll.ms", "log.roll.hours"],
        &["log.roll.jitter.ms", "log.roll.jitter.hours"],
        &["log.retention.ms", "log.retention.minutes", "log.retention.hours"],
    ];
    if let Some(same) = SAME.iter().find(|same| same.contains(&name)) {
        return same.to_vec();
    }
    if name == "log.flush.interval.ms" {
        return vec![name, "log.flush.scheduler.interval.ms"];
    }
    match table::find_broker(name) {
        Some(def) if name.starts_with(LISTENER_PREFIX) => vec![name, def.name],
        _ => vec![name],
    }
}
