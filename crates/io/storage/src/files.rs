//! The `milena.*` files in a log directory, and how a node opens each. Apache Kafka ignores all of them.
//!
//! Not listed are temporary files, the empty `milena.compacted-*`, and batches that were set aside for the operator:
//! `milena.truncated-*`, `milena.outdated-*` and `milena.corrupt-*`.

use crate::{active_index, manifest, producer_state, segment_list, shared, space};

pub(crate) const JOURNALS: [&str; 2] = ["milena.journal.0", "milena.journal.1"];
pub(crate) const LOG_STARTS: &str = "milena.log-starts";
pub(crate) const RECOVERY_POINTS: &str = "milena.recovery-points";

/// One byte that is rewritten to detect a stalled disk.
pub const PROBE: &str = "milena.probe";
/// The scrubber's progress.
pub const SCRUB: &str = "milena.scrub";
/// The same for remote segments.
pub const REMOTE_SCRUB: &str = "milena.remote-scrub";

/// How far the metadata log is committed.
pub const COMMITTED: &str = "milena.committed";
/// How far the metadata log is synced.
pub const SYNCED: &str = "milena.synced";
/// The name of [`SYNCED`] while a full disk prevents its updates.
pub const SYNCED_OUTDATED: &str = "milena.synced-outdated";
/// The controller may have forgotten votes or records.
pub const RECOVERING: &str = "milena.recovering";
/// The controller must not found a cluster.
pub const REFUSED: &str = "milena.refused";
/// An operator's confirmation of new static voters.
pub const VOTERS: &str = "milena.voters";
/// Disk space for `quorum-state`.
pub const SPARE: &str = "milena.spare";
/// The metadata log from its first corrupt batch on, until it is repaired.
pub const SALVAGE: &str = "milena.salvage";
/// Bytes of the metadata log that were given up.
pub const DISCARDED: &str = "milena.discarded";
/// The last metadata snapshot that was found to be corrupt.
pub const CORRUPT_SNAPSHOT: &str = "milena.corrupt-snapshot";

/// The permission that a node needs on a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The node works without opening the file.
    None,
    /// The file is read, and replaced by a rename.
    Read,
    /// The file is changed in place.
    Write,
}

/// The files at the top of a log directory.
pub const IN_LOG_DIR: &[(&str, Access)] = &[
    (manifest::FILE_NAME, Access::Write),
    (JOURNALS[0], Access::Write),
    (JOURNALS[1], Access::Write),
    (space::RESERVE_FILE, Access::Write),
    (LOG_STARTS, Access::Read),
    (RECOVERY_POINTS, Access::Read),
    (shared::LOST_WRITES, Access::None),
    (PROBE, Access::Write),
    (SCRUB, Access::None),
    (REMOTE_SCRUB, Access::None),
];

/// The files in the directory of a partition or of the metadata log.
pub const IN_LOG: &[(&str, Access)] = &[
    (producer_state::OWN_FILE_NAME, Access::Read),
    (segment_list::FILE_NAME, Access::Read),
    (active_index::FILE_NAME, Access::Write),
    (COMMITTED, Access::Write),
    (SYNCED, Access::Write),
    (SYNCED_OUTDATED, Access::Read),
    (RECOVERING, Access::Write),
    (REFUSED, Access::Read),
    (VOTERS, Access::Read),
    (SPARE, Access::Write),
    (SALVAGE, Access::Read),
    (DISCARDED, Access::None),
    (CORRUPT_SNAPSHOT, Access::None),
];
