//! Turns log levels, from `--log` and from clients, into a filter that also accepts the targets of earlier releases.

use broker::loggers::{AUTHORIZER_LOGGER, Loggers, REQUEST_LOGGER};
use tracing_subscriber::filter::{LevelFilter, Targets};

use crate::terminal::note;

#[cfg(test)]
mod tests;

/// Released targets, each with the target that its lines have now. If lines have moved twice, the later move comes
/// later. Do not add to this list: code that moves keeps its target in a `LOG_TARGET` constant.
const MOVED: &[(&str, &str)] = &[
    ("milena_broker", "milena_server"),
    ("milena_broker::cleaner", "milena_broker::replicas::cleaner"),
    ("milena_broker::groups", "milena_broker::coordinators"),
    ("milena_broker::log_dirs", "milena_broker::replicas::log_dirs"),
    ("milena_broker::metadata_log", "milena_broker::quorum"),
    ("milena_broker::mover", "milena_broker::replicas::mover"),
    ("milena_broker::partition", "milena_broker::replicas::partition"),
    ("milena_broker::runtime::opener", "milena_broker::work::opener"),
    ("milena_broker::scrubber", "milena_broker::replicas::scrubber"),
    ("milena_broker::space", "milena_broker::replicas::space"),
    ("milena_server::http", "milena_server::metrics"),
    ("milena_server::metrics::pages", "milena_server::metrics::listener"),
    ("milena_broker::node", "milena_broker::work"),
    ("milena_broker::dispatch", "milena_broker::request"),
    ("milena_broker::shares::store", "milena_broker::shares::persister"),
    ("milena_broker::replicas::remote::open_copies", "milena_broker::replicas::remote::index_cache"),
    ("milena_broker::replicas::remote::outlook", "milena_broker::replicas::remote::forecast"),
    ("milena_broker::request::rights", "milena_broker::request::authorizer"),
    ("milena_broker::controller", "milena_broker::state"),
    ("milena_broker::broker::new_topics", "milena_broker::audit"),
    ("milena_server::runtime::renewal", "milena_server::runtime::reconfiguration"),
    ("milena_server", "milena_broker::replicas::checks"),
    ("milena_server::net", "milena_broker::replicas::checks"),
    ("milena_server::net::findings", "milena_broker::replicas::checks::directories"),
    ("milena_server::net::flawed_logs", "milena_broker::replicas::checks::logs"),
    ("milena_server", "milena_broker::replicas::repair::task"),
    ("milena_server::net", "milena_broker::replicas::repair::task"),
    ("milena_server::net::flawed_logs", "milena_broker::replicas::repair::task"),
    ("milena_broker::replicas::partition", "milena_broker::replicas::repair::task"),
    ("milena_server::net::meta_file", "milena_broker::replicas::checks::meta_properties"),
    ("milena_broker::request", "milena_broker::dispatch::startup"),
    ("milena_broker::request::authorizer", "milena_broker::dispatch::startup"),
];

/// The levels that were set explicitly. Of two for the same target, the later one applies.
#[derive(Clone, Debug, Default)]
pub(super) struct Directives {
    pub(super) default: Option<LevelFilter>,
    targets: Vec<(String, LevelFilter)>,
    /// The levels that clients have set, after those of `targets`.
    pub(super) runtime: Vec<(String, LevelFilter)>,
}

impl Directives {
    pub(super) fn with_default(level: LevelFilter) -> Self {
        // The object store library logs each retry without naming the object. The node reports permanent failures.
        let targets = vec![("object_store".to_owned(), level.min(LevelFilter::WARN))];
        Self { default: Some(level), targets, runtime: Vec::new() }
    }

    /// Parses a text such as `info,milena_server::net=debug`. A typo must not keep a node from starting, so an invalid
    /// part is reported and ignored.
    pub(super) fn parse(text: &str) -> Self {
        let mut directives = Self::default();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            match part.parse::<Targets>() {
                Ok(parsed) => {
                    directives.default = parsed.default_level().or(directives.default);
                    directives.targets.extend(parsed);
                }
                Err(error) => note!("milena: ignoring '{part}' in --log: {error}"),
            }
        }
        directives
    }

    pub(super) fn to_filter(&self) -> Targets {
        // These two log every request, so the default level does not enable their debug lines.
        let explicit = [&self.targets[..], &self.runtime].concat();
        let is_set = |name: &str| explicit.iter().any(|(target, _)| name.starts_with(target));
        let quiet = self.default.unwrap_or(LevelFilter::OFF).min(LevelFilter::INFO);
        let verbose =
            [AUTHORIZER_LOGGER, REQUEST_LOGGER].into_iter().filter(|name| !is_set(name)).map(|name| (name, quiet));
        // Each logger that clients can list has its own level, which setting another one must not change.
        let at_runtime = implied(&self.runtime).filter(|(alias, _)| Loggers::find(alias).is_none());
        let implied = implied(&self.targets).chain(at_runtime);
        // Explicit levels come last, so that they replace implied ones.
        let filter = Targets::new().with_targets(verbose).with_targets(implied).with_targets(explicit.clone());
        self.default.into_iter().fold(filter, Targets::with_default)
    }
}

/// The levels for the current targets of lines that have moved out of `levels`' targets.
fn implied(levels: &[(String, LevelFilter)]) -> impl Iterator<Item = (String, LevelFilter)> {
    levels.iter().flat_map(|(target, level)| {
        let mut names = vec![target.clone()];
        for (old, new) in MOVED {
            let moved = names.iter().filter(|name| name.starts_with(old)).map(|name| name.replacen(old, new, 1));
            names.extend(moved.collect::<Vec<_>>());
        }
        // The target covers these already, and as longer names they would override the levels in between.
        names.into_iter().filter(move |name| !name.starts_with(target)).map(|name| (name, *level))
    })
}
