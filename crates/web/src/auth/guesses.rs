//! Limits password guessing without letting one user lock out the others behind the same address.
//!
//! An address may try a few wrong passwords per user name and minute. Its attempts also take turns, and a wrong one
//! ends its turn late, which limits how many user names it can try.

use std::{
    hash::{BuildHasher as _, RandomState},
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use protocol::sorted::SortedMap;
use tokio::time::{Instant, sleep, sleep_until};

use super::AuthError;
use crate::state::lock;

/// How many different wrong passwords an address may send for one user. Repeating one locks nobody out.
const WRONG_MAX: usize = 10;
const WINDOW: Duration = Duration::from_secs(60);

/// How long a wrong password takes, as on the Kafka listeners.
const FAILURE_DELAY: Duration = Duration::from_millis(100);

/// For this long, a repeated wrong password is rejected without a turn, so that a misconfigured client delays nobody.
const REPEAT_WINDOW: Duration = Duration::from_secs(1);

/// How many different attempts of an address may wait for their turn.
const WAITING_MAX: usize = 100;

const ADDRESSES_MAX: usize = 10_000;

/// The hashes of a user name and a password.
type Attempt = (u64, u64);

#[derive(Default)]
struct Address {
    /// Holds the time at which the next attempt may start.
    turn: tokio::sync::Mutex<Option<Instant>>,
    wrong: Mutex<SortedMap<Attempt, Instant>>,
    /// Each waiting request holds a reference.
    waiting: Mutex<SortedMap<Attempt, Arc<()>>>,
}

#[derive(Default)]
pub(super) struct Guesses {
    addresses: Mutex<SortedMap<IpAddr, Arc<Address>>>,
    hasher: RandomState,
}

impl Address {
    fn screen(&self, attempt: Attempt) -> Result<(), AuthError> {
        let mut wrong = lock(&self.wrong);
        wrong.retain(|_, at| at.elapsed() < WINDOW);
        if wrong.get(&attempt).is_some_and(|at| at.elapsed() < REPEAT_WINDOW) {
            return Err(AuthError::InvalidPassword);
        }
        let of_user = wrong.keys().filter(|(user, _)| *user == attempt.0).count();
        if of_user >= WRONG_MAX { Err(AuthError::TooManyAttempts) } else { Ok(()) }
    }

    fn enqueue(&self, attempt: Attempt) -> Result<Arc<()>, AuthError> {
        let mut waiting = lock(&self.waiting);
        waiting.retain(|_, requests| Arc::strong_count(requests) > 1);
        if waiting.len() >= WAITING_MAX && !waiting.contains_key(&attempt) {
            return Err(AuthError::TooManyAttempts);
        }
        Ok(Arc::clone(waiting.entry(attempt).or_default()))
    }

    async fn check<T>(
        &self,
        attempt: Attempt,
        verify: impl Future<Output = Result<T, AuthError>>,
    ) -> Result<T, AuthError> {
        self.screen(attempt)?;
        let _place = self.enqueue(attempt)?;
        let mut next_turn = self.turn.lock().await;
        self.screen(attempt)?;
        if let Some(at) = *next_turn {
            sleep_until(at).await;
        }
        // The delay also applies if the client disconnects before the result.
        *next_turn = Some(Instant::now() + FAILURE_DELAY);
        let result = verify.await;
        if matches!(result, Err(AuthError::InvalidPassword)) {
            lock(&self.wrong).insert(attempt, Instant::now());
        } else {
            *next_turn = None;
        }
        result
    }
}

impl Guesses {
    /// Runs `verify`, unless the address has sent too many wrong passwords for this user.
    pub(super) async fn check<T>(
        &self,
        from: IpAddr,
        user: &str,
        password: &str,
        verify: impl Future<Output = Result<T, AuthError>>,
    ) -> Result<T, AuthError> {
        let attempt = (self.hasher.hash_one(user), self.hasher.hash_one(password));
        let result = self.of(from).check(attempt, verify).await;
        if result.is_err() {
            sleep(FAILURE_DELAY).await;
        }
        result
    }

    fn of(&self, from: IpAddr) -> Arc<Address> {
        let mut all = lock(&self.addresses);
        if all.len() >= ADDRESSES_MAX && !all.contains_key(&from) {
            let is_recent = |address: &Address| lock(&address.wrong).values().any(|at| at.elapsed() < WINDOW);
            all.retain(|_, address| Arc::strong_count(address) > 1 || is_recent(address));
            while all.len() >= ADDRESSES_MAX {
                all.pop_first();
            }
        }
        Arc::clone(all.entry(from).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn log_in(guesses: &Guesses, from: &str, user: &str, password: &str) -> u16 {
        let verify = async { if password == "right" { Ok(()) } else { Err(AuthError::InvalidPassword) } };
        let result = guesses.check(from.parse().unwrap(), user, password, verify).await;
        result.map_or_else(|error| error.status() as u16, |()| 200)
    }

    #[tokio::test(start_paused = true)]
    async fn ten_different_wrong_passwords_block_only_that_user_at_that_address() {
        let guesses = Guesses::default();
        for password in (0..90).map(|at| (at % 9).to_string()) {
            assert_eq!(log_in(&guesses, "10.0.0.1", "ann", &password).await, 401);
            assert_eq!(log_in(&guesses, "10.0.0.1", "ann", "right").await, 200);
        }
        assert_eq!(log_in(&guesses, "10.0.0.1", "ann", "9").await, 401);
        for (from, user, status) in [("10.0.0.1", "ann", 429), ("10.0.0.1", "bob", 200), ("10.0.0.2", "ann", 200)] {
            assert_eq!(log_in(&guesses, from, user, "right").await, status, "{user} from {from}");
        }
        sleep(WINDOW).await;
        assert_eq!(log_in(&guesses, "10.0.0.1", "ann", "right").await, 200);
    }

    #[tokio::test(start_paused = true)]
    async fn concurrent_attempts_under_many_names_take_turns() {
        let (guesses, began, mut tasks) = (Arc::new(Guesses::default()), Instant::now(), tokio::task::JoinSet::new());
        for number in 0..50 {
            let guesses = Arc::clone(&guesses);
            tasks.spawn(async move { log_in(&guesses, "10.0.0.1", &number.to_string(), "wrong").await });
        }
        assert_eq!(tasks.join_all().await, [401; 50]);
        assert!(began.elapsed() >= 50 * FAILURE_DELAY, "{:?}", began.elapsed());
        assert_eq!(log_in(&guesses, "10.0.0.1", "ann", "right").await, 200);
    }
}
