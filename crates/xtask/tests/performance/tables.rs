//! Which results the page shows, and their Markdown.

use crate::results::{Metric, Results};

pub(crate) const MILENA: &str = "Milena";
pub(crate) const KAFKA: &str = "Apache Kafka";

const CPU: &str = "broker CPU s/GiB";
const WORKLOAD_CPU: &str = "CPU s of all brokers per million records";
const MIX: &str = "Production mix";
const SHARE: &str = "Share group";
const REPLICATION: &str = "A cluster of three nodes";
const RESTART: &str = "The same, restarted";
const TRANSACTIONS: &str = "Transactions of";

pub(crate) const MIX_CPU: Metric = Metric::new(MIX, WORKLOAD_CPU);
pub(crate) const MIX_MEMORY: Metric = Metric::new(MIX, "resident MiB of all brokers");
pub(crate) const LAGGING_SMALL: Metric = Metric::new("batches of 220 bytes", CPU);
pub(crate) const FIRST_WRITE: Metric = Metric::new(RESTART, "first after it, s");

/// A heading, and the system's name in the results.
type Column = (&'static str, &'static str);

const BOTH: &[Column] = &[("Milena", MILENA), ("Kafka", KAFKA)];
const WITH_FLOOR: &[Column] = &[("Milena", MILENA), ("Kafka", KAFKA), ("Floor", "floor")];

struct Table {
    /// The name in the page's marker.
    name: &'static str,
    heading: &'static str,
    columns: &'static [Column],
    rows: &'static [(&'static str, Metric)],
}

