//! The small files of a copy: its indexes, leader epochs and producer snapshot.
//!
//! Only the snapshot has a checksum of its own. Those of the others are in the remote log metadata.

use std::io;

use storage::{
    CopyEnd, DiskError, RemoteSegment, SealedSegment,
    epochs::LeaderEpochs,
    producer_state::ProducerStates,
    txn_index::{self, AbortedTxn},
};

use super::{
    ExpectedContent, RemoteStore, SegmentName, StoreError,
    layout::{Part, Transformed},
};

/// See [`SegmentName::checksums`].
pub(crate) fn checksums(segment: &SealedSegment, aborted: &[u8]) -> Result<[u32; 4], DiskError> {
    let (offsets, times) = (segment.offset_index()?, segment.time_index()?);
    Ok([&offsets[..], &times, aborted, &segment.epochs.to_bytes()].map(RemoteSegment::checksum))
}

impl RemoteStore {
    /// Reads some parts of a copy; `None` for those that are missing or do not match their checksums.
    pub(super) fn parts<const N: usize>(
        &self,
        copy: &SegmentName,
        parts: [Part; N],
    ) -> Result<[Option<Vec<u8>>; N], StoreError> {
        let is_stored = |part: &Part| *part != Part::Aborted || copy.has_aborted != Some(false);
        let stored: Vec<_> = parts.into_iter().filter(is_stored).collect();
        let read = match self.layout.read(&*self.disk, &self.stem(copy), &stored) {
            Ok(read) => read,
            Err(error) if error.source.get_ref().is_some_and(|source| source.is::<Transformed>()) => {
                return Err(self.explain(error));
            }
            // Aiven's layout has all parts in one file.
            Err(error) if error.is_missing() || error.source.kind() == io::ErrorKind::InvalidData => Vec::new(),
            Err(error) => return Err(error.into()),
        };
        let (mut read, mut found) = (read.into_iter(), [const { None }; N]);
        for (part, found) in parts.into_iter().zip(&mut found) {
            let bytes = match if is_stored(&part) { read.next() } else { Some(Ok(Vec::new())) } {
                Some(Err(error)) if part == Part::Aborted && self.never_had(copy, &error)? => Some(Vec::new()),
                read => read.and_then(Result::ok),
            };
            let expected = copy.checksums.and_then(|checksums| checksums.get(part as usize).copied());
            *found = bytes.filter(|bytes| expected.is_none_or(|expected| expected == RemoteSegment::checksum(bytes)));
        }
        if found.contains(&None) {
            // The mount may be gone.
            self.check(&ExpectedContent::Some).or_else(|error| match error {
                StoreError::Unmounted { .. } if self.size(&self.path(copy, "log"))?.is_some() => Ok(()),
                error => Err(error),
            })?;
        }
        Ok(found)
    }

    /// Whether a missing transaction index was never written. Otherwise it is lost, or the copy is being deleted.
    fn never_had(&self, copy: &SegmentName, missing: &DiskError) -> Result<bool, DiskError> {
        let last = self.layout.files().last().expect("a copy has files");
        Ok(copy.has_aborted.is_none()
            && self.size(&missing.path)?.unwrap_or(0) == 0
            && self.size(&self.path(copy, last))?.is_some())
    }

    /// The aborted transactions of a copy, even if its records are gone.
    pub(crate) fn aborted(&self, copy: &SegmentName) -> Result<Option<Vec<AbortedTxn>>, StoreError> {
        let [aborted] = self.parts(copy, [Part::Aborted])?;
        Ok(aborted.and_then(|bytes| txn_index::from_bytes(&bytes)))
    }

    /// The leader epochs of the log at the end of a copy; `None` if their file is missing or corrupt.
    pub(crate) fn epochs(&self, copy: &SegmentName) -> Result<Option<LeaderEpochs>, StoreError> {
        let [epochs] = self.parts(copy, [Part::Epochs])?;
        Ok(epochs.and_then(|bytes| LeaderEpochs::from_bytes(&bytes).ok()).filter(|epochs| !epochs.entries().is_empty()))
    }

    /// The same for the producers.
    pub(crate) fn producers(&self, copy: &SegmentName) -> Result<Option<ProducerStates>, StoreError> {
        let [snapshot] = self.parts(copy, [Part::Producers])?;
        Ok(snapshot.and_then(|bytes| ProducerStates::from_snapshot(&bytes).ok()))
    }

    /// The same for both.
    pub(crate) fn end(&self, copy: &SegmentName) -> Result<Option<CopyEnd>, StoreError> {
        let [epochs, snapshot] = self.parts(copy, [Part::Epochs, Part::Producers])?;
        Ok(epochs.zip(snapshot).and_then(|(epochs, snapshot)| CopyEnd::parse(copy.end, &epochs, &snapshot)))
    }
}
