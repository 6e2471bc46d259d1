//! What `milena consume` does: which topics it reads, from where to where, and how it prints their records.

use std::time::Duration;

use client::{
    Consumer,
    cluster::ClusterError,
    consumer::{ConsumeError, ConsumedRecord, Rewound},
};
use protocol::types::TopicPartition;
use tools_common::{Usage, human};

use crate::{offsets::PartitionOffsets, topic::NoMatch};

mod csv;
mod decoding;
mod format;
mod last;
mod printer;
mod reader;
mod span;
mod topics;

pub use format::Format;
pub use printer::Printer;
pub use reader::{Reader, Selection};
pub use span::{End, Span, Start};
pub use topics::Topics;

/// How long one poll may take. This also limits how soon a rebalance is noticed.
pub const POLL: Duration = Duration::from_millis(500);

/// How often a reader that follows a pattern looks for new topics.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);

/// How many partitions an error names.
const NAMED_MAX: usize = 10;

/// Why not all records were read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("{0}")]
    Usage(#[source] Usage),
    #[error("{0}")]
    NoMatch(NoMatch),
    #[error("{0}")]
    Consume(#[from] ConsumeError),
    #[error("{0}")]
    Schema(#[source] tools_common::schemas::SchemaError),
    /// These partitions cannot be read. All others were.
    #[error("the output is missing records from {}", first_named(.partitions))]
    Unavailable {
        partitions: Vec<TopicPartition>,
        /// The error of the first.
        #[source]
        cause: ConsumeError,
    },
}

fn first_named(partitions: &[TopicPartition]) -> String {
    let named = partitions.iter().take(NAMED_MAX).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match partitions.len().saturating_sub(NAMED_MAX) {
        0 => named,
        more => format!("{named} and {}", human::counted(more as i64, "other partition")),
    }
}

impl From<ClusterError> for ReadError {
    fn from(error: ClusterError) -> Self {
        Self::Consume(error.into())
    }
}

/// The warning about a topic that has been replaced while it was read.
#[must_use]
pub fn recreated(topic: &str) -> String {
    format!("{}; resuming at the first record", ConsumeError::Recreated { topic: topic.to_owned() })
}

/// Whether a consumer has reached `ends` in all its partitions. If it `follows` them, it needs them beyond their ends.
///
/// # Errors
/// Only partitions are left that have been unavailable for too long.
pub fn has_reached(consumer: &Consumer, ends: &PartitionOffsets, follows: bool) -> Result<bool, ReadError> {
    let (mut partitions, mut cause) = (Vec::new(), None);
    for (partition, at) in consumer.positions() {
        let is_at_end = ends.get(partition).is_some_and(|end| at >= end);
        match consumer.unavailable(partition) {
            Some(error) if follows || !is_at_end => {
                partitions.push(partition.clone());
                cause = cause.or(Some(error));
            }
            _ if is_at_end => {}
            _ => return Ok(false),
        }
    }
    cause.map_or(Ok(true), |cause| Err(ReadError::Unavailable { partitions, cause: cause.clone() }))
}

/// The warning that a log has lost records which `reader` had read.
#[must_use]
pub fn rewound(reader: &str, Rewound { partition, from, to, is_exact }: &Rewound) -> String {
    let place = match is_exact {
        true => "where the log diverges according to its leader epochs",
        false => "but the divergence point is unknown, so records may be skipped or read twice",
    };
    format!("{partition} lost records that {reader} had read; rewinding from offset {from} to {to}, {place}")
}

/// The records of each partition, as a poll returns them.
pub fn by_partition(records: &[ConsumedRecord]) -> Vec<(TopicPartition, &[ConsumedRecord])> {
    let runs = records.chunk_by(|a, b| a.partition == b.partition && a.topic == b.topic);
    runs.map(|run| (TopicPartition::new(&*run[0].topic, run[0].partition), run)).collect()
}
