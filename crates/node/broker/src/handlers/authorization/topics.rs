//! Requests that create, change and delete topics, and configs.

use metadata::{
    authorizer::{
        Operation::{Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs},
        Resource,
    },
    config::{ResourceType, alter::is_managed},
    controller::delete_topics::DeleteTopicError,
    mirror::TOPIC_CONFIG,
    topic_name::CLUSTER_METADATA,
};
use protocol::{
    ErrorCode,
    messages::{
        alter_configs,
        create_partitions::{CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopicResult},
        create_topics::{CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse},
        delete_topics::{DeletableTopicResult, DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse},
        incremental_alter_configs,
    },
    sorted::SortedSet,
    types::{Str, Uuid},
};

use super::{Authorization, AuthorizationContext, Authorize, part, take_refused};
use crate::handlers::{delete_topics::DISABLED_SINCE, mirror_configs::DENIED};

const REFUSED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

impl Authorize<CreateTopicsResponse<'static>> for CreateTopicsRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, CreateTopicsResponse<'static>> {
        // A node creates internal topics in its own name.
        if by.is_controller && by.is_node() {
            return Authorization::Allowed(self);
        }
        let may_create_any = by.is_authorized(Create, Resource::CLUSTER);
        let (mut seen, mut twice) = (SortedSet::new(), SortedSet::new());
        for topic in &self.topics {
            let name = topic.name.clone().into_owned();
            if !seen.insert(name.clone()) {
                twice.insert(name);
            }
        }
        let refused = take_refused(&mut self.topics, |topic| {
            let is_wrong = topic.name == *CLUSTER_METADATA || twice.contains(&topic.name.clone().into_owned());
            may_create_any || is_wrong || by.may_topic(Create, &topic.name)
        });
        let refused = refused.into_iter().map(|topic| CreatableTopicResult {
            name: topic.name.into_owned(),
            error_code: REFUSED,
            error_message: Some("Authorization failed.".into()),
            ..CreatableTopicResult::default()
        });
        let (mut refused, permissions) = (refused.collect::<Vec<_>>(), by.permissions.clone());
        let mirrored = take_refused(&mut self.topics, |topic| {
            let mut values =
                topic.configs.iter().filter(|config| config.name == *TOPIC_CONFIG).flat_map(|it| &it.value);
            values.all(|value| value.as_bytes().is_empty()) || by.may_change_mirrors()
        });
        refused.extend(mirrored.into_iter().map(|topic| CreatableTopicResult {
            name: topic.name.into_owned(),
            error_code: DENIED.0,
            error_message: Some(DENIED.1.into()),
            ..CreatableTopicResult::default()
        }));
        let add = move |mut response: CreateTopicsResponse<'static>| {
            for topic in response.topics.iter_mut().filter(|topic| topic.error_code.is_none()) {
                if !permissions.is_authorized(DescribeConfigs, Resource::topic(&topic.name.to_text())) {
                    topic.topic_config_error_code = REFUSED;
                    (topic.configs, topic.num_partitions, topic.replication_factor) = (Some(Vec::new()), -1, -1);
                }
            }
            response.topics.extend(refused);
            response
        };
        Authorization::Partial(self, Box::new(add))
    }
}

/// The response for a topic that is not deleted.
fn refuse_deletion(
    by: &AuthorizationContext<'_>,
    topic: &DeleteTopicState<'_>,
) -> Option<DeletableTopicResult<'static>> {
    let topic_result = |name: Option<&Str<'_>>, error_code, message: String| DeletableTopicResult {
        name: name.map(|name| name.clone().into_owned()),
        topic_id: topic.topic_id,
        error_code,
        error_message: Some(message.into()),
    };
    let failed = |error: DeleteTopicError| {
        let is_too_new = error == DeleteTopicError::Disabled && by.version < DISABLED_SINCE;
        let code = if is_too_new { ErrorCode::INVALID_REQUEST } else { error.code() };
        Some(topic_result(topic.name.as_ref(), code, error.to_string()))
    };
    let refused = |name: Option<&Str<'_>>| Some(topic_result(name, REFUSED, REFUSED.message().to_owned()));
    match (&topic.name, topic.topic_id) {
        (None, Uuid::ZERO) => failed(DeleteTopicError::Unnamed),
        (Some(_), id) if !id.is_zero() => failed(DeleteTopicError::NameAndId),
        _ if !by.deletes_topics => failed(DeleteTopicError::Disabled),
        (Some(name), _) => match (by.may_topic(Describe, name), by.may_topic(Delete, name)) {
            (true, true) => None,
            (true, false) if by.image().topics.id(&name.to_text()).is_none() => failed(DeleteTopicError::UnknownName),
            _ => refused(Some(name)),
        },
        (None, id) => {
            let Ok(name) = by.topic_name(id) else { return failed(DeleteTopicError::UnknownId) };
            let name = Str::from(name.to_owned());
            let (sees, may) = (by.may_topic(Describe, &name), by.may_topic(Delete, &name));
            if may { None } else { refused(sees.then_some(&name)) }
        }
    }
}

