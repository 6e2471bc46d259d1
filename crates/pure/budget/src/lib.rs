//! A memory budget that concurrent requests share.
//!
//! A few bytes of input can decompress, decode or parse to gigabytes, so input limits do not bound memory. Instead,
//! code reserves an estimate of its output before allocating it, and stops if that fails.
//!
//! A server runs each request inside an [`Account`]. Like an allocator, the account is found through the thread, so
//! parsers and clients need no extra argument. Outside an account, as in the CLI, every reservation succeeds. A new
//! task or thread does not inherit the account: pass it on with [`Account::attach`] or [`Account::enter`].
//!
//! | reserve with | released |
//! |---|---|
//! | [`reserve`], [`Lease`], [`Text`] | when the value is dropped |
//! | [`charge`] | with the lease that the enclosing [`measure`] returns |
//! | [`hold`] | when the response is ready |
//!
//! A reservation never waits, because requests that wait while holding memory could deadlock.

mod account;
mod lease;
mod measure;
#[cfg(test)]
mod tests;
mod text;

pub use account::{Account, Budget, Limits, hold, is_metered, watch};
pub use lease::{Lease, reserve};
pub use measure::{charge, measure, measure_within};
pub use text::Text;

/// Why a reservation failed. `Busy` ranks higher, because nothing can be concluded from work that it interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Exceeded {
    /// A retry would fail too.
    #[error("it requires more than {} MiB of memory", limit >> 20)]
    TooLarge { limit: usize },
    #[error("other requests are using the memory budget; retry in a moment")]
    Busy,
}
