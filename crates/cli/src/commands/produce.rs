//! `milena produce`: writes each line of standard input or of a file as a record.
//!
//! A separate thread reads the lines, because a read from a terminal cannot be interrupted. The lines are sent as soon
//! as no more arrive for a moment. So a line that is typed by hand is sent at once, and a file in large batches.
//!
//! With a transactional id, all lines are one transaction: they are committed at the end of the input, and aborted if
//! anything fails or the command is interrupted.

use std::{
    fs::File,
    io::{self, IsTerminal},
    ops::Range,
    path::PathBuf,
    str::FromStr,
    time::Duration,
};

use anyhow::{Context as _, Result, anyhow, bail};
use clap::{Args, ValueEnum};
use client::producer::{Acks, Delivery, NewRecord, ProduceError, Producer, ProducerOptions};
use protocol::{
    records::{Compression, CompressionType},
    sorted::SortedMap,
    types::{Offset, TopicPartition},
};
use serde_json::json;
use tokio::{sync::mpsc, time::timeout};

use super::config::Assignment;
use crate::{
    context::{Context, Shared, stopped},
    failure::Usage,
    input::Lines,
    terminal::note,
    text,
};

/// How long to wait for another line before sending.
const LINGER: Duration = Duration::from_millis(5);
/// How many chunks of lines may wait to be sent.
const CHUNKS: usize = 16;
/// The most lines in a chunk.
const CHUNK_LINES: usize = 1000;

/// Write each line of the input to a topic as a record
#[derive(Debug, Args)]
#[command(after_help = concat!("Examples:
  echo 'hello' | milena produce orders
  milena produce orders --key-separator '\\t' < orders.tsv
  milena produce orders lines.txt --compression zstd --header source=import
  milena produce orders lines.txt --transactional-id import

A line ends with \\n or \\r\\n. A byte-order mark at the start is skipped, and UTF-16 text that has one is converted to \
UTF-8. With --as-is, only \\n has a meaning.

", "Exit codes:
  0  all records are written
  1  the command failed; records before the failure may have been written,
     unless there is a transaction
  2  the command line is wrong
  3  no broker could be reached"))]
pub(crate) struct Produce {
    #[command(flatten)]
    pub(crate) shared: Shared,
    /// The topic; created if it does not exist and the cluster allows it
    topic: String,
    /// The file to read instead of standard input
    file: Option<PathBuf>,
    /// The text between key and value in each line, \t for a tab; without this option, records have no key, and empty
    /// lines are records too
    #[arg(short, long, value_name = "TEXT")]
    key_separator: Option<Separator>,
    /// Do not interpret the input: a record is exactly the bytes between two \n
    #[arg(long)]
    as_is: bool,
    /// A header to add to every record; may be repeated
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE")]
    headers: Vec<Assignment>,
    /// The partition to write to; by default the key decides, as in the Java client, and records without a key go to
    /// all partitions in turn
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Which replicas must have a record before it counts as written
    #[arg(short, long, value_name = "ACKS", default_value = "all", ignore_case = true, allow_hyphen_values = true)]
    acks: AcksArg,
    /// How to compress batches
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none", value_parser = codec)]
    compression: CompressionType,
    /// Do not number the records; a retry may then write a record twice
    #[arg(long)]
    no_idempotence: bool,
    /// Write all records in one transaction of this id: consumers with read_committed get all of them or none. It is
    /// committed at the end of the input, and aborted on an error or Ctrl-C
    #[arg(long, value_name = "ID", conflicts_with = "no_idempotence", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    transactional_id: Option<String>,
    /// After how many seconds the cluster aborts a transaction that has not ended
    #[arg(long, value_name = "SECONDS", default_value_t = 60, requires = "transactional_id", value_parser = clap::value_parser!(u64).range(1..=2_147_483))]
    transaction_timeout: u64,
    /// Print nothing on success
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
    /// No replica
    #[value(name = "0")]
    None,
}

/// The text between key and value.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Separator {
    /// The text as typed.
    typed: String,
    bytes: Vec<u8>,
}

impl FromStr for Separator {
    type Err = &'static str;

    /// Parses `\t`, `\r`, `\0` and `\\` like `consume --format`. Any other backslash stands for itself.
    fn from_str(typed: &str) -> Result<Self, Self::Err> {
        if typed.is_empty() {
            return Err("it is empty; without --key-separator lines have no key");
        }
        let mut bytes = Vec::new();
        let mut rest = typed.as_bytes();
        while let [first, behind @ ..] = rest {
            let (byte, behind) = match (first, behind) {
                (b'\\', [b't', behind @ ..]) => (b'\t', behind),
                (b'\\', [b'r', behind @ ..]) => (b'\r', behind),
                (b'\\', [b'0', behind @ ..]) => (0, behind),
                (b'\\', [b'\\', behind @ ..]) => (b'\\', behind),
                _ => (*first, behind),
            };
            bytes.push(byte);
            rest = behind;
        }
        Ok(Self { typed: typed.to_owned(), bytes })
    }
}

