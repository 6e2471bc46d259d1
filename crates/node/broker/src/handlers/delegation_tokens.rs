//! The APIs of delegation tokens (keys 38 to 41). Only a client with a login of its own may use them.
//!
//! Controllers serve DescribeDelegationToken, like DescribeUserScramCredentials. Kafka only advertises them there.
//!
//! Source: KIP-48, KIP-373; Kafka `ControllerApis`, `DelegationTokenManager.filterToken`.

use metadata::{
    authorizer::{Operation, Resource, ResourceKind},
    controller::{
        Refuse as _,
        tokens::{Change, Create, Expiry, Period, secret_key},
    },
    image::tokens::Token,
};
use protocol::{
    ErrorCode,
    messages::{
        create_delegation_token::{CreateDelegationTokenRequest, CreateDelegationTokenResponse},
        describe_delegation_token::{
            DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, DescribedDelegationToken,
            DescribedDelegationTokenRenewer,
        },
        expire_delegation_token::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse},
        renew_delegation_token::{RenewDelegationTokenRequest, RenewDelegationTokenResponse},
    },
    sorted::SortedSet,
    types::{Now, Str, Timestamp},
};
use quorum::{Decision, NotController};
use security::delegation::hmac;
use server_common::{Principal, Reply, RequestContext};

use crate::node::Node;

const NOT_ALLOWED: ErrorCode = ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED;

fn has_own_login(cx: &RequestContext<'_>) -> bool {
    !cx.peer.principal.by_token && cx.peer.principal != Principal::anonymous()
}

fn principal(kind: &Str<'_>, name: &Str<'_>) -> Principal {
    Principal { kind: kind.to_text().into(), name: name.to_text().into(), by_token: false }
}

/// The type and the name in `User:name`.
fn parts(principal: &dyn std::fmt::Display) -> [Str<'static>; 2] {
    let text = principal.to_string();
    let (kind, name) = text.split_once(':').unwrap_or(("", &text));
    [kind, name].map(|part| part.to_owned().into())
}

/// Older versions have no requester.
fn requester(cx: &RequestContext<'_>, principal: &dyn std::fmt::Display) -> [Str<'static>; 2] {
    if cx.version() >= 3 { parts(principal) } else { <_>::default() }
}

/// A rejection still includes the owner and the requester.
pub(crate) fn create(
    node: &Node,
    cx: &RequestContext<'_>,
    request: CreateDelegationTokenRequest<'_>,
    now: Now,
) -> Reply<Decision<CreateDelegationTokenResponse<'static>>> {
    let caller = Principal { by_token: false, ..Principal::clone(&cx.peer.principal) };
    let owner = match request.owner_principal_name.as_ref().filter(|name| !name.is_empty()) {
        Some(name) => principal(&request.owner_principal_type.clone().unwrap_or_default(), name),
        None => caller.clone(),
    };
    let ([principal_type, principal_name], [token_requester_principal_type, token_requester_principal_name]) =
        (parts(&owner), requester(cx, &caller));
    let named = CreateDelegationTokenResponse {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        ..request.refuse(ErrorCode::NONE, "")
    };
    let renewers = request.renewers.iter().map(|it| principal(&it.principal_type, &it.principal_name));
    let renewers: Vec<_> = renewers.collect();
    let may_act_for = |name: &str| cx.authorize(Operation::CreateTokens, Resource { kind: ResourceKind::User, name });
    let created = if !has_own_login(cx) {
        Ok(Err(NOT_ALLOWED)).into()
    } else if owner != caller && !may_act_for(&owner.to_string()) {
        Ok(Err(ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED)).into()
    } else if renewers.iter().chain([&owner]).any(|user| &*user.kind != Principal::USER) {
        // In Apache Kafka, a token of Group:admin would log in as User:admin.
        Ok(Err(ErrorCode::INVALID_PRINCIPAL_TYPE)).into()
    } else {
        let create = Create { owner, requester: caller, renewers, lifetime_ms: request.max_lifetime_ms, now: now.wall };
        node.controller.decide(&create, cx.audit_context(), now)
    };
    let key = secret_key(&node.config.file).unwrap_or_default().to_owned();
    created.map(move |decision: Decision<Result<Token, ErrorCode>>| {
        Ok(match decision? {
            Err(error_code) => CreateDelegationTokenResponse { error_code, ..named },
            Ok(token) => CreateDelegationTokenResponse {
                issue_timestamp_ms: token.issue_timestamp,
                expiry_timestamp_ms: token.expiration_timestamp,
                max_timestamp_ms: token.max_timestamp,
                hmac: hmac(&key, &token.token_id.to_text()).into(),
                token_id: token.token_id,
                ..named
            },
        })
    })
}

