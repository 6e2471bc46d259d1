//! Stops appends before a table's metadata is too large to load, since its snapshots could then never expire.

use iceberg::spec::TableMetadata;

use super::session::ANSWER_BYTES_MAX;
use crate::table::{
    TableError,
    retention::{MAX_SNAPSHOT_AGE, MIN_SNAPSHOTS},
};

/// Leaves room for compaction commits, and for the catalog's own JSON formatting.
const APPEND_BYTES_MAX: usize = ANSWER_BYTES_MAX / 4 * 3;
const WARNING_BYTES: usize = ANSWER_BYTES_MAX / 2;

pub(super) fn of(metadata: &TableMetadata) -> Result<usize, TableError> {
    serde_json::to_vec(metadata)
        .map(|json| json.len())
        .map_err(|error| TableError::Invalid(format!("cannot serialize the table metadata: {error}")))
}

/// Checks that metadata of this size may grow. Returns a warning if it is near the limit.
pub(super) fn check(bytes: usize) -> Result<Option<String>, TableError> {
    if bytes < WARNING_BYTES {
        return Ok(None);
    }
    let (size, limit) = (bytes >> 20, APPEND_BYTES_MAX >> 20);
    let text = format!(
        "the table metadata is {size} MiB, and appends stop at {limit} MiB until snapshots expire; lower \
         {MAX_SNAPSHOT_AGE} or {MIN_SNAPSHOTS}, or raise --interval"
    );
    if bytes < APPEND_BYTES_MAX { Ok(Some(format!("warning: {text}"))) } else { Err(TableError::MetadataFull(text)) }
}

#[cfg(test)]
mod tests {
    use super::{TableError, check};

    #[test]
    fn appends_warn_and_then_stop_below_the_read_limit() {
        assert!(matches!(check(63 << 20), Ok(None)));
        assert!(matches!(check(64 << 20), Ok(Some(_))));
        assert!(matches!(check(96 << 20), Err(TableError::MetadataFull(_))));
    }
}
