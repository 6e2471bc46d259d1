//! Topics and their partitions.
//!
//! An image and the next one share their topics and partitions, so a clone costs nothing and a change copies only the
//! path to one partition.
//!
//! Source: Kafka `TopicsImage`, `TopicImage`, `PartitionRegistration`.

use std::sync::Arc;

use protocol::{
    stored::metadata::{ClearElrRecord, PartitionChangeRecord, PartitionRecord, TopicRecord},
    types::{BrokerId, LeaderEpoch, Uuid},
};

use super::{Delta, PersistentMap, ReplayError};
use crate::{MetadataRecord, MetadataVersion, topic_name};

/// No leader, in a record.
const NO_LEADER: BrokerId = BrokerId(-1);
/// The leader does not change, in a change record.
const NO_LEADER_CHANGE: BrokerId = BrokerId(-2);

/// Whether a partition had an unclean leader election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LeaderRecoveryState {
    /// The leader was in sync when it was elected, or has recovered since.
    #[default]
    Recovered,
    /// The leader may lack acknowledged records.
    Recovering,
}

impl LeaderRecoveryState {
    /// The code in records.
    #[must_use]
    pub const fn code(self) -> i8 {
        match self {
            Self::Recovered => 0,
            Self::Recovering => 1,
        }
    }

    /// The state with this code; `None` if Kafka has no such code.
    #[must_use]
    pub const fn from_code(code: i8) -> Option<Self> {
        match code {
            0 => Some(Self::Recovered),
            1 => Some(Self::Recovering),
            _ => None,
        }
    }
}

/// The replicas and the leader of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionImage {
    /// The brokers with a replica; the first is the preferred leader.
    pub replicas: Vec<BrokerId>,
    /// The log directory of each replica, in the order of `replicas`; empty before metadata.version 17.
    pub directories: Vec<Uuid>,
    /// The in-sync replicas, which have everything below the high watermark. Empty once the last one has left.
    pub isr: Vec<BrokerId>,
    /// Replicas that a reassignment removes.
    pub removing_replicas: Vec<BrokerId>,
    /// Replicas that a reassignment adds.
    pub adding_replicas: Vec<BrokerId>,
    /// Replicas outside the ISR that still have everything that was acknowledged (KIP-966).
    pub eligible_leader_replicas: Vec<BrokerId>,
    /// Brokers that stopped uncleanly while they were in sync or eligible, and the last leader. If no replica is
    /// eligible any more, their logs are compared before one of them leads. They are forgotten once a leader has shown
    /// that it is alive. Those that a reassignment is adding stay until the partition can commit again, so that a
    /// cancellation does not delete them.
    pub last_known_elr: Vec<BrokerId>,
    /// Replicas that have not been in the ISR since the last unclean election, which may have given up records that
    /// they knew to be committed. Replay derives this list, so only snapshots store it.
    pub superseded_replicas: Vec<BrokerId>,
    /// The first leader epoch after a mirror last stopped copying. Producers from earlier epochs are the source's.
    pub mirror_stop_epoch: Option<LeaderEpoch>,
    /// The leader; `None` while no replica can lead.
    pub leader: Option<BrokerId>,
    /// Whether the leader was elected from outside the ISR and may lack records.
    pub leader_recovery_state: LeaderRecoveryState,
    /// How often the leader changed.
    pub leader_epoch: LeaderEpoch,
    /// How often anything changed.
    pub partition_epoch: i32,
}

impl PartitionImage {
    fn from_record(record: PartitionRecord) -> Result<Self, ReplayError> {
        Ok(Self {
            isr: record.isr.into_iter().map(BrokerId).collect(),
            replicas: record.replicas,
            directories: record.directories,
            removing_replicas: record.removing_replicas,
            adding_replicas: record.adding_replicas,
            eligible_leader_replicas: record.eligible_leader_replicas.unwrap_or_default(),
            last_known_elr: record.last_known_elr.unwrap_or_default(),
            superseded_replicas: record.superseded_replicas,
            mirror_stop_epoch: known_epoch(record.mirror_stop_epoch),
            leader: (record.leader != NO_LEADER).then_some(record.leader),
            leader_recovery_state: recovery_state(record.leader_recovery_state)?,
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
        })
    }

