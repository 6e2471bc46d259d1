//! `milena topic`: creates, lists, shows, changes and deletes topics.

use std::{str::FromStr, time::Duration};

use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand};
use client::{
    Admin,
    admin::{
        AdminError, ConfigChange, ConfigEntry, ConfigOp, ConfigResource, ConfigSource, ListedOffset, NewTopic,
        OffsetSpec, Refusal, ResourceType,
    },
    cluster::{Partition, Topic as TopicMetadata},
    report::{
        Brokers, Patient, explain,
        health::{Health, State},
    },
};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{config::Assignment, health as health_json, tiers};
use crate::{
    context::{Context, Shared},
    instant,
    text::{self, Table},
};

mod keys;

/// Create, list, describe, change and delete topics
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct Topic {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create topics
    #[command(after_help = "Examples:
  milena topic create orders
  milena topic create orders --partitions 12 --replication-factor 3
  milena topic create orders --replica-assignment 1:2:3,2:3:1
  milena topic create clicks -c retention.ms=3600000 -c segment.bytes=2000000
  milena topic create history -c remote.storage.enable=true -c retention.ms=-1")]
    Create {
        /// The names of the topics
        #[arg(required = true, value_name = "NAME", value_delimiter = ',')]
        names: Vec<String>,
        /// The number of partitions; the default is the broker's num.partitions
        #[arg(short, long, value_name = "N")]
        partitions: Option<i32>,
        /// The number of replicas of each partition; the default is the broker's default.replication.factor
        #[arg(short, long, value_name = "N")]
        replication_factor: Option<i16>,
        /// The brokers of each partition's replicas, the preferred leader first
        #[arg(long, value_name = "ID:ID:…", value_delimiter = ',', conflicts_with_all = ["partitions", "replication_factor"])]
        replica_assignment: Vec<Replicas>,
        /// A config for the topics; may be repeated
        #[arg(short, long = "config", alias = "set", value_name = "NAME=VALUE")]
        configs: Vec<Assignment>,
        /// Do not fail if a topic already exists
        #[arg(long)]
        if_not_exists: bool,
        /// Only check whether the topics can be created
        #[arg(long)]
        dry_run: bool,
    },
    /// List topics
    #[command(after_help = "Examples:\n  milena topic list\n  milena topic list --internal --output json")]
    List {
        /// Include the cluster's internal topics, such as __consumer_offsets
        #[arg(long)]
        internal: bool,
    },
    /// Show the partitions, offsets, sizes and configs of topics
    #[command(after_help = "Examples:\n  milena topic describe orders\n  milena topic describe --output json")]
    Describe {
        /// The topics; all topics except the internal ones if none is given
        #[arg(value_name = "NAME", value_delimiter = ',')]
        names: Vec<String>,
    },
    /// Change the configs of a topic, or add partitions
    #[command(after_help = "Examples:
  milena topic alter orders --partitions 24
  milena topic alter orders --set retention.ms=86400000 --unset segment.bytes")]
    Alter {
        /// The name of the topic
        name: String,
        /// The new number of partitions, which must be higher than the current one
        #[arg(short, long, value_name = "N")]
        partitions: Option<i32>,
        /// Set a config to a value; may be repeated
        #[arg(long, value_name = "NAME=VALUE")]
        set: Vec<Assignment>,
        /// Reset a config to the broker's value; may be repeated
        #[arg(long, value_name = "NAME")]
        unset: Vec<String>,
        /// Only check whether the change is possible
        #[arg(long)]
        dry_run: bool,
    },
    /// Delete topics and all their records; this cannot be undone
    #[command(after_help = "Examples:\n  milena topic delete orders\n  milena topic delete tmp-1 tmp-2 --if-exists")]
    Delete {
        /// The names of the topics
        #[arg(required = true, value_name = "NAME", value_delimiter = ',')]
        names: Vec<String>,
        /// Do not fail if a topic does not exist
        #[arg(long)]
        if_exists: bool,
    },
}

/// The brokers of one partition.
#[derive(Clone, Debug)]
struct Replicas(Vec<BrokerId>);

