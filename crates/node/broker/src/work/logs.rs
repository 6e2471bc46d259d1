//! Periodic work on logs. Each log directory has a worker for everything that waits for its disk: free space,
//! retention, syncs for `flush.ms`, and checkpoints. One more handles failed directories and offline replicas.
//!
//! Source: Kafka `LogManager.startup`.

use protocol::types::{Monotonic, Now, Uuid};
use replica_manager::LeaderLogStarts;

use super::{Step, ThrottleFn, Worker};
use crate::node::Node;

/// How often to check whether `flush.ms` calls for a sync, and whether offline replicas can return.
const CHECK_MS: u64 = 1000;

/// The worker for failed directories and offline replicas.
#[derive(Debug, Default)]
pub(super) struct Logs {
    check: Monotonic,
    leader_starts: LeaderLogStarts,
}

/// The worker of one log directory, with the times at which its jobs are due.
#[derive(Debug, Default)]
pub(super) struct LogDir {
    index: usize,
    retention: Monotonic,
    checkpoint: Monotonic,
    flush_check: Monotonic,
    /// When logs were last checked for syncs.
    checked: Monotonic,
}

/// Whether a job is due. If so, sets its next time.
fn is_due(at: &mut Monotonic, interval_ms: u64, now: Now) -> bool {
    let is_due = *at <= now.mono;
    if is_due {
        *at = now.mono.plus_ms(interval_ms.max(1));
    }
    is_due
}

/// Whether a log gets a checkpoint between two times. Each has its own moment in the interval: with thousands at once,
/// the disk would be busy for seconds, and clients would wait.
fn is_its_turn((topic, index): (Uuid, i32), since: Monotonic, now: Monotonic, interval_ms: u64) -> bool {
    let interval = interval_ms.max(1).saturating_mul(1_000_000);
    let Uuid([a, b, c, d, e, f, g, h, ..]) = topic;
    let mixed = (u64::from_le_bytes([a, b, c, d, e, f, g, h]) ^ index as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let turn = |time: Monotonic| time.0.saturating_add(mixed % interval) / interval;
    turn(since) != turn(now)
}

impl Worker for Logs {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        let replicas = &node.replicas;
        node.follow_failures(now);
        node.quorum.wake();
        replicas.report_corruption();
        replicas.update_withdrawals(now);
        if replicas.may_open_late(now) {
            node.coordinators.notifiers.loading.notify_one();
        }
        if is_due(&mut self.check, CHECK_MS, now) {
            self.leader_starts.step(replicas, &node.outbox, now);
            if replicas.resolve_lost_ends() {
                // A coordinator may be waiting for its log.
                node.coordinators.notifiers.loading.notify_one();
            }
        }
        Step::SleepUntil(self.check)
    }
}

impl LogDir {
    pub(super) fn new(index: usize) -> Self {
        Self { index, ..Self::default() }
    }
}

impl Worker for LogDir {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        let (replicas, logs) = (&node.replicas, &node.config.logs);
        let work = &replicas.dir_work[self.index];
        if node.quorum.is_alone() {
            // No other node can change the metadata.
            replicas.advance_grace_clock(Monotonic(u64::MAX));
        } else if node.controller_clients.lifecycle.is_in_touch(now.mono) {
            replicas.advance_grace_clock(now.mono);
        }
        // This can block, so it follows the grace clock, which all directories share.
        replicas.check_disk_space(work, now);
        let retention = is_due(&mut self.retention, logs.retention_check_interval_ms.max(0) as u64, now);
        let interval_ms = logs.flush_offset_checkpoint_interval_ms.max(0) as u64;
        let checkpoint = is_due(&mut self.checkpoint, interval_ms, now);
        let flush_check = is_due(&mut self.flush_check, CHECK_MS, now);
        if flush_check {
            replicas.enforce_urgent_retention(work, now);
        }
        if retention {
            replicas.enforce_retention(work, now);
        }
        if checkpoint || flush_check {
            let since = std::mem::replace(&mut self.checked, now.mono);
            replicas.flush(work, |partition| is_its_turn(partition.key(), since, now.mono, interval_ms), now);
        }
        if checkpoint {
            work.save_checkpoints();
            work.turn_journal();
            work.dir.check_writable(&replicas.failures, now.mono);
        }
        Step::SleepUntil(self.retention.min(self.checkpoint).min(self.flush_check))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_log_gets_one_checkpoint_in_each_interval_and_few_get_theirs_at_once() {
        const LOGS: usize = 3000;
        let at = |second: u64| Monotonic(second * 1_000_000_000);
        let in_second = |second: u64| {
            let is_due = |index: &i32| is_its_turn((Uuid([7; 16]), *index), at(second), at(second + 1), 60_000);
            (0..LOGS as i32).filter(is_due).collect::<Vec<_>>()
        };
        for start in [0, 100] {
            let seconds = (start..start + 60).map(in_second).collect::<Vec<_>>();
            assert!(seconds.iter().all(|logs| logs.len() < LOGS / 60 * 2), "{seconds:?}");
            let mut all = seconds.concat();
            all.sort_unstable();
            assert!(all.into_iter().eq(0..LOGS as i32));
        }
    }
}