fn codec(name: &str) -> Result<CompressionType, String> {
    CompressionType::from_name(&name.to_ascii_lowercase()).ok_or_else(|| {
        let names: Vec<&str> = CompressionType::ALL.iter().map(|codec| codec.name()).collect();
        format!("use one of {}", names.join(", "))
    })
}

/// Reads and sends the lines, and reports what was written.
pub(crate) async fn run(context: &mut Context, command: &Produce) -> Result<()> {
    let input = open(command)?;
    let acks = match command.acks {
        AcksArg::All => Acks::All,
        AcksArg::One => Acks::Leader,
        AcksArg::None => Acks::None,
    };
    if command.transactional_id.is_some() && acks != Acks::All {
        return Err(Usage("a transaction needs --acks all".to_owned()).into());
    }
    let cluster = context.cluster_for_records().await?;
    let options = ProducerOptions {
        acks,
        compression: Compression::of(command.compression),
        idempotent: acks == Acks::All && !command.no_idempotence,
        transactional_id: command.transactional_id.clone(),
        transaction_timeout: Duration::from_secs(command.transaction_timeout),
        delivery_timeout: cluster.options().retry_for,
        ..ProducerOptions::default()
    };
    let mut producer = Producer::new(cluster, options).await?;
    let mut written = Written::default();
    if command.transactional_id.is_none() {
        write(command, input, &mut producer, &mut written).await?;
    } else {
        let mut interrupted = std::pin::pin!(async {
            let result = stopped().await;
            Err(result.map_or_else(Into::into, |()| anyhow!("interrupted")))
        });
        let mut result = tokio::select! {
            biased;
            result = &mut interrupted => result,
            result = write(command, input, &mut producer, &mut written) => result,
        };
        if result.is_ok() {
            result = tokio::select! {
                biased;
                result = interrupted => result,
                () = tokio::time::sleep(SIGNAL_AFTER_END) => Ok(()),
            };
        }
        match result {
            Ok(()) => commit(producer).await?,
            Err(error) => return Err(abort(producer, error).await),
        }
    }
    if command.quiet { Ok(()) } else { written.show(context, command) }
}

/// How long to wait for a signal after the end of the input. Ctrl-C also ends the program that the input comes from, so
/// the end may arrive a moment before the signal. An incomplete input must not be committed.
const SIGNAL_AFTER_END: Duration = Duration::from_millis(5);

