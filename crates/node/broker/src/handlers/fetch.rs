//! Fetch (key 1), versions 4–18: consumers and followers read record batches from an offset on.
//!
//! - A response is a header and ranges of files: records go from the page cache to the socket.
//! - All limits are soft: the first batch in the response comes whole, however large, so that no reader gets stuck
//!   (KIP-74). Later batches may be cut off at a limit, and clients cope with that.
//! - The response waits until `min_bytes` are there, at most for `max_wait_ms`. It does not wait if the size limits or
//!   the end of an old segment keep it smaller anyway. An offset out of range ends the wait at once. A partition that
//!   does not exist ends it only if there is nothing else to wait for.
//! - While a copy in the remote store is being opened, the response waits for `remote.fetch.max.wait.ms`, whatever the
//!   client asked for.
//! - Up to v5, KAFKA_STORAGE_ERROR becomes NOT_LEADER_OR_FOLLOWER, which those clients know and retry.
//! - Sessions (v7+, KIP-227): see [`replication::fetch_session`]. If a client names a partition twice, the last one
//!   counts.
//! - v9: a leader epoch other than the current one is error 74 or 75 (KIP-320). v12: if the last fetched epoch ends
//!   below the requested offset, the response has the diverging epoch (KIP-595).
//! - v13: topics by id (KIP-516).
//! - v15, v17 and v18 concern only followers. A follower reads up to the end of the log, and has all records below the
//!   offset that it asks for. The leader notes that offset once for each request, before the request waits.
//! - Replication throttles (KIP-73): once a leader has sent as much as it may, followers that are not in sync get no
//!   records of throttled partitions, and neither do replicas that a reassignment adds.
//! - v11 (KIP-392): followers serve consumers too, up to their own high watermark. If a consumer names its rack and the
//!   leader is in another one, the leader sends it to a follower in that rack, provided that `replica.selector.class`
//!   says so.
//! - v16 (KIP-951): NOT_LEADER_OR_FOLLOWER and FENCED_LEADER_EPOCH come with the current leader and its address.
//! - A consumer gets no more than its quota has left, except for the first batch. In debt, it gets no records.
//! - At a hole, a consumer waits for the repair, and gets KAFKA_STORAGE_ERROR if that is stuck.
//! - Milena's own tagged field marks the fetch of another replica's repair. It needs CLUSTER_ACTION instead of READ,
//!   counts for no quota, and reads to the end of the log.
//! - `read_committed` ends at the last stable offset. The response includes aborted records below it, and a list of
//!   aborted transactions by which the reader drops them.

use std::{cell::RefCell, sync::Arc};

use protocol::{
    messages::fetch::{FetchRequest, FetchResponse},
    types::{Now, Uuid},
};
use replica_manager::{FetchIsolation, HolePolicy, broker_liveness};
use replication::{
    fetch_session::{FetchContext, FetchPartition, SessionRequest, TopicKey},
    follower::EpochEnd,
    isr::{FollowerFetch, NO_BROKER_EPOCH},
};
use server_common::{Permissions, Reply, RequestContext, WithFileRanges};

use crate::node::Node;

mod delayed_fetch;

use delayed_fetch::{DelayedFetch, FetchOperation, Response, SessionKind};

