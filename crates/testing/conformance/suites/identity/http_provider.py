"""An OpenID provider that issues whatever tokens a test asks for, including those that no real provider would."""

import json
import secrets
import threading
import time
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

import httpx
import jwt
from cryptography.hazmat.primitives.asymmetric import rsa
from testkit import free_port

from http_cluster import expect_status

KEY, FOREIGN_KEY = (rsa.generate_private_key(65537, 2048) for _ in range(2))


@dataclass
class Grant:
    """What the provider issues for a login and its refreshes."""

    user: str
    id_claims: dict[str, object] = field(default_factory=dict)
    access_claims: dict[str, object] = field(default_factory=dict)
    # The key and the algorithm of each token. Without a key, the access token is opaque.
    id_signer: tuple[object, str] = (KEY, "RS256")
    access_key: object = KEY
    is_refreshable: bool = True
    seconds: int = 3600
    nonce: str = ""
    refreshes: int = 0
    is_revoked: bool = False


class Provider:
    def __init__(self) -> None:
        provider, port = self, free_port()
        self.url, self.is_down = f"http://localhost:{port}", False
        # By authorization code or refresh token. Each works once.
        self.grants: dict[str, Grant] = {}

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                form = dict(parse_qsl(self.rfile.read(int(self.headers.get("content-length", 0))).decode()))
                status, content = provider.respond(self.path, form)
                body = json.dumps(content).encode() if content else b""
                self.send_response(status)
                self.send_header("content-length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            do_POST = do_GET

            def log_message(self, *_: object) -> None:
                pass

        threading.Thread(target=ThreadingHTTPServer(("127.0.0.1", port), Handler).serve_forever, daemon=True).start()

    def respond(self, path: str, form: dict[str, str]) -> tuple[int, dict[str, object]]:
        if self.is_down:
            return 503, {}
        if path == "/.well-known/openid-configuration":
            names = ["authorization_endpoint", "token_endpoint", "end_session_endpoint", "revocation_endpoint"]
            return 200, {"issuer": self.url} | {name: f"{self.url}/{name}" for name in [*names, "jwks_uri"]}
        if path == "/jwks_uri":
            return 200, {"keys": [jwt.algorithms.RSAAlgorithm.to_jwk(KEY.public_key(), as_dict=True)]}
        grant = self.grants.pop(form.get("code") or form.get("refresh_token") or form.get("token", ""), None)
        if path == "/revocation_endpoint":
            return 200, {}
        if not grant or grant.is_revoked:
            return 400, {"error": "invalid_grant"}
        grant.refreshes += "refresh_token" in form
        identity = self.claims(grant) | {"aud": "console", "nonce": grant.nonce} | grant.id_claims
        identity = {name: value for name, value in identity.items() if value is not None}
        tokens = {"id_token": jwt.encode(identity, *grant.id_signer), "access_token": self.access_token(grant)}
        if grant.is_refreshable:
            tokens["refresh_token"] = self.remember(grant)
        return 200, tokens | {"token_type": "Bearer", "expires_in": grant.seconds}

    def claims(self, grant: Grant) -> dict[str, object]:
        now = int(time.time())
        return {"iss": self.url, "sub": grant.user, "iat": now, "exp": now + grant.seconds, "preferred_username": "x"}

    def access_token(self, grant: Grant) -> str:
        claims = self.claims(grant) | {"aud": "kafka"} | grant.access_claims
        return jwt.encode(claims, grant.access_key, "RS256") if grant.access_key else f"ya29.{secrets.token_hex(80)}"

    def remember(self, grant: Grant) -> str:
        secret = f"grant-{secrets.token_hex(20)}"
        self.grants[secret] = grant
        return secret

    def log_in(self, browser: httpx.Client, grant: Grant) -> httpx.Response:
        """Returns the console's response to the browser's return from the provider."""
        query = dict(parse_qsl(urlsplit(expect_status(browser.get("/console/sso"), 303).headers["location"]).query))
        grant.nonce = query["nonce"]
        return browser.get(query["redirect_uri"], params={"state": query["state"], "code": self.remember(grant)})
