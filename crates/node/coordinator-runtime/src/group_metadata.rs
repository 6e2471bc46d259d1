//! The cluster's metadata, as the group coordinators see them.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use coordinator::group::{ClusterMetadata, MetadataSource};
use metadata::{
    Delta,
    authorizer::{ANY, Operation, PatternType, Resource},
    config::{Overrides, ResourceType, table, value::Value},
    image::{ConfigResource, Image, NameChange},
    mirror::{TopicMirror, TopicState},
};
use parking_lot::Mutex;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{Now, Offset, Timestamp, Uuid},
};
use replica_manager::ReplicaManager;
use server_common::{MetadataCache, Permissions};

/// Gives group coordinators the current metadata.
#[derive(Debug)]
pub struct Current {
    metadata_cache: Arc<MetadataCache>,
    replicas: Arc<ReplicaManager>,
    /// Increases when a partition is added, or when a replica moves to another broker or rack. Groups then check all
    /// their partitions again.
    version: AtomicU64,
    /// The metadata after the last change, to compare the next one with.
    seen: Mutex<Arc<Image>>,
    /// Whether members may see only some topics.
    is_guarded: bool,
    defaults: Arc<Mutex<Defaults>>,
}

/// The configs of groups that have none of their own. Cached, because every heartbeat needs some of them.
#[derive(Debug, Default)]
struct Defaults {
    /// The end of the metadata log when the values were looked up, or an earlier offset.
    offset: Offset,
    values: SortedMap<String, i32>,
}

impl Current {
    pub(crate) fn new(metadata_cache: Arc<MetadataCache>, replicas: Arc<ReplicaManager>) -> Self {
        let (version, defaults) = (AtomicU64::new(0), Arc::default());
        let seen = Mutex::new(metadata_cache.image());
        let is_guarded = metadata_cache
            .config_layers(&metadata_cache.image())
            .text("authorizer.class.name")
            .is_some_and(|of| !of.is_empty());
        Self { metadata_cache, replicas, version, seen, is_guarded, defaults }
    }

