//! What share groups have read: how the coordinator of a group works with the share coordinators.
//!
//! The state itself is elsewhere, so each change has three parts. The group's record of type 15 says what is going to
//! happen, then the share coordinators do it, and another record says that it is done. The caller that asks
//! the share coordinators reports the result with [`ShareBody::Initialized`] or [`ShareBody::Deleted`]. After loading,
//! the coordinator repeats changes without a result.
//!
//! Source: Kafka `GroupMetadataManager.alterShareGroupOffsets`, `sharePartitionsEligibleForOffsetDeletion`,
//! `shareGroupBuildPartitionDeleteRequest`, `initializeShareGroupState`, `maybeCleanupShareGroupState`.

use std::sync::Arc;

use protocol::{
    ErrorCode,
    messages::{
        alter_share_group_offsets::{
            AlterShareGroupOffsetsRequestTopic, AlterShareGroupOffsetsResponsePartition,
            AlterShareGroupOffsetsResponseTopic,
        },
        delete_share_group_offsets::DeleteShareGroupOffsetsResponseTopic,
    },
    sorted::{SortedMap, SortedSet},
    types::{Now, Offset, Str, Uuid},
};

use super::{
    Refusal, look_again,
    mirrored::{self, MirroredStart},
    records,
};
use crate::{
    group::{
        Change, ClusterMetadata, GroupCoordinator, Outcome, Response, sent,
        state::{
            ShareGroup,
            share::{Topics, Tracked},
        },
        text,
    },
    runtime::Token,
};

/// A change of offsets has its result within this time. Initializing its partitions earlier could undo it.
const ALTER_MS: u64 = 60_000;

/// A task for the share coordinators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareEffect {
    /// Begin to keep the state of partitions.
    Initialize {
        /// The group.
        group: Arc<str>,
        /// Fences leaders that have read an earlier state.
        state_epoch: i32,
        /// Where delivery starts; -1 if the leaders apply `share.auto.offset.reset`.
        start: Offset,
        /// The partitions, by topic id, with the names of the topics.
        topics: Topics,
    },
    /// Forget the state of partitions.
    Delete {
        /// The group.
        group: Arc<str>,
        /// The partitions, by topic id, with the names of the topics.
        topics: Topics,
    },
}

/// A request about what a share group has read.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareBody<'a> {
    /// The state of partitions was initialized, or could not be. In that case a heartbeat will ask for it again.
    Initialized {
        /// The partitions.
        topics: &'a Topics,
        /// Whether it was initialized.
        is_done: bool,
    },
    /// The state of all partitions of these topics is gone.
    Deleted(&'a [Uuid]),
    /// Which partitions have a state?
    Partitions,
    /// Set where delivery starts. Only for groups without members.
    Alter(&'a [AlterShareGroupOffsetsRequestTopic<'a>]),
    /// The same for a mirror, with at least one partition of one topic. Only if no member subscribes to it.
    Mirror(&'a [MirroredStart]),
    /// That change has succeeded.
    Mirrored(&'a [MirroredStart]),
    /// Forget what the group has read of these topics. Only for groups without members.
    Delete(&'a [Str<'a>]),
    /// Forget everything that the group has read, because it will be deleted. Does nothing for groups of other types.
    DeleteAll,
}

