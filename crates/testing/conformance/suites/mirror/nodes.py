"""Clusters of Milena and Apache Kafka on loopback."""

import json
import signal
import sys
from pathlib import Path
from typing import Any

from testkit import Server, Wrong, attempt, free_port, run, until

MILENA, HOME = sys.argv[1], Path(sys.argv[2])
KAFKA_4, KAFKA_3, MIRROR_MAKER = sys.argv[3:6]
JAVA = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
MODULES = "org.apache.kafka.common.security"

Settings = dict[str, object]


def require(condition: object, message: str) -> None:
    if not condition:
        raise Wrong(message)


def write_properties(path: Path, settings: Settings) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return path


def replication(factor: int) -> Settings:
    return {
        "default.replication.factor": factor,
        "min.insync.replicas": min(factor, 2),
        "offsets.topic.replication.factor": factor,
        "offsets.topic.num.partitions": 3,
        "transaction.state.log.replication.factor": factor,
        "transaction.state.log.num.partitions": 3,
        "transaction.state.log.min.isr": min(factor, 2),
        "group.initial.rebalance.delay.ms": 0,
    }


class Cluster:
    """Combined KRaft nodes of Milena. Clients use the listener CLIENT, and nodes use INTERNAL."""

    def __init__(self, name: str, size: int = 1, protocol: str = "PLAINTEXT", more: Settings | None = None) -> None:
        self.home, self.admin_options = HOME / name, list[object]()
        self.home.mkdir(parents=True)
        self.nodes = {number: Server(self.home / f"{number}.log") for number in range(1, size + 1)}
        self.bootstrap = ",".join(f"127.0.0.1:{node.port}" for node in self.nodes.values())
        self.client: dict[str, Any] = {"bootstrap.servers": self.bootstrap}
        controllers = {number: f"127.0.0.1:{free_port()}" for number in self.nodes}
        self.id = run(MILENA, "random-uuid").strip()
        for number, node in self.nodes.items():
            listeners = f"CLIENT://127.0.0.1:{node.port},INTERNAL://127.0.0.1:{free_port()}"
            settings: Settings = {
                "process.roles": "broker,controller",
                "node.id": number,
                "controller.quorum.voters": ",".join(f"{voter}@{address}" for voter, address in controllers.items()),
                "listeners": f"{listeners},CONTROLLER://{controllers[number]}",
                "advertised.listeners": listeners,
                "listener.security.protocol.map": f"CLIENT:{protocol},INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
                "controller.listener.names": "CONTROLLER",
                "inter.broker.listener.name": "INTERNAL",
                "log.dirs": self.home / f"data-{number}",
            }
            self.format(
                write_properties(self.home / f"{number}.properties", settings | replication(size) | (more or {}))
            )

    def format(self, config: Path) -> None:
        run(MILENA, "format", "--cluster-id", self.id, "--config", config)

    def command(self, config: Path) -> list[object]:
        return [MILENA, "server", "--config", config]

    def start(self, *numbers: int) -> None:
        numbers = numbers or tuple(self.nodes)
        for number in numbers:
            self.nodes[number].launch(*self.command(self.home / f"{number}.properties"))
        for number in numbers:
            self.nodes[number].wait()

    def kill(self, *numbers: int) -> None:
        for number in numbers or self.nodes:
            self.nodes[number].stop(signal.SIGKILL)

    def attempt(self, *words: object, given: str = "") -> tuple[bool, str]:
        return attempt(MILENA, *words, "--bootstrap-server", self.bootstrap, *self.admin_options, given=given)

    def run(self, *words: object, given: str = "") -> str:
        return run(MILENA, *words, "--bootstrap-server", self.bootstrap, *self.admin_options, given=given)

    def json(self, *words: object) -> Any:
        return json.JSONDecoder().raw_decode(self.run(*words, "--output", "json"))[0]

    def wait_until_in_sync(self) -> None:
        def is_in_sync() -> bool:
            succeeds, text = self.attempt("topic", "describe", "--output", "json")
            topics = json.JSONDecoder().raw_decode(text)[0]["topics"] if succeeds else None
            return topics is not None and all(
                len(partition["isr"]) == len(self.nodes) for topic in topics for partition in topic["partitions"]
            )

        until(f"{self.home.name} is in sync", is_in_sync)

    def partitions(self, mirror: str) -> list[dict[str, Any]]:
        partitions: list[dict[str, Any]] = self.json("mirror", "describe", mirror)["mirrors"][0]["partitions"]
        return partitions


class Kafka(Cluster):
    """Apache Kafka 4, with a SCRAM user for the mirror."""

    def format(self, config: Path) -> None:
        user = "SCRAM-SHA-512=[name=mirror,password=mirror-secret]"
        run(
            *JAVA, "-cp", KAFKA_4, "kafka.tools.StorageTool", "format", "-t", self.id, "-c", config, "--add-scram", user
        )

    def command(self, config: Path) -> list[object]:
        return [*JAVA, "-cp", KAFKA_4, "kafka.Kafka", config]


class ZooKeeperKafka(Cluster):
    """Apache Kafka 3 with ZooKeeper."""

    def format(self, config: Path) -> None:
        self.zookeeper = Server(self.home / "zookeeper.log")
        address = {"clientPort": self.zookeeper.port, "clientPortAddress": "127.0.0.1"}
        settings: Settings = {"dataDir": self.home / "zookeeper", "admin.enableServer": "false", **address}
        file = write_properties(self.home / "zoo.cfg", settings)
        self.zookeeper.launch(*JAVA, "-cp", KAFKA_3, "org.apache.zookeeper.server.ZooKeeperServerMain", file)
        self.zookeeper.wait()
        settings = {
            "broker.id": 1,
            "zookeeper.connect": f"127.0.0.1:{self.zookeeper.port}",
            "listeners": f"PLAINTEXT://{self.bootstrap}",
            "log.dirs": self.home / "data",
        }
        write_properties(config, settings | replication(1))

    def command(self, config: Path) -> list[object]:
        return [*JAVA, "-cp", KAFKA_3, "kafka.Kafka", config]
