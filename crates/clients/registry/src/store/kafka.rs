//! `_schemas` in a cluster of Milena or Apache Kafka.
//!
//! It sends its own requests. A producer would repeat a batch, and a consumer would hide which producer wrote one.

use std::{sync::Arc, time::Duration};

use client::{
    Admin, Cluster,
    admin::{AdminError, NewTopic},
    cluster::{ClusterError, Node, owned},
    connection::CallError,
};
use protocol::{
    ErrorCode,
    codec::Records,
    messages::{
        fetch::{FetchPartition, FetchRequest, FetchTopic},
        init_producer_id::InitProducerIdRequest,
        list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        metadata::{MetadataRequest, MetadataRequestTopic},
        produce::{PartitionProduceData, ProduceRequest, TopicProduceData},
    },
    records::{BatchBuilder, Compression, CompressionType, RecordBatch, batch::BatchError, next_stored},
    types::{BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp, Uuid},
};
use tokio::{
    task::spawn_local,
    time::{Instant, timeout_at},
};

use super::{Batch, End, Failure, Position, Stamp, Topic};
use crate::{Code, Connect, GROUP, TOPIC, TRANSACTIONAL_ID, Trouble, record::Record};

/// How long a broker may take before another attempt looks for another leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// How long other brokers may take to say who leads.
const OTHERS_TIMEOUT: Duration = Duration::from_millis(250);

const START_PERIOD: Duration = Duration::from_secs(1);

const FETCH_BYTES: i32 = 4 << 20;

/// How much one batch may unpack to, and after how much the other batches of a response wait for the next fetch.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;
const UNPACKED_BYTES_MAX: usize = 16 << 20;

/// A larger batch of several records is compressed: the tombstones of a subject have to fit into one.
const UNCOMPRESSED_BYTES_MAX: usize = 64 << 10;

/// The timestamps that ask ListOffsets for the end and the start.
const LATEST: Timestamp = Timestamp(-1);
const EARLIEST: Timestamp = Timestamp(-2);

/// Brokers before Apache Kafka 2.8 give topics no ids.
const NO_ID: Uuid = Uuid([0xff; 16]);

/// The partition as one broker sees it.
#[derive(Clone, Debug)]
struct Route {
    topic_id: Uuid,
    leader: BrokerId,
    epoch: LeaderEpoch,
    replicas: Vec<BrokerId>,
}

pub(crate) struct Kafka {
    connect: Arc<Connect>,
    cluster: Option<Cluster>,
    route: Option<Route>,
    /// Where the log began at the first fetch. Compaction does not move that.
    start: Offset,
    /// When to ask for it again.
    start_is_due: Instant,
}

impl From<ClusterError> for Failure {
    fn from(error: ClusterError) -> Self {
        match error {
            ClusterError::Topic { code, .. }
            | ClusterError::Coordinator { code, .. }
            | ClusterError::TransactionCoordinator { code, .. }
                if !code.is_retriable() =>
            {
                of_code(code, "")
            }
            ClusterError::TransactionCoordinator { code: ErrorCode::COORDINATOR_NOT_AVAILABLE, .. }
            | ClusterError::Coordinator { code: ErrorCode::COORDINATOR_NOT_AVAILABLE, .. } => Self::Again(format!(
                "{error}. With fewer than three brokers, check transaction.state.log.replication.factor and \
                 offsets.topic.replication.factor"
            )),
            error => Self::Again(error.to_string()),
        }
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        Self::Again(error.to_string())
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Cluster(error) => error.into(),
            AdminError::Refused(refusal) => of_code(refusal.code, &refusal.message),
        }
    }
}

