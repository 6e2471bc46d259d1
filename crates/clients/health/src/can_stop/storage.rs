//! What the directory and log checks of the nodes mean for a stop.

use client::cluster::Partition;
use protocol::{
    sorted::SortedSet,
    status::{DirectoryFault, LogFault, LogFaultKind, RepairState},
    types::{BrokerId, TopicPartition},
};

use super::{Blocker, FileFault, StopCheck, StopWarning};
use crate::{holes, log_faults::partition_of};

impl StopCheck<'_> {
    /// Why a node has lost a directory, or will as soon as it opens a file.
    pub(super) fn file_fault(&self, id: BrokerId) -> Option<FileFault> {
        let lost = self.snapshot.statuses().lost_dirs(id).next();
        lost.cloned().map(FileFault::LostDir).or_else(|| self.inaccessible_files(id))
    }

    pub(super) fn inaccessible_files(&self, id: BrokerId) -> Option<FileFault> {
        let statuses = self.snapshot.statuses();
        let file = statuses.inaccessible_file(id).map(|(path, error)| FileFault::Inaccessible { path, error });
        let log = statuses.log_faults(id).iter().find_map(|fault| match fault.kind {
            LogFaultKind::Inaccessible => Some(FileFault::InaccessibleLog(partition_of(fault))),
            LogFaultKind::Unknown => Some(FileFault::Unknown),
            _ => None,
        });
        file.or(log).or(statuses.directory_faults(id).contains(&DirectoryFault::Unknown).then_some(FileFault::Unknown))
    }

    pub(super) fn peer_files(&self) -> Option<Blocker> {
        self.needed.iter().find_map(|&node| Some(Blocker::PeerFiles { node, fault: self.file_fault(node)? }))
    }

    /// The faults of other replicas for which the node may be the only source. A replica that cannot acknowledge
    /// writes still has its records, so this uses the whole ISR.
    fn dependent_faults(&self) -> Vec<(&LogFault, &Partition)> {
        let statuses = self.snapshot.statuses();
        let others = statuses.all_log_faults().filter(|(id, fault)| *id != self.node && !holes::is_lost(fault));
        let dependent = others.filter_map(|(id, fault)| {
            let (_, partition) = self.snapshot.find_partition(&fault.topic, fault.partition)?;
            let fault_of = |id: BrokerId| statuses.log_fault(id, &fault.topic, fault.partition);
            let is_source = |other: &BrokerId| {
                ![id, self.node].contains(other)
                    && statuses.lists_all_log_faults(*other)
                    && fault_of(*other).is_none_or(|its| holes::are_disjoint(its, fault))
            };
            let is_needed = [id, self.node].iter().all(|id| partition.replicas.contains(id))
                && fault_of(self.node).is_none_or(|own| !holes::covers(own, fault))
                && !partition.isr.iter().any(is_source);
            is_needed.then_some((fault, partition))
        });
        dependent.collect()
    }

    /// A repair in progress ends by itself, so it is worth waiting for.
    pub(super) fn repairs_in_progress(&self) -> Option<Blocker> {
        let faults = self.dependent_faults().into_iter().map(|(fault, _)| fault);
        let partitions = names(faults.filter(|fault| holes::repair_state(fault) == Some(&RepairState::Repairing)));
        (!partitions.is_empty()).then_some(Blocker::RepairsInProgress(partitions))
    }

    /// A stuck repair is only a warning, because this restart may be what it needs.
    pub(super) fn last_intact_replica(&self) -> Option<StopWarning> {
        let (statuses, faults) = (self.snapshot.statuses(), self.dependent_faults());
        let is_certain = statuses.lists_all_log_faults(self.node)
            && faults.iter().all(|(fault, partition)| {
                let is_faulty = |id: BrokerId| statuses.has_log_fault(id, &fault.topic, fault.partition);
                partition.isr.contains(&self.node)
                    && partition.isr.iter().all(|id| is_faulty(*id) != (*id == self.node))
            });
        let partitions = names(faults.into_iter().map(|(fault, _)| fault));
        (!partitions.is_empty()).then_some(StopWarning::LastIntactReplica { partitions, is_certain })
    }

    /// Warns if an older release serves logs from deleted files. The warning about a lost directory covers these.
    pub(super) fn deleted_logs(&self) -> Option<StopWarning> {
        let statuses = self.snapshot.statuses();
        let faults = &statuses.logs(self.node).filter(|_| !statuses.has_lost_dir(self.node))?.faults;
        let partitions = faults.items.iter().filter(|fault| fault.is_deleted()).map(partition_of).collect::<Vec<_>>();
        (!partitions.is_empty()).then_some(StopWarning::DeletedLogs { partitions, has_more: faults.omitted > 0 })
    }
}

fn names<'a>(faults: impl Iterator<Item = &'a LogFault>) -> Vec<TopicPartition> {
    faults.map(partition_of).collect::<SortedSet<_>>().into_iter().collect()
}
