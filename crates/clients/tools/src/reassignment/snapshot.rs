//! The cluster state that reassignments are planned from.

use std::hash::Hash;

use client::{
    Admin,
    admin::{AdminError, ClusterNode, LogDir},
    cluster::{ClusterError, Topic},
};
use health::{lists_all, may_have_hidden_topics};
use metadata::balance::{self, Broker, Described, Disk, Plan as Moves, Role};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};
use tools_common::{Error, acls_hide_topics};

use super::{ReassignmentGuard, Warning, throttle};

/// Why a broker takes no part in reassignments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Exclusion {
    #[error("is down")]
    Down,
    #[error("is unreachable")]
    Unreachable,
    #[error("has no online log directory")]
    LogDirsOffline,
    #[error("is cordoned")]
    Cordoned,
}

/// The planner's model of the cluster, and what else the executor needs.
#[derive(Default)]
pub(super) struct Snapshot {
    pub(super) cluster: balance::Cluster,
    /// Brokers that can neither gain nor lose replicas.
    pub(super) excluded: SortedMap<BrokerId, Exclusion>,
    /// Brokers that responded.
    pub(super) up: SortedSet<BrokerId>,
    pub(super) cordoned: SortedSet<BrokerId>,
    /// Includes replicas that are being removed.
    pub(super) replica_counts: SortedMap<BrokerId, usize>,
    /// Partitions with an active reassignment.
    pub(super) moving: SortedSet<TopicPartition>,
    /// Reassignments that lower the replication factor. They complete only once all remaining replicas are in sync.
    shrinking: SortedSet<TopicPartition>,
    /// Only for brokers with several log directories.
    pub(super) dirs: SortedMap<BrokerId, Vec<LogDir>>,
    /// Partitions whose leader cannot open the log, and that leader. They appear empty and cannot be copied.
    pub(super) unopened: SortedMap<TopicPartition, BrokerId>,
}

/// The size of each replica.
type Sizes = SortedMap<TopicPartition, Vec<(BrokerId, u64)>>;

impl Snapshot {
    /// An unreachable broker counts as down instead of failing the call, since failures are a common reason to
    /// reassign partitions.
    pub(super) async fn fetch(admin: &Admin, drained: &[BrokerId]) -> Result<Self, Error> {
        let (mut brokers, mut excluded, mut sizes) = (SortedMap::new(), SortedMap::new(), Sizes::new());
        let (mut up, mut cordoned) = (SortedSet::new(), SortedSet::new());
        let (mut dirs, mut lost, mut listed) = (SortedMap::new(), None, SortedSet::new());
        for node in admin.repeating(async || admin.describe_cluster().await).await?.nodes {
            let (id, is_drained) = (node.id, drained.contains(&node.id));
            let excluded_as =
                |exclusion| (Broker { role: Role::Down, rack: node.rack.clone(), disk: None }, Some(exclusion));
            let response = if node.fenced { None } else { Some(describe_dirs(admin, id).await) };
            let (broker, exclusion) = match response {
                None => excluded_as(Exclusion::Down),
                Some(Err(error)) if error.is_of_lost_broker() || is_drained && is_unreachable(&error) => {
                    lost = lost.or((!is_drained).then_some(error));
                    excluded_as(Exclusion::Unreachable)
                }
                Some(response) => {
                    let (found, avoids_full_disks) = response?;
                    up.insert(id);
                    listed.extend(lists_all(&found).then_some(id));
                    let model = model_broker(&node, &found, avoids_full_disks, &mut sizes);
                    if found.len() > 1 {
                        dirs.insert(id, found);
                    }
                    model
                }
            };
            if broker.role == Role::Cordoned {
                cordoned.insert(id);
            }
            if is_drained {
                brokers.insert(id, Broker { role: Role::Drained, ..broker });
                continue;
            }
            if let Some(exclusion) = exclusion {
                excluded.insert(id, exclusion);
            }
            brokers.insert(id, broker);
        }
        // If no broker responds, the problem is more likely on the client's side.
        if let Some(error) = lost.filter(|_| up.is_empty()) {
            return Err(error.into());
        }
        // Fetch topics after sizes, or a topic created in between would appear to be hidden by ACLs.
        let moves = admin.repeating(async || admin.reassignments().await).await?;
        let topics = admin.repeating(async || admin.topics(None).await).await?;
        check_nothing_is_hidden(admin, &topics, sizes.keys()).await?;
        // The broker would be reported as empty while it may hold the only replica of a hidden topic.
        if let Some(id) = drained.iter().find(|id| brokers.contains_key(id) && !listed.contains(id))
            && admin.repeating(async || acls_hide_topics(admin).await).await?
        {
            return Err(AdminError::from(may_have_hidden_topics(*id)).into());
        }
        let (mut partitions, mut replica_counts) = (SortedMap::new(), SortedMap::new());
        for topic in &topics {
            for partition in &topic.partitions {
                let name = TopicPartition::new(&*topic.name, partition.index);
                for id in &partition.replicas {
                    *replica_counts.entry(*id).or_insert(0) += 1;
                    // Apache Kafka before 4.0 does not list brokers that are down.
                    if !brokers.contains_key(id) {
                        let role = if drained.contains(id) { Role::Drained } else { Role::Down };
                        brokers.insert(*id, Broker { role, ..Broker::default() });
                        excluded.insert(*id, Exclusion::Down);
                    }
                }
                let moving = moves.get(&name);
                let described = Described {
                    replicas: &partition.replicas,
                    in_sync: &partition.isr,
                    leader: partition.leader,
                    adding: moving.map_or(&[], |moving| &moving.adding),
                    removing: moving.map_or(&[], |moving| &moving.removing),
                    sizes: sizes.get(&name).map_or(&[], Vec::as_slice),
                };
                partitions.insert(name, described.planned(!drained.is_empty()));
            }
        }
        let unopened = unopened(admin, &partitions, &sizes, &up).await;
        let shrinking = moves.iter().filter(|(_, one)| one.adding.len() < one.removing.len());
        let shrinking = shrinking.map(|(name, _)| name.clone()).collect();
        let moving = moves.into_keys().collect();
        Ok(Self {
            cluster: balance::Cluster { brokers, partitions },
            excluded,
            up,
            cordoned,
            replica_counts,
            moving,
            shrinking,
            dirs,
            unopened,
        })
    }

