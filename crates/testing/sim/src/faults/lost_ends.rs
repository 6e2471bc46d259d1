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

use super::World;
use crate::{
    host::{Death, Host},
    world::Event,
};

impl World {
    /// Some replicas of a node that is about to start may lose their ends.
    pub(super) fn may_lose_log_ends(&mut self, host: usize) {
        if self.hosts.len() >= 3 && !self.hosts[host].is_full && self.faults.u8(..3) == 0 {
            self.lose_log_ends(host);
        }
    }

    /// Sometimes stops a healthy cluster, takes the ends of some logs, and starts it again. Returns whether it did.
    ///
    /// The controller trusts only nodes that stopped cleanly, and other faults rarely leave a node in that state.
    pub(super) fn may_restore_during_downtime(&mut self) -> std::result::Result<bool, String> {
        let is_healthy = |host: &Host| {
            host.node.as_ref().is_some_and(|node| node.is_up())
                && !host.is_paused
                && !host.is_full
                && !host.may_be_cut_short()
        };
        let is_possible = self.options.lost_disks && self.hosts.len() >= 3 && self.hosts.iter().all(is_healthy);
        if !is_possible || self.stays_down() || self.faults.u8(..8) > 0 {
            return Ok(false);
        }
        self.count("clean restarts of all nodes with lost log ends");
        for host in 0..self.hosts.len() {
            self.hosts[host].stop(self.time_ns).map_err(|error| format!("a clean stop failed: {error}"))?;
            self.die(host, Death::Stop);
        }
        drop(self.take_events(|event| matches!(event, Event::Start { .. })));
        for host in 0..self.hosts.len() {
            self.lose_log_ends(host);
            self.hosts[host].start(self.time_ns)?;
            self.reset_links(host);
        }
        Ok(true)
    }

    fn lose_log_ends(&mut self, host: usize) {
        for i in 0..self.history.topics.len() {
            for p in 0..self.history.topics[i].partitions.len() {
                let Some(dir) = self.replica_dir(&self.hosts[host].disk, host, (i, p)) else { continue };
                let backup = self.hosts[host].backup.as_ref().map(|backup| backup.disk.clone());
                let backup = backup.filter(|backup| self.replica_dir(backup, host, (i, p)).as_ref() == Some(&dir));
                if let Some(what) = self.lose_end(host, &dir, backup).expect("the disk works") {
                    self.history.a_log_lost_its_end = true;
                    self.count(what);
                    self.note(format_args!("host {host}, {}: {what}", dir.display()));
                    self.history.topics[i].partitions[p].set_held(host, None);
                }
            }
        }
    }

    /// The directory of a replicated partition on a disk.
    fn replica_dir(&self, disk: &FaultDisk, host: usize, (i, p): (usize, usize)) -> Option<PathBuf> {
        let topic = Some(&self.history.topics[i]).filter(|topic| topic.min_isr.is_some() && !topic.is_going)?;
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
        Ok(Some(match (self.faults.u8(..6), backup) {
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
