//! The leader's window over a partition that a share group reads (KIP-932): which records are delivered, locked and
//! finished.
//!
//! ```text
//!          start                               end
//!            │ finished  locked  free  locked   │
//! ───────────┼─────────┬────────┬─────┬─────────┼───────────────▶ offsets
//!  finished  │         window: at most as many  │ never delivered
//!            │         records as may be locked │
//! ```
//!
//! - A member [acquires](SharePartition::acquire) free and new records. Each delivery is counted, and locks the records
//!   for some time.
//! - A member accepts, releases, rejects or renews them ([`acknowledge`](SharePartition::acknowledge)). This takes
//!   effect once the share coordinator has stored it. Until then the records stay locked, and if the coordinator
//!   refuses, nothing has changed.
//! - When a lock [expires](SharePartition::expire), the record is free at once, and is stored as such afterwards. After
//!   the last allowed delivery, the record is given up instead.
//! - If the group has a dead-letter queue, a record that is rejected or given up is *archiving* until its
//!   [dead letter](SharePartition::dead_letters) is committed.
//! - The start moves only past finished records, so nothing unfinished is ever skipped.
//!
//! Changes are collected during a write, and the next write stores them together. So there is only one write at a time,
//! and an old one can never arrive after a newer one.
//!
//! After a crash, the next leader [loads](SharePartition::load) the stored state. Records that were locked then are
//! free, and deliveries since the last write are forgotten.
//!
//! Pure: time is an argument.
//!
//! Source: Kafka `SharePartition`, `InFlightBatch`, `InFlightState`; KIP-932, KIP-1206 (record limit), KIP-1222
//! (renew).

use std::{ops::Range, sync::Arc};

use protocol::{
    ErrorCode,
    sorted::SortedMap,
    types::{Monotonic, Offset},
};

pub use protocol::messages::write_share_group_state::StateBatch;

mod acquire;
mod dead_letters;

pub use acquire::{Acquired, LogBatch, Wanted};
pub use dead_letters::{Cause, DeadLetter};

/// The delivery states as they are stored.
pub mod delivery {
    /// Can be delivered.
    pub const AVAILABLE: i8 = 0;
    /// Accepted.
    pub const ACKNOWLEDGED: i8 = 2;
    /// Given up, and on its way to a dead-letter queue.
    pub const ARCHIVING: i8 = 3;
    /// Given up.
    pub const ARCHIVED: i8 = 4;
}

/// The limits from the group's configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `share.delivery.count.limit`
    pub deliveries: i16,
    /// `share.partition.max.record.locks`
    pub locks: i64,
    /// `share.record.lock.duration.ms`
    pub lock_ms: u64,
    /// `share.renew.acknowledge.enable`
    pub may_renew: bool,
    /// Whether the group has a dead-letter queue.
    pub has_dead_letters: bool,
}

/// A member's acknowledgement of records that it has acquired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The first offset.
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    /// One for all offsets, or one for each: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
    pub types: Vec<i8>,
}

impl Acknowledgement {
    fn of(&self, offset: i64) -> i8 {
        let at = if self.types.len() > 1 { usize::try_from(offset - self.first.0).unwrap_or(usize::MAX) } else { 0 };
        self.types.get(at).copied().unwrap_or(RELEASE)
    }
}

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// Why a request's acknowledgements are refused. None of them takes effect then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeError {
    /// The member has not acquired this record.
    NotAcquired,
    /// The group may not renew locks.
    CannotRenew,
    /// An offset that was never delivered.
    BeyondTheEnd,
}

impl AcknowledgeError {
    /// Kafka's code.
    #[must_use]
    pub const fn code(self) -> ErrorCode {
        match self {
            Self::NotAcquired | Self::CannotRenew => ErrorCode::INVALID_RECORD_STATE,
            Self::BeyondTheEnd => ErrorCode::INVALID_REQUEST,
        }
    }

    /// What is wrong.
    #[must_use]
    pub const fn message(self) -> &'static str {
        match self {
            Self::NotAcquired => "the member has not acquired these records, or their acquisition lock expired",
            Self::CannotRenew => "the group does not allow renewing locks",
            Self::BeyondTheEnd => "the offsets are beyond the records that were delivered",
        }
    }
}