impl Authorize<DeleteTopicsResponse<'static>> for DeleteTopicsRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, DeleteTopicsResponse<'static>> {
        if by.is_authorized(Delete, Resource::CLUSTER) {
            return Authorization::Allowed(self);
        }
        let mut refused = Vec::new();
        let mut may = |topic: &DeleteTopicState<'_>| refuse_deletion(by, topic).map(|no| refused.push(no)).is_none();
        self.topic_names.retain(|name| may(&DeleteTopicState { name: Some(name.borrowed()), topic_id: Uuid::ZERO }));
        self.topics.retain(|topic| may(topic));
        part(self, refused, |response| &mut response.responses)
    }
}

impl Authorize<CreatePartitionsResponse<'static>> for CreatePartitionsRequest<'_> {
    fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, CreatePartitionsResponse<'static>> {
        let refused = take_refused(&mut self.topics, |topic| by.may_topic(Alter, &topic.name));
        let refused = refused.into_iter().map(|topic| CreatePartitionsTopicResult {
            name: topic.name.into_owned(),
            error_code: REFUSED,
            error_message: Some(REFUSED.message().into()),
        });
        let refused = refused.collect();
        part(self, refused, |response| &mut response.results)
    }
}

/// Why the configs of a resource may not be changed.
fn refuse_configs(
    by: &AuthorizationContext<'_>,
    kind: i8,
    name: &Str<'_>,
    changes_mirror: bool,
) -> Option<(ErrorCode, &'static str)> {
    let (may, code) = match ResourceType::from_code(kind) {
        Some(ResourceType::Topic) => (by.may_topic(AlterConfigs, name), REFUSED),
        Some(ResourceType::Group) => (by.may_group(AlterConfigs, name), ErrorCode::GROUP_AUTHORIZATION_FAILED),
        _ => (by.may_cluster(AlterConfigs), ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
    };
    if !may {
        return Some((code, code.message()));
    }
    (changes_mirror && !by.may_change_mirrors()).then_some(DENIED)
}

macro_rules! configs {
    ($($module:ident: $request:ident => $response:ident, $can_change_mirrors:literal;)*) => {$(
        impl Authorize<$module::$response<'static>> for $module::$request<'_> {
            fn check(mut self, by: &AuthorizationContext<'_>) -> Authorization<Self, $module::$response<'static>> {
                let mut refused = Vec::new();
                let changes_mirror = |of: &$module::AlterConfigsResource<'_>| {
                    let kind = ResourceType::from_code(of.resource_type).filter(|_| $can_change_mirrors);
                    kind.is_some_and(|kind| of.configs.iter().any(|config| is_managed(kind, &config.name.to_text())))
                };
                let check = |of: &$module::AlterConfigsResource<'_>| {
                    refuse_configs(by, of.resource_type, &of.resource_name, changes_mirror(of))
                };
                self.resources.retain(|of| match check(of) {
                    None => true,
                    Some((error_code, message)) => {
                        refused.push($module::AlterConfigsResourceResponse {
                            error_code,
                            error_message: Some(message.into()),
                            resource_type: of.resource_type,
                            resource_name: of.resource_name.clone().into_owned(),
                        });
                        false
                    }
                });
                part(self, refused, |response| &mut response.responses)
            }
        }
    )*};
}

configs! {
    alter_configs: AlterConfigsRequest => AlterConfigsResponse, false;
    incremental_alter_configs: IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse, true;
}
