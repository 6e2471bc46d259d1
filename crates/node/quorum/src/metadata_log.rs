//! This node's replica of `__cluster_metadata`. The [`raft`] crate decides what to do, and this module does it, with a
//! log and a disk.
//!
//! ```text
//! controller ─▶ append ─▶ raft places ─▶ log appends
//!                                          ⋮  (other batches are appended meanwhile)
//! thread `raft` ─▶ fdatasync ─▶ sync mark ─▶ raft: committed ─▶ QuorumEvent
//! ```
//!
//! While one sync is running, any number of batches gather for the next, so thousands of decisions cost a handful of
//! syncs. All other input to raft goes through [`raft_client`]: requests and responses of other replicas, elections,
//! syncs. It writes `quorum-state` without the lock that an append waits for.
//!
//! Events that concern the rest of the node are [`QuorumEvent`]. The thread `metadata` takes them, in order.
//!
//! All [`reads`] are verified, and a running node repairs corrupt files with a [`rewrite`].
//!
//! An append that fails leaves the controller ahead of the log, and the node can no longer do its work: it stops and
//! says why ([`Quorum::trouble`]). A full disk is no such failure: see [`disk_space`]. Neither is a shortage of
//! descriptors. What raft has decided cannot be refused, so it waits for the end of one ([`wait_in_shortage`]).
//!
//! Source: Kafka `KafkaRaftClient`, `KafkaRaftLog`.

use std::{ops::Range, path::PathBuf, sync::Arc, task::Waker, time::Duration};

use parking_lot::Mutex;
use protocol::{
    messages::describe_quorum::{Node as QuorumNode, ResponsePartitionData},
    sorted::SortedMap,
    types::{BrokerId, LeaderEpoch, Monotonic, Now, Offset, Timestamp, Uuid},
};
use raft::{
    Input, ProposeError, Raft, VoterChange, VoterChangeError, message::Token, snapshot::Retention, start::SyncMark,
};
use server_common::{DiskLock, Notify, Outbox, Promise};
use storage::{
    Log, SyncJob, SyncScope,
    disk::{Disk, DiskError, DiskFile, wait_in_shortage},
};

mod addresses;
mod checks;
mod commit_latency;
mod comparison;
pub(crate) mod contacts;
mod disk_space;
mod inspection;
mod load;
mod load_error;
mod marks;
pub(crate) mod messages;
mod outline;
mod overview;
mod raft_client;
mod reads;
mod rewrite;
mod snapshots;
mod static_voters;
mod sync_mark;
pub(crate) mod voters;

use commit_latency::Commits;
use messages::LocalReplica;
use raft_client::Exchange;

pub use load::{load_quorum, replay_batch};
pub use load_error::LoadError;
pub use outline::{check_levels, stored_broker_configs};
pub use overview::QuorumOverview;
pub(crate) use raft_client::RaftResponse;
pub use static_voters::{check_voters, last_static_voters};

const LOG_TARGET: &str = "milena_broker::quorum";

/// The state of the quorum, for metrics.
#[derive(Clone, Copy, Debug)]
pub struct QuorumStatus {
    /// Whether this node leads.
    pub is_active: bool,
    /// What this node does in it, in the words of Kafka's metrics.
    pub state: &'static str,
    /// The voter that has this node's vote.
    pub voted: Option<BrokerId>,
    /// The quorum's epoch.
    pub epoch: LeaderEpoch,
    /// Everything below this offset is committed.
    pub high_watermark: Offset,
    /// The first offset that is in the log, and not only in a snapshot.
    pub log_start: Offset,
    /// The offset of the next record.
    pub log_end: Offset,
    /// How many batches of this node's controller were committed, and how long that took them together.
    pub commits: (u64, Duration),
}

/// An event in the quorum that concerns the rest of the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumEvent {
    /// Everything below this offset is committed.
    Committed(Offset),
    /// This node leads, and everything of earlier epochs is committed.
    Leads(LeaderEpoch),
    /// This node no longer leads.
    Resigned(LeaderEpoch),
}

/// The most that a record takes in addition to its value, and a batch in addition to its records.
const RECORD_OVERHEAD: u64 = 64;
const BATCH_OVERHEAD: u64 = 1024;

