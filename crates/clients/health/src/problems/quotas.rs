//! Clients that are throttled. That is what quotas are for, so it is only a note.

use protocol::{sorted::SortedMap, types::BrokerId};

use super::{Detail, Problem, Remedy, Severity, distinct};
use crate::{
    ClusterSnapshot,
    quota_usage::{Quota, Usage},
};

/// A client that is no longer throttled, and was for a smaller share of the time, has only sent a burst.
const THROTTLED_MIN: f64 = 0.05;

/// How many clients get a note of their own.
const NOTES_MAX: usize = 5;

#[derive(Clone, Debug, PartialEq)]
pub enum QuotaProblem {
    Throttled {
        /// On the broker that throttles the client most.
        usage: Box<Usage>,
        brokers: Vec<BrokerId>,
        /// Whether its current rate is far below the quota.
        is_after_burst: bool,
    },
    /// The remaining clients, each on the broker that throttles it most.
    MoreClients(Vec<Usage>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum QuotaRemedy {
    Raise(Quota),
    ListAll,
}

pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let usage = snapshot.statuses().each(|status| Some(&status.quota_usage.as_ref()?.items));
    let usage = usage.filter_map(|(id, usage)| Usage::from_status(id, usage));
    let mut clients = SortedMap::<_, Vec<Usage>>::new();
    for usage in usage.filter(|usage| usage.is_throttled_now == Some(true) || usage.waiting >= THROTTLED_MIN) {
        clients.entry((usage.client.clone(), usage.quota.of)).or_default().push(usage);
    }
    let mut clients = clients.into_values().collect::<Vec<_>>();
    clients.iter_mut().for_each(|all| all.sort_by(|one, other| other.waiting.total_cmp(&one.waiting)));
    clients.sort_by(|one, other| other[0].waiting.total_cmp(&one[0].waiting));
    let notes = clients.iter().take(NOTES_MAX).map(|all| {
        let (usage, brokers) = (Box::new(all[0].clone()), distinct(all.iter().map(|usage| usage.broker)));
        let (is_after_burst, remedy) = (usage.rate < usage.quota.limit / 10.0, QuotaRemedy::Raise(usage.quota.clone()));
        (QuotaProblem::Throttled { usage, brokers, is_after_burst }, remedy)
    });
    let more = clients.iter().skip(NOTES_MAX).map(|all| all[0].clone()).collect::<Vec<_>>();
    let notes = notes.chain((!more.is_empty()).then_some((QuotaProblem::MoreClients(more), QuotaRemedy::ListAll)));
    notes.map(|(detail, remedy)| Problem::new(Severity::Note, Detail::Quota(detail), [Remedy::Quota(remedy)])).collect()
}
