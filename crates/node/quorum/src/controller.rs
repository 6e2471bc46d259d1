//! The active controller: it decides while this node leads the metadata quorum, and sleeps while another node does.
//!
//! ```text
//! request ─▶ lock ─▶ decide ─▶ the quorum appends ─▶ replay ─▶ unlock     the next decision builds on this one
//!                                                       ⋮
//!                        committed ─▶ the image is published ─▶ the response is sent
//! ```
//!
//! Requests are messages of the protocol ([`Decide`]), so it makes no difference which node sends them. The next
//! decision sees the effect of one as soon as that is appended, everybody else once it is committed.
//!
//! A decision that may be split is written in as many batches as it needs. One that must not be split, and is too
//! large, is refused.
//!
//! A decision holds the lock for as long as it takes, so neither Raft nor [`heartbeats`] may wait for that lock.
//!
//! Source: Kafka `QuorumController`.

use std::{collections::VecDeque, net::SocketAddr, sync::Arc};

use metadata::{
    Controller, Delta, Image, MetadataRecord, Outcome,
    config::ServerConfig,
    controller::{
        Circumstances, Decide, Due, Mutations, Refuse, Sessions, Timetable,
        bootstrap::ActivationError,
        unclean_recovery::{UNWRITTEN_MS, recent_ms},
    },
    image::ControllerRegistration,
};
use parking_lot::{Mutex, MutexGuard};
use protocol::{
    ErrorCode,
    stored::metadata::NoOpRecord,
    types::{BrokerId, LeaderEpoch, Monotonic, Now, Offset},
};
use server_common::{
    CommittedMetadata, MetadataCache, MetadataPosition, Random, Reply,
    logging::{AuditContext, STATE, ids},
    metrics::{Histogram, Stopwatch},
    promise,
};

use crate::metadata_log::{AppendFailed, LoadError, Quorum, replay_batch};

const LOG_TARGET: &str = "milena_broker::controller";

/// The response to a decision that is too large: Kafka's response to one of more than 10,000 records.
const TOO_LARGE: (ErrorCode, &str) = (
    ErrorCode::POLICY_VIOLATION,
    "Unable to perform excessively large batch operation: it would take more than 8 MiB of metadata. Split the \
     request into smaller ones.",
);

/// The response if the disk is full, including the reserve.
const NO_ROOM: (ErrorCode, &str) =
    (ErrorCode::KAFKA_STORAGE_ERROR, "The controller's disk is full. Free some disk space and try again.");

/// Another node is the active controller, or none is. A broker that forwards a request then asks the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotController;

impl NotController {
    /// The response for a client that has sent its request to this node itself.
    pub fn refuse<Q: Refuse>(request: &Q) -> Q::Response {
        request.refuse(ErrorCode::NOT_CONTROLLER, "This node is not the active controller.")
    }
}

/// The response of the active controller.
pub type Decision<R> = Result<R, NotController>;

/// If a task is late by more than this, this process was paused, and the brokers were not silent.
const PAUSE_MS: u64 = 1000;

/// Why the replicas with the longest logs are elected.
const ALL_DIED: &str =
    "all in-sync replicas shut down uncleanly or lost their disks, so the replica with the longest log was elected";

/// The outcome of a decision that a client waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DecisionOutcome {
    Committed,
    /// This node no longer leads, and does not know whether the decision will be committed.
    Unknown,
}

/// A request that waits for a decision to be committed, or the lines about it for the log.
type Waiting = Box<dyn FnOnce(DecisionOutcome) + Send>;

/// A request that waited, and can complete now.
pub struct CompletedRequest(Waiting);

impl CompletedRequest {
    pub fn respond(self) {
        self.0(DecisionOutcome::Committed);
    }
}

