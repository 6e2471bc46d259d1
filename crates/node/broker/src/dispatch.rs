//! From a frame to the handler of its API.
//!
//! As in Apache Kafka, a request that cannot be served closes the connection without an answer: its API is unknown or
//! not served here, its version is out of range, or its header or body cannot be read. ApiVersions is the exception, so
//! that clients can find out what a node speaks: a version that is too new is answered in version 0 with error 35
//! (KIP-511).
//!
//! With an authorizer, a node serves only super users and the quorum until it has loaded the metadata ([`startup`]).
//! Other clients are disconnected at their first request that needs a permission: they retry after that, but would give
//! up after a denial.
//!
//! [`SERVED`] says which listeners serve an API.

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
        incremental_alter_configs::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse},
    },
    types::Now,
};

use crate::{
    answer::{Addressed, Answer, Body, Reply, Room},
    authenticator::Authenticator,
    controller::{Decision, NotController},
    forwarding,
    handlers::{
        self as h,
        authorization::{Checked, Guarded, check, guard},
    },
    loggers::REQUESTS,
    logging::cut,
    node::Node,
    request::{Context, FORWARDED, On, Peer, Rights, SERVED, is_served, versions},
};

mod metering;
mod mirror_trial;
mod node_claim;
mod schemas_topic;
mod startup;

pub use metering::{count_time, expects_no_answer, held_until, partial_held_until};
use startup::NotLoaded;

/// The reason for closing the connection of a client that uses a version which is not served. The log already
/// [names](crate::request::Outdated) that client.
pub const OUTDATED: &str = "unsupported API version";

/// Handles one request of a connection. On a listener with logins, its `authenticator` sees the request first.
#[must_use]
pub fn receive(
    node: &Node,
    peer: &mut Peer,
    authenticator: Option<&mut Authenticator>,
    frame: &[u8],
    now: Now,
) -> Answer {
    let mut is_authenticated = true;
    if let Some(authenticator) = authenticator {
        if let Some(answer) = authenticator.take(&node.logins, peer, frame, now) {
            return answer;
        }
        is_authenticated = authenticator.is_done();
    }
    match node_claim::check(node, peer, frame, is_authenticated, now) {
        Ok(()) => dispatch(node, peer, frame, now),
        Err(reason) => Answer::Close(reason),
    }
}

/// Handles one request. `frame` comes without its size.
#[must_use]
pub fn dispatch(node: &Node, peer: &Peer, frame: &[u8], now: Now) -> Answer {
    dispatch_by(node, &|| node.image(), peer, frame, now)
}

/// Like [`dispatch`], with the sender's rights by `image`. The metadata can change at any time after a thread has taken
/// the image, so tests pass an older one.
#[must_use]
pub fn dispatch_by(node: &Node, image: &dyn Fn() -> Arc<Image>, peer: &Peer, frame: &[u8], now: Now) -> Answer {
    match try_dispatch(node, Some(image), peer, frame, now) {
        Ok(answer) => answer,
        Err(error) => {
            tracing::debug!(address = %peer.address, %error, "cannot decode a request");
            node.metrics.requests_refused.add(1);
            Answer::Close("cannot decode a request")
        }
    }
}

/// Handles a request that this node sent to itself without a connection, either to its controller or as one broker to
/// another.
#[must_use]
pub(crate) fn dispatch_own(node: &Node, is_controller: bool, frame: &[u8], now: Now) -> Answer {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let listener = if is_controller { "CONTROLLER" } else { node.config.inter_broker_listener_name.as_str() };
    let peer = Peer::new(address, listener.into(), is_controller);
    try_dispatch(node, None, &peer, frame, now).unwrap_or_else(|error| {
        tracing::error!(%error, "this node cannot decode its own request");
        Answer::Close("malformed request")
    })
}

