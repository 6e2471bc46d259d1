//! The options of `milena table`.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand, ValueEnum};

use crate::{EXIT_CODES, Sample, Shared, sql::memory, units};

/// Sync topics to Iceberg tables for Spark, Trino and DuckDB
#[derive(Debug, Args)]
#[command(after_help = format!("{HELP}\n\n{EXIT_CODES}"))]
pub struct Table {
    #[command(subcommand)]
    pub action: TableAction,
    #[command(flatten)]
    pub shared: Shared,
}

#[derive(Debug, Subcommand)]
pub enum TableAction {
    /// Copy each topic to a table from the beginning, and keep the table up to date
    ///
    /// The command runs until stopped. It is safe to kill it or to run two instances: each committed record is written
    /// to its table exactly once. It also merges small files and expires old snapshots.
    #[command(after_help = format!("{SYNC_HELP}\n\n{EXIT_CODES}"))]
    Sync(TableSync),
    /// List the tables with their lag and problems
    #[command(after_help = format!("Examples:\n  milena table list --warehouse ./lake\n\n{EXIT_CODES}"))]
    List {
        #[command(flatten)]
        place: Place,
    },
    /// Continue a table with a re-created topic, or with a mirror of its topic
    ///
    /// The table keeps its rows, and `milena table sync` continues at the start of the new topic. Offsets start over,
    /// so the table gets the column kafka_generation, which is null for the first topic and counts up from 1. The
    /// command shows the plan and asks for confirmation.
    #[command(after_help = format!("{RESUME_HELP}\n\n{EXIT_CODES}"))]
    Resume {
        #[command(flatten)]
        change: TableChange,
        /// The new topic is a mirror: continue at the table's offsets, or at the failover point if that is earlier
        #[arg(long)]
        keep_offsets: bool,
    },
    /// Delete the rows that the table's source no longer has
    ///
    /// With --mode debezium, these are the rows that the latest snapshot did not replace; that snapshot must have
    /// finished and be synced. In an append table, they are the rows whose records were lost in a mirror failover. The
    /// command shows how many rows it will delete and asks for confirmation.
    #[command(after_help = format!("Examples:\n  milena table prune orders_latest --warehouse ./lake\n\n{EXIT_CODES}"))]
    Prune {
        #[command(flatten)]
        change: TableChange,
        /// Confirm that the topic has only one source table. Required once if Milena 0.2.0 has synced the table
        #[arg(long)]
        single_source: bool,
    },
    /// Stop reporting a table's problems, and keep the table as it is
    ///
    /// Later problems are reported again. The command lists the problems and asks for confirmation.
    #[command(after_help = format!("Examples:\n  milena table dismiss orders --warehouse ./lake\n\n{EXIT_CODES}"))]
    Dismiss(TableChange),
    /// Rewrite a table so that its column types match its values and schemas
    ///
    /// `milena table sync` does this itself for tables up to 1 GiB. The command also decodes Kafka Connect's envelopes
    /// and logical types in tables of earlier releases, which replaces the columns schema and payload. It reads only
    /// the table and the schema registry, and keeps every value, in its column or else in kafka_value. Writers pause
    /// until it has made its single commit.
    #[command(after_help = format!("{REWRITE_HELP}\n\n{EXIT_CODES}"))]
    Rewrite(TableRewrite),
    /// Delete a table and its files; the topic is not affected
    ///
    /// The command shows what it will delete and asks for confirmation. A running `milena table sync` rebuilds the
    /// table from the topic.
    #[command(after_help = format!("Examples:\n  milena table delete orders --warehouse ./lake\n\n{EXIT_CODES}"))]
    Delete(TableChange),
}

/// A change to one table that needs confirmation.
#[derive(Clone, Debug, Args)]
pub struct TableChange {
    /// The name of the table, or of its topic
    pub name: String,
    #[command(flatten)]
    pub place: Place,
    /// Skip the confirmation prompt; required without a terminal
    #[arg(short, long)]
    pub yes: bool,
    /// Show the plan without making changes
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
}

/// Where the tables are.
#[derive(Clone, Debug, Args)]
pub struct Place {
    /// The location of the tables: a directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
    #[arg(long, value_name = "PLACE", group = "tables", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub warehouse: Option<String>,
    /// A properties file with the URI and credentials of an Iceberg REST catalog, instead of --warehouse
    #[arg(long, value_name = "FILE", group = "tables")]
    pub catalog: Option<PathBuf>,
    /// The subdirectory in the warehouse, or the namespace in the catalog
    #[arg(long, value_name = "NAME", default_value = "kafka", requires = "tables", value_parser = namespace)]
    pub namespace: String,
}

