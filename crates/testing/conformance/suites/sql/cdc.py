"""A Debezium copy of a real database is right or reports a problem, and following its advice makes it right.

Set CDC_SEED to try other changes and another order of faults.
"""

import json
import os
import random
from collections.abc import Callable
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path

from testkit import Wrong, until

import connect
import mysql
import postgresql
from engines import listed, service, sync, with_duckdb
from programs import Row, Site, dev, expect, expect_in

PLACE = ("--warehouse", "./lake")

# These rows are only updated, to find out when every partition has all earlier events.
SENTINELS = range(1000, 1016)

COLUMNS = "tick int, owner varchar(20), state varchar(20) DEFAULT 'new', balance decimal(12, 4), extra int"


def sentinels() -> str:
    return ", ".join(f"({n})" for n in SENTINELS)


def normalized(value: object) -> object:
    """Booleans are integers in MySQL, and a column can be wider in the copy."""
    return Decimal(value) if isinstance(value, int | Decimal) else value


@dataclass
class Pipeline:
    site: Site
    execute: Callable[[str], str]
    worker: connect.Worker
    schema: str
    # Returns the query that prints each row of a table as JSON.
    as_json: Callable[[str], str]
    tables: list[str]
    rng: random.Random
    ticks: int = 0
    causes: set[str] = field(default_factory=set)

    @property
    def writer(self) -> tuple[str, ...]:
        return (f"shop.{self.schema}.*", *PLACE, "--mode", "debezium")

    def topic(self, table: str) -> str:
        return f"shop.{self.schema}.{table}"

    def name(self, table: str) -> str:
        return f"shop_{self.schema}_{table}_latest"

    def on_all(self, sql: str) -> None:
        self.execute("".join(f"{sql.replace('@', table)};" for table in self.tables))

    def insert(self, ids: list[int]) -> None:
        states = ["NULL", "DEFAULT", "'paid'"]
        rows = ", ".join(f"({n}, 0, 'Zoë {n}', {self.rng.choice(states)}, {n / 7:.4f})" for n in ids)
        self.on_all(f"DELETE FROM @ WHERE id IN ({', '.join(map(str, ids))})")
        self.on_all(f"INSERT INTO @ (id, tick, owner, state, balance) VALUES {rows}")

    def change_rows(self) -> None:
        self.insert(self.rng.sample(range(100), 8))
        self.on_all(f"UPDATE @ SET balance = balance * 1.0375 WHERE id % 5 = {self.rng.randrange(5)}")
        self.on_all(f"DELETE FROM @ WHERE id < 1000 AND id % 11 = {self.rng.randrange(11)}")

    def wait_until_quiet(self) -> None:
        self.ticks += 1
        self.on_all(f"UPDATE @ SET tick = {self.ticks} WHERE id >= 1000")
        events = " UNION ALL ".join(f'SELECT kafka_value FROM raw."{self.topic(it)}"' for it in self.tables)
        query = rf"""SELECT count(DISTINCT regexp_match(kafka_value::text,
            '"after":\{{"id":(1\d\d\d),"tick":{self.ticks},.*"table":"(\w+)"')) AS n FROM ({events})"""
        expected = f'{{"n":{len(SENTINELS) * len(self.tables)}}}\n'
        self.worker.until("all events are sent", lambda: self.site.attempt("sql", "-o", "json", query)[1] == expected)
        sync(self.site, *self.writer)

    def is_equal(self, table: str) -> bool:
        """The copy keeps dropped columns, which must be null."""

        def comparable(rows: list[Row]) -> list[Row]:
            own = ({k: normalized(v) for k, v in row.items() if v is not None and "kafka_" not in k} for row in rows)
            return sorted(own, key=lambda row: row["id"])

        source = [json.loads(line, parse_float=Decimal) for line in self.execute(self.as_json(table)).splitlines()]
        copy = with_duckdb(f"FROM iceberg_scan('{self.site.home}/lake/kafka/{self.name(table)}')")
        return comparable(source) == comparable(copy)

    def problems(self, table: str) -> list[Row]:
        problems: list[Row] = listed(self.site, self.name(table), *PLACE)["problems"]
        return problems

    def follow_advice(self, table: str) -> None:
        def fixes() -> list[str]:
            return [problem["fix"] for problem in self.problems(table)]

        def take_snapshot() -> None:
            before = snapshots()
            self.worker.request_snapshot(f"{self.schema}.{table}")
            self.worker.until(f"the snapshot of {table} ends", lambda: snapshots() > before)

        def snapshots() -> int:
            is_last = """kafka_value::text LIKE '%"snapshot":"last%'"""
            return int(self.site.values(f'SELECT count(*) FROM raw."{self.topic(table)}" WHERE {is_last}')[0])

        if fixes() != ["prune"]:
            take_snapshot()

        def is_repaired() -> bool:
            sync(self.site, *self.writer)
            if fixes() == ["prune"]:
                connect.run_commands(
                    self.site, connect.block("table prune").replace("shop_public_accounts_latest", self.name(table))
                )
            if fixes() == ["repeat_snapshot"]:
                take_snapshot()
            return not self.problems(table)

        self.worker.until(f"{table} is repaired", is_repaired)

    def verify(self, step: str, is_harmless: bool) -> None:
        self.wait_until_quiet()
        for table in self.tables:
            problems = self.problems(table)
            if is_harmless:
                expect(f"the problems of {table} after {step}", problems, [])
            if problems:
                self.causes.update(problem["cause"] for problem in problems)
                _, warnings = self.site.answer(f'SELECT count(*) FROM debezium."{self.topic(table)}"', *PLACE)
                for problem in problems:
                    expect_in(f"SQL after {step}", problem["message"].removeprefix("The table"), warnings)
                self.follow_advice(table)
            if not self.is_equal(table):
                raise Wrong(f"{table} differs without a problem after {step}; it had {problems}")

    def run(self, harmless: list[str], faults: dict[str, Callable[[], None]]) -> str:
        """Harmless statements come first, because a restarted connector repeats events of earlier schemas."""
        self.verify("the first snapshot", is_harmless=True)
        steps = [(sql, self.altering(sql)) for sql in harmless] + self.rng.sample(list(faults.items()), len(faults))
        for name, step in steps:
            with service(self.site, *self.writer) as (writer, _):
                self.change_rows()
                writer.kill()
                writer.wait()
            step()
            self.change_rows()
            self.verify(name, is_harmless=name in harmless)
        return f"{len(steps)} steps; repaired {', '.join(sorted(self.causes))}"

    def altering(self, sql: str) -> Callable[[], None]:
        return lambda: self.on_all(sql)

    def restart_connector(self) -> None:
        self.worker.kill()
        self.change_rows()
        self.worker.start()

    def lose_events(self) -> None:
        self.wait_until_quiet()
        self.change_rows()
        query = f'SELECT count(*) FROM raw."{self.topic(self.tables[0])}" WHERE kafka_value::text LIKE \'%lost%\''
        self.on_all("UPDATE @ SET owner = 'lost' WHERE id = 1000")
        self.worker.until("the events are sent", lambda: self.site.values(query) != [0])
        self.site.run("topic", "trim", self.topic(self.tables[0]), "--all", "--yes")


