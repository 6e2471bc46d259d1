//! Describes topics: their configs, and the offsets, size and health of each partition.

use std::time::Duration;

use client::{
    Admin,
    admin::{AdminError, ConfigEntry, ConfigResource, ConfigSource, OffsetSpec, ResourceType},
    cluster::{ClusterError, Partition, Topic},
    consumer::Isolation,
    instant,
};
use health::{Brokers, Faults, LagQuery, MinIsr, explain, json::replicas, partitions::Health, why_unreachable};
use metadata::{racks::MIN_INSYNC_RACKS, topic_name::TRANSACTION_STATE};
use protocol::{
    ErrorCode,
    sorted::SortedMap,
    types::{BrokerId, Offset, TopicPartition},
};
use serde_json::{Value, json};
use tokio::time::Instant;
use tools_common::{Error, List, Operation, RequiredAcl, ResultExt as _, ToJson};

use super::replication_factor;
use crate::{offsets, tiered_storage};

/// How long to look for the reasons of problems.
const EXPLAIN_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct TopicDescription {
    pub topic: Topic,
    /// The configs that are set on the topic itself.
    pub configs: Vec<ConfigEntry>,
    /// In the order of the partitions of `topic`.
    pub partitions: Vec<PartitionDescription>,
    /// Whether some offsets may have no record: compaction leaves gaps, and each transaction ends with a marker.
    pub may_have_gaps: bool,
    /// Whether a controller answers, as far as we know.
    pub has_controller: bool,
    /// The brokers with replicas that this machine cannot reach although the cluster calls them up, and why.
    pub unreachable: SortedMap<BrokerId, String>,
}

/// What the metadata do not say about a partition. Offsets and size are `None` without a leader who answers.
#[derive(Debug)]
pub struct PartitionDescription {
    pub health: Health,
    /// The replicas that count as in sync, and are on a full disk.
    pub on_full_disks: Vec<BrokerId>,
    /// Whether it needs one of them to take records.
    pub needs_full_disk: bool,
    /// The replicas with damaged, missing or unusable files; `None` if none is known, and one in sync may have some.
    pub damaged: Option<Vec<BrokerId>>,
    pub start: Option<Offset>,
    pub end: Option<Offset>,
    /// The bytes on the leader's disk.
    pub size: Option<i64>,
    /// The first offset on the disk, in a tiered topic.
    pub local_start: Option<Offset>,
    /// The first offset that will be copied to the remote store.
    pub next_copy: Option<Offset>,
}

impl PartitionDescription {
    /// How many offsets it has. That is the number of its records, unless the topic has gaps.
    #[must_use]
    pub fn records(&self) -> Option<i64> {
        Some(self.end?.0 - self.start?.0)
    }
}

impl TopicDescription {
    fn new(topic: Topic, mut configs: Vec<ConfigEntry>, brokers: &Brokers, faults: &Faults) -> Self {
        let [replicas, racks] = ["min.insync.replicas", MIN_INSYNC_RACKS].map(|name| {
            let entry = configs.iter().find(|entry| entry.name == name);
            entry.and_then(|entry| entry.value.as_ref()?.parse().ok()).unwrap_or(1)
        });
        let min_isr = MinIsr { replicas, racks };
        let describe = |partition: &Partition| PartitionDescription {
            health: Health::of(&topic.name, partition, min_isr, brokers),
            on_full_disks: brokers.on_full_disks(&topic.name, partition),
            needs_full_disk: brokers.needs_full_disk(&topic, partition, min_isr),
            damaged: faults.flawed_replicas(&place(&topic, partition), partition),
            start: None,
            end: None,
            size: partition.leader.and_then(|leader| brokers.replica_size(leader, &place(&topic, partition))),
            local_start: None,
            next_copy: None,
        };
        let policy = configs.iter().find(|entry| entry.name == "cleanup.policy").and_then(|entry| entry.value.as_ref());
        let may_have_gaps = policy.is_none_or(|policy| policy.contains("compact"));
        configs.retain(|entry| entry.source == ConfigSource::Topic);
        let partitions = topic.partitions.iter().map(describe).collect();
        Self { partitions, topic, configs, may_have_gaps, has_controller: true, unreachable: SortedMap::new() }
    }

