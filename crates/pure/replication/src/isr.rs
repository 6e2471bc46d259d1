//! The replicas that are in sync with a leader: how far its followers are, which of them leave the ISR, and which
//! return.
//!
//! ```text
//!                 lags for replica.lag.time.max.ms              the controller agrees
//!   in sync ────────────────────────────────────▶ proposal ────────────────────────────▶ out of sync
//!           ◀──────────────────────────────────── proposal ◀────────────────────────────
//!                 the controller agrees                has caught up, and its broker may join
//! ```
//!
//! The controller decides what the ISR is; the leader only proposes. Until the controller answers, the leader does not
//! know which of the two ISRs the controller has in its log. So the high watermark waits for the followers of both.
//! This set is Kafka's *maximal* ISR.
//!
//! The high watermark also waits for a follower that has caught up and is about to join. Otherwise the high watermark
//! of a leader that is alone in sync would always be ahead of the follower, and the follower could never join.
//!
//! If the controller rejects a follower, as it does while that broker is impaired, the leader ignores the follower
//! for a few seconds, or until a broker changes. Otherwise every fetch would repeat the proposal, and a stall would
//! block writes again.
//!
//! Unlike in Kafka, a follower joins only after it has saved the leader's log start offset. After a reassignment it
//! could lead at once, and deleted records would return.
//!
//! Pure: no IO, no clock, no randomness.
//!
//! Source: Kafka `Partition`, `Replica`, `PartitionState`; KIP-497, KIP-841, KIP-903.

use std::time::Duration;

use protocol::{
    ErrorCode, bugs,
    types::{BrokerId, LeaderEpoch, Monotonic, Offset},
};

mod replica_selector;

/// How long a leader ignores a follower that the controller has rejected.
const REJECTION_BACKOFF_MS: u64 = 5000;

/// The broker epoch of a follower that does not send its own. It may join without a check.
pub const NO_BROKER_EPOCH: i64 = -1;

/// A fetch from a follower.
#[derive(Clone, Copy, Debug)]
pub struct FollowerFetch {
    /// The follower.
    pub replica: BrokerId,
    /// The offset that it asks for. It has everything before that.
    pub offset: Offset,
    /// Where its log begins.
    pub log_start: Offset,
    /// The epoch of its registration, or [`NO_BROKER_EPOCH`].
    pub broker_epoch: i64,
    /// When the request arrived.
    pub at: Monotonic,
}

/// What the metadata says about a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerLiveness {
    /// The epoch of its registration.
    pub broker_epoch: i64,
    /// Whether it is unfenced and not shutting down.
    pub is_active: bool,
}

/// Why a fetch changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchRefused {
    /// The broker has no replica of this partition.
    NotAReplica,
    /// The broker has registered again since it sent the request.
    StaleBroker,
}

/// An ISR that the leader asks the controller for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    /// The epoch of the leader that asks.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch that the leader knows. The controller refuses an older one.
    pub partition_epoch: i32,
    /// The followers in the ISR, each with the broker epoch that it fetched with. The leader is always in the ISR.
    pub followers: Vec<(BrokerId, i64)>,
}

/// The controller's answer to a [`IsrProposal`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlterPartitionResult {
    /// The ISR has changed.
    Agreed {
        /// The epoch of the leader.
        leader_epoch: LeaderEpoch,
        /// The partition epoch after the change.
        partition_epoch: i32,
        /// The ISR, including the leader.
        isr: Vec<BrokerId>,
    },
    /// The ISR stays as it is.
    Refused(ErrorCode),
}

/// What to do after a [`AlterPartitionResult`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalOutcome {
    /// The ISR has changed.
    Changed,
    /// The proposal is gone. The leader may make another one.
    Dropped,
    /// The result is unknown. The leader waits for the metadata.
    AwaitMetadata,
    /// The leader has to send the same proposal again.
    Retry,
    /// The answer belongs to an earlier proposal.
    Late,
}

/// Whether the leader is waiting for an in-sync follower to fetch a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchState {
    /// It has not fetched in this leader epoch.
    NotStarted {
        /// Whether uncommitted records are waiting for it.
        is_behind: bool,
    },
    /// It has the whole log, so its fetch session may omit the partition.
    CaughtUp,
    /// It lacks records.
    Behind {
        /// Its last fetch or, if that was earlier, the append that left it behind.
        since: Monotonic,
    },
}