    /// Notes a change of the metadata that is published already.
    pub(crate) fn apply(&self, delta: &Delta) {
        let has_other_names = !delta.topics_created.is_empty() || !delta.topics_deleted.is_empty();
        let image = self.metadata_cache.image();
        let before = std::mem::replace(&mut *self.seen.lock(), Arc::clone(&image));
        if has_other_names || has_other_places(&before, &image, delta) {
            self.version.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// The metadata now. `permissions` are those of the client that asks; without them, a guarded node matches no
    /// patterns.
    pub(crate) fn snapshot(&self, permissions: Option<&Permissions>) -> Snapshot {
        // Read the versions before the image. They may then be older than the image, but never newer: the worst that
        // happens is that a group computes something twice.
        let version = self.version.load(Ordering::Acquire);
        let offset = self.metadata_cache.offset();
        let image = self.metadata_cache.image();
        Snapshot {
            version,
            offset,
            may_match: permissions.is_some() || !self.is_guarded,
            // Groups remember which topics match by the version of the names in `image`, which covers its ACLs.
            permissions: permissions.map(|permissions| permissions.with_image(Arc::clone(&image))),
            image,
            metadata_cache: Arc::clone(&self.metadata_cache),
            defaults: Arc::clone(&self.defaults),
        }
    }
}

/// Whether a partition was added, or a replica moved to another broker or rack. Leaders and ISRs change much more
/// often, and do not count.
fn has_other_places(before: &Image, after: &Image, delta: &Delta) -> bool {
    let rack = |image: &Image, id| image.cluster.broker(id).and_then(|broker| broker.rack.clone());
    let has_moved = |(id, changed): (&Uuid, &SortedSet<i32>)| {
        let [before, after] = [before, after].map(|image| image.topics.by_id(*id));
        changed.iter().any(|index| {
            let [before, after] = [before, after].map(|topic| Some(&topic?.partitions.get(index)?.replicas));
            before != after
        })
    };
    delta.brokers_changed.iter().any(|&id| rack(before, id) != rack(after, id))
        || delta.partitions_changed.iter().any(has_moved)
}

impl MetadataSource for Current {
    fn now(&self) -> Arc<dyn ClusterMetadata> {
        Arc::new(self.snapshot(None))
    }

    fn steady_now(&self, now: Now) -> Timestamp {
        self.replicas.steady_now(now)
    }
}

/// The metadata at one moment.
#[derive(Debug)]
pub(crate) struct Snapshot {
    version: u64,
    offset: Offset,
    permissions: Option<Permissions>,
    may_match: bool,
    image: Arc<Image>,
    metadata_cache: Arc<MetadataCache>,
    defaults: Arc<Mutex<Defaults>>,
}

impl Snapshot {
    fn may_describe(&self, topic: &str) -> bool {
        self.permissions
            .as_ref()
            .is_none_or(|permissions| permissions.is_authorized(Operation::Describe, Resource::topic(topic)))
    }

    /// A config of a group, where `own` are the values set for this group.
    fn setting(&self, own: &Overrides, name: &str) -> i32 {
        let def = table::find(ResourceType::Group, name).unwrap_or_else(|| panic!("there is no group config {name}"));
        let layers = self.metadata_cache.config_layers(&self.image);
        let Some(Value::Int(value)) = layers.effective(def, own) else { panic!("{name} is not a number") };
        // The limits may have changed since the value was set.
        let limit = |which: &str| {
            let (kind, setting) = name.split_once('.')?;
            let limit = format!("group.{kind}.{which}.{}", setting.trim_start_matches("num."));
            table::find(ResourceType::Broker, &limit).map(|_| layers.int(&limit))
        };
        value.min(limit("max").unwrap_or(i32::MAX)).max(limit("min").unwrap_or(i32::MIN))
    }
}

impl ClusterMetadata for Snapshot {
    fn version(&self) -> u64 {
        self.version
    }

    fn names_version(&self) -> u64 {
        self.image.name_changes.version()
    }

    fn changed_names(&self, since: u64) -> Option<SortedSet<Arc<str>>> {
        let (mut names, mut prefixes) = (SortedSet::new(), SortedSet::new());
        for change in self.image.name_changes.since(since)? {
            match change {
                NameChange::Topic(name) => _ = names.insert(Arc::clone(name)),
                NameChange::Acl(acl)
                    if self.permissions.as_ref().is_some_and(|permissions| permissions.depend_on(acl)) =>
                {
                    let name = Arc::<str>::from(acl.resource_name.to_text());
                    if acl.pattern_type == PatternType::Prefixed.code() {
                        prefixes.insert(name);
                    } else if *name == *ANY {
                        return None;
                    } else {
                        names.insert(name);
                    }
                }
                NameChange::Acl(_) => {}
            }
        }
        for prefix in prefixes {
            let from_prefix = self.image.topics.iter_from(&prefix).map(|topic| Arc::clone(&topic.name));
            names.extend(from_prefix.take_while(|name| name.starts_with(&*prefix)));
        }
        Some(names)
    }

    fn is_visible(&self, name: &str) -> bool {
        self.image.topics.id(name).is_some() && self.may_describe(name)
    }

    fn viewer(&self) -> Option<String> {
        let permissions = self.permissions.as_ref()?;
        Some(if permissions.image().acls.topics_depend_on_host() {
            permissions.owner()
        } else {
            permissions.principal().to_owned()
        })
    }

    fn may_match(&self) -> bool {
        self.may_match
    }

    fn offset(&self) -> i64 {
        self.offset.0
    }

    fn topic_id(&self, name: &str) -> Option<Uuid> {
        self.image.topics.id(name)
    }

    fn topic_name(&self, id: Uuid) -> Option<String> {
        self.image.topics.by_id(id).map(|topic| topic.name.to_string())
    }

    fn has_partition(&self, name: &str, partition: i32) -> bool {
        self.image.topics.by_name(name).is_some_and(|topic| topic.partitions.contains_key(&partition))
    }

    fn partition_count(&self, id: Uuid) -> i32 {
        self.image.topics.by_id(id).map_or(0, |topic| i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX))
    }

    fn racks(&self, id: Uuid, partition: i32) -> Vec<String> {
        let partition = self.image.topics.by_id(id).and_then(|topic| topic.partitions.get(&partition));
        let replicas = partition.into_iter().flat_map(|partition| &partition.replicas);
        let mut racks: Vec<_> = replicas.filter_map(|id| self.image.cluster.brokers.get(id)?.rack.clone()).collect();
        racks.sort_unstable();
        racks
    }

    fn topic_names(&self) -> Vec<Arc<str>> {
        let names = self.image.topics.iter().map(|topic| &topic.name);
        names.filter(|name| self.may_describe(name)).cloned().collect()
    }

    fn may_create(&self, topic: &str) -> bool {
        self.permissions.as_ref().is_none_or(|permissions| {
            [Resource::CLUSTER, Resource::topic(topic)]
                .iter()
                .any(|of| permissions.is_authorized(Operation::Create, *of))
        })
    }

    fn mirroring_revision(&self, topic: &str) -> Option<u64> {
        let member = TopicMirror::of_topic(&self.image, topic)?;
        (member.state == TopicState::Mirroring).then_some(member.revision)
    }

    fn is_read_only(&self, topic: &str) -> bool {
        TopicMirror::of_topic(&self.image, topic).is_some_and(|member| member.is_read_only())
    }

    fn group_text(&self, group: &str, name: &str) -> String {
        let def = table::find(ResourceType::Group, name).unwrap_or_else(|| panic!("there is no group config {name}"));
        let (own, none) = (self.image.configs.get(&ConfigResource::new(ResourceType::Group, group)), Overrides::new());
        let value = self.metadata_cache.config_layers(&self.image).effective(def, own.map_or(&none, |own| own));
        value.map(|value| value.to_string()).unwrap_or_default()
    }

    fn group_setting(&self, group: &str, name: &str) -> i32 {
        if let Some(own) = self.image.configs.get(&ConfigResource::new(ResourceType::Group, group)) {
            return self.setting(own, name);
        }
        let mut defaults = self.defaults.lock();
        if defaults.offset != self.offset {
            *defaults = Defaults { offset: self.offset, values: SortedMap::new() };
        }
        if let Some(value) = defaults.values.get(name) {
            return *value;
        }
        let value = self.setting(&Overrides::new(), name);
        defaults.values.insert(name.to_owned(), value);
        value
    }
}

#[cfg(test)]
mod tests {
    use metadata::MetadataRecord;
    use protocol::{
        stored::metadata::{PartitionChangeRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord},
        types::BrokerId,
    };

