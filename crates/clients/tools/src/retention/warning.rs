//! What a person should know before retention becomes stricter.

use std::fmt;

use protocol::sorted::SortedSet;
use tools_common::{Fingerprint, human};

use super::{Grace, RetentionPlan, RetentionPolicy, TopicLoss};

/// How many topics, and groups of each topic, the warnings list. JSON has all of them.
const LISTED_MAX: usize = 10;

/// `is_complete` tells whether a count covers all partitions.
#[derive(Clone, Debug)]
pub enum RetentionWarning {
    Expires { topic: String, policy: RetentionPolicy, records: i64, is_complete: bool },
    LosesLastValues { topic: String },
    Compacts { topic: String, policy: RetentionPolicy, records: i64, is_complete: bool },
    Unread { group: String, records: i64 },
    MoreGroups(usize),
    MoreTopics { topics: usize, records: i64 },
    UnknownRecords(String),
    UnknownGroups(String),
    Starts(Grace),
}

impl RetentionWarning {
    /// Whether it announces a loss of records. The others add detail.
    #[must_use]
    pub fn is_loss(&self) -> bool {
        match self {
            Self::Expires { records, is_complete, .. } => *records > 0 || !is_complete,
            Self::Compacts { .. } | Self::UnknownRecords(_) => true,
            _ => false,
        }
    }
}

impl RetentionPlan {
    /// What is deleted, and who has not read it.
    #[must_use]
    pub fn losses(&self) -> Vec<RetentionWarning> {
        let (listed, others) = self.topics.split_at(self.topics.len().min(LISTED_MAX));
        let mut all = listed.iter().flat_map(TopicLoss::warnings).collect::<Vec<_>>();
        if !others.is_empty() {
            let records = others.iter().map(TopicLoss::records).sum();
            all.push(RetentionWarning::MoreTopics { topics: others.len(), records });
        }
        all.extend(self.unknown.iter().cloned().map(RetentionWarning::UnknownRecords));
        all.extend(self.unknown_groups.iter().take(LISTED_MAX).cloned().map(RetentionWarning::UnknownGroups));
        all
    }

    /// The losses after a config change, and when they start.
    #[must_use]
    pub fn warnings(&self) -> Vec<RetentionWarning> {
        let start = self.may_lose_records().then_some(RetentionWarning::Starts(self.grace));
        self.losses().into_iter().chain(start).collect()
    }

    /// The stricter limits, and the topics that lose records. The counts change with every write.
    pub(crate) fn fingerprint(&self) -> Fingerprint {
        let limits = self.topics.iter().map(|loss| loss.policy);
        let limits =
            limits.map(|it| (it.ms, it.bytes, it.compaction_lag_ms, it.tombstone_ms)).collect::<SortedSet<_>>();
        let losing = self
            .topics
            .iter()
            .filter(|loss| loss.records() > 0 || loss.loses_last_values())
            .map(|loss| &loss.topic.name);
        Fingerprint::of(&(limits, losing.collect::<SortedSet<_>>(), self.may_lose_records()))
    }
}

impl TopicLoss {
    fn warnings(&self) -> Vec<RetentionWarning> {
        let (topic, policy, is_complete) = (|| self.topic.name.clone(), self.policy, self.is_complete);
        let mut all = Vec::new();
        if policy.ms.or(policy.bytes).is_some() {
            all.push(RetentionWarning::Expires { topic: topic(), policy, records: self.expired, is_complete });
        }
        if self.loses_last_values() {
            all.push(RetentionWarning::LosesLastValues { topic: topic() });
        }
        if self.compactable > 0 {
            all.push(RetentionWarning::Compacts { topic: topic(), policy, records: self.compactable, is_complete });
        }
        let listed = self.unread.iter().take(LISTED_MAX).cloned();
        all.extend(listed.map(|(group, records)| RetentionWarning::Unread { group, records }));
        if let more @ 1.. = self.unread.len().saturating_sub(LISTED_MAX) {
            all.push(RetentionWarning::MoreGroups(more));
        }
        all
    }
}

impl fmt::Display for RetentionWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scope = |is_complete: &bool| if *is_complete { "" } else { ", in the partitions that could be checked" };
        let counted = |records: &i64| human::counted(*records, "record");
        match self {
            Self::Expires { topic, policy, records, is_complete } => {
                let size = policy.bytes.map(|bytes| format!("retention.bytes={bytes} ({})", human::size(bytes)));
                let bound = if size.is_some() { "up to about" } else { "up to" };
                let limits = policy.ms.map(age_limit).into_iter().chain(size).collect::<Vec<_>>().join(" with ");
                match (records, is_complete) {
                    (1.., _) => {
                        write!(f, "{limits} deletes {bound} {} from {topic}{}.", counted(records), scope(is_complete))
                    }
                    (_, true) => write!(f, "{limits} deletes no records from {topic} yet."),
                    (_, false) => write!(f, "{limits} may delete records from {topic}."),
                }
            }
            Self::LosesLastValues { topic } => write!(
                f,
                "Retention deletes all old records from the compacted topic {topic}, including a key's latest value. \
                 To keep them, set retention.ms=-1 and retention.bytes=-1 on the topic."
            ),
            Self::Compacts { topic, policy, records, is_complete } => {
                let what = if policy.compacts() {
                    "overwritten values, tombstones and records without a key"
                } else {
                    "tombstones"
                };
                write!(f, "compaction deletes {what} among {} in {topic}{}.", counted(records), scope(is_complete))
            }
            Self::Unread { group, records } => {
                write!(f, "Group {group} has not consumed {} of these records.", human::count(*records))
            }
            Self::MoreGroups(more) => write!(f, "This also affects {}.", human::counted(*more as i64, "other group")),
            Self::MoreTopics { topics, records } => write!(
                f,
                "The change also affects {}, with up to {}; --dry-run --output json lists them all.",
                human::counted(*topics as i64, "other topic"),
                counted(records)
            ),
            Self::UnknownRecords(why) => write!(f, "an unknown number of records may be deleted: {why}"),
            Self::UnknownGroups(why) => write!(f, "The list of affected groups may be incomplete: {why}."),
            Self::Starts(Grace::Millis(ms)) => write!(
                f,
                "Deletion starts {} after the change. Revert the change before then to keep the records.",
                human::duration(*ms)
            ),
            Self::Starts(Grace::Skipped) => {
                f.write_str("A broker's disk is nearly full, so deletion may start within seconds.")
            }
            Self::Starts(Grace::Unsupported) => {
                f.write_str("Not all brokers have a grace period, so deletion may start within seconds.")
            }
            Self::Starts(Grace::Unknown) => {
                f.write_str("Cannot read all brokers' grace periods, so deletion may start within seconds.")
            }
        }
    }
}

/// `retention.ms` with its value in a unit that makes a mistake obvious.
#[must_use]
pub fn age_limit(ms: i64) -> String {
    format!("retention.ms={ms} ({})", human::duration(ms.unsigned_abs()))
}
