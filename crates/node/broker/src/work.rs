//! All background work, in one list.
//!
//! A worker does one thing at a time, and says when to call it again. The driver calls it: `server::runtime` makes
//! threads from [`LIST`], the simulator makes events, and tests call the workers in turn. So tests run the same list as
//! production, and neither can miss a worker.
//!
//! Anything that waits for the disk has a worker of its own, so that the timers of groups do not wait. Syncs,
//! retention and deletions have workers for each log directory, so that they do not wait for another disk.
//!
//! Source: Kafka's `KafkaScheduler` and its users.

pub use server_common::{Step, ThrottleFn, Throttler};

use std::fmt;

use coordinator_runtime::PersisterContext;
use mirroring::{MirrorManager, OffsetCopier};
use protocol::types::{Monotonic, Now};
use replica_manager::{DirectoryChecker, FollowerChecker, LogChecker, RemoteLog, Repairer};
use server_common::Notify;
use tiered_storage::RemoteScrubber;

use crate::{
    impairments::{self, DirProber, ImpairmentChecker, SharedStep},
    node::Node,
};

mod checks;
mod coordinators;
mod flush;
mod log_loading;
mod logs;
mod loopback;
mod metadata;
mod mirrors;
mod partitions;
mod raft;
mod shutdown;
mod startup;
#[cfg(test)]
mod tests;

use loopback::LoopbackWorker;

/// How long to wait before asking again for the topic of the remote store, if it cannot be created.
const NEW_TOPIC_REST_MS: u64 = 5_000;

/// Workers that run before the node is up.
const AT_ONCE: [&str; 4] = ["raft", "metadata", "snapshots", "dir-check"];

/// See [`Work::is_health_check`].
const HEALTH_CHECKS: [&str; 3] = ["dir-check", "log-check", "follower-check"];

/// Does one kind of work, step by step.
pub trait Worker: Send {
    /// Does the next piece of work. May be called early.
    fn step(&mut self, node: &Node, now: Now, pay: ThrottleFn<'_>) -> Step;

    /// Finishes or abandons work in progress. It is the last call.
    fn leave(&mut self, _: &Node, _: Now) {}
}

/// A worker without state between steps.
struct Plain(fn(&Node, Now) -> Step);

impl Worker for Plain {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        self.0(node, now)
    }
}

/// The same for the log directory with an index in [`LogDirs::all`](replica_manager::LogDirs::all).
struct PerDir(usize, fn(&Node, usize, Now) -> Step);

impl Worker for PerDir {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        self.1(node, self.0, now)
    }
}

/// One kind of background work.
pub struct Work {
    /// The name of the work and of its threads.
    pub name: &'static str,
    /// How many workers do it once the node is up. Depends on the configuration.
    workers: fn(&Node) -> usize,
    /// Creates the worker with this index.
    pub new: NewWorker,
    /// Wakes the worker with this index. Workers that take from the same queue share one, and have adjacent indexes.
    pub notify: WorkerNotify,
}

type NewWorker = fn(usize) -> Box<dyn Worker>;
type WorkerNotify = fn(&Node, usize) -> &Notify;

impl Work {
    /// Work for exactly one worker.
    const fn single(name: &'static str, new: NewWorker, notify: WorkerNotify) -> Self {
        Self { name, workers: |_| 1, new, notify }
    }

    /// How many workers there should be now. The driver asks again when [`Node::workers_changed`] wakes it, and now and
    /// then.
    #[must_use]
    pub fn workers(&self, node: &Node) -> usize {
        // Before a node is up, it has only its replica of the metadata log to work on.
        if node.is_up() || AT_ONCE.contains(&self.name) { (self.workers)(node) } else { 0 }
    }

    /// The driver holds the result during each step, so that the node notices if a stalled disk blocks the worker.
    #[must_use]
    pub fn begin_step(&self, node: &Node) -> Option<SharedStep> {
        node.impairments.shared_workers.begin_step(self.name)
    }

