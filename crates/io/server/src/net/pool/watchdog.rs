//! Replaces threads that are blocked on a disk, and finds tasks that wait behind a blocked one.
//!
//! Threads [announce](storage::blocking) their disk calls. A thread is replaced if it sleeps in such a call, or waits
//! for a lock whose holder does. One that lacks a CPU or contends for a lock is not, because more threads would make
//! that worse.
//!
//! Not every wait is announced: a thread may block on a page fault, on the server log, or behind a long computation.
//! So the pool also grows, much more slowly, while it is at a *standstill*: no thread is idle, and no task starts.
//!
//! The watchdog checks often only while no thread is idle, and not at all while none has a task.

use std::time::Duration;

use parking_lot::MutexGuard;
use protocol::types::Monotonic;
use storage::blocking::{self, Registration, ThreadId};

use super::{Doing, Pool, State};
use crate::platform;

/// The most threads of a pool. Each belongs to a connection that waits for a disk, and takes about 50 KiB.
const THREADS_MAX: usize = 4096;

/// How often it looks while no thread is idle.
const CLOSELY: Duration = Duration::from_millis(2);

/// How often it looks otherwise.
const LOOSELY: Duration = Duration::from_millis(25);

/// A thread that has had its task for this long is replaced, even if others still make progress.
const STUCK: Duration = Duration::from_millis(100);

/// The length of a standstill that adds threads, in checks. Unlike time, checks do not pass while the whole process is
/// paused or throttled.
const STANDSTILL_CHECKS: u32 = 100;

/// A standstill within this time of the previous one adds twice as many threads.
const STANDSTILL_REPEATS: Duration = Duration::from_secs(1);

/// How long further threads stay after the last one was needed. A disk that has stalled will probably do it again.
const KEPT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Attention {
    #[default]
    Asleep,
    Loose,
    Close,
}

/// What the watchdog shares with the threads.
#[derive(Debug, Default)]
pub(super) struct Watch {
    pub(super) looked_at: Monotonic,
    attention: Attention,
    /// What the tasks that began since the last look ask for.
    needed: Attention,
    /// The number of consecutive checks that found a standstill.
    pub(super) standstill: u32,
    /// When a standstill last added threads, and how many.
    pub(super) last_standstill: Option<(Monotonic, usize)>,
}

/// Lets watchdogs see the disk calls of this thread, until the result is dropped. Threads outside the pools need this
/// if they hold locks that requests wait for.
pub(crate) fn register_thread() -> Registration {
    blocking::register(platform::thread_id())
}

/// Whether a thread neither runs nor waits for a CPU. If that is not known, it counts as asleep.
fn is_asleep(id: ThreadId) -> bool {
    let stat = platform::read_proc(&format!("self/task/{}/stat", id.0));
    !stat.is_some_and(|stat| stat.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with('R')))
}

/// Most disk calls only copy to or from the page cache, so the announcement alone is not enough.
fn is_blocked_on_disk(id: ThreadId) -> bool {
    blocking::cause(id).is_some_and(is_asleep)
}

impl Pool {
    /// Call this when a task begins.
    pub(super) fn alert_watchdog(&self, state: &mut State) {
        let needed = if state.idle == 0 { Attention::Close } else { Attention::Loose };
        let watch = &mut state.watch;
        watch.needed = watch.needed.max(needed);
        if watch.attention < needed {
            watch.attention = needed;
            self.watchdog.notify_one();
        }
    }

    /// Whether no thread is idle, and too few are not blocked. Checks only those with the newest tasks.
    fn lacks_threads(&self, state: &mut MutexGuard<'_, State>, is_blocked: fn(ThreadId) -> bool) -> bool {
        let busy = state.doing.iter().zip(&state.ids).filter_map(|(doing, id)| match doing {
            Doing::Task(since) => Some((*since, *id)),
            Doing::Gone | Doing::Idle => None,
        });
        let mut busy = busy.collect::<Vec<_>>();
        busy.sort_unstable_by_key(|(since, _)| std::cmp::Reverse(*since));
        let newest = busy.into_iter().take(4 * self.size);
        let running = MutexGuard::unlocked(state, || {
            newest.filter(|(_, id)| !id.is_some_and(is_blocked)).take(self.size).count()
        });
        running < self.size && state.idle == 0 && !state.is_stopping
    }

