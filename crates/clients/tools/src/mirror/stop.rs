//! Makes mirror topics writable: once they have everything, or at once if the source is lost.

use std::{convert::Infallible, time::Duration};

use client::Admin;
use metadata::mirror::{
    Patterns, Phase, TopicMirror, TopicState,
    readiness::{QUIET_MS, StopBlocker, stop_blocker},
};
use protocol::{
    sorted::SortedSet,
    status::{SyncStatus, SyncTask},
    types::{Offset, TopicPartition},
};
use serde_json::{Value as Json, json};
use tokio::time::Instant;
use tools_common::{Change, Error, Plan, Progress, ToJson, Value, cancellable};

use super::{
    Mirror, MirrorGuard, MirrorPartition, MirrorTopic, Waiting,
    report::describe_one,
    transition::{confirm, poll, reasons, set_phase, update},
};

/// A partition as it was last seen before the stop.
#[derive(Clone, Debug)]
pub struct StopPoint {
    pub partition: TopicPartition,
    pub offset: Option<Offset>,
    /// The last known lag. The source may have taken more records since.
    pub lag: Option<i64>,
    /// The age of `lag`.
    pub lag_age_ms: Option<u64>,
    /// A forced stop aborts them.
    pub open_transactions: Option<usize>,
}

/// The source's partitions when they were first all ready for a stop.
struct Ready {
    since: Instant,
    ends: Vec<Option<Offset>>,
    idle: Vec<Option<u64>>,
}

#[derive(Debug)]
pub struct StopPlan {
    pub mirror: String,
    pub is_forced: bool,
    /// The topics that become writable.
    pub topics: SortedSet<String>,
    pub points: Vec<StopPoint>,
    /// What the mirror has failed to copy besides records.
    pub sync_faults: Vec<String>,
    /// Whether the copying of new topics and of ACLs ends too.
    pub ends_mirror: bool,
    /// `None` for the whole mirror.
    patterns: Option<Patterns>,
    timeout: Duration,
    is_applied: bool,
}

impl StopPlan {
    pub async fn new(
        admin: &Admin,
        name: &str,
        patterns: Option<&Patterns>,
        is_forced: bool,
        timeout: Duration,
    ) -> Result<Self, Error> {
        let mirror = describe_one(admin, name).await?;
        let selected = mirror.select(patterns)?;
        // Otherwise the mirror would then replace this cluster's ACLs with those of its own standby.
        let aligning = selected.iter().filter(|topic| topic.mirror.state == TopicState::LogAlignment).count();
        let undoes_start =
            aligning > 0 && aligning == mirror.topics.iter().filter(|it| it.mirror.is_read_only()).count();
        let mut plan = Self {
            mirror: name.to_owned(),
            is_forced,
            topics: SortedSet::new(),
            points: Vec::new(),
            sync_faults: Vec::new(),
            ends_mirror: (patterns.is_none() || undoes_start) && mirror.config.phase != Phase::Stopped,
            patterns: patterns.cloned(),
            timeout,
            is_applied: false,
        };
        plan.record(&mirror);
        Ok(plan)
    }