    /// Whether this is a single worker that runs on a timer, and has no side effects while the node is healthy.
    #[must_use]
    pub fn is_health_check(&self) -> bool {
        HEALTH_CHECKS.contains(&self.name)
    }
}

impl fmt::Debug for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// All background work.
pub const LIST: &[Work] = &[
    // Runs Raft, syncs the metadata log, and sends heartbeats. Never waits for `metadata` or the controller.
    Work::single("raft", |_| Box::<raft::RaftDriver>::default(), |node, _| node.quorum.notify()),
    // Publishes and applies committed metadata, completes requests that waited for it, and runs the controller's
    // timers.
    Work::single("metadata", |_| Box::new(Plain(Node::follow_metadata)), |node, _| &node.publisher.notify),
    // Runs the coordinators' timers. Never waits for a disk.
    Work::single("timer", |_| Box::new(Plain(tick)), |node, _| &node.coordinators.notifiers.timers),
    // Loads the partitions of coordinators, and opens logs that had no space earlier.
    Work::single("loader", |_| Box::new(Plain(load)), |node, _| &node.coordinators.notifiers.loading),
    // Handles this node's requests to itself.
    Work::single("errands", |_| Box::<LoopbackWorker>::default(), |node, _| &node.loopback_requests),
    // Asks transaction coordinators whether transactions are open.
    Work::single("verifier", |_| Box::new(Plain(verify)), |node, _| &node.coordinators.verifier.notify),
    // Sends the markers that end transactions.
    Work::single("markers", |_| Box::new(Plain(mark)), |node, _| &node.coordinators.transactions.markers.notify),
    // Finds transactions that no coordinator will ever end.
    Work::single("hanging", |_| Box::new(Plain(search)), |node, _| &node.coordinators.hanging_transactions.notify),
    // Runs share groups' lock timers, reads and writes their stored state, and handles the coordinators' effects.
    Work::single("shares", |_| Box::new(Plain(shares)), |node, _| &node.coordinators.share_partitions.notify),
    // Copies the records that share groups give up to their dead-letter topics.
    Work::single(
        "dead-letters",
        |_| Box::new(Plain(dead_letters)),
        |node, _| &node.coordinators.share_partitions.dead_letters.notify,
    ),
    // Checks the free space of a log directory, applies retention and `flush.ms`, and writes checkpoints.
    Work {
        name: "log-dir",
        workers: one_per_dir,
        new: |index| Box::new(logs::LogDir::new(index)),
        notify: |node, _| &node.stopping,
    },
    // Takes replicas offline if their directories fail or fill up, and brings them back.
    Work::single("logs", |_| Box::<logs::Logs>::default(), |node, _| &node.stopping),
    // Writes snapshots of the metadata, and repairs corrupt metadata files.
    Work::single("snapshots", |_| Box::new(Plain(snapshot)), |node, _| node.quorum.snapshots()),
    // Deletes files that were kept while clients still read them.
    Work {
        name: "trash",
        workers: one_per_dir,
        new: |index| Box::new(PerDir(index, empty_trash)),
        notify: |node, index| &node.replicas.dir_work[index].trash.notify,
    },
    // Syncs partitions whose acknowledgements wait for the disk, many at once. Leaves those with much to sync to
    // `sync`.
    Work {
        name: "journal",
        workers: flush::journal_workers,
        new: |index| Box::new(flush::JournalSyncer::new(index)),
        notify: |node, index| &flush::journal_dir(node, index).syncs.notify,
    },
    // Syncs partitions one by one.
    Work {
        name: "sync",
        workers: flush::sync_workers,
        new: |index| Box::new(flush::Syncer::new(index)),
        notify: |node, index| &flush::sync_dir(node, index).large_syncs.notify,
    },
    // Syncs segments, so that the journals can drop their records.
    Work {
        name: "release",
        workers: one_per_dir,
        new: |index| Box::new(PerDir(index, release)),
        notify: |node, index| &node.replicas.dir_work[index].full_journal,
    },
    // Saves the log start offsets of partitions after DeleteRecords.
    Work {
        name: "log-starts",
        workers: one_per_dir,
        new: |index| Box::new(PerDir(index, save_log_starts)),
        notify: |node, index| node.replicas.log_starts.notify(index),
    },
    // Reports to the controller which log directories partitions are in.
    Work::single("places", |_| Box::new(Plain(tell_places)), |node, _| &node.replicas.dir_assignments.notify),
    // Proposes to remove followers that lag for too long from the ISR.
    Work::single("isr", |_| Box::<Lag>::default(), |node, _| &node.stopping),
    // Fetches from the leaders of partitions.
    Work {
        name: "fetcher",
        workers: |node| replica_manager::fetcher_workers(&node.replicas),
        new: |_| Box::new(Plain(fetch)),
        notify: |node, _| &node.replicas.fetchers.notify,
    },
    // Fetches the records of mirror topics from their sources.
    Work {
        name: "mirror-fetcher",
        workers: |node| node.mirroring.fetchers.workers(&node.image()),
        new: |index| Box::new(mirroring::MirrorFetcher::new(index)),
        notify: |node, index| node.mirroring.fetchers.notify(index),
    },
    // Copies the topics and ACLs of mirrors and completes their state transitions, on one broker of the cluster.
    Work {
        name: "mirror-manager",
        workers: mirrors::workers,
        new: |_| Box::<MirrorManager>::default(),
        notify: |node, _| &node.mirroring.tasks.manager_notify,
    },
    // Copies the committed offsets of mirrored groups.
    Work {
        name: "mirror-offsets",
        workers: mirrors::workers,
        new: |_| Box::<OffsetCopier>::default(),
        notify: |node, _| &node.mirroring.tasks.offsets_notify,
    },
    // Moves partitions between log directories.
    Work {
        name: "mover",
        workers: |node| replica_manager::dir_move_workers(&node.replicas),
        new: |_| Box::new(Plain(|node, now| replica_manager::dir_move_step(&node.replicas, now))),
        notify: |node, _| &node.replicas.mover.notify,
    },
    // Compacts logs.
    Work {
        name: replica_manager::CLEANER_WORKER_NAME,
        workers: |node| node.replicas.cleaner_config().threads,
        new: |index| Box::new(replica_manager::CleanerWorker::new(index)),
        notify: |node, _| &node.replicas.cleaner.notify,
    },
    // Reads and writes the topic that says which segments are in the remote store.
    Work {
        name: "remote-metadata",
        workers: |node| usize::from(node.remote.is_enabled()),
        new: |_| Box::new(Plain(follow_copies)),
        notify: |node, _| &node.remote.metadata,
    },
    // Copies segments to the remote store.
    Work {
        name: "remote-copier",
        workers: |node| node.remote.threads(&node.replicas, tiered_storage::COPIER_THREADS),
        new: |_| Box::new(Plain(|node, now| node.remote.copy_next(&node.replicas, now))),
        notify: |node, _| &node.remote.copying,
    },
    // Looks for copies in the remote store, before their segments leave the disk.
    Work {
        name: "remote-inspector",
        workers: |node| node.remote.threads(&node.replicas, tiered_storage::COPIER_THREADS),
        new: |_| Box::new(Plain(|node, now| node.remote.inspect_next(&node.replicas, now))),
        notify: |node, _| &node.remote.inspecting,
    },
    // Deletes copies that nobody needs any more.
    Work {
        name: "remote-expirer",
        workers: |node| node.remote.threads(&node.replicas, tiered_storage::EXPIRATION_THREADS),
        new: |_| Box::new(Plain(expire_copy)),
        notify: |node, _| &node.remote.expiring,
    },
    // Opens copies for readers.
    Work {
        name: "remote-opener",
        workers: |node| node.remote.threads(&node.replicas, tiered_storage::READER_THREADS),
        new: |_| Box::new(Plain(|node, now| node.remote.open_next(&node.replicas, now))),
        notify: |node, _| &node.remote.opening,
    },
    // Fills the holes of logs from other replicas and the remote store, and rebuilds index files.
    Work::single("repair", |_| Box::<Repairer>::default(), |node, _| &node.replicas.repairs.notify),
    // Reads the logs slowly, and verifies every checksum.
    Work::single("scrubber", |_| Box::new(Plain(scrub)), |node, _| &node.stopping),
    // Does the same for the segments that only the remote store has.
    Work {
        name: "remote-scrubber",
        workers: |node| node.remote.is_enabled().into(),
        new: |_| Box::<RemoteScrubber>::default(),
        notify: |node, _| &node.stopping,
    },
    // Opens the logs after a start. The first worker logs the progress.
    Work { name: "opener", workers: log_loading::workers, new: log_loading::worker, notify: |node, _| &node.stopping },
    // Finds stalled log directories and unreachable brokers. Never waits for a disk.
    Work {
        name: "impairments",
        workers: impairments::workers,
        new: |_| Box::<ImpairmentChecker>::default(),
        notify: |node, _| &node.stopping,
    },
    // Writes to a log directory, to find out whether it has stalled.
    Work {
        name: "dir-probe",
        workers: |node| impairments::workers(node) * one_per_dir(node),
        new: |index| Box::new(DirProber::new(index)),
        notify: |node, index| node.impairments.probe_notify(index),
    },
    // Finds log directories that were deleted or are inaccessible, and restores a deleted `meta.properties`.
    Work::single("dir-check", |_| checks::worker(DirectoryChecker::check), |node, _| &node.stopping),
    // Finds logs whose files were deleted or are inaccessible.
    Work::single("log-check", |_| checks::worker(LogChecker::check), |node, _| &node.stopping),
    // Finds in-sync followers that have stopped fetching.
    Work::single("follower-check", |_| checks::worker(FollowerChecker::check), |node, _| &node.stopping),
];

