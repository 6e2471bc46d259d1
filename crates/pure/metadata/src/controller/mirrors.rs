//! The controller's rules for mirrors and mirror topics.
//!
//! - A topic's `milena.mirror` changes only to the next revision, along the transitions of [`TopicMirror::check_next`].
//!   A stale revision or leader epoch gets INVALID_UPDATE_VERSION. Repeating the current value changes nothing.
//! - A truncation starts a new leader epoch in the same batch, so followers truncate as after any leader change.
//! - So does a stop, and each partition records that epoch. A replica that is elected later can then tell whether it
//!   missed the stop, whatever has become of the topic's `milena.mirror`.
//! - Every mirror topic names an existing mirror, and every registered broker can keep it read-only.
//!
//! # The mirror's manager
//!
//! While a topic is read-only, only the manager changes its partition count and its [`COPIED_CONFIGS`].
//!
//! - A config change is the manager's if it also writes the topic's next revision.
//! - The manager sends its requests **directly to the controller listener, without an Envelope**, as the broker itself
//!   (`Destination::Controller`). Such a CreatePartitions request is a [`MirrorPartitions`]. While a mirror exists,
//!   ClusterAction suffices there for CreateTopics, CreatePartitions, IncrementalAlterConfigs, CreateAcls and
//!   DeleteAcls. Requests to that listener never cause a trial connection.

use protocol::{
    ErrorCode,
    messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsResponse},
    sorted::SortedMap,
    stored::metadata::PartitionChangeRecord,
    types::LeaderEpoch,
};

use super::{Circumstances, Controller, Decide, Outcome, Refuse};
use crate::{
    MetadataRecord,
    image::Configs,
    mirror::{
        COPIED_CONFIGS, MirrorConfig, ParseTopicMirrorError, Phase, TOPIC_CONFIG, TopicMirror, TopicState,
        TransitionError, can_be_mirrored, config_name, keys, split_config_name,
    },
};

/// Why a change that involves a mirror was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MirrorError {
    #[error("{TOPIC_CONFIG}: {0}")]
    Malformed(#[from] ParseTopicMirrorError),
    #[error("{TOPIC_CONFIG}: {0}")]
    Transition(#[from] TransitionError),
    #[error("The mirror '{}' does not exist.", .0.escape_debug())]
    UnknownMirror(String),
    #[error("The mirror '{0}' is stopped, so it creates no topics.")]
    Stopped(String),
    #[error("The brokers' own topics cannot be mirrored.")]
    InternalTopic,
    #[error("The topic is read-only, because the mirror '{0}' copies it. Change it at the source, or stop the mirror.")]
    ReadOnly(String),
    #[error("The mirror '{mirror}' cannot be deleted while the topic '{topic}' belongs to it.")]
    InUse { mirror: String, topic: String },
    #[error("Partition {0} cannot be truncated, because it does not exist.")]
    UnknownPartition(i32),
    #[error("Partition {0} cannot be truncated, because it has no leader.")]
    NoLeader(i32),
    #[error("The truncation of partition {partition} is stale: the next leader epoch is {next}.")]
    StaleEpoch { partition: i32, next: LeaderEpoch },
}

impl MirrorError {
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Transition(TransitionError::Stale { .. }) | Self::StaleEpoch { .. } => {
                ErrorCode::INVALID_UPDATE_VERSION
            }
            Self::Malformed(_)
            | Self::Transition(_)
            | Self::UnknownMirror(_)
            | Self::InternalTopic
            | Self::UnknownPartition(_) => ErrorCode::INVALID_CONFIG,
            Self::Stopped(_) | Self::ReadOnly(_) | Self::InUse { .. } => ErrorCode::POLICY_VIOLATION,
            Self::NoLeader(_) => ErrorCode::LEADER_NOT_AVAILABLE,
        }
    }
}

/// A CreatePartitions request of a mirror's manager, which may extend read-only topics.
#[derive(Debug)]
pub struct MirrorPartitions<'a>(pub CreatePartitionsRequest<'a>);

impl Refuse for MirrorPartitions<'_> {
    type Response = CreatePartitionsResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, message: &str) -> Self::Response {
        self.0.refuse(error_code, message)
    }
}

impl Decide for MirrorPartitions<'_> {
    fn decide(&self, controller: &Controller, around: Circumstances<'_>) -> Outcome<Self::Response> {
        controller.extend_topics(&self.0, true, around.mutations)
    }
}

/// The mirror of each topic whose membership an earlier part of the same request has changed.
pub(super) type Memberships = SortedMap<String, Option<String>>;

impl Controller {
    /// Checks the `milena.mirror` of a new topic.
    pub(super) fn check_new_mirror_topic(&self, topic: &str, configs: &Configs) -> Result<(), MirrorError> {
        let Some(mirror) = TopicMirror::requested(configs)? else { return Ok(()) };
        mirror.check_created()?;
        self.check_joining(topic, &mirror.name)?;
        match self.mirror_value(&mirror.name, keys::PHASE) {
            Some(phase) if phase.trim() == Phase::Stopped.name() => Err(MirrorError::Stopped(mirror.name)),
            _ => Ok(()),
        }
    }

