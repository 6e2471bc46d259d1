//! Deletes the first records of partitions, as Kafka's `DeleteRecordsCommand` does.
//!
//! A plan has an offset for each partition, so records that arrive after it was made stay. It counts offsets, and some
//! of them may be the markers of transactions, or gaps that compaction has left. So its numbers are upper bounds.

use std::convert::Infallible;

use client::{
    Admin,
    admin::{AdminError, OffsetSpec, list_offsets},
    cluster::Topic,
    consumer::Isolation,
};
use health::response_timeout;
use metadata::topic_name::has_state_of_brokers;
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Offset, Timestamp, TopicPartition, Uuid},
};
use serde_json::{Value, json};
use tools_common::{
    Change, Error, Fingerprint, Operation, Plan, Progress, RequiredAcl, Resource, ResultExt as _, ToJson, cancellable,
    human,
};

use super::{
    TopicGuard,
    readers::{self, Readers},
    select::{select_one, tiered_among},
};

/// How many partitions one request names.
const CUTS_MAX: usize = 500;

/// Which records go.
#[derive(Clone, Copy, Debug)]
pub enum Before {
    Offset(Offset),
    /// Those before the first record with this time or a later one.
    Time(Timestamp),
    End,
}

/// The records that go in one partition.
#[derive(Debug)]
pub struct Cut {
    pub partition: TopicPartition,
    pub start: Offset,
    pub new_start: Offset,
    pub end: Offset,
    /// The last stable offset, where the oldest open transaction begins.
    pub stable: Offset,
    /// `None` if a request has got no clear answer.
    pub is_deleted: Option<bool>,
}

impl Cut {
    /// How many records go, at most.
    #[must_use]
    pub fn records(&self) -> i64 {
        self.new_start.0 - self.start.0
    }
}

/// The records to delete in a topic.
#[derive(Debug)]
pub struct TrimPlan {
    pub topic: String,
    id: Uuid,
    /// Also has the partitions that lose nothing.
    pub cuts: Vec<Cut>,
    /// The groups that have not read all of these records, and how many each would miss.
    pub unread: Vec<(String, i64)>,
    /// Why there may be more such groups.
    pub unknown: Vec<String>,
    /// The brokers with a replica that loses records and is not in sync. It would serve them again if it led next.
    pub absent: Vec<BrokerId>,
    /// Whether the remote store has records of the topic; `false` if the user may not see its configs.
    pub is_tiered: bool,
    /// Whether an old record may be the last value of its key; `false` if the user may not see its configs.
    pub is_compacted: bool,
    is_applied: bool,
}

impl TrimPlan {
    /// Finds the offsets in these partitions, or in all.
    pub async fn new(admin: &Admin, name: &str, partitions: &[i32], before: Before) -> Result<Self, Error> {
        Self::find_cuts(admin, name, partitions, before).await.requires(acls(name))
    }

