//! The coordinators of groups, transactions and share groups.
//!
//! - Each has the state that its log has: beside each there is a *shadow*, which does nothing but replay the log. Now
//!   and then the shadow begins again, so that it also sees what compaction has left. A corrupted log is replayed only
//!   at the end of the run, after its repair.
//! - The node that coordinates a partition leads it.
//! - Consumer groups and classic ones keep [their rules](coordinator::group::GroupCoordinator::check), and no epoch
//!   goes back.

use std::{fmt::Debug, sync::Arc};

use broker::node::Node;
use coordinator::{group::GroupCoordinator, share_state::ShareCoordinator, transaction::TransactionCoordinator};
use coordinator_runtime::{CoordinatorKind, CoordinatorRuntime};
use protocol::{
    sorted::SortedMap,
    types::{LeaderEpoch, Offset, Uuid},
};

use crate::world::World;

/// After so many changes a shadow begins again.
const CHANGES: u64 = 50;

/// A coordinator that only replays, and how far it knows the log.
#[derive(Debug)]
struct Shadow<C> {
    core: C,
    end: Offset,
    changes: u64,
}

/// The shadows of one kind, by host and partition.
#[derive(Debug)]
struct Shadows<C>(SortedMap<(usize, i32), Shadow<C>>);

impl<C> Default for Shadows<C> {
    fn default() -> Self {
        Self(SortedMap::new())
    }
}

impl<C: CoordinatorKind + Debug> Shadows<C> {
    fn check(
        &mut self,
        host: usize,
        coordinators: &CoordinatorRuntime<C>,
        a_disk_failed: bool,
        corrupted: &[Uuid],
    ) -> Result<(), String> {
        let (mut problem, mut seen) = (None, Vec::new());
        coordinators.each(|partition, core, end| {
            // What has failed will be given up.
            if problem.is_some() || partition.is_offline() || partition.dir().is_some_and(|dir| dir.is_offline()) {
                return;
            }
            if partition.check_leader(LeaderEpoch::NONE).is_err() {
                problem = Some(format!("{partition:?} is coordinated, and led by another node"));
            }
            if problem.is_some() || corrupted.contains(&partition.topic_id()) {
                return;
            }
            let key = (host, partition.index());
            let known = self.0.remove(&key).filter(|known| known.end == partition.log_end() || !a_disk_failed);
            if known.is_none() && a_disk_failed {
                // Perhaps it cannot be read.
                return;
            }
            seen.push(key);
            problem = self.compare(key, known, coordinators, partition, core, end).err();
        });
        // Others will read their logs again.
        self.0.retain(|key, _| key.0 != host || seen.contains(key));
        problem.map_or(Ok(()), |problem| Err(format!("host {host}: {problem}")))
    }

    fn compare(
        &mut self,
        key: (usize, i32),
        known: Option<Shadow<C>>,
        coordinators: &CoordinatorRuntime<C>,
        partition: &replica_manager::Partition,
        core: &C,
        end: Offset,
    ) -> Result<(), String> {
        let shadow = match known {
            Some(known) if known.end == partition.log_end() => known,
            known => {
                let changes = known.as_ref().map_or(0, |known| known.changes + 1);
                let known = known.filter(|_| !changes.is_multiple_of(CHANGES)).map(|known| (known.core, known.end));
                let (core, end) = coordinators.shadow(partition, known).map_err(|error| error.to_string())?;
                Shadow { core, end, changes }
            }
        };
        if shadow.end != end {
            return Err(format!("{partition:?} ends at {}, and its coordinator knows it up to {end}", shadow.end));
        }
        if !core.has_state_of(&shadow.core) {
            return Err(format!("the log of {partition:?} says {:?}, and its coordinator {core:?}", shadow.core));
        }
        self.0.insert(key, shadow);
        Ok(())
    }
}

