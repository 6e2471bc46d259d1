//! The topics, with the partitions that this node holds, and how a request finds a partition.
//!
//! The metadata image says what exists. This table follows it, change by change, and adds what the image does not have:
//! the partitions on this node, with their logs. A lookup takes one read lock and clones one reference.
//!
//! After a start, the logs are not open yet. The first request for a partition opens its log, and workers open the
//! others meanwhile. So the first response does not wait for ten thousand logs.
//!
//! `Topics::find` opens the log under the partition's lock, while `Topics::partitions` returns only open partitions.
//! Topics are deleted by ID, because the name may already belong to a new topic.
//!
//! Source: Kafka `ReplicaManager.allPartitions`, `LogManager`.

use std::sync::Arc;

use indexmap::{IndexMap, IndexSet};
use metadata::topic_name::LENGTH_MAX;
use parking_lot::RwLock;
use protocol::{
    ErrorCode,
    types::{Str, Uuid},
    visits,
};
use replication::fetch_session::TopicKey;
use server_common::{LockTimeout, metrics::TopicMetrics};

use crate::partition::Partition;

type Map<K, V> = IndexMap<K, V, foldhash::fast::FixedState>;

/// One topic, with those of its partitions that this node holds: all, some or none.
#[derive(Debug)]
pub struct Topic {
    pub name: Arc<str>,
    pub id: Uuid,
    /// One entry for each partition of the topic; `None` if this node does not hold it.
    held: Vec<Option<Arc<Partition>>>,
    /// Belongs to the topic, not to its partitions: the numbers must not fall when a partition leaves this node.
    pub traffic: Arc<TopicMetrics>,
}

impl Topic {
    pub(crate) fn new(name: Arc<str>, id: Uuid, held: Vec<Option<Arc<Partition>>>) -> Self {
        Self { name, id, held, traffic: Arc::default() }
    }

    /// How many partitions it has, here and elsewhere.
    pub(crate) fn count(&self) -> usize {
        self.held.len()
    }

    /// One of its partitions, if this node holds it. The log may not be open yet, or may have failed to open.
    #[must_use]
    pub fn partition(&self, index: i32) -> Option<&Arc<Partition>> {
        self.held.get(usize::try_from(index).ok()?)?.as_ref()
    }

    /// The partitions that this node holds, by index.
    pub fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.held.iter().inspect(|_| visits::add(1)).flatten()
    }

    pub(crate) fn table(&self) -> Vec<Option<Arc<Partition>>> {
        visits::add(self.held.len());
        self.held.clone()
    }
}

#[derive(Debug, Default)]
struct Table {
    by_name: Map<Arc<str>, Arc<Topic>>,
    by_id: Map<Uuid, Arc<Topic>>,
    tiered: IndexSet<Uuid, foldhash::fast::FixedState>,
}

#[derive(Debug, Default)]
pub struct Topics(RwLock<Table>);

impl Topics {
    /// The partition that a request names.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC_OR_PARTITION; UNKNOWN_TOPIC_ID for an unknown topic id; NOT_LEADER_OR_FOLLOWER if only other nodes
    /// hold the partition; KAFKA_STORAGE_ERROR if the log could not be opened, or has been stalled for long.
    pub fn find(&self, topic: &TopicKey, partition: i32) -> Result<Arc<Partition>, ErrorCode> {
        self.find_within(topic, partition, LockTimeout::Request)
    }

    /// The same for threads that serve other partitions, too.
    ///
    /// # Errors
    /// The same.
    pub fn find_within(
        &self,
        topic: &TopicKey,
        partition: i32,
        lock_timeout: LockTimeout,
    ) -> Result<Arc<Partition>, ErrorCode> {
        let partition = self.find_without_opening(topic, partition)?;
        // Otherwise a follower's full fetch would wait a second for each partition of a hung directory.
        let is_hopeless = lock_timeout == LockTimeout::Long && partition.is_in_stalled_dir();
        let lock_timeout = if is_hopeless { LockTimeout::Short } else { lock_timeout };
        // The error makes a client refresh its metadata, and so find the new leader.
        let is_available = match partition.has_failed_over() {
            true => partition.is_open() && !partition.is_stalled(LockTimeout::Short),
            false => !partition.is_stalled(lock_timeout) && partition.open(),
        };
        if is_available { Ok(partition) } else { Err(ErrorCode::KAFKA_STORAGE_ERROR) }
    }

