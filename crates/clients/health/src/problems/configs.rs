//! Configs in the nodes' files that have no effect, because a dynamic cluster default takes precedence.

use metadata::racks::MIN_INSYNC_RACKS;
use protocol::{sorted::SortedMap, status::OverriddenConfig, types::BrokerId};

use super::{Detail, Nodes, Problem, Remedy, Severity};
use crate::ClusterSnapshot;

/// Each overridden value, with the nodes whose files have it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OverriddenConfigs(pub Vec<(OverriddenConfig, Nodes)>);

/// The cluster defaults that would match the files, as names and values. Empty if only the files can be corrected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetDefaults(pub Vec<(String, String)>);

fn count(text: &str) -> Option<i32> {
    text.parse().ok()
}

/// Whether writes are acknowledged with fewer copies than the file asks for.
pub(crate) fn weakens_durability(config: &OverriddenConfig) -> bool {
    ["min.insync.replicas", MIN_INSYNC_RACKS].contains(&&*config.name)
        && count(&config.dynamic_value) < count(&config.static_value)
}

pub(super) fn overridden(snapshot: &ClusterSnapshot) -> Option<Problem> {
    let mut by_config = SortedMap::<&OverriddenConfig, Vec<BrokerId>>::new();
    for (id, config) in snapshot.statuses().each(|status| status.overridden_configs.as_ref()) {
        by_config.entry(config).or_default().push(id);
    }
    let is_at_risk = by_config.keys().map(|config| weakens_durability(config)).max()?;
    let severity = if is_at_risk { Severity::AtRisk } else { Severity::Note };

    // A broker that is down or whose file matches the default reports nothing. Following the other files could only
    // shift the problem, which is worthwhile only for the strictest durability.
    let is_unanimous = |ids: &[BrokerId]| snapshot.broker_ids().all(|id| ids.contains(&id));
    let mut advised: Vec<_> =
        by_config.iter().filter(|(config, ids)| weakens_durability(config) || is_unanimous(ids)).collect();
    advised.sort_by_key(|(config, _)| count(&config.static_value));
    let mut wanted = SortedMap::new();
    wanted.extend(advised.iter().map(|(config, _)| (config.name.clone(), config.static_value.clone())));

    let all = by_config.into_iter().map(|(config, ids)| (config.clone(), Nodes::of(snapshot, ids))).collect();
    let remedy = Remedy::Config(SetDefaults(wanted.into_iter().collect()));
    Some(Problem::new(severity, Detail::Config(OverriddenConfigs(all)), [remedy]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::snapshot;

    /// The `min.insync.replicas` to set, given the default and the value in each node's file.
    fn advice(default: u8, files: [u8; 3]) -> Option<u8> {
        let mut cluster = snapshot(&[], &[]);
        for (id, value) in (1..).zip(files) {
            let name = "min.insync.replicas".to_owned();
            let (static_value, dynamic_value) = (value.to_string(), default.to_string());
            let config = OverriddenConfig { static_name: name.clone(), name, static_value, dynamic_value };
            cluster.status(id).overridden_configs = Some(Vec::from_iter((value != default).then_some(config)));
        }
        let Remedy::Config(SetDefaults(wanted)) = overridden(&cluster)?.remedies.remove(0) else { unreachable!() };
        wanted.first().map(|(_, value)| value.parse().unwrap())
    }

    #[test]
    fn following_the_advice_once_is_enough_and_never_weakens_a_file() {
        for case in 0..81 {
            let [default, files @ ..] = [1, 3, 9, 27].map(|digit| case / digit % 3 + 1);
            let (strictest, are_equal) = (files.into_iter().max().unwrap(), files == [files[0]; 3]);
            let expected = (strictest > default || are_equal && strictest != default).then_some(strictest);
            assert_eq!(advice(default, files), expected, "{default}, {files:?}");
            assert_eq!(advice(expected.unwrap_or(default), files), None, "{default}, {files:?}");
        }
    }
}