    async fn find_cuts(admin: &Admin, name: &str, partitions: &[i32], before: Before) -> Result<Self, Error> {
        let rejected = |guard: TopicGuard| Err(Error::from(guard).about(Resource::topic(name)));
        if has_state_of_brokers(name) {
            return rejected(TopicGuard::TrimsInternalTopic);
        }
        let topic = select_one(admin, name, partitions).await?;
        // Without the right to see the config, the brokers still have the same guard.
        let configs = admin.describe_topic_configs(&[name], ["cleanup.policy"]).await.unwrap_or_default();
        let is_tiered = tiered_among(admin, &[name]).await.contains(name);
        let has_policy = |word: &str| configs.get(name).is_some_and(|[policy]| policy.contains(word));
        let is_compacted = has_policy("compact");
        if is_compacted && !has_policy("delete") {
            return rejected(TopicGuard::TrimsCompactedTopic);
        }
        let leaderless = topic.partitions.iter().filter(|one| one.leader.is_none()).map(|one| one.index);
        let leaderless = leaderless.collect::<Vec<_>>();
        if !leaderless.is_empty() {
            return rejected(TopicGuard::Leaderless(leaderless));
        }
        let names = topic.partitions.iter().map(|one| TopicPartition::new(name, one.index)).collect::<Vec<_>>();
        let starts = offsets(admin, &names, OffsetSpec::Earliest).await?;
        // The ends come before the times: if no record is late enough, all before this end are older.
        let ends = offsets(admin, &names, OffsetSpec::Latest).await?;
        // These come after the ends, so that new records cannot look like an open transaction.
        let stable = isolated_offsets(admin, &names, OffsetSpec::Latest, Isolation::ReadCommitted).await?;
        let wanted = match before {
            Before::Offset(offset) => vec![offset; names.len()],
            Before::Time(time) => offsets(admin, &names, OffsetSpec::Timestamp(time)).await?,
            Before::End => ends.clone(),
        };
        if let Before::Time(time) = before {
            let is_trimmed = |i: &usize| Offset::ZERO < starts[*i] && starts[*i] < ends[*i];
            let unmatched = (0..names.len()).filter(|i| wanted[*i] == Offset::NONE).filter(is_trimmed);
            if let Some(index) = missed(admin, unmatched.map(|i| names[i].clone()).collect(), time).await? {
                return rejected(TopicGuard::UnreliableTimeLookup(index));
            }
        }
        let mut cuts = Vec::new();
        for (i, partition) in names.into_iter().enumerate() {
            let (start, end, index) = (starts[i], ends[i], partition.partition);
            if matches!(before, Before::Offset(offset) if offset > end) {
                return rejected(TopicGuard::OffsetBeyondEnd { partition: index, end });
            }
            let new_start = match wanted[i] {
                Offset::NONE => end.max(start),
                wanted => wanted.min(end).max(start),
            };
            cuts.push(Cut { partition, start, new_start, end, stable: stable[i], is_deleted: Some(false) });
        }
        let is_any = cuts.iter().any(|cut| cut.records() > 0);
        let Readers { groups, mut unknown } =
            if is_any { Readers::of(admin, &[name]).await } else { Readers::default() };
        for (group, offsets) in &groups {
            let is_beyond =
                |cut: &&Cut| cut.records() > 0 && offsets.get(&cut.partition).is_some_and(|at| *at > cut.end);
            let Some(Cut { partition, .. }) = cuts.iter().find(is_beyond) else { continue };
            // A busy group has only read on since the plan began.
            let end = self::offsets(admin, std::slice::from_ref(partition), OffsetSpec::Latest).await?[0];
            if offsets[partition] > end {
                unknown
                    .push(format!("group '{group}' is beyond the log end offset of {partition}, which lost records"));
            }
        }
        let unread = groups.into_iter().map(|(group, offsets)| (group, unread(&cuts, &offsets)));
        let unread = unread.filter(|(_, records)| *records > 0).collect();
        let (absent, is_applied) = (Vec::new(), false);
        let mut plan = Self {
            topic: name.to_owned(),
            id: topic.id,
            cuts,
            unread,
            unknown,
            absent,
            is_tiered,
            is_compacted,
            is_applied,
        };
        plan.note_absent(&topic);
        Ok(plan)
    }

    /// Adds the brokers that have left since the plan was made, if the cluster answers soon.
    pub async fn look_for_absent(&mut self, admin: &Admin) {
        if let Ok(Ok(topic)) = tokio::time::timeout(response_timeout(admin), select_one(admin, &self.topic, &[])).await
        {
            self.note_absent(&topic);
        }
    }

    fn note_absent(&mut self, topic: &Topic) {
        let trimmed = self.cuts.iter().filter(|cut| cut.records() > 0).map(|cut| cut.partition.partition);
        let trimmed = trimmed.collect::<SortedSet<_>>();
        let partitions = topic.partitions.iter().filter(|one| trimmed.contains(&one.index));
        self.absent.extend(partitions.flat_map(|one| one.replicas.iter().filter(|id| !one.isr.contains(id))));
        self.absent.sort_unstable();
        self.absent.dedup();
    }

