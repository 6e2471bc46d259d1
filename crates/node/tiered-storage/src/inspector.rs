//! Looks for each copy in the store, right before its segment leaves this node's disk.
//!
//! The remote log metadata say that some leader has completed a copy. They do not say that this node can read it: the
//! node may lack the mount, or have a folder of its own by mistake, and the store may have lost the file since. So
//! every replica keeps a segment until it has [verified](super::verifier) the copy. If the copy is missing or corrupt,
//! it does not count here, and a replica that has the records uploads another.
//!
//! At every interval, one of the same workers checks the store, and collects what keeps single partitions from
//! working. So operators learn of a failure before a consumer does.

use protocol::{
    bugs,
    sorted::{SortedMap, SortedSet},
    types::{Monotonic, Now, Offset, Timestamp},
};
use replica_manager::{Partition, ReplicaManager};
use replication::remote_log::{Copies, PartitionKey, State};
use server_common::Step;
use storage::Obstacle;

use super::{
    RemoteLogManager,
    activity::Cause,
    copier,
    scheduler::Scheduler,
    store::{RemoteStore, StoreError},
    untracked::Listings,
    verifier::Verifications,
};

const LOG_TARGET: &str = "milena_broker::replicas::remote::inspector";

/// A look that takes longer is slow.
const SLOW_MS: u64 = 10_000;

/// What the workers share.
#[derive(Default)]
pub(crate) struct Inspector {
    /// When to look at all partitions again.
    due: Monotonic,
    /// The partitions to look at.
    turns: Scheduler<SLOW_MS>,
    /// Up to where the segments of some of them are due to leave.
    untils: SortedMap<PartitionKey, Offset>,
    /// The partitions that may have lost any of their copies.
    doubted: SortedSet<PartitionKey>,
    /// Whether a look at all partitions is under way, and nothing was wrong so far.
    is_all_well: bool,
    /// What [`RemoteStore::vouched_for`] returned last.
    vouched_for: Option<Timestamp>,
    /// When the steps began that are under way, by partition. The one without a partition checks the store.
    asks_since: SortedMap<Option<PartitionKey>, Monotonic>,
    pub(crate) listings: Listings,
    pub(crate) verifications: Verifications,
}

impl Inspector {
    /// When the oldest step began that is under way.
    pub(crate) fn asks_since(&self) -> Option<Monotonic> {
        self.asks_since.values().min().copied()
    }

    fn want(&mut self, key: PartitionKey) {
        self.untils.remove(&key);
        self.turns.enqueue(key);
    }
}

impl RemoteLogManager {
    /// Lets a worker look at a partition soon.
    pub(crate) fn inspect(&self, key: PartitionKey) {
        self.inspector.lock().want(key);
        self.inspecting.notify_one();
    }

    /// Looks for the next copy.
    pub fn inspect_next(&self, replicas: &ReplicaManager, now: Now) -> Step {
        let Some(store) = &self.store else { return Step::Idle };
        let workers = self.threads(replicas, copier::COPIER_THREADS);
        let mut inspector = self.inspector.lock();
        inspector.turns.tick(now.mono);
        let next = inspector.turns.begin(workers, |_, under_way| under_way == 0);
        if next.is_none() {
            if inspector.asks_since.is_empty() && std::mem::take(&mut inspector.is_all_well) {
                self.activity.clear_failure(Cause::Store);
            }
            if now.mono < inspector.due {
                return Step::SleepUntil(inspector.due);
            }
            (inspector.due, inspector.is_all_well) = (now.mono.plus_ms(self.interval_ms(replicas)), true);
            if inspector.asks_since.contains_key(&None) {
                // The check of the store waits, perhaps only for the partition with the last copy.
                drop(inspector);
                self.want_all(replicas);
                return Step::Again;
            }
        } else if inspector.turns.is_awaited() {
            // Another worker may be idle.
            self.inspecting.notify_one();
        }
        inspector.asks_since.insert(next, now.mono);
        let until = next.and_then(|key| inspector.untils.remove(&key));
        drop(inspector);
        let outcome = match next {
            Some(key) => self.look_at(store, replicas, key, until, now),
            None => self.look_at_all(store, replicas, now),
        };
        let (has_failed, concerns_all) = match &outcome {
            Ok(()) | Err(StoreError::Lost { .. }) => (false, false),
            Err(StoreError::Disk(_)) => (true, !store.is_there()),
            Err(_) => (true, true),
        };
        let mut inspector = self.inspector.lock();
        inspector.asks_since.remove(&next);
        if let Some(key) = next {
            inspector.turns.end(key, has_failed && !concerns_all);
        }
        if let Err(error) = outcome {
            self.activity.record_store_failure(Cause::Store, &error);
            inspector.is_all_well = false;
        }
        if concerns_all {
            // Each of the others would wait for the same error.
            inspector.turns.clear_queue();
            inspector.untils.clear();
        }
        Step::Again
    }

