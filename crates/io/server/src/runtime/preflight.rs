//! Finds out what would keep a node from starting, without starting it. Writes nothing, and accepts no connections.

use std::path::Path;

use metadata::config::ServerConfig;
use storage::{LogDirError, OsDisk, log_dir};

use super::{StartError, reconfiguration::stored_configs};
use broker::node::OpenError;

use crate::net::{
    Listener,
    certificates::{Certificates, Renew},
};

/// Something that would keep a node from starting.
#[derive(Debug, thiserror::Error)]
pub enum Obstacle {
    /// A node already uses the directory, probably the one that should be restarted with this configuration. The ports
    /// are not checked then, because that node has them.
    #[error("process {process} is using {dir}; stop it before you start a node with this file")]
    Running {
        /// The log directory.
        dir: String,
        /// The id of the process.
        process: u32,
    },
    /// A log directory that would be offline: the node would start without it.
    #[error("{0}; the partitions in that log directory would be offline")]
    Offline(LogDirError),
    /// A certificate that has expired or soon will, in words. The node would start with it.
    #[error("{0}")]
    Expiring(String),
    /// Why a listener cannot use the stores in its dynamic configs. The node would start without that listener.
    #[error("{0}; the listener would stay closed until its dynamic configs are valid")]
    ClosedListener(String),
    /// The error with which the start would fail.
    #[error("{0}")]
    Start(StartError),
}

/// Checks what can be checked without a start: `meta.properties` in the log directories, their locks, the certificates,
/// and the ports. Only a real start opens the metadata log.
#[must_use]
pub fn obstacles(config: &ServerConfig) -> Vec<Obstacle> {
    let obstacle = |(path, error)| match replica_manager::is_only_offline(config, path, &error) {
        true => Obstacle::Offline(error),
        false => Obstacle::Start(OpenError::Dir(error).into()),
    };
    let mut found: Vec<_> = replica_manager::examine_log_dirs(&OsDisk, config).1.into_iter().map(obstacle).collect();
    found.extend(super::Disks::new(config).err().map(|error| Obstacle::Start(error.into())));
    match Certificates::read(config, || stored_configs(config)) {
        Ok(certificates) => {
            if let Some(stored) = (!certificates.is_empty()).then(|| stored_configs(config)).flatten() {
                certificates.renew(config, &stored, |_| Some(Renew::Starting));
                found.extend(certificates.why_closed().map(Obstacle::ClosedListener));
            }
            let now = super::Clock::start().now().wall.0;
            let due = certificates.reports().into_iter().filter(|report| report.is_due(now));
            found.extend(due.map(|report| Obstacle::Expiring(report.sentence(now))));
        }
        Err(error) => found.push(Obstacle::Start(error.into())),
    }
    let keytabs = tokio::runtime::Builder::new_current_thread().build().map_err(|error| error.to_string());
    let keytabs = keytabs.and_then(|runtime| runtime.block_on(super::Authorities::default().try_keytabs(config)));
    found.extend(keytabs.err().map(|reason| Obstacle::Start(super::StartError::Kerberos(reason))));
    let all = config.all_log_dirs();
    let running = all.iter().find_map(|dir| Some((dir, log_dir::holder(Path::new(dir))?)));
    if let Some((dir, process)) = running {
        found.push(Obstacle::Running { dir: (*dir).to_owned(), process });
        return found;
    }
    let listeners = config.listeners.iter().chain(&config.controller_listeners);
    let addresses = listeners.map(|listener| (listener.name.as_str(), listener.host.as_str(), listener.port));
    let http = config.http_listener.iter().map(|http| ("milena.http.listener", http.host.as_str(), http.port));
    let web = config.web.iter().map(|web| ("milena.web.listener", web.listener.host.as_str(), web.listener.port));
    let taken =
        addresses.chain(http).chain(web).filter_map(|(name, host, port)| Listener::probe(name, host, port).err());
    found.extend(taken.map(|error| Obstacle::Start(error.into())));
    found
}
