//! Administration of topics, configs, groups, offsets and the cluster itself.
//!
//! Every method sends one request to the node that can answer it (the controller, a coordinator or a leader), and
//! repeats it while the answer is "not yet". If a response covers several things, it has a separate result for each.

use protocol::{ErrorCode, types::Str};

use crate::cluster::{Cluster, ClusterError, owned};

mod again;
mod cluster;
mod configs;
mod delete_offsets;
mod describe_group;
mod elections;
mod features;
mod group_offsets;
mod groups;
mod offsets;
mod quotas;
mod reassignments;
mod security;
mod share_groups;
mod status;
mod tokens;
mod topics;
mod transactions;
mod voters;

pub use cluster::{ClusterDescription, ClusterNode, LogDir, Quorum, QuorumReplica, ReplicaSize};
pub use configs::{ConfigChange, ConfigEntry, ConfigOp, ConfigResource, ConfigSource, ResourceType};
pub use describe_group::{GroupDescription, GroupMember, assigned, describe_groups};
pub use elections::ElectionType;
pub use group_offsets::{CommitTracking, GroupOffsets, GroupPosition, ShareCompletion, fetch_group_offsets};
pub use groups::{CommittedOffset, GroupListing, NAMES_MAX};
pub(crate) use groups::{Stability, committed_offsets, offsets_to_commit};
pub use offsets::{ListedOffset, OffsetSpec, list_offsets};
pub use protocol::group_status::Rebalance;
pub use quotas::EntityQuotas;
pub use reassignments::Reassignment;
pub use security::{AclEntry, ScramChange, ScramUser, is_disabled};
pub use tokens::DelegationToken;
pub use topics::{CreatedTopic, NewTopic};
pub use transactions::{OpenTransaction, TransactionDescription, TransactionListing};
pub use voters::Endpoint;

/// How long the controller may take for a change, in milliseconds.
const CHANGE_TIMEOUT_MS: i32 = 30_000;

/// A broker has refused a part of a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} ({code})", describe_refusal(*.code, .message))]
pub struct Refusal {
    /// The error code.
    pub code: ErrorCode,
    /// The broker's message; may be empty.
    pub message: String,
}

impl Refusal {
    /// `Ok` if there is no error.
    fn check(code: ErrorCode, message: Option<&Str<'_>>) -> Result<(), Self> {
        match code {
            ErrorCode::NONE => Ok(()),
            code => Err(Self { code, message: message.map(owned).unwrap_or_default() }),
        }
    }
}

fn describe_refusal(code: ErrorCode, message: &str) -> &str {
    match (code, message.trim_end_matches('.')) {
        // The brokers' own messages repeat the name, or describe the server.
        (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, _) => "the topic or partition does not exist",
        (ErrorCode::TOPIC_ALREADY_EXISTS, _) => "the topic already exists",
        (_, "") => code.message(),
        (_, message) => message,
    }
}

/// Why a request failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AdminError {
    /// The cluster or broker could not be reached.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The broker refused the whole request.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// Sends administrative requests to a cluster.
#[derive(Clone, Debug)]
pub struct Admin {
    cluster: Cluster,
}

impl Admin {
    /// An `Admin` for this cluster.
    #[must_use]
    pub fn new(cluster: Cluster) -> Self {
        Self { cluster }
    }

    /// The cluster.
    #[must_use]
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }
}
