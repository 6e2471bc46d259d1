//! Finds open logs whose files were deleted or cannot be opened, and hands those with holes to the repair worker.
//!
//! Such a replica stays in the ISR because it has the newest records, so the metadata does not show the fault.

use protocol::{
    sorted::SortedSet,
    status::{Bounded, LogCheck, LogFault, LogFaultKind},
    types::{Monotonic, Offset, TopicPartition},
};
use storage::DiskError;

use super::{INTERVAL_MS, permissions};
use crate::{
    replicas::{Replicas, partition::Partition},
    stall::LockTimeout,
};

/// The interval grows with the cost of a pass.
const MS_PER_PARTITION: u64 = 10;
const SEGMENTS_PER_MS: u64 = 10;

/// The result of the last pass.
#[derive(Clone, Debug, Default)]
pub(super) struct CheckedLogs {
    inaccessible: SortedSet<TopicPartition>,
    /// Whether all logs were open before the pass.
    is_complete: bool,
}

#[derive(Debug, Default)]
pub(crate) struct LogChecker {
    checked: CheckedLogs,
    /// Logs that only the last pass has found inaccessible. A log that is being moved lacks its files for a moment.
    suspected: SortedSet<TopicPartition>,
    next_pass: Monotonic,
}

impl LogChecker {
    /// Checks all logs if a pass is due, or if they have just been opened. Blocks on the disk.
    pub(crate) fn check(&mut self, replicas: &Replicas, now: Monotonic) {
        if now < self.next_pass && self.checked.is_complete {
            return;
        }
        // Read this first, so that the pass includes whatever opening the logs has found.
        let is_complete = replicas.has_opened_logs();
        if now < self.next_pass && !is_complete {
            return;
        }
        let (before, suspected) = (std::mem::take(&mut self.checked), std::mem::take(&mut self.suspected));
        let (mut partitions, mut segments) = (0, 0);
        for partition in replicas.topics.responsive() {
            partitions += 1;
            let Some(DiskError { path, source: error, .. }) = check_files(replicas, &partition, &mut segments) else {
                continue;
            };
            let name = partition.name();
            if suspected.contains(&name) {
                // `cluster describe` tells operators to search for parts of this message, also in earlier releases.
                tracing::error!(partition = %name, path = %path.display(), %error, "a file of an open log cannot be used");
            } else if !before.inaccessible.contains(&name) {
                self.suspected.insert(name);
                continue;
            }
            self.checked.inaccessible.insert(name);
        }
        let cost_ms = partitions * MS_PER_PARTITION + segments / SEGMENTS_PER_MS;
        self.next_pass = now.plus_ms(INTERVAL_MS + if self.suspected.is_empty() { cost_ms } else { 0 });
        self.checked.is_complete = is_complete;
        *replicas.checks.logs.lock() = self.checked.clone();
    }
}

/// Returns the first file of a log that cannot be opened. Adds its segments to `segment_count`.
fn check_files(replicas: &Replicas, partition: &Partition, segment_count: &mut u64) -> Option<DiskError> {
    let dir = partition.dir().filter(|dir| partition.is_open() && !dir.is_offline())?;
    // Ask the log before listing its files, because it may roll a new segment in between.
    let (expected, active) = (partition.segments().unwrap_or_default(), partition.active_segment());
    *segment_count += expected.len() as u64;
    let path = dir.log_dir.path().join(partition.name().to_string());
    let files = dir.log_dir.disk().inspector().map(|disk| permissions::check_log(disk, &path));
    let found = files.as_ref().and_then(|files| files.segments.as_ref());
    let is_any_missing = found.is_some_and(|found| expected.iter().any(|segment| !found.contains(&segment.start)));
    // Appends to a file that was truncated or replaced would go unnoticed until the next scrub.
    let size_of =
        |base: Offset| dir.log_dir.disk().inspector()?.file_size(&path.join(format!("{:020}.log", base.0))).ok();
    let short = active.filter(|(base, size)| size_of(*base).is_some_and(|found| found < *size));
    if is_any_missing || short.is_some() {
        replicas.repairs.examine(partition, short.map(|(base, _)| base));
    }
    replicas.repairs.note_holes(partition);
    files?.error
}

impl Replicas {
    /// Whether all logs have been opened after the start. This blocks.
    fn has_opened_logs(&self) -> bool {
        let (open, all) = self.opened();
        let is_checked =
            |log: &Partition| if log.is_open() { !log.is_stalled(LockTimeout::Long) } else { !log.needs_space() };
        open >= all && self.topics.all_partitions().iter().all(|log| is_checked(log))
    }

    /// The faults of the logs, and the progress of repairs and scrubbing.
    #[must_use]
    pub fn log_check(&self) -> LogCheck {
        let CheckedLogs { inaccessible, is_complete } = self.checks.logs.lock().clone();
        let mut faults = self.repairs.faults();
        faults.retain(|fault| !inaccessible.contains(&TopicPartition::new(&*fault.topic, fault.partition)));
        faults.extend(inaccessible.into_iter().map(|TopicPartition { topic, partition }| LogFault {
            topic,
            partition,
            kind: LogFaultKind::Inaccessible,
            repair: None,
        }));
        faults.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
        LogCheck {
            faults: Bounded::first(LogCheck::FAULTS_MAX, faults),
            is_complete,
            repairs: Some(self.repairs.totals()),
            scrub: Some(self.scrub_status()),
        }
    }
}
