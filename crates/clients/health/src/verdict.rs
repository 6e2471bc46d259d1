//! Decides whether a cluster is healthy. What is not known is not healthy.

use protocol::types::BrokerId;

use super::{ClusterReport, Fact, Kind, Missing, MissingReason, Problem, Severity, partitions::State};

/// What keeps a cluster from being healthy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Verdict {
    /// The problems that count, the worst first.
    pub problems: Vec<Problem>,
    pub missing: Vec<Missing>,
    /// How many partitions have a replica that has caught up, and does not count as in sync yet.
    pub catching_up: usize,
}

/// Changes which problems count. By default, all do except notes and [advisory](Kind::is_advisory) kinds.
#[derive(Clone, Debug, Default)]
pub struct Criteria {
    pub ignore: Vec<Kind>,
    /// These count at any severity.
    pub fail_on: Vec<Kind>,
}

impl Criteria {
    fn counts(&self, problem: &Problem) -> bool {
        let kind = problem.kind();
        let by_default = problem.severity != Severity::Note && !kind.is_advisory();
        self.fail_on.contains(&kind) || by_default && !self.ignore.contains(&kind)
    }
}

impl ClusterReport {
    /// The brokers that have not checked all their logs, and may yet find gaps.
    #[must_use]
    pub fn checking_logs(&self) -> Vec<BrokerId> {
        let statuses = self.snapshot.statuses();
        let unchecked = statuses.ids().filter(|id| statuses.logs(*id).is_some_and(|check| !check.is_complete));
        // A stalled disk is reported as a problem of its own.
        unchecked.filter(|id| !self.snapshot.has_stalled_dir(*id)).collect()
    }
}

impl Verdict {
    /// Evaluates a report.
    #[must_use]
    pub fn of(report: &ClusterReport, criteria: &Criteria) -> Self {
        let unhealthy = report.snapshot.unhealthy.iter().map(|one| &one.health);
        Self {
            problems: report.problems.iter().filter(|problem| criteria.counts(problem)).cloned().collect(),
            missing: report.snapshot.missing.clone(),
            catching_up: unhealthy.filter(|health| health.state != State::Moving && health.has_caught_up()).count(),
        }
    }

    /// Also counts the brokers that have not checked all their logs, which is worth waiting for.
    pub(crate) fn once_logs_are_checked(mut self, report: &ClusterReport) -> Self {
        let unchecked = |id| Missing::new(Some(id), Fact::LogFaults, MissingReason::LogsUnchecked);
        self.missing.extend(report.checking_logs().into_iter().map(unchecked));
        self
    }

    #[must_use]
    pub fn is_healthy(&self) -> bool {
        self.problems.is_empty() && self.missing.is_empty() && self.catching_up == 0
    }

    /// Whether only the user's rights are in the way, so that waiting does not help.
    #[must_use]
    pub fn lacks_only_permissions(&self) -> bool {
        self.problems.is_empty() && !self.missing.is_empty() && self.missing.iter().all(|one| one.is_denied)
    }
}
