//! Checks that the paths of the log directories still work. Open files hide a deleted or inaccessible directory.

use std::path::Path;

use protocol::{
    sorted::SortedMap,
    status::DirectoryFault,
    types::{Monotonic, Uuid},
};

use super::{meta_properties::MetaState, permissions};
use crate::ReplicaManager;

const LOG_TARGET: &str = "milena_broker::replicas::checks::directories";

#[derive(Debug, Default)]
pub struct DirectoryChecker {
    /// By directory id.
    meta: SortedMap<Uuid, MetaState>,
}

impl DirectoryChecker {
    /// Checks the directories that are online; the controller already knows about the others. Blocks on the disk.
    pub fn check(&mut self, replicas: &ReplicaManager, now: Monotonic) {
        let (previous, mut faults) = (replicas.checks.directories(now).faults, Vec::new());
        for dir in replicas.dirs.all().filter(|dir| !dir.is_offline()) {
            let Some(disk) = dir.log_dir.disk().inspector() else { return };
            let (path, meta) = (Path::new(&dir.name), self.meta.entry(dir.id).or_default());
            *meta = meta.check(disk, dir);
            if meta.is_fault() {
                faults.push(DirectoryFault::MetaPropertiesMissing { dir: dir.name.clone() });
            }
            if let Some(error) = permissions::check_log_dir(disk, path) {
                let (path, error) = (error.path.display().to_string(), error.source.to_string());
                let obstacle = format!("{path}: {error}");
                let fault = DirectoryFault::Inaccessible { path, error };
                if !previous.contains(&fault) {
                    tracing::error!(target: LOG_TARGET, obstacle, "cannot access a file in a log directory");
                }
                faults.push(fault);
            }
            faults.extend(disk.low_inodes(path).map(|free| DirectoryFault::LowInodes { dir: dir.name.clone(), free }));
        }
        *replicas.checks.directories.lock() = (Some(now), faults);
    }
}
