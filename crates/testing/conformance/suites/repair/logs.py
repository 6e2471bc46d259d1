"""Parses and verifies Kafka's file formats, independently of Milena's code. Batches must be uncompressed."""

import struct
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from crc32c import crc32c

from cases import Failure, require

HEADER = struct.Struct(">qiibIhiqqqhii")
# The length field of a batch does not count itself and the base offset.
LENGTH_END = 12
CRC_END = 21
TRANSACTIONAL, CONTROL = 0x10, 0x20
ABORT_MARKER = b"\0\0\0\0"


@dataclass(frozen=True)
class Record:
    key: bytes | None
    value: bytes | None


Records = dict[int, Record]


@dataclass(frozen=True)
class Batch:
    position: int
    data: bytes
    first: int
    last: int
    epoch: int
    attributes: int
    max_timestamp: int
    producer: int
    records: Records

    @property
    def end(self) -> int:
        return self.position + len(self.data)

    @property
    def is_control(self) -> bool:
        return bool(self.attributes & CONTROL)

    @property
    def is_abort(self) -> bool:
        return self.is_control and any(record.key == ABORT_MARKER for record in self.records.values())


@dataclass(frozen=True)
class Segment:
    path: Path
    batches: list[Batch]

    @property
    def base(self) -> int:
        return int(self.path.stem)


class Reader:
    def __init__(self, data: bytes) -> None:
        self.data, self.position = data, 0

    def take(self, count: int) -> bytes:
        self.position += count
        require(self.position <= len(self.data), "the data ends early")
        return self.data[self.position - count : self.position]

    def number(self, size: int) -> int:
        return int.from_bytes(self.take(size), "big", signed=True)

    def unsigned_varint(self) -> int:
        value = shift = 0
        while (byte := self.take(1)[0]) > 127:
            value, shift = value | (byte & 127) << shift, shift + 7
        return value | byte << shift

    def varint(self) -> int:
        value = self.unsigned_varint()
        return (value >> 1) ^ -(value & 1)

    def varint_bytes(self) -> bytes | None:
        return None if (size := self.varint()) < 0 else self.take(size)


def parse(data: bytes, name: str, *, may_be_cut: bool = False) -> list[Batch]:
    """The batches of a file, or of a Fetch response, which may end within a batch."""
    batches: list[Batch] = []
    position = 0
    while position < len(data):
        end = position + LENGTH_END + int.from_bytes(data[position + 8 : position + LENGTH_END], "big")
        if end > len(data) and may_be_cut:
            break
        require(position + HEADER.size <= end <= len(data), f"{name} has a bad length at byte {position}")
        first, _, epoch, _, crc, attributes, delta, _, time, producer, _, _, count = HEADER.unpack_from(data, position)
        require(crc == crc32c(data[position + CRC_END : end]), f"{name} has a bad CRC at byte {position}")
        body, records = Reader(data[position + HEADER.size : end]), {}
        for _ in range(count):
            record = Reader(body.take(body.varint()))
            _attributes, _timestamp, offset = record.take(1), record.varint(), first + record.varint()
            records[offset] = Record(record.varint_bytes(), record.varint_bytes())
        batches.append(
            Batch(position, data[position:end], first, first + delta, epoch, attributes, time, producer, records)
        )
        position = end
    return batches


def read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        raise Failure(f"{path.name} is missing") from None


def segments(directory: Path) -> list[Segment]:
    found = [Segment(path, parse(read(path), path.name)) for path in sorted(directory.glob("*.log"))]
    require(found, "there is no segment")
    for before, after in pairwise(batches_of(found)):
        require(before.last < after.first, f"offset {after.first} follows offset {before.last}")
    return found


def batches_of(log: list[Segment]) -> list[Batch]:
    return [batch for segment in log for batch in segment.batches]


def data_records(batches: list[Batch]) -> Records:
    return {offset: record for batch in batches if not batch.is_control for offset, record in batch.records.items()}


def verify_indexes(log: list[Segment]) -> None:
    """Sealed segments must have their indexes. The topics have an entry for every batch but the first."""
    for segment in log[:-1]:
        if len(segment.batches) < 2:
            continue
        places = {batch.position: batch.first for batch in segment.batches}
        ends = {batch.last for batch in segment.batches}
        for relative, position in entries(segment.path.with_suffix(".index"), ">ii", may_be_empty=True):
            is_valid = segment.base + relative in ends and places.get(position, 1 << 62) <= segment.base + relative
            require(is_valid, f"{segment.path.stem}.index has a wrong entry")
        times = entries(segment.path.with_suffix(".timeindex"), ">qi")
        maxima = {batch.max_timestamp for batch in segment.batches}
        is_valid = all(time in maxima for time, _ in times) and times[-1][0] == max(maxima)
        require(is_valid, f"{segment.path.stem}.timeindex has a wrong entry, or lacks the last")
    # Milena writes the active segment's indexes when it seals the segment.
    for segment in log[:-1]:
        path = segment.path.with_suffix(".txnindex")
        listed = [entry[3] for entry in entries(path, ">hqqqq", may_be_empty=True)] if path.exists() else []
        markers = [batch.last for batch in segment.batches if batch.is_abort]
        require(listed == markers, f"{path.name} lists the abort markers {listed} instead of {markers}")


def entries(path: Path, layout: str, *, may_be_empty: bool = False) -> list[tuple[int, ...]]:
    data = read(path)
    require(len(data) % struct.calcsize(layout) == 0 and (data or may_be_empty), f"{path.name} has {len(data)} bytes")
    return list(struct.iter_unpack(layout, data))


def verify_epochs(directory: Path, batches: list[Batch]) -> None:
    try:
        _version, count, *lines = read(directory / "leader-epoch-checkpoint").decode().splitlines()
        starts = [(int(epoch), int(start)) for epoch, start in map(str.split, lines)]
        require(len(starts) == int(count), "leader-epoch-checkpoint is incomplete")
    except ValueError:
        raise Failure("leader-epoch-checkpoint is malformed") from None
    for batch in batches:
        listed = max((epoch for epoch, start in starts if start <= batch.last), default=None)
        require(listed == batch.epoch, f"offset {batch.last} has epoch {batch.epoch}, the checkpoint says {listed}")


def ranges(offsets: set[int]) -> str:
    firsts = sorted(offset for offset in offsets if offset - 1 not in offsets)
    lasts = sorted(offset for offset in offsets if offset + 1 not in offsets)
    return ",".join(f"{first}-{last}" for first, last in zip(firsts, lasts, strict=True))
