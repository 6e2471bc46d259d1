//! Rebuilds the small files of a remote segment from its records and from earlier segments.
//!
//! A transaction may begin long before its marker. So the records are applied to the last intact producer snapshot
//! before them, usually that of the previous segment. The result stays in memory: objects in the store never change.

use protocol::types::{Now, Offset};
use storage::{CopyEnd, RemoteSegment, epochs::LeaderEpochs, producer_state::ProducerStates};

use super::{
    RemoteLogManager,
    store::{CopyName, RemoteStore, StoreError},
};
use crate::replicas::partition::Partition;

impl RemoteLogManager {
    /// Opens a copy, and rebuilds its transaction index if necessary. If that is impossible, the segment has none.
    pub(super) fn open_rebuilt(&self, store: &RemoteStore, copy: &CopyName) -> Result<RemoteSegment, StoreError> {
        let mut segment = store.open(copy)?;
        if segment.aborted().is_none() {
            let producers = self.producers_before(store, copy);
            match producers.and_then(|producers| Ok(segment.rebuild_aborted(producers)?)) {
                Ok(()) => tracing::warn!(%copy, "rebuilt the missing or corrupt transaction index of a remote segment"),
                Err(error) if error.is_loss() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(segment)
    }

    /// The state of the log at the end of a copy.
    pub(super) fn state_after(&self, store: &RemoteStore, copy: &CopyName) -> Result<CopyEnd, StoreError> {
        if let Some(end) = store.end(copy)? {
            return Ok(end);
        }
        let producers = self.producers_at(store, copy, copy.end)?;
        let end = CopyEnd::parse(copy.end, &self.epochs_after(store, copy)?.to_bytes(), &producers.to_snapshot());
        tracing::warn!(%copy, "rebuilt the missing or corrupt producer snapshot or leader epochs of a remote segment");
        end.ok_or_else(|| store.damaged(copy))
    }

    /// Gives a local log the [producer snapshot that it has lost](storage::Log::missing_snapshot).
    pub(super) fn restore_snapshot(&self, partition: &Partition, now: Now) -> Result<(), String> {
        let Ok(Some(offset)) = partition.with_log(|log| Ok(log.missing_snapshot())) else { return Ok(()) };
        let store = self.store.as_ref().ok_or("this node has no remote storage; set milena.remote.storage")?;
        let (key, epochs) = (partition.key(), partition.view().epochs);
        let is_up_to_date = self.progress.lock().is_up_to_date(now.mono);
        let copy = {
            let cache = self.metadata_cache.lock();
            if !cache.is_loaded(key) || !is_up_to_date {
                return Err("the remote log metadata is still loading".to_owned());
            }
            let serving = cache.copies.get(&key).and_then(|copies| copies.serving(&epochs, offset.plus(-1)));
            serving.map(|serving| cache.name(key, serving.copy))
        };
        // The next attempt may find a second copy, or a mount that has caught up.
        let is_final = |copy| store.is_current(&self.expected_content(now.mono)) && !self.set_missing(copy, true);
        let producers = match copy.as_ref().map(|copy| (copy, self.producers_at(store, copy, offset))) {
            Some((_, Ok(producers))) => Some(producers),
            Some((copy, Err(error))) if !error.is_loss() || !is_final(copy) => return Err(error.to_string()),
            Some(_) | None => {
                tracing::error!(
                    ?partition, %offset,
                    "the producer snapshot at this offset is lost in remote storage too; transactions that span it \
                     may appear committed"
                );
                None
            }
        };
        partition.with_log(|log| log.restore_snapshot(offset, producers)).map_err(|error| error.to_string())
    }

    /// The producers at `offset`, which is inside a copy or at its end.
    fn producers_at(&self, store: &RemoteStore, copy: &CopyName, offset: Offset) -> Result<ProducerStates, StoreError> {
        if offset == copy.end
            && let Some(producers) = store.producers(copy)?
        {
            return Ok(producers);
        }
        let mut producers = self.producers_before(store, copy)?;
        store.open(copy)?.replay(offset, &mut producers)?;
        Ok(producers)
    }

    fn epochs_after(&self, store: &RemoteStore, copy: &CopyName) -> Result<LeaderEpochs, StoreError> {
        let (mut at, mut later) = (Some(copy.clone()), Vec::new());
        let mut epochs = loop {
            let Some(copy) = at else { break LeaderEpochs::default() };
            if let Some(epochs) = store.epochs(&copy)? {
                break epochs;
            }
            at = self.predecessor(store, &copy, &LeaderEpochs::default())?;
            later.push(copy);
        };
        for copy in later.iter().rev() {
            epochs.truncate_end(copy.base);
            copy.epochs.iter().for_each(|(epoch, start)| _ = epochs.assign(*epoch, *start));
        }
        Ok(epochs)
    }

    fn producers_before(&self, store: &RemoteStore, copy: &CopyName) -> Result<ProducerStates, StoreError> {
        let epochs = self.epochs_after(store, copy)?;
        let (mut at, mut replayed) = (copy.clone(), Vec::new());
        let mut producers = loop {
            // Nobody can read the records before the first copy.
            let Some(before) = self.predecessor(store, &at, &epochs)? else { break ProducerStates::default() };
            if before.end == at.base
                && let Some(producers) = store.producers(&before)?
            {
                break producers;
            }
            replayed.push((before.clone(), at.base));
            at = before;
        };
        for (copy, until) in replayed.into_iter().rev() {
            store.open(&copy)?.replay(until, &mut producers)?;
        }
        Ok(producers)
    }

    /// The copy with the record before `copy`, if there is one.
    ///
    /// # Errors
    /// The candidates are of different logs, as after an unclean election, and `epochs` does not say which is right.
    fn predecessor(
        &self,
        store: &RemoteStore,
        copy: &CopyName,
        epochs: &LeaderEpochs,
    ) -> Result<Option<CopyName>, StoreError> {
        let epochs: Vec<_> = epochs.entries().iter().map(|entry| (entry.epoch, entry.start)).collect();
        let cache = self.metadata_cache.lock();
        let found = cache.copies.get(&copy.key).and_then(|all| Some(all.predecessors(&epochs, all.get(copy.id)?)));
        match found.as_deref() {
            Some([]) => Ok(None),
            Some([(first, epoch), others @ ..]) if others.iter().all(|(_, other)| other == epoch) => {
                Ok(Some(cache.name(copy.key, first)))
            }
            _ => Err(store.damaged(copy)),
        }
    }
}