struct Replica {
    raft: Raft,
    log: Log,
    /// How far the log is synced, according to `milena.synced`.
    marked: Offset,
    high_watermark: Offset,
    /// Where it is written down, once that file is open.
    committed_file: Option<Arc<dyn DiskFile>>,
    snapshot_wanted: bool,
    /// When a failed snapshot may be retried.
    snapshot_retry_at: Option<Monotonic>,
    /// What was found first, until the files are rewritten.
    corruption: Option<reads::Corruption>,
    /// Whether the first attempt at that is still to come.
    is_rewrite_due: bool,
    /// Other replicas that wait for a response.
    asking: SortedMap<Token, Promise<RaftResponse>>,
    events: Vec<QuorumEvent>,
    /// A change of the voters that a client waits for.
    changing: Option<voters::PendingVoterChange>,
    /// Whether there was no room for the last records from the leader.
    lags_for_room: bool,
    /// Whether there was no room for a decision of this node's controller.
    gives_way: bool,
    commits: Commits,
    /// When it began to ask for votes, until there is a leader.
    electing_since: Option<Monotonic>,
}

/// This node's replica of the metadata log.
pub struct Quorum {
    /// How long the elections took in which this node has asked for votes.
    pub election_times: server_common::metrics::Histogram,
    replica: DiskLock<Replica>,
    /// As of the last [`tick`](Self::tick). Lock this after `replica`.
    overview: Mutex<QuorumOverview>,
    /// Lock this before `replica`.
    exchange: Mutex<Exchange>,
    outbox: Arc<Outbox>,
    /// Nodes that are being asked whether they can become voters, with their addresses.
    greeted: Mutex<SortedMap<BrokerId, (String, u16)>>,
    fallback: addresses::Fallback,
    here: LocalReplica,
    request_timeout_ms: u64,
    work: Arc<Notify>,
    /// Lock this before `exchange`.
    checked: Mutex<checks::Checked>,
    /// Notified when a snapshot or a repair is due.
    snapshots: Notify,
    /// Why the node has to stop, if it has to.
    trouble: Mutex<Option<String>>,
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    retention: Retention,
    scrub_cursor: Mutex<Option<checks::MetadataCursor>>,
}

impl std::fmt::Debug for Quorum {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Quorum").field("dir", &self.dir).finish_non_exhaustive()
    }
}

/// Why records could not be appended. Nothing has changed, unless the log is broken.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendFailed {
    /// This node no longer leads, or leads in another epoch.
    #[error("this node is not the leader of the metadata quorum")]
    NotLeader,
    /// A later attempt may succeed.
    #[error("no space is left on the disk, including the reserve")]
    NoRoom,
    /// The records must not be split.
    #[error("the change does not fit in one metadata batch")]
    TooLarge,
    /// The log can no longer be used, for this reason.
    #[error("{0}")]
    Broken(String),
}

impl AppendFailed {
    pub fn broken(error: &dyn std::fmt::Display) -> Self {
        Self::Broken(error.to_string())
    }
}

impl From<storage::AppendError> for AppendFailed {
    fn from(error: storage::AppendError) -> Self {
        match error {
            storage::AppendError::DiskFull => Self::NoRoom,
            other => Self::broken(&other),
        }
    }
}

impl Quorum {
    /// The topic id of the metadata log.
    pub const TOPIC_ID: Uuid = Uuid::ONE;

