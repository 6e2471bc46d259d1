//! Certificates that expire, and brokers that take no new connections.
//!
//! Open connections go on after the end of a certificate, so only a new one shows it. Brokers also say when their
//! certificates end, and know that of some other nodes, which may be out of reach. Those of Apache Kafka say nothing.

use std::time::Duration;

use client::{Admin, Connection, admin::ClusterNode, connection::ConnectError};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Timestamp},
};
use tls::{
    expiry::{self, Report},
    findings::Findings,
    stores::Look,
};
use tokio::time::timeout;

use super::{
    ANSWER_TIMEOUT, Brokers, ClusterSnapshot, Kind, Part, Problem, Sentence, Severity, findings, join_all,
    remote_storage::Troubles, sentence::say, stores,
};
use crate::human;

/// How long to wait for the handshake of a broker that is probably down.
const SILENT_TIMEOUT: Duration = Duration::from_millis(700);

/// An older look at the stores says nothing about the files of now.
const LOOK_MS_MAX: u64 = 30_000;

/// How many certificates a problem describes.
const DESCRIBED_MAX: usize = 6;

/// Why there is no new connection to a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unconnected {
    pub reason: String,
    /// Whether it runs, and shows a certificate that has expired.
    pub has_expired: bool,
}

/// Whether new connections to the nodes of a cluster work, and for how long.
#[derive(Debug)]
pub struct Handshakes {
    /// The ends of their certificates, the first one first.
    pub certificates: Vec<Report>,
    pub unconnected: SortedMap<BrokerId, Unconnected>,
    /// What the nodes have found in their key stores and trust stores.
    pub looks: SortedMap<BrokerId, Look>,
    /// Which other nodes they cannot connect to, and what their directories lack.
    pub findings: SortedMap<BrokerId, Findings>,
    /// Whether the cluster uses TLS, and a broker has not said what it knows of certificates.
    pub is_incomplete: bool,
}

impl Handshakes {
    /// Makes a new connection to each broker that is not fenced, and asks it for its certificates.
    pub async fn of(admin: &Admin, brokers: &[ClusterNode]) -> Self {
        let up = || brokers.iter().filter(|broker| !broker.fenced);
        let asked = up().map(async |broker| {
            let troubles = timeout(ANSWER_TIMEOUT, Troubles::of(admin, broker.id)).await.ok()?.ok()?;
            Some((broker.id, troubles))
        });
        let (told, unconnected) = tokio::join!(join_all(asked), connect(admin, up(), ANSWER_TIMEOUT));
        let looks = stores::newest(told.iter().flatten().flat_map(|(_, of)| of.looks.iter().cloned()));
        let findings = findings::newest(told.iter().flatten().flat_map(|(_, of)| of.findings.iter().cloned()));
        let has_tls = admin.cluster().options().connect.tls.is_some();
        let is_incomplete = has_tls && (told.is_empty() || told.iter().any(Option::is_none));
        let reports = told.into_iter().flatten().map(|(id, of)| (id, of.certificates));
        Self { certificates: newest(&reports.collect()), unconnected, looks, findings, is_incomplete }
    }

    /// Finds out whether the brokers that are down or silent in a snapshot only have a certificate that has expired.
    pub(super) async fn after(admin: &Admin, snapshot: &ClusterSnapshot) -> Self {
        let has_tls = admin.cluster().options().connect.tls.is_some();
        let silent = snapshot.cluster.nodes.iter().filter(|node| has_tls && snapshot.brokers.state(node.id) != "up");
        let unconnected = connect(admin, silent, SILENT_TIMEOUT).await;
        Self {
            certificates: newest(&snapshot.certificates),
            unconnected,
            looks: SortedMap::new(),
            findings: SortedMap::new(),
            is_incomplete: false,
        }
    }

    /// Finds out why this machine gets no answer from the brokers that the cluster calls up.
    pub(crate) async fn why_unreachable(
        admin: &Admin,
        nodes: &[ClusterNode],
        brokers: &Brokers,
    ) -> SortedMap<BrokerId, String> {
        let silent = || nodes.iter().filter(|node| !brokers.is_reachable(node.id));
        let unconnected = connect(admin, silent(), SILENT_TIMEOUT).await;
        let why = |id: BrokerId| match unconnected.get(&id) {
            Some(why) if why.has_expired => "its certificate has expired".to_owned(),
            Some(why) => why.reason.clone(),
            None => "it does not answer in time".to_owned(),
        };
        silent().map(|node| (node.id, why(node.id))).collect()
    }

