//! Describes a group: its members, its lag, and the transactions that it waits for.

use std::time::Duration;

use client::{
    Admin, Cluster,
    admin::{
        AdminError, ConfigResource, GroupDescription, GroupOffsets, GroupPosition, OffsetSpec, Refusal, ResourceType,
    },
    cluster::{ClusterError, Topic},
    consumer::Isolation,
    instant::now,
};
use health::{
    Brokers, NodeStatuses, ages_ms,
    beyond_end::divergence,
    group_progress::{Activity, LogOffsets, Position, Progress, SignsOfLife, may_be_only_markers},
    log_tails,
};
use metadata::{dead_letters, topic_name::CONSUMER_OFFSETS};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::TopicPartition,
};
use tokio::time::Instant;
use tools_common::{Error, Resource, may_hide_topics};

use super::{DeadLetterTopic, GroupGuard, GroupReport, PartitionReport, is_share};
use crate::{offsets, transaction};

/// How long to wait for the next records of a group. Without their ages, the rest of the description is still correct.
const AGES_TIMEOUT: Duration = Duration::from_secs(3);

/// How long to wait for the check whether a small lag consists of transaction markers.
const MARKERS_TIMEOUT: Duration = Duration::from_secs(2);

impl PartitionReport {
    fn new(partition: TopicPartition, position: Option<GroupPosition>) -> Self {
        let mut report = Self { partition, position, progress: Progress::default(), age_ms: None, diverged: None };
        report.compare_with(LogOffsets::default());
        report
    }

    fn compare_with(&mut self, log: LogOffsets) {
        self.progress = Progress::new(self.position.as_ref().map(Position::from).as_ref(), log);
    }
}

impl GroupReport {
    fn new(group: GroupDescription, offsets: Option<GroupOffsets>) -> Self {
        let (positions, tracking) = offsets.map(|offsets| (offsets.positions, offsets.tracking)).unwrap_or_default();
        let last_commit = positions.iter().filter_map(|(_, position)| position.committed_at).max();
        let signs =
            SignsOfLife { has_members: !group.members.is_empty(), is_share: is_share(&group), last_commit, tracking };
        let mut positions = positions.into_iter().collect::<SortedMap<_, _>>();
        let assigned = group.members.iter().flat_map(|member| &member.assignment);
        let names = positions.keys().chain(assigned).cloned().collect::<SortedSet<_>>();
        let partitions = names.iter().map(|name| PartitionReport::new(name.clone(), positions.remove(name))).collect();
        let activity = Activity::of(signs, now());
        Self {
            group,
            activity,
            last_commit,
            partitions,
            transactions: Vec::new(),
            may_hide_topics: false,
            dead_letters: None,
        }
    }

    /// Brokers before Kafka 4.0 describe an unknown group as if it were dead.
    fn check_exists(&self) -> Result<(), Refusal> {
        match self.group.state == "Dead" && self.partitions.is_empty() {
            true => Err(Refusal { code: ErrorCode::GROUP_ID_NOT_FOUND, message: String::new() }),
            false => Ok(()),
        }
    }

    /// The next member that subscribes to these topics also gets the partitions without a commit.
    fn add_other_partitions(&mut self, topics: &[Topic]) {
        let known = self.partitions.iter().map(|one| one.partition.clone()).collect::<SortedSet<_>>();
        for topic in topics {
            let all = topic.partitions.iter().map(|one| TopicPartition::new(topic.name.as_str(), one.index));
            self.partitions
                .extend(all.filter(|name| !known.contains(name)).map(|name| PartitionReport::new(name, None)));
        }
        self.partitions.sort_by(|a, b| a.partition.cmp(&b.partition));
    }

    /// Adds where the partitions begin and end, if their leader answers. A topic may have been deleted since the group
    /// read it.
    async fn add_ranges(&mut self, admin: &Admin) -> Result<(), AdminError> {
        let mut names = self.partitions.iter().map(|one| one.partition.topic.as_str()).collect::<Vec<_>>();
        names.dedup();
        let mut topics = admin.topics(Some(&names)).await?;
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        if !is_share(&self.group) && self.activity != Activity::Standalone {
            self.add_other_partitions(&topics);
        }
        let led = self.partitions.iter().map(|one| &one.partition).filter_map(|partition| {
            let topic = topics.iter().find(|topic| topic.name == partition.topic && topic.error.is_none())?;
            Some((partition, topic.partitions.iter().find(|one| one.index == partition.partition)?.leader?))
        });
        let led = led.collect::<Vec<_>>();
        // Without a controller, the metadata go on naming dead brokers as leaders.
        let mut brokers = Brokers::default();
        brokers.probe(admin, led.iter().map(|(_, leader)| *leader)).await;
        let led = || led.iter().filter(|(_, leader)| brokers.is_reachable(*leader)).map(|(partition, _)| *partition);
        let starts = offsets::at(admin.cluster(), led(), OffsetSpec::Earliest, Isolation::ReadUncommitted).await?;
        let ends = offsets::at(admin.cluster(), led(), OffsetSpec::Latest, Isolation::ReadUncommitted).await?;
        let committed = self.partitions.iter().filter_map(|one| Some((&one.partition, one.progress.committed?)));
        let near_end = committed.filter(|(name, at)| ends.get(*name).is_some_and(|end| may_be_only_markers(*at, *end)));
        let tails = log_tails(admin, &topics, &near_end.collect::<Vec<_>>(), Instant::now() + MARKERS_TIMEOUT).await;
        for one in &mut self.partitions {
            let (start, end) = (starts.get(&one.partition).copied(), ends.get(&one.partition).copied());
            let data_end = tails.get(&one.partition).and_then(|tail| tail.data_end);
            one.compare_with(LogOffsets { start, end, data_end });
            let epoch = one.position.as_ref().and_then(|position| position.leader_epoch);
            if let Some(epoch) = epoch.filter(|_| one.progress.beyond_end > Some(0)) {
                one.diverged = divergence(admin, &one.partition, epoch).await;
            }
        }
        Ok(())
    }

