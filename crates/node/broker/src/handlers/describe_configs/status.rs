//! Assembles the [status](protocol::status) of this node. Nothing here waits for a disk.

use std::{cell::OnceCell, cmp::Reverse, time::Duration};

use metadata::{
    config::describe::Source,
    image::quotas::{CLIENT_ID, IP, USER},
};
use protocol::{
    messages::describe_configs::{DescribeConfigsResourceResult, DescribeConfigsResult},
    status::{
        Bounded, ClientConnections, ControllerEndpoint, MirrorStatus, NodeStatus, QuotaEntityPart, QuotaUsage,
        RemoteStorageFailure, Sections, StatusReport, StorageStatus, UnreadableRecords, UntrackedSegments, legacy,
    },
    types::{BrokerId, Monotonic, TopicPartition},
};
use server_common::{RequestContext, Usage};

use super::redaction;
use crate::node::Node;

/// The most clients, quotas or uncompacted logs in a status.
const ROWS_MAX: usize = 5000;
/// The most partitions with each kind of problem in remote storage.
const REMOTE_PARTITIONS_MAX: usize = 100;
/// Clients choose their names, and a principal from a certificate can be long.
const NAME_CHARS_MAX: usize = 1000;

/// The status for one request. It is computed on demand, and once, however often the request names this node.
pub(super) struct LazyStatus<'a> {
    node: &'a Node,
    sections: Sections,
    now: Monotonic,
    encoded: OnceCell<Vec<u8>>,
    legacy: [OnceCell<Vec<Option<String>>>; legacy::CONFIGS.len()],
}

impl<'a> LazyStatus<'a> {
    pub(super) fn new(node: &'a Node, sections: Sections, now: Monotonic) -> Self {
        Self { node, sections, now, encoded: OnceCell::new(), legacy: Default::default() }
    }

    /// Adds the requested sections or, for an older client, the legacy configs that it has named.
    pub(super) fn add_to(
        &self,
        result: &mut DescribeConfigsResult<'_>,
        cx: &RequestContext<'_>,
        is_named: impl Fn(&str) -> bool,
    ) {
        let report = |sections| {
            let mut report = report(self.node, sections, self.now);
            redaction::redact(&mut report, cx);
            report
        };
        if self.sections != Sections::NONE {
            result.node_status = self.encoded.get_or_init(|| report(self.sections).to_bytes()).clone().into();
            return;
        }
        let named = legacy::CONFIGS.into_iter().zip(&self.legacy).filter(|((name, _), _)| is_named(name));
        for ((name, section), values) in named {
            let values = values.get_or_init(|| legacy::config_values(&report(section), name));
            result.configs.extend(values.iter().map(|value| DescribeConfigsResourceResult {
                name: name.into(),
                value: value.clone().map(Into::into),
                read_only: true,
                config_source: Source::Default.code(),
                documentation: None,
                ..DescribeConfigsResourceResult::default()
            }));
        }
    }
}

fn report(node: &Node, sections: Sections, now: Monotonic) -> StatusReport {
    let checks = if sections.contains(Sections::CHECKS) { checks(node, now) } else { StatusReport::default() };
    let status = NodeStatus {
        node_id: node.broker_id,
        storage: sections.contains(Sections::STORAGE).then(|| storage(node, now)),
        quota_usage: sections.contains(Sections::QUOTAS).then(|| quota_usage(node, now)),
        connections: sections.contains(Sections::CONNECTIONS).then(|| connections(node)),
        controllers: sections.contains(Sections::CONTROLLERS).then(|| controllers(node)),
        retention_grace_ms: sections.contains(Sections::RETENTION).then(|| node.replicas.retention_grace_ms()),
        mirrors: sections.contains(Sections::MIRRORS).then(|| mirrors(node, now)),
        set_aside: sections.contains(Sections::SET_ASIDE).then(|| node.replicas.set_aside_files()).flatten(),
        ..checks.node
    };
    StatusReport { node: status, relayed: checks.relayed }
}

const UNKNOWN_CONFIGS_MAX: usize = 20;

fn checks(node: &Node, now: Monotonic) -> StatusReport {
    let (network, published_at) = node.network_status.lock().clone();
    let aged = |status: NodeStatus| status.aged(now.since(published_at));
    let checks = &node.replicas.checks;
    let (mut directories, mut logs) = (checks.directories(now), node.replicas.log_check());
    logs.is_complete |= !node.config.roles.broker;
    if network.node.peer_failures.is_some() {
        // `cluster can-stop` waits for this age to drop, and then expects the peer failures to be fresh too.
        directories.age_ms = directories.age_ms.map(|age_ms| age_ms.max(millis(now.since(published_at))));
    }
    let status = NodeStatus {
        acl_ranges: Some(node.image().acls.ranges()),
        directories: Some(directories),
        logs: Some(logs),
        recurring_failures: Some(node.replicas.failures.report(&node.image(), node.broker_id, now)),
        stalled_followers: Some(checks.stalled_followers()),
        impairments: node.impairments.found(),
        overridden_configs: Some(node.metadata_cache.config_layers(&node.image()).overridden_by_default()),
        unknown_configs: Some(node.image().configs.unknown().take(UNKNOWN_CONFIGS_MAX).collect()),
        outdated_nodes: outdated_nodes(node),
        dead_letter_faults: Some(dead_letter_faults(node)),
        rack: node.config.rack.clone(),
        ..aged(network.node)
    };
    StatusReport { node: status, relayed: network.relayed.into_iter().map(aged).collect() }
}

