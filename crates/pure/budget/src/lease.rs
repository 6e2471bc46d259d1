//! Reserved memory that is released on drop.

use std::sync::Arc;

use crate::{Account, Budget, Exceeded, account::Ledger};

/// Reserved memory. It belongs to the account that is current when it first grows, and stays empty outside of one.
#[derive(Debug, Default)]
pub struct Lease {
    owner: Option<Owner>,
    bytes: usize,
}

#[derive(Debug)]
enum Owner {
    Request(Arc<Ledger>),
    Cache(Budget),
}

/// Reserves memory from the current account.
///
/// # Errors
/// It does not fit.
pub fn reserve(bytes: usize) -> Result<Lease, Exceeded> {
    let mut lease = Lease::default();
    lease.grow(bytes).map(|()| lease)
}

impl Lease {
    /// Counts memory that is already allocated and must be kept. Other reservations fail while the budget is overdrawn.
    #[must_use]
    pub fn overdraw(bytes: usize) -> Self {
        let Some(ledger) = Account::current().0 else { return Self::default() };
        ledger.overdraw(bytes);
        Self { owner: Some(Owner::Request(ledger)), bytes }
    }

    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// # Errors
    /// It does not fit. The lease is unchanged.
    ///
    /// # Panics
    /// If the lease has moved to the cache.
    pub fn grow(&mut self, bytes: usize) -> Result<(), Exceeded> {
        if self.owner.is_none() {
            self.owner = Account::current().0.map(Owner::Request);
        }
        match &self.owner {
            None => Ok(()),
            Some(Owner::Request(ledger)) => ledger.acquire(bytes).map(|()| self.bytes += bytes),
            Some(Owner::Cache(_)) => panic!("a cached value does not grow"),
        }
    }

    /// Grows to at least this size.
    ///
    /// # Errors
    /// As for [`Self::grow`].
    pub fn grow_to(&mut self, bytes: usize) -> Result<(), Exceeded> {
        if bytes > self.bytes { self.grow(bytes - self.bytes) } else { Ok(()) }
    }

    pub fn shrink_to(&mut self, bytes: usize) {
        let excess = self.bytes.saturating_sub(bytes);
        match &self.owner {
            None => {}
            Some(Owner::Request(ledger)) => ledger.release(excess),
            Some(Owner::Cache(budget)) => budget.release_cached(excess),
        }
        self.bytes -= excess;
    }

    /// Detaches the memory from its request. Returns `false` if the cache's part of the budget is too full.
    pub fn move_to_cache(&mut self) -> bool {
        let Some(Owner::Request(ledger)) = &self.owner else { return true };
        let Some(budget) = ledger.move_to_cache(self.bytes) else { return false };
        self.owner = Some(Owner::Cache(budget));
        true
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}
