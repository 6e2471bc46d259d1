//! Publishes the part of the node's [status](protocol::status) that depends on the network, and relays that of others.
//!
//! Admin clients reach only brokers, and cannot reach one whose certificate has expired. So each broker also polls the
//! dedicated controllers and the next [`RELAYED_BROKERS`] brokers.

use std::{future::poll_fn, mem, sync::Arc, task::Poll, time::Duration};

use broker::node::Node;
use protocol::{
    ErrorCode,
    messages::describe_configs::DescribeConfigsRequest,
    sorted::SortedMap,
    status::{NodeStatus, Sections, StatusReport},
    types::{BrokerId, Monotonic, Now},
};
use server_common::{Destination, PendingResponse, Purpose, RawResponse};

use super::{certificates::Certificates, peer_probes::PeerProber, peers::Failures};
use crate::runtime::Clock;

const RELAYED_BROKERS: usize = 2;

/// The interval between two requests to a node, and the shorter one while its certificates may be about to change.
/// Controllers always get the shorter one, because `cluster can-stop` waits for their next check.
const POLL_INTERVAL_MS: u64 = 30_000;
const SHORT_POLL_INTERVAL_MS: u64 = 5_000;

/// The interval after an authorization failure, which the other node logs. Apache Kafka and earlier releases deny a
/// broker that may not describe configs.
const DENIED_POLL_INTERVAL_MS: u64 = 3_600_000;

const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT_MS: u64 = 10_000;

/// Why another node has not provided its status.
enum PollError {
    Denied,
    Failed,
}

/// What a broker relays for another node.
struct Relay {
    status: NodeStatus,
    /// When `status` was requested. Its ages count from then, so that they are never too low.
    requested_at: Monotonic,
    in_flight: Option<(PendingResponse, Monotonic)>,
    due: Monotonic,
}

impl Relay {
    fn new(id: BrokerId) -> Self {
        let start = Monotonic::default();
        Self { status: NodeStatus::new(id), requested_at: start, in_flight: None, due: start }
    }

    /// Takes the response to the last request, and sends the next one if it is due.
    async fn poll(&mut self, node: &Node, destination: Destination, now: Now) {
        let id = self.status.node_id;
        if let Some((pending, sent_at)) = &mut self.in_flight {
            let polled = poll_fn(|cx| Poll::Ready(pending.poll(now.mono, cx.waker()))).await;
            let Poll::Ready(response) = polled else { return };
            self.requested_at = *sent_at;
            self.in_flight = None;
            let status = response.map_err(|_| PollError::Failed).and_then(|response| read(id, &response));
            let interval_ms = self.update(status, matches!(destination, Destination::Voters(_)), now.wall.0);
            self.due = now.mono.plus_ms(interval_ms);
        }
        if self.due <= now.mono {
            let (request, deadline) =
                (StatusReport::request(id, Sections::CHECKS), now.mono.plus_ms(REQUEST_TIMEOUT_MS));
            self.in_flight = Some((node.outbox.send(destination, request, deadline), now.mono));
        }
    }

    /// Keeps what clients cannot get from the node itself. Returns the interval until the next request.
    fn update(&mut self, polled: Result<NodeStatus, PollError>, is_controller: bool, now_ms: i64) -> u64 {
        let unknown = NodeStatus::new(self.status.node_id);
        match polled {
            Ok(status) if is_controller => {
                self.status = status;
                SHORT_POLL_INTERVAL_MS
            }
            Ok(NodeStatus { certificates, key_stores, .. }) => {
                let is_expired = certificates.iter().any(|one| one.is_expired(now_ms));
                let is_due = certificates.iter().any(|one| one.is_due(now_ms));
                // This shows that a restart would make the broker reachable again.
                let key_stores = key_stores.filter(|check| is_expired && !check.pending.is_empty());
                self.status = NodeStatus { certificates, key_stores, ..unknown };
                if is_due { SHORT_POLL_INTERVAL_MS } else { POLL_INTERVAL_MS }
            }
            Err(error) => {
                // The last known certificates may explain why the node is unreachable.
                self.status = NodeStatus { certificates: mem::take(&mut self.status.certificates), ..unknown };
                match error {
                    PollError::Denied => DENIED_POLL_INTERVAL_MS,
                    PollError::Failed => SHORT_POLL_INTERVAL_MS,
                }
            }
        }
    }

    /// `None` if nothing is known.
    fn status_at(&self, now: Monotonic) -> Option<NodeStatus> {
        let is_known = self.status != NodeStatus::new(self.status.node_id);
        is_known.then(|| self.status.clone().aged(now.since(self.requested_at)))
    }
}

/// The node's own status. What it relays is not passed on.
fn read(id: BrokerId, response: &RawResponse) -> Result<NodeStatus, PollError> {
    let response = response.read::<DescribeConfigsRequest<'_>>().map_err(|_| PollError::Failed)?;
    let result = response.results.first().ok_or(PollError::Failed)?;
    let report = match result.error_code {
        ErrorCode::NONE => StatusReport::from_result(id, Sections::CHECKS, result).ok(),
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED => return Err(PollError::Denied),
        _ => None,
    };
    report.map(|report| report.node).filter(|status| status.node_id == id).ok_or(PollError::Failed)
}

