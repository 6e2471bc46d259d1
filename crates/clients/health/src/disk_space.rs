//! Finds replicas and voters on disks that are full or have failed. The metadata call them in sync until they have to
//! write something.

use std::path::Path;

use client::{
    Admin,
    admin::LogDir,
    cluster::{Node, Partition, Topic},
};
use protocol::{
    messages::describe_log_dirs::DescribeLogDirsRequest,
    sorted::SortedSet,
    types::{BrokerId, TopicPartition},
};
use tokio::time::{Instant, timeout};

use super::{
    Brokers, Limits, MinIsr, Total,
    brokers::{is_crowded, is_crowded_volume},
    join_all,
    replica_lag::holder,
    response_timeout, timeouts,
};

/// Why a node cannot write to a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskTrouble {
    Full,
    Failed,
    Stalled,
    /// The disk works, but the node cannot open the log, for example for lack of open files.
    ClosedLog,
}

impl Brokers {
    /// Asks brokers for all that decides whether they can write to their logs.
    pub async fn look_at_disks(&mut self, admin: &Admin, ids: &[BrokerId], topics: &[Topic]) {
        self.look_at(admin, ids.iter().copied()).await;
        // Without an answer, the other checks still hold.
        self.look_for_offline_logs(admin, topics, Instant::now() + response_timeout(admin)).await;
        self.ask_for_limits(admin, self.dirs.keys().copied().collect()).await;
    }

    /// Asks the brokers whose disks are about to be full how much of them they keep free.
    pub async fn look_for_full_disks(&mut self, admin: &Admin) {
        let crowded = self.dirs.iter().filter(|(_, dirs)| dirs.iter().any(is_crowded)).map(|(id, _)| *id).collect();
        self.ask_for_limits(admin, crowded).await;
    }

    /// The same for brokers that have not been looked at. Only those with little room have to list their replicas.
    /// Returns the brokers whose disks are not known.
    pub async fn probe_disks(&mut self, admin: &Admin, ids: &SortedSet<BrokerId>) -> SortedSet<BrokerId> {
        let asked = ids.iter().filter(|id| self.is_up(**id) && self.is_reachable(**id));
        let found = join_all(asked.map(async |id| (*id, lacks_room(admin, *id).await))).await;
        self.look_at(admin, found.iter().filter(|(_, lacks)| *lacks == Some(true)).map(|(id, _)| *id)).await;
        self.look_for_full_disks(admin).await;
        ids.iter().copied().filter(|id| !found.contains(&(*id, Some(false))) && self.dirs(*id).is_empty()).collect()
    }

    /// Finds the logs that these brokers cannot open. One that takes long to list its replicas is not called silent.
    /// Returns the [sizes](Self::topic_sizes) of the topics on these brokers.
    pub async fn probe_logs(&mut self, admin: &Admin, ids: &SortedSet<BrokerId>, topics: &[Topic]) -> Vec<Total> {
        let mut asked = Self { up: self.up.clone(), unreachable: self.unreachable.clone(), ..Self::default() };
        asked
            .describe_dirs(admin, ids.iter().copied(), None, response_timeout(admin) + timeouts::for_replicas(topics))
            .await;
        asked.look_for_offline_logs(admin, topics, Instant::now() + response_timeout(admin)).await;
        let sizes = asked.topic_sizes(topics);
        for (partition, brokers) in asked.offline_logs {
            self.offline_logs.entry(partition).or_default().extend(brokers);
        }
        self.waiting_logs.extend(asked.waiting_logs);
        sizes
    }

    async fn ask_for_limits(&mut self, admin: &Admin, ids: Vec<BrokerId>) {
        let ask = async |id| Some((id, timeout(response_timeout(admin), Limits::of(admin, id)).await.ok()?.ok()?));
        self.limits.extend(join_all(ids.into_iter().map(ask)).await.into_iter().flatten());
    }

    fn trouble_of(&self, id: BrokerId, dir: &LogDir) -> Option<DiskTrouble> {
        let is_full = || self.limits.get(&id).unwrap_or(&Limits::ASSUMED).is_full(dir);
        match () {
            () if dir.error.is_some() => Some(DiskTrouble::Failed),
            () if dir.usable_bytes == Some(0) || is_full() => Some(DiskTrouble::Full),
            () => None,
        }
    }

    /// Whether a full disk explains that a broker has given up a log. Without a reserve, the last blocks stay free.
    pub(crate) fn may_lack_room(&self, id: BrokerId) -> bool {
        let is_full = |dir| Limits::ASSUMED.is_full(dir) || self.trouble_of(id, dir) == Some(DiskTrouble::Full);
        self.dirs(id).iter().any(is_full)
    }

