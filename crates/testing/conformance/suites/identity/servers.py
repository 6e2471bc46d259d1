"""The servers that the questions start on loopback: a KDC, an OpenID provider, and nodes of both systems."""

import os
from dataclasses import dataclass
from pathlib import Path

from testkit import CLUSTER_ID, Server, Wrong, attempt, expect_in, free_port, run

REALM = "EXAMPLE.TEST"
KAFKA = "org.apache.kafka.common.security"


class Kdc(Server):
    """MIT's, for all programs that this one starts."""

    def __init__(self, home: Path) -> None:
        super().__init__(home / "kdc.log")
        self.home, listen = home, f"127.0.0.1:{self.port}"
        kinds = "aes256-sha2 aes256-sha1 aes128-sha1 rc4-hmac"
        (home / "krb5.conf").write_text(
            f"[libdefaults]\ndefault_realm = {REALM}\ndns_lookup_kdc = false\ndns_canonicalize_hostname = false\n"
            f"rdns = false\nudp_preference_limit = 1\nallow_rc4 = true\npermitted_enctypes = {kinds} aes256-cts\n"
            f'qualify_shortname = ""\n[realms]\n{REALM} = {{\nkdc = {listen}\n}}\n'
        )
        (home / "kdc.conf").write_text(
            f"[realms]\n{REALM} = {{\nkdc_listen = {listen}\nkdc_tcp_listen = {listen}\ndatabase_name = {home}/db\n"
            f"key_stash_file = {home}/stash\n}}\n[logging]\nkdc = STDERR\n"
        )
        os.environ.update(KRB5_CONFIG=f"{home}/krb5.conf", KRB5_KDC_PROFILE=f"{home}/kdc.conf")
        os.environ.update(KRB5CCNAME=f"{home}/no-tickets", KRB5RCACHEDIR=str(home))
        os.environ["PATH"] += ":/usr/sbin"
        run("kdb5_util", "create", "-s", "-P", "dummy")
        self.add("kafka/localhost")
        self.start()

    def start(self) -> None:
        self.launch("krb5kdc", "-n")
        self.wait()

    def keytab(self, name: str) -> Path:
        return self.home / f"{name.replace('/', '-')}.keytab"

    def add(self, name: str, kind: str = "aes256-sha1", *options: str) -> None:
        run("kadmin.local", "addprinc", "-randkey", *options, name)
        self.new_key(name, kind)

    def new_key(self, name: str, kind: str) -> None:
        run("kadmin.local", "ktadd", "-k", self.keytab(name), "-e", f"{kind}:normal", name)

    def module(self, name: str) -> str:
        options = f'useKeyTab=true storeKey=true keyTab="{self.keytab(name)}" principal="{name}@{REALM}"'
        return f"com.sun.security.auth.module.Krb5LoginModule required {options};"

    def client(self, name: str) -> list[str]:
        return ["sasl.mechanism=GSSAPI", "sasl.kerberos.service.name=kafka", f"sasl.jaas.config={self.module(name)}"]


def oauth_module(options: str) -> str:
    return f"{KAFKA}.oauthbearer.OAuthBearerLoginModule required {options};"


def with_secret(name: str) -> str:
    return oauth_module(f'clientId="{name}" clientSecret="secret-of-{name}"')


class Provider(Server):
    """`provider.mts` has its clients."""

    LOGIN = f"sasl.login.callback.handler.class={KAFKA}.oauthbearer.OAuthBearerLoginCallbackHandler"

    def __init__(self, home: Path, script: str) -> None:
        super().__init__(home / "provider.log")
        self.home, self.script, self.tls_port = home, script, free_port()
        self.url = f"http://localhost:{self.port}"
        curve = ["-pkeyopt", "ec_paramgen_curve:P-256"]
        names = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"]
        files = ["-keyout", home / "tls.key", "-out", home / "tls.crt"]
        run("openssl", "req", "-x509", "-newkey", "ec", *curve, "-noenc", *names, *files)
        for name, options in [("rsa", ["-aes256", "-pass", "pass:dummy"]), ("ec", curve)]:
            key = home / f"{name}.key"
            run("openssl", "genpkey", "-algorithm", name, *options, "-out", key)
            run("openssl", "pkey", "-in", key, "-passin", "pass:dummy", "-pubout", "-out", home / f"{name}.pub")
        self.start()

    def start(self, keys: str = "first") -> None:
        self.launch("node", self.script, self.home, self.port, self.tls_port, keys)
        self.wait()

    def login(self) -> list[str]:
        return ["sasl.mechanism=OAUTHBEARER", self.LOGIN, f"sasl.oauthbearer.token.endpoint.url={self.url}/token"]

    def client(self, name: str) -> list[str]:
        return [*self.login(), f"sasl.jaas.config={with_secret(name)}"]

    def listener(self, name: str) -> list[str]:
        own = [
            self.LOGIN,
            f"sasl.server.callback.handler.class={KAFKA}.oauthbearer.OAuthBearerValidatorCallbackHandler",
            f"sasl.jaas.config={with_secret('node')}",
            "sasl.oauthbearer.expected.audience=kafka",
        ]
        return [
            *(f"listener.name.{name}.oauthbearer.{line}" for line in own),
            f"listener.name.{name}.sasl.oauthbearer.jwks.endpoint.url={self.url}/jwks",
            f"sasl.oauthbearer.expected.issuer={self.url}",
            f"sasl.oauthbearer.token.endpoint.url={self.url}/token",
        ]


