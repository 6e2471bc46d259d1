//! Parts of objects that were fetched.
//!
//! Each object has a file on this machine with the same positions, because answers are sent from it by `sendfile`. The
//! file has no name and is sparse: it takes up as much space as was fetched. It exists as long as somebody uses it. So
//! answers that are being sent do not care when the cache drops it.

use std::{
    io::IoSlice,
    ops::Range,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use object_store::ObjectMeta;
use parking_lot::Mutex;
use storage::{
    Disk, OsDisk,
    disk::{DiskFile, Open, Result},
};
use tokio::sync::OnceCell;

/// How much is fetched at a time.
pub(crate) const CHUNK: u64 = 4 << 20;

/// The most chunks that are fetched before anybody asks for them, behind those that are being read.
const AHEAD_MAX: u64 = 8;

/// How many objects the cache keeps. Each has an open file.
const OBJECTS_MAX: usize = 512;

/// Makes a file without a name.
pub(crate) fn temporary(dir: &Path) -> Result<Arc<dyn DiskFile>> {
    static MADE: AtomicU64 = AtomicU64::new(0);
    let number = MADE.fetch_add(1, Ordering::Relaxed);
    // After a crash between the two calls, the next process with this id takes over the file.
    let path = dir.join(format!("milena.objects-{}-{number}.tmp", std::process::id()));
    let file = OsDisk.open(&path, Open::Empty)?;
    OsDisk.unlink(&path)?;
    Ok(file)
}

/// The fetched parts of an object.
#[derive(Debug)]
pub(crate) struct Parts {
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) chunks: Vec<Chunk>,
    bytes: AtomicU64,
}

#[derive(Debug, Default)]
pub(crate) struct Chunk {
    /// Set once it is in the file.
    pub(crate) fetched: OnceCell<()>,
    /// Whether it is being fetched ahead of the reader.
    pub(crate) is_ahead: AtomicBool,
}

impl Parts {
    /// The chunks with these bytes.
    pub(crate) fn chunks(bytes: &Range<u64>) -> Range<usize> {
        let chunk = |position: u64| usize::try_from(position).expect("chunks can be counted");
        chunk(bytes.start / CHUNK)..chunk(bytes.end.div_ceil(CHUNK))
    }

    pub(crate) fn has(&self, bytes: &Range<u64>) -> bool {
        self.chunks
            .get(Self::chunks(bytes))
            .is_some_and(|chunks| chunks.iter().all(|chunk| chunk.fetched.initialized()))
    }

    pub(crate) fn write(&self, position: u64, bytes: &[u8]) -> Result<()> {
        self.file.write_at(position, &mut [IoSlice::new(bytes)])?;
        self.bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(())
    }
}

/// An object with a certain content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    key: String,
    size: u64,
    /// The tag that the store gave to the content, or the time in milliseconds if it has none.
    tag: Result<String, i64>,
}

impl From<&ObjectMeta> for Version {
    fn from(object: &ObjectMeta) -> Self {
        let tag = object.e_tag.clone().ok_or(object.last_modified.timestamp_millis());
        Self { key: object.location.to_string(), size: object.size, tag }
    }
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Cache {
    dir: PathBuf,
    /// How much it keeps. The most recently used object always stays, even if it is larger.
    max: u64,
    /// About how many other objects are used between two uses of the same one.
    rivals: AtomicU64,
    /// The most recently used last.
    objects: Mutex<Vec<(Version, Arc<Parts>)>>,
}

impl Cache {
    pub(crate) fn new(dir: &Path, max: u64) -> Self {
        Self { dir: dir.to_owned(), max, rivals: AtomicU64::new(0), objects: Mutex::default() }
    }

    /// What there is of an object.
    pub(crate) fn find(&self, version: &Version) -> Option<Arc<Parts>> {
        let mut objects = self.objects.lock();
        let at = objects.iter().rposition(|(other, _)| other == version)?;
        let rivals = self.rivals.load(Ordering::Relaxed).saturating_sub(1).max((objects.len() - 1 - at) as u64);
        self.rivals.store(rivals, Ordering::Relaxed);
        objects[at..].rotate_left(1);
        objects.last().map(|(_, parts)| Arc::clone(parts))
    }

    /// The same. If there is nothing, the object gets an empty file.
    pub(crate) fn find_or_add(&self, version: &Version) -> Result<Arc<Parts>> {
        if let Some(parts) = self.find(version) {
            return Ok(parts);
        }
        let parts = self.new_parts(version.size)?;
        let mut objects = self.objects.lock();
        // Another thread may have been faster.
        if let Some((_, parts)) = objects.iter().find(|(other, _)| other == version) {
            return Ok(Arc::clone(parts));
        }
        objects.push((version.clone(), Arc::clone(&parts)));
        Ok(parts)
    }

    /// How many bytes to fetch ahead of a reader. A consumer reads all its partitions in turn, so they share the room.
    /// Otherwise each would push out what was fetched for the others, before they have read it.
    pub(crate) fn ahead(&self) -> u64 {
        let share = self.max / (self.rivals.load(Ordering::Relaxed) + 1);
        // Most of it is for what was read already: an object is dropped as a whole.
        (share / 4 / CHUNK).min(AHEAD_MAX) * CHUNK
    }

    /// An empty file for an object of this size. It is not in the cache.
    pub(crate) fn new_parts(&self, size: u64) -> Result<Arc<Parts>> {
        let chunks = Parts::chunks(&(0..size)).map(|_| Chunk::default()).collect();
        Ok(Arc::new(Parts { file: temporary(&self.dir)?, chunks, bytes: AtomicU64::new(0) }))
    }

    /// Drops the objects that were not used for the longest time, until the rest is small enough.
    pub(crate) fn shrink(&self) {
        let mut objects = self.objects.lock();
        let mut bytes: u64 = objects.iter().map(|(_, parts)| parts.bytes.load(Ordering::Relaxed)).sum();
        let mut dropped = 0;
        while (bytes > self.max || objects.len() - dropped > OBJECTS_MAX) && dropped + 1 < objects.len() {
            bytes -= objects[dropped].1.bytes.load(Ordering::Relaxed);
            dropped += 1;
        }
        let dropped: Vec<_> = objects.drain(..dropped).collect();
        drop(objects);
        // This deletes files, which may take long.
        drop(dropped);
    }
}
