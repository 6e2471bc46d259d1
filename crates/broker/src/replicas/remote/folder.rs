//! A folder as the remote store, in the layout of Apache Kafka's `LocalTieredStorage`, so that each program reads the
//! other's copies:
//!
//! ```text
//! /archive/milena.cluster
//! /archive/kafka-tiered-storage/orders-0-MWJ6HFTfRYy67jzwZdeqSQ/
//!   00000000000000000000-tqimKeZwStOEOwRzT3L5oQ.log      first offset, id of the copy; the content is the segment
//!   ….index  ….timeindex  ….txnindex  ….leader_epoch_checkpoint  ….snapshot
//! ```
//!
//! The files are written and synced in this order. `.snapshot` is deleted first. So a copy with `.snapshot` is
//! complete. There must be no other files: Apache Kafka's tools would fail.
//!
//! `milena.cluster` names the owner. If it is missing, a disk may not be mounted. Then nothing counts as lost, and
//! nothing is copied: what is written beneath a mount is out of reach once the disk is there again. A mount can go
//! between any two calls, so:
//!
//! - Only [`Folder::claim`] writes that file, and only on evidence from the list of copies.
//! - A copy never creates the folder itself. Beneath a mount, its first file then fails.
//! - The directories may be there all the same, because Apache Kafka creates them. So a copy or a deletion is complete
//!   only if afterwards the owner is there, and the files are as they should be.

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use protocol::{
    bugs,
    types::{Offset, Timestamp, Uuid},
};
use replication::remote_log::{Copy, PartitionKey};
use storage::{
    CopyEnd, Disk, DiskError, RemoteSegment, RemoteSegmentError, SealedSegment,
    disk::{Open, read_file, write_file},
    log_dir::make_dirs,
};

pub mod check;
pub mod restore;

/// The file that names the owner.
const OWNER: &str = "milena.cluster";

/// Where Apache Kafka's plugin keeps the copies.
const COPIES: &str = "kafka-tiered-storage";

/// The files of a copy, in the order in which they are written.
const FILES: [&str; 6] = ["log", "index", "timeindex", "txnindex", "leader_epoch_checkpoint", "snapshot"];

/// The largest index file.
const INDEX_MAX: u64 = 1 << 30;

/// A copy, and where its files are.
#[derive(Clone, Debug)]
pub struct CopyName {
    pub id: Uuid,
    pub key: PartitionKey,
    pub topic: Arc<str>,
    pub base: Offset,
    /// The bytes of its records.
    pub size: u64,
    /// Its largest timestamp.
    pub newest: Timestamp,
    /// Whether it has markers of aborted transactions.
    pub has_aborted: bool,
}

impl CopyName {
    pub(super) fn of(key: PartitionKey, topic: &Arc<str>, copy: &Copy) -> Self {
        Self {
            id: copy.id,
            key,
            topic: Arc::clone(topic),
            base: copy.offsets.start,
            size: copy.size.into(),
            newest: copy.newest,
            has_aborted: copy.has_aborted,
        }
    }
}

impl fmt::Display for CopyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, key: (topic_id, index), topic, base, .. } = self;
        write!(f, "{topic}-{index}-{topic_id}/{:020}-{id}", base.0)
    }
}

/// What the list of copies says about the folder. It decides whether a folder without an owner may be ours.
#[derive(Clone, Debug)]
pub(super) enum Traces {
    /// This copy is complete.
    Copy(CopyName),
    /// No copy is complete, but there have been some; or the list has not been read to its end.
    Some,
    /// Nothing was ever copied.
    None,
}

/// What `milena.cluster` says, unless it names another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Owner {
    ThisCluster,
    /// A power cut has torn the file, or an operator has created an empty one.
    Unfinished,
    Nobody,
}

/// Why the store cannot be used.
#[derive(Debug)]
pub enum StoreError {
    Disk(DiskError),
    /// The folder has no `milena.cluster`, although there are copies.
    Unmounted {
        folder: PathBuf,
    },
    /// It belongs to another cluster.
    OtherCluster {
        folder: PathBuf,
        id: String,
    },
    /// The disk of the folder has too little room for another copy.
    Full {
        folder: PathBuf,
        free: u64,
    },
    /// The folder is ours, and lacks a file of a copy or a part of it.
    Lost {
        file: PathBuf,
    },
    /// The segment to copy is damaged.
    Damaged,
    /// A copy cannot be read.
    Copy(RemoteSegmentError),
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk(error) => error.fmt(f),
            Self::Unmounted { folder } => {
                let folder = folder.display();
                write!(f, "{folder} has no {OWNER} that names this cluster: ")?;
                f.write_str("is its disk mounted, and do all nodes have the same folder?")
            }
            Self::Lost { file } => {
                write!(f, "{} is missing or cut short: do all nodes have the same folder?", file.display())
            }
            Self::Damaged => f.write_str("the segment is damaged"),
            Self::OtherCluster { folder, id } => {
                write!(f, "{} belongs to the cluster {id}, see {OWNER} in it", folder.display())
            }
            Self::Full { folder, free } => write!(
                f,
                "the disk of {} has only {free} bytes left for a copy and for milena.disk.reserve.bytes",
                folder.display()
            ),
            Self::Copy(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for StoreError {}

impl From<DiskError> for StoreError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

/// See the [module](self).
#[derive(Debug)]
pub struct Folder {
    disk: Arc<dyn Disk>,
    root: PathBuf,
    cluster_id: String,
}

impl fmt::Display for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.display().fmt(f)
    }
}

