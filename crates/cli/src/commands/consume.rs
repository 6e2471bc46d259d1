//! `milena consume`: prints the records of topics, alone or as a member of a group.
//!
//! Without `--follow` it prints the records that exist when it starts, and ends. With `--follow` it continues until it
//! is interrupted. A member of a group commits what it has printed or filtered out, and
//! leaves the group at the end.

use std::{
    io::{self, BufWriter, IsTerminal},
    pin::{Pin, pin},
    time::{Duration, Instant},
};

use anyhow::{Error, Result};
use clap::{ArgGroup, Args, ValueEnum};
use client::{
    Cluster, GroupConsumer,
    admin::OffsetSpec,
    consumer::{ConsumeError, ConsumedRecord, ConsumerOptions, Filter, Isolation, OffsetAndEpoch},
    group::{GroupError, GroupOptions, GroupProtocol},
};
use tools::{
    consume::{
        End, Format, POLL, Printer, ReadError, Reader, Selection, Span, Start, Topics, by_partition, has_reached,
        recreated, rewound,
    },
    offsets::PartitionOffsets,
};

use super::data_types::DataTypes;
use crate::{
    context::{Context, Out, Shared, stopped},
    failure::{Usage, classify},
    habits, instant,
    terminal::note,
    text, units,
};

mod output;
mod share;

/// The exit code if `--max-time` ends it early.
const TIME_IS_UP: u8 = 4;
/// How often a member commits what it has printed.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// Half of a Linux pipe: few system calls, while the reader can still drain one write during the next.
const OUTPUT_BUFFER_BYTES: usize = 32 << 10;

/// Consume records from topics and print them
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  milena consume orders
  milena consume orders --follow
  milena consume orders --partition 0 --offset -10
  milena consume orders --offset 10:20
  milena consume orders --offset @-1h --value-contains order-4711
  milena consume --regex 'orders.*' --follow -n 1 --max-time 30s
  milena consume orders --offset @2026-11-25T08:00:00Z --format '%D %k=%v\\n'
  milena consume orders --group billing --follow --output json
  milena consume orders --isolation read_committed
  milena consume orders --decode
  milena consume counts --value-type long --format '%k %v\\n'
  milena consume orders --value-contains müller --ignore-case --format csv
  milena consume jobs --share-group workers

Formats:
  %t  topic              %k  key            %T  timestamp in ms since 1970
  %p  partition          %v  value          %D  timestamp as a date, UTC
  %o  offset             %K  key length     %h  headers, as a=1,b=2
  %%  a percent sign     %V  value length   \\n \\t \\r \\0 \\\\ as in C

A length of -1 means null. %s and %S are the same as %v and %V, as in kcat. At a terminal, JSON escapes such as \\u00fc \
appear as characters; pipes and files receive the original bytes.

--format csv is for spreadsheets: it shows binary data in hex, and puts an apostrophe before anything that looks like \
a formula.

With --output json, each line is an object with the keys topic, partition, offset, timestamp, timestamp_type, key, \
value and headers. Bytes that are not UTF-8 are null and follow in base64, for example in value_base64. `milena \
produce --input json` reads such lines. --decode and the type options add key_decoded, key_schema_id, value_decoded and value_schema_id, \
which are null for data that was not decoded.

Exit codes:
  0  success, or interrupted
  1  the command failed
  2  the command line is invalid
  3  no broker could be reached, or authentication failed
  4  --max-time elapsed before reaching the end, or before -n records")]
