//! Does a table have each committed record once, for other engines too? `suites/sql/table_questions.py` asks.

use std::{path::Path, process::Command};

use anyhow::Result;
use testkit::process;

use super::{
    Verdicts,
    objects::{self, Store},
    sql::{LIMIT, programs, sources},
    verdicts,
};
use crate::dependencies::{DEBEZIUM, KAFKA_CONNECT, POSTGRESQL, SPARK_ICEBERG, TABLES_PYTHON};

const QUESTIONS: [&str; 26] = [
    "killed writers",
    "S3",
    "new columns",
    "new schemas",
    "changing types",
    "Connect envelopes",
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
    "missed tombstones",
    "failing commits",
    "lost records",
    "a dead broker",
    "its catalog",
    "another catalog",
    "snapshot retention",
    "SQL",
    "rights",
    "architectures",
];

/// DuckDB and PyIceberg read tables in a folder and in S3.
///
/// # Errors
/// A program cannot be installed, or the judge does not answer.
pub fn judge(milena: &Path, lake: &Path, home: &Path) -> Result<Verdicts> {
    let (python, store) = (TABLES_PYTHON.install()?, objects::s3()?);
    ask(Command::new(python), &programs(milena, lake, home)?, (&store, home), &QUESTIONS)
}

/// The same for Spark, for a Debezium pipeline, and for the other stores.
///
/// # Errors
/// As for [`judge`].
pub fn judge_engines(milena: &Path, lake: &Path, home: &Path) -> Result<Verdicts> {
    let python = TABLES_PYTHON.install()?;
    let (milena, jars, mut all) = (programs(milena, lake, home)?, SPARK_ICEBERG.install()?, Vec::new());
    let (connect, debezium) = (KAFKA_CONNECT.kafka()?, DEBEZIUM.install()?);
    POSTGRESQL.install()?;
    for (name, start) in objects::STORES {
        let store = start()?;
        let mut command = Command::new(&python);
        command.env("ICEBERG_JAR", jars.join("*")).env("WAREHOUSE", store.url);
        command.env("CONNECT_CLASS_PATH", connect.class_path()).env("DEBEZIUM", &debezium);
        let questions = if name == "S3" { vec!["Spark", "Debezium"] } else { vec![name] };
        all.extend(ask(command, &milena, (&store, &home.join(name.replace(' ', "-"))), &questions)?);
    }
    Ok(all)
}

fn ask(
    mut python: Command,
    milena: &Path,
    (store, home): (&Store, &Path),
    questions: &[&'static str],
) -> Result<Verdicts> {
    python.arg(sources().join("table_questions.py")).arg(milena).arg(home).args(questions);
    python.envs(store.environment.iter().cloned());
    verdicts(&process::run(&mut python, "", LIMIT)?, questions, &home.join("output.txt"))
}
