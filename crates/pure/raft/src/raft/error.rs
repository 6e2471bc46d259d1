//! Errors when a replica appends, or starts a snapshot.

use std::fmt;

use protocol::types::LeaderEpoch;

use super::BATCH_BYTES_MAX;

/// Why nothing was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposeError {
    /// This node is not the leader, or not in the epoch of the proposal.
    NotLeader {
        /// The current epoch.
        epoch: LeaderEpoch,
    },
    /// The records do not fit in a batch of [`BATCH_BYTES_MAX`].
    TooLarge {
        /// The size of the batch.
        bytes: usize,
    },
}

impl fmt::Display for ProposeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader { epoch } => write!(f, "not the leader in epoch {epoch}"),
            Self::TooLarge { bytes } => {
                write!(f, "{bytes} bytes of metadata records do not fit in a batch of {BATCH_BYTES_MAX}")
            }
        }
    }
}

impl std::error::Error for ProposeError {}

/// The end of a snapshot must be committed and belong to this leader's epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotCommitted;

impl fmt::Display for NotCommitted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a snapshot can only contain committed records")
    }
}

impl std::error::Error for NotCommitted {}
