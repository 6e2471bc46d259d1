//! DescribeConfigs (key 32), versions 1–4: configs, their values and where these come from (KIP-133, KIP-226, KIP-569).
//!
//! Null or an empty list of names asks for all configs; names that do not exist are left out. A topic has to exist, a
//! group or a client metrics subscription does not. The broker with the empty name stands for the defaults of all
//! brokers, and has only the configs that were set there. v3 adds types and documentation.
//!
//! A resource that is named twice is described twice, within the response's memory budget.
//!
//! On request, a node returns its [status](protocol::status) with its own configs, and tells whether its metadata is
//! [recent enough](crate::read_barrier).

use std::cell::LazyCell;

use metadata::{
    authorizer::{Operation, Resource},
    config::{Overrides, ResourceType, describe},
    image::ConfigResource,
    topic_name,
};
use protocol::{
    ErrorCode,
    messages::describe_configs::{
        DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult, DescribeConfigsResponse,
        DescribeConfigsResult, DescribeConfigsSynonym,
    },
    sorted::SortedSet,
    status::{Sections, legacy},
    types::{Now, Str},
};
use server_common::{EncodedList, Reply, RequestContext, ResponseBudget};

use crate::node::Node;

mod redaction;
mod status;

pub(crate) fn handle(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DescribeConfigsRequest<'_>,
    now: Now,
) -> Reply<EncodedList> {
    let sections = Sections(request.status_sections);
    let status = status::LazyStatus::new(node, sections, now.mono);
    // Taken first, so that the configs are at least as recent. Only an authorized resource starts a barrier.
    let image = cx.image(&node.metadata_cache);
    let is_current = LazyCell::new(|| {
        let Ok(age_ms) = u64::try_from(request.max_metadata_age_ms) else { return true };
        node.controller_clients.read_barrier.confirm(&image, now.mono.minus_ms(age_ms))
    });
    let result = |resource: &DescribeConfigsResource<'_>, has_room| {
        let mut result = DescribeConfigsResult {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone().into_owned(),
            ..DescribeConfigsResult::default()
        };
        let names = resource.configuration_keys.as_deref().filter(|names| !names.is_empty());
        let names = names.map(|names| names.iter().map(Str::as_bytes).collect::<SortedSet<_>>());
        let is_wanted = |name: &str| names.as_ref().is_none_or(|names| names.contains(name.as_bytes()));
        let entries = if has_room {
            entries(node, cx, resource, sections, is_wanted)
        } else {
            Err((ErrorCode::INVALID_REQUEST, ResponseBudget::EXHAUSTED_MESSAGE))
        };
        match entries {
            Ok(mut entries) => {
                entries.iter_mut().for_each(|entry| redaction::redact_config(entry, cx));
                let wanted = entries.into_iter().filter(|entry| is_wanted(&entry.name));
                result.configs = wanted.map(|entry| told(&request, entry)).collect();
                result.may_be_stale = !*is_current;
                if resource.resource_type == ResourceType::Broker.code() && !resource.resource_name.is_empty() {
                    status.add_to(&mut result, cx, |name| names.is_some() && is_wanted(name));
                }
            }
            Err((code, message)) => (result.error_code, result.error_message) = (code, Some(message.into())),
        }
        result
    };
    EncodedList::new(cx.header, &cx.budget, &DescribeConfigsResponse::default(), &request.resources, result).into()
}

