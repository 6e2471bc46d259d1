//! Carries out what raft decides, and passes it the messages of other replicas.
//!
//! Raft takes one input after the other. Only appends of the controller come in between: they just add to the log of an
//! epoch that this node leads already. Each effect holds the lock of the log, except while `quorum-state` or a snapshot
//! is written. Until that is done, no later effect leaves this node.
//!
//! Source: Kafka `KafkaRaftClient.poll`, `KafkaNetworkChannel`.

use std::{collections::VecDeque, io::IoSlice, task::Poll};

use protocol::{
    ErrorCode,
    sorted::SortedMap,
    types::{Monotonic, Now, Offset},
};
use raft::{
    Effect, Input, Snapshot, SnapshotId,
    message::{Answer, Peer, Request, RequestId, Response, Token},
};
use server_common::{Destination, NoResponse, PendingResponse, PendingResult, promise};
use storage::{
    DiskError,
    disk::{FileRange, Open, salvage_file, wait_in_shortage},
};

use super::{
    AppendFailed, LoadError, Quorum, QuorumEvent, Replica, comparison::Comparison, contacts::Contact,
    load::SNAPSHOT_BYTES_MAX, messages::refused, reads::ReadFailure, sync_mark::SyncMarkFile,
};

const LOG_TARGET: &str = "milena_broker::quorum::exchange";

/// The maximum size of the log or snapshot data in one response: Kafka's defaults of
/// `controller.quorum.fetch.max.bytes` and `controller.quorum.fetch.snapshot.max.bytes`.
const RESPONSE_BYTES: u32 = 1 << 20;

/// A response to another replica.
#[derive(Debug)]
pub struct RaftResponse {
    /// The response. [`Answer::Records`] has bytes only if they are not in the log.
    pub response: Response,
    /// Where the records are, if there are any. A file range costs no memory for each replica that waits for it.
    pub records: Option<FileRange>,
}

/// A request to another replica.
#[derive(Debug)]
struct InFlightRequest {
    id: RequestId,
    request: Request,
    response: PendingResponse,
    /// Whether it went to the address in `controller.quorum.voters`.
    is_fallback: bool,
    comparison: Option<Comparison>,
}

/// The requests of this replica to others. Lock this to give raft an input.
#[derive(Debug, Default)]
pub(super) struct Exchange {
    asked: Vec<InFlightRequest>,
    /// Whether the leader has been asked for this node's last batch since the last request without a response.
    is_compared: bool,
    /// Whether the log has said that another quorum has this cluster id.
    has_met_other_quorum: bool,
    last_token: u64,
    /// When another replica last responded, whatever it said.
    heard_at: Monotonic,
    /// The result of the last request to each node.
    contacts: SortedMap<Destination, Contact>,
    /// Whether some space is kept for votes.
    pub(super) has_spare: bool,
    pub(super) sync_mark: SyncMarkFile,
    /// What `quorum-state` should contain.
    pub(super) election: Option<Vec<u8>>,
}

impl Quorum {
    /// Takes a request of another replica. Returns the pending response.
    pub fn ask(&self, request: Request, now: Now) -> PendingResult<RaftResponse> {
        let mut exchange = self.exchange.lock();
        exchange.last_token += 1;
        let token = Token(exchange.last_token);
        let (promise, pending) = promise();
        {
            let replica = &mut *self.replica.lock();
            replica.asking.insert(token, promise);
            let local = replica.raft.local();
            if let Request::BeginQuorumEpoch { leader, voter, .. } = &request
                && replica.raft.is_sole_voter()
                && voter.directory_id.is_some_and(|id| Some(id) != local.directory_id)
                && !std::mem::replace(&mut exchange.has_met_other_quorum, true)
            {
                tracing::error!(
                    target: LOG_TARGET,
                    other_leader = leader.0,
                    "this node is the only voter, but another quorum has the same cluster ID and lists a previous disk \
                     of this node as a voter. If this node was formatted with --standalone again, it is serving a \
                     second cluster: stop it, and see docs/guides/data-recovery.md#lost-controller-disks"
                );
            }
            if matches!(request, Request::UpdateVoter { .. }) {
                // A leader writes the update into its log. Its other decisions check for room when they are appended.
                let has_room = replica.has_room(now);
                replica.raft.note_room(has_room);
            }
        }
        self.step(&mut exchange, Input::Asked { token, request }, now);
        pending
    }

