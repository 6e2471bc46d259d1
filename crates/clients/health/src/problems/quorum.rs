//! Problems of the metadata quorum and its members.

use client::admin::{Quorum, QuorumReplica};
use protocol::types::BrokerId;

use super::{
    Detail, Kind, Partitions, Problem, Remedy, Severity,
    root_cause::{RootCauses, StartReason, Unavailable},
};
use crate::{
    BrokerState, ClusterSnapshot, DiskTrouble,
    snapshot::{SILENT_MS, leader_clock},
};

/// A voter that has not fetched for this long is down. Voters fetch twice a second.
const VOTER_SILENT_MS: i64 = 10_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumProblem {
    NoController {
        /// The partitions whose ISR has a silent replica, which only a controller can remove.
        blocked: Option<Partitions>,
        /// This and the next two are brokers that are voters, or may be.
        fenced: Vec<BrokerId>,
        unreachable: Vec<BrokerId>,
        disk_full: Vec<BrokerId>,
        /// A leader that cannot commit.
        elected: Option<BrokerId>,
        /// Whether the state of the brokers does not show which voters are missing.
        has_unknown_voters: bool,
    },
    /// `silent_ms` is `None` if it has not fetched in this epoch.
    VoterDown {
        id: BrokerId,
        silent_ms: Option<u64>,
    },
    VoterDiskFull(BrokerId),
    /// It is running, perhaps with a new disk.
    VoterNotFetching(BrokerId),
    UnregisteredBrokers {
        nodes: Vec<BrokerId>,
        registered: usize,
        /// A replication factor that needs more brokers, and its config.
        unmet_factor: Option<(usize, &'static str)>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumRemedy {
    FreeSpaceOrStart { disk_full: Vec<BrokerId>, silent: Vec<BrokerId> },
    StartControllers,
    StartVoter { voters: usize },
    StartOrRemoveVoter(BrokerId),
    FreeSpace,
    ReplaceVoter(BrokerId),
    ReadVoterLog,
    CheckProcessRoles(Vec<BrokerId>),
}

impl QuorumProblem {
    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::NoController { .. } => Kind::NoController,
            Self::VoterDown { .. } | Self::VoterDiskFull(_) | Self::VoterNotFetching(_) => Kind::ControllerDown,
            Self::UnregisteredBrokers { .. } => Kind::BrokerMissing,
        }
    }
}

fn is_full(snapshot: &ClusterSnapshot, id: BrokerId) -> bool {
    snapshot.brokers.trouble_of_voter(id) == Some(DiskTrouble::Full)
}

/// Whether the metadata log lists the voters, so that they can change.
fn is_dynamic(snapshot: &ClusterSnapshot) -> bool {
    snapshot.cluster.features.iter().any(|feature| feature.name == "kraft.version" && feature.level > 0)
}

pub(super) fn no_controller(snapshot: &ClusterSnapshot, causes: &RootCauses<'_>) -> Option<Problem> {
    if snapshot.has_controller() {
        return None;
    }
    let voters = match &snapshot.quorum {
        Some(_) => snapshot.voters().collect(),
        None if is_dynamic(snapshot) => Vec::new(),
        None => snapshot.settings.voters.clone(),
    };
    let candidates = || snapshot.broker_ids().filter(|id| voters.is_empty() || voters.contains(id));
    let disk_full = candidates().filter(|id| is_full(snapshot, *id)).collect::<Vec<_>>();
    let silent = candidates().filter(|id| !snapshot.brokers.is_available(*id)).collect::<Vec<_>>();
    let has_unknown_voters = silent.is_empty() || voters.iter().any(|id| !snapshot.is_broker(*id));
    let (fenced, unreachable) = silent.iter().partition(|id| snapshot.brokers.state(**id) == BrokerState::Down);
    let blocked = snapshot.topic_partitions().filter(|(_, partition)| snapshot.waits_for_silent_replica(partition));
    let detail = Detail::Quorum(QuorumProblem::NoController {
        blocked: Partitions::of(blocked.map(|(topic, _)| &topic.name)),
        fenced,
        unreachable,
        disk_full: disk_full.clone(),
        elected: snapshot.quorum.as_ref().and_then(|quorum| quorum.leader),
        has_unknown_voters,
    });
    let (remedies, unavailable) = if !disk_full.is_empty() {
        (vec![Remedy::Quorum(QuorumRemedy::FreeSpaceOrStart { disk_full, silent })], Unavailable::Nobody)
    } else if voters.is_empty() || has_unknown_voters {
        (vec![Remedy::Quorum(QuorumRemedy::StartControllers)], Unavailable::Controllers)
    } else {
        (causes.start(&silent, StartReason::Majority { voters: voters.len() }), Unavailable::Brokers(silent))
    };
    Some(causes.problem(Severity::Stopped, detail, &unavailable, remedies))
}