impl FromStr for Replicas {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let ids = text.split(':').map(|id| id.trim().parse().map(BrokerId));
        ids.collect::<Result<_, _>>()
            .map(Self)
            .map_err(|_| "write the ids of brokers with colons between them, as in 1:2:3")
    }
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &Topic) -> Result<()> {
    let admin = context.admin().await?;
    match &command.action {
        Action::Create {
            names,
            partitions,
            replication_factor,
            replica_assignment,
            configs,
            if_not_exists,
            dry_run,
        } => {
            let topics = names.iter().map(|name| NewTopic {
                name: name.clone(),
                partitions: *partitions,
                replication_factor: *replication_factor,
                assignment: (0..).zip(replica_assignment.iter().map(|replicas| replicas.0.clone())).collect(),
                configs: configs.iter().map(Assignment::config).collect(),
            });
            create(context, &admin, topics.collect(), *if_not_exists, *dry_run).await
        }
        Action::List { internal } => list(context, &admin, *internal).await,
        Action::Describe { names } => describe(context, &admin, names).await,
        Action::Alter { name, partitions, set, unset, dry_run } => {
            alter(context, &admin, name, *partitions, changes(set, unset), *dry_run).await
        }
        Action::Delete { names, if_exists } => delete(context, &admin, names, *if_exists).await,
    }
}

async fn create(
    context: &mut Context,
    admin: &Admin,
    topics: Vec<NewTopic>,
    if_not_exists: bool,
    dry_run: bool,
) -> Result<()> {
    let (mut made, mut note, mut refused) = (Vec::new(), None, Vec::new());
    for topic in topics {
        let created = match admin.create_topic(&topic, dry_run).await {
            Ok(created) => created,
            Err(AdminError::Refused(refusal)) if if_not_exists && refusal.code == ErrorCode::TOPIC_ALREADY_EXISTS => {
                if !context.out.is_json() {
                    context.out.line(format!("{} already exists", topic.name))?;
                }
                made.push(json!({ "name": topic.name, "created": false }));
                continue;
            }
            Err(AdminError::Refused(refusal)) => {
                made.push(json!({ "name": topic.name, "created": false }));
                refused.push((topic.name, refusal));
                continue;
            }
            Err(error) => return Err(error).with_context(|| format!("topic '{}'", topic.name)),
        };
        note = note.or(tiers::note(&created.configs));
        let partitions = created.partitions.or(topic.partitions);
        let replicas = created.replication_factor.or(topic.replication_factor);
        if !context.out.is_json() {
            let mut what = Vec::new();
            what.extend(partitions.map(|n| text::counted(i64::from(n), "partition")));
            what.extend(replicas.map(|n| format!("replication factor {n}")));
            let verb = if dry_run { "Could create" } else { "Created" };
            let colon = if what.is_empty() { "" } else { ": " };
            context.out.line(format!("{verb} {}{colon}{}", topic.name, what.join(", ")))?;
        }
        made.push(json!({
            "name": topic.name,
            "created": !dry_run,
            "id": Some(created.id).filter(|id| !id.is_zero()).map(|id| id.to_string()),
            "partitions": partitions,
            "replication_factor": replicas,
        }));
    }
    if context.out.is_json() && (refused.is_empty() || made.len() > 1) {
        context.out.json(&json!({ "topics": made }))?;
    } else if let Some(note) = note {
        context.out.line(note)?;
    }
    name_refused(refused)
}

/// Fails if something was refused, and says what and why.
fn name_refused(mut refused: Vec<(String, Refusal)>) -> Result<()> {
    match refused.len() {
        0 => Ok(()),
        1 => {
            let (name, refusal) = refused.remove(0);
            Err(AdminError::from(refusal)).with_context(|| format!("topic '{name}'"))
        }
        _ => {
            let all: Vec<String> = refused.iter().map(|(name, refusal)| format!("topic '{name}': {refusal}")).collect();
            bail!("{}", all.join("; "))
        }
    }
}

