//! Copies segments of the partitions that this node leads to the store: of several partitions at once, but one segment
//! of each.
//!
//! A follower uploads a segment only to replace a missing or corrupt copy, because the leader may no longer have those
//! records. That is as safe as the upload of a former leader: the records are committed, and a copy serves only logs
//! with the same leader epochs.
//!
//! A copy is announced before its first file is written, and complete once the topic says so. If this node dies in
//! between, the next leader copies the segment again, with another id, and the [expirer](super::expirer) deletes the
//! first copy.
//!
//! Any worker can continue what another one has begun. So it does not matter which of them is woken when a record about
//! a copy has been written.
//!
//! If a copy fails, only its partition pauses. All partitions pause only if the store as a whole is out of reach.
//!
//! Source: Kafka `RemoteLogManager.RLMCopyTask`.

use std::{sync::Arc, task::Poll, task::Waker};

use protocol::{
    sorted::SortedMap,
    types::{Monotonic, Now},
};
use replica_manager::{Partition, ReplicaManager};
use replication::remote_log::{Copy, PartitionKey, Record, State};
use server_common::{BrokenPromise, PendingResult, Step};
use storage::{DiskError, SealedSegment};

use super::{
    RemoteLogManager,
    activity::Cause,
    quota::{self, Limit, Quota},
    scheduler::Scheduler,
    store::{RemoteStore, SegmentName, StoreError, checksums},
};

const LOG_TARGET: &str = "milena_broker::replicas::remote::copier";

/// The config with the number of workers.
pub const COPIER_THREADS: &str = "remote.log.manager.copier.thread.pool.size";

/// The pause of a partition after its copy has failed.
const REST_MS: u64 = 10_000;

/// Partitions that have failed several times in a row try again one after the other, this far apart. Each try leaves a
/// record in the remote log metadata, and thousands of partitions may fail for days.
const RETRY_GAP_MS: u64 = 1_000;

/// The pause while the remote log metadata are being read, or other copies may need the room in the store.
const SHORT_REST_MS: u64 = 1_000;

/// A follower waits one to five times this long before it replaces a copy, so that usually only one replica does.
const FOLLOWER_DELAY_MS: u64 = 1_000;

/// A copy that takes longer is slow: 1 GiB at less than 9 MiB a second.
const SLOW_MS: u64 = 120_000;

/// A segment that is being copied.
struct Task {
    segment: SealedSegment,
    copy: SegmentName,
    /// The record that was written last.
    written: PendingResult<()>,
    /// Whether the files are complete.
    is_copied: bool,
}

/// What the workers share.
#[derive(Default)]
pub(crate) struct Copier {
    /// Copies that wait until a record about them has been written.
    tasks: Vec<Task>,
    /// The partitions that may have a segment to copy. A turn lasts until the copy is complete.
    turns: Scheduler<SLOW_MS>,
    /// The bytes of the segments that are being copied.
    bytes: u64,
    /// When to put all partitions into the queue again.
    due: Monotonic,
    /// Until when all partitions pause.
    rests_until: Monotonic,
    /// Until when those pause that have failed.
    retries_at: SortedMap<PartitionKey, Monotonic>,
    /// The latest of these times, of partitions that have failed several times.
    last_retry: Monotonic,
    quota: Quota,
}

impl Copier {
    /// Takes a copy whose last record has been written, or never will be.
    fn take_written(&mut self, waker: &Waker) -> Option<(Task, Result<(), BrokenPromise>)> {
        let mut tasks = self.tasks.iter_mut().enumerate();
        let (at, outcome) = tasks.find_map(|(at, task)| match task.written.poll(waker) {
            Poll::Ready(outcome) => Some((at, outcome)),
            Poll::Pending => None,
        })?;
        Some((self.tasks.swap_remove(at), outcome))
    }

    /// Ends a copy that is complete, so that the next segment of its partition can follow.
    fn complete(&mut self, key: PartitionKey, size: u64, now: Monotonic) {
        self.bytes -= size;
        self.turns.end(key, false);
        self.turns.enqueue(key);
        let soon = now.plus_ms(REST_MS);
        if self.retries_at.remove(&key).is_some() && self.last_retry > soon {
            // The store is probably back for the others, too.
            self.retries_at.values_mut().for_each(|at| *at = soon.min(*at));
            self.last_retry = soon;
        }
    }

    /// Ends a copy that is not complete.
    fn give_up(&mut self, key: PartitionKey, size: u64) {
        self.bytes -= size;
        // Otherwise a partition that the store refuses would use up the limit of all.
        self.quota.refund(size);
        self.turns.end(key, self.retries_at.contains_key(&key));
        self.turns.enqueue(key);
    }

