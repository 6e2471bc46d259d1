//! The command line, and which rows use which option.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Result, bail, ensure};
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, ValueEnum, parser::ValueSource};

use crate::{
    fleet,
    neighbours::{self, Case},
    rows::{self, Row},
    scale::{self, Dimension},
    soak,
};

const AFTER_HELP: &str = "\
Examples:
  cargo build --profile dist && cargo build --release -p milena-bench
  milena-bench --milena target/dist/milena --kafka --floor
  milena-bench produce-16k consume-16k --milena target/dist/milena --kafka --rounds 7
  milena-bench neighbours --milena target/dist/milena --floor --nodes 3 --case writer,moves
  milena-bench scale --milena target/dist/milena --kafka --dimension partitions,acls --scale 0.1
  milena-bench soak --milena target/dist/milena --nodes 1 --cycles 200
  milena-bench fleet --milena target/dist/milena --brokers 6 --replicas 10000

Another broker beside ours, such as Redpanda:
  milena-bench --milena target/dist/milena --address 127.0.0.1:9092 --pid $(pidof redpanda) \\
      --home DIR neighbours produce-1m produce-16k consume-1m consume-16k

Start it yourself as a single node on this machine, without logins, and choose a DIR on the disk that has its files. \
For a broker in a container, --pid is the id that the process has on the host. The benchmark creates and deletes \
topics there whose names begin with `bench-`. Compare like with like: Milena and Apache Kafka acknowledge records \
that are in the page cache, so turn on write caching in a broker that syncs them first; and a broker that polls \
without sleeping uses CPU time also while it has nothing to do.

Prints each pass on stderr when it ends, and a table on stdout at the end of each row.";