async fn list(context: &mut Context, admin: &Admin, internal: bool) -> Result<()> {
    let mut topics = admin.topics(None).await?;
    topics.retain(|topic| internal || !topic.internal);
    let mut brokers = Brokers::default();
    if topics.iter().any(|topic| under_replicated(topic, &brokers) > 0) {
        brokers.look_for_moves(admin).await;
    }
    if context.out.is_json() {
        let topic = |topic: &TopicMetadata| {
            json!({
                "name": topic.name,
                "id": topic.id.to_string(),
                "internal": topic.internal,
                "partitions": topic.partitions.len(),
                "replication_factor": replication_factor(topic),
                "leaderless": leaderless(topic),
                "under_replicated": under_replicated(topic, &brokers),
            })
        };
        return Ok(context.out.json(&json!({ "topics": topics.iter().map(topic).collect::<Vec<_>>() }))?);
    }
    if topics.is_empty() {
        return Ok(context.out.advice("There are no topics yet. `milena topic create NAME` creates one.")?);
    }
    let mut table = Table::new(&["TOPIC", ">PARTITIONS", ">REPLICAS", "HEALTH"]);
    for topic in &topics {
        table.row([
            topic.name.clone(),
            topic.partitions.len().to_string(),
            replication_factor(topic).to_string(),
            health(topic, &brokers),
        ]);
    }
    Ok(context.out.table(&table, 0)?)
}

fn replication_factor(topic: &TopicMetadata) -> usize {
    topic.partitions.iter().map(|partition| partition.replicas.len()).max().unwrap_or(0)
}

fn leaderless(topic: &TopicMetadata) -> usize {
    topic.partitions.iter().filter(|partition| partition.leader.is_none()).count()
}

fn under_replicated(topic: &TopicMetadata, brokers: &Brokers) -> usize {
    topic.partitions.iter().filter(|partition| brokers.lacks_replicas(&topic.name, partition)).count()
}

fn health(topic: &TopicMetadata, brokers: &Brokers) -> String {
    if topic.error.is_error() {
        return topic.error.message().to_owned();
    }
    match (leaderless(topic), under_replicated(topic, brokers)) {
        (0, 0) => "good".to_owned(),
        (0, behind) => format!("{behind} under-replicated"),
        (dead, _) => format!("{dead} without a leader"),
    }
}

/// Where the table of partitions shows the tiers: between the start and the end.
const TIERS_AT: usize = 5;

/// The offsets and size of a partition.
#[derive(Default)]
struct Extent {
    start: Option<i64>,
    end: Option<i64>,
    size: Option<i64>,
    /// The first offset on the disk, in a tiered topic.
    local_start: Option<i64>,
    /// The first offset that will be copied to the remote store.
    next_copy: Option<i64>,
}

impl Extent {
    fn records(&self) -> Option<i64> {
        Some(self.end? - self.start?)
    }
}

/// How long to look for the reasons of problems.
const EXPLAINED_WITHIN: Duration = Duration::from_secs(5);

