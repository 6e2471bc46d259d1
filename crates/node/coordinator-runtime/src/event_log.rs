//! What the log of the node says about the events of a coordinator, once they are committed.

use std::{collections::VecDeque, net::SocketAddr, sync::Arc};

use coordinator::event::{Event, OffsetChange};
use protocol::{
    sorted::SortedMap,
    types::{Monotonic, Offset},
};
use server_common::{
    LogLimit,
    logging::{AuditContext, Change, STATE, join_bounded, truncate},
};

/// A connection that sets offsets of a group again within this time belongs to a consumer.
const COMMITS_AGAIN_MS: u64 = 600_000;

/// The most such connections that a coordinator remembers.
const COMMITTERS_MAX: usize = 1000;

/// The lines of one coordinator.
#[derive(Debug)]
pub(crate) struct EventLog {
    /// Events, each with the offset up to which the log must be committed. Ascending.
    waiting: VecDeque<(Offset, Option<AuditContext>, Event)>,
    /// When each connection has last set offsets of a group, without being a member.
    committers: SortedMap<(SocketAddr, Arc<str>), Monotonic>,
    limit: LogLimit,
}

impl Default for EventLog {
    fn default() -> Self {
        let limit = LogLimit::per_minute(|about, count| {
            tracing::info!(target: STATE, about, count, "suppressed log messages that exceeded the per-minute limit");
        });
        Self { waiting: VecDeque::new(), committers: SortedMap::new(), limit }
    }
}

impl EventLog {
    /// Notes an event that counts once everything below `end` is committed.
    pub(crate) fn add(&mut self, event: Event, audit: Option<&AuditContext>, end: Offset, now: Monotonic) {
        let limited = match &event {
            Event::OffsetsSet { group, offsets } => {
                let is_consumer = audit.is_none_or(|audit| self.commits_again(audit, group, now));
                if is_consumer && offsets.iter().all(|offset| offset.new > offset.old) {
                    return;
                }
                Some(("offsets of group", group))
            }
            Event::RebalanceBegan { group, .. } | Event::RebalanceEnded { group, .. } => {
                Some(("rebalances of group", group))
            }
            Event::TransactionTimedOut { id, .. } => Some(("timeouts of transactional id", id)),
            // A client has asked for these, or they cannot repeat soon.
            Event::OffsetsDeleted { .. }
            | Event::OffsetsExpired { .. }
            | Event::GroupDeleted { .. }
            | Event::MembersRemoved { .. }
            | Event::TransactionTakenOver { .. } => None,
        };
        if limited.is_none_or(|(kind, name)| self.limit.allows(&format!("{kind} {}", truncate(name)), now)) {
            self.waiting.push_back((end, audit.cloned(), event));
        }
    }

    /// An administrator and a consumer that chooses its own partitions send the same request. Only the consumer
    /// repeats it all the time.
    fn commits_again(&mut self, audit: &AuditContext, group: &Arc<str>, now: Monotonic) -> bool {
        let is_recent = |last: &Monotonic| now < last.plus_ms(COMMITS_AGAIN_MS);
        let key = (audit.address, Arc::clone(group));
        if self.committers.len() >= COMMITTERS_MAX && !self.committers.contains_key(&key) {
            let oldest = self.committers.iter().min_by_key(|(_, last)| **last).map(|(key, _)| key.clone());
            oldest.inspect(|key| _ = self.committers.remove(key));
        }
        self.committers.insert(key, now).as_ref().is_some_and(is_recent)
    }

    /// Writes the lines that have waited for the records below `high_watermark`.
    pub(crate) fn committed(&mut self, high_watermark: Offset) {
        while let Some((_, audit, event)) = self.waiting.pop_front_if(|(end, ..)| *end <= high_watermark) {
            match (audit, change(&event)) {
                (Some(audit), Some(change)) => audit.log_change(&change),
                _ => log_state(&event),
            }
        }
    }

    /// The coordinator has stopped. The next one may still commit what clients have asked for.
    pub(crate) fn give_up(&mut self) {
        for (_, audit, event) in self.waiting.drain(..) {
            if let (Some(audit), Some(change)) = (audit, change(&event)) {
                audit.log_unconfirmed(&change);
            }
        }
    }

    /// Once a minute is over, logs how many of its lines were left out.
    pub(crate) fn tick(&self, now: Monotonic) {
        self.limit.tick(now);
    }
}

/// The change, if this is an event that a client asks for.
fn change(event: &Event) -> Option<Change> {
    let old = |offsets: &[OffsetChange]| offsets_in(offsets, |offset| offset.old);
    Some(match event {
        Event::OffsetsSet { group, offsets } => Change::of("set offsets of a group", "group", group)
            .old_value(old(offsets))
            .new_value(offsets_in(offsets, |offset| offset.new)),
        Event::OffsetsDeleted { group, offsets } => {
            Change::of("deleted offsets of a group", "group", group).old_value(old(offsets))
        }
        Event::GroupDeleted { group, offsets } => Change::of("deleted a group", "group", group).old_value(old(offsets)),
        Event::MembersRemoved { group, members } => Change::of("removed members of a group", "group", group)
            .old_value(join_bounded(members.iter().map(|member| truncate(member)))),
        Event::TransactionTakenOver { id, producer } => {
            Change::of("aborted a transaction by taking over its id", "transactional id", id)
                .old_value(format!("producer {}, epoch {}", producer.id, producer.epoch))
        }
        Event::RebalanceBegan { .. }
        | Event::RebalanceEnded { .. }
        | Event::OffsetsExpired { .. }
        | Event::TransactionTimedOut { .. } => return None,
    })
}

fn log_state(event: &Event) {
    match event {
        Event::RebalanceBegan { group, epoch, cause } => {
            tracing::info!(
                target: STATE, group = truncate(group), epoch, reason = cause.to_string(),
                "a group is rebalancing"
            );
        }
        Event::RebalanceEnded { group, epoch, took_ms } => {
            tracing::info!(target: STATE, group = truncate(group), epoch, took_ms, "a group finished rebalancing");
        }
        Event::OffsetsExpired { group, offsets } => {
            let old = offsets_in(offsets, |offset| offset.old);
            tracing::info!(target: STATE, group = truncate(group), old, "a group's committed offsets expired");
        }
        Event::TransactionTimedOut { id, producer, timeout_ms } => {
            let (transactional_id, producer) = (truncate(id), producer.id.0);
            tracing::info!(target: STATE, transactional_id, producer, timeout_ms, "a transaction timed out");
        }
        // A request that had to wait is decided without its sender.
        Event::TransactionTakenOver { id, producer } => {
            let (transactional_id, producer) = (truncate(id), producer.id.0);
            tracing::info!(target: STATE, transactional_id, producer, "a new producer aborted a transaction");
        }
        Event::OffsetsSet { .. }
        | Event::OffsetsDeleted { .. }
        | Event::GroupDeleted { .. }
        | Event::MembersRemoved { .. } => {}
    }
}

/// Such as `orders-0: 17; orders-1: none`.
fn offsets_in(offsets: &[OffsetChange], value: fn(&OffsetChange) -> Option<Offset>) -> Option<String> {
    let entry = |offset: &OffsetChange| {
        let value = value(offset).map_or_else(|| "none".to_owned(), |value| value.to_string());
        format!("{}-{}: {value}", offset.topic, offset.partition)
    };
    (!offsets.is_empty()).then(|| join_bounded(offsets.iter().map(entry)))
}
