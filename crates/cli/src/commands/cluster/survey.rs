//! What the cluster looks like to someone who plans where its replicas go.

use anyhow::{Result, bail};
use client::{
    Admin,
    admin::{AdminError, ClusterNode, LogDir},
    cluster::{ClusterError, Topic},
};
use metadata::balance::{self, Broker, Described, Disk, Plan, Role};
use protocol::{
    ErrorCode,
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};
use tools::{
    cluster::{lists_all, may_have_hidden_topics},
    hidden::may_hide_topics,
};

use super::{limit, waits::some_of};
use crate::{terminal::note, text};

/// A cluster as the planner wants it, and what else has to be known to carry out a plan.
pub(super) struct Survey {
    pub(super) cluster: balance::Cluster,
    /// The brokers whose partitions stay, and why.
    pub(super) closed: SortedMap<BrokerId, &'static str>,
    /// The brokers that are up and answer.
    pub(super) up: SortedSet<BrokerId>,
    /// The brokers that get no new partitions.
    pub(super) cordoned: SortedSet<BrokerId>,
    /// How many replicas each broker has, including those that are leaving it.
    pub(super) held: SortedMap<BrokerId, usize>,
    /// The partitions that are being moved.
    pub(super) moving: SortedSet<TopicPartition>,
    /// Those of them that lose more replicas than they get. Such a move ends only once all that stay are in sync.
    shrinking: SortedSet<TopicPartition>,
    /// The log directories of the brokers that have several.
    pub(super) dirs: SortedMap<BrokerId, Vec<LogDir>>,
    /// The partitions whose leader cannot open the log, with that leader. They look empty, and cannot be copied.
    pub(super) unopened: SortedMap<TopicPartition, BrokerId>,
}

/// The size of a partition's replica on each broker.
type Sizes = SortedMap<TopicPartition, Vec<(BrokerId, u64)>>;

