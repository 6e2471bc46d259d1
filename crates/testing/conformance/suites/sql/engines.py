"""DuckDB and PyIceberg as readers of the tables that `milena table sync` writes."""

import json
import os
import re
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.resources import files
from typing import Any

import duckdb
from pyiceberg.table import StaticTable
from testkit import Wrong

from answers import same_rows
from programs import LIMIT, Row, Site, expect


def connect() -> duckdb.DuckDBPyConnection:
    """It loads only extensions that DuckDB's makers have signed."""
    judge = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
    for name in ["avro", "httpfs", "iceberg"]:
        judge.execute(f"LOAD '{extension(name)}'")
    judge.execute("SET TimeZone = 'UTC'")
    endpoint, key, secret = s3()
    judge.execute(
        f"CREATE SECRET (TYPE s3, KEY_ID '{key}', SECRET '{secret}', ENDPOINT '{endpoint.removeprefix('http://')}', "
        "URL_STYLE 'path', USE_SSL false, REGION 'us-east-1')"
    )
    return judge


def extension(name: str) -> str:
    return str(files(f"duckdb_extension_{name}") / f"extensions/v{duckdb.__version__}/{name}.duckdb_extension")


def s3() -> tuple[str, str, str]:
    """The emulator's address, and its dummy credentials."""
    return os.environ["AWS_ENDPOINT_URL"], os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]


def s3_properties() -> dict[str, str]:
    names = ["s3.endpoint", "s3.access-key-id", "s3.secret-access-key"]
    return dict(zip(names, s3(), strict=True)) | {"s3.region": "us-east-1"}


def static(location: str) -> StaticTable:
    return StaticTable.from_metadata(location, s3_properties())


def with_duckdb(sql: str, judge: duckdb.DuckDBPyConnection | None = None) -> list[Row]:
    return (judge or connect()).execute(sql).to_arrow_table().to_pylist(maps_as_pydicts="strict")


def plainly(rows: list[Row]) -> list[Row]:
    return json.loads(json.dumps(rows, default=str))


def both_read(location: str, due: list[Row]) -> None:
    """Both engines find these rows. Only the columns of the first row count."""
    names = list(due[0])
    quoted = ", ".join(f'"{name}"' for name in names)
    found = with_duckdb(f"SELECT {quoted} FROM iceberg_scan('{location}')")
    same_rows(f"{location} in DuckDB", plainly(found), plainly(due))
    found = static(location).scan().to_arrow().select(names).to_pylist(maps_as_pydicts="strict")
    same_rows(f"{location} in PyIceberg", plainly(found), plainly(due))


def sync(site: Site, *words: str) -> None:
    site.run("table", "sync", "--once", *words)


def listed(site: Site, name: str, *place: str) -> dict[str, Any]:
    tables = json.loads(site.run("table", "list", "-o", "json", *place))["tables"]
    return next((table for table in tables if table["name"] == name), {})


@contextmanager
def service(site: Site, *words: str, interval: str = "100ms") -> Iterator[tuple[subprocess.Popen[str], list[str]]]:
    """Yields a running `milena table sync`, and the lines of its log so far."""
    command = site.command("table", "sync", "--interval", interval, *words)
    with subprocess.Popen(command, stderr=subprocess.PIPE, encoding="utf-8", cwd=site.home) as process:
        assert process.stderr
        said = [process.stderr.readline()]
        reader = threading.Thread(target=lambda: [said.append(line) for line in process.stderr or []])
        reader.start()
        try:
            yield process, said
        finally:
            is_running = process.poll() is None
            process.terminate()
            code = process.wait(LIMIT)
            reader.join()
        expect(f"the exit code after SIGTERM: {said[-3:]}", code, 0 if is_running else -9)
        if any("panicked" in line for line in said):
            raise Wrong(f"the writer has panicked: {said}")


def address_in(said: list[str]) -> str:
    found = re.search(r"http://[\d.:]+", said[0])
    if not found:
        raise Wrong(f"the catalog has not started: {said}")
    return found[0]
