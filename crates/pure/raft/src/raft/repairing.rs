//! A replica that has lost synced records, and knows where its log ended, gets them back.
//!
//! Until then it takes part in elections with the log that it had: it rejects candidates with less, and reports that
//! end to recovering voters. It cannot lead. So no leader is elected without a record that this replica helped commit.
//!
//! With a leader, it fetches like any follower. Without one, it asks the other voters for the batches that continue its
//! log, and takes those after the corrupt ones from its own [`Salvage`]. Whoever supplies a batch, the log remains a
//! prefix of some leader's log, because an offset and an epoch identify all records before them. So a quorum in which
//! every voter is corrupt elects a leader as soon as one of them has put a long enough log together.
//!
//! The request is a Fetch from [`ReplicaKey::REPAIRING`]. Apache Kafka and earlier releases serve it only as leaders.

use protocol::{
    ErrorCode,
    records::next_batch,
    types::{LeaderEpoch, Monotonic, Now, Offset},
};

use super::{Effect, Raft};
use crate::{
    control::{Continuation, LogEnd},
    lines::Lines,
    message::{Answer, Fetch, Peer, Request, RequestId, Response},
    role::Role,
    salvage::{Salvage, intact_len},
    start::SyncMark,
    voters::ReplicaKey,
};

/// The pause before a voter that had nothing to offer is asked again.
const BACKOFF_MS: u64 = 250;

/// How much of the salvage is sent at a time.
const RESPONSE_BYTES: usize = 1 << 20;

/// How much of the salvage is appended for each sync. [`Raft::note_room`] vouches for little more.
const APPEND_BYTES: usize = 8 << 10;

/// What a replica knows about the records that it has lost.
#[derive(Clone, Debug)]
pub struct Loss {
    /// Where the log ended.
    pub until: LogEnd,
    /// How far it was known to be committed.
    pub committed: Option<LogEnd>,
    pub salvage: Salvage,
}

#[derive(Clone, Debug)]
pub(super) struct Repair {
    loss: Loss,
    requests: Lines,
    /// The end of the log that the pending requests continue.
    requested_at: Option<LogEnd>,
}

impl Repair {
    pub(super) fn new(loss: Loss) -> Self {
        Self { loss, requests: Lines::for_repair(), requested_at: None }
    }

    pub(super) fn timeout(&self) -> Option<Monotonic> {
        self.requests.due()
    }
}

impl Raft {
    /// Where the log ended before it lost records; `None` unless it is under repair.
    #[must_use]
    pub fn repair_until(&self) -> Option<LogEnd> {
        self.repair.as_ref().map(|repair| repair.loss.until)
    }

    /// The mark for a log that is synced up to `offset`. The driver makes it durable before it sends
    /// [`Input::Synced`](super::Input::Synced), and before it truncates the log.
    #[must_use]
    pub fn sync_mark(&self, offset: Offset) -> SyncMark {
        let end = self.or_former_end(self.log.end_at(offset));
        SyncMark { end, has_other_voters: !self.is_sole_voter(), is_closed: false }
    }

    /// The end of the log that counts in elections.
    pub(super) fn promised_end(&self) -> LogEnd {
        self.or_former_end(self.log.end())
    }

    fn or_former_end(&self, end: LogEnd) -> LogEnd {
        self.repair_until().map_or(end, |until| until.max(end))
    }

    /// Whether this replica is ready for more batches, and has no leader to fetch them from.
    fn needs_peers(&self, now: Now) -> bool {
        let is_led = matches!(&self.role, Role::Follower(follower)
            if follower.snapshot.is_some() || follower.has_fetched && now.mono < follower.until);
        let is_ready = !self.is_stopping && self.synced >= self.log.next_offset();
        is_ready && !is_led && !self.config.endpoints.is_empty()
    }