    fn read_only<'a>(&self, mirror: &'a Mirror) -> impl Iterator<Item = &'a MirrorTopic> {
        let is_selected = |name: &str| self.patterns.as_ref().is_none_or(|patterns| patterns.matches(name));
        mirror.topics.iter().filter(move |topic| topic.mirror.is_read_only() && is_selected(&topic.name))
    }

    fn partitions<'a>(&self, mirror: &'a Mirror) -> impl Iterator<Item = (&'a MirrorTopic, &'a MirrorPartition)> {
        self.read_only(mirror).flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
    }

    /// Updates the plan from the topics that are still read-only, and returns their names.
    fn record(&mut self, mirror: &Mirror) -> SortedSet<String> {
        let names = self.read_only(mirror).map(|topic| topic.name.clone()).collect::<SortedSet<_>>();
        let points = self.partitions(mirror).map(|(topic, partition)| {
            let status = partition.status.as_ref();
            let comparable =
                status.filter(|_| topic.mirror.state != TopicState::LogAlignment && partition.diverged_at().is_none());
            StopPoint {
                partition: TopicPartition::new(&*topic.name, partition.index),
                offset: status.map(|status| status.destination_offset),
                lag: comparable
                    .and_then(|it| Some(it.last_source_offset?.0.saturating_sub(it.destination_offset.0).max(0))),
                lag_age_ms: comparable.and_then(|status| status.source_age_ms),
                open_transactions: status.map(|status| status.open_transactions),
            }
        });
        let points = points.collect::<Vec<_>>();
        self.points.retain(|point| !names.contains(&*point.partition.topic));
        self.points.extend(points);
        self.topics.extend(names.iter().cloned());
        self.sync_faults = mirror.sync_faults();
        names
    }

    async fn stop(&mut self, admin: &Admin, progress: &dyn Progress<Waiting>) -> Result<(), Error> {
        let name = self.mirror.clone();
        // The mirror can create a topic until its phase changes, so this repeats for any that appear.
        loop {
            let mirror = match self.is_forced {
                true => describe_one(admin, &name).await?,
                false => self.catch_up(admin, progress).await?,
            };
            let topics = self.record(&mirror);
            self.is_applied = true;
            if self.ends_mirror {
                set_phase(admin, &name, Phase::Stopped).await?;
            }
            let next = |current: Option<&TopicMirror>| match current {
                Some(current) if current.name == name && current.state < TopicState::Stopping => {
                    Some(current.stopping())
                }
                other => other.cloned(),
            };
            let revisions = update(admin, topics, next).await?;
            let unfinished = |topic: &MirrorTopic, partition: &MirrorPartition| {
                let follows = partition.status.as_ref().is_some_and(|status| status.revision >= topic.mirror.revision);
                (topic.mirror.is_read_only() || !follows).then_some("the topic is not writable yet")
            };
            let stopped = confirm(admin, &name, &revisions, self.timeout, progress, unfinished).await?;
            if self.read_only(&stopped).next().is_none() {
                return Ok(());
            }
        }
    }

    /// Waits until the partitions are ready, and the rest has been copied once more since then.
    async fn catch_up(&self, admin: &Admin, progress: &dyn Progress<Waiting>) -> Result<Mirror, Error> {
        let mut ready: Option<Ready> = None;
        let pending = |mirror: &Mirror, requested: Instant| {
            let blockers = |topic: &MirrorTopic, partition: &MirrorPartition| {
                stop_blocker(&topic.mirror, partition.status.as_ref())
            };
            let lines = reasons(self.partitions(mirror), |topic, partition| {
                let blocker = blockers(topic, partition)?;
                Some(partition.reason().unwrap_or_else(|| explain(&blocker)))
            });
            // Waiting does not help with these.
            let is_hopeless = self.partitions(mirror).any(|(topic, partition)| match blockers(topic, partition) {
                Some(StopBlocker::Fault(fault)) => fault.kind.needs_operator(),
                blocker => blocker == Some(StopBlocker::Paused),
            });
            if is_hopeless {
                return Err(self.not_caught_up(lines));
            }
            if !lines.is_empty() {
                ready = None;
                return Ok(lines);
            }
            let adds_topics = self.ends_mirror && mirror.config.phase == Phase::Active;
            if !adds_topics && !self.read_only(mirror).any(MirrorTopic::is_copying) {
                return Ok(Vec::new());
            }
            if self.lacks_metadata(mirror, adds_topics) {
                return Err(self.not_caught_up(mirror.sync_faults()));
            }
            let ends = self.partitions(mirror).map(|(_, partition)| partition.status.as_ref()?.source_offset).collect();
            let idle = self.partitions(mirror).map(|(topic, partition)| {
                partition.status.as_ref().filter(|_| topic.is_copying())?.source_unchanged_ms
            });
            let idle = idle.collect::<Vec<_>>();
            let Ready { since, idle: idle_before, .. } = match &ready {
                Some(known)
                    if known.ends == ends && known.idle.iter().zip(&idle).all(|(before, now)| before <= now) =>
                {
                    known
                }
                _ => ready.insert(Ready { since: Instant::now(), ends, idle: idle.clone() }),
            };
            let mut lines = pending_syncs(mirror, requested.saturating_duration_since(*since), adds_topics);
            // A silent source broker leaves the status unchanged, while its successor may take writes.
            if idle_before.iter().zip(&idle).any(|(before, now)| now.is_some() && before == now) {
                lines.push("the source has not confirmed its end offsets yet".to_owned());
            }
            Ok(lines)
        };
        match poll(admin, &self.mirror, Instant::now() + self.timeout, progress, pending).await? {
            (mirror, reasons) if reasons.is_empty() => Ok(mirror),
            (_, reasons) => Err(self.not_caught_up(reasons)),
        }
    }

    /// Whether a topic, a group or the ACLs cannot be copied. A round that skips them still counts as successful.
    fn lacks_metadata(&self, mirror: &Mirror, is_whole: bool) -> bool {
        let is_selected = |name: &String| self.patterns.as_ref().is_none_or(|patterns| patterns.matches(name));
        mirror.sync_statuses().any(|(_, sync)| {
            // An omitted fault may be a lasting one, of any resource.
            if sync.faults.omitted > 0 && (is_whole || sync.task != SyncTask::Acls) {
                return true;
            }
            let mut lasting = sync.faults.items.iter().filter(|item| item.fault.kind.needs_operator());
            lasting.any(|item| match sync.task {
                SyncTask::Topics => item.resource.as_ref().is_none_or(is_selected),
                SyncTask::Acls => is_whole,
                SyncTask::Offsets | SyncTask::Unknown => true,
            })
        })
    }

    fn not_caught_up(&self, reasons: Vec<String>) -> Error {
        let mirror = self.mirror.clone();
        match self.is_applied {
            true => MirrorGuard::Unconfirmed { mirror, reasons }.into(),
            false => MirrorGuard::NotCaughtUp { mirror, reasons }.into(),
        }
    }
}

