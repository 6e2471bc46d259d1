"""The two sides of an exchange: a node of Milena with its commands, and a program with serializers."""

import base64
import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testkit import Wrong, milena_dev

from cases import SCHEMAS, Case

HEADER = "__value_schema_id"

Json = dict[str, Any]


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Wrong(f"{what} is {found!r}, not {wanted!r}")


def bytes_of(holder: Json) -> str:
    """The value of a record or a header in base64. `consume` prints text wherever the bytes are UTF-8."""
    return str(holder.get("value_base64") or base64.b64encode(holder["value"].encode()).decode())


@dataclass
class Cluster:
    milena: str
    address: str
    url: str = ""

    def run(self, *arguments: str, line: Json | None = None) -> str:
        command = [self.milena, *arguments, "-b", self.address, "--timeout", "2m"]
        text = "" if line is None else json.dumps(line) + "\n"
        done = subprocess.run(command, input=text, capture_output=True, encoding="utf-8", check=False)
        if done.returncode != 0:
            raise Wrong(f"milena {' '.join(arguments)}: {done.stderr}")
        return done.stdout

    def add(self, topic: str, file: str) -> int:
        added = self.run("schema", "add", f"{topic}-value", str(SCHEMAS / file), "--output", "json")
        return int(json.loads(added)["id"])

    def write(self, topic: str, encoded: Json) -> None:
        headers = [{"key": HEADER, "value": None, "value_base64": encoded["header"]}] if encoded["header"] else []
        record = {"value": None, "value_base64": encoded["data"], "headers": headers}
        self.run("produce", topic, "--input", "json", line=record)

    def read(self, topic: str, *options: str) -> list[Json]:
        return [json.loads(line) for line in self.run("consume", topic, *options).splitlines()]


@contextmanager
def dev(milena: str) -> Iterator[Cluster]:
    with milena_dev(milena, "--ephemeral") as ready:
        yield Cluster(milena, ready["bootstrap_servers"], ready["schema_registry_url"])


class Serializers:
    """A program that follows README.md. It ends with its input."""

    def __init__(self, name: str, command: list[str], compiled: Path) -> None:
        self.name = name
        self.compiled = compiled
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8")

    def ask(self, cluster: Cluster, topic: str, case: Case, **more: object) -> Json:
        has_text = case.file and case.format != "PROTOBUF"
        request = {
            "url": cluster.url,
            "topic": topic,
            "format": case.format,
            "schema": (SCHEMAS / case.file).read_text() if has_text else "",
            "reference": case.reference[0] if case.reference else "",
            "referenced": (SCHEMAS / case.reference[1]).read_text() if case.reference else "",
            "message": case.message,
            "compiled": str(self.compiled),
            "value": case.value,
        }
        assert self.process.stdin and self.process.stdout
        print(json.dumps(request | more), file=self.process.stdin, flush=True)
        answer: Json = json.loads(self.process.stdout.readline() or '{"error": "the program has ended"}')
        return answer

    def encode(self, cluster: Cluster, topic: str, case: Case, in_header: bool = False) -> Json:
        answer = self.ask(cluster, topic, case, action="encode", in_header=in_header)
        expect(f"the error of {self.name}", answer.get("error"), None)
        return answer

    def decode(self, cluster: Cluster, topic: str, case: Case, record: Json) -> None:
        header = "".join(bytes_of(header) for header in record["headers"] if header["key"] == HEADER)
        answer = self.ask(cluster, topic, case, action="decode", data=bytes_of(record), header=header)
        expect(f"the error of {self.name}", answer.get("error"), None)
