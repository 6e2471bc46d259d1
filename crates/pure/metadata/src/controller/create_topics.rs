//! CreateTopics: creates all requested topics that are valid.
//!
//! - A request for more than 10,000 partitions in total is refused as a whole (44), as is one that has timed out (7).
//! - A topic that is named twice gets a single answer, 42; so does `__cluster_metadata`.
//! - `validate_only` gives the same answers, including topic ids, but no records.
//! - A topic that breaks a [rule](crate::config::topic_rules) gets 44, and one above the quota of its client 89.
//! - If a config is given twice, the last value counts.
//!
//! Source: Kafka `ReplicationControlManager.createTopics`, `ControllerApis.createTopics`.

use protocol::{
    ErrorCode,
    messages::create_topics::{
        CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreateTopicsRequest,
        CreateTopicsResponse,
    },
    sorted::SortedMap,
    stored::metadata::{ConfigRecord, TopicRecord},
    types::{BrokerId, LeaderEpoch, Str, Uuid},
};

use super::{
    Controller, Mutations, Outcome,
    alter_configs::clear_elr,
    create_partitions::AssignmentError,
    gate::GateError,
    internal_topics,
    mirrors::MirrorError,
    placement::{Placement, PlacementError},
    quotas,
};
use crate::{
    MetadataRecord,
    config::{
        AlterError, Overrides, ResourceType, alter, describe,
        topic_rules::{PARTITIONS, REPLICATION_FACTOR, TopicRules, Violation},
    },
    image::PartitionImage,
    topic_name::{self, InvalidTopicName},
};

/// The most partitions that a request may create.
pub const PARTITIONS_MAX: usize = 10_000;

/// Why a topic was not created.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CreateTopicError {
    /// The request had timed out before it was handled.
    #[error("{}", ErrorCode::REQUEST_TIMED_OUT.message())]
    TimedOut,
    /// The request asks for more than [`PARTITIONS_MAX`] partitions.
    #[error("Excessively large number of partitions per request.")]
    TooManyPartitions,
    /// The request names the topic twice.
    #[error("Duplicate topic name.")]
    Duplicate,
    /// The metadata log is not a topic that clients can create.
    #[error("Creation of internal topic {} is prohibited.", topic_name::CLUSTER_METADATA)]
    ClusterMetadata,
    /// A topic of this name exists.
    #[error("Topic '{name}' already exists.")]
    Exists {
        /// The name.
        name: String,
    },
    /// The name is not valid.
    #[error("{0}")]
    InvalidName(InvalidTopicName),
    /// The name differs from an existing one only in `.` and `_`.
    #[error("Topic '{name}' collides with existing topic: {existing}")]
    Collides {
        /// The name.
        name: String,
        /// The existing topic.
        existing: String,
    },
    /// Configs without a value.
    #[error("Null value not supported for topic configs: {}", .names.join(","))]
    NullConfigs {
        /// Their names.
        names: Vec<String>,
    },
    /// A config is not valid.
    #[error("{0}")]
    Config(AlterError),
    /// The request has both an assignment and a replication factor.
    #[error("A manual partition assignment was specified, but replication factor was not set to -1.")]
    AssignmentAndFactor,
    /// The request has both an assignment and a number of partitions.
    #[error("A manual partition assignment was specified, but numPartitions was not set to -1.")]
    AssignmentAndPartitions,
    /// The assignment is not valid.
    #[error("{0}")]
    Assignment(AssignmentError),
    /// The replication factor is 0 or below -1.
    #[error("Replication factor must be larger than 0, or -1 to use the default value.")]
    ReplicationFactor,
    /// The number of partitions is 0 or below -1.
    #[error("Number of partitions was set to an invalid non-positive value.")]
    Partitions,
    /// It would break a rule for topics.
    #[error("{0}")]
    Rule(Violation),
    /// Its `milena.mirror` is not acceptable.
    #[error("{0}")]
    Mirror(MirrorError),
    /// Some node does not support one of its configs.
    #[error("{0}")]
    Gate(GateError),
    /// The client has used up its quota.
    #[error("{}", quotas::IN_DEBT)]
    InDebt,
    /// There are not enough brokers.
    #[error("Unable to replicate the partition {replication_factor} time(s): {error}")]
    Placement {
        /// The replication factor.
        replication_factor: i16,
        /// Why.
        error: PlacementError,
    },
}