/// `image` has the sender's rights. It is `None` for this node's own requests, which need none.
fn try_dispatch(
    node: &Node,
    image: Option<&dyn Fn() -> Arc<Image>>,
    peer: &Peer,
    frame: &[u8],
    now: Now,
) -> Result<Answer, DecodeError> {
    let mut reader = Reader::new(frame);
    let mut header = RequestHeader::decode_start(&mut reader)?;
    let api = match Api::of(header.api_key) {
        Some(api) if is_served(header.api_key, peer.is_controller) => api,
        _ => return Ok(Answer::Close("unsupported API")),
    };
    let version = header.api_version;
    header.decode_rest(&mut reader, api.request_header_version(version))?;
    let served = versions(api, node.config.unstable_api_versions);
    let counts_errors = node.config.http_listener.is_some();
    let to = Addressed { api, version, correlation_id: header.correlation_id, counts_errors };
    if !served.contains(&version) {
        if header.api_key == ApiKey::API_VERSIONS {
            return Ok(Answer::of(h::api_versions::unsupported_version().into(), Addressed { version: 0, ..to }));
        }
        node.outdated.name(peer, &header, api, &served);
        return Ok(Answer::Close(OUTDATED));
    }
    let is_between_nodes = || api.key == ApiKey::API_VERSIONS || SERVED.contains(&(api.key, On::Controller));
    // A node may do everything on itself. Its connections do not show that: two can have the same address.
    let rights = match image.map(|image| rights_of(node, image, peer, api, now)) {
        Some(Ok(rights)) => rights,
        Some(Err(NotLoaded::Unverified)) if api.key == ApiKey::VOTE => {
            return Ok(Answer::of(h::quorum::postpone_vote(node, peer, version).into(), to));
        }
        Some(Err(_)) => return Ok(Answer::Close(NOT_LOADED)),
        None => None,
    };
    let may_block = peer.is_controller
        && image.is_some()
        && !(startup::is_raft(peer, api.key) || is_handshake(api.key) || api.key == ApiKey::BROKER_HEARTBEAT);
    let permit = may_block.then(|| node.controller.admission.try_acquire());
    if matches!(permit, Some(None)) {
        return Ok(Answer::Close("too many requests are waiting for the controller"));
    }
    let is_own =
        image.is_none() || peer.is_controller && is_between_nodes() && node.outbox.is_own_connection(&peer.address);
    let room = Room::new(node.settings.answer_bytes_max);
    let cx = Context { to, client_id: header.client_id, peer, is_own, frame, envelope: None, room, rights };
    if !is_own {
        node.metrics.requests.count(header.api_key);
    }
    if !is_own && tracing::enabled!(target: REQUESTS, tracing::Level::DEBUG) {
        let (principal, client_id) = (cut(&peer.principal.to_string()), cx.asker().client_id);
        let (address, listener, bytes) = (peer.address, &*peer.listener, frame.len());
        tracing::debug!(
            target: REQUESTS,
            api = api.name, version, principal, client_id, %address, listener, bytes,
            "request"
        );
    }
    Ok(metering::apply(node, &cx, route(node, &cx, &mut reader, now)?, now.mono))
}

const NOT_LOADED: &str = "this node serves only super users and the quorum until it has loaded the metadata";

/// The rights of a request's sender; `None` without an authorizer.
fn rights_of(
    node: &Node,
    image: &dyn Fn() -> Arc<Image>,
    peer: &Peer,
    api: &Api,
    now: Now,
) -> Result<Option<Rights>, NotLoaded> {
    let Some(authorizer) = &node.authorizer else { return Ok(None) };
    if node.published.is_loaded() || is_handshake(api.key) || authorizer.is_super_user(&peer.principal.to_string()) {
        Ok(Some(Rights::new(authorizer, image(), peer, api.name, now.mono)))
    } else {
        startup::authorize(node, authorizer, peer, api, now).map(Some)
    }
}