/// Compare the cost of brokers: CPU seconds per GiB first, then MB/s, start-up time, memory and many topics
///
/// Without a ROW, runs all of them except `compressed`, `console`, `fleet`, `lagging`, `logins`, `mirror`, `objects`,
/// `perf-test`, `production`, `quotas`, `registry`, `repair`, `replication`, `scale`, `share-groups`, `soak`, `sql` and
/// `upserts`. An option that none of the rows uses is rejected.
#[derive(Debug, Parser)]
#[command(version, after_help = AFTER_HELP)]
pub(crate) struct Cli {
    /// What to measure
    #[arg(value_name = "ROW", value_enum)]
    rows: Vec<Row>,
    /// Measure this binary, started as `PATH dev`; repeat the option to compare several. Build it with `cargo build
    /// --profile dist`, without --workspace
    #[arg(long, value_name = "PATH")]
    pub(crate) milena: Vec<PathBuf>,
    /// Measure Apache Kafka, downloaded if necessary (needs Java and Maven; uses KAFKA_HEAP_OPTS)
    #[arg(long)]
    pub(crate) kafka: bool,
    /// Measure the least work that any broker must do: receive, checksum, write and acknowledge; send a range of a
    /// file; read and write for compaction; read and checksum for recovery; sync commits of offsets and transactions,
    /// as many at once as there are; copy to two followers. It never uses TLS. In the row neighbours, the floor is the
    /// first --milena, with the neighbours at other nodes on the same disk and cores
    #[arg(long)]
    pub(crate) floor: bool,
    /// Run as the floor
    #[arg(long, value_name = "DIR", hide = true)]
    pub(crate) serve_floor: Option<PathBuf>,
    /// The floor is for commits of offsets and transactions
    #[arg(long, requires = "serve_floor", hide = true)]
    pub(crate) commits: bool,
    /// The floor waits for so many followers
    #[arg(long, default_value_t = 0, requires = "serve_floor", hide = true)]
    pub(crate) followers: usize,
    /// The floor is a follower of the one at this address
    #[arg(long, requires = "serve_floor", hide = true)]
    pub(crate) follow: Option<String>,
    /// Measure a broker that is already running, in the rows neighbours, produce-* and consume-*
    #[arg(long, value_name = "HOST:PORT", requires = "pid")]
    pub(crate) address: Option<String>,
    /// The broker at --address uses TLS, and its certificate is signed by the one in this PEM file
    #[arg(long, value_name = "FILE", requires = "address")]
    pub(crate) ca: Option<PathBuf>,
    /// Let clients use TLS, with certificates made for this run. The nodes of a cluster do not use it among themselves
    #[arg(long)]
    pub(crate) tls: bool,
    /// Process id of the broker at --address, to measure its CPU time
    #[arg(long, requires = "address")]
    pub(crate) pid: Option<u32>,
    /// Passes per broker and row
    #[arg(long, default_value_t = 5)]
    pub(crate) rounds: usize,
    /// MiB of record data per pass, in the log to recover, or that neighbours read or move [default: 1024; 8192 for
    /// recovery; 2048 for growth]
    #[arg(long, value_name = "MIB")]
    pub(crate) volume: Option<u64>,
    /// Seconds to warm up each row; half of it is enough if three passes in a row cost the same
    #[arg(long, default_value_t = 30.0, value_name = "SECONDS")]
    pub(crate) warm: f64,
    /// Connections of the load generator, each with its own thread
    #[arg(long, default_value_t = 4)]
    connections: usize,
    /// Concurrent Produce requests on each connection
    #[arg(long, default_value_t = 5)]
    in_flight: usize,
    /// Concurrent Fetch requests on each connection; clients use one
    #[arg(long, default_value_t = 1)]
    fetch_in_flight: usize,
    /// Partitions of the topic
    #[arg(long, default_value_t = 8)]
    partitions: i32,
    /// Partitions that nobody uses, in the row cluster
    #[arg(long, default_value_t = 1_000)]
    pub(crate) idle_partitions: usize,
    /// Move the replicas of Milena by kafka-reassign-partitions, too, and not by `milena cluster balance`, in the rows
    /// growth and neighbours
    #[arg(long)]
    pub(crate) reassign: bool,
    /// What happens beside the small flow in the row neighbours; repeat the option, or use commas [default: alone,
    /// writer, reader, store, and with three nodes moves]
    #[arg(long, value_enum, value_delimiter = ',')]
    case: Vec<Case>,
    /// Nodes, 1 or 3. With 3, every partition has three replicas, and in the row neighbours the same leader. With 1,
    /// soak kills nothing [default: 1 for neighbours; 3 for soak]
    #[arg(long)]
    nodes: Option<usize>,
    /// MB/s of the writer in the row neighbours. With three nodes, the disk gets three times as much
    #[arg(long, value_name = "MB/S", default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    rate: u64,
    /// Length of a pass in the rows neighbours, production and share-groups, of the whole soak, or of each idle
    /// measurement in the rows scale and fleet [default: 20 for neighbours; 60 for production and share-groups; 3600
    /// for soak; 10 for scale and fleet]
    #[arg(long)]
    seconds: Option<u64>,
    /// Run this many cycles of churn in the row soak, without pauses and with short expiry times, instead of one every
    /// 15 seconds
    #[arg(long, conflicts_with = "seconds", value_parser = clap::value_parser!(u32).range(1..))]
    cycles: Option<u32>,
    /// Multiply the sizes by this factor: N in the row scale, and each cycle of churn in the row soak
    #[arg(long, value_name = "FACTOR", default_value_t = 1.0)]
    scale: f64,
    /// Add this broker config to every node in the rows scale, soak and fleet; can be repeated
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<String>,
    /// What grows in the row scale, from the size shown to ten times that; repeat the option, or use commas [default:
    /// all]
    #[arg(long, value_enum, value_delimiter = ',')]
    dimension: Vec<Dimension>,
    /// Time limit for one size of one dimension in the row scale
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=86_400))]
    time_limit: u64,
    /// Brokers in the row fleet; three of them are also controllers
    #[arg(long, default_value_t = 30)]
    brokers: usize,
    /// Replicas on all brokers together in the row fleet, three for each partition
    #[arg(long, default_value_t = 100_000)]
    replicas: usize,
    /// Also append all passes of each comparison to this file, as JSON Lines
    #[arg(long, value_name = "FILE")]
    pub(crate) results: Option<PathBuf>,
    /// Directory for the brokers' files, removed at the end [default: the system's temporary directory]
    #[arg(long, value_name = "DIR")]
    pub(crate) home: Option<PathBuf>,
}

impl Cli {
    /// Reads the command line, and refuses what makes no sense.
    pub(crate) fn checked() -> Result<Self> {
        Self::of(&Self::command().get_matches())
    }

