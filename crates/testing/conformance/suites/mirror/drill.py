"""Runs the drill of the disaster recovery guide as it is written, on other ports."""

import contextlib
import os
import re
import signal
import subprocess
from pathlib import Path

from testkit import LIMIT, expect_in, free_port

from nodes import HOME, MILENA, require

GUIDE = Path(__file__).parents[5] / "docs/guides/backup-and-disaster-recovery.md"


def drill() -> str:
    section = GUIDE.read_text().split("\n## Practice on a laptop\n")[1].split("\n## ")[0]
    script = "".join(re.findall(r"```sh\n(.*?)```", section, re.DOTALL))
    # Each node's controller listens on the port after the broker's.
    ports = {name: free_port() for name in ("9092", "9093", "9094", "9095", "8081", "8082")}
    script = re.sub("|".join(ports), lambda port: str(ports[port[0]]), script)
    home = HOME / "drill"
    (home / "bin").mkdir(parents=True)
    (home / "bin/milena").symlink_to(MILENA)
    environment = os.environ | {"PATH": f"{home}/bin:{os.environ['PATH']}"}
    with (home / "output.txt").open("w") as log:
        options = {"cwd": home, "env": environment, "stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
        shell = subprocess.Popen(["bash", "-exc", script], start_new_session=True, **options)
    try:
        status = shell.wait(LIMIT)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
    output = (home / "output.txt").read_text()
    require(status == 0, f"the drill fails: {output[-900:]!r}")
    expect_in("FAILED", output)
    files = {"worked.txt": "two three", "stranded.txt": "four", "final.txt": "one two three five six"}
    for name, expected in files.items():
        found = (home / name).read_text().split()
        require(found == expected.split(), f"{name} contains {found}")
    return ""
