//! A described group, as commands and the console display it.

use client::admin::{GroupDescription, GroupMember, GroupPosition};
use health::{
    Total,
    beyond_end::BeyondEnd,
    group_progress::{Activity, Progress},
};
use protocol::{
    status::DeadLetterFaultKind,
    types::{Offset, Timestamp, TopicPartition},
};
use serde_json::{Value, json};
use tools_common::{List, ToJson, human};

use crate::transaction::BlockingTransaction;

/// The most partitions that a remark lists.
const LISTED_MAX: usize = 10;

/// A group, and how far it has read.
#[derive(Debug)]
pub struct GroupReport {
    pub group: GroupDescription,
    pub activity: Activity,
    /// The time of the last commit or acknowledgement, if the coordinator reports it.
    pub last_commit: Option<Timestamp>,
    /// For each partition of the topics that it has read, or that a member is to read.
    pub partitions: Vec<PartitionReport>,
    /// The open transactions in these partitions. Members that read only committed records get no further.
    pub transactions: Vec<BlockingTransaction>,
    /// Whether ACLs may hide topics. Coordinators leave out the offsets in those.
    pub may_hide_topics: bool,
    /// `None` if the group has no dead-letter topic, or if this user may not read its configs.
    pub dead_letters: Option<DeadLetterTopic>,
}

/// Where a share group writes the records that it gives up.
#[derive(Debug)]
pub struct DeadLetterTopic {
    pub name: String,
    /// Why the group cannot write to it, if a broker reports that.
    pub fault: Option<DeadLetterFaultKind>,
}

/// One partition of a [`GroupReport`].
#[derive(Debug)]
pub struct PartitionReport {
    pub partition: TopicPartition,
    pub progress: Progress,
    /// How long ago the first unprocessed record was written, if there is one.
    pub age_ms: Option<i64>,
    pub(super) position: Option<GroupPosition>,
    /// Where the loss began, if the offset is beyond the end.
    pub(super) diverged: Option<Offset>,
}

impl GroupReport {
    fn progress(&self) -> impl Iterator<Item = &Progress> {
        self.partitions.iter().map(|one| &one.progress)
    }

    /// The total lag; `None` if the group has no partitions.
    #[must_use]
    pub fn lag(&self) -> Option<Total> {
        Total::of(self.progress().map(Progress::lag_in_total))
    }

    /// The age of the oldest unprocessed record in milliseconds, among the partitions that could be read.
    #[must_use]
    pub fn age_ms(&self) -> Option<Total> {
        let known = self.partitions.iter().filter_map(|one| one.age_ms).max()?;
        let is_whole = self.partitions.iter().all(|one| one.age_ms.is_some() || one.progress.lag_in_total() == Some(0));
        Some(Total { known, is_whole })
    }

