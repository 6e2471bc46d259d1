//! The brokers as the cluster sees them and as they are seen from here, and the content of their disks.

use std::time::Duration;

use client::{
    Admin,
    admin::{AdminError, ClusterNode, LogDir},
    cluster::{ClusterError, Node, Partition, Topic},
    connection::CallError,
};
use metadata::racks::ReplicaRacks;
use protocol::{
    sorted::{SortedMap, SortedSet},
    status::DirectoryFault,
    types::{BrokerId, Timestamp, TopicPartition},
};
use tokio::time::{Instant, timeout, timeout_at};

use super::{
    DiskTrouble, Limits, Total, join_all,
    node_status::{self, NodeStatuses},
    replica_lag::holder,
    response_timeout,
    snapshot::late,
    timeouts,
};

/// From this part of a disk on, it is about to be full.
pub(crate) const CROWDED_PERCENT: i64 = 85;

/// A broker that lacks inodes reports less free space than this.
const INODES_AS_BYTES_MAX: i64 = 1 << 20;

/// Whether the volume of a log directory is about to be full.
pub(crate) fn is_crowded(dir: &LogDir) -> bool {
    dir.total_bytes.zip(dir.usable_bytes).is_some_and(|(total, free)| is_crowded_volume(total, free))
}

pub(crate) fn is_crowded_volume(total: i64, free: i64) -> bool {
    total > 0 && ((total - free) as f64 / total as f64 * 100.0) as i64 >= CROWDED_PERCENT
}

/// Whether a broker can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerState {
    Up,
    /// It is fenced.
    Down,
    /// It is not fenced, but does not respond to this machine.
    Unreachable,
}

impl BrokerState {
    /// The state in JSON.
    #[must_use]
    pub fn key(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Down => "down",
            Self::Unreachable => "unreachable",
        }
    }
}

/// How long a broker has been down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Downtime {
    pub ms: u64,
    /// If not, the broker may have crashed long before it was fenced.
    pub is_exact: bool,
    /// If so, its process is running again.
    pub is_fetching_metadata: bool,
}

/// The state of the brokers, and the content of their disks.
#[derive(Debug, Default)]
pub struct Brokers {
    pub(crate) up: SortedSet<BrokerId>,
    /// How long brokers have been down in milliseconds, if known.
    pub(crate) down_ms: SortedMap<BrokerId, i64>,
    /// The brokers that are down, and whose last request is known. The others may have died long before the cluster
    /// noticed it.
    pub(crate) last_heard: SortedSet<BrokerId>,
    /// The brokers that are down according to the cluster, but fetch its metadata.
    pub(crate) fetching_metadata: SortedSet<BrokerId>,
    pub(crate) unreachable: SortedSet<BrokerId>,
    /// The log directories of the brokers that have answered.
    pub(crate) dirs: SortedMap<BrokerId, Vec<LogDir>>,
    /// Those of the brokers whose disks are about to be full, and perhaps of others.
    pub(crate) limits: SortedMap<BrokerId, Limits>,
    /// The brokers that cannot open their log of a partition, although its directory works.
    pub(crate) offline_logs: SortedMap<TopicPartition, Vec<BrokerId>>,
    /// Those of these logs that have not failed, and what they wait for.
    pub(crate) waiting_logs: SortedMap<(BrokerId, TopicPartition), DiskTrouble>,
    /// What the nodes report about themselves.
    pub(crate) statuses: NodeStatuses,
    /// The brokers that partitions are being moved to.
    pub(crate) moves: SortedMap<TopicPartition, Vec<BrokerId>>,
    /// The rack of each registered broker that has one.
    pub(crate) racks: SortedMap<BrokerId, String>,
}

impl Brokers {
    /// The state according to the cluster: the controller takes some seconds to notice a silent broker.
    pub fn of(nodes: &[ClusterNode], now: Timestamp) -> Self {
        let up = nodes.iter().filter(|node| !node.fenced).map(|node| node.id);
        let down_ms = nodes.iter().filter_map(|node| Some((node.id, (now.0 - node.fenced_at?.0).max(0))));
        let racks = nodes.iter().filter_map(|node| Some((node.id, node.rack.clone()?)));
        Self { up: up.collect(), down_ms: down_ms.collect(), racks: racks.collect(), ..Self::default() }
    }

