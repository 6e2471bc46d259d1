//! Begins an incarnation in a log directory: decides whether our own files can be trusted, and starts a new manifest.
//!
//! Apache Kafka may have run on the directory since Milena did, and it does not update these files.

use protocol::{
    sorted::SortedMap,
    types::{Offset, TopicPartition, Uuid},
};

use super::{LogDir, is_metadata};
use crate::{
    checkpoint::{Checkpoint, parse_copy},
    disk::{DiskError, Open, read_file, replace_file, wait_in_shortage},
    journal,
    manifest::{self, Foreign, Manifest, ManifestEntry},
    shared::Books,
};

impl LogDir {
    /// Starts a manifest for this incarnation in the directory of the metadata log. From now on our own files are used.
    ///
    /// # Arguments
    /// - `last`: the incarnation in the last registration of this node in the metadata log; `None` if there is none.
    /// - `incarnation`: the one with which it will register now.
    ///
    /// # Returns
    /// Whether Milena was the last program to use the directory. If not, everything is taken from Kafka's files and the
    /// records.
    ///
    /// # Errors
    /// The disk failed, or it is full. If it is full, call this again later: it goes on where it stopped.
    pub fn begin(&self, last: Option<Uuid>, incarnation: Uuid) -> Result<bool, DiskError> {
        let last = last.unwrap_or(Uuid::ZERO);
        let begun = Manifest { incarnation, lineage: incarnation, registered: vec![last], ..Manifest::default() };
        // A second reading could find the manifest of the first attempt, and trust it.
        let is_unfinished = *self.is_unfinished.lock();
        if !is_unfinished {
            self.begin_manifest(begun, |found| found.since(last))?;
        }
        self.finish_beginning()?;
        Ok(self.shared.books.lock().trusted)
    }

    /// Does the same in another directory of the node, after that of the metadata log. This directory may have been
    /// offline for some starts; that of the metadata log knows whether another program has run in between.
    ///
    /// If the disk has no space for `.lock`, the journal's records or the manifest, the old manifest stays. No log
    /// opens here until there is space, so it stays true.
    ///
    /// # Errors
    /// The disk failed.
    pub fn begin_beside(&self, metadata: &Self) -> Result<bool, DiskError> {
        let begun = {
            let Manifest { incarnation, lineage, ref registered, .. } = metadata.shared.books.lock().manifest;
            Manifest { incarnation, lineage, registered: registered.clone(), ..Manifest::default() }
        };
        let (lineage, registered) = (begun.lineage, begun.registered.clone());
        let trusted = self.begin_manifest(begun, |found| (found.lineage == lineage).then_some(registered))?;
        match self.finish_beginning() {
            Err(error) if !error.is_full() => Err(error),
            _ => Ok(trusted),
        }
    }

    /// Whether an earlier incarnation in this one's series has registered. Call this after [`begin`](Self::begin).
    #[must_use]
    pub fn has_registered_before(&self) -> bool {
        let Manifest { incarnation, lineage, registered, .. } = &self.shared.books.lock().manifest;
        lineage != incarnation && !registered.iter().skip(1).any(|aborted| aborted == lineage)
    }

    /// Replays the journal, and writes the new manifest and the checkpoints, once. No log may change before.
    pub(super) fn finish_beginning(&self) -> Result<(), DiskError> {
        let mut is_unfinished = self.is_unfinished.lock();
        if *is_unfinished {
            let _waiting = wait_in_shortage();
            let written = self.replay_journal().and_then(|()| self.shared.with_reserve(|| self.write_manifest()));
            written.inspect_err(|error| _ = self.shared.to_append_error(error))?;
            Checkpoint::ALL.into_iter().try_for_each(|kind| self.shared.save(kind))?;
            *is_unfinished = false;
        }
        Ok(())
    }

    /// Replays the journal of the last run, unless that is done. Only the old manifest identifies it.
    pub(super) fn replay_journal(&self) -> Result<(), DiskError> {
        self.ensure_locked()?;
        let mut unreplayed = self.unreplayed.lock();
        if let Some(incarnation) = *unreplayed {
            let replay = || journal::replay(&*self.shared.disk, &self.shared.root, incarnation);
            self.shared.with_reserve(replay).inspect_err(|_| self.shared.note_lost_writes())?;
            *unreplayed = None;
        }
        Ok(())
    }

    fn write_manifest(&self) -> Result<(), DiskError> {
        let mut books = self.shared.books.lock();
        if books.manifest_file.is_none() {
            let (path, bytes) = (self.shared.root.join(manifest::FILE_NAME), books.manifest.to_bytes());
            replace_file(&*self.shared.disk, &path, &bytes)?;
            books.manifest_file = Some((self.shared.disk.open(&path, Open::Existing)?, bytes.len() as u64));
        }
        Ok(())
    }

