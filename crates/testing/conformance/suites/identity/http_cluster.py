"""A two-node cluster with a listener for each kind of credential, and clients that reach it from another address."""

import contextlib
import socket
import ssl
import threading
from pathlib import Path

import httpx
from testkit import CLUSTER_ID, LIMIT, Server, Wrong, attempt, free_port, run, until

from servers import KAFKA, oauth_module

# The nodes, the clients and the reverse proxy each have a loopback address of their own.
NODE_HOST, CLIENT_HOST, PROXY_HOST = "127.0.0.1", "127.0.0.2", "127.0.0.3"

ADMIN = f'{KAFKA}.plain.PlainLoginModule required username="admin" password="of-admin"'
VALIDATOR = f"{KAFKA}.oauthbearer.OAuthBearerValidatorCallbackHandler"
LISTENERS = {"PASSWORD": "SASL_PLAINTEXT", "TOKEN": "SASL_PLAINTEXT", "CERTIFICATE": "SSL"}


def expect(actual: object, expected: object, what: object = "") -> None:
    if actual != expected:
        raise Wrong(f"{what}: expected {expected!r}, got {actual!r}")


def expect_status(response: httpx.Response, status: int) -> httpx.Response:
    expect(response.status_code, status, f"{response.request.method} {response.url.path} ({response.text[-600:]})")
    return response


