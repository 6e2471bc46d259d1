//! What a node does with its coordinators of every kind: it starts, loads and stops them, and runs their timers.

use std::sync::Arc;

use coordinator::{group::Effect, share_state};
use metadata::Delta;
use protocol::types::{Monotonic, Now};
use replica_manager::Partition;

use crate::node::Node;

impl Node {
    /// Starts the coordinators of the partitions that this node leads at startup.
    pub(super) fn begin_coordinating(&self) {
        self.coordinators.groups.runtime.begin();
        self.coordinators.transactions.runtime.begin();
        self.coordinators.share_state.begin();
        self.coordinators.share_partitions.begin();
    }

    /// Passes a change of the metadata on to the coordinators. This node's partitions have applied it already.
    pub(super) fn coordinators_apply(&self, delta: &Delta, now: Now) {
        self.coordinators.groups.apply(delta, now);
        self.coordinators.transactions.apply(delta);
        self.coordinators.share_state.apply(delta);
        self.coordinators.share_partitions.apply(delta);
        self.share_topics_deleted(delta, now);
        // A change of the ISR or of configs may have committed more records.
        self.coordinators.groups.runtime.refresh_high_watermarks();
        self.coordinators.transactions.runtime.refresh_high_watermarks();
        self.coordinators.share_state.refresh_high_watermarks();
    }

    /// Stops the coordinators of partitions whose logs have failed.
    pub(super) fn give_up_coordinators(&self, failed: &[Arc<Partition>]) {
        for partition in failed {
            self.coordinators.groups.runtime.give_up(partition);
            self.coordinators.transactions.runtime.give_up(partition);
            self.coordinators.share_state.give_up(partition);
        }
    }

    /// Loads one coordinator from its partition's log. Returns whether there was one to load.
    pub(super) fn load_coordinator(&self, now: Now) -> bool {
        self.coordinators.groups.runtime.load(now)
            || self.coordinators.transactions.runtime.load(now)
            || self.coordinators.share_state.load(now)
    }

    /// Carries out the effects of the group coordinators.
    fn do_deeds_of_groups(&self, now: Now) {
        let effects = self.coordinators.groups.runtime.take_effects();
        if effects.is_empty() {
            return;
        }
        for deed in effects {
            match deed.effect {
                Effect::CreateTopics { topics, rest_ms } => {
                    topics.iter().for_each(|topic| {
                        self.controller_clients.auto_topic_creation.request_internal_topic(topic, rest_ms, now.mono)
                    });
                }
                Effect::Share(effect) => {
                    self.coordinators.share_partitions.begin_effect(&self.coordinators.groups, effect, now)
                }
            }
        }
    }

    /// Runs the timers of all coordinators.
    ///
    /// # Returns
    /// When to call it again if no [`Notify`](server_common::Notify) wakes the worker first.
    pub(super) fn tick_coordinators(&self, now: Now) -> Option<Monotonic> {
        self.coordinators.notifiers.next_tick.find(|| self.tick_all_coordinators(now))
    }

    fn tick_all_coordinators(&self, now: Now) -> Option<Monotonic> {
        // After a pause, every member seems to have timed out. A classic group that drops one of several members writes
        // no record, so even a deposed coordinator could do it: the member would get UNKNOWN_MEMBER_ID at once and join
        // the new coordinator under a new id, and the group there would wait for the old id until its session ends. All
        // other decisions of timers have to be committed first, which only a leader can do.
        let in_doubt_until =
            self.controller_clients.lifecycle.in_doubt_until(now.mono).filter(|_| !self.quorum.is_alone());
        let behind = [
            self.coordinators.groups.runtime.catch_up(now.mono),
            self.coordinators.transactions.runtime.catch_up(now.mono),
            self.coordinators.share_state.catch_up(now.mono),
        ];
        if in_doubt_until.is_none() {
            self.coordinators.groups.runtime.tick(now);
        }
        self.coordinators.transactions.runtime.tick(now);
        self.do_deeds_of_groups(now);
        self.coordinators.share_state.tick(now);
        let groups = self.coordinators.groups.runtime.poll_timeout(now.mono);
        let groups = groups.map(|due| due.max(in_doubt_until.unwrap_or_default()));
        let hosts = [
            groups,
            self.coordinators.transactions.runtime.poll_timeout(now.mono),
            self.coordinators.share_state.poll_timeout(now.mono),
        ];
        hosts.into_iter().chain(behind).flatten().min()
    }

    /// Deletes what share groups have read of deleted topics.
    fn share_topics_deleted(&self, delta: &Delta, now: Now) {
        let topics = delta.topics_deleted.keys().copied().collect::<Arc<[_]>>();
        if !topics.is_empty() {
            for partition in self.coordinators.share_state.partitions() {
                let topics = Arc::clone(&topics);
                self.coordinators
                    .share_state
                    .tell(partition, now, move |tell| tell(share_state::Request::TopicsDeleted(&topics)));
            }
        }
    }
}
