//! A fact about a connection that another thread can read while the connection's handler is blocked.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// All clones have the same value.
#[derive(Clone, Debug, Default)]
pub struct SharedFlag(Arc<AtomicBool>);

impl SharedFlag {
    #[must_use]
    pub fn get(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub fn set(&self, value: bool) {
        self.0.store(value, Ordering::Relaxed);
    }
}