fn explain(blocker: &StopBlocker) -> String {
    match blocker {
        StopBlocker::Fault(fault) => fault.detail.clone(),
        StopBlocker::Paused => "paused; resume the mirror first".to_owned(),
        StopBlocker::Unsettled => "the log is still being aligned with the source's".to_owned(),
        StopBlocker::SourceUnknown => "the end offset at the source is unknown".to_owned(),
        StopBlocker::Lag(_) => "records are still being copied".to_owned(),
        StopBlocker::OpenTransaction => "a transaction is open at the source".to_owned(),
        StopBlocker::SourceActive => format!("the source has not been idle for {} s", QUIET_MS / 1000),
    }
}

/// The recurring tasks without a successful round that started within `period`.
fn pending_syncs(mirror: &Mirror, period: Duration, adds_topics: bool) -> Vec<String> {
    let is_done = |sync: &SyncStatus, task| {
        sync.task == task && sync.last_success_age_ms.is_some_and(|age| u128::from(age) < period.as_millis())
    };
    let mut lines = Vec::new();
    for (id, syncs) in &mirror.syncs {
        if !syncs.iter().flatten().any(|sync| is_done(sync, SyncTask::Offsets)) {
            lines.push(format!("broker {id} has not copied the latest committed offsets yet"));
        }
    }
    let copies_acls = adds_topics && !mirror.config.acl_principals.is_empty();
    for (task, what, is_needed) in
        [(SyncTask::Topics, "topics and partitions", true), (SyncTask::Acls, "ACLs", copies_acls)]
    {
        if is_needed && !mirror.sync_statuses().any(|(_, sync)| is_done(sync, task)) {
            lines.push(format!("the latest {what} have not been copied yet"));
        }
    }
    if !lines.is_empty() {
        lines.extend(mirror.sync_faults());
    }
    lines
}

impl Plan for &mut StopPlan {
    type Warning = Infallible;
    type Event = Waiting;
    type Outcome = ();

    fn changes(&self) -> Vec<Change> {
        self.topics
            .iter()
            .map(|topic| Change::new(topic, Value::State("read-only"), Value::State("writable")))
            .collect()
    }

    async fn apply(self, admin: &Admin, progress: &dyn Progress<Waiting>) -> Result<(), Error> {
        cancellable(progress, self.stop(admin, progress)).await
    }
}

impl ToJson for StopPlan {
    fn to_json(&self) -> Json {
        let partitions = self.points.iter().map(|point| {
            json!({
                "topic": point.partition.topic,
                "partition": point.partition.partition,
                "destination_offset": point.offset.map(|offset| offset.0),
                "last_known_lag": point.lag,
                "last_known_lag_age_ms": point.lag_age_ms,
                "open_transactions": point.open_transactions,
            })
        });
        json!({
            "mirror": self.mirror,
            "executed": self.is_applied,
            "forced": self.is_forced,
            "topics": self.topics.iter().collect::<Vec<_>>(),
            "partitions": partitions.collect::<Json>(),
            "not_copied": self.sync_faults,
        })
    }
}
