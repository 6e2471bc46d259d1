//! Mirrors that have failed, fallen behind or left something out, and sources that are written to after a stop.

use metadata::mirror::{Omissions, TopicState};
use protocol::{
    sorted::SortedMap,
    status::{Impact, MirrorFault, MirrorFaultKind, MirrorPartitionStatus, Omission, SyncTask},
};

use super::{Detail, Kind, Partitions, Problem, Remedy, Severity};
use crate::ClusterSnapshot;

#[derive(Clone, Debug, PartialEq)]
pub struct MirrorProblem {
    pub mirror: String,
    pub trouble: MirrorTrouble,
}

/// Where several partitions are affected, the fault is that of the first.
#[derive(Clone, Debug, PartialEq)]
pub enum MirrorTrouble {
    Failed(Partitions, MirrorFault),
    /// The first of `count` omissions of a task that are equally serious.
    Omitted {
        task: SyncTask,
        first: Omission,
        count: usize,
    },
    Stalled(Partitions, MirrorFault),
    Lagging {
        partitions: Partitions,
        lag_ms: u64,
        is_paused: bool,
    },
    SourceWritten(Partitions),
}

#[derive(Clone, Debug, PartialEq)]
pub enum MirrorRemedy {
    Describe(String),
    Recover(String),
    Resume(String),
    ForceStop(String),
    MoveProducers(String),
}

/// Takes the mirror's name.
type RemedyFor = fn(String) -> MirrorRemedy;

