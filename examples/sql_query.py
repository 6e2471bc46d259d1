# /// script
# requires-python = ">=3.14"
# dependencies = ["confluent-kafka==2.17.0"]
# ///
"""Produces JSON records, then queries the topic with SQL. The columns are inferred, so there is no table to define."""

import json
import shutil
import subprocess
import sys

from common import BROKER, connect, create_topic
from produce_consume import produce

TOPIC = "example_invoices"
INVOICES = [
    ("inv-1", {"country": "DE", "amount": 40, "status": "open"}),
    ("inv-2", {"country": "FR", "amount": 25, "status": "open"}),
    ("inv-3", {"country": "DE", "amount": 15, "status": "open"}),
    ("inv-1", {"country": "DE", "amount": 40, "status": "paid"}),
]
QUERIES = [
    # A topic is a table, with a row for each record.
    f"SELECT kafka_key, country, amount, status FROM {TOPIC} ORDER BY kafka_offset DESC LIMIT 4",
    # latest.TOPIC has only the last record of each key, so inv-1 no longer counts as open.
    f"SELECT country, sum(amount) AS due FROM latest.{TOPIC} WHERE status = 'open' GROUP BY 1 ORDER BY 1",
]


def main() -> None:
    admin = connect()
    if not shutil.which("milena"):
        sys.exit("This example needs milena and milena-lake on the PATH. See examples/README.md.")
    create_topic(admin, TOPIC, partitions=1)
    produce(TOPIC, [(key, json.dumps(invoice)) for key, invoice in INVOICES])
    print(f"Produced {len(INVOICES)} records.")
    for query in QUERIES:
        print(f"\n{query}", flush=True)
        # To use the rows in a program, add `--output json`.
        result = subprocess.run(["milena", "sql", "--bootstrap-server", BROKER, query], check=False)
        if result.returncode != 0:
            sys.exit(result.returncode)


if __name__ == "__main__":
    main()
