//! Does SQL answer as DuckDB does, and do Postgres' clients work with its server? `../../sql/questions.py` asks.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result};

use super::{Verdicts, verdicts};
use crate::{
    cache, clients,
    kafka::DEPENDENCY_PLUGIN,
    node::{Node, Product},
    process,
};

pub(super) const LIMIT: Duration = Duration::from_secs(1800);

/// What pip installs.
const PYTHON: &str = "confluent-kafka[avro,json,protobuf]==2.16.1 duckdb==2.0.1 psycopg[binary]==3.3.11 pytz==2026.6 \
                      ruff==0.17.8";

const JDBC: &str = "org.postgresql:postgresql:42.7.15";

const QUESTIONS: [&str; 13] = [
    "DuckDB agrees",
    "the same on Apache Kafka",
    "random queries",
    "push-down",
    "bad records",
    "latest",
    "follow",
    "schemas",
    "psql",
    "psycopg",
    "JDBC",
    "logins",
    "memory",
];

/// Asks the programs `milena` and `milena-lake`. The inner `Err` says which toolchain is missing.
///
/// # Errors
/// A program cannot be installed, a linter finds something in it, or the judge does not answer.
pub fn judge(milena: &Path, lake: &Path, home: &Path) -> Result<Result<Verdicts, String>> {
    let kafka = match clients::java()? {
        Ok(kafka) => kafka,
        Err(missing) => return Ok(Err(missing.to_owned())),
    };
    if !process::there_is("psql", &["--version"])
        && let Some(missing) = clients::install_package("postgresql-client")?
    {
        return Ok(Err(missing));
    }
    let Some(python) = python()? else { return Ok(Err(clients::NO_PYTHON.to_owned())) };
    let milena = programs(milena, lake, home)?;
    let properties = ["transaction.state.log.num.partitions=1".to_owned()];
    let mut node = Node::with_properties(Product::Kafka(kafka), &home.join("kafka"), &properties)?;
    node.start()?;
    let mut questions = Command::new(python);
    questions.arg(sources().join("questions.py")).env("PYTHONDONTWRITEBYTECODE", "1");
    questions.arg(milena).arg(home).arg(class_path(home)?).arg(node.address());
    Ok(Ok(verdicts(&process::run(&mut questions, "", LIMIT)?, &QUESTIONS, &home.join("output.txt"))?))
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

/// A Python with the judges; `None` if there is no Python.
fn python() -> Result<Option<PathBuf>> {
    let Some(python) = clients::python_with("sql-python", PYTHON)? else { return Ok(None) };
    let mut ruff = Command::new(python.with_file_name("ruff"));
    run(ruff.args(["check", "--no-cache", "--line-length=120", "."]).current_dir(sources()))?;
    Ok(Some(python))
}

/// A folder with an artifact from Maven.
pub(super) fn jars(name: &str, artifact: &str) -> Result<PathBuf> {
    cache::folder(name, artifact, |folder| {
        let mut maven = Command::new("mvn");
        maven.args(["-q", "-B", &format!("{DEPENDENCY_PLUGIN}:copy"), &format!("-Dartifact={artifact}")]);
        run(maven.arg(format!("-DoutputDirectory={}", folder.display())).current_dir(folder)).map(drop)
    })
}

fn class_path(home: &Path) -> Result<String> {
    let jars = jars("sql-java", JDBC)?;
    let classes = home.join("classes");
    let mut javac = Command::new("javac");
    javac.args(["-J-XX:TieredStopAtLevel=1", "-Xlint:all", "-Werror", "-d"]);
    run(javac.arg(&classes).arg(sources().join("Jdbc.java")))?;
    Ok(format!("{}:{}/*", classes.display(), jars.display()))
}

pub(super) fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("sql")
}
