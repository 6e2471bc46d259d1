//! `/health`: whether the node works, and whether a rolling restart may go on to the next one.

use broker::{
    node::Node,
    replicas::remote::forecast::{Failure, forecast},
};
use http::{Request, Response, Status};
use metadata::{Image, image::PartitionImage};
use protocol::types::{BrokerId, Monotonic};

use crate::net::{Shared, expiry};

pub(super) fn answer(request: &Request, shared: &Shared) -> Response {
    let node = &shared.node;
    let more = || node.why_not_counted().map_or_else(String::new, |why| format!(": {why}"));
    let joining = || (!node.is_up()).then(|| format!("this node is joining the cluster{}", more()));
    let behind = || {
        let known = node.why_not_counted().or_else(|| out_of_sync(&node.image(), node.broker_id));
        known.or_else(|| node.why_out_of_touch(shared.clock.now().mono))
    };
    let out_of_sync = || request.has("in-sync").then(behind).flatten();
    let now = shared.clock.now();
    let certificates = expiry::warnings(&shared.certificates.reports(), now.wall);
    match node.trouble().or_else(|| shared.certificates.closed_listeners()).or_else(joining).or_else(out_of_sync) {
        Some(reason) => Response::text(Status::ServiceUnavailable, format!("{reason}\n{certificates}")),
        // A restart would not bring the store back. With an expired certificate, it would end the connections that
        // still work, and the node might not start again. So the node counts as well.
        None => Response::text(Status::Ok, format!("ok\n{}{certificates}", warning(node, now.mono))),
    }
}

/// A line about what is wrong with the remote store; empty if nothing is.
fn warning(node: &Node, now: Monotonic) -> String {
    let Some(Failure { reason, left, .. }) = node.replicas.remote.failure(now) else { return String::new() };
    let left = left.map(|left| format!(" ({})", forecast(left))).unwrap_or_default();
    format!("warning: the remote store fails: {reason}{left}\n")
}

/// Why a rolling restart has to wait for this broker: some of its replicas are not in sync.
///
/// Only replicas that can copy from a leader count. After a power cut, all nodes would otherwise wait for each other,
/// and Kubernetes starts the next one only when this one is ready. Replicas that a reassignment adds do not count
/// either: they may take hours.
fn out_of_sync(image: &Image, broker: BrokerId) -> Option<String> {
    let topics = image.topics.iter();
    let mut behind = topics.flat_map(|topic| {
        let partitions = topic.partitions.iter().filter(|(_, partition)| catches_up(partition, broker));
        partitions.map(|(index, _)| format!("{}-{index}", topic.name))
    });
    let first = behind.next()?;
    Some(match behind.count() {
        0 => format!("the replica of {first} is not in sync yet"),
        more => format!("the replicas of {first} and {more} more partitions are not in sync yet"),
    })
}

fn catches_up(partition: &PartitionImage, broker: BrokerId) -> bool {
    let is_in = |ids: &[BrokerId]| ids.contains(&broker);
    let is_complete = is_in(&partition.isr) || is_in(&partition.adding_replicas);
    is_in(&partition.replicas) && !is_complete && partition.leader.is_some()
}

#[cfg(test)]
mod tests {
    use super::{super::partitions::tests::partition, *};

    #[test]
    fn only_a_replica_that_can_copy_from_a_leader_keeps_a_broker_from_being_ready() {
        let catches_up = |partition: &PartitionImage| catches_up(partition, BrokerId(3));
        let behind = partition(Some(1), &[1, 2]);
        assert!(catches_up(&behind));
        assert!(!catches_up(&partition(Some(1), &[1, 2, 3])));
        assert!(!catches_up(&partition(None, &[1])), "it waits for another node to start");
        assert!(!catches_up(&PartitionImage { adding_replicas: vec![BrokerId(3)], ..behind }), "a move takes hours");
    }
}
