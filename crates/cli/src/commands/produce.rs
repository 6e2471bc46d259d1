//! `milena produce`: writes each line of standard input or of a file as a record.
//!
//! A separate thread reads the lines, because a read from a terminal cannot be interrupted. The lines are sent as soon
//! as no more arrive for a moment. So a line that is typed by hand is sent at once, and a file in large batches.
//!
//! With a transactional id, all lines are one transaction: they are committed at the end of the input, and aborted if
//! anything fails or the command is interrupted.

use std::{
    fs::File,
    io::{self, IsTerminal, Read},
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context as _, Error, Result, anyhow, bail};
use clap::{Args, ValueEnum};
use client::{
    Admin, Cluster,
    producer::{Acks, ProduceError, Producer, ProducerOptions},
};
use protocol::records::{Compression, CompressionType};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::{mpsc, oneshot},
    time::timeout,
};
use tools::{
    partitioner::{self, Partitioner},
    produce::{Import, ImportError, Input, Key, Layout, LineSet, Separator},
    tombstone::{self, IncompleteSearch},
    writer::Placed,
};
use tools_common::schemas::{Encoder, Part};

use super::{config::Assignment, data_types::DataTypes};
use crate::{
    context::{Context, Shared, stopped},
    failure::{Usage, classify},
    habits,
    input::{Line, Lines},
    terminal::note,
    units,
};

mod csv;
mod expired;
mod report;

/// How long to wait for another line before sending.
const LINGER: Duration = Duration::from_millis(5);
/// How many chunks of lines may wait to be sent.
const CHUNKS: usize = 16;
/// The most lines in a chunk.
const CHUNK_LINES: usize = 1000;
/// How long to wait for brokers after a signal, so that it is known which lines are written.
const LAST_FLUSH: Duration = Duration::from_secs(2);

/// Produce each line of input to a topic as a record
#[derive(Debug, Args)]
#[command(after_help = concat!("Examples:
  echo 'hello' | milena produce orders
  echo 'paid' | milena produce orders --key order-1
  milena produce orders --delete order-1
  milena produce counts --delete 42 --key-type long
  milena produce users users.csv --input csv --key-column id
  milena consume orders -o json --isolation read_committed > orders.json
  milena produce copy orders.json --input json
  milena produce orders --key-separator '\\t' < orders.tsv
  milena produce orders lines.txt --compression zstd --header source=import
  milena produce orders lines.txt --transactional-id import
  echo '{\"id\":\"a-1\",\"cents\":1250}' | milena produce orders --schema latest

A line ends with \\n \
or \\r\\n. A byte-order mark at the start is skipped, and UTF-16 text that has one is converted to UTF-8. With \
--as-is, only \\n \
is special. CSV may also be in Windows-1252, and its rows count as lines, starting with the header.

", "Exit codes:
  0  all records were written
  1  the command failed; the output lists the written lines and what to --skip
  2  the command line is invalid
  3  no broker could be reached, or authentication failed"))]
