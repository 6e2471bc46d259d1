"""The ways to a table: Milena's catalog, another catalog, `milena sql --warehouse`, and the manual's commands."""

import dataclasses
import os
import re
import subprocess
import sys
from pathlib import Path

from pyiceberg.catalog.rest import RestCatalog
from testkit import Wrong, until

import catalog
from answers import QUERIES, START, order, same_rows
from engines import address_in, both_read, connect, extension, listed, service, sync, with_duckdb
from programs import LIMIT, Row, Site, dev, expect, expect_in, plain
from tables import DAY, FOLDER


def own_catalog(site: Site) -> str:
    site.run("produce", "served", given=b'{"n": 1}\n{"n": 2}\n')
    with service(site, "served", *FOLDER, "--listen", "127.0.0.1:0") as (_, said):
        until("the table is filled", lambda: any("added" in line for line in said))
        judge, python = connect(), RestCatalog("milena", uri=address_in(said))
        judge.execute(
            f"ATTACH 'milena' AS lake (TYPE iceberg, ENDPOINT '{address_in(said)}', AUTHORIZATION_TYPE 'none')"
        )
        expect("DuckDB", with_duckdb("SELECT max(n) AS n FROM lake.kafka.served", judge), [{"n": 2}])
        expect("PyIceberg", python.load_table("kafka.served").scan().to_arrow()["n"].to_pylist(), [1, 2])
        expect("the namespaces", python.list_namespaces(), [("kafka",)])
        expect("the tables", ("kafka", "served") in python.list_tables("kafka"), True)
        expect("what exists", [python.table_exists(f"kafka.{name}") for name in ["served", "other"]], [True, False])
        try:
            python.drop_table("kafka.served")
        except NotImplementedError:
            return "DuckDB and PyIceberg"
    raise Wrong("the catalog offers to drop a table")


def other_catalog(site: Site) -> str:
    backend, python = catalog.of_pyiceberg(site.home)
    file, place = site.home / "catalog.properties", ("--catalog", "catalog.properties")
    site.create("listed")
    rows: list[Row] = [{"n": 1, "new": None}, {"n": 2, "new": "x"}, {"n": 2.5, "new": None}]
    with catalog.serving(backend, file) as front:
        for row in rows:
            site.write("listed", [plain(row, None, 0, START)])
            sync(site, "listed", *place)
        both_read(python.load_table("kafka.listed").metadata_location, [row | {"n": float(row["n"])} for row in rows])
        python.load_table("kafka.listed").delete("n = 2")
        deleted = python.load_table("kafka.listed").history()[-1].snapshot_id
        site.write("listed", [plain({"n": 4}, None, 0, START)])
        front.forgets = True
        expect_in("a table that is gone", "renamed", site.attempt("table", "sync", "--once", "listed", *place)[2])
        sync(site, "listed", *place)
        expect("after another engine's delete", site.values("SELECT n FROM listed ORDER BY n", *place), [1, 2.5, 4])
        python.load_table("kafka.listed").manage_snapshots().rollback_to_snapshot(deleted).commit()
        expect("after a rollback", listed(site, "listed", *place)["behind"], 1)
        sync(site, "listed", *place)

        file.write_text(f"uri={front.uri}\ncredential=writer:a-wrong-secret\n")
        code, _, said = site.attempt("table", "list", *place)
        expect(f"a wrong login: {said}", (code, "401" in said, "a-wrong-secret" in said), (1, True, False))
        file.write_text(f"uri={front.uri}\nwarehouse=a b\nrest.sigv4-enabled=true\nrest.signing-region=eu-west-1\n")
        site.write("listed", [plain({"n": 5})])
        sync(site, "listed", *place)
        expect("with signatures", (listed(site, "listed", *place)["rows"], set(front.signed)), (4, {True}))
        site.run("table", "delete", "listed", "--yes", *place)
        expect("its tables", python.list_tables("kafka"), [])
    return f"{front.commits} commits, of which half fail; {front.tokens} tokens"


