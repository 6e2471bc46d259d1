//! How the files of a copy are named, and what is in them. Each layout is that of a plugin for Apache Kafka, so that
//! both programs can use one store.
//!
//! ```text
//! LocalTieredStorage    kafka-tiered-storage/orders-0-TOPICID/OFFSET-ID
//!                       .log  .index  .timeindex  .txnindex  .leader_epoch_checkpoint  .snapshot
//! Aiven's plugin        orders-TOPICID/0/OFFSET-ID
//!                       .log  .indexes  .rsm-manifest
//! ```
//!
//! `OFFSET` is the first offset, in 20 digits, and `ID` that of the copy. `.log` is the segment. The files are written
//! and synced in this order, and deleted in the opposite one. So a copy with the last file is complete. There must be
//! no other files among them: Apache Kafka's tools would fail.
//!
//! `.indexes` has the five small files in a row, and the manifest, which is JSON, says where. Aiven's plugin can also
//! compress or encrypt a copy. Milena does neither, and cannot read those.
//!
//! Source: Kafka `RemoteLogSegmentFileset`; `ObjectKeyFactory` and `SegmentManifestV1` of Aiven's plugin.

use std::{
    io,
    path::{Path, PathBuf},
};

use metadata::{config::server::RemoteLayout, topic_name};
use protocol::types::{Offset, Uuid};
use serde_json::{Value, json};
use storage::{Disk, DiskError, disk::read_file};

/// Where `LocalTieredStorage` keeps the copies.
const LOCAL_COPIES: &str = "kafka-tiered-storage";

/// The most bytes of one of the small files.
const INDEX_MAX: u64 = 1 << 30;
/// The most bytes of a manifest. The plugin lists the leader epochs in it.
const MANIFEST_MAX: u64 = 16 << 20;

/// How much of a segment Aiven's plugin fetches at a time. Its own config only concerns what it writes.
const AIVEN_CHUNK: u64 = 4 << 20;

/// The characters of an id.
const ID: usize = 22;

/// What a copy has beside its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    Offsets,
    Times,
    /// Only if a transaction was aborted.
    Aborted,
    Epochs,
    Producers,
}

impl Part {
    pub(super) const ALL: [Self; 5] = [Self::Offsets, Self::Times, Self::Aborted, Self::Epochs, Self::Producers];

    pub(super) fn extension(self) -> &'static str {
        ["index", "timeindex", "txnindex", "leader_epoch_checkpoint", "snapshot"][self as usize]
    }

    /// Its name in a manifest.
    fn key(self) -> &'static str {
        ["offset", "timestamp", "transaction", "leaderEpoch", "producerSnapshot"][self as usize]
    }
}

/// The `.log` file of a copy is not a plain segment.
#[derive(Debug, thiserror::Error)]
#[error("Aiven's plugin compressed or encrypted this segment, and only the plugin can read it")]
pub(super) struct Transformed;

/// The directory with the copies of a partition.
#[derive(Debug)]
pub(super) struct PartitionDir {
    pub(super) topic: String,
    pub(super) topic_id: Uuid,
    pub(super) index: i32,
    pub(super) path: PathBuf,
}

/// See the [module](self).
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout(pub(super) RemoteLayout);

impl Layout {
    /// The directory with all copies.
    pub(super) fn copies(self, root: &Path) -> PathBuf {
        match self.0 {
            RemoteLayout::Local => root.join(LOCAL_COPIES),
            RemoteLayout::Aiven => root.to_owned(),
        }
    }

    /// The path of a copy's files, without their extensions.
    pub(super) fn stem(
        self,
        root: &Path,
        topic: &str,
        (topic_id, index): (Uuid, i32),
        base: Offset,
        id: Uuid,
    ) -> PathBuf {
        let dir = match self.0 {
            RemoteLayout::Local => format!("{topic}-{index}-{topic_id}"),
            RemoteLayout::Aiven => format!("{topic}-{topic_id}/{index}"),
        };
        self.copies(root).join(dir).join(format!("{:020}-{id}", base.0))
    }