    /// How many threads to add because of a standstill.
    fn threads_for_standstill(&self, state: &mut MutexGuard<'_, State>, now: Monotonic) -> Option<usize> {
        if state.watch.standstill < STANDSTILL_CHECKS {
            return None;
        }
        state.watch.standstill = 0;
        if !self.lacks_threads(state, is_asleep) {
            return None;
        }
        let previous = state.watch.last_standstill.filter(|(at, _)| now.since(*at) < STANDSTILL_REPEATS);
        let count = previous.map_or(1, |(_, count)| (2 * count).min(THREADS_MAX));
        state.watch.last_standstill = Some((now, count));
        Some(count)
    }

    /// The life of the watchdog.
    pub(super) fn watch(&self) {
        let (mut grown_at, mut warns_at) = (Monotonic::default(), Monotonic::default());
        // Rises with each look that starts threads: a thousand clients may write to the partition that has stalled.
        let mut streak = 0_u32;
        let mut state = self.state.lock();
        while !state.is_stopping {
            let (was_asleep, has_timed_out) = match state.watch.attention {
                Attention::Asleep => {
                    self.watchdog.wait(&mut state);
                    (true, false)
                }
                Attention::Loose => (false, self.watchdog.wait_for(&mut state, LOOSELY).timed_out()),
                Attention::Close => (false, self.watchdog.wait_for(&mut state, CLOSELY).timed_out()),
            };
            let now = self.clock.mono();
            state.watch.looked_at = now;
            if was_asleep {
                // These tasks have only just begun.
                state.doing.iter_mut().filter(|doing| matches!(doing, Doing::Task(_))).for_each(|doing| {
                    *doing = Doing::Task(now);
                });
            }
            let needed = std::mem::take(&mut state.watch.needed);
            if needed != Attention::Asleep || state.idle > 0 {
                state.watch.standstill = 0;
            } else if has_timed_out {
                state.watch.standstill += 1;
            }
            if !has_timed_out {
                continue;
            }
            let is_stuck = |doing: &&Doing| matches!(doing, Doing::Task(since) if now.since(*since) >= STUCK);
            let enough = self.size + state.doing.iter().filter(is_stuck).count();
            let has_stalled = needed == Attention::Asleep;
            let may_lack = state.idle == 0 && (has_stalled || streak > 0 || state.threads < enough);
            let missing = if may_lack && self.lacks_threads(&mut state, is_blocked_on_disk) {
                let count = 2_usize.pow(streak).min(state.queue.len() + 1);
                streak = (streak + 1).min(8);
                Some(count)
            } else {
                streak = streak.saturating_sub(1);
                self.threads_for_standstill(&mut state, now)
            };
            if let Some(count) = missing {
                grown_at = now;
                let added = (0..count).try_for_each(|_| match state.threads < THREADS_MAX {
                    true => self.add_thread(&mut state),
                    false => Err(std::io::Error::other(format!("the limit of {THREADS_MAX} threads was reached"))),
                });
                state.wanted = state.wanted.max(state.threads);
                if let Some(error) = added.err().filter(|_| now >= warns_at) {
                    warns_at = now + KEPT;
                    let warn =
                        || tracing::warn!(%error, "all threads are blocked on disk I/O, and no more can be started");
                    MutexGuard::unlocked(&mut state, warn);
                }
            } else if now.since(grown_at) >= KEPT {
                state.wanted = enough;
            }
            state.watch.attention = match needed {
                _ if state.idle == 0 => Attention::Close,
                Attention::Asleep if state.idle < state.threads || state.threads > self.size => Attention::Loose,
                needed => needed,
            };
            if state.threads > state.wanted || !state.queue.is_empty() && state.idle > 0 {
                self.poller.ring();
            }
        }
    }
}