/// What is known of all coordinators.
#[derive(Debug, Default)]
pub(super) struct Coordinators {
    groups: Shadows<GroupCoordinator>,
    transactions: Shadows<TransactionCoordinator>,
    shares: Shadows<ShareCoordinator>,
    /// By host and partition: the epochs of groups.
    epochs: SortedMap<(usize, i32), SortedMap<Arc<str>, i32>>,
}

impl Coordinators {
    pub(super) fn check(
        &mut self,
        host: usize,
        node: &Node,
        a_disk_failed: bool,
        corrupted: &[Uuid],
    ) -> Result<(), String> {
        self.groups.check(host, &node.coordinators.groups.runtime, a_disk_failed, corrupted)?;
        self.transactions.check(host, &node.coordinators.transactions.runtime, a_disk_failed, corrupted)?;
        self.shares.check(host, &node.coordinators.share_state, a_disk_failed, corrupted)?;
        let (mut problem, mut epochs) = (None, SortedMap::new());
        node.coordinators.groups.runtime.each(|partition, core, _| {
            let key = (host, partition.index());
            let now = core.epochs().map(|(id, epoch)| (Arc::clone(id), epoch)).collect::<SortedMap<_, _>>();
            let before = self.epochs.get(&key);
            let fell = before.into_iter().flatten().find(|(id, epoch)| now.get(*id).is_some_and(|now| now < *epoch));
            let fell = fell.map_or(Ok(()), |(id, epoch)| Err(format!("group {id}: epoch {} after {epoch}", now[id])));
            problem = problem.take().or_else(|| core.check().and(fell).err());
            epochs.insert(key, now);
        });
        self.forget_epochs(host);
        self.epochs.append(&mut epochs);
        problem.map_or(Ok(()), |problem| Err(format!("host {host}: {problem}")))
    }

    fn forget_epochs(&mut self, host: usize) {
        self.epochs.retain(|(known, _), _| *known != host);
    }

    /// The node of a host is gone.
    pub(super) fn forget(&mut self, host: usize) {
        self.groups.0.retain(|(known, _), _| *known != host);
        self.transactions.0.retain(|(known, _), _| *known != host);
        self.shares.0.retain(|(known, _), _| *known != host);
        self.forget_epochs(host);
    }
}

fn are_readable<C: CoordinatorKind>(coordinators: &CoordinatorRuntime<C>) -> bool {
    let mut are_readable = true;
    coordinators.each(|partition, _, _| are_readable &= coordinators.shadow(partition, None).is_ok());
    are_readable
}

impl World {
    pub(crate) fn are_coordinator_logs_readable(&self) -> bool {
        let mut all = self.hosts.iter().filter_map(|host| Some(&host.node.as_ref()?.coordinators));
        !self.history.ledger.was_corrupted
            || all.all(|it| {
                are_readable(&it.groups.runtime)
                    && are_readable(&it.transactions.runtime)
                    && are_readable(&it.share_state)
            })
    }

    /// Includes the logs that were corrupted. Only a discard may remove records whose state a coordinator keeps.
    pub(crate) fn check_repaired_coordinators(&mut self) -> Result<(), String> {
        let topics = (0..self.replicas.len()).map(|log| self.topic_of(log));
        let lossy = topics.filter(|topic| self.history.ledger.has_lost_records(&topic.name));
        let lossy: Vec<_> = lossy.map(|topic| topic.id).collect();
        for (i, host) in self.hosts.iter().enumerate() {
            let Some(node) = &host.node else { continue };
            self.checks.coordinators.check(i, node, host.a_disk_failed, &lossy)?;
        }
        Ok(())
    }

    /// A consumer group whose members do not have yet what they are to have.
    pub(crate) fn unsettled(&self) -> Option<String> {
        let mut found = None;
        for node in self.hosts.iter().filter_map(|host| host.node.as_ref()) {
            node.coordinators.groups.runtime.each(|_, core, _| {
                if let Some(id) = core.unsettled() {
                    found = Some(format!("group {id} is not settled"));
                }
            });
        }
        found
    }
}