    /// When another replica last responded, whatever it said.
    pub fn heard_at(&self) -> Monotonic {
        self.exchange.lock().heard_at
    }

    /// The result of the last request to each controller.
    #[must_use]
    pub fn contacts(&self) -> SortedMap<Destination, Contact> {
        self.exchange.lock().contacts.clone()
    }

    /// Takes the responses that have arrived, and gives up requests that get none.
    pub(super) fn poll_responses(&self, exchange: &mut Exchange, now: Now) {
        let waker = self.waker();
        let mut at = 0;
        while let Some(asked) = exchange.asked.get_mut(at) {
            let Poll::Ready(result) = asked.response.poll(now.mono, &waker) else {
                at += 1;
                continue;
            };
            let InFlightRequest { id, request, response, is_fallback, comparison } = exchange.asked.swap_remove(at);
            let destination = response.destination();
            drop(response);
            // Begin again: there may be new requests, and another one is at this place now.
            at = 0;
            let result = result.and_then(|raw| self.here.read(&request, &raw));
            let contact = match &result {
                Ok(response) => Contact::of(response, &self.here),
                Err(why) => Contact::Silent(*why),
            };
            if let (Contact::Silent(_) | Contact::Refuses(_), Destination::Quorum(voter)) = (contact, destination) {
                self.fallback.note_missed(voter, is_fallback);
            }
            exchange.contacts.insert(destination, contact);
            exchange.is_compared &= result.is_ok();
            if let (Some(comparison), Ok(response)) = (comparison, &result) {
                match comparison.judge(response) {
                    Ok(true) => {
                        exchange.is_compared = true;
                        self.send(exchange, id, destination, comparison.deferred, now);
                        continue;
                    }
                    Ok(false) => {}
                    Err(error) => return self.failed(error),
                }
            }
            let input = match result {
                Ok(response) => Input::Answered { id, response: self.with_room(response, now) },
                Err(NoResponse::Unsupported) => {
                    Input::Answered { id, response: refused(ErrorCode::UNSUPPORTED_VERSION) }
                }
                Err(NoResponse::Refused) => Input::Refused { id },
                Err(error) => {
                    tracing::debug!(target: LOG_TARGET, %error, ?request, "another metadata replica is not responding");
                    Input::Unanswered { id }
                }
            };
            if matches!(input, Input::Answered { .. }) {
                exchange.heard_at = now.mono;
            }
            self.step(exchange, input, now);
        }
    }

    fn send(&self, exchange: &mut Exchange, id: RequestId, to: Destination, request: Request, now: Now) {
        let comparison = (!exchange.is_compared).then(|| self.comparison(&request)).flatten();
        let (request, comparison) = comparison.map_or((request, None), |(again, comparison)| (again, Some(comparison)));
        let response = self.here.ask(&self.outbox, to, &request, now.mono.plus_ms(self.request_timeout_ms));
        let is_fallback = matches!(to, Destination::Quorum(voter) if self.fallback.is_in_use(voter));
        exchange.asked.push(InFlightRequest { id, request, response, is_fallback, comparison });
    }

    /// Gives raft an input, and carries out the effects.
    pub(super) fn step(&self, exchange: &mut Exchange, input: Input, now: Now) {
        let mut effects = Vec::new();
        {
            let replica = &mut *self.replica.lock();
            replica.look_for_room(now);
            replica.raft.step(now, input, &mut effects);
        }
        self.follow_effects(exchange, effects, now);
    }

