//! The mover copies partitions from one log directory to another.
//!
//! A move begins with a request (AlterReplicaLogDirs), or goes on after a restart. Its steps run beside all other work:
//!
//! 1. The mover copies the log, with all moves together limited by `replica.alter.log.dirs.io.max.bytes.per.second`.
//! 2. Once the copy has everything, the node informs the controller where the partition will be.
//! 3. Once that is committed, and the copy has everything again, it takes the log's place.
//!
//! The controller is informed first, so that a start after a crash does not use the old log. If the move fails after
//! all, the node reports the old directory again.
//!
//! | what happens meanwhile | then |
//! |---|---|
//! | another target is asked for, or the current directory | the copy is removed |
//! | the topic is deleted | the copy is deleted too |
//! | the node stops or dies | the next start goes on with the copy |
//! | the target disk has so little space that producers would be slowed down | the move waits |
//! | the target directory fails | the move ends, and the partition stays where it was |
//! | the current directory fails | the partition is offline; the copy stays, and the next start resumes the move |
//! | a part of the log is damaged | the move waits for the repair, unless that part is already copied |
//!
//! Each worker takes the move that has waited longest and does one step of it ([`dir_move_step`]). The simulator can
//! thus let anything happen between two steps.
//!
//! Source: Kafka `ReplicaAlterLogDirsManager`, `ReplicaAlterLogDirsThread`; KIP-113, KIP-858.

use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering},
};

use parking_lot::Mutex;
use protocol::{
    bugs,
    sorted::SortedMap,
    types::{Monotonic, Now, Offset, TopicPartition, Uuid},
};
use server_common::{Notify, Step, Throttler};
use storage::{AppendError, CopyError, FutureLog, OpenError, ReadError, StoppedLog};

use crate::{
    ReplicaManager,
    log_manager::log_dirs::DataDir,
    partition::{Partition, dir_move::Switched},
};

const LOG_TARGET: &str = "milena_broker::replicas::mover";

/// The most to copy in one step.
const STEP_BYTES: u32 = 1 << 20;
/// How long a move waits for the controller or for a compaction, unless it is woken earlier.
const NAP_MS: u64 = 100;
/// How long a move waits if its target disk is full.
const DISK_FULL_MS: u64 = 5000;
/// How many directories to remember for partitions that do not exist yet.
const PREFERRED_MAX: usize = 10_000;

/// A copy in progress.
#[derive(Debug)]
struct Work {
    partition: Arc<Partition>,
    to: Arc<DataDir>,
    future: Box<FutureLog>,
    /// The directory that the controller should have for the partition. The move waits until it has.
    place: Arc<DataDir>,
}

/// A move that was asked for, and its progress.
#[derive(Debug)]
struct Move {
    partition: Arc<Partition>,
    /// The target directory; `None` if the partition is being deleted.
    to: Option<Arc<DataDir>>,
    /// Whether all that remains is to remove the copy, which the throttle must not delay.
    is_canceled: bool,
    /// `None` before the first step, and while a worker has it.
    work: Option<Work>,
    is_busy: bool,
    /// The number of the last step that served this move.
    served: u64,
    rests_until: Monotonic,
    copied: MoveProgress,
}

impl Move {
    fn is_to(&self, to: Option<&Arc<DataDir>>) -> bool {
        self.to.as_ref().map(|dir| dir.id) == to.map(|dir| dir.id)
    }
}

/// The progress of a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MoveProgress {
    /// The copy has everything below this offset.
    pub end: Offset,
    /// The size of the copy in bytes.
    pub size: u64,
}

#[derive(Debug, Default)]
struct State {
    moves: SortedMap<TopicPartition, Move>,
    /// The directories that were asked for partitions that do not exist yet.
    preferred: SortedMap<TopicPartition, Uuid>,
    steps: u64,
}

/// The state that all workers share.
#[derive(Debug, Default)]
pub struct LogDirMover {
    state: Mutex<State>,
    pace: Throttler,
    /// The limit that `pace` keeps to.
    bytes_per_second: AtomicI64,
    /// Wakes the workers.
    pub notify: Notify,
}

