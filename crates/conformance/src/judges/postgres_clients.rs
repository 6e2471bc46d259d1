//! Compares what PostgreSQL's clients get from a real PostgreSQL and from Milena. The steps are in
//! `suites/sql/clients.py`.

use std::{path::Path, process::Command};

use anyhow::Result;
use testkit::process;

use super::{
    Verdicts,
    sql::{LIMIT, programs, sources},
    verdicts,
};
use crate::dependencies::{POSTGRES_NODE, POSTGRES_PYTHON, POSTGRESQL};

const CHECKS: [&str; 11] = [
    "SQLAlchemy with psycopg",
    "SQLAlchemy with psycopg2",
    "Polars with ConnectorX",
    "ADBC",
    "asyncpg",
    "node-postgres",
    "DuckDB",
    "psql",
    "psycopg",
    "transactions",
    "Milena only",
];

/// Runs every client against both servers.
///
/// # Errors
/// A dependency cannot be installed, or the script fails without a result for each client.
pub fn run(milena: &Path, lake: &Path, home: &Path) -> Result<Verdicts> {
    POSTGRESQL.install()?;
    let mut python = Command::new(POSTGRES_PYTHON.install()?);
    python.arg(sources().join("clients.py"));
    python.arg(programs(milena, lake, home)?).arg(home).arg(POSTGRES_NODE.install()?);
    verdicts(&process::run(&mut python, "", LIMIT)?, &CHECKS, &home.join("output.txt"))
}
