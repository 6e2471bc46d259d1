//! Runs the group, transaction and share coordinators of a broker, each on a partition of an internal topic.
//!
//! The pure `coordinator` crate makes the decisions. This crate appends their records, and responds once those are
//! committed.
//!
//! | Module | Owns | In Kafka |
//! |---|---|---|
//! | `runtime`, `shard`, `loading` | The coordinators of one kind, and the log of each | `CoordinatorRuntime` |
//! | `group_coordinator`, `group_metadata` | Requests to group coordinators | `GroupCoordinatorService` |
//! | `transaction_coordinator` | Requests to transaction coordinators | `TransactionCoordinator` |
//! | `transaction_markers` | Sending markers to partition leaders | `TransactionMarkerChannelManager` |
//! | `transaction_verification` | Checks before a transaction's first batch | `AddPartitionsToTxnManager` |
//! | `hanging_transactions` | Finding transactions that no coordinator knows | |
//! | `share_coordinator` | The stored state of share groups | `ShareCoordinatorService` |
//! | `share_partitions` | Acquired records, at partition leaders | `SharePartitionManager` |

use ::metadata::config::{BrokerLayers, ServerConfig};
use protocol::records::{Compression, CompressionType};

mod event_log;
mod gather;
mod group_coordinator;
mod group_metadata;
mod hanging_transactions;
mod loading;
mod runtime;
mod shard;
mod share_coordinator;
mod share_partitions;
mod transaction_coordinator;
mod transaction_markers;
mod transaction_verification;

pub use gather::{Gather, all};
pub use group_coordinator::{GroupClient, GroupCoordinatorService, group_config};
pub use hanging_transactions::HangingTransactions;
pub use runtime::{CoordinatorKind, CoordinatorRuntime, WorkerNotifiers};
pub use share_coordinator::share_config;
pub use share_partitions::{
    AcknowledgeResult, SharePartitionManager, config::ShareGroupConfig, persister::PersisterContext,
    share_partition::AcquireResult,
};
pub use transaction_coordinator::{TransactionCoordinatorService, transaction_config};
pub use transaction_verification::{
    MemoryReservation, TransactionVerifier, VERIFICATION_TIMEOUT_MS, VerificationRequest, VerificationResults,
};

/// The compression with which a coordinator writes.
pub fn compression_config(config: &ServerConfig, name: &str) -> Compression {
    let codec = u8::try_from(static_config(config, name)).ok().and_then(CompressionType::from_id);
    Compression::of(codec.unwrap_or_default())
}

/// A numeric config that can be set only in the file.
pub fn static_config(config: &ServerConfig, name: &str) -> usize {
    usize::try_from(BrokerLayers::of_file(&config.file).int(name)).unwrap_or(0)
}
