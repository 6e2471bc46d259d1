//! The state of the cluster at one offset of the metadata log.
//!
//! An [`Image`] is the result of all records so far. It shares its parts with the images before and after it, so
//! cloning one only increments a few reference counts. A request handler can keep an image, and later changes do not
//! affect it. Replaying a record changes the image, and notes in a [`Delta`] what changed. A snapshot is an image
//! written as records; replaying them gives the same image.
//!
//! Source: Kafka `MetadataImage`, `MetadataDelta`.

use std::sync::Arc;

use protocol::types::{BrokerId, Uuid};

use crate::{MetadataRecord, MetadataVersion};

pub mod acls;
pub mod cluster;
pub mod configs;
pub mod delta;
mod difference;
pub mod directory;
pub mod features;
pub mod loader;
pub mod name_changes;
pub mod quotas;
pub mod scram;
pub mod tokens;
pub mod topics;

pub use acls::AclsImage;
pub use cluster::{BrokerRegistration, ClusterImage, ControllerRegistration, Listener, SupportedFeatures};
pub use configs::{ConfigResource, Configs, ConfigsImage};
pub use delta::Delta;
pub use features::FeaturesImage;
pub use loader::Loader;
pub use name_changes::{NameChange, NameChanges};
pub use protocol::persistent::PersistentMap;
pub use quotas::QuotasImage;
pub use scram::ScramImage;
pub use topics::{Condition, LeaderRecoveryState, PartitionImage, TopicImage, TopicsImage};

/// The result of the metadata log.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Image {
    /// The finalized feature levels.
    pub features: Arc<FeaturesImage>,
    /// Brokers and controllers.
    pub cluster: Arc<ClusterImage>,
    /// Topics and partitions.
    pub topics: TopicsImage,
    /// The dynamic configs.
    pub configs: ConfigsImage,
    /// All producer ids below this one have been assigned; `None` before the first block.
    pub next_producer_id: Option<NextProducerId>,
    /// Who may do what.
    pub acls: AclsImage,
    /// The limits of clients.
    pub quotas: QuotasImage,
    /// The users that log in by SCRAM.
    pub scram: Arc<ScramImage>,
    pub tokens: tokens::TokensImage,
    /// The latest changes to topic names and their ACLs.
    pub name_changes: NameChanges,
}

/// The next producer id, and the broker that got the last block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NextProducerId {
    /// The first id that has not been assigned.
    pub id: i64,
    /// The broker that got the block before it.
    pub broker_id: BrokerId,
    /// Its epoch.
    pub broker_epoch: i64,
}

impl Image {
    /// The level in which records are written: the finalized one, or the lowest one if there is none yet.
    #[must_use]
    pub fn metadata_version(&self) -> MetadataVersion {
        self.features.metadata_version.unwrap_or(MetadataVersion::MIN)
    }

