//! Opens new connections to brokers. Existing connections outlive an expired certificate, so only a new one shows it.

use std::time::Duration;

use client::{Admin, Connection, admin::ClusterNode, connection::ConnectError};
use protocol::{
    sorted::SortedMap,
    status::{NodeStatus, Sections},
    types::BrokerId,
};
use tokio::time::timeout;

use super::{Brokers, join_all, render};

/// How long to wait for the handshake of a broker that is probably down.
pub(crate) const SILENT_TIMEOUT: Duration = Duration::from_millis(700);

/// Why a new connection to a broker failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailedHandshake {
    /// For display only.
    pub(crate) error: String,
    /// Whether the broker is running, and presented an expired certificate.
    pub(crate) is_expired: bool,
}

async fn connect(admin: &Admin, broker: &ClusterNode, within: Duration) -> Result<Connection, ConnectError> {
    let ClusterNode { host, port, .. } = broker;
    let mut options = admin.cluster().options().connect.clone();
    options.connect_timeout = within;
    let is_ipv6 = host.contains(':') && !host.starts_with('[');
    let address = if is_ipv6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    Connection::connect(&address, &options).await
}

/// The statuses of those brokers that report a stalled disk. Such a broker may be fenced, and serve no other request.
pub(crate) async fn stalled(admin: &Admin, brokers: Vec<&ClusterNode>) -> Vec<NodeStatus> {
    let request = async |broker: &ClusterNode| {
        let connection = connect(admin, broker, SILENT_TIMEOUT).await.ok()?;
        let status =
            timeout(SILENT_TIMEOUT, connection.node_status(broker.id, Sections::CHECKS)).await.ok()?.ok()?.node;
        // Another broker may have taken over the address.
        (status.node_id == broker.id && !status.impairments.as_ref()?.stalled_dirs.is_empty()).then_some(status)
    };
    join_all(brokers.into_iter().map(request)).await.into_iter().flatten().collect()
}

/// Opens a new connection to each broker, and returns the failures.
pub(crate) async fn failures(
    admin: &Admin,
    brokers: Vec<&ClusterNode>,
    within: Duration,
) -> SortedMap<BrokerId, FailedHandshake> {
    let attempts = brokers.into_iter().map(async |broker| {
        let error = connect(admin, broker, within).await.err()?;
        let is_expired = match &error {
            ConnectError::Tls { error, .. } => tls::HandshakeFailure::of(error) == Some(tls::HandshakeFailure::Expired),
            _ => false,
        };
        Some((broker.id, FailedHandshake { error: error.to_string(), is_expired }))
    });
    join_all(attempts).await.into_iter().flatten().collect()
}

/// Explains why this machine gets no response from brokers that are not fenced.
pub async fn why_unreachable(admin: &Admin, nodes: &[ClusterNode], brokers: &Brokers) -> SortedMap<BrokerId, String> {
    let silent = nodes.iter().filter(|node| !brokers.is_reachable(node.id)).collect::<Vec<_>>();
    let failed = failures(admin, silent.clone(), SILENT_TIMEOUT).await;
    silent.iter().map(|node| (node.id, render::why_unreachable(failed.get(&node.id)))).collect()
}
