//! The common part of all requests and responses: compares epochs, and learns which node leads.

use protocol::{
    ErrorCode,
    types::{BrokerId, LeaderEpoch, Now},
};

use super::{Effect, Raft, VoterChange, VoterChangeError};
use crate::{
    message::{Answer, Peer, Request, Response, Token},
    role::Role,
    voters::{Endpoint, ReplicaKey},
};

impl Raft {
    /// Handles a request from another replica.
    pub(super) fn asked(&mut self, now: Now, token: Token, request: Request, effects: &mut Vec<Effect>) {
        let answer = match request {
            Request::Vote(vote) => self.asked_for_vote(now, &vote, effects),
            Request::BeginQuorumEpoch { leader, epoch, endpoints, voter } => self
                .refuse_other_quorum(voter)
                .and_then(|()| self.told_of_leader(now, leader, epoch, endpoints, effects))
                .and_then(|()| self.is_meant(voter)),
            Request::EndQuorumEpoch { leader, epoch, endpoints, successors } => {
                let named = successors.iter().find(|key| key.id == self.config.local.id);
                let heard = named.map_or(Ok(()), |key| self.refuse_other_quorum(*key));
                let heard = heard.and_then(|()| self.told_of_leader(now, leader, epoch, endpoints, effects));
                heard.map(|()| self.leader_has_resigned(now, leader, &successors))
            }
            Request::Fetch(fetch) if fetch.replica == ReplicaKey::REPAIRING => self.offer_batches(&fetch),
            // It may have to wait, so it sends its own response.
            Request::Fetch(fetch) => return self.asked_for_records(now, token, fetch, effects),
            Request::FetchSnapshot(fetch) => self.asked_for_snapshot(now, &fetch),
            Request::UpdateVoter { epoch, voter } => self.leads_in(epoch).and_then(|()| {
                let changed = match self.kraft_version() {
                    0 => self.described(voter),
                    _ if !self.has_room => Err(VoterChangeError::NotYet("the leader's disk is full")),
                    _ => self.change_voters(now, VoterChange::Update(voter), effects).map(drop),
                };
                changed.map(|()| Answer::Heard).map_err(|error| error.code())
            }),
        };
        let response = self.response(answer);
        effects.push(Effect::Reply { token, response });
    }

    /// A response with the answer or the refusal, and the current leader.
    pub(super) fn response(&self, answer: Result<Answer, ErrorCode>) -> Response {
        let (error, answer) = match answer {
            Ok(answer) => (ErrorCode::NONE, answer),
            Err(error) => (error, Answer::Heard),
        };
        let leader = self.election.leader;
        let endpoints = leader.map_or(&[][..], |leader| self.endpoints_of(leader)).to_vec();
        Response { error, epoch: self.election.epoch, leader, endpoints, answer }
    }

    /// Whether a request is for this replica, and not for an earlier disk of this node.
    fn is_meant(&self, key: ReplicaKey) -> Result<Answer, ErrorCode> {
        self.is_local(key).then_some(Answer::Heard).ok_or(ErrorCode::INVALID_VOTER_KEY)
    }

    /// The only voter takes no epoch from a request for an earlier disk of its node, nor from any request if it is
    /// configured. It may have become a quorum of its own by mistake, and would then lead the voters of the old one in
    /// the next epoch.
    pub(super) fn refuse_other_quorum(&self, key: ReplicaKey) -> Result<(), ErrorCode> {
        let is_meant = self.is_local(key) && self.log.voters_offset().is_some();
        if self.is_sole_voter() && !is_meant { Err(ErrorCode::INVALID_VOTER_KEY) } else { Ok(()) }
    }

    pub(super) fn is_local(&self, key: ReplicaKey) -> bool {
        let local = self.config.local;
        key.id == local.id && (key.directory_id.is_none() || key.directory_id == local.directory_id)
    }