fn outdated_nodes(node: &Node) -> Option<protocol::status::OutdatedNodes> {
    let image = node.image();
    let required = image.configs.requirement()?;
    // This must not wait for the metadata log, whose disk may have stalled.
    let nodes = required.level.lacked_by(&image, node.quorum.last_overview().voters.iter().map(|(id, _)| id.0));
    let (config, resource) = (required.config.clone(), required.resource.to_string());
    (!nodes.is_empty()).then_some(protocol::status::OutdatedNodes { nodes, config, resource })
}

fn dead_letter_faults(node: &Node) -> Vec<protocol::status::DeadLetterFault> {
    const LISTED_MAX: usize = 100;
    let image = node.image();
    let misconfigured = metadata::dead_letters::faults(&image, node.metadata_cache.config_layers(&image));
    misconfigured.chain(node.coordinators.share_partitions.dead_letters.stalls(&image)).take(LISTED_MAX).collect()
}

fn storage(node: &Node, now: Monotonic) -> StorageStatus {
    let replicas = &node.replicas;
    let remote_failure = node.remote.failure(now).map(|failure| RemoteStorageFailure {
        reason: failure.reason,
        duration_ms: millis(failure.lasted),
        disk_full_in_ms: failure.left.map(millis),
        unreadable: unreadable(node),
    });
    let untracked = node.remote.forgotten(REMOTE_PARTITIONS_MAX).into_iter();
    let untracked = untracked
        .map(|(topic, index, count)| UntrackedSegments { partition: TopicPartition::new(&*topic, index), count });
    let uncompacted = Bounded::first(ROWS_MAX, replicas.cleaner.without_space(replicas));
    StorageStatus {
        remote_failure,
        untracked_segments: untracked.collect(),
        uncompacted: uncompacted.map(|log| TopicPartition::new(log.topic(), log.index())),
    }
}

fn unreadable(node: &Node) -> Vec<UnreadableRecords> {
    let all = node.remote.unreadable(REMOTE_PARTITIONS_MAX).into_iter();
    let named = all.filter_map(|((topic_id, index), records)| {
        Some(UnreadableRecords {
            partition: TopicPartition::new(&*node.replicas.topics.by_id(topic_id)?.name, index),
            end: records.offsets.end,
            is_lost: records.is_lost,
            discardable_from: records.is_discardable().then_some(records.offsets.start),
            reason: records.reason.replace(char::is_control, "\u{fffd}"),
        })
    });
    named.collect()
}

fn mirrors(node: &Node, now: Monotonic) -> Vec<MirrorStatus> {
    let mut topics = node.mirroring.fetchers.mirror_topics(now);
    let mirrors = node.mirroring.tasks.statuses(&node.image(), now).into_iter();
    mirrors
        .map(|(name, syncs)| MirrorStatus { topics: topics.remove(&name).unwrap_or_default(), name, syncs })
        .collect()
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn truncated(name: &str) -> String {
    name.chars().take(NAME_CHARS_MAX).collect()
}

fn quota_usage(node: &Node, now: Monotonic) -> Bounded<QuotaUsage> {
    let part = |entity_type: &str, name: Option<&str>| QuotaEntityPart {
        entity_type: entity_type.to_owned(),
        name: name.map(truncated),
    };
    Bounded::first(ROWS_MAX, node.clients.quotas.usage(now)).map(|usage| {
        let Usage { key, entity, limit, rate, waiting, is_throttled_now, .. } = usage;
        let client = [(USER, key.user), (CLIENT_ID, key.client_id), (IP, key.address)];
        QuotaUsage {
            key: key.of.key().to_owned(),
            limit,
            rate,
            throttled: waiting,
            is_throttled_now: Some(is_throttled_now),
            client: client.iter().filter_map(|(of, name)| Some(part(of, Some(name.as_deref()?)))).collect(),
            entity: entity.parts().map(|(of, name)| part(of, name)).collect(),
        }
    })
}

fn connections(node: &Node) -> Bounded<ClientConnections> {
    let mut clients = node.metrics.connections.counted().into_iter().collect::<Vec<_>>();
    clients.sort_by_key(|(_, count)| Reverse(*count));
    Bounded::first(ROWS_MAX, clients).map(|(client, count)| {
        let [client_id, software_name, software_version] =
            client.names.each_ref().map(|name| (!name.is_empty()).then(|| truncated(name)));
        ClientConnections {
            count,
            principal: truncated(&client.principal.to_string()),
            host: client.host.to_string(),
            listener: client.listener.to_string(),
            client_id,
            software_name,
            software_version,
        }
    })
}

fn controllers(node: &Node) -> Vec<ControllerEndpoint> {
    let (image, mut endpoints) = (node.image(), Vec::new());
    for controller in image.cluster.controllers.values() {
        endpoints.extend(controller.listeners.iter().map(|listener| ControllerEndpoint {
            node_id: BrokerId(controller.id),
            listener: listener.name.to_string(),
            host: listener.host.clone(),
            port: listener.port,
        }));
    }
    endpoints
}
