//! The controller: requests decide on records, records change the state.
//!
//! ```text
//! request ──▶ handle(&self) ──▶ Outcome { records, response }
//!                                  │ append, sync            │ once the records are committed
//!                                  ▼                         ▼
//!             replay(&mut self, offset, record) ──▶ Delta    client
//! ```
//!
//! An operation takes `&self` and changes nothing. The records in its [`Outcome`] describe the changes. They take
//! effect when they are replayed, here and on every node that follows the log. The next operation may begin as soon as
//! they are replayed, before they are on disk, so that thousands of requests share a sync. If the append fails, the
//! controller has replayed records that do not exist; it must be discarded and built again from the log.
//!
//! There is one file per kind of request, and [`requests`] lists them. The caller generates new ids and passes them in.
//!
//! Source: Kafka `QuorumController` and its managers.

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Offset},
};

use crate::{
    Delta, Image, MetadataRecord,
    config::{BrokerLayers, Overrides, alter::Standing, remote_storage, topic_rules::TopicRules},
    image::{Loader, PartitionImage, ReplayError, TopicImage},
};

pub mod acls;
pub mod alter_configs;
pub mod alter_partition;
pub mod alter_partition_reassignments;
pub mod bootstrap;
pub mod brokers;
pub mod create_partitions;
pub mod create_topics;
pub mod delete_topics;
mod durability;
pub mod elections;
pub mod features;
pub mod gate;
pub mod impairments;
pub mod internal_topics;
mod leader_and_isr;
pub mod log_dirs;
pub mod mirrors;
mod partition_change;
mod placement;
pub mod producer_ids;
pub mod quotas;
mod refuse;
mod replica_index;
pub mod requests;
pub mod scram_users;
pub mod sessions;
mod tiers;
pub mod timetable;
pub mod tokens;
pub mod unclean_recovery;
pub mod unregister_broker;
pub mod unregister_controller;
pub mod update_features;

use impairments::Impairments;
pub use placement::PlacementError;
pub use quotas::Mutations;
pub use refuse::Refuse;
use replica_index::{Replaced, ReplicaIndex};
pub use requests::{Circumstances, Decide};
pub use sessions::Sessions;
pub use timetable::{Due, Timetable};
use unclean_recovery::{Changed, UncleanRecovery};

/// What an operation wants to change, and the response to send once that is done.
#[derive(Clone, Debug, PartialEq)]
#[must_use = "nothing has happened before the records are appended and replayed"]
pub struct Outcome<R> {
    /// In this order. If there are none, there is nothing to wait for.
    pub records: Vec<MetadataRecord>,
    /// Whether the records must take effect together. They are one batch then, and refused if they are too large for
    /// one. Others are written in as many batches as they need.
    pub atomic: bool,
    /// The response, to be sent once the records are committed.
    pub response: R,
}

impl<R> Outcome<R> {
    /// Records that belong together.
    fn atomic(records: Vec<MetadataRecord>, response: R) -> Self {
        Self { records, atomic: true, response }
    }

    /// The same records with another response.
    pub fn map<S>(self, response: impl FnOnce(R) -> S) -> Outcome<S> {
        let Self { records, atomic, .. } = self;
        Outcome { records, atomic, response: response(self.response) }
    }
}

/// Why a broker is unreliable, although it is not fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Doubt {
    /// It refuses connections: its process seems to be dead.
    Refuses,
    /// It sends heartbeats, but receives no metadata changes, because its disk is full.
    Deaf,
}

/// Brokers that get nothing new to lead, although they are not fenced. This is not in the log.
type Doubted = SortedMap<BrokerId, Doubt>;

/// The state on which decisions are based.
#[derive(Clone, Debug)]
pub struct Controller {
    node_id: i32,
    file: Overrides,
    loader: Loader,
    replicas: ReplicaIndex,
    /// The offset of each broker's current registration.
    registered_at: SortedMap<BrokerId, Offset>,
    /// The offset of the last change of `min.insync.replicas` or `milena.min.insync.racks`.
    minimums_changed_at: Offset,
    /// The node IDs of the quorum's voters. Raft keeps them, so they are not in the image.
    voters: Vec<i32>,
    doubted: Doubted,
    impairments: Impairments,
    /// Brokers whose address did not answer when another process wanted their place. This is not in the log.
    vacated: SortedSet<BrokerId>,
    /// Partitions without a leader, and where the logs of their replicas end.
    recovery: UncleanRecovery,
    producer_ids_per_block: i64,
    /// See [`producer_ids::own_range_start`].
    own_producer_ids: i64,
}

static NOTHING: Overrides = SortedMap::new();

impl Controller {
    /// A controller that has not replayed anything. `file` holds the configs of the node's file.
    #[must_use]
    pub fn new(node_id: i32, file: Overrides) -> Self {
        Self {
            node_id,
            file,
            loader: Loader::default(),
            replicas: ReplicaIndex::default(),
            registered_at: SortedMap::new(),
            minimums_changed_at: Offset::ZERO,
            voters: Vec::new(),
            doubted: Doubted::new(),
            impairments: Impairments::default(),
            vacated: SortedSet::new(),
            recovery: UncleanRecovery::default(),
            producer_ids_per_block: producer_ids::BLOCK_SIZE,
            own_producer_ids: 0,
        }
    }