impl Folder {
    pub(super) fn new(disk: Arc<dyn Disk>, root: &str, cluster_id: &str) -> Self {
        Self { disk, root: root.into(), cluster_id: cluster_id.to_owned() }
    }

    fn path(&self, copy: &CopyName, extension: &str) -> PathBuf {
        self.root.join(COPIES).join(format!("{copy}.{extension}"))
    }

    fn dir(&self, copy: &CopyName) -> PathBuf {
        self.path(copy, "log").parent().expect("a file has a directory").to_owned()
    }

    fn owner_text(&self) -> String {
        format!("version=1\ncluster.id={}\n", self.cluster_id)
    }

    fn owner(&self) -> Result<Owner, StoreError> {
        let bytes = match read_file(&*self.disk, &self.root.join(OWNER), 1024) {
            Err(error) if error.is_missing() => return Ok(Owner::Nobody),
            read => read?,
        };
        match parse_owner(&bytes) {
            Some(id) if id == self.cluster_id => Ok(Owner::ThisCluster),
            _ if self.owner_text().as_bytes().starts_with(bytes.trim_ascii()) => Ok(Owner::Unfinished),
            id => Err(StoreError::OtherCluster { folder: self.root.clone(), id: id.unwrap_or_else(|| "?".to_owned()) }),
        }
    }

    /// Checks that the folder is there and belongs to this cluster.
    fn check(&self) -> Result<(), StoreError> {
        match self.owner()? {
            Owner::ThisCluster => Ok(()),
            Owner::Unfinished | Owner::Nobody => Err(StoreError::Unmounted { folder: self.root.clone() }),
        }
    }

    /// The same, but takes a folder without an owner, such as that of Apache Kafka: if it has the copy that is known,
    /// or if it has copies at all, or if nothing was ever copied.
    ///
    /// # Arguments
    /// - `traces`: with `None`, a folder without an owner stays as it is, and is no error.
    pub(super) fn claim(&self, traces: impl FnOnce() -> Option<Traces>) -> Result<(), StoreError> {
        let owner = self.owner()?;
        if owner == Owner::ThisCluster {
            return Ok(());
        }
        let Some(traces) = traces() else { return Ok(()) };
        let copies = self.root.join(COPIES);
        let is_ours = match traces {
            Traces::Copy(copy) => self.size(&self.path(&copy, "log"))?.is_some(),
            Traces::Some => {
                owner == Owner::Unfinished || self.has_partitions()? || bugs::on("any-empty-folder-is-ours")
            }
            Traces::None => true,
        };
        if !is_ours {
            return Err(StoreError::Unmounted { folder: self.root.clone() });
        }
        make_dirs(&*self.disk, &copies)?;
        self.write(&self.root.join(OWNER), self.owner_text().as_bytes())?;
        Ok(self.disk.sync_dir(&self.root)?)
    }

    /// Whether anything was ever copied here. Apache Kafka leaves the directories of partitions behind.
    fn has_partitions(&self) -> Result<bool, DiskError> {
        match self.disk.list(&self.root.join(COPIES)) {
            Err(error) if error.is_missing() => Ok(false),
            listed => Ok(!listed?.is_empty()),
        }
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
        self.check().err().unwrap_or(StoreError::Lost { file })
    }

    /// Checks that the disk of the folder has room for `bytes`. It may be the one with the logs.
    pub(super) fn check_room(&self, bytes: u64) -> Result<(), StoreError> {
        let (free, _) = self.disk.space(&self.root)?;
        if free < bytes { Err(StoreError::Full { folder: self.root.clone(), free }) } else { Ok(()) }
    }

    /// Writes a file, and returns its size. Its name is not synced yet.
    fn write(&self, path: &Path, bytes: &[u8]) -> Result<u64, StoreError> {
        write_file(&*self.disk, path, bytes)?.sync()?;
        Ok(bytes.len() as u64)
    }

    /// Creates the directory of a partition, unless it is there.
    fn make_dir(&self, dir: &Path) -> Result<(), StoreError> {
        if bugs::on("copies-beneath-a-mount-count") {
            return Ok(make_dirs(&*self.disk, dir)?);
        }
        match self.disk.create_dir(dir) {
            Err(error) if error.source.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            // Somebody has tidied up a folder without copies, or it is not mounted.
            Err(error) if error.is_missing() => {
                self.check()?;
                Ok(make_dirs(&*self.disk, dir)?)
            }
            created => Ok(created?),
        }
    }

