//! Share groups that cannot write to their dead-letter topics.

use protocol::sorted::SortedMap;

use super::{Detail, Problem, Remedy, Severity};
use crate::ClusterSnapshot;

/// The faults, with advice for the first one.
pub(super) fn problem(snapshot: &ClusterSnapshot) -> Option<Problem> {
    let reports = snapshot.broker_ids().filter_map(|id| snapshot.statuses().get(id)?.dead_letter_faults.as_ref());
    let by_group: SortedMap<_, _> = reports.flatten().map(|fault| (&fault.group, fault.clone())).collect();
    let faults: Vec<_> = by_group.into_values().collect();
    let remedy = Remedy::DeadLetters(faults.first()?.clone());
    Some(Problem::new(Severity::AtRisk, Detail::DeadLetters(faults), [remedy]))
}
