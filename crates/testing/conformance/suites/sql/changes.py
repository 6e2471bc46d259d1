"""The schemas `latest` and `debezium` show the current rows, from the log alone and together with tables."""

import json
import subprocess
from typing import Any

import psycopg

from programs import LIMIT, Record, Site, expect, expect_in, plain

UNAVAILABLE = "__debezium_unavailable_value"


def enveloped(schema: dict[str, Any], payload: object) -> bytes:
    return json.dumps({"schema": schema, "payload": payload}).encode()


def event(operation: str, key: int, name: str | None = None, id_type: str = "int32") -> Record:
    """A change event as Connect's JsonConverter writes it by default."""
    id_field = {"field": "id", "type": id_type, "optional": False}
    row = {"type": "struct", "optional": True, "fields": [id_field, {"field": "name", "type": "string"}]}
    fields = [row | {"field": "before"}, row | {"field": "after"}, {"field": "op", "type": "string"}]
    after = None if operation in "dt" else {"id": key, "name": name}
    value = enveloped({"type": "struct", "fields": fields}, {"before": None, "after": after, "op": operation})
    key_bytes = enveloped({"type": "struct", "fields": [id_field]}, {"id": key})
    return Record(value, None if operation == "t" else key_bytes)


def names(site: Site, sql: str, *options: str) -> tuple[list[tuple[object, ...]], str]:
    rows, warnings = site.answer(f"SELECT id, name FROM {sql} ORDER BY id", *options)
    return [tuple(row.values()) for row in rows], warnings


def from_the_log(site: Site) -> None:
    site.create("moved", 2)
    site.write("moved", [plain({"id": 1, "name": "a"}, "1"), plain({"id": 2, "name": "b"}, "2"), Record(b"null", b"2")])
    expect("JSON null deletes", names(site, "latest.moved"), ([(1, "a")], ""))
    site.write("moved", [plain({"id": 1, "name": "c"}, "1", 1)])
    expect_in("a moved key", "key '1' of topic 'moved' has a row in partitions 0 and 1", names(site, "latest.moved")[1])
    site.write("moved", [plain({"op": "t"})])
    site.refuses("SELECT * FROM debezium.moved", "cannot apply the truncate event at offset 3 of partition 0")

    site.create("wide")
    site.write("wide", [plain({"op": "c", "after": {f"c{index}": index for index in range(300)}}, "1")])
    expect("a wide row", site.values("SELECT c299 FROM debezium.wide"), [299])

    site.create("people")
    site.write("people", [event("r", 9, "old"), event("t", 0), event("c", 1, "a"), event("c", 2, "b")])
    with site.server() as port, psycopg.connect(host="127.0.0.1", port=port, user="a", dbname="milena") as server:
        expect("a truncate", server.execute("SELECT id FROM debezium.people ORDER BY 1").fetchall(), [(1,), (2,)])
        site.write("people", [event("u", 1, "c", "int64"), event("d", 2, None, "int64")])
        expect("a wider key", server.execute("SELECT id, name FROM debezium.people").fetchall(), [(1, "c")])
        for schema in ["latest", "debezium"]:
            found = server.execute(f"""SELECT kafka_offset FROM {schema}.people WHERE kafka_key = '{{"id":9}}'""")
            expect(f"a lookup in {schema}", found.fetchall(), [(0,)] if schema == "latest" else [])
        found = server.execute("""SELECT name FROM debezium.people WHERE kafka_key = '{"id":1}'""")
        expect("a lookup of a live key", found.fetchall(), [("c",)])
        listed = server.execute(
            "SELECT column_name FROM information_schema.columns"
            " WHERE table_schema = 'debezium' AND table_name = 'people' ORDER BY ordinal_position"
        )
        expect("the catalog", listed.fetchall()[:3], [("id",), ("name",), ("kafka_partition",)])