pub(crate) struct Produce {
    #[command(flatten)]
    pub(crate) shared: Shared,
    /// The topic; created if it does not exist and the cluster allows it, except with --delete
    topic: String,
    /// The file to read instead of standard input; - is standard input
    file: Option<PathBuf>,
    /// The key of every record
    #[arg(long, value_name = "KEY", conflicts_with = "key_separator", allow_negative_numbers = true)]
    key: Option<String>,
    /// The separator between key and value in each line; use \t for a tab
    ///
    /// Empty lines are skipped with this option, --schema or --input json.
    #[arg(short, short_alias = 'K', long, value_name = "TEXT")]
    key_separator: Option<Separator>,
    /// Write empty values as null (tombstones), which deletes their keys from a compacted topic
    #[arg(short = 'Z', long)]
    tombstone: bool,
    /// Write a tombstone for this key, which deletes it from a compacted topic, and read no input; may be repeated
    ///
    /// The command reads the whole topic, and writes to each partition in which the key has a value. If there is none,
    /// or you may not read the topic, it warns and lets the partitioner choose. If a partition cannot be searched, the
    /// command fails after writing to the others. --partition skips the search.
    #[arg(long, value_name = "KEY", conflicts_with_all = ["file", "key", "key_separator", "tombstone"])]
    #[arg(conflicts_with_all = ["input", "keep_partitions", "skip", "as_is", "value_type"])]
    #[arg(allow_negative_numbers = true)]
    delete: Vec<String>,
    /// The input format
    #[arg(long, value_name = "KIND", default_value = "text")]
    input: InputArg,
    #[command(flatten)]
    csv: csv::Csv,
    #[command(flatten)]
    types: DataTypes,
    /// With --input json, write each record to the partition specified in its line
    #[arg(long, conflicts_with = "partition")]
    keep_partitions: bool,
    /// Skip the first N lines, or lines such as 1-100,105; @FILE reads the value from a file
    #[arg(long, value_name = "N", value_parser = report::lines_to_skip)]
    skip: Option<LineSet>,
    /// Do not interpret the input: a record is exactly the bytes between two \n
    #[arg(long)]
    as_is: bool,
    /// A header to add to every record; may be repeated
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE")]
    headers: Vec<Assignment>,
    /// The partition to write to; by default, records are partitioned by key as in the Java client, and records without
    /// a key rotate through the partitions one batch at a time
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// How keys are assigned to partitions [default: murmur2]
    ///
    /// Without this option, the command reads a few recent records, and warns if another partitioner wrote them.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["partition", "keep_partitions"])]
    partitioner: Option<PartitionerArg>,
    /// Which replicas must acknowledge each record
    #[arg(short, long, value_name = "ACKS", default_value = "all", ignore_case = true, allow_hyphen_values = true)]
    acks: AcksArg,
    /// The compression codec
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none", value_parser = codec)]
    compression: CompressionType,
    /// Disable idempotence; retries may then write duplicates
    #[arg(long)]
    no_idempotence: bool,
    /// Write all records in one transaction with this transactional ID, so read_committed consumers see all or none.
    /// The transaction commits at the end of the input, and aborts on an error or Ctrl-C
    #[arg(long, value_name = "ID", conflicts_with = "no_idempotence", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    transactional_id: Option<String>,
    /// The transaction timeout, such as 5m; a bare number means seconds
    #[arg(long, value_name = "DURATION", default_value = "60s", requires = "transactional_id")]
    #[arg(value_parser = units::transaction_timeout)]
    transaction_timeout: Duration,
    /// Parse each value as plain JSON, and encode it with this version of the subject TOPIC-value, or 'latest'
    ///
    /// Plain JSON is what `consume --decode` prints. An empty line is skipped, unless --tombstone makes it a null
    /// value.
    #[arg(long, value_name = "VERSION", conflicts_with_all = ["delete", "value_type"], value_parser = version)]
    schema: Option<String>,
    /// Like --schema, but for keys and the subject TOPIC-key; strings do not require quotes
    #[arg(long, value_name = "VERSION", conflicts_with = "key_type", value_parser = version)]
    key_schema: Option<String>,
    /// The value subject, instead of TOPIC-value
    #[arg(long, value_name = "SUBJECT", requires = "schema", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// The key subject, instead of TOPIC-key
    #[arg(long, value_name = "SUBJECT", requires = "key_schema", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key_subject: Option<String>,
    /// The Protobuf message type for values, if it is not the first one in the schema
    #[arg(long, value_name = "NAME", requires = "schema")]
    message: Option<String>,
    /// Parse Avro keys and values in Avro's JSON encoding, as written by avro-tools and fastavro, instead of plain JSON
    ///
    /// Bytes and decimals are then ISO-8859-1 strings, unions are wrapped, and string keys require quotes.
    #[arg(long)]
    avro_json: bool,
    /// Where to put the schema ID in each record [default: payload]
    #[arg(long, value_name = "PLACE")]
    id_in: Option<IdIn>,
    #[command(flatten)]
    place: super::schema::Place,
    /// Do not ask before importing a file with records that are older than the topic's retention
    #[arg(short, long)]
    yes: bool,
    /// Print nothing on success, except warnings
    #[arg(short, long)]
    quiet: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum AcksArg {
    /// All in-sync replicas
    #[value(alias = "-1")]
    All,
    /// The leader
    #[value(name = "1")]
    One,
    /// No acknowledgment
    #[value(name = "0")]
    None,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum InputArg {
    /// A value, or a key and a value
    Text,
    /// A record as `consume --output json` prints it, with its key, value, headers and timestamp
    Json,
    /// A header row and a row for each record, as spreadsheets save them
    Csv,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum PartitionerArg {
    /// The default of the Java client
    Murmur2,
    /// The default of librdkafka, and so of kcat and Confluent's Python, Go and .NET clients
    Crc32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum IdIn {
    /// Prefix the data with the schema ID
    #[value(alias = "prefix")]
    Payload,
    /// Put the schema GUID in a header, which only newer deserializers support
    Header,
}

fn version(text: &str) -> Result<String, &'static str> {
    let is_version = text == "latest" || text.parse::<i32>().is_ok_and(|number| number > 0);
    is_version.then(|| text.to_owned()).ok_or("expected 'latest' or a version; `milena schema add` registers a file")
}

async fn encoders(context: &Context, command: &Produce) -> Result<Vec<Encoder>> {
    let key = command.key_schema.as_ref().map(|version| (Part::Key, version, &command.key_subject, None));
    let value = command.schema.as_ref().map(|it| (Part::Value, it, &command.subject, command.message.as_deref()));
    if key.is_none() && value.is_none() {
        return match command.avro_json || command.id_in.is_some() || command.place.is_given() {
            true => {
                Err(Usage("--avro-json, --id-in and --registry require --schema or --key-schema".to_owned()).into())
            }
            false => Ok(Vec::new()),
        };
    }
    let (client, mut encoders) = (command.place.client(context).await?, Vec::new());
    for (part, version, subject, message) in key.into_iter().chain(value) {
        let subject = subject.clone().unwrap_or_else(|| registry::subject::of_topic(&command.topic, part == Part::Key));
        let is_in_header = command.id_in == Some(IdIn::Header);
        encoders.push(
            tools_common::schemas::encoder(&client, part, (&command.topic, &subject, version), message, is_in_header)
                .await?,
        );
    }
    if command.avro_json && !encoders.iter_mut().fold(false, |any, encoder| any | encoder.take_avro_json()) {
        return Err(Usage("--avro-json requires an Avro schema".to_owned()).into());
    }
    if command.input == InputArg::Csv && !command.csv.has_value_column() {
        encoders.iter_mut().filter(|encoder| encoder.part() == Part::Value).for_each(Encoder::take_csv);
    }
    Ok(encoders)
}

fn codec(name: &str) -> Result<CompressionType, String> {
    CompressionType::from_name(&name.to_ascii_lowercase()).ok_or_else(|| {
        let names: Vec<&str> = CompressionType::ALL.iter().map(|codec| codec.name()).collect();
        format!("use one of {}", names.join(", "))
    })
}

/// Reads and sends the lines, and reports what was written.
pub(crate) async fn run(context: &mut Context, command: &Produce) -> Result<()> {
    let Err(error) = produce(context, command).await else { return Ok(()) };
    Err(tools::produce::annotate(classify(error), &command.topic, command.transactional_id.as_deref()).into())
}

async fn produce(context: &mut Context, command: &Produce) -> Result<()> {
    let mut layout = layout(command)?;
    let lines = command.delete.is_empty().then(|| open(command)).transpose()?;
    let acks = match command.acks {
        AcksArg::All => Acks::All,
        AcksArg::One => Acks::Leader,
        AcksArg::None => Acks::None,
    };
    if command.transactional_id.is_some() && acks != Acks::All {
        return Err(Usage("a transaction requires --acks all".to_owned()).into());
    }
    layout.encoders = encoders(context, command).await?;
    let idempotent = acks == Acks::All && !command.no_idempotence;
    // A broker that is only slow, as under a quota, would write the second attempt too.
    let cluster = context.cluster_for_records(idempotent || acks == Acks::None).await?;
    let options = ProducerOptions {
        acks,
        compression: Compression::of(command.compression),
        idempotent,
        transactional_id: command.transactional_id.clone(),
        transaction_timeout: command.transaction_timeout,
        delivery_timeout: cluster.options().retry_for,
        // A new topic has no key to delete, so its name is a mistake.
        create_topics: command.delete.is_empty(),
        ..ProducerOptions::default()
    };
    let (is_idempotent, skip) = (options.idempotent, command.skip.clone().unwrap_or_default());
    let (admin, program) = (Admin::new(cluster.clone()), context.out.program.clone());
    let expiry = expired::confirm(&admin, command, &program).await?;
    let mut search = KeySearch::Skipped;
    let input = match lines {
        Some(lines) => {
            warn_of_other_partitioner(&cluster, command).await;
            Source::Lines(lines)
        }
        None => {
            let records = tombstones(&cluster, command, &layout, &mut search).await?;
            tombstone::cache_topic(&cluster, &command.topic).await;
            Source::Tombstones(records)
        }
    };
    let import = Import::new(cluster, options, command.topic.clone(), layout, skip).await;
    let mut import = import.inspect_err(|_| context.epilogue.push(report::NOTHING_WRITTEN.to_owned()))?;
    import.count_expired(expiry.clone());
    let (expired, written) = if command.transactional_id.is_none() {
        if let Err(error) = write_until_signal(command, input, &mut import, is_idempotent, &program).await {
            if command.delete.is_empty() {
                report::failed(context, command, &import, &error);
            } else if import.lines() > 0 {
                context.epilogue.push("Not all tombstones were acknowledged. Run the command again.".to_owned());
            }
            return Err(error.into());
        }
        warn_of_short_input(command, &import);
        (import.expired().map(|(_, count)| count), import.finish().1)
    } else {
        let mut interrupted = std::pin::pin!(async {
            let result = stopped().await;
            Err(result.map_or_else(Into::into, |()| anyhow!("interrupted")))
        });
        let mut result = tokio::select! {
            biased;
            result = &mut interrupted => result,
            result = write(command, input, &mut import, &program) => {
                context.is_about_cluster = !result.as_ref().is_err_and(WriteError::is_invalid_line);
                result.map_err(Error::from)
            }
        };
        if result.is_ok() {
            result = tokio::select! {
                biased;
                result = interrupted => result,
                () = tokio::time::sleep(SIGNAL_AFTER_END) => Ok(()),
            };
        }
        if result.is_ok() {
            warn_of_short_input(command, &import);
        }
        let expired = import.expired().map(|(_, count)| count);
        let (producer, written) = import.finish();
        match result {
            Ok(()) => commit(producer).await?,
            Err(error) => return Err(abort(producer, error).await),
        }
        (expired, written)
    };
    if let Some((expiry, count)) = expiry.zip(expired) {
        expired::report(&admin, command, &expiry, count).await;
    }
    let (missing_keys, result) = match search {
        KeySearch::Skipped => (None, Ok(())),
        KeySearch::Complete { missing_keys } => (Some(missing_keys), Ok(())),
        KeySearch::Incomplete(incomplete) => (None, Err(Error::from(tools_common::Error::from(incomplete)))),
    };
    let reported =
        if command.quiet { Ok(()) } else { report::written(&mut context.out, command, &written, missing_keys) };
    result.and(reported)
}

/// The outcome of the search for the keys of `--delete`.
enum KeySearch {
    Skipped,
    Complete { missing_keys: Vec<String> },
    Incomplete(IncompleteSearch),
}

/// What to write.
enum Source {
    Lines(Lines),
    Tombstones(Vec<Placed>),
}

/// The records for `--delete`. Sets `search` to the outcome of the search, if there is one.
async fn tombstones(
    cluster: &Cluster,
    command: &Produce,
    layout: &Layout,
    search: &mut KeySearch,
) -> Result<Vec<Placed>> {
    let records = command.delete.iter().map(|key| layout.tombstone(key)).collect::<Result<Vec<_>, _>>()?;
    if command.partition.is_some() {
        return Ok(records.into_iter().map(|record| (command.partition, record)).collect());
    }
    if io::stderr().is_terminal() && !command.quiet {
        note!("Searching all partitions of {}...", command.topic);
    }
    let topic = &command.topic;
    let placed = tombstone::place(cluster, topic, &records, |_| async {}).await;
    let placement = match placed {
        Ok(placement) => placement,
        Err(error) if !error.is_denied() => return Err(error.into()),
        Err(error) => {
            note!("warning: cannot search {topic} for the key ({}), so {}", error.reason(), tombstone::FALLBACK);
            return Ok(records.into_iter().map(|record| (None, record)).collect());
        }
    };
    if let Some(incomplete) = placement.incomplete {
        // A transaction writes all tombstones or none.
        if command.transactional_id.is_some() {
            return Err(tools_common::Error::from(incomplete).prefixed("no tombstones were written").into());
        }
        *search = KeySearch::Incomplete(incomplete);
        return Ok(placement.records);
    }
    let keys = placement.not_found.iter().map(|index| command.delete[*index].clone()).collect::<Vec<_>>();
    for key in &keys {
        note!("warning: no partition of {topic} has a value for key '{key}', so {}", tombstone::FALLBACK);
    }
    *search = KeySearch::Complete { missing_keys: keys };
    Ok(placement.records)
}

async fn warn_of_other_partitioner(cluster: &Cluster, command: &Produce) {
    let is_chosen = command.partitioner.is_some() || command.partition.is_some() || command.keep_partitions;
    if is_chosen || !command.may_have_keys() {
        return;
    }
    if let Some(mismatch) = partitioner::find_mismatch(cluster, &command.topic).await {
        let advice = match mismatch.is_crc32 {
            true => "to write like them, add --partitioner crc32",
            false => "use --partition to choose the partition, or --delete to delete a key from all partitions",
        };
        note!("warning: {mismatch}; {advice}");
    }
}

fn warn_of_short_input(command: &Produce, import: &Import) {
    let last_skipped = command.skip.as_ref().and_then(|skip| skip.ranges().last()).map(|range| range.end - 1);
    if let Some(last) = last_skipped.filter(|last| *last > import.lines()) {
        let lines = crate::text::counted(import.lines() as i64, "line");
        note!(
            "warning: --skip extends to line {last}, but the input has only {lines}; check that it is the same input"
        );
    }
    if command.may_mean_delete() && import.lines() == 0 {
        note!("warning: the input has no lines, so --tombstone deleted nothing; to delete a key, use --delete KEY");
    }
}

fn layout(command: &Produce) -> Result<Layout, Usage> {
    let key = match (&command.key, &command.key_separator) {
        (Some(key), _) => Key::Given(key.clone().into_bytes()),
        (None, Some(separator)) => Key::Before(separator.clone()),
        (None, None) => Key::None,
    };
    if command.key_separator.as_ref().is_some_and(Separator::is_like_a_key) && !habits::is_typed("--key-separator") {
        note!("warning: -k is the key separator, which splits each line; to set a key, use --key");
    }
    check_input_options(command).map_err(|problem| Usage(problem.to_owned()))?;
    let input = match (command.input, key) {
        _ if !command.delete.is_empty() => Input::DeletedKeys,
        (InputArg::Text | InputArg::Csv, _) if command.keep_partitions => {
            return Err(Usage("--keep-partitions requires --input json".to_owned()));
        }
        (InputArg::Text, key) => Input::Lines { key, tombstones: command.tombstone },
        (InputArg::Csv, _) => Input::Json { keeps_partitions: false },
        (InputArg::Json, _) if command.avro_json => {
            return Err(Usage("with --input json, decoded records are plain JSON; omit --avro-json".to_owned()));
        }
        (InputArg::Json, Key::None) if !command.tombstone => Input::Json { keeps_partitions: command.keep_partitions },
        (InputArg::Json, _) => {
            let problem = "with --input json, each line contains its own key and value; omit --key, -k and --tombstone";
            return Err(Usage(problem.to_owned()));
        }
    };
    let types = command.types.get();
    if let Some((name, _)) = types.headers.iter().find(|(name, _)| !command.headers.iter().any(|it| it.name == *name)) {
        return Err(Usage(format!("--header-type requires --header {name}=VALUE")));
    }
    let header = |Assignment { name, value }: &Assignment| {
        let bytes = types.of_header(name.as_bytes()).map_or(Ok(value.clone().into()), |it| it.encode(value.as_bytes()));
        Ok((name.clone().into(), Some(bytes.map_err(|error| Usage(format!("--header {name}: {error}")))?)))
    };
    let headers = command.headers.iter().map(header).collect::<Result<_, Usage>>()?;
    let (partition, as_is) = (command.partition, command.as_is);
    let partitioner = match command.partitioner {
        None | Some(PartitionerArg::Murmur2) => Partitioner::Murmur2,
        Some(PartitionerArg::Crc32) => Partitioner::Crc32,
    };
    Ok(Layout { input, headers, partition, partitioner, as_is, encoders: Vec::new(), types: [types.key, types.value] })
}

/// Rejects the options that would have no effect with the input format.
fn check_input_options(command: &Produce) -> Result<(), &'static str> {
    let Produce { csv, types, .. } = command;
    let has_text_key = command.key.is_some() || command.key_separator.is_some();
    match command.input {
        InputArg::Text | InputArg::Json if csv.is_given() => {
            Err("--key-column, --value-column and --delimiter require --input csv")
        }
        InputArg::Json if types.key_type.or(types.value_type).is_some() => {
            Err("with --input json, each line contains the original bytes; omit --key-type and --value-type")
        }
        InputArg::Csv if has_text_key || command.as_is => {
            Err("--input csv cannot be used with --key, -k or --as-is; use --key-column")
        }
        InputArg::Csv if csv.value_column.is_none() && (command.tombstone || types.value_type.is_some()) => {
            Err("with --input csv, --tombstone and --value-type require --value-column")
        }
        _ if types.key_type.is_some() && !command.may_have_keys() => {
            Err("--key-type requires --key, --key-separator, --key-column or --delete")
        }
        _ if command.partitioner.is_some() && !command.may_have_keys() => {
            Err("--partitioner requires --key, --key-separator, --key-column, --delete or --input json")
        }
        _ => Ok(()),
    }
}

/// Writes without a transaction. After a signal, it has the exit code of a process that this signal has ended.
async fn write_until_signal(
    command: &Produce,
    input: Source,
    import: &mut Import,
    is_idempotent: bool,
    program: &str,
) -> Result<(), WriteError> {
    let signal = |kind| signal(kind).map_err(WriteError::SignalHandler);
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let exit_code = tokio::select! {
        biased;
        _ = interrupt.recv() => 130,
        _ = terminate.recv() => 143,
        result = write(command, input, import, program) => return result,
    };
    // This repeats the batches that were under way, which only their numbers make safe.
    if is_idempotent {
        _ = timeout(LAST_FLUSH, import.flush()).await;
    }
    Err(WriteError::Interrupted { exit_code })
}

/// How long to wait for a signal after the end of the input. Ctrl-C also ends the program that the input comes from, so
/// the end may arrive a moment before the signal. An incomplete input must not be committed.
const SIGNAL_AFTER_END: Duration = Duration::from_millis(5);

async fn commit(producer: Producer) -> Result<()> {
    producer.commit().await.map_err(|error| {
        let outcome = if matches!(&error, ProduceError::Cluster(_)) || error.is_retriable() {
            "the transaction may or may not have been committed"
        } else {
            "the transaction was not committed"
        };
        anyhow::Error::from(error).context(outcome)
    })
}

/// Aborts the transaction because of `error`, and adds the fate of the records to it.
async fn abort(producer: Producer, error: anyhow::Error) -> anyhow::Error {
    match producer.abort().await {
        // If another producer has taken over, the coordinator has already aborted the transaction.
        Ok(()) | Err(ProduceError::Fenced { .. }) => error.context("the transaction was aborted"),
        Err(failure) => error
            .context(format!("the transaction is still open until it times out, because the abort failed: {failure}")),
    }
}

/// Why not all lines were written. It decides how the user can resume.
enum WriteError {
    Produce(ProduceError),
    Line(ImportError),
    Input(io::Error),
    SignalHandler(io::Error),
    Interrupted { exit_code: u8 },
}

impl WriteError {
    fn is_invalid_line(&self) -> bool {
        matches!(self, Self::Line(ImportError::Line { .. }))
    }
}

impl From<ProduceError> for WriteError {
    fn from(error: ProduceError) -> Self {
        Self::Produce(error)
    }
}

impl From<WriteError> for Error {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Produce(error) => error.into(),
            WriteError::Line(error) => error.into(),
            WriteError::Input(error) => Self::from(error).context("cannot read the records"),
            WriteError::SignalHandler(error) => error.into(),
            WriteError::Interrupted { exit_code } => tools_common::Error::interrupted("interrupted", exit_code).into(),
        }
    }
}