#[derive(Clone, Debug, Args)]
pub struct TableSync {
    /// The topics to sync; * is a wildcard that also matches topics created later
    #[arg(value_name = "TOPIC", required = true, value_parser = pattern)]
    pub topics: Vec<String>,
    #[command(flatten)]
    pub place: Place,
    /// Which rows a table has; upsert and debezium write the table NAME_latest
    #[arg(long, value_name = "MODE", default_value = "append")]
    pub mode: TableMode,
    /// The minimum time between commits of new records to a table; the default unit is seconds
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = units::timeout, conflicts_with = "once")]
    pub interval: Duration,
    /// Sync to the current end of each topic, merge small files, and exit
    #[arg(long)]
    pub once: bool,
    /// How new files are partitioned: none, or a list of COLUMN, year(COLUMN), month(COLUMN), day(COLUMN),
    /// hour(COLUMN), bucket(N, COLUMN) and truncate(N, COLUMN) [default: as the table is; for a new table,
    /// day(kafka_timestamp) in append mode, and otherwise none]
    #[arg(long, value_name = "LIST")]
    pub partition_by: Option<String>,
    /// How a new table stores times of day; Spark needs text [default: native]
    #[arg(long, value_name = "AS")]
    pub times: Option<TableTimes>,
    /// Drop table partitions whose time range ended this long ago; the default unit is days [default: keep all]
    #[arg(long, value_name = "DAYS", value_parser = days)]
    pub keep: Option<Duration>,
    /// Serve the tables as a read-only Iceberg REST catalog at this address, such as 127.0.0.1:8181
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["once", "catalog"])]
    pub listen: Option<String>,
    /// Disable table maintenance: merging files, expiring snapshots and removing unused files
    #[arg(long)]
    pub no_upkeep: bool,
    /// Which records to sample to infer the initial columns of a new table, if the topic has no schema
    #[arg(long, value_name = "WHICH", default_value = "ends")]
    pub sample: Sample,
    /// The memory limit for the process, which determines how many tables are written concurrently
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = memory)]
    pub memory: u64,
    /// Use the schema registry at this URL instead of the _schemas topic [default: schema.registry.url from
    /// --command-config]
    #[arg(long, value_name = "URL")]
    pub registry: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TableMode {
    /// One row for each record
    Append,
    /// One row for each key, with its latest value; a tombstone deletes the row
    Upsert,
    /// The current rows of the source table, from Debezium's change events
    Debezium,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TableTimes {
    /// Iceberg's time type, which Spark cannot read
    Native,
    /// Strings such as 13:45:00, which `milena sql` still reads as times
    Text,
}

#[derive(Clone, Debug, Args)]
pub struct TableRewrite {
    /// The name of the table, or of its topic
    pub name: String,
    #[command(flatten)]
    pub place: Place,
    /// How the table stores times of day; Spark needs text [default: as the table does]
    #[arg(long, value_name = "AS")]
    pub times: Option<TableTimes>,
    /// Read the table and show which columns would change, without making changes
    #[arg(long)]
    pub dry_run: bool,
    /// The memory limit for the process
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = memory)]
    pub memory: u64,
    /// Use the schema registry at this URL instead of the _schemas topic [default: schema.registry.url from
    /// --command-config]
    #[arg(long, value_name = "URL")]
    pub registry: Option<String>,
}

fn namespace(text: &str) -> Result<String, &'static str> {
    if text.contains('.') {
        return Err("nested namespaces are not supported; use one name with letters, digits, _ and -");
    }
    let is_name = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if is_name && (1..=128).contains(&text.len()) { Ok(text.to_owned()) } else { Err("use letters, digits, _ and -") }
}

fn pattern(text: &str) -> Result<String, &'static str> {
    let is_name = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-*".contains(&byte));
    match is_name && (1..=249).contains(&text.len()) {
        true => Ok(text.to_owned()),
        false => Err("expected a topic name, with * as a wildcard; separate multiple topics with spaces"),
    }
}

fn days(text: &str) -> Result<Duration, String> {
    let duration =
        tools_common::units::duration(text, Duration::from_secs(86_400)).map_err(|error| error.to_string())?;
    // `6m` is more likely months than minutes.
    let is_sensible = (3600..=86_400 * 365_000).contains(&duration.as_secs());
    if is_sensible { Ok(duration) } else { Err("expected a number of days, or a duration of at least 1h".to_owned()) }
}

const HELP: &str = "\
Examples:
  milena table sync orders --warehouse ./lake
  milena table list --warehouse ./lake

Requires the milena-lake executable, next to milena or in PATH.";

const RESUME_HELP: &str = "\
Examples:
  milena table resume orders --warehouse ./lake
  milena --profile west table resume orders --warehouse ./lake --keep-offsets";

const REWRITE_HELP: &str = "\
Examples:
  milena table rewrite orders --warehouse ./lake --dry-run
  milena table rewrite orders --warehouse ./lake";

const SYNC_HELP: &str = "\
Examples:
  milena table sync orders --warehouse ./lake --once
  milena table sync orders 'shop.*' --warehouse s3://bucket/lake --keep 90
  milena table sync 'shop.public.*' --warehouse ./lake --mode debezium
  milena table sync clicks --catalog rest.properties --partition-by 'hour(at)'";
