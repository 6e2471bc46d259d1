//! Does a table have each committed record once, for other engines too? `../../sql/table_questions.py` asks.

use std::{path::Path, process::Command};

use anyhow::Result;

use super::{
    Verdicts,
    objects::{self, Store},
    sql::{LIMIT, jars, programs, sources},
    verdicts,
};
use crate::{clients, process};

/// What pip installs. DuckDB checks the signatures of its extensions, which only these packages bring to this version.
const PYTHON: &str = "confluent-kafka[avro]==2.16.1 duckdb==1.5.5 duckdb-cli==1.5.5 duckdb-extension-avro==1.5.5 \
                      duckdb-extension-httpfs==1.5.5 duckdb-extension-iceberg==1.5.5 pytz==2026.6 botocore==1.45.9 \
                      pyiceberg[pyarrow,sql-sqlite,pyiceberg-core]==0.12.0 pyarrow==27.0.0";
const SPARK: &str = "pyspark==4.1.4";
const ICEBERG: &str = "org.apache.iceberg:iceberg-spark-runtime-4.1_2.13:1.12.0";

const QUESTIONS: [&str; 15] = [
    "killed writers",
    "S3",
    "new columns",
    "new schemas",
    "digits",
    "partitions",
    "troubles",
    "lost records",
    "a dead broker",
    "its catalog",
    "another catalog",
    "snapshot retention",
    "SQL",
    "rights",
    "architectures",
];

/// DuckDB and PyIceberg read tables in a folder and in S3. The inner `Err` says which toolchain is missing.
///
/// # Errors
/// A program cannot be installed, or the judge does not answer.
pub fn judge(milena: &Path, lake: &Path, home: &Path) -> Result<Result<Verdicts, String>> {
    let (Some(python), Ok(store)) = (clients::python_with("tables-python", PYTHON)?, objects::s3()?) else {
        return Ok(Err(clients::NO_PYTHON.to_owned()));
    };
    ask(Command::new(python), &programs(milena, lake, home)?, (&store, home), &QUESTIONS).map(Ok)
}

/// The same for Spark, and for the other stores.
///
/// # Errors
/// As for [`judge`].
pub fn judge_engines(milena: &Path, lake: &Path, home: &Path) -> Result<Result<Verdicts, String>> {
    let Some(python) = clients::python_with("spark-python", &format!("{PYTHON} {SPARK}"))? else {
        return Ok(Err(clients::NO_PYTHON.to_owned()));
    };
    let (milena, jars, mut all) = (programs(milena, lake, home)?, jars("spark-java", ICEBERG)?, Vec::new());
    for (name, start) in objects::STORES {
        let store = match start()? {
            Ok(store) => store,
            Err(missing) => return Ok(Err(missing.to_owned())),
        };
        let mut command = Command::new(&python);
        command.env("ICEBERG_JAR", jars.join("*")).env("WAREHOUSE", store.url);
        let question = if name == "S3" { "Spark" } else { name };
        all.extend(ask(command, &milena, (&store, &home.join(name.replace(' ', "-"))), &[question])?);
    }
    Ok(Ok(all))
}

fn ask(
    mut python: Command,
    milena: &Path,
    (store, home): (&Store, &Path),
    questions: &[&'static str],
) -> Result<Verdicts> {
    python.arg(sources().join("table_questions.py")).arg(milena).arg(home).args(questions);
    python.env("PYTHONDONTWRITEBYTECODE", "1").envs(store.environment.iter().cloned());
    verdicts(&process::run(&mut python, "", LIMIT)?, questions, &home.join("output.txt"))
}
