//! Starts the image as Testcontainers' Kafka modules do: with their variables, commands, start scripts and log waits.
//!
//! Source: Testcontainers for Java 2.0.5, Python 4.15.0 and Go 0.40.0. Each module's command waits for a start script,
//! which the module copies into the running container once it knows the published port.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::engine::{Engine, Spec};
use crate::package::output_of;

struct Module {
    name: &'static str,
    /// Whether `sh` replaces the image's entry point.
    replaces_entrypoint: bool,
    /// Groups of variables, separated by whitespace. Later ones win.
    variables: &'static [&'static str],
    /// The command that runs the start script. Its last word is the script's path.
    start: &'static str,
    script: &'static [&'static str],
    /// The published port.
    port: u16,
    ready: &'static str,
}

const COMMON: &str = "KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT KAFKA_INTER_BROKER_LISTENER_NAME=BROKER
    KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1 KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS=1
    KAFKA_LOG_FLUSH_INTERVAL_MESSAGES=9223372036854775807 KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0";
const KRAFT: &str = "KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT KAFKA_NODE_ID=1
    KAFKA_PROCESS_ROLES=broker,controller KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
    KAFKA_CONTROLLER_QUORUM_VOTERS=1@localhost:9094";
const TRANSACTIONS: &str = "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=1 KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=1";

const SHEBANG: &str = "#!/bin/bash";
const ADVERTISE: &str = "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:9093,BROKER://kafka:9092";
const REMOVE_ZOOKEEPER: &str = "sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure";
const SKIP_CHECKS: &str = "echo '' > /etc/confluent/docker/ensure";
const LAUNCH: &str = "/etc/confluent/docker/configure\n/etc/confluent/docker/launch";

const JAVA_ADVERTISE: &str = "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:9092,BROKER://kafka:9093";
const JAVA: Module = Module {
    name: "Java's KafkaContainer",
    replaces_entrypoint: false,
    variables: &[
        COMMON,
        KRAFT,
        TRANSACTIONS,
        "CLUSTER_ID=4L6g3nShT-eMCtK--X86sw
         KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093,CONTROLLER://0.0.0.0:9094",
    ],
    start: "/tmp/testcontainers_start.sh",
    script: &[SHEBANG, JAVA_ADVERTISE, "/etc/kafka/docker/run"],
    port: 9092,
    ready: "Transitioning from RECOVERY to RUNNING",
};

const PYTHON_ADVERTISE: &str = "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:9093,BROKER://$(hostname -i):9092";
const PYTHON: Module = Module {
    name: "Python's KafkaContainer",
    replaces_entrypoint: false,
    variables: &[COMMON, "KAFKA_BROKER_ID=1"],
    start: "sh /tc-start.sh",
    script: &[
        "echo 'clientPort=2181' > zookeeper.properties",
        "zookeeper-server-start zookeeper.properties &",
        "export KAFKA_ZOOKEEPER_CONNECT='localhost:2181'",
        PYTHON_ADVERTISE,
        ". /etc/confluent/docker/bash-config",
        LAUNCH,
    ],
    port: 9093,
    ready: "[KafkaServer id=1] started",
};