async fn describe(context: &mut Context, admin: &Admin, names: &[String]) -> Result<()> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut topics = admin.topics((!names.is_empty()).then_some(&names)).await?;
    topics.retain(|topic| !names.is_empty() || !topic.internal);
    if let Some(topic) = topics.iter().find(|topic| topic.error.is_error()) {
        let (topic, code) = (topic.name.clone(), topic.error);
        return Err(client::cluster::ClusterError::Topic { topic, code }.into());
    }
    let mut brokers = Brokers::of(&admin.describe_cluster().await?.nodes, instant::now());
    let replicas = topics.iter().flat_map(|topic| &topic.partitions).flat_map(|partition| &partition.replicas);
    brokers.look_at(admin, replicas.copied()).await;
    brokers.look_for_offline_logs(admin, &topics, Instant::now() + EXPLAINED_WITHIN).await;
    brokers.look_for_moves(admin).await;
    let mut extents = extents(admin, &topics, &brokers).await?;
    let (mut configs, mut health) = (Vec::new(), Vec::new());
    for topic in &topics {
        let resource = ConfigResource { kind: ResourceType::Topic, name: topic.name.clone() };
        let of_topic = admin.describe_configs(&resource, None, false).await?;
        let min_isr = of_topic.iter().find(|entry| entry.name == "min.insync.replicas");
        let min_isr = min_isr.and_then(|entry| entry.value.as_ref()?.parse().ok()).unwrap_or(1);
        let judged = topic.partitions.iter().map(|partition| Health::of(&topic.name, partition, min_isr, &brokers));
        health.push(judged.collect::<Vec<_>>());
        configs.push(of_topic);
    }
    let patients = topics.iter().zip(&mut health).flat_map(|(topic, health)| {
        topic.partitions.iter().zip(health).map(|(partition, health)| Patient {
            partition: TopicPartition::new(topic.name.as_str(), partition.index),
            leader: partition.leader,
            // For all topics, that would take too long.
            in_sync: if names.is_empty() { Vec::new() } else { partition.isr.clone() },
            health,
        })
    });
    explain(admin, &mut brokers, patients.collect(), Instant::now() + EXPLAINED_WITHIN).await;
    let mut all = Vec::new();
    for (i, ((topic, configs), health)) in topics.iter().zip(&configs).zip(&health).enumerate() {
        let own: Vec<&ConfigEntry> = configs.iter().filter(|entry| entry.source == ConfigSource::Topic).collect();
        let is_tiered = tiers::is_tiered(|name| own.iter().find(|entry| entry.name == name)?.value.as_deref());
        if is_tiered {
            add_tiers(admin, topic, &mut extents).await?;
        }
        if context.out.is_json() {
            all.push(describe_json(topic, &own, &extents, health));
        } else {
            if i > 0 {
                context.out.line("")?;
            }
            describe_text(context, topic, &own, &extents, health, is_tiered)?;
        }
    }
    if context.out.is_json() {
        context.out.json(&json!({ "topics": all }))?;
    } else if topics.is_empty() {
        context.out.advice("There are no topics yet. `milena topic create NAME` creates one.")?;
    }
    Ok(())
}

/// The offsets and sizes of partitions whose leaders answer.
async fn extents(
    admin: &Admin,
    topics: &[TopicMetadata],
    brokers: &Brokers,
) -> Result<SortedMap<TopicPartition, Extent>> {
    let led = topics.iter().flat_map(|topic| {
        let led = topic.partitions.iter().filter_map(|partition| Some((partition.index, partition.leader?)));
        let led = led.filter(|(_, leader)| brokers.is_reachable(*leader));
        led.map(|(index, leader)| (TopicPartition::new(topic.name.clone(), index), leader))
    });
    let led: SortedMap<TopicPartition, BrokerId> = led.collect();
    let at = |spec: OffsetSpec| led.keys().map(|partition| (partition.clone(), spec)).collect();
    let mut extents: SortedMap<TopicPartition, Extent> = SortedMap::new();
    for (partition, listed) in admin.list_offsets(&at(OffsetSpec::Earliest)).await? {
        extents.entry(partition).or_default().start = listed.ok().map(|listed| listed.offset.0);
    }
    for (partition, listed) in admin.list_offsets(&at(OffsetSpec::Latest)).await? {
        extents.entry(partition).or_default().end = listed.ok().map(|listed| listed.offset.0);
    }
    for leader in led.values().copied().collect::<SortedSet<_>>().iter() {
        // If a broker does not report sizes, everything else is still shown.
        for replica in brokers.dirs(*leader).iter().flat_map(|dir| &dir.replicas).filter(|replica| !replica.is_future) {
            if led.get(&replica.partition) == Some(leader) {
                extents.entry(replica.partition.clone()).or_default().size = Some(replica.size);
            }
        }
    }
    Ok(extents)
}

/// Adds where the disk begins and where the copies end, if the topic's leaders have answered before.
async fn add_tiers(
    admin: &Admin,
    topic: &TopicMetadata,
    extents: &mut SortedMap<TopicPartition, Extent>,
) -> Result<()> {
    let at = |spec: OffsetSpec| {
        let answered =
            extents.iter().filter(|(partition, extent)| partition.topic == topic.name && extent.end.is_some());
        answered.map(|(partition, _)| (partition.clone(), spec)).collect::<SortedMap<_, _>>()
    };
    let (local, pending) = (at(OffsetSpec::EarliestLocal), at(OffsetSpec::EarliestPendingUpload));
    let found = |listed: Result<ListedOffset, ErrorCode>| Some(listed.ok()?.offset.0).filter(|offset| *offset >= 0);
    for (partition, listed) in admin.list_offsets(&local).await? {
        extents.entry(partition).or_default().local_start = found(listed);
    }
    for (partition, listed) in admin.list_offsets(&pending).await? {
        extents.entry(partition).or_default().next_copy = found(listed);
    }
    Ok(())
}

