//! Replicas that lose the end of their logs while their node is down: the partition's directory is restored from a
//! backup or deleted, or its last segment is truncated.
//!
//! The rest of the disk stays, so the node may still look cleanly stopped. Whatever another replica had in sync must
//! survive.

use std::path::{Path, PathBuf};

use storage::{
    PARTITION_METADATA,
    disk::{Disk, FaultDisk, Open, Result, read_file, write_file},
    partition_metadata,
};

use crate::{host::Host, plan::Topic, world::World};

impl World {
    pub(super) fn lose_log_ends(&mut self, host: usize) {
        if !self.hosts[host].is_starting || self.hosts[host].may_be_cut_short() {
            return;
        }
        for i in 0..self.history.topics.len() {
            for p in 0..self.history.topics[i].partitions.len() {
                let Some(dir) = self.replica_dir(&self.hosts[host].disk, host, (i, p)) else { continue };
                if self.may_leave_hole_without_copy(host, (i, p)) {
                    continue;
                }
                let backup = self.hosts[host].backup.as_ref().map(|backup| backup.disk.clone());
                let backup = backup.filter(|backup| self.replica_dir(backup, host, (i, p)).as_ref() == Some(&dir));
                // Deleted keys and records that the partition has lost since become holes, whose repair only the ledger
                // can follow: see `Harm::RestoreBackup`.
                let topic = &self.history.topics[i];
                let is_compacted = self.plan.topic(&topic.name).is_some_and(Topic::is_compacted);
                let backup = backup.filter(|_| !is_compacted && topic.partitions[p].losses == 0);
                if let Some(what) = self.lose_end(host, &dir, backup).expect("the disk works") {
                    (self.history.a_log_lost_its_end, self.hosts[host].has_lost_an_end) = (true, true);
                    self.history.topics[i].survives_rack_loss = false;
                    self.count(what);
                    self.note(format_args!("host {host}, {}: {what}", dir.display()));
                    self.history.topics[i].partitions[p].set_held(host, None);
                }
            }
        }
    }

    /// On an old disk, a lost end [becomes a hole](Host::may_have_holes). Without another copy, that takes a discard,
    /// which only the ledger can follow.
    fn may_leave_hole_without_copy(&self, host: usize, (i, p): (usize, usize)) -> bool {
        let log = &self.history.topics[i].partitions[p];
        let is_last_copy = (0..self.hosts.len()).all(|other| other == host || log.held(other).is_none());
        is_last_copy && (self.hosts[host].has_other_disk || self.hosts.iter().any(Host::may_have_holes))
    }

    /// The directory of a replicated partition on a disk.
    fn replica_dir(&self, disk: &FaultDisk, host: usize, (i, p): (usize, usize)) -> Option<PathBuf> {
        let topic = Some(&self.history.topics[i]).filter(|topic| topic.is_replicated && !topic.skips_record_checks)?;
        let roots = self.hosts[host].config.log_dirs.iter();
        roots.map(|root| Path::new(root).join(format!("{}-{p}", topic.name))).find(|dir| {
            read_file(disk, &dir.join(PARTITION_METADATA), 1024).is_ok_and(|id| id == partition_metadata(topic.id))
        })
    }

    /// Returns what has happened, if anything.
    fn lose_end(&mut self, host: usize, dir: &Path, backup: Option<FaultDisk>) -> Result<Option<&'static str>> {
        let disk = self.hosts[host].disk.clone();
        let paths = files(&disk, dir)?;
        let Some(last) = paths.iter().rfind(|path| path.extension().is_some_and(|it| it == "log")) else {
            return Ok(None);
        };
        let size = disk.size(last)?;
        Ok(Some(match (self.faults.u8(..5), backup) {
            (0 | 1, Some(backup)) => {
                paths.iter().try_for_each(|path| disk.unlink(path))?;
                for path in files(&backup, dir)? {
                    write_file(&disk, &path, &read_file(&backup, &path, u64::MAX)?)?.sync()?;
                }
                disk.sync_dir(dir)?;
                "partition directories restored from a backup"
            }
            (2, _) => {
                paths.iter().try_for_each(|path| disk.unlink(path))?;
                disk.remove_dir(dir)?;
                disk.sync_dir(dir.parent().expect("a log directory"))?;
                "partition directories deleted"
            }
            (3, _) if size > 0 => {
                let file = disk.open(last, Open::Existing)?;
                file.truncate(self.faults.u64(..size))?;
                file.sync()?;
                "last segments truncated"
            }
            _ => return Ok(None),
        }))
    }
}

fn files(disk: &FaultDisk, dir: &Path) -> Result<Vec<PathBuf>> {
    Ok(disk.list(dir)?.into_iter().map(|entry| dir.join(entry.name)).collect())
}