    use super::*;

    const TOPIC: Uuid = Uuid([7; 16]);

    fn broker(id: i32, incarnation: u8, rack: &'static str) -> MetadataRecord {
        RegisterBrokerRecord {
            broker_id: BrokerId(id),
            incarnation_id: Uuid([incarnation; 16]),
            rack: Some(rack.into()),
            ..Default::default()
        }
        .into()
    }

    fn partition(partition_id: i32) -> MetadataRecord {
        let replicas = vec![BrokerId(1), BrokerId(2)];
        PartitionRecord { partition_id, topic_id: TOPIC, replicas, isr: vec![1, 2], ..Default::default() }.into()
    }

    fn change(change: PartitionChangeRecord) -> MetadataRecord {
        PartitionChangeRecord { topic_id: TOPIC, partition_id: 0, ..change }.into()
    }

    #[test]
    fn groups_look_again_when_partitions_come_or_move_and_not_when_an_isr_changes() {
        let mut image = Image::default();
        let first = [broker(1, 1, "a"), broker(2, 1, "b"), TopicRecord { name: "t".into(), topic_id: TOPIC }.into()];
        for record in first.into_iter().chain([partition(0)]) {
            image.replay(record, &mut Delta::default()).expect("it fits");
        }
        let isr = |isr: &[i32]| Some(isr.iter().copied().map(BrokerId).collect::<Vec<_>>());
        let cases = [
            (change(PartitionChangeRecord { isr: isr(&[1]), ..Default::default() }), false),
            (change(PartitionChangeRecord { leader: BrokerId(2), ..Default::default() }), false),
            (broker(2, 2, "b"), false),
            (broker(2, 3, "c"), true),
            (change(PartitionChangeRecord { replicas: isr(&[1, 3]), ..Default::default() }), true),
            (partition(1), true),
        ];
        for (record, expected) in cases {
            let (before, mut delta, shown) = (image.clone(), Delta::default(), format!("{record:?}"));
            image.replay(record, &mut delta).expect("it fits");
            assert_eq!(has_other_places(&before, &image, &delta), expected, "{shown}");
        }
    }
}
