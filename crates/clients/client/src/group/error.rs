//! Errors of a group member.

use std::fmt;

use protocol::{EncodeError, ErrorCode};

use crate::{cluster::ClusterError, consumer::ConsumeError};

/// A request to the group coordinator. It displays as a verb.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupRequest {
    Join,
    Sync,
    Heartbeat,
    Leave,
    Commit,
    FetchOffsets,
}

impl fmt::Display for GroupRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Join => "join",
            Self::Sync => "sync",
            Self::Heartbeat => "send a heartbeat to",
            Self::Leave => "leave",
            Self::Commit => "commit offsets for",
            Self::FetchOffsets => "read the offsets of",
        })
    }
}

/// Why a member cannot join, commit or read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum GroupError {
    /// The coordinator cannot be found or reached, or does not respond.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// Records cannot be read.
    #[error(transparent)]
    Consume(#[from] ConsumeError),
    /// The coordinator refused a request.
    #[error("cannot {what} group '{group}': {} ({code})", rejection_reason(.what, *.code))]
    Refused {
        /// The group.
        group: String,
        /// The request.
        what: GroupRequest,
        /// The error.
        code: ErrorCode,
    },
    /// The names of the topics are too long.
    #[error("cannot encode the subscription: {error}")]
    Subscription {
        /// The error.
        error: EncodeError,
    },
}

fn rejection_reason(request: &GroupRequest, code: ErrorCode) -> &'static str {
    match (request, code) {
        // Joining creates a missing group, so this code means that the name belongs to another type of group.
        (GroupRequest::Join, ErrorCode::GROUP_ID_NOT_FOUND) => "it is another type of group",
        _ => code.message(),
    }
}
