//! The records of the metadata log, `__cluster_metadata`.
//!
//! Each is the value of a record whose key is null. It follows three unsigned varints: the frame version (1), the
//! record's type and its version. [`super::read_metadata_frame`] reads that, [`super::metadata_value`] writes it.
//!
//! Source: KIP-631 and the KIPs that added to it.

use crate::{
    Message,
    codec::Bytes,
    types::{BrokerId, LeaderEpoch, Str, Timestamp, Uuid},
};

/// A broker registered. Its epoch is the offset of this record.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 0, versions = "0..=4", flexible = "0+")]
pub struct RegisterBrokerRecord<'a> {
    /// The `node.id` of the broker.
    pub broker_id: BrokerId,
    /// Whether the broker came from ZooKeeper; never, since Kafka 4.0.
    #[field(versions = "2+")]
    pub is_migrating_zk_broker: bool,
    /// The id of this run of the process.
    pub incarnation_id: Uuid,
    /// The epoch of the registration: the offset of this record.
    pub broker_epoch: i64,
    /// The listeners of the broker.
    pub end_points: Vec<RegisterBrokerBrokerEndpoint<'a>>,
    /// The features it supports.
    pub features: Vec<RegisterBrokerBrokerFeature<'a>>,
    /// The rack of the broker; null if it has none.
    #[field(nullable, default = Some(Default::default()))]
    pub rack: Option<Str<'a>>,
    /// Whether the broker is fenced: registered, but not allowed to lead.
    #[field(default = true)]
    pub fenced: bool,
    /// Whether the broker is handing over its partitions before it shuts down.
    #[field(versions = "1+")]
    pub in_controlled_shutdown: bool,
    /// The ids of the log directories that work.
    #[field(versions = "3+", tag = 0)]
    pub log_dirs: Vec<Uuid>,
    /// Log directories that accept no new replicas; null if unchanged.
    #[field(versions = "4+", tag = 1, nullable)]
    pub cordoned_log_dirs: Option<Vec<Uuid>>,
}

/// The address of one listener of the broker.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct RegisterBrokerBrokerEndpoint<'a> {
    /// The name of the listener.
    pub name: Str<'a>,
    /// The host to connect to.
    pub host: Str<'a>,
    /// The port to connect to.
    pub port: u16,
    /// 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
    pub security_protocol: i16,
}

/// The levels of one feature that the broker supports.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct RegisterBrokerBrokerFeature<'a> {
    /// The name of the feature.
    pub name: Str<'a>,
    /// The lowest level it supports.
    pub min_supported_version: i16,
    /// The highest level it supports.
    pub max_supported_version: i16,
}

/// A broker was removed permanently.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 1, versions = "0", flexible = "0+")]
pub struct UnregisterBrokerRecord {
    /// The `node.id` of the broker.
    pub broker_id: BrokerId,
    /// The epoch of the broker's registration; -1 if unknown.
    pub broker_epoch: i64,
}

/// A topic, without its partitions.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
#[message(key = 2, versions = "0", flexible = "0+")]
pub struct TopicRecord<'a> {
    /// The name of the topic.
    pub name: Str<'a>,
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
}

/// A partition with all its fields.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
#[message(key = 3, versions = "0..=2", flexible = "0+")]
pub struct PartitionRecord {
    /// The partition.
    #[field(default = -1)]
    pub partition_id: i32,
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The brokers that hold a replica; the first is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// The replicas in sync, leader included.
    pub isr: Vec<i32>,
    /// The brokers that leave the replicas in a reassignment.
    pub removing_replicas: Vec<BrokerId>,
    /// The brokers that join the replicas in a reassignment.
    pub adding_replicas: Vec<BrokerId>,
    /// The `node.id` of the leader; -1 if there is none.
    #[field(default = BrokerId(-1))]
    pub leader: BrokerId,
    /// 1 while the partition recovers from an unclean election, else 0.
    #[field(tag = 0)]
    pub leader_recovery_state: i8,
    /// The leader epoch; -1 if unknown.
    #[field(default = LeaderEpoch(-1))]
    pub leader_epoch: LeaderEpoch,
    /// The epoch of the partition's state; each change raises it.
    #[field(default = -1)]
    pub partition_epoch: i32,
    /// The log directories, in the order of the replicas; empty if none is known.
    #[field(versions = "1+")]
    pub directories: Vec<Uuid>,
    /// The replicas outside the ISR that have every committed record; null if there are none.
    #[field(versions = "2+", tag = 1, nullable)]
    pub eligible_leader_replicas: Option<Vec<BrokerId>>,
    /// The replicas that were eligible and stopped uncleanly, or who led last; null if there are none.
    #[field(versions = "2+", tag = 2, nullable)]
    pub last_known_elr: Option<Vec<BrokerId>>,
    /// Milena extension: the replicas that have not been in the ISR since the last unclean election.
    #[field(tag = 20000, ignorable)]
    pub superseded_replicas: Vec<BrokerId>,
    /// Milena extension: the first leader epoch after a mirror last stopped copying; -1 if none ever did.
    #[field(tag = 20001, ignorable, default = LeaderEpoch(-1))]
    pub mirror_stop_epoch: LeaderEpoch,
}

