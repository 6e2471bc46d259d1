//! The trial connection to a mirror's source, before a change of its servers or credentials reaches the controller.
//!
//! The broker that receives the request authorizes and validates it, and fetches the API versions and metadata with the
//! new settings. Then it forwards the request, with the source's cluster ID added. A failure rejects the whole request.
//! Requests that are sent directly to a controller get no trial, because only brokers need to reach a source.

use std::{
    sync::Arc,
    task::{Poll, Waker, ready},
};

use metadata::{
    authorizer::{Operation, Resource},
    config::alter::check_mirrors,
    controller::Refuse,
    mirror::{MirrorConfig, config_name, keys, split_config_name},
};
use mirroring::{SourceClient, SourceRequest, Target};
use protocol::{
    ErrorCode,
    api::{self, FRAME_SIZE_LEN},
    messages::{
        api_versions::ApiVersionsRequest,
        incremental_alter_configs::{
            AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
        },
        metadata::MetadataRequest,
    },
    status::{MirrorFault, MirrorFaultKind},
    types::{Monotonic, Now, Str},
};
use server_common::{
    BrokenPromise, DelayedOperation, ForwardedResponse, Outbox, Reply, RequestContext, build_envelope,
    logging::truncate_to,
};

use crate::{
    handlers::mirror_configs::{self, DENIED, OWN_SOURCE, SET},
    node::Node,
};

/// The time for all trials of a request. Clients wait 30 seconds by default.
const TOTAL_MS: u64 = 20_000;

/// The least time for one bootstrap server, if several share the total.
const SERVER_MS_MIN: u64 = 5_000;

const MESSAGE_CHARS_MAX: usize = 1000;

type Response = ForwardedResponse<IncrementalAlterConfigsResponse<'static>>;

/// `None` if the request needs no trial.
pub(super) fn begin(
    node: &Node,
    cx: &RequestContext<'_>,
    request: &IncrementalAlterConfigsRequest<'_>,
    now: Now,
) -> Option<Reply<Response>> {
    if cx.peer.is_controller_listener {
        return None;
    }
    let changes = mirror_configs::changes(request);
    let mut keys = changes.iter().filter_map(|(name, _)| split_config_name(name));
    keys.find(|(_, key)| MirrorConfig::is_connection_key(key))?;
    // The controller's metadata may be newer, so passing on a request that fails here could skip its trial.
    if !(cx.authorize(Operation::Alter, Resource::CLUSTER) && cx.authorize(Operation::AlterConfigs, Resource::CLUSTER))
    {
        return Some(rejected(request, DENIED.0, DENIED.1));
    }
    let defaults = MirrorConfig::defaults(&node.image()).cloned().unwrap_or_default();
    let mut mirrors = match check_mirrors(&defaults, &changes) {
        Ok(mirrors) => mirrors,
        Err(error) => return Some(rejected(request, ErrorCode(error.code()), &error.to_string())),
    };
    let deadline = now.mono.plus_ms(TOTAL_MS);
    let trials = Trials {
        current: Trial::new(mirrors.pop()?, &node.outbox, now.mono, deadline),
        remaining: mirrors,
        cluster_ids: Vec::new(),
        own_cluster_id: node.cluster_id.clone(),
        outbox: Arc::clone(&node.outbox),
        deadline,
    };
    let (mut request, to, forwarding) = (owned(request), cx.header, Arc::clone(&node.controller_clients.forwarding));
    let client_id = cx.client_id.clone().map(Str::into_owned);
    let (principal, address) = (Arc::clone(&cx.peer.principal), cx.peer.address.ip());
    Some(Reply::later(trials).and_then(now, move |outcome: Result<Vec<ClusterId>, String>, now| {
        match outcome {
            Ok(cluster_ids) => record(&mut request, cluster_ids),
            Err(reason) => return rejected(&request, ErrorCode::INVALID_CONFIG, &reason),
        }
        let Ok(frame) = api::request_frame(&request, to.version, to.correlation_id, client_id) else {
            return rejected(&request, ErrorCode::INVALID_CONFIG, "The source's cluster ID is too long.");
        };
        forwarding.send(build_envelope(frame[FRAME_SIZE_LEN..].to_vec(), &principal, address), &request, now.mono)
    }))
}

fn rejected(request: &IncrementalAlterConfigsRequest<'_>, code: ErrorCode, message: &str) -> Reply<Response> {
    Reply::Now(ForwardedResponse::Refused(request.refuse(code, &truncate_to(message, MESSAGE_CHARS_MAX))))
}

fn owned(request: &IncrementalAlterConfigsRequest<'_>) -> IncrementalAlterConfigsRequest<'static> {
    let config = |config: &AlterableConfig<'_>| AlterableConfig {
        name: config.name.clone().into_owned(),
        config_operation: config.config_operation,
        value: config.value.clone().map(Str::into_owned),
    };
    let resources = request.resources.iter().map(|resource| AlterConfigsResource {
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone().into_owned(),
        configs: resource.configs.iter().map(config).collect(),
    });
    IncrementalAlterConfigsRequest { resources: resources.collect(), validate_only: request.validate_only }
}

