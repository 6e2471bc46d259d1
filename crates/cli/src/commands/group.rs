//! `milena group`: list, describe and delete groups, and move their offsets.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::{Args, Subcommand};
use client::{
    Admin, Cluster,
    admin::{AdminError, CommittedOffset, GroupDescription, GroupMember, OffsetSpec, Refusal, list_offsets},
    consumer::Isolation,
    report::ages_ms,
};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{LeaderEpoch, TopicPartition},
};
use serde_json::{Value, json};
use tokio::time::Instant;

mod reset;

use super::transaction;
use crate::{
    context::{Context, Shared},
    instant,
    text::{self, Table},
};

/// List, describe and delete groups, and move their offsets
#[derive(Debug, Args)]
#[command(arg_required_else_help = true, after_help = crate::EXIT_CODES)]
pub(crate) struct Group {
    #[command(flatten)]
    pub(crate) shared: Shared,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List groups
    #[command(after_help = "Examples:\n  milena group list\n  milena group list --output json")]
    List,
    /// Show the members, offsets and lag of groups
    #[command(after_help = "Examples:\n  milena group describe billing\n  milena group describe --output json")]
    Describe {
        /// The groups; all groups if none is given
        #[arg(value_name = "GROUP")]
        groups: Vec<String>,
    },
    /// Delete groups that have no members, together with their offsets
    #[command(after_help = "Examples:\n  milena group delete billing")]
    Delete {
        /// The groups
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
    },
    ResetOffsets(reset::ResetOffsets),
}

/// Runs the command.
pub(crate) async fn run(context: &mut Context, command: &Group) -> Result<()> {
    let admin = context.admin().await?;
    match &command.action {
        Action::List => list(context, &admin).await,
        Action::Describe { groups } => describe(context, &admin, groups).await,
        Action::Delete { groups } => delete(context, &admin, groups).await,
        Action::ResetOffsets(command) => reset::run(context, &admin, command).await,
    }
}

async fn list(context: &mut Context, admin: &Admin) -> Result<()> {
    let groups = admin.list_groups().await?;
    super::warn_of_offline(admin, &context.out.program, "__consumer_offsets", "groups").await?;
    if context.out.is_json() {
        let group = |group: &client::admin::GroupListing| {
            json!({
                "group": group.id,
                "state": group.state,
                "type": group.kind,
                "protocol_type": group.protocol_type,
            })
        };
        let groups: Vec<Value> = groups.iter().map(group).collect();
        return Ok(context.out.json(&json!({ "groups": groups }))?);
    }
    if groups.is_empty() {
        return Ok(context.out.advice("There are no groups. `milena consume TOPIC --group GROUP` creates one.")?);
    }
    let mut table = Table::new(&["GROUP", "STATE", "TYPE", "OF"]);
    for group in groups {
        let or_dash = |text: String| if text.is_empty() { "-".to_owned() } else { text };
        table.row([group.id, or_dash(group.state), or_dash(group.kind), or_dash(group.protocol_type)]);
    }
    Ok(context.out.table(&table, 0)?)
}

/// The progress of a group in a partition, and the end of the partition.
struct Progress {
    partition: TopicPartition,
    /// For a share group, this is the first offset that it has not finished.
    committed: Option<CommittedOffset>,
    end: Option<i64>,
    /// How long ago the next record was written, if there is one.
    age_ms: Option<i64>,
    /// The lag according to the broker: a share group may have finished records after its offset.
    lag: Option<i64>,
}

impl Progress {
    fn lag(&self) -> Option<i64> {
        self.lag.or_else(|| Some((self.end? - self.committed.as_ref()?.offset.0).max(0)))
    }
}

/// How long to wait for the next records of a group. Without their ages, the rest of the description is still correct.
const AGES_WITHIN: Duration = Duration::from_secs(3);

