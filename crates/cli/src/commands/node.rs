//! What `dev`, `server` and `format` share: logging, configuration errors, and running a node.

use std::{fmt::Display, io::IsTerminal};

use anyhow::{Error, Result, anyhow, bail};
use clap::{Args, ValueEnum};
use metadata::config::server::ServerConfigError;
use server::runtime::{End, Server, StartError};
use tracing_subscriber::{filter::LevelFilter, layer::SubscriberExt, util::SubscriberInitExt};

pub(super) mod connector;
mod filter;
pub(super) mod http_users;
mod levels;
mod lines;
pub(super) mod schemas;

use filter::Directives;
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
        let directives = self.log.as_deref().map_or_else(|| Directives::with_default(default), Directives::parse);
        let registry = tracing_subscriber::registry().with(levels::changeable(directives));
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
        (End::Trouble(_), _) => bail!("the node stopped because of an earlier error; fix it and restart the node"),
    }
}
