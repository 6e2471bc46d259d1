//! ACLs with an address range that the cluster stores, but does not apply everywhere.

use protocol::types::BrokerId;

use super::{Detail, Problem, Remedy, Severity};
use crate::ClusterSnapshot;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AclProblem {
    RangeGrantsIgnored { count: usize },
    RangeDenialsUnconfirmed { count: usize, nodes: Vec<BrokerId> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclRemedy {
    AllowEachAddress,
    UpgradeNodes,
}

/// These are notes, because a rolling upgrade waits for a healthy cluster after each node.
pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let (statuses, mut problems) = (snapshot.statuses(), Vec::new());
    let Some(ranges) = snapshot.broker_ids().find_map(|id| statuses.get(id)?.acl_ranges) else { return problems };
    let note = |detail, remedy| Problem::new(Severity::Note, Detail::Acl(detail), [Remedy::Acl(remedy)]);
    let nodes = snapshot.broker_ids().chain(snapshot.voters()).filter(|id| !snapshot.is_unavailable_broker(*id));
    let nodes = statuses.without_acl_ranges(nodes);
    if ranges.denials > 0 && !nodes.is_empty() {
        let detail = AclProblem::RangeDenialsUnconfirmed { count: ranges.denials, nodes };
        problems.push(note(detail, AclRemedy::UpgradeNodes));
    }
    if ranges.ignored_grants > 0 {
        let detail = AclProblem::RangeGrantsIgnored { count: ranges.ignored_grants };
        problems.push(note(detail, AclRemedy::AllowEachAddress));
    }
    problems
}

#[cfg(test)]
mod tests {
    use protocol::status::AclRanges;

    use super::*;
    use crate::fixtures::{ids, snapshot};

    #[test]
    fn range_denials_are_reported_until_every_node_enforces_them() {
        let (mut snapshot, ranges) = (snapshot(&[], &[]), Some(AclRanges { denials: 1, ignored_grants: 0 }));
        snapshot.status(1).acl_ranges = Some(AclRanges::default());
        assert_eq!(problems(&snapshot), []);
        snapshot.status(1).acl_ranges = ranges;
        let expected = AclProblem::RangeDenialsUnconfirmed { count: 1, nodes: ids(&[2, 3]) };
        assert_eq!(problems(&snapshot)[0].detail, Detail::Acl(expected));
        snapshot.status(2).acl_ranges = ranges;
        snapshot.status(3).acl_ranges = ranges;
        assert_eq!(problems(&snapshot), []);
    }
}