#[derive(Clone, Debug)]
struct Follower {
    id: BrokerId,
    /// Whether it is in the ISR, according to the controller's last answer.
    is_in_sync: bool,
    /// Whether it is an eligible leader replica, or may have just become one.
    is_in_elr: bool,
    /// Whether it is in the last known ELR. An unclean election clears the ELR, but may leave this set.
    is_last_known: bool,
    /// The end of its log; `None` until it has fetched from this leader.
    log_end: Option<Offset>,
    /// The start of its log.
    log_start: Offset,
    /// When it last fetched, and where the leader's log ended then.
    last_fetch: Option<(Monotonic, Offset)>,
    /// When it last had the whole log.
    caught_up: Option<Monotonic>,
    /// The broker epoch that it fetched with.
    broker_epoch: Option<i64>,
    /// Whether its broker was active when the metadata was last checked.
    is_active: bool,
    /// Whether its broker may be in an ISR.
    is_eligible: bool,
    /// Whether it has had the whole log recently, and so may be about to join.
    is_close: bool,
    /// Set if the controller has just refused to add it to the ISR.
    ignored_until: Option<Monotonic>,
}

impl Follower {
    fn new(id: BrokerId) -> Self {
        Self {
            id,
            is_in_sync: false,
            is_in_elr: false,
            is_last_known: false,
            log_end: None,
            log_start: Offset::ZERO,
            last_fetch: None,
            caught_up: None,
            broker_epoch: None,
            is_active: false,
            is_eligible: false,
            is_close: false,
            ignored_until: None,
        }
    }

    /// The follower may be dead or stalled, so the leader does not wait for it until it fetches again.
    fn forget_progress(&mut self) {
        (self.log_end, self.last_fetch, self.caught_up) = (None, None, None);
        (self.is_close, self.ignored_until) = (false, None);
    }

    fn may_join(&self) -> bool {
        self.is_eligible && self.ignored_until.is_none()
    }

    fn judge(&mut self, standing: Option<BrokerLiveness>) {
        self.is_active = standing.is_some_and(|known| known.is_active);
        self.is_eligible = match (self.broker_epoch, standing) {
            (Some(fetched), Some(known)) => {
                known.is_active && (fetched == NO_BROKER_EPOCH || fetched == known.broker_epoch)
            }
            _ => false,
        };
    }

    fn look(&mut self, leader_end: Offset, now: Monotonic, lag_max: Duration) {
        let has_all = self.log_end.is_some_and(|end| end >= leader_end);
        self.is_close = has_all || self.caught_up.is_some_and(|at| now.since(at) <= lag_max);
    }
}

/// The replicas other than the leader, and which of them are in sync. The default has none.
#[derive(Clone, Debug, Default)]
pub struct Isr {
    /// In the order of the metadata.
    followers: Vec<Follower>,
    partition_epoch: i32,
    proposal: Option<Box<IsrProposal>>,
}

impl Isr {
    /// The state of a broker that begins to lead.
    ///
    /// # Arguments
    /// - `followers`: the replicas without the leader.
    /// - `isr`: the replicas in sync, with or without the leader.
    #[must_use]
    pub fn new(followers: &[BrokerId], isr: &[BrokerId], partition_epoch: i32) -> Self {
        let mut new = Self { partition_epoch, ..Self::default() };
        new.assign(followers);
        new.settle(isr);
        new
    }

    fn assign(&mut self, followers: &[BrokerId]) {
        let mut known = std::mem::take(&mut self.followers);
        let mut follower = |id| match known.iter().position(|follower| follower.id == id) {
            Some(index) => known.swap_remove(index),
            None => Follower::new(id),
        };
        self.followers = followers.iter().map(|&id| follower(id)).collect();
    }

    fn settle(&mut self, isr: &[BrokerId]) {
        for follower in &mut self.followers {
            let was_in_sync = std::mem::replace(&mut follower.is_in_sync, isr.contains(&follower.id));
            if follower.is_in_sync {
                follower.ignored_until = None;
            } else if was_in_sync || follower.ignored_until.is_some() {
                follower.forget_progress();
            }
        }
        self.proposal = None;
    }

    /// Takes the replicas and the ISR from the metadata. An ISR that is older than the known one changes nothing.
    pub fn published(&mut self, followers: &[BrokerId], isr: &[BrokerId], partition_epoch: i32) {
        if partition_epoch < self.partition_epoch {
            return;
        }
        self.assign(followers);
        // With the same epoch, the controller's answer has arrived first, and there may be another proposal by now.
        if partition_epoch > self.partition_epoch {
            self.partition_epoch = partition_epoch;
            self.settle(isr);
        }
    }

