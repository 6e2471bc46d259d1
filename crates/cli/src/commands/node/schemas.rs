//! Joins a node and its schema registry, which is a client of the cluster with the node's own login.

use std::{sync::Arc, time::Duration};

use broker::node::Schemas;
use protocol::records::schema_ids::{SchemaId, SubjectNameStrategy};
use registry::{Options, Registry};
use server::runtime::Server;
use server_common::Promise;

use super::connector::Connector;

/// How long a batch waits for a read of `_schemas`. Its producer then sends it again.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// Gives a node its registry, before clients can connect. It does nothing until something needs it.
///
/// # Arguments
/// - `only_address`: where this machine reaches the node, if that is the only broker.
pub(crate) fn attach(server: &Server, only_address: Option<String>) -> Registry {
    let (connector, identity) = (Connector::new(server, only_address), server.node().identity());
    let connect = move || {
        let mut options = connector.as_node()?;
        options.connect.node = Some(identity.clone());
        server_common::REGISTRY_CLIENT_ID.clone_into(&mut options.connect.client_id);
        Ok(options)
    };
    let registry = Registry::new(connect, Options::default());
    server.node().set_schemas(Arc::new(Ids(registry.clone())));
    registry
}

struct Ids(Registry);

impl Schemas for Ids {
    fn accepts(&self, topic: &str, is_key: bool, strategy: SubjectNameStrategy, id: SchemaId) -> bool {
        self.0.admits(topic, is_key, strategy, id)
    }

    fn refresh(&self, done: Promise<Result<(), String>>) {
        self.0.refresh(READ_TIMEOUT, move |read| done.complete(read.map_err(|error| error.message)));
    }
}
