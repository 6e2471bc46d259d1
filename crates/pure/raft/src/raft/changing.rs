//! Changes of the voters, one at a time.
//!
//! A leader writes the new set into the log, and uses it for majorities from then on, before it is committed. The
//! majorities of two sets that differ in one voter always have a voter in common, so no second leader can be elected at
//! the same time. The next change has to wait until the last one is committed, and until the leader has committed a
//! record of its own epoch: otherwise two leaders could each have changed another voter.
//!
//! A change cannot be taken back without a majority of the new set. So the leader refuses it unless such a majority
//! keeps up with the log. Apache Kafka does not check this.
//!
//! A leader that removes itself leads until the others have committed the change, without counting itself, and then
//! resigns.
//!
//! If it dies before that, it may be the only node with the record. The voters that know only the old set may need its
//! vote, but cannot get it, because their logs are shorter. So a voter that is removed according to its own log remains
//! a candidate until it knows that the removal is committed. It does not count its own vote then: a majority of the new
//! set has to elect it. Apache Kafka's controllers vote for such a candidate too, but do not become candidates
//! themselves in this case (Raft's thesis, 4.2.2).
//!
//! Voters from the configuration cannot be changed. [`VoterChange::Upgrade`] writes them into the log, with the
//! directories and addresses that each of them has sent to the leader, and from then on only the log counts.
//!
//! Source: Kafka `AddVoterHandler`, `RemoveVoterHandler`, `UpdateVoterHandler`, `KRaftVersionUpgrade`; KIP-853.

use protocol::{
    ErrorCode,
    types::{BrokerId, Monotonic, Now, Offset},
};

use super::{Effect, Raft};
use crate::{
    batches::{self, ControlRecord},
    message::Request,
    progress::Progress,
    role::Role,
    voters::{Endpoint, ReplicaKey, Voter, VoterSet},
};

/// A replica that has not fetched for this long cannot become a voter.
const CAUGHT_UP_WITHIN_MS: u64 = 3_600_000;

/// The first level of `kraft.version` at which the log contains the voters.
const NAMED_BY_THE_LOG: i16 = 1;

/// A change of the voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VoterChange {
    /// A replica that already follows becomes a voter. See [`Raft::may_add`].
    Add(Voter),
    /// A voter becomes an observer.
    Remove(ReplicaKey),
    /// A voter has other addresses, or supports other levels of `kraft.version`.
    Update(Voter),
    /// The log contains the voters from now on: `kraft.version` rises from 0 to 1.
    Upgrade,
}

/// A moment after which voters have to fetch, and the end of the log that they have to reach. A fetch of a moment ago
/// does not show that its voter still runs.
#[derive(Clone, Copy, Debug)]
pub struct RollCall {
    since: Monotonic,
    end: Offset,
}

/// Why a change of the voters is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VoterChangeError {
    /// This node does not lead.
    #[error("this node is not the leader of the metadata quorum")]
    NotLeader,
    /// The cluster is at this level of `kraft.version`, at which voters come from the configuration.
    #[error("the voters are fixed by controller.quorum.voters, because the feature kraft.version is at {0}")]
    Static(i16),
    /// The change has to wait for this reason. The caller can retry.
    #[error("{0}")]
    NotYet(&'static str),
    /// The node is already a voter, with this directory.
    #[error("node {} with directory {} is already a voter", .0.id, .0.directory_id_or_zero())]
    Known(ReplicaKey),
    /// There is no such voter.
    #[error("node {} with directory {} is not a voter", .0.id, .0.directory_id_or_zero())]
    Unknown(ReplicaKey),
    /// The node does not support the `kraft.version` of the cluster.
    #[error("the node does not support kraft.version {0}")]
    Unfit(i16),
    /// It is the last voter.
    #[error("the last voter cannot be removed")]
    Last,
    /// The log already contains the voters.
    #[error("the voters are already stored in the metadata log")]
    Upgraded,
    /// The new voters would have no majority, because these do not keep up with the log.
    #[error("the quorum would have no majority, because {}", describe_lagging(.0))]
    NoMajority(Vec<BrokerId>),
    /// These voters advertise the same address, so the others would reach only one of them.
    #[error("nodes {0} and {1} advertise the same address for their controllers: correct advertised.listeners")]
    SameAddress(BrokerId, BrokerId),
}