fn follow_copies(node: &Node, now: Now) -> Step {
    if let Some(topic) = node.remote.missing_topic(&node.image()) {
        node.controller_clients.auto_topic_creation.request_internal_topic(&topic, NEW_TOPIC_REST_MS, now.mono);
    }
    let due = node.remote.update_forecast(&node.replicas, now.mono);
    match node.remote.follow(&node.replicas, &node.outbox, now) {
        Step::SleepUntil(until) => Step::SleepUntil(until.min(due)),
        step => step,
    }
}

/// Whether the cluster may have changed without this node.
fn is_in_doubt(node: &Node, now: Now) -> bool {
    !node.quorum.is_alone() && !node.controller_clients.lifecycle.is_in_touch(now.mono)
}

fn expire_copy(node: &Node, now: Now) -> Step {
    node.remote.expire_next(&node.replicas, is_in_doubt(node, now), now)
}

fn tick(node: &Node, now: Now) -> Step {
    node.tick_coordinators(now).map_or(Step::Idle, Step::SleepUntil)
}

fn persister_context(node: &Node) -> PersisterContext<'_> {
    PersisterContext {
        here: &node.coordinators.share_state,
        outbox: &node.outbox,
        new_topics: &node.controller_clients.auto_topic_creation,
    }
}

fn shares(node: &Node, now: Now) -> Step {
    node.coordinators.share_partitions.step(persister_context(node), now).map_or(Step::Idle, Step::SleepUntil)
}