/// One config of one resource; a null value removes it.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 4, versions = "0", flexible = "0+")]
pub struct ConfigRecord<'a> {
    /// The kind of resource: 2 topic, 4 broker, 16 client metrics, 32 group.
    pub resource_type: i8,
    /// The name of the resource; empty for the default of all brokers.
    pub resource_name: Str<'a>,
    /// The name of the config.
    pub name: Str<'a>,
    /// The value; null removes the config.
    #[field(nullable, default = Some(Default::default()))]
    pub value: Option<Str<'a>>,
}

/// What changed in a partition. Each one raises the partition epoch; one that sets the leader, the leader epoch too.
#[derive(Clone, Debug, PartialEq, Message)]
#[frequent]
#[message(key = 5, versions = "0..=2", flexible = "0+")]
pub struct PartitionChangeRecord {
    /// The partition.
    #[field(default = -1)]
    pub partition_id: i32,
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
    /// The new replicas in sync; null if unchanged.
    #[field(tag = 0, nullable)]
    pub isr: Option<Vec<BrokerId>>,
    /// The `node.id` of the new leader; -1 for none, -2 if unchanged.
    #[field(tag = 1, default = BrokerId(-2))]
    pub leader: BrokerId,
    /// The new replicas; null if unchanged.
    #[field(tag = 2, nullable)]
    pub replicas: Option<Vec<BrokerId>>,
    /// The replicas that leave; null if unchanged.
    #[field(tag = 3, nullable)]
    pub removing_replicas: Option<Vec<BrokerId>>,
    /// The replicas that join; null if unchanged.
    #[field(tag = 4, nullable)]
    pub adding_replicas: Option<Vec<BrokerId>>,
    /// 1 recovering from an unclean election, 0 recovered; -1 if unchanged.
    #[field(tag = 5, default = -1)]
    pub leader_recovery_state: i8,
    /// The log directories, in the order of the replicas; null if unchanged.
    #[field(versions = "1+", tag = 8, nullable)]
    pub directories: Option<Vec<Uuid>>,
    /// The replicas outside the ISR that have every committed record; null if unchanged.
    #[field(versions = "2+", tag = 6, nullable)]
    pub eligible_leader_replicas: Option<Vec<BrokerId>>,
    /// The replicas that were eligible and stopped uncleanly, or who led last; null if unchanged.
    #[field(versions = "2+", tag = 7, nullable)]
    pub last_known_elr: Option<Vec<BrokerId>>,
    /// Milena extension: the first leader epoch after a mirror has stopped copying; -1 if unchanged.
    #[field(tag = 20001, ignorable, default = LeaderEpoch(-1))]
    pub mirror_stop_epoch: LeaderEpoch,
}

/// A broker may not lead. Written before metadata.version 8 only.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 7, versions = "0", flexible = "0+")]
pub struct FenceBrokerRecord {
    /// The `node.id` of the broker.
    pub id: BrokerId,
    /// The epoch of the broker's registration.
    pub epoch: i64,
}

/// A broker may lead. Written before metadata.version 8 only.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 8, versions = "0", flexible = "0+")]
pub struct UnfenceBrokerRecord {
    /// The `node.id` of the broker.
    pub id: BrokerId,
    /// The epoch of the broker's registration.
    pub epoch: i64,
}

