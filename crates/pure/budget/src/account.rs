//! The counters of the budget and of each request.

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use crate::{Exceeded, measure::FrameGuard};

/// A request that uses at most this much may draw on [`Limits::headroom`].
const SMALL_REQUEST_BYTES: usize = 2 << 20;

thread_local! {
    static CURRENT: RefCell<Account> = const { RefCell::new(Account(None)) };
    /// The worst failure inside the innermost [`watch`].
    static WATCHED: Cell<Option<Exceeded>> = const { Cell::new(None) };
}

/// The size of a budget and of its parts, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub total: usize,
    pub request: usize,
    /// For values that outlive their request.
    pub cache: usize,
    /// Only for small requests, so that large ones cannot starve them.
    pub headroom: usize,
}

/// Clones share the budget.
#[derive(Clone, Debug)]
pub struct Budget {
    limits: Limits,
    used: Arc<AtomicUsize>,
    cached: Arc<AtomicUsize>,
}

impl Budget {
    /// # Panics
    /// If the largest request would not fit beside a full cache: it would be told to retry forever.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        assert!(limits.request + limits.cache + limits.headroom <= limits.total);
        Self { limits, used: Arc::default(), cached: Arc::default() }
    }

    /// Opens the account of a request.
    #[must_use]
    pub fn account(&self) -> Account {
        Account(Some(Arc::new(Ledger { budget: self.clone(), usage: Mutex::default() })))
    }

    #[must_use]
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    pub(crate) fn release_cached(&self, bytes: usize) {
        self.cached.fetch_sub(bytes, Relaxed);
        self.used.fetch_sub(bytes, Relaxed);
    }
}

fn add_within(counter: &AtomicUsize, bytes: usize, limit: usize) -> bool {
    counter.try_update(Relaxed, Relaxed, |used| used.checked_add(bytes).filter(|sum| *sum <= limit)).is_ok()
}

#[derive(Debug, Default)]
struct Usage {
    bytes: usize,
    /// The part of `bytes` that no lease owns.
    held: usize,
    failure: Option<Exceeded>,
    is_aborted: bool,
}

#[derive(Debug)]
pub(crate) struct Ledger {
    budget: Budget,
    usage: Mutex<Usage>,
}

impl Ledger {
    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn acquire(&self, bytes: usize) -> Result<(), Exceeded> {
        let (mut usage, Limits { total, request, headroom, .. }) = (self.usage(), self.budget.limits);
        let sum = usage.bytes.saturating_add(bytes);
        let ceiling = if sum <= SMALL_REQUEST_BYTES { total } else { total - headroom };
        if sum <= request && add_within(&self.budget.used, bytes, ceiling) {
            usage.bytes = sum;
            return Ok(());
        }
        let error = if sum > request { Exceeded::TooLarge { limit: request } } else { Exceeded::Busy };
        usage.failure = usage.failure.max(Some(error));
        WATCHED.set(WATCHED.get().max(Some(error)));
        Err(error)
    }

    pub(crate) fn overdraw(&self, bytes: usize) {
        self.usage().bytes += bytes;
        self.budget.used.fetch_add(bytes, Relaxed);
    }

    pub(crate) fn release(&self, bytes: usize) {
        self.usage().bytes -= bytes;
        self.budget.used.fetch_sub(bytes, Relaxed);
    }

    pub(crate) fn move_to_cache(&self, bytes: usize) -> Option<Budget> {
        add_within(&self.budget.cached, bytes, self.budget.limits.cache).then(|| {
            self.usage().bytes -= bytes;
            self.budget.clone()
        })
    }

    fn release_held(&self) {
        let held = std::mem::take(&mut self.usage().held);
        self.release(held);
    }
}

impl Drop for Ledger {
    fn drop(&mut self) {
        self.release_held();
    }
}

/// The memory of one request. Clones share it. The default account has no limit.
#[derive(Clone, Debug, Default)]
pub struct Account(pub(crate) Option<Arc<Ledger>>);

/// Restores the previous account, also after a panic.
struct Entered(Account);

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(std::mem::take(&mut self.0));
    }
}

impl Account {
    #[must_use]
    pub fn current() -> Self {
        CURRENT.with_borrow(Clone::clone)
    }

    /// Runs `work` with this as the current account.
    pub fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        let _guards = (Entered(CURRENT.replace(self.clone())), FrameGuard::replace(None));
        work()
    }

    /// Makes this the current account whenever `future` is polled.
    pub fn attach<F: Future>(self, future: F) -> impl Future<Output = F::Output> {
        let mut future = Box::pin(future);
        poll_fn(move |context| self.enter(|| future.as_mut().poll(context)))
    }

    /// The worst failure of its reservations so far.
    #[must_use]
    pub fn failure(&self) -> Option<Exceeded> {
        self.0.as_ref()?.usage().failure
    }

    /// Marks the response as incomplete, from code that cannot return its failure.
    pub fn abort(&self) {
        self.0.iter().for_each(|ledger| ledger.usage().is_aborted = true);
    }

    #[must_use]
    pub fn is_aborted(&self) -> bool {
        self.0.as_ref().is_some_and(|ledger| ledger.usage().is_aborted)
    }

    /// Releases what [`hold`] has reserved.
    pub fn release_held(&self) {
        self.0.iter().for_each(|ledger| ledger.release_held());
    }
}

/// Whether reservations can fail. If not, estimating sizes is wasted work.
#[must_use]
pub fn is_metered() -> bool {
    CURRENT.with_borrow(|account| account.0.is_some())
}

/// Reserves memory until the response is ready.
///
/// # Errors
/// It does not fit.
pub fn hold(bytes: usize) -> Result<(), Exceeded> {
    Account::current().0.map_or(Ok(()), |ledger| ledger.acquire(bytes).map(|()| ledger.usage().held += bytes))
}

/// Runs `work`, and also returns the worst failed reservation in it. Code that tries alternatives can mistake such a
/// failure for invalid input, and return a wrong result.
pub fn watch<T>(work: impl FnOnce() -> T) -> (T, Option<Exceeded>) {
    let outer = WATCHED.take();
    let result = work();
    (result, WATCHED.replace(outer.max(WATCHED.get())))
}