async fn commit(producer: Producer) -> Result<()> {
    producer.commit().await.map_err(|error| {
        let outcome = if matches!(&error, ProduceError::Cluster(_)) || error.is_retriable() {
            "the transaction may or may not be committed"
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
        Err(failure) => error.context(format!(
            "the transaction is still open, and will be aborted after its timeout, because this failed: {failure}"
        )),
    }
}

/// Sends the lines until the input ends.
async fn write(command: &Produce, input: Lines, producer: &mut Producer, written: &mut Written) -> Result<()> {
    let (sender, mut chunks) = mpsc::channel(CHUNKS);
    std::thread::spawn(move || read_lines(input, &sender));
    let mut line_number = 0u64;
    loop {
        let chunk = match timeout(LINGER, chunks.recv()).await {
            Ok(chunk) => chunk,
            Err(_) => {
                written.add(producer.flush().await?);
                chunks.recv().await
            }
        };
        let Some(chunk) = chunk else { break };
        for line in chunk.context("cannot read the records")? {
            line_number += 1;
            // Files often end with an empty line, which has no key.
            if line.is_empty() && command.key_separator.is_some() && !command.as_is {
                continue;
            }
            let record = record(command, line).map_err(|problem| anyhow!("line {line_number}: {problem}"));
            let record = match record {
                Ok(record) => record,
                Err(error) => {
                    // The lines before the error are still written, unless they are aborted anyway.
                    if command.transactional_id.is_none() {
                        producer.flush().await?;
                    }
                    return Err(error);
                }
            };
            producer.send(&command.topic, command.partition, &record).await?;
        }
    }
    written.add(producer.flush().await?);
    Ok(())
}

fn open(command: &Produce) -> Result<Lines> {
    match &command.file {
        Some(path) => {
            let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
            if file.metadata()?.is_dir() {
                bail!("{} is a directory", path.display());
            }
            Ok(if command.as_is { Lines::as_they_are(file) } else { Lines::of_text(file) })
        }
        None => {
            let stdin = io::stdin();
            if stdin.is_terminal() && !command.quiet {
                note!("Each line becomes a record. Press Ctrl-D to end.");
            }
            Ok(if command.as_is { Lines::as_they_are(stdin) } else { Lines::of_text(stdin) })
        }
    }
}

/// Sends lines. Lines that are available at once are sent together.
fn read_lines(mut input: Lines, chunks: &mpsc::Sender<io::Result<Vec<Vec<u8>>>>) {
    let mut lines = Vec::new();
    loop {
        match input.next() {
            Ok(None) => break,
            Ok(Some(line)) => lines.push(line),
            Err(error) => {
                let _ = chunks.blocking_send(Ok(lines));
                let _ = chunks.blocking_send(Err(error));
                return;
            }
        }
        let more = lines.len() < CHUNK_LINES && input.has_next();
        if !more && chunks.blocking_send(Ok(std::mem::take(&mut lines))).is_err() {
            return;
        }
    }
    let _ = chunks.blocking_send(Ok(lines));
}

/// Turns a line into a record.
fn record(command: &Produce, line: Vec<u8>) -> Result<NewRecord, String> {
    let headers = command.headers.iter().map(|h| (h.name.clone(), Some(h.value.clone().into_bytes()))).collect();
    let (key, value) = match &command.key_separator {
        None => (None, line),
        Some(separator) => {
            let at = find(&line, &separator.bytes)
                .ok_or_else(|| format!("it does not contain the key separator '{}'", separator.typed))?;
            (Some(line[..at].to_vec()), line[at + separator.bytes.len()..].to_vec())
        }
    };
    Ok(NewRecord { key, value: Some(value), headers, timestamp: None })
}

fn find(text: &[u8], pattern: &[u8]) -> Option<usize> {
    text.windows(pattern.len()).position(|window| window == pattern)
}

/// The records that were written, and their partitions.
#[derive(Default)]
struct Written {
    count: i64,
    partitions: SortedMap<TopicPartition, (i64, Option<Range<Offset>>)>,
}

impl Written {
    fn add(&mut self, deliveries: Vec<Delivery>) {
        for delivery in deliveries {
            let (count, offsets) = self.partitions.entry(delivery.partition).or_default();
            *count += i64::from(delivery.count);
            self.count += i64::from(delivery.count);
            *offsets = match (offsets.take(), delivery.offsets) {
                (Some(before), Some(now)) => Some(before.start..now.end),
                (before, now) => before.or(now),
            };
        }
    }

    fn show(&self, context: &mut Context, command: &Produce) -> Result<()> {
        let topic = &command.topic;
        if context.out.is_json() {
            let partitions: Vec<_> = self
                .partitions
                .iter()
                .map(|(partition, (count, offsets))| {
                    json!({
                        "partition": partition.partition,
                        "records": count,
                        "first_offset": offsets.as_ref().map(|o| o.start.0),
                        "last_offset": offsets.as_ref().map(|o| o.end.0 - 1),
                    })
                })
                .collect();
            let mut value = json!({ "topic": topic, "records": self.count, "partitions": partitions });
            if let Some(id) = &command.transactional_id {
                value["transaction"] = json!({ "transactional_id": id, "state": "committed" });
            }
            return Ok(context.out.json(&value)?);
        }
        let records = text::counted(self.count, "record");
        let mut places: Vec<String> = Vec::new();
        for (partition, (_, offsets)) in &self.partitions {
            places.push(match offsets {
                None => format!("partition {}", partition.partition),
                Some(o) if o.end.0 - o.start.0 == 1 => format!("partition {} offset {}", partition.partition, o.start),
                Some(o) => format!("partition {} offsets {}-{}", partition.partition, o.start, o.end.0 - 1),
            });
        }
        const PLACES_MAX: usize = 4;
        let places = match places.len() {
            0 => String::new(),
            1..=PLACES_MAX => format!(": {}", places.join(", ")),
            more => format!(" ({more} partitions)"),
        };
        let how = if command.transactional_id.is_some() { " in a committed transaction" } else { "" };
        Ok(context.out.line(format!("Wrote {records} to {topic}{how}{places}"))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_ends_at_the_first_separator() {
        assert_eq!(find(b"a::b::c", b"::"), Some(1));
        assert_eq!(find(b"abc", b":"), None);
        assert_eq!(find(b"", b":"), None);
    }

    #[test]
    fn a_tab_can_be_typed_and_a_backslash_too() {
        let bytes = |typed: &str| typed.parse::<Separator>().map(|separator| separator.bytes);
        for (typed, meant) in [
            (r"\t", &b"\t"[..]),
            ("\t", b"\t"),
            ("::", b"::"),
            (r"\", b"\\"),
            (r"\\", b"\\"),
            (r"\|", br"\|"),
            (r"\\t", br"\t"),
            ("→", "→".as_bytes()),
        ] {
            assert_eq!(bytes(typed).as_deref(), Ok(meant), "{typed}");
        }
        assert!(bytes("").is_err());
    }
}
