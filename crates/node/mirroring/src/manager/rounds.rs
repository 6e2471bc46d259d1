//! Repeats one task for each mirror, and reports what its last round has not copied.

use std::{cmp::Reverse, sync::Arc, task::Poll};

use metadata::mirror::MirrorConfig;
use protocol::{
    sorted::SortedMap,
    status::{Bounded, Impact, MirrorFault, Omission, SyncStatus, SyncTask},
    types::Monotonic,
};
use server_common::logging::STATE;

use super::{MirrorContext, elapsed_ms, omission};
use crate::source_client::SourceClient;

/// From the start of a round to the start of the next one.
const INTERVAL_MS: u64 = 5_000;
/// The same after the first failed round, whose cause is often momentary.
const RETRY_MS: u64 = 1_000;
/// The same when something has changed.
const INTERVAL_MIN_MS: u64 = 200;

/// The most failures that a task lists in its status, and the most other omissions.
const LISTED_MAX: usize = 100;

/// The passes of a task. A pass may be abandoned at any point.
pub(super) trait Round: Default {
    const TASK: SyncTask;

    /// Whether the mirror has this task at all.
    fn applies_to(_mirror: &MirrorConfig) -> bool {
        true
    }

    /// Begins the next pass.
    fn restart(&mut self) {
        *self = Self::default();
    }

    /// An error ends the pass. Problems that affect only a part of it go to [`Scope::omissions`].
    fn poll(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) -> Poll<Result<(), MirrorFault>>;
}

/// What a round works with.
pub(super) struct Scope {
    pub(super) mirror: Arc<MirrorConfig>,
    /// All mirrors of the cluster.
    pub(super) mirrors: Arc<[Arc<MirrorConfig>]>,
    pub(super) client: SourceClient,
    pub(super) omissions: Vec<Omission>,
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
    /// The start of the last round that has ended, and of the last one that left nothing for a retry.
    last_round: Option<Monotonic>,
    last_success: Option<Monotonic>,
    faults: Bounded<Omission>,
    notes: Bounded<Omission>,
}

impl Report {
    /// `more` are failures from outside the rounds.
    pub(super) fn status<'a>(
        &self,
        task: SyncTask,
        more: impl Iterator<Item = &'a Omission>,
        now: Monotonic,
    ) -> SyncStatus {
        let (mut faults, more) = (self.faults.clone(), Bounded::first(LISTED_MAX, more.cloned()));
        faults.items.extend(more.items);
        faults.items.sort_by_key(|omission| Reverse(omission.impact()));
        faults.omitted += more.omitted;
        SyncStatus {
            task,
            last_success_age_ms: self.last_success.map(|at| elapsed_ms(at, now)),
            faults,
            notes: Some(self.notes.clone()),
            last_round_age_ms: self.last_round.map(|at| elapsed_ms(at, now)),
        }
    }

    fn listed(&self) -> impl Iterator<Item = &Omission> {
        self.faults.items.iter().chain(&self.notes.items)
    }
}

