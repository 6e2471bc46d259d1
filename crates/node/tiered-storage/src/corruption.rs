//! What happens when a read finds records of a remote segment corrupt or missing.
//!
//! Readers turn to another copy, and a report in the remote log metadata makes the replicas that still have the records
//! upload them again. If there is no such replica, an operator can discard the records, and consumers skip them.

use protocol::types::{Now, Offset, OffsetRange};
use replica_manager::{LogView, Partition};
use replication::remote_log::{PartitionKey, Record};

use super::{
    RemoteLogManager,
    store::{RemoteStore, SegmentName},
};

const LOG_TARGET: &str = "milena_broker::replicas::remote::corruption";

impl RemoteLogManager {
    /// Replaces what is known about the corrupt records of a copy, and tells the other brokers if that is a change.
    pub(crate) fn set_corrupt(&self, store: &RemoteStore, copy: &SegmentName, corrupt: &[OffsetRange], now: Now) {
        // A broker with an outdated mount would make the others upload everything again.
        let is_credible = corrupt.is_empty() || store.is_current(&self.expected_content(now.mono));
        let added = {
            let mut cache = self.segment_metadata.lock();
            let Some(copies) = cache.copies.get_mut(&copy.key) else { return };
            copies.clear_corrupt(copy.id, |known| !corrupt.contains(known));
            let added: Vec<_> = corrupt.iter().filter(|offsets| copies.add_corrupt(copy.id, offsets)).collect();
            // One report replaces the whole copy.
            added.into_iter().find(|offsets| is_credible && !copies.is_hopeless(offsets.start)).cloned()
        };
        if let Some(offsets) = added {
            protocol::mark!("tiers.finds-corrupt-segment");
            tracing::warn!(
                target: LOG_TARGET,
                %copy, start = %offsets.start, end = %offsets.end,
                "records in a remote segment are corrupt or missing; any replica that has them uploads them again"
            );
            let record = Record::Corrupt { id: copy.id, offsets, is_discarded: false, at: now.wall };
            drop(self.write(copy.key, &copy.topic, &record, now));
            self.copy_soon(copy.key);
        }
    }

    /// Forgets the corrupt ranges of a copy that `is_intact` rules out.
    pub(crate) fn clear_corrupt(&self, copy: &SegmentName, is_intact: impl Fn(&OffsetRange) -> bool) {
        if let Some(copies) = self.segment_metadata.lock().copies.get_mut(&copy.key) {
            copies.clear_corrupt(copy.id, is_intact);
        }
    }

    /// Where the offsets end that no copy has, given that the best copy lacks those from `offset` to `end`.
    pub(crate) fn lost_until(&self, key: PartitionKey, offset: Offset, end: Offset) -> Offset {
        self.segment_metadata.lock().copies.get(&key).map_or(end, |copies| copies.next_chance(offset).min(end))
    }

    /// Where consumers continue if the first of these lost offsets is discarded.
    pub(crate) fn skip_discarded(&self, key: PartitionKey, view: &LogView, lost: &OffsetRange) -> Option<Offset> {
        let until = self.segment_metadata.lock().copies.get(&key)?.discarded_until(&view.epochs, lost.start)?;
        Some(until.min(lost.end))
    }

    /// Gives up the records among `offsets` that consumers of this broker cannot read because they are corrupt or
    /// missing in the store. Nothing is deleted.
    pub fn discard(&self, partition: &Partition, offsets: &OffsetRange, now: Now) {
        for (id, lost) in self.lost_records(partition.key()) {
            let offsets = lost.start.max(offsets.start)..lost.end.min(offsets.end);
            if !offsets.is_empty() {
                tracing::warn!(
                    target: LOG_TARGET,
                    ?partition, start = %offsets.start, end = %offsets.end,
                    "discarding lost records of a remote segment; consumers skip them"
                );
                let record = Record::Corrupt { id, offsets, is_discarded: true, at: now.wall };
                drop(self.write(partition.key(), partition.topic(), &record, now));
            }
        }
    }
}