    /// Ends the repair if it is complete, or else looks for the next batches.
    pub(super) fn continue_repair(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Some(repair) = &self.repair else { return };
        if self.log.end_at(self.synced) >= repair.loss.until {
            self.repair = None;
            return effects.push(Effect::Repaired);
        }
        if self.needs_peers(now) {
            self.append_repaired(repair.loss.salvage.continuing(self.log.end(), APPEND_BYTES), effects);
        }
        let wanted = self.needs_peers(now).then(|| self.log.end());
        let servers = (0..self.config.bootstrap_servers).map(Peer::Bootstrap);
        let peers = self.other_voters().map(Peer::Replica).chain(servers).collect::<Vec<_>>();
        let fetch = Fetch { replica: ReplicaKey::REPAIRING, ..self.question_for_epoch() };
        let Some(Repair { requests, requested_at, .. }) = &mut self.repair else { return };
        if std::mem::replace(requested_at, wanted) != wanted {
            requests.reset();
        }
        requests.expire(now.mono);
        for to in peers.into_iter().filter(|_| wanted.is_some()) {
            let id = requests.take(to, now.mono.plus_ms(self.config.timers.request_timeout_ms));
            effects.extend(id.map(|id| Effect::Send { id, to, request: Request::Fetch(fetch) }));
        }
    }

    fn append_repaired(&mut self, bytes: Vec<u8>, effects: &mut Vec<Effect>) {
        let end = self.log.end();
        if self.has_room && self.contradicted_commit(&bytes).is_none() {
            self.append_fetched(bytes, effects);
        }
        if self.log.end() != end {
            // The response to a pending fetch would no longer fit the log.
            self.lines.reset();
        }
    }

    /// The end of the committed records that this replica has lost, if `batches` would replace some of them.
    pub(super) fn contradicted_commit(&self, mut batches: &[u8]) -> Option<Offset> {
        self.repair.as_ref()?;
        while let Ok(Some((batch, rest))) = next_batch(batches) {
            if let Some(end) = self.commit_contradicted_by(batch.partition_leader_epoch, batch.base_offset) {
                return Some(end);
            }
            batches = rest;
        }
        None
    }

    /// The same for a log that has a record of `epoch` at `offset`.
    pub(super) fn commit_contradicted_by(&self, epoch: LeaderEpoch, offset: Offset) -> Option<Offset> {
        let (committed_epoch, end) = self.repair.as_ref()?.loss.committed?;
        (epoch > committed_epoch && offset < end).then_some(end)
    }

    /// Ends a request for batches. Returns its receiver; `None` if no such request is pending.
    pub(super) fn end_repair_request(&mut self, now: Now, id: RequestId) -> Option<Peer> {
        let requests = &mut self.repair.as_mut()?.requests;
        let peer = requests.answered(id)?;
        requests.pause(peer, now.mono.plus_ms(BACKOFF_MS));
        Some(peer)
    }

    /// Handles the response to a request for batches. Only a leader may truncate a log, so all but records is ignored.
    pub(super) fn repair_from(&mut self, now: Now, peer: Peer, mut response: Response, effects: &mut Vec<Effect>) {
        let answer = std::mem::replace(&mut response.answer, Answer::Heard);
        self.probed(now, peer, response, effects);
        if let Answer::Records { mut bytes, .. } = answer {
            bytes.truncate(intact_len(&bytes, self.log.end(), &[], Some(self.election.epoch)));
            if let Some(repair) = &self.repair {
                bytes.truncate(repair.loss.salvage.compatible_len(&bytes));
            }
            self.append_repaired(bytes, effects);
        }
    }

    /// The batches for a replica under repair. A leader offers none, so that the replica follows it instead.
    pub(super) fn offer_batches(&self, fetch: &Fetch) -> Result<Answer, ErrorCode> {
        let (epoch, from) = (fetch.last_epoch, fetch.offset);
        if epoch.0 < 0 || from.0 < 0 {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let salvaged = self.repair.as_ref().map(|repair| repair.loss.salvage.continuing((epoch, from), RESPONSE_BYTES));
        let bytes = salvaged.unwrap_or_default();
        match !self.is_leader() && (!bytes.is_empty() || self.log.continuation(from, epoch) == Continuation::Same) {
            true => Ok(Answer::Records { bytes, from, high_watermark: None }),
            false => Err(ErrorCode::OFFSET_NOT_AVAILABLE),
        }
    }
}
