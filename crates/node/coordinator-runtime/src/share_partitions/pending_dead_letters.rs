//! Finds the dead letters that an earlier leader has left unwritten.
//!
//! Apache Kafka resumes them at the group's next fetch, which may come after retention has deleted the records. Here, a
//! leader reads the state of each group with a dead-letter topic, and opens the share partitions that have pending dead
//! letters. It opens no others, because that would choose their start offsets. The read also fences the earlier leader,
//! which therefore cannot add any later.

use coordinator::share_state::{Body, Response, SharePartitionKey};
use metadata::{
    Delta, dead_letters,
    topic_name::{SHARE_GROUP_STATE, is_internal},
};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{LeaderEpoch, Monotonic, Now, Offset},
};
use replication::{share_partition::delivery, share_session::Key};

use super::{SharePartitionManager, persister::Recipient};

/// With this many reads in flight, no further partition is checked, so that acknowledgements do not queue behind them.
const READS_MAX: usize = 32;
const RETRY_MS: u64 = 5_000;

/// The partitions to check. They are checked in rounds, so that one whose checks keep failing cannot starve the others.
#[derive(Default)]
pub(super) struct Checks {
    this_round: SortedSet<Key>,
    next_round: SortedSet<Key>,
    next_round_at: Monotonic,
    reads: usize,
    /// The epoch in which this node last checked a partition. A change of only the ISR needs no other check.
    checked: SortedMap<Key, LeaderEpoch>,
}

impl SharePartitionManager {
    /// Checks the partitions that this node leads at startup.
    pub fn begin(&self) {
        let topics = self.replicas.topics.all();
        self.schedule_checks(topics.iter().flat_map(|it| it.partitions()).map(|it| (it.topic_id(), it.index())));
    }

    /// Checks the partitions that may have a new leader. This node's partitions have applied the change already.
    pub fn apply(&self, delta: &Delta) {
        let changed = delta.partitions_changed.iter();
        self.schedule_checks(changed.flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index))));
        let mut checks = self.checks.lock();
        for (id, topic) in &delta.topics_deleted {
            topic.partitions.keys().for_each(|index| _ = checks.checked.remove(&(*id, *index)));
        }
    }

    /// Checks a partition even if it has been checked in this leader epoch.
    pub(super) fn check_again(&self, partition: Key) {
        self.checks.lock().checked.remove(&partition);
        self.schedule_checks([partition]);
    }

    fn schedule_checks(&self, partitions: impl IntoIterator<Item = Key>) {
        // Without this topic there is no state, and a read would create the topic.
        if self.metadata_cache.image().topics.by_name(SHARE_GROUP_STATE).is_none() {
            return;
        }
        let mut checks = self.checks.lock();
        checks.next_round.extend(partitions);
        if !checks.next_round.is_empty() {
            self.notify.notify_one();
        }
    }

    /// Sends the next reads. Returns when to call it again, if nothing wakes the worker first.
    pub(super) fn run_checks(&self, now: Now) -> Option<Monotonic> {
        let checks = &mut *self.checks.lock();
        if checks.this_round.is_empty() && !checks.next_round.is_empty() {
            if now.mono < checks.next_round_at {
                return Some(checks.next_round_at);
            }
            checks.this_round = std::mem::take(&mut checks.next_round);
        }
        if checks.this_round.is_empty() || checks.reads >= READS_MAX {
            return None;
        }
        let image = self.metadata_cache.image();
        let groups = dead_letters::queues(&image).map(|(group, _)| group).collect::<Vec<_>>();
        while checks.reads < READS_MAX
            && let Some((topic, partition)) = checks.this_round.pop_first()
        {
            // The image, unlike the partition, never waits for a disk.
            let known = image.topics.by_id(topic).filter(|topic| !is_internal(&topic.name));
            let state = known.and_then(|topic| topic.partitions.get(&partition));
            let Some(state) = state.filter(|it| it.leader == Some(self.metadata_cache.broker_id())) else { continue };
            let epoch = state.leader_epoch;
            if groups.is_empty() || checks.checked.insert((topic, partition), epoch) == Some(epoch) {
                continue;
            }
            for group in &groups {
                let key = SharePartitionKey { group: (*group).into(), topic, partition };
                self.send(key.clone(), Body::ReadSummary, Recipient::Finding(key, epoch), now);
                checks.reads += 1;
            }
        }
        (checks.this_round.is_empty() && !checks.next_round.is_empty()).then(|| checks.next_round_at.max(now.mono))
    }

    /// Reads the whole state only if the group has one, because Apache Kafka logs any other read as an error.
    pub(super) fn continue_check(&self, key: SharePartitionKey, epoch: LeaderEpoch, summary: &Response, now: Now) {
        if summary.error.is_none() && (summary.state_epoch > 0 || summary.start != Offset::NONE) {
            self.send(key.clone(), Body::Read { leader_epoch: epoch }, Recipient::Checking(key), now);
        } else {
            self.finish_check(&key, summary, now);
        }
    }

    pub(super) fn finish_check(&self, key: &SharePartitionKey, state: &Response, now: Now) {
        let partition = (key.topic, key.partition);
        let is_pending = state.batches.iter().any(|batch| batch.delivery_state == delivery::ARCHIVING);
        // Other errors mean that the group does not read this partition, or that there is a later leader.
        let has_failed = state.error == ErrorCode::COORDINATOR_NOT_AVAILABLE
            || is_pending && self.find(&key.group, partition, now).is_err();
        let mut checks = self.checks.lock();
        checks.reads -= 1;
        if has_failed {
            checks.checked.remove(&partition);
            checks.next_round.insert(partition);
            checks.next_round_at = now.mono.plus_ms(RETRY_MS);
        }
        self.notify.notify_one();
    }
}
