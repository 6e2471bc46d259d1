//! Names that a `server.properties` may have, but the tables do not: configs that Apache Kafka has removed, and configs
//! of its plugins. Apache Kafka starts with both, and so does Milena, which also says what became of them.
//!
//! Source: the configs of each release from 0.8 on; Kafka's notes on upgrading.

/// A broker config that Apache Kafka has removed.
#[derive(Debug, PartialEq, Eq)]
pub struct Removed {
    /// The name; one that ends in a dot stands for all that begin with it.
    pub name: &'static str,
    /// The first release without it.
    pub since: &'static str,
    /// What took its place, or what to do.
    pub instead: &'static str,
}

const fn removed(since: &'static str, name: &'static str, instead: &'static str) -> Removed {
    Removed { name, since, instead }
}

const ZOOKEEPER: &str = "ZooKeeper is no longer used";
const UPGRADE: &str = "replaced by the cluster's metadata.version";
const ON_TOPICS: &str = "set it on the topic";

/// Sorted by release, then by name.
pub(super) const REMOVED: &[Removed] = &[
    removed("0.8.1", "log.cleanup.interval.mins", "use log.retention.check.interval.ms"),
    removed("0.8.1", "log.flush.interval.ms.per.topic", ON_TOPICS),
    removed("0.8.1", "log.retention.bytes.per.topic", ON_TOPICS),
    removed("0.8.1", "log.retention.hours.per.topic", ON_TOPICS),
    removed("0.8.1", "log.roll.hours.per.topic", ON_TOPICS),
    removed("0.8.1", "log.segment.bytes.per.topic", ON_TOPICS),
    removed("0.9.0", "controller.message.queue.size", "the queue has no limit"),
    removed("0.9.0", "replica.lag.max.messages", "use replica.lag.time.max.ms"),
    removed("3.0", "advertised.host.name", "use advertised.listeners"),
    removed("3.0", "advertised.port", "use advertised.listeners"),
    removed("3.0", "host.name", "use listeners"),
    removed("3.0", "port", "use listeners"),
    removed("3.0", "quota.consumer.default", "quotas are set on users and clients"),
    removed("3.0", "quota.producer.default", "quotas are set on users and clients"),
    removed("3.2", "zookeeper.sync.time.ms", ZOOKEEPER),
    removed("3.8", "unstable.metadata.versions.enable", "use unstable.feature.versions.enable"),
    removed("4.0", "alter.config.policy.kraft.compatibility.enable", "only KRaft mode is supported"),
    removed("4.0", "auto.include.jmx.reporter", "use metric.reporters"),
    removed("4.0", "broker.id.generation.enable", "use node.id"),
    removed("4.0", "control.plane.listener.name", "use controller.listener.names"),
    removed("4.0", "controlled.shutdown.max.retries", "the controller manages controlled shutdown"),
    removed("4.0", "controlled.shutdown.retry.backoff.ms", "the controller manages controlled shutdown"),
    removed("4.0", "delegation.token.master.key", "use delegation.token.secret.key"),
    removed("4.0", "eligible.leader.replicas.enable", "replaced by the eligible.leader.replicas.version feature"),
    removed("4.0", "inter.broker.protocol.version", UPGRADE),
    removed("4.0", "leader.imbalance.per.broker.percentage", "any imbalance is corrected"),
    removed("4.0", "log.message.downconversion.enable", "records are never converted for old clients"),
    removed("4.0", "log.message.format.version", "only one record format is supported"),
    removed(
        "4.0",
        "log.message.timestamp.difference.max.ms",
        "use log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms",
    ),
    removed("4.0", "metrics.jmx.blacklist", "use metrics.jmx.exclude"),
    removed("4.0", "metrics.jmx.whitelist", "use metrics.jmx.include"),
    removed("4.0", "offsets.commit.required.acks", "offset commits always wait for all in-sync replicas"),
    removed("4.0", "password.encoder.", "the metadata log stores passwords unencrypted"),
    removed("4.0", "reserved.broker.max.id", "use node.id"),
    removed("4.0", "zookeeper.", ZOOKEEPER),
    removed("4.1", "group.coordinator.new.enable", "the new group coordinator is always used"),
    removed("4.1", "group.share.max.groups", "the number of share groups has no limit"),
    removed("4.1", "metadata.log.segment.min.bytes", "use metadata.log.segment.bytes"),
    removed("4.1", "share.fetch.max.fetch.records", "replaced by the consumer's max.poll.records"),
    removed("4.3", "group.share.enable", "replaced by the share.version feature"),
];

/// A name that only a plugin of Apache Kafka uses, and what it is for. Without the plugin it has no effect there
/// either.
#[derive(Debug, PartialEq, Eq)]
pub struct OfAPlugin {
    /// The name; one that ends in a dot stands for all that begin with it.
    pub name: &'static str,
    /// What it is for, as text that follows the name.
    pub purpose: &'static str,
}

const AUTHORIZER: &str = "used only by the authorizer; without authorizer.class.name, every client has full access";
const JMX: &str = "used only by JMX, which is not supported; metrics are served at milena.http.listener";
const TIERED: &str = "used only by a tiered storage plugin, which Milena does not load";

pub(super) const OF_PLUGINS: &[OfAPlugin] = &[
    OfAPlugin { name: "allow.everyone.if.no.acl.found", purpose: AUTHORIZER },
    OfAPlugin {
        name: "config.providers.",
        purpose: "used only by a config provider that is not listed in config.providers",
    },
    OfAPlugin { name: "metrics.jmx.exclude", purpose: JMX },
    OfAPlugin { name: "metrics.jmx.include", purpose: JMX },
    OfAPlugin { name: "rlmm.config.", purpose: TIERED },
    OfAPlugin { name: "rsm.config.", purpose: TIERED },
    OfAPlugin { name: "super.users", purpose: AUTHORIZER },
];

/// Whether an entry of these tables covers a name.
pub(super) fn covers(entry: &str, name: &str) -> bool {
    entry == name || entry.ends_with('.') && name.starts_with(entry)
}

/// The topic configs that Apache Kafka 4.0 removed.
pub(super) const OF_TOPICS: [&str; 3] =
    ["message.downconversion.enable", "message.format.version", "message.timestamp.difference.max.ms"];
