//! Notes on where the replicas are, which `milena cluster balance` changes.

use protocol::{
    sorted::{SortedMap, SortedSet},
    types::BrokerId,
};

use super::{Kind, Problem, Severity, partitions, topics_of, verb};
use crate::{
    cluster::{ClusterSnapshot, sentence::say},
    human,
};

pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    // A plan needs all topics, and what is being moved is not where it will be.
    if snapshot.may_lack_topics() || !snapshot.brokers.moves.is_empty() || !snapshot.has_controller() {
        return Vec::new();
    }
    let ids = snapshot.cluster.nodes.iter().map(|node| node.id);
    let open = ids.filter(|id| !snapshot.brokers.dirs(*id).is_empty() && !snapshot.brokers.is_cordoned(*id));
    let open = open.collect::<SortedSet<_>>();
    unused_brokers(snapshot, &open).into_iter().chain(shared_racks(snapshot, &open)).collect()
}

/// Brokers without partitions, if there are enough for all. `open` are the brokers that can get some.
fn unused_brokers(snapshot: &ClusterSnapshot, open: &SortedSet<BrokerId>) -> Option<Problem> {
    let unused = open.iter().copied().filter(|id| snapshot.holds_nothing(*id)).collect::<Vec<_>>();
    let replicas = snapshot.partitions().flat_map(|partition| &partition.replicas);
    let replicas = replicas.filter(|id| open.contains(id)).count();
    if unused.is_empty() || replicas < 2 * open.len() {
        return None;
    }
    let others = if open.len() - unused.len() == 1 { "the other broker has" } else { "the other brokers have" };
    Some(Problem {
        severity: Severity::Note,
        kind: Kind::BrokerUnused,
        what: say![unused.clone(), verb(&unused, " has", " have"), " no partitions"],
        why: say![format!("{others} {}, which do not move by themselves", human::counted(replicas as i64, "replica"))],
        helps: say![
            "`milena cluster balance` spreads them over the brokers, by the size of their disks. A small one may get none"
        ],
        since: None,
    })
}

/// Partitions whose replicas are all in one rack, although there are others.
fn shared_racks(snapshot: &ClusterSnapshot, open: &SortedSet<BrokerId>) -> Option<Problem> {
    let nodes = snapshot.cluster.nodes.iter().filter(|node| open.contains(&node.id));
    let racks = nodes.filter_map(|node| Some((node.id, node.rack.as_deref()?))).collect::<SortedMap<_, _>>();
    let count = racks.values().collect::<SortedSet<_>>().len();
    if count < 2 {
        return None;
    }
    let is_in_one = |replicas: &[BrokerId]| match replicas {
        [first, others @ ..] if !others.is_empty() => {
            racks.get(first).is_some_and(|rack| others.iter().all(|id| racks.get(id) == Some(rack)))
        }
        _ => false,
    };
    let all = snapshot.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)));
    let found = all.filter(|(_, one)| is_in_one(&one.replicas)).map(|(topic, _)| topic.name.as_str());
    let found = found.collect::<Vec<_>>();
    let have = verb(&found, " has all its replicas", " have all their replicas");
    let them = verb(&found, "it goes", "they go");
    (!found.is_empty()).then(|| Problem {
        severity: Severity::Note,
        kind: Kind::ReplicasInOneRack,
        what: say![partitions(found.len()), " of ", topics_of(found), have, " in one rack"],
        why: say![format!("{them} offline if that rack fails, although the cluster has {count} racks")],
        helps: say!["`milena cluster balance` spreads the replicas over the racks"],
        since: None,
    })
}
