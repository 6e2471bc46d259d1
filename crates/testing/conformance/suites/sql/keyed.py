"""Tables with one row for each key: `--mode upsert` and `--mode debezium`."""

import random
import time
from pathlib import Path

from testkit import until

import catalog
import moved_keys
from engines import both_read, listed, service, static, sync
from programs import Record, Row, Site, dev, expect, expect_in, plain

PLACE = ("--warehouse", "keyed")
UPSERT = ("--mode", "upsert", *PLACE)


def location(site: Site, name: str) -> str:
    return str(site.home / "keyed/kafka" / name)


def killed_writers(site: Site) -> str:
    """Two writers are killed repeatedly, while keys are updated and deleted."""
    site.create("stock", 2)
    draw = random.Random(1)
    current: dict[int, Row] = {}

    def change(keys: list[int], version: int) -> None:
        records = []
        for key in keys:
            current[key] = {"id": key, "version": version}
            if version > 0 and draw.random() < 0.3:
                del current[key]
            records.append(plain(current.get(key), str(key), key % 2))
        site.write("stock", records)

    change(list(range(1000)), 0)
    for turn in range(3):
        with service(site, "stock", *UPSERT) as (one, log), service(site, "stock", *UPSERT) as (other, more):
            for step in range(1, 5):
                change([draw.randrange(1100) for _ in range(50)], turn * 4 + step)
                if step == 1:
                    until("a writer commits", lambda log=log, more=more: any("added" in line for line in log + more))
                time.sleep(draw.random() / 5)
            for process in [one, other]:
                process.kill()
                process.wait()
        # Wherever a writer is killed, a reader sees no key twice.
        ids = static(location(site, "stock_latest")).scan(selected_fields=("id",)).to_arrow()["id"].to_pylist()
        expect("the number of keys", len(set(ids)), len(ids))
    sync(site, "stock", *UPSERT)
    change([min(current)], 0)
    site.write("stock", [plain({"id": -1})])
    sync(site, "stock", *UPSERT, "--no-upkeep")
    both_read(location(site, "stock_latest"), list(current.values()))
    table = listed(site, "stock_latest", *PLACE)
    expect("the list", [table[key] for key in ["mode", "rows", "skipped", "behind"]], ["upsert", len(current), 1, 0])
    expect("it has position deletes", table["deleted_rows"] > 0, True)
    expect_in("the group", "milena-table-kafka.stock_latest", site.run("group", "list"))

    site.create("stock_latest")
    for words, error in [
        (("stock", "--mode", "debezium", *PLACE), "was created with --mode upsert"),
        (("stock_latest", *PLACE), "belongs to topic 'stock'"),
        (("stock", *UPSERT, "--keep", "1"), "--keep cannot be used"),
    ]:
        expect_in("a refusal", error, site.attempt("table", "sync", "--once", *words)[2])
    expect_in("a hint", "did you mean 'stock_latest'", site.attempt("table", "delete", "stock", "--yes", *PLACE)[2])
    site.run("table", "delete", "stock_latest", "--yes", *PLACE)
    expect("the files after a delete", list((site.home / "keyed/kafka").glob("stock_latest/**/*.parquet")), [])
    return f"{len(current)} rows"


def event(op: str, key: int | None = None, partition: int = 0, **fields: object) -> Record:
    after = {"id": key, **fields} if op in "cru" else None
    return plain({"before": None, "after": after, "op": op}, None if key is None else f'{{"id":{key}}}', partition)


