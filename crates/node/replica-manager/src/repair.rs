//! Repairs corrupt and missing records from the other replicas and the remote store, and rebuilds index files.
//!
//! Storage names the logs that may need work. Each becomes a [`task`], which goes through the holes of its log in
//! *rounds*. A round that leaves a hole is repeated later, and at once when another replica returns. Meanwhile the
//! replica stays in sync and keeps leading, because everything but the hole is intact.
//!
//! The request to another replica is a consumer's Fetch, which followers serve too, also those of Apache Kafka. So a
//! leader repairs itself from its followers, without a new API or metadata record.

use std::{sync::Arc, task::Waker};

use parking_lot::Mutex;
use protocol::{
    sorted::SortedMap,
    status::{Bounded, LogFault, LogFaultKind, RepairState, RepairStatus, RepairTotals},
    types::{Monotonic, Now, Offset, OffsetRange, TopicPartition},
};
use replication::remote_log::PartitionKey;
use server_common::{Notify, Outbox, Step, ThrottleFn, Throttler, metrics::Counter};
use storage::{Damage, Flaw};

use super::{ReplicaManager, partition::Partition};

mod inquiry;
pub(crate) mod lost_ends;
mod mirrors;
mod relapses;
pub(crate) mod scrubber;
mod sources;
mod task;

use relapses::Relapses;
use task::Task;

const LOG_TARGET: &str = "milena_broker::replicas::repair";

pub use mirrors::{MirrorRead, MirrorReads};

/// How many logs are repaired at once. Each has up to one response in memory.
const ROUNDS_MAX: usize = 8;

/// How often to look for new work that no reader has announced.
const IDLE_MS: u64 = 1000;

/// The state of the repairs, as other threads see it.
#[derive(Debug, Default)]
pub struct Repairs {
    pub notify: Arc<Notify>,
    /// Segments that were rewritten.
    pub segments: Counter,
    /// Bytes that came from other replicas, the remote store and the sources of mirrors.
    pub bytes: Counter,
    /// Index files that were rebuilt.
    pub indexes: Counter,
    /// Offsets that an operator gave up.
    pub discarded_offsets: Counter,
    pub mirror_reads: MirrorReads,
    faults: Mutex<SortedMap<PartitionKey, LogFault>>,
    /// What the worker has been asked to do since its last step.
    inbox: Mutex<SortedMap<PartitionKey, Work>>,
    pace: Throttler,
}

#[derive(Debug, Default)]
struct Work {
    /// The base offsets of segments to verify.
    suspects: Vec<Offset>,
    discards: Discards,
}

/// Offsets that an operator is willing to give up.
#[derive(Debug, Default)]
struct Discards {
    offsets: Vec<OffsetRange>,
    /// Those for which the operator accepts [ambiguous transactions](storage::Repair::ambiguous).
    forced: Vec<OffsetRange>,
}

impl Discards {
    fn add(&mut self, more: Self) {
        for (ranges, more) in [(&mut self.offsets, more.offsets), (&mut self.forced, more.forced)] {
            ranges.extend(more);
            ranges.sort_by_key(|offsets| offsets.start);
            *ranges = coalesce(std::mem::take(ranges));
        }
    }

    fn is_forced(&self, offsets: &OffsetRange) -> bool {
        self.forced.iter().any(|forced| forced.start <= offsets.start && offsets.end <= forced.end)
    }
}

/// The offsets that a round has not found.
#[derive(Debug, Default)]
struct Lost {
    offsets: Vec<OffsetRange>,
    /// Whether some of them [may have been removed on purpose](storage::Repair::is_unexplained).
    is_unexplained: bool,
}

/// Why offsets cannot be given up: a repair may still find them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotLost;

impl Repairs {
    /// The partitions with holes.
    #[must_use]
    pub fn states(&self) -> Vec<(TopicPartition, RepairState)> {
        let of = |fault: LogFault| Some((TopicPartition::new(fault.topic, fault.partition), fault.repair?.state));
        self.faults().into_iter().filter_map(of).collect()
    }

    pub(crate) fn faults(&self) -> Vec<LogFault> {
        self.faults.lock().values().cloned().collect()
    }

    pub(crate) fn totals(&self) -> RepairTotals {
        RepairTotals {
            segments: self.segments.get(),
            bytes: self.bytes.get(),
            indexes: self.indexes.get(),
            discarded_offsets: self.discarded_offsets.get(),
        }
    }