/// Whether a request is part of setting up a connection.
fn is_handshake(key: ApiKey) -> bool {
    matches!(key, ApiKey::API_VERSIONS | ApiKey::SASL_HANDSHAKE | ApiKey::SASL_AUTHENTICATE)
}

/// Decodes a request and calls its handler.
fn run<'f, Q, R>(
    node: &Node,
    cx: &Context<'_>,
    reader: &mut Reader<'f>,
    now: Now,
    handler: impl FnOnce(&Node, &Context<'_>, Q, Now) -> Reply<R>,
) -> Result<Answer, DecodeError>
where
    Q: Message + Decode<'f> + Guarded<R>,
    R: Body + Send + 'static,
{
    let request = codec::decode_from::<Q>(reader, cx.version())?;
    let (reply, to) = (guard(node, cx, request, |request| handler(node, cx, request, now)), cx.to);
    Ok(match cx.envelope {
        Some(envelope) => Answer::of(reply.map(move |response| forwarding::answer(Some(response), to)), envelope),
        None => Answer::of(reply, to),
    })
}

fn route(node: &Node, cx: &Context<'_>, reader: &mut Reader<'_>, now: Now) -> Result<Answer, DecodeError> {
    match cx.to.api.key {
        ApiKey::FETCH if cx.peer.is_controller => run(node, cx, reader, now, h::quorum::fetch),
        ApiKey::VOTE => run(node, cx, reader, now, h::quorum::vote),
        ApiKey::BEGIN_QUORUM_EPOCH => run(node, cx, reader, now, h::quorum::begin_quorum_epoch),
        ApiKey::END_QUORUM_EPOCH => run(node, cx, reader, now, h::quorum::end_quorum_epoch),
        ApiKey::FETCH_SNAPSHOT => run(node, cx, reader, now, h::quorum::fetch_snapshot),
        ApiKey::UPDATE_RAFT_VOTER => run(node, cx, reader, now, h::quorum::update_voter),
        ApiKey::PRODUCE => run(node, cx, reader, now, h::produce::handle),
        ApiKey::FETCH => run(node, cx, reader, now, h::fetch::handle),
        ApiKey::LIST_OFFSETS => run(node, cx, reader, now, h::list_offsets::handle),
        ApiKey::METADATA => run(node, cx, reader, now, h::metadata::handle),
        ApiKey::OFFSET_COMMIT => run(node, cx, reader, now, h::offset_commit::handle),
        ApiKey::OFFSET_FETCH => run(node, cx, reader, now, h::offset_fetch::handle),
        ApiKey::FIND_COORDINATOR => run(node, cx, reader, now, h::find_coordinator::handle),
        ApiKey::JOIN_GROUP => run(node, cx, reader, now, h::join_group::handle),
        ApiKey::HEARTBEAT => run(node, cx, reader, now, h::heartbeat::handle),
        ApiKey::LEAVE_GROUP => run(node, cx, reader, now, h::leave_group::handle),
        ApiKey::SYNC_GROUP => run(node, cx, reader, now, h::sync_group::handle),
        ApiKey::DESCRIBE_GROUPS => run(node, cx, reader, now, h::describe_groups::handle),
        ApiKey::LIST_GROUPS => run(node, cx, reader, now, h::list_groups::handle),
        ApiKey::SASL_HANDSHAKE => run(node, cx, reader, now, h::sasl::handshake),
        ApiKey::API_VERSIONS => run(node, cx, reader, now, h::api_versions::handle),
        ApiKey::DELETE_RECORDS => run(node, cx, reader, now, h::delete_records::handle),
        ApiKey::INIT_PRODUCER_ID => run(node, cx, reader, now, h::init_producer_id::handle),
        ApiKey::OFFSET_FOR_LEADER_EPOCH => run(node, cx, reader, now, h::offset_for_leader_epoch::handle),
        ApiKey::DESCRIBE_ACLS => run(node, cx, reader, now, h::acls::describe),
        ApiKey::DESCRIBE_CLIENT_QUOTAS => run(node, cx, reader, now, h::client_quotas::describe),
        ApiKey::DESCRIBE_DELEGATION_TOKEN => run(node, cx, reader, now, h::delegation_tokens::describe),
        ApiKey::GET_TELEMETRY_SUBSCRIPTIONS => run(node, cx, reader, now, h::telemetry::subscriptions),
        ApiKey::PUSH_TELEMETRY => match h::telemetry::without_null(&cx.frame[reader.position()..]) {
            Some(body) => run(node, cx, &mut Reader::new(&body), now, h::telemetry::push),
            None => run(node, cx, reader, now, h::telemetry::push),
        },
        ApiKey::DESCRIBE_USER_SCRAM_CREDENTIALS => run(node, cx, reader, now, h::scram_users::describe),
        ApiKey::DESCRIBE_CONFIGS => run(node, cx, reader, now, h::describe_configs::handle),
        ApiKey::ALTER_REPLICA_LOG_DIRS => run(node, cx, reader, now, h::alter_replica_log_dirs::handle),
        ApiKey::DESCRIBE_LOG_DIRS => run(node, cx, reader, now, h::describe_log_dirs::handle),
        ApiKey::SASL_AUTHENTICATE => run(node, cx, reader, now, h::sasl::authenticate),
        ApiKey::DELETE_GROUPS => run(node, cx, reader, now, h::delete_groups::handle),
        ApiKey::OFFSET_DELETE => run(node, cx, reader, now, h::offset_delete::handle),
        ApiKey::DESCRIBE_CLUSTER => run(node, cx, reader, now, h::describe_cluster::handle),
        ApiKey::DESCRIBE_PRODUCERS => run(node, cx, reader, now, h::describe_producers::handle),
        ApiKey::LIST_CONFIG_RESOURCES => run(node, cx, reader, now, h::list_config_resources::handle),
        ApiKey::DESCRIBE_TOPIC_PARTITIONS => run(node, cx, reader, now, h::describe_topic_partitions::handle),
        ApiKey::CONSUMER_GROUP_HEARTBEAT => run(node, cx, reader, now, h::consumer_group_heartbeat::handle),
        ApiKey::CONSUMER_GROUP_DESCRIBE => run(node, cx, reader, now, h::consumer_group_describe::handle),
        ApiKey::STREAMS_GROUP_HEARTBEAT => run(node, cx, reader, now, h::streams_group_heartbeat::handle),
        ApiKey::STREAMS_GROUP_DESCRIBE => run(node, cx, reader, now, h::streams_group_describe::handle),
        ApiKey::ALTER_PARTITION => run(node, cx, reader, now, h::alter_partition::handle),
        ApiKey::BROKER_REGISTRATION => run(node, cx, reader, now, h::broker_registration::handle),
        ApiKey::BROKER_HEARTBEAT => run(node, cx, reader, now, h::broker_heartbeat::handle),
        ApiKey::ALLOCATE_PRODUCER_IDS => run(node, cx, reader, now, h::allocate_producer_ids::handle),
        ApiKey::CONTROLLER_REGISTRATION => run(node, cx, reader, now, h::controller_registration::handle),
        ApiKey::ASSIGN_REPLICAS_TO_DIRS => run(node, cx, reader, now, h::assign_replicas_to_dirs::handle),
        ApiKey::TXN_OFFSET_COMMIT => run(node, cx, reader, now, h::txn_offset_commit::handle),
        ApiKey::ADD_PARTITIONS_TO_TXN => run(node, cx, reader, now, h::add_partitions_to_txn::handle),
        ApiKey::ADD_OFFSETS_TO_TXN => run(node, cx, reader, now, h::add_offsets_to_txn::handle),
        ApiKey::END_TXN => run(node, cx, reader, now, h::end_txn::handle),
        ApiKey::WRITE_TXN_MARKERS => run(node, cx, reader, now, h::write_txn_markers::handle),
        ApiKey::DESCRIBE_TRANSACTIONS => run(node, cx, reader, now, h::describe_transactions::handle),
        ApiKey::LIST_TRANSACTIONS => run(node, cx, reader, now, h::list_transactions::handle),
        ApiKey::SHARE_GROUP_HEARTBEAT => run(node, cx, reader, now, h::share_group_heartbeat::handle),
        ApiKey::SHARE_GROUP_DESCRIBE => run(node, cx, reader, now, h::share_group_describe::handle),
        ApiKey::SHARE_FETCH => run(node, cx, reader, now, h::share_fetch::handle),
        ApiKey::SHARE_ACKNOWLEDGE => run(node, cx, reader, now, h::share_acknowledge::handle),
        ApiKey::INITIALIZE_SHARE_GROUP_STATE => run(node, cx, reader, now, h::share_group_state::initialize),
        ApiKey::READ_SHARE_GROUP_STATE => run(node, cx, reader, now, h::share_group_state::read),
        ApiKey::WRITE_SHARE_GROUP_STATE => run(node, cx, reader, now, h::share_group_state::write),
        ApiKey::DELETE_SHARE_GROUP_STATE => run(node, cx, reader, now, h::share_group_state::delete),
        ApiKey::READ_SHARE_GROUP_STATE_SUMMARY => run(node, cx, reader, now, h::share_group_state::summary),
        ApiKey::DESCRIBE_SHARE_GROUP_OFFSETS => run(node, cx, reader, now, h::share_group_offsets::describe),
        ApiKey::ALTER_SHARE_GROUP_OFFSETS => run(node, cx, reader, now, h::share_group_offsets::alter),
        ApiKey::DELETE_SHARE_GROUP_OFFSETS => run(node, cx, reader, now, h::share_group_offsets::delete),
        ApiKey::ENVELOPE => open_envelope(node, cx, reader, now),
        _ => route_forwarded(node, cx, reader, now),
    }
}

