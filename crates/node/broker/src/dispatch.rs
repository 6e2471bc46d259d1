//! From a frame to the handler of its API.
//!
//! As in Apache Kafka, a request that cannot be served closes the connection without a response: its API is unknown or
//! not served here, its version is out of range, or its header or body cannot be read. ApiVersions is the exception, so
//! that clients can find out what a node speaks: a version that is too new gets a response in version 0 with error 35
//! (KIP-511).
//!
//! With an authorizer, a node serves only super users and the quorum until it has loaded the metadata ([`startup`]).
//! Other clients are disconnected at their first request that needs a permission: they retry after that, but would give
//! up after a denial.
//!
//! [`SERVED_APIS`] says which listeners serve an API.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use metadata::{
    Image,
    authorizer::{Operation, Resource},
    controller::Refuse,
};
use protocol::{
    Decode, DecodeError, ErrorCode,
    api::{self, Api, ApiKey, FRAME_SIZE_LEN, RequestHeader},
    codec::{self, Message, Reader},
    messages::{
        alter_configs::AlterConfigsRequest,
        envelope::{EnvelopeRequest, EnvelopeResponse},
        fetch::FetchRequest,
        incremental_alter_configs::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse},
    },
    types::Now,
};
use quorum::{Decision, NotController};
use server_common::{
    FORWARDED_APIS, ListenerType, Peer, Permissions, Reply, RequestContext, RequestInfo, ResponseAction, ResponseBody,
    ResponseBudget, SERVED_APIS, envelope_response, is_served, logging::truncate, parse_envelope, served_versions,
};

use crate::{
    authenticator::Authenticator,
    handlers::{
        self as h,
        authorization::{Authorization, Authorize, check, handle_authorized},
    },
    loggers::REQUEST_LOGGER,
    node::Node,
};

mod mirror_trial;
mod node_claim;
mod quotas;
mod schemas_topic;
mod startup;

use startup::NotLoaded;

pub use quotas::{expects_no_response, partial_throttled_until, record_handler_time, throttled_until};

/// The reason for closing the connection of a client that uses a version which is not served. The log already
/// [names](server_common::OutdatedClients) that client.
pub const UNSUPPORTED_VERSION_REASON: &str = "unsupported API version";

/// The reason for closing connections while the node is [cut off](crate::impairments).
pub const CUT_OFF_REASON: &str = "a stalled disk keeps this node from applying metadata";

/// Handles one request of a connection. On a listener with logins, its `authenticator` sees the request first.
#[must_use]
pub fn handle_request(
    node: &Node,
    peer: &mut Peer,
    authenticator: Option<&mut Authenticator>,
    frame: &[u8],
    now: Now,
) -> ResponseAction {
    let mut is_authenticated = true;
    if let Some(authenticator) = authenticator {
        if let Some(action) = authenticator.handle(&node.clients.logins, peer, frame, now) {
            return action;
        }
        is_authenticated = authenticator.is_authenticated();
    }
    match node_claim::check(node, peer, frame, is_authenticated, now) {
        Ok(()) => dispatch(node, peer, frame, now),
        Err(reason) => ResponseAction::Close(reason),
    }
}

/// Handles one request. `frame` comes without its size.
#[must_use]
pub fn dispatch(node: &Node, peer: &Peer, frame: &[u8], now: Now) -> ResponseAction {
    dispatch_with_image(node, &|| node.image(), peer, frame, now)
}

/// Like [`dispatch`], with the sender's permissions by `image`. The metadata can change at any time after a thread has
/// taken the image, so tests pass an older one.
#[must_use]
pub fn dispatch_with_image(
    node: &Node,
    image: &dyn Fn() -> Arc<Image>,
    peer: &Peer,
    frame: &[u8],
    now: Now,
) -> ResponseAction {
    match try_dispatch(node, Some(image), peer, frame, now) {
        Ok(action) => action,
        Err(error) => {
            tracing::debug!(address = %peer.address, %error, "cannot decode a request");
            node.metrics.requests_refused.add(1);
            ResponseAction::Close("cannot decode a request")
        }
    }
}

