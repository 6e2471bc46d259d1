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
#[derive(Clone, Debug)]
pub enum GroupError {
    /// The coordinator cannot be found or reached, or does not respond.
    Cluster(ClusterError),
    /// Records cannot be read.
    Consume(ConsumeError),
    /// The coordinator refused a request.
    Refused {
        /// The group.
        group: String,
        /// The request.
        what: GroupRequest,
        /// The error.
        code: ErrorCode,
    },
    /// The names of the topics are too long.
    Subscription {
        /// The error.
        error: EncodeError,
    },
}

impl fmt::Display for GroupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster(error) => error.fmt(f),
            Self::Consume(error) => error.fmt(f),
            // Joining creates a missing group, so this code means that the name belongs to another type of group.
            Self::Refused { group, what: GroupRequest::Join, code } if *code == ErrorCode::GROUP_ID_NOT_FOUND => {
                write!(f, "cannot join group '{group}': it is another type of group ({code})")
            }
            Self::Refused { group, what, code } => {
                write!(f, "cannot {what} group '{group}': {} ({code})", code.message())
            }
            Self::Subscription { error } => write!(f, "cannot encode the subscription: {error}"),
        }
    }
}

impl std::error::Error for GroupError {}

impl From<ClusterError> for GroupError {
    fn from(error: ClusterError) -> Self {
        Self::Cluster(error)
    }
}

impl From<ConsumeError> for GroupError {
    fn from(error: ConsumeError) -> Self {
        Self::Consume(error)
    }
}
