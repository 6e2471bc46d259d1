//! The dynamic configs of each resource. Files and defaults are not included.
//!
//! Source: Kafka `ConfigurationsImage`, `ConfigurationImage`.

use std::{fmt, sync::Arc};

use protocol::{sorted::SortedMap, status::UnknownConfig, stored::metadata::ConfigRecord};
use security::secret;

use super::{Delta, PersistentMap, ReplayError};
use crate::{
    MetadataRecord,
    config::{BrokerLayers, Overrides, ResourceType, table},
    gate::Requirement,
    mirror::TopicMirror,
};

/// A resource that can have configs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigResource {
    /// The kind of resource.
    pub kind: ResourceType,
    /// Its name; empty for the default of all brokers.
    pub name: String,
}

impl ConfigResource {
    /// The resource with this kind and name.
    #[must_use]
    pub fn new(kind: ResourceType, name: impl Into<String>) -> Self {
        Self { kind, name: name.into() }
    }

    /// The topic `name`.
    #[must_use]
    pub fn topic(name: impl Into<String>) -> Self {
        Self::new(ResourceType::Topic, name)
    }
}

impl fmt::Display for ConfigResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            ResourceType::Broker if self.name.is_empty() => f.write_str("the default for all brokers"),
            kind => write!(f, "{} '{}'", kind.word(), self.name),
        }
    }
}

/// The configs of a resource, by name.
pub type Configs = SortedMap<String, String>;

static NOTHING: Configs = SortedMap::new();

/// Whether a topic with these configs uses tiered storage.
pub(crate) fn is_tiered(configs: &Configs) -> bool {
    configs.get("remote.storage.enable").is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// The dynamic configs of all resources.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConfigsImage {
    resources: PersistentMap<ConfigResource, Arc<Configs>>,
    /// The names of the topics that use tiered storage.
    tiered: PersistentMap<String, ()>,
    /// The names of the topics that belong to a mirror.
    mirrored: PersistentMap<String, ()>,
    /// The configs that only some nodes support.
    requirements: PersistentMap<Requirement, ()>,
    /// The resources that have each config that this version does not know.
    unknown: PersistentMap<String, PersistentMap<ConfigResource, ()>>,
}

impl ConfigsImage {
    /// The configs of a resource; `None` if it has none.
    #[must_use]
    pub fn get(&self, resource: &ConfigResource) -> Option<&Arc<Configs>> {
        self.resources.get(resource)
    }

    /// The resources that have configs.
    pub(super) fn resources(&self) -> impl Iterator<Item = &ConfigResource> {
        self.resources.keys()
    }

    /// The configs of a topic; `None` if it has none.
    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&Arc<Configs>> {
        self.get(&ConfigResource::topic(name))
    }

    /// The layers of a broker's configs: what was set for it and for all brokers, over what its file says.
    #[must_use]
    pub fn broker_layers<'a>(&'a self, node_id: i32, file: &'a Overrides) -> BrokerLayers<'a> {
        let of = |name: &str| {
            let resource = ConfigResource::new(ResourceType::Broker, name);
            self.get(&resource).map_or(&NOTHING, |configs| &**configs)
        };
        BrokerLayers { per_broker: of(&node_id.to_string()), cluster_default: of(""), file }
    }

    /// The value of a config of a resource, if it is set.
    #[must_use]
    pub fn value(&self, resource: &ConfigResource, name: &str) -> Option<&str> {
        self.get(resource)?.get(name).map(String::as_str)
    }

