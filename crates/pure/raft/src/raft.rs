//! The state machine of one replica: a voter of a quorum of any size, or an observer.
//!
//! ```text
//!                    ┌────────── election lost, or no vote arrived ───────────┐
//!                    ▼                                                        │
//!  start ─► Unattached ── election timeout ──► Prospective ── pre-votes of ──► Candidate ── votes of ──► Leader
//!                    │                          ▲   ▲          a majority,     │   (+ 1)     a majority     │
//!       a leader is  │                          │   │          epoch + 1       │ timeout                    │ no
//!       majority heard of     ▼                          │   └──────────────────────────┘                            │
//!       fetches, Resign, Follower ── fetch timeout ─────┘                                                           ▼
//!       Shutdown ▲                                                     Unattached ◄── timeout ──── Resigned └── any
//!       role, when it learns of a leader in its epoch or a later one   epoch + 1
//! ```
//!
//! | from | to | when | epoch |
//! |---|---|---|---|
//! | (start) | Resigned | `quorum-state` says this node led its epoch; it tells the others | same |
//! | (start) | Candidate | it says this node voted for itself, and the log has nothing of that epoch | same |
//! | (start) | Follower | it names a leader whose address the voters have | same |
//! | (start) | Unattached | otherwise; also if the log's epoch is higher | the higher of file and log |
//! | Unattached | Prospective | the election timeout is over; a voter of a quorum that never had a leader hardly waits | same |
//! | Follower | Prospective | the leader did not answer for the fetch timeout, or its machine refuses connections | same |
//! | Prospective | Candidate | a majority would vote for it, or one of them knows no pre-votes | + 1 |
//! | Prospective | Follower, Unattached | a majority cannot be reached; Follower if it knows a leader | same |
//! | Candidate | Leader | a majority voted for it | same |
//! | Candidate | Prospective | its election timeout is over | same |
//! | Leader | Resigned | [`Input::Resign`], [`Input::Shutdown`], or no majority fetched for 1.5 fetch timeouts, or it is [no longer a voter](changing) | same |
//! | Resigned | Unattached | at the election timeout; never after Shutdown | + 1 |
//! | any | Unattached | another node has a later epoch without a leader | its epoch |
//! | any but Leader | Follower | another node names a leader of this epoch or a later one | its epoch |
//!
//! A single voter passes through all of these at once, because its own vote is the majority. But before its first
//! election, it [asks whether the cluster exists](founding). An observer only follows.
//! A removed voter remains a candidate until it knows that [its removal is committed](changing). A voter with an empty
//! disk neither votes nor becomes a candidate until it has [heard from all others](recovering). One with a corrupt
//! log does not become a candidate until it has [repaired the log](repairing).
//!
//! A node that led an epoch never leads it again. After a power cut, its log may be shorter than what others, or its
//! own readers, have seen of that epoch, and an offset with an epoch must always identify the same record. So the node
//! starts as Resigned, cannot vote in that epoch, and can be elected only in a later one.
//!
//! The high watermark is the end of the records that a majority has synced, once that is beyond the start of the epoch.
//! The LeaderChange record at the start makes sure that it soon is.
//!
//! Source: Kafka `QuorumState`, `KafkaRaftClient`, `LeaderState`; KIP-595, KIP-853, KIP-996.

use std::ops::Range;

use protocol::{
    backoff::ExponentialBackoff,
    bugs,
    records::RecordBatch,
    types::{BrokerId, LeaderEpoch, Monotonic, Now, Offset, Timestamp},
};

use crate::{
    batches::{self, Place},
    control::ControlState,
    lines::Lines,
    message::{Peer, Request},
    quorum_state::ElectionState,
    role::{Follower, Leader, Nominee, Role},
    snapshot::{SnapshotId, SnapshotWriter},
    voters::{Endpoint, KRAFT_VERSIONS, ReplicaKey, Voter, VoterSet},
};

mod changing;
mod describe;
mod election;
mod error;
mod exchange;
mod following;
mod founding;
mod leading;
mod recovering;
mod repairing;
mod rewriting;
mod step;

pub use changing::{RollCall, VoterChange, VoterChangeError};
pub use error::{NotCommitted, ProposeError};
pub use repairing::Loss;
pub use rewriting::Rewrite;
pub use step::{Effect, Input};

