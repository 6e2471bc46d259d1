//! A worker's state for one partition. It connects the partition's [`Copier`] with its log.

use std::sync::Arc;

use metadata::{
    gate::MilenaVersion,
    mirror::{FindingKind, TopicState},
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    status::{MirrorFault, MirrorFaultKind},
    types::{Monotonic, Offset, OffsetRange, Uuid},
};
use replica_manager::{MirrorPosition, MirrorRead, MirrorTerm, NotReady};
use replication::mirror::{Append, Copier, Mode, Need, Query};

use super::{
    Context, Key, Tracked,
    fault_log::LoggedFault,
    keys_of,
    reader::{Downloads, Reader},
    roles::{Role, Roles},
    routes::Route,
    status::{Heartbeat, Report, SourceWrites},
};

const LOG_TARGET: &str = "milena_broker::replicas::mirror::slot";

/// How often a partition checks whether it can begin.
const RETRY_MS: u64 = 100;

/// The same after a reported fault.
const SLOW_RETRY_MS: u64 = 500;

/// When a comparison is repeated whose finding has not been recorded.
const RECORDING_MS: u64 = 15_000;

/// What the source of a stopped topic has done since the stop.
#[derive(Debug, Default)]
struct AfterStop {
    /// The source's first known end.
    baseline: Option<Offset>,
    grown_at: Option<Monotonic>,
    writes: SourceWrites,
}

pub(super) struct Slot {
    pub(super) tracked: Arc<Tracked>,
    pub(super) term: MirrorTerm,
    term_began_at: Monotonic,
    pub(super) copier: Copier,
    pub(super) route: Option<Route>,
    /// Whether a request has failed, so that the source's metadata may have changed.
    pub(super) is_route_suspect: bool,
    /// Whether the partition has been in its link's fetch session without a break.
    pub(super) is_in_session: bool,
    /// Set once that session has reported on it.
    pub(super) heartbeat: Option<Arc<Heartbeat>>,
    downloads: Downloads,
    /// Whether the log has followed the source's before, so that a later start there means skipped records.
    has_copied: bool,
    /// Findings that the topic's state has yet to record.
    skipped: Option<OffsetRange>,
    unverified: Option<OffsetRange>,
    /// The offset for which a repair waits.
    repair: Option<Offset>,
    after_stop: AfterStop,
    logged: Option<LoggedFault>,
    timer: Option<Monotonic>,
}

fn mode(state: TopicState) -> Mode {
    match state {
        TopicState::LogAlignment => Mode::Align,
        TopicState::Mirroring => Mode::Copy,
        TopicState::Paused | TopicState::Stopping => Mode::Track { interval_ms: 1_000 },
        TopicState::Stopped => Mode::Track { interval_ms: 5_000 },
    }
}

impl Slot {
    pub(super) fn new(tracked: Arc<Tracked>, term: MirrorTerm, now: Monotonic) -> Self {
        let mut slot = Self {
            tracked,
            copier: Copier::new(mode(term.mirror.state), now),
            term,
            term_began_at: now,
            route: None,
            is_route_suspect: false,
            is_in_session: false,
            heartbeat: None,
            downloads: Downloads::default(),
            has_copied: false,
            skipped: None,
            unverified: None,
            repair: None,
            after_stop: AfterStop::default(),
            logged: None,
            timer: None,
        };
        slot.inherit();
        slot
    }

    fn recorded(&self, kind: FindingKind) -> Option<&OffsetRange> {
        self.term.mirror.findings.get(kind, self.tracked.partition.index())
    }

    fn inherit(&mut self) {
        let [has_diverged, is_incomplete] =
            [FindingKind::Diverged, FindingKind::MissedCompaction].map(|kind| self.recorded(kind).is_some());
        self.copier.inherit(has_diverged, is_incomplete);
    }

    fn is_stopped(&self) -> bool {
        !self.term.mirror.is_copying()
    }

