//! Sets and deletes the start offsets of share groups, for administrators and for mirrors.
//!
//! The group coordinator begins such a change, the share coordinators carry it out, and the group coordinator records
//! the result.

use std::sync::Arc;

use coordinator::{
    group::{Alteration, MirroredOffset, MirroredStart, ShareBody, ShareResponse, Topics},
    share_state::{Body, Response, SharePartitionKey},
};
use protocol::{
    ErrorCode,
    messages::{
        alter_share_group_offsets::AlterShareGroupOffsetsResponseTopic,
        delete_share_group_offsets::DeleteShareGroupOffsetsResponseTopic,
    },
    sorted::{SortedMap, SortedSet},
    types::{Now, Offset, Str, Uuid},
};
use server_common::Reply;

use crate::{Coordinators, Gather, GroupCoordinatorService, SharePartitionManager, all};

/// The result of setting start offsets.
#[derive(Debug)]
pub struct Altered {
    /// Those that were set.
    pub starts: Vec<(Uuid, i32, Offset)>,
    /// An error means that the group coordinator may initialize new partitions again, without these offsets.
    pub response: Result<Vec<AlterShareGroupOffsetsResponseTopic<'static>>, (ErrorCode, &'static str)>,
}

/// The offsets of one share group, whose coordinator is this broker.
#[derive(Clone, Debug)]
pub struct ShareOffsets {
    group: Arc<str>,
    groups: Arc<GroupCoordinatorService>,
    partitions: Arc<SharePartitionManager>,
}

impl ShareOffsets {
    #[must_use]
    pub fn new(coordinators: &Coordinators, group: Arc<str>) -> Self {
        let (groups, partitions) = (Arc::clone(&coordinators.groups), Arc::clone(&coordinators.share_partitions));
        Self { group, groups, partitions }
    }

    fn submit(&self, body: ShareBody<'_>, now: Now) -> Reply<ShareResponse> {
        self.groups.submit_share(&Str::from(&*self.group), body, now)
    }

    fn key(&self, topic: Uuid, partition: i32) -> SharePartitionKey {
        SharePartitionKey { group: Arc::clone(&self.group), topic, partition }
    }

    /// Carries out a change that the group coordinator has begun.
    pub fn alter(self, alteration: Alteration, now: Now) -> Reply<Altered> {
        let Alteration { state_epoch, starts, others, new_topics, mut response } = alteration;
        let pending = starts.iter().chain(&others).map(|&(topic, partition, start)| {
            self.partitions.ask(self.key(topic, partition), Body::Initialize { state_epoch, start }, now)
        });
        Gather::reply(pending, |results| results).and_then(now, move |mut results, now| {
            let ids = starts.iter().chain(&others).map(|(id, ..)| *id).collect::<Vec<_>>();
            fail_whole_topics(&new_topics, &ids, &mut results);
            let (mut done, mut undone) = (Topics::new(), Topics::new());
            for ((id, index, _), result) in starts.iter().chain(&others).zip(&results) {
                let Some(topic) = response.iter_mut().find(|topic| topic.topic_id == *id) else { continue };
                let name = Arc::<str>::from(&*topic.topic_name.to_text());
                let topics = if result.error.is_none() { &mut done } else { &mut undone };
                topics.entry(*id).or_insert_with(|| (name, SortedSet::new())).1.insert(*index);
                let partition = topic.partitions.iter_mut().find(|of| of.partition_index == *index);
                if let Some(partition) = partition.filter(|_| result.error.is_error()) {
                    (partition.error_code, partition.error_message) = (result.error, result.message.map(Into::into));
                }
            }
            let set = starts.into_iter().zip(results).filter(|(_, result)| result.error.is_none());
            let (starts, has_changes) = (set.map(|(start, _)| start).collect(), !done.is_empty());
            let note = |topics, is_done| self.submit(ShareBody::Initialized { topics, is_done }, now);
            all(vec![note(&done, true), note(&undone, false)]).map(move |noted| match noted[0] {
                ShareResponse::Refused(error, message) if has_changes => {
                    Altered { starts, response: Err((error, message)) }
                }
                _ => Altered { starts, response: Ok(response) },
            })
        })
    }

