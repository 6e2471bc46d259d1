//! Connections that have not logged in yet, and which of them gives way when a limit is reached.
//!
//! Anybody can open such connections. If the newcomer were refused at a limit, they would keep everybody else out. So
//! at each limit ([seats](super::connection_slots), [quotas](super::connection_quotas), and [memory](LoginMemory)), one
//! of them is closed:
//!
//! 1. the oldest one, if it has had some seconds;
//! 2. or else the oldest one from the address that has the most, including the newcomer. So a client that reconnects as
//!    fast as it can replaces its own connections, as long as it has any.

use std::{
    cmp::Reverse,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::Monotonic,
};
use tokio::task::AbortHandle;

/// So long a login may take before it is the first to be closed.
const LOGIN_MS: u64 = 3000;

/// A connection, for those who may close it.
#[derive(Debug)]
pub struct CloseHandle {
    /// Rises with each connection.
    pub(super) number: u64,
    pub(super) address: IpAddr,
    pub(super) opened: Monotonic,
    task: Mutex<Task>,
}

#[derive(Debug)]
enum Task {
    /// It may already run on another thread.
    Starts,
    Runs(AbortHandle),
    Closed,
}

impl CloseHandle {
    /// The handle of a connection that was just accepted.
    #[must_use]
    pub fn new(address: IpAddr, opened: Monotonic) -> Arc<Self> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        Arc::new(Self { number, address, opened, task: Mutex::new(Task::Starts) })
    }

    /// Notes which task serves the connection.
    pub(super) fn runs_in(&self, task: AbortHandle) {
        let mut state = self.task.lock();
        if matches!(*state, Task::Closed) {
            drop(state);
            task.abort();
        } else {
            *state = Task::Runs(task);
        }
    }

    /// Ends the connection at its next wait.
    pub(super) fn close(&self) {
        let state = std::mem::replace(&mut *self.task.lock(), Task::Closed);
        if let Task::Runs(task) = state {
            task.abort();
        }
    }
}

/// The unfinished logins that count for one limit.
#[derive(Debug, Default)]
pub(super) struct Unauthenticated {
    all: SortedMap<u64, Arc<CloseHandle>>,
    of_address: SortedMap<IpAddr, SortedSet<u64>>,
    /// For each address, how many it has, and its oldest one.
    ranks: SortedSet<(Reverse<usize>, u64)>,
}

impl Unauthenticated {
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn insert(&mut self, handle: &Arc<CloseHandle>) {
        self.all.insert(handle.number, Arc::clone(handle));
        self.change(handle.address, |numbers| _ = numbers.insert(handle.number));
    }

    /// Returns whether it was there.
    pub(super) fn remove(&mut self, handle: &CloseHandle) -> bool {
        self.change(handle.address, |numbers| _ = numbers.remove(&handle.number));
        self.all.remove(&handle.number).is_some()
    }

    fn change(&mut self, address: IpAddr, change: impl FnOnce(&mut SortedSet<u64>)) {
        let rank = |numbers: &SortedSet<u64>| Some((Reverse(numbers.len()), *numbers.iter().next()?));
        let mut numbers = self.of_address.remove(&address).unwrap_or_default();
        if let Some(rank) = rank(&numbers) {
            self.ranks.remove(&rank);
        }
        change(&mut numbers);
        if let Some(rank) = rank(&numbers) {
            self.ranks.insert(rank);
            self.of_address.insert(address, numbers);
        }
    }

    /// Removes the oldest one, if it has had some seconds.
    pub(super) fn take_overdue(&mut self, now: Monotonic) -> Option<Arc<CloseHandle>> {
        let oldest = self.all.values().next().filter(|oldest| oldest.opened.plus_ms(LOGIN_MS) <= now)?.number;
        self.take_number(oldest)
    }

    /// Removes the one that has to give way to a connection from `newcomer`. See the [module](self).
    pub(super) fn take(&mut self, newcomer: IpAddr, now: Monotonic) -> Option<Arc<CloseHandle>> {
        self.take_overdue(now).or_else(|| {
            let (Reverse(most), oldest) = *self.ranks.iter().next()?;
            let has_most = self.of_address.get(&newcomer).is_some_and(|own| own.len() == most);
            if has_most { self.take_from(newcomer) } else { self.take_number(oldest) }
        })
    }