/// The response to a [`ShareBody`].
#[derive(Clone, Debug, PartialEq)]
pub enum ShareResponse {
    /// It is noted, or refused.
    Noted(ErrorCode),
    /// These partitions have a state.
    Partitions(Topics),
    /// Initialize these partitions next.
    Alter(Alteration),
    /// Delete the state of these partitions next.
    Delete {
        /// The partitions.
        topics: Topics,
        /// The response for the other topics.
        response: Vec<DeleteShareGroupOffsetsResponseTopic<'static>>,
    },
    /// The whole request is refused.
    Refused(ErrorCode, &'static str),
}

/// A change of start offsets that has begun.
#[derive(Clone, Debug, PartialEq)]
pub struct Alteration {
    /// Fences leaders that have read an earlier state.
    pub state_epoch: i32,
    /// The partitions, each with the offset at which delivery starts.
    pub starts: Vec<(Uuid, i32, Offset)>,
    /// The remaining partitions of topics that are new to the group, with a start offset of -1. If they were
    /// initialized later, they would be mistaken for added partitions and start at 0.
    pub others: Vec<(Uuid, i32, Offset)>,
    /// The topics that are new to the group. For the same reason, each succeeds or fails as a whole.
    pub new_topics: SortedSet<Uuid>,
    /// For the client, if all of it succeeds.
    pub response: Vec<AlterShareGroupOffsetsResponseTopic<'static>>,
}

impl ShareResponse {
    /// Replaces the content with this error.
    pub(in crate::group) fn fail(&mut self, error: ErrorCode) {
        *self = Self::Refused(error, error.message());
    }
}

/// The tasks that initialize the `pending` partitions.
///
/// A partition that was added to one of the group's topics starts at offset 0. Producers can write to it before any
/// member is assigned to it, and `share.auto.offset.reset=latest` would skip those records (KAFKA-20742).
///
/// All partitions of a topic are initialized together when the group first uses it, so a partition was added if a
/// lower one is already initialized. That follows from the log alone, so it also holds for a retry after a failover.
pub(super) fn initializations(
    id: &Arc<str>,
    state_epoch: i32,
    tracked: &Tracked,
    pending: &Topics,
) -> Vec<ShareEffect> {
    let mut by_start = SortedMap::<Offset, Topics>::new();
    for (topic, (name, partitions)) in pending {
        let lowest = tracked.initialized.get(topic).and_then(|(_, initialized)| initialized.first());
        for index in partitions {
            let start = if lowest.is_some_and(|lowest| lowest < index) { Offset::ZERO } else { Offset::NONE };
            records::insert(by_start.entry(start).or_default(), *topic, name, *index);
        }
    }
    let effect = |(start, topics)| ShareEffect::Initialize { group: Arc::clone(id), state_epoch, start, topics };
    by_start.into_iter().map(effect).collect()
}

/// The tasks that were begun and have no result.
pub(super) fn open_intents(id: &Arc<str>, group: &ShareGroup, topics: &dyn ClusterMetadata) -> Vec<ShareEffect> {
    let Some(tracked) = &group.tracked else { return Vec::new() };
    let mut topics_to_begin = tracked.initializing.clone();
    // These are initialized already, and an administrator began to set their offsets. They keep their old state.
    records::take(&mut topics_to_begin, &tracked.initialized);
    let mut open = initializations(id, group.epoch(), tracked, &topics_to_begin);
    let deleting = deleting(tracked, topics);
    if !deleting.is_empty() {
        open.push(ShareEffect::Delete { group: Arc::clone(id), topics: deleting });
    }
    open
}

/// All partitions of the topics whose state is being deleted.
fn deleting(tracked: &Tracked, topics: &dyn ClusterMetadata) -> Topics {
    let all = |id: &Uuid| (0..topics.partition_count(*id)).collect::<SortedSet<_>>();
    let deleting = tracked.deleting.iter().map(|(id, name)| (*id, (Arc::clone(name), all(id))));
    deleting.filter(|(_, (_, partitions))| !partitions.is_empty()).collect()
}

impl GroupCoordinator {
    /// Handles a request about what a share group has read.
    pub(in crate::group) fn share_offsets(
        &self,
        now: Now,
        token: Token,
        topics: &dyn ClusterMetadata,
        group: &Str<'_>,
        body: &ShareBody<'_>,
    ) -> Outcome {
        let id = text(group);
        let group = self.share_group(&id);
        if let (ShareBody::DeleteAll, Err(_) | Ok(None)) = (body, &group) {
            let nothing = ShareResponse::Delete { topics: Topics::new(), response: Vec::new() };
            return Outcome::answer(token, Response::Share(nothing));
        }
        let new_group = ShareGroup::default();
        let group = match (group, body) {
            (Ok(None), ShareBody::Alter(_) | ShareBody::Mirror(..)) => Ok(&new_group),
            (Ok(None), ShareBody::Partitions) => {
                return Outcome::answer(token, Response::Share(ShareResponse::Partitions(Topics::new())));
            }
            (group, _) => group.and_then(|group| group.ok_or(Refusal::NoSuchGroup)),
        };
        let group = match group {
            Ok(group) => group,
            Err(refusal) => {
                let refused = ShareResponse::Refused(refusal.code(), refusal.message());
                return Outcome::answer(token, Response::Share(refused));
            }
        };
        if let Some(error) = self.obstacle(group, body) {
            return Outcome::answer(token, Response::Share(ShareResponse::Refused(error, error.message())));
        }
        let before = group.tracked.clone().unwrap_or_default();
        let mut tracked = before.clone();
        let response = match body {
            ShareBody::Partitions => ShareResponse::Partitions(before.initialized.clone()),
            ShareBody::Initialized { topics, is_done } => {
                // A deletion of their state may have begun in the meantime.
                let mut done = (*topics).clone();
                done.retain(|id, _| before.initializing.contains_key(id));
                records::take(&mut tracked.initializing, &done);
                if *is_done {
                    records::add(&mut tracked.initialized, &done);
                }
                ShareResponse::Noted(ErrorCode::NONE)
            }
            ShareBody::Deleted(ids) => {
                tracked.deleting.retain(|id, _| !ids.contains(id));
                ShareResponse::Noted(ErrorCode::NONE)
            }
            ShareBody::Alter(asked) => alter(group, asked, topics, &mut tracked),
            ShareBody::Mirror(starts) => match mirrored::begin(starts, &mut tracked) {
                partitions if partitions.is_empty() => ShareResponse::Noted(ErrorCode::NONE),
                partitions => {
                    let topic_name = Str::from(&*starts[0].0.topic);
                    alter(group, &[AlterShareGroupOffsetsRequestTopic { topic_name, partitions }], topics, &mut tracked)
                }
            },
            ShareBody::Mirrored(starts) => {
                mirrored::finish(starts, &mut tracked);
                ShareResponse::Noted(ErrorCode::NONE)
            }
            ShareBody::Delete(names) => delete(names, topics, &mut tracked),
            ShareBody::DeleteAll => {
                let known = before.initialized.iter().chain(&before.initializing);
                tracked.deleting.extend(known.map(|(id, (name, _))| (*id, Arc::clone(name))));
                tracked.initialized.clear();
                tracked.initializing.clear();
                // A deleted topic has no state. It is still tracked if the group had no coordinator when the topic was
                // deleted.
                ShareResponse::Delete { topics: deleting(&tracked, topics), response: Vec::new() }
            }
        };
        let mut outcome = Outcome::answer(token, Response::Share(response));
        if tracked != before {
            outcome.records.push(records::tracked(&id, &tracked));
            if matches!(body, ShareBody::Alter(_) | ShareBody::Mirror(..)) {
                // The caller reports no result if its client goes away.
                outcome.changes.push(look_again(&id, now, self.config.share_retry_ms.max(ALTER_MS)));
            }
            outcome.changes.push(Change::ShareSettled(id, None));
        }
        outcome
    }

