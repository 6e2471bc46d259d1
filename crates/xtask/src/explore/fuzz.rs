//! The fuzzer. `milena-fuzz` has the targets, and libFuzzer makes the inputs.
//!
//! All targets run at the same time, however many cores there are. They have a build directory of their own, because
//! the compiler adds the counters that show libFuzzer which code an input reached, and because the code contains parts
//! that exist only for testing. The inputs found stay in the target directory, and the next run starts with them.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::failures::{Failure, Failures};
use crate::{cargo, niced, target_directory};

const TARGETS: [&str; 10] =
    ["batches", "compression", "frames", "jaas", "logins", "mapping", "messages", "schemas", "stores", "telemetry"];

/// The flags that `cargo fuzz` passes when it uses no sanitizer.
const FLAGS: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
                     -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table";

/// Builds the targets and lets each run for this time.
pub(super) fn run(time: Duration, failures: &mut Failures) -> Result<()> {
    println!("\n== fuzz");
    let compiler = std::env::var_os("CXX").unwrap_or_else(|| "c++".into());
    if Command::new(&compiler).arg("--version").output().is_err() {
        println!("left out: no C++ compiler, which libFuzzer needs");
        return Ok(());
    }
    let directory = directory()?;
    let seeds = directory.join("seeds");
    let status = cargo().args(["run", "--package=milena-fuzz", "--bin=seeds"]).arg(&seeds).status()?;
    ensure!(status.success(), "there are no seeds");
    let binaries = build(niced(cargo().get_program()))?;
    // For libFuzzer, 0 means no limit.
    let seconds = time.as_secs().max(1);
    println!("{} targets run for {seconds} seconds", TARGETS.len());
    let mut running = Vec::new();
    for target in TARGETS {
        running.push((target, start(&binaries.join(target), target, &directory, seconds)?));
    }
    for (target, mut process) in running {
        let passed = process.wait()?.success();
        let log = String::from_utf8_lossy(&fs::read(log_of(&directory, target))?).into_owned();
        if passed {
            println!("{target:<11} {}", summary(&log));
        } else {
            let (what, input) = failure(&log);
            let command = format!("{} {input}", binaries.join(target).display());
            failures.add(Failure { group: format!("fuzz target {target}"), what, command });
        }
    }
    Ok(())
}

fn directory() -> Result<PathBuf> {
    Ok(target_directory()?.join("fuzz"))
}

/// Builds the targets and returns their directory.
fn build(mut cargo: Command) -> Result<PathBuf> {
    let directory = directory()?;
    // If we name the platform, the flags apply only to the targets, and not to build scripts and macros.
    let version = Command::new("rustc").arg("-vV").output().context("starting rustc")?;
    let version = String::from_utf8(version.stdout)?;
    let platform = version.lines().find_map(|line| line.strip_prefix("host: ")).context("rustc names no host")?;
    cargo.env("RUSTFLAGS", FLAGS).args(["build", "-q", "-p", "milena-fuzz", "--features", "targets"]);
    cargo.args(["--profile", "fuzz", "--target", platform, "--target-dir"]).arg(&directory);
    for target in TARGETS {
        cargo.args(["--bin", target]);
    }
    ensure!(cargo.status()?.success(), "the fuzz targets do not compile");
    Ok(directory.join(platform).join("fuzz"))
}

fn log_of(directory: &Path, target: &str) -> PathBuf {
    directory.join(format!("{target}.log"))
}

fn start(binary: &Path, target: &str, directory: &Path, seconds: u64) -> Result<Child> {
    let corpus = directory.join("corpus").join(target);
    fs::create_dir_all(&corpus)?;
    let log = File::create(log_of(directory, target))?;
    niced(binary)
        // Measured here, entropic scheduling finds nothing more and halves the speed.
        .args(["-entropic=0", "-max_len=1024", "-timeout=60", "-print_final_stats=1"])
        .arg(format!("-max_total_time={seconds}"))
        .arg(format!("-artifact_prefix={}/{target}-", directory.display()))
        .arg(corpus)
        .arg(directory.join("seeds").join(target))
        .stderr(log)
        .spawn()
        .with_context(|| format!("starting {}", binary.display()))
}

/// The result of a run: `12345678 executions, 22244 places in the code, 7834 different inputs`.
fn summary(log: &str) -> String {
    let last = log.lines().rfind(|line| line.contains("DONE")).unwrap_or_default();
    let words: Vec<&str> = last.split_whitespace().collect();
    let after = |name: &str| {
        let value = words.iter().position(|word| *word == name).and_then(|at| words.get(at + 1));
        value.map_or("?", |value| value.split('/').next().unwrap_or(value))
    };
    let executions = words.first().map_or("?", |word| word.trim_start_matches('#'));
    format!("{executions} executions, {} places in the code, {} different inputs", after("cov:"), after("corp:"))
}

/// What to print of a failed run: the panic, and the file with the input.
fn failure(log: &str) -> (String, &str) {
    let mut lines: Vec<&str> = Vec::new();
    let mut told = false;
    for line in log.lines() {
        told = (told || line.contains("panicked at")) && !line.starts_with("stack backtrace");
        if told || line.starts_with("==") {
            lines.push(line);
        }
    }
    let input = log.lines().find_map(|line| line.split_once("Test unit written to ")).map_or("FILE", |(_, file)| file);
    (lines.join("\n"), input)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_told_in_a_few_lines() {
        let log =
            "#7\tNEW    cov: 3 ft: 4\n#500000\tDONE   cov: 22391 ft: 46879 corp: 7848/1245Kb lim: 1024 exec/s: 2\n";
        assert_eq!(summary(log), "500000 executions, 22391 places in the code, 7848 different inputs");
        let log = "#7\tNEW\nthread panicked at a.rs:1:\nTopicRecord\nstack backtrace:\n   0: main\n==7== ERROR: deadly signal\n\
                   artifact_prefix='./'; Test unit written to ./crash-1\n";
        let told = "thread panicked at a.rs:1:\nTopicRecord\n==7== ERROR: deadly signal";
        assert_eq!(failure(log), (told.to_owned(), "./crash-1"));
    }
}
