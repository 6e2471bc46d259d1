//! The log levels that clients set while a node runs. They last until it restarts.
//!
//! A logger is `root`, a module of Milena, or one of Apache Kafka's names, which stands for the modules that do the
//! same job. A level holds for all names below it that have none of their own.
//!
//! Source: KIP-412; Kafka `RuntimeLoggerManager`, `LoggingController`.

use std::sync::OnceLock;

use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;

pub(crate) const ROOT: &str = "root";

/// At DEBUG, this has a line for each request.
pub const REQUEST_LOGGER: &str = "kafka.request.logger";

/// At DEBUG, this also says what was allowed.
pub const AUTHORIZER_LOGGER: &str = "kafka.authorizer.logger";

/// Apache Kafka's levels. The last name of a filter is the one that is shown for it.
pub const LEVELS: [(&str, LevelFilter); 6] = [
    ("FATAL", LevelFilter::ERROR),
    ("ERROR", LevelFilter::ERROR),
    ("WARN", LevelFilter::WARN),
    ("INFO", LevelFilter::INFO),
    ("DEBUG", LevelFilter::DEBUG),
    ("TRACE", LevelFilter::TRACE),
];

const MODULES: [&str; 23] = [
    "milena",
    "milena_broker",
    "milena_broker::audit",
    "milena_broker::authenticator",
    "milena_broker::broker",
    "milena_broker::controller",
    "milena_broker::coordinators",
    "milena_broker::handlers",
    "milena_broker::quorum",
    "milena_broker::quotas",
    "milena_broker::replicas",
    "milena_broker::replicas::cleaner",
    "milena_broker::replicas::fetcher",
    "milena_broker::replicas::remote",
    "milena_broker::shares",
    "milena_broker::state",
    "milena_broker::work",
    "milena_registry",
    "milena_registry::audit",
    "milena_server",
    "milena_server::net",
    "milena_storage",
    "milena_web",
];

const CLEANER: &[&str] = &["milena_broker::replicas::cleaner"];
const CONTROLLER: &[&str] = &["milena_broker::controller"];
const HANDLERS: &[&str] = &["milena_broker::handlers", "milena_broker::dispatch"];
const NETWORK: &[&str] = &["milena_server::net"];
const QUOTAS: &[&str] = &["milena_broker::quotas"];

/// Apache Kafka's names, with the targets of their lines here.
const OF_KAFKA: [(&str, &[&str]); 27] = [
    ("kafka", &["milena"]),
    (AUTHORIZER_LOGGER, &[AUTHORIZER_LOGGER]),
    ("kafka.cluster.Replica", &["milena_broker::replicas::partition"]),
    ("kafka.controller", CONTROLLER),
    ("kafka.coordinator", &["milena_broker::coordinators"]),
    ("kafka.log.LogCleaner", CLEANER),
    ("kafka.network.Processor", NETWORK),
    ("kafka.network.RequestChannel$", NETWORK),
    ("kafka.network.SocketServer", NETWORK),
    (REQUEST_LOGGER, &[REQUEST_LOGGER]),
    ("kafka.server.ControllerServer", CONTROLLER),
    ("kafka.server.KafkaApis", HANDLERS),
    ("kafka.server.KafkaRequestHandler", HANDLERS),
    ("kafka.server.ReplicaFetcherThread", &["milena_broker::replicas::fetcher"]),
    ("kafka.server.ReplicaManager", &["milena_broker::replicas"]),
    ("org.apache.kafka", &["milena"]),
    ("org.apache.kafka.common.security", &["milena_broker::authenticator"]),
    ("org.apache.kafka.controller", CONTROLLER),
    ("org.apache.kafka.coordinator", &["milena_broker::coordinators"]),
    ("org.apache.kafka.raft", &["milena_broker::quorum"]),
    ("org.apache.kafka.server.log.remote.storage", &["milena_broker::replicas::remote"]),
    ("org.apache.kafka.server.quota.ClientQuotaManager", QUOTAS),
    ("org.apache.kafka.server.quota.ClientQuotaManager$ThrottledChannelReaper", QUOTAS),
    ("org.apache.kafka.storage.internals.log.Cleaner", CLEANER),
    ("org.apache.kafka.storage.internals.log.LogCleaner", CLEANER),
    ("org.apache.kafka.storage.internals.log.LogCleaner$CleanerThread", CLEANER),
    ("state.change.logger", &["milena_broker::state"]),
];

/// The filter of the process's log.
pub trait Filter: Send + Sync {
    /// Takes the filter of the start with these changes. Of two levels for one target, the later counts.
    fn change(&self, root: Option<LevelFilter>, targets: &[(&str, LevelFilter)]);

    /// The level of a target now.
    fn level_of(&self, target: &str) -> LevelFilter;
}

/// The levels that clients have set.
#[derive(Default)]
pub struct Loggers {
    /// In the order in which they were set, because two names may stand for the same module.
    set: Mutex<Vec<(&'static str, (&'static str, LevelFilter))>>,
    /// A process without one has no log.
    pub filter: OnceLock<Box<dyn Filter>>,
}

impl std::fmt::Debug for Loggers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Loggers").field("set", &self.set).finish_non_exhaustive()
    }
}

/// Each logger with its targets.
fn all() -> impl Iterator<Item = (&'static str, &'static [&'static str])> {
    let modules: &'static [&'static str] = &MODULES;
    let own = modules.iter().map(|module| (*module, std::slice::from_ref(module)));
    [(ROOT, &[""][..])].into_iter().chain(OF_KAFKA).chain(own)
}

impl Loggers {
    /// The logger of this name, if there is one.
    #[must_use]
    pub fn find(name: &str) -> Option<&'static str> {
        all().map(|(known, _)| known).find(|known| *known == name)
    }

    /// Sets the level of a logger to one of [`LEVELS`], or lets it follow the one above it again.
    pub fn set(&self, name: &'static str, level: Option<(&'static str, LevelFilter)>) {
        let set = &mut *self.set.lock();
        set.retain(|(known, _)| *known != name);
        set.extend(level.map(|level| (name, level)));
        let (mut root, mut targets) = (None, Vec::new());
        for &(name, (_, level)) in &*set {
            match all().find(|(known, _)| *known == name) {
                Some((ROOT, _)) | None => root = Some(level),
                Some((_, own)) => targets.extend(own.iter().map(|target| (*target, level))),
            }
        }
        self.filter.get().inspect(|filter| filter.change(root, &targets));
    }

    /// Each logger with its level.
    pub(crate) fn levels(&self) -> Vec<(&'static str, &'static str)> {
        let set = self.set.lock();
        let level = |(name, targets): (&'static str, &[&str])| {
            let own = set.iter().find(|(known, _)| *known == name).map(|(_, level)| *level);
            let actual = self.filter.get().map(|filter| filter.level_of(targets[0]));
            let shown = match (own, actual.unwrap_or(own.map_or(LevelFilter::OFF, |(_, level)| level))) {
                (Some((word, own)), actual) if own == actual => word,
                (_, actual) => LEVELS.iter().rfind(|(_, level)| *level == actual).map_or("OFF", |(word, _)| word),
            };
            (name, shown)
        };
        all().map(level).collect()
    }
}