    /// Copies a segment. After an error, some files may be there: see [`discard`](Self::discard).
    pub(super) fn put(&self, copy: &CopyName, segment: &SealedSegment) -> Result<(), StoreError> {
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
        let mut sizes = vec![("log", segment.info.size)];
        let mut write = |extension, bytes: &[u8]| {
            sizes.push((extension, self.write(&path(extension), bytes)?));
            Ok::<(), StoreError>(())
        };
        write("index", &segment.offset_index()?)?;
        write("timeindex", &segment.time_index()?)?;
        if let Some(aborted) = segment.txn_index()? {
            write("txnindex", &aborted)?;
        }
        write("leader_epoch_checkpoint", &segment.epochs.to_bytes())?;
        // A power cut must not keep the last name without the others.
        self.disk.sync_dir(&dir)?;
        write("snapshot", &segment.producers()?)?;
        self.disk.sync_dir(&dir)?;
        if bugs::on("copies-beneath-a-mount-count") {
            return Ok(());
        }
        self.check()?;
        sizes.into_iter().try_for_each(|(extension, size)| match self.size(&path(extension))? {
            Some(found) if found == size => Ok(()),
            _ => Err(self.lacks(path(extension))),
        })
    }

    /// Checks that the store has the records of a copy.
    pub(super) fn find(&self, copy: &CopyName) -> Result<(), StoreError> {
        let path = self.path(copy, "log");
        if self.size(&path)?.is_some_and(|size| size >= copy.size) { Ok(()) } else { Err(self.lacks(path)) }
    }

    /// Reads one of the small files of a copy.
    fn read(&self, copy: &CopyName, extension: &str) -> Result<Vec<u8>, StoreError> {
        match read_file(&*self.disk, &self.path(copy, extension), INDEX_MAX) {
            Err(error) if error.is_missing() => Err(self.lacks(error.path)),
            read => Ok(read?),
        }
    }

    /// Opens a copy for reading. That needs no owner, because no other cluster has a copy with this id.
    pub(super) fn open(&self, copy: &CopyName) -> Result<RemoteSegment, StoreError> {
        let path = self.path(copy, "log");
        let file = match self.disk.open(&path, Open::ReadOnly) {
            Ok(file) if file.size()? >= copy.size => file,
            Err(error) if !error.is_missing() => return Err(error.into()),
            _ => return Err(self.lacks(path)),
        };
        // Without indexes, searches take longer.
        let index = |extension| match self.read(copy, extension) {
            Err(StoreError::Lost { .. }) => Ok(Vec::new()),
            read => read,
        };
        let (index, times) = (index("index")?, index("timeindex")?);
        let aborted = if copy.has_aborted { self.read(copy, "txnindex") } else { Ok(Vec::new()) };
        RemoteSegment::open(copy.base, file, &index, &times, &aborted?).map_err(StoreError::Copy)
    }

    /// The state of the log at the end of a copy, which is `at`.
    pub(super) fn end(&self, copy: &CopyName, at: Offset) -> Result<CopyEnd, StoreError> {
        let (epochs, producers) = (self.read(copy, "leader_epoch_checkpoint")?, self.read(copy, "snapshot")?);
        CopyEnd::parse(at, &epochs, &producers).ok_or(StoreError::Copy(RemoteSegmentError::Damaged))
    }

    /// Deletes the files of a copy. Those that are missing count as deleted.
    pub(super) fn delete(&self, copy: &CopyName) -> Result<(), StoreError> {
        self.check()?;
        let missing = self.discard(copy)?;
        if missing.iter().all(|extension| *extension == "txnindex" && !copy.has_aborted) {
            return Ok(self.disk.sync_dir(&self.dir(copy))?);
        }
        // They may have been out of reach for a moment.
        self.check()?;
        self.discard(copy)?;
        match self.disk.sync_dir(&self.dir(copy)) {
            Err(error) if error.is_missing() => self.check(),
            synced => Ok(synced?),
        }
    }

    /// Deletes the files of a copy wherever they are, also beneath a mount. Returns those that were not there.
    pub(super) fn discard(&self, copy: &CopyName) -> Result<Vec<&'static str>, DiskError> {
        let mut missing = Vec::new();
        for extension in FILES.into_iter().rev() {
            match self.disk.unlink(&self.path(copy, extension)) {
                Err(error) if error.is_missing() => missing.push(extension),
                unlinked => unlinked?,
            }
        }
        Ok(missing)
    }
}

/// The cluster that the content of `milena.cluster` names. A person may have written it, with any editor.
fn parse_owner(bytes: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(bytes);
    let id = text.trim_start_matches('\u{feff}').lines().find_map(|line| line.trim().strip_prefix("cluster.id="))?;
    Some(id.trim().chars().take(64).collect())
}
