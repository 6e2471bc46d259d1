//! The total lag of every group, without the rest of a cluster snapshot.

use client::{Admin, admin::AdminError, cluster::Node, instant::now};
use protocol::{sorted::SortedMap, types::BrokerId};
use tokio::time::{Instant, timeout_at};

use super::{Offsets, by_leader, coordinated, ends, measure};
use crate::{OVERDUE, Total, join_all, response_timeout, timeouts};

/// The lag by group ID, or `None` for a group that consumes nothing. Groups whose coordinator does not respond are
/// omitted. No requests go to the brokers in `silent`.
pub async fn total_lags(admin: &Admin, silent: &[BrokerId]) -> Result<SortedMap<String, Option<Total>>, AdminError> {
    let (cluster, topics) = tokio::join!(admin.describe_cluster(), admin.topics(None));
    let (nodes, topics) = (cluster?.nodes, topics?);
    let (led, timeout) = (by_leader(&topics), response_timeout(admin) + timeouts::for_replicas(&topics));
    let by = Instant::now() + timeout;
    let queries = nodes.iter().filter(|node| !node.fenced && !silent.contains(&node.id)).map(async |node| {
        let connection = timeout_at(by, admin.cluster().connection(Node::Broker(node.id))).await.ok()?.ok()?;
        let led = led.get(&node.id).map_or(&[][..], Vec::as_slice);
        Some(tokio::join!(coordinated(&connection, &topics, by), ends(&connection, led, &topics, by)))
    });
    let (mut groups, mut all_ends) = (Vec::new(), Offsets::none(&topics));
    for (coordinated, ends) in join_all(queries).await.into_iter().flatten() {
        groups.extend(coordinated.unwrap_or_default());
        all_ends.extend(ends.unwrap_or_default());
    }
    let by = Instant::now() + timeout;
    let groups = measure(admin, groups, &all_ends, &topics, now(), OVERDUE.as_millis() as i64, by).await;
    let known = groups.all.iter().map(|group| (group, groups.logs.lag(group, &all_ends, |_| true)));
    let known = known.filter(|(group, lag)| group.is_known() || lag.is_some());
    Ok(known.map(|(group, lag)| (group.id.clone(), lag)).collect())
}
