//! Finds out whether a source mirrors a topic from this cluster. Only Milena can, and its topic configs say so.

use std::task::Poll;

use metadata::{
    config::ResourceType,
    mirror::{TOPIC_CONFIG, TopicMirror, config_name, keys},
};
use protocol::{
    ErrorCode,
    messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResult},
    sorted::{SortedMap, SortedSet},
    status::{MirrorFault, MirrorFaultKind},
    types::{Monotonic, Str, Uuid},
};
use replica_manager::Partition;

use super::Context;
use crate::source_client::{SourceClient, SourceRequest, Target, decode, rejected};

const TIMEOUT_MS: u64 = 10_000;
const MIN_INTERVAL_MS: u64 = 100;

/// How long a source broker may take to confirm its metadata, before another one is asked.
const CONFIRM_TIMEOUT_MS: u64 = 2_000;

/// What a topic is at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// A read-only mirror of this cluster's topic.
    Mirror,
    /// Writable, or a mirror of another cluster. Any broker can lag, so this is certain only for the time `as_of`.
    Independent { as_of: Option<Monotonic> },
}

struct Wanted {
    name: String,
    as_of: Option<Monotonic>,
}

struct Pending {
    request: SourceRequest,
    topics: SortedMap<Uuid, Wanted>,
    /// The source's mirrors whose `source.cluster.id` was requested.
    mirrors: SortedSet<String>,
    sent_at: Monotonic,
}

/// Topics are identified by their local IDs.
#[derive(Default)]
pub(super) struct Roles {
    /// The last result, and when it was requested.
    known: SortedMap<Uuid, (Monotonic, Result<Role, MirrorFault>)>,
    wanted: SortedMap<Uuid, Wanted>,
    /// The source's mirrors with topics that do not name their source's topic ID.
    mirrors: SortedSet<String>,
    pending: Option<Pending>,
    not_before: Monotonic,
    /// The topics of a stale response. They are requested again by themselves, since newer ones need newer metadata.
    unconfirmed: SortedMap<Uuid, Wanted>,
    unconfirmed_since: Option<Monotonic>,
}

impl Roles {
    /// `None` unless the source was asked at `since` or later.
    pub(super) fn role(&self, topic: Uuid, since: Monotonic) -> Option<Result<Role, MirrorFault>> {
        self.known.get(&topic).filter(|(at, _)| *at >= since).map(|(_, result)| result.clone())
    }

    /// With `as_of`, the source has to prove that its response reflects every change from before that time.
    pub(super) fn request(&mut self, partition: &Partition, as_of: Option<Monotonic>) {
        self.want(partition.topic_id(), partition.topic(), as_of);
    }

    fn want(&mut self, topic: Uuid, name: &str, as_of: Option<Monotonic>) {
        let wanted = self.wanted.entry(topic).or_insert_with(|| Wanted { name: name.to_owned(), as_of });
        wanted.as_of = wanted.as_of.max(as_of);
    }

    pub(super) fn forget(&mut self, topic: Uuid) {
        self.known.remove(&topic);
        self.wanted.remove(&topic);
    }