#[command(group = ArgGroup::new("filters").multiple(true))]
pub(crate) struct Consume {
    #[command(flatten)]
    pub(crate) shared: Shared,
    /// The topics to consume, separated by spaces or commas; * matches any text, except in internal topics
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Treat each TOPIC as a regular expression that matches whole names, such as 'orders.*'
    #[arg(short, long)]
    regex: bool,
    /// Keep printing new records until interrupted; starts at the end by default
    #[arg(short, long)]
    follow: bool,
    /// Start at the first record; without --follow this is the default
    #[arg(long, conflicts_with = "offset")]
    from_beginning: bool,
    /// Where to start: an offset, -N for the last N records of each partition, 'beginning', 'end', or a time such as
    /// @-1h, @2026-11-25T08:00:00Z or @1700000000000. FROM:TO is the same as --offset FROM --until TO
    #[arg(long, value_name = "WHERE", allow_hyphen_values = true, value_parser = TypedSpan::parse)]
    offset: Option<TypedSpan>,
    /// Stop before this offset of each partition, or before its first record at or after a time such as @-10m
    #[arg(long, value_name = "WHERE", conflicts_with_all = ["follow", "group"])]
    until: Option<End>,
    /// Print only records with this key
    #[arg(long, value_name = "KEY", group = "filters", allow_negative_numbers = true)]
    key: Option<String>,
    /// Print only records whose key contains this text
    #[arg(long, value_name = "TEXT", group = "filters")]
    key_contains: Option<String>,
    /// Print only records whose value contains this text
    #[arg(long, value_name = "TEXT", group = "filters")]
    value_contains: Option<String>,
    /// Ignore case in --key, --key-contains and --value-contains
    #[arg(short, long, requires = "filters")]
    ignore_case: bool,
    /// Read only this partition; may be repeated
    #[arg(short, long = "partition", value_name = "N", value_delimiter = ',', conflicts_with = "group", value_parser = clap::value_parser!(i32).range(0..))]
    partitions: Vec<i32>,
    /// Consume as a member of this group: resume from its committed offsets, share partitions with the other members,
    /// and commit offsets, including those of filtered-out records. In a partition with no committed offset, --follow
    /// starts at the log end offset and commits it, unless --from-beginning is set
    #[arg(short, long, value_name = "GROUP", conflicts_with = "offset")]
    group: Option<String>,
    /// Consume as a member of this share group, and acknowledge each printed record; implies --follow
    ///
    /// The group's configs determine the isolation level and the start, which is the log end offset by default. Filters
    /// are not supported, because the group would eventually drop the records that they hide. With a pipe or a Unix
    /// socket, a record is acknowledged once the next program has read it, even if that program then fails or discards
    /// it.
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["group", "group_protocol", "filters", "partitions"])]
    #[arg(conflicts_with_all = ["offset", "until", "isolation"])]
    share_group: Option<String>,
    /// The group's rebalance protocol
    #[arg(long, value_name = "PROTOCOL", default_value = "classic", requires = "group")]
    group_protocol: ProtocolArg,
    /// The isolation level for transactional records
    #[arg(long, value_name = "LEVEL", default_value = "read_uncommitted")]
    isolation: IsolationArg,
    /// Stop after this many records
    #[arg(short = 'n', long, value_name = "N")]
    max_records: Option<u64>,
    /// Stop after this time, such as 30s; a bare number means seconds
    #[arg(long, value_name = "DURATION", value_parser = units::limit)]
    max_time: Option<Duration>,
    /// The record format: a format string (see below), 'json' or 'csv'
    #[arg(long, value_name = "FORMAT", default_value = r"%v\n")]
    format: Format,
    /// Decode keys and values that reference a schema and print them as JSON; filters also match the decoded text.
    /// Other data is printed unchanged
    #[arg(long)]
    decode: bool,
    #[command(flatten)]
    types: DataTypes,
    #[command(flatten)]
    place: super::schema::Place,
}

/// The value of `--offset`.
#[derive(Clone, Copy, Debug)]
struct TypedSpan {
    span: Span,
    /// In rpk, `+5` counts from the first record.
    has_plus: bool,
}

impl TypedSpan {
    fn parse(text: &str) -> Result<Self, &'static str> {
        Ok(Self { span: text.parse()?, has_plus: text.starts_with('+') })
    }
}

/// Kafka's `group.protocol`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ProtocolArg {
    /// The group leader assigns partitions while the other members wait
    Classic,
    /// The broker assigns partitions incrementally (KIP-848); requires Kafka 4.0 or later
    Consumer,
}