/// The number of a write. A request that acknowledges records waits until the write with this number is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteNumber(pub u64);

/// What the share coordinator has to store.
#[derive(Clone, Debug, PartialEq)]
pub struct Write {
    /// Its number.
    pub number: WriteNumber,
    /// The state epoch in which the partition was read.
    pub state_epoch: i32,
    /// Where delivery starts.
    pub start: Offset,
    /// How many records from there on are finished after this write; -1 if nothing was stored before.
    pub finished: i32,
    /// What has changed.
    pub batches: Vec<StateBatch>,
    /// The records that have reached the delivery limit since the last stored write.
    pub dropped: Dropped,
}

/// Counts records that are archived without a dead letter, because their last allowed delivery failed or the
/// dead-letter topic is unusable. In a group without such a topic, rejected records do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dropped {
    /// Those that their consumer released.
    pub released: i64,
    /// Those whose lock expired.
    pub expired: i64,
    /// Those whose dead letter could not be written.
    pub unwritten: i64,
}

impl Dropped {
    /// All kinds together.
    #[must_use]
    pub const fn total(self) -> i64 {
        self.released + self.expired + self.unwritten
    }
}

/// The state of an acknowledged record once the write is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Available,
    Acknowledged,
    Archiving(Cause),
    Archived,
}

impl Next {
    /// What becomes of a record whose delivery has failed.
    const fn after_failure(deliveries: i16, limits: &Limits) -> Self {
        match deliveries < limits.deliveries {
            true => Self::Available,
            false if limits.has_dead_letters => Self::Archiving(Cause::DeliveryLimit),
            false => Self::Archived,
        }
    }

