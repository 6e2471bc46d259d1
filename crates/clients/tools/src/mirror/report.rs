//! Joins the stored settings and states of mirrors with what the leaders of their partitions report.

use std::fmt;

use client::{
    Admin,
    admin::{ConfigResource, ResourceType},
};
use health::{join_all, response_timeout};
use metadata::mirror::{
    MirrorConfig, Omissions, Patterns, TOPIC_CONFIG, TopicMirror, TopicState, keys, split_config_name,
};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    status::{HIDDEN, Impact, MirrorFault, MirrorFaultKind, MirrorPartitionStatus, MirrorStatus, Sections, SyncStatus},
    types::{BrokerId, LeaderEpoch, Offset, Uuid},
};
use tools_common::{Error, List, Operation, RequiredAcl, Resource, ResultExt as _, human};

use super::{MirrorGuard, cluster_defaults};

/// Offsets of a healthy mirror often wait for a round or two.
const BRIEF_DELAY_MS: u64 = 12_000;

#[derive(Clone, Debug)]
pub struct Mirror {
    /// Its secrets are missing.
    pub config: MirrorConfig,
    /// The stored keys. A secret has no value.
    pub settings: SortedMap<String, Option<String>>,
    /// Sorted by name.
    pub topics: Vec<MirrorTopic>,
    /// For each live broker; `None` if it did not report on this mirror.
    pub syncs: SortedMap<BrokerId, Option<Vec<SyncStatus>>>,
}

#[derive(Clone, Debug)]
pub struct MirrorTopic {
    pub name: String,
    pub id: Uuid,
    pub mirror: TopicMirror,
    pub partitions: Vec<MirrorPartition>,
}

#[derive(Clone, Debug)]
pub struct MirrorPartition {
    pub index: i32,
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub state: PartitionState,
    /// `None` if its leader did not report.
    pub status: Option<MirrorPartitionStatus>,
}

/// The topic's state, unless the partition needs an operator or the source has deleted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionState {
    Failed,
    Orphaned,
    Topic(TopicState),
}

impl fmt::Display for PartitionState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Failed => "FAILED",
            Self::Orphaned => "ORPHANED",
            Self::Topic(state) => state.name(),
        })
    }
}

impl PartitionState {
    fn of(topic: &TopicMirror, partition: i32, status: Option<&MirrorPartitionStatus>) -> Self {
        let fault = status.and_then(|status| status.fault.as_ref()).map(|fault| fault.kind);
        match () {
            () if !topic.is_copying() => Self::Topic(topic.state_of(partition)),
            () if fault.is_some_and(MirrorFaultKind::needs_operator) => Self::Failed,
            () if topic.is_orphan || fault == Some(MirrorFaultKind::TopicDeleted) => Self::Orphaned,
            () => Self::Topic(topic.state),
        }
    }
}

impl MirrorPartition {
    #[must_use]
    pub fn fault(&self) -> Option<&MirrorFault> {
        self.status.as_ref()?.fault.as_ref().filter(|_| self.state != PartitionState::Topic(TopicState::Stopped))
    }

    #[must_use]
    pub fn diverged_at(&self) -> Option<Offset> {
        if let MirrorFaultKind::Diverged { offset } = self.fault()?.kind { Some(offset) } else { None }
    }

    /// Whether `recover` can fix its fault.
    #[must_use]
    pub fn is_recoverable(&self) -> bool {
        self.fault().is_some_and(|fault| health::problems::can_fix(fault.kind))
    }

    /// In offsets. `None` if it is unknown, or meaningless because the two logs are not known to be the same.
    #[must_use]
    pub fn lag(&self) -> Option<i64> {
        let is_copy = matches!(self.state, PartitionState::Topic(TopicState::Mirroring | TopicState::Paused));
        let status = self.status.as_ref().filter(|_| is_copy)?;
        let end = status.source_offset?;
        Some(end.0.saturating_sub(status.destination_offset.0).max(0))
    }

    /// The time since the partition was last caught up.
    #[must_use]
    pub fn lag_ms(&self) -> Option<u64> {
        self.lag().and(self.status.as_ref()?.lag_ms)
    }

