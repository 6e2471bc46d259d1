//! Keeps a node from continuing its metadata log with that of another quorum.
//!
//! Raft compares two logs by offsets and epochs alone. If all controllers lose their disks and are formatted with the
//! same cluster id, they count both from the beginning again. So does one that is formatted with `--standalone` while
//! the others are down. A node with the old log would append the new records to it, and serve a mixture of topics,
//! users and ACLs.
//!
//! So after a start, and after a request without a response, a node first fetches its own last batch again. In the same
//! epoch, that must be the same batch. If a snapshot has replaced it on either node, nothing is compared.
//!
//! A snapshot from the leader has no batches of the log, but the epochs of brokers rise in the order of their
//! registrations. So a node knows each registration in it that is no later than the last one it has seen committed.
//!
//! A node rejects a snapshot that contradicts those registrations. A voter also rejects a snapshot that lists none of
//! the voters it knows.

use metadata::MetadataRecord;
use protocol::{
    ErrorCode,
    records::BatchHeader,
    sorted::SortedMap,
    types::{BrokerId, Offset, Uuid},
};
use raft::{
    ReplicaKey, Snapshot,
    message::{Answer, Fetch, Request, Response},
};

use super::{AppendFailed, LoadError, Quorum, load::load_snapshot, marks, replay_batch};

const LOG_TARGET: &str = "milena_broker::quorum::comparison";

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
        if fetch.replica == ReplicaKey::REPAIRING {
            // Only a leader would respond to the comparison.
            return None;
        }
        let last = {
            let replica = &mut *self.replica.lock();
            let end = replica.log.end();
            self.read_log(replica, end.plus(-1).max(replica.log.start())..end, 1).ok()??
        };
        let own = BatchHeader::read(&last.bytes).ok()?;
        // Otherwise the leader would take the offset for the end of this log.
        let (replica, last_epoch) = (ReplicaKey::ANONYMOUS, own.partition_leader_epoch);
        let again = Fetch { replica, offset: own.base_offset, last_epoch, max_wait_ms: 0, ..*fetch };
        Some((Request::Fetch(again), Comparison { own, deferred: request.clone() }))
    }

    /// Checks that the leader's snapshot continues what this node has seen committed.
    pub(super) fn compare_snapshot(&self, snapshot: &Snapshot<'_>) -> Result<(), AppendFailed> {
        // If the log cannot be read, the snapshot is the way to mend it.
        let known = self.committed_registrations().unwrap_or_else(|error| {
            tracing::warn!(
                target: LOG_TARGET,
                %error,
                "cannot read the local metadata; skipping the comparison with the leader's snapshot"
            );
            SortedMap::new()
        });
        let Some(last) = known.values().map(|(epoch, _)| *epoch).max() else { return Ok(()) };
        for record in snapshot.records().map(MetadataRecord::decode) {
            if let Ok(MetadataRecord::RegisterBroker(broker)) = record
                && broker.broker_epoch <= last
                && known.get(&broker.broker_id) != Some(&(broker.broker_epoch, broker.incarnation_id))
            {
                return Err(other_records(Offset(broker.broker_epoch)));
            }
        }
        Ok(())
    }

    /// The last epoch and incarnation of each broker.
    fn committed_registrations(&self) -> Result<SortedMap<BrokerId, (i64, Uuid)>, LoadError> {
        let (mark, image) = load_snapshot(&*self.disk, &self.dir)?;
        let brokers = image.cluster.brokers.values();
        let mut known = brokers.map(|it| (it.id, (it.epoch, it.incarnation_id))).collect::<SortedMap<_, _>>();
        let status = self.status();
        let written = marks::read_committed(&*self.disk, &self.dir)?.valid().map_or(Offset::ZERO, |(_, end)| end);
        let mut note = |_, record: MetadataRecord| {
            if let MetadataRecord::RegisterBroker(broker) = record {
                known.insert(broker.broker_id, (broker.broker_epoch, broker.incarnation_id));
            }
            Ok(())
        };
        let committed = written.max(status.high_watermark).min(status.log_end);
        self.replay(mark.end, committed, |batch| replay_batch(&mut note, batch, mark.end))?;
        Ok(known)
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
            return Err(other_records(own.base_offset));
        }
        Ok(response.error == ErrorCode::NONE)
    }
}

fn other_records(offset: Offset) -> AppendFailed {
    AppendFailed::Broken(format!(
        "the active controller and this node have different records at offset {offset}: committed metadata is lost in \
         one of the logs. This happens if all controllers restart with empty disks, or one was formatted with \
         --standalone again. This node keeps its log: docs/guides/data-recovery.md#lost-controller-disks explains how \
         to recover"
    ))
}
