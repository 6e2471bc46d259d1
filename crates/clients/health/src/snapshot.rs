//! The state of a cluster at one moment. Its submodules do all the I/O, so the rules on top of it need none.

use client::{
    admin::{ClusterDescription, Quorum, TransactionDescription},
    cluster::{Clash, Partition, Topic},
};
use metadata::topic_name::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Timestamp, TopicPartition},
};

use super::{
    Brokers, Fact, Groups, MinIsr, Missing, Offsets, TopicSettings, Total, handshakes::FailedHandshake,
    node_status::NodeStatuses, partitions::UnhealthyPartition, settings::Settings,
};
use crate::active_controller::active;

pub(crate) mod collect;
mod for_stop;
mod quorum;

pub(crate) use collect::late;

/// A node that has not fetched metadata for this long is silent. Nodes fetch about twice a second.
pub(crate) const SILENT_MS: i64 = 2000;

/// What a snapshot was collected for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    Cluster,
    /// Only the topics of `node` and the nodes that it needs. `voters_since` is the time at the quorum's leader when
    /// the collection began.
    Stop {
        node: BrokerId,
        voters_since: Timestamp,
    },
}

/// A cluster at one moment.
#[derive(Debug)]
pub struct ClusterSnapshot {
    pub(crate) scope: Scope,
    /// When it was taken, by the clock of this machine.
    pub taken_at: Timestamp,
    /// The nodes and features. `controller` is `None` if no controller answers.
    pub cluster: ClusterDescription,
    /// The metadata quorum; `None` if no controller answers, or if the cluster does not use KRaft.
    pub quorum: Option<Quorum>,
    /// All topics that we may see, by name.
    pub topics: Vec<Topic>,
    /// The brokers, their disks, and the status that each node reports.
    pub brokers: Brokers,
    /// Whether this client connects with TLS.
    pub(crate) uses_tls: bool,
    /// The brokers that were probed with a new connection, and did not accept it.
    pub(crate) failed_handshakes: SortedMap<BrokerId, FailedHandshake>,
    /// Brokers that advertise the same address.
    pub clashes: Vec<Clash>,
    /// The partitions with a problem, the worst first.
    pub unhealthy: Vec<UnhealthyPartition>,
    /// Where the partitions end.
    pub ends: Offsets,
    /// The groups.
    pub groups: Groups,
    /// How far behind a group has to be, and how long a transaction has to be open, to count as a problem.
    pub overdue_ms: i64,
    pub(crate) settings: Settings,
    /// Those of all topics, as far as we may read them.
    pub(crate) topic_settings: SortedMap<String, TopicSettings>,
    /// The transactions that have been open for too long.
    pub transactions: Vec<TransactionDescription>,
    /// What did not answer.
    pub missing: Vec<Missing>,
}

/// What a broker has to do, and what its disks hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerLoad {
    /// How many partitions it leads.
    pub leaders: usize,
    pub replicas: usize,
    /// The size of its replicas; `None` if it has not answered, or a log directory has failed.
    pub used_bytes: Option<i64>,
    pub usable_bytes: Option<i64>,
}

impl ClusterSnapshot {
    /// A snapshot of the metadata alone.
    pub(crate) fn new(cluster: ClusterDescription, topics: Vec<Topic>, taken_at: Timestamp) -> Self {
        Self {
            scope: Scope::Cluster,
            taken_at,
            brokers: Brokers::of(&cluster.nodes, taken_at),
            ends: Offsets::none(&topics),
            cluster,
            topics,
            quorum: None,
            uses_tls: false,
            failed_handshakes: SortedMap::new(),
            clashes: Vec::new(),
            unhealthy: Vec::new(),
            groups: Groups::default(),
            overdue_ms: 0,
            settings: Settings::default(),
            topic_settings: SortedMap::new(),
            transactions: Vec::new(),
            missing: Vec::new(),
        }
    }

    pub(crate) fn statuses(&self) -> &NodeStatuses {
        &self.brokers.statuses
    }

