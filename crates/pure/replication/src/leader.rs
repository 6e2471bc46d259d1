//! The leader's part of replication: which records are committed, and which requests wait for them.
//!
//! ```text
//!        log start      high watermark    a follower      durable        log end
//!            │                │               │              │              │
//!            ├════════════════╪───────────────┼──────────────┼──────────────┤
//!            ══ committed: consumers may read it, and acks=all has been answered
//! ```
//!
//! The *high watermark* is the offset after the last committed record. It never decreases under the same leader. A
//! record is committed once all replicas in sync have it ([`isr`](crate::isr)), while there are at least
//! `min.insync.replicas` of them. With fewer, the high watermark stands still, and acks=all is refused. The same holds
//! while they violate the partition's [`IsrRule`].
//!
//! There is one exception. A new leader may know only an old high watermark, so the records that it began with count
//! once every replica has them. Otherwise, followers on full disks would wait for ever: they cannot catch up until old
//! segments have left for the remote store, and only committed segments are copied.
//!
//! [`Durability`] defines when the leader has a record: when it is in the page cache, which survives a `kill -9`, or
//! when it is on disk, which also survives a power cut. Followers of a partition that needs the disk sync before they
//! fetch further, so for them an offset means the same.
//!
//! `flush.messages` asks for a sync whenever that many records are not on disk. The last of them are then committed
//! only after the sync, and a Produce request with acks=1 waits for it too.
//!
//! Produce requests wait here in the order of their offsets. When the high watermark advances, only the completed ones
//! at the front have to be checked.
//!
//! Unlike in Kafka, a new leader below `min.insync.replicas` still raises the high watermark over earlier epochs'
//! records that every replica has. Otherwise they could not move from full disks to the remote store.
//!
//! Pure: no IO, no clock, no randomness. The caller handles timeouts.
//!
//! Source: Kafka `Partition.maybeIncrementLeaderHW`, `DelayedProduce`.

use std::{collections::VecDeque, time::Duration};

use protocol::{
    bugs,
    types::{BrokerId, LeaderEpoch, Monotonic, Offset, OffsetRange},
};

use crate::{
    follower::EpochEnd,
    isr::{AlterPartitionResult, BrokerLiveness, FetchRefused, FollowerFetch, Isr, IsrProposal, ProposalOutcome},
};

/// What a record survives after it was acknowledged with acks=all; the config `milena.durability`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// A crash of the process, as in Kafka: a record is committed once it is in the page cache.
    ProcessCrash,
    /// The crash of any one machine: as `ProcessCrash` while several replicas are in sync, and as `PowerLoss` while the
    /// leader is alone.
    MachineCrash,
    /// A power cut: a record is committed once `fdatasync` has returned.
    PowerLoss,
}

/// A requirement for committing records that depends on which replicas are in sync, such as on their racks.
pub trait IsrRule: std::fmt::Debug + Send + Sync {
    /// Whether the ISR that the controller has confirmed meets it. A pending expansion does not count, because it may
    /// be rejected. A pending shrink does not either, because the high watermark still waits for those followers.
    fn is_met(&self, isr: &Isr) -> bool;
}

/// The leader of a partition. `W` is the caller's data for each waiting request.
#[derive(Debug)]
pub struct Leader<W> {
    epoch: LeaderEpoch,
    durability: Durability,
    /// Never above `log_end`, and never decreases.
    high_watermark: Offset,
    log_end: Offset,
    /// Never above `log_end`, and never decreases.
    durable: Offset,
    /// A sync is required when this many records are not on disk; at least 1.
    flush_messages: i64,
    /// `min.insync.replicas`.
    min_isr: usize,
    rule: Option<Box<dyn IsrRule>>,
    isr: Isr,
    /// Where the log ended when the epoch began.
    epoch_start: Offset,
    /// Produce requests, in ascending order of the offset that they wait for.
    waiting: VecDeque<(Offset, W)>,
    /// The same, for requests that only wait for the disk.
    flushing: VecDeque<(Offset, W)>,
    /// The same, for requests that wait until everything is committed and on disk.
    lasting: VecDeque<(Offset, W)>,
    /// Requests that wait until the followers have deleted the records below an offset.
    deleting: Vec<(Offset, W)>,
}

