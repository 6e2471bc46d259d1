//! How a follower begins when its leader has the next records only in the remote store.
//!
//! It does not copy them back to its disk. It takes the leader epochs and the producers from the copy that ends where
//! the leader's disk begins, and continues there. So a new replica only copies what is on the leader's disk.
//!
//! A leader without records begins behind the last copy. Its disk is new, and there is no other replica.
//!
//! The last copy may end inside transactions, and then their markers are lost with the old disk. Nobody knows how they
//! ended, so a leader aborts them before it serves anybody. Its log shows whether that is still to do. So it does not
//! matter how it came to lead: with a new disk, after a [restore](super::store::restore), after a crash half way, or
//! as a follower that had begun behind a copy.
//!
//! The fetcher finds out where a follower begins. The worker that opens copies does the rest, because the store may
//! take long.
//!
//! Source: Kafka `TierStateMachine`.

use std::sync::Arc;

use metadata::mirror::Truncation;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{LeaderEpoch, Now, Offset},
};
use replica_manager::{Partition, RemoteLog, ReplicaManager, TierState};
use replication::remote_log::{Copies, Copy, PartitionKey};

use super::RemoteLogManager;

const LOG_TARGET: &str = "milena_broker::replicas::remote::tier_state";

/// The replicas that wait to begin behind their copies.
#[derive(Debug, Default)]
pub(crate) struct TierStates {
    pub(crate) wanted: SortedMap<PartitionKey, TierState>,
    /// The leaders that have to abort transactions first.
    pub(crate) aborting: SortedSet<PartitionKey>,
    /// The replicas that have lost the producer snapshot at their first local segment.
    pub(crate) restoring: SortedSet<PartitionKey>,
    /// Why they cannot continue. Each reason is logged once.
    pub(crate) stuck: SortedMap<PartitionKey, String>,
}

/// The segment after which a leader without records continues. A mirror's `truncation` leaves the remote segments in
/// place, so those with only truncated records do not count.
pub(crate) fn last_segment(copies: &Copies, truncation: Option<Truncation>) -> Option<&Copy> {
    copies.newest(|copy| truncated_from(copy, truncation).is_none_or(|from| copy.offsets.start < from))
}

/// The offset of a mirror's `truncation`, if that has removed records of `copy`.
pub(crate) fn truncated_from(copy: &Copy, truncation: Option<Truncation>) -> Option<Offset> {
    let (Truncation { offset, leader_epoch }, (last_epoch, _)) = truncation.zip(copy.epochs.last())?;
    (*last_epoch < leader_epoch && offset < copy.offsets.end).then_some(offset)
}

