//! Rebuilds the small files of a remote segment from its records and from earlier segments.
//!
//! A transaction may begin long before its marker. So the records are applied to the last intact producer snapshot
//! before them, usually that of the previous segment. The result stays in memory: objects in the store never change.

use protocol::types::{Now, Offset};
use replica_manager::Partition;
use storage::{CopyEnd, RemoteSegment, epochs::LeaderEpochs, producer_state::ProducerStates};

use super::{
    RemoteLogManager,
    store::{RemoteStore, SegmentName, StoreError},
};

const LOG_TARGET: &str = "milena_broker::replicas::remote::rebuild";

/// What a replay does at records that are missing or corrupt.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Losses {
    Fail,
    /// A transaction whose marker is lost stays open, so the producer's next abort covers its records too.
    Skip,
}

impl Losses {
    /// Passes on an error, unless it is a loss that may be skipped.
    fn allow<T: Default>(self, result: Result<T, StoreError>) -> Result<T, StoreError> {
        match result {
            Err(error) if self == Self::Skip && error.is_loss() => Ok(T::default()),
            result => result,
        }
    }
}

impl RemoteLogManager {
    /// Opens a copy, and rebuilds its transaction index if necessary. If that is impossible, the segment has none.
    pub(crate) fn open_rebuilt(&self, store: &RemoteStore, copy: &SegmentName) -> Result<RemoteSegment, StoreError> {
        let mut segment = store.open(copy)?;
        if segment.aborted().is_none() {
            let producers = self.producers_before(store, copy, Losses::Fail);
            match producers.and_then(|producers| Ok(segment.rebuild_aborted(producers)?)) {
                Ok(()) => {
                    tracing::warn!(
                        target: LOG_TARGET, %copy,
                        "rebuilt the missing or corrupt transaction index of a remote segment"
                    )
                }
                Err(error) if error.is_loss() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(segment)
    }

    /// The state of the log at the end of a copy.
    pub(crate) fn state_after(&self, store: &RemoteStore, copy: &SegmentName) -> Result<CopyEnd, StoreError> {
        if let Some(end) = store.end(copy)? {
            return Ok(end);
        }
        let producers = self.producers_at(store, copy, copy.end, Losses::Fail)?;
        let end = CopyEnd::parse(copy.end, &self.epochs_after(store, copy)?.to_bytes(), &producers.to_snapshot());
        tracing::warn!(
            target: LOG_TARGET, %copy,
            "rebuilt the missing or corrupt producer snapshot or leader epochs of a remote segment"
        );
        end.ok_or_else(|| store.damaged(copy))
    }

    /// Gives a local log the [producer snapshot that it has lost](storage::Log::missing_snapshot).
    pub(crate) fn restore_snapshot(&self, partition: &Partition, now: Now) -> Result<(), String> {
        let Ok(Some(offset)) = partition.with_log(|log| Ok(log.missing_snapshot())) else { return Ok(()) };
        let store = self.store.as_ref().ok_or("this node has no remote storage; set milena.remote.storage")?;
        let is_up_to_date = self.progress.lock().is_up_to_date(now.mono);
        let copies: Vec<_> = {
            let (key, epochs) = (partition.key(), partition.tiering_view().epochs);
            let cache = self.segment_metadata.lock();
            if !cache.is_loaded(key) || !is_up_to_date {
                return Err("the remote log metadata is still loading".to_owned());
            }
            let serving =
                cache.copies.get(&key).into_iter().flat_map(|all| all.overlapping(&epochs, offset.plus(-1)..offset));
            serving.map(|(copy, _)| cache.name(key, copy)).collect()
        };
        let mut results = copies.iter().map(|copy| self.producers_at(store, copy, offset, Losses::Fail));
        let producers = results.find(|result| !result.as_ref().is_err_and(StoreError::is_loss));
        let producers = match (producers, copies.first()) {
            (None, Some(_)) if !store.is_current(&self.expected_content(now.mono)) => {
                return Err("remote storage lacks the snapshot, and may be outdated".to_owned());
            }
            (None, Some(copy)) => {
                tracing::warn!(
                    target: LOG_TARGET, ?partition, %offset,
                    "rebuilding a producer snapshot without the lost remote records"
                );
                Some(self.producers_at(store, copy, offset, Losses::Skip))
            }
            (producers, _) => producers,
        };
        let producers = producers.transpose().map_err(|error| error.to_string())?;
        partition.with_log(|log| log.restore_snapshot(offset, producers)).map_err(|error| error.to_string())
    }

    /// The producers at `offset`, which is inside a copy or at its end.
    fn producers_at(
        &self,
        store: &RemoteStore,
        copy: &SegmentName,
        offset: Offset,
        losses: Losses,
    ) -> Result<ProducerStates, StoreError> {
        if offset == copy.end
            && let Some(producers) = store.producers(copy)?
        {
            return Ok(producers);
        }
        let mut producers = self.producers_before(store, copy, losses)?;
        losses.allow(replay(store, copy, offset, &mut producers))?;
        Ok(producers)
    }

    fn epochs_after(&self, store: &RemoteStore, copy: &SegmentName) -> Result<LeaderEpochs, StoreError> {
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

    fn producers_before(
        &self,
        store: &RemoteStore,
        copy: &SegmentName,
        losses: Losses,
    ) -> Result<ProducerStates, StoreError> {
        let epochs = losses.allow(self.epochs_after(store, copy))?;
        let (mut at, mut replayed) = (copy.clone(), Vec::new());
        let mut producers = loop {
            // Nobody can read the records before the first copy.
            let Some(before) = losses.allow(self.predecessor(store, &at, &epochs))? else {
                break ProducerStates::default();
            };
            if before.end == at.base
                && let Some(producers) = store.producers(&before)?
            {
                break producers;
            }
            replayed.push((before.clone(), at.base));
            at = before;
        };
        for (copy, until) in replayed.into_iter().rev() {
            losses.allow(replay(store, &copy, until, &mut producers))?;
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
        copy: &SegmentName,
        epochs: &LeaderEpochs,
    ) -> Result<Option<SegmentName>, StoreError> {
        let epochs: Vec<_> = epochs.entries().iter().map(|entry| (entry.epoch, entry.start)).collect();
        let cache = self.segment_metadata.lock();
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

/// Applies the batches of a copy before `until` to `producers`.
fn replay(
    store: &RemoteStore,
    copy: &SegmentName,
    until: Offset,
    producers: &mut ProducerStates,
) -> Result<(), StoreError> {
    store.open(copy)?.replay(until, producers)?;
    Ok(())
}
