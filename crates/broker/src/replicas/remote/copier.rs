//! Copies segments of the partitions that this node leads to the store: of several partitions at once, but one segment
//! of each.
//!
//! A copy is announced before its first file is written, and complete once the topic says so. If this node dies in
//! between, the next leader copies the segment again, with another id, and the [expirer](super::expirer) deletes the
//! first copy.
//!
//! Any worker can continue what another one has begun. So it does not matter which of them is woken when a record about
//! a copy has been written.
//!
//! Source: Kafka `RemoteLogManager.RLMCopyTask`.

use std::{collections::VecDeque, sync::Arc, task::Poll, task::Waker};

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Monotonic, Now},
};
use replication::remote_log::{Copy, PartitionKey, Record, State};
use storage::{DiskError, SealedSegment};

use super::{
    Remote,
    activity::Cause,
    folder::{CopyName, Folder, StoreError},
    quota::{self, Limit, Quota},
};
use crate::{
    answer::{Broken, Ticket},
    pace::Step,
    replicas::{Replicas, partition::Partition},
};

/// The config with the number of workers.
pub(crate) const WORKERS: &str = "remote.log.manager.copier.thread.pool.size";

/// The bytes of the segments that are copied at once; a single one may be larger. Large ones side by side would all
/// take longer, and an object store needs room for as much in the first log directory.
const AT_ONCE_MAX: u64 = 1 << 30;

/// The pause after the store has failed.
const REST_MS: u64 = 10_000;

/// The pause while the list of copies is being read.
const LIST_REST_MS: u64 = 1_000;

/// A segment that is being copied.
struct Task {
    segment: SealedSegment,
    copy: CopyName,
    /// The record that was written last.
    written: Ticket<()>,
    /// Whether the files are complete.
    is_copied: bool,
}

/// What the workers share.
#[derive(Default)]
pub(super) struct Copier {
    /// Copies that wait until a record about them has been written.
    tasks: Vec<Task>,
    /// The partitions with a copy under way, and the bytes of the segment.
    busy: SortedMap<PartitionKey, u64>,
    /// The partitions that may have a segment to copy. They take turns, so that one that fails or is written quickly
    /// does not hold up the others.
    queue: VecDeque<PartitionKey>,
    /// When to put all partitions into the queue again.
    due: Monotonic,
    rests_until: Monotonic,
    quota: Quota,
}

impl Copier {
    /// Takes a copy whose last record has been written, or never will be.
    fn take_written(&mut self, waker: &Waker) -> Option<(Task, Result<(), Broken>)> {
        let mut tasks = self.tasks.iter_mut().enumerate();
        let (at, outcome) = tasks.find_map(|(at, task)| match task.written.poll(waker) {
            Poll::Ready(outcome) => Some((at, outcome)),
            Poll::Pending => None,
        })?;
        Some((self.tasks.swap_remove(at), outcome))
    }

    /// Ends a copy, so that the next segment of its partition can follow.
    fn end(&mut self, key: PartitionKey, rests_until: Monotonic) {
        self.busy.remove(&key);
        self.queue.push_back(key);
        self.rests_until = rests_until;
    }
}

impl Remote {
    /// Does the next step of copying segments.
    pub(crate) fn copy_next(&self, replicas: &Replicas, now: Now) -> Step {
        let Some(folder) = &self.folder else { return Step::Wait };
        let waker = Waker::from(Arc::clone(&self.copying));
        let mut copier = self.copier.lock();
        if let Some((task, outcome)) = copier.take_written(&waker) {
            if !copier.tasks.is_empty() {
                // Another worker may be idle.
                self.copying.notify_one();
            }
            drop(copier);
            match outcome {
                Ok(()) => self.continue_copy(folder, replicas, task, now),
                // The metadata topic was deleted.
                Err(Broken) => self.copier.lock().end(task.copy.key, now.mono),
            }
            return Step::Again;
        }
        if now.mono < copier.rests_until {
            return Step::Rest(copier.rests_until);
        }
        if copier.busy.len() >= self.threads(replicas, WORKERS) {
            return Step::Wait;
        }
        let limit = Limit::of(replicas, quota::COPY);
        if let Some(limit) = limit
            && let Err(until) = copier.quota.room(limit, now.mono)
        {
            return Step::Rest(until);
        }
        let interval_ms = self.interval_ms(replicas);
        if copier.due <= now.mono {
            copier.due = now.mono.plus_ms(interval_ms);
            let queued: SortedSet<_> = copier.queue.iter().chain(copier.busy.keys()).copied().collect();
            let keys = replicas.tiered().into_iter().map(|partition| partition.key());
            copier.queue.extend(keys.filter(|key| !queued.contains(key)));
        }
        let Some((partition, segment)) = self.next_to_copy(replicas, &mut copier, now) else {
            if copier.busy.is_empty() {
                // What failed before is copied by now, or is no longer for this node to copy.
                self.activity.works(Cause::Copying);
            }
            return Step::Rest(copier.due);
        };
        let (key, size) = (partition.key(), segment.info.size);
        if !copier.busy.is_empty() && copier.busy.values().sum::<u64>() + size > AT_ONCE_MAX {
            copier.queue.push_front(key);
            return Step::Wait;
        }
        copier.busy.insert(key, size);
        if let Some(limit) = limit {
            copier.quota.spend(size, limit, now.mono);
        }
        let reserve = replicas.published.layers(&replicas.published.image()).long("milena.disk.reserve.bytes");
        let room = copier.busy.values().sum::<u64>().saturating_add(u64::try_from(reserve).unwrap_or(0));
        drop(copier);
        let begun = folder
            .claim(&self.traces_for(folder, key, now.mono), true)
            .and_then(|()| folder.check_room(room))
            .and_then(|()| Ok(begin(replicas, &partition, segment, now)?));
        let is_list_behind = !self.progress.lock().is_up_to_date(now.mono);
        let mut copier = self.copier.lock();
        match begun {
            Ok(task) => {
                copier.tasks.push(task);
                return Step::Again;
            }
            // The rest of the list may say that the folder is new, or that a copy was deleted.
            Err(StoreError::Unmounted { .. } | StoreError::Outdated { .. }) if is_list_behind => {
                copier.end(key, now.mono.plus_ms(interval_ms.min(LIST_REST_MS)));
            }
            Err(error) => {
                self.activity.copy_errors.add(1);
                self.activity.store_fails(Cause::Copying, &error);
                copier.end(key, now.mono.plus_ms(interval_ms));
            }
        }
        Step::Rest(copier.rests_until)
    }

