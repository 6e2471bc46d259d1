//! Elections: which candidates get a vote, and what happens with the votes.
//!
//! | role of the voter | pre-vote | vote |
//! |---|---|---|
//! | Unattached, Prospective | yes if the log is long enough | the same, once an epoch, and only while no leader is known |
//! | Follower | only while its leader has never answered a fetch, or has given up, or refuses connections | no |
//! | Candidate, Resigned | yes if the log is long enough | no |
//! | Leader | no | no |
//!
//! A log is *long enough* if it ends with a later epoch than the voter's log, or with the same epoch at the same or a
//! higher offset. So it has everything that can be committed. A voter that [may have forgotten](super::recovering) asks
//! for more, and one [under repair](super::repairing) compares with the log that it had.
//!
//! Source: Kafka `QuorumState.canGrantVote`, `EpochState` and its classes; KIP-996.

use protocol::{
    ErrorCode,
    types::{BrokerId, LeaderEpoch, Now},
};

use super::{Effect, Raft};
use crate::{
    message::{Answer, Peer, Request, Vote},
    role::Role,
};

impl Raft {
    pub(super) fn asked_for_vote(
        &mut self,
        now: Now,
        vote: &Vote,
        effects: &mut Vec<Effect>,
    ) -> Result<Answer, ErrorCode> {
        // A candidate has begun an epoch of its own, so its log has nothing of it yet.
        let is_possible = vote.last_epoch < vote.epoch || vote.is_pre_vote && vote.last_epoch == vote.epoch;
        if !is_possible || vote.last_epoch.0 < 0 || vote.log_end.0 < 0 || vote.candidate.id.0 < 0 {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        self.refuse_other_quorum(vote.voter)?;
        self.recover_from_request(vote);
        if vote.epoch < self.election.epoch {
            return Err(ErrorCode::FENCED_LEADER_EPOCH);
        }
        if vote.epoch > self.election.epoch {
            self.become_unattached(now, vote.epoch, effects);
        }
        if !self.is_local(vote.voter) {
            return Err(ErrorCode::INVALID_VOTER_KEY);
        }
        let is_granted = self.would_vote(vote);
        if is_granted && !vote.is_pre_vote && self.election.voted.is_none() {
            // The candidate is at least as likely to win as this node, so it gets time to win.
            let renewed = self.election_timeout(now);
            match &mut self.role {
                Role::Unattached { until } => *until = renewed,
                Role::Prospective(nominee) => nominee.until = renewed,
                role => unreachable!("{role:?} votes for nobody"),
            }
            self.election.voted = Some(vote.candidate);
            self.persist(effects);
        }
        Ok(Answer::Vote { is_granted })
    }

    fn would_vote(&self, vote: &Vote) -> bool {
        let is_long_enough = (vote.last_epoch, vote.log_end) >= self.promised_end();
        let epoch = LeaderEpoch(vote.epoch.0.saturating_add(vote.is_pre_vote.into()));
        if !self.may_elect(epoch, (vote.last_epoch, vote.log_end)) {
            return false;
        }
        match &self.role {
            Role::Unattached { .. } | Role::Prospective(_) if vote.is_pre_vote => is_long_enough,
            Role::Unattached { .. } | Role::Prospective(_) => match self.election.voted {
                Some(voted) => {
                    voted.id == vote.candidate.id
                        && (voted.directory_id.is_none() || voted.directory_id == vote.candidate.directory_id)
                }
                None => self.election.leader.is_none() && is_long_enough,
            },
            Role::Candidate(_) | Role::Resigned { .. } => vote.is_pre_vote && is_long_enough,
            Role::Follower(follower) => {
                let is_led = follower.has_fetched && !follower.has_resigned && !follower.is_refused;
                vote.is_pre_vote && !is_led && is_long_enough
            }
            Role::Leader(_) => false,
        }
    }

    /// Asks the voters that have not answered yet for their votes.
    pub(super) fn ask_for_votes(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let (nominee, is_pre_vote) = match &self.role {
            Role::Prospective(nominee) => (nominee, true),
            Role::Candidate(nominee) => (nominee, false),
            _ => return,
        };
        if nominee.has_lost(self.voters()) {
            return;
        }
        let silent = self.voters().iter().filter(|voter| !nominee.votes.contains_key(&voter.key.id));
        let (last_epoch, log_end) = self.promised_end();
        for voter in silent.map(|voter| voter.key).collect::<Vec<_>>() {
            let vote = Vote {
                epoch: self.election.epoch,
                candidate: self.config.local,
                voter,
                last_epoch,
                log_end,
                is_pre_vote,
            };
            self.send(now, Peer::Replica(voter.id), Request::Vote(vote), effects);
        }
    }

    pub(super) fn voted(&mut self, now: Now, voter: BrokerId, is_granted: bool, effects: &mut Vec<Effect>) {
        if let Role::Prospective(nominee) | Role::Candidate(nominee) = &mut self.role {
            nominee.votes.insert(voter, is_granted);
            self.count_votes(now, effects);
        }
    }

    /// Moves on if the votes are a majority, or gives up if a majority is no longer possible.
    pub(super) fn count_votes(&mut self, now: Now, effects: &mut Vec<Effect>) {
        match &self.role {
            Role::Prospective(nominee) if nominee.has_won(self.voters()) => self.become_candidate(now, effects),
            Role::Prospective(nominee) if nominee.has_lost(self.voters()) => self.give_up_pre_votes(now, effects),
            Role::Candidate(nominee) if nominee.has_won(self.voters()) => {
                let granted = nominee.votes.iter().filter(|(_, is_granted)| **is_granted).map(|(&voter, _)| voter);
                let granting = granted.filter(|voter| self.voters().get(*voter).is_some()).collect();
                self.become_leader(now, granting, effects);
            }
            // A candidate that has lost waits for its timeout: it cannot run again in this epoch, but another candidate
            // may still win it.
            _ => {}
        }
    }

    /// Gives up the pre-vote, and returns to the leader if there is one.
    pub(super) fn give_up_pre_votes(&mut self, now: Now, effects: &mut Vec<Effect>) {
        match self.election.leader {
            Some(leader) if !self.endpoints_of(leader).is_empty() => {
                let role = self.new_follower(now);
                self.take(role, effects);
            }
            _ => self.become_unattached(now, self.election.epoch, effects),
        }
    }
}
