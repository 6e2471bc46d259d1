//! DescribeConfigs (key 32), versions 1–4: configs, their values and where these come from (KIP-133, KIP-226, KIP-569).
//!
//! Null or an empty list of names asks for all configs; names that do not exist are left out. A topic has to exist, a
//! group or a client metrics subscription does not. The broker with the empty name stands for the defaults of all
//! brokers, and has only the configs that were set there. v3 adds types and documentation.
//!
//! A resource that is named twice is answered twice, as long as there is room.
//!
//! A node has more read-only entries for clients that ask for them by name: [`CERTIFICATES`], [`FORGOTTEN`], and
//! [`STORE_FAILURE`] while its remote store fails. Kafka's protocol has no other place for this, and other clients
//! never see them.

use metadata::{
    authorizer::{Operation, Resource},
    config::{Overrides, ResourceType, describe, retention::GRACE_REPORT},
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
    types::{Now, Str},
};

use crate::{
    answer::{Listed, Reply, Room},
    node::Node,
    replicas::remote::forecast::Failure,
    request::Context,
};

mod listings;

/// The reason, how long it has lasted, how long the disks will last, and what consumers cannot read.
const STORE_FAILURE: [&str; 4] = [
    "milena.remote.storage.failure",
    "milena.remote.storage.failure.ms",
    "milena.remote.storage.disks.last.ms",
    "milena.remote.storage.unreadable",
];

/// A line for each partition with copies that the remote log metadata do not know: topic, index and their number.
const FORGOTTEN: &str = "milena.remote.storage.forgotten";

/// A line for each log that the disk has too little space to compact: topic and index.
const UNCOMPACTED: &str = "milena.log.cleaner.without.space";

/// For how many partitions these say it.
const UNREADABLE_MAX: usize = 100;

/// When certificates end. Nodes may ask each other for this alone.
const CERTIFICATES: &str = "milena.certificates";

/// The longest value in the old versions, in bytes.
const VALUE_BYTES_MAX: usize = i16::MAX as usize;

/// Answers DescribeConfigs.
pub fn handle(node: &Node, cx: &Context<'_>, request: DescribeConfigsRequest<'_>, now: Now) -> Reply<Listed> {
    let listings = listings::Listings::default();
    let result = |resource: &DescribeConfigsResource<'_>, has_room| {
        let mut result = DescribeConfigsResult {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone().into_owned(),
            ..DescribeConfigsResult::default()
        };
        let entries =
            if has_room { entries(node, cx, resource) } else { Err((ErrorCode::INVALID_REQUEST, Room::FULL)) };
        match entries {
            Ok(entries) => {
                let names = resource.configuration_keys.as_deref().filter(|names| !names.is_empty());
                let names = names.map(|names| names.iter().map(Str::as_bytes).collect::<SortedSet<_>>());
                let is_wanted = |name: &str| names.as_ref().is_none_or(|names| names.contains(name.as_bytes()));
                let is_own =
                    resource.resource_type == ResourceType::Broker.code() && !resource.resource_name.is_empty();
                let more = if is_own && names.is_some() { reports(node, now) } else { Vec::new() };
                let wanted = entries.into_iter().chain(more).filter(|entry| is_wanted(&entry.name));
                result.configs = wanted.map(|entry| told(&request, entry)).collect();
                let listed = listings.entries(node, now, |name| is_own && names.is_some() && is_wanted(name));
                result.configs.extend(listed.into_iter().map(|entry| told(&request, entry)));
            }
            Err((code, message)) => (result.error_code, result.error_message) = (code, Some(message.into())),
        }
        result
    };
    Listed::new(cx.to, &cx.room, &DescribeConfigsResponse::default(), &request.resources, result).into()
}

fn reports(node: &Node, now: Now) -> Vec<describe::Entry> {
    let failure = node.replicas.remote.failure(now.mono).map(|Failure { reason, lasted, left }| {
        let [lasted, left] = [Some(lasted), left].map(|time| time.map(|time| time.as_millis().to_string()));
        [Some(reason), lasted, left, Some(first_lines(&unreadable(node)))]
    });
    let certificates = Some(first_lines(&node.certificates.lock())).filter(|lines| !lines.is_empty());
    let certificates = certificates.map(|lines| (CERTIFICATES, Some(lines)));
    let forgotten = node.replicas.remote.forgotten(UNREADABLE_MAX);
    let forgotten = forgotten.iter().map(|(topic, index, copies)| format!("{topic}\t{index}\t{copies}\n"));
    let forgotten = Some(forgotten.collect::<String>()).filter(|lines| !lines.is_empty());
    let forgotten = forgotten.map(|lines| (FORGOTTEN, Some(lines)));
    let uncompacted = node.replicas.cleaner.without_space(&node.replicas);
    let uncompacted = uncompacted.iter().map(|one| format!("{}\t{}\n", one.topic(), one.index())).collect::<String>();
    let uncompacted = (!uncompacted.is_empty()).then(|| (UNCOMPACTED, Some(first_lines(&uncompacted))));
    let entry = |(name, value): (&str, Option<String>)| describe::Entry {
        name: name.to_owned(),
        value,
        source: describe::Source::Default,
        is_sensitive: false,
        is_read_only: true,
        synonyms: Vec::new(),
        kind_code: 0,
        doc: None,
    };
    STORE_FAILURE
        .into_iter()
        .zip(failure.into_iter().flatten())
        .chain(certificates)
        .chain(forgotten)
        .chain(uncompacted)
        .chain([(GRACE_REPORT, Some(node.replicas.retention_grace_ms().to_string()))])
        .map(entry)
        .collect()
}

