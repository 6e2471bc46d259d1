//! The worker that runs the checks. It must make no disk call, and take no lock that is held during one.

use std::sync::atomic::Ordering;

use metadata::impairment::{CHECKS_PER_SESSION, Condition, DETECTION_ENABLE, Detector};
use protocol::{
    messages::broker_heartbeat::ImpairmentReport,
    status::{ImpairmentCheck, StalledDirectory, UnreachableBroker},
    types::{Monotonic, Now, Uuid},
};
use replica_manager::DataDir;

use super::{Abandonment, peers::Peers, shared_workers::StuckWorkers};
use crate::{
    node::Node,
    work::{Step, ThrottleFn, Worker},
};

const LOG_TARGET: &str = "milena_broker::broker::impairments";

/// A shared worker counts as stuck after this many check intervals. It waits up to one for each stalled partition.
const STUCK_INTERVALS: u32 = 2;

/// How long requests are abandoned after a failover. The last ones that can hang began just before it.
const ABANDONMENT_MS: u64 = 2000;

/// How often per check interval a handover looks for the metadata change that this node cannot write.
const HANDOVER_POLLS: u64 = 8;

/// A node without other brokers has nowhere to fail over to.
pub(crate) fn workers(node: &Node) -> usize {
    usize::from(node.config.roles.broker && node.image().cluster.brokers.len() > 1)
}

#[derive(Debug, Default)]
pub(crate) struct ImpairmentChecker {
    due: Monotonic,
    /// In the order of [`LogDirs::all`](replica_manager::LogDirs::all).
    dirs: Vec<Detector>,
    peers: Peers,
    workers: StuckWorkers,
    /// Set while the directory of the metadata log is impaired, so that it runs only once.
    handover: Option<Handover>,
}

#[derive(Debug)]
struct Handover {
    /// By then, the controller has moved the partitions or fenced this broker.
    until: Monotonic,
    /// Counts polls instead of check intervals.
    workers: StuckWorkers,
}

impl Worker for ImpairmentChecker {
    fn step(&mut self, node: &Node, now: Now, _: ThrottleFn<'_>) -> Step {
        let interval_ms = (node.config.quorum.broker_session_timeout_ms / u64::from(CHECKS_PER_SESSION)).max(1);
        if self.due <= now.mono {
            let image = node.image();
            let configs = node.metadata_cache.config_layers(&image);
            if configs.boolean(DETECTION_ENABLE) {
                self.check_dirs(node);
                self.update_handover(node, now.mono);
                if node.replicas.dirs.may_block_followers() {
                    let after_ms = u64::try_from(configs.int("replica.fetch.wait.max.ms")).unwrap_or(0) + interval_ms;
                    // The last fetch that can hang begins just before the directory is skipped.
                    let until = now.mono.plus_ms(interval_ms + after_ms + ABANDONMENT_MS);
                    *node.impairments.follower_abandonment.lock() = Abandonment { until, after_ms };
                }
                self.peers.check(node, &image, interval_ms, now.mono);
                self.workers.check(&node.impairments.shared_workers);
                self.release_clients(node, interval_ms, now.mono);
                self.report(node, now.mono);
            } else {
                self.leave(node, now);
            }
            self.due = now.mono.plus_ms(interval_ms);
        }
        let next_poll = self.poll_handover(node, interval_ms, now.mono);
        Step::SleepUntil(next_poll.map_or(self.due, |next| next.min(self.due)))
    }

    fn leave(&mut self, node: &Node, now: Now) {
        *self = Self::default();
        node.replicas.dirs.all().for_each(|dir| dir.note_check(None, false));
        node.impairments.is_cut_off.store(false, Ordering::Relaxed);
        node.impairments.is_handing_over.store(false, Ordering::Relaxed);
        node.impairments.is_raft_stuck.store(false, Ordering::Relaxed);
        node.controller_clients.lifecycle.report_impairments(Vec::new(), now.mono);
        *node.impairments.found.lock() = None;
    }
}

impl ImpairmentChecker {
    fn check_dirs(&mut self, node: &Node) {
        self.dirs.resize(node.impairments.probes.len(), Detector::default());
        for ((dir, detector), probe) in node.replicas.dirs.all().zip(&mut self.dirs).zip(&node.impairments.probes) {
            if dir.is_offline() {
                *detector = Detector::default();
                dir.note_check(None, false);
                continue;
            }
            let (stalled, was_impaired) = (dir.log_dir.check_stalled(), detector.condition() == Condition::Impaired);
            detector.observe(stalled.is_none());
            let is_impaired = detector.condition() == Condition::Impaired;
            dir.note_check(stalled, is_impaired);
            match (was_impaired, is_impaired) {
                (false, true) => {
                    tracing::error!(
                        target: LOG_TARGET, dir = dir.name,
                        "a log directory has stalled; reporting it to the controller"
                    );
                    // Consumers that fetch from its followers have to return to the leaders.
                    node.clients.fetch_sessions.close_consumer_sessions();
                }
                (true, false) => tracing::info!(target: LOG_TARGET, dir = dir.name, "a log directory responds again"),
                _ => {}
            }
            probe.is_pending.store(true, Ordering::Release);
            probe.notify.notify_one();
        }
    }