    /// Carries out effects of raft, in order.
    pub(super) fn follow_effects(&self, exchange: &mut Exchange, effects: Vec<Effect>, now: Now) {
        if effects.is_empty() {
            return;
        }
        let _waiting = wait_in_shortage();
        let mut effects = VecDeque::from(effects);
        while let Some(effect) = effects.pop_front() {
            let done = match effect {
                Effect::PersistQuorumState(text) => {
                    let text = raft::quorum_state::with_checksum(&text);
                    let persisted = self.persist(exchange, &text);
                    exchange.election = Some(text.into_bytes());
                    persisted.map_err(|error| AppendFailed::broken(&error))
                }
                Effect::Send { id, to, request } => {
                    let destination = match to {
                        Peer::Replica(id) => Destination::Quorum(id),
                        Peer::Bootstrap(at) => Destination::Bootstrap(at),
                    };
                    self.send(exchange, id, destination, request, now);
                    Ok(())
                }
                Effect::SnapshotPart { id, position, bytes } => {
                    let written = self.with_reserve(|| self.write_part(id, position, &bytes));
                    written.map_err(|error| AppendFailed::broken(&error))
                }
                Effect::SnapshotComplete { id } => self.install(exchange, id, now).map(|more| effects.extend(more)),
                Effect::WhollyRead => {
                    self.mark_wholly_read();
                    Ok(())
                }
                Effect::Recovered => {
                    self.mark_recovered();
                    Ok(())
                }
                Effect::Repaired => {
                    self.mark_repaired();
                    Ok(())
                }
                Effect::Truncate { to } => self.truncate(exchange, to),
                Effect::ClusterExists => {
                    self.mark_refused();
                    Err(AppendFailed::Broken(LoadError::ClusterExists.to_string()))
                }
                effect => self.carry_out(&mut self.replica.lock(), effect, now),
            };
            if let Err(error) = done {
                return self.failed(error);
            }
        }
        self.time_election(now);
        self.wake();
    }

    fn truncate(&self, exchange: &mut Exchange, to: Offset) -> Result<(), AppendFailed> {
        protocol::mark!("quorum.truncates");
        tracing::warn!(target: LOG_TARGET, %to, "truncating uncommitted records from the metadata log");
        // First, or a start would take the truncation for a loss.
        let marked = self.replica.lock().marked;
        self.mark_synced(exchange, marked.min(to))?;
        self.replica.lock().log.truncate_to(to).map_err(|error| AppendFailed::broken(&error))
    }

    fn time_election(&self, now: Now) {
        let replica = &mut *self.replica.lock();
        match replica.raft.state() {
            "prospective" | "prospective-voted" | "candidate" => _ = replica.electing_since.get_or_insert(now.mono),
            "leader" | "follower" if let Some(since) = replica.electing_since.take() => {
                self.election_times.record(now.mono.since(since));
            }
            _ => {}
        }
    }

    /// Runs `act`, which must not fail because the disk is full. Releases the reserve if necessary.
    pub(super) fn with_reserve<T>(&self, act: impl Fn() -> Result<T, DiskError>) -> Result<T, DiskError> {
        match act() {
            Err(error) if error.is_full() => {
                self.replica.lock().log.release_reserve();
                act()
            }
            done => done,
        }
    }

    /// Carries out an effect that concerns only the log. Syncs are left to [`Quorum::begin_commit`].
    pub(super) fn carry_out(&self, replica: &mut Replica, effect: Effect, now: Now) -> Result<(), AppendFailed> {
        match effect {
            Effect::Append { offsets, bytes } => {
                let appended =
                    replica.log.append_as_follower(&bytes, now.wall).map_err(|error| AppendFailed::broken(&error))?;
                assert_eq!(appended, offsets, "the log gives the offsets that the quorum gave");
            }
            Effect::Sync { .. } => {}
            Effect::Committed { high_watermark } => {
                replica.high_watermark = high_watermark;
                self.mark_committed(replica);
                replica.commits.committed(high_watermark, now.mono);
                replica.events.push(QuorumEvent::Committed(high_watermark));
                replica.end_change(high_watermark);
            }
            Effect::BecameLeader { epoch } => replica.events.push(QuorumEvent::Leads(epoch)),
            Effect::Resigned { epoch } => {
                replica.events.push(QuorumEvent::Resigned(epoch));
                replica.commits.give_up();
                replica.give_up_change();
            }
            Effect::SnapshotNeeded => replica.snapshot_wanted = true,
            Effect::Reply { token, response } => {
                if let Some(promise) = replica.asking.remove(&token) {
                    promise.complete(self.fill(replica, response));
                }
            }
            Effect::Halt { reason } => return Err(AppendFailed::Broken(reason)),
            Effect::PersistQuorumState(_)
            | Effect::WhollyRead
            | Effect::Recovered
            | Effect::Repaired
            | Effect::Truncate { .. }
            | Effect::ClusterExists
            | Effect::Send { .. }
            | Effect::SnapshotPart { .. }
            | Effect::SnapshotComplete { .. } => unreachable!("an append has no such effect"),
        }
        Ok(())
    }

