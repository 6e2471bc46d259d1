//! Compares the holes that the replicas of a partition report. A hole is a range of offsets that a replica should have,
//! but cannot read. A fault without a complete list of its holes may affect any offset.

use std::ops::Range;

use client::cluster::Partition;
use protocol::{
    status::{LogFault, RepairState},
    types::BrokerId,
};

use super::node_status::NodeStatuses;

/// Why the lost offsets of a partition cannot be discarded yet: a replica may still have them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiscardObstacle {
    NoResponse(BrokerId),
    /// It runs Apache Kafka, or a release that does not repair its logs.
    Unsupported(BrokerId),
    StillChecking(BrokerId),
    /// It cannot open its log, or reports a fault of a newer release.
    Unreadable(BrokerId),
    Unfinished(BrokerId, RepairState),
}

pub fn repair_state(fault: &LogFault) -> Option<&RepairState> {
    fault.repair.as_ref().map(|repair| &repair.state)
}

/// Whether no copy of the affected offsets is left.
pub fn is_lost(fault: &LogFault) -> bool {
    repair_state(fault) == Some(&RepairState::Lost)
}

/// Whether compaction or retention may have removed some of the lost offsets.
pub fn is_unexplained(fault: &LogFault) -> bool {
    fault.repair.as_ref().is_some_and(|repair| repair.is_unexplained == Some(true))
}

/// What to tell an operator about [such offsets](is_unexplained). A discard cannot trust a transaction's next marker,
/// because a real loss may include its abort marker and the start of the producer's next transaction.
pub const UNEXPLAINED: &str = "the cause is unknown: an earlier compaction or retention may have removed these \
                               offsets, but deleted files look the same. In either case, a discard aborts the \
                               transactions that are open at these offsets, even committed ones, unless an intact \
                               transaction index shows their outcome";

fn all_holes(fault: &LogFault) -> Option<&[Range<i64>]> {
    let holes = &fault.repair.as_ref()?.holes;
    (holes.omitted == 0 && !holes.items.is_empty()).then_some(&holes.items)
}

pub fn overlap(one: &Range<i64>, other: &Range<i64>) -> bool {
    one.start < other.end && other.start < one.end
}

/// Whether each of two faulty replicas is known to have what the other lacks.
pub fn are_disjoint(one: &LogFault, other: &LogFault) -> bool {
    let both = all_holes(one).zip(all_holes(other));
    both.is_some_and(|(one, other)| !one.iter().any(|hole| other.iter().any(|it| overlap(hole, it))))
}

/// Whether the replica with the fault `source` is known to lack everything that the one with `needy` lacks.
pub fn covers(source: &LogFault, needy: &LogFault) -> bool {
    all_holes(source).zip(all_holes(needy)).is_some_and(|(source, needy)| {
        needy.iter().all(|hole| source.iter().any(|it| it.start <= hole.start && hole.end <= it.end))
    })
}

/// `None` if every replica repairs its logs, and each is either intact or has found no copy of its holes.
pub(crate) fn discard_obstacle(statuses: &NodeStatuses, topic: &str, partition: &Partition) -> Option<DiscardObstacle> {
    partition.replicas.iter().find_map(|&id| {
        let Some(status) = statuses.get(id) else { return Some(DiscardObstacle::NoResponse(id)) };
        let Some(check) = status.logs.as_ref().filter(|check| check.repairs.is_some()) else {
            return Some(DiscardObstacle::Unsupported(id));
        };
        match statuses.log_fault(id, topic, partition.index).map(repair_state) {
            None => (!check.is_complete).then_some(DiscardObstacle::StillChecking(id)),
            Some(Some(RepairState::Lost)) => None,
            Some(None | Some(RepairState::Unknown)) => Some(DiscardObstacle::Unreadable(id)),
            Some(Some(state)) => Some(DiscardObstacle::Unfinished(id, state.clone())),
        }
    })
}
