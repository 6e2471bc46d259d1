//! AlterPartitionReassignments: changes which brokers hold a partition.
//!
//! ```text
//! replicas 1 2, wanted 3 2 ──▶ replicas 3 2 1, adding 3, removing 1 ──▶ 3 is in sync ──▶ replicas 3 2
//! ```
//!
//! The change that brings the last new replica into the ISR ends the reassignment: see `partition_change.rs`. A request
//! that only changes the order of the replicas takes effect at once.
//!
//! If a second request leaves the list of new or removed replicas empty, Apache Kafka keeps the old list. It then
//! removes a replica that the request wanted to keep, or never ends. Here the last request counts. If it gives up a
//! replica that an earlier one was adding, that replica stays in the list of new ones until the end, so that cancelling
//! restores the brokers from before all requests:
//!
//! ```text
//! replicas 1 2, wanted 3 4, then 3 ──▶ replicas 3 1 2 4, adding 3 4, removing 1 2 4 ──▶ cancelled ──▶ replicas 1 2
//! ```
//!
//! Source: KIP-455, KIP-860; Kafka `ReplicationControlManager.alterPartitionReassignments`,
//! `PartitionReassignmentRevert`.

use protocol::{
    ErrorCode,
    messages::{
        alter_partition_reassignments::{
            AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
            ReassignablePartitionResponse, ReassignableTopicResponse,
        },
        list_partition_reassignments::{
            ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, OngoingPartitionReassignment,
            OngoingTopicReassignment,
        },
    },
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, LeaderEpoch, Monotonic},
};

use super::{
    Controller, Outcome, Sessions,
    create_partitions::AssignmentError,
    elections::ELECTIONS_MAX,
    leader_and_isr::ElectionConfigs,
    partition_change::{NO_LEADER, PartitionChange},
    unclean_recovery::{PartitionKey, is_isr_in_doubt},
};
use crate::{
    Image, MetadataRecord,
    config::topic_rules::{REPLICATION_FACTOR, TopicRules, Violation},
    gate::MilenaVersion,
    image::{Condition, LeaderRecoveryState, PartitionImage, TopicImage},
    racks::{ReplicaRacks, rack_of},
    topic_name,
};

/// Why a partition was not reassigned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReassignmentError {
    /// There is no such topic.
    #[error("Unable to find a topic named {name}.")]
    UnknownTopic {
        /// The name.
        name: String,
    },
    /// The topic has no such partition.
    #[error("Unable to find partition {name}:{partition}.")]
    UnknownPartition {
        /// The topic.
        name: String,
        /// The partition.
        partition: i32,
    },
    /// The request names the partition twice.
    #[error("Each partition must appear at most once.")]
    Duplicate,
    /// The request cancels a reassignment, but there is none.
    #[error("No partition reassignment is in progress.")]
    NotInProgress,
    /// Only new replicas are in sync, so the old ones may lack records.
    #[error(
        "Unable to revert partition assignment for {name}:{partition} because it would require an unclean leader \
         election."
    )]
    UncleanRevert {
        /// The topic.
        name: String,
        /// The partition.
        partition: i32,
    },
    /// Without the new replicas, fewer than `min.insync.replicas` would have the acknowledged records.
    #[error(
        "Without the new replicas, fewer than min.insync.replicas brokers would have the records of \
         {name}-{partition}. Wait until the original replicas are in sync, or temporarily set the topic's \
         min.insync.replicas to 1 while all of its partitions have leaders."
    )]
    TooFewCopies {
        /// The topic.
        name: String,
        /// The partition.
        partition: i32,
    },
    /// Fewer racks than `milena.min.insync.racks` would have the acknowledged records.
    #[error(
        "Fewer than milena.min.insync.racks racks would have the records of {name}-{partition}. Keep in-sync \
         replicas in enough racks, or lower that config first."
    )]
    TooFewRacks {
        /// The topic.
        name: String,
        /// The partition.
        partition: i32,
    },
    /// It would complete at once, and take the partition offline.
    #[error("None of the new in-sync replicas of {name}-{partition} can lead at the moment. Try again shortly.")]
    NoLeader {
        /// The topic.
        name: String,
        /// The partition.
        partition: i32,
    },
    /// The partition cannot have these brokers.
    #[error("{0}")]
    Assignment(AssignmentError),
    /// It would break a rule for topics.
    #[error("{0}")]
    Rule(Violation),
    /// The number of replicas would change.
    #[error("The replication factor is changed from {from} to {to}")]
    Factor {
        /// How many there are.
        from: usize,
        /// How many there would be.
        to: usize,
    },
}