/// The state that exists only while this node leads.
struct Active {
    epoch: LeaderEpoch,
    controller: Controller,
    sessions: Sessions,
    timetable: Timetable,
    /// The changes since the last entry of `staged`.
    delta: Delta,
    /// What is appended but not committed yet, ascending.
    staged: VecDeque<CommittedMetadata>,
    /// The end of the last decision in the log.
    appended: Offset,
    /// Everything below this offset is committed.
    committed: Offset,
    /// Requests, each with the offset up to which the log must be committed. Ascending.
    waiting: VecDeque<(Offset, Waiting)>,
    /// The questions to brokers about the logs of partitions without a leader.
    inquiries: unclean_recovery::Inquiries,
}

impl Active {
    /// The state of a controller that decides from now on, and has received no heartbeats yet.
    fn new(epoch: LeaderEpoch, controller: Controller, session_timeout_ms: u64, now: Now) -> Self {
        Self {
            epoch,
            sessions: Sessions::begin(session_timeout_ms, controller.image(), now.mono),
            timetable: Timetable::begin(controller.layers(), now.mono),
            controller,
            delta: Delta::default(),
            staged: VecDeque::new(),
            appended: Offset::ZERO,
            committed: Offset::ZERO,
            waiting: VecDeque::new(),
            inquiries: unclean_recovery::Inquiries::default(),
        }
    }

    /// Appends a decision, and logs it once it is committed. Returns the response.
    fn append<R>(
        &mut self,
        quorum: &Quorum,
        outcome: Outcome<R>,
        reason: DecisionReason,
        now: Now,
    ) -> Result<R, AppendFailed> {
        if outcome.records.is_empty() {
            return self.write(quorum, outcome, now);
        }
        let (touched, before, start) = (Touched::by(&outcome.records), self.controller.image().clone(), self.appended);
        let written = self.write(quorum, outcome, now);
        // Also after an error: the first batches may be in the log.
        if self.appended > start {
            let decided = Decided { reason, touched, before, after: self.controller.image().clone() };
            self.waiting.push_back((self.appended, Box::new(move |fate| decided.log(fate))));
        }
        written
    }

    /// Appends a decision, in as many batches as it needs, and replays it.
    fn write<R>(&mut self, quorum: &Quorum, outcome: Outcome<R>, now: Now) -> Result<R, AppendFailed> {
        let Outcome { records, atomic, response } = outcome;
        let level = level_of(&self.controller, &records);
        let values = records.iter().map(|record| record.encode(level)).collect::<Result<Vec<_>, _>>();
        let values = values.map_err(|error| AppendFailed::broken(&error))?;
        let batches = raft::fitting(&values).filter(|batches| batches.len() <= 1 || !atomic);
        let mut records = records.into_iter();
        self.controller.note_time(now.mono);
        for batch in batches.ok_or(AppendFailed::TooLarge)? {
            let count = batch.len();
            let offsets = quorum.append(self.epoch, &values[batch], now)?;
            for (offset, record) in (offsets.start.0..).map(Offset).zip(records.by_ref().take(count)) {
                let replayed = self.controller.replay(offset, record, &mut self.delta);
                replayed.map_err(|error| AppendFailed::broken(&error))?;
            }
            self.appended = offsets.end;
            self.stage(now);
        }
        Ok(response)
    }

    /// Whether the last registration of a broker, committed or not, has this epoch.
    fn is_registered(&self, id: BrokerId, epoch: i64) -> bool {
        self.controller.image().cluster.broker(id).is_some_and(|broker| broker.epoch == epoch)
    }

    /// Appends the changes for a broker that is doubted from now on, or no longer. `doubt` says why, for the log.
    /// Returns the number of records.
    fn doubt_changed(&mut self, quorum: &Quorum, id: BrokerId, doubt: &str, now: Now) -> Result<usize, AppendFailed> {
        let outcome = self.controller.doubt_changed(id);
        let changes = outcome.records.len();
        let state = if self.controller.is_doubted(id) { doubt } else { "recovered" };
        self.append(quorum, outcome, DecisionReason::Other(format!("broker {id} {state}").into()), now)
            .map(|()| changes)
    }

