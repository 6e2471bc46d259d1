//! Whether the producer of a hanging transaction committed it, according to the log of the transaction coordinators.
//!
//! A partition can lose the marker that ended a transaction, for example when Apache Kafka loses power. By then the
//! coordinator has completed the transaction, and knows only how the last one of each producer ended. But its log
//! contains the decision until it is compacted.

use client::{
    Admin, Consumer,
    admin::{OffsetSpec, OpenTransaction},
    consumer::{ConsumedRecord, ConsumerOptions},
    instant,
};
use metadata::topic_name::TRANSACTION_STATE;
use protocol::{
    codec::{self, Message as _},
    sorted::SortedMap,
    stored::{
        split_prefix,
        transactions::{TransactionLogKey, TransactionLogValue},
    },
    types::{ProducerId, Timestamp, TopicPartition},
};
use tokio::time::{Duration, Instant};
use tools_common::Error;

use super::TransactionGuard;

/// How a transaction has to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    Commit,
    Abort,
}

impl Decision {
    /// The command that ends a transaction this way.
    pub fn verb(self) -> &'static str {
        match self {
            Self::Commit => "commit",
            Self::Abort => "abort",
        }
    }

    /// The result for the transaction.
    pub fn done(self) -> &'static str {
        match self {
            Self::Commit => "committed",
            Self::Abort => "aborted",
        }
    }
}

/// How far the clock of a producer may be ahead of its coordinator's clock.
const SKEW_MS: i64 = 60_000;

/// How long to read at most.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The decision about each of these transactions; `None` if the log no longer contains it.
///
/// # Errors
/// The log cannot be read.
pub(super) async fn decisions(admin: &Admin, hanging: &[&OpenTransaction]) -> Result<Vec<Option<Decision>>, Error> {
    let mut found = vec![Vec::new(); hanging.len()];
    let Some(since) = hanging.iter().map(|open| open.last_write.0).min() else { return Ok(Vec::new()) };
    // A producer can set any timestamp.
    let since = OffsetSpec::Timestamp(Timestamp((since.min(instant::now().0) - SKEW_MS).max(0)));
    let topics = admin.topics(Some(&[TRANSACTION_STATE])).await?;
    let led = topics.iter().flat_map(|topic| &topic.partitions).filter(|partition| partition.leader.is_some());
    let led = led.map(|partition| TopicPartition::new(TRANSACTION_STATE, partition.index)).collect::<Vec<_>>();
    let all = |spec| led.iter().map(|partition| (partition.clone(), spec)).collect::<SortedMap<_, _>>();
    let ends = admin.list_offsets(&all(OffsetSpec::Latest)).await?;
    let mut consumer = Consumer::new(admin.cluster().clone(), ConsumerOptions::default());
    consumer.assign_at(&all(since)).await?;
    let deadline = Instant::now() + READ_TIMEOUT;
    loop {
        let is_read = |(partition, at): &(&TopicPartition, _)| match &ends[*partition] {
            Ok(end) => *at >= &end.offset,
            Err(_) => true,
        };
        let read = consumer.positions().iter().filter(is_read).map(|(partition, _)| partition.clone());
        read.collect::<Vec<_>>().iter().for_each(|partition| consumer.unassign(partition));
        let left = deadline.saturating_duration_since(Instant::now());
        if consumer.positions().is_empty() {
            break;
        }
        if left.is_zero() {
            return Err(TransactionGuard::DecisionLookupTimedOut.into());
        }
        for record in consumer.poll(left.min(Duration::from_secs(1))).await? {
            let Some(value) = value_of(&record) else { continue };
            for (open, found) in hanging.iter().zip(&mut found) {
                found.extend(decided(open, &value));
            }
        }
    }
    // In the first protocol, several transactions of a producer have the same epoch.
    let only = |all: Vec<Decision>| all.first().copied().filter(|first| all.iter().all(|one| one == first));
    Ok(found.into_iter().map(only).collect())
}

/// The state of a transactional id in this record of `__transaction_state`.
fn value_of(record: &ConsumedRecord) -> Option<TransactionLogValue<'_>> {
    let (record_type, _) = split_prefix(record.key.as_deref()?).ok()?;
    let (version, value) = split_prefix(record.value.as_deref()?).ok()?;
    (record_type == TransactionLogKey::KEY).then(|| codec::decode(value, version).ok())?
}