/// Kafka's `isolation.level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
enum IsolationArg {
    /// All records
    ReadUncommitted,
    /// Records up to the first open transaction, excluding aborted transactions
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

impl Consume {
    fn span(&self) -> Result<Span, Usage> {
        let usual = if self.follow && !self.from_beginning { OffsetSpec::Latest } else { OffsetSpec::Earliest };
        let Span { start, end } = self.offset.map_or(Span { start: Start::At(usual), end: None }, |typed| typed.span);
        let span = match end {
            Some(_) if self.until.is_some() => Err("--until cannot be used with an --offset range that has an end"),
            Some(_) if self.follow => Err("--follow cannot be used with an --offset range that has an end"),
            _ => Span::new(start, end.or(self.until)),
        };
        span.map_err(|problem| Usage(problem.to_owned()))
    }

    fn follows(&self) -> bool {
        self.follow || self.share_group.is_some()
    }

    fn has_format(&self, name: &str) -> bool {
        name.parse().as_ref() == Ok(&self.format)
    }

    fn filter(&self) -> Result<Filter, Usage> {
        // Filters see decoded text, so a typed key needs its canonical form: 1.0 for the double 1.
        let key = match self.key.as_ref().zip(self.types.key_type) {
            Some((key, data_type)) => {
                let canonical = data_type.encode(key.as_bytes()).and_then(|bytes| data_type.decode(&bytes));
                Some(canonical.map_err(|error| Usage(format!("--key {key}: {error}")))?)
            }
            None => self.key.clone(),
        };
        Ok(Filter::new(key.as_deref(), self.key_contains.as_deref(), self.value_contains.as_deref(), self.ignore_case))
    }

    /// Makes a printer decode as the options specify.
    fn decoding(&self, mut printer: Printer, registry: Option<&registry::Client>) -> Printer {
        printer.decode_as(self.types.get());
        if let Some(client) = registry {
            printer.decode_with(tools_common::schemas::Decoder::new(Some(client.clone())));
        }
        printer
    }

    /// Warns of options that mean something else in other tools.
    fn warn(&self, is_json: bool) {
        if is_json && !self.has_format("json") && habits::is_typed("--format") {
            note!("warning: --format has no effect with --output json");
        } else if self.format.is_constant() && !is_json && !self.has_format("csv") {
            note!(r"warning: --format contains no record fields; '%k %v\n' prints key and value");
        } else if self.format.has_modifier() {
            note!(
                "warning: --format does not support modifiers such as {{hex}}, and prints them literally; see \
                 --value-type and --output json"
            );
        }
        if self.follow && self.topics.len() > 1 && self.topics.iter().any(|topic| topic == "json") {
            note!("warning: -f means --follow, so json is a topic; for JSON, use --output json");
        }
        if let Some(TypedSpan { span, has_plus: true }) = self.offset
            && let Start::At(OffsetSpec::Offset(offset)) = span.start
        {
            note!(
                "warning: +{offset} means offset {offset}; unlike in rpk, it is not relative to the log start offset"
            );
        }
        if let Some(group) = &self.group
            && [&self.key, &self.key_contains, &self.value_contains].iter().any(|filter| filter.is_some())
        {
            note!("warning: group '{group}' also commits the offsets of filtered-out records, so it will skip them");
        }
        if !self.regex && self.topics.iter().any(|topic| topic.contains('^')) {
            note!("warning: a regular expression requires --regex, as in --regex 'orders.*'");
        }
        if self.follow && self.max_records.is_some() && self.max_time.is_none() && habits::is_typed("--timeout") {
            note!("warning: --timeout limits only retries; --max-time limits the wait for records");
        }
    }

    fn consumer_options(&self, cluster: &Cluster) -> ConsumerOptions {
        ConsumerOptions {
            max_wait: POLL,
            isolation: self.isolation.level(),
            retry_for: cluster.options().retry_for,
            reads_what_it_can: true,
            ..ConsumerOptions::default()
        }
    }
}

/// What has ended the reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    /// The last record that is wanted, or a signal.
    Asked,
    TimeIsUp,
}