/// Handles a request that this node sent to itself without a connection, either to its controller or as one broker to
/// another.
#[must_use]
pub(crate) fn dispatch_loopback(node: &Node, is_controller: bool, frame: &[u8], now: Now) -> ResponseAction {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let listener = if is_controller { "CONTROLLER" } else { node.config.inter_broker_listener_name.as_str() };
    let peer = Peer::new(address, listener.into(), is_controller);
    try_dispatch(node, None, &peer, frame, now).unwrap_or_else(|error| {
        tracing::error!(%error, "this node cannot decode its own request");
        ResponseAction::Close("malformed request")
    })
}

/// `image` has the sender's permissions. It is `None` for this node's own requests, which need none.
fn try_dispatch(
    node: &Node,
    image: Option<&dyn Fn() -> Arc<Image>>,
    peer: &Peer,
    frame: &[u8],
    now: Now,
) -> Result<ResponseAction, DecodeError> {
    let mut reader = Reader::new(frame);
    let mut header = RequestHeader::decode_start(&mut reader)?;
    let api = match Api::of(header.api_key) {
        Some(api) if is_served(header.api_key, peer.is_controller_listener) => api,
        _ => return Ok(ResponseAction::Close("unsupported API")),
    };
    let version = header.api_version;
    header.decode_rest(&mut reader, api.request_header_version(version))?;
    let served = served_versions(api, node.config.unstable_api_versions);
    let counts_errors = node.config.http_listener.is_some();
    let to = RequestInfo { api, version, correlation_id: header.correlation_id, counts_errors };
    if !served.contains(&version) {
        if header.api_key == ApiKey::API_VERSIONS {
            return Ok(ResponseAction::from_reply(
                h::api_versions::unsupported_version().into(),
                RequestInfo { version: 0, ..to },
            ));
        }
        node.clients.outdated.report(peer, &header, api, &served);
        return Ok(ResponseAction::Close(UNSUPPORTED_VERSION_REASON));
    }
    let needs_metadata = || match api.key {
        // It carries the node's status, which names the stalled directory.
        ApiKey::DESCRIBE_CONFIGS => false,
        ApiKey::PRODUCE if node.impairments.is_handing_over() => quotas::produce_acks(frame) != Some(-1),
        ApiKey::FETCH if node.impairments.is_handing_over() => {
            let fetch = codec::decode_from::<FetchRequest<'_>>(&mut reader.clone(), version);
            !fetch.is_ok_and(|fetch| fetch.replica_id.max(fetch.replica_state.replica_id).0 >= 0)
        }
        key => !is_handshake(key),
    };
    if node.impairments.is_cut_off(peer.is_controller_listener) && image.is_some() && needs_metadata() {
        return Ok(ResponseAction::Close(CUT_OFF_REASON));
    }
    let is_between_nodes =
        || api.key == ApiKey::API_VERSIONS || SERVED_APIS.contains(&(api.key, ListenerType::Controller));
    // A node may do everything on itself. Its connections do not show that: two can have the same address.
    let permissions = match image.map(|image| permissions_of(node, image, peer, api, now)) {
        Some(Ok(permissions)) => permissions,
        Some(Err(NotLoaded::Unverified)) if api.key == ApiKey::VOTE => {
            return Ok(ResponseAction::from_reply(h::quorum::postpone_vote(node, peer, version).into(), to));
        }
        Some(Err(_)) => return Ok(ResponseAction::Close(METADATA_NOT_LOADED_REASON)),
        None => None,
    };
    let may_block = peer.is_controller_listener
        && image.is_some()
        && !(startup::is_raft(peer, api.key) || is_handshake(api.key) || api.key == ApiKey::BROKER_HEARTBEAT);
    let permit = may_block.then(|| node.controller.admission.try_acquire());
    if matches!(permit, Some(None)) {
        return Ok(ResponseAction::Close("too many requests are waiting for the controller"));
    }
    let is_loopback = image.is_none()
        || peer.is_controller_listener && is_between_nodes() && node.outbox.is_own_connection(&peer.address);
    let budget = ResponseBudget::new(node.settings.response_bytes_max);
    let cx = RequestContext {
        header: to,
        client_id: header.client_id,
        peer,
        is_loopback,
        frame,
        envelope: None,
        budget,
        permissions,
    };
    if !is_loopback {
        node.metrics.requests.count(header.api_key);
    }
    if !is_loopback && tracing::enabled!(target: REQUEST_LOGGER, tracing::Level::DEBUG) {
        let (principal, client_id) = (truncate(&peer.principal.to_string()), cx.audit_context().client_id);
        let (address, listener, bytes) = (peer.address, &*peer.listener, frame.len());
        tracing::debug!(
            target: REQUEST_LOGGER,
            api = api.name, version, principal, client_id, %address, listener, bytes,
            "request"
        );
    }
    Ok(quotas::apply_quotas(node, &cx, route(node, &cx, &mut reader, now)?, now.mono))
}