    /// Has the worker look for deleted files of a log, and verify the segment with the offset `suspect`.
    pub fn examine(&self, partition: &Partition, suspect: Option<Offset>) {
        self.inbox.lock().entry(partition.key()).or_default().suspects.extend(suspect);
        self.notify.notify_one();
    }

    /// Reports the holes of a log that the worker has not seen yet.
    pub(crate) fn note_holes(&self, partition: &Partition) {
        let damage = partition.damage();
        if !damage.is_empty() && !self.faults.lock().contains_key(&partition.key()) {
            self.publish(partition, &damage, RepairState::Repairing, None);
            self.examine(partition, None);
        }
    }

    /// Gives up those of `offsets` of which no source has a copy, after asking them all once more. Unless `is_forced`,
    /// the repair reports [ambiguous transactions](storage::Repair::ambiguous) instead, if there are any.
    ///
    /// # Errors
    /// The log has a hole there, which is not known to be lost.
    pub fn discard(&self, partition: &Partition, offsets: OffsetRange, is_forced: bool) -> Result<(), NotLost> {
        let overlaps = |hole: &Damage| hole.offsets.start < offsets.end && hole.offsets.end > offsets.start;
        if !partition.damage().iter().any(overlaps) {
            return Ok(());
        }
        // One request has several ranges, and the first may already have begun a round.
        let mut inbox = self.inbox.lock();
        match self.faults.lock().get_mut(&partition.key()).and_then(|fault| fault.repair.as_mut()) {
            Some(repair) if repair.state == RepairState::Lost => repair.ambiguous_transactions = None,
            _ => return Err(NotLost),
        }
        let forced = is_forced.then(|| offsets.clone()).into_iter().collect();
        inbox.entry(partition.key()).or_default().discards.add(Discards { offsets: vec![offsets], forced });
        self.notify.notify_one();
        Ok(())
    }

    /// Whether the last discard was rejected, and would have to be forced.
    #[must_use]
    pub fn has_ambiguous_transactions(&self, partition: &Partition) -> bool {
        let faults = self.faults.lock();
        let repair = faults.get(&partition.key()).and_then(|fault| fault.repair.as_ref());
        repair.is_some_and(|repair| repair.ambiguous_transactions.is_some())
    }

    /// Reports why a discard was rejected, until the next discard or until the holes change.
    fn publish_ambiguous(&self, partition: &Partition, first_offsets: impl IntoIterator<Item = Offset>) {
        let inbox = self.inbox.lock();
        if inbox.get(&partition.key()).is_none_or(|work| work.discards.offsets.is_empty())
            && let Some(repair) = self.faults.lock().get_mut(&partition.key()).and_then(|fault| fault.repair.as_mut())
        {
            let first_offsets = first_offsets.into_iter().map(|offset| offset.0);
            repair.ambiguous_transactions = Some(Bounded::first(RepairStatus::HOLES_MAX, first_offsets));
        }
    }

    fn state(&self, key: PartitionKey) -> Option<RepairState> {
        Some(self.faults.lock().get(&key)?.repair.as_ref()?.state.clone())
    }

    /// Reports the holes of a log. `lost` replaces them if they are lost.
    fn publish(&self, partition: &Partition, damage: &[Damage], state: RepairState, lost: Option<&Lost>) {
        let holes = damage.iter().map(|hole| hole.offsets.clone()).filter(|offsets| !offsets.is_empty());
        let holes = coalesce(lost.map_or_else(|| holes.collect(), |lost| lost.offsets.clone()));
        let (Some(first), Some(last)) = (holes.first(), holes.last()) else {
            return drop(self.faults.lock().remove(&partition.key()));
        };
        let (first, end, is_copied) = (first.start.0, last.end.0, last.end <= partition.first_uncopied_offset());
        let kind = match damage.iter().all(|hole| hole.flaw == Flaw::Missing) {
            true => LogFaultKind::Missing { first, end, is_skipped: false, is_copied },
            false => LogFaultKind::Corrupt { first, end, is_copied },
        };
        let holes = Bounded::first(RepairStatus::HOLES_MAX, holes.iter().map(|hole| hole.start.0..hole.end.0));
        let mut faults = self.faults.lock();
        let unchanged = faults.remove(&partition.key()).and_then(|fault| fault.repair).filter(|it| it.holes == holes);
        let ambiguous_transactions = unchanged.and_then(|repair| repair.ambiguous_transactions);
        let is_unexplained = lost.map(|lost| lost.is_unexplained);
        let repair = Some(RepairStatus { state, holes, ambiguous_transactions, is_unexplained });
        let topic = partition.topic().to_owned();
        faults.insert(partition.key(), LogFault { topic, partition: partition.index(), kind, repair });
    }
}