/// Handles the requests that are for the active controller: all of [`FORWARDED`].
fn route_forwarded(node: &Node, cx: &Context<'_>, reader: &mut Reader<'_>, now: Now) -> Result<Answer, DecodeError> {
    match cx.to.api.key {
        ApiKey::CREATE_DELEGATION_TOKEN => decide(node, cx, reader, now, h::delegation_tokens::create),
        ApiKey::RENEW_DELEGATION_TOKEN => decide(node, cx, reader, now, h::delegation_tokens::renew),
        ApiKey::EXPIRE_DELEGATION_TOKEN => decide(node, cx, reader, now, h::delegation_tokens::expire),
        ApiKey::ALTER_CLIENT_QUOTAS => decide(node, cx, reader, now, h::client_quotas::alter),
        ApiKey::CREATE_ACLS => decide(node, cx, reader, now, h::acls::create),
        ApiKey::DELETE_ACLS => decide(node, cx, reader, now, h::acls::delete),
        ApiKey::ALTER_USER_SCRAM_CREDENTIALS => decide(node, cx, reader, now, h::scram_users::alter),
        ApiKey::CREATE_TOPICS => decide(node, cx, reader, now, h::create_topics::handle)
            .map(|answer| schemas_topic::track_creation(node, cx, answer, now.mono)),
        ApiKey::DELETE_TOPICS => decide(node, cx, reader, now, h::delete_topics::handle),
        ApiKey::CREATE_PARTITIONS => decide(node, cx, reader, now, h::create_partitions::handle),
        ApiKey::ALTER_CONFIGS => {
            let request = codec::decode_from::<AlterConfigsRequest<'_>>(&mut reader.clone(), cx.version())?;
            match h::own_configs::refuse(node, cx, &request) {
                Some(response) => Ok(Answer::of(response.into(), cx.to)),
                None => decide(node, cx, reader, now, h::alter_configs::handle),
            }
        }
        ApiKey::INCREMENTAL_ALTER_CONFIGS => alter_incrementally(node, cx, reader, now),
        ApiKey::ALTER_PARTITION_REASSIGNMENTS => {
            decide(node, cx, reader, now, h::alter_partition_reassignments::handle)
        }
        ApiKey::LIST_PARTITION_REASSIGNMENTS => decide(node, cx, reader, now, h::list_partition_reassignments::handle),
        ApiKey::DESCRIBE_QUORUM => decide(node, cx, reader, now, h::describe_quorum::handle),
        ApiKey::ELECT_LEADERS => decide(node, cx, reader, now, h::elect_leaders::handle),
        ApiKey::UPDATE_FEATURES => decide(node, cx, reader, now, h::update_features::handle),
        ApiKey::UNREGISTER_BROKER => decide(node, cx, reader, now, h::unregister_broker::handle),
        ApiKey::ADD_RAFT_VOTER => decide(node, cx, reader, now, h::raft_voters::add),
        ApiKey::REMOVE_RAFT_VOTER => decide(node, cx, reader, now, h::raft_voters::remove),
        _ => Ok(Answer::Close("unsupported API")),
    }
}