const TABLES: &[Table] = &[
    Table {
        name: "workloads",
        heading: "All three brokers",
        columns: BOTH,
        rows: &[
            ("Production mix: CPU seconds per million records", MIX_CPU),
            ("Production mix: memory (MiB)", MIX_MEMORY),
            ("Production mix: p99 produce latency (ms)", Metric::new(MIX, "p99")),
            ("Share group: CPU seconds per million records", Metric::new(SHARE, WORKLOAD_CPU)),
            ("Share group: p99 produce latency (ms)", Metric::new(SHARE, "p99")),
        ],
    },
    Table {
        name: "cpu",
        heading: "CPU seconds per GiB",
        columns: WITH_FLOOR,
        rows: &[
            ("Produce, 1 MiB", Metric::new("Produce 1024 KiB", CPU)),
            ("Produce, 16 KiB", Metric::new("Produce 16 KiB", CPU)),
            ("Fetch, 1 MiB", Metric::new("Consume 1024 KiB", CPU)),
            ("Fetch, 16 KiB", Metric::new("Consume 16 KiB", CPU)),
            ("Produce, 1 MiB, TLS", Metric::new("Produce 1024 KiB", CPU).with_tls()),
            ("Produce, 16 KiB, TLS", Metric::new("Produce 16 KiB", CPU).with_tls()),
            ("Fetch, 1 MiB, TLS", Metric::new("Consume 1024 KiB", CPU).with_tls()),
            ("Fetch, 16 KiB, TLS", Metric::new("Consume 16 KiB", CPU).with_tls()),
            ("Three replicas, 1 MiB", Metric::new(REPLICATION, "1 MiB: CPU s/GiB")),
            ("Three replicas, 16 KiB", Metric::new(REPLICATION, "16 KiB: CPU s/GiB")),
            ("Compaction", Metric::new("Compaction:", "CPU s/GiB read")),
            (
                "Startup with crash recovery of 1 GiB",
                Metric::new("without recovery points", "CPU s/GiB, with the start"),
            ),
        ],
    },
    Table {
        name: "compressed",
        heading: "CPU seconds per uncompressed GiB",
        columns: &[("Milena", MILENA), ("Milena, `full`", "Milena, full validation"), ("Kafka", KAFKA)],
        rows: &[("Produce, lz4", Metric::new("Produce lz4", CPU)), ("Produce, zstd", Metric::new("Produce zstd", CPU))],
    },
    Table {
        name: "lagging",
        heading: "CPU seconds per GiB, by batch size",
        columns: &[("Milena", MILENA), ("Milena, unverified", "Milena, unverified"), ("Kafka", KAFKA)],
        rows: &[
            ("500 KB", Metric::new("batches of 500000 bytes", CPU)),
            ("16 KiB", Metric::new("batches of 16384 bytes", CPU)),
            ("1 KiB", Metric::new("batches of 1024 bytes", CPU)),
            ("220 bytes", LAGGING_SMALL),
        ],
    },
    Table {
        name: "latency",
        heading: "p99 (ms)",
        columns: BOTH,
        rows: &[
            ("No other load", Metric::new("one node: alone", "p99 ms")),
            ("With a 200 MB/s producer", Metric::new("one node: beside a writer", "p99 ms")),
            ("Plus a 100 MB/s uncached consumer", Metric::new("one node: beside the writer and a reader", "p99 ms")),
        ],
    },
    Table {
        name: "durability",
        heading: "Batches per second",
        columns: BOTH,
        rows: &[
            ("Default, 1 producer", Metric::new("survive kill -9", "1 producers")),
            ("Default, 64 producers", Metric::new("survive kill -9", "64 producers")),
            ("With fsync, 1 producer", Metric::new("survive a power cut", "1 producers")),
            ("With fsync, 64 producers", Metric::new("survive a power cut", "64 producers")),
        ],
    },
    Table {
        name: "coordinators",
        heading: "Measurement",
        columns: WITH_FLOOR,
        rows: &[
            ("Transactions per second, 1 producer", Metric::new(TRANSACTIONS, "1 producer, per s")),
            ("Transactions per second, 100 producers", Metric::new(TRANSACTIONS, "100 producers, per s")),
            ("Offset commits per second, 10 clients", Metric::new("Commits:", "commits per second")),
            ("1,000 members join, classic protocol (s)", Metric::new("the classic protocol", "1000 join, s")),
            ("1,000 members join, consumer protocol (s)", Metric::new("the consumer protocol", "1000 join, s")),
        ],
    },
    Table {
        name: "startup",
        heading: "10,000 partitions",
        columns: BOTH,
        rows: &[
            ("Memory (MiB)", Metric::new("Topics:", "resident, MiB")),
            ("Creation until all are usable (s)", Metric::new("Topics:", "usable, s")),
            ("Clean shutdown (s)", Metric::new(RESTART, "clean stop, s")),
            ("First write after a restart (s)", FIRST_WRITE),
            ("All writable after `kill -9` (s)", Metric::new(RESTART, "all after kill -9, s")),
        ],
    },
    Table {
        name: "tiers",
        heading: "Measurement",
        columns: BOTH,
        rows: &[("Upload, CPU seconds per GiB", Metric::new("GiB to a folder", CPU))],
    },
    Table {
        name: "remote reads",
        heading: "Remote reads",
        columns: &[("Milena", "Milena, folder"), ("Kafka", "Apache Kafka, folder")],
        rows: &[("CPU seconds per GiB", Metric::new("One consumer of old records", CPU))],
    },
    Table {
        name: "mirror",
        heading: "Copying lz4 batches",
        columns: &[("Mirror", "Mirror"), ("Follower", "Follower"), ("MirrorMaker 2", "MirrorMaker 2")],
        rows: &[
            ("CPU seconds per GiB stored", Metric::new("Copying lz4", "CPU s/GiB stored")),
            ("Peak added memory (MiB)", Metric::new("Copying lz4", "Peak added memory (MiB)")),
        ],
    },
];

/// The text for the marker with this name.
pub(crate) fn render(name: &str, results: &Results) -> String {
    match name {
        "machine" => format!("{}.\n", results.runs[0].machine),
        "runs" => runs(results),
        _ => TABLES.iter().find(|it| it.name == name).unwrap_or_else(|| panic!("no table {name:?}")).render(results),
    }
}

/// Each run's own arguments. The method names the common ones, which begin at `--milena`.
fn runs(results: &Results) -> String {
    let own = results.runs.iter().map(|run| run.arguments.split(" --milena").next().unwrap_or_default());
    format!("```text\n{}\n```\n", Vec::from_iter(own).join("\n"))
}

impl Table {
    fn render(&self, results: &Results) -> String {
        let headings = Vec::from_iter(self.columns.iter().map(|(heading, _)| *heading)).join(" | ");
        let mut text = format!("| {} | {headings} |\n|---|{}\n", self.heading, "---:|".repeat(self.columns.len()));
        for &(label, metric) in self.rows {
            text += &format!("| {label} |");
            for &(_, system) in self.columns {
                let samples = results.get(metric, system);
                assert!(samples.is_some() || system == "floor", "{system} has no result for {metric:?}");
                if let Some(samples) = samples {
                    text += &format!(" {}", samples.with_range());
                }
                text += " |";
            }
            text.push('\n');
        }
        text
    }
}
