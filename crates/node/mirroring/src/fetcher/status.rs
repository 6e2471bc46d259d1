//! The status of mirror partitions, for tools and metrics. It never waits for a worker.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use metadata::mirror::TopicState;
use protocol::{
    sorted::SortedMap,
    status::{MirrorFault, MirrorFaultKind, MirrorPartitionStatus, MirrorTopicStatus},
    types::{Monotonic, OffsetRange},
};
use replica_manager::{MirrorPosition, MirrorTerm};
use replication::mirror::Progress;
use server_common::metrics::Counter;

use super::{MirrorFetcherManager, Tracked};

/// After this long without a response, facts about the source are unknown.
const MAX_AGE_MS: u64 = 15_000;

/// What this node has copied of one topic.
#[derive(Debug, Default)]
pub struct MirrorTraffic {
    pub bytes: Counter,
    /// Offsets that the source deleted before they were copied.
    pub skipped_offsets: Counter,
}

/// When a fetch session last had a response. That confirms the ends of all partitions that it does not mention.
#[derive(Debug, Default)]
pub(super) struct Heartbeat(AtomicU64);

impl Heartbeat {
    pub(super) fn set(&self, at: Monotonic) {
        self.0.store(at.0, Ordering::Release);
    }

    pub(super) fn get(&self) -> Monotonic {
        Monotonic(self.0.load(Ordering::Acquire))
    }
}

/// Whether the source of a stopped topic has been written to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum SourceWrites {
    #[default]
    Unknown,
    None,
    Since(Monotonic),
}

/// What a worker last knew about a partition.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) term: MirrorTerm,
    pub(super) progress: Progress,
    pub(super) heartbeat: Option<Arc<Heartbeat>>,
    pub(super) is_aligned: bool,
    /// Whether the last comparison still holds.
    pub(super) is_copying: bool,
    pub(super) fault: Option<MirrorFault>,
    pub(super) skipped: Option<OffsetRange>,
    pub(super) unverified: Option<OffsetRange>,
    pub(super) writes: SourceWrites,
}

impl Tracked {
    fn status(&self, position: &MirrorPosition, now: Monotonic) -> MirrorPartitionStatus {
        let (readiness, high_watermark) = (&position.readiness, position.high_watermark);
        let (mirror, guard) = (&readiness.mirror, self.report.lock());
        let report = guard.as_ref().filter(|report| report.term.mirror.name == mirror.name);
        let current =
            report.filter(|report| report.term.epoch == readiness.leader_epoch && report.term.mirror == *mirror);
        let is_settled = match mirror.state {
            TopicState::LogAlignment => current.is_some_and(|report| report.is_aligned),
            TopicState::Mirroring => current.is_some_and(|report| report.is_copying),
            TopicState::Stopping => readiness.is_reset_committed,
            _ => true,
        };
        let mut status = MirrorPartitionStatus {
            partition: self.partition.index(),
            revision: mirror.revision,
            is_settled: is_settled && !readiness.is_truncation_pending,
            destination_offset: high_watermark,
            open_transactions: readiness.open_transactions,
            stable_offsets: Some(position.stable_offsets.clone()),
            has_holes: Some(position.has_holes),
            skipped: current.and_then(|report| report.skipped.clone()),
            unverified: current.and_then(|report| report.unverified.clone()),
            ..MirrorPartitionStatus::default()
        };
        let Some(report) = report else { return status };
        let mut progress = report.progress;
        if let Some(heartbeat) = &report.heartbeat {
            progress.confirm(heartbeat.get());
        }
        let ms = |from: Monotonic, to: Monotonic| u64::try_from(to.since(from).as_millis()).unwrap_or(u64::MAX);
        let age_ms = ms(progress.seen_at().unwrap_or(progress.began_at), now);
        status.last_source_offset = progress.source_end();
        status.source_age_ms = progress.seen_at().map(|_| age_ms);
        status.fault = current.and_then(|report| report.fault.clone());
        let is_stopped = !mirror.is_copying();
        if age_ms > MAX_AGE_MS && !is_stopped {
            let detail = format!("the source has not responded for {} seconds", age_ms / 1000);
            status.fault.get_or_insert(MirrorFault { kind: MirrorFaultKind::Unreachable, detail });
        }
        let Some(end) = progress.source_end().filter(|_| age_ms <= MAX_AGE_MS) else {
            return status;
        };
        status.source_offset = Some(end);
        status.source_unchanged_ms = u64::try_from(progress.idle().as_millis()).ok();
        let is_diverged = status.fault.as_ref().is_some_and(|it| matches!(it.kind, MirrorFaultKind::Diverged { .. }));
        status.lag_ms = match current.map(|report| report.writes).unwrap_or_default() {
            SourceWrites::Since(at) => Some(ms(at, now).max(1)),
            SourceWrites::None => Some(0),
            // Offsets only show lag if both logs have the same history.
            SourceWrites::Unknown if is_stopped || is_diverged => None,
            SourceWrites::Unknown if high_watermark >= end => Some(0),
            SourceWrites::Unknown => {
                Some(ms(progress.committed_at(high_watermark).unwrap_or(progress.began_at), now).max(1))
            }
        };
        status
    }
}

impl MirrorFetcherManager {
    fn tracked_mirror_partitions(&self) -> Vec<Arc<Tracked>> {
        self.tracked.lock().values().cloned().collect()
    }

    /// The mirror partitions that this node leads, by mirror. Those whose logs are not open or stalled are missing.
    ///
    /// For a stopped topic, `lag_ms` is the time since its source was first seen to be written to, and 0 if it was not.
    #[must_use]
    pub fn mirror_topics(&self, now: Monotonic) -> SortedMap<String, Vec<MirrorTopicStatus>> {
        let mut mirrors: SortedMap<String, Vec<MirrorTopicStatus>> = SortedMap::new();
        for tracked in self.tracked_mirror_partitions() {
            let Some(position) = tracked.partition.mirror_position() else { continue };
            let (topics, name) =
                (mirrors.entry(position.readiness.mirror.name.clone()).or_default(), tracked.partition.topic());
            let status = tracked.status(&position, now);
            match topics.last_mut().filter(|last| last.topic == name) {
                Some(topic) => topic.partitions.push(status),
                None => topics.push(MirrorTopicStatus { topic: name.to_owned(), partitions: vec![status] }),
            }
        }
        mirrors.values_mut().for_each(|topics| topics.sort_by(|one, other| one.topic.cmp(&other.topic)));
        mirrors
    }

    /// The counters of the topics in [`mirror_topics`](Self::mirror_topics), by topic.
    #[must_use]
    pub fn mirror_traffic(&self) -> SortedMap<String, Arc<MirrorTraffic>> {
        let tracked = self.tracked_mirror_partitions();
        tracked.iter().map(|it| (it.partition.topic().to_owned(), Arc::clone(&it.traffic))).collect()
    }
}