    /// The racks of a partition's replicas.
    pub(crate) fn racks_of(&self, topic: &str, partition: &Partition) -> ReplicaRacks {
        let adding = self.moves_to(topic, partition.index);
        ReplicaRacks::new(&partition.replicas, adding, |id| self.racks.get(&id).map(String::as_str))
    }

    /// Asks which partitions are being moved. Without an answer, their new replicas are reported as lagging.
    /// Returns `false` if no controller answers.
    pub async fn look_for_moves(&mut self, admin: &Admin) -> bool {
        let moves = admin.moves().await;
        let is_silent = matches!(moves, Err(AdminError::Cluster(ClusterError::Call(CallError::TimedOut { .. }))));
        self.moves = moves.unwrap_or_default();
        !is_silent
    }

    /// The brokers that a partition is being moved to.
    pub(crate) fn moves_to(&self, topic: &str, partition: i32) -> &[BrokerId] {
        if self.moves.is_empty() {
            return &[];
        }
        self.moves.get(&TopicPartition::new(topic, partition)).map_or(&[], Vec::as_slice)
    }

    /// Whether replicas of a partition are out of sync. The brokers that it is being moved to do not count yet.
    pub fn lacks_replicas(&self, topic: &str, partition: &Partition) -> bool {
        let coming = self.moves_to(topic, partition.index);
        partition.replicas.iter().any(|replica| !partition.isr.contains(replica) && !coming.contains(replica))
    }

    /// Asks brokers for their log directories. This also shows which brokers cannot be reached from here.
    pub(crate) async fn look_at(&mut self, admin: &Admin, ids: impl IntoIterator<Item = BrokerId>) {
        self.describe_dirs(admin, ids, None, response_timeout(admin)).await;
    }

    /// Like [`Self::look_at`], for the brokers that host `topics`. Their directories list no other replicas.
    pub async fn describe_replicas(&mut self, admin: &Admin, topics: &[Topic]) {
        let ids = topics.iter().flat_map(|topic| &topic.partitions).flat_map(|partition| &partition.replicas);
        self.describe_dirs(admin, ids.copied(), Some(topics), response_timeout(admin) + timeouts::for_replicas(topics))
            .await;
    }

    pub(crate) async fn describe_dirs(
        &mut self,
        admin: &Admin,
        ids: impl IntoIterator<Item = BrokerId>,
        topics: Option<&[Topic]>,
        limit: Duration,
    ) {
        let is_open = |id: &BrokerId| self.is_up(*id) && self.is_reachable(*id) && !self.dirs.contains_key(id);
        let ids = ids.into_iter().filter(is_open).collect::<SortedSet<_>>();
        let asked = ids.iter().map(async |id| (*id, timeout(limit, admin.describe_log_dirs_of(*id, topics)).await));
        for (id, answer) in join_all(asked).await {
            match answer {
                Ok(Ok(dirs)) => _ = self.dirs.insert(id, dirs),
                Err(_) | Ok(Err(AdminError::Cluster(ClusterError::Broker { .. }))) => _ = self.unreachable.insert(id),
                // A broker that is shutting down or refuses the request can be reached.
                Ok(Err(_)) => {}
            }
        }
    }

    /// Requests the status of those brokers whose checks are not known yet.
    pub(crate) async fn request_statuses(&mut self, admin: &Admin, ids: &SortedSet<BrokerId>, by: Instant) {
        let ids =
            ids.iter().copied().filter(|id| self.is_available(*id) && self.statuses.logs(*id).is_none()).collect();
        let reports = node_status::request(admin, ids, by).await;
        self.statuses.0.extend(reports.into_iter().map(|report| (report.node.node_id, report.node)));
    }

    /// Whether a broker has said that it can make no new connection to another one.
    pub(crate) fn is_cut_off(&self, id: BrokerId, other: BrokerId) -> bool {
        self.statuses.peer_failures_of(id).iter().any(|failure| failure.peer == other && !failure.is_controller)
    }

    /// Whether a broker has said that a log directory is gone, although it has not failed yet.
    pub fn has_lost(&self, id: BrokerId, dir: &LogDir) -> bool {
        self.statuses.lost_dirs(id).any(|path| *path == dir.path)
    }

    /// The free inodes of a log directory, if they are so few that the broker reports them in place of its free space.
    pub fn few_inodes(&self, id: BrokerId, dir: &LogDir) -> Option<u64> {
        let count = self.statuses.directory_faults(id).iter().find_map(|fault| match fault {
            DirectoryFault::LowInodes { dir: path, free } if *path == dir.path => Some(free),
            _ => None,
        })?;
        dir.usable_bytes.is_some_and(|free| free < INODES_AS_BYTES_MAX).then_some(*count)
    }

