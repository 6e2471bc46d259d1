//! An offset of a group that lies beyond the end of its partition, because the log has lost records.

use client::escape::{for_shell, operands};
use protocol::types::{Offset, TopicPartition};

/// A group that would skip the next records of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BeyondEnd {
    pub group: String,
    pub partition: TopicPartition,
    pub offset: Offset,
    pub end: Offset,
}

impl BeyondEnd {
    /// The command that mends it. It names the offset, because the end may have moved on by the time it runs.
    #[must_use]
    pub fn command(&self) -> String {
        let Self { group, partition: TopicPartition { topic, partition }, end, .. } = self;
        let (topic, group) = (for_shell(topic), operands(&[group]));
        format!("milena group reset-offsets --topic={topic} -p {partition} --to-offset {end} --execute {group}")
    }
}
