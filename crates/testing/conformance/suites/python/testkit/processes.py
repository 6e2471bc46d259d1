"""Runs programs, and polls for conditions."""

import os
import subprocess
import time
from collections.abc import Callable

from testkit.cases import Wrong

# In seconds. It only ends a check that hangs.
LIMIT = 600


def until(what: str, is_so: Callable[[], bool]) -> None:
    """Polls with backoff, because many conditions start a process."""
    end, pause = time.monotonic() + LIMIT, 0.05
    while not is_so():
        if time.monotonic() > end:
            raise Wrong(f"it does not happen that {what}")
        time.sleep(pause)
        pause = min(pause * 1.5, 1)


def attempt(*command: object, given: str = "", **variables: str) -> tuple[bool, str]:
    """Whether it succeeds, and all that it prints."""
    words, env = [str(word) for word in command], os.environ | variables
    done = subprocess.run(words, input=given, capture_output=True, text=True, timeout=LIMIT, env=env, check=False)
    return done.returncode == 0, done.stdout + done.stderr


def run(*command: object, given: str = "", **variables: str) -> str:
    succeeds, said = attempt(*command, given=given, **variables)
    if not succeeds:
        raise Wrong(f"{' '.join(str(word)[:80] for word in command)}: {said[-900:]}")
    return said