fn describe_lagging(voters: &[BrokerId]) -> String {
    let ids = voters.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let (nodes, keep, them) = if voters.len() == 1 { ("node", "keeps", "it") } else { ("nodes", "keep", "them") };
    format!("{nodes} {ids} no longer {keep} up with the metadata log: recover {them} first")
}

impl VoterChangeError {
    /// The error code for Kafka's clients.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NOT_LEADER_OR_FOLLOWER,
            Self::Static(_) => ErrorCode::UNSUPPORTED_VERSION,
            Self::NotYet(_) | Self::NoMajority(_) => ErrorCode::REQUEST_TIMED_OUT,
            Self::Known(_) => ErrorCode::DUPLICATE_VOTER,
            Self::Unknown(_) => ErrorCode::VOTER_NOT_FOUND,
            Self::Unfit(_) | Self::Last | Self::Upgraded | Self::SameAddress(..) => ErrorCode::INVALID_REQUEST,
        }
    }
}

impl Raft {
    /// Changes the voters. The change is complete once everything below the returned offset is committed.
    ///
    /// # Errors
    /// Nothing has changed.
    pub fn change_voters(
        &mut self,
        now: Now,
        change: VoterChange,
        effects: &mut Vec<Effect>,
    ) -> Result<Offset, VoterChangeError> {
        let records = match change {
            VoterChange::Upgrade => {
                vec![ControlRecord::KRaftVersion(NAMED_BY_THE_LOG), ControlRecord::KRaftVoters(self.upgraded(now)?)]
            }
            change => vec![ControlRecord::KRaftVoters(self.changed(now, change)?)],
        };
        let bytes = batches::control_batch(self.place(now.wall), &records);
        let offsets = self.append(bytes, effects);
        self.answer_parked(now, effects);
        self.go_on(now, effects);
        Ok(offsets.end)
    }

    /// Checks whether `voter` could be added now. Its own fetches only show that it can reach the leader. So before you
    /// [add](VoterChange::Add) it, send it the returned request at the address that all other nodes will use: a voter
    /// that no other node can reach may leave the quorum without a majority forever.
    ///
    /// # Errors
    /// It cannot be added.
    pub fn may_add(&self, now: Now, voter: &Voter) -> Result<Request, VoterChangeError> {
        self.changed(now, VoterChange::Add(voter.clone()))?;
        Ok(self.announcement(voter.key))
    }

    /// Begins a roll call, for [`may_remove`](Self::may_remove). The followers fetch again at once.
    pub fn roll_call(&mut self, now: Now, effects: &mut Vec<Effect>) -> RollCall {
        self.answer_parked(now, effects);
        RollCall { since: now.mono, end: self.log.next_offset() }
    }

    /// Checks whether `voter` could be removed now, and a majority of the others has answered `roll_call`.
    ///
    /// # Errors
    /// It cannot be removed. [`VoterChangeError::NoMajority`] may pass with the next fetches.
    pub fn may_remove(&self, now: Now, voter: ReplicaKey, roll_call: RollCall) -> Result<(), VoterChangeError> {
        self.check_majority(&self.changed(now, VoterChange::Remove(voter))?, |progress| {
            progress.fetched_at >= roll_call.since && progress.end >= roll_call.end
        })
    }

