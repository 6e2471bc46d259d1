"""Moves Java, Kafka Streams and librdkafka applications from Apache Kafka to Milena."""

import subprocess
from pathlib import Path

from confluent_kafka import Producer
from testkit import LIMIT, expect_in, run, until

from nodes import HOME, JAVA, KAFKA_4, MODULES, Cluster, Kafka, Settings, ZooKeeperKafka, require, write_properties
from records import QUICK, Place, consume, read_all

WORDS, REPEATS = ["alpha", "beta", "gamma", "delta", "epsilon"], 40
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
EVENTS = 20 * len(CODECS)
SECURED: Settings = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin;User:ANONYMOUS",
    "listener.name.client.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
    "listener.name.client.scram-sha-512.sasl.jaas.config": f"{MODULES}.scram.ScramLoginModule required;",
    "listener.name.client.plain.sasl.jaas.config": (
        f'{MODULES}.plain.PlainLoginModule required user_admin="admin-secret" user_app="app-secret";'
    ),
}


def java_client(cluster: Cluster, user: str, mechanism: str = "PLAIN", password: str = "") -> Path:
    settings: Settings = {"bootstrap.servers": cluster.bootstrap}
    if "sasl.mechanism" in cluster.client:
        module = "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
        login = f'username="{user}" password="{password or f"{user}-secret"}"'
        settings |= {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": mechanism,
            "sasl.jaas.config": f"{MODULES}.{module} required {login};",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": cluster.client["ssl.ca.location"],
        }
    return write_properties(cluster.home / f"{user}{password}.properties", settings)


def secured(kind: type[Cluster], name: str) -> Cluster:
    key, certificate, store = (HOME / f"{name}-{part}.pem" for part in ("key", "certificate", "store"))
    names = ["-subj", "/CN=broker", "-addext", "subjectAltName=IP:127.0.0.1"]
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", certificate, *names)
    store.write_text(key.read_text() + certificate.read_text())
    cluster = kind(name, 1, "SASL_SSL", SECURED | {"ssl.keystore.type": "PEM", "ssl.keystore.location": store})
    cluster.client |= {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": str(certificate),
        "sasl.mechanism": "PLAIN",
        "sasl.username": "app",
        "sasl.password": "app-secret",
    }
    cluster.admin_options = ["--command-config", java_client(cluster, "admin")]
    return cluster


def produce(cluster: Cluster) -> None:
    """New producers, whose IDs on the second cluster are the same as on the first."""
    for codec in CODECS:
        settings = {"compression.type": codec, "transactional.id": f"app-{codec}"}
        producer = Producer(cluster.client | QUICK | settings)
        producer.list_topics(timeout=LIMIT)
        producer.init_transactions(LIMIT)
        for commits in (False, True):
            producer.begin_transaction()
            for number in range(20):
                producer.produce("app-events", f"{commits} {number} " * 20, key=str(number), headers={"codec": codec})
            producer.flush(LIMIT)
            (producer.commit_transaction if commits else producer.abort_transaction)(LIMIT)
    add_words(cluster)


def add_words(cluster: Cluster) -> None:
    cluster.run("produce", "app-words", given="\n".join(WORDS * REPEATS))


def run_applications(cluster: Cluster, events: int, rounds: int) -> tuple[list[Place], list[Place]]:
    """Runs until the counter has processed so many rounds of words. Returns what each consumer has read."""
    arguments = ["Applications", java_client(cluster, "app"), cluster.home / "state", events]
    command = [str(word) for word in [*JAVA, "-cp", f"{KAFKA_4}:{HOME}", *arguments]]
    with (cluster.home / "applications.log").open("w") as log:
        java = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
    try:
        of_librdkafka = consume(cluster.client, "app-librdkafka", "app-events", events)
        expected = rounds * REPEATS * len(WORDS)
        until(f"{expected} words are counted", lambda: len(read_all(cluster.client, "app-counts")) >= expected)
        lines = java.communicate("", LIMIT)[0].splitlines()
    finally:
        java.kill()
    return [("app-events", int(line.split()[0]), int(line.split()[1])) for line in lines], of_librdkafka


def migrate(source: Cluster, destination: Cluster, *options: object) -> str:
    for topic in ("app-events", "app-words", "app-counts"):
        source.run("topic", "create", topic, "--partitions", 3, "--config", "retention.ms=-1")
    produce(source)
    config = java_client(source, "mirror", "SCRAM-SHA-512")
    destination.run("mirror", "create", "move", "--mirror-config", config, "--topics", "app-.*", *options)
    before = run_applications(source, EVENTS // 3, rounds=1)
    # These are left for the counter to find after the migration.
    add_words(source)
    until("the mirror has all topics", lambda: len({it["topic"] for it in destination.partitions("move")}) == 5)
    expect_in("move", destination.attempt("produce", "app-words", given="early")[1])
    destination.run("mirror", "stop", "move", "--yes")
    for topic in ("app-events", "app-words", "app-counts"):
        old, new = (read_all(cluster.client, topic, "read_uncommitted") for cluster in (source, destination))
        require(old and old == new, f"{topic} differs: {len(old)} records became {len(new)}")
    configs = destination.run("config", "describe", "topic", "app-events", "retention.ms", "--output", "json")
    require('"-1"' in configs, f"retention.ms was not copied: {configs}")
    source.kill()
    destination.run("mirror", "delete", "move", "--yes")

    produce(destination)
    after = run_applications(destination, 2 * EVENTS - EVENTS // 3, rounds=3)
    events = sorted(read_all(destination.client, "app-events"))
    require(len(events) == 2 * EVENTS, f"{len(events)} committed events instead of {2 * EVENTS}")
    for client, first, second in zip(("Java", "librdkafka"), before, after, strict=True):
        require(sorted(first + second) == events, f"the {client} consumer skipped or repeated records")
    counts = read_all(destination.client, "app-counts").values()
    for word in WORDS:
        seen = [int(value) for value, key, *_ in counts if key == word.encode()]
        require(seen == list(range(1, 3 * REPEATS + 1)), f"{word} was not counted exactly once: {seen}")
    return "consumers and an exactly-once Streams job continued at their offsets"


def from_secured_kafka() -> str:
    source, destination = secured(Kafka, "kafka-4"), secured(Cluster, "after-kafka-4")
    source.start()
    destination.start()
    until("Kafka is ready", lambda: source.attempt("topic", "list")[0])

    for resource in ("topic", "group", "transactional-id"):
        source.run("acl", "add", "User:app", "all", resource, "app-", "--prefix")
    source.run("acl", "add", "User:app", "describe", "group", "reader")
    # Exactly the permissions that the guide lists.
    for permission in ("read topic *", "describe-configs topic *", "describe group *", "describe cluster"):
        source.run("acl", "add", "User:mirror", *permission.split())

    wrong = java_client(source, "mirror", "SCRAM-SHA-512", "wrong")
    succeeds, message = destination.attempt("mirror", "create", "move", "--mirror-config", wrong)
    require(not succeeds and "uthentication" in message, f"a wrong password gives: {message}")
    require(not destination.json("mirror", "list")["mirrors"], "a failed create left a mirror")
    detail = migrate(source, destination, "--acls", "User:app")
    require("mirror-secret" not in destination.nodes[1].log.read_text(), "the log contains the mirror's password")
    return detail


def from_zookeeper() -> str:
    source, destination = ZooKeeperKafka("kafka-3"), Cluster("after-kafka-3")
    source.start()
    destination.start()
    until("Kafka is ready", lambda: source.attempt("topic", "list")[0])
    return migrate(source, destination)