    /// Checks a change of a topic's configs. Returns the records that start the leader epochs of truncations or a stop.
    pub(super) fn check_mirror_topic(
        &self,
        topic: &str,
        before: &Configs,
        after: &Configs,
    ) -> Result<Vec<MetadataRecord>, MirrorError> {
        let old = TopicMirror::from_configs(before);
        if before.get(TOPIC_CONFIG) == after.get(TOPIC_CONFIG) {
            let is_changed = |name: &&str| before.get(*name) != after.get(*name);
            return match old.filter(|old| old.is_read_only() && COPIED_CONFIGS.iter().any(is_changed)) {
                Some(old) => Err(MirrorError::ReadOnly(old.name)),
                None => Ok(Vec::new()),
            };
        }
        let new = TopicMirror::requested(after)?;
        TopicMirror::check_next(old.as_ref(), new.as_ref())?;
        let Some(new) = new else { return Ok(Vec::new()) };
        if old.as_ref().is_none_or(|old| old.state == TopicState::Stopped) {
            self.check_joining(topic, &new.name)?;
        }
        if new.state == TopicState::Stopping && old.as_ref().is_some_and(TopicMirror::is_copying) {
            return Ok(self.start_stop_epochs(topic));
        }
        let added = old.iter().flat_map(|old| new.truncations_since(old));
        added.map(|(partition, truncation)| self.start_epoch(topic, partition, truncation.leader_epoch)).collect()
    }

    /// Checks the mirrors that a change of the cluster's defaults deletes.
    pub(super) fn check_mirrors(
        &self,
        before: &Configs,
        after: &Configs,
        memberships: &Memberships,
    ) -> Result<(), MirrorError> {
        let image = self.image();
        for mirror in only_in(before, after) {
            let unchanged = image.configs.mirror_topics().filter(|topic| !memberships.contains_key(*topic));
            let stored =
                unchanged.filter(|topic| TopicMirror::of_topic(image, topic).is_some_and(|it| it.name == mirror));
            let changed = memberships.iter().filter(|(_, of)| of.as_deref() == Some(mirror));
            if let Some(topic) = stored.chain(changed.map(|(topic, _)| topic.as_str())).next() {
                return Err(MirrorError::InUse { mirror: mirror.to_owned(), topic: topic.to_owned() });
            }
        }
        Ok(())
    }

    fn check_joining(&self, topic: &str, mirror: &str) -> Result<(), MirrorError> {
        if !can_be_mirrored(topic) {
            return Err(MirrorError::InternalTopic);
        }
        if self.mirror_value(mirror, keys::BOOTSTRAP_SERVERS).is_none() {
            return Err(MirrorError::UnknownMirror(mirror.to_owned()));
        }
        Ok(())
    }

    fn mirror_value(&self, mirror: &str, key: &str) -> Option<&str> {
        MirrorConfig::defaults(self.image())?.get(&config_name(mirror, key)).map(String::as_str)
    }

    fn start_stop_epochs(&self, topic: &str) -> Vec<MetadataRecord> {
        let Some(topic) = self.image().topics.by_name(topic) else { return Vec::new() };
        let changes = topic.partitions.iter().map(|(&partition_id, partition)| {
            let mirror_stop_epoch = LeaderEpoch(partition.leader_epoch.0.wrapping_add(1));
            let record =
                PartitionChangeRecord { partition_id, topic_id: topic.id, mirror_stop_epoch, ..Default::default() };
            // An offline partition starts that epoch with its next election.
            PartitionChangeRecord { leader: partition.leader.unwrap_or(record.leader), ..record }.into()
        });
        changes.collect()
    }

    fn start_epoch(&self, topic: &str, partition: i32, epoch: LeaderEpoch) -> Result<MetadataRecord, MirrorError> {
        let found = self.image().topics.by_name(topic).and_then(|it| Some((it.id, it.partitions.get(&partition)?)));
        let (topic_id, state) = found.ok_or(MirrorError::UnknownPartition(partition))?;
        let next = LeaderEpoch(state.leader_epoch.0.wrapping_add(1));
        if epoch != next {
            return Err(MirrorError::StaleEpoch { partition, next });
        }
        let leader = state.leader.ok_or(MirrorError::NoLeader(partition))?;
        Ok(PartitionChangeRecord { partition_id: partition, topic_id, leader, ..Default::default() }.into())
    }
}

/// The names of the mirrors that exist in `one` but not in `other`.
fn only_in<'a>(one: &'a Configs, other: &'a Configs) -> impl Iterator<Item = &'a str> {
    let missing = one.keys().filter(|name| !other.contains_key(*name)).filter_map(|name| split_config_name(name));
    missing.filter(|(_, key)| *key == keys::BOOTSTRAP_SERVERS).map(|(mirror, _)| mirror)
}
