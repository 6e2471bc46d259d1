//! A round that copies the committed offsets of the groups that this broker coordinates.
//!
//! It reads the source's offsets first, and then waits until each partition's leader has heard from the source again.
//! An offset means the same record here only while our log is a prefix of the source's, and an older status could not
//! rule out that the source diverged before the commit. The coordinator decides what to write.
//!
//! It also waits for all other partitions to catch up, because a job's commit implies that its output was written. That
//! wait is bounded, so that the groups of a lagging mirror still get offsets.

use std::{
    sync::Arc,
    task::{Poll, ready},
};

use coordinator::{
    KeyHash,
    group::{MirroredOffset, NotMirrored, Response},
};
use metadata::{
    image::TopicImage,
    mirror::{TopicMirror, TopicState},
    topic_name::CONSUMER_OFFSETS,
};
use protocol::{
    ErrorCode,
    messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse},
    sorted::SortedMap,
    status::{MirrorFault, MirrorFaultKind, MirrorPartitionStatus, SyncFault, SyncTask},
    types::{Monotonic, Offset},
};
use server_common::PendingResult;

use self::reader::{BrokerReader, SourceOffsets};
use super::{
    METADATA_VERSION, MirrorContext, elapsed_ms, fault, fault_of,
    leaders::LeaderPoll,
    require_cluster_id,
    rounds::{Round, Scope},
};
use crate::source_client::{self, SourceRequest, Target};

mod reader;

/// The shortest pause before a poll of the leaders.
const POLL_MS: u64 = 300;
/// How long a round waits for leaders that have not heard from the source, or have not caught up.
const CONFIRM_MS: u64 = 5_000;

/// The approximate size of one write, well below the default `message.max.bytes`.
const BATCH_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(super) enum OffsetsRound {
    #[default]
    Start,
    Bootstrapping(SourceRequest),
    Reading(Vec<BrokerReader>, SourceOffsets),
    Confirming {
        offsets: SourceOffsets,
        read_at: Monotonic,
        due: Monotonic,
        leaders: Option<LeaderPoll>,
    },
    Writing(Vec<PendingResult<Response>>),
}

impl Round for OffsetsRound {
    const TASK: SyncTask = SyncTask::Offsets;

    fn poll(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) -> Poll<Result<(), MirrorFault>> {
        let now = cx.now.mono;
        loop {
            *self = match self {
                Self::Start => {
                    let mirror = &scope.mirror;
                    if mirror.groups_include.is_empty() || !cx.has_topics_in(mirror, &[TopicState::Mirroring]) {
                        return scope.idle();
                    }
                    let topic = MetadataRequestTopic { name: Some(CONSUMER_OFFSETS.into()), ..Default::default() };
                    let request = MetadataRequest {
                        topics: Some(vec![topic]),
                        allow_auto_topic_creation: false,
                        ..MetadataRequest::default()
                    };
                    Self::Bootstrapping(cx.send(&mut scope.client, Target::Any, request, METADATA_VERSION))
                }
                Self::Bootstrapping(request) => {
                    let response = ready!(cx.receive(&mut scope.client, request))?;
                    let readers = readers(cx, scope, &source_client::decode::<MetadataRequest<'_>>(&response)?)?;
                    Self::Reading(readers, SourceOffsets::default())
                }
                Self::Reading(readers, offsets) => {
                    readers.retain_mut(|reader| {
                        let Poll::Ready(result) = reader.poll(cx, scope, offsets) else { return true };
                        scope.faults.extend(result.err().map(|fault| SyncFault { resource: None, fault }));
                        false
                    });
                    if !readers.is_empty() {
                        return Poll::Pending;
                    }
                    if offsets.by_topic.is_empty() {
                        return Poll::Ready(Ok(()));
                    }
                    let offsets = std::mem::take(offsets);
                    Self::Confirming { offsets, read_at: now, due: now.plus_ms(POLL_MS), leaders: None }
                }
                Self::Confirming { offsets, read_at, due, leaders } => {
                    ready!(cx.sleep_until(*due));
                    let poll = leaders.get_or_insert_with(|| {
                        let topics = mirroring_topics(cx, scope);
                        LeaderPoll::send(cx, topics.iter().map(|(topic, _)| &*topic.name))
                    });
                    ready!(poll.poll(cx));
                    let waited_ms = elapsed_ms(*read_at, now);
                    let is_overdue = waited_ms >= CONFIRM_MS;
                    let is_ready = is_overdue || has_caught_up(cx, scope, poll, *read_at);
                    let confirmed = is_ready.then(|| confirm(cx, scope, offsets, poll, *read_at));
                    let Some(confirmed) = confirmed.filter(|confirmed| is_overdue || !confirmed.is_waiting) else {
                        // Each poll returns the status of every partition, so the pauses grow.
                        let pause_ms = (waited_ms / 2).max(POLL_MS).min(CONFIRM_MS - waited_ms);
                        (*due, *leaders) = (now.plus_ms(pause_ms), None);
                        continue;
                    };
                    scope.faults.extend(confirmed.faults);
                    Self::Writing(write(cx, confirmed.offsets))
                }
                Self::Writing(writes) => {
                    while let Some(pending) = writes.last_mut() {
                        let result = match ready!(pending.poll(cx.channel.waker)) {
                            Ok(Response::MirrorOffsets(result)) => result,
                            _ => Err(ErrorCode::NOT_COORDINATOR),
                        };
                        report(result, &mut scope.faults);
                        writes.pop();
                    }
                    return Poll::Ready(Ok(()));
                }
            };
        }
    }
}

fn readers(
    cx: &MirrorContext<'_>,
    scope: &mut Scope,
    metadata: &MetadataResponse<'_>,
) -> Result<Vec<BrokerReader>, MirrorFault> {
    scope.client.update(metadata)?;
    require_cluster_id(&scope.mirror)?;
    let brokers = scope.client.brokers().collect::<Vec<_>>();
    // No broker lists the groups of an offline partition. The topic is visible only with permission to describe it.
    let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    if brokers.is_empty() || partitions.any(|partition| !brokers.contains(&partition.leader_id)) {
        let fault = fault(MirrorFaultKind::Unreachable, "a group coordinator of the source is offline");
        scope.faults.push(SyncFault { resource: None, fault });
    }
    Ok(brokers.into_iter().map(|id| BrokerReader::new(cx, &mut scope.client, id)).collect())
}

fn mirroring_topics<'a>(cx: &MirrorContext<'a>, scope: &Scope) -> Vec<(&'a TopicImage, TopicMirror)> {
    let mut topics = Vec::new();
    for name in cx.image.configs.mirror_topics() {
        let member = cx.member(&scope.mirror, name).filter(|member| member.state == TopicState::Mirroring);
        let Some((topic, member)) = cx.image.topics.by_name(name).zip(member) else { continue };
        let topic: &TopicImage = topic;
        topics.push((topic, member));
    }
    topics
}

