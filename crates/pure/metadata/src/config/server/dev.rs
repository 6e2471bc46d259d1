//! The settings of `milena dev`: nodes on one machine that need no configuration.

use super::{ServerConfig, ServerConfigError, rule};
use crate::config::properties::Properties;
use crate::config::value::Address;

/// The choices for a development node.
#[derive(Clone, Debug)]
pub struct Dev {
    /// The host to listen on.
    pub host: String,
    /// The port for clients, or 0 for a free one. The controller uses the next one, or a free one too.
    pub port: u16,
    /// The address that clients get, if it differs.
    pub advertised: Option<Address>,
    /// The data directory.
    pub data_dir: String,
    /// The address for metrics and health checks; `None` for none.
    pub http: Option<Address>,
}

impl ServerConfig {
    /// The settings of a development node. They differ from Kafka's defaults only where a single node needs it:
    /// internal topics have one replica, and groups do not wait for more members.
    ///
    /// # Errors
    /// An invalid host, or port 65535, which leaves no port for the controller.
    pub fn dev(dev: &Dev) -> Result<Self, Vec<ServerConfigError>> {
        let Dev { host, port, advertised, data_dir, http } = dev;
        let controller_port = match port {
            0 => 0,
            port => port.checked_add(1).ok_or_else(|| {
                vec![rule(&[], format!("port {port} is too high, because the controller uses the next port"))]
            })?,
        };
        let controller = Address { host: host.clone(), port: controller_port };
        let mut file = Properties::default();
        file.set("controller.quorum.bootstrap.servers", &controller.to_string());
        let broker = Address { host: host.clone(), port: *port };
        set_node(&mut file, 1, &broker, &controller, data_dir, http.as_ref());
        if let Some(advertised) = advertised {
            file.set("advertised.listeners", &format!("PLAINTEXT://{advertised}"));
        }
        set_replicas(&mut file, 1);
        Self::from_properties(&file).0
    }
}

/// One of several development nodes.
#[derive(Clone, Debug)]
pub struct DevNode {
    /// Its number, from 1 on.
    pub id: i32,
    /// The address for clients.
    pub broker: Address,
    /// The address for metrics and health checks.
    pub http: Address,
    /// Its log directory.
    pub data_dir: String,
}

impl DevNode {
    /// Its `server.properties`, where `controllers` are the addresses of the controllers of all nodes, in the order of
    /// their numbers.
    ///
    /// With three nodes or more, every topic survives the death of any one of them.
    #[must_use]
    pub fn properties(&self, controllers: &[Address]) -> Properties {
        let own = &controllers[self.id.unsigned_abs() as usize - 1];
        let voters = (1..).zip(controllers).map(|(id, address)| format!("{id}@{address}")).collect::<Vec<_>>();
        let mut file = Properties::default();
        set_node(&mut file, self.id, &self.broker, own, &self.data_dir, Some(&self.http));
        file.set("controller.quorum.voters", &voters.join(","));
        let replicas = controllers.len().min(3);
        set_replicas(&mut file, replicas);
        file.set("default.replication.factor", &replicas.to_string());
        file.set("min.insync.replicas", &least_in_sync(replicas).to_string());
        file
    }
}

fn set_node(
    file: &mut Properties,
    id: i32,
    broker: &Address,
    controller: &Address,
    data_dir: &str,
    http: Option<&Address>,
) {
    file.set("process.roles", "broker,controller");
    file.set("node.id", &id.to_string());
    file.set("listeners", &format!("PLAINTEXT://{broker},CONTROLLER://{controller}"));
    if broker.host == "0.0.0.0" || broker.host == "::" {
        // 0.0.0.0 cannot be advertised. The machine's own name can.
        file.set("advertised.listeners", &format!("PLAINTEXT://:{}", broker.port));
    }
    file.set("controller.listener.names", "CONTROLLER");
    file.set("log.dirs", data_dir);
    if let Some(http) = http {
        file.set("milena.http.listener", &http.to_string());
    }
    file.set("group.initial.rebalance.delay.ms", "0");
}

/// Replicas of internal topics.
fn set_replicas(file: &mut Properties, replicas: usize) {
    for topic in ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
        file.set(&format!("{topic}.replication.factor"), &replicas.to_string());
    }
    for topic in ["transaction.state.log", "share.coordinator.state.topic"] {
        file.set(&format!("{topic}.min.isr"), &least_in_sync(replicas).to_string());
    }
}

/// How many replicas have to be in sync for a write: all but one, if that leaves at least two.
fn least_in_sync(replicas: usize) -> usize {
    if replicas < 3 { 1 } else { replicas - 1 }
}