impl LogDirMover {
    /// Moves a partition to a directory. This ends a move to any other one, so asking for the current directory cancels
    /// a move.
    pub fn send(&self, partition: &Arc<Partition>, to: &Arc<DataDir>) {
        let mut state = self.state.lock();
        let is_there = partition.dir().is_some_and(|dir| dir.id == to.id);
        match state.moves.get_mut(&id(partition)) {
            Some(known) if Arc::ptr_eq(&known.partition, partition) && known.is_to(Some(to)) => return,
            Some(known) => {
                (known.partition, known.to) = (Arc::clone(partition), Some(Arc::clone(to)));
                (known.copied, known.rests_until) = (MoveProgress::default(), Monotonic::default());
                known.is_canceled = is_there;
            }
            None if is_there => return,
            None => {
                let new = Move {
                    partition: Arc::clone(partition),
                    to: Some(Arc::clone(to)),
                    is_canceled: false,
                    work: None,
                    is_busy: false,
                    served: 0,
                    rests_until: Monotonic::default(),
                    copied: MoveProgress::default(),
                };
                state.moves.insert(id(partition), new);
            }
        }
        drop(state);
        self.notify.notify_one();
    }

    /// Ends the move of a partition that is being deleted.
    pub(crate) fn forget(&self, partition: &Arc<Partition>) {
        let mut state = self.state.lock();
        if let Some(known) = state.moves.get_mut(&id(partition))
            && Arc::ptr_eq(&known.partition, partition)
        {
            (known.to, known.is_canceled, known.rests_until) = (None, true, Monotonic::default());
            drop(state);
            self.notify.notify_one();
        }
    }

    /// Remembers the directory to use for a partition that does not exist yet.
    pub fn prefer(&self, partition: TopicPartition, dir: Uuid) {
        let preferred = &mut self.state.lock().preferred;
        if preferred.len() < PREFERRED_MAX || preferred.contains_key(&partition) {
            preferred.insert(partition, dir);
        }
    }

    /// The directory that was asked for a new partition. Only the first call returns it.
    #[must_use]
    pub(crate) fn take_preferred(&self, partition: &TopicPartition) -> Option<Uuid> {
        self.state.lock().preferred.remove(partition)
    }

    /// The partitions that are moving, each with its target directory and the progress of its copy.
    #[must_use]
    pub fn moves(&self) -> Vec<(Arc<Partition>, Arc<DataDir>, MoveProgress)> {
        let state = self.state.lock();
        let moves = state.moves.values().filter_map(|one| Some((&one.partition, one.to.as_ref()?, one.copied)));
        let is_away = |partition: &Partition, to: &DataDir| partition.named_dir().is_some_and(|dir| dir.id != to.id);
        let moves = moves.filter(|(partition, to, _)| is_away(partition, to));
        moves.map(|(partition, to, copied)| (Arc::clone(partition), Arc::clone(to), copied)).collect()
    }

    /// Wakes the workers, because the metadata have changed.
    pub(crate) fn metadata_changed(&self) {
        let mut state = self.state.lock();
        if !state.moves.is_empty() {
            state.moves.values_mut().for_each(|one| one.rests_until = Monotonic::default());
            self.notify.notify_one();
        }
    }

    /// Stops the copies cleanly, after the workers have ended. Returns each with its directory.
    pub fn stop(&self, replicas: &ReplicaManager, now: Now) -> Vec<(Arc<DataDir>, StoppedLog)> {
        let mut stopped = Vec::new();
        for one in std::mem::take(&mut self.state.lock().moves).into_values() {
            let work = match one.work {
                Some(work) => Ok(Some(work)),
                // The clean-stop mark must not hide a copy that was never recovered.
                None if one.to.as_ref().is_some_and(|to| to.log_dir.clean_shutdown().is_none()) => {
                    begin(replicas, &one.partition, one.to.as_ref(), now)
                }
                None => Ok(None),
            };
            let stop = |Work { to, future, .. }| future.stop().map(|log| (to, log)).map_err(|error| error.to_string());
            match work.map_err(|error| error.to_string()).and_then(|work| work.map(stop).transpose()) {
                Ok(copy) => stopped.extend(copy),
                Err(error) => {
                    tracing::error!(
                        target: LOG_TARGET, partition = ?one.partition, %error,
                        "cannot stop copying a partition"
                    )
                }
            }
        }
        stopped
    }

