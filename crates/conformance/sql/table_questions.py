"""Asks questions about tables. The environment names an emulator of S3 with the bucket `bucket`.

Usage: table_questions.py MILENA HOME QUESTION…
"""

import os
import sys
from collections.abc import Callable
from pathlib import Path

import readers
import tables
from programs import Site, ask_all, dev


def with_spark(site: Site) -> str:
    # Only the check `engines` installs it.
    import spark

    return spark.reads_and_deletes(site, os.environ["ICEBERG_JAR"])


def main() -> None:
    milena, home, *wanted = sys.argv[1:]
    questions: dict[str, Callable[[Site], str]] = {
        "killed writers": tables.killed,
        "S3": tables.in_s3,
        "new columns": tables.new_columns,
        "new schemas": tables.new_schemas,
        "partitions": tables.partitions,
        "troubles": tables.troubles,
        "its catalog": readers.own_catalog,
        "another catalog": readers.other_catalog,
        "SQL": readers.sql_over_table,
        "rights": readers.rights,
        "architectures": readers.architectures,
        "Spark": with_spark,
        "the store in WAREHOUSE": lambda site: tables.in_store(site, os.environ["WAREHOUSE"]),
    }
    with dev(milena, Path(home) / "site") as site:
        ask_all(questions, site, wanted)


if __name__ == "__main__":
    main()
