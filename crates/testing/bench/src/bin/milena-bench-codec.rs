//! Counts the instructions that reading and writing Produce and Fetch take, with callgrind.
//!
//! The number of instructions does not depend on what else the machine does, so you can compare numbers of different
//! days: a change of one percent is a change in the code. The program runs itself under valgrind, each case with two
//! different numbers of rounds. The difference is the cost of the rounds alone, without the start of the process.
//!
//! `cargo run --release -p milena-bench --bin milena-bench-codec` prints the table; valgrind must be installed.
//!
//! Results to compare a change with:
//!
//! | instructions per partition, in a message with | 1 partition | 100 | 10,000 |
//! |---|---:|---:|---:|
//! | decode a Produce request | 1,222 | 207 | 196 |
//! | encode a Produce request | 459 | 162 | 160 |
//! | decode a Produce response | 1,473 | 500 | 489 |
//! | encode a Produce response | 542 | 257 | 255 |
//! | decode a Fetch request | 1,586 | 224 | 209 |
//! | encode a Fetch request | 718 | 148 | 143 |
//! | decode a Fetch response | 1,525 | 513 | 502 |
//! | encode a Fetch response | 689 | 354 | 351 |

use std::{hint::black_box, process::Command};

use anyhow::{Context, Result, bail, ensure};
use clap::{Parser, ValueEnum};
use protocol::{
    Decode, Encode, Writer,
    codec::{self, Message, Records},
    messages::{
        fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, FetchableTopicResponse, PartitionData},
        produce::{
            PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData,
            TopicProduceResponse,
        },
    },
    types::{Offset, Uuid},
};

/// How many partitions of one topic the messages have.
const PARTITIONS: [i32; 3] = [1, 100, 10_000];
/// We choose the number of rounds so that each case handles about this many partitions.
const PARTITIONS_IN_ALL: i32 = 20_000;

/// Count the instructions that reading and writing Produce and Fetch take
#[derive(Debug, Parser)]
#[command(version)]
struct Cli {
    /// Run one case; the program calls itself with this under callgrind.
    #[arg(long, hide = true, requires_all = ["partitions", "rounds"])]
    case: Option<Case>,
    #[arg(long, hide = true)]
    partitions: Option<i32>,
    #[arg(long, hide = true)]
    rounds: Option<i32>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Case {
    ProduceRequestDecode,
    ProduceRequestEncode,
    ProduceResponseDecode,
    ProduceResponseEncode,
    FetchRequestDecode,
    FetchRequestEncode,
    FetchResponseDecode,
    FetchResponseEncode,
}

fn main() -> Result<()> {
    let cli = Cli::parse();
    if let (Some(case), Some(partitions), Some(rounds)) = (cli.case, cli.partitions, cli.rounds) {
        return run(case, partitions, rounds);
    }
    println!("| instructions | partitions | a message | a partition |");
    println!("|---|---:|---:|---:|");
    for case in Case::value_variants() {
        for partitions in PARTITIONS {
            let rounds = PARTITIONS_IN_ALL / partitions;
            let (once, twice) = (counted(*case, partitions, rounds)?, counted(*case, partitions, 2 * rounds)?);
            let message = (twice - once) / u64::try_from(rounds)?;
            let name = name(*case);
            println!("| {name} | {partitions} | {message} | {} |", message / u64::try_from(partitions)?);
        }
    }
    Ok(())
}

fn name(case: Case) -> String {
    case.to_possible_value().expect("no case is skipped").get_name().to_owned()
}

/// The number of instructions of a process that runs the case.
fn counted(case: Case, partitions: i32, rounds: i32) -> Result<u64> {
    let output = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null"])
        .arg(std::env::current_exe()?)
        .args(["--case", &name(case), "--partitions", &partitions.to_string(), "--rounds", &rounds.to_string()])
        .output()
        .context("valgrind could not be started; is it installed?")?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{said}");
    let Some((_, rest)) = said.split_once("Collected : ") else { bail!("callgrind printed no count: {said}") };
    let count = rest.split_whitespace().next().context("callgrind printed no number")?;
    count.parse().with_context(|| format!("invalid count {count:?} from callgrind"))
}

fn run(case: Case, partitions: i32, rounds: i32) -> Result<()> {
    match case {
        Case::ProduceRequestDecode => decode(&produce_request(partitions), rounds),
        Case::ProduceRequestEncode => encode(&produce_request(partitions), rounds),
        Case::ProduceResponseDecode => decode(&produce_response(partitions), rounds),
        Case::ProduceResponseEncode => encode(&produce_response(partitions), rounds),
        Case::FetchRequestDecode => decode(&fetch_request(partitions), rounds),
        Case::FetchRequestEncode => encode(&fetch_request(partitions), rounds),
        Case::FetchResponseDecode => decode(&fetch_response(partitions), rounds),
        Case::FetchResponseEncode => encode(&fetch_response(partitions), rounds),
    }
}

/// Encodes `message` once and decodes it again and again.
fn decode<'a, M: Message + Encode + Decode<'a>>(message: &M, rounds: i32) -> Result<()> {
    let version = M::SCHEMA.stable_max;
    // We leak the bytes so that any message can borrow from them. The process ends right after this.
    let bytes: &'static [u8] = codec::to_bytes(message, version)?.leak();
    for _ in 0..rounds {
        black_box(codec::decode_exact::<M>(black_box(bytes), version)?);
    }
    Ok(())
}

/// Encodes `message` again and again into a buffer that is already large enough.
fn encode<M: Message + Encode>(message: &M, rounds: i32) -> Result<()> {
    let version = M::SCHEMA.stable_max;
    let mut buffer = codec::to_bytes(message, version)?;
    for _ in 0..rounds {
        buffer.clear();
        let mut writer = Writer::over(buffer);
        codec::encode(black_box(message), &mut writer, version)?;
        buffer = black_box(writer.into_bytes());
    }
    Ok(())
}

fn records() -> Option<Records<'static>> {
    Some(Records::Bytes(b"no one reads these bytes"[..].into()))
}

