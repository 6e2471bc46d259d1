//! Does Apache Kafka load what Milena's coordinators wrote? One record that it refuses, and every group, transaction or
//! share partition of that log is without a coordinator once the directory is handed back.
//!
//! Its own classes replay each log, without a broker (`suites/coordinators/Load.java`): those of Milena's coordinator
//! tests, which come by every rule there is, and those that nodes left. Transactions and share groups of the tests must
//! then be in the same state as in Milena.

use std::{fs, path::Path, process::Command, time::Duration};

use anyhow::{Result, ensure};
use testkit::{kafka::Kafka, process};

use super::Context;
use crate::{clients, dependencies::KAFKA, suite};

const WAIT_TIMEOUT: Duration = Duration::from_secs(300);

/// Loads the coordinator logs that the other checks have left, so it runs after them.
pub fn run(cx: &mut Context) -> Result<()> {
    let (kafka, test_logs) = (KAFKA.kafka()?, cx.coordinator_logs());
    cx.record("logs of unit tests", load(&kafka, &test_logs, &cx.home));
    // Only the clients are sure to have used groups.
    if cx.report.failed() == 0 && cx.scratch.join("client-matrix/node").exists() {
        fs::remove_dir_all(test_logs)?;
        cx.record("logs of nodes", load(&kafka, &cx.scratch, &cx.home));
    }
    Ok(())
}

/// Loads every log of a coordinator below `folder`; gives how many logs and records.
fn load(kafka: &Kafka, folder: &Path, scratch: &Path) -> Result<String> {
    let sources = suite("coordinators");
    let class_path = clients::compile(kafka, &sources, &scratch.join("coordinators"))?;
    let mut java = Command::new("java");
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", &class_path, "Load"]).arg(folder);
    let output = process::run(&mut java, "", WAIT_TIMEOUT)?;
    ensure!(output.status.success(), "{}: {}", output.status, output.tail());
    verdict(&output.stdout)
}

fn verdict(said: &str) -> Result<String> {
    let (mut logs, mut records, mut refused) = (0, 0, Vec::new());
    for line in said.lines() {
        match line.split('\t').collect::<Vec<_>>()[..] {
            ["ok", _, count] => {
                logs += 1;
                records += count.parse::<u64>()?;
            }
            _ => refused.push(line),
        }
    }
    ensure!(refused.is_empty(), "{} logs are refused, the first: {}", refused.len(), refused[0]);
    ensure!(records > 0, "there is nothing to load");
    Ok(format!("{logs} logs of {records} records load"))
}

#[cfg(test)]
mod tests {
    use super::verdict;

    #[test]
    fn one_refused_log_fails_all_and_none_is_no_success() {
        assert_eq!(verdict("ok\ta\t2\nok\tb\t3\n").unwrap(), "2 logs of 5 records load");
        assert!(verdict("ok\ta\t2\nrefused\tb\tno\n").unwrap_err().to_string().contains("refused\tb\tno"));
        assert!(verdict("").is_err());
        assert!(verdict("ok\ta\t0\n").is_err());
    }
}
