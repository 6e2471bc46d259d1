//! The options of `milena sql`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use crate::{EXIT_CODES, Place, Shared};

/// Less does not hold the program and a few batches.
const MEMORY_MIN: u64 = 256 << 20;

/// Ask questions of topics in SQL
#[derive(Debug, Args)]
#[command(after_help = format!("{HELP}\n\n{EXIT_CODES}"))]
pub struct Sql {
    /// One or more statements [default: those on standard input, or a prompt]
    #[arg(value_name = "SQL", conflicts_with = "listen")]
    pub statements: Option<String>,
    /// Keep running, and print the rows of new records
    #[arg(short, long, requires = "statements", conflicts_with = "tables")]
    pub follow: bool,
    /// With --follow, begin with the records that are already there
    #[arg(long, requires = "follow")]
    pub from_beginning: bool,
    /// Serve psql, Grafana and JDBC at this address, such as 127.0.0.1:5432
    #[arg(long, value_name = "HOST:PORT")]
    pub listen: Option<String>,
    /// A properties file with the ssl.keystore.* configs for --listen
    #[arg(long, value_name = "FILE", requires = "listen")]
    pub listen_config: Option<PathBuf>,
    /// Which records decide the columns of a topic without a schema
    #[arg(long, value_name = "WHICH", default_value = "ends")]
    pub sample: Sample,
    /// The memory of the whole process; larger sorts and groups use files in TMPDIR
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = memory)]
    pub memory: u64,
    /// Ask the registry at this URL in place of the topic _schemas [default: the schema.registry.url of
    /// --command-config]
    #[arg(long, value_name = "URL")]
    pub registry: Option<String>,
    #[command(flatten)]
    pub place: Place,
    #[command(flatten)]
    pub shared: Shared,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Sample {
    /// The oldest and the newest thousand
    Ends,
    /// All records; the topic is read twice
    All,
}

pub(crate) fn memory(text: &str) -> Result<u64, String> {
    let bytes = tools::units::size(text, 1).map_err(|error| error.to_string())?;
    if bytes < MEMORY_MIN { Err("write a size of at least 256MiB".to_owned()) } else { Ok(bytes) }
}

const HELP: &str = "\
Each topic is a table, and each committed record is a row. The fields of the value are its columns, followed by \
kafka_partition, kafka_offset, kafka_timestamp, kafka_key and others. latest.TOPIC has the last record of each key, \
and raw.TOPIC has the bytes. Put a name with dots or hyphens in double quotes. With --warehouse or --catalog, a \
query reads what `milena table sync` has put into a table, and only the rest from the log.

Examples:
  milena sql \"SELECT country, sum(amount) FROM orders GROUP BY country\"
  milena sql \"SELECT * FROM latest.customers WHERE kafka_key = 'c7'\"
  milena sql \"DESCRIBE orders\"
  milena sql --follow \"SELECT id FROM orders WHERE amount > 400\"
  milena sql \"COPY (SELECT * FROM orders) TO 'orders.parquet'\"
  milena sql --listen 127.0.0.1:5432

A second program, milena-lake, runs the queries. It has to be beside milena or in PATH.";
