//! The threads that serve connections. Any of them may wait for a disk, and the others go on.
//!
//! A request runs on the thread that has read it, and may block there: a write stalls, a log is being recovered, or a
//! file server does not respond. In tokio, only one sleeping worker watches the sockets, so nobody does once that one
//! blocks; and tasks that it has woken stay with it. Here:
//!
//! - Every idle thread waits on the same [`Poller`], which wakes one of them when a socket is ready.
//! - All tasks that can run are in one queue. A task that another one wakes runs next on the same thread, without a
//!   system call. So a task that goes on working has to [share](Pool::wake_idle_thread) the queue first.
//! - The [watchdog] replaces threads that are blocked on a disk. The extra threads end when they are no longer needed.
//!
//! Timers still come from tokio, which wakes tasks of any executor.
//!
//! Source: D. Schmidt and others, *Leader/Followers*; Go's `sysmon`. Kafka has a fixed number of
//! `KafkaRequestHandler`s.

use std::{
    cell::Cell,
    collections::VecDeque,
    fmt,
    future::poll_fn,
    io,
    sync::{Arc, Weak},
    task::Poll,
    thread,
    time::Duration,
};

use async_task::{Runnable, ScheduleInfo, Task, WithInfo};
use parking_lot::{Condvar, Mutex, MutexGuard};
use protocol::types::Monotonic;
use storage::blocking::{self, ThreadId};
use tokio::runtime::Handle;

use crate::{
    platform::{Event, Events, Poller, Wait},
    runtime::Clock,
};

mod socket;
#[cfg(test)]
mod tests;
mod watchdog;

pub use socket::Socket;
pub(crate) use watchdog::register_thread;

/// If no thread is idle, they look at the sockets after so many tasks.
const TASKS_BETWEEN_POLLS: u32 = 32;

/// After so many turns, a task gives up its thread in any case. Only then can it be cancelled.
const TURNS_MAX: u32 = 64;

thread_local! {
    /// The address of the pool that this thread belongs to.
    static POOL: Cell<usize> = const { Cell::new(0) };
    /// How many [turns](Pool::next_turn) the running task has had since it was woken.
    static TURNS: Cell<u32> = const { Cell::new(0) };
}

/// See the [module](self).
pub struct Pool {
    name: &'static str,
    /// How many threads there are that are not stuck.
    size: usize,
    this: Weak<Self>,
    clock: Clock,
    /// For timers and blocking tasks.
    runtime: Handle,
    poller: Poller,
    sockets: socket::Registry,
    state: Mutex<State>,
    watchdog: Condvar,
    /// Notified when a thread ends.
    ended: Condvar,
}

/// What a thread does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Doing {
    Gone,
    Idle,
    /// It began its task after the watchdog's look at this time.
    Task(Monotonic),
}

#[derive(Debug, Default)]
struct State {
    queue: VecDeque<Runnable>,
    /// By the numbers of the threads.
    doing: Vec<Doing>,
    /// Their ids in the system, once they run.
    ids: Vec<Option<ThreadId>>,
    threads: usize,
    idle: usize,
    /// Threads end while there are more than this.
    wanted: usize,
    /// Whether an idle thread is on its way to the queue.
    is_rung: bool,
    /// How many more tasks may run before a busy thread looks at the sockets.
    until_poll: u32,
    is_stopping: bool,
    watch: watchdog::Watch,
    /// The time that all threads together were busy, and until when that is counted.
    busy: (Duration, Monotonic),
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pool({})", self.name)
    }
}

impl Pool {
    /// Starts `size` threads with this name. They run until [`stop`](Self::stop).
    ///
    /// # Errors
    /// The system refused threads or descriptors.
    pub fn start(name: &'static str, size: usize, clock: Clock, runtime: Handle) -> io::Result<Arc<Self>> {
        let poller = Poller::new()?;
        let pool = Arc::new_cyclic(|this| Self {
            name,
            size,
            this: Weak::clone(this),
            clock,
            runtime,
            poller,
            sockets: socket::Registry::default(),
            state: Mutex::new(State { wanted: size, ..State::default() }),
            watchdog: Condvar::new(),
            ended: Condvar::new(),
        });
        let watched = Arc::clone(&pool);
        let started = (0..size)
            .try_for_each(|_| pool.add_thread(&mut pool.state.lock()))
            .and_then(|()| thread::Builder::new().name("watchdog".to_owned()).spawn(move || watched.watch()).map(drop));
        started.inspect_err(|_| pool.stop(Duration::ZERO)).map(|()| pool)
    }

    /// Runs a future until it ends, or until the task is dropped. Awaiting the task propagates its panic.
    pub fn spawn(self: &Arc<Self>, future: impl Future<Output = ()> + Send + 'static) -> Task<()> {
        let pool = Arc::clone(self);
        let schedule = WithInfo(move |runnable, info| pool.schedule(runnable, info));
        let (runnable, task) = async_task::Builder::new().propagate_panic(true).spawn(|()| future, schedule);
        runnable.schedule();
        task
    }

    fn schedule(&self, runnable: Runnable, info: ScheduleInfo) {
        let mut state = self.state.lock();
        state.queue.push_back(runnable);
        if info.woken_while_running {
            // It may never wait, so those that the kernel has not told us about come first.
            state.until_poll = 0;
        }
        if POOL.get() != std::ptr::from_ref(self).addr() {
            self.ring(state);
        }
    }