/// What the thread that reads the input sends.
enum Chunk {
    Lines(Vec<Vec<u8>>),
    /// It asks how long a line may be.
    Asks(oneshot::Sender<u64>),
    /// The length of a line that is longer.
    TooLong(u64),
    Failed(io::Error),
}

/// Sends the lines until the input ends.
async fn write(command: &Produce, source: Source, import: &mut Import, program: &str) -> Result<(), WriteError> {
    let input = match source {
        Source::Lines(lines) => lines,
        Source::Tombstones(records) => {
            import.add_placed(&records).await?;
            return Ok(import.flush().await?);
        }
    };
    let (sender, mut chunks) = mpsc::channel(CHUNKS);
    let (format, options) = (command.input, command.csv.options(command.tombstone, import.value_encoder().cloned()));
    std::thread::spawn(move || {
        let result = match format {
            InputArg::Csv => csv::read_rows(input, options, &sender),
            _ => read_lines(input, &sender, format == InputArg::Text),
        };
        if let Err(error) = result {
            _ = sender.blocking_send(Chunk::Failed(error));
        }
    });
    let error = loop {
        let chunk = match timeout(LINGER, chunks.recv()).await {
            Ok(chunk) => chunk,
            Err(_) => {
                import.flush().await?;
                chunks.recv().await
            }
        };
        let has_warned = import.expired().is_some();
        let taken = match chunk {
            None => return Ok(import.flush().await?),
            Some(Chunk::Lines(lines)) => import.add(lines).await,
            Some(Chunk::Asks(answer)) => import.longest_line().await.map(|longest| _ = answer.send(longest)),
            Some(Chunk::TooLong(len)) => import.add_too_long(len),
            Some(Chunk::Failed(error)) => break WriteError::Input(error),
        };
        if let Some(count) = import.take_created().filter(|_| !command.quiet) {
            let partitions = crate::text::counted(count.into(), "partition");
            note!("Topic '{}' did not exist, and was created with {partitions}.", command.topic);
        }
        // Warn at once, because the next retention check may come before the input ends.
        if let Some((expiry, _)) = import.expired().filter(|_| !has_warned) {
            expired::warn(command, expiry, "records", program);
        }
        match taken {
            Ok(()) => {}
            Err(ImportError::Produce(error)) => return Err(error.into()),
            Err(error) => break WriteError::Line(error),
        }
    };
    // The lines before the error are still written, unless they are aborted anyway.
    if command.transactional_id.is_none() {
        import.flush().await?;
    }
    Err(error)
}

