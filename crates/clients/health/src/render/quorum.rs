//! The metadata quorum.

use protocol::types::BrokerId;
use tools_common::human;

use super::{
    counted,
    disk_space::disks_of,
    root_cause::{HAVE_TO_RUN, if_running},
    verb,
};
use crate::{
    Sentence,
    problems::quorum::{QuorumProblem, QuorumRemedy},
    sentence::say,
};

pub(super) fn describe(problem: &QuorumProblem) -> (Sentence, Sentence) {
    let does_not_count = |id: &BrokerId| say![format!("controller {id} does not count toward the quorum")];
    match problem {
        QuorumProblem::NoController { blocked, fenced, unreachable, disk_full, elected, has_unknown_voters } => {
            let mut what = say!["the cluster has no active controller, so topics, configs and leaders cannot change"];
            if let Some(blocked) = blocked {
                what.add(say!["writes with acks=all time out in ", blocked]);
            }
            let are_full = verb(disk_full, " is full, so it", " are full, so they");
            let are = verb(unreachable, " is", " are");
            // Fenced brokers were not queried, so they may well respond.
            let why = Sentence::default()
                .then_if(!fenced.is_empty(), say![fenced, verb(fenced, " is fenced", " are fenced")])
                .then_if(!unreachable.is_empty(), say![unreachable, are, " unreachable"])
                .then_if(!disk_full.is_empty(), say![disks_of(disk_full), are_full, " may fail to store metadata"]);
            let why = match elected {
                Some(leader) => {
                    why.then(format!("node {leader} was elected, but too few voters are replicating from it"))
                }
                None => why.then_if(*has_unknown_voters, "no controller is responding to the brokers"),
            };
            (what, why)
        }
        QuorumProblem::VoterDown { id, silent_ms } => {
            let why = match silent_ms {
                Some(ms) => say!["its last fetch was ", human::duration(*ms), " ago"],
                None => say!["it has not fetched since the active controller was elected"],
            };
            (say![format!("controller {id} is down")], why)
        }
        QuorumProblem::VoterDiskFull(id) => {
            (does_not_count(id), say!["its disk is full, and it is not fetching from the active controller"])
        }
        QuorumProblem::VoterNotFetching(id) => {
            (does_not_count(id), say!["it is running, but is not fetching from the active controller as a voter"])
        }
        QuorumProblem::UnregisteredBrokers { nodes, registered, unmet_factor } => {
            let ids = nodes.iter().map(ToString::to_string).collect::<Vec<_>>();
            let what = match ids.split_last() {
                Some((last, others @ [_, ..])) => {
                    let others = others.join(", ");
                    format!("nodes {others} and {last} are fetching metadata, but have not registered as brokers")
                }
                _ => format!("node {} is fetching metadata, but has not registered as a broker", ids.concat()),
            };
            let factor = unmet_factor.map(|(factor, config)| format!(", but {config} is {factor}"));
            (say![what], say!["the cluster has ", counted(*registered, "broker"), factor.unwrap_or_default()])
        }
    }
}

pub(super) fn advise(remedy: &QuorumRemedy) -> Sentence {
    match remedy {
        QuorumRemedy::FreeSpaceOrStart { disk_full, silent } => say![
            "free up disk space on ",
            disk_full,
            ", or start ",
            if silent.is_empty() { say!["the controllers that are down"] } else { say![silent] },
            ": a majority of the controllers must be running and have free disk space"
        ],
        QuorumRemedy::StartControllers => say!["start the controllers that are down: a majority ", HAVE_TO_RUN]
            .then("if they are already running, check their free disk space and server logs"),
        QuorumRemedy::StartVoter { voters } => {
            say![format!("start the controller: {} of the {voters} controllers must be running", voters / 2 + 1)]
                .then("if its disk was replaced, it can only rejoin while all other controllers are running")
                .then(if_running(1))
        }
        QuorumRemedy::StartOrRemoveVoter(id) => {
            say![format!("start the controller. If it is permanently gone, run `milena controller remove {id}`")]
                .then(if_running(1))
        }
        QuorumRemedy::FreeSpace => say!["free up disk space on the controller"],
        QuorumRemedy::ReplaceVoter(id) => {
            say![format!("add the controller to the quorum again with its new disk: `milena controller add {id}`")]
        }
        QuorumRemedy::ReadVoterLog => say![
            "check the controller's server log. If its disk was replaced, it can only rejoin while all other \
             controllers are running"
        ],
        QuorumRemedy::CheckProcessRoles(nodes) => say![verb(
            nodes,
            "if the node should be a broker, check its process.roles and server log",
            "if the nodes should be brokers, check their process.roles and server logs"
        )],
    }
}