impl Survey {
    /// Asks for everything that the planner needs. A broker that does not answer counts as down: people move replicas
    /// when machines fail.
    pub(super) async fn take(admin: &Admin, drained: &[BrokerId]) -> Result<Self> {
        let (mut brokers, mut closed, mut sizes) = (SortedMap::new(), SortedMap::new(), Sizes::new());
        let (mut up, mut cordoned) = (SortedSet::new(), SortedSet::new());
        let (mut dirs, mut lost, mut listed) = (SortedMap::new(), None, SortedSet::new());
        for node in admin.repeating(async || admin.describe_cluster().await).await?.nodes {
            let (id, is_drained) = (node.id, drained.contains(&node.id));
            let closed_as = |why| (Broker { role: Role::Down, rack: node.rack.clone(), disk: None }, Some(why));
            let answer = if node.fenced { None } else { Some(ask(admin, id).await) };
            let (broker, why) = match answer {
                None => closed_as("is down"),
                Some(Err(error)) if error.is_of_lost_broker() || is_drained && is_unreachable(&error) => {
                    lost = lost.or(Some(error).filter(|_| !is_drained));
                    closed_as("cannot be reached")
                }
                Some(answer) => {
                    let (found, chooses_by_room) = answer?;
                    up.insert(id);
                    listed.extend(lists_all(&found).then_some(id));
                    let looked = look_at(&node, &found, chooses_by_room, &mut sizes);
                    if found.len() > 1 {
                        dirs.insert(id, found);
                    }
                    looked
                }
            };
            if broker.role == Role::Cordoned {
                cordoned.insert(id);
            }
            if is_drained {
                brokers.insert(id, Broker { role: Role::Drained, ..broker });
                continue;
            }
            if let Some(why) = why {
                closed.insert(id, why);
            }
            brokers.insert(id, broker);
        }
        // If none answers, the fault is more likely on this side.
        if let Some(error) = lost.filter(|_| up.is_empty()) {
            return Err(error.into());
        }
        // Topics come after the sizes. Otherwise a topic that was created in between would look like a hidden one.
        let moves = admin.repeating(async || admin.reassignments().await).await?;
        let topics = admin.repeating(async || admin.topics(None).await).await?;
        check_nothing_is_hidden(admin, &topics, sizes.keys()).await?;
        // A broker would be called empty, although its disk may have the only copy of a hidden topic.
        if let Some(id) = drained.iter().find(|id| brokers.contains_key(id) && !listed.contains(id))
            && may_hide_topics(admin).await
        {
            return Err(AdminError::from(may_have_hidden_topics(*id)).into());
        }
        let (mut partitions, mut held) = (SortedMap::new(), SortedMap::new());
        for topic in &topics {
            for partition in &topic.partitions {
                let name = TopicPartition::new(&*topic.name, partition.index);
                for id in &partition.replicas {
                    *held.entry(*id).or_insert(0) += 1;
                    // Apache Kafka before 4.0 does not mention brokers that are down.
                    if !brokers.contains_key(id) {
                        let role = if drained.contains(id) { Role::Drained } else { Role::Down };
                        brokers.insert(*id, Broker { role, ..Broker::default() });
                        closed.insert(*id, "is down");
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
            closed,
            up,
            cordoned,
            held,
            moving,
            shrinking,
            dirs,
            unopened,
        })
    }

    /// Lets partitions move that lack replicas in sync, for a user who has named them.
    pub(super) fn let_unhealthy_ones_move(&mut self) {
        for (name, partition) in &mut self.cluster.partitions {
            partition.stays = self.moving.contains(name);
        }
    }

    /// The brokers that a command has to do without.
    pub(super) fn down(&self) -> SortedSet<BrokerId> {
        self.cluster.brokers.iter().filter(|(_, broker)| broker.role == Role::Down).map(|(id, _)| *id).collect()
    }

    /// The partitions that a balance leaves alone because they lack a leader or replicas in sync. Those of closed
    /// brokers are not among them.
    pub(super) fn unhealthy(&self) -> Vec<&balance::Partition> {
        let staying = self.cluster.partitions.iter().filter(|(name, one)| one.stays && !self.moving.contains(name));
        staying.map(|(_, one)| one).filter(|one| !one.replicas.iter().any(|id| self.closed.contains_key(id))).collect()
    }

    /// Names the partitions that cannot be copied although they have a leader.
    pub(super) fn warn_of_unopened(&self) {
        if !self.unopened.is_empty() {
            let names = some_of(&self.unopened.keys().collect::<Vec<_>>());
            let (log, it) = if self.unopened.len() == 1 { ("log", "it") } else { ("logs", "them") };
            note!("Warning: the {log} of {names} cannot be opened, so no plan can measure or copy {it}.");
        }
    }

    /// Whether the move of a partition, or the change that `plan` has left for it, cannot end without a broker. A
    /// command with a plan waits for no other partition.
    fn waits_for(&self, id: BrokerId, name: &TopicPartition, plan: Option<&Plan>) -> bool {
        let partition = &self.cluster.partitions[name];
        let has_replica = partition.replicas.contains(&id);
        let holds_up_move =
            partition.arriving.iter().any(|(to, _)| *to == id) || has_replica && self.shrinking.contains(name);
        let Some(plan) = plan else { return holds_up_move };
        plan.changes.get(name).is_some_and(|change| {
            holds_up_move || change.to.contains(&id) && (!has_replica || change.to.len() < partition.replicas.len())
        })
    }

    /// Names the brokers that are down, without a word on what follows from that.
    pub(super) fn name_down(&self) {
        for id in self.down().iter() {
            note!("Warning: broker {id} {}.", self.closed.get(id).unwrap_or(&"is down"));
        }
    }

    /// Names the brokers that are down and the moves that wait for them, except brokers that have been named before.
    /// `plan` is that of a command that does not plan again.
    pub(super) fn warn_of_down(&self, named: &SortedSet<BrokerId>, plan: Option<&Plan>) {
        for id in self.down().difference(named) {
            let state = self.closed.get(id).unwrap_or(&"is down");
            let waiting = self.cluster.partitions.keys().filter(|name| self.waits_for(*id, name, plan));
            match &waiting.collect::<Vec<_>>()[..] {
                [] => note!("Warning: broker {id} {state}, so this goes on without it."),
                [name] => note!("Warning: broker {id} {state}, and the move of {name} waits for it."),
                names => note!("Warning: broker {id} {state}, and the moves of {} wait for it.", some_of(names)),
            }
        }
    }
}

/// Asks leaders about the partitions that are missing in their log directories. Most of these are just being created.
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

/// The log directories of a broker, and whether it keeps new replicas away from the full ones among them.
async fn ask(admin: &Admin, id: BrokerId) -> Result<(Vec<LogDir>, bool), AdminError> {
    let dirs = admin.describe_log_dirs(id).await?;
    // A plan can be shown without the right to see configs.
    let chooses_by_room = dirs.len() > 1 && limit::is_ours(admin, id).await.unwrap_or(false);
    Ok((dirs, chooses_by_room))
}

/// A broker, and why its partitions have to stay, if so.
fn look_at(
    node: &ClusterNode,
    dirs: &[LogDir],
    chooses_by_room: bool,
    sizes: &mut Sizes,
) -> (Broker, Option<&'static str>) {
    for replica in dirs.iter().flat_map(|dir| &dir.replicas).filter(|replica| !replica.is_future) {
        let size = u64::try_from(replica.size).unwrap_or(0);
        sizes.entry(replica.partition.clone()).or_default().push((node.id, size));
    }
    let open = dirs.iter().filter(|dir| dir.error.is_none() && !dir.is_cordoned).collect::<Vec<_>>();
    let (role, disk, why) = match () {
        () if dirs.iter().all(|dir| dir.error.is_some()) => (Role::Down, None, Some("has no disk that works")),
        () if open.is_empty() => (Role::Cordoned, None, Some("is cordoned")),
        () if chooses_by_room => (Role::Open, disks_together(&open), None),
        () => (Role::Open, disk(&open), None),
    };
    (Broker { role, rack: node.rack.clone(), disk }, why)
}

/// The disks of a broker as one that has the room of all. A full one takes nothing away from the others.
fn disks_together(dirs: &[&LogDir]) -> Option<Disk> {
    let disks = dirs.iter().map(|dir| disk(&[dir])).collect::<Option<Vec<_>>>()?;
    let has_room = disks.iter().any(|disk| !disk.is_full());
    // The planner keeps a tenth of the whole free, and a full disk is short of its own part of that.
    let free = disks.iter().map(|disk| if has_room { disk.free.max(disk.total / 10) } else { disk.free });
    Some(Disk { total: disks.iter().map(|disk| disk.total).sum(), free: free.sum() })
}

/// The disks of a broker as one. Apache Kafka puts new replicas on each, so the fullest one limits all.
pub(super) fn disk(dirs: &[&LogDir]) -> Option<Disk> {
    let bytes = |part: fn(&LogDir) -> Option<i64>| {
        dirs.iter().map(|dir| part(dir).and_then(|bytes| u64::try_from(bytes).ok())).collect::<Option<Vec<_>>>()
    };
    let (total, free) = (bytes(|dir| dir.total_bytes)?, bytes(|dir| dir.usable_bytes)?);
    Some(Disk { total: total.iter().sum(), free: free.iter().min()? * free.len() as u64 })
}

/// Without the right to see a topic, it is missing in the metadata, but not in the log directories.
async fn check_nothing_is_hidden(
    admin: &Admin,
    topics: &[Topic],
    stored: impl Iterator<Item = &TopicPartition>,
) -> Result<()> {
    let known = topics.iter().map(|topic| &*topic.name).collect::<SortedSet<_>>();
    let unknown = stored.map(|partition| &*partition.topic).filter(|name| !known.contains(name));
    let unknown = unknown.collect::<SortedSet<_>>().iter().copied().collect::<Vec<_>>();
    if unknown.is_empty() {
        return Ok(());
    }
    // The others have been deleted a moment ago.
    let asked = admin.topics(Some(&unknown)).await?;
    let hidden = asked.iter().filter(|topic| topic.error == ErrorCode::TOPIC_AUTHORIZATION_FAILED).count();
    if hidden > 0 {
        let (topics, are) = (text::counted(hidden as i64, "topic"), if hidden == 1 { "is" } else { "are" });
        bail!("{topics} {are} hidden from you, so the plan would be wrong: you need the right to DESCRIBE all topics");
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
        let disk = disks_together(&[&dir(100_000, 10), &dir(2000, 2000)]);
        let brokers = [(BrokerId(1), Broker { disk, ..Broker::default() })].into();
        assert_eq!(balance::Cluster { brokers, ..Default::default() }.room()[&BrokerId(1)], 1800);
    }
}
