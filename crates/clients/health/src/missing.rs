//! What a snapshot could not find out.

use client::admin::AdminError;
use protocol::types::BrokerId;
use tools_common::failure::is_denied;

/// A fact that is missing from a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// `None` if any broker could have provided it.
    pub broker: Option<BrokerId>,
    pub what: Fact,
    pub error: MissingReason,
    /// Whether this user is not authorized to know it.
    pub is_denied: bool,
}

/// The parts of a snapshot that can be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fact {
    /// The broker does not respond at all.
    Everything,
    Quorum,
    Reassignments,
    /// ACLs hide topics, or may do so.
    Topics,
    TopicConfigs,
    MinInsyncReplicas,
    EndOffsets,
    BrokerConfigs,
    NodeStatus,
    LogDirs,
    FreeSpace,
    DiskReserve,
    OfflineLogs,
    LogFaults,
    Groups,
    /// A coordinator lists a group, but does not return its offsets.
    GroupOffsets,
    GroupLag,
    Transactions,
    TransactionalIds,
    LongTransactions,
}

/// Why a fact is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MissingReason {
    /// With the error of the request, for display only.
    RequestFailed(String),
    LogsUnchecked,
    DirUnmeasured {
        path: String,
    },
    OffsetsUnknown {
        partitions: usize,
    },
}

impl Missing {
    pub(crate) fn new(broker: Option<BrokerId>, what: Fact, error: MissingReason) -> Self {
        Self { broker, what, error, is_denied: false }
    }
}

/// Returns the response, or records that it is missing.
pub(crate) fn keep<T>(
    missing: &mut Vec<Missing>,
    broker: Option<BrokerId>,
    what: Fact,
    response: Result<T, AdminError>,
) -> Option<T> {
    let record = |error: AdminError| {
        let is_denied = is_denied(&error);
        missing.push(Missing { broker, what, error: MissingReason::RequestFailed(error.to_string()), is_denied });
    };
    response.map_err(record).ok()
}
