"""Arguments: the milena binary, an empty directory, the class paths of Kafka 4 and 3, and optionally case prefixes."""

import signal
import sys
import time
import traceback
from pathlib import Path

from servers import STARTED, run

from drill import drill
from migration import from_secured_kafka, from_zookeeper
from nodes import HOME, KAFKA_4
from regions import switchover_disaster_failback
from schemas import schemas_after_failback

CASES = {
    "migration from a secured Kafka 4": from_secured_kafka,
    "migration from Kafka 3 with ZooKeeper": from_zookeeper,
    "switchover, disaster and failback": switchover_disaster_failback,
    "schemas after a failback": schemas_after_failback,
    "the drill in the guide": drill,
}

run("javac", "-Xlint:all,-path", "-Werror", "-cp", KAFKA_4, "-d", HOME, Path(__file__).with_name("Applications.java"))
for name, case in CASES.items():
    if not name.startswith(tuple(sys.argv[5:] or [""])):
        continue
    started = time.monotonic()
    try:
        print(name, "ok", case(), sep="\t", flush=True)
    except Exception as error:  # noqa: BLE001 - the other cases still run
        traceback.print_exc()
        print(name, "fail", repr(error), sep="\t", flush=True)
    finally:
        while STARTED:
            STARTED.pop().stop(signal.SIGKILL)
    print(f"{name}: {time.monotonic() - started:.0f} s", file=sys.stderr)
