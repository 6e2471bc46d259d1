//! Why a change to a topic is refused before it is sent.

use health::DiscardObstacle;
use protocol::{
    status::Bounded,
    types::{BrokerId, Offset},
};
use tools_common::{Guard, human};

/// A message that does not name the topic follows its name.
#[derive(Debug, thiserror::Error)]
pub enum TopicGuard {
    #[error("topic '{0}' does not exist")]
    UnknownTopic(String),
    #[error("topic '{topic}' has no partition {partition}")]
    UnknownPartition { topic: String, partition: i32 },
    #[error("the topic is in use: changing its partition count could lose the {state} of {users}")]
    RepartitionsCoordinator { state: &'static str, users: String },
    #[error("records cannot be deleted from an internal topic")]
    TrimsInternalTopic,
    #[error(
        "cleanup.policy is compact. To trim the topic, set retention.ms=-1, retention.bytes=-1 and \
         cleanup.policy=compact,delete together; if you change only the policy, retention deletes all old records. \
         Trimming can also delete a key's latest value"
    )]
    TrimsCompactedTopic,
    #[error(
        "there is no leader for partition {}; to trim only the other partitions, run `milena topic trim` with \
         --partition",
        human::ranges(.0)
    )]
    Leaderless(Vec<i32>),
    #[error(
        "the leader of partition {0} found no records at or after that time, but some may exist; use --before-offset \
         or --all"
    )]
    UnreliableTimeLookup(i32),
    #[error("partition {partition} ends at offset {end}; --all deletes all records")]
    OffsetBeyondEnd { partition: i32, end: Offset },
    #[error(
        "no controller is responding, so no election is possible and leader metadata may be stale; run `milena \
         cluster describe` for next steps"
    )]
    NoController,
    #[error(
        "ACLs may hide topics that require an election; specify the topics, or request permission to \
         describe the cluster and all topics"
    )]
    HiddenTopics,
    /// `others` are the partitions whose lost offsets could be discarded.
    #[error("no offsets of partition {partition} can be discarded: {obstacle}{}", select_others(.others))]
    NotLost { partition: i32, obstacle: DiscardObstacle, others: Vec<i32> },
    #[error(
        "broker {broker} still reports lost offsets in partition {partition}; run `milena cluster describe` for details"
    )]
    NotDiscarded { broker: BrokerId, partition: i32 },
    #[error(
        "discarding the lost offsets of partition {partition} could expose aborted records, because the outcome of \
         some transactions is unknown (first offsets: {}). Restore a backup, or use `milena topic trim` to delete \
         everything up to the end of the lost offsets if the cleanup policy allows it. With --force, each of these \
         transactions gets the outcome of its producer's next one",
        list_offsets(.first_offsets)
    )]
    AmbiguousTransactions { partition: i32, first_offsets: Bounded<i64> },
    #[error("the brokers have more lost offsets than they could list; run the command again")]
    MoreLostOffsets,
}

impl Guard for TopicGuard {}

fn list_offsets(offsets: &Bounded<i64>) -> String {
    let more = (offsets.omitted > 0).then(|| format!("{} more", offsets.omitted));
    human::list(offsets.items.iter().map(ToString::to_string).chain(more))
}

fn select_others(others: &[i32]) -> String {
    match others {
        [] => String::new(),
        _ => format!(". To discard the lost offsets of other partitions, add --partition {}", human::list(others)),
    }
}
