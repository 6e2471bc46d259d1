//! `/health`: whether the node works, and whether a rolling restart may go on to the next one.

use std::sync::Weak;

use broker::node::Node;
use http::{Request, Response, Status};
use protocol::types::Monotonic;
use tiered_storage::{StoreFailure, describe_forecast};

use crate::net::{Shared, expiry};

/// What a health check wants to know. Each question includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Question {
    /// Whether the node can go on, even if it still waits for others. A restart would not end that wait.
    Live,
    /// Whether it has joined its cluster.
    Serves,
    /// Whether its replicas are in sync.
    InSync,
}

/// A failed health check.
#[derive(Clone, Debug)]
pub struct Unhealthy {
    /// A line with the cause, followed by warnings.
    pub reason: String,
    /// Whether the node cannot join, because a controller has another cluster ID.
    pub has_cluster_id_mismatch: bool,
}

impl Unhealthy {
    /// For any cause but the cluster ID.
    #[must_use]
    pub fn because(reason: &str) -> Self {
        Self { reason: reason.to_owned(), has_cluster_id_mismatch: false }
    }
}

/// Serves health checks for as long as the server runs.
#[derive(Clone, Debug)]
pub struct Health(pub(crate) Weak<Shared>);

impl Health {
    /// The lines with warnings about a healthy node.
    ///
    /// # Errors
    /// The node is not healthy.
    pub fn ask(&self, question: Question) -> Result<String, Unhealthy> {
        judge(question, &*self.0.upgrade().ok_or_else(|| Unhealthy::because("this node has stopped\n"))?)
    }
}

pub(super) fn answer(request: &Request, shared: &Shared) -> Response {
    let question = match () {
        () if request.has("in-sync") => Question::InSync,
        () if request.has("live") => Question::Live,
        () => Question::Serves,
    };
    match judge(question, shared) {
        Ok(warnings) => Response::text(Status::Ok, format!("ok\n{warnings}")),
        Err(Unhealthy { reason, .. }) => Response::text(Status::ServiceUnavailable, reason),
    }
}

fn judge(question: Question, shared: &Shared) -> Result<String, Unhealthy> {
    let node = &shared.node;
    let joining = || (!node.is_up()).then(|| format!("this node is joining the cluster: {}", node.still_missing()));
    let cut_off = || impairment(node).filter(|_| node.impairments.is_cut_off(false));
    let closed = || shared.certificates.closed_listeners().or_else(joining).or_else(cut_off);
    let behind = || {
        let known = impairment(node).or_else(|| node.why_not_counted()).or_else(|| out_of_sync(node));
        known.or_else(|| node.why_out_of_touch(shared.clock.now().mono))
    };
    let not_serving = || (question >= Question::Serves).then(closed).flatten();
    let out_of_sync = || (question == Question::InSync).then(behind).flatten();
    let now = shared.clock.now();
    let certificates = expiry::warnings(node.broker_id, &shared.certificates.reports(), now.wall);
    match node.trouble().or_else(not_serving).or_else(out_of_sync) {
        Some(reason) => Err(Unhealthy {
            reason: format!("{reason}\n{certificates}"),
            has_cluster_id_mismatch: !node.is_up() && node.has_cluster_id_mismatch(),
        }),
        // A restart would not bring the store back. With an expired certificate, it would end the connections that
        // still work, and the node might not start again. So the node counts as well.
        None => {
            let impairment = impairment(node).map(|reason| format!("warning: {reason}\n")).unwrap_or_default();
            Ok(format!("{impairment}{}{certificates}", warning(node, now.mono)))
        }
    }
}

/// Why other brokers take over this one's partitions, although it is running.
fn impairment(node: &Node) -> Option<String> {
    let stalled = node.impairments.found()?.stalled_dirs.into_iter().find(|stalled| !stalled.is_recovering);
    stalled.map(|stalled| format!("the log directory {} has stalled", stalled.dir)).or_else(|| {
        let listener = &node.config.inter_broker_listener_name;
        (node.controller_clients.lifecycle.is_unreachable())
            .then(|| format!("other brokers cannot reach this broker's inter-broker listener {listener}"))
    })
}

/// A line about what is wrong with the remote store; empty if nothing is.
fn warning(node: &Node, now: Monotonic) -> String {
    let Some(StoreFailure { reason, left, .. }) = node.remote.failure(now) else { return String::new() };
    let left = left.map(|left| format!(" ({})", describe_forecast(left))).unwrap_or_default();
    format!("warning: remote storage is failing: {reason}{left}\n")
}

/// Why a rolling restart has to wait for this broker: some of its replicas are not in sync.
fn out_of_sync(node: &Node) -> Option<String> {
    let (first, count) = node.metadata_cache.catching_up.summary()?;
    Some(match count - 1 {
        0 => format!("the replica of {first} is not in sync yet"),
        more => format!("the replicas of {first} and {more} more partitions are not in sync yet"),
    })
}
