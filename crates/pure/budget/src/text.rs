//! A string that reserves memory as it grows.

use crate::{Exceeded, Lease};

/// A page is built from thousands of short-lived pieces, which are counted once they are joined.
const UNCOUNTED_BYTES: usize = 4096;

#[derive(Debug, Default)]
pub struct Text {
    text: String,
    lease: Lease,
}

impl Text {
    /// # Errors
    /// It does not fit. The text is unchanged.
    pub fn push(&mut self, more: &str) -> Result<(), Exceeded> {
        let needed = self.text.len() + more.len();
        if needed > self.text.capacity().max(UNCOUNTED_BYTES) {
            let capacity = needed + needed / 8;
            self.lease.grow_to(capacity)?;
            self.text.reserve_exact(capacity - self.text.len());
        }
        self.text.push_str(more);
        Ok(())
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Releases the lease. A caller that keeps the string has to reserve it again.
    #[must_use]
    pub fn into_string(self) -> String {
        self.text
    }
}