    /// Moves leadership away from brokers that receive no metadata changes, and lets them lead again once they do.
    fn look_who_follows(&mut self, quorum: &Quorum, now: Now) -> Result<(), AppendFailed> {
        for id in self.controller.look_who_follows(&self.sessions) {
            let changes = self.doubt_changed(quorum, id, "is not receiving metadata updates", now)?;
            match self.controller.is_doubted(id) {
                true => tracing::warn!(
                    target: LOG_TARGET,
                    broker = %id,
                    changes,
                    "a broker is not receiving metadata updates, possibly because its disk is full; moving \
                     leadership to other brokers"
                ),
                false => {
                    tracing::info!(
                        target: LOG_TARGET, broker = %id, changes,
                        "a broker is receiving metadata updates again"
                    )
                }
            }
        }
        Ok(())
    }

    /// Moves leadership away from brokers that are alive but cannot work.
    fn fail_over(&mut self, quorum: &Quorum, now: Now) -> Result<(), AppendFailed> {
        let Some(outcome) = self.controller.assess_impairments(now.mono).filter(|it| !it.records.is_empty()) else {
            return Ok(());
        };
        protocol::mark!("controller.fails-over-impaired-broker");
        let (brokers, changes) = (ids(outcome.response.iter().map(|id| id.0)), outcome.records.len());
        tracing::warn!(
            target: LOG_TARGET, brokers, changes,
            "a broker has a stalled disk or is unreachable; moving leadership to other brokers"
        );
        self.append(quorum, outcome, "a replica has a stalled disk or is unreachable".into(), now).map(drop)
    }

    /// Stages the current state, to be published once it is committed. During a transaction, nothing is staged before
    /// its end.
    fn stage(&mut self, now: Now) {
        if self.controller.transaction_began_at().is_none() {
            let mark = MetadataPosition { end: self.appended, appended_at: now.wall, epoch: self.epoch };
            let (image, delta) = (self.controller.image().clone(), std::mem::take(&mut self.delta));
            self.staged.push_back(CommittedMetadata { mark, image, delta });
        }
    }
}

/// The level to write records at. The first records of a cluster set it themselves.
fn level_of(controller: &Controller, records: &[MetadataRecord]) -> metadata::MetadataVersion {
    let set = records.iter().find_map(|record| match record {
        MetadataRecord::FeatureLevel(level) if level.name == metadata::MetadataVersion::FEATURE => {
            Some(metadata::MetadataVersion(level.feature_level))
        }
        _ => None,
    });
    set.unwrap_or_else(|| controller.image().metadata_version())
}

/// Why a controller could not become active.
#[derive(Debug, thiserror::Error)]
pub enum ControllerStartError {
    /// The levels of the cluster, or the records of its formatter, are not usable.
    #[error("{0}")]
    Activation(ActivationError),
    /// The metadata log cannot be written.
    #[error("the metadata log cannot be written: {0}")]
    Append(AppendFailed),
    /// The metadata log cannot be read.
    #[error("{0}")]
    Load(LoadError),
}

/// The controller of this node, active or not.
pub struct QuorumController {
    active: Mutex<Option<Active>>,
    heartbeats: Arc<heartbeats::Heartbeats>,
    pub admission: admission::Admission,
    quorum: Arc<Quorum>,
    random: Random,
    node_id: i32,
    file: metadata::config::Overrides,
    unstable_features: bool,
    producer_ids_per_block: i64,
    cluster_id: String,
    /// Detects brokers whose processes are dead.
    pub failure_detector: failure_detector::FailureDetector,
    /// How long requests wait for their turn, and how long it takes to decide on them and to append that.
    pub queue_times: Histogram,
    pub processing_times: Histogram,
    session_timeout_ms: u64,
    registration: ControllerRegistration,
    bootstrap: Vec<MetadataRecord>,
}

impl std::fmt::Debug for QuorumController {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QuorumController").field("node_id", &self.node_id).finish_non_exhaustive()
    }
}

