//! Every config of Kafka 4.4 and of Milena, in readable tables, one file per subject.
//!
//! A row is: name, type, default (`none` for null), valid values, how it may be changed, whether Milena supports it,
//! and what it means; `from [..]` names the broker configs behind a topic's or group's config.
//!
//! The docs, the defaults and the ranges are those of Apache Kafka 4.4.0. DescribeConfigs lists 350 broker configs, 37
//! topic configs, 21 group configs and 3 of client metrics; it lists internal ones only if they are set.

use std::sync::LazyLock;

use super::def::{ConfigDef, Mode, Origin, ResourceType};
use protocol::sorted::SortedMap;

macro_rules! configs {
    (@default none) => { None };
    (@default $value:literal) => { Some($value) };
    ($vis:vis static $table:ident, $origin:ident:
        $($name:literal, $kind:ident, $default:tt, $valid:expr, $mode:ident, $status:ident, $doc:literal
            $(, from [$($synonym:expr),+ $(,)?])?;)+
    ) => {
        $vis static $table: &[ConfigDef] = &[$(ConfigDef {
            name: $name,
            kind: Kind::$kind,
            default: configs!(@default $default),
            valid: $valid,
            mode: Mode::$mode,
            status: Status::$status,
            origin: Origin::$origin,
            doc: $doc,
            synonyms: &[$($($synonym),+)?],
        }),+];
    };
}

mod broker_groups;
mod broker_log;
mod broker_network;
mod broker_quorum;
mod broker_remote;
mod broker_replication;
mod broker_sasl;
mod broker_security;
mod broker_share;
mod broker_transactions;
mod group;
mod internal;
mod milena;
mod mirror;
mod removed;
mod spelling;
mod topic;

pub use removed::{OfAPlugin, Removed};
use spelling::Spellings;

/// The names that the rows of a table use.
mod prelude {
    pub(super) use crate::config::def::Valid::*;
    pub(super) use crate::config::def::{ConfigDef, Kind, Mode, Origin, Status, Synonym};

    pub(super) const COMPRESSION_TYPES: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];
    pub(super) const SECURITY_PROTOCOLS: &[&str] = &["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
}

/// The configs of one kind of resource.
struct Table {
    by_name: SortedMap<&'static str, &'static ConfigDef>,
    described: Vec<&'static ConfigDef>,
    spellings: Spellings,
}

impl Table {
    fn of(parts: &[&'static [ConfigDef]]) -> Self {
        let by_name: SortedMap<_, _> = parts.iter().copied().flatten().map(|def| (def.name, def)).collect();
        let of_origin = |origin| by_name.values().copied().filter(move |def| def.origin == origin);
        let described: Vec<_> = of_origin(Origin::Kafka).chain(of_origin(Origin::Milena)).collect();
        let spellings = Spellings::of(described.iter().map(|def| def.name));
        Self { by_name, described, spellings }
    }
}

static BROKER: LazyLock<Table> = LazyLock::new(|| {
    Table::of(&[
        broker_groups::GROUPS,
        broker_log::LOG,
        broker_network::NETWORK,
        broker_quorum::QUORUM,
        broker_remote::REMOTE,
        broker_replication::REPLICATION,
        broker_sasl::SASL,
        broker_security::SECURITY,
        broker_security::TLS,
        broker_share::SHARE,
        broker_transactions::TRANSACTIONS,
        internal::INTERNAL,
        milena::BROKER,
    ])
});
static TOPIC: LazyLock<Table> =
    LazyLock::new(|| Table::of(&[topic::TOPIC, internal::TOPIC, milena::TOPIC, milena::SCHEMA_IDS]));
static GROUP: LazyLock<Table> = LazyLock::new(|| Table::of(&[group::GROUP, internal::GROUP]));
static CLIENT_METRICS: LazyLock<Table> = LazyLock::new(|| Table::of(&[group::CLIENT_METRICS]));

fn table(resource: ResourceType) -> &'static Table {
    match resource {
        ResourceType::Topic => &TOPIC,
        ResourceType::Broker => &BROKER,
        ResourceType::ClientMetrics => &CLIENT_METRICS,
        ResourceType::Group => &GROUP,
    }
}

/// The configs DescribeConfigs lists for a resource: Kafka's by name, then Milena's by name.
pub fn described(resource: ResourceType) -> &'static [&'static ConfigDef] {
    &table(resource).described
}

