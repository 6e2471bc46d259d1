//! Plans how to spread the replicas and leaders of a cluster evenly over its brokers.
//!
//! ```text
//! brokers 1 2 3, and a new one, 4:   a 1 2 3   b 2 3 1   c 3 1 2   d 1 2 3
//! the plan:                          a 4 2 3   b 2 4 1   c 3 1 4              moves three of twelve replicas
//! ```
//!
//! Three figures decide where replicas go: how many bytes a broker holds, how many replicas, and how much producers
//! write to these. [`shares`] says how much of each is fair, [`replicas`] moves replicas towards that, and [`leaders`]
//! then changes which replica comes first, because that one leads. A broker with twice the disk gets twice as much of
//! all.
//!
//! Copying costs more than a small difference, so nothing moves until a figure is 10 % off. Then all of them are
//! brought to within 5 % where possible. So the plan for the result of a plan is empty, and a balanced cluster stays as
//! it is while producers write.
//!
//! The partitions of a broker that is down or cordoned stay where they are. Kafka refuses any reassignment that names a
//! cordoned broker, even one that keeps its replica.
//!
//! [`drain`] empties brokers. [`batch`] says which changes of a plan to start now. After each batch, the caller makes a
//! new plan, because topics, sizes and brokers change meanwhile: first a [`plan`], and then its [`rest`].
//!
//! Kafka has no such planner: `kafka-reassign-partitions --generate` places all replicas anew.

use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};

pub mod batch;
mod described;
pub mod drain;
mod figure;
mod leaders;
mod replicas;
mod shares;
#[cfg(test)]
mod tests;

pub use described::Described;

/// From this part of its share on, a difference is worth a plan.
const WORTH_IT: f64 = 0.1;
/// A plan that has begun goes on until all brokers are this close. This is more than [`CLOSE`], or producers could keep
/// it from ending.
const NEARLY_DONE: f64 = 0.075;
/// A plan brings brokers this close to their shares.
const CLOSE: f64 = 0.05;
/// This part of a disk stays free.
const KEPT_FREE: u64 = 10;
/// Small partitions get this part of what is free, even on a fuller disk.
const FOR_SMALL_ONES: u64 = 100;

/// What a plan is made from.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cluster {
    /// All brokers.
    pub brokers: SortedMap<BrokerId, Broker>,
    /// All partitions.
    pub partitions: SortedMap<TopicPartition, Partition>,
}

/// What a plan may do with a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Replicas may come and go.
    #[default]
    Open,
    /// It is down, or has no disk that works. Its replicas stay.
    Down,
    /// It gets no new replicas. Its own ones stay.
    Cordoned,
    /// All its replicas leave.
    Drained,
}

/// A broker.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Broker {
    /// What a plan may do with it.
    pub role: Role,
    /// `broker.rack`. Brokers without a rack share one.
    pub rack: Option<String>,
    /// Its disks; `None` if unknown. If that is so for any open broker, all get the same share.
    pub disk: Option<Disk>,
}

/// The disks of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    /// Their size in bytes.
    pub total: u64,
    /// How many bytes are free.
    pub free: u64,
}

impl Disk {
    /// Whether there is no room for large replicas.
    #[must_use]
    pub fn is_full(self) -> bool {
        self.free <= self.total / KEPT_FREE
    }

    fn room(self) -> u64 {
        self.free.saturating_sub(self.total / KEPT_FREE).max(self.free / FOR_SMALL_ONES)
    }
}

/// A partition.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Partition {
    /// The brokers that hold it, the preferred leader first. If it is being moved, those that will hold it in the end.
    pub replicas: Vec<BrokerId>,
    /// The replicas in sync.
    pub in_sync: Vec<BrokerId>,
    /// Its leader, if there is one.
    pub leader: Option<BrokerId>,
    /// The size of a replica.
    pub bytes: u64,
    /// How many bytes producers write to it in a second.
    pub written: u64,
    /// Whether it has to stay as it is, for example because it is being moved already.
    pub stays: bool,
    /// The brokers that are getting a copy now, and how many bytes each still lacks.
    pub arriving: Vec<(BrokerId, u64)>,
}

impl Partition {
    /// Whether it is where it was before a move, because the move was cancelled. The replicas may then be in another
    /// order.
    #[must_use]
    pub fn is_back(&self, from: &[BrokerId], to: &[BrokerId]) -> bool {
        let is_on =
            |ids: &[BrokerId]| self.replicas.len() == ids.len() && self.replicas.iter().all(|id| ids.contains(id));
        if is_on(to) { self.replicas == from } else { is_on(from) }
    }
}

/// What a broker holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// The bytes of its replicas.
    pub bytes: u64,
    /// How many bytes arrive there in a second, because producers write them to these partitions.
    pub written: u64,
    /// The number of replicas.
    pub replicas: u64,
    /// Of how many partitions it is the preferred leader.
    pub leaders: u64,
}