/// The nodes whose status this broker relays, and how it reaches them.
fn relayed_nodes(node: &Node, has_tls: bool) -> SortedMap<BrokerId, Destination> {
    let (image, own) = (node.image(), node.broker_id);
    let brokers = || image.cluster.brokers.values().map(|broker| broker.id);
    let next = brokers().filter(|id| *id > own).chain(brokers().filter(|id| *id < own));
    let next = next.take(if has_tls { RELAYED_BROKERS } else { 0 });
    let next = next.map(|id| (id, Destination::Broker { id, purpose: Purpose::Certificates }));
    let voters = node.quorum.overview().voters.into_iter().map(|(id, _)| id);
    let controllers = voters.filter(|id| *id != own && image.cluster.broker(*id).is_none());
    next.chain(controllers.map(|id| (id, Destination::Voters(id)))).collect()
}

/// Keeps [`Node::network_status`] up to date, until the future is dropped.
pub(crate) async fn run(node: Arc<Node>, certificates: Arc<Certificates>, failures: Arc<Failures>, clock: Clock) {
    let mut relays = SortedMap::<BrokerId, Relay>::new();
    let mut prober = PeerProber::new(Arc::clone(&node), Arc::clone(&certificates), failures, clock);
    loop {
        if node.config.roles.broker && node.is_up() {
            let nodes = relayed_nodes(&node, !certificates.is_empty());
            relays.retain(|id, _| nodes.contains_key(id));
            for (id, destination) in nodes {
                relays.entry(id).or_insert_with(|| Relay::new(id)).poll(&node, destination, clock.now()).await;
            }
        }
        prober.tick();
        let now = clock.mono();
        let key_stores = certificates.key_store_check().filter(|_| !certificates.is_empty()).map(|latest| {
            if prober.has_probed_current_stores() {
                return latest;
            }
            // A check that has found new stores counts only once the other nodes have accepted or rejected them.
            let (previous, published_at) = node.network_status.lock().clone();
            previous.node.aged(now.since(published_at)).key_stores.unwrap_or(latest)
        });
        let status = NodeStatus {
            certificates: certificates.reports(),
            key_stores,
            peer_failures: Some(prober.peer_failures()),
            ..NodeStatus::new(node.broker_id)
        };
        let relayed = relays.values().filter_map(|relay| relay.status_at(now)).collect();
        *node.network_status.lock() = (StatusReport { node: status, relayed }, now);
        tokio::time::sleep(PUBLISH_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use protocol::status::{CertificateStatus, DAY_MS, DirectoryCheck, KeyStoreCheck, PendingCertificate};

    use super::*;

    const ID: BrokerId = BrokerId(2);
    const EXPIRES_MS: i64 = 100 * DAY_MS;

    fn status() -> NodeStatus {
        let certificate = CertificateStatus {
            subject: "CN=two".to_owned(),
            expires_ms: EXPIRES_MS,
            is_authority: false,
            is_in_trust_store: false,
            is_checked: true,
            is_for_nodes: true,
            listeners: vec!["SSL".to_owned()],
            location: "/two.pem".to_owned(),
        };
        let pending = vec![PendingCertificate { listener: "SSL".to_owned(), expires_ms: 2 * EXPIRES_MS }];
        NodeStatus {
            certificates: vec![certificate],
            key_stores: Some(KeyStoreCheck { age_ms: 0, fault: None, pending }),
            directories: Some(DirectoryCheck::default()),
            ..NodeStatus::new(ID)
        }
    }

    fn certificates_only() -> NodeStatus {
        NodeStatus { certificates: status().certificates, ..NodeStatus::new(ID) }
    }

    #[test]
    fn a_brokers_key_stores_are_relayed_only_while_its_certificate_is_expired() {
        let mut relay = Relay::new(ID);
        assert_eq!(relay.update(Ok(status()), false, 0), POLL_INTERVAL_MS);
        assert_eq!(relay.status, certificates_only());
        assert_eq!(relay.update(Ok(status()), false, EXPIRES_MS), SHORT_POLL_INTERVAL_MS);
        assert_eq!(relay.status, NodeStatus { directories: None, ..status() });
    }

    #[test]
    fn only_the_certificates_of_a_controller_outlast_a_failed_request() {
        let mut relay = Relay::new(ID);
        assert_eq!(relay.status_at(Monotonic::default()), None);
        for (error, interval_ms) in
            [(PollError::Failed, SHORT_POLL_INTERVAL_MS), (PollError::Denied, DENIED_POLL_INTERVAL_MS)]
        {
            relay.update(Ok(status()), true, 0);
            assert_eq!(relay.status, status());
            assert_eq!(relay.update(Err(error), true, 0), interval_ms);
            assert_eq!(relay.status, certificates_only());
        }
    }
}
