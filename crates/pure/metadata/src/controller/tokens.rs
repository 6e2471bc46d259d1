//! Creates, renews, expires and sweeps delegation tokens. The caller has checked who may ask.
//!
//! Source: KIP-48, KIP-373; Kafka `DelegationTokenControlManager`.

use protocol::{
    ErrorCode,
    messages::{
        create_delegation_token::{CreateDelegationTokenRequest, CreateDelegationTokenResponse},
        expire_delegation_token::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse},
        renew_delegation_token::{RenewDelegationTokenRequest, RenewDelegationTokenResponse},
    },
    stored::metadata::RemoveDelegationTokenRecord,
    types::Timestamp,
};
use security::Principal;

use super::{Circumstances, Controller, Decide, Outcome, Refuse};
use crate::{
    MetadataRecord,
    config::{BrokerLayers, Overrides},
    image::tokens::{Token, end_of},
};

/// Any user can create tokens, and each node keeps all of them in memory.
const TOKENS_MAX: usize = 100_000;
const NAME_BYTES_MAX: usize = 4096;

/// The most tokens that one decision sweeps.
const SWEPT_MAX: usize = 1000;

/// `delegation.token.secret.key`. Without it, there are no tokens.
#[must_use]
pub fn secret_key(file: &Overrides) -> Option<&str> {
    BrokerLayers::of_file(file).text("delegation.token.secret.key").map(str::trim).filter(|key| !key.is_empty())
}

/// What the response to a change has: when the token expires.
pub type Expiry = Result<Timestamp, ErrorCode>;

#[derive(Debug)]
pub struct Create {
    pub owner: Principal,
    pub requester: Principal,
    pub renewers: Vec<Principal>,
    /// Not above 0 for `delegation.token.max.lifetime.ms`.
    pub lifetime_ms: i64,
    pub now: Timestamp,
}

/// Renews or expires a token.
#[derive(Debug)]
pub struct Change {
    /// `None` if no token has the HMAC of the request.
    pub id: Option<String>,
    pub asker: Principal,
    pub period: Period,
    pub now: Timestamp,
}

/// In milliseconds from now.
#[derive(Clone, Copy, Debug)]
pub enum Period {
    /// Not above 0 for `delegation.token.expiry.time.ms`.
    Renew(i64),
    /// Below 0 removes the token.
    Expire(i64),
}

fn removal(token: &Token) -> MetadataRecord {
    RemoveDelegationTokenRecord { token_id: token.token_id.clone() }.into()
}

impl Controller {
    fn has_tokens(&self) -> Result<(), ErrorCode> {
        secret_key(&self.file).ok_or(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED)?;
        self.image().metadata_version().has_delegation_tokens().then_some(()).ok_or(ErrorCode::UNSUPPORTED_VERSION)
    }

    /// So long after `now`, but no longer than a config allows.
    fn after(&self, now: Timestamp, wanted_ms: i64, config: &str) -> Timestamp {
        let most = self.layers().long(config);
        Timestamp(now.0.saturating_add(if wanted_ms > 0 { wanted_ms.min(most) } else { most }))
    }

    fn new_token(&self, create: &Create, id: impl FnOnce() -> String) -> Result<Token, ErrorCode> {
        self.has_tokens()?;
        let Create { owner, requester, renewers, lifetime_ms, now } = create;
        let name_bytes: usize = renewers.iter().chain([owner]).map(|user| user.to_string().len()).sum();
        if self.image().tokens.count() >= TOKENS_MAX || name_bytes > NAME_BYTES_MAX {
            return Err(ErrorCode::POLICY_VIOLATION);
        }
        let max_timestamp = self.after(*now, *lifetime_ms, "delegation.token.max.lifetime.ms");
        Ok(Token {
            owner: owner.to_string().into(),
            requester: requester.to_string().into(),
            renewers: renewers.iter().map(|renewer| renewer.to_string().into()).collect(),
            issue_timestamp: *now,
            max_timestamp,
            expiration_timestamp: self.after(*now, 0, "delegation.token.expiry.time.ms").min(max_timestamp),
            token_id: id().into(),
        })
    }