    /// Each partition with its description.
    pub fn iter(&self) -> impl Iterator<Item = (&Partition, &PartitionDescription)> {
        self.topic.partitions.iter().zip(&self.partitions)
    }

    #[must_use]
    pub fn is_tiered(&self) -> bool {
        tiered_storage::is_tiered(|name| self.configs.iter().find(|entry| entry.name == name)?.value.as_deref())
    }
}

/// Describes these topics, or all except Kafka's own if there are no names.
pub async fn describe(admin: &Admin, names: &[&str]) -> Result<List<TopicDescription>, Error> {
    let acls = [Operation::Describe, Operation::DescribeConfigs]
        .map(|operation| RequiredAcl::topics(operation, names))
        .concat();
    describe_topics(admin, names).await.requires(acls)
}

async fn describe_topics(admin: &Admin, names: &[&str]) -> Result<List<TopicDescription>, AdminError> {
    let may_hide = if names.is_empty() { Some(tools_common::may_hide_topics(admin).await) } else { None };
    let topics = find(admin, names).await?;
    let nodes = admin.describe_cluster().await?.nodes;
    let mut brokers = Brokers::of(&nodes, instant::now());
    let holders = topics.iter().flat_map(|topic| &topic.partitions).flat_map(|partition| &partition.replicas);
    brokers.describe_replicas(admin, &topics).await;
    for (id, _) in brokers.look_for_offline_logs(admin, &topics, Instant::now() + EXPLAIN_TIMEOUT).await {
        brokers.note_silence(id);
    }
    brokers.look_for_full_disks(admin).await;
    let faults = Faults::of(admin, &holders.copied().filter(|id| brokers.is_available(*id)).collect()).await;
    let unreachable = why_unreachable(admin, &nodes, &brokers).await;
    // Only reading all records would show whether a transaction has written to a topic.
    let state = admin.topics(Some(&[TRANSACTION_STATE])).await?;
    let has_transactions = state.iter().any(|topic| topic.error != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    let has_controller = brokers.look_for_moves(admin).await;
    let mut all = Vec::new();
    for topic in topics {
        let configs = configs(admin, &topic).await?;
        let mut one = TopicDescription::new(topic, configs, &brokers, &faults);
        one.unreachable = unreachable.clone();
        one.unreachable.retain(|id, _| one.topic.partitions.iter().any(|partition| partition.replicas.contains(id)));
        all.push(TopicDescription { may_have_gaps: one.may_have_gaps || has_transactions, has_controller, ..one });
    }
    add_range(admin, &mut all, &brokers).await?;
    let queries = all.iter_mut().flat_map(|TopicDescription { topic, partitions, .. }| {
        topic.partitions.iter().zip(partitions).map(|(partition, described)| LagQuery {
            partition: place(topic, partition),
            leader: partition.leader,
            // For all topics, that would take too long.
            in_sync: if names.is_empty() { Vec::new() } else { partition.isr.clone() },
            health: &mut described.health,
        })
    });
    explain(admin, &mut brokers, queries.collect(), Instant::now() + EXPLAIN_TIMEOUT).await;
    for tiered in all.chunks_mut(1).filter(|one| one[0].is_tiered()) {
        add_offsets(admin, tiered, &brokers, OffsetSpec::EarliestLocal, |one| &mut one.local_start).await?;
        add_offsets(admin, tiered, &brokers, OffsetSpec::EarliestPendingUpload, |one| &mut one.next_copy).await?;
    }
    let mut all = List::new("topics", all);
    all.may_be_incomplete = may_hide;
    Ok(all)
}

/// Describes a topic for a page that repeats this every few seconds. It relies on the `brokers` of a snapshot, looks
/// neither for tiers nor for lags. If it does not get the configs or the offsets, it also returns why.
pub async fn describe_briefly(
    admin: &Admin,
    name: &str,
    brokers: &Brokers,
) -> Result<(TopicDescription, Option<AdminError>), AdminError> {
    let unknown = || ClusterError::Topic { topic: name.to_owned(), code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION };
    let topic = find(admin, &[name]).await?.pop().ok_or_else(unknown)?;
    let configs = configs(admin, &topic).await;
    let error = configs.as_ref().err().cloned();
    let mut described = TopicDescription::new(topic, configs.unwrap_or_default(), brokers, &Faults::of_logs(brokers));
    let range = add_range(admin, std::slice::from_mut(&mut described), brokers).await;
    Ok((described, error.or(range.err())))
}

async fn find(admin: &Admin, names: &[&str]) -> Result<Vec<Topic>, AdminError> {
    let mut topics = admin.topics((!names.is_empty()).then_some(names)).await?;
    topics.retain(|topic| !names.is_empty() || !topic.internal);
    match topics.iter().find(|topic| topic.error.is_error()) {
        Some(topic) => Err(ClusterError::Topic { topic: topic.name.clone(), code: topic.error }.into()),
        None => Ok(topics),
    }
}

async fn configs(admin: &Admin, topic: &Topic) -> Result<Vec<ConfigEntry>, AdminError> {
    admin.describe_configs(&ConfigResource { kind: ResourceType::Topic, name: topic.name.clone() }, None, false).await
}

/// Adds where the partitions begin and end.
async fn add_range(admin: &Admin, topics: &mut [TopicDescription], brokers: &Brokers) -> Result<(), AdminError> {
    add_offsets(admin, topics, brokers, OffsetSpec::Earliest, |one| &mut one.start).await?;
    add_offsets(admin, topics, brokers, OffsetSpec::Latest, |one| &mut one.end).await
}

/// Sets a field of each partition to its offset at a position.
async fn add_offsets(
    admin: &Admin,
    topics: &mut [TopicDescription],
    brokers: &Brokers,
    spec: OffsetSpec,
    field: fn(&mut PartitionDescription) -> &mut Option<Offset>,
) -> Result<(), AdminError> {
    let mut wanted = Vec::new();
    for TopicDescription { topic, partitions, .. } in topics {
        // A partition without a leader who answers would leave the others without an answer.
        // One whose leader cannot open the log would hold them up until the timeout.
        let is_led = |partition: &Partition| {
            let offline = brokers.offline_logs(&topic.name, partition.index);
            partition.leader.is_some_and(|leader| brokers.is_reachable(leader) && !offline.contains(&leader))
        };
        let led = topic.partitions.iter().zip(partitions).filter(|(partition, _)| is_led(partition));
        wanted.extend(led.map(|(partition, described)| (place(topic, partition), field(described))));
    }
    let places = wanted.iter().map(|(place, _)| place);
    let found = offsets::at(admin.cluster(), places, spec, Isolation::ReadUncommitted).await?;
    wanted.into_iter().for_each(|(place, offset)| *offset = found.get(&place).copied());
    Ok(())
}

fn place(topic: &Topic, partition: &Partition) -> TopicPartition {
    TopicPartition::new(topic.name.as_str(), partition.index)
}

impl ToJson for TopicDescription {
    fn to_json(&self) -> Value {
        let number = |offset: Option<Offset>| offset.map(|offset| offset.0);
        let partitions = self.iter().map(|(partition, described @ PartitionDescription { health, .. })| {
            json!({
                "partition": partition.index,
                "leader": partition.leader.map(|id| id.0),
                "leader_epoch": partition.leader_epoch.0,
                "replicas": partition.replicas.to_json(),
                "isr": partition.isr.to_json(),
                "offline": partition.offline.to_json(),
                "state": health.state.key(),
                "missing_replicas": replicas(health, &health.missing),
                "awaited_brokers": health.awaited.to_json(),
                "slow_replicas": replicas(health, &health.slow),
                "replicas_on_full_disks": described.on_full_disks.to_json(),
                "damaged_replicas": described.damaged.as_ref().map(|ids| ids.to_json()),
                "start_offset": number(described.start),
                "local_start_offset": number(described.local_start),
                "next_copy_offset": number(described.next_copy),
                "end_offset": number(described.end),
                "size_bytes": described.size,
            })
        });
        let unreachable = self.unreachable.iter().map(|(id, error)| json!({ "broker": id.0, "error": error }));
        json!({
            "name": self.topic.name,
            "id": self.topic.id.to_string(),
            "internal": self.topic.internal,
            "replication_factor": replication_factor(&self.topic),
            "min_replication_factor": self.partitions.iter().map(|one| one.health.replicas).min(),
            "configs": self.configs.iter().map(|config| (&config.name, config.value.as_deref())).collect::<Value>(),
            "partitions": partitions.collect::<Value>(),
            "unreachable_brokers": unreachable.collect::<Value>(),
        })
    }
}
