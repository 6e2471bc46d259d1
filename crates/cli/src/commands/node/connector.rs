//! How the console and the schema registry connect to the node that they run in.

use std::sync::{Arc, Weak};

use broker::node::Node;
use client::ClusterOptions;
use metadata::config::value::Address;
use security::{Credentials, Mechanism};
use server::{net::certificates::Certificates, runtime::Server};
use server_common::{Destination, Purpose};

/// Each call uses the node's current credentials and certificates.
#[derive(Clone)]
pub(crate) struct Connector {
    node: Weak<Node>,
    certificates: Arc<Certificates>,
    /// The name and the bound address of each listener.
    bound: Vec<(String, String)>,
    only_address: Option<String>,
}

impl Connector {
    /// `only_address` is where this machine reaches the node, if that is the only broker.
    pub(crate) fn new(server: &Server, only_address: Option<String>) -> Self {
        Self {
            node: Arc::downgrade(server.node()),
            certificates: Arc::clone(server.certificates()),
            bound: server.listeners().iter().map(|it| (it.name.clone(), it.address.to_string())).collect(),
            only_address,
        }
    }

    pub(crate) fn node(&self) -> Result<Arc<Node>, String> {
        self.node.upgrade().ok_or_else(|| "the node has stopped".to_owned())
    }

    /// To the inter-broker listener, with the node's own credentials.
    pub(crate) fn as_node(&self) -> Result<ClusterOptions, String> {
        let node = self.node()?;
        let itself = Destination::Broker { id: node.broker_id, purpose: Purpose::Fetch(0) };
        let credentials = node.clients.logins.credentials(itself).map_err(|error| error.to_string())?;
        self.to_listener(&node.config.inter_broker_listener_name, credentials)
    }

    pub(crate) fn to_listener(&self, name: &str, login: Option<Arc<Credentials>>) -> Result<ClusterOptions, String> {
        let (node, tls) = (self.node()?, self.certificates.to_listener(name)?);
        // The certificate and the principal are for the advertised host, which may only work outside a container.
        let advertised = node.config.advertised_listeners.iter().find(|own| own.name == name);
        let advertised = advertised.map(|own| Address { host: own.host.clone(), port: own.port }.to_string());
        let needs_name = tls.is_some() || login.as_ref().is_some_and(|it| it.mechanism == Mechanism::Gssapi);
        let bound = self.bound.iter().find(|(own, _)| own == name).map(|(_, address)| address.clone());
        let address = self.only_address.clone().or(if needs_name { advertised } else { bound });
        let mut options = ClusterOptions::bootstrap(&address.unwrap_or_default()).map_err(|it| it.to_string())?;
        options.first_is = Some(node.broker_id);
        (options.connect.tls, options.connect.login) = (tls, login);
        Ok(options)
    }
}