/// Whether the mirror has everything that the source had at `read_at`.
fn has_caught_up(cx: &MirrorContext<'_>, scope: &Scope, leaders: &LeaderPoll, read_at: Monotonic) -> bool {
    let since_ms = elapsed_ms(read_at, leaders.sent_at);
    mirroring_topics(cx, scope).iter().all(|(topic, member)| {
        topic.partitions.keys().all(|partition| !is_awaited(leaders.status(topic, *partition, member), since_ms))
    })
}

/// Whether a partition has not been caught up within the last `since_ms`. Waiting does not help one that has failed.
fn is_awaited(status: Option<&MirrorPartitionStatus>, since_ms: u64) -> bool {
    let Some(status) = status else { return true };
    let has_failed = status.fault.as_ref().is_some_and(|fault| fault.kind.needs_operator());
    // A lag of 0 is only as recent as the source's last response.
    let is_recent = [status.lag_ms, status.source_age_ms].into_iter().all(|ms| ms.is_some_and(|ms| ms <= since_ms));
    !has_failed && !is_recent
}

/// Whether offsets can be copied for a partition.
#[derive(Debug, PartialEq)]
enum Verdict {
    /// Up to this high watermark.
    Copy(Offset),
    /// No: the partition has failed, and reports that itself.
    Failed,
    /// Not in this round.
    Blocked(MirrorFault),
    /// A later status may tell.
    Unknown,
}

/// `status` was requested `elapsed_ms` after the source's offsets were read.
fn verdict(status: Option<&MirrorPartitionStatus>, elapsed_ms: u64) -> Verdict {
    let Some(status) = status else { return Verdict::Unknown };
    let is_prefix = status.is_settled
        && status.source_age_ms.is_some_and(|age_ms| age_ms <= elapsed_ms)
        && status.source_offset.is_some_and(|end| end >= status.destination_offset);
    match &status.fault {
        Some(fault) if fault.kind.needs_operator() => Verdict::Failed,
        Some(fault) => Verdict::Blocked(fault.clone()),
        None if is_prefix => Verdict::Copy(status.destination_offset),
        None => Verdict::Unknown,
    }
}

#[derive(Default)]
struct Confirmed {
    offsets: Vec<MirroredOffset>,
    faults: Vec<SyncFault>,
    /// Whether another poll may confirm more partitions.
    is_waiting: bool,
}

fn confirm(
    cx: &MirrorContext<'_>,
    scope: &Scope,
    offsets: &SourceOffsets,
    leaders: &LeaderPoll,
    read_at: Monotonic,
) -> Confirmed {
    let mut confirmed = Confirmed::default();
    for (name, partitions) in &offsets.by_topic {
        let member = cx.member(&scope.mirror, name).filter(|member| member.state == TopicState::Mirroring);
        let Some((topic, member)) = cx.image.topics.by_name(name).zip(member) else { continue };
        for (&partition, commits) in partitions {
            match verdict(leaders.status(topic, partition, &member), elapsed_ms(read_at, leaders.sent_at)) {
                Verdict::Copy(high_watermark) => {
                    confirmed.offsets.extend(commits.iter().map(|(group, commit)| MirroredOffset {
                        group: Arc::clone(group),
                        topic: Arc::clone(name),
                        partition,
                        offset: commit.offset,
                        metadata: commit.metadata.clone(),
                        topic_id: topic.id,
                        high_watermark,
                        revision: member.revision,
                        replaces_before: member.aligned_at,
                    }));
                }
                Verdict::Failed => {}
                Verdict::Blocked(fault) => confirmed.faults.push(fault_of(name, fault)),
                Verdict::Unknown => {
                    let detail = format!("the leader of partition {partition} has not confirmed that it is mirroring");
                    confirmed.faults.push(fault_of(name, fault(MirrorFaultKind::Destination, detail)));
                    confirmed.is_waiting = true;
                }
            }
        }
    }
    confirmed
}

