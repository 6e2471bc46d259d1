//! Full disks and failed log directories.

use std::path::Path;

use storage::{
    disk::{Disk, FaultRule},
    space::RESERVE_FILE,
};

use crate::{
    random::pick,
    world::{Event, World},
};

/// No batch that a coordinator writes for the simulator's clients is larger.
const COMMIT_BYTES_MAX: u64 = 1000;

impl World {
    /// Fails a log directory other than the first, until the node starts again. The first has the metadata log: without
    /// it the node exits and loses its unsynced writes, which a power cut already simulates.
    pub(super) fn fail_dir(&mut self, host: usize) {
        let one = &self.hosts[host];
        if one.a_disk_failed || one.node.is_none() && !one.is_starting {
            return;
        }
        let Some(dir) = self.faults.choice(&one.config.log_dirs[1..]).cloned() else { return };
        let operation = pick(&mut self.faults, &[None, Some("sync"), Some("write")]);
        let skip = self.faults.u64(..10);
        self.count("log directories that fail");
        self.note(format_args!("{dir} fails to {}, after {skip} times", operation.unwrap_or("do anything")));
        self.hosts[host].disk.fail(FaultRule { operation, path_contains: Some(dir), skip, times: u64::MAX });
        self.set_a_disk_failed(host, true);
    }

    pub(super) fn set_a_disk_failed(&mut self, host: usize, failed: bool) {
        self.hosts[host].a_disk_failed = failed;
        self.history.a_disk_failed = self.hosts.iter().any(|host| host.a_disk_failed);
    }

    /// Another program takes the free space of a disk for a while.
    pub(super) fn fill_disk(&mut self, host: usize, free_bytes: u64, for_ns: u64) {
        let one = &mut self.hosts[host];
        // The disk of a dying node may already have stopped.
        let Ok((free, total)) = one.disk.space(Path::new("/")) else { return };
        one.disk.set_capacity(total - free + free_bytes);
        self.note_full_disk(host, "full disks", for_ns);
    }

    pub(super) fn exceed_quota(&mut self, host: usize, after_writes: u64, for_ns: u64) {
        self.hosts[host].disk.fill_after(after_writes, u64::MAX);
        // A node that cannot even rename a file has no way to record what retention deletes. After a crash, it has to
        // report those segments as missing.
        self.hosts[host].disk.spare_renames();
        // Deleting the reserve does not help.
        self.history.a_reserve_ran_out = true;
        self.note_full_disk(host, "exceeded disk quotas", for_ns);
    }

    fn note_full_disk(&mut self, host: usize, what: &'static str, for_ns: u64) {
        (self.hosts[host].is_full, self.history.a_disk_was_full) = (true, true);
        self.count(what);
        self.after(for_ns, Event::Room { host });
    }

    /// Notes when the only host has no byte left, and no reserve that it could give up.
    pub(crate) fn watch_reserves(&mut self) {
        let [host] = &self.hosts[..] else { return };
        let has_reserve = |dir: &String| host.disk.size(&Path::new(dir).join(RESERVE_FILE)).is_ok();
        self.history.a_reserve_ran_out |= host.is_full
            && host.disk.space(Path::new("/")).is_ok_and(|(free, _)| free < COMMIT_BYTES_MAX)
            && !host.config.log_dirs.iter().all(has_reserve);
    }

    pub(crate) fn make_room(&mut self, host: usize) {
        if std::mem::take(&mut self.hosts[host].is_full) {
            self.note(format_args!("host {host}: the disk has free space again"));
            self.hosts[host].disk.set_capacity(u64::MAX);
            self.hosts[host].disk.fill_after(0, 0);
        }
    }
}
