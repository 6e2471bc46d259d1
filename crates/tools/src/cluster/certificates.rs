//! Faults that hit only new connections: certificates that expire, and logins that no longer work.
//!
//! Open connections hide them, so this makes a new one to each broker. It also asks brokers when their certificates
//! end. They know that of some other nodes, too, which may be out of reach. Those of Apache Kafka say nothing.

use std::time::Duration;

use client::{
    Admin, Connection,
    admin::{AdminError, ClusterNode, ConfigResource, ResourceType},
    connection::ConnectError,
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, Timestamp},
};
use tls::expiry::{self, Report};
use tokio::time::timeout;

use super::{
    ANSWER_TIMEOUT, ClusterSnapshot, Kind, Missing, Part, Problem, Sentence, Severity, join_all, sentence::say,
};
use crate::{failure::is_denied, human};

/// How long to wait for a broker that is probably down. It may only have been fenced because of its certificate.
const FENCED_TIMEOUT: Duration = Duration::from_millis(700);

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
#[derive(Debug, Default)]
pub struct Handshakes {
    /// The ends of their certificates, the first one first.
    pub certificates: Vec<Report>,
    pub unconnected: SortedMap<BrokerId, Unconnected>,
    /// The brokers that have not said when their certificates end.
    missing: Vec<Missing>,
}

impl Handshakes {
    /// For a snapshot. Without TLS and a login, a new connection is like an old one.
    pub(super) async fn of_cluster(admin: &Admin) -> Result<Self, AdminError> {
        let options = &admin.cluster().options().connect;
        let connects = options.tls.is_some() || options.login.is_some();
        Ok(Self::of(admin, &admin.describe_cluster().await?.nodes, connects).await)
    }

    /// Asks these brokers. With `connects`, it also makes a new connection to each.
    pub async fn of(admin: &Admin, brokers: &[ClusterNode], connects: bool) -> Self {
        let has_tls = admin.cluster().options().connect.tls.is_some();
        let asked = brokers.iter().map(async |broker| {
            let unconnected =
                async { if connects && (has_tls || !broker.fenced) { connect(admin, broker).await } else { None } };
            let reports = async { if broker.fenced { None } else { Some(ask(admin, broker.id).await) } };
            (broker.id, tokio::join!(unconnected, reports))
        });
        let mut found = Self::default();
        // What a node says of itself is newer than what others have kept. Of these, the later date is the newer one.
        let mut by_node = SortedMap::<i32, ((bool, Option<i64>), Vec<Report>)>::new();
        for (id, (unconnected, reports)) in join_all(asked).await {
            found.unconnected.extend(unconnected.map(|why| (id, why)));
            let reports = match reports {
                Some(Ok(reports)) => reports,
                Some(Err(missing)) if has_tls => {
                    found.missing.push(missing);
                    continue;
                }
                _ => continue,
            };
            let mut told = SortedMap::<i32, Vec<Report>>::new();
            told.insert(id.0, Vec::new());
            reports.into_iter().for_each(|report| told.entry(report.node).or_default().push(report));
            for (node, reports) in told {
                let rank = (node == id.0, reports.iter().map(|report| report.expiry.expires_ms).min());
                if by_node.get(&node).is_none_or(|(known, _)| *known < rank) {
                    by_node.insert(node, (rank, reports));
                }
            }
        }
        found.certificates = by_node.into_values().flat_map(|(_, reports)| reports).collect();
        found.certificates.sort_by_key(|report| report.expiry.expires_ms);
        found
    }

    /// The certificate because of which a node and the others can make no new connections to each other.
    #[must_use]
    pub fn cutting_off(&self, id: BrokerId, now: Timestamp) -> Option<&Report> {
        self.certificates.iter().find(|report| report.node == id.0 && report.cuts_off(now.0))
    }

    /// Whether a broker runs, and has just shown a certificate that has expired.
    fn shows_expired(&self, id: BrokerId) -> bool {
        self.unconnected.get(&id).is_some_and(|why| why.has_expired)
    }

    /// Adds the problems with certificates, and corrects the advice of those that they cause.
    pub(super) fn add_to(self, snapshot: &mut ClusterSnapshot, problems: &mut Vec<Problem>) {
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
        all.append(problems);
        all.sort_by_key(|problem| problem.severity);
        *problems = all;

        let unconnected = self.unconnected.into_iter().filter(|(_, why)| !why.has_expired);
        let unconnected = unconnected.map(|(id, why)| Missing {
            broker: Some(id),
            what: "new connections",
            error: why.reason,
            is_denied: false,
        });
        for missing in unconnected.chain(self.missing) {
            if missing.broker.is_some_and(|id| snapshot.brokers.state(id) == "up") {
                snapshot.missing.push(missing);
            }
        }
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

/// Makes a new connection to a broker. Returns why that fails.
async fn connect(admin: &Admin, broker: &ClusterNode) -> Option<Unconnected> {
    let mut options = admin.cluster().options().connect.clone();
    options.connect_timeout = if broker.fenced { FENCED_TIMEOUT } else { ANSWER_TIMEOUT };
    let ClusterNode { host, port, .. } = broker;
    let is_ipv6 = host.contains(':') && !host.starts_with('[');
    let address = if is_ipv6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let error = Connection::connect(&address, &options).await.err()?;
    let has_expired = matches!(&error, ConnectError::Tls { error, .. } if expiry::is_cause_of(error));
    Some(Unconnected { reason: error.to_string(), has_expired })
}

/// What a broker knows of certificates.
async fn ask(admin: &Admin, id: BrokerId) -> Result<Vec<Report>, Missing> {
    let resource = ConfigResource { kind: ResourceType::Broker, name: id.to_string() };
    let missing = |error, is_denied| Missing { broker: Some(id), what: "certificates", error, is_denied };
    match timeout(ANSWER_TIMEOUT, admin.describe_configs(&resource, Some(&[expiry::CONFIG]), false)).await {
        Ok(Ok(entries)) => {
            let values =
                entries.iter().filter(|entry| entry.name == expiry::CONFIG).filter_map(|entry| entry.value.as_ref());
            Ok(values.flat_map(|value| value.lines()).filter_map(Report::parse).collect())
        }
        Ok(Err(error)) => Err(missing(error.to_string(), is_denied(&error))),
        Err(_) => Err(missing("there was no answer in time".to_owned(), false)),
    }
}

/// `brokers 1 and 2 and controller 9`.
fn nodes(snapshot: &ClusterSnapshot, ids: &[BrokerId]) -> Vec<Part> {
    let is_broker = |id: &BrokerId| snapshot.cluster.nodes.iter().any(|node| node.id == *id);
    let (brokers, controllers): (Vec<_>, Vec<_>) = ids.iter().copied().partition(is_broker);
    let controllers = controllers.iter().map(|id| Part::from(format!("controller {id}")));
    let all = (!brokers.is_empty()).then(|| Part::from(brokers)).into_iter().chain(controllers);
    all.flat_map(|part| [" and ".into(), part]).skip(1).collect()
}

/// Words with nodes between them.
fn around(before: &str, nodes: Vec<Part>, after: &str) -> Sentence {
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

/// Which files to replace on which nodes.
fn replace(snapshot: &ClusterSnapshot, reports: &[&Report]) -> Sentence {
    let mut by_place = SortedMap::<&str, Vec<&Report>>::new();
    reports.iter().for_each(|report| by_place.entry(&report.place).or_default().push(report));
    let mut helps = Sentence::default();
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
    helps.add(say![NO_RESTART]);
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