/// Changes this node's loggers, and leaves the rest of the request to the controller.
fn alter_incrementally(
    node: &Node,
    cx: &Context<'_>,
    reader: &mut Reader<'_>,
    now: Now,
) -> Result<Answer, DecodeError> {
    let mut request = codec::decode_from::<IncrementalAlterConfigsRequest<'_>>(&mut reader.clone(), cx.version())?;
    if let Some(response) = h::own_configs::refuse(node, cx, &request) {
        return Ok(Answer::of(response.into(), cx.to));
    }
    let responses = if cx.envelope.is_none() { h::loggers::alter(node, cx, &mut request) } else { Vec::new() };
    let decide = |cx: &Context<'_>, reader: &mut Reader<'_>| match mirror_trial::begin(node, cx, &request, now) {
        Some(reply) => Ok(Answer::of(reply, cx.to)),
        None => decide(node, cx, reader, now, h::incremental_alter_configs::handle),
    };
    if responses.is_empty() {
        return decide(cx, reader);
    }
    let (whole, to) = (IncrementalAlterConfigsResponse { responses, throttle_time_ms: 0 }, cx.to);
    if request.resources.is_empty() {
        return Ok(Answer::of(whole.into(), to));
    }
    let Ok(frame) = api::request_frame(&request, to.version, to.correlation_id, cx.client_id.clone()) else {
        return Ok(Answer::Close("a request cannot be forwarded"));
    };
    let (frame, room) = (&frame[FRAME_SIZE_LEN..], Room::new(node.settings.answer_bytes_max));
    let reader = &mut Reader::new(frame);
    RequestHeader::decode_start(reader)?.decode_rest(reader, to.api.request_header_version(to.version))?;
    let cx = Context { frame, room, client_id: cx.client_id.clone(), rights: cx.rights.clone(), ..*cx };
    let rest = decide(&cx, reader)?;
    Ok(rest.then(now.mono, move |response, _| {
        let bytes = std::mem::take(&mut response.bytes);
        let rest = api::decode_response::<IncrementalAlterConfigsRequest<'_>>(&bytes[FRAME_SIZE_LEN..], to.version);
        let mut whole: IncrementalAlterConfigsResponse<'_> = whole;
        whole.responses.extend(rest.into_iter().flat_map(|(_, rest)| rest.responses));
        *response = whole.respond(to).expect("all its parts were read in this version");
    }))
}

