//! Topics: creates and deletes them, adds partitions, and moves the start of their logs.

use std::ops::Range;

use protocol::{
    ErrorCode,
    messages::{
        create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic},
        create_topics::{
            CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreatableTopicResult, CreateTopicsRequest,
        },
        delete_records::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic},
        delete_topics::{DeleteTopicState, DeleteTopicsRequest},
        describe_topic_partitions::{
            DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponsePartition, RequestCursor, TopicRequest,
        },
    },
    sorted::SortedMap,
    types::{BrokerId, Offset, TopicPartition, Uuid},
};

use super::{Admin, AdminError, CHANGE_TIMEOUT_MS, Refusal};
use crate::cluster::{Attempt, ClusterError, Node, Topic, owned};

/// The client is above its `controller_mutation_rate`.
const IN_DEBT: ErrorCode = ErrorCode::THROTTLING_QUOTA_EXCEEDED;

/// A topic to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// The number of partitions; `None` for the broker's default.
    pub partitions: Option<i32>,
    /// The number of replicas; `None` for the broker's default.
    pub replication_factor: Option<i16>,
    /// The replicas of each partition, instead of the two numbers.
    pub assignment: SortedMap<i32, Vec<BrokerId>>,
    /// Its configs.
    pub configs: SortedMap<String, String>,
}

/// A new topic, as far as the broker describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    /// Its id; zero if the broker is too old.
    pub id: Uuid,
    /// The number of partitions.
    pub partitions: Option<i32>,
    /// The number of replicas.
    pub replication_factor: Option<i16>,
    /// All its configs, also those with defaults, except secret ones.
    pub configs: SortedMap<String, String>,
}

impl Admin {
    /// All topics, or those in `names`. Each has its own error.
    ///
    /// # Errors
    /// There was no response.
    pub async fn topics(&self, names: Option<&[&str]>) -> Result<Vec<Topic>, AdminError> {
        Ok(self.cluster.metadata(names, false).await?.topics)
    }

    /// For each partition of these topics without a leader: the brokers that are down and may have acknowledged records
    /// that the others lack.
    ///
    /// # Arguments
    /// - `is_up`: whether a broker is up.
    ///
    /// # Errors
    /// There was no response, or the brokers are older than Apache Kafka 3.8.
    pub async fn awaited(
        &self,
        topics: &[&str],
        is_up: impl Fn(BrokerId) -> bool,
    ) -> Result<SortedMap<TopicPartition, Vec<BrokerId>>, AdminError> {
        let topics = topics.iter().map(|&name| TopicRequest { name: name.into() }).collect();
        let mut request = DescribeTopicPartitionsRequest { topics, ..DescribeTopicPartitionsRequest::default() };
        let mut awaited = SortedMap::new();
        loop {
            let answer = self.cluster.call(Node::Any, &request).await?;
            let response = answer.read::<DescribeTopicPartitionsRequest<'_>>().map_err(ClusterError::from)?;
            for topic in &response.topics {
                let name = topic.name.as_ref().map(owned).unwrap_or_default();
                for partition in topic.partitions.iter().filter(|partition| partition.leader_id < BrokerId(0)) {
                    awaited.insert(TopicPartition::new(&*name, partition.partition_index), missed(partition, &is_up));
                }
            }
            let Some(next) = &response.next_cursor else { return Ok(awaited) };
            request.cursor = Some(RequestCursor {
                topic_name: owned(&next.topic_name).into(),
                partition_index: next.partition_index,
            });
        }
    }

