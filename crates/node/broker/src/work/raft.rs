//! The worker `raft` keeps this node in the cluster: it runs Raft, syncs the metadata log, and sends broker heartbeats.
//!
//! It waits only for the disk of the metadata log. It must never take the lock of the controller, a partition or a
//! coordinator: all such work belongs to the worker [`metadata`](super::metadata).
//!
//! Source: Kafka `KafkaRaftClientDriver`, `BrokerLifecycleManager`.

use protocol::{
    bugs,
    types::{Monotonic, Now},
};
use server_common::Destination;

use super::{Step, ThrottleFn, Worker, flush::Stage};
use crate::node::Node;

const LOG_TARGET: &str = "milena_broker::work::consensus";

impl Node {
    /// Runs Raft's timers, handles responses of other replicas, and sends heartbeats.
    ///
    /// # Returns
    /// When to call it again if nothing else happens first.
    pub(super) fn keep_in_touch(&self, now: Now) -> Option<Monotonic> {
        let is_active = self.quorum.status().is_active && !self.quorum.is_alone();
        let is_cut_off = self.impairments.is_cut_off(false) && !bugs::on("stalled-controller-stays-active");
        if self.publisher.blocks_controller(is_active, is_cut_off, now.mono) {
            tracing::warn!(
                target: LOG_TARGET,
                "resigning as the active controller: this node's broker is stuck applying a metadata change"
            );
            self.quorum.resign(now);
        }
        self.quorum.tick(now);
        let heartbeat_at = if self.talks() { self.send_heartbeat(now) } else { None };
        // Whatever woke this worker may also concern the other one: a commit, a new leader, or a queued request.
        self.publisher.notify.notify_one();
        self.quorum.poll_timeout().into_iter().chain(heartbeat_at).min()
    }

    fn send_heartbeat(&self, now: Now) -> Option<Monotonic> {
        let lifecycle = &self.controller_clients.lifecycle;
        let (mut own, waker) = (self.controller_clients.loopback_heartbeats.lock(), self.quorum.waker());
        let stalled_since = self.publisher.stalled_since(self.quorum.status().high_watermark, now.mono);
        loop {
            let has_response = lifecycle.step(self.controller_channel(&waker, now), &self.image(), stalled_since);
            if !self.serve_own(Destination::Heartbeat(self.broker_id), &mut own, &waker, now) && !has_response {
                return own.iter().filter_map(|request| request.delayed.deadline()).chain(lifecycle.due()).min();
            }
        }
    }
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct RaftDriver(Stage);

impl Worker for RaftDriver {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        match std::mem::take(&mut self.0) {
            Stage::Nothing => {
                let due = node.keep_in_touch(now);
                match node.quorum.begin_commit() {
                    Some(job) => self.0 = Stage::Begun(job),
                    None => return due.map_or(Step::Idle, Step::SleepUntil),
                }
            }
            Stage::Begun(job) => {
                let result = job.run();
                self.0 = Stage::Run(job, result);
            }
            Stage::Run(job, result) => {
                tracing::debug!(
                    target: LOG_TARGET, end = %job.end(), ok = result.is_ok(),
                    "the metadata log was synced"
                );
                if !node.quorum.end_commit(&job, result, now) {
                    // The records themselves may have been committed.
                    node.publisher.notify.notify_one();
                    // There may have been no space for the files next to the log. Raft timers keep running.
                    let (soonest, latest) = (now.mono.plus_ms(100), now.mono.plus_ms(1000));
                    return Step::SleepUntil(
                        node.quorum.poll_timeout().map_or(latest, |due| due.clamp(soonest, latest)),
                    );
                }
            }
        }
        Step::Again
    }

    fn leave(&mut self, node: &Node, now: Now) {
        while !matches!(self.0, Stage::Nothing) {
            self.step(node, now, &mut |_, _, _| true);
        }
    }
}
