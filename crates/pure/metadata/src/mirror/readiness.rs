//! When a mirror can stop without leaving anything behind at the source.

use protocol::{
    status::{Impact, MirrorFault, MirrorFaultKind, MirrorPartitionStatus, SyncStatus, SyncTask},
    types::{BrokerId, Monotonic, Offset},
};

use super::{MirrorConfig, Omissions, Patterns, Phase, TopicMirror, TopicState};

/// How long the source's end offset has to stay unchanged before its producers count as stopped.
pub const QUIET_MS: u64 = 5000;

/// Why a partition is not ready for a planned stop, the most lasting reason first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopBlocker {
    Fault(MirrorFault),
    /// Neither records nor committed offsets are being copied.
    Paused,
    /// The log here has corrupt or missing records, which the source may still have.
    Holes,
    /// The leader has not reported on the current revision, or is still comparing or truncating its log.
    Unsettled,
    SourceUnknown,
    Lag(i64),
    OpenTransaction,
    /// The source has taken records within [`QUIET_MS`], or has some that are not committed yet.
    SourceActive,
}

/// `None` if the partition has everything, according to its leader's `status`.
#[must_use]
pub fn stop_blocker(topic: &TopicMirror, status: Option<&MirrorPartitionStatus>) -> Option<StopBlocker> {
    if has_nothing_to_copy(topic, status) {
        return None;
    }
    if topic.state == TopicState::Paused {
        return Some(StopBlocker::Paused);
    }
    let Some(status) = status.filter(|status| status.revision == topic.revision) else {
        return Some(StopBlocker::Unsettled);
    };
    if let Some(fault) = &status.fault {
        return Some(StopBlocker::Fault(fault.clone()));
    }
    if status.has_holes == Some(true) {
        return Some(StopBlocker::Holes);
    }
    if topic.state == TopicState::LogAlignment || !status.is_settled {
        return Some(StopBlocker::Unsettled);
    }
    match status.source_offset.map(|end| end.0.saturating_sub(status.destination_offset.0)) {
        // A new source leader can report an end that it has already passed.
        None | Some(..0) => Some(StopBlocker::SourceUnknown),
        Some(lag @ 1..) => Some(StopBlocker::Lag(lag)),
        Some(0) if status.open_transactions > 0 => Some(StopBlocker::OpenTransaction),
        Some(0) => status.source_unchanged_ms.is_none_or(|ms| ms < QUIET_MS).then_some(StopBlocker::SourceActive),
    }
}

/// Whether a partition has stopped, or its source no longer exists.
fn has_nothing_to_copy(topic: &TopicMirror, status: Option<&MirrorPartitionStatus>) -> bool {
    let fault = status.and_then(|status| status.fault.as_ref()).map(|fault| fault.kind);
    // A stop waits until a copy is marked as an orphan, so that no mirror copies it back.
    let is_orphan = topic.is_orphan && !fault.is_some_and(MirrorFaultKind::needs_operator)
        || topic.state == TopicState::LogAlignment && fault == Some(MirrorFaultKind::TopicDeleted);
    is_orphan || !topic.is_copying()
}

/// What the brokers report about a mirror.
#[derive(Debug)]
pub struct Observation<'a> {
    pub config: &'a MirrorConfig,
    /// The partitions to stop, always in the same order.
    pub partitions: Vec<(&'a TopicMirror, Option<&'a MirrorPartitionStatus>)>,
    /// Of every live broker.
    pub syncs: Vec<(BrokerId, &'a [SyncStatus])>,
    /// When the reports were requested, and when they had all arrived.
    pub requested: Monotonic,
    pub received: Monotonic,
}

/// What a planned stop waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// Some have a [`StopBlocker`].
    Partitions,
    /// A round that began after the partitions were ready. Every broker runs its own for offsets.
    Round(SyncTask, Option<BrokerId>),
    /// See [`PlannedStop::obstacles`].
    Omissions,
    /// A silent source broker leaves the statuses unchanged, while its successor may take writes.
    SourceEnds,
}

/// What a planned stop has to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Waiting does not help.
    Reject,
    Wait(Vec<Awaited>),
    /// Add the patterns to `topics.released`, so that the topics' offsets no longer wait for other topics.
    Release,
    Stop,
}

/// The source's partitions when they were first all ready for a stop.
#[derive(Clone, Debug)]
struct Ready {
    since: Monotonic,
    ends: Vec<Option<Offset>>,
    idle: Vec<Option<u64>>,
}

/// Waits until the partitions are ready, and everything else has been copied once more since then.
#[derive(Clone, Debug)]
pub struct PlannedStop {
    /// `None` for the whole mirror.
    topics: Option<Patterns>,
    ready: Option<Ready>,
    has_released: bool,
}

