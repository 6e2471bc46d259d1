//! DeleteRecords (key 21), versions 0–2: moves the start of a log forward.
//!
//! The offset -1 stands for the high watermark. Offsets beyond that, or below -1, are OFFSET_OUT_OF_RANGE. An offset
//! below the start changes nothing. The response always has the resulting start of the log. An offset inside a batch is
//! allowed: the log then starts at that offset, but a fetch from there returns the whole batch.
//!
//! The response comes once the new start is on disk and all replicas that are active or could win a clean election have
//! deleted the records. If they take longer than `timeout_ms`, it is REQUEST_TIMED_OUT.
//!
//! Topics that are only compacted refuse the request (POLICY_VIOLATION), and so do internal topics
//! (INVALID_TOPIC_EXCEPTION), and `__remote_log_metadata` while any topic is tiered
//! (POLICY_VIOLATION). Mirror topics reject it until their mirror is stopped (POLICY_VIOLATION).

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use coordinator_runtime::Gather;
use metadata::topic_name::{REMOTE_LOG_METADATA, is_internal};
use protocol::{
    ErrorCode,
    messages::delete_records::{
        DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
        DeleteRecordsTopicResult,
    },
    types::{Monotonic, Now, Offset},
};
use replica_manager::{CommitStatus, DataDir, DeletedRecords};
use replication::fetch_session::TopicKey;
use server_common::{
    BrokenPromise, DelayedOperation, PendingResult, Reply, RequestContext,
    logging::{Change, join_bounded},
};

use crate::node::Node;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DeleteRecordsRequest<'_>,
    now: Now,
) -> Reply<DeleteRecordsResponse<'static>> {
    let mut waits = Vec::new();
    let mut dirs = Vec::<(Arc<DataDir>, Vec<Place>)>::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let name = topic.name.to_text();
        let key = TopicKey::Name(name.as_ref().into());
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        let mut moved = Vec::new();
        for asked in &topic.partitions {
            if asked.offset == DeleteRecordsPartition::DISCARD && asked.discard_start >= Offset::ZERO {
                partitions.push(DeleteRecordsPartitionResult {
                    partition_index: asked.partition_index,
                    low_watermark: Offset::NONE.0,
                    error_code: discard(node, cx, &name, asked, now).err().unwrap_or(ErrorCode::NONE),
                });
                continue;
            }
            let deleted = if is_internal(&name) {
                Err(ErrorCode::INVALID_TOPIC_EXCEPTION)
            } else if name == REMOTE_LOG_METADATA && node.remote.is_needed(&node.image()) {
                Err(ErrorCode::POLICY_VIOLATION)
            } else {
                delete(node, cx, &key, asked.partition_index, asked.offset)
            };
            let mut result =
                DeleteRecordsPartitionResult { partition_index: asked.partition_index, ..Default::default() };
            let place = (topics.len(), partitions.len());
            (result.low_watermark, result.error_code) = match deleted {
                Ok((old, DeletedRecords { start, dir, followers_deleted: by_followers })) => {
                    moved.extend((start > old).then_some((asked.partition_index, old, start)));
                    if let CommitStatus::Pending(pending) = by_followers {
                        waits.push((place, pending));
                    }
                    if let Some(dir) = dir {
                        match dirs.iter_mut().find(|(known, _)| Arc::ptr_eq(known, &dir)) {
                            Some((_, places)) => places.push(place),
                            None => dirs.push((dir, vec![place])),
                        }
                    }
                    (start.0, ErrorCode::NONE)
                }
                Err(code) => (Offset::NONE.0, code),
            };
            partitions.push(result);
        }
        // The records are gone for readers now, whatever becomes of the wait for the disk and the followers.
        if !moved.is_empty() {
            let old = join_bounded(moved.iter().map(|(index, old, _)| format!("{index}: {old}")));
            let new = join_bounded(moved.iter().map(|(index, _, new)| format!("{index}: {new}")));
            cx.audit_context().log_change(&Change::of("deleted records", "topic", &name).old_value(old).new_value(new));
        }
        topics.push(DeleteRecordsTopicResult { name: topic.name.clone().into_owned(), partitions });
    }
    let mut response = DeleteRecordsResponse { throttle_time_ms: 0, topics };
    let deadline = now.mono.plus_ms(u64::try_from(request.timeout_ms).unwrap_or(0));
    // Save once all starts have moved, so that each directory writes only one checkpoint.
    let checkpoints = dirs.iter().map(|(dir, _)| node.replicas.log_starts.save(dir)).collect::<Vec<_>>();
    Gather::reply(checkpoints, |saved| saved).and_then(now, move |saved, _| {
        for ((_, places), saved) in dirs.iter().zip(saved) {
            if let Err(code) = saved {
                places.iter().for_each(|place| refuse(&mut response, *place, code));
            }
        }
        if waits.is_empty() { response.into() } else { Reply::later(Waiting { response, waits, deadline }) }
    })
}

