//! Repeats one task for each mirror, and reports how its last round went.

use std::{sync::Arc, task::Poll};

use metadata::mirror::MirrorConfig;
use protocol::{
    sorted::SortedMap,
    status::{Bounded, MirrorFault, SyncFault, SyncTask},
    types::Monotonic,
};
use server_common::logging::STATE;

use super::MirrorContext;
use crate::source_client::SourceClient;

/// From the start of a round to the start of the next one.
const INTERVAL_MS: u64 = 5_000;
/// The same after the first failed round, whose cause is often momentary.
const RETRY_MS: u64 = 1_000;
/// The same when something has changed.
const INTERVAL_MIN_MS: u64 = 200;

/// The most faults that a task lists in its status, and in the log.
pub(super) const FAULTS_MAX: usize = 100;

/// One pass of a task. It starts as its default, and may be dropped at any point.
pub(super) trait Round: Default {
    const TASK: SyncTask;

    /// Whether the mirror has this task at all.
    fn applies_to(_mirror: &MirrorConfig) -> bool {
        true
    }

    /// An error ends the round. Problems that affect only a part of it go to [`Scope::faults`].
    fn poll(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) -> Poll<Result<(), MirrorFault>>;
}

/// What a round works with.
pub(super) struct Scope {
    pub(super) mirror: Arc<MirrorConfig>,
    /// All mirrors of the cluster.
    pub(super) mirrors: Arc<[Arc<MirrorConfig>]>,
    pub(super) client: SourceClient,
    pub(super) faults: Vec<SyncFault>,
}

impl Scope {
    /// Ends a round that has nothing to copy, and closes the connections to the source.
    pub(super) fn idle(&mut self) -> Poll<Result<(), MirrorFault>> {
        self.client = SourceClient::new(Arc::clone(&self.mirror));
        Poll::Ready(Ok(()))
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Report {
    /// The start of the last round that left nothing for a retry.
    pub(super) last_success: Option<Monotonic>,
    pub(super) faults: Bounded<SyncFault>,
}

struct Task<R> {
    scope: Scope,
    round: Option<R>,
    started: Monotonic,
    due: Monotonic,
    has_failed: bool,
    report: Report,
    /// The faults whose beginning has been logged.
    logged: Vec<SyncFault>,
}

/// The rounds of one task, for all mirrors.
#[derive(Default)]
pub(super) struct Rounds<R> {
    /// `None` before the first step.
    mirrors: Option<Arc<[Arc<MirrorConfig>]>>,
    tasks: SortedMap<Arc<str>, Task<R>>,
}

impl<R: Round> Rounds<R> {
    /// Starts the next rounds early.
    pub(super) fn hurry(&mut self) {
        self.tasks.values_mut().for_each(|task| task.due = task.due.min(task.started.plus_ms(INTERVAL_MIN_MS)));
    }

    /// Discards the running rounds and all past successes.
    pub(super) fn start_over(&mut self) {
        self.tasks.values_mut().for_each(|task| (task.round, task.report.last_success) = (None, None));
        self.hurry();
        self.mirrors = None;
    }

    pub(super) fn step(&mut self, cx: &MirrorContext<'_>, mirrors: &Arc<[Arc<MirrorConfig>]>) {
        let mut has_changes = self.mirrors.as_ref().is_none_or(|known| !Arc::ptr_eq(known, mirrors));
        if has_changes {
            self.configure(mirrors, cx.now.mono);
        }
        for task in self.tasks.values_mut() {
            has_changes |= task.step(cx);
        }
        if has_changes {
            let reports = self.tasks.iter().map(|(name, task)| (Arc::clone(name), task.report.clone()));
            cx.mirrors.reports.lock().insert(R::TASK, reports.collect());
        }
    }

    fn configure(&mut self, mirrors: &Arc<[Arc<MirrorConfig>]>, now: Monotonic) {
        self.mirrors = Some(Arc::clone(mirrors));
        let mut before = std::mem::take(&mut self.tasks);
        for mirror in mirrors.iter().filter(|mirror| R::applies_to(mirror)) {
            let client = || SourceClient::new(Arc::clone(mirror));
            let mut task = before.remove(&mirror.name).unwrap_or_else(|| Task {
                scope: Scope {
                    mirror: Arc::clone(mirror),
                    mirrors: Arc::clone(mirrors),
                    client: client(),
                    faults: Vec::new(),
                },
                round: None,
                started: now,
                due: now,
                has_failed: false,
                report: Report::default(),
                logged: Vec::new(),
            });
            if task.scope.mirror != *mirror {
                // The running round was planned with the old settings.
                (task.round, task.due) = (None, now);
            }
            if !task.scope.client.serves(mirror) {
                task.scope.client = client();
            }
            (task.scope.mirror, task.scope.mirrors) = (Arc::clone(mirror), Arc::clone(mirrors));
            self.tasks.insert(Arc::clone(&mirror.name), task);
        }
    }
}

impl<R: Round> Task<R> {
    /// Returns whether a round has ended.
    fn step(&mut self, cx: &MirrorContext<'_>) -> bool {
        let now = cx.now.mono;
        if self.round.is_none() && cx.sleep_until(self.due).is_ready() {
            (self.round, self.started, self.due) = (Some(R::default()), now, now.plus_ms(INTERVAL_MS));
            self.scope.faults.clear();
        }
        let Some(Poll::Ready(result)) = self.round.as_mut().map(|round| round.poll(cx, &mut self.scope)) else {
            return false;
        };
        self.round = None;
        let mut faults = std::mem::take(&mut self.scope.faults);
        faults.extend(result.err().map(|fault| SyncFault { resource: None, fault }));
        // A retry would not help a resource that needs an operator, so the round has copied everything it could.
        let has_failed = faults.iter().any(|it| it.resource.is_none() || !it.fault.kind.needs_operator());
        if !has_failed {
            self.report.last_success = Some(self.started);
        } else if !self.has_failed {
            self.due = self.due.min(now.plus_ms(RETRY_MS));
        }
        self.has_failed = has_failed;
        faults.sort_by(|a, b| a.resource.cmp(&b.resource));
        faults.dedup_by(|a, b| is_same(a, b));
        let faults = Bounded::first(FAULTS_MAX, faults);
        self.log_changes(&faults.items);
        self.report.faults = faults;
        cx.wake_at(self.due);
        true
    }

    /// A fault is logged once it has lasted for two rounds, because elections and open transactions cause brief ones.
    fn log_changes(&mut self, faults: &[SyncFault]) {
        let (mirror, task) = (&*self.scope.mirror.name, R::TASK);
        let contains = |faults: &[SyncFault], fault| faults.iter().any(|other| is_same(other, fault));
        let lasting = faults.iter().filter(|fault| contains(&self.report.faults.items, fault));
        let lasting = lasting.cloned().collect::<Vec<_>>();
        for SyncFault { resource, fault } in lasting.iter().filter(|fault| !contains(&self.logged, fault)) {
            tracing::warn!(target: STATE, mirror, ?task, resource, reason = fault.detail, "a mirror task is failing");
        }
        for SyncFault { resource, .. } in self.logged.iter().filter(|fault| !contains(faults, fault)) {
            tracing::info!(target: STATE, mirror, ?task, resource, "a mirror task's fault has ended");
        }
        self.logged = lasting;
    }
}

fn is_same(a: &SyncFault, b: &SyncFault) -> bool {
    a.resource == b.resource && a.fault.kind == b.fault.kind
}
