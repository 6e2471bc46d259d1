"""Lets serializers and Milena read each other's records. Prints `question TAB ok|fail TAB detail` for each question.

Usage: exchange.py MILENA SCRATCH CLIENT=COMMAND..., with tabs between the words of a command.
"""

import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

from testkit import Wrong

from cases import CASES, ENDINGS, SCHEMAS, UNREADABLE, Case
from programs import Cluster, Serializers, dev, expect


def places(client: Serializers) -> list[str]:
    # The Java client in Flink's jar is older than ids in headers.
    return ["payload"] if client.name == "Java" else ["payload", "header"]


def writes(client: Serializers, cluster: Cluster, case: Case) -> None:
    for place in places(client):
        encoded = client.encode(cluster, case.name, case, place == "header")
        expect("whether there is a header", bool(encoded["header"]), place == "header")
        cluster.write(case.name, encoded)
    expect("what Milena decodes", cluster.read(case.name, "--decode"), [case.plain] * len(places(client)))


def reads(client: Serializers, cluster: Cluster, case: Case) -> None:
    if case.file:
        cluster.add(case.name, case.file)
    else:
        client.encode(cluster, case.name, case)
    for place in places(client):
        cluster.run(*case.produce(), "--id-in", place, line=case.plain)
    records = cluster.read(case.name, "--output", "json")
    expect("the number of records", len(records), len(places(client)))
    for record in records:
        client.decode(cluster, case.name, case, record)


def is_refused(client: Serializers, cluster: Cluster, case: Case) -> None:
    cluster.add(case.name, f"other.{ENDINGS[case.format]}")
    answer = client.ask(cluster, case.name, case, action="encode")
    expect(f"the code of {answer}", answer.get("code"), 409)


def one_id(clients: list[Serializers], cluster: Cluster, case: Case) -> None:
    """Each client prints a schema in its own way, and Protobuf comes as text or as a descriptor."""
    ids = {}
    for client in clients:
        if client.name in case.clients:
            cluster.write(case.name, client.encode(cluster, case.name, case))
            ids[client.name] = cluster.read(case.name, "--decode", "--output", "json")[-1]["value_schema_id"]
    ids["Milena"] = cluster.add(case.name, case.file)
    if len(set(ids.values())) != 1 or None in ids.values():
        raise Wrong(f"the ids are {ids}")


def judge(milena: str, question: str, cases: list[Case], check: Callable[[Cluster, Case], None]) -> None:
    """Each question has its own node, so the registry holds the text of the client that goes first."""
    faults = []
    with dev(milena) as cluster:
        for case in cases:
            try:
                check(cluster, case)
            except (Wrong, ValueError) as wrong:
                faults.append(" ".join(f"{case.name}: {wrong}".split()))
    verdict = f"fail\t{'; '.join(faults)}" if faults else f"ok\t{len(cases)} kinds of records"
    print(f"{question}\t{verdict}", flush=True)


def main(milena: str, scratch: str, *commands: str) -> None:
    compiled = Path(scratch)
    outputs = [f"--python_out={compiled}", f"--descriptor_set_out={compiled}/descriptors", "--include_imports"]
    protoc = [sys.executable, "-m", "grpc_tools.protoc", f"-I{SCHEMAS}", *outputs]
    subprocess.run([*protoc, "parcel.proto", "depot.proto", "post/address.proto"], check=True)
    named = [command.split("=", 1) for command in commands]
    clients = [Serializers(name, command.split("\t"), compiled) for name, command in named]
    for client in clients:
        cases = [case for case in CASES if client.name in case.clients]
        readable = [case for case in cases if (client.name, case.name) not in UNREADABLE]
        judge(milena, f"{client.name} writes", cases, partial(writes, client))
        judge(milena, f"{client.name} reads", readable, partial(reads, client))
        judge(milena, f"{client.name} is refused", cases, partial(is_refused, client))
    judge(milena, "one id for one schema", [case for case in CASES if case.file], partial(one_id, clients))
    for client in clients:
        client.process.communicate()


if __name__ == "__main__":
    main(*sys.argv[1:])
