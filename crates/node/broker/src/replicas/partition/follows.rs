//! Side effects of a call to a partition.
//!
//! A partition knows its log and its role, and nothing around it. It returns what others have to act on, and the caller
//! passes that to [`Replicas::follow`](crate::replicas::Replicas::follow) after the lock is released.

use std::sync::Arc;

use protocol::{ErrorCode, types::Offset};

use super::FetchWaiter;
use crate::answer::Promise;

/// The promise to a Produce request that waits until its records are committed.
pub type Produced = Promise<Result<(), ErrorCode>>;

/// See the [module](self).
#[derive(Default)]
#[must_use = "somebody waits for it"]
pub struct Follows {
    /// The log needs a sync.
    pub sync: bool,
    /// The new high watermark, if it moved.
    pub high_watermark: Option<Offset>,
    /// Fetches that must look again.
    pub woken: Vec<Arc<FetchWaiter>>,
    /// Produce requests with their answers.
    pub answered: Vec<(Produced, Result<(), ErrorCode>)>,
    /// The partition wants to propose another ISR to the controller.
    pub proposes: bool,
    /// A follower has moved the start of its log, which has to be saved.
    pub saves_start: bool,
    /// The partition was stalled. The change and its side effects come later.
    pub is_late: bool,
}

impl Follows {
    pub(super) fn sync() -> Self {
        Self { sync: true, ..Self::default() }
    }

    /// These side effects, and then those of a later change.
    pub(super) fn and(mut self, later: Self) -> Self {
        self.woken.extend(later.woken);
        self.answered.extend(later.answered);
        Self {
            sync: self.sync || later.sync,
            high_watermark: later.high_watermark.or(self.high_watermark),
            proposes: self.proposes || later.proposes,
            saves_start: self.saves_start || later.saves_start,
            is_late: self.is_late || later.is_late,
            ..self
        }
    }

    /// Answers the waiting requests.
    pub(crate) fn tell(self) {
        self.answered.into_iter().for_each(|(promise, answer)| promise.keep(answer));
        self.woken.iter().for_each(|waiter| waiter.wake());
    }
}

impl std::fmt::Debug for Follows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { sync, high_watermark, woken, answered, proposes, .. } = self;
        let (woken, answered) = (woken.len(), answered.len());
        write!(f, "Follows(sync: {sync}, {high_watermark:?}, {woken} woken, {answered} answered, proposes: {proposes})")
    }
}
