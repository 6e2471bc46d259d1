//! The state in the log: each transactional id with its producer and its last transaction.
//!
//! Source: Kafka `TransactionMetadata`, `TransactionState`, `TransactionLog.read`.

use std::sync::Arc;

use protocol::{
    DecodeError,
    codec::{self, Message},
    sorted::{SortedMap, SortedSet},
    stored::{
        split_prefix,
        transactions::{TransactionLogKey, TransactionLogValue},
    },
    types::{ProducerEpoch, ProducerId, Timestamp},
};

use super::request::Producer;
use crate::runtime::exchange;

/// Partitions by topic. No set is empty.
pub type Partitions = SortedMap<Arc<str>, SortedSet<i32>>;

/// How far a transaction is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Status {
    /// The producer has not begun one.
    Empty,
    /// It is open.
    Ongoing,
    /// It will be committed. Markers may be missing.
    PrepareCommit,
    /// It will be aborted. Markers may be missing.
    PrepareAbort,
    /// It is committed.
    CompleteCommit,
    /// It is aborted.
    CompleteAbort,
}

impl Status {
    /// All of them, in the order of their numbers in the log.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Its name in Kafka's protocol and tools.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether the end is decided, and markers may be missing.
    #[must_use]
    pub const fn is_ending(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }
}

/// A transactional id: its producer, and its present or last transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The producer.
    pub producer_id: ProducerId,
    /// The producer's id before the last change of state.
    pub previous_producer_id: ProducerId,
    /// The producer's id after this transaction, if that is another one; -1 otherwise.
    pub next_producer_id: ProducerId,
    /// The producer's epoch. While a transaction ends, that of its markers.
    pub producer_epoch: ProducerEpoch,
    /// After how long an open transaction is aborted.
    pub timeout_ms: i32,
    /// How far it is.
    pub status: Status,
    /// The partitions that may have records of the transaction.
    pub partitions: Partitions,
    /// When the state last changed.
    pub updated: Timestamp,
    /// When the transaction began; -1 if there was none yet.
    pub started: Timestamp,
    /// The protocol of the client: with 2, each transaction has an epoch of its own.
    pub client_version: i16,
}

impl Transaction {
    /// The producer, as it has to name itself.
    #[must_use]
    pub const fn producer(&self) -> Producer {
        Producer { id: self.producer_id, epoch: self.producer_epoch }
    }
}

/// The state after replaying a partition of `__transaction_state`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State(SortedMap<Arc<str>, Transaction>);

impl State {
    /// The transactional id as it is stored, and what is known of it.
    #[must_use]
    pub fn get(&self, id: &str) -> Option<(&Arc<str>, &Transaction)> {
        self.0.get_key_value(id)
    }

    /// All transactional ids.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Transaction)> {
        self.0.iter()
    }

    /// What a record with this key is about to replace. `None` if it is not about a transactional id, or says that all
    /// markers are written: that is true even before the record is committed, and its sync may take a while.
    pub(super) fn before(&self, key: &[u8]) -> Option<(Arc<str>, Option<Transaction>)> {
        let (record_type, rest) = split_prefix(key).ok()?;
        let key: TransactionLogKey<'_> =
            (record_type == TransactionLogKey::KEY).then(|| codec::decode_exact(rest, 0).ok())??;
        let id = key.transactional_id.to_text();
        Some(match self.0.get_key_value(&*id) {
            Some((_, transaction)) if transaction.status.is_ending() => return None,
            Some((id, transaction)) => (Arc::clone(id), Some(transaction.clone())),
            None => (id.into(), None),
        })
    }

    /// Swaps the stored state of a transactional id with `transaction`. Either may be `None`.
    pub(super) fn exchange(&mut self, id: &Arc<str>, transaction: &mut Option<Transaction>) {
        exchange(&mut self.0, id, transaction);
    }

    /// Applies a record. One that cannot be read has no effect: the program that wrote it can still read it.
    ///
    /// # Returns
    /// The transactional ID, if the record has added or removed it.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Option<Arc<str>> {
        self.try_replay(key, value).ok().flatten()
    }

    fn try_replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<Option<Arc<str>>, DecodeError> {
        let (record_type, rest) = split_prefix(key)?;
        if record_type != TransactionLogKey::KEY {
            return Ok(None);
        }
        let key: TransactionLogKey<'_> = codec::decode_exact(rest, 0)?;
        let id = key.transactional_id.to_text();
        let Some(value) = value else {
            return Ok(self.0.remove_entry(&*id).map(|(id, _)| id));
        };
        let (version, rest) = split_prefix(value)?;
        let value: TransactionLogValue<'_> = codec::decode(rest, version)?;
        if value.transaction_status == DEAD {
            return Ok(self.0.remove_entry(&*id).map(|(id, _)| id));
        }
        let Some(transaction) = transaction(value) else { return Ok(None) };
        if let Some(known) = self.0.get_mut(&*id) {
            *known = transaction;
            return Ok(None);
        }
        let id = Arc::<str>::from(id);
        self.0.insert(Arc::clone(&id), transaction);
        Ok(Some(id))
    }
}

/// Kafka has this in memory only, while it writes a tombstone.
const DEAD: i8 = 6;

/// Kafka has this in memory only, while it aborts a transaction because of a new producer.
const PREPARE_EPOCH_FENCE: i8 = 7;

fn transaction(value: TransactionLogValue<'_>) -> Option<Transaction> {
    let (status, started) = match value.transaction_status {
        // Its time is over.
        PREPARE_EPOCH_FENCE => (Status::Ongoing, Timestamp(0)),
        number => (*Status::ALL.get(usize::try_from(number).ok()?)?, value.transaction_start_timestamp_ms),
    };
    let mut partitions = Partitions::new();
    for topic in value.transaction_partitions.into_iter().flatten().filter(|topic| !topic.partition_ids.is_empty()) {
        partitions.entry(topic.topic.to_text().into()).or_default().extend(topic.partition_ids);
    }
    Some(Transaction {
        producer_id: value.producer_id,
        previous_producer_id: ProducerId(value.previous_producer_id),
        next_producer_id: ProducerId(value.next_producer_id),
        producer_epoch: value.producer_epoch,
        timeout_ms: value.transaction_timeout_ms,
        status,
        partitions,
        updated: value.transaction_last_update_timestamp_ms,
        started,
        client_version: value.client_transaction_version,
    })
}