    /// The certificate because of which a node and the others can make no new connections to each other.
    #[must_use]
    pub fn cutting_off(&self, id: BrokerId, now: Timestamp) -> Option<&Report> {
        self.certificates.iter().find(|report| report.node == id.0 && report.cuts_off(now.0))
    }

    /// Whether a restart of its node would replace a certificate by one that is still valid at that time.
    #[must_use]
    pub fn is_renewed_by_restart(&self, report: &Report, at: Timestamp) -> bool {
        is_renewed_by_restart(&self.looks, report, at)
    }

    /// Whether a broker runs, and has just shown a certificate that has expired.
    fn shows_expired(&self, id: BrokerId) -> bool {
        self.unconnected.get(&id).is_some_and(|why| why.has_expired)
    }

    /// Adds the problems with certificates, and corrects the advice of those that they cause.
    pub(super) fn add_to(&self, snapshot: &ClusterSnapshot, mut problems: Vec<Problem>) -> Vec<Problem> {
        let now = snapshot.taken_at;
        let mut groups = SortedMap::<(bool, Option<&str>), Vec<&Report>>::new();
        for report in self.certificates.iter().filter(|report| report.is_due(now.0)) {
            let authority = report.expiry.is_authority.then_some(report.expiry.subject.as_str());
            groups.entry((!report.is_over(now.0), authority)).or_default().push(report);
        }
        let is_described = |id: BrokerId| self.expired(now).any(|report| report.node == id.0);
        let shown = self.unconnected.keys().copied().filter(|id| self.shows_expired(*id) && !is_described(*id));
        let shown: Vec<_> = shown.collect();
        problems.iter_mut().for_each(|problem| self.correct(snapshot, problem));
        let mut all: Vec<_> = groups.values().map(|reports| problem(snapshot, reports)).collect();
        all.extend((!shown.is_empty()).then(|| without_details(shown)));
        // The cause comes before what follows from it.
        all.extend(problems);
        all.sort_by_key(|problem| problem.severity);
        all
    }

    fn expired(&self, now: Timestamp) -> impl Iterator<Item = &Report> {
        self.certificates.iter().filter(move |report| report.is_over(now.0))
    }

    /// Does not advise to start nodes that probably run, or that could not join.
    fn correct(&self, snapshot: &ClusterSnapshot, problem: &mut Problem) {
        let now = snapshot.taken_at;
        if !matches!(problem.helps.0.first(), Some(Part::Text(text)) if text.starts_with("start")) {
            return;
        }
        let has_expired = |id: &BrokerId| self.shows_expired(*id) || self.cutting_off(*id, now).is_some();
        let named = problem.helps.0.iter().filter_map(|part| match part {
            Part::Brokers(ids) => Some(ids.iter().copied()),
            _ => None,
        });
        let named: SortedSet<_> = named.flatten().collect();
        if named.is_empty() && !matches!(problem.kind, Kind::NoController | Kind::ControllerDown) {
            return;
        }
        let is_only_cause = !named.is_empty() && named.iter().all(has_expired);
        // Without the active controller no broker joins, and the controllers need each other.
        let needed: Vec<_> = match &snapshot.quorum {
            Some(quorum) if named.is_empty() => quorum.voters.iter().map(|voter| voter.id).collect(),
            Some(quorum) => quorum.leader.into_iter().collect(),
            None => self.expired(now).map(|report| BrokerId(report.node)).collect(),
        };
        let needed = needed.into_iter().filter(|id| !is_only_cause && self.cutting_off(*id, now).is_some());
        let causes: SortedSet<_> = named.iter().copied().filter(has_expired).chain(needed).collect();
        let causes: Vec<_> = causes.iter().copied().collect();
        if causes.is_empty() {
            return;
        }
        let mut why = have_expired(snapshot, &causes);
        let reports: Vec<_> = self.expired(now).filter(|report| causes.contains(&BrokerId(report.node))).collect();
        let mut helps = replace(snapshot, &reports);
        let unknown = causes.iter().copied().filter(|id| reports.iter().all(|report| report.node != id.0));
        let unknown: Vec<_> = unknown.collect();
        if !unknown.is_empty() {
            helps.add(say!["replace the key store of ", unknown]);
        }
        if !is_only_cause {
            why.add(std::mem::take(&mut problem.why));
            helps.add(say!["if that does not help, "]);
            helps.0.append(&mut problem.helps.0);
        } else if !causes.iter().all(|id| self.shows_expired(*id)) {
            helps.add(say!["a node that has stopped starts only after that"]);
        }
        (problem.why, problem.helps) = (why, helps);
    }
}