impl ReassignmentError {
    /// Kafka's code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownTopic { .. } | Self::UnknownPartition { .. } => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            Self::Rule(_) => ErrorCode::POLICY_VIOLATION,
            Self::Duplicate => ErrorCode::INVALID_REQUEST,
            Self::NotInProgress => ErrorCode::NO_REASSIGNMENT_IN_PROGRESS,
            Self::Factor { .. } => ErrorCode::INVALID_REPLICATION_FACTOR,
            Self::Assignment(_)
            | Self::NoLeader { .. }
            | Self::UncleanRevert { .. }
            | Self::TooFewCopies { .. }
            | Self::TooFewRacks { .. } => ErrorCode::INVALID_REPLICA_ASSIGNMENT,
        }
    }
}

impl Controller {
    /// Decides on AlterPartitionReassignments.
    pub fn alter_partition_reassignments(
        &self,
        request: &AlterPartitionReassignmentsRequest<'_>,
    ) -> Outcome<AlterPartitionReassignmentsResponse<'static>> {
        let (allow_factor_change, rules) = (request.allow_replication_factor_change, self.topic_rules());
        let (mut records, mut seen) = (Vec::new(), SortedSet::new());
        let topics = request.topics.iter().map(|topic| {
            let name = topic.name.to_text();
            let partitions = topic.partitions.iter().map(|partition| {
                let is_first = seen.insert((&topic.name, partition.partition_index));
                let reassigned = match is_first {
                    true => self.reassign(&name, partition, allow_factor_change, &rules),
                    false => Err(ReassignmentError::Duplicate),
                };
                let error = reassigned.map(|record| records.extend(record)).err();
                ReassignablePartitionResponse {
                    partition_index: partition.partition_index,
                    error_code: error.as_ref().map_or(ErrorCode::NONE, ReassignmentError::code),
                    error_message: error.map(|error| error.to_string().into()),
                }
            });
            ReassignableTopicResponse { name: topic.name.clone().into_owned(), partitions: partitions.collect() }
        });
        let response = AlterPartitionReassignmentsResponse {
            allow_replication_factor_change: allow_factor_change,
            error_message: None,
            responses: topics.collect(),
            ..AlterPartitionReassignmentsResponse::default()
        };
        Outcome::atomic(records, response)
    }

    fn reassign(
        &self,
        name: &str,
        wanted: &ReassignablePartition,
        allow_factor_change: bool,
        rules: &TopicRules,
    ) -> Result<Option<MetadataRecord>, ReassignmentError> {
        let shown = || topic_name::shown(name).into_owned();
        let topic = self.image().topics.by_name(name);
        let topic = topic.ok_or_else(|| ReassignmentError::UnknownTopic { name: shown() })?;
        let index = wanted.partition_index;
        let unknown = || ReassignmentError::UnknownPartition { name: shown(), partition: index };
        let partition = topic.partitions.get(&index).ok_or_else(unknown)?;
        let change = match &wanted.replicas {
            None => self.revert(topic, index, partition)?,
            Some(replicas) => {
                self.check_brokers(replicas).map_err(ReassignmentError::Assignment)?;
                let (from, to) = (replicas_in_the_end(partition), replicas.len());
                if !allow_factor_change && from != to {
                    return Err(ReassignmentError::Factor { from, to });
                }
                if from != to && !is_cancellation(partition, replicas) {
                    rules.check_count(name, REPLICATION_FACTOR, to).map_err(ReassignmentError::Rule)?;
                }
                let configs = self.election_configs(topic);
                let target = ReplicaRacks::new(replicas, &[], |id| rack_of(self.image(), id));
                if ReplicaRacks::of(self.image(), partition).is_weakened_by(&target, configs.min_racks) {
                    return Err(ReassignmentError::TooFewRacks { name: topic.name.to_string(), partition: index });
                }
                // Unlike a cancellation, it waits for one replica in sync anyway.
                if is_cancellation(partition, replicas) && configs.min_isr.max(configs.min_racks) > 1 {
                    self.check_copies(topic, index, partition)?;
                }
                self.begin(topic, partition, replicas)
            }
        };
        let record = change.record(topic.id, index);
        let loses_leader = partition.leader.is_some() && record.as_ref().is_some_and(|it| it.leader == NO_LEADER);
        if loses_leader && wanted.replicas.is_some() {
            return Err(ReassignmentError::NoLeader { name: topic.name.to_string(), partition: index });
        }
        Ok(record.map(MetadataRecord::from))
    }

    /// Completes the reassignments that only an earlier minimum of replicas or racks has held back.
    pub(super) fn complete_reassignments(&self) -> Outcome<()> {
        self.complete_trusting(|_| false)
    }

    /// Completes the reassignments that wait for an unclean leader which will not report its recovery: Apache Kafka and
    /// earlier releases only do that with an ISR change. Instead, such a leader has to stay alive and keep up with the
    /// metadata for long enough that it would have reported a failed log directory.
    ///
    /// `first_seen` records when a call first found each of these leaders.
    pub(super) fn complete_unreported_reassignments(
        &self,
        sessions: &Sessions,
        first_seen: &mut SortedMap<(PartitionKey, LeaderEpoch), Monotonic>,
        now: Monotonic,
    ) -> Outcome<()> {
        let (earlier, mut trusted) = (std::mem::take(first_seen), SortedSet::new());
        for (topic, index, partition) in self.image().topics.partitions_in(Condition::Reassigning) {
            if partition.leader_recovery_state == LeaderRecoveryState::Recovering
                && let Some(leader) = partition.leader.and_then(|id| self.image().cluster.broker(id))
                && MilenaVersion::of(&leader.features) < MilenaVersion::LATEST
                && !self.doubted.contains_key(&leader.id)
            {
                let term = ((topic.id, index), partition.leader_epoch);
                let since = earlier.get(&term).copied().unwrap_or(now);
                first_seen.insert(term, since);
                if sessions.last_heard(leader.id) >= since.plus_ms(sessions.recent_ms()) {
                    trusted.insert((topic.id, index));
                }
            }
        }
        self.complete_trusting(|key| trusted.contains(&key))
    }

    fn complete_trusting(&self, trusts_leader: impl Fn(PartitionKey) -> bool) -> Outcome<()> {
        let reassigning = self.with_configs(self.image().topics.partitions_in(Condition::Reassigning));
        let records = reassigning.filter_map(|(topic, index, partition, configs)| {
            let change = PartitionChange::new(self.image(), partition, ElectionConfigs { unclean: false, ..configs });
            let change = PartitionChange { trusts_leader: trusts_leader((topic.id, index)), ..change };
            let record = change.record(topic.id, index)?;
            let completes = record.adding_replicas.is_some() || record.removing_replicas.is_some();
            (completes && record.leader != NO_LEADER).then_some(record)
        });
        Outcome { atomic: false, ..Outcome::atomic(records.take(ELECTIONS_MAX).map(Into::into).collect(), ()) }
    }

    /// Adds the new replicas of a partition to the present ones.
    fn begin<'a>(
        &'a self,
        topic: &TopicImage,
        partition: &'a PartitionImage,
        wanted: &[BrokerId],
    ) -> PartitionChange<'a> {
        let (current, already_adding) = (&partition.replicas, &partition.adding_replicas);
        let mut removing: Vec<_> = current.iter().copied().filter(|broker| !wanted.contains(broker)).collect();
        removing.sort_unstable();
        let replicas: Vec<_> = wanted.iter().chain(&removing).copied().collect();
        let is_new = |broker: &BrokerId| !current.contains(broker) || already_adding.contains(broker);
        let mut adding: Vec<_> = replicas.iter().copied().filter(is_new).collect();
        adding.sort_unstable();
        let mut configs = self.election_configs(topic);
        configs.unclean = false;
        let unchanged = PartitionChange::new(self.image(), partition, configs);
        PartitionChange { replicas, removing, adding, trusts_leader: true, ..unchanged }
    }

    /// Removes the replicas that a reassignment has added, and keeps those that it would have removed.
    fn revert<'a>(
        &'a self,
        topic: &TopicImage,
        index: i32,
        partition: &'a PartitionImage,
    ) -> Result<PartitionChange<'a>, ReassignmentError> {
        if !partition.is_reassigning() {
            return Err(ReassignmentError::NotInProgress);
        }
        let configs = self.election_configs(topic);
        let (replicas, mut isr) = (without_new(partition, &partition.replicas), without_new(partition, &partition.isr));
        let unclean = || ReassignmentError::UncleanRevert { name: topic.name.to_string(), partition: index };
        // One of the new replicas may have the longest log.
        if is_isr_in_doubt(partition) && !partition.adding_replicas.is_empty() && !configs.unclean {
            return Err(unclean());
        }
        if isr.is_empty() {
            isr.push(*replicas.first().filter(|_| configs.unclean).ok_or_else(unclean)?);
        }
        self.check_copies(topic, index, partition)?;
        let (removing, adding) = (Vec::new(), Vec::new());
        Ok(PartitionChange {
            isr,
            replicas,
            removing,
            adding,
            ..PartitionChange::new(self.image(), partition, configs)
        })
    }

    /// Checks that enough replicas have all records without those that a reassignment has added.
    fn check_copies(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionImage,
    ) -> Result<(), ReassignmentError> {
        let configs = self.election_configs(topic);
        let whole = [&partition.isr[..], &partition.eligible_leader_replicas].concat();
        // A crash has taken these out of the ISR, but they have probably lost nothing.
        let crashed = partition.last_known_elr.iter().filter(|id| partition.adding_replicas.contains(id));
        let at_stake: SortedSet<_> = whole.iter().chain(crashed).copied().collect();
        let needed = at_stake.len().min(configs.min_isr).min(without_new(partition, &partition.replicas).len());
        if without_new(partition, &whole).len() < needed && !configs.unclean {
            return Err(ReassignmentError::TooFewCopies { name: topic.name.to_string(), partition: index });
        }
        let (racks, kept) = (ReplicaRacks::of(self.image(), partition), without_new(partition, &whole));
        let min_racks = configs.min_racks.min(racks.spanned(|id| at_stake.contains(&id)));
        if !racks.satisfy(min_racks, |id| kept.contains(&id)) && !configs.unclean {
            return Err(ReassignmentError::TooFewRacks { name: topic.name.to_string(), partition: index });
        }
        Ok(())
    }
}