fn write(cx: &MirrorContext<'_>, mut offsets: Vec<MirroredOffset>) -> Vec<PendingResult<Response>> {
    // Keeps most groups within one batch, which is written atomically.
    offsets.sort_by(|a, b| a.group.cmp(&b.group));
    let mut batches = SortedMap::<i32, (Vec<MirroredOffset>, usize)>::new();
    let mut writes = Vec::new();
    for offset in offsets {
        let partition = cx.groups.runtime.partition_at(KeyHash::default().then(&offset.group)).unwrap_or(-1);
        let (batch, bytes) = batches.entry(partition).or_default();
        *bytes += size_of::<MirroredOffset>() + offset.group.len() + offset.topic.len() + offset.metadata.len();
        batch.push(offset);
        if *bytes >= BATCH_BYTES {
            writes.push(cx.groups.mirror_offsets(partition, batch, cx.now));
            batches.remove(&partition);
        }
    }
    writes.extend(batches.iter().map(|(partition, (batch, _))| cx.groups.mirror_offsets(*partition, batch, cx.now)));
    writes
}

fn report(result: Result<Vec<(Arc<str>, NotMirrored)>, ErrorCode>, faults: &mut Vec<SyncFault>) {
    use MirrorFaultKind::{Destination, Unsupported};
    match result {
        Ok(skipped) => faults.extend(skipped.into_iter().map(|(group, reason)| {
            let (kind, detail) = match reason {
                NotMirrored::StateChanged => (Destination, "a topic's mirror state changed during the round"),
                NotMirrored::PendingTransaction => (Destination, "an open transaction here has committed offsets"),
                NotMirrored::ShareGroup => (Unsupported, "a share group here has the same ID"),
                NotMirrored::TooLarge => (Unsupported, "an offset's metadata exceeds offset.metadata.max.bytes"),
            };
            fault_of(&group, fault(kind, detail))
        })),
        Err(error) => {
            let fault = fault(Destination, format!("cannot commit offsets here: {}", error.message()));
            faults.push(SyncFault { resource: None, fault });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_waits_for_partitions_that_have_not_caught_up_since_it_read_the_offsets() {
        let status = |lag_ms, source_age_ms| MirrorPartitionStatus { lag_ms, source_age_ms, ..Default::default() };
        assert!(!is_awaited(Some(&status(Some(100), Some(10))), 100));
        assert!(is_awaited(None, 100));
        for (lag_ms, age_ms) in [(Some(101), Some(10)), (Some(0), Some(101)), (None, Some(10))] {
            assert!(is_awaited(Some(&status(lag_ms, age_ms)), 100), "{lag_ms:?} {age_ms:?}");
        }
        let deleted = Some(fault(MirrorFaultKind::TopicDeleted, ""));
        assert!(!is_awaited(Some(&MirrorPartitionStatus { fault: deleted, ..status(None, None) }), 100));
    }

    #[test]
    fn offsets_are_copied_only_while_the_log_is_known_to_be_a_prefix() {
        let healthy = || MirrorPartitionStatus {
            is_settled: true,
            destination_offset: Offset(7),
            source_offset: Some(Offset(9)),
            source_age_ms: Some(100),
            ..MirrorPartitionStatus::default()
        };
        assert_eq!(verdict(Some(&healthy()), 100), Verdict::Copy(Offset(7)));
        assert_eq!(verdict(Some(&healthy()), 99), Verdict::Unknown, "older than the commit");
        assert_eq!(verdict(None, 100), Verdict::Unknown);
        let with = |kind| MirrorPartitionStatus { fault: Some(fault(kind, "")), ..healthy() };
        for (status, expected) in [
            (MirrorPartitionStatus { is_settled: false, ..healthy() }, Verdict::Unknown),
            (MirrorPartitionStatus { source_offset: Some(Offset(6)), ..healthy() }, Verdict::Unknown),
            (with(MirrorFaultKind::Diverged { offset: Offset(1) }), Verdict::Failed),
            (with(MirrorFaultKind::TopicRecreated), Verdict::Failed),
            (with(MirrorFaultKind::Unreachable), Verdict::Blocked(fault(MirrorFaultKind::Unreachable, ""))),
        ] {
            assert_eq!(verdict(Some(&status), 100), expected);
        }
    }
}
