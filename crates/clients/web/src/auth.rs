//! Authenticates each request once. The console, the records API and the schema registry all use the result.
//!
//! The first of these that a request has counts: a session cookie, `Authorization`, a client certificate. A proxy may
//! add the same header to everyone's requests, so the cookie comes first.

use std::{
    net::{IpAddr, Ipv6Addr},
    sync::Arc,
};

use client::admin::AdminError;
use http::{Request, Status};
use security::{Credentials, Principal, sasl::TokenError};
use tokio::{sync::Semaphore, task::spawn_blocking};

use crate::{
    Options,
    limit::{Limit, Permit},
    listener::Peer,
    seal::Seal,
};

mod cache;
mod guesses;
mod node;
pub(crate) mod sessions;
pub(crate) mod sso;
mod standalone;

use cache::Cache;
use guesses::Guesses;
pub use node::{Authenticated, Node, SaslLogin, TokenCheck};
use sessions::{Header, Session, Sessions};
pub use sso::SingleSignOn;
use sso::Sso;
use standalone::Standalone;

/// Who verifies credentials.
#[derive(Clone)]
pub enum Authority {
    /// The node that the listener runs in.
    Node(Arc<dyn Node>),
    /// A standalone console logs in to this cluster with each user's credentials.
    Cluster(Box<client::ClusterOptions>),
}

/// An authenticated user.
pub(crate) enum User {
    OfNode(Authenticated),
    /// Only the brokers know which principal a token stands for.
    OfCluster {
        credentials: Arc<Credentials>,
        /// The same for all tokens of one user.
        id: String,
        /// Differs for each password or token.
        fingerprint: Vec<u8>,
    },
}

impl User {
    pub(crate) fn principal(&self) -> Option<Principal> {
        match self {
            Self::OfNode(user) => Some(user.principal.clone()),
            Self::OfCluster { credentials, .. } => credentials.password().map(|_| Principal::user(&credentials.user)),
        }
    }

    /// Tells this user from all others, whichever way they authenticate. It is never shown.
    pub(crate) fn id(&self) -> String {
        match self {
            Self::OfNode(user) => format!("user {}", user.principal.name),
            Self::OfCluster { id, .. } => id.clone(),
        }
    }
}

/// The sender of a request.
#[derive(Clone)]
pub(crate) struct Identity {
    /// `None` if the request is anonymous.
    pub(crate) user: Option<Arc<User>>,
    pub(crate) address: IpAddr,
    pub(crate) has_session: bool,
    /// The renewed session cookie, for the response.
    pub(crate) cookies: Vec<Header>,
}

impl Identity {
    pub(crate) fn anonymous(peer: &Peer) -> Self {
        Self { user: None, address: peer.client, has_session: false, cookies: Vec::new() }
    }

    /// Whose share of a [`Limit`] the request uses. Anonymous clients are told apart by address.
    pub(crate) fn owner(&self) -> String {
        self.user.as_ref().map_or_else(|| format!("address {}", machine(self.address)), |user| user.id())
    }
}

/// One machine has a whole IPv6 network.
fn machine(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        IpAddr::V4(_) => address,
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum AuthError {
    #[error(
        "Password authentication requires TLS. Set listener.name.web.ssl.keystore.location on the node, or list a \
         TLS-terminating proxy in milena.web.proxies."
    )]
    NeedsTls,
    #[error("Invalid username or password.")]
    InvalidPassword,
    #[error("Invalid token. The broker log has the reason.")]
    InvalidToken,
    #[error("No rule in ssl.principal.mapping.rules matches the client certificate.")]
    UnmappedCertificate,
    #[error("Your session has ended. Log in again.")]
    SessionEnded,
    #[error(
        "The listener does not support these credentials. Passwords require SCRAM or PLAIN, and tokens require \
         OAUTHBEARER."
    )]
    UnsupportedMechanism,
    #[error("Too many failed login attempts. Try again in a minute.")]
    TooManyAttempts,
    #[error("This user has too many requests in progress. Try again in a moment.")]
    TooManyRequests,
    #[error("The credentials cannot be verified, because the identity provider is unavailable.")]
    ProviderUnavailable,
    #[error("The cluster is unreachable: {}.", tools_common::error::message(.0))]
    Cluster(AdminError),
}

impl AuthError {
    pub(crate) fn status(&self) -> Status {
        match self {
            Self::NeedsTls => Status::Forbidden,
            Self::InvalidPassword
            | Self::InvalidToken
            | Self::UnmappedCertificate
            | Self::SessionEnded
            | Self::UnsupportedMechanism => Status::Unauthorized,
            Self::TooManyAttempts | Self::TooManyRequests => Status::TooManyRequests,
            Self::ProviderUnavailable | Self::Cluster(_) => Status::ServiceUnavailable,
        }
    }

    /// Whether the credentials are invalid, rather than unverifiable for now.
    pub(crate) fn is_rejection(&self) -> bool {
        self.status() == Status::Unauthorized
    }

