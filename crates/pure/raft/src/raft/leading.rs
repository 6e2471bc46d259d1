//! A leader answers fetches, computes the high watermark, announces itself to voters that do not fetch, and resigns if
//! no majority fetches.
//!
//! A fetch is parked if there is no news, until something is appended or committed. So a follower learns of both at
//! once.
//!
//! Source: Kafka `LeaderState`, `KafkaRaftClient.handleFetchRequest`, `pollLeader`; KIP-1166.

use protocol::{
    ErrorCode, bugs,
    types::{BrokerId, LeaderEpoch, Now, Offset},
};

use super::{Effect, Raft};
use crate::{
    batches::ControlRecord,
    control::Continuation,
    message::{Answer, Fetch, FetchSnapshot, Peer, Request, Token},
    progress::{Progress, replicated},
    role::{Leader, Parked, Role},
    voters::{ReplicaKey, Voter},
};

/// An observer that has not fetched for this long is forgotten.
const OBSERVER_SESSION_MS: u64 = 300_000;

impl Raft {
    /// A leader resigns if no majority fetches for this long: 1.5 fetch timeouts.
    pub(super) fn quorum_timeout_ms(&self) -> u64 {
        let timeout_ms = self.config.timers.fetch_timeout_ms;
        if bugs::on("lonely-leader-stays") { u64::from(u32::MAX) } else { (timeout_ms + timeout_ms / 2).max(1) }
    }

    /// The progress of a voter. If the voter has no known directory, this returns the replica of its node that fetched
    /// last, because the node may have a new disk.
    pub(crate) fn progress_of(leader: &Leader, voter: ReplicaKey) -> Option<&Progress> {
        let is_it = |key: &ReplicaKey| key.id == voter.id && (voter.directory_id.is_none() || *key == voter);
        let replicas = leader.progress.iter().filter(|(key, _)| is_it(key));
        replicas.map(|(_, progress)| progress).max_by_key(|progress| progress.fetched_at)
    }

    /// The other voters, longest log first as far as this node knows.
    pub(super) fn successors(&self) -> Vec<ReplicaKey> {
        let others = self.voters().iter().map(|voter| voter.key).filter(|key| key.id != self.config.local.id);
        let mut others = others.collect::<Vec<_>>();
        if let Role::Leader(leader) = &self.role {
            let end = |key: &ReplicaKey| Self::progress_of(leader, *key).map_or(Offset::ZERO, |progress| progress.end);
            others.sort_by_key(|key| std::cmp::Reverse(end(key)));
        }
        others
    }

    /// The regular work of a leader: answers fetches whose time is over, and announces itself to silent voters.
    pub(super) fn lead(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let pause_ms = (self.config.timers.fetch_timeout_ms / 2).max(1);
        let Role::Leader(leader) = &mut self.role else { return };
        let high_watermark = leader.high_watermark;
        let (over, parked) = leader.parked.drain(..).partition(|parked| parked.until <= now.mono);
        leader.parked = parked;
        let is_alive = |progress: &Progress| now.mono.since(progress.fetched_at).as_millis() < u128::from(pause_ms);
        let mut silent = Vec::new();
        if leader.announce_at <= now.mono {
            leader.announce_at = now.mono.plus_ms(pause_ms);
            let local = self.config.local;
            let voters = self.log.voters();
            leader.progress.retain(|key, progress| {
                let silent = now.mono.since(progress.fetched_at).as_millis();
                voters.get(key.id).is_some() || silent < u128::from(OBSERVER_SESSION_MS)
            });
            let others = voters.iter().map(|voter| voter.key).filter(|key| key.id != local.id);
            silent.extend(others.filter(|key| !Self::progress_of(leader, *key).is_some_and(is_alive)));
        }
        for parked in over {
            self.answer_with_records(&parked, high_watermark, effects);
        }
        for voter in silent {
            let request = self.announcement(voter);
            self.send(now, Peer::Replica(voter.id), request, effects);
        }
    }

    /// The announcement to `voter` that this node leads.
    pub(super) fn announcement(&self, voter: ReplicaKey) -> Request {
        Request::BeginQuorumEpoch {
            leader: self.config.local.id,
            epoch: self.election.epoch,
            endpoints: self.config.endpoints.clone(),
            voter,
        }
    }