    /// If the voters among `ids` were cut off, would that end a quorum that normally survives it? If so, returns the
    /// others that are silent. Only the leader knows.
    #[must_use]
    pub fn depends_on(&self, now: Now, ids: &[BrokerId]) -> Option<Vec<BrokerId>> {
        let (Role::Leader(leader), voters) = (&self.role, self.log.voters()) else { return None };
        let timeout_ms = self.config.timers.fetch_timeout_ms;
        let is_present = |progress: &Progress| now.mono < progress.fetched_at.plus_ms(timeout_ms);
        let (named, others): (Vec<_>, Vec<_>) =
            voters.iter().map(|voter| voter.key).partition(|key| ids.contains(&key.id));
        let followers = others.iter().filter(|key| key.id != self.config.local.id);
        let silent = followers.filter(|key| !Self::progress_of(leader, **key).is_some_and(is_present));
        let silent = silent.map(|key| key.id).collect::<Vec<_>>();
        // A quorum of one or two depends on each voter at all times.
        let is_unusual = !named.is_empty() && named.len() + silent.len() > 1;
        (is_unusual && others.len() - silent.len() < voters.majority()).then_some(silent)
    }

    /// Checks whether a majority of `voters` is present.
    fn check_majority(
        &self,
        voters: &VoterSet,
        is_present: impl Fn(&Progress) -> bool,
    ) -> Result<(), VoterChangeError> {
        let Role::Leader(leader) = &self.role else { return Err(VoterChangeError::NotLeader) };
        let others = voters.iter().map(|voter| voter.key).filter(|key| *key != self.config.local);
        let silent = others.filter(|key| !Self::progress_of(leader, *key).is_some_and(&is_present));
        let silent = silent.map(|key| key.id).collect::<Vec<_>>();
        if voters.len() - silent.len() >= voters.majority() {
            Ok(())
        } else {
            Err(VoterChangeError::NoMajority(silent))
        }
    }

    /// Returns `voters` if a majority of them has fetched within the fetch timeout, and lags by less than that.
    fn with_majority(&self, now: Now, voters: VoterSet) -> Result<VoterSet, VoterChangeError> {
        let timeout_ms = self.config.timers.fetch_timeout_ms;
        self.check_majority(&voters, |progress| progress.keeps_up(now.mono, timeout_ms))?;
        Ok(voters)
    }

    /// The change that brings this replica closer to being a voter; `None` if it is one or cannot be one. If the node
    /// is a voter with another directory, that voter has to be removed first.
    #[must_use]
    pub fn wish(&self) -> Option<VoterChange> {
        if self.log.kraft_version() < NAMED_BY_THE_LOG || self.is_voter() || self.config.endpoints.is_empty() {
            return None;
        }
        let own = self.description();
        Some(match self.log.voters().get(own.key.id) {
            Some(old) => VoterChange::Remove(old.key),
            None => VoterChange::Add(own),
        })
    }

    /// Checks whether [`VoterChange::Upgrade`] is possible now. Returns the voters that advertise another address
    /// than the configured one, each with a request. Send it there first, as for [a new voter](Self::may_add): after
    /// the upgrade, nodes know no other address.
    ///
    /// # Errors
    /// The reason why it is not.
    pub fn may_upgrade(&self, now: Now) -> Result<Vec<(Voter, Request)>, VoterChangeError> {
        let is_untried = |voter: &&Voter| {
            let mut configured = self.log.voters().get(voter.key.id).into_iter().flat_map(|it| &it.endpoints);
            !self.is_sole_voter() && !configured.all(|endpoint| voter.endpoints.contains(endpoint))
        };
        let voters = self.upgraded(now)?;
        Ok(voters.iter().filter(is_untried).map(|voter| (voter.clone(), self.announcement(voter.key))).collect())
    }

    /// The configured voters, as they have described themselves.
    fn upgraded(&self, now: Now) -> Result<VoterSet, VoterChangeError> {
        let Role::Leader(leader) = &self.role else { return Err(VoterChangeError::NotLeader) };
        if self.log.kraft_version() >= NAMED_BY_THE_LOG {
            return Err(VoterChangeError::Upgraded);
        }
        if leader.high_watermark.is_none() {
            return Err(VoterChangeError::NotYet("the leader was only just elected"));
        }
        let own = self.description();
        let mut voters = VoterSet::default();
        for id in self.log.voters().iter().map(|voter| voter.key.id) {
            let voter = if id == own.key.id { Some(&own) } else { leader.described.get(&id) };
            let voter = voter.filter(|voter| voter.key.directory_id.is_some());
            let voter =
                voter.ok_or(VoterChangeError::NotYet("not all voters have identified themselves to the leader"))?;
            Self::check_level(voter, NAMED_BY_THE_LOG)?;
            let is_same = |one: &Endpoint, other: &Endpoint| (&one.host, one.port) == (&other.host, other.port);
            let shares =
                |other: &&Voter| voter.endpoints.iter().any(|one| other.endpoints.iter().any(|it| is_same(one, it)));
            if let Some(other) = voters.iter().find(shares) {
                return Err(VoterChangeError::SameAddress(other.key.id, id));
            }
            voters = voters.with(voter.clone());
        }
        self.with_majority(now, voters)
    }

