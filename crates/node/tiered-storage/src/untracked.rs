//! Copies that the store has, and the remote log metadata do not know.
//!
//! If all replicas in sync of `__remote_log_metadata` lose their disks, the cluster forgets copies. Their records then
//! look as if they had never been written. So after each start, a leader lists the files of its partition once.
//!
//! This needs permission to list the store. The problem is no longer reported once new remote segments cover the same
//! offsets, so only `milena storage check` finds the files after that.

use std::sync::Arc;

use protocol::{sorted::SortedMap, types::Monotonic};
use replica_manager::Partition;
use replication::remote_log::PartitionKey;

use super::{RemoteLogManager, store::RemoteStore};

const LOG_TARGET: &str = "milena_broker::replicas::remote::forgotten";

/// How long to wait after the store has denied a listing. Credentials that have expired cause that, too.
const DENIED_MS: u64 = 600_000;

/// What the last listing of a partition has shown.
#[derive(Clone, Debug)]
pub(crate) enum Listed {
    /// The metadata know all its copies.
    Known,
    /// This node may not list them, and tries again at this time.
    Denied(Monotonic),
    /// They did not know some, but this node may not have read the latest records.
    Doubted,
    /// They do not know so many copies of this topic.
    Forgotten(Arc<str>, usize),
}

/// By partition.
pub(crate) type Listings = SortedMap<PartitionKey, Listed>;

impl RemoteLogManager {
    /// The topic, the index and the number of forgotten copies, for the first `count` partitions that have any.
    #[must_use]
    pub fn forgotten(&self, count: usize) -> Vec<(Arc<str>, i32, usize)> {
        let of = |((_, index), listed): (&PartitionKey, &Listed)| match listed {
            Listed::Forgotten(topic, copies) => Some((Arc::clone(topic), *index, *copies)),
            Listed::Known | Listed::Denied(_) | Listed::Doubted => None,
        };
        self.inspector.lock().listings.iter().filter_map(of).take(count).collect()
    }

    /// Lists the copies of a partition that this node leads, unless the metadata knew all of them before.
    pub(crate) fn find_forgotten(&self, store: &RemoteStore, partition: &Partition, now: Monotonic) {
        let key = partition.key();
        let before = self.inspector.lock().listings.get(&key).cloned();
        if matches!(before, Some(Listed::Known)) || matches!(before, Some(Listed::Denied(until)) if now < until) {
            return;
        }
        if !partition.is_leader() {
            self.inspector.lock().listings.remove(&key);
            return;
        }
        if !self.progress.lock().is_up_to_date(now) {
            return;
        }
        let in_store = match store.complete_copies(partition.topic(), key) {
            Ok(copies) => copies,
            // The right to list a bucket is optional.
            Err(error) if error.source.kind() == std::io::ErrorKind::PermissionDenied => {
                if !matches!(before, Some(Listed::Forgotten(..))) {
                    self.inspector.lock().listings.insert(key, Listed::Denied(now.plus_ms(DENIED_MS)));
                }
                return;
            }
            Err(error) => {
                return tracing::debug!(target: LOG_TARGET, ?partition, %error, "cannot list remote segments yet");
            }
        };
        let view = partition.tiering_view();
        let count = {
            let cache = self.segment_metadata.lock();
            let known = cache.copies.get(&key);
            // A former leader may finish a copy that the new one has made again, and deleted.
            let is_known =
                |base, id| known.is_some_and(|all| all.get(id).is_some() || all.serving(&view.epochs, base).is_some());
            in_store.into_iter().filter(|(base, id)| *base >= view.start && !is_known(*base, *id)).count()
        };
        let listed = match before {
            _ if count == 0 => Listed::Known,
            None | Some(Listed::Denied(_)) => Listed::Doubted,
            Some(_) => Listed::Forgotten(partition.topic().into(), count),
        };
        if let (Some(Listed::Doubted), Listed::Forgotten(..)) = (&before, &listed) {
            tracing::error!(
                target: LOG_TARGET, ?partition, count,
                "remote storage has segments that are not in the remote log metadata"
            );
        }
        self.inspector.lock().listings.insert(key, listed);
    }
}