fn of_code(code: ErrorCode, message: &str) -> Failure {
    let said = format!("{} ({code})", if message.is_empty() { code.message() } else { message.trim_end_matches('.') });
    let needs = |acls: String| Failure::Final(crate::ApiError::store_denied(&acls));
    match code {
        ErrorCode::TOPIC_AUTHORIZATION_FAILED | ErrorCode::CLUSTER_AUTHORIZATION_FAILED => {
            needs(format!("READ on the topic {TOPIC}, and for changes also WRITE, CREATE and DESCRIBE_CONFIGS"))
        }
        ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED => {
            needs(format!("WRITE on the transactional ID {TRANSACTIONAL_ID}"))
        }
        ErrorCode::GROUP_AUTHORIZATION_FAILED => needs(format!("DESCRIBE on the group {GROUP}")),
        ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE => {
            Failure::Final(Code::SCHEMA_TOO_LARGE.because(format!("The change exceeds max.message.bytes of {TOPIC}.")))
        }
        ErrorCode::INVALID_PRODUCER_EPOCH | ErrorCode::PRODUCER_FENCED => {
            Failure::Again("another node is writing concurrently".to_owned())
        }
        ErrorCode::INVALID_RECORD | ErrorCode::INVALID_TIMESTAMP | ErrorCode::POLICY_VIOLATION => {
            Failure::Final(Code::STORE.because(format!("The cluster rejected a write to {TOPIC}: {said}.")))
        }
        _ => Failure::Again(said),
    }
}

fn check(code: ErrorCode, message: &str) -> Result<(), Failure> {
    if code.is_none() { Ok(()) } else { Err(of_code(code, message)) }
}

fn unmentioned() -> Failure {
    Failure::Again("the topic is missing from the broker's response".to_owned())
}

/// What a broker knows of the topic, and the brokers that are up.
async fn view(cluster: &Cluster, node: Node<'_>) -> Result<(Option<Route>, Vec<BrokerId>), Failure> {
    let topics = Some(vec![MetadataRequestTopic { name: Some(TOPIC.into()), ..Default::default() }]);
    let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
    let answer = cluster.call(node, &request).await?;
    let response = answer.read::<MetadataRequest<'_>>()?;
    let brokers = response.brokers.iter().map(|broker| broker.node_id).collect();
    let topic = response.topics.first().ok_or_else(unmentioned)?;
    if topic.error_code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
        return Ok((None, brokers));
    }
    check(topic.error_code, "")?;
    let partition = topic.partitions.iter().find(|one| one.partition_index == 0).ok_or_else(unmentioned)?;
    let topic_id = if topic.topic_id.is_zero() { NO_ID } else { topic.topic_id };
    let (leader, epoch, replicas) = (partition.leader_id, partition.leader_epoch, partition.isr_nodes.clone());
    Ok((Some(Route { topic_id, leader, epoch, replicas }), brokers))
}

/// Why the configs of the topic would lose schemas.
pub(crate) fn policy_trouble(policy: &str) -> Option<Trouble> {
    (policy.trim() != "compact").then(|| Trouble {
        why: format!("The topic {TOPIC} has cleanup.policy={policy}, which deletes old schemas"),
        helps: format!("Run `milena topic alter {TOPIC} --set cleanup.policy=compact`"),
    })
}

impl Kafka {
    pub(crate) fn new(connect: Arc<Connect>) -> Self {
        Self { connect, cluster: None, route: None, start: Offset::ZERO, start_is_due: Instant::now() }
    }

    async fn cluster(&mut self) -> Result<Cluster, Failure> {
        if let Some(cluster) = &self.cluster {
            return Ok(cluster.clone());
        }
        let mut options = (self.connect)().map_err(Failure::Again)?;
        options.retry_for = options.retry_for.min(REQUEST_TIMEOUT);
        options.connect.connect_timeout = options.connect.connect_timeout.min(REQUEST_TIMEOUT);
        options.connect.request_timeout = options.connect.request_timeout.min(REQUEST_TIMEOUT);
        Ok(self.cluster.insert(Cluster::connect(options).await?).clone())
    }

    /// After a failure, the leader is looked for again. So are the login and the certificates, if nobody can be
    /// reached.
    async fn noting<T>(&mut self, step: impl AsyncFnOnce(&mut Self) -> Result<T, Failure>) -> Result<T, Failure> {
        let result = step(self).await;
        if result.is_err() {
            self.route = None;
            let is_current = |cluster: &Cluster| {
                let (old, new) = (&cluster.options().connect, (self.connect)().map(|options| options.connect));
                let tls = |options: &client::connection::ConnectOptions| {
                    options.tls.as_ref().map(|connector| Arc::as_ptr(&connector.config))
                };
                new.is_ok_and(|new| new.login == old.login && tls(&new) == tls(old))
            };
            self.cluster = self.cluster.take().filter(is_current);
        }
        result
    }