/// Those of `brokers` that a reassignment has not added.
fn without_new(partition: &PartitionImage, brokers: &[BrokerId]) -> Vec<BrokerId> {
    brokers.iter().copied().filter(|broker| !partition.adding_replicas.contains(broker)).collect()
}

/// Whether these are the brokers from before a reassignment, as in the file for a rollback.
fn is_cancellation(partition: &PartitionImage, wanted: &[BrokerId]) -> bool {
    let before = without_new(partition, &partition.replicas);
    before.len() == wanted.len() && before.iter().all(|broker| wanted.contains(broker))
}

/// How many replicas a partition has after its reassignment, if there is one.
pub(super) fn replicas_in_the_end(partition: &PartitionImage) -> usize {
    partition.replicas.iter().filter(|broker| !partition.removing_replicas.contains(broker)).count()
}

/// Answers ListPartitionReassignments: the partitions that are being reassigned.
#[must_use]
pub fn list(
    image: &Image,
    request: &ListPartitionReassignmentsRequest<'_>,
) -> ListPartitionReassignmentsResponse<'static> {
    let ongoing = |(&partition_index, partition): (&i32, &PartitionImage)| {
        partition.is_reassigning().then(|| OngoingPartitionReassignment {
            partition_index,
            replicas: partition.replicas.clone(),
            adding_replicas: partition.adding_replicas.clone(),
            removing_replicas: partition.removing_replicas.clone(),
        })
    };
    let of_topic = |topic: &TopicImage, partitions: Vec<OngoingPartitionReassignment>| {
        (!partitions.is_empty()).then(|| OngoingTopicReassignment { name: topic.name.to_string().into(), partitions })
    };
    let topics = match &request.topics {
        None => {
            let all: Vec<_> = image.topics.partitions_in(Condition::Reassigning).collect();
            let topics = all.chunk_by(|a, b| a.0.id == b.0.id).filter_map(|same_topic| {
                let partitions = same_topic.iter().filter_map(|(_, index, partition)| ongoing((index, partition)));
                of_topic(same_topic[0].0, partitions.collect())
            });
            topics.collect()
        }
        Some(asked) => {
            let mut answered = SortedSet::new();
            let topics = asked.iter().filter_map(|asked| {
                let topic = image.topics.by_name(&asked.name.to_text())?;
                let is_first = |index: &&i32| answered.insert((topic.id, **index));
                let partitions = asked.partition_indexes.iter().filter(is_first);
                let partitions = partitions.filter_map(|index| topic.partitions.get_key_value(index));
                of_topic(topic, partitions.filter_map(ongoing).collect())
            });
            topics.collect()
        }
    };
    ListPartitionReassignmentsResponse { error_message: None, topics, ..Default::default() }
}
