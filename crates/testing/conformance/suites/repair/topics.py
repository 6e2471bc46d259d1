"""Runs many cases at once in one cluster, each in a partition of its own."""

import time
from collections.abc import Callable
from functools import partial
from itertools import count, islice
from typing import Any

from confluent_kafka import ElectionType, KafkaException, TopicPartition
from confluent_kafka.admin import NewTopic, ResourceType

import coordinators
import logs
import wire
from cases import Case, Failure, WrongResponse, require, require_at_once
from clients import Load, Reader, Writer
from cluster import MIXED_MILENA, NODES, PATIENCE_SECONDS, SETUP_SECONDS, Cluster, NodeExited, Options, results, until
from coordinators import Coordinator, name_for
from subjects import INTERNAL_TOPICS, Subject

# The backup is taken halfway, and the second half has another leader epoch.
STEPS = 26
BACKUP_STEP = 13
# Brokers do not verify bytes that they have just written.
FRESH_SECONDS = 3


def run(options: Options, state: str, cases: list[Case]) -> dict[Case, str | None]:
    """Returns why each case has failed. One more case has no fault, and checks the cluster as a whole."""
    cases = [*cases, Case("cluster", "none", "none", "none", state)]
    failures: dict[Case, str] = {}
    try:
        Round(options, state, cases, failures).run()
    except (Failure, NodeExited, KafkaException) as error:
        return {case: failures.get(case, f"not completed: {error}") for case in cases}
    return {case: failures.get(case) for case in cases}


