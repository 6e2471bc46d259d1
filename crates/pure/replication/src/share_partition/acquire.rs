//! Selects the records that a member gets.
//!
//! Free records come first, then new ones, in the order of the log. Whole batches are better for members, because they
//! can be sent and acknowledged as they are. So normally a member gets whole batches, even if these have more records
//! than it asked for. In record limit mode it never gets more than it asked for.
//!
//! A record that was released again and again may be the reason why its consumers fail. After half of the allowed
//! deliveries, records come in ever smaller portions, and for the last delivery each comes alone. So a single bad
//! record does not take its neighbours with it.
//!
//! Source: Kafka `SharePartition.acquire`, `acquireSubsetBatchRecords`, `acquireNewBatchRecords`.

use std::{ops::Range, sync::Arc};

use protocol::types::{Monotonic, Offset};

use super::{Limits, Run, SharePartition, State};

/// A record batch of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogBatch {
    /// The first offset.
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    /// Whether it belongs to an aborted transaction, and must not be delivered.
    pub is_aborted: bool,
}

/// What a member asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// The most records.
    pub records: i64,
    /// New records are divided into ranges of at least this many, at the boundaries of batches.
    pub batch: i64,
    /// Whether `records` may not be exceeded.
    pub is_strict: bool,
}

/// Records that a member has acquired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acquired {
    /// The first offset.
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    /// How often they were delivered, including this time.
    pub deliveries: i16,
}

impl Acquired {
    const fn len(&self) -> i64 {
        self.last.0 - self.first.0 + 1
    }
}

impl SharePartition {
    /// Acquires records for a member.
    ///
    /// # Arguments
    /// - `from`: the [`next_fetch_offset`](Self::next_fetch_offset) at which the log was read.
    /// - `batches`: the batches that were read, ascending. The first one may begin before `from`.
    ///
    /// # Returns
    /// Ranges in ascending order. They may contain offsets without a record; the member acknowledges those as gaps.
    pub fn acquire(
        &mut self,
        member: &Arc<str>,
        wanted: Wanted,
        from: Offset,
        batches: &[LogBatch],
        limits: &Limits,
        now: Monotonic,
    ) -> Vec<Acquired> {
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else { return Vec::new() };
        let mut last = last.last.0;
        let mut room = wanted.records.min(limits.locks - (self.end - self.start));
        if room <= 0 {
            // The window is full, but it has free records.
            room = wanted.records.min(self.end - from.0);
            last = last.min(self.end - 1);
        }
        if room <= 0 || last < self.start {
            return Vec::new();
        }
        // These records no longer exist, so no member can finish them.
        self.archive(from.0..first.first.0, |state| *state == State::Available);
        let until = now.plus_ms(limits.lock_ms);
        let lock = || State::Acquired { member: Arc::clone(member), until, next: None };

        let mut acquired = Vec::new();
        let mut at = first.first.0.max(self.start);
        let mut may_go_on = true;
        while may_go_on && room > 0 && at <= last && at < self.end {
            let Some((_, run)) = self.runs.range(..=at).next_back() else { break };
            let end = run.batch.end;
            let part = at..end.min(last + 1);
            let (again, is_last) = self.acquire_again(part, wanted, room, !acquired.is_empty(), limits, &lock);
            room -= again.iter().map(Acquired::len).sum::<i64>();
            acquired.extend(again);
            may_go_on = !is_last;
            at = end;
        }
        if may_go_on && room > 0 && self.end <= last {
            acquired.extend(self.acquire_new(wanted, room, last, batches, &lock));
        }
        self.next_lock = Some(self.next_lock.map_or(until, |at| at.min(until)));
        for aborted in batches.iter().filter(|batch| batch.is_aborted) {
            self.take_back(aborted.first.0..aborted.last.0 + 1, member, &mut acquired);
        }
        self.advance();
        acquired
    }

