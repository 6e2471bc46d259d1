//! ShareAcknowledge (key 79), versions 1–2: a member of a share group acknowledges records that it has acquired.
//!
//! The response comes once the acknowledgements are stored. Those of one partition succeed or fail together. v2 can
//! also renew locks.
//!
//! Source: Kafka `KafkaApis.handleShareAcknowledgeRequest`, `validateAcknowledgementBatches`.

use std::{
    sync::Arc,
    task::{Poll, Waker},
};

use coordinator_runtime::{AcknowledgeResult, ShareGroupConfig, SharePartitionManager};
use protocol::{
    ErrorCode,
    messages::share_acknowledge::{
        LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
        ShareAcknowledgeTopicResponse,
    },
    types::{Monotonic, Now, Str},
};
use replication::{
    fetch_session::TopicKey,
    share_partition::Acknowledgement,
    share_session::{FINAL_EPOCH, Key, Member},
};
use server_common::{BrokenPromise, DelayedOperation, MetadataCache, PendingResult, Reply, RequestContext};

use super::current_leaders::CurrentLeaders;
use crate::node::Node;

/// The longest member id, in UTF-16 units: it is a UUID.
const MEMBER_ID_MAX: usize = 36;

const RENEW: i8 = 4;

/// The member that sent a request.
///
/// # Errors
/// Share groups are switched off, or the request has no valid group or member id.
pub(super) fn member(
    node: &Node,
    group: Option<&Str<'_>>,
    member: Option<&Str<'_>>,
) -> Result<Member, (ErrorCode, Option<&'static str>)> {
    if !node.has_share_groups() {
        return Err((ErrorCode::UNSUPPORTED_VERSION, None));
    }
    let group = group.ok_or((ErrorCode::INVALID_REQUEST, Some("the group ID is missing")))?;
    let member = member.map(Str::to_text).filter(|id| (1..=MEMBER_ID_MAX).contains(&id.encode_utf16().count()));
    let member = member.ok_or((ErrorCode::INVALID_REQUEST, Some("the member ID is missing or too long")))?;
    Ok(Member { group: group.to_text().into(), id: member.as_ref().into() })
}

/// The state of a partition's acknowledgements.
enum Said {
    Done(AcknowledgeResult),
    Waits(PendingResult<AcknowledgeResult>),
}

/// The acknowledgements of a request, by partition.
#[derive(Default)]
pub(super) struct Acknowledged(Vec<(Key, Said)>);

impl Acknowledged {
    /// Passes a member's acknowledgements to their partitions.
    pub(super) fn begin(
        shares: &SharePartitionManager,
        member: &Member,
        said: impl Iterator<Item = (Key, Vec<Acknowledgement>)>,
        settings: &ShareGroupConfig,
        renews: bool,
        now: Now,
    ) -> Self {
        let hand_on = |(key, said): (Key, Vec<Acknowledgement>)| {
            let result = if said.is_empty() {
                Said::Done(Ok(()))
            } else if is_valid(&said, renews) {
                match shares.acknowledge(member, key, &said, settings, now) {
                    Ok(Some(pending)) => Said::Waits(pending),
                    Ok(None) => Said::Done(Ok(())),
                    Err(error) => Said::Done(Err(error)),
                }
            } else {
                Said::Done(Err((ErrorCode::INVALID_REQUEST, ErrorCode::INVALID_REQUEST.message())))
            };
            (key, result)
        };
        Self(said.map(hand_on).collect())
    }

    /// Returns whether all results are there.
    pub(super) fn poll(&mut self, waker: &Waker) -> bool {
        let mut is_done = true;
        for (_, said) in &mut self.0 {
            if let Said::Waits(pending) = said {
                match pending.poll(waker) {
                    Poll::Pending => is_done = false,
                    Poll::Ready(Ok(result)) => *said = Said::Done(result),
                    Poll::Ready(Err(BrokenPromise)) => {
                        let error = ErrorCode::COORDINATOR_NOT_AVAILABLE;
                        *said = Said::Done(Err((error, error.message())));
                    }
                }
            }
        }
        is_done
    }

    /// The results.
    pub(super) fn results(&self) -> impl Iterator<Item = (Key, AcknowledgeResult)> {
        self.0.iter().filter_map(|(key, said)| match said {
            Said::Done(result) => Some((*key, *result)),
            Said::Waits(_) => None,
        })
    }
}

