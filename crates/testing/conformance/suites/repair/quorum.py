"""The cases of the metadata log. There is only one such log, so they run one after the other."""

import json
import time
from itertools import count, pairwise
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import NewTopic

import faults
import logs
import wire
from cases import Case, Failure, require
from clients import Load
from cluster import MIXED_MILENA, NODES, Cluster, NodeExited, Options, results, until
from logs import Batch
from store import overwrite
from subjects import Subject

SETTINGS = {"metadata.log.max.record.bytes.between.snapshots": "16384", "milena.scrub.bytes.per.second": str(1 << 26)}
# Long enough for a broker to stop trusting bytes that it has just written.
FRESH_SECONDS = 3


class Quorum:
    """Runs cases in one cluster, and replaces it after a failure."""

    def __init__(self, options: Options) -> None:
        self.options, self.numbers = options, count()
        self.load: Subject | None = None
        self.topics: set[str] = set()

    def run(self, case: Case) -> str | None:
        """Returns why the case has failed."""
        try:
            self.play(case, self.load or self.new_cluster(case))
        except (Failure, NodeExited, KafkaException) as error:
            self.load = None
            return str(error)
        return None

    def new_cluster(self, case: Case) -> Subject:
        self.cluster, self.topics = Cluster(self.options, str(case).replace("/", "-"), SETTINGS), set()
        results(self.cluster.admin.create_topics([NewTopic("load", 1, len(NODES))]))
        self.load = Subject(Case("cluster", "none", "none", "none", case.state), self.cluster, "load", 0, list(NODES))
        return self.load

    def directory(self, node: int) -> Path:
        return self.cluster.data(node) / "__cluster_metadata-0"

    def create_topic(self, padding: int = 0) -> str:
        name = f"topic-{next(self.numbers):04}"
        # A topic config that can have any length.
        config = {"leader.replication.throttled.replicas": ",".join(f"{n}:9" for n in range(padding // 5))}
        results(self.cluster.admin.create_topics([NewTopic(name, 1, len(NODES), config=config if padding else {})]))
        self.topics.add(name)
        return name

    def snapshots(self, node: int) -> list[Path]:
        return sorted(self.directory(node).glob("*.checkpoint"))

    def play(self, case: Case, subject: Subject) -> None:
        old = [self.create_topic() for _ in NODES]
        before = {node: self.snapshots(node)[-1:] for node in NODES}
        padded = self.create_topic(padding=20_000)
        until(lambda: require(all(self.snapshots(node)[-1:] != before[node] for node in NODES), "there is no snapshot"))
        # Or each case would make `cluster describe` slower.
        self.topics.remove(padded)
        results(self.cluster.admin.delete_topics([padded]))
        recent = [self.create_topic() for _ in range(len(NODES) + 1)]
        until(self.verify_metadata)
        original = until(lambda: self.verify_files([]))

        leader = until(lambda: int(self.cluster.describe()["quorum"]["leader"] or 0))
        follower = MIXED_MILENA if self.options.is_mixed else leader % len(NODES) + 1
        victims = {"leader": [leader], "follower": [follower], "each": list(NODES)}[case.victim]
        acknowledged = len(subject.written)
        load = Load(self.cluster, [subject])
        try:
            until(lambda: require(len(subject.written) > acknowledged, "setup: the producer has not started"))
            if case.state == "running":
                time.sleep(FRESH_SECONDS)
            else:
                self.cluster.stop(victims, case.state)
            for place, node in enumerate(victims):
                self.inject(case, node, (old if case.file == "old" else recent)[place])
            if case.state != "running":
                self.cluster.start(victims)
            until(self.verify_metadata)
            until(self.create_topic)
            until(lambda: self.verify_files(original))
            until(self.verify_metadata)
            until(self.cluster.require_healthy)
            load.is_writing = False
            until(lambda: load.verify(subject))
        finally:
            load.close()

    def inject(self, case: Case, node: int, topic: str) -> None:
        directory = self.directory(node)
        if case.file == "directory":
            faults.damage_directory(directory, self.cluster.home / "backup", case.fault)
        elif case.file in ("checkpoint", "quorum-state"):
            path = self.snapshots(node)[-1] if case.file == "checkpoint" else directory / case.file
            overwrite(path, faults.damage_file(logs.read(path), case.file, case.fault))
        else:
            places = [
                (s, batch) for s in logs.segments(directory) for batch in s.batches if topic.encode() in batch.data
            ]
            require(places, f"setup: the log of node {node} does not have {topic}")
            segment, batch = places[0]
            overwrite(segment.path, faults.damage_log(logs.read(segment.path), segment.batches, batch, case.fault)[0])

    def verify_metadata(self) -> None:
        for node, address in self.cluster.addresses.items():
            missing = self.topics - {topic for topic, _ in wire.leaders(address)}
            require(not missing, f"node {node} does not know {sorted(missing)}")

    def verify_files(self, original: list[Batch]) -> list[Batch]:
        """Each voter must have every topic in its snapshot or log, and no altered batch. Returns the batches."""
        known = {batch.first: batch.data for batch in original}
        found: list[Batch] = []
        for node in NODES:
            try:
                batches = logs.batches_of(logs.segments(self.directory(node)))
                require(all(a.last + 1 == b.first for a, b in pairwise(batches)), "the log has a gap")
                for batch in batches:
                    require(known.get(batch.first, batch.data) == batch.data, f"offset {batch.first} has changed")
                content = b"".join(batch.data for batch in batches)
                for path in self.snapshots(node):
                    snapshot = logs.parse(logs.read(path), path.name)
                    require(len(snapshot) > 1 and snapshot[-1].is_control, f"{path.name} has no footer")
                    content += b"".join(batch.data for batch in snapshot)
                missing = sorted(topic for topic in self.topics if topic.encode() not in content)
                require(not missing, f"no file has {missing}")
                # Like Apache Kafka, this reads only the first line.
                json.loads(logs.read(self.directory(node) / "quorum-state").partition(b"\n")[0])
            except (Failure, ValueError) as error:
                raise Failure(f"node {node}: {error}") from None
            found += batches
        return found
