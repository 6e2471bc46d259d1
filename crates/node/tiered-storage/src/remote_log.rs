//! How partitions reach their remote segments.

use std::sync::atomic::Ordering;

use metadata::{Image, mirror::Truncation};
use protocol::types::{LeaderEpoch, Monotonic, Now, Offset, Timestamp};
use replica_manager::{
    Download, LogView, Partition, ReadError, ReadInfo, ReadRequest, RemoteLog, RepairRead, TierState, TimestampLookup,
};
use replication::remote_log::{Epochs, PartitionKey};

use super::{
    RemoteLogManager,
    activity::Cause,
    index_cache::SegmentRequest,
    tier_state::{last_segment, truncated_from},
};

impl RemoteLog for RemoteLogManager {
    fn is_enabled(&self) -> bool {
        self.store.is_some()
    }

    fn read(&self, partition: &Partition, request: &ReadRequest, read: ReadInfo) -> Result<ReadInfo, ReadError> {
        self.read_records(partition, request, read)
    }

    fn download(&self, missing: Vec<(Download, i64)>, response_bytes: i64, now: Monotonic) {
        let unwrap = |(download, max_bytes): (Download, i64)| {
            (download.0.downcast_ref::<SegmentRequest>().expect("`read` created it").clone(), max_bytes)
        };
        self.queue_downloads(missing.into_iter().map(unwrap), response_bytes, now);
    }

    fn read_for_repair(&self, partition: &Partition, offset: Offset, max_bytes: u32, now: Now) -> RepairRead {
        self.read_batches(partition, offset, max_bytes, now)
    }

    fn offset_for_timestamp(
        &self,
        key: PartitionKey,
        view: &LogView,
        timestamp: Timestamp,
    ) -> Result<TimestampLookup, ReadError> {
        self.search(key, view, timestamp)
    }

    fn offset_of_max_timestamp(
        &self,
        key: PartitionKey,
        view: &LogView,
        min: Timestamp,
    ) -> Result<TimestampLookup, ReadError> {
        self.search_newest(key, view, min)
    }

    fn contiguous_start(&self, key: PartitionKey, epochs: Epochs<'_>, offset: Offset) -> Offset {
        self.segment_metadata.lock().copies.get(&key).map_or(offset, |copies| copies.start(epochs, offset))
    }

    fn last_copied_offset(&self, key: PartitionKey, epochs: Epochs<'_>) -> Option<Offset> {
        self.segment_metadata.lock().copies.get(&key)?.last(epochs)
    }

    fn request_tier_state(&self, key: PartitionKey, state: TierState) {
        self.tier_states.lock().wanted.insert(key, state);
        self.opening.notify_one();
    }

    fn request_abort(&self, key: PartitionKey) {
        // After a failure, retry only at the usual interval, or requests could keep the worker from other partitions.
        if !self.tier_states.lock().stuck.contains_key(&key) {
            self.abort_soon(key);
        }
    }

    fn request_producer_snapshot(&self, key: PartitionKey) {
        if self.tier_states.lock().restoring.insert(key) {
            self.opening.notify_one();
        }
    }

    fn may_extend_beyond(&self, key: PartitionKey, truncation: Option<Truncation>, end: Offset) -> bool {
        let cache = self.segment_metadata.lock();
        if !cache.is_loaded(key) {
            return self.is_enabled();
        }
        let newest = cache.copies.get(&key).and_then(|copies| last_segment(copies, truncation));
        let has_more = newest.is_some_and(|newest| newest.offsets.end > end);
        drop(cache);
        // A client is waiting, so look now. After a failure, retry only at the usual interval.
        if has_more && !self.tier_states.lock().stuck.contains_key(&key) {
            self.inspect(key);
        }
        has_more
    }

    fn remote_end(&self, key: PartitionKey, truncation: Option<Truncation>) -> Option<(LeaderEpoch, Offset)> {
        let cache = self.segment_metadata.lock();
        let newest = cache.copies.get(&key).and_then(|copies| last_segment(copies, truncation));
        // Any replica with the records is a better leader than one that would bring truncated ones back.
        let newest = newest.filter(|newest| truncated_from(newest, truncation).is_none());
        let end = newest.and_then(|newest| Some((newest.epochs.last()?.0, newest.offsets.end)));
        (cache.is_loaded(key) || self.store.is_none()).then(|| end.unwrap_or((LeaderEpoch::NONE, Offset::ZERO)))
    }

    fn request_tasks(&self, key: PartitionKey, has_retention_changed: bool) {
        if !self.is_enabled() {
            return;
        }
        self.copy_soon(key);
        self.inspect(key);
        if has_retention_changed {
            self.has_changes.store(true, Ordering::Relaxed);
            self.expiring.notify_one();
        }
    }

    fn on_tiered_topic(&self, name: &str) {
        if !self.is_enabled() {
            let reason = format!(
                "topic {name} has remote.storage.enable=true, but this node has no remote storage; set \
                 milena.remote.storage in its server.properties, or start milena dev with --remote"
            );
            self.activity.record_failure(Cause::Copying, reason);
        }
    }

    fn on_topics_changed(&self, image: &Image) {
        if !self.is_enabled() && self.activity.failure().is_some() && !self.is_needed(image) {
            // The last topic that needed a store is gone.
            self.activity.clear_failure(Cause::Copying);
        }
    }
}
