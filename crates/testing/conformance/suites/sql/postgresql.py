"""Runs a temporary PostgreSQL server. It needs only the standard library and the `POSTGRESQL` dependency."""

import os
import pwd
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

HOST = "127.0.0.1"

# The superuser, and the database that exists from the start. No password is required.
USER = "postgres"
DATABASE = "postgres"

# Only there to end a check whose server hangs.
TIMEOUT_SECONDS = 600

START_ATTEMPTS = 5

DEFAULT_SETTINGS = {
    "listen_addresses": HOST,
    "unix_socket_directories": "",
    "fsync": "off",
    "shared_buffers": "16MB",
    "timezone": "UTC",
    "jit": "off",
}


@dataclass(frozen=True)
class Server:
    port: int

    def execute(self, sql: str) -> str:
        """Runs statements with psql. Returns a line for each row, with `|` between its values."""
        options = ["-XAtq", "-v", "ON_ERROR_STOP=1", "-h", HOST, "-p", str(self.port), "-U", USER, DATABASE]
        return _run([program("psql"), *options], input=sql).removesuffix("\n")


def program(name: str) -> str:
    """Debian keeps the server's programs off `PATH`, in a directory for each major version."""
    installed = Path("/usr/lib/postgresql").glob(f"*/bin/{name}")
    found = max(installed, key=lambda path: float(path.parts[-3]), default=None) or shutil.which(name)
    if not found:
        raise FileNotFoundError(f"PostgreSQL's {name} is not installed")
    return str(found)


@contextmanager
def server(log: Path, settings: Mapping[str, str] | None = None) -> Iterator[Server]:
    """Starts an empty server with extra settings, such as `{"wal_level": "logical"}`, and deletes it afterward."""
    # The data is not next to the log, because the server's account may be unable to enter that directory.
    with tempfile.TemporaryDirectory(prefix="postgresql-") as data:
        account = _account()
        if account:
            os.chown(data, account["user"], account["group"])
        options = ["--auth=trust", f"--username={USER}", "--encoding=UTF8", "--locale=C", "--no-sync"]
        _run([program("initdb"), *options, data], cwd=data, **account)
        for _ in range(START_ATTEMPTS):
            port = _free_port()
            all_settings = {**DEFAULT_SETTINGS, **(settings or {}), "port": str(port)}
            command = [program("postgres"), "-D", data, *(f"--{name}={value}" for name, value in all_settings.items())]
            with log.open("a") as output, subprocess.Popen(command, stderr=output, cwd=data, **account) as process:
                try:
                    # Another process may have taken the port in the meantime.
                    if _becomes_ready(process, Path(data)):
                        yield Server(port)
                        return
                finally:
                    # An immediate shutdown, which does not wait for clients.
                    process.send_signal(signal.SIGQUIT)
        raise RuntimeError(f"PostgreSQL did not start: {log.read_text()[-1000:]}")


def _account() -> dict[str, Any]:
    """The arguments for `subprocess` that drop root's privileges, with which PostgreSQL does not run."""
    if os.geteuid() != 0:
        return {}
    nobody = pwd.getpwnam("nobody")
    return {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}


def _free_port() -> int:
    with socket.create_server((HOST, 0)) as listener:
        return listener.getsockname()[1]


def _becomes_ready(process: subprocess.Popen[bytes], data: Path) -> bool:
    """Returns false if the server exits first. The last line of its PID file is its status."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while process.poll() is None:
        try:
            if (data / "postmaster.pid").read_text().split()[-1:] == ["ready"]:
                return True
        except FileNotFoundError:
            pass
        if time.monotonic() > deadline:
            raise TimeoutError("PostgreSQL is not ready")
        time.sleep(0.05)
    return False


def _run(command: list[str], **options: Any) -> str:
    done = subprocess.run(
        command, capture_output=True, encoding="utf-8", timeout=TIMEOUT_SECONDS, check=False, **options
    )
    if done.returncode != 0:
        raise RuntimeError(f"{command[0]} failed: {done.stderr}")
    return done.stdout