/// A mirror's name, and the ID of its source.
type ClusterId = (Arc<str>, String);

/// Adds the IDs to the request. The controller rejects one that differs from a recorded ID.
fn record(request: &mut IncrementalAlterConfigsRequest<'static>, cluster_ids: Vec<ClusterId>) {
    let mut resources = request.resources.iter_mut();
    let defaults = resources.find(|it| mirror_configs::is_defaults(it.resource_type, it.resource_name.as_bytes()));
    let Some(defaults) = defaults else { return };
    for (mirror, id) in cluster_ids {
        let name = config_name(&mirror, keys::SOURCE_CLUSTER_ID);
        defaults.configs.retain(|config| config.name != *name);
        defaults.configs.push(AlterableConfig { name: name.into(), config_operation: SET, value: Some(id.into()) });
    }
}

/// The trials of one request, which run one after the other.
struct Trials {
    current: Trial,
    remaining: Vec<MirrorConfig>,
    cluster_ids: Vec<ClusterId>,
    own_cluster_id: String,
    outbox: Arc<Outbox>,
    deadline: Monotonic,
}

impl DelayedOperation for Trials {
    type Output = Result<Vec<ClusterId>, String>;

    fn poll(&mut self, now: Now, waker: &Waker) -> Poll<Result<Self::Output, BrokenPromise>> {
        loop {
            let outcome = ready!(self.current.poll(&self.outbox, now.mono, self.deadline, waker));
            let mirror = Arc::clone(&self.current.mirror);
            match outcome {
                Ok(Some(id)) if id == self.own_cluster_id => return Poll::Ready(Ok(Err(OWN_SOURCE.to_owned()))),
                Ok(id) => self.cluster_ids.extend(id.map(|id| (mirror, id))),
                Err(MirrorFault { kind, detail }) => {
                    let action = match kind {
                        MirrorFaultKind::Authentication => "authenticate to",
                        MirrorFaultKind::Unreachable => "connect to",
                        _ => "use",
                    };
                    return Poll::Ready(Ok(Err(format!("Mirror '{mirror}' cannot {action} its source: {detail}"))));
                }
            }
            match self.remaining.pop() {
                Some(next) => self.current = Trial::new(next, &self.outbox, now.mono, self.deadline),
                None => return Poll::Ready(Ok(Ok(std::mem::take(&mut self.cluster_ids)))),
            }
        }
    }

    fn deadline(&self) -> Option<Monotonic> {
        Some(self.current.request.deadline())
    }
}

/// Tries the bootstrap servers of one mirror in order, until one is reachable.
struct Trial {
    mirror: Arc<str>,
    client: SourceClient,
    copies_offsets: bool,
    /// ApiVersions, and then Metadata.
    request: SourceRequest,
    has_versions: bool,
    untried: usize,
    server_ms: u64,
}

impl Trial {
    fn new(config: MirrorConfig, outbox: &Outbox, now: Monotonic, deadline: Monotonic) -> Self {
        let (mirror, servers) = (Arc::clone(&config.name), config.bootstrap_servers.len().max(1));
        let (server_ms, copies_offsets) =
            ((TOTAL_MS / servers as u64).max(SERVER_MS_MIN), !config.groups_include.is_empty());
        let mut client = SourceClient::new(Arc::new(config));
        let request = request_versions(&mut client, outbox, now.plus_ms(server_ms).min(deadline));
        Self { mirror, client, copies_offsets, request, has_versions: false, untried: servers - 1, server_ms }
    }

    /// The source's cluster ID, if it reports one.
    fn poll(
        &mut self,
        outbox: &Outbox,
        now: Monotonic,
        deadline: Monotonic,
        waker: &Waker,
    ) -> Poll<Result<Option<String>, MirrorFault>> {
        let until = now.plus_ms(self.server_ms).min(deadline);
        let response = loop {
            match ready!(self.client.poll(&mut self.request, now, waker)) {
                Err(fault) if fault.kind == MirrorFaultKind::Unreachable && self.untried > 0 && now < deadline => {
                    (self.untried, self.has_versions) = (self.untried - 1, false);
                    self.request = request_versions(&mut self.client, outbox, until);
                }
                Ok(response) if !self.has_versions => {
                    let versions = mirroring::decode::<ApiVersionsRequest<'_>>(&response)?;
                    mirroring::check_versions(&versions, self.copies_offsets)?;
                    let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
                    (self.request, self.has_versions) =
                        (self.client.send(outbox, Target::Any, request, i16::MAX, until), true);
                }
                outcome => break outcome?,
            }
        };
        let metadata = mirroring::decode::<MetadataRequest<'_>>(&response)?;
        if metadata.error_code.is_error() {
            return Poll::Ready(Err(mirroring::rejected("Metadata", metadata.error_code)));
        }
        self.client.update(&metadata)?;
        Poll::Ready(Ok(metadata.cluster_id.map(|id| id.to_text().into_owned()).filter(|id| !id.is_empty())))
    }
}

fn request_versions(client: &mut SourceClient, outbox: &Outbox, deadline: Monotonic) -> SourceRequest {
    client.send(outbox, Target::Any, ApiVersionsRequest::default(), 0, deadline)
}
