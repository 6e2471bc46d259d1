//! The cluster: its nodes, quorum and disks.

use std::time::Duration;

use protocol::{
    Encode, ErrorCode,
    api::Request,
    messages::{
        alter_replica_log_dirs::{AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest},
        describe_cluster::DescribeClusterRequest,
        describe_log_dirs::{DescribableLogDirTopic, DescribeLogDirsRequest},
        describe_quorum::{DescribeQuorumRequest, ReplicaState, RequestPartitionData, RequestTopicData},
        unregister_broker::UnregisterBrokerRequest,
        unregister_controller::UnregisterControllerRequest,
    },
    sorted::{SortedMap, SortedSet},
    status::legacy,
    types::{BrokerId, LeaderEpoch, Offset, Str, Timestamp, TopicPartition, Uuid},
};

use super::{Admin, AdminError, Refusal, topics::unmentioned};
use crate::{
    cluster::{Attempt, ClusterError, Node, Topic, owned},
    connection::{Answer, CallError, Connection, Feature},
};

/// How long to wait for one of several brokers. If it is silent, another broker soon takes over its work.
pub(super) const FAILOVER_TIMEOUT: Duration = Duration::from_secs(3);

/// The topic of the metadata quorum.
const METADATA_TOPIC: &str = "__cluster_metadata";
/// From this version on, DescribeCluster can include fenced brokers.
const FENCED_BROKERS_MIN: i16 = 2;

/// A description of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterDescription {
    /// Its id.
    pub id: String,
    /// The controller according to the broker. With KRaft, this is some broker that forwards requests to it.
    pub controller: Option<BrokerId>,
    /// Its brokers, including fenced ones if the broker supports that.
    pub nodes: Vec<ClusterNode>,
    /// Its features, by name.
    pub features: Vec<Feature>,
}

/// A broker of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterNode {
    /// `node.id`.
    pub id: BrokerId,
    /// Its advertised host.
    pub host: String,
    /// Its advertised port.
    pub port: i32,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// Whether it is fenced: it is down, or has not caught up.
    pub fenced: bool,
    /// When it was fenced. Only Milena's brokers report this, and only to Milena's command line.
    pub fenced_at: Option<Timestamp>,
}

/// The metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quorum {
    /// The active controller, if there is one.
    pub leader: Option<BrokerId>,
    /// Its epoch.
    pub leader_epoch: LeaderEpoch,
    /// The end of the committed records.
    pub high_watermark: Offset,
    /// The replicas that vote.
    pub voters: Vec<QuorumReplica>,
    /// The replicas that do not vote.
    pub observers: Vec<QuorumReplica>,
}

/// A replica of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumReplica {
    /// `node.id`.
    pub id: BrokerId,
    /// The id of its directory; zero if unknown.
    pub directory_id: Uuid,
    /// The end of its log.
    pub log_end_offset: Offset,
    /// When it last fetched.
    pub last_fetch: Timestamp,
    /// When it last had all records.
    pub last_caught_up: Timestamp,
}

/// A log directory of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDir {
    /// Its path on the broker.
    pub path: String,
    /// Why it cannot be used, if so.
    pub error: Option<Refusal>,
    /// The size of its volume in bytes; `None` if unknown.
    pub total_bytes: Option<i64>,
    /// The free space on its volume in bytes; `None` if unknown.
    pub usable_bytes: Option<i64>,
    /// Whether it accepts no new replicas.
    pub is_cordoned: bool,
    /// The replicas in it.
    pub replicas: Vec<ReplicaSize>,
}

impl LogDir {
    /// The size of all its replicas in bytes.
    #[must_use]
    pub fn used_bytes(&self) -> i64 {
        self.replicas.iter().map(|replica| replica.size).sum()
    }
}

/// A replica in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaSize {
    /// The partition.
    pub partition: TopicPartition,
    /// Its size in bytes.
    pub size: i64,
    /// How many records it is behind.
    pub offset_lag: i64,
    /// Whether it is being moved here and is not in use yet.
    pub is_future: bool,
}