    /// Whether that holds for any of its log directories, so that its free space is not known.
    pub fn lacks_inodes(&self, id: BrokerId) -> bool {
        self.dirs(id).iter().any(|dir| self.few_inodes(id, dir).is_some())
    }

    /// Finds out which brokers cannot be reached from here. Unlike [`Self::look_at`], it costs them next to nothing.
    pub async fn probe(&mut self, admin: &Admin, ids: impl IntoIterator<Item = BrokerId>) {
        let ids = ids.into_iter().collect::<SortedSet<_>>();
        let connect = |id| timeout(response_timeout(admin), admin.cluster().connection(Node::Broker(id)));
        let asked = ids.iter().map(async |id| (!matches!(connect(*id).await, Ok(Ok(_)))).then_some(*id));
        self.unreachable.extend(join_all(asked).await.into_iter().flatten());
    }

    /// Whether the metadata call a replica in sync whose broker does not answer. Without a quorum, they stay that way.
    pub fn has_silent_replicas(&self, partition: &Partition) -> bool {
        self.in_sync(partition) < partition.isr.len()
    }

    /// How many replicas of a partition are in sync, and on a broker that answers.
    pub fn in_sync(&self, partition: &Partition) -> usize {
        partition.isr.iter().filter(|id| self.is_up(**id) && self.is_reachable(**id)).count()
    }

    /// Brokers of which only this is known: they are up.
    pub fn with_up(up: SortedSet<BrokerId>) -> Self {
        Self { up, ..Self::default() }
    }

    /// Notes that a broker does not answer.
    pub fn note_silence(&mut self, id: BrokerId) {
        self.unreachable.insert(id);
    }

    /// Finds the replicas whose log is offline. The metadata do not show them, but they are missing in the log
    /// directories of their broker. So is a replica that is being created, which is why the broker has to confirm it.
    /// Returns the brokers that did not answer.
    pub async fn look_for_offline_logs(
        &mut self,
        admin: &Admin,
        topics: &[Topic],
        by: Instant,
    ) -> Vec<(BrokerId, AdminError)> {
        let asked = self.dirs.iter().map(async |(id, dirs)| {
            let replicas = dirs.iter().flat_map(|dir| &dir.replicas).map(|replica| &replica.partition);
            let listed = replicas.map(|one| (one.topic.as_str(), one.partition)).collect::<SortedSet<_>>();
            let unlisted = topics.iter().flat_map(|topic| {
                let held = topic.partitions.iter().filter(|one| one.replicas.contains(id) && !one.offline.contains(id));
                let unlisted = held.filter(|one| !listed.contains(&(topic.name.as_str(), one.index)));
                unlisted.map(|one| TopicPartition::new(topic.name.as_str(), one.index))
            });
            let unlisted = unlisted.collect::<SortedSet<_>>();
            if unlisted.is_empty() {
                return None;
            }
            Some((*id, timeout_at(by, admin.closed_logs(*id, &unlisted)).await.unwrap_or_else(|_| Err(late()))))
        });
        let (found, mut failures) = (join_all(asked).await, Vec::new());
        for (id, answer) in found.into_iter().flatten() {
            match answer {
                Ok(closed) => self.note_closed_logs(id, closed),
                Err(error) => failures.push((id, error)),
            }
        }
        failures
    }

    /// Notes the logs that have failed, and those that wait for space, a quota or open files.
    fn note_closed_logs(&mut self, id: BrokerId, closed: Vec<(TopicPartition, bool)>) {
        let is_full = self.may_lack_room(id);
        for (partition, has_failed) in closed {
            if !has_failed {
                let trouble = if is_full { DiskTrouble::Full } else { DiskTrouble::ClosedLog };
                self.waiting_logs.insert((id, partition.clone()), trouble);
            }
            self.offline_logs.entry(partition).or_default().push(id);
        }
    }

    /// Why a broker cannot open its log of a partition, which is one of the [offline](Self::offline_logs) ones.
    pub(crate) fn why_closed(&self, id: BrokerId, topic: &str, partition: i32) -> DiskTrouble {
        let has_failed = self.dirs(id).iter().any(|dir| dir.error.is_some());
        let otherwise = if has_failed { DiskTrouble::Failed } else { DiskTrouble::ClosedLog };
        self.waiting_logs.get(&(id, TopicPartition::new(topic, partition))).copied().unwrap_or(otherwise)
    }

