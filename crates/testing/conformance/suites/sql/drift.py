"""A table's problems appear in its list, in SQL and in the cluster's health, until the advice is followed."""

import json
from dataclasses import replace

from engines import both_read, listed, sync
from programs import Record, Site, dev, expect, expect_in, plain

PLACE = ("--warehouse", "lake")


def event(op: str, key: int, marker: str = "false", *, has_key: bool = True, partition: int = 0) -> Record:
    value = {"after": {"id": key}, "source": {"snapshot": marker, "lsn": 1}, "op": op}
    return plain(value, f'{{"id":{key}}}' if has_key else None, partition)


def snapshot(*keys: int, partitions: int = 1) -> list[Record]:
    markers = ["first", *["true"] * (len(keys) - 2), "last"]
    return [event("r", key, marker, partition=key % partitions) for key, marker in zip(keys, markers, strict=True)]


def causes(site: Site, topic: str) -> list[str]:
    """Syncs the topic's table, and verifies that everything reports the same problems."""
    _, printed, log = site.attempt("table", "sync", "--once", topic, "--mode", "debezium", "-o", "json", *PLACE)
    problems = listed(site, f"{topic}_latest", *PLACE)["problems"]
    expect(f"the problems of the sync: {log}", json.loads(printed)["tables"][0]["problems"], problems)
    health = site.attempt("cluster", "describe")[1]
    expect(f"the health names the table: {health}", f"{topic}_latest" in health, bool(problems))
    warnings = site.attempt("sql", f"SELECT count(*) FROM debezium.{topic}", *PLACE)[2]
    expect(f"SQL warns: {warnings}", bool(warnings), bool(problems))
    return [problem["cause"] for problem in problems]


def prune(site: Site, table: str, *options: str) -> tuple[int, bool]:
    result = json.loads(site.run("table", "prune", table, "-o", "json", *PLACE, *options))
    return result["stale_rows"], result["done"]


def expired_snapshot(site: Site) -> None:
    site.create("late")
    site.write("late", snapshot(1, 2, 3))
    site.run("topic", "trim", "late", "--all", "--yes")
    site.write("late", [event("u", 1)])
    expect_in("without a table", "may be missing rows", site.answer("SELECT id FROM debezium.late")[1])
    expect("a late start", causes(site, "late"), ["incomplete_topic"])
    first, last = (replace(it, headers=(("__debezium.context.runId", b"1"),)) for it in snapshot(2, 3))
    site.write("late", [first])
    expect("half a snapshot", causes(site, "late"), ["incomplete_topic", "snapshot_unfinished"])
    code, _, said = site.attempt("table", "prune", "late_latest", "--yes", *PLACE)
    expect(said, (code, "from its first event to its last" in said), (1, True))
    site.write("late", [last])
    expect_in("before the sync", "not in the latest", site.answer("SELECT id FROM debezium.late", *PLACE)[1])
    expect_in("without a table", "not in the latest", site.answer("SELECT id FROM debezium.late")[1])
    expect("the snapshot", causes(site, "late"), ["not_in_snapshot"])
    expect("a prune without consent", site.attempt("table", "prune", "late_latest", *PLACE)[0], 2)
    results = [prune(site, "late_latest", option) for option in ["--dry-run", "--yes", "--yes"]]
    expect("a dry run and two prunes", results, [(1, False), (1, True), (0, False)])
    expect("after the prune", causes(site, "late"), [])
    both_read(str(site.home / "lake/kafka/late_latest"), [{"id": 2}, {"id": 3}])


def recreated_topic(site: Site) -> None:
    site.create("again")
    site.write("again", snapshot(1, 2, 3))
    expect("the first snapshot", causes(site, "again"), [])
    site.run("topic", "delete", "again", "--yes")
    site.create("again")
    site.write("again", snapshot(1, 3))
    expect("a new topic", causes(site, "again"), ["topic_replaced"])
    site.run("table", "resume", "again_latest", "--yes", *PLACE)
    expect("its snapshot", causes(site, "again"), ["not_in_snapshot"])
    expect("the prune", (prune(site, "again_latest", "--yes"), causes(site, "again")), ((1, True), []))
    both_read(str(site.home / "lake/kafka/again_latest"), [{"id": 1}, {"id": 3}])