/// Whether the offsets ascend, and each batch has either one type for all its records or one for each.
fn is_valid(said: &[Acknowledgement], renews: bool) -> bool {
    let mut before = -1;
    said.iter().all(|said| {
        let span = said.last.0.checked_sub(said.first.0);
        let fits = said.types.len() == 1 || span.is_some_and(|span| span == said.types.len() as i64 - 1);
        let is_known = |kind: &i8| (0..RENEW).contains(kind) || renews && *kind == RENEW;
        let is_valid = said.first <= said.last
            && said.first.0 >= before
            && !said.types.is_empty()
            && fits
            && said.types.iter().all(is_known);
        before = said.last.0;
        is_valid
    })
}

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: ShareAcknowledgeRequest<'_>,
    now: Now,
) -> Reply<ShareAcknowledgeResponse<'static>> {
    let failed = |error_code, message: Option<&'static str>| ShareAcknowledgeResponse {
        error_code,
        error_message: message.map(Into::into),
        ..ShareAcknowledgeResponse::default()
    };
    let member = match member(node, request.group_id.as_ref(), request.member_id.as_ref()) {
        Ok(member) => member,
        Err((error, message)) => return failed(error, message).into(),
    };
    if let Err(error) =
        node.coordinators.share_partitions.sessions.lock().acknowledge(&member, request.share_session_epoch)
    {
        return failed(error.code(), Some(error.code().message())).into();
    }
    let settings = node.coordinators.share_partitions.settings(&member.group);
    let said = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let said = partition.acknowledgement_batches.iter().map(|batch| Acknowledgement {
                first: batch.first_offset,
                last: batch.last_offset,
                types: batch.acknowledge_types.clone(),
            });
            ((topic.topic_id, partition.partition_index), said.collect())
        })
    });
    let acknowledged =
        Acknowledged::begin(&node.coordinators.share_partitions, &member, said, &settings, request.is_renew_ack, now);
    Reply::later(Waiting {
        shares: Arc::clone(&node.coordinators.share_partitions),
        metadata_cache: Arc::clone(&node.metadata_cache),
        listener: Arc::clone(&cx.peer.listener),
        member,
        is_final: request.share_session_epoch == FINAL_EPOCH,
        acknowledged,
        lock_ms: i32::try_from(settings.limits.lock_ms).unwrap_or(i32::MAX),
    })
}

/// Waits until all acknowledgements are stored.
struct Waiting {
    shares: Arc<SharePartitionManager>,
    metadata_cache: Arc<MetadataCache>,
    listener: Arc<str>,
    member: Member,
    is_final: bool,
    acknowledged: Acknowledged,
    lock_ms: i32,
}

impl DelayedOperation for Waiting {
    type Output = ShareAcknowledgeResponse<'static>;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Self::Output, BrokenPromise>> {
        if !self.acknowledged.poll(waker) {
            return Poll::Pending;
        }
        if self.is_final {
            end_session(&self.shares, &self.member, now);
        }
        let mut responses = Vec::<ShareAcknowledgeTopicResponse<'static>>::new();
        let mut leaders = CurrentLeaders::new(self.metadata_cache.image(), &self.listener);
        for ((topic_id, partition_index), result) in self.acknowledged.results() {
            if responses.last().is_none_or(|topic| topic.topic_id != topic_id) {
                responses.push(ShareAcknowledgeTopicResponse { topic_id, partitions: Vec::new() });
            }
            let (error_code, message) = result.err().map_or((ErrorCode::NONE, None), |(code, text)| (code, Some(text)));
            let mut current_leader = LeaderIdAndEpoch::default();
            if error_code == ErrorCode::NOT_LEADER_OR_FOLLOWER {
                let (id, epoch) = leaders.leader_of(&TopicKey::Id(topic_id), partition_index);
                (current_leader.leader_id, current_leader.leader_epoch) = (id.0, epoch);
            }
            let error_message = message.map(Into::into);
            let partition = PartitionData { partition_index, error_code, error_message, current_leader };
            responses.last_mut().expect("pushed above").partitions.push(partition);
        }
        let node_endpoints = leaders.addresses(|node_id, listener, rack| NodeEndpoint {
            node_id,
            host: listener.host.clone().into(),
            port: listener.port.into(),
            rack: rack.map(Into::into),
        });
        Poll::Ready(Ok(ShareAcknowledgeResponse {
            acquisition_lock_timeout_ms: self.lock_ms,
            responses,
            node_endpoints,
            ..ShareAcknowledgeResponse::default()
        }))
    }

    fn deadline(&self) -> Option<Monotonic> {
        None
    }
}

/// Ends a member's session, and releases the records that it still holds.
pub(super) fn end_session(shares: &SharePartitionManager, member: &Member, now: Now) {
    let partitions = shares.sessions.lock().close(member);
    shares.release(member, &partitions.unwrap_or_default(), now);
}