impl<W> Leader<W> {
    /// The leader of a partition with one replica in `epoch`, for a log that ends at `log_end` and is synced below
    /// `durable`.
    ///
    /// After a restart, everything in the log is committed, because there is no other replica that could disagree.
    ///
    /// # Panics
    /// If `durable` is above `log_end`.
    #[must_use]
    pub fn new(epoch: LeaderEpoch, durability: Durability, log_end: Offset, durable: Offset) -> Self {
        let mut leader = Self::of(Isr::default(), epoch, log_end, durable, Offset::ZERO);
        leader.set_durability(durability, i64::MAX);
        leader.advance();
        leader
    }

    /// The leader of a partition with any number of replicas, which has no information about its followers yet. The
    /// high watermark stays where it is until [`advance`](Self::advance), so that the caller can apply settings first.
    ///
    /// # Panics
    /// If `durable` is above `log_end`.
    #[must_use]
    pub fn of(isr: Isr, epoch: LeaderEpoch, log_end: Offset, durable: Offset, high_watermark: Offset) -> Self {
        assert!(durable <= log_end, "more is durable ({durable}) than there is ({log_end})");
        Self {
            epoch,
            durability: Durability::ProcessCrash,
            high_watermark: high_watermark.min(log_end),
            log_end,
            durable,
            flush_messages: i64::MAX,
            min_isr: 1,
            rule: None,
            isr,
            epoch_start: log_end,
            waiting: VecDeque::new(),
            flushing: VecDeque::new(),
            lasting: VecDeque::new(),
            deleting: Vec::new(),
        }
    }

    fn committed(&self) -> Offset {
        let own = if self.needs_disk() || self.must_flush() { self.durable } else { self.log_end };
        if !self.has_enough_replicas() && !bugs::on("commits-below-min-isr") {
            return self.isr.reached_by_all(own.min(self.epoch_start));
        }
        self.isr.reached(own)
    }

    /// Whether a record counts for the leader only once it is on disk.
    fn needs_disk(&self) -> bool {
        match self.durability {
            Durability::ProcessCrash => false,
            Durability::MachineCrash => self.isr.may_be_alone(),
            Durability::PowerLoss => true,
        }
    }

    /// Whether at least `min.insync.replicas` replicas are in sync, or all if there are fewer, and they meet the
    /// [`IsrRule`]. Otherwise nothing can be committed.
    #[must_use]
    pub fn has_enough_replicas(&self) -> bool {
        self.isr.size() >= self.min_isr.min(self.isr.replicas())
            && self.rule.as_ref().is_none_or(|rule| rule.is_met(&self.isr))
    }

    /// Whether `flush.messages` requires a sync before the last records are acknowledged.
    ///
    /// Source: Kafka `UnifiedLog.append`, which flushes before it returns.
    #[must_use]
    pub fn must_flush(&self) -> bool {
        !self.is_flushed(self.log_end)
    }

    /// Whether fewer than `flush.messages` of the records below `end` are not on disk.
    fn is_flushed(&self, end: Offset) -> bool {
        end.0 - self.durable.0 < self.flush_messages
    }

    /// The leader epoch.
    #[must_use]
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The offset after the last committed record.
    #[must_use]
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Whether a sync is due: because records must be on disk to be committed, or because a request waits for the disk.
    #[must_use]
    pub fn wants_sync(&self) -> bool {
        let is_awaited = self.lasting.back().is_some_and(|(end, _)| *end > self.durable);
        self.must_flush() || is_awaited || self.needs_disk() && self.durable < self.log_end
    }

    /// Whether the high watermark has reached the offset at which this epoch began. Before that, readers could see
    /// fewer records than the previous leader showed them.
    #[must_use]
    pub fn is_high_watermark_current(&self) -> bool {
        self.high_watermark >= self.epoch_start
    }

