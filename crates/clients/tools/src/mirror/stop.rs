//! Makes mirror topics writable: once they have everything, or at once if the source is lost.

use std::{convert::Infallible, ops::Range, time::Duration};

use client::Admin;
use metadata::mirror::{
    Omissions, Patterns, Phase, Released, TopicMirror, TopicState,
    readiness::{Awaited, Next, Observation, PlannedStop, QUIET_MS, StopBlocker, stop_blocker},
};
use protocol::{
    sorted::SortedSet,
    status::{Impact, MirrorFaultKind, SyncTask},
    types::{Monotonic, Offset, TopicPartition},
};
use serde_json::{Value as Json, json};
use tokio::time::Instant;
use tools_common::{Change, Error, Plan, Progress, ToJson, Value, cancellable, human};

use super::{
    Mirror, MirrorGuard, MirrorPartition, MirrorTopic, PartitionState, Waiting,
    report::{self, describe_one},
    transition::{confirm, poll, reasons, set_phase, set_released, update},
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

#[derive(Debug)]
pub struct StopPlan {
    pub mirror: String,
    pub is_forced: bool,
    /// The topics that become writable.
    pub topics: SortedSet<String>,
    pub points: Vec<StopPoint>,
    /// What the stop leaves behind, apart from the lag in `points`. One line for each reason.
    pub not_copied: Vec<String>,
    omissions: Omissions,
    /// Whether the copying of new topics and of ACLs ends too.
    pub ends_mirror: bool,
    /// The new `topics.released`, if a partial stop changes it.
    released: Option<Released>,
    /// `None` for the whole mirror.
    patterns: Option<Patterns>,
    /// The topics in `LOG_ALIGNMENT` that the source has.
    aligning: Vec<String>,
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
        let aligning = selected.iter().filter(|topic| topic.mirror.state == TopicState::LogAlignment);
        let read_only = mirror.topics.iter().filter(|it| it.mirror.is_read_only()).count();
        let undoes_start = read_only > 0 && aligning.clone().count() == read_only;
        let before = &mirror.config.topics_released;
        let mut plan = Self {
            mirror: name.to_owned(),
            is_forced,
            topics: SortedSet::new(),
            points: Vec::new(),
            not_copied: Vec::new(),
            omissions: Omissions::default(),
            ends_mirror: (patterns.is_none() || undoes_start) && mirror.config.phase != Phase::Stopped,
            released: patterns.map(|patterns| before.with(patterns)).filter(|released| released != before),
            patterns: patterns.cloned(),
            aligning: aligning.filter(|topic| topic.is_copying()).map(|topic| topic.name.clone()).collect(),
            timeout,
            is_applied: false,
        };
        plan.record(&mirror);
        if !is_forced {
            plan.check(&mirror)?;
        }
        Ok(plan)
    }

    /// Whether it would change nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.topics.is_empty() && !self.ends_mirror && self.released.is_none()
    }

    /// Fails if a planned stop cannot succeed without an operator, so that a dry run tells before the source is fenced.
    fn check(&self, mirror: &Mirror) -> Result<(), Error> {
        let mut stop = PlannedStop::new(self.patterns.clone());
        let seen = self.observe(mirror, Monotonic::default(), Monotonic::default());
        let has_holes =
            seen.partitions.iter().any(|(topic, status)| stop_blocker(topic, *status) == Some(StopBlocker::Holes));
        match has_holes || stop.next(&seen) == Next::Reject {
            true => Err(self.not_caught_up(self.lasting_obstacles(mirror, &stop.obstacles(&seen)))),
            false => Ok(()),
        }
    }

    /// Fails if the source must not be fenced yet. Two clusters that both align a topic wait for each other.
    pub fn check_before_fencing(&self) -> Result<(), Error> {
        if self.is_forced || self.aligning.is_empty() {
            return Ok(());
        }
        Err(self.not_caught_up(vec![format!(
            "{}: {}",
            human::abridged(&self.aligning),
            explain(&StopBlocker::Unsettled)
        )]))
    }

    fn observe<'a>(&self, mirror: &'a Mirror, requested: Monotonic, received: Monotonic) -> Observation<'a> {
        let partitions = self.partitions(mirror).map(|(topic, partition)| (&topic.mirror, partition.status.as_ref()));
        let syncs = mirror.syncs.iter().map(|(id, syncs)| (*id, syncs.as_deref().unwrap_or_default()));
        Observation {
            config: &mirror.config,
            partitions: partitions.collect(),
            syncs: syncs.collect(),
            requested,
            received,
        }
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
        self.omissions = mirror.omissions().concerning(self.patterns.as_ref());
        // A planned stop waits for what is only delayed.
        let is_left = |impact| self.is_forced || impact != Impact::Delay;
        self.omissions.retain(|_, it| is_left(it.impact()) && it.fault.kind != MirrorFaultKind::Released);
        self.not_copied = report::problems(self.partitions(mirror), &self.omissions);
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
            if let Some(released) = self.released.as_ref().filter(|it| **it != mirror.config.topics_released) {
                set_released(admin, &self.mirror, released).await?;
            }
            let topics = self.record(&mirror);
            self.is_applied = true;
            if self.ends_mirror {
                set_phase(admin, &name, Phase::Stopped).await?;
            }
            let next = |_: &str, current: Option<&TopicMirror>| match current {
                Some(current) if current.name == name && current.is_copying() => Some(current.stopping()),
                other => other.cloned(),
            };
            let revisions = update(admin, topics, next).await?;
            let unfinished = |topic: &MirrorTopic, partition: &MirrorPartition| {
                let follows = partition.status.as_ref().is_some_and(|status| status.revision >= topic.mirror.revision);
                let is_writable = partition.state == PartitionState::Topic(TopicState::Stopped);
                (!is_writable || !follows).then_some("not writable yet")
            };
            let stopped = confirm(admin, &name, &revisions, self.timeout, progress, unfinished).await?;
            if self.read_only(&stopped).next().is_none() {
                return Ok(());
            }
        }
    }

    /// Waits until a planned stop is safe. If it gives up, the mirror keeps all its names.
    async fn catch_up(&self, admin: &Admin, progress: &dyn Progress<Waiting>) -> Result<Mirror, Error> {
        let (mut stop, deadline) = (PlannedStop::new(self.patterns.clone()), Instant::now() + self.timeout);
        let start = Instant::now();
        let (next, mirror) = self.wait(admin, &mut stop, start..deadline, progress).await?;
        if next == Next::Stop {
            return Ok(mirror);
        }
        if let Some(released) = &self.released {
            set_released(admin, &self.mirror, released).await?;
        }
        let result = self.wait(admin, &mut stop, start..deadline, progress).await;
        if result.is_err() && self.released.is_some() && !self.is_applied {
            set_released(admin, &self.mirror, &mirror.config.topics_released).await?;
        }
        Ok(result?.1)
    }

    /// Waits until `stop` can proceed.
    async fn wait(
        &self,
        admin: &Admin,
        stop: &mut PlannedStop,
        period: Range<Instant>,
        progress: &dyn Progress<Waiting>,
    ) -> Result<(Next, Mirror), Error> {
        let (mut last, since_start) = (Next::Reject, |at: Instant| Monotonic::default() + (at - period.start));
        let pending = |mirror: &Mirror, requested: Instant| {
            let seen = self.observe(mirror, since_start(requested), since_start(Instant::now()));
            last = stop.next(&seen);
            let explain = |awaited: &Awaited| match awaited {
                Awaited::Partitions => self.blockers(mirror, |_| true),
                Awaited::Round(_, Some(id)) => {
                    vec![format!("broker {id} has not copied the latest committed offsets yet")]
                }
                Awaited::Round(SyncTask::Acls, _) => vec!["the latest ACLs have not been copied yet".to_owned()],
                Awaited::Round(..) => vec!["the latest topics and partitions have not been copied yet".to_owned()],
                Awaited::Omissions => report::lines(&stop.obstacles(&seen)),
                Awaited::SourceEnds => vec!["the source has not confirmed its end offsets yet".to_owned()],
            };
            match &last {
                Next::Reject => Err(self.not_caught_up(self.lasting_obstacles(mirror, &stop.obstacles(&seen)))),
                Next::Wait(awaited) => Ok(awaited.iter().flat_map(explain).collect()),
                Next::Release | Next::Stop => Ok(Vec::new()),
            }
        };
        match poll(admin, &self.mirror, period.end, progress, pending).await? {
            (mirror, reasons) if reasons.is_empty() => Ok((last, mirror)),
            (_, reasons) => Err(self.not_caught_up(reasons)),
        }
    }

    fn blockers(&self, mirror: &Mirror, is_shown: impl Fn(&StopBlocker) -> bool) -> Vec<String> {
        reasons(self.partitions(mirror), |topic, partition| {
            let blocker = stop_blocker(&topic.mirror, partition.status.as_ref()).filter(&is_shown)?;
            Some(partition.reason().unwrap_or_else(|| explain(&blocker)))
        })
    }

    fn lasting_obstacles(&self, mirror: &Mirror, obstacles: &Omissions) -> Vec<String> {
        let mut obstacles = obstacles.clone();
        obstacles.retain(|_, omission| omission.impact() >= Impact::Retry);
        let is_lasting =
            |it: &StopBlocker| matches!(it, StopBlocker::Fault(_) | StopBlocker::Paused | StopBlocker::Holes);
        [self.blockers(mirror, is_lasting), report::lines(&obstacles)].concat()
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
        StopBlocker::Holes => "corrupt or missing records have to be repaired first".to_owned(),
        StopBlocker::Unsettled => "the log is still being aligned with the source's".to_owned(),
        StopBlocker::SourceUnknown => "the end offset at the source is unknown".to_owned(),
        StopBlocker::Lag(_) => "records are still being copied".to_owned(),
        StopBlocker::OpenTransaction => "a transaction is open at the source".to_owned(),
        StopBlocker::SourceActive => format!("the source has not been idle for {} s", QUIET_MS / 1000),
    }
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
            "not_copied": self.not_copied,
            "omissions": super::json::omissions(&self.omissions),
        })
    }
}
