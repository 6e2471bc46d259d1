"""The last record of each key, queries that follow a topic, schemas, and the bound on memory."""

import datetime
import json
import random
import signal
import subprocess
import time
from decimal import Decimal
from pathlib import Path

import psycopg
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.descriptor_pb2 import UninterpretedOption
from testkit import Wrong, until

from programs import LIMIT, Record, Site, expect, expect_in, plain, rows_of, send


def latest(site: Site) -> str:
    """One server keeps its map while the cleaner removes records and tombstones that the map has not seen."""
    draw = random.Random(2)
    eager = ["segment.ms=1", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0"]
    site.create("customers", 2, "cleanup.policy=compact,delete", *eager)
    state: dict[tuple[int, str], int] = {}

    def change(count: int) -> None:
        records = []
        for _ in range(count):
            place = (draw.randrange(2), f"c{draw.randrange(150)}")
            if draw.random() < 0.3:
                state.pop(place, None)
            else:
                state[place] = draw.randrange(100)
            records.append(plain({"v": state[place]} if place in state else None, place[1], place[0]))
        site.write("customers", records)

    def is_cleaned() -> bool:
        time.sleep(0.01)
        site.write("customers", [plain({"v": 0}, "roll", partition) for partition in range(2)])
        state.update({(0, "roll"): 0, (1, "roll"): 0})
        return site.values("SELECT count(*) FROM raw.customers WHERE kafka_tombstone") == [0]

    with site.server() as port, psycopg.connect(host="127.0.0.1", port=port, user="a", dbname="milena") as server:
        for step in range(4):
            change(600)
            if step == 2:
                until("the cleaner removes all tombstones", is_cleaned)
            if step == 3:
                site.run("topic", "trim", "customers", "-p", "1", "--all", "--yes")
                state = {place: value for place, value in state.items() if place[0] == 0}
            for condition, is_wanted in [
                ("true", lambda key, value: True),
                ("v < 50", lambda key, value: value < 50),
                ("kafka_key IN ('c7', 'c8', 'c9', 'c10', 'none')", lambda key, value: key in ["c7", "c8", "c9", "c10"]),
            ]:
                sql = f"SELECT kafka_partition, kafka_key, v FROM latest.customers WHERE {condition}"
                due = sorted((*place, value) for place, value in state.items() if is_wanted(place[1], value))
                expect(f"{sql}, by the server", sorted(server.execute(sql.encode()).fetchall()), due)
                # Some keys are in both partitions, which causes a warning.
                expect(sql, sorted(tuple(row.values()) for row in site.answer(sql)[0]), due)
    return "the same as a replay"


def follow_first_records(site: Site) -> None:
    """The record that brings a topic's columns may arrive at any point of the query's startup."""
    start, producer, attempts = time.monotonic(), site.producer(linger_ms="0"), 30
    site.answer("SELECT name FROM latest.users")
    startup = time.monotonic() - start
    for attempt in range(attempts):
        topic = f"first{attempt}"
        site.create(topic)
        producer.list_topics(topic)
        sql = f"SELECT n FROM {topic} LEFT JOIN latest.users u ON who = u.kafka_key LIMIT 1"
        command = site.command("sql", "--follow", "--from-beginning", "-o", "json", sql)
        with subprocess.Popen(command, stdout=subprocess.PIPE, encoding="utf-8") as process:
            try:
                time.sleep(2 * startup * attempt / attempts)
                send(producer, topic, [plain({"n": 1, "who": "u"})])
                expect(topic, rows_of(process.communicate(timeout=LIMIT)[0]), [{"n": 1}])
            finally:
                process.kill()


def follow(site: Site) -> str:
    site.create("clicks", 2)
    site.create("users")
    site.write("users", [plain({"name": "old"}, "u"), plain({"name": "Ann"}, "u")])
    sql = "SELECT n, name FROM clicks c LEFT JOIN latest.users u ON c.who = u.kafka_key WHERE n > 1"
    command = site.command("sql", "--follow", "--from-beginning", "-o", "json", sql)
    with subprocess.Popen(command, stdout=subprocess.PIPE, encoding="utf-8") as process:
        try:
            assert process.stdout
            site.write("clicks", [plain({"n": 1, "who": "u"}), plain({"n": 2, "who": "u"})])
            expect("the first row", rows_of(process.stdout.readline()), [{"n": 2, "name": "Ann"}])
            site.write("users", [plain({"name": "Bob"}, "u")])
            producer = site.producer(transactional_id="clicks")
            producer.init_transactions(120)
            for number, end in [(3, producer.abort_transaction), (4, producer.commit_transaction)]:
                producer.begin_transaction()
                send(producer, "clicks", [plain({"n": number, "who": "u"}, None, 1)])
                end(120)
            expect("the next row", rows_of(process.stdout.readline()), [{"n": 4, "name": "Bob"}])
        finally:
            process.send_signal(signal.SIGINT)
        expect("the rest, and the exit code", (process.stdout.read(), process.wait(LIMIT)), ("", 0))
    for rest in ["count(*) FROM clicks", "n FROM clicks ORDER BY n", "n FROM clicks, users", "* FROM latest.users"]:
        site.refuses(f"SELECT {rest}", "--follow", "--follow")
    follow_first_records(site)

    site.create("held")
    site.write("held", [plain({"n": 4}, None, 0, 1000)])
    producer.begin_transaction()
    send(producer, "held", [plain({"n": 5}, None, 0, 1000)])
    site.write("held", [plain({"n": 6})])
    rows, said = site.answer("SELECT max(n) AS n FROM held")
    producer.abort_transaction(120)
    expect("behind an open transaction", rows, [{"n": 4}])
    expect_in("its warning", "hides 2 offsets of topic 'held'", said)
    return "new rows only"


def schemas(site: Site) -> str:
    """Confluent's serializers write all three formats."""
    registry = SchemaRegistryClient({"url": site.registry})

    def context(topic: str, field: str = MessageField.VALUE) -> SerializationContext:
        return SerializationContext(topic, field)

    def logical(kind: str, name: str) -> dict[str, object]:
        return {"type": kind, "logicalType": name}

    fields: dict[str, object] = {
        "n": "int",
        "price": {**logical("bytes", "decimal"), "precision": 9, "scale": 2},
        "day": logical("int", "date"),
        "at": logical("long", "timestamp-micros"),
        "clock": logical("int", "time-millis"),
        "kind": {"type": "enum", "name": "Kind", "symbols": ["A", "B"]},
        "tags": {"type": "array", "items": ["null", "string"]},
        "sizes": {"type": "map", "values": "float"},
        "either": ["null", "long", "string"],
        "next": ["null", "Parcel"],
        "raw": "bytes",
    }
    parcel = {
        "n": 1,
        "price": Decimal("-12.30"),
        "day": datetime.date(2026, 2, 3),
        "at": datetime.datetime(2026, 2, 3, 4, 5, 6, 7, datetime.UTC),
        "clock": datetime.time(1, 2, 3),
        "kind": "B",
        "tags": ["a", None],
        "sizes": {"w": 0.5},
        "either": "x",
        "next": None,
        "raw": b"\0\xff",
    }
    site.create("parcels")
    key = AvroSerializer(registry, '"string"')("k", context("parcels", MessageField.KEY))
    for types, value in [
        (fields, parcel),
        ({**fields, "n": "long", "new": ["null", "boolean"]}, {**parcel, "n": 2**40, "new": True}),
    ]:
        declared = [
            {"name": name, "type": of} | ({"default": None} if name == "new" else {}) for name, of in types.items()
        ]
        serializer = AvroSerializer(registry, json.dumps({"type": "record", "name": "Parcel", "fields": declared}))
        site.write("parcels", [Record(serializer(value, context("parcels")), key)])
    shown = {
        **parcel,
        "day": "2026-02-03",
        "at": "2026-02-03T04:05:06.000007Z",
        "clock": "01:02:03",
        "either": '"x"',
        "raw": "AP8=",
    }
    columns = ", ".join(f'"{name}"' for name in [*fields, "new"])
    for options in [(), ("--registry", site.registry)]:
        due = [{**shown, "new": None}, {**shown, "n": 2**40, "new": True}]
        expect("Avro", site.rows(f"SELECT {columns} FROM parcels", *options), due)
    expect("a key with a schema", site.values("SELECT n FROM latest.parcels WHERE kafka_key = 'k'"), [2**40])

    site.create("options")
    option = UninterpretedOption(positive_int_value=2**64 - 1, negative_int_value=-5)
    option.name.add(name_part="a", is_extension=True)
    site.write("options", [Record(ProtobufSerializer(UninterpretedOption, registry)(option, context("options")))])
    found = site.values(
        "SELECT positive_int_value, negative_int_value, name[1]['name_part'], double_value FROM options"
    )
    expect("Protobuf", found, [2**64 - 1, -5, "a", None])

    site.create("notes")
    schema = {"title": "Note", "type": "object", "properties": {"size": {"type": "number"}, "text": {"type": "string"}}}
    framed = JSONSerializer(json.dumps(schema), registry)({"size": 1, "more": [1]}, context("notes"))
    site.write("notes", [Record(framed), plain({"size": 2})])
    expect("JSON Schema", site.values("DESCRIBE notes")[:6], ["size", "double", "text", "text", "more", "bigint[]"])
    expect("with an id and without", site.values("SELECT sum(size) FROM notes"), [3])
    return "Avro, Protobuf and JSON Schema"


def memory(site: Site) -> str:
    """A sort, a grouping and a map of `latest` each take 400 MB, and the process may have 256 MiB."""
    count, limit = 100_000, 256 << 20
    site.create("large")
    records = (Record(f"{at * 7919 % count:08}".encode() * 500, str(at).encode()) for at in range(count))
    site.write("large", records, compression_type="lz4")
    peaks = []
    for sql, due in [
        (
            "SELECT max(n), count(value) FROM (SELECT value, row_number() OVER (ORDER BY value) AS n FROM large)",
            [count] * 2,
        ),
        ("SELECT count(value), max(n) FROM (SELECT value, count(*) AS n FROM large GROUP BY value)", [count, 1]),
        ("SELECT left(value, 8) FROM large ORDER BY value LIMIT 1 OFFSET 90000", ["00090000"]),
        ("SELECT count(*), count(DISTINCT kafka_key) FROM latest.large", [count] * 2),
    ]:
        command, peak = site.command("sql", "--memory", str(limit), "-o", "json", sql), 0
        with subprocess.Popen(command, stdout=subprocess.PIPE, encoding="utf-8") as process:
            # The pages of the program's file do not count: a build for tests has far more of them.
            while process.poll() is None:
                status = Path(f"/proc/{process.pid}/status").read_text().partition("RssAnon:")[2]
                peak = max(peak, int(status.split()[0]) << 10 if status else 0)
                time.sleep(0.01)
            assert process.stdout
            expect(sql, [list(row.values()) for row in rows_of(process.stdout.read())], [due])
        if peak > limit:
            raise Wrong(f"{sql} takes {peak >> 20} MiB")
        peaks.append(str(peak >> 20))
    join = "SELECT max(a.value), max(b.value) FROM large a JOIN large b ON a.kafka_key = b.kafka_key"
    site.refuses(join, "--memory", "--memory", str(limit))
    # Together, the buffers of this many scans would leave no memory for the joins, as in query 14 of TPC-DS.
    site.create("narrow")
    site.write("narrow", (Record(b"") for _ in range(25_000)))
    scan = "SELECT kafka_offset AS n FROM raw.narrow WHERE kafka_offset % 500 = 0"
    joins = "".join(f" JOIN ({scan}) t{number} ON t{number}.n = t.n" for number in range(40))
    expect("many scans", site.values(f"SELECT count(*) FROM ({scan}) t{joins}", "--memory", str(limit)), [50])
    return f"{', '.join(peaks)} MiB"
