//! Why a request to a streams group is refused.

use std::sync::Arc;

use protocol::ErrorCode;

/// See the [module](self). Its text goes to the client. Where Kafka's tests compare texts, they are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(in crate::group) enum StreamsError {
    /// The request contradicts itself, or lacks something.
    #[error("{0}")]
    Invalid(String),
    /// The application cannot run with this topology.
    #[error("{0}")]
    Topology(String),
    /// There is no such group, or it is of another type.
    #[error("{0}")]
    NoSuchGroup(String),
    /// The group has no such member.
    #[error("Member {member} is not a member of group {group}.")]
    UnknownMember { group: Arc<str>, member: Arc<str> },
    /// The member is in another epoch. It has to give up everything and join again.
    #[error(
        "The streams group member has a {} member epoch ({received}) than the one known by the group coordinator \
         ({known}). The member must abandon all its partitions and rejoin.",
        if .received > .known { "greater" } else { "smaller" }
    )]
    Fenced { received: i32, known: i32 },
    /// Another member has the instance ID and has not left.
    #[error("the instance ID is still in use by member {by}")]
    Unreleased { by: Arc<str> },
    /// Another member has taken over the instance ID.
    #[error("member {by} took over the instance ID")]
    FencedInstance { by: Arc<str> },
    /// It is unknown what the member waits for, so it has to join again.
    #[error("the member's state is unknown; it must abandon all its tasks and rejoin")]
    UnknownState,
    /// The group has reached the maximum number of members.
    #[error("the group has reached its maximum size: see group.streams.max.size")]
    Full,
}

impl StreamsError {
    pub(in crate::group) const fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) => ErrorCode::INVALID_REQUEST,
            Self::Topology(_) => ErrorCode::STREAMS_INVALID_TOPOLOGY,
            Self::NoSuchGroup(_) => ErrorCode::GROUP_ID_NOT_FOUND,
            Self::UnknownMember { .. } => ErrorCode::UNKNOWN_MEMBER_ID,
            Self::Fenced { .. } | Self::UnknownState => ErrorCode::FENCED_MEMBER_EPOCH,
            Self::Unreleased { .. } => ErrorCode::UNRELEASED_INSTANCE_ID,
            Self::FencedInstance { .. } => ErrorCode::FENCED_INSTANCE_ID,
            Self::Full => ErrorCode::GROUP_MAX_SIZE_REACHED,
        }
    }
}