impl QuorumController {
    /// A controller that is not active yet.
    ///
    /// # Arguments
    /// - `registration`: its own registration, which it writes when it becomes active.
    /// - `bootstrap`: the records that the formatter left for the first controller of the cluster.
    #[must_use]
    pub fn new(
        quorum: Arc<Quorum>,
        config: &ServerConfig,
        cluster_id: String,
        registration: ControllerRegistration,
        bootstrap: Vec<MetadataRecord>,
        random: Random,
    ) -> Self {
        Self {
            active: Mutex::default(),
            heartbeats: Arc::default(),
            admission: admission::Admission::default(),
            quorum,
            random,
            node_id: config.node_id,
            file: config.file.clone(),
            unstable_features: config.unstable_feature_versions,
            producer_ids_per_block: config.producer_ids_per_block,
            cluster_id,
            failure_detector: failure_detector::FailureDetector::new(&config.inter_broker_listener_name),
            session_timeout_ms: config.quorum.broker_session_timeout_ms,
            queue_times: Histogram::default(),
            processing_times: Histogram::default(),
            registration,
            bootstrap,
        }
    }

    /// Becomes active, because this node leads. Begins with the published metadata, and replays what the log has beyond
    /// that. Does nothing if it is active in this epoch already.
    ///
    /// # Errors
    /// The controller stays inactive.
    pub fn lead(
        &self,
        epoch: LeaderEpoch,
        metadata_cache: &MetadataCache,
        now: Now,
    ) -> Result<(), ControllerStartError> {
        if self.lock_active().as_ref().is_some_and(|active| active.epoch == epoch) {
            return Ok(());
        }
        let (mark, image) = metadata_cache.latest();
        let controller = Controller::resume(self.node_id, self.file.clone(), (*image).clone())
            .with_producer_ids_per_block(self.producer_ids_per_block)
            .with_cluster_id(&self.cluster_id);
        let mut active = Active::new(epoch, controller, self.session_timeout_ms, now);
        let replay = |batch: &protocol::records::RecordBatch<'_>| {
            active.appended = batch.header().next_offset();
            let (controller, delta) = (&mut active.controller, &mut active.delta);
            replay_batch(&mut |offset, record| controller.replay(offset, record, delta), batch, mark.end)
        };
        self.quorum.replay(mark.end, self.quorum.status().log_end, replay).map_err(ControllerStartError::Load)?;
        let mut long_gone = metadata_cache.fenced_for(UNWRITTEN_MS);
        long_gone.retain(|id| !active.delta.brokers_changed.contains(id));
        let (mut kept, newest) = (
            metadata_cache.directories_kept_for(recent_ms(self.session_timeout_ms)),
            &active.controller.image().cluster,
        );
        kept.retain(|id| {
            let both = image.cluster.broker(*id).zip(newest.broker(*id));
            both.is_some_and(|(before, now)| !now.has_lost_log_dir(&before.log_dirs))
        });
        active.controller.take_over(&long_gone, &kept, now.mono);
        if active.appended > mark.end {
            active.stage(now);
        }
        self.wake(active, now)
    }

    fn wake(&self, mut active: Active, now: Now) -> Result<(), ControllerStartError> {
        const BEGINS: &str = "this controller became active";
        // The replayed records may have registered brokers.
        active.sessions = Sessions::begin(self.session_timeout_ms, active.controller.image(), now.mono);
        let outcome = active
            .controller
            .activate(&self.bootstrap, self.unstable_features)
            .map_err(ControllerStartError::Activation)?;
        active.append(&self.quorum, outcome, BEGINS.into(), now).map_err(ControllerStartError::Append)?;
        let outcome = active.controller.register_controller(&self.registration);
        active.append(&self.quorum, outcome, BEGINS.into(), now).map_err(ControllerStartError::Append)?;
        if let Some(previous) = self.quorum.last_overview().last_other_leader {
            active.controller.suspect_previous_controller(previous, now.mono);
        }
        protocol::mark!("controller.activates");
        tracing::info!(target: STATE, epoch = active.epoch.0, "this node is the active controller");
        *self.lock_active() = Some(active);
        self.quorum.wake();
        Ok(())
    }

    /// Becomes inactive, because this node no longer leads. Clients that wait have to ask the next controller.
    pub fn resign(&self, epoch: LeaderEpoch) {
        let Some(active) = self.lock_active().take_if(|active| active.epoch <= epoch) else {
            let what = "this node was elected, but did not become the active controller: a majority of the voters \
                 must be running and have free disk space";
            return tracing::warn!(target: STATE, %epoch, "{what}");
        };
        protocol::mark!("controller.resigns");
        tracing::info!(target: STATE, %epoch, "this node is no longer the active controller");
        active.waiting.into_iter().for_each(|(_, waiting)| waiting(DecisionOutcome::Unknown));
    }

    /// Decides on the request of another node, as [`decide`](Self::decide) does. If this node is not the active
    /// controller, it refuses.
    pub fn answer<Q: Decide>(&self, request: &Q, now: Now) -> Reply<Q::Response>
    where
        Q::Response: Send + 'static,
    {
        self.answer_for(request, "requested by a node".into(), now)
    }

    /// The same, with the reason that the log gives for what changes.
    pub fn answer_for<Q: Decide>(&self, request: &Q, reason: DecisionReason, now: Now) -> Reply<Q::Response>
    where
        Q::Response: Send + 'static,
    {
        let refusal = NotController::refuse(request);
        self.decide_for(request, reason, &mut Mutations::default(), now).map(|decision| decision.unwrap_or(refusal))
    }

    /// Decides on the request of a client, and responds once the decision is committed, with everything that it is
    /// based on. Then the log says what `audit` has changed.
    pub fn decide<Q: Decide>(&self, request: &Q, audit: AuditContext, now: Now) -> Reply<Decision<Q::Response>>
    where
        Q::Response: Send + 'static,
    {
        self.decide_within(request, audit, &mut Mutations::default(), now)
    }

    /// The same for a client with a quota for mutations.
    pub fn decide_within<Q: Decide<Response: Send + 'static>>(
        &self,
        request: &Q,
        audit: AuditContext,
        mutations: &mut Mutations,
        now: Now,
    ) -> Reply<Decision<Q::Response>> {
        self.decide_for(request, DecisionReason::Asked(audit), mutations, now)
    }

    fn decide_for<Q: Decide>(
        &self,
        request: &Q,
        reason: DecisionReason,
        mutations: &mut Mutations,
        now: Now,
    ) -> Reply<Decision<Q::Response>>
    where
        Q::Response: Send + 'static,
    {
        let refuse = |(error, message)| Reply::Now(Ok(request.refuse(error, message)));
        let mut stopwatch = Stopwatch::start();
        let mut locked = self.lock_active();
        // Raft may have moved on before the worker `metadata` could tell this controller.
        let status = self.quorum.status();
        let Some(active) = locked.as_mut().filter(|active| status.is_active && status.epoch == active.epoch) else {
            return Reply::Now(Err(NotController));
        };
        self.heartbeats.extend(&mut active.sessions);
        active.controller.note_voters(self.quorum.voters().into_iter().map(|(id, _)| id.0));
        stopwatch.lap(&self.queue_times);
        let around = Circumstances {
            ids: &mut || self.random.uuid(),
            log_end: status.log_end,
            now: now.mono,
            incarnation_id: self.registration.incarnation_id,
            sessions: &active.sessions,
            mutations,
        };
        let mut outcome = request.decide(&active.controller, around);
        // Another leader may have deleted the topic that exists here. Only a write shows that this node still leads.
        let written =
            if outcome.records.is_empty() && matches!(reason, DecisionReason::Asked(_)) && !self.quorum.is_alone() {
                outcome.records.push(MetadataRecord::NoOp(NoOpRecord));
                active.write(&self.quorum, outcome, now)
            } else {
                active.append(&self.quorum, outcome, reason, now)
            };
        stopwatch.lap(&self.processing_times);
        if written.is_err() {
            mutations.spent = 0;
        }
        let response = match written {
            Ok(response) => response,
            Err(AppendFailed::TooLarge) => return refuse(TOO_LARGE),
            Err(AppendFailed::NotLeader) => return Reply::Now(Err(NotController)),
            Err(AppendFailed::NoRoom) => {
                drop(locked);
                self.quorum.failed(AppendFailed::NoRoom);
                // Another node takes over soon, if there is one.
                return if self.quorum.is_alone() { refuse(NO_ROOM) } else { Reply::Now(Err(NotController)) };
            }
            Err(error) => {
                drop(locked);
                self.quorum.failed(error);
                return Reply::Close("the controller failed to process the request");
            }
        };
        request.note(&response, active.appended, now.mono, &mut active.sessions);
        // Even a decision without records may be based on uncommitted ones: that a topic exists, for example.
        if active.appended <= active.committed {
            return Reply::Now(Ok(response));
        }
        let (kept, pending) = promise();
        let waiting = move |fate| {
            kept.complete(if fate == DecisionOutcome::Committed { Ok(response) } else { Err(NotController) })
        };
        active.waiting.push_back((active.appended, Box::new(waiting)));
        drop(locked);
        self.quorum.wake();
        Reply::later(pending)
    }

    /// Does what is due without a request, if this node leads: fences brokers that have been silent for too long, and
    /// elects leaders. Call this after deciding on the heartbeats that arrived before `now`.
    pub fn tick(&self, now: Now) {
        let mut locked = self.lock_active();
        let Some(active) = &mut *locked else { return };
        self.heartbeats.extend(&mut active.sessions);
        // After a pause of the process, this thread may run before the one that sends this node's own heartbeat.
        let own = active.controller.image().cluster.broker(BrokerId(self.node_id));
        if let Some(own) = own.filter(|own| own.incarnation_id == self.registration.incarnation_id) {
            active.sessions.extend(own.id, own.epoch, now.mono);
        }
        let due = active.controller.next_due(&active.sessions, &active.timetable);
        if now.mono >= due.plus_ms(PAUSE_MS) {
            protocol::mark!("controller.notices-pause");
            tracing::warn!(
                target: LOG_TARGET,
                "this process was paused; restarting the session timeout of brokers whose heartbeats it \
                 may have missed"
            );
            active.sessions = Sessions::begin(self.session_timeout_ms, active.controller.image(), now.mono);
        }
        let mut done = active.look_who_follows(&self.quorum, now).and_then(|()| active.fail_over(&self.quorum, now));
        while done.is_ok()
            && let Some(outcome) = (active.controller.due(&active.sessions, &mut active.timetable, now.mono))
                .or_else(|| active.controller.sweep_due(&mut active.timetable, now))
        {
            let reason = match outcome.response {
                Due::Fence(_) => "no heartbeat within broker.session.timeout.ms",
                Due::Recover(_) => ALL_DIED,
                Due::Balance => "auto.leader.rebalance.enable is true",
                Due::Unclean => "unclean.leader.election.enable is true",
                Due::Reassign => "min.insync.replicas or milena.min.insync.racks changed",
                Due::Time | Due::Sweep => "periodic check",
            };
            done = active
                .append(&self.quorum, outcome, reason.into(), now)
                .map(|due| tracing::debug!(target: LOG_TARGET, "{due}"));
        }
        match done {
            // If this node no longer leads, the next leader will decide.
            Ok(()) | Err(AppendFailed::NotLeader) => {}
            Err(error) => {
                drop(locked);
                self.quorum.failed(error);
            }
        }
    }

    /// Announces the wait, because a decision can take seconds, and heartbeats need a thread in the meantime.
    fn lock_active(&self) -> MutexGuard<'_, Option<Active>> {
        storage::blocking::during(|| self.active.lock())
    }

    /// The metadata that the next decision builds on, committed or not. `None` while another node leads.
    #[must_use]
    pub fn image(&self) -> Option<Arc<Image>> {
        self.lock_active().as_ref().map(|active| Arc::new(active.controller.image().clone()))
    }

    /// Whether the controller is active.
    pub(crate) fn is_active(&self) -> bool {
        self.lock_active().is_some()
    }

    /// Notes that the process of a broker seems to be dead, or turned out to be alive, and moves leadership
    /// accordingly. This does not affect its session, nor a process that has registered since `epoch`.
    fn note_refusing(&self, id: BrokerId, epoch: i64, refuses: bool, now: Now) {
        let mut locked = self.lock_active();
        let Some(active) = locked.as_mut().filter(|active| active.is_registered(id, epoch)) else { return };
        active.controller.note_refusing(id, refuses);
        match active.doubt_changed(&self.quorum, id, "refuses connections", now) {
            Ok(changes) if refuses => {
                protocol::mark!("controller.fences-dead-broker");
                tracing::warn!(
                    target: LOG_TARGET, broker = %id, changes,
                    "a broker process died; moving leadership to other brokers"
                );
            }
            Ok(changes) => {
                tracing::warn!(
                    target: LOG_TARGET, broker = %id, changes,
                    "a broker that refused connections is reachable again"
                )
            }
            Err(AppendFailed::NotLeader) => {}
            Err(error) => {
                drop(locked);
                self.quorum.failed(error);
            }
        }
    }

    /// Notes that no process responds at the address of a broker whose place another process wants.
    fn note_vacated(&self, id: BrokerId, epoch: i64) {
        if let Some(active) = self.lock_active().as_mut().filter(|active| active.is_registered(id, epoch)) {
            active.controller.note_vacated(id);
        }
    }

    /// Notes a heartbeat of a broker, and the address it came from. Returns whether that broker was thought dead.
    fn heard(&self, id: BrokerId, epoch: i64, from: SocketAddr, now: Now) -> bool {
        let was_dead = match &*self.lock_active() {
            // The detector forgets a broker that is fenced, and so cannot say.
            Some(active) if active.is_registered(id, epoch) => active.controller.is_thought_dead(id),
            _ => return false,
        };
        let was_dead = self.failure_detector.heard(id, from) || was_dead;
        if was_dead {
            self.note_refusing(id, epoch, false, now);
        }
        was_dead
    }

    /// When to call [`tick`](Self::tick) next, if no heartbeat arrives earlier. `None` while another node leads.
    pub fn due(&self) -> Option<Monotonic> {
        let locked = self.lock_active();
        locked.as_ref().map(|active| active.controller.next_due(&active.sessions, &active.timetable))
    }

    /// Returns what is committed now, oldest first, and the requests that waited for it. Respond to them after the
    /// images are published. While the controller is inactive, this reads the log.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn committed(
        &self,
        high_watermark: Offset,
        metadata_cache: &MetadataCache,
    ) -> Result<(Vec<CommittedMetadata>, Vec<CompletedRequest>), LoadError> {
        let mut locked = self.lock_active();
        let Some(active) = &mut *locked else {
            drop(locked);
            let committed = self.quorum.committed_since(metadata_cache, high_watermark, self.unstable_features)?;
            return Ok((committed.into_iter().collect(), Vec::new()));
        };
        active.committed = active.committed.max(high_watermark);
        let staged = active.staged.partition_point(|staged| staged.mark.end <= active.committed);
        let waiting = active.waiting.partition_point(|(end, _)| *end <= active.committed);
        let completed = active.waiting.drain(..waiting).map(|(_, waiting)| CompletedRequest(waiting));
        Ok((active.staged.drain(..staged).collect(), completed.collect()))
    }
}

mod admission;
pub(crate) mod auto_join;
mod event_log;
mod failure_detector;
mod heartbeats;
pub(crate) mod registration;
mod unclean_recovery;

pub use event_log::DecisionReason;

use event_log::{Decided, Touched};
