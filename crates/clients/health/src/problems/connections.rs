//! Nodes that cannot open new connections to each other.

use protocol::{
    sorted::SortedMap,
    status::{ConnectCause, ConnectStage, PeerFailure},
    types::BrokerId,
};

use super::{Detail, Nodes, Problem, Remedy, Severity, distinct};
use crate::ClusterSnapshot;

/// All connections that fail at the same stage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionProblem {
    pub stage: ConnectStage,
    /// Set if they all have the same one.
    pub cause: Option<ConnectCause>,
    /// Each node, with the peers that it cannot connect to.
    pub links: Vec<(Nodes, Nodes)>,
    pub errors: Vec<ConnectionError>,
}

/// An error message, and where it occurs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionError {
    pub reason: String,
    pub nodes: Nodes,
    pub listeners: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionRemedy {
    CheckAddress,
    FixTrust,
    FixCredentials,
    FixKerberos,
    FixOAuth,
}

pub(super) fn problems(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let has_expired = |id| snapshot.statuses().is_cut_off_by_certificate(id, snapshot.taken_at);
    let mut by_stage = SortedMap::<ConnectStage, Vec<(BrokerId, &PeerFailure)>>::new();
    for (from, failure) in snapshot.statuses().peer_failures() {
        let is_symptom = match failure.stage {
            ConnectStage::Tls => has_expired(from) || has_expired(failure.peer),
            ConnectStage::Network => snapshot.is_unavailable_broker(failure.peer) || snapshot.is_impaired(failure.peer),
            ConnectStage::Authentication | ConnectStage::Unknown => false,
        };
        if !is_symptom {
            by_stage.entry(failure.stage).or_default().push((from, failure));
        }
    }
    by_stage.into_iter().map(|(stage, failures)| problem(snapshot, stage, &failures)).collect()
}

fn problem(snapshot: &ClusterSnapshot, stage: ConnectStage, failures: &[(BrokerId, &PeerFailure)]) -> Problem {
    let mut peers = SortedMap::<BrokerId, Vec<BrokerId>>::new();
    let mut reasons = SortedMap::<&str, (Vec<BrokerId>, Vec<String>)>::new();
    for (from, failure) in failures {
        peers.entry(*from).or_default().push(failure.peer);
        let (ids, listeners) = reasons.entry(&failure.reason).or_default();
        ids.push(*from);
        listeners.push(failure.listener.clone());
    }
    let links = peers.into_iter().map(|(from, to)| (Nodes::of(snapshot, [from]), Nodes::of(snapshot, to)));
    let errors = reasons.into_iter().map(|(reason, (ids, listeners))| ConnectionError {
        reason: reason.to_owned(),
        nodes: Nodes::of(snapshot, ids),
        listeners: distinct(listeners),
    });
    let causes = distinct(failures.iter().map(|(_, failure)| failure.cause));
    let cause = if let [only] = causes[..] { only } else { None };
    let remedy = match (stage, cause) {
        (ConnectStage::Network, _) => Some(ConnectionRemedy::CheckAddress),
        (ConnectStage::Tls, _) => Some(ConnectionRemedy::FixTrust),
        (ConnectStage::Authentication, Some(ConnectCause::Kerberos)) => Some(ConnectionRemedy::FixKerberos),
        (ConnectStage::Authentication, Some(ConnectCause::OAuthToken)) => Some(ConnectionRemedy::FixOAuth),
        (ConnectStage::Authentication, _) => Some(ConnectionRemedy::FixCredentials),
        (ConnectStage::Unknown, _) => None,
    };
    let detail = ConnectionProblem { stage, cause, links: links.collect(), errors: errors.collect() };
    Problem::new(
        Severity::AtRisk,
        Detail::Connection(detail),
        [remedy.map_or(Remedy::UpgradeTools, Remedy::Connection)],
    )
}
