//! Probes other nodes with new connections, because established ones hide a rejected certificate or password.

use std::sync::Arc;

use broker::node::Node;
use protocol::{
    sorted::{SortedMap, SortedSet},
    status::PeerFailure,
    types::Monotonic,
};
use server_common::{Destination, Purpose};
use tokio::task::JoinHandle;

use super::{
    certificates::{Certificates, CrlVersion},
    dns::Resolver,
    peers::{Failures, Link},
};
use crate::runtime::Clock;

/// The shortest interval between two probes of a listener, and what each listener adds in a large cluster.
const INTERVAL_MIN_MS: u64 = 5_000;
const INTERVAL_PER_PEER_MS: u64 = 500;

/// The probes of one listener of another node.
#[derive(Default)]
struct Probe {
    /// When the last one has ended, and with which stores it began.
    last: Option<(Monotonic, CrlVersion)>,
    running: Option<(JoinHandle<()>, CrlVersion)>,
}

/// See the [module](self).
pub(super) struct PeerProber {
    node: Arc<Node>,
    certificates: Arc<Certificates>,
    failures: Arc<Failures>,
    clock: Clock,
    resolver: Arc<Resolver>,
    probes: SortedMap<Destination, Probe>,
}

impl PeerProber {
    pub(super) fn new(node: Arc<Node>, certificates: Arc<Certificates>, failures: Arc<Failures>, clock: Clock) -> Self {
        Self { node, certificates, failures, clock, resolver: Arc::default(), probes: SortedMap::new() }
    }

    /// Whether it has probed all other nodes with the stores that are in use now.
    pub(super) fn has_probed_current_stores(&self) -> bool {
        let stores = self.certificates.crl_version();
        let mut secured = self.probes.iter().filter(|(to, _)| self.is_secured(**to));
        secured.all(|(_, probe)| probe.last.is_some_and(|(_, with)| with == stores))
    }

    pub(super) fn peer_failures(&self) -> Vec<PeerFailure> {
        self.failures.among(&self.node, &self.probes.keys().copied().collect(), self.clock.mono())
    }

    /// Whether a listener has TLS or SASL, and so may reject a new connection while the old ones work.
    fn is_secured(&self, to: Destination) -> bool {
        let protocol = match to {
            Destination::Broker { .. } => self.node.config.inter_broker_protocol(),
            _ => self.node.config.controller_protocol,
        };
        protocol.has_tls() || protocol.has_logins()
    }

    /// The listeners of other nodes that this one needs, now or after the next election.
    fn peers(&self) -> SortedSet<Destination> {
        let (image, own, is_broker) = (self.node.image(), self.node.broker_id, self.node.config.roles.broker);
        let brokers = image.cluster.brokers.values().filter(|one| is_broker && one.id != own && one.is_active());
        let brokers = brokers.map(|one| Destination::Broker { id: one.id, purpose: Purpose::Certificates });
        let voters = self.node.quorum.overview().voters.into_iter().filter(|(id, _)| *id != own);
        brokers.chain(voters.map(|(id, _)| Destination::Voters(id))).collect()
    }

    /// Collects the probes that have finished, and starts those that are due.
    pub(super) fn tick(&mut self) {
        let (peers, now, stores) = (self.peers(), self.clock.mono(), self.certificates.crl_version());
        self.probes.retain(|to, _| peers.contains(to));
        if self.node.config.roles.broker && !self.node.is_up() {
            return;
        }
        let interval_ms = INTERVAL_MIN_MS.max(INTERVAL_PER_PEER_MS * peers.len() as u64);
        for &destination in peers.iter() {
            let (retry_at, is_secured) = (self.failures.retry_at(destination), self.is_secured(destination));
            let probe = self.probes.entry(destination).or_default();
            if let Some((_, with)) = probe.running.take_if(|(task, _)| task.is_finished()) {
                probe.last = Some((now, with));
            }
            let is_untried = is_secured && probe.last.is_none_or(|(_, with)| with != stores);
            let due = retry_at.or(probe.last.filter(|_| is_secured).map(|(at, _)| at.plus_ms(interval_ms)));
            if probe.running.is_none() && (is_untried || due.is_some_and(|at| at <= now)) {
                let link = Link {
                    destination,
                    node: Arc::clone(&self.node),
                    clock: self.clock,
                    resolver: Arc::clone(&self.resolver),
                    certificates: Arc::clone(&self.certificates),
                    failures: Arc::clone(&self.failures),
                    pool: None,
                };
                probe.running = Some((tokio::spawn(link.try_once()), stores));
            }
        }
    }
}