    /// The same leader continues in a later epoch. Waiting requests keep waiting.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        self.isr.begin_epoch();
        (self.epoch, self.epoch_start) = (epoch, self.log_end);
    }

    /// Sets `min.insync.replicas`.
    pub fn set_min_isr(&mut self, replicas: usize) {
        self.min_isr = replicas;
    }

    /// See [`Isr::set_elr`].
    pub fn set_elr(&mut self, elr: &[BrokerId], last_known: &[BrokerId]) {
        self.isr.set_elr(elr, last_known);
    }

    /// Sets or removes the further requirement on the ISR.
    pub fn set_rule(&mut self, rule: Option<Box<dyn IsrRule>>) {
        self.rule = rule;
    }

    /// Changes the topic's durability and `flush.messages`. Committed records stay committed: the high watermark does
    /// not decrease.
    pub fn set_durability(&mut self, durability: Durability, flush_messages: i64) {
        self.durability = durability;
        self.flush_messages = flush_messages.max(1);
    }

    /// Call this when the log has grown to `log_end`. Returns whether the high watermark has moved.
    ///
    /// # Panics
    /// If the log became shorter. Only followers truncate.
    pub fn on_append(&mut self, log_end: Offset, now: Monotonic) -> bool {
        assert!(log_end >= self.log_end, "the log fell from {} to {log_end}", self.log_end);
        self.isr.left_behind(self.log_end, now);
        self.log_end = log_end;
        self.advance()
    }

    /// Call this when everything below `durable` is on disk. Returns whether the high watermark has moved.
    pub fn synced(&mut self, durable: Offset) -> bool {
        self.durable = self.durable.max(durable.min(self.log_end));
        self.advance()
    }

    /// Moves the high watermark if more is committed. Returns whether it has moved. Call this after a change to the
    /// settings; the other methods call it themselves.
    pub fn advance(&mut self) -> bool {
        let committed = self.committed();
        let moved = committed > self.high_watermark;
        self.high_watermark = self.high_watermark.max(committed);
        moved
    }

    /// Records how far a follower is. Returns whether the high watermark has moved, and whether there is a new
    /// [`proposal`](Self::proposal).
    ///
    /// # Arguments
    /// - `log`: the offsets of the leader's log when it was read for this fetch. For the others, see
    ///   [`Isr::update_follower_fetch_state`].
    ///
    /// # Errors
    /// See [`FetchRefused`].
    pub fn update_follower_fetch_state(
        &mut self,
        fetched: &FollowerFetch,
        log: OffsetRange,
        standing: Option<BrokerLiveness>,
        lag_max: Duration,
    ) -> Result<(bool, bool), FetchRefused> {
        self.isr.fetched(fetched, log.end, standing, lag_max)?;
        let needed = if bugs::on("joins-at-high-watermark") { Offset::ZERO } else { self.epoch_start };
        let proposes = self.isr.expand(self.epoch, self.high_watermark.max(needed), log.start);
        Ok((self.advance(), proposes))
    }

    /// Decides whether a follower whose log [is blank](crate::follower::is_blank) at `offset` must restart at the
    /// leader's `log_start`. If so, returns the diverging epoch to respond with, and the fetch must not be recorded.
    ///
    /// The follower may have deleted other records than those that the leader has below `offset`. After an unclean
    /// election those are new, and if the follower led later, the other replicas would delete them too. Apache Kafka
    /// accepts such a fetch.
    ///
    /// A follower that could win a clean election keeps its offset, because its end must not go back. It has been in
    /// sync since the last unclean election, so its start is from a deletion that this leader has missed.
    pub fn restart_blank_follower(&mut self, id: BrokerId, offset: Offset, log_start: Offset) -> Option<EpochEnd> {
        let restarts = offset > log_start && !bugs::on("blank-follower-keeps-start") && self.allow_restart(id);
        restarts.then_some(EpochEnd { epoch: self.epoch, end: log_start })
    }

    /// Prepares to make a follower start its log over. Returns `false` if it could win a clean election, and so must
    /// keep its log.
    pub fn allow_restart(&mut self, id: BrokerId) -> bool {
        if self.isr.may_lead(id) {
            return false;
        }
        // Otherwise an earlier fetch could still admit it to the ISR.
        self.isr.forget_progress(id);
        true
    }

    /// Checks which followers have lagged for too long. Returns the same as
    /// [`update_follower_fetch_state`](Self::update_follower_fetch_state).
    pub fn maybe_shrink_isr(&mut self, now: Monotonic, lag_max: Duration) -> (bool, bool) {
        let proposes = self.isr.shrink(self.epoch, self.log_end, now, lag_max);
        (self.advance(), proposes)
    }

    /// See [`Isr::confirm`].
    pub fn confirm_isr(&mut self) -> bool {
        self.isr.confirm(self.epoch)
    }

    /// Applies changes to brokers in the metadata. Returns whether the high watermark has moved.
    pub fn brokers_changed(&mut self, standing: &dyn Fn(BrokerId) -> Option<BrokerLiveness>) -> bool {
        self.isr.brokers_changed(standing);
        self.advance()
    }

    /// Takes the replicas and the ISR from the metadata. Returns whether the high watermark has moved.
    pub fn published(&mut self, followers: &[BrokerId], isr: &[BrokerId], partition_epoch: i32) -> bool {
        self.isr.published(followers, isr, partition_epoch);
        self.advance()
    }

    /// The replicas, and which of them are in sync.
    #[must_use]
    pub fn isr(&self) -> &Isr {
        &self.isr
    }

    /// The change of the ISR to ask the controller for.
    #[must_use]
    pub fn proposal(&self) -> Option<&IsrProposal> {
        self.isr.proposal()
    }

    /// Takes the controller's answer to a proposal. Returns whether the high watermark has moved, and what to do next.
    pub fn on_alter_partition_result(
        &mut self,
        asked: &IsrProposal,
        verdict: &AlterPartitionResult,
    ) -> (bool, ProposalOutcome) {
        let settled = self.isr.answered(asked, verdict);
        (!bugs::on("shrunk-isr-commits-nothing") && self.advance(), settled)
    }

    /// Keeps `waiter` until everything below `end` is committed.
    ///
    /// # Panics
    /// If an earlier waiter waits for a higher offset: they must arrive in the order of their appends.
    pub fn wait_for_commit(&mut self, end: Offset, waiter: W) {
        assert!(self.waiting.back().is_none_or(|(last, _)| *last <= end), "waiters come in offset order");
        self.waiting.push_back((end, waiter));
    }

    /// Keeps `waiter` until the records that are in the log now no longer require a sync
    /// ([`must_flush`](Self::must_flush)).
    pub fn wait_for_flush(&mut self, waiter: W) {
        self.flushing.push_back((self.log_end, waiter));
    }

    /// Keeps `waiter` until everything that is in the log now is committed and on the leader's disk, whatever the
    /// topic's durability.
    pub fn wait_for_disk(&mut self, waiter: W) {
        self.lasting.push_back((self.log_end, waiter));
    }

    /// Whether the followers [that matter](Isr::low_watermark) have deleted the records below `start`.
    #[must_use]
    pub fn followers_deleted_before(&self, start: Offset) -> bool {
        self.isr.low_watermark().is_none_or(|low| low >= start)
    }

    /// Keeps `waiter` until the records below `start` [are deleted](Self::followers_deleted_before).
    pub fn wait_for_deletion(&mut self, start: Offset, waiter: W) {
        self.deleting.push((start, waiter));
    }

    /// Drops waiters for a deletion. They would pile up while an eligible leader replica is down.
    pub fn remove_deletion_waiters(&mut self, has_timed_out: impl Fn(&W) -> bool) {
        self.deleting.retain(|(_, waiter)| !has_timed_out(waiter));
    }

    /// Removes the next waiter whose condition is met.
    pub fn pop_done(&mut self) -> Option<W> {
        let (waiting, flushing) = (self.waiting.front(), self.flushing.front());
        let done = if waiting.is_some_and(|(end, _)| *end <= self.high_watermark) {
            self.waiting.pop_front()
        } else if flushing.is_some_and(|(end, _)| self.is_flushed(*end)) {
            self.flushing.pop_front()
        } else if self.lasting.front().is_some_and(|(end, _)| *end <= self.high_watermark.min(self.durable)) {
            self.lasting.pop_front()
        } else {
            let deleted = self.deleting.iter().position(|(start, _)| self.followers_deleted_before(*start));
            deleted.map(|at| self.deleting.swap_remove(at))
        };
        done.map(|(_, waiter)| waiter)
    }

    /// Removes all waiters, because the log has failed and nothing more will be committed.
    pub fn drain(&mut self) -> impl Iterator<Item = W> {
        let waiting = self.waiting.drain(..).chain(self.flushing.drain(..)).chain(self.lasting.drain(..));
        waiting.chain(self.deleting.drain(..)).map(|(_, waiter)| waiter)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn in_the_page_cache_a_record_counts_at_once() {
        let mut leader = Leader::<()>::new(LeaderEpoch(0), Durability::ProcessCrash, Offset(3), Offset(0));
        assert_eq!(leader.high_watermark(), Offset(3));
        assert!(leader.on_append(Offset(5), Monotonic(0)));
        assert_eq!(leader.high_watermark(), Offset(5));
    }

    #[test]
    fn under_power_loss_it_counts_once_the_disk_has_it() {
        let mut leader = Leader::new(LeaderEpoch(0), Durability::PowerLoss, Offset(0), Offset(0));
        assert!(!leader.on_append(Offset(5), Monotonic(0)));
        leader.wait_for_commit(Offset(5), "five");
        assert_eq!(leader.pop_done(), None);
        assert!(!leader.synced(Offset(0)));
        assert!(leader.synced(Offset(5)));
        assert_eq!(leader.pop_done(), Some("five"));
    }

    #[test]
    fn a_promise_given_stays_given_when_durability_is_raised() {
        let mut leader = Leader::<()>::new(LeaderEpoch(0), Durability::ProcessCrash, Offset(3), Offset(0));
        leader.set_durability(Durability::PowerLoss, i64::MAX);
        assert!(!leader.synced(Offset(1)));
        assert_eq!(leader.high_watermark(), Offset(3));
    }

    #[test]
    fn the_disk_is_asked_each_time_flush_messages_records_are_not_on_it() {
        let mut leader = Leader::new(LeaderEpoch(0), Durability::ProcessCrash, Offset(0), Offset(0));
        leader.set_durability(Durability::ProcessCrash, 3);
        leader.on_append(Offset(2), Monotonic(0));
        assert_eq!((leader.must_flush(), leader.wants_sync(), leader.high_watermark()), (false, false, Offset(2)));
        leader.on_append(Offset(4), Monotonic(0));
        assert_eq!((leader.must_flush(), leader.wants_sync(), leader.high_watermark()), (true, true, Offset(2)));
        leader.wait_for_flush("acks=1");
        leader.wait_for_commit(Offset(4), "acks=all");
        leader.synced(Offset(1));
        assert_eq!((leader.pop_done(), leader.must_flush()), (None, true));
        // Two unsynced records are already the limit.
        leader.synced(Offset(2));
        assert_eq!([(); 3].map(|()| leader.pop_done()), [Some("acks=all"), Some("acks=1"), None]);
        assert_eq!((leader.wants_sync(), leader.high_watermark()), (false, Offset(4)));
    }

    #[test]
    fn what_has_to_last_waits_for_the_disk_whatever_the_durability() {
        let mut leader = Leader::new(LeaderEpoch(0), Durability::ProcessCrash, Offset(0), Offset(0));
        assert!(leader.on_append(Offset(3), Monotonic(0)));
        assert!(!leader.wants_sync());
        leader.wait_for_disk("marker");
        assert_eq!((leader.wants_sync(), leader.pop_done()), (true, None));
        leader.on_append(Offset(5), Monotonic(0));
        leader.synced(Offset(3));
        assert_eq!((leader.pop_done(), leader.wants_sync()), (Some("marker"), false));
    }

    proptest! {
        #[test]
        fn the_high_watermark_never_falls_and_nobody_is_answered_early(
            steps in proptest::collection::vec((any::<bool>(), 0i64..5, any::<bool>()), 0..50)
        ) {
            let mut leader = Leader::new(LeaderEpoch(0), Durability::PowerLoss, Offset(0), Offset(0));
            let (mut end, mut last) = (0, Offset(0));
            for (append, count, wait) in steps {
                if append {
                    end += count;
                    leader.on_append(Offset(end), Monotonic(0));
                    if wait {
                        leader.wait_for_commit(Offset(end), end);
                    }
                } else {
                    leader.synced(Offset(end - count));
                }
                prop_assert!(leader.high_watermark() >= last && leader.high_watermark() <= Offset(end));
                last = leader.high_watermark();
                while let Some(answered) = leader.pop_done() {
                    prop_assert!(Offset(answered) <= last);
                }
            }
            leader.synced(Offset(end));
            while leader.pop_done().is_some() {}
            prop_assert_eq!(leader.drain().count(), 0, "everyone is answered once all is durable");
        }
    }
}
