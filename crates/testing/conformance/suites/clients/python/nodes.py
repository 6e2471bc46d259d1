"""A node that we kill and start again, and a check for missing records."""

import os
import signal
import socket
import subprocess
import sys
import time

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient

# The test runner reserves this inclusive range, so that concurrent checks never pick the same port.
FIRST_PORT, LAST_PORT = map(int, os.environ.get("PORTS", "20000-20199").split("-"))

PROPERTIES = """process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
advertised.listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=127.0.0.1:{controller}
log.dirs={dirs}
offsets.topic.replication.factor=1
"""


class Node:
    """The node is killed at the end of the `with` block."""

    def __init__(self, binary, log, *directories):
        self.log, self.process = log, None
        self.port = next(port for port in range(FIRST_PORT, LAST_PORT, 2) if is_free(port) and is_free(port + 1))
        self.address = f"127.0.0.1:{self.port}"
        self.command = [binary, "dev", "--data-dir", directories[0], "--port", str(self.port)]
        if len(directories) > 1:
            config = log + ".properties"
            with open(config, "w") as file:
                file.write(PROPERTIES.format(port=self.port, controller=self.port + 1, dirs=",".join(directories)))
            subprocess.run([binary, "format", "--config", config, "--cluster-id", "4L6g3nShT-eMCtK--X86sw",
                            "--standalone"], check=True, stdout=subprocess.DEVNULL)
            self.command = [binary, "server", "--config", config]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process is not None:
            self.kill()

    def start(self):
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        deadline = time.monotonic() + 60
        while True:
            if self.process.poll() is not None:
                sys.exit(f"the node ended at its start, see {self.log}")
            try:
                if AdminClient(quiet(self.address)).list_topics(timeout=5).brokers:
                    return
            except Exception as error:
                if time.monotonic() > deadline:
                    sys.exit(f"the node is not ready: {error}")

    def stop(self):
        self.process.terminate()
        if self.process.wait(60) != 0:
            sys.exit(f"the node did not stop as it should, see {self.log}")

    def kill(self):
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()


def is_free(port):
    with socket.socket() as one:
        # As the node does: old connections in TIME_WAIT do not block the port.
        one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            one.bind(("127.0.0.1", port))
            return True
        except OSError:
            return False


def quiet(address):
    return {"bootstrap.servers": address, "log_level": 0, "logger": _nobody}


class _Nobody:
    def log(self, *_):
        pass


_nobody = _Nobody()


def missing(node, topic, expected):
    """The records in `expected`, (partition, offset, value), that are not at their acknowledged offset."""
    wanted = {(partition, offset): value for partition, offset, value in expected}
    consumer = Consumer({**quiet(node.address), "group.id": "unused", "enable.auto.commit": False,
                         "auto.offset.reset": "error", "check.crcs": True, "fetch.wait.max.ms": 10})
    first, last = {}, {}
    for partition, offset in wanted:
        first[partition] = min(first.get(partition, offset), offset)
        last[partition] = max(last.get(partition, offset), offset)
    for partition in list(first):
        end = consumer.get_watermark_offsets(TopicPartition(topic, partition), timeout=60)[1]
        last[partition] = min(last[partition], end - 1)
    consumer.assign([TopicPartition(topic, partition, offset) for partition, offset in first.items()])
    open_ = {partition for partition in first if first[partition] <= last[partition]}
    deadline = time.monotonic() + 60
    while open_ and time.monotonic() < deadline:
        for message in consumer.consume(500, timeout=0.02):
            if message.error() is None:
                place = (message.partition(), message.offset())
                if wanted.get(place) == message.value():
                    del wanted[place]
                if message.offset() >= last[message.partition()]:
                    open_.discard(message.partition())
    consumer.close()
    return [(*place, value[:20]) for place, value in sorted(wanted.items())]
