//! The partition's part in [scrubbing](crate::repair::scrubber) and [repair](crate::repair).

use protocol::{
    status::RepairState,
    types::{BrokerId, Offset, OffsetRange},
};
use replication::repair::Compaction;
use storage::{
    CleanError, Damage, Log, Repair, RetiredSegments, Scrub, ScrubCursor, TransactionReport, compaction::CleanedGroup,
};

use super::{OpenPartition, Partition, PartitionEffects, ReadError};

const LOG_TARGET: &str = "milena_broker::replicas::partition::repairing";

/// How readers are affected by holes.
#[derive(Debug, Default)]
pub(super) struct RepairWaits {
    /// Whether the last round of repairs has left a hole, so that readers get an error instead of waiting.
    pub(super) is_stuck: bool,
    /// Whether it has also found that no source has the missing records.
    pub(super) is_lost: bool,
    /// Whether it has found that only the source of a mirror may still have them.
    pub(super) needs_mirror: bool,
    /// A follower that could lead, with the offset at which it last ran into such a hole.
    pub(super) blocked_follower: Option<(BrokerId, Offset)>,
    /// Whether a read has failed, and the log has not been found intact since.
    pub(super) has_failed_read: bool,
    /// How many reads have failed because of holes and unreadable files.
    pub(super) failed_reads: u64,
    /// How many repairs have changed the log.
    pub(super) installed: i32,
}

impl OpenPartition {
    pub(super) fn compaction(&self) -> Compaction {
        Compaction { cleaned: self.log.clean_to(), purged: self.log.purged_offset() }
    }
}

impl Partition {
    /// The holes of the log.
    #[must_use]
    pub fn damage(&self) -> Vec<Damage> {
        self.lock_log().log.damage()
    }

    /// The offsets of each segment with records that may be read, oldest first. `None` while their files change names.
    #[must_use]
    pub fn segments(&self) -> Option<Vec<OffsetRange>> {
        self.lock_log().log.segment_offsets()
    }

    /// The base offset and size of the active segment.
    pub(crate) fn active_segment(&self) -> Option<(Offset, u64)> {
        self.lock_log().log.active_segment()
    }

    /// The next part of the log to scrub, or `None` at the end.
    #[must_use]
    pub fn scrub(&self, after: Option<ScrubCursor>) -> Option<Scrub> {
        let scrub = self.lock_log().log.scrub(after);
        scrub.unwrap_or_else(|error| {
            tracing::error!(target: LOG_TARGET, partition = ?self, %error, "cannot scrub a log");
            None
        })
    }

    /// Where a scrub of the segment with `offset` begins.
    #[must_use]
    pub fn scrub_cursor(&self, offset: Offset) -> Option<ScrubCursor> {
        self.lock_log().log.scrub_cursor(offset)
    }

    /// Takes the result of a scrub.
    pub fn scrubbed(&self, scrub: &Scrub) {
        _ = self.lock_log().log.apply_scrub(scrub);
    }

    /// How many reads have failed for a reason that a repair may fix.
    #[must_use]
    pub fn failed_reads(&self) -> u64 {
        self.lock_log().repair.failed_reads
    }

    /// Whether such a read would probably fail again.
    #[must_use]
    pub fn awaits_repair(&self) -> bool {
        self.is_open()
            && self.try_lock_log(server_common::LockTimeout::Long).is_some_and(|inner| inner.repair.has_failed_read)
    }

    /// The follower that should take over from this leader, if one has run into an irreparable hole since the last
    /// call. A follower in the ISR or ELR has all committed records, so the hole has none.
    pub(crate) fn take_blocked_follower(&self) -> Option<BrokerId> {
        let mut inner = self.is_open().then(|| self.try_lock_log(server_common::LockTimeout::Short))??;
        let (follower, offset) = inner.repair.blocked_follower.take()?;
        (inner.state.is_leader && inner.state.may_elect(follower) && offset >= inner.role.high_watermark())
            .then_some(follower)
    }

    /// Returns whether a read had failed, and the log has no holes now.
    pub(crate) fn end_waiting_for_repair(&self) -> bool {
        let inner = &mut *self.lock_log();
        inner.log.damage().is_empty() && std::mem::take(&mut inner.repair.has_failed_read)
    }

    /// Takes the result of a round, which is `None` without holes. Also wakes the readers that wait at a hole.
    pub(crate) fn set_repair_state(&self, state: Option<&RepairState>) -> PartitionEffects {
        let inner = &mut *self.lock_log();
        let is_stuck = state.is_some_and(|state| *state != RepairState::Repairing);
        inner.repair.is_lost = state == Some(&RepairState::Lost);
        inner.repair.needs_mirror = state == Some(&RepairState::AwaitsMirror);
        let was_stuck = std::mem::replace(&mut inner.repair.is_stuck, is_stuck);
        inner.repair.blocked_follower.take_if(|_| !is_stuck);
        let has_news = inner.repair.has_failed_read && !(was_stuck && is_stuck);
        PartitionEffects {
            fetches_to_wake: if has_news { inner.waiters.take_all() } else { Vec::new() },
            ..PartitionEffects::default()
        }
    }

    pub(crate) fn is_usable(&self) -> bool {
        self.is_open() && !self.is_offline() && self.lock_log().log.is_usable()
    }

    pub(crate) fn is_compacting(&self) -> bool {
        self.lock_log().log.is_cleaning()
    }

    pub fn compaction(&self) -> Compaction {
        self.lock_log().compaction()
    }

    /// Runs a step of a repair under the lock.
    pub fn with_log<T>(
        &self,
        step: impl FnOnce(&mut Log) -> Result<T, storage::AppendError>,
    ) -> Result<T, storage::AppendError> {
        let inner = &mut *self.lock_log();
        // A full disk only delays a repair. It is no reason to leave the ISR.
        step(&mut inner.log).inspect_err(|error| {
            if !error.is_transient() {
                self.on_append_error(inner, error.clone());
            }
        })
    }

    pub(crate) fn give_up(
        &self,
        repair: &mut Repair,
        offsets: OffsetRange,
        reports: &[TransactionReport],
    ) -> Result<(), CleanError> {
        let inner = self.lock_log();
        inner.log.give_up(repair, offsets, reports, inner.role.high_watermark())
    }

    /// See [`Log::settle`].
    pub(crate) fn settle(
        &self,
        repair: &mut Repair,
        offset: Offset,
        reports: &[TransactionReport],
    ) -> Result<(), CleanError> {
        self.lock_log().log.settle(repair, offset, reports)
    }

    /// See [`Log::transaction_report`].
    ///
    /// # Errors
    /// The log is offline, or cannot be read now.
    pub fn transaction_report(&self, offsets: &OffsetRange) -> Result<TransactionReport, ReadError> {
        Ok(self.lock_log().log.transaction_report(offsets)?)
    }

    /// Replaces segments by repaired ones, and returns the segments to remove. `None` if the log has changed or failed.
    pub(crate) fn install_repair(
        &self,
        repair: &Repair,
        group: CleanedGroup,
    ) -> Option<(Option<RetiredSegments>, PartitionEffects)> {
        let installed = {
            let inner = &mut *self.lock_log();
            inner.repair.installed = inner.repair.installed.wrapping_add(1);
            inner.log.install_repair(repair, group)
        };
        let (retired, is_installed) = self.swap(installed);
        is_installed.then(|| {
            (
                retired,
                PartitionEffects { fetches_to_wake: self.lock_log().waiters.take_all(), ..PartitionEffects::default() },
            )
        })
    }
}