    /// How many records go, at most.
    #[must_use]
    pub fn records(&self) -> i64 {
        self.cuts.iter().map(Cut::records).sum()
    }

    /// The partitions whose new start offset is past the beginning of an open transaction.
    fn partitions_with_open_transactions(&self) -> Vec<i32> {
        let cuts = self.cuts.iter().filter(|cut| cut.records() > 0 && cut.new_start > cut.stable);
        cuts.map(|cut| cut.partition.partition).collect()
    }

    /// The warning about deleting records of open transactions, if the plan does so.
    #[must_use]
    pub fn transaction_warning(&self) -> Option<String> {
        let partitions = self.partitions_with_open_transactions();
        let s = if partitions.len() == 1 { "" } else { "s" };
        (!partitions.is_empty()).then(|| {
            format!(
                "The new start offset is past the last stable offset in partition{s} {}, so this deletes records of an \
                 open transaction. If it commits, read_committed consumers get only the rest of it.",
                human::ranges(&partitions)
            )
        })
    }

    async fn delete_records(&mut self, admin: &Admin, progress: &dyn Progress<PartitionsLeft>) -> Result<(), Error> {
        if select_one(admin, &self.topic, &[]).await?.id != self.id {
            let why = format!("topic '{}' was deleted and recreated since the plan was made", self.topic);
            return Err(Error::stale_plan(why));
        }
        self.is_applied = true;
        loop {
            let left = self.cuts.iter_mut().filter(|cut| cut.records() > 0 && cut.is_deleted != Some(true));
            let mut left = left.collect::<Vec<_>>().into_iter();
            let Some(first) = left.next() else { return Ok(()) };
            progress.report(PartitionsLeft(left.len() + 1));
            let Ok(leader) = admin.cluster().leader(&first.partition).await else {
                delete_alone(admin, first).await?;
                continue;
            };
            let mut cuts = vec![first];
            for cut in left {
                if cuts.len() < CUTS_MAX && admin.cluster().leader_at_once(&cut.partition).await.ok() == Some(leader) {
                    cuts.push(cut);
                }
            }
            delete_together(admin, leader, &self.topic, &mut cuts).await;
            // Once one of them works again, the others have their new leaders too.
            if let Some(failed) = cuts.into_iter().find(|cut| cut.is_deleted != Some(true)) {
                delete_alone(admin, failed).await?;
            }
        }
    }
}

fn acls(topic: &str) -> [RequiredAcl; 2] {
    [Operation::Delete, Operation::DescribeConfigs].map(|operation| RequiredAcl::topic(operation, topic))
}

#[derive(Clone, Copy, Debug)]
pub struct PartitionsLeft(pub usize);

impl Plan for &mut TrimPlan {
    type Warning = Infallible;
    type Event = PartitionsLeft;
    type Outcome = ();

    fn changes(&self) -> Vec<Change> {
        let cuts = self.cuts.iter().filter(|cut| cut.records() > 0);
        cuts.map(|cut| Change::new(&cut.partition, cut.start.into(), cut.new_start.into())).collect()
    }

    fn fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&(self.id, self.changes()))
    }

    /// Sends no more requests once a partition fails. The cuts say what was done, at any time.
    async fn apply(self, admin: &Admin, progress: &dyn Progress<PartitionsLeft>) -> Result<(), Error> {
        cancellable(progress, self.delete_records(admin, progress)).await.requires(acls(&self.topic))
    }
}

/// Tries once. A request waits for the next fetches of the followers, so one for each partition would take long.
async fn delete_together(admin: &Admin, leader: BrokerId, topic: &str, cuts: &mut [&mut Cut]) {
    let before = cuts.iter_mut().map(|cut| cut.is_deleted.take()).collect::<Vec<_>>();
    let offsets = cuts.iter().map(|cut| (cut.partition.partition, cut.new_start)).collect::<Vec<_>>();
    let results = admin.delete_records_on(leader, topic, &offsets).await.unwrap_or_default();
    for (cut, before) in cuts.iter_mut().zip(before) {
        cut.is_deleted = match results.get(&cut.partition.partition) {
            Some(Ok(_)) => Some(true),
            Some(Err(refusal)) if !refusal.code.is_retriable() => before,
            Some(Err(_)) | None => None,
        };
    }
}