    /// The header that tells a client what to do next.
    pub(crate) fn header(&self) -> Option<Header> {
        let (name, value) = match self {
            Self::InvalidToken => ("www-authenticate", r#"Bearer realm="Milena", error="invalid_token""#),
            Self::TooManyAttempts => ("retry-after", "60"),
            Self::TooManyRequests | Self::ProviderUnavailable => ("retry-after", "1"),
            _ => return None,
        };
        Some((name, value.to_owned()))
    }
}

/// It has no `Debug`, because it is secret.
#[derive(Clone, Copy)]
enum Credential<'a> {
    Password { user: &'a str, password: &'a str },
    Token(&'a str),
}

enum Verifier {
    Node(Arc<dyn Node>),
    Standalone(Box<Standalone>),
}

pub(crate) struct Authenticator {
    verifier: Option<Verifier>,
    pub(crate) seal: Arc<Seal>,
    pub(crate) sessions: Sessions,
    pub(crate) sso: Option<Arc<Sso>>,
    cache: Cache,
    guesses: Guesses,
    /// SCRAM takes milliseconds of CPU time, so only one password is checked at a time.
    password_checks: Arc<Semaphore>,
    requests: Limit,
}

impl Authenticator {
    pub(crate) fn new(options: &Options) -> Self {
        let seal = Arc::new(Seal::new(options.session_key.as_ref(), &options.realm));
        let sso = options.single_sign_on.clone().zip(options.node());
        let verifier = options.authority.clone().map(|authority| match authority {
            Authority::Node(node) => Verifier::Node(node),
            Authority::Cluster(cluster) => Verifier::Standalone(Standalone::new(*cluster).into()),
        });
        // Idle connections make way for new ones, but busy ones do not, so one user must not have them all.
        let requests_max = options.connections_max - options.connections_max / 8;
        Self {
            verifier,
            sessions: Sessions::new(&options.realm, Arc::clone(&seal)),
            seal,
            sso: sso.map(|(config, node)| Sso::new(config, Arc::clone(node)).into()),
            cache: Cache::default(),
            guesses: Guesses::default(),
            password_checks: Semaphore::new(1).into(),
            requests: Limit::new(requests_max, options.connections_max),
        }
    }

    /// Counts a request against its sender's limit, until the permit is dropped.
    pub(crate) fn admit(&self, identity: &Identity) -> Result<Permit, AuthError> {
        self.requests.try_acquire(&identity.owner()).ok_or(AuthError::TooManyRequests)
    }

    pub(crate) async fn identify(&self, request: &Request, peer: &Peer) -> Result<Identity, AuthError> {
        let mut identity = Identity::anonymous(peer);
        let Some(verifier) = &self.verifier else { return Ok(identity) };
        let session = self.sessions.open(request);
        identity.has_session = session.is_some();
        identity.user = Some(match (session, request.basic_login(), request.bearer_token()) {
            (None, None, None) => match (verifier, &peer.certificate_subject) {
                (Verifier::Node(node), Some(subject)) => {
                    User::OfNode(node.check_certificate(subject, peer.address()).ok_or(AuthError::UnmappedCertificate)?)
                        .into()
                }
                _ => return Ok(identity),
            },
            _ if !peer.may_send_secrets() => return Err(AuthError::NeedsTls),
            // The cookie proves that the password was once correct, so it is not a guess.
            (Some(Session::Password { user, password }), ..) => {
                self.verify(Credential::Password { user: &user, password: &password }, peer).await?
            }
            (Some(Session::AccessToken(token)), ..) => self.verify(Credential::Token(&token), peer).await?,
            (Some(Session::Sso(session)), ..) => {
                let (user, renewed) = self.sso.as_ref().ok_or(AuthError::SessionEnded)?.resume(session).await?;
                let cookies = renewed.and_then(|session| self.sessions.cookies(&Session::Sso(session), peer));
                identity.cookies = cookies.unwrap_or_default();
                User::OfNode(user).into()
            }
            (None, Some((user, password)), _) => self.log_in(&user, &password, peer).await?,
            (None, None, Some(token)) => self.verify(Credential::Token(token), peer).await?,
        });
        Ok(identity)
    }

    /// Verifies a password that may be a guess.
    pub(crate) async fn log_in(&self, user: &str, password: &str, peer: &Peer) -> Result<Arc<User>, AuthError> {
        let credential = Credential::Password { user, password };
        let was_accepted = self.cache.was_accepted(&self.cache.key(credential, peer.client));
        let (from, verify) = (machine(peer.client), self.verify(credential, peer));
        let result = self.guesses.check(from, (user, password), was_accepted, verify).await;
        if let (Err(AuthError::TooManyAttempts), Some(Verifier::Node(node))) = (&result, &self.verifier) {
            node.log_failure(peer.address(), "too many wrong passwords");
        }
        result
    }

    async fn verify(&self, credential: Credential<'_>, peer: &Peer) -> Result<Arc<User>, AuthError> {
        let key = self.cache.key(credential, peer.client);
        if let Some(user) = self.cache.get(&key) {
            return Ok(user);
        }
        let result = match (self.verifier.as_ref().ok_or(AuthError::UnsupportedMechanism)?, credential) {
            (Verifier::Standalone(cluster), _) => cluster.verify(credential, key.clone()).await,
            (Verifier::Node(node), Credential::Token(token)) => match node.check_token(token).await {
                Ok(user) => Ok(User::OfNode(user)),
                Err(TokenError::Unavailable(reason)) => {
                    node.log_failure(peer.address(), &reason);
                    Err(AuthError::ProviderUnavailable)
                }
                Err(TokenError::Untrusted(reason) | TokenError::Rejected(reason)) => {
                    node.log_failure(peer.address(), &reason);
                    Err(AuthError::InvalidToken)
                }
            },
            (Verifier::Node(node), Credential::Password { user, password }) => {
                let permit = Arc::clone(&self.password_checks).acquire_owned().await;
                // All connections of a client arrive with the same password at once.
                if let Some(user) = self.cache.get(&key) {
                    return Ok(user);
                }
                let (node, user, password, from) =
                    (Arc::clone(node), user.to_owned(), password.to_owned(), peer.address());
                let check = spawn_blocking(move || (node.check_password(&user, &password, from), permit)).await;
                let (user, _permit) = check.expect("checking a password does not panic");
                return self.cache.update(key, user.map(User::OfNode).ok_or(AuthError::InvalidPassword));
            }
        };
        self.cache.update(key, result)
    }
}
