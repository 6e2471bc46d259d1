//! Transactions: those that coordinators know, and those that hold back readers of a partition.

use protocol::{
    ErrorCode,
    messages::{
        describe_producers::{DescribeProducersRequest, TopicRequest},
        describe_transactions::{DescribeTransactionsRequest, TransactionState},
        list_transactions::ListTransactionsRequest,
        write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest},
    },
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Offset, ProducerEpoch, ProducerId, Timestamp, TopicPartition},
};

use super::{Admin, AdminError, Refusal, cluster::FAILOVER_TIMEOUT, topics::unmentioned};
use crate::{
    Connection,
    cluster::{ClusterError, Node, Topic, owned},
    producer::{self, ProduceError, ProducerOptions},
};

/// The topic with the state of transactions.
const STATE: &str = "__transaction_state";

/// How many transactional ids one request describes.
const DESCRIBED_MAX: usize = 500;

/// A transactional id in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionListing {
    /// The transactional id.
    pub id: String,
    /// Its producer.
    pub producer_id: ProducerId,
    /// The state of its transaction, in the broker's words.
    pub state: String,
    /// The broker that coordinates it.
    pub coordinator: BrokerId,
}

/// A transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionDescription {
    /// The transactional id.
    pub id: String,
    /// The broker that coordinates it.
    pub coordinator: BrokerId,
    /// The state of its transaction, in the broker's words.
    pub state: String,
    /// Its producer.
    pub producer_id: ProducerId,
    /// The epoch of the producer.
    pub producer_epoch: ProducerEpoch,
    /// How long a transaction may stay open before it is aborted, in milliseconds.
    pub timeout_ms: i32,
    /// When its transaction began, if there was any.
    pub started: Option<Timestamp>,
    /// The partitions in its transaction.
    pub partitions: Vec<TopicPartition>,
}

/// A producer that has a transaction open in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The partition.
    pub partition: TopicPartition,
    /// The first offset of the transaction. Readers of committed records get nothing from there on.
    pub start: Offset,
    /// The producer.
    pub producer_id: ProducerId,
    /// The epoch of the producer.
    pub producer_epoch: i32,
    /// The epoch of the coordinator that ended its last transaction; -1 if there was none.
    pub coordinator_epoch: i32,
    /// When it last wrote.
    pub last_write: Timestamp,
}

impl Admin {
    /// The transactional ids of all brokers, sorted. `states` and `producers` select some of them; if empty, they
    /// select all.
    ///
    /// # Errors
    /// A broker did not respond, refused the request, or does not know one of the states.
    pub async fn list_transactions(
        &self,
        states: &[&str],
        producers: &SortedSet<ProducerId>,
    ) -> Result<Vec<TransactionListing>, AdminError> {
        let request = ListTransactionsRequest {
            state_filters: states.iter().map(|state| (*state).into()).collect(),
            producer_id_filters: producers.iter().copied().collect(),
            ..ListTransactionsRequest::default()
        };
        let ask = async |connection: Connection| {
            let version = connection.version::<ListTransactionsRequest<'_>>()?;
            let answer = connection.call_at(&request, version, FAILOVER_TIMEOUT).await?;
            let response = answer.read::<ListTransactionsRequest<'_>>()?;
            let listed = response.transaction_states.iter().map(|one| TransactionListing {
                id: owned(&one.transactional_id),
                producer_id: one.producer_id,
                state: owned(&one.transaction_state),
                coordinator: BrokerId(-1),
            });
            let unknown = response.unknown_state_filters.first().map(owned);
            Ok((response.error_code, (unknown, listed.collect::<Vec<_>>())))
        };
        let mut found = SortedMap::new();
        for (coordinator, (unknown, listed)) in self.ask_coordinators(STATE, ask).await? {
            if let Some(unknown) = unknown {
                let message = format!("the broker does not recognize the state '{unknown}'");
                return Err(Refusal { code: ErrorCode::INVALID_REQUEST, message }.into());
            }
            found.extend(listed.into_iter().map(|one| (one.id.clone(), TransactionListing { coordinator, ..one })));
        }
        Ok(found.into_values().collect())
    }