impl CreateTopicError {
    /// Kafka's code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::TimedOut => ErrorCode::REQUEST_TIMED_OUT,
            Self::TooManyPartitions | Self::Rule(_) => ErrorCode::POLICY_VIOLATION,
            Self::InDebt => ErrorCode::THROTTLING_QUOTA_EXCEEDED,
            Self::Duplicate | Self::ClusterMetadata | Self::AssignmentAndFactor | Self::AssignmentAndPartitions => {
                ErrorCode::INVALID_REQUEST
            }
            Self::Exists { .. } => ErrorCode::TOPIC_ALREADY_EXISTS,
            Self::InvalidName(_) | Self::Collides { .. } => ErrorCode::INVALID_TOPIC_EXCEPTION,
            Self::NullConfigs { .. } | Self::Gate(_) => ErrorCode::INVALID_CONFIG,
            Self::Config(error) => ErrorCode(error.code()),
            Self::Mirror(error) => error.code(),
            Self::Assignment(_) => ErrorCode::INVALID_REPLICA_ASSIGNMENT,
            Self::ReplicationFactor | Self::Placement { .. } => ErrorCode::INVALID_REPLICATION_FACTOR,
            Self::Partitions => ErrorCode::INVALID_PARTITIONS,
        }
    }

    fn result(&self, name: Str<'static>) -> CreatableTopicResult<'static> {
        CreatableTopicResult {
            name,
            error_code: self.code(),
            error_message: Some(self.to_string().into()),
            ..CreatableTopicResult::default()
        }
    }
}

/// A topic that can be created.
struct NewTopic {
    records: Vec<MetadataRecord>,
    result: CreatableTopicResult<'static>,
}

