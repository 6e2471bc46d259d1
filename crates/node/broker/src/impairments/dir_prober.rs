//! The worker that probes one log directory, so that only its own thread hangs with the disk.

use std::sync::atomic::Ordering;

use protocol::types::Now;
use storage::log_dir::Probe;

use crate::{
    node::Node,
    work::{Step, ThrottleFn, Worker},
};

#[derive(Debug)]
pub(crate) struct DirProber {
    index: usize,
    running: Option<Probe>,
}

impl DirProber {
    pub(crate) fn new(index: usize) -> Self {
        Self { index, running: None }
    }
}

impl Worker for DirProber {
    fn step(&mut self, node: &Node, _: Now, _: ThrottleFn<'_>) -> Step {
        let log_dir = &node.replicas.dir_work[self.index].dir.log_dir;
        let is_requested = node.impairments.probes[self.index].is_pending.swap(false, Ordering::AcqRel);
        if let Some(probe) = self.running.take() {
            log_dir.end_probe(probe);
        } else if is_requested {
            self.running = Some(log_dir.probe());
            return Step::Again;
        }
        Step::Idle
    }

    fn leave(&mut self, node: &Node, _: Now) {
        if let Some(probe) = self.running.take() {
            node.replicas.dir_work[self.index].dir.log_dir.end_probe(probe);
        }
    }
}