def with_tables(site: Site) -> None:
    """Each warehouse has the tables of one mode. The log then loses most of what they have."""
    warehouses = {mode: ("--warehouse", f"changes-{mode}") for mode in ["append", "upsert", "debezium"]}
    site.create("flat")
    site.create("edits")
    site.write("flat", [plain({"id": key, "name": "a"}, str(key)) for key in range(5)] + [Record(b"null", b"0")])
    site.write("edits", [event("r", 9, "old"), event("t", 0), *(event("c", key, "a") for key in range(5))])
    site.write("edits", [event("d", 0), event("u", 4, UNAVAILABLE)])
    for topic, mode in [("flat", "append"), ("flat", "upsert"), ("edits", "append"), ("edits", "debezium")]:
        site.run("table", "sync", "--once", topic, "--mode", mode, *warehouses[mode])
    for topic in ["flat", "edits"]:
        site.run("topic", "trim", topic, "--all", "--yes")
    site.write("flat", [plain(None, "1"), plain({"id": 2, "name": "b"}, "2"), plain({"id": 5, "name": "b"}, "5")])
    site.write("edits", [event("d", 1, None, "int64"), event("u", 2, "b", "int64"), event("c", 5, "b", "int64")])

    for mode in ["append", "upsert"]:
        found = names(site, "latest.flat", *warehouses[mode])
        expect(f"latest with {mode}", found, ([(2, "b"), (3, "a"), (4, "a"), (5, "b")], ""))
    for mode in ["append", "debezium"]:
        rows, warnings = names(site, "debezium.edits", *warehouses[mode])
        expect(f"debezium with {mode}", rows, [(2, "b"), (3, "a"), (4, None), (5, "b")])
        expect_in(f"the warning with {mode}", "REPLICA IDENTITY FULL", warnings)
        sql = """SELECT kafka_offset FROM debezium.edits WHERE kafka_key IN ('{"id":1}', '{"id":2}', '{"id":3}')"""
        found_rows, warnings = site.answer(sql, *warehouses[mode])
        expect(f"a lookup with {mode}", sorted(row["kafka_offset"] for row in found_rows), [5, 10])
        expect(f"its warning: {warnings}", "may be stale" in warnings, mode == "append")
    site.write("edits", [event("t", 0), event("c", 6, "c")])
    expect("a truncate in the log", names(site, "debezium.edits", *warehouses["debezium"]), ([(6, "c")], ""))
    site.run("topic", "delete", "flat", "--yes")
    for mode in ["append", "upsert"]:
        rows, _ = names(site, "latest.flat", *warehouses[mode])
        expect(f"a deleted topic with {mode}", rows, [(key, "a") for key in range(1, 5)])


def stale_rows(site: Site) -> None:
    site.create("missed", 2)
    site.write("missed", [plain({"id": 1, "name": "a"}, "1"), plain(None, "1", 1)])
    warning = "has a row in partition 0 that a later record in partition 1 did not delete"
    expect_in("a missed delete", warning, names(site, "latest.missed")[1])
    site.run("table", "sync", "--once", "missed", "--warehouse", "missed")
    site.run("topic", "trim", "missed", "--all", "--yes")
    expect_in("a missed delete in a table", warning, names(site, "latest.missed", "--warehouse", "missed")[1])

    site.create("renamed")
    site.write("renamed", [event("c", 1, "a"), plain({"op": "d"}, '{"number":1}')])
    expect_in("a renamed key", "the key's columns changed", names(site, "debezium.renamed")[1])


def change(operation: str, key: int, partition: int = 0, snapshot: str = "false", key_column: str = "id") -> Record:
    value = {"op": operation, "after": {"id": key}, "source": {"snapshot": snapshot, "lsn": 1}}
    return plain(value, json.dumps({key_column: key}), partition)