    /// The time so long before the snapshot.
    pub(crate) fn ago(&self, ms: u64) -> Timestamp {
        Timestamp(self.taken_at.0.saturating_sub_unsigned(ms))
    }

    pub(crate) fn lacks(&self, fact: Fact) -> bool {
        self.missing.iter().any(|missing| missing.what == fact)
    }

    /// The registered brokers, including fenced ones.
    pub(crate) fn broker_ids(&self) -> impl Iterator<Item = BrokerId> {
        self.cluster.nodes.iter().map(|node| node.id)
    }

    pub(crate) fn is_broker(&self, id: BrokerId) -> bool {
        self.broker_ids().any(|broker| broker == id)
    }

    pub(crate) fn is_unavailable_broker(&self, id: BrokerId) -> bool {
        self.is_broker(id) && !self.brokers.is_available(id)
    }

    /// Empty if the quorum is unknown.
    pub(crate) fn voters(&self) -> impl Iterator<Item = BrokerId> {
        self.quorum.iter().flat_map(|quorum| &quorum.voters).map(|voter| voter.id)
    }

    pub(crate) fn is_voter(&self, id: BrokerId) -> bool {
        self.voters().any(|voter| voter == id)
    }

    /// Whether a broker is running, and has just presented an expired certificate.
    pub(crate) fn presents_expired_certificate(&self, id: BrokerId) -> bool {
        self.failed_handshakes.get(&id).is_some_and(|failure| failure.is_expired)
    }

    pub(crate) fn find_topic(&self, name: &str) -> Option<&Topic> {
        self.topics.get(self.topics.binary_search_by(|topic| topic.name.as_str().cmp(name)).ok()?)
    }

    pub(crate) fn find_partition(&self, topic: &str, index: i32) -> Option<(&Topic, &Partition)> {
        let topic = self.find_topic(topic)?;
        Some((topic, &topic.partitions[topic.partitions.binary_search_by_key(&index, |one| one.index).ok()?]))
    }

    /// All partitions, each with its topic.
    pub(crate) fn topic_partitions(&self) -> impl Iterator<Item = (&Topic, &Partition)> {
        self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
    }

    /// The topic's minimum ISR, or Kafka's default if it was not collected.
    pub(crate) fn min_isr(&self, topic: &Topic) -> MinIsr {
        self.topic_settings.get(&topic.name).map_or(MinIsr::of(1), TopicSettings::minimum)
    }

    /// Whether a controller is active, as far as we know.
    #[must_use]
    pub fn has_controller(&self) -> bool {
        self.quorum.as_ref().map_or(self.cluster.controller, active).is_some()
    }

    /// The active controller, if there is one and we know it. With a quorum, brokers name any broker as controller.
    #[must_use]
    pub fn controller(&self) -> Option<BrokerId> {
        match &self.quorum {
            Some(quorum) => active(quorum),
            None => self.cluster.controller.filter(|_| !self.lacks(Fact::Quorum)),
        }
    }

    /// Whether we know which partitions are being moved.
    pub(crate) fn knows_moves(&self) -> bool {
        self.has_controller() && !self.lacks(Fact::Reassignments)
    }

    /// Whether we know `min.insync.replicas` of all topics that lack replicas.
    pub(crate) fn knows_min_isr(&self) -> bool {
        let mut lacking =
            self.topics.iter().filter(|one| one.partitions.iter().any(|p| p.isr.len() < p.replicas.len()));
        lacking.all(|topic| self.topic_settings.contains_key(&topic.name))
    }

    /// The records that were written to each topic in a second, since an earlier snapshot. Leaves out the topics of
    /// which an end is not known.
    #[must_use]
    pub fn rates(&self, before: &Self) -> SortedMap<String, f64> {
        let seconds = (self.taken_at.0 - before.taken_at.0).max(1) as f64 / 1000.0;
        let written = |(place, topic): (usize, &Topic)| {
            let old = before.topics.binary_search_by(|old| old.name.cmp(&topic.name)).ok()?;
            let count = (0..topic.partitions.len()).map(|partition| {
                // After a topic has been created again, it ends before the old one.
                Some((self.ends.get((place, partition))?.0 - before.ends.get((old, partition))?.0).max(0))
            });
            Some((topic.name.clone(), count.sum::<Option<i64>>()? as f64 / seconds))
        };
        self.topics.iter().enumerate().filter_map(written).collect()
    }

