//! The remote store as a source for the repair of local logs.

use protocol::types::{Now, Offset};

use super::{RemoteLogManager, reader::Miss};
use crate::replicas::partition::Partition;

/// What the store has at an offset.
#[derive(Debug)]
pub(in crate::replicas) enum StoreRead {
    /// Whole batches, at least one, from the one that contains the offset.
    Records(Vec<u8>),
    /// A worker is opening or downloading a remote segment. Call again shortly.
    Pending,
    /// The store has no intact copy of the records before `until`.
    Lacks { until: Offset },
    /// The remote log metadata is still loading, or the store fails.
    Unavailable,
}

impl RemoteLogManager {
    /// Reads about `max_bytes` from `offset` on, also above the local log start. It never waits for the network. The
    /// caller must not hold the partition's lock.
    pub(in crate::replicas) fn read_for_repair(
        &self,
        partition: &Partition,
        offset: Offset,
        max_bytes: u32,
        now: Now,
    ) -> StoreRead {
        let (key, view) = (partition.key(), partition.view());
        let serving = {
            let cache = self.metadata_cache.lock();
            if !cache.is_loaded(key) {
                return StoreRead::Unavailable;
            }
            let serving = cache.copies.get(&key).and_then(|copies| copies.serving(&view.epochs, offset));
            serving.map(|serving| (cache.name(key, serving.copy), serving.until))
        };
        let lacks = |end| match self.progress.lock().is_up_to_date(now.mono) {
            true => StoreRead::Lacks { until: self.lost_until(key, offset, end) },
            // The rest of the metadata may list another copy.
            false => StoreRead::Unavailable,
        };
        let Some((copy, until)) = serving else { return lacks(Offset(i64::MAX)) };
        match self.read_copy(&copy, offset..until, max_bytes.into()) {
            // The cache may have dropped the bytes again.
            Ok((_, found)) => found.range.read().map_or(StoreRead::Pending, StoreRead::Records),
            Err(Miss::Wants(wanted)) => {
                self.download([(wanted, max_bytes.into())], max_bytes.into(), now.mono);
                StoreRead::Pending
            }
            Err(Miss::Lost(lost)) => lacks(lost.end.min(until)),
            Err(Miss::Exhausted) => lacks(until),
            Err(Miss::Failed) => StoreRead::Unavailable,
        }
    }
}
