//! Compares what PostgreSQL's clients get from a real PostgreSQL and from Milena. The steps are in
//! `suites/sql/clients.py`.

use anyhow::Result;
use testkit::process;

use super::{
    Context, python_script,
    sql::{LIMIT, programs},
};
use crate::dependencies::{POSTGRES_NODE, POSTGRES_PYTHON, POSTGRESQL};

const CASES: [&str; 11] = [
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

pub fn run(cx: &mut Context) -> Result<()> {
    POSTGRESQL.install()?;
    let mut script = python_script(&POSTGRES_PYTHON.install()?, "sql/clients.py");
    script.arg(programs(cx)?).arg(&cx.home).arg(POSTGRES_NODE.install()?);
    cx.record_output(&process::run(&mut script, "", LIMIT)?, &CASES)
}
