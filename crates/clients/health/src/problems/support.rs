//! Dynamic configs that some or all nodes do not support.

use protocol::status::{OutdatedNodes, UnknownConfig};

use super::{Detail, Problem, Remedy, Severity};
use crate::ClusterSnapshot;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SupportProblem {
    UnknownConfigs(Vec<UnknownConfig>),
    OutdatedNodes(OutdatedNodes),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SupportRemedy {
    KeepOrUnset,
    UpgradeOrUnset,
}

pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let statuses = || snapshot.broker_ids().filter_map(|id| snapshot.statuses().get(id));
    let problem = |severity, detail, remedy| Problem::new(severity, Detail::Support(detail), [Remedy::Support(remedy)]);
    // During an upgrade, the oldest broker knows the fewest configs.
    let unknown = statuses().filter_map(|status| status.unknown_configs.as_ref()).max_by_key(|all| all.len());
    let unknown = unknown
        .filter(|all| !all.is_empty())
        .map(|all| problem(Severity::Note, SupportProblem::UnknownConfigs(all.clone()), SupportRemedy::KeepOrUnset));
    let outdated = statuses().find_map(|status| status.outdated_nodes.clone());
    let outdated = outdated
        .map(|nodes| problem(Severity::AtRisk, SupportProblem::OutdatedNodes(nodes), SupportRemedy::UpgradeOrUnset));
    outdated.into_iter().chain(unknown).collect()
}