const METADATA_NOT_LOADED_REASON: &str =
    "this node serves only super users and the quorum until it has loaded the metadata";

/// The permissions of a request's sender; `None` without an authorizer.
fn permissions_of(
    node: &Node,
    image: &dyn Fn() -> Arc<Image>,
    peer: &Peer,
    api: &Api,
    now: Now,
) -> Result<Option<Permissions>, NotLoaded> {
    let Some(authorizer) = &node.clients.authorizer else { return Ok(None) };
    if node.metadata_cache.is_loaded() || is_handshake(api.key) || authorizer.is_super_user(&peer.principal.to_string())
    {
        Ok(Some(Permissions::new(authorizer, image(), peer, api.name, now.mono)))
    } else {
        startup::authorize(node, authorizer, peer, api, now).map(Some)
    }
}

/// Whether a request is part of setting up a connection.
fn is_handshake(key: ApiKey) -> bool {
    matches!(key, ApiKey::API_VERSIONS | ApiKey::SASL_HANDSHAKE | ApiKey::SASL_AUTHENTICATE)
}

/// Decodes a request and calls its handler.
fn decode_and_handle<'f, Q, R>(
    node: &Node,
    cx: &RequestContext<'_>,
    reader: &mut Reader<'f>,
    now: Now,
    handler: impl FnOnce(&Node, &RequestContext<'_>, Q, Now) -> Reply<R>,
) -> Result<ResponseAction, DecodeError>
where
    Q: Message + Decode<'f> + Authorize<R>,
    R: ResponseBody + Send + 'static,
{
    let request = codec::decode_from::<Q>(reader, cx.version())?;
    let reply = handle_authorized(node, cx, request, now.mono, |request| handler(node, cx, request, now));
    let to = cx.header;
    Ok(match cx.envelope {
        Some(envelope) => {
            ResponseAction::from_reply(reply.map(move |response| envelope_response(Some(response), to)), envelope)
        }
        None => ResponseAction::from_reply(reply, to),
    })
}

