//! Executes moves between log directories in batches, replanning after each poll.

use std::time::Duration;

use client::Admin;
use metadata::{
    balance::{self, batch},
    topic_name::is_internal,
};
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};
use tokio::time::Instant;
use tools_common::{Error, Progress};

use super::{LogDirs, is_replica_gone};
use crate::reassignment::{
    Event, MoveFailure, Moved, ReassignmentGuard, STALL_TIMEOUT,
    executor::{Assignments, targets},
    guard::check_all_moved,
    poll::{Ending, poll_until_done, run_planner},
    tracker::Tracker,
};

/// A replica may briefly be listed in its old directory after the future replica has replaced it.
const LISTING_DELAY: Duration = Duration::from_secs(5);

struct InFlight {
    to: Vec<BrokerId>,
    /// Since when the replica has been neither moving nor at its target.
    diverged_at: Option<Instant>,
}

struct Executor<'a> {
    admin: &'a Admin,
    progress: &'a dyn Progress<Event>,
    broker: BrokerId,
    drained: Option<&'a str>,
    tracker: Tracker,
    in_flight: SortedMap<TopicPartition, InFlight>,
    history: batch::Moved,
    moved: &'a mut Moved,
}

/// Empties the `drained` directory, or balances all of them if there is none. Updates `moved` even if it fails.
pub(super) async fn run(
    admin: &Admin,
    dirs: &LogDirs,
    drained: Option<&str>,
    moved: &mut Moved,
    progress: &dyn Progress<Event>,
) -> Result<(), Error> {
    let (tracker, (in_flight, history)) = (Tracker::new(dirs.paths(), Instant::now()), Default::default());
    let mut executor = Executor { admin, progress, broker: dirs.broker, drained, tracker, in_flight, history, moved };
    match poll_until_done(progress, async || executor.step().await).await? {
        Ending::Completed => Ok(()),
        Ending::Interrupted { .. } => Err(ReassignmentGuard::LogDirMovesInterrupted.into()),
    }
}

impl Executor<'_> {
    /// Polls the broker and starts the next batch. Returns how many partitions remain.
    async fn step(&mut self) -> Result<usize, Error> {
        let mut dirs = LogDirs::fetch(self.admin, self.broker, self.drained).await?;
        let (mut failures, now) = (SortedMap::new(), Instant::now());
        let may_be_cancelled = self.reconcile(&mut dirs, &mut failures);
        let active = dirs.cluster.partitions.values().filter(|partition| !partition.arriving.is_empty()).count();
        self.tracker.observe(&dirs.cluster, now);
        // Apache Kafka copies one partition at a time, so the others are only queued while any makes progress.
        if self.tracker.stalled(STALL_TIMEOUT, now).count() == active {
            let stalled = self.tracker.stalled(STALL_TIMEOUT, now);
            failures.extend(stalled.map(|(name, _)| (name.clone(), MoveFailure::LogDirCopyStalled)));
        }
        check_all_moved(failures)?;
        let (dirs, pending) = match self.drained {
            Some(_) => run_planner(dirs, LogDirs::plan_drain).await,
            None => {
                self.history.settle(&mut dirs.cluster);
                run_planner(dirs, |dirs| Ok(balance::rest(&dirs.cluster))).await
            }
        };
        let pending = pending?;
        self.progress.report(Event::Status(self.tracker.status(&dirs.cluster, &pending, u64::MAX, now)));
        if !may_be_cancelled {
            // Coordinators do not reload when their log changes directory, so they need not move one at a time.
            let batch = match pending.changes.keys().all(|name| is_internal(&name.topic)) {
                true => targets(&pending),
                false => batch::next(&dirs.cluster, &pending, u64::MAX),
            };
            self.history.add(batch.keys());
            self.submit(&dirs, batch).await?;
        }
        Ok(dirs.undrained.len().max(self.in_flight.len()).max(pending.changes.len()).max(active))
    }

    /// Retires completed moves. Returns whether someone may have cancelled one.
    fn reconcile(&mut self, dirs: &mut LogDirs, failures: &mut SortedMap<TopicPartition, MoveFailure>) -> bool {
        let mut may_be_cancelled = false;
        self.in_flight.retain(|name, InFlight { to, diverged_at }| {
            let Some(partition) = dirs.cluster.partitions.get_mut(name) else { return false };
            if !partition.arriving.is_empty() {
                return true;
            }
            if partition.replicas == *to && !dirs.undrained.contains(name) {
                self.moved.record(1, partition.bytes);
                return false;
            }
            may_be_cancelled = true;
            partition.stays = true;
            partition.replicas.clone_from(to);
            if diverged_at.get_or_insert_with(Instant::now).elapsed() > LISTING_DELAY {
                failures.insert(name.clone(), MoveFailure::LogDirCopyAborted);
            }
            true
        });
        may_be_cancelled
    }

    async fn submit(&mut self, dirs: &LogDirs, batch: Assignments) -> Result<(), Error> {
        if batch.is_empty() {
            return Ok(());
        }
        let request = batch.iter().map(|(name, to)| (name.clone(), dirs.path(to[0]).to_owned())).collect();
        let rejected = self.admin.alter_log_dirs(self.broker, &request).await?;
        let rejected = rejected.into_iter().filter(|(_, error)| !is_replica_gone(error.code));
        check_all_moved(rejected.map(|(name, error)| (name, MoveFailure::Rejected(error))).collect())?;
        self.in_flight.extend(batch.into_iter().map(|(name, to)| (name, InFlight { to, diverged_at: None })));
        Ok(())
    }
}