    /// Handles a response without content: `voter` has learned of a resignation or, if it is the leader, has the
    /// description of this voter.
    pub(super) fn heard(&mut self, voter: BrokerId) {
        match &mut self.role {
            Role::Resigned { unheard, .. } => unheard.retain(|key| key.id != voter),
            Role::Follower(follower) => follower.is_described |= self.election.leader == Some(voter),
            _ => {}
        }
    }

    /// Tells the voters that this node has resigned, so that they do not have to wait for a timeout.
    pub(super) fn tell_resignation(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Role::Resigned { unheard, successors, .. } = &self.role else { return };
        let (unheard, successors) = (unheard.clone(), successors.clone());
        for voter in unheard {
            let request = Request::EndQuorumEpoch {
                leader: self.config.local.id,
                epoch: self.election.epoch,
                endpoints: self.config.endpoints.clone(),
                successors: successors.clone(),
            };
            self.send(now, Peer::Replica(voter.id), request, effects);
        }
    }

    pub(super) fn leads_in(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        match &self.role {
            _ if epoch < self.election.epoch => Err(ErrorCode::FENCED_LEADER_EPOCH),
            _ if epoch > self.election.epoch => Err(ErrorCode::UNKNOWN_LEADER_EPOCH),
            Role::Leader(_) => Ok(()),
            _ => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        }
    }

    pub(super) fn asked_for_records(&mut self, now: Now, token: Token, fetch: Fetch, effects: &mut Vec<Effect>) {
        let is_possible = fetch.offset >= Offset::ZERO && (0..=fetch.epoch.0).contains(&fetch.last_epoch.0);
        let checked = if is_possible { self.leads_in(fetch.epoch) } else { Err(ErrorCode::INVALID_REQUEST) };
        let answer = match checked.map(|()| self.log.continuation(fetch.offset, fetch.last_epoch)) {
            Err(error) => Err(error),
            Ok(Continuation::Diverging(epoch, end)) => Ok(Answer::Diverging { epoch, end }),
            Ok(Continuation::Snapshot(id)) => {
                self.hear_from(now, fetch.replica);
                Ok(Answer::Snapshot(id))
            }
            Ok(Continuation::Same) => return self.serve(now, token, fetch, effects),
        };
        let response = self.response(answer);
        effects.push(Effect::Reply { token, response });
    }

    /// Answers a fetch of a replica whose log is a prefix of this one, or parks it if there is no news.
    fn serve(&mut self, now: Now, token: Token, fetch: Fetch, effects: &mut Vec<Effect>) {
        let log_end = self.log.next_offset();
        self.hear_from(now, fetch.replica);
        let Role::Leader(leader) = &mut self.role else { unreachable!("it was asked whether it leads") };
        if fetch.replica.id != self.config.local.id && fetch.replica.id.0 >= 0 {
            let progress = leader.progress.entry(fetch.replica).or_insert_with(Progress::new);
            progress.fetched(fetch.offset, log_end, now.mono, now.wall);
            self.advance_high_watermark(now, effects);
        }
        let Role::Leader(leader) = &mut self.role else { unreachable!("it still does") };
        let parked = Parked { token, fetch, until: now.mono.plus_ms(fetch.max_wait_ms) };
        let high_watermark = leader.high_watermark;
        let has_news = fetch.offset < log_end || high_watermark.unwrap_or(Offset::NONE) > fetch.high_watermark;
        if has_news || fetch.max_wait_ms == 0 {
            self.answer_with_records(&parked, high_watermark, effects);
        } else {
            leader.parked.push(parked);
        }
    }

    fn answer_with_records(&self, parked: &Parked, high_watermark: Option<Offset>, effects: &mut Vec<Effect>) {
        let answer = Answer::Records { bytes: Vec::new(), from: parked.fetch.offset, high_watermark };
        effects.push(Effect::Reply { token: parked.token, response: self.response(Ok(answer)) });
    }