    /// Takes the ready move that has waited longest. If none is ready, returns when to look again, if there are any.
    fn take(&self, now: Monotonic) -> Result<Taken, Option<Monotonic>> {
        let throttled_until = self.pace.throttled_until(now).unwrap_or_default();
        let due = |one: &Move| if one.is_canceled { one.rests_until } else { one.rests_until.max(throttled_until) };
        let mut state = self.state.lock();
        state.steps += 1;
        let State { moves, steps, .. } = &mut *state;
        let idle = moves.values_mut().filter(|one| !one.is_busy);
        let (ready, resting): (Vec<_>, Vec<_>) = idle.partition(|one| due(one) <= now);
        // One notification may stand for several moves, so a worker that takes one of them wakes the next worker.
        let others = ready.len() > 1;
        let Some(next) = ready.into_iter().min_by_key(|one| one.served) else {
            return Err(resting.into_iter().map(|one| due(one)).min());
        };
        if others {
            self.notify.notify_one();
        }
        (next.is_busy, next.served) = (true, *steps);
        Ok(Taken { partition: Arc::clone(&next.partition), to: next.to.clone(), work: next.work.take() })
    }

    /// Puts a move back after a step. A move that is over is forgotten, unless another target was asked for meanwhile.
    fn put_back(&self, partition: &Partition, to: Option<&Arc<DataDir>>, next: Next) {
        let mut state = self.state.lock();
        let id = id(partition);
        let Some(known) = state.moves.get_mut(&id) else { return };
        known.is_busy = false;
        let is_same = std::ptr::eq(&*known.partition, partition) && known.is_to(to);
        match next {
            Next::Go(work, until) => {
                if is_same {
                    known.rests_until = until;
                }
                if let Some(work) = work.as_ref().filter(|work| known.is_to(Some(&work.to))) {
                    known.copied = MoveProgress { end: work.future.end(), size: work.future.size() };
                }
                known.work = work;
            }
            Next::Stay(work) => {
                if is_same {
                    (known.to, known.is_canceled) = (partition.dir(), true);
                }
                known.work = Some(work);
            }
            Next::Over if is_same => {
                state.moves.remove(&id);
            }
            Next::Over => {}
        }
    }
}

/// How many bytes all moves together may copy in a second. This can change while they run.
#[must_use]
pub(crate) fn bytes_per_second(replicas: &ReplicaManager) -> i64 {
    replicas.metadata_cache.long_config("replica.alter.log.dirs.io.max.bytes.per.second")
}

/// The move that a worker has taken.
struct Taken {
    partition: Arc<Partition>,
    to: Option<Arc<DataDir>>,
    work: Option<Work>,
}

/// What follows a step of a move.
enum Next {
    /// More steps, but not before this time.
    Go(Option<Work>, Monotonic),
    /// The partition should stay where it is.
    Stay(Work),
    /// Nothing: the move is over.
    Over,
}

fn id(partition: &Partition) -> TopicPartition {
    TopicPartition::new(partition.topic(), partition.index())
}

/// Opens the copy of a partition: the one that an earlier run left in some directory, whether or not it is still
/// wanted, or a new one. `None` if there is nothing to do.
fn begin(
    replicas: &ReplicaManager,
    partition: &Arc<Partition>,
    to: Option<&Arc<DataDir>>,
    now: Now,
) -> Result<Option<Work>, OpenError> {
    let left = replicas.dirs.online().find(|dir| dir.log_dir.has_future(&id(partition)));
    let here = partition.dir();
    if let (None, Some(left)) = (&here, left) {
        // The partition was deleted before the copy went on.
        let removed = left.log_dir.remove_future(&id(partition))?;
        removed.into_iter().for_each(|dir| replicas.discard_dir(dir, partition, now));
    }
    let Some(here) = here.filter(|_| partition.open()) else { return Ok(None) };
    let Some(to) = left.or(to.filter(|to| to.id != here.id)) else { return Ok(None) };
    let config = partition.begin_move();
    let future =
        to.log_dir.future_log(&id(partition), partition.topic_id(), &config, replicas.random.uuid(), now.wall)?;
    tracing::info!(
        target: LOG_TARGET, ?partition, to = to.name, from = future.end().0,
        "moving a partition to another log directory"
    );
    Ok(Some(Work { partition: Arc::clone(partition), to: Arc::clone(to), future: Box::new(future), place: here }))
}

/// How many workers to run. A node with one directory has nowhere to move partitions.
pub fn dir_move_workers(replicas: &ReplicaManager) -> usize {
    let dirs = replicas.config.log_dirs.len();
    if dirs > 1 { replicas.config.logs.alter_log_dirs_threads.unwrap_or(dirs) } else { 0 }
}

