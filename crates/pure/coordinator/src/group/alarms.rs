//! The deadlines of members of consumer, share and streams groups.
//!
//! A heartbeat changes one entry here and looks at no other member. Classic groups have timers of their own
//! ([`timers`](super::timers)), because a rebalance concerns all members of such a group.

use std::sync::Arc;

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::Monotonic,
};

/// What is due when an alarm rings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Due {
    /// The next heartbeat.
    Heartbeat,
    /// Partitions or tasks that the member has to give up.
    Revocation,
    /// The JoinGroup of a classic member in a consumer group.
    Join,
    /// The SyncGroup of a classic member in a consumer group.
    Sync,
    /// The first assignment of a group. It concerns no member.
    FirstAssignment,
}

/// Identifies a deadline.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alarm {
    /// The group.
    pub group: Arc<str>,
    /// The member; empty if it concerns the group.
    pub member: Arc<str>,
    /// What is due.
    pub due: Due,
}

impl Alarm {
    /// An alarm for a member.
    #[must_use]
    pub fn new(group: &Arc<str>, member: &Arc<str>, due: Due) -> Self {
        Self { group: Arc::clone(group), member: Arc::clone(member), due }
    }
}

/// All alarms that are set.
#[derive(Debug, Default)]
pub(super) struct Alarms {
    at: SortedMap<Alarm, Monotonic>,
    by_time: SortedSet<(Monotonic, Alarm)>,
}

impl Alarms {
    /// Sets an alarm, or cancels it. It replaces an earlier one for the same thing.
    pub(super) fn set(&mut self, alarm: Alarm, at: Option<Monotonic>) {
        let before = match at {
            Some(at) => self.at.insert(alarm.clone(), at),
            None => self.at.remove(&alarm),
        };
        if before == at {
            return;
        }
        let mut entry = (Monotonic(0), alarm);
        if let Some(before) = before {
            entry.0 = before;
            self.by_time.remove(&entry);
        }
        if let Some(at) = at {
            entry.0 = at;
            self.by_time.insert(entry);
        }
    }

    /// When an alarm rings, if it is set.
    pub(super) fn get(&self, alarm: &Alarm) -> Option<Monotonic> {
        self.at.get(alarm).copied()
    }

    /// The next alarm.
    pub(super) fn first(&self) -> Option<&(Monotonic, Alarm)> {
        self.by_time.first()
    }

    /// Cancels all alarms of a group.
    pub(super) fn forget(&mut self, group: &Arc<str>) {
        let first = Alarm { group: Arc::clone(group), member: Arc::default(), due: Due::Heartbeat };
        let of_group = self.at.range(first..).map(|(alarm, _)| alarm).take_while(|alarm| alarm.group == *group);
        for alarm in of_group.cloned().collect::<Vec<_>>() {
            self.set(alarm, None);
        }
    }
}