fn route(
    node: &Node,
    cx: &RequestContext<'_>,
    reader: &mut Reader<'_>,
    now: Now,
) -> Result<ResponseAction, DecodeError> {
    match cx.header.api.key {
        ApiKey::FETCH if cx.peer.is_controller_listener => decode_and_handle(node, cx, reader, now, h::quorum::fetch),
        ApiKey::VOTE => decode_and_handle(node, cx, reader, now, h::quorum::vote),
        ApiKey::BEGIN_QUORUM_EPOCH => decode_and_handle(node, cx, reader, now, h::quorum::begin_quorum_epoch),
        ApiKey::END_QUORUM_EPOCH => decode_and_handle(node, cx, reader, now, h::quorum::end_quorum_epoch),
        ApiKey::FETCH_SNAPSHOT => decode_and_handle(node, cx, reader, now, h::quorum::fetch_snapshot),
        ApiKey::UPDATE_RAFT_VOTER => decode_and_handle(node, cx, reader, now, h::quorum::update_voter),
        ApiKey::PRODUCE => decode_and_handle(node, cx, reader, now, h::produce::handle),
        ApiKey::FETCH => decode_and_handle(node, cx, reader, now, h::fetch::handle),
        ApiKey::LIST_OFFSETS => decode_and_handle(node, cx, reader, now, h::list_offsets::handle),
        ApiKey::METADATA => decode_and_handle(node, cx, reader, now, h::metadata::handle),
        ApiKey::OFFSET_COMMIT => decode_and_handle(node, cx, reader, now, h::offset_commit::handle),
        ApiKey::OFFSET_FETCH => decode_and_handle(node, cx, reader, now, h::offset_fetch::handle),
        ApiKey::FIND_COORDINATOR => decode_and_handle(node, cx, reader, now, h::find_coordinator::handle),
        ApiKey::JOIN_GROUP => decode_and_handle(node, cx, reader, now, h::join_group::handle),
        ApiKey::HEARTBEAT => decode_and_handle(node, cx, reader, now, h::heartbeat::handle),
        ApiKey::LEAVE_GROUP => decode_and_handle(node, cx, reader, now, h::leave_group::handle),
        ApiKey::SYNC_GROUP => decode_and_handle(node, cx, reader, now, h::sync_group::handle),
        ApiKey::DESCRIBE_GROUPS => decode_and_handle(node, cx, reader, now, h::describe_groups::handle),
        ApiKey::LIST_GROUPS => decode_and_handle(node, cx, reader, now, h::list_groups::handle),
        ApiKey::SASL_HANDSHAKE => decode_and_handle(node, cx, reader, now, h::sasl::handshake),
        ApiKey::API_VERSIONS => decode_and_handle(node, cx, reader, now, h::api_versions::handle),
        ApiKey::DELETE_RECORDS => decode_and_handle(node, cx, reader, now, h::delete_records::handle),
        ApiKey::INIT_PRODUCER_ID => decode_and_handle(node, cx, reader, now, h::init_producer_id::handle),
        ApiKey::OFFSET_FOR_LEADER_EPOCH => decode_and_handle(node, cx, reader, now, h::offset_for_leader_epoch::handle),
        ApiKey::DESCRIBE_ACLS => decode_and_handle(node, cx, reader, now, h::acls::describe),
        ApiKey::DESCRIBE_CLIENT_QUOTAS => decode_and_handle(node, cx, reader, now, h::client_quotas::describe),
        ApiKey::DESCRIBE_DELEGATION_TOKEN => decode_and_handle(node, cx, reader, now, h::delegation_tokens::describe),
        ApiKey::GET_TELEMETRY_SUBSCRIPTIONS => decode_and_handle(node, cx, reader, now, h::telemetry::subscriptions),
        ApiKey::PUSH_TELEMETRY => match h::telemetry::without_null(&cx.frame[reader.position()..]) {
            Some(body) => decode_and_handle(node, cx, &mut Reader::new(&body), now, h::telemetry::push),
            None => decode_and_handle(node, cx, reader, now, h::telemetry::push),
        },
        ApiKey::DESCRIBE_USER_SCRAM_CREDENTIALS => decode_and_handle(node, cx, reader, now, h::scram_users::describe),
        ApiKey::DESCRIBE_CONFIGS => decode_and_handle(node, cx, reader, now, h::describe_configs::handle),
        ApiKey::ALTER_REPLICA_LOG_DIRS => decode_and_handle(node, cx, reader, now, h::alter_replica_log_dirs::handle),
        ApiKey::DESCRIBE_LOG_DIRS => decode_and_handle(node, cx, reader, now, h::describe_log_dirs::handle),
        ApiKey::SASL_AUTHENTICATE => decode_and_handle(node, cx, reader, now, h::sasl::authenticate),
        ApiKey::DELETE_GROUPS => decode_and_handle(node, cx, reader, now, h::delete_groups::handle),
        ApiKey::OFFSET_DELETE => decode_and_handle(node, cx, reader, now, h::offset_delete::handle),
        ApiKey::DESCRIBE_CLUSTER => decode_and_handle(node, cx, reader, now, h::describe_cluster::handle),
        ApiKey::DESCRIBE_PRODUCERS => decode_and_handle(node, cx, reader, now, h::describe_producers::handle),
        ApiKey::LIST_CONFIG_RESOURCES => decode_and_handle(node, cx, reader, now, h::list_config_resources::handle),
        ApiKey::DESCRIBE_TOPIC_PARTITIONS => {
            decode_and_handle(node, cx, reader, now, h::describe_topic_partitions::handle)
        }
        ApiKey::CONSUMER_GROUP_HEARTBEAT => {
            decode_and_handle(node, cx, reader, now, h::consumer_group_heartbeat::handle)
        }
        ApiKey::CONSUMER_GROUP_DESCRIBE => decode_and_handle(node, cx, reader, now, h::consumer_group_describe::handle),
        ApiKey::STREAMS_GROUP_HEARTBEAT => decode_and_handle(node, cx, reader, now, h::streams_group_heartbeat::handle),
        ApiKey::STREAMS_GROUP_DESCRIBE => decode_and_handle(node, cx, reader, now, h::streams_group_describe::handle),
        ApiKey::STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE => {
            decode_and_handle(node, cx, reader, now, h::streams_group_topology_description_update::handle)
        }
        ApiKey::ALTER_PARTITION => decode_and_handle(node, cx, reader, now, h::alter_partition::handle),
        ApiKey::BROKER_REGISTRATION => decode_and_handle(node, cx, reader, now, h::broker_registration::handle),
        ApiKey::BROKER_HEARTBEAT => decode_and_handle(node, cx, reader, now, h::broker_heartbeat::handle),
        ApiKey::ALLOCATE_PRODUCER_IDS => decode_and_handle(node, cx, reader, now, h::allocate_producer_ids::handle),
        ApiKey::CONTROLLER_REGISTRATION => decode_and_handle(node, cx, reader, now, h::controller_registration::handle),
        ApiKey::ASSIGN_REPLICAS_TO_DIRS => decode_and_handle(node, cx, reader, now, h::assign_replicas_to_dirs::handle),
        ApiKey::TXN_OFFSET_COMMIT => decode_and_handle(node, cx, reader, now, h::txn_offset_commit::handle),
        ApiKey::ADD_PARTITIONS_TO_TXN => decode_and_handle(node, cx, reader, now, h::add_partitions_to_txn::handle),
        ApiKey::ADD_OFFSETS_TO_TXN => decode_and_handle(node, cx, reader, now, h::add_offsets_to_txn::handle),
        ApiKey::END_TXN => decode_and_handle(node, cx, reader, now, h::end_txn::handle),
        ApiKey::WRITE_TXN_MARKERS => decode_and_handle(node, cx, reader, now, h::write_txn_markers::handle),
        ApiKey::DESCRIBE_TRANSACTIONS => decode_and_handle(node, cx, reader, now, h::describe_transactions::handle),
        ApiKey::LIST_TRANSACTIONS => decode_and_handle(node, cx, reader, now, h::list_transactions::handle),
        ApiKey::SHARE_GROUP_HEARTBEAT => decode_and_handle(node, cx, reader, now, h::share_group_heartbeat::handle),
        ApiKey::SHARE_GROUP_DESCRIBE => decode_and_handle(node, cx, reader, now, h::share_group_describe::handle),
        ApiKey::SHARE_FETCH => decode_and_handle(node, cx, reader, now, h::share_fetch::handle),
        ApiKey::SHARE_ACKNOWLEDGE => decode_and_handle(node, cx, reader, now, h::share_acknowledge::handle),
        ApiKey::INITIALIZE_SHARE_GROUP_STATE => {
            decode_and_handle(node, cx, reader, now, h::share_group_state::initialize)
        }
        ApiKey::READ_SHARE_GROUP_STATE => decode_and_handle(node, cx, reader, now, h::share_group_state::read),
        ApiKey::WRITE_SHARE_GROUP_STATE => decode_and_handle(node, cx, reader, now, h::share_group_state::write),
        ApiKey::DELETE_SHARE_GROUP_STATE => decode_and_handle(node, cx, reader, now, h::share_group_state::delete),
        ApiKey::READ_SHARE_GROUP_STATE_SUMMARY => {
            decode_and_handle(node, cx, reader, now, h::share_group_state::summary)
        }
        ApiKey::DESCRIBE_SHARE_GROUP_OFFSETS => {
            decode_and_handle(node, cx, reader, now, h::share_group_offsets::describe)
        }
        ApiKey::ALTER_SHARE_GROUP_OFFSETS => decode_and_handle(node, cx, reader, now, h::share_group_offsets::alter),
        ApiKey::DELETE_SHARE_GROUP_OFFSETS => decode_and_handle(node, cx, reader, now, h::share_group_offsets::delete),
        ApiKey::ENVELOPE => handle_envelope(node, cx, reader, now),
        _ => route_forwarded(node, cx, reader, now),
    }
}