    /// Makes the next manifest in memory. `ours` returns its registered incarnations, if the existing one is ours.
    fn begin_manifest(
        &self,
        mut begun: Manifest,
        ours: impl FnOnce(&Manifest) -> Option<Vec<Uuid>>,
    ) -> Result<bool, DiskError> {
        let path = self.shared.root.join(manifest::FILE_NAME);
        let found = match read_file(&*self.shared.disk, &path, 256 << 20) {
            Ok(bytes) => Manifest::from_bytes(&bytes).and_then(|found| {
                begun.registered = ours(&found)?;
                Some(found)
            }),
            Err(error) if error.is_missing() => None,
            Err(error) => return Err(error),
        };
        let (disk, root) = (&*self.shared.disk, &self.shared.root);
        match &found {
            Some(found) => *self.unreplayed.lock() = Some(found.incarnation),
            None => journal::remove(disk, root)?,
        }
        let mut books = self.shared.books.lock();
        let trusted = found.is_some();
        let found = found.unwrap_or_else(|| Manifest { lineage: begun.lineage, ..Manifest::default() });
        let generation = found.generation.or(Some(begun.incarnation));
        let mut next = Manifest { lineage: found.lineage, generation, ..begun };
        for (partition, &entry) in &found.partitions {
            // A directory that was created but never synced may be gone after a power cut, without any loss.
            if entry.durable && !books.dirs.contains(partition) {
                books.promised.insert(partition.clone(), entry.topic_id);
            }
            if entry.durable || books.dirs.contains(partition) {
                next.partitions.insert(partition.clone(), entry);
            }
        }
        let unknown = |partition: &&TopicPartition| !next.partitions.contains_key(*partition);
        for partition in books.dirs.iter().filter(unknown).cloned().collect::<Vec<_>>() {
            let topic_id = self.stored_topic_id(&partition)?.or_else(|| found.removed.get(&partition).copied());
            // If it is ours and has no id, it was never synced: see `Owner::Unknown`.
            if topic_id.is_some() || !trusted {
                let entry = ManifestEntry { topic_id: topic_id.unwrap_or_default(), durable: false };
                next.partitions.insert(partition, entry);
            }
        }
        // The offsets of a deleted partition mean nothing for the next one with its name.
        let Books { dirs, futures, promised, checkpoints, unsaved, is_as_left, .. } = &mut *books;
        let exists = |partition: &TopicPartition| {
            dirs.contains(partition) || futures.contains_key(partition) || promised.contains_key(partition)
        };
        for (kind, offsets) in checkpoints {
            let before = offsets.len();
            match self.read_copy(*kind, trusted, offsets)? {
                Some(copy) if trusted && copy != *offsets => {
                    *offsets = copy;
                    unsaved.insert(*kind);
                }
                Some(copy) if *kind == Checkpoint::RecoveryPoint => *is_as_left = copy == *offsets,
                _ => {}
            }
            offsets.retain(|partition, _| exists(partition));
            if offsets.len() < before {
                unsaved.insert(*kind);
            }
        }
        next.list_bounds = found.list_bounds;
        next.list_bounds.retain(|partition, _| exists(partition));
        next.truncations = found.truncations;
        next.truncations.retain(|partition, _| exists(partition));
        next.epochs = found.epochs;
        next.epochs.retain(|partition, _| exists(partition));
        next.foreign = found.foreign;
        next.foreign.retain(|partition, _| exists(partition));
        if !trusted && self.clean.is_none() {
            let foreign = if *is_as_left { Foreign::AsLeft } else { Foreign::Changed };
            let logs = dirs.iter().chain(futures.keys()).filter(|partition| !is_metadata(partition));
            next.foreign.extend(logs.map(|partition| (partition.clone(), foreign)));
        }
        books.manifest = next;
        books.manifest_file = None;
        books.has_begun = true;
        books.trusted = trusted;
        drop(books);
        *self.is_unfinished.lock() = true;
        Ok(trusted)
    }

    /// The offsets in our own copy of a checkpoint, if that is valid. `offsets` are those of Kafka's file. The copy is
    /// deleted if another program may have used the directory since.
    fn read_copy(
        &self,
        kind: Checkpoint,
        trusted: bool,
        offsets: &SortedMap<TopicPartition, Offset>,
    ) -> Result<Option<SortedMap<TopicPartition, Offset>>, DiskError> {
        let Some(name) = kind.copy_name() else { return Ok(None) };
        let path = self.shared.root.join(name);
        let copy = match read_file(&*self.shared.disk, &path, 256 << 20) {
            Ok(bytes) => parse_copy(&bytes),
            Err(error) if error.is_missing() => return Ok(None),
            Err(error) => return Err(error),
        };
        if !trusted {
            self.shared.disk.unlink(&path)?;
            self.shared.disk.sync_dir(&self.shared.root)?;
        }
        // If the file of recovery points was deleted, the operator wants a check of everything. But if it cannot be
        // read, damage must not be treated as a torn tail.
        let Some(mut copy) = copy.filter(|_| kind != Checkpoint::RecoveryPoint || !self.removed.contains(&kind)) else {
            return Ok(None);
        };
        // The metadata log is already open, and has set its own offsets.
        copy.retain(|partition, _| !is_metadata(partition));
        copy.extend(offsets.iter().filter(|(partition, _)| is_metadata(partition)).map(|(p, o)| (p.clone(), *o)));
        Ok(Some(copy))
    }
}
