//! Empties brokers: all their replicas move to the others.
//!
//! Leaders go first, so that copies are read from healthy disks and not from one that is dying. This only changes the
//! order of the replicas. Then [`drain`] plans the moves. A partition leaves all drained brokers at once, because Kafka
//! refuses a list that names a cordoned broker.
//!
//! In the end, the new replicas [take over](Cluster::with_successors) these leaderships. Otherwise the brokers that
//! stood in would keep them all.
//!
//! Other replicas stay where they are, even if the brokers are not balanced.

use std::fmt;

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};

use super::{Change, Cluster, Partition, Plan, Role, replicas::Placed};

/// Why brokers cannot be emptied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Partitions have more replicas than there would be brokers.
    TooFewBrokers {
        /// How many topics they belong to.
        topics: usize,
        /// The most replicas that one of them has.
        replicas: usize,
        /// How many brokers would remain.
        left: usize,
    },
    /// The other brokers have too little room on their disks.
    NoRoom {
        /// These brokers.
        brokers: Vec<BrokerId>,
        /// How many bytes have to move.
        bytes: u64,
        /// How many of them do not fit.
        without_room: u64,
    },
    /// A partition has no leader to copy from.
    Offline {
        /// The partition.
        partition: TopicPartition,
        /// Its broker, if it has only one replica.
        only_on: Option<BrokerId>,
    },
    /// A partition has another replica on a cordoned broker, so Kafka would refuse to move it.
    AlsoCordoned {
        /// The partition.
        partition: TopicPartition,
        /// That broker.
        broker: BrokerId,
    },
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |ids: &[BrokerId]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        match self {
            Self::TooFewBrokers { left: 0, .. } => f.write_str("no broker would remain for the partitions"),
            Self::TooFewBrokers { topics, replicas, left } => {
                let (topics_have, up_to) = match topics {
                    1 => ("1 topic has".to_owned(), ""),
                    _ => (format!("{topics} topics have"), "up to "),
                };
                let brokers = if *left == 1 { "broker" } else { "brokers" };
                write!(f, "{topics_have} {up_to}{replicas} replicas, and only {left} {brokers} would remain")
            }
            Self::NoRoom { brokers, bytes, without_room } => {
                let units = [("TiB", 1_u64 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20)];
                let (unit, each) = units.into_iter().find(|(_, each)| bytes >= each).unwrap_or(("KiB", 1 << 10));
                // What fits is rounded down and the whole up, so that the two never look the same.
                let tenths = |bytes: u64| bytes as f64 * 10.0 / each as f64;
                let (fits, all) = (tenths(bytes - without_room).floor() / 10.0, tenths(*bytes).ceil() / 10.0);
                let (s, have) = if brokers.len() == 1 { ("", "has") } else { ("s", "have") };
                write!(f, "broker{s} {} {have} free disk space for only {fits:.1} of {all:.1} {unit}", list(brokers))
            }
            Self::Offline { partition, only_on: Some(id) } => {
                write!(f, "{partition} has no leader to replicate from: its only replica is on broker {id}")
            }
            Self::Offline { partition, only_on: None } => write!(f, "{partition} has no leader to replicate from"),
            Self::AlsoCordoned { partition, broker } => {
                write!(
                    f,
                    "{partition} also has a replica on broker {broker}, which is cordoned, so it cannot be reassigned"
                )
            }
        }
    }
}

impl Cluster {
    fn is_drained(&self, id: BrokerId) -> bool {
        self.role(id) == Some(Role::Drained)
    }

    /// The partitions that have a replica on a drained broker.
    fn leaving(&self) -> impl Iterator<Item = (&TopicPartition, &Partition)> {
        self.partitions.iter().filter(|(_, partition)| partition.replicas.iter().any(|id| self.is_drained(*id)))
    }

