//! Keeps connections from taking the descriptors that the logs need, and idle ones from keeping others out.
//!
//! Each connection takes a [`ConnectionSlot`]. The listeners for clients share their [`ConnectionSlots`]. Each listener
//! for nodes and the HTTP listener have their own. Clients may use the listener of the brokers too, so it borrows seats
//! of clients when its own are taken. When all are taken, a new connection gets the seat of
//!
//! 1. the oldest *silent* connection, which has not logged in and sent a request yet, if it has had some seconds;
//! 2. or else a connection that has been idle for some seconds, unless many are silent already;
//! 3. or else the silent one that [has to give way](super::unauthenticated).
//!
//! If there is none, the new connection is closed. Kafka's clients connect again when they need to.
//!
//! Source: Kafka `Processor.closeExcessConnections`, which closes the least recently used connection.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use protocol::{sorted::SortedMap, types::Monotonic};
use storage::{Disk, OsDisk, disk::Descriptors};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::JoinSet,
    time::{sleep, timeout},
};

use super::unauthenticated::{CloseHandle, Unauthenticated};

const LOG_TARGET: &str = "milena_server::net::seats";

/// After this long, a connection counts as idle. Group members and brokers send heartbeats more often.
const IDLE_MS: u64 = 5000;

/// So many silent connections may have replaced idle ones, or a quarter of all seats. More are no ordinary logins.
const SILENT_MIN: usize = 32;

/// How many connections to look at for an idle one. The next search goes on where this one has ended.
const SEARCHED_MAX: usize = 1024;

/// How long to wait for the seat of a connection that is being closed.
const CLOSING: Duration = Duration::from_secs(1);

/// How often to log that all seats are taken.
const WARNED_EVERY_MS: u64 = 60_000;

/// Stands for the time since which a connection is idle, while it has a request in progress.
const BUSY: u64 = u64::MAX;

/// The connections that some listeners may have. See the [module](self).
#[derive(Debug)]
pub struct ConnectionSlots {
    count: usize,
    free: Arc<Semaphore>,
    taken: Mutex<Taken>,
    /// A connection that has a seat of these is one of theirs in every respect.
    lender: Option<Arc<Self>>,
}

/// The connections by their numbers, which rise.
#[derive(Debug, Default)]
struct Taken {
    silent: Unauthenticated,
    heard: SortedMap<u64, Arc<Holder>>,
    /// Where the next search for an idle connection begins.
    searched: u64,
    warns_at: Monotonic,
}

#[derive(Debug)]
struct Holder {
    handle: Arc<CloseHandle>,
    idle_since: AtomicU64,
}

/// The place of a connection, until it is dropped.
#[derive(Debug)]
pub struct ConnectionSlot {
    seats: Arc<ConnectionSlots>,
    holder: Arc<Holder>,
    is_silent: bool,
    _permit: OwnedSemaphorePermit,
}

impl ConnectionSlots {
    /// Seats for `count` connections, or at least for two.
    #[must_use]
    pub fn new(count: usize) -> Arc<Self> {
        Self::with(count, None)
    }

    /// The same, with the seats of `lender` in addition.
    #[must_use]
    pub fn borrowing(count: usize, lender: Arc<Self>) -> Arc<Self> {
        Self::with(count, Some(lender))
    }

    fn with(count: usize, lender: Option<Arc<Self>>) -> Arc<Self> {
        let count = count.clamp(2, Semaphore::MAX_PERMITS);
        Arc::new(Self { count, free: Arc::new(Semaphore::new(count)), taken: Mutex::default(), lender })
    }

