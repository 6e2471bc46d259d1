"""Do the column types of a table follow its records, as those of a query on the log do?"""

import json
from decimal import Decimal

from confluent_kafka.schema_registry import SchemaRegistryClient
from testkit import until

from engines import both_read, listed, service, static, sync
from programs import Record, Site, expect, expect_in, plain
from tables import FOLDER, in_folder


def change_event(scale: int, key: int) -> Record:
    """Debezium's event for a row whose balance has the digits 2550."""
    parameters = {"scale": str(scale), "connect.decimal.precision": "12"}
    balance = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": parameters}
    after = {"type": "struct", "field": "after", "fields": [balance | {"field": "balance"}]}
    schema = {"type": "struct", "fields": [after, {"type": "string", "field": "op"}]}
    return plain({"schema": schema, "payload": {"after": {"balance": "CfY="}, "op": "u"}}, str(key))


def changing_types(site: Site) -> str:
    site.run("produce", "tested", given=b"hello")
    site.run("produce", "zips", given=b'{"zip":10115}')
    SchemaRegistryClient({"url": site.registry}).set_compatibility("prices-value", "NONE")
    for precision, scale, price in [(10, 2, "1.50"), (12, 4, "2.1234")]:
        decimal = {"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale}
        schema = {"type": "record", "name": "P", "fields": [{"name": "price", "type": decimal}]}
        site.run("schema", "add", "prices-value", "-", "--format", "avro", given=json.dumps(schema).encode())
        site.run("produce", "prices", "--schema", "latest", given=f'{{"price":{price}}}'.encode())
        if scale == 2:
            sync(site, "tested", "zips", "prices", *FOLDER)
    site.run("produce", "tested", given=b'{"amount":5}\n' * 100)
    site.run("produce", "zips", given=b'{"zip":"01067"}\n' * 100)
    query = "SELECT (SELECT sum(amount) FROM tested) a, (SELECT count(zip) FROM zips) z, sum(price) p FROM prices"
    expected = [{"a": 500, "z": 101, "p": Decimal("3.6234")}]
    for when, options in [("on the log", ()), ("before a sync", FOLDER), ("after a sync", FOLDER)]:
        if when == "after a sync":
            sync(site, "tested", "zips", "prices", *FOLDER)
        rows, warnings = site.answer(query, *options)
        expect(f"{when}: {warnings}", (rows, warnings.count("1 record")), (expected, 1))
    both_read(in_folder(site, "tested"), [{"amount": None}] + [{"amount": 5}] * 100)
    both_read(in_folder(site, "zips"), [{"zip": "10115"}] + [{"zip": "01067"}] * 100)
    both_read(in_folder(site, "prices"), [{"price": Decimal("1.5000")}, {"price": Decimal("2.1234")}])

    site.create("altered")
    site.write("altered", (change_event(2, key) for key in range(10)))
    with service(site, "altered", "--mode", "debezium", *FOLDER) as (_, log):
        until("the first rows", lambda: any("added" in line for line in log))
        site.write("altered", [change_event(4, 0), plain(None, "1")])
        until("the rewrite", lambda: listed(site, "altered_latest", *FOLDER)["rows"] == 9)
        until("its message", lambda: any("from decimal(12, 2) to decimal(14, 4)" in line for line in log))
        site.write("altered", [Record(b"{corrupt", b"2")])
        until("a row with an error", lambda: listed(site, "altered_latest", *FOLDER)["rows_with_errors"] == 1)
        expect_in("the command", "with 9 rows, 1 with errors", site.run("table", "rewrite", "altered_latest", *FOLDER))
        site.write("altered", [change_event(4, 2)])
        until("the writer continues", lambda: listed(site, "altered_latest", *FOLDER)["rows_with_errors"] == 0)
    location = in_folder(site, "altered_latest")
    both_read(location, [{"balance": Decimal("0.2550")}] * 2 + [{"balance": Decimal("25.5000")}] * 7)
    expect("the pause", "milena.paused.until" in static(location).properties, False)
    return "undecoded values, mixed JSON, Avro decimals and an altered column"