    /// The same, and lets its partition pause.
    fn fail(&mut self, key: PartitionKey, size: u64, now: Monotonic) {
        let mut at = now.plus_ms(REST_MS);
        if self.retries_at.contains_key(&key) {
            at = at.max(self.last_retry.plus_ms(RETRY_GAP_MS));
            self.last_retry = at;
        }
        self.retries_at.insert(key, at);
        self.give_up(key, size);
    }
}

impl RemoteLogManager {
    /// Lets a worker look for a segment to copy, unless one is choosing its task: that may wait for a disk.
    pub(crate) fn copy_soon(&self, key: PartitionKey) {
        if self.copier.try_lock().is_some_and(|mut copier| copier.turns.enqueue(key)) {
            self.copying.notify_one();
        }
    }

    /// Does the next step of copying segments.
    pub fn copy_next(&self, replicas: &ReplicaManager, now: Now) -> Step {
        let Some(store) = &self.store else { return Step::Idle };
        let waker = Waker::from(Arc::clone(&self.copying));
        let mut copier = self.copier.lock();
        copier.turns.tick(now.mono);
        if let Some((task, outcome)) = copier.take_written(&waker) {
            if !copier.tasks.is_empty() {
                // Another worker may be idle.
                self.copying.notify_one();
            }
            drop(copier);
            match outcome {
                Ok(()) => self.continue_copy(store, replicas, task, now),
                // The metadata topic was deleted.
                Err(BrokenPromise) => self.copier.lock().give_up(task.copy.key, task.segment.info.size),
            }
            return Step::Again;
        }
        if now.mono < copier.rests_until {
            return Step::SleepUntil(copier.rests_until);
        }
        let workers = self.threads(replicas, COPIER_THREADS);
        if copier.turns.under_way() >= workers {
            return Step::Idle;
        }
        let limit = Limit::of(replicas, quota::COPY);
        if let Some(limit) = limit
            && let Err(until) = copier.quota.room(limit, now.mono)
        {
            return Step::SleepUntil(until);
        }
        let interval_ms = self.interval_ms(replicas);
        if copier.due <= now.mono {
            copier.due = now.mono.plus_ms(interval_ms);
            replicas.tiered_partitions().iter().for_each(|partition| _ = copier.turns.enqueue(partition.key()));
        }
        let Some((partition, segment)) = self.next_to_copy(replicas, &mut copier, workers, now) else {
            if copier.turns.under_way() == 0 && copier.retries_at.is_empty() {
                // What failed before is copied by now, or is no longer for this node to copy.
                self.activity.clear_failure(Cause::Copying);
            }
            let retries = copier.retries_at.values().copied().filter(|at| *at > now.mono);
            return Step::SleepUntil(retries.fold(copier.due, Monotonic::min));
        };
        let (key, size) = (partition.key(), segment.info.size);
        copier.bytes += size;
        if let Some(limit) = limit {
            copier.quota.spend(size, limit, now.mono);
        }
        let reserve = replicas.metadata_cache.long_config("milena.disk.reserve.bytes");
        let reserve = u64::try_from(reserve).unwrap_or(0);
        let room = copier.bytes.saturating_add(reserve);
        drop(copier);
        let claimed = store.claim(&self.expected_content_for(store, key, now.mono), true);
        let concerns_all =
            claimed.as_ref().is_err_and(|error| !matches!(error, StoreError::Disk(_)) || !store.is_there());
        let begun = claimed
            .and_then(|()| store.check_room(room))
            .and_then(|()| Ok(begin(self, replicas, &partition, segment, now)?));
        let is_metadata_behind = !self.progress.lock().is_up_to_date(now.mono);
        let mut copier = self.copier.lock();
        let rest_ms = match begun {
            Ok(task) => {
                copier.tasks.push(task);
                return Step::Again;
            }
            // The rest of the metadata may say that the store is new, or that a copy was deleted.
            Err(StoreError::Unmounted { .. } | StoreError::Outdated { .. }) if is_metadata_behind => {
                interval_ms.min(SHORT_REST_MS)
            }
            Err(StoreError::Full { free, .. }) if free >= size.saturating_add(reserve) => {
                interval_ms.min(SHORT_REST_MS)
            }
            Err(error) => {
                self.activity.copy_errors.add(1);
                self.activity.record_store_failure(Cause::Copying, &error);
                if !concerns_all {
                    copier.fail(key, size, now.mono);
                    return Step::Again;
                }
                interval_ms
            }
        };
        copier.give_up(key, size);
        copier.rests_until = now.mono.plus_ms(rest_ms);
        Step::SleepUntil(copier.rests_until)
    }