    /// Why a broker cannot write to its replica of a partition, as far as we know.
    pub fn trouble_of_replica(&self, id: BrokerId, topic: &str, partition: i32) -> Option<DiskTrouble> {
        if self.offline_logs(topic, partition).contains(&id) {
            return Some(self.why_closed(id, topic, partition));
        }
        let dirs = self.dirs(id);
        let any = dirs.iter().find_map(|dir| self.trouble_of(id, dir))?;
        // A directory that has failed lists no replicas.
        holder(dirs, &TopicPartition::new(topic, partition)).map_or(Some(any), |(dir, _)| self.trouble_of(id, dir))
    }

    /// The log directory that also has the metadata log of a broker. No request describes any other directory.
    pub(crate) fn metadata_dir(&self, id: BrokerId) -> Option<&LogDir> {
        let path = Path::new(self.limits.get(&id)?.metadata_dir.as_ref()?);
        // The config may be a relative path.
        self.dirs(id).iter().find(|dir| path.starts_with(&dir.path) || Path::new(&dir.path).ends_with(path))
    }

    /// Why a broker probably cannot write to its metadata log. A directory of its own may be on any disk that is full.
    pub fn trouble_of_voter(&self, id: BrokerId) -> Option<DiskTrouble> {
        match self.metadata_dir(id) {
            Some(dir) => self.trouble_of(id, dir),
            None => self.dirs(id).iter().filter_map(|dir| self.trouble_of(id, dir)).find(|it| *it == DiskTrouble::Full),
        }
    }

    /// The replicas of a partition that count as in sync, and are on a full disk.
    pub fn on_full_disks(&self, topic: &str, partition: &Partition) -> Vec<BrokerId> {
        let is_full = |id: &BrokerId| self.trouble_of_replica(*id, topic, partition.index) == Some(DiskTrouble::Full);
        partition.isr.iter().copied().filter(is_full).collect()
    }

    /// Whether a partition needs such a replica to take records. Internal topics use the reserve of the disk.
    pub fn needs_full_disk(&self, topic: &Topic, partition: &Partition, min_isr: MinIsr) -> bool {
        !topic.internal
            && self.cannot_give_way(&topic.name, partition, &self.on_full_disks(&topic.name, partition), min_isr)
    }

    /// Whether one of the `full` replicas in sync has to stay. Only one replica of a partition leaves its place to the
    /// others, and only if these are enough.
    pub(crate) fn cannot_give_way(
        &self,
        topic: &str,
        partition: &Partition,
        full: &[BrokerId],
        min_isr: MinIsr,
    ) -> bool {
        let has_left = |id: &BrokerId| self.is_up(*id) && !partition.isr.contains(id);
        let stays = |id| partition.isr.contains(&id) && !full.contains(&id);
        !full.is_empty()
            && (full.len() > 1
                || partition.isr.len() - 1 < min_isr.replicas
                || !self.racks_of(topic, partition).satisfy(min_isr.racks, stays)
                || partition.offline.iter().any(has_left))
    }

    /// The free space on all disks of a broker. Brokers do not say which directories share a disk, so those count as
    /// one whose size and free space are the same to the byte. A cordoned directory counts only if all are cordoned.
    pub(crate) fn usable_bytes(&self, id: BrokerId) -> Option<i64> {
        let open = self.dirs(id).iter().filter(|dir| !dir.is_cordoned || self.is_cordoned(id));
        let disks = open.map(|dir| (dir.total_bytes, dir.usable_bytes)).collect::<SortedSet<_>>();
        disks.iter().map(|(_, free)| *free).reduce(|a, b| Some(a? + b?)).flatten()
    }
}

/// Whether a disk of a broker is about to be full; `None` if it does not say.
async fn lacks_room(admin: &Admin, id: BrokerId) -> Option<bool> {
    let request = DescribeLogDirsRequest { topics: Some(Vec::new()) };
    let answer = timeout(response_timeout(admin), admin.cluster().call(Node::Broker(id), &request)).await.ok()?.ok()?;
    let response = answer.read::<DescribeLogDirsRequest<'_>>().ok()?;
    let known = response.results.iter().filter(|dir| dir.total_bytes >= 0 && dir.usable_bytes >= 0);
    known.map(|dir| is_crowded_volume(dir.total_bytes, dir.usable_bytes)).reduce(|a, b| a || b)
}
