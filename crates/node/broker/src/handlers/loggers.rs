//! The resource type BROKER_LOGGER of DescribeConfigs and IncrementalAlterConfigs. Levels are no metadata, so the node
//! that receives the request handles it itself, and only for its own id.

use metadata::{
    authorizer::{Operation, Resource},
    config::describe::{Entry, Source},
    topic_name::shown,
};
use protocol::{
    ErrorCode,
    messages::incremental_alter_configs::{
        AlterConfigsResource, AlterConfigsResourceResponse, IncrementalAlterConfigsRequest,
    },
    sorted::SortedSet,
    types::Str,
};
use server_common::{RequestContext, logging::Change};

use crate::{
    loggers::{LEVELS, Loggers, ROOT},
    node::Node,
};

pub(crate) const BROKER_LOGGER: i8 = 8;

const SET: i8 = 0;
const DELETE: i8 = 1;

const OTHER_NODE: (ErrorCode, &str) =
    (ErrorCode::INVALID_REQUEST, "the resource name must be the node.id of the node that receives the request");

/// The loggers of the node with this id.
pub(super) fn describe(node: &Node, id: &str) -> Result<Vec<Entry>, (ErrorCode, &'static str)> {
    if id.parse() != Ok(node.broker_id.0) {
        return Err(OTHER_NODE);
    }
    let entry = |(name, level): (&str, &str)| Entry {
        name: name.to_owned(),
        value: Some(level.to_owned()),
        source: Source::Logger,
        is_sensitive: false,
        is_read_only: false,
        synonyms: Vec::new(),
        kind_code: 0,
        doc: None,
    };
    Ok(node.loggers.levels().into_iter().map(entry).collect())
}

/// Takes the loggers out of a request, and changes them. Returns their results.
pub(crate) fn alter(
    node: &Node,
    cx: &RequestContext<'_>,
    request: &mut IncrementalAlterConfigsRequest<'_>,
) -> Vec<AlterConfigsResourceResponse<'static>> {
    let loggers = request.resources.extract_if(.., |of| of.resource_type == BROKER_LOGGER).collect::<Vec<_>>();
    let own = loggers.iter().filter(|of| of.resource_name.to_text().parse() == Ok(node.broker_id.0)).count();
    let result = |resource: AlterConfigsResource<'_>| {
        let error = change(node, cx, &resource, own > 1, request.validate_only).err();
        AlterConfigsResourceResponse {
            error_code: error.as_ref().map_or(ErrorCode::NONE, |(code, _)| *code),
            error_message: error.map(|(_, message)| message.into()),
            resource_type: BROKER_LOGGER,
            resource_name: resource.resource_name.into_owned(),
        }
    };
    loggers.into_iter().map(result).collect()
}

fn change(
    node: &Node,
    cx: &RequestContext<'_>,
    resource: &AlterConfigsResource<'_>,
    is_repeated: bool,
    validate_only: bool,
) -> Result<(), (ErrorCode, String)> {
    let invalid = |message: &str| Err((ErrorCode::INVALID_REQUEST, message.to_owned()));
    let right = if cx.peer.is_controller_listener { Operation::ClusterAction } else { Operation::AlterConfigs };
    if !cx.authorize(right, Resource::CLUSTER) {
        let code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
        return Err((code, code.message().to_owned()));
    }
    if resource.resource_name.to_text().parse() != Ok(node.broker_id.0) {
        return invalid(OTHER_NODE.1);
    }
    if is_repeated {
        return invalid("Each resource must appear at most once.");
    }
    let (mut changes, mut seen) = (Vec::new(), SortedSet::new());
    for config in &resource.configs {
        if !matches!(config.config_operation, SET | DELETE) {
            return invalid("A log level can only be set or deleted.");
        }
        let name = config.name.to_text();
        let unknown = || (ErrorCode::INVALID_CONFIG, format!("Logger {} does not exist.", shown(&name)));
        let name = Loggers::find(&name).ok_or_else(unknown)?;
        let level = match (config.config_operation, config.value.as_ref().map(Str::to_text)) {
            _ if !seen.insert(name) => return invalid("Each logger must appear at most once."),
            (DELETE, _) if name == ROOT => return invalid("The root logger's level cannot be deleted."),
            (DELETE, _) => None,
            (_, None) => return invalid("A level cannot be null."),
            (_, Some(word)) => Some(LEVELS.into_iter().find(|(known, _)| *known == word).ok_or_else(|| {
                let message = format!("The level of {name} must be TRACE, DEBUG, INFO, WARN, ERROR or FATAL.");
                (ErrorCode::INVALID_CONFIG, message)
            })?),
        };
        changes.push((name, level));
    }
    for (name, level) in changes.into_iter().filter(|_| !validate_only) {
        // First, because the change may hide its own line.
        let new = level.map_or("(not set)", |(word, _)| word).to_owned();
        cx.audit_context()
            .log_change(&Change::of("changed a log level", "node", node.broker_id).config(name).new_value(new));
        node.loggers.set(name, level);
    }
    Ok(())
}