def crashed_snapshot(site: Site) -> None:
    """The last event arrives, but not that of row 3, which goes to another partition."""
    site.create("spread", 2)
    site.write("spread", [event("c", key, partition=key % 2) for key in range(6)])
    expect("the rows", causes(site, "spread"), [])
    site.write("spread", snapshot(0, 1, 2, 4, partitions=2))
    expect("the first snapshot", causes(site, "spread"), ["not_in_snapshot"])
    code, _, said = site.attempt("table", "prune", "spread_latest", "--yes", *PLACE)
    expect(said, (code, "take another snapshot" in said), (1, True))
    site.write("spread", snapshot(0, 1, 2, 3, 4, partitions=2))
    expect("the second snapshot", causes(site, "spread"), ["not_in_snapshot"])
    expect("the prune", (prune(site, "spread_latest", "--yes"), causes(site, "spread")), ((1, True), []))
    both_read(str(site.home / "lake/kafka/spread_latest"), [{"id": key} for key in range(5)])


def document(op: str, key: int, marker: str = "true", text: str = "") -> Record:
    """MongoDB's connector marks no first event, and no last one if another collection follows."""
    after = json.dumps({"_id": key, "text": text})
    value = {"after": after, "source": {"snapshot": marker, "collection": "c"}, "op": op}
    return plain(value, f'{{"id":{key}}}')


def unmarked_snapshots(site: Site) -> None:
    """Only one repeated key shows that a second snapshot has begun, and that the first one's other rows are gone."""
    for topic, is_synced_between in [("together", False), ("apart", True)]:
        site.create(topic)
        site.write(topic, [document("r", key) for key in range(100)])
        if is_synced_between:
            expect("half a snapshot", causes(site, topic), [])
        site.write(topic, [document("r", key) for key in range(100, 200)])
        if is_synced_between:
            expect("a snapshot in two commits", causes(site, topic), [])
        expect("one snapshot", site.answer(f"SELECT count(*) FROM debezium.{topic}")[1], "")
        # The update replaces the row that is the evidence.
        site.write(topic, [document("r", 37), document("r", 200, "last"), document("u", 37, "false")])
        for condition in ["true", """kafka_key = '{"id":5}'"""]:
            for place in [(), PLACE]:
                warnings = site.answer(f"SELECT count(*) FROM debezium.{topic} WHERE {condition}", *place)[1]
                expect_in(f"{topic}, {condition}, {place}", "outdated or deleted rows", warnings)
        expect("two snapshots", causes(site, topic), ["snapshot_unfinished"])


def unmarked_snapshots_in_passes(site: Site) -> None:
    """The rows do not fit in memory, so only one of several passes sees the repeated key."""
    site.create("wide")
    site.write("wide", (document("r", key, text="a" * 4000) for key in range(30_000)), compression_type="lz4")
    count, limit = "SELECT count(*) FROM debezium.wide", "SELECT _id FROM debezium.wide LIMIT 1"
    expect("one snapshot", site.values(count, "--memory", "256MiB"), [30_000])
    site.write("wide", [document("r", 37), document("r", 30_000, "last")])
    for query in [count, limit]:
        expect_in(query, "outdated or deleted rows", site.answer(query, "--memory", "256MiB")[1])


def upgraded_table(site: Site) -> None:
    """Release 0.2.0 has not recorded whether the row that a snapshot lacks is from another source table."""
    site.create("old")
    site.write("old", snapshot(1, 2, 3))
    sync(site, "old", "--mode", "debezium", *PLACE)
    for file in (site.home / "lake/kafka/old_latest/metadata").glob("*.metadata.json"):
        text = file.read_text().replace('"milena.drift"', '"unknown"')
        file.write_text(text.replace(r"\"current_at\"", r"\"key_fields\":[\"id\"],\"current_at\""))
    site.write("old", snapshot(1, 2))
    expect("its first snapshot", causes(site, "old"), ["not_in_snapshot"])
    code, _, said = site.attempt("table", "prune", "old_latest", "--yes", *PLACE)
    expect(said, (code, "--single-source" in said), (1, True))
    expect("the prune", (prune(site, "old_latest", "--yes", "--single-source"), causes(site, "old")), ((1, True), []))


