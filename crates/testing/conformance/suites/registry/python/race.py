"""Three registries on one cluster register schemas at once, while one is paused and another is killed.

Usage: race.py MILENA BOOTSTRAP. The faults follow the number of answers, not a clock.
"""

import http.client
import itertools
import json
import signal
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import Future, ThreadPoolExecutor

from testkit import Wrong

from programs import Cluster, Json, expect

# Only so that a registry that hangs ends the check.
LIMIT = 120
ANSWERS_PER_STEP = 15
WRITERS_PER_REGISTRY = 2


class Registry:
    def __init__(self, cluster: Cluster) -> None:
        options = ["-b", cluster.address, "--listen", "127.0.0.1:0", "--anonymous", "schemas,schema-changes"]
        command = [cluster.milena, "console", *options, "--output", "json"]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, encoding="utf-8")
        self.is_killed = False
        self.answers = 0
        assert self.process.stdout
        printed = "".join(itertools.takewhile(lambda line: line != "}\n", self.process.stdout))
        self.url: str = json.loads(printed + "}")["url"]

    def ask(self, path: str, body: Json | None = None) -> Json | None:
        """The answer, or None once it is killed. Asks again after 50001 and 50002, which a slow machine may cause."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, {"Content-Type": "application/json"})
        end = time.monotonic() + LIMIT
        while True:
            try:
                with urllib.request.urlopen(request, timeout=LIMIT) as response:
                    answer: Json = json.load(response)
                    return answer
            except urllib.error.HTTPError as error:
                refusal = json.load(error)
                if refusal["error_code"] not in (50001, 50002) or time.monotonic() > end:
                    raise Wrong(f"{path}: {refusal}") from error
                time.sleep(0.05)
            except (OSError, http.client.HTTPException):
                if self.is_killed:
                    return None
                raise

    def knows(self, number: int, name: str) -> None:
        if answer := self.ask(f"/schemas/ids/{number}"):
            expect(f"the schema {number}", json.loads(answer["schema"])["name"], name)


class Race:
    def __init__(self, registries: list[Registry]) -> None:
        self.registries = registries
        self.answered: list[tuple[int, str]] = []
        self.names = itertools.count()
        self.is_over = threading.Event()
        # A question to the paused registry waits, and must not hold up a writer or the questions to the others.
        self.askers = {registry: ThreadPoolExecutor(4) for registry in registries}
        self.questions: list[Future[None]] = []

    def write(self, registry: Registry) -> None:
        while not self.is_over.is_set():
            name = f"Schema{next(self.names)}"
            schema = json.dumps({"type": "fixed", "name": name, "size": 1})
            answer = registry.ask(f"/subjects/{name}/versions", {"schema": schema})
            if answer is None:
                return
            for other, asker in self.askers.items():
                if other is not registry:
                    self.questions.append(asker.submit(other.knows, answer["id"], name))
            self.answered.append((answer["id"], name))
            registry.answers += 1

    def step(self, writers: list[Future[None]], *running: Registry) -> None:
        """Waits until each of these registries has given more answers."""
        goals = {registry: registry.answers + ANSWERS_PER_STEP for registry in running}
        end = time.monotonic() + LIMIT
        while any(registry.answers < goal for registry, goal in goals.items()):
            for writer in filter(Future.done, writers):
                writer.result()
            expect("whether a registry has stopped answering", time.monotonic() > end, False)
            time.sleep(0.005)

    def run(self) -> None:
        steady, paused, killed = self.registries
        with ThreadPoolExecutor(len(self.registries) * WRITERS_PER_REGISTRY) as pool:
            writers = [pool.submit(self.write, registry) for registry in self.registries * WRITERS_PER_REGISTRY]
            try:
                self.step(writers, steady, paused, killed)
                paused.process.send_signal(signal.SIGSTOP)
                self.step(writers, steady, killed)
                paused.process.send_signal(signal.SIGCONT)
                self.step(writers, steady, paused, killed)
                killed.is_killed = True
                killed.process.kill()
                self.step(writers, steady, paused)
            finally:
                self.is_over.set()
                paused.process.send_signal(signal.SIGCONT)
        for done in writers + self.questions:
            done.result()


def main(milena: str, address: str) -> None:
    cluster = Cluster(milena, address)
    registries: list[Registry] = []
    try:
        registries.extend(Registry(cluster) for _ in range(3))
        race = Race(registries)
        race.run()
    finally:
        for registry in registries:
            registry.process.kill()
            registry.process.wait()
    # The topic also has what the killed registry wrote and never answered.
    stored: dict[int, str] = {}
    for record in cluster.read("_schemas", "--output", "json"):
        if json.loads(record["key"])["keytype"] == "SCHEMA":
            value = json.loads(record["value"])
            name = json.loads(value["schema"])["name"]
            expect(f"the schema {value['id']} in the topic", stored.setdefault(value["id"], name), name)
    for number, name in race.answered:
        expect(f"the answered schema {number} in the topic", stored.get(number), name)
    print(f"{len(race.answered)} ids, each for one schema and known to the others")


if __name__ == "__main__":
    main(*sys.argv[1:])
