//! `milena dev --override NAME=VALUE`: configs of the nodes.
//!
//! An override replaces what `milena dev` only prefers, such as the delay of a first rebalance. It cannot replace what
//! the other options decide, because the output and the files would then describe another node.

use anyhow::{Result, bail};
use metadata::config::{
    Notice, ServerConfig,
    properties::Properties,
    server::{About, ServerConfigError},
    table,
};
use security::secret;

use super::Dev;
use crate::{
    commands::{config::Assignment, node},
    failure::Usage,
    terminal::note,
};

const OWN_FILE: &str = "use `milena server` with your own config file";

/// The configs that `milena dev` decides, and what to do instead.
const OWN: &[(&[&str], &str)] = &[
    (&["listeners"], "use --host and --port"),
    (&["advertised.listeners"], "use --advertised"),
    (&["log.dirs", "log.dir", "metadata.log.dir"], "use --data-dir or --ephemeral"),
    (&["milena.http.listener"], "use --http-port"),
    (&["milena.remote.storage"], "use --remote"),
    (&["controller.quorum.voters", "controller.quorum.bootstrap.servers"], "use --nodes"),
    (
        &["listener.security.protocol.map", "inter.broker.listener.name", "security.inter.broker.protocol"],
        "--secure enables TLS and authentication",
    ),
    (&["node.id", "broker.id", "process.roles", "controller.listener.names"], OWN_FILE),
];

/// How the names begin of the configs that only `milena server` follows.
const OF_SERVER: [&str; 2] = ["milena.web.", "config.providers"];

/// Parts of the names of the configs that `--secure` decides, also for a single listener.
const OF_SECURE: [&str; 7] = [
    "ssl.key.password",
    "ssl.keystore.",
    "ssl.truststore.",
    "sasl.jaas.config",
    "sasl.enabled.mechanisms",
    "sasl.mechanism.",
    "authorizer.class.name",
];

const REPLICAS: [&str; 4] = [
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "share.coordinator.state.topic.replication.factor",
];

/// The usual reserve of 64 MiB adds up with many nodes, and the temporary folder is often in memory.
const EPHEMERAL_RESERVE: (&str, &str) = ("milena.disk.reserve.bytes", "1048576");

/// Parses the value of the option.
pub(super) fn parse(text: &str) -> Result<Assignment, &'static str> {
    text.parse().map_err(|_| "expected NAME=VALUE; `milena server --config FILE` starts a node from a file")
}

/// Refuses the overrides that contradict the other options. No message repeats a value, which may be a secret.
pub(super) fn check(command: &Dev) -> Result<()> {
    for (name, value) in command.overrides.iter().map(Assignment::config) {
        if table::find_broker(&name).is_none() && !secret::is_like_a_name(&name) {
            bail!(Usage("--override expects a config name from server.properties, as in num.partitions=3".to_owned()));
        }
        let is_of_secure = name == "super.users" || OF_SECURE.iter().any(|part| name.contains(part));
        let replicas = value.parse::<u32>().ok().filter(|_| REPLICAS.contains(&name.as_str()));
        let reason = if let Some((_, instead)) = OWN.iter().find(|(names, _)| names.contains(&name.as_str())) {
            format!("`milena dev` sets this itself; {instead}")
        } else if OF_SERVER.iter().any(|start| name.starts_with(start)) {
            format!("`milena dev` does not support this config; {OWN_FILE}")
        } else if command.secure && is_of_secure {
            format!("--secure sets this itself; {OWN_FILE}")
        } else if let Some(replicas) = replicas.filter(|replicas| *replicas > u32::from(command.nodes)) {
            format!("{replicas} replicas require --nodes {replicas}")
        } else {
            continue;
        };
        bail!(Usage(format!("--override {name}: {reason}")));
    }
    Ok(())
}

/// Whether this is a config that `milena dev` follows, and leaves to the user.
pub(super) fn is_allowed(name: &str) -> bool {
    table::find_broker(name).is_some()
        && OWN.iter().all(|(names, _)| !names.contains(&name))
        && OF_SERVER.iter().all(|start| !name.starts_with(start))
}

/// Adds the overrides to the configs of a node. Returns its settings, and the notices that the overrides cause.
pub(super) fn apply(command: &Dev, file: &mut Properties) -> Result<(ServerConfig, Vec<Notice>)> {
    if command.ephemeral {
        file.set(EPHEMERAL_RESERVE.0, EPHEMERAL_RESERVE.1);
    }
    let (without, usual) = ServerConfig::from_properties(file);
    without.map_err(|errors| node::config_errors(&errors, None))?;
    command.overrides.iter().map(Assignment::config).for_each(|(name, value)| file.set(&name, &value));
    let (config, mut notices) = ServerConfig::from_properties(file);
    notices.retain(|notice| !usual.contains(notice));
    // A file may have lines for other programs. Here, an unknown name is a slip, and a test would not show a warning.
    let unknown = notices.iter().filter_map(|notice| match notice.about {
        About::Unknown { nearest } => {
            Some(ServerConfigError::Unknown { name: notice.name.clone(), line: None, nearest })
        }
        About::Slip { ref error, .. } => Some((**error).clone()),
        _ => None,
    });
    let errors: Vec<_> = config.as_ref().err().into_iter().flatten().cloned().chain(unknown).collect();
    match config {
        Ok(config) if errors.is_empty() => Ok((config, notices)),
        _ => bail!(Usage(node::config_errors(&errors, Some(&"--override")).to_string())),
    }
}

pub(super) fn warn(notices: &[Notice]) {
    notices.iter().for_each(|notice| note!("warning: {notice}"));
}
