//! The remote store: a folder, or an object store that looks like one.
//!
//! - [`layout`]: the files of a copy.
//! - [`parts`]: reads the small ones, and checks them against their checksums.
//! - [`owner`]: whether this is the right store.
//! - [`check`], [`restore`]: what commands do with it.
//!
//! A folder may be a mount, which can go between any two calls. What is written beneath it is lost. So a copy never
//! creates the folder itself, and its first file fails there. The directories may be there all the same, because Apache
//! Kafka creates them. So a copy or a deletion is complete only if afterwards the store is still the right one, and
//! the files are as they should be.
//!
//! Source: Kafka `RemoteStorageManager`, `LocalTieredStorage`.

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use metadata::config::{
    ServerConfig,
    server::{AIVEN_PLUGIN, RemoteLayout},
};
use protocol::{
    bugs,
    types::{Offset, OffsetRange, Timestamp, Uuid},
};
use replication::remote_log::{Copy, CopyEpochs, PartitionKey};
use storage::{
    Corruption, Disk, DiskError, Listing, Reference, RemoteSegment, RemoteSegmentError, SealedSegment, Verification,
    VerifyCursor,
    disk::{FarFiles, Open, write_file},
    log_dir::make_dirs,
};

pub(crate) mod check;
mod layout;
mod owner;
mod parts;
pub(crate) mod restore;

use layout::{Layout, Part};
pub(crate) use owner::ExpectedContent;
use owner::OWNER;
pub(crate) use parts::checksums;

/// A copy, and where its files are.
#[derive(Clone, Debug)]
pub(crate) struct SegmentName {
    pub id: Uuid,
    pub key: PartitionKey,
    pub topic: Arc<str>,
    pub base: Offset,
    pub end: Offset,
    pub epochs: CopyEpochs,
    /// See [`Copy::checksums`].
    pub checksums: Option<[u32; 4]>,
    /// The bytes of its records.
    pub size: u64,
    /// Its largest timestamp.
    pub newest: Timestamp,
    /// Whether it has markers of aborted transactions; `None` if the remote log metadata do not say it.
    pub has_aborted: Option<bool>,
    /// When it got its state.
    pub changed_at: Timestamp,
}

impl SegmentName {
    pub(crate) fn of(key: PartitionKey, topic: &Arc<str>, copy: &Copy) -> Self {
        Self {
            id: copy.id,
            key,
            topic: Arc::clone(topic),
            base: copy.offsets.start,
            end: copy.offsets.end,
            epochs: copy.epochs.clone(),
            checksums: copy.checksums,
            size: copy.size.into(),
            newest: copy.newest,
            has_aborted: copy.has_aborted,
            changed_at: copy.changed_at,
        }
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, key: (topic_id, index), topic, base, .. } = self;
        write!(f, "{topic}-{index}-{topic_id}/{:020}-{id}", base.0)
    }
}

/// Why the store cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("{0}")]
    Disk(DiskError),
    /// The store has no `milena.cluster`, although there are copies.
    #[error("{root} has no {OWNER}: check that its disk is mounted and that all nodes use the same remote storage")]
    Unmounted { root: PathBuf },
    /// It belongs to another cluster.
    #[error("{root} belongs to cluster {id}, according to its {OWNER} file")]
    OtherCluster { root: PathBuf, id: String },
    /// Its copies have another layout than the config says.
    #[error(fmt = fmt_other_layout)]
    OtherLayout { root: PathBuf, layout: RemoteLayout },
    /// It lacks the copy that was completed last.
    #[error(
        "the latest remote segment, {file}, is missing: check that the disk is mounted and that all nodes use the \
         same remote storage. If the segment is lost, empty the file {OWNER} to continue"
    )]
    Outdated { file: PathBuf },
    /// The disk of the store has too little room for another copy.
    #[error(
        "the disk of {root} has only {free} bytes free, not enough for a remote segment plus \
         milena.disk.reserve.bytes"
    )]
    Full { root: PathBuf, free: u64 },
    /// The store is ours, and lacks a file of a copy or a part of it.
    #[error(fmt = fmt_lost)]
    Lost {
        file: PathBuf,
        /// Why it is of no use, if it is there.
        reason: Option<String>,
    },
    /// The segment to copy is damaged.
    #[error("the segment is corrupt")]
    Damaged,
    /// A copy cannot be read.
    #[error("{0}")]
    Copy(RemoteSegmentError),
}

