//! Why an operation on a group is refused before it changes anything.

use metadata::topic_name::CONSUMER_OFFSETS;
use protocol::{ErrorCode, types::TopicPartition};
use tools_common::Guard;

#[derive(Debug, thiserror::Error)]
pub enum GroupGuard {
    #[error("group '{group}' is a share group, so offsets can only be deleted for whole topics")]
    PartitionsOfShareGroup { group: String },
    #[error("group '{group}' has members subscribed to '{topic}'; stop them first")]
    Subscribed { group: String, topic: String },
    #[error(
        "group '{group}' has no committed offsets for '{topic}'; `milena group describe` shows every group's offsets"
    )]
    NoOffsetsInTopic { group: String, topic: String },
    #[error("group '{group}' has no committed offset for {partition}")]
    NoOffsetInPartition { group: String, partition: TopicPartition },
    #[error("group '{group}' has no committed offsets{}; specify the topics with --topic", within(*may_hide_topics))]
    NoOffsets { group: String, may_hide_topics: bool },
    #[error("the group has no committed offset for {0}, which --shift-by requires")]
    NoOffsetToShift(TopicPartition),
    #[error("group '{group}' has no committed offsets to copy{}", within(*may_hide_topics))]
    NothingToCopy { group: String, may_hide_topics: bool },
    #[error("there is no offset to copy for topic '{0}'")]
    NothingToCopyForTopic(String),
    #[error("there is no offset to copy for {0}")]
    NothingToCopyForPartition(TopicPartition),
    /// `leaderless` counts partitions of the offsets topic. If there are none, the controller is missing.
    #[error(
        "group '{group}' has no coordinator ({}), because {}; run `milena cluster describe` for next steps",
        ErrorCode::COORDINATOR_NOT_AVAILABLE,
        outage(*leaderless)
    )]
    NoCoordinator { group: String, leaderless: usize },
}

impl Guard for GroupGuard {}

fn within(may_hide_topics: bool) -> &'static str {
    if may_hide_topics { " in the topics visible to this user" } else { "" }
}

fn outage(leaderless: usize) -> String {
    match leaderless {
        0 => "the cluster has no controller".to_owned(),
        1 => format!("1 partition of {CONSUMER_OFFSETS} has no leader"),
        count => format!("{count} partitions of {CONSUMER_OFFSETS} have no leader"),
    }
}
