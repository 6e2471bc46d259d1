//! Corrupts the synced metadata log of a node that is about to start, with [`Options::lost_disks`]. Any number of
//! nodes may be corrupt at once, as long as an intact voter has everything that they had.
//!
//! [`Options::lost_disks`]: crate::Options::lost_disks

use std::path::Path;

use storage::disk::{Disk, Open};

use super::World;

impl World {
    /// Whether a metadata log is corrupt, so that its length says nothing about what is committed.
    pub(super) fn is_metadata_corrupt(&mut self) -> bool {
        for host in &mut self.hosts {
            host.has_corrupt_metadata &= host.node.as_ref().is_none_or(|node| node.quorum.lost_offsets().is_some());
        }
        self.hosts.iter().any(|host| host.has_corrupt_metadata)
    }

    pub(super) fn may_corrupt_metadata(&mut self, host: usize) {
        // A voter's log matters most while the others have no majority.
        let are_others_down = self.hosts.iter().filter(|host| host.node.is_none()).count() > 1;
        let is_chosen = self.hosts.len() > 2 && self.faults.u8(..4) < if are_others_down { 3 } else { 1 };
        if !is_chosen || !self.has_intact_copy(host) {
            return;
        }
        let disk = self.hosts[host].disk.clone();
        let dir = Path::new(&self.hosts[host].config.metadata_log_dir).join("__cluster_metadata-0");
        let names = disk.list(&dir).unwrap_or_default().into_iter().map(|entry| entry.name);
        let formatted = raft::SnapshotId::BOOTSTRAP.file_name();
        let names = names.filter(|name| name.ends_with(".log") || name.ends_with(".checkpoint") && *name != formatted);
        let Some(name) = self.faults.choice(names.collect::<Vec<_>>()) else { return };
        let path = dir.join(name);
        let Ok(size @ 1..) = disk.size(&path) else { return };
        // Near the end, corruption looks most like a torn write.
        let reach = if self.faults.bool() { size.min(300) } else { size };
        let position = size - 1 - self.faults.u64(..reach);
        let what = match self.faults.u8(..6) {
            0 => {
                let file = disk.open(&path, Open::Existing).expect("a file");
                file.truncate(position).and_then(|()| file.sync()).expect("a disk that runs");
                "metadata files truncated"
            }
            1 => {
                disk.unlink(&path).and_then(|()| disk.sync_dir(&dir)).expect("a disk that runs");
                "metadata files deleted"
            }
            _ => {
                // A low bit could make the one change that `raft::salvage` cannot detect.
                disk.flip_bit(&path, position as usize, 7);
                "metadata files with a flipped bit"
            }
        };
        self.count(what);
        self.note(format_args!("host {host}: {what}: {}, byte {position} of {size}", path.display()));
        self.hosts[host].has_corrupt_metadata = true;
    }

    fn has_intact_copy(&mut self, host: usize) -> bool {
        if self.joins {
            // Not every host is a voter then.
            return !self.is_metadata_corrupt() && self.replacement(host).is_some();
        }
        let Some(image) = self.checks.newest_image() else { return false };
        let own = self.hosts[host].logs(image).metadata_reach();
        let mut intact = self.hosts.iter().enumerate().filter(|(at, other)| *at != host && !other.has_corrupt_metadata);
        intact.any(|(_, other)| other.synced_logs(image).metadata_reach() >= own)
    }
}