/// Handles the requests that are for the active controller: all of [`FORWARDED_APIS`].
fn route_forwarded(
    node: &Node,
    cx: &RequestContext<'_>,
    reader: &mut Reader<'_>,
    now: Now,
) -> Result<ResponseAction, DecodeError> {
    match cx.header.api.key {
        ApiKey::CREATE_DELEGATION_TOKEN => handle_on_controller(node, cx, reader, now, h::delegation_tokens::create),
        ApiKey::RENEW_DELEGATION_TOKEN => handle_on_controller(node, cx, reader, now, h::delegation_tokens::renew),
        ApiKey::EXPIRE_DELEGATION_TOKEN => handle_on_controller(node, cx, reader, now, h::delegation_tokens::expire),
        ApiKey::ALTER_CLIENT_QUOTAS => handle_on_controller(node, cx, reader, now, h::client_quotas::alter),
        ApiKey::CREATE_ACLS => handle_on_controller(node, cx, reader, now, h::acls::create),
        ApiKey::DELETE_ACLS => handle_on_controller(node, cx, reader, now, h::acls::delete),
        ApiKey::ALTER_USER_SCRAM_CREDENTIALS => handle_on_controller(node, cx, reader, now, h::scram_users::alter),
        ApiKey::CREATE_TOPICS => handle_on_controller(node, cx, reader, now, h::create_topics::handle)
            .map(|action| schemas_topic::track_creation(node, cx, action, now.mono)),
        ApiKey::DELETE_TOPICS => handle_on_controller(node, cx, reader, now, h::delete_topics::handle),
        ApiKey::CREATE_PARTITIONS => handle_on_controller(node, cx, reader, now, h::create_partitions::handle),
        ApiKey::ALTER_CONFIGS => {
            let request = codec::decode_from::<AlterConfigsRequest<'_>>(&mut reader.clone(), cx.version())?;
            match h::own_configs::refuse(node, cx, &request) {
                Some(response) => Ok(ResponseAction::from_reply(response.into(), cx.header)),
                None => handle_on_controller(node, cx, reader, now, h::alter_configs::handle),
            }
        }
        ApiKey::INCREMENTAL_ALTER_CONFIGS => alter_incrementally(node, cx, reader, now),
        ApiKey::ALTER_PARTITION_REASSIGNMENTS => {
            handle_on_controller(node, cx, reader, now, h::alter_partition_reassignments::handle)
        }
        ApiKey::LIST_PARTITION_REASSIGNMENTS => {
            handle_on_controller(node, cx, reader, now, h::list_partition_reassignments::handle)
        }
        ApiKey::DESCRIBE_QUORUM => handle_on_controller(node, cx, reader, now, h::describe_quorum::handle),
        ApiKey::ELECT_LEADERS => handle_on_controller(node, cx, reader, now, h::elect_leaders::handle),
        ApiKey::UPDATE_FEATURES => handle_on_controller(node, cx, reader, now, h::update_features::handle),
        ApiKey::UNREGISTER_BROKER => handle_on_controller(node, cx, reader, now, h::unregister_broker::handle),
        ApiKey::UNREGISTER_CONTROLLER => handle_on_controller(node, cx, reader, now, h::unregister_controller::handle),
        ApiKey::ADD_RAFT_VOTER => handle_on_controller(node, cx, reader, now, h::raft_voters::add),
        ApiKey::REMOVE_RAFT_VOTER => handle_on_controller(node, cx, reader, now, h::raft_voters::remove),
        _ => Ok(ResponseAction::Close("unsupported API")),
    }
}