fn fmt_other_layout(root: &Path, layout: &RemoteLayout, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let (are, verb) = match layout {
        RemoteLayout::Aiven => ("are", "set"),
        RemoteLayout::Local => ("are not", "remove"),
    };
    write!(f, "the remote segments in {} {are} in the layout of Aiven's plugin: ", root.display())?;
    write!(f, "{verb} remote.log.storage.manager.class.name={AIVEN_PLUGIN}")
}

fn fmt_lost(file: &Path, reason: &Option<String>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let file = file.display();
    match reason {
        Some(reason) => write!(f, "cannot read {file}: {reason}"),
        None => write!(f, "{file} is missing or truncated: check that all nodes use the same remote storage"),
    }
}

impl StoreError {
    /// Whether the store works, but a copy in it is missing or damaged.
    pub(crate) fn is_loss(&self) -> bool {
        matches!(self, Self::Lost { .. } | Self::Copy(RemoteSegmentError::Damaged | RemoteSegmentError::Corrupt(_)))
    }
}

impl From<RemoteSegmentError> for StoreError {
    fn from(error: RemoteSegmentError) -> Self {
        match error {
            RemoteSegmentError::Disk(error) => Self::Disk(error),
            error => Self::Copy(error),
        }
    }
}

impl From<DiskError> for StoreError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct RemoteStore {
    disk: Arc<dyn Disk>,
    /// Opens the segments that consumers read.
    segments: Arc<FarFiles>,
    root: PathBuf,
    layout: Layout,
    cluster_id: String,
}

impl fmt::Display for RemoteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.display().fmt(f)
    }
}

impl RemoteStore {
    pub(crate) fn new(disk: Arc<dyn Disk>, root: &str, config: &ServerConfig, cluster_id: &str) -> Self {
        let (segments, layout) = (FarFiles::new(Arc::clone(&disk), config.remote_cache_bytes), config.remote_layout);
        Self { disk, segments, root: root.into(), layout: Layout(layout), cluster_id: cluster_id.to_owned() }
    }

    fn stem(&self, copy: &SegmentName) -> PathBuf {
        self.layout.stem(&self.root, &copy.topic, copy.key, copy.base, copy.id)
    }

    fn path(&self, copy: &SegmentName, extension: &str) -> PathBuf {
        self.stem(copy).with_extension(extension)
    }

    fn dir(&self, copy: &SegmentName) -> PathBuf {
        self.stem(copy).parent().expect("a file has a directory").to_owned()
    }

    /// The size of a file; `None` if it is missing.
    fn size(&self, path: &Path) -> Result<Option<u64>, DiskError> {
        match self.disk.size(path) {
            Err(error) if error.is_missing() => Ok(None),
            size => size.map(Some),
        }
    }

    /// Why a file of a copy is not as it should be.
    fn lacks(&self, file: PathBuf) -> StoreError {
        self.check(&ExpectedContent::Some).err().unwrap_or(StoreError::Lost { file, reason: None })
    }

    /// The error for a copy whose batches make no sense.
    pub(crate) fn damaged(&self, copy: &SegmentName) -> StoreError {
        StoreError::Lost { file: self.path(copy, "log"), reason: Some(RemoteSegmentError::Damaged.to_string()) }
    }

    /// The error for a copy that failed verification.
    pub(crate) fn corrupt(&self, copy: &SegmentName, corruption: Corruption) -> StoreError {
        let reason = format!("{corruption}; this broker keeps its local segment");
        StoreError::Lost { file: self.path(copy, "log"), reason: Some(reason) }
    }

    /// The error for corrupt records of a copy.
    pub(crate) fn corrupt_records(&self, copy: &SegmentName, offsets: OffsetRange) -> StoreError {
        let reason = RemoteSegmentError::Corrupt(offsets).to_string();
        StoreError::Lost { file: self.path(copy, "log"), reason: Some(reason) }
    }

    /// The error for a copy whose aborted transactions are unknown.
    pub(crate) fn without_aborted(&self, copy: &SegmentName) -> StoreError {
        let reason = "its transaction index is missing or corrupt, and so are records needed to rebuild it".to_owned();
        StoreError::Lost { file: self.path(copy, "log"), reason: Some(reason) }
    }

    /// Checks that the disk of the store has room for `bytes`. It may be the one with the logs.
    pub(crate) fn check_room(&self, bytes: u64) -> Result<(), StoreError> {
        let (free, _) = self.disk.space(&self.root)?;
        if free < bytes { Err(StoreError::Full { root: self.root.clone(), free }) } else { Ok(()) }
    }

