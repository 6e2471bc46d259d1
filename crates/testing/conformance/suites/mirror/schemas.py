"""Both clusters give the same ID to different schemas, and the registry that fails back has to forget its own."""

import json
from typing import Any
from urllib.request import Request, urlopen

from testkit import LIMIT, free_port, until

from nodes import Cluster, require


def call(port: int, path: str, body: object = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    request = Request(f"http://127.0.0.1:{port}{path}", data, {"Content-Type": "application/json"})
    try:
        with urlopen(request, timeout=LIMIT) as response:
            return json.load(response)
    except OSError:
        return None


def schemas_after_failback() -> str:
    ports = {name: free_port() for name in ("old", "new")}
    old, new = (Cluster(name, more={"milena.web.listener": f"127.0.0.1:{port}"}) for name, port in ports.items())

    def register(name: str, kind: str, expected: int) -> None:
        path, body = f"/subjects/{kind}/versions", {"schema": f'"{kind}"'}
        until(f"{name} registers {kind}", lambda: (call(ports[name], path, body) or {}).get("id") == expected)

    def serves(name: str, number: int, kind: str) -> None:
        path = f"/schemas/ids/{number}"
        until(f"{name} serves {kind}", lambda: kind in (call(ports[name], path) or {}).get("schema", ""))

    old.start()
    new.start()
    register("old", "int", 1)
    new.run("mirror", "create", "dr", "--source", old.bootstrap, "--topics", ".*")
    serves("new", 1, "int")
    new.run("mirror", "stop", "dr", "--force", "--yes")
    register("old", "long", 2)
    register("new", "string", 2)
    old.run("topic", "create", "stranded")

    old.run("mirror", "create", "back", "--source", new.bootstrap)
    old.run("mirror", "start", "back", "--topics", ".*", "--yes")
    old.run("mirror", "recover", "back", "--truncate", "--yes")
    serves("old", 2, "string")
    require("stranded" in old.run("topic", "list"), "a topic that only this cluster has was deleted")
    return ""
