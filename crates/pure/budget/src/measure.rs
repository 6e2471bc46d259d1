//! Adds up the many small allocations of a parser into one lease.

use std::cell::RefCell;

use crate::{Exceeded, Lease, is_metered};

/// Most charges are covered by the last step, and touch no shared counter.
const STEP_BYTES: usize = 16 << 10;

thread_local! {
    static FRAME: RefCell<Option<Frame>> = const { RefCell::new(None) };
}

#[derive(Default)]
pub(crate) struct Frame {
    lease: Lease,
    charged: usize,
    limit: usize,
    failure: Option<Exceeded>,
}

/// Restores the enclosing frame, also after a panic.
pub(crate) struct FrameGuard(Option<Frame>);

impl FrameGuard {
    pub(crate) fn replace(frame: Option<Frame>) -> Self {
        Self(FRAME.replace(frame))
    }
}

impl Drop for FrameGuard {
    fn drop(&mut self) {
        FRAME.set(self.0.take());
    }
}

/// Runs `work`, and returns its result with a lease for all that it has [`charge`]d.
///
/// # Errors
/// A charge failed. The result is then discarded, so `work` may simply stop early.
pub fn measure<T>(work: impl FnOnce() -> T) -> Result<(T, Lease), Exceeded> {
    measure_within(usize::MAX, work)
}

/// Like [`measure`], with a limit below that of the account.
///
/// # Errors
/// As for [`measure`].
pub fn measure_within<T>(limit: usize, work: impl FnOnce() -> T) -> Result<(T, Lease), Exceeded> {
    if !is_metered() {
        return Ok((work(), Lease::default()));
    }
    let _outer = FrameGuard::replace(Some(Frame { limit, ..Frame::default() }));
    let result = work();
    let Frame { mut lease, charged, failure, .. } = FRAME.take().unwrap_or_default();
    lease.shrink_to(charged);
    failure.map_or(Ok((result, lease)), Err)
}

/// Adds to the innermost [`measure`], if there is one.
///
/// # Errors
/// This charge or an earlier one does not fit.
pub fn charge(bytes: usize) -> Result<(), Exceeded> {
    FRAME.with_borrow_mut(|frame| {
        let Some(Frame { lease, charged, limit, failure }) = frame else { return Ok(()) };
        *charged = charged.saturating_add(bytes);
        if failure.is_none() && charged > limit {
            *failure = Some(Exceeded::TooLarge { limit: *limit });
        } else if failure.is_none() && *charged > lease.bytes() {
            *failure = lease.grow_to(charged.saturating_add(STEP_BYTES)).err();
        }
        failure.map_or(Ok(()), Err)
    })
}
