//! Decides which way the ACLs flow that belong to no single topic, while two clusters mirror from each other.
//!
//! The mirror that was started last leaves them alone. Both clusters can read both sides' states, so they agree.

use std::{
    sync::Arc,
    task::{Poll, ready},
};

use metadata::{
    config::ResourceType,
    mirror::{TOPIC_CONFIG, TopicMirror, TopicState, can_be_mirrored},
};
use protocol::{
    ErrorCode,
    messages::{
        describe_configs::{DescribeConfigsRequest, DescribeConfigsResource},
        metadata::MetadataRequest,
    },
    sorted::SortedSet,
    status::{MirrorFault, MirrorFaultKind},
    types::Timestamp,
};
use server_common::RawResponse;

use crate::{
    manager::{
        MirrorContext,
        controller::BATCH_MAX,
        fault, omission,
        requests::{Requests, request_metadata},
        require_cluster_id,
        rounds::Scope,
    },
    source_client::{Target, decode, rejected},
};

enum Purpose {
    Topics,
    States,
}

/// What the source mirrors from this cluster.
#[derive(Default)]
pub(in crate::manager) struct Opposite {
    pub(super) topics: SortedSet<Arc<str>>,
    /// Whether its mirror decides about the ACLs that belong to no single topic.
    pub(super) prevails: bool,
}

/// Looks for the source's copies of this cluster's topics.
pub(in crate::manager) struct Survey {
    requests: Requests<Purpose>,
    copies: Vec<(Arc<str>, TopicMirror)>,
    /// Whether the mirror has taken over topics, as in a switchover.
    has_switched: bool,
    is_denied: bool,
}

impl Survey {
    pub(super) fn new(cx: &MirrorContext<'_>, scope: &mut Scope) -> Self {
        let mut requests = Requests::default();
        requests.push(Purpose::Topics, request_metadata(cx, &mut scope.client, Target::Any, None));
        let members = cx.members(&scope.mirror);
        let has_switched = members.values().any(|it| it.aligned_at.is_some() || it.state == TopicState::LogAlignment);
        Self { requests, copies: Vec::new(), has_switched, is_denied: false }
    }

    pub(super) fn poll(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) -> Poll<Result<Opposite, MirrorFault>> {
        while let Some((purpose, response)) = ready!(self.requests.poll(cx, &mut scope.client)) {
            match purpose {
                Purpose::Topics => self.request_states(cx, scope, &response?)?,
                Purpose::States => self.take_states(cx, scope, &response?)?,
            }
        }
        let own = cx.members(&scope.mirror).into_values().collect::<Vec<_>>();
        let (topics, copies): (_, Vec<_>) = std::mem::take(&mut self.copies).into_iter().unzip();
        let prevails = yields(&own, &copies);
        // Yielding on a suspicion would end the copying of ACLs after every complete switchover.
        if self.has_switched && self.is_denied && !prevails {
            let detail = "the source may still mirror from this cluster, and then the two mirrors undo each other's \
                          changes; grant DescribeConfigs on all topics there, so that this one can tell";
            scope.omissions.push(omission(fault(MirrorFaultKind::Hidden, detail)));
        }
        Poll::Ready(Ok(Opposite { topics, prevails }))
    }

    fn request_states(
        &mut self,
        cx: &MirrorContext<'_>,
        scope: &mut Scope,
        response: &RawResponse,
    ) -> Result<(), MirrorFault> {
        let metadata = decode::<MetadataRequest<'_>>(response)?;
        scope.client.update(&metadata)?;
        require_cluster_id(&scope.mirror)?;
        let listed = metadata.topics.iter().filter_map(|topic| Some(topic.name.as_ref()?.to_text().into_owned()));
        let names = match self.has_switched {
            true => cx.image.topics.iter().map(|topic| topic.name.to_string()).collect::<Vec<_>>(),
            false => listed.collect(),
        };
        let may_be_copied = |name: &str| {
            let is_a_copy = cx
                .member(&scope.mirror, name)
                .is_some_and(|it| matches!(it.state, TopicState::Mirroring | TopicState::Paused));
            cx.image.topics.id(name).is_some() && can_be_mirrored(name) && !is_a_copy
        };
        let resources = names.into_iter().filter(|name| may_be_copied(name)).map(|name| DescribeConfigsResource {
            resource_type: ResourceType::Topic.code(),
            resource_name: name.into(),
            configuration_keys: Some(vec![TOPIC_CONFIG.into()]),
        });
        for batch in resources.collect::<Vec<_>>().chunks(BATCH_MAX) {
            let request = DescribeConfigsRequest { resources: batch.to_vec(), ..Default::default() };
            self.requests.send(cx, &mut scope.client, Target::Any, Purpose::States, request);
        }
        Ok(())
    }

    fn take_states(
        &mut self,
        cx: &MirrorContext<'_>,
        scope: &Scope,
        response: &RawResponse,
    ) -> Result<(), MirrorFault> {
        for result in decode::<DescribeConfigsRequest<'_>>(response)?.results {
            let name = result.resource_name.to_text();
            let is_aligning = cx.member(&scope.mirror, &name).is_some_and(|it| it.state == TopicState::LogAlignment);
            if is_aligning && ![ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION].contains(&result.error_code) {
                return Err(rejected("DescribeConfigs", result.error_code));
            }
            self.is_denied |= result.error_code == ErrorCode::TOPIC_AUTHORIZATION_FAILED;
            let text =
                result.configs.iter().find(|config| config.name == TOPIC_CONFIG).and_then(|it| it.value.as_ref());
            let member = text.and_then(|text| text.to_text().parse::<TopicMirror>().ok());
            let copy = member.filter(|it| it.is_read_only() && it.source_topic_id == cx.image.topics.id(&name));
            self.copies.extend(copy.map(|copy| (Arc::from(&*name), copy)));
        }
        Ok(())
    }
}

/// `own` are this mirror's topics that have not stopped, and `copies` the source's copies of this cluster's topics.
fn yields(own: &[TopicMirror], copies: &[TopicMirror]) -> bool {
    const NOW: Option<Timestamp> = Some(Timestamp(i64::MAX));
    let started = |members: &[TopicMirror]| {
        let live = members.iter().filter(|member| !member.is_orphan);
        live.map(|member| if member.state == TopicState::LogAlignment { NOW } else { member.aligned_at }).max()
    };
    // A mirror that has handed over all its topics has no say. One that was never started always has.
    started(copies).is_some_and(|theirs| started(own).is_none_or(|ours| ours.is_some() && ours >= theirs))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_opposite_mirrors_the_one_that_was_started_last_yields() {
        let created = vec![TopicMirror::new("dr", TopicState::Mirroring)];
        let started =
            |at| vec![TopicMirror { aligned_at: Some(Timestamp(at)), ..created[0].clone() }, created[0].clone()];
        let aligning = vec![TopicMirror::new("dr", TopicState::LogAlignment)];
        let oldest_first = [created.clone(), started(1), started(2), aligning, Vec::new()];
        for (index, older) in oldest_first.iter().enumerate() {
            for newer in &oldest_first[index + 1..] {
                assert_eq!((yields(older, newer), yields(newer, older)), (false, true), "{older:?} {newer:?}");
            }
        }
        assert!(!yields(&created, &created));
    }
}