    /// Like [`find`](Self::find), but does not open the log.
    pub fn find_without_opening(&self, topic: &TopicKey, partition: i32) -> Result<Arc<Partition>, ErrorCode> {
        let table = self.0.read();
        let topic = match topic {
            // A name that is too long for a topic is not hashed again for each of its partitions.
            TopicKey::Name(name) if name.len() > LENGTH_MAX => return Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            TopicKey::Name(name) => table.by_name.get(name).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?,
            TopicKey::Id(id) => table.by_id.get(id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID)?,
        };
        let index = usize::try_from(partition).map_err(|_| ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        let held = topic.held.get(index).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        held.clone().ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)
    }

    #[must_use]
    pub fn by_name(&self, name: &str) -> Option<Arc<Topic>> {
        self.0.read().by_name.get(name).cloned()
    }

    /// The topic with a name from a request.
    #[must_use]
    pub fn by_str(&self, name: &Str<'_>) -> Option<Arc<Topic>> {
        self.by_name(name.as_str()?)
    }

    #[must_use]
    pub fn by_id(&self, id: Uuid) -> Option<Arc<Topic>> {
        self.0.read().by_id.get(&id).cloned()
    }

    /// All topics, in no particular order.
    #[must_use]
    pub fn all(&self) -> Vec<Arc<Topic>> {
        self.0.read().by_name.values().inspect(|_| visits::add(1)).cloned().collect()
    }

    /// The topic at a position, for a sweep in small steps. Deleting a topic moves the last one to its position.
    pub(crate) fn at(&self, position: usize) -> Option<Arc<Topic>> {
        self.0.read().by_id.get_index(position).map(|(_, topic)| Arc::clone(topic))
    }

    /// The open partitions of tiered topics.
    pub(crate) fn tiered_partitions(&self) -> Vec<Arc<Partition>> {
        let table = self.0.read();
        let partitions = table.tiered.iter().filter_map(|id| table.by_id.get(id)).flat_map(|topic| topic.partitions());
        partitions.filter(|partition| partition.is_open()).cloned().collect()
    }

    pub(crate) fn set_tiered(&self, id: Uuid, is_tiered: bool) {
        let tiered = &mut self.0.write().tiered;
        if is_tiered {
            tiered.insert(id);
        } else {
            tiered.swap_remove(&id);
        }
    }

    /// All partitions whose log is open.
    #[must_use]
    pub fn partitions(&self) -> Vec<Arc<Partition>> {
        let table = self.0.read();
        let partitions = table.by_name.values().flat_map(|topic| topic.partitions());
        partitions.filter(|partition| partition.is_open()).cloned().collect()
    }

    /// The same without those that are stalled, for work that goes through all of them and comes again.
    pub fn responsive(&self) -> impl Iterator<Item = Arc<Partition>> + use<> {
        // Otherwise, each partition of a stalled directory would cost another long wait.
        let timeout = |partition: &Partition| match partition.is_in_stalled_dir() {
            true => LockTimeout::Short,
            false => LockTimeout::Long,
        };
        self.partitions().into_iter().filter(move |partition| !partition.is_stalled(timeout(partition)))
    }

    /// All partitions, whether or not their logs are open.
    #[must_use]
    pub fn all_partitions(&self) -> Vec<Arc<Partition>> {
        self.0.read().by_name.values().flat_map(|topic| topic.partitions().cloned()).collect()
    }

    /// Adds a topic, or replaces the entry for it.
    pub(crate) fn put(&self, mut topic: Topic) {
        let mut table = self.0.write();
        if let Some(old) = table.by_id.get(&topic.id) {
            topic.traffic = Arc::clone(&old.traffic);
        }
        let topic = Arc::new(topic);
        if let Some(old) = table.by_name.insert(Arc::clone(&topic.name), Arc::clone(&topic))
            && old.id != topic.id
        {
            table.by_id.swap_remove(&old.id);
        }
        table.by_id.insert(topic.id, topic);
    }

    pub(crate) fn remove(&self, id: Uuid) -> Option<Arc<Topic>> {
        let mut table = self.0.write();
        table.tiered.swap_remove(&id);
        let topic = table.by_id.swap_remove(&id)?;
        if table.by_name.get(&topic.name).is_some_and(|named| named.id == id) {
            table.by_name.swap_remove(&topic.name);
        }
        Some(topic)
    }
}
