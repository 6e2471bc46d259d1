//! A broker's membership in the cluster: it registers, sends heartbeats, and leaves.
//!
//! ```text
//! Joining ── registered ──▶ Member ── wants to leave ──▶ Leaving ── may go ──▶ Gone
//!                           heartbeats every broker.heartbeat.interval.ms
//! ```
//!
//! A broker starts fenced, and leads no partitions until the response to a heartbeat unfences it. If the cluster's
//! metadata version gains support for log directories while the broker runs, the broker registers again with the same
//! incarnation.
//!
//! Source: Kafka `BrokerLifecycleManager`.

use std::sync::atomic::{AtomicI64, Ordering};

use metadata::{
    Image,
    config::{ServerConfig, server::Listener},
    controller::features,
};
use parking_lot::Mutex;
use protocol::{
    ErrorCode,
    backoff::ExponentialBackoff,
    messages::{
        broker_heartbeat::{BrokerHeartbeatRequest, ImpairmentReport},
        broker_registration::{self, BrokerRegistrationRequest},
    },
    types::{BrokerId, Monotonic, Offset, Uuid},
};
use replica_manager::LogDirs;
use server_common::{ControllerChannel, Destination, NoResponse, RETRY_MS, RawResponse, RequestSlot};

const LOG_TARGET: &str = "milena_broker::broker::membership";

/// After its session may have ended, a broker needs at most this long to catch up on the metadata: a lost fetch is
/// repeated after two seconds.
const CATCHES_UP_MS: u64 = 3000;

/// After a crash, the controller refuses the new process until it is sure that the old one is dead. The log mentions
/// that only after this many refusals in a row.
const QUIET_REFUSALS: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Joining,
    Member,
    Leaving,
    Gone,
}

/// The session with the controller. The broker counts from when it sent the heartbeat, so its session never outlasts
/// the controller's view of it.
#[derive(Debug)]
struct Session {
    /// Without another heartbeat by then, the controller may elect other leaders for this broker's partitions.
    ends: Monotonic,
    is_over: bool,
    in_doubt_until: Monotonic,
    in_touch_from: Monotonic,
}

impl Session {
    /// Notices the end of the session. Call it before extending the session: after a pause, the next response may
    /// arrive before any other check.
    fn update(&mut self, now: Monotonic) {
        let was_over = std::mem::replace(&mut self.is_over, self.ends <= now);
        if self.is_over && !was_over {
            self.in_doubt_until = now.plus_ms(CATCHES_UP_MS);
        }
        if self.is_over {
            self.in_touch_from = now.plus_ms(CATCHES_UP_MS);
        }
    }
}

#[derive(Debug)]
struct State {
    stage: Stage,
    epoch: i64,
    is_fenced: bool,
    /// Whether it has registered a second time to report its log directories.
    is_amended: bool,
    /// Log directories that have failed since the start.
    failed_dirs: Vec<Uuid>,
    /// Log directories that get no new partitions; `None` while the cluster cannot note them.
    cordoned_dirs: Option<Vec<Uuid>>,
    impairments: Vec<ImpairmentReport>,
    /// Whether the controller has said that the followers cannot reach this broker.
    is_unreachable: bool,
    slot: RequestSlot,
    /// When the broker began to leave.
    leaves_since: Monotonic,
    /// When it sent the last request.
    asked_at: Monotonic,
    /// When to send the next request.
    due: Monotonic,
    /// The metadata offset that the last heartbeat reported.
    told: Offset,
    /// Whether the last request found no controller. Then no timer runs: the next `step` tries again.
    has_nobody: bool,
    /// Moves `due` after a failure. The slot cannot own that time, because it is also the heartbeat schedule.
    backoff: ExponentialBackoff,
    /// Whether the last request got no response at all.
    is_unheard: bool,
    refusal: Option<ErrorCode>,
    /// When the controller last accepted a request.
    heard_at: Monotonic,
    session: Session,
}

/// A broker's membership in the cluster.
#[derive(Debug)]
pub struct BrokerLifecycleManager {
    introduction: BrokerRegistrationRequest<'static>,
    /// What the log directories say about the last stop. That is known only once the metadata are read.
    previous_epoch: AtomicI64,
    interval_ms: u64,
    session_ms: u64,
    state: Mutex<State>,
}

