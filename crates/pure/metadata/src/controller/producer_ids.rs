//! AllocateProducerIds: gives a broker a block of ids, which it assigns to producers one by one.
//!
//! When the broker stops, the unused ids of its block are lost. There are plenty, and no id is ever assigned twice.
//!
//! Source: KIP-730; Kafka `ProducerIdControlManager`.

use std::ops::Range;

use protocol::{ErrorCode, bugs, stored::metadata::ProducerIdsRecord, types::BrokerId};

use super::{Controller, Outcome, brokers::StaleBrokerEpoch};

/// How many ids a block has, unless a test chooses [another
/// number](crate::config::ServerConfig::producer_ids_per_block).
pub const BLOCK_SIZE: i64 = 1000;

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
        let first = self.image().next_producer_id.map_or(0, |next| next.id);
        let next = first.checked_add(self.producer_ids_per_block).ok_or(AllocateProducerIdsError::Exhausted)?;
        let next_producer_id = if bugs::on("producer-ids-twice") { first } else { next };
        let record = ProducerIdsRecord { broker_id, broker_epoch, next_producer_id };
        Ok(Outcome::atomic(vec![record.into()], first..next))
    }
}