/// The config of that name, internal ones included.
pub fn find(resource: ResourceType, name: &str) -> Option<&'static ConfigDef> {
    table(resource).by_name.get(name).copied()
}

/// The broker config with this name. The name may begin with the prefix of a listener, `listener.name.<listener>.`, and
/// after it that of a SASL mechanism. The name of a listener may have dots.
pub fn find_broker(name: &str) -> Option<&'static ConfigDef> {
    let Some(rest) = name.strip_prefix(LISTENER_PREFIX) else { return find(ResourceType::Broker, name) };
    rest.match_indices('.').find_map(|(dot, _)| find(ResourceType::Broker, &rest[dot + 1..]))
}

/// The definition of a mirror's key, such as `topics.include` or `sasl.jaas.config`.
pub fn find_mirror(key: &str) -> Option<&'static ConfigDef> {
    let shared = || find(ResourceType::Broker, key).filter(|_| mirror::SHARED.contains(&key));
    mirror::OWN.iter().find(|def| def.name == key).or_else(shared)
}

/// Like [`find_broker`], but it also knows `milena.mirror.NAME.KEY`. It decides whether a stored value may be shown.
pub fn find_stored(name: &str) -> Option<&'static ConfigDef> {
    crate::mirror::split_config_name(name).map_or_else(|| find_broker(name), |(_, key)| find_mirror(key))
}

/// Whether a stored config comes from a newer version or a plugin. One that Apache Kafka has removed does not count.
pub fn is_unknown(resource: ResourceType, name: &str) -> bool {
    match resource {
        ResourceType::Broker => find_stored(name).is_none() && removed(name).is_none(),
        ResourceType::Topic if removed::OF_TOPICS.contains(&name) => false,
        _ => find(resource, name).is_none(),
    }
}

/// Whether a broker config has an effect under the prefix of a listener.
pub fn works_for_a_listener(def: &ConfigDef) -> bool {
    const WORKING: [&str; 10] = [
        "connections.max.reauth.ms",
        "max.connection.creation.rate",
        "max.connections",
        "milena.ssl.crl.location",
        "milena.ssl.key.location",
        "sasl.enabled.mechanisms",
        "sasl.jaas.config",
        "ssl.allow.dn.changes",
        "ssl.allow.san.changes",
        "ssl.principal.mapping.rules",
    ];
    let is_of_logins = ["sasl.kerberos.", "sasl.login.", "sasl.oauthbearer.", "sasl.server.max."];
    WORKING.contains(&def.name)
        || is_of_logins.iter().any(|start| def.name.starts_with(start))
        || def.name.starts_with("ssl.") && def.mode != Mode::ReadOnly
}

/// Whether it also has one with the name of a mechanism behind that prefix, in lower case.
pub fn works_for_a_mechanism(name: &str, mechanism: &str) -> bool {
    let is_of_oauth = name.starts_with("sasl.oauthbearer.") || name.starts_with("sasl.login.") && name.ends_with(".ms");
    ["sasl.jaas.config", "connections.max.reauth.ms"].contains(&name)
        || name.ends_with(".class")
        || is_of_oauth && mechanism == "oauthbearer"
}

/// What became of a broker config that Apache Kafka once had.
pub fn removed(name: &str) -> Option<&'static Removed> {
    removed::REMOVED.iter().find(|removed| removed::covers(removed.name, name))
}

/// Every broker config that Apache Kafka has removed, by the release that no longer has it.
pub fn all_removed() -> &'static [Removed] {
    removed::REMOVED
}

/// The purpose of a name that only a plugin of Apache Kafka uses.
pub fn of_a_plugin(name: &str) -> Option<&'static OfAPlugin> {
    removed::OF_PLUGINS.iter().find(|plugin| removed::covers(plugin.name, name))
}

/// The prefix of configs for a single listener.
pub const LISTENER_PREFIX: &str = "listener.name.";

/// The most similar known name, if it is close enough to be worth a hint.
pub fn nearest(resource: ResourceType, name: &str) -> Option<&'static str> {
    table(resource).spellings.within(name, (name.len() / 4).max(2))
}

/// The known name that the operator probably meant: it differs by a typing error, or only in the separators of its
/// words.
pub fn misspelt(resource: ResourceType, name: &str) -> Option<&'static str> {
    let spellings = &table(resource).spellings;
    spellings.with_same_letters(name).or_else(|| spellings.within(name, (name.len() / 10).max(2)))
}
