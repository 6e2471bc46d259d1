//! Reads a table's retention settings from its properties and its refs (branches and tags).
//!
//! Pure: no IO, no clock, no randomness.

use std::collections::BTreeMap;

use iceberg::spec::{MAIN_BRANCH, SnapshotReference, SnapshotRetention, TableMetadata};

use super::TableError;

pub(super) const MAX_SNAPSHOT_AGE: &str = "history.expire.max-snapshot-age-ms";
pub(super) const MIN_SNAPSHOTS: &str = "history.expire.min-snapshots-to-keep";
pub(super) const MAX_REF_AGE: &str = "history.expire.max-ref-age-ms";
pub(super) const GC_ENABLED: &str = "gc.enabled";
pub(super) const DELETE_OLD_VERSIONS: &str = "write.metadata.delete-after-commit.enabled";
pub(super) const PREVIOUS_VERSIONS_MAX: &str = "write.metadata.previous-versions-max";

/// The snapshot retention policy of a table or a ref. `None` where nothing is configured.
#[derive(Clone, Copy, Debug)]
pub(super) struct Policy {
    pub(super) max_snapshot_age_ms: Option<i64>,
    pub(super) min_snapshots: Option<i64>,
    pub(super) max_ref_age_ms: Option<i64>,
}

impl Policy {
    /// An invalid value is an error, because falling back to a default could expire what it was meant to keep.
    pub(super) fn of_table(metadata: &TableMetadata) -> Result<Self, TableError> {
        let property = |key: &str| {
            let parse = |text: &String| text.parse::<i64>().ok().filter(|number| *number >= 0);
            let error = || invalid(&format!("table property {key}"));
            metadata.properties().get(key).map(|text| parse(text).ok_or_else(error)).transpose()
        };
        Ok(Self {
            max_snapshot_age_ms: property(MAX_SNAPSHOT_AGE)?,
            min_snapshots: property(MIN_SNAPSHOTS)?,
            max_ref_age_ms: property(MAX_REF_AGE)?,
        })
    }

    /// The settings of a ref override those of its table.
    pub(super) fn for_ref(self, name: &str, retention: &SnapshotRetention) -> Result<Self, TableError> {
        let (age, count, ref_age) = match *retention {
            SnapshotRetention::Branch { max_snapshot_age_ms, min_snapshots_to_keep, max_ref_age_ms } => {
                (max_snapshot_age_ms, min_snapshots_to_keep.map(i64::from), max_ref_age_ms)
            }
            SnapshotRetention::Tag { max_ref_age_ms } => (None, None, max_ref_age_ms),
        };
        if [age, count, ref_age].into_iter().flatten().any(i64::is_negative) {
            return Err(invalid(&format!("each retention setting of ref '{name}'")));
        }
        Ok(Self {
            max_snapshot_age_ms: age.or(self.max_snapshot_age_ms),
            min_snapshots: count.or(self.min_snapshots),
            max_ref_age_ms: ref_age.or(self.max_ref_age_ms).filter(|_| name != MAIN_BRANCH),
        })
    }
}

fn invalid(setting: &str) -> TableError {
    TableError::Invalid(format!("{setting} must be a non-negative integer; no snapshots expire until it is fixed"))
}

/// Whether a property that permits deletion is on or unset. As in Iceberg's Java library, only `true` means on.
pub(super) fn is_enabled(metadata: &TableMetadata, key: &str) -> bool {
    metadata.properties().get(key).is_none_or(|value| value.eq_ignore_ascii_case("true"))
}

/// The branches and tags, which the `iceberg` crate exposes only by serializing the metadata.
pub(super) fn refs(metadata: &TableMetadata) -> Result<BTreeMap<String, SnapshotReference>, TableError> {
    serde_json::to_value(metadata)
        .and_then(|mut json| serde_json::from_value(json["refs"].take()))
        .map_err(|error| TableError::Invalid(format!("cannot read the table's branches and tags: {error}")))
}

/// The settings of `main`. An update replaces a ref as a whole, so every commit has to repeat them.
pub(super) fn of_main(metadata: &TableMetadata) -> Result<SnapshotRetention, TableError> {
    Ok(refs(metadata)?.remove(MAIN_BRANCH).map_or(SnapshotRetention::branch(None, None, None), |main| main.retention))
}

/// Whether two versions of a table have the same refs and the same snapshot retention policy.
pub(super) fn is_unchanged(old: &TableMetadata, new: &TableMetadata) -> Result<bool, TableError> {
    let is_same = |key: &str| old.properties().get(key) == new.properties().get(key);
    Ok([MAX_SNAPSHOT_AGE, MIN_SNAPSHOTS, MAX_REF_AGE, GC_ENABLED].into_iter().all(is_same) && refs(old)? == refs(new)?)
}
