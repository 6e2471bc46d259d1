//! Logs and counts records that reach a share group's delivery limit. No consumer is told about them, and they leave
//! the lag like processed records.

use std::sync::atomic::{AtomicU64, Ordering};

use protocol::types::Monotonic;
use replication::share_partition::{Write, delivery::ARCHIVED};
use server_common::{LogLimit, logging::truncate};

use super::share_partition::LeaderSharePartition;

const LOG_TARGET: &str = "milena_broker::shares::dropped";

/// See the [module](self).
#[derive(Debug)]
pub struct DroppedRecords {
    total: AtomicU64,
    pub(super) log_limit: LogLimit,
}

impl Default for DroppedRecords {
    fn default() -> Self {
        let log_limit = LogLimit::per_minute(|group, count| {
            tracing::warn!(
                target: LOG_TARGET, group, count,
                "suppressed further messages about records that reached the delivery limit"
            );
        });
        Self { total: AtomicU64::new(0), log_limit }
    }
}

impl DroppedRecords {
    /// How many records this broker has dropped since it started.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    /// Accounts for a write that the share coordinator has stored.
    pub(super) fn record(&self, share: &LeaderSharePartition, write: &Write, delivery_limit: i16, now: Monotonic) {
        let (records, group) = (write.dropped.total(), truncate(&share.key.group));
        self.total.fetch_add(records.unsigned_abs(), Ordering::Relaxed);
        // The writer of dead letters has logged the others.
        let records = records - write.dropped.unwritten;
        if records == 0 || !self.log_limit.allows(&group, now) {
            return;
        }
        let archived = write.batches.iter().filter(|batch| batch.delivery_state == ARCHIVED);
        let exhausted = archived.filter(|batch| batch.delivery_count >= delivery_limit);
        tracing::warn!(
            target: LOG_TARGET,
            group,
            topic = %share.partition.topic(),
            partition = share.key.partition,
            first_offset = exhausted.map(|batch| batch.first_offset.0).min(),
            records,
            delivery_limit,
            "records reached the delivery limit and will not be delivered again"
        );
    }
}