impl Admin {
    /// The coordinators that keep their state in `topic`: the brokers that lead its partitions. A dead broker is not
    /// among them, even while the cluster still lists it. Without the topic there are none. If no leaders are visible,
    /// this returns all brokers.
    pub(super) async fn coordinators(&self, topic: &str) -> Result<Vec<BrokerId>, AdminError> {
        let metadata = self.cluster.metadata(Some(&[topic]), false).await?;
        let found = metadata.topics.first();
        if found.is_some_and(|topic| topic.error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) {
            return Ok(Vec::new());
        }
        let leaders = found.into_iter().flat_map(|topic| &topic.partitions).filter_map(|partition| partition.leader);
        let leaders = leaders.collect::<SortedSet<_>>();
        if leaders.is_empty() {
            return Ok(metadata.brokers.iter().map(|broker| broker.id).collect());
        }
        Ok(leaders.iter().copied().collect())
    }

    /// Asks all coordinators that keep their state in `topic`. If one does not answer, asks all again, because another
    /// broker may have taken over.
    pub(super) async fn ask_coordinators<T>(
        &self,
        topic: &str,
        ask: impl AsyncFn(Connection) -> Result<(ErrorCode, T), ClusterError>,
    ) -> Result<Vec<(BrokerId, T)>, AdminError> {
        self.ask_coordinators_or(topic, ask, |_, error| Err(error)).await
    }