/// Changes this node's loggers, and leaves the rest of the request to the controller.
fn alter_incrementally(
    node: &Node,
    cx: &RequestContext<'_>,
    reader: &mut Reader<'_>,
    now: Now,
) -> Result<ResponseAction, DecodeError> {
    let mut request = codec::decode_from::<IncrementalAlterConfigsRequest<'_>>(&mut reader.clone(), cx.version())?;
    if let Some(response) = h::own_configs::refuse(node, cx, &request) {
        return Ok(ResponseAction::from_reply(response.into(), cx.header));
    }
    let responses = if cx.envelope.is_none() { h::loggers::alter(node, cx, &mut request) } else { Vec::new() };
    let decide = |cx: &RequestContext<'_>, reader: &mut Reader<'_>| match mirror_trial::begin(node, cx, &request, now) {
        Some(reply) => Ok(ResponseAction::from_reply(reply, cx.header)),
        None => handle_on_controller(node, cx, reader, now, h::incremental_alter_configs::handle),
    };
    if responses.is_empty() {
        return decide(cx, reader);
    }
    let (whole, to) = (IncrementalAlterConfigsResponse { responses, throttle_time_ms: 0 }, cx.header);
    if request.resources.is_empty() {
        return Ok(ResponseAction::from_reply(whole.into(), to));
    }
    let Ok(frame) = api::request_frame(&request, to.version, to.correlation_id, cx.client_id.clone()) else {
        return Ok(ResponseAction::Close("a request cannot be forwarded"));
    };
    let (frame, budget) = (&frame[FRAME_SIZE_LEN..], ResponseBudget::new(node.settings.response_bytes_max));
    let reader = &mut Reader::new(frame);
    RequestHeader::decode_start(reader)?.decode_rest(reader, to.api.request_header_version(to.version))?;
    let cx =
        RequestContext { frame, budget, client_id: cx.client_id.clone(), permissions: cx.permissions.clone(), ..*cx };
    let rest = decide(&cx, reader)?;
    Ok(rest.modify_frame(now.mono, move |response, _| {
        let bytes = std::mem::take(&mut response.bytes);
        let rest = api::decode_response::<IncrementalAlterConfigsRequest<'_>>(&bytes[FRAME_SIZE_LEN..], to.version);
        let mut whole: IncrementalAlterConfigsResponse<'_> = whole;
        whole.responses.extend(rest.into_iter().flat_map(|(_, rest)| rest.responses));
        *response = whole.into_frame(to).expect("all its parts were read in this version");
    }))
}

