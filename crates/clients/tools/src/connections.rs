//! Who is connected to the brokers. Only Milena's brokers can say that.

use client::{Admin, admin::AdminError};
use protocol::{
    status::{ClientConnections, Sections},
    types::BrokerId,
};
use serde_json::{Value, json};
use tools_common::{Error, Guard, Operation, RequiredAcl, ResultExt as _, ToJson, human};

/// The connections of one client to one broker.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Client {
    pub broker: BrokerId,
    pub listener: String,
    pub principal: String,
    pub host: String,
    /// This and the next two are `None` if the client has not said them.
    pub client_id: Option<String>,
    pub software_name: Option<String>,
    pub software_version: Option<String>,
    pub connections: i64,
}

/// The clients of all brokers that have answered.
#[derive(Debug)]
pub struct Connections {
    pub clients: Vec<Client>,
    /// The brokers whose clients are missing, and why.
    pub unanswered: Vec<(BrokerId, String)>,
}

#[derive(Debug, thiserror::Error)]
enum ConnectionsGuard {
    #[error("broker {0} does not exist; `milena cluster describe` lists the brokers")]
    UnknownBroker(BrokerId),
    #[error("no broker reported its connections: {}", reasons.join("; "))]
    NotListed { reasons: Vec<String> },
}

impl Guard for ConnectionsGuard {}

/// Asks these brokers, or all if the list is empty.
pub async fn list(admin: &Admin, brokers: &[BrokerId]) -> Result<Connections, Error> {
    let mut nodes = admin.repeating(async || admin.describe_cluster().await).await?.nodes;
    if let Some(id) = brokers.iter().find(|id| !nodes.iter().any(|node| node.id == **id)) {
        return Err(ConnectionsGuard::UnknownBroker(*id).into());
    }
    nodes.retain(|node| brokers.is_empty() || brokers.contains(&node.id));
    let (mut clients, mut unanswered, mut has_answer) = (Vec::new(), Vec::new(), false);
    for node in nodes {
        if node.fenced {
            unanswered.push((node.id, "it is down".to_owned()));
            continue;
        }
        match admin.node_status(node.id, Sections::CONNECTIONS).await.map(|report| report.node.connections) {
            Ok(Some(listing)) => {
                has_answer = true;
                clients.extend(listing.items.into_iter().map(|row| client(node.id, row)));
                if listing.omitted > 0 {
                    let more = human::counted(listing.omitted as i64, "more client");
                    unanswered.push((node.id, format!("the list was truncated, omitting {more}")));
                }
            }
            Ok(None) => unanswered.push((node.id, "it runs Apache Kafka or an older Milena release".to_owned())),
            Err(error @ AdminError::Refused(_)) => {
                return Err(error).requires([RequiredAcl::cluster(Operation::DescribeConfigs)]);
            }
            Err(error) => unanswered.push((node.id, error.to_string())),
        }
    }
    if !has_answer {
        let reasons = unanswered.iter().map(|(id, why)| format!("broker {id}: {why}")).collect::<Vec<_>>();
        return Err(ConnectionsGuard::NotListed { reasons }.into());
    }
    clients.sort();
    Ok(Connections { clients, unanswered })
}

fn client(broker: BrokerId, row: ClientConnections) -> Client {
    let ClientConnections { count, principal, host, listener, client_id, software_name, software_version } = row;
    let connections = count.try_into().unwrap_or(i64::MAX);
    // Older brokers can only send a tab escaped, and a client must have the same name on all brokers.
    let escape = |name: String| name.replace('\t', r"\t");
    let (principal, client_id) = (escape(principal), client_id.map(escape));
    Client { broker, listener, principal, host, client_id, software_name, software_version, connections }
}

impl ToJson for Connections {
    fn to_json(&self) -> Value {
        let clients = self.clients.iter().map(|client| {
            json!({
                "broker": client.broker.0,
                "listener": client.listener,
                "principal": client.principal,
                "host": client.host,
                "client_id": client.client_id,
                "software_name": client.software_name,
                "software_version": client.software_version,
                "connections": client.connections,
            })
        });
        let unanswered = self.unanswered.iter().map(|(id, why)| json!({ "broker": id.0, "error": why }));
        json!({ "clients": clients.collect::<Value>(), "unanswered": unanswered.collect::<Value>() })
    }
}