    /// Creates a topic, or only checks whether that is possible.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn create_topic(&self, topic: &NewTopic, validate_only: bool) -> Result<CreatedTopic, AdminError> {
        let request =
            CreateTopicsRequest { topics: vec![creatable(topic)], timeout_ms: CHANGE_TIMEOUT_MS, validate_only };
        let result = self
            .cluster
            .retrying(Node::Controller, async |connection| {
                let answer = connection.change(&request, validate_only).await?;
                let response = answer.read::<CreateTopicsRequest<'_>>()?;
                let result = response.topics.first().map_or(Err(unmentioned()), |topic| {
                    Refusal::check(topic.error_code, topic.error_message.as_ref()).map(|()| CreatedTopic {
                        id: topic.topic_id,
                        partitions: Some(topic.num_partitions).filter(|&n| n > 0),
                        replication_factor: Some(topic.replication_factor).filter(|&n| n > 0),
                        configs: configs(topic),
                    })
                });
                let code = response.topics.first().map(|topic| topic.error_code);
                Ok(Attempt::of(result, code))
            })
            .await?;
        self.cluster.forget_topic(&topic.name);
        Ok(result?)
    }

    /// The rule that keeps a broker from creating a topic on its first use. Metadata does not name it.
    pub(crate) async fn why_not_created(&self, name: &str) -> Option<Refusal> {
        let topic = NewTopic { name: name.to_owned(), ..NewTopic::default() };
        let request =
            CreateTopicsRequest { topics: vec![creatable(&topic)], timeout_ms: CHANGE_TIMEOUT_MS, validate_only: true };
        let answer = self.cluster.connection(Node::Controller).await.ok()?.change(&request, true).await.ok()?;
        let result = answer.read::<CreateTopicsRequest<'_>>().ok()?.topics.pop()?;
        let refusal = Refusal::check(result.error_code, result.error_message.as_ref()).err()?;
        (refusal.code == ErrorCode::POLICY_VIOLATION).then_some(refusal)
    }

    /// Deletes topics by name, with a result for each.
    ///
    /// # Errors
    /// There was no response.
    pub async fn delete_topics(&self, names: &[&str]) -> Result<Vec<(String, Result<(), Refusal>)>, AdminError> {
        let mut results = self.try_to_delete(names).await?;
        let is_left = |(_, result): &(String, Result<(), Refusal>)| result.as_ref().is_err_and(|it| it.code == IN_DEBT);
        let mut retry = self.cluster.retry();
        // The quota lets some through in each round, and the broker makes the next one wait.
        while results.iter().any(is_left) && retry.again().await {
            let left = results.iter().filter(|one| is_left(one)).map(|(name, _)| &**name).collect::<Vec<_>>();
            let again = self.try_to_delete(&left).await?.into_iter().collect::<SortedMap<_, _>>();
            if again.values().any(Result::is_ok) {
                retry = self.cluster.retry();
            }
            for (name, result) in &mut results {
                again.get(name).inspect(|new| result.clone_from(new));
            }
        }
        Ok(results)
    }

    async fn try_to_delete(&self, names: &[&str]) -> Result<Vec<(String, Result<(), Refusal>)>, AdminError> {
        let request = DeleteTopicsRequest {
            topics: names.iter().map(|&n| DeleteTopicState { name: Some(n.into()), topic_id: Uuid::ZERO }).collect(),
            topic_names: names.iter().map(|&n| n.into()).collect(),
            timeout_ms: CHANGE_TIMEOUT_MS,
        };
        let results = self
            .cluster
            .retrying(Node::Controller, async |connection| {
                let version = connection.version::<DeleteTopicsRequest<'_>>()?;
                // Depending on the version, the request has either names or topics.
                let request = match version {
                    0..=5 => DeleteTopicsRequest { topics: Vec::new(), ..request.clone() },
                    _ => request.clone(),
                };
                let answer = connection.call(&request).await?;
                let response = answer.read::<DeleteTopicsRequest<'_>>()?;
                let not_here = response.responses.iter().any(|r| r.error_code == ErrorCode::NOT_CONTROLLER);
                let results = response
                    .responses
                    .iter()
                    .map(|r| {
                        let name = r.name.as_ref().map(owned).unwrap_or_default();
                        (name, Refusal::check(r.error_code, r.error_message.as_ref()))
                    })
                    .collect();
                Ok(if not_here { Attempt::Again(results) } else { Attempt::Done(results) })
            })
            .await?;
        names.iter().for_each(|name| self.cluster.forget_topic(name));
        Ok(results)
    }

    /// Increases the number of partitions of a topic to `count`.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn create_partitions(&self, topic: &str, count: i32, validate_only: bool) -> Result<(), AdminError> {
        let request = CreatePartitionsRequest {
            topics: vec![CreatePartitionsTopic { name: topic.into(), count, assignments: None }],
            timeout_ms: CHANGE_TIMEOUT_MS,
            validate_only,
        };
        let result = self
            .cluster
            .retrying(Node::Controller, async |connection| {
                let answer = connection.change(&request, validate_only).await?;
                let response = answer.read::<CreatePartitionsRequest<'_>>()?;
                let result = response.results.first();
                let checked =
                    result.map_or(Err(unmentioned()), |r| Refusal::check(r.error_code, r.error_message.as_ref()));
                let not_here = result.is_some_and(|r| [ErrorCode::NOT_CONTROLLER, IN_DEBT].contains(&r.error_code));
                Ok(if not_here { Attempt::Again(checked) } else { Attempt::Done(checked) })
            })
            .await?;
        self.cluster.forget_topic(topic);
        Ok(result?)
    }

    /// Moves the start of a log to `offset`, or to the high watermark if that is [`Offset::NONE`]. Returns the new
    /// start.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn delete_records(&self, partition: &TopicPartition, offset: Offset) -> Result<Offset, AdminError> {
        let leader = self.cluster.leader(partition).await?;
        let mut results = self.delete_records_on(leader, &partition.topic, &[(partition.partition, offset)]).await?;
        Ok(results.remove(&partition.partition).ok_or_else(unmentioned)??)
    }

    /// The same for several partitions of a topic that have the same leader, in one request.
    ///
    /// # Errors
    /// There was no response.
    pub async fn delete_records_on(
        &self,
        leader: BrokerId,
        topic: &str,
        offsets: &[(i32, Offset)],
    ) -> Result<SortedMap<i32, Result<Offset, Refusal>>, AdminError> {
        let partitions =
            offsets.iter().map(|&(partition_index, offset)| DeleteRecordsPartition::before(partition_index, offset));
        self.send_delete_records(leader, topic, partitions.collect()).await
    }

    /// Tells one replica to give up those of `offsets` that have no intact copy. It responds before it has done so.
    /// Unless `is_forced`, it does nothing if that could commit an aborted transaction, and its status shows that.
    ///
    /// # Errors
    /// There was no response, or the request was rejected: with INVALID_REQUEST if a copy may still exist.
    pub async fn discard_lost(
        &self,
        replica: BrokerId,
        partition: &TopicPartition,
        offsets: Range<Offset>,
        is_forced: bool,
    ) -> Result<(), AdminError> {
        let partitions = vec![DeleteRecordsPartition::discard(partition.partition, offsets, is_forced)];
        let mut results = self.send_delete_records(replica, &partition.topic, partitions).await?;
        Ok(results.remove(&partition.partition).ok_or_else(unmentioned)?.map(drop)?)
    }

    async fn send_delete_records(
        &self,
        broker: BrokerId,
        topic: &str,
        partitions: Vec<DeleteRecordsPartition>,
    ) -> Result<SortedMap<i32, Result<Offset, Refusal>>, AdminError> {
        let topics = vec![DeleteRecordsTopic { name: topic.into(), partitions }];
        let request = DeleteRecordsRequest { topics, timeout_ms: CHANGE_TIMEOUT_MS };
        let answer = self.cluster.call(Node::Broker(broker), &request).await?;
        let response = answer.read::<DeleteRecordsRequest<'_>>().map_err(ClusterError::from)?;
        let results = response.topics.iter().flat_map(|topic| &topic.partitions).map(|result| {
            (result.partition_index, Refusal::check(result.error_code, None).map(|()| Offset(result.low_watermark)))
        });
        Ok(results.collect())
    }
}