    /// Begins the turn of the next partition with a segment that has no copy. Those without one leave the queue.
    fn next_to_copy(
        &self,
        replicas: &ReplicaManager,
        Copier { turns, retries_at, .. }: &mut Copier,
        workers: usize,
        now: Now,
    ) -> Option<(Arc<Partition>, SealedSegment)> {
        let is_next = |partition: &Arc<Partition>| {
            partition.config().copies() && self.segment_metadata.lock().is_loaded(partition.key())
        };
        loop {
            let is_ready = |key, under_way| under_way == 0 && retries_at.get(&key).is_none_or(|at| *at <= now.mono);
            let key = turns.begin(workers, is_ready)?;
            if let Some(partition) = replicas.open_partition(key).filter(is_next) {
                // The partition may have been opened after its copies were read.
                self.show_copied(&partition);
                let is_led = partition.is_leader();
                if (is_led || self.needs_replacement(&partition, now))
                    && let Some(segment) = partition.next_to_copy(now.wall)
                {
                    if is_led || retries_at.contains_key(&key) {
                        return Some((partition, segment));
                    }
                    let delay_ms = FOLLOWER_DELAY_MS * u64::from(1 + self.broker.unsigned_abs() % 5);
                    retries_at.insert(key, now.mono.plus_ms(delay_ms));
                    turns.end(key, false);
                    turns.enqueue(key);
                    continue;
                }
            }
            turns.end(key, false);
            retries_at.remove(&key);
        }
    }

    fn needs_replacement(&self, partition: &Partition, now: Now) -> bool {
        let view = partition.tiering_view();
        let cache = self.segment_metadata.lock();
        let copies = cache.copies.get(&partition.key());
        copies.is_some_and(|copies| copies.needs_replacement(&view.epochs, view.copied, now.wall))
    }

    /// Continues a copy whose last record has been written.
    fn continue_copy(&self, store: &RemoteStore, replicas: &ReplicaManager, mut task: Task, now: Now) {
        let (key, size) = (task.copy.key, task.segment.info.size);
        if task.is_copied {
            tracing::debug!(target: LOG_TARGET, copy = %task.copy, "uploaded a segment to remote storage");
            self.activity.copies.add(1);
            self.activity.copied_bytes.add(size);
            let mut copier = self.copier.lock();
            copier.complete(key, size, now.mono);
            if copier.retries_at.is_empty() {
                self.activity.clear_failure(Cause::Copying);
            }
            return;
        }
        if let Err(error) = store.put(&task.copy, &task.segment, || self.expected_content_for(store, key, now.mono)) {
            self.activity.copy_errors.add(1);
            // Each attempt has another name, so what is left of this one would only take up space.
            if let Err(error) = store.discard(&task.copy) {
                tracing::debug!(
                    target: LOG_TARGET, copy = %task.copy, %error,
                    "cannot delete an incomplete remote segment yet"
                );
            }
            // Once the log knows of the damage, it does not offer the segment again.
            let is_known = matches!(error, StoreError::Damaged)
                && replicas
                    .open_partition(key)
                    .is_some_and(|partition| replicas.scrub_segment(&partition, task.segment.cursor));
            // Its topic may have been deleted meanwhile.
            if is_known || replicas.open_partition(key).is_none() {
                return self.copier.lock().give_up(key, size);
            }
            // Under the lock, or another worker could report in between that nothing fails.
            let mut copier = self.copier.lock();
            self.activity.record_store_failure(Cause::Copying, &error);
            return copier.fail(key, size, now.mono);
        }
        let record = Record::Changed { id: task.copy.id, to: Some(State::Copied), at: now.wall };
        task.written = self.write(key, &task.copy.topic, &record, now);
        task.is_copied = true;
        self.copier.lock().tasks.push(task);
    }
}

/// Announces a copy.
fn begin(
    remote: &RemoteLogManager,
    replicas: &ReplicaManager,
    partition: &Partition,
    segment: SealedSegment,
    now: Now,
) -> Result<Task, DiskError> {
    let offsets = segment.info.offsets.clone();
    let entries = segment.epochs.entries();
    let first = entries.partition_point(|entry| entry.start <= offsets.start).saturating_sub(1);
    let epochs = entries[first..].iter().map(|entry| (entry.epoch, entry.start.max(offsets.start)));
    let aborted = segment.txn_index();
    let copy = Copy {
        id: replicas.random.uuid(),
        epochs: epochs.collect(),
        newest: segment.info.newest,
        size: u32::try_from(segment.info.size).unwrap_or(u32::MAX),
        // Readers rely on this to find the aborted transactions of earlier copies.
        has_aborted: Some(aborted.is_some()),
        checksums: Some(checksums(&segment, &aborted.unwrap_or_default())?),
        state: State::Copying,
        changed_at: now.wall,
        offsets,
    };
    let key = partition.key();
    let name = SegmentName::of(key, &partition.topic().into(), &copy);
    let written = remote.write(key, partition.topic(), &Record::Began(copy), now);
    Ok(Task { segment, copy: name, written, is_copied: false })
}
