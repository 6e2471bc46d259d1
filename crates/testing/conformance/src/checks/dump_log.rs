//! Can Apache Kafka read Milena's files? We run its DumpLogSegments on every file of a data directory. We also check
//! that `milena dump-log` prints the same for each record that Apache Kafka can decode.
//!
//! Kafka's program reports problems in several ways: an exception, a line on standard error, or a remark in the middle
//! of its output. It always ends with success, so we search for each of these. We ignore one remark: a gap before the
//! first record of a segment that does not start at offset 0, and the gaps that compaction leaves.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use testkit::{kafka::Kafka, process};

const WAIT_TIMEOUT: Duration = Duration::from_secs(300);
const READABLE: [&str; 6] = ["log", "index", "timeindex", "txnindex", "snapshot", "checkpoint"];
/// What the program prints about an invalid batch or record.
const REMARKS: [&str; 4] = ["isvalid: false", "isValid: false", "invalid bytes at the end of", ", skipping."];
/// Directories with these prefixes are compacted and may have gaps.
const COMPACTED: [&str; 4] = ["/compacted", "/__consumer_offsets-", "/__transaction_state-", "/__share_group_state-"];

/// The kinds of files, by the decoder that their records need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Data,
    Offsets,
    Transactions,
    ShareState,
    ClusterMetadata,
}

impl Kind {
    fn of(partition: &str) -> Kind {
        match partition.rsplit_once('-').map_or(partition, |(topic, _)| topic) {
            "__consumer_offsets" => Kind::Offsets,
            "__transaction_state" => Kind::Transactions,
            "__share_group_state" => Kind::ShareState,
            "__cluster_metadata" => Kind::ClusterMetadata,
            _ => Kind::Data,
        }
    }

    fn decoder(self) -> &'static str {
        match self {
            Kind::Data => "--deep-iteration",
            Kind::Offsets => "--offsets-decoder",
            Kind::Transactions => "--transaction-log-decoder",
            Kind::ShareState => "--share-group-state-decoder",
            Kind::ClusterMetadata => "--cluster-metadata-decoder",
        }
    }
}

/// Reads every file in `data`, and also with the binary `milena` if there is one; returns the number of files.
///
/// # Errors
/// Fails if the program reports a problem, or if there is no metadata log or no partition to read.
pub(crate) fn verify(kafka: &Kafka, milena: Option<&Path>, data: &Path) -> Result<usize> {
    let files = files(data)?;
    let mut complaints = Vec::new();
    for kind in [Kind::ClusterMetadata, Kind::Offsets, Kind::Transactions, Kind::ShareState, Kind::Data] {
        let group: Vec<&PathBuf> = files.iter().filter(|(found, _)| *found == kind).map(|(_, file)| file).collect();
        let is_always_there = matches!(kind, Kind::ClusterMetadata | Kind::Data);
        ensure!(!is_always_there || !group.is_empty(), "{}: no files of {kind:?}", data.display());
        // Linux limits the length of one argument.
        for part in group.chunks(500) {
            let list: Vec<String> = part.iter().map(|file| file.display().to_string()).collect();
            let mut dump = kafka.program("dump-log");
            dump.args([kind.decoder(), "--files", &list.join(",")]);
            let output = process::run(&mut dump, "", WAIT_TIMEOUT)?;
            ensure!(output.status.success(), "DumpLogSegments on {kind:?}: {}: {}", output.status, output.tail());
            let read = output.stdout.lines().filter(|line| line.starts_with("Dumping ")).count();
            ensure!(read == part.len(), "DumpLogSegments read {read} of {} files of {kind:?}", part.len());
            complaints.extend(found(&output.stdout, &output.stderr));
            if let Some(milena) = milena.filter(|_| kind != Kind::Data) {
                let mut dump = Command::new(milena);
                dump.args(["dump-log", kind.decoder(), "--files", &list.join(",")]);
                let ours = process::run(&mut dump, "", WAIT_TIMEOUT)?;
                complaints.extend(said_otherwise(&with_numeric_states(&output.stdout), &ours.stdout));
            }
        }
    }
    ensure!(
        complaints.is_empty(),
        "{} complaints: {}",
        complaints.len(),
        complaints[..complaints.len().min(5)].join(" / ")
    );
    Ok(files.len())
}