    /// Whether groups may be missing, because a coordinator has not answered or there is none for some of them.
    #[must_use]
    pub fn may_lack_groups(&self) -> bool {
        self.lacks_coordinators(Fact::Groups, CONSUMER_OFFSETS)
            || self.missing.iter().any(|missing| !missing.is_denied && missing.what == Fact::GroupOffsets)
    }

    /// The same for transactions.
    #[must_use]
    pub fn may_lack_transactions(&self) -> bool {
        self.lacks_coordinators(Fact::Transactions, TRANSACTION_STATE)
    }

    fn lacks_coordinators(&self, what: Fact, topic: &str) -> bool {
        self.missing.iter().any(|missing| !missing.is_denied && [Fact::Everything, what].contains(&missing.what))
            || self.offline().iter().any(|partition| partition.topic == topic)
    }

    /// Whether ACLs have kept something out of this snapshot.
    #[must_use]
    pub fn is_restricted(&self) -> bool {
        self.missing.iter().any(|missing| missing.is_denied)
    }

    /// Whether ACLs may have kept topics out of it.
    #[must_use]
    pub fn may_lack_topics(&self) -> bool {
        self.missing.iter().any(|one| one.what == Fact::Topics || one.is_denied && one.what == Fact::LogDirs)
    }

    /// How many partitions have a leader that answers, and count a replica as in sync whose broker does not.
    #[must_use]
    pub fn with_silent_replicas(&self) -> usize {
        self.partitions().filter(|partition| self.waits_for_silent_replica(partition)).count()
    }

    pub(crate) fn waits_for_silent_replica(&self, partition: &Partition) -> bool {
        partition.leader.is_some_and(|id| self.brokers.is_reachable(id)) && self.brokers.has_silent_replicas(partition)
    }

    /// Whether a broker takes no new partitions, and has none left.
    #[must_use]
    pub fn is_drained(&self, id: BrokerId) -> bool {
        self.brokers.is_cordoned(id) && self.holds_nothing(id)
    }

    /// Whether we know that a broker has no replicas.
    pub(crate) fn holds_nothing(&self, id: BrokerId) -> bool {
        !self.may_lack_topics() && !self.partitions().any(|partition| partition.replicas.contains(&id))
    }

    /// The partitions of all topics.
    pub fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.topics.iter().flat_map(|topic| &topic.partitions)
    }

    /// Adds up the partitions and the log directories of a broker.
    #[must_use]
    pub fn load(&self, id: BrokerId) -> BrokerLoad {
        let used = self.brokers.dirs(id).iter().map(|dir| self.brokers.used_bytes(id, dir));
        BrokerLoad {
            leaders: self.partitions().filter(|partition| partition.leader == Some(id)).count(),
            replicas: self.partitions().filter(|partition| partition.replicas.contains(&id)).count(),
            used_bytes: used.reduce(|a, b| Some(a? + b?)).flatten(),
            usable_bytes: self.brokers.usable_bytes(id),
        }
    }

    /// The bytes of each topic on all disks.
    #[must_use]
    pub fn topic_sizes(&self) -> SortedMap<&str, Total> {
        self.topics.iter().map(|topic| topic.name.as_str()).zip(self.brokers.topic_sizes(&self.topics)).collect()
    }

    /// The partitions that have no leader who answers.
    pub(crate) fn offline(&self) -> SortedSet<&TopicPartition> {
        let offline = self.unhealthy.iter().filter(|one| one.health.state == super::partitions::State::Offline);
        offline.map(|one| &one.partition).collect()
    }
}

/// The time at the quorum's leader, which counts as having just fetched.
pub(crate) fn leader_clock(quorum: &Quorum) -> i64 {
    quorum.voters.iter().map(|voter| voter.last_fetch.0).max().unwrap_or(0)
}