/// Does the next step of a move: copies a piece of a log, or lets a copy take its log's place.
pub fn dir_move_step(replicas: &ReplicaManager, now: Now) -> Step {
    let limit = bytes_per_second(replicas);
    if replicas.mover.bytes_per_second.swap(limit, Ordering::Relaxed) != limit {
        replicas.mover.pace.reset();
    }
    let Taken { partition, to, work } = match replicas.mover.take(now.mono) {
        Ok(taken) => taken,
        Err(until) => return until.map_or(Step::Idle, Step::SleepUntil),
    };
    let mut copied = 0;
    let next = advance(replicas, &partition, to.as_ref(), work, &mut copied, now);
    replicas.mover.pace.record(copied, limit as f64, now.mono);
    replicas.mover.put_back(&partition, to.as_ref(), next);
    Step::Again
}

fn advance(
    replicas: &ReplicaManager,
    partition: &Arc<Partition>,
    to: Option<&Arc<DataDir>>,
    work: Option<Work>,
    copied: &mut u64,
    now: Now,
) -> Next {
    let mut work = match work {
        Some(work) => work,
        None => match begin(replicas, partition, to, now) {
            Ok(Some(work)) => work,
            Ok(None) if partition.needs_space() => return Next::Go(None, now.mono.plus_ms(DISK_FULL_MS)),
            Err(error) if error.is_full() && to.is_some_and(|to| to.log_dir.has_future(&id(partition))) => {
                return Next::Go(None, now.mono.plus_ms(DISK_FULL_MS));
            }
            Err(error) if error.is_shortage() => return Next::Go(None, now.mono.plus_ms(NAP_MS)),
            Ok(None) => {
                stay(replicas, partition);
                return Next::Over;
            }
            Err(error) => {
                tracing::error!(target: LOG_TARGET, ?partition, %error, "cannot move a partition");
                stay(replicas, partition);
                return Next::Over;
            }
        },
    };
    if !has_heard(replicas, &work) {
        return Next::Go(Some(work), now.mono.plus_ms(NAP_MS));
    }
    let to = to.filter(|_| Arc::ptr_eq(&work.partition, partition));
    // The log may have failed just after it gave way to the copy, which is then all that is left. A start finds out.
    let has_failed = partition.dir().is_some_and(|dir| dir.is_offline());
    if to.is_some() && has_failed && !bugs::on("canceled-move-deletes-last-copy") {
        return Next::Go(Some(work), now.mono.plus_ms(NAP_MS));
    }
    let Some(to) = to.filter(|to| to.id == work.to.id) else {
        return retreat(replicas, work, now);
    };
    // At most the bytes of one second, or it would take long until a new limit counts.
    let bytes_max = STEP_BYTES.min(u32::try_from(bytes_per_second(replicas)).unwrap_or(STEP_BYTES));
    let step = match partition.copy_step(&mut work.future, bytes_max) {
        Ok(step) if step.is_wait() => return Next::Go(Some(work), now.mono.plus_ms(NAP_MS)),
        Ok(step) => step,
        Err(error) => return failed(replicas, work, error.into(), now),
    };
    let is_level = step.is_level();
    let applied = work.future.apply(step, now.wall);
    match applied.and_then(|bytes| Ok((bytes, work.future.sync_if_due(now.wall)?))) {
        Ok((bytes, ())) => *copied = bytes,
        Err(error) => return failed(replicas, work, error, now),
    }
    if !is_level {
        return Next::Go(Some(work), now.mono);
    }
    if work.place.id != to.id {
        work.place = Arc::clone(to);
        return Next::Go(Some(work), now.mono);
    }
    let Work { future, place, .. } = work;
    let (switched, effects) = partition.switch(*future, to, now);
    replicas.apply_effects(partition, effects);
    match switched {
        Switched::Done(old) => {
            protocol::mark!("dirs.move-completes");
            tracing::info!(target: LOG_TARGET, ?partition, to = to.name, "moved a partition to another log directory");
            replicas.fetchers.refresh(partition, replicas.fetch_fanout(&replicas.metadata_cache.image()));
            old.into_iter().for_each(|old| replicas.discard_dir(old, partition, now));
            Next::Over
        }
        Switched::NotYet(future, error) => {
            let work = Work { partition: Arc::clone(partition), to: Arc::clone(to), future, place };
            match error {
                Some(error) => failed(replicas, work, error, now),
                None => Next::Go(Some(work), now.mono),
            }
        }
        Switched::Failed(error) => {
            tracing::error!(
                target: LOG_TARGET, ?partition, to = to.name, %error,
                "moved a partition, but it is offline in its new directory"
            );
            Next::Over
        }
    }
}

