"""DuckDB judges the answers to random queries.

Usage, to try other seeds or to replay one: drawn.py MILENA HOME FIRST_SEED COUNT
"""

import datetime
import json
import random
import sys
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from typing import Any

import duckdb
import psycopg
from testkit import Wrong

from grammar import Grammar, Value
from programs import Row, Site, dev, plain, send
from server import connect

# Beyond these, seed 8465 differs: DuckDB gives 24 rows for a query over a subquery with LIMIT 3.
SEEDS = range(400)
MARCH = 1_709_251_200_000


def columns(**kinds: list[str]) -> list[Value]:
    return [Value(f"{{0}}.{name}", kind) for kind, names in kinds.items() for name in names]


TABLES = {
    "visits": [
        *columns(int=["id", "guest", "nights", "kafka_partition", "room.floor"], text=["country", "tags[1]"]),
        *columns(double=["price"], bool=["paid"], date=["day::DATE"], time=["kafka_timestamp"]),
        Value("{0}.price::DECIMAL(9, 2)", "decimal"),
    ],
    "guests": columns(int=["id", "kafka_offset"], text=["name", "country"], double=["score"]),
}

TYPES = {
    "visits": """id: BIGINT, guest: BIGINT, nights: BIGINT, room: 'STRUCT(floor BIGINT)', country: TEXT, tags: 'TEXT[]',
        price: DOUBLE, paid: BOOLEAN, day: TEXT""",
    "guests": "id: BIGINT, name: TEXT, country: TEXT, score: DOUBLE",
}


def visit(draw: random.Random, number: int) -> Row:
    return {
        "id": number,
        "guest": draw.randrange(9),
        "nights": draw.randrange(-1, 6),
        "room": {"floor": draw.choice([1, 2, 3, None])},
        "country": draw.choice(["DE", "FR", "de", ""]),
        "tags": draw.sample(["b", "ann", "2", "DE"], draw.randrange(3)),
        "price": draw.randrange(-6, 14) / 4,
        "paid": draw.random() < 0.5,
        "day": draw.choice(["2024-02-29", "2024-03-01", "2024-03-03", "2023-12-31"]),
    }


def guest(draw: random.Random, number: int) -> Row:
    name, country = draw.choice(["ann", "b", "Nina", " n ", "5"]), draw.choice(["DE", "FR", "日本"])
    return {"id": number % 7, "name": name, "country": country, "score": draw.randrange(9) / 4}


def spread(site: Site, topic: str) -> None:
    """Adds so many aborted records that several threads read the topic."""
    producer = site.producer(transactional_id=topic)
    producer.init_transactions(120)
    producer.begin_transaction()
    send(producer, topic, (plain({}, None, 1, MARCH) for _ in range(33_000)))
    producer.abort_transaction(120)


def fill(site: Site) -> duckdb.DuckDBPyConnection:
    judge = duckdb.connect()
    judge.execute("SET TimeZone = 'UTC'; SET default_null_order = 'nulls_last_on_asc_first_on_desc'; SET threads = 1")
    draw = random.Random(1)
    for topic, make, count, partitions in [("visits", visit, 24, 3), ("guests", guest, 9, 1)]:
        values = [{name: it for name, it in make(draw, at).items() if draw.random() < 0.85} for at in range(count)]
        records = [plain(it, None, at % partitions, MARCH + at // 2 * 16_200_000) for at, it in enumerate(values)]
        site.create(topic, partitions)
        site.write(topic, records[: count // 2])
        if topic == "visits":
            spread(site, topic)
        site.write(topic, records[count // 2 :])
        file = site.home / f"{topic}.json"
        rows = [
            value | {"kafka_partition": record.partition, "kafka_offset": at // partitions, "ms": record.timestamp}
            for at, (value, record) in enumerate(zip(values, records, strict=True))
        ]
        file.write_text(json.dumps(rows))
        judge.execute(
            f"CREATE TABLE {topic} AS SELECT *, to_timestamp(ms / 1000) AS kafka_timestamp FROM read_json('{file}', "
            f"columns = {{{TYPES[topic]}, kafka_partition: INT, kafka_offset: BIGINT, ms: BIGINT}})"
        )
    return judge


def comparable(rows: list[tuple[Any, ...]], is_ordered: bool) -> list[str]:
    def text(value: object) -> str:
        if isinstance(value, int | float | Decimal) and not isinstance(value, bool):
            return f"{round(float(value) + 1e-9, 5) + 0.0}"
        if isinstance(value, datetime.datetime):
            return f"{value.replace(tzinfo=None)}"
        return repr(value)

    lines = [" | ".join(map(text, row)) for row in rows]
    return lines if is_ordered else sorted(lines)


def verdicts(site: Site, seeds: range) -> Iterator[tuple[str, str]]:
    """Yields `same`, `unjudged`, `refused`, `failed` or `wrong`, and what happened."""
    judge = fill(site)
    with site.server() as port:
        connection = connect(port)
        for seed in seeds:
            query = Grammar(seed, TABLES).statement()
            try:
                due = comparable(judge.execute(query.sql).fetchall(), query.is_ordered)
            except duckdb.Error as error:
                yield "unjudged", f"seed {seed}: {str(error)[:200]!r} for {query.sql}"
                continue
            try:
                found = comparable(connection.execute(query.sql.encode()).fetchall(), query.is_ordered)
            except psycopg.Error as error:
                connection = connect(port) if connection.closed else connection
                is_refusal = "is not supported; use" in str(error)
                yield "refused" if is_refusal else "failed", f"seed {seed}: {str(error)[:300]!r} for {query.sql}"
                continue
            at = next((at for at, line in enumerate(found) if due[at : at + 1] != [line]), len(found))
            rows = f"{len(found)} rows with {found[at : at + 3]}, not {len(due)} with {due[at : at + 3]}"
            yield "same" if found == due else "wrong", f"seed {seed}: {rows} for {query.sql}"
        connection.close()


def duckdb_agrees(site: Site) -> str:
    found = list(verdicts(site, SEEDS))
    if faults := [what for verdict, what in found if verdict == "wrong"]:
        raise Wrong(f"{'; '.join(faults[:3])}; replay: drawn.py MILENA HOME SEED 1")
    same = sum(verdict == "same" for verdict, _ in found)
    failures = [what for verdict, what in found if verdict == "failed"]
    # The engine fails to plan a few nested ones. An error is no wrong answer, but it has to stay rare.
    if same < len(SEEDS) * 0.9 or len(failures) > len(SEEDS) / 100:
        raise Wrong(f"only {same} of {len(SEEDS)} queries have an answer; {failures[:3]}")
    return f"{same} queries"


def main() -> None:
    milena, home, first, count = sys.argv[1:]
    with dev(milena, Path(home)) as site:
        for verdict, what in verdicts(site, range(int(first), int(first) + int(count))):
            print(f"{verdict}\t{what}", flush=True)


if __name__ == "__main__":
    main()