async fn describe(context: &mut Context, admin: &Admin, groups: &[String]) -> Result<()> {
    let ids = match groups {
        [] => admin.list_groups().await?.into_iter().map(|group| group.id).collect(),
        groups => groups.to_vec(),
    };
    let mut all = Vec::new();
    for (i, id) in ids.iter().enumerate() {
        let about = || format!("group '{id}'");
        let group = admin.describe_group(id).await.with_context(about)?;
        let mut progress = progress(admin, &group).await.with_context(about)?;
        let lagging = progress.iter().filter(|p| p.lag().is_some_and(|lag| lag > 0));
        let next = lagging.filter_map(|p| Some((p.partition.clone(), p.committed.as_ref()?.offset))).collect();
        let mut ages = ages_ms(context.cluster().await?, next, Instant::now() + AGES_WITHIN).await;
        progress.iter_mut().for_each(|p| p.age_ms = ages.remove(&p.partition));
        if group.state == "Dead" && progress.is_empty() {
            let refusal = Refusal { code: ErrorCode::GROUP_ID_NOT_FOUND, message: String::new() };
            return Err(AdminError::from(refusal)).with_context(about);
        }
        let held = held_back(context.cluster().await?, admin, &progress).await.with_context(about)?;
        if context.out.is_json() {
            all.push(describe_json(&group, &progress, &held));
        } else {
            if i > 0 {
                context.out.line("")?;
            }
            describe_text(context, &group, &progress, &held)?;
        }
    }
    if context.out.is_json() {
        context.out.json(&json!({ "groups": all }))?;
    } else if ids.is_empty() {
        context.out.advice("There are no groups. `milena consume TOPIC --group GROUP` creates one.")?;
    }
    Ok(())
}

async fn progress(admin: &Admin, group: &GroupDescription) -> Result<Vec<Progress>> {
    let mut lags = SortedMap::new();
    let mut committed = if group.protocol_type == "share" {
        let progress = admin.share_progress(&group.id).await?;
        lags = progress.iter().filter_map(|(partition, read)| Some((partition.clone(), read.lag?))).collect();
        let committed =
            |start| CommittedOffset { offset: start, leader_epoch: LeaderEpoch::NONE, metadata: String::new() };
        progress.into_iter().map(|(partition, read)| (partition, committed(read.start))).collect()
    } else {
        admin.committed_offsets(&group.id, None).await?
    };
    let mut partitions: Vec<TopicPartition> = committed.keys().cloned().collect();
    partitions.extend(group.members.iter().flat_map(|member| member.assignment.iter().cloned()));
    partitions.sort();
    partitions.dedup();
    let mut ends = ends(admin, &partitions).await?;
    let progress = |partition: TopicPartition| Progress {
        committed: committed.remove(&partition),
        end: ends.remove(&partition),
        age_ms: None,
        lag: lags.remove(&partition),
        partition,
    };
    Ok(partitions.into_iter().map(progress).collect())
}

/// The end offsets of the partitions that exist; a topic may have been deleted since the group read it.
async fn ends(admin: &Admin, partitions: &[TopicPartition]) -> Result<SortedMap<TopicPartition, i64>> {
    let mut names: Vec<&str> = partitions.iter().map(|partition| partition.topic.as_str()).collect();
    names.dedup();
    let topics = admin.topics(Some(&names)).await?;
    let is_led = |partition: &TopicPartition| {
        let topic = topics.iter().find(|topic| topic.name == partition.topic && topic.error.is_none());
        let led = |p: &client::cluster::Partition| p.index == partition.partition && p.leader.is_some();
        topic.is_some_and(|topic| topic.partitions.iter().any(led))
    };
    let led = partitions.iter().filter(|p| is_led(p)).map(|p| (p.clone(), OffsetSpec::Latest)).collect();
    let listed = admin.list_offsets(&led).await?;
    Ok(listed.into_iter().filter_map(|(partition, listed)| Some((partition, listed.ok()?.offset.0))).collect())
}