    /// Applies a record, and notes in `delta` what it changed. The records of a transaction must be held back until its
    /// end; [`Loader`] does that.
    ///
    /// # Errors
    /// A record that contradicts the image, which no correct controller writes. The image may have been partly changed,
    /// and must be discarded.
    pub fn replay(&mut self, record: MetadataRecord, delta: &mut Delta) -> Result<(), ReplayError> {
        match record {
            MetadataRecord::RegisterBroker(r) => Arc::make_mut(&mut self.cluster).replay_register(r, delta),
            MetadataRecord::UnregisterBroker(r) => Arc::make_mut(&mut self.cluster).replay_unregister(&r, delta)?,
            MetadataRecord::BrokerRegistrationChange(r) => {
                Arc::make_mut(&mut self.cluster).replay_change(r, delta)?;
            }
            MetadataRecord::FenceBroker(r) => {
                Arc::make_mut(&mut self.cluster).replay_fenced(r.id, r.epoch, true, delta)?;
            }
            MetadataRecord::UnfenceBroker(r) => {
                Arc::make_mut(&mut self.cluster).replay_fenced(r.id, r.epoch, false, delta)?;
            }
            MetadataRecord::RegisterController(r) => Arc::make_mut(&mut self.cluster).replay_controller(&r),
            MetadataRecord::UnregisterController(r) => {
                Arc::make_mut(&mut self.cluster).controllers.remove(&r.controller_id);
            }
            MetadataRecord::Topic(r) => self.name_changes.topic_changed(&self.topics.replay_topic(r, delta)?),
            MetadataRecord::Partition(r) => self.topics.replay_partition(r, delta)?,
            MetadataRecord::PartitionChange(r) => self.topics.replay_change(r, delta)?,
            MetadataRecord::ClearElr(r) => self.topics.replay_clear_elr(&r, delta)?,
            MetadataRecord::RemoveTopic(r) => {
                let topic = self.topics.replay_remove(r.topic_id, delta)?;
                self.configs.forget_topic(&topic.name, delta);
                self.name_changes.topic_changed(&topic.name);
            }
            MetadataRecord::Config(r) => self.configs.replay(&r, delta)?,
            MetadataRecord::FeatureLevel(r) => {
                Arc::make_mut(&mut self.features).replay(&r, delta);
                if self.acls.set_range_grants(self.metadata_version() >= MetadataVersion::ACL_RANGES) {
                    self.name_changes = self.name_changes.after_gap();
                }
            }
            MetadataRecord::ProducerIds(r) => {
                self.next_producer_id = Some(NextProducerId {
                    id: r.next_producer_id,
                    broker_id: r.broker_id,
                    broker_epoch: r.broker_epoch,
                });
            }
            MetadataRecord::ClientQuota(r) => self.quotas.replay(&r),
            MetadataRecord::AccessControlEntry(r) => {
                let id = r.id;
                self.name_changes.acl_changed(self.acls.get(id));
                self.acls.replay(r);
                self.name_changes.acl_changed(self.acls.get(id));
            }
            MetadataRecord::RemoveAccessControlEntry(r) => {
                self.name_changes.acl_changed(self.acls.get(r.id));
                self.acls.replay_remove(r.id);
            }
            MetadataRecord::UserScramCredential(r) => Arc::make_mut(&mut self.scram).replay_scram(r),
            MetadataRecord::RemoveUserScramCredential(r) => Arc::make_mut(&mut self.scram).replay_remove_scram(r),
            MetadataRecord::DelegationToken(r) => self.tokens.replay(r),
            MetadataRecord::RemoveDelegationToken(r) => self.tokens.replay_remove(&r.token_id.to_text()),
            // Since Kafka 4.0, the progress of a migration from ZooKeeper does not matter.
            MetadataRecord::NoOp(_) | MetadataRecord::ZkMigrationState(_) => {}
            record @ (MetadataRecord::BeginTransaction(_)
            | MetadataRecord::EndTransaction(_)
            | MetadataRecord::AbortTransaction(_)) => {
                return Err(ReplayError::Transaction { record: record.name() });
            }
        }
        Ok(())
    }

    /// The records of a snapshot. Replaying them into an empty image gives this one. The features come first, so that a
    /// reader knows the level before it reads anything else.
    #[must_use]
    pub fn to_records(&self) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        self.features.write(&mut records);
        self.cluster.write(self.metadata_version(), &mut records);
        self.topics.write(self.metadata_version(), &mut records);
        self.configs.write(&mut records);
        if let Some(next) = self.next_producer_id {
            records.push(
                protocol::stored::metadata::ProducerIdsRecord {
                    broker_id: next.broker_id,
                    broker_epoch: next.broker_epoch,
                    next_producer_id: next.id,
                }
                .into(),
            );
        }
        self.acls.write(&mut records);
        self.quotas.write(&mut records);
        self.scram.write(&mut records);
        self.tokens.write(&mut records);
        records
    }
}

/// Why a record cannot be applied to the image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// A topic with this name exists.
    #[error("topic '{name}' already exists")]
    TopicExists {
        /// The name.
        name: String,
    },
    /// A topic with this id exists.
    #[error("a topic with ID {id} already exists")]
    TopicIdExists {
        /// The id.
        id: Uuid,
    },
    /// No topic has this id.
    #[error("no topic with ID {id} exists")]
    UnknownTopic {
        /// The id.
        id: Uuid,
    },
    /// No topic has this name.
    #[error("topic '{name}' does not exist")]
    UnknownTopicName {
        /// The name.
        name: String,
    },
    /// The topic has no such partition.
    #[error("the topic with ID {topic} has no partition {partition}")]
    UnknownPartition {
        /// The topic.
        topic: Uuid,
        /// The partition.
        partition: i32,
    },
    /// No broker of this id is registered.
    #[error("broker {id} is not registered")]
    UnknownBroker {
        /// The id.
        id: BrokerId,
    },
    /// The record is for another incarnation of the broker.
    #[error("broker {id} is registered with epoch {registered}, not {epoch}")]
    BrokerEpoch {
        /// The broker.
        id: BrokerId,
        /// The epoch in the record.
        epoch: i64,
        /// The epoch that is registered.
        registered: i64,
    },
    /// A field has an invalid value.
    #[error("{field} cannot be {value}")]
    Value {
        /// The field.
        field: &'static str,
        /// Its value.
        value: i64,
    },
    /// A transaction begins within another one, or ends without a beginning.
    #[error("unexpected {record}")]
    Transaction {
        /// The kind of record.
        record: &'static str,
    },
}

#[cfg(test)]
mod tests;
