//! ElectLeaders, and elections without a request: preferred leaders take their partitions back, and topics with
//! `unclean.leader.election.enable` get a leader that may lack records if there is no other.
//!
//! Source: Kafka `ReplicationControlManager.electLeaders`, `maybeBalancePartitionLeaders`, `maybeElectUncleanLeaders`.

use protocol::{
    ErrorCode,
    messages::elect_leaders::{ElectLeadersRequest, ElectLeadersResponse, PartitionResult, ReplicaElectionResult},
    sorted::SortedSet,
    types::Str,
};

use super::{
    Controller, Outcome,
    partition_change::{Election, PartitionChange},
};
use crate::{
    MetadataRecord,
    image::{Condition, PartitionImage, TopicImage},
    topic_name,
};

/// The most elections that are decided on at once without a request.
pub const ELECTIONS_MAX: usize = 1000;

/// Why a partition got no new leader.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ElectionError {
    /// There is no such topic.
    #[error("No such topic as {name}")]
    UnknownTopic {
        /// The name.
        name: String,
    },
    /// The topic has no such partition.
    #[error("No such partition as {name}-{partition}")]
    UnknownPartition {
        /// The topic.
        name: String,
        /// The partition.
        partition: i32,
    },
    /// The partition already has the leader that the election would give it.
    #[error("Leader election not needed for topic partition.")]
    NotNeeded,
    /// The preferred leader is not in sync or not available.
    #[error("The preferred leader was not available.")]
    PreferredNotAvailable,
    /// No replica is available.
    #[error("Eligible topic partition leaders are not available.")]
    NoneAvailable,
}

impl ElectionError {
    /// Kafka's code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownTopic { .. } | Self::UnknownPartition { .. } => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            Self::NotNeeded => ErrorCode::ELECTION_NOT_NEEDED,
            Self::PreferredNotAvailable => ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE,
            Self::NoneAvailable => ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE,
        }
    }
}

/// The type of election does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Unknown election type {0}")]
pub struct UnknownElectionType(pub i8);

impl Controller {
    /// Decides on ElectLeaders.
    ///
    /// # Errors
    /// The type of election does not exist.
    pub fn elect_leaders(
        &self,
        request: &ElectLeadersRequest<'_>,
    ) -> Result<Outcome<ElectLeadersResponse<'static>>, UnknownElectionType> {
        let election = match request.election_type {
            0 => Election::Preferred,
            1 => Election::Unclean,
            other => return Err(UnknownElectionType(other)),
        };
        let (mut records, mut results) = (Vec::new(), Vec::new());
        let mut result = |topic: Str<'static>, partition_result| {
            results.push(ReplicaElectionResult { topic, partition_result });
        };
        match &request.topic_partitions {
            None => {
                for topic in self.image().topics.iter() {
                    let partitions = topic.partitions.iter().map(|(&index, partition)| {
                        let elected = self.elect_leader(topic, index, partition, election);
                        (index, elected.map(|record| records.push(record)))
                    });
                    let partitions = partitions.filter(|(_, elected)| *elected != Err(ElectionError::NotNeeded));
                    result(topic.name.to_string().into(), partitions.map(partition_result).collect());
                }
            }
            Some(topics) => {
                let mut elected = SortedSet::new();
                for asked in topics {
                    let name = asked.topic.to_text();
                    let partitions = asked.partitions.iter().map(|&index| {
                        let decided = self.find_partition(&name, index).and_then(|(topic, partition)| {
                            if elected.contains(&(topic.id, index)) {
                                return Err(ElectionError::NotNeeded);
                            }
                            records.push(self.elect_leader(topic, index, partition, election)?);
                            elected.insert((topic.id, index));
                            Ok(())
                        });
                        partition_result((index, decided))
                    });
                    let partitions = partitions.collect();
                    result(asked.topic.clone().into_owned(), partitions);
                }
            }
        }
        let response = ElectLeadersResponse { replica_election_results: results, ..ElectLeadersResponse::default() };
        Ok(Outcome { atomic: false, ..Outcome::atomic(records, response) })
    }

    fn find_partition(&self, name: &str, index: i32) -> Result<(&TopicImage, &PartitionImage), ElectionError> {
        let shown = || topic_name::shown(name).into_owned();
        let topic = self.image().topics.by_name(name);
        let topic = topic.ok_or_else(|| ElectionError::UnknownTopic { name: shown() })?;
        let partition = topic.partitions.get(&index);
        let partition = partition.ok_or_else(|| ElectionError::UnknownPartition { name: shown(), partition: index })?;
        Ok((topic, partition))
    }

    fn elect_leader(
        &self,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionImage,
        election: Election,
    ) -> Result<MetadataRecord, ElectionError> {
        let is_needed = match election {
            Election::Preferred => Condition::Imbalanced.holds(partition),
            _ => Condition::Offline.holds(partition),
        };
        if !is_needed {
            return Err(ElectionError::NotNeeded);
        }
        let change = PartitionChange {
            election,
            longest: self.longest_logs((topic.id, index), partition),
            ..PartitionChange::new(self.image(), partition, self.election_configs(topic))
        };
        change.record(topic.id, index).map(MetadataRecord::from).ok_or(match election {
            Election::Preferred => ElectionError::PreferredNotAvailable,
            _ => ElectionError::NoneAvailable,
        })
    }

    /// Decides to give partitions back to their preferred leaders, if these are in sync. At most [`ELECTIONS_MAX`] at
    /// once; the response says whether there may be more.
    pub fn balance_leaders(&self) -> Outcome<bool> {
        self.elect_many(Election::Preferred, self.image().topics.partitions_in(Condition::Imbalanced))
    }

    /// Decides to elect leaders for partitions that have none, if the topic's `unclean.leader.election.enable` allows a
    /// leader that lacks records. At most [`ELECTIONS_MAX`] at once; the response says whether there may be more.
    pub fn elect_unclean_leaders(&self) -> Outcome<bool> {
        let offline = self.with_configs(self.image().topics.partitions_in(Condition::Offline));
        let allowed = offline.filter(|(.., configs)| configs.unclean);
        self.elect_many(Election::Unclean, allowed.map(|(topic, index, partition, _)| (topic, index, partition)))
    }

    fn elect_many<'a>(
        &self,
        election: Election,
        partitions: impl Iterator<Item = (&'a TopicImage, i32, &'a PartitionImage)>,
    ) -> Outcome<bool> {
        let partitions = partitions
            .filter_map(|(topic, index, partition)| self.elect_leader(topic, index, partition, election).ok());
        let records: Vec<_> = partitions.take(ELECTIONS_MAX).collect();
        let may_be_more = records.len() == ELECTIONS_MAX;
        Outcome { atomic: false, ..Outcome::atomic(records, may_be_more) }
    }
}

fn partition_result((partition_id, elected): (i32, Result<(), ElectionError>)) -> PartitionResult<'static> {
    let error = elected.err();
    PartitionResult {
        partition_id,
        error_code: error.as_ref().map_or(ErrorCode::NONE, ElectionError::code),
        error_message: error.map(|error| error.to_string().into()),
    }
}