/// The largest batch of metadata in bytes, including its header. A batch is written completely or not at all, so this
/// limits the size of a controller's decision.
///
/// Source: Kafka `KafkaRaftClient.MAX_BATCH_SIZE_BYTES`.
pub const BATCH_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The longest wait before the first election in a quorum that never had a leader. There is no leader to disturb yet.
const FIRST_ELECTION_MS: u64 = 50;

/// How long replicas wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timers {
    /// `controller.quorum.election.timeout.ms`: the wait before an election; a random time up to the same length is
    /// added.
    pub election_timeout_ms: u64,
    /// `controller.quorum.fetch.timeout.ms`: a leader that does not respond for this long is considered dead.
    pub fetch_timeout_ms: u64,
    /// `controller.quorum.election.backoff.max.ms`: after a leader resigns, the longest time that a voter waits for the
    /// voters before it.
    pub election_backoff_max_ms: u64,
    /// `controller.quorum.request.timeout.ms`.
    pub request_timeout_ms: u64,
    /// `controller.quorum.retry.backoff.ms`: the pause after a failed request.
    pub retry_backoff_ms: u64,
}

impl Default for Timers {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            election_timeout_ms: 1000,
            fetch_timeout_ms: 2000,
            election_backoff_max_ms: 1000,
            request_timeout_ms: 2000,
            retry_backoff_ms: 20,
        }
    }
}

/// What a replica knows about itself.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node, and the directory of its metadata log, as in `meta.properties`.
    pub local: ReplicaKey,
    /// Its controller listeners as others reach them; empty for an observer.
    pub endpoints: Vec<Endpoint>,
    /// The number of `controller.quorum.bootstrap.servers`. The replica asks them and the voters for the leader.
    pub bootstrap_servers: usize,
    /// Whether one of these may be another node.
    pub knows_others: bool,
    /// The time limits.
    pub timers: Timers,
    /// The random seed. It must differ between replicas, or they start elections at the same time.
    pub seed: u64,
    /// `metadata.log.max.record.bytes.between.snapshots`, Kafka's default 20 MiB.
    pub snapshot_bytes: u64,
    /// `metadata.log.max.snapshot.interval.ms`, Kafka's default one hour; 0 means never.
    pub snapshot_interval_ms: u64,
    /// Whether this replica may have forgotten votes or records: see [`start`](crate::start). The driver
    /// makes that durable before it carries out the first effect.
    pub is_recovering: bool,
    /// The records that this replica has to get back, if its log is under repair.
    pub loss: Option<Loss>,
}

/// A replica of the metadata log.
#[derive(Clone, Debug)]
pub struct Raft {
    config: Config,
    log: ControlState,
    /// Everything below this offset is synced.
    synced: Offset,
    /// The end of the last requested sync.
    sync_asked: Offset,
    election: ElectionState,
    /// The leader's addresses, if it has announced them. The voters may have them too.
    leader_endpoints: Vec<Endpoint>,
    /// The highest one seen. A new leader has none until it has committed a record of its own.
    high_watermark: Option<Offset>,
    role: Role,
    recovery: Option<recovering::Recovery>,
    repair: Option<repairing::Repair>,
    founding: Option<founding::Founding>,
    /// The content of `quorum-state`.
    persisted: Option<ElectionState>,
    lines: Lines,
    chance: u64,
    is_stopping: bool,
    /// Whether this replica could append the first records of an epoch.
    has_room: bool,
    last_snapshot_at: Monotonic,
}