def skipped_partitions(site: Site) -> None:
    """Only the last partition shows that the rows of the first are stale, and no query needs the last for its rows."""
    evidence = {
        "the key's columns changed": [change("c", 9, 2, key_column="number")],
        "not in the latest": [change("r", 8, 2, "first"), change("r", 9, 2, "last")],
        "has a row in partitions 0 and 2": [change("u", 0, 2), change("u", 1, 2)],
    }
    table = ("--warehouse", "skipped")
    for number, (warning, events) in enumerate(evidence.items()):
        topic = f"skipped{number}"
        site.create(topic, 3)
        site.write(topic, [change("c", 0)])
        site.run("table", "sync", "--once", topic, "--mode", "debezium", *table)
        site.write(topic, [change("c", 1)])
        queries = [f"SELECT id FROM debezium.{topic} {rest}" for rest in ["LIMIT 1", "WHERE kafka_partition = 0"]]
        for place in [(), table]:
            expect(f"before {warning}", [len(rows) for rows in site.results(queries, *place)], [1, 2])
        site.write(topic, events)
        if "partitions 0 and 2" in warning:
            queries += [query.replace("id FROM debezium", "op FROM latest") for query in queries]
        for place in [(), table]:
            for query in queries:
                expect_in(f"{query} {place}", warning, site.answer(query, *place)[1])

    site.create("synced", 2)
    site.write("synced", [change("c", 0)])
    site.run("table", "sync", "--once", "synced", "--mode", "debezium", *table)
    site.write("synced", [change("c", 1, 1, key_column="number")])
    query = "SELECT id FROM debezium.synced WHERE kafka_partition = 0"
    expect_in("a row of the table", "the key's columns changed", site.answer(query, *table)[1])
    # An interrupted check must leave an older file as it was, so the file comes after the warning.
    copy = site.command("sql", f"COPY ({query}) TO 'synced.csv'")
    output = subprocess.check_output(copy, stderr=subprocess.STDOUT, cwd=site.home, timeout=LIMIT, text=True)
    expect_in("before the file", "the key's columns changed", output[: output.index("Wrote 1 row")])
    site.run("table", "sync", "--once", "synced", "--warehouse", "appended")
    site.run("topic", "trim", "synced", "--partition", "1", "--all", "--yes")
    expect_in("an append table", "may be stale", site.answer(query, "--warehouse", "appended")[1])
    site.write("synced", [plain({"op": "t"}, partition=1)])
    rows, warnings = site.answer(query)
    expect(f"a failed check: {warnings}", (rows, "cannot apply the truncate event" in warnings), ([{"id": 0}], True))


def unread_append_table(site: Site) -> None:
    """Only the table has the newer row of a moved key, and another thread may satisfy `LIMIT` before it is read."""
    site.create("outrun", 2)
    site.write("outrun", [change("c", 0), change("u", 0, 1)])
    site.run("table", "sync", "--once", "outrun", "--warehouse", "outrun")
    site.run("topic", "trim", "outrun", "--partition", "1", "--all", "--yes")
    warnings = site.answer("SELECT id FROM debezium.outrun LIMIT 1", "--warehouse", "outrun")[1]
    expect_in("an append table with LIMIT", "may be stale", warnings)
    warnings = site.answer("SELECT op FROM latest.outrun WHERE kafka_partition = 0", "--warehouse", "outrun")[1]
    expect_in("an append table with a filter", "may be stale", warnings)
    warnings = site.answer("SELECT id FROM debezium.outrun", "--warehouse", "outrun")[1]
    expect(f"a full scan: {warnings}", ("partitions 0 and 1" in warnings, "skipped" in warnings), (True, False))