    /// Sets the eligible leader replicas, and the last known ones that an unclean recovery could elect.
    pub fn set_elr(&mut self, elr: &[BrokerId], last_known: &[BrokerId]) {
        for follower in &mut self.followers {
            follower.is_in_elr = elr.contains(&follower.id);
            follower.is_last_known = last_known.contains(&follower.id);
        }
    }

    /// The same leader begins another epoch. Followers get new time to catch up.
    ///
    /// Their positions no longer count, because one metadata update can hold several changes: another leader may have
    /// made a follower truncate, or a reassignment may have removed it and added it again.
    pub fn begin_epoch(&mut self) {
        for follower in &mut self.followers {
            (follower.log_end, follower.log_start) = (None, Offset::ZERO);
            (follower.last_fetch, follower.caught_up, follower.is_close) = (None, None, false);
        }
    }

    /// Whether a broker is a follower of this partition.
    #[must_use]
    pub fn has_follower(&self, id: BrokerId) -> bool {
        self.followers.iter().any(|follower| follower.id == id)
    }

    /// The number of replicas, including the leader.
    #[must_use]
    pub fn replicas(&self) -> usize {
        self.followers.len() + 1
    }

    /// The number of replicas in sync, including the leader, according to the controller's last answer.
    #[must_use]
    pub fn size(&self) -> usize {
        self.followers.iter().filter(|follower| follower.is_in_sync).count() + 1
    }

    /// Whether the leader may be alone in the controller's ISR.
    #[must_use]
    pub fn may_be_alone(&self) -> bool {
        self.size() == 1 || self.proposal.as_ref().is_some_and(|proposal| proposal.followers.is_empty())
    }

    /// The last known partition epoch.
    #[must_use]
    pub fn partition_epoch(&self) -> i32 {
        self.partition_epoch
    }

    /// The followers in the ISR.
    pub fn in_sync(&self) -> impl Iterator<Item = BrokerId> {
        self.followers.iter().filter(|follower| follower.is_in_sync).map(|follower| follower.id)
    }

    /// The state of each follower in the ISR.
    pub fn fetch_states(
        &self,
        high_watermark: Offset,
        leader_end: Offset,
    ) -> impl Iterator<Item = (BrokerId, FetchState)> {
        self.followers.iter().filter(|follower| follower.is_in_sync).map(move |follower| {
            let is_behind = follower.log_end.unwrap_or(high_watermark) < leader_end;
            let state = match follower.last_fetch {
                None => FetchState::NotStarted { is_behind },
                Some((at, _)) if is_behind => FetchState::Behind { since: follower.caught_up.unwrap_or(at).max(at) },
                Some(_) => FetchState::CaughtUp,
            };
            (follower.id, state)
        })
    }

    /// Whether a broker is a follower in the ISR.
    #[must_use]
    pub fn is_in_sync(&self, id: BrokerId) -> bool {
        self.in_sync().any(|follower| follower == id)
    }

    /// Whether the last fetch of a follower from this leader was at `offset`.
    #[must_use]
    pub fn has_fetched_at(&self, id: BrokerId, offset: Offset) -> bool {
        self.followers.iter().any(|follower| follower.id == id && follower.log_end == Some(offset))
    }

    /// Whether a follower could win a clean election: it is in the maximal ISR, or an eligible leader replica.
    pub(crate) fn may_lead(&self, id: BrokerId) -> bool {
        self.is_proposed(id) || self.followers.iter().any(|it| it.id == id && (it.is_in_sync || it.is_in_elr))
    }

    /// Forgets how far a follower has fetched.
    pub(crate) fn forget_progress(&mut self, id: BrokerId) {
        self.followers.iter_mut().filter(|follower| follower.id == id).for_each(Follower::forget_progress);
    }

    /// The lowest log start of the followers that are fetching or could win a clean election; `None` if there are none.
    /// The others adopt the leader's log start before they rejoin the ISR.
    ///
    /// Source: Kafka `Partition.lowWatermarkIfLeader`, which only counts live brokers.
    #[must_use]
    pub fn low_watermark(&self) -> Option<Offset> {
        let counts = |follower: &&Follower| {
            self.may_lead(follower.id) || follower.is_last_known || follower.is_active && follower.log_end.is_some()
        };
        self.followers.iter().filter(counts).map(|follower| follower.log_start).min()
    }

    /// How far the high watermark may rise: the lowest of `own`, the leader's offset, and those of the followers that
    /// count.
    #[must_use]
    pub fn reached(&self, own: Offset) -> Offset {
        let counting = self.followers.iter().filter(|follower| self.counts(follower));
        let ends = counting.map(|follower| follower.log_end.unwrap_or(Offset::ZERO));
        ends.fold(own, Offset::min)
    }

