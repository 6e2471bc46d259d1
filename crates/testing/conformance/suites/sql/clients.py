"""Runs PostgreSQL's clients against a real PostgreSQL and against Milena with the same data, and compares the results.

Usage: clients.py MILENA HOME NODE_MODULES [CHECK…].
Prints a line for each check: its name, `ok` or `fail`, and a detail.
"""

import datetime
import io
import json
import sys
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any

import fastavro
import psycopg
from psycopg.types.json import Json
from testkit import Wrong

import client_steps as steps
import postgresql
from programs import Record, Row, Site, ask_all, dev, expect, plain

START = datetime.datetime(2026, 3, 1, tzinfo=datetime.UTC)

# The name of each field, its type in Avro, and its type in PostgreSQL.
Fields = list[tuple[str, Any, str]]

ORDER: Fields = [
    ("id", "long", "bigint"),
    ("quantity", "int", "integer"),
    ("country", "string", "text"),
    ("note", "string", "text"),
    ("amount", {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 2}, "numeric(12, 2)"),
    ("weight", "double", "double precision"),
    ("paid", "boolean", "boolean"),
    ("day", {"type": "int", "logicalType": "date"}, "date"),
    ("at", {"type": "long", "logicalType": "timestamp-micros"}, "timestamptz"),
    ("receipt", "bytes", "bytea"),
]
VISIT: Fields = [("orderId", "long", "bigint"), ("pageUrl", "string", "text")]

NOTES = ["plain", None, "", "tab\there", "two\r\nlines", 'a "quote", and \\', "Köln; 100% 'ok'", "\\N", "a|b\b\f\v"]

