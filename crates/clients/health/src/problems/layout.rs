//! Problems in how brokers are addressed and replicas are placed.

use client::cluster::Clash;
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::BrokerId,
};

use super::{Detail, Kind, Partitions, Problem, Remedy, Severity, distinct};
use crate::ClusterSnapshot;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LayoutProblem {
    SharedAddress(Clash),
    UnusedBrokers { unused: Vec<BrokerId>, other_brokers: usize, replicas: usize },
    SingleRack { partitions: Partitions, racks: usize },
    OneRackAcknowledges(Partitions),
    TooFewRacksInSync(Partitions),
    TooFewRacksAssigned(Partitions),
    RackStopsWrites { rack: String, partitions: Partitions },
    RackStopsQuorum { rack: String, lost: Vec<BrokerId>, voters: usize },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LayoutRemedy {
    AdvertiseDistinctAddresses,
    BalanceBrokers,
    BalanceRacks,
    RequireTwoRacks,
    RestoreRack,
    AssignMoreRacks,
    SpreadReplicas,
    SpreadVoters,
}

impl LayoutProblem {
    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::SharedAddress(_) => Kind::SharedAddress,
            Self::UnusedBrokers { .. } => Kind::BrokerUnused,
            Self::SingleRack { .. } | Self::OneRackAcknowledges(_) => Kind::ReplicasInOneRack,
            Self::TooFewRacksInSync(_) | Self::TooFewRacksAssigned(_) => Kind::TooFewRacks,
            Self::RackStopsWrites { .. } | Self::RackStopsQuorum { .. } => Kind::RackLossStopsWrites,
        }
    }
}

pub(super) fn shared_addresses(snapshot: &ClusterSnapshot) -> impl Iterator<Item = Problem> {
    snapshot.clashes.iter().map(|clash| {
        let detail = Detail::Layout(LayoutProblem::SharedAddress(clash.clone()));
        Problem::new(Severity::Stopped, detail, [Remedy::Layout(LayoutRemedy::AdvertiseDistinctAddresses)])
    })
}

/// What `milena cluster balance` would improve.
pub(super) fn imbalances(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    // Balancing needs all topics, and a reassignment in progress may be fixing the imbalance already.
    if snapshot.may_lack_topics() || !snapshot.brokers.moves.is_empty() || !snapshot.has_controller() {
        return Vec::new();
    }
    let is_open = |id: &BrokerId| !snapshot.brokers.dirs(*id).is_empty() && !snapshot.brokers.is_cordoned(*id);
    let open = snapshot.broker_ids().filter(is_open).collect();
    unused_brokers(snapshot, &open).into_iter().chain(single_rack(snapshot, &open)).collect()
}

/// Brokers without replicas, if there are enough for all. `open` are the brokers that accept new ones.
fn unused_brokers(snapshot: &ClusterSnapshot, open: &SortedSet<BrokerId>) -> Option<Problem> {
    let unused = open.iter().copied().filter(|id| snapshot.holds_nothing(*id)).collect::<Vec<_>>();
    let replicas = snapshot.partitions().flat_map(|partition| &partition.replicas);
    let replicas = replicas.filter(|id| open.contains(id)).count();
    if unused.is_empty() || replicas < 2 * open.len() {
        return None;
    }
    let detail = LayoutProblem::UnusedBrokers { other_brokers: open.len() - unused.len(), unused, replicas };
    Some(Problem::new(Severity::Note, Detail::Layout(detail), [Remedy::Layout(LayoutRemedy::BalanceBrokers)]))
}

/// Partitions whose replicas are all in one rack, although there are others.
fn single_rack(snapshot: &ClusterSnapshot, open: &SortedSet<BrokerId>) -> Option<Problem> {
    let nodes = snapshot.cluster.nodes.iter().filter(|node| open.contains(&node.id));
    let rack_of = nodes.filter_map(|node| Some((node.id, node.rack.as_deref()?))).collect::<SortedMap<_, _>>();
    let racks = distinct(rack_of.values()).len();
    if racks < 2 {
        return None;
    }
    let found = snapshot.topic_partitions().filter(|(_, partition)| match &partition.replicas[..] {
        [first, others @ ..] if !others.is_empty() => {
            rack_of.get(first).is_some_and(|rack| others.iter().all(|id| rack_of.get(id) == Some(rack)))
        }
        _ => false,
    });
    let detail = LayoutProblem::SingleRack { partitions: Partitions::of(found.map(|(topic, _)| &topic.name))?, racks };
    Some(Problem::new(Severity::Note, Detail::Layout(detail), [Remedy::Layout(LayoutRemedy::BalanceRacks)]))
}