/// Decodes a request for the active controller. Unless this node is the whole quorum, its broker forwards the request,
/// even if the active controller is the same node: should that stop leading meanwhile, the broker can ask the next one.
/// Otherwise the handler runs here.
fn handle_on_controller<'f, Q, R>(
    node: &Node,
    cx: &RequestContext<'_>,
    reader: &mut Reader<'f>,
    now: Now,
    handler: impl FnOnce(&Node, &RequestContext<'_>, Q, Now) -> Reply<Decision<R>>,
) -> Result<ResponseAction, DecodeError>
where
    Q: Message + Decode<'f> + Refuse<Response = R> + Authorize<R>,
    R: ResponseBody + Send + 'static,
{
    let request = codec::decode_from::<Q>(reader, cx.version())?;
    // The controller's metadata are ahead of the published ones.
    let permissions = || {
        cx.permissions
            .as_ref()
            .map(|of| node.controller.image().map_or_else(|| of.clone(), |image| of.with_image(image)))
    };
    let handler = |node: &Node, cx: &RequestContext<'_>, request: Q, now: Now| match check(
        node,
        cx,
        permissions().as_ref(),
        request,
        now.mono,
    ) {
        Authorization::Allowed(request) => handler(node, cx, request, now),
        Authorization::Partial(request, add) => handler(node, cx, request, now).map(|decision| decision.map(add)),
        Authorization::Denied(response) => Ok(response).into(),
        Authorization::Close(reason) => Reply::Close(reason),
    };
    if let Some(envelope) = cx.envelope {
        let to = cx.header;
        let reply =
            if node.quorum.status().is_active { handler(node, cx, request, now) } else { Err(NotController).into() };
        return Ok(ResponseAction::from_reply(
            reply.map(move |decision| envelope_response(decision.ok(), to)),
            envelope,
        ));
    }
    if !cx.peer.is_controller_listener && !node.quorum.is_alone() {
        return Ok(ResponseAction::from_reply(
            node.controller_clients.forwarding.forward(cx, &request, now.mono),
            cx.header,
        ));
    }
    let refusal = NotController::refuse(&request);
    Ok(ResponseAction::from_reply(
        handler(node, cx, request, now).map(|decision| decision.unwrap_or(refusal)),
        cx.header,
    ))
}

