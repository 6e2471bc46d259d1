//! AllocateProducerIds: gives a broker a block of ids, which it assigns to producers one by one.
//!
//! When the broker stops, the unused ids of its block are lost. There are plenty, and no id is ever assigned twice.
//!
//! Every cluster counts from 0, but the logs of a mirror have the producers of two. A cluster with a mirror therefore
//! continues in a range of its own, so that no producer's batches are dropped as duplicates of another's.
//!
//! Source: KIP-730; Kafka `ProducerIdControlManager`.

use std::ops::Range;

use protocol::{ErrorCode, bugs, stored::metadata::ProducerIdsRecord, types::BrokerId};

use super::{Controller, Outcome, brokers::StaleBrokerEpoch};
use crate::{MetadataRecord, mirror::MirrorConfig};

/// How many ids a block has, unless a test chooses [another
/// number](crate::config::ServerConfig::producer_ids_per_block).
pub const BLOCK_SIZE: i64 = 1000;

/// Where the clusters' own ranges begin. They end at 2^53, so tools that read JSON numbers as doubles lose no digits.
pub const OWN_RANGES_START: i64 = 1 << 52;
const OWN_RANGE_BITS: u32 = 32;

/// The first ID of a cluster's own range. One pair of clusters in a million shares it.
#[must_use]
pub fn own_range_start(cluster_id: &str) -> i64 {
    // FNV-1a, because the result must be the same in every release.
    let hash =
        cluster_id.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    OWN_RANGES_START + ((i64::from(hash) % (OWN_RANGES_START >> OWN_RANGE_BITS)) << OWN_RANGE_BITS)
}

/// Why a broker got no ids.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AllocateProducerIdsError {
    /// Another incarnation of the broker is registered.
    #[error("{0}")]
    Broker(StaleBrokerEpoch),
    /// All ids have been assigned.
    #[error("all producer IDs have been assigned")]
    Exhausted,
}

impl AllocateProducerIdsError {
    /// Kafka's code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Broker(error) => error.code(),
            Self::Exhausted => ErrorCode::UNKNOWN_SERVER_ERROR,
        }
    }
}

impl Controller {
    /// Decides on the next block of ids for a broker.
    ///
    /// # Errors
    /// The broker is not registered with this epoch, or there are no ids left.
    pub fn allocate_producer_ids(
        &self,
        broker_id: BrokerId,
        broker_epoch: i64,
    ) -> Result<Outcome<Range<i64>>, AllocateProducerIdsError> {
        self.check_epoch(broker_id, broker_epoch).map_err(AllocateProducerIdsError::Broker)?;
        let floor = if MirrorConfig::exists_in(self.image()) { self.own_producer_ids } else { 0 };
        let first = self.image().next_producer_id.map_or(0, |next| next.id).max(floor);
        let next = first.checked_add(self.producer_ids_per_block).ok_or(AllocateProducerIdsError::Exhausted)?;
        let next_producer_id = if bugs::on("producer-ids-twice") { first } else { next };
        let record = ProducerIdsRecord { broker_id, broker_epoch, next_producer_id };
        Ok(Outcome::atomic(vec![record.into()], first..next))
    }

    /// The record that moves the next ID to this cluster's own range, unless it is there already.
    pub(super) fn enter_own_range(&self) -> Option<MetadataRecord> {
        let next_producer_id = self.own_producer_ids;
        (self.image().next_producer_id.map_or(0, |next| next.id) < next_producer_id)
            .then(|| ProducerIdsRecord { broker_id: BrokerId(self.node_id), broker_epoch: -1, next_producer_id }.into())
    }
}
