//! The cost of `milena table sync --mode upsert`: its backfill, a restart, small commits, and reading the result.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use conformance::dependencies::TABLES_PYTHON;
use protocol::{
    records::{BatchBuilder, Compression},
    types::Timestamp,
};
use testkit::{process, wait::wait_until};

use crate::{
    dev::Dev,
    http::field,
    pairs::{self, Aim, Line, Rounds, Side},
    system::Launch,
    table::{self, Spread},
    usage::{children_cpu_seconds, exact_cpu_seconds, peak_resident_mib},
    wire::{Connection, Topic},
};

const TOPIC: &str = "accounts";
const PARTITIONS: u64 = 4;
const BATCH_RECORDS: usize = 1000;
const CHANGES_PER_COMMIT: u64 = 10_000;
const TIMEOUT: Duration = Duration::from_secs(1800);

/// The size of a record, for `--volume`.
const RECORD_BYTES: u64 = 100;

/// A prime. Stepping by it spreads consecutive changes over all data files, which is the worst case.
const STRIDE: u64 = 2_654_435_761;

/// Prints the row count, and the CPU seconds of a warm scan.
const DUCKDB_SCAN: &str = r#"
import sys, time
from importlib.resources import files
import duckdb
db = duckdb.connect(config={"autoinstall_known_extensions": False})
for name in ["avro", "iceberg"]:
    db.load_extension(f"{files('duckdb_extension_' + name)}/extensions/v{duckdb.__version__}/{name}.duckdb_extension")
for _ in range(2):
    begin = time.process_time()
    rows = db.execute("SELECT count(*), sum(balance), max(owner) FROM iceberg_scan(?)", sys.argv[1:]).fetchone()[0]
print(rows, time.process_time() - begin)
"#;

pub(crate) fn run(launches: &mut [Launch], rounds: usize, volume: u64) -> Result<()> {
    let python = TABLES_PYTHON.install()?;
    for launch in launches {
        let Some(binary) = launch.product().binary().map(ToOwned::to_owned) else { continue };
        let dev = Dev::start(&binary, &launch.new_home())?;
        let mut source = Source::create(&dev, volume / RECORD_BYTES)?;
        let mut lines = vec![backfill(&dev, rounds, source.keys)?];
        let costs = running_writer(&dev, &mut source, rounds)?;
        // Just below the share of deleted rows at which a file is rewritten, and then beyond it.
        for percent in [19, 50] {
            source.update((source.keys * percent / 100).saturating_sub(source.updates))?;
            lines.extend(after_maintenance(&dev, &python, rounds, source.keys, percent)?);
        }
        let title = format!("Upserts of {} with {} keys", launch.name, source.keys);
        pairs::print(&title, &lines);
        table::print("A running writer, with --memory 256MiB", &["", "measured", "aim"], &costs);
    }
    Ok(())
}

/// A topic with a fixed set of keys.
struct Source {
    connection: Connection,
    topic: Topic,
    keys: u64,
    updates: u64,
}

impl Source {
    fn create(dev: &Dev, keys: u64) -> Result<Self> {
        ensure!(keys >= 100 * CHANGES_PER_COMMIT, "the row upserts needs a --volume of at least 100");
        let mut connection = dev.connect()?;
        let topic = connection.create_topic_with(TOPIC, PARTITIONS as i32, &[("retention.ms", "-1")])?;
        let mut source = Self { connection, topic, keys, updates: 0 };
        source.produce(0..keys)?;
        Ok(source)
    }

    /// Updates keys that have not been updated before.
    fn update(&mut self, count: u64) -> Result<()> {
        let (first, keys) = (self.updates, self.keys);
        self.updates += count;
        self.produce((first..first + count).map(|number| number * (STRIDE % keys) % keys))
    }