/// Decodes a request for the active controller. Unless this node is the whole quorum, its broker forwards the request,
/// even if the active controller is the same node: should that stop leading meanwhile, the broker can ask the next one.
/// Otherwise the handler answers here.
fn decide<'f, Q, R>(
    node: &Node,
    cx: &Context<'_>,
    reader: &mut Reader<'f>,
    now: Now,
    handler: impl FnOnce(&Node, &Context<'_>, Q, Now) -> Reply<Decision<R>>,
) -> Result<Answer, DecodeError>
where
    Q: Message + Decode<'f> + Refuse<Response = R> + Guarded<R>,
    R: Body + Send + 'static,
{
    let request = codec::decode_from::<Q>(reader, cx.version())?;
    // The controller's metadata are ahead of the published ones.
    let rights =
        || cx.rights.as_ref().map(|of| node.controller.image().map_or_else(|| of.clone(), |image| of.by(image)));
    let handler = |node: &Node, cx: &Context<'_>, request: Q, now| match check(node, cx, rights().as_ref(), request) {
        Checked::Whole(request) => handler(node, cx, request, now),
        Checked::Part(request, add) => handler(node, cx, request, now).map(|decision| decision.map(add)),
        Checked::Refused(response) => Ok(response).into(),
        Checked::Closed(reason) => Reply::Close(reason),
    };
    if let Some(envelope) = cx.envelope {
        let to = cx.to;
        let reply =
            if node.quorum.status().is_active { handler(node, cx, request, now) } else { Err(NotController).into() };
        return Ok(Answer::of(reply.map(move |decision| forwarding::answer(decision.ok(), to)), envelope));
    }
    if !cx.peer.is_controller && !node.quorum.is_alone() {
        return Ok(Answer::of(node.broker.forwarding.forward(cx, &request, now.mono), cx.to));
    }
    let refusal = NotController::refuse(&request);
    Ok(Answer::of(handler(node, cx, request, now).map(|decision| decision.unwrap_or(refusal)), cx.to))
}