    /// Removes the oldest one from an address.
    pub(super) fn take_from(&mut self, address: IpAddr) -> Option<Arc<CloseHandle>> {
        let oldest = *self.of_address.get(&address)?.iter().next()?;
        self.take_number(oldest)
    }

    fn take_number(&mut self, number: u64) -> Option<Arc<CloseHandle>> {
        let handle = Arc::clone(self.all.get(&number)?);
        self.remove(&handle);
        Some(handle)
    }
}

/// A budget for the memory of unfinished logins.
///
/// A connection first reads, which takes a bounded amount, and says what it holds before it waits. So nobody has to
/// wait for memory, and the budget is exceeded only until the closed connections have ended.
#[derive(Debug)]
pub struct LoginMemory {
    budget: usize,
    held: Mutex<Held>,
}

#[derive(Debug, Default)]
struct Held {
    by: Unauthenticated,
    bytes: SortedMap<u64, usize>,
    sum: usize,
}

impl LoginMemory {
    /// `budget`: the most bytes that all of them together may hold.
    #[must_use]
    pub fn new(budget: usize) -> Arc<Self> {
        Arc::new(Self { budget, held: Mutex::default() })
    }

    /// Notes that a connection holds `bytes` now, and closes connections until all keep to the budget. Returns how
    /// many.
    pub(super) fn set_usage(&self, handle: &Arc<CloseHandle>, bytes: usize, now: Monotonic) -> usize {
        let mut closed = Vec::new();
        {
            let held = &mut *self.held.lock();
            held.sum -= held.bytes.remove(&handle.number).unwrap_or(0);
            if bytes == 0 {
                held.by.remove(handle);
                return 0;
            }
            held.by.insert(handle);
            held.bytes.insert(handle.number, bytes);
            held.sum += bytes;
            while held.sum > self.budget
                && let Some(other) = held.by.take(handle.address, now)
            {
                held.sum -= held.bytes.remove(&other.number).unwrap_or(0);
                closed.push(other);
            }
        }
        closed.iter().for_each(|other| other.close());
        closed.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(address: u8) -> Arc<CloseHandle> {
        CloseHandle::new([10, 0, 0, address].into(), Monotonic(0))
    }

    fn is_closed(handle: &CloseHandle) -> bool {
        matches!(*handle.task.lock(), Task::Closed)
    }

    #[test]
    fn a_client_that_reconnects_all_the_time_replaces_only_its_own_logins() {
        let (memory, client) = (LoginMemory::new(1000), from(1));
        memory.set_usage(&client, 500, Monotonic(0));
        let crowd = (0..100).map(|_| from(2)).collect::<Vec<_>>();
        crowd.iter().for_each(|one| _ = memory.set_usage(one, 100, Monotonic(0)));
        assert!(!is_closed(&client));
        assert_eq!(crowd.iter().map(|one| is_closed(one)).collect::<Vec<_>>(), [&[true; 95][..], &[false; 5]].concat());
        assert_eq!(memory.set_usage(&from(2), 100, Monotonic(0).plus_ms(LOGIN_MS)), 1);
        assert!(is_closed(&client), "it has had its time");
    }

    #[test]
    fn of_two_addresses_with_one_login_each_the_one_that_reconnects_gives_way() {
        let (mut logins, client, other) = (Unauthenticated::default(), from(1), from(2));
        [&client, &other].into_iter().for_each(|one| logins.insert(one));
        assert_eq!(logins.take(other.address, Monotonic(0)).map(|taken| taken.number), Some(other.number));
    }

    #[test]
    fn nothing_is_left_of_connections_that_hold_nothing() {
        let (memory, all) = (LoginMemory::new(250), [1, 2, 2, 3].map(from));
        for bytes in [100, 50, 0] {
            all.iter().for_each(|one| _ = memory.set_usage(one, bytes, Monotonic(0)));
        }
        let Held { by, bytes, sum } = &*memory.held.lock();
        assert_eq!([by.len(), by.of_address.len(), by.ranks.len(), bytes.len(), *sum], [0; 5]);
    }
}