impl Produce {
    fn may_have_keys(&self) -> bool {
        let has_option = self.key.is_some() || self.key_separator.is_some() || self.csv.key_column.is_some();
        has_option || !self.delete.is_empty() || self.input == InputArg::Json
    }

    /// Whether its user may expect a tombstone for the key without any input.
    fn may_mean_delete(&self) -> bool {
        self.tombstone && self.key.is_some()
    }

    /// Whether another program writes its lines, which may come in another order next time.
    fn reads_a_pipe(&self) -> bool {
        let path = self.file.as_deref().filter(|path| path.as_os_str() != "-").unwrap_or("/dev/stdin".as_ref());
        self.delete.is_empty() && !path.is_file()
    }
}

fn open(command: &Produce) -> Result<Lines> {
    let source: Box<dyn Read + Send> = match command.file.as_ref().filter(|path| path.as_os_str() != "-") {
        Some(path) => {
            let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
            if file.metadata()?.is_dir() {
                bail!("{} is a directory", path.display());
            }
            Box::new(file)
        }
        None => {
            if io::stdin().is_terminal() && command.may_mean_delete() {
                note!("Waiting for lines: an empty one becomes a tombstone. Press Ctrl-D to end.");
                note!("To delete a key without any input, use --delete KEY.");
            } else if io::stdin().is_terminal() && !command.quiet {
                note!("Each line becomes a record. Press Ctrl-D to end.");
            }
            Box::new(io::stdin())
        }
    };
    Ok(if command.as_is { Lines::as_they_are(source) } else { Lines::of_text(source) })
}

/// Sends lines. Lines that are available at once are sent together.
fn read_lines(mut input: Lines, chunks: &mpsc::Sender<Chunk>, is_text: bool) -> io::Result<()> {
    let send = |chunk| chunks.blocking_send(chunk).is_ok();
    match input.look()? {
        Some(Some(doubt)) if is_text || doubt != crate::input::RECORDS_AS_JSON => note!("warning: {doubt}"),
        Some(_) => {}
        None => return Ok(()),
    }
    let longest = || {
        let (answer, answered) = oneshot::channel();
        send(Chunk::Asks(answer));
        answered.blocking_recv().unwrap_or(0)
    };
    // Lines wait here only while the next one is in the buffer, so never before a long line, an error or the end.
    let mut lines = Vec::new();
    while let Some(line) = input.next_within(&longest)? {
        let chunk = match line {
            Line::TooLong(len) => Chunk::TooLong(len),
            Line::Whole(line) => {
                lines.push(line);
                if lines.len() < CHUNK_LINES && input.has_next() {
                    continue;
                }
                Chunk::Lines(std::mem::take(&mut lines))
            }
        };
        if !send(chunk) {
            break;
        }
    }
    Ok(())
}