/// The open transactions in the group's partitions. Members that read only committed records get no further.
async fn held_back(cluster: Cluster, admin: &Admin, progress: &[Progress]) -> Result<Vec<transaction::Found>> {
    let ends = progress.iter().filter_map(|p| Some((&p.partition, p.end?))).collect::<SortedMap<_, _>>();
    let places = ends.keys().map(|partition| ((*partition).clone(), OffsetSpec::Latest)).collect();
    let committed = list_offsets(&cluster, &places, Isolation::ReadCommitted).await?;
    let is_held = |partition: &TopicPartition| {
        let committed = committed.get(partition).and_then(|listed| Some(listed.as_ref().ok()?.offset.0));
        committed.zip(ends.get(partition)).is_some_and(|(committed, end)| committed < *end)
    };
    let topics = ends.keys().filter(|partition| is_held(partition)).map(|partition| partition.topic.clone());
    let topics = topics.collect::<SortedSet<_>>().iter().cloned().collect::<Vec<_>>();
    if topics.is_empty() {
        return Ok(Vec::new());
    }
    let mut found = transaction::find(admin, &topics).await?;
    found.retain(|one| is_held(&one.open.partition));
    Ok(found)
}

/// The members that read a partition. In a share group, there may be several.
fn readers<'a>(group: &'a GroupDescription, partition: &TopicPartition) -> Vec<&'a GroupMember> {
    group.members.iter().filter(|member| member.assignment.contains(partition)).collect()
}

/// The known values as a list, or a dash.
fn listed(of: &[String]) -> String {
    text::or_dash((!of.is_empty()).then(|| of.join(", ")))
}

/// How much of a reader's name to show. Names in Kafka Streams are twice as long; JSON has all of it.
const READER_LEN: usize = 40;

/// The name to show for a member: its client id, followed by the start of its member id if several members share that.
fn label(group: &GroupDescription, member: &GroupMember) -> String {
    const UNIQUE_LEN: usize = 4;
    let same = group.members.iter().filter(|other| other.client_id == member.client_id).count();
    let unique = member.id.strip_prefix(&member.client_id).unwrap_or(&member.id).trim_start_matches('-');
    match unique.get(..UNIQUE_LEN) {
        Some(unique) if same > 1 => format!("{}-{unique}", member.client_id),
        _ => member.client_id.clone(),
    }
}

fn describe_text(
    context: &mut Context,
    group: &GroupDescription,
    progress: &[Progress],
    held: &[transaction::Found],
) -> Result<()> {
    let out = &mut context.out;
    out.title(&group.id)?;
    let protocol = if group.protocol.is_empty() { String::new() } else { format!(", {} assignor", group.protocol) };
    out.line(format!("  state    {}{protocol}", group.state))?;
    out.line(format!("  members  {}", group.members.len()))?;
    let lag: i64 = progress.iter().filter_map(Progress::lag).sum();
    let age = progress.iter().filter_map(|p| p.age_ms).max().and_then(|ms| u64::try_from(ms).ok());
    let age = age.map_or_else(String::new, |ms| format!(", the oldest written {} ago", text::duration(ms)));
    out.line(format!("  lag      {}{age}", text::counted(lag, "record")))?;
    if !progress.is_empty() {
        out.line("")?;
        let mut table = Table::new(&["TOPIC", ">PARTITION", ">COMMITTED", ">END", ">LAG", "READ BY", "AT"]);
        for p in progress {
            let readers = readers(group, &p.partition);
            table.row([
                p.partition.topic.clone(),
                p.partition.partition.to_string(),
                text::or_dash(p.committed.as_ref().map(|committed| committed.offset)),
                text::or_dash(p.end),
                text::or_dash(p.lag().map(text::count)),
                listed(
                    &readers
                        .iter()
                        .map(|member| text::shortened(&label(group, member), READER_LEN))
                        .collect::<Vec<_>>(),
                ),
                listed(&readers.iter().map(|member| member.host.clone()).collect::<Vec<_>>()),
            ]);
        }
        out.table(&table, 2)?;
    }
    // Shorter ones will end soon; JSON has them.
    let long = || held.iter().filter(|one| one.is_long());
    if long().next().is_some() {
        out.line("")?;
        out.line("  Members with read_committed wait for transactions that have been open for long:")?;
        out.table(&transaction::open_table(long()), 2)?;
        transaction::advise(out, held, 2)?;
    }
    if !group.rebalances.is_empty() {
        out.line("")?;
        let mut table = Table::new(&["LAST REBALANCES", "TOOK", "BECAUSE"]);
        for rebalance in &group.rebalances {
            let took = rebalance.took_ms.map_or_else(|| "goes on".to_owned(), text::duration);
            table.row([instant::show(rebalance.began), took, rebalance.cause.clone()]);
        }
        out.table(&table, 2)?;
    }
    let idle: Vec<&GroupMember> = group.members.iter().filter(|member| member.assignment.is_empty()).collect();
    if !idle.is_empty() {
        out.line("")?;
        let mut table = Table::new(&["IDLE MEMBER", "CLIENT", "AT"]);
        for member in idle {
            table.row([member.id.clone(), member.client_id.clone(), member.host.clone()]);
        }
        out.table(&table, 2)?;
    }
    Ok(())
}