    /// Finds the leader. One that was paused may not know that it has been replaced, but its successor does.
    async fn locate(&mut self, is_thorough: bool) -> Result<Option<Route>, Failure> {
        let cluster = self.cluster().await?;
        let (mut route, brokers) = view(&cluster, Node::Any).await?;
        let others = match &route {
            _ if !is_thorough || brokers.len() == 1 => Vec::new(),
            Some(route) => route.replicas.clone(),
            None => brokers,
        };
        let ask = |id| {
            let cluster = cluster.clone();
            spawn_local(async move { view(&cluster, Node::Broker(id)).await.ok()?.0 })
        };
        let deadline = Instant::now() + OTHERS_TIMEOUT;
        for asked in others.into_iter().map(ask).collect::<Vec<_>>() {
            let Ok(Ok(Some(other))) = timeout_at(deadline, asked).await else { continue };
            if route.as_ref().is_none_or(|own| other.topic_id == own.topic_id && other.epoch > own.epoch) {
                route = Some(other);
            }
        }
        if route.as_ref().is_some_and(|route| route.leader < BrokerId(0)) {
            return Err(Failure::Again("it has no leader".to_owned()));
        }
        self.route.clone_from(&route);
        Ok(route)
    }

    async fn route(&mut self) -> Result<(Cluster, Route), Failure> {
        let route = match self.route.clone() {
            None => self.locate(true).await?.ok_or_else(|| Failure::Again("the topic does not exist".to_owned()))?,
            Some(route) => route,
        };
        Ok((self.cluster().await?, route))
    }

    async fn offset(&mut self, timestamp: Timestamp) -> Result<Offset, Failure> {
        let (cluster, route) = self.route().await?;
        let partitions = vec![ListOffsetsPartition {
            partition_index: 0,
            current_leader_epoch: route.epoch,
            timestamp,
            ..Default::default()
        }];
        let topics = vec![ListOffsetsTopic { name: TOPIC.into(), partitions }];
        let request = ListOffsetsRequest { replica_id: BrokerId(-1), topics, ..Default::default() };
        let answer = cluster.call(Node::Broker(route.leader), &request).await?;
        let response = answer.read::<ListOffsetsRequest<'_>>()?;
        let listed = response.topics.first().and_then(|topic| topic.partitions.first()).ok_or_else(unmentioned)?;
        check(listed.error_code, "").map(|()| listed.offset)
    }

    async fn fetch_once(&mut self, from: Position) -> Result<(Vec<Batch>, Offset), Failure> {
        let (cluster, route) = self.route().await?;
        if route.topic_id != from.topic_id || route.epoch < from.epoch {
            return Err(Failure::Again("the brokers do not agree on its leader".to_owned()));
        }
        let is_first = from.offset == Offset::ZERO;
        if is_first {
            self.start = self.offset(EARLIEST).await?;
        }
        let offset = if is_first { self.start } else { from.offset };
        let connection = cluster.connection(Node::Broker(route.leader)).await?;
        let partition = FetchPartition {
            fetch_offset: offset,
            current_leader_epoch: route.epoch,
            last_fetched_epoch: if connection.version::<FetchRequest<'_>>()? >= 12 {
                from.epoch
            } else {
                LeaderEpoch::NONE
            },
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        };
        let topics = vec![FetchTopic { topic: TOPIC.into(), topic_id: route.topic_id, partitions: vec![partition] }];
        let request = FetchRequest { max_bytes: FETCH_BYTES, session_epoch: -1, topics, ..Default::default() };
        let answer = connection.call(&request).await?;
        let response = answer.read::<FetchRequest<'_>>()?;
        check(response.error_code, "")?;
        let data = response.responses.first().and_then(|topic| topic.partitions.first()).ok_or_else(unmentioned)?;
        let is_cut = data.error_code == ErrorCode::OFFSET_OUT_OF_RANGE || data.log_start_offset > self.start;
        if !is_first && (is_cut || data.diverging_epoch.epoch >= 0) {
            return Err(Failure::Shrunk);
        }
        check(data.error_code, "")?;
        let bytes = data.records.as_ref().map_or(&[][..], |records| records.as_bytes());
        let batches = batches(bytes, offset).map_err(|why| Failure::Again(format!("a batch is corrupt: {why}")))?;
        // All records of a topic may have been deleted.
        let end = if is_first && offset >= data.high_watermark { Offset::ZERO } else { data.high_watermark };
        Ok((batches, end))
    }

    async fn create(&mut self, admin: &Admin) -> Result<(), Failure> {
        let brokers = admin.describe_cluster().await?.nodes;
        let configs =
            [("cleanup.policy", "compact"), ("flush.messages", "1"), ("unclean.leader.election.enable", "false")];
        let topic = NewTopic {
            name: TOPIC.to_owned(),
            partitions: Some(1),
            // A broker that is down counts, or the topic would have fewer replicas for good.
            replication_factor: Some(brokers.len().clamp(1, 3) as i16),
            configs: configs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            ..NewTopic::default()
        };
        match admin.create_topic(&topic, false).await {
            Err(AdminError::Refused(refusal)) if refusal.code == ErrorCode::TOPIC_ALREADY_EXISTS => Ok(()),
            created => Ok(created.map(drop)?),
        }
    }
}

