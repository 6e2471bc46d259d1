//! Problems with `milena.min.insync.racks`: it is unmet, cannot be met, is needed and not set, or stops writes as
//! soon as one rack fails.

use client::cluster::Partition;
use metadata::racks::ReplicaRacks;
use protocol::{sorted::SortedMap, types::BrokerId};

use super::{
    Detail, Partitions, Problem, Remedy, Severity, distinct,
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

/// The racks whose loss would stop writes or the quorum. A topic that requires two racks is meant to survive that.
pub(super) fn fatal_losses(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    if snapshot.topics.iter().all(|topic| snapshot.min_isr(topic).racks < 2) {
        return Vec::new();
    }
    let rack_of = |id: BrokerId| snapshot.brokers.racks.get(&id).or_else(|| snapshot.statuses().get(id)?.rack.as_ref());
    let mut stopped = SortedMap::<&String, Vec<&String>>::new();
    for (topic, partition) in snapshot.topic_partitions() {
        let (min, racks) = (snapshot.min_isr(topic), snapshot.brokers.racks_of(&topic.name, partition));
        // A partition with too few racks to begin with has a problem of its own.
        if min.racks > 1 && racks.assigned() >= min.racks {
            let own_racks = distinct(partition.replicas.iter().filter_map(|id| rack_of(*id))).into_iter();
            for rack in own_racks
                .filter(|rack| !min.is_met_without(&partition.replicas, &racks, |id| rack_of(id) == Some(rack)))
            {
                stopped.entry(rack).or_default().push(&topic.name);
            }
        }
    }
    let of_partitions = stopped.into_iter().filter_map(|(rack, topics)| {
        let problem = LayoutProblem::RackStopsWrites { rack: rack.clone(), partitions: Partitions::of(topics)? };
        Some((problem, LayoutRemedy::SpreadReplicas))
    });
    let voters: Vec<_> = snapshot.voters().collect();
    let of_quorum = distinct(voters.iter().filter_map(|id| rack_of(*id))).into_iter().filter_map(|rack| {
        let lost: Vec<_> = voters.iter().copied().filter(|id| rack_of(*id) == Some(rack)).collect();
        let is_fatal = 2 * (voters.len() - lost.len()) <= voters.len();
        let problem = LayoutProblem::RackStopsQuorum { rack: rack.clone(), lost, voters: voters.len() };
        is_fatal.then_some((problem, LayoutRemedy::SpreadVoters))
    });
    let all = of_quorum.chain(of_partitions);
    all.map(|(detail, remedy)| Problem::new(Severity::AtRisk, Detail::Layout(detail), [Remedy::Layout(remedy)]))
        .collect()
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

    #[test]
    fn a_rack_is_reported_if_its_loss_would_stop_writes_or_the_quorum() {
        for (layout, min_racks, voters, expected) in [
            ("abc", 2, &[1, 2, 3][..], &[][..]),
            ("aab", 1, &[1, 2, 3], &[]),
            ("aab", 2, &[1, 2, 3], &["a: quorum", "a: t", "b: t"]),
            ("abc", 2, &[1, 2], &["a: quorum", "b: quorum"]),
            ("abc", 3, &[1, 2, 3], &["a: t", "b: t", "c: t"]),
        ] {
            let mut cluster = snapshot(&[], &[("t", &[(1, &[1, 2, 3])])]);
            cluster.quorum = Some(crate::fixtures::quorum(voters));
            cluster.brokers.racks = ids(&[1, 2, 3]).into_iter().zip(layout.chars().map(String::from)).collect();
            cluster.topic_settings.insert("t".to_owned(), TopicSettings { min_racks, ..SETTINGS });
            let found = fatal_losses(&cluster).into_iter().map(|problem| match problem.detail {
                Detail::Layout(LayoutProblem::RackStopsQuorum { rack, .. }) => format!("{rack}: quorum"),
                Detail::Layout(LayoutProblem::RackStopsWrites { rack, partitions }) => {
                    format!("{rack}: {}", partitions.topics.concat())
                }
                other => panic!("{other:?}"),
            });
            assert_eq!(Vec::from_iter(found), expected, "{layout} {min_racks} {voters:?}");
        }
    }
}
