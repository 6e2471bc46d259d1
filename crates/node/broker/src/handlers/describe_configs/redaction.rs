//! Removes from a response the names of the topics that ACLs hide from its reader.

use metadata::{
    authorizer::{Operation, Resource},
    config::describe::Entry,
    mirror::{keys, split_config_name},
};
use protocol::{
    status::{FailedOperation, HIDDEN, MirrorStatus, NodeStatus, StatusReport, SyncTask},
    types::TopicPartition,
};
use server_common::RequestContext;

/// Either permission reveals all topics anyway: through DescribeLogDirs, or through the metadata log.
fn sees_all_topics(cx: &RequestContext<'_>) -> bool {
    [Operation::Describe, Operation::ClusterAction].into_iter().any(|it| cx.is_authorized(it, Resource::CLUSTER))
}

/// Hides a mirror's topic patterns, which are often plain names.
pub(super) fn redact_config(entry: &mut Entry, cx: &RequestContext<'_>) {
    let patterns = [keys::TOPICS_INCLUDE, keys::TOPICS_EXCLUDE, keys::TOPICS_RELEASED];
    let is_shown = || sees_all_topics(cx) || cx.permissions.as_ref().is_some_and(|it| it.hides_no_topic());
    if split_config_name(&entry.name).is_some_and(|(_, key)| patterns.contains(&key)) && !is_shown() {
        (entry.value, entry.is_sensitive) = (None, true);
        entry.synonyms.iter_mut().for_each(|synonym| synonym.value = None);
    }
}

pub(super) fn redact(report: &mut StatusReport, cx: &RequestContext<'_>) {
    if sees_all_topics(cx) {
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
        mirrors,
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
    mirrors.iter_mut().flatten().for_each(|mirror| redact_mirror(mirror, cx));
}

/// Hidden topics and omissions stay in the lists without their names, or a failing mirror would look healthy.
fn redact_mirror(mirror: &mut MirrorStatus, cx: &RequestContext<'_>) {
    let is_visible = |name: &str| cx.is_authorized(Operation::Describe, Resource::topic(name));
    for topic in mirror.topics.iter_mut().filter(|it| !is_visible(&it.topic)) {
        topic.topic = HIDDEN.to_owned();
        let faults = topic.partitions.iter_mut().filter_map(|partition| partition.fault.as_mut());
        faults.for_each(|fault| fault.detail = HIDDEN.to_owned());
    }
    // The order would tell how a hidden name begins.
    mirror.topics.sort_by(|one, other| one.topic.cmp(&other.topic));
    for sync in &mut mirror.syncs {
        for omission in std::iter::once(&mut sync.faults).chain(&mut sync.notes).flat_map(|list| &mut list.items) {
            let group = omission.resource.as_ref().filter(|_| sync.task == SyncTask::Offsets);
            let group = group.filter(|name| Some(*name) != omission.topic.as_ref());
            let is_shown = omission.topic.as_ref().is_some_and(|topic| is_visible(topic))
                && group.is_none_or(|group| cx.is_authorized(Operation::Describe, Resource::group(group)));
            if !is_shown {
                (omission.resource, omission.topic, omission.fault.detail) = (None, None, HIDDEN.to_owned());
            }
        }
    }
}