/// The brokers that a partition without a leader waits for. If some replicas are known to have everything, these are
/// the ones of them that are down. Otherwise they are the ones that are down among the last in-sync replicas or, if
/// those are all up, among all replicas.
fn missed(partition: &DescribeTopicPartitionsResponsePartition, is_up: impl Fn(BrokerId) -> bool) -> Vec<BrokerId> {
    let [eligible, last] = [&partition.eligible_leader_replicas, &partition.last_known_elr];
    let [eligible, last] = [eligible, last].map(|brokers| brokers.as_deref().unwrap_or_default());
    let down = |brokers: &[BrokerId]| brokers.iter().copied().filter(|id| !is_up(*id)).collect::<Vec<_>>();
    match [&partition.isr_nodes, eligible].into_iter().find(|brokers| !brokers.is_empty()) {
        Some(complete) => down(complete),
        None => Some(down(last)).filter(|last| !last.is_empty()).unwrap_or_else(|| down(&partition.replica_nodes)),
    }
}

fn configs(topic: &CreatableTopicResult<'_>) -> SortedMap<String, String> {
    let configs = topic.configs.iter().flatten();
    configs.filter_map(|config| Some((owned(&config.name), owned(config.value.as_ref()?)))).collect()
}

fn creatable(topic: &NewTopic) -> CreatableTopic<'_> {
    let assignments: Vec<_> = topic
        .assignment
        .iter()
        .map(|(&partition_index, replicas)| CreatableReplicaAssignment {
            partition_index,
            broker_ids: replicas.clone(),
        })
        .collect();
    CreatableTopic {
        name: (&topic.name).into(),
        num_partitions: topic.partitions.unwrap_or(-1),
        replication_factor: topic.replication_factor.unwrap_or(-1),
        assignments,
        configs: topic
            .configs
            .iter()
            .map(|(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) })
            .collect(),
    }
}

/// The error if a response lacks what was requested.
pub(super) fn unmentioned() -> Refusal {
    Refusal {
        code: ErrorCode::UNKNOWN_SERVER_ERROR,
        message: "the requested item is missing from the response".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_waits_for_the_complete_replicas_then_for_the_last_ones_then_for_all() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let missed = |eligible: &[i32], last: &[i32], up: &[i32]| {
            let partition = DescribeTopicPartitionsResponsePartition {
                replica_nodes: ids(&[1, 2, 3]),
                eligible_leader_replicas: Some(ids(eligible)),
                last_known_elr: Some(ids(last)),
                ..DescribeTopicPartitionsResponsePartition::default()
            };
            super::missed(&partition, |id| up.contains(&id.0))
        };
        assert_eq!(missed(&[2], &[1], &[]), ids(&[2]));
        assert_eq!(missed(&[2], &[1], &[2]), [], "broker 2 leads soon");
        assert_eq!(missed(&[], &[1, 2], &[2]), ids(&[1]));
        assert_eq!(missed(&[], &[1], &[1]), ids(&[2, 3]));
    }
}