    /// Whether the source has taken records since the topic stopped.
    #[must_use]
    pub fn is_source_written(&self) -> bool {
        self.state == PartitionState::Topic(TopicState::Stopped)
            && self.status.as_ref().is_some_and(|status| status.lag_ms.is_some_and(|ms| ms > 0))
    }

    /// What an operator has to know besides the state and the lag.
    #[must_use]
    pub fn reason(&self) -> Option<String> {
        match (self.leader, &self.status) {
            (None, _) => Some("the partition has no leader".to_owned()),
            (Some(leader), None) => Some(format!("its leader, broker {leader}, did not report on it")),
            _ if self.is_source_written() => Some("the source was written to after the stop".to_owned()),
            (_, Some(status)) => self.fault().map(|fault| fault.detail.clone()).or_else(|| {
                (status.has_holes == Some(true)).then(|| "some of its records here are corrupt or missing".to_owned())
            }),
        }
    }
}

impl MirrorTopic {
    /// `None` unless it is known for every partition.
    #[must_use]
    pub fn lag(&self) -> Option<i64> {
        self.partitions.iter().try_fold(0_i64, |sum, partition| Some(sum.saturating_add(partition.lag()?)))
    }

    #[must_use]
    pub fn lag_ms(&self) -> Option<u64> {
        self.partitions.iter().try_fold(0, |max, partition| Some(partition.lag_ms()?.max(max)))
    }

    #[must_use]
    pub fn state(&self) -> PartitionState {
        let states = self.partitions.iter().map(|partition| partition.state);
        states.min().unwrap_or(PartitionState::Topic(self.mirror.state))
    }

    /// Whether records may still arrive from the source.
    #[must_use]
    pub fn is_copying(&self) -> bool {
        self.mirror.is_copying() && self.state() != PartitionState::Orphaned
    }
}

impl Mirror {
    #[must_use]
    pub fn name(&self) -> &str {
        &self.config.name
    }

    /// The bootstrap servers of the source.
    #[must_use]
    pub fn source(&self) -> &str {
        let servers = self.settings.get(keys::BOOTSTRAP_SERVERS);
        servers.and_then(Option::as_deref).unwrap_or_default()
    }

    pub fn partitions(&self) -> impl Iterator<Item = (&MirrorTopic, &MirrorPartition)> {
        self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
    }

    /// Of the topics that have not stopped. `None` if there are none, or if the lag of any is unknown.
    #[must_use]
    pub fn lag(&self) -> Option<i64> {
        let mut topics = self.topics.iter().filter(|topic| topic.is_copying()).peekable();
        topics.peek()?;
        topics.try_fold(0_i64, |sum, topic| Some(sum.saturating_add(topic.lag()?)))
    }

    pub fn sync_statuses(&self) -> impl Iterator<Item = (BrokerId, &SyncStatus)> {
        self.syncs.iter().flat_map(|(id, syncs)| syncs.iter().flatten().map(|sync| (*id, sync)))
    }

    /// What is not copied, apart from the records of partitions that report a reason themselves.
    #[must_use]
    pub fn omissions(&self) -> Omissions {
        Omissions::of(self.sync_statuses().map(|(_, sync)| sync))
    }

    /// The topics that match, or all.
    pub(super) fn select(&self, patterns: Option<&Patterns>) -> Result<Vec<&MirrorTopic>, MirrorGuard> {
        let matches = |topic: &&MirrorTopic| patterns.is_none_or(|patterns| patterns.matches(&topic.name));
        let topics = self.topics.iter().filter(matches).collect::<Vec<_>>();
        match patterns {
            Some(_) if topics.is_empty() => Err(MirrorGuard::NoMirrorTopics(self.name().to_owned())),
            _ => Ok(topics),
        }
    }

    /// The partitions by state, such as `2 FAILED, 10 MIRRORING`.
    #[must_use]
    pub fn summary(&self) -> String {
        let mut counts = SortedMap::<PartitionState, i64>::new();
        self.partitions().for_each(|(_, partition)| *counts.entry(partition.state).or_default() += 1);
        match counts.is_empty() {
            true => "none".to_owned(),
            false => counts
                .iter()
                .map(|(state, count)| format!("{} {state}", human::count(*count)))
                .collect::<Vec<_>>()
                .join(", "),
        }
    }

