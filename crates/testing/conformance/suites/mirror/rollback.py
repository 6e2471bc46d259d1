"""Copies a topic with Milena-only configs back to Apache Kafka, with the migration guide's MirrorMaker 2 config."""

import re
from pathlib import Path

from testkit import Server, until

from nodes import HOME, JAVA, MIRROR_MAKER, Cluster, Kafka, Settings, require, write_properties
from records import read_all

GUIDE = Path(__file__).parents[5] / "docs/guides/migrate-from-kafka.md"
TOPIC = "orders"
RECORDS = [f"order {number}" for number in range(100)]
TOPIC_CONFIGS = ["milena.durability=power-loss", "confluent.value.schema.validation=false", "retention.ms=86400123"]
INTERNAL_TOPICS = ["checkpoints.topic", "heartbeats.topic", "offset-syncs.topic"]
INTERNAL_TOPICS += ["offset.storage", "status.storage", "config.storage"]


def mirror_maker_config(source: Cluster, destination: Cluster) -> Path:
    settings: Settings = {
        "clusters": "milena,kafka",
        "milena.bootstrap.servers": source.bootstrap,
        "kafka.bootstrap.servers": destination.bootstrap,
        "milena->kafka.enabled": "true",
        "milena->kafka.topics": TOPIC,
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
        "emit.heartbeats.enabled": "false",
        "replication.factor": 1,
    }
    settings |= {f"{topic}.replication.factor": 1 for topic in INTERNAL_TOPICS}
    file = write_properties(HOME / "mirror-maker.properties", settings)
    (block,) = re.findall(r"```properties\n(config\.properties\.exclude.*?)```", GUIDE.read_text(), re.DOTALL)
    file.write_text(file.read_text() + block)
    return file


def rollback() -> str:
    # A topic that the producer creates would hide that MirrorMaker failed to create it.
    source, destination = Cluster("before-rollback"), Kafka("rollback", more={"auto.create.topics.enable": "false"})
    source.start()
    destination.start()
    until("Kafka is ready", lambda: destination.attempt("topic", "list")[0])
    source.run("topic", "create", TOPIC, *(word for config in TOPIC_CONFIGS for word in ("--config", config)))
    source.run("produce", TOPIC, given="\n".join(RECORDS))

    program = [*JAVA, "-cp", MIRROR_MAKER, "org.apache.kafka.connect.mirror.MirrorMaker"]
    Server(HOME / "mirror-maker.log").launch(*program, mirror_maker_config(source, destination))
    until("MirrorMaker creates the topic", lambda: destination.attempt("topic", "describe", TOPIC)[0])
    until("all records are copied", lambda: read_all(destination.client, TOPIC) == read_all(source.client, TOPIC))
    configs = destination.run("config", "describe", "topic", TOPIC, "retention.ms", "--output", "json")
    require('"86400123"' in configs, f"retention.ms was not copied: {configs}")
    return f"{len(RECORDS)} records and the configs that Kafka knows were copied"
