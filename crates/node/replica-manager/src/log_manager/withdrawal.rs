//! Withdraws this node's replica from a partition if it would block the other replicas.
//!
//! A leader without space refuses producers, and a follower without space makes them wait until it has left the ISR. If
//! enough others are in sync, the broker therefore reports that its replica is lost. The controller then takes the
//! replica out of the ISR, and has another one lead. Once there is room, the broker says where the replica is, and it
//! follows the leader again.
//!
//! | the disk is full | then |
//! |---|---|
//! | of one replica | the others go on without it |
//! | of another one too | that one stays, because the partition would soon depend on a single disk |
//! | of all replicas in sync, or of too many for `min.insync.replicas` | producers are refused; reads go on |
//!
//! A leader also gives way if its followers cannot pass corrupt records that were never committed. It truncates those
//! when it returns, and their producers retry with the new leader.
//!
//! Source: the effect is that of a failed log directory in Apache Kafka, which includes a full disk; KIP-112, KIP-858.

use std::sync::Arc;

use metadata::image::directory;
use parking_lot::Mutex;
use protocol::{
    sorted::SortedMap,
    types::{Monotonic, Now, Uuid},
};
use storage::SpaceLevel;

use crate::{ReplicaManager, partition::Partition};

const LOG_TARGET: &str = "milena_broker::replicas::giving_way";

/// The shortest time that a replica stays away. Without a reserve, only a write shows whether there is room.
const AWAY_MS: u64 = 10_000;

/// Replicas that stay away, by topic id and partition index, and until when.
type Away = SortedMap<(Uuid, i32), (Arc<Partition>, Monotonic)>;

/// The replicas of this node that have left their places.
#[derive(Debug, Default)]
pub(crate) struct Withdrawals(Mutex<Away>);

impl ReplicaManager {
    /// The replicas that would have returned by now if there were room.
    pub(crate) fn long_away(&self, now: Monotonic) -> Vec<Arc<Partition>> {
        let away = self.giving_way.0.lock();
        away.values().filter(|(_, until)| *until <= now).map(|(partition, _)| Arc::clone(partition)).collect()
    }

    /// Lets replicas that block their partitions leave their places, and lets others return. Call this regularly.
    pub fn update_withdrawals(&self, now: Now) {
        let (image, broker) = (self.metadata_cache.image(), self.metadata_cache.broker_id());
        let known = |partition: &Partition| {
            image.topics.by_id(partition.topic_id()).and_then(|topic| topic.partitions.get(&partition.index()))
        };
        let mut away = self.giving_way.0.lock();
        away.retain(|&(topic_id, index), (partition, until)| {
            let topic = self.topics.by_id(topic_id);
            let is_held =
                topic.is_some_and(|topic| topic.partition(index).is_some_and(|its| Arc::ptr_eq(its, partition)));
            let (true, Some(known), Some(dir)) = (is_held, known(partition), partition.dir()) else { return false };
            let has_room =
                now.mono >= *until && partition.is_open() && dir.space.status().level != SpaceLevel::ReadOnly;
            // If no other replica can lead, this one can at least serve readers.
            if !has_room && known.leader.is_some() {
                return true;
            }
            protocol::mark!("replication.replica-returns");
            tracing::info!(
                target: LOG_TARGET, ?partition,
                "a replica that had withdrawn from its partition is back online"
            );
            partition.set_withdrawn(false);
            self.placed(&dir, topic_id, index);
            self.fetchers.follow(partition, self.fetch_fanout(&image));
            false
        });
        let mut leave = |partition: &Arc<Partition>, why: &str| {
            // Before metadata.version 17, the controller does not know directories.
            let may = |directories: &[Uuid]| !directories.is_empty() && !directories.contains(&directory::LOST);
            // Without a leader, this replica may have the longest log, and the controller has to wait for it.
            if known(partition).is_some_and(|known| known.leader.is_some() && may(&known.directories)) {
                protocol::mark!("replication.replica-withdraws");
                tracing::warn!(
                    target: LOG_TARGET, ?partition,
                    "{why}: the partition continues without this broker's replica"
                );
                partition.set_withdrawn(true);
                let key = partition.key();
                self.dir_assignments.add(key.0, key.1, directory::LOST);
                away.insert(key, (Arc::clone(partition), now.mono.plus_ms(AWAY_MS)));
            }
        };
        for (name, _) in self.repairs.states() {
            if let Some(topic) = self.topics.by_name(&name.topic)
                && let Some(partition) = topic.partition(name.partition).filter(|partition| !partition.is_withdrawn())
                && partition.take_blocked_follower().is_some_and(|id| image.cluster.is_active(id))
            {
                leave(partition, "uncommitted records are corrupt");
            }
        }
        if self.dirs.online().any(|dir| dir.space.take_refusal()) {
            let image = self.metadata_cache.image();
            for partition in self.topics.all_partitions().iter().filter(|it| it.should_withdraw(broker, &image)) {
                leave(partition, "out of disk space or file descriptors");
            }
        }
    }
}
