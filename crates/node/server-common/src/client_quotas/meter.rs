//! How much of a quota a client has used, and how that went in the last minute.

use std::{sync::Arc, time::Duration};

use metadata::image::quotas::{Entity, QuotaType};
use parking_lot::Mutex;
use protocol::types::Monotonic;

use crate::throttle::TokenBucket;

/// What is shown covers the running period, and the one before.
const PERIOD_MS: u64 = 30_000;

/// For how long after a wait a client counts as being throttled.
const RECENT_MS: u64 = 5000;

/// How often the log says that a client waits.
const LOGGED_EVERY_MS: u64 = 60_000;

/// The longest throttle time that a response can have.
const WAIT_MAX: Duration = Duration::from_millis(i32::MAX as u64);

/// Whose use a meter counts. It has the parts that their quota names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub of: QuotaType,
    pub user: Option<Arc<str>>,
    pub client_id: Option<Arc<str>>,
    pub address: Option<Arc<str>>,
}

/// The last minute of a meter.
#[derive(Clone, Debug)]
pub struct Usage {
    pub key: Key,
    /// Whose quota counts.
    pub entity: Entity,
    pub limit: f64,
    /// In the unit of the limit.
    pub rate: f64,
    /// The share of the time in which its clients had to wait.
    pub waiting: f64,
    /// Whether they had to wait in the last few seconds.
    pub is_throttled_now: bool,
    /// The average of their waits; zero without any.
    pub wait: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
struct Period {
    used: f64,
    in_debt: Duration,
    waits: u32,
    waited: Duration,
}

#[derive(Debug, Default)]
struct State {
    bucket: TokenBucket,
    entity: Entity,
    limit: f64,
    /// That of the quotas from which it has its limit.
    epoch: u64,
    /// Up to when the periods have its time in debt, and when that debt ends.
    debt: (Monotonic, Monotonic),
    /// When the running period began.
    began: Monotonic,
    running: Period,
    before: Option<Period>,
    logged_at: Option<Monotonic>,
}

impl State {
    fn take(&mut self, amount: f64, burst: f64, now: Monotonic) {
        self.advance(now);
        self.bucket.fill(self.limit, burst, now);
        self.bucket.take(amount);
        self.running.used += amount;
    }

    fn note_debt(&mut self, until: Monotonic) {
        self.running.in_debt += until.min(self.debt.1).since(self.debt.0);
        self.debt.0 = self.debt.0.max(until);
    }

    fn advance(&mut self, now: Monotonic) {
        if self.began.plus_ms(2 * PERIOD_MS) <= now {
            let is_in_debt = self.debt.1 > now;
            self.began = if is_in_debt { Monotonic(now.0 - PERIOD_MS * 1_000_000) } else { now };
            (self.running, self.before, self.debt.0) = (Period::default(), None, self.began);
        } else if self.began.plus_ms(PERIOD_MS) <= now {
            self.began = self.began.plus_ms(PERIOD_MS);
            self.note_debt(self.began);
            self.before = Some(std::mem::take(&mut self.running));
        }
        self.note_debt(now);
    }
}

/// A bucket that fills at the rate of a quota.
#[derive(Debug)]
pub struct Meter {
    pub(super) key: Key,
    /// How many seconds of the quota it holds.
    burst: f64,
    state: Mutex<State>,
}

impl Meter {
    pub(super) fn new(key: Key, burst: f64, now: Monotonic) -> Self {
        Self { key, burst, state: Mutex::new(State { began: now, ..State::default() }) }
    }

    /// Takes the quota that counts from now on. A debt stays what it is, so a higher limit pays it sooner.
    pub(super) fn follow(&self, (entity, limit): (Entity, f64), epoch: u64, now: Monotonic) {
        let state = &mut *self.state.lock();
        if epoch <= state.epoch {
            return;
        }
        if state.epoch > 0 {
            state.bucket.fill(state.limit, self.burst, now);
        }
        state.advance(now);
        (state.entity, state.limit, state.epoch) = (entity, limit, epoch);
        state.debt.1 = state.debt.1.min(now + state.bucket.wait(limit));
    }