    const fn state(self, write: WriteNumber) -> State {
        match self {
            Self::Available => State::Available,
            Self::Acknowledged => State::Acknowledged,
            Self::Archiving(cause) => State::Archiving(Some((write, cause))),
            Self::Archived => State::Archived,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    Available,
    Acquired {
        member: Arc<str>,
        until: Monotonic,
        /// Set once the record was acknowledged: the write that stores it, and the state after that.
        next: Option<(WriteNumber, Next)>,
    },
    Acknowledged,
    /// With the write that stores this state, and the cause, unless an earlier leader has stored it.
    Archiving(Option<(WriteNumber, Cause)>),
    Archived,
}

impl State {
    const fn needs_dead_letter(&self) -> bool {
        matches!(self, Self::Archiving(_) | Self::Acquired { next: Some((_, Next::Archiving(_))), .. })
    }

    /// Whether `member` has acquired the record, and has not acknowledged it yet.
    fn is_held_by(&self, member: &str) -> bool {
        matches!(self, Self::Acquired { member: by, next: None, .. } if **by == *member)
    }

    const fn is_finished(&self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// Records in the same state. The key in the map is the first offset.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Run {
    /// The offset after the last one.
    end: i64,
    /// The records that were first delivered together with these.
    batch: Range<i64>,
    /// How often they were delivered.
    deliveries: i16,
    state: State,
}

/// See the [module](self).
#[derive(Clone, Debug)]
pub struct SharePartition {
    state_epoch: i32,
    start: i64,
    end: i64,
    /// Records before this offset are deleted. Possible dead letters can keep `start` below it.
    log_start: i64,
    /// The runs by first offset. They cover `start..end` without gaps.
    runs: SortedMap<i64, Run>,
    /// No lock expires before this time.
    next_lock: Option<Monotonic>,
    /// The number of the next write.
    gathering: WriteNumber,
    gathered: Vec<StateBatch>,
    dropped: Dropped,
    /// Whether the start still has to be stored, even if nothing else has changed.
    start_is_new: bool,
    under_way: Option<Write>,
}

impl SharePartition {
    /// Loads a stored partition. Records between the stored batches were locked at the last write, and are free now.
    #[must_use]
    pub fn load(state_epoch: i32, start: Offset, batches: &[StateBatch]) -> Self {
        let mut loaded = Self {
            state_epoch,
            start: start.0,
            end: start.0,
            log_start: 0,
            runs: SortedMap::new(),
            next_lock: None,
            gathering: WriteNumber(0),
            gathered: Vec::new(),
            dropped: Dropped::default(),
            start_is_new: false,
            under_way: None,
        };
        for batch in batches {
            let (first, end) = (batch.first_offset.0.max(loaded.end), batch.last_offset.0.saturating_add(1));
            if first >= end {
                continue;
            }
            loaded.put(loaded.end..first, 0, State::Available);
            let state = match batch.delivery_state {
                delivery::ACKNOWLEDGED => State::Acknowledged,
                delivery::ARCHIVING => State::Archiving(None),
                delivery::ARCHIVED => State::Archived,
                _ => State::Available,
            };
            loaded.put(first..end, batch.delivery_count, state);
        }
        loaded.advance();
        loaded
    }

    /// A partition that the group begins to read at `start`. Store this before anything is delivered: otherwise the
    /// next leader might begin somewhere else and skip records.
    #[must_use]
    pub fn begin(state_epoch: i32, start: Offset) -> Self {
        Self { start_is_new: true, ..Self::load(state_epoch, start, &[]) }
    }

    /// Adds records at the end of the window.
    fn put(&mut self, range: Range<i64>, deliveries: i16, state: State) {
        if !range.is_empty() {
            self.end = range.end;
            self.runs.insert(range.start, Run { end: range.end, batch: range, deliveries, state });
        }
    }

    /// The first record that is not finished.
    #[must_use]
    pub const fn start(&self) -> Offset {
        Offset(self.start)
    }

    /// The offset after the last record that was ever delivered.
    #[must_use]
    pub const fn end(&self) -> Offset {
        Offset(self.end)
    }

    /// Where to start reading for the next delivery.
    #[must_use]
    pub fn next_fetch_offset(&self) -> Offset {
        let free = self.runs.iter().find(|(_, run)| run.state == State::Available);
        Offset(free.map_or(self.end, |(first, _)| *first))
    }

    /// Whether there is room for another delivery.
    #[must_use]
    pub fn can_acquire(&self, limits: &Limits) -> bool {
        self.end - self.start < limits.locks || self.next_fetch_offset().0 < self.end
    }

    /// Splits the run that contains `offset`, so that a run begins there.
    fn split(&mut self, offset: i64) {
        let Some((first, run)) = self.runs.range_mut(..=offset).next_back() else { return };
        if *first < offset && offset < run.end {
            let rest = run.clone();
            run.end = offset;
            self.runs.insert(offset, rest);
        }
    }

    /// The runs that cover these offsets, split at both ends.
    fn cut_out(&mut self, range: Range<i64>) -> impl Iterator<Item = (&i64, &mut Run)> {
        self.split(range.start);
        self.split(range.end);
        self.runs.range_mut(range.start..range.end.max(range.start))
    }

    /// Call this when the log has a new start. Earlier records are gone, but still get their dead letters, even if a
    /// member has yet to reject them.
    pub fn log_starts_at(&mut self, log_start: Offset, limits: &Limits) {
        if log_start.0 <= self.start {
            return;
        }
        self.log_start = log_start.0;
        self.put(self.end..log_start.0, 0, State::Archived);
        let may_need_one = |state: &State| limits.has_dead_letters && matches!(state, State::Acquired { .. });
        self.archive(self.start..log_start.0, |state| !state.needs_dead_letter() && !may_need_one(state));
        self.advance();
    }

    /// Moves the start past finished records.
    fn advance(&mut self) {
        while let Some(first) = self.runs.first_entry()
            && first.get().state.is_finished()
        {
            self.start = first.remove().end;
        }
        if self.runs.is_empty() {
            self.start = self.end;
        }
    }

    /// Applies a member's acknowledgements. Records before the start are gone and are ignored.
    ///
    /// # Returns
    /// The number of the write that stores them; `None` if there is nothing to store.
    ///
    /// # Errors
    /// Nothing has changed.
    pub fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: &[Acknowledgement],
        limits: &Limits,
        now: Monotonic,
    ) -> Result<Option<WriteNumber>, AcknowledgeError> {
        let mut after = i64::MIN;
        for said in acknowledgements {
            if said.first.0 < after {
                return Err(AcknowledgeError::NotAcquired);
            }
            after = said.last.0.saturating_add(1);
            self.check(member, said, limits)?;
        }
        let mut is_any = false;
        for said in acknowledgements {
            let mut first = said.first.0.max(self.start);
            while first <= said.last.0 {
                // Handle consecutive offsets of the same type together.
                let kind = said.of(first);
                let until = said.last.0 + 1;
                let end = if said.types.len() > 1 {
                    (first..until).find(|offset| said.of(*offset) != kind).unwrap_or(until)
                } else {
                    until
                };
                is_any |= self.acknowledge_range(member, first..end, kind, limits, now);
                first = end;
            }
        }
        Ok(is_any.then_some(self.gathering))
    }

    fn check(&self, member: &str, said: &Acknowledgement, limits: &Limits) -> Result<(), AcknowledgeError> {
        let start = self.start.max(self.log_start);
        if said.last.0 < start {
            return Ok(());
        }
        if said.last.0 >= self.end {
            return Err(if self.runs.is_empty() {
                AcknowledgeError::NotAcquired
            } else {
                AcknowledgeError::BeyondTheEnd
            });
        }
        if said.types.contains(&RENEW) && !limits.may_renew {
            return Err(AcknowledgeError::CannotRenew);
        }
        let first = said.first.0.max(start);
        let before = self.runs.range(..=first).next_back().map_or(first, |(first, _)| *first);
        let all = self.runs.range(before..=said.last.0).all(|(_, run)| run.state.is_held_by(member));
        if all { Ok(()) } else { Err(AcknowledgeError::NotAcquired) }
    }

    /// Acknowledges the records in `range` that the member holds. Returns whether there is something to store.
    fn acknowledge_range(
        &mut self,
        member: &str,
        range: Range<i64>,
        kind: i8,
        limits: &Limits,
        now: Monotonic,
    ) -> bool {
        let (write, mut changed, mut dropped) = (self.gathering, Vec::new(), 0);
        for (first, run) in self.cut_out(range).filter(|(_, run)| run.state.is_held_by(member)) {
            let State::Acquired { until, next, .. } = &mut run.state else { continue };
            if kind == RENEW {
                // The lock now expires later. `next_lock` may be too early, so it stays.
                *until = now.plus_ms(limits.lock_ms);
                continue;
            }
            let then = match kind {
                ACCEPT => Next::Acknowledged,
                RELEASE => Next::after_failure(run.deliveries, limits),
                REJECT if limits.has_dead_letters => Next::Archiving(Cause::Rejected),
                _ => Next::Archived,
            };
            if kind == RELEASE && then == Next::Archived {
                dropped += run.end - first;
            }
            *next = Some((write, then));
            changed.push(stored(*first, run.end, then, run.deliveries));
        }
        self.dropped.released += dropped;
        let is_any = !changed.is_empty();
        changed.into_iter().for_each(|batch| self.gather(batch));
        is_any
    }

    /// Releases everything that a member has acquired, because the member is gone.
    pub fn release(&mut self, member: &str, limits: &Limits, now: Monotonic) -> Option<WriteNumber> {
        let held = self.runs.iter().filter(|(_, run)| run.state.is_held_by(member)).map(|(first, run)| *first..run.end);
        let held = held.collect::<Vec<_>>();
        let mut is_any = false;
        for range in held {
            is_any |= self.acknowledge_range(member, range, RELEASE, limits, now);
        }
        is_any.then_some(self.gathering)
    }

    /// When to call [`expire`](Self::expire). It may be too early.
    #[must_use]
    pub const fn next_lock(&self) -> Option<Monotonic> {
        self.next_lock
    }

    /// Frees records whose locks have expired. Returns whether there were any.
    pub fn expire(&mut self, limits: &Limits, now: Monotonic) -> bool {
        if self.next_lock.is_none_or(|at| at > now) {
            return false;
        }
        let (mut changed, mut next_lock) = (Vec::new(), None::<Monotonic>);
        for (first, run) in &mut self.runs {
            match &run.state {
                State::Acquired { until, next: None, .. } if *until <= now => {
                    let then = Next::after_failure(run.deliveries, limits);
                    run.state = then.state(self.gathering);
                    changed.push(stored(*first, run.end, then, run.deliveries));
                    if run.state == State::Archived {
                        self.dropped.expired += run.end - first;
                    }
                }
                // Locks of records that are being stored are checked when the write is done.
                State::Acquired { until, next: None, .. } => {
                    next_lock = Some(next_lock.map_or(*until, |at| at.min(*until)));
                }
                _ => {}
            }
        }
        self.next_lock = next_lock;
        let is_any = !changed.is_empty();
        changed.into_iter().for_each(|batch| self.gather(batch));
        self.advance();
        is_any
    }

    fn gather(&mut self, batch: StateBatch) {
        if let Some(last) = self.gathered.last_mut()
            && last.last_offset.0 + 1 == batch.first_offset.0
            && (last.delivery_state, last.delivery_count) == (batch.delivery_state, batch.delivery_count)
        {
            last.last_offset = batch.last_offset;
        } else {
            self.gathered.push(batch);
        }
    }

    /// The next write, if there is anything to store and no other write is under way. Pass its result to
    /// [`written`](Self::written).
    #[must_use = "somebody waits until it is stored"]
    pub fn take_write(&mut self) -> Option<Write> {
        if self.under_way.is_some() || self.gathered.is_empty() && !self.start_is_new {
            return None;
        }
        let is_finished = |run: &Run| match &run.state {
            State::Acquired { next, .. } => matches!(next, Some((_, Next::Acknowledged | Next::Archived))),
            state => state.is_finished(),
        };
        let finished = self.runs.iter().filter(|(_, run)| is_finished(run)).map(|(first, run)| run.end - first);
        let finished = if self.start_is_new { -1 } else { i32::try_from(finished.sum::<i64>()).unwrap_or(i32::MAX) };
        let write = Write {
            number: self.gathering,
            state_epoch: self.state_epoch,
            start: Offset(self.start),
            finished,
            batches: std::mem::take(&mut self.gathered),
            dropped: std::mem::take(&mut self.dropped),
        };
        self.gathering.0 += 1;
        self.under_way = Some(write.clone());
        Some(write)
    }

    /// Whether the start still has to be stored. Nothing may be delivered before that.
    #[must_use]
    pub const fn is_beginning(&self) -> bool {
        self.start_is_new
    }

    /// The write whose result is not known yet.
    #[must_use]
    pub const fn under_way(&self) -> Option<&Write> {
        self.under_way.as_ref()
    }

    /// Takes the result of a write. If it failed, its records are locked as before, or free if their locks have expired
    /// meanwhile.
    ///
    /// # Returns
    /// Whether there may be more to deliver.
    pub fn written(&mut self, is_stored: bool, limits: &Limits, now: Monotonic) -> bool {
        let Some(write) = self.under_way.take() else { return false };
        if is_stored {
            self.start_is_new = false;
        } else {
            // These records stay archived, whereas released ones are locked again.
            self.dropped.expired += write.dropped.expired;
            self.dropped.unwritten += write.dropped.unwritten;
        }
        let mut is_free = false;
        let mut locked_until = None::<Monotonic>;
        for batch in &write.batches {
            let range = batch.first_offset.0..batch.last_offset.0 + 1;
            for (_, run) in self.cut_out(range) {
                let State::Acquired { until, next, .. } = &mut run.state else { continue };
                let Some((_, then)) = next.take_if(|(number, _)| *number == write.number) else { continue };
                if !is_stored {
                    locked_until = Some(locked_until.map_or(*until, |at| at.min(*until)));
                    continue;
                }
                run.state = then.state(write.number);
                is_free |= then == Next::Available;
            }
        }
        if let Some(until) = locked_until {
            self.next_lock = Some(self.next_lock.map_or(until, |at| at.min(until)));
            is_free |= self.expire(limits, now);
        }
        let before = self.start;
        self.advance();
        is_free || self.start > before
    }
}

fn stored(first: i64, end: i64, state: Next, delivery_count: i16) -> StateBatch {
    StateBatch {
        first_offset: Offset(first),
        last_offset: Offset(end - 1),
        delivery_state: match state {
            Next::Available => delivery::AVAILABLE,
            Next::Acknowledged => delivery::ACKNOWLEDGED,
            Next::Archiving(_) => delivery::ARCHIVING,
            Next::Archived => delivery::ARCHIVED,
        },
        delivery_count,
    }
}

#[cfg(test)]
mod tests;
