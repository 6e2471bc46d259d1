//! Rejects a plan up front if the controller would reject its reassignments because of `milena.min.insync.racks`.

use client::Admin;
use metadata::{
    balance::{Cluster, Plan as Moves},
    racks::{MIN_INSYNC_RACKS, ReplicaRacks},
};
use protocol::types::BrokerId;
use tools_common::Error;

use super::ReassignmentGuard;

pub(super) async fn check(admin: &Admin, cluster: &Cluster, moves: &Moves) -> Result<(), Error> {
    let racks =
        |replicas: &[BrokerId]| ReplicaRacks::new(replicas, &[], |id| cluster.brokers.get(&id)?.rack.as_deref());
    let changes = moves.changes.iter().map(|(name, change)| (name, racks(&change.from), racks(&change.to)));
    let narrowed = changes.filter(|(_, from, to)| from.is_weakened_by(to, usize::MAX)).collect::<Vec<_>>();
    let mut topics = narrowed.iter().map(|(name, ..)| name.topic.as_str()).collect::<Vec<_>>();
    topics.dedup();
    let configs = admin.repeating(async || admin.describe_topic_configs(&topics, [MIN_INSYNC_RACKS]).await).await?;
    for (name, from, to) in &narrowed {
        let min_racks = configs.get(&name.topic).and_then(|[value]| value.trim().parse().ok()).unwrap_or(1);
        if from.is_weakened_by(to, min_racks) {
            return Err(ReassignmentGuard::BelowMinRacks { partition: (*name).clone(), min_racks }.into());
        }
    }
    Ok(())
}