    /// The partitions that drained brokers prefer to lead, each with another leader. Its replicas stay the same.
    #[must_use]
    pub fn without_drained_leaders(&self) -> Plan {
        let mut leads = self.loads();
        let mut changes = SortedMap::new();
        for (name, partition) in self.leaving().filter(|(_, partition)| !partition.stays) {
            let from = &partition.replicas;
            let is_open = |id: &&BrokerId| self.role(**id) == Some(Role::Open) && partition.in_sync.contains(*id);
            let next = from.iter().filter(is_open).min_by_key(|id| (leads[*id].leaders, **id));
            let Some(next) = next.copied().filter(|_| self.is_drained(from[0])) else { continue };
            leads.entry(next).or_default().leaders += 1;
            let (last, others) =
                from.iter().filter(|id| **id != next).partition::<Vec<_>, _>(|id| self.is_drained(**id));
            let to = [next].into_iter().chain(others).chain(last).collect();
            changes.insert(name.clone(), Change { from: from.clone(), to, bytes: partition.bytes });
        }
        Plan { changes }
    }

    /// Gives partitions that have left drained brokers another preferred leader, where one of their replicas leads
    /// fewer partitions. Their replicas stay the same.
    #[must_use]
    pub fn with_successors(&self, moved: &SortedSet<TopicPartition>) -> Plan {
        let is_open = |id: &BrokerId| self.role(*id) == Some(Role::Open);
        let may_change = |partition: &&Partition| !partition.stays && partition.replicas.iter().all(is_open);
        let lists = moved.iter().filter_map(|name| {
            let partition = self.partitions.get(name).filter(may_change)?;
            Some((name, partition.replicas.clone()))
        });
        let (mut lists, mut leads) = (lists.collect::<Vec<_>>(), self.loads());
        // Each change makes the brokers more even, so this ends.
        let mut has_changed = true;
        while std::mem::take(&mut has_changed) {
            for (name, replicas) in &mut lists {
                let in_sync = &self.partitions[*name].in_sync;
                let able = (1..replicas.len()).filter(|place| in_sync.contains(&replicas[*place]));
                let Some(place) = able.min_by_key(|place| leads[&replicas[*place]].leaders) else { continue };
                let (from, to) = (replicas[0], replicas[place]);
                if leads[&to].leaders + 1 < leads[&from].leaders {
                    replicas.swap(0, place);
                    leads.entry(from).or_default().leaders -= 1;
                    leads.entry(to).or_default().leaders += 1;
                    has_changed = true;
                }
            }
        }
        Plan::of(self, lists)
    }
}

impl Plan {
    /// How many partitions get into fewer racks, because too few racks remain, or too little room in them.
    #[must_use]
    pub fn with_fewer_racks(&self, cluster: &Cluster) -> usize {
        let racks = |replicas: &[BrokerId]| {
            let racks = replicas.iter().filter_map(|id| Some(&cluster.brokers.get(id)?.rack));
            racks.collect::<SortedSet<_>>().len()
        };
        self.changes.values().filter(|change| racks(&change.to) < racks(&change.from)).count()
    }
}

/// Plans how to empty the drained brokers.
///
/// # Errors
/// That is not possible as a whole.
pub fn drain(cluster: &Cluster) -> Result<Plan, Refusal> {
    let open = cluster.room();
    let (mut topics, mut replicas, mut bytes) = (SortedSet::new(), 0, 0);
    for (name, partition) in cluster.leaving().filter(|(_, partition)| !partition.stays) {
        if partition.leader.is_none() {
            let only_on = partition.replicas.first().copied().filter(|_| partition.replicas.len() == 1);
            return Err(Refusal::Offline { partition: name.clone(), only_on });
        }
        if let Some(&broker) = partition.replicas.iter().find(|id| cluster.role(**id) == Some(Role::Cordoned)) {
            return Err(Refusal::AlsoCordoned { partition: name.clone(), broker });
        }
        let leaving = partition.replicas.iter().filter(|id| cluster.is_drained(**id)).count();
        let free = open.keys().filter(|id| !partition.replicas.contains(*id)).count();
        bytes += partition.bytes * leaving as u64;
        if free < leaving {
            topics.insert(&name.topic);
            replicas = replicas.max(partition.replicas.len());
        }
    }
    if !topics.is_empty() {
        return Err(Refusal::TooFewBrokers { topics: topics.len(), replicas, left: open.len() });
    }
    let mut placed = Placed::of(cluster, |partition| partition.replicas.iter().any(|id| cluster.is_drained(*id)));
    let without_room = placed.evacuate(|id| cluster.is_drained(id));
    if without_room > 0 {
        return Err(Refusal::NoRoom { brokers: open.keys().copied().collect(), bytes, without_room });
    }
    Ok(Plan::of(cluster, placed.into_lists()))
}