    fn of(matches: &ArgMatches) -> Result<Self> {
        let cli = Self::from_arg_matches(matches)?;
        if cli.serve_floor.is_some() {
            return Ok(cli);
        }
        ensure!(
            cli.rounds > 0 && cli.connections > 0 && cli.in_flight > 0 && cli.fetch_in_flight > 0,
            "--rounds, --connections, --in-flight and --fetch-in-flight must be at least 1"
        );
        ensure!(
            cli.partitions > 0 && cli.volume != Some(0) && cli.seconds != Some(0),
            "--partitions, --volume and --seconds must be at least 1"
        );
        ensure!(Duration::try_from_secs_f64(cli.warm).is_ok(), "--warm must be 0 or more seconds");
        ensure!(matches!(cli.nodes, None | Some(1 | 3)), "--nodes must be 1 or 3");
        ensure!(cli.scale > 0.0 && cli.scale <= 100.0, "--scale must be above 0 and at most 100");
        ensure!(cli.brokers >= fleet::CONTROLLERS, "--brokers must be at least {}", fleet::CONTROLLERS);
        ensure!(cli.set.iter().all(|line| line.contains('=')), "--set needs NAME=VALUE");
        ensure!(cli.nodes == Some(3) || !cli.case.contains(&Case::Moves), "--case moves needs --nodes 3");
        ensure!(!cli.rows.contains(&Row::Registry) || !cli.milena.is_empty(), "the row registry needs --milena PATH");
        ensure!(!cli.rows.contains(&Row::Console) || !cli.milena.is_empty(), "the row console needs --milena PATH");
        ensure!(!cli.rows.contains(&Row::Sql) || !cli.milena.is_empty(), "the row sql needs --milena PATH");
        ensure!(!cli.rows.contains(&Row::Upserts) || !cli.milena.is_empty(), "the row upserts needs --milena PATH");
        if cli.rows.contains(&Row::Repair) {
            ensure!(!cli.milena.is_empty(), "the row repair needs --milena PATH");
            ensure!(
                cli.volume() < 2 << 30,
                "--volume must be below 2048 in the row repair, because it is a segment's size"
            );
        }
        if let Some(row) = cli.rows.iter().find(|row| !cli.can_run(**row)).and_then(Row::to_possible_value) {
            bail!("the row {} starts its own brokers and needs --milena PATH or --kafka", row.get_name());
        }
        let rows = cli.rows();
        for id in matches.ids().map(clap::Id::as_str) {
            let is_given = matches.value_source(id) == Some(ValueSource::CommandLine);
            let is_used = rows.iter().any(|row| cli.uses(*row, id));
            ensure!(!is_given || is_used, "--{} changes nothing in what you chose to measure", id.replace('_', "-"));
        }
        Ok(cli)
    }

    fn starts_brokers(&self) -> bool {
        self.kafka || !self.milena.is_empty()
    }

    /// Whether there is something to measure in this row.
    fn can_run(&self, row: Row) -> bool {
        self.starts_brokers()
            || match row {
                Row::Groups | Row::Transactions | Row::Replication => self.floor,
                Row::Neighbours => self.address.is_some(),
                _ => row.is_data(),
            }
    }

    /// Whether a row uses the option that has this name as a field.
    fn uses(&self, row: Row, option: &str) -> bool {
        if option == "results" {
            return row.is_comparison();
        }
        let has_case = |case| row == Row::Neighbours && self.cases().contains(&case);
        let has_load = row.is_data() || matches!(row, Row::Cluster | Row::Replication);
        let only: Option<&[&str]> = match row {
            Row::Soak => Some(&["nodes", "seconds", "cycles", "scale", "set"]),
            Row::Scale => Some(&["dimension", "scale", "seconds", "time_limit", "set"]),
            Row::Fleet => Some(&["brokers", "replicas", "seconds", "set"]),
            Row::Compressed | Row::Lagging => {
                Some(&["rounds", "volume", "warm", "connections", "in_flight", "partitions", "tls"])
            }
            Row::Production | Row::ShareGroups => Some(&["rounds", "seconds"]),
            Row::PerfTest => Some(&["rounds", "volume", "partitions"]),
            _ => None,
        };
        if let Some(only) = only {
            // `Cli` is the group that clap makes of all options.
            return only.contains(&option) || ["Cli", "rows", "milena", "kafka", "home"].contains(&option);
        }
        match option {
            "cycles" | "scale" | "set" | "dimension" | "time_limit" | "brokers" | "replicas" => false,
            "kafka" | "floor" | "tls" | "volume" if [Row::Registry, Row::Console].contains(&row) => false,
            "floor" | "tls" | "volume" if row == Row::Logins => false,
            "kafka" | "floor" | "tls" if [Row::Sql, Row::Upserts, Row::Repair].contains(&row) => false,
            "floor" if row == Row::Quotas => false,
            "case" | "nodes" | "rate" | "seconds" => row == Row::Neighbours,
            "address" => row.is_data() || row == Row::Neighbours,
            "floor" if row == Row::Neighbours => !self.milena.is_empty(),
            "floor" => !matches!(row, Row::Idle | Row::Topics | Row::Durable | Row::Tls | Row::Growth | Row::Objects),
            "tls" => self.starts_brokers() && !matches!(row, Row::Tiers | Row::Objects),
            "connections" | "in_flight" | "partitions" => has_load,
            "fetch_in_flight" => row.is_data() && !row.writes(),
            "warm" => has_load || matches!(row, Row::Growth | Row::Neighbours),
            "volume" if row == Row::Neighbours => has_case(Case::Reader) || has_case(Case::Moves),
            "volume" => {
                !matches!(row, Row::Idle | Row::Topics | Row::Durable | Row::Groups | Row::Transactions | Row::Tls)
            }
            "idle_partitions" => row == Row::Cluster,
            "reassign" => row == Row::Growth || has_case(Case::Moves),
            _ => true,
        }
    }

