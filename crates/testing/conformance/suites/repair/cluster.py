"""Three nodes, which the runner (`../../src/clusters/repair.rs`) formats, starts and stops on request."""

import json
import logging
import subprocess
import time
from collections.abc import Callable, Collection
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

from confluent_kafka import ElectionType, KafkaException
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

import wire
from cases import Failure, WrongResponse, require
from store import Bucket, Directory, Store

T = TypeVar("T")

NODES = (1, 2, 3)
# The only node that runs Milena in a mixed cluster.
MIXED_MILENA = 2
# A wait fails after this long without any progress.
PATIENCE_SECONDS = 60
# For steps that show no progress until they are done, such as the start of a JVM on a busy machine.
SETUP_SECONDS = 300

SETTINGS = {
    "auto.create.topics.enable": "false",
    "auto.leader.rebalance.enable": "false",
    "log.cleaner.backoff.ms": "500",
    "log.flush.offset.checkpoint.interval.ms": "1000",
    "log.index.interval.bytes": "1",
    "log.index.size.max.bytes": "65536",
    "log.initial.task.delay.ms": "100",
    "log.retention.check.interval.ms": "500",
    "log.segment.delete.delay.ms": "100",
    "milena.scrub.interval.ms": "2000",
    # Off at first, so that consumers reach the corruption before the scrubber does.
    "milena.scrub.bytes.per.second": "0",
    "remote.log.manager.task.interval.ms": "500",
    "remote.log.metadata.manager.listener.name": "PLAINTEXT",
    "remote.log.storage.system.enable": "true",
    "rlmm.config.remote.log.metadata.topic.num.partitions": "1",
}
# A Kafka follower rejects a response that is larger than a segment.
MIXED_SETTINGS = {"replica.fetch.max.bytes": "2400"}

SILENT = logging.getLogger("librdkafka")
SILENT.disabled = True


@dataclass(frozen=True)
class Options:
    milena: str
    is_mixed: bool
    bucket: str | None


def request(*words: object) -> list[str]:
    print("request", *words, sep="\t")
    status, *fields = input().split("\t")
    require(status == "ok", " ".join(fields))
    return fields


def until(attempt: Callable[[], T], seconds: float = PATIENCE_SECONDS) -> T:
    """Repeats the attempt until it no longer fails."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            return attempt()
        except (Failure, KafkaException) as error:
            if isinstance(error, WrongResponse) or time.monotonic() > deadline:
                raise Failure(str(error)) from None
        time.sleep(0.1)


def results(futures: dict[Any, Future[T]]) -> list[T]:
    return [future.result() for future in futures.values()]


class Cluster:
    def __init__(self, options: Options, name: str, settings: dict[str, str]) -> None:
        home, bootstrap = request("format", name)
        self.options, self.home, self.bootstrap = options, Path(home), bootstrap
        self.addresses = dict(zip(NODES, bootstrap.split(","), strict=True))
        self.store: Store = Bucket(f"{options.bucket}/{name}") if options.bucket else Directory(self.home / "archive")
        self.milena_nodes = (MIXED_MILENA,) if options.is_mixed else NODES
        for node in NODES:
            path = self.data(node).with_name("server.properties")
            formatted = dict(line.split("=", 1) for line in path.read_text().splitlines())
            merged = (
                formatted | SETTINGS | (MIXED_SETTINGS if options.is_mixed else {}) | self.store.settings | settings
            )
            path.write_text("".join(f"{key}={value}\n" for key, value in merged.items()))
        self.client: dict[str, Any] = {
            "bootstrap.servers": bootstrap,
            "logger": SILENT,
            "reconnect.backoff.max.ms": 500,
            "topic.metadata.refresh.interval.ms": 3000,
        }
        self.running: set[int] = set()
        self.start(NODES)

    def data(self, node: int) -> Path:
        return self.home / f"node-{node}" / "data"

    def start(self, nodes: Collection[int]) -> None:
        request("start", *nodes)
        self.running.update(nodes)

        def have_started() -> None:
            self.require_running()
            for address in self.addresses.values():
                wire.leaders(address)
            states = [broker["state"] for broker in self.describe()["brokers"]]
            require(states == ["up"] * len(NODES), f"the brokers are {states}")

        until(have_started, SETUP_SECONDS)
        self.admin = AdminClient(self.client)

    def stop(self, nodes: Collection[int], state: str = "stopped") -> None:
        request("kill" if state == "killed" else "stop", *nodes)
        self.running.difference_update(nodes)

    def require_running(self) -> None:
        try:
            request("check", *self.running)
        except Failure as error:
            raise NodeExited(error) from None

    def run(self, *arguments: str) -> str:
        command = [self.options.milena, *arguments, "--bootstrap-server", self.bootstrap]
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False
        )
        require(done.returncode == 0, f"milena {' '.join(arguments)}: {' '.join(done.stderr.split())}")
        return done.stdout

    def describe(self) -> Any:
        return json.loads(self.run("cluster", "describe", "--output", "json"))

    def require_healthy(self) -> None:
        report = self.describe()
        # The free space depends on the machine.
        problems = [p["what"] for p in report["problems"] if p["kind"] != "disk_full" and p["severity"] != "note"]
        problems += report["unanswered"]
        problems += [f"broker {b['id']} has unchecked logs" for b in report["brokers"] if b["has_unchecked_logs"]]
        is_only_full = not problems and any(problem["kind"] == "disk_full" for problem in report["problems"])
        require(report["healthy"] or is_only_full, f"cluster describe is not healthy: {problems}")

    def elect_preferred_leaders(self) -> None:
        self.admin.elect_leaders(ElectionType.PREFERRED).result()

    def configure(self, kind: ResourceType, name: str, key: str, value: str) -> None:
        entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
        until(
            lambda: results(
                self.admin.incremental_alter_configs([ConfigResource(kind, name, incremental_configs=[entry])])
            )
        )

    def set_scrubbing(self, is_enabled: bool) -> None:
        for node in self.milena_nodes:
            self.configure(ResourceType.BROKER, str(node), "milena.scrub.bytes.per.second", str(is_enabled << 26))


class NodeExited(Exception):
    """Unlike a `Failure`, this is not worth another attempt."""
