//! The topic configs `*.replication.throttled.replicas`. Apache Kafka throttles only the replicas listed there.
//!
//! Leftover entries slow down replicas that catch up after a restart. Operators add entries too, so we remove only
//! those of reassignments that we started, waited for or cancelled.

use client::{
    Admin,
    admin::{AdminError, ConfigChange, ConfigOp, ConfigResource, ResourceType},
};
use metadata::balance::{Cluster, Plan as Moves};
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};

const LISTS: [&str; 2] = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
/// The wildcard cannot be combined with other entries.
const ALL: &str = "*";

/// `partition:broker` entries for each of [`LISTS`].
type Entries = [Vec<String>; 2];

/// The entries to remove once their reassignments have completed.
#[derive(Default)]
pub(super) struct ThrottledReplicas(SortedMap<TopicPartition, Entries>);

impl ThrottledReplicas {
    /// Adopts the entries of active reassignments, which an interrupted run may have started.
    pub(super) async fn adopt_active(admin: &Admin) -> Result<Self, AdminError> {
        let moves = admin.repeating(async || admin.reassignments().await).await?;
        let (listed, mut own) = (listed(admin, moves.keys()).await?, SortedMap::new());
        for (name, reassignment) in moves {
            let Some([leaders, followers]) = listed.get(&name.topic) else { continue };
            let new = entries(&name, reassignment.adding.iter());
            if !new.is_empty() && new.iter().all(|entry| followers.contains(entry)) {
                let prefix = format!("{}:", name.partition);
                own.insert(name, [leaders.iter().filter(|entry| entry.starts_with(&prefix)).cloned().collect(), new]);
            }
        }
        Ok(Self(own))
    }

    pub(super) fn restricted_to(mut self, moves: &Moves) -> Self {
        self.0.retain(|name, _| moves.changes.contains_key(name));
        self
    }

    /// Throttles the source and destination replicas of the partitions that are about to be copied.
    pub(super) async fn add(
        &mut self,
        admin: &Admin,
        cluster: &Cluster,
        started: &SortedMap<TopicPartition, Vec<BrokerId>>,
    ) -> Result<(), AdminError> {
        let (listed, mut topics) = (listed(admin, started.keys()).await?, SortedMap::<&str, Entries>::new());
        for (name, to) in started {
            let from = &cluster.partitions[name].replicas;
            let wanted = [entries(name, from.iter()), entries(name, to.iter().filter(|id| !from.contains(id)))];
            let Some(listed) = listed.get(&name.topic).filter(|_| !wanted[1].is_empty()) else { continue };
            for (list, mut new) in wanted.into_iter().enumerate() {
                new.retain(|entry| !listed[list].iter().any(|old| old == entry || old == ALL));
                self.0.entry(name.clone()).or_default()[list].extend(new.iter().cloned());
                topics.entry(&name.topic).or_default()[list].extend(new);
            }
        }
        for (topic, new) in topics {
            alter(admin, topic, new, [ConfigOp::Append; 2]).await?;
        }
        Ok(())
    }

    /// Removes the entries of reassignments that are no longer active.
    pub(super) async fn clear(mut self, admin: &Admin) -> Result<(), AdminError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let moves = admin.repeating(async || admin.reassignments().await).await?;
        self.0.retain(|name, _| !moves.contains_key(name));
        for (topic, listed) in listed(admin, self.0.keys()).await? {
            let of_topic = || self.0.iter().filter(|(name, _)| name.topic == topic);
            let own: Entries = [0, 1].map(|list| of_topic().flat_map(|(_, own)| own[list].iter().cloned()).collect());
            let is_all_own = |list: usize| listed[list].iter().all(|entry| own[list].contains(entry));
            let ops = [0, 1].map(|list| if is_all_own(list) { ConfigOp::Delete } else { ConfigOp::Subtract });
            alter(admin, &topic, own, ops).await?;
        }
        Ok(())
    }
}

fn entries<'a>(name: &TopicPartition, brokers: impl Iterator<Item = &'a BrokerId>) -> Vec<String> {
    brokers.map(|id| format!("{}:{id}", name.partition)).collect()
}

/// The current entries, by topic.
async fn listed(
    admin: &Admin,
    names: impl Iterator<Item = &TopicPartition>,
) -> Result<SortedMap<String, Entries>, AdminError> {
    let mut topics = names.map(|name| &*name.topic).collect::<Vec<_>>();
    topics.dedup();
    let configs = admin.repeating(async || admin.describe_topic_configs(&topics, LISTS).await).await?;
    let split = |list: String| list.split(',').map(str::trim).filter(|one| !one.is_empty()).map(String::from).collect();
    Ok(configs.into_iter().map(|(topic, lists)| (topic, lists.map(split))).collect())
}

async fn alter(admin: &Admin, topic: &str, entries: Entries, ops: [ConfigOp; 2]) -> Result<(), AdminError> {
    let lists = LISTS.into_iter().zip(entries).zip(ops).filter(|((_, entries), _)| !entries.is_empty());
    let changes = lists.map(|((name, entries), op)| ConfigChange {
        name: name.to_owned(),
        op,
        value: (op != ConfigOp::Delete).then(|| entries.join(",")),
    });
    let (changes, topic) =
        (changes.collect::<Vec<_>>(), ConfigResource { kind: ResourceType::Topic, name: topic.to_owned() });
    if !changes.is_empty() {
        admin.repeating(async || admin.alter_configs(&topic, &changes, false).await).await?;
    }
    Ok(())
}
