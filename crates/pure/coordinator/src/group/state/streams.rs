//! The records of streams groups.
//!
//! They are like those of consumer groups, except that members have tasks and not partitions, and that the group has a
//! topology, which defines the tasks.
//!
//! ```text
//! epoch of the group (17) ─▶ epoch of the targets (20) ─▶ epoch of each member (22)
//! ```
//!
//! Source: Kafka `StreamsGroup`, `StreamsGroupMember`, `GroupMetadataManager.replay`; KIP-1071.

use std::sync::Arc;

use protocol::{
    DecodeError,
    codec::Message,
    internal_topic::InternalTopic,
    persistent::PersistentMap,
    sorted::{SortedMap, SortedSet},
    stored::streams_groups::{
        CurrentTaskIds, StreamsGroupCurrentMemberAssignmentKey, StreamsGroupCurrentMemberAssignmentValue,
        StreamsGroupMemberMetadataKey, StreamsGroupMemberMetadataValue, StreamsGroupMetadataKey,
        StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMemberKey, StreamsGroupTargetAssignmentMemberValue,
        StreamsGroupTargetAssignmentMetadataKey, StreamsGroupTargetAssignmentMetadataValue, StreamsGroupTopologyKey,
        StreamsGroupTopologyValue, TargetTaskIds, TopicInfo,
    },
    types::{Str, Timestamp},
};

use super::{AtRest, Family, LaterGroup, Replayed};
use crate::group::{
    assignor::{Role, Task, Tasks},
    text,
};

/// Names and values, in the order of their names.
pub(in crate::group) type Pairs = SortedMap<Arc<str>, Arc<str>>;

/// The tasks of a member, each with the epoch in which the member got it. Only active tasks have one; the others have
/// 0.
pub(in crate::group) type OwnedTasks = SortedMap<Task, i32>;

/// The members that have a task, and what they do with it.
type Holders = SortedSet<(Role, Arc<str>)>;

/// A streams group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::group) struct StreamsGroup {
    epoch: Option<i32>,
    /// The hash of the group's topics in that epoch.
    pub metadata_hash: i64,
    /// The topology epoch for which all topics existed.
    pub validated_topology_epoch: i32,
    /// The settings for the targets.
    pub assignment_configs: Pairs,
    target_epoch: Option<i32>,
    /// When the targets were computed; 0 if unknown.
    pub target_time: Timestamp,
    topology: Option<Arc<Topology>>,
    members: PersistentMap<Arc<str>, Arc<Member>>,
    /// The member with each instance ID.
    instances: PersistentMap<Arc<str>, Arc<str>>,
    at_rest: AtRest,
    targets: PersistentMap<Arc<str>, Arc<Tasks>>,
    /// The members that have each task, or still have to give it up.
    holders: PersistentMap<(Arc<str>, i32), Holders>,
}

/// The topology of an application: the topics that it reads and writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group) struct Topology {
    pub epoch: i32,
    pub subtopologies: SortedMap<Arc<str>, Subtopology>,
    /// The subtopology whose tasks read each topic.
    pub readers: SortedMap<Arc<str>, Arc<str>>,
}

/// A part of a topology that runs on its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group) struct Subtopology {
    /// The topics that it reads and that are not the application's own.
    pub sources: Vec<Arc<str>>,
    /// The repartition topics that it writes.
    pub repartition_sinks: Vec<Arc<str>>,
    /// The repartition topics that it reads.
    pub repartition_sources: Vec<InternalTopic>,
    /// The topics that keep its state.
    pub changelogs: Vec<InternalTopic>,
    /// Topics that need the same number of partitions: their places in `sources` and in `repartition_sources`.
    pub copartitioned: Vec<(Vec<i16>, Vec<i16>)>,
}

/// A member of a streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::group) struct Member {
    pub id: Arc<str>,
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub rebalance_timeout_ms: i32,
    pub topology_epoch: i32,
    /// The process that it runs in.
    pub process_id: Arc<str>,
    /// The address at which the application answers queries about its state.
    pub endpoint: Option<(Arc<str>, u16)>,
    pub tags: Arc<Pairs>,
    /// The epoch up to which it has followed the group; -2 for a static member that has left temporarily.
    pub epoch: i32,
    /// Its epoch before that, in case it did not get the answer.
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: Arc<OwnedTasks>,
    /// The tasks that it still has to give up.
    pub revoked: Arc<OwnedTasks>,
}

/// How far a member is with its assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::group) enum MemberState {
    /// It has what it should have.
    Stable,
    /// It has to give up tasks before it can go on to the next epoch.
    Unrevoked,
    /// It waits for tasks that others have to give up.
    Unreleased,
    /// Written by a later version.
    Unknown,
}

