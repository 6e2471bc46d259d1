//! Configs in the nodes' files that have no effect, because a dynamic cluster default takes precedence.

use metadata::racks::MIN_INSYNC_RACKS;
use protocol::{sorted::SortedMap, status::OverriddenConfig, types::BrokerId};

use super::{Detail, Nodes, Problem, Remedy, Severity};
use crate::ClusterSnapshot;

/// Each overridden value, with the nodes whose files have it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OverriddenConfigs(pub Vec<(OverriddenConfig, Nodes)>);

/// The cluster defaults that would match the files, as names and values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetDefaults(pub Vec<(String, String)>);

/// Whether writes are acknowledged with fewer copies than the file asks for.
pub(crate) fn weakens_durability(config: &OverriddenConfig) -> bool {
    let count = |text: &str| text.parse::<i32>().ok();
    ["min.insync.replicas", MIN_INSYNC_RACKS].contains(&&*config.name)
        && count(&config.dynamic_value) < count(&config.static_value)
}

pub(super) fn overridden(snapshot: &ClusterSnapshot) -> Option<Problem> {
    let mut by_config = SortedMap::<&OverriddenConfig, Vec<BrokerId>>::new();
    for (id, config) in snapshot.statuses().each(|status| status.overridden_configs.as_ref()) {
        by_config.entry(config).or_default().push(id);
    }
    // If the files disagree, the advice follows the stricter durability, and then the majority.
    let mut candidates: Vec<_> = by_config.iter().collect();
    candidates.sort_by_key(|(config, ids)| (weakens_durability(config), ids.len()));
    let (worst, _) = candidates.last()?;
    let severity = if weakens_durability(worst) { Severity::AtRisk } else { Severity::Note };
    let mut wanted = SortedMap::new();
    wanted.extend(candidates.iter().map(|(config, _)| (config.name.clone(), config.static_value.clone())));

    let all = by_config.into_iter().map(|(config, ids)| (config.clone(), Nodes::of(snapshot, ids))).collect();
    let remedy = Remedy::Config(SetDefaults(wanted.into_iter().collect()));
    Some(Problem::new(severity, Detail::Config(OverriddenConfigs(all)), [remedy]))
}