impl MirrorProblem {
    pub(super) fn kind(&self) -> Kind {
        match self.trouble {
            MirrorTrouble::Omitted { ref first, .. } if first.impact() < Impact::Retry => Kind::MirrorIncomplete,
            MirrorTrouble::Failed(..) | MirrorTrouble::Omitted { .. } => Kind::MirrorFailed,
            MirrorTrouble::Stalled(..) | MirrorTrouble::Lagging { .. } => Kind::MirrorBehind,
            MirrorTrouble::SourceWritten(_) => Kind::MirrorSourceWritten,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    Recoverable,
    Failed,
    Stalled,
    Lagging,
    Paused,
    SourceWritten,
}

fn classify(state: Option<TopicState>, status: &MirrorPartitionStatus, overdue_ms: u64) -> Option<Class> {
    match (state, status.fault.as_ref().map(|fault| fault.kind)) {
        (Some(TopicState::Stopping), _) => None,
        (Some(TopicState::Stopped), _) => status.lag_ms.filter(|ms| *ms > 0).map(|_| Class::SourceWritten),
        // An orphan is among the omissions.
        (_, Some(MirrorFaultKind::TopicDeleted)) => None,
        (_, Some(fault)) if can_fix(fault) => Some(Class::Recoverable),
        (_, Some(fault)) if fault.needs_operator() => Some(Class::Failed),
        // A fault is ignored while the lag is known and small, as during an election at the source.
        (_, Some(_)) if status.lag_ms.is_none_or(|ms| ms > overdue_ms) => Some(Class::Stalled),
        (Some(TopicState::Paused), _) => status.lag_ms.filter(|ms| *ms > 0).map(|_| Class::Paused),
        _ => status.lag_ms.filter(|ms| *ms > overdue_ms).map(|_| Class::Lagging),
    }
}

/// `None` for an omission that is expected to end by itself.
fn severity(omission: &Omission, overdue_ms: u64) -> Option<Severity> {
    use MirrorFaultKind::{Differs, Released, TopicDeleted};
    match omission.impact() {
        Impact::Note if matches!(omission.fault.kind, TopicDeleted | Differs | Released) => Some(Severity::Note),
        Impact::Note | Impact::Blocker => Some(Severity::AtRisk),
        Impact::Delay | Impact::Retry => {
            omission.duration_ms.is_none_or(|ms| ms > overdue_ms).then_some(Severity::AtRisk)
        }
    }
}

pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let overdue_ms = u64::try_from(snapshot.overdue_ms).unwrap_or(0);
    let (mut classes, mut syncs) = (SortedMap::<_, Vec<_>>::new(), SortedMap::<_, Vec<_>>::new());
    for (_, mirror) in snapshot.statuses().each(|status| status.mirrors.as_ref()) {
        for topic in &mirror.topics {
            let state = snapshot.topic_settings.get(&topic.topic).and_then(|settings| settings.mirror_state);
            for status in &topic.partitions {
                if let Some(class) = classify(state, status, overdue_ms) {
                    classes.entry((&mirror.name, class)).or_default().push((&topic.topic, status));
                }
            }
        }
        syncs.entry(&mirror.name).or_default().extend(&mirror.syncs);
    }
    let problem = |severity, mirror: &String, trouble, remedies: &[RemedyFor]| {
        let remedies = remedies.iter().map(|remedy| Remedy::Mirror(remedy(mirror.clone())));
        Problem::new(severity, Detail::Mirror(MirrorProblem { mirror: mirror.clone(), trouble }), remedies)
    };
    let of_partitions = classes.iter().filter_map(|((mirror, class), members)| {
        let partitions = Partitions::of(members.iter().map(|(topic, _)| *topic))?;
        let fault = members[0].1.fault.clone();
        let lag_ms = members.iter().filter_map(|(_, status)| status.lag_ms).max().unwrap_or(0);
        let lagging = |partitions| MirrorTrouble::Lagging { partitions, lag_ms, is_paused: *class == Class::Paused };
        let (trouble, remedies): (_, &[RemedyFor]) = match class {
            Class::Recoverable => (MirrorTrouble::Failed(partitions, fault?), &[MirrorRemedy::Recover]),
            Class::Failed => (MirrorTrouble::Failed(partitions, fault?), &[MirrorRemedy::Describe]),
            Class::Stalled => {
                (MirrorTrouble::Stalled(partitions, fault?), &[MirrorRemedy::Describe, MirrorRemedy::ForceStop])
            }
            Class::Lagging => (lagging(partitions), &[MirrorRemedy::Describe]),
            Class::Paused => (lagging(partitions), &[MirrorRemedy::Resume]),
            Class::SourceWritten => (MirrorTrouble::SourceWritten(partitions), &[MirrorRemedy::MoveProducers]),
        };
        let severity = if *class == Class::Paused && lag_ms <= overdue_ms { Severity::Note } else { Severity::AtRisk };
        Some(problem(severity, mirror, trouble, remedies))
    });
    // A source that fails every request is one problem, not one for each task.
    let is_explained = |mirror: &String, fault: &MirrorFault| {
        let mut reported = classes.iter().filter(|((name, _), _)| *name == mirror);
        reported.any(|(_, members)| members[0].1.fault.as_ref().is_some_and(|other| other.kind == fault.kind))
    };
    let mut omitted = SortedMap::<_, (Omission, usize)>::new();
    for (mirror, syncs) in syncs {
        for (task, omission) in Omissions::of(syncs).iter().filter(|(_, it)| !is_explained(mirror, &it.fault)) {
            if let Some(severity) = severity(omission, overdue_ms) {
                let key = (mirror, task, omission.impact() >= Impact::Retry, severity);
                omitted.entry(key).or_insert_with(|| (omission.clone(), 0)).1 += 1;
            }
        }
    }
    let of_syncs = omitted.into_iter().map(|((mirror, task, _, severity), (first, count))| {
        problem(severity, mirror, MirrorTrouble::Omitted { task, first, count }, &[MirrorRemedy::Describe])
    });
    of_partitions.chain(of_syncs).collect()
}

/// Whether `milena mirror recover` can fix this fault.
#[must_use]
pub fn can_fix(fault: MirrorFaultKind) -> bool {
    matches!(
        fault,
        MirrorFaultKind::Diverged { .. } | MirrorFaultKind::TopicRecreated | MirrorFaultKind::MissedCompaction
    )
}

#[cfg(test)]
mod tests {
    use protocol::{status::MirrorFaultKind, types::Offset};

    use super::*;

    #[test]
    fn partitions_are_classified_by_state_fault_and_lag() {
        use MirrorFaultKind::{Authentication, Diverged, Unreachable};
        use TopicState::{Mirroring, Paused, Stopped};
        let cases = [
            (Mirroring, None, Some(10), None),
            (Mirroring, None, Some(1001), Some(Class::Lagging)),
            (Mirroring, Some(Unreachable), Some(10), None),
            (Mirroring, Some(Unreachable), None, Some(Class::Stalled)),
            (Mirroring, Some(Authentication), Some(0), Some(Class::Failed)),
            (Paused, Some(Diverged { offset: Offset(3) }), None, Some(Class::Recoverable)),
            (Paused, None, Some(10), Some(Class::Paused)),
            (Mirroring, Some(MirrorFaultKind::TopicDeleted), None, None),
            (Stopped, Some(Unreachable), None, None),
            (Stopped, None, Some(0), None),
            (Stopped, None, Some(10), Some(Class::SourceWritten)),
        ];
        for (state, fault, lag_ms, expected) in cases {
            let fault = fault.map(|kind| MirrorFault { kind, detail: String::new() });
            let status = MirrorPartitionStatus { fault, lag_ms, ..MirrorPartitionStatus::default() };
            assert_eq!(classify(Some(state), &status, 1000), expected, "{state} {status:?}");
        }
    }
}
