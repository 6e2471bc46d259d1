//! A standalone console has no users of its own, so it verifies credentials by logging in to the cluster with them.

use std::sync::Mutex;

use client::{
    Admin, Cluster, ClusterOptions,
    admin::AdminError,
    cluster::{AdvertisedBrokers, ClusterError},
    connection::ConnectError,
};
use security::{
    Credentials, Mechanism,
    jwt::Jwt,
    login::LoginError,
    sasl::scram::Hash::{Sha256, Sha512},
};

use super::{AuthError, Credential, User};
use crate::state::{CLUSTER_TIMEOUT, address_of, lock};

pub(super) struct Standalone {
    options: ClusterOptions,
    /// They stand in for the bootstrap servers while those are down.
    brokers: Mutex<AdvertisedBrokers>,
}

impl Standalone {
    pub(super) fn new(mut options: ClusterOptions) -> Self {
        let ClusterOptions { retry_for, connect, .. } = &mut options;
        for timeout in [retry_for, &mut connect.connect_timeout, &mut connect.request_timeout] {
            *timeout = CLUSTER_TIMEOUT.min(*timeout);
        }
        Self { options, brokers: Mutex::default() }
    }

    pub(super) async fn verify(&self, credential: Credential<'_>, fingerprint: Vec<u8>) -> Result<User, AuthError> {
        let (mechanisms, user, secret, invalid): (&[_], _, _, _) = match credential {
            // SASL cannot encode these.
            Credential::Password { user, password }
                if [user, password].iter().any(|it| it.is_empty() || it.contains('\0')) =>
            {
                return Err(AuthError::InvalidPassword);
            }
            Credential::Password { user, password } => {
                let mechanisms = &[Mechanism::Scram(Sha512), Mechanism::Scram(Sha256), Mechanism::Plain];
                (mechanisms, user, password, AuthError::InvalidPassword)
            }
            Credential::Token(token) => (&[Mechanism::OauthBearer], "", token, AuthError::InvalidToken),
        };
        let (mut failure, mut enabled) = (AuthError::UnsupportedMechanism, None::<Vec<String>>);
        for mechanism in mechanisms {
            if enabled.as_ref().is_some_and(|all| all.iter().all(|name| name != mechanism.name())) {
                continue;
            }
            let mut options = self.options.clone();
            let credentials = options
                .connect
                .login
                .insert(Credentials::new(*mechanism, user.to_owned(), secret.into()).into())
                .clone();
            let Err(error) = self.connect(options).await else {
                return Ok(User::OfCluster { credentials, id: user_id(credential), fingerprint });
            };
            match rejection(&error) {
                Some(LoginError::Mechanism { enabled: all, .. }) => enabled = Some(all.clone()),
                Some(_) => failure = invalid.clone(),
                None => return Err(AuthError::Cluster(error)),
            }
        }
        Err(failure)
    }

    async fn connect(&self, mut options: ClusterOptions) -> Result<(), AdminError> {
        options.add_fallbacks(&lock(&self.brokers));
        if let Ok(cluster) = Admin::new(Cluster::connect(options).await?).describe_cluster().await {
            let addresses = cluster.nodes.iter().filter(|node| !node.fenced).map(address_of).collect();
            *lock(&self.brokers) = AdvertisedBrokers { cluster_id: cluster.id, addresses };
        }
        Ok(())
    }
}

/// Why a broker has rejected the credentials, if one has.
fn rejection(error: &AdminError) -> Option<&LoginError> {
    let AdminError::Cluster(ClusterError::Unreachable { tried }) = error else { return None };
    tried.iter().find_map(|tried| match tried {
        ConnectError::Login { error, .. } if !error.is_retriable() && !matches!(error, LoginError::NotNeeded) => {
            Some(error)
        }
        _ => None,
    })
}

/// The brokers have accepted the token, so its issuer and subject can be trusted.
fn user_id(credential: Credential<'_>) -> String {
    match credential {
        Credential::Password { user, .. } => format!("user {user}"),
        Credential::Token(token) => {
            let claims = Jwt::parse(token).and_then(|token| token.payload.claims()).ok();
            match claims.filter(|claims| claims.contains_key("sub")) {
                Some(claims) => format!("subject {:?}", ["iss", "sub"].map(|name| claims.get(name))),
                None => format!("token {token}"),
            }
        }
    }
}