    /// The same, but once there is no time for another attempt, `silent` decides whether to do without a broker that
    /// does not answer.
    pub(super) async fn ask_coordinators_or<T>(
        &self,
        topic: &str,
        ask: impl AsyncFn(Connection) -> Result<(ErrorCode, T), ClusterError>,
        mut silent: impl FnMut(BrokerId, AdminError) -> Result<(), AdminError>,
    ) -> Result<Vec<(BrokerId, T)>, AdminError> {
        let mut retry = self.cluster.retry();
        'attempt: loop {
            let mut answers = Vec::new();
            for id in self.coordinators(topic).await? {
                let answer = match self.cluster.connection(Node::Broker(id)).await {
                    Ok(connection) => ask(connection).await,
                    Err(error) => Err(error),
                };
                let (may_pass, error) = match answer {
                    Ok((ErrorCode::NONE, answer)) => {
                        answers.push((id, answer));
                        continue;
                    }
                    Ok((code, _)) => (code.is_retriable(), AdminError::from(Refusal { code, message: String::new() })),
                    Err(error) => (error.is_retriable(), error.into()),
                };
                if may_pass && retry.again().await {
                    continue 'attempt;
                }
                if !error.is_of_lost_broker() {
                    return Err(error);
                }
                silent(id, error)?;
            }
            return Ok(answers);
        }
    }

    /// The nodes and features of the cluster. If the broker is too old for DescribeCluster, this uses Metadata.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, AdminError> {
        let connection = self.cluster.connection(Node::Any).await?;
        let features = connection.versions().features().to_vec();
        let version = match connection.version::<DescribeClusterRequest>() {
            Ok(version) => version,
            Err(CallError::Unsupported { .. }) => return self.describe_cluster_by_metadata(features).await,
            Err(error) => return Err(ClusterError::from(error).into()),
        };
        let request = DescribeClusterRequest {
            include_fenced_brokers: version >= FENCED_BROKERS_MIN,
            ..DescribeClusterRequest::default()
        };
        let answer = connection.call(&request).await.map_err(ClusterError::from)?;
        let response = answer.read::<DescribeClusterRequest>().map_err(ClusterError::from)?;
        Refusal::check(response.error_code, response.error_message.as_ref())?;
        let message = response.error_message.as_ref().map(Str::to_text).unwrap_or_default();
        let mut nodes: Vec<ClusterNode> = response
            .brokers
            .iter()
            .map(|broker| ClusterNode {
                id: broker.broker_id,
                host: owned(&broker.host),
                port: broker.port,
                rack: broker.rack.as_ref().map(owned),
                fenced: broker.is_fenced,
                fenced_at: Some(broker.fenced_at)
                    .filter(|at| at.0 >= 0)
                    .or_else(|| legacy::parse_fenced_at(&message, broker.broker_id)),
            })
            .collect();
        nodes.sort_by_key(|node| node.id);
        let controller = Some(response.controller_id).filter(|id| id.0 >= 0);
        Ok(ClusterDescription { id: owned(&response.cluster_id), controller, nodes, features })
    }

    async fn describe_cluster_by_metadata(&self, features: Vec<Feature>) -> Result<ClusterDescription, AdminError> {
        let metadata = self.cluster.metadata(Some(&[]), false).await?;
        let nodes = metadata
            .brokers
            .into_iter()
            .map(|b| ClusterNode { id: b.id, host: b.host, port: b.port, rack: b.rack, fenced: false, fenced_at: None })
            .collect();
        Ok(ClusterDescription { id: metadata.cluster_id, controller: metadata.controller, nodes, features })
    }

    /// Sends a request that brokers forward to the controller. If there is none, they wait for up to a minute.
    pub(super) async fn ask_controller<'r, R: Request<'r> + Encode>(
        &self,
        request: &R,
    ) -> Result<Answer, ClusterError> {
        let connection = self.cluster.connection(Node::Any).await?;
        let within = FAILOVER_TIMEOUT.min(self.cluster.options().connect.request_timeout);
        Ok(connection.call_at(request, connection.version::<R>()?, within).await?)
    }

    /// The metadata quorum; `None` if the cluster does not use KRaft.
    ///
    /// # Errors
    /// There was no response, or the request was refused. Without a controller, [`CallError::TimedOut`].
    pub async fn describe_quorum(&self) -> Result<Option<Quorum>, AdminError> {
        let answer = match self.ask_controller(&quorum_request()).await {
            Err(ClusterError::Call(CallError::Unsupported { .. })) => return Ok(None),
            answer => answer?,
        };
        let response = answer.read::<DescribeQuorumRequest<'_>>().map_err(ClusterError::from)?;
        Refusal::check(response.error_code, response.error_message.as_ref())?;
        let partition = response.topics.first().and_then(|t| t.partitions.first()).ok_or_else(unmentioned)?;
        Refusal::check(partition.error_code, partition.error_message.as_ref())?;
        Ok(Some(Quorum {
            leader: Some(partition.leader_id).filter(|id| id.0 >= 0),
            leader_epoch: partition.leader_epoch,
            high_watermark: partition.high_watermark,
            voters: partition.current_voters.iter().map(replica).collect(),
            observers: partition.observers.iter().map(replica).collect(),
        }))
    }

    /// Removes a broker that will not return.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn unregister_broker(&self, id: BrokerId) -> Result<(), AdminError> {
        let result = self.cluster.retrying(Node::Controller, async |connection| {
            let answer = connection.call(&UnregisterBrokerRequest { broker_id: id }).await?;
            let response = answer.read::<UnregisterBrokerRequest>()?;
            let checked = Refusal::check(response.error_code, response.error_message.as_ref());
            Ok(Attempt::of(checked, [response.error_code]))
        });
        Ok(result.await??)
    }

    /// Removes the registration of a controller that is no longer a voter, if it has one.
    ///
    /// # Errors
    /// There was no response, or the request was rejected.
    pub async fn unregister_controller(&self, id: BrokerId) -> Result<(), AdminError> {
        let result = self.cluster.retrying(Node::Controller, async |connection| {
            let answer = connection.call(&UnregisterControllerRequest { controller_id: id.0 }).await?;
            let response = answer.read::<UnregisterControllerRequest>()?;
            let checked = match response.error_code {
                ErrorCode::CONTROLLER_ID_NOT_REGISTERED => Ok(()),
                code => Refusal::check(code, response.error_message.as_ref()),
            };
            Ok(Attempt::of(checked, [response.error_code]))
        });
        Ok(result.await??)
    }

    /// The brokers that partitions are being moved to, by partition.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn moves(&self) -> Result<SortedMap<TopicPartition, Vec<BrokerId>>, AdminError> {
        let reassignments = self.reassignments().await?;
        Ok(reassignments.into_iter().map(|(partition, reassignment)| (partition, reassignment.adding)).collect())
    }

    /// The log directories of a broker and their replicas.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn describe_log_dirs(&self, broker: BrokerId) -> Result<Vec<LogDir>, AdminError> {
        self.describe_log_dirs_of(broker, None).await
    }

    /// The log directories of a broker with its replicas of `topics`, or of all topics.
    ///
    /// # Errors
    /// There was no response, or the request was rejected.
    pub async fn describe_log_dirs_of(
        &self,
        broker: BrokerId,
        topics: Option<&[Topic]>,
    ) -> Result<Vec<LogDir>, AdminError> {
        let topics = topics.map(|topics| {
            let selected = topics.iter().map(|topic| DescribableLogDirTopic {
                topic: topic.name.as_str().into(),
                partitions: topic.partitions.iter().map(|partition| partition.index).collect(),
            });
            selected.collect()
        });
        let answer = self.cluster.call(Node::Broker(broker), &DescribeLogDirsRequest { topics }).await?;
        let response = answer.read::<DescribeLogDirsRequest<'_>>().map_err(ClusterError::from)?;
        Refusal::check(response.error_code, None)?;
        let known = |bytes: i64| Some(bytes).filter(|&bytes| bytes >= 0);
        let mut dirs = Vec::new();
        for dir in &response.results {
            let mut replicas = Vec::new();
            for topic in &dir.topics {
                replicas.extend(topic.partitions.iter().map(|partition| ReplicaSize {
                    partition: TopicPartition::new(topic.name.to_text(), partition.partition_index),
                    size: partition.partition_size,
                    offset_lag: partition.offset_lag,
                    is_future: partition.is_future_key,
                }));
            }
            replicas.sort_by(|a, b| a.partition.cmp(&b.partition));
            dirs.push(LogDir {
                path: owned(&dir.log_dir),
                error: Refusal::check(dir.error_code, None).err(),
                total_bytes: known(dir.total_bytes),
                usable_bytes: known(dir.usable_bytes),
                is_cordoned: dir.is_cordoned,
                replicas,
            });
        }
        Ok(dirs)
    }

    /// Lets a broker move replicas to other log directories, given by their paths. Returns what was refused.
    ///
    /// # Errors
    /// There was no response.
    pub async fn alter_log_dirs(
        &self,
        broker: BrokerId,
        dirs: &SortedMap<TopicPartition, String>,
    ) -> Result<Vec<(TopicPartition, Refusal)>, AdminError> {
        let mut by_dir = SortedMap::<&str, SortedMap<&str, Vec<i32>>>::new();
        for (name, path) in dirs {
            by_dir.entry(path).or_default().entry(&name.topic).or_default().push(name.partition);
        }
        let dirs = by_dir.into_iter().map(|(path, topics)| AlterReplicaLogDir {
            path: path.into(),
            topics: topics
                .into_iter()
                .map(|(name, partitions)| AlterReplicaLogDirTopic { name: name.into(), partitions })
                .collect(),
        });
        let request = AlterReplicaLogDirsRequest { dirs: dirs.collect() };
        let answer = self.cluster.call(Node::Broker(broker), &request).await?;
        let response = answer.read::<AlterReplicaLogDirsRequest<'_>>().map_err(ClusterError::from)?;
        let mut refused = Vec::new();
        for topic in &response.results {
            let name = topic.topic_name.to_text();
            refused.extend(topic.partitions.iter().filter_map(|partition| {
                let refusal = Refusal::check(partition.error_code, None).err()?;
                Some((TopicPartition::new(&*name, partition.partition_index), refusal))
            }));
        }
        Ok(refused)
    }
}

pub(super) fn quorum_request() -> DescribeQuorumRequest<'static> {
    let partitions = vec![RequestPartitionData { partition_index: 0 }];
    DescribeQuorumRequest { topics: vec![RequestTopicData { topic_name: METADATA_TOPIC.into(), partitions }] }
}

fn replica(state: &ReplicaState) -> QuorumReplica {
    QuorumReplica {
        id: state.replica_id,
        directory_id: state.replica_directory_id,
        log_end_offset: state.log_end_offset,
        last_fetch: state.last_fetch_timestamp,
        last_caught_up: state.last_caught_up_timestamp,
    }
}
