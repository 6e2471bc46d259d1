//! How the states of brokers and partitions have changed. One decision may change 100,000 partitions, so a line counts
//! all that have changed in the same way, and names the first.

use metadata::image::{BrokerRegistration, LeaderRecoveryState};
use protocol::{
    api::{Api, ApiKey},
    types::BrokerId,
};
use server_common::logging::{ENTRIES_MAX, STATE, ids, join_bounded, join_first, truncate};

use super::{Changed, Decided, DecisionReason, target};

/// How many partitions a line about an ordinary change names.
const EXAMPLES: usize = 10;

/// The most lines of a decision that name partitions without a leader, or with one that may lack records.
const WARNINGS_MAX: usize = 20;

impl Decided {
    pub(super) fn log_states(&self, partitions: &[Changed<'_>]) {
        let reason = match &self.reason {
            DecisionReason::Asked(audit) => {
                format!("a client sent {}", Api::of(audit.api).map_or("a request", |api| api.name))
            }
            DecisionReason::Registers { .. } => "registered a broker".to_owned(),
            DecisionReason::Other(text) => text.to_string(),
        };
        let of_brokers = self.touched.brokers.iter().filter_map(|id| self.log_broker(*id, &reason)).collect::<Vec<_>>();
        let reason = of_brokers.into_iter().next().unwrap_or(reason);
        self.log_leaders(partitions, &reason);
        log_replicas(partitions, &reason);
    }

    /// Returns what has happened to the broker, as the reason why partitions have changed.
    fn log_broker(&self, id: BrokerId, reason: &str) -> Option<String> {
        let (old, broker) = (self.before.cluster.broker(id), id.0);
        let Some(new) = self.after.cluster.broker(id) else { return Some(format!("broker {id} was unregistered")) };
        let Some(old) = old.filter(|old| old.incarnation_id == new.incarnation_id) else {
            self.log_registration(old.map(|old| old.epoch), new);
            return Some(format!("broker {id} registered"));
        };
        let failed = old.log_dirs.iter().filter(|dir| !new.log_dirs.contains(dir)).collect::<Vec<_>>();
        if !failed.is_empty() {
            tracing::warn!(target: STATE, broker, directories = ids(&failed), "a broker has offline log directories");
        }
        let state = if new.fenced && !old.fenced {
            tracing::info!(target: STATE, broker, reason, "a broker is fenced");
            "is fenced"
        } else if old.fenced && !new.fenced {
            tracing::info!(target: STATE, broker, "a broker is unfenced");
            "is unfenced"
        } else if new.in_controlled_shutdown && !old.in_controlled_shutdown {
            tracing::info!(target: STATE, broker, "a broker is shutting down");
            "is shutting down"
        } else if !failed.is_empty() {
            "has offline log directories"
        } else {
            return None;
        };
        Some(format!("broker {id} {state}"))
    }

    fn log_registration(&self, old_epoch: Option<i64>, new: &BrokerRegistration) {
        let last_stop = match (old_epoch, &self.reason) {
            (Some(old), DecisionReason::Registers { previous_epoch }) if old == *previous_epoch => Some("clean"),
            (Some(_), DecisionReason::Registers { .. }) => Some("unclean"),
            _ => None,
        };
        let listeners =
            join_bounded(new.listeners.iter().map(|at| truncate(&format!("{}://{}:{}", at.name, at.host, at.port))));
        let (broker, epoch) = (new.id.0, new.epoch);
        tracing::info!(target: STATE, broker, epoch, last_stop, listeners, "registered a broker");
    }

    fn log_leaders(&self, partitions: &[Changed<'_>], reason: &str) {
        let changed = partitions.iter().copied().filter(|one| one.old.leader != one.new.leader);
        let (lost, led): (Vec<_>, Vec<_>) = changed.partition(|one| one.new.leader.is_none());
        let (unclean, clean): (Vec<_>, Vec<_>) = led.into_iter().partition(is_unclean);
        let entry = |one: &Changed<'_>| entry(one, ids(one.old.leader), ids(one.new.leader));
        // Each stop of the only broker does this, and needs no warning.
        if self.before.cluster.brokers.len() == 1 {
            summarize("partitions have no leader", &lost, entry, reason);
        } else {
            warn("partitions have no leader", &lost, entry, reason);
        }
        let (returned, unclean): (Vec<_>, Vec<_>) = unclean.into_iter().partition(has_returned);
        let what = "elected leaders that were in sync until an unclean shutdown; records are missing only if a \
             leader's machine or disk failed";
        warn(what, &returned, entry, reason);
        warn("unclean leader election: the new leaders may be missing records", &unclean, entry, reason);
        // The line about the request has said the same.
        if !matches!(&self.reason, DecisionReason::Asked(audit) if audit.api == ApiKey::ELECT_LEADERS) {
            summarize("partitions have a new leader", &clean, entry, reason);
        }
    }
}

/// Whether the new leader was neither in sync nor eligible. The only replica has all records that are left.
fn is_unclean(one: &Changed<'_>) -> bool {
    let is_complete = |id| one.old.isr.contains(&id) || one.old.eligible_leader_replicas.contains(&id);
    // A replica that catches up last can join the ISR and lead by the same record, which ends its move.
    let is_recovering = one.new.leader_recovery_state == LeaderRecoveryState::Recovering;
    is_recovering && one.old.replicas.len() > 1 && !one.new.leader.is_some_and(is_complete)
}

/// Whether the new leader was among the last replicas in sync.
fn has_returned(one: &Changed<'_>) -> bool {
    one.new.leader.is_some_and(|id| one.old.last_known_elr.contains(&id))
}

fn log_replicas(partitions: &[Changed<'_>], reason: &str) {
    let has_moved = |one: &Changed<'_>| {
        // A reassignment that is cancelled or replaced has another target.
        one.old.is_reassigning() && !one.new.is_reassigning() && target(one.old) == one.new.replicas
    };
    let (moved, others): (Vec<_>, Vec<_>) = partitions.iter().copied().partition(has_moved);
    let of_move = |one: &Changed<'_>| {
        let before = one.old.replicas.iter().filter(|id| !one.old.adding_replicas.contains(id));
        entry(one, ids(before), ids(&one.new.replicas))
    };
    summarize("completed partition reassignments", &moved, of_move, reason);
    let lacks = |a: &[BrokerId], of: &[BrokerId]| of.iter().any(|id| !a.contains(id));
    // The ISR of a partition without a leader is empty, and another line has named that partition.
    let others = others.into_iter().filter(|one| one.new.leader.is_some() && one.old.leader.is_some());
    let (shrunk, mut grown): (Vec<_>, Vec<_>) = others.partition(|one| lacks(&one.new.isr, &one.old.isr));
    grown.retain(|one| lacks(&one.old.isr, &one.new.isr));
    let of_isr = |one: &Changed<'_>| entry(one, ids(&one.old.isr), ids(&one.new.isr));
    summarize("shrank the ISR of partitions", &shrunk, of_isr, reason);
    summarize("expanded the ISR of partitions", &grown, of_isr, reason);
}

fn entry(one: &Changed<'_>, old: String, new: String) -> String {
    format!("{}-{}: {old} -> {new}", one.topic, one.index)
}

fn summarize(what: &str, all: &[Changed<'_>], entry: impl Fn(&Changed<'_>) -> String, reason: &str) {
    if !all.is_empty() {
        let partitions = join_first(all.iter().map(entry), EXAMPLES);
        tracing::info!(target: STATE, count = all.len(), reason, partitions, "{what}");
    }
}

/// Names many more partitions than [`summarize`], in several lines. The last line counts the rest.
fn warn(what: &str, mut all: &[Changed<'_>], entry: impl Fn(&Changed<'_>) -> String, reason: &str) {
    for line in 1..=WARNINGS_MAX {
        if all.is_empty() {
            return;
        }
        let count = if line == WARNINGS_MAX { all.len() } else { all.len().min(ENTRIES_MAX) };
        let partitions = join_bounded(all[..count].iter().map(&entry));
        tracing::warn!(target: STATE, count, reason, partitions, "{what}");
        all = &all[count..];
    }
}