    /// Whether a broker cannot open its log of a partition, and does not try again by itself.
    pub(crate) fn has_failed_log(&self, id: BrokerId, topic: &str, partition: i32) -> bool {
        self.offline_logs(topic, partition).contains(&id)
            && !self.waiting_logs.contains_key(&(id, TopicPartition::new(topic, partition)))
    }

    /// The brokers whose log of a partition is offline.
    pub fn offline_logs(&self, topic: &str, partition: i32) -> &[BrokerId] {
        if self.offline_logs.is_empty() {
            return &[];
        }
        self.offline_logs.get(&TopicPartition::new(topic, partition)).map_or(&[], Vec::as_slice)
    }

    /// Whether a broker is up, according to the cluster.
    pub(crate) fn is_up(&self, id: BrokerId) -> bool {
        self.up.contains(&id)
    }

    /// Whether a broker can be reached from here, as far as we know.
    pub fn is_reachable(&self, id: BrokerId) -> bool {
        !self.unreachable.contains(&id)
    }

    /// The log directories of a broker, if it was asked and has answered.
    pub fn dirs(&self, id: BrokerId) -> &[LogDir] {
        self.dirs.get(&id).map_or(&[], Vec::as_slice)
    }

    /// The log directories of all brokers that have responded.
    pub(crate) fn all_dirs(&self) -> impl Iterator<Item = (BrokerId, &LogDir)> {
        self.dirs.iter().flat_map(|(id, dirs)| dirs.iter().map(move |dir| (*id, dir)))
    }

    /// The bytes of the logs in a directory of a broker. `None` if that is not known, because it has failed, or the
    /// broker has a closed log, which no directory lists.
    #[must_use]
    pub fn used_bytes(&self, id: BrokerId, dir: &LogDir) -> Option<i64> {
        let has_closed_logs = self.offline_logs.values().any(|brokers| brokers.contains(&id));
        (dir.error.is_none() && !has_closed_logs).then(|| dir.used_bytes())
    }

    /// The size of each topic on the disks of all its replicas.
    pub(crate) fn topic_sizes(&self, topics: &[Topic]) -> Vec<Total> {
        let mut found = SortedMap::<&str, (i64, usize)>::new();
        for replica in self.dirs.values().flatten().flat_map(|dir| &dir.replicas) {
            let (bytes, replicas) = found.entry(replica.partition.topic.as_str()).or_default();
            *bytes += replica.size;
            *replicas += usize::from(!replica.is_future);
        }
        let sizes = topics.iter().map(|topic| {
            let (known, replicas) = found.get(topic.name.as_str()).copied().unwrap_or_default();
            let all = topic.partitions.iter().map(|partition| partition.replicas.len()).sum::<usize>();
            Total { known, is_whole: replicas >= all && topic.error.is_none() }
        });
        sizes.collect()
    }

    /// The size of a replica, if its broker was asked and has answered.
    pub fn replica_size(&self, id: BrokerId, partition: &TopicPartition) -> Option<i64> {
        holder(self.dirs(id), partition).map(|(_, size)| size)
    }

    /// `None` if the broker is up, or if the cluster does not report when it was fenced.
    pub(crate) fn downtime(&self, id: BrokerId) -> Option<Downtime> {
        Some(Downtime {
            ms: self.down_ms.get(&id)?.unsigned_abs(),
            is_exact: self.last_heard.contains(&id),
            is_fetching_metadata: self.fetching_metadata.contains(&id),
        })
    }

    /// Whether a broker has answered that none of its log directories takes new partitions.
    pub(crate) fn is_cordoned(&self, id: BrokerId) -> bool {
        let mut working = self.dirs(id).iter().filter(|dir| dir.error.is_none()).peekable();
        working.peek().is_some() && working.all(|dir| dir.is_cordoned)
    }

    pub fn state(&self, id: BrokerId) -> BrokerState {
        match () {
            () if !self.is_up(id) => BrokerState::Down,
            () if !self.is_reachable(id) => BrokerState::Unreachable,
            () => BrokerState::Up,
        }
    }

    /// Whether a broker is neither fenced nor unreachable.
    pub fn is_available(&self, id: BrokerId) -> bool {
        self.state(id) == BrokerState::Up
    }
}