impl Raft {
    /// Starts from the state on disk: see the table above. A single voter is elected at once. `log` must have processed
    /// the latest snapshot and the whole log. `election` is the content of `quorum-state`, or `None` if there is no
    /// such file.
    pub fn start(
        mut config: Config,
        mut log: ControlState,
        election: Option<ElectionState>,
        now: Now,
        effects: &mut Vec<Effect>,
    ) -> Self {
        if !config.is_recovering {
            log.on_wholly_read();
        } else if log.next_offset() == Offset::ZERO && config.loss.is_none() {
            log.on_partly_read(Some(log.voters().clone()));
        }
        let local = config.local;
        let chance = config.seed;
        let read = election.unwrap_or(ElectionState { epoch: LeaderEpoch(0), leader: None, voted: None });
        let mut raft = Self {
            log,
            synced: Offset::ZERO,
            sync_asked: Offset::ZERO,
            election: read,
            leader_endpoints: Vec::new(),
            high_watermark: None,
            role: Role::Unattached { until: now.mono },
            recovery: config.is_recovering.then(recovering::Recovery::new),
            repair: config.loss.take().map(repairing::Repair::new),
            founding: None,
            persisted: election,
            lines: Lines::default(),
            chance,
            is_stopping: false,
            has_room: true,
            last_snapshot_at: now.mono,
            config,
        };
        let (log_epoch, _) = raft.promised_end();
        if read.epoch < log_epoch {
            raft.election = ElectionState { epoch: log_epoch, leader: None, voted: None };
            raft.role = Role::Unattached { until: raft.election_timeout(now) };
        } else if read.leader == Some(local.id) {
            // The other voters may still wait for this node, but it answers none of their fetches in this epoch.
            let (until, others) = (Some(raft.election_timeout(now)), raft.successors());
            raft.role = Role::Resigned { until, unheard: others.clone(), successors: others };
        } else if read.voted_for(local) && read.epoch > log_epoch && raft.may_stand() && raft.is_whole_in(read.epoch) {
            let until = raft.election_timeout(now);
            raft.role = Role::Candidate(Nominee::new(local.id, until));
            raft.count_votes(now, effects);
        } else if let Some(leader) = read.leader
            && !raft.endpoints_of(leader).is_empty()
        {
            raft.role = raft.new_follower(now);
        } else {
            let until = if read.epoch == LeaderEpoch(0) && raft.log.next_offset() == Offset::ZERO {
                now.mono.plus_ms(raft.draw(FIRST_ELECTION_MS))
            } else {
                raft.election_timeout(now)
            };
            raft.role = Role::Unattached { until };
        }
        raft.begin_founding(now);
        let is_standing = matches!(raft.role, Role::Candidate(_) | Role::Leader(_));
        if !is_standing && raft.is_sole_voter() && !raft.is_founding() {
            raft.become_prospective(now, effects);
        }
        raft.go_on(now, effects);
        raft
    }

    /// Processes an event, and adds what to do to `effects`.
    ///
    /// # Panics
    /// If more records were synced than appended.
    pub fn step(&mut self, now: Now, input: Input, effects: &mut Vec<Effect>) {
        self.lines.expire(now.mono);
        match input {
            Input::Timeout => self.ask_before_founding(now, effects),
            Input::Synced { next } => {
                assert!(next <= self.log.next_offset(), "only what was appended can be synced");
                self.synced = self.synced.max(next);
                self.advance_high_watermark(now, effects);
            }
            Input::Resign { epoch } if self.is_leader() && epoch == self.election.epoch => self.resign(now, effects),
            Input::Resign { .. } => {}
            Input::Shutdown => {
                self.is_stopping = true;
                match &mut self.role {
                    Role::Leader(_) => self.resign(now, effects),
                    Role::Resigned { until, .. } => *until = None,
                    _ => {}
                }
            }
            Input::Snapshotted { id } => self.log.on_snapshotted(id),
            Input::Cleaned { start } => self.log.on_cleaned(start),
            Input::Asked { token, request } => self.asked(now, token, request, effects),
            Input::Answered { id, response } => {
                self.founding_answered(id, Some(response.epoch), effects);
                if let Some(peer) = self.lines.answered(id) {
                    self.answered(now, peer, response, effects);
                } else if let Some(peer) = self.end_probe(now, id) {
                    self.probed(now, peer, response, effects);
                } else if let Some(peer) = self.end_repair_request(now, id) {
                    self.repair_from(now, peer, response, effects);
                }
            }
            Input::Unanswered { id } => {
                self.end_repair_request(now, id);
                self.founding_answered(id, None, effects);
                self.end_probe(now, id);
                if let Some(peer) = self.lines.answered(id) {
                    self.lines.pause(peer, now.mono.plus_ms(self.config.timers.retry_backoff_ms));
                }
            }
            Input::Refused { id } => {
                self.end_repair_request(now, id);
                self.founding_answered(id, None, effects);
                self.end_probe(now, id);
                if let Some(peer) = self.lines.answered(id) {
                    self.lines.pause(peer, now.mono.plus_ms(self.config.timers.retry_backoff_ms));
                    self.refused(now, peer);
                }
            }
        }
        self.go_on(now, effects);
    }

