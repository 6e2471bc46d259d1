//! Too few open files: a low limit for each process, and times in which it can open hardly any, or none.
//!
//! Requests may fail meanwhile. But no disk has failed, so no directory or log goes offline, and no node stops.

use broker::node::Node;
use protocol::types::Uuid;

use crate::world::{Event, World};

/// How the system words it, for the process and for the machine.
const REASON: &str = "Too many open files";

impl World {
    /// Other programs take most descriptors of a host for a while.
    pub(super) fn exhaust_files(&mut self, host: usize, left: usize, for_ns: u64) {
        if self.hosts[host].node.is_none() {
            return;
        }
        // With `after`, the shortage begins in the middle of an operation.
        let after = self.faults.u64(..20);
        self.note(format_args!("host {host}: after {after} more files, only {left} can be open"));
        self.count(if left == 0 { "times that no file can be opened" } else { "times that few files can be open" });
        self.hosts[host].disk.run_short(after, left);
        self.after(for_ns, Event::Descriptors { host });
    }

    /// A host can open files again.
    pub(crate) fn end_shortage(&mut self, host: usize) {
        if self.history.files_are_scarce {
            self.note(format_args!("host {host}: files can be opened"));
            self.hosts[host].disk.end_shortage();
        }
    }

    /// Checks that no node has taken a shortage for a failure, whatever else is wrong with its disks.
    pub(crate) fn check_open_files(&self) -> Result<(), String> {
        for (at, host) in self.hosts.iter().enumerate().filter(|_| self.history.files_are_scarce) {
            let Some(node) = &host.node else { continue };
            let offline = node.replicas.dirs.all().filter_map(|dir| Some(dir.log_dir.offline()?.to_string()));
            if let Some(reason) = offline.chain(node.trouble()).find(|reason| reason.contains(REASON)) {
                return Err(format!("host {at} takes a shortage for a failure: {reason}"));
            }
            if let Some(log) = failed_log(node).filter(|_| !host.may_be_cut_short()) {
                return Err(format!("host {at}: the log {log:?} is offline, although its disk works"));
            }
        }
        Ok(())
    }
}

/// A log that was open, and is offline now.
fn failed_log(node: &Node) -> Option<(Uuid, i32)> {
    let open = node.replicas.topics.partitions();
    open.iter()
        .find(|partition| partition.is_offline() && !partition.has_lost_end())
        .map(|partition| (partition.topic_id(), partition.index()))
}
