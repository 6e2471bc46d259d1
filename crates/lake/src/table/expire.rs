//! Which snapshots go.
//!
//! Pure: no IO, no clock, no randomness.

use std::collections::BTreeSet;

use iceberg::spec::{MAIN_BRANCH, SnapshotRef, TableMetadata};
use serde_json::Value;

use super::offsets::OFFSETS;

/// How long a snapshot stays after the next one has come. A query may still read it.
const KEPT_FOR_MS: i64 = 6 * 3_600_000;
const COUNT_MAX: usize = 1000;

/// Each snapshot has the offsets of all partitions, and each commit writes all snapshots. So a topic with thousands of
/// partitions gets fewer.
const BYTES_MAX: usize = 4 << 20;
const COUNT_MIN: usize = 20;

/// Removing snapshots is a commit, so it waits until a part of them is due.
const SLACK: usize = 10;

/// The ids of the snapshots that are due. Those that a tag or a branch names stay.
pub(super) fn plan(metadata: &TableMetadata, now: i64) -> Vec<i64> {
    let mut all = metadata.snapshots().collect::<Vec<_>>();
    all.sort_by_key(|snapshot| std::cmp::Reverse(snapshot.sequence_number()));
    let bytes = |it: &SnapshotRef| it.summary().additional_properties.values().map(String::len).sum::<usize>();
    let count_max = (BYTES_MAX / all.first().map_or(1, |newest| bytes(newest).max(1))).clamp(COUNT_MIN, COUNT_MAX);
    let count = if all.len() > count_max { count_max - count_max / SLACK } else { count_max };
    let replaced_at = |rank: usize| all[rank - 1].timestamp_ms();
    let is_due = |rank: &usize| *rank >= count || now - replaced_at(*rank) > KEPT_FOR_MS;
    let due = (1..all.len()).filter(is_due).collect::<Vec<_>>();
    if due.is_empty() {
        return Vec::new();
    }
    // The library does not list the references.
    let Ok(json) = serde_json::to_value(metadata) else { return Vec::new() };
    let references = json["refs"].as_object().into_iter().flatten().filter(|(name, _)| *name != MAIN_BRANCH);
    let tagged = references.filter_map(|(_, it)| it.get("snapshot-id").and_then(Value::as_i64)).collect::<Vec<_>>();
    let mut named = tagged.iter().copied().chain(metadata.current_snapshot_id()).collect::<BTreeSet<_>>();
    // A rollback to a tag on another engine's snapshot needs the offsets before that.
    for id in tagged {
        let mut snapshot = metadata.snapshot_by_id(id);
        while let Some(own) = snapshot.filter(|it| !it.summary().additional_properties.contains_key(OFFSETS)) {
            snapshot =
                own.parent_snapshot_id().filter(|id| named.insert(*id)).and_then(|id| metadata.snapshot_by_id(id));
        }
    }
    let due = due.into_iter().filter(|rank| !named.contains(&all[*rank].snapshot_id())).collect::<Vec<_>>();
    let is_late =
        |rank: &usize| *rank >= count_max || now - replaced_at(*rank) > KEPT_FOR_MS + KEPT_FOR_MS / SLACK as i64;
    if !due.iter().any(is_late) && due.len() * SLACK < all.len() {
        return Vec::new();
    }
    due.into_iter().map(|rank| all[rank].snapshot_id()).collect()
}

/// The ids of the schemas that no snapshot has once these are gone.
pub(super) fn unused_schemas(metadata: &TableMetadata, expired: &[i64]) -> Vec<i32> {
    let left = metadata.snapshots().filter(|snapshot| !expired.contains(&snapshot.snapshot_id()));
    let used = left.filter_map(|snapshot| snapshot.schema_id()).collect::<BTreeSet<_>>();
    let ids = metadata.schemas_iter().map(|schema| schema.schema_id());
    ids.filter(|id| *id < metadata.current_schema_id() && !used.contains(id)).collect()
}