    /// All resources with configs, ordered by kind and name.
    pub fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<Configs>)> {
        self.resources.iter()
    }

    /// The resources of one kind that have configs, ordered by name.
    pub fn of_kind(&self, kind: ResourceType) -> impl Iterator<Item = (&ConfigResource, &Arc<Configs>)> {
        self.resources.range(ConfigResource::new(kind, "")..).take_while(move |(resource, _)| resource.kind == kind)
    }

    /// The names of the topics with `remote.storage.enable=true`, sorted.
    pub fn tiered_topics(&self) -> impl Iterator<Item = &str> {
        self.tiered.keys().map(String::as_str)
    }

    /// The names of the topics with `milena.mirror`, in any mirror and state, sorted.
    pub fn mirror_topics(&self) -> impl Iterator<Item = &str> {
        self.mirrored.keys().map(String::as_str)
    }

    /// One of the configs that need the highest [`MilenaVersion`](crate::gate::MilenaVersion), if any needs one.
    #[must_use]
    pub fn requirement(&self) -> Option<&Requirement> {
        self.requirements.keys().next_back()
    }

    fn requirements_of(&self, resource: &ConfigResource) -> Vec<Requirement> {
        Requirement::all_of(resource, self.get(resource).map_or(&NOTHING, |configs| configs))
    }

    fn forget_requirements(&mut self, resource: &ConfigResource) {
        self.requirements_of(resource).iter().for_each(|required| _ = self.requirements.remove(required));
    }

    /// The stored configs that this version does not know, sorted by name. They are kept, but have no effect.
    pub fn unknown(&self) -> impl Iterator<Item = UnknownConfig> {
        self.unknown.iter().filter_map(|(name, resources)| {
            let (example, ()) = resources.first_key_value()?;
            Some(UnknownConfig { name: name.clone(), example: example.to_string(), resources: resources.len() })
        })
    }

    /// Whether [`unknown`](Self::unknown) lists this name.
    #[must_use]
    pub fn has_unknown(&self, name: &str) -> bool {
        self.unknown.contains_key(name)
    }

    fn note_unknown(&mut self, name: &str, resource: &ConfigResource, is_set: bool) {
        let mut resources = self.unknown.get(name).cloned().unwrap_or_default();
        match is_set {
            true => resources.insert(resource.clone(), ()),
            false => _ = resources.remove(resource),
        }
        match resources.is_empty() {
            true => _ = self.unknown.remove(name),
            false => self.unknown.insert(name.to_owned(), resources),
        }
    }

    pub(super) fn replay(&mut self, record: &ConfigRecord<'_>, delta: &mut Delta) -> Result<(), ReplayError> {
        let kind = ResourceType::from_code(record.resource_type)
            .ok_or(ReplayError::Value { field: "ResourceType", value: i64::from(record.resource_type) })?;
        let resource = ConfigResource::new(kind, record.resource_name.to_text());
        let name = record.name.to_text().into_owned();
        // Another version wrote it, and needs it again after a rollback. Any other name may be part of a secret.
        if table::is_unknown(kind, &name) && secret::is_like_a_name(&name) {
            self.note_unknown(&name, &resource, record.value.is_some());
        }
        let is_gated = Requirement::may_depend_on(&name);
        if is_gated {
            self.forget_requirements(&resource);
        }
        match &record.value {
            Some(value) => {
                let value = value.to_text().into_owned();
                match self.resources.get_mut(&resource) {
                    Some(configs) => drop(Arc::make_mut(configs).insert(name, value)),
                    None => {
                        let configs = Configs::from([(name, value)]);
                        self.resources.insert(resource.clone(), Arc::new(configs));
                    }
                }
            }
            None => {
                if let Some(configs) = self.resources.get_mut(&resource) {
                    Arc::make_mut(configs).remove(&name);
                    if configs.is_empty() {
                        self.resources.remove(&resource);
                    }
                }
            }
        }
        if is_gated {
            self.requirements_of(&resource).into_iter().for_each(|required| self.requirements.insert(required, ()));
        }
        if kind == ResourceType::Topic {
            match self.get(&resource).is_some_and(|configs| is_tiered(configs)) {
                true => self.tiered.insert(resource.name.clone(), ()),
                false => _ = self.tiered.remove(&resource.name),
            }
            match self.get(&resource).is_some_and(|configs| TopicMirror::from_configs(configs).is_some()) {
                true => self.mirrored.insert(resource.name.clone(), ()),
                false => _ = self.mirrored.remove(&resource.name),
            }
        }
        delta.configs_changed.insert(resource);
        Ok(())
    }

    /// Removes the configs of a deleted topic.
    pub(super) fn forget_topic(&mut self, name: &str, delta: &mut Delta) {
        let resource = ConfigResource::topic(name);
        if let Some(configs) = self.get(&resource).cloned() {
            self.forget_requirements(&resource);
            self.resources.remove(&resource);
            let unknown = configs.keys().filter(|name| table::is_unknown(ResourceType::Topic, name));
            unknown.for_each(|name| self.note_unknown(name, &resource, false));
            self.tiered.remove(name);
            self.mirrored.remove(name);
            delta.configs_changed.insert(resource);
        }
    }

    pub(super) fn write(&self, records: &mut Vec<MetadataRecord>) {
        for (resource, configs) in self.iter() {
            records.extend(configs.iter().map(|(name, value)| {
                MetadataRecord::from(ConfigRecord {
                    resource_type: resource.kind.code(),
                    resource_name: resource.name.clone().into(),
                    name: name.clone().into(),
                    value: Some(value.clone().into()),
                })
            }));
        }
    }
}
