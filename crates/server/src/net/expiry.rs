//! What this node says about the ends of its certificates, and of those of its neighbours.
//!
//! Tools reach only brokers, and not a broker whose certificate has expired. So each broker also keeps the last report
//! of the next [`NEIGHBOURS`] brokers, and of the controllers that are no brokers. Of these controllers, it also passes
//! on what they have found in their stores, and their [findings](super::findings). Of a broker, it passes on the former
//! only while a certificate has expired, and a new one waits for a restart.

use std::{future::poll_fn, path::Path, sync::Arc, task::Poll, time::Duration};

use broker::{
    node::Node,
    outbox::{Destination, PendingResponse, Purpose, RawResponse},
};
use metadata::config::{Overrides, ResourceType, ServerConfig, providers::PROVIDERS, table::LISTENER_PREFIX};
use protocol::{
    messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource},
    sorted::SortedMap,
    types::{BrokerId, Monotonic, Now, Timestamp},
};
use security::ssl::{KeyStore, SslConfig, TrustStore};
use tls::{
    expiry::{CONFIG, DAY_MS, Report},
    findings::Findings,
    stores::Look,
};

use super::{certificates::Certificates, findings::Watch, peers::Failures};
use crate::runtime::Clock;

/// How many days before a certificate expires the log warns.
const WARN_DAYS: [i64; 3] = [30, 7, 1];

/// Of how many other brokers a broker keeps the reports.
const NEIGHBOURS: usize = 2;

/// The pause between two questions to a node, and the shorter one while it may be about to get new certificates.
/// Controllers always get the shorter one, because `cluster can-stop` waits for their next look.
const PAUSE_MS: u64 = 30_000;
const SHORT_PAUSE_MS: u64 = 5_000;

/// The pause after a refusal by ACLs, which the other node logs. Apache Kafka and earlier releases refuse a broker that
/// may not describe configs.
const DENIED_PAUSE_MS: u64 = 3_600_000;

/// How often the node renews its lines.
const ROUND_MS: u64 = 1000;

/// How long a node has to answer.
const ANSWER_MS: u64 = 10_000;

/// What to replace to give a listener another key store, and another trust store.
///
/// # Arguments
/// - `dynamic`: the configs that were set for this node at run time, with their references.
pub(super) fn places(node: &ServerConfig, dynamic: &Overrides, listener: &str, ssl: &SslConfig) -> [String; 2] {
    let place = |name: &str, path: Option<&Path>| {
        let own = format!("{LISTENER_PREFIX}{}.{name}", listener.to_ascii_lowercase());
        let written =
            |name: &str| [dynamic, &node.references.written, &node.file].into_iter().find_map(|of| of.get(name));
        let (name, text) = written(&own).map_or((name, written(name)), |text| (own.as_str(), Some(text)));
        // What a reference names may be a secret.
        let reference = text.filter(|text| text.contains("${"));
        match (path, reference) {
            (Some(path), None) => path.display().to_string(),
            (Some(_), Some(_)) => format!("the file that {name} names"),
            (None, _) => {
                reference.and_then(|text| whole_file(node, text)).unwrap_or_else(|| format!("the value of {name}"))
            }
        }
    };
    let key_store = match &ssl.key_store {
        Some(KeyStore::File { path, .. } | KeyStore::PemFile { path, .. }) => {
            place("ssl.keystore.location", Some(path))
        }
        Some(KeyStore::Pem { .. }) | None => place("ssl.keystore.certificate.chain", None),
    };
    let trust_store = match &ssl.trust_store {
        Some(TrustStore::File { path, .. } | TrustStore::PemFile { path }) => {
            place("ssl.truststore.location", Some(path))
        }
        Some(TrustStore::Pem { .. }) => place("ssl.truststore.certificates", None),
        None => "the CA in the trust store of the system".to_owned(),
    };
    [key_store, trust_store]
}

/// The file that a reference to a `DirectoryConfigProvider` names.
fn whole_file(node: &ServerConfig, reference: &str) -> Option<String> {
    let inner = reference.trim().strip_prefix("${")?.strip_suffix('}').filter(|inner| !inner.contains('}'))?;
    let (provider, (dir, file)) = inner.split_once(':').and_then(|(name, rest)| Some((name, rest.split_once(':')?)))?;
    let class = node.references.providers.get(&format!("{PROVIDERS}.{provider}.class"))?;
    class.trim().ends_with("DirectoryConfigProvider").then(|| Path::new(dir).join(file).display().to_string())
}

