//! `milena consume`: prints the records of topics, alone or as a member of a group.
//!
//! Without `--follow` it prints the records that exist when it starts, and ends. With `--follow` it continues until it
//! is interrupted. A member of a group commits what it has printed, and leaves the group at the end.

use std::{
    io::{self, IsTerminal},
    str::FromStr,
    time::{Duration, Instant},
};

use anyhow::Result;
use clap::{Args, ValueEnum};
use client::{
    Cluster, Consumer, GroupConsumer,
    admin::{OffsetSpec, list_offsets},
    consumer::{ConsumedRecord, ConsumerOptions, Isolation},
    group::{GroupOptions, GroupProtocol},
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Offset, TopicPartition},
};

use crate::{
    context::{Context, Shared, stopped},
    failure::Usage,
    format::{self, Format},
    instant,
    terminal::note,
};

/// How long one poll may take. This also limits how soon a rebalance is noticed.
const POLL: Duration = Duration::from_millis(500);
/// How often a member commits what it has printed.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// Print the records of topics
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  milena consume orders
  milena consume orders --follow
  milena consume orders --partition 0 --offset -10
  milena consume orders --offset @2026-11-25T08:00:00Z --format '%D %k=%v\\n'
  milena consume orders --group billing --follow --output json
  milena consume orders --isolation read_committed

Formats:
  %t  topic              %k  key            %T  timestamp in ms since 1970
  %p  partition          %v  value          %D  timestamp as a date, UTC
  %o  offset             %K  key length     %h  headers, as a=1,b=2
  %%  a percent sign     %V  value length   \\n \\t \\r \\0 \\\\ as in C

A length of -1 means null. %s and %S are the same as %v and %V, as in kcat.

With --output json, each line is an object with the keys topic, partition, offset, timestamp, timestamp_type, key, \
value and headers. Bytes that are not UTF-8 are null and follow in base64, for example in value_base64.

Exit codes:
  0  success, or interrupted
  1  the command failed
  2  the command line is wrong
  3  no broker could be reached")]
pub(crate) struct Consume {
    #[command(flatten)]
    pub(crate) shared: Shared,
    /// The topics to read
    #[arg(required = true, value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
    /// Keep printing new records until interrupted; starts at the end unless you say otherwise
    #[arg(short, long)]
    follow: bool,
    /// Start at the first record; without --follow this is the default
    #[arg(long, conflicts_with = "offset")]
    from_beginning: bool,
    /// Where to start: an offset, -N for the last N records of each partition, 'beginning', 'end', or a time such as
    /// @2026-11-25T08:00:00Z or @1700000000000
    #[arg(long, value_name = "WHERE", allow_hyphen_values = true)]
    offset: Option<Start>,
    /// Read only this partition; may be repeated
    #[arg(short, long = "partition", value_name = "N", value_delimiter = ',', conflicts_with = "group", value_parser = clap::value_parser!(i32).range(0..))]
    partitions: Vec<i32>,
    /// Read as a member of this group: continue after its committed offsets, share the partitions with the other
    /// members, and commit what is printed
    #[arg(short, long, value_name = "GROUP", conflicts_with = "offset")]
    group: Option<String>,
    /// How the members of the group get their partitions
    #[arg(long, value_name = "PROTOCOL", default_value = "classic", requires = "group")]
    group_protocol: ProtocolArg,
    /// Whether to print the records of open and aborted transactions too
    #[arg(long, value_name = "LEVEL", default_value = "read_uncommitted")]
    isolation: IsolationArg,
    /// Stop after this many records
    #[arg(short = 'n', long, value_name = "N")]
    max_records: Option<u64>,
    /// How to print a record; see below
    #[arg(long, value_name = "FORMAT", default_value = r"%v\n")]
    format: Format,
}

/// Kafka's `group.protocol`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ProtocolArg {
    /// One member assigns them, while all others wait
    Classic,
    /// The cluster assigns them (KIP-848), and members that keep theirs read on; for Kafka 4.0 and later
    Consumer,
}

/// Kafka's `isolation.level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
enum IsolationArg {
    /// All records
    ReadUncommitted,
    /// Only up to the first open transaction, and without those that were aborted
    ReadCommitted,
}

impl IsolationArg {
    fn level(self) -> Isolation {
        match self {
            Self::ReadUncommitted => Isolation::ReadUncommitted,
            Self::ReadCommitted => Isolation::ReadCommitted,
        }
    }
}

/// Where to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    At(OffsetSpec),
    /// This many records before the end.
    Last(i64),
}