    /// Acquires the free records among those that were first delivered together.
    ///
    /// # Returns
    /// The acquired records, and whether the member may get nothing else with them.
    fn acquire_again(
        &mut self,
        part: Range<i64>,
        wanted: Wanted,
        room: i64,
        has_others: bool,
        limits: &Limits,
        lock: &impl Fn() -> State,
    ) -> (Vec<Acquired>, bool) {
        let caution = caution_from(limits.deliveries);
        let free = |run: &&mut Run| run.state == State::Available;
        let worst = self.cut_out(part.clone()).map(|(_, run)| run).filter(free).map(|run| run.deliveries).max();
        let Some(worst) = worst else { return (Vec::new(), false) };
        let is_careful = worst >= caution;
        if is_careful && has_others {
            return (Vec::new(), true);
        }
        let (mut most, mut count) = (if wanted.is_strict { room } else { i64::MAX }, 0);
        let mut portion = None;
        let (mut acquired, mut at) = (Vec::<Acquired>::new(), part.start);
        while at < part.end && count < most {
            let Some((first, run)) = self.runs.range(at..part.end).find(|(_, run)| run.state == State::Available)
            else {
                break;
            };
            let (first, mut end, deliveries) = (*first, run.end, run.deliveries);
            let is_final = limits.deliveries > 2 && deliveries >= limits.deliveries - 1;
            if is_final {
                if count > 0 {
                    break;
                }
                most = 1;
            } else if deliveries >= caution {
                let halvings = u32::from((deliveries - caution + 1).unsigned_abs()).min(62);
                let whole = run.batch.end - run.batch.start;
                most = most.min(*portion.get_or_insert((whole >> halvings).max(1)));
            }
            end = end.min(first.saturating_add((most - count).max(0)));
            if end <= first {
                break;
            }
            for (_, run) in self.cut_out(first..end) {
                run.state = lock();
                run.deliveries = run.deliveries.saturating_add(1);
            }
            let deliveries = deliveries.saturating_add(1);
            match acquired.last_mut() {
                Some(before) if before.last.0 + 1 == first && before.deliveries == deliveries => {
                    before.last = Offset(end - 1);
                }
                _ => acquired.push(Acquired { first: Offset(first), last: Offset(end - 1), deliveries }),
            }
            count += end - first;
            at = end;
        }
        (acquired, is_careful && count > 0)
    }

    /// Acquires records after the window.
    fn acquire_new(
        &mut self,
        wanted: Wanted,
        room: i64,
        last: i64,
        batches: &[LogBatch],
        lock: &impl Fn() -> State,
    ) -> Vec<Acquired> {
        let first = self.end.max(batches.first().map_or(self.end, |batch| batch.first.0));
        // There are no records before the first batch: compaction has removed them.
        self.put(self.end..first, 0, State::Archived);
        let mut end = last + 1;
        if room < end - first {
            end = first + room;
            let cut = batches.iter().find(|batch| batch.first.0 < end && end <= batch.last.0 + 1);
            if let Some(cut) = cut.filter(|_| !wanted.is_strict) {
                end = cut.last.0 + 1;
            }
        }
        let mut bounds = vec![first];
        if !wanted.is_strict && end - first > wanted.batch {
            for batch in batches.iter().filter(|batch| first < batch.first.0 && batch.first.0 < end) {
                if batch.first.0 - bounds[bounds.len() - 1] >= wanted.batch {
                    bounds.push(batch.first.0);
                }
            }
        }
        bounds.push(end);
        let acquired = bounds.windows(2).map(|bounds| {
            self.put(bounds[0]..bounds[1], 1, lock());
            Acquired { first: Offset(bounds[0]), last: Offset(bounds[1] - 1), deliveries: 1 }
        });
        acquired.collect()
    }

    /// Gives up records that no longer exist or must not be delivered.
    pub(super) fn archive(&mut self, range: Range<i64>, is_meant: impl Fn(&State) -> bool) {
        if range.start < range.end {
            let meant = self.cut_out(range).map(|(_, run)| run).filter(|run| is_meant(&run.state));
            meant.for_each(|run| run.state = State::Archived);
        }
    }

    /// Takes records of an aborted transaction back from a member that has just acquired them.
    fn take_back(&mut self, aborted: Range<i64>, member: &Arc<str>, acquired: &mut Vec<Acquired>) {
        let mut kept = Vec::with_capacity(acquired.len() + 1);
        for range in acquired.drain(..) {
            let (first, end) = (range.first.0, range.last.0 + 1);
            let (from, to) = (aborted.start.clamp(first, end), aborted.end.clamp(first, end));
            if from >= to {
                kept.push(range);
                continue;
            }
            self.archive(from..to, |state| matches!(state, State::Acquired { member: by, .. } if by == member));
            for (first, end) in [(first, from), (to, end)] {
                if first < end {
                    kept.push(Acquired { first: Offset(first), last: Offset(end - 1), ..range });
                }
            }
        }
        *acquired = kept;
    }
}

/// The number of deliveries after which a record comes in smaller portions: half of the allowed ones, at least two.
fn caution_from(deliveries: i16) -> i16 {
    deliveries.saturating_add(1).div_euclid(2).max(2)
}
