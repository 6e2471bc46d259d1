//! Moves a topic from `LOG_ALIGNMENT` to `MIRRORING`, or from `STOPPING` to `STOPPED`, once all of its partitions have
//! settled. This never needs the source.

use std::{
    collections::VecDeque,
    task::{Poll, ready},
};

use metadata::{
    config::ResourceType,
    mirror::{TOPIC_CONFIG, TopicMirror, TopicState},
};
use protocol::{
    messages::incremental_alter_configs::AlterConfigsResource, sorted::SortedMap, status::SyncFault, types::Monotonic,
};
use server_common::logging::STATE;

use super::{
    MirrorContext,
    controller::{ControllerCall, set_configs},
    elapsed_ms, fault_of,
    leaders::LeaderPoll,
};

/// The pause between polls grows with the time since the last change, because a diverged topic may wait for days.
const PAUSE_MIN_MS: u64 = 50;
const PAUSE_MAX_MS: u64 = 1_000;

/// A rejection usually means that the topic has just changed. It is a fault once nothing has changed for this long.
const STUCK_MS: u64 = 5_000;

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
    rejected: Vec<(String, SyncFault)>,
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
        if self.poll(cx).is_pending() {
            return;
        }
        self.due = now.plus_ms((unchanged_ms / 10).clamp(PAUSE_MIN_MS, PAUSE_MAX_MS));
        cx.wake_at(self.due);
        let rejected = std::mem::take(&mut self.rejected);
        if unchanged_ms >= STUCK_MS {
            let mut stuck = cx.mirrors.stuck_transitions.lock();
            if let Some((mirror, SyncFault { resource, fault })) = rejected.first().filter(|_| stuck.is_empty()) {
                let reason = &fault.detail;
                tracing::warn!(target: STATE, mirror, topic = resource, reason, "cannot change a mirror topic's state");
            }
            *stuck = rejected;
        }
    }

    /// Ready when an attempt has ended.
    fn poll(&mut self, cx: &MirrorContext<'_>) -> Poll<()> {
        if self.calls.is_empty() {
            if self.leaders.is_none() && (self.topics.is_empty() || cx.sleep_until(self.due).is_pending()) {
                return Poll::Pending;
            }
            let topics = self.topics.iter().map(String::as_str);
            let leaders = self.leaders.get_or_insert_with(|| LeaderPoll::send(cx, topics));
            ready!(leaders.poll(cx));
            let changes = self.topics.iter().filter_map(|topic| transition(cx, leaders, topic)).collect::<Vec<_>>();
            self.calls = ControllerCall::alter_configs(&changes).collect();
            self.leaders = None;
        }
        while let Some(call) = self.calls.front_mut() {
            // Without a response, the next attempt finds out what happened.
            for written in ready!(call.poll(cx)).unwrap_or_default() {
                let rejection = TopicMirror::of_topic(cx.image, &written.resource).zip(written.fault());
                self.rejected.extend(rejection.map(|(member, it)| (member.name, fault_of(&written.resource, it))));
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

fn transition(cx: &MirrorContext<'_>, leaders: &LeaderPoll, name: &str) -> Option<AlterConfigsResource<'static>> {
    let (topic, member) = (cx.image.topics.by_name(name)?, TopicMirror::of_topic(cx.image, name)?);
    let mut next = member.next(successor(member.state)?);
    if member.state == TopicState::LogAlignment {
        next.aligned_at = Some(cx.now.wall);
    }
    let is_settled = |partition: &i32| leaders.status(topic, *partition, &member).is_some_and(|it| it.is_settled);
    let change = || set_configs(ResourceType::Topic, name, [(TOPIC_CONFIG.to_owned(), next.to_string())]);
    topic.partitions.keys().all(is_settled).then(change)
}