    /// Sets whether the disk has room for the first records of an epoch. Without room, this replica becomes a candidate
    /// only if it is the only voter, and a leader refuses new addresses of voters.
    pub fn note_room(&mut self, has_room: bool) {
        self.has_room = has_room;
    }

    /// Does what the time and the role require, such as starting an election or sending requests.
    fn go_on(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.end_founding(now);
        if self.is_founding() {
            return;
        }
        self.continue_repair(now, effects);
        self.end_recovery(effects);
        self.probe(now, effects);
        // Some roles end at once, for example all those of a single voter. Each iteration is one row of the table.
        loop {
            let is_over = match &self.role {
                Role::Unattached { until } => self.may_stand() && *until <= now.mono,
                Role::Prospective(nominee) => nominee.until <= now.mono,
                Role::Candidate(nominee) => !self.is_stopping && nominee.until <= now.mono,
                Role::Follower(follower) => self.may_stand() && follower.until <= now.mono,
                Role::Leader(leader) => {
                    !self.is_sole_voter() && leader.quorum_until <= now.mono || self.has_removed_itself()
                }
                Role::Resigned { until, .. } => until.is_some_and(|until| until <= now.mono),
            };
            if !is_over {
                break;
            }
            match &self.role {
                Role::Unattached { .. } | Role::Candidate(_) | Role::Follower(_) => {
                    self.become_prospective(now, effects);
                }
                Role::Prospective(_) => self.give_up_pre_votes(now, effects),
                Role::Leader(_) => self.resign(now, effects),
                Role::Resigned { .. } => match self.next_epoch() {
                    Some(epoch) => self.become_unattached(now, epoch, effects),
                    None => self.give_up_for_good(),
                },
            }
        }
        match &self.role {
            Role::Unattached { .. } => self.look_for_leader(now, effects),
            Role::Prospective(_) | Role::Candidate(_) => self.ask_for_votes(now, effects),
            Role::Follower(_) => self.fetch(now, effects),
            Role::Leader(_) => self.lead(now, effects),
            Role::Resigned { .. } => self.tell_resignation(now, effects),
        }
    }

