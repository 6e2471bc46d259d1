//! Compares the files in the store with the remote log metadata, for `milena storage check`.
//!
//! Nodes copy and delete meanwhile. So read the store first and `__remote_log_metadata` to its end afterwards: each
//! copy is listed before its first file is written. What seems to be wrong then is looked at once more.

use std::path::{Path, PathBuf};

use protocol::{
    sorted::SortedMap,
    types::{Offset, ProducerId, Uuid},
};
use replication::remote_log::{Record, State};
use storage::{Disk, DiskError};

use super::{
    StoreError,
    layout::{Layout, Part},
    owner::Owner,
};

/// A copy of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSegment {
    pub topic: String,
    pub topic_id: Uuid,
    pub partition: i32,
    /// The offset of its first record.
    pub base: Offset,
    pub id: Uuid,
    pub bytes: u64,
    /// Whether it is known to have a list of aborted transactions.
    pub has_aborted: bool,
    /// The path of its files, without their extensions.
    pub stem: PathBuf,
}

/// What a store and the remote log metadata have.
#[derive(Debug)]
pub struct Inventory<'a> {
    disk: &'a dyn Disk,
    root: &'a Path,
    layout: Layout,
    /// The copies of which it has any file, and the extensions of these.
    files: SortedMap<Uuid, (StoredSegment, Vec<&'static str>)>,
    /// All copies that were ever listed; `None` if they were deleted.
    listed: SortedMap<Uuid, Option<(StoredSegment, State)>>,
}

/// Where a store and the remote log metadata differ.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Differences {
    /// How many copies are complete.
    pub complete: usize,
    /// The bytes of their records.
    pub bytes: u64,
    /// Nobody reads or deletes these.
    pub unlisted: Vec<StoredSegment>,
    /// These lack a file or a part of it. Their records may be lost, unless a disk or another copy has them.
    pub missing: Vec<StoredSegment>,
    /// The cluster has no topic with their id, so nobody reads them.
    pub orphaned: Vec<StoredSegment>,
}

impl<'a> Inventory<'a> {
    /// Reads the names in the store.
    ///
    /// # Errors
    /// The store cannot be read, or is not that of this cluster.
    pub fn read(disk: &'a dyn Disk, root: &'a Path, cluster_id: &str) -> Result<Self, StoreError> {
        let layout = match Owner::read(disk, root)? {
            Owner::Cluster(id, layout, _) if id == cluster_id => Layout(layout),
            Owner::Cluster(id, ..) => return Err(StoreError::OtherCluster { root: root.to_owned(), id }),
            Owner::Unfinished | Owner::Nobody => return Err(StoreError::Unmounted { root: root.to_owned() }),
        };
        let mut files = SortedMap::<Uuid, (StoredSegment, Vec<_>)>::new();
        for dir in layout.partitions(disk, root)? {
            for file in disk.list(&dir.path)? {
                let Some((base, id, extension)) = layout.parse_file(&file.name) else { continue };
                let (topic, topic_id, partition) = (dir.topic.clone(), dir.topic_id, dir.index);
                let stem = dir.path.join(&file.name).with_extension("");
                let copy = StoredSegment { topic, topic_id, partition, base, id, bytes: 0, has_aborted: false, stem };
                files.entry(id).or_insert((copy, Vec::new())).1.push(extension);
            }
        }
        Ok(Self { disk, root, layout, files, listed: SortedMap::new() })
    }

    /// Applies the value of a record in `__remote_log_metadata`, which `producer` has written.
    pub fn replay(&mut self, value: &[u8], producer: ProducerId) {
        match Record::decode(value).map(|(key, topic, record)| (key, topic, record.written_by(producer))) {
            Some(((topic_id, partition), topic, Record::Began(copy))) => {
                let (base, id, bytes) = (copy.offsets.start, copy.id, copy.size.into());
                let (stem, has_aborted) = (
                    self.layout.stem(self.root, &topic, (topic_id, partition), base, id),
                    copy.has_aborted == Some(true),
                );
                let stored = StoredSegment { topic, topic_id, partition, base, id, bytes, has_aborted, stem };
                self.listed.entry(id).or_insert(Some((stored, copy.state)));
            }
            Some((_, _, Record::Changed { id, to, .. })) => match (self.listed.get_mut(&id), to) {
                (Some(Some((_, state))), Some(to)) => *state = to,
                (Some(listed), None) => *listed = None,
                _ => {}
            },
            Some((_, _, Record::Corrupt { .. })) | None => {}
        }
    }

    /// Compares them.
    ///
    /// # Arguments
    /// - `is_known`: whether the cluster has a topic with this id.
    /// - `progress`: gets the number of complete copies that were looked at, and of all.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn compare(
        self,
        is_known: impl Fn(Uuid) -> bool,
        mut progress: impl FnMut(usize, usize),
    ) -> Result<Differences, DiskError> {
        let size = |copy: &StoredSegment, extension| match self.disk.size(&copy.stem.with_extension(extension)) {
            Err(error) if error.is_missing() => Ok(None),
            size => size.map(Some),
        };
        let is_whole = |copy: &StoredSegment| {
            let seen = self.files.get(&copy.id).map_or(&[][..], |(_, extensions)| extensions);
            // Each size is a request. Of the small files, readers need only the aborted transactions.
            let is_asked = |extension: &&str| !seen.contains(extension) || *extension == Part::Aborted.extension();
            for extension in self.layout.needed(copy.has_aborted).filter(is_asked) {
                if size(copy, extension)?.is_none_or(|size| size == 0) {
                    return Ok(false);
                }
            }
            Ok::<_, DiskError>(size(copy, "log")?.is_some_and(|size| size >= copy.bytes))
        };
        let complete = || self.listed.values().flatten().filter(|(_, state)| *state == State::Copied);
        let (mut found, count) = (Differences::default(), complete().count());
        for (copy, _) in complete() {
            progress(found.complete, count);
            found.complete += 1;
            found.bytes += copy.bytes;
            if !is_whole(copy)? {
                found.missing.push(copy.clone());
            } else if !is_known(copy.topic_id) {
                found.orphaned.push(copy.clone());
            }
        }
        let is_listed = |copy: &StoredSegment| self.listed.get(&copy.id).is_some_and(Option::is_some);
        for (copy, extensions) in self.files.values().filter(|(copy, _)| !is_listed(copy)) {
            let extension = if extensions.contains(&"log") { "log" } else { extensions[0] };
            if let Some(bytes) = size(copy, extension)? {
                found.unlisted.push(StoredSegment { bytes, ..copy.clone() });
            }
        }
        Ok(found)
    }
}