    fn produce(&mut self, keys: impl Iterator<Item = u64> + Clone) -> Result<()> {
        for partition in 0..PARTITIONS {
            let mut keys = keys.clone().filter(|key| key % PARTITIONS == partition).peekable();
            while keys.peek().is_some() {
                let mut batch = BatchBuilder::new(Compression::NONE);
                for key in keys.by_ref().take(BATCH_RECORDS) {
                    let (balance, city) = ((key + self.updates) * 7919 % 100_000, key % 300);
                    let value = format!(r#"{{"id":{key},"owner":"Owner {key}","city":"C{city}","balance":{balance}}}"#);
                    let time = Timestamp(1_700_000_000_000);
                    batch.append(time, Some(format!("account-{key}").as_bytes()), Some(value.as_bytes()), &[]);
                }
                let errors = self.connection.produce(&vec![(&self.topic, vec![partition as i32])], &batch.build())?;
                ensure!(errors.is_empty(), "{TOPIC} rejected a batch");
            }
        }
        Ok(())
    }
}

/// Each mode has a warehouse of that name.
fn writer(dev: &Dev, mode: &str) -> Command {
    let mut command = dev.command("table");
    command.args(["sync", TOPIC, "--mode", mode, "--partition-by=none", "--memory=256MiB", "--warehouse", mode]);
    command.current_dir(&dev.home);
    command
}

fn output(command: &mut Command) -> Result<String> {
    process::run(command, "", TIMEOUT)?.success().with_context(|| format!("{command:?}"))
}

/// A number that `table list` reports for the only table of a mode.
fn listed(dev: &Dev, mode: &str, name: &str) -> Result<u64> {
    let json = output(dev.command("table").args(["list", "-o=json", "--warehouse", mode]).current_dir(&dev.home))?;
    field(&json, name).and_then(|text| text.parse().ok()).with_context(|| format!("no {name} in {json}"))
}

fn backfill(dev: &Dev, rounds: usize, keys: u64) -> Result<Line> {
    let measured = Rounds::measure("backfill", rounds, |side| {
        let mode = if side == Side::Measured { "upsert" } else { "append" };
        _ = fs::remove_dir_all(dev.home.join(mode));
        let before = children_cpu_seconds()?;
        output(writer(dev, mode).arg("--once"))?;
        let seconds = children_cpu_seconds()? - before;
        ensure!(listed(dev, mode, "rows")? == keys, "the {mode} table has the wrong number of rows");
        Ok([seconds])
    })?;
    Ok(measured.line(0, "backfill, upsert / append: CPU seconds", Aim::AtMost(1.5)))
}

fn running_writer(dev: &Dev, source: &mut Source, rounds: usize) -> Result<Vec<Vec<String>>> {
    let temporary = dev.home.join("tmp");
    fs::create_dir_all(&temporary)?;
    let mut command = writer(dev, "upsert");
    command.arg("--interval=3s").env("TMPDIR", &temporary);
    let mut writer = command.stdout(Stdio::null()).stderr(File::create(dev.home.join("writer.log"))?).spawn()?;
    let costs = commit_costs(dev, source, &writer, &temporary, rounds);
    process::terminate(&mut writer, TIMEOUT)?;
    costs
}

fn commit_costs(
    dev: &Dev,
    source: &mut Source,
    writer: &Child,
    temporary: &Path,
    rounds: usize,
) -> Result<Vec<Vec<String>>> {
    let mut totals = Vec::new();
    for _ in 0..=rounds {
        source.update(CHANGES_PER_COMMIT)?;
        let is_current = || listed(dev, "upsert", "behind").is_ok_and(|lag| lag == 0).then_some(());
        wait_until("the writer commits", TIMEOUT, is_current)?;
        totals.push(exact_cpu_seconds(writer.id())?);
    }
    let keys = source.keys as f64;
    let commit = Spread::of(totals.windows(2).map(|pair| pair[1] - pair[0]));
    let row = |what: &str, measured: String, aim: &str| vec![what.to_owned(), measured, format!("≤ {aim}")];
    Ok(vec![
        row("restart and first commit: CPU seconds per million rows", format!("{:.2}", totals[0] / keys * 1e6), "0.5"),
        row("commit of 10,000 changes: CPU seconds", commit.to_string(), "1"),
        row("peak resident MiB", format!("{:.0}", peak_resident_mib(writer.id())?), "256"),
        row("TMPDIR bytes per row", format!("{:.1}", temporary_bytes(writer.id(), temporary)? as f64 / keys), "32"),
    ])
}

/// The writer unlinks its temporary files, so only its descriptors lead to them.
fn temporary_bytes(pid: u32, directory: &Path) -> Result<u64> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd"))?.flatten().map(|entry| entry.path());
    let is_temporary = |link: &PathBuf| fs::read_link(link).is_ok_and(|target| target.starts_with(directory));
    let bytes = descriptors.filter(is_temporary).flat_map(fs::metadata).map(|file| file.len()).sum();
    ensure!(bytes > 0, "the writer has no open file in its TMPDIR");
    Ok(bytes)
}

/// The baseline is the append table, which has the same keys and no deletes.
fn after_maintenance(dev: &Dev, python: &Path, rounds: usize, keys: u64, percent: u64) -> Result<[Line; 2]> {
    output(writer(dev, "upsert").arg("--once"))?;
    let scans = Rounds::measure("DuckDB", rounds, |side| {
        let table = if side == Side::Measured { "upsert/kafka/accounts_latest" } else { "append/kafka/accounts" };
        let printed = output(Command::new(python).args(["-c", DUCKDB_SCAN]).arg(dev.home.join(table)))?;
        let (rows, seconds) = printed.trim().split_once(' ').with_context(|| format!("DuckDB printed {printed}"))?;
        ensure!(rows == keys.to_string(), "DuckDB found {rows} rows in {table}");
        Ok([seconds.parse()?])
    })?;
    let rows = ((keys + listed(dev, "upsert", "deleted_rows")?) as f64, keys as f64);
    Ok([
        Line::new(&format!("{percent}% updated: stored / live rows"), Aim::AtMost(1.25), [rows].into_iter()),
        scans.line(0, "… DuckDB's scan / without deletes: CPU seconds", Aim::AtMost(5.0)),
    ])
}
