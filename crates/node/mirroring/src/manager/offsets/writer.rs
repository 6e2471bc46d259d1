//! Passes offsets to the coordinators on this broker, and lists what they do not take.

use std::{
    sync::Arc,
    task::{Poll, ready},
};

use coordinator::{
    KeyHash,
    group::{MirroredOffset, NotMirrored, Response, Skipped},
};
use coordinator_runtime::ShareOffsets;
use metadata::mirror::MirrorConfig;
use protocol::{
    ErrorCode,
    sorted::SortedMap,
    status::{MirrorFaultKind, Omission},
};
use server_common::{PendingResult, Reply};

use super::{checkpoint::Checkpoint, reader::SourceGroups};
use crate::manager::{MirrorContext, fault, omission, omission_in, rounds::Scope};

/// The approximate size of one write, well below the default `message.max.bytes`.
const BATCH_BYTES: usize = 256 << 10;

/// A share group and a topic.
type ShareKey = (Arc<str>, Arc<str>);

/// The start offsets that this process last passed on. They are passed on again only when the source's change, so that
/// a reset here lasts until then.
#[derive(Default)]
pub(super) struct SharesWritten(SortedMap<ShareKey, Vec<MirroredOffset>>);

impl SharesWritten {
    pub(super) fn groups(&self) -> impl Iterator<Item = Arc<str>> {
        self.0.keys().map(|(group, _)| Arc::clone(group))
    }

    /// `topics` are sorted.
    pub(super) fn retain(&mut self, topics: &[Arc<str>]) {
        self.0.retain(|(_, topic), _| topics.binary_search(topic).is_ok());
    }

    /// Lists the start offsets here that the source lacks, and that are not known to be copies. They may be from before
    /// a restart, or this cluster's own, so they are not deleted.
    pub(super) fn unexplained(&self, mirror: &MirrorConfig, idle: &[ShareKey], source: &SourceGroups) -> Vec<Omission> {
        let selected = idle.iter().filter(|(group, _)| source.has_all_listings && mirror.groups_include.matches(group));
        let unknown = selected.filter(|key| !self.0.contains_key(*key) && !source.has_offsets(&key.0, &key.1));
        let notes = unknown.map(|(group, topic)| {
            let detail = format!("it keeps its start offsets in {topic}, although the source shows none");
            omission_in(topic, group, fault(MirrorFaultKind::Differs, detail))
        });
        notes.collect()
    }

    fn has(&self, key: &ShareKey, offsets: &[MirroredOffset]) -> bool {
        let effect = |it: &MirroredOffset| (history(it), it.after(None), it.after(it.offset), it.may_be_ahead);
        self.0.get(key).is_some_and(|written| written.iter().map(effect).eq(offsets.iter().map(effect)))
    }
}

fn history(offset: &MirroredOffset) -> impl Eq + use<> {
    (offset.topic_id, offset.partition, offset.truncated_in, offset.replaces_before)
}

pub(in crate::manager) struct Writer {
    commits: Vec<PendingResult<Response>>,
    /// Without offsets, the group's are being deleted.
    shares: Vec<(ShareKey, Vec<MirroredOffset>, Reply<ErrorCode>)>,
}

impl Writer {
    pub(super) fn new(
        cx: &MirrorContext<'_>,
        scope: &mut Scope,
        offsets: Vec<MirroredOffset>,
        checkpoint: &Checkpoint,
        written: &SharesWritten,
    ) -> Self {
        let source = &checkpoint.groups;
        let is_share = |group: &Arc<str>| source.described.contains(&(Arc::clone(group), true));
        let (starts, commits): (Vec<_>, _) =
            offsets.into_iter().partition(|it| it.offset.is_some() && is_share(&it.group));
        let mut by_topic = SortedMap::<ShareKey, Vec<_>>::new();
        for start in starts {
            by_topic.entry((Arc::clone(&start.group), Arc::clone(&start.topic))).or_default().push(start);
        }
        let of_group = |group: &Arc<str>| ShareOffsets::new(cx.coordinators, Arc::clone(group));
        let mut shares = Vec::new();
        for (key, offsets) in by_topic.into_iter().filter(|(key, offsets)| !written.has(key, offsets)) {
            if cx.has_share_groups {
                let reply = of_group(&key.0).mirror(offsets.clone(), cx.now);
                shares.push((key, offsets, reply));
            } else {
                let fault = fault(MirrorFaultKind::Rejected, "share groups are disabled in this cluster");
                scope.omissions.push(omission_in(&key.1, &key.0, fault));
            }
        }
        // The source also forgets the offsets of a topic that it has deleted, whose copy stays.
        let is_deleted = |(group, topic): &ShareKey| {
            is_share(group) && !source.has_offsets(group, topic) && checkpoint.has_topic(topic)
        };
        for (key, offsets) in written.0.iter().filter(|(key, _)| is_deleted(key)) {
            shares.push((key.clone(), Vec::new(), of_group(&key.0).unmirror(offsets.clone(), cx.now)));
        }
        Self { commits: commit(cx, commits), shares }
    }