    async fn add_dead_letter_topic(&mut self, admin: &Admin) -> Result<(), AdminError> {
        if !is_share(&self.group) {
            return Ok(());
        }
        let group = ConfigResource { kind: ResourceType::Group, name: self.group.id.clone() };
        let configs = match admin.describe_configs(&group, Some(&[dead_letters::TOPIC_NAME]), false).await {
            // Describing a group does not take the permission to read its configs.
            Err(AdminError::Refused(Refusal { code: ErrorCode::GROUP_AUTHORIZATION_FAILED, .. })) => return Ok(()),
            configs => configs?,
        };
        let name = configs.into_iter().find(|it| it.name == dead_letters::TOPIC_NAME).and_then(|it| it.value);
        let Some(name) = name.filter(|name| !name.trim().is_empty()) else { return Ok(()) };
        let brokers = admin.describe_cluster().await?.nodes.iter().map(|node| node.id).collect();
        let statuses = NodeStatuses::of(admin, brokers).await;
        let fault = statuses.dead_letter_fault(&self.group.id).map(|fault| fault.kind.clone());
        self.dead_letters = Some(DeadLetterTopic { name, fault });
        Ok(())
    }

    async fn add_ages(&mut self, admin: &Admin) -> Result<(), AdminError> {
        let lagging = self.partitions.iter().filter(|one| one.progress.lag > Some(0));
        let next = lagging.filter_map(|one| Some((one.partition.clone(), one.progress.next?)));
        let next = next.collect::<SortedMap<_, _>>();
        if !next.is_empty() {
            // A fetch that takes too long would hold up later requests on the same connection.
            let cluster = Cluster::connect(admin.cluster().options().clone()).await?;
            let mut ages = ages_ms(cluster, next, Instant::now() + AGES_TIMEOUT).await;
            self.partitions.iter_mut().for_each(|one| one.age_ms = ages.remove(&one.partition));
        }
        Ok(())
    }

    async fn add_transactions(&mut self, admin: &Admin) -> Result<(), AdminError> {
        let ends = self
            .partitions
            .iter()
            .filter_map(|one| Some((&one.partition, one.progress.log.end?)))
            .collect::<SortedMap<_, _>>();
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

pub async fn describe(admin: &Admin, id: &str) -> Result<GroupReport, Error> {
    describe_one_of_many(admin, id, may_hide_topics(admin).await).await
}

/// The same for a caller that knows already whether ACLs may hide topics.
pub async fn describe_one_of_many(admin: &Admin, id: &str, may_hide_topics: bool) -> Result<GroupReport, Error> {
    let report = async {
        let group = admin.describe_group(id).await?;
        let offsets = admin.group_offsets(id, is_share(&group)).await?;
        let mut report = GroupReport { may_hide_topics, ..GroupReport::new(group, Some(offsets)) };
        report.check_exists()?;
        report.add_ranges(admin).await?;
        report.add_dead_letter_topic(admin).await?;
        report.add_ages(admin).await?;
        report.add_transactions(admin).await?;
        Ok::<_, AdminError>(report)
    };
    match report.await {
        Ok(report) => Ok(report),
        Err(error) => Err(without_coordinator(admin, id, &error)
            .await
            .unwrap_or_else(|| Error::from(error).about(Resource::group(id)))),
    }
}

/// Explains the error that a group has no coordinator, if brokers that are down are the reason.
async fn without_coordinator(admin: &Admin, id: &str, error: &AdminError) -> Option<Error> {
    let AdminError::Cluster(ClusterError::Coordinator { code: ErrorCode::COORDINATOR_NOT_AVAILABLE, .. }) = error
    else {
        return None;
    };
    let leaderless = crate::topic::leaderless_partitions(admin, CONSUMER_OFFSETS).await.ok()?;
    if leaderless == 0 && Brokers::default().look_for_moves(admin).await {
        return None;
    }
    Some(GroupGuard::NoCoordinator { group: id.to_owned(), leaderless }.into())
}

/// Describes a group for a page that refreshes every few seconds, so without record ages or transactions. If the
/// offsets are unavailable, it also returns why.
pub async fn describe_briefly(admin: &Admin, id: &str) -> Result<(GroupReport, Option<AdminError>), AdminError> {
    let group = admin.describe_group(id).await?;
    let offsets = admin.group_offsets(id, is_share(&group)).await;
    let error = offsets.as_ref().err().cloned();
    let mut report = GroupReport::new(group, offsets.ok());
    if error.is_none() {
        report.check_exists()?;
    }
    let ends = report.add_ranges(admin).await;
    let dead_letters = report.add_dead_letter_topic(admin).await;
    Ok((report, error.or(ends.err()).or(dead_letters.err())))
}
