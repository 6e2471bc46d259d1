"""Reads and writes records with librdkafka."""

import logging
import threading
import time
from dataclasses import dataclass, field
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from testkit import LIMIT

from nodes import require

SILENT = logging.getLogger("librdkafka")
SILENT.disabled = True
QUICK = {"logger": SILENT, "reconnect.backoff.max.ms": 500, "topic.metadata.refresh.interval.ms": 1000}

Client = dict[str, Any]
# Topic, partition and offset.
Place = tuple[str, int, int]


def read_all(client: Client, topic: str, isolation: str = "read_committed") -> dict[Place, tuple[Any, ...]]:
    """The value, key, timestamp and headers of every record."""
    settings = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = Consumer(client | QUICK | settings | {"isolation.level": isolation, "fetch.wait.max.ms": 20})
    unread = set(consumer.list_topics(topic, LIMIT).topics[topic].partitions)
    require(unread, f"{topic} has no partitions")
    consumer.assign([TopicPartition(topic, partition, -2) for partition in unread])
    records, deadline = {}, time.monotonic() + LIMIT
    while unread:
        require(time.monotonic() < deadline, f"a consumer is stuck in partitions {unread} of {topic}")
        for it in consumer.consume(1000, 0.05):
            if not it.error():
                records[topic, it.partition(), it.offset()] = (it.value(), it.key(), it.timestamp(), it.headers())
            elif it.error().code() == KafkaError._PARTITION_EOF:
                unread.discard(it.partition())
    consumer.close()
    return records


def consume(client: Client, group: str, topic: str, count: int) -> list[Place]:
    """Reads so many records as a member of the group, and commits after exactly those."""
    settings = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer = Consumer(client | QUICK | settings)
    consumer.subscribe([topic])
    places, deadline = list[Place](), time.monotonic() + LIMIT
    while len(places) < count:
        require(time.monotonic() < deadline, f"group {group} got {len(places)} of {count} records")
        if (it := consumer.poll(0.2)) is not None and not it.error():
            places.append((topic, it.partition(), it.offset()))
    consumer.commit(asynchronous=False)
    consumer.close()
    return places


@dataclass
class Ledger:
    """What producers were told."""

    acknowledged: dict[Place, bytes] = field(default_factory=dict)
    aborted: set[bytes] = field(default_factory=set)


class Load:
    """An idempotent producer for `orders`, and a transactional one for `payments` that aborts every third time."""

    def __init__(self, client: Client, name: str) -> None:
        self.client, self.name, self.ledger, self.stopping = client | QUICK, name, Ledger(), threading.Event()
        self.threads = [threading.Thread(target=work, daemon=True) for work in (self.produce, self.transact)]
        for thread in self.threads:
            thread.start()

    @staticmethod
    def send(producer: Producer, topic: str, value: str, acknowledged: dict[Place, bytes]) -> None:
        def on_delivery(error: KafkaError | None, message: Any) -> None:
            if not error and message.offset() is not None:
                acknowledged[topic, message.partition(), message.offset()] = value.encode()

        producer.produce(topic, value, key=value, on_delivery=on_delivery)

    def produce(self) -> None:
        producer, number = Producer(self.client | {"enable.idempotence": True, "compression.type": "lz4"}), 0
        try:
            while not self.stopping.wait(0.005):
                self.send(producer, "orders", f"{self.name}-{(number := number + 1)}", self.ledger.acknowledged)
                producer.poll(0)
            producer.flush(2)
        except (KafkaException, SystemError):
            pass  # Fenced by a switchover.
        producer.purge()

    def transact(self) -> None:
        number = 0
        while not self.stopping.is_set():
            producer = Producer(self.client | {"transactional.id": "payer", "transaction.timeout.ms": 10000})
            try:
                producer.init_transactions(5)
                while not self.stopping.wait(0.02):
                    number += 1
                    values, delivered = [f"{self.name}-{number}-{part}" for part in range(4)], dict[Place, bytes]()
                    producer.begin_transaction()
                    for value in values:
                        self.send(producer, "payments", value, delivered)
                    producer.flush(5)
                    if number % 3 == 0 or len(delivered) < len(values):
                        self.ledger.aborted.update(value.encode() for value in values)
                        producer.abort_transaction(5)
                    else:
                        producer.commit_transaction(5)
                        self.ledger.acknowledged.update(delivered)
            except (KafkaException, SystemError):
                producer.purge()

    def count(self, topic: str) -> int:
        return sum(place[0] == topic for place in list(self.ledger.acknowledged))

    def stop(self) -> Ledger:
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        return self.ledger
