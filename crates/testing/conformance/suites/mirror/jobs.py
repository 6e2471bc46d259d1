"""An exactly-once job and a share group go through the drill's switchover, disaster and failback."""

import time

from confluent_kafka import Consumer, Producer, TopicPartition
from testkit import LIMIT, until

from nodes import Cluster, require
from records import read_all


def submit(cluster: Cluster, numbers: range) -> None:
    cluster.run("produce", "in", given="".join(f"{number}\n" for number in numbers))


def results(cluster: Cluster) -> list[int]:
    return [int(record[0]) for _, record in sorted(read_all(cluster.client, "out").items())]


def process(cluster: Cluster, last: int) -> None:
    """Copies the input to the output, one transaction for each record, until it has copied `last`."""
    group = {"group.id": "job", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer, producer = Consumer(cluster.client | group), Producer(cluster.client | {"transactional.id": "job"})
    producer.init_transactions(LIMIT)
    consumer.subscribe(["in"])
    while True:
        message = consumer.poll(LIMIT)
        require(message is not None and message.error() is None, f"the job has skipped {last}")
        assert message is not None
        value, offset = message.value() or b"", message.offset() or 0
        producer.begin_transaction()
        producer.produce("out", value)
        position = [TopicPartition("in", 0, offset + 1)]
        producer.send_offsets_to_transaction(position, consumer.consumer_group_metadata(), LIMIT)
        producer.commit_transaction(LIMIT)
        if int(value) == last:
            return consumer.close()


def work(cluster: Cluster, count: int) -> list[int]:
    delivered = cluster.run("consume", "in", "--share-group", "workers", "-n", count, "--max-time", "2m")
    return [int(line) for line in delivered.split()]


def await_offsets(cluster: Cluster, mirror: str) -> None:
    """Waits for a round that starts after this call."""
    start = time.monotonic()

    def has_run() -> bool:
        elapsed_ms = (time.monotonic() - start) * 1000
        syncs = cluster.json("mirror", "describe", mirror)["mirrors"][0]["syncs"]
        ages = [sync["last_round_age_ms"] for sync in syncs if sync["task"] == "offsets"]
        return all(age is not None and age < elapsed_ms for age in ages)

    until(f"mirror {mirror} has copied offsets", has_run)


def await_copy(cluster: Cluster, mirror: str) -> None:
    until(f"mirror {mirror} has no lag", lambda: [it["lag"] for it in cluster.partitions(mirror)] == [0, 0])


def switch(old: Cluster, back: str, new: Cluster, mirror: str) -> None:
    new.run("mirror", "stop", mirror, "--dry-run")
    old.run("mirror", "start", back, "--topics", ".*", "--yes")
    not_copied = new.json("mirror", "stop", mirror, "--yes")["not_copied"]
    require(not not_copied, f"the switchover has left out {not_copied}")


def drill_with_jobs() -> str:
    names = ("num.partitions", "replication.factor", "min.isr")
    single = {f"share.coordinator.state.topic.{name}": 1 for name in names}
    east, west = Cluster("jobs-east", more=dict(single)), Cluster("jobs-west", more=dict(single))
    for cluster in (east, west):
        cluster.start()
        cluster.run("cluster", "wait", "--ignore", "disk_full")
    for topic in ("in", "out"):
        east.run("topic", "create", topic, "--partitions", 1)
    east.run("config", "alter", "group", "workers", "--set", "share.auto.offset.reset=earliest")
    west.run("mirror", "create", "dr", "--source", east.bootstrap, "--topics", ".*")
    east.run("mirror", "create", "back", "--source", west.bootstrap)
    submit(east, range(4))
    worked = work(east, 4)
    submit(east, range(4, 20))
    process(east, 9)
    await_copy(west, "dr")

    switch(east, "back", west, "dr")
    process(west, 19)
    worked += work(west, 16)
    require(results(west) == worked == list(range(20)), f"after the switchover: {results(west)} and {worked}")

    # East gets the input, but not its results. Then west is lost.
    await_copy(east, "back")
    await_offsets(east, "back")
    east.run("mirror", "pause", "back", "--topics", "out")
    submit(west, range(20, 30))
    process(west, 29)
    await_offsets(east, "back")
    west.kill()
    east.run("mirror", "stop", "back", "--force", "--yes")
    process(east, 29)
    require(set(results(east)) == set(range(30)), f"after the disaster: {results(east)}")
    worked += work(east, 5)

    west.start()
    west.run("cluster", "wait", "--ignore", "disk_full,mirror_source_written")
    west.run("mirror", "start", "dr", "--yes")
    west.run("mirror", "recover", "dr", "--truncate", "--yes")
    before = results(east)
    switch(east, "back", west, "dr")
    submit(west, range(30, 35))
    process(west, 34)
    worked += work(west, 10)
    require(results(west) == [*before, *range(30, 35)], f"after the failback: {results(west)}")
    require(worked == list(range(35)), f"the share group has received {worked}")
    return f"35 inputs, of which the disaster repeated {len(before) - 30}"
