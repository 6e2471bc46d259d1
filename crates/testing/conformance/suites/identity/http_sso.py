"""Single sign-on with a real Keycloak, and with tokens shaped like those of other providers."""

import html
import json
import os
import re
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import httpx
from testkit import LIMIT, Server, Wrong, expect_in, run, until

from http_cluster import Cluster, expect, expect_status
from http_provider import FOREIGN_KEY, Grant, Provider

HTML = {"accept": "text/html"}
GROUPS = {"groups": [str(uuid.UUID(int=number)) for number in range(200)]}


def user_of(browser: httpx.Client) -> str | None:
    """The name that the console shows, or None if it sends the browser to the login page."""
    response = browser.get("/console/topics", headers=HTML)
    if response.status_code == 303:
        return None
    return re.findall(r'class="user"><bdi>(.*?)</bdi>', expect_status(response, 200).text)[0]


def token_shapes(cluster: Cluster, provider: Provider) -> str:
    for grant, user in [
        (Grant("google", access_key=None, is_refreshable=False), "google"),
        (Grant("entra", id_claims=GROUPS, access_claims=GROUPS, access_key=FOREIGN_KEY), "entra"),
        (Grant("pairwise", id_claims=GROUPS, access_claims=GROUPS | {"sub": "in-kafka"}), "in-kafka"),
        (Grant("auth0", id_signer=("secret-of-console", "HS256"), access_key=None), "auth0"),
    ]:
        browser = cluster.http()
        expect_status(provider.log_in(browser, grant), 303)
        expect(user_of(browser), user)
        expect(len(browser.cookies), 1, "the number of cookies")
    return "opaque and foreign access tokens, 200 groups"


def invalid_tokens(cluster: Cluster, provider: Provider) -> str:
    hour_ago = int(time.time()) - 3600
    cases: list[tuple[dict[str, object], str]] = [
        ({"id_claims": {"iss": "http://localhost:1"}}, "issuer"),
        ({"id_claims": {"aud": "another-client"}}, "audience"),
        ({"id_claims": {"aud": ["console", "another-client"], "azp": "another-client"}}, "azp"),
        ({"id_claims": {"aud": ["console", "another-client"]}}, "azp"),
        ({"id_claims": {"nonce": "of-another-login"}}, "nonce"),
        ({"id_claims": {"nonce": None}}, "nonce"),
        ({"id_claims": {"iat": hour_ago - 1, "exp": hour_ago}}, "expired"),
        ({"id_claims": {"exp": None}}, "exp"),
        ({"id_claims": {"sub": None}}, "sub"),
        ({"id_signer": (FOREIGN_KEY, "RS256")}, "signature"),
        ({"id_signer": ("another-secret", "HS256")}, "algorithm"),
        ({"id_signer": (None, "none")}, "not signed"),
        ({"access_claims": {"aud": "not-kafka"}}, "listener rejects"),
        ({"access_key": None, "id_claims": {"sub": "a@b", "email": "a@b", "email_verified": False}}, "not verified"),
    ]
    for options, reason in cases:
        browser = cluster.http()
        expect_in(reason, expect_status(provider.log_in(browser, Grant("owner", **options)), 401).text)
        expect(user_of(browser), None, reason)
    return f"{len(cases)} rejected"


def refresh_and_logout(cluster: Cluster, provider: Provider) -> str:
    browser, grant = cluster.http(), Grant("owner", seconds=2)
    expect_status(provider.log_in(browser, grant), 303)
    first_cookie = cluster.http(cookies=dict(browser.cookies))
    # The provider accepts each refresh token once, so concurrent requests have to share a refresh.
    with ThreadPoolExecutor(8) as tabs:
        until(
            "the session is refreshed",
            lambda: set(tabs.map(user_of, [browser] * 8)) != {"owner"} or grant.refreshes > 1,
        )
    expect([user_of(browser), user_of(first_cookie)], ["owner", "owner"])

    provider.is_down = True
    until("the tokens expire", lambda: browser.get("/console/topics", headers=HTML).status_code == 503)
    provider.is_down = False
    until("the session resumes", lambda: browser.get("/console/topics", headers=HTML).status_code == 200)
    grant.id_claims = {"sub": "admin"}
    until("a refresh for another subject ends the session", lambda: user_of(browser) is None)

    for grant in [Grant("owner", seconds=2, is_refreshable=False), Grant("owner", seconds=2)]:
        expect_status(provider.log_in(browser, grant), 303)
        grant.is_revoked = True
        until("the session ends with its tokens", lambda: user_of(browser) is None)

    grant = Grant("owner")
    expect_status(provider.log_in(browser, grant), 303)
    copies = [cluster.http(node=node, cookies=dict(browser.cookies)) for node in [0, 1]]
    expect([user_of(copy) for copy in copies], ["owner", "owner"])
    expect_in("/end_session_endpoint?client_id=console", browser.post("/console/logout").headers["refresh"])
    expect([user_of(browser), user_of(copies[0])], [None, None])
    expect([it for it in provider.grants.values() if it is grant], [], "the refresh token is revoked")
    for node in cluster.nodes:
        if re.search(r"eyJ[\w-]{20}|secret-of-|grant-\w{40}|of-owner", node.log.read_text()):
            raise Wrong(f"{node.log} has a secret")
    return "rotation, an outage, revocation"


