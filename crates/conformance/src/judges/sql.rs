//! Does SQL answer as DuckDB does, and do Postgres' clients work with its server? `suites/sql/questions.py` asks.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result};
use testkit::{
    node::{Node, Product},
    process,
};

use super::{Verdicts, verdicts};
use crate::{
    dependencies::{JDBC, KAFKA, PSQL, SQL_PYTHON},
    suite,
};

pub(super) const LIMIT: Duration = Duration::from_secs(1800);

const QUESTIONS: [&str; 14] = [
    "DuckDB agrees",
    "the same on Apache Kafka",
    "random queries",
    "push-down",
    "bad records",
    "latest",
    "current rows",
    "follow",
    "schemas",
    "psql",
    "psycopg",
    "JDBC",
    "logins",
    "memory",
];

/// Asks the programs `milena` and `milena-lake`.
///
/// # Errors
/// A program cannot be installed, a linter finds something in it, or the judge does not answer.
pub fn judge(milena: &Path, lake: &Path, home: &Path) -> Result<Verdicts> {
    let (kafka, python) = (KAFKA.kafka()?, SQL_PYTHON.install()?);
    PSQL.install()?;
    let mut ruff = Command::new(python.with_file_name("ruff"));
    run(ruff.args(["check", "--no-cache", "--line-length=120", "."]).current_dir(sources()))?;
    let milena = programs(milena, lake, home)?;
    let properties = ["transaction.state.log.num.partitions=1".to_owned()];
    let mut node = Node::with_properties(Product::Kafka(kafka), &home.join("kafka"), &properties)?;
    node.start()?;
    let mut questions = Command::new(python);
    questions.arg(sources().join("questions.py"));
    questions.arg(milena).arg(home).arg(class_path(home)?).arg(node.address());
    verdicts(&process::run(&mut questions, "", LIMIT)?, &QUESTIONS, &home.join("output.txt"))
}

/// Puts both into one folder: `milena` takes the program beside it, and that may be from another build.
pub(super) fn programs(milena: &Path, lake: &Path, home: &Path) -> Result<PathBuf> {
    let bin = home.join("bin");
    fs::create_dir_all(&bin)?;
    fs::copy(milena, bin.join("milena"))?;
    std::os::unix::fs::symlink(lake.canonicalize()?, bin.join("milena-lake"))?;
    Ok(bin.join("milena"))
}

fn run(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    process::run(command, "", LIMIT)?.success().context(name)
}

fn class_path(home: &Path) -> Result<String> {
    let jars = JDBC.install()?;
    let classes = home.join("classes");
    let mut javac = Command::new("javac");
    javac.args(["-J-XX:TieredStopAtLevel=1", "-Xlint:all", "-Werror", "-d"]);
    run(javac.arg(&classes).arg(sources().join("Jdbc.java")))?;
    Ok(format!("{}:{}/*", classes.display(), jars.display()))
}

pub(super) fn sources() -> PathBuf {
    suite("sql")
}
