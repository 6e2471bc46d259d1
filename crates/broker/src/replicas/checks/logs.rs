//! Finds open logs that are corrupt, or whose files were deleted or cannot be opened.
//!
//! Such a replica stays in the ISR because it has the newest records, so the metadata does not show the fault.

use protocol::{
    sorted::{SortedMap, SortedSet},
    status::{Bounded, LogCheck, LogFault, LogFaultKind},
    types::{Monotonic, Offset, OffsetRange, TopicPartition},
};
use storage::DiskError;

use super::{INTERVAL_MS, permissions};
use crate::replicas::{Replicas, partition::Partition};

/// The interval grows with the cost of a pass.
const MS_PER_PARTITION: u64 = 10;
const SEGMENTS_PER_MS: u64 = 10;

#[derive(Debug, Default)]
pub(crate) struct LogChecker {
    confirmed: SortedMap<TopicPartition, LogFaultKind>,
    /// Faults that only the last pass has seen. A log that is being moved or truncated lacks its files for a moment.
    suspected: SortedMap<TopicPartition, LogFaultKind>,
    /// Whether all logs were open and verified before the last pass.
    is_complete: bool,
    next_pass: Monotonic,
}

impl LogChecker {
    /// Checks all logs if a pass is due, or if they have just been verified. Blocks on the disk.
    pub(crate) fn check(&mut self, replicas: &Replicas, now: Monotonic) {
        if now < self.next_pass && self.is_complete {
            return;
        }
        // Read this first, so that the pass includes whatever the verification has found.
        self.is_complete = replicas.has_checked_ends();
        if now < self.next_pass && !self.is_complete {
            return;
        }
        let (confirmed, suspected) = (std::mem::take(&mut self.confirmed), std::mem::take(&mut self.suspected));
        let (mut partitions, mut segments) = (0, 0);
        for partition in replicas.topics.responsive() {
            partitions += 1;
            let Some((kind, error)) = find_fault(&partition, &mut segments) else { continue };
            let name = partition.name();
            if is_file_fault(kind) && confirmed.get(&name) != Some(&kind) {
                if !confirmed.contains_key(&name) && suspected.get(&name) != Some(&kind) {
                    self.suspected.insert(name, kind);
                    continue;
                }
                log_file_fault(&name, error);
            }
            self.confirmed.insert(name, kind);
        }
        let cost_ms = partitions * MS_PER_PARTITION + segments / SEGMENTS_PER_MS;
        self.next_pass = now.plus_ms(INTERVAL_MS + if self.suspected.is_empty() { cost_ms } else { 0 });

        let fault = |(name, kind): (&TopicPartition, &LogFaultKind)| LogFault {
            topic: name.topic.clone(),
            partition: name.partition,
            kind: *kind,
            repair: None,
        };
        let faults = Bounded::first(LogCheck::FAULTS_MAX, self.confirmed.iter().map(fault));
        *replicas.checks.logs.lock() = LogCheck { faults, is_complete: self.is_complete, repairs: None, scrub: None };
    }
}

/// Whether the fault comes from listing the files. The log itself detects and logs the others.
fn is_file_fault(kind: LogFaultKind) -> bool {
    matches!(
        kind,
        LogFaultKind::Deleted { .. } | LogFaultKind::Missing { is_skipped: false, .. } | LogFaultKind::Inaccessible
    )
}

fn log_file_fault(partition: &TopicPartition, error: Option<DiskError>) {
    match error {
        Some(DiskError { path, source: error, .. }) => {
            // `cluster describe` tells operators to search for parts of this message, also in earlier releases.
            tracing::error!(%partition, path = %path.display(), %error, "a file of an open log cannot be used");
        }
        None => tracing::error!(%partition, "files of an open log were deleted; see `milena cluster describe`"),
    }
}

/// The worst fault of a log, with the error if it is inaccessible. Adds its segments to `segment_count`.
fn find_fault(partition: &Partition, segment_count: &mut u64) -> Option<(LogFaultKind, Option<DiskError>)> {
    let dir = partition.dir().filter(|dir| partition.is_open() && !dir.is_offline())?;
    // Ask the log before listing its files, because it may roll a new segment in between.
    let expected = partition.segments().filter(|_| partition.size() > 0).unwrap_or_default();
    *segment_count += expected.len() as u64;
    let path = dir.log_dir.path().join(format!("{}-{}", partition.topic(), partition.index()));
    let files = permissions::check_log(dir.log_dir.disk().inspector()?, &path);
    match (files.segments.and_then(|found| missing_segments(partition, &expected, &found)), files.error) {
        // Stopping the node would lose records, so no other fault may hide this one.
        (Some(deleted @ LogFaultKind::Deleted { .. }), _) => Some((deleted, None)),
        (_, Some(error)) => Some((LogFaultKind::Inaccessible, Some(error))),
        (missing, None) => Some((missing.or_else(|| corruption(partition)).or_else(|| lost_start(partition))?, None)),
    }
}

fn missing_segments(
    partition: &Partition,
    expected: &[OffsetRange],
    found: &SortedSet<Offset>,
) -> Option<LogFaultKind> {
    let active = expected.last()?;
    let missing = || expected.iter().filter(|segment| !found.contains(&segment.start));
    if !found.contains(&active.start) {
        return Some(LogFaultKind::Deleted { open_from: (missing().count() > 1).then_some(active.start.0) });
    }
    let (first, end) = (missing().next()?.start, missing().next_back()?.end);
    Some(LogFaultKind::Missing { first: first.0, end: end.0, is_skipped: false, is_copied: end <= partition.copied() })
}

fn corruption(partition: &Partition) -> Option<LogFaultKind> {
    let damage = partition.damage();
    let (first, end) = (damage.first()?.offsets.start, damage.last()?.offsets.end);
    Some(LogFaultKind::Corrupt { first: first.0, end: end.0, is_copied: end <= partition.copied() })
}

fn lost_start(partition: &Partition) -> Option<LogFaultKind> {
    let lost = partition.lost_start()?;
    Some(LogFaultKind::Missing { first: lost.start.0, end: lost.end.0, is_skipped: true, is_copied: false })
}
