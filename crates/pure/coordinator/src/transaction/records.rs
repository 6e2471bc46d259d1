//! Encodes the records of `__transaction_state`, byte for byte as Kafka 4.3 does.
//!
//! Source: Kafka `TransactionLog.keyToBytes`, `valueToBytes`.

use protocol::{
    bugs,
    codec::Message,
    stored::{
        prefixed,
        transactions::{PartitionsSchema, TransactionLogKey, TransactionLogValue},
    },
    types::{ProducerId, Str},
};

use super::state::{Status, Transaction};
use crate::runtime::Record;

const STORABLE: &str = "transactional ids are checked to be storable where they come in";

/// The new state of a transactional id, in a form that every broker can read at this level of `transaction.version`.
pub(super) fn transaction(id: &str, transaction: &Transaction, transaction_version: i16) -> Record {
    let version = i16::from(transaction_version >= 1);
    let since_1 = |id: ProducerId| if version >= 1 { id.0 } else { ProducerId::NONE.0 };
    let partitions = transaction.partitions.iter().map(|(topic, partitions)| PartitionsSchema {
        topic: Str::from(&**topic),
        partition_ids: partitions.iter().copied().collect(),
    });
    let value = TransactionLogValue {
        producer_id: transaction.producer_id,
        previous_producer_id: since_1(transaction.previous_producer_id),
        next_producer_id: if bugs::on("next-producer-id-not-written") {
            ProducerId::NONE.0
        } else {
            since_1(transaction.next_producer_id)
        },
        producer_epoch: transaction.producer_epoch,
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.status as i8,
        // Kafka stops loading at a record that has no list here, unless the state is `Empty`.
        transaction_partitions: (transaction.status != Status::Empty).then(|| partitions.collect()),
        transaction_last_update_timestamp_ms: transaction.updated,
        transaction_start_timestamp_ms: transaction.started,
        client_transaction_version: if version >= 1 { transaction.client_version } else { 0 },
        ..TransactionLogValue::default()
    };
    Record { key: key(id), value: Some(prefixed(version, &value, version).expect(STORABLE)) }
}

/// Forgets a transactional id.
pub(super) fn tombstone(id: &str) -> Record {
    Record { key: key(id), value: None }
}

/// A record that changes nothing: it forgets the empty transactional id, which no producer can have. Only a coordinator
/// that still leads its partition can commit it.
pub(super) fn barrier() -> Record {
    tombstone("")
}

fn key(id: &str) -> Vec<u8> {
    prefixed(TransactionLogKey::KEY, &TransactionLogKey { transactional_id: Str::from(id) }, 0).expect(STORABLE)
}