    /// A controller that continues from an image. No transaction may be open at that point of the log.
    #[must_use]
    pub fn resume(node_id: i32, file: Overrides, image: Image) -> Self {
        let registered_at = image.cluster.brokers.values().map(|broker| (broker.id, Offset(broker.epoch))).collect();
        let (recovery, replicas) = (UncleanRecovery::resume(&image), ReplicaIndex::of(&image));
        Self { loader: Loader::resume(image), replicas, registered_at, recovery, ..Self::new(node_id, file) }
    }

    /// Sets how many producer ids a broker gets at once.
    #[must_use]
    pub fn with_producer_ids_per_block(self, producer_ids_per_block: i64) -> Self {
        Self { producer_ids_per_block, ..self }
    }

    /// Sets the ID of the cluster, from which its range of producer IDs follows.
    #[must_use]
    pub fn with_cluster_id(self, cluster_id: &str) -> Self {
        Self { own_producer_ids: producer_ids::own_range_start(cluster_id), ..self }
    }

    /// The result of everything that was replayed.
    #[must_use]
    pub fn image(&self) -> &Image {
        self.loader.image()
    }

    /// Applies the record at `offset`: either one of an [`Outcome`] that was appended, or one from the log at startup.
    /// Notes in `delta` what changed.
    ///
    /// # Errors
    /// A record that contradicts the previous ones. The controller cannot be used any more.
    pub fn replay(&mut self, offset: Offset, record: MetadataRecord, delta: &mut Delta) -> Result<(), ReplayError> {
        match &record {
            MetadataRecord::RegisterBroker(broker) => {
                self.registered_at.insert(broker.broker_id, offset);
                self.doubted.remove(&broker.broker_id);
                self.impairments.forget(broker.broker_id);
                self.vacated.remove(&broker.broker_id);
            }
            MetadataRecord::UnregisterBroker(broker) => _ = self.registered_at.remove(&broker.broker_id),
            MetadataRecord::Config(config) if alter_configs::is_minimum(&config.name.to_text()) => {
                self.minimums_changed_at = offset;
            }
            _ => {}
        }
        let changed = Changed::by(&record);
        let replaced = Replaced::by(&record, self.image());
        self.loader.replay(offset, record, delta)?;
        self.replicas.replayed(replaced, self.loader.image());
        self.recovery.replayed(&changed, self.loader.image());
        Ok(())
    }

    /// Notes the current voters of the quorum.
    pub fn note_voters(&mut self, voters: impl IntoIterator<Item = i32>) {
        self.voters = voters.into_iter().collect();
    }

    /// Notes that a broker refuses connections, or no longer does.
    pub fn note_refusing(&mut self, broker: BrokerId, refuses: bool) {
        if refuses {
            self.doubted.insert(broker, Doubt::Refuses);
        } else {
            self.doubted.remove(&broker);
            self.vacated.remove(&broker);
        }
        self.recovery.doubt_changed();
    }

    /// Notes that the address of a broker does not answer, while another process wants its place. No other broker leads
    /// instead of it yet: after a power cut, the others may be just as dead, and have fewer records. Its registration
    /// decides.
    pub fn note_vacated(&mut self, broker: BrokerId) {
        self.vacated.insert(broker);
    }

    /// Whether no process answered at the address of a broker, and it has sent no heartbeat since.
    #[must_use]
    pub fn is_thought_dead(&self, broker: BrokerId) -> bool {
        self.vacated.contains(&broker) || self.doubted.get(&broker) == Some(&Doubt::Refuses)
    }

    /// Whether a broker gets nothing new to lead, although it is not fenced: it refuses connections, or receives no
    /// metadata changes.
    #[must_use]
    pub fn is_doubted(&self, broker: BrokerId) -> bool {
        self.doubted.contains_key(&broker)
    }

    /// Where the open transaction began; `None` if there is none. A snapshot can only be taken when there is none.
    #[must_use]
    pub fn transaction_began_at(&self) -> Option<Offset> {
        self.loader.transaction_began_at()
    }

    /// The configs of this node, from its file and from dynamic changes.
    #[must_use]
    pub fn layers(&self) -> BrokerLayers<'_> {
        self.image().configs.broker_layers(self.node_id, &self.file)
    }

    /// The partitions in which a broker has any role, sorted by topic name and index.
    fn partitions_of(&self, broker: BrokerId) -> impl Iterator<Item = (&TopicImage, i32, &PartitionImage)> {
        self.image().topics.resolve(self.replicas.partitions_of(broker))
    }

    fn topic_rules(&self) -> TopicRules {
        TopicRules::or_refusing(self.layers())
    }

    fn standing(&self) -> Standing<'_> {
        let has_remote_storage = remote_storage(BrokerLayers::of_file(&self.file)).is_some();
        Standing {
            broker: self.layers(),
            elr_enabled: self.image().features.has_elr(),
            has_remote_storage,
            has_cordoned_dirs: self.image().metadata_version().has_cordoned_dirs(),
        }
    }
}

#[cfg(test)]
mod tests;
