//! The results of requests to other controllers, in words for people: why this node does not join its cluster, and why
//! another one does not become a voter.

use std::fmt;

use protocol::{ErrorCode, types::BrokerId};
use raft::message::Response;
use server_common::NoResponse;

use super::messages::LocalReplica;

/// The result of a request to another controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contact {
    /// It names the leader, or knows none.
    Names(Option<BrokerId>),
    /// It takes this node for the leader, but that must be another node.
    NamesThis(BrokerId),
    /// It knows a leader, but of an earlier epoch than this node has seen.
    Behind,
    /// It refuses every request, with this error.
    Refuses(ErrorCode),
    /// It does not respond.
    Silent(NoResponse),
}

impl Contact {
    /// Reads the result from a response.
    pub(super) fn of(response: &Response, here: &LocalReplica) -> Self {
        match response.error {
            error @ (ErrorCode::INCONSISTENT_CLUSTER_ID
            | ErrorCode::INVALID_VOTER_KEY
            | ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => Self::Refuses(error),
            ErrorCode::UNKNOWN_LEADER_EPOCH if response.leader.is_some() => Self::Behind,
            _ if response.leader == Some(here.node_id) => Self::NamesThis(here.node_id),
            _ => Self::Names(response.leader),
        }
    }

    /// Whether this may pass once enough voters run.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        match self {
            Self::Names(_) | Self::Behind => true,
            Self::Silent(why) => matches!(why, NoResponse::Refused | NoResponse::TimedOut | NoResponse::Disconnected),
            Self::NamesThis(_) | Self::Refuses(_) => false,
        }
    }
}

/// Continues a sentence that begins with the other controller's address.
impl fmt::Display for Contact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Names(None) => f.write_str("does not know of an active controller"),
            Self::Names(Some(leader)) => write!(f, "reports that node {leader} is the active controller"),
            Self::NamesThis(id) => write!(
                f,
                "reports this node as the active controller: another node is running with node.id={id}, or this node \
                 lost its disk"
            ),
            Self::Behind => f.write_str(
                "is in an earlier epoch than this node (if this persists, the controllers have lost their metadata: \
                 see docs/guides/data-recovery.md#lost-controller-disks)",
            ),
            Self::Refuses(ErrorCode::INCONSISTENT_CLUSTER_ID) => {
                f.write_str("belongs to another cluster, with another cluster.id")
            }
            Self::Refuses(ErrorCode::INVALID_VOTER_KEY) => f.write_str("has an unexpected node.id or directory.id"),
            Self::Refuses(error) => write!(f, "responded with {error}"),
            Self::Silent(NoResponse::Unresolved) => f.write_str("is unreachable: the host name cannot be resolved"),
            Self::Silent(NoResponse::Refused) => f.write_str("refuses connections: nothing is listening there"),
            Self::Silent(NoResponse::NoController) => f.write_str("is not a controller listener"),
            Self::Silent(why) => write!(f, "is not responding: {why}"),
        }
    }
}