/// Whether the client may see the configs of a resource. Otherwise, the error.
fn refused(cx: &RequestContext<'_>, kind: i8, name: &str) -> Option<ErrorCode> {
    let (resource, code) = match ResourceType::from_code(kind) {
        Some(ResourceType::Topic) => (Resource::topic(name), ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        Some(ResourceType::Group) => (Resource::group(name), ErrorCode::GROUP_AUTHORIZATION_FAILED),
        _ => (Resource::CLUSTER, ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
    };
    (!cx.authorize(Operation::DescribeConfigs, resource)).then_some(code)
}

/// May include more entries than are wanted.
fn entries(
    node: &Node,
    cx: &RequestContext<'_>,
    resource: &DescribeConfigsResource<'_>,
    sections: Sections,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Vec<describe::Entry>, (ErrorCode, &'static str)> {
    if !node.metadata_cache.is_loaded() {
        return Err(super::NOT_LOADED);
    }
    let image = cx.image(&node.metadata_cache);
    let name = resource.resource_name.to_text();
    // Nodes relay each other's checks and read their mirror status, and need no ACL for that beyond ClusterAction.
    if resource.resource_type == ResourceType::Broker.code()
        && matches!(resource.configuration_keys.as_deref(), Some([only]) if *only == legacy::CHECKS)
        && (Sections::CHECKS | Sections::MIRRORS).contains(sections)
        && *name == *node.broker_id.to_string()
        && cx.is_authorized(Operation::ClusterAction, Resource::CLUSTER)
    {
        return Ok(Vec::new());
    }
    if let Some(code) = refused(cx, resource.resource_type, &name) {
        return Err((code, code.message()));
    }
    let overrides = |kind: ResourceType| {
        let set = image.configs.get(&ConfigResource::new(kind, &*name));
        set.map(|configs| Overrides::clone(configs)).unwrap_or_default()
    };
    let layers = node.metadata_cache.config_layers(&image);
    match ResourceType::from_code(resource.resource_type) {
        Some(kind @ ResourceType::Topic) => {
            if topic_name::check(&name).is_err() {
                return Err((ErrorCode::INVALID_TOPIC_EXCEPTION, "invalid topic name"));
            }
            if image.topics.by_name(&name).is_none() {
                return Err((ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ""));
            }
            Ok(describe::describe_topic_where(layers, &overrides(kind), is_wanted))
        }
        Some(kind @ ResourceType::Broker) if name.is_empty() => {
            Ok(describe::describe_cluster_default(&overrides(kind)))
        }
        Some(ResourceType::Broker) if *name == *node.broker_id.to_string() => Ok(describe::describe_broker(layers)),
        Some(ResourceType::Broker) => Err((
            ErrorCode::INVALID_REQUEST,
            "the resource name must be this broker's ID, or empty for the cluster-wide defaults",
        )),
        Some(ResourceType::Group) if name.is_empty() => {
            Err((ErrorCode::INVALID_REQUEST, "the group name must not be empty"))
        }
        Some(kind @ ResourceType::Group) => Ok(describe::describe_group(layers, &overrides(kind))),
        Some(ResourceType::ClientMetrics) if name.is_empty() => {
            Err((ErrorCode::INVALID_REQUEST, "the subscription name must not be empty"))
        }
        Some(kind @ ResourceType::ClientMetrics) => Ok(describe::describe_client_metrics(&overrides(kind))),
        None if resource.resource_type == super::loggers::BROKER_LOGGER => super::loggers::describe(node, &name),
        None => Err((ErrorCode::INVALID_REQUEST, "this resource type does not support configs")),
    }
}

fn told(request: &DescribeConfigsRequest<'_>, entry: describe::Entry) -> DescribeConfigsResourceResult<'static> {
    let synonyms = entry.synonyms.into_iter().map(|synonym| DescribeConfigsSynonym {
        name: synonym.name.into(),
        value: synonym.value.map(Into::into),
        source: synonym.source.code(),
    });
    DescribeConfigsResourceResult {
        name: entry.name.into(),
        value: entry.value.map(Into::into),
        read_only: entry.is_read_only,
        config_source: entry.source.code(),
        is_sensitive: entry.is_sensitive,
        synonyms: if request.include_synonyms { synonyms.collect() } else { Vec::new() },
        config_type: entry.kind_code,
        documentation: entry.doc.filter(|_| request.include_documentation).map(Into::into),
    }
}