/// The decision about this transaction, if this state of its transactional id shows it.
fn decided(open: &OpenTransaction, value: &TransactionLogValue<'_>) -> Option<Decision> {
    let (decision, is_complete) = match value.transaction_status {
        2 => (Decision::Commit, false),
        3 => (Decision::Abort, false),
        4 => (Decision::Commit, true),
        5 => (Decision::Abort, true),
        _ => return None,
    };
    let has_own_epoch = value.client_transaction_version >= 2;
    let before = ProducerId(value.previous_producer_id);
    // After its last epoch, a producer gets a new id.
    let has_new_id = is_complete && has_own_epoch && value.producer_epoch.0 == 0 && before != value.producer_id;
    let (id, epoch) = if has_new_id { (before, i16::MAX) } else { (value.producer_id, value.producer_epoch.0) };
    if id != open.producer_id {
        return None;
    }
    let is_next = i32::from(epoch) == open.producer_epoch + 1;
    if has_own_epoch {
        // The decision has the next epoch, so it cannot belong to another transaction.
        return is_next.then_some(decision);
    }
    // If the coordinator itself aborts a transaction, it increases the epoch.
    let is_its = i32::from(epoch) == open.producer_epoch || is_next && decision == Decision::Abort;
    let has_partition = value.transaction_partitions.iter().flatten().any(|topic| {
        topic.topic == open.partition.topic.as_str() && topic.partition_ids.contains(&open.partition.partition)
    });
    (is_its && has_partition).then_some(decision)
}

#[cfg(test)]
mod tests {
    use protocol::{
        stored::transactions::PartitionsSchema,
        types::{Offset, ProducerEpoch},
    };

    use super::*;

    fn open(id: i64, epoch: i32) -> OpenTransaction {
        OpenTransaction {
            partition: TopicPartition::new("orders", 3),
            start: Offset(7),
            producer_id: ProducerId(id),
            producer_epoch: epoch,
            coordinator_epoch: 0,
            last_write: Timestamp(0),
        }
    }

    fn state(status: i8, epoch: i16, version: i16, partitions: &[i32]) -> TransactionLogValue<'static> {
        let topic = PartitionsSchema { topic: "orders".into(), partition_ids: partitions.to_vec() };
        TransactionLogValue {
            producer_id: ProducerId(5),
            previous_producer_id: 5,
            producer_epoch: ProducerEpoch(epoch),
            transaction_status: status,
            transaction_partitions: Some(vec![topic]),
            client_transaction_version: version,
            ..TransactionLogValue::default()
        }
    }

    #[test]
    fn a_transaction_with_an_epoch_of_its_own_is_decided_by_the_next_one() {
        use Decision::{Abort, Commit};
        for (status, expected) in [(1, None), (2, Some(Commit)), (3, Some(Abort)), (4, Some(Commit)), (5, Some(Abort))]
        {
            assert_eq!(decided(&open(5, 8), &state(status, 9, 2, &[])), expected, "status {status}");
        }
        assert_eq!(decided(&open(5, 9), &state(4, 9, 2, &[3])), None, "this commit was of the one before");
        assert_eq!(decided(&open(5, 7), &state(4, 9, 2, &[3])), None);
        assert_eq!(decided(&open(6, 8), &state(4, 9, 2, &[3])), None, "another producer");
        let last = TransactionLogValue { producer_id: ProducerId(11), ..state(4, 0, 2, &[]) };
        assert_eq!(decided(&open(5, 32_766), &last), Some(Commit), "its producer has another id since");
        assert_eq!(decided(&open(5, 4), &last), None);
    }

    #[test]
    fn without_an_epoch_of_its_own_the_decision_has_to_name_the_partition() {
        assert_eq!(decided(&open(5, 8), &state(2, 8, 0, &[1, 3])), Some(Decision::Commit));
        assert_eq!(decided(&open(5, 8), &state(2, 8, 0, &[1])), None);
        assert_eq!(decided(&open(5, 8), &state(4, 8, 0, &[])), None, "it may be another one");
        assert_eq!(decided(&open(5, 8), &state(3, 9, 0, &[3])), Some(Decision::Abort), "it took too long");
        assert_eq!(decided(&open(5, 8), &state(2, 9, 0, &[3])), None, "a commit of the next producer");
    }
}
