//! UnregisterBroker: removes a broker that will not return.
//!
//! It leaves the ISRs, and its partitions get other leaders. It stays among their replicas until they are reassigned. A
//! broker that is still running is not stopped; its heartbeats are refused from then on.
//!
//! Source: Kafka `ReplicationControlManager.unregisterBroker`.

use protocol::{ErrorCode, stored::metadata::UnregisterBrokerRecord, types::BrokerId};

use super::{Controller, Outcome, leader_and_isr::Event};

/// No broker is registered with this id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Broker ID {0} is not currently registered")]
pub struct NotRegistered(pub BrokerId);

impl NotRegistered {
    /// Kafka's code.
    #[must_use]
    pub fn code(self) -> ErrorCode {
        ErrorCode::BROKER_ID_NOT_REGISTERED
    }
}

impl Controller {
    /// Decides on UnregisterBroker.
    ///
    /// # Errors
    /// There is no such broker.
    pub fn unregister_broker(&self, id: BrokerId) -> Result<Outcome<()>, NotRegistered> {
        let broker = self.image().cluster.broker(id).ok_or(NotRegistered(id))?;
        let mut records = Vec::new();
        self.partition_changes_with_rack(Event::Unregisters(id), id, None, &mut records);
        records.push(UnregisterBrokerRecord { broker_id: id, broker_epoch: broker.epoch }.into());
        Ok(Outcome { atomic: false, ..Outcome::atomic(records, ()) })
    }
}
