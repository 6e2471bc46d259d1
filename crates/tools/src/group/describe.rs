//! Describes a group: its members, its lag, and the transactions that it waits for.

use std::time::Duration;

use client::{
    Admin, Cluster,
    admin::{AdminError, GroupDescription, GroupMember, OffsetSpec, Refusal},
    cluster::Partition,
    consumer::Isolation,
};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{Offset, TopicPartition},
};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{Position, is_share, positions};
use crate::{
    List, ToJson,
    cluster::ages_ms,
    error::{OperationError, about},
    offsets,
    transaction::{self, BlockingTransaction},
};

/// How long to wait for the next records of a group. Without their ages, the rest of the description is still correct.
const AGES_TIMEOUT: Duration = Duration::from_secs(3);

/// A group, and how far it has read.
#[derive(Debug)]
pub struct GroupReport {
    pub group: GroupDescription,
    /// For each partition that it has read, or that a member is to read.
    pub progress: Vec<Progress>,
    /// The open transactions in these partitions. Members that read only committed records get no further.
    pub transactions: Vec<BlockingTransaction>,
}

/// The progress of a group in a partition, and the end of the partition.
#[derive(Debug)]
pub struct Progress {
    pub partition: TopicPartition,
    pub position: Option<Position>,
    pub end: Option<Offset>,
    /// How long ago the next record was written, if there is one.
    pub age_ms: Option<i64>,
}

impl Progress {
    /// How many records the group has not read.
    #[must_use]
    pub fn lag(&self) -> Option<i64> {
        let position = self.position.as_ref()?;
        // The two offsets are from different moments, so a reader can seem to be ahead.
        position.lag.or_else(|| Some((self.end?.0 - position.offset.0).max(0)))
    }
}

impl GroupReport {
    fn new(group: GroupDescription, mut positions: SortedMap<TopicPartition, Position>) -> Self {
        let assigned = group.members.iter().flat_map(|member| &member.assignment);
        let partitions = positions.keys().chain(assigned).cloned().collect::<SortedSet<_>>();
        let progress = partitions.iter().map(|partition| Progress {
            partition: partition.clone(),
            position: positions.remove(partition),
            end: None,
            age_ms: None,
        });
        Self { progress: progress.collect(), group, transactions: Vec::new() }
    }

    /// Brokers before Kafka 4.0 describe an unknown group as if it were dead.
    fn check_exists(&self) -> Result<(), Refusal> {
        match self.group.state == "Dead" && self.progress.is_empty() {
            true => Err(Refusal { code: ErrorCode::GROUP_ID_NOT_FOUND, message: String::new() }),
            false => Ok(()),
        }
    }

    /// The members that read a partition. In a share group, there may be several.
    pub fn readers(&self, partition: &TopicPartition) -> impl Iterator<Item = &GroupMember> {
        self.group.members.iter().filter(|member| member.assignment.contains(partition))
    }

    /// Adds the ends of the partitions that have a leader. A topic may have been deleted since the group read it.
    async fn add_ends(&mut self, admin: &Admin) -> Result<(), AdminError> {
        let mut names = self.progress.iter().map(|one| one.partition.topic.as_str()).collect::<Vec<_>>();
        names.dedup();
        let topics = admin.topics(Some(&names)).await?;
        let led = self.progress.iter().map(|one| &one.partition).filter(|partition| {
            let topic = topics.iter().find(|topic| topic.name == partition.topic && topic.error.is_none());
            let is_led = |one: &Partition| one.index == partition.partition && one.leader.is_some();
            topic.is_some_and(|topic| topic.partitions.iter().any(is_led))
        });
        let ends = offsets::at(admin.cluster(), led, OffsetSpec::Latest, Isolation::ReadUncommitted).await?;
        self.progress.iter_mut().for_each(|one| one.end = ends.get(&one.partition).copied());
        Ok(())
    }