/// New replicas for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Its replicas when the plan was made.
    pub from: Vec<BrokerId>,
    /// Its new replicas, the preferred leader first.
    pub to: Vec<BrokerId>,
    /// The size of a replica.
    pub bytes: u64,
}

impl Change {
    /// The brokers that get a copy. There are none if only the leader changes.
    pub fn copies(&self) -> impl Iterator<Item = BrokerId> {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }
}

/// Which partitions to change, so that the brokers hold similar amounts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The changes.
    pub changes: SortedMap<TopicPartition, Change>,
}

impl Plan {
    /// How many replicas are copied.
    #[must_use]
    pub fn copies(&self) -> u64 {
        self.changes.values().map(|change| change.copies().count() as u64).sum()
    }

    /// How many bytes are copied.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.changes.values().map(|change| change.copies().count() as u64 * change.bytes).sum()
    }

    /// The most bytes that a single broker sends or receives, which decides how long the plan takes.
    #[must_use]
    pub fn bytes_of_busiest(&self, cluster: &Cluster) -> u64 {
        let (mut sent, mut received) = (SortedMap::new(), SortedMap::new());
        for (name, change) in &self.changes {
            let leader = cluster.partitions.get(name).and_then(|partition| partition.leader);
            for id in change.copies() {
                *received.entry(id).or_insert(0) += change.bytes;
                *sent.entry(leader).or_insert(0) += change.bytes;
            }
        }
        sent.values().chain(received.values()).copied().max().unwrap_or(0)
    }
}

impl Cluster {
    fn role(&self, id: BrokerId) -> Option<Role> {
        self.brokers.get(&id).map(|broker| broker.role)
    }

    /// How many bytes each open broker has room for, besides the copies that it is getting now.
    #[must_use]
    pub fn room(&self) -> SortedMap<BrokerId, u64> {
        let open = self.brokers.iter().filter(|(_, broker)| broker.role == Role::Open);
        let room = |broker: &Broker| broker.disk.map_or(u64::MAX, Disk::room);
        let mut all = open.map(|(id, broker)| (*id, room(broker))).collect::<SortedMap<_, _>>();
        for (id, left) in self.partitions.values().flat_map(|partition| &partition.arriving) {
            if let Some(room) = all.get_mut(id) {
                *room = room.saturating_sub(*left);
            }
        }
        all
    }

    /// What each broker holds.
    #[must_use]
    pub fn loads(&self) -> SortedMap<BrokerId, Load> {
        let mut loads = self.brokers.keys().map(|id| (*id, Load::default())).collect::<SortedMap<_, _>>();
        for partition in self.partitions.values() {
            for (position, id) in partition.replicas.iter().enumerate() {
                if let Some(load) = loads.get_mut(id) {
                    load.bytes += partition.bytes;
                    load.written += partition.written;
                    load.replicas += 1;
                    load.leaders += u64::from(position == 0);
                }
            }
        }
        loads
    }

    /// The cluster after a plan for it.
    #[must_use]
    pub fn after(&self, plan: &Plan) -> Self {
        let mut after = self.clone();
        for (partition, change) in &plan.changes {
            if let Some(partition) = after.partitions.get_mut(partition) {
                partition.replicas.clone_from(&change.to);
            }
        }
        after
    }
}

/// Makes a plan. It is empty if the cluster is balanced, or if no change would help. The same cluster gets the same
/// plan.
#[must_use]
pub fn plan(cluster: &Cluster) -> Plan {
    planned(cluster, WORTH_IT)
}

/// What is left of a plan, after some of its changes.
#[must_use]
pub fn rest(cluster: &Cluster) -> Plan {
    planned(cluster, NEARLY_DONE)
}

fn planned(cluster: &Cluster, worth_it: f64) -> Plan {
    let mut placed = replicas::Placed::of(cluster, |partition| {
        partition.replicas.iter().all(|id| cluster.role(*id) == Some(Role::Open))
    });
    placed.spread_over_racks();
    placed.level(worth_it);
    let mut lists = placed.into_lists();
    let moves = lists.iter().any(|(name, replicas)| cluster.partitions[*name].replicas != *replicas);
    // Where replicas move, leaders change anyway.
    leaders::level(cluster, &mut lists, if moves { CLOSE } else { worth_it });
    Plan::of(cluster, lists)
}

impl Plan {
    /// The partitions whose replicas differ from those in the cluster.
    fn of(cluster: &Cluster, lists: Vec<(&TopicPartition, Vec<BrokerId>)>) -> Self {
        let changes = lists.into_iter().filter_map(|(name, to)| {
            let partition = &cluster.partitions[name];
            let is_new = partition.replicas != to;
            is_new.then(|| (name.clone(), Change { from: partition.replicas.clone(), to, bytes: partition.bytes }))
        });
        Self { changes: changes.collect() }
    }
}