@dataclass
class Site:
    home: Path
    milena: str
    class_path: str
    kdc: Kdc
    provider: Provider
    files: int = 0

    def java(self, main: str) -> list[str]:
        urls = ",".join(f"{self.provider.url}/{path}" for path in ["token", "jwks"])
        options = [f"java.security.krb5.conf={self.kdc.home}/krb5.conf", "log4j2.level=WARN"]
        options.append(f"org.apache.kafka.sasl.oauthbearer.allowed.urls={urls}")
        fast = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m"]
        return ["java", *fast, *(f"-D{option}" for option in options), "-cp", self.class_path, main]

    def file(self, lines: list[str]) -> Path:
        """The file of a client."""
        self.files += 1
        path = self.home / f"client-{self.files}.properties"
        path.write_text("\n".join(["security.protocol=SASL_PLAINTEXT", *lines]))
        return path


class Node(Server):
    """A broker. The first of a cluster is also its controller. Brokers and clients share the listener `IN`."""

    def __init__(self, site: Site, name: str, lines: list[str], first: "Node | None" = None) -> None:
        super().__init__(site.home / f"{name}.log")
        self.site, self.file, self.address = site, site.home / f"{name}.properties", f"localhost:{self.port}"
        self.controller: int = first.controller if first else free_port()
        own = "" if first else f",CONTROLLER://localhost:{self.controller}"
        scram = f"{KAFKA}.scram.ScramLoginModule required;"
        usual = [
            f"process.roles=broker{'' if first else ',controller'}\nnode.id={2 if first else 1}",
            f"listeners=IN://{self.address}{own}\ninter.broker.listener.name=IN\ncontroller.listener.names=CONTROLLER",
            "listener.security.protocol.map=IN:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            f"controller.quorum.voters=1@localhost:{self.controller}\nlog.dirs={site.home}/{name}",
            "offsets.topic.replication.factor=1\ncontrolled.shutdown.enable=false\nsasl.kerberos.service.name=kafka",
            f"listener.name.in.scram-sha-512.sasl.jaas.config={scram}",
            *(f"listener.name.{it}.gssapi.sasl.jaas.config={site.kdc.module('kafka/localhost')}" for it in LISTENERS),
        ]
        self.file.write_text("\n".join(usual + lines))
        run(site.milena, "format", "--config", self.file, "--cluster-id", CLUSTER_ID)

    def start(self, is_kafka: bool = False) -> "Node":
        milena = [self.site.milena, "server", "--config"]
        self.launch(*(self.site.java("kafka.Kafka") if is_kafka else milena), self.file)
        self.wait()
        return self

    def command(self, login: list[str], words: str) -> list[object]:
        options = ["-b", self.address, "--timeout", "2m", "--command-config", self.site.file(login)]
        return [self.site.milena, *words.split(), *options]

    def ask(self, login: list[str], words: str, given: str = "", **variables: str) -> str:
        return run(*self.command(login, words), given=given, **variables)

    def refuses(self, login: list[str], words: str = "topic list") -> str:
        succeeds, said = attempt(*self.command(login, words))
        if succeeds:
            raise Wrong(f"{login} may {words}")
        return said

    def tool(self, name: str, login: list[str], *words: str) -> str:
        """One of Apache Kafka's."""
        options = ["--bootstrap-server", self.address, "--command-config", self.site.file(login)]
        return run(*self.site.java(f"org.apache.kafka.tools.{name}"), *options, *words)

    def knows_as(self, user: str, login: list[str], **variables: str) -> None:
        expect_in(f"User:{user}", self.ask(login, "cluster connections", **variables))


LISTENERS = ["in", "controller"]