impl BrokerLifecycleManager {
    /// The membership of a broker that has not registered yet.
    ///
    /// # Arguments
    /// - `introduction`: the request with which it registers.
    /// - `interval_ms`: `broker.heartbeat.interval.ms`.
    /// - `session_ms`: `broker.session.timeout.ms`.
    pub(crate) fn new(introduction: BrokerRegistrationRequest<'static>, interval_ms: u64, session_ms: u64) -> Self {
        let begun = Monotonic::default();
        let state = State {
            stage: Stage::Joining,
            epoch: -1,
            is_fenced: true,
            is_amended: false,
            failed_dirs: Vec::new(),
            cordoned_dirs: None,
            impairments: Vec::new(),
            is_unreachable: false,
            slot: RequestSlot::default(),
            leaves_since: begun,
            asked_at: begun,
            due: begun,
            told: Offset::NONE,
            has_nobody: false,
            backoff: ExponentialBackoff::new(RETRY_MS, 64 * RETRY_MS),
            is_unheard: false,
            refusal: None,
            heard_at: begun,
            session: Session { ends: begun, is_over: true, in_doubt_until: begun, in_touch_from: begun },
        };
        let previous_epoch = AtomicI64::new(introduction.previous_broker_epoch);
        Self { introduction, previous_epoch, interval_ms: interval_ms.max(1), session_ms, state: Mutex::new(state) }
    }

    /// The id of this process, sent with its registration.
    pub(crate) fn incarnation(&self) -> Uuid {
        self.introduction.incarnation_id
    }

    /// Sets what the broker says about its last stop when it registers.
    pub(crate) fn set_previous_epoch(&self, epoch: i64) {
        self.previous_epoch.store(epoch, Ordering::Release);
    }

    /// The epoch of the registration; -1 before the broker has registered.
    #[must_use]
    pub fn epoch(&self) -> i64 {
        self.state.lock().epoch
    }

    /// Whether the controller allows this broker to lead partitions.
    pub(crate) fn is_unfenced(&self) -> bool {
        !self.state.lock().is_fenced
    }

    /// Whether this broker may stop: other brokers lead its partitions now.
    pub(crate) fn has_left(&self) -> bool {
        self.state.lock().stage == Stage::Gone
    }

    /// When the controller last accepted a request.
    #[must_use]
    pub fn heard_at(&self) -> Monotonic {
        self.state.lock().heard_at
    }

    /// Stricter than [`is_in_touch`](Self::is_in_touch): one missed heartbeat is enough to doubt the metadata.
    pub(crate) fn has_current_metadata(&self, now: Monotonic) -> bool {
        self.is_in_touch(now) && now <= self.heard_at().plus_ms(2 * self.interval_ms)
    }

    /// Until when this broker cannot be sure that it still leads its partitions. Its session may have ended because the
    /// process was paused or cut off, and it has yet to read the metadata since then. The doubt is temporary: without a
    /// controller, brokers keep serving.
    pub(crate) fn in_doubt_until(&self, now: Monotonic) -> Option<Monotonic> {
        let session = &mut self.state.lock().session;
        session.update(now);
        Some(session.in_doubt_until).filter(|until| now < *until)
    }

    /// Whether this broker has a session, and has had the time to read the metadata since it began.
    #[must_use]
    pub fn is_in_touch(&self, now: Monotonic) -> bool {
        let session = &mut self.state.lock().session;
        session.update(now);
        !session.is_over && session.in_touch_from <= now
    }

    /// The error in the controller's last response, if there was one.
    #[must_use]
    pub fn refusal(&self) -> Option<ErrorCode> {
        self.state.lock().refusal
    }

    /// Sends a heartbeat at once to say that the broker wants to leave. Call it again until the broker
    /// [`has_left`](Self::has_left).
    pub fn leave(&self, now: Monotonic) {
        let mut state = self.state.lock();
        if state.stage != Stage::Gone {
            if state.stage != Stage::Leaving {
                // A broker that never registered has nothing to hand over.
                state.stage = if state.epoch < 0 { Stage::Gone } else { Stage::Leaving };
                state.leaves_since = now;
            }
            if state.backoff.failures() == 0 {
                // Leaving mostly takes milliseconds. If it takes longer, ask less often: the controller has other work,
                // too.
                let waited_ms = now.since(state.leaves_since).as_millis() as u64;
                state.due = state.due.min(state.asked_at.plus_ms((waited_ms / 10).min(RETRY_MS)).max(now));
            }
        }
    }

