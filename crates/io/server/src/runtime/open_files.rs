//! The limit of the process on open files: raises it, divides what connections may take, and tells the operator if it
//! is too low. [`storage::disk::OpenFileLimits`] has the other shares.

use std::io;

use metadata::config::ServerConfig;
use protocol::types::Monotonic;
use rustix::process::{Resource, getrlimit, setrlimit};
use storage::{
    Disk, OsDisk,
    disk::{Descriptors, OpenFileLimits},
};

use crate::{
    net::{ConnectionLimits, listener::is_for_nodes},
    platform,
};

/// With fewer open files than this, a node would wait for descriptors that it holds itself.
const LEAST: usize = 64;

const HOW_TO_RAISE: &str = "raise it with `ulimit -n`, LimitNOFILE in systemd, or --ulimit nofile for a container";

/// How often to log that files cannot be opened.
const WARNED_EVERY_MS: u64 = 10_000;

/// Raises the limit as far as the system allows, and divides it.
///
/// # Errors
/// It is too low for a node.
pub(super) fn raise(config: &ServerConfig) -> io::Result<ConnectionLimits> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = platform::open_files_ceiling(limit);
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::debug!(%error, "cannot raise the open file limit");
    }
    let max = OsDisk.open_files_max();
    if max < LEAST {
        let problem =
            format!("a node requires an open file limit of at least {LEAST}, but the limit is {max}; {HOW_TO_RAISE}");
        return Err(io::Error::other(problem));
    }
    let shares = OpenFileLimits::of(max);
    let limits = divide(config, shares);
    if max < OpenFileLimits::RECOMMENDED {
        tracing::warn!(
            limit = max,
            recommended = OpenFileLimits::RECOMMENDED,
            "the open file limit is low: it allows {} client connections and {} open segments; {HOW_TO_RAISE}",
            limits.of_clients,
            shares.segments,
        );
    }
    Ok(limits)
}

/// Listeners for nodes get up to a quarter of the connections, or all if there are no others.
fn divide(config: &ServerConfig, shares: OpenFileLimits) -> ConnectionLimits {
    let of_broker = config.listeners.iter().filter(|listener| is_for_nodes(config, &listener.name)).count();
    let for_nodes = config.controller_listeners.len() + of_broker;
    let parts = if config.listeners.is_empty() { for_nodes.max(1) } else { 4 * for_nodes.max(2) };
    let of_nodes = shares.connections / parts;
    ConnectionLimits { of_clients: shares.connections - for_nodes * of_nodes, of_nodes, of_http: shares.http }
}

/// Logs it if files cannot be opened. The threads that notice it may be waiting.
#[derive(Debug, Default)]
pub(super) struct Watch {
    shortages: u64,
    warns_at: Monotonic,
}

impl Watch {
    /// Call this regularly.
    pub(super) fn look(&mut self, now: Monotonic) {
        let shortages = OsDisk.descriptors().map_or(0, Descriptors::shortages);
        if shortages > self.shortages && now >= self.warns_at {
            (self.shortages, self.warns_at) = (shortages, now.plus_ms(WARNED_EVERY_MS));
            tracing::warn!(
                limit = OsDisk.open_files_max(),
                "cannot open files because the process or system is out of file descriptors or memory; some requests \
                 will be delayed or fail in the meantime"
            );
        }
    }
}
