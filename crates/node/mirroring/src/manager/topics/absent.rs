//! Finds out why the source's listing lacks topics: they may be deleted, hidden, or too new for the broker that listed.

use std::{
    borrow::Cow,
    task::{Poll, ready},
};

use metadata::mirror::{Expression, Phase, can_be_mirrored};
use protocol::{
    ErrorCode,
    messages::metadata::MetadataRequest,
    sorted::{SortedMap, SortedSet},
    status::{MirrorFault, MirrorFaultKind, Omission},
};

use super::SourceTopics;
use crate::{
    manager::{
        MirrorContext, coverage, fault, omission_in,
        requests::{Requests, request_metadata},
        rounds::Scope,
    },
    source_client::{self, Target},
};

pub(in crate::manager) struct Probes {
    requests: Requests<Target>,
    /// Each with whether the listing has a match.
    expressions: Vec<(Expression, bool)>,
    denied: SortedSet<String>,
    /// The mirror's unlisted topics, each with the number of brokers that have yet to confirm that it does not exist.
    unconfirmed: SortedMap<String, usize>,
}

impl Probes {
    /// `names` are all listed topics, and `selected` those of the mirror.
    pub(super) fn send(
        cx: &MirrorContext<'_>,
        scope: &mut Scope,
        names: &[Cow<'_, str>],
        selected: &SourceTopics,
    ) -> Self {
        let (mirror, brokers) = (&*scope.mirror, scope.client.brokers().collect::<Vec<_>>());
        let mut expressions = Vec::new();
        if mirror.phase == Phase::Active {
            let has_match = |it: &Expression| names.iter().any(|name| it.selects_topic(name));
            expressions.extend(mirror.topics_include.iter().map(|it| (it.clone(), has_match(it))));
            let passed_over = names.iter().filter(|name| {
                let is_matched = mirror.topics_include.matches(name) && !mirror.topics_exclude.may_match(name);
                is_matched && can_be_mirrored(name) && !selected.contains_key(&***name)
            });
            let detail = "only a pattern that starts with __ selects such a topic; add one, or exclude the topic";
            scope
                .omissions
                .extend(passed_over.map(|name| omission_in(name, name, fault(MirrorFaultKind::Differs, detail))));
        }
        let members = cx.members(mirror).into_iter().filter(|(_, member)| member.is_copying() && !member.is_orphan);
        let unlisted = members.map(|(name, _)| name.to_string()).filter(|name| !selected.contains_key(name));
        let unconfirmed = unlisted.map(|name| (name, brokers.len().max(1))).collect::<SortedMap<_, _>>();
        let probed = expressions.iter().filter(|(it, has_match)| coverage::needs_probe(it, *has_match));
        let probes = probed.map(|(it, _)| it.probe()).collect::<Vec<_>>();
        let of_brokers = brokers.into_iter().map(|id| (Target::Broker(id), unconfirmed.keys().cloned().collect()));
        let mut requests = Requests::default();
        for (to, names) in of_brokers.chain([(Target::Any, probes)]).filter(|(_, names)| !names.is_empty()) {
            requests.push(to, request_metadata(cx, &mut scope.client, to, Some(names)));
        }
        Self { requests, expressions, denied: SortedSet::new(), unconfirmed }
    }

    pub(super) fn poll(&mut self, cx: &MirrorContext<'_>, scope: &mut Scope) -> Poll<Result<(), MirrorFault>> {
        while let Some((to, response)) = ready!(self.requests.poll(cx, &mut scope.client)) {
            // A silent broker only leaves a deletion unconfirmed.
            if to != Target::Any && response.is_err() {
                continue;
            }
            for topic in source_client::decode::<MetadataRequest<'_>>(&response?)?.topics {
                let name = topic.name.unwrap_or_default().to_text().into_owned();
                match (to, topic.error_code, self.unconfirmed.get_mut(&name)) {
                    (Target::Any, ErrorCode::TOPIC_AUTHORIZATION_FAILED, _) => _ = self.denied.insert(name),
                    (Target::Broker(_), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, Some(count)) => {
                        *count = count.saturating_sub(1);
                    }
                    _ => {}
                }
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Whether all of the source's brokers agree that a topic of the mirror does not exist.
    pub(super) fn is_absent(&self, topic: &str) -> bool {
        self.unconfirmed.get(topic) == Some(&0)
    }

    pub(super) fn report(&self, scope: &mut Scope) {
        for (expression, has_match) in &self.expressions {
            // What a partial stop has released may since have been deleted.
            let name = expression.probe();
            if !scope.mirror.topics_released.contains(&name) {
                let omission = coverage::check(expression, "topic", *has_match, self.denied.contains(&name));
                scope.omissions.extend(omission.map(|it| Omission { topic: Some(name), ..it }));
            }
        }
    }
}
