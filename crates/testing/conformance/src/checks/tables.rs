//! Does a table have each committed record once, for other engines too? `suites/sql/table_questions.py` asks.

use std::{path::Path, process::Command};

use anyhow::Result;
use testkit::process;

use super::{
    Context,
    objects::{self, Store},
    python_script,
    sql::{LIMIT, programs},
};
use crate::dependencies::TABLES_PYTHON;

const CASES: [&str; 36] = [
    "killed writers",
    "S3",
    "new columns",
    "new schemas",
    "changing types",
    "Connect envelopes",
    "MongoDB documents",
    "registry types",
    "new defaults",
    "digits",
    "partitions",
    "troubles",
    "re-created topic",
    "another cluster",
    "new partitioning",
    "upserts",
    "change events",
    "moved keys",
    "missed tombstones",
    "problems",
    "failover",
    "failing commits",
    "lost records",
    "a dead broker",
    "its catalog",
    "another catalog",
    "snapshot retention",
    "Glue",
    "duplicated columns",
    "S3 Tables",
    "Polaris",
    "overridden URI",
    "write paths",
    "SQL",
    "rights",
    "architectures",
];

/// DuckDB and PyIceberg read tables in a folder and in S3.
pub fn run(cx: &mut Context) -> Result<()> {
    let store = objects::s3()?;
    let mut script = script(&programs(cx)?, &store, &cx.home)?;
    cx.record_output(&process::run(script.args(CASES), "", LIMIT)?, &CASES)
}

/// The command that runs the cases that follow as its arguments.
pub(super) fn script(milena: &Path, store: &Store, home: &Path) -> Result<Command> {
    let mut script = python_script(&TABLES_PYTHON.install()?, "sql/table_questions.py");
    script.args([milena, home]).envs(store.environment.clone());
    Ok(script)
}