    /// The settings besides the source and the phase.
    pub fn shown_settings(&self) -> impl Iterator<Item = (&str, &str)> {
        let others =
            self.settings.iter().filter(|(key, _)| ![keys::BOOTSTRAP_SERVERS, keys::PHASE].contains(&key.as_str()));
        others.map(|(key, value)| (key.as_str(), value.as_deref().unwrap_or("(hidden)")))
    }

    /// The [omissions](Self::omissions) that are not about to end, one line for each.
    #[must_use]
    pub fn omitted(&self) -> Vec<String> {
        let mut omissions = self.omissions();
        omissions.retain(|_, omission| matches!(omission.impact(), Impact::Note | Impact::Blocker));
        lines(&omissions)
    }

    /// Everything that is not being copied, one line for each reason.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let mut omissions = self.omissions();
        omissions.retain(|_, it| it.impact() != Impact::Delay || it.duration_ms > Some(BRIEF_DELAY_MS));
        problems(self.partitions(), &omissions)
    }
}

/// One line for each reason why something is not copied.
pub(super) fn problems<'a>(
    partitions: impl Iterator<Item = (&'a MirrorTopic, &'a MirrorPartition)>,
    omissions: &Omissions,
) -> Vec<String> {
    // An orphan is among the omissions.
    let live = partitions.filter(|(_, partition)| partition.state != PartitionState::Orphaned);
    let of_partitions = super::transition::reasons(live, |_, partition| partition.reason());
    of_partitions.into_iter().chain(lines(omissions)).collect()
}

pub(super) fn names_of_orphans<'a>(topics: impl Iterator<Item = &'a MirrorTopic>) -> Vec<String> {
    topics.filter(|topic| topic.state() == PartitionState::Orphaned).map(|topic| topic.name.clone()).collect()
}

pub(super) fn lines(omissions: &Omissions) -> Vec<String> {
    let mut lines =
        Vec::from_iter(omissions.iter().map(|(task, it)| format!("{}: {it}", super::json::task_name(task))));
    lines.dedup();
    lines
}

/// All mirrors of the cluster.
pub async fn describe(admin: &Admin) -> Result<List<Mirror>, Error> {
    let mut mirrors = stored(admin).await?;
    if !mirrors.is_empty() {
        add_topics(admin, &mut mirrors).await?;
    }
    Ok(List::new("mirrors", mirrors))
}

/// One mirror as a list, with only the topics that match.
pub async fn describe_topics(admin: &Admin, name: &str, patterns: Option<&Patterns>) -> Result<List<Mirror>, Error> {
    let mut mirror = describe_one(admin, name).await?;
    mirror.topics = mirror.select(patterns)?.into_iter().cloned().collect();
    Ok(List::new("mirrors", vec![mirror]))
}

pub async fn describe_one(admin: &Admin, name: &str) -> Result<Mirror, Error> {
    let mut mirror = stored_one(admin, name).await?;
    add_topics(admin, std::slice::from_mut(&mut mirror)).await?;
    Ok(mirror)
}

/// A mirror without its topics.
pub(super) async fn stored_one(admin: &Admin, name: &str) -> Result<Mirror, Error> {
    let found = stored(admin).await?.into_iter().find(|mirror| mirror.name() == name);
    Ok(found.ok_or_else(|| MirrorGuard::Unknown(name.to_owned()))?)
}

pub(super) async fn stored(admin: &Admin) -> Result<Vec<Mirror>, Error> {
    let entries = admin.repeating(async || admin.describe_configs(&cluster_defaults(), None, false).await).await;
    let mut settings = SortedMap::<String, SortedMap<String, Option<String>>>::new();
    for entry in entries.requires([RequiredAcl::cluster(Operation::DescribeConfigs)])? {
        if let Some((mirror, key)) = split_config_name(&entry.name) {
            settings.entry(mirror.to_owned()).or_default().insert(key.to_owned(), entry.value);
        }
    }
    let mirror = |(name, settings): (String, SortedMap<String, Option<String>>)| {
        let visible = settings.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
        // Apache Kafka keeps these configs, but hides their values.
        let config = MirrorConfig::new(&name, &visible).ok()?;
        Some(Mirror { config, settings, topics: Vec::new(), syncs: SortedMap::new() })
    };
    Ok(settings.into_iter().filter_map(mirror).collect())
}