class Round:
    def __init__(self, options: Options, state: str, cases: list[Case], failures: dict[Case, str]) -> None:
        self.state, self.failures = state, failures
        # The last partition of each internal topic is for the clients of this program.
        self.partitions = {target: sum(case.target == target for case in cases) + 1 for target in INTERNAL_TOPICS}
        settings = {
            "offsets.topic.num.partitions": str(self.partitions["offsets"]),
            "transaction.state.log.num.partitions": str(self.partitions["transactions"]),
        }
        self.cluster = Cluster(options, state, settings)
        self.subjects: list[Subject] = []
        for number, case in enumerate(cases):
            first = (MIXED_MILENA - 1 - (case.victim == "follower")) if options.is_mixed else number
            replicas = [NODES[(first + place) % len(NODES)] for place in range(len(NODES))]
            topic = coordinators.TOPIC if case.fault == "none" else str(case).replace("/", "-")
            topic = INTERNAL_TOPICS.get(case.target, topic)
            partition = sum(subject.topic == topic for subject in self.subjects)
            self.subjects.append(Subject(case, self.cluster, topic, partition, replicas))
        self.control = self.subjects[-1]
        self.coordinators = {s: Coordinator(s, self.partitions[s.case.target]) for s in self.subjects if s.is_internal}
        self.leaders: dict[tuple[str, int], tuple[int, int]] = {}
        self.report: Any = None

    def run(self) -> None:
        self.create_topics()
        self.fill()
        self.expect("setup", Subject.settle, patience=SETUP_SECONDS)
        time.sleep(FRESH_SECONDS)
        if self.state != "running":
            self.cluster.stop(NODES, self.state)
        self.once("setup", Subject.inject, [subject for subject in self.subjects if subject is not self.control])
        if self.state != "running":
            self.cluster.start(NODES)
        self.accept_lost_ends()
        load = Load(self.cluster, [subject for subject in self.remaining() if subject.is_loaded and not subject.lost])
        try:
            self.restore_leaders("after the fault")
            self.verify_clients("after the fault", [subject for subject in self.subjects if not subject.lost])
            self.cluster.set_scrubbing(True)
            self.expire_local_segments()
            self.discard_lost()
            self.expect("repair", Subject.verify_files)
            load.is_writing = False
            self.expect("load", load.verify)
        finally:
            load.close()
        self.verify_cluster("after the repair")
        self.restart()
        self.verify_cluster("after a restart")
        self.once("advice", self.verify_advice, self.subjects)

    def remaining(self, subjects: list[Subject] | None = None) -> list[Subject]:
        return [
            subject
            for subject in (self.subjects if subjects is None else subjects)
            if subject.case not in self.failures
        ]

    def once(self, stage: str, action: Callable[[Subject], None], subjects: list[Subject]) -> None:
        self.expect(stage, action, subjects, patience=0)

    def expect(
        self,
        stage: str,
        check: Callable[[Subject], None],
        subjects: list[Subject] | None = None,
        refresh: Callable[[], None] = lambda: None,
        patience: float = PATIENCE_SECONDS,
    ) -> None:
        """Repeats a check until every subject has passed it, or until no more do. The others have then failed."""
        begin = progress = time.monotonic()
        pending = dict.fromkeys(self.remaining(subjects), "")
        while pending:
            self.cluster.require_running()
            until(refresh)
            for subject in list(pending):
                try:
                    check(subject)
                    del pending[subject]
                    progress = time.monotonic()
                except WrongResponse as error:
                    del pending[subject]
                    self.failures[subject.case] = f"{stage}: {error}"
                except (Failure, KafkaException) as error:
                    pending[subject] = f"{stage}: {error}"
            if time.monotonic() - progress >= patience:
                break
            time.sleep(0.3 if pending else 0)
        self.failures |= {subject.case: reason for subject, reason in pending.items()}
        if (seconds := time.monotonic() - begin) > 10:
            print(f"{self.state}, {stage}: {seconds:.0f} s, {len(pending)} failed")

    def create_topics(self) -> None:
        topics = {
            s.topic: NewTopic(s.topic, 1, replica_assignment=[s.replicas], config=s.config()) for s in self.subjects
        }
        for target, name in INTERNAL_TOPICS.items():
            subjects = [subject for subject in self.subjects if subject.case.target == target]
            assignment = [subject.replicas for subject in subjects] + [list(NODES)]
            config = subjects[0].config() if subjects else {"cleanup.policy": "compact"}
            topics[name] = NewTopic(name, len(assignment), replica_assignment=assignment, config=config)
        results(self.cluster.admin.create_topics(list(topics.values())))
        self.restore_leaders("setup")

    def fill(self) -> None:
        # Later than the transaction markers, so that a lookup by time never finds a marker. The bit that
        # the fault of a time index flips is set, so that the entry becomes too early, which misleads a lookup.
        first_timestamp = ((int(time.time() * 1000) + 1_800_000) >> 18 | 1) << 18
        last = self.partitions["transactions"] - 1
        new_writer = partial(Writer, self.cluster, name_for("writer", last, last + 1))

        def write(subjects: list[Subject], step: int) -> None:
            # The tombstones are for keys that the backup has.
            deleted_step = step - BACKUP_STEP if BACKUP_STEP <= step < BACKUP_STEP + 6 else None
            writer.write(
                [subject for subject in subjects if not subject.is_internal], step, first_timestamp, deleted_step
            )
            for subject in filter(lambda subject: subject.is_internal, subjects):
                self.coordinators[subject].write(step)

        writer = new_writer()
        for step in range(BACKUP_STEP):
            write(self.remaining(), step)
        self.cluster.stop(NODES)
        for subject in self.remaining():
            subject.back_up()
        self.cluster.start(NODES)
        self.restore_leaders("setup")
        writer = new_writer()
        for step in range(BACKUP_STEP, STEPS):
            write(self.remaining(), step)
        for coordinator in self.coordinators.values():
            until(coordinator.delete_oldest_group)
        steps = count(STEPS)
        # The cleaner only visits a log again when it has grown.
        compacted = [subject for subject in self.remaining() if subject.drops_tombstones]
        self.expect("setup", Subject.require_no_tombstones, compacted, lambda: write(compacted, next(steps)))
        # Each replica's fault needs a batch of its own in the active segment.
        for step in islice(steps, 5):
            active = [subject for subject in self.remaining() if subject.case.file == "active"]
            write([subject for subject in active if until(partial(active_batches, subject)) < len(NODES)], step)

    def restart(self) -> None:
        self.cluster.stop(NODES)
        self.cluster.start(NODES)

    def restore_leaders(self, stage: str) -> None:
        """Waits until all replicas are in sync and the preferred ones lead, so that clients read from the victims."""

        def refresh() -> None:
            self.cluster.elect_preferred_leaders()
            views = [wire.leaders(address) for address in self.cluster.addresses.values()]
            self.leaders = {
                key: state for key, state in views[0].items() if all(view.get(key) == state for view in views)
            }

        def check(subject: Subject) -> None:
            state = self.leaders.get((subject.topic, subject.partition))
            require(state == (subject.replicas[0], len(NODES)), f"the leader and the size of the ISR are {state}")

        self.expect(stage, check, refresh=refresh)

    def verify_clients(self, stage: str, subjects: list[Subject]) -> None:
        ends = {subject: subject.end() for subject in self.remaining(subjects)}
        reader = Reader(self.cluster, dict.fromkeys(ends, 0))
        try:
            self.expect(
                stage, lambda subject: reader.verify(subject, ends[subject]), subjects, partial(reader.poll, 0.1)
            )
            self.expect(stage, partial(self.verify_state, reader), subjects, self.refresh_leaders)
        finally:
            reader.consumer.close()

    def refresh_leaders(self) -> None:
        self.leaders = wire.leaders(self.cluster.addresses[1])

    def verify_state(self, reader: Reader, subject: Subject) -> None:
        """Checks what the leader derives from the damaged file."""
        leader, _ = self.leaders[subject.topic, subject.partition]
        require(leader > 0, "the partition has no leader")
        if subject.is_internal:
            self.coordinators[subject].verify()
        elif subject.case.file == "timeindex":
            for offset, timestamp in list(subject.timestamps.items())[2::4]:
                (found,) = reader.consumer.offsets_for_times([TopicPartition(subject.topic, 0, timestamp)], 10)
                require(found.offset >= 0, f"the lookup of offset {offset} by its timestamp returns {found}")
                require_at_once(found.offset == offset, f"offset {found.offset} for the time of {offset}")
        elif subject.case.file == "index":
            for offset in list(subject.timestamps)[2::4]:
                fetched = subject.fetch(leader, offset)
                require(fetched.batches, f"no records and error {fetched.error} at offset {offset}")
                require_at_once(fetched.batches[0].first <= offset, f"a fetch skips offset {offset}")
        elif subject.case.file == "snapshot" and not subject.is_transactional:
            batch = subject.original[-1]
            offset = wire.produce(self.cluster.addresses[leader], subject.topic, 0, batch)
            require_at_once(offset == batch.first, f"a retry of offset {batch.first} got offset {offset}")

    def expire_local_segments(self) -> None:
        """The brokers must notice a corrupt remote segment before they delete their own copies."""
        subjects = [subject for subject in self.remaining() if subject.case.target == "remote"]
        for subject in subjects:
            self.cluster.configure(ResourceType.TOPIC, subject.topic, "local.retention.bytes", "1")

        def check(subject: Subject) -> None:
            for node in NODES:
                kept = len(logs.segments(subject.directory(node)))
                require(kept == 1, f"node {node} keeps {kept} segments")

        self.expect("local retention", check, subjects)

    def refresh_report(self) -> None:
        self.report = self.cluster.describe()

    def accept_lost_ends(self) -> None:
        """Only an unclean election may give up the committed records at the end of a log."""
        subjects = [subject for subject in self.remaining() if subject.lost_end]

        def refresh() -> None:
            self.cluster.elect_preferred_leaders()
            self.refresh_report()

        def is_reported(subject: Subject) -> None:
            offsets = f"offsets {subject.lost_end[0]}-{subject.lost_end[-1]} of {subject.topic}-{subject.partition}"
            offline = [problem["why"] for problem in self.report["problems"] if problem["kind"] == "partitions_offline"]
            require(any(offsets in why for why in offline), f"cluster describe does not report {offsets}: {offline}")

        def elect(subject: Subject) -> None:
            partitions = [TopicPartition(subject.topic, subject.partition)]
            (error,) = self.cluster.admin.elect_leaders(ElectionType.UNCLEAN, partitions).result().values()
            require(not error, str(error))
            subject.forget_lost_end()

        self.expect("before the unclean election", is_reported, subjects, refresh)
        self.expect("unclean election", elect, subjects)

    def discard_lost(self) -> None:
        subjects = [subject for subject in self.remaining() if subject.lost]
        if not subjects:
            return
        reader = Reader(self.cluster, dict.fromkeys(subjects, 0))

        def refresh() -> None:
            reader.poll(0.1)
            self.refresh_report()

        def is_reported(subject: Subject) -> None:
            hole = min(subject.lost)
            require_at_once(max(reader.found[subject], default=-1) < hole, "the consumer passed the hole")
            reader.verify(subject, hole)
            for broker in self.report["brokers"]:
                error = subject.fetch(broker["id"], hole).error
                require(error == wire.KAFKA_STORAGE_ERROR, f"node {broker['id']} returns error {error} at the hole")
                damage = [(log["state"], log["offsets"]) for log in damaged_logs(broker, subject)]
                expected = [("lost", [{"first": hole, "last": max(subject.lost)}])]
                require(damage == expected, f"node {broker['id']} reports {damage} instead of {expected}")
            require(not self.report["healthy"], "cluster describe is healthy")

        def discard(subject: Subject) -> None:
            self.cluster.run("topic", "discard-lost", subject.topic, "--partition", str(subject.partition), "--yes")

        try:
            self.expect("before discard-lost", is_reported, subjects, refresh)
            self.once("discard-lost", discard, subjects)
            ends = {subject: subject.end() for subject in subjects}
            self.expect("after discard-lost", lambda s: reader.verify(s, ends[s]), subjects, partial(reader.poll, 0.1))
        finally:
            reader.consumer.close()

    def verify_advice(self, subject: Subject) -> None:
        """Even a brief report of a loss could make an operator discard records."""
        name = f"partition={subject.topic}-{subject.partition} "
        for node in self.cluster.milena_nodes:
            lines = self.cluster.data(node).with_name("node.log").read_text().splitlines()
            is_advised = any("discard-lost" in line and name in line for line in lines)
            require(is_advised == bool(subject.lost), f"whether node {node} has logged a loss: {is_advised}")

    def verify_cluster(self, stage: str) -> None:
        def is_healthy(subject: Subject) -> None:
            damage = [log for broker in self.report["brokers"] for log in damaged_logs(broker, subject)]
            require(not damage, f"cluster describe reports {damage}")
            # Other cases share an internal topic.
            problems = [p for p in self.report["problems"] if subject.topic in p["topics"] and not subject.is_internal]
            require(not problems, f"cluster describe reports {[problem['what'] for problem in problems]}")

        self.restore_leaders(stage)
        self.expect(stage, is_healthy, refresh=self.refresh_report)
        # A case that has failed leaves its problems behind.
        if not self.failures:
            self.expect(stage, lambda _: self.cluster.require_healthy(), [self.control])
        self.verify_clients(stage, self.subjects)
        self.expect(stage, Subject.verify_fetches)
        self.expect(stage, Subject.verify_files)


def active_batches(subject: Subject) -> int:
    active = logs.segments(subject.directory(subject.replicas[0]))[-1]
    return sum(not batch.is_control for batch in active.batches)


def damaged_logs(broker: Any, subject: Subject) -> list[Any]:
    listed = broker.get("damaged_logs") or []
    return [log for log in listed if (log["topic"], log["partition"]) == (subject.topic, subject.partition)]