/// Makes a new connection to each broker. Returns where that fails.
async fn connect(
    admin: &Admin,
    brokers: impl Iterator<Item = &ClusterNode>,
    within: Duration,
) -> SortedMap<BrokerId, Unconnected> {
    let mut options = admin.cluster().options().connect.clone();
    options.connect_timeout = within;
    let tried = brokers.map(async |ClusterNode { id, host, port, .. }| {
        let is_ipv6 = host.contains(':') && !host.starts_with('[');
        let address = if is_ipv6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        let error = Connection::connect(&address, &options).await.err()?;
        let has_expired = matches!(&error, ConnectError::Tls { error, .. } if expiry::is_cause_of(error));
        Some((*id, Unconnected { reason: error.to_string(), has_expired }))
    });
    join_all(tried).await.into_iter().flatten().collect()
}

/// The newest reports about each node, out of those that each broker has. The first one to expire comes first.
fn newest(told: &SortedMap<BrokerId, Vec<Report>>) -> Vec<Report> {
    let mut by_node = SortedMap::<i32, Vec<&Report>>::new();
    let first_end = |reports: &[&Report]| reports.iter().map(|report| report.expiry.expires_ms).min();
    for (id, reports) in told {
        // What a node says of itself is newer than what others have kept. Of these, the later date is the newer one.
        let counts = |report: &&Report| report.node == id.0 || !told.contains_key(&BrokerId(report.node));
        let reports: Vec<_> = reports.iter().filter(counts).collect();
        for of_node in reports.chunk_by(|one, next| one.node == next.node) {
            let known = by_node.entry(of_node[0].node).or_default();
            if first_end(known) < first_end(of_node) {
                *known = of_node.to_vec();
            }
        }
    }
    let mut all: Vec<_> = by_node.into_values().flatten().cloned().collect();
    all.sort_by_key(|report| report.expiry.expires_ms);
    all
}

/// `brokers 1 and 2 and controller 9`.
pub(super) fn nodes(snapshot: &ClusterSnapshot, ids: &[BrokerId]) -> Vec<Part> {
    let is_broker = |id: &BrokerId| snapshot.cluster.nodes.iter().any(|node| node.id == *id);
    let (brokers, controllers): (Vec<_>, Vec<_>) = ids.iter().copied().partition(is_broker);
    let controllers = controllers.iter().map(|id| Part::from(format!("controller {id}")));
    let all = (!brokers.is_empty()).then(|| Part::from(brokers)).into_iter().chain(controllers);
    all.flat_map(|part| [" and ".into(), part]).skip(1).collect()
}

/// Words with nodes between them.
pub(super) fn around(before: &str, nodes: Vec<Part>, after: &str) -> Sentence {
    Sentence([before.into()].into_iter().chain(nodes).chain([after.into()]).collect())
}

fn have_expired(snapshot: &ClusterSnapshot, ids: &[BrokerId]) -> Sentence {
    match ids {
        [_] => around("the certificate of ", nodes(snapshot, ids), " has expired"),
        _ => around("the certificates of ", nodes(snapshot, ids), " have expired"),
    }
}

fn ids_of(reports: &[&Report]) -> Vec<BrokerId> {
    reports.iter().map(|report| BrokerId(report.node)).collect::<SortedSet<_>>().iter().copied().collect()
}

fn is_renewed_by_restart(looks: &SortedMap<BrokerId, Look>, report: &Report, at: Timestamp) -> bool {
    looks.get(&BrokerId(report.node)).is_some_and(|look| look.age_ms < LOOK_MS_MAX && look.renews(report, at.0))
}