const MODULES: [Module; 6] = [
    JAVA,
    Module {
        name: "Java's ConfluentKafkaContainer",
        script: &[SHEBANG, JAVA_ADVERTISE, "/etc/confluent/docker/run"],
        ..JAVA
    },
    Module {
        name: "Java's deprecated KafkaContainer",
        replaces_entrypoint: true,
        variables: &[COMMON, TRANSACTIONS, "KAFKA_BROKER_ID=1 KAFKA_ZOOKEEPER_CONNECT=localhost:2181"],
        start: JAVA.start,
        script: &[
            SHEBANG,
            ADVERTISE,
            SKIP_CHECKS,
            "echo 'clientPort=2181' > /tmp/zookeeper.properties",
            "zookeeper-server-start /tmp/zookeeper.properties &",
            "/etc/confluent/docker/run",
        ],
        ..PYTHON
    },
    PYTHON,
    Module {
        name: "Python's KafkaContainer with KRaft",
        variables: &[COMMON, KRAFT, "KAFKA_BROKER_ID=1 CLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qk"],
        script: &[
            REMOVE_ZOOKEEPER,
            "echo 'kafka-storage format --ignore-formatted -t MkU3OEVBNTcwNTJENDM2Qk -c /etc/kafka/kafka.properties' \
             >> /etc/confluent/docker/configure",
            PYTHON_ADVERTISE,
            ". /etc/confluent/docker/bash-config",
            LAUNCH,
        ],
        ready: "Kafka Server started",
        ..PYTHON
    },
    Module {
        name: "Go's kafka.Run",
        replaces_entrypoint: true,
        variables: &[
            COMMON,
            KRAFT,
            TRANSACTIONS,
            "KAFKA_BROKER_ID=1 KAFKA_REST_BOOTSTRAP_SERVERS=PLAINTEXT://0.0.0.0:9093",
        ],
        start: "bash /usr/sbin/testcontainers_start.sh",
        script: &[
            "source /etc/confluent/docker/bash-config",
            ADVERTISE,
            REMOVE_ZOOKEEPER,
            "echo 'kafka-storage format --ignore-formatted -t \"$(kafka-storage random-uuid)\" \
             -c /etc/kafka/kafka.properties' >> /etc/confluent/docker/configure",
            SKIP_CHECKS,
            LAUNCH,
        ],
        port: 9093,
        ready: JAVA.ready,
    },
];

pub(super) fn run(engine: &mut Engine<'_>) -> Result<()> {
    // All containers share one root, so each module's changes to it are undone.
    let (root, original) = (&engine.image.root, engine.folder.join("original"));
    let changed = ["etc", "tmp"];
    fs::create_dir(&original)?;
    output_of(Command::new("cp").arg("-a").args(changed).arg(&original).current_dir(root))?;
    for (number, module) in MODULES.iter().enumerate() {
        start(engine, module, &format!("data-{number}")).context(module.name)?;
        changed.iter().try_for_each(|directory| fs::remove_dir_all(root.join(directory)))?;
        output_of(Command::new("cp").arg("-a").args(changed).arg(root).current_dir(&original))?;
    }
    Ok(())
}

fn start(engine: &mut Engine<'_>, module: &Module, volume: &str) -> Result<()> {
    let image = engine.image;
    let path = module.start.rsplit(' ').next().unwrap_or_default();
    let line = format!("while [ ! -f {path} ]; do sleep 0.1; done; {}", module.start);
    let command = vec!["sh".to_owned(), "-c".to_owned(), line];
    let pairs = module.variables.iter().flat_map(|group| group.split_whitespace()).filter_map(|it| it.split_once('='));
    let mut variables = image.variables()?;
    variables.extend(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let data = image.config.text("WorkingDir")?;
    let spec = Spec {
        hostname: "kafka".to_owned(),
        names: vec!["kafka".to_owned()],
        command: if module.replaces_entrypoint { command } else { image.command(command)? },
        variables,
        user: image.config.text("User")?.to_owned(),
        is_read_only: false,
        volume: (engine.named_volume(volume, data)?, data.to_owned()),
    };
    let mut node = engine.start(&spec, None)?;
    engine.publish(&node)?;

    let (draft, script) = (engine.folder.join("script"), image.root.join(&path[1..]));
    fs::write(&draft, module.script.join("\n"))?;
    fs::set_permissions(&draft, Permissions::from_mode(0o755))?;
    fs::rename(&draft, &script)?;
    node.wait_for("the readiness line", |node| node.log().contains(module.ready).then_some(()).context("not logged"))?;
    node.exec(&["milena", "health"])?;

    let topic = format!("--bootstrap-server kafka:{} --topic orders", module.port);
    let tutorial = format!(
        "kafka-topics.sh --create {topic} >&2 && echo hello | kafka-console-producer.sh {topic} && \
         kafka-console-consumer.sh {topic} --from-beginning --group billing --max-messages 1"
    );
    let consumed = node.exec(&["sh", "-c", &tutorial])?;
    ensure!(consumed == "hello\n", "the consumer printed {consumed:?}");

    let log = node.terminate()?;
    ensure!(log.lines().any(|line| line.ends_with(" stopped")), "the node did not shut down cleanly:\n{log}");
    // The start scripts continue after a command fails.
    let failures = ["error", "not found", "No such file", "Permission denied"];
    ensure!(!failures.iter().any(|failure| log.contains(failure)), "a command failed:\n{log}");
    Ok(fs::remove_file(script)?)
}
