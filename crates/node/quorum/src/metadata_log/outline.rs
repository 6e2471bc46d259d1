//! The feature levels and broker configs in a node's metadata log, which decide whether the node can start.
//!
//! They are read without opening the log, and before any record of a newer version can be misread.

use std::path::Path;

use metadata::{
    Delta, Image, MetadataRecord,
    config::{ResourceType, ServerConfig},
    controller::features,
    image::{ConfigsImage, FeaturesImage},
};
use protocol::{
    codec::{Message, Reader},
    records::next_batch,
    stored::{
        metadata::{ConfigRecord, FeatureLevelRecord},
        read_metadata_frame,
    },
    types::Offset,
};
use raft::{Snapshot, SnapshotId, format::BOOTSTRAP_FILE};
use storage::disk::{Disk, salvage_file};

use super::{
    LoadError,
    load::{SNAPSHOT_BYTES_MAX, each_value, list_snapshots, partition},
    marks::read_optional,
};

/// Decodes only the records that it needs, so that it gets past those of unknown kinds.
#[derive(Default)]
pub(super) struct Outline(Image);

impl Outline {
    pub(super) fn of(image: &Image) -> Self {
        Self(Image { features: image.features.clone(), ..Image::default() })
    }

    fn read_value(&mut self, value: &[u8]) {
        let frame = read_metadata_frame(&mut Reader::new(value));
        if frame.is_ok_and(|frame| [FeatureLevelRecord::KEY, ConfigRecord::KEY].contains(&frame.key)) {
            MetadataRecord::decode(value).into_iter().for_each(|record| self.replay(record));
        }
    }

    fn replay(&mut self, record: MetadataRecord) {
        let is_needed = match &record {
            MetadataRecord::FeatureLevel(_) => true,
            MetadataRecord::Config(config) => config.resource_type == ResourceType::Broker.code(),
            _ => false,
        };
        if is_needed {
            // Opening the log reports invalid records.
            _ = self.0.replay(record, &mut Delta::default());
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
    read_outline(disk, config)?.check(config)
}

/// The dynamic broker configs in a node's files, including uncommitted ones. Skips whatever is corrupt.
///
/// # Errors
/// A file cannot be read.
pub fn stored_broker_configs(disk: &dyn Disk, config: &ServerConfig) -> Result<ConfigsImage, LoadError> {
    Ok(read_outline(disk, config)?.0.configs)
}

fn read_outline(disk: &dyn Disk, config: &ServerConfig) -> Result<Outline, LoadError> {
    let root = Path::new(&config.metadata_log_dir);
    let (dir, mut outline) = (root.join(partition().to_string()), Outline::default());
    let snapshot = list_snapshots(disk, &dir)?.pop();
    let from = snapshot.map_or(Offset::ZERO, |id| id.end_offset);
    let read = |path: &Path| read_optional(disk, path, SNAPSHOT_BYTES_MAX).map(Option::unwrap_or_default);
    if let Some(id) = snapshot.filter(|id| *id != SnapshotId::BOOTSTRAP) {
        outline.read_snapshot(&salvage_file(disk, &dir.join(id.file_name()), SNAPSHOT_BYTES_MAX)?);
    }
    let entries = disk.list(&dir).or_else(|error| if error.is_missing() { Ok(Vec::new()) } else { Err(error) })?;
    let mut segments: Vec<_> = entries.into_iter().map(|entry| entry.name).filter(|it| it.ends_with(".log")).collect();
    segments.sort_unstable();
    let covered = segments.partition_point(|name| *name <= format!("{:020}.log", from.0)).saturating_sub(1);
    for name in &segments[covered..] {
        outline.read_log(&read(&dir.join(name))?, from);
    }
    for bootstrap in [dir.join(SnapshotId::BOOTSTRAP.file_name()), root.join(BOOTSTRAP_FILE)] {
        if config.roles.controller && outline.0.features.metadata_version.is_none() {
            outline.read_snapshot(&read(&bootstrap)?);
        }
    }
    Ok(outline)
}
