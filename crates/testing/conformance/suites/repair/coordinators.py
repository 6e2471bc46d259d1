"""Fills partitions of `__consumer_offsets` and `__transaction_state`, and verifies what the coordinators remember."""

from itertools import count

from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition

import wire
from cases import require, require_at_once
from cluster import results, until
from subjects import Subject

# Groups commit their offsets for this topic.
TOPIC = "load"
# Makes a batch about as large as in the other topics.
PADDING = 440


def name_for(prefix: str, partition: int, partitions: int) -> str:
    """A group or transactional ID whose coordinator uses this partition."""

    def partition_of(name: str) -> int:
        code = 0
        for character in name:
            code = (31 * code + ord(character)) % 2**32
        return min(code, 2**32 - code) % partitions

    return next(name for name in (f"{prefix}-{number}." for number in count()) if partition_of(name) == partition)


class Coordinator:
    def __init__(self, subject: Subject, partitions: int) -> None:
        self.subject, self.cluster, self.partitions = subject, subject.cluster, partitions
        # A deleted group has `None`.
        self.offsets: dict[str, int | None] = {}
        self.producers: dict[str, tuple[int, int]] = {}

    def address(self) -> str:
        leader, _ = wire.leaders(self.cluster.addresses[1])[self.subject.topic, self.subject.partition]
        require(leader > 0, "the partition has no leader")
        return self.cluster.addresses[leader]

    def write(self, step: int) -> None:
        if self.subject.case.target == "transactions":
            name = name_for(f"{step}".ljust(PADDING, "x"), self.subject.partition, self.partitions)
            self.producers[name] = until(lambda: wire.init_producer(self.address(), name))
            return
        name = name_for(f"group-{step}", self.subject.partition, self.partitions)
        commit = ConsumerGroupTopicPartitions(name, [TopicPartition(TOPIC, 0, step, "x" * PADDING)])

        def commit_offset() -> None:
            (result,) = results(self.cluster.admin.alter_consumer_group_offsets([commit]))
            require(not result.topic_partitions[0].error, f"cannot commit: {result.topic_partitions[0].error}")

        until(commit_offset)
        self.offsets[name] = step

    def delete_oldest_group(self) -> None:
        for name in list(self.offsets)[:1]:
            self.offsets[name] = None
            results(self.cluster.admin.delete_consumer_groups([name]))

    def verify(self) -> None:
        lost_keys = b" ".join(self.subject.written[offset].key or b"" for offset in self.subject.lost)
        address = self.address()
        for name, producer in self.producers.items():
            if name.encode() not in lost_keys:
                found = wire.describe_producer(address, name)
                require_at_once(found == producer, f"a transactional ID has producer {found} instead of {producer}")
        for name, offset in self.offsets.items():
            expected = -1 if offset is None or name.encode() in lost_keys else offset
            committed = wire.committed_offset(address, name, TOPIC)
            require_at_once(committed == expected, f"{name} has offset {committed} instead of {expected}")
