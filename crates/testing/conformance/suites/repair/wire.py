"""Requests that librdkafka cannot send to a broker of our choice."""

import socket
import struct
from dataclasses import dataclass

import logs
from cases import Failure, require, require_at_once
from logs import Batch, Reader, Records

PRODUCE, FETCH, METADATA, OFFSET_FETCH, INIT_PRODUCER_ID, DESCRIBE_TRANSACTIONS = 0, 1, 3, 9, 22, 65
KAFKA_STORAGE_ERROR, TRANSACTIONAL_ID_NOT_FOUND = 56, 105
TIMEOUT_SECONDS = 30


@dataclass(frozen=True)
class Fetched:
    error: int
    # The producer ID and first offset of each aborted transaction.
    aborted: list[tuple[int, int]]
    batches: list[Batch]

    def committed(self) -> Records:
        """What a consumer with read_committed delivers."""
        pending, aborting, kept = sorted(self.aborted, key=lambda aborted: aborted[1]), set(), []
        for batch in self.batches:
            while pending and pending[0][1] <= batch.last:
                aborting.add(pending.pop(0)[0])
            if batch.is_abort:
                aborting.discard(batch.producer)
            elif not (batch.attributes & logs.TRANSACTIONAL and batch.producer in aborting):
                kept.append(batch)
        return logs.data_records(kept)


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def one_partition(topic: str, partition: int) -> bytes:
    return struct.pack(">i", 1) + string(topic) + struct.pack(">ii", 1, partition)


def call(address: str, api: int, version: int, body: bytes) -> Reader:
    host, port = address.split(":")
    request = struct.pack(">hhi", api, version, 1) + string("matrix") + body
    try:
        with socket.create_connection((host, int(port)), TIMEOUT_SECONDS) as connection:
            connection.sendall(struct.pack(">i", len(request)) + request)
            with connection.makefile("rb") as stream:
                size = int.from_bytes(stream.read(4), "big")
                response = Reader(stream.read(size))
    except OSError as error:
        raise Failure(f"request {api} to {address}: {error}") from None
    require(0 < size == len(response.data), f"{address} closed the connection during request {api}")
    response.take(4)
    return response


def fetch(address: str, topic: str, partition: int, offset: int) -> Fetched:
    """A consumer's Fetch with read_committed, in the first version that followers serve."""
    body = struct.pack(">iiiibii", -1, 100, 1, 1 << 20, 1, 0, -1) + one_partition(topic, partition)
    response = call(address, FETCH, 11, body + struct.pack(">iqqii", -1, offset, -1, 1 << 20, 0) + string(""))
    response.take(10 + len(one_partition(topic, partition)))
    error = response.number(2)
    response.take(24)
    aborted = [(response.number(8), response.number(8)) for _ in range(response.number(4))]
    response.take(4)
    data = response.take(max(response.number(4), 0))
    return Fetched(error, aborted, logs.parse(data, f"the response for offset {offset}", may_be_cut=True))


def produce(address: str, topic: str, partition: int, batch: Batch) -> int:
    """Sends a stored batch again; returns the offset that the broker acknowledges."""
    data = struct.pack(">qii", 0, len(batch.data) - logs.LENGTH_END, -1) + batch.data[16:]
    body = struct.pack(">hhi", -1, -1, 10_000) + one_partition(topic, partition) + struct.pack(">i", len(data)) + data
    response = call(address, PRODUCE, 3, body)
    response.take(len(one_partition(topic, partition)))
    require((error := response.number(2)) == 0, f"Produce returns error {error}")
    return response.number(8)


def leaders(address: str) -> dict[tuple[str, int], tuple[int, int]]:
    """The leader and the size of the ISR of each partition, according to this broker."""
    response, found = call(address, METADATA, 1, struct.pack(">i", -1)), {}
    for _ in range(response.number(4)):
        response.take(4)
        response.take(response.number(2) + 4)
        response.take(max(response.number(2), 0))
    response.take(4)
    for _ in range(response.number(4)):
        response.take(2)
        topic = response.take(response.number(2)).decode()
        response.take(1)
        for _ in range(response.number(4)):
            _error, partition, leader = response.number(2), response.number(4), response.number(4)
            response.take(4 * response.number(4))
            found[topic, partition] = leader, len(response.take(4 * response.number(4))) // 4
    return found


def committed_offset(address: str, group: str, topic: str) -> int:
    response = call(address, OFFSET_FETCH, 1, string(group) + one_partition(topic, 0))
    response.take(len(one_partition(topic, 0)))
    offset = response.number(8)
    response.take(max(response.number(2), 0))
    require((error := response.number(2)) == 0, f"OffsetFetch returns error {error}")
    return offset


def init_producer(address: str, transactional_id: str) -> tuple[int, int]:
    """Returns the producer ID and epoch."""
    response = call(address, INIT_PRODUCER_ID, 1, string(transactional_id) + struct.pack(">i", 60_000))
    response.take(4)
    require((error := response.number(2)) == 0, f"InitProducerId returns error {error}")
    return response.number(8), response.number(2)


def describe_producer(address: str, transactional_id: str) -> tuple[int, int]:
    """Returns the producer ID and epoch."""
    size = len(transactional_id) + 1
    length = bytes([size]) if size < 128 else bytes([size & 127 | 128, size >> 7])
    response = call(address, DESCRIBE_TRANSACTIONS, 0, b"\0\2" + length + transactional_id.encode() + b"\0")
    response.take(6)
    require_at_once((error := response.number(2)) != TRANSACTIONAL_ID_NOT_FOUND, "a transactional ID is missing")
    require(error == 0, f"DescribeTransactions returns error {error}")
    for _id_and_state in range(2):
        response.take(response.unsigned_varint() - 1)
    response.take(12)
    return response.number(8), response.number(2)