    /// The extensions of a copy's files, in the order in which they are written.
    pub(super) fn files(self) -> &'static [&'static str] {
        match self.0 {
            RemoteLayout::Local => &["log", "index", "timeindex", "txnindex", "leader_epoch_checkpoint", "snapshot"],
            RemoteLayout::Aiven => &["log", "indexes", "rsm-manifest"],
        }
    }

    /// Those that a complete copy has.
    pub(super) fn complete(self, has_aborted: bool) -> impl Iterator<Item = &'static str> {
        self.files().iter().copied().filter(move |extension| has_aborted || *extension != Part::Aborted.extension())
    }

    /// Those of them that cannot be done without. None of these is empty.
    pub(super) fn needed(self, has_aborted: bool) -> impl Iterator<Item = &'static str> {
        let is_index = |extension: &str| [Part::Offsets, Part::Times].iter().any(|part| part.extension() == extension);
        self.complete(has_aborted).filter(move |extension| !is_index(extension))
    }

    /// The first offset and the id of the copy that a file belongs to, and its extension.
    pub(super) fn parse_file(self, name: &str) -> Option<(Offset, Uuid, &'static str)> {
        let (stem, extension) = name.split_once('.')?;
        let (base, id) = stem.split_once('-')?;
        Some((Offset(base.parse().ok()?), id.parse().ok()?, self.files().iter().find(|known| **known == extension)?))
    }

    /// The directories of all partitions.
    pub(super) fn partitions(self, disk: &dyn Disk, root: &Path) -> Result<Vec<PartitionDir>, DiskError> {
        let dirs = |dir: &Path| {
            let dirs = disk.list(dir)?.into_iter().filter(|entry| entry.is_dir);
            Ok::<Vec<_>, DiskError>(dirs.map(|entry| (dir.join(&entry.name), entry.name)).collect())
        };
        let mut found = Vec::new();
        for (path, name) in dirs(&self.copies(root))? {
            // Names and ids may contain hyphens, too.
            let Some((before, id)) = name.len().checked_sub(ID).and_then(|at| name.split_at_checked(at)) else {
                continue;
            };
            let (Some(before), Ok(topic_id)) = (before.strip_suffix('-'), id.parse()) else { continue };
            let (topic, partitions) = match (self.0, before.rsplit_once('-')) {
                (RemoteLayout::Local, Some((topic, index))) => (topic, vec![(path, index.to_owned())]),
                (RemoteLayout::Local, None) => continue,
                (RemoteLayout::Aiven, _) => (before, dirs(&path)?),
            };
            for (path, index) in partitions.into_iter().filter(|_| topic_name::check(topic).is_ok()) {
                if let Ok(index @ 0..) = index.parse() {
                    found.push(PartitionDir { topic: topic.to_owned(), topic_id, index, path });
                }
            }
        }
        Ok(found)
    }

    /// The files that follow the segment, by their extensions.
    ///
    /// # Arguments
    /// - `size`: the bytes of the segment.
    /// - `parts`: in the order of [`Part`].
    pub(super) fn encode(self, size: u64, parts: [Option<Vec<u8>>; 5]) -> Vec<(&'static str, Vec<u8>)> {
        let parts = Part::ALL.into_iter().zip(parts);
        if self.0 == RemoteLayout::Local {
            return parts.filter_map(|(part, bytes)| Some((part.extension(), bytes?))).collect();
        }
        let (mut indexes, mut places) = (Vec::new(), serde_json::Map::new());
        for (part, bytes) in parts {
            let place = bytes.as_ref().map(|bytes| json!({ "position": indexes.len(), "size": bytes.len() }));
            places.insert(part.key().to_owned(), place.into());
            indexes.extend(bytes.unwrap_or_default());
        }
        let chunks = json!({
            "type": "fixed",
            "originalChunkSize": AIVEN_CHUNK,
            "originalFileSize": size,
            "transformedChunkSize": AIVEN_CHUNK,
            "finalTransformedChunkSize": size - size.saturating_sub(1) / AIVEN_CHUNK * AIVEN_CHUNK,
        });
        let manifest = json!({ "version": "1", "chunkIndex": chunks, "segmentIndexes": places, "compression": false });
        vec![("indexes", indexes), ("rsm-manifest", manifest.to_string().into_bytes())]
    }

    /// Reads some parts of a copy. Each may be missing, which is an error of its own. An empty `.txnindex` counts as
    /// missing, because nobody writes one.
    pub(super) fn read(
        self,
        disk: &dyn Disk,
        stem: &Path,
        parts: &[Part],
    ) -> Result<Vec<Result<Vec<u8>, DiskError>>, DiskError> {
        if self.0 == RemoteLayout::Local {
            let read = |part: &Part| match read_file(disk, &stem.with_extension(part.extension()), INDEX_MAX) {
                Err(error) if !error.is_missing() => Err(error),
                Ok(bytes) if bytes.is_empty() && *part == Part::Aborted => {
                    Ok(Err(DiskError::new("read", &stem.with_extension(part.extension()), io::ErrorKind::NotFound)))
                }
                read => Ok(read),
            };
            return parts.iter().map(read).collect();
        }
        let path = stem.with_extension("rsm-manifest");
        let invalid = |reason: &str| DiskError::new("read", &path, io::Error::new(io::ErrorKind::InvalidData, reason));
        let manifest: Value = serde_json::from_slice(&read_file(disk, &path, MANIFEST_MAX)?).unwrap_or_default();
        if manifest["version"] != "1" || !manifest["compression"].is_boolean() {
            return Err(invalid("the manifest is corrupt or has a version later than 1"));
        }
        if manifest["compression"] == true || !manifest["encryption"].is_null() {
            return Err(DiskError::new("read", &path, io::Error::new(io::ErrorKind::InvalidData, Transformed)));
        }
        let indexes = read_file(disk, &stem.with_extension("indexes"), INDEX_MAX)?;
        let read = |part: &Part| match manifest["segmentIndexes"].get(part.key())? {
            Value::Null if *part == Part::Aborted => Some(Ok(Vec::new())),
            place => {
                let [position, size] = ["position", "size"].map(|key| usize::try_from(place[key].as_u64()?).ok());
                Some(Ok(indexes.get(position?..)?.get(..size?)?.to_vec()))
            }
        };
        parts
            .iter()
            .map(read)
            .collect::<Option<_>>()
            .ok_or_else(|| invalid("the manifest does not match the .indexes file"))
    }
}

