//! Verifies that an advertised address leads to the cluster that advertised it.
//!
//! Behind a port mapping or a tunnel, `localhost:9092` may belong to another cluster, which would execute our requests.
//! The bootstrap servers define which cluster the user means. KIP-1242 adds a similar check to ApiVersions, but
//! Metadata also works with older brokers.

use protocol::messages::metadata::MetadataRequest;

use super::owned;
use crate::connection::{CallError, ConnectError, ConnectOptions, Connection};

/// The addresses that a cluster advertises.
#[derive(Clone, Debug, Default)]
pub struct AdvertisedBrokers {
    pub cluster_id: String,
    pub addresses: Vec<String>,
}

/// Connects to a broker, which must belong to the `expected` cluster if there is one.
pub(super) async fn connect(
    address: &str,
    expected: Option<&str>,
    options: &ConnectOptions,
) -> Result<Connection, ConnectError> {
    let connection = Connection::connect(address, options).await?;
    // Clusters have had an ID since Kafka 0.10.1.
    if let Some(expected) = expected.filter(|id| !id.is_empty()) {
        let found = cluster_id(&connection, options).await;
        let found =
            found.map_err(|error| ConnectError::Unverified { address: address.to_owned(), error: error.into() })?;
        verify(address, expected, found)?;
    }
    Ok(connection)
}

pub(crate) fn verify(address: &str, expected: &str, found: String) -> Result<(), ConnectError> {
    if found == expected {
        return Ok(());
    }
    Err(ConnectError::WrongCluster { address: address.to_owned(), expected: expected.into(), found: found.into() })
}

pub(super) async fn cluster_id(connection: &Connection, options: &ConnectOptions) -> Result<String, CallError> {
    let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
    let version = connection.version::<MetadataRequest<'_>>()?;
    let answer = connection.call_at(&request, version, options.connect_timeout).await?;
    Ok(answer.read::<MetadataRequest<'_>>()?.cluster_id.as_ref().map(owned).unwrap_or_default())
}
