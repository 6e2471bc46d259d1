//! Errors when a replica appends, or starts a snapshot.

use protocol::types::LeaderEpoch;

use super::BATCH_BYTES_MAX;

/// Why nothing was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node is not the leader, or not in the epoch of the proposal.
    #[error("not the leader in epoch {epoch}")]
    NotLeader {
        /// The current epoch.
        epoch: LeaderEpoch,
    },
    /// The records do not fit in a batch of [`BATCH_BYTES_MAX`].
    #[error("{bytes} bytes of metadata records do not fit in a batch of {BATCH_BYTES_MAX}")]
    TooLarge {
        /// The size of the batch.
        bytes: usize,
    },
}

/// The end of a snapshot must be committed and belong to this leader's epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a snapshot can only contain committed records")]
pub struct NotCommitted;