    /// The lowest of `own` and the offsets of all followers. One that has stopped since its fetch may have nothing.
    #[must_use]
    pub fn reached_by_all(&self, own: Offset) -> Offset {
        let ends = self.followers.iter().map(|follower| follower.log_end.filter(|_| follower.is_eligible));
        ends.map(|end| end.unwrap_or(Offset::ZERO)).fold(own, Offset::min)
    }

    fn counts(&self, follower: &Follower) -> bool {
        follower.is_in_sync || follower.is_close && follower.may_join() || self.is_proposed(follower.id)
    }

    /// Whether the high watermark waits for a follower, and so do producers with acks=all.
    #[must_use]
    pub fn waits_for(&self, id: BrokerId) -> bool {
        self.followers.iter().any(|follower| follower.id == id && self.counts(follower))
    }

    /// Whether the controller still has to answer. Two changes at a time could undo each other.
    fn is_asking(&self) -> bool {
        self.proposal.is_some() && !bugs::on("two-changes-of-the-isr")
    }

    fn is_proposed(&self, id: BrokerId) -> bool {
        self.proposal.as_ref().is_some_and(|proposal| proposal.followers.iter().any(|(known, _)| *known == id))
    }

    /// Records how far a follower is.
    ///
    /// # Arguments
    /// - `leader_end`: where the leader's log ended when it was read for this fetch.
    /// - `standing`: what the metadata says about the follower's broker; `None` if it is not registered.
    ///
    /// # Errors
    /// See [`FetchRefused`].
    pub fn fetched(
        &mut self,
        fetched: &FollowerFetch,
        leader_end: Offset,
        standing: Option<BrokerLiveness>,
        lag_max: Duration,
    ) -> Result<(), FetchRefused> {
        let FollowerFetch { replica, offset, log_start, broker_epoch, at } = *fetched;
        let known = self.followers.iter_mut().find(|follower| follower.id == replica);
        let follower = known.ok_or(FetchRefused::NotAReplica)?;
        let is_former = standing.is_some_and(|known| known.broker_epoch > broker_epoch);
        if broker_epoch != NO_BROKER_EPOCH && is_former && !bugs::on("fetch-from-before-restart-counts") {
            return Err(FetchRefused::StaleBroker);
        }
        if follower.ignored_until.is_some_and(|until| until <= at) {
            follower.forget_progress();
        }
        // A follower may never reach the end of a log that grows all the time. So it is enough to have everything that
        // existed at its previous fetch.
        let caught_up = match follower.last_fetch {
            _ if offset >= leader_end => Some(at),
            Some((before, end)) if offset >= end => Some(before),
            _ => None,
        };
        follower.caught_up = follower.caught_up.max(caught_up);
        let known_end = follower.last_fetch.map_or(leader_end, |(_, end)| end.max(leader_end));
        follower.last_fetch = Some((at, known_end));
        (follower.log_end, follower.log_start) = (Some(offset), log_start);
        follower.broker_epoch = Some(broker_epoch);
        follower.judge(standing);
        follower.look(leader_end, at, lag_max);
        Ok(())
    }

    /// Records that the leader's log has grown beyond `end`. Followers that had all of it were in sync until now: a
    /// follower does not keep asking for partitions that get no records.
    pub fn left_behind(&mut self, end: Offset, now: Monotonic) {
        for follower in self.followers.iter_mut().filter(|follower| follower.log_end.is_some_and(|has| has >= end)) {
            follower.caught_up = follower.caught_up.max(Some(now));
        }
    }

    /// Applies changes to brokers in the metadata.
    pub fn brokers_changed(&mut self, standing: &dyn Fn(BrokerId) -> Option<BrokerLiveness>) {
        self.followers.iter_mut().for_each(|follower| follower.judge(standing(follower.id)));
        // The controller also rejects a broker that is restarting, and that one must not have to wait.
        self.followers.iter_mut().filter(|it| it.ignored_until.is_some()).for_each(Follower::forget_progress);
    }

    /// Proposes to add followers that have caught up. Returns whether there is a new proposal.
    ///
    /// # Arguments
    /// - `from`: how much a follower must have: everything below the high watermark, and everything that was in the log
    ///   when the leader's epoch began, because that may be committed without the leader knowing it.
    /// - `start`: where the leader's log begins. A follower that begins earlier may have missed a deletion, and would
    ///   bring those records back as leader. A reassignment lets it lead at once.
    pub fn expand(&mut self, epoch: LeaderEpoch, from: Offset, start: Offset) -> bool {
        let joins = |follower: &Follower| {
            // Old versions of Fetch have no start.
            let has_deleted = !(Offset::ZERO..start).contains(&follower.log_start);
            let has_all = follower.log_end.is_some_and(|end| end >= from);
            !follower.is_in_sync && follower.may_join() && has_all && has_deleted
        };
        if self.is_asking() || !self.followers.iter().any(joins) {
            return false;
        }
        self.propose(epoch, |follower| follower.is_in_sync || joins(follower));
        true
    }