fn describe_text(
    context: &mut Context,
    topic: &TopicMetadata,
    configs: &[&ConfigEntry],
    extents: &SortedMap<TopicPartition, Extent>,
    health: &[Health],
    is_tiered: bool,
) -> Result<()> {
    let of = |index| extents.get(&TopicPartition::new(topic.name.clone(), index));
    let sum = |part: fn(&Extent) -> Option<i64>| -> i64 {
        topic.partitions.iter().filter_map(|partition| of(partition.index).and_then(part)).sum()
    };
    let out = &mut context.out;
    out.title(&topic.name)?;
    if !topic.id.is_zero() {
        out.line(format!("  id          {}", topic.id))?;
    }
    let partitions = text::counted(topic.partitions.len() as i64, "partition");
    let replicas = || health.iter().map(|health| health.replicas);
    let (least, most) = (replicas().min().unwrap_or(0), replicas().max().unwrap_or(0));
    let factor = if least == most { most.to_string() } else { format!("{least} to {most}") };
    out.line(format!("  partitions  {partitions}, replication factor {factor}"))?;
    let records = text::counted(sum(Extent::records), "record");
    let on_the_disk = if is_tiered { " on the disk" } else { "" };
    out.line(format!("  holds       {records}, {}{on_the_disk}", text::size(sum(|extent| extent.size))))?;
    for (i, config) in configs.iter().enumerate() {
        let label = if i == 0 { "configs" } else { "" };
        out.line(format!("  {label:<10}  {} = {}", config.name, config.value.as_deref().unwrap_or("(hidden)")))?;
    }
    out.line("")?;
    let mut columns = vec![">PARTITION", ">LEADER", "REPLICAS", "IN SYNC", ">START", ">END", ">RECORDS", ">SIZE"];
    if is_tiered {
        columns.splice(TIERS_AT..TIERS_AT, [">DISK START", ">NEXT COPY"]);
    }
    let mut table = Table::new(&columns);
    let none = Extent::default();
    for partition in &topic.partitions {
        let extent = of(partition.index).unwrap_or(&none);
        let mut row = vec![
            partition.index.to_string(),
            partition.leader.map_or_else(|| "none".to_owned(), |id| id.to_string()),
            text::list(&partition.replicas),
            text::list(&partition.isr),
            text::or_dash(extent.start),
            text::or_dash(extent.end),
            text::or_dash(extent.records().map(text::count)),
            text::or_dash(extent.size.map(text::size)),
        ];
        if is_tiered {
            row.splice(TIERS_AT..TIERS_AT, [extent.local_start, extent.next_copy].map(text::or_dash));
        }
        table.row(row);
    }
    out.table(&table, 2)?;
    let mut told = Vec::new();
    for (partition, health) in topic.partitions.iter().zip(health) {
        if health.state != State::Good {
            told.push(format!("  partition {} is {}: {}", partition.index, health.state, health.reasons()));
        }
        let slow = health.slow();
        if !slow.is_empty() {
            told.push(format!("  producers with acks=all wait for partition {}: {slow}", partition.index));
        }
    }
    if !told.is_empty() {
        out.line("")?;
    }
    for line in told {
        out.line(line)?;
    }
    if topic.partitions.iter().any(|partition| partition.leader.is_none()) {
        out.line("  Start the brokers again that are down. If they are lost for good, this lets another replica lead, without")?;
        out.line("  their last records: kafka-leader-election --election-type unclean")?;
    }
    Ok(())
}