    pub(super) fn change_term(&mut self, term: MirrorTerm, now: Monotonic) {
        // A revision that this worker has missed may have made the topic writable.
        let is_next = term.epoch == self.term.epoch && term.mirror.revision == self.term.mirror.revision + 1;
        let is_same_log = is_next && !self.is_stopped();
        self.copier.change(mode(term.mirror.state), is_same_log, now);
        if term.mirror != self.term.mirror {
            self.after_stop = AfterStop::default();
        }
        (self.term, self.term_began_at, self.downloads) = (term, now, Downloads::default());
        if !is_same_log {
            self.inherit();
        }
        let is_new = |kind, found: &OffsetRange| !self.is_stopped() && self.recorded(kind) != Some(found);
        (self.skipped, self.unverified) = (
            self.skipped.clone().filter(|found| is_new(FindingKind::Skipped, found)),
            self.unverified.clone().filter(|found| is_new(FindingKind::Unverified, found)),
        );
    }

    /// What the copier needs, unless a repair can use the pause between two of its fetches.
    pub(super) fn need(&self, now: Monotonic) -> Need {
        match (self.copier.need(now), self.repair) {
            (Need::Fetch(_), Some(offset)) => Need::Query(Query::Repair { offset }),
            (need, _) => need,
        }
    }

    /// The copier, with what it needs to compare logs.
    pub(super) fn with_log(&mut self, now: Monotonic) -> (&mut Copier, Reader<'_>) {
        (&mut self.copier, Reader::new(&self.tracked.partition, &self.downloads, now))
    }

    /// Takes a failure of the source.
    pub(super) fn fail(&mut self, fault: MirrorFault, now: Monotonic) {
        self.copier.fail(fault, now);
        self.is_route_suspect = true;
    }

    pub(super) fn append(&mut self, append: &Append<'_>, context: &Context<'_>) {
        if self.copier.position().is_none() {
            return;
        }
        let (Tracked { partition, traffic, .. }, now) = (&*self.tracked, context.now.mono);
        let (result, effects) = partition.append_mirrored(&self.term, append, context.now);
        context.replicas.apply_effects(partition, effects);
        let local = match result {
            Ok(local) => local,
            Err(NotReady::Changing) => return self.copier.postpone(None, now.plus_ms(RETRY_MS)),
            Err(reason) => return self.copier.fail(reason.into(), now),
        };
        traffic.bytes.add(append.records.len() as u64);
        // A first copy misses nothing: it starts wherever the source does.
        let is_first_copy = !std::mem::replace(&mut self.has_copied, true) && append.expected_end == Offset::ZERO;
        if let Some(skipped) = append.skipped().filter(|_| !is_first_copy) {
            self.skipped = Some(self.skipped.take().map_or(skipped.start, |earlier| earlier.start)..skipped.end);
            traffic.skipped_offsets.add(skipped.end.0.abs_diff(skipped.start.0));
            protocol::mark!("mirror.skips-deleted-records");
            tracing::warn!(
                target: LOG_TARGET,
                mirror = self.term.mirror.name, ?partition, from = %skipped.start, to = %skipped.end,
                "the source deleted records before they were copied; continuing at its log start offset"
            );
        }
        self.copier.appended(append, local, now);
    }

    /// Does what needs no request of the partition's own, and publishes its status. Returns what it needs next.
    pub(super) fn settle(&mut self, roles: &mut Roles, context: &Context<'_>) -> Need {
        let now = context.now.mono;
        match self.copier.need(now) {
            Need::Begin if self.route.is_some() => self.begin(roles, context),
            Need::Refresh => self.append(&self.copier.refresh(), context),
            _ => {}
        }
        if let Some(offsets) = self.copier.take_unverified() {
            self.note_unverified(offsets, context);
        }
        if self.copier.fetch_offset().is_none() {
            self.leave_session();
        } else {
            self.downloads = Downloads::default();
        }
        if self.term.mirror.state == TopicState::Stopped {
            self.watch_source(roles, now);
        }
        self.notice_repair(context);
        self.publish(context);
        self.need(now)
    }

    /// The next append would hide the finding from later leaders, so copying waits for the revision that records it.
    fn note_unverified(&mut self, offsets: OffsetRange, context: &Context<'_>) {
        let is_recorded = self.recorded(FindingKind::Unverified).is_some_and(|known| known.end == offsets.end);
        self.unverified = (!is_recorded).then_some(offsets);
        let image = context.replicas.metadata_cache.image();
        let is_upgraded = MilenaVersion::LATEST.lacked_by(&image, image.cluster.controllers.keys().copied()).is_empty();
        // A full list already shows that the topic needs an operator.
        if !is_recorded && is_upgraded && !self.term.mirror.findings.is_full() {
            self.copier.postpone(None, context.now.mono.plus_ms(RECORDING_MS));
        }
    }