    /// Each log directory that is not healthy.
    fn dir_conditions<'a>(&self, node: &'a Node) -> impl Iterator<Item = (&'a DataDir, Condition)> {
        let all = node.replicas.dirs.all().zip(&self.dirs).map(|(dir, detector)| (&**dir, detector.condition()));
        all.filter(|(_, condition)| *condition != Condition::Healthy)
    }

    fn is_any_dir_impaired(&self) -> bool {
        self.dirs.iter().any(|detector| detector.condition() == Condition::Impaired)
    }

    fn update_handover(&mut self, node: &Node, now: Monotonic) {
        let dirs = &node.replicas.dirs;
        let until = now.plus_ms(node.config.quorum.broker_session_timeout_ms);
        let handover = || self.handover.take().unwrap_or(Handover { until, workers: StuckWorkers::default() });
        self.handover = dirs.metadata().is_impaired().then(handover);
        let is_running = self.handover.as_ref().is_some_and(|handover| now < handover.until)
            && dirs.online().any(|dir| !dir.is_impaired());
        node.impairments.is_handing_over.store(is_running, Ordering::Relaxed);
    }

    /// Returns when to poll again. Until Raft hangs in a write, no partition has moved.
    fn poll_handover(&mut self, node: &Node, interval_ms: u64, now: Monotonic) -> Option<Monotonic> {
        let handover = self.handover.as_mut().filter(|_| node.impairments.is_handing_over())?;
        let poll_ms = (interval_ms / HANDOVER_POLLS).max(1);
        handover.workers.check(&node.impairments.shared_workers);
        self.release_clients(node, interval_ms, now);
        if node.impairments.is_cut_off(false) {
            protocol::mark!("impairments.hands-over");
            *node.impairments.handover_abandonment.lock() =
                Abandonment { until: now.plus_ms(interval_ms), after_ms: 2 * poll_ms };
        }
        Some(now.plus_ms(poll_ms))
    }

    /// Sends clients to the new leaders.
    fn release_clients(&self, node: &Node, interval_ms: u64, now: Monotonic) {
        let is_stuck = |name, intervals| self.workers.is_stuck(name, intervals);
        let handover = self.handover.as_ref().filter(|_| node.impairments.is_handing_over());
        let is_raft_stuck = is_stuck("raft", 1) || handover.is_some_and(|it| it.workers.is_stuck("raft", 1));
        // If this node is the only controller, no partition can have moved.
        let is_cut_off = self.is_any_dir_impaired()
            && (is_raft_stuck || is_stuck("metadata", STUCK_INTERVALS))
            && !node.quorum.last_overview().is_alone;
        if is_cut_off && !node.impairments.is_cut_off(false) {
            tracing::error!(
                target: LOG_TARGET,
                "a stalled disk keeps this node from applying metadata; closing client connections"
            );
        }
        node.impairments.is_cut_off.store(is_cut_off, Ordering::Relaxed);
        node.impairments.is_raft_stuck.store(is_cut_off && is_stuck("raft", 1), Ordering::Relaxed);
        if node.replicas.take_failover() || is_cut_off {
            let until = now.plus_ms(interval_ms + ABANDONMENT_MS);
            *node.impairments.abandonment.lock() = Abandonment { until, after_ms: interval_ms };
        }
        // A session only looks at partitions that have changed, and a stalled one cannot apply its new role.
        if node.impairments.abandons_before(now, false).is_some() {
            node.clients.fetch_sessions.close_consumer_sessions();
        }
    }

    fn report(&self, node: &Node, now: Monotonic) {
        let lifecycle = &node.controller_clients.lifecycle;
        let report = |broker_id, broker_epoch, directory_id, condition| ImpairmentReport {
            broker_id,
            broker_epoch,
            directory_id,
            is_recovering: condition == Condition::Recovering,
        };
        let own = |directory_id, condition| report(node.broker_id, lifecycle.epoch(), directory_id, condition);
        // Without its metadata log, a broker cannot follow the changes to any of its partitions.
        let scope = |dir: &DataDir| if dir.id == node.replicas.dirs.metadata().id { Uuid::ZERO } else { dir.id };
        let stalls_all = self.is_any_dir_impaired() && self.workers.stuck_for(STUCK_INTERVALS).next().is_some();
        let mut reports = Vec::from_iter(stalls_all.then(|| own(Uuid::ZERO, Condition::Impaired)));
        reports.extend(self.dir_conditions(node).map(|(dir, condition)| own(scope(dir), condition)));
        reports.extend(self.peers.conditions().map(|(id, epoch, condition)| report(id, epoch, Uuid::ZERO, condition)));
        if lifecycle.report_impairments(reports, now) {
            node.quorum.wake();
        }

        let stalled = |(dir, condition): (&DataDir, _)| StalledDirectory {
            dir: dir.name.clone(),
            is_recovering: condition == Condition::Recovering,
        };
        let unreachable =
            |(broker, _, condition)| UnreachableBroker { broker, is_recovering: condition == Condition::Recovering };
        *node.impairments.found.lock() = Some(ImpairmentCheck {
            stalled_dirs: self.dir_conditions(node).map(stalled).collect(),
            unreachable_brokers: self.peers.conditions().map(unreachable).collect(),
        });
    }
}