/// What each live broker reports; `None` if it does not respond, and `Some(None)` if it has no mirror support.
pub(crate) async fn statuses(
    admin: &Admin,
    brokers: impl Iterator<Item = BrokerId>,
) -> Vec<(BrokerId, Option<Option<Vec<MirrorStatus>>>)> {
    join_all(brokers.map(async |id| {
        let report = tokio::time::timeout(response_timeout(admin), admin.node_status(id, Sections::MIRRORS)).await;
        (id, report.ok().and_then(Result::ok).map(|report| report.node.mirrors))
    }))
    .await
}

/// The `milena.mirror` config of each topic, or why it cannot be read.
pub(super) async fn memberships(
    admin: &Admin,
    topics: impl Iterator<Item = &String>,
) -> Result<SortedMap<String, Result<Option<TopicMirror>, Error>>, Error> {
    let resources =
        topics.map(|name| ConfigResource { kind: ResourceType::Topic, name: name.clone() }).collect::<Vec<_>>();
    let found = admin.repeating(async || admin.describe_config_layers(&resources, &[TOPIC_CONFIG]).await).await?;
    let membership = |(name, entries): (String, Result<Vec<client::admin::ConfigEntry>, client::admin::Refusal>)| {
        let membership = match entries {
            Ok(entries) => Ok(entries.first().and_then(|entry| entry.value.as_ref()?.parse().ok())),
            Err(refusal) if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Ok(None),
            Err(refusal) if name == HIDDEN => {
                Err(Error::from(refusal).requires([RequiredAcl::cluster(Operation::Describe)]))
            }
            Err(refusal) => Err(Error::from(refusal)
                .about(Resource::topic(&*name))
                .requires([RequiredAcl::topic(Operation::DescribeConfigs, &name)])),
        };
        (name, membership)
    };
    Ok(found.into_iter().map(membership).collect())
}

async fn add_topics(admin: &Admin, mirrors: &mut [Mirror]) -> Result<(), Error> {
    let metadata = admin.repeating(async || Ok(admin.cluster().metadata(None, false).await?)).await?;
    let reports = statuses(admin, metadata.brokers.iter().map(|broker| broker.id)).await;
    let mut reported = SortedMap::new();
    for (id, report) in reports {
        let statuses = report.flatten().unwrap_or_default();
        for mirror in mirrors.iter_mut() {
            let status = statuses.iter().find(|status| status.name == mirror.name());
            mirror.syncs.insert(id, status.map(|status| status.syncs.clone()));
            for topic in status.iter().flat_map(|status| &status.topics) {
                let partitions: &mut SortedMap<_, _> = reported.entry(topic.topic.clone()).or_default();
                partitions.extend(topic.partitions.iter().map(|status| ((id, status.partition), status.clone())));
            }
        }
    }
    // Including the reported names turns a mirror topic that ACLs hide into an error, instead of an omission.
    let names = metadata.topics.iter().map(|topic| &topic.name).chain(reported.keys()).collect::<SortedSet<_>>();
    let mut memberships = memberships(admin, names.into_iter()).await?;
    if let Some(Err(error)) = reported.keys().filter_map(|name| memberships.get(name)).find(|found| found.is_err()) {
        return Err(error.clone());
    }
    for topic in metadata.topics {
        let Some(Ok(Some(membership))) = memberships.remove(&topic.name) else { continue };
        let Some(mirror) = mirrors.iter_mut().find(|mirror| mirror.name() == membership.name) else { continue };
        let mut statuses = reported.remove(&topic.name).unwrap_or_default();
        let partitions = topic.partitions.iter().map(|partition| {
            let status = partition.leader.and_then(|leader| statuses.remove(&(leader, partition.index)));
            let state = PartitionState::of(&membership, partition.index, status.as_ref());
            MirrorPartition {
                index: partition.index,
                leader: partition.leader,
                leader_epoch: partition.leader_epoch,
                state,
                status,
            }
        });
        let partitions = partitions.collect();
        mirror.topics.push(MirrorTopic { name: topic.name, id: topic.id, mirror: membership, partitions });
    }
    Ok(())
}