impl MemberState {
    /// The number in the log.
    pub(in crate::group) const fn code(self) -> i8 {
        match self {
            Self::Stable => 1,
            Self::Unrevoked => 2,
            Self::Unreleased => 3,
            Self::Unknown => 127,
        }
    }

    fn from_code(code: i8) -> Self {
        let known = [Self::Stable, Self::Unrevoked, Self::Unreleased];
        known.into_iter().find(|state| state.code() == code).unwrap_or(Self::Unknown)
    }
}

impl Member {
    /// A member that has said nothing yet.
    pub(in crate::group) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            instance_id: None,
            rack_id: None,
            client_id: Arc::default(),
            client_host: Arc::default(),
            rebalance_timeout_ms: -1,
            topology_epoch: -1,
            process_id: Arc::default(),
            endpoint: None,
            tags: Arc::default(),
            epoch: 0,
            previous_epoch: 0,
            state: MemberState::Stable,
            assigned: Arc::default(),
            revoked: Arc::default(),
        }
    }

    /// The epoch in which it has what it should have.
    fn at_rest(&self) -> Option<i32> {
        (self.state == MemberState::Stable).then_some(self.epoch)
    }

    fn describe(&mut self, value: &StreamsGroupMemberMetadataValue<'_>) {
        self.instance_id = value.instance_id.as_ref().map(text);
        self.rack_id = value.rack_id.as_ref().map(text);
        self.client_id = text(&value.client_id);
        self.client_host = text(&value.client_host);
        self.rebalance_timeout_ms = value.rebalance_timeout_ms;
        self.topology_epoch = value.topology_epoch;
        self.process_id = text(&value.process_id);
        self.endpoint = value.user_endpoint.as_ref().map(|endpoint| (text(&endpoint.host), endpoint.port));
        self.tags = Arc::new(value.client_tags.iter().map(|tag| (text(&tag.key), text(&tag.value))).collect());
    }

    fn progress(&mut self, value: &StreamsGroupCurrentMemberAssignmentValue<'_>) {
        self.epoch = value.member_epoch;
        self.previous_epoch = value.previous_member_epoch;
        self.state = MemberState::from_code(value.state);
        self.assigned = owned([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks], value.member_epoch);
        self.revoked = owned(
            [
                &value.active_tasks_pending_revocation,
                &value.standby_tasks_pending_revocation,
                &value.warmup_tasks_pending_revocation,
            ],
            value.member_epoch,
        );
    }
}

/// All roles, in the order of the fields of records.
pub(in crate::group) const ROLES: [Role; 3] = [Role::Active, Role::Standby, Role::Warmup];