ORDERS: list[Row] = [
    {
        "id": n,
        "quantity": n % 4 - 1,
        "country": ["DE", "FR", "US"][n % 3],
        "note": NOTES[n % len(NOTES)],
        "amount": None if n == 7 else Decimal(n**5 - 150).scaleb(-2),
        "weight": n / 4,
        "paid": None if n == 8 else n % 2 == 1,
        "day": START.date() + datetime.timedelta(n // 2),
        "at": START + datetime.timedelta(hours=11 * n, microseconds=1500 * n),
        "receipt": bytes([0, n, 92, 255][: n % 5]),
    }
    for n in range(24)
]
VISITS: list[Row] = [{"orderId": n % 5, "pageUrl": f"/page/{n}"} for n in range(8)]

TOPICS = {"orders": (ORDER, ORDERS), "shop.Visits": (VISIT, VISITS)}

# The tables that grow during transactions. They are created after the other clients have listed the tables.
GROWING = ["events", "alerts"]

RECORD_COLUMNS = (
    "kafka_partition integer NOT NULL, kafka_offset bigint NOT NULL, kafka_timestamp timestamptz, kafka_key {key}, "
    "kafka_headers json, kafka_tombstone boolean NOT NULL, {error} kafka_value bytea"
)


def fill_milena(site: Site) -> None:
    for topic, (fields, rows) in TOPICS.items():
        declared = [{"name": name, "type": ["null", avro]} for name, avro, _ in fields]
        schema = {"type": "record", "name": "Row", "fields": declared}
        site.create(topic)
        site.run("schema", "add", f"{topic}-value", "-", "--format", "avro", given=json.dumps(schema).encode())
        records = []
        for offset, row in enumerate(rows):
            value = io.BytesIO()
            fastavro.schemaless_writer(value, schema, row)
            records.append(Record(value.getvalue(), f"k{offset}".encode(), 0, int(START.timestamp() * 1000)))
        site.write(topic, records)


def fill_postgresql(server: postgresql.Server) -> None:
    """Creates the tables that Milena shows for the topics. Those of `raw` stay empty, and `debezium` has none."""
    server.execute(f"CREATE USER {steps.USER} SUPERUSER; CREATE DATABASE {steps.DATABASE}")
    with psycopg.connect(steps.url(server.port)) as connection:
        # Milena's catalog names this role as the owner of all tables.
        connection.execute("SET ROLE postgres; CREATE SCHEMA latest; CREATE SCHEMA debezium; CREATE SCHEMA raw")
        for topic, (fields, rows) in TOPICS.items():
            raw = RECORD_COLUMNS.format(key="bytea", error="")
            connection.execute(f'CREATE TABLE raw."{topic}" ({raw})'.encode())
            columns = [f'"{name}" {of}' for name, _, of in fields]
            columns.append(RECORD_COLUMNS.format(key="text", error="kafka_error text,"))
            for table in [f'public."{topic}"', f'latest."{topic}"']:
                connection.execute(f"CREATE TABLE {table} ({', '.join(columns)})".encode())
                for offset, row in enumerate(rows):
                    values = [*row.values(), 0, offset, START, f"k{offset}", Json({}), False, None, None]
                    placeholders = ", ".join(["%s"] * len(values))
                    connection.execute(f"INSERT INTO {table} VALUES ({placeholders})".encode(), values)


def compare(from_postgresql: steps.Results, from_milena: steps.Results) -> str:
    expected, differences = dict(from_postgresql), []
    for (name, found), wanted in zip(from_milena, expected.values(), strict=True):
        # Unlike ==, this tells 1 from 1.0, and 1.5 from 1.50.
        if repr(found) != repr(wanted):
            print(f"{name}\nPostgreSQL: {wanted!r}\nMilena:     {found!r}", file=sys.stderr)
            differences.append(name)
    if differences:
        raise Wrong(f"the results differ from PostgreSQL's: {differences}")
    return f"{len(expected)} equal results"


def load_columns(port: int) -> None:
    """A catalog query waits for the topics that it names. Others may be missing on a slow machine."""
    with psycopg.connect(steps.url(port)) as connection:
        connection.execute("SELECT 1 FROM pg_class WHERE relname = ANY(%s)", [list(TOPICS)])


def without_equivalent(site: Site) -> str:
    """Checks what a transaction and a binary COPY do in situations that PostgreSQL does not have."""
    site.create("stock", 2)
    site.write("stock", [plain({"n": 1}, "a")])
    sync = ["table", "sync", "stock", "--warehouse", "lake", "--once"]
    site.run(*sync)
    with site.server("--warehouse", "lake") as port, psycopg.connect(steps.url(port), autocommit=True) as connection:

        def count(table: str) -> object:
            return connection.execute(f"SELECT count(*) FROM {table}".encode()).fetchone()

        connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        first = [count(table) for table in ["stock WHERE kafka_partition = 0", "latest.stock", "latest.stock"]]
        expect("the first reads", first, [(1,)] * 3)
        site.write("stock", [plain({"n": 2}, "b", 0), plain({"n": 3}, "c", 1)])
        site.run(*sync)
        expect("after the topic and its table have grown", [count("stock"), count("raw.stock")], [(1,)] * 2)
        expect("a second read of latest", steps.sqlstate(lambda: count("latest.stock")), "40001")
        connection.execute("ROLLBACK")
        expect("after the transaction", [count("stock"), count("latest.stock")], [(3,)] * 2)
        connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ")
        count("stock")
        site.write("stock", [plain({"n": 4}, "d", 0)])
        expect("a first read of latest after its topic", steps.sqlstate(lambda: count("latest.stock")), "40001")
        connection.execute("ROLLBACK")
        shifted = connection.execute("SELECT extract(hour FROM %s::timestamp)", ["2026-03-01 10:00:00+02:00"])
        expect("the hour of a parameter with an offset, in the default dialect", shifted.fetchone(), (8,))
        for statement in ["BEGIN ISOLATION LEVEL SERIALIZABLE", "SELECT pg_advisory_lock(1)", "LISTEN news"]:
            rejected = steps.sqlstate(lambda statement=statement: connection.execute(statement.encode()))
            expect(f"whether {statement} is rejected", rejected is not None, True)

        # The only fraction is outside the sample.
        site.create("prices")
        site.write("prices", [plain({"n": 0.5 if n == 1200 else n}) for n in range(2400)])

        def copy() -> None:
            with connection.cursor().copy("COPY prices (n) TO STDOUT BINARY") as data:
                list(data)

        expect("binary data of an unexpected type", [steps.sqlstate(copy), steps.sqlstate(copy)], ["40001", None])
    return "tables, latest and widened columns"


def main() -> None:
    milena, home, node_modules, *wanted = sys.argv[1:]
    with (
        dev(milena, Path(home) / "site") as site,
        postgresql.server(Path(home) / "postgresql.log") as real,
        site.server("--dialect", "postgres") as port,
    ):
        fill_milena(site)
        fill_postgresql(real)
        load_columns(port)

        def on_both(client: Callable[[int], steps.Results]) -> Callable[[Site], str]:
            return lambda _: compare(client(real.port), client(port))

        def transactions(_: Site) -> str:
            with psycopg.connect(steps.url(real.port), autocommit=True) as writer:
                for table in GROWING:
                    writer.execute(f"CREATE TABLE {table} (n bigint)".encode())
                    site.create(table)

                def insert(table: str) -> None:
                    writer.execute(f"INSERT INTO {table} VALUES (1)".encode())

                def produce(topic: str) -> None:
                    site.write(topic, [plain({"n": 1})])

                return compare(steps.with_transactions(real.port, insert), steps.with_transactions(port, produce))

        checks = {
            "SQLAlchemy with psycopg": on_both(partial(steps.with_sqlalchemy, driver="psycopg")),
            "SQLAlchemy with psycopg2": on_both(partial(steps.with_sqlalchemy, driver="psycopg2")),
            "Polars with ConnectorX": on_both(steps.with_connectorx),
            "ADBC": on_both(steps.with_adbc),
            "asyncpg": on_both(steps.with_asyncpg),
            "node-postgres": on_both(partial(steps.with_node, modules=node_modules)),
            "DuckDB": on_both(steps.with_duckdb),
            "psql": on_both(steps.with_psql),
            "psycopg": on_both(steps.with_psycopg),
            "transactions": transactions,
            "Milena only": without_equivalent,
        }
        ask_all(checks, site, wanted)


if __name__ == "__main__":
    main()