    /// Carries out a deletion that the group coordinator has begun.
    pub fn delete(self, topics: Topics, now: Now) -> Reply<Vec<DeleteShareGroupOffsetsResponseTopic<'static>>> {
        let pending = self.partitions.ask_about(&self.group, &topics, &Body::Delete, now);
        Gather::reply(pending, |results| results).and_then(now, move |results, now| {
            let mut results = results.into_iter();
            let responses = topics.iter().map(|(id, (name, partitions))| {
                let of_topic = results.by_ref().take(partitions.len()).collect::<Vec<_>>();
                let error = of_topic.iter().map(|result| result.error).find(|error| error.is_error());
                DeleteShareGroupOffsetsResponseTopic {
                    topic_name: Str::from(name.to_string()),
                    topic_id: *id,
                    error_code: error.unwrap_or(ErrorCode::NONE),
                    error_message: error.map(|error| error.message().into()),
                }
            });
            let responses = responses.collect::<Vec<_>>();
            let deleted =
                responses.iter().filter(|it| it.error_code.is_none()).map(|it| it.topic_id).collect::<Vec<_>>();
            self.submit(ShareBody::Deleted(&deleted), now).map(move |_| responses)
        })
    }

    /// Reads the start offsets here in the partitions of `offsets`, and passes them on unless that fails.
    fn with_starts(
        self,
        offsets: Vec<MirroredOffset>,
        now: Now,
        then: impl FnOnce(Self, Vec<MirroredStart>, Now) -> Reply<ErrorCode> + Send + 'static,
    ) -> Reply<ErrorCode> {
        let read =
            |it: &MirroredOffset| self.partitions.ask(self.key(it.topic_id, it.partition), Body::ReadSummary, now);
        Gather::reply(offsets.iter().map(read), |summaries| summaries).and_then(now, move |summaries, now| {
            if let Some(failed) = summaries.iter().find(|summary| summary.error.is_error()) {
                return failed.error.into();
            }
            let starts = summaries.iter().map(|summary| Some(summary.start).filter(|start| *start != Offset::NONE));
            then(self, offsets.into_iter().zip(starts).collect(), now)
        })
    }

    /// Copies the source's start offsets in one topic. There must be at least one.
    pub fn mirror(self, offsets: Vec<MirroredOffset>, now: Now) -> Reply<ErrorCode> {
        self.with_starts(offsets, now, |this, starts, now| {
            this.submit(ShareBody::Mirror(&starts), now).and_then(now, move |begun, now| {
                let ShareResponse::Alter(alteration) = begun else { return error_code(&begun).into() };
                this.clone().alter(alteration, now).and_then(now, move |altered, now| {
                    let error = match altered.response {
                        Ok(topics) => first_error(topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code)),
                        Err((error, _)) => error,
                    };
                    if error.is_error() {
                        return error.into();
                    }
                    this.submit(ShareBody::Mirrored(&starts), now).map(|noted| error_code(&noted))
                })
            })
        })
    }

    /// Deletes the start offsets that were copied from `offsets`, unless the group has since advanced here.
    pub fn unmirror(self, offsets: Vec<MirroredOffset>, now: Now) -> Reply<ErrorCode> {
        self.with_starts(offsets, now, |this, offsets, now| {
            if offsets.iter().any(|(source, here)| *here > source.offset) {
                return ErrorCode::NONE.into();
            }
            let topic = Str::from(&*offsets[0].0.topic);
            this.submit(ShareBody::Delete(&[topic]), now).and_then(now, move |begun, now| match begun {
                ShareResponse::Delete { topics, .. } => {
                    this.delete(topics, now).map(|topics| first_error(topics.iter().map(|it| it.error_code)))
                }
                other => error_code(&other).into(),
            })
        })
    }
}

fn first_error(mut codes: impl Iterator<Item = ErrorCode>) -> ErrorCode {
    codes.find(|code| code.is_error()).unwrap_or(ErrorCode::NONE)
}

fn error_code(response: &ShareResponse) -> ErrorCode {
    match response {
        ShareResponse::Noted(error) | ShareResponse::Refused(error, _) => *error,
        other => unreachable!("a change of offsets got the response {other:?}"),
    }
}

/// Gives all partitions of each of `topics` the error of one that failed. `ids` has the topic of each result.
fn fail_whole_topics(topics: &SortedSet<Uuid>, ids: &[Uuid], results: &mut [Response]) {
    let failed = ids.iter().zip(results.iter()).filter(|(id, result)| topics.contains(*id) && !result.error.is_none());
    let errors = failed.map(|(id, result)| (*id, (result.error, result.message))).collect::<SortedMap<_, _>>();
    for (id, result) in ids.iter().zip(results) {
        if let Some(error) = errors.get(id) {
            (result.error, result.message) = *error;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reset_of_a_new_topic_fails_as_a_whole() {
        let (id, error, mut new) = (Uuid::default(), ErrorCode::COORDINATOR_NOT_AVAILABLE, SortedSet::new());
        let mut results = [ErrorCode::NONE, error].map(|error| Response::error(error, None));
        fail_whole_topics(&new, &[id, id], &mut results);
        assert_eq!(results[0].error, ErrorCode::NONE);
        new.insert(id);
        fail_whole_topics(&new, &[id, id], &mut results);
        assert_eq!(results[0].error, error);
    }
}