    /// The record for this partition, as far as the level supports its fields.
    #[must_use]
    pub fn to_record(&self, topic_id: Uuid, partition_id: i32, level: MetadataVersion) -> PartitionRecord {
        let some = |replicas: &Vec<BrokerId>| (level.has_elr() && !replicas.is_empty()).then(|| replicas.clone());
        PartitionRecord {
            partition_id,
            topic_id,
            replicas: self.replicas.clone(),
            isr: self.isr.iter().map(|broker| broker.0).collect(),
            removing_replicas: self.removing_replicas.clone(),
            adding_replicas: self.adding_replicas.clone(),
            leader: self.leader.unwrap_or(NO_LEADER),
            leader_recovery_state: self.leader_recovery_state.code(),
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            directories: if level.has_directories() { self.directories.clone() } else { Vec::new() },
            eligible_leader_replicas: some(&self.eligible_leader_replicas),
            last_known_elr: some(&self.last_known_elr),
            superseded_replicas: self.superseded_replicas.clone(),
            mirror_stop_epoch: self.mirror_stop_epoch.unwrap_or(LeaderEpoch::NONE),
        }
    }

    /// Applies a change.
    ///
    /// # Errors
    /// The record has a value that Kafka does not know.
    pub(crate) fn change(&mut self, record: PartitionChangeRecord) -> Result<(), ReplayError> {
        if record.leader_recovery_state != -1 {
            self.leader_recovery_state = recovery_state(record.leader_recovery_state)?;
        }
        let set = |field: &mut Vec<BrokerId>, value: Option<Vec<BrokerId>>| {
            if let Some(value) = value {
                *field = value;
            }
        };
        set(&mut self.replicas, record.replicas);
        set(&mut self.isr, record.isr);
        set(&mut self.removing_replicas, record.removing_replicas);
        set(&mut self.adding_replicas, record.adding_replicas);
        set(&mut self.eligible_leader_replicas, record.eligible_leader_replicas);
        set(&mut self.last_known_elr, record.last_known_elr);
        if let Some(directories) = record.directories {
            self.directories = directories;
        }
        self.mirror_stop_epoch = known_epoch(record.mirror_stop_epoch).or(self.mirror_stop_epoch);
        if record.leader != NO_LEADER_CHANGE {
            self.leader = (record.leader != NO_LEADER).then_some(record.leader);
            self.leader_epoch.0 = self.leader_epoch.0.wrapping_add(1);
        }
        if self.leader.is_some() {
            if self.leader_recovery_state == LeaderRecoveryState::Recovering {
                self.superseded_replicas.clone_from(&self.replicas);
            }
            self.superseded_replicas.retain(|id| self.replicas.contains(id) && !self.isr.contains(id));
        }
        self.partition_epoch = self.partition_epoch.wrapping_add(1);
        Ok(())
    }

    /// Whether a broker that becomes the leader may lack records.
    fn is_unclean(&self, leader: BrokerId) -> bool {
        leader.0 >= 0 && !self.isr.contains(&leader) && !self.eligible_leader_replicas.contains(&leader)
    }

    /// Whether the partition is being reassigned.
    #[must_use]
    pub fn is_reassigning(&self) -> bool {
        !self.adding_replicas.is_empty() || !self.removing_replicas.is_empty()
    }

    /// The directory of the replica on `broker`; `None` if there is none.
    #[must_use]
    pub fn directory(&self, broker: BrokerId) -> Option<Uuid> {
        let index = self.replicas.iter().position(|&replica| replica == broker)?;
        self.directories.get(index).copied()
    }
}

fn known_epoch(epoch: LeaderEpoch) -> Option<LeaderEpoch> {
    (epoch != LeaderEpoch::NONE).then_some(epoch)
}

fn recovery_state(code: i8) -> Result<LeaderRecoveryState, ReplayError> {
    LeaderRecoveryState::from_code(code)
        .ok_or(ReplayError::Value { field: "LeaderRecoveryState", value: i64::from(code) })
}

/// A topic with its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicImage {
    /// The name.
    pub name: Arc<str>,
    /// The id. If a topic is deleted and created again, the new one has another id.
    pub id: Uuid,
    /// The partitions by index: from 0 without gaps, once the batch that created the topic is replayed.
    pub partitions: PersistentMap<i32, PartitionImage>,
}

/// An unusual state of a partition. The image has an index of the partitions in each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// It has no leader.
    Offline,
    /// Its preferred replica is not the leader.
    Imbalanced,
    /// A reassignment is in progress.
    Reassigning,
}

impl Condition {
    const ALL: [Self; 3] = [Self::Offline, Self::Imbalanced, Self::Reassigning];

    #[must_use]
    pub fn holds(self, partition: &PartitionImage) -> bool {
        match self {
            Self::Offline => partition.leader.is_none(),
            Self::Imbalanced => partition.leader.as_ref() != partition.replicas.first(),
            Self::Reassigning => partition.is_reassigning(),
        }
    }