def random_source() -> random.Random:
    return random.Random(int(os.environ.get("CDC_SEED", "1")))


def with_postgresql(outer: Site, class_path: str, archives: Path) -> str:
    settings = {"wal_level": "logical"}
    with (
        dev(outer.milena, outer.home / "postgresql") as site,
        postgresql.server(site.home / "postgresql.log", settings) as database,
    ):
        # The connector creates the other topic.
        site.create("shop.public.stock", 3)
        database.execute(f"CREATE TABLE accounts (id int PRIMARY KEY DEFERRABLE, {COLUMNS})")
        database.execute(f"CREATE TABLE stock (id int PRIMARY KEY, {COLUMNS})")
        database.execute(connect.block("REPLICA IDENTITY"))
        for table in ["accounts", "stock"]:
            database.execute(f"INSERT INTO {table} (id, extra) SELECT n, n FROM generate_series(0, 60) n")
            database.execute(f"INSERT INTO {table} (id) VALUES {sentinels()}")
        with connect.to_postgresql(site, database.port, class_path, archives) as worker:
            as_json = "SELECT row_to_json(t) FROM {} t".format
            it = Pipeline(site, database.execute, worker, "public", as_json, ["accounts", "stock"], random_source())

            def lose_slot() -> None:
                worker.kill()
                it.on_all("DELETE FROM @ WHERE id < 1000 AND id % 3 = 0")
                is_active = "SELECT active FROM pg_replication_slots"
                until("the slot is released", lambda: database.execute(is_active) == "f")
                database.execute("SELECT pg_drop_replication_slot('debezium')")
                worker.forget_offsets()
                worker.start()

            def truncate() -> None:
                database.execute(f"TRUNCATE accounts; INSERT INTO accounts (id) VALUES {sentinels()}")

            def shift_keys() -> None:
                it.insert([200, 201, 202])
                database.execute("UPDATE accounts SET id = id + 1 WHERE id BETWEEN 200 AND 202")

            harmless = ["ALTER TABLE @ ADD note text, ALTER extra TYPE bigint, ALTER balance TYPE decimal(16, 6)"]
            faults = {
                "a new default": it.altering("ALTER TABLE @ ADD active boolean NOT NULL DEFAULT true"),
                "a rename": it.altering("UPDATE @ SET note = 'x'; ALTER TABLE @ RENAME note TO remark"),
                "a re-added column": it.altering("UPDATE @ SET extra = 1; ALTER TABLE @ DROP extra, ADD extra bigint"),
                "rounding": it.altering("ALTER TABLE @ ALTER balance TYPE decimal(16, 1)"),
                "shifted keys": shift_keys,
                "a truncate": truncate,
                "a killed connector": it.restart_connector,
                "a lost slot": lose_slot,
                "lost events": it.lose_events,
            }
            return it.run(harmless, faults)


def with_mysql(outer: Site, class_path: str, mysqld: Path) -> str:
    with dev(outer.milena, outer.home / "mysql") as site, mysql.server(mysqld, site.home / "mysql.log") as database:
        large = f"large bigint unsigned DEFAULT {2**64 - 1}"
        database.execute(f"CREATE TABLE accounts (id int PRIMARY KEY, {COLUMNS}, {large})")
        database.execute(f"INSERT INTO accounts (id) VALUES (1), (2), (3), {sentinels()}")

        def as_json(table: str) -> str:
            names = [line.split("\t")[0] for line in database.execute(f"SHOW COLUMNS FROM {table}").splitlines()]
            return f"SELECT json_object({', '.join(f'{name!r}, {name}' for name in names)}) FROM {table}"

        with connect.running(site, "MySqlConnector", database.port, class_path) as worker:
            it = Pipeline(site, database.execute, worker, mysql.DATABASE, as_json, ["accounts"], random_source())
            faults = {
                "a new default": it.altering("ALTER TABLE @ ADD active boolean NOT NULL DEFAULT true"),
                "a truncate": it.altering(f"TRUNCATE @; INSERT INTO @ (id) VALUES {sentinels()}"),
                "lost events": it.lose_events,
            }
            return it.run(["ALTER TABLE @ ADD note text AFTER owner"], faults)
