//! Moves a topic from `LOG_ALIGNMENT` to `MIRRORING`, or from `STOPPING` to `STOPPED`, once all of its partitions have
//! settled. This never needs the source.
//!
//! A stop does not wait for an offline partition before it makes the others writable.

use std::{
    collections::VecDeque,
    task::{Poll, ready},
};

use metadata::mirror::{TopicMirror, TopicState};
use protocol::{
    messages::incremental_alter_configs::AlterConfigsResource,
    sorted::{SortedMap, SortedSet},
    status::Omission,
    types::Monotonic,
};
use server_common::logging::STATE;

use super::{
    MirrorContext,
    controller::{ControllerCall, set_state},
    elapsed_ms,
    leaders::LeaderPoll,
    omission_in,
};

/// The pause between polls grows with the time since the last change, because a diverged topic may wait for days.
const PAUSE_MIN_MS: u64 = 50;
const PAUSE_MAX_MS: u64 = 1_000;

/// A rejection usually means that the topic has just changed. It is a fault once nothing has changed for this long.
const STUCK_MS: u64 = 5_000;

/// How long the partitions of a stopping topic wait for each other.
const STRAGGLER_MS: u64 = 2_000;
/// Keeps the config within its size limit.
const UNFINISHED_MAX: usize = 500;

#[derive(Default)]
pub(super) struct Transitions {
    /// The topics in a transitional state.
    topics: Vec<String>,
    /// When they last changed; `None` until the next step.
    changed_at: Option<Monotonic>,
    due: Monotonic,
    leaders: Option<LeaderPoll>,
    calls: VecDeque<ControllerCall>,
    /// By mirror.
    rejected: Vec<(String, Omission)>,
}

impl Transitions {
    pub(super) fn watch(&mut self, states: &SortedMap<String, TopicState>) {
        let transitional = states.iter().filter(|(_, state)| successor(**state).is_some());
        self.topics = transitional.map(|(topic, _)| topic.clone()).collect();
        self.changed_at = None;
    }

    pub(super) fn step(&mut self, cx: &MirrorContext<'_>) {
        let now = cx.now.mono;
        if self.changed_at.is_none() {
            self.due = now;
            cx.mirrors.stuck_transitions.lock().clear();
        }
        let unchanged_ms = elapsed_ms(*self.changed_at.get_or_insert(now), now);
        if self.poll(cx, unchanged_ms >= STRAGGLER_MS).is_pending() {
            return;
        }
        self.due = now.plus_ms((unchanged_ms / 10).clamp(PAUSE_MIN_MS, PAUSE_MAX_MS));
        cx.wake_at(self.due);
        let rejected = std::mem::take(&mut self.rejected);
        if unchanged_ms >= STUCK_MS {
            let mut stuck = cx.mirrors.stuck_transitions.lock();
            if let Some((mirror, Omission { resource, fault, .. })) = rejected.first().filter(|_| stuck.is_empty()) {
                let reason = &fault.detail;
                tracing::warn!(target: STATE, mirror, topic = resource, reason, "cannot change a mirror topic's state");
            }
            *stuck = rejected;
        }
    }

    /// Ready when an attempt has ended.
    fn poll(&mut self, cx: &MirrorContext<'_>, is_late: bool) -> Poll<()> {
        if self.calls.is_empty() {
            if self.leaders.is_none() && (self.topics.is_empty() || cx.sleep_until(self.due).is_pending()) {
                return Poll::Pending;
            }
            let topics = self.topics.iter().map(String::as_str);
            let leaders = self.leaders.get_or_insert_with(|| LeaderPoll::send(cx, topics));
            ready!(leaders.poll(cx));
            let changes =
                self.topics.iter().filter_map(|topic| transition(cx, leaders, topic, is_late)).collect::<Vec<_>>();
            self.calls = ControllerCall::alter_configs(&changes).collect();
            self.leaders = None;
        }
        while let Some(call) = self.calls.front_mut() {
            // Without a response, the next attempt finds out what happened.
            for written in ready!(call.poll(cx)).unwrap_or_default() {
                let rejection = TopicMirror::of_topic(cx.image, &written.resource).zip(written.fault());
                self.rejected.extend(
                    rejection.map(|(member, it)| (member.name, omission_in(&written.resource, &written.resource, it))),
                );
            }
            self.calls.pop_front();
        }
        Poll::Ready(())
    }
}

fn successor(state: TopicState) -> Option<TopicState> {
    match state {
        TopicState::LogAlignment => Some(TopicState::Mirroring),
        TopicState::Stopping => Some(TopicState::Stopped),
        TopicState::Mirroring | TopicState::Paused | TopicState::Stopped => None,
    }
}

fn transition(
    cx: &MirrorContext<'_>,
    leaders: &LeaderPoll,
    name: &str,
    is_late: bool,
) -> Option<AlterConfigsResource<'static>> {
    let (topic, member) = (cx.image.topics.by_name(name)?, TopicMirror::of_topic(cx.image, name)?);
    let mut next = member.next(successor(member.state)?);
    let is_settled = |partition: i32| {
        member.state_of(partition) == TopicState::Stopped
            || leaders.status(topic, partition, &member).is_some_and(|status| status.is_settled)
    };
    let unsettled = topic.partitions.keys().copied().filter(|it| !is_settled(*it)).collect::<SortedSet<_>>();
    if unsettled.is_empty() {
        next.aligned_at = if member.state == TopicState::LogAlignment { Some(cx.now.wall) } else { next.aligned_at };
        return Some(set_state(name, &next));
    }
    let has_progress = unsettled.len() < member.unfinished.as_ref().map_or(topic.partitions.len(), SortedSet::len);
    let is_supported = unsettled.len() <= UNFINISHED_MAX && cx.is_upgraded();
    let partial = TopicMirror { unfinished: Some(unsettled), ..member.next(member.state) };
    (member.state == TopicState::Stopping && is_late && has_progress && is_supported).then(|| set_state(name, &partial))
}