/// Answers a request that a broker forwards for its client. If the request inside is unknown or unreadable, the answer
/// is UNSUPPORTED_VERSION, since the broker should not have let it through.
fn open_envelope(node: &Node, cx: &Context<'_>, reader: &mut Reader<'_>, now: Now) -> Result<Answer, DecodeError> {
    let envelope = codec::decode_from::<EnvelopeRequest<'_>>(reader, cx.version())?;
    if !cx.may(Operation::ClusterAction, Resource::CLUSTER) {
        let error_code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
        return Ok(Answer::of(EnvelopeResponse { response_data: None, error_code }.into(), cx.to));
    }
    let answer = forwarding::open(&envelope).and_then(|(principal, address)| {
        let unsupported = |_| ErrorCode::UNSUPPORTED_VERSION;
        let frame = &*envelope.request_data;
        let mut reader = Reader::new(frame);
        let mut header = RequestHeader::decode_start(&mut reader).map_err(unsupported)?;
        let api = Api::of(header.api_key).ok_or(ErrorCode::UNSUPPORTED_VERSION)?;
        if !FORWARDED.contains(&api.key) {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let version = header.api_version;
        if !api.has_version(version) {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }
        header.decode_rest(&mut reader, api.request_header_version(version)).map_err(unsupported)?;
        let peer = Peer::new(address, cx.peer.listener.clone(), cx.peer.is_controller).with(principal);
        let cx = Context {
            to: Addressed { api, version, correlation_id: header.correlation_id, counts_errors: false },
            client_id: header.client_id,
            peer: &peer,
            is_own: false,
            frame,
            envelope: Some(cx.to),
            room: Room::new(node.settings.answer_bytes_max),
            // After this error, the broker asks again.
            rights: rights_of(node, &|| node.image(), &peer, api, now).map_err(|_| ErrorCode::NOT_CONTROLLER)?,
        };
        route_forwarded(node, &cx, &mut reader, now).map_err(unsupported)
    });
    Ok(answer
        .unwrap_or_else(|error_code| Answer::of(EnvelopeResponse { response_data: None, error_code }.into(), cx.to)))
}