    /// Lets the workers look at all tiered partitions, and returns these.
    fn want_all(&self, replicas: &ReplicaManager) -> SortedSet<PartitionKey> {
        self.forget_unreadable(replicas);
        let partitions = replicas.tiered_partitions();
        for partition in &partitions {
            // A follower has more records by now, so more copies count for it.
            self.show_copied(partition);
        }
        match partitions.iter().find_map(|partition| obstacle(partition).or_else(|| self.why_stuck(partition))) {
            Some(reason) => self.activity.record_failure(Cause::Partition, reason),
            None => self.activity.clear_failure(Cause::Partition),
        }
        let keys: SortedSet<_> = partitions.iter().map(|partition| partition.key()).collect();
        let mut inspector = self.inspector.lock();
        keys.iter().for_each(|key| inspector.want(*key));
        inspector.turns.failing.retain(|key| keys.contains(key));
        inspector.doubted.retain(|key| keys.contains(key));
        inspector.listings.retain(|key, _| keys.contains(key));
        inspector.verifications.retain(|key, _| keys.contains(key));
        keys
    }

    fn look_at_all(&self, store: &RemoteStore, replicas: &ReplicaManager, now: Now) -> Result<(), StoreError> {
        let keys = self.want_all(replicas);
        if keys.is_empty() {
            return Ok(());
        }
        if !self.progress.lock().is_up_to_date(now.mono) {
            // Only the remote log metadata say what the store should have.
            self.inspector.lock().is_all_well = false;
            return Ok(());
        }
        // An empty store is left to the first copy: if the nodes do not share it, only one of them takes its own.
        store.claim(&self.expected_content(now.mono), false)?;
        let vouched_for = store.vouched_for()?;
        let mut inspector = self.inspector.lock();
        if std::mem::replace(&mut inspector.vouched_for, vouched_for) != vouched_for && vouched_for.is_some() {
            keys.iter().for_each(|key| inspector.want(*key));
            inspector.doubted = keys;
        }
        Ok(())
    }

    /// Looks for copies of one partition. With `until`, this continues an earlier look.
    fn look_at(
        &self,
        store: &RemoteStore,
        replicas: &ReplicaManager,
        key: PartitionKey,
        until: Option<Offset>,
        now: Now,
    ) -> Result<(), StoreError> {
        let Some(partition) = replicas.open_partition(key) else { return Ok(()) };
        self.continue_leader(&partition);
        if let Some(until) = until {
            return self.find_next(store, &partition, until, now.mono);
        }
        self.read_again(store, &partition);
        if self.inspector.lock().doubted.contains(&key) {
            self.find_all(store, &partition)?;
            self.inspector.lock().doubted.remove(&key);
        }
        self.find_next(store, &partition, partition.due_to_leave(replicas.steady_now(now)), now.mono)?;
        self.find_lost(store, &partition)?;
        self.find_forgotten(store, &partition, now.mono);
        Ok(())
    }