    fn changed_token(
        &self,
        Change { id, asker, period, now }: &Change,
    ) -> Result<(MetadataRecord, Timestamp), ErrorCode> {
        self.has_tokens()?;
        let token =
            id.as_ref().and_then(|id| self.image().tokens.get(id)).ok_or(ErrorCode::DELEGATION_TOKEN_NOT_FOUND)?;
        let asker = asker.to_string();
        let may_change = token.renewers.iter().chain([&token.owner]).any(|user| *user == asker.as_str());
        let expiry = match (*period, may_change, end_of(token) < *now) {
            (Period::Renew(_), _, true) => return Err(ErrorCode::DELEGATION_TOKEN_EXPIRED),
            (_, false, _) => return Err(ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH),
            (Period::Expire(..0), ..) => return Ok((removal(token), *now)),
            (_, _, true) => return Err(ErrorCode::DELEGATION_TOKEN_EXPIRED),
            (Period::Expire(ms), ..) => Timestamp(now.0.saturating_add(ms)),
            (Period::Renew(ms), ..) => self.after(*now, ms, "delegation.token.expiry.time.ms"),
        };
        let expiration_timestamp = expiry.min(token.max_timestamp);
        Ok((Token { expiration_timestamp, ..token.clone() }.into(), expiration_timestamp))
    }

    /// Removes tokens that have expired. The response says whether more are left.
    pub(super) fn sweep_tokens(&self, now: Timestamp) -> Outcome<bool> {
        let expired = self.image().tokens.iter().map(|(_, token)| token).filter(|token| end_of(token) < now);
        let records: Vec<_> = expired.take(SWEPT_MAX).map(removal).collect();
        Outcome { response: records.len() == SWEPT_MAX, records, atomic: false }
    }
}

impl Refuse for Create {
    type Response = Result<Token, ErrorCode>;

    fn refuse(&self, error: ErrorCode, _: &str) -> Self::Response {
        Err(error)
    }
}

impl Decide for Create {
    fn decide(&self, controller: &Controller, around: Circumstances<'_>) -> Outcome<Self::Response> {
        let token = controller.new_token(self, || (around.ids)().to_string());
        Outcome::atomic(token.iter().cloned().map(MetadataRecord::from).collect(), token)
    }
}

impl Refuse for Change {
    type Response = Expiry;

    fn refuse(&self, error: ErrorCode, _: &str) -> Expiry {
        Err(error)
    }
}

impl Decide for Change {
    fn decide(&self, controller: &Controller, _: Circumstances<'_>) -> Outcome<Expiry> {
        match controller.changed_token(self) {
            Ok((record, expiry)) => Outcome::atomic(vec![record], Ok(expiry)),
            Err(error) => self.refused(error, ""),
        }
    }
}

impl Refuse for CreateDelegationTokenRequest<'_> {
    type Response = CreateDelegationTokenResponse<'static>;

    fn refuse(&self, error_code: ErrorCode, _: &str) -> Self::Response {
        CreateDelegationTokenResponse {
            error_code,
            issue_timestamp_ms: Timestamp::NONE,
            expiry_timestamp_ms: Timestamp::NONE,
            max_timestamp_ms: Timestamp::NONE,
            ..CreateDelegationTokenResponse::default()
        }
    }
}

impl Refuse for RenewDelegationTokenRequest<'_> {
    type Response = RenewDelegationTokenResponse;

    fn refuse(&self, error_code: ErrorCode, _: &str) -> Self::Response {
        RenewDelegationTokenResponse { error_code, expiry_timestamp_ms: Timestamp::NONE, throttle_time_ms: 0 }
    }
}

impl Refuse for ExpireDelegationTokenRequest<'_> {
    type Response = ExpireDelegationTokenResponse;

    fn refuse(&self, error_code: ErrorCode, _: &str) -> Self::Response {
        ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms: Timestamp::NONE, throttle_time_ms: 0 }
    }
}