    /// Writes and syncs a file, but not its name.
    fn write(&self, path: &Path, bytes: &[u8]) -> Result<(), DiskError> {
        write_file(&*self.disk, path, bytes)?.sync()
    }

    /// Creates the directory of a partition, unless it is there.
    fn make_dir(&self, dir: &Path) -> Result<(), StoreError> {
        if bugs::on("copies-beneath-a-mount-count") {
            return Ok(make_dirs(&*self.disk, dir)?);
        }
        match self.disk.create_dir(dir) {
            Err(error) if error.source.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            // The directory above it is new, too, or the folder is not mounted.
            Err(error) if error.is_missing() => {
                self.check(&ExpectedContent::Some)?;
                Ok(make_dirs(&*self.disk, dir)?)
            }
            created => Ok(created?),
        }
    }

    /// Copies a segment. After an error, some files may be there: see [`discard`](Self::discard).
    pub(crate) fn put(
        &self,
        copy: &SegmentName,
        segment: &SealedSegment,
        expected: impl Fn() -> ExpectedContent,
    ) -> Result<(), StoreError> {
        let path = |extension| self.path(copy, extension);
        let dir = self.dir(copy);
        self.make_dir(&dir)?;
        if !bugs::on("unsynced-directories-count") {
            // An earlier attempt may have created these directories and failed before their names were synced.
            dir.ancestors().skip(1).take(2).try_for_each(|parent| self.disk.sync_dir(parent))?;
        }
        let file = self.disk.open(&path("log"), Open::Empty)?;
        if !segment.copy_to(&*file)? {
            return Err(StoreError::Damaged);
        }
        file.sync()?;
        let (offsets, times, epochs) = (segment.offset_index()?, segment.time_index()?, segment.epochs.to_bytes());
        let parts = [Some(offsets), Some(times), segment.txn_index(), Some(epochs), Some(segment.producers()?)];
        let mut sizes = vec![("log", segment.info.size)];
        for (extension, bytes) in self.layout.encode(segment.info.size, parts) {
            if self.layout.files().last() == Some(&extension) {
                // A power cut must not keep the last name without the others.
                self.disk.sync_dir(&dir)?;
            }
            self.write(&path(extension), &bytes)?;
            sizes.push((extension, bytes.len() as u64));
        }
        self.disk.sync_dir(&dir)?;
        if bugs::on("copies-beneath-a-mount-count") {
            return Ok(());
        }
        self.check(&expected())?;
        sizes.into_iter().try_for_each(|(extension, size)| match self.size(&path(extension))? {
            Some(found) if found == size => Ok(()),
            _ => Err(self.lacks(path(extension))),
        })
    }

    /// Checks that the store has all that readers and new replicas need of a copy.
    pub(crate) fn find(&self, copy: &SegmentName) -> Result<(), StoreError> {
        for extension in self.layout.needed(copy.has_aborted == Some(true)) {
            let (path, least) = (self.path(copy, extension), if extension == "log" { copy.size } else { 1 });
            if self.size(&path)?.is_none_or(|size| size < least) {
                return Err(self.lacks(path));
            }
        }
        if self.layout.0 == RemoteLayout::Aiven {
            // Only the manifest knows how large the other files should be, and whether Milena can read them.
            self.layout.read(&*self.disk, &self.stem(copy), &Part::ALL).map_err(|error| self.explain(error))?;
        }
        Ok(())
    }

    /// Reads up to `budget` more bytes of a copy, and checks them. See [`RemoteSegment::verify`].
    pub(crate) fn verify(
        &self,
        copy: &SegmentName,
        reference: &Reference<'_>,
        cursor: &mut VerifyCursor,
        budget: u64,
    ) -> Result<Verification, StoreError> {
        let (segment, has_indexes) = self.open_checked(copy)?;
        if copy.checksums.is_some() && !has_indexes {
            return Ok(Verification::Corrupt(Corruption::Index));
        }
        let verification = segment.verify(reference, cursor, budget)?;
        if verification != Verification::Intact {
            return Ok(verification);
        }
        Ok(match self.end(copy)? {
            Some(end) if end.agrees_with(reference) => Verification::Intact,
            _ => Verification::Corrupt(Corruption::EndState),
        })
    }