    /// Proposes to remove followers that have lagged for longer than `lag_max`. Returns whether there is a new
    /// proposal. Call this regularly, because silent followers trigger nothing else.
    pub fn shrink(&mut self, epoch: LeaderEpoch, leader_end: Offset, now: Monotonic, lag_max: Duration) -> bool {
        for follower in &mut self.followers {
            if follower.is_in_sync && follower.caught_up.is_none() {
                // The follower has not fetched from this leader yet. Its time begins now.
                follower.caught_up = Some(now);
            }
            follower.look(leader_end, now, lag_max);
        }
        if self.is_asking() || self.followers.iter().all(|follower| !follower.is_in_sync || follower.is_close) {
            return false;
        }
        self.propose(epoch, |follower| follower.is_in_sync && follower.is_close);
        true
    }

    /// Proposes the ISR as it is, which tells the controller that this leader has taken over. Returns whether there is
    /// a new proposal.
    pub fn confirm(&mut self, epoch: LeaderEpoch) -> bool {
        if self.is_asking() {
            return false;
        }
        self.propose(epoch, |follower| follower.is_in_sync);
        true
    }

    /// Whether time alone can change the result of [`shrink`](Self::shrink), which has just been called.
    #[must_use]
    pub fn has_lagging_follower(&self, leader_end: Offset) -> bool {
        let counting = self.followers.iter().filter(|follower| follower.is_in_sync || follower.is_close);
        counting.map(|follower| follower.log_end).any(|end| end.is_none_or(|end| end < leader_end))
    }

    fn propose(&mut self, leader_epoch: LeaderEpoch, is_member: impl Fn(&Follower) -> bool) {
        let members = self.followers.iter().filter(|follower| is_member(follower));
        let followers = members.map(|follower| (follower.id, follower.broker_epoch.unwrap_or(NO_BROKER_EPOCH)));
        let proposal =
            IsrProposal { leader_epoch, partition_epoch: self.partition_epoch, followers: followers.collect() };
        self.proposal = Some(Box::new(proposal));
    }

    /// What to ask the controller, repeatedly, until it answers.
    #[must_use]
    pub fn proposal(&self) -> Option<&IsrProposal> {
        self.proposal.as_deref()
    }

    /// Takes the controller's answer to a proposal.
    pub fn answered(&mut self, asked: &IsrProposal, verdict: &AlterPartitionResult) -> ProposalOutcome {
        if self.proposal() != Some(asked) {
            return ProposalOutcome::Late;
        }
        match verdict {
            AlterPartitionResult::Agreed { leader_epoch, partition_epoch, isr } => {
                if *leader_epoch != asked.leader_epoch || *partition_epoch < self.partition_epoch {
                    return ProposalOutcome::AwaitMetadata;
                }
                self.partition_epoch = *partition_epoch;
                self.settle(isr);
                ProposalOutcome::Changed
            }
            // With these errors, the controller knows this partition epoch and has not changed it.
            AlterPartitionResult::Refused(
                code @ (ErrorCode::INELIGIBLE_REPLICA | ErrorCode::OPERATION_NOT_ATTEMPTED),
            ) => {
                for follower in self.followers.iter_mut().filter(|follower| !follower.is_in_sync) {
                    let is_proposed = asked.followers.iter().any(|(id, _)| *id == follower.id);
                    if is_proposed && *code == ErrorCode::INELIGIBLE_REPLICA {
                        follower.ignored_until = follower.last_fetch.map(|(at, _)| at.plus_ms(REJECTION_BACKOFF_MS));
                    }
                }
                self.proposal = None;
                ProposalOutcome::Dropped
            }
            // The controller may have applied an earlier request whose answer was lost. The metadata will show it.
            AlterPartitionResult::Refused(
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                | ErrorCode::UNKNOWN_TOPIC_ID
                | ErrorCode::FENCED_LEADER_EPOCH
                | ErrorCode::INVALID_UPDATE_VERSION
                | ErrorCode::INVALID_REQUEST
                | ErrorCode::NEW_LEADER_ELECTED,
            ) => ProposalOutcome::AwaitMetadata,
            AlterPartitionResult::Refused(_) => ProposalOutcome::Retry,
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
