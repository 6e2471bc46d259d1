//! What must be true of the nodes: [after each event](partitions), and [once one has started](restarted) on what a
//! death has left. What the clients know is in [`History`](crate::history::History).

use std::sync::Arc;

use metadata::Image;

use crate::{
    host::{Host, Look},
    settings::Options,
};

mod agreement;
mod backlog;
mod coordinators;
mod health;
mod intact;
mod partitions;
mod quorum;
mod repaired;
mod replicas;
mod restarted;
mod tiers;

pub(crate) use backlog::BACKLOG;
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
}

impl Checks {
    /// Looks at all nodes that run and may have changed.
    ///
    /// # Errors
    /// Something is true that must not be.
    pub(crate) fn after_event(&mut self, hosts: &mut [Host], options: &Options) -> Result<(), String> {
        // That check has to follow every event, which it does not with mirrors.
        let checks_quorum = hosts.len() > 1 && !options.mirrors;
        for (i, host) in hosts.iter_mut().enumerate() {
            if !host.has_changed_since(Look::Checks) {
                continue;
            }
            let Some(node) = host.node.as_ref().filter(|_| host.is_dead().is_none()) else { continue };
            if let Some(trouble) = node.trouble() {
                return Err(format!("the node on host {i} cannot go on: {trouble}"));
            }
            if options.corruption.is_some() {
                // The checks below read the logs through the node, which would show it the corruption.
                continue;
            }
            self.partitions.check(i, node, host.a_disk_failed)?;
            self.coordinators.check(i, node, host.a_disk_failed)?;
            if checks_quorum {
                self.quorum.check(i, node)?;
            }
        }
        Ok(())
    }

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