impl RemoteLogManager {
    /// Lets a leader without records begin behind the last copy, if there is one.
    pub(crate) fn continue_leader(&self, partition: &Partition) {
        if partition.lacks_markers() {
            self.abort_soon(partition.key());
        }
        if !partition.lacks_records() {
            return;
        }
        let (key, end) = (partition.key(), partition.log_end());
        let truncation = partition.config().truncation(partition.index());
        let cache = self.segment_metadata.lock();
        let Some(copies) = cache.copies.get(&key).filter(|_| cache.is_loaded(key)) else { return };
        let Some(newest) = last_segment(copies, truncation).filter(|newest| newest.offsets.end > end) else { return };
        let log_start = copies.start(&newest.epochs, newest.offsets.start).max(end);
        let epoch = newest.epochs.last().map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch);
        let state = TierState { asked: None, log_start, from: newest.offsets.end, epoch };
        if let Some(from) = truncated_from(newest, truncation) {
            // A log cannot end inside a remote segment, and the rest of this one has no other copy.
            tracing::warn!(
                target: LOG_TARGET,
                ?partition, %from, to = %state.from,
                "the leader resumes after a remote segment with records that its mirror had truncated"
            );
        }
        drop(cache);
        protocol::mark!("tiers.leader-skips-remote-records");
        self.request_tier_state(partition.key(), state);
    }

    pub(crate) fn abort_soon(&self, key: PartitionKey) {
        if self.tier_states.lock().aborting.insert(key) {
            self.opening.notify_one();
        }
    }

    /// Why a leader cannot begin behind its copies, and so serves nobody.
    pub(crate) fn why_stuck(&self, partition: &Partition) -> Option<String> {
        let reason = self.tier_states.lock().stuck.get(&partition.key()).cloned()?;
        let name = format!("{}-{}", partition.topic(), partition.index());
        if partition.lacks_markers() {
            return Some(format!(
                "{name} cannot abort the transactions that are open in its remote segments: {reason}"
            ));
        }
        partition
            .lacks_records()
            .then(|| format!("{name} is on a new disk and cannot resume after its remote segments: {reason}"))
    }

    /// Lets the next follower begin. Returns `false` if there is none.
    pub(crate) fn begin_next(&self, replicas: &ReplicaManager, now: Now) -> bool {
        let aborting = self.tier_states.lock().aborting.pop_first();
        if let Some(key) = aborting {
            if let Some(partition) = replicas.open_partition(key) {
                self.abort(replicas, &partition, now);
            }
            return true;
        }
        let restoring = self.tier_states.lock().restoring.pop_first();
        if let Some(key) = restoring {
            replicas.open_partition(key).inspect(|partition| self.restore(partition, now));
            return true;
        }
        let Some((key, state)) = self.tier_states.lock().wanted.pop_first() else { return false };
        let Some(partition) = replicas.open_partition(key) else { return true };
        let begun = self.end_of_copy(key, &state).and_then(|end| {
            let effects = partition.apply_tier_state(state.asked, state.log_start, end, now)?;
            replicas.apply_effects(&partition, effects);
            Ok(())
        });
        let mut tier_states = self.tier_states.lock();
        match begun {
            Ok(()) => {
                tier_states.stuck.remove(&key);
                drop(tier_states);
                self.abort(replicas, &partition, now);
                self.show_copied(&partition);
                let fanout = replicas.fetch_fanout(&replicas.metadata_cache.image());
                replicas.fetchers.follow(&partition, fanout);
            }
            // The fetcher of a follower asks again, and so does the inspector for a leader.
            Err(reason) => {
                if tier_states.stuck.get(&key) != Some(&reason) {
                    // `cluster describe` tells operators to search for "open a log".
                    tracing::warn!(
                        target: LOG_TARGET,
                        ?partition, from = %state.from,
                        "cannot open a log from its remote segments yet: {reason}"
                    );
                    tier_states.stuck.insert(key, reason);
                }
            }
        }
        true
    }

    fn restore(&self, partition: &Partition, now: Now) {
        let restored = self.restore_snapshot(partition, now);
        let stuck = &mut self.tier_states.lock().stuck;
        match restored {
            Ok(()) => _ = stuck.remove(&partition.key()),
            Err(reason) if stuck.get(&partition.key()) == Some(&reason) => {}
            Err(reason) => {
                tracing::warn!(
                    target: LOG_TARGET, ?partition,
                    "cannot restore a producer snapshot from remote storage yet: {reason}"
                );
                stuck.insert(partition.key(), reason);
            }
        }
    }

    fn abort(&self, replicas: &ReplicaManager, partition: &Arc<Partition>, now: Now) {
        let (effects, aborted) = partition.abort_open_in_copies(now);
        replicas.apply_effects(partition, effects);
        let stuck = &mut self.tier_states.lock().stuck;
        match aborted {
            Ok(()) => _ = stuck.remove(&partition.key()),
            // The inspector asks again.
            Err(error) => {
                if stuck.insert(partition.key(), error.to_string()).is_none() {
                    protocol::mark!("tiers.awaits-aborts");
                    tracing::warn!(
                        target: LOG_TARGET,
                        ?partition, %error,
                        "cannot open a log yet: open transactions in its remote segments must be aborted first"
                    );
                }
            }
        }
    }

    fn end_of_copy(&self, key: PartitionKey, state: &TierState) -> Result<storage::CopyEnd, String> {
        let store = self.store.as_ref().ok_or("this node has no remote storage; set milena.remote.storage")?;
        let copy = {
            let cache = self.segment_metadata.lock();
            if !cache.is_loaded(key) {
                return Err("the remote log metadata is still loading".to_owned());
            }
            let copy = cache.copies.get(&key).and_then(|copies| copies.last_before(state.epoch, state.from));
            let copy =
                copy.ok_or_else(|| format!("no remote segment contains the record before offset {}", state.from))?;
            cache.name(key, copy)
        };
        self.state_after(store, &copy).map_err(|error| {
            if error.is_loss() {
                // The next try takes a second copy, if there is one.
                self.set_missing(&copy, true);
            }
            error.to_string()
        })
    }
}

#[cfg(test)]
mod tests {
    use protocol::types::{Timestamp, Uuid};
    use replication::remote_log::{Record, State};

    use super::*;

    fn upload(copies: &mut Copies, epoch: i32, start: i64, end: i64) {
        let (id, at) = (Uuid([end as u8; 16]), Timestamp(0));
        let copy = Copy {
            id,
            offsets: Offset(start)..Offset(end),
            epochs: [(LeaderEpoch(epoch), Offset(start))].into_iter().collect(),
            newest: at,
            size: 100,
            has_aborted: Some(false),
            checksums: None,
            state: State::Copying,
            changed_at: at,
        };
        for record in [Record::Began(copy), Record::Changed { id, to: Some(State::Copied), at }] {
            assert!(copies.replay(record, Offset::ZERO));
        }
    }

    #[test]
    fn a_leader_does_not_continue_after_segments_that_its_mirror_has_truncated() {
        let end = |copies: &Copies, to: Option<i64>| {
            let truncation = to.map(|to| Truncation { offset: Offset(to), leader_epoch: LeaderEpoch(2) });
            last_segment(copies, truncation).map(|copy| copy.offsets.end.0)
        };
        let mut copies = Copies::default();
        upload(&mut copies, 0, 0, 5);
        upload(&mut copies, 1, 5, 11);
        let ends = [None, Some(11), Some(10), Some(5), Some(0)].map(|to| end(&copies, to));
        assert_eq!(ends, [Some(11), Some(11), Some(11), Some(5), None]);
        upload(&mut copies, 2, 5, 8);
        assert_eq!(end(&copies, Some(5)), Some(8));
    }
}
