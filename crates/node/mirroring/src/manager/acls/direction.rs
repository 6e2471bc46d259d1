//! Decides which way the ACLs flow that belong to no single topic, while two clusters mirror from each other.
//!
//! The mirror that was started last leaves them alone. Both clusters can read both sides' states, so they agree. If
//! neither was ever started, nothing says which cluster is right, so both leave alone the principals that they share.

use std::{
    sync::Arc,
    task::{Poll, ready},
};

use metadata::{
    config::ResourceType,
    mirror::{Patterns, TOPIC_CONFIG, TopicMirror, TopicState, can_be_mirrored, config_name, keys, split_config_name},
};
use protocol::{
    ErrorCode,
    messages::{
        describe_configs::{DescribeConfigsRequest, DescribeConfigsResource},
        metadata::MetadataRequest,
    },
    sorted::{SortedMap, SortedSet},
    status::{MirrorFault, MirrorFaultKind, Omission},
    types::{Timestamp, Uuid},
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
    Principals,
}

/// What the source mirrors from this cluster.
#[derive(Default)]
pub(in crate::manager) struct Opposite {
    pub(super) topics: SortedSet<Arc<str>>,
    /// All topics that the source lists, with their IDs if it has any.
    pub(super) listed: SortedMap<String, Option<Uuid>>,
    /// Whether its mirror decides about the ACLs that belong to no single topic.
    pub(super) prevails: bool,
    /// The mirrors with the same claim to those ACLs as ours, each with the principals that it selects.
    pub(super) rivals: Vec<(Arc<str>, Patterns)>,
}

/// Looks for the source's copies of this cluster's topics.
pub(in crate::manager) struct Survey {
    requests: Requests<Purpose>,
    listed: SortedMap<String, Option<Uuid>>,
    copies: Vec<(Arc<str>, TopicMirror)>,
    /// Whether the mirror has taken over topics, as in a switchover.
    has_switched: bool,
    is_denied: bool,
    /// `None` until all copies are known.
    opposite: Option<Opposite>,
}

impl Survey {
    pub(super) fn new(cx: &MirrorContext<'_>, scope: &mut Scope) -> Self {
        let mut requests = Requests::default();
        requests.push(Purpose::Topics, request_metadata(cx, &mut scope.client, Target::Any, None));
        let members = cx.members(&scope.mirror);
        let has_switched = members.values().any(|it| it.aligned_at.is_some() || it.state == TopicState::LogAlignment);
        Self { requests, listed: SortedMap::new(), copies: Vec::new(), has_switched, is_denied: false, opposite: None }
    }

    pub(super) fn poll(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) -> Poll<Result<Opposite, MirrorFault>> {
        loop {
            while let Some((purpose, response)) = ready!(self.requests.poll(cx, &mut scope.client)) {
                match purpose {
                    Purpose::Topics => self.request_states(cx, scope, &response?)?,
                    Purpose::States => self.take_states(cx, scope, &response?)?,
                    Purpose::Principals => self.take_principals(scope, &response?)?,
                }
            }
            match self.opposite.take() {
                Some(opposite) => return Poll::Ready(Ok(opposite)),
                None => self.opposite = Some(self.decide(cx, scope)),
            }
        }
    }

    fn decide(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) -> Opposite {
        let own = cx.members(&scope.mirror).into_values().collect::<Vec<_>>();
        let (topics, copies): (_, Vec<_>) = std::mem::take(&mut self.copies).into_iter().unzip();
        let prevails = yields(&own, &copies);
        // Yielding on a suspicion would end the copying of ACLs after every complete switchover.
        if self.is_denied && !prevails {
            scope.omissions.push(hidden("all topics"));
        }
        let live = copies.iter().filter(|copy| !copy.is_orphan);
        let mirrors = live.map(|copy| &*copy.name).collect::<SortedSet<_>>();
        if !mirrors.is_empty() && !prevails && !yields(&copies, &own) {
            let configs = mirrors.iter().map(|name| config_name(name, keys::ACL_PRINCIPALS).into());
            let defaults = DescribeConfigsResource {
                resource_type: ResourceType::Broker.code(),
                resource_name: "".into(),
                configuration_keys: Some(configs.collect()),
            };
            let request = DescribeConfigsRequest { resources: vec![defaults], ..Default::default() };
            self.requests.send(cx, &mut scope.client, Target::Any, Purpose::Principals, request);
        }
        Opposite { topics, listed: std::mem::take(&mut self.listed), prevails, rivals: Vec::new() }
    }

    fn take_principals(&mut self, scope: &mut Scope, response: &RawResponse) -> Result<(), MirrorFault> {
        for result in decode::<DescribeConfigsRequest<'_>>(response)?.results {
            match result.error_code {
                ErrorCode::NONE => {}
                ErrorCode::CLUSTER_AUTHORIZATION_FAILED => scope.omissions.push(hidden("the cluster")),
                error => return Err(rejected("DescribeConfigs", error)),
            }
            let rivals = result.configs.iter().filter_map(|config| {
                let (name, value) = (config.name.to_text(), config.value.as_ref()?.to_text());
                let (mirror, _) = split_config_name(&name).filter(|(_, key)| *key == keys::ACL_PRINCIPALS)?;
                Some((Arc::from(mirror), Patterns::new(value.trim()).ok()?))
            });
            self.opposite.get_or_insert_default().rivals.extend(rivals);
        }
        Ok(())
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
        let listed = metadata.topics.iter().filter_map(|topic| {
            Some((topic.name.as_ref()?.to_text().into_owned(), Some(topic.topic_id).filter(|id| !id.is_zero())))
        });
        self.listed = listed.collect();
        let names = match self.has_switched {
            true => cx.image.topics.iter().map(|topic| topic.name.to_string()).collect::<Vec<_>>(),
            false => self.listed.keys().cloned().collect(),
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

fn hidden(resource: &str) -> Omission {
    let detail = format!(
        "the source may mirror from this cluster, and then the two mirrors can undo each other's changes; grant \
         DescribeConfigs on {resource} there, so that this one can tell"
    );
    omission(fault(MirrorFaultKind::Hidden, detail))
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