    /// The rows to run.
    pub(crate) fn rows(&self) -> Vec<Row> {
        if self.rows.is_empty() {
            Row::ALL.into_iter().filter(|row| self.can_run(*row)).collect()
        } else {
            self.rows.clone()
        }
    }

    fn cases(&self) -> Vec<Case> {
        let is_chosen = |case: &Case| match case {
            _ if !self.case.is_empty() => self.case.contains(case),
            Case::Moves => self.nodes == Some(3),
            _ => !case.is_synced(),
        };
        Case::value_variants().iter().copied().filter(is_chosen).collect()
    }

    pub(crate) fn neighbours<'a>(&self, home: &'a Path) -> neighbours::Plan<'a> {
        neighbours::Plan {
            cases: self.cases(),
            nodes: self.nodes.unwrap_or(1),
            rate: self.rate * 1_000_000,
            rounds: self.rounds,
            length: Duration::from_secs(self.seconds.unwrap_or(20)),
            warm: Duration::from_secs_f64(self.warm),
            volume: self.volume(),
            with_floor: self.floor,
            only_by_kafka: self.reassign,
            home,
        }
    }

    pub(crate) fn soak(&self) -> soak::Plan<'_> {
        let duration = soak::Length::Duration(Duration::from_secs(self.seconds.unwrap_or(3600)));
        soak::Plan {
            nodes: self.nodes.unwrap_or(3),
            length: self.cycles.map_or(duration, soak::Length::Cycles),
            scale: self.scale,
            settings: &self.set,
        }
    }

    pub(crate) fn scale(&self) -> scale::Plan<'_> {
        scale::Plan {
            dimensions: if self.dimension.is_empty() { Dimension::value_variants() } else { &self.dimension },
            scale: self.scale,
            limit: Duration::from_secs(self.time_limit),
            idle: self.idle(),
            settings: &self.set,
        }
    }

    pub(crate) fn fleet(&self) -> fleet::Plan<'_> {
        fleet::Plan { brokers: self.brokers, replicas: self.replicas, idle: self.idle(), settings: &self.set }
    }

    pub(crate) fn pass_seconds(&self) -> u64 {
        self.seconds.unwrap_or(60)
    }

    fn idle(&self) -> Duration {
        Duration::from_secs(self.seconds.unwrap_or(10))
    }

    pub(crate) fn volume(&self) -> u64 {
        self.volume.unwrap_or(1024) << 20
    }

    pub(crate) fn load<'a>(&self, home: &'a Path) -> rows::Load<'a> {
        rows::Load {
            rounds: self.rounds,
            volume: self.volume(),
            warm: Duration::from_secs_f64(self.warm),
            connections: self.connections,
            in_flight: self.in_flight,
            fetch_in_flight: self.fetch_in_flight,
            partitions: self.partitions,
            home,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(words: &str) -> Option<String> {
        let matches = Cli::command().get_matches_from(["milena-bench"].into_iter().chain(words.split(' ')));
        Cli::of(&matches).err().map(|error| error.to_string())
    }

    #[test]
    fn an_option_that_changes_nothing_is_refused() {
        for (words, option) in [
            ("produce-1m --kafka --nodes 3", "--nodes"),
            ("neighbours --kafka --floor", "--floor"),
            ("neighbours --kafka --case writer --volume 64", "--volume"),
            ("neighbours --kafka --case moves", "--case"),
            ("replication --kafka --idle-partitions 5", "--idle-partitions"),
            ("registry --milena m --kafka", "--kafka"),
            ("soak --milena m --rounds 3", "--rounds"),
            ("idle --milena m --cycles 3", "--cycles"),
        ] {
            assert!(refusal(words).is_some_and(|text| text.starts_with(option)), "{words}");
        }
        assert_eq!(refusal("neighbours --milena m --floor --nodes 3 --volume 64"), None);
        assert_eq!(refusal("soak --milena m --nodes 1 --cycles 200 --scale 2 --set a=b"), None);
    }
}