    /// Learns the leader from a request.
    fn told_of_leader(
        &mut self,
        now: Now,
        leader: BrokerId,
        epoch: LeaderEpoch,
        endpoints: Vec<Endpoint>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), ErrorCode> {
        if epoch < self.election.epoch {
            return Err(ErrorCode::FENCED_LEADER_EPOCH);
        }
        if leader.0 < 0 {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        self.hear(now, epoch, Some(leader), endpoints, effects);
        Ok(())
    }

    /// Learns the leader of `epoch`, or that there is no known leader.
    fn hear(
        &mut self,
        now: Now,
        epoch: LeaderEpoch,
        leader: Option<BrokerId>,
        endpoints: Vec<Endpoint>,
        effects: &mut Vec<Effect>,
    ) {
        // Only this node itself knows whether it leads.
        let leader = leader.filter(|leader| *leader != self.config.local.id);
        let is_reachable = |id: BrokerId| !endpoints.is_empty() || self.voters().get(id).is_some();
        match leader.filter(|leader| is_reachable(*leader)) {
            _ if epoch < self.election.epoch => {}
            Some(leader) if epoch > self.election.epoch || self.election.leader.is_none() => {
                self.become_follower(now, epoch, leader, endpoints, effects);
            }
            None if epoch > self.election.epoch => self.become_unattached(now, epoch, effects),
            Some(leader) if self.election.leader == Some(leader) => {
                if self.leader_endpoints.is_empty() {
                    self.leader_endpoints = endpoints;
                }
                if matches!(self.role, Role::Unattached { .. }) {
                    // We knew the leader, but not its address.
                    let role = self.new_follower(now);
                    self.take(role, effects);
                }
            }
            _ => {}
        }
    }

    /// Handles the response to a [probe](Self::probe). Only its epoch and its leader matter.
    pub(super) fn probed(&mut self, now: Now, peer: Peer, response: Response, effects: &mut Vec<Effect>) {
        self.recover_from_response(peer, &response);
        self.hear(now, response.epoch, response.leader, response.endpoints, effects);
    }

    /// Handles a response: first learns the leader from it, then processes its content. A vote no longer matters if the
    /// epoch or the leader has changed.
    pub(super) fn answered(&mut self, now: Now, peer: Peer, response: Response, effects: &mut Vec<Effect>) {
        self.recover_from_response(peer, &response);
        let Response { error, epoch, leader, endpoints, answer } = response;
        let is_refusal = match error {
            // If a voter does not support pre-votes, we have to ask it for a real vote. That ends the epoch of any
            // current leader, so a node that may no longer be a voter must not do it.
            ErrorCode::UNSUPPORTED_VERSION if matches!(self.role, Role::Prospective(_)) && self.is_voter() => {
                self.lines.pause(peer, now.mono.plus_ms(self.config.timers.retry_backoff_ms));
                return self.become_candidate(now, effects);
            }
            ErrorCode::NONE => false,
            _ => true,
        };
        let before = (self.election.epoch, self.election.leader);
        // Another directory than the voter's may belong to another quorum.
        let is_stranger = error == ErrorCode::INVALID_VOTER_KEY && leader.map(Peer::Replica) == Some(peer);
        if error != ErrorCode::UNKNOWN_LEADER_EPOCH && !is_stranger {
            self.hear(now, epoch, leader, endpoints, effects);
        }
        if (self.election.epoch, self.election.leader) != before && matches!(answer, Answer::Vote { .. }) {
            return;
        }
        if error == ErrorCode::SNAPSHOT_NOT_FOUND
            && let Role::Follower(follower) = &mut self.role
        {
            // The leader has deleted the snapshot because there is a newer one. The next fetch returns its id.
            follower.snapshot = None;
        }
        if is_refusal || epoch < self.election.epoch {
            // After a refusal we ask again, but not at once.
            if (self.election.epoch, self.election.leader) == before {
                self.lines.pause(peer, now.mono.plus_ms(self.config.timers.retry_backoff_ms));
            }
            return;
        }
        match (answer, peer) {
            (Answer::Vote { is_granted }, Peer::Replica(voter)) => self.voted(now, voter, is_granted, effects),
            (Answer::Heard, Peer::Replica(voter)) => self.heard(voter),
            (Answer::Heard | Answer::Vote { .. }, _) => {}
            (answer, _) => self.fetched(now, answer, effects),
        }
    }
}
