//! What the listener needs from the node that it runs in.

use std::{
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::Arc,
};

use client::ClusterOptions;
use protocol::types::Timestamp;
use registry::Caller;
use security::{
    Credentials, Principal,
    jwt::{NameClaim, Set},
    sasl::TokenError,
};

/// A user whom the node has authenticated.
#[derive(Clone, Debug)]
pub struct Authenticated {
    pub principal: Principal,
    pub expires_at: Option<Timestamp>,
    /// For clusters with brokers that cannot act on the node's behalf.
    pub sasl: Option<SaslLogin>,
}

/// Credentials, and the listener that accepts them.
#[derive(Clone, Debug)]
pub struct SaslLogin {
    pub listener: Arc<str>,
    pub credentials: Arc<Credentials>,
}

pub type TokenCheck<'a> = Pin<Box<dyn Future<Output = Result<Authenticated, TokenError>> + Send + 'a>>;

/// The broker's authentication and authorization.
pub trait Node: Send + Sync {
    fn accepts_passwords(&self) -> bool;

    /// Blocks for milliseconds. Logs a failure.
    fn check_password(&self, user: &str, password: &str, from: SocketAddr) -> Option<Authenticated>;

    /// Maps the subject of a certificate that TLS has already verified. Logs a failure.
    fn check_certificate(&self, subject: &str, from: SocketAddr) -> Option<Authenticated>;

    /// Logs nothing, because single sign-on also tries tokens that are not meant for Kafka.
    fn check_token<'a>(&'a self, token: &'a str) -> TokenCheck<'a>;

    /// Counts and logs a failed authentication.
    fn log_failure(&self, from: SocketAddr, reason: &str);

    /// The claims in which the listener for this issuer's tokens looks for the user name.
    fn name_claims(&self, issuer: &str) -> Option<Set<Vec<NameClaim>>>;

    /// Whether all running brokers let the node act for a user.
    fn can_delegate(&self) -> bool;

    /// How to connect so that brokers apply the ACLs and quotas of this user at this address.
    ///
    /// # Errors
    /// Why the node cannot connect now.
    fn connect(&self, user: &Authenticated, from: IpAddr) -> Result<ClusterOptions, String>;

    /// How to connect with a user's own credentials. Brokers then see the node's address.
    ///
    /// # Errors
    /// Why the node cannot connect now.
    fn connect_with_sasl(&self, login: &SaslLogin) -> Result<ClusterOptions, String>;

    /// Why the principal could have more permissions at the node's address than at this one, as a clause.
    fn host_restriction(&self, principal: &Principal, from: IpAddr) -> Option<String>;

    /// What the principal may change in the schema registry from this address.
    fn caller(&self, principal: &Principal, from: IpAddr) -> Caller;
}
