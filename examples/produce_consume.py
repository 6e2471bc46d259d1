# /// script
# requires-python = ">=3.14"
# dependencies = ["confluent-kafka==2.17.0"]
# ///
"""Produces a few orders, then consumes them in a consumer group, with at-least-once processing."""

from collections.abc import Iterable

from confluent_kafka import Consumer, KafkaException, Message, Producer

from common import CLIENT_CONFIG, Shutdown, connect, create_topic, text

TOPIC = "example_orders"
# Records with the same key go to the same partition, so each customer's orders stay in sequence.
ORDERS = [("ada", "tea"), ("bob", "rice"), ("ada", "milk")]


def produce(topic: str, records: Iterable[tuple[str | None, str]]) -> list[Message]:
    """Writes (key, value) pairs, and raises an exception unless the broker acknowledged them all."""
    reports: list[Message] = []
    # Idempotence keeps retries from duplicating or reordering records.
    with Producer(CLIENT_CONFIG | {"enable.idempotence": True}) as producer:
        for key, value in records:
            # This only queues the record. Its outcome arrives in the callback, during poll() or flush().
            producer.produce(topic, key=key, value=value, on_delivery=lambda _, report: reports.append(report))
            producer.poll(0)
        producer.flush()
    for report in reports:
        if error := report.error():
            raise KafkaException(error)
    return reports


def consume(shutdown: Shutdown) -> None:
    config = CLIENT_CONFIG | {
        "group.id": "example_billing",
        # Applies only until the group has committed offsets.
        "auto.offset.reset": "earliest",
        # By default, an offset can be committed before its record is processed, so a crash would skip the record.
        "enable.auto.offset.store": False,
    }
    with Consumer(config) as consumer:
        consumer.subscribe([TOPIC])
        while not shutdown.requested:
            record = consumer.poll(0.5)
            if record is None:
                continue
            if error := record.error():
                raise KafkaException(error)
            print(f"Consumed {describe(record)}")
            # Stored offsets are committed in the background, before a rebalance, and when the consumer closes.
            consumer.store_offsets(record)


def describe(record: Message) -> str:
    return f"{text(record.key())}: {text(record.value())} (partition {record.partition()}, offset {record.offset()})"


def main() -> None:
    create_topic(connect(), TOPIC, partitions=3)
    for record in produce(TOPIC, ORDERS):
        print(f"Produced {describe(record)}")
    shutdown = Shutdown()
    print("Consuming. Press Ctrl-C to stop.")
    consume(shutdown)


if __name__ == "__main__":
    main()