impl PlannedStop {
    #[must_use]
    pub fn new(topics: Option<Patterns>) -> Self {
        Self { has_released: topics.is_none(), topics, ready: None }
    }

    /// The omissions that keep it from proceeding. ACLs do so only for the whole mirror, which then stops copying them.
    #[must_use]
    pub fn obstacles(&self, seen: &Observation<'_>) -> Omissions {
        let mut all = Omissions::of(seen.syncs.iter().flat_map(|(_, syncs)| *syncs)).concerning(self.topics.as_ref());
        all.retain(|task, omission| {
            omission.impact() > Impact::Note && (task != SyncTask::Acls || self.topics.is_none())
        });
        all
    }

    pub fn next(&mut self, seen: &Observation<'_>) -> Next {
        let is_active = seen.config.phase == Phase::Active;
        let adds_topics = is_active && self.topics.is_none();
        if !adds_topics && !seen.partitions.iter().any(|(topic, _)| topic.is_copying()) {
            return Next::Stop;
        }
        let blockers = seen.partitions.iter().filter_map(|(topic, status)| stop_blocker(topic, *status));
        let (blockers, obstacles) = (blockers.collect::<Vec<_>>(), self.obstacles(seen));
        let is_lasting = |blocker: &StopBlocker| match blocker {
            StopBlocker::Fault(fault) => fault.kind.needs_operator(),
            blocker => *blocker == StopBlocker::Paused,
        };
        if blockers.iter().any(is_lasting) || obstacles.worst() == Some(Impact::Blocker) {
            return Next::Reject;
        }
        if !blockers.is_empty() {
            self.ready = None;
            return Next::Wait(vec![Awaited::Partitions]);
        }
        let (since, is_confirmed) = self.track(seen);
        let period = seen.requested.since(since).as_millis();
        let has_run = |syncs: &[SyncStatus], task| {
            syncs.iter().any(|sync| sync.task == task && sync.round_age_ms().is_some_and(|ms| u128::from(ms) < period))
        };
        let copies_acls = is_active && !seen.config.acl_principals.is_empty();
        let of_manager = [Some(SyncTask::Topics), copies_acls.then_some(SyncTask::Acls)].into_iter().flatten();
        let unfinished = of_manager.filter(|task| !seen.syncs.iter().any(|(_, syncs)| has_run(syncs, *task)));
        let mut awaited = unfinished.map(|task| Awaited::Round(task, None)).collect::<Vec<_>>();
        let has_all_topics = obstacles.iter().all(|(task, _)| task == SyncTask::Offsets);
        if awaited.is_empty() && has_all_topics && !std::mem::replace(&mut self.has_released, true) {
            return Next::Release;
        }
        let unfinished = seen.syncs.iter().filter(|(_, syncs)| !has_run(syncs, SyncTask::Offsets));
        awaited.extend(unfinished.map(|(id, _)| Awaited::Round(SyncTask::Offsets, Some(*id))));
        awaited.extend(obstacles.worst().map(|_| Awaited::Omissions));
        awaited.extend((!is_confirmed).then_some(Awaited::SourceEnds));
        if awaited.is_empty() { Next::Stop } else { Next::Wait(awaited) }
    }

    /// Returns since when the partitions have been ready, and whether the source has confirmed its ends since then.
    fn track(&mut self, seen: &Observation<'_>) -> (Monotonic, bool) {
        let statuses =
            seen.partitions.iter().map(|(topic, status)| status.filter(|_| !has_nothing_to_copy(topic, *status)));
        let (ends, idle): (Vec<_>, Vec<_>) = statuses
            .map(|status| (status.and_then(|it| it.source_offset), status.and_then(|it| it.source_unchanged_ms)))
            .unzip();
        self.ready
            .take_if(|known| known.ends != ends || known.idle.iter().zip(&idle).any(|(before, now)| before > now));
        let ready = self.ready.get_or_insert_with(|| Ready { since: seen.received, ends, idle: idle.clone() });
        (ready.since, ready.idle.iter().zip(&idle).all(|(before, now)| now.is_none() || before != now))
    }
}

#[cfg(test)]
mod tests {
    use protocol::status::{Bounded, Omission};

    use super::*;