    /// Adds the data to a response: records, or a part of a snapshot.
    fn fill(&self, replica: &mut Replica, mut response: Response) -> RaftResponse {
        let filled = match &mut response.answer {
            Answer::Records { bytes, .. } if !bytes.is_empty() => Ok(None),
            Answer::Records { from, .. } => {
                let offsets = *from..replica.log.end();
                self.read_log(replica, offsets, RESPONSE_BYTES).map(|found| found.map(|found| found.range))
            }
            Answer::Part { id, position, size, bytes } => self
                .read_snapshot_part(*id, *position, RESPONSE_BYTES)
                .map(|(whole, read)| (*size, *bytes) = (whole, read))
                .map(|()| None)
                .inspect_err(|failure| self.note_failure(replica, failure)),
            Answer::Heard
            | Answer::Vote { .. }
            | Answer::Diverging { .. }
            | Answer::Snapshot(_)
            | Answer::NoRoom { .. } => Ok(None),
        };
        match filled {
            Ok(records) => RaftResponse { response, records },
            Err(error) => {
                // Corruption is logged once, not for every request until it is repaired.
                if !matches!(error, ReadFailure::Corrupt(_)) {
                    tracing::warn!(
                        target: LOG_TARGET, %error,
                        "cannot read the metadata that another replica requested"
                    );
                }
                let error = match response.answer {
                    Answer::Part { .. } => ErrorCode::SNAPSHOT_NOT_FOUND,
                    _ => ErrorCode::KAFKA_STORAGE_ERROR,
                };
                RaftResponse { response: Response { error, answer: Answer::Heard, ..response }, records: None }
            }
        }
    }

    fn write_part(&self, id: SnapshotId, position: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let open = if position == 0 { Open::Empty } else { Open::Existing };
        let file = self.disk.open(&self.dir.join(id.part_name()), open)?;
        file.write_at(position, &mut [IoSlice::new(bytes)])
    }

    /// Begins the log again after a complete snapshot from the leader. Returns the effects that follow.
    fn install(&self, exchange: &mut Exchange, id: SnapshotId, now: Now) -> Result<Vec<Effect>, AppendFailed> {
        let (part, path) = (self.dir.join(id.part_name()), self.dir.join(id.file_name()));
        let written = self.disk.open(&part, Open::Existing).and_then(|file| file.sync());
        let bytes = written.and_then(|()| salvage_file(&*self.disk, &part, SNAPSHOT_BYTES_MAX));
        let bytes = bytes.map_err(|error| AppendFailed::broken(&error))?;
        // Check it before it gets its final name: with a damaged snapshot, this node could never start again.
        let snapshot = match Snapshot::read(&bytes) {
            Ok(snapshot) => snapshot,
            Err(error) => {
                tracing::error!(
                    target: LOG_TARGET, file = %part.display(), %error,
                    "received a corrupt metadata snapshot; fetching it again"
                );
                self.replica.lock().raft.discard_download(now);
                return Ok(Vec::new());
            }
        };
        self.replica.lock().raft.check_origin(&snapshot).map_err(AppendFailed::Broken)?;
        self.compare_snapshot(&snapshot)?;
        // The log that the snapshot replaces may end with uncommitted records of a later epoch.
        let (mut mark, is_repairing) = {
            let replica = self.replica.lock();
            (replica.raft.sync_mark(replica.marked), replica.raft.repair_until().is_some())
        };
        if !is_repairing {
            mark.end = mark.end.min((id.epoch, id.end_offset));
            self.write_sync_mark(exchange, mark)?;
        }
        let named = self.with_reserve(|| self.disk.rename(&part, &path)).and_then(|()| self.disk.sync_dir(&self.dir));
        named.map_err(|error| AppendFailed::broken(&error))?;
        let mut replica = self.replica.lock();
        replica.log.truncate_fully(id.end_offset, now.wall).map_err(|error| AppendFailed::broken(&error))?;
        let mut effects = Vec::new();
        let installed = replica.raft.install(now, id, &snapshot, &mut effects);
        installed.map_err(|error| AppendFailed::broken(&error))?;
        drop(replica);
        self.mark_synced(exchange, id.end_offset)?;
        protocol::mark!("quorum.installs-snapshot");
        tracing::info!(
            target: LOG_TARGET, file = %path.display(),
            "replacing the local metadata with the leader's snapshot"
        );
        Ok(effects)
    }
}