    /// Describes a transactional id, as its coordinator knows it.
    ///
    /// # Errors
    /// A broker did not respond, or no broker knows the transactional id.
    pub async fn describe_transaction(&self, id: &str) -> Result<TransactionDescription, AdminError> {
        let request = DescribeTransactionsRequest { transactional_ids: vec![id.into()] };
        let mut retry = self.cluster.retry();
        loop {
            let coordinators = self.coordinators(STATE).await?;
            let code = match &coordinators[..] {
                [] => ErrorCode::TRANSACTIONAL_ID_NOT_FOUND,
                _ => ErrorCode::COORDINATOR_NOT_AVAILABLE,
            };
            let mut refusal = Refusal { code, message: String::new() };
            // Only one of them coordinates it.
            for broker in coordinators {
                let answer = self.cluster.call(Node::Broker(broker), &request).await?;
                let response = answer.read::<DescribeTransactionsRequest<'_>>().map_err(ClusterError::from)?;
                let found = response.transaction_states.first().ok_or_else(unmentioned)?;
                match Refusal::check(found.error_code, None) {
                    Err(error) if error.code == ErrorCode::NOT_COORDINATOR => {}
                    Err(error) => refusal = error,
                    Ok(()) => return Ok(described(found, broker)),
                }
            }
            if !refusal.code.is_retriable() || !retry.again().await {
                return Err(refusal.into());
            }
        }
    }

    /// Checks that brokers show all transactions.
    ///
    /// # Errors
    /// They do not, or did not respond.
    pub async fn check_sight_of_transactions(&self) -> Result<(), AdminError> {
        match self.describe_transaction("milena-find-hanging").await {
            Err(AdminError::Refused(refusal)) if refusal.code == ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => Ok(()),
            other => other.map(drop),
        }
    }

    /// Describes these transactional ids, many with each request. Ids that have expired meanwhile are omitted.
    ///
    /// # Errors
    /// A coordinator did not respond.
    pub async fn describe_transactions(
        &self,
        listed: &[TransactionListing],
    ) -> Result<Vec<TransactionDescription>, AdminError> {
        let mut by_coordinator = SortedMap::<BrokerId, Vec<&str>>::new();
        for one in listed {
            by_coordinator.entry(one.coordinator).or_default().push(&one.id);
        }
        let mut known = Vec::new();
        let mut moved = Vec::new();
        for (broker, ids) in &by_coordinator {
            for ids in ids.chunks(DESCRIBED_MAX) {
                let request =
                    DescribeTransactionsRequest { transactional_ids: ids.iter().map(|id| (*id).into()).collect() };
                let answer = self.cluster.call(Node::Broker(*broker), &request).await?;
                let response = answer.read::<DescribeTransactionsRequest<'_>>().map_err(ClusterError::from)?;
                for found in &response.transaction_states {
                    match found.error_code {
                        ErrorCode::NONE => known.push(described(found, *broker)),
                        ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => {}
                        _ => moved.push(owned(&found.transactional_id)),
                    }
                }
            }
        }
        for id in moved {
            match self.describe_transaction(&id).await {
                Ok(found) => known.push(found),
                Err(AdminError::Refused(refusal)) if refusal.code == ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => {}
                Err(error) => return Err(error),
            }
        }
        Ok(known)
    }

