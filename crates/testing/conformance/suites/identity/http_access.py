"""ACLs, quotas, logs and limits treat an HTTP request like a Kafka connection of the same user."""

import contextlib
import itertools
import json
import re
from collections.abc import Callable
from pathlib import Path

import httpx
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from testkit import Wrong, attempt, expect_in, run, until

from http_cluster import CLIENT_HOST, NODE_HOST, PROXY_HOST, Cluster, expect, expect_status
from http_provider import Grant, Provider

ALL = {"read", "write", "describe", "configure", "create"}

# Each user's ACLs on the topics that begin with `t`, and what those allow from the clients' address.
USERS: dict[str, tuple[list[str], set[str]]] = {
    "nobody": ([], set()),
    "owner": (["all"], ALL),
    "reader": (["read", "describe-configs"], {"read", "describe"}),
    "writer": (["write"], {"write"}),
    "here": ([f"all --from {CLIENT_HOST}"], ALL),
    "not-here": (["all", f"all --deny --from {CLIENT_HOST}"], set()),
    "elsewhere": ([f"all --from {NODE_HOST}", f"all --from {PROXY_HOST}"], set()),
    "not-elsewhere": (["all", f"all --deny --from {NODE_HOST}", f"all --deny --from {PROXY_HOST}"], ALL),
}

numbers = itertools.count()


def new_schema() -> str:
    return json.dumps({"type": "enum", "name": "E", "symbols": ["A"], "doc": f"version {next(numbers)}"})


def register(client: httpx.Client, subject: str, schema: str = "") -> httpx.Response:
    return client.post(f"/subjects/{subject}/versions", json={"schema": schema or new_schema()})


def produce_avro(client: httpx.Client) -> httpx.Response:
    body = {"value_schema": new_schema(), "records": [{"value": "A"}]}
    return client.post("/topics/t", json=body, headers={"content-type": "application/vnd.kafka.avro.v2+json"})


def download(client: httpx.Client) -> httpx.Response:
    return client.get("/console/record/download?topic=t&partition=0&offset=0")


def get_json(path: str) -> Callable[[httpx.Client], httpx.Response]:
    return lambda client: client.get(path, headers={"accept": "application/json"})


# For each operation, the command that needs it on the Kafka port, and the routes that need it.
OPERATIONS: dict[str, tuple[str, list[Callable[[httpx.Client], httpx.Response]]]] = {
    "read": (
        "consume t",
        [get_json("/topics/t/records"), download],
    ),
    "write": (
        "produce t",
        [
            lambda client: client.post("/topics/t", content="x"),
            lambda client: client.post("/console/topic/write?name=t", data={"value": '"A"'}),
            lambda client: register(client, "t-value"),
            produce_avro,
        ],
    ),
    "describe": ("topic describe t", [get_json("/console/topic?name=t")]),
    "configure": (
        "topic alter t --set segment.ms=8000000 --yes",
        [lambda client: client.put("/config/t-value", json={"compatibility": "NONE"})],
    ),
    "create": (
        "topic create t{}",
        [lambda client: client.post("/console/topics/create", data={"name": f"t{next(numbers)}"})],
    ),
}


def clients_of(cluster: Cluster, provider: Provider, user: str, token: str) -> dict[str, tuple[str, httpx.Client]]:
    """Each way to authenticate over HTTP, with the Kafka listener that it corresponds to."""
    session, sso = cluster.http(), cluster.http()
    expect_status(session.post("/console/login", data={"user": user, "password": f"of-{user}"}), 303)
    expect_status(provider.log_in(sso, Grant(user)), 303)
    # The client has forged the first address, and the proxy has appended the second.
    forwarded = {"x-forwarded-for": f"{NODE_HOST}, {CLIENT_HOST}"}
    return {
        "password": ("PASSWORD", cluster.with_password(user)),
        "session": ("PASSWORD", session),
        "proxy": ("PASSWORD", cluster.with_password(user, source=PROXY_HOST, certificate="admin", headers=forwarded)),
        "forged proxy": ("PASSWORD", cluster.with_password(user, headers={"x-forwarded-for": NODE_HOST})),
        "token": ("TOKEN", cluster.http(headers={"authorization": f"Bearer {token}"})),
        "single sign-on": ("TOKEN", sso),
        "certificate": ("CERTIFICATE", cluster.http(certificate=user)),
    }


def is_allowed(response: httpx.Response) -> bool:
    if response.status_code not in (200, 303, 403):
        raise Wrong(f"{response.url}: {response.status_code} {response.text[-600:]}")
    return response.status_code != 403


