//! A node with a second listener, which has SASL.

use std::{path::Path, process::Command};

use anyhow::{Result, ensure};
use testkit::{
    cluster::{Cluster, Roles},
    node::{Node, Product},
    ports::free_address,
};

use crate::wire::Target;

pub(crate) const SECURITY: &str = "org.apache.kafka.common.security";

pub(crate) struct Secured {
    /// The listener without logins.
    pub(crate) target: Target,
    /// The address of the listener `SASL`.
    pub(crate) address: String,
    pub(crate) node: Node,
}

/// Runs a program, and returns what it prints.
pub(crate) fn output(command: &mut Command) -> Result<Vec<u8>> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(output.stdout)
}

impl Secured {
    /// `jvm` has options for Apache Kafka.
    pub(crate) fn start(product: &Product, home: &Path, lines: &str, jvm: &str) -> Result<Self> {
        let cluster = Cluster::builder(product.clone(), home).build()?;
        let (plain, address) = (cluster.node(1).address(), free_address());
        let properties = format!(
            "listeners=PLAINTEXT://{plain},SASL://{address},CONTROLLER://{}
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
             offsets.topic.replication.factor=1
             {lines}",
            cluster.node(1).controller_address()
        );
        cluster.configure(1, Roles::Combined, &properties)?;
        let mut node = cluster.into_nodes().remove(0);
        node.format(&[])?;
        let options = matches!(product, Product::Kafka(_)).then_some(("JAVA_TOOL_OPTIONS", jvm));
        node.launch_with(node.command()?.envs(options))?;
        node.wait_ready()?;
        Ok(Self { target: Target::ask(&plain, None)?, address, node })
    }
}
