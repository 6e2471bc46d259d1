//! When a log needs background work if nothing changes it, so that its owner does not have to poll it.
//!
//! A deadline may be early, which only costs a check. It must never be late.

use protocol::types::Timestamp;

use super::Log;
use crate::Cleanable;

/// A deadline that has always passed.
const ALWAYS: Timestamp = Timestamp(i64::MIN);

fn after(time: Timestamp, ms: i64) -> Timestamp {
    Timestamp(time.0.saturating_add(ms))
}

impl Log {
    /// Whether [`Log::sync_job`] has anything to write.
    #[must_use]
    pub fn needs_sync(&self) -> bool {
        let sync = &self.sync;
        let has_unsaved_state = sync.epochs_changed || sync.list_changed || self.list.is_corrupt();
        sync.durable < self.end || !sync.sealed.is_empty() || has_unsaved_state && !self.segments.is_empty()
    }

    /// Whether reads skip the verification of some records, until [`Log::age_tail`] is called again.
    #[must_use]
    pub fn has_fresh_tail(&self) -> bool {
        self.fresh_from != [self.end; 2]
    }

    /// From when on [`Log::retire_segments`], [`Log::roll_if_deleted`] or [`Log::expire_producers`] may have work that
    /// they did not have at their last call.
    #[must_use]
    pub fn retention_deadline(&self) -> Option<Timestamp> {
        let is_all_deleted = self.end <= self.start && self.segments.last().is_some_and(|active| active.size > 0);
        if is_all_deleted || !self.verifications.is_empty() || !self.rejected_first_batches.is_empty() {
            return Some(ALWAYS);
        }
        let expiration = self.producers.idle_since().map(|since| after(since, self.config.producer_id_expiration_ms));
        expiration.into_iter().chain(self.oldest_segment_deadline()).min()
    }

    /// Segments are deleted in order, so only the age of the first one matters.
    fn oldest_segment_deadline(&self) -> Option<Timestamp> {
        let retention_ms = self.config.local_retention().ms;
        let first = self.segments.first().filter(|first| first.size > 0 || self.segments.len() > 1)?;
        if !self.config.delete_old_segments || retention_ms < 0 {
            return None;
        }
        // Retention reports the error.
        let Ok(newest) = self.newest_in(first) else { return Some(ALWAYS) };
        // See `is_too_old`.
        let newest = if self.config.tiers.is_some() { newest.min(first.last_append_time) } else { newest };
        Some(after(newest, retention_ms))
    }

    /// When `min.compaction.lag.ms` or `max.compaction.lag.ms` may change `what`, the last result of
    /// [`Log::cleanable`].
    #[must_use]
    pub fn compaction_deadline(&self, what: &Cleanable) -> Option<Timestamp> {
        let (min_lag_ms, max_lag_ms) = (self.config.min_compaction_lag_ms, self.config.max_compaction_lag_ms);
        let (_, sealed) = self.segments.split_last()?;
        let (cleanable, held) = sealed.split_at(sealed.partition_point(|segment| segment.base < what.bound));
        let first_held = held.first().filter(|_| min_lag_ms > 0);
        let released = first_held.map(|held| self.newest_in(held).map_or(ALWAYS, |newest| after(newest, min_lag_ms)));
        let dirty = cleanable.iter().skip(self.segment_of(what.first_dirty).unwrap_or(0));
        let oldest = dirty.filter_map(|segment| segment.first_timestamp).filter(|first| first.0 > 0).min();
        released.into_iter().chain(oldest.map(|oldest| after(oldest, max_lag_ms.max(0)))).min()
    }
}
