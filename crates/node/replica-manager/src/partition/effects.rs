//! Side effects of a call to a partition.
//!
//! A partition knows its log and its role, and nothing around it. It returns what others have to act on, and the caller
//! passes that to [`ReplicaManager::apply_effects`](crate::ReplicaManager::apply_effects) after the lock is released.

use std::sync::Arc;

use protocol::{ErrorCode, types::Offset};
use server_common::Promise;

use super::FetchWaiter;

/// The promise to a Produce request that waits until its records are committed.
pub(crate) type CommitPromise = Promise<Result<(), ErrorCode>>;

/// See the [module](self).
#[derive(Default)]
#[must_use = "somebody waits for it"]
pub struct PartitionEffects {
    /// The log needs a sync.
    pub needs_sync: bool,
    /// The new high watermark, if it moved.
    pub high_watermark: Option<Offset>,
    /// Fetches that must look again.
    pub fetches_to_wake: Vec<Arc<FetchWaiter>>,
    /// Produce requests with their results.
    pub produces_to_complete: Vec<(CommitPromise, Result<(), ErrorCode>)>,
    /// The partition wants to propose another ISR to the controller.
    pub proposes_isr: bool,
    /// A follower has moved the start of its log, which has to be saved.
    pub log_start_moved: bool,
    /// The partition was stalled. The change and its side effects come later.
    pub is_deferred: bool,
}

impl PartitionEffects {
    pub(super) fn sync() -> Self {
        Self { needs_sync: true, ..Self::default() }
    }

    /// These side effects, and then those of a later change.
    pub(super) fn merge(mut self, later: Self) -> Self {
        self.fetches_to_wake.extend(later.fetches_to_wake);
        self.produces_to_complete.extend(later.produces_to_complete);
        Self {
            needs_sync: self.needs_sync || later.needs_sync,
            high_watermark: later.high_watermark.or(self.high_watermark),
            proposes_isr: self.proposes_isr || later.proposes_isr,
            log_start_moved: self.log_start_moved || later.log_start_moved,
            is_deferred: self.is_deferred || later.is_deferred,
            ..self
        }
    }

    /// Completes the waiting requests.
    pub(crate) fn complete_requests(self) {
        self.produces_to_complete.into_iter().for_each(|(promise, response)| promise.complete(response));
        self.fetches_to_wake.iter().for_each(|waiter| waiter.wake());
    }
}

impl std::fmt::Debug for PartitionEffects {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { needs_sync: sync, high_watermark, proposes_isr: proposes, .. } = self;
        let (woken, answered) = (self.fetches_to_wake.len(), self.produces_to_complete.len());
        write!(
            f,
            "PartitionEffects(sync: {sync}, {high_watermark:?}, {woken} woken, {answered} answered, \
             proposes: {proposes})"
        )
    }
}
