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
        self.groups.runtime.begin();
        self.transactions.runtime.begin();
        self.share_states.begin();
    }

    /// Passes a change of the metadata on to the coordinators. This node's partitions have applied it already.
    pub(super) fn coordinators_apply(&self, delta: &Delta, now: Now) {
        self.groups.apply(delta, now);
        self.transactions.apply(delta);
        self.share_states.apply(delta);
        self.share_topics_deleted(delta, now);
        // A change of the ISR or of configs may have committed more records.
        self.groups.runtime.refresh_high_watermarks();
        self.transactions.runtime.refresh_high_watermarks();
        self.share_states.refresh_high_watermarks();
    }

    /// Stops the coordinators of partitions whose logs have failed.
    pub(super) fn give_up_coordinators(&self, failed: &[Arc<Partition>]) {
        for partition in failed {
            self.groups.runtime.give_up(partition);
            self.transactions.runtime.give_up(partition);
            self.share_states.give_up(partition);
        }
    }

    /// Loads one coordinator from its partition's log. Returns whether there was one to load.
    pub(super) fn load_coordinator(&self, now: Now) -> bool {
        self.groups.runtime.load(now) || self.transactions.runtime.load(now) || self.share_states.load(now)
    }

    /// Carries out the effects of the group coordinators.
    fn do_deeds_of_groups(&self, now: Now) {
        let effects = self.groups.runtime.take_effects();
        if effects.is_empty() {
            return;
        }
        for deed in effects {
            match deed.effect {
                Effect::CreateTopics { topics, rest_ms } => {
                    topics.iter().for_each(|topic| {
                        self.broker.auto_topic_creation.request_internal_topic(topic, rest_ms, now.mono)
                    });
                }
                Effect::Share(effect) => self.shares.begin_effect(&self.groups, effect, now),
            }
        }
    }

    /// Runs the timers of all coordinators.
    ///
    /// # Returns
    /// When to call it again if no [`Notify`](server_common::notify::Notify) wakes the worker first.
    pub(super) fn tick_coordinators(&self, now: Now) -> Option<Monotonic> {
        self.notifies.next_tick.find(|| self.tick_all_coordinators(now))
    }

    fn tick_all_coordinators(&self, now: Now) -> Option<Monotonic> {
        // After a pause, every member seems to have timed out. A classic group that drops one of several members writes
        // no record, so even a deposed coordinator could do it: the member would get UNKNOWN_MEMBER_ID at once and join
        // the new coordinator under a new id, and the group there would wait for the old id until its session ends. All
        // other decisions of timers have to be committed first, which only a leader can do.
        let in_doubt_until = self.broker.lifecycle.in_doubt_until(now.mono).filter(|_| !self.quorum.is_alone());
        let behind = [
            self.groups.runtime.catch_up(now.mono),
            self.transactions.runtime.catch_up(now.mono),
            self.share_states.catch_up(now.mono),
        ];
        if in_doubt_until.is_none() {
            self.groups.runtime.tick(now);
        }
        self.transactions.runtime.tick(now);
        self.do_deeds_of_groups(now);
        self.share_states.tick(now);
        let groups = self.groups.runtime.poll_timeout(now.mono).map(|due| due.max(in_doubt_until.unwrap_or_default()));
        let hosts =
            [groups, self.transactions.runtime.poll_timeout(now.mono), self.share_states.poll_timeout(now.mono)];
        hosts.into_iter().chain(behind).flatten().min()
    }

    /// Deletes what share groups have read of deleted topics.
    fn share_topics_deleted(&self, delta: &Delta, now: Now) {
        let topics = delta.topics_deleted.keys().copied().collect::<Arc<[_]>>();
        if !topics.is_empty() {
            for partition in self.share_states.partitions() {
                let topics = Arc::clone(&topics);
                self.share_states.tell(partition, now, move |tell| tell(share_state::Request::TopicsDeleted(&topics)));
            }
        }
    }
}
