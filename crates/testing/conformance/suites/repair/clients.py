"""The producers and consumers, which use librdkafka."""

from itertools import count
from threading import Event, Thread
from typing import Any

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from cases import Failure, WrongResponse, require
from cluster import PATIENCE_SECONDS, Cluster
from logs import Record, Records
from subjects import Subject

RECORDS_PER_BATCH = 4
PRODUCER: dict[str, Any] = {"enable.idempotence": True, "linger.ms": 1000, "retry.backoff.max.ms": 300}


def send(producer: Producer, subject: Subject, record: Record, *, timestamp: int = 0, is_aborted: bool = False) -> None:
    def acknowledged(error: KafkaError | None, message: Message) -> None:
        offset = message.offset()
        if error or offset is None or offset < 0:
            subject.produce_error = f"a produce request failed: {error}"
        elif subject.written.setdefault(offset, record) != record:
            subject.produce_error = f"offset {offset} was acknowledged for two records"
        elif is_aborted:
            subject.aborted.add(offset)
        elif timestamp:
            subject.timestamps[offset] = timestamp
        subject.unacknowledged -= 1

    subject.unacknowledged += 1
    producer.produce(subject.topic, record.value, record.key, 0, on_delivery=acknowledged, timestamp=timestamp)


class Writer:
    """Writes the topics' content before the faults, with one batch for each topic in each step."""

    def __init__(self, cluster: Cluster, transactional_id: str) -> None:
        self.plain = Producer(cluster.client | PRODUCER)
        self.transactional = Producer(cluster.client | PRODUCER | {"transactional.id": transactional_id})
        self.transactional.init_transactions(PATIENCE_SECONDS)

    def write(self, subjects: list[Subject], step: int, first_timestamp: int, deleted_step: int | None) -> None:
        is_aborted = step % 3 == 1
        self.transactional.begin_transaction()
        for subject in subjects:
            # The next batch supersedes the second of each segment.
            prefix = step + 1 if subject.case.target == "sparse" and step % 4 == 1 else step
            records = [
                Record(f"{prefix}-{number}".encode(), f"{subject.topic} {step} {number}".encode().ljust(120, b"."))
                for number in range(RECORDS_PER_BATCH)
            ]
            if subject.is_compacted and deleted_step is not None:
                records.append(Record(f"{deleted_step}-0".encode(), None))
            for number, record in enumerate(records):
                timestamp = first_timestamp + 10 * step + number
                if subject.is_transactional:
                    send(self.transactional, subject, record, timestamp=timestamp, is_aborted=is_aborted)
                else:
                    send(self.plain, subject, record, timestamp=timestamp)
        for producer in self.plain, self.transactional:
            require(producer.flush(PATIENCE_SECONDS) == 0, "records are not acknowledged")
        (self.transactional.abort_transaction if is_aborted else self.transactional.commit_transaction)(
            PATIENCE_SECONDS
        )


class Load:
    """Appends to partitions without pause, and follows them with a consumer."""

    def __init__(self, cluster: Cluster, subjects: list[Subject]) -> None:
        self.subjects = subjects
        self.producer = Producer(
            cluster.client | PRODUCER | {"linger.ms": 5, "batch.size": 2000, "message.timeout.ms": 0}
        )
        self.reader = Reader(cluster, {subject: subject.end() for subject in subjects})
        self.is_writing, self.is_closed = True, Event()
        self.thread = Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self) -> None:
        for tick in count():
            for place, subject in enumerate(self.subjects):
                is_due = subject.case.fault == "none" or (tick + place) % 20 == 0
                if self.is_writing and is_due and subject.unacknowledged < 100:
                    send(self.producer, subject, Record(f"load-{tick}".encode(), str(tick).encode().ljust(200, b".")))
            self.producer.poll(0)
            self.reader.poll(0)
            if self.is_closed.wait(0.05):
                return

    def verify(self, subject: Subject) -> None:
        require(not subject.produce_error, str(subject.produce_error))
        require(not subject.unacknowledged, f"{subject.unacknowledged} records are not acknowledged")
        if subject in self.subjects:
            self.reader.verify(subject, subject.end())

    def close(self) -> None:
        self.is_closed.set()
        self.thread.join()
        self.producer.purge()
        self.reader.consumer.close()


class Reader:
    """A consumer with read_committed. Like librdkafka by default, it leaves checksums to the broker."""

    def __init__(self, cluster: Cluster, starts: dict[Subject, int]) -> None:
        settings = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error"}
        self.consumer = Consumer(cluster.client | settings | {"fetch.wait.max.ms": 200, "fetch.error.backoff.ms": 200})
        self.starts = starts
        self.subjects = {(subject.topic, subject.partition): subject for subject in starts}
        self.found: dict[Subject, Records] = {subject: {} for subject in starts}
        self.errors: dict[Subject, str] = {}
        self.repeated: dict[Subject, int] = {}
        self.consumer.assign([TopicPartition(s.topic, s.partition, start) for s, start in starts.items()])

    def poll(self, seconds: float) -> None:
        for message in self.consumer.consume(100_000, seconds):
            subject = self.subjects.get((message.topic() or "", message.partition() or 0))
            offset = message.offset() or 0
            if subject and message.error():
                self.errors[subject] = f" ({message.error()})"
            elif subject:
                if offset <= next(reversed(self.found[subject]), -1):
                    self.repeated[subject] = offset
                self.found[subject][offset] = Record(message.key(), message.value())

    def verify(self, subject: Subject, end: int) -> None:
        require(subject not in self.repeated, f"the consumer got offset {self.repeated.get(subject)} out of order")
        found = self.found[subject].copy()
        # The consumer will not return to the offsets that it has passed.
        passed = min(end, max(found, default=-1) + 1)
        for kind, limit in (WrongResponse, passed), (Failure, end):
            try:
                subject.compare(found, self.starts[subject], limit, is_committed=True)
            except Failure as error:
                raise kind(f"the consumer has {error}{self.errors.get(subject, '')}") from None
