//! Removes from a status the topics that ACLs hide from its reader.

use metadata::authorizer::{Operation, Resource};
use protocol::{
    status::{FailedOperation, NodeStatus, StatusReport},
    types::TopicPartition,
};
use server_common::RequestContext;

/// Replaces free text that may name any topic.
const HIDDEN: &str = "(hidden: requires Describe on the cluster)";

pub(super) fn redact(report: &mut StatusReport, cx: &RequestContext<'_>) {
    // Either permission reveals all topics anyway: through DescribeLogDirs, or through the metadata log.
    if [Operation::Describe, Operation::ClusterAction].into_iter().any(|it| cx.is_authorized(it, Resource::CLUSTER)) {
        return;
    }
    for status in std::iter::once(&mut report.node).chain(&mut report.relayed) {
        redact_node(status, cx);
    }
}

fn redact_node(status: &mut NodeStatus, cx: &RequestContext<'_>) {
    let is_visible = |name: &str| cx.is_authorized(Operation::Describe, Resource::topic(name));
    let has_visible_topic = |partition: &TopicPartition| is_visible(&partition.topic);
    // The pattern is exhaustive, so that no new field is overlooked.
    let NodeStatus {
        logs,
        recurring_failures,
        stalled_followers,
        unknown_configs,
        outdated_nodes,
        dead_letter_faults,
        storage,
        set_aside,
        // Another cluster relies on a complete list of the topics that are mirrored here.
        mirrors: _,
        node_id: _,
        certificates: _,
        key_stores: _,
        acl_ranges: _,
        directories: _,
        peer_failures: _,
        impairments: _,
        overridden_configs: _,
        rack: _,
        quota_usage: _,
        connections: _,
        controllers: _,
        retention_grace_ms: _,
    } = status;
    if let Some(logs) = logs {
        logs.faults.items.retain(|fault| is_visible(&fault.topic));
        logs.lost_ends.iter_mut().for_each(|list| list.items.retain(has_visible_topic));
    }
    if let Some(failures) = recurring_failures {
        // The other operations concern only internal topics.
        failures.retain(|failure| {
            failure.operation != FailedOperation::ReplicatePartition || failure.partition.iter().all(has_visible_topic)
        });
    }
    for stall in stalled_followers.iter_mut().flatten() {
        let total = stall.partitions.total();
        stall.partitions.items.retain(has_visible_topic);
        stall.partitions.omitted = total - stall.partitions.items.len();
    }
    unknown_configs.iter_mut().flatten().for_each(|config| config.example = HIDDEN.to_owned());
    outdated_nodes.iter_mut().for_each(|outdated| outdated.resource = HIDDEN.to_owned());
    if let Some(faults) = dead_letter_faults {
        faults.retain(|fault| cx.is_authorized(Operation::DescribeConfigs, Resource::group(&fault.group)));
    }
    if let Some(storage) = storage {
        storage.untracked_segments.retain(|segments| has_visible_topic(&segments.partition));
        storage.uncompacted.items.retain(has_visible_topic);
        if let Some(failure) = &mut storage.remote_failure {
            failure.reason = HIDDEN.to_owned();
            failure.unreadable.retain(|records| has_visible_topic(&records.partition));
        }
    }
    set_aside.iter_mut().for_each(|files| files.items.retain(|file| has_visible_topic(&file.partition)));
}