    /// Runs a new connection of `listener` in `tasks`. Returns `false` if there is no seat for it.
    pub async fn admit<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        listener: &str,
        tasks: &mut JoinSet<()>,
        handle: &Arc<CloseHandle>,
        serve: impl FnOnce(ConnectionSlot) -> F,
    ) -> bool {
        while tasks.try_join_next().is_some() {}
        let Some((seats, permit)) = self.find_seat(listener, handle).await else { return false };
        let holder = Arc::new(Holder { handle: Arc::clone(handle), idle_since: AtomicU64::new(handle.opened.0) });
        seats.taken.lock().silent.insert(handle);
        handle.runs_in(tasks.spawn(serve(ConnectionSlot { seats, holder, is_silent: true, _permit: permit })));
        true
    }

    /// A seat that is free, or that another connection has to leave.
    async fn find_seat(
        self: &Arc<Self>,
        listener: &str,
        newcomer: &CloseHandle,
    ) -> Option<(Arc<Self>, OwnedSemaphorePermit)> {
        let (address, now) = (newcomer.address, newcomer.opened);
        let all = || std::iter::once(self).chain(&self.lender).cloned();
        let free = all().find_map(|seats| Arc::clone(&seats.free).try_acquire_owned().ok().map(|free| (seats, free)));
        if free.is_some() {
            return free;
        }
        let seats = all()
            .find(|seats| seats.close_one(listener, now, |taken| taken.take_unused(seats.count, now)))
            .or_else(|| all().find(|seats| seats.close_one(listener, now, |taken| taken.silent.take(address, now))))?;
        let permit = timeout(CLOSING, Arc::clone(&seats.free).acquire_owned()).await.ok()?.ok()?;
        Some((seats, permit))
    }

    /// Closes the connection that `take` chooses. Returns whether there was one.
    fn close_one(
        &self,
        listener: &str,
        now: Monotonic,
        take: impl FnOnce(&mut Taken) -> Option<Arc<CloseHandle>>,
    ) -> bool {
        let mut taken = self.taken.lock();
        if now >= taken.warns_at {
            taken.warns_at = now.plus_ms(WARNED_EVERY_MS);
            tracing::warn!(
                target: LOG_TARGET,
                listener,
                connections = self.count,
                "the open file limit allows no more connections: new connections replace idle ones or are rejected"
            );
        }
        let handle = take(&mut taken);
        drop(taken);
        handle.inspect(|handle| handle.close()).is_some()
    }
}

impl Taken {
    /// A connection that has been silent or idle for some seconds.
    fn take_unused(&mut self, seats: usize, now: Monotonic) -> Option<Arc<CloseHandle>> {
        self.silent.take_overdue(now).or_else(|| {
            if self.silent.len() >= SILENT_MIN.max(seats / 4) {
                return None;
            }
            let number = self.find_idle(now)?;
            self.heard.remove(&number).map(|holder| Arc::clone(&holder.handle))
        })
    }

    fn find_idle(&mut self, now: Monotonic) -> Option<u64> {
        let (later, earlier) = (self.heard.range(self.searched..), self.heard.range(..self.searched));
        for (number, holder) in later.chain(earlier).take(SEARCHED_MAX) {
            self.searched = number + 1;
            let since = holder.idle_since.load(Ordering::Relaxed);
            if since != BUSY && Monotonic(since).plus_ms(IDLE_MS) <= now {
                return Some(*number);
            }
        }
        None
    }
}

impl ConnectionSlot {
    /// Notes that a client who has logged in has sent a request.
    pub fn note_request(&mut self) {
        self.holder.idle_since.store(BUSY, Ordering::Relaxed);
        self.note_login();
    }

    /// Notes that the client has shown who it is, also if it has sent no request yet.
    pub fn note_login(&mut self) {
        if std::mem::take(&mut self.is_silent) {
            let mut taken = self.seats.taken.lock();
            taken.silent.remove(&self.holder.handle);
            taken.heard.insert(self.holder.handle.number, Arc::clone(&self.holder));
        }
    }

    /// Notes that no request is in progress.
    pub fn note_idle(&self, now: Monotonic) {
        self.holder.idle_since.store(now.0, Ordering::Relaxed);
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let taken = &mut *self.seats.taken.lock();
        if self.is_silent {
            taken.silent.remove(&self.holder.handle);
        } else {
            taken.heard.remove(&self.holder.handle.number);
        }
    }
}