fn describe_json(group: &GroupDescription, progress: &[Progress], held: &[transaction::Found]) -> Value {
    let members = group.members.iter().map(|member| {
        json!({
            "member_id": member.id,
            "instance_id": member.instance_id,
            "client_id": member.client_id,
            "host": member.host,
            "assignment": member.assignment.iter().map(|partition| {
                json!({ "topic": partition.topic, "partition": partition.partition })
            }).collect::<Vec<_>>(),
        })
    });
    let offsets = progress.iter().map(|p| {
        json!({
            "topic": p.partition.topic,
            "partition": p.partition.partition,
            "committed_offset": p.committed.as_ref().map(|committed| committed.offset.0),
            "end_offset": p.end,
            "lag": p.lag(),
            "lag_ms": if p.lag() == Some(0) { Some(0) } else { p.age_ms },
            "metadata": p.committed.as_ref().map(|committed| committed.metadata.as_str()),
            "member_id": readers(group, &p.partition).first().map(|member| member.id.as_str()),
        })
    });
    json!({
        "group": group.id,
        "state": group.state,
        "protocol_type": group.protocol_type,
        "assignor": group.protocol,
        "members": members.collect::<Vec<_>>(),
        "rebalances": group.rebalances.iter().map(|rebalance| json!({
            "epoch": rebalance.epoch,
            "began_ms": rebalance.began.0,
            "took_ms": rebalance.took_ms,
            "cause": rebalance.cause,
        })).collect::<Vec<_>>(),
        "offsets": offsets.collect::<Vec<_>>(),
        "open_transactions": held.iter().map(transaction::open_json).collect::<Vec<_>>(),
    })
}

async fn delete(context: &mut Context, admin: &Admin, groups: &[String]) -> Result<()> {
    let mut refused = Vec::new();
    let mut done = Vec::new();
    for id in groups {
        match admin.delete_group(id).await {
            Ok(()) if !context.out.is_json() => context.out.line(format!("Deleted {id}"))?,
            Ok(()) => {}
            Err(error @ AdminError::Refused(_)) => {
                done.push(json!({ "group": id, "deleted": false }));
                refused.push((id, error));
                continue;
            }
            Err(error) => return Err(error.into()),
        }
        done.push(json!({ "group": id, "deleted": true }));
    }
    if context.out.is_json() {
        context.out.json(&json!({ "groups": done }))?;
    }
    match refused.len() {
        0 => Ok(()),
        1 => {
            let (id, error) = refused.remove(0);
            Err(error).with_context(|| format!("group '{id}'"))
        }
        _ => {
            let all: Vec<String> = refused.iter().map(|(id, error)| format!("group '{id}': {error}")).collect();
            bail!("{}", all.join("; "))
        }
    }
}