    /// What a stop of `topics` does at the end, if the offsets round has an omission in `topic`.
    fn outcome(topics: Option<&str>, kind: MirrorFaultKind, topic: Option<&str>) -> Vec<Next> {
        let config = MirrorConfig::new("dr", &[("bootstrap.servers".to_owned(), "a:1".to_owned())].into()).unwrap();
        let fault = MirrorFault { kind, detail: String::new() };
        let omission = Omission { resource: None, fault, topic: topic.map(Into::into), duration_ms: None };
        let sync = |task, items| SyncStatus {
            task,
            last_success_age_ms: None,
            faults: Bounded { items, omitted: 0 },
            notes: None,
            last_round_age_ms: Some(10),
        };
        let syncs = [sync(SyncTask::Topics, Vec::new()), sync(SyncTask::Offsets, vec![omission])];
        let (member, mut stop) = (
            TopicMirror::new("dr", TopicState::Mirroring),
            PlannedStop::new(topics.map(|it| Patterns::new(it).unwrap())),
        );
        let steps = (0..3).map(|second| {
            let status = MirrorPartitionStatus {
                revision: 1,
                is_settled: true,
                source_offset: Some(Offset::ZERO),
                source_unchanged_ms: Some(QUIET_MS + second),
                ..MirrorPartitionStatus::default()
            };
            let (at, syncs) = (Monotonic::default().plus_ms(second * 1000), vec![(BrokerId(1), &syncs[..])]);
            let partitions = vec![(&member, Some(&status))];
            stop.next(&Observation { config: &config, partitions, syncs, requested: at, received: at })
        });
        let steps = steps.collect::<Vec<_>>();
        assert_ne!(steps[0], Next::Stop, "no round has run since the partition was ready");
        steps[1..].to_vec()
    }

    #[test]
    fn an_omission_holds_up_only_the_stops_that_it_concerns() {
        use MirrorFaultKind::{Authorization, Pending, Skipped};
        let wait = || Next::Wait(vec![Awaited::Omissions]);
        assert_eq!(outcome(None, Skipped, None), [Next::Stop, Next::Stop]);
        assert_eq!(outcome(None, Pending, Some("b")), [wait(), wait()]);
        assert_eq!(outcome(None, Authorization, Some("b")), [Next::Reject, Next::Reject]);
        assert_eq!(outcome(Some("a"), Pending, Some("b")), [Next::Release, Next::Stop]);
        assert_eq!(outcome(Some("a"), Pending, Some("a")), [Next::Release, wait()]);
        assert_eq!(outcome(Some("a"), Authorization, None), [Next::Reject, Next::Reject]);
    }

    #[test]
    fn an_orphan_blocks_no_stop_once_it_is_marked() {
        let fault = Some(MirrorFault { kind: MirrorFaultKind::TopicDeleted, detail: String::new() });
        let status = MirrorPartitionStatus { revision: 1, fault, ..MirrorPartitionStatus::default() };
        let blocks = |state, is_orphan| {
            stop_blocker(&TopicMirror { is_orphan, ..TopicMirror::new("dr", state) }, Some(&status)).is_some()
        };
        assert!(blocks(TopicState::Mirroring, false));
        assert!(!blocks(TopicState::Mirroring, true) && !blocks(TopicState::LogAlignment, false));
    }

    #[test]
    fn every_sign_of_missing_records_blocks_a_stop() {
        let topic = TopicMirror::new("dr", TopicState::Mirroring);
        let ready = MirrorPartitionStatus {
            revision: 1,
            is_settled: true,
            destination_offset: Offset(7),
            source_offset: Some(Offset(7)),
            source_unchanged_ms: Some(QUIET_MS),
            ..MirrorPartitionStatus::default()
        };
        assert_eq!(stop_blocker(&topic, Some(&ready)), None);
        assert_eq!(stop_blocker(&topic, None), Some(StopBlocker::Unsettled));
        let changes: [fn(&mut MirrorPartitionStatus); 10] = [
            |status| status.has_holes = Some(true),
            |status| status.revision = 0,
            |status| status.is_settled = false,
            |status| status.source_offset = None,
            |status| status.source_offset = Some(Offset(6)),
            |status| status.source_offset = Some(Offset(8)),
            |status| status.open_transactions = 1,
            |status| status.source_unchanged_ms = None,
            |status| status.source_unchanged_ms = Some(QUIET_MS - 1),
            |status| status.fault = Some(MirrorFault { kind: MirrorFaultKind::Unreachable, detail: String::new() }),
        ];
        for change in changes {
            let mut status = ready.clone();
            change(&mut status);
            assert!(stop_blocker(&topic, Some(&status)).is_some(), "{status:?}");
        }
        for state in [TopicState::Paused, TopicState::LogAlignment] {
            assert!(stop_blocker(&TopicMirror::new("dr", state), Some(&ready)).is_some(), "{state}");
        }
    }
}