/// Prepares for the next try after a connection could not be accepted, most likely for lack of a descriptor. Returns
/// whether a cached file was closed for it; if not, this has waited a while.
pub(crate) async fn make_way() -> bool {
    let is_closed = OsDisk.descriptors().is_some_and(Descriptors::close_one);
    if !is_closed {
        sleep(Duration::from_millis(100)).await;
    }
    is_closed
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    /// Connections that last until they are closed.
    struct Crowd {
        seats: Arc<ConnectionSlots>,
        tasks: JoinSet<()>,
        open: Vec<oneshot::Sender<()>>,
    }

    impl Crowd {
        async fn add(&mut self, at_ms: u64, act: impl FnOnce(&mut ConnectionSlot)) -> bool {
            let (open, closed) = oneshot::channel();
            self.open.push(open);
            let serve = |mut seat| {
                act(&mut seat);
                async move {
                    _ = closed.await;
                    drop(seat);
                }
            };
            let handle = CloseHandle::new([127, 0, 0, 1].into(), at(at_ms));
            self.seats.admit("test", &mut self.tasks, &handle, serve).await
        }

        fn open(&self) -> Vec<usize> {
            (0..self.open.len()).filter(|at| !self.open[*at].is_closed()).collect()
        }
    }

    fn at(ms: u64) -> Monotonic {
        Monotonic::default().plus_ms(ms)
    }

    #[tokio::test]
    async fn a_newcomer_replaces_a_silent_or_idle_connection_but_never_one_that_works() {
        let mut crowd = Crowd { seats: ConnectionSlots::new(3), tasks: JoinSet::new(), open: Vec::new() };
        assert!(
            crowd.add(0, ConnectionSlot::note_request).await
                && crowd.add(0, answered).await
                && crowd.add(0, |_| ()).await
        );
        assert!(crowd.add(1, ConnectionSlot::note_request).await);
        assert_eq!(crowd.open(), [0, 1, 3], "the silent one has gone");
        assert!(!crowd.add(2, |_| ()).await, "none has been idle for long");
        assert!(crowd.add(IDLE_MS, ConnectionSlot::note_request).await);
        assert_eq!(crowd.open(), [0, 3, 5]);
        assert!(!crowd.add(10 * IDLE_MS, |_| ()).await, "all wait for responses");
    }

    fn answered(seat: &mut ConnectionSlot) {
        seat.note_request();
        seat.note_idle(at(0));
    }

    #[tokio::test]
    async fn logins_under_way_replace_idle_connections_and_not_each_other() {
        let mut crowd = Crowd { seats: ConnectionSlots::new(40), tasks: JoinSet::new(), open: Vec::new() };
        for _ in 0..40 {
            assert!(crowd.add(0, answered).await);
        }
        for _ in 0..30 {
            assert!(crowd.add(IDLE_MS, |_| ()).await);
        }
        assert_eq!(crowd.open(), Vec::from_iter(30..70));
        assert!(crowd.add(2 * IDLE_MS, |_| ()).await);
        assert_eq!(crowd.open(), Vec::from_iter((30..40).chain(41..71)), "one that stays silent goes first");
    }

    #[tokio::test]
    async fn a_crowd_without_logins_leaves_most_idle_connections_open() {
        let mut crowd = Crowd { seats: ConnectionSlots::new(200), tasks: JoinSet::new(), open: Vec::new() };
        for _ in 0..200 {
            assert!(crowd.add(0, answered).await);
        }
        for _ in 0..400 {
            assert!(crowd.add(IDLE_MS, |_| ()).await);
        }
        assert_eq!(crowd.open().iter().filter(|at| **at < 200).count(), 150);
    }

    #[tokio::test]
    async fn the_listener_of_brokers_borrows_seats_of_clients_and_keeps_its_own() {
        let of_clients = ConnectionSlots::new(3);
        let seats = ConnectionSlots::borrowing(2, Arc::clone(&of_clients));
        let mut mixed = Crowd { seats, tasks: JoinSet::new(), open: Vec::new() };
        let mut clients = Crowd { seats: of_clients, tasks: JoinSet::new(), open: Vec::new() };
        for _ in 0..5 {
            assert!(mixed.add(0, answered).await);
        }
        assert!(!mixed.add(0, answered).await, "all five are taken");
        for _ in 0..3 {
            assert!(clients.add(IDLE_MS, ConnectionSlot::note_request).await);
        }
        assert!(!clients.add(IDLE_MS, ConnectionSlot::note_request).await);
        assert_eq!(mixed.open(), [0, 1]);
    }
}
