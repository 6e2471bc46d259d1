"""A key's row and its later record are in different partitions, as after partitions were added."""

import json
import time
from dataclasses import replace
from functools import partial

from testkit import until

from drift import event
from engines import listed, sync
from programs import Record, Site, expect, plain, send

PLACE = ("--warehouse", "moved")
CREATED = {"op": "c", "after": {"id": 1}}
# The modes, and what replaces or deletes a row in each.
LATER_RECORDS = [("upsert", None), ("debezium", {"op": "d"}), ("debezium", CREATED)]


def view(mode: str, topic: str) -> str:
    return f"{'latest' if mode == 'upsert' else mode}.{topic}"


def causes_after_sync(site: Site, topic: str, mode: str = "upsert") -> list[str]:
    sync(site, topic, "--mode", mode, *PLACE)
    return [problem["cause"] for problem in listed(site, f"{topic}_latest", *PLACE)["problems"]]


def has_rows(site: Site, source: str) -> bool:
    return bool(site.answer(f"SELECT 1 FROM {source}")[0])


def expect_flag(site: Site, topic: str, mode: str, is_moved: bool) -> None:
    """Partition 1 has a row that is not synced yet."""
    warnings = site.answer(f"SELECT kafka_key FROM {view(mode, topic)} WHERE kafka_partition = 1", *PLACE)[1]
    expect(f"{topic} in SQL: {warnings}", "has a row in partition 1" in warnings, is_moved)
    causes = causes_after_sync(site, topic, mode)
    expect(f"the problems of {topic}", causes, ["key_in_two_partitions"] if is_moved else [])


def open_transactions(site: Site) -> None:
    """A key's later record is synced first, because an open transaction holds back its row."""
    for number, (mode, later) in enumerate(LATER_RECORDS):
        for key, is_moved in [('{"id":1}', True), ('{"id":2}', False)]:
            topic = f"moved{number}_{int(is_moved)}"
            site.create(topic, 2)
            site.write(topic, [plain(CREATED, '{"id":0}')])
            # An earlier delete in the row's own partition must not hide the later one.
            site.write(topic, [plain(None, '{"id":1}', 1)])
            expect(f"{topic} at first", causes_after_sync(site, topic, mode), [])
            producer = site.producer(transactional_id=topic)
            producer.init_transactions()
            producer.begin_transaction()
            send(producer, topic, [plain(CREATED, '{"id":1}', 1)])
            site.write(topic, [plain(later, key)])
            expect(f"{topic} without the row", causes_after_sync(site, topic, mode), [])
            producer.commit_transaction()
            until("the transaction is visible", partial(has_rows, site, f"{topic} WHERE kafka_partition = 1"))
            expect_flag(site, topic, mode, is_moved)


def late_rows(site: Site) -> None:
    """The row reaches the topic after the table has caught up, and after the topic has lost the delete."""
    now = time.time_ns() // 1_000_000
    for number, (mode, delete) in enumerate(LATER_RECORDS[:2]):
        # A newer row has created the key again.
        for timestamp in [now - 1, now, now + 1]:
            topic = f"late{number}_{timestamp - now + 1}"
            site.create(topic, 2)
            site.write(topic, [plain(CREATED, '{"id":0}'), plain(delete, '{"id":1}', 0, now)])
            site.write(topic, [plain(None, '{"id":1}', 1, now)])
            expect(f"{topic} without the row", causes_after_sync(site, topic, mode), [])
            site.run("topic", "trim", topic, "--all", "--yes")
            site.write(topic, [plain(CREATED, '{"id":1}', 1, timestamp)])
            expect_flag(site, topic, mode, timestamp <= now)


