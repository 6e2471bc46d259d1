//! CreatePartitions: adds partitions to topics. Partitions cannot be removed.
//!
//! Source: Kafka `ReplicationControlManager.createPartitions`, `ControllerApis.createPartitions`.

use protocol::{
    ErrorCode,
    messages::create_partitions::{
        CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic, CreatePartitionsTopicResult,
    },
    sorted::SortedMap,
    types::{BrokerId, Str},
};

use super::{
    Controller, Mutations, Outcome, create_topics::PARTITIONS_MAX, mirrors::MirrorError, placement::PlacementError,
    quotas,
};
use crate::{
    MetadataRecord,
    config::topic_rules::{PARTITIONS, TopicRules, Violation},
    image::PartitionImage,
    mirror::TopicMirror,
};

/// What is wrong with a manual assignment of brokers to new partitions.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AssignmentError {
    /// A partition has two assignments.
    #[error("Found multiple manual partition assignments for partition {partition}")]
    Twice {
        /// The partition.
        partition: i32,
    },
    /// The partitions are not numbered from 0 without gaps.
    #[error("partitions should be a consecutive 0-based integer sequence")]
    Gap,
    /// The number of assignments differs from the number of new partitions.
    #[error(
        "Attempted to add {additional} additional partition(s), but only {assignments} assignment(s) were \
         specified."
    )]
    Count {
        /// The number of new partitions.
        additional: i32,
        /// The number of assignments.
        assignments: usize,
    },
    /// A partition has no replicas.
    #[error("The manual partition assignment includes an empty replica list.")]
    Empty,
    /// The broker is not registered.
    #[error("The manual partition assignment includes broker {broker}, but no such broker is registered.")]
    UnknownBroker {
        /// Its id.
        broker: BrokerId,
    },
    /// The broker accepts no new partitions.
    #[error("The manual partition assignment includes broker {broker}, but all its log directories are cordoned.")]
    Cordoned {
        /// Its id.
        broker: BrokerId,
    },
    /// A partition has the same broker twice.
    #[error("The manual partition assignment includes the broker {broker} more than once.")]
    BrokerTwice {
        /// Its id.
        broker: BrokerId,
    },
    /// The number of replicas differs from that of the other partitions.
    #[error(
        "The manual partition assignment includes a partition with {replicas} replica(s), but this is not consistent \
         with previous partitions, which have {others} replica(s)."
    )]
    Factor {
        /// How many it has.
        replicas: usize,
        /// How many the others have.
        others: usize,
    },
    /// No broker of the assignment can lead.
    #[error(
        "All brokers specified in the manual partition assignment for partition {partition} are fenced or in \
         controlled shutdown."
    )]
    AllFenced {
        /// The partition.
        partition: i32,
    },
}

/// Why a topic got no more partitions.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CreatePartitionsError {
    /// The request had timed out before it was handled.
    #[error("{}", self.code().message())]
    TimedOut,
    /// The request asks for more than [`PARTITIONS_MAX`] new partitions.
    #[error("Excessively large number of partitions per request.")]
    TooManyPartitions,
    /// The request names the topic twice.
    #[error("Duplicate topic name.")]
    Duplicate,
    /// There is no such topic.
    #[error("This server does not host this topic-partition.")]
    UnknownTopic,
    /// It already has this many.
    #[error("Topic already has {count} partition(s).")]
    Same {
        /// How many.
        count: usize,
    },
    /// It already has more.
    #[error("The topic {name} currently has {current} partition(s); {count} would not be an increase.")]
    Fewer {
        /// The topic.
        name: String,
        /// How many it has.
        current: usize,
        /// How many were requested.
        count: i32,
    },
    /// It has the remote log metadata. With more partitions, brokers would look in the wrong one.
    #[error("Adding partitions to the remote log metadata topic would make existing remote segments unreachable.")]
    RemoteLogMetadata,
    /// The assignment is not valid.
    #[error("{0}")]
    Assignment(AssignmentError),
    /// It would break a rule for topics.
    #[error("{0}")]
    Rule(Violation),
    /// It is a read-only mirror topic.
    #[error("{0}")]
    Mirror(MirrorError),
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

impl CreatePartitionsError {
    /// Kafka's code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::TimedOut => ErrorCode::REQUEST_TIMED_OUT,
            // CreateTopics has a better code for it. Apache Kafka has none here.
            Self::TooManyPartitions => ErrorCode::UNKNOWN_SERVER_ERROR,
            Self::Duplicate => ErrorCode::INVALID_REQUEST,
            Self::UnknownTopic => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            Self::Same { .. } | Self::Fewer { .. } => ErrorCode::INVALID_PARTITIONS,
            Self::RemoteLogMetadata | Self::Rule(_) => ErrorCode::POLICY_VIOLATION,
            Self::Mirror(error) => error.code(),
            Self::InDebt => ErrorCode::THROTTLING_QUOTA_EXCEEDED,
            Self::Assignment(_) => ErrorCode::INVALID_REPLICA_ASSIGNMENT,
            Self::Placement { .. } => ErrorCode::INVALID_REPLICATION_FACTOR,
        }
    }
}