class Keycloak(Server):
    def __init__(self, home: Path, download: Path) -> None:
        super().__init__(home / "keycloak.log")
        self.issuer, self.home = f"http://localhost:{self.port}/realms/shop", home / "keycloak"
        (self.home / "data/import").mkdir(parents=True)
        run("tar", "-xf", next(download.glob("*.tar.gz")), "-C", self.home, "--strip-components=1")

    def start(self, callback: str, user_id: str) -> None:
        audience = {"included.custom.audience": "kafka", "access.token.claim": "true"}
        mapper = {"name": "kafka", "protocol": "openid-connect", "protocolMapper": "oidc-audience-mapper"}
        client = {"clientId": "console", "secret": "secret-of-console", "redirectUris": [callback]}
        user = {"id": user_id, "username": "ann", "firstName": "A", "lastName": "N", "email": "ann@example.test"}
        realm = {
            "realm": "shop",
            "enabled": True,
            "accessTokenLifespan": 10,
            "revokeRefreshToken": True,
            "clients": [client | {"protocolMappers": [mapper | {"config": audience}]}],
            "users": [user | {"enabled": True, "credentials": [{"type": "password", "value": "of-ann"}]}],
        }
        (self.home / "data/import/shop-realm.json").write_text(json.dumps(realm))
        os.environ["JAVA_OPTS_APPEND"] = "-XX:TieredStopAtLevel=1 -Xmx768m"
        options = ["--import-realm", "--http-host=127.0.0.1", f"--http-port={self.port}"]
        self.launch(self.home / "bin/kc.sh", "start-dev", *options)
        # It builds itself before it starts, which takes longer than one wait allows on a busy machine.
        for line in ["Updating the configuration", "Importing", "Listening on"]:
            self.logs(line)


def keycloak(milena: str, home: Path, download: Path) -> str:
    server, user_id = Keycloak(home, download), str(uuid.uuid4())
    cluster = Cluster(milena, home / "with-keycloak", server.issuer, f"{server.issuer}/protocol/openid-connect/certs")
    server.start(f"{cluster.nodes[0].url}/console/sso/callback", user_id)
    browser, at_keycloak = cluster.http(), httpx.Client(trust_env=False, timeout=LIMIT)

    def visit(url: str, form: dict[str, str] | None = None) -> httpx.Response:
        # Unlike browsers, httpx withholds Secure cookies from http://localhost.
        cookies = "; ".join(f"{cookie.name}={cookie.value}" for cookie in at_keycloak.cookies.jar)
        return at_keycloak.request("POST" if form else "GET", url, data=form, headers={"cookie": cookies})

    def begin() -> httpx.Response:
        return visit(expect_status(browser.get("/console/sso"), 303).headers["location"])

    action = html.unescape(re.findall(r'action="(.*?)"', expect_status(begin(), 200).text)[0])
    back = expect_status(visit(action, {"username": "ann", "password": "of-ann"}), 302).headers["location"]
    expect_status(browser.get(back), 303)
    cookies = set()

    def has_outlived_its_first_tokens() -> bool:
        expect(user_of(browser), user_id)
        cookies.update(browser.cookies.values())
        return len(cookies) > 2

    until("the session is refreshed twice", has_outlived_its_first_tokens)
    advice = expect_status(browser.post("/console/topics/create", data={"name": "z"}), 403).text
    cluster.admin(re.findall(r"acl add \S+ create topic z", advice)[0])
    cluster.settle()
    expect_status(browser.post("/console/topics/create", data={"name": "z"}), 303)

    expect(begin().status_code, 302, "Keycloak's own session logs the user in")
    logout = expect_status(browser.post("/console/logout"), 200).headers["refresh"].split("url=", 1)[1]
    back = expect_status(visit(logout), 302).headers["location"]
    expect_in("You are logged out", browser.get(back, follow_redirects=True).text)
    expect(user_of(browser), None)
    expect_in('type="password"', expect_status(begin(), 200).text)
    cluster.stop()
    return "login, refresh with rotation, advice, logout"
