//! A voter with an empty disk does not count until it knows that it breaks no promise.
//!
//! It may have voted before, and confirmed records that few others have. It cannot tell that from the first start of a
//! cluster, and the other voters know it only by its node id, or by a directory id that was given to it again. So it
//! holds itself back, and asks all other voters. A majority is not enough, because others may have forgotten, too.
//!
//! | it has heard from every other voter | from then on it may |
//! |---|---|
//! | its epoch | fetch under its own id, so that the leader counts it: no later leader can have had its vote |
//! | its epoch, and how long its log is | vote in later epochs, for a log that is as long as all of those |
//!
//! Until then it follows a leader without an id, which no leader counts. It has recovered once it has everything that a
//! leader has committed, or as much as all other voters. So a new cluster elects its first leader once all voters run.
//!
//! The start of a log may name fewer voters than the quorum has today. So until the replica has read all of it, it goes
//! by the voters with which it began, also after a restart: those of the formatter, or of the configuration.
//!
//! This needs no message that Apache Kafka lacks. Every response has the epoch, and every voter without a leader soon
//! asks for votes, and says how long its log is.
//!
//! Source: Liskov and Cowling, *Viewstamped Replication Revisited*, 4.3, for the idea. Apache Kafka's voters count at
//! once.

use protocol::{
    sorted::SortedMap,
    types::{BrokerId, LeaderEpoch, Monotonic, Now, Offset},
};

use super::{Effect, Raft};
use crate::{
    control::LogEnd,
    lines::Lines,
    message::{Answer, Fetch, Peer, Request, RequestId, Response, Vote},
    role::Role,
    voters::ReplicaKey,
};

/// The pause before a voter that has not answered is asked again.
const PROBE_BACKOFF_MS: u64 = 250;

/// What a replica that may have forgotten has learned since its start.
#[derive(Clone, Debug)]
pub(super) struct Recovery {
    /// The epoch of each other voter when it was first heard. This replica may have voted in any epoch up to these.
    epochs: SortedMap<BrokerId, LeaderEpoch>,
    /// How long their logs are at most.
    logs: SortedMap<BrokerId, LogEnd>,
    /// Requests for epochs. They outlive roles, and do not hold up fetches.
    probes: Lines,
    following: Following,
    /// Where the log ended when it was wholly read, until that much is synced.
    read_until: Option<Offset>,
}

/// How far a replica has come by following leaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Following {
    /// It reads the log, which may name other voters than those that it knows.
    Reading,
    /// It has read the log, and waits for the epochs of some voters.
    Waiting,
    /// It fetches under its own id, which replaces what the leader remembers of the old disk.
    Counted,
    /// It has everything that was committed then, and has to sync it up to here.
    Syncing(Offset),
}

impl Recovery {
    pub(super) fn new() -> Self {
        let (epochs, logs) = (SortedMap::new(), SortedMap::new());
        Self { epochs, logs, probes: Lines::apart(), following: Following::Reading, read_until: None }
    }
}

impl Raft {
    /// The voters that this replica has to hear from before it counts; `None` unless it is recovering.
    #[must_use]
    pub fn awaited_voters(&self) -> Option<Vec<BrokerId>> {
        let recovery = self.recovery.as_ref()?;
        Some(self.other_voters().filter(|id| !recovery.epochs.contains_key(id)).collect())
    }

    pub(super) fn other_voters(&self) -> impl Iterator<Item = BrokerId> {
        self.voters().iter().map(|voter| voter.key.id).filter(|id| *id != self.config.local.id)
    }

    /// Whether nothing that this replica may have forgotten speaks against a leader with `log` in `epoch`.
    pub(super) fn may_elect(&self, epoch: LeaderEpoch, log: LogEnd) -> bool {
        let Some(recovery) = &self.recovery else { return true };
        let allows = |id| {
            recovery.epochs.get(&id).is_some_and(|heard| *heard < epoch)
                && recovery.logs.get(&id).is_some_and(|other| *other <= log)
        };
        self.other_voters().next().is_some() && self.other_voters().all(allows)
    }

    /// Whether this replica has all that it may have confirmed before, and can have cast no vote in `epoch`.
    pub(super) fn is_whole_in(&self, epoch: LeaderEpoch) -> bool {
        let has_recovered = || self.synced >= self.log.next_offset() && self.may_elect(epoch, self.log.end());
        self.repair.is_none() && (self.recovery.is_none() || has_recovered())
    }

    /// Learns the epoch and the log of a voter that asks for a vote.
    pub(super) fn recover_from_request(&mut self, vote: &Vote) {
        let is_voter = self.voters().get(vote.candidate.id).is_some();
        if let Some(recovery) = self.recovery.as_mut().filter(|_| is_voter) {
            recovery.epochs.entry(vote.candidate.id).or_insert(vote.epoch);
            recovery.logs.insert(vote.candidate.id, (vote.last_epoch, vote.log_end));
        }
    }