/// Handles a request that a broker forwards for its client. If the request inside is unknown or unreadable, the
/// response is UNSUPPORTED_VERSION, since the broker should not have let it through.
fn handle_envelope(
    node: &Node,
    cx: &RequestContext<'_>,
    reader: &mut Reader<'_>,
    now: Now,
) -> Result<ResponseAction, DecodeError> {
    let envelope = codec::decode_from::<EnvelopeRequest<'_>>(reader, cx.version())?;
    if !cx.authorize(Operation::ClusterAction, Resource::CLUSTER) {
        let error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
        return Ok(ResponseAction::from_reply(EnvelopeResponse { response_data: None, error_code }.into(), cx.header));
    }
    let action = parse_envelope(&envelope).and_then(|(principal, address)| {
        let unsupported = |_| ErrorCode::UNSUPPORTED_VERSION;
        let frame = &*envelope.request_data;
        let mut reader = Reader::new(frame);
        let mut header = RequestHeader::decode_start(&mut reader).map_err(unsupported)?;
        let api = Api::of(header.api_key).ok_or(ErrorCode::UNSUPPORTED_VERSION)?;
        if !FORWARDED_APIS.contains(&api.key) {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let version = header.api_version;
        if !api.has_version(version) {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }
        header.decode_rest(&mut reader, api.request_header_version(version)).map_err(unsupported)?;
        let peer =
            Peer::new(address, cx.peer.listener.clone(), cx.peer.is_controller_listener).with_principal(principal);
        let cx = RequestContext {
            header: RequestInfo { api, version, correlation_id: header.correlation_id, counts_errors: false },
            client_id: header.client_id,
            peer: &peer,
            is_loopback: false,
            frame,
            envelope: Some(cx.header),
            budget: ResponseBudget::new(node.settings.response_bytes_max),
            // After this error, the broker asks again.
            permissions: permissions_of(node, &|| node.image(), &peer, api, now)
                .map_err(|_| ErrorCode::NOT_CONTROLLER)?,
        };
        route_forwarded(node, &cx, &mut reader, now).map_err(unsupported)
    });
    Ok(action.unwrap_or_else(|error_code| {
        ResponseAction::from_reply(EnvelopeResponse { response_data: None, error_code }.into(), cx.header)
    }))
}
