"""What does a node do when its disk is full or fails?

`full`: another program fills the disk while a producer sends without pause. A producer that does not retry gets
KAFKA_STORAGE_ERROR, which is retriable; the other one waits. Meanwhile the node still serves reads, commits offsets and
creates a topic. When there is room again, the producer continues by itself.

`failed`: a sync of one partition fails. The partition is in the node's only directory, so the node names the file and
ends.

`half-failed`: the same, but the node has a second directory, which holds the metadata. Producers to partitions in the
failed directory get KAFKA_STORAGE_ERROR or an error that there is no leader; the other partitions work as before.

After each check we cut the power and repair the disk. Then every acknowledged record must be there.

    failing_disk.py --milena PATH --fault-disk PATH full|failed|half-failed

The exit status is the same as that of power_cut.py.
"""

import argparse
import os
import subprocess
import sys
import time

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from disks import FaultDisk, judged
from nodes import Node, missing, quiet

TOPIC = "kept"
PARTITIONS = 4
WAIT_TIMEOUT = 60
DIRECTORIES = ["one", "two"]


class Sender:
    """Sends records and notes the result of each."""

    def __init__(self, node, **config):
        self.producer = Producer({**quiet(node.address), "acks": "all", **config})
        self.acknowledged, self.errors, self.count = [], [], 0

    def _delivered(self, error, message):
        if error is None:
            self.acknowledged.append((message.partition(), message.offset(), message.value()))
        else:
            self.errors.append((message.partition(), error))

    def send(self, count):
        for _ in range(count):
            value = b"%d-" % self.count + b"x" * 1000
            self.producer.produce(TOPIC, value, partition=self.count % PARTITIONS, on_delivery=self._delivered)
            self.count += 1

    def wait(self, what, is_true):
        deadline = time.monotonic() + WAIT_TIMEOUT
        while not is_true():
            self.producer.poll(0.01)
            if time.monotonic() > deadline:
                sys.exit(f"{what}: not after {WAIT_TIMEOUT} s")


def begin(node):
    """A producer whose first records are acknowledged."""
    config = {"milena.durability": "power-loss", "segment.bytes": str(1 << 20)}
    admin = AdminClient(quiet(node.address))
    admin.create_topics([NewTopic(TOPIC, PARTITIONS, 1, config=config)])[TOPIC].result(30)
    sender = Sender(node)
    sender.send(1000)
    sender.wait("the first records are acknowledged", lambda: len(sender.acknowledged) == 1000)
    return sender


def refusal(node):
    """The error of a producer that does not retry, and the records acknowledged to it before."""
    sender = Sender(node, retries=0)

    def is_refused():
        if not len(sender.producer):
            sender.send(1)
        return sender.errors

    sender.wait("a record is refused", is_refused)
    return sender.errors[0][1], sender.acknowledged


def full(disk, node):
    sender = begin(node)
    taken = os.path.join(disk.path, "of-another-program")
    open(taken, "wb").close()
    room = os.statvfs(disk.path)
    subprocess.run(["fallocate", "--keep-size", "--length", str(room.f_bfree * room.f_frsize), taken], check=True)
    error, acknowledged = refusal(node)
    if error.code() != KafkaError.KAFKA_STORAGE_ERROR:
        sys.exit(f"a record is refused with {error}")
    if missing(node, TOPIC, sender.acknowledged):
        sys.exit("not everything can be read while the disk is full")
    consumer = Consumer({**quiet(node.address), "group.id": "readers"})
    consumer.commit(offsets=[TopicPartition(TOPIC, 0, 7)], asynchronous=False)
    consumer.close()
    admin = AdminClient(quiet(node.address))
    admin.create_topics([NewTopic("made-meanwhile", 1, 1)])["made-meanwhile"].result(30)
    _, more = refusal(node)
    if more:
        sys.exit("producers were given room that is kept for metadata")
    sender.send(1000)
    sender.producer.poll(0)
    waiting = 2000 - len(sender.acknowledged)

    os.remove(taken)
    sender.wait("the producer goes on", lambda: len(sender.acknowledged) == 2000)
    if sender.errors or not waiting:
        sys.exit(f"{waiting} records waited, and the producer was told {sender.errors[:3]}")
    return f"{waiting} records waited for room", sender.acknowledged + acknowledged


def failed(disk, node):
    sender = begin(node)
    disk.tell(f"fail sync {TOPIC}-1")
    _, acknowledged = refusal(node)
    sender.wait("the node ends", lambda: node.process.poll() is not None)
    with open(node.log) as log:
        if node.process.returncode != 1 or f"cannot sync {disk.path}/{DIRECTORIES[0]}/{TOPIC}-1/" not in log.read():
            sys.exit(f"the node ended with {node.process.returncode}, see {node.log}")
    return "the node ended and named the file", sender.acknowledged + acknowledged


def half_failed(disk, node):
    sender = begin(node)
    places = [{int(name.rsplit("-", 1)[1]) for name in os.listdir(os.path.join(disk.path, directory))
               if name.startswith(TOPIC)} for directory in DIRECTORIES]
    disk.tell(f"fail sync /{DIRECTORIES[1]}")
    told = Sender(node, retries=0)

    def have_all_been_told():
        told.send(PARTITIONS - len(told.producer))
        return {partition for partition, _ in told.errors} == places[1]

    told.wait("the failed directory's partitions are refused", have_all_been_told)
    codes = {error.code() for _, error in told.errors}
    if not codes <= {KafkaError.KAFKA_STORAGE_ERROR, KafkaError.LEADER_NOT_AVAILABLE, KafkaError.NOT_LEADER_FOR_PARTITION}:
        sys.exit(f"the failed directory's partitions are refused with {codes}")
    before = len(told.acknowledged)
    told.send(1000)
    told.wait("every record is answered", lambda: not len(told.producer))
    served = {partition for partition, _, _ in told.acknowledged[before:]}
    if served != places[0] or node.process.poll() is not None:
        sys.exit(f"of {places[0]}, whose directory is well, {served} are served")
    if lost := missing(node, TOPIC, [record for record in sender.acknowledged if record[0] in places[0]]):
        sys.exit(f"{len(lost)} records cannot be read of the directory that is well")
    return f"partitions {places[1]} were refused, {places[0]} served", sender.acknowledged + told.acknowledged


# Each check, and how many log directories the node has in it.
QUESTIONS = {"full": (full, 1), "failed": (failed, 1), "half-failed": (half_failed, 2)}


def ask(milena, name, disk, folder):
    question, directories = QUESTIONS[name]
    directories = [os.path.join(disk.path, directory) for directory in DIRECTORIES[:directories]]
    with Node(milena, os.path.join(folder, "node.log"), *directories) as node:
        node.start()
        found, acknowledged = question(disk, node)
        disk.cut()
        node.kill()
        disk.power()
        node.start()
        if lost := missing(node, TOPIC, acknowledged):
            sys.exit(f"lost {len(lost)} of {len(acknowledged)}: {lost[:5]}")
    return f"{found}, {len(acknowledged)} acknowledged, all kept"


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--milena", required=True)
    parser.add_argument("--fault-disk", required=True)
    parser.add_argument("question", choices=list(QUESTIONS))
    options = parser.parse_args()
    return judged("failing-disk", lambda folder: FaultDisk(options.fault_disk, 0, folder),
                  lambda disk, folder: ask(options.milena, options.question, disk, folder))


if __name__ == "__main__":
    sys.exit(main())