    /// Sends a heartbeat at once to report how much metadata this broker has applied: another broker waits for that
    /// before it leaves.
    pub(crate) fn confirm(&self, now: Monotonic) {
        self.state.lock().due = now;
    }

    /// Sends a heartbeat at once to report failed log directories.
    pub(crate) fn directories_failed(&self, failed: Vec<Uuid>, now: Monotonic) {
        let mut state = self.state.lock();
        if state.failed_dirs != failed {
            (state.failed_dirs, state.due) = (failed, now);
        }
    }

    /// Sends a heartbeat at once if other log directories are cordoned than before.
    pub(crate) fn directories_cordoned(&self, cordoned: Option<Vec<Uuid>>, now: Monotonic) {
        let mut state = self.state.lock();
        if state.cordoned_dirs != cordoned {
            (state.cordoned_dirs, state.due) = (cordoned, now);
        }
    }

    /// Sends a heartbeat at once if the impairments have changed. Returns whether they have.
    pub(crate) fn report_impairments(&self, impairments: Vec<ImpairmentReport>, now: Monotonic) -> bool {
        let mut state = self.state.lock();
        let has_changed = state.impairments != impairments;
        if has_changed {
            (state.impairments, state.due) = (impairments, now);
        }
        has_changed
    }

    /// Whether this broker's followers cannot reach it, according to the controller.
    #[must_use]
    pub fn is_unreachable(&self) -> bool {
        self.state.lock().is_unreachable
    }

    pub(crate) fn due(&self) -> Option<Monotonic> {
        let state = self.state.lock();
        let is_due = state.stage != Stage::Gone && !state.has_nobody;
        state.slot.next_deadline(false).or(is_due.then_some(state.due))
    }

    /// Handles the last response, and sends the next request if it is due. Returns whether there was a response.
    ///
    /// `stalled_since`: since when committed metadata has been waiting to be applied. Heartbeats continue meanwhile,
    /// but no longer show that this broker's view of the cluster is current.
    pub(crate) fn step(&self, channel: ControllerChannel<'_>, image: &Image, stalled_since: Option<Monotonic>) -> bool {
        let lacks_dirs = image.metadata_version().has_directories()
            && image
                .cluster
                .broker(channel.id)
                .is_some_and(|known| known.log_dirs.is_empty() && known.incarnation_id == self.incarnation());
        let state = &mut *self.state.lock();
        let response = channel.poll_response(&mut state.slot);
        let has_response = response.is_some();
        if let Some((response, ())) = response {
            self.handle_response(state, response, channel.now);
        }
        if let Some(since) = stalled_since {
            state.session.ends = state.session.ends.min(since.plus_ms(self.session_ms));
        }
        if lacks_dirs && !state.is_amended && !state.slot.is_in_flight() && state.stage == Stage::Member {
            (state.stage, state.due, state.is_amended) = (Stage::Joining, channel.now, true);
        }
        // A broker can be unfenced once it has applied its own registration. Report that now, not with the next regular
        // heartbeat.
        let can_unfence = state.is_fenced && state.told.0 < state.epoch && state.epoch <= channel.applied.0;
        if !state.slot.is_in_flight() && (state.due <= channel.now || can_unfence) {
            state.told = channel.applied;
            let pending = match state.stage {
                Stage::Joining => channel.send(BrokerRegistrationRequest {
                    previous_broker_epoch: self.previous_epoch.load(Ordering::Acquire),
                    ..self.introduction.clone()
                }),
                Stage::Member | Stage::Leaving => channel.send_to(
                    Destination::Heartbeat,
                    BrokerHeartbeatRequest {
                        broker_id: channel.id,
                        broker_epoch: state.epoch,
                        current_metadata_offset: channel.applied,
                        want_fence: false,
                        want_shut_down: state.stage == Stage::Leaving,
                        offline_log_dirs: state.failed_dirs.clone(),
                        // Until then, the broker may not have read its configs.
                        cordoned_log_dirs: state.cordoned_dirs.clone().filter(|_| state.epoch <= channel.applied.0),
                        impairments: state.impairments.clone(),
                    },
                ),
                Stage::Gone => return has_response,
            };
            state.has_nobody = pending.is_none();
            if let Some(pending) = pending {
                state.slot.send(pending, ());
                (state.asked_at, state.due) = (channel.now, channel.now.plus_ms(self.interval_ms));
            }
        }
        has_response
    }