/// Warns before certificates expire, and logs an error each day afterwards. `warned` has the last warnings.
pub(super) fn warn(reports: &[Report], now: Timestamp, warned: &mut SortedMap<String, Option<i64>>) {
    for report in reports {
        let left = report.expiry.expires_ms - now.0;
        let days = left.div_euclid(DAY_MS);
        let due = if left <= 0 { Some(days) } else { WARN_DAYS.into_iter().filter(|days| left <= days * DAY_MS).min() };
        if due.is_none() || warned.insert(report.to_string(), due) == Some(due) {
            continue;
        }
        let (listener, file, subject) = (report.listeners.join(","), &report.place, &report.expiry.subject);
        let date = report.date();
        if left <= 0 {
            tracing::error!(listener, file, subject, date, "a certificate has expired: replace the file");
        } else {
            tracing::warn!(listener, days, file, subject, date, "a certificate expires soon");
        }
    }
}

/// The lines for `/health`. They need no login, so they have neither subjects nor directories.
pub(crate) fn warnings(reports: &[Report], now: Timestamp) -> String {
    let line = |report: &Report| {
        let Report { node, place, .. } = report;
        let file = place.rsplit('/').next().unwrap_or_default().replace(char::is_control, "\u{fffd}");
        format!("warning: a certificate of node {node} for {} {}: replace {file}\n", report.users(), report.ends(now.0))
    };
    reports.iter().filter(|report| report.is_due(now.0)).map(line).collect()
}

/// What a node has last said about itself, each with the time at which it had the age that it names.
#[derive(Default)]
struct Said {
    look: Option<(Look, Monotonic)>,
    findings: Option<(Findings, Monotonic)>,
}

impl Said {
    /// Its lines, with the ages that they have at `now`.
    fn lines(&self, now: Monotonic) -> impl Iterator<Item = String> + use<> {
        let aged = |ms: u64, at| ms.saturating_add(u64::try_from(now.since(at).as_millis()).unwrap_or(u64::MAX));
        let look = self.look.clone().map(|(it, at)| format!("{}\n", Look { age_ms: aged(it.age_ms, at), ..it }));
        let findings =
            self.findings.clone().map(|(it, at)| format!("{}\n", Findings { age_ms: aged(it.age_ms, at), ..it }));
        look.into_iter().chain(findings)
    }
}

/// What a broker knows of another node.
#[derive(Default)]
struct Neighbour {
    /// `None` until it has answered.
    reports: Option<Vec<Report>>,
    /// What tools cannot ask it themselves. Empty, unless it answers.
    said: Said,
    asked: Option<(PendingResponse, Monotonic)>,
    due: Monotonic,
}

impl Neighbour {
    /// Takes the answer to the last question, and asks the next one if it is time.
    async fn ask(&mut self, node: &Node, id: BrokerId, destination: Destination, now: Now) {
        if let Some((asked, at)) = &mut self.asked {
            let Poll::Ready(answer) = poll_fn(|cx| Poll::Ready(asked.poll(now.mono, cx.waker()))).await else { return };
            let text = answer.as_ref().ok().and_then(read);
            let lines = || text.iter().flat_map(|text| text.lines());
            let is_controller = matches!(destination, Destination::Voters(_));
            let has_expired = lines().filter_map(Report::parse).any(|it| it.node == id.0 && it.is_over(now.wall.0));
            let is_passed_on = |look: &Look| is_controller || has_expired && !look.pending.is_empty();
            let look = lines().filter_map(Look::parse).find(|look| look.node == id.0 && is_passed_on(look));
            let findings = lines().filter_map(Findings::parse).find(|found| is_controller && found.node == id.0);
            self.said = Said { look: look.map(|look| (look, *at)), findings: findings.map(|found| (found, *at)) };
            self.asked = None;
            let reports = lines().filter_map(Report::parse).filter(|report| report.node == id.0);
            let reports = text.is_some().then(|| reports.collect::<Vec<_>>());
            let is_calm = reports.as_ref().is_some_and(|all| !all.iter().any(|report| report.is_due(now.wall.0)));
            let is_denied = answer.is_ok_and(|answer| is_denied(&answer));
            let pause_ms = if is_calm && !is_controller { PAUSE_MS } else { SHORT_PAUSE_MS };
            self.due = now.mono.plus_ms(if is_denied { DENIED_PAUSE_MS } else { pause_ms });
            self.reports = reports.or(self.reports.take());
        }
        if self.due <= now.mono {
            let resource = DescribeConfigsResource {
                resource_type: ResourceType::Broker.code(),
                resource_name: id.to_string().into(),
                configuration_keys: Some(vec![CONFIG.into()]),
            };
            let request = DescribeConfigsRequest { resources: vec![resource], ..DescribeConfigsRequest::default() };
            self.asked = Some((node.outbox.ask(destination, request, now.mono.plus_ms(ANSWER_MS)), now.mono));
        }
    }
}

