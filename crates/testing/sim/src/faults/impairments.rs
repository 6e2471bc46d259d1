//! Faults that leave a node alive: stalled disks and blocked listeners.
//!
//! One thread cannot stop in the middle of a call. So a step that writes to a stalled directory takes effect, but its
//! worker or connection then does nothing until the stall ends, as if the call had not returned. The locks that it
//! would hold are not simulated: the server's tests cover those.

use std::path::PathBuf;

use crate::{
    host::Host,
    outcome::Violation,
    world::{Event, World},
};

#[derive(Debug)]
pub(crate) struct Stall {
    /// The root, if all directories hang.
    pub(crate) dir: PathBuf,
    until_ns: u64,
}

impl Host {
    /// Runs a step of its node. Also returns whether the step would have hung.
    pub(crate) fn may_hang<T>(&mut self, step: impl FnOnce(&mut Self) -> T) -> (T, bool) {
        let Some(stall) = &self.stall else { return (step(self), false) };
        self.disk.watch(Some(&stall.dir));
        let result = step(self);
        (result, self.disk.watch(None))
    }
}

impl World {
    pub(super) fn stall_disk(&mut self, host: usize, dir: Option<usize>, for_ns: u64) {
        let one = &mut self.hosts[host];
        if one.node.is_none() || one.stall.is_some() {
            return;
        }
        let dirs = &one.config.log_dirs;
        let dir = dir.and_then(|dir| dirs.get(dir)).filter(|_| dirs.len() > 1).map_or("/", String::as_str).into();
        (one.stall, one.has_stalled) = (Some(Stall { dir, until_ns: self.time_ns + for_ns }), true);
        self.history.a_node_was_paused = true;
        self.count("stalled disks");
        self.after(for_ns, Event::Unstall { host });
    }

    /// Ends a stall that is due. The event may be that of an earlier process's stall.
    pub(crate) fn end_due_stall(&mut self, host: usize) {
        if self.hosts[host].stall.as_ref().is_some_and(|stall| stall.until_ns <= self.time_ns) {
            self.end_stall(host);
        }
    }

    pub(crate) fn end_stall(&mut self, host: usize) {
        if self.hosts[host].stall.take().is_some() {
            self.note(format_args!("host {host}: the disk responds again"));
            self.hosts[host].resumed_ns = self.time_ns;
            self.hosts[host].release_workers();
            // Connections continue with the next event.
            self.after(0, Event::Look { connection: 0 });
        }
    }

    pub(super) fn block_listener(&mut self, host: usize, for_ns: u64) {
        if self.blocked_listeners.insert(host) {
            self.count("blocked listeners");
            self.after(for_ns, Event::Unblock { host });
        }
    }

    pub(crate) fn unblock_listener(&mut self, host: usize) -> Result<(), Violation> {
        if self.blocked_listeners.remove(&host) {
            self.note(format_args!("host {host}: the inter-broker listener responds again"));
            self.release_held()?;
        }
        Ok(())
    }

    /// Whether a disk is stalled, or nodes cannot reach each other.
    pub(crate) fn has_stall_or_cut(&self) -> bool {
        !self.cuts.is_empty() || !self.blocked_listeners.is_empty() || self.hosts.iter().any(|one| one.stall.is_some())
    }

    /// Whether a node still distrusts a disk or a peer whose fault has ended.
    pub(crate) fn is_any_recovering(&self) -> bool {
        let mut found = self.hosts.iter().filter_map(|host| host.node.as_ref()?.impairments.found());
        found.any(|found| {
            found.stalled_dirs.iter().any(|dir| dir.is_recovering)
                || found.unreachable_brokers.iter().any(|broker| broker.is_recovering)
        })
    }
}