/// A topic is deleted, with its partitions.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 9, versions = "0", flexible = "0+")]
pub struct RemoveTopicRecord {
    /// The id of the topic; zero if unknown.
    pub topic_id: Uuid,
}

/// A delegation token.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 10, versions = "0", flexible = "0+")]
pub struct DelegationTokenRecord<'a> {
    /// The owner of the token, as `type:name`.
    pub owner: Str<'a>,
    /// Who requested the token, as `type:name`.
    pub requester: Str<'a>,
    /// Who may renew the token, besides its owner, as `type:name`.
    pub renewers: Vec<Str<'a>>,
    /// When the token was created, in milliseconds since 1970.
    pub issue_timestamp: Timestamp,
    /// When the token expires for good, in milliseconds since 1970.
    pub max_timestamp: Timestamp,
    /// When the token expires unless it is renewed, in milliseconds since 1970.
    pub expiration_timestamp: Timestamp,
    /// The id of the token.
    pub token_id: Str<'a>,
}

/// The SCRAM credential of a user.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 11, versions = "0", flexible = "0+")]
pub struct UserScramCredentialRecord<'a> {
    /// The name of the user.
    pub name: Str<'a>,
    /// 0 unknown, 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
    pub mechanism: i8,
    /// The salt.
    pub salt: Bytes<'a>,
    /// The key with which the server verifies the client.
    pub stored_key: Bytes<'a>,
    /// The key with which the client verifies the server.
    pub server_key: Bytes<'a>,
    /// The number of hash iterations.
    pub iterations: i32,
}

/// A feature is finalized at a level; 0 is off.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 12, versions = "0", flexible = "0+")]
pub struct FeatureLevelRecord<'a> {
    /// The name of the feature.
    pub name: Str<'a>,
    /// The finalized level; 0 is off.
    pub feature_level: i16,
}

/// One quota of one entity.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 14, versions = "0", flexible = "0+")]
pub struct ClientQuotaRecord<'a> {
    /// The entity, part by part.
    pub entity: Vec<ClientQuotaEntityData<'a>>,
    /// The name of the quota, as in `producer_byte_rate`.
    pub key: Str<'a>,
    /// The limit; unused if the quota is removed.
    pub value: f64,
    /// Whether to remove the quota instead of setting it.
    pub remove: bool,
}

/// One part of an entity: a user, a client id or an address.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct ClientQuotaEntityData<'a> {
    /// `user`, `client-id` or `ip`.
    pub entity_type: Str<'a>,
    /// Its name; null for the default of the type.
    #[field(nullable, default = Some(Default::default()))]
    pub entity_name: Option<Str<'a>>,
}

/// All producer ids below this one have been assigned.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 15, versions = "0", flexible = "0+")]
pub struct ProducerIdsRecord {
    /// The broker that requested the ids.
    pub broker_id: BrokerId,
    /// The epoch of that broker.
    #[field(default = -1)]
    pub broker_epoch: i64,
    /// The first producer id that has not been assigned.
    pub next_producer_id: i64,
}

/// What changed in a broker's registration.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 17, versions = "0..=3", flexible = "0+")]
pub struct BrokerRegistrationChangeRecord {
    /// The `node.id` of the broker.
    pub broker_id: BrokerId,
    /// The epoch of the broker's registration; -1 if unknown.
    pub broker_epoch: i64,
    /// 1 fenced, -1 unfenced; 0 if unchanged.
    #[field(tag = 0)]
    pub fenced: i8,
    /// 1 if the broker hands over its partitions before it shuts down; 0 if unchanged.
    #[field(versions = "1+", tag = 1)]
    pub in_controlled_shutdown: i8,
    /// The ids of the log directories that work; empty if unchanged.
    #[field(versions = "2+", tag = 2)]
    pub log_dirs: Vec<Uuid>,
    /// Log directories that accept no new replicas; null if unchanged.
    #[field(versions = "3+", tag = 3, nullable)]
    pub cordoned_log_dirs: Option<Vec<Uuid>>,
}