    /// Sends a request if one is due. Returns when to be called again.
    pub(super) fn send(&mut self, client: &mut SourceClient, context: &Context<'_>) -> Option<Monotonic> {
        let now = context.now.mono;
        match &self.pending {
            Some(pending) => return Some(pending.request.deadline()),
            None if self.wanted.is_empty() && self.unconfirmed.is_empty() => return None,
            None if now < self.not_before => return Some(self.not_before),
            None => {}
        }
        let topics = std::mem::take(if self.unconfirmed.is_empty() { &mut self.wanted } else { &mut self.unconfirmed });
        let mirrors = std::mem::take(&mut self.mirrors);
        let resource = |kind: ResourceType, name: &str, keys: Vec<Str<'static>>| DescribeConfigsResource {
            resource_type: kind.code(),
            resource_name: name.to_owned().into(),
            configuration_keys: Some(keys),
        };
        let mut resources: Vec<_> =
            topics.values().map(|it| resource(ResourceType::Topic, &it.name, vec![TOPIC_CONFIG.into()])).collect();
        if !mirrors.is_empty() {
            let names = mirrors.iter().map(|mirror| config_name(mirror, keys::SOURCE_CLUSTER_ID).into());
            resources.push(resource(ResourceType::Broker, "", names.collect()));
        }
        let as_of = topics.values().filter_map(|it| it.as_of).max();
        let max_metadata_age_ms = as_of.map_or(-1, |as_of| now.since(as_of).as_millis() as i64);
        let request = DescribeConfigsRequest { resources, max_metadata_age_ms, ..DescribeConfigsRequest::default() };
        let request = client.send(context.outbox, Target::Any, request, i16::MAX, now.plus_ms(TIMEOUT_MS));
        (self.pending, self.not_before) =
            (Some(Pending { request, topics, mirrors, sent_at: now }), now.plus_ms(MIN_INTERVAL_MS));
        Some(now)
    }

    /// Takes the response, if it has arrived. Returns the topics that it was for.
    pub(super) fn receive(&mut self, client: &mut SourceClient, context: &Context<'_>) -> Vec<Uuid> {
        let polled = self.pending.as_mut().map(|it| client.poll(&mut it.request, context.now.mono, context.waker));
        let Some(Poll::Ready(response)) = polled else { return Vec::new() };
        let Pending { topics, mirrors, sent_at, .. } = self.pending.take().expect("it was polled");
        let response = response.as_ref().map_err(Clone::clone).and_then(decode::<DescribeConfigsRequest<'_>>);
        let results = response.iter().flat_map(|response| &response.results);
        let results: SortedMap<_, _> =
            results.map(|it| ((it.resource_type, it.resource_name.as_bytes()), it)).collect();
        let lookup = |kind: ResourceType, name: &str, key: &str| -> Result<Option<String>, MirrorFault> {
            response.as_ref().map_err(Clone::clone)?;
            value(results.get(&(kind.code(), name.as_bytes())).copied(), key)
        };
        let cluster_id = &context.replicas.dirs.metadata().log_dir.meta().cluster_id;
        let is_stale = results.values().any(|it| it.may_be_stale);
        let has_timed_out = self.note_staleness(is_stale, client, context.now.mono);
        if is_stale {
            self.mirrors.extend(mirrors.iter().cloned());
        }
        for (&id, &Wanted { ref name, as_of }) in topics.iter() {
            if is_stale && as_of.is_some() {
                if has_timed_out {
                    let detail = "a source broker is not in contact with its controller".to_owned();
                    self.known.insert(id, (sent_at, Err(MirrorFault { kind: MirrorFaultKind::Unreachable, detail })));
                } else {
                    self.unconfirmed.insert(id, Wanted { name: name.clone(), as_of });
                }
                continue;
            }
            let mirror = lookup(ResourceType::Topic, name, TOPIC_CONFIG)
                .map(|text| text.and_then(|text| text.parse().ok()).filter(TopicMirror::is_read_only));
            let mirrors_us = match mirror {
                Err(fault) => Err(fault),
                Ok(None) => Ok(false),
                Ok(Some(TopicMirror { source_topic_id: Some(source), .. })) => Ok(source == id),
                Ok(Some(mirror)) if !mirrors.contains(&mirror.name) => {
                    self.mirrors.insert(mirror.name);
                    self.want(id, name, as_of);
                    continue;
                }
                // A mirror that has not reached its source yet may turn out to be one of this cluster.
                Ok(Some(mirror)) => {
                    lookup(ResourceType::Broker, "", &config_name(&mirror.name, keys::SOURCE_CLUSTER_ID))
                        .map(|source| source.is_none_or(|source| source == *cluster_id))
                }
            };
            let role = mirrors_us.map(|mirrors_us| if mirrors_us { Role::Mirror } else { Role::Independent { as_of } });
            self.known.insert(id, (sent_at, role));
        }
        topics.keys().copied().collect()
    }

    /// Returns whether the source broker has been stale for too long. The next request then goes to another one.
    fn note_staleness(&mut self, is_stale: bool, client: &mut SourceClient, now: Monotonic) -> bool {
        self.unconfirmed_since = is_stale.then(|| self.unconfirmed_since.unwrap_or(now));
        let has_timed_out = self.unconfirmed_since.take_if(|since| now >= since.plus_ms(CONFIRM_TIMEOUT_MS)).is_some();
        if has_timed_out {
            protocol::mark!("mirror.doubts-source-broker");
            client.disconnect(Target::Any);
        }
        has_timed_out
    }
}

fn value(result: Option<&DescribeConfigsResult<'_>>, key: &str) -> Result<Option<String>, MirrorFault> {
    let detail = "the source's DescribeConfigs response is incomplete";
    let result = result.ok_or_else(|| MirrorFault { kind: MirrorFaultKind::Unreachable, detail: detail.to_owned() })?;
    if result.error_code != ErrorCode::NONE {
        return Err(rejected("DescribeConfigs", result.error_code));
    }
    let config = result.configs.iter().find(|config| config.name == key);
    Ok(config.and_then(|config| config.value.as_ref()).map(|value| value.to_text().into_owned()))
}