fn produce_request(partitions: i32) -> ProduceRequest<'static> {
    let partition = |index| PartitionProduceData { index, records: records() };
    let topic = TopicProduceData {
        topic_id: Uuid::ONE,
        partition_data: (0..partitions).map(partition).collect(),
        ..TopicProduceData::default()
    };
    ProduceRequest { transactional_id: None, topic_data: vec![topic], ..ProduceRequest::default() }
}

fn produce_response(partitions: i32) -> ProduceResponse<'static> {
    let partition = |index| PartitionProduceResponse {
        index,
        base_offset: Offset(1_000_000),
        ..PartitionProduceResponse::default()
    };
    let topic = TopicProduceResponse {
        topic_id: Uuid::ONE,
        partition_responses: (0..partitions).map(partition).collect(),
        ..TopicProduceResponse::default()
    };
    ProduceResponse { responses: vec![topic], ..ProduceResponse::default() }
}

fn fetch_request(partitions: i32) -> FetchRequest<'static> {
    let partition = |partition| FetchPartition {
        partition,
        fetch_offset: Offset(1_000_000),
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    let topic = FetchTopic {
        topic_id: Uuid::ONE,
        partitions: (0..partitions).map(partition).collect(),
        ..FetchTopic::default()
    };
    FetchRequest { topics: vec![topic], ..FetchRequest::default() }
}

fn fetch_response(partitions: i32) -> FetchResponse<'static> {
    let partition = |partition_index| PartitionData {
        partition_index,
        high_watermark: Offset(1_000_000),
        aborted_transactions: None,
        records: records(),
        ..PartitionData::default()
    };
    let topic = FetchableTopicResponse {
        topic_id: Uuid::ONE,
        partitions: (0..partitions).map(partition).collect(),
        ..FetchableTopicResponse::default()
    };
    FetchResponse { responses: vec![topic], ..FetchResponse::default() }
}
