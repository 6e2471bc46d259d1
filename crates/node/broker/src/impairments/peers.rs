//! Finds brokers whose inter-broker listener does not respond.
//!
//! Any response shows that a broker is reachable, so a healthy cluster needs no probes. A missing one does not show the
//! opposite, because a fetch may be waiting for log recovery or a disk. A silent broker therefore gets an ApiVersions
//! request on a connection of its own.

use std::task::Waker;

use metadata::{
    Image,
    impairment::{Condition, Detector, FAILED_CHECKS_MAX},
};
use protocol::{
    messages::api_versions::ApiVersionsRequest,
    sorted::SortedMap,
    types::{BrokerId, Monotonic},
};
use server_common::{Destination, Purpose, RequestSlot};

use crate::node::Node;

const LOG_TARGET: &str = "milena_broker::broker::impairments";

#[derive(Debug, Default)]
struct Peer {
    detector: Detector,
    probe: RequestSlot,
}

/// The brokers that have ever been silent, by ID and epoch.
#[derive(Debug, Default)]
pub(super) struct Peers(SortedMap<(BrokerId, i64), Peer>);

impl Peers {
    pub(super) fn check(&mut self, node: &Node, image: &Image, interval_ms: u64, now: Monotonic) {
        // The controller handles a broker that is fenced, and one that has restarted gets a fresh start.
        let active = |id| image.cluster.broker(id).filter(|broker| broker.is_active() && id != node.broker_id);
        self.0.retain(|(id, epoch), _| active(*id).is_some_and(|broker| broker.epoch == *epoch));
        let silent = node.outbox.take_silent_brokers();
        for broker in silent.iter().filter_map(|id| active(*id)) {
            self.0.entry((broker.id, broker.epoch)).or_default();
        }
        for ((id, _), Peer { detector, probe }) in self.0.iter_mut() {
            let was_unreachable = detector.condition() == Condition::Impaired;
            detector.observe(!silent.contains(id));
            let is_unreachable = detector.condition() == Condition::Impaired;
            match (was_unreachable, is_unreachable) {
                (false, true) => tracing::warn!(
                    target: LOG_TARGET, broker = %id,
                    "cannot reach a broker's inter-broker listener; reporting it to the controller"
                ),
                (true, false) => tracing::info!(target: LOG_TARGET, broker = %id, "a broker is reachable again"),
                _ => {}
            }
            if is_unreachable {
                node.outbox.give_up_on(*id);
            }
            // The outbox notes the result for the next check.
            drop(probe.poll(now, Waker::noop()));
            if detector.is_suspect() && !probe.is_in_flight() {
                let request = ApiVersionsRequest {
                    client_software_name: "milena".into(),
                    client_software_version: env!("CARGO_PKG_VERSION").into(),
                    ..ApiVersionsRequest::default()
                };
                let deadline = now.plus_ms(interval_ms * u64::from(FAILED_CHECKS_MAX));
                probe.send(
                    node.outbox.send(Destination::Broker { id: *id, purpose: Purpose::Probe }, request, deadline),
                    (),
                );
            }
        }
    }

    /// Each broker that is not healthy, with its epoch.
    pub(super) fn conditions(&self) -> impl Iterator<Item = (BrokerId, i64, Condition)> {
        let all = self.0.iter().map(|((id, epoch), peer)| (*id, *epoch, peer.detector.condition()));
        all.filter(|(.., condition)| *condition != Condition::Healthy)
    }
}
