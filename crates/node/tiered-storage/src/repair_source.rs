//! The remote store as a source for the repair of local logs.

use protocol::types::{Now, Offset};
use replica_manager::{Partition, RepairRead};

use super::{RemoteLogManager, reader::Miss};

impl RemoteLogManager {
    /// Reads about `max_bytes` from `offset` on, also above the local log start. It never waits for the network. The
    /// caller must not hold the partition's lock.
    pub(crate) fn read_batches(&self, partition: &Partition, offset: Offset, max_bytes: u32, now: Now) -> RepairRead {
        let (key, view) = (partition.key(), partition.tiering_view());
        let serving = {
            let cache = self.segment_metadata.lock();
            if !cache.is_loaded(key) {
                return RepairRead::Unavailable;
            }
            let serving = cache.copies.get(&key).and_then(|copies| copies.serving(&view.epochs, offset));
            serving.map(|serving| (cache.name(key, serving.copy), serving.until))
        };
        let lacks = |end| match self.progress.lock().is_up_to_date(now.mono) {
            true => RepairRead::Lacks { until: self.lost_until(key, offset, end) },
            // The rest of the metadata may list another copy.
            false => RepairRead::Unavailable,
        };
        let Some((copy, until)) = serving else { return lacks(Offset(i64::MAX)) };
        match self.read_copy(&copy, offset..until, max_bytes.into()) {
            // The cache may have dropped the bytes again.
            Ok((_, found)) => found.range.read().map_or(RepairRead::Pending, RepairRead::Records),
            Err(Miss::Wants(wanted)) => {
                self.queue_downloads([(*wanted, max_bytes.into())], max_bytes.into(), now.mono);
                RepairRead::Pending
            }
            Err(Miss::Lost(lost)) => lacks(lost.end.min(until)),
            Err(Miss::Exhausted) => lacks(until),
            Err(Miss::Failed) => RepairRead::Unavailable,
        }
    }
}