    /// Why the node has to stop, if it has to.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        self.trouble.lock().clone()
    }

    /// Acts on a failed append: the node stops, unless the failure may pass.
    pub fn failed(&self, error: AppendFailed) {
        let reason = match error {
            AppendFailed::NoRoom => {
                tracing::error!(
                    target: LOG_TARGET,
                    "rejected a metadata change: the disk is full, including the reserve"
                );
                // So that another node can take over the decisions, if there is one.
                return self.wake();
            }
            AppendFailed::NotLeader => return,
            error => error.to_string(),
        };
        self.trouble.lock().get_or_insert_with(|| {
            tracing::error!(target: LOG_TARGET, reason, "the metadata log failed");
            format!("the metadata log failed: {reason}")
        });
    }

    /// Appends metadata records as one batch. [`QuorumEvent::Committed`] reports when it is committed. The caller must
    /// call [`wake`](Self::wake) once the batch can be synced.
    ///
    /// # Errors
    /// Nothing was appended, except if the log is broken.
    pub(crate) fn append(
        &self,
        epoch: LeaderEpoch,
        values: &[Vec<u8>],
        now: Now,
    ) -> Result<Range<Offset>, AppendFailed> {
        let _waiting = wait_in_shortage();
        let replica = &mut *self.replica.lock();
        // Before raft assigns the offsets, because that cannot be undone.
        let bytes = values.iter().map(|value| value.len() as u64 + RECORD_OVERHEAD).sum::<u64>() + BATCH_OVERHEAD;
        if let Err(error) = replica.log.ensure_room(bytes, now.wall) {
            let error = AppendFailed::from(error);
            replica.gives_way |= error == AppendFailed::NoRoom;
            return Err(error);
        }
        let mut effects = Vec::new();
        let offsets = replica.raft.propose(now, epoch, values, &mut effects).map_err(|error| match error {
            ProposeError::NotLeader { .. } => AppendFailed::NotLeader,
            ProposeError::TooLarge { .. } => AppendFailed::TooLarge,
        })?;
        replica.commits.appended(offsets.end, now.mono);
        effects.into_iter().try_for_each(|effect| self.carry_out(replica, effect, now))?;
        Ok(offsets)
    }

    /// The sync to run for appended records, if there are any. Pass its result to [`end_commit`](Self::end_commit).
    pub fn begin_commit(&self) -> Option<SyncJob> {
        let _waiting = wait_in_shortage();
        let job = self.replica.lock().log.sync_job(SyncScope::Records);
        job.unwrap_or_else(|error| {
            self.failed(AppendFailed::broken(&error));
            None
        })
    }

    /// Takes the result of a sync. Returns whether all of it succeeded.
    pub fn end_commit(&self, job: &SyncJob, result: Result<(), DiskError>, now: Now) -> bool {
        let mut exchange = self.exchange.lock();
        // Before another thread can truncate the log.
        let (durable, is_done) = {
            let log = &mut self.replica.lock().log;
            match log.sync_done(job, result) {
                // A new epoch needs a new file, but a start of Milena finds the epochs in the records.
                Err(storage::AppendError::DiskFull) => (log.sync_only_records(), false),
                durable => (durable, true),
            }
        };
        match durable {
            Ok(next) => {
                if let Err(error) = self.mark_synced(&mut exchange, next) {
                    self.failed(error);
                    return false;
                }
                self.step(&mut exchange, Input::Synced { next }, now);
                is_done
            }
            // There was no descriptor for the files beside the records. The thread tries again soon.
            Err(error) if error.is_transient() => false,
            Err(error) => {
                self.failed(AppendFailed::broken(&error));
                false
            }
        }
    }

    /// Runs the timers of raft that are due, and takes the responses of other replicas.
    pub fn tick(&self, now: Now) {
        let mut exchange = self.exchange.lock();
        self.give_way(&mut exchange, now);
        self.poll_responses(&mut exchange, now);
        if self.poll_timeout().is_some_and(|due| due <= now.mono) {
            self.step(&mut exchange, Input::Timeout, now);
        }
        self.update_overview(now.mono);
    }

    /// When to call [`tick`](Self::tick), if nothing happens earlier.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Monotonic> {
        self.replica.lock().raft.poll_timeout()
    }

    /// Gives up the leadership, if this node has it, and stands for election again after
    /// `controller.quorum.election.timeout.ms`.
    pub fn resign(&self, now: Now) {
        let epoch = self.status().epoch;
        self.step(&mut self.exchange.lock(), Input::Resign { epoch }, now);
    }

    /// Gives up the leadership for good, and informs the other voters.
    pub fn say_farewell(&self, now: Now) {
        self.step(&mut self.exchange.lock(), Input::Shutdown, now);
    }

    /// Whether all other voters know that this node no longer leads.
    #[must_use]
    pub fn has_said_farewell(&self) -> bool {
        !self.replica.lock().raft.is_taking_leave()
    }

    /// The events since the last call, in order.
    #[must_use = "others have to hear it"]
    pub fn take_events(&self) -> Vec<QuorumEvent> {
        std::mem::take(&mut self.replica.lock().events)
    }

    /// Wakes the worker that commits, because something was appended.
    pub fn wake(&self) {
        self.work.notify_one();
    }

    /// Notified when there is something to commit, or a response to a request of this node.
    #[must_use]
    pub fn notify(&self) -> &Notify {
        &self.work
    }

    /// A waker that notifies [`notify`](Self::notify).
    pub fn waker(&self) -> Waker {
        Arc::clone(&self.work).into()
    }

    /// Notified when there is a snapshot to write.
    #[must_use]
    pub fn snapshots(&self) -> &Notify {
        &self.snapshots
    }

    /// Wakes the worker that writes snapshots, if one is due. Call this after publishing what is committed.
    pub fn ask_for_snapshot(&self) {
        if self.replica.lock().snapshot_wanted {
            self.snapshots.notify_one();
        }
    }

    /// The state of the quorum.
    #[must_use]
    pub fn status(&self) -> QuorumStatus {
        self.replica.lock().status()
    }

    /// Whether this node is the only voter, and decides alone.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.replica.lock().is_alone()
    }

    /// The offset up to which this node has to apply the log to have everything that was committed when it began to
    /// follow, or to lead; `None` until it knows.
    ///
    /// The high watermark in [`QuorumStatus`] may still be lower, because another thread carries out Raft's effects.
    #[must_use]
    pub fn caught_up_high_watermark(&self) -> Option<Offset> {
        self.replica.lock().raft.caught_up_high_watermark()
    }

    /// The voters that this controller has to hear from before it counts; `None` unless it began with an empty disk and
    /// has not recovered yet.
    #[must_use]
    pub fn awaited_voters(&self) -> Option<Vec<BrokerId>> {
        self.replica.lock().raft.awaited_voters()
    }

    /// The offsets that this node had synced and has yet to get back; `None` unless its log is under repair.
    #[must_use]
    pub fn lost_offsets(&self) -> Option<Range<Offset>> {
        self.replica.lock().lost_offsets()
    }

    /// The node that leads, if that is known. Its controller is the active one.
    #[must_use]
    pub fn leader(&self) -> Option<BrokerId> {
        self.replica.lock().raft.leader()
    }

    /// What this node needs to read the messages of other replicas.
    #[must_use]
    pub fn local_replica(&self) -> &LocalReplica {
        &self.here
    }

    /// The voters and their directories at the end of this node's log, committed or not.
    #[must_use]
    pub fn voters(&self) -> Vec<(BrokerId, Uuid)> {
        self.replica.lock().voters()
    }

    /// The level of `kraft.version`.
    #[must_use]
    pub fn kraft_version(&self) -> i16 {
        self.replica.lock().raft.kraft_version()
    }

    /// The change that brings this node closer to being a voter: see [`Raft::wish`].
    pub fn voter_change_to_join(&self) -> Option<VoterChange> {
        self.replica.lock().raft.wish()
    }

    /// Whether `kraft.version` can rise now: see [`Raft::may_upgrade`].
    ///
    /// # Errors
    /// The reason why it cannot.
    pub fn may_upgrade(&self, now: Now) -> Result<(), VoterChangeError> {
        self.replica.lock().raft.may_upgrade(now).map(drop)
    }

    /// See [`Raft::depends_on`].
    pub fn depends_on(&self, ids: &[BrokerId], now: Now) -> Option<Vec<BrokerId>> {
        self.replica.lock().raft.depends_on(now, ids)
    }

    /// The state of the quorum, for DescribeQuorum.
    #[must_use]
    pub fn describe(&self, now: Timestamp) -> (ResponsePartitionData<'static>, Vec<QuorumNode<'static>>) {
        let replica = self.replica.lock();
        (replica.raft.describe(now), replica.raft.describe_nodes())
    }

    /// Gives up the leadership for good, and stops the log cleanly.
    ///
    /// # Errors
    /// The stop is not clean.
    pub fn stop(&self, now: Now) -> Result<storage::StoppedLog, AppendFailed> {
        let mut exchange = self.exchange.lock();
        self.step(&mut exchange, Input::Shutdown, now);
        let mut replica = self.replica.lock();
        let stopped = replica.log.stop().map_err(|error| AppendFailed::broken(&error))?;
        // Otherwise a power cut can still tear the last write.
        if replica.marked == replica.log.end() && replica.raft.repair_until().is_none() {
            let mark = SyncMark { is_closed: true, ..replica.raft.sync_mark(replica.marked) };
            self.write_sync_mark(&mut exchange, mark)?;
        }
        Ok(stopped)
    }
}