    pub(super) fn quota(&self) -> (Entity, f64) {
        let state = self.state.lock();
        (state.entity.clone(), state.limit)
    }

    /// What its clients may use before they are in debt, and the limit. A debt is negative.
    pub fn balance(&self, now: Monotonic) -> (f64, f64) {
        let state = &mut *self.state.lock();
        (state.bucket.fill(state.limit, self.burst, now), state.limit)
    }

    pub(super) fn is_full(&self, now: Monotonic) -> bool {
        let (balance, limit) = self.balance(now);
        balance >= limit * self.burst
    }

    /// Counts what a client has used, without a wait.
    pub fn count(&self, amount: f64, now: Monotonic) {
        self.state.lock().take(amount, self.burst, now);
    }

    /// Counts what a client has used. Returns how long it has to wait, and whether the log should say so.
    pub(super) fn charge(&self, amount: f64, window: Duration, now: Monotonic) -> (Duration, bool) {
        let state = &mut *self.state.lock();
        state.take(amount, self.burst, now);
        let mut wait = state.bucket.wait(state.limit).min(WAIT_MAX);
        if wait.is_zero() {
            return (wait, false);
        }
        match self.key.of {
            // Such short waits may never pay the debt, and it would outlast its cause.
            QuotaType::Request => state.bucket.forgive(state.limit * self.burst),
            // It is refused.
            QuotaType::Connection => {
                state.bucket.take(-amount);
                state.running.used -= amount;
            }
            QuotaType::Produce | QuotaType::Fetch | QuotaType::Mutation => {}
        }
        // A consumer may send its heartbeats on the same connection. Its fetches stay empty for the rest of the debt.
        if matches!(self.key.of, QuotaType::Request | QuotaType::Connection | QuotaType::Fetch) {
            wait = wait.min(window);
        }
        state.debt.1 = now + wait;
        state.running.waits += 1;
        state.running.waited += wait;
        let should_log = state.logged_at.is_none_or(|at| at.plus_ms(LOGGED_EVERY_MS) <= now);
        if should_log {
            state.logged_at = Some(now);
        }
        (wait, should_log)
    }

    /// Until when a client that has just sent a request must wait, for at most `window`. The time that the request
    /// takes is only known after its response, so each request pays for those before it.
    pub fn throttle(&self, window: Duration, now: Monotonic) -> Monotonic {
        let state = &mut *self.state.lock();
        state.bucket.fill(state.limit, self.burst, now);
        now + state.bucket.wait(state.limit).min(window)
    }

    /// `None` if it was neither used nor in debt.
    pub(super) fn usage(&self, now: Monotonic) -> Option<Usage> {
        let state = &mut *self.state.lock();
        state.advance(now);
        let (running, before) = (state.running, state.before.unwrap_or_default());
        let earlier = if state.before.is_some() { Duration::from_millis(PERIOD_MS) } else { Duration::ZERO };
        let seconds = (now.since(state.began) + earlier).as_secs_f64().max(1.0);
        let (used, in_debt) = (running.used + before.used, running.in_debt + before.in_debt);
        let is_throttled_now = running.waits + before.waits > 0 && now < state.debt.1.plus_ms(RECENT_MS);
        (used > 0.0 || !in_debt.is_zero()).then(|| Usage {
            is_throttled_now,
            key: self.key.clone(),
            entity: state.entity.clone(),
            limit: state.limit,
            rate: used / seconds,
            waiting: (in_debt.as_secs_f64() / seconds).min(1.0),
            wait: (running.waited + before.waited).checked_div(running.waits + before.waits).unwrap_or_default(),
        })
    }
}

/// A part of a meter's debt that is not used yet. It is given back when this is dropped.
#[derive(Debug)]
pub struct Reservation(Arc<Meter>, f64);

impl Reservation {
    pub fn new(meter: Arc<Meter>, amount: f64) -> Self {
        meter.state.lock().bucket.take(amount);
        Self(meter, amount)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.0.state.lock().bucket.take(-self.1);
    }
}
