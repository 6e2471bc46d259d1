//! Collects the part of a snapshot that decides whether one node can stop.
//!
//! It skips groups, transactions, offsets and unrelated brokers, which would need more ACLs and more time. Unlike a
//! full snapshot, it fails if the quorum, the topics or their configs are unknown.

use std::time::Duration;

use client::{Admin, admin::AdminError, cluster::ClusterError, connection::CallError, instant::now};
use protocol::{
    status::Sections,
    types::{BrokerId, Timestamp},
};
use tokio::time::{Instant, sleep};
use tools_common::{
    Error, Guard,
    Operation::{Describe, DescribeConfigs},
    RequiredAcl, ResultExt as _,
};

use super::{ClusterSnapshot, Scope, collect::until};
use crate::{
    Fact, TopicSettings, acl_visibility,
    active_controller::{active, after_election},
    can_stop::StopCheck,
    handshakes, join_all,
    missing::keep,
    node_status::NodeStatuses,
    response_timeout,
};

/// How long to wait for the next fetch of the voters. They fetch twice a second, unless they have just crashed.
const VOTER_TIMEOUT: Duration = Duration::from_secs(3);
const VOTER_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, thiserror::Error)]
#[error("node {0} does not exist: `milena cluster describe` lists the nodes")]
struct UnknownNode(BrokerId);

impl Guard for UnknownNode {}

impl ClusterSnapshot {
    /// Collects what [`can_stop`](crate::can_stop()) needs for this node. For a caller that `waits`, a controller that
    /// does not respond is not an error, but `None`.
    ///
    /// # Errors
    /// The node does not exist, ACLs may hide some of its topics, or an essential request failed.
    pub(crate) async fn for_stop(admin: &Admin, node: BrokerId, waits: bool) -> Result<Option<Self>, Error> {
        collect(admin, node, waits).await.requires([
            RequiredAcl::cluster(Describe),
            RequiredAcl::cluster(DescribeConfigs),
            RequiredAcl::topic(Describe, "*"),
            RequiredAcl::topic(DescribeConfigs, "*"),
        ])
    }
}

async fn collect(admin: &Admin, node: BrokerId, waits: bool) -> Result<Option<ClusterSnapshot>, Error> {
    let mut snapshot = ClusterSnapshot::new(admin.describe_cluster().await?, Vec::new(), now());
    snapshot.uses_tls = admin.cluster().options().connect.tls.is_some();
    snapshot.quorum = match admin.describe_quorum().await {
        // The broker has just responded, but holds this request until it reaches a controller.
        Err(AdminError::Cluster(ClusterError::Call(CallError::TimedOut { .. }))) if waits => return Ok(None),
        quorum => quorum?,
    };
    if !snapshot.is_voter(node) && !snapshot.is_broker(node) {
        return Err(UnknownNode(node).into());
    }
    if let Some(quorum) = snapshot.quorum.take() {
        snapshot.quorum = Some(after_election(admin, quorum).await);
    }
    let voters = snapshot.quorum.iter().flat_map(|quorum| &quorum.voters);
    let voters_since = voters.map(|voter| voter.last_caught_up.max(voter.last_fetch)).max().unwrap_or(Timestamp::NONE);
    snapshot.scope = Scope::Stop { node, voters_since };
    if snapshot.quorum.as_ref().is_some_and(|quorum| active(quorum).is_none()) {
        return Ok(Some(snapshot));
    }

    let visibility = acl_visibility::of_broker(admin, &snapshot.cluster.nodes, node).await;
    visibility.prefixed(format!("cannot determine whether node {node} can stop"))?;
    snapshot.topics = admin.topics(None).await?;
    snapshot.topics.retain(|topic| topic.partitions.iter().any(|partition| partition.replicas.contains(&node)));
    let names = snapshot.topics.iter().map(|topic| topic.name.as_str()).collect::<Vec<_>>();
    snapshot.topic_settings = TopicSettings::of(admin, &names).await?;
    probe_brokers(admin, &mut snapshot).await;
    let peers = StopCheck::of(&snapshot).map(|check| check.reachable_peers()).unwrap_or_default();
    snapshot.brokers.look_at_disks(admin, &peers, &snapshot.topics).await;

    let deadline = Instant::now() + VOTER_TIMEOUT;
    while StopCheck::of(&snapshot).is_some_and(|check| check.lacks_majority()) && Instant::now() < deadline {
        sleep(VOTER_POLL_INTERVAL).await;
        snapshot.quorum = admin.describe_quorum().await?.or(snapshot.quorum.take());
    }
    // The node's own disk may hang, so it is queried only if a failed log could change the result.
    let lacks_replicas = StopCheck::of(&snapshot).is_some_and(|check| check.lacks_replicas());
    if lacks_replicas && !snapshot.failed_handshakes.contains_key(&node) {
        snapshot.brokers.probe_logs(admin, &[node].into(), &snapshot.topics).await;
    }
    // A certificate may have expired in the meantime.
    snapshot.taken_at = now();
    Ok(Some(snapshot))
}

/// Opens a new connection to each broker that is not fenced, and requests its status.
async fn probe_brokers(admin: &Admin, snapshot: &mut ClusterSnapshot) {
    let up = snapshot.cluster.nodes.iter().filter(|node| !node.fenced).collect::<Vec<_>>();
    let (ids, deadline) = (up.iter().map(|node| node.id).collect::<Vec<_>>(), Instant::now() + response_timeout(admin));
    let requests = ids.into_iter().map(async |id| (id, until(deadline, admin.node_status(id, Sections::CHECKS)).await));
    let (reports, failed) =
        tokio::join!(join_all(requests), handshakes::failures(admin, up.clone(), response_timeout(admin)));
    let reports =
        reports.into_iter().filter_map(|(id, report)| keep(&mut snapshot.missing, Some(id), Fact::NodeStatus, report));
    snapshot.brokers.statuses = NodeStatuses::merge(reports.collect());
    // A broker that is cut off by a stalled disk still completes handshakes, but closes at a Metadata request.
    let silent = up.into_iter().filter(|node| snapshot.brokers.statuses.get(node.id).is_none());
    let stalled = handshakes::stalled(admin, silent.filter(|node| !failed.contains_key(&node.id)).collect()).await;
    snapshot.brokers.statuses.0.extend(stalled.into_iter().map(|status| (status.node_id, status)));
    snapshot.failed_handshakes = failed;
}