#[cfg(test)]
mod tests {
    use storage::{
        disk::{FaultDisk, write_file},
        log_dir::make_dirs,
    };

    use super::*;

    const AIVEN: Layout = Layout(RemoteLayout::Aiven);

    fn write(layout: Layout, disk: &FaultDisk, topic: &str, size: u64, parts: [Option<Vec<u8>>; 5]) -> PathBuf {
        let stem = layout.stem(Path::new("/a"), topic, (Uuid([0xfb; 16]), 7), Offset(5), Uuid([0xfe; 16]));
        make_dirs(disk, stem.parent().unwrap()).unwrap();
        for (extension, bytes) in layout.encode(size, parts) {
            write_file(disk, &stem.with_extension(extension), &bytes).unwrap();
        }
        stem
    }

    fn parts() -> [Option<Vec<u8>>; 5] {
        ["o", "", "aaa", "ee", "pppp"].map(|text| Some(text.into()))
    }

    #[test]
    fn what_was_written_is_found_and_read_back() {
        for layout in [Layout(RemoteLayout::Local), AIVEN] {
            let disk = FaultDisk::new(1);
            let stem = write(layout, &disk, "a.b-3-", 9, parts());
            make_dirs(&disk, &layout.copies(Path::new("/a")).join("lost+found")).unwrap();
            let [dir] = &layout.partitions(&disk, Path::new("/a")).unwrap()[..] else { panic!("{layout:?}") };
            assert_eq!((&*dir.topic, dir.topic_id, dir.index), ("a.b-3-", Uuid([0xfb; 16]), 7));
            for file in disk.list(&dir.path).unwrap() {
                assert!(matches!(layout.parse_file(&file.name), Some((Offset(5), Uuid([0xfe, ..]), _))), "{file:?}");
            }
            let read = layout.read(&disk, &stem, &Part::ALL).unwrap().into_iter().map(Result::ok);
            assert_eq!(read.collect::<Vec<_>>(), parts());
        }
    }

    #[test]
    fn the_last_chunk_of_a_manifest_ends_with_the_segment() {
        for (size, last) in [(1, 1), (AIVEN_CHUNK, AIVEN_CHUNK), (2 * AIVEN_CHUNK + 3, 3)] {
            let manifest: Value = serde_json::from_slice(&AIVEN.encode(size, parts())[1].1).unwrap();
            assert_eq!(manifest["chunkIndex"]["finalTransformedChunkSize"], last);
        }
    }

    #[test]
    fn a_manifest_that_cannot_be_followed_is_refused_with_the_reason() {
        let disk = FaultDisk::new(1);
        let stem = write(AIVEN, &disk, "t", 9, parts());
        let path = stem.with_extension("rsm-manifest");
        let good = String::from_utf8(read_file(&disk, &path, 1024).unwrap()).unwrap();
        for (from, to, reason) in [
            (r#""compression":false"#, r#""compression":true"#, "compressed"),
            (r#""compression":false"#, r#""compression":false,"encryption":{}"#, "encrypted"),
            (r#""version":"1""#, r#""version":"2""#, "version later than"),
            ("}", "", "corrupt"),
            (r#""size":4"#, r#""size":5"#, "does not match"),
            (r#""size":4"#, r#""size":18446744073709551615"#, "does not match"),
            (r#""transaction""#, r#""other""#, "does not match"),
        ] {
            write_file(&disk, &path, good.replace(from, to).as_bytes()).unwrap();
            let error = AIVEN.read(&disk, &stem, &Part::ALL).unwrap_err().to_string();
            assert!(error.contains(reason), "{to}: {error}");
        }
    }
}
