"""What the examples share: the broker's address, topic creation and shutdown."""

import os
import signal
import socket
import sys
from typing import Any

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

BROKER = os.environ.get("BOOTSTRAP_SERVER", "127.0.0.1:9092")
# Every client starts from these configs. Log level 4 prints only warnings and errors.
CLIENT_CONFIG: dict[str, Any] = {"bootstrap.servers": BROKER, "log_level": 4}


def connect() -> AdminClient:
    """Exits if no broker is listening, because a Kafka client would keep retrying."""
    host, _, port = BROKER.rpartition(":")
    try:
        socket.create_connection((host.strip("[]"), port)).close()
    except OSError as error:
        sys.exit(f"No broker at {BROKER}: {error}\nStart one with `milena dev`, or set BOOTSTRAP_SERVER=HOST:PORT.")
    return AdminClient(CLIENT_CONFIG)


def create_topic(admin: AdminClient, name: str, partitions: int, config: dict[str, str] | None = None) -> None:
    """Creates the topic, unless an earlier run did."""
    try:
        admin.create_topics([NewTopic(name, partitions, config=config or {})])[name].result()
    except KafkaException as error:
        if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
            raise


class Shutdown:
    """Makes Ctrl-C and SIGTERM set a flag, so that a consumer can finish its current work and leave its group."""

    def __init__(self) -> None:
        self.requested = False
        signal.signal(signal.SIGINT, self.request)
        signal.signal(signal.SIGTERM, self.request)

    def request(self, *_: object) -> None:
        self.requested = True


def text(data: bytes | str | None) -> str:
    """A key, value or header can be null, and can hold any bytes."""
    return data.decode(errors="replace") if isinstance(data, bytes) else data or ""
