//! Logs on disk, in Apache Kafka's format, byte for byte: Kafka's tools can read our directories, and each broker can
//! start on the other's.
//!
//! - [`disk`]: the disk as a trait, the real one, and one for tests that fails on purpose.
//! - [`blocking`]: tells the driver which threads are waiting for a disk.
//! - [`log_dir`]: a log directory, its owner, and its partitions (Kafka `LogManager`).
//! - [`log`]: the log of one partition (Kafka `UnifiedLog`).
//! - [`producer_state`], [`epochs`]: the producers and leader epochs of a log.
//! - [`compaction`]: keeps only the newest record of each key.
//! - [`index`], [`checkpoint`], [`manifest`]: the files beside the log.
//!
//! This crate is synchronous and has no threads, so the caller decides what waits for the disk. The time is always an
//! argument, and nothing is random.

mod active_index;
pub mod blocking;
mod cache;
pub mod checkpoint;
pub mod checksummed;
pub mod compaction;
pub mod config;
pub mod disk;
pub mod epochs;
pub mod files;
pub mod index;
mod journal;
pub mod log;
pub mod log_dir;
pub mod manifest;
mod names;
mod platform;
pub mod producer_state;
mod remote_segment;
mod scan;
mod segment;
mod segment_list;
mod shared;
pub mod space;
pub mod txn_index;

use protocol::types::Uuid;

pub use checkpoint::Checkpoint;
pub use compaction::{CleanError, CleanJob, CleanLimits, Cleanable, Cleaned};
pub use config::{LocalRetention, LogConfig};
pub use disk::{Disk, DiskError, FileRange, OsDisk};
pub use log::{
    AppendError, Appended, ColdLookup, CopyEnd, CopyError, CopyStep, Damage, DeletedDir, FutureLog, Installed,
    ListUpdate, Log, LogRead, LostEnd, NextRepair, Obstacle, OpenError, OpenTransaction, OpenWarning, OutdatedLog,
    ReadError, Reindex, Repair, RetentionReason, RetiredSegments, Scrub, ScrubCursor, SealedSegment, SegmentInfo,
    SmallSync, StoppedLog, Switch, SwitchError, SyncJob, SyncScope, TRUNCATION_REMNANT_BYTES, TimestampOffset,
    TransactionReport, TransactionScan, TruncateError, UncommittedTransaction, WalkError, walk,
};
pub use log_dir::{
    Assigned, Holding, LogDir, LogDirError, LogDirLimits, MetaProperties, SettledMoves, UnfinishedMove, settle_moves,
};
pub use producer_state::{AppendOrigin, VerificationGuard};
pub use remote_segment::{
    Corruption, Listing, Reference, RemoteSegment, RemoteSegmentError, Verification, VerifyCursor,
};
pub use scan::Flaw;
pub use space::{SpaceLevel, SpaceStatus};

/// The file in a partition's directory that contains the topic id.
pub const PARTITION_METADATA: &str = "partition.metadata";

/// The text of [`PARTITION_METADATA`].
#[must_use]
pub fn partition_metadata(topic_id: Uuid) -> Vec<u8> {
    format!("version: 0\ntopic_id: {topic_id}").into_bytes()
}

/// Parses the topic id from the text of [`PARTITION_METADATA`].
#[must_use]
pub fn parse_partition_metadata(bytes: &[u8]) -> Option<Uuid> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (version, topic_id) = text.trim_end().split_once('\n')?;
    if version != "version: 0" {
        return None;
    }
    topic_id.strip_prefix("topic_id: ")?.parse().ok()
}