/// Kafka 4.4 prints a transaction's state by name. Milena keeps the number, which scripts may rely on.
fn with_numeric_states(dump: &str) -> String {
    let states = ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead"];
    states.iter().enumerate().fold(dump.to_owned(), |dump, (id, name)| {
        dump.replace(&format!(r#""transactionStatus":"{name}""#), &format!(r#""transactionStatus":{id}"#))
    })
}

/// The first record that `milena` prints differently from Kafka's tool.
fn said_otherwise(kafka: &str, milena: &str) -> Option<String> {
    let records =
        |said: &str| said.lines().filter(|line| line.starts_with("| ")).map(str::to_owned).collect::<Vec<_>>();
    let (kafka, milena) = (records(kafka), records(milena));
    match kafka.iter().zip(&milena).find(|(kafka, milena)| kafka != milena) {
        Some((kafka, milena)) => Some(format!("milena dump-log prints {milena:?}, but Kafka {kafka:?}")),
        None if kafka.len() != milena.len() => {
            Some(format!("milena dump-log prints {} records, but Kafka {}", milena.len(), kafka.len()))
        }
        None => None,
    }
}

fn files(data: &Path) -> Result<Vec<(Kind, PathBuf)>> {
    let mut files = Vec::new();
    let mut folders = vec![data.to_owned()];
    while let Some(folder) = folders.pop() {
        let kind = if folder == data {
            // Outside the partitions there is only the bootstrap checkpoint, with metadata records.
            Kind::ClusterMetadata
        } else {
            Kind::of(&folder.file_name().unwrap_or_default().to_string_lossy())
        };
        for entry in fs::read_dir(&folder).with_context(|| format!("listing {}", folder.display()))? {
            let path = entry?.path();
            if path.is_dir() {
                // Deleted partitions may disappear while we read.
                folders.extend((!path.to_string_lossy().ends_with("-delete")).then_some(path));
            } else if path.extension().is_some_and(|suffix| READABLE.iter().any(|readable| suffix == *readable)) {
                files.push((kind, path));
            }
        }
    }
    files.sort_by(|a, b| a.1.cmp(&b.1));
    Ok(files)
}

fn found(stdout: &str, stderr: &str) -> Vec<String> {
    let remarks = stdout.lines().filter(|line| REMARKS.iter().any(|remark| line.contains(remark)));
    let mut file = "";
    let mut complaints: Vec<String> = remarks.map(str::to_owned).collect();
    for line in stderr.lines().filter(|line| !line.trim().is_empty()) {
        if let Some(name) = line.strip_prefix("Non-consecutive offsets in ") {
            file = name;
        } else if line.trim_start().starts_with("-1 is followed by ") {
            // The first record of a segment that does not begin at 0.
        } else if line.contains(" is followed by ") && COMPACTED.iter().any(|compacted| file.contains(compacted)) {
            // Compaction leaves gaps.
        } else if line.contains(" is followed by ") {
            complaints.push(format!("gap in {file}: {}", line.trim()));
        } else {
            complaints.push(line.trim().to_owned());
        }
    }
    complaints
}

#[cfg(test)]
mod tests {
    use super::found;

    #[test]
    fn a_later_segment_is_no_gap_and_a_gap_is_one() {
        let gap = "Non-consecutive offsets in /data/t-0/00000000000000000100.log\n  -1 is followed by 100\n";
        assert_eq!(found("Dumping a\n", gap), Vec::<String>::new());
        let gap = format!("{gap}  120 is followed by 125\n");
        assert_eq!(found("", &gap).len(), 1);
        assert_eq!(found("", &gap.replace("/t-0", "/compacted-0")), Vec::<String>::new());
    }

    #[test]
    fn every_way_to_complain_is_heard() {
        assert_eq!(found("baseOffset: 0 crc: 1 isvalid: true\nbaseOffset: 9 crc: 1 isvalid: false\n", "").len(), 1);
        assert_eq!(found("Found 12 invalid bytes at the end of 0.log\n", "").len(), 1);
        assert_eq!(found("| offset: 3 key: Error at offset 3, skipping. odd\n", "").len(), 1);
        assert_eq!(found("", "Mismatches in :/data/t-0/0.index\n  Index offset: 1, log offset: 2\n").len(), 2);
    }
}