/// A partition's place in the response: the index of its topic, and its own index there.
type Place = (usize, usize);

fn refuse(response: &mut DeleteRecordsResponse<'_>, (topic, partition): Place, code: ErrorCode) {
    let result = &mut response.topics[topic].partitions[partition];
    (result.low_watermark, result.error_code) = (Offset::NONE.0, code);
}

/// Some followers have yet to delete the records.
struct Waiting {
    response: DeleteRecordsResponse<'static>,
    /// The partitions that wait, each with a result that is pending until its followers have deleted too.
    waits: Vec<(Place, PendingResult<Result<(), ErrorCode>>)>,
    deadline: Monotonic,
}

impl DelayedOperation for Waiting {
    type Output = DeleteRecordsResponse<'static>;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Self::Output, BrokenPromise>> {
        let Self { response, waits, deadline } = self;
        waits.retain_mut(|(place, pending)| {
            let error = match pending.poll(waker) {
                Poll::Pending if now.mono >= *deadline => ErrorCode::REQUEST_TIMED_OUT,
                Poll::Pending => return true,
                Poll::Ready(Ok(Ok(()))) => return false,
                Poll::Ready(Ok(Err(code))) => code,
                Poll::Ready(Err(BrokenPromise)) => ErrorCode::KAFKA_STORAGE_ERROR,
            };
            refuse(response, *place, error);
            false
        });
        if waits.is_empty() { Poll::Ready(Ok(std::mem::take(response))) } else { Poll::Pending }
    }

    fn deadline(&self) -> Option<Monotonic> {
        Some(self.deadline)
    }
}

/// Milena's own use of the request: lets this replica, leader or not, give up offsets of which no copy is left.
fn discard(
    node: &Node,
    cx: &RequestContext<'_>,
    topic: &str,
    asked: &DeleteRecordsPartition,
    now: Now,
) -> Result<(), ErrorCode> {
    let key = TopicKey::Name(topic.into());
    let partition = super::find_partition(&node.replicas, cx.permissions.as_ref(), &key, asked.partition_index)?;
    let offsets = Some(asked.discard_start..asked.discard_end).filter(|offsets| !offsets.is_empty());
    let offsets = offsets.ok_or(ErrorCode::INVALID_REQUEST)?;
    // A discard cannot be undone, and outdated metadata can hide replicas and remote segments that have the records.
    if !node.quorum.is_alone() && !node.controller_clients.lifecycle.has_current_metadata(now.mono) {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let description = format!("{}: {}-{}", asked.partition_index, offsets.start, offsets.end.0 - 1);
    let requested = node.replicas.repairs.discard(&partition, offsets.clone(), asked.discard_is_forced);
    requested.map_err(|_| ErrorCode::INVALID_REQUEST)?;
    node.remote.discard(&partition, &offsets, now);
    cx.audit_context().log_change(&Change::of("discarded lost offsets", "topic", topic).new_value(description));
    Ok(())
}

/// Returns where the log began before, too.
fn delete(
    node: &Node,
    cx: &RequestContext<'_>,
    topic: &TopicKey,
    partition: i32,
    before: Offset,
) -> Result<(Offset, DeletedRecords), ErrorCode> {
    let partition = super::find_partition(&node.replicas, cx.permissions.as_ref(), topic, partition)?;
    let config = partition.config();
    if config.topic.cleanup_compact && !config.topic.cleanup_delete {
        return Err(ErrorCode::POLICY_VIOLATION);
    }
    node.apply_effects(&partition, partition.brokers_changed(&node.image()));
    let old = partition.log_start();
    let deleted = partition.delete_records(before).map_err(|error| error.code())?;
    node.replicas.note_deleted_records(&partition);
    Ok((old, deleted))
}
