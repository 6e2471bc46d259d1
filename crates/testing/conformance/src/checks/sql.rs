//! Does SQL answer as DuckDB does, and do Postgres' clients work with its server? `suites/sql/questions.py` asks.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, Result};
use testkit::{
    node::{Node, Product},
    process,
};

use super::{Context, python_script};
use crate::{
    dependencies::{JDBC, KAFKA, PSQL, SQL_PYTHON},
    suite,
};

pub(super) const LIMIT: Duration = Duration::from_secs(1800);

const CASES: [&str; 14] = [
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

pub fn run(cx: &mut Context) -> Result<()> {
    let (kafka, python) = (KAFKA.kafka()?, SQL_PYTHON.install()?);
    PSQL.install()?;
    let (milena, home) = (programs(cx)?, &cx.home);
    let properties = ["transaction.state.log.num.partitions=1".to_owned()];
    let mut node = Node::with_properties(Product::Kafka(kafka), &home.join("kafka"), &properties)?;
    node.start()?;
    let mut script = python_script(&python, "sql/questions.py");
    script.arg(milena).arg(home).arg(class_path(home)?).arg(node.address());
    cx.record_output(&process::run(&mut script, "", LIMIT)?, &CASES)
}

/// Puts both into one folder: `milena` takes the program beside it, and that may be from another build.
pub(super) fn programs(cx: &Context) -> Result<PathBuf> {
    let bin = cx.home.join("bin");
    fs::create_dir_all(&bin)?;
    fs::copy(&cx.milena, bin.join("milena"))?;
    std::os::unix::fs::symlink(cx.lake.canonicalize()?, bin.join("milena-lake"))?;
    Ok(bin.join("milena"))
}

fn class_path(home: &Path) -> Result<String> {
    let jars = JDBC.install()?;
    let classes = home.join("classes");
    let mut javac = Command::new("javac");
    javac.args(["-J-XX:TieredStopAtLevel=1", "-Xlint:all", "-Werror", "-d"]);
    process::run(javac.arg(&classes).arg(suite("sql/Jdbc.java")), "", LIMIT)?.success().context("javac")?;
    Ok(format!("{}:{}/*", classes.display(), jars.display()))
}
