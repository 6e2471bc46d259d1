//! Starts threads in place of those that are stuck, and finds tasks that wait behind a stuck one.
//!
//! It looks often only while no thread is idle, and not at all while none has a task. So it costs little at any load.

use std::time::Duration;

use protocol::types::Monotonic;

use super::{Doing, Pool, State};

/// The most threads of a pool. Each belongs to a connection that waits for a disk, and takes about 50 KiB.
const THREADS_MAX: usize = 4096;

/// How often it looks while no thread is idle.
const CLOSELY: Duration = Duration::from_millis(2);

/// How often it looks otherwise.
const LOOSELY: Duration = Duration::from_millis(25);

/// A thread that has had its task for this long is replaced, even if others still make progress.
const STUCK: Duration = Duration::from_millis(100);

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

    /// The life of the watchdog.
    pub(super) fn watch(&self) {
        let (mut grown_at, mut warns_at) = (Monotonic::default(), Monotonic::default());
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
            if !has_timed_out {
                continue;
            }
            let is_stuck = |doing: &&Doing| matches!(doing, Doing::Task(since) if now.since(*since) >= STUCK);
            let enough = self.size + state.doing.iter().filter(is_stuck).count();
            let has_stalled = needed == Attention::Asleep;
            if state.idle == 0 && (has_stalled || state.threads < enough) {
                grown_at = now;
                let added = match state.threads < THREADS_MAX {
                    true => self.add_thread(&mut state),
                    false => Err(std::io::Error::other(format!("there are {THREADS_MAX} already"))),
                };
                state.wanted = state.wanted.max(state.threads);
                if let Some(error) = added.err().filter(|_| now >= warns_at) {
                    warns_at = now + KEPT;
                    let warn = || tracing::warn!(%error, "all threads wait for a disk, and no other can start");
                    parking_lot::MutexGuard::unlocked(&mut state, warn);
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
                self.write_bell();
            }
        }
    }
}
