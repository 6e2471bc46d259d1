"""The librdkafka clients of `cargo xtask clusters failover`, with default timeouts.

`../../src/clusters/failover/workload.rs` describes the streams and the output.
"""

import itertools
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

TOPIC = "librdkafka"
PARTITIONS = 6
COORDINATORS = 4
TRANSACTION_PARTITIONS = 3
INTERVAL_SECONDS = 0.25

CLIENT: dict[str, Any] = {"bootstrap.servers": sys.argv[1]}
STOP = threading.Event()


def report(*fields: object) -> None:
    # A single write, because the streams share the output.
    sys.stdout.write("\t".join(map(str, fields)) + "\n")


def acknowledge(kind: str, index: int | None, sequence: int) -> None:
    report("ack", kind, index, sequence, time.time_ns() // 1_000_000)


def paced(numbers: Iterator[int]) -> Iterator[int]:
    while not STOP.wait(INTERVAL_SECONDS):
        yield next(numbers)


def raise_failure(error: KafkaError | None, _: Message) -> None:
    if error:
        raise KafkaException(error)


def produce(partition: int, numbers: Iterator[int]) -> None:
    producer = Producer(CLIENT | {"enable.idempotence": True})
    for sequence in paced(numbers):
        producer.produce(TOPIC, str(sequence), str(partition), partition, on_delivery=raise_failure)
        producer.flush()
        acknowledge("produce", partition, sequence)


def consume(_: int, __: Iterator[int]) -> None:
    consumer = Consumer(CLIENT | {"group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition(TOPIC, partition, 0) for partition in range(PARTITIONS)])
    while not STOP.is_set():
        if (message := consumer.poll(INTERVAL_SECONDS)) and (value := message.value()) and not message.error():
            acknowledge("consume", message.partition(), int(value))


def commit(index: int, numbers: Iterator[int]) -> None:
    consumer = Consumer(CLIENT | {"group.id": f"{TOPIC}-{index}", "enable.auto.commit": False})
    consumer.subscribe(["idle"])
    try:
        for sequence in paced(numbers):
            consumer.poll(0)
            if not consumer.assignment():
                continue
            # A coordinator lookup that waits behind an idle fetch makes librdkafka reconnect in a loop for seconds.
            consumer.pause(consumer.assignment())
            try:
                consumer.commit(offsets=[TopicPartition("idle", 0, sequence)], asynchronous=False)
                acknowledge("commit", index, sequence)
                (committed,) = consumer.committed([TopicPartition("idle", 0)])
            except KafkaException as error:
                # Unlike the Java client, librdkafka leaves some retries to the application.
                report("error", error)
                continue
            if not committed.error and committed.offset != sequence:
                report("wrong", f"group {index} committed {sequence}, and read {committed.offset}")
    finally:
        consumer.close()


def transact(index: int, numbers: Iterator[int]) -> None:
    producer = Producer(CLIENT | {"transactional.id": f"{TOPIC}-{index}"})
    producer.init_transactions()
    for sequence in paced(numbers):
        producer.begin_transaction()
        for partition in range(TRANSACTION_PARTITIONS):
            producer.produce(f"{TOPIC}-transactions", str(sequence), str(index), partition)
        producer.commit_transaction()
        acknowledge("transaction", index, sequence)


def run(stream: Callable[[int, Iterator[int]], None], index: int) -> None:
    """Runs a stream, with new clients after each error."""
    numbers = itertools.count(1)
    while not STOP.is_set():
        try:
            stream(index, numbers)
        except KafkaException as error:
            report("error", error)


def main() -> None:
    counts = [(consume, 1), (produce, PARTITIONS), (commit, COORDINATORS), (transact, COORDINATORS)]
    for stream, count in counts:
        for index in range(count):
            threading.Thread(target=run, args=(stream, index)).start()
    sys.stdin.readline()
    STOP.set()


if __name__ == "__main__":
    main()
