//! Keeps a node from continuing its metadata log with that of another quorum.
//!
//! Raft compares two logs by offsets and epochs alone. If all controllers lose their disks and are formatted with the
//! same cluster id, they count both from the beginning again. So does one that is formatted with `--standalone` while
//! the others are down. A node with the old log would append the new records to it, and serve a mixture of topics,
//! users and ACLs.
//!
//! So after a start, and after a request without an answer, a node first fetches its own last batch again. In the same
//! epoch, that must be the same batch. If a snapshot has replaced it on either node, nothing is compared.

use protocol::{ErrorCode, records::BatchHeader, types::Offset};
use raft::{
    ReplicaKey,
    message::{Answer, Fetch, Request, Response},
};

use super::{AppendFailed, Quorum};

/// A fetch of this node's last batch, which goes before the fetch that raft has asked for.
#[derive(Debug)]
pub(super) struct Comparison {
    own: BatchHeader,
    pub(super) deferred: Request,
}

impl Quorum {
    /// The request to send instead of `request`, if that is a fetch which continues a log.
    pub(super) fn comparison(&self, request: &Request) -> Option<(Request, Comparison)> {
        let Request::Fetch(fetch) = request else { return None };
        let found = {
            let log = &self.replica.lock().log;
            let last = Some(log.end().plus(-1)).filter(|last| *last >= log.start())?;
            log.read(last, 1, log.end(), true).ok()??
        };
        let own = BatchHeader::read(&found.range.read().ok()?).ok()?;
        // Otherwise the leader would take the offset for the end of this log.
        let (replica, last_epoch) = (ReplicaKey::ANONYMOUS, own.partition_leader_epoch);
        let again = Fetch { replica, offset: own.base_offset, last_epoch, max_wait_ms: 0, ..*fetch };
        Some((Request::Fetch(again), Comparison { own, deferred: request.clone() }))
    }
}

impl Comparison {
    /// Returns whether the response comes from a leader, and has thus ended the comparison. Raft deals with a log that
    /// is shorter, or goes on in a later epoch.
    ///
    /// # Errors
    /// The logs differ in a way that raft would not notice.
    pub(super) fn judge(&self, response: &Response) -> Result<bool, AppendFailed> {
        let own = &self.own;
        if let Answer::Records { bytes, .. } = &response.answer
            && let Ok(other) = BatchHeader::read(bytes)
            && other.partition_leader_epoch <= own.partition_leader_epoch
            // Apache Kafka checks no epoch at offset 0, so an earlier one means nothing there.
            && (other.partition_leader_epoch == own.partition_leader_epoch || own.base_offset > Offset::ZERO)
            && (other.base_offset, other.partition_leader_epoch, other.crc)
                != (own.base_offset, own.partition_leader_epoch, own.crc)
        {
            return Err(AppendFailed::Broken(format!(
                "the active controller has other records at offset {} than this node: committed metadata is lost in \
                 one of the logs. This happens if all controllers begin again with empty disks, or one was \
                 formatted with --standalone again. This node keeps its log: \"Lost disks\" in docs/clusters.md says \
                 how to go on",
                own.base_offset
            )));
        }
        Ok(response.error == ErrorCode::NONE)
    }
}
