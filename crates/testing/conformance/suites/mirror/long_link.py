"""Measures one partition over a link with 70 ms of round-trip time, beside a bare TCP connection.

Arguments: the milena binary, an empty directory, and three empty strings. Run it under `unshare -n`, with `../python`
in PYTHONPATH. A TUN device reflects packets after a delay, so TCP's windows behave as they do between regions.
"""

import collections
import fcntl
import os
import select
import socket
import statistics
import struct
import threading
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from testkit import free_port, kill_servers, run, until

from nodes import Cluster

ONE_WAY_SECONDS, VOLUME = 0.035, 600_000_000
NEAR, FAR = "10.9.0.1", "10.9.0.2"
TUNSETIFF, TUN_WITHOUT_HEADER = 0x400454CA, 0x1001


def start_link() -> None:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", b"far", TUN_WITHOUT_HEADER))
    run("ip", "link", "set", "lo", "up")
    run("ip", "address", "add", f"{NEAR}/24", "dev", "far")
    run("ip", "link", "set", "far", "up", "mtu", 32000, "txqueuelen", 10000)
    if os.fork():
        return
    parent, queue = os.getppid(), collections.deque[tuple[float, bytes]]()
    while os.getppid() == parent:
        if select.select([device], [], [], max(0, queue[0][0] - time.monotonic()) if queue else 1)[0]:
            packet = os.read(device, 65536)
            # Swapping the addresses leaves the checksums valid.
            queue.append(
                (time.monotonic() + ONE_WAY_SECONDS, packet[:12] + packet[16:20] + packet[12:16] + packet[20:])
            )
        while queue and queue[0][0] <= time.monotonic():
            os.write(device, queue.popleft()[1])
    os._exit(0)


def bare_rate() -> float:
    with socket.create_server((NEAR, free_port())) as server:
        client = socket.create_connection((FAR, server.getsockname()[1]))
        threading.Thread(target=server.accept()[0].sendall, args=[bytes(VOLUME)], daemon=True).start()
    started, received = time.monotonic(), 0
    while received < VOLUME:
        received += len(client.recv(1 << 20))
    return VOLUME / (time.monotonic() - started)


def behind_link(cluster: Cluster, listener: str) -> Cluster:
    """Lets others reach one listener of each node only through the link."""
    for path in cluster.home.glob("*.properties"):
        lines = path.read_text().splitlines(keepends=True)
        hosts = [FAR if line.startswith("advertised") else "0.0.0.0" for line in lines]
        edited = (line.replace(f"{listener}://127.0.0.1", f"{listener}://{host}") for line, host in zip(lines, hosts))
        path.write_text("".join(edited))
    cluster.start()
    return cluster


def fill(cluster: Cluster, *options: object) -> None:
    cluster.run("topic", "create", "bulk", "--replication-factor", 1, *options)
    producer, value = Producer(cluster.client | {"queue.buffering.max.kbytes": 1 << 20}), os.urandom(100_000)
    for _ in range(VOLUME // len(value)):
        producer.produce("bulk", value)
    producer.flush()


def copy_rate(cluster: Cluster, node: int) -> float:
    """Bytes per second, from the creation of the replica until it has everything."""
    directory = cluster.home / f"data-{node}/bulk-0"
    while not directory.exists():
        time.sleep(0.01)
    started = time.monotonic()
    while sum(path.stat().st_size for path in directory.glob("*.log")) < VOLUME:
        time.sleep(0.01)
    return VOLUME / (time.monotonic() - started)


def lag_p99(source: Cluster, destination: Cluster) -> float:
    """From the append at the source until a consumer of the destination has the record, at 200 records per second."""
    source.run("topic", "create", "live", "--config", "message.timestamp.type=LogAppendTime")
    until(
        "live is mirrored", lambda: any(it["topic"] == "live" and it["lag"] == 0 for it in destination.partitions("dr"))
    )
    producer, consumer = Producer(source.client | {"linger.ms": 0}), Consumer(destination.client | {"group.id": "lag"})
    consumer.assign([TopicPartition("live", 0, 0)])
    lags, due = list[float](), time.monotonic()
    while len(lags) < 3000:
        if time.monotonic() >= due:
            producer.produce("live", b"x")
            due += 0.005
        if (record := consumer.poll(0.001)) is not None:
            lags.append(time.time() * 1000 - record.timestamp()[1])
    return statistics.quantiles(lags[500:], n=100)[-1]


def measure() -> None:
    bare = bare_rate()
    print(f"Bare TCP connection: {bare / 1e6:.0f} MB/s")
    stretched = behind_link(Cluster("stretched", 2), "INTERNAL")
    fill(stretched)
    owner = 1 if (stretched.home / "data-1/bulk-0").exists() else 2
    words = ["topic", "replicas", "bulk", "--replication-factor", 2, "--max", "10GiB", "--yes"]
    threading.Thread(target=stretched.run, args=words, daemon=True).start()
    rate = copy_rate(stretched, 3 - owner)
    print(f"Follower: {rate / 1e6:.0f} MB/s ({rate / bare:.0%})")
    source, destination = behind_link(Cluster("source"), "CLIENT"), Cluster("destination")
    destination.start()
    fill(source)
    destination.run("mirror", "create", "dr", "--source", source.bootstrap, "--topics", ".*")
    rate = copy_rate(destination, 1)
    print(f"Mirror: {rate / 1e6:.0f} MB/s ({rate / bare:.0%})")
    print(f"Mirror lag, p99: {lag_p99(source, destination):.0f} ms")


start_link()
try:
    measure()
finally:
    kill_servers()
