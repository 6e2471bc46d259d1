//! Finds open logs whose files were deleted or cannot be opened, and hands those with holes to the repair worker.
//!
//! Such a replica stays in the ISR because it has the newest records, so the metadata does not show the fault.
//!
//! Only the files themselves show a fault. So one full pass follows the start, and afterwards each check continues
//! through the logs with a fixed budget. A small node checks all logs every second, and a large one takes longer.

use std::ops::Bound;

use protocol::{
    sorted::SortedSet,
    status::{Bounded, LogCheck, LogFault, LogFaultKind},
    types::{Monotonic, Offset, TopicPartition},
    visits,
};
use server_common::LockTimeout;
use storage::DiskError;

use super::permissions;
use crate::{ReplicaManager, partition::Partition};

const LOG_TARGET: &str = "milena_broker::replicas::checks::logs";

/// The cost of a file system call. Skipping a partition costs 1.
const CALL_COST: usize = 20;
/// The budget of one check: about a millisecond or two of CPU time.
const BUDGET: usize = 500 * CALL_COST;
/// The calls for each log, apart from one for each of its files.
const CALLS_PER_LOG: usize = 3;

/// The current result.
#[derive(Clone, Debug, Default)]
pub(super) struct CheckedLogs {
    inaccessible: SortedSet<TopicPartition>,
    /// Whether all logs have been opened and checked.
    is_complete: bool,
}

/// What has been spent. A log is checked as a whole, so a large one may use the budget of later checks too.
#[derive(Debug, Default)]
struct Spent(usize);

impl Spent {
    fn refill(&mut self) {
        self.0 = self.0.saturating_sub(BUDGET);
    }

    fn is_exhausted(&self) -> bool {
        self.0 >= BUDGET
    }
}

#[derive(Debug, Default)]
pub struct LogChecker {
    checked: CheckedLogs,
    /// Logs that only the last check has found inaccessible. A log that is being moved lacks its files for a moment.
    suspected: SortedSet<TopicPartition>,
    /// Whether the full pass after the start has been made.
    has_full_pass: bool,
    /// Logs that could not be checked when it was their turn.
    skipped: SortedSet<TopicPartition>,
    /// The position of the next topic in the table, and the index of its next partition.
    next: (usize, usize),
    spent: Spent,
    /// Inaccessible logs have their own round and budget, so that a fix shows quickly.
    last_rechecked: Option<TopicPartition>,
    spent_on_rechecks: Spent,
}

impl LogChecker {
    /// Checks the next logs, or all of them if they have just been opened. Blocks on the disk.
    pub fn check(&mut self, replicas: &ReplicaManager, _: Monotonic) {
        self.spent.refill();
        self.recheck_inaccessible(replicas);
        self.confirm_suspected(replicas);
        self.check_skipped(replicas);
        if !self.has_full_pass && replicas.has_opened_logs() {
            self.has_full_pass = true;
            for partition in replicas.topics.partitions() {
                self.check_log(replicas, &partition);
            }
        } else {
            self.continue_pass(replicas);
        }
        self.checked.is_complete = self.has_full_pass && self.skipped.is_empty();
        *replicas.checks.logs.lock() = self.checked.clone();
    }

    fn continue_pass(&mut self, replicas: &ReplicaManager) {
        while !self.spent.is_exhausted() {
            let (position, index) = self.next;
            let Some(topic) = replicas.topics.at(position) else {
                self.next = (0, 0);
                return;
            };
            self.next = if index + 1 < topic.count() { (position, index + 1) } else { (position + 1, 0) };
            visits::add(1);
            let partition = i32::try_from(index).ok().and_then(|index| topic.partition(index));
            let calls = partition.map_or(0, |partition| self.check_log(replicas, partition));
            self.spent.0 += 1 + calls * CALL_COST;
        }
    }