/// The first batches of a response, without the records before `from`.
fn batches(mut bytes: &[u8], from: Offset) -> Result<Vec<Batch>, Box<dyn std::error::Error>> {
    let (mut all, mut unpacked) = (Vec::new(), 0);
    while unpacked < UNPACKED_BYTES_MAX || all.is_empty() {
        let (stored, rest) = match next_stored(bytes) {
            Ok(None) | Err(BatchError::Short { .. }) => return Ok(all),
            Ok(Some(found)) => found,
            Err(error) => return Err(error.into()),
        };
        if !stored.crc_is_valid() {
            return Err(format!("checksum mismatch at offset {}", stored.header().base_offset).into());
        }
        let current = stored.to_current(DECOMPRESSED_BYTES_MAX)?;
        let batch = RecordBatch::new(&current).ok_or("it has no header")?;
        let (body, mut records) = (batch.decompress(DECOMPRESSED_BYTES_MAX)?, Vec::new());
        for record in batch.records(&body).filter(|_| !batch.attributes.is_control()) {
            let record = record?;
            let key = record.key.filter(|_| record.offset >= from);
            records.extend(key.map(|key| Record { key: key.to_vec(), value: record.value.map(<[u8]>::to_vec) }));
        }
        let (producer_id, epoch) = (batch.producer_id.0, batch.producer_epoch.0);
        let stamp = Stamp { producer_id, epoch, sequence: batch.base_sequence };
        let (next, leader_epoch) = (batch.next_offset(), batch.partition_leader_epoch);
        let resets_producers = batch.resets_producers();
        all.extend((next > from).then_some(Batch { stamp, records, next, leader_epoch, resets_producers }));
        (bytes, unpacked) = (rest, unpacked + body.len());
    }
    Ok(all)
}

impl Topic for Kafka {
    async fn end(&mut self, read: Position, is_thorough: bool) -> Result<Option<End>, Failure> {
        self.noting(async |this| {
            let Some(Route { topic_id, epoch, .. }) = this.locate(is_thorough).await? else { return Ok(None) };
            let mut offset = this.offset(LATEST).await?;
            if read.offset == Offset::ZERO {
                this.start = this.offset(EARLIEST).await?;
                offset = if this.start >= offset { Offset::ZERO } else { offset };
            }
            // A fetch would show it too, but nothing is fetched until the next change.
            if read.offset > Offset::ZERO && read.topic_id == topic_id && this.start_is_due <= Instant::now() {
                if this.offset(EARLIEST).await? > this.start {
                    return Err(Failure::Shrunk);
                }
                this.start_is_due = Instant::now() + START_PERIOD;
            }
            Ok(Some(End { topic_id, offset, leader_epoch: epoch, is_trimmed: this.start > Offset::ZERO }))
        })
        .await
    }

