//! The voters of the metadata quorum: their listeners, and changes (KIP-853).

use std::{fmt, str::FromStr};

use protocol::{
    messages::{
        add_raft_voter::{AddRaftVoterRequest, Listener},
        describe_cluster::DescribeClusterRequest,
        describe_quorum::DescribeQuorumRequest,
        remove_raft_voter::RemoveRaftVoterRequest,
    },
    sorted::SortedMap,
    types::{BrokerId, Uuid},
};

use super::{Admin, AdminError, CHANGE_TIMEOUT_MS, Refusal, cluster::quorum_request};
use crate::{
    Connection,
    cluster::{ClusterError, Node, identity, owned},
};

/// The endpoint type of DescribeCluster that asks for controllers.
const CONTROLLERS: i8 = 2;

/// A listener of a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The name of the listener.
    pub name: String,
    /// Its host, without brackets. It is empty if the listener names none.
    pub host: String,
    /// Its port.
    pub port: u16,
}

impl Endpoint {
    /// `host:port`, with an IPv6 address in brackets.
    #[must_use]
    pub fn address(&self) -> String {
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.name, self.address())
    }
}

impl FromStr for Endpoint {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const HOW: &str = "expected NAME://HOST:PORT, such as CONTROLLER://two.example:9093";
        let (name, address) = text.trim().split_once("://").filter(|(name, _)| !name.is_empty()).ok_or(HOW)?;
        let (host, port) = address.rsplit_once(':').ok_or(HOW)?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        Ok(Self { name: name.to_uppercase(), host: host.to_owned(), port: port.parse().map_err(|_| HOW)? })
    }
}

impl Admin {
    /// The listeners of each voter. Apache Kafka before 3.9 names none.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn voter_endpoints(&self) -> Result<SortedMap<BrokerId, Vec<Endpoint>>, AdminError> {
        let answer = self.ask_controller(&quorum_request()).await?;
        let response = answer.read::<DescribeQuorumRequest<'_>>().map_err(ClusterError::from)?;
        Refusal::check(response.error_code, response.error_message.as_ref())?;
        let nodes = response.nodes.iter().map(|node| {
            let listeners = node.listeners.iter();
            let listeners =
                listeners.map(|one| Endpoint { name: owned(&one.name), host: owned(&one.host), port: one.port });
            (node.node_id, listeners.collect())
        });
        Ok(nodes.collect())
    }

    /// Asks a controller where the registered controllers have the same listener. It has to accept the same login as
    /// the brokers.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn controllers_at(&self, listener: &Endpoint) -> Result<SortedMap<BrokerId, Endpoint>, AdminError> {
        let connection = Connection::connect(&listener.address(), &self.cluster.options().connect).await;
        let connection = connection.map_err(|error| ClusterError::Unreachable { tried: vec![error] })?;
        let request = DescribeClusterRequest { endpoint_type: CONTROLLERS, ..DescribeClusterRequest::default() };
        let answer = connection.call(&request).await.map_err(ClusterError::from)?;
        let response = answer.read::<DescribeClusterRequest>().map_err(ClusterError::from)?;
        Refusal::check(response.error_code, response.error_message.as_ref())?;
        identity::verify(connection.address(), &self.cluster.id().await?, owned(&response.cluster_id))
            .map_err(|error| ClusterError::Unreachable { tried: vec![error] })?;
        let found = response.brokers.iter().filter_map(|node| {
            let (name, host, port) = (listener.name.clone(), owned(&node.host), u16::try_from(node.port).ok()?);
            Some((node.broker_id, Endpoint { name, host, port }))
        });
        Ok(found.collect())
    }

    /// Makes a controller a voter, and waits until that is committed.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn add_voter(&self, id: BrokerId, directory_id: Uuid, endpoints: &[Endpoint]) -> Result<(), AdminError> {
        let listeners = endpoints.iter();
        let listeners =
            listeners.map(|one| Listener { name: (&one.name).into(), host: (&one.host).into(), port: one.port });
        let request = AddRaftVoterRequest {
            cluster_id: None,
            timeout_ms: CHANGE_TIMEOUT_MS,
            voter_id: id.0,
            voter_directory_id: directory_id,
            listeners: listeners.collect(),
            ack_when_committed: true,
        };
        let answer = self.cluster.call(Node::Any, &request).await?;
        let response = answer.read::<AddRaftVoterRequest<'_>>().map_err(ClusterError::from)?;
        Ok(Refusal::check(response.error_code, response.error_message.as_ref())?)
    }

    /// Removes a voter, and waits until that is committed.
    ///
    /// # Errors
    /// There was no response, or the request was refused.
    pub async fn remove_voter(&self, id: BrokerId, directory_id: Uuid) -> Result<(), AdminError> {
        let request = RemoveRaftVoterRequest { cluster_id: None, voter_id: id.0, voter_directory_id: directory_id };
        let answer = self.cluster.call(Node::Any, &request).await?;
        let response = answer.read::<RemoveRaftVoterRequest<'_>>().map_err(ClusterError::from)?;
        Ok(Refusal::check(response.error_code, response.error_message.as_ref())?)
    }
}