struct Task<R> {
    scope: Scope,
    round: R,
    is_running: bool,
    started: Monotonic,
    due: Monotonic,
    has_failed: bool,
    report: Report,
    /// The lasting omissions of the last round that got through. They still apply while the source is unreachable.
    lasting: Vec<Omission>,
    /// The omissions whose beginning has been logged.
    logged: Vec<Omission>,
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
        for task in self.tasks.values_mut() {
            (task.is_running, task.report.last_round, task.report.last_success) = (false, None, None);
        }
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
                    omissions: Vec::new(),
                },
                round: R::default(),
                is_running: false,
                started: now,
                due: now,
                has_failed: false,
                report: Report::default(),
                lasting: Vec::new(),
                logged: Vec::new(),
            });
            if task.scope.mirror != *mirror {
                // The running round was planned with the old settings.
                (task.is_running, task.due) = (false, now);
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
        if !self.is_running && cx.sleep_until(self.due).is_ready() {
            (self.is_running, self.started, self.due) = (true, now, now.plus_ms(INTERVAL_MS));
            self.round.restart();
            self.scope.omissions.clear();
        }
        let Some(Poll::Ready(result)) = self.is_running.then(|| self.round.poll(cx, &mut self.scope)) else {
            return false;
        };
        self.is_running = false;
        let is_complete = result.is_ok();
        let mut omissions = std::mem::take(&mut self.scope.omissions);
        omissions.extend(result.err().map(omission));
        // A retry would not help a resource that needs an operator, so the round has copied everything it could.
        let has_failed = omissions.iter().any(|it| match it.impact() {
            Impact::Retry => true,
            impact => impact == Impact::Blocker && it.resource.is_none(),
        });
        // The planned stop of Milena 0.2.0 sees no delays, and proceeds after a success.
        let is_delayed = omissions.iter().any(|it| it.impact() == Impact::Delay && it.resource.is_none());
        if !has_failed && !is_delayed {
            self.report.last_success = Some(self.started);
        }
        if has_failed && !self.has_failed {
            self.due = self.due.min(now.plus_ms(RETRY_MS));
        }
        self.has_failed = has_failed;
        omissions.extend(self.lasting.iter().filter(|_| !is_complete).cloned());
        self.publish(omissions);
        if is_complete {
            let lasting = self.report.listed().filter(|it| matches!(it.impact(), Impact::Note | Impact::Blocker));
            self.lasting = lasting.map(|it| Omission { duration_ms: None, ..it.clone() }).collect();
        }
        cx.wake_at(self.due);
        true
    }

    fn publish(&mut self, mut omissions: Vec<Omission>) {
        let order = |it: &Omission| (Reverse(it.impact()), it.resource.clone(), it.topic.clone());
        omissions.sort_by_cached_key(order);
        omissions.dedup_by(|a, b| is_same(a, b));
        let (faults, notes): (Vec<_>, Vec<_>) = omissions.into_iter().partition(|it| it.impact() >= Impact::Retry);
        let before = std::mem::take(&mut self.report);
        let interval_ms = before.last_round.map_or(0, |at| elapsed_ms(at, self.started));
        let [faults, notes] = [faults, notes].map(|list| {
            Bounded::first(LISTED_MAX, list).map(|omission| {
                let earlier = before.listed().find(|earlier| is_same(earlier, &omission));
                let lasted_ms = earlier.and_then(|earlier| earlier.duration_ms).map_or(0, |ms| ms + interval_ms);
                Omission { duration_ms: omission.duration_ms.or(Some(lasted_ms)), ..omission }
            })
        });
        self.report = Report { last_round: Some(self.started), last_success: before.last_success, faults, notes };
        self.log_changes(&before);
    }

    /// An omission is logged once it has lasted for two rounds, because elections cause brief ones.
    fn log_changes(&mut self, before: &Report) {
        let (mirror, task) = (&*self.scope.mirror.name, R::TASK);
        let lasting = self.report.listed().filter(|it| it.impact() != Impact::Delay);
        let lasting =
            lasting.filter(|it| before.listed().any(|earlier| is_same(earlier, it))).cloned().collect::<Vec<_>>();
        for new in lasting.iter().filter(|it| !self.logged.iter().any(|logged| is_same(logged, it))) {
            let (resource, reason) = (&new.resource, &new.fault.detail);
            match new.impact() {
                Impact::Note => {
                    tracing::info!(target: STATE, mirror, ?task, resource, reason, "a mirror omits something")
                }
                _ => tracing::warn!(target: STATE, mirror, ?task, resource, reason, "a mirror task is failing"),
            }
        }
        let ended = self.logged.iter().filter(|it| it.impact() != Impact::Note);
        for Omission { resource, .. } in ended.filter(|it| !self.report.listed().any(|now| is_same(now, it))) {
            tracing::info!(target: STATE, mirror, ?task, resource, "a mirror task's fault has ended");
        }
        self.logged = lasting;
    }
}

fn is_same(a: &Omission, b: &Omission) -> bool {
    (&a.resource, &a.topic, a.fault.kind) == (&b.resource, &b.topic, b.fault.kind)
}
