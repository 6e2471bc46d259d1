"""Asks all questions about SQL, and prints a line for each: the question, `ok` or `fail`, and a detail.

Usage: questions.py MILENA HOME CLASS_PATH KAFKA [QUESTION…]. KAFKA is the address of an empty Apache Kafka.
"""

import sys
from collections.abc import Callable
from pathlib import Path

import answers
import changes
import drawn
import server
import states
from programs import Site, ask_all, dev


def main() -> None:
    milena, home, class_path, kafka, *wanted = sys.argv[1:]

    def on_kafka(site: Site) -> str:
        (site.home / "kafka").mkdir()
        return answers.duckdb_agrees(Site(milena, site.home / "kafka", kafka))

    questions: dict[str, Callable[[Site], str]] = {
        "DuckDB agrees": answers.duckdb_agrees,
        "the same on Apache Kafka": on_kafka,
        "random queries": drawn.duckdb_agrees,
        "push-down": answers.push_down,
        "bad records": answers.bad_records,
        "latest": states.latest,
        "current rows": changes.current_rows,
        "follow": states.follow,
        "schemas": states.schemas,
        "psql": server.psql,
        "psycopg": server.with_psycopg,
        "JDBC": lambda site: server.jdbc(site, class_path),
        "logins": server.logins,
        "memory": states.memory,
    }
    often = ["remote.log.manager.task.interval.ms", "log.retention.check.interval.ms", "log.cleaner.backoff.ms"]
    options = [f"--override={name}=200" for name in often]
    with dev(milena, Path(home) / "site", "--remote", "store", *options) as site:
        ask_all(questions, site, wanted)


if __name__ == "__main__":
    main()
