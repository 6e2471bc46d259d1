//! Certificates that expire, and key stores with which a node could not restart.

use protocol::{
    sorted::SortedMap,
    status::{CertificateStatus, KeyStoreFault},
    types::{BrokerId, Timestamp},
};

use super::{Detail, Kind, Nodes, Problem, Remedy, Severity, distinct};
use crate::ClusterSnapshot;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateProblem {
    /// Certificates that have all expired, or all soon will: either those of nodes, or that of one CA.
    Expiry {
        nodes: Nodes,
        is_authority: bool,
        /// When the first one expires.
        expires: Timestamp,
        now: Timestamp,
        /// Each with its node, in the order in which they expire.
        certificates: Vec<(Nodes, CertificateStatus)>,
    },
    /// Only the handshake shows that the certificates of these brokers have expired.
    ExpiredInHandshake(Vec<BrokerId>),
    UnusableKeyStores {
        nodes: Nodes,
        fault: KeyStoreFault,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateRemedy {
    Replace {
        location: String,
        nodes: Nodes,
    },
    /// The location of the certificate is unknown.
    ReplaceKeyStore(Vec<BrokerId>),
    /// The new certificate is in place, but has different names.
    RestartToLoad {
        id: BrokerId,
        node: Nodes,
    },
    AwaitReload,
    StartAfterRenewal,
    FixKeyStores {
        nodes: Nodes,
        fault: KeyStoreFault,
    },
}

impl CertificateProblem {
    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::Expiry { expires, now, .. } if expires > now => Kind::CertificateExpires,
            Self::Expiry { .. } | Self::ExpiredInHandshake(_) => Kind::CertificateExpired,
            Self::UnusableKeyStores { .. } => Kind::StoresUnusable,
        }
    }
}

type NodeCertificate<'a> = (BrokerId, &'a CertificateStatus);

pub(super) fn expiring(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let now = snapshot.taken_at.0;
    let mut groups = SortedMap::<(bool, Option<&str>), Vec<NodeCertificate<'_>>>::new();
    for (id, certificate) in snapshot.statuses().certificates().into_iter().filter(|(_, one)| one.is_due(now)) {
        let authority = certificate.is_authority.then_some(certificate.subject.as_str());
        groups.entry((!certificate.is_expired(now), authority)).or_default().push((id, certificate));
    }
    let mut all = groups.values().filter_map(|group| expiry(snapshot, group)).collect::<Vec<_>>();
    let presented = snapshot.broker_ids().filter(|id| snapshot.presents_expired_certificate(*id));
    let unreported = distinct(presented.filter(|id| !reports_expired(snapshot, *id)));
    if !unreported.is_empty() {
        let remedy = Remedy::Certificate(CertificateRemedy::ReplaceKeyStore(unreported.clone()));
        let detail = Detail::Certificate(CertificateProblem::ExpiredInHandshake(unreported));
        all.push(Problem::new(Severity::Stopped, detail, [remedy]));
    }
    all
}

fn reports_expired(snapshot: &ClusterSnapshot, id: BrokerId) -> bool {
    snapshot.statuses().certificates_of(id).iter().any(|certificate| certificate.is_expired(snapshot.taken_at.0))
}

fn expiry(snapshot: &ClusterSnapshot, group: &[NodeCertificate<'_>]) -> Option<Problem> {
    let ((_, first), now) = (group.first()?, snapshot.taken_at);
    let (expires, is_expired) = (Timestamp(first.expires_ms), first.is_expired(now.0));
    let mut remedies = renew(snapshot, group);
    if remedies.iter().any(|remedy| matches!(remedy, CertificateRemedy::Replace { .. })) {
        remedies.push(CertificateRemedy::AwaitReload);
    }
    let detail = Detail::Certificate(CertificateProblem::Expiry {
        nodes: Nodes::of(snapshot, group.iter().map(|(id, _)| *id)),
        is_authority: first.is_authority,
        expires,
        now,
        certificates: group.iter().map(|&(id, one)| (Nodes::of(snapshot, [id]), one.clone())).collect(),
    });
    let severity = if is_expired { Severity::Stopped } else { Severity::AtRisk };
    let remedies = remedies.into_iter().map(Remedy::Certificate);
    Some(Problem::new(severity, detail, remedies).since(is_expired.then_some(expires)))
}

/// Which nodes already have a new certificate and need a restart, and which files to replace on the others.
fn renew(snapshot: &ClusterSnapshot, certificates: &[NodeCertificate<'_>]) -> Vec<CertificateRemedy> {
    let (mut pending, mut by_location) = (Vec::new(), SortedMap::<String, Vec<BrokerId>>::new());
    for &(id, certificate) in certificates {
        match snapshot.statuses().is_renewed_by_restart(id, certificate, snapshot.taken_at) {
            true => pending.push(id),
            false => by_location.entry(certificate.location.clone()).or_default().push(id),
        }
    }
    let restart = |id| CertificateRemedy::RestartToLoad { id, node: Nodes::of(snapshot, [id]) };
    let replace = |(location, ids)| CertificateRemedy::Replace { location, nodes: Nodes::of(snapshot, ids) };
    distinct(pending).into_iter().map(restart).chain(by_location.into_iter().map(replace)).collect()
}

/// How to renew the expired certificates of these nodes.
pub(super) fn renew_expired(snapshot: &ClusterSnapshot, ids: &[BrokerId]) -> Vec<Remedy> {
    let mut expired = snapshot.statuses().certificates();
    expired.retain(|(id, certificate)| ids.contains(id) && certificate.is_expired(snapshot.taken_at.0));
    let unreported = ids.iter().copied().filter(|id| !reports_expired(snapshot, *id)).collect::<Vec<_>>();
    let unreported = (!unreported.is_empty()).then_some(CertificateRemedy::ReplaceKeyStore(unreported));
    renew(snapshot, &expired).into_iter().chain(unreported).map(Remedy::Certificate).collect()
}

/// One problem for all nodes with the same fault.
pub(super) fn unusable_key_stores(snapshot: &ClusterSnapshot) -> impl Iterator<Item = Problem> {
    let mut by_fault = SortedMap::<&KeyStoreFault, Vec<BrokerId>>::new();
    for id in snapshot.statuses().ids() {
        if let Some(fault) = snapshot.statuses().key_stores(id).and_then(|check| check.fault.as_ref()) {
            by_fault.entry(fault).or_default().push(id);
        }
    }
    by_fault.into_iter().map(|(fault, ids)| {
        let nodes = Nodes::of(snapshot, ids);
        let remedy = CertificateRemedy::FixKeyStores { nodes: nodes.clone(), fault: fault.clone() };
        let detail = CertificateProblem::UnusableKeyStores { nodes, fault: fault.clone() };
        Problem::new(Severity::AtRisk, Detail::Certificate(detail), [Remedy::Certificate(remedy)])
    })
}
