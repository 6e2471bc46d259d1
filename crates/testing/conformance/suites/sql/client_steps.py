"""What each PostgreSQL client does in `clients.py`. The same steps run against PostgreSQL and against Milena.

Each client is a generator of named results. It reads the tables `orders`, `latest.orders` and `"shop.Visits"`.
"""

import asyncio
import datetime
import io
import json
import os
import subprocess
from collections.abc import Callable, Iterator
from decimal import Decimal
from importlib.resources import files
from pathlib import Path
from typing import Any

import asyncpg
import duckdb
import pandas
import polars
import psycopg
import sqlalchemy
from adbc_driver_postgresql import dbapi as adbc

from postgresql import HOST, program
from programs import LIMIT

USER = "ann"
DATABASE = "milena"

Results = Iterator[tuple[str, object]]

ALL_ORDERS = "SELECT * FROM orders ORDER BY id"
TOTALS = "SELECT country, count(*), max(amount), min(day) FROM orders GROUP BY country ORDER BY country"
DAY = datetime.date(2026, 3, 4)
NOON = datetime.datetime(2026, 3, 4, 12, tzinfo=datetime.UTC)


def url(port: int, scheme: str = "postgresql") -> str:
    return f"{scheme}://{USER}@{HOST}:{port}/{DATABASE}"


def of_pandas(frame: pandas.DataFrame) -> object:
    # psycopg2 returns bytes as views, which print as their addresses.
    printable = frame.map(lambda value: bytes(value) if isinstance(value, memoryview) else value)
    return [str(of) for of in frame.dtypes], printable.to_csv()


def of_polars(frame: polars.DataFrame) -> object:
    return str(frame.schema), frame.rows()