fn change(node: &Node, cx: &RequestContext<'_>, hmac: &[u8], period: Period, now: Now) -> Reply<Decision<Expiry>> {
    if !has_own_login(cx) {
        return Ok(Err(NOT_ALLOWED)).into();
    }
    let Some(image) = node.controller.image() else { return Err(NotController).into() };
    let id = secret_key(&node.config.file).and_then(|key| node.clients.logins.tokens.find(&image.tokens, key, hmac));
    let change = Change { id, asker: Principal::clone(&cx.peer.principal), period, now: now.wall };
    node.controller.decide(&change, cx.audit_context(), now)
}

fn fields(expiry: Expiry) -> (ErrorCode, Timestamp) {
    expiry.map_or_else(|error| (error, Timestamp::NONE), |expiry| (ErrorCode::NONE, expiry))
}

pub(crate) fn renew(
    node: &Node,
    cx: &RequestContext<'_>,
    request: RenewDelegationTokenRequest<'_>,
    now: Now,
) -> Reply<Decision<RenewDelegationTokenResponse>> {
    change(node, cx, &request.hmac, Period::Renew(request.renew_period_ms), now).map(|decision| {
        let (error_code, expiry_timestamp_ms) = fields(decision?);
        Ok(RenewDelegationTokenResponse { error_code, expiry_timestamp_ms, throttle_time_ms: 0 })
    })
}

pub(crate) fn expire(
    node: &Node,
    cx: &RequestContext<'_>,
    request: ExpireDelegationTokenRequest<'_>,
    now: Now,
) -> Reply<Decision<ExpireDelegationTokenResponse>> {
    change(node, cx, &request.hmac, Period::Expire(request.expiry_time_period_ms), now).map(|decision| {
        let (error_code, expiry_timestamp_ms) = fields(decision?);
        Ok(ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms, throttle_time_ms: 0 })
    })
}

/// The response has the password of each token that the client may see.
pub(crate) fn describe(
    node: &Node,
    cx: &RequestContext<'_>,
    request: DescribeDelegationTokenRequest<'_>,
    _: Now,
) -> Reply<DescribeDelegationTokenResponse<'static>> {
    let refused = |error_code| DescribeDelegationTokenResponse { error_code, ..Default::default() }.into();
    let key = match secret_key(&node.config.file) {
        _ if !has_own_login(cx) => return refused(NOT_ALLOWED),
        None => return refused(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED),
        Some(_) if !node.metadata_cache.is_loaded() => return refused(super::NOT_LOADED.0),
        Some(key) => key,
    };
    let asked: Option<SortedSet<_>> = request
        .owners
        .map(|all| all.iter().map(|it| principal(&it.principal_type, &it.principal_name).to_string()).collect());
    let (caller, image) = (cx.peer.principal.to_string(), node.image());
    let is_shown = |(id, token): &(&String, &Token)| {
        let users = || token.renewers.iter().chain([&token.owner, &token.requester]).map(Str::to_text);
        asked.as_ref().is_none_or(|asked| users().any(|user| asked.contains(&*user)))
            && (users().any(|user| user == caller)
                || cx.is_authorized(Operation::Describe, Resource { kind: ResourceKind::DelegationToken, name: id })
                || cx.is_authorized(
                    Operation::DescribeTokens,
                    Resource { kind: ResourceKind::User, name: &token.owner.to_text() },
                ))
    };
    let described = |(id, token): (&String, &Token)| {
        let ([principal_type, principal_name], [token_requester_principal_type, token_requester_principal_name]) =
            (parts(&token.owner), requester(cx, &token.requester));
        let renewer = |[principal_type, principal_name]: [_; 2]| DescribedDelegationTokenRenewer {
            principal_type,
            principal_name,
        };
        DescribedDelegationToken {
            principal_type,
            principal_name,
            token_requester_principal_type,
            token_requester_principal_name,
            issue_timestamp: token.issue_timestamp,
            expiry_timestamp: token.expiration_timestamp,
            max_timestamp: token.max_timestamp,
            token_id: token.token_id.clone(),
            hmac: hmac(key, id).into(),
            renewers: token.renewers.iter().map(|user| renewer(parts(user))).collect(),
        }
    };
    let tokens = image.tokens.iter().filter(is_shown).map(described).collect();
    DescribeDelegationTokenResponse { tokens, ..Default::default() }.into()
}
