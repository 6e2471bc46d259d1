//! Limits password guessing without letting one user lock out the others behind the same address.
//!
//! An address may try a few wrong passwords per user name and minute. Its attempts also take turns, and a wrong one
//! ends its turn late, which limits how many user names it can try.
//!
//! A password that has worked from the address keeps working. While its user is blocked it waits for a turn like the
//! guesses, because an immediate response would tell a guesser that it is right. Each blocked user has a separate
//! queue, which delays nobody else.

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

/// How many attempts for a blocked user may wait for their turn.
const BLOCKED_WAITING_MAX: usize = 100;

/// More than all connections and the turns of one window. Only clients that disconnect early can reach it.
const TRIED_MAX: usize = 2000;

const ADDRESSES_MAX: usize = 10_000;

/// The hashes of a user name and a password.
type Attempt = (u64, u64);

#[derive(Clone, Copy)]
struct Tried {
    at: Instant,
    /// An attempt counts from its arrival, so that concurrent guesses cannot outrun the limit.
    is_pending: bool,
}

/// Holds the time at which the next attempt may start.
type Queue = Arc<tokio::sync::Mutex<Option<Instant>>>;

#[derive(Default)]
struct Address {
    queue: Queue,
    tried: Mutex<SortedMap<Attempt, Tried>>,
    /// By the hash of the user name. Each waiting request holds a reference.
    blocked_queues: Mutex<SortedMap<u64, Queue>>,
}

#[derive(Default)]
pub(super) struct Guesses {
    addresses: Mutex<SortedMap<IpAddr, Arc<Address>>>,
    hasher: RandomState,
}

impl Address {
    fn was_wrong_since(&self, attempt: Attempt, arrived: Instant) -> bool {
        lock(&self.tried).get(&attempt).is_some_and(|it| !it.is_pending && it.at + REPEAT_WINDOW > arrived)
    }

    /// Counts a guess, unless its user is blocked. Returns whether the user is.
    fn count(&self, attempt: Attempt, is_guess: bool) -> bool {
        let mut tried = lock(&self.tried);
        tried.retain(|_, it| it.at.elapsed() < WINDOW);
        let others = tried.keys().filter(|other| other.0 == attempt.0 && **other != attempt).count();
        let is_blocked = others >= WRONG_MAX || tried.len() >= TRIED_MAX;
        if is_guess && !is_blocked {
            tried.entry(attempt).or_insert(Tried { at: Instant::now(), is_pending: true });
        }
        is_blocked
    }

    fn blocked_queue(&self, user: u64) -> Result<Queue, AuthError> {
        let mut queues = lock(&self.blocked_queues);
        let is_delayed = |queue: &Queue| queue.try_lock().is_ok_and(|next| next.is_some_and(|at| at > Instant::now()));
        queues.retain(|_, queue| Arc::strong_count(queue) > 1 || is_delayed(queue));
        let queue = queues.entry(user).or_default();
        (Arc::strong_count(queue) <= BLOCKED_WAITING_MAX).then(|| Arc::clone(queue)).ok_or(AuthError::TooManyAttempts)
    }

    async fn check<T>(
        &self,
        attempt: Attempt,
        was_accepted: bool,
        verify: impl Future<Output = Result<T, AuthError>>,
    ) -> Result<T, AuthError> {
        let (arrived, is_blocked) = (Instant::now(), self.count(attempt, !was_accepted));
        if was_accepted && !is_blocked {
            return verify.await;
        }
        if self.was_wrong_since(attempt, arrived) {
            return Err(AuthError::InvalidPassword);
        }
        let queue = if is_blocked { self.blocked_queue(attempt.0)? } else { Arc::clone(&self.queue) };
        let mut next_turn = queue.lock().await;
        if self.was_wrong_since(attempt, arrived) {
            return Err(AuthError::InvalidPassword);
        }
        if let Some(at) = *next_turn {
            sleep_until(at).await;
        }
        // The delay also applies if the client disconnects before the result.
        *next_turn = Some(Instant::now() + FAILURE_DELAY);
        if is_blocked && !was_accepted {
            return Err(AuthError::TooManyAttempts);
        }
        let result = verify.await;
        if matches!(result, Err(AuthError::InvalidPassword)) {
            lock(&self.tried).insert(attempt, Tried { at: Instant::now(), is_pending: false });
        } else {
            lock(&self.tried).remove(&attempt);
            *next_turn = None;
        }
        result
    }
}

