//! Why a request to a consumer group is refused.

use std::sync::Arc;

use protocol::ErrorCode;

use crate::pattern::PatternError;

/// See the [module](self). Its text goes to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(in crate::group) enum ConsumerError {
    /// The request contradicts itself, or lacks something.
    #[error("{0}")]
    Invalid(&'static str),
    /// There is no such group, or it cannot become a consumer group for this reason.
    #[error("{0}")]
    NoSuchGroup(&'static str),
    /// The group has no such member.
    #[error("the group has no such member")]
    UnknownMember,
    /// The member is in another epoch. It has to give up everything and join again.
    #[error("the member has epoch {epoch}; it must abandon all its partitions and rejoin")]
    Fenced {
        /// The epoch that the coordinator knows.
        epoch: i32,
    },
    /// Another member has the instance id and has not left.
    #[error("the instance ID is still in use by member {by}")]
    Unreleased {
        /// That member.
        by: Arc<str>,
    },
    /// Another member has taken over the instance id.
    #[error("member {by} took over the instance ID")]
    FencedInstance {
        /// That member.
        by: Arc<str>,
    },
    /// The group has reached the maximum number of members.
    #[error("the group has reached its maximum size")]
    Full,
    /// The broker does not offer this assignor.
    #[error("the broker does not support this assignor: see group.consumer.assignors")]
    Assignor,
    /// The pattern cannot be read.
    #[error("SubscribedTopicRegex `{expression}` is not a valid regular expression: {error}.")]
    Pattern {
        /// The pattern.
        expression: Arc<str>,
        /// What is wrong with it.
        error: PatternError,
    },
    /// A member of the classic protocol does not fit into the group.
    #[error("the group does not support the member's protocols")]
    Inconsistent,
    /// The generation is not the member's epoch.
    #[error("the generation does not match the member epoch")]
    Generation,
    /// A member of the classic protocol has to join again.
    #[error("the member must rejoin")]
    Rebalancing,
}

impl ConsumerError {
    pub(in crate::group) const fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) => ErrorCode::INVALID_REQUEST,
            Self::NoSuchGroup(_) => ErrorCode::GROUP_ID_NOT_FOUND,
            Self::UnknownMember => ErrorCode::UNKNOWN_MEMBER_ID,
            Self::Fenced { .. } => ErrorCode::FENCED_MEMBER_EPOCH,
            Self::Unreleased { .. } => ErrorCode::UNRELEASED_INSTANCE_ID,
            Self::FencedInstance { .. } => ErrorCode::FENCED_INSTANCE_ID,
            Self::Full => ErrorCode::GROUP_MAX_SIZE_REACHED,
            Self::Assignor => ErrorCode::UNSUPPORTED_ASSIGNOR,
            Self::Pattern { .. } => ErrorCode::INVALID_REGULAR_EXPRESSION,
            Self::Inconsistent => ErrorCode::INCONSISTENT_GROUP_PROTOCOL,
            Self::Generation => ErrorCode::ILLEGAL_GENERATION,
            Self::Rebalancing => ErrorCode::REBALANCE_IN_PROGRESS,
        }
    }
}
