//! The manager's requests to the controller. They share a connection with ISR changes, so each is small, and a task
//! sends one at a time.

use std::task::Poll;

use metadata::{
    config::ResourceType,
    mirror::{TOPIC_CONFIG, TopicMirror},
};
use protocol::{
    ErrorCode,
    messages::{
        create_acls::CreateAclsRequest,
        create_partitions::CreatePartitionsRequest,
        create_topics::CreateTopicsRequest,
        delete_acls::DeleteAclsRequest,
        incremental_alter_configs::{AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest},
    },
    status::{MirrorFault, MirrorFaultKind},
    types::Str,
};
use server_common::{NoResponse, RawResponse, RequestSlot, logging::truncate};

use super::{MirrorContext, fault};

/// The most topics or ACLs in one request.
pub(super) const BATCH_MAX: usize = 500;

/// How often a waiting request checks whether another node has become the controller.
const CHECK_MS: u64 = 250;

/// Operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

pub(super) enum Write {
    CreateTopics(CreateTopicsRequest<'static>),
    CreatePartitions(CreatePartitionsRequest<'static>),
    AlterConfigs(IncrementalAlterConfigsRequest<'static>),
    CreateAcls(CreateAclsRequest<'static>),
    DeleteAcls(DeleteAclsRequest<'static>),
}

/// The controller's response for one topic or principal.
pub(super) struct Written {
    pub(super) resource: String,
    pub(super) error: ErrorCode,
    message: String,
}

impl Written {
    pub(super) fn fault(&self) -> Option<MirrorFault> {
        let detail = || format!("this cluster rejected the change: {}", self.message);
        let kind = match self.error {
            ErrorCode::NONE => return None,
            ErrorCode::POLICY_VIOLATION
            | ErrorCode::INVALID_CONFIG
            | ErrorCode::INVALID_PARTITIONS
            | ErrorCode::INVALID_TOPIC_EXCEPTION => MirrorFaultKind::Rejected,
            _ => MirrorFaultKind::Destination,
        };
        Some(fault(kind, detail()))
    }
}

/// A request that is sent when it is first polled.
pub(super) struct ControllerCall {
    pub(super) write: Write,
    slot: RequestSlot,
}

impl ControllerCall {
    pub(super) fn new(write: Write) -> Self {
        Self { write, slot: RequestSlot::default() }
    }

    pub(super) fn alter_configs(resources: &[AlterConfigsResource<'static>]) -> impl Iterator<Item = Self> {
        let request = |batch: &[_]| IncrementalAlterConfigsRequest { resources: batch.to_vec(), validate_only: false };
        resources.chunks(BATCH_MAX).map(move |batch| Self::new(Write::AlterConfigs(request(batch))))
    }

    pub(super) fn poll(&mut self, cx: &MirrorContext<'_>) -> Poll<Result<Vec<Written>, MirrorFault>> {
        if !self.slot.is_in_flight() {
            let pending = match &self.write {
                Write::CreateTopics(request) => cx.channel.send(request.clone()),
                Write::CreatePartitions(request) => cx.channel.send(request.clone()),
                Write::AlterConfigs(request) => cx.channel.send(request.clone()),
                Write::CreateAcls(request) => cx.channel.send(request.clone()),
                Write::DeleteAcls(request) => cx.channel.send(request.clone()),
            };
            let Some(pending) = pending else {
                return Poll::Ready(Err(fault(MirrorFaultKind::Destination, "this cluster has no active controller")));
            };
            self.slot.send(pending, ());
            cx.controller_waker.wake_by_ref();
        }
        let Some((response, ())) = cx.channel.poll_response(&mut self.slot) else {
            cx.wake_at(cx.now.mono.plus_ms(CHECK_MS));
            return Poll::Pending;
        };
        let failed =
            |error| fault(MirrorFaultKind::Destination, format!("a request to the controller failed: {error}"));
        Poll::Ready(response.and_then(|response| self.results(&response)).map_err(failed))
    }

    fn results(&self, response: &RawResponse) -> Result<Vec<Written>, NoResponse> {
        let written = |resource: &Str<'_>, error: ErrorCode, message: Option<Str<'_>>| Written {
            resource: resource.to_text().into_owned(),
            error,
            message: message.map_or_else(|| error.message().to_owned(), |message| truncate(&message.to_text())),
        };
        Ok(match &self.write {
            Write::CreateTopics(_) => {
                let results = response.read::<CreateTopicsRequest<'_>>()?.topics.into_iter();
                results.map(|it| written(&it.name, it.error_code, it.error_message)).collect()
            }
            Write::CreatePartitions(_) => {
                let results = response.read::<CreatePartitionsRequest<'_>>()?.results.into_iter();
                results.map(|it| written(&it.name, it.error_code, it.error_message)).collect()
            }
            Write::AlterConfigs(_) => {
                let results = response.read::<IncrementalAlterConfigsRequest<'_>>()?.responses.into_iter();
                results.map(|it| written(&it.resource_name, it.error_code, it.error_message)).collect()
            }
            Write::CreateAcls(request) => {
                let results = response.read::<CreateAclsRequest<'_>>()?.results.into_iter().zip(&request.creations);
                results.map(|(it, acl)| written(&acl.principal, it.error_code, it.error_message)).collect()
            }
            Write::DeleteAcls(request) => {
                let results = response.read::<DeleteAclsRequest<'_>>()?.filter_results.into_iter();
                let principals = request.filters.iter().map(|acl| acl.principal_filter.clone().unwrap_or_default());
                results.zip(principals).map(|(it, name)| written(&name, it.error_code, it.error_message)).collect()
            }
        })
    }
}

/// A change that sets `configs`.
pub(super) fn set_configs(
    kind: ResourceType,
    name: &str,
    configs: impl IntoIterator<Item = (String, String)>,
) -> AlterConfigsResource<'static> {
    change_configs(kind, name, configs.into_iter().map(|(name, value)| (name, Some(value))))
}

/// A change that sets `configs`, and deletes those without a value.
pub(super) fn change_configs(
    kind: ResourceType,
    name: &str,
    configs: impl IntoIterator<Item = (String, Option<String>)>,
) -> AlterConfigsResource<'static> {
    let change = |(name, value): (String, Option<String>)| AlterableConfig {
        name: name.into(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: value.map(Into::into),
    };
    AlterConfigsResource {
        resource_type: kind.code(),
        resource_name: name.to_owned().into(),
        configs: configs.into_iter().map(change).collect(),
    }
}

/// A change that gives a topic its next mirror state.
pub(super) fn set_state(topic: &str, next: &TopicMirror) -> AlterConfigsResource<'static> {
    set_configs(ResourceType::Topic, topic, [(TOPIC_CONFIG.to_owned(), next.to_string())])
}