    /// Answers all parked fetches, because there is news.
    pub(super) fn answer_parked(&mut self, _: Now, effects: &mut Vec<Effect>) {
        let Role::Leader(leader) = &mut self.role else { return };
        let (parked, high_watermark) = (std::mem::take(&mut leader.parked), leader.high_watermark);
        parked.iter().for_each(|parked| self.answer_with_records(parked, high_watermark, effects));
    }

    pub(super) fn refuse_parked(&self, parked: Vec<Parked>, effects: &mut Vec<Effect>) {
        for Parked { token, .. } in parked {
            effects.push(Effect::Reply { token, response: self.response(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)) });
        }
    }

    pub(super) fn asked_for_snapshot(&mut self, now: Now, fetch: &FetchSnapshot) -> Result<Answer, ErrorCode> {
        self.leads_in(fetch.epoch)?;
        self.hear_from(now, fetch.replica);
        Ok(Answer::Part { id: fetch.id, position: fetch.position, size: 0, bytes: Vec::new() })
    }

    /// Records a fetch of a replica. After fetches of a majority, the leader has time again until the next timeout.
    fn hear_from(&mut self, now: Now, replica: ReplicaKey) {
        let until = now.mono.plus_ms(self.quorum_timeout_ms());
        let (is_voter, is_local_voter) = (self.voters().is_voter(replica), self.is_voter());
        let needed = self.voters().majority() - usize::from(is_local_voter);
        let Role::Leader(leader) = &mut self.role else { return };
        if is_voter && replica.id != self.config.local.id {
            leader.heard.insert(replica.id);
        }
        if leader.heard.len() >= needed {
            leader.heard.clear();
            leader.quorum_until = until;
        }
    }

    /// Advances the high watermark if a majority has synced more.
    pub(super) fn advance_high_watermark(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Role::Leader(leader) = &self.role else { return };
        let end = |voter: &Voter| match voter.key.id {
            id if id == self.config.local.id => self.synced,
            _ => Self::progress_of(leader, voter.key).map_or(Offset::ZERO, |progress| progress.end),
        };
        let Some(replicated) = replicated(self.voters().iter().map(end).collect()) else { return };
        if replicated <= leader.epoch_start || leader.high_watermark >= Some(replicated) {
            return;
        }
        let is_first = leader.high_watermark.is_none();
        let Role::Leader(leader) = &mut self.role else { unreachable!("it leads") };
        leader.high_watermark = Some(replicated);
        self.committed(now, replicated, is_first, effects);
        self.answer_parked(now, effects);
    }

    /// Records that everything below `high_watermark` is committed.
    pub(super) fn committed(&mut self, now: Now, high_watermark: Offset, begins: bool, effects: &mut Vec<Effect>) {
        self.high_watermark = self.high_watermark.max(Some(high_watermark));
        effects.push(Effect::Committed { high_watermark });
        if begins {
            effects.push(Effect::BecameLeader { epoch: self.election.epoch });
        }
        let waited = now.mono.since(self.last_snapshot_at).as_millis();
        let interval = u128::from(self.config.snapshot_interval_ms);
        if self.log.bytes_since_snapshot() >= self.config.snapshot_bytes || interval != 0 && waited >= interval {
            self.log.take_bytes_since_snapshot();
            self.last_snapshot_at = now.mono;
            effects.push(Effect::SnapshotNeeded);
        }
    }

    /// The control records at the start of an epoch: LeaderChange, and the voters if the log lacks them or has an
    /// outdated description of this node.
    pub(super) fn start_of_epoch(&self, granting: Vec<BrokerId>) -> Vec<ControlRecord> {
        let voters = self.log.voters();
        let mut records = vec![ControlRecord::LeaderChange {
            leader: self.config.local.id,
            voters: voters.iter().map(|voter| voter.key.id).collect(),
            granting,
        }];
        if self.log.kraft_version() >= 1 {
            let updated = self.is_voter().then(|| voters.updated(&self.description())).flatten();
            if updated.is_some() || self.log.voters_offset() == Some(Offset::NONE) {
                records.push(ControlRecord::KRaftVersion(self.log.kraft_version()));
                records.push(ControlRecord::KRaftVoters(updated.unwrap_or_else(|| voters.clone())));
            }
        }
        records
    }
}
