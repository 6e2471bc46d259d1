"""Starts servers on loopback."""

import json
import os
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any

from testkit.cases import Wrong
from testkit.processes import LIMIT, until

CLUSTER_ID = "4L6g3nShT-eMCtK--X86sw"


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


# The test runner reserves this inclusive range, so that concurrent checks never pick the same port.
FIRST_PORT, LAST_PORT = map(int, os.environ.get("PORTS", "20000-20199").split("-"))
PORTS = iter(range(FIRST_PORT, LAST_PORT + 1))


def free_port() -> int:
    return next(port for port in PORTS if not is_open(port))


STARTED: list["Server"] = []


@dataclass
class Server:
    """A process that listens on a port."""

    log: Path
    port: int = field(default_factory=free_port)
    process: subprocess.Popen[bytes] | None = None

    def launch(self, *command: object) -> None:
        with self.log.open("ab") as log:
            words = [str(word) for word in command]
            self.process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        STARTED.append(self)

    def wait(self) -> None:
        def is_up() -> bool:
            if not self.process or self.process.poll() is not None:
                raise Wrong(f"{self.log.name} ends with {self.log.read_text()[-900:]!r}")
            return is_open(self.port)

        until(f"{self.log.name} listens", is_up)

    def stop(self, how: int = signal.SIGTERM) -> None:
        if self.process:
            self.process.send_signal(how)
            self.process.wait(LIMIT)
            self.process = None

    def logs(self, text: str) -> None:
        until(f"{self.log} has '{text}'", lambda: text in self.log.read_text().replace('\\"', '"'))


def kill_servers() -> None:
    while STARTED:
        STARTED.pop().stop(signal.SIGKILL)


@contextmanager
def milena_dev(milena: str, *options: str, cwd: Path | None = None, log: IO[str] | None = None) -> Iterator[Any]:
    """Runs `milena dev` on free ports, and yields the JSON that it prints when it is ready."""
    command = [milena, "dev", "--port", "0", "--until-input-ends", "--output", "json", *options]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, cwd=cwd) as node:
        assert node.stdout
        yield json.loads(node.stdout.readline())
