"""Prints boundary values of each Avro type, as fastavro encodes them and as Milena's plain JSON."""

import io
import json
import math
from base64 import b64encode
from collections.abc import Sequence
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from uuid import UUID

import fastavro

from boundaries import BYTES, DOUBLES, FLOATS, TEXTS, integers

Schema = str | list[object] | dict[str, object]


def logical(base: str, kind: str, **attributes: object) -> Schema:
    return {"type": base, "logicalType": kind, **attributes}


def instants(step: timedelta) -> list[datetime]:
    epoch, first = datetime(1970, 1, 1, tzinfo=UTC), datetime.min.replace(tzinfo=UTC)
    last = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)
    return [first, epoch - step, epoch, epoch + step, datetime(2000, 2, 29, 12, tzinfo=UTC), last]


MILLI, MICRO = timedelta(milliseconds=1), timedelta(microseconds=1)
# fastavro gives negative powers of two, such as -1.28, a redundant sign byte unless the size is fixed.
DECIMALS = [Decimal(text) for text in ("0.00", "0.01", "-0.01", "1.27", "1.28", "-1.27", "-1.29", "9" * 26 + ".99")]
LINK: Schema = {"type": "record", "name": "a.Link", "fields": [{"name": "next", "type": ["null", "a.Link"]}]}

TYPES: list[tuple[Schema, Sequence[object]]] = [
    ("null", [None]),
    ("boolean", [False, True]),
    ("int", integers(32)),
    ("long", integers(64)),
    ("float", FLOATS),
    ("double", DOUBLES),
    ("string", TEXTS),
    ("bytes", BYTES),
    ({"type": "fixed", "name": "Two", "size": 2}, [b"\0\0", b"\xff\xfe"]),
    ({"type": "enum", "name": "Many", "symbols": [f"S{index}" for index in range(65)]}, ["S0", "S63", "S64"]),
    ({"type": "array", "items": "long"}, [[], [0] * 63, [0] * 64, integers(64)]),
    ({"type": "map", "values": "null"}, [{}, dict.fromkeys(TEXTS)]),
    (LINK, [{"next": None}, {"next": {"next": {"next": None}}}]),
    (logical("int", "date"), [date.min, date(1582, 10, 10), date(1969, 12, 31), date(2100, 3, 1), date.max]),
    (logical("int", "time-millis"), [time.min, time(23, 59, 59, 999_000)]),
    (logical("long", "time-micros"), [time.min, time(0, 0, 0, 1), time.max]),
    (logical("long", "timestamp-millis"), [*instants(MILLI), -(2**63), 2**63 - 1]),
    (logical("long", "timestamp-micros"), [*instants(MICRO), -(2**63), 2**63 - 1]),
    (logical("string", "uuid"), [UUID(int=0), UUID(int=2**128 - 1)]),
    (logical("bytes", "decimal", precision=28, scale=2), DECIMALS),
    (logical("fixed", "decimal", name="Amount", size=16, precision=28, scale=2), [*DECIMALS, Decimal("-1.28")]),
]


def plain(value: object) -> str:
    match value:
        case dict():
            return "{" + ",".join(f"{json.dumps(key)}:{plain(member)}" for key, member in value.items()) + "}"
        case list():
            return "[" + ",".join(map(plain, value)) + "]"
        case Decimal():
            return str(value)
        case bytes():
            return plain(b64encode(value).decode())
        case date() | time():
            return plain(value.isoformat())
        case UUID():
            return plain(str(value))
        case float() if not math.isfinite(value):
            return plain(json.dumps(value))
        case _:
            return json.dumps(value)


def group(schema: Schema, values: Sequence[object]) -> dict[str, object]:
    records = []
    for value in values:
        out = io.BytesIO()
        fastavro.schemaless_writer(out, schema, value)
        records.append({"bytes": b64encode(out.getvalue()).decode(), "json": plain(value)})
    return {"schema": json.dumps(schema), "records": records}


groups = [group(schema, values) for schema, values in TYPES]
groups += [group(["null", schema], [None, *values]) for schema, values in TYPES if schema != "null"]
print(json.dumps(groups))
