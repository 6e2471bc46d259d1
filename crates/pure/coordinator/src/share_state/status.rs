//! Derives a share partition's exact progress from its stored state and the writes that this coordinator has seen.

use protocol::{
    group_status::SharePartitionStatus,
    types::{Offset, Timestamp},
};

use super::{Body, ShareCoordinator, SharePartitionKey, Stored};

/// The stored delivery states of finished records.
const ACKNOWLEDGED: i8 = 2;
const ARCHIVED: i8 = 4;

/// What a share partition's consumers have done. Kafka's record format has no place for it, so it is not stored.
#[derive(Clone, Copy, Debug, Default)]
pub struct Activity {
    last_acknowledged: Option<Timestamp>,
    dropped_records: i64,
    last_dropped: Option<Timestamp>,
}

/// Grows by one with each completed record, wherever the start offset is.
fn completed_total(start: Offset, completed: i32) -> i64 {
    start.0.saturating_add(completed.max(0).into())
}

impl ShareCoordinator {
    /// The progress of each share partition that has a start offset.
    pub fn progress(&self) -> impl Iterator<Item = (&SharePartitionKey, SharePartitionStatus)> {
        self.partitions.iter().filter_map(|(key, stored)| Some((key, self.status(key, stored)?)))
    }

    /// `None` until the partition's leader has chosen a start offset.
    pub(super) fn status(&self, key: &SharePartitionKey, stored: &Stored) -> Option<SharePartitionStatus> {
        let mut start = Some(stored.start).filter(|start| *start >= Offset::ZERO)?;
        for batch in stored.batches.iter() {
            if batch.first_offset > start || ![ACKNOWLEDGED, ARCHIVED].contains(&batch.delivery_state) {
                break;
            }
            start = start.max(Offset(batch.last_offset.0.saturating_add(1)));
        }
        let activity = self.activity.get(key).copied().unwrap_or_default();
        Some(SharePartitionStatus {
            start_offset: start,
            completed_after_start: (completed_total(stored.start, stored.finished) - start.0).max(0),
            last_acknowledged: activity.last_acknowledged.unwrap_or(Timestamp::NONE),
            dropped_records: activity.dropped_records,
            last_dropped: activity.last_dropped.unwrap_or(Timestamp::NONE),
        })
    }

    /// The activity once an accepted request is stored; `None` if the request does not affect it.
    pub(super) fn activity_after(&self, key: &SharePartitionKey, body: &Body, now: Timestamp) -> Option<Activity> {
        let Body::Write { start, finished, batches, dropped, .. } = body else {
            return matches!(body, Body::Initialize { .. }).then(Activity::default);
        };
        let stored = self.partitions.get(key)?;
        let mut activity = self.activity.get(key).copied().unwrap_or_default();
        if batches.iter().any(|batch| batch.delivery_state == ACKNOWLEDGED) {
            activity.last_acknowledged = Some(now);
        }
        // A retried write completes nothing new, and must not count twice.
        if *dropped > 0 && completed_total(*start, *finished) > completed_total(stored.start, stored.finished) {
            activity.dropped_records = activity.dropped_records.saturating_add(*dropped);
            activity.last_dropped = Some(now);
        }
        Some(activity)
    }
}
