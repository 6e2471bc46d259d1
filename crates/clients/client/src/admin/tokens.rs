//! Delegation tokens.

use protocol::{
    ErrorCode,
    messages::{
        create_delegation_token::{CreatableRenewers, CreateDelegationTokenRequest},
        describe_delegation_token::{DescribeDelegationTokenRequest, DescribedDelegationToken},
        expire_delegation_token::ExpireDelegationTokenRequest,
        renew_delegation_token::RenewDelegationTokenRequest,
    },
    types::{Str, Timestamp},
};
use security::{Principal, Secret, delegation};

use super::{Admin, AdminError, Refusal};
use crate::cluster::{Attempt, ClusterError, Node, owned};

#[derive(Clone)]
pub struct DelegationToken {
    pub id: String,
    /// Such as `User:ann`.
    pub owner: String,
    pub renewers: Vec<String>,
    pub issued: Timestamp,
    pub expires: Timestamp,
    /// Until when it can be renewed.
    pub expires_at_most: Timestamp,
    hmac: Vec<u8>,
}

impl std::fmt::Debug for DelegationToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DelegationToken").field("id", &self.id).finish_non_exhaustive()
    }
}

impl DelegationToken {
    #[must_use]
    pub fn password(&self) -> Secret {
        delegation::password(&self.hmac)
    }
}

fn principal(kind: &Str<'_>, name: &Str<'_>) -> String {
    format!("{kind}:{name}")
}

fn attempt<T>(code: ErrorCode, value: T) -> Attempt<Result<T, Refusal>> {
    Attempt::of(Refusal::check(code, None).map(|()| value), [code])
}

impl Admin {
    /// Creates a token for the user `owner`, or for this client's own.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn create_token(
        &self,
        owner: Option<&str>,
        renewers: &[String],
        lifetime_ms: Option<i64>,
    ) -> Result<DelegationToken, AdminError> {
        let renewer = |name: &String| CreatableRenewers {
            principal_type: Principal::USER.into(),
            principal_name: name.clone().into(),
        };
        let request = CreateDelegationTokenRequest {
            owner_principal_type: Some(owner.map_or("", |_| Principal::USER).into()),
            owner_principal_name: Some(owner.unwrap_or_default().into()),
            renewers: renewers.iter().map(renewer).collect(),
            max_lifetime_ms: lifetime_ms.unwrap_or(-1),
        };
        let created = self.cluster.retrying(Node::Controller, async |connection| {
            let answer = connection.call(&request).await?;
            let response = answer.read::<CreateDelegationTokenRequest<'_>>()?;
            let token = DelegationToken {
                id: owned(&response.token_id),
                owner: principal(&response.principal_type, &response.principal_name),
                renewers: request.renewers.iter().map(|it| principal(&it.principal_type, &it.principal_name)).collect(),
                issued: response.issue_timestamp_ms,
                expires: response.expiry_timestamp_ms,
                expires_at_most: response.max_timestamp_ms,
                hmac: response.hmac.to_vec(),
            };
            Ok(attempt(response.error_code, token))
        });
        Ok(created.await??)
    }

    /// The tokens that this client may see, the oldest first.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn tokens(&self) -> Result<Vec<DelegationToken>, AdminError> {
        let answer = self.cluster.call(Node::Any, &DescribeDelegationTokenRequest { owners: None }).await?;
        let response = answer.read::<DescribeDelegationTokenRequest<'_>>().map_err(ClusterError::from)?;
        Refusal::check(response.error_code, None)?;
        let token = |token: &DescribedDelegationToken<'_>| DelegationToken {
            id: owned(&token.token_id),
            owner: principal(&token.principal_type, &token.principal_name),
            renewers: token.renewers.iter().map(|it| principal(&it.principal_type, &it.principal_name)).collect(),
            issued: token.issue_timestamp,
            expires: token.expiry_timestamp,
            expires_at_most: token.max_timestamp,
            hmac: token.hmac.to_vec(),
        };
        let mut tokens: Vec<_> = response.tokens.iter().map(token).collect();
        tokens.sort_by_key(|token| token.issued);
        Ok(tokens)
    }

    /// Lets a token last so long from now, or as long as the cluster allows. Returns when it expires.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn renew_token(&self, token: &DelegationToken, ms: Option<i64>) -> Result<Timestamp, AdminError> {
        let request = RenewDelegationTokenRequest { hmac: token.hmac[..].into(), renew_period_ms: ms.unwrap_or(-1) };
        let renewed = self.cluster.retrying(Node::Controller, async |connection| {
            let response = connection.call(&request).await?.read::<RenewDelegationTokenRequest<'_>>()?;
            Ok(attempt(response.error_code, response.expiry_timestamp_ms))
        });
        Ok(renewed.await??)
    }

    /// Lets a token expire after so long, or removes it. Returns when it expires.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn expire_token(&self, token: &DelegationToken, ms: Option<i64>) -> Result<Timestamp, AdminError> {
        let request =
            ExpireDelegationTokenRequest { hmac: token.hmac[..].into(), expiry_time_period_ms: ms.unwrap_or(-1) };
        let expired = self.cluster.retrying(Node::Controller, async |connection| {
            let response = connection.call(&request).await?.read::<ExpireDelegationTokenRequest<'_>>()?;
            Ok(attempt(response.error_code, response.expiry_timestamp_ms))
        });
        Ok(expired.await??)
    }
}