fn is_denied(answer: &RawResponse) -> bool {
    answer.read::<DescribeConfigsRequest<'_>>().is_ok_and(|response| {
        response.results.iter().any(|result| result.error_code == protocol::ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
    })
}

/// The lines in the answer of a node. Apache Kafka answers without any.
fn read(answer: &RawResponse) -> Option<String> {
    let response = answer.read::<DescribeConfigsRequest<'_>>().ok()?;
    let result = response.results.first().filter(|result| result.error_code.is_none())?;
    let text = result.configs.first().and_then(|config| config.value.as_ref()).map(|value| value.to_text());
    Some(text.map(String::from).unwrap_or_default())
}

/// The nodes whose reports this broker keeps, and how it reaches them.
fn neighbours(node: &Node) -> SortedMap<BrokerId, Destination> {
    let (image, own) = (node.image(), node.broker_id);
    let brokers = || image.cluster.brokers.values().map(|broker| broker.id);
    let next = brokers().filter(|id| *id > own).chain(brokers().filter(|id| *id < own)).take(NEIGHBOURS);
    let next = next.map(|id| (id, Destination::Broker { id, purpose: Purpose::Certificates }));
    let voters = node.quorum.voters().into_iter().map(|(id, _)| id);
    let controllers = voters.filter(|id| *id != own && image.cluster.broker(*id).is_none());
    next.chain(controllers.map(|id| (id, Destination::Voters(id)))).collect()
}

/// Lets the node answer with what it knows of itself, and of its neighbours.
fn publish(
    node: &Node,
    certificates: &Certificates,
    own: &Said,
    known: &SortedMap<BrokerId, Neighbour>,
    now: Monotonic,
) {
    let said = [own].into_iter().chain(known.values().map(|neighbour| &neighbour.said));
    // The lines stay until the next round.
    let said = said.flat_map(|said| said.lines(now.plus_ms(ROUND_MS)));
    let others = known.values().flat_map(|neighbour| neighbour.reports.iter().flatten());
    let reports = certificates.reports();
    *node.certificates.lock() = said.chain(reports.iter().chain(others).map(|report| format!("{report}\n"))).collect();
}

/// Keeps the reports up to date, until the future is dropped.
pub(crate) async fn run(node: Arc<Node>, certificates: Arc<Certificates>, failures: Arc<Failures>, clock: Clock) {
    let (mut own, mut known) = (Said::default(), SortedMap::<BrokerId, Neighbour>::new());
    let mut watch = Watch::new(Arc::clone(&node), Arc::clone(&certificates), failures, clock);
    loop {
        if node.config.roles.broker && node.is_up() {
            let mut neighbours = neighbours(&node);
            // Without certificates, other brokers have nothing to pass on.
            neighbours.retain(|_, to| !certificates.is_empty() || matches!(to, Destination::Voters(_)));
            known.retain(|id, _| neighbours.contains_key(id));
            for (id, destination) in neighbours {
                known.entry(id).or_default().ask(&node, id, destination, clock.now()).await;
            }
        }
        watch.round().await;
        let now = clock.mono();
        let look = certificates.look(node.config.node_id).filter(|_| !certificates.is_empty());
        // A look that has found new stores counts only together with what other nodes say to them.
        if look.is_none() || own.look.is_none() || watch.has_tried_stores() {
            own.look = look.map(|look| (look, now));
        }
        own.findings = Some((watch.findings(), now));
        publish(&node, &certificates, &own, &known, clock.mono());
        tokio::time::sleep(Duration::from_millis(ROUND_MS)).await;
    }
}