/// A line for each partition: topic, index, the offset before which the records end, whether they are lost, and why.
fn unreadable(node: &Node) -> String {
    let lines =
        node.replicas.remote.unreadable(UNREADABLE_MAX).into_iter().filter_map(|((topic_id, index), records)| {
            let topic = node.replicas.topics.by_id(topic_id)?;
            let reason = records.reason.replace(char::is_control, "\u{fffd}");
            Some(format!("{}\t{index}\t{}\t{}\t{reason}\n", topic.name, records.offsets.end, records.is_lost))
        });
    lines.collect()
}

/// As many lines as a value has room for.
fn first_lines(text: &str) -> String {
    let mut bytes = 0;
    let fits = |line: &&str| {
        bytes += line.len();
        bytes <= VALUE_BYTES_MAX
    };
    text.split_inclusive('\n').take_while(fits).collect()
}

/// Whether the client may see the configs of a resource. Otherwise, the error.
fn refused(cx: &Context<'_>, kind: i8, name: &str) -> Option<ErrorCode> {
    let (resource, code) = match ResourceType::from_code(kind) {
        Some(ResourceType::Topic) => (Resource::topic(name), ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        Some(ResourceType::Group) => (Resource::group(name), ErrorCode::GROUP_AUTHORIZATION_FAILED),
        _ => (Resource::CLUSTER, ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
    };
    (!cx.may(Operation::DescribeConfigs, resource)).then_some(code)
}

fn entries(
    node: &Node,
    cx: &Context<'_>,
    resource: &DescribeConfigsResource<'_>,
) -> Result<Vec<describe::Entry>, (ErrorCode, &'static str)> {
    if !node.published.is_loaded() {
        return Err(super::NOT_LOADED);
    }
    let image = cx.image(node);
    let name = resource.resource_name.to_text();
    if resource.resource_type == ResourceType::Broker.code()
        && matches!(resource.configuration_keys.as_deref(), Some([only]) if *only == CERTIFICATES)
        && *name == *node.broker_id.to_string()
        && cx.sees(Operation::ClusterAction, Resource::CLUSTER)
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
    match ResourceType::from_code(resource.resource_type) {
        Some(kind @ ResourceType::Topic) => {
            if topic_name::check(&name).is_err() {
                return Err((ErrorCode::INVALID_TOPIC_EXCEPTION, "no topic may have this name"));
            }
            if image.topics.by_name(&name).is_none() {
                return Err((ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ""));
            }
            Ok(node.with_layers(&image, |layers| describe::describe_topic(layers, &overrides(kind))))
        }
        Some(kind @ ResourceType::Broker) if name.is_empty() => {
            Ok(describe::describe_cluster_default(&overrides(kind)))
        }
        Some(ResourceType::Broker) if *name == *node.broker_id.to_string() => {
            Ok(node.with_layers(&image, describe::describe_broker))
        }
        Some(ResourceType::Broker) => {
            Err((ErrorCode::INVALID_REQUEST, "ask each broker for its own configs, and any for those of all brokers"))
        }
        Some(ResourceType::Group) if name.is_empty() => Err((ErrorCode::INVALID_REQUEST, "a group has a name")),
        Some(kind @ ResourceType::Group) => {
            Ok(node.with_layers(&image, |layers| describe::describe_group(layers, &overrides(kind))))
        }
        Some(ResourceType::ClientMetrics) if name.is_empty() => {
            Err((ErrorCode::INVALID_REQUEST, "a subscription has a name"))
        }
        Some(kind @ ResourceType::ClientMetrics) => Ok(describe::describe_client_metrics(&overrides(kind))),
        None if resource.resource_type == super::loggers::BROKER_LOGGER => super::loggers::describe(node, &name),
        None => Err((ErrorCode::INVALID_REQUEST, "configs of this type of resource are not supported")),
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