/// Whether the controller has the expected directory for the partition. If not, the node reports it again.
fn has_heard(replicas: &ReplicaManager, work: &Work) -> bool {
    let (topic_id, index) = (work.partition.topic_id(), work.partition.index());
    let image = replicas.metadata_cache.image();
    let known = image.topics.by_id(topic_id).and_then(|topic| topic.partitions.get(&index));
    // A deleted partition has no directory.
    if known
        .and_then(|known| known.directory(replicas.metadata_cache.broker_id()))
        .is_none_or(|known| known == work.place.id)
    {
        return true;
    }
    replicas.placed(&work.place, topic_id, index);
    false
}

/// Removes a copy that is no longer wanted, once the controller has the partition's current directory. Otherwise, if
/// that directory were gone at the next start, an empty log would be created where the copy was.
fn retreat(replicas: &ReplicaManager, mut work: Work, now: Now) -> Next {
    if let Some(here) = work.partition.dir().filter(|here| here.id != work.place.id) {
        work.place = here;
        return Next::Go(Some(work), now.mono);
    }
    let Work { partition, to, future, .. } = work;
    protocol::mark!("dirs.move-is-canceled");
    tracing::info!(target: LOG_TARGET, ?partition, to = to.name, "canceled a move between log directories");
    match future.delete() {
        Ok(dir) => dir.into_iter().for_each(|dir| replicas.discard_dir(dir, &partition, now)),
        Err(error) => {
            tracing::warn!(
                target: LOG_TARGET, ?partition, to = to.name, %error,
                "cannot delete the future replica of a canceled move"
            )
        }
    }
    Next::Go(None, now.mono)
}

/// Decides how a move continues after an error.
fn failed(replicas: &ReplicaManager, work: Work, error: CopyError, now: Now) -> Next {
    let (partition, to) = (&work.partition, &work.to.name);
    match error {
        CopyError::Target(AppendError::DiskFull) => {
            tracing::warn!(
                target: LOG_TARGET, ?partition, to,
                "paused a move between log directories because a disk is too full"
            );
            Next::Go(Some(work).filter(|work| !work.future.is_suspended()), now.mono.plus_ms(DISK_FULL_MS))
        }
        CopyError::Source(ReadError::Corrupt { base }) => {
            replicas.scrub_offset(partition, base);
            Next::Go(Some(work), now.mono.plus_ms(DISK_FULL_MS))
        }
        // The move continues after the repair.
        CopyError::Source(ReadError::Damaged(_) | ReadError::Unreadable(_)) => {
            Next::Go(Some(work), now.mono.plus_ms(DISK_FULL_MS))
        }
        CopyError::Source(ReadError::ResourceShortage(_)) | CopyError::Target(AppendError::ResourceShortage(_)) => {
            Next::Go(Some(work), now.mono.plus_ms(NAP_MS))
        }
        // The partition was deleted, or its directory has failed. Wait until that is handled elsewhere.
        CopyError::Source(ReadError::Offline(_)) => Next::Go(Some(work), now.mono.plus_ms(NAP_MS)),
        CopyError::Target(AppendError::Offline(reason)) => {
            protocol::mark!("dirs.move-loses-target");
            tracing::error!(
                target: LOG_TARGET, ?partition, to, %reason,
                "aborted a move because its target log directory failed"
            );
            if let Some(here) = partition.dir() {
                replicas.placed(&here, partition.topic_id(), partition.index());
            }
            stay(replicas, partition);
            Next::Over
        }
        CopyError::Source(_) | CopyError::Target(_) | CopyError::SetAside(_) => {
            tracing::error!(target: LOG_TARGET, ?partition, to, %error, "cannot move a partition");
            Next::Stay(work)
        }
    }
}

/// Ends a move, and lets the partition go on where it is.
fn stay(replicas: &ReplicaManager, partition: &Arc<Partition>) {
    // Another partition may have the name by now, and an offline one does not go on.
    if replicas.topics.by_id(partition.topic_id()).is_some() && partition.is_open() {
        replicas.apply_effects(partition, partition.end_move());
    }
}
