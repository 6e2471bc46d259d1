//! Lets threads announce calls that may block on a disk, so that a thread pool can tell a stalled disk from lock
//! contention. Replacing a thread helps in the first case, and makes the second worse.
//!
//! An announcement writes only to the thread's own cache line. It does nothing on a thread that the driver has not
//! [registered](register), as in the simulator.

use std::{
    cell::{Cell, RefCell},
    marker::PhantomData,
    sync::{
        Arc,
        atomic::{AtomicI32, Ordering},
    },
};

use parking_lot::Mutex;
use protocol::sorted::SortedMap;

/// The most locks to follow from a waiter to a blocking call. The lock order allows only short chains.
const CHAIN_MAX: usize = 8;

/// The operating system's ID of a thread; 0 for one that is not registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ThreadId(pub i32);

const NOBODY: ThreadId = ThreadId(0);

/// The thread that a thread waits for: itself during a blocking call, a lock's holder, or [`NOBODY`].
#[derive(Debug, Default)]
#[repr(align(64))]
struct WaitsFor(AtomicI32);

static THREADS: Mutex<SortedMap<ThreadId, Arc<WaitsFor>>> = Mutex::new(SortedMap::new());

thread_local! {
    static ID: Cell<ThreadId> = const { Cell::new(NOBODY) };
    static WAITS_FOR: RefCell<Option<Arc<WaitsFor>>> = const { RefCell::new(None) };
}

/// See [`register`].
#[derive(Debug)]
#[must_use = "the thread is registered only as long as it holds this"]
pub struct Registration(PhantomData<*const ()>);

/// Makes the announcements of this thread visible to [`cause`].
pub fn register(id: ThreadId) -> Registration {
    let waits_for = Arc::<WaitsFor>::default();
    THREADS.lock().insert(id, Arc::clone(&waits_for));
    ID.set(id);
    WAITS_FOR.set(Some(waits_for));
    Registration(PhantomData)
}

impl Drop for Registration {
    fn drop(&mut self) {
        WAITS_FOR.set(None);
        THREADS.lock().remove(&ID.replace(NOBODY));
    }
}

/// The ID of this thread.
#[must_use]
pub fn current() -> ThreadId {
    ID.get()
}

/// An announced call or wait. It ends when this is dropped.
#[derive(Debug)]
#[must_use = "the announcement lasts only as long as the thread holds this"]
pub struct Announcement {
    outer: ThreadId,
    _thread: PhantomData<*const ()>,
}

/// Announces a call that may block for long.
pub fn announce() -> Announcement {
    Announcement { outer: replace(current()), _thread: PhantomData }
}

/// Announces a wait for a lock that `holder` has.
pub fn announce_wait_for(holder: ThreadId) -> Announcement {
    // A lock names its previous holder until the new one has stored its ID.
    let holder = if holder == current() { NOBODY } else { holder };
    Announcement { outer: replace(holder), _thread: PhantomData }
}

/// Runs a call that may block for long.
pub fn during<R>(call: impl FnOnce() -> R) -> R {
    let _call = announce();
    call()
}

impl Drop for Announcement {
    fn drop(&mut self) {
        replace(self.outer);
    }
}

fn replace(new: ThreadId) -> ThreadId {
    if current() == NOBODY {
        return NOBODY;
    }
    WAITS_FOR.with_borrow(|waits_for| {
        let Some(waits_for) = waits_for else { return NOBODY };
        // Only this thread writes, so it needs no atomic exchange.
        let old = waits_for.0.load(Ordering::Relaxed);
        waits_for.0.store(new.0, Ordering::Relaxed);
        ThreadId(old)
    })
}

/// The thread whose blocking call `thread` is waiting for, directly or through locks. That may be `thread` itself.
#[must_use]
pub fn cause(mut thread: ThreadId) -> Option<ThreadId> {
    let threads = THREADS.lock();
    for _ in 0..CHAIN_MAX {
        let next = ThreadId(threads.get(&thread)?.0.load(Ordering::Relaxed));
        if next == thread {
            return Some(thread);
        }
        thread = next;
    }
    None
}
