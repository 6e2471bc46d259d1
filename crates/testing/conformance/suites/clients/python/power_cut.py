"""Do acknowledged changes survive a power cut?

A node runs on a disk of disks.py. We cut the power of the disk while a producer sends without pause to a topic with
`milena.durability=power-loss`, a group commits offsets, and a config changes again and again. Then we kill the node,
mount the disk again and start the node. Everything acknowledged before the cut must be there: records at their offsets,
and the commit and the config no older than acknowledged.

Later acknowledgements count only if the disk fails all at once: on a machine without power, no program would see a sync
succeed.

    power_cut.py --milena PATH --fs ext4|xfs|fuse --cuts N [--fault-disk PATH] [--seed N] [--durability NAME]
                 [--leave DIR]

Needs confluent-kafka. ext4 and XFS also need root, mkfs and a free loop device; FUSE needs the program `fault-disk`.
The exit status is 0 if nothing is missing, 77 if this machine cannot run the check, and another value otherwise.
"""

import argparse
import os
import random
import shutil
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import (AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic,
                                   ResourceType)

from disks import FaultDisk, LoopDisk, judged
from nodes import Node, missing, quiet

TOPIC = "kept"
PARTITIONS = 4
# The config to change. Its value starts here, so that no record becomes too old.
CONFIG = "retention.ms"
FIRST_VALUE = 10**12
WAIT_TIMEOUT = 60


class Records:
    """A producer that always has requests in flight."""

    def __init__(self, node, cycle, chance):
        # An idempotent producer retries, and its partitions must remember its state.
        kind = chance.choice([{"retries": 0}, {"enable.idempotence": True}])
        self.producer = Producer({**quiet(node.address), "acks": "all", "linger.ms": chance.choice([0, 0, 2]), **kind})
        self.cycle, self.chance, self.sent, self.acknowledged = cycle, chance, 0, []

    def _delivered(self, error, message):
        if error is None:
            self.acknowledged.append((message.partition(), message.offset(), message.value()))

    def go_on(self):
        if len(self.producer) < 200:
            value = b"%d-%d-" % (self.cycle, self.sent) + b"x" * self.chance.randrange(0, 900)
            self.producer.produce(TOPIC, value, partition=self.chance.randrange(PARTITIONS), on_delivery=self._delivered)
            self.sent += 1
            self.producer.poll(0)
        else:
            # The client truncates timeouts to milliseconds, so a shorter one would spin.
            self.producer.poll(0.001)

    def close(self):
        self.producer.poll(0.1)
        self.producer.purge()
        self.producer.flush(0.2)


class Numbers:
    """A committed offset and a config that only grow. Both are durable once acknowledged, whatever the topic says."""

    def __init__(self):
        self.last, self.commit, self.config = 0, 0, 0

    def begin(self, node):
        self.consumer = Consumer({**quiet(node.address), "group.id": "numbers", "enable.auto.commit": False,
                                  "on_commit": self._committed})
        self.admin = AdminClient(quiet(node.address))
        self.is_committing, self.changed = False, None

    def _committed(self, error, partitions):
        self.is_committing = False
        if error is None and partitions[0].error is None:
            self.commit = partitions[0].offset

    def go_on(self):
        self.consumer.poll(0)
        if not self.is_committing:
            self.is_committing = True
            self.last += 1
            self.consumer.commit(offsets=[TopicPartition(TOPIC, 0, self.last)], asynchronous=True)
        if self.changed is None or self.changed[1].done():
            if self.changed is not None and self.changed[1].exception() is None:
                self.config = self.changed[0]
            self.last += 1
            entry = ConfigEntry(CONFIG, str(FIRST_VALUE + self.last), incremental_operation=AlterConfigOpType.SET)
            resource = ConfigResource(ResourceType.TOPIC, TOPIC, incremental_configs=[entry])
            self.changed = self.last, self.admin.incremental_alter_configs([resource])[resource]

    def check(self, node):
        """Returns what is older than it was when it was acknowledged."""
        consumer = Consumer({**quiet(node.address), "group.id": "numbers"})
        commit = consumer.committed([TopicPartition(TOPIC, 0)], timeout=30)[0].offset
        consumer.close()
        resource, admin = ConfigResource(ResourceType.TOPIC, TOPIC), AdminClient(quiet(node.address))
        configs = admin.describe_configs([resource])[resource].result(30)
        config = int(configs[CONFIG].value) - FIRST_VALUE
        if commit < self.commit or config < self.config:
            return [f"commit {self.commit} is {commit}, config {self.config} is {config}"]
        return []