impl Controller {
    /// Decides on CreateTopics. `ids` generates the id of each new topic; it must never return zero or the same id
    /// twice.
    pub fn create_topics(
        &self,
        request: &CreateTopicsRequest<'_>,
        ids: &mut dyn FnMut() -> Uuid,
        mutations: &mut Mutations,
    ) -> Outcome<CreateTopicsResponse<'static>> {
        let mut outcome = Outcome::atomic(Vec::new(), CreateTopicsResponse::default());
        if let Some(error) = self.refuses_all(request) {
            let results = request.topics.iter().map(|topic| error.result(topic.name.clone().into_owned()));
            outcome.response.topics = results.collect();
            return outcome;
        }
        let mut times: SortedMap<&Str<'_>, usize> = SortedMap::new();
        for topic in &request.topics {
            *times.entry(&topic.name).or_default() += 1;
        }
        let rules = self.topic_rules();
        let mut describe = Describe { controller: self, without_overrides: None };
        for topic in &request.topics {
            // There is one answer per name, so the first one removes the count.
            let created = match times.remove(&topic.name) {
                None => continue,
                Some(1) => self.create_topic(topic, ids, &rules, &mut describe).and_then(|new| {
                    let partitions = new.result.num_partitions.unsigned_abs() as usize;
                    let is_paid = request.validate_only || mutations.take(&topic.name.to_text(), partitions);
                    is_paid.then_some(new).ok_or(CreateTopicError::InDebt)
                }),
                Some(_) => Err(CreateTopicError::Duplicate),
            };
            match created {
                Err(error) => outcome.response.topics.push(error.result(topic.name.clone().into_owned())),
                Ok(topic) => {
                    outcome.response.topics.push(topic.result);
                    if !request.validate_only {
                        outcome.records.extend(topic.records);
                    }
                }
            }
        }
        outcome
    }

    fn refuses_all(&self, request: &CreateTopicsRequest<'_>) -> Option<CreateTopicError> {
        if request.timeout_ms <= 0 {
            return Some(CreateTopicError::TimedOut);
        }
        let default = self.layers().int("num.partitions");
        let partitions = request.topics.iter().map(|topic| match topic.num_partitions {
            _ if !topic.assignments.is_empty() => topic.assignments.len(),
            -1 => usize::try_from(default).unwrap_or(0),
            count => usize::try_from(count).unwrap_or(0),
        });
        (partitions.sum::<usize>() > PARTITIONS_MAX).then_some(CreateTopicError::TooManyPartitions)
    }

    fn create_topic(
        &self,
        topic: &CreatableTopic<'_>,
        ids: &mut dyn FnMut() -> Uuid,
        rules: &TopicRules,
        describe: &mut Describe<'_>,
    ) -> Result<NewTopic, CreateTopicError> {
        let name = topic.name.to_text().into_owned();
        self.check_name(&name)?;
        let topic = &*internal_topics::completed(self.layers(), topic);
        let configs = given_configs(topic)?;
        alter::check_new_topic(&configs, self.standing()).map_err(CreateTopicError::Config)?;
        self.check_new_mirror_topic(&name, &configs).map_err(CreateTopicError::Mirror)?;
        let resource = crate::image::ConfigResource::topic(&name);
        self.check_gate(&resource, &super::NOTHING, &configs).map_err(CreateTopicError::Gate)?;
        let topic_id = ids();
        let partitions =
            if topic.assignments.is_empty() { self.place(topic, topic_id)? } else { self.assigned(topic)? };
        self.check_tiers(&name, &configs).map_err(CreateTopicError::Config)?;
        rules
            .check_name(&name)
            .and_then(|()| rules.check_count(&name, PARTITIONS, partitions.len()))
            .and_then(|()| rules.check_count(&name, REPLICATION_FACTOR, partitions[0].replicas.len()))
            .and_then(|()| rules.check_configs(&name, self.layers(), None, &configs))
            .map_err(CreateTopicError::Rule)?;
        let result = CreatableTopicResult {
            name: name.clone().into(),
            topic_id,
            num_partitions: partitions.len() as i32,
            replication_factor: partitions[0].replicas.len() as i16,
            configs: Some(describe.configs(&configs)),
            error_message: None,
            ..CreatableTopicResult::default()
        };
        let mut records = Vec::with_capacity(1 + configs.len() + partitions.len());
        records.push(TopicRecord { name: name.clone().into(), topic_id }.into());
        records.extend(configs.iter().map(|(config, value)| {
            MetadataRecord::from(ConfigRecord {
                resource_type: ResourceType::Topic.code(),
                resource_name: name.clone().into(),
                name: config.clone().into(),
                value: Some(value.clone().into()),
            })
        }));
        if self.image().features.has_elr() {
            records.extend(clear_elr(ResourceType::Topic, &name, configs.keys()));
        }
        let level = self.image().metadata_version();
        records.extend((0..).zip(&partitions).map(|(index, p)| p.to_record(topic_id, index, level).into()));
        Ok(NewTopic { records, result })
    }

    fn check_name(&self, name: &str) -> Result<(), CreateTopicError> {
        let owned = || name.to_owned();
        if name == topic_name::CLUSTER_METADATA {
            return Err(CreateTopicError::ClusterMetadata);
        }
        if self.image().topics.id(name).is_some() {
            return Err(CreateTopicError::Exists { name: owned() });
        }
        topic_name::check(name).map_err(CreateTopicError::InvalidName)?;
        match self.image().topics.colliding_with(name) {
            Some(existing) => Err(CreateTopicError::Collides { name: owned(), existing: existing.to_string() }),
            None => Ok(()),
        }
    }

    fn place(&self, topic: &CreatableTopic<'_>, topic_id: Uuid) -> Result<Vec<PartitionImage>, CreateTopicError> {
        let default = i16::try_from(self.layers().int("default.replication.factor")).unwrap_or(i16::MAX);
        let replication_factor = match topic.replication_factor {
            -1 => default,
            // A mirror proposes its source's, because its broker cannot see a default that only controllers have.
            1.. if self.layers().is_set("default.replication.factor")
                && topic.configs.iter().any(|config| config.name == crate::mirror::TOPIC_CONFIG) =>
            {
                default
            }
            factor if factor > 0 => factor,
            _ => return Err(CreateTopicError::ReplicationFactor),
        };
        let count = match topic.num_partitions {
            -1 => self.layers().int("num.partitions"),
            count if count > 0 => count,
            _ => return Err(CreateTopicError::Partitions),
        };
        self.placed(topic_id, 0..count.unsigned_abs() as usize, replication_factor)
            .map_err(|error| CreateTopicError::Placement { replication_factor, error })
    }

    /// Partitions in this range, on brokers chosen by the placement.
    pub(super) fn placed(
        &self,
        topic_id: Uuid,
        partitions: std::ops::Range<usize>,
        replication_factor: i16,
    ) -> Result<Vec<PartitionImage>, PlacementError> {
        let mut placement =
            Placement::new(&self.image().cluster, &self.doubted, topic_id, partitions.start, replication_factor)?;
        let factor = usize::try_from(replication_factor).expect("checked to be positive");
        partitions.map(|_| self.new_partition(&placement.next(factor)).ok_or(PlacementError::AllFenced)).collect()
    }

    fn assigned(&self, topic: &CreatableTopic<'_>) -> Result<Vec<PartitionImage>, CreateTopicError> {
        if topic.replication_factor != -1 {
            return Err(CreateTopicError::AssignmentAndFactor);
        }
        if topic.num_partitions != -1 {
            return Err(CreateTopicError::AssignmentAndPartitions);
        }
        let mut partitions = SortedMap::new();
        let factor = topic.assignments[0].broker_ids.len();
        for CreatableReplicaAssignment { partition_index: index, broker_ids } in &topic.assignments {
            if partitions.contains_key(index) {
                return Err(CreateTopicError::Assignment(AssignmentError::Twice { partition: *index }));
            }
            let partition =
                self.assigned_partition(*index, broker_ids, factor).map_err(CreateTopicError::Assignment)?;
            partitions.insert(*index, partition);
        }
        if !partitions.keys().copied().eq(0..partitions.len() as i32) {
            return Err(CreateTopicError::Assignment(AssignmentError::Gap));
        }
        Ok(partitions.into_values().collect())
    }

    /// A partition on these brokers, led by the first active one; `None` if there is none.
    pub(super) fn new_partition(&self, replicas: &[BrokerId]) -> Option<PartitionImage> {
        let cluster = &self.image().cluster;
        let is_available = |broker: &BrokerId| cluster.is_active(*broker) && !self.doubted.contains_key(broker);
        let isr: Vec<BrokerId> = replicas.iter().copied().filter(is_available).collect();
        Some(PartitionImage {
            leader: Some(*isr.first()?),
            isr,
            directories: replicas.iter().map(|broker| cluster.directory_of_new_replica(*broker)).collect(),
            replicas: replicas.to_vec(),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: 0,
            ..PartitionImage::default()
        })
    }
}

