//! What the controller does without a request, and when.
//!
//! Source: Kafka `PeriodicTaskControlManager`.

use std::fmt;

use protocol::{
    sorted::SortedMap,
    stored::metadata::NoOpRecord,
    types::{BrokerId, LeaderEpoch, Monotonic, Now, Offset},
};

use super::{Controller, Outcome, Sessions, unclean_recovery::PartitionKey};
use crate::{MetadataRecord, config::BrokerLayers};

/// What was due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// This broker was silent for too long, and is fenced.
    Fence(BrokerId),
    /// The replicas with the longest logs lead this many partitions, because all in-sync ones stopped uncleanly.
    Recover(usize),
    /// Preferred leaders take their partitions back.
    Balance,
    /// Partitions without a leader get one that may lack records.
    Unclean,
    /// Reassignments complete, because fewer replicas or racks must be in sync now, or an unclean leader is trusted.
    Reassign,
    /// The log notes how long brokers or directories have been away; see [`unclean_recovery`](super::unclean_recovery).
    Time,
    /// Expired delegation tokens are removed.
    Sweep,
}

impl fmt::Display for Due {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fence(broker) => write!(f, "fencing broker {broker} because its session timed out"),
            Self::Recover(partitions) => {
                let s = if *partitions == 1 { "" } else { "s" };
                write!(
                    f,
                    "electing the replica with the longest log for {partitions} partition{s} whose in-sync replicas \
                     all shut down uncleanly or lost their disks"
                )
            }
            Self::Balance => f.write_str("electing preferred leaders"),
            Self::Unclean => f.write_str("electing unclean leaders for offline partitions, which may lose records"),
            Self::Reassign => f.write_str("completing partition reassignments"),
            Self::Sweep => f.write_str("removing expired delegation tokens"),
            Self::Time => {
                f.write_str("recording in the metadata log how long brokers or log directories have been offline")
            }
        }
    }
}

/// When the periodic elections are due. A new controller begins with a new timetable.
#[derive(Clone, Debug)]
pub struct Timetable {
    /// `None` if `auto.leader.rebalance.enable` is off.
    balance_at: Option<Monotonic>,
    balance_ms: u64,
    unclean_at: Monotonic,
    unclean_ms: u64,
    /// See [`complete_unreported_reassignments`](Controller::complete_unreported_reassignments).
    unreported_leaders: SortedMap<(PartitionKey, LeaderEpoch), Monotonic>,
    /// The [`unclean_recovery_version`](Controller::unclean_recovery_version) when logs were last compared.
    recovered: Option<u64>,
    /// The last change of a minimum after which the reassignments were checked.
    minimums_checked: Option<Offset>,
    /// The fenced brokers when somebody last looked.
    fenced: Vec<BrokerId>,
    /// When to note the time in the log, if a broker or a log directory is away then.
    note_time_at: Option<Monotonic>,
    /// When to remove expired delegation tokens. `None` without a key for them.
    sweep_at: Option<Monotonic>,
    sweep_ms: u64,
}

impl Timetable {
    /// The timetable of a controller that becomes active now.
    #[must_use]
    pub fn begin(configs: BrokerLayers<'_>, now: Monotonic) -> Self {
        let ms = |name: &str, factor: u64| u64::try_from(configs.long(name)).unwrap_or(0).saturating_mul(factor);
        let balance_ms = ms("leader.imbalance.check.interval.seconds", 1000);
        let unclean_ms = ms("unclean.leader.election.interval.ms", 1);
        let sweep_ms = ms("delegation.token.expiry.check.interval.ms", 1);
        Self {
            sweep_at: super::tokens::secret_key(configs.file).map(|_| now.plus_ms(sweep_ms)),
            sweep_ms,
            balance_at: configs.boolean("auto.leader.rebalance.enable").then(|| now.plus_ms(balance_ms)),
            balance_ms,
            unclean_at: now.plus_ms(unclean_ms),
            unclean_ms,
            unreported_leaders: SortedMap::new(),
            recovered: None,
            minimums_checked: None,
            fenced: Vec::new(),
            note_time_at: None,
        }
    }