impl FromStr for Start {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "beginning" | "earliest" => return Ok(Self::At(OffsetSpec::Earliest)),
            "end" | "latest" => return Ok(Self::At(OffsetSpec::Latest)),
            _ => {}
        }
        if let Some(time) = text.strip_prefix('@') {
            return Ok(Self::At(OffsetSpec::Timestamp(instant::parse(time)?)));
        }
        match text.parse::<i64>() {
            Ok(last) if last < 0 => Ok(Self::Last(-last)),
            Ok(offset) if !text.starts_with('-') => Ok(Self::At(OffsetSpec::Offset(Offset(offset)))),
            _ => Err("write an offset, -N, 'beginning', 'end' or @TIME".to_owned()),
        }
    }
}

/// Prints records until the end, the limit or Ctrl-C.
pub(crate) async fn run(context: &mut Context, command: &Consume) -> Result<()> {
    if let Some(Start::At(OffsetSpec::Timestamp(time))) = command.offset
        && io::stderr().is_terminal()
    {
        note!("From {} on:", instant::show(time));
    }
    let cluster = context.cluster_for_records().await?;
    let mut printer = Printer { left: command.max_records, format: &command.format };
    tokio::select! {
        result = async {
            match &command.group {
                None => alone(context, &cluster, command, &mut printer).await,
                Some(group) => as_member(context, &cluster, command, group, &mut printer).await,
            }
        } => result,
        result = stopped(), if command.group.is_none() => Ok(result?),
    }
}

fn consumer_options(cluster: &Cluster, command: &Consume) -> ConsumerOptions {
    ConsumerOptions {
        max_wait: POLL,
        isolation: command.isolation.level(),
        retry_for: cluster.options().retry_for,
        ..ConsumerOptions::default()
    }
}

async fn alone(context: &mut Context, cluster: &Cluster, command: &Consume, printer: &mut Printer<'_>) -> Result<()> {
    let partitions = partitions(cluster, command).await?;
    let ends = offsets(cluster, &partitions, OffsetSpec::Latest, command.isolation.level()).await?;
    let start = match (command.offset, command.from_beginning) {
        (Some(start), _) => start,
        (None, true) => Start::At(OffsetSpec::Earliest),
        (None, false) if command.follow => Start::At(OffsetSpec::Latest),
        (None, false) => Start::At(OffsetSpec::Earliest),
    };
    let starts = match start {
        Start::At(spec) => partitions.iter().map(|partition| (partition.clone(), spec)).collect(),
        Start::Last(count) => {
            let beginnings = offsets(cluster, &partitions, OffsetSpec::Earliest, command.isolation.level()).await?;
            let start = |partition: &TopicPartition| {
                let offset = beginnings[partition].max(ends[partition].plus(-count));
                (partition.clone(), OffsetSpec::Offset(offset))
            };
            partitions.iter().map(start).collect()
        }
    };
    let mut consumer = Consumer::new(cluster.clone(), consumer_options(cluster, command));
    consumer.assign_at(&starts).await?;
    loop {
        if !command.follow {
            let done: Vec<TopicPartition> =
                consumer.positions().iter().filter(|(p, at)| **at == ends[p]).map(|(p, _)| p.clone()).collect();
            done.iter().for_each(|partition| consumer.unassign(partition));
            if consumer.positions().is_empty() {
                return Ok(());
            }
        }
        let records = consumer.poll(POLL).await?;
        let wanted = |record: &&ConsumedRecord| command.follow || record.offset < ends[&place(record)];
        if !printer.print(context, records.iter().filter(wanted))? {
            return Ok(());
        }
        if !command.follow {
            let passed: Vec<TopicPartition> =
                consumer.positions().iter().filter(|(p, at)| **at > ends[p]).map(|(p, _)| p.clone()).collect();
            passed.iter().for_each(|partition| consumer.unassign(partition));
        }
    }
}

async fn as_member(
    context: &mut Context,
    cluster: &Cluster,
    command: &Consume,
    group: &str,
    printer: &mut Printer<'_>,
) -> Result<()> {
    for topic in &command.topics {
        cluster.topic(topic, false).await?;
    }
    let mut options = GroupOptions::new(group, command.topics.clone());
    options.protocol = match command.group_protocol {
        ProtocolArg::Classic => GroupProtocol::Classic,
        ProtocolArg::Consumer => GroupProtocol::Consumer,
    };
    options.consumer = consumer_options(cluster, command);
    options.start = if command.follow && !command.from_beginning { OffsetSpec::Latest } else { OffsetSpec::Earliest };
    // The committed records may be gone.
    options.consumer.reset = Some(options.start);
    let mut member = GroupConsumer::new(cluster.clone(), options);
    let read = read_as_member(context, cluster, command, &mut member, printer).await;
    // Whatever has ended it: otherwise, the group would keep the partitions for this member until its session ends.
    let closed = member.close().await;
    read?;
    Ok(closed?)
}