    /// Whether each of [`Self::ALL`] holds. None does for a partition that does not exist.
    fn of(partition: Option<&PartitionImage>) -> [bool; 3] {
        Self::ALL.map(|condition| partition.is_some_and(|partition| condition.holds(partition)))
    }
}

/// All topics.
#[derive(Clone, Debug, Default)]
pub struct TopicsImage {
    by_id: PersistentMap<Uuid, Arc<TopicImage>>,
    ids: PersistentMap<Arc<str>, Uuid>,
    /// The topics by [`topic_name::collision_key`]; only those that have such a key.
    colliding: PersistentMap<String, Vec<Arc<str>>>,
    /// The partitions in each condition, by topic name and index.
    conditions: PersistentMap<(Condition, Arc<str>, i32), ()>,
}

impl PartialEq for TopicsImage {
    fn eq(&self, other: &Self) -> bool {
        self.by_id == other.by_id && self.ids == other.ids && self.conditions == other.conditions
    }
}

impl TopicsImage {
    /// The topic with this name.
    #[must_use]
    pub fn by_name(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.by_id(*self.ids.get(name)?)
    }

    /// The topic with this id.
    #[must_use]
    pub fn by_id(&self, id: Uuid) -> Option<&Arc<TopicImage>> {
        self.by_id.get(&id)
    }

    /// The id of the topic with this name.
    #[must_use]
    pub fn id(&self, name: &str) -> Option<Uuid> {
        self.ids.get(name).copied()
    }

    /// A topic whose name is `name` or differs from it only in `.` and `_`.
    #[must_use]
    pub fn colliding_with(&self, name: &str) -> Option<&Arc<str>> {
        self.colliding.get(&topic_name::collision_key(name)?)?.first()
    }

