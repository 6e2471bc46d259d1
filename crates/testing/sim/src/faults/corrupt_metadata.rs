//! Corrupts the synced metadata log. Any number of nodes may be corrupt at once, as long as an intact voter has
//! everything that they had.

use std::{path::Path, sync::Arc};

use storage::disk::{Disk, Open};

use crate::{host::collect_marks, plan::Death, world::World};

impl World {
    /// Whether a metadata log is corrupt, so that its length says nothing about what is committed.
    pub(super) fn is_metadata_corrupt(&mut self) -> bool {
        for host in &mut self.hosts {
            host.has_corrupt_metadata &=
                host.node.as_ref().is_none_or(|node| node.quorum.lost_offsets().is_some() || node.quorum.is_corrupt());
        }
        self.hosts.iter().any(|host| host.has_corrupt_metadata)
    }

    pub(super) fn corrupt_stopped_metadata(&mut self, host: usize) {
        // This also forgets the hosts that are repaired by now.
        self.is_metadata_corrupt();
        if self.hosts[host].is_starting && (0..self.hosts.len()).any(|source| self.can_repair(source, host)) {
            self.corrupt_metadata(host);
        }
    }

    /// Deletes a segment of a running node's metadata log. The node checks its files at once, because few nodes live
    /// until their periodic check. So the repair meets every state of the quorum.
    pub(super) fn delete_metadata_segment(&mut self, host: usize) {
        let is_idle = self.hosts[host].is_paused || self.hosts[host].dying.is_some();
        if is_idle || self.is_metadata_corrupt() || !(0..self.hosts.len()).any(|source| self.can_repair(source, host)) {
            return;
        }
        let target = &self.hosts[host];
        let Some(node) = &target.node else { return };
        let dir = Path::new(&target.config.metadata_log_dir).join("__cluster_metadata-0");
        let names = target.disk.list(&dir).unwrap_or_default().into_iter().map(|entry| entry.name);
        let Some(name) = self.faults.choice(names.filter(|name| name.ends_with(".log")).collect::<Vec<_>>()) else {
            return;
        };
        if target.disk.unlink(&dir.join(&name)).is_err() {
            return;
        }
        let (node, now, target) = (Arc::clone(node), target.now(self.time_ns), &mut self.hosts[host]);
        collect_marks(&mut target.marks, || node.quorum.repair(&node.metadata_cache, &node.replicas.failures, now));
        target.has_corrupt_metadata = true;
        target.acts();
        self.count("metadata segments deleted while the node runs");
        self.note(format_args!("host {host}: metadata segment {name} deleted"));
    }

    /// The worst case: all other voters are corrupt, and cannot reach the `intact` one.
    pub(super) fn corrupt_other_voters(&mut self, intact: usize, for_ns: u64) {
        let others = (0..self.hosts.len()).filter(|other| *other != intact).collect::<Vec<_>>();
        if self.is_metadata_corrupt() || !others.iter().all(|other| self.can_repair(intact, *other)) {
            return;
        }
        for other in others {
            if self.hosts[other].node.is_some() {
                self.die(other, Death::Kill);
            }
            self.corrupt_metadata(other);
            self.cut(intact, other, for_ns);
            self.cut(other, intact, for_ns);
        }
    }

    fn corrupt_metadata(&mut self, host: usize) {
        let disk = self.hosts[host].disk.clone();
        let dir = Path::new(&self.hosts[host].config.metadata_log_dir).join("__cluster_metadata-0");
        let names = disk.list(&dir).unwrap_or_default().into_iter().map(|entry| entry.name);
        let formatted = raft::SnapshotId::BOOTSTRAP.file_name();
        let (mut files, snapshots): (Vec<_>, Vec<_>) = names
            .filter(|name| name.ends_with(".log") || name.ends_with(".checkpoint") && *name != formatted)
            .partition(|name| name.ends_with(".log"));
        files.extend(snapshots.into_iter().max());
        let Some(name) = self.faults.choice(files) else { return };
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

    /// Whether `source` has synced everything that `host` has, and could be elected.
    fn can_repair(&self, source: usize, host: usize) -> bool {
        let is_possible =
            source != host && self.hosts.len() > 2 && !self.plan.nodes.iter().any(|node| node.broker_only);
        let Some(image) = self.checks.newest_image().filter(|_| is_possible) else { return false };
        let source = &self.hosts[source];
        // A node that falls back to voters who have all left cannot tell its own quorum from another one, and stops.
        let known: Vec<_> = self.hosts.iter().map(|host| host.known_voters()).collect();
        let is_voter = |key| known.iter().all(|voters| voters.contains(&key));
        let are_all_voters = || {
            self.hosts.iter().all(|host| {
                let logs = host.logs(image);
                !logs.is_recovering() && logs.directory().is_some_and(|id| is_voter((host.id(), id)))
            })
        };
        !source.has_corrupt_metadata
            && source.synced_logs(image).metadata_reach() >= self.hosts[host].logs(image).metadata_reach()
            && (!self.joins || are_all_voters())
    }
}