    /// What the lag does not show, in sentences.
    #[must_use]
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if self.activity == Activity::Standalone {
            remarks.push("Active: a consumer uses assign() and commits without joining the group.".to_owned());
        }
        if let count @ 1.. = self.progress().filter(|one| one.only_markers).count() {
            let partitions = human::counted(count as i64, "partition");
            remarks.push(format!("Only transaction markers remain in {partitions}."));
        }
        remarks.extend(self.remark_on_dead_letters());
        remarks.extend(self.remark_on_dropped());
        let new = self.progress().filter(|one| one.committed.is_none() && one.uncommitted != Some(0));
        let held = new.map(|one| one.uncommitted).collect::<Vec<_>>();
        if let Some(total) = Total::of(held.iter().copied()) {
            let (partitions, hold) = (held.len() as i64, if held.len() == 1 { "contains" } else { "contain" });
            let records = total.show(|sum| human::counted(sum, "record"));
            let which = records.map(|records| format!(", which {hold} {records}")).unwrap_or_default();
            remarks.push(format!(
                "The group has no committed offsets for {}{which}.",
                human::counted(partitions, "partition")
            ));
        }
        let deleted = self.progress().filter(|one| one.committed.is_some()).map(|one| one.deleted);
        if let Some(total) = Total::of(deleted).filter(|total| total.known > 0) {
            let at_least = if total.is_whole { "" } else { "At least " };
            let (were, them) = if total.known == 1 { ("was", "it") } else { ("were", "them") };
            let records = human::counted(total.known, "record");
            remarks.push(format!("{at_least}{records} {were} deleted before the group consumed {them}."));
        }
        for one in &self.partitions {
            let offsets = one.progress.committed.zip(one.progress.log.end);
            let Some((offset, end)) = offsets.filter(|_| one.progress.beyond_end > Some(0)) else { continue };
            let partition = one.partition.clone();
            remarks.push(format!(
                "Committed offset {offset} is beyond the end of {partition}, so the group may skip new records."
            ));
            let ahead = BeyondEnd { group: self.group.id.clone(), partition, offset, end, diverged: one.diverged };
            remarks.push(format!("Stop the consumers and run `{}`: {}.", ahead.command(), ahead.effect()));
        }
        remarks
    }

    /// Whether `transactions` may lack some, because the leader of a partition does not answer.
    #[must_use]
    pub fn may_lack_transactions(&self) -> bool {
        self.progress().any(|one| one.log.end.is_none())
    }

    /// The members that read a partition. In a share group, there may be several.
    pub fn readers(&self, partition: &TopicPartition) -> impl Iterator<Item = &GroupMember> {
        self.group.members.iter().filter(|member| member.assignment.contains(partition))
    }

    fn remark_on_dead_letters(&self) -> Option<String> {
        let DeadLetterTopic { name, fault } = self.dead_letters.as_ref()?;
        Some(match fault {
            None => format!("Failed records go to the dead-letter topic {name}."),
            Some(fault @ (DeadLetterFaultKind::Stalled { .. } | DeadLetterFaultKind::Denied)) => {
                format!("Failed records are waiting for the dead-letter topic {name}, because {fault}.")
            }
            Some(fault) => {
                format!("Failed records are dropped: the dead-letter topic {name} is unusable, because {fault}.")
            }
        })
    }

    fn remark_on_dropped(&self) -> Option<String> {
        let affected = || self.partitions.iter().filter(|one| one.progress.dropped > Some(0));
        let records = affected().filter_map(|one| one.progress.dropped).reduce(i64::saturating_add)?;
        let names = affected().take(LISTED_MAX).map(|one| one.partition.to_string()).collect::<Vec<_>>().join(", ");
        let more = if affected().count() > LISTED_MAX { " and other partitions" } else { "" };
        let what = if self.dead_letters.is_some() { "got no dead letter" } else { "reached the delivery limit" };
        Some(format!("{} {what} in {names}{more}.", human::counted(records, "record")))
    }
}

impl GroupReport {
    #[must_use]
    pub fn list(reports: Vec<Self>) -> List<Self> {
        List::new("groups", reports)
    }
}

impl ToJson for GroupReport {
    fn to_json(&self) -> Value {
        let Self { group, activity, last_commit, partitions, transactions, may_hide_topics, dead_letters } = self;
        let members = group.members.iter().map(|member| {
            json!({
                "member_id": member.id,
                "instance_id": member.instance_id,
                "client_id": member.client_id,
                "host": member.host,
                "assignment": member.assignment.iter().map(ToJson::to_json).collect::<Value>(),
            })
        });
        let rebalances = group.rebalances.iter().map(
            |one| json!({ "epoch": one.epoch, "began_ms": one.began.0, "took_ms": one.took_ms, "cause": one.reason() }),
        );
        let offsets = partitions.iter().map(|one| {
            let progress = &one.progress;
            json!({
                "topic": one.partition.topic,
                "partition": one.partition.partition,
                "committed_offset": progress.committed.map(|offset| offset.0),
                "next_offset": progress.next.map(|offset| offset.0),
                "start_offset": progress.log.start.map(|start| start.0),
                "end_offset": progress.log.end.map(|end| end.0),
                "lag": progress.lag,
                "only_markers_remain": progress.only_markers,
                "deleted_unread": progress.deleted,
                "dropped_records": progress.dropped,
                "beyond_end": progress.beyond_end,
                "lag_ms": if progress.lag == Some(0) { Some(0) } else { one.age_ms },
                "last_commit_ms": progress.committed_at.map(|at| at.0),
                "metadata": one.position.as_ref().map(|position| &position.metadata),
                "member_id": self.readers(&one.partition).next().map(|member| &member.id),
            })
        });
        let is_known = !transactions.is_empty() || !self.may_lack_transactions();
        json!({
            "group": group.id,
            "state": group.state,
            "activity": activity.key(),
            "last_commit_ms": last_commit.map(|at| at.0),
            "protocol_type": group.protocol_type,
            "assignor": group.protocol,
            "members": members.collect::<Value>(),
            "rebalances": rebalances.collect::<Value>(),
            "offsets": offsets.collect::<Value>(),
            "open_transactions": is_known.then(|| transactions.to_json()),
            "dead_letter_topic": dead_letters.as_ref().map(|topic| &topic.name),
            "dead_letter_fault": dead_letters.as_ref().and_then(|topic| topic.fault.as_ref()).map(ToString::to_string),
            "topics_may_be_hidden": may_hide_topics,
            "may_be_incomplete": *may_hide_topics || self.may_lack_transactions(),
        })
    }
}