    async fn add_ages(&mut self, admin: &Admin) -> Result<(), AdminError> {
        let lagging = self.progress.iter().filter(|one| one.lag().is_some_and(|lag| lag > 0));
        let next = lagging.filter_map(|one| Some((one.partition.clone(), one.position.as_ref()?.offset)));
        let next = next.collect::<SortedMap<_, _>>();
        if !next.is_empty() {
            // A fetch that takes too long would hold up later requests on the same connection.
            let cluster = Cluster::connect(admin.cluster().options().clone()).await?;
            let mut ages = ages_ms(cluster, next, Instant::now() + AGES_TIMEOUT).await;
            self.progress.iter_mut().for_each(|one| one.age_ms = ages.remove(&one.partition));
        }
        Ok(())
    }

    async fn add_transactions(&mut self, admin: &Admin) -> Result<(), AdminError> {
        let ends = self.progress.iter().filter_map(|one| Some((&one.partition, one.end?))).collect::<SortedMap<_, _>>();
        let (cluster, partitions) = (admin.cluster(), ends.keys().copied());
        let mut held = offsets::at(cluster, partitions, OffsetSpec::Latest, Isolation::ReadCommitted).await?;
        held.retain(|partition, stable| ends.get(&partition).is_some_and(|end| *stable < *end));
        let mut topics = held.keys().map(|partition| partition.topic.as_str()).collect::<Vec<_>>();
        topics.dedup();
        if !topics.is_empty() {
            self.transactions = transaction::open(admin, &topics).await?.items;
            self.transactions.retain(|one| held.contains_key(&one.open.partition));
        }
        Ok(())
    }
}

pub async fn describe(admin: &Admin, id: &str) -> Result<GroupReport, OperationError> {
    let report = async {
        let group = admin.describe_group(id).await?;
        let positions = positions(admin, id, is_share(&group)).await?;
        let mut report = GroupReport::new(group, positions);
        report.check_exists()?;
        report.add_ends(admin).await?;
        report.add_ages(admin).await?;
        report.add_transactions(admin).await?;
        Ok::<_, AdminError>(report)
    };
    report.await.map_err(about("group", id))
}

/// Describes a group for a page that repeats this every few seconds. It has only committed offsets, which a share group
/// lacks, and looks neither for ages nor for transactions. If it does not get the offsets, it also returns why.
pub async fn describe_briefly(admin: &Admin, id: &str) -> Result<(GroupReport, Option<AdminError>), AdminError> {
    let (group, positions) = tokio::join!(admin.describe_group(id), positions(admin, id, false));
    let group = group?;
    if is_share(&group) {
        return Ok((GroupReport { group, progress: Vec::new(), transactions: Vec::new() }, None));
    }
    let error = positions.as_ref().err().cloned();
    let mut report = GroupReport::new(group, positions.unwrap_or_default());
    if error.is_none() {
        report.check_exists()?;
    }
    let ends = report.add_ends(admin).await;
    Ok((report, error.or(ends.err())))
}

impl From<Vec<GroupReport>> for List<GroupReport> {
    fn from(reports: Vec<GroupReport>) -> Self {
        Self::new("groups", reports)
    }
}

impl ToJson for GroupReport {
    fn to_json(&self) -> Value {
        let Self { group, progress, transactions } = self;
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
            |one| json!({ "epoch": one.epoch, "began_ms": one.began.0, "took_ms": one.took_ms, "cause": one.cause }),
        );
        let offsets = progress.iter().map(|one| {
            json!({
                "topic": one.partition.topic,
                "partition": one.partition.partition,
                "committed_offset": one.position.as_ref().map(|position| position.offset.0),
                "end_offset": one.end.map(|end| end.0),
                "lag": one.lag(),
                "lag_ms": if one.lag() == Some(0) { Some(0) } else { one.age_ms },
                "metadata": one.position.as_ref().map(|position| &position.metadata),
                "member_id": self.readers(&one.partition).next().map(|member| &member.id),
            })
        });
        json!({
            "group": group.id,
            "state": group.state,
            "protocol_type": group.protocol_type,
            "assignor": group.protocol,
            "members": members.collect::<Value>(),
            "rebalances": rebalances.collect::<Value>(),
            "offsets": offsets.collect::<Value>(),
            "open_transactions": transactions.to_json(),
        })
    }
}
