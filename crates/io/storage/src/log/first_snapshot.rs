//! The producer snapshot at the first local segment of a tiered log.
//!
//! It is the only local record of the transactions that began in remote segments. Transaction indexes that are rebuilt
//! without it would let consumers of those segments read aborted records. So such state stays
//! [stale](super::transactions), from below the first segment on, until the owner has fetched the snapshot again.

use protocol::types::Offset;

use super::{AppendError, DiskError, Log};
use crate::{disk::replace_file, names::Kind, producer_state::ProducerStates};

impl Log {
    /// The base offset of the first segment, if earlier records are in the remote store.
    pub(super) fn after_remote(&self) -> Option<Offset> {
        self.segments.first().map(|first| first.base).filter(|base| self.config.tiers.is_some() && self.start < *base)
    }

    /// Notes that the state up to `end` is being rebuilt without any snapshot.
    pub(super) fn note_no_snapshot(&self, end: Offset) {
        if let Some(first) = self.after_remote() {
            let is_new = self.missing_snapshot().is_none();
            self.stale.add(first.plus(-1)..end);
            if is_new {
                self.shared.suspect(&self.dir, None);
            }
        }
    }

    /// Checks that the snapshot at `offset` exists or can be rebuilt from an earlier one.
    pub(super) fn check_snapshot(&self, offset: Offset) -> Result<(), DiskError> {
        if self.after_remote().is_some()
            && self.load_snapshot(&self.list_snapshots()?, offset, &mut Vec::new())?.is_none()
        {
            self.note_no_snapshot(offset.plus(1));
        }
        Ok(())
    }

    /// The offset for which [`restore_snapshot`](Self::restore_snapshot) has to be called.
    #[must_use]
    pub fn missing_snapshot(&self) -> Option<Offset> {
        let stale = self.stale.offsets.lock().clone()?;
        self.after_remote().filter(|first| stale.start < *first && *first < stale.end)
    }

    /// Takes the producer state at `offset` from the remote store, unless it is no longer missing. If no remote
    /// segment precedes it, the log continues with what it has.
    ///
    /// # Errors
    /// [`AppendError::Offline`], or a reason to try again later.
    pub fn restore_snapshot(&mut self, offset: Offset, producers: Option<ProducerStates>) -> Result<(), AppendError> {
        self.check_open().map_err(AppendError::Offline)?;
        if self.missing_snapshot() != Some(offset) {
            return Ok(());
        }
        let local = || Some(self.load_snapshot(&[offset], offset, &mut Vec::new()).ok()??.1);
        let producers = producers.or_else(local).unwrap_or_default();
        let saved = replace_file(&*self.shared.disk, &Kind::Snapshot.path(&self.dir, offset), &producers.to_snapshot());
        let rebuilt = saved.and_then(|()| {
            self.stale.offsets.get_mut().iter_mut().for_each(|stale| stale.start = offset);
            self.rebuild_stale()
        });
        rebuilt.map_err(|error| self.shared.to_append_error(&error))
    }
}
