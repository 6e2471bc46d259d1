//! The replicas that topics list as limited. Apache Kafka applies [the limit](super::limit) only to these.
//!
//! Entries that stay behind slow down replicas that return after a restart. But operators make their own, so a command
//! removes only those of the moves that it has started, waited for or cancelled.

use anyhow::Result;
use client::{
    Admin,
    admin::{ConfigChange, ConfigOp, ConfigResource, ResourceType},
};
use metadata::balance::{Cluster, Plan};
use protocol::{
    sorted::SortedMap,
    types::{BrokerId, TopicPartition},
};

/// The replicas that are limited as leaders, and as followers.
const LISTS: [&str; 2] = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
/// A list of all replicas. It can have no other entry.
const ALL: &str = "*";

/// Entries such as `7:4`, for each of the two lists.
type Entries = [Vec<String>; 2];

/// The entries to remove when their moves have ended.
#[derive(Default)]
pub(super) struct Lists(SortedMap<TopicPartition, Entries>);

impl Lists {
    /// The entries of the moves that are under way. An earlier run may have begun these.
    pub(super) async fn of_moves(admin: &Admin) -> Result<Self> {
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

    /// Forgets the partitions that a plan does not change.
    pub(super) fn only_of(mut self, plan: &Plan) -> Self {
        self.0.retain(|name, _| plan.changes.contains_key(name));
        self
    }

    /// Lists the old and the new replicas of partitions that get a copy.
    pub(super) async fn add(
        &mut self,
        admin: &Admin,
        cluster: &Cluster,
        started: &SortedMap<TopicPartition, Vec<BrokerId>>,
    ) -> Result<()> {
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

    /// Removes the entries of the moves that have ended.
    pub(super) async fn clear(mut self, admin: &Admin) -> Result<()> {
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

/// What the topics of these partitions list.
async fn listed(admin: &Admin, names: impl Iterator<Item = &TopicPartition>) -> Result<SortedMap<String, Entries>> {
    let mut topics = names.map(|name| &*name.topic).collect::<Vec<_>>();
    topics.dedup();
    let configs = admin.repeating(async || admin.describe_topic_configs(&topics, LISTS).await).await?;
    let split = |list: String| list.split(',').map(str::trim).filter(|one| !one.is_empty()).map(String::from).collect();
    Ok(configs.into_iter().map(|(topic, lists)| (topic, lists.map(split))).collect())
}

/// Changes the lists that have entries.
async fn alter(admin: &Admin, topic: &str, entries: Entries, ops: [ConfigOp; 2]) -> Result<()> {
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