    /// Lets an idle thread run the tasks that this one has woken. Call it before work that may take long.
    ///
    /// # Returns
    /// Whether a thread is idle.
    pub fn wake_idle_thread(&self) -> bool {
        let state = self.state.lock();
        let has_idle = state.idle > 0;
        self.ring(state);
        has_idle
    }

    /// Call this before each round of a task's work. From the second round without a wait on, other tasks go on too:
    /// on an idle thread, or else before this one.
    pub async fn next_turn(&self) {
        let turns = TURNS.replace(TURNS.get() + 1);
        if turns > 0 && (!self.wake_idle_thread() || turns >= TURNS_MAX) {
            yield_now().await;
            TURNS.set(1);
        }
    }

    /// Lets the tasks run first that wait for a thread.
    pub async fn let_others_run(&self) {
        let is_crowded = {
            let state = self.state.lock();
            state.idle == 0 || !state.queue.is_empty()
        };
        if is_crowded {
            yield_now().await;
        }
    }

    /// How many tasks wait for a thread.
    #[must_use]
    pub fn queued(&self) -> usize {
        self.state.lock().queue.len()
    }

    /// How long the threads were busy since the start, on average. Those that were replaced do not count.
    #[must_use]
    pub fn busy_time(&self) -> Duration {
        let mut state = self.state.lock();
        self.count_busy(&mut state);
        state.busy.0 / self.size as u32
    }

    /// Ends the threads, and waits at most `timeout` for them. A future that is cancelled afterwards is dropped by the
    /// next call.
    pub fn stop(&self, timeout: Duration) {
        let mut state = self.state.lock();
        state.is_stopping = true;
        self.watchdog.notify_one();
        self.poller.ring();
        self.ended.wait_while_for(&mut state, |state| state.threads > 0, timeout);
        while let Some(runnable) = state.queue.pop_front() {
            // Its future may wake others when it is dropped.
            MutexGuard::unlocked(&mut state, || drop(runnable));
        }
    }

    /// Wakes an idle thread if tasks wait for one.
    fn ring(&self, mut state: MutexGuard<'_, State>) {
        if !state.queue.is_empty() && state.idle > 0 && !state.is_rung {
            state.is_rung = true;
            drop(state);
            self.poller.ring();
        }
    }

    /// Call this before the number of busy threads changes.
    fn count_busy(&self, state: &mut State) {
        let (now, (sum, until)) = (self.clock.mono(), state.busy);
        state.busy = (sum + now.since(until) * self.size.saturating_sub(state.idle) as u32, now);
    }

    fn add_thread(&self, state: &mut State) -> io::Result<()> {
        let number = state.doing.iter().position(|doing| *doing == Doing::Gone).unwrap_or(state.doing.len());
        let pool = self.this.upgrade().expect("it is in use");
        thread::Builder::new().name(self.name.to_owned()).spawn(move || pool.work(number))?;
        self.count_busy(state);
        state.doing.resize(state.doing.len().max(number + 1), Doing::Gone);
        state.ids.resize(state.doing.len(), None);
        (state.doing[number], state.ids[number]) = (Doing::Task(state.watch.looked_at), None);
        state.threads += 1;
        Ok(())
    }

    /// The life of a thread.
    fn work(&self, number: usize) {
        let _entered = self.runtime.enter();
        let _registered = register_thread();
        POOL.set(std::ptr::from_ref(self).addr());
        let mut events = Events::new();
        let mut state = self.state.lock();
        state.ids[number] = Some(blocking::current());
        while state.threads <= state.wanted && !state.is_stopping {
            let has_idle = state.idle > 0;
            if !has_idle && state.until_poll == 0 && !state.queue.is_empty() {
                state.until_poll = TASKS_BETWEEN_POLLS;
                drop(state);
                self.poll_sockets(&mut events, Wait::Never);
                state = self.state.lock();
            } else if let Some(runnable) = state.queue.pop_front() {
                state.until_poll = state.until_poll.saturating_sub(1);
                state.doing[number] = Doing::Task(state.watch.looked_at);
                self.alert_watchdog(&mut state);
                self.ring(state);
                TURNS.set(0);
                runnable.run();
                state = self.state.lock();
            } else {
                self.count_busy(&mut state);
                (state.doing[number], state.idle) = (Doing::Idle, state.idle + 1);
                drop(state);
                self.poll_sockets(&mut events, if has_idle { Wait::ForOne } else { Wait::ForMany });
                state = self.state.lock();
                self.count_busy(&mut state);
                (state.idle, state.until_poll) = (state.idle - 1, TASKS_BETWEEN_POLLS);
            }
        }
        self.count_busy(&mut state);
        (state.doing[number], state.threads) = (Doing::Gone, state.threads - 1);
        self.ended.notify_all();
        drop(state);
        // Another thread has to run what this one has woken, or has to end too.
        self.poller.ring();
    }

    /// Puts the tasks of ready sockets into the queue.
    fn poll_sockets(&self, events: &mut Events, wait: Wait) {
        self.poller.wait(events, wait, |event| match event {
            Event::Bell => self.state.lock().is_rung = false,
            Event::Socket { token, is_readable, is_writable } => self.sockets.wake(token, is_readable, is_writable),
        });
    }
}

/// Puts the running task at the end of the queue.
async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