/// Tries again, also with another leader.
async fn delete_alone(admin: &Admin, cut: &mut Cut) -> Result<(), Error> {
    let before = cut.is_deleted.take();
    let delete = async || {
        let deleted = admin.delete_records(&cut.partition, cut.new_start).await;
        deleted.inspect_err(|_| admin.cluster().forget_topic(&cut.partition.topic))
    };
    let deleted = admin.repeating(delete).await;
    cut.is_deleted = match &deleted {
        Ok(_) => Some(true),
        Err(AdminError::Refused(refusal)) if !refusal.code.is_retriable() => before,
        Err(_) => None,
    };
    deleted.map(drop).prefixed(format!("partition '{}'", cut.partition))
}

/// How many of the records that go a group has not read.
fn unread(cuts: &[Cut], offsets: &SortedMap<TopicPartition, Offset>) -> i64 {
    cuts.iter().map(|cut| readers::unread(cut.start..cut.new_start, offsets.get(&cut.partition))).sum()
}

/// The offset of each partition at a position, in the same order.
async fn offsets(admin: &Admin, names: &[TopicPartition], spec: OffsetSpec) -> Result<Vec<Offset>, Error> {
    isolated_offsets(admin, names, spec, Isolation::ReadUncommitted).await
}

async fn isolated_offsets(
    admin: &Admin,
    names: &[TopicPartition],
    spec: OffsetSpec,
    isolation: Isolation,
) -> Result<Vec<Offset>, Error> {
    let places = names.iter().map(|name| (name.clone(), spec)).collect();
    let listed = list_offsets(admin.cluster(), &places, isolation).await?;
    let offset = |name: &TopicPartition| match listed.get(name).copied().unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR))
    {
        Ok(found) => Ok(found.offset),
        Err(code) => Err(Error::request(format!("cannot get the offsets of {name}"), code)),
    };
    names.iter().map(offset).collect()
}

/// One of these partitions that may have a record from `time` on, although a search finds none. Apache Kafka looks only
/// into the first segment with such a record, even if that record is deleted.
async fn missed(admin: &Admin, mut names: Vec<TopicPartition>, time: Timestamp) -> Result<Option<i32>, Error> {
    let newest =
        admin.list_offsets(&names.iter().map(|name| (name.clone(), OffsetSpec::MaxTimestamp)).collect()).await?;
    // Apache Kafka names no record if the newest is not committed yet.
    let is_all_older = |name: &TopicPartition| {
        newest.get(name).is_some_and(|found| found.is_ok_and(|it| it.offset != Offset::NONE && it.timestamp < time))
    };
    names.retain(|name| !is_all_older(name));
    // The record may have come after the first search.
    let again = offsets(admin, &names, OffsetSpec::Timestamp(time)).await?;
    Ok(names.iter().zip(again).find(|(_, found)| *found == Offset::NONE).map(|(name, _)| name.partition))
}

impl ToJson for TrimPlan {
    fn to_json(&self) -> Value {
        let partitions = self.cuts.iter().map(|cut| {
            json!({
                "partition": cut.partition.partition,
                "old_start_offset": cut.start.0,
                "new_start_offset": cut.new_start.0,
                "end_offset": cut.end.0,
                "records": cut.records(),
                "deleted": cut.is_deleted,
            })
        });
        let groups = self.unread.iter().map(|(group, records)| json!({ "group": group, "unread_records": records }));
        json!({
            "topic": self.topic,
            "executed": self.is_applied,
            "records": self.records(),
            "partitions": partitions.collect::<Value>(),
            "groups": groups.collect::<Value>(),
            "groups_may_be_incomplete": !self.unknown.is_empty(),
            "partitions_with_open_transactions": self.partitions_with_open_transactions(),
            "brokers_not_in_sync": self.absent.to_json(),
        })
    }
}
