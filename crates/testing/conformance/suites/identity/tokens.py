"""Do the tokens of an OpenID provider log in, and delegation tokens? Do nodes of both systems take each other's?"""

import base64
import json
import re
import time
import urllib.request

from confluent_kafka import KafkaError, Producer
from testkit import LIMIT, Server, Wrong, attempt, expect_in, free_port, until

from servers import KAFKA, Node, Site, oauth_module

OF_NODES = ["sasl.mechanism.controller.protocol=OAUTHBEARER", "sasl.mechanism.inter.broker.protocol=OAUTHBEARER"]
KEY = "delegation.token.secret.key=dummy-key"


def fetch(site: Site, client: str) -> str:
    login = base64.b64encode(f"{client}:secret-of-{client}".encode()).decode()
    headers = {"Authorization": f"Basic {login}"}
    request = urllib.request.Request(f"{site.provider.url}/token", b"grant_type=client_credentials", headers)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as answer:
        return str(json.load(answer)["access_token"])


def from_file(site: Site, token: str) -> list[str]:
    site.files += 1
    path = site.home / f"token-{site.files}"
    path.write_text(f"\ufeff{token}\r\n")
    return ["sasl.mechanism=OAUTHBEARER", f"sasl.oauthbearer.token.endpoint.url=file:{path}"]


def part(value: object) -> str:
    return base64.urlsafe_b64encode(json.dumps(value).encode()).decode().rstrip("=")


def has_no_secret(*nodes: Node) -> None:
    for node in nodes:
        if re.search(r"eyJ[\w-]{20}|secret-of-|dummy-key", node.log.read_text()):
            raise Wrong(f"{node.log} has a secret")


def under_load(site: Site, node: Node) -> None:
    """Tokens last 20 seconds and the load 45, so each client has to re-authenticate twice."""
    errors: list[KafkaError] = []
    producer = Producer(
        {
            "bootstrap.servers": node.address,
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "OAUTHBEARER",
            "sasl.oauthbearer.method": "oidc",
            "sasl.oauthbearer.client.id": "brief",
            "sasl.oauthbearer.client.secret": "secret-of-brief",
            "sasl.oauthbearer.token.endpoint.url": f"{site.provider.url}/token",
            "sasl.oauthbearer.extensions": "cluster=one",
            "on_delivery": lambda error, _: errors.extend([error] if error else []),
        }
    )
    brief, java, reader = site.provider.client("brief"), Server(site.home / "java.log"), Server(site.home / "read.log")
    load = ["--topic", "orders", "--num-records", 900, "--throughput", 20, "--record-size", 10]
    options = ["--bootstrap-server", node.address, "--command-config", site.file(brief)]
    java.launch(*site.java("org.apache.kafka.tools.ProducerPerformance"), *load, *options)
    reader.launch(*node.command(brief, "consume orders --follow"))
    while java.process and java.process.poll() is None:
        producer.produce("orders", b"x")
        producer.poll(0)
        time.sleep(0.05)
    producer.produce("orders", b"the last")
    if producer.flush(LIMIT) or errors or "Exception" in java.log.read_text():
        raise Wrong(f"a client has seen an error: {errors} {java.log.read_text()[-600:]}")
    java.logs("900 records sent")
    reader.logs("the last")
    reader.stop()


def oauthbearer(site: Site) -> str:
    provider, metrics = site.provider, f"127.0.0.1:{free_port()}"
    lines = ["sasl.enabled.mechanisms=OAUTHBEARER", *OF_NODES, *provider.listener("in")]
    lines += provider.listener("controller")
    first = Node(site, "oauth-1", [*lines, f"milena.http.listener={metrics}"]).start()
    second = Node(site, "oauth-2", lines, first).start()
    app = provider.client("app")
    first.ask(app, "topic create orders --replication-factor 2 --set min.insync.replicas=2")
    for algorithm in ["RS512", "PS256", "ES256", "ES384", "EdDSA"]:
        first.knows_as(algorithm, provider.client(algorithm))
    for name, more in [("rsa", "private.key.passphrase=dummy"), ("ec", "algorithm=ES256")]:
        claims = [f"claim.iss={name}", f"claim.sub={name}", f"claim.aud={provider.url}", "claim.jti.include=true"]
        own = [*claims, f"private.key.file={provider.home}/{name}.key", more]
        first.knows_as(name, [*provider.login(), *(f"sasl.oauthbearer.assertion.{line}" for line in own)])
    under_load(site, first)

    token = fetch(site, "app")
    header, _, signature = token.split(".")
    claims = part({"sub": "node", "aud": "kafka", "iss": provider.url, "iat": 1, "exp": 4e9, "groups": "x" * 99_000})
    for login, reason in [
        (provider.client("account"), 'the audience "account", but sasl.oauthbearer.expected.audience is "kafka"'),
        (from_file(site, f"{header}.{claims}.{signature}"), "the signature is invalid"),
        (from_file(site, f"{part({'alg': 'none'})}.{claims}."), "the token is not signed"),
        (from_file(site, "opaque"), "the token is not a signed JWT"),
    ]:
        # The log has one such line in a second for an address.
        def is_logged(login: list[str] = login, reason: str = reason) -> bool:
            expect_in("invalid_token", first.refuses(login))
            return reason in first.log.read_text().replace('\\"', '"')

        until(f"the log has '{reason}'", is_logged)
    expect_in("invalid_client", first.refuses([line.replace("secret-of", "guess") for line in app]))

    provider.stop()
    try:
        first.ask(from_file(site, token), "produce orders", "while it is down\n")
        expect_in("sasl.oauthbearer.token.endpoint.url", first.refuses(app))
        second.stop()
        first.stop()
        first.start()
        expect_in("closed the connection", first.refuses(from_file(site, token)))
        first.logs("no known key matches the token")
    finally:
        provider.start()
    first.knows_as("app", app)
    provider.stop()
    provider.start("second")
    first.knows_as("app", app)
    first.refuses(from_file(site, token))
    expect_in('milena_oauth_keys_age_seconds{listener="IN"}', attempt("curl", "-s", f"http://{metrics}/metrics")[1])
    first.stop()
    has_no_secret(first, second)
    return "Java, librdkafka, commands and nodes"


