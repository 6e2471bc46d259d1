//! The changelog offsets that members report for the state on their disks. They are not in the log.
//!
//! Source: Kafka `MemberTaskOffsets`.

use std::sync::Arc;

use protocol::{
    messages::streams_group_heartbeat::{StreamsGroupHeartbeatRequest, TaskOffset},
    sorted::SortedMap,
    types::Offset,
};

use super::internal_topics::Configured;

/// By subtopology and partition.
pub(super) type Offsets = SortedMap<(Arc<str>, i32), Offset>;

/// What the members of a group have reported, by member ID.
pub(in crate::group) type GroupTaskOffsets = SortedMap<Arc<str>, TaskOffsets>;

/// What one member has reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskOffsets {
    pub(super) current: Offsets,
    pub(super) end: Offsets,
}

impl TaskOffsets {
    /// Adds the report of a heartbeat to the earlier one; `None` if it has none. Offsets of unknown tasks are left out,
    /// which bounds the memory.
    pub(super) fn updated(
        before: Option<&Self>,
        request: &StreamsGroupHeartbeatRequest<'_>,
        configured: &Configured,
    ) -> Option<Self> {
        let known = |it: &TaskOffset<'_>| {
            let (id, count) = configured.tasks.as_ref()?.get_key_value(&*it.subtopology_id.to_text())?;
            (0..*count).contains(&it.partition).then(|| ((Arc::clone(id), it.partition), it.offset))
        };
        let read = |reported: &Option<Vec<TaskOffset<'_>>>, before: Option<&Offsets>| match reported {
            Some(offsets) => offsets.iter().filter_map(known).collect(),
            None => before.cloned().unwrap_or_default(),
        };
        (request.task_offsets.is_some() || request.task_end_offsets.is_some()).then(|| Self {
            current: read(&request.task_offsets, before.map(|it| &it.current)),
            end: read(&request.task_end_offsets, before.map(|it| &it.end)),
        })
    }
}
