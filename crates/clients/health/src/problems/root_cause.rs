//! Determines once why each node is unavailable, and derives from that how to bring it back.
//!
//! To the cluster, a node that is frozen, has an expired certificate or cannot authenticate looks like one that has
//! stopped. Starting it does not help then, and a restart would close the connections that still work.

use protocol::{sorted::SortedMap, status::ConnectStage, types::BrokerId};

use super::{
    Detail, Kind, Nodes, Problem, Remedy, Severity,
    certificates::{self, CertificateRemedy},
    distinct,
};
use crate::{BrokerState, ClusterSnapshot};

/// Why a node is unavailable, or takes no new connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RootCause {
    CertificateExpired {
        /// Whether it has just presented that certificate in a handshake.
        is_running: bool,
    },
    /// It is fenced, but fetches metadata.
    NotJoined,
    /// It is fenced or unreachable, and shows no sign of life.
    Silent,
}

/// Expired certificates as the cause of another problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpiredCertificates {
    pub nodes: Nodes,
    /// Whether they explain every unavailable node of that problem.
    pub is_only_cause: bool,
}

/// How to bring nodes back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeRemedy {
    Start {
        brokers: Vec<BrokerId>,
        reason: StartReason,
    },
    /// The broker has no replicas and no vote.
    StartOrRemove(BrokerId),
    /// These brokers are running, but have not joined the cluster.
    ReadStartupLog(Vec<BrokerId>),
    /// The cluster reaches these brokers, but this machine does not.
    CheckListeners(Vec<BrokerId>),
    FixAuthenticationFirst,
}

/// Why particular brokers should be started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartReason {
    Down,
    /// They are not fenced yet.
    PossiblyDown,
    OnlyReplica,
    /// They may have records that the other replicas lack.
    EligibleLeader,
    Majority {
        voters: usize,
    },
}

/// The nodes whose absence causes a problem.
#[derive(Clone, Debug)]
pub(super) enum Unavailable {
    /// It has a different cause, such as a disk.
    Nobody,
    Brokers(Vec<BrokerId>),
    /// Controllers, which clients cannot probe.
    Controllers,
}

/// The root causes in one snapshot.
pub(super) struct RootCauses<'a> {
    snapshot: &'a ClusterSnapshot,
    by_node: SortedMap<BrokerId, RootCause>,
    /// A node that cannot authenticate is fenced and reports nothing, so a failure on any node makes this a suspect.
    is_authentication_failing: bool,
}

impl<'a> RootCauses<'a> {
    pub(super) fn of(snapshot: &'a ClusterSnapshot) -> Self {
        let statuses = snapshot.statuses();
        let cause = |id: BrokerId| {
            let is_running = snapshot.presents_expired_certificate(id);
            if is_running || statuses.is_cut_off_by_certificate(id, snapshot.taken_at) {
                return Some(RootCause::CertificateExpired { is_running });
            }
            match snapshot.is_broker(id).then(|| snapshot.brokers.state(id))? {
                BrokerState::Up => None,
                BrokerState::Down if snapshot.brokers.fetching_metadata.contains(&id) => Some(RootCause::NotJoined),
                BrokerState::Down | BrokerState::Unreachable => Some(RootCause::Silent),
            }
        };
        let by_node = snapshot.broker_ids().chain(statuses.ids()).filter_map(|id| Some((id, cause(id)?))).collect();
        let is_authentication_failing =
            statuses.peer_failures().any(|(_, failure)| failure.stage == ConnectStage::Authentication);
        Self { snapshot, by_node, is_authentication_failing }
    }

    /// How to bring back fenced brokers, some of which may be running.
    pub(super) fn start(&self, brokers: &[BrokerId], reason: StartReason) -> Vec<Remedy> {
        let (running, brokers): (Vec<BrokerId>, Vec<BrokerId>) =
            brokers.iter().partition(|id| self.by_node.get(*id) == Some(&RootCause::NotJoined));
        let start = (!brokers.is_empty()).then_some(NodeRemedy::Start { brokers, reason });
        let read_log = (!running.is_empty()).then_some(NodeRemedy::ReadStartupLog(running));
        start.into_iter().chain(read_log).map(Remedy::Node).collect()
    }

    /// How to bring back brokers that are not fenced, but do not respond.
    pub(super) fn reconnect(&self, brokers: &[BrokerId]) -> Vec<Remedy> {
        let mut remedies = self.start(brokers, StartReason::PossiblyDown);
        remedies.push(Remedy::Node(NodeRemedy::CheckListeners(brokers.to_vec())));
        remedies
    }

    /// Builds an availability problem, with the remedies for its root causes first. The `direct` remedies treat the
    /// symptom and may give up records, so they are offered only if certificates do not explain everything.
    pub(super) fn problem(
        &self,
        severity: Severity,
        detail: Detail,
        unavailable: &Unavailable,
        direct: Vec<Remedy>,
    ) -> Problem {
        let mut problem = Problem::new(severity, detail, []);
        // The brokers of that kind respond, so each of them reports its own authentication failures.
        if self.is_authentication_failing && problem.kind() != Kind::ReplicasMissing {
            problem.remedies.push(Remedy::Node(NodeRemedy::FixAuthenticationFirst));
        }
        let (expired, is_only_cause) = self.expired_certificates(unavailable);
        if expired.is_empty() {
            problem.remedies.extend(direct);
            return problem;
        }
        problem.remedies.extend(certificates::renew_expired(self.snapshot, &expired));
        let running = RootCause::CertificateExpired { is_running: true };
        if !is_only_cause {
            problem.remedies.push(Remedy::Fallback(direct));
        } else if expired.iter().any(|id| self.by_node.get(id) != Some(&running)) {
            problem.remedies.push(Remedy::Certificate(CertificateRemedy::StartAfterRenewal));
        }
        problem.caused_by = Some(ExpiredCertificates { nodes: Nodes::of(self.snapshot, expired), is_only_cause });
        problem
    }

    /// The nodes whose expired certificates keep the unavailable ones out, and whether that explains all of those.
    fn expired_certificates(&self, unavailable: &Unavailable) -> (Vec<BrokerId>, bool) {
        let snapshot = self.snapshot;
        let has_expired = |id: &BrokerId| matches!(self.by_node.get(id), Some(RootCause::CertificateExpired { .. }));
        let brokers = match unavailable {
            Unavailable::Nobody => return (Vec::new(), false),
            Unavailable::Brokers(ids) if ids.iter().all(has_expired) => return (ids.clone(), true),
            Unavailable::Brokers(ids) => ids.as_slice(),
            Unavailable::Controllers => &[],
        };
        // Brokers need the active controller in order to join, and the controllers need each other.
        let mut needed: Vec<_> = match &snapshot.quorum {
            Some(_) if brokers.is_empty() => snapshot.voters().collect(),
            Some(quorum) => quorum.leader.into_iter().collect(),
            None => self.by_node.keys().copied().collect(),
        };
        needed.retain(|id| snapshot.statuses().is_cut_off_by_certificate(*id, snapshot.taken_at));
        (distinct(brokers.iter().copied().filter(has_expired).chain(needed)), false)
    }
}