/// Which files to replace on which nodes, and which nodes have a new one already and need a restart.
fn replace(snapshot: &ClusterSnapshot, reports: &[&Report]) -> Sentence {
    let is_renewed = |report: &&Report| is_renewed_by_restart(&snapshot.looks, report, snapshot.taken_at);
    let (renewed, reports): (Vec<_>, Vec<_>) = reports.iter().copied().partition(is_renewed);
    let mut by_place = SortedMap::<&str, Vec<&Report>>::new();
    reports.iter().for_each(|report| by_place.entry(&report.place).or_default().push(report));
    let mut helps = Sentence::default();
    for id in ids_of(&renewed) {
        let restart = format!(
            " is valid, but has other names than the old one, so it takes a restart. If that is meant, and `milena \
             cluster can-stop {id}` agrees, restart the node"
        );
        helps.add(around("the new certificate of ", nodes(snapshot, &[id]), &restart));
    }
    for (place, reports) in by_place {
        helps.add(say!["replace ", Part::Name(place.to_owned()), " on "]);
        helps.0.extend(nodes(snapshot, &ids_of(&reports)));
    }
    helps
}

/// The problem of certificates that have all expired, or all soon will. They are those of nodes, or one of a CA.
fn problem(snapshot: &ClusterSnapshot, reports: &[&Report]) -> Problem {
    let (now, first, ids) = (snapshot.taken_at.0, reports[0], ids_of(reports));
    let (is_over, left) = (first.is_over(now), human::duration(first.expiry.expires_ms.abs_diff(now)));
    let named = nodes(snapshot, &ids);
    let mut what = match (first.expiry.is_authority, is_over, ids.len()) {
        (true, true, _) => around("the certificate of a CA of ", named, " has expired"),
        (true, false, _) => around("the certificate of a CA of ", named, &format!(" expires in {left}")),
        (false, true, _) => have_expired(snapshot, &ids),
        (false, false, 1) => around("the certificate of ", named, &format!(" expires in {left}")),
        (false, false, _) => around("the certificates of ", named, &format!(" expire soon, the first in {left}")),
    };
    if is_over {
        what.add(say![match reports.iter().any(|report| report.expiry.is_checked) {
            true => "new connections fail, and open ones go on",
            false => "clients that use OpenSSL, such as librdkafka, cannot connect",
        }]);
    }
    let mut why = Sentence::default();
    for report in reports.iter().take(DESCRIBED_MAX) {
        why.add(around("on ", nodes(snapshot, &[BrokerId(report.node)]), ", "));
        let end = format!(" for {} {}", report.users(), report.ends(now));
        why.0.extend([Part::Name(report.expiry.subject.clone()), end.into()]);
    }
    if reports.len() > DESCRIBED_MAX {
        why.add(say![format!(
            "this leaves out {}",
            human::counted((reports.len() - DESCRIBED_MAX) as i64, "later date")
        )]);
    }
    let mut helps = replace(snapshot, reports);
    if !reports.iter().all(|report| is_renewed_by_restart(&snapshot.looks, report, snapshot.taken_at)) {
        helps.add(say![NO_RESTART]);
    }
    let (severity, kind) = if is_over {
        (Severity::Stopped, Kind::CertificateExpired)
    } else {
        (Severity::AtRisk, Kind::CertificateExpires)
    };
    Problem { severity, kind, what, why, helps, since: is_over.then_some(Timestamp(first.expiry.expires_ms)) }
}

const NO_RESTART: &str =
    "that needs no restart: a node uses the new certificate within 5 seconds, or its log says why not";

/// The problem of brokers about whose certificates no node knows more than the handshake has shown.
fn without_details(ids: Vec<BrokerId>) -> Problem {
    let (certificate, has) = if ids.len() == 1 {
        ("the certificate of ", " has expired")
    } else {
        ("the certificates of ", " have expired")
    };
    Problem {
        severity: Severity::Stopped,
        kind: Kind::CertificateExpired,
        what: say![certificate, ids.clone(), has, ". ", "new connections fail, and open ones go on"],
        why: say!["the handshake shows that. The log of a Milena node names the file and the date"],
        helps: say!["replace the key store of ", ids],
        since: None,
    }
}