    fn handle_response(&self, state: &mut State, raw: Result<RawResponse, NoResponse>, now: Monotonic) {
        let heard = raw.and_then(|raw| match state.stage {
            Stage::Joining => {
                let response = raw.read::<BrokerRegistrationRequest<'_>>()?;
                if response.error_code == ErrorCode::NONE {
                    (state.stage, state.epoch, state.due) = (Stage::Member, response.broker_epoch, now);
                }
                Ok(response.error_code)
            }
            _ => {
                let response = raw.read::<BrokerHeartbeatRequest>()?;
                if response.error_code == ErrorCode::NONE {
                    (state.is_fenced, state.is_unreachable) = (response.is_fenced, response.is_unreachable);
                    if response.should_shut_down && state.stage == Stage::Leaving {
                        state.stage = Stage::Gone;
                    }
                }
                Ok(response.error_code)
            }
        });
        state.session.update(now);
        let was_unheard = std::mem::replace(&mut state.is_unheard, heard.is_err());
        if was_unheard && heard.is_ok() {
            tracing::info!(target: LOG_TARGET, "the controller is responding to this broker again");
        }
        let before = state.refusal;
        state.refusal = heard.ok().filter(|code| *code != ErrorCode::NONE);
        if heard == Ok(ErrorCode::NONE) {
            state.backoff.reset();
            state.heard_at = now;
            state.session.ends = state.asked_at.plus_ms(self.session_ms);
            return;
        }
        // The registration is gone, or belongs to another process now. This broker leads nothing in either case.
        let is_forgotten = matches!(heard, Ok(ErrorCode::STALE_BROKER_EPOCH | ErrorCode::BROKER_ID_NOT_REGISTERED));
        if is_forgotten && state.stage == Stage::Leaving {
            state.stage = Stage::Gone;
            return;
        }
        match heard {
            Ok(code) if is_forgotten && state.stage == Stage::Member => {
                if before != state.refusal {
                    tracing::error!(
                        target: LOG_TARGET, %code,
                        "this broker is no longer registered: it was unregistered, or another process has its \
                         node.id; restart it to register it again"
                    );
                }
            }
            // After a crash, the controller first makes sure that the old process is dead.
            Ok(ErrorCode::DUPLICATE_BROKER_REGISTRATION) => {
                if state.backoff.failures() == QUIET_REFUSALS {
                    tracing::warn!(
                        target: LOG_TARGET,
                        "another process is registered with this broker's node.id and may still be running; waiting \
                         until it stops or sends no heartbeat for broker.session.timeout.ms"
                    );
                }
            }
            // While a cluster starts, its controllers have yet to elect one of them.
            Ok(ErrorCode::NOT_CONTROLLER) if state.backoff.failures() != QUIET_REFUSALS => {}
            Ok(code) => {
                tracing::warn!(
                    target: LOG_TARGET, %code,
                    "the controller rejected this broker's registration or heartbeat"
                )
            }
            Err(error) if !was_unheard => {
                tracing::warn!(target: LOG_TARGET, %error, "the controller is not responding to this broker")
            }
            Err(_) => {}
        }
        let backoff_ms = state.backoff.next_ms();
        // Someone waits for a broker that is leaving, so do not back off.
        let delay_ms = if state.stage == Stage::Leaving { RETRY_MS } else { backoff_ms };
        state.due = now.plus_ms(delay_ms.min(self.interval_ms));
    }
}

/// The request with which this node's broker registers.
pub(crate) fn registration_request(
    config: &ServerConfig,
    cluster_id: &str,
    dirs: &LogDirs,
    incarnation_id: Uuid,
) -> BrokerRegistrationRequest<'static> {
    let listener = |listener: &Listener| broker_registration::Listener {
        name: listener.name.clone().into(),
        host: listener.host.clone().into(),
        port: listener.port,
        security_protocol: listener.protocol.code(),
    };
    let features = features::registered(config.unstable_feature_versions);
    let features = features.into_iter().map(|(name, levels)| broker_registration::Feature {
        name: name.into(),
        min_supported_version: *levels.start(),
        max_supported_version: *levels.end(),
    });
    BrokerRegistrationRequest {
        broker_id: BrokerId(config.node_id),
        cluster_id: cluster_id.to_owned().into(),
        incarnation_id,
        listeners: config.advertised_listeners.iter().map(listener).collect(),
        features: features.collect(),
        rack: config.rack.clone().map(Into::into),
        is_migrating_zk_broker: false,
        log_dirs: dirs.online().map(|dir| dir.id).collect(),
        previous_broker_epoch: -1,
    }
}
