//! Too few open files: a low limit for each process, and times in which it can open hardly any, or none.
//!
//! Requests may fail meanwhile. But no disk has failed, so no directory or log goes offline, and no node stops.

use broker::node::Node;
use fastrand::Rng;
use protocol::types::Uuid;

use super::{World, cluster::DURATIONS_NS, pick};
use crate::{host::Host, settings::Options, world::Event};

/// How the system words it, for the process and for the machine.
const REASON: &str = "Too many open files";

impl Host {
    /// How many files its process may have open.
    pub(crate) fn draw_open_files_max(options: &Options, rng: &mut Rng) -> usize {
        if options.open_files { pick(rng, &[64, 128, 1024]) } else { usize::MAX }
    }
}

impl World {
    /// Other programs take most descriptors of a host for a while. Returns whether that was chosen.
    pub(super) fn open_files_fault(&mut self, host: usize) -> bool {
        if !self.options.open_files || self.faults.u8(..3) > 0 {
            return false;
        }
        // With `after`, the shortage begins in the middle of an operation.
        let (after, left) = (self.faults.u64(..20), pick(&mut self.faults, &[0, 0, 6, 12]));
        self.note(format_args!("host {host}: after {after} more files, only {left} can be open"));
        self.count(if left == 0 { "times that no file can be opened" } else { "times that few files can be open" });
        self.hosts[host].disk.run_short(after, left);
        let limit = pick(&mut self.faults, &DURATIONS_NS);
        let duration = self.faults.u64(..limit);
        self.after(duration, Event::Descriptors { host });
        true
    }

    /// A host can open files again.
    pub(crate) fn end_shortage(&mut self, host: usize) {
        if self.options.open_files {
            self.note(format_args!("host {host}: files can be opened"));
            self.hosts[host].disk.end_shortage();
        }
    }

    /// Checks that no node has taken a shortage for a failure, whatever else is wrong with its disks.
    pub(crate) fn check_open_files(&self) -> Result<(), String> {
        for (at, host) in self.hosts.iter().enumerate().filter(|_| self.options.open_files) {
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
    open.iter().find(|partition| partition.is_offline()).map(|partition| (partition.topic_id(), partition.index()))
}