    /// The open transactions in these topics, according to the leaders of their partitions. Sorted by partition and
    /// start. Partitions without a leader are left out.
    ///
    /// # Errors
    /// There was no response, or a leader refused the request.
    pub async fn open_transactions(&self, topics: &[Topic]) -> Result<Vec<OpenTransaction>, AdminError> {
        let mut by_leader = SortedMap::<BrokerId, Vec<TopicRequest<'static>>>::new();
        for topic in topics {
            if topic.error.is_error() {
                return Err(ClusterError::Topic { topic: topic.name.clone(), code: topic.error }.into());
            }
            for partition in &topic.partitions {
                let Some(leader) = partition.leader else { continue };
                let asked = by_leader.entry(leader).or_default();
                match asked.last_mut().filter(|last| last.name == topic.name.as_str()) {
                    Some(last) => last.partition_indexes.push(partition.index),
                    None => asked.push(TopicRequest {
                        name: topic.name.clone().into(),
                        partition_indexes: vec![partition.index],
                    }),
                }
            }
        }
        let mut open = Vec::new();
        for (leader, topics) in by_leader {
            let answer = self
                .cluster
                .call(Node::Broker(leader), &DescribeProducersRequest { topics, ..DescribeProducersRequest::default() })
                .await?;
            let response = answer.read::<DescribeProducersRequest<'_>>().map_err(ClusterError::from)?;
            for topic in &response.topics {
                for partition in &topic.partitions {
                    Refusal::check(partition.error_code, partition.error_message.as_ref())?;
                    let began = partition.active_producers.iter().filter(|one| one.current_txn_start_offset.0 >= 0);
                    open.extend(began.map(|producer| OpenTransaction {
                        partition: TopicPartition::new(topic.name.to_text(), partition.partition_index),
                        start: producer.current_txn_start_offset,
                        producer_id: producer.producer_id,
                        producer_epoch: producer.producer_epoch,
                        coordinator_epoch: producer.coordinator_epoch,
                        last_write: producer.last_timestamp,
                    }));
                }
            }
        }
        open.sort_by(|a, b| (&a.partition, a.start).cmp(&(&b.partition, b.start)));
        Ok(open)
    }

    /// Aborts the open transaction of a transactional id, and fences its producer.
    ///
    /// # Errors
    /// The coordinator did not respond, or refused it.
    pub async fn terminate_transaction(&self, id: &str) -> Result<(), ProduceError> {
        // This is what a new producer with that id does first.
        producer::transaction::init(&self.cluster, id, &ProducerOptions::default()).await.map(drop)
    }

    /// Commits or aborts a transaction in this partition only.
    ///
    /// # Errors
    /// There was no response, or the leader refused the request.
    pub async fn end_transaction(&self, open: &OpenTransaction, is_committed: bool) -> Result<(), AdminError> {
        let marker = WritableTxnMarker {
            producer_id: open.producer_id,
            producer_epoch: ProducerEpoch(i16::try_from(open.producer_epoch).unwrap_or(i16::MAX)),
            transaction_result: is_committed,
            topics: vec![WritableTxnMarkerTopic {
                name: open.partition.topic.clone().into(),
                partition_indexes: vec![open.partition.partition],
            }],
            coordinator_epoch: open.coordinator_epoch.max(0),
            transaction_version: 0,
        };
        let leader = self.cluster.leader(&open.partition).await?;
        let answer = self.cluster.call(Node::Broker(leader), &WriteTxnMarkersRequest { markers: vec![marker] }).await?;
        let response = answer.read::<WriteTxnMarkersRequest<'_>>().map_err(ClusterError::from)?;
        let written = response.markers.first().and_then(|marker| marker.topics.first()?.partitions.first());
        Ok(Refusal::check(written.ok_or_else(unmentioned)?.error_code, None)?)
    }
}

fn described(found: &TransactionState<'_>, coordinator: BrokerId) -> TransactionDescription {
    let partitions = found.topics.iter().flat_map(|topic| {
        let name = owned(&topic.topic);
        topic.partitions.iter().map(move |&partition| TopicPartition::new(name.clone(), partition))
    });
    TransactionDescription {
        id: owned(&found.transactional_id),
        coordinator,
        state: owned(&found.transaction_state),
        producer_id: found.producer_id,
        producer_epoch: found.producer_epoch,
        timeout_ms: found.transaction_timeout_ms,
        started: Some(Timestamp(found.transaction_start_time_ms)).filter(|time| time.0 >= 0),
        partitions: partitions.collect(),
    }
}
