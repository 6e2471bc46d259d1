//! Runs the image with what Compose files have for other Kafka images.

use anyhow::{Result, ensure};

use super::Host;
use crate::podman::IMAGE;

/// A single node, as Compose files for Apache Kafka have it.
const VARIABLES: &str = "--hostname kafka -e KAFKA_NODE_ID=1 -e KAFKA_PROCESS_ROLES=broker,controller \
    -e KAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093 -e KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:9092 \
    -e KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER -e KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka:9093 \
    -e KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1 -e KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS=1 \
    -e KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0 -e KAFKA_LOG_DIRS=/var/lib/kafka/data";

/// `PORT` stands for the port.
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

pub(super) fn health_checks(host: &Host) -> Result<()> {
    let node = host.podman.run(IMAGE)?;
    node.wait_until_healthy()?;
    node.exec(&["milena", "topic", "create", "orders", "--timeout", "2m"])?;
    for (shell, check) in ["/bin/sh", "bash"].into_iter().flat_map(|shell| HEALTH_CHECKS.map(|check| (shell, check))) {
        let on_port = |port| node.exec(&[shell, "-c", &check.replace("PORT", port)]);
        on_port("9092")?;
        ensure!(on_port("9").is_err(), "`{check}` passes for a closed port");
    }
    node.stop().map(drop)
}

/// OpenShift runs a container as a user that the image does not know, in the root group.
pub(super) fn variables(host: &Host) -> Result<()> {
    let arguments =
        format!("--user 54321:0 --read-only --cap-drop ALL -v data:/var/lib/kafka/data {VARIABLES} {IMAGE}");
    for command in ["create", "describe"] {
        let node = host.podman.run(&arguments)?;
        node.wait_until_healthy()?;
        node.exec(&["milena", "topic", command, "orders", "--timeout", "2m"])?;
        node.stop()?;
    }
    Ok(())
}

/// Neither shell forwards SIGTERM by itself.
pub(super) fn launch_script(host: &Host) -> Result<()> {
    for start in [format!("{IMAGE} sh"), format!("--entrypoint sh {IMAGE}")] {
        let node = host.podman.run(&format!("{VARIABLES} {start} -c '/etc/kafka/docker/run; true'"))?;
        node.wait_until_healthy()?;
        let topic = "--bootstrap-server kafka:9092 --topic orders";
        let tutorial = format!(
            "kafka-topics.sh --create {topic} >&2 && echo hello | kafka-console-producer.sh {topic} && \
             kafka-console-consumer.sh {topic} --from-beginning --group billing --max-messages 1"
        );
        let consumed = node.exec(&["sh", "-c", &tutorial])?;
        ensure!(consumed == "hello\n", "the consumer printed {consumed:?}");
        let (_, log) = node.terminate()?;
        ensure!(log.lines().any(|line| line.ends_with(" stopped")), "the node did not shut down cleanly:\n{log}");
    }
    Ok(())
}
