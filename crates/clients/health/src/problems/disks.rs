//! Log directories that are offline, missing or inaccessible.

use client::admin::LogDir;
use protocol::{ErrorCode, sorted::SortedSet, status::DirectoryFault, types::BrokerId};

use super::{Detail, Nodes, Problem, Remedy, Severity};
use crate::{
    ClusterSnapshot,
    partitions::{State, Why},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskProblem {
    Offline {
        broker: BrokerId,
        dir: OfflineDir,
    },
    /// The directories were deleted or moved, and the node keeps running on its open files.
    Lost {
        node: Nodes,
        dirs: Vec<String>,
    },
    Inaccessible {
        node: Nodes,
        path: String,
        error: String,
    },
    /// Reported by a newer release.
    Unknown {
        node: Nodes,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskRemedy {
    /// The protocol has one error code for everything that takes a directory offline, including file permissions.
    RuleOutPermissions,
    Repair(Vec<BrokerId>),
    Replace(Vec<BrokerId>),
    RestoreDirectory {
        id: BrokerId,
        is_only_controller: bool,
    },
    FixFileAccess,
}

/// A log directory that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfflineDir {
    pub path: String,
    pub error: ErrorCode,
}

impl OfflineDir {
    pub(super) fn of(dir: &LogDir) -> Option<Self> {
        Some(Self { error: dir.error.as_ref()?.code, path: dir.path.clone() })
    }
}

/// The remedies for failed disks. Replacing one is safe only if other brokers have its records.
pub(super) fn recover(snapshot: &ClusterSnapshot, brokers: Vec<BrokerId>) -> Vec<Remedy> {
    // This covers all partitions, because one that also lacks a fenced broker belongs to that broker's outage.
    let offline = snapshot.unhealthy.iter().filter(|one| one.health.state == State::Offline);
    let mut missing = offline.flat_map(|one| &one.health.missing);
    let may_have_only_copy =
        missing.any(|(id, why)| *why == Why::DiskFailed && brokers.contains(id)) || snapshot.may_lack_topics();
    let remedy = if may_have_only_copy { DiskRemedy::Repair(brokers) } else { DiskRemedy::Replace(brokers) };
    vec![Remedy::Disk(DiskRemedy::RuleOutPermissions), Remedy::Disk(remedy)]
}

/// Offline directories, except on brokers already `reported` in an outage.
pub(super) fn offline_dirs(
    snapshot: &ClusterSnapshot,
    reported: &SortedSet<BrokerId>,
) -> impl Iterator<Item = Problem> {
    snapshot.brokers.all_dirs().filter(|(id, _)| !reported.contains(id)).filter_map(|(broker, dir)| {
        let detail = Detail::Disk(DiskProblem::Offline { broker, dir: OfflineDir::of(dir)? });
        Some(Problem::new(Severity::AtRisk, detail, recover(snapshot, vec![broker])))
    })
}

/// Faults that nodes have found in directories that are still online.
pub(super) fn directory_faults(snapshot: &ClusterSnapshot) -> Vec<Problem> {
    let (statuses, node) = (snapshot.statuses(), |id: BrokerId| Nodes::of(snapshot, [id]));
    let lost = statuses.ids().filter(|id| statuses.has_lost_dir(*id)).map(|id| {
        let is_only_controller = snapshot.voters().all(|voter| voter == id);
        let detail = DiskProblem::Lost { node: node(id), dirs: statuses.lost_dirs(id).cloned().collect() };
        (detail, Remedy::Disk(DiskRemedy::RestoreDirectory { id, is_only_controller }))
    });
    let inaccessible = statuses.ids().filter_map(|id| {
        let (path, error) = statuses.inaccessible_file(id)?;
        Some((DiskProblem::Inaccessible { node: node(id), path, error }, Remedy::Disk(DiskRemedy::FixFileAccess)))
    });
    let unknown = statuses.ids().filter(|id| statuses.directory_faults(*id).contains(&DirectoryFault::Unknown));
    let unknown = unknown.map(|id| (DiskProblem::Unknown { node: node(id) }, Remedy::UpgradeTools));
    let all = lost.chain(inaccessible).chain(unknown);
    all.map(|(detail, remedy)| Problem::new(Severity::AtRisk, Detail::Disk(detail), [remedy])).collect()
}
