//! Joins a node and its schema registry, which is a client of the cluster with the node's own login.

use std::{
    net::SocketAddr,
    sync::{Arc, Weak},
    time::Duration,
};

use broker::{
    answer::Promise,
    node::{Node, Schemas},
    outbox::{Destination, Purpose},
    request::{Peer, Rights},
};
use client::ClusterOptions;
use metadata::{
    authorizer::{Operation, Resource},
    config::{server::WEB, value::Address},
};
use protocol::records::schema_ids::{SchemaId, SubjectNameStrategy};
use registry::{Caller, Options, Registry, Right};
use security::{Mechanism, Principal};
use server::runtime::{Clock, Server};

/// How long a batch waits for a read of `_schemas`. Its producer then sends it again.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Gives a node its registry, before clients can connect. It does nothing until something needs it.
///
/// # Arguments
/// - `only_address`: where this machine reaches the node, if that is the only broker.
pub(crate) fn attach(server: &Server, only_address: Option<String>) -> Registry {
    let own = connections(server, only_address);
    let connect = move || {
        let mut options = own(None)?;
        broker::request::REGISTRY.clone_into(&mut options.connect.client_id);
        Ok(options)
    };
    let registry = Registry::new(connect, Options::default());
    _ = server.node().schemas.set(Arc::new(Ids(registry.clone())));
    registry
}

/// How to connect to a node: with its own login, or to the listener at which a user logs in by a mechanism.
pub(crate) type Connections = dyn Fn(Option<Mechanism>) -> Result<ClusterOptions, String> + Send + Sync;

/// `only_address` is where this machine reaches the node, if that is the only broker.
pub(crate) fn connections(server: &Server, only_address: Option<String>) -> Arc<Connections> {
    let (node, certificates) = (Arc::downgrade(server.node()), Arc::clone(server.certificates()));
    let bound: Vec<_> = server.listeners().iter().map(|it| (it.name.clone(), it.address.to_string())).collect();
    Arc::new(move |mechanism| {
        let node = node.upgrade().ok_or("the node has stopped")?;
        let (config, to) = (&node.config, Destination::Broker { id: node.broker_id, purpose: Purpose::Fetch(0) });
        let (name, login) = match mechanism {
            None => (&*config.inter_broker_listener_name, node.logins.credentials(to).map_err(|it| it.to_string())?),
            Some(mechanism) => (node.logins.listener_for(mechanism).ok_or("no listener has SASL")?, None),
        };
        let tls = certificates.to_listener(name)?;
        // The certificate and the principal are for the advertised host, which may only work outside a container.
        let advertised = config.advertised_listeners.iter().find(|own| own.name == name);
        let advertised = advertised.map(|own| Address { host: own.host.clone(), port: own.port }.to_string());
        let needs_name = tls.is_some() || login.as_ref().is_some_and(|it| it.mechanism == Mechanism::Gssapi);
        let bound = bound.iter().find(|(own, _)| own == name).map(|(_, address)| address.clone());
        let address = only_address.clone().or(if needs_name { advertised } else { bound });
        let mut options = ClusterOptions::bootstrap(&address.unwrap_or_default()).map_err(|it| it.to_string())?;
        options.first_is = Some(node.broker_id);
        (options.connect.tls, options.connect.login) = (tls, login);
        Ok(options)
    })
}

struct Ids(Registry);

impl Schemas for Ids {
    fn admits(&self, topic: &str, is_key: bool, strategy: SubjectNameStrategy, id: SchemaId) -> bool {
        self.0.admits(topic, is_key, strategy, id)
    }

    fn refresh(&self, done: Promise<Result<(), String>>) {
        self.0.refresh(READ_TIMEOUT, move |read| done.keep(read.map_err(|error| error.message)));
    }
}

/// The users of the node, if it has logins.
pub(crate) fn users(server: &Server) -> Option<Arc<dyn web::Users>> {
    server.node().config.listeners.iter().find(|own| own.protocol.has_logins())?;
    Some(Arc::new(Users { node: Arc::downgrade(server.node()), clock: server.clock() }))
}

/// The node judges them itself. Asked over a connection, it would see its own address in place of theirs, and ACLs name
/// hosts.
struct Users {
    node: Weak<Node>,
    clock: Clock,
}

fn peer(from: SocketAddr) -> Peer {
    Peer::new(SocketAddr::new(from.ip().to_canonical(), from.port()), WEB.into(), false)
}

impl web::Users for Users {
    fn check(&self, user: &str, password: &str, from: SocketAddr) -> bool {
        let check = |node: Arc<Node>| node.logins.check_password(&peer(from), (user, password), self.clock.now());
        self.node.upgrade().is_some_and(check)
    }

    fn caller(&self, user: &str, from: SocketAddr) -> Caller {
        let (principal, node, clock) = (Principal::user(user), self.node.clone(), self.clock);
        Caller::trusted(principal.to_string(), from.ip().to_canonical().to_string()).limited(move |right, topic| {
            let Some(node) = node.upgrade() else { return false };
            let operation = if right == Right::Write { Operation::Write } else { Operation::AlterConfigs };
            node.authorizer.as_ref().is_none_or(|authorizer| {
                let rights = Rights::new(
                    authorizer,
                    node.image(),
                    &peer(from).with(principal.clone()),
                    "SchemaRegistry",
                    clock.mono(),
                );
                rights.may(operation, Resource::topic(topic))
            })
        })
    }
}
