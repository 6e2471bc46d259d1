//! One transaction around everything that a producer sends.
//!
//! The coordinator of the transactional id has to know each partition in the transaction before records arrive there.
//! There are two protocols for that (KIP-890), and the cluster's `transaction.version` decides between them, as for
//! Java clients:
//!
//! - Up to 1, the producer adds the partitions itself, and writes with Produce up to version 11.
//! - From 2 on, the leaders add them when the first records arrive.
//!
//! Source: Kafka `TransactionManager`; KIP-98, KIP-890.

use protocol::{
    ErrorCode,
    messages::{
        add_partitions_to_txn::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic},
        api_versions::ApiVersionsRequest,
        end_txn::EndTxnRequest,
        init_producer_id::InitProducerIdRequest,
    },
    sorted::SortedSet,
    types::{ProducerEpoch, ProducerId, TopicPartition},
};

use super::{ProduceError, Producer, ProducerOptions};
use crate::{
    Connection,
    cluster::{Cluster, ClusterError, Node},
};

/// The feature that decides between the protocols, and the first level at which leaders add partitions.
const FEATURE: (&str, i16) = ("transaction.version", 2);
/// The newest versions in which the producer adds the partitions itself.
const ADD_PARTITIONS_MAX: i16 = 3;
const END_TXN_MAX: i16 = 4;
pub(super) const PRODUCE_MAX: i16 = 11;
/// Later versions are for transactions that an external coordinator decides.
const INIT_PRODUCER_ID_MAX: i16 = 5;

/// The transaction of a producer.
#[derive(Debug)]
pub(crate) struct Transaction {
    /// The transactional id.
    pub(super) id: String,
    /// Whether the leaders add the partitions.
    pub(super) leaders_add: bool,
    /// The partitions to which records were sent.
    partitions: SortedSet<TopicPartition>,
}

/// Gets the producer's id and epoch. This ends any open transaction of an earlier producer with this transactional id,
/// and fences that producer.
pub(crate) async fn init(
    cluster: &Cluster,
    id: &str,
    options: &ProducerOptions,
) -> Result<((ProducerId, ProducerEpoch), Transaction), ProduceError> {
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: i32::try_from(options.transaction_timeout.as_millis()).unwrap_or(i32::MAX),
        ..InitProducerIdRequest::default()
    };
    let (code, (identity, leaders_add)) = ask(cluster, id, async |connection| {
        let version = connection.version_up_to::<InitProducerIdRequest<'_>>(INIT_PRODUCER_ID_MAX)?;
        let answer = connection.call_at(&request, version, cluster.options().connect.request_timeout).await?;
        let response = answer.read::<InitProducerIdRequest<'_>>()?;
        let mut features = connection.versions().features().iter();
        let leaders_add = features.any(|feature| feature.name == FEATURE.0 && feature.level >= FEATURE.1);
        Ok((response.error_code, ((response.producer_id, response.producer_epoch), leaders_add)))
    })
    .await?;
    check(id, "begin", code)?;
    Ok((identity, Transaction { id: id.to_owned(), leaders_add, partitions: SortedSet::new() }))
}

impl Producer {
    /// Commits everything that was sent. If the error can be retried, the coordinator did not respond, and the
    /// transaction may or may not be committed.
    ///
    /// # Errors
    /// A batch could not be written, or the coordinator refused the commit.
    ///
    /// # Panics
    /// If the producer has no transactional id.
    pub async fn commit(mut self) -> Result<(), ProduceError> {
        self.flush().await?;
        self.end(true).await
    }

    /// Aborts everything that was sent. This also works after an error, or if the future of another call was dropped.
    ///
    /// # Errors
    /// The coordinator did not respond, or refused it.
    ///
    /// # Panics
    /// If the producer has no transactional id.
    pub async fn abort(self) -> Result<(), ProduceError> {
        let transaction = self.transaction.as_ref().expect("only a transactional producer aborts");
        if !transaction.leaders_add {
            // A batch that is still on its way must not arrive after the end: it would begin a transaction that never
            // ends. A broker responds in order, so this response comes after the one to that batch.
            for partition in &transaction.partitions {
                if let Ok(leader) = self.cluster.leader(partition).await {
                    let _ = self.cluster.call(Node::Broker(leader), &ApiVersionsRequest::default()).await;
                }
            }
        }
        self.end(false).await
    }