    pub(super) fn clear_may_be_ahead(&mut self, cx: &MirrorContext<'_>, topics: &[Arc<str>]) {
        self.commits.extend(cx.coordinators.groups.mirror_caught_up(topics, cx.now));
    }

    pub(super) fn poll(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope, written: &mut SharesWritten) -> Poll<()> {
        while let Some(pending) = self.commits.last_mut() {
            match ready!(pending.poll(cx.channel.waker)) {
                Ok(Response::MirrorOffsets(Ok(skipped))) => scope.omissions.extend(skipped.iter().map(explain)),
                Ok(Response::MirrorOffsets(Err(error))) => scope.omissions.push(failure(error)),
                _ => scope.omissions.push(failure(ErrorCode::NOT_COORDINATOR)),
            }
            self.commits.pop();
        }
        // Each has several steps, which only a poll starts.
        self.shares.retain_mut(|(key, offsets, reply)| {
            let Poll::Ready(error) = poll_reply(cx, reply) else { return true };
            let reason = match error {
                ErrorCode::NONE if !offsets.is_empty() => {
                    written.0.insert(key.clone(), std::mem::take(offsets));
                    return false;
                }
                // A group that has members here, or is gone, no longer follows the source.
                ErrorCode::NONE | ErrorCode::NON_EMPTY_GROUP | ErrorCode::GROUP_ID_NOT_FOUND if offsets.is_empty() => {
                    written.0.remove(key);
                    return false;
                }
                ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC => NotMirrored::Subscribed,
                ErrorCode::GROUP_ID_NOT_FOUND => NotMirrored::OtherType,
                ErrorCode::INVALID_UPDATE_VERSION => NotMirrored::StateChanged,
                error => {
                    scope.omissions.push(omission_in(&key.1, &key.0, failure(error).fault));
                    return false;
                }
            };
            scope.omissions.push(explain(&(Arc::clone(&key.0), Arc::clone(&key.1), reason)));
            false
        });
        if self.shares.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    }
}

fn poll_reply(cx: &MirrorContext<'_>, reply: &mut Reply<ErrorCode>) -> Poll<ErrorCode> {
    match reply {
        Reply::Now(error) => Poll::Ready(*error),
        Reply::Later(operation) => {
            let result = operation.poll(cx.now, cx.channel.waker);
            operation.deadline().into_iter().filter(|_| result.is_pending()).for_each(|at| cx.wake_at(at));
            result.map(|result| result.unwrap_or(ErrorCode::NOT_COORDINATOR))
        }
        Reply::NoResponse | Reply::Close(_) => Poll::Ready(ErrorCode::NOT_COORDINATOR),
    }
}

fn commit(cx: &MirrorContext<'_>, mut offsets: Vec<MirroredOffset>) -> Vec<PendingResult<Response>> {
    // Keeps most groups within one batch, which is written atomically.
    offsets.sort_by(|a, b| a.group.cmp(&b.group));
    let (groups, mut batches) = (&cx.coordinators.groups, SortedMap::<i32, (Vec<MirroredOffset>, usize)>::new());
    let mut writes = Vec::new();
    for offset in offsets {
        let partition = groups.runtime.partition_at(KeyHash::default().then(&offset.group)).unwrap_or(-1);
        let (batch, bytes) = batches.entry(partition).or_default();
        *bytes += size_of::<MirroredOffset>() + offset.group.len() + offset.topic.len() + offset.metadata.len();
        batch.push(offset);
        if *bytes >= BATCH_BYTES {
            writes.push(groups.mirror_offsets(partition, batch, cx.now));
            batches.remove(&partition);
        }
    }
    writes.extend(batches.iter().map(|(partition, (batch, _))| groups.mirror_offsets(*partition, batch, cx.now)));
    writes
}

pub(super) fn failure(error: ErrorCode) -> Omission {
    omission(fault(MirrorFaultKind::Destination, format!("cannot commit offsets here: {}", error.message())))
}

fn explain((group, topic, reason): &Skipped) -> Omission {
    use MirrorFaultKind::{Destination, Differs, Pending, Unsupported};
    let (kind, detail) = match reason {
        NotMirrored::StateChanged => (Pending, format!("the mirror state of {topic} changed during the round")),
        NotMirrored::PendingTransaction => {
            (Destination, format!("an open transaction here has its offsets in {topic}"))
        }
        NotMirrored::OtherType => (Unsupported, "a group of another type has the same ID here".to_owned()),
        NotMirrored::TooLarge => (Unsupported, "an offset's metadata exceeds offset.metadata.max.bytes".to_owned()),
        NotMirrored::Subscribed => {
            (Differs, format!("it keeps its own offsets in {topic}, which its members here consume"))
        }
        NotMirrored::CommittedHere => (
            Differs,
            format!("it keeps the lower offsets in {topic} that were committed here, until the source's change"),
        ),
    };
    omission_in(topic, group, fault(kind, detail))
}
