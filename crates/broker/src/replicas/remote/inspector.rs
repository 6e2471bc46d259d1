//! Looks for each copy in the store, before its segment leaves this node's disk.
//!
//! The list says that some leader has completed a copy. It does not say that this node can read it: the node may lack
//! the mount, or have a folder of its own by mistake, and the store may have lost the file since. So every replica
//! keeps a segment until it has seen the copy. If the copy is missing, it does not count here, and a leader makes
//! another.
//!
//! The same worker checks the folder and the next segment to copy at every interval, so that operators learn of a
//! failure before a consumer does.

use protocol::{
    bugs,
    sorted::SortedSet,
    types::{Monotonic, Now},
};
use replication::remote_log::PartitionKey;
use storage::Obstacle;

use super::{
    Remote,
    activity::Cause,
    folder::{Folder, StoreError, Traces},
};
use crate::{
    pace::Step,
    replicas::{Replicas, partition::Partition},
};

/// The state of the worker.
#[derive(Default)]
pub(super) struct Inspector {
    /// When to look at all partitions again.
    due: Monotonic,
    /// Partitions that may have copies which this node has not seen.
    wanted: SortedSet<PartitionKey>,
    /// Whether a look at all partitions is under way, and nothing was wrong so far.
    is_all_well: bool,
    /// When the step began that is under way.
    pub(super) asks_since: Option<Monotonic>,
}

impl Remote {
    /// Lets the worker look at a partition soon.
    pub(super) fn inspect(&self, key: PartitionKey) {
        self.inspector.lock().wanted.insert(key);
        self.inspecting.notify_one();
    }

    /// Looks for the next copy.
    pub(crate) fn inspect_next(&self, replicas: &Replicas, now: Now) -> Step {
        let Some(folder) = &self.folder else { return Step::Wait };
        let mut inspector = self.inspector.lock();
        let next = inspector.wanted.pop_first();
        if next.is_none() {
            if std::mem::take(&mut inspector.is_all_well) {
                self.activity.works(Cause::Store);
            }
            if now.mono < inspector.due {
                return Step::Rest(inspector.due);
            }
            (inspector.due, inspector.is_all_well) = (now.mono.plus_ms(self.interval_ms(replicas)), true);
        }
        inspector.asks_since = Some(now.mono);
        drop(inspector);
        let outcome = match next {
            Some(key) => replicas.held(key).map_or(Ok(()), |partition| self.find_next(folder, &partition)),
            None => self.look_at_all(folder, replicas, now),
        };
        let mut inspector = self.inspector.lock();
        inspector.asks_since = None;
        if let Err(error) = outcome {
            self.activity.fails(Cause::Store, error.to_string());
            inspector.is_all_well = false;
            if !matches!(error, StoreError::Lost { .. }) {
                // Each of the others would wait for the same error.
                inspector.wanted.clear();
            }
        }
        Step::Again
    }

    fn look_at_all(&self, folder: &Folder, replicas: &Replicas, now: Now) -> Result<(), StoreError> {
        let partitions = replicas.tiered();
        for partition in &partitions {
            // A follower has more records by now, so more copies count for it.
            self.show_copied(partition);
        }
        match partitions.iter().find_map(|partition| obstacle(partition)) {
            Some(reason) => self.activity.fails(Cause::Segment, reason),
            None => self.activity.works(Cause::Segment),
        }
        if partitions.is_empty() || !self.known.lock().is_all_loaded() {
            return Ok(());
        }
        self.inspector.lock().wanted.extend(partitions.iter().map(|partition| partition.key()));
        // An empty folder is left to the first copy: if the nodes do not share it, only one of them takes its own.
        folder.claim(|| Some(self.traces(now.mono)).filter(|traces| !matches!(traces, Traces::None)))
    }

    /// Looks for the first copy of a partition that this node has not seen.
    fn find_next(&self, folder: &Folder, partition: &Partition) -> Result<(), StoreError> {
        self.continue_leader(partition);
        let (key, view) = (partition.key(), partition.view());
        let (copy, end) = {
            let known = self.known.lock();
            let copies = known.copies.get(&key).filter(|_| known.is_loaded(key));
            let Some(copy) = copies.and_then(|copies| copies.covering(&view.epochs, view.found, view.on_disk.end))
            else {
                return Ok(());
            };
            (known.name(key, copy), copy.offsets.end)
        };
        match if bugs::on("listed-copies-are-believed") { Ok(()) } else { folder.find(&copy) } {
            Ok(()) => {
                if self.set_missing(&copy, false) || view.copied < end {
                    self.show_copied(partition);
                }
                if partition.set_found(&view, end) {
                    self.inspect(key);
                }
                Ok(())
            }
            Err(StoreError::Lost { .. }) if self.set_missing(&copy, true) => {
                tracing::warn!(%copy, "a copy is not in the remote store, so its segment stays on the disk");
                self.show_copied(partition);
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
    let (obstacle, offsets) = partition.obstacle().filter(|_| partition.config().copies() && partition.is_led())?;
    let (name, from, end) = (format!("{}-{}", partition.topic(), partition.index()), offsets.start, offsets.end);
    Some(match obstacle {
        Obstacle::Damaged => format!(
            "the segment of {name} that begins at {from} is damaged; let another replica lead, or delete the records \
             before {end}"
        ),
        Obstacle::NoEpochs => format!(
            "the segment of {name} that begins at {from} has records in a format from before Kafka 0.11; delete the \
             records before {end}"
        ),
    })
}