    async fn is_mirrored(&mut self) -> Result<bool, Failure> {
        self.noting(async |this| {
            match Admin::new(this.cluster().await?).describe_topic_configs(&[TOPIC], ["milena.mirror"]).await {
                Err(AdminError::Refused(_)) => Ok(false),
                configs => Ok(configs?.get(TOPIC).is_some_and(|[mirror]| !mirror.is_empty())),
            }
        })
        .await
    }

    async fn fetch(&mut self, from: Position) -> Result<(Vec<Batch>, Offset), Failure> {
        self.noting(async |this| this.fetch_once(from).await).await
    }

    async fn prepare(&mut self) -> Result<usize, Failure> {
        self.noting(async |this| {
            let admin = Admin::new(this.cluster().await?);
            match admin.describe_group(GROUP).await {
                Ok(group) if !group.members.is_empty() => {
                    return Err(Failure::Final(Code::NOT_PERMITTED.because(format!(
                        "Another registry is running: the group {GROUP} has members. Send changes to that registry, \
                         or stop it and wait a few seconds."
                    ))));
                }
                Err(AdminError::Refused(refusal)) if refusal.code == ErrorCode::GROUP_ID_NOT_FOUND => {}
                group => _ = group?,
            }
            if this.locate(false).await?.is_none() {
                this.create(&admin).await?;
            }
            let configs = admin.describe_topic_configs(&[TOPIC], ["cleanup.policy", "max.message.bytes"]).await?;
            let [policy, bytes_max] = configs.get(TOPIC).ok_or_else(|| Failure::Again("it is being created".into()))?;
            match policy_trouble(policy) {
                Some(Trouble { why, helps }) => Err(Failure::Final(Code::STORE.because(format!("{why}. {helps}.")))),
                None => bytes_max.parse().map_err(|_| unmentioned()),
            }
        })
        .await
    }

    async fn init(&mut self) -> Result<Stamp, Failure> {
        self.noting(async |this| {
            let (cluster, node) = (this.cluster().await?, Node::TransactionCoordinator(TRANSACTIONAL_ID));
            let transactional_id = Some(TRANSACTIONAL_ID.into());
            // No transaction ever begins, so the timeout only has to be one that any broker allows.
            let request = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 1, ..Default::default() };
            let asked = async {
                let connection = cluster.connection(node).await?;
                let version = connection.version_up_to::<InitProducerIdRequest<'_>>(5)?;
                let answer = connection.call_at(&request, version, REQUEST_TIMEOUT).await?;
                let response = answer.read::<InitProducerIdRequest<'_>>()?;
                check(response.error_code, "")?;
                Ok(Stamp { producer_id: response.producer_id.0, epoch: response.producer_epoch.0, sequence: 0 })
            };
            asked.await.inspect_err(|_| cluster.forget(node))
        })
        .await
    }

    async fn append(&mut self, stamp: Stamp, records: &[Record]) -> Result<Offset, Failure> {
        let is_large = records.len() > 1 && records.iter().map(Record::size).sum::<usize>() > UNCOMPRESSED_BYTES_MAX;
        let compression = Compression::of(if is_large { CompressionType::Gzip } else { CompressionType::None });
        let (id, epoch, now) = (ProducerId(stamp.producer_id), ProducerEpoch(stamp.epoch), client::instant::now());
        let mut batch = BatchBuilder::new(compression).producer(id, epoch, stamp.sequence);
        records.iter().for_each(|record| batch.append(now, Some(&record.key), record.value.as_deref(), &[]));
        self.noting(async |this| {
            let (cluster, route) = this.route().await?;
            let partition_data =
                vec![PartitionProduceData { index: 0, records: Some(Records::Bytes(batch.build().into())) }];
            let topic_data = vec![TopicProduceData { name: TOPIC.into(), topic_id: route.topic_id, partition_data }];
            let timeout_ms = (REQUEST_TIMEOUT * 3 / 4).as_millis() as i32;
            let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms, topic_data };
            let answer = cluster.call(Node::Broker(route.leader), &request).await?;
            let response = answer.read::<ProduceRequest<'_>>()?;
            let topic = response.responses.first();
            let written = topic.and_then(|topic| topic.partition_responses.first()).ok_or_else(unmentioned)?;
            check(written.error_code, &written.error_message.as_ref().map(owned).unwrap_or_default())?;
            Ok(written.base_offset)
        })
        .await
    }
}
