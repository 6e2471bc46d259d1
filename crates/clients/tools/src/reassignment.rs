//! Partition reassignment: balancing, draining and unregistering brokers, and changing a topic's replicas.
//!
//! `metadata::balance` decides where replicas go. This module reads the cluster, runs the guards, and executes the
//! result in throttled batches.
//!
//! A balance or drain can take hours, so its plan is a goal: the moves shown are an estimate, and the executor replans
//! after every batch. Nothing is stored, so a run can be interrupted at any time and the next one does the rest.
//!
//! Constructors report warnings about the cluster as [`Event`]s, since those often explain why planning then fails.

mod balance;
mod cancel;
mod cordon;
mod drain;
mod estimate;
mod executor;
mod guard;
mod json;
mod log_dir_path;
mod log_dirs;
mod min_racks;
mod poll;
mod replicas;
mod snapshot;
mod stall;
mod summary;
#[cfg(test)]
mod tests;
mod text;
mod throttle;
mod throttled_replicas;
mod tracker;
mod uncordon;
mod unregister;
mod warning;
mod write_rates;

use std::time::Duration;

use tools_common::{Error, Progress, RequiredAcl, ResultExt as _};

pub use self::{
    balance::{BalancePlan, BalanceProposal, Balanced, BrokerLoad},
    cancel::{ActiveMoves, Cancelled, cancel_all, check_may_cancel},
    cordon::StaticCordon,
    drain::{DrainPlan, Drained, RackLoss},
    estimate::Estimate,
    guard::{CancelFailure, MoveFailure, ReassignmentGuard},
    log_dirs::drain::{DirDrained, DrainDirPlan},
    replicas::{ReplicasGuard, ReplicasPlan, ReplicasWarning, Wanted},
    snapshot::Exclusion,
    stall::{Stall, StallCause},
    summary::Summary,
    throttle::{InvalidRate, parse_rate},
    tracker::{Destination, StalledCopies, Status},
    uncordon::{UncordonDirPlan, UncordonPlan, Uncordoned},
    unregister::UnregisterPlan,
    warning::Warning,
};

/// What an operation reports while it runs.
#[derive(Clone, Debug)]
pub enum Event {
    Warning(Warning),
    /// Supersedes the previous status.
    Status(Status),
}

impl From<Warning> for Event {
    fn from(warning: Warning) -> Self {
        Self::Warning(warning)
    }
}

/// The replicas that have been copied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moved {
    pub replicas: u64,
    pub bytes: u64,
}

impl Moved {
    fn record(&mut self, replicas: u64, bytes_each: u64) {
        self.replicas += replicas;
        self.bytes += replicas * bytes_each;
    }

    /// Adds to an error how much was done before it.
    fn annotate(self, error: Error) -> Error {
        if self.replicas == 0 { error } else { error.prefixed(format!("after moving {self}")) }
    }
}

/// A copy that makes no progress for this long is abandoned.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);

/// How long transient failures are retried, for example during a controller election.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);

fn warn(progress: &dyn Progress<Event>, warnings: impl IntoIterator<Item = Warning>) {
    warnings.into_iter().for_each(|warning| progress.report(warning.into()));
}

/// Attaches the ACLs that reassignments need to an operation's error. The future is boxed because it is large.
fn with_acls<T>(operation: impl Future<Output = Result<T, Error>>) -> impl Future<Output = Result<T, Error>> {
    let operation = Box::pin(operation);
    async { operation.await.requires(RequiredAcl::reassignment()) }
}