/// One ACL.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 18, versions = "0", flexible = "0+")]
pub struct AccessControlEntryRecord<'a> {
    /// The id of the ACL, which identifies it when it is removed.
    pub id: Uuid,
    /// The kind of resource: 2 topic, 3 group, 4 cluster, 5 transactional id, 6 token, 7 user.
    pub resource_type: i8,
    /// The name of the resource.
    pub resource_name: Str<'a>,
    /// How to match the name of the resource: 3 literal, 4 prefix.
    pub pattern_type: i8,
    /// The principal, as `type:name`; `User:*` is everyone.
    pub principal: Str<'a>,
    /// The host to connect to.
    pub host: Str<'a>,
    /// The ACL operation: 1 any, 2 all, 3 read, 4 write, 5 create, 6 delete, 7 alter, 8 describe, 9 cluster action, 10
    /// describe configs, 11 alter configs, 12 idempotent write, 13 create tokens, 14 describe tokens, 15 two-phase
    /// commit.
    pub operation: i8,
    /// 2 deny, 3 allow; 1 is any, in a filter.
    pub permission_type: i8,
}

/// An ACL was removed.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 19, versions = "0", flexible = "0+")]
pub struct RemoveAccessControlEntryRecord {
    /// The id of the ACL.
    pub id: Uuid,
}

/// No change. It advances the log, so that readers can tell how far behind they are.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 20, versions = "0", flexible = "0+")]
pub struct NoOpRecord;

/// The progress of a migration from ZooKeeper; never written.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 21, versions = "0", flexible = "0+")]
pub struct ZkMigrationStateRecord {
    /// 0 none, 1 before the migration, 2 during, 3 after it.
    pub zk_migration_state: i8,
}

/// The credential of a user was removed.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 22, versions = "0", flexible = "0+")]
pub struct RemoveUserScramCredentialRecord<'a> {
    /// The name of the user.
    pub name: Str<'a>,
    /// 0 unknown, 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
    pub mechanism: i8,
}

/// The start of a transaction: its records take effect together or not at all.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 23, versions = "0", flexible = "0+")]
pub struct BeginTransactionRecord<'a> {
    /// The purpose of the transaction, or null.
    #[field(tag = 0, nullable)]
    pub name: Option<Str<'a>>,
}

/// The end of a transaction: its records take effect.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 24, versions = "0", flexible = "0+")]
pub struct EndTransactionRecord;

/// The end of a transaction: its records have no effect.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 25, versions = "0", flexible = "0+")]
pub struct AbortTransactionRecord<'a> {
    /// The reason as text, or null.
    #[field(tag = 0, nullable)]
    pub reason: Option<Str<'a>>,
}

/// A delegation token was removed.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 26, versions = "0", flexible = "0+")]
pub struct RemoveDelegationTokenRecord<'a> {
    /// The id of the token.
    pub token_id: Str<'a>,
}

/// A controller with its endpoints and supported features.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 27, versions = "0", flexible = "0+")]
pub struct RegisterControllerRecord<'a> {
    /// The `node.id` of the controller.
    pub controller_id: i32,
    /// The id of this run of the process.
    pub incarnation_id: Uuid,
    /// Whether a migration from ZooKeeper can begin; never, since Kafka 4.0.
    pub zk_migration_ready: bool,
    /// The listeners of the controller.
    pub end_points: Vec<RegisterControllerControllerEndpoint<'a>>,
    /// The features it supports.
    pub features: Vec<RegisterControllerControllerFeature<'a>>,
}

/// The address of one listener of the controller.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct RegisterControllerControllerEndpoint<'a> {
    /// The name of the listener.
    pub name: Str<'a>,
    /// The host to connect to.
    pub host: Str<'a>,
    /// The port to connect to.
    pub port: u16,
    /// 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
    pub security_protocol: i16,
}

/// The levels of one feature that the controller supports.
#[derive(Clone, Debug, PartialEq, Message)]
pub struct RegisterControllerControllerFeature<'a> {
    /// The name of the feature.
    pub name: Str<'a>,
    /// The lowest level it supports.
    pub min_supported_version: i16,
    /// The highest level it supports.
    pub max_supported_version: i16,
}

/// Clears the eligible leader replicas of a topic, or of all topics.
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 28, versions = "0", flexible = "0+")]
pub struct ClearElrRecord<'a> {
    /// The name of the topic.
    pub topic_name: Str<'a>,
}

/// A controller's registration was removed (KIP-1312).
#[derive(Clone, Debug, PartialEq, Message)]
#[message(key = 29, versions = "0", flexible = "0+")]
pub struct UnregisterControllerRecord {
    /// The `node.id` of the controller.
    pub controller_id: i32,
}