def with_sqlalchemy(port: int, driver: str) -> Results:
    engine = sqlalchemy.create_engine(url(port, f"postgresql+{driver}"))
    inspector = sqlalchemy.inspect(engine)
    yield "schemas", sorted({*inspector.get_schema_names()} - {"information_schema"})
    yield "tables", sorted(inspector.get_table_names())
    yield "tables of a schema", sorted(inspector.get_table_names("latest"))
    yield "views", [inspector.get_view_names(), inspector.get_materialized_view_names()]
    yield "sequences", inspector.get_sequence_names()
    yield "has_table", [inspector.has_table(name) for name in ["orders", "shop.Visits", "missing"]]
    yield "columns", repr(inspector.get_columns("orders"))
    yield "columns in a schema", repr(inspector.get_columns("orders", "raw"))
    yield "keys", [inspector.get_pk_constraint("orders"), inspector.get_foreign_keys("orders")]
    yield "indexes", inspector.get_indexes("orders")
    metadata = sqlalchemy.MetaData()
    metadata.reflect(engine)
    yield "reflection", {name: repr(table) for name, table in sorted(metadata.tables.items())}
    orders = metadata.tables["orders"].c
    query = sqlalchemy.select(orders.id // 2, orders.amount, orders.note).order_by(orders.id).limit(5).offset(1)
    query = query.where(orders.day >= DAY, orders.country.in_(["DE", "FR"]), orders.at > NOON)
    yield "read_sql of a query", of_pandas(pandas.read_sql(query, engine))
    query = sqlalchemy.select(orders.id).where(orders.note.contains("0%", autoescape=True)).order_by(orders.id)
    yield "LIKE with ESCAPE", of_pandas(pandas.read_sql(query, engine))
    yield "read_sql", of_pandas(pandas.read_sql(TOTALS, engine))
    yield "read_sql_table", of_pandas(pandas.read_sql_table("orders", engine))
    yield "read_sql_table in a schema", of_pandas(pandas.read_sql_table("orders", engine, schema="latest"))
    with engine.connect().execution_options(isolation_level="REPEATABLE READ", stream_results=True) as connection:
        yield "isolation level", connection.get_isolation_level()
        yield "chunks", [of_pandas(chunk) for chunk in pandas.read_sql(ALL_ORDERS, connection, chunksize=15)]
    engine.dispose()


def with_connectorx(port: int) -> Results:
    yield "binary", of_polars(polars.read_database_uri(ALL_ORDERS, url(port)))
    yield "aggregates", of_polars(polars.read_database_uri(TOTALS, url(port)))
    query = "SELECT id, country, weight, paid, day FROM orders"
    for protocol in ["csv", "cursor"]:
        yield protocol, of_polars(polars.read_database_uri(query, url(port), protocol=protocol))
    parts = polars.read_database_uri(query, url(port), partition_on="id", partition_num=2)
    yield "partitions", of_polars(parts.sort("id"))


def with_adbc(port: int) -> Results:
    yield "Polars", of_polars(polars.read_database_uri(ALL_ORDERS, url(port), engine="adbc"))
    with adbc.connect(url(port)) as connection, connection.cursor() as cursor:
        cursor.execute("SELECT id, note FROM orders WHERE id < $1 AND day >= $2 ORDER BY id", (9, DAY))
        yield "parameters", cursor.fetchall()
        yield "schema", str(connection.adbc_get_table_schema("orders"))
        found = connection.adbc_get_objects(catalog_filter=DATABASE, db_schema_filter="public", table_name_filter="o%")
        [table] = found.read_all().to_pylist()[0]["catalog_db_schemas"][0]["db_schema_tables"]
        # The driver's query has no ORDER BY.
        table["table_columns"].sort(key=lambda column: column["ordinal_position"])
        yield "objects", table


def with_asyncpg(port: int) -> Results:
    queries: list[tuple[Any, ...]] = [
        (ALL_ORDERS,),
        (TOTALS,),
        ("SELECT id FROM orders WHERE country = $1 ORDER BY id LIMIT $2 OFFSET $3", "DE", 3, 1),
        ("SELECT id FROM orders WHERE day = $1::date ORDER BY id", DAY),
        ("SELECT id FROM orders WHERE id = ANY($1::bigint[]) ORDER BY id", [3, 5, 99]),
        ("SELECT id FROM orders WHERE id = ANY($1) AND country <> ALL($2) ORDER BY id", [3, 4, 5], ["DE"]),
        ("SELECT id FROM orders WHERE at BETWEEN $1 AND $2 ORDER BY id", NOON, NOON + datetime.timedelta(2)),
        ("SELECT id FROM orders WHERE amount > $1 AND paid = $2 AND weight < $3 ORDER BY 1", Decimal("9.5"), True, 4.5),
        ("SELECT count(*) FROM orders WHERE id = ANY($1::bigint[]) OR day = ANY($2)", [], [DAY, None]),
        ("SELECT note FROM orders GROUP BY note HAVING count(*) > $1 ORDER BY note", 2),
        ("SELECT sqrt($1) AS root", 6.25),
        ("SELECT substr(note, $1, $2) FROM orders WHERE id = coalesce($3, id)", 2, 3, 5),
        (
            "SELECT CASE WHEN paid THEN $1 ELSE id END AS n FROM orders WHERE upper(note) = upper($2) ORDER BY 1",
            7,
            "plain",
        ),
        ("SELECT id FROM orders WHERE id IN ($1, $2) OR note LIKE $3 ORDER BY id", 1, 2, "tab%"),
        ("SELECT id FROM orders WHERE at > $1::timestamptz - $2::interval ORDER BY id", NOON, datetime.timedelta(1)),
        ("SELECT count(*) FROM orders WHERE id IN (SELECT id FROM orders WHERE day > $1 LIMIT $2)", DAY, 4),
        ("SELECT $1::numeric AS a, $2::bytea AS b, $3::bool AS c, $4::int + 1 AS d", Decimal("1.25"), b"\0", True, 1),
    ]

    async def run() -> list[tuple[str, object]]:
        results: list[tuple[str, object]] = []
        async with asyncpg.create_pool(url(port), min_size=1, max_size=2) as pool:
            for query, *values in queries:
                results.append((query, [dict(row) for row in await pool.fetch(query, *values)]))
            async with pool.acquire() as connection, connection.transaction(isolation="repeatable_read", readonly=True):
                results.append(("cursor", [row["id"] async for row in connection.cursor(ALL_ORDERS, prefetch=7)]))
                output = io.BytesIO()
                status = await connection.copy_from_table("orders", columns=["id", "note"], output=output, format="csv")
                results.append(("copy_from_table", (status, output.getvalue())))
        return results

    yield from asyncio.run(run())


def with_node(port: int, modules: str) -> Results:
    script = Path(__file__).with_name("client_steps.cjs")
    yield from json.loads(run(["node", str(script), url(port)], NODE_PATH=modules)).items()


def with_duckdb(port: int) -> Results:
    name = "postgres_scanner"
    extension = files(f"duckdb_extension_{name}") / f"extensions/v{duckdb.__version__}/{name}.duckdb_extension"
    with duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 2}) as connection:
        connection.execute(f"LOAD '{extension}'; SET TimeZone = 'UTC'")
        connection.execute(f"ATTACH '{url(port)}' AS pg (TYPE postgres, READ_ONLY)")
        for query in [
            "SELECT * FROM (SHOW ALL TABLES) WHERE schema <> 'debezium' ORDER BY ALL",
            "SELECT * FROM pg.orders ORDER BY id",
            "SELECT count(*) FROM pg.orders",
            "SELECT id FROM pg.orders WHERE day > '2026-03-04' AND country = 'DE' AND amount > 9.5 ORDER BY id",
            "SELECT id FROM pg.orders o WHERE o.at < '2026-03-04 12:00:00+00' AND id IN (1, 2, 5) AND paid ORDER BY id",
            "SELECT note FROM pg.orders ORDER BY country, id DESC LIMIT 3",
            'SELECT id, "pageUrl" FROM pg.latest.orders JOIN pg."shop.Visits" ON id = "orderId" ORDER BY ALL',
            "SELECT id FROM pg.orders WHERE paid = false AND receipt = '\\x00'::BLOB ORDER BY id",
            "SELECT * FROM postgres_query('pg', 'SELECT paid, count(*), min(day) FROM orders GROUP BY 1') ORDER BY 1",
        ]:
            yield query, connection.execute(query).fetchall()