/// Tasks from the log, by role. Older records have no epochs, and the member's is the best guess.
fn owned(tasks: [&Vec<CurrentTaskIds<'_>>; 3], member_epoch: i32) -> Arc<OwnedTasks> {
    let mut owned = OwnedTasks::new();
    for (role, tasks) in ROLES.into_iter().zip(tasks) {
        for of in tasks {
            let subtopology = text(&of.subtopology_id);
            let epochs = of.assignment_epochs.as_ref().filter(|epochs| epochs.len() == of.partitions.len());
            for (index, partition) in of.partitions.iter().enumerate() {
                let epoch = if role == Role::Active { epochs.map_or(member_epoch, |epochs| epochs[index]) } else { 0 };
                owned.insert(Task { role, subtopology: Arc::clone(&subtopology), partition: *partition }, epoch);
            }
        }
    }
    Arc::new(owned)
}

fn target(tasks: [&Vec<TargetTaskIds<'_>>; 3]) -> Tasks {
    let tasks = ROLES.into_iter().zip(tasks).flat_map(|(role, tasks)| tasks.iter().map(move |of| (role, of)));
    let tasks = tasks.flat_map(|(role, of)| {
        let subtopology = text(&of.subtopology_id);
        of.partitions.iter().map(move |partition| Task {
            role,
            subtopology: Arc::clone(&subtopology),
            partition: *partition,
        })
    });
    tasks.collect()
}

impl From<&StreamsGroupTopologyValue<'_>> for Topology {
    fn from(value: &StreamsGroupTopologyValue<'_>) -> Self {
        let names = |names: &[Str<'_>]| names.iter().map(text).collect();
        let internal = |topics: &[TopicInfo<'_>]| {
            let topic = |topic: &TopicInfo<'_>| InternalTopic {
                name: text(&topic.name),
                partitions: topic.partitions,
                replication_factor: topic.replication_factor,
                configs: topic.topic_configs.iter().map(|config| (text(&config.key), text(&config.value))).collect(),
            };
            topics.iter().map(topic).collect()
        };
        let subtopologies = value.subtopologies.iter().map(|of| {
            let copartitioned = of.copartition_groups.iter();
            let subtopology = Subtopology {
                sources: names(&of.source_topics),
                repartition_sinks: names(&of.repartition_sink_topics),
                repartition_sources: internal(&of.repartition_source_topics),
                changelogs: internal(&of.state_changelog_topics),
                copartitioned: copartitioned
                    .map(|group| (group.source_topics.clone(), group.repartition_source_topics.clone()))
                    .collect(),
            };
            (text(&of.subtopology_id), subtopology)
        });
        let subtopologies: SortedMap<Arc<str>, Subtopology> = subtopologies.collect();
        let read = subtopologies.iter().flat_map(|(id, of)| of.read().map(move |topic| (topic, id)));
        let readers = read.map(|(topic, id)| (Arc::clone(topic), Arc::clone(id))).collect();
        Self { epoch: value.epoch, subtopologies, readers }
    }
}

impl Topology {
    /// The topics that the application needs, by name.
    pub(in crate::group) fn required(&self) -> SortedSet<&Arc<str>> {
        let changelogs = self.subtopologies.values().flat_map(|of| of.changelogs.iter().map(|topic| &topic.name));
        self.readers.keys().chain(changelogs).collect()
    }
}

impl Subtopology {
    /// The topics that its tasks read.
    pub(in crate::group) fn read(&self) -> impl Iterator<Item = &Arc<str>> {
        self.sources.iter().chain(self.repartition_sources.iter().map(|topic| &topic.name))
    }
}

impl Family for StreamsGroup {
    const RECORD_TYPES: &'static [i16] = &[23, 22, 21, 20, 19, 17];

    fn of(group: &mut LaterGroup) -> Option<&mut Self> {
        if let LaterGroup::Streams(group) = group { Some(group) } else { None }
    }

    fn later(self) -> LaterGroup {
        LaterGroup::Streams(self)
    }

    fn replay(&mut self, record: &Replayed<'_>) -> Result<(), DecodeError> {
        match record.record_type {
            StreamsGroupMetadataKey::KEY => {
                let value = record.value::<StreamsGroupMetadataValue<'_>>()?;
                self.epoch = value.as_ref().map(|value| value.epoch);
                self.metadata_hash = value.as_ref().map_or(0, |value| value.metadata_hash);
                self.validated_topology_epoch = value.as_ref().map_or(0, |value| value.validated_topology_epoch);
                let configs = value.and_then(|value| value.last_assignment_configs).unwrap_or_default();
                self.assignment_configs =
                    configs.iter().map(|config| (text(&config.key), text(&config.value))).collect();
            }
            StreamsGroupMemberMetadataKey::KEY => {
                let id = text(&record.key::<StreamsGroupMemberMetadataKey<'_>>()?.member_id);
                match record.value::<StreamsGroupMemberMetadataValue<'_>>()? {
                    Some(value) => self.update(&id, |member| member.describe(&value)),
                    None => self.remove(&id),
                }
            }
            StreamsGroupTargetAssignmentMetadataKey::KEY => {
                let value = record.value::<StreamsGroupTargetAssignmentMetadataValue>()?;
                self.target_epoch = value.as_ref().map(|value| value.assignment_epoch);
                self.target_time = value.map_or(Timestamp(0), |value| value.assignment_timestamp);
            }
            StreamsGroupTargetAssignmentMemberKey::KEY => {
                let id = text(&record.key::<StreamsGroupTargetAssignmentMemberKey<'_>>()?.member_id);
                match record.value::<StreamsGroupTargetAssignmentMemberValue<'_>>()? {
                    Some(value) => {
                        let tasks = target([&value.active_tasks, &value.standby_tasks, &value.warmup_tasks]);
                        self.targets.insert(id, Arc::new(tasks));
                    }
                    None => _ = self.targets.remove(&id),
                }
            }
            StreamsGroupCurrentMemberAssignmentKey::KEY => {
                let id = text(&record.key::<StreamsGroupCurrentMemberAssignmentKey<'_>>()?.member_id);
                match record.value::<StreamsGroupCurrentMemberAssignmentValue<'_>>()? {
                    Some(value) => self.update(&id, |member| member.progress(&value)),
                    None if self.members.contains_key(&id) => {
                        let gone = StreamsGroupCurrentMemberAssignmentValue {
                            member_epoch: -1,
                            previous_member_epoch: -1,
                            ..StreamsGroupCurrentMemberAssignmentValue::default()
                        };
                        self.update(&id, |member| member.progress(&gone));
                    }
                    None => {}
                }
            }
            StreamsGroupTopologyKey::KEY => {
                let value = record.value::<StreamsGroupTopologyValue<'_>>()?;
                self.topology = value.map(|value| Arc::new(Topology::from(&value)));
            }
            _ => {}
        }
        Ok(())
    }

    fn is_gone(&self) -> bool {
        self.epoch.is_none()
            && self.target_epoch.is_none()
            && self.topology.is_none()
            && self.members.is_empty()
            && self.targets.is_empty()
    }
}

impl StreamsGroup {
    /// Its epoch, which increases whenever it needs another assignment.
    pub(in crate::group) fn epoch(&self) -> i32 {
        self.epoch.unwrap_or(1)
    }

    /// The epoch for which the targets were computed.
    pub(in crate::group) fn target_epoch(&self) -> i32 {
        self.target_epoch.unwrap_or(1)
    }

    /// The topology of the application.
    pub(in crate::group) const fn topology(&self) -> Option<&Arc<Topology>> {
        self.topology.as_ref()
    }

    /// Its members, by id.
    pub(in crate::group) const fn members(&self) -> &PersistentMap<Arc<str>, Arc<Member>> {
        &self.members
    }

    /// The targets of its members.
    pub(in crate::group) const fn targets(&self) -> &PersistentMap<Arc<str>, Arc<Tasks>> {
        &self.targets
    }

    /// Whether a member has to wait for a task that another one still has. Only one member may process the records of a
    /// task, and no process may have a task twice.
    pub(in crate::group) fn is_taken(&self, task: &Task, member: &Member) -> bool {
        let holders = self.holders.get(&(Arc::clone(&task.subtopology), task.partition));
        holders.into_iter().flatten().filter(|(_, id)| *id != member.id).any(|(role, id)| {
            (task.role == Role::Active && *role == Role::Active)
                || self.members.get(id).is_some_and(|other| other.process_id == member.process_id)
        })
    }

    /// The member with this instance ID.
    pub(in crate::group) fn static_member(&self, instance_id: &str) -> Option<&Arc<Member>> {
        self.members.get(self.instances.get(instance_id)?)
    }

    /// The group once `successor` has the place and the target of the member `id`.
    pub(in crate::group) fn with_successor(&self, id: &str, successor: &Member) -> Self {
        let mut group = self.clone();
        group.remove(id);
        group.update(&successor.id, |member| member.clone_from(successor));
        let target = group.targets.take(id).unwrap_or_default();
        group.targets.insert(Arc::clone(&successor.id), target);
        group
    }

    /// Whether it has no members.
    pub(in crate::group) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether its members read a topic.
    pub(in crate::group) fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.is_empty() && self.topology.as_ref().is_some_and(|topology| topology.readers.contains_key(topic))
    }

    /// The name of its state.
    pub(in crate::group) fn state(&self) -> &'static str {
        let is_ready = self.topology.as_ref().is_some_and(|topology| topology.epoch == self.validated_topology_epoch);
        match self.at_rest.state(self.members.len(), self.epoch(), self.target_epoch()) {
            "Empty" => "Empty",
            _ if !is_ready => "NotReady",
            state => state,
        }
    }

    fn update(&mut self, id: &Arc<str>, change: impl FnOnce(&mut Member)) {
        let before = self.members.get(id).cloned();
        let mut member = before.as_deref().cloned().unwrap_or_else(|| Member::new(Arc::clone(id)));
        change(&mut member);
        if let Some(before) = &before {
            self.release(before);
        }
        for task in member.assigned.keys().chain(member.revoked.keys()) {
            let place = (Arc::clone(&task.subtopology), task.partition);
            let holders = self.holders.get_or_insert_with(place, Holders::new);
            holders.insert((task.role, Arc::clone(id)));
        }
        if let Some(instance_id) = &member.instance_id {
            self.instances.insert(Arc::clone(instance_id), Arc::clone(id));
        }
        self.at_rest.change(before.and_then(|before| before.at_rest()), member.at_rest());
        self.members.insert(Arc::clone(id), Arc::new(member));
    }

    fn remove(&mut self, id: &str) {
        if let Some(member) = self.members.take(id) {
            self.at_rest.change(member.at_rest(), None);
            self.release(&member);
        }
    }

    fn release(&mut self, member: &Member) {
        // After compaction, a successor's records can come before the tombstones of its predecessor.
        if let Some(instance_id) = member.instance_id.as_ref().filter(|it| self.instances.get(*it) == Some(&member.id))
        {
            self.instances.remove(instance_id);
        }
        for task in member.assigned.keys().chain(member.revoked.keys()) {
            let place = (Arc::clone(&task.subtopology), task.partition);
            if let Some(holders) = self.holders.get_mut(&place) {
                holders.remove(&(task.role, Arc::clone(&member.id)));
                if holders.is_empty() {
                    self.holders.remove(&place);
                }
            }
        }
    }
}