    /// The source's records fit into a hole only while the comparison holds. Without a fault, it is about to.
    fn notice_repair(&mut self, context: &Context<'_>) {
        let (reads, partition) = (&context.replicas.repairs.mirror_reads, &self.tracked.partition);
        let is_stuck = self.copier.position().is_none()
            && (self.copier.fault().is_some() || self.term.mirror.state != TopicState::Mirroring);
        self.repair = reads.wanted(partition);
        if let Some(offset) = self.repair.take_if(|_| is_stuck) {
            let read = if self.source_waits_for_hole(offset) { MirrorRead::Missing } else { MirrorRead::Unavailable };
            reads.complete(partition, offset, read);
        }
    }

    /// Whether the source still mirrors this log, and has yet to copy the hole at `offset`. If the repair waited for
    /// that source, each would wait for the other.
    fn source_waits_for_hole(&self, offset: Offset) -> bool {
        let hole = || self.tracked.partition.damage().into_iter().find(|hole| hole.offsets.contains(&offset));
        let is_beyond = |source_end| hole().is_some_and(|hole| hole.offsets.end > source_end);
        self.copier.is_source_a_mirror() && self.copier.progress().source_end().is_some_and(is_beyond)
    }

    pub(super) fn confirm_progress(&mut self) {
        if let Some(heartbeat) = &self.heartbeat {
            self.copier.progress_mut().confirm(heartbeat.get());
        }
    }

    /// Measures the log against the source's last known end, before that is replaced. Appends do so by themselves.
    pub(super) fn note_committed(&mut self) {
        if let Some(MirrorPosition { high_watermark, .. }) = self.tracked.partition.mirror_position() {
            self.confirm_progress();
            self.copier.progress_mut().advance(high_watermark, high_watermark);
        }
    }

    pub(super) fn leave_session(&mut self) {
        self.confirm_progress();
        (self.is_in_session, self.heartbeat) = (false, None);
    }

    fn begin(&mut self, roles: &mut Roles, context: &Context<'_>) {
        let (partition, now, is_aligned) = (&self.tracked.partition, context.now.mono, self.copier.is_aligned());
        let is_joining = self.term.mirror.state == TopicState::LogAlignment && !is_aligned;
        if is_joining {
            // Two mirrors of each other would replace the groups' offsets with their lagging copies. Each looks at the
            // other after its own start is committed, so at least one of them waits.
            let began_at = Some(self.term_began_at);
            let fault = match roles.role(partition.topic_id(), self.term_began_at) {
                Some(Ok(Role::Independent { as_of })) if as_of >= began_at => None,
                None | Some(Ok(Role::Independent { .. })) => Some(None),
                Some(Ok(Role::Mirror)) => {
                    let detail = "the source still mirrors this topic from this cluster; stop that mirror".to_owned();
                    Some(Some(MirrorFault { kind: MirrorFaultKind::SourceIsMirror, detail }))
                }
                Some(Err(fault)) => Some(Some(fault)),
            };
            if let Some(fault) = fault {
                roles.request(partition, began_at);
                let retry_ms = if fault.is_some() { SLOW_RETRY_MS } else { RETRY_MS };
                return self.copier.postpone(fault, now.plus_ms(retry_ms));
            }
        }
        match partition.begin_mirroring(&self.term, is_aligned, context.now) {
            Ok(local) => self.copier.begin(local, now),
            Err(NotReady::Changing) => self.copier.postpone(None, now.plus_ms(RETRY_MS)),
            Err(reason) => self.copier.postpone(Some(reason.into()), now.plus_ms(SLOW_RETRY_MS)),
        }
    }

