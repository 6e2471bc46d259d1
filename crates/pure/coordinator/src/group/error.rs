//! Why a request of a member or about a group is refused.

use std::sync::Arc;

use protocol::ErrorCode;

/// Why a request is refused. [`GroupError::code`] is the error code for the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum GroupError {
    /// The group id is empty, but the request needs a group with members.
    EmptyGroupId,
    /// There is no such group.
    NoSuchGroup,
    /// The group has no such member.
    UnknownMember,
    /// The instance id now belongs to another member.
    Fenced {
        /// That member.
        by: Arc<str>,
    },
    /// The request is for another generation.
    IllegalGeneration {
        /// The current generation.
        current: i32,
    },
    /// The member of a consumer group is in another epoch.
    StaleEpoch,
    /// The group is rebalancing.
    Rebalancing,
    /// The client has no protocol, none that all members share, or another protocol type.
    InconsistentProtocol,
    /// The session timeout is outside the allowed range.
    SessionTimeout,
    /// A string is too long to be stored.
    TooLong,
    /// The group has reached the maximum number of members.
    Full,
    /// The group has members.
    NotEmpty,
    /// The offset's metadata is longer than allowed.
    MetadataTooLarge,
    /// This, or this version of it, is not for this type of group.
    OtherType,
}

impl GroupError {
    pub(super) const fn code(&self) -> ErrorCode {
        match self {
            Self::EmptyGroupId => ErrorCode::INVALID_GROUP_ID,
            Self::NoSuchGroup => ErrorCode::GROUP_ID_NOT_FOUND,
            Self::UnknownMember => ErrorCode::UNKNOWN_MEMBER_ID,
            Self::Fenced { .. } => ErrorCode::FENCED_INSTANCE_ID,
            Self::IllegalGeneration { .. } => ErrorCode::ILLEGAL_GENERATION,
            Self::StaleEpoch => ErrorCode::STALE_MEMBER_EPOCH,
            Self::Rebalancing => ErrorCode::REBALANCE_IN_PROGRESS,
            Self::InconsistentProtocol => ErrorCode::INCONSISTENT_GROUP_PROTOCOL,
            Self::SessionTimeout => ErrorCode::INVALID_SESSION_TIMEOUT,
            Self::TooLong => ErrorCode::INVALID_REQUEST,
            Self::Full => ErrorCode::GROUP_MAX_SIZE_REACHED,
            Self::NotEmpty => ErrorCode::NON_EMPTY_GROUP,
            Self::MetadataTooLarge => ErrorCode::OFFSET_METADATA_TOO_LARGE,
            Self::OtherType => ErrorCode::UNSUPPORTED_VERSION,
        }
    }
}
