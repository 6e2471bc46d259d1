//! What a controller writes when it becomes active.
//!
//! If the log is empty, the controller writes the records that the formatter left for it: feature levels, and anything
//! else that was requested. They form one transaction, so that no node sees a cluster with only some of its levels. If
//! the log ends in an open transaction of another controller, it aborts that.
//!
//! Source: Kafka `ActivationRecordsGenerator`, `BootstrapMetadata`.

use protocol::{
    sorted::SortedMap,
    stored::metadata::{
        AbortTransactionRecord, BeginTransactionRecord, ConfigRecord, EndTransactionRecord, FeatureLevelRecord,
    },
};

use super::{
    Controller, Outcome, features,
    features::UnsupportedLevel,
    update_features::{UpdateFeaturesError, check_needs},
};
use crate::{Delta, Image, MetadataRecord, MetadataVersion, config::ResourceType, image::ReplayError};

/// Why a controller cannot become active.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ActivationError {
    /// This version does not support a feature level.
    #[error("{0}")]
    Level(UnsupportedLevel),
    /// The formatter's records do not contain a `metadata.version`.
    #[error(
        "the metadata log is empty and the directory's bootstrap records do not specify metadata.version; was the \
         directory formatted?"
    )]
    NoLevel,
    /// A record of the formatter is not valid.
    #[error("the directory's bootstrap records are inconsistent: {0}")]
    Bootstrap(ReplayError),
}

/// The records that a formatter writes unless it is given levels.
#[must_use]
pub fn default_records() -> Vec<MetadataRecord> {
    records_of(MetadataVersion::DEFAULT, &SortedMap::new()).expect("its own levels fit together")
}

/// The records for a cluster with every feature, which older nodes cannot join.
#[must_use]
pub fn latest_records() -> Vec<MetadataRecord> {
    records_of(MetadataVersion::LATEST, &SortedMap::new()).expect("its own levels fit together")
}

/// The records that a formatter writes for a `metadata.version`, with these levels of other features instead of its
/// own.
///
/// # Errors
/// One of them needs a higher `metadata.version`.
pub fn records_of(
    version: MetadataVersion,
    instead: &SortedMap<String, i16>,
) -> Result<Vec<MetadataRecord>, UpdateFeaturesError> {
    let mut levels: SortedMap<String, i16> =
        features::initial(version).into_iter().map(|(name, level)| (name.to_owned(), level)).collect();
    levels.extend(instead.clone());
    let mut records = vec![(MetadataVersion::FEATURE.to_owned(), version.0)];
    for (feature, level) in levels {
        check_needs(&feature, level, version).map_err(|reason| UpdateFeaturesError {
            feature: feature.clone(),
            level,
            reason,
        })?;
        // A feature that is off has no record.
        records.extend((level > 0).then_some((feature, level)));
    }
    let record = |(name, feature_level): (String, i16)| FeatureLevelRecord { name: name.into(), feature_level }.into();
    Ok(records.into_iter().map(record).collect())
}

impl Controller {
    /// Decides what to write first, after the whole log was replayed. `bootstrap` holds the formatter's records, which
    /// are used if the log is empty; `unstable` is `unstable.feature.versions.enable`.
    ///
    /// # Errors
    /// Levels that this version does not support, or bootstrap records that do not make a valid cluster.
    pub fn activate(&self, bootstrap: &[MetadataRecord], unstable: bool) -> Result<Outcome<()>, ActivationError> {
        let abort = self
            .transaction_began_at()
            .map(|_| AbortTransactionRecord { reason: Some("Controller failover".into()) }.into());
        let mut records: Vec<MetadataRecord> = abort.into_iter().collect();
        if self.image().features.metadata_version.is_some() {
            features::check(&self.image().features, unstable).map_err(ActivationError::Level)?;
            records.extend(self.min_racks_from_file());
            return Ok(Outcome::atomic(records, ()));
        }
        let mut formatted = Image::default();
        for record in bootstrap {
            formatted.replay(record.clone(), &mut Delta::default()).map_err(ActivationError::Bootstrap)?;
        }
        let level = formatted.features.metadata_version.ok_or(ActivationError::NoLevel)?;
        features::check(&formatted.features, unstable).map_err(ActivationError::Level)?;
        let transaction = level.has_transactions();
        if transaction {
            records.push(BeginTransactionRecord { name: Some("Bootstrap records".into()) }.into());
        }
        records.extend(bootstrap.iter().cloned().chain(self.min_racks_from_file()));
        if formatted.features.has_elr() {
            // From now on the cluster's value applies, not that of a node's file.
            let min_isr = self.layers().int("min.insync.replicas");
            records.push(
                ConfigRecord {
                    resource_type: ResourceType::Broker.code(),
                    resource_name: "".into(),
                    name: "min.insync.replicas".into(),
                    value: Some(min_isr.to_string().into()),
                }
                .into(),
            );
        }
        if transaction {
            records.push(EndTransactionRecord.into());
        }
        // The transaction keeps the records together if they do not fit into one batch.
        Ok(Outcome { atomic: !transaction, ..Outcome::atomic(records, ()) })
    }

    /// Makes the file's `milena.min.insync.racks` the cluster default, so that leaders and the controller agree on it.
    fn min_racks_from_file(&self) -> Option<MetadataRecord> {
        let (layers, name) = (self.layers(), crate::racks::MIN_INSYNC_RACKS);
        let min_racks = layers.int(name);
        (min_racks > 1 && !layers.cluster_default.contains_key(name)).then(|| {
            MetadataRecord::from(ConfigRecord {
                resource_type: ResourceType::Broker.code(),
                resource_name: "".into(),
                name: name.into(),
                value: Some(min_racks.to_string().into()),
            })
        })
    }
}