fn dead_letters(node: &Node, now: Now) -> Step {
    let shares = &node.coordinators.share_partitions;
    shares.write_dead_letters(persister_context(node), now).map_or(Step::Idle, Step::SleepUntil)
}

impl Worker for RemoteScrubber {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        self.scrub(&node.remote, &node.replicas, now)
    }
}

fn load(node: &Node, now: Now) -> Step {
    if node.load_coordinator(now) || node.replicas.open_late(now) { Step::Again } else { Step::Idle }
}

fn verify(node: &Node, now: Now) -> Step {
    node.coordinators.verifier.step(&node.metadata_cache, &node.outbox, now.mono).map_or(Step::Idle, Step::SleepUntil)
}

fn mark(node: &Node, now: Now) -> Step {
    node.coordinators.transactions.send_markers(&node.outbox, now).map_or(Step::Idle, Step::SleepUntil)
}

fn search(node: &Node, now: Now) -> Step {
    let (hanging, after_crash) = (&node.coordinators.hanging_transactions, node.runs_after_crash);
    let (replicas, sees_all) = (&node.replicas, node.sees_all_transactions());
    Step::SleepUntil(hanging.step(replicas, &node.metadata_cache, &node.outbox, after_crash, sees_all, now.mono))
}

fn snapshot(node: &Node, now: Now) -> Step {
    node.quorum.snapshot_if_wanted(&node.metadata_cache, &node.replicas.failures, now);
    Step::SleepUntil(node.quorum.repair_if_due(&node.metadata_cache, &node.replicas.failures, now))
}

