//! The memory reserved for a parsed schema, which lasts as long as the schema or one that refers to it.

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use budget::Lease;

pub(crate) struct Memory {
    pub(crate) lease: Mutex<Lease>,
    pub(crate) references: Vec<Arc<Self>>,
}

impl Memory {
    pub(crate) fn lease(&self) -> MutexGuard<'_, Lease> {
        self.lease.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.lease().bytes())
    }
}

/// A long chain of references must not be dropped recursively.
impl Drop for Memory {
    fn drop(&mut self) {
        while let Some(reference) = self.references.pop() {
            if let Some(mut last) = Arc::into_inner(reference) {
                self.references.append(&mut last.references);
            }
        }
    }
}
