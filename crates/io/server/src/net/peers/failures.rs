//! Why new connections to other nodes fail. The log says each reason once, and tools can ask for it.

use broker::node::Node;
use parking_lot::Mutex;
use protocol::{
    sorted::{SortedMap, SortedSet},
    status::{ConnectCause, ConnectStage, PeerFailure},
    types::{BrokerId, Monotonic},
};
use server_common::{Destination, Purpose};

use crate::net::certificates::listener_of;

/// How long a node that is up has to be out of reach. The metadata take a moment to show that one has stopped.
const OUT_OF_REACH_MS: u64 = 5_000;

/// The shortest and the longest pause after a failure. The other node logs each attempt that it refuses.
const RETRY_MS: (u64, u64) = (1_000, 10_000);

/// After so long without an attempt, a failure is forgotten.
const KEPT_MS: u64 = 600_000;

/// The most reasons that the log gives for one listener of another node, until a connection works again.
const SAID_MAX: usize = 8;

/// The most characters of a reason to report.
const REASON_MAX: usize = 300;

/// An attempt that has failed.
#[derive(Clone, Debug)]
pub(super) struct Attempt {
    pub(super) stage: ConnectStage,
    pub(super) cause: Option<ConnectCause>,
    pub(super) reason: String,
    /// Whether the other end has closed the connection without a word, as it may after a refusal.
    pub(super) is_closed: bool,
    /// Whether that was in the handshake of TLS, with a node that is not known to have stopped.
    pub(super) has_ended_handshake: bool,
}

#[derive(Debug, Default)]
struct Failing {
    /// Where and why it fails, and since when. `None` while the other node may just be down.
    current: Option<(Attempt, Monotonic)>,
    tried_at: Monotonic,
    /// The reasons that are in the log.
    said: Vec<String>,
}

impl Failing {
    fn counted(&self) -> Option<&Attempt> {
        let (attempt, since) = self.current.as_ref()?;
        (attempt.stage != ConnectStage::Network || self.tried_at >= since.plus_ms(OUT_OF_REACH_MS)).then_some(attempt)
    }
}

/// The listeners of other nodes at which the last attempt has failed.
#[derive(Debug, Default)]
pub struct Failures(Mutex<SortedMap<Destination, Failing>>);

/// The one destination that stands for all connections to the same listener of a node.
fn listener(destination: Destination) -> Destination {
    match destination {
        Destination::Quorum(id) | Destination::Controller(id) | Destination::Heartbeat(id) => Destination::Voters(id),
        Destination::Broker { id, .. } => Destination::Broker { id, purpose: Purpose::Certificates },
        Destination::Voters(_) | Destination::Bootstrap(_) | Destination::Source(_) => destination,
    }
}

pub(super) fn id_of(destination: Destination) -> Option<BrokerId> {
    match destination {
        Destination::Quorum(id)
        | Destination::Controller(id)
        | Destination::Heartbeat(id)
        | Destination::Voters(id)
        | Destination::Broker { id, .. } => Some(id),
        Destination::Bootstrap(_) | Destination::Source(_) => None,
    }
}

impl Failures {
    pub(super) fn connected(&self, to: Destination) {
        let ended = self.0.lock().remove(&listener(to));
        if ended.is_some_and(|failing| !failing.said.is_empty()) {
            tracing::info!(%to, "this node can connect to another node again");
        }
    }

    pub(super) fn failed(&self, node: &Node, to: Destination, attempt: Attempt, now: Monotonic) {
        let Attempt { stage, reason, is_closed, has_ended_handshake, .. } = attempt.clone();
        let is_active = |id| node.image().cluster.broker(id).is_some_and(|broker| broker.is_active());
        // A controller alone does not have to reach brokers.
        let is_needed = node.config.roles.broker || !matches!(to, Destination::Broker { .. });
        let should_answer = is_needed && id_of(to).is_some_and(is_active);
        let mut all = self.0.lock();
        let failing = all.entry(listener(to)).or_default();
        failing.tried_at = now;
        failing.current = match failing.current.take() {
            Some((old, since)) if is_closed && old.stage != ConnectStage::Network => Some((old, since)),
            _ if stage == ConnectStage::Network && !should_answer => None,
            Some((old, since)) if old.stage == stage => Some((attempt, since)),
            _ => Some((attempt, now)),
        };
        let counts = has_ended_handshake || failing.counted().is_some_and(|counted| counted.stage == stage);
        if !counts || failing.said.contains(&reason) || failing.said.len() >= SAID_MAX {
            return;
        }
        failing.said.push(reason.clone());
        drop(all);
        let host = node.address_of(to).map(|(host, _)| host).unwrap_or_default();
        let what = match stage {
            ConnectStage::Authentication => "authenticate to",
            ConnectStage::Network if !has_ended_handshake => "connect to",
            _ => "use TLS with",
        };
        tracing::warn!(%to, %host, "this node cannot {what} another node: {reason}");
    }

    /// When to try whether a failure has ended; `None` if there is none. The pause grows while it lasts.
    pub(crate) fn retry_at(&self, to: Destination) -> Option<Monotonic> {
        let all = self.0.lock();
        let Failing { current, tried_at, .. } = all.get(&to)?;
        let lasted_ms = u64::try_from(tried_at.since(current.as_ref()?.1).as_millis()).unwrap_or(u64::MAX);
        Some(tried_at.plus_ms(lasted_ms.clamp(RETRY_MS.0, RETRY_MS.1)))
    }

    /// The failures at the listeners of `peers`. Those at others are outdated by the time these nodes return.
    pub(crate) fn among(&self, node: &Node, peers: &SortedSet<Destination>, now: Monotonic) -> Vec<PeerFailure> {
        let mut found = Vec::new();
        self.0.lock().retain(|to, failing| {
            if !peers.contains(to) && !matches!(to, Destination::Bootstrap(_)) {
                failing.current = None;
            }
            found.extend(id_of(*to).zip(failing.counted()).map(|(peer, attempt)| PeerFailure {
                peer,
                is_controller: !matches!(to, Destination::Broker { .. }),
                listener: listener_of(*to, &node.config).to_owned(),
                stage: attempt.stage,
                cause: attempt.cause,
                reason: attempt.reason.chars().take(REASON_MAX).collect(),
            }));
            now < failing.tried_at.plus_ms(KEPT_MS)
        });
        found
    }
}
