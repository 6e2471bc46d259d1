//! The files for the quorum that formatting a directory creates, in addition to `meta.properties`.
//!
//! | file | content |
//! |---|---|
//! | `bootstrap.checkpoint`, in the log directory | what the first leader writes into the empty log: feature levels, SCRAM users |
//! | `__cluster_metadata-0/00…0-0…0.checkpoint` | `kraft.version` and the voters; made where the voters are known, not for static voters |
//!
//! Both are snapshots with epoch 0, which [`Snapshot::read`](crate::Snapshot::read) can read.
//!
//! Source: Kafka `Formatter`, `BatchFileWriter`, `BootstrapDirectory`.

use protocol::types::Timestamp;

use crate::{
    snapshot::{SnapshotId, SnapshotWriter},
    voters::{KRAFT_VERSIONS, Voter, VoterSet},
};

/// The name of the file with the records for the first start.
pub const BOOTSTRAP_FILE: &str = "bootstrap.checkpoint";

/// The content of [`BOOTSTRAP_FILE`] with these metadata records, framed as in the log.
#[must_use]
pub fn bootstrap_checkpoint(records: impl IntoIterator<Item = Vec<u8>>, now: Timestamp) -> Vec<u8> {
    // The time of the last contained batch is 0, because there is none.
    let mut writer = SnapshotWriter::new(SnapshotId::BOOTSTRAP, Timestamp(0), 0, None, now);
    for record in records {
        writer.append(record);
    }
    writer.finish()
}

/// The content of the checkpoint [`SnapshotId::BOOTSTRAP`] for a quorum with this single dynamic voter. Its range of
/// `kraft.version` is replaced by the one that this version supports.
///
/// # Panics
/// If the voter has no directory id.
#[must_use]
pub fn standalone_checkpoint(voter: Voter, now: Timestamp) -> Vec<u8> {
    assert!(voter.key.directory_id.is_some(), "a dynamic voter is a node and its directory");
    voters_checkpoint(&VoterSet::of(Voter { kraft_versions: KRAFT_VERSIONS, ..voter }), now)
}

/// The same for these voters.
#[must_use]
pub fn voters_checkpoint(voters: &VoterSet, now: Timestamp) -> Vec<u8> {
    SnapshotWriter::new(SnapshotId::BOOTSTRAP, now, *KRAFT_VERSIONS.end(), Some(voters), now).finish()
}