def moved_key_among_many(site: Site) -> None:
    """The keys do not fit in the memory for their comparison, and thousands of deletes follow the one that matters."""
    memory, table, keys = ("--memory", "256MiB"), ("--warehouse", "crowded"), range(1, 80_000)
    site.create("crowded", 2)
    site.write("crowded", [plain({"id": 0}, "0")])
    site.run("table", "sync", "--once", "crowded", "--mode", "upsert", *table)

    def records(keys: range) -> list[Record]:
        return [plain({"id": key} if key % 5 else None, json.dumps(key), key % 2) for key in keys]

    queries = [f"SELECT id FROM latest.crowded {rest}" for rest in ["ORDER BY id LIMIT 1", "WHERE id = 0 LIMIT 1"]]
    site.write("crowded", records(keys[:60_000]))
    for place in [(), table]:
        expect(f"no moved key {place}", site.answer(queries[0], *memory, *place), ([{"id": 0}], ""))
    site.write("crowded", [plain(None, "0", 1), *records(keys[60_000:])])
    warning = "has a row in partition 0 that a later record in partition 1 did not delete"
    for place in [(), table]:
        for query in queries:
            expect_in(f"{query} {place}", warning, site.answer(query, *memory, *place)[1])

    notices: list[str] = []
    with site.server() as port, psycopg.connect(f"postgresql://a@127.0.0.1:{port}/milena") as server:
        server.add_notice_handler(lambda notice: notices.append(notice.message_primary or ""))
        for _ in range(2):
            server.execute("SELECT id FROM latest.crowded WHERE kafka_key = '0'").fetchall()
    expect(f"lookups in kept maps: {notices}", [warning in notice for notice in notices], [True, True])

    site.run("topic", "delete", "crowded", "--yes")
    site.create("crowded", 2)
    site.write("crowded", [plain(None, "0", 1), *records(keys)])
    expect_in("a re-created topic", warning, site.answer(queries[0], *memory, *table)[1])


def abandoned_results(site: Site) -> None:
    """The client stops reading in the first partition, which has more rows than an answer and its queues hold."""
    site.create("abandoned", 3)
    wide = (plain({"op": "c", "after": {"id": key, "text": "a" * 8000}}, f'{{"id":{key}}}') for key in range(5000))
    site.write("abandoned", wide, compression_type="lz4")
    site.write("abandoned", [change("c", 0, 2, key_column="number")])
    query, warning = "SELECT text FROM debezium.abandoned", "the key's columns changed"
    # This limits the scan to two threads, so the first thread also has the last partition.
    memory = ("--memory", "256MiB")
    notices: list[str] = []
    with site.server(*memory) as port, psycopg.connect(f"postgresql://a@127.0.0.1:{port}/milena") as server:
        server.add_notice_handler(lambda notice: notices.append(notice.message_primary or ""))
        with server.cursor("first_rows") as cursor:
            expect("a cursor's first rows", len(cursor.execute(query).fetchmany(2)), 2)
    expect_in("a cursor's warnings", warning, "\n".join(notices))

    command = site.command("sql", query, *memory)
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        assert process.stdout
        process.stdout.readline()
        process.stdout.close()
        expect_in("a closed pipe", warning, process.communicate(timeout=LIMIT)[1].decode())


def released_queries(site: Site) -> None:
    """Earlier releases kept Connect's envelope, and ignored the formats of JSON Schema."""
    site.create("wrapped")
    site.write("wrapped", [event("c", 1, "a")])
    expect("a key's envelope", site.answer("SELECT kafka_key->'payload'->>'id' AS id FROM wrapped")[0], [{"id": "1"}])
    site.write("wrapped", [Record(enveloped({"type": "int32"}, None), event("d", 1).key)])
    expect("an enveloped null", site.answer("SELECT payload FROM latest.wrapped")[0], [])

    site.create("dated")
    schema = {"type": "object", "properties": {"at": {"type": "string", "format": "date-time"}}}
    site.run("schema", "add", "dated-value", "-", "--format", "json", given=json.dumps(schema).encode())
    site.write("dated", [plain({"at": "2026-03-01T10:00:00Z"})])
    for condition in ["at LIKE '2026-03%'", "starts_with(at, '2026-03')"]:
        expect(condition, site.answer(f"SELECT count(*) AS n FROM dated WHERE {condition}")[0], [{"n": 1}])
    site.refuses("SELECT at * true FROM dated", "Timestamp")


def current_rows(site: Site) -> str:
    from_the_log(site)
    stale_rows(site)
    skipped_partitions(site)
    unread_append_table(site)
    moved_key_among_many(site)
    abandoned_results(site)
    released_queries(site)
    with_tables(site)
    return "from the log, an append table and keyed tables"
