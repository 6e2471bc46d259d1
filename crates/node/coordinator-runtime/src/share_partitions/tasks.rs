//! The worker of share groups. It sends requests to share coordinators, releases records whose locks have expired,
//! trims the logs of share coordinators, and carries out effects of group coordinators.

use std::{
    sync::{Arc, Weak},
    task::{Poll, Waker},
};

use coordinator::{
    group::{ShareBody, ShareEffect, ShareResponse, Topics},
    share_state::{Body, Effect as StateEffect, Response, SharePartitionKey},
};
use metadata::topic_name::SHARE_GROUP_STATE;
use protocol::types::{Monotonic, Now, Offset, Str};
use server_common::{DelayedOperation, PendingResult, Reply};

use super::{SharePartitionManager, persister::PersisterContext};
use crate::{gather::Gather, group_coordinator::GroupCoordinatorService, runtime::CoordinatorEffect};

const LOG_TARGET: &str = "milena_broker::shares::tasks";

/// A task that takes several steps.
pub(super) type Task = Box<dyn DelayedOperation<Output = ()> + Send>;

impl SharePartitionManager {
    /// Does the work that is due.
    ///
    /// # Returns
    /// When to call it again if `notify` does not wake the worker first.
    pub fn step(&self, reach: PersisterContext<'_>, now: Now) -> Option<Monotonic> {
        let waker = Waker::from(Arc::clone(&self.notify));
        for CoordinatorEffect { partition, effect: StateEffect::CutLog(before), .. } in reach.here.take_effects() {
            self.cut_share_state(partition, before);
        }
        let next_lock = self.ring_alarms(now);
        let next_check = self.run_checks(now);
        let errands = self.run_errands(reach, now, &waker);
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        let before = tasks.len();
        tasks.retain_mut(|task| matches!(task.poll(now, &waker), Poll::Pending));
        if tasks.len() < before {
            // A finished task may have started new work.
            self.notify.notify_one();
        }
        self.tasks.lock().extend(tasks);
        self.sweep(now);
        next_lock.into_iter().chain(next_check).chain(errands).min()
    }

    /// Deletes a share coordinator's records below `before`, which are obsolete.
    fn cut_share_state(&self, index: i32, before: Offset) {
        let topic = self.replicas.topics.by_name(SHARE_GROUP_STATE);
        let Some(partition) = topic.as_ref().and_then(|topic| topic.partition(index)) else { return };
        if let Err(error) = partition.delete_records(before) {
            tracing::debug!(target: LOG_TARGET, ?partition, %error, "cannot delete obsolete share state records yet");
        }
    }

    /// Releases the records whose locks have expired.
    ///
    /// Returns when the next lock expires.
    fn ring_alarms(&self, now: Now) -> Option<Monotonic> {
        let due = self.alarms.lock().take_due(now.mono);
        for led in due.iter().filter_map(Weak::upgrade) {
            led.expire(&self.settings(&led.key.group), now);
            self.go_on(&led, now);
        }
        self.alarms.lock().first()
    }

    /// Carries out an effect of a group coordinator, and reports the result back to it.
    pub fn begin_effect(self: &Arc<Self>, groups: &Arc<GroupCoordinatorService>, effect: ShareEffect, now: Now) {
        let (group, topics, body) = match effect {
            ShareEffect::Initialize { group, state_epoch, start, topics } => {
                (group, topics, Body::Initialize { state_epoch, start })
            }
            ShareEffect::Delete { group, topics } => (group, topics, Body::Delete),
        };
        let is_begun = body != Body::Delete;
        let groups = Arc::clone(groups);
        let reply = if matches!(body, Body::Initialize { start, .. } if start != Offset::NONE) {
            self.initialize_missing(&group, &topics, body, now)
        } else {
            all_succeed(self.ask_about(&group, &topics, &body, now))
        };
        let reply = reply.and_then(now, move |is_done, now| {
            let ids = topics.keys().copied().collect::<Vec<_>>();
            let result = match (is_begun, is_done) {
                (true, is_done) => ShareBody::Initialized { topics: &topics, is_done },
                (false, true) => ShareBody::Deleted(&ids),
                (false, false) => return Reply::Now(()),
            };
            groups.submit_share(&Str::from(&*group), result, now).map(|_: ShareResponse| ())
        });
        if let Reply::Later(task) = reply {
            self.tasks.lock().push(task);
            self.notify.notify_one();
        }
    }

    /// Initializes the partitions that have no start offset yet. Returns whether all have one now.
    ///
    /// A share coordinator cannot tell a retry with a start offset from an administrator's reset, since both carry the
    /// group epoch. It would overwrite the stored offset.
    fn initialize_missing(self: &Arc<Self>, group: &Arc<str>, topics: &Topics, body: Body, now: Now) -> Reply<bool> {
        let (shares, keys) = (Arc::downgrade(self), keys(group, topics));
        let pending = self.ask_about(group, topics, &Body::ReadSummary, now);
        Gather::reply(pending, |summaries| summaries).and_then(now, move |summaries, now| {
            let is_known = summaries.iter().all(|summary| summary.error.is_none());
            let Some(shares) = shares.upgrade().filter(|_| is_known) else { return Reply::Now(false) };
            let missing = keys.into_iter().zip(summaries).filter(|(_, summary)| summary.start == Offset::NONE);
            all_succeed(missing.map(|(key, _)| shares.ask(key, body.clone(), now)).collect())
        })
    }

    /// Sends the same request for each of these partitions.
    pub fn ask_about(&self, group: &Arc<str>, topics: &Topics, body: &Body, now: Now) -> Vec<PendingResult<Response>> {
        keys(group, topics).into_iter().map(|key| self.ask(key, body.clone(), now)).collect()
    }
}

fn keys(group: &Arc<str>, topics: &Topics) -> Vec<SharePartitionKey> {
    let partitions = topics.iter().flat_map(|(id, (_, partitions))| partitions.iter().map(|index| (*id, *index)));
    let key = |(topic, partition)| SharePartitionKey { group: Arc::clone(group), topic, partition };
    partitions.map(key).collect()
}

fn all_succeed(pending: Vec<PendingResult<Response>>) -> Reply<bool> {
    Gather::reply(pending, |responses| responses.iter().all(|response| response.error.is_none()))
}