def with_psql(port: int) -> Results:
    awkward = "SELECT id, note, '' AS empty, 'NULL' AS word, receipt FROM orders ORDER BY id"
    for command in [
        "\\copy orders TO STDOUT",
        "\\copy latest.orders (note, id) TO STDOUT CSV HEADER",
        '\\copy "shop.Visits" TO STDOUT WITH (FORMAT csv, HEADER true, FORCE_QUOTE *)',
        f"\\copy ({awkward}) TO STDOUT WITH (FORMAT csv, DELIMITER ';', NULL 'NULL', QUOTE '''', ESCAPE '\\')",
        f"\\copy ({awkward}) TO STDOUT WITH DELIMITER AS '|' NULL AS '-' CSV FORCE QUOTE id, word",
        f"\\copy ({awkward}) TO STDOUT (DELIMITER ',', HEADER, ENCODING 'UTF8')",
        "\\copy (SELECT '\\.' AS only) TO STDOUT CSV",
        "\\copy (SELECT id FROM orders WHERE id < 0) TO STDOUT CSV HEADER",
        "\\d orders",
        "\\d+ orders",
        '\\d+ latest."shop.Visits"',
        "\\dt",
        "\\dt raw.o*",
        "\\dv",
        "\\di",
    ]:
        # Topics have no table access method.
        yield command, run([program("psql"), "-X", "--set=HIDE_TABLEAM=on", url(port), "-c", command])