    /// The next segment that has no copy. Partitions without one leave the queue.
    fn next_to_copy(
        &self,
        replicas: &Replicas,
        copier: &mut Copier,
        now: Now,
    ) -> Option<(Arc<Partition>, SealedSegment)> {
        let is_next = |partition: &Arc<Partition>| {
            partition.config().copies() && partition.is_led() && self.known.lock().is_loaded(partition.key())
        };
        let queued = std::iter::from_fn(|| copier.queue.pop_front());
        queued.filter_map(|key| replicas.held(key)).filter(is_next).find_map(|partition| {
            // The partition may have been opened after its copies were read.
            self.show_copied(&partition);
            let segment = partition.next_to_copy(now.wall)?;
            Some((partition, segment))
        })
    }

    /// Continues a copy whose last record has been written.
    fn continue_copy(&self, folder: &Folder, replicas: &Replicas, mut task: Task, now: Now) {
        let (key, size) = (task.copy.key, task.segment.info.size);
        if task.is_copied {
            tracing::debug!(copy = %task.copy, "copied a segment to the remote store");
            self.activity.copies.add(1);
            self.activity.copied_bytes.add(size);
            self.activity.works(Cause::Copying);
            // There may be more.
            return self.copier.lock().end(key, now.mono);
        }
        if let Err(error) = folder.put(&task.copy, &task.segment, || self.traces_for(folder, key, now.mono)) {
            self.activity.copy_errors.add(1);
            // Each attempt has another name, so what is left of this one would only take up space.
            if let Err(error) = folder.discard(&task.copy) {
                tracing::debug!(copy = %task.copy, %error, "cannot delete an incomplete copy yet");
            }
            // Once the log knows of the damage, it does not offer the segment again.
            let is_known = matches!(error, StoreError::Damaged)
                && replicas.held(key).is_some_and(|partition| replicas.scrub_segment(&partition, task.segment.cursor));
            // Its topic may have been deleted meanwhile.
            if is_known || replicas.held(key).is_none() {
                return self.copier.lock().end(key, now.mono);
            }
            self.activity.store_fails(Cause::Copying, &error);
            return self.copier.lock().end(key, now.mono.plus_ms(REST_MS));
        }
        let record = Record::Changed { id: task.copy.id, to: Some(State::Copied), at: now.wall };
        task.written = self.write(key, &task.copy.topic, &record, now);
        task.is_copied = true;
        self.copier.lock().tasks.push(task);
    }
}

/// Announces a copy.
fn begin(replicas: &Replicas, partition: &Partition, segment: SealedSegment, now: Now) -> Result<Task, DiskError> {
    let offsets = segment.info.offsets.clone();
    let entries = segment.epochs.entries();
    let first = entries.partition_point(|entry| entry.start <= offsets.start).saturating_sub(1);
    let epochs = entries[first..].iter().map(|entry| (entry.epoch, entry.start.max(offsets.start)));
    let copy = Copy {
        id: replicas.chance.uuid(),
        epochs: epochs.collect(),
        newest: segment.info.newest,
        size: u32::try_from(segment.info.size).unwrap_or(u32::MAX),
        // Readers rely on this to find the aborted transactions of earlier copies.
        has_aborted: Some(segment.txn_index()?.is_some()),
        state: State::Copying,
        changed_at: now.wall,
        offsets,
    };
    let key = partition.key();
    let name = CopyName::of(key, &partition.topic().into(), &copy);
    let written = replicas.remote.write(key, partition.topic(), &Record::Began(copy), now);
    Ok(Task { segment, copy: name, written, is_copied: false })
}