def relay_from_client_host(target: int) -> int:
    """Kafka clients cannot choose their source address, so brokers advertise this relay. Returns its port."""
    listener = socket.create_server((NODE_HOST, free_port()))

    def copy(source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def serve(client: socket.socket) -> None:
        with client, contextlib.suppress(OSError), socket.socket() as broker:
            broker.bind((CLIENT_HOST, 0))
            broker.connect((NODE_HOST, target))
            threading.Thread(target=copy, args=(client, broker), daemon=True).start()
            copy(broker, client)

    def accept() -> None:
        while True:
            threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return int(listener.getsockname()[1])


class Node(Server):
    def __init__(self, cluster: "Cluster", number: int, more: list[str], kafka: list[str]) -> None:
        home = cluster.home
        super().__init__(home / f"node-{number}.log")
        ports = {name: free_port() for name in LISTENERS}
        self.relays = {name: relay_from_client_host(port) for name, port in ports.items()}
        self.web = free_port()
        self.url = f"https://localhost:{self.web}"

        def listeners(ports: dict[str, int]) -> str:
            return ",".join(f"{name}://localhost:{port}" for name, port in ({"INTERNAL": self.port} | ports).items())

        controller = {"CONTROLLER": cluster.controller} if number == 1 else {}
        protocols = {"INTERNAL": "SASL_PLAINTEXT", "CONTROLLER": "SASL_PLAINTEXT"} | LISTENERS
        lines = [
            f"node.id={number}\nprocess.roles=broker{',controller' if controller else ''}\nlog.dirs={home}/{number}",
            f"listeners={listeners(ports | controller)}\nadvertised.listeners={listeners(self.relays)}",
            f"listener.security.protocol.map={','.join(f'{name}:{it}' for name, it in protocols.items())}",
            "inter.broker.listener.name=INTERNAL\ncontroller.listener.names=CONTROLLER",
            f"controller.quorum.voters=1@localhost:{cluster.controller}",
            "sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN",
            "sasl.mechanism.controller.protocol=PLAIN",
            f'listener.name.internal.plain.sasl.jaas.config={ADMIN} user_admin="of-admin";',
            f'listener.name.controller.plain.sasl.jaas.config={ADMIN} user_admin="of-admin";',
            "listener.name.password.sasl.enabled.mechanisms=SCRAM-SHA-512",
            f"listener.name.password.scram-sha-512.sasl.jaas.config={KAFKA}.scram.ScramLoginModule required;",
            "listener.name.token.sasl.enabled.mechanisms=OAUTHBEARER",
            f"listener.name.token.oauthbearer.sasl.jaas.config={oauth_module('')}",
            f"listener.name.token.oauthbearer.sasl.server.callback.handler.class={VALIDATOR}",
            "sasl.oauthbearer.expected.audience=kafka",
            f"ssl.keystore.type=PEM\nssl.keystore.location={cluster.certificate('localhost')}",
            f"ssl.truststore.type=PEM\nssl.truststore.location={home}/ca.crt",
            "ssl.client.auth=required\nssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:admin",
            "offsets.topic.replication.factor=1\noffsets.topic.num.partitions=1\nauto.create.topics.enable=false",
            "transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1",
            "transaction.state.log.num.partitions=1\ncontrolled.shutdown.enable=false",
            f"milena.web.listener={NODE_HOST}:{self.web}\nmilena.web.proxies={PROXY_HOST}",
            f"listener.name.web.ssl.keystore.location={cluster.certificate('localhost')}",
            "listener.name.web.ssl.client.auth=requested\nmilena.web.certificate.authentication=true",
            f"milena.web.session.key={'k' * 32}\nmilena.web.oidc.client.id=console",
            "milena.web.oidc.client.secret=secret-of-console",
        ]
        file = home / f"node-{number}.properties"
        file.write_text("\n".join(lines + more))
        run(cluster.milena, "format", "--config", file, "--cluster-id", CLUSTER_ID)
        self.launch(*(kafka or [cluster.milena, "server", "--config"]), file)


class Cluster:
    """Tokens and single sign-on come from `issuer`. With a `class_path`, the second node is Apache Kafka."""

    def __init__(self, milena: str, home: Path, issuer: str, jwks: str, class_path: str = "") -> None:
        home.mkdir()
        self.milena, self.home, self.controller = milena, home, free_port()
        self.key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc"]
        files = ["-keyout", home / "ca.key", "-out", home / "ca.crt", "-addext", "keyUsage=keyCertSign"]
        run("openssl", "req", "-x509", *self.key, "-subj", "/CN=ca", *files)
        oauth = [f"sasl.oauthbearer.jwks.endpoint.url={jwks}", f"sasl.oauthbearer.expected.issuer={issuer}"]
        oauth.append(f"milena.web.oidc.issuer={issuer}")
        java = ["java", "-XX:TieredStopAtLevel=1", f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={jwks}"]
        kafka = [*java, "-Xmx512m", "-cp", class_path, "kafka.Kafka"] if class_path else []
        self.nodes = [Node(self, 1, oauth, []), Node(self, 2, oauth, kafka)]
        for node in self.nodes:
            node.wait()
        self.admin_file = self.write("admin", "SASL_PLAINTEXT", f"sasl.mechanism=PLAIN\nsasl.jaas.config={ADMIN};")
        until("both brokers are up", lambda: self.try_admin("topic create up --replica-assignment 1:2")[0])
        for node in self.nodes[: 1 if kafka else 2]:
            node.logs("serving the console")

    def certificate(self, name: str) -> Path:
        """A PEM file with a key and its certificate."""
        pem, home = self.home / f"{name}.pem", self.home
        if not pem.exists():
            signer = ["-CA", home / "ca.crt", "-CAkey", home / "ca.key", "-addext", "basicConstraints=CA:FALSE"]
            names = ["-subj", f"/CN={name}", "-addext", "subjectAltName=DNS:localhost"]
            files = ["-keyout", home / "new.key", "-out", home / "new.crt"]
            run("openssl", "req", "-x509", *self.key, *signer, *names, *files)
            pem.write_text((home / "new.key").read_text() + (home / "new.crt").read_text())
        return pem

    def write(self, name: str, protocol: str, text: str) -> Path:
        path = self.home / f"{name}.properties"
        path.write_text(f"security.protocol={protocol}\n{text}")
        return path

    def try_admin(self, words: str, given: str = "", node: int = 0) -> tuple[bool, str]:
        options = ["-b", f"localhost:{self.nodes[node].port}", "--command-config", self.admin_file]
        return attempt(self.milena, *words.split(), *options, given=given)

    def admin(self, words: str, given: str = "") -> str:
        succeeds, output = self.try_admin(words, given)
        expect(succeeds, True, f"{words}: {output}")
        return output

    def add_user(self, name: str) -> None:
        self.admin(f"user add {name} --mechanism SCRAM-SHA-512", f"of-{name}\n")

    def settle(self) -> None:
        """Waits until both nodes have applied all earlier changes."""
        marker = f"marker-{free_port()}"
        self.admin(f"acl add User:{marker} describe group {marker}")
        for node in range(len(self.nodes)):
            until("the nodes have the ACLs", lambda node=node: marker in self.try_admin("acl list", node=node)[1])

    def kafka_client(self, listener: str, user: str, token: str = "") -> list[object]:
        """The options with which `milena` connects from the clients' address."""
        if listener == "PASSWORD":
            module = f'{KAFKA}.scram.ScramLoginModule required username="{user}" password="of-{user}";'
            text = f"sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={module}"
        elif listener == "TOKEN":
            (self.home / f"{user}.token").write_text(token)
            text = f"sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:{self.home}/{user}.token"
        else:
            text = f"ssl.keystore.type=PEM\nssl.keystore.location={self.certificate(user)}\n"
            text += f"ssl.truststore.type=PEM\nssl.truststore.location={self.home}/ca.crt"
        if listener != "CERTIFICATE":
            text += "\nschema.registry.ssl.truststore.type=PEM"
            text += f"\nschema.registry.ssl.truststore.location={self.home}/ca.crt"
        file = self.write(f"{user}-{listener}", LISTENERS[listener], text)
        return ["-b", f"localhost:{self.nodes[0].relays[listener]}", "--command-config", file, "--timeout", "2m"]

    def http(self, source: str = CLIENT_HOST, certificate: str = "", node: int = 0, **options: object) -> httpx.Client:
        context, url = ssl.create_default_context(cafile=self.home / "ca.crt"), self.nodes[node].url
        if certificate:
            context.load_cert_chain(self.certificate(certificate))
        transport = httpx.HTTPTransport(verify=context, local_address=source)
        client = httpx.Client(base_url=url, transport=transport, timeout=LIMIT, trust_env=False, **options)
        client.headers["origin"] = url
        return client

    def with_password(self, user: str, **options: object) -> httpx.Client:
        return self.http(auth=(user, f"of-{user}"), **options)

    def stop(self) -> None:
        for node in reversed(self.nodes):
            node.stop()