    /// Allows under-replicated partitions to move, because the user named them explicitly.
    pub(super) fn unpin_unhealthy(&mut self) {
        for (name, partition) in &mut self.cluster.partitions {
            partition.stays = self.moving.contains(name);
        }
    }

    pub(super) fn down(&self) -> SortedSet<BrokerId> {
        self.cluster.brokers.iter().filter(|(_, broker)| broker.role == Role::Down).map(|(id, _)| *id).collect()
    }

    /// Offline or under-replicated partitions that balancing skips, other than those on excluded brokers.
    pub(super) fn unhealthy(&self) -> Vec<&balance::Partition> {
        let staying = self.cluster.partitions.iter().filter(|(name, one)| one.stays && !self.moving.contains(name));
        staying
            .map(|(_, one)| one)
            .filter(|one| !one.replicas.iter().any(|id| self.excluded.contains_key(id)))
            .collect()
    }

    pub(super) fn unopened_warning(&self) -> Option<Warning> {
        (!self.unopened.is_empty()).then(|| Warning::UnopenedLogs(self.unopened.keys().cloned().collect()))
    }

    /// Whether a partition's active or planned reassignment cannot complete without the broker. With `fixed` moves,
    /// other partitions are irrelevant.
    fn waits_for(&self, id: BrokerId, name: &TopicPartition, fixed: Option<&Moves>) -> bool {
        let partition = &self.cluster.partitions[name];
        let has_replica = partition.replicas.contains(&id);
        let holds_up_move =
            partition.arriving.iter().any(|(to, _)| *to == id) || has_replica && self.shrinking.contains(name);
        let Some(moves) = fixed else { return holds_up_move };
        moves.changes.get(name).is_some_and(|change| {
            holds_up_move || change.to.contains(&id) && (!has_replica || change.to.len() < partition.replicas.len())
        })
    }

    pub(super) fn exclusion(&self, id: BrokerId) -> Exclusion {
        self.excluded.get(&id).copied().unwrap_or(Exclusion::Down)
    }

    /// One warning for each broker that is down and has not been `reported` yet.
    pub(super) fn down_warnings(&self, reported: &SortedSet<BrokerId>, fixed: Option<&Moves>) -> Vec<Warning> {
        let warning = |&broker: &BrokerId| {
            let blocked = self.cluster.partitions.keys().filter(|name| self.waits_for(broker, name, fixed));
            Warning::BrokerDown { broker, state: self.exclusion(broker), blocked: Some(blocked.cloned().collect()) }
        };
        self.down().difference(reported).map(warning).collect()
    }

    /// What a balance or drain goal depends on. Sizes and leaders drift constantly, so they are left out.
    pub(super) fn topology(&self) -> impl Hash {
        let brokers = self.cluster.brokers.iter().map(|(id, broker)| (id.0, broker.role as u8, &broker.rack));
        (brokers.collect::<Vec<_>>(), self.cluster.partitions.len())
    }

    /// Rejects a goal if brokers were added or removed since it was `planned`. A broker that only went down does not
    /// make it stale: the executor handles that at any time.
    pub(super) fn check_same_brokers(&self, planned: &Self) -> Result<(), Error> {
        let is_same = self.cluster.brokers.keys().eq(planned.cluster.brokers.keys());
        if is_same { Ok(()) } else { Err(Error::stale_plan("brokers were added or removed since the plan was made")) }
    }
}

/// Checks the partitions that are missing from their leader's log directories. Most are just being created.
async fn unopened(
    admin: &Admin,
    partitions: &SortedMap<TopicPartition, balance::Partition>,
    sizes: &Sizes,
    up: &SortedSet<BrokerId>,
) -> SortedMap<TopicPartition, BrokerId> {
    let mut unlisted = SortedMap::<BrokerId, SortedSet<TopicPartition>>::new();
    for (name, partition) in partitions {
        let is_listed = |id: &BrokerId| sizes.get(name).is_some_and(|all| all.iter().any(|(holder, _)| holder == id));
        if let Some(leader) = partition.leader.filter(|id| up.contains(id) && !is_listed(id)) {
            unlisted.entry(leader).or_default().insert(name.clone());
        }
    }
    let mut found = SortedMap::new();
    for (id, names) in unlisted {
        found.extend(admin.closed_logs(id, &names).await.unwrap_or_default().into_iter().map(|(name, _)| (name, id)));
    }
    found
}