    /// Returns the number of file system calls.
    fn check_log(&mut self, replicas: &ReplicaManager, partition: &Partition) -> usize {
        if !is_checkable(partition) {
            self.skipped.insert(partition.name());
            return 0;
        }
        let mut calls = 0;
        if check_files(replicas, partition, &mut calls).is_some() {
            self.suspected.extend(Some(partition.name()).filter(|name| !self.checked.inaccessible.contains(name)));
        }
        calls
    }

    fn check_skipped(&mut self, replicas: &ReplicaManager) {
        for name in std::mem::take(&mut self.skipped) {
            let topic = replicas.topics.by_name(&name.topic);
            if let Some(partition) = topic.as_ref().and_then(|topic| topic.partition(name.partition)) {
                self.spent.0 += self.check_log(replicas, partition) * CALL_COST;
            }
        }
    }

    fn confirm_suspected(&mut self, replicas: &ReplicaManager) {
        for name in std::mem::take(&mut self.suspected) {
            if let Some(DiskError { path, source: error, .. }) = check_again(replicas, &name, &mut self.spent) {
                // `cluster describe` tells operators to search for parts of this message, also in earlier releases.
                tracing::error!(
                    target: LOG_TARGET, partition = %name, path = %path.display(), %error,
                    "a file of an open log cannot be used"
                );
                self.checked.inaccessible.insert(name);
            }
        }
    }

    fn recheck_inaccessible(&mut self, replicas: &ReplicaManager) {
        self.spent_on_rechecks.refill();
        while !self.spent_on_rechecks.is_exhausted() {
            let after = self.last_rechecked.take().map_or(Bound::Unbounded, Bound::Excluded);
            let Some(name) = self.checked.inaccessible.range((after, Bound::Unbounded)).next().cloned() else { return };
            if check_again(replicas, &name, &mut self.spent_on_rechecks).is_none() {
                self.checked.inaccessible.remove(&name);
            }
            self.last_rechecked = Some(name);
        }
    }
}

/// Whether a log can be checked now, or will never have to be.
fn is_checkable(log: &Partition) -> bool {
    if log.is_open() { !log.is_stalled(LockTimeout::Long) } else { !log.needs_space() }
}

fn check_again(replicas: &ReplicaManager, name: &TopicPartition, spent: &mut Spent) -> Option<DiskError> {
    let topic = replicas.topics.by_name(&name.topic)?;
    let partition = topic.partition(name.partition).filter(|partition| is_checkable(partition))?;
    let mut calls = 0;
    let error = check_files(replicas, partition, &mut calls);
    spent.0 += calls * CALL_COST;
    error
}

/// Returns the first file of a log that cannot be opened. Adds the number of file system calls to `calls`.
fn check_files(replicas: &ReplicaManager, partition: &Partition, calls: &mut usize) -> Option<DiskError> {
    let dir = partition.dir().filter(|dir| partition.is_open() && !dir.is_offline())?;
    // Ask the log before listing its files, because it may roll a new segment in between.
    let (expected, active) = (partition.segments().unwrap_or_default(), partition.active_segment());
    let path = dir.log_dir.path().join(partition.name().to_string());
    let files = dir.log_dir.disk().inspector().map(|disk| permissions::check_log(disk, &path));
    let entries = files.as_ref().map_or(0, |files| files.count).max(expected.len());
    visits::add(entries);
    *calls += CALLS_PER_LOG + entries;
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

impl ReplicaManager {
    /// Whether all logs have been opened after the start, or have failed to open.
    fn has_opened_logs(&self) -> bool {
        let (open, all) = self.opened();
        open >= all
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
        let lost_ends = self.with_lost_ends().into_iter().filter(|partition| !self.is_withdrawal_ignored(partition));
        LogCheck {
            faults: Bounded::first(LogCheck::FAULTS_MAX, faults),
            is_complete,
            repairs: Some(self.repairs.totals()),
            scrub: Some(self.scrub_status()),
            lost_ends: Some(Bounded::first(LogCheck::FAULTS_MAX, lost_ends.map(|partition| partition.name()))),
        }
    }
}