/// Joins adjacent ranges. Replicas roll their segments at different offsets, but report the same holes this way.
fn coalesce(mut ranges: Vec<OffsetRange>) -> Vec<OffsetRange> {
    ranges.dedup_by(|next, before| {
        let is_adjacent = next.start <= before.end;
        if is_adjacent {
            before.end = before.end.max(next.end);
        }
        is_adjacent
    });
    ranges
}

/// What a task needs for a step.
struct Context<'a> {
    replicas: &'a ReplicaManager,
    outbox: &'a Outbox,
    relapses: &'a mut Relapses,
    waker: Waker,
    pay: ThrottleFn<'a>,
    now: Now,
}

/// The worker that runs all repairs of a node.
#[derive(Debug, Default)]
pub struct Repairer {
    tasks: SortedMap<PartitionKey, Task>,
    relapses: Relapses,
    /// When the tasks were last compared with the metadata.
    refresh_at: Monotonic,
}

impl Repairer {
    /// Also returns whether a log that a coordinator may be waiting for has become readable.
    pub fn step(&mut self, replicas: &ReplicaManager, outbox: &Outbox, now: Now, pay: ThrottleFn<'_>) -> (Step, bool) {
        self.take_work(replicas);
        if self.refresh_at <= now.mono {
            self.refresh_at = now.mono.plus_ms(IDLE_MS);
            self.tasks.values_mut().for_each(|task| task.notice_sources(replicas));
        }
        let waker = Waker::from(Arc::clone(&replicas.repairs.notify));
        let mut cx = Context { replicas, outbox, relapses: &mut self.relapses, waker, pay, now };
        let mut free = ROUNDS_MAX.saturating_sub(self.tasks.values().filter(|task| task.is_running()).count());
        let (mut due, mut is_any_readable) = (self.refresh_at, false);
        self.tasks.retain(|key, task| {
            let is_held = replicas.open_partition(*key).is_some_and(|held| Arc::ptr_eq(&held, &task.partition));
            if !is_held || !task.partition.is_usable() {
                replicas.repairs.faults.lock().remove(key);
                return false;
            }
            if !task.is_running() && task.due <= now.mono {
                let Some(left) = free.checked_sub(1) else { return true };
                free = left;
            }
            if task.is_running() || task.due <= now.mono {
                let is_over = task.step(&mut cx);
                if !task.is_running() {
                    // Another task may be waiting for its turn.
                    (due, is_any_readable) = (now.mono, is_any_readable | task.partition.end_waiting_for_repair());
                }
                if is_over {
                    return false;
                }
            }
            due = due.min(task.due);
            true
        });
        (if due <= now.mono { Step::Again } else { Step::SleepUntil(due) }, is_any_readable)
    }

    fn take_work(&mut self, replicas: &ReplicaManager) {
        let mut inbox = std::mem::take(&mut *replicas.repairs.inbox.lock());
        for (name, suspects) in replicas.dirs.all().flat_map(|dir| dir.log_dir.take_suspects()) {
            let topic = replicas.topics.by_name(&name.topic);
            // This waits if the log is still being opened.
            if let Some(partition) = topic.as_ref().and_then(|it| it.partition(name.partition)).filter(|it| it.open()) {
                inbox.entry(partition.key()).or_default().suspects.extend(suspects);
            }
        }
        for (key, work) in inbox {
            let Some(partition) = replicas.open_partition(key) else {
                replicas.repairs.faults.lock().remove(&key);
                continue;
            };
            if self.tasks.get(&key).is_none_or(|task| !Arc::ptr_eq(&task.partition, &partition)) {
                self.tasks.insert(key, Task::new(partition));
            }
            self.tasks.get_mut(&key).expect("it was added").add(work);
        }
    }
}

impl ReplicaManager {
    /// Logs the holes that have been found since the last call, and wakes the worker that repairs them.
    pub fn report_corruption(&self) {
        for damage in self.dirs.all().flat_map(|dir| dir.log_dir.take_damage()) {
            let Damage { partition, .. } = &damage;
            protocol::mark!("repair.finds-hole");
            tracing::error!(
                target: LOG_TARGET, %partition, %damage,
                "found corrupt records; all other records remain available"
            );
            self.repairs.notify.notify_one();
        }
    }
}
