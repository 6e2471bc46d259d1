//! Collects the state of the metadata quorum, and corrects what its leader has not noticed yet.

use client::{
    Admin, Cluster,
    admin::{AdminError, ClusterDescription, Quorum},
    cluster::ClusterError,
    connection::CallError,
};
use protocol::{
    sorted::{SortedMap, SortedSet},
    types::{BrokerId, TopicPartition},
};
use tokio::time::{Instant, timeout_at};

use super::{ClusterSnapshot, SILENT_MS, collect::until, late, leader_clock};
use crate::{
    Brokers, Fact,
    active_controller::{active, after_election},
    missing::keep,
};

/// The quorum, and the brokers that partitions are being reassigned to.
type Responses = (Result<Option<Quorum>, AdminError>, Result<SortedMap<TopicPartition, Vec<BrokerId>>, AdminError>);

impl ClusterSnapshot {
    /// Must precede the responses of the brokers, because it resets their state.
    pub(super) fn add_quorum(&mut self, (quorum, moves): Responses) {
        self.quorum = match quorum {
            Err(AdminError::Cluster(ClusterError::Call(CallError::TimedOut { .. }))) => {
                // The "controller" in the metadata is only a broker that forwards requests.
                self.cluster.controller = None;
                None
            }
            quorum => keep(&mut self.missing, None, Fact::Quorum, quorum).flatten(),
        };
        let (last_heard, fetching_metadata) = find_silence(&mut self.cluster, self.quorum.as_ref());
        self.quorum.iter_mut().for_each(|quorum| drop_gone_observers(quorum, &self.cluster));
        self.brokers = Brokers { last_heard, fetching_metadata, ..Brokers::of(&self.cluster.nodes, self.taken_at) };
        if self.has_controller() {
            self.brokers.moves = keep(&mut self.missing, None, Fact::Reassignments, moves).unwrap_or_default();
        }
    }

    /// Drops the leader if too many voters respond neither to it nor to us. It takes some seconds to resign.
    pub(super) fn drop_leader_without_majority(&mut self) {
        let Some(quorum) = &self.quorum else { return };
        let late = quorum.voters.iter().filter(|voter| leader_clock(quorum) - voter.last_fetch.0 >= SILENT_MS / 2);
        let lost = late.filter(|voter| self.is_unavailable_broker(voter.id)).count();
        if active(quorum).is_some() && lost * 2 >= quorum.voters.len().max(1) {
            self.cluster.controller = None;
            self.quorum.iter_mut().for_each(|quorum| quorum.leader = None);
        }
    }
}

/// The leader remembers an observer for minutes, also one that has stopped and was removed from the cluster.
fn drop_gone_observers(quorum: &mut Quorum, cluster: &ClusterDescription) {
    let now = leader_clock(quorum);
    let is_member = |id| cluster.nodes.iter().any(|node| node.id == id) || quorum.voters.iter().any(|one| one.id == id);
    quorum.observers.retain(|one| is_member(one.id) || now - one.last_fetch.0 < 2 * SILENT_MS);
}

/// Asks the controller. Without one, brokers do not answer these requests, nor any later ones on the same connection.
/// So it gets a connection of its own. The first answer has to arrive until `by`, and the others until `last`.
pub(super) async fn query_controller(admin: &Admin, by: Instant, last: Instant) -> Responses {
    let mut options = admin.cluster().options().clone();
    options.connect.request_timeout = by.saturating_duration_since(Instant::now());
    match timeout_at(by, Cluster::connect(options)).await {
        Ok(Ok(cluster)) => {
            let admin = Admin::new(cluster);
            let quorum = match admin.describe_quorum().await {
                Ok(Some(quorum)) => {
                    Ok(Some(timeout_at(last, after_election(&admin, quorum.clone())).await.unwrap_or(quorum)))
                }
                other => other,
            };
            let moves = match &quorum {
                Ok(Some(quorum)) if active(quorum).is_none() => Err(late()),
                Err(error @ AdminError::Cluster(_)) => Err(error.clone()),
                _ => until(last, admin.moves()).await,
            };
            (quorum, moves)
        }
        Ok(Err(error)) => (Err(error.clone().into()), Err(error.into())),
        Err(_) => (Err(late()), Err(late())),
    }
}

/// Finds out since when the brokers that are down have been silent. A broker is fenced some seconds after its last
/// request. Returns the brokers of which that is known, and those that still fetch metadata.
fn find_silence(
    cluster: &mut ClusterDescription,
    quorum: Option<&Quorum>,
) -> (SortedSet<BrokerId>, SortedSet<BrokerId>) {
    let replicas = || quorum.into_iter().flat_map(|quorum| quorum.voters.iter().chain(&quorum.observers));
    let now = replicas().map(|replica| replica.last_fetch.0).max().unwrap_or(0);
    let (mut last_heard, mut fetching) = (SortedSet::new(), SortedSet::new());
    for node in cluster.nodes.iter_mut().filter(|node| node.fenced) {
        let fetches = replicas().filter(|replica| replica.id == node.id).map(|replica| replica.last_fetch);
        let Some(heard_at) = fetches.max().filter(|at| at.0 >= 0) else { continue };
        // Requests after a new start say nothing about when the broker went down.
        let has_started = node.fenced_at.is_some_and(|fenced_at| heard_at.0 - fenced_at.0 >= SILENT_MS);
        if now - heard_at.0 >= SILENT_MS {
            last_heard.extend((!has_started).then_some(node.id));
            node.fenced_at = node.fenced_at.into_iter().chain([heard_at]).min();
        } else if has_started {
            fetching.insert(node.id);
        }
    }
    (last_heard, fetching)
}