    /// Learns the epoch of a voter that has answered. If it grants its vote, its log is no longer than this one.
    pub(super) fn recover_from_response(&mut self, peer: Peer, response: &Response) {
        let own = self.promised_end();
        let (Some(recovery), Peer::Replica(id)) = (&mut self.recovery, peer) else { return };
        // A node of another cluster names no epoch, nor does one that refuses this node its rights.
        if response.epoch >= LeaderEpoch(0) {
            recovery.epochs.entry(id).or_insert(response.epoch);
        }
        if response.answer == (Answer::Vote { is_granted: true }) {
            recovery.logs.insert(id, own);
        }
    }

    /// Goes on after the leader has answered a fetch with records, or without.
    pub(super) fn recover_from_leader(&mut self, has_records: bool, high_watermark: Option<Offset>) {
        let committed = high_watermark.filter(|end| *end <= self.log.next_offset());
        if let Some(recovery) = self.recovery.as_mut().filter(|recovery| recovery.following == Following::Reading)
            && (!has_records || committed.is_some())
        {
            recovery.read_until = Some(self.log.next_offset());
            self.log.on_wholly_read();
        }
        let Some(awaited) = self.awaited_voters() else { return };
        let is_observer = !self.is_voter() && !self.may_still_be_voter();
        let Some(Recovery { following, .. }) = &mut self.recovery else { return };
        *following = match *following {
            Following::Reading if has_records && committed.is_none() => Following::Reading,
            // No leader has counted this directory, so it has promised nothing.
            Following::Reading | Following::Waiting if is_observer => Following::Syncing(self.log.next_offset()),
            Following::Reading | Following::Waiting if awaited.is_empty() => Following::Counted,
            Following::Reading | Following::Waiting => Following::Waiting,
            Following::Counted => committed.map_or(Following::Counted, Following::Syncing),
            syncing @ Following::Syncing(_) => syncing,
        };
    }

    /// Changes a fetch for a replica that is recovering.
    pub(super) fn while_recovering(&self, fetch: Fetch) -> Fetch {
        match self.recovery.as_ref().map(|recovery| recovery.following) {
            Some(Following::Reading) => Fetch { replica: ReplicaKey::ANONYMOUS, max_wait_ms: 0, ..fetch },
            Some(Following::Waiting) if self.awaited_voters().is_some_and(|awaited| awaited.is_empty()) => {
                Fetch { replica: ReplicaKey::ANONYMOUS, max_wait_ms: 0, ..fetch }
            }
            Some(Following::Waiting) => Fetch { replica: ReplicaKey::ANONYMOUS, ..fetch },
            // A leader that has a high watermark then answers at once.
            Some(Following::Counted) => Fetch { high_watermark: Offset::NONE, ..fetch },
            Some(Following::Syncing(_)) | None => fetch,
        }
    }

    /// Ends the recovery if it is complete.
    pub(super) fn end_recovery(&mut self, effects: &mut Vec<Effect>) {
        let Some(recovery) = &mut self.recovery else { return };
        if recovery.read_until.take_if(|end| self.synced >= *end).is_some() {
            effects.push(Effect::WhollyRead);
        }
        let has_caught_up = matches!(recovery.following, Following::Syncing(end) if self.synced >= end);
        if has_caught_up || self.is_whole_in(self.election.epoch) {
            self.recovery = None;
            self.log.on_wholly_read();
            effects.push(Effect::Recovered);
        }
    }

    /// Asks voters for their epochs. Only a follower has to: in other roles, a replica asks all voters anyway.
    pub(super) fn probe(&mut self, now: Now, effects: &mut Vec<Effect>) {
        let Some(awaited) = self.awaited_voters() else { return };
        let fetch = self.question_for_epoch();
        let (Some(recovery), role) = (&mut self.recovery, &self.role) else { return };
        recovery.probes.expire(now.mono);
        if !matches!(role, Role::Follower(_)) {
            return;
        }
        let until = now.mono.plus_ms(self.config.timers.request_timeout_ms);
        for to in awaited.into_iter().filter(|id| Some(*id) != self.election.leader).map(Peer::Replica) {
            if let Some(id) = recovery.probes.take(to, until) {
                effects.push(Effect::Send { id, to, request: Request::Fetch(fetch) });
            }
        }
    }

    /// A fetch that any replica answers at once, with its epoch.
    pub(super) fn question_for_epoch(&self) -> Fetch {
        Fetch {
            replica: ReplicaKey::ANONYMOUS,
            epoch: self.election.epoch,
            offset: self.log.next_offset(),
            last_epoch: self.log.last_epoch(),
            high_watermark: Offset::NONE,
            max_wait_ms: 0,
        }
    }

    /// Ends a probe. Returns its receiver; `None` if the request is no pending probe.
    pub(super) fn end_probe(&mut self, now: Now, id: RequestId) -> Option<Peer> {
        let probes = &mut self.recovery.as_mut()?.probes;
        let peer = probes.answered(id)?;
        probes.pause(peer, now.mono.plus_ms(PROBE_BACKOFF_MS));
        Some(peer)
    }

    /// When a probe may be due.
    pub(super) fn probe_timeout(&self) -> Option<Monotonic> {
        self.recovery.as_ref()?.probes.due()
    }
}