    /// All topics, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.ids.values().filter_map(|id| self.by_id.get(id))
    }

    /// All topics from `name` on, sorted by name, to continue a listing.
    pub fn iter_from(&self, name: &str) -> impl Iterator<Item = &Arc<TopicImage>> {
        use std::ops::Bound::{Included, Unbounded};
        self.ids.range::<str, _>((Included(name), Unbounded)).filter_map(|(_, id)| self.by_id.get(id))
    }

    /// The partitions in a condition, sorted by topic name and index.
    pub fn partitions_in(&self, condition: Condition) -> impl Iterator<Item = (&TopicImage, i32, &PartitionImage)> {
        let keys = self.conditions.range((condition, Arc::<str>::from(""), i32::MIN)..).map(|(key, ())| key);
        self.resolve(keys.take_while(move |key| key.0 == condition).map(|(_, topic, index)| (topic, *index)))
    }

    /// Looks up partitions by topic name and index. Consecutive partitions of a topic share one lookup of the topic.
    pub(crate) fn resolve<'a>(
        &'a self,
        keys: impl Iterator<Item = (&'a Arc<str>, i32)>,
    ) -> impl Iterator<Item = (&'a TopicImage, i32, &'a PartitionImage)> {
        let mut last: Option<&'a TopicImage> = None;
        keys.filter_map(move |(name, index)| {
            last = last.filter(|topic| topic.name == *name).or_else(|| self.by_name(name).map(|topic| &**topic));
            let topic = last?;
            Some((topic, index, topic.partitions.get(&index)?))
        })
    }

    /// The number of topics.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Adds a topic and returns its name.
    pub(super) fn replay_topic(&mut self, record: TopicRecord<'_>, delta: &mut Delta) -> Result<Arc<str>, ReplayError> {
        let name: Arc<str> = record.name.to_text().into();
        if self.ids.contains_key(&name) {
            return Err(ReplayError::TopicExists { name: name.to_string() });
        }
        if self.by_id.contains_key(&record.topic_id) {
            return Err(ReplayError::TopicIdExists { id: record.topic_id });
        }
        let topic = TopicImage { name: name.clone(), id: record.topic_id, partitions: PersistentMap::default() };
        self.by_id.insert(topic.id, Arc::new(topic));
        if let Some(key) = topic_name::collision_key(&name) {
            match self.colliding.get_mut(&key) {
                Some(names) => names.push(name.clone()),
                None => self.colliding.insert(key, vec![name.clone()]),
            }
        }
        self.ids.insert(name.clone(), record.topic_id);
        delta.topic_created(record.topic_id);
        Ok(name)
    }

    pub(super) fn replay_partition(&mut self, record: PartitionRecord, delta: &mut Delta) -> Result<(), ReplayError> {
        let (id, partition) = (record.topic_id, record.partition_id);
        if partition < 0 {
            return Err(ReplayError::Value { field: "PartitionId", value: i64::from(partition) });
        }
        let image = PartitionImage::from_record(record)?;
        let topic = self.topic_mut(id)?;
        let conditions = [topic.partitions.get(&partition), Some(&image)].map(Condition::of);
        topic.partitions.insert(partition, image);
        let name = topic.name.clone();
        self.update_conditions(&name, partition, conditions);
        delta.partition_changed(id, partition);
        Ok(())
    }

    pub(super) fn replay_change(
        &mut self,
        record: PartitionChangeRecord,
        delta: &mut Delta,
    ) -> Result<(), ReplayError> {
        let (id, partition) = (record.topic_id, record.partition_id);
        let topic = self.topic_mut(id)?;
        let image = topic.partitions.get_mut(&partition);
        let image = image.ok_or(ReplayError::UnknownPartition { topic: id, partition })?;
        let before = Condition::of(Some(&*image));
        delta.unclean_elections += u64::from(image.is_unclean(record.leader));
        image.change(record)?;
        let (after, name) = (Condition::of(Some(&*image)), topic.name.clone());
        self.update_conditions(&name, partition, [before, after]);
        delta.partition_changed(id, partition);
        Ok(())
    }

    /// Removes a topic and returns it as it was.
    pub(super) fn replay_remove(&mut self, id: Uuid, delta: &mut Delta) -> Result<Arc<TopicImage>, ReplayError> {
        let topic = self.by_id.get(&id).cloned().ok_or(ReplayError::UnknownTopic { id })?;
        self.by_id.remove(&id);
        self.ids.remove(&topic.name);
        if let Some(key) = topic_name::collision_key(&topic.name)
            && let Some(names) = self.colliding.get_mut(&key)
        {
            names.retain(|name| *name != topic.name);
            if names.is_empty() {
                self.colliding.remove(&key);
            }
        }
        for (&index, partition) in &topic.partitions {
            self.update_conditions(&topic.name, index, [Some(partition), None].map(Condition::of));
        }
        delta.topic_deleted(topic.clone());
        Ok(topic)
    }

    /// Clears the eligible leader replicas of a topic, or of all topics if the name is empty.
    pub(super) fn replay_clear_elr(
        &mut self,
        record: &ClearElrRecord<'_>,
        delta: &mut Delta,
    ) -> Result<(), ReplayError> {
        let ids: Vec<Uuid> = if record.topic_name.is_empty() {
            self.by_id.keys().copied().collect()
        } else {
            let name = record.topic_name.to_text();
            vec![self.id(&name).ok_or_else(|| ReplayError::UnknownTopicName { name: name.into_owned() })?]
        };
        for id in ids {
            let has_elr = |partition: &PartitionImage| {
                !partition.eligible_leader_replicas.is_empty() || !partition.last_known_elr.is_empty()
            };
            let partitions = self.by_id(id).into_iter().flat_map(|topic| &topic.partitions);
            let indexes: Vec<i32> = partitions.filter(|(_, p)| has_elr(p)).map(|(&index, _)| index).collect();
            for index in indexes {
                let Some(partition) = self.topic_mut(id)?.partitions.get_mut(&index) else { continue };
                partition.eligible_leader_replicas.clear();
                partition.last_known_elr.clear();
                partition.partition_epoch = partition.partition_epoch.wrapping_add(1);
                delta.partition_changed(id, index);
            }
        }
        Ok(())
    }

    fn update_conditions(&mut self, topic: &Arc<str>, index: i32, [before, after]: [[bool; 3]; 2]) {
        for (at, condition) in Condition::ALL.into_iter().enumerate() {
            match (before[at], after[at]) {
                (false, true) => self.conditions.insert((condition, topic.clone(), index), ()),
                (true, false) => _ = self.conditions.remove(&(condition, topic.clone(), index)),
                _ => {}
            }
        }
    }

    fn topic_mut(&mut self, id: Uuid) -> Result<&mut TopicImage, ReplayError> {
        self.by_id.get_mut(&id).map(Arc::make_mut).ok_or(ReplayError::UnknownTopic { id })
    }

    pub(super) fn write(&self, level: MetadataVersion, records: &mut Vec<MetadataRecord>) {
        for topic in self.iter() {
            records.push(TopicRecord { name: topic.name.to_string().into(), topic_id: topic.id }.into());
            records.extend(topic.partitions.iter().map(|(&index, p)| p.to_record(topic.id, index, level).into()));
        }
    }
}
