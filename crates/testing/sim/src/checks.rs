//! What must be true of the nodes: [after each event](partitions), and [once one has started](restarted) on what a
//! death has left. What the clients know is in [`History`](crate::history::History).

use std::sync::Arc;

use metadata::Image;
use protocol::types::Uuid;

use crate::{
    host::Look,
    outcome::{Check, Checked, Violation},
    world::World,
};

mod agreement;
pub(crate) mod backlog;
mod commits;
mod coordinators;
pub(crate) mod failover;
mod health;
mod intact;
mod partitions;
mod quorum;
mod repaired;
mod replicas;
mod restarted;
mod tiers;

pub(crate) use health::HealthChecks;
pub(crate) use restarted::look;

/// What the checks remember from one event to the next.
#[derive(Debug, Default)]
pub(crate) struct Checks {
    partitions: partitions::Partitions,
    quorum: quorum::Quorum,
    leaders: replicas::Leaders,
    coordinators: coordinators::Coordinators,
    tiers: tiers::Tiers,
    pub(crate) failover: failover::Failover,
}

impl World {
    /// The checks that follow every event.
    pub(crate) fn check_nodes(&mut self) -> Result<(), Violation> {
        let (is_cluster, corrupted) = (self.is_cluster(), self.corrupted_topics());
        let mut has_broker_changed = false;
        for (i, host) in self.hosts.iter_mut().enumerate() {
            if !host.has_changed_since(Look::Quorum) {
                continue;
            }
            let is_broker_due = host.has_changed_since(Look::Broker);
            let Some(node) = host.node.as_ref().filter(|_| host.is_dead().is_none()) else { continue };
            if let Some(trouble) = node.trouble() {
                return Err(Check::Node.fails(format_args!("the node on host {i} cannot go on: {trouble}")));
            }
            if is_broker_due {
                has_broker_changed = true;
                self.checks.partitions.check(i, node, host.may_have_holes(), &corrupted).or_fail(Check::Partitions)?;
                self.checks.coordinators.check(i, node, host.a_disk_failed, &corrupted).or_fail(Check::Coordinators)?;
            }
            if is_cluster {
                self.checks.quorum.check(i, node, host.has_corrupt_metadata).or_fail(Check::Quorum)?;
            }
        }
        self.run_health_checks().or_fail(Check::Health)?;
        self.check_intact_copies().or_fail(Check::IntactCopies)?;
        if let Some(image) = self.checks.newest_image() {
            self.history.note_late_deletions(|name| image.topics.by_name(name).is_some());
        }
        self.check_copies(&corrupted).or_fail(Check::RemoteCopies)?;
        self.check_in_sync(has_broker_changed).or_fail(Check::Replication)
    }

    /// Only the ledger checks these topics. Reading them through a node would show it the corruption.
    fn corrupted_topics(&self) -> Vec<Uuid> {
        let logs = (0..self.replicas.len()).filter(|log| self.replicas[*log].was_corrupted());
        logs.map(|log| self.topic_of(log).id).collect()
    }
}

impl Checks {
    /// The newest metadata that any node has acted on.
    pub(crate) fn newest_image(&self) -> Option<&Arc<Image>> {
        self.quorum.newest()
    }

    /// The node of a host is gone.
    pub(crate) fn forget(&mut self, host: usize) {
        self.partitions.forget(host);
        self.quorum.forget(host);
        self.coordinators.forget(host);
    }
}