def strimzi(site: Site) -> str:
    provider, prefix = site.provider, "listener.name.in.oauthbearer."
    url = f"https://localhost:{provider.tls_port}"
    trust = f'oauth.ssl.truststore.location="{provider.home}/tls.crt" oauth.ssl.truststore.type="PEM"'
    options = (
        f'unsecuredLoginStringClaim_sub="thePrincipalName" oauth.valid.issuer.uri="{provider.url}" {trust} '
        f'oauth.jwks.endpoint.uri="{url}/jwks" oauth.username.claim="nick" oauth.config.id="in"'
    )
    lines = [
        "sasl.enabled.mechanisms=GSSAPI,OAUTHBEARER\nlistener.name.controller.sasl.enabled.mechanisms=GSSAPI",
        "principal.builder.class=io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder",
        f"{prefix}sasl.server.callback.handler.class="
        + "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler",
        f"{prefix}sasl.jaas.config={oauth_module(options)}",
    ]
    node = Node(site, "strimzi", lines).start()
    own = f'oauth.token.endpoint.uri="{url}/token" oauth.client.id="app" oauth.client.secret="secret-of-app"'
    handler = "sasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler"
    login = ["sasl.mechanism=OAUTHBEARER", handler, f"sasl.jaas.config={oauth_module(f'{own} {trust}')}"]
    node.knows_as("nick-app", login)
    expect_in("certificate", node.refuses([*login, f"sasl.jaas.config={oauth_module(own)}"]))
    unsigned = oauth_module('unsecuredLoginStringClaim_sub="app"')
    node.refuses(["sasl.mechanism=OAUTHBEARER", f"sasl.jaas.config={unsigned}"])
    change = ["config", "alter", "broker", "1", "--set", lines[-1]]
    expect_in("can only be set in the node's config file", attempt(*node.command(login, ""), *change)[1])
    node.stop()
    return "its lines, over TLS"


def by_token(name: str, password: str) -> list[str]:
    module = f'{KAFKA}.scram.ScramLoginModule required username="{name}" password="{password}" tokenauth="true";'
    return ["sasl.mechanism=SCRAM-SHA-512", f"sasl.jaas.config={module}"]


def new_token(node: Node, login: list[str], options: str = "") -> tuple[str, list[str]]:
    token = json.loads(node.ask(login, f"token create -o json {options}"))
    return token["id"], by_token(token["id"], token["password"])


def logs_in(node: Node, login: list[str]) -> None:
    """A broker learns of a new token a moment after the controller."""
    until("the token logs in", lambda: attempt(*node.command(login, "topic list"))[0])


def both_systems(site: Site) -> str:
    """Controllers log in by Kerberos, brokers by tokens. Each node changes its system."""
    lines = ["listener.name.in.sasl.enabled.mechanisms=OAUTHBEARER,SCRAM-SHA-512", OF_NODES[1], KEY]
    lines += site.provider.listener("in")
    first = Node(site, "both-1", lines).start(is_kafka=True)
    second = Node(site, "both-2", lines, first).start()
    app = site.provider.client("app")
    until("both are up", lambda: attempt(*second.command(app, "topic create orders -p 2 -r 2"))[0])
    second.ask(app, "config alter topic orders --set min.insync.replicas=2")

    def write(text: str, login: list[str]) -> None:
        for partition in [0, 1]:
            second.ask(login, f"produce orders --partition {partition}", f"{text}-{partition}\n")

    name, of_kafka = new_token(second, app)
    for node in [first, second]:
        logs_in(node, of_kafka)
    write("before", of_kafka)
    second.stop()
    first.stop()
    first.start()
    second.start(is_kafka=True)
    until("the broker is up", lambda: attempt(*second.command(app, "topic list"))[0])
    made = second.tool("DelegationTokenCommand", app, "--create", "--max-life-time-period", "-1")
    of_milena = by_token(*next(line.split()[:2] for line in made.splitlines() if "User:app" in line))
    for node in [first, second]:
        logs_in(node, of_milena)
    write("after", of_kafka)
    read = first.ask(of_milena, "consume orders")
    for text in ["before-0", "before-1", "after-0", "after-1"]:
        expect_in(text, read)
    expect_in(name, first.tool("DelegationTokenCommand", app, "--describe", "--owner-principal", "User:app"))
    expect_in("orders", first.tool("TopicCommand", of_milena, "--list"))
    second.stop()

    first.knows_as("app", of_kafka)
    expect_in("not with a delegation token", first.refuses(of_kafka, "token create"))
    expect_in("no token with this ID is visible", first.refuses(site.provider.client("node"), f"token expire x{name}"))
    expect_in("expires at", first.ask(app, f"token renew {name} --for 1h"))
    first.ask(app, f"token expire {name}")
    first.refuses(of_kafka)
    first.logs(f"there is no delegation token {name}")
    first.logs("removed a delegation token")
    first.stop()
    has_no_secret(first)
    return "GSSAPI, OAUTHBEARER and delegation tokens, both ways"