def with_psycopg(port: int) -> Results:
    with psycopg.connect(url(port), autocommit=True) as connection, connection.cursor() as cursor:
        with cursor.copy("COPY orders TO STDOUT (FORMAT binary)") as copy:
            yield "binary COPY", b"".join(copy)
        yield "its row count", cursor.rowcount
        for query in [
            "SELECT to_regtype('int8')::oid::bigint, to_regtype('timestamp with time zone')::text, to_regtype('nope')",
            "SELECT to_regclass('latest.orders')::text, to_regclass('\"shop.Visits\"')::text, to_regclass('nope')",
            (
                "SELECT attname, atttypid::regtype::text FROM pg_attribute WHERE attrelid = 'orders'::regclass AND "
                "attnum > 0 ORDER BY attnum"
            ),
            (
                "SELECT relname, (SELECT count(*) FROM pg_attribute a WHERE a.attrelid = c.oid AND attnum > 0) "
                "FROM pg_class c WHERE relname = 'orders' AND pg_table_is_visible(oid)"
            ),
            (
                "SELECT (SELECT typname FROM pg_type t WHERE t.oid = a.atttypid) FROM pg_attribute a "
                "WHERE attrelid = 'raw.orders'::regclass AND attnum > 0 ORDER BY attnum"
            ),
            # Only some uses of an empty table make a result empty.
            "SELECT count(*), max(enumlabel) FROM pg_enum",
            "SELECT enumlabel, count(*) FROM pg_enum GROUP BY 1 UNION ALL SELECT 'x', 1",
            "SELECT nspname FROM pg_enum RIGHT JOIN pg_namespace n ON n.oid = enumtypid WHERE nspname = 'raw'",
            "SELECT nspname FROM pg_namespace n LEFT JOIN pg_enum ON n.oid = enumtypid WHERE nspname = 'raw'",
            (
                "SELECT nspname FROM pg_namespace WHERE nspname = 'raw' AND oid NOT IN (SELECT oid FROM pg_enum) "
                "AND NOT EXISTS (SELECT 1 FROM pg_policy)"
            ),
            "SELECT id FROM orders WHERE 'f' = paid AND receipt IN ('\\x00'::bytea) OR receipt = '\\x0002' ORDER BY id",
            "WITH pg_enum AS (SELECT 'x' AS label) SELECT label FROM pg_enum",
            (
                "SELECT set_config('application_name', 'a', false), current_setting('application_name'), "
                "current_setting('no.such', true)"
            ),
            "SELECT id FROM orders WHERE note LIKE '%!%%' ESCAPE '!' OR note LIKE '\\_' ESCAPE '' ORDER BY id",
        ]:
            yield query, cursor.execute(query.encode()).fetchall()
        cursor.execute("SELECT count(*), max(relname), 1, 1 FROM pg_class")
        yield "column names", [column.name for column in cursor.description or []]
        for statement in [
            "COPY orders TO STDOUT (FORMAT binary, HEADER)",
            "COPY orders TO STDOUT (FORMAT xml)",
            "COPY orders TO STDOUT (DELIMITER 'ab')",
            "COPY orders TO STDOUT (QUOTE '*')",
            "COPY orders TO STDOUT (FORMAT csv, FORMAT csv)",
            "COPY orders TO STDOUT (FORMAT csv, FORCE_QUOTE (nope))",
            "COPY orders (nope) TO STDOUT",
            "COPY nope TO STDOUT",
        ]:
            yield statement, sqlstate(lambda statement=statement: cursor.copy(statement.encode()).__enter__())
        yield "an unknown relation", sqlstate(lambda: cursor.execute("SELECT 'nope'::regclass FROM pg_class"))


def with_transactions(port: int, add_row: Callable[[str], None]) -> Results:
    """`add_row` adds a row to a table from another connection."""
    with psycopg.connect(url(port), autocommit=True) as connection:

        def count(table: str) -> object:
            return connection.execute(f"SELECT count(*) FROM {table}".encode()).fetchone()

        def level() -> object:
            return connection.execute("SHOW transaction_isolation").fetchone()

        for begin in [
            "BEGIN",
            "BEGIN ISOLATION LEVEL REPEATABLE READ",
            "BEGIN; SET TRANSACTION ISOLATION LEVEL REPEATABLE READ",
            "SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL REPEATABLE READ; COMMIT; BEGIN",
        ]:
            connection.execute(begin.encode())
            add_row("events")
            seen = [level(), count("events"), count("alerts")]
            add_row("events")
            add_row("alerts")
            seen += [count("events"), count("alerts")]
            connection.execute("COMMIT AND CHAIN")
            seen += [level(), count("events"), count("alerts")]
            connection.execute("COMMIT")
            yield begin, [*seen, level()]
        connection.execute("BEGIN; SELECT count(*) FROM events")
        late = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED"
        yield "a change of level after a query", sqlstate(lambda: connection.execute(late))


def sqlstate(attempt: Callable[[], object]) -> str | None:
    try:
        attempt()
    except psycopg.Error as error:
        return error.sqlstate or str(error)
    return None


def run(command: list[str], **environment: str) -> str:
    done = subprocess.run(command, capture_output=True, env=os.environ | environment, timeout=LIMIT, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"{command[-1]}: {done.stderr.decode()}")
    return done.stdout.decode()
