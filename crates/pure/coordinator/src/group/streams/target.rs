//! The target assignment of a streams group.
//!
//! Source: Kafka `streams.TargetAssignmentBuilder`, `StreamsGroup.computeMetadataHash`.

use std::sync::Arc;

use protocol::types::Now;

use super::{internal_topics::Configured, records, task_offsets::TaskOffsets};
use crate::{
    group::{
        ClusterMetadata,
        assignor::{Role, Subtopology, Task, TaskMember, Tasks, sticky_tasks},
        state::streams::{Member, Pairs, StreamsGroup, Topology},
    },
    metadata_hash::{group_hash, topic_hash},
    runtime::Record,
};

/// The name of the number of standby tasks in the records.
pub(super) const STANDBYS: &str = "num.standby.replicas";

/// The name of `streams.rack.aware.assignment.tags` in the records.
pub(super) const RACK_AWARE_TAGS: &str = "rack.aware.assignment.tags";

/// Whether the last assignment is old enough for another one.
pub(super) fn may_assign(group: &StreamsGroup, now: Now, interval_ms: i32) -> bool {
    // The clock may have been set back.
    let age_ms = now.wall.0.saturating_sub(group.target_time.0);
    !(0..i64::from(interval_ms)).contains(&age_ms)
}

/// The new target of each member, `updated` included. There are no tasks as long as topics are missing.
pub(super) fn assign<'a>(
    group: &StreamsGroup,
    updated: Option<&Member>,
    topology: &Topology,
    configured: &Configured,
    configs: &Pairs,
    local: &dyn Fn(&str) -> Option<&'a TaskOffsets>,
) -> Vec<(Arc<str>, Arc<Tasks>)> {
    let known = group.members().values().map(|member| &**member);
    let others = known.filter(|member| updated.is_none_or(|updated| updated.id != member.id));
    let mut members: Vec<&Member> = others.chain(updated).collect();
    members.sort_by(|a, b| a.id.cmp(&b.id));
    let tasks = configured.tasks.as_ref().filter(|_| configured.problem.is_none());
    let subtopologies: Vec<Subtopology<'_>> = tasks
        .into_iter()
        .flatten()
        .map(|(id, tasks)| {
            let is_stateful = topology.subtopologies.get(id).is_some_and(|of| !of.changelogs.is_empty());
            Subtopology { id, tasks: *tasks, is_stateful }
        })
        .collect();
    // State on a member's disk attracts a task, so that a restarted process gets its tasks back. It may be old, so it
    // ranks below a standby.
    let held = |member: &&Member| {
        let stored = local(&member.id).into_iter().flat_map(|offsets| offsets.current.keys().cloned());
        let stored = stored.map(|(subtopology, partition)| Task { role: Role::Warmup, subtopology, partition });
        group.targets().get(&member.id).into_iter().flat_map(|target| target.iter().cloned()).chain(stored).collect()
    };
    let held: Vec<Tasks> = members.iter().map(held).collect();
    let known: Vec<_> =
        members.iter().zip(&held).map(|(member, target)| TaskMember { process: &member.process_id, target }).collect();
    let standbys = configs.get(STANDBYS).and_then(|count| count.parse().ok()).unwrap_or(0);
    let new = sticky_tasks(&known, &subtopologies, standbys);
    members.into_iter().zip(new).map(|(member, tasks)| (Arc::clone(&member.id), Arc::new(tasks))).collect()
}

/// The records for new targets: those that have changed, and their epoch.
pub(super) fn records(
    id: &str,
    group: &StreamsGroup,
    targets: &[(Arc<str>, Arc<Tasks>)],
    epoch: i32,
    now: Now,
) -> Vec<Record> {
    let changed = targets.iter().filter(|(member, tasks)| group.targets().get(member) != Some(tasks));
    let mut records: Vec<Record> = changed.map(|(member, tasks)| records::target(id, member, tasks)).collect();
    records.push(records::target_epoch(id, epoch, now.wall));
    records
}

/// The hash of the topics that an application needs.
pub(super) fn hash(topology: &Topology, topics: &dyn ClusterMetadata) -> i64 {
    group_hash(topology.required().into_iter().filter_map(|name| {
        let id = topics.topic_id(name)?;
        let racks: Vec<Vec<String>> = (0..topics.partition_count(id)).map(|index| topics.racks(id, index)).collect();
        let racks: Vec<Vec<&str>> = racks.iter().map(|racks| racks.iter().map(String::as_str).collect()).collect();
        Some(topic_hash(id, name, &racks))
    }))
}
