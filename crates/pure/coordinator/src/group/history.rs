//! The last rebalances of each group: why they began, and how long they took.
//!
//! This is only kept in memory, so it begins again when the group gets another coordinator.

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

pub use protocol::group_status::Cause;
use protocol::{
    group_status::Rebalance,
    sorted::SortedMap,
    types::{Monotonic, Now, Timestamp},
};

/// How many rebalances of a group are kept.
const KEPT: usize = 5;

/// How many of the members that a rebalance waits for are listed by name.
const AWAITED_MAX: usize = 3;

/// Counts rebalances. All coordinators of a node share one, so that the counts continue when a group moves.
#[derive(Debug, Default)]
pub struct RebalanceCounts {
    begun: [[AtomicU64; Cause::LABELS.len()]; RebalanceCounts::TYPES.len()],
    completed_classic: AtomicU64,
}

impl RebalanceCounts {
    const TYPES: [&str; 4] = ["classic", "consumer", "share", "streams"];

    /// How many began, by the type of the group and the kind of the cause.
    pub fn begun(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        Self::TYPES.into_iter().zip(&self.begun).flat_map(|(group_type, counts)| {
            let counts = Cause::LABELS.into_iter().zip(counts);
            counts.map(move |(cause, count)| (group_type, cause, count.load(Ordering::Relaxed)))
        })
    }

    /// How many rebalances classic groups have completed.
    #[must_use]
    pub fn completed_classic(&self) -> u64 {
        self.completed_classic.load(Ordering::Relaxed)
    }

    pub(super) fn count(&self, group_type: &str, cause: &Cause) {
        if let Some(at) = Self::TYPES.iter().position(|known| *known == group_type) {
            self.begun[at][usize::from(cause.code())].fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn count_completed_classic(&self) {
        self.completed_classic.fetch_add(1, Ordering::Relaxed);
    }
}

/// A readable name for a member: its client id, which several members may share, and the start of its unique part.
pub(super) fn name(client_id: &str, member_id: &str) -> String {
    let unique = member_id.strip_prefix(client_id).unwrap_or(member_id).trim_start_matches('-');
    let unique: String = unique.chars().take(4).collect();
    // Clients choose these texts.
    format!("{client_id}-{unique}").chars().map(|c| if c.is_control() { ' ' } else { c }).take(200).collect()
}

#[derive(Clone, Debug)]
struct Entry {
    /// The epoch or generation that the rebalance gives the group.
    epoch: i32,
    cause: Cause,
    began: Timestamp,
    since: Monotonic,
    took_ms: Option<u64>,
}

/// The last rebalances of a group.
#[derive(Clone, Debug, Default)]
pub(super) struct History(VecDeque<Entry>);

impl History {
    /// The rebalances, newest first. `awaited` are the members that a rebalance in progress waits for.
    pub(super) fn describe(&self, awaited: &[String]) -> Vec<Rebalance> {
        let last = self.0.back().map(|last| last.epoch);
        let describe = |entry: &Entry| {
            let awaited = if entry.took_ms.is_none() && Some(entry.epoch) == last { awaited } else { &[] };
            Rebalance {
                epoch: entry.epoch,
                began: entry.began,
                took_ms: entry.took_ms,
                cause: Some(entry.cause.clone()),
                awaited: awaited.iter().take(AWAITED_MAX).cloned().collect(),
                more_awaited: u32::try_from(awaited.len().saturating_sub(AWAITED_MAX)).unwrap_or(u32::MAX),
            }
        };
        self.0.iter().rev().map(describe).collect()
    }
}

/// The histories of all groups.
#[derive(Debug, Default)]
pub(super) struct Histories(SortedMap<Arc<str>, History>);

impl Histories {
    pub(super) fn of(&self, group: &str) -> Option<&History> {
        self.0.get(group)
    }

    pub(super) fn begin(&mut self, group: Arc<str>, epoch: i32, cause: Cause, now: Now) {
        let history = &mut self.0.entry(group).or_default().0;
        if history.len() == KEPT {
            history.pop_front();
        }
        history.push_back(Entry { epoch, cause, began: now.wall, since: now.mono, took_ms: None });
    }

    /// Ends the rebalances of a group: all members have their assignments. Returns the last epoch, and how many
    /// milliseconds they have taken together.
    pub(super) fn end(&mut self, group: &str, now: Now) -> Option<(i32, u64)> {
        let mut ended = None;
        let history = self.0.get_mut(group).into_iter().flat_map(|history| &mut history.0);
        for rebalance in history.filter(|rebalance| rebalance.took_ms.is_none()) {
            let took_ms = u64::try_from(now.mono.since(rebalance.since).as_millis()).unwrap_or(u64::MAX);
            rebalance.took_ms = Some(took_ms);
            ended = Some((rebalance.epoch, ended.map_or(took_ms, |(_, longest)| longest)));
        }
        ended
    }

    /// Whether a rebalance of the group is in progress.
    pub(super) fn is_open(&self, group: &str) -> bool {
        self.0.get(group).and_then(|history| history.0.back()).is_some_and(|last| last.took_ms.is_none())
    }

    pub(super) fn forget(&mut self, group: &str) {
        self.0.remove(group);
    }
}
