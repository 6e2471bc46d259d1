"""The partition of each case: what it should contain, its fault, and the checks of its replicas."""

import shutil
import zlib
from dataclasses import dataclass, field
from pathlib import Path

import faults
import logs
import wire
from cases import Case, Failure, require
from cluster import NODES, Cluster
from logs import Batch, Records, Segment
from store import overwrite

INTERNAL_TOPICS = {"offsets": "__consumer_offsets", "transactions": "__transaction_state"}
SEGMENT_BYTES = 2600
FILE_NAMES = {"epochs": "leader-epoch-checkpoint", "segments": "milena.segments"}


@dataclass(eq=False)
class Subject:
    case: Case
    cluster: Cluster
    topic: str
    partition: int
    # The preferred leader is first.
    replicas: list[int]
    # Every acknowledged record, including those that are aborted, superseded or lost.
    written: Records = field(default_factory=dict)
    timestamps: dict[int, int] = field(default_factory=dict)
    unacknowledged: int = 0
    produce_error: str | None = None
    aborted: set[int] = field(default_factory=set)
    lost: set[int] = field(default_factory=set)
    # The committed offsets that every replica has lost from its end. New records will reuse them.
    lost_end: range = range(0)
    # The leader's log before the fault.
    original: list[Batch] = field(default_factory=list)
    # Files other than segments, with their content after the fault.
    damaged: dict[Path, bytes | None] = field(default_factory=dict)

    @property
    def is_internal(self) -> bool:
        return self.case.target in INTERNAL_TOPICS

    @property
    def is_tiered(self) -> bool:
        return self.case.target in ("tiered", "remote", "remote-only")

    @property
    def is_compacted(self) -> bool:
        return self.is_internal or self.case.target in ("compacted", "sparse")

    @property
    def is_transactional(self) -> bool:
        return self.is_tiered or self.case.target == "transactional"

    @property
    def drops_tombstones(self) -> bool:
        """A backup can only bring a deleted key back once the tombstone is gone."""
        return self.case.target == "compacted" and self.case.file == "directory"

    @property
    def is_loaded(self) -> bool:
        """Half of the partitions stay idle, because a repair must not depend on appends."""
        is_chosen = self.case.fault == "none" or self.case.loses_end or zlib.crc32(str(self.case).encode()) % 2 == 0
        # The retry that tests the producer state must be of the newest batch, and appends rewrite the segment list.
        return is_chosen and not self.is_internal and self.case.file not in ("snapshot", "segments")

    def config(self) -> dict[str, str]:
        config = {"internal.segment.bytes": str(SEGMENT_BYTES)}
        if self.is_compacted:
            config |= {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}
        if self.case.target == "sparse" or self.case.fault in ("repeated", "masked"):
            # With the default interval, the index does not give away the offset of every batch.
            config["index.interval.bytes"] = "4096"
        if self.drops_tombstones:
            config["delete.retention.ms"] = "100"
        if self.is_tiered:
            local = 1 if self.case.target == "remote-only" else 4 * SEGMENT_BYTES
            config |= {"remote.storage.enable": "true", "local.retention.bytes": str(local)}
        return config

    def directory(self, node: int) -> Path:
        return self.cluster.data(node) / f"{self.topic}-{self.partition}"

    def backup(self, node: int) -> Path:
        return self.cluster.home / f"backup-{node}" / f"{self.topic}-{self.partition}"

    def back_up(self) -> None:
        for node in self.victims() if self.case.file == "directory" else []:
            shutil.copytree(self.directory(node), self.backup(node))

    def victims(self) -> list[int]:
        return {"leader": self.replicas[:1], "follower": self.replicas[1:2], "store": []}.get(
            self.case.victim, self.replicas
        )

    def end(self) -> int:
        return max(self.written.copy(), default=-1) + 1

    def compare(self, found: Records, start: int, end: int, *, is_committed: bool) -> None:
        """`found` must be exactly the records between these offsets, apart from those that compaction may remove."""
        written = {offset: record for offset, record in self.written.copy().items() if start <= offset < end}
        found = {offset: record for offset, record in found.items() if start <= offset < end}
        hidden = self.aborted if is_committed else set()
        required = written.keys() - hidden - self.lost
        if self.is_compacted:
            latest = {record.key: offset for offset, record in sorted(self.written.copy().items())}
            # A tombstone may only go after the records that it deletes.
            present = {record.key for record in found.values()}
            required &= {
                offset for key, offset in latest.items() if self.written[offset].value is not None or key in present
            }
        for what, offsets in [
            ("altered or unknown", {offset for offset, record in found.items() if written.get(offset) != record}),
            ("aborted", found.keys() & hidden),
            ("missing", required - found.keys()),
        ]:
            require(not offsets, f"{what} records at offsets {logs.ranges(offsets)}")

    def require_no_tombstones(self) -> None:
        for node in NODES:
            records = logs.data_records(logs.batches_of(logs.segments(self.directory(node))))
            require(all(record.value for record in records.values()), f"node {node} still has tombstones")

    def settle(self) -> None:
        """Fails until compaction and uploads have finished, and notes the log as it is then."""
        log = logs.segments(self.directory(self.replicas[0]))
        self.original = logs.batches_of(log)
        if self.is_internal:
            self.written = logs.data_records(self.original)
        for node in NODES if self.is_compacted and not self.is_internal else []:
            sealed = logs.data_records(logs.batches_of(logs.segments(self.directory(node))[:-1]))
            require(len({record.key for record in sealed.values()}) == len(sealed), "the log is not compacted")
        if self.is_tiered:
            for node in NODES:
                local = logs.segments(self.directory(node))
                size = sum(len(batch.data) for batch in logs.batches_of(local[1:]))
                require(local[0].base and size < int(self.config()["local.retention.bytes"]), "local retention is due")
            # Last, because listings keep the emulator from serving uploads.
            uploads = {Path(name).name[:20] for name in self.remote(".snapshot")}
            require(uploads >= {segment.path.stem for segment in log[:-1]}, "segments are not uploaded")
        self.verify_files()

    def remote(self, suffix: str) -> list[str]:
        return [name for name in self.cluster.store.names(self.topic) if name.endswith(suffix)]

    def inject(self) -> None:
        if self.case.victim == "store":
            self.inject_remote()
        destroyed: list[set[int]] = []
        for place, node in enumerate(self.victims()):
            directory = self.directory(node)
            if self.case.file == "directory":
                faults.damage_directory(directory, self.backup(node), self.case.fault)
            elif self.case.file == "older":
                faults.delete_older_files(logs.segments(directory)[-1].path)
            elif self.case.fault == "stranded" and node == self.replicas[-1]:
                for segment in logs.segments(directory)[-2:]:
                    segment.path.unlink()
            elif self.case.file in ("first", "middle", "active", "last"):
                destroyed.append(self.inject_log(logs.segments(directory), place if self.case.victim == "each" else 1))
            else:
                path = self.auxiliary_file(directory)
                self.damaged[path] = faults.damage_file(logs.read(path), self.case.file, self.case.fault)
                overwrite(path, self.damaged[path])
        if self.case.loses_end:
            self.lost_end = range(min(destroyed[0]) if destroyed else 0, self.end())
        elif len(destroyed) == len(NODES) and not self.is_tiered:
            self.lost = set.intersection(*destroyed)
            require(bool(self.lost) == self.case.loses_records, f"the fault destroys all copies of {self.lost}")

    def inject_log(self, log: list[Segment], place: int) -> set[int]:
        """Returns the offsets that this replica loses."""
        segment, batch = self.locate_fault(log, place)
        data, destroyed = faults.damage_log(logs.read(segment.path), segment.batches, batch, self.case.fault)
        overwrite(segment.path, data)
        if self.case.fault == "unlisted":
            segment.path.with_name(FILE_NAMES["segments"]).unlink()
        return {offset for batch in destroyed for offset in range(batch.first, batch.last + 1)}

    def locate_fault(self, log: list[Segment], place: int) -> tuple[Segment, Batch]:
        if self.case.file == "last":
            return log[-1], log[-1].batches[-1]
        # With these faults, each place is another segment instead of another batch.
        is_spread = self.case.fault in ("zeroed", "truncated", "deleted", "unlisted")
        segment = log[{"first": 0, "active": -1, "middle": 1 + place if is_spread else 2}[self.case.file]]
        require((segment is log[-1]) == (self.case.file == "active"), "the log has too few segments")
        batches = [batch for batch in segment.batches if not batch.is_control]
        index = {"repeated": -2, "masked": -2, "stranded": 1}.get(self.case.fault, 1 if is_spread else place)
        return segment, batches[min(index, len(batches) - 1)]

    def forget_lost_end(self) -> None:
        self.written = {offset: record for offset, record in self.written.items() if offset not in self.lost_end}
        self.original = [batch for batch in self.original if batch.last not in self.lost_end]

    def auxiliary_file(self, directory: Path) -> Path:
        if self.case.file in FILE_NAMES:
            return directory / FILE_NAMES[self.case.file]
        paths = [path for path in sorted(directory.glob(f"*.{self.case.file}")) if path.stat().st_size]
        require(paths, f"there is no .{self.case.file} file")
        return paths[-1 if self.case.file == "snapshot" else len(paths) // 2]

    def inject_remote(self) -> None:
        store, suffix = self.cluster.store, ".log" if self.case.file == "middle" else f".{self.case.file}"
        names = self.remote(suffix)
        # The replicas still have the newest segments, unless the target is remote-only.
        name = names[-2]
        original = store.read(name)
        if suffix == ".log":
            batches = logs.parse(original, name)
            store.write(name, faults.damage_log(original, batches, batches[1], self.case.fault)[0])
        else:
            store.write(name, faults.damage_file(original, self.case.file, self.case.fault))

    def verify_files(self) -> None:
        end = self.end()
        epochs = {offset: batch.epoch for batch in self.original for offset in batch.records}
        for node in NODES:
            try:
                log = logs.segments(self.directory(node))
                batches = logs.batches_of(log)
                start = log[0].base if self.is_tiered else 0
                require(start <= end + 1, f"the log starts at offset {start}")
                self.compare(logs.data_records(batches), start, end, is_committed=False)
                for batch in batches:
                    require(
                        epochs.get(batch.last, batch.epoch) == batch.epoch, f"offset {batch.last} has another epoch"
                    )
                logs.verify_indexes(log)
                logs.verify_epochs(self.directory(node), batches)
                self.verify_replaced(self.directory(node))
            except Failure as error:
                raise Failure(f"node {node}: {error}") from None

    def verify_replaced(self, directory: Path) -> None:
        for path, content in self.damaged.items():
            # A producer snapshot is only a cache, so deleting a corrupt one is a repair too.
            if path.parent == directory and (self.case.file != "snapshot" or path.exists()):
                require(logs.read(path) != content, f"{path.name} is still corrupt")

    def fetch(self, node: int, offset: int) -> wire.Fetched:
        return wire.fetch(self.cluster.addresses[node], self.topic, self.partition, offset)

    def verify_fetches(self) -> None:
        """Reads each replica, as a consumer in its rack would."""
        end = self.end()
        for node in NODES:
            start = logs.segments(self.directory(node))[0].base if self.is_tiered else 0
            offset, found = start, Records()
            while offset < end:
                fetched = self.fetch(node, offset)
                require(fetched.batches, f"node {node} returns no records and error {fetched.error} at offset {offset}")
                require(fetched.batches[-1].last >= offset, f"node {node} returns only records before offset {offset}")
                offset, found = fetched.batches[-1].last + 1, found | fetched.committed()
            try:
                self.compare(found, start, end, is_committed=True)
            except Failure as error:
                raise Failure(f"node {node} returns {error}") from None