    /// Records how a configured voter describes itself.
    pub(super) fn described(&mut self, voter: Voter) -> Result<(), VoterChangeError> {
        if self.log.voters().get(voter.key.id).is_none() {
            return Err(VoterChangeError::Unknown(voter.key));
        }
        Self::check_level(&voter, self.log.kraft_version())?;
        let Role::Leader(leader) = &mut self.role else { return Err(VoterChangeError::NotLeader) };
        leader.described.insert(voter.key.id, voter);
        Ok(())
    }

    fn changed(&self, now: Now, change: VoterChange) -> Result<VoterSet, VoterChangeError> {
        let Role::Leader(leader) = &self.role else { return Err(VoterChangeError::NotLeader) };
        let level = self.log.kraft_version();
        if level < 1 {
            return Err(VoterChangeError::Static(level));
        }
        let committed = leader.high_watermark.ok_or(VoterChangeError::NotYet("the leader was only just elected"))?;
        if self.log.voters_offset().is_none_or(|offset| offset >= committed) {
            return Err(VoterChangeError::NotYet("the previous voter change is not committed yet"));
        }
        let voters = self.log.voters();
        match change {
            VoterChange::Add(voter) => {
                if let Some(known) = voters.get(voter.key.id) {
                    return Err(VoterChangeError::Known(known.key));
                }
                Self::check_level(&voter, level)?;
                let progress = leader.progress.get(&voter.key);
                let has_caught_up = progress.is_some_and(|progress| {
                    progress.caught_up_at.is_some() && now.mono < progress.fetched_at.plus_ms(CAUGHT_UP_WITHIN_MS)
                });
                if !has_caught_up {
                    return Err(VoterChangeError::NotYet("the node has not caught up with the metadata log"));
                }
                self.with_majority(now, voters.with(voter))
            }
            VoterChange::Remove(key) => {
                let is_known = voters.get(key.id).is_some_and(|voter| voter.key == key);
                match is_known {
                    false => Err(VoterChangeError::Unknown(key)),
                    true if voters.len() == 1 => Err(VoterChangeError::Last),
                    true => self.with_majority(now, voters.without(key.id)),
                }
            }
            VoterChange::Update(voter) => {
                if voters.get(voter.key.id).is_none_or(|known| known.key != voter.key) {
                    return Err(VoterChangeError::Unknown(voter.key));
                }
                Self::check_level(&voter, level)?;
                Ok(voters.with(voter))
            }
            VoterChange::Upgrade => Err(VoterChangeError::Upgraded),
        }
    }

    fn check_level(voter: &Voter, level: i16) -> Result<(), VoterChangeError> {
        if voter.kraft_versions.contains(&level) { Ok(()) } else { Err(VoterChangeError::Unfit(level)) }
    }

    /// Whether the last change removed this node from the voters, and may not be committed yet.
    pub(super) fn may_still_be_voter(&self) -> bool {
        let Some(offset) = self.log.voters_offset().filter(|offset| self.high_watermark <= Some(*offset)) else {
            return false;
        };
        let (_, before) = self.log.before(offset);
        !self.is_voter() && before.is_some_and(|voters| voters.is_voter(self.config.local))
    }

    /// Whether this node leads, but the others have committed its removal.
    pub(super) fn has_removed_itself(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        !self.is_voter() && self.log.voters_offset() < leader.high_watermark
    }
}
