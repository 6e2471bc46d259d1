//! Runs the image with its own command and health check: alone, and in the place of Apache Kafka's image.

use anyhow::{Result, ensure};

use super::engine::{Container, Engine, Spec};

/// A single node, as compose files for Apache Kafka have it.
const VARIABLES: [(&str, &str); 8] = [
    ("KAFKA_NODE_ID", "1"),
    ("KAFKA_PROCESS_ROLES", "broker,controller"),
    ("KAFKA_LISTENERS", "PLAINTEXT://:9092,CONTROLLER://:9093"),
    ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://kafka:9092"),
    ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
    ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@kafka:9093"),
    ("KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "1"),
    ("KAFKA_LOG_DIRS", "/var/lib/kafka/data"),
];

/// Health checks from compose files for other images, with `PORT` for the port.
const HEALTH_CHECKS: [&str; 8] = [
    "nc -z localhost PORT || exit -1",
    "nc -vz -w 2 localhost PORT && nc localhost PORT -zw3",
    "nc -z localhost PORT>/dev/null && nc -z localhost PORT -w 3> /dev/null 2>&1",
    "milena health && kafka-cluster cluster-id --bootstrap-server localhost:PORT>/dev/null",
    "echo > /dev/tcp/localhost/PORT",
    "bash -c 'exec 3<>/dev/tcp/localhost/PORT' &>/dev/null",
    "/opt/kafka/bin/kafka-topics.sh --bootstrap-server localhost:PORT --list 2>/dev/null | grep -qx orders",
    "kafka-broker-api-versions --bootstrap-server=localhost:PORT > /dev/null 2>&1",
];

pub(super) fn run(engine: &mut Engine<'_>) -> Result<()> {
    let config = &engine.image.config;
    one_node(engine, &[], config.text("User")?, config.text("WorkingDir")?)?;
    // OpenShift gives a container such a user.
    one_node(engine, &VARIABLES, "1000670000:0", "/var/lib/kafka/data")
}

/// Starts a node, which must keep its data in a volume at `target`.
fn one_node(engine: &mut Engine<'_>, variables: &[(&str, &str)], user: &str, target: &str) -> Result<()> {
    let image = engine.image;
    let variables = variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
    let spec = Spec {
        hostname: "kafka".to_owned(),
        names: vec!["kafka".to_owned()],
        command: image.command(image.config.texts("Cmd")?)?,
        variables: image.variables()?.into_iter().chain(variables).collect(),
        user: user.to_owned(),
        is_read_only: false,
        volume: (engine.named_volume(&target.replace('/', "-"), target)?, target.to_owned()),
    };
    let mut node = engine.start(&spec, None)?;
    engine.publish(&node)?;
    node.wait_until_healthy(&image.config.texts("Healthcheck/Test")?)?;
    node.exec(&["milena", "topic", "create", "orders", "--timeout", "2m"])?;
    for (shell, check) in ["/bin/sh", "bash"].into_iter().flat_map(|shell| HEALTH_CHECKS.map(|check| (shell, check))) {
        let on_port = |port| node.exec(&[shell, "-c", &check.replace("PORT", port)]);
        on_port("9092")?;
        ensure!(on_port("9").is_err(), "`{check}` passes for a closed port");
    }
    Container::stop(vec![node])?;
    ensure!(spec.volume.0.join("meta.properties").exists(), "the data is not in the volume at {target}");
    Ok(())
}