/// Waits for a signal or the time limit. One serves the whole run, as it only notices the signals that come after it.
type Stop<'a> = Pin<&'a mut dyn Future<Output = io::Result<Ending>>>;

/// A run of the command.
struct Run<'a> {
    command: &'a Consume,
    cluster: Cluster,
    topics: Topics,
    out: &'a mut Out,
    printer: Printer,
    registry: Option<registry::Client>,
    /// Whether it reads all its partitions, so that a time without records means that there were none.
    is_reading: bool,
}

/// Prints records until the end, a limit or Ctrl-C.
pub(crate) async fn run(context: &mut Context, command: &Consume) -> Result<()> {
    let span = command.span()?;
    if command.place.is_given() && !command.decode {
        return Err(Usage("--registry requires --decode".to_owned()).into());
    }
    if let Some(group) = command.share_group.as_ref().filter(|_| command.from_beginning) {
        let group = client::escape::operands(&[group]);
        return Err(Usage(format!(
            "--from-beginning does not apply to share groups; before the group first consumes a topic, run \
             `milena config alter group --set share.auto.offset.reset=earliest {group}`"
        ))
        .into());
    }
    let topics = Topics(tools::topic::Selector::new(&command.topics, command.regex)?);
    match (consume(context, command, topics.clone(), span).await, context.connected()) {
        (Err(error), Some(cluster)) => {
            let group = command.group.as_deref().or(command.share_group.as_deref());
            Err(topics.annotate(classify(error), group, &cluster).await.into())
        }
        (result, _) => result,
    }
}

async fn consume(context: &mut Context, command: &Consume, topics: Topics, span: Span) -> Result<()> {
    let is_json = context.out.is_json() || command.has_format("json");
    let filter = command.filter()?;
    command.warn(is_json);
    if let Start::At(OffsetSpec::Timestamp(time)) = span.start
        && io::stderr().is_terminal()
    {
        note!("Starting at {}:", instant::show(time));
    }
    let limit = tokio::time::sleep(command.max_time.unwrap_or(Duration::MAX));
    let mut stop = pin!(async {
        tokio::select! {
            result = stopped() => result.map(|()| Ending::Asked),
            () = limit => Ok(Ending::TimeIsUp),
        }
    });
    let time_is_up = |what: &str| {
        let limit = text::duration(command.max_time.unwrap_or_default().as_millis() as u64);
        Err(tools_common::Error::interrupted(format!("the time limit of {limit} expired {what}"), TIME_IS_UP).into())
    };
    let cluster = tokio::select! {
        cluster = context.cluster_for_records(true) => cluster?,
        ending = &mut stop => return match ending? {
            Ending::Asked => Ok(()),
            Ending::TimeIsUp => time_is_up("before a broker responded"),
        },
    };
    let mut printer = match !is_json && command.has_format("csv") {
        true => Printer::csv(filter, command.max_records),
        false => Printer::new((!is_json).then(|| command.format.clone()), filter, command.max_records),
    };
    if io::stdout().is_terminal() {
        printer.unescape_json();
    }
    let registry = if command.decode { Some(command.place.client(context).await?) } else { None };
    let printer = command.decoding(printer, registry.as_ref());
    let mut run = Run { command, cluster, topics, out: &mut context.out, printer, registry, is_reading: false };
    let ending = match (&command.group, &command.share_group) {
        (Some(group), _) => run.in_group(group, stop).await?,
        (None, Some(group)) => run.in_share_group(group, stop).await?,
        (None, None) => tokio::select! {
            result = run.alone(span) => result.map(|()| Ending::Asked)?,
            ending = stop => ending?,
        },
    };
    // CSV has a header even without records.
    run.print(&[]).await?;
    let printed = run.printer.printed() as i64;
    match (ending, command.max_records) {
        (Ending::Asked, _) => Ok(()),
        (_, Some(max)) => {
            time_is_up(&format!("after {} of {}", text::count(printed), text::counted(max as i64, "record")))
        }
        _ if !run.is_reading && command.group.is_none() && command.share_group.is_none() => time_is_up(
            "while waiting for partitions; `milena cluster describe` shows whether their leaders are reachable",
        ),
        _ if !run.is_reading => time_is_up("while waiting for partitions"),
        _ if !command.follows() => time_is_up(&format!("before the end, after {}", text::counted(printed, "record"))),
        _ => Ok(()),
    }
}

