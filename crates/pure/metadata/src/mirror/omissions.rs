//! The one list of what a mirror has not copied, which the commands, the console and health all show.

use std::cmp::Reverse;

use protocol::status::{Impact, Omission, SyncStatus, SyncTask};

use super::Patterns;

/// The omissions of all brokers without repetitions, the most serious first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Omissions(Vec<(SyncTask, Omission)>);

impl Omissions {
    #[must_use]
    pub fn of<'a>(syncs: impl IntoIterator<Item = &'a SyncStatus>) -> Self {
        let all = syncs.into_iter().flat_map(|sync| sync.omissions().map(|omission| (sync.task, omission)));
        let mut all = all.collect::<Vec<_>>();
        let identity =
            |(task, it): &(SyncTask, Omission)| (Reverse(it.impact()), *task, it.to_string(), it.topic.clone());
        all.sort_by_cached_key(|entry| (identity(entry), Reverse(entry.1.duration_ms)));
        all.dedup_by_key(|entry| identity(entry));
        Self(all)
    }

    pub fn iter(&self) -> impl Iterator<Item = (SyncTask, &Omission)> {
        self.0.iter().map(|(task, omission)| (*task, omission))
    }

    pub fn retain(&mut self, mut keep: impl FnMut(SyncTask, &Omission) -> bool) {
        self.0.retain(|(task, omission)| keep(*task, omission));
    }

    /// Those that may concern the topics that match, or all of them.
    #[must_use]
    pub fn concerning(mut self, topics: Option<&Patterns>) -> Self {
        self.retain(|task, omission| {
            // Earlier releases only name the resource.
            let topic = omission.topic.as_ref().or(omission.resource.as_ref().filter(|_| task == SyncTask::Topics));
            topics.zip(topic).is_none_or(|(topics, topic)| topics.matches(topic))
        });
        self
    }

    #[must_use]
    pub fn worst(&self) -> Option<Impact> {
        self.0.first().map(|(_, omission)| omission.impact())
    }
}