impl Controller {
    /// Decides on CreatePartitions.
    pub fn create_partitions(
        &self,
        request: &CreatePartitionsRequest<'_>,
        mutations: &mut Mutations,
    ) -> Outcome<CreatePartitionsResponse<'static>> {
        self.extend_topics(request, false, mutations)
    }

    /// `is_manager` says that the request comes from the [manager of a mirror](super::mirrors).
    pub(super) fn extend_topics(
        &self,
        request: &CreatePartitionsRequest<'_>,
        is_manager: bool,
        mutations: &mut Mutations,
    ) -> Outcome<CreatePartitionsResponse<'static>> {
        let mut times: SortedMap<&Str<'_>, usize> = SortedMap::new();
        for topic in &request.topics {
            *times.entry(&topic.name).or_default() += 1;
        }
        let mut outcome = Outcome::atomic(Vec::new(), CreatePartitionsResponse::default());
        let (mut budget, rules) = (PARTITIONS_MAX, self.topic_rules());
        for topic in &request.topics {
            let added = match times.remove(&topic.name) {
                None => continue,
                _ if request.timeout_ms <= 0 => Err(CreatePartitionsError::TimedOut),
                Some(1) => self.add_partitions(topic, is_manager, &rules, &mut budget).and_then(|records| {
                    let is_paid = request.validate_only || mutations.take(&topic.name.to_text(), records.len());
                    is_paid.then_some(records).ok_or(CreatePartitionsError::InDebt)
                }),
                Some(_) => Err(CreatePartitionsError::Duplicate),
            };
            let mut result =
                CreatePartitionsTopicResult { name: topic.name.clone().into_owned(), ..Default::default() };
            match added {
                Ok(records) if !request.validate_only => outcome.records.extend(records),
                Ok(_) => {}
                Err(error) => {
                    result.error_code = error.code();
                    result.error_message = Some(error.to_string().into());
                }
            }
            outcome.response.results.push(result);
        }
        outcome
    }

    fn add_partitions(
        &self,
        request: &CreatePartitionsTopic<'_>,
        is_manager: bool,
        rules: &TopicRules,
        budget: &mut usize,
    ) -> Result<Vec<MetadataRecord>, CreatePartitionsError> {
        let name = request.name.to_text();
        let topic = self.image().topics.by_name(&name).ok_or(CreatePartitionsError::UnknownTopic)?;
        if self.holds_remote_log_metadata(&name) {
            return Err(CreatePartitionsError::RemoteLogMetadata);
        }
        if let Some(mirror) = TopicMirror::of_topic(self.image(), &name).filter(|it| it.is_read_only() && !is_manager) {
            return Err(CreatePartitionsError::Mirror(MirrorError::ReadOnly(mirror.name)));
        }
        let current = topic.partitions.len();
        let count = usize::try_from(request.count).unwrap_or(0);
        if count == current {
            return Err(CreatePartitionsError::Same { count });
        }
        if count < current {
            return Err(CreatePartitionsError::Fewer { name: name.into_owned(), current, count: request.count });
        }
        rules.check_count(&name, PARTITIONS, count).map_err(CreatePartitionsError::Rule)?;
        let additional = count - current;
        *budget = budget.checked_sub(additional).ok_or(CreatePartitionsError::TooManyPartitions)?;
        let factor = topic
            .partitions
            .first_key_value()
            .map_or(1, |(_, partition)| super::alter_partition_reassignments::replicas_in_the_end(partition));
        let added = match &request.assignments {
            Some(assignments) if assignments.len() != additional => {
                return Err(CreatePartitionsError::Assignment(AssignmentError::Count {
                    additional: additional as i32,
                    assignments: assignments.len(),
                }));
            }
            Some(assignments) => (current as i32..)
                .zip(assignments)
                .map(|(index, assignment)| self.assigned_partition(index, &assignment.broker_ids, factor))
                .collect::<Result<_, _>>()
                .map_err(CreatePartitionsError::Assignment)?,
            None => {
                let replication_factor = i16::try_from(factor).unwrap_or(i16::MAX);
                self.placed(topic.id, current..count, replication_factor)
                    .map_err(|error| CreatePartitionsError::Placement { replication_factor, error })?
            }
        };
        let level = self.image().metadata_version();
        Ok((current as i32..).zip(added).map(|(index, p)| p.to_record(topic.id, index, level).into()).collect())
    }

    /// A new partition on the given brokers, of which there must be `factor`.
    pub(super) fn assigned_partition(
        &self,
        partition: i32,
        replicas: &[BrokerId],
        factor: usize,
    ) -> Result<PartitionImage, AssignmentError> {
        self.check_brokers(replicas)?;
        if replicas.len() != factor {
            return Err(AssignmentError::Factor { replicas: replicas.len(), others: factor });
        }
        self.new_partition(replicas).ok_or(AssignmentError::AllFenced { partition })
    }

    /// Checks a manual assignment of brokers to a partition.
    pub(super) fn check_brokers(&self, replicas: &[BrokerId]) -> Result<(), AssignmentError> {
        if replicas.is_empty() {
            return Err(AssignmentError::Empty);
        }
        let mut sorted = replicas.to_vec();
        sorted.sort_unstable();
        for (i, &broker) in sorted.iter().enumerate() {
            let registration = self.image().cluster.broker(broker).ok_or(AssignmentError::UnknownBroker { broker })?;
            if !registration.has_uncordoned_dirs() {
                return Err(AssignmentError::Cordoned { broker });
            }
            if i > 0 && sorted[i - 1] == broker {
                return Err(AssignmentError::BrokerTwice { broker });
            }
        }
        Ok(())
    }
}
