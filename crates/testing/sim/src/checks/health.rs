//! Runs the nodes' own health checks, and asserts that they raise no false alarm and write nothing.
//!
//! Without corruption, no fault deletes a file under a running node, so any such report is wrong, as is any attempt to
//! restore `meta.properties`. The checks run between events instead of being events: they have no side effects, so
//! they should not change the schedule of a run.

use broker::{
    node::Node,
    work::{LIST, Step, Work, Worker},
};
use protocol::{
    status::{LogFault, LogFaultKind},
    types::{Monotonic, Now},
};

use crate::{host::Host, world::World};

/// The health check workers of one node, with the times at which they are due.
pub(crate) struct HealthChecks(Vec<(&'static Work, Box<dyn Worker>, Monotonic)>);

impl Default for HealthChecks {
    fn default() -> Self {
        let checks = LIST.iter().filter(|work| work.is_health_check());
        Self(checks.map(|work| (work, (work.new)(0), Monotonic::default())).collect())
    }
}

impl HealthChecks {
    /// Runs the workers that are due, and returns their names.
    fn run(&mut self, node: &Node, now: Now) -> Vec<&'static str> {
        let mut names = Vec::new();
        for (work, worker, due) in self.0.iter_mut().filter(|(work, _, due)| *due <= now.mono && work.workers(node) > 0)
        {
            if let Step::SleepUntil(until) = worker.step(node, now, &mut |_, _, _| true) {
                *due = until;
            }
            names.push(work.name);
        }
        names
    }
}

impl World {
    pub(crate) fn run_health_checks(&mut self) -> Result<(), String> {
        for (i, host) in self.hosts.iter_mut().enumerate().filter(|(_, host)| !host.is_paused) {
            let Some(node) = &host.node else { continue };
            let (now, changes) = (host.now(self.time_ns), host.disk.changes());
            let names = host.health_checks.run(node, now);
            if names.is_empty() {
                continue;
            }
            // With corruption, each fault must be of a replica that was corrupted: see `intact`.
            let is_healthy = !self.history.ledger.was_corrupted;
            if is_healthy && host.disk.changes() != changes {
                return Err(format!("host {i}: a health check wrote to the disk: {names:?}"));
            }
            if let Some(fault) = false_alarm(host, node, now.mono, is_healthy) {
                return Err(format!("host {i}: a health check reports a fault that was not injected: {fault}"));
            }
            names.into_iter().for_each(|name| *self.summary.worked.entry(name).or_default() += 1);
        }
        Ok(())
    }
}

fn false_alarm(host: &Host, node: &Node, now: Monotonic, are_logs_healthy: bool) -> Option<String> {
    let checks = &node.replicas.checks;
    let is_injected = |fault: &LogFault| host.may_have_holes() && matches!(fault.kind, LogFaultKind::Corrupt { .. });
    let in_log = node
        .replicas
        .log_check()
        .faults
        .items
        .iter()
        .find(|fault| !is_injected(fault))
        .map(|fault| format!("{fault:?}"));
    in_log
        .filter(|_| are_logs_healthy)
        .or_else(|| checks.directories(now).faults.first().map(|fault| format!("{fault:?}")))
}
