//! Converts a status to and from the text formats of the releases before [`NodeStatus`], for rolling upgrades.
//!
//! Those releases report through read-only broker configs that exist only when requested by name, and whose values are
//! lines of tab-separated fields. Malformed lines and unknown fields are skipped, as those releases do.
//!
//! **This module is frozen.** New facts go only into the typed status, and no other code may know these formats.

mod certificates;
mod findings;
pub mod groups;
mod listings;
mod storage;

use super::{NodeStatus, Sections, StatusReport};
use crate::{
    messages::{describe_cluster::DescribeClusterBroker, describe_configs::DescribeConfigsResourceResult},
    types::{BrokerId, Timestamp},
};

/// The config for [`Sections::CHECKS`]. Despite its name, it also has the checks of directories, logs and peers.
pub const CHECKS: &str = "milena.certificates";
const FAILURE: &str = "milena.remote.storage.failure";
const FAILURE_MS: &str = "milena.remote.storage.failure.ms";
const DISK_FULL_MS: &str = "milena.remote.storage.disks.last.ms";
const UNREADABLE: &str = "milena.remote.storage.unreadable";
const UNTRACKED: &str = "milena.remote.storage.forgotten";
const UNCOMPACTED: &str = "milena.log.cleaner.without.space";
const RETENTION_GRACE: &str = "milena.retention.grace.ms";
const CONNECTIONS: &str = "milena.connections";
const CONTROLLERS: &str = "milena.controllers";
const QUOTAS: &str = "milena.quotas";

/// All configs in the order of a response, each with the section that it is made from.
pub const CONFIGS: [(&str, Sections); 11] = [
    (FAILURE, Sections::STORAGE),
    (FAILURE_MS, Sections::STORAGE),
    (DISK_FULL_MS, Sections::STORAGE),
    (UNREADABLE, Sections::STORAGE),
    (CHECKS, Sections::CHECKS),
    (UNTRACKED, Sections::STORAGE),
    (UNCOMPACTED, Sections::STORAGE),
    (RETENTION_GRACE, Sections::RETENTION),
    (CONNECTIONS, Sections::CONNECTIONS),
    (CONTROLLERS, Sections::CONTROLLERS),
    (QUOTAS, Sections::QUOTAS),
];

/// The longest string of the protocol.
const VALUE_BYTES_MAX: usize = i16::MAX as usize;

pub(super) fn config_names(sections: Sections) -> impl Iterator<Item = &'static str> {
    CONFIGS.into_iter().filter(move |(_, section)| sections.contains(*section)).map(|(name, _)| name)
}

/// The values of the entries with this name: none if there is nothing to report, and several for a listing.
#[must_use]
pub fn config_values(report: &StatusReport, name: &str) -> Vec<Option<String>> {
    let node = &report.node;
    let values = match name {
        CHECKS => Some(unless_empty(certificates::format(report))),
        RETENTION_GRACE => node.retention_grace_ms.map(|ms| vec![Some(ms.to_string())]),
        CONNECTIONS => {
            node.connections.as_ref().map(|all| listings::format(all.total(), &all.items, listings::format_client))
        }
        CONTROLLERS => node.controllers.as_ref().map(|all| listings::format(all.len(), all, listings::format_endpoint)),
        QUOTAS => {
            node.quota_usage.as_ref().map(|all| listings::format(all.total(), &all.items, listings::format_usage))
        }
        _ => node.storage.as_ref().map(|status| storage::format(status, name)),
    };
    values.unwrap_or_default()
}

pub(super) fn from_configs(
    node_id: BrokerId,
    sections: Sections,
    configs: &[DescribeConfigsResourceResult<'_>],
) -> StatusReport {
    let values = |name: &'static str| {
        let named = configs.iter().filter(move |config| config.name == name);
        named.filter_map(|config| Some(String::from(config.value.as_ref()?.to_text())))
    };
    let value = |name: &'static str| values(name).next();
    let mut nodes = certificates::parse(&value(CHECKS).unwrap_or_default());
    // Healthy storage has no entries, so only the other entries distinguish it from Apache Kafka.
    let has_storage = sections.contains(Sections::STORAGE) && !configs.is_empty();
    let node = NodeStatus {
        storage: has_storage.then(|| storage::parse(value)),
        quota_usage: listings::parse(values(QUOTAS), listings::parse_usage),
        connections: listings::parse(values(CONNECTIONS), listings::parse_client),
        controllers: listings::parse(values(CONTROLLERS), listings::parse_endpoint).map(|all| all.items),
        retention_grace_ms: value(RETENTION_GRACE).and_then(|ms| ms.parse().ok()),
        ..nodes.remove(&node_id).unwrap_or_else(|| NodeStatus::new(node_id))
    };
    StatusReport { node, relayed: nodes.into_values().collect() }
}

/// The error message of a successful DescribeCluster response, which says when brokers were fenced.
#[must_use]
pub fn format_fenced_at(brokers: &[DescribeClusterBroker<'_>]) -> String {
    let known = brokers.iter().filter(|broker| broker.fenced_at.0 >= 0);
    first_lines(known.map(|broker| format!("{}\t{}", broker.broker_id, broker.fenced_at.0)))
}

/// Finds a broker in the result of [`format_fenced_at`].
#[must_use]
pub fn parse_fenced_at(message: &str, broker: BrokerId) -> Option<Timestamp> {
    let mut lines = message.lines().filter_map(|line| line.split_once('\t'));
    let (_, at) = lines.find(|(id, _)| id.parse() == Ok(broker.0))?;
    at.parse().ok().map(Timestamp)
}

/// As many whole lines as fit into a value.
fn first_lines(lines: impl Iterator<Item = String>) -> String {
    let mut bytes = 0;
    let fits = |line: &String| {
        bytes += line.len();
        bytes <= VALUE_BYTES_MAX
    };
    lines.map(|line| line + "\n").take_while(fits).collect()
}

fn unless_empty(value: String) -> Vec<Option<String>> {
    if value.is_empty() { Vec::new() } else { vec![Some(value)] }
}

/// Keeps text from ending its field or line.
fn escape(text: &str) -> String {
    text.replace(char::is_control, "\u{fffd}")
}

fn fields(line: &str) -> Vec<&str> {
    line.split('\t').collect()
}

#[cfg(test)]
pub(super) mod tests;