def removed_key_file(site: Site) -> None:
    """Another engine has taken the file of deleted keys for an orphan."""
    site.create("swept", 2)
    site.write("swept", [plain(CREATED, "0"), plain(None, "1")])
    expect("with the file", causes_after_sync(site, "swept"), [])
    [file] = (site.home / "moved/kafka/swept_latest/metadata").glob("*.parquet")
    file.unlink()
    site.write("swept", [plain(CREATED, "1", 1, time.time_ns() // 1_000_000 - 3_600_000)])
    rows, warnings = site.answer("SELECT kafka_key FROM latest.swept", *PLACE)
    expect(warnings, (len(rows), "the check for moved keys failed" in warnings), (2, True))
    expect("without the file", causes_after_sync(site, "swept"), ["unchecked_keys"])


def during_a_repair(site: Site) -> None:
    """Pruning deletes the rows from before a snapshot, but not a newer one whose key moves."""
    site.create("repaired", 2)
    start = time.time_ns() // 1_000_000 - 60_000

    def causes(second: int, *records: Record) -> list[str]:
        site.write("repaired", [replace(record, timestamp=start + 1000 * second) for record in records])
        return causes_after_sync(site, "repaired", "debezium")

    expect("before the snapshot", causes(0, event("c", 1), event("c", 2)), [])
    snapshot = [event("r", 1, "first"), event("r", 2, "last", partition=1)]
    expect("a key that the snapshot moves", causes(10, *snapshot), ["not_in_snapshot"])
    expect("its next change", causes(20, event("u", 2, partition=1)), ["not_in_snapshot"])
    expect("a key that moves after it", causes(30, event("d", 1, partition=1)), ["key_in_two_partitions"])


def earlier_release(site: Site) -> None:
    """Its writer only logged a warning, so the table has no problem and no record of a check."""
    site.create("inherited", 2)
    site.write("inherited", [plain(CREATED, "1"), plain(CREATED, "1", 1)])
    expect("two rows", causes_after_sync(site, "inherited"), ["key_in_two_partitions"])
    dismiss = ("table", "dismiss", "inherited_latest", "--yes", *PLACE)
    site.run(*dismiss)
    for path in (site.home / "moved/kafka/inherited_latest/metadata").glob("*.json"):
        path.write_text(path.read_text().replace("has_checked_keys", "unknown"))
    expect("after an upgrade", causes_after_sync(site, "inherited"), ["key_in_two_partitions"])
    site.run(*dismiss)
    expect("the check runs once", causes_after_sync(site, "inherited"), [])


def downgrade(site: Site) -> None:
    """An earlier release commits once more, and leaves the problems out of its snapshot."""
    site.create("downgraded", 2)
    site.write("downgraded", [plain(CREATED, "1"), plain(None, "1", 1)])
    expect("before the downgrade", causes_after_sync(site, "downgraded"), ["key_in_two_partitions"])
    for path in (site.home / "moved/kafka/downgraded_latest/metadata").glob("*.json"):
        metadata = json.loads(path.read_text())
        for snapshot in metadata.get("snapshots", []):
            del snapshot["summary"]["milena.drift"]
        path.write_text(json.dumps(metadata))
    site.write("downgraded", [plain(CREATED, "2")])
    expect("after the next upgrade", causes_after_sync(site, "downgraded"), ["key_in_two_partitions"])

    table = site.home / "moved/kafka/downgraded_latest"
    foreign = table / "metadata/visits.tmp"
    for path in [table / "metadata/v9.metadata.jsonAbC123.tmp", foreign]:
        path.touch()
    site.run("table", "delete", "downgraded_latest", "--yes", *PLACE)
    expect("what is left of a killed writer's table", list(table.rglob("*.*")), [foreign])


def compacted_tombstone(site: Site) -> None:
    """The topic loses the tombstone before it is synced, and keeps the row. The site's log cleaner must run often."""
    configs = ["cleanup.policy=compact", "delete.retention.ms=0", "segment.ms=1", "min.cleanable.dirty.ratio=0"]
    for topic, partitions, causes in [("grown", 1, ["missed_tombstones"]), ("fixed", 2, [])]:
        site.create(topic, partitions, *configs)
        site.write(topic, [plain(CREATED, "1")])
        expect(f"{topic} at first", causes_after_sync(site, topic), [])
        if partitions == 1:
            site.run("topic", "alter", topic, "--partitions", "2", "--yes")
        site.write(topic, [plain(None, "1" if topic == "grown" else "2", 1)])
        until("the tombstone is gone", partial(has_lost_first_record, site, topic))
        expect(f"the problems of {topic}", causes_after_sync(site, topic), causes)


def has_lost_first_record(site: Site, topic: str) -> bool:
    # Only closed segments are compacted.
    site.write(topic, [plain(CREATED, "9", 1)])
    return not has_rows(site, f"{topic} WHERE kafka_partition = 1 AND kafka_offset = 0")


def everywhere(site: Site) -> str:
    open_transactions(site)
    late_rows(site)
    removed_key_file(site)
    during_a_repair(site)
    earlier_release(site)
    downgrade(site)
    return "flagged, whichever partition is synced first"