def prepare(cluster: Cluster) -> None:
    # The HTTP requests go to node 1, so its users' identities have to reach another broker.
    cluster.admin("topic create t --replica-assignment 2")
    cluster.admin("produce t", "first\n")
    for user, (acls, _) in USERS.items():
        cluster.add_user(user)
        for operation, *options in map(str.split, acls):
            cluster.admin(f"acl add User:{user} {operation} topic t --prefix {' '.join(options)}")
    cluster.settle()


def decisions(cluster: Cluster, provider: Provider) -> str:
    differences, count = [], 0
    for user, (_, allowed) in USERS.items():
        token = provider.access_token(Grant(user))
        clients = clients_of(cluster, provider, user, token)
        for operation, (command, routes) in OPERATIONS.items():
            on_kafka_port = {}
            for listener in {listener for listener, _ in clients.values()}:
                words, options = command.format(next(numbers)).split(), cluster.kafka_client(listener, user, token)
                on_kafka_port[listener], output = attempt(cluster.milena, *words, *options, given="x\n")
                expect(on_kafka_port[listener], operation in allowed, f"{user} on {listener}, {command}: {output}")
            for (method, (listener, client)), route in itertools.product(clients.items(), routes):
                response, count = route(client), count + 1
                if is_allowed(response) != on_kafka_port[listener]:
                    differences.append(f"{user} by {method}: {response.url.path} {response.status_code}")
    expect(differences, [])
    hidden = cluster.with_password("elsewhere", source=PROXY_HOST, headers={"x-forwarded-for": "unknown"})
    expect_status(hidden.get("/topics/t/records"), 403)
    revoked = cluster.http(certificate="revoked")
    for permission, status in [("", 200), ("--deny", 403)]:
        cluster.admin(f"acl add User:revoked all topic t {permission}")
        cluster.settle()
        expect_status(revoked.get("/topics/t/records"), status)
    strangers = [
        cluster.http(),
        cluster.http(auth=("owner", "wrong")),
        cluster.http(headers={"authorization": f"Bearer {provider.access_token(Grant('owner'))[:-8]}AAAAAAAA"}),
        cluster.http(source=PROXY_HOST, certificate="admin", headers={"x-forwarded-for": CLIENT_HOST}),
    ]
    for client, route in itertools.product(strangers, [routes[0] for _, routes in OPERATIONS.values()]):
        expect_status(route(client), 401)
    return f"{count} decisions"


def logs_quotas_and_advice(cluster: Cluster, provider: Provider) -> str:
    first, second = cluster.nodes
    browser = cluster.http()
    expect_status(provider.log_in(browser, Grant("4f1c-uuid")), 303)
    page = expect_status(browser.post("/console/topics/create", data={"name": "z"}), 403).text
    expect_in("acl add User:4f1c-uuid create topic z", page)
    first.logs(f"Principal = User:4f1c-uuid is Denied operation = CREATE from host = {CLIENT_HOST}")
    options = cluster.kafka_client("TOKEN", "4f1c-uuid", provider.access_token(Grant("4f1c-uuid")))
    expect_in("acl add User:NAME create topic z", attempt(cluster.milena, "topic", "create", "z", *options)[1])

    expect_status(cluster.with_password("owner").post("/console/topics/create", data={"name": "t-audited"}), 303)
    audit = rf"t-audited.*User:owner.*{CLIENT_HOST}"
    until("the audit log names the user", lambda: bool(re.search(audit, first.log.read_text())))

    # More users than `cluster describe` has separate notes for.
    users = [f"slow-{number}" for number in range(7)]
    for user in users:
        cluster.admin(f"acl add User:{user} write topic t")
        cluster.admin(f"quota set --user {user} --produce 100")
    cluster.settle()
    for user in users:
        expect_status(cluster.http(certificate=user).post("/topics/t", content="x" * 50_000), 200)
        second.logs(f'a client exceeded its quota user="{user}"')
    report = " ".join(cluster.try_admin("cluster describe")[1].split())
    expect([user for user in users if user not in report], [], report)
    expect(report.count("100 B/s"), len(users), report)
    return "the principal and the address reach the controller and the other broker"


