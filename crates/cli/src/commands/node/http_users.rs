//! Lets the node authenticate and authorize HTTP clients as it does Kafka clients.

use std::{
    future::poll_fn,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use client::ClusterOptions;
use metadata::{
    authorizer::{self, Acl, Asker, Operation, Permission, Resource, ResourceKind},
    config::server::WEB,
};
use registry::{Caller, Right, SUBJECT_ACL_PREFIX};
use security::{
    Credentials, Mechanism, Principal,
    jwt::{NameClaim, Set},
    node_key::{NodeIdentity, NodeKey},
    sasl::{Admitted, TokenError},
};
use server::runtime::Clock;
use server_common::{Peer, Permissions, Reply};
use web::{Authenticated, SaslLogin, TokenCheck};

use super::connector::Connector;

pub(crate) struct HttpUsers {
    pub(crate) connector: Connector,
    pub(crate) clock: Clock,
}

fn peer(from: SocketAddr) -> Peer {
    Peer::new(from, WEB.into(), false)
}

fn operation(right: Right) -> Operation {
    match right {
        Right::Write => Operation::Write,
        Right::AlterConfigs => Operation::AlterConfigs,
    }
}

/// It omits the resource's name, which the user may not be allowed to know.
fn describe(acl: &Acl) -> String {
    let operation = Operation::from_code(acl.operation).map_or("UNKNOWN", Operation::name);
    let kind = ResourceKind::from_code(acl.resource_type).map_or("UNKNOWN", ResourceKind::name);
    let (verb, only) =
        if acl.permission_type == Permission::Allow.code() { ("allows", " only") } else { ("denies", "") };
    let text = format!("a {kind} ACL {verb} {operation} for {}{only} from the host {}", acl.principal, acl.host);
    client::escape::controls(&text).into_owned()
}

impl HttpUsers {
    async fn verdict(&self, reply: Reply<Result<Admitted, TokenError>>) -> Result<Admitted, TokenError> {
        let stopped = || Err(TokenError::Unavailable("the node is shutting down".to_owned()));
        match reply {
            Reply::Now(verdict) => verdict,
            Reply::Later(mut wait) => {
                poll_fn(|cx| wait.poll(self.clock.now(), cx.waker())).await.unwrap_or_else(|_| stopped())
            }
            Reply::NoResponse | Reply::Close(_) => stopped(),
        }
    }

    async fn token(&self, token: &str) -> Result<Authenticated, TokenError> {
        let node = self.connector.node().map_err(TokenError::Unavailable)?;
        let check = |listener| (node.clients.logins.check_token(&listener, token, self.clock.now()), listener);
        let mut checks = node.clients.logins.token_listeners().into_iter().map(check).collect::<Vec<_>>();
        // A listener of another provider fetches its keys again, and a valid token must not wait for that.
        checks.sort_by_key(|(reply, _)| !matches!(reply, Reply::Now(_)));
        let mut error = None;
        for (reply, listener) in checks {
            match self.verdict(reply).await {
                Ok(Admitted { user, ends_at, .. }) => {
                    let credentials = Credentials::new(Mechanism::OauthBearer, String::new(), token.into()).into();
                    let sasl = Some(SaslLogin { listener, credentials });
                    return Ok(Authenticated { principal: Principal::user(&user), expires_at: ends_at, sasl });
                }
                Err(reason) => error = error.max(Some(reason)),
            }
        }
        let unsupported = || TokenError::Untrusted("no listener for HTTP users has OAUTHBEARER enabled".to_owned());
        Err(error.unwrap_or_else(unsupported))
    }
}

impl web::Node for HttpUsers {
    fn accepts_passwords(&self) -> bool {
        self.connector.node().is_ok_and(|node| !node.clients.logins.password_listeners().is_empty())
    }

    fn check_password(&self, user: &str, password: &str, from: SocketAddr) -> Option<Authenticated> {
        let node = self.connector.node().ok()?;
        let (listener, mechanism) =
            node.clients.logins.check_password(&peer(from), user, password, self.clock.now())?;
        let credentials = Credentials::new(mechanism, user.to_owned(), password.into()).into();
        let sasl = Some(SaslLogin { listener: listener.into(), credentials });
        Some(Authenticated { principal: Principal::user(user), expires_at: None, sasl })
    }

    fn check_certificate(&self, subject: &str, from: SocketAddr) -> Option<Authenticated> {
        let mut peer = peer(from);
        self.connector.node().ok()?.clients.logins.certified(&mut peer, Some(subject), self.clock.now()).ok()?;
        Some(Authenticated { principal: Principal::clone(&peer.principal), expires_at: None, sasl: None })
    }

    fn check_token<'a>(&'a self, token: &'a str) -> TokenCheck<'a> {
        Box::pin(self.token(token))
    }

    fn log_failure(&self, from: SocketAddr, reason: &str) {
        if let Ok(node) = self.connector.node() {
            node.clients.logins.failed(&peer(from), "http", reason, self.clock.now());
        }
    }

    fn name_claims(&self, issuer: &str) -> Option<Set<Vec<NameClaim>>> {
        self.connector.node().ok()?.clients.logins.name_claims(issuer)
    }

    fn can_delegate(&self) -> bool {
        self.connector.node().is_ok_and(|node| {
            node.image().cluster.brokers.values().all(|it| it.fenced || NodeKey::is_behind(it.incarnation_id))
        })
    }

    fn connect(&self, user: &Authenticated, from: IpAddr) -> Result<ClusterOptions, String> {
        let (mut options, on_behalf_of) = (self.connector.as_node()?, Some((user.principal.clone(), from)));
        options.connect.node = Some(NodeIdentity { on_behalf_of, ..self.connector.node()?.identity() });
        Ok(options)
    }

    fn connect_with_sasl(&self, SaslLogin { listener, credentials }: &SaslLogin) -> Result<ClusterOptions, String> {
        self.connector.to_listener(listener, Some(Arc::clone(credentials)))
    }

    fn host_restriction(&self, principal: &Principal, from: IpAddr) -> Option<String> {
        let node = match self.connector.node() {
            Ok(node) => node,
            Err(reason) => return Some(reason),
        };
        let (image, asker) = (node.image(), Asker { principal: &principal.to_string(), host: &authorizer::host(from) });
        node.clients.authorizer.as_ref().and_then(|_| image.acls.host_restriction(asker)).map(|acl| describe(acl))
    }

    fn caller(&self, principal: &Principal, from: IpAddr) -> Caller {
        let caller = Caller::trusted(principal.to_string(), from.to_string());
        let Ok(node) = self.connector.node() else { return caller.limited(|_, _| false) };
        let Some(authorizer) = &node.clients.authorizer else { return caller };
        let client = peer(SocketAddr::new(from, 0)).with_principal(principal.clone());
        let permissions = Permissions::new(authorizer, node.image(), &client, "SchemaRegistry", self.clock.mono());
        // A change can wait for its turn, and must not use a permission that was revoked meanwhile.
        let (connector, clock) = (self.connector.clone(), self.clock);
        let current = move || Some(permissions.refreshed(connector.node().ok()?.image(), clock.mono()));
        let for_subjects = current.clone();
        caller
            .limited(move |right, topic| {
                current().is_some_and(|it| it.authorize(operation(right), Resource::topic(topic)))
            })
            .with_subject_acls(move |right, name| {
                for_subjects()?.may_within(SUBJECT_ACL_PREFIX, operation(right), Resource::topic(name))
            })
    }
}
