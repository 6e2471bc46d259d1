//! The last rebalances of each group: why they began, and how long they took.
//!
//! This is only kept in memory, so it begins again when the group gets another coordinator. [`History::text`] is what
//! `milena group describe` gets.

use std::{
    collections::VecDeque,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use protocol::{
    sorted::SortedMap,
    types::{Monotonic, Now, Timestamp},
};

/// How many rebalances of a group are kept.
const KEPT: usize = 5;

/// Why a group needs another assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// This member is new.
    Joined(String),
    /// This member joined again, as it does when something has changed for it.
    JoinedAgain(String),
    /// This member subscribes to other topics.
    Resubscribed(String),
    /// This member left, or was removed by an administrator.
    Left(String),
    /// No heartbeat came from this member in time.
    Silent(String),
    /// This member did not join, sync or give up its partitions in time.
    Late(String),
    /// Topics that the group reads came, went or got other partitions.
    Topics,
    /// The settings of the group have changed.
    Settings,
    /// A share group can read new partitions, because their state is initialized now.
    Ready,
}

impl Cause {
    /// What [`kind`](Self::kind) returns.
    const KINDS: [&str; 9] =
        ["joined", "joined-again", "resubscribed", "left", "silent", "late", "topics", "settings", "ready"];

    /// The cause without the member, as a position in [`KINDS`](Self::KINDS).
    const fn kind(&self) -> usize {
        match self {
            Self::Joined(_) => 0,
            Self::JoinedAgain(_) => 1,
            Self::Resubscribed(_) => 2,
            Self::Left(_) => 3,
            Self::Silent(_) => 4,
            Self::Late(_) => 5,
            Self::Topics => 6,
            Self::Settings => 7,
            Self::Ready => 8,
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Joined(member) => write!(f, "{member} joined"),
            Self::JoinedAgain(member) => write!(f, "{member} joined again"),
            Self::Resubscribed(member) => write!(f, "{member} subscribed to other topics"),
            Self::Left(member) => write!(f, "{member} left"),
            Self::Silent(member) => write!(f, "{member} sent no heartbeat in time"),
            Self::Late(member) => write!(f, "{member} did not follow a rebalance in time"),
            Self::Topics => write!(f, "topics changed"),
            Self::Settings => write!(f, "settings of the group changed"),
            Self::Ready => write!(f, "partitions are ready to be read"),
        }
    }
}

/// Counts rebalances. All coordinators of a node share one, so that the counts continue when a group moves.
#[derive(Debug, Default)]
pub struct RebalanceCounts {
    begun: [[AtomicU64; Cause::KINDS.len()]; RebalanceCounts::TYPES.len()],
    completed_classic: AtomicU64,
}

impl RebalanceCounts {
    const TYPES: [&str; 4] = ["classic", "consumer", "share", "streams"];

    /// How many began, by the type of the group and the kind of the cause.
    pub fn begun(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        Self::TYPES.into_iter().zip(&self.begun).flat_map(|(group_type, counts)| {
            let counts = Cause::KINDS.into_iter().zip(counts);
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
            self.begun[at][cause.kind()].fetch_add(1, Ordering::Relaxed);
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

/// The first few of many names.
fn some(names: &[String]) -> String {
    const SHOWN: usize = 3;
    match names.split_at_checked(SHOWN) {
        Some((shown, more @ [_, ..])) => format!("{} and {} more", shown.join(", "), more.len()),
        _ => names.join(", "),
    }
}

#[derive(Clone, Debug)]
struct Rebalance {
    /// The epoch or generation that the rebalance gives the group.
    epoch: i32,
    cause: Cause,
    began: Timestamp,
    since: Monotonic,
    took_ms: Option<u64>,
}

/// The last rebalances of a group.
#[derive(Clone, Debug, Default)]
pub(super) struct History(VecDeque<Rebalance>);

impl History {
    /// One line for each rebalance, the last one first: epoch, beginning in milliseconds since 1970, duration in
    /// milliseconds or `-` if it is in progress, and the cause, separated by tabs. The line of the last rebalance ends
    /// with the members that it still waits for.
    pub(super) fn text(&self, awaited: &[String]) -> String {
        let last = self.0.back().map(|last| last.epoch);
        let line = |of: &Rebalance| {
            let took = of.took_ms.map_or_else(|| "-".to_owned(), |ms| ms.to_string());
            let awaited = match awaited {
                [_, ..] if of.took_ms.is_none() && Some(of.epoch) == last => format!("; waits for {}", some(awaited)),
                _ => String::new(),
            };
            format!("{}\t{}\t{took}\t{}{awaited}\n", of.epoch, of.began.0, of.cause)
        };
        self.0.iter().rev().map(line).collect()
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
        history.push_back(Rebalance { epoch, cause, began: now.wall, since: now.mono, took_ms: None });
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
