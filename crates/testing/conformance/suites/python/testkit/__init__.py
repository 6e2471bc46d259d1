"""Starts nodes and other servers for the checks' scripts, and runs their cases. See also `crates/testing/testkit`."""

from testkit.cases import Wrong, expect_in, run_cases
from testkit.processes import LIMIT, attempt, run, until
from testkit.servers import CLUSTER_ID, Server, free_port, kill_servers, milena_dev

__all__ = [
    "CLUSTER_ID",
    "LIMIT",
    "Server",
    "Wrong",
    "attempt",
    "expect_in",
    "free_port",
    "kill_servers",
    "milena_dev",
    "run",
    "run_cases",
    "until",
]