async fn read_as_member(
    context: &mut Context,
    cluster: &Cluster,
    command: &Consume,
    member: &mut GroupConsumer,
    printer: &mut Printer<'_>,
) -> Result<()> {
    // One future for the whole run: each one only notices the signals that come after it.
    let mut stopped = std::pin::pin!(stopped());
    let mut ends: SortedMap<TopicPartition, Offset> = SortedMap::new();
    let mut committed = Instant::now();
    let mut printed: SortedSet<TopicPartition> = SortedSet::new();
    loop {
        let records = tokio::select! {
            records = member.poll(POLL) => records?,
            result = &mut stopped => return Ok(result?),
        };
        let mut last: SortedMap<TopicPartition, Offset> = SortedMap::new();
        let room = usize::try_from(printer.left.unwrap_or(u64::MAX)).unwrap_or(usize::MAX);
        for record in records.iter().take(room) {
            last.insert(place(record), record.offset.plus(1));
        }
        printed.extend(last.keys().cloned());
        if records.len() <= room {
            // A transaction ends with a marker, which is not a record. Without this, the group would seem to lag behind
            // it forever.
            let passed = member.positions().iter().filter(|(partition, _)| printed.contains(*partition));
            last.extend(passed.map(|(partition, next)| (partition.clone(), *next)));
        }
        let go_on = printer.print(context, records.iter())?;
        last.into_iter().for_each(|(partition, next)| member.processed(partition, next));
        if !go_on {
            return Ok(());
        }
        if committed.elapsed() >= COMMIT_INTERVAL {
            member.commit().await?;
            committed = Instant::now();
        }
        if !command.follow && member.is_reading() {
            // The group may have assigned other partitions in the meantime.
            let new: Vec<TopicPartition> =
                member.positions().keys().filter(|p| !ends.contains_key(p)).cloned().collect();
            ends.extend(offsets(cluster, &new, OffsetSpec::Latest, command.isolation.level()).await?);
            if member.positions().iter().all(|(partition, at)| *at >= ends[partition]) {
                return Ok(());
            }
        }
    }
}

fn place(record: &ConsumedRecord) -> TopicPartition {
    TopicPartition::new(&*record.topic, record.partition)
}

/// The partitions to read.
async fn partitions(cluster: &Cluster, command: &Consume) -> Result<Vec<TopicPartition>> {
    let mut partitions = Vec::new();
    for name in &command.topics {
        let topic = cluster.topic(name, false).await?;
        let count = topic.partitions.len();
        if let Some(absent) = command.partitions.iter().find(|&&p| p as usize >= count) {
            return Err(Usage(format!("topic '{name}' has no partition {absent}, only 0 to {}", count - 1)).into());
        }
        let wanted = |index: &i32| command.partitions.is_empty() || command.partitions.contains(index);
        let indexes = topic.partitions.iter().map(|partition| partition.index).filter(wanted);
        partitions.extend(indexes.map(|index| TopicPartition::new(name.clone(), index)));
    }
    Ok(partitions)
}

async fn offsets(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: Isolation,
) -> Result<SortedMap<TopicPartition, Offset>> {
    let places = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
    let mut offsets = SortedMap::new();
    for (partition, listed) in list_offsets(cluster, &places, isolation).await? {
        let listed =
            listed.map_err(|code| client::consumer::ConsumeError::Partition { partition: partition.clone(), code })?;
        offsets.insert(partition, listed.offset);
    }
    Ok(offsets)
}

/// Prints records, and counts them.
struct Printer<'a> {
    /// How many more to print.
    left: Option<u64>,
    format: &'a Format,
}

impl Printer<'_> {
    /// Prints records and flushes. Returns whether to continue.
    fn print<'r>(&mut self, context: &mut Context, records: impl Iterator<Item = &'r ConsumedRecord>) -> Result<bool> {
        for record in records {
            match &mut self.left {
                Some(0) => break,
                Some(left) => *left -= 1,
                None => {}
            }
            if context.out.is_json() {
                context.out.line(format::json(record).to_string())?;
            } else {
                context.out.bytes(&self.format.record(record))?;
            }
        }
        context.out.flush()?;
        Ok(self.left != Some(0))
    }
}

#[cfg(test)]
mod tests {
    use protocol::types::Timestamp;

    use super::*;

    #[test]
    fn a_start_is_an_offset_a_word_or_a_time() {
        let at = |spec| Ok(Start::At(spec));
        assert_eq!("beginning".parse(), at(OffsetSpec::Earliest));
        assert_eq!("end".parse(), at(OffsetSpec::Latest));
        assert_eq!("42".parse(), at(OffsetSpec::Offset(Offset(42))));
        assert_eq!("-10".parse(), Ok(Start::Last(10)));
        assert_eq!("@1604188800".parse(), at(OffsetSpec::Timestamp(Timestamp(1_604_188_800_000))));
        assert_eq!("@1970-01-01".parse(), at(OffsetSpec::Timestamp(Timestamp(0))));
        for text in ["", "-", "-0", "@", "@soon", "@5", "1x", "9223372036854775808"] {
            assert!(text.parse::<Start>().is_err(), "{text}");
        }
    }
}
