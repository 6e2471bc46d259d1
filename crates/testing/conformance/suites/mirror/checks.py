"""Arguments: the milena binary, an empty directory, three class paths (Kafka 4, Kafka 3 and MirrorMaker 2), and
optionally case prefixes."""

import sys
import time
from functools import partial
from pathlib import Path

from testkit import kill_servers, run, run_cases

from drill import drill
from jobs import drill_with_jobs
from migration import from_secured_kafka, from_zookeeper
from nodes import HOME, KAFKA_4
from regions import switchover_disaster_failback
from rollback import rollback
from schemas import schemas_after_failback

CASES = {
    "migration from a secured Kafka 4": from_secured_kafka,
    "migration from Kafka 3 with ZooKeeper": from_zookeeper,
    "rollback with MirrorMaker 2": rollback,
    "switchover, disaster and failback": switchover_disaster_failback,
    "schemas after a failback": schemas_after_failback,
    "the drill in the guide": drill,
    "the drill with an exactly-once job and a share group": drill_with_jobs,
}


def run_alone(name: str) -> str:
    started = time.monotonic()
    try:
        return CASES[name]()
    finally:
        kill_servers()
        print(f"{name}: {time.monotonic() - started:.0f} s", file=sys.stderr)


run("javac", "-Xlint:all,-path", "-Werror", "-cp", KAFKA_4, "-d", HOME, Path(__file__).with_name("Applications.java"))
run_cases({name: partial(run_alone, name) for name in CASES if name.startswith(tuple(sys.argv[6:] or [""]))})