def sql_over_table(site: Site) -> str:
    """The table has the older half, and the log both."""
    site.create("orders", 3)
    for numbers in [range(1500), range(1500, 2400)]:
        site.write("orders", (plain(order(at), None, at % 3, START + at * DAY // 500) for at in numbers))
        if numbers.start == 0:
            sync(site, "orders", *FOLDER)
    day = f"kafka_timestamp >= to_timestamp_millis({START + 2 * DAY})"
    conditions = [day, f"NOT ({day})", "kafka_offset BETWEEN 490 AND 510", "kafka_partition = 1 OR id = 3"]
    queries = QUERIES[:6] + [f"SELECT * FROM orders WHERE ({it}) AND id % 40 < 4" for it in conditions]
    due = site.results(queries)
    expect("a limit", len(site.rows("SELECT id FROM orders LIMIT 1600", *FOLDER)), 1600)
    plan = lambda where: re.findall(r"files=(\d+)", site.run("sql", f"EXPLAIN SELECT id FROM orders {where}", *FOLDER))
    expect("the files that it reads", (plan(""), plan(f"WHERE {day}")), (["4"], ["2"]))
    site.run("topic", "trim", "orders", "--before-offset", "400", "--yes")
    for sql, found, rows in zip(queries, site.results(queries, *FOLDER), due, strict=True):
        same_rows(sql, found, rows)
    site.write("orders", [plain({"id": 0.5})])
    expect("a fraction behind the table", site.values("SELECT sum(id) FROM orders WHERE id < 3", *FOLDER), [3.5])
    site.run("topic", "trim", "orders", "--before-offset", "600", "--yes")
    for where in ["", f"WHERE {day}"]:
        expect_in("a gap", "missing 300 offsets", site.answer(f"SELECT count(*) FROM orders {where}", *FOLDER)[1])
    site.run("topic", "delete", "orders", "--yes")
    site.run("table", "delete", "orders", "--yes", *FOLDER)
    return f"{len(queries)} queries"


def rights(outer: Site) -> str:
    with dev(outer.milena, outer.home / "secure", "--secure") as site:
        login = lambda user: ("--command-config", str(site.home / f"data/{user}.properties"))
        admin, app = (dataclasses.replace(site, options=login(user)) for user in ["admin", "app"])
        (site.home / "n.avsc").write_text('{"type":"record","name":"N","fields":[{"name":"n","type":"int"}]}')
        admin.run("schema", "add", "typed-value", "n.avsc")
        admin.run("produce", "typed", "--schema", "latest", given=b'{"n": 1}')
        sync(admin, "typed", *FOLDER)
        admin.run("acl", "add", "User:app", "describe", "topic", "typed")
        app.refuses("SELECT n FROM typed", "not authorized to read topic 'typed'", *FOLDER)
        admin.run("acl", "add", "User:app", "read", "topic", "typed")
        admin.run("produce", "typed", "--schema", "latest", given=b'{"n": 2}')
        # A table would keep the undecoded row permanently.
        code, _, said = app.attempt("table", "sync", "typed", "--once", *FOLDER)
        expect(f"without the schemas: {said}", (code, "'_schemas'" in said), (1, True))
        admin.run("acl", "add", "User:app", "read", "topic", "_schemas")
        code, _, said = app.attempt("table", "sync", "typed", "--once", *FOLDER)
        expect(f"without the group: {said}", (code, "cannot report the table's lag" in said), (0, True))
        expect("the rows", app.values("SELECT n FROM typed ORDER BY n", *FOLDER), [1, 2])

        admin.run("topic", "delete", "typed", "--yes")
        found, _ = app.answer("SELECT sum(n) AS n FROM typed; SHOW TABLES", *FOLDER)
        expect("a deleted topic with READ", found, [{"n": 3}, {"topic": "typed"}])
        admin.run("acl", "add", "User:app", "read", "topic", "typed", "--deny")
        expect("the list with only DESCRIBE", app.rows("SHOW TABLES", *FOLDER), [])
        app.refuses("SELECT n FROM typed", "topic 'typed' does not exist", *FOLDER)
    return "SQL needs READ, and a writer the schemas"


def architectures(outer: Site) -> str:
    """Runs the commands of the page. A comment says what one prints."""
    page = (Path(__file__).parents[5] / "docs/concepts/streaming-architectures.md").read_text()
    blocks = re.findall(r"(?ms)^```sh\n(.*?)^```$", page)
    expect("the page has sh blocks", bool(blocks), True)
    with dev(outer.milena, outer.home / "page", "--remote", "store") as site:
        folders = [Path(site.milena).parent, Path(sys.executable).parent, os.environ["PATH"]]
        settings = {
            "PATH": ":".join(map(str, folders)),
            "HOME": str(site.home),
            "MILENA_BOOTSTRAP_SERVER": site.address,
        }
        install = "; ".join(f"INSTALL '{extension(name)}'" for name in ["avro", "httpfs", "iceberg"])
        for block in [f'duckdb -c "{install}"', *blocks]:
            command = ["bash", "-euo", "pipefail", "-c", block]
            done = subprocess.run(
                command, env=os.environ | settings, cwd=site.home, capture_output=True, timeout=LIMIT, check=False
            )
            expect(f"{block}: {done.stderr.decode()}", done.returncode, 0)
            for due in re.findall(r"# prints (.*)", block):
                printed = " ".join(re.findall(r"\w+", done.stdout.decode()))
                expect_in(block, " ".join(re.findall(r"\w+", due)), printed)
    return f"{len(blocks)} blocks"