fn given_configs(topic: &CreatableTopic<'_>) -> Result<Overrides, CreateTopicError> {
    let text = |text: &Str<'_>| text.to_text().into_owned();
    let nulls = topic.configs.iter().filter(|config| config.value.is_none());
    let names: Vec<String> = nulls.map(|config| text(&config.name)).collect();
    if !names.is_empty() {
        return Err(CreateTopicError::NullConfigs { names });
    }
    Ok(topic
        .configs
        .iter()
        .map(|config| (text(&config.name), config.value.as_ref().map(text).unwrap_or_default()))
        .collect())
}

/// Lists the configs of new topics. Most topics have none of their own, so the list is the same for all of them.
struct Describe<'a> {
    controller: &'a Controller,
    without_overrides: Option<Vec<CreatableTopicConfigs<'static>>>,
}

impl Describe<'_> {
    fn configs(&mut self, overrides: &Overrides) -> Vec<CreatableTopicConfigs<'static>> {
        if overrides.is_empty() {
            let controller = self.controller;
            return self.without_overrides.get_or_insert_with(|| Self::effective(controller, overrides)).clone();
        }
        Self::effective(self.controller, overrides)
    }

    fn effective(controller: &Controller, overrides: &Overrides) -> Vec<CreatableTopicConfigs<'static>> {
        let entries = describe::describe_new_topic(controller.layers(), overrides).into_iter();
        entries
            .map(|entry| CreatableTopicConfigs {
                name: entry.name.into(),
                value: entry.value.map(Str::from),
                read_only: entry.is_read_only,
                config_source: entry.source.code(),
                is_sensitive: entry.is_sensitive,
            })
            .collect()
    }
}
