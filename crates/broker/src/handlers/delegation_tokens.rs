//! The APIs of delegation tokens (keys 38 to 41). Milena has no tokens yet, so it answers as Apache Kafka does without
//! `delegation.token.secret.key`: DELEGATION_TOKEN_AUTH_DISABLED, and DELEGATION_TOKEN_REQUEST_NOT_ALLOWED for a client
//! that has no login of its own.

use metadata::authorizer::{Operation, Resource, ResourceKind};
use protocol::{
    ErrorCode,
    messages::{
        create_delegation_token::{CreateDelegationTokenRequest, CreateDelegationTokenResponse},
        describe_delegation_token::{DescribeDelegationTokenRequest, DescribeDelegationTokenResponse},
        expire_delegation_token::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse},
        renew_delegation_token::{RenewDelegationTokenRequest, RenewDelegationTokenResponse},
    },
    types::{Now, Str, Timestamp},
};

use crate::{
    answer::Reply,
    node::Node,
    request::{Context, Principal},
};

fn error(cx: &Context<'_>) -> ErrorCode {
    match cx.peer.principal.by_token || cx.peer.principal == Principal::anonymous() {
        true => ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED,
        false => ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED,
    }
}

/// Answers CreateDelegationToken. A refusal still names the owner, and who has asked.
pub fn create(
    _: &Node,
    cx: &Context<'_>,
    request: CreateDelegationTokenRequest<'_>,
    _: Now,
) -> Reply<CreateDelegationTokenResponse<'static>> {
    let asker = [&cx.peer.principal.kind, &cx.peer.principal.name].map(|part| Str::from(part.to_string()));
    let owner = match request.owner_principal_name.filter(|name| !name.is_empty()) {
        Some(name) => [request.owner_principal_type.unwrap_or_default(), name].map(Str::into_owned),
        None => asker.clone(),
    };
    let name = format!("{}:{}", owner[0], owner[1]);
    let error_code = match error(cx) {
        error @ ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED => error,
        _ if owner != asker && !cx.may(Operation::CreateTokens, Resource { kind: ResourceKind::User, name: &name }) => {
            ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED
        }
        _ if request.renewers.iter().any(|renewer| renewer.principal_type != Principal::USER) => {
            ErrorCode::INVALID_PRINCIPAL_TYPE
        }
        error => error,
    };
    let [principal_type, principal_name] = owner;
    let [token_requester_principal_type, token_requester_principal_name] =
        if cx.version() >= 3 { asker } else { <_>::default() };
    CreateDelegationTokenResponse {
        error_code,
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp_ms: Timestamp::NONE,
        expiry_timestamp_ms: Timestamp::NONE,
        max_timestamp_ms: Timestamp::NONE,
        ..CreateDelegationTokenResponse::default()
    }
    .into()
}

/// Answers RenewDelegationToken.
pub fn renew(
    _: &Node,
    cx: &Context<'_>,
    _: RenewDelegationTokenRequest<'_>,
    _: Now,
) -> Reply<RenewDelegationTokenResponse> {
    RenewDelegationTokenResponse { error_code: error(cx), expiry_timestamp_ms: Timestamp::NONE, throttle_time_ms: 0 }
        .into()
}

/// Answers ExpireDelegationToken.
pub fn expire(
    _: &Node,
    cx: &Context<'_>,
    _: ExpireDelegationTokenRequest<'_>,
    _: Now,
) -> Reply<ExpireDelegationTokenResponse> {
    ExpireDelegationTokenResponse { error_code: error(cx), expiry_timestamp_ms: Timestamp::NONE, throttle_time_ms: 0 }
        .into()
}

/// Answers DescribeDelegationToken.
pub fn describe(
    _: &Node,
    cx: &Context<'_>,
    _: DescribeDelegationTokenRequest<'_>,
    _: Now,
) -> Reply<DescribeDelegationTokenResponse<'static>> {
    DescribeDelegationTokenResponse { error_code: error(cx), ..DescribeDelegationTokenResponse::default() }.into()
}