    /// Returns whether the log has to note the time now. It does so again at `next` while something is away,
    /// because a snapshot does not say since when it has been.
    fn is_time_to_note(
        &mut self,
        fenced: Vec<BrokerId>,
        is_directory_away: impl Fn() -> bool,
        [now, next]: [Monotonic; 2],
    ) -> bool {
        let next = Some(next);
        if fenced.iter().any(|id| !self.fenced.contains(id)) {
            self.note_time_at = next;
        }
        self.fenced = fenced;
        let is_due = self.note_time_at.take_if(|at| *at <= now).is_some();
        let is_time = is_due && (!self.fenced.is_empty() || is_directory_away());
        if is_time {
            self.note_time_at = next;
        }
        is_time
    }
}

impl Controller {
    /// Decides on one thing that is due by now: to fence a broker, or to elect leaders. Call this until it returns
    /// `None`, and replay each decision before the next call.
    #[must_use]
    pub fn due(&self, sessions: &Sessions, timetable: &mut Timetable, now: Monotonic) -> Option<Outcome<Due>> {
        if let Some(outcome) = self.expire(sessions, now) {
            return Some(outcome.map(Due::Fence));
        }
        let (version, next) = (self.unclean_recovery_version(), now.plus_ms(sessions.recent_ms()));
        if timetable.recovered.replace(version) != Some(version) {
            // A broker may have lost a directory.
            timetable.note_time_at.get_or_insert(next);
            let outcome = self.elect_all_longest_logs(sessions);
            if !outcome.records.is_empty() {
                return Some(outcome.map(Due::Recover));
            }
        }
        if timetable.minimums_checked != Some(self.minimums_changed_at) {
            let outcome = self.complete_reassignments();
            if !outcome.records.is_empty() {
                return Some(outcome.map(|()| Due::Reassign));
            }
            timetable.minimums_checked = Some(self.minimums_changed_at);
        }
        let fenced = self.image().cluster.brokers.values().filter(|broker| broker.fenced);
        if timetable.is_time_to_note(fenced.map(|broker| broker.id).collect(), || self.is_directory_away(), [now, next])
        {
            return Some(Outcome::atomic(vec![MetadataRecord::NoOp(NoOpRecord)], Due::Time));
        }
        if timetable.balance_at.is_some_and(|at| at <= now) {
            let outcome = self.balance_leaders();
            if !outcome.response {
                timetable.balance_at = Some(now.plus_ms(timetable.balance_ms));
            }
            if !outcome.records.is_empty() {
                return Some(outcome.map(|_| Due::Balance));
            }
        }
        if timetable.unclean_at <= now {
            let outcome = self.complete_unreported_reassignments(sessions, &mut timetable.unreported_leaders, now);
            if !outcome.records.is_empty() {
                return Some(outcome.map(|()| Due::Reassign));
            }
            let outcome = self.elect_unclean_leaders();
            if !outcome.response {
                timetable.unclean_at = now.plus_ms(timetable.unclean_ms);
            }
            if !outcome.records.is_empty() {
                return Some(outcome.map(|_| Due::Unclean));
            }
        }
        None
    }

    /// Removes expired delegation tokens, if that is due. Call it like [`due`](Self::due).
    #[must_use]
    pub fn sweep_due(&self, timetable: &mut Timetable, now: Now) -> Option<Outcome<Due>> {
        let at = timetable.sweep_at.as_mut().filter(|at| **at <= now.mono)?;
        let outcome = self.sweep_tokens(now.wall);
        if !outcome.response {
            *at = now.mono.plus_ms(timetable.sweep_ms);
        }
        (!outcome.records.is_empty()).then(|| outcome.map(|_| Due::Sweep))
    }

    /// When to call [`due`](Self::due) next if all brokers stay silent.
    #[must_use]
    pub fn next_due(&self, sessions: &Sessions, timetable: &Timetable) -> Monotonic {
        let others = [timetable.balance_at, timetable.note_time_at, timetable.sweep_at, self.next_expiry(sessions)];
        others.into_iter().chain([self.impairments.due]).flatten().fold(timetable.unclean_at, Monotonic::min)
    }
}