    /// Looks for the copies of all segments on the disk, after the store has lost some. So these are copied again now,
    /// not only when they are due to leave.
    fn find_all(&self, store: &RemoteStore, partition: &Partition) -> Result<(), StoreError> {
        let (key, view) = (partition.key(), partition.tiering_view());
        let copies: Vec<_> = {
            let cache = self.segment_metadata.lock();
            let copies = cache.copies.get(&key).into_iter().flat_map(Copies::iter);
            let on_disk = copies.filter(|copy| copy.state == State::Copied && copy.offsets.end > view.on_disk.start);
            on_disk.map(|copy| cache.name(key, copy)).collect()
        };
        for copy in copies {
            match store.find(&copy) {
                Err(StoreError::Lost { .. }) => _ = self.set_missing(&copy, true),
                found => found?,
            }
        }
        self.show_copied(partition);
        Ok(())
    }

    /// Looks again for the copies that readers have missed.
    fn find_lost(&self, store: &RemoteStore, partition: &Partition) -> Result<(), StoreError> {
        let (key, view) = (partition.key(), partition.tiering_view());
        loop {
            let cache = self.segment_metadata.lock();
            let lost =
                cache.copies.get(&key).and_then(|copies| copies.lost(&view.epochs, view.start..view.on_disk.start));
            let Some(copy) = lost.map(|copy| cache.name(key, copy)) else { return Ok(()) };
            drop(cache);
            store.find(&copy)?;
            self.set_missing(&copy, false);
        }
    }

    /// Verifies the first copy of a partition that this node has not verified, if it begins before `until`.
    fn find_next(
        &self,
        store: &RemoteStore,
        partition: &Partition,
        until: Offset,
        now: Monotonic,
    ) -> Result<(), StoreError> {
        let (key, view) = (partition.key(), partition.tiering_view());
        let (copy, end, is_due) = {
            let cache = self.segment_metadata.lock();
            let copies = cache.copies.get(&key).filter(|_| cache.is_loaded(key));
            let Some(copy) = copies.and_then(|copies| copies.covering(&view.epochs, view.found, view.on_disk.end))
            else {
                return Ok(());
            };
            (cache.name(key, copy), copy.offsets.end, view.found < until)
        };
        // A copy that was missing does not count, so its segment is never due.
        if !is_due && end <= view.copied {
            return Ok(());
        }
        // This look would hide the second bug from the simulator.
        let is_believed = bugs::on("listed-copies-are-believed") || bugs::on("incomplete-copies-count");
        let again = || {
            let mut inspector = self.inspector.lock();
            if inspector.turns.enqueue(key) {
                inspector.untils.insert(key, until);
            }
        };
        match if is_believed { Ok(true) } else { self.verify(store, (partition, &view), &copy, now) } {
            Ok(false) => {
                again();
                Ok(())
            }
            Ok(true) => {
                if self.set_missing(&copy, false) || view.copied < end {
                    self.show_copied(partition);
                }
                if is_due && partition.set_found(&view, end) {
                    again();
                }
                Ok(())
            }
            Err(error @ StoreError::Lost { .. }) if self.may_upload_again(key) && self.set_missing(&copy, true) => {
                protocol::mark!("tiers.keeps-local-segment");
                tracing::warn!(
                    target: LOG_TARGET, %copy, %error,
                    "a remote segment is missing or corrupt, so the local segment is kept"
                );
                self.show_copied(partition);
                self.copy_soon(key);
                // There may be a second one.
                self.inspect(key);
                Ok(())
            }
            Err(error) => Err(error),
        }
    }
}

/// Why a partition that this node leads is not copied, whatever the store does.
fn obstacle(partition: &Partition) -> Option<String> {
    let (obstacle, offsets) = partition.obstacle().filter(|_| partition.config().copies() && partition.is_leader())?;
    let (name, from, end) = (format!("{}-{}", partition.topic(), partition.index()), offsets.start, offsets.end);
    Some(match obstacle {
        Obstacle::Damaged => format!(
            "the segment of {name} at offset {from} is corrupt; uploads resume once it is repaired, or its lost \
             offsets are discarded"
        ),
        Obstacle::NoEpochs => format!(
            "the segment of {name} at offset {from} has records in a format from before Kafka 0.11; delete the \
             records before {end}"
        ),
    })
}
