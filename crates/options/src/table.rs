//! The options of `milena table`.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};

use crate::{EXIT_CODES, Sample, Shared, sql::memory, units};

/// Keep topics as Iceberg tables, for Spark, Trino and DuckDB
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
    /// Fill a table for each topic from its first record on, and keep it current
    ///
    /// It runs until it is stopped. It may be killed at any time, and may run twice: each committed record gets into
    /// its table once. It also merges small files, and removes old snapshots.
    #[command(after_help = format!("{SYNC_HELP}\n\n{EXIT_CODES}"))]
    Sync(TableSync),
    /// Show the tables, and how far each is behind its topic
    #[command(after_help = format!("Examples:\n  milena table list --warehouse ./lake\n\n{EXIT_CODES}"))]
    List {
        #[command(flatten)]
        place: Place,
    },
    /// Delete a table with its files; the topic stays
    ///
    /// The command shows what goes, and asks. A running `milena table sync` fills the table again from the log.
    #[command(after_help = format!("Examples:\n  milena table delete orders --warehouse ./lake\n\n{EXIT_CODES}"))]
    Delete {
        /// The name of the table, or of its topic
        name: String,
        #[command(flatten)]
        place: Place,
        /// Go on where the command would ask; without a terminal, it needs this
        #[arg(short, long)]
        yes: bool,
        /// Only show the plan
        #[arg(long, conflicts_with = "yes")]
        dry_run: bool,
    },
}

/// Where the tables are.
#[derive(Clone, Debug, Args)]
pub struct Place {
    /// The folder of the tables, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
    #[arg(long, value_name = "PLACE", group = "tables", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub warehouse: Option<String>,
    /// In place of --warehouse: a properties file with the uri and the login of an Iceberg REST catalog
    #[arg(long, value_name = "FILE", group = "tables")]
    pub catalog: Option<PathBuf>,
    /// The folder in the warehouse, or the namespace in the catalog
    #[arg(long, value_name = "NAME", default_value = "kafka", requires = "tables", value_parser = namespace)]
    pub namespace: String,
}

#[derive(Clone, Debug, Args)]
pub struct TableSync {
    /// Topics; * stands for any text, and also matches topics that are created later
    #[arg(value_name = "TOPIC", required = true, value_parser = pattern)]
    pub topics: Vec<String>,
    #[command(flatten)]
    pub place: Place,
    /// A table gets new records at most this often; a number alone means seconds
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = units::timeout, conflicts_with = "once")]
    pub interval: Duration,
    /// Go to the current ends of the topics, merge, and exit
    #[arg(long)]
    pub once: bool,
    /// How new tables are partitioned: none, or a list of COLUMN, year(COLUMN), month(COLUMN), day(COLUMN),
    /// hour(COLUMN), bucket(N, COLUMN) and truncate(N, COLUMN)
    #[arg(long, value_name = "LIST", default_value = "day(kafka_timestamp)")]
    pub partition_by: String,
    /// Drop the partitions whose time has ended this long ago; a number alone means days [default: keep all]
    #[arg(long, value_name = "DAYS", value_parser = days)]
    pub keep: Option<Duration>,
    /// Serve the tables as a read-only Iceberg REST catalog at this address, such as 127.0.0.1:8181
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["once", "catalog"])]
    pub listen: Option<String>,
    /// Leave it to others to merge files, and to remove old snapshots and unused files
    #[arg(long)]
    pub no_upkeep: bool,
    /// Which records decide the first columns of a new table, if the topic has no schema
    #[arg(long, value_name = "WHICH", default_value = "ends")]
    pub sample: Sample,
    /// The memory of the whole process; it decides how many tables are written at a time
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = memory)]
    pub memory: u64,
    /// Ask the registry at this URL in place of the topic _schemas [default: the schema.registry.url of
    /// --command-config]
    #[arg(long, value_name = "URL")]
    pub registry: Option<String>,
}

fn namespace(text: &str) -> Result<String, &'static str> {
    let is_name = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if is_name && (1..=128).contains(&text.len()) { Ok(text.to_owned()) } else { Err("use letters, digits, _ and -") }
}

fn pattern(text: &str) -> Result<String, &'static str> {
    let is_name = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-*".contains(&byte));
    match is_name && (1..=249).contains(&text.len()) {
        true => Ok(text.to_owned()),
        false => Err("write the name of a topic, with * for any text; separate several with spaces"),
    }
}

fn days(text: &str) -> Result<Duration, String> {
    let duration = tools::units::duration(text, Duration::from_secs(86_400)).map_err(|error| error.to_string())?;
    // `6m` is more likely months than minutes.
    let is_sensible = (3600..=86_400 * 365_000).contains(&duration.as_secs());
    if is_sensible { Ok(duration) } else { Err("write a number of days, or at least 1h".to_owned()) }
}

const HELP: &str = "\
Examples:
  milena table sync orders --warehouse ./lake
  milena table list --warehouse ./lake

A second program, milena-lake, does the work. It has to be beside milena or in PATH.";

const SYNC_HELP: &str = "\
Examples:
  milena table sync orders --warehouse ./lake --once
  milena table sync orders 'shop.*' --warehouse s3://bucket/lake --keep 90
  milena table sync clicks --catalog rest.properties --partition-by 'hour(at)'";
