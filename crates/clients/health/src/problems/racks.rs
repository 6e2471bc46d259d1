//! Problems with `milena.min.insync.racks`: it is unmet, cannot be met, or is needed and not set.

use client::cluster::Partition;
use metadata::racks::ReplicaRacks;

use super::{
    Detail, Partitions, Problem, Remedy, Severity,
    layout::{LayoutProblem, LayoutRemedy},
};
use crate::{ClusterSnapshot, MinIsr};

pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let (mut unmet, mut capped, mut unset) = (Vec::new(), Vec::new(), Vec::new());
    for (topic, partition) in snapshot.topic_partitions() {
        let (min, racks) = (snapshot.min_isr(topic), snapshot.brokers.racks_of(&topic.name, partition));
        unmet.extend(is_unmet(partition, &racks, min).then_some(&topic.name));
        capped.extend((racks.assigned().max(1) < min.racks).then_some(&topic.name));
        let is_moving = !snapshot.brokers.moves_to(&topic.name, partition.index).is_empty();
        unset.extend((!is_moving && one_rack_suffices(&racks, min)).then_some(&topic.name));
    }
    let problem = |severity, detail: fn(Partitions) -> LayoutProblem, topics: Vec<&String>, remedy| {
        Some(Problem::new(severity, Detail::Layout(detail(Partitions::of(topics)?)), [Remedy::Layout(remedy)]))
    };
    let all = [
        problem(Severity::Stopped, LayoutProblem::TooFewRacksInSync, unmet, LayoutRemedy::RestoreRack),
        problem(Severity::AtRisk, LayoutProblem::TooFewRacksAssigned, capped, LayoutRemedy::AssignMoreRacks),
        problem(Severity::Note, LayoutProblem::OneRackAcknowledges, unset, LayoutRemedy::RequireTwoRacks),
    ];
    all.into_iter().flatten().collect()
}

fn is_unmet(partition: &Partition, racks: &ReplicaRacks, min: MinIsr) -> bool {
    partition.leader.is_some() && !racks.satisfy(min.racks, |id| partition.isr.contains(&id))
}

/// A topic with `min.insync.replicas=1` does not ask for a second copy at all, so it is not reported.
fn one_rack_suffices(racks: &ReplicaRacks, min: MinIsr) -> bool {
    min.racks <= 1 && min.replicas > 1 && racks.assigned() > 1 && racks.most_in_one_rack() >= min.replicas
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        TopicSettings,
        fixtures::{SETTINGS, ids, snapshot},
        partitions::{State, unhealthy},
        problems::Kind,
    };

    #[test]
    fn racks_are_reported_only_if_they_weaken_or_stop_writes() {
        let (all, two) = (&[1, 2, 3][..], &[1, 2][..]);
        for (layout, min_isr, min_racks, isr, expected) in [
            ("abc", 2, 1, all, None),
            ("abc", 1, 1, all, None),
            ("aab", 1, 1, all, None),
            ("", 2, 1, all, None),
            ("aab", 2, 2, all, None),
            ("abc", 2, 2, two, None),
            ("aab", 2, 1, all, Some((Severity::Note, Kind::ReplicasInOneRack))),
            ("aab", 2, 3, all, Some((Severity::AtRisk, Kind::TooFewRacks))),
            ("", 2, 2, all, Some((Severity::AtRisk, Kind::TooFewRacks))),
            ("aab", 2, 2, two, Some((Severity::Stopped, Kind::TooFewRacks))),
        ] {
            let mut cluster = snapshot(&[], &[("t", &[(1, isr)])]);
            cluster.brokers.racks = ids(all).into_iter().zip(layout.chars().map(String::from)).collect();
            cluster.topic_settings.insert("t".to_owned(), TopicSettings { min_isr, min_racks, ..SETTINGS });
            let found = problems(&cluster).iter().map(|problem| (problem.severity, problem.kind())).collect::<Vec<_>>();
            assert_eq!(found, Vec::from_iter(expected), "{layout} {min_isr} {min_racks} {isr:?}");
            let states = unhealthy(&cluster.topics, &cluster.topic_settings, &cluster.brokers);
            let is_rejecting = states.iter().any(|one| one.health.state == State::UnderMinIsr);
            assert_eq!(is_rejecting, matches!(expected, Some((Severity::Stopped, _))));
        }
    }
}