/// A full disk on this machine must not read like one of a broker.
fn of_output(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot write the output: {error}"))
}

async fn print_to<'r>(
    out: &mut dyn io::Write,
    printer: &mut Printer,
    records: &'r [ConsumedRecord],
) -> Result<&'r [ConsumedRecord]> {
    printer.prepare(records).await?;
    let handled = printer.print(records, out).map_err(of_output)?;
    printer.take_warnings().iter().for_each(|warning| note!("warning: {warning}"));
    Ok(handled)
}

/// Hints follow from the client's own error.
fn plain(error: ReadError) -> Error {
    match error {
        ReadError::Consume(error) => error.into(),
        ReadError::Schema(error) => error.into(),
        error => error.into(),
    }
}

impl Run<'_> {
    /// Brokers leave out of their lists what a user may not see, and do not say so.
    async fn warn_of_hidden<T>(&self, found: &Result<T, ReadError>) {
        if self.topics.is_pattern()
            && matches!(found, Ok(_) | Err(ReadError::NoMatch(_)))
            && tools_common::may_hide_topics(&client::Admin::new(self.cluster.clone())).await
        {
            note!("warning: ACLs may hide topics from this user; the pattern matches only authorized topics");
        }
    }

    async fn alone(&mut self, span: Span) -> Result<()> {
        let command = self.command;
        let (topics, partitions) = (self.topics.clone(), command.partitions.clone());
        let filter = command.decoding(Printer::new(None, command.filter()?, None), self.registry.as_ref());
        let selection = Selection { topics, partitions, span, filter, follows: command.follow };
        let options = command.consumer_options(&self.cluster);
        let reader = Reader::new(self.cluster.clone(), options, selection).await;
        self.warn_of_hidden(&reader).await;
        let mut reader = reader.map_err(plain)?;
        while !self.printer.is_done() {
            self.is_reading = reader.is_reading();
            let records = reader.next().await;
            reader.take_warnings().iter().for_each(|warning| note!("warning: {warning}"));
            let Some(records) = records.map_err(plain)? else { break };
            self.print(&records).await?;
        }
        Ok(())
    }

    /// Returns the first records, which it has printed or filtered out.
    async fn print<'r>(&mut self, records: &'r [ConsumedRecord]) -> Result<&'r [ConsumedRecord]> {
        print_to(&mut BufWriter::with_capacity(OUTPUT_BUFFER_BYTES, self.out.raw()), &mut self.printer, records).await
    }

    /// The topics for a group, and whether they were created after the command started.
    async fn subscription(&self) -> Result<(Vec<String>, bool)> {
        let found = self.topics.find(&self.cluster).await;
        self.warn_of_hidden(&found).await;
        let (topics, are_new) = match found {
            Err(ReadError::NoMatch(_)) if self.command.follows() => {
                note!("warning: {}", self.topics.no_match_yet());
                (self.topics.wait_for_match(&self.cluster).await, true)
            }
            topics => (topics, false),
        };
        Ok((topics.map_err(plain)?.into_iter().map(|topic| topic.name).collect(), are_new))
    }

    async fn in_group(&mut self, group: &str, mut stop: Stop<'_>) -> Result<Ending> {
        let command = self.command;
        let (topics, are_new) = tokio::select! {
            found = self.subscription() => found?,
            ending = &mut stop => return Ok(ending?),
        };
        let mut options = GroupOptions::new(group, topics);
        options.protocol = match command.group_protocol {
            ProtocolArg::Classic => GroupProtocol::Classic,
            ProtocolArg::Consumer => GroupProtocol::Consumer,
        };
        options.consumer = command.consumer_options(&self.cluster);
        options.start = if command.follow && !command.from_beginning && !are_new {
            OffsetSpec::Latest
        } else {
            OffsetSpec::Earliest
        };
        options.commits_start = options.start == OffsetSpec::Latest;
        // The committed records may be gone.
        options.consumer.reset = Some(options.start);
        let mut member = GroupConsumer::new(self.cluster.clone(), options);
        let read = tokio::select! {
            read = self.read_in_group(group, &mut member) => read.map(|()| Ending::Asked),
            ending = stop => ending.map_err(Error::from),
        };
        warn_of_skipped(group, &mut member);
        // Whatever has ended it: otherwise, the group would keep the partitions for this member until its session ends.
        let closed = member.close().await;
        let ending = read?;
        closed?;
        Ok(ending)
    }

    async fn read_in_group(&mut self, group: &str, member: &mut GroupConsumer) -> Result<()> {
        let (mut ends, mut committed) = (PartitionOffsets::new(), Instant::now());
        loop {
            let records = match member.poll(POLL).await {
                Err(GroupError::Consume(ConsumeError::Recreated { topic })) if self.command.follow => {
                    note!("warning: {}", recreated(&topic));
                    continue;
                }
                records => records?,
            };
            warn_of_skipped(group, member);
            for one in member.take_rewound() {
                note!("warning: {}", rewound(&format!("group '{group}'"), &one));
                member.processed(one.partition.clone(), member.consumer().with_epoch(&one.partition, one.to));
                ends.remove(&one.partition);
            }
            for (partition, missed) in member.take_missed() {
                let offsets = match (missed.start.0, missed.end.0 - 1) {
                    (first, last) if first == last => format!("offset {first} of {partition} was"),
                    (first, last) => format!("offsets {first}-{last} of {partition} were"),
                };
                note!("warning: {offsets} deleted before group '{group}' caught up; resuming at offset {}", missed.end);
                member.processed(partition, missed.end.into());
            }
            let handled = self.print(&records).await?;
            for (partition, run) in by_partition(handled) {
                let last = &run[run.len() - 1];
                member.processed(partition, OffsetAndEpoch { offset: last.offset.plus(1), epoch: last.leader_epoch });
            }
            if handled.len() == records.len() {
                // A transaction ends with a marker, which is not a record. Without this, the group would seem to lag
                // behind it forever.
                let mut passed = member.positions().clone();
                passed.retain(|partition, next| !member.consumer().has_set_aside(partition) && next.0 >= 0);
                for (partition, next) in passed {
                    let next = member.consumer().with_epoch(&partition, next);
                    member.processed(partition, next);
                }
            }
            if self.printer.is_done() {
                return Ok(());
            }
            if committed.elapsed() >= COMMIT_INTERVAL {
                member.commit().await?;
                committed = Instant::now();
            }
            let consumer = member.consumer();
            self.is_reading =
                member.is_reading() && !consumer.positions().keys().any(|one| consumer.has_set_aside(one));
            if member.is_reading() {
                // The group may have assigned other partitions in the meantime.
                let new =
                    consumer.positions().keys().filter(|one| !ends.contains_key(*one) && !consumer.has_set_aside(one));
                let new = new.map(|partition| (partition.clone(), OffsetSpec::Latest)).collect();
                ends.extend(consumer.locate(&new).await?);
                if has_reached(consumer, &ends, self.command.follow)? && !self.command.follow {
                    return Ok(());
                }
            }
        }
    }
}

/// Once the group has a commit there, nothing shows that it has never read the records before it.
fn warn_of_skipped(group: &str, member: &mut GroupConsumer) {
    let partitions = member.take_skipping();
    let Some(first) = partitions.first() else { return };
    let others = match partitions.len() - 1 {
        0 => String::new(),
        more => format!(" and {}", text::counted(more as i64, "other partition")),
    };
    note!(
        "warning: group '{group}' had no committed offset for {first}{others}, so it skips existing records and \
         commits the log end offset; use `group reset-offsets` to rewind"
    );
}