def subject_acls(cluster: Cluster, _: Provider) -> str:
    for acl in [
        "User:team write topic _schemas:com.acme. --prefix",
        "User:team write topic _schemas:com.acme.Frozen --deny",
        "User:team alter-configs topic _schemas:com.acme.Order",
        "User:wildcard all topic *",
        "User:wildcard all topic _schemas --deny",
        "User:wildcard write topic _schemas:frozen-value --deny",
        "User:legacy write topic _schemas",
        "User:not-here write topic _schemas:com.acme. --prefix",
        f"User:not-here all topic * --deny --from {CLIENT_HOST}",
    ]:
        cluster.admin(f"acl add {acl}")
    cluster.settle()
    clients = {user: cluster.http(certificate=user) for user in ["team", "wildcard", "legacy", "nobody", "not-here"]}
    for user, subject, status in [
        ("team", "com.acme.Order", 200),
        ("team", "com.acme.Line", 200),
        ("team", "com.acme.Frozen", 403),
        ("team", "com.other.Order", 403),
        ("team", ":.eu:com.acme.Order", 403),
        ("wildcard", "com.acme.Order", 403),
        ("not-here", "com.acme.Order", 403),
        ("wildcard", "any-value", 200),
        ("wildcard", ":.eu:any-value", 200),
        ("wildcard", ":.eu:frozen-value", 403),
        ("legacy", "com.acme.Frozen", 200),
    ]:
        expect(register(clients[user], subject).status_code, status, f"{user} registers {subject}")
    for path, status in [("/subjects/com.acme.Line", 403), ("/config", 403), ("/subjects/com.acme.Order", 200)]:
        expect_status(clients["team"].delete(path), status)
    schema = new_schema()
    known = expect_status(register(clients["team"], "com.acme.Import", schema), 200).json()
    expect(expect_status(register(clients["nobody"], "com.acme.Import", schema), 200).json(), known)
    return "by prefix, by name, and unchanged without a grant"


def confluent_client(cluster: Cluster, provider: Provider) -> str:
    config = {
        "url": cluster.nodes[0].url,
        "ssl.ca.location": str(cluster.home / "ca.crt"),
        "bearer.auth.credentials.source": "STATIC_TOKEN",
        "bearer.auth.token": provider.access_token(Grant("writer")),
        "bearer.auth.logical.cluster": "unused",
        "bearer.auth.identity.pool.id": "unused",
    }
    schema = Schema(new_schema(), "AVRO")
    number = SchemaRegistryClient(config).register_schema("t-key", schema)
    expect(json.loads(SchemaRegistryClient(config).get_schema(number).schema_str), json.loads(schema.schema_str))
    registry = ["--registry", cluster.nodes[0].url]
    for listener in ["PASSWORD", "TOKEN", "CERTIFICATE"]:
        options = cluster.kafka_client(listener, "writer", config["bearer.auth.token"])
        expect_in("t-key", run(cluster.milena, "schema", "list", *registry, *options))
    return "registers and reads, as does the CLI"


def limits(cluster: Cluster, _: Provider) -> str:
    source = "127.0.0.4"
    reader, guesser = cluster.with_password("reader", source=source), cluster.http(source=source)
    expect_status(reader.get("/subjects"), 200)
    for number in range(12):
        expect_status(guesser.get("/subjects", auth=(f"stranger-{number}", "wrong")), 401)
    expect_status(cluster.with_password("writer", source=source).get("/subjects"), 200)
    guesses = (guesser.get("/subjects", auth=("reader", f"guess-{number}")) for number in range(500))
    expect(next(it for it in guesses if it.status_code != 401).headers.get("retry-after"), "60")
    expect_status(reader.get("/subjects"), 200)

    search = get_json("/console/records?topics=t")
    with contextlib.ExitStack() as tabs:
        for _tab in range(4):
            tabs.enter_context(reader.stream("GET", "/console/records?topics=t&follow=1"))
        expect_status(search(reader), 503)
        expect_status(search(cluster.with_password("owner", source=source)), 200)
    return "wrong passwords and live tails affect only their user"


def beside_kafka(milena: str, home: Path, provider: Provider, class_path: str) -> str:
    """Apache Kafka cannot act on a node's behalf, so the node must not send it requests with its own permissions."""
    cluster = Cluster(milena, home / "beside-kafka", provider.url, f"{provider.url}/jwks_uri", class_path)
    prepare(cluster)
    for user in ["owner", "reader", "not-here"]:
        clients = clients_of(cluster, provider, user, provider.access_token(Grant(user)))
        for method in ["certificate", "password", "token", "single sign-on"]:
            status = clients[method][1].post("/topics/t", content=user).status_code
            expect(status, 403 if user != "owner" else 503 if method == "certificate" else 200, f"{user} by {method}")
    expect_status(cluster.with_password("elsewhere").post("/topics/t", content="elsewhere"), 403)
    # Brokers cannot see the client's address on the connections that `owner` has open.
    cluster.admin(f"acl add User:owner all topic t --deny --from {CLIENT_HOST}")
    cluster.settle()
    expect_status(cluster.with_password("owner").post("/topics/t", content="owner"), 403)
    expect(re.findall("owner|reader|not-here|elsewhere", cluster.admin("consume t")), ["owner"] * 3)
    cluster.stop()
    return "users log in with their own credentials, and host ACLs hold"
