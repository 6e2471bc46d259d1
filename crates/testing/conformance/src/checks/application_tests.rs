//! Extracts the fixtures from `docs/guides/application-tests.md`, lints them, and runs each with its
//! language's test runner. It also gives kcat the file that `milena dev --secure` writes for it.

use std::{
    env, fs,
    os::unix::fs::symlink,
    panic::resume_unwind,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use testkit::{
    kafka::VERSION,
    process::{self, Background},
};

use super::{CaseResult, Context};
use crate::{
    clients,
    dependencies::{JUNIT, KAFKA_GO, KCAT, PYTHON_CLIENTS, class_path, go_command},
};

const PAGE: &str = include_str!("../../../../../docs/guides/application-tests.md");

const LIMIT: Duration = Duration::from_secs(600);

/// What the page names for Java, and JUnit's runner.
const JARS: [(&str, &str, &str); 4] = [
    ("org.apache.kafka", "kafka-clients", VERSION),
    ("com.fasterxml.jackson.core", "jackson-databind", "2.21.2"),
    ("org.junit.jupiter", "junit-jupiter", "5.13.1"),
    ("org.junit.platform", "junit-platform-console", "1.13.1"),
];

type Runner = fn(&Project) -> Result<()>;

/// The language of a block in the page, the file for it, and what runs it.
const FIXTURES: [(&str, &str, Runner); 3] =
    [("java", "OrdersTest.java", java), ("python", "test_orders.py", python), ("go", "orders_test.go", go)];

pub fn run(cx: &mut Context) -> Result<()> {
    cx.record_all(run_fixtures(&cx.milena, &cx.home));
    Ok(())
}

/// Runs all fixtures at once. Returns a result for each language, and one for kcat.
fn run_fixtures(milena: &Path, scratch: &Path) -> Vec<CaseResult> {
    thread::scope(|scope| {
        let running = FIXTURES.map(|(language, file, run)| {
            let home = scratch.join(language);
            (language, scope.spawn(move || Project::create(milena, home, language, file)?.check(run)))
        });
        let of_kcat = ("kcat -F", kcat(milena, &scratch.join("kcat")));
        let ended =
            running.map(|(language, thread)| (language, thread.join().unwrap_or_else(|end| resume_unwind(end))));
        ended.into_iter().chain([of_kcat]).map(|(name, result)| (name, result.map(|()| String::new()))).collect()
    })
}

/// The only block of a language in the page.
fn block(language: &str) -> Result<&'static str> {
    let blocks: Vec<&str> = PAGE.split(&format!("```{language}\n")).skip(1).collect();
    let [rest] = blocks[..] else { bail!("the page has {} blocks of {language}", blocks.len()) };
    Ok(rest.split_once("```\n").context("the block does not end")?.0)
}

/// A user's project with one test.
struct Project {
    home: PathBuf,
    file: &'static str,
}

impl Project {
    fn create(milena: &Path, home: PathBuf, language: &str, file: &'static str) -> Result<Self> {
        ["bin", "tmp"].iter().try_for_each(|folder| fs::create_dir_all(home.join(folder)))?;
        symlink(milena.canonicalize()?, home.join("bin/milena"))?;
        fs::write(home.join(file), block(language)?)?;
        Ok(Self { home, file })
    }

    fn check(&self, run: Runner) -> Result<()> {
        run(self)?;
        for entry in fs::read_dir(self.home.join("tmp"))? {
            let name = entry?.file_name();
            ensure!(!name.to_string_lossy().starts_with("milena"), "the test has left {}", name.display());
        }
        Ok(())
    }

    /// Runs a command in the project, and returns its output if it succeeds.
    fn run(&self, command: &mut Command) -> Result<String> {
        let inherited = env::var_os("PATH").unwrap_or_default();
        let path = env::join_paths([self.home.join("bin")].into_iter().chain(env::split_paths(&inherited)))?;
        command.current_dir(&self.home).env("PATH", path).env("TMPDIR", self.home.join("tmp"));
        let name = command.get_program().display().to_string();
        process::run(command, "", LIMIT)?.success().context(name)
    }
}

fn java(project: &Project) -> Result<()> {
    JUNIT.install()?;
    let class_path = format!(".:{}", jars()?);
    let quick = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];
    let mut javac = Command::new("javac");
    javac.args(quick.map(|option| format!("-J{option}")));
    project.run(javac.args(["-Xlint:all,-path", "-Werror", "-cp", &class_path, project.file]))?;
    let mut java = Command::new("java");
    java.args(quick).args(["-cp", &class_path, "org.junit.platform.console.ConsoleLauncher", "execute"]);
    project.run(java.args(["--select-class", "OrdersTest", "--fail-if-no-tests", "--details=none"]))?;
    Ok(())
}

/// The class path of [`JARS`].
pub(crate) fn jars() -> Result<String> {
    let artifacts = JARS.map(|(group, artifact, version)| format!("{group}:{artifact}:{version}"));
    Ok(fs::read_to_string(class_path("application-tests-java", &artifacts.join(" "))?)?.trim().to_owned())
}

fn python(project: &Project) -> Result<()> {
    let python = PYTHON_CLIENTS.install()?;
    project.run(Command::new(python.with_file_name("ruff")).args(["check", "--line-length=120", project.file]))?;
    for tool in [&["mypy", "--strict"], &["pytest", "-q"]] {
        project.run(Command::new(&python).arg("-m").args(tool).arg(project.file))?;
    }
    Ok(())
}

fn go(project: &Project) -> Result<()> {
    KAFKA_GO.install()?;
    for file in ["go.mod", "go.sum"] {
        fs::copy(clients::sources().join("go").join(file), project.home.join(file))?;
    }
    let differences = project.run(Command::new("gofmt").args(["-d", project.file]))?;
    ensure!(differences.is_empty(), "gofmt: {differences}");
    let output = project.run(go_command("test")?.args(["-vet=all", "-count=1", "-v", "."]))?;
    ensure!(output.contains("--- PASS"), "no test ran: {output}");
    Ok(())
}

fn kcat(milena: &Path, data: &Path) -> Result<()> {
    KCAT.install()?;
    let options = "dev --secure --port 0 --until-input-ends --output json --topic orders --data-dir";
    let node = Background::start(Command::new(milena).args(options.split(' ')).arg(data))?;
    let line = node.wait_for("JSON", LIMIT, |lines| lines.iter().find(|line| line.starts_with('{')).cloned())?;
    ensure!(line.contains("bootstrap_servers"), "{line}");
    let run = |mode: &[&str], input: &str| {
        let mut kcat = Command::new("kcat");
        kcat.arg("-F").arg(data.join("admin.librdkafka.conf")).args(["-t", "orders"]).args(mode);
        process::run(&mut kcat, input, LIMIT)?.success()
    };
    run(&["-P"], "tea\n")?;
    let read = run(&["-C", "-e"], "")?;
    ensure!(read == "tea\n", "kcat has read {read:?}");
    Ok(())
}