/// Voters that do not fetch, except brokers that are down, which are reported as such.
pub(super) fn silent_voters(snapshot: &ClusterSnapshot, causes: &RootCauses<'_>) -> Vec<Problem> {
    // A leader that is not active has just been elected, and has not heard from all running voters yet.
    let Some(quorum) = snapshot.quorum.as_ref().filter(|_| snapshot.has_controller()) else { return Vec::new() };
    let silent = quorum.voters.iter().filter(|voter| {
        let is_late = leader_clock(quorum) - voter.last_fetch.0 > VOTER_SILENT_MS;
        let is_explained = snapshot.is_unavailable_broker(voter.id) || snapshot.has_stalled_dir(voter.id);
        is_late && quorum.leader != Some(voter.id) && !is_explained
    });
    silent.map(|voter| silent_voter(snapshot, causes, quorum, voter)).collect()
}

fn silent_voter(
    snapshot: &ClusterSnapshot,
    causes: &RootCauses<'_>,
    quorum: &Quorum,
    voter: &QuorumReplica,
) -> Problem {
    let (id, now) = (voter.id, leader_clock(quorum));
    let since = Some(voter.last_fetch).filter(|at| at.0 >= 0);
    let observes = quorum.observers.iter().any(|one| one.id == id && now - one.last_fetch.0 <= VOTER_SILENT_MS);
    let (detail, remedy, unavailable) = if !observes && is_full(snapshot, id) {
        (QuorumProblem::VoterDiskFull(id), QuorumRemedy::FreeSpace, Unavailable::Nobody)
    } else if observes && is_dynamic(snapshot) {
        (QuorumProblem::VoterNotFetching(id), QuorumRemedy::ReplaceVoter(id), Unavailable::Nobody)
    } else if observes || snapshot.is_broker(id) {
        (QuorumProblem::VoterNotFetching(id), QuorumRemedy::ReadVoterLog, Unavailable::Nobody)
    } else {
        let remedy = match is_dynamic(snapshot) {
            true => QuorumRemedy::StartOrRemoveVoter(id),
            false => QuorumRemedy::StartVoter { voters: quorum.voters.len() },
        };
        let silent_ms = since.map(|at| now.abs_diff(at.0));
        (QuorumProblem::VoterDown { id, silent_ms }, remedy, Unavailable::Controllers)
    };
    causes.problem(Severity::AtRisk, Detail::Quorum(detail), &unavailable, vec![Remedy::Quorum(remedy)]).since(since)
}

/// Nodes that fetch metadata and may be intended as brokers, but have never registered. The cluster does not know the
/// roles of such a node, so it counts only if it does not vote, or if other voters are brokers.
pub(super) fn unregistered_brokers(snapshot: &ClusterSnapshot) -> Option<Problem> {
    let quorum = snapshot.quorum.as_ref()?;
    let is_combined = snapshot.voters().any(|id| snapshot.is_broker(id));
    let observers = quorum.observers.iter().filter(|one| !snapshot.is_voter(one.id));
    let fetching = quorum.voters.iter().filter(|_| is_combined).chain(observers);
    let fetching = fetching.filter(|one| leader_clock(quorum) - one.last_fetch.0 < SILENT_MS).map(|one| one.id);
    let nodes = fetching.filter(|id| !snapshot.is_broker(*id)).collect::<Vec<_>>();
    if nodes.is_empty() {
        return None;
    }
    let registered = snapshot.cluster.nodes.len();
    let unmet_factor = snapshot.settings.factor.filter(|(factor, _)| *factor > registered);
    let severity = if unmet_factor.is_some() { Severity::AtRisk } else { Severity::Note };
    let remedy = Remedy::Quorum(QuorumRemedy::CheckProcessRoles(nodes.clone()));
    let detail = Detail::Quorum(QuorumProblem::UnregisteredBrokers { nodes, registered, unmet_factor });
    Some(Problem::new(severity, detail, [remedy]))
}
