"""module.py IMAGE default|kraft: sends a record through a container, and prints its log."""

import sys

from confluent_kafka import Consumer, Producer
from testcontainers.community.kafka import KafkaContainer

TIMEOUT = 300


def main(image: str, variant: str) -> None:
    kafka = KafkaContainer(image).with_kraft() if variant == "kraft" else KafkaContainer(image)
    kafka.start(timeout=TIMEOUT)
    try:
        servers = kafka.get_bootstrap_server()
        producer = Producer({"bootstrap.servers": servers})
        producer.produce("orders", b"tea")
        producer.flush(TIMEOUT)
        consumer = Consumer({"bootstrap.servers": servers, "group.id": "billing", "auto.offset.reset": "earliest"})
        consumer.subscribe(["orders"])
        record = consumer.poll(TIMEOUT)
        assert record is not None and record.value() == b"tea", "the record is missing"
        consumer.close()
        print(b"".join(kafka.get_logs()).decode())
    finally:
        kafka.stop()


if __name__ == "__main__":
    main(*sys.argv[1:])
