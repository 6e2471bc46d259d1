//! Checks what a heartbeat says: by itself, and against the tasks and the member's epoch.

use std::sync::Arc;

use protocol::{
    messages::streams_group_heartbeat::{RequestTaskIds, StreamsGroupHeartbeatRequest},
    sorted::SortedSet,
    types::Str,
};

use super::{error::StreamsError, internal_topics::Configured, static_members::LEAVE_TEMPORARILY};
use crate::group::{
    Caller,
    assignor::{Task, Tasks},
    state::streams::{Member, ROLES},
    text, too_long,
};

/// Checks what can be checked without the group.
pub(super) fn check(caller: &Caller<'_>, request: &StreamsGroupHeartbeatRequest<'_>) -> Result<(), StreamsError> {
    let is_blank = |text: &Str<'_>| text.to_text().trim().is_empty();
    let all_tasks = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let reports = all_tasks.iter().filter(|tasks| tasks.is_some()).count();
    let subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let has_pattern = subtopologies.clone().any(|of| !of.source_topic_regex.is_empty());
    let joins = request.member_epoch == 0;
    // These texts are Kafka's, because tools look for them.
    let invalid = if has_pattern {
        "Regular expressions for source topics are not supported yet."
    } else if is_blank(&request.member_id) {
        "MemberId can't be empty."
    } else if is_blank(&request.group_id) {
        "GroupId can't be empty."
    } else if request.instance_id.as_ref().is_some_and(is_blank) {
        "InstanceId can't be empty."
    } else if request.member_epoch == LEAVE_TEMPORARILY && request.instance_id.is_none() {
        "InstanceId can't be null."
    } else if request.rack_id.as_ref().is_some_and(is_blank) {
        "RackId can't be empty."
    } else if joins && request.rebalance_timeout_ms == -1 {
        "RebalanceTimeoutMs must be provided in first request."
    } else if joins && all_tasks.iter().any(|tasks| tasks.as_ref().is_none_or(|tasks| !tasks.is_empty())) {
        "ActiveTasks, StandbyTasks and WarmupTasks must be empty when (re-)joining."
    } else if joins && request.topology.is_none() {
        "Topology must be non-null when (re-)joining."
    } else if request.member_epoch < LEAVE_TEMPORARILY {
        "MemberEpoch is invalid."
    } else if ![0, all_tasks.len()].contains(&reports) {
        "If one task-type is non-null, all must be non-null."
    } else if !joins && request.topology.is_some() {
        "Topology can only be provided when (re-)joining."
    } else if too_long(&request.member_id) || caller.client_id.len().max(caller.client_host.len()) > i16::MAX as usize {
        "A string is too long."
    } else {
        return request.topology.as_ref().map_or(Ok(()), |topology| {
            let changelogs = topology.subtopologies.iter().flat_map(|of| &of.state_changelog_topics);
            let ids: SortedSet<_> = topology.subtopologies.iter().map(|of| of.subtopology_id.to_text()).collect();
            // Apache Kafka could not load such a group.
            if topology.epoch < 0 || ids.len() < topology.subtopologies.len() {
                return Err(StreamsError::Topology("the topology has a negative epoch or a duplicate ID".to_owned()));
            }
            match changelogs.into_iter().find(|topic| topic.partitions != 0) {
                Some(topic) => Err(StreamsError::Topology(format!(
                    "changelog topic {} has one partition per task, so it must not specify a partition count ({})",
                    topic.name, topic.partitions
                ))),
                None => Ok(()),
            }
        });
    };
    Err(StreamsError::Invalid(invalid.to_owned()))
}

/// The tasks that a member reports; `None` if the request leaves them out.
pub(super) fn reported(request: &StreamsGroupHeartbeatRequest<'_>) -> Option<Tasks> {
    let kinds = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let mut reported = Tasks::new();
    for (role, tasks) in ROLES.into_iter().zip(kinds) {
        for RequestTaskIds { subtopology_id, partitions } in tasks.as_ref()? {
            let subtopology = text(subtopology_id);
            let task = |partition: &i32| Task { role, subtopology: Arc::clone(&subtopology), partition: *partition };
            reported.extend(partitions.iter().map(task));
        }
    }
    Some(reported)
}

/// Checks that a member reports only tasks that exist. While topics are missing, that is unknown.
pub(super) fn check_reported(configured: &Configured, reported: Option<&Tasks>) -> Result<(), StreamsError> {
    let Some(tasks) = configured.tasks.as_ref().filter(|_| configured.problem.is_none()) else { return Ok(()) };
    for Task { subtopology, partition, .. } in reported.into_iter().flatten() {
        let Some(count) = tasks.get(subtopology) else {
            return Err(StreamsError::Invalid(format!("Subtopology {subtopology} does not exist in the topology.")));
        };
        if !(0..*count).contains(partition) {
            return Err(StreamsError::Invalid(format!(
                "task {partition} is out of range for subtopology {subtopology}, whose task count is {count}"
            )));
        }
    }
    Ok(())
}

/// Checks the epoch of a member's heartbeat.
pub(super) fn check_epoch(member: &Member, received: i32, reported: Option<&Tasks>) -> Result<(), StreamsError> {
    // It may have missed the response with the new epoch, if it has nothing that it should not have.
    let missed = || {
        received == member.previous_epoch
            && reported.is_some_and(|tasks| tasks.iter().all(|task| member.assigned.contains_key(task)))
    };
    if received == 0 || received == member.epoch || (received < member.epoch && missed()) {
        return Ok(());
    }
    Err(StreamsError::Fenced { received, known: member.epoch })
}