    /// Deletes the records of a corrupt copy that has been replaced. Retention deletes its other files.
    pub(crate) fn invalidate(&self, copy: &SegmentName) -> Result<(), StoreError> {
        match self.disk.unlink(&self.path(copy, "log")) {
            // Another replica was faster, or the store is not mounted.
            Err(error) if error.is_missing() => self.check(&ExpectedContent::Some)?,
            unlinked => unlinked?,
        }
        Ok(self.disk.sync_dir(&self.dir(copy))?)
    }

    /// The first offsets and the ids of all copies of a partition whose last file is there.
    pub(crate) fn complete_copies(&self, topic: &str, key: PartitionKey) -> Result<Vec<(Offset, Uuid)>, DiskError> {
        let stem = self.layout.stem(&self.root, topic, key, Offset::ZERO, Uuid::ZERO);
        let entries = match self.disk.list(stem.parent().expect("a file has a directory")) {
            Err(error) if error.is_missing() => Vec::new(),
            entries => entries?,
        };
        let files = entries.iter().filter_map(|entry| self.layout.parse_file(&entry.name));
        let last = files.filter(|(.., extension)| self.layout.files().last() == Some(extension));
        Ok(last.map(|(base, id, _)| (base, id)).collect())
    }

    /// Says why a file is missing or of no use.
    fn explain(&self, error: DiskError) -> StoreError {
        match error.source.kind() {
            io::ErrorKind::NotFound => self.lacks(error.path),
            io::ErrorKind::InvalidData => StoreError::Lost { reason: Some(error.source.to_string()), file: error.path },
            _ => error.into(),
        }
    }

    /// Opens a copy for reading. That needs no owner, because no other cluster has a copy with this id.
    pub(crate) fn open(&self, copy: &SegmentName) -> Result<RemoteSegment, StoreError> {
        Ok(self.open_checked(copy)?.0)
    }

    /// The same, and whether its offset index and time index are usable. Without them, searches only take longer.
    fn open_checked(&self, copy: &SegmentName) -> Result<(RemoteSegment, bool), StoreError> {
        let file = self.segments.open(&self.path(copy, "log")).map_err(|error| self.explain(error))?;
        let [offsets, times, aborted] = self.parts(copy, [Part::Offsets, Part::Times, Part::Aborted])?;
        let has_indexes = offsets.is_some() && times.is_some();
        let listing = Listing { offsets: copy.base..copy.end, size: copy.size, epochs: copy.epochs.to_vec() };
        let (offsets, times) = (offsets.unwrap_or_default(), times.unwrap_or_default());
        Ok((RemoteSegment::open(listing, file, &offsets, &times, aborted.as_deref())?, has_indexes))
    }

    /// Whether the store can be reached, and belongs to this cluster.
    pub(crate) fn is_there(&self) -> bool {
        self.check(&ExpectedContent::Some).is_ok()
    }

    /// Whether the store is this cluster's and up to date.
    pub(crate) fn is_current(&self, expected: &ExpectedContent) -> bool {
        self.check(expected).is_ok()
    }

    /// Whether the store says if it has a copy. It may refuse that for single partitions.
    pub(crate) fn answers_for(&self, copy: &SegmentName) -> bool {
        self.size(&self.path(copy, "log")).is_ok()
    }

    /// Deletes the files of a copy. Those that are missing count as deleted.
    pub(crate) fn delete(&self, copy: &SegmentName, expected: impl Fn() -> ExpectedContent) -> Result<(), StoreError> {
        self.check(&expected())?;
        let missing = self.discard(copy)?;
        if !self.layout.complete(copy.has_aborted == Some(true)).any(|extension| missing.contains(&extension)) {
            return Ok(self.disk.sync_dir(&self.dir(copy))?);
        }
        // They may have been out of reach for a moment.
        self.check(&expected())?;
        self.discard(copy)?;
        match self.disk.sync_dir(&self.dir(copy)) {
            Err(error) if error.is_missing() => self.check(&expected()),
            synced => Ok(synced?),
        }
    }

    /// Deletes the files of a copy wherever they are, also beneath a mount. Returns those that were not there.
    pub(crate) fn discard(&self, copy: &SegmentName) -> Result<Vec<&'static str>, DiskError> {
        let mut missing = Vec::new();
        for extension in self.layout.files().iter().rev() {
            match self.disk.unlink(&self.path(copy, extension)) {
                Err(error) if error.is_missing() => missing.push(*extension),
                unlinked => unlinked?,
            }
        }
        Ok(missing)
    }
}
