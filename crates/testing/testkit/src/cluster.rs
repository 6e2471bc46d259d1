//! Configures and formats the nodes of a cluster. Each node can run Milena or Apache Kafka.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::Result;

use crate::{
    node::{Node, Product},
    ports::{self, LOOPBACK},
};

/// A node's `process.roles`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Roles {
    Combined,
    Broker,
    Controller,
}

/// Where the voters are defined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quorum {
    /// In `controller.quorum.voters`: `kraft.version` 0.
    Static,
    /// In the metadata log: `kraft.version` 1.
    Dynamic,
}

/// See [`Cluster::builder`].
#[derive(Debug)]
#[must_use]
pub struct ClusterBuilder {
    product: Product,
    home: PathBuf,
    size: i32,
    voters: Vec<i32>,
    quorum: Quorum,
    properties: String,
    first_port: Option<u16>,
    host: fn(i32) -> String,
}

impl ClusterBuilder {
    /// Reserves addresses for the node IDs from 1 to `size`.
    pub fn size(self, size: i32) -> Self {
        Self { size, ..self }
    }

    pub fn voters(self, quorum: Quorum, voters: &[i32]) -> Self {
        Self { quorum, voters: voters.to_vec(), ..self }
    }

    /// Adds lines to the `server.properties` of every node. They replace earlier lines with the same keys.
    pub fn properties(self, lines: &str) -> Self {
        Self { properties: merge(&self.properties, lines), ..self }
    }

    /// Uses two consecutive ports for each node from `first_port` on, instead of free ones.
    pub fn first_port(self, first_port: Option<u16>) -> Self {
        Self { first_port, ..self }
    }

    /// Gives each node ID an address other than loopback.
    pub fn hosts(self, host: fn(i32) -> String) -> Self {
        Self { host, ..self }
    }

    /// # Errors
    /// No ports are free.
    pub fn build(self) -> Result<Cluster> {
        let node = |(id, index): (i32, u16)| {
            let port = self.first_port.map_or_else(|| ports::reserve(2), |first| Ok(first + 2 * index))?;
            Ok(Node::configured(self.product.clone(), &node_home(&self.home, id), port).on_host((self.host)(id)))
        };
        let nodes = (1..=self.size).zip(0..).map(node).collect::<Result<_>>()?;
        let mut cluster = Cluster { nodes, properties: String::new() };
        let addresses = self.voters.iter().map(|id| (id, cluster.node(*id).controller_address()));
        let (key, voters): (_, Vec<_>) = match self.quorum {
            Quorum::Static => ("voters", addresses.map(|(id, address)| format!("{id}@{address}")).collect()),
            Quorum::Dynamic => ("bootstrap.servers", addresses.map(|(_, address)| address).collect()),
        };
        cluster.properties = merge(&format!("controller.quorum.{key}={}", voters.join(",")), &self.properties);
        Ok(cluster)
    }
}

/// The directory of a node in the directory of its cluster.
#[must_use]
pub fn node_home(home: &Path, id: i32) -> PathBuf {
    home.join(format!("node-{id}"))
}

/// Nodes with the IDs from 1 on. None has files or a process until it is [added](Self::add).
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    properties: String,
}

impl Cluster {
    /// By default, node 1 is the only node, and a static voter.
    pub fn builder(product: Product, home: &Path) -> ClusterBuilder {
        ClusterBuilder {
            product,
            home: home.to_owned(),
            size: 1,
            voters: vec![1],
            quorum: Quorum::Static,
            properties: String::new(),
            first_port: None,
            host: |_| LOOPBACK.to_owned(),
        }
    }

    #[must_use]
    pub fn node(&self, id: i32) -> &Node {
        &self.nodes[index(id)]
    }

    pub fn node_mut(&mut self, id: i32) -> &mut Node {
        &mut self.nodes[index(id)]
    }

    #[must_use]
    pub fn into_nodes(self) -> Vec<Node> {
        self.nodes
    }

    /// Writes a node's `server.properties`. The lines of `more` replace those with the same keys.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn configure(&self, id: i32, roles: Roles, more: &str) -> Result<()> {
        let node = self.node(id);
        let broker = format!("PLAINTEXT://{}", node.address());
        let controller = format!("CONTROLLER://{}", node.controller_address());
        let (roles, listeners) = match roles {
            Roles::Combined => ("broker,controller", format!("{broker},{controller}")),
            Roles::Broker => ("broker", broker),
            Roles::Controller => ("controller", controller),
        };
        let defaults = format!(
            "process.roles={roles}
             node.id={id}
             listeners={listeners}
             controller.listener.names=CONTROLLER
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
             log.dirs={}",
            node.data().display()
        );
        fs::create_dir_all(node.home())?;
        Ok(fs::write(node.config(), merge(&merge(&defaults, &self.properties), more))?)
    }

    /// Configures, formats and launches a node. It is not ready until most voters run.
    ///
    /// # Errors
    /// One of the steps fails.
    pub fn add(&mut self, id: i32, roles: Roles, more: &str) -> Result<()> {
        self.configure(id, roles, more)?;
        self.node(id).format(&[])?;
        self.node_mut(id).launch()
    }
}

fn index(id: i32) -> usize {
    usize::try_from(id - 1).expect("node IDs begin at 1")
}

/// The lines of `earlier` whose keys `later` does not set, and then those of `later`.
fn merge(earlier: &str, later: &str) -> String {
    fn key(line: &str) -> Option<&str> {
        Some(line.split_once('=')?.0.trim())
    }
    let kept = earlier.lines().filter(|line| later.lines().all(|other| key(other) != key(line)));
    kept.chain(later.lines()).map(str::trim).filter(|line| !line.is_empty()).flat_map(|line| [line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_value_of_each_config_is_the_only_one_in_the_file() {
        let home = tempfile::tempdir().unwrap();
        let builder = Cluster::builder(Product::Milena("milena".into()), home.path()).size(2).first_port(Some(9092));
        let cluster = builder.properties("log.dirs=/all\n\n  broker.rack=a").build().unwrap();
        cluster.configure(2, Roles::Broker, "broker.rack=b").unwrap();
        let text = fs::read_to_string(cluster.node(2).config()).unwrap();
        let values = |key: &str| text.lines().filter_map(|line| line.strip_prefix(key)).collect::<Vec<_>>();
        assert_eq!([values("log.dirs="), values("broker.rack=")], [["/all"], ["b"]]);
        assert_eq!(values("listeners="), ["PLAINTEXT://127.0.0.1:9094"]);
        assert_eq!(values("controller.quorum.voters="), ["1@127.0.0.1:9093"]);
    }
}