fn is_unreachable(error: &AdminError) -> bool {
    matches!(error, AdminError::Cluster(ClusterError::Broker { .. }))
}

/// A broker's log directories, and whether it avoids the full ones when it places replicas.
async fn describe_dirs(admin: &Admin, id: BrokerId) -> Result<(Vec<LogDir>, bool), AdminError> {
    let dirs = admin.describe_log_dirs(id).await?;
    // Showing a plan must not require the DescribeConfigs permission.
    let avoids_full_disks = dirs.len() > 1 && throttle::is_milena(admin, id).await.unwrap_or(false);
    Ok((dirs, avoids_full_disks))
}

/// Converts a broker for the planner, and records its replica sizes.
fn model_broker(
    node: &ClusterNode,
    dirs: &[LogDir],
    avoids_full_disks: bool,
    sizes: &mut Sizes,
) -> (Broker, Option<Exclusion>) {
    for replica in dirs.iter().flat_map(|dir| &dir.replicas).filter(|replica| !replica.is_future) {
        let size = u64::try_from(replica.size).unwrap_or(0);
        sizes.entry(replica.partition.clone()).or_default().push((node.id, size));
    }
    let open = dirs.iter().filter(|dir| dir.error.is_none() && !dir.is_cordoned).collect::<Vec<_>>();
    let (role, disk, exclusion) = match () {
        () if dirs.iter().all(|dir| dir.error.is_some()) => (Role::Down, None, Some(Exclusion::LogDirsOffline)),
        () if open.is_empty() => (Role::Cordoned, None, Some(Exclusion::Cordoned)),
        () if avoids_full_disks => (Role::Open, pooled_disk(&open), None),
        () => (Role::Open, disk(&open), None),
    };
    (Broker { role, rack: node.rack.clone(), disk }, exclusion)
}

/// Combines the disks of a broker that avoids full ones, so their free space adds up.
fn pooled_disk(dirs: &[&LogDir]) -> Option<Disk> {
    let disks = dirs.iter().map(|dir| disk(&[dir])).collect::<Option<Vec<_>>>()?;
    let has_room = disks.iter().any(|disk| !disk.is_full());
    // The planner reserves a tenth of the total. A full disk's shortfall must not count against the others.
    let free = disks.iter().map(|disk| if has_room { disk.free.max(disk.total / 10) } else { disk.free });
    Some(Disk { total: disks.iter().map(|disk| disk.total).sum(), free: free.sum() })
}

/// Combines disks for Apache Kafka, which places replicas on all of them, so the fullest is the limit.
pub(super) fn disk(dirs: &[&LogDir]) -> Option<Disk> {
    let bytes = |part: fn(&LogDir) -> Option<i64>| {
        dirs.iter().map(|dir| part(dir).and_then(|bytes| u64::try_from(bytes).ok())).collect::<Option<Vec<_>>>()
    };
    let (total, free) = (bytes(|dir| dir.total_bytes)?, bytes(|dir| dir.usable_bytes)?);
    Some(Disk { total: total.iter().sum(), free: free.iter().min()? * free.len() as u64 })
}

/// A topic that the user may not describe is missing from Metadata, but still appears in DescribeLogDirs.
async fn check_nothing_is_hidden(
    admin: &Admin,
    topics: &[Topic],
    stored: impl Iterator<Item = &TopicPartition>,
) -> Result<(), Error> {
    let known = topics.iter().map(|topic| &*topic.name).collect::<SortedSet<_>>();
    let unknown = stored.map(|partition| &*partition.topic).filter(|name| !known.contains(name));
    let unknown = unknown.collect::<SortedSet<_>>().iter().copied().collect::<Vec<_>>();
    if unknown.is_empty() {
        return Ok(());
    }
    // A topic that was just deleted is missing too.
    let asked = admin.topics(Some(&unknown)).await?;
    let hidden = asked.iter().filter(|topic| topic.error == ErrorCode::TOPIC_AUTHORIZATION_FAILED).count();
    if hidden > 0 {
        return Err(ReassignmentGuard::HiddenTopics(hidden).into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_with_a_full_and_an_empty_disk_has_the_room_of_the_empty_one() {
        let dir = |total, free| LogDir {
            path: String::new(),
            error: None,
            total_bytes: Some(total),
            usable_bytes: Some(free),
            is_cordoned: false,
            replicas: Vec::new(),
        };
        let disk = pooled_disk(&[&dir(100_000, 10), &dir(2000, 2000)]);
        let brokers = [(BrokerId(1), Broker { disk, ..Broker::default() })].into();
        assert_eq!(balance::Cluster { brokers, ..Default::default() }.room()[&BrokerId(1)], 1800);
    }
}
