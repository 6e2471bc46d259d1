"""Asks questions about tables. The environment names an emulator of a store with the bucket `bucket`.

Usage: table_questions.py MILENA HOME QUESTION…
"""

import os
import sys
from collections.abc import Callable
from pathlib import Path

import cdc
import declared
import drift
import evolution
import failover
import history
import keyed
import moved_keys
import readers
import retention
import services
import tables
from programs import Site, ask_all, dev


def with_spark(site: Site) -> str:
    # Only the check `engines` installs it.
    import spark

    return spark.reads_and_deletes(site, os.environ["ICEBERG_JAR"])


def with_debezium(site: Site) -> str:
    import debezium

    archives = Path(os.environ["DEBEZIUM"])
    return debezium.pipeline(site, os.environ["CONNECT_CLASS_PATH"], archives, os.environ["ICEBERG_JAR"])


def with_postgresql(site: Site) -> str:
    return cdc.with_postgresql(site, os.environ["CONNECT_CLASS_PATH"], Path(os.environ["DEBEZIUM"]))


def with_mysql(site: Site) -> str:
    connector = Path(os.environ["DEBEZIUM_MYSQL"]).read_text().strip()
    return cdc.with_mysql(site, f"{connector}:{os.environ['CONNECT_CLASS_PATH']}", Path(os.environ["MYSQLD"]))


def in_store(site: Site) -> str:
    return tables.in_store(site, os.environ["WAREHOUSE"])


def main() -> None:
    milena, home, *wanted = sys.argv[1:]
    questions: dict[str, Callable[[Site], str]] = {
        "killed writers": tables.killed,
        "S3": tables.in_s3,
        "new columns": tables.new_columns,
        "new schemas": tables.new_schemas,
        "changing types": evolution.changing_types,
        "Connect envelopes": declared.connect_envelopes,
        "MongoDB documents": declared.mongodb_documents,
        "registry types": declared.registry_types,
        "new defaults": declared.new_defaults,
        "digits": tables.digits,
        "partitions": tables.partitions,
        "troubles": tables.troubles,
        "re-created topic": history.recreated_topic,
        "another cluster": history.another_cluster,
        "new partitioning": history.new_partitioning,
        "upserts": keyed.killed_writers,
        "change events": keyed.change_events,
        "moved keys": moved_keys.everywhere,
        "missed tombstones": keyed.missed_tombstones,
        "problems": drift.problems,
        "failover": failover.mirrors,
        "failing commits": history.failing_commits,
        "lost records": tables.lost_records,
        "a dead broker": tables.dead_broker,
        "its catalog": readers.own_catalog,
        "another catalog": readers.other_catalog,
        "snapshot retention": retention.through_catalog,
        "Glue": services.glue,
        "duplicated columns": services.duplicated_columns,
        "S3 Tables": services.s3_tables,
        "Polaris": services.polaris,
        "overridden URI": services.overridden_uri,
        "write paths": services.write_paths,
        "SQL": readers.sql_over_table,
        "rights": readers.rights,
        "architectures": readers.architectures,
        "Spark": with_spark,
        "Debezium": with_debezium,
        "PostgreSQL faults": with_postgresql,
        "MySQL": with_mysql,
        "Google Cloud Storage": lambda site: tables.without_conditions(site, os.environ["WAREHOUSE"]),
        "Azure": in_store,
    }
    with dev(milena, Path(home) / "site") as site:
        ask_all(questions, site, wanted)


if __name__ == "__main__":
    main()