fn describe_json(
    topic: &TopicMetadata,
    configs: &[&ConfigEntry],
    extents: &SortedMap<TopicPartition, Extent>,
    health: &[Health],
) -> Value {
    let none = Extent::default();
    let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect::<Vec<_>>();
    let partition = |(partition, health): (&Partition, &Health)| {
        let extent = extents.get(&TopicPartition::new(topic.name.clone(), partition.index)).unwrap_or(&none);
        json!({
            "partition": partition.index,
            "leader": partition.leader.map(|id| id.0),
            "leader_epoch": partition.leader_epoch.0,
            "replicas": ids(&partition.replicas),
            "isr": ids(&partition.isr),
            "offline": ids(&partition.offline),
            "state": health.state.key(),
            "missing_replicas": health_json::replicas(health, &health.missing),
            "awaited_brokers": health_json::ids(&health.awaited),
            "slow_replicas": health_json::replicas(health, &health.slow),
            "start_offset": extent.start,
            "local_start_offset": extent.local_start,
            "next_copy_offset": extent.next_copy,
            "end_offset": extent.end,
            "size_bytes": extent.size,
        })
    };
    let configs: serde_json::Map<String, Value> =
        configs.iter().map(|config| (config.name.clone(), json!(config.value))).collect();
    json!({
        "name": topic.name,
        "id": topic.id.to_string(),
        "internal": topic.internal,
        "replication_factor": replication_factor(topic),
        "configs": configs,
        "partitions": topic.partitions.iter().zip(health).map(partition).collect::<Vec<_>>(),
    })
}

fn changes(set: &[Assignment], unset: &[String]) -> Vec<ConfigChange> {
    let set = set.iter().map(|assignment| assignment.change(ConfigOp::Set));
    let unset = unset.iter().map(|name| ConfigChange { name: name.clone(), op: ConfigOp::Delete, value: None });
    set.chain(unset).collect()
}

async fn alter(
    context: &mut Context,
    admin: &Admin,
    name: &str,
    partitions: Option<i32>,
    changes: Vec<ConfigChange>,
    dry_run: bool,
) -> Result<()> {
    if partitions.is_none() && changes.is_empty() {
        return Err(crate::failure::Usage("say what to change: --partitions, --set or --unset".to_owned()).into());
    }
    let about = || format!("topic '{name}'");
    let (mut done, mut note) = (Vec::new(), None);
    if let Some(count) = partitions {
        keys::check_unused(admin, name).await.with_context(about)?;
        // Before the configs: a shorter retention deletes records at once.
        admin.create_partitions(name, count, true).await.with_context(about)?;
    }
    if !changes.is_empty() {
        let resource = ConfigResource { kind: ResourceType::Topic, name: name.to_owned() };
        admin.alter_configs(&resource, &changes, dry_run).await.with_context(about)?;
        done.extend(changes.iter().map(super::config::describe_change));
        note = tiers::note_after(admin, &resource, &changes).await;
    }
    if let Some(count) = partitions {
        admin.create_partitions(name, count, dry_run).await.with_context(about)?;
        done.push(text::counted(i64::from(count), "partition"));
    }
    if context.out.is_json() {
        context.out.json(&json!({ "name": name, "changed": !dry_run, "partitions": partitions }))?;
    } else {
        let verb = if dry_run { "Could change" } else { "Changed" };
        context.out.line(format!("{verb} {name}: {}", done.join(", ")))?;
        note.map_or(Ok(()), |note| context.out.line(note))?;
    }
    Ok(())
}

async fn delete(context: &mut Context, admin: &Admin, names: &[String], if_exists: bool) -> Result<()> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut refused = Vec::new();
    let mut topics = Vec::new();
    for (name, result) in admin.delete_topics(&names).await? {
        let deleted = result.is_ok();
        match result {
            Ok(()) if !context.out.is_json() => context.out.line(format!("Deleted {name}"))?,
            Err(refusal) if if_exists && refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                if !context.out.is_json() {
                    context.out.line(format!("{name} does not exist"))?;
                }
            }
            Err(refusal) => refused.push((name.clone(), refusal)),
            Ok(()) => {}
        }
        topics.push(json!({ "name": name, "deleted": deleted }));
    }
    if context.out.is_json() {
        context.out.json(&json!({ "topics": topics }))?;
    }
    name_refused(refused)
}