    /// When to send [`Input::Timeout`] if nothing happens before.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Monotonic> {
        if let Some(founding) = &self.founding {
            return founding.timeout();
        }
        let role = match &self.role {
            Role::Unattached { until } => self.may_stand().then_some(*until),
            Role::Prospective(nominee) => Some(nominee.until),
            Role::Candidate(nominee) => (!self.is_stopping).then_some(nominee.until),
            Role::Follower(follower) => {
                let stands_at = (self.may_stand() || bugs::on("observer-never-rests")).then_some(follower.until);
                stands_at.into_iter().chain(follower.rests_until).min()
            }
            Role::Leader(leader) if self.is_sole_voter() => leader.parked.iter().map(|parked| parked.until).min(),
            Role::Leader(leader) => {
                let parked = leader.parked.iter().map(|parked| parked.until).min();
                Some(leader.quorum_until.min(leader.announce_at)).into_iter().chain(parked).min()
            }
            Role::Resigned { until, .. } => *until,
        };
        let repair = self.repair.as_ref().and_then(repairing::Repair::timeout);
        [role, self.lines.due(), self.probe_timeout(), repair].into_iter().flatten().min()
    }

    /// Appends metadata records as one batch, so that either all of them take effect or none. Each must be framed like
    /// the result of `protocol::stored::metadata_value`. Returns their offsets. They are committed when an
    /// [`Effect::Committed`] says so.
    ///
    /// # Errors
    /// Nothing was appended.
    ///
    /// # Panics
    /// If there are no records.
    pub fn propose(
        &mut self,
        now: Now,
        epoch: LeaderEpoch,
        records: &[Vec<u8>],
        effects: &mut Vec<Effect>,
    ) -> Result<Range<Offset>, ProposeError> {
        assert!(!records.is_empty(), "a proposal has records");
        if epoch != self.election.epoch || !self.is_leader() {
            return Err(ProposeError::NotLeader { epoch: self.election.epoch });
        }
        let bytes = batches::data_batch(self.place(now.wall), records);
        if bytes.len() > BATCH_BYTES_MAX {
            return Err(ProposeError::TooLarge { bytes: bytes.len() });
        }
        let offsets = self.append(bytes, effects);
        self.answer_parked(now, effects);
        Ok(offsets)
    }

    /// Starts a snapshot of the log below `end`, which must be committed and the end of a batch.
    /// `last_contained_log_timestamp` is the timestamp of the batch that ends there.
    ///
    /// # Errors
    /// [`NotCommitted`] if `end` is above the high watermark, or if this node has not led long enough to know it.
    pub fn snapshot(
        &self,
        end: Offset,
        last_contained_log_timestamp: Timestamp,
        now: Now,
    ) -> Result<SnapshotWriter, NotCommitted> {
        let is_committed = self.high_watermark() >= Some(end);
        let Some(epoch) = self.log.epoch_before(end).filter(|_| is_committed) else { return Err(NotCommitted) };
        let id = SnapshotId { end_offset: end, epoch };
        let (kraft_version, voters) = self.log.before(end);
        Ok(SnapshotWriter::new(id, last_contained_log_timestamp, kraft_version, voters, now.wall))
    }

    /// The epoch of the record before `end`; `None` if there is none, or if it is no longer known.
    #[must_use]
    pub fn epoch_before(&self, end: Offset) -> Option<LeaderEpoch> {
        self.log.epoch_before(end)
    }

    /// This replica.
    #[must_use]
    pub fn local(&self) -> ReplicaKey {
        self.config.local
    }

    /// The current epoch.
    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        self.election.epoch
    }

    /// The leader of the current epoch, if known.
    #[must_use]
    pub fn leader(&self) -> Option<BrokerId> {
        self.election.leader
    }

    /// Whether this node leads. The controller may have to wait before it starts: see [`Effect::BecameLeader`].
    #[must_use]
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Whether this node follows a leader that has responded within the fetch timeout.
    #[must_use]
    pub fn is_following(&self) -> bool {
        matches!(&self.role, Role::Follower(follower) if follower.has_fetched)
    }

    /// The voter that has this node's vote in this epoch.
    #[must_use]
    pub fn vote(&self) -> Option<BrokerId> {
        self.election.voted.map(|voted| voted.id)
    }

    /// What this node does in the quorum, in the words of Kafka's metrics.
    #[must_use]
    pub fn state(&self) -> &'static str {
        match &self.role {
            Role::Leader(_) => "leader",
            Role::Resigned { .. } => "resigned",
            _ if !self.is_voter() => "observer",
            Role::Unattached { .. } if self.vote().is_some() => "unattached-voted",
            Role::Unattached { .. } => "unattached",
            Role::Prospective(_) if self.vote().is_some() => "prospective-voted",
            Role::Prospective(_) => "prospective",
            Role::Candidate(_) => "candidate",
            Role::Follower(_) => "follower",
        }
    }

    /// Whether this node has resigned, and some voters do not know that yet.
    #[must_use]
    pub fn is_taking_leave(&self) -> bool {
        matches!(&self.role, Role::Resigned { unheard, .. } if !unheard.is_empty())
    }

    /// The end of the log, and the offset of the next record.
    #[must_use]
    pub fn log_end(&self) -> Offset {
        self.log.next_offset()
    }

    /// The offset after the last committed record, as far as this replica knows. A leader returns `None` until it has
    /// committed a record of its epoch.
    #[must_use]
    pub fn high_watermark(&self) -> Option<Offset> {
        match &self.role {
            Role::Leader(leader) => leader.high_watermark,
            Role::Resigned { .. } => None,
            _ => self.high_watermark,
        }
    }

    /// The high watermark, once it covers everything that was committed when this replica began to follow its leader,
    /// or to lead.
    #[must_use]
    pub fn caught_up_high_watermark(&self) -> Option<Offset> {
        match &self.role {
            Role::Leader(leader) => leader.high_watermark,
            Role::Follower(follower) if follower.has_caught_up => self.high_watermark,
            _ => None,
        }
    }

    /// The voters, from the log or the configuration.
    #[must_use]
    pub fn voters(&self) -> &VoterSet {
        self.log.voters()
    }

    /// The finalized level of `kraft.version`.
    #[must_use]
    pub fn kraft_version(&self) -> i16 {
        self.log.kraft_version()
    }

    /// The addresses of a replica's controller listeners; empty if unknown.
    #[must_use]
    pub fn endpoints_of(&self, id: BrokerId) -> &[Endpoint] {
        match self.voters().get(id) {
            _ if self.election.leader == Some(id) && !self.leader_endpoints.is_empty() => &self.leader_endpoints,
            Some(voter) => &voter.endpoints,
            None => &[],
        }
    }

    fn is_voter(&self) -> bool {
        self.voters().is_voter(self.config.local)
    }

    /// This replica, as the voters' record should describe it.
    fn description(&self) -> Voter {
        let Config { local, endpoints, .. } = &self.config;
        Voter { key: *local, endpoints: endpoints.clone(), kraft_versions: KRAFT_VERSIONS }
    }

    /// Whether this replica is the only voter. A log under repair may lack the records that added the others.
    #[must_use]
    pub fn is_sole_voter(&self) -> bool {
        self.repair.is_none() && self.voters().is_only_voter(self.config.local)
    }

    fn may_stand(&self) -> bool {
        !self.is_stopping && (self.is_voter() || self.may_still_be_voter())
    }

    /// Whether this replica could lead `epoch`. If not, it still asks for pre-votes: they tell voters that are
    /// recovering how long its log is.
    fn may_lead(&self, epoch: LeaderEpoch) -> bool {
        (self.has_room || self.is_sole_voter()) && self.is_whole_in(epoch)
    }

    /// A number below `bound`, which must not be 0, from this replica's random sequence.
    fn draw(&mut self, bound: u64) -> u64 {
        // SplitMix64 is good enough, because the replicas only have to differ.
        self.chance = self.chance.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.chance ^ (self.chance >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        if bugs::on("elections-in-step") { 0 } else { (mixed ^ (mixed >> 31)) % bound }
    }

    fn election_timeout(&mut self, now: Now) -> Monotonic {
        let mut timeout = self.config.timers.election_timeout_ms.max(1);
        if self.log.next_offset() == Offset::ZERO {
            // The first election may end in a split vote. Each retry waits twice as long, up to the normal timeout.
            let failures = self.election.epoch.0.clamp(0, 10).unsigned_abs();
            timeout = ExponentialBackoff::new(FIRST_ELECTION_MS, timeout).delay_ms(failures);
        }
        // A single voter competes with no other candidate.
        let more = if self.is_sole_voter() { 0 } else { self.draw(timeout) };
        now.mono.plus_ms(timeout + more)
    }

    fn new_follower(&self, now: Now) -> Role {
        let until = now.mono.plus_ms(self.config.timers.fetch_timeout_ms.max(1));
        Role::Follower(Follower {
            until,
            rests_until: None,
            has_fetched: false,
            has_resigned: false,
            is_refused: false,
            has_caught_up: false,
            describe_at: now.mono,
            is_described: false,
            snapshot: None,
        })
    }

    /// Ends the current role, drops its pending requests, and takes another one.
    fn take(&mut self, role: Role, effects: &mut Vec<Effect>) {
        let old = std::mem::replace(&mut self.role, role);
        self.lines.reset();
        if let Role::Leader(leader) = old {
            effects.push(Effect::Resigned { epoch: self.election.epoch });
            self.refuse_parked(leader.parked, effects);
        }
    }

    /// Call this if there is no known leader for `epoch`.
    fn become_unattached(&mut self, now: Now, epoch: LeaderEpoch, effects: &mut Vec<Effect>) {
        // A voter that was waiting for an election keeps its deadline. Otherwise others could delay it forever.
        let until = match &self.role {
            Role::Unattached { until } => *until,
            Role::Candidate(nominee) => nominee.until,
            Role::Prospective(nominee) if !nominee.has_lost(self.voters()) => nominee.until,
            Role::Resigned { until: Some(until), .. } => *until,
            _ => self.election_timeout(now),
        };
        self.take(Role::Unattached { until }, effects);
        if epoch > self.election.epoch {
            self.election = ElectionState { epoch, leader: None, voted: None };
            self.leader_endpoints.clear();
        }
        self.persist(effects);
    }

    /// Follows `leader` in `epoch`, which is the current epoch or a later one.
    fn become_follower(
        &mut self,
        now: Now,
        epoch: LeaderEpoch,
        leader: BrokerId,
        endpoints: Vec<Endpoint>,
        effects: &mut Vec<Effect>,
    ) {
        let role = self.new_follower(now);
        self.take(role, effects);
        let voted = self.election.voted.filter(|_| epoch == self.election.epoch);
        self.election = ElectionState { epoch, leader: Some(leader), voted };
        self.leader_endpoints = endpoints;
        self.persist(effects);
    }

    fn become_prospective(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let until = self.election_timeout(now);
        self.take(Role::Prospective(Nominee::new(self.config.local.id, until)), effects);
        self.count_votes(now, effects);
    }

    fn become_candidate(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Some(epoch) = self.next_epoch() else { return self.give_up_for_good() };
        if !self.may_lead(epoch) {
            return;
        }
        let until = self.election_timeout(now);
        self.take(Role::Candidate(Nominee::new(self.config.local.id, until)), effects);
        self.election = ElectionState { epoch, leader: None, voted: Some(self.config.local) };
        self.leader_endpoints.clear();
        self.persist(effects);
        self.end_recovery(effects);
        self.count_votes(now, effects);
    }

    fn become_leader(&mut self, now: Now, granting: Vec<BrokerId>, effects: &mut Vec<Effect>) {
        assert!(matches!(self.role, Role::Candidate(_)), "only a candidate is elected");
        assert!(self.election.epoch > self.log.last_epoch(), "an epoch has one leader, once");
        let leader = Leader {
            epoch_start: self.log.next_offset(),
            high_watermark: None,
            progress: Default::default(),
            heard: Default::default(),
            quorum_until: now.mono.plus_ms(self.quorum_timeout_ms()),
            announce_at: now.mono,
            parked: Vec::new(),
            described: Default::default(),
        };
        self.take(Role::Leader(leader), effects);
        self.election = ElectionState { leader: Some(self.config.local.id), voted: None, ..self.election };
        self.leader_endpoints.clone_from(&self.config.endpoints);
        self.persist(effects);
        let bytes = batches::control_batch(self.place(now.wall), &self.start_of_epoch(granting));
        self.append(bytes, effects);
    }

    fn resign(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let successors = self.successors();
        let until = if self.is_stopping { None } else { Some(self.election_timeout(now)) };
        self.take(Role::Resigned { until, unheard: successors.clone(), successors }, effects);
    }

    /// After 2^31 elections there is no higher epoch: the last possible leader has resigned.
    fn give_up_for_good(&mut self) {
        self.role = Role::Resigned { until: None, unheard: Vec::new(), successors: Vec::new() };
    }

    fn next_epoch(&self) -> Option<LeaderEpoch> {
        self.election.epoch.0.checked_add(1).map(LeaderEpoch)
    }

    fn persist(&mut self, effects: &mut Vec<Effect>) {
        if self.persisted != Some(self.election) {
            self.persisted = Some(self.election);
            let text = self.election.to_text(self.log.kraft_version(), self.log.voters());
            effects.push(Effect::PersistQuorumState(text));
        }
    }

    fn place(&self, timestamp: Timestamp) -> Place {
        Place { base_offset: self.log.next_offset(), epoch: self.election.epoch, timestamp }
    }

    fn append(&mut self, bytes: Vec<u8>, effects: &mut Vec<Effect>) -> Range<Offset> {
        let batch = RecordBatch::new(&bytes).expect("a batch built here is one");
        self.log.follow(&batch).expect("what is written here can be read here");
        let offsets = batch.base_offset..batch.next_offset();
        effects.push(Effect::Append { offsets: offsets.clone(), bytes });
        self.ask_for_sync(effects);
        offsets
    }

    fn ask_for_sync(&mut self, effects: &mut Vec<Effect>) {
        let next = self.log.next_offset();
        if self.sync_asked < next {
            self.sync_asked = next;
            effects.push(Effect::Sync { next });
        }
    }

    /// Sends a request, unless there is a pending one to that peer, or the last one has just failed.
    fn send(&mut self, now: Now, to: Peer, request: Request, effects: &mut Vec<Effect>) -> bool {
        let until = now.mono.plus_ms(self.config.timers.request_timeout_ms);
        let Some(id) = self.lines.take(to, until) else { return false };
        effects.push(Effect::Send { id, to, request });
        true
    }
}

#[cfg(test)]
mod tests;