impl Guesses {
    /// Runs `verify`, unless the address has sent too many wrong passwords for this user. `was_accepted` is whether
    /// the password has worked from this address before.
    pub(super) async fn check<T>(
        &self,
        from: IpAddr,
        (user, password): (&str, &str),
        was_accepted: bool,
        verify: impl Future<Output = Result<T, AuthError>>,
    ) -> Result<T, AuthError> {
        let attempt = (self.hasher.hash_one(user), self.hasher.hash_one(password));
        let result = self.of(from).check(attempt, was_accepted, verify).await;
        if result.is_err() {
            sleep(FAILURE_DELAY).await;
        }
        result
    }

    fn of(&self, from: IpAddr) -> Arc<Address> {
        let mut all = lock(&self.addresses);
        if all.len() >= ADDRESSES_MAX && !all.contains_key(&from) {
            let is_recent = |address: &Address| lock(&address.tried).values().any(|it| it.at.elapsed() < WINDOW);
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
        let verify =
            async { if matches!(password, "right" | "known") { Ok(()) } else { Err(AuthError::InvalidPassword) } };
        let result = guesses.check(from.parse().unwrap(), (user, password), password == "known", verify).await;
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

    /// Sends all attempts at once from one address. Returns each status, and how long it took.
    async fn at_once(attempts: impl Iterator<Item = (String, String)>) -> Vec<(u16, Duration)> {
        let (guesses, began) = (Arc::new(Guesses::default()), Instant::now());
        let start = |(user, password): (String, String)| {
            let guesses = Arc::clone(&guesses);
            tokio::spawn(async move { (log_in(&guesses, "10.0.0.1", &user, &password).await, began.elapsed()) })
        };
        let mut results = Vec::new();
        for task in attempts.map(start).collect::<Vec<_>>() {
            results.push(task.await.unwrap());
        }
        results
    }

    #[tokio::test(start_paused = true)]
    async fn different_attempts_take_turns_and_repeated_ones_share_a_turn() {
        let mut attempts = (0..1000).map(|at| ((at % 50).to_string(), "wrong".to_owned())).collect::<Vec<_>>();
        attempts.extend(["known", "right"].map(|password| ("ann".to_owned(), password.to_owned())));
        let results = at_once(attempts.into_iter()).await;
        assert!(results[..1000].iter().all(|(status, _)| *status == 401));
        assert_eq!(results[1000..], [(200, Duration::ZERO), (200, 50 * FAILURE_DELAY)]);
    }

    #[tokio::test(start_paused = true)]
    async fn any_number_of_correct_logins_pass_beside_a_flood_of_guesses_for_one_user() {
        let guesses = (0..500).map(|at| ("ann".to_owned(), at.to_string()));
        let results = at_once(guesses.chain((0..1000).map(|at| (at.to_string(), "right".to_owned())))).await;
        assert_eq!(results[500..], [(200, 10 * FAILURE_DELAY); 1000]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_password_that_has_worked_is_no_shortcut_for_a_guesser() {
        for (position, expected) in [(30, (200, 20 * FAILURE_DELAY)), (500, (429, FAILURE_DELAY))] {
            let guess =
                |at: usize| ("ann".to_owned(), if at == position { "known".to_owned() } else { at.to_string() });
            assert_eq!(at_once((0..1000).map(guess)).await[position], expected);
        }
    }
}