fn one_per_dir(node: &Node) -> usize {
    node.replicas.dir_work.len()
}

fn empty_trash(node: &Node, dir: usize, now: Now) -> Step {
    let trash = &node.replicas.dir_work[dir].trash;
    trash.empty(now);
    trash.due().map_or(Step::Idle, Step::SleepUntil)
}

fn release(node: &Node, dir: usize, _: Now) -> Step {
    let dir = &node.replicas.dir_work[dir].dir;
    if !dir.is_offline()
        && let Err(error) = dir.log_dir.release_journal()
    {
        tracing::error!(%error, "cannot sync segments");
    }
    Step::Idle
}

fn save_log_starts(node: &Node, dir: usize, _: Now) -> Step {
    if node.replicas.log_starts.step(dir, &node.replicas.fetchers) { Step::Again } else { Step::Idle }
}

fn tell_places(node: &Node, _: Now) -> Step {
    if !node.note_places() {
        return Step::Idle;
    }
    node.quorum.wake();
    Step::Again
}

fn fetch(node: &Node, now: Now) -> Step {
    replica_manager::fetcher_step(&node.replicas, &node.outbox, node.controller_clients.lifecycle.epoch(), now)
}

impl Worker for mirroring::MirrorFetcher {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        self.copy(&node.mirroring.fetchers, &node.replicas, &node.outbox, now)
    }
}

impl Worker for Repairer {
    fn step(&mut self, node: &Node, now: Now, pay: ThrottleFn<'_>) -> Step {
        let (step, is_any_readable) = Self::step(self, &node.replicas, &node.outbox, now, pay);
        if is_any_readable {
            node.coordinators.notifiers.loading.notify_one();
        }
        step
    }
}

fn scrub(node: &Node, now: Now) -> Step {
    let due = node.scrub(now);
    if due <= now.mono { Step::Again } else { Step::SleepUntil(due) }
}

/// Checks four times per `replica.lag.time.max.ms` whether a follower lags for longer than that.
#[derive(Debug, Default)]
struct Lag {
    due: Monotonic,
}

impl Worker for Lag {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        if self.due <= now.mono {
            node.look_at_followers(now);
            let lag_max_ms = node.metadata_cache.long_config("replica.lag.time.max.ms");
            self.due = now.mono.plus_ms((u64::try_from(lag_max_ms).unwrap_or(0) / 4).max(1));
        }
        Step::SleepUntil(self.due)
    }
}

impl Worker for replica_manager::CleanerWorker {
    fn step(&mut self, node: &Node, now: Now, pay: ThrottleFn<'_>) -> Step {
        self.clean(&node.replicas, is_in_doubt(node, now), now, pay)
    }

    fn leave(&mut self, node: &Node, _: Now) {
        self.give_up(&node.replicas);
    }
}