def work_until_cut(node, disk, records, numbers, chance):
    """Works until the power is gone and the node is dead; returns what was acknowledged before."""
    numbers.begin(node)
    deadline = time.monotonic() + WAIT_TIMEOUT
    # Wait until there is something of each kind to lose.
    enough, before = chance.randrange(20, 200), numbers.last
    while len(records.acknowledged) < enough or min(numbers.commit, numbers.config) <= before:
        records.go_on()
        numbers.go_on()
        if time.monotonic() > deadline:
            sys.exit(f"only {len(records.acknowledged)} records, commit {numbers.commit} and config {numbers.config} of "
                     f"{numbers.last} are acknowledged after {WAIT_TIMEOUT} s; see {node.log}")
    until = time.monotonic() + chance.random() * 0.2
    while time.monotonic() < until:
        records.go_on()
        numbers.go_on()
    records.producer.poll(0)
    kept = len(records.acknowledged)
    disk.cut()
    until = time.monotonic() + chance.random() * 0.1
    while time.monotonic() < until:
        records.go_on()
    node.kill()
    records.close()
    return records.acknowledged if disk.cut_is_sharp else records.acknowledged[:kept]


def question(options, disk, folder):
    chance = random.Random(options.seed)
    numbers, everything, sent = Numbers(), [], 0
    with Node(options.milena, os.path.join(folder, "node.log"), os.path.join(disk.path, "data")) as node:
        node.start()
        config = {"milena.durability": options.durability, "segment.bytes": str(1 << 20), "segment.ms": "2000"}
        topic = NewTopic(TOPIC, PARTITIONS, 1, config={**config, CONFIG: str(FIRST_VALUE)})
        admin = AdminClient(quiet(node.address))
        admin.create_topics([topic])[TOPIC].result(30)

        def keep(lost, when):
            if lost:
                shutil.copytree(disk.path, os.path.join(folder, "found"))
                sys.exit(f"{when} (seed {options.seed}) {len(lost)} are gone: {lost[:5]}; see {folder}")

        for cycle in range(options.cuts):
            records = Records(node, cycle, chance)
            acknowledged = work_until_cut(node, disk, records, numbers, chance)
            disk.power()
            node.start()
            keep(missing(node, TOPIC, acknowledged) + numbers.check(node), f"after cut {cycle} of {len(acknowledged)}")
            sent += records.sent
            everything.extend(acknowledged)
        keep(missing(node, TOPIC, everything), f"in the end of {len(everything)}")
        if options.leave:
            node.stop()
            shutil.copytree(os.path.join(disk.path, "data"), options.leave)
    return (f"{options.cuts} cuts, {sent} records sent, {len(everything)} acknowledged, {numbers.last} commits and "
            f"configs, all kept")


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--milena", required=True)
    parser.add_argument("--fs", choices=["ext4", "xfs", "fuse"], required=True)
    parser.add_argument("--fault-disk", help="the program, for fuse")
    parser.add_argument("--cuts", type=int, required=True)
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--leave", help="where the data directory is copied to in the end")
    parser.add_argument("--durability", default="power-loss", help="another must lose something")
    options = parser.parse_args()

    def make_disk(folder):
        if options.fs == "fuse":
            return FaultDisk(options.fault_disk, options.seed, folder)
        return LoopDisk(options.fs, folder)

    return judged("power-cut", make_disk, lambda disk, folder: question(options, disk, folder))


if __name__ == "__main__":
    sys.exit(main())
