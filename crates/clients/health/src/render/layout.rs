//! Broker addresses and replica placement.

use super::{counted, name, verb};
use crate::{
    Sentence,
    problems::layout::{LayoutProblem, LayoutRemedy},
    sentence::say,
};

pub(super) fn describe(problem: &LayoutProblem) -> (Sentence, Sentence) {
    match problem {
        LayoutProblem::SharedAddress(clash) => (
            say!["clients can reach only one of ", &clash.brokers],
            say!["they all advertise ", clash.address.as_str()],
        ),
        LayoutProblem::UnusedBrokers { unused, other_brokers, replicas } => {
            let others = if *other_brokers == 1 { "the other broker has " } else { "the other brokers have " };
            (
                say![unused, verb(unused, " has", " have"), " no partitions"],
                say![others, counted(*replicas, "replica"), ", which are not reassigned automatically"],
            )
        }
        LayoutProblem::SingleRack { partitions, racks } => {
            let (have, they_go) =
                if partitions.count == 1 { (" has all its", "it goes") } else { (" have all their", "they go") };
            (
                say![partitions, have, " replicas in one rack"],
                say![format!("{they_go} offline if that rack fails, although the cluster has {racks} racks")],
            )
        }
        LayoutProblem::OneRackAcknowledges(partitions) => (
            say![partitions, " can acknowledge writes within one rack"],
            say!["if the other racks fall behind and that rack then fails, acknowledged records are lost"],
        ),
        LayoutProblem::TooFewRacksInSync(partitions) => (
            say![partitions, has(partitions.count), " in-sync replicas in fewer racks than milena.min.insync.racks"],
            say!["writes with acks=all are rejected, and consumers get no new records"],
        ),
        LayoutProblem::TooFewRacksAssigned(partitions) => (
            say![partitions, has(partitions.count), " replicas in fewer racks than milena.min.insync.racks"],
            say!["writes are acknowledged from fewer racks than configured"],
        ),
        LayoutProblem::RackStopsWrites { rack, partitions } => (
            say!["losing rack ", name(rack), " would stop writes to ", partitions],
            say!["the remaining replicas would not meet milena.min.insync.racks or min.insync.replicas"],
        ),
        LayoutProblem::RackStopsQuorum { rack, lost, voters } => {
            let ids = lost.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            (
                say!["losing rack ", name(rack), " would stop the controller quorum"],
                say![format!("it has {} of the {} (node IDs: {ids})", lost.len(), counted(*voters, "voter"))]
                    .then("without a majority, no partition can fail over"),
            )
        }
    }
}

fn has(count: usize) -> &'static str {
    if count == 1 { " has" } else { " have" }
}

pub(super) fn advise(remedy: LayoutRemedy) -> Sentence {
    say![match remedy {
        LayoutRemedy::AdvertiseDistinctAddresses => {
            "set a unique address in each broker's advertised.listeners, and restart the brokers that you changed"
        }
        LayoutRemedy::BalanceBrokers => {
            "run `milena cluster balance` to spread replicas across brokers in proportion to disk size. A broker with \
             a small disk may get none"
        }
        LayoutRemedy::BalanceRacks => "run `milena cluster balance` to spread the replicas across racks",
        LayoutRemedy::RequireTwoRacks => {
            "set milena.min.insync.racks=2 for these topics or the cluster. Writes then stop while only one rack is in \
             sync"
        }
        LayoutRemedy::RestoreRack => {
            "restore the brokers in the other racks, or their network. To accept writes without them, lower \
             milena.min.insync.racks"
        }
        LayoutRemedy::AssignMoreRacks => {
            "set broker.rack on every broker, raise the replication factor if needed, and run `milena cluster \
             balance`. Otherwise, lower milena.min.insync.racks for these topics"
        }
        LayoutRemedy::SpreadReplicas => {
            "give these partitions replicas in one more rack than milena.min.insync.racks. Add a rack or raise the \
             replication factor if needed, and run `milena cluster balance`"
        }
        LayoutRemedy::SpreadVoters => {
            "move voters to other racks, so that each rack has fewer than half of them: see \
             docs/guides/controller-quorum.md"
        }
    }]
}