    /// Why offsets cannot be changed now.
    fn obstacle(&self, group: &ShareGroup, body: &ShareBody<'_>) -> Option<ErrorCode> {
        match body {
            ShareBody::Alter(_) | ShareBody::Delete(_) | ShareBody::DeleteAll => {
                (!group.is_empty()).then_some(ErrorCode::NON_EMPTY_GROUP)
            }
            ShareBody::Mirror(starts) if !starts[0].0.is_current(&*self.metadata.now()) => {
                Some(ErrorCode::INVALID_UPDATE_VERSION)
            }
            ShareBody::Mirror(starts) => {
                let is_subscribed = group.members.values().any(|member| member.topics.contains(&starts[0].0.topic));
                is_subscribed.then_some(ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC)
            }
            ShareBody::Initialized { .. } | ShareBody::Mirrored(_) | ShareBody::Deleted(_) | ShareBody::Partitions => {
                None
            }
        }
    }

    /// Whether no partition of the group has a state, or will get one.
    pub(in crate::group) fn is_forgotten(group: &ShareGroup) -> bool {
        group.tracked.as_ref().is_none_or(|tracked| tracked.initialized.is_empty() && tracked.initializing.is_empty())
    }

    /// Forgets deleted topics. The share coordinators do that too.
    pub(in crate::group) fn share_topics_deleted(&self, deleted: &[(String, Uuid)], outcome: &mut Outcome) {
        let deleted = deleted.iter().map(|(_, id)| *id).collect::<SortedSet<_>>();
        let is_deleted = |id: &Uuid| deleted.contains(id);
        let groups = deleted.iter().flat_map(|topic| self.state.share_groups_of(*topic)).collect::<SortedSet<_>>();
        for id in groups {
            let Ok(Some(group)) = self.share_group(id) else { continue };
            let Some(before) = &group.tracked else { continue };
            let mut tracked = before.clone();
            tracked.initialized.retain(|id, _| !is_deleted(id));
            tracked.initializing.retain(|id, _| !is_deleted(id));
            tracked.deleting.retain(|id, _| !is_deleted(id));
            if tracked != *before {
                outcome.records.push(records::tracked(id, &tracked));
                outcome.changes.push(Change::ShareSettled(Arc::clone(id), None));
            }
        }
    }
}

fn alter(
    group: &ShareGroup,
    asked: &[AlterShareGroupOffsetsRequestTopic<'_>],
    topics: &dyn ClusterMetadata,
    tracked: &mut Tracked,
) -> ShareResponse {
    let (mut starts, mut response, mut new) = (Vec::new(), Vec::new(), Topics::new());
    for topic in asked {
        let name = text(&topic.topic_name);
        let id = topics.topic_id(&name);
        let count = id.map_or(0, |id| topics.partition_count(id));
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let error = match id {
                Some(id) if (0..count).contains(&index) => {
                    starts.push((id, index, partition.start_offset));
                    records::insert(&mut new, id, &name, index);
                    ErrorCode::NONE
                }
                _ => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            };
            partitions.push(AlterShareGroupOffsetsResponsePartition {
                partition_index: index,
                error_code: error,
                error_message: (!error.is_none()).then(|| error.message().into()),
            });
        }
        let topic_name = sent(&name);
        response.push(AlterShareGroupOffsetsResponseTopic { topic_name, topic_id: id.unwrap_or_default(), partitions });
    }
    let (mut others, mut new_topics) = (Vec::new(), SortedSet::new());
    for (id, (_, partitions)) in new.iter_mut().filter(|(id, _)| !tracked.initialized.contains_key(*id)) {
        new_topics.insert(*id);
        for index in 0..topics.partition_count(*id) {
            if partitions.insert(index) {
                others.push((*id, index, Offset::NONE));
            }
        }
    }
    records::add(&mut tracked.initializing, &new);
    tracked.deleting.retain(|id, _| !new.contains_key(id));
    ShareResponse::Alter(Alteration { state_epoch: group.epoch(), starts, others, new_topics, response })
}

fn delete(names: &[Str<'_>], topics: &dyn ClusterMetadata, tracked: &mut Tracked) -> ShareResponse {
    let (mut deleted, mut response) = (Topics::new(), Vec::new());
    for name in names {
        let id = topics.topic_id(&name.to_text());
        let known = id.and_then(|id| Some((id, tracked.initialized.remove(&id)?)));
        if let Some((id, (name, partitions))) = known {
            tracked.deleting.insert(id, Arc::clone(&name));
            deleted.insert(id, (name, partitions));
        } else if let Some(id) = id
            && let Some(name) = tracked.deleting.get(&id)
        {
            deleted.insert(id, (Arc::clone(name), (0..topics.partition_count(id)).collect()));
        } else {
            let message = match id {
                Some(_) => "the group has no offsets for this topic",
                None => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.message(),
            };
            response.push(DeleteShareGroupOffsetsResponseTopic {
                topic_name: name.clone().into_owned(),
                error_code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                error_message: Some(message.into()),
                ..DeleteShareGroupOffsetsResponseTopic::default()
            });
        }
    }
    ShareResponse::Delete { topics: deleted, response }
}