def append_table(site: Site) -> None:
    site.create("logged")
    site.write("logged", snapshot(1, 2, 3) + snapshot(1, 2))
    sync(site, "logged", *PLACE)
    site.run("topic", "trim", "logged", "--all", "--yes")
    expect_in("its expired events", "may be stale", site.answer("SELECT id FROM debezium.logged", *PLACE)[1])


def numbers_as_text(site: Site) -> None:
    """A column that was declared as a boolean while it had no values is JSON text, like an old table's wide decimal."""

    def envelope(of: str, value: float | None) -> Record:
        schema = {"type": "struct", "fields": [{"field": "n", "type": of, "optional": True}]}
        return plain({"schema": schema, "payload": {"n": value}})

    site.create("textual")
    site.write("textual", [envelope("boolean", None), envelope("double", 9.5), envelope("double", 10.25)])
    sync(site, "textual", *PLACE)
    site.run("topic", "trim", "textual", "--all", "--yes")
    query = "SELECT max(n) AS n FROM textual"
    expect_in("before the rewrite", "numbers are stored as text", site.answer(query, *PLACE)[1])
    site.run("table", "rewrite", "textual", *PLACE)
    expect("after the rewrite", site.values(query, *PLACE), [10.25])

    # A query samples only the first rows of a file, so only the rewrite finds the last value.
    site.create("mixed")
    site.write("mixed", [*(envelope("int32", n) for n in range(20_000)), envelope("boolean", True)])
    sync(site, "mixed", *PLACE)
    site.run("table", "rewrite", "mixed", *PLACE)
    expect("a column of mixed values", site.values("SELECT count(n) FROM mixed", *PLACE), [20_001])


def dismiss_errors(site: Site, keys: list[str]) -> None:
    for key in keys:
        site.write("toasted", [plain({"after": {"text": "__debezium_unavailable_value"}, "op": "u"}, key)])
        sync(site, "toasted", "--mode", "debezium", *PLACE)
        expect("a missing value", listed(site, "toasted_latest", *PLACE)["problems"][0]["cause"], "row_errors")
        site.run("table", "dismiss", "toasted_latest", "--yes", *PLACE)
        expect("its dismissal", listed(site, "toasted_latest", *PLACE)["problems"], [])


def other_causes(site: Site) -> None:
    site.create("keyless")
    site.write("keyless", [event("c", 1, has_key=False)])
    expect("no key", causes(site, "keyless"), ["skipped_records"])
    site.run("table", "dismiss", "keyless_latest", "--yes", *PLACE)
    expect("a dismissal", causes(site, "keyless"), [])
    site.write("keyless", [event("c", 2, has_key=False)])
    expect("the next record", causes(site, "keyless"), ["skipped_records"])

    site.create("toasted")
    for keys in [["1", "2"], ["3"]]:
        dismiss_errors(site, keys)
        site.write("toasted", [plain({"after": {"text": "a"}, "op": "u"}, key) for key in keys])
        expect("their updates", causes(site, "toasted"), [])

    site.create("emptied", 2)
    site.write("emptied", [event("c", 1), plain({"op": "t"})])
    expect("a truncate", causes(site, "emptied"), ["truncate"])


def problems(outer: Site) -> str:
    with dev(outer.milena, outer.home / "problems") as site:
        expired_snapshot(site)
        recreated_topic(site)
        crashed_snapshot(site)
        unmarked_snapshots(site)
        unmarked_snapshots_in_passes(site)
        upgraded_table(site)
        append_table(site)
        numbers_as_text(site)
        other_causes(site)
    return "reported, repaired and dismissed"