    /// Finds out whether clients still write to the source. It also grows if it now mirrors this cluster.
    fn watch_source(&mut self, roles: &mut Roles, now: Monotonic) {
        let (progress, stop, partition) = (self.copier.progress(), &mut self.after_stop, &self.tracked.partition);
        let Some((end, seen_at)) = progress.source_end().zip(progress.seen_at()) else { return };
        if stop.baseline.is_none() && seen_at <= self.term_began_at {
            return;
        }
        if end <= *stop.baseline.get_or_insert(end) {
            (stop.grown_at, stop.writes) = (None, SourceWrites::None);
            return;
        }
        let grown_at = *stop.grown_at.get_or_insert(now);
        match roles.role(partition.topic_id(), seen_at) {
            None => roles.request(partition, None),
            Some(Ok(Role::Mirror)) => {
                *stop = AfterStop { baseline: Some(end), grown_at: None, writes: SourceWrites::None }
            }
            Some(Ok(Role::Independent { .. })) => stop.writes = SourceWrites::Since(grown_at),
            Some(Err(_)) if stop.writes == SourceWrites::None => stop.writes = SourceWrites::Unknown,
            Some(Err(_)) => {}
        }
    }

    pub(super) fn publish(&mut self, context: &Context<'_>) {
        let (fault, log) = (self.copier.fault().filter(|_| !self.is_stopped()), &context.copiers.faults);
        if fault.map(|fault| fault.kind) != self.logged.as_ref().map(|logged| logged.kind) {
            if let Some(logged) = self.logged.take() {
                log.end(logged, self.copier.fault().is_none());
            }
            self.logged = fault.map(|fault| log.begin(&self.term.mirror.name, &self.tracked.partition, fault));
        }
        *self.tracked.report.lock() = Some(Report {
            term: self.term.clone(),
            progress: *self.copier.progress(),
            heartbeat: self.heartbeat.clone(),
            is_aligned: self.copier.is_aligned(),
            is_copying: self.copier.position().is_some(),
            fault: fault.cloned(),
            skipped: self.skipped.clone(),
            unverified: self.unverified.clone(),
            writes: self.after_stop.writes,
        });
    }
}

/// The slots of one mirror. Only those that were changed, or whose timers are due, are visited.
#[derive(Default)]
pub(super) struct Slots {
    all: SortedMap<Key, Slot>,
    changed: SortedSet<Key>,
    timers: SortedSet<(Monotonic, Key)>,
}

impl Slots {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn get(&self, key: Key) -> Option<&Slot> {
        self.all.get(&key)
    }

    /// The slot will be [settled](Self::settle).
    pub(super) fn change(&mut self, key: Key) -> Option<&mut Slot> {
        let slot = self.all.get_mut(&key)?;
        self.changed.insert(key);
        Some(slot)
    }

    /// For changes that affect neither the status nor what the slot needs.
    pub(super) fn get_mut(&mut self, key: Key) -> Option<&mut Slot> {
        self.all.get_mut(&key)
    }

    pub(super) fn keys(&self) -> Vec<Key> {
        self.all.keys().copied().collect()
    }

    pub(super) fn of_topic(&self, topic: Uuid) -> impl Iterator<Item = (Key, &Slot)> {
        self.all.range(keys_of(topic)).map(|(key, slot)| (*key, slot))
    }

    pub(super) fn insert(&mut self, key: Key, slot: Slot) {
        self.all.insert(key, slot);
        self.changed.insert(key);
    }

    pub(super) fn remove(&mut self, key: Key, context: &Context<'_>) -> Option<Slot> {
        let mut slot = self.all.remove(&key)?;
        if let Some(at) = slot.timer {
            self.timers.remove(&(at, key));
        }
        if let Some(logged) = slot.logged.take() {
            context.copiers.faults.end(logged, false);
        }
        Some(slot)
    }

    /// Calls `each` with the slots that have changed or are due, and then sets their timers.
    pub(super) fn settle(&mut self, now: Monotonic, mut each: impl FnMut(Key, &mut Slot)) {
        while let Some(&(_, key)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.timers.pop_first();
            self.changed.insert(key);
        }
        for &key in std::mem::take(&mut self.changed).iter() {
            let Some(slot) = self.all.get_mut(&key) else { continue };
            each(key, slot);
            let due = slot.copier.due(now);
            if due != slot.timer {
                if let Some(at) = std::mem::replace(&mut slot.timer, due) {
                    self.timers.remove(&(at, key));
                }
                if let Some(at) = due {
                    self.timers.insert((at, key));
                }
            }
        }
    }

    /// When to call [`settle`](Self::settle) again.
    pub(super) fn due(&self, now: Monotonic) -> Option<Monotonic> {
        if self.changed.is_empty() { self.timers.first().map(|(at, _)| *at) } else { Some(now) }
    }
}