    async fn end(&self, committed: bool) -> Result<(), ProduceError> {
        let transaction = self.transaction.as_ref().expect("only a transactional producer ends a transaction");
        // The coordinator does not know the transaction before it has a partition.
        if transaction.partitions.is_empty() {
            return Ok(());
        }
        let (producer_id, producer_epoch) = self.identity.expect("a transactional producer has an id");
        let request =
            EndTxnRequest { transactional_id: (&transaction.id).into(), producer_id, producer_epoch, committed };
        let max = if transaction.leaders_add { i16::MAX } else { END_TXN_MAX };
        let (code, ()) = ask(&self.cluster, &transaction.id, async |connection| {
            let version = connection.version_up_to::<EndTxnRequest<'_>>(max)?;
            let answer = connection.call_at(&request, version, self.cluster.options().connect.request_timeout).await?;
            Ok((answer.read::<EndTxnRequest<'_>>()?.error_code, ()))
        })
        .await?;
        check(&transaction.id, if committed { "commit" } else { "abort" }, code)
    }

    /// Adds the partitions of the next batches to the transaction.
    pub(super) async fn join_transaction(&mut self) -> Result<(), ProduceError> {
        let Some(transaction) = &mut self.transaction else { return Ok(()) };
        let new: Vec<_> = self.full.keys().filter(|p| !transaction.partitions.contains(p)).cloned().collect();
        if new.is_empty() {
            return Ok(());
        }
        transaction.partitions.extend(new.iter().cloned());
        if transaction.leaders_add {
            return Ok(());
        }
        let mut topics: Vec<AddPartitionsToTxnTopic<'_>> = Vec::new();
        for partition in &new {
            match topics.last_mut() {
                Some(topic) if topic.name == partition.topic.as_str() => topic.partitions.push(partition.partition),
                _ => topics.push(AddPartitionsToTxnTopic {
                    name: (&partition.topic).into(),
                    partitions: vec![partition.partition],
                }),
            }
        }
        let (id, epoch) = self.identity.expect("a transactional producer has an id");
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: (&transaction.id).into(),
            v3_and_below_producer_id: id,
            v3_and_below_producer_epoch: epoch.0,
            v3_and_below_topics: topics,
            ..AddPartitionsToTxnRequest::default()
        };
        let (code, ()) = ask(&self.cluster, &transaction.id, async |connection| {
            let version = connection.version_up_to::<AddPartitionsToTxnRequest<'_>>(ADD_PARTITIONS_MAX)?;
            let answer = connection.call_at(&request, version, self.cluster.options().connect.request_timeout).await?;
            let response = answer.read::<AddPartitionsToTxnRequest<'_>>()?;
            let results = response.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
            // If one is refused, the others are OPERATION_NOT_ATTEMPTED, which says nothing.
            let codes = results.map(|result| result.partition_error_code).filter(|code| code.is_error());
            let code = codes.max_by_key(|code| *code != ErrorCode::OPERATION_NOT_ATTEMPTED);
            Ok((code.unwrap_or(ErrorCode::NONE), ()))
        })
        .await?;
        check(&transaction.id, "add partitions to", code)
    }
}

/// Whether a newer producer has taken over, or the coordinator has ended the transaction after its timeout.
pub(super) fn is_fenced(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::PRODUCER_FENCED | ErrorCode::INVALID_PRODUCER_EPOCH)
}

fn check(id: &str, what: &'static str, code: ErrorCode) -> Result<(), ProduceError> {
    match code {
        ErrorCode::NONE => Ok(()),
        code if is_fenced(code) => Err(ProduceError::Fenced { transactional_id: id.to_owned() }),
        code => Err(ProduceError::Transaction { transactional_id: id.to_owned(), what, code }),
    }
}

/// Asks the coordinator of a transactional id, and repeats that while it moves, or is busy with the previous
/// transaction. The coordinator knows a repeated request.
async fn ask<T>(
    cluster: &Cluster,
    id: &str,
    mut attempt: impl AsyncFnMut(Connection) -> Result<(ErrorCode, T), ClusterError>,
) -> Result<(ErrorCode, T), ClusterError> {
    let node = Node::TransactionCoordinator(id);
    let mut retry = cluster.retry();
    loop {
        let result = match cluster.connection(node).await {
            Ok(connection) => attempt(connection).await,
            Err(error) => Err(error),
        };
        let may_succeed = match &result {
            Ok((code, _)) => code.is_retriable(),
            Err(error) => error.is_retriable(),
        };
        if !may_succeed || !retry.again().await {
            return result;
        }
        if !matches!(result, Ok((ErrorCode::CONCURRENT_TRANSACTIONS, _))) {
            cluster.forget(node);
        }
    }
}
