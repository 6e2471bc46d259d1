//! What `dev`, `server` and `format` share: logging, configuration errors, and running a node.

use std::{fmt::Display, io::IsTerminal};

use anyhow::{Error, Result, anyhow, bail};
use clap::{Args, ValueEnum};
use metadata::config::server::ServerConfigError;
use server::runtime::{End, Server, StartError};
use tracing_subscriber::{
    filter::{LevelFilter, Targets},
    layer::SubscriberExt,
    util::SubscriberInitExt,
};

pub(super) mod connector;
pub(super) mod http_users;
mod levels;
mod lines;
pub(super) mod schemas;

use lines::{EscapedFields, EscapedJson};

use super::health::{self, Stage};
use crate::terminal::note;

/// The options for the node's own log, which goes to standard error.
#[derive(Debug, Args)]
pub(crate) struct Log {
    /// The log format
    #[arg(long, value_name = "FORMAT", value_enum, default_value_t = LogFormat::Text)]
    log_format: LogFormat,
    /// The log level (error, warn, info, debug or trace), or a filter such as warn,milena_broker::audit=info
    #[arg(long, value_name = "FILTER", env = "MILENA_LOG")]
    log: Option<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum LogFormat {
    /// Lines of text
    Text,
    /// One JSON object per line
    Json,
}

impl Log {
    /// The same options for another process.
    pub(crate) fn arguments(&self) -> Vec<String> {
        let format = match self.log_format {
            LogFormat::Text => "text",
            LogFormat::Json => "json",
        };
        let log = self.log.iter().flat_map(|filter| ["--log".to_owned(), filter.clone()]);
        ["--log-format".to_owned(), format.to_owned()].into_iter().chain(log).collect()
    }

    /// Starts logging, at the level `default` unless the options say otherwise.
    pub(crate) fn start(&self, default: LevelFilter) {
        // The library for object stores logs each retry, and names no object. The node reports what fails for good.
        let usual = || Targets::new().with_default(default).with_target("object_store", default.min(LevelFilter::WARN));
        let filter = self.log.as_deref().map_or_else(usual, filter);
        let registry = tracing_subscriber::registry().with(levels::changeable(filter));
        // A complaint about a line that cannot be written would panic, as after a terminal was closed.
        let lines = tracing_subscriber::fmt::layer().log_internal_errors(false).with_writer(std::io::stderr);
        let lines = lines.with_ansi(std::io::stderr().is_terminal());
        match self.log_format {
            LogFormat::Text => registry.with(lines.with_target(false).fmt_fields(EscapedFields)).init(),
            LogFormat::Json => {
                registry.with(lines.json().flatten_event(true).with_writer(|| EscapedJson(std::io::stderr()))).init()
            }
        }
    }
}

/// Combines all errors of a configuration into one; `file` is its source.
pub(crate) fn config_errors(errors: &[ServerConfigError], file: Option<&dyn Display>) -> Error {
    let lines = errors.iter().map(|error| format!("\n  {error}")).collect::<String>();
    match file {
        Some(file) => anyhow!("invalid configuration in {file}:{lines}"),
        None => anyhow!("invalid options:{lines}"),
    }
}

/// Serves until the node is stopped or fails. Calls `when_up` once clients can connect. `milena health` passes
/// after that has called its second argument.
pub(crate) fn run(mut server: Server, when_up: impl FnOnce(&Server, &dyn Fn())) -> Result<()> {
    let checks = health::Responder::start(&server);
    levels::attach(server.node());
    let end = match server.catch_signals().map_err(StartError::from).and_then(|()| server.open()) {
        Ok(Some(end)) => Ok(end),
        Ok(None) => {
            when_up(&server, &|| checks.enter(Stage::Open));
            server.wait().map_err(Error::from)
        }
        Err(error) => Err(error.into()),
    };
    checks.enter(Stage::Stopping);
    match &end {
        Ok(End::Asked) => tracing::info!(signal = server.signal(), "stopping"),
        Ok(End::Trouble(reason)) => note!("{}{reason}", crate::failure::ERROR_PREFIX),
        Err(_) => {}
    }
    let stopped = server.stop();
    if stopped.is_ok() {
        tracing::info!("stopped");
    }
    match (end?, stopped) {
        (End::Asked, Ok(())) => Ok(()),
        (End::Asked, Err(error)) => {
            bail!("the node did not shut down cleanly and will recover at the next startup: {error}")
        }
        (End::Trouble(_), _) => bail!("the node stopped because of this error; fix it and restart the node"),
    }
}

/// Modules that have moved, with their old names first. A filter with an old name still shows their lines. If a module
/// has moved twice, the later move comes later.
const MOVED: &[(&str, &str)] = &[
    ("milena_broker", "milena_server"),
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

/// The filter in a text such as `info,milena_server::net=debug`. A node starts even if its operator has mistyped a
/// part, and names the part that it ignores.
fn filter(text: &str) -> Targets {
    let mut parts = Vec::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        match part.parse::<Targets>() {
            Ok(parsed) => parts.push(parsed),
            Err(error) => note!("milena: ignoring '{part}' in --log: {error}"),
        }
    }
    let mut filter = Targets::new();
    for (target, level) in parts.iter().flat_map(Targets::iter) {
        let mut names = vec![target.to_owned()];
        for (old, new) in MOVED {
            let moved = names.iter().filter(|name| name.starts_with(old)).map(|name| name.replacen(old, new, 1));
            names.extend(moved.collect::<Vec<_>>());
        }
        filter = filter.with_targets(names.into_iter().map(|name| (name, level)));
    }
    // A level that the operator sets for a new name replaces the one that follows from an old name.
    for parsed in &parts {
        filter = filter.with_targets(parsed.iter());
        if let Some(level) = parsed.default_level() {
            filter = filter.with_default(level);
        }
    }
    filter
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::filter;

    #[test]
    fn filters_with_old_names_of_modules_show_the_same_lines() {
        for (text, shown, hidden) in [
            ("warn,milena_broker::net=debug", "milena_server::net::listener", "milena_server::metrics"),
            ("warn,milena_server::net=debug", "milena_server::net", "milena_broker::node"),
            ("off,milena_broker=debug", "milena_server::metrics", "milena_raft"),
            ("off,milena_server::http=debug", "milena_server::metrics::listener", "milena_server::net"),
            ("off,milena_broker::http::pages=debug", "milena_server::metrics::listener", "milena_server::net"),
            ("off,milena_broker::node=debug", "milena_broker::work::leaving", "milena_broker::quorum"),
            ("milena_server=debug,milena_broker=warn", "milena_server::net", "milena_broker::node"),
            ("off,milena_server::net=debug", "milena_broker::replicas::checks::logs", "milena_broker::replicas"),
            ("off,milena_server=debug", "milena_broker::replicas::repair::task", "milena_broker::replicas"),
            ("off,milena_server::net::flawed_logs=debug", "milena_broker::replicas::repair::task", "milena_server"),
            ("off,milena_broker::replicas::partition=debug", "milena_broker::replicas::repair::task", "milena_broker"),
            ("off,milena_broker::request=debug", "milena_broker::dispatch::startup", "milena_broker::dispatch"),
            ("off,milena_broker::request::rights=debug", "milena_broker::dispatch::startup", "milena_broker::dispatch"),
        ] {
            let filter = filter(text);
            assert!(filter.would_enable(shown, &Level::DEBUG), "{text}: {shown}");
            assert!(!filter.would_enable(hidden, &Level::DEBUG), "{text}: {hidden}");
        }
    }
}