def change_events(site: Site) -> str:
    """Through a REST catalog, in which half of the commits fail."""
    home = site.home / "keyed-catalog"
    home.mkdir()
    backend, python = catalog.of_pyiceberg(home)
    place = ("--catalog", "keyed.properties")
    site.create("ledger")
    with catalog.serving(backend, site.home / "keyed.properties"):
        steps: list[tuple[list[Record], list[tuple[int, str | None]]]] = [
            ([event("r", key) for key in range(10)], [(key, None) for key in range(10)]),
            ([event("u", 0, name="new"), event("m")], [(0, "new")] + [(key, None) for key in range(1, 10)]),
            ([event("c", 20), event("t"), event("c", 21), event("c", 22), event("d", 21)], [(22, None)]),
        ]
        for records, rows in steps:
            site.write("ledger", records)
            sync(site, "ledger", "--mode", "debezium", *place)
            found = python.load_table("kafka.ledger_latest").scan().to_arrow().to_pylist()
            expect("the rows", sorted((row["id"], row.get("name")) for row in found), rows)
        expect("the skipped records", listed(site, "ledger_latest", *place)["skipped"], 1)

    site.create("split", 2)
    site.write("split", [event("c", 1), event("c", 1, 1), event("t", None, 1), event("c", 2, 1)])
    code, _, log = site.attempt("table", "sync", "--once", "split", "--mode", "debezium", *PLACE)
    expect("the exit code", code, 1)
    expect_in("a truncate", "truncate event at offset 1 of partition 1", log)
    expect_in("a key in two partitions", "a record in another", log)
    # Neither the other partition nor the loss of the event lets the table advance.
    site.run("topic", "trim", "split", "--all", "--yes")
    site.write("split", [event("c", 3)])
    code, _, log = site.attempt("table", "sync", "--once", "split", "--mode", "debezium", *PLACE)
    expect(log, (code, "table delete split_latest" in log), (1, True))
    site.refuses("SELECT * FROM debezium.split", "truncate event at offset 1 of partition 1", *PLACE)
    both_read(location(site, "split_latest"), [{"id": 1}, {"id": 1}])
    return "updates, deletes and truncates"


def missed_tombstones(outer: Site) -> str:
    with dev(outer.milena, outer.home / "cleaner", "--override", "log.cleaner.backoff.ms=50") as site:
        moved_keys.compacted_tombstone(site)
        return delete_behind_the_writer(site)


def delete_behind_the_writer(site: Site) -> str:
    configs = ["cleanup.policy=compact,delete", "delete.retention.ms=0", "segment.ms=1", "min.cleanable.dirty.ratio=0"]
    site.create("expiring", 1, *configs)
    append = ("--warehouse", "append")
    site.write("expiring", (plain({"id": key}, str(key)) for key in range(10)))
    sync(site, "expiring", *UPSERT)
    sync(site, "expiring", *append)
    site.write("expiring", [plain(None, "3"), plain({"id": 40}, "4")])

    def is_compacted() -> bool:
        # Only closed segments are compacted.
        site.write("expiring", [plain({"id": 9}, "9")])
        return site.values("SELECT count(*) FROM expiring WHERE kafka_key = '3'") == [0]

    until("the tombstone is gone", is_compacted)
    sync(site, "expiring", *UPSERT)
    both_read(location(site, "expiring_latest"), [{"id": key} for key in [0, 1, 2, 40, 5, 6, 7, 8, 9]])

    # This is the state of the table if its writer is killed just before the verification commits.
    table = static(location(site, "expiring_latest"))
    metadata = Path(table.metadata_location.removeprefix("file://"))
    metadata.write_text(metadata.read_text().replace('unverified\\":[]', 'unverified\\":[0]'))
    expect_in("unverified", "may have removed tombstones", site.answer("SELECT id FROM latest.expiring", *PLACE)[1])
    sync(site, "expiring", *UPSERT)
    expect("verified", site.values("SELECT count(*) FROM latest.expiring", *PLACE), [9])

    site.run("topic", "trim", "expiring", "--before-offset", "2", "--yes")
    rows, warnings = site.answer("SELECT id FROM latest.expiring ORDER BY id", *append)
    expect("with an append table", [row["id"] for row in rows], [0, 1, 2, 5, 6, 7, 8, 9, 40])
    expect_in("its older rows", "may be stale", warnings)
    return "the row is deleted without its tombstone"
