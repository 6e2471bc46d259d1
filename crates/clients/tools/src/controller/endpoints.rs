//! Finds the listeners of a controller that does not vote yet.
//!
//! Every controller registers them in the metadata, and Milena's brokers show these. Those of Apache Kafka do not.
//! There, a node that is also a broker shows its configs, and the controllers know each other.

use client::{
    Admin,
    admin::{ConfigResource, Endpoint, ResourceType},
};
use protocol::{
    sorted::SortedMap,
    status::{ControllerEndpoint, Sections},
    types::BrokerId,
};
use tools_common::Error;

use super::QuorumGuard;

/// The listeners of all registered controllers; `None` if no broker shows them.
pub(super) async fn registered(admin: &Admin) -> Option<SortedMap<BrokerId, Vec<Endpoint>>> {
    for node in admin.describe_cluster().await.ok()?.nodes.iter().filter(|node| !node.fenced) {
        let Ok(report) = admin.node_status(node.id, Sections::CONTROLLERS).await else { continue };
        let Some(endpoints) = report.node.controllers else { continue };
        let mut all = SortedMap::<BrokerId, Vec<Endpoint>>::new();
        for ControllerEndpoint { node_id, listener, host, port } in endpoints {
            all.entry(node_id).or_default().push(Endpoint { name: listener, host, port });
        }
        // With an old metadata.version, controllers do not register.
        return Some(all).filter(|all| !all.is_empty());
    }
    None
}

/// The listeners of a node that follows the metadata log.
pub(super) async fn find(admin: &Admin, id: BrokerId) -> Result<Vec<Endpoint>, Error> {
    let mut retry = admin.cluster().retry();
    // A node registers a moment after it has begun to fetch.
    while let Some(mut all) = registered(admin).await {
        if let Some(endpoints) = all.remove(&id) {
            return Ok(endpoints);
        }
        if !retry.again().await {
            return Err(QuorumGuard::NotAController(id).into());
        }
    }
    if let Some(endpoints) = of_broker(admin, id).await? {
        return Ok(endpoints);
    }
    if let Some(endpoints) = from_voters(admin, id).await {
        return Ok(endpoints);
    }
    Err(QuorumGuard::UnknownListeners(id).into())
}

/// `None` if the node is no broker, or does not show its configs.
async fn of_broker(admin: &Admin, id: BrokerId) -> Result<Option<Vec<Endpoint>>, Error> {
    const NAMES: [&str; 4] = ["process.roles", "controller.listener.names", "advertised.listeners", "listeners"];
    let resource = ConfigResource { kind: ResourceType::Broker, name: id.to_string() };
    let Ok(configs) = admin.describe_configs(&resource, Some(&NAMES), false).await else { return Ok(None) };
    let value = |name| configs.iter().find(|config| config.name == name).and_then(|config| config.value.as_deref());
    let [roles, names, advertised, bound] = NAMES.map(|name| value(name).unwrap_or_default());
    if !roles.is_empty() && !roles.contains("controller") {
        return Err(QuorumGuard::NotAController(id).into());
    }
    let all = advertised.split(',').chain(bound.split(',')).filter_map(|text| text.parse::<Endpoint>().ok());
    let all = all.collect::<Vec<_>>();
    // Only the node knows what it advertises for a listener without a host.
    let has_host = |endpoint: &&Endpoint| !matches!(&*endpoint.host, "" | "0.0.0.0" | "::") && endpoint.port != 0;
    let named =
        |name: &str| all.iter().find(|one| one.name.eq_ignore_ascii_case(name.trim())).filter(has_host).cloned();
    Ok(names.split(',').map(named).collect())
}

/// Asks a voter on each of its listeners.
async fn from_voters(admin: &Admin, id: BrokerId) -> Option<Vec<Endpoint>> {
    let (leader, voters) = (admin.describe_quorum().await.ok()??.leader?, admin.voter_endpoints().await.ok()?);
    let mut endpoints = Vec::new();
    for listener in voters.get(&leader)? {
        endpoints.push(admin.controllers_at(listener).await.ok()?.remove(&id)?);
    }
    Some(endpoints).filter(|endpoints| !endpoints.is_empty())
}
