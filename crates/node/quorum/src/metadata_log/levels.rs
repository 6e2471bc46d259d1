//! Rejects a metadata log whose feature levels this version does not support, before any other record is misread.

use std::path::Path;

use metadata::{Delta, Image, MetadataRecord, config::ServerConfig, controller::features, image::FeaturesImage};
use protocol::{
    codec::{Message, Reader},
    records::next_batch,
    stored::{metadata::FeatureLevelRecord, read_metadata_frame},
    types::Offset,
};
use raft::{Snapshot, SnapshotId, format::BOOTSTRAP_FILE};
use storage::disk::{Disk, salvage_file};

use super::{
    LoadError,
    load::{SNAPSHOT_BYTES_MAX, each_value, list_snapshots, partition},
    marks::read_optional,
};

/// Follows only the feature levels through the records, so that it gets past those of unknown kinds.
#[derive(Default)]
pub(super) struct Levels(Image);

impl Levels {
    pub(super) fn of(image: &Image) -> Self {
        Self(Image { features: image.features.clone(), ..Image::default() })
    }

    fn read_value(&mut self, value: &[u8]) {
        let frame = read_metadata_frame(&mut Reader::new(value));
        if frame.is_ok_and(|frame| frame.key == FeatureLevelRecord::KEY) {
            MetadataRecord::decode(value).into_iter().for_each(|record| self.replay(record));
        }
    }

    fn replay(&mut self, record: MetadataRecord) {
        if matches!(record, MetadataRecord::FeatureLevel(_)) {
            self.0.replay(record, &mut Delta::default()).expect("any level can be replayed");
        }
    }

    /// Reads the batches up to the first invalid one.
    pub(super) fn read_log(&mut self, mut bytes: &[u8], from: Offset) {
        while let Some((batch, rest)) = next_batch(bytes).ok().flatten().filter(|(batch, _)| batch.crc_is_valid()) {
            // An invalid record stops the node only once it is committed.
            _ = each_value(&batch, from, |_, value| {
                self.read_value(value);
                Ok(())
            });
            bytes = rest;
        }
    }

    fn read_snapshot(&mut self, bytes: &[u8]) {
        Snapshot::read(bytes).iter().flat_map(Snapshot::records).for_each(|value| self.read_value(value));
    }

    /// Takes the levels of the formatter, unless the cluster already has some.
    pub(super) fn or_bootstrap(mut self, records: &[MetadataRecord]) -> Self {
        if self.0.features.metadata_version.is_none() {
            records.iter().cloned().for_each(|record| self.replay(record));
        }
        self
    }

    pub(super) fn check(&self, config: &ServerConfig) -> Result<(), LoadError> {
        features::check(&self.0.features, config.unstable_feature_versions).map_err(LoadError::Level)
    }
}

/// Fails if a newer version wrote the metadata. That also explains any record that could not be read.
pub(super) fn check_known(levels: &FeaturesImage) -> Result<(), LoadError> {
    // The message names the stable range.
    features::check(levels, true).or_else(|_| features::check(levels, false)).map_err(LoadError::Level)
}

/// Checks the feature levels in a node's files, as a start does. It only reads them, and skips whatever is corrupt.
///
/// # Errors
/// [`LoadError::Level`], or a file cannot be read.
pub fn check_levels(disk: &dyn Disk, config: &ServerConfig) -> Result<(), LoadError> {
    let root = Path::new(&config.metadata_log_dir);
    let (dir, mut levels) = (root.join(partition().to_string()), Levels::default());
    let snapshot = list_snapshots(disk, &dir)?.pop();
    let from = snapshot.map_or(Offset::ZERO, |id| id.end_offset);
    let read = |path: &Path| read_optional(disk, path, SNAPSHOT_BYTES_MAX).map(Option::unwrap_or_default);
    if let Some(id) = snapshot.filter(|id| *id != SnapshotId::BOOTSTRAP) {
        levels.read_snapshot(&salvage_file(disk, &dir.join(id.file_name()), SNAPSHOT_BYTES_MAX)?);
    }
    let entries = disk.list(&dir).or_else(|error| if error.is_missing() { Ok(Vec::new()) } else { Err(error) })?;
    let mut segments: Vec<_> = entries.into_iter().map(|entry| entry.name).filter(|it| it.ends_with(".log")).collect();
    segments.sort_unstable();
    let covered = segments.partition_point(|name| *name <= format!("{:020}.log", from.0)).saturating_sub(1);
    for name in &segments[covered..] {
        levels.read_log(&read(&dir.join(name))?, from);
    }
    for bootstrap in [dir.join(SnapshotId::BOOTSTRAP.file_name()), root.join(BOOTSTRAP_FILE)] {
        if config.roles.controller && levels.0.features.metadata_version.is_none() {
            levels.read_snapshot(&read(&bootstrap)?);
        }
    }
    levels.check(config)
}
