"""Columns have the types that records declare: in Kafka Connect's envelope, or in the registry."""

import json
from datetime import UTC, date, datetime
from decimal import Decimal

from engines import both_read, static, sync
from programs import Record, Row, Site, expect, expect_in, plain

PLACE = ("--warehouse", "declared")
DAY: Row = {"field": "day", "type": "int32", "name": "io.debezium.time.Date"}


def location(site: Site, name: str) -> str:
    return str(site.home / "declared/kafka" / name)


def envelope(fields: list[Row], payload: Row) -> bytes:
    return json.dumps({"schema": {"type": "struct", "fields": fields}, "payload": payload}).encode()


def balance(precision: int) -> Row:
    parameters = {"scale": "2", "connect.decimal.precision": str(precision)}
    name = "org.apache.kafka.connect.data.Decimal"
    return {"field": "balance", "type": "bytes", "name": name, "parameters": parameters}


def change(key: int, fields: list[Row], after: Row) -> Record:
    value = envelope([{"field": "after", "type": "struct", "fields": fields}], {"after": after})
    return Record(value, envelope([{"field": "id", "type": "int32"}], {"id": key}))


def connect_envelopes(site: Site) -> str:
    site.create("accounts")
    first = change(1, [balance(4), DAY], {"balance": "CfY=", "day": 7425})
    site.write("accounts", [first])
    sync(site, "accounts", *PLACE)
    # The source table gets a wider column and a new one, and loses another.
    altered = change(2, [balance(12), {"field": "vip", "type": "boolean"}], {"balance": "AYag", "vip": True})
    site.write("accounts", [altered])
    queries = [
        "SELECT sum(after.balance) AS total, count(after.vip) AS vips FROM accounts",
        """SELECT after.day FROM latest.accounts WHERE kafka_key = '{"id":1}'""",
    ]
    expected = [[{"total": Decimal("1025.50"), "vips": 1}], [{"day": "1990-05-01"}]]
    expect("the log", site.results(queries), expected)
    expect("the table with newer records", site.results(queries, *PLACE), expected)
    sync(site, "accounts", *PLACE)
    rows = [
        {"after": {"balance": Decimal("25.50"), "day": date(1990, 5, 1), "vip": None}, "kafka_key": '{"id":1}'},
        {"after": {"balance": Decimal("1000.00"), "day": None, "vip": True}, "kafka_key": '{"id":2}'},
    ]
    both_read(location(site, "accounts"), rows)

    rows, warnings = site.answer("SELECT payload.after.balance FROM accounts WHERE kafka_offset = 0")
    expect("a query for an earlier release", rows, [{"balance": "CfY="}])
    expect_in("its warning", "Omit 'payload.'", warnings)

    site.create("unsampled")
    site.write("unsampled", [first] * 1001 + [altered] + [first] * 1001)
    expect("a schema outside the sample", site.values("SELECT max(after.balance) FROM unsampled"), [1000])
    return "a changed source table"


def mongodb_documents(site: Site) -> str:
    def event(key: int, op: str, document: Row | None) -> Record:
        fields: list[Row] = [{"field": name, "type": "string", "optional": True} for name in ["after", "op"]]
        value = envelope(fields, {"after": document and json.dumps({"_id": key} | document), "op": op})
        return Record(value, envelope([{"field": "id", "type": "string"}], {"id": str(key)}))

    site.create("carts")
    first = {"total": {"$numberDecimal": "9.5"}, "at": {"$date": 0}}
    site.write("carts", [event(1, "r", first), event(2, "r", {"total": 1}), event(3, "r", {"total": 100})])
    append, keyed = ("--warehouse", "documents"), ("--warehouse", "keyed-documents")
    sync(site, "carts", *append)
    sync(site, "carts", "--mode", "debezium", *keyed)
    stored = [(1, 9.5, datetime(1970, 1, 1, tzinfo=UTC)), (2, 1, None), (3, 100, None)]
    table = str(site.home / "keyed-documents/kafka/carts_latest")
    both_read(table, [{"_id": key, "total": f"{total:.18f}", "at": at} for key, total, at in stored])

    site.write("carts", [event(2, "u", {"total": {"$numberDecimal": "10.25"}}), event(3, "d", None)])
    query = "SELECT max(total) AS most, min(at) AS at, count(*) AS n FROM debezium.carts"
    expected = [{"most": Decimal("10.25"), "at": "1970-01-01T00:00:00Z", "n": 2}]
    expect("the log", site.rows(query), expected)
    site.run("topic", "trim", "carts", "--before-offset", "3", "--yes")
    expect("the keyed table", site.rows(query, *keyed), expected)
    rows, warnings = site.answer(query, *append)
    expect(f"the append table: {warnings}", (rows, "may be stale" in warnings), (expected, True))

    # With capture.mode=change_streams, an update has no document.
    site.write("carts", [event(1, "u", None)])
    sync(site, "carts", *append)
    site.run("topic", "trim", "carts", "--all", "--yes")
    expect_in("an update without its document", "has no row in 'after'", site.answer(query, *append)[1])
    return "from the log, and from both kinds of table"


def registry_types(site: Site) -> str:
    def register(*fields: Row) -> None:
        schema = json.dumps({"type": "record", "name": "Sale", "fields": fields})
        site.run("schema", "add", "sales-value", "-", "--format", "avro", given=schema.encode())

    at = {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}}
    site.create("sales")
    register(at, {"name": "amt", "type": "long"})
    site.write("sales", [plain({"at": "2026-03-01T10:00:00Z", "amt": 1}), plain({"at": 1772359200000, "amt": 2})])
    site.run("produce", "sales", "--schema", "latest", given=b'{"at": "2026-03-01T10:00:00Z", "amt": 3}')
    sync(site, "sales", "--partition-by", "hour(at)", *PLACE)
    column_id = static(location(site, "sales")).schema().find_field("amt").field_id

    register(at, {"name": "amount", "type": "long", "aliases": ["amt"]})
    site.run("produce", "sales", "--schema", "latest", given=b'{"at": "2026-03-01T10:00:00Z", "amount": 4}')
    for options in [(), PLACE]:
        expect(f"a renamed field with {options}", site.values("SELECT sum(amount) FROM sales", *options), [10])
    sync(site, "sales", *PLACE)
    expect("the column's ID", static(location(site, "sales")).schema().find_field("amount").field_id, column_id)
    ten = datetime(2026, 3, 1, 10, tzinfo=UTC)
    both_read(location(site, "sales"), [{"at": ten, "amount": amount} for amount in range(1, 5)])
    return "plain JSON and a renamed field"


def new_defaults(site: Site) -> str:
    site.create("fares")
    fields: list[Row] = [{"name": "id", "type": "int"}]
    currency = {"name": "currency", "type": ["string", "null"], "default": "EUR"}
    rows: list[Row] = [{"id": 1, "currency": "EUR"}, {"id": 2, "currency": None}]
    for added, value in [([], {"id": 1}), ([currency], rows[1])]:
        schema = json.dumps({"type": "record", "name": "Price", "fields": fields + added})
        site.run("schema", "add", "fares-value", "-", "--format", "avro", given=schema.encode())
        site.run("produce", "fares", "--schema", "latest", given=json.dumps(value).encode())
        for options in [(), PLACE] if added else []:
            found = site.rows("SELECT id, currency FROM fares ORDER BY id", *options)
            expect(f"a default with {options}", found, rows)
        sync(site, "fares", *PLACE)
    both_read(location(site, "fares"), rows)
    return "rows from before the field"