pub(crate) fn handle(node: &Node, cx: &RequestContext<'_>, request: FetchRequest<'_>, now: Now) -> Reply<Response> {
    let (replica, broker_epoch) = if cx.version() >= 15 {
        (request.replica_state.replica_id, request.replica_state.replica_epoch)
    } else {
        (request.replica_id, NO_BROKER_EPOCH)
    };
    let follower = cx.follower_id(replica);
    let is_repair = request.is_repair && follower.is_none();
    let is_replica = follower.is_some() || is_repair;
    cx.peer.is_follower.set(is_replica);
    let by_id = cx.version() >= 13;
    let session = SessionRequest { id: request.session_id, epoch: request.session_epoch, by_id };
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        let key = topic_key(by_id, topic.topic_id, &topic.topic);
        topic.partitions.iter().map(move |partition| (key.clone(), *partition))
    });
    let owner = cx.permissions.as_ref().map(Permissions::owner);
    let requested = requested_partitions(&request, by_id);
    let resolved = node.clients.fetch_sessions.resolve(session, owner.as_deref(), requested, forgotten, now.mono);
    let numbered = |partitions: Vec<FetchPartition>| (0..).zip(partitions).collect::<Vec<_>>();
    let (kind, partitions, has_others, waiter) = match resolved {
        Ok((FetchContext::Sessionless(partitions), _)) => (SessionKind::Sessionless, numbered(partitions), false, None),
        Ok((FetchContext::Full(partitions), _)) => (SessionKind::Full, numbered(partitions), false, None),
        Ok((FetchContext::Incremental { due, has_others }, waiter)) => {
            (SessionKind::Incremental(session.id), due, has_others, waiter)
        }
        Err(refused) => {
            let message = FetchResponse {
                error_code: refused.code(),
                session_id: refused.session_id(),
                ..FetchResponse::default()
            };
            return WithFileRanges { message, ranges: Vec::new() }.into();
        }
    };
    let metrics = &node.metrics;
    if is_replica { &metrics.follower_fetches } else { &metrics.consumer_fetches }.add(1);
    let allowed = cx.fetch_bytes_max(&node.clients.quotas, node.settings.fetch_bytes_max, now.mono);
    let max_bytes = request.max_bytes.min(allowed.unwrap_or(0));
    let fetch = FetchOperation {
        version: cx.version(),
        session_kind: kind,
        uses_topic_ids: by_id,
        follower,
        is_repair,
        hole_policy: match () {
            () if is_repair => HolePolicy::Report,
            // An empty response would tell a follower that it has caught up, and a mirror that the rest was compacted.
            () if follower.is_some() || request.fails_at_hole => HolePolicy::Error,
            () => HolePolicy::Wait,
        },
        is_encrypted: node.config.has_tls(&cx.peer.listener),
        rack: consumer_rack(node, &request).filter(|_| !is_replica),
        listener: Arc::clone(&cx.peer.listener),
        permissions: cx.permissions.clone().filter(|_| !is_replica),
        partitions,
        has_unchanged_partitions: has_others,
        isolation: match request.isolation_level {
            _ if is_replica => FetchIsolation::LogEnd,
            1 => FetchIsolation::TxnCommitted,
            _ => FetchIsolation::HighWatermark,
        },
        max_bytes,
        is_limited_by_quota: max_bytes < request.max_bytes.min(node.settings.fetch_bytes_max),
        is_over_quota: allowed.is_none(),
        min_bytes: i64::from(request.min_bytes.min(max_bytes)),
        deadline: now.mono.plus_ms(u64::try_from(request.max_wait_ms).unwrap_or(0)),
        waiter: waiter.unwrap_or_default(),
        is_waiting: false,
    };
    if let Some(owner) = &owner {
        _ = fetch.waiter.claim_or_check_owner(owner);
    }
    // Only existing sessions register with partitions now. Other fetches do so once they wait.
    let register_waiter = matches!(fetch.session_kind, SessionKind::Incremental(_));
    let read_results = match follower {
        Some(replica) => {
            if !register_waiter {
                node.replicas.follower_wakeups.register(replica, &fetch.waiter);
            }
            let standing = broker_liveness(&node.image(), replica);
            if standing.is_some() {
                node.replicas.checks.follower_fetches.record(replica, request.max_wait_ms, now.mono);
            }
            let fetched_partitions = RefCell::new(Vec::new());
            let read_results =
                fetch.read_partitions(&node.replicas, register_waiter, now.mono, |partition, requested, read| {
                    let (offset, log_start) = (requested.offset, requested.log_start);
                    let fetched = FollowerFetch { replica, offset, log_start, broker_epoch, at: now.mono };
                    let (read, effects) = partition.read_for_follower(read, &fetched, standing)?;
                    node.apply_effects(partition, effects);
                    if !node.replicas.follower_wakeups.is_idle(now.mono) {
                        fetched_partitions.borrow_mut().push((partition.key(), requested.current_leader_epoch));
                    }
                    Ok(read)
                });
            node.replicas.follower_wakeups.note_fetch(replica, &fetched_partitions.into_inner());
            read_results
        }
        None => {
            fetch.read_partitions(&node.replicas, register_waiter, now.mono, |partition, _, read| partition.read(read))
        }
    };
    if fetch.is_over_quota
        || read_results.can_complete(&fetch)
        || request.max_wait_ms <= 0 && !read_results.awaits_remote
    {
        return fetch
            .build_response(&node.replicas, &node.clients.fetch_sessions, &node.metrics, read_results, now)
            .into();
    }
    let deadline = match (read_results.respond_by, follower) {
        (Some(until), _) => until.min(fetch.deadline),
        _ if read_results.awaits_remote => now.mono.plus_ms(node.remote.wait_ms(&node.replicas)),
        (None, Some(follower)) => node.replicas.follower_wakeups.deadline(follower, fetch.deadline, now.mono),
        (None, None) => fetch.deadline,
    };
    Reply::later(DelayedFetch {
        missing_bytes: register_waiter.then(|| read_results.missing_bytes(&fetch)),
        fetch: FetchOperation { deadline, ..fetch },
        replicas: Arc::clone(&node.replicas),
        sessions: Arc::clone(&node.clients.fetch_sessions),
        metrics: Arc::clone(&node.metrics),
    })
}

/// The consumer's rack, if it may be sent to a follower there.
fn consumer_rack(node: &Node, request: &FetchRequest<'_>) -> Option<Box<str>> {
    if request.rack_id.is_empty() || !node.config.is_rack_aware {
        return None;
    }
    let rack = request.rack_id.to_text();
    (node.config.rack.as_deref() != Some(&*rack)).then(|| rack.into())
}

fn topic_key(by_id: bool, id: Uuid, name: &protocol::types::Str<'_>) -> TopicKey {
    if by_id { TopicKey::Id(id) } else { TopicKey::Name(name.to_text().into()) }
}

fn requested_partitions(request: &FetchRequest<'_>, by_id: bool) -> Vec<FetchPartition> {
    let mut partitions = Vec::new();
    for topic in &request.topics {
        let key = topic_key(by_id, topic.topic_id, &topic.topic);
        partitions.extend(topic.partitions.iter().map(|partition| FetchPartition {
            topic: key.clone(),
            partition: partition.partition,
            offset: partition.fetch_offset,
            max_bytes: partition.partition_max_bytes,
            current_leader_epoch: partition.current_leader_epoch,
            last_fetched_epoch: partition.last_fetched_epoch,
            log_start: partition.log_start_offset,
            cleaned_offset: partition.cleaned_offset,
            compaction_basis: EpochEnd::from_wire(&partition.compaction_basis),
        }));
    }
    partitions
}
