//! The controller's side of the [gate](crate::gate) for Milena-only configs.

use protocol::{stored::metadata::ConfigRecord, types::BrokerId};

use super::Controller;
use crate::{
    MetadataRecord,
    gate::{MilenaVersion, Requirement, may_be_dropped},
    image::{ConfigResource, Configs, SupportedFeatures},
};

/// Why a config cannot be set yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GateError {
    #[error("Node {node} would ignore {config}. Run a current release of Milena on it, or remove it from the cluster.")]
    Outdated { node: BrokerId, config: String },
    #[error("Controller {node} has not registered, and might ignore {config}. Start it first.")]
    Unregistered { node: i32, config: String },
}

impl Controller {
    /// Checks that all nodes support what a change of a resource's configs begins to require.
    pub(super) fn check_gate(
        &self,
        resource: &ConfigResource,
        before: &Configs,
        after: &Configs,
    ) -> Result<(), GateError> {
        let (image, known) = (self.image(), Requirement::all_of(resource, before));
        for required in Requirement::all_of(resource, after).into_iter().filter(|it| !known.contains(it)) {
            if let Some(&node) = required.level.lacked_by(image, self.voters.iter().copied()).first() {
                return Err(GateError::Outdated { node, config: required.config });
            }
            // If the cluster already depends on the level, a voter that never started must not block more topics.
            let is_higher = image.configs.requirement().is_none_or(|highest| highest.level < required.level);
            let is_unregistered = |id: &&i32| **id != self.node_id && !image.cluster.controllers.contains_key(*id);
            if let Some(&node) = self.voters.iter().find(is_unregistered)
                && is_higher
                && image.metadata_version().has_controllers()
            {
                return Err(GateError::Unregistered { node, config: required.config });
            }
        }
        Ok(())
    }

    /// The configs to append again for a new process of a node, if older software may have dropped them from the node's
    /// metadata in the meantime. `before` is what the node last registered with.
    pub(super) fn restated_configs(
        &self,
        before: Option<&SupportedFeatures>,
        now: &SupportedFeatures,
    ) -> Vec<MetadataRecord> {
        let (before, now) = (before.map_or(MilenaVersion::NONE, MilenaVersion::of), MilenaVersion::of(now));
        // A rejected process leaves no registration, but it can write a snapshot while it retries.
        let may_have_been_rejected = self.image().configs.requirement().is_some();
        if now <= before && !may_have_been_rejected {
            return Vec::new();
        }
        let records = self.image().configs.iter().flat_map(|(resource, configs)| {
            configs.iter().filter(|(name, _)| may_be_dropped(resource.kind, name)).map(|(name, value)| ConfigRecord {
                resource_type: resource.kind.code(),
                resource_name: resource.name.clone().into(),
                name: name.clone().into(),
                value: Some(value.clone().into()),
            })
        });
        records.map(Into::into).collect()
    }
}
