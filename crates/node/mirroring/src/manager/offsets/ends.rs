//! Reads the source's high watermarks in all partitions that the mirror copies, or is about to.

use std::{
    sync::Arc,
    task::{Poll, ready},
};

use metadata::mirror::Phase;
use protocol::{
    messages::{
        list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic},
        metadata::{MetadataRequest, MetadataResponse},
    },
    sorted::SortedMap,
    status::MirrorFault,
    types::{BrokerId, Monotonic, Offset, Timestamp},
};

use super::checkpoint::{Ends, History, TopicEnds};
use crate::{
    manager::{
        MirrorContext,
        requests::{Requests, request_metadata},
        rounds::Scope,
    },
    source_client::{Target, decode},
};

const LATEST: Timestamp = Timestamp(-1);

pub(in crate::manager) struct EndsReader {
    pub(super) began_at: Monotonic,
    /// Metadata from any broker, and then ListOffsets from the leaders.
    requests: Requests<Target>,
    ends: Ends,
}

impl EndsReader {
    pub(super) fn new(cx: &MirrorContext<'_>, scope: &mut Scope) -> Self {
        let mut requests = Requests::default();
        requests.push(Target::Any, request_metadata(cx, &mut scope.client, Target::Any, None));
        Self { began_at: cx.now.mono, requests, ends: Ends::new() }
    }

    /// An end that the source does not report stays unknown.
    pub(super) fn poll(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) -> Poll<Result<Ends, MirrorFault>> {
        while let Some((from, response)) = ready!(self.requests.poll(cx, &mut scope.client)) {
            if from == Target::Any {
                self.request_ends(cx, scope, &decode::<MetadataRequest<'_>>(&response?)?)?;
                continue;
            }
            let listed = response.as_ref().ok().and_then(|response| response.read::<ListOffsetsRequest<'_>>().ok());
            for topic in listed.iter().flat_map(|listed| &listed.topics) {
                let Some(known) = self.ends.get_mut(&*topic.name.to_text()) else { continue };
                for found in topic.partitions.iter().filter(|it| it.error_code.is_none() && it.offset >= Offset::ZERO) {
                    known.partitions.entry(found.partition_index).and_modify(|end| *end = Some(found.offset));
                }
            }
        }
        Poll::Ready(Ok(std::mem::take(&mut self.ends)))
    }

    fn request_ends(
        &mut self,
        cx: &MirrorContext<'_>,
        scope: &mut Scope,
        metadata: &MetadataResponse<'_>,
    ) -> Result<(), MirrorFault> {
        scope.client.update(metadata)?;
        let (mirror, members) = (&scope.mirror, cx.members(&scope.mirror));
        for (name, member) in members.iter().filter(|(_, member)| member.is_copying()) {
            let Some(topic) = cx.image.topics.by_name(name) else { continue };
            let partitions = topic.partitions.keys().map(|index| (*index, None)).collect();
            self.ends.insert(Arc::clone(name), TopicEnds { history: Some(History::of(topic.id, member)), partitions });
        }
        let mut by_leader = SortedMap::<BrokerId, Vec<ListOffsetsTopic<'static>>>::new();
        for topic in &metadata.topics {
            let name = topic.name.clone().unwrap_or_default().to_text().into_owned();
            let is_wanted = match members.get(&*name) {
                Some(member) => member.is_copying() && member.source_topic_id.is_none_or(|id| id == topic.topic_id),
                None => mirror.phase == Phase::Active && cx.image.topics.id(&name).is_none() && mirror.owns(&name),
            };
            if !is_wanted {
                continue;
            }
            let known = self.ends.entry(name.as_str().into()).or_default();
            for partition in &topic.partitions {
                known.partitions.insert(partition.partition_index, None);
                let topics = by_leader.entry(partition.leader_id).or_default();
                if topics.last().is_none_or(|last| last.name != *name) {
                    topics.push(ListOffsetsTopic { name: name.clone().into(), partitions: Vec::new() });
                }
                let wanted = ListOffsetsPartition {
                    partition_index: partition.partition_index,
                    timestamp: LATEST,
                    ..Default::default()
                };
                topics.last_mut().expect("it was just added").partitions.push(wanted);
            }
        }
        for (id, topics) in by_leader {
            let request =
                ListOffsetsRequest { replica_id: BrokerId(-1), isolation_level: 0, topics, timeout_ms: 10_000 };
            self.requests.send(cx, &mut scope.client, Target::Broker(id), Target::Broker(id), request);
        }
        Ok(())
    }
}
